//! The supervisor: it starts, signals and kills the brokers, adds end markers to their process
//! logs, and collects what they report.

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::Duration;

use klog::replica::io::BrokerState;
use klog::server::metadata::Command;
use klog::types::BrokerId;
use klog::witness::{End, end_log};
use klog_host::os::ReservedPort;
use klog_trace::action::Node;
use rustix::io::Errno;
use rustix::process::Signal;

use super::process::{Message, News, Order, View, spawn};
use super::schedule::Schedule;
use super::{Counts, Options, PROCESS_LOGS, STEADY, power};
use crate::process::{Ending, Process, escaped};
use crate::proxy::{Entrance, Network, Route};

/// `replica.lag.time.max.ms`.
pub const LAG_MS: u16 = 150;
/// `broker.session.timeout.ms`.
pub const SESSION_MS: u16 = 600;

/// The brokers' timer settings in milliseconds, before they are multiplied by `Options::slowdown`.
const TIMERS: [(&str, u16); 8] = [
    ("replica.lag.time.max.ms", LAG_MS),
    ("broker.session.timeout.ms", SESSION_MS),
    ("broker.heartbeat.interval.ms", 100),
    ("controller.quorum.election.timeout.ms", 250),
    ("replica.fetch.wait.max.ms", 50),
    ("replica.fetch.backoff.ms", 15),
    ("replica.socket.timeout.ms", 600),
    ("replica.high.watermark.checkpoint.interval.ms", 200),
];

pub fn id(broker: Node) -> BrokerId {
    BrokerId(broker.into())
}

#[derive(Debug)]
pub struct Cluster {
    pub network: Arc<Network>,
    /// The newest metadata that any broker has reported.
    pub view: View,
    /// The error message of each broker that exited unexpectedly.
    pub failures: Vec<String>,
    pub counts: Counts,
    hosts: Vec<Host>,
    entrances: Vec<Entrance>,
    folder: PathBuf,
    pub options: Options,
    /// Each broker process gets a clone of this, for its reports to `inbox`.
    inbox_sender: Sender<Message>,
    inbox: Receiver<Message>,
    /// The sequence number of the last metadata change that was proposed.
    last_proposed: u64,
    /// The highest sequence number of a change that has completed.
    last_completed: u64,
}

/// The state of one broker across its restarts.
#[derive(Debug)]
struct Host {
    listener: ReservedPort,
    controller: ReservedPort,
    incarnation: u32,
    running: Option<Running>,
}

#[derive(Debug)]
struct Running {
    process: Process,
    /// The broker's metadata, or `None` while it starts.
    view: Option<View>,
    is_paused: bool,
    /// Why the process is expected to exit.
    exit_cause: Option<ExitCause>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExitCause {
    ShutDown,
    FullDisk,
    FailedFlush,
}

impl Cluster {
    /// Writes the brokers' settings, without starting any broker.
    pub fn new(schedule: &Schedule, folder: &Path, options: &Options) -> io::Result<Self> {
        let mut hosts = Vec::new();
        let mut entrances = Vec::new();
        for to in 1..=schedule.brokers {
            let listener = ReservedPort::new()?;
            let controller = ReservedPort::new()?;

            // The proxy has one entrance to the broker's listener, and one to its quorum port for
            // each other voter.
            entrances.push(Entrance::new(Route { voter: None, to, target: listener.address })?);
            for voter in (1..=schedule.brokers).filter(|voter| *voter != to) {
                let route = Route { voter: Some(voter), to, target: controller.address };
                entrances.push(Entrance::new(route)?);
            }
            hosts.push(Host { listener, controller, incarnation: 0, running: None });
        }

        let (inbox_sender, inbox) = mpsc::channel();
        let cluster = Self {
            network: Arc::default(),
            view: View::default(),
            failures: Vec::new(),
            counts: Counts::default(),
            hosts,
            entrances,
            folder: folder.to_owned(),
            options: options.clone(),
            inbox_sender,
            inbox,
            last_proposed: 0,
            last_completed: 0,
        };

        fs::create_dir_all(folder.join(PROCESS_LOGS))?;
        for broker in cluster.brokers() {
            let settings = cluster.settings(broker);
            fs::write(cluster.path(broker, ".properties"), settings)?;
        }
        Ok(cluster)
    }

    fn settings(&self, broker: Node) -> String {
        let host = self.host(broker);
        let listener = host.listener.address;
        let controller = host.controller.address;
        // This is the proxy's address for the quorum traffic from `voter` to broker `to`. Without a
        // voter it is the address that all followers use, which the broker advertises.
        let address_for = |voter, to| {
            let leads_there = |route: &Route| route.voter == voter && route.to == to;
            match self.entrances.iter().find(|entrance| leads_there(&entrance.route)) {
                Some(entrance) => entrance.port.address,
                // A voter has no entrance to itself.
                None => controller,
            }
        };

        let voter = |to| format!("{to}@{}", address_for(Some(broker), to));
        let voters = self.brokers().map(voter).collect::<Vec<_>>().join(",");
        let slowed = |ms| u32::from(ms) * u32::from(self.options.slowdown);
        let timers = TIMERS.map(|(name, ms)| format!("{name}={}\n", slowed(ms))).concat();
        format!(
            "node.id={broker}\n\
             listeners=PLAINTEXT://{listener},CONTROLLER://{controller}\n\
             advertised.listeners=PLAINTEXT://{}\n\
             controller.quorum.voters={voters}\n\
             log.dirs={}\n\
             klog.process.log.dir={}\n\
             auto.create.topics.enable=false\n\
             auto.leader.rebalance.enable=false\n\
             group.initial.rebalance.delay.ms=0\n\
             group.min.session.timeout.ms=100\n\
             klog.log.partitions=false\n\
             num.io.threads=1\n\
             {timers}",
            address_for(None, broker),
            escaped(&self.path(broker, "")),
            escaped(&self.folder.join(PROCESS_LOGS)),
        )
    }

    // ---- Queries ----

    pub fn brokers(&self) -> impl Iterator<Item = Node> + use<> {
        1..=self.hosts.len() as Node
    }

    fn path(&self, broker: Node, suffix: &str) -> PathBuf {
        self.folder.join(format!("broker-{broker}{suffix}"))
    }

    fn host(&self, broker: Node) -> &Host {
        &self.hosts[usize::from(broker) - 1]
    }

    fn running(&mut self, broker: Node) -> &mut Option<Running> {
        &mut self.hosts[usize::from(broker) - 1].running
    }

    /// Returns the broker's address for clients.
    pub fn address(&self, broker: Node) -> SocketAddr {
        self.host(broker).listener.address
    }

    pub fn is_running(&self, broker: Node) -> bool {
        self.host(broker).running.is_some()
    }

    /// Returns the metadata of the broker's current process, which may be stale.
    pub fn view_of(&self, broker: Node) -> Option<&View> {
        self.host(broker).running.as_ref()?.view.as_ref()
    }

    pub fn is_active(&self, broker: Node) -> bool {
        let registration = self.view.brokers.get(&id(broker));
        registration.is_some_and(|registration| registration.state == BrokerState::Active)
    }

    /// Whether the broker is active, and its current process has finished starting.
    pub fn is_serving(&self, broker: Node) -> bool {
        self.view_of(broker).is_some() && self.is_active(broker)
    }

    /// Whether every broker's current process is active, and every ISR full.
    pub fn is_whole(&self) -> bool {
        self.brokers().all(|broker| self.is_serving(broker))
            && self.view.partitions().all(|image| image.isr.len() == image.replicas.len())
    }

    /// Lists the inactive brokers and shrunken ISRs, each after a semicolon.
    pub fn why_not_whole(&self) -> String {
        let inactive = self.brokers().filter(|broker| !self.is_serving(*broker));
        let inactive = inactive.map(|broker| format!("; b{broker} is not active"));

        let shrunken = self.view.topics.iter().filter_map(|(name, topic)| {
            let mut partitions = topic.partitions.iter().enumerate();
            let (index, image) =
                partitions.find(|(_, image)| image.isr.len() < image.replicas.len())?;
            let isr: Vec<i32> = image.isr.iter().map(|member| member.0).collect();
            Some(format!("; the ISR of {name}-{index} is {isr:?}"))
        });
        inactive.chain(shrunken).collect()
    }

    /// Waits up to `timeout` for reports from the brokers, handles them, and reaps exited
    /// processes.
    pub fn listen(&mut self, timeout: Duration) -> io::Result<()> {
        let first = self.inbox.recv_timeout(timeout).ok();
        let messages: Vec<_> = first.into_iter().chain(self.inbox.try_iter()).collect();
        for Message { broker, incarnation, news } in messages {
            match news {
                News::Done(number) => self.last_completed = self.last_completed.max(number),
                News::View(view) => self.on_view(broker, incarnation, view),
            }
        }

        self.brokers().try_for_each(|broker| self.reap(broker))
    }

    /// Keeps a reported view if it is the newest of the cluster, or of the broker's process.
    fn on_view(&mut self, broker: Node, incarnation: u32, view: View) {
        if view.index > self.view.index {
            self.view = view.clone();
        }
        if incarnation == self.host(broker).incarnation
            && let Some(running) = self.running(broker)
            && running.view.as_ref().is_none_or(|known| known.index < view.index)
        {
            running.view = Some(view);
        }
    }

    // ---- Processes ----

    pub fn start(&mut self, broker: Node) -> io::Result<()> {
        if self.is_running(broker) {
            return Ok(());
        }
        for entrance in self.entrances.iter_mut().filter(|entrance| entrance.route.to == broker) {
            entrance.open(&self.network)?;
        }

        let incarnation = self.host(broker).incarnation + 1;
        let errors = self.path(broker, &format!("-{incarnation}.stderr"));
        let command = self.options.launcher.command(&self.path(broker, ".properties"));
        let process = spawn(command, errors, broker, incarnation, self.inbox_sender.clone())?;
        self.hosts[usize::from(broker) - 1].incarnation = incarnation;
        *self.running(broker) =
            Some(Running { process, view: None, is_paused: false, exit_cause: None });
        Ok(())
    }

    pub fn pause(&mut self, broker: Node, pause: bool) -> io::Result<()> {
        let Some(running) = self.running(broker) else { return Ok(()) };
        if running.is_paused == pause {
            return Ok(());
        }

        running.is_paused = pause;
        if pause {
            running.process.child.signal(Signal::STOP)?;
            self.counts.pauses += 1;
        } else {
            running.process.child.signal(Signal::CONT)?;
        }
        Ok(())
    }

    /// Orders a broker to shut down or suffer a fatal disk fault. Returns false if the broker is
    /// down, starting or paused.
    pub fn order_exit(&mut self, broker: Node, exit_cause: ExitCause) -> bool {
        let Some(running) = self.running(broker) else { return false };
        if running.view.is_none() || running.is_paused {
            return false;
        }

        running.exit_cause = Some(exit_cause);
        let order = match exit_cause {
            ExitCause::ShutDown => Order::ShutDown,
            ExitCause::FullDisk => Order::FillDisk,
            ExitCause::FailedFlush => Order::FailFlush,
        };
        order.send(&mut running.process);
        true
    }

    pub fn kill(&mut self, broker: Node) -> io::Result<()> {
        self.reap(broker)?;
        if self.running(broker).take().is_some() {
            self.counts.kills += 1;
            self.record_end(broker, End::Crash)?;
        }
        Ok(())
    }

    /// Kills a broker, and removes up to `batches` unflushed batches from each log of the topic
    /// that is never flushed.
    pub fn cut_power(&mut self, broker: Node, batches: usize) -> io::Result<()> {
        self.reap(broker)?;
        if self.running(broker).take().is_none() {
            return Ok(());
        }
        self.listen(Duration::ZERO)?;
        self.counts.power_losses += 1;

        let data = self.path(broker, "");
        if let Some(topic) = self.view.topics.get(STEADY) {
            for (index, partition) in (0..).zip(&topic.partitions) {
                self.counts.records_cut +=
                    power::cut_tail(&data, STEADY, index, partition.leader_epoch, batches)?;
            }
        }
        // Remove the file by which the broker could tell what it has lost. A real reboot
        // invalidates it.
        power::end_boot(&data)?;
        self.record_end(broker, End::PowerLoss)
    }

    /// Kills all brokers at the end of a run, which does not count as a fault.
    pub fn end(&mut self) -> io::Result<()> {
        self.listen(Duration::ZERO)?;
        let killed: Vec<_> =
            self.brokers().filter(|broker| self.running(*broker).take().is_some()).collect();
        killed.into_iter().try_for_each(|broker| self.record_end(broker, End::Crash))
    }

    /// Cleans up after a broker that has exited by itself.
    fn reap(&mut self, broker: Node) -> io::Result<()> {
        let Some(running) = self.running(broker) else { return Ok(()) };
        let exit_cause = running.exit_cause;
        let Some(ending) = running.process.ending()? else { return Ok(()) };

        *self.running(broker) = None;
        self.account_for(broker, exit_cause, &ending);
        self.record_end(broker, End::Crash)
    }

    /// Counts a broker's exit if the ordered `exit_cause` explains it. Otherwise records a failure.
    fn account_for(&mut self, broker: Node, exit_cause: Option<ExitCause>, ending: &Ending) {
        let mentions = |errno| ending.last_line().contains(&io::Error::from(errno).to_string());
        let status = ending.status;
        let reason = ending.reason();
        // No fault excuses a panic.
        let excuse = if ending.panic().is_some() { None } else { exit_cause };

        match excuse {
            Some(ExitCause::ShutDown) if status.success() => self.counts.shutdowns += 1,
            Some(ExitCause::FullDisk) if mentions(Errno::FBIG) => {
                self.counts.full_disks += 1;
            }
            Some(ExitCause::FailedFlush) if mentions(Errno::IO) => {
                self.counts.failed_flushes += 1;
            }
            _ => self.failures.push(format!("b{broker} exited ({status}): {reason}")),
        }
    }

    /// Ends the process log of a broker that is gone. After a crash its ports refuse connections.
    fn record_end(&mut self, broker: Node, end: End) -> io::Result<()> {
        if end == End::Crash {
            for entrance in self.entrances.iter_mut().filter(|entrance| entrance.route.to == broker)
            {
                entrance.close();
            }
        }
        end_log(&self.folder.join(PROCESS_LOGS), id(broker), end)
    }

    // ---- The operator ----

    /// Proposes metadata commands through the running broker with the fewest faulty quorum links.
    pub fn propose(&mut self, commands: Vec<Command>) {
        // Among those, prefer the broker with the newest metadata.
        let rank = |broker: Node| {
            let running = self.host(broker).running.as_ref()?;
            if running.is_paused {
                return None;
            }
            let lag = self.view.index - running.view.as_ref()?.index;
            Some((self.network.troubles(broker), lag, broker))
        };
        let Some((_, _, broker)) = self.brokers().filter_map(rank).min() else { return };

        self.last_proposed += 1;
        let order = Order::Propose(self.last_proposed, commands);
        if let Some(running) = self.running(broker) {
            order.send(&mut running.process);
        }
    }

    /// The number of metadata changes that the operator has proposed.
    pub fn proposed(&self) -> u64 {
        self.last_proposed
    }

    /// Whether the most recently proposed metadata change has completed.
    pub fn is_proposal_complete(&self) -> bool {
        self.last_proposed == self.last_completed
    }
}

/// Kills the brokers and heals the network, so that the proxy's blocked threads can exit.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.hosts.clear();
        self.network.heal();
    }
}

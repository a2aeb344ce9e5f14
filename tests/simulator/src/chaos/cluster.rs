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
use klog_terms::action::Node;
use rustix::io::Errno;
use rustix::process::Signal;

use super::process::{Letter, News, Order, View, spawn};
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
    news: (Sender<Letter>, Receiver<Letter>),
    /// The sequence numbers of the last metadata change that was proposed, and of the last that
    /// completed.
    proposals: (u64, u64),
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
    doom: Option<Doom>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doom {
    ShutDown,
    FullDisk,
    FailedFlush,
}

impl Cluster {
    /// Writes the brokers' settings, without starting any broker.
    pub fn new(schedule: &Schedule, folder: &Path, options: &Options) -> io::Result<Self> {
        let (mut hosts, mut entrances) = (Vec::new(), Vec::new());
        for to in 1..=schedule.brokers {
            let (listener, controller) = (ReservedPort::new()?, ReservedPort::new()?);
            entrances.push(Entrance::new(Route { voter: None, to, target: listener.address })?);
            for voter in (1..=schedule.brokers).filter(|it| *it != to).map(Some) {
                entrances.push(Entrance::new(Route { voter, to, target: controller.address })?);
            }
            hosts.push(Host { listener, controller, incarnation: 0, running: None });
        }
        let cluster = Self {
            network: Arc::default(),
            view: View::default(),
            failures: Vec::new(),
            counts: Counts::default(),
            hosts,
            entrances,
            folder: folder.to_owned(),
            options: options.clone(),
            news: mpsc::channel(),
            proposals: (0, 0),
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
        let (listener, controller) = (host.listener.address, host.controller.address);
        let entrance = |voter, to| {
            let found =
                self.entrances.iter().find(|it| (it.route.voter, it.route.to) == (voter, to));
            found.map_or(controller, |it| it.port.address)
        };
        let voter = |to| format!("{to}@{}", entrance(Some(broker), to));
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
            entrance(None, broker),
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
        self.view.brokers.get(&id(broker)).is_some_and(|it| it.state == BrokerState::Active)
    }

    /// Whether every broker's current process is active, and every ISR full.
    pub fn is_whole(&self) -> bool {
        self.brokers().all(|it| self.view_of(it).is_some() && self.is_active(it))
            && self.view.partitions().all(|it| it.isr.len() == it.replicas.len())
    }

    /// Lists the inactive brokers and shrunken ISRs, each after a semicolon.
    pub fn ailments(&self) -> String {
        let down = self.brokers().filter(|it| self.view_of(*it).is_none() || !self.is_active(*it));
        let down = down.map(|broker| format!("; b{broker} is not active"));
        let short = self.view.topics.iter().filter_map(|(name, (_, partitions))| {
            let index = partitions.iter().position(|it| it.isr.len() < it.replicas.len())?;
            let isr: Vec<i32> = partitions[index].isr.iter().map(|member| member.0).collect();
            Some(format!("; the ISR of {name}-{index} is {isr:?}"))
        });
        down.chain(short).collect()
    }

    /// Waits up to `timeout` for reports from the brokers, handles them, and reaps exited
    /// processes.
    pub fn listen(&mut self, timeout: Duration) -> io::Result<()> {
        let first = self.news.1.recv_timeout(timeout).ok();
        let all: Vec<_> = first.into_iter().chain(self.news.1.try_iter()).collect();
        for ((broker, incarnation), news) in all {
            match news {
                News::Done(number) => self.proposals.1 = self.proposals.1.max(number),
                News::View(view) => {
                    if view.index > self.view.index {
                        self.view = view.clone();
                    }
                    if incarnation == self.host(broker).incarnation
                        && let Some(running) = self.running(broker)
                        && running.view.as_ref().is_none_or(|it| it.index < view.index)
                    {
                        running.view = Some(view);
                    }
                }
            }
        }
        self.brokers().try_for_each(|broker| self.reap(broker))
    }

    // ---- Processes ----

    pub fn start(&mut self, broker: Node) -> io::Result<()> {
        if self.is_running(broker) {
            return Ok(());
        }
        for entrance in self.entrances.iter_mut().filter(|it| it.route.to == broker) {
            entrance.open(&self.network)?;
        }
        let incarnation = self.host(broker).incarnation + 1;
        let errors = self.path(broker, &format!("-{incarnation}.stderr"));
        let command = self.options.launcher.command(&self.path(broker, ".properties"));
        let process = spawn(command, errors, (broker, incarnation), self.news.0.clone())?;
        self.hosts[usize::from(broker) - 1].incarnation = incarnation;
        *self.running(broker) = Some(Running { process, view: None, is_paused: false, doom: None });
        Ok(())
    }

    pub fn pause(&mut self, broker: Node, pause: bool) -> io::Result<()> {
        if let Some(running) = self.running(broker).as_mut().filter(|it| it.is_paused != pause) {
            running.is_paused = pause;
            running.process.child.signal(if pause { Signal::STOP } else { Signal::CONT })?;
            self.counts.pauses += u64::from(pause);
        }
        Ok(())
    }

    /// Orders a broker to shut down or suffer a fatal disk fault. Returns false if the broker is
    /// down, starting or paused.
    pub fn doom(&mut self, broker: Node, doom: Doom) -> bool {
        let is_ready = |it: &&mut Running| it.view.is_some() && !it.is_paused;
        let Some(running) = self.running(broker).as_mut().filter(is_ready) else { return false };
        running.doom = Some(doom);
        let order = match doom {
            Doom::ShutDown => Order::ShutDown,
            Doom::FullDisk => Order::FillDisk,
            Doom::FailedFlush => Order::FailFlush,
        };
        order.send(&mut running.process);
        true
    }

    pub fn kill(&mut self, broker: Node) -> io::Result<()> {
        self.reap(broker)?;
        if self.running(broker).take().is_some() {
            self.counts.kills += 1;
            self.bury(broker, End::Crash)?;
        }
        Ok(())
    }

    pub fn cut_power(&mut self, broker: Node, batches: usize) -> io::Result<()> {
        self.reap(broker)?;
        if self.running(broker).take().is_none() {
            return Ok(());
        }
        self.listen(Duration::ZERO)?;
        self.counts.power_losses += 1;
        let data = self.path(broker, "");
        for (index, partition) in
            (0..).zip(self.view.topics.get(STEADY).iter().flat_map(|it| &it.1))
        {
            self.counts.records_cut +=
                power::cut_tail(&data, (STEADY, index), partition.leader_epoch, batches)?;
        }
        power::end_boot(&data)?;
        self.bury(broker, End::PowerLoss)
    }

    /// Kills all brokers at the end of a run, which does not count as a fault.
    pub fn end(&mut self) -> io::Result<()> {
        self.listen(Duration::ZERO)?;
        let killed: Vec<_> =
            self.brokers().filter(|it| self.running(*it).take().is_some()).collect();
        killed.into_iter().try_for_each(|broker| self.bury(broker, End::Crash))
    }

    /// Cleans up after a broker that has exited by itself.
    fn reap(&mut self, broker: Node) -> io::Result<()> {
        let Some(running) = self.running(broker) else { return Ok(()) };
        let (doom, Some(ending)) = (running.doom, running.process.ending()?) else { return Ok(()) };
        *self.running(broker) = None;
        self.account_for(broker, doom, &ending);
        self.bury(broker, End::Crash)
    }

    /// Counts a broker's exit if the injected fault `doom` caused it. Otherwise records a failure.
    fn account_for(&mut self, broker: Node, doom: Option<Doom>, ending: &Ending) {
        let blames = |errno| ending.last_line().contains(&io::Error::from(errno).to_string());
        let (status, reason) = (ending.status, ending.reason());
        match doom.filter(|_| ending.panic().is_none()) {
            Some(Doom::ShutDown) if status.success() => self.counts.shutdowns += 1,
            Some(Doom::FullDisk) if blames(Errno::FBIG) => self.counts.full_disks += 1,
            Some(Doom::FailedFlush) if blames(Errno::IO) => self.counts.failed_flushes += 1,
            _ => self.failures.push(format!("b{broker} exited ({status}): {reason}")),
        }
    }

    fn bury(&mut self, broker: Node, end: End) -> io::Result<()> {
        if end == End::Crash {
            self.entrances.iter_mut().filter(|it| it.route.to == broker).for_each(Entrance::close);
        }
        end_log(&self.folder.join(PROCESS_LOGS), id(broker), end)
    }

    // ---- The operator ----

    /// Proposes metadata commands through the running broker with the fewest faulty quorum links.
    pub fn propose(&mut self, commands: Vec<Command>) {
        let rank = |broker: Node| {
            let running = self.host(broker).running.as_ref().filter(|it| !it.is_paused)?;
            let lag = self.view.index - running.view.as_ref()?.index;
            Some((self.network.troubles(broker), lag, broker))
        };
        if let Some((_, _, broker)) = self.brokers().filter_map(rank).min() {
            self.proposals.0 += 1;
            let order = Order::Propose(self.proposals.0, commands);
            self.running(broker).iter_mut().for_each(|running| order.send(&mut running.process));
        }
    }

    /// The number of metadata changes that the operator has proposed.
    pub fn proposed(&self) -> u64 {
        self.proposals.0
    }

    /// Whether the most recently proposed metadata change has completed.
    pub fn has_proposed(&self) -> bool {
        self.proposals.0 == self.proposals.1
    }
}

/// Kills the brokers and heals the network, so that the proxy's blocked threads can exit.
impl Drop for Cluster {
    fn drop(&mut self) {
        self.hosts.clear();
        self.network.heal();
    }
}

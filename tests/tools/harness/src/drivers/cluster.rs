//! A driver for any system that speaks Kafka's protocol.
//!
//! The cluster has one more node than the drill has brokers. That node is the controller, holds no
//! replica, and is never disturbed.
//!
//! To *cut* a link is to hold its bytes in a proxy. To *drop the tail* is to take from a killed
//! broker's log what it had not flushed, as a power loss may.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use klog::storage::data::layout::ACKNOWLEDGED_FILE;
use klog_drill::operation::{self, Link};
use klog_host::os::ReservedPort;
use klog_trace::action::Node;
use rustix::process::Signal;

use super::links::Links;
use super::process::{Process, escaped};
use super::wire::{Client, TOPIC};
use super::zookeeper::ZooKeeper;
use crate::drill::protocol::{Greeting, Request, Response, VERSION};

// The ids of the nodes that hold no replica. The brokers are numbered from 1.
pub const CONTROLLER: Node = 9;
const ZOOKEEPER: Node = 0;

const PATIENCE: Duration = Duration::from_secs(120);

/// How a system is configured and started.
pub trait System {
    /// The name and release.
    fn name(&self) -> String;

    /// Whether it is older than Kafka 0.11.
    fn is_legacy(&self) -> bool {
        false
    }

    /// Whether its brokers call only each other and the quorum.
    fn can_be_cut(&self) -> bool {
        true
    }

    /// Returns the command that runs ZooKeeper, if the system needs that.
    fn zookeeper(&self, _: &Layout) -> io::Result<Option<Command>> {
        Ok(None)
    }

    /// Prepares a node's files, and returns the command that runs it.
    fn node(&self, layout: &Layout, node: Node) -> io::Result<Command>;
}

/// The addresses, folders and timeouts of a cluster.
pub struct Layout {
    pub folder: PathBuf,
    session_ms: u64,
    /// Each node's port for clients, and its port for the controller.
    ports: BTreeMap<Node, [ReservedPort; 2]>,
    links: Links,
}

impl Layout {
    pub fn address(&self, node: Node) -> SocketAddr {
        self.ports[&node][0].address
    }

    pub fn controller_address(&self, node: Node) -> SocketAddr {
        self.ports[&node][1].address
    }

    /// Where the brokers fetch the metadata.
    pub fn metadata_address(&self) -> SocketAddr {
        self.links.towards(self.controller_address(CONTROLLER), None)
    }

    fn add_links(&mut self, brokers: impl Iterator<Item = Node>) -> io::Result<()> {
        let controller = self.controller_address(CONTROLLER);
        for broker in brokers {
            self.links.add(broker, self.address(broker), None)?;
            self.links.add(operation::CONTROLLER, controller, Some(broker))?;
        }
        self.links.add(operation::CONTROLLER, controller, None)
    }

    pub fn zookeeper_address(&self) -> SocketAddr {
        self.address(ZOOKEEPER)
    }

    pub fn data(&self, node: Node) -> PathBuf {
        self.folder.join(format!("node-{node}"))
    }

    /// A drill's log has one segment.
    fn segment(&self, broker: Node) -> PathBuf {
        self.data(broker).join(format!("{TOPIC}-0/{:020}.log", 0))
    }

    /// The controller's session is never meant to expire.
    pub fn session_ms(&self, node: Node) -> u64 {
        if node == CONTROLLER { self.session_ms.max(60_000) } else { self.session_ms }
    }

    /// The settings of a node in a cluster whose only voter is the controller.
    pub fn quorum_settings(&self, node: Node) -> String {
        let roles = if node == CONTROLLER { "broker,controller" } else { "broker" };
        format!(
            "node.id={node}\n\
             process.roles={roles}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.voters={CONTROLLER}@{}\n\
             broker.session.timeout.ms={}\n\
             broker.heartbeat.interval.ms={}\n",
            self.links.towards(self.controller_address(CONTROLLER), Some(node)),
            self.session_ms,
            (self.session_ms / 12).min(500),
        )
    }

    /// Writes a node's settings file, with these lines after those that every system has.
    pub fn write_settings(&self, node: Node, system_lines: &str) -> io::Result<PathBuf> {
        let file = self.data(node).with_extension("properties");
        let data = escaped(&self.data(node));
        let address = self.links.towards(self.address(node), None);
        // A paused follower must not be removed for its lag while it has its session.
        let lag_ms = (self.session_ms * 2).max(30_000);
        let common = format!(
            "log.dirs={data}\n\
             advertised.listeners=PLAINTEXT://{address}\n\
             replica.lag.time.max.ms={lag_ms}\n\
             auto.leader.rebalance.enable=false\n"
        );
        fs::write(&file, common + system_lines)?;
        Ok(file)
    }
}

/// Speaks the driver protocol on standard input and output, until the input ends.
pub fn serve(system: &dyn System) -> io::Result<()> {
    let mut offers = Vec::new();
    if system.can_be_cut() {
        offers.push("cut".to_owned());
    }
    offers.push("drop-tail".to_owned());
    let greeting =
        Greeting { protocol: VERSION, system: system.name(), offers, ..Greeting::default() };
    print(&greeting)?;

    let mut cluster = None;
    for line in io::stdin().lines() {
        let response = match (serde_json::from_str(&line?)?, &mut cluster) {
            (Request::Create { brokers, min_isr, session_ms, folder, links }, _) => {
                Cluster::new(system, brokers, session_ms, folder)
                    .and_then(|new| cluster.insert(new).create(min_isr, links))
                    .map(|()| Response::default())
            }
            (request, Some(cluster)) => cluster.handle(request),
            (_, None) => Err(io::Error::other("there is no cluster")),
        };
        let failure =
            |error: io::Error| Response { error: Some(error.to_string()), ..Response::default() };
        print(&response.unwrap_or_else(failure))?;
    }
    Ok(())
}

fn print(line: &impl serde::Serialize) -> io::Result<()> {
    writeln!(io::stdout(), "{}", serde_json::to_string(line)?)
}

struct Cluster<'a> {
    system: &'a dyn System,
    layout: Layout,
    replicas: Vec<i32>,
    processes: BTreeMap<Node, Process>,
    zookeeper: Option<ZooKeeper>,
    /// The length of each segment at the last flush or start. A stop flushes all of it.
    flushed: BTreeMap<Node, u64>,
    acknowledged: Vec<String>,
    /// Each pending write has a thread, which sends its value here once it is acknowledged.
    acknowledge: Sender<String>,
    acknowledgements: Receiver<String>,
}

impl<'a> Cluster<'a> {
    fn new(
        system: &'a dyn System,
        brokers: Node,
        session_ms: u64,
        folder: PathBuf,
    ) -> io::Result<Self> {
        let reserve = |node| Ok((node, [ReservedPort::new()?, ReservedPort::new()?]));
        let ports = (ZOOKEEPER..=brokers).chain([CONTROLLER]).map(reserve);
        let (acknowledge, acknowledgements) = mpsc::channel();
        Ok(Self {
            system,
            layout: Layout {
                folder,
                session_ms,
                ports: ports.collect::<io::Result<_>>()?,
                links: Links::default(),
            },
            replicas: (1..=brokers.into()).collect(),
            processes: BTreeMap::new(),
            zookeeper: None,
            flushed: BTreeMap::new(),
            acknowledged: Vec::new(),
            acknowledge,
            acknowledgements,
        })
    }

    fn create(&mut self, min_isr: u8, has_links: bool) -> io::Result<()> {
        let brokers = 1..=self.replicas.len() as Node;
        if has_links {
            self.layout.add_links(brokers.clone())?;
        }
        if let Some(command) = self.system.zookeeper(&self.layout)? {
            self.spawn(ZOOKEEPER, command)?;
            let zookeeper = ZooKeeper(self.layout.zookeeper_address());
            self.await_node(ZOOKEEPER, |_| zookeeper.is_electing().is_ok())?;
            self.zookeeper = Some(zookeeper);
        }

        // On ZooKeeper, the first broker becomes the controller.
        self.launch(CONTROLLER)?;
        self.await_joined(CONTROLLER)?;
        for broker in brokers.clone() {
            self.launch(broker)?;
        }
        for broker in brokers.clone() {
            self.await_joined(broker)?;
        }

        self.client(CONTROLLER).create_topic(&self.replicas, min_isr)?;
        // The first write must find every broker ready, so wait until each knows the leader.
        let has_leader = |metadata: super::wire::Metadata| metadata.leader.is_some();
        for broker in brokers {
            self.await_node(broker, |cluster| {
                cluster.client(broker).metadata().is_ok_and(has_leader)
            })?;
        }
        Ok(())
    }

    fn handle(&mut self, request: Request) -> io::Result<Response> {
        match request {
            Request::Create { .. } => unreachable!("`serve` handles it"),
            Request::Status => return self.status(),
            Request::Read { broker } => {
                let values = Some(self.client(broker).fetch()?);
                return Ok(Response { values, ..Response::default() });
            }
            Request::Write { broker, value } => {
                let pending = self.client(broker).produce(&value)?;
                let acknowledge = self.acknowledge.clone();
                // The acknowledgement may come only after later steps, or never. A later `Status`
                // reports it.
                thread::spawn(move || pending.wait().map(|()| acknowledge.send(value)));
            }
            Request::Pause { broker } => self.signal(broker, Signal::STOP)?,
            Request::Resume { broker } => self.signal(broker, Signal::CONT)?,
            Request::Stop { broker } => {
                self.signal(broker, Signal::TERM)?;
                // A clean stop flushes the whole log, so there is no tail to drop.
                self.flushed.remove(&broker);
            }
            Request::Kill { broker } => {
                self.signal(broker, Signal::KILL)?;
                self.await_exit(broker)?;
            }
            Request::Start { broker } => {
                self.await_exit(broker)?;
                self.note_flush(broker);
                self.launch(broker)?;
                self.await_joined(broker)?;
            }
            Request::ReplaceDisk { broker } => {
                self.await_exit(broker)?;
                fs::remove_dir_all(self.layout.data(broker))?;
            }
            Request::Move { broker } => self.move_leader(broker.into())?,
            Request::Cut { broker, peer } => self.layout.links.cut(Link::new(broker, peer)),
            Request::Heal { broker, peer } => self.layout.links.heal(Link::new(broker, peer)),
            Request::Flush => {
                for broker in 1..=self.replicas.len() as Node {
                    self.note_flush(broker);
                }
            }
            Request::DropTail { broker } => self.drop_tail(broker)?,
        }
        Ok(Response::default())
    }

    // ---- Disks ----

    fn note_flush(&mut self, broker: Node) {
        let length = fs::metadata(self.layout.segment(broker)).map_or(0, |file| file.len());
        self.flushed.insert(broker, length);
    }

    /// Neither system flushes an append by default.
    fn drop_tail(&self, broker: Node) -> io::Result<()> {
        let Some(flushed) = self.flushed.get(&broker) else { return Ok(()) };
        let segment = fs::File::options().write(true).open(self.layout.segment(broker))?;
        segment.set_len(segment.metadata()?.len().min(*flushed))?;
        // klog never flushes this file, and a reboot makes it void.
        let acknowledged = self.layout.data(broker).join(ACKNOWLEDGED_FILE);
        if acknowledged.exists() { fs::remove_file(acknowledged) } else { Ok(()) }
    }

    // ---- Requests to the cluster ----

    fn client(&self, node: Node) -> Client {
        Client { broker: self.layout.address(node), is_legacy: self.system.is_legacy() }
    }

    fn leader_and_isr(&self) -> io::Result<(Option<i32>, Vec<i32>)> {
        let Some(zookeeper) = self.zookeeper else {
            return self.client(CONTROLLER).metadata().map(|known| (known.leader, known.isr));
        };
        let state = zookeeper.partition()?;
        let state = state.ok_or_else(|| io::Error::other("ZooKeeper has no state of the topic"))?;
        Ok((Some(state.leader).filter(|leader| *leader >= 0), state.isr))
    }

    fn status(&mut self) -> io::Result<Response> {
        let (leader, isr) = self.leader_and_isr()?;
        self.acknowledged.extend(self.acknowledgements.try_iter());
        Ok(Response {
            leader: leader.map(|id| id as Node),
            isr: Some(isr.into_iter().map(|id| id as Node).collect()),
            acknowledged: Some(self.acknowledged.clone()),
            ..Response::default()
        })
    }

    /// Makes the broker the preferred leader, elects it, and restores the order for later
    /// elections.
    fn move_leader(&mut self, to: i32) -> io::Result<()> {
        let mut preferred = self.replicas.clone();
        preferred.sort_by_key(|replica| *replica != to);
        let original = self.replicas.clone();
        let is_reordered = preferred != original;
        if is_reordered {
            self.reorder(&preferred)?;
        }
        self.elect_preferred()?;

        // ZooKeeper takes one reassignment at a time, and keeps it while a replica is out of sync.
        let is_stuck = self.zookeeper.map_or(Ok(false), ZooKeeper::is_reassigning)?;
        if is_reordered && !is_stuck { self.reorder(&original) } else { Ok(()) }
    }

    fn elect_preferred(&mut self) -> io::Result<()> {
        let Some(zookeeper) = self.zookeeper else {
            return self.client(CONTROLLER).elect_preferred();
        };
        zookeeper.elect_preferred()?;
        self.await_node(CONTROLLER, |_| matches!(zookeeper.is_electing(), Ok(false)))
    }

    fn reorder(&mut self, replicas: &[i32]) -> io::Result<()> {
        let Some(zookeeper) = self.zookeeper else {
            return self.client(CONTROLLER).reorder(replicas);
        };
        let (_, isr) = self.leader_and_isr()?;
        // A reassignment ends only once all replicas are in sync. Otherwise the new order must do.
        let can_complete = isr.len() == replicas.len();
        zookeeper.reorder(replicas)?;
        self.await_node(CONTROLLER, |_| {
            zookeeper.replicas().is_ok_and(|order| order == replicas)
                && zookeeper.is_reassigning().is_ok_and(|goes_on| !goes_on || !can_complete)
        })
    }

    // ---- Processes ----

    fn launch(&mut self, node: Node) -> io::Result<()> {
        self.spawn(node, self.system.node(&self.layout, node)?)
    }

    fn spawn(&mut self, node: Node, mut command: Command) -> io::Result<()> {
        command.current_dir(&self.layout.folder);
        let log = self.layout.data(node).with_extension("log");
        self.processes.insert(node, Process::spawn(command, log)?);
        Ok(())
    }

    fn signal(&mut self, node: Node, signal: Signal) -> io::Result<()> {
        self.running(node)?.child.signal(signal)
    }

    fn running(&mut self, node: Node) -> io::Result<&Process> {
        let unstarted = || io::Error::other(format!("node {node} was never started"));
        let process = self.processes.get_mut(&node).ok_or_else(unstarted)?;
        let Some(ending) = process.ending()? else { return Ok(process) };
        let status = ending.status;
        let reason = ending.reason();
        Err(io::Error::other(format!("node {node} has ended ({status}): {reason}")))
    }

    fn await_joined(&mut self, node: Node) -> io::Result<()> {
        let knows = |cluster: &Self, asked: Node| {
            cluster.client(asked).metadata().is_ok_and(|known| known.brokers.contains(&node.into()))
        };
        self.await_node(node, |cluster| knows(cluster, CONTROLLER) && knows(cluster, node))
    }

    /// Waits for a condition, and fails as soon as this node's process has ended.
    fn await_node(&mut self, node: Node, condition: impl Fn(&Self) -> bool) -> io::Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while !condition(self) {
            self.running(node)?;
            if Instant::now() > deadline {
                return Err(io::Error::other(format!("node {node} did not get ready in time")));
            }
            thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    }

    fn await_exit(&mut self, node: Node) -> io::Result<()> {
        let deadline = Instant::now() + PATIENCE;
        while self.running(node).is_ok() {
            if Instant::now() > deadline {
                return Err(io::Error::other(format!("node {node} did not shut down in time")));
            }
            thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }
}

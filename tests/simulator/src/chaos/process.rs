//! A broker as a child process. It reads orders from standard input, reports its metadata on
//! standard output, and exits when standard input closes.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::{self, Scope};
use std::time::Duration;

use klog::replica::io::{BrokerImage, PartitionImage};
use klog::server::metadata::{Command, Metadata};
use klog::server::settings::Settings;
use klog::server::{Broker, sync_file};
use klog::types::BrokerId;
use klog::wire::TopicId;
use klog_trace::action::Node;
use rustix::io::Errno;
use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};
use serde::{Deserialize, Serialize};
use signal_hook::consts::SIGTERM;
use signal_hook::iterator::Signals;

use super::{FLUSHED, STEADY, json};
use crate::process::Process;

/// The number of bytes by which the largest file may still grow on a "full" disk. A process log
/// takes seconds to grow this much, but a segment takes only two large records. So the first write
/// to fail is an append to a segment.
const ROOM: u64 = 200_000;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Order {
    /// Proposes the commands, then reports [`News::Done`] with this number, whatever the outcome.
    Propose(u64, Vec<Command>),
    FailFlush,
    FillDisk,
    ShutDown,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum News {
    /// The broker's metadata, first sent once the broker is registered and active.
    View(View),
    Done(u64),
}

/// A report, with the broker and incarnation that sent it.
#[derive(Debug)]
pub(super) struct Message {
    pub broker: Node,
    pub incarnation: u32,
    pub news: News,
}

/// A broker's copy of the metadata.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct View {
    pub index: u64,
    pub brokers: BTreeMap<BrokerId, BrokerImage>,
    pub topics: BTreeMap<String, TopicView>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct TopicView {
    pub id: TopicId,
    pub partitions: Vec<PartitionImage>,
}

impl View {
    fn from_metadata(metadata: &Metadata) -> Self {
        let mut topics = BTreeMap::new();
        for topic in metadata.topics() {
            let images = topic.partitions.iter().map(|controller| controller.partition().clone());
            let view = TopicView { id: topic.id, partitions: images.collect() };
            topics.insert(topic.name.to_string(), view);
        }
        Self { index: metadata.index, brokers: metadata.brokers().clone(), topics }
    }

    /// Returns the partitions that get records all the time, so that their leaders notice a lagging
    /// follower.
    pub fn polled(&self) -> impl Iterator<Item = &PartitionImage> {
        let topics = [STEADY, FLUSHED].into_iter().filter_map(|name| self.topics.get(name));
        topics.flat_map(|topic| &topic.partitions)
    }

    pub fn partitions(&self) -> impl Iterator<Item = &PartitionImage> {
        self.topics.values().flat_map(|topic| &topic.partitions)
    }
}

// ---- The parent's side ----

/// The command that starts a broker. The program must pass its last argument to [`serve`].
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Launcher {
    pub program: PathBuf,
    pub arguments: Vec<String>,
}

impl Launcher {
    /// Returns the command that runs a broker with this settings file.
    pub fn command(&self, settings: &Path) -> std::process::Command {
        let mut command = std::process::Command::new(&self.program);
        command.args(&self.arguments).arg(settings);
        // Disable transparent huge pages. With them, the kernel would zero about 60 MB of memory
        // each time a broker starts.
        command.env("MIMALLOC_ALLOW_THP", "0");
        command
    }
}

/// Starts a broker. Its reports go to `inbox`, tagged with `broker` and `incarnation`.
pub(super) fn spawn(
    mut command: std::process::Command,
    errors: PathBuf,
    broker: Node,
    incarnation: u32,
    inbox: Sender<Message>,
) -> io::Result<Process> {
    // Give the child its own process group. If this process dies while the child is paused, the
    // kernel then sends the child SIGHUP and SIGCONT, so it is not left behind.
    command.process_group(0);
    let mut process = Process::spawn(command, errors, Some(Stdio::piped()))?;

    let lines = BufReader::new(process.child.stdout.take().expect("piped")).lines();
    thread::Builder::new().spawn(move || {
        for news in lines.map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
            if inbox.send(Message { broker, incarnation, news }).is_err() {
                return;
            }
        }
    })?;
    Ok(process)
}

impl Order {
    /// The order is dropped if the process has just died.
    pub fn send(&self, to: &mut Process) {
        let line = json(self) + "\n";
        let _ = to.child.stdin.as_mut().expect("piped").write_all(line.as_bytes());
    }
}

// ---- The child's side ----

static FAILS_FLUSH: AtomicBool = AtomicBool::new(false);

fn sync(file: &Path) -> io::Result<()> {
    if FAILS_FLUSH.load(SeqCst) { Err(Errno::IO.into()) } else { sync_file(file) }
}

/// Runs a broker with this settings file until an order or SIGTERM shuts it down. After an error
/// the caller must exit the process.
pub fn serve(settings: &Path) -> Result<(), String> {
    #[cfg(target_os = "linux")]
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(|error| error.to_string())?;
    // A write past the file size limit raises SIGXFSZ, which kills the process by default. With a
    // handler installed, the write returns an error instead.
    signal_hook::flag::register(signal_hook::consts::SIGXFSZ, Arc::default())
        .map_err(|error| error.to_string())?;
    let orders = receive_orders().map_err(|error| error.to_string())?;

    let settings = Settings::read(settings).map_err(|error| error.to_string())?;
    let folders: Vec<_> = settings.log_dirs.iter().chain(&settings.process_logs).cloned().collect();
    let poll_interval = settings.heartbeat_interval / 12;
    let broker = Broker::start(settings, sync).map_err(|error| error.to_string())?;

    thread::scope(|scope| obey(scope, &broker, &orders, &folders, poll_interval))?;
    broker.shut_down().map_err(|error| error.to_string())
}

/// Starts the threads that turn SIGTERM and the lines of standard input into orders. The process
/// exits when that input ends.
fn receive_orders() -> io::Result<Receiver<Order>> {
    let (sender, orders) = mpsc::channel();

    let mut terminations = Signals::new([SIGTERM])?;
    let on_termination = sender.clone();
    thread::spawn(move || {
        if terminations.forever().next().is_some() {
            let _ = on_termination.send(Order::ShutDown);
        }
    });

    thread::spawn(move || {
        for order in io::stdin().lines().map_while(|line| serde_json::from_str(&line.ok()?).ok()) {
            let _ = sender.send(order);
        }
        std::process::exit(1);
    });
    Ok(orders)
}

/// Carries out orders and reports new metadata, until the broker fails or is to shut down.
fn obey<'a>(
    scope: &'a Scope<'a, '_>,
    broker: &'a Broker,
    orders: &Receiver<Order>,
    folders: &[PathBuf],
    poll_interval: Duration,
) -> Result<(), String> {
    let mut reported_index = None;
    loop {
        if let Some(failure) = broker.failure() {
            return Err(failure.to_string());
        }
        // No injected fault corrupts a log, so letting the broker repair one would hide a bug.
        if let Some(damage) = broker.damage() {
            return Err(damage.to_owned());
        }

        let metadata = broker.metadata();
        if reported_index != Some(metadata.index) {
            reported_index = Some(metadata.index);
            report(&News::View(View::from_metadata(&metadata)));
        }

        match orders.recv_timeout(poll_interval) {
            Ok(Order::Propose(number, commands)) => {
                scope.spawn(move || propose(broker, number, commands));
            }
            Ok(Order::FailFlush) => FAILS_FLUSH.store(true, SeqCst),
            Ok(Order::FillDisk) => {
                // A limit on the size of this process's files stands in for a full disk.
                let largest = folders.iter().map(|folder| largest_file(folder)).max().unwrap_or(0);
                let limit = Rlimit { current: Some(largest + ROOM), ..getrlimit(Resource::Fsize) };
                setrlimit(Resource::Fsize, limit).map_err(|error| error.to_string())?;
            }
            Ok(Order::ShutDown) => return Ok(()),
            Err(_) => {}
        }
    }
}

/// Proposes the commands concurrently, so that the quorum commits them together.
fn propose(broker: &Broker, number: u64, commands: Vec<Command>) {
    thread::scope(|scope| {
        for command in commands {
            scope.spawn(|| drop(broker.propose(command)));
        }
    });
    report(&News::View(View::from_metadata(&broker.metadata())));
    report(&News::Done(number));
}

fn report(news: &News) {
    let _ = io::stdout().lock().write_all((json(news) + "\n").as_bytes());
}

/// Returns the size of the largest file at or below `path`.
fn largest_file(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => {
            entries.flatten().map(|entry| largest_file(&entry.path())).max().unwrap_or(0)
        }
        Err(_) => path.metadata().map_or(0, |file| file.len()),
    }
}

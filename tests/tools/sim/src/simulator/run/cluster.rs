//! The supervisor, which restarts each broker whenever it is down, and collects its events.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use klog::process_log::line::{Ending, Line};
use klog::process_log::{Event, PartitionId, Recorder};
use klog::replica::io::{BrokerState, PartitionImage, ReplicaEffect};
use klog::server::metadata::{Command, Metadata};
use klog::server::settings::Settings;
use klog::server::{Process, ServerError};
use klog::types::BrokerId;
use klog::wire::TopicId;
use klog_host::{Host, race};
use tokio::sync::Notify;

use super::hangs::Excuses;
use crate::judge::ProcessLog;
use crate::reach::Reach;
use crate::report::{Counts, Finding, Kind};
use crate::simulator::disk::{Disk, FAILED_FLUSH, NO_SPACE};
use crate::simulator::executor::{MachineId, Termination};
use crate::simulator::lock;
use crate::simulator::machine::Machine;
use crate::simulator::network::QUORUM_PORT;
use crate::simulator::plan::{Cue, Stage, unmounted};
use crate::simulator::story::Note;
use crate::simulator::world::World;

/// The polling interval of broker processes and of tasks that wait for the cluster.
pub const TICK: Duration = Duration::from_millis(50);

/// How long a broker may take to shut down before its files are changed.
const EXIT: Duration = Duration::from_secs(10);

pub fn id(broker: MachineId) -> BrokerId {
    BrokerId(broker.into())
}

pub struct Cluster {
    pub world: Arc<World>,
    /// The host of the clients and the supervisor. Its clock shows the time since the run began.
    pub host: Arc<dyn Host>,
    pub stage: Stage,
    pub cues: Arc<Cues>,
    /// Notified at the end of a failure that prevented a broker from restarting.
    pub released: Notify,
    state: Mutex<State>,
}

pub struct State {
    /// The state of each broker, starting with broker 1.
    pub slots: Vec<BrokerSlot>,
    pub counts: Counts,
    pub reach: Reach,
    pub findings: Vec<Finding>,
    pub notes: Vec<Note>,
    /// The broker that the most recent failure was injected into.
    pub last_hit: MachineId,
    /// When the clients started.
    pub began: Duration,
    /// The time by which every transient failure ends.
    pub heals_at: Duration,
    /// The name of every topic seen so far.
    pub names: BTreeMap<TopicId, Arc<str>>,
    /// The broker that the operator has made an observer, or is changing.
    pub observer: Option<MachineId>,
    /// Whether most voters have lost the metadata log at once.
    pub has_lost_majority: bool,
    /// The port on which a broker that starts now listens for the quorum.
    pub quorum_port: u16,
    /// The newest metadata seen on any broker.
    newest: Arc<Metadata>,
}

/// The state of one broker across its restarts.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct BrokerSlot {
    pub incarnations: Vec<Arc<Incarnation>>,
    /// The number of failures that currently prevent a restart.
    pub holds: u32,
    /// Whether its disk is replaced before its next start.
    pub gets_new_disk: bool,
    /// Whether that has ever happened.
    has_got_new_disk: bool,
    /// The broker's `log.dirs`, and the lines that the operator has added to its settings.
    pub folders: Vec<PathBuf>,
    pub more_settings: String,
    /// Whether anything but the broker has ever changed its files.
    pub is_altered: bool,
    /// Whether its disk may be faking the flushes of the quorum's log.
    pub fakes_quorum_log: bool,
    pub excuses: Excuses,
    /// The number of this broker's processes that began before it last lost the quorum's log.
    with_former_log: usize,
}

impl BrokerSlot {
    /// Whether the broker may lack the quorum's log. It has copied that log once it starts serving.
    pub fn is_empty_voter(&self) -> bool {
        let mut since = self.incarnations[self.with_former_log..].iter();
        self.fakes_quorum_log || !since.any(|incarnation| incarnation.has_started.load(Relaxed))
    }

    fn has_cause_to_refuse(&self) -> bool {
        self.is_altered || self.has_got_new_disk
    }

    pub fn loses_quorum_log(&mut self) {
        self.with_former_log = self.incarnations.len();
    }
}

/// One process of a broker, from its start to its exit.
pub struct Incarnation {
    pub machine: Arc<Machine>,
    /// Whether the machine lost power after the process had exited.
    has_lost_power: AtomicBool,
    has_started: AtomicBool,
    /// Whether the supervisor has dealt with the exit of this process.
    is_accounted_for: AtomicBool,
    is_leaving: Arc<AtomicBool>,
    /// Notified when `is_leaving` is set from outside.
    shutdown_requested: Notify,
    /// The running broker. It is `None` before the broker becomes active, and once it shuts down.
    process: Mutex<Option<Arc<Process>>>,
    exit: OnceLock<Result<(), ServerError>>,
    recorded: Arc<Mutex<Recorded>>,
}

/// The events of a process, and the time of each.
#[derive(Default)]
struct Recorded {
    events: Vec<Event>,
    times: Vec<Duration>,
    /// Whether the quorum has confirmed the shutdown. To the model, any other is a crash.
    has_stopped: bool,
}

impl Recorded {
    fn add(&mut self, at: Duration, event: Event) {
        if let Event::Line(Line::End { .. }) = event {
            self.has_stopped = true;
        } else {
            self.events.push(event);
            self.times.push(at);
        }
    }

    /// Returns when any replica's high watermark last reached a new maximum.
    fn last_commit(&self) -> Option<Duration> {
        let mut highest = BTreeMap::new();
        let mut last_rise = None;
        for (event, &at) in self.events.iter().zip(&self.times) {
            let Event::Line(Line::Step(step)) = event else { continue };
            let known = highest.entry(step.of).or_insert(step.log.hw);
            if *known < step.log.hw {
                *known = step.log.hw;
                last_rise = Some(at);
            }
        }
        last_rise
    }
}

/// The broker that has done what a [`Cue`] names, and the partition on which it did.
#[derive(Clone, Copy)]
pub struct Trigger {
    pub broker: MachineId,
    pub partition: PartitionId,
}

/// Lets failures wait for one [`Cue`].
#[derive(Default)]
pub struct CueWatch {
    pub last: Mutex<Option<Trigger>>,
    /// Notified whenever `last` is set.
    pub triggered: Notify,
}

/// The watches, indexed by [`Cue`].
pub type Cues = [CueWatch; Cue::ALL.len()];

impl Incarnation {
    fn new(machine: Arc<Machine>) -> Self {
        Self {
            machine,
            has_lost_power: AtomicBool::new(false),
            has_started: AtomicBool::new(false),
            is_accounted_for: AtomicBool::new(false),
            is_leaving: Arc::default(),
            shutdown_requested: Notify::new(),
            process: Mutex::default(),
            exit: OnceLock::new(),
            recorded: Arc::default(),
        }
    }

    /// Returns the process if it has started, and is neither dead nor shutting down.
    pub fn process(&self) -> Option<Arc<Process>> {
        if self.machine.life.is_over() || self.is_leaving.load(Relaxed) {
            return None;
        }
        lock(&self.process).clone()
    }

    /// Requests a shutdown, like SIGTERM.
    pub fn shut_down(&self) {
        self.is_leaving.store(true, Relaxed);
        self.shutdown_requested.notify_one();
    }

    /// Returns the message with which the broker has refused to start or to continue.
    pub fn refusal(&self) -> Option<&str> {
        let Some(Err(ServerError::Refused(why))) = self.exit.get() else { return None };
        Some(why)
    }

    /// Runs the broker as `klog serve` does.
    async fn serve(
        &self,
        settings: Settings,
        recorder: Recorder,
        is_altered: impl Fn() -> bool,
    ) -> Result<(), ServerError> {
        let host: Arc<dyn Host> = self.machine.clone();
        let stop = self.is_leaving.clone();
        let start =
            Process::start_unless(settings, host.clone(), host.clone(), Some(recorder), stop);
        let Some(process) = start.await? else { return Ok(()) };
        let mut process = Arc::new(process);
        self.has_started.store(true, Relaxed);
        *lock(&self.process) = Some(process.clone());

        loop {
            if let Some(error) = process.failure() {
                return Err(error);
            }
            // Letting the broker repair damage that no failure has caused would hide a bug.
            if let Some(damage) = process.damage()
                && !is_altered()
            {
                return Err(ServerError::Bug(damage.to_owned()));
            }

            // The broker asks for a restart if that would replace a damaged log with a good copy.
            if process.must_restart() {
                self.is_leaving.store(true, Relaxed);
            }
            if self.is_leaving.load(Relaxed) {
                lock(&self.process).take();
                // An operator's proposal may still hold a reference to the process.
                match Arc::try_unwrap(process) {
                    Ok(process) => return process.shut_down().await,
                    Err(shared) => process = shared,
                }
            }
            host.within(TICK, self.shutdown_requested.notified()).await;
        }
    }
}

impl State {
    pub fn slot(&mut self, broker: MachineId) -> &mut BrokerSlot {
        &mut self.slots[usize::from(broker) - 1]
    }

    /// Returns the broker's latest process, which may have exited.
    pub fn incarnation(&self, broker: MachineId) -> Arc<Incarnation> {
        let last = self.slots[usize::from(broker) - 1].incarnations.last();
        last.expect("every broker is started first").clone()
    }

    /// Returns the newest metadata seen on any broker.
    pub fn metadata(&mut self) -> Arc<Metadata> {
        let running = self.slots.iter().filter_map(|slot| slot.incarnations.last()?.process());
        let newest = running.map(|process| process.metadata()).max_by_key(|seen| seen.index);
        if let Some(newest) = newest
            && newest.index > self.newest.index
        {
            self.names.extend(newest.topics().map(|topic| (topic.id, topic.name.clone())));
            self.newest = newest;
        }
        self.newest.clone()
    }

    pub fn forget_metadata(&mut self) {
        self.newest = Arc::default();
    }

    /// Says why this broker is not active and in sync, or returns `None` if it is.
    pub fn why_unhealthy(&mut self, broker: MachineId) -> Option<String> {
        let metadata = self.metadata();
        let state = metadata.brokers().get(&id(broker)).map(|registration| registration.state);
        if self.incarnation(broker).process().is_none() || state != Some(BrokerState::Active) {
            return Some(format!("b{broker} is not active"));
        }
        if self.observer == Some(broker) {
            return Some(format!("b{broker} is no voter"));
        }

        metadata.topics().find_map(|topic| {
            let index = topic.partitions.iter().position(|controller| {
                let PartitionImage { replicas, isr, .. } = controller.partition();
                let is_added = controller.reassignment().adding.contains(&id(broker));
                replicas.contains(&id(broker)) && !isr.contains(&id(broker)) && !is_added
            })?;
            Some(format!("b{broker} is not in the ISR of {}-{index}", topic.name))
        })
    }
}

impl Cluster {
    pub fn new(world: Arc<World>, host: Arc<dyn Host>, stage: Stage) -> Arc<Self> {
        let slot = |_| BrokerSlot { folders: stage.folders(), ..BrokerSlot::default() };
        let initial = State {
            slots: (0..stage.brokers).map(slot).collect(),
            observer: None,
            has_lost_majority: false,
            quorum_port: QUORUM_PORT,
            counts: Counts::default(),
            reach: Reach::default(),
            findings: Vec::new(),
            notes: Vec::new(),
            last_hit: 1,
            began: Duration::ZERO,
            heals_at: Duration::ZERO,
            names: BTreeMap::new(),
            newest: Arc::default(),
        };
        Arc::new(Self {
            world,
            host,
            stage,
            cues: Arc::default(),
            released: Notify::new(),
            state: Mutex::new(initial),
        })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub fn brokers(&self) -> impl Iterator<Item = MachineId> + use<> {
        1..=self.stage.brokers
    }

    /// Adds a line to the run's timeline.
    pub fn note(&self, text: String) {
        self.state().notes.push(Note { at: self.world.now(), text });
    }

    /// Records that a failure of this kind has happened.
    pub fn note_tried(&self, kind: &'static str) {
        self.state().reach.tried.insert(kind);
    }

    /// Returns the broker that most recently logged that it is the active controller.
    pub fn controller(&self) -> Option<MachineId> {
        let journal = lock(&self.world.journal);
        let last = journal.iter().rfind(|entry| entry.line.contains("\"active-controller\""))?;
        Some(last.machine_id)
    }

    /// Returns when a running broker's high watermark last advanced. This scans all their events.
    pub fn last_commit(&self) -> Duration {
        let last_commit_of =
            |broker| lock(&self.state().incarnation(broker).recorded).last_commit();
        self.brokers().filter_map(last_commit_of).max().unwrap_or_default()
    }

    /// Proposes the commands through the broker with the newest metadata, without awaiting the
    /// result.
    pub fn propose(&self, commands: Vec<Command>) {
        let running = self.brokers().filter_map(|broker| {
            let incarnation = self.state().incarnation(broker);
            if incarnation.machine.life.is_paused.load(Relaxed) {
                return None;
            }
            Some((incarnation.process()?, incarnation))
        });
        let newest = running.max_by_key(|(process, _)| process.metadata().index);
        let Some((process, incarnation)) = newest else { return };

        for command in commands {
            let process = process.clone();
            let task = Box::pin(async move { drop(process.propose(command).await) });
            drop(incarnation.machine.spawn("operator", task));
        }
    }

    // ---- Processes ----

    /// Starts the brokers. `remedy` is the operator's response to a broker's refusal, and returns
    /// whether the operator knew one.
    pub fn start(self: &Arc<Self>, remedy: fn(&Self, MachineId, &str) -> bool) {
        for broker in self.brokers() {
            self.boot(broker);
            drop(self.host.spawn("supervisor", Box::pin(self.clone().supervise(broker, remedy))));
        }
    }

    fn boot(self: &Arc<Self>, broker: MachineId) {
        let settings = {
            let mut state = self.state();
            let port = state.quorum_port;
            let BrokerSlot { folders, more_settings, .. } = state.slot(broker);
            self.stage
                .settings_of(broker, folders, port, more_settings)
                .expect("the plan is checked")
        };
        let incarnation = Arc::new(Incarnation::new(self.world.boot(broker)));
        self.state().slot(broker).incarnations.push(incarnation.clone());
        let recorder = self.recorder(broker, &incarnation);

        let machine = incarnation.machine.clone();
        let cluster = self.clone();
        let main = async move {
            let is_altered = || cluster.state().slot(broker).is_altered;
            let exit = incarnation.serve(settings, recorder, is_altered).await;
            // The exit counts only if no failure has ended the process first.
            if incarnation.machine.life.end(Termination::Crash) {
                incarnation.exit.get_or_init(|| exit);
            }
        };
        drop(machine.spawn("main", Box::pin(main)));
    }

    /// Returns the receiver of a process's events. It triggers the cues, counts the copies, and
    /// keeps the events for the judge.
    fn recorder(&self, broker: MachineId, incarnation: &Incarnation) -> Recorder {
        let life = incarnation.machine.life.clone();
        let recorded = incarnation.recorded.clone();
        let world = self.world.clone();
        let cues = self.cues.clone();
        Recorder::to(move |event| {
            if life.is_over() {
                return;
            }

            if let Some(cue) = cue_in(&event)
                && let Some(partition) = event.partition()
            {
                let watch = &cues[cue as usize];
                *lock(&watch.last) = Some(Trigger { broker, partition });
                watch.triggered.notify_waiters();
            }
            world.see(broker, &event);
            lock(&recorded).add(world.now(), event);
        })
    }

    /// Restarts the broker after each exit, as soon as no failure keeps it down.
    async fn supervise(
        self: Arc<Self>,
        broker: MachineId,
        remedy: fn(&Self, MachineId, &str) -> bool,
    ) {
        loop {
            let incarnation = self.state().incarnation(broker);
            while !incarnation.machine.life.is_over() {
                self.world.ended.notified().await;
            }

            lock(&incarnation.process).take();
            // The pages that a failed flush has dropped count as lost, as after a power loss.
            if self.world.disk(broker).has_dropped_pages() {
                incarnation.has_lost_power.store(true, Relaxed);
                self.world.damage(broker, Disk::count_dropped);
            }

            // A broker may refuse to run only if its disk was altered or replaced. The operator
            // then does what its message says. Any other exit must be explained by a failure.
            let has_cause = self.state().slot(broker).has_cause_to_refuse();
            let is_remedied = match incarnation.refusal() {
                Some(refusal) if has_cause => remedy(&self, broker, refusal),
                _ => false,
            };
            if !is_remedied {
                self.account_for(broker, &incarnation);
            }
            incarnation.is_accounted_for.store(true, Relaxed);

            if self.state().slot(broker).holds == 0 {
                // Back off for longer if the process failed right at startup.
                let ticks = if incarnation.machine.now() < TICK { 20 } else { 4 };
                self.host.sleep(TICK * ticks).await;
            }
            while self.state().slot(broker).holds > 0 {
                self.released.notified().await;
            }

            self.prepare_disk(broker, &incarnation);
            self.boot(broker);
        }
    }

    /// Replaces the disk before a restart, if a failure has asked for that. The log of the
    /// `previous` process says whether the disk was replaced or altered.
    fn prepare_disk(&self, broker: MachineId, previous: &Incarnation) {
        let gets_new_disk = std::mem::take(&mut self.state().slot(broker).gets_new_disk);
        if gets_new_disk {
            let folders = self.state().slot(broker).folders.clone();
            self.world.damage(broker, |disk| {
                for folder in &folders {
                    disk.remove(folder);
                    disk.remove(&unmounted(folder));
                }
            });
            lock(&previous.recorded).add(self.world.now(), Event::DiskReplaced);
            self.state().slot(broker).has_got_new_disk = true;
            self.note(format!("b{broker} starts with an empty disk"));
        } else {
            if self.state().slot(broker).is_altered {
                lock(&previous.recorded).add(self.world.now(), Event::DiskAltered);
            }
            self.note(format!("b{broker} starts"));
        }
    }

    /// Waits until a broker that was stopped has exited. One that takes too long is killed, as a
    /// service manager would.
    pub async fn await_exit(&self, broker: MachineId) {
        let incarnation = self.state().incarnation(broker);
        let deadline = self.host.now() + EXIT;
        while !incarnation.is_accounted_for.load(Relaxed) {
            if self.host.now() >= deadline {
                self.world.end(&incarnation.machine, Termination::Crash);
            }
            self.host.sleep(TICK / 10).await;
        }
    }

    /// Whether a folder of this broker has no reserve, because it is new or has used it up. The
    /// reserve is a file that holds space for the time when the disk is full.
    fn lacks_reserve(&self, broker: MachineId) -> bool {
        let mut folders = self.state().slot(broker).folders.clone();
        folders.extend(self.stage.quorum_folder(&folders).parent().map(PathBuf::from));

        let has_reserve = |folder: &PathBuf| {
            let names = self.world.disk(broker).names(folder);
            names.iter().any(|name| name.starts_with(".klog_reserve"))
        };
        !folders.iter().all(has_reserve)
    }

    /// Cuts the power of a broker whose process has ended, and says so in that process's log.
    pub fn lose_power_while_down(&self, broker: MachineId) {
        self.state().incarnation(broker).has_lost_power.store(true, Relaxed);
        self.world.power_off(broker);
    }

    /// Counts a process's exit. An exit that no injected failure explains becomes a finding.
    fn account_for(&self, broker: MachineId, incarnation: &Incarnation) {
        // On an ordinary day, only the broker itself can have used up its reserve.
        let lacks_reserve = self.lacks_reserve(broker) && self.stage.day.is_none();
        let is_altered = self.state().slot(broker).is_altered;
        let mut state = self.state();
        let State { counts, findings, notes, .. } = &mut *state;
        let termination = incarnation.machine.life.termination.get();
        let exit = incarnation.exit.get().map(|exit| exit.as_ref().map_err(ToString::to_string));

        // `exit` is what the broker returned, and `None` if a failure or a panic ended it first. A
        // broker that exits by itself also has the termination `Crash`. A full disk excuses an exit
        // only without a reserve, and corrupt data only if the files were changed from outside.
        let (count, how) = match (termination, exit) {
            (Some(Termination::PowerLoss), _) => (&mut counts.power_losses, "loses power"),
            (Some(Termination::Crash), None) => (&mut counts.kills, "is killed"),
            (_, Some(Ok(()))) => (&mut counts.shutdowns, "has shut down"),
            (_, Some(Err(why))) if why.contains(NO_SPACE) && lacks_reserve => {
                (&mut counts.full_disks, "exits, because its disk is full and has no reserve")
            }
            (_, Some(Err(why))) if why.contains(FAILED_FLUSH) => {
                (&mut counts.failed_flushes, "exits, because a flush has failed")
            }
            (_, Some(Err(why))) if is_altered && why.contains("data is corrupt") => {
                (&mut counts.kills, "exits, because it has met damage at a truncation")
            }
            (termination, exit) => {
                let text = match (termination, exit) {
                    (Some(Termination::Panic(message)), _) => format!("b{broker} {message}"),
                    (_, Some(Err(why))) => format!("b{broker} exits: {why}"),
                    _ => format!("b{broker} exits: "),
                };
                findings.push(Finding { kind: Kind::BrokerFailed, text });
                return;
            }
        };

        *count += 1;
        notes.push(Note { at: self.world.now(), text: format!("b{broker} {how}") });
    }

    /// Returns the result of `work`, or `None` if a broker fails first.
    pub async fn unless_one_fails<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let failure = async {
            while self.state().findings.iter().all(|finding| finding.kind != Kind::BrokerFailed) {
                self.world.ended.notified().await;
                self.host.sleep(TICK / 100).await;
            }
            None
        };
        race(async { Some(work.await) }, failure).await
    }

    /// Takes the log of every process, with the times of its events. Call it only after the run.
    pub fn take_logs(&self) -> (Vec<ProcessLog>, Vec<Vec<Duration>>) {
        let slots = std::mem::take(&mut self.state().slots);
        let mut logs = Vec::new();
        let mut times = Vec::new();
        for (broker, slot) in self.brokers().zip(slots) {
            for (number, incarnation) in (1..).zip(slot.incarnations) {
                lock(&incarnation.process).take();
                let recorded = std::mem::take(&mut *lock(&incarnation.recorded));
                let has_lost_power = incarnation.has_lost_power.load(Relaxed)
                    || incarnation.machine.life.termination.get() == Some(&Termination::PowerLoss);
                let ending = if recorded.has_stopped {
                    Ending::Stop
                } else if has_lost_power {
                    Ending::PowerLoss
                } else {
                    Ending::Crash
                };

                logs.push(ProcessLog::new(id(broker), number, recorded.events, ending));
                times.push(recorded.times);
            }
        }
        (logs, times)
    }
}

/// Returns the cue that an event triggers, if any.
fn cue_in(event: &Event) -> Option<Cue> {
    match event {
        Event::Line(Line::Restored(_)) => Some(Cue::Start),
        Event::Line(Line::Decided(_)) => Some(Cue::Change),
        Event::Line(Line::Step(step)) => step.did.iter().find_map(|effect| match effect {
            ReplicaEffect::SendAlterPartition { .. } => Some(Cue::Proposal),
            ReplicaEffect::Truncate { .. } | ReplicaEffect::TruncateFully { .. } => {
                Some(Cue::Truncation)
            }
            ReplicaEffect::AdvanceLogStart { .. } => Some(Cue::Deletion),
            _ => None,
        }),
        _ => None,
    }
}

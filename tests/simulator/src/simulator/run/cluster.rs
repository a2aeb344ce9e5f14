//! The supervisor, which restarts each broker whenever it is down, and collects its events.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use klog::replica::io::{BrokerState, Effect, PartitionImage};
use klog::server::metadata::{Command, Metadata};
use klog::server::settings::Settings;
use klog::server::{Process, ServerError};
use klog::types::BrokerId;
use klog::wire::TopicId;
use klog::witness::line::{Ending, Line};
use klog::witness::{Event, PartitionId, Witness};
use klog_host::{Host, race};
use tokio::sync::Notify;

use crate::chaos::{Counts, Finding, Kind};
use crate::judge::ProcessLog;
use crate::reach::Reach;
use crate::simulator::disk::{Disk, FAILED_FLUSH, NO_SPACE};
use crate::simulator::executor::{Fate, Place};
use crate::simulator::lock;
use crate::simulator::machine::Machine;
use crate::simulator::network::QUORUM_PORT;
use crate::simulator::plan::{Cue, Stage, unmounted};
use crate::simulator::world::World;

/// The polling interval of broker processes and of tasks that wait for the cluster.
pub const TICK: Duration = Duration::from_millis(50);

/// How long a broker may take to shut down before its files are changed.
const EXIT: Duration = Duration::from_secs(10);

pub fn id(broker: Place) -> BrokerId {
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
    pub seats: Vec<Seat>,
    pub counts: Counts,
    pub reach: Reach,
    pub findings: Vec<Finding>,
    /// The lines about failures in the run's timeline, with their times.
    pub notes: Vec<(Duration, String)>,
    /// The broker that the most recent failure was injected into.
    pub last_hit: Place,
    /// When the clients started.
    pub began: Duration,
    /// The time by which every transient failure ends.
    pub heals_at: Duration,
    /// The name of every topic seen so far.
    pub names: BTreeMap<TopicId, Arc<str>>,
    /// The broker that the operator has made an observer, or is changing.
    pub observer: Option<Place>,
    /// Whether most voters have lost the metadata log at once.
    pub has_lost_majority: bool,
    /// The port on which a broker that starts now listens for the quorum.
    pub quorum_port: u16,
    newest: Arc<Metadata>,
}

/// The state of one broker across its restarts.
#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Seat {
    pub incarnations: Vec<Arc<Incarnation>>,
    /// The number of failures that currently prevent a restart.
    pub holds: u32,
    pub gets_new_disk: bool,
    has_got_new_disk: bool,
    /// The broker's `log.dirs`, and the lines that the operator has added to its settings.
    pub folders: Vec<PathBuf>,
    pub more_settings: String,
    /// Whether anything but the broker has ever changed its files.
    pub is_altered: bool,
    /// Whether its disk may be faking the flushes of the quorum's log.
    pub fakes_quorum_log: bool,
    /// The number of this broker's processes that began before it last lost the quorum's log.
    with_former_log: usize,
}

impl Seat {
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

pub struct Incarnation {
    pub machine: Arc<Machine>,
    /// Whether the machine lost power after the process had exited.
    has_lost_power: AtomicBool,
    has_started: AtomicBool,
    /// Whether the supervisor has dealt with the exit of this process.
    is_accounted_for: AtomicBool,
    is_leaving: Arc<AtomicBool>,
    orders: Notify,
    /// The running broker. It is `None` before the broker becomes active, and once it shuts down.
    process: Mutex<Option<Arc<Process>>>,
    exit: OnceLock<Result<(), ServerError>>,
    witnessed: Arc<Mutex<Witnessed>>,
}

/// The events of a process, and the time of each.
#[derive(Default)]
struct Witnessed {
    events: Vec<Event>,
    times: Vec<Duration>,
    /// Whether the quorum has confirmed the shutdown. To the model, any other is a crash.
    has_stopped: bool,
}

impl Witnessed {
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
        let rises = self.events.iter().zip(&self.times).filter_map(|(event, at)| {
            let Event::Line(Line::Step(step)) = event else { return None };
            let known = highest.entry(step.of).or_insert(step.log.hw);
            (std::mem::replace(known, step.log.hw.max(*known)) < step.log.hw).then_some(*at)
        });
        rises.max()
    }
}

/// For each [`Cue`]: the broker and partition that last triggered it, and a notifier that fires
/// when it is triggered again.
pub type Cues = [(Mutex<Option<(Place, PartitionId)>>, Notify); Cue::ALL.len()];

impl Incarnation {
    /// Returns the process if it has started, and is neither dead nor shutting down.
    pub fn process(&self) -> Option<Arc<Process>> {
        let is_there = !self.machine.life.is_over() && !self.is_leaving.load(Relaxed);
        lock(&self.process).clone().filter(|_| is_there)
    }

    /// Requests a shutdown, like SIGTERM.
    pub fn shut_down(&self) {
        self.is_leaving.store(true, Relaxed);
        self.orders.notify_one();
    }

    /// Returns the message with which the broker has refused to start or to continue.
    pub fn refusal(&self) -> Option<&str> {
        let Some(Err(ServerError::Refused(why))) = self.exit.get() else { return None };
        Some(why)
    }

    /// Runs the broker as `klog serve` does.
    async fn serve(
        &self,
        (settings, witness): (Settings, Witness),
        is_altered: impl Fn() -> bool,
    ) -> Result<(), ServerError> {
        let host: Arc<dyn Host> = self.machine.clone();
        let stop = self.is_leaving.clone();
        let start =
            Process::start_unless(settings, host.clone(), host.clone(), Some(witness), stop);
        let Some(process) = start.await? else { return Ok(()) };
        let mut process = Arc::new(process);
        self.has_started.store(true, Relaxed);
        *lock(&self.process) = Some(process.clone());
        loop {
            process.failure().map_or(Ok(()), Err)?;
            // Letting the broker repair damage that no failure has caused would hide a bug.
            if let Some(damage) = process.damage().filter(|_| !is_altered()) {
                return Err(ServerError::Bug(damage.to_owned()));
            }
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
            host.within(TICK, self.orders.notified()).await;
        }
    }
}

impl State {
    pub fn seat(&mut self, broker: Place) -> &mut Seat {
        &mut self.seats[usize::from(broker) - 1]
    }

    /// Returns the broker's latest process, which may have exited.
    pub fn incarnation(&self, broker: Place) -> Arc<Incarnation> {
        let last = self.seats[usize::from(broker) - 1].incarnations.last();
        last.expect("every broker is started first").clone()
    }

    /// Returns the newest metadata seen on any broker.
    pub fn metadata(&mut self) -> Arc<Metadata> {
        let running = self.seats.iter().filter_map(|it| it.incarnations.last()?.process());
        let newest = running.map(|it| it.metadata()).max_by_key(|it| it.index);
        if let Some(newest) = newest.filter(|it| it.index > self.newest.index) {
            self.names.extend(newest.topics().map(|it| (it.id, it.name.clone())));
            self.newest = newest;
        }
        self.newest.clone()
    }

    pub fn forget_metadata(&mut self) {
        self.newest = Arc::default();
    }

    /// Says why this broker is not active and in sync, or returns `None` if it is.
    pub fn ailment(&mut self, broker: Place) -> Option<String> {
        let metadata = self.metadata();
        let state = metadata.brokers().get(&id(broker)).map(|it| it.state);
        if self.incarnation(broker).process().is_none() || state != Some(BrokerState::Active) {
            return Some(format!("b{broker} is not active"));
        }
        if self.observer == Some(broker) {
            return Some(format!("b{broker} is no voter"));
        }
        metadata.topics().find_map(|topic| {
            let index = topic.partitions.iter().position(|it| {
                let PartitionImage { replicas, isr, .. } = it.partition();
                let is_added = it.reassignment().adding.contains(&id(broker));
                replicas.contains(&id(broker)) && !isr.contains(&id(broker)) && !is_added
            })?;
            Some(format!("b{broker} is not in the ISR of {}-{index}", topic.name))
        })
    }
}

impl Cluster {
    pub fn new(world: Arc<World>, host: Arc<dyn Host>, stage: Stage) -> Arc<Self> {
        let seat = |_| Seat { folders: stage.folders(), ..Seat::default() };
        let first = State {
            seats: (0..stage.brokers).map(seat).collect(),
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
        let (cues, released) = (Arc::default(), Notify::new());
        Arc::new(Self { world, host, stage, cues, released, state: Mutex::new(first) })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }

    pub fn brokers(&self) -> impl Iterator<Item = Place> + use<> {
        1..=self.stage.brokers
    }

    /// Adds a line to the run's timeline.
    pub fn note(&self, line: String) {
        self.state().notes.push((self.world.now(), line));
    }

    /// Records that a failure of this kind has happened.
    pub fn note_tried(&self, kind: &'static str) {
        self.state().reach.tried.insert(kind);
    }

    /// Returns the broker that most recently logged that it is the active controller.
    pub fn controller(&self) -> Option<Place> {
        let journal = lock(&self.world.journal);
        journal.iter().rev().find(|it| it.line.contains("\"active-controller\"")).map(|it| it.place)
    }

    /// Returns when a running broker's high watermark last advanced. This scans all their events.
    pub fn last_commit(&self) -> Duration {
        let of = |broker| lock(&self.state().incarnation(broker).witnessed).last_commit();
        self.brokers().filter_map(of).max().unwrap_or_default()
    }

    /// Proposes the commands through the broker with the newest metadata, without awaiting the
    /// result.
    pub fn propose(&self, commands: Vec<Command>) {
        let running = self.brokers().filter_map(|broker| {
            let incarnation = self.state().incarnation(broker);
            let is_paused = incarnation.machine.life.is_paused.load(Relaxed);
            Some((incarnation.process().filter(|_| !is_paused)?, incarnation))
        });
        let Some((process, incarnation)) = running.max_by_key(|it| it.0.metadata().index) else {
            return;
        };
        for command in commands {
            let process = process.clone();
            let task = Box::pin(async move { drop(process.propose(command).await) });
            drop(incarnation.machine.spawn("operator", task));
        }
    }

    // ---- Processes ----

    /// Starts the brokers. `remedy` is the operator's response to a broker's refusal, and returns
    /// whether the operator knew one.
    pub fn start(self: &Arc<Self>, remedy: fn(&Self, Place, &str) -> bool) {
        for broker in self.brokers() {
            self.boot(broker);
            drop(self.host.spawn("supervisor", Box::pin(self.clone().supervise(broker, remedy))));
        }
    }

    fn boot(self: &Arc<Self>, broker: Place) {
        let settings = {
            let mut state = self.state();
            let port = state.quorum_port;
            let Seat { folders, more_settings, .. } = state.seat(broker);
            self.stage
                .settings_of(broker, folders, port, more_settings)
                .expect("the plan is checked")
        };
        let incarnation = Arc::new(Incarnation {
            machine: self.world.boot(broker),
            has_lost_power: AtomicBool::new(false),
            has_started: AtomicBool::new(false),
            is_accounted_for: AtomicBool::new(false),
            is_leaving: Arc::default(),
            orders: Notify::new(),
            process: Mutex::default(),
            exit: OnceLock::new(),
            witnessed: Arc::default(),
        });
        self.state().seat(broker).incarnations.push(incarnation.clone());
        let (life, witnessed) = (incarnation.machine.life.clone(), incarnation.witnessed.clone());
        let (world, cues) = (self.world.clone(), self.cues.clone());
        let witness = Witness::to(move |event| {
            if !life.is_over() {
                if let Some((cue, partition)) = cue_in(&event).zip(event.partition()) {
                    *lock(&cues[cue as usize].0) = Some((broker, partition));
                    cues[cue as usize].1.notify_waiters();
                }
                world.see(broker, &event);
                lock(&witnessed).add(world.now(), event);
            }
        });
        let (machine, cluster) = (incarnation.machine.clone(), self.clone());
        let main = async move {
            let is_altered = || cluster.state().seat(broker).is_altered;
            let exit = incarnation.serve((settings, witness), is_altered).await;
            if incarnation.machine.life.end(Fate::Crash) {
                incarnation.exit.get_or_init(|| exit);
            }
        };
        drop(machine.spawn("main", Box::pin(main)));
    }

    async fn supervise(self: Arc<Self>, broker: Place, remedy: fn(&Self, Place, &str) -> bool) {
        loop {
            let incarnation = self.state().incarnation(broker);
            while !incarnation.machine.life.is_over() {
                self.world.ended.notified().await;
            }
            lock(&incarnation.process).take();
            if self.world.disk(broker).has_dropped_pages() {
                incarnation.has_lost_power.store(true, Relaxed);
                self.world.damage(broker, Disk::count_dropped);
            }
            let has_cause = self.state().seat(broker).has_cause_to_refuse();
            if !incarnation.refusal().is_some_and(|why| has_cause && remedy(&self, broker, why)) {
                self.account_for(broker, &incarnation);
            }
            incarnation.is_accounted_for.store(true, Relaxed);
            if self.state().seat(broker).holds == 0 {
                // Back off for longer if the process failed right at startup.
                let ticks = if incarnation.machine.now() < TICK { 20 } else { 4 };
                self.host.sleep(TICK * ticks).await;
            }
            while self.state().seat(broker).holds > 0 {
                self.released.notified().await;
            }
            if std::mem::take(&mut self.state().seat(broker).gets_new_disk) {
                let folders = self.state().seat(broker).folders.clone();
                let all = folders.iter().flat_map(|folder| [folder.clone(), unmounted(folder)]);
                self.world.damage(broker, |disk| all.for_each(|folder| disk.remove(&folder)));
                lock(&incarnation.witnessed).add(self.world.now(), Event::DiskReplaced);
                self.state().seat(broker).has_got_new_disk = true;
                self.note(format!("b{broker} starts with an empty disk"));
            } else {
                if self.state().seat(broker).is_altered {
                    lock(&incarnation.witnessed).add(self.world.now(), Event::DiskAltered);
                }
                self.note(format!("b{broker} starts"));
            }
            self.boot(broker);
        }
    }

    /// Waits until a broker that was stopped has exited. One that takes too long is killed, as a
    /// service manager would.
    pub async fn await_exit(&self, broker: Place) {
        let (incarnation, deadline) = (self.state().incarnation(broker), self.host.now() + EXIT);
        while !incarnation.is_accounted_for.load(Relaxed) {
            if self.host.now() >= deadline {
                self.world.end(&incarnation.machine, Fate::Crash);
            }
            self.host.sleep(TICK / 10).await;
        }
    }

    /// Whether a folder of this broker has no reserve, because it is new or has used it up.
    fn lacks_reserve(&self, broker: Place) -> bool {
        let mut folders = self.state().seat(broker).folders.clone();
        folders.extend(self.stage.quorum_folder(&folders).parent().map(PathBuf::from));
        let is_piece = |name: &String| name.starts_with(".klog_reserve");
        folders.iter().any(|folder| !self.world.disk(broker).names(folder).iter().any(is_piece))
    }

    /// Cuts the power of a broker whose process has ended, and says so in that process's log.
    pub fn lose_power_while_down(&self, broker: Place) {
        self.state().incarnation(broker).has_lost_power.store(true, Relaxed);
        self.world.power_off(broker);
    }

    /// Counts a process's exit. An exit that no injected failure explains becomes a finding.
    fn account_for(&self, broker: Place, incarnation: &Incarnation) {
        // On an ordinary day, only the broker itself can have used up its reserve.
        let lacks_reserve = self.lacks_reserve(broker) && self.stage.day.is_none();
        let is_altered = self.state().seat(broker).is_altered;
        let mut state = self.state();
        let State { counts, findings, notes, .. } = &mut *state;
        let fate = incarnation.machine.life.fate.get();
        let exit = incarnation.exit.get().map(|it| it.as_ref().map_err(ToString::to_string));
        let (count, how) = match (fate, exit) {
            (Some(Fate::PowerLoss), _) => (&mut counts.power_losses, "loses power"),
            (Some(Fate::Crash), None) => (&mut counts.kills, "is killed"),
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
            (fate, exit) => {
                let text = match (fate, exit) {
                    (Some(Fate::Panic(message)), _) => format!("b{broker} {message}"),
                    (_, exit) => format!(
                        "b{broker} exits: {}",
                        exit.and_then(Result::err).unwrap_or_default()
                    ),
                };
                return findings.push(Finding { kind: Kind::BrokerFailed, text });
            }
        };
        *count += 1;
        notes.push((self.world.now(), format!("b{broker} {how}")));
    }

    /// Returns the result of `work`, or `None` if a broker fails first.
    pub async fn unless_one_fails<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        let failure = async {
            while self.state().findings.iter().all(|it| it.kind != Kind::BrokerFailed) {
                self.world.ended.notified().await;
                self.host.sleep(TICK / 100).await;
            }
            None
        };
        race(async { Some(work.await) }, failure).await
    }

    /// Takes the log of every process, with the times of its events. Call it only after the run.
    pub fn take_logs(&self) -> (Vec<ProcessLog>, Vec<Vec<Duration>>) {
        let seats = std::mem::take(&mut self.state().seats);
        let all = self.brokers().zip(seats).flat_map(|(broker, seat)| {
            (1..).zip(seat.incarnations).map(move |(number, it)| (broker, number, it))
        });
        all.map(|(broker, number, it)| {
            lock(&it.process).take();
            let Witnessed { events, times, has_stopped } =
                std::mem::take(&mut *lock(&it.witnessed));
            let has_lost_power = it.has_lost_power.load(Relaxed)
                || it.machine.life.fate.get() == Some(&Fate::PowerLoss);
            let ending = match (has_stopped, has_lost_power) {
                (true, _) => Ending::Stop,
                (false, true) => Ending::PowerLoss,
                (false, false) => Ending::Crash,
            };
            (ProcessLog::new(id(broker), number, events, ending), times)
        })
        .unzip()
    }
}

fn cue_in(event: &Event) -> Option<Cue> {
    match event {
        Event::Line(Line::Restored(_)) => Some(Cue::Start),
        Event::Line(Line::Decided(_)) => Some(Cue::Change),
        Event::Line(Line::Step(step)) => step.did.iter().find_map(|effect| match effect {
            Effect::SendAlterPartition(_) => Some(Cue::Proposal),
            Effect::Truncate { .. } | Effect::TruncateFully { .. } => Some(Cue::Truncation),
            Effect::AdvanceLogStart { .. } => Some(Cue::Deletion),
            _ => None,
        }),
        _ => None,
    }
}

//! A cluster of the model under an operator's hands.
//!
//! Between an operator's operations the brokers run by themselves, until they are *at rest*: only
//! fetches that change nothing remain.

use std::collections::BTreeSet;

use klog_model::{FULL_KLOG, KLOG, PLAIN, Protocol, releases};
use klog_search::system::state::StateExt as _;
use klog_search::system::{System, Walk};
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use klog_trace::view::{ProcessState, Session};
use klog_trace::{Acks, Action, World as _};

use crate::drill::{BROKERS, MIN_ISR, Promise, Situation};
use crate::operation::{CONTROLLER, Link, Operation};

/// After this many steps, brokers that have not come to rest are taken to be in a livelock.
const MOST_STEPS_TO_REST: usize = 400;
/// Some faults bump epochs forever, and an epoch must fit into a byte.
const MOST_EPOCHS: u8 = 60;
/// The most states that the orders of messages after one operation may have.
const MOST_STATES: usize = 200_000;

/// How a resumed broker applies the metadata that it has missed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// As one update, because it fetches the metadata log: KRaft and klog.
    AtOnce,
    /// Change by change, as a controller on ZooKeeper sends them.
    OneByOne,
    /// A drill must work either way.
    Unknown,
}

impl Backlog {
    pub fn of(protocol: &Protocol) -> Self {
        match releases::by_name(&protocol.name) {
            Some(release) if release.has_kraft() => Self::AtOnce,
            Some(_) => Self::OneByOne,
            None if [KLOG, PLAIN, FULL_KLOG].contains(&protocol.name.as_str()) => Self::AtOnce,
            None => Self::Unknown,
        }
    }
}

/// A set of brokers or of records, by number.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Set(u32);

impl Set {
    pub fn has(self, member: u8) -> bool {
        self.0 >> member & 1 == 1
    }

    fn set(&mut self, member: u8, is_in: bool) {
        if is_in {
            self.0 |= 1 << member;
        } else {
            self.0 &= !(1 << member);
        }
    }

    fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    fn without(self, other: Self) -> Self {
        Self(self.0 & !other.0)
    }

    fn members(self) -> impl Iterator<Item = u8> {
        (0..32).filter(move |member| self.has(*member))
    }

    fn is_within(self, other: Self) -> bool {
        self.0 & !other.0 == 0
    }
}

impl FromIterator<u8> for Set {
    fn from_iter<I: IntoIterator<Item = u8>>(members: I) -> Self {
        Self(members.into_iter().fold(0, |set, member| set | 1 << member))
    }
}

/// What the model's state leaves out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Outside {
    paused: Set,
    /// The links that are cut, by [`number_of`].
    cut: Set,
    /// The number of writes, which is also the number of the latest record.
    writes: u8,
    /// The records that a leader has appended. The model numbers only these, as its values.
    appended: Set,
    /// The values that a producer has had acknowledged.
    acknowledged: Set,
    /// The values that a consumer has read.
    read: Set,
}

/// Gives each link a number. All of a broker's links together count as its link to itself.
fn number_of(link: Link) -> u8 {
    link.broker * (BROKERS + 1) + link.peer.unwrap_or(link.broker)
}

/// A state to which a [`Cluster`] can return.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Moment {
    row: Vec<u32>,
    outside: Outside,
}

/// The brokers never come to rest, or do so in too many ways.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restless;

/// Which timers can fire while the brokers run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timers {
    /// Whether the sessions of paused brokers expire. That of a killed broker always can.
    pub sessions: bool,
    /// The brokers that may write their checkpoint.
    pub checkpoints: Set,
    /// The brokers that start again before their sessions end, if they are killed.
    pub restarts: Set,
}

impl Timers {
    pub fn after(operation: Operation) -> Self {
        Self { sessions: operation == Operation::Wait, ..Self::default() }
    }
}

/// Returns the model of a drill's cluster under this protocol.
pub fn system(protocol: &Protocol) -> System {
    // A walk spends no budget, so one of each kind allows any number.
    let bounds = Bounds {
        brokers: BROKERS,
        min_isr: MIN_ISR,
        acks: vec![Acks::All],
        moves: 1,
        crashes: 1,
        power_losses: 1,
        checkpoints: 1,
        fences: 1,
        shutdowns: 1,
        ..Bounds::NOTHING
    };
    System::new(protocol.clone(), bounds)
}

pub struct Cluster<'a> {
    system: &'a System,
    backlog: Backlog,
    walk: Walk<'a>,
    outside: Outside,
    schedule: Schedule,
}

/// One of the fair orders in which [`Cluster::settle`] can run the brokers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Schedule {
    pub is_reversed: bool,
    pub skips_checkpoints: bool,
}

impl<'a> Cluster<'a> {
    /// Starts before the write of record 1.
    pub fn new(system: &'a System, backlog: Backlog) -> Self {
        let walk = Walk::new(system);
        Self { system, backlog, walk, outside: Outside::default(), schedule: Schedule::default() }
    }

    pub fn with_schedule(self, schedule: Schedule) -> Self {
        Self { schedule, ..self }
    }

    pub fn moment(&self) -> Moment {
        Moment { row: self.walk.row(), outside: self.outside }
    }

    pub fn go_to(&mut self, moment: &Moment) {
        self.walk.go_to(&moment.row);
        self.outside = moment.outside;
    }

    // ---- What the operator sees ----

    pub fn situation(&self) -> Situation {
        let image = &self.walk.here().controller().image;
        Situation::new(image.leader, image.isr.clone(), self.acknowledged_records().collect())
    }

    pub fn is_last_write_acknowledged(&self) -> bool {
        self.acknowledged_records().any(|record| record == self.outside.writes)
    }

    pub fn acknowledged_records(&self) -> impl Iterator<Item = u8> {
        self.records_with(self.outside.acknowledged)
    }

    /// Returns the numbers of the records that have these values in the model.
    fn records_with(&self, values: Set) -> impl Iterator<Item = u8> {
        let appended = (1..).zip(self.outside.appended.members());
        appended.filter(move |(value, _)| values.has(*value)).map(|(_, record)| record)
    }

    /// Returns the strongest promise for a record that the running leader lacks.
    pub fn broken_promise(&self) -> Option<Promise> {
        self.lacked_by(self.running_leader()?)
    }

    /// Returns the strongest promise for a record that a broker lacks although it could be elected.
    /// That leaves out a broker whose disk is replaced, until it has registered again.
    pub fn endangered_promise(&self) -> Option<Promise> {
        let image = &self.walk.here().controller().image;
        let candidates = image.leader.iter().chain(&image.isr).chain(&image.elr);
        let intact = candidates.filter(|broker| self.life(**broker) != ProcessState::PowerLost);
        intact.filter_map(|broker| self.lacked_by(*broker)).min()
    }

    /// The first record that was acknowledged or read, and that the running leader lacks.
    pub fn lost_record(&self) -> Option<u8> {
        let promised = self.outside.acknowledged.union(self.outside.read);
        let kept = self.values(self.running_leader()?);
        self.records_with(promised.without(kept)).next()
    }

    pub fn is_another_behind(&self, broker: Node) -> bool {
        (1..=BROKERS).any(|other| other != broker && self.lacked_by(other).is_some())
    }

    fn values(&self, broker: Node) -> Set {
        self.walk.here().broker(broker).log.iter().map(|record| record.value).collect()
    }

    /// Returns the strongest promise for a record that this broker lacks.
    fn lacked_by(&self, broker: Node) -> Option<Promise> {
        let kept = self.values(broker);
        if !self.outside.acknowledged.is_within(kept) {
            Some(Promise::Acknowledged)
        } else if !self.outside.read.is_within(kept) {
            Some(Promise::Read)
        } else {
            None
        }
    }

    fn life(&self, broker: Node) -> ProcessState {
        self.walk.here().broker(broker).life
    }

    fn session(&self, broker: Node) -> Session {
        self.walk.here().controller().image.registered(broker).state
    }

    fn runs(&self, broker: Node) -> bool {
        self.life(broker) == ProcessState::Up && !self.outside.paused.has(broker)
    }

    fn are_linked(&self, one: Node, other: Node) -> bool {
        let is_cut = |broker, peer| self.outside.cut.has(number_of(Link::new(broker, peer)));
        let is_cut_towards = |from, to| is_cut(from, None) || is_cut(from, Some(to));
        !is_cut_towards(one, other) && !is_cut_towards(other, one)
    }

    /// Whether the controller hears from this broker.
    pub fn is_heard(&self, broker: Node) -> bool {
        self.runs(broker) && self.are_linked(broker, CONTROLLER)
    }

    pub fn leader(&self) -> Option<Node> {
        self.walk.here().controller().image.leader
    }

    fn running_leader(&self) -> Option<Node> {
        self.leader().filter(|leader| self.runs(*leader))
    }

    /// The brokers that are paused, killed or cut off, and still have their sessions.
    fn silent_sessions(&self) -> impl Iterator<Item = Node> {
        (1..=BROKERS)
            .filter(|broker| !self.is_heard(*broker) && self.session(*broker) != Session::Fenced)
    }

    /// Whether a killed broker could restart within its old session.
    fn can_resume_session(&self, broker: Node) -> bool {
        self.life(broker) != ProcessState::Stopped
            && self.walk.is_enabled(Action::Restart { broker })
    }

    pub fn has_killed_session(&self) -> bool {
        let is_dead = |broker| self.life(broker) != ProcessState::Up;
        (1..=BROKERS).any(|broker| is_dead(broker) && self.session(broker) != Session::Fenced)
    }

    /// The values that a consumer can read from the running leader.
    fn readable(&self) -> Set {
        let Some(leader) = self.running_leader() else { return Set::default() };
        let state = self.walk.here();
        let end = self.system.view(state).readable(leader);
        state.broker(leader).log.iter().take(end.into()).map(|record| record.value).collect()
    }

    // ---- What the operator does ----

    /// Whether the operation would have an effect.
    pub fn allows(&self, operation: Operation) -> bool {
        let image = &self.walk.here().controller().image;
        let Outside { paused, cut, acknowledged, read, .. } = self.outside;
        match operation {
            Operation::Write => self.running_leader().is_some(),
            // A read counts only if it shows a record that no client has been promised yet.
            Operation::Read => !self.readable().is_within(acknowledged.union(read)),
            Operation::Pause(broker) => self.runs(broker),
            Operation::Resume(broker) => paused.has(broker),
            Operation::Kill(broker) => self.life(broker) == ProcessState::Up,
            Operation::Stop(broker) => self.is_heard(broker) && image.is_active(broker),
            // A start takes too long for another broker's session to be sure to last.
            Operation::Start(broker) => {
                self.life(broker) != ProcessState::Up
                    && self.are_linked(broker, CONTROLLER)
                    && self.silent_sessions().all(|silent| silent == broker)
            }
            Operation::ReplaceDisk(broker) | Operation::DropTail(broker) => {
                self.life(broker) == ProcessState::Crashed
            }
            Operation::Move(to) => {
                self.life(to) == ProcessState::Up && self.walk.is_enabled(Action::Move { to })
            }
            Operation::Wait => self.silent_sessions().next().is_some(),
            Operation::Cut(link) => self.runs(link.broker) && !cut.has(number_of(link)),
            Operation::Heal(link) => cut.has(number_of(link)),
        }
    }

    /// Carries out an operation, if it has an effect. The brokers have not reacted yet.
    pub fn operate(&mut self, operation: Operation) {
        // A write uses up its record's number even if no leader takes it.
        if operation == Operation::Write {
            self.outside.writes += 1;
        }
        if !self.allows(operation) {
            return;
        }

        match operation {
            Operation::Write => {
                let broker = self.running_leader().expect("the guard");
                let before = self.walk.here().client().produced;
                self.take(Action::Produce { broker, acks: Acks::All });
                // The leader may refuse the write, as below the min ISR. The model's client counts
                // only the records that were appended.
                let is_appended = self.walk.here().client().produced > before;
                self.outside.appended.set(self.outside.writes, is_appended);
            }
            Operation::Read => self.outside.read = self.outside.read.union(self.readable()),
            Operation::Pause(broker) => self.outside.paused.set(broker, true),
            Operation::Resume(broker) => self.outside.paused.set(broker, false),
            Operation::Kill(broker) => {
                self.outside.paused.set(broker, false);
                self.take(Action::Crash { broker });
            }
            Operation::Stop(broker) => self.take(Action::ShutDown { broker }),
            Operation::Start(broker) => {
                // A correct controller lets it register only once its old session has ended.
                if !self.can_resume_session(broker) && self.session(broker) != Session::Fenced {
                    self.take(Action::Fence { broker });
                }
                self.take(Action::Restart { broker });
            }
            Operation::ReplaceDisk(broker) => {
                self.take(Action::PowerLoss { broker, keep: 0 });
                // The high watermark of a dead broker is 0, as is the checkpoint of an empty disk.
                self.take(Action::Checkpoint { broker });
            }
            Operation::Move(to) => self.take(Action::Move { to }),
            Operation::Wait => {}
            Operation::Cut(link) => self.outside.cut.set(number_of(link), true),
            Operation::Heal(link) => self.outside.cut.set(number_of(link), false),
            Operation::DropTail(broker) => {
                let view = self.walk.here().broker(broker);
                // Record 1 counts as flushed.
                let first_record = u8::from(self.values(broker).has(1));
                let keep = view.flushed.max(first_record);
                self.take(Action::PowerLoss { broker, keep });
            }
        }
    }

    // ---- What the brokers do by themselves ----

    /// Takes a step of the model, and notes the values that it acknowledges.
    fn take(&mut self, action: Action) {
        for response in self.walk.try_step(action).answers {
            if response.error == 0 {
                self.outside.acknowledged.set(response.value, true);
            }
        }
        self.walk.go();
    }

    /// The enabled actions that happen without the operator.
    fn spontaneous(&self, timers: Timers) -> Vec<Action> {
        let mut actions = self.walk.enabled();
        actions.retain(|action| match *action {
            // The model offers batches of every size. Keep those that this system can have.
            Action::ApplyMetadata { broker, records } => {
                let is_batch = match self.backlog {
                    Backlog::AtOnce => usize::from(records) == self.walk.unread(broker),
                    Backlog::OneByOne => records == 1,
                    Backlog::Unknown => true,
                };
                is_batch && self.is_heard(broker)
            }
            Action::DeliverFetch { from, to, .. } | Action::DeliverFetchAnswer { from, to } => {
                self.runs(to) && self.are_linked(from, to)
            }
            Action::Verdict { broker }
            | Action::Resend { broker }
            | Action::Truncate { broker } => self.runs(broker),
            Action::DeliverAlterPartitionAnswer { to: broker }
            | Action::Stop { broker }
            | Action::BeginEpoch { broker }
            | Action::Object { broker }
            | Action::ReportRecords { broker }
            | Action::Unfence { broker } => self.is_heard(broker),
            Action::DeliverAlterPartition { from, .. } => self.are_linked(from, CONTROLLER),
            // A dead broker's session may end at any time, unless the drill is about to restart it
            // within that session.
            Action::Fence { broker } => {
                !(timers.restarts.has(broker) && self.can_resume_session(broker))
            }
            // An election that compares logs waits while a running broker is silent.
            Action::ElectByLogs => (1..=BROKERS)
                .all(|broker| self.is_heard(broker) || self.life(broker) != ProcessState::Up),
            Action::FenceRunning { broker } => timers.sessions && !self.is_heard(broker),
            Action::Checkpoint { broker } => timers.checkpoints.has(broker) && self.runs(broker),
            // The others are the operator's steps, or failures that no drill has.
            Action::Produce { .. }
            | Action::ForceElection { .. }
            | Action::LagCheck { .. }
            | Action::Crash { .. }
            | Action::PowerLoss { .. }
            | Action::Restart { .. }
            | Action::Move { .. }
            | Action::ShutDown { .. }
            | Action::Reset { .. }
            | Action::ChangeMinIsr { .. }
            | Action::TimeOut { .. }
            | Action::Tick { .. }
            | Action::ClockJump
            | Action::ClockSetback
            | Action::DeleteRecords { .. }
            | Action::ControllerFailover
            | Action::AskOldController { .. }
            | Action::StepDown
            | Action::Flush { .. }
            | Action::Reassign { .. }
            | Action::Send { .. }
            | Action::CompleteReassignment
            | Action::AlterDisk { .. }
            | Action::Snapshot { .. }
            | Action::RollBack { .. } => false,
        });

        if self.schedule.is_reversed {
            actions.reverse();
        }
        actions
    }

    fn check_epochs(&self) -> Result<(), Restless> {
        let epoch = self.walk.here().controller().image.partition_epoch;
        if epoch > MOST_EPOCHS { Err(Restless) } else { Ok(()) }
    }

    /// Lets every running broker write its checkpoint.
    pub fn checkpoint(&mut self) {
        if self.schedule.skips_checkpoints {
            return;
        }
        for broker in 1..=BROKERS {
            let view = self.walk.here().broker(broker);
            if self.runs(broker) && view.hw != view.hw_checkpoint {
                self.take(Action::Checkpoint { broker });
            }
        }
    }

    /// Runs the brokers in one fair order until they only repeat themselves. Fetches go in rounds,
    /// after everything else. An expiry, or an election that may fail, waits for a state of rest.
    pub fn settle(&mut self, sessions_expire: bool) -> Result<(), Restless> {
        let mut states_before_fetches: Vec<Vec<u32>> = Vec::new();
        for _ in 0..MOST_STEPS_TO_REST {
            self.check_epochs()?;
            let mut actions =
                self.spontaneous(Timers { sessions: sessions_expire, ..Timers::default() });
            // A killed broker's session ends only in a wait, but a clean stop ends it at once.
            actions.retain(|next| match *next {
                Action::Fence { broker } => {
                    sessions_expire || self.life(broker) == ProcessState::Stopped
                }
                _ => true,
            });
            if let Some(action) = actions.iter().find(|next| is_urgent(**next)) {
                self.take(*action);
                continue;
            }

            // Deliver one round of fetches, unless an earlier round began in this state.
            let row = self.walk.row();
            if !states_before_fetches.contains(&row) {
                states_before_fetches.push(row);
                for action in actions {
                    if is_fetch(action) {
                        self.take(action);
                    }
                }
                continue;
            }

            // The fetches have come back to a known state. Take the late actions until one of them
            // changes the state. If none does, the brokers are at rest.
            let mut late = actions.into_iter().filter(|next| is_late(*next));
            let take_and_compare = |action| {
                self.take(action);
                self.walk.row() != row
            };
            if !late.any(take_and_compare) {
                return Ok(());
            }
        }
        Err(Restless)
    }

    /// Whether this could be a state of rest. Every way of coming to rest passes through one.
    pub fn may_be_at_rest(&self) -> bool {
        !self.spontaneous(Timers::default()).into_iter().any(is_urgent)
    }

    /// Returns every state that the brokers can pass through from these, in any order of messages.
    pub fn passages(
        &mut self,
        starts: BTreeSet<Moment>,
        timers: Timers,
    ) -> Result<BTreeSet<Moment>, Restless> {
        let mut unvisited: Vec<Moment> = starts.iter().cloned().collect();
        let mut reached = starts;
        while let Some(moment) = unvisited.pop() {
            self.go_to(&moment);
            self.check_epochs()?;
            for action in self.spontaneous(timers) {
                self.go_to(&moment);
                self.take(action);
                let next = self.moment();
                if reached.insert(next.clone()) {
                    unvisited.push(next);
                }
            }
            if reached.len() > MOST_STATES {
                return Err(Restless);
            }
        }
        Ok(reached)
    }
}

/// Whether [`Cluster::settle`] takes this action before any fetch.
fn is_urgent(action: Action) -> bool {
    !is_late(action) && !is_fetch(action)
}

/// Whether [`Cluster::settle`] takes this action only once the fetches change nothing more.
fn is_late(action: Action) -> bool {
    matches!(action, Action::Fence { .. } | Action::FenceRunning { .. } | Action::ElectByLogs)
}

fn is_fetch(action: Action) -> bool {
    matches!(action, Action::DeliverFetch { .. })
}

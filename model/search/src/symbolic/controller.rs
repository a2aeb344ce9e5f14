//! The operations of the symbolic search on the controller and the budgets of failures.
//!
//! Every failure begins here. A step checks all its guards before an actor reacts, so each reaction
//! that is computed happens.

use std::ops::RangeInclusive;

use klog_model::controller::may_force;
use klog_model::node::{Event, LogReport};
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::bounds::Budget;
use klog_trace::checks::Report;
use klog_trace::view::Session;
use klog_trace::{Action, Image};
use levelwise::system::{Effect, Stimulus, System as _};

use super::broker::AtBroker;
use super::history::{AtHistory, Change};
use super::parts::{Item, Local, Next, Op, Parts};
use super::queue::{AtQueue, Line};
use super::views::View;
use crate::diagram::Value;
use crate::system::budgets::Budgets;
use crate::system::enabled::delivery;
use crate::system::network::QueueItem;
use crate::system::state::{State, StateExt as _};
use crate::system::step::ends_process;
use crate::system::symmetry::{is_quiet, just_registered};
use crate::system::{LocalEvent, Partition, Renaming};

/// One bit for each broker.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Brokers(u16);

impl Brokers {
    pub fn has(self, n: Node) -> bool {
        self.0 >> n & 1 == 1
    }

    fn set(&mut self, n: Node, is_member: bool) {
        if is_member {
            self.0 |= 1 << n;
        } else {
            self.0 &= !(1 << n);
        }
    }
}

/// The value of the part. The last two fields are copies of what the brokers' parts say.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct Control {
    pub controller: Local,
    budgets: Budgets,
    down: Brokers,
    with_snapshot: Brokers,
}

impl Control {
    /// A value that says nothing about the brokers.
    fn alone(controller: Local, budgets: Budgets) -> Self {
        Self { controller, budgets, down: Brokers(0), with_snapshot: Brokers(0) }
    }

    pub fn of(state: &State<'_>, controller: Local, brokers: RangeInclusive<Node>) -> Self {
        let mut control = Self::alone(controller, state.budgets());
        for n in brokers {
            control.down.set(n, !state.is_reachable(n));
            control.with_snapshot.set(n, state.broker(n).snapshot.is_some());
        }
        control
    }
}

/// An operation on this part.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum AtController {
    /// Begins each step that this part allows.
    Start,
    /// Takes an action if its conditions on brokers hold, of which `checked` are known to.
    Take {
        action: Action,
        checked: usize,
    },
    /// Delivers a proposal.
    Deliver(Item),
    Report(Node, Report),
    ElectByLogs(Vec<LogReport>),
    ForceElection(LogReport),
    /// A restarted broker registers. The history has yet to see that broker's change.
    Register(Node, Event, Change),
    /// Updates this part's copy of what a broker's part says.
    Copy {
        broker: Node,
        is_up: bool,
        has_snapshot: bool,
    },
    /// Erases all that the view does not read.
    Project(View),
}

/// Takes an action whose other guards hold.
pub fn take(action: Action) -> Op {
    Op::Controller(AtController::Take { action, checked: 0 })
}

impl Parts<'_> {
    /// Applies an operation. Returns each value that the part can have afterwards, with the
    /// operations that then remain of the step.
    pub fn at_controller(&mut self, value: Value, op: AtController) -> Vec<Next> {
        let mut control = *self.controls.get(value);
        let controller = self.controller(control.controller);
        let ops = match op {
            AtController::Start => {
                return self.attempts(control).into_iter().map(|op| (value, vec![op])).collect();
            }
            AtController::Take { action, checked } => {
                // Each broker checks its own condition, and then sends the action back here.
                match self.partition.conditions(&controller.image, action).get(checked) {
                    Some(&(n, condition)) => {
                        vec![Op::Broker(n, AtBroker::Check { condition, action, checked })]
                    }
                    None => self.take(&mut control, action),
                }
            }
            AtController::Deliver(item) => return self.deliver_proposal(control, item),
            // A broker's report about its log arrives, unless the controller would ignore it.
            AtController::Report(n, report) => {
                let action = self.partition.arrival(&controller.image, control.budgets, n, &report);
                let Some(action) = action else { return Vec::new() };
                self.tell_controller(&mut control, n, Event::Report(report), Change::by(action))
            }
            // The brokers have added their logs. The election needs all that it waits for.
            AtController::ElectByLogs(reports) => {
                if !self.partition.has_all_logs(controller, &reports) {
                    return Vec::new();
                }
                let change = Change::by(Action::ElectByLogs);
                self.tell_controller(&mut control, CONTROLLER, Event::ElectByLogs(reports), change)
            }
            // An operator elects the broker that has reported this log.
            AtController::ForceElection(report) => {
                if !may_force(&self.partition.actor, controller, &report) {
                    return Vec::new();
                }
                let action = Action::ForceElection { to: report.replica };
                control.budgets.charge(action);
                let event = Event::ForceElection(report);
                self.tell_controller(&mut control, CONTROLLER, event, Change::by(action))
            }
            AtController::Register(n, event, change) => {
                self.tell_controller(&mut control, n, event, change)
            }
            AtController::Copy { broker, is_up, has_snapshot } => {
                control.down.set(broker, !is_up);
                control.with_snapshot.set(broker, has_snapshot);
                Vec::new()
            }
            // A view keeps only the fields that some properties read.
            AtController::Project(view) => {
                let seen = self.controller_with(|blank| view.copy_controller(controller, blank));
                control = Control::alone(seen, Budgets::NONE);
                Vec::new()
            }
        };
        vec![(self.controls.number(control), ops)]
    }

    /// The first operation of each step that this part allows.
    ///
    /// An attempt ends without a result if a later part finds that one of its guards is false.
    fn attempts(&self, control: Control) -> Vec<Op> {
        let Control { budgets, down, with_snapshot, .. } = control;
        let partition = self.partition;
        let controller = self.controller(control.controller);
        let image = &controller.image;
        let epoch = image.leader_epoch;

        let mut ops = Vec::new();
        partition.enabled_controller(controller, budgets, |n| !down.has(n), &mut |action| {
            ops.push(match action {
                // The brokers add their reports in turn, beginning with broker 1.
                Action::ElectByLogs => Op::Broker(1, AtBroker::ReportLog(epoch, Vec::new())),
                _ => take(action),
            });
        });

        for n in self.brokers() {
            if down.has(n) && partition.may_restart(image, n) {
                ops.push(take(Action::Restart { broker: n }));
            }
            // The broker's part knows which failures are possible there. That includes a disk that
            // goes wrong unnoticed.
            if budgets != Budgets::NONE {
                let may_go_wrong = partition.may_go_wrong(budgets, n, |n| with_snapshot.has(n));
                ops.push(Op::Broker(n, AtBroker::Fail { budgets, may_go_wrong }));
            }
            // Ask the broker for those reports that the controller would act on now.
            if partition.arrival(image, budgets, n, &Report::Records { epoch }).is_some() {
                ops.push(Op::Broker(n, AtBroker::ReportRecords { epoch }));
            }
            if Partition::may_be_forced(image, budgets) && image.is_active(n) {
                ops.push(Op::Broker(n, AtBroker::ReportToOperator));
            }

            // Only a connection with a message in flight can be reset, which its queue knows.
            let may_reset = budgets.has(Budget::Resets) && !down.has(n);
            for peer in (0..n).filter(|peer| may_reset && !down.has(*peer)) {
                let reset_if_busy = |line| Op::Queue(line, AtQueue::ResetIfBusy(peer, n));
                ops.extend(Line::between(peer, n).into_iter().map(reset_if_busy));
            }
        }
        ops
    }

    /// Charges an action to the budgets, and returns the operations that carry it out.
    fn take(&mut self, control: &mut Control, action: Action) -> Vec<Op> {
        control.budgets.charge(action);
        self.sightings.note(action);

        let image = &self.controller(control.controller).image;
        let mut ops = Vec::new();
        if let Action::Reset { one, other } = action {
            let reset = |line| Op::Queue(line, AtQueue::Reset(one, other));
            ops.extend(Line::between(one, other).into_iter().map(reset));
            ops.push(self.drop_stale_proposals(other, image));
            return ops;
        }

        // An action raises one event at each of a few nodes. The controller reacts here, and a
        // broker in its own part.
        for (n, event) in self.partition.events(image, action) {
            if n == CONTROLLER {
                ops.extend(self.tell_controller(control, n, event, Change::by(action)));
                continue;
            }
            if ends_process(&event) {
                // The broker's connections break. Its fetches may be queued at any broker.
                let lines = self.brokers().map(Line::FetchesTo);
                let lines = lines.chain([Line::Records(n), Line::Proposals(n)]);
                ops.extend(lines.map(|line| Op::Queue(line, AtQueue::Exit(n, control.down))));
                ops.push(self.drop_stale_proposals(n, image));
            }
            ops.push(Op::Broker(n, AtBroker::React(action, n, event)));
        }
        ops
    }

    /// Delivers a proposal to the controller. If an old controller is still running and the
    /// connection is open, the proposal may reach that one instead.
    fn deliver_proposal(&mut self, control: Control, item: Item) -> Vec<Next> {
        let item = self.item(item);
        let proposal = item.message().expect("only messages reach the controller");
        let mut results = Vec::new();

        let mut after = control;
        let change = Change::by(delivery(proposal));
        let ops = self.controller_reacts(&mut after, Stimulus::Message(item), change);
        results.push((self.controls.number(after), ops));

        let has_old = self.controller(control.controller).old.is_some();
        if has_old && proposal.connection == Connection::Open {
            let mut after = control;
            let from = proposal.envelope.from;
            let event = Event::AskOld(proposal.envelope.message.clone());
            let change = Change::by(Action::AskOldController { from });
            let ops = self.tell_controller(&mut after, from, event, change);
            results.push((self.controls.number(after), ops));
        }
        results
    }

    fn tell_controller(
        &mut self,
        control: &mut Control,
        from: Node,
        event: Event,
        change: Change,
    ) -> Vec<Op> {
        self.controller_reacts(control, Stimulus::Event(&LocalEvent::new(from, event)), change)
    }

    /// Lets the controller react, and returns the operations that carry the effects to other parts.
    fn controller_reacts(
        &mut self,
        control: &mut Control,
        stimulus: Stimulus<'_, Partition>,
        mut change: Change,
    ) -> Vec<Op> {
        let action = change.action;
        let old = control.controller;
        let (new, effects) = self.react(CONTROLLER, old, stimulus);
        let before = &self.controller(old).image;
        let after = &self.controller(new).image;

        // Note the witnesses that the reaction shows, and tell the history if it must know.
        let affects_ghost = self.sight(action, CONTROLLER, [old, new], &effects, &[]);
        let mut ops = Vec::new();
        // `change.nodes` already has a broker if this is its registration. The history must also
        // hear of a new assignment, because it keeps a copy of that.
        if affects_ghost || !change.nodes.is_empty() || before.assignment != after.assignment {
            change.nodes.push((CONTROLLER, [old, new]));
            ops.push(Op::History(AtHistory::Observe(Change { down: control.down, ..change })));
        }

        let is_response_lost =
            matches!(action, Action::DeliverAlterPartition { connection: Connection::Broken, .. });
        for effect in effects {
            match effect {
                Effect::Event(LocalEvent::Protocol { peer, event, .. }) => {
                    ops.push(Op::Broker(peer, AtBroker::React(action, CONTROLLER, event)));
                }
                // Only running brokers get a metadata record.
                Effect::Send(QueueItem::Record(n, _)) if control.down.has(n) => {}
                Effect::Send(record @ QueueItem::Record(..)) => {
                    ops.extend(self.publish(action, before, record));
                }
                Effect::Send(_) if is_response_lost => {}
                Effect::Send(response) => ops.push(self.push(response)),
                Effect::Event(_) => unreachable!("no actor sends it"),
            }
        }

        // A proposal for an older partition epoch will now be rejected. If its connection is
        // broken, nobody gets that rejection either, so the proposal can go.
        if before.partition_epoch != after.partition_epoch {
            ops.extend(self.brokers().map(|n| self.drop_stale_proposals(n, after)));
        }
        control.controller = self.renumber(new, &mut ops);
        ops
    }

    /// Queues a record if it [concerns](Partition::concerns) its broker.
    fn publish(&self, action: Action, before: &Image, record: QueueItem) -> Option<Op> {
        let QueueItem::Record(n, ref image) = record else { unreachable!("it is a record") };
        let is_new =
            before.leader_epoch != image.leader_epoch || action == Action::Restart { broker: n };
        if is_new || self.partition.concerns_within_epoch(n, before, image) {
            return Some(self.push(self.partition.as_read(&record)));
        }

        // Only a follower that keeps its fetcher can have applied an epoch without entering it.
        if self.partition.actor.rules.restarts_fetcher() {
            return None;
        }
        let record = self.space.intern_message(record);
        Some(Op::Queue(Line::Records(n), AtQueue::PushUnlessKnown(record)))
    }

    /// Returns the operation that drops those proposals of broker `n` that are stale in this image.
    fn drop_stale_proposals(&mut self, n: Node, image: &Image) -> Op {
        let epoch = image.partition_epoch;
        let controller = self.controller_with(|blank| blank.image.partition_epoch = epoch);
        let ends = [(CONTROLLER, controller), (n, self.blank[usize::from(n)])];
        Op::Queue(Line::Proposals(n), AtQueue::DropStale(ends))
    }

    /// Renumbers the epochs in every part, if symmetry reduction requires that.
    fn renumber(&mut self, local: Local, ops: &mut Vec<Op>) -> Local {
        let controller = self.controller(local);
        let registered = just_registered(controller);
        let renaming = Renaming { registered, ..self.counting_back_from(controller) };
        if !self.partition.up_to_symmetry || renaming == Renaming::default() {
            return local;
        }

        for n in self.brokers() {
            let fetches = (registered != CONTROLLER).then_some(Line::FetchesTo(n));
            let lines = [Line::Records(n), Line::Proposals(n)].into_iter().chain(fetches);
            ops.extend(lines.map(|line| Op::Queue(line, AtQueue::Rename(renaming))));
            ops.push(Op::Broker(n, AtBroker::Rename(renaming)));
        }
        self.number(CONTROLLER, renaming.node(CONTROLLER, self.local(CONTROLLER, local)))
    }

    /// The operations that end a step between these values of the part. They erase what can no
    /// longer matter. Returns `None` if the step leaves the bounds.
    pub fn ending(&self, old: Value, new: Value) -> Option<Vec<Op>> {
        let old = self.controls.get(old);
        let new = self.controls.get(new);
        let partition = self.partition;
        if !partition.admits(&mut (), &self.state_with(&[(CONTROLLER, new.controller)])) {
            return None;
        }

        // Each erasure is needed only in the step that makes its condition true.
        let becomes_true = |holds: &dyn Fn(&Control) -> bool| {
            partition.up_to_symmetry && holds(new) && !holds(old)
        };
        let mut ops = Vec::new();
        // The search for a path to a loss drops the runs that can no longer lose a record.
        if self.doomed.is_some() && failures_left(new.budgets) == 0 {
            ops.push(Op::History(AtHistory::KeepDoomed));
        }
        if becomes_true(&|control| !control.budgets.has(Budget::PowerLosses)) {
            ops.push(Op::History(AtHistory::ForgetLosses));
        }
        for n in self.brokers() {
            if becomes_true(&|now| partition.are_checkpoints_dead(now.budgets) && !now.down.has(n))
            {
                let by = Renaming { forgets_checkpoints: true, ..Renaming::default() };
                ops.push(Op::Broker(n, AtBroker::Rename(by)));
            }
            if becomes_true(&|now| is_quiet(self.controller(now.controller), now.budgets)) {
                ops.push(Op::Queue(Line::FetchesTo(n), AtQueue::Quieten));
            }
        }
        Some(ops)
    }

    /// A number that no step lowers: the failures so far, the leader epoch, and how far the cluster
    /// has recovered. A changed rule may undo a recovery.
    pub fn phase(&self, value: Value) -> u32 {
        let Control { budgets, controller, .. } = *self.controls.get(value);
        let spent = u32::from(u16::MAX) - failures_left(budgets);
        let recovery = if self.partition.is_correct { self.recovery(value) } else { 0 };
        let leader_epoch = u32::from(self.controller(controller).image.leader_epoch);
        spent << 16 | leader_epoch << 8 | recovery
    }

    /// A number that tends to grow from step to step, because the cluster recovers and the ISR
    /// grows.
    pub fn rank_of_control(&self, value: Value) -> u32 {
        let image = &self.controller(self.controls.get(value).controller).image;
        self.recovery(value) << 8 | image.isr.len() as u32
    }

    /// Scores how far the cluster has recovered: the stage of each broker, plus one for each task
    /// that the controller has finished.
    fn recovery(&self, value: Value) -> u32 {
        let Control { down, controller, .. } = *self.controls.get(value);
        let controller = self.controller(controller);
        let image = &controller.image;
        let stage = |n| match (image.registered(n).state, down.has(n)) {
            (Session::ShuttingDown, false) => 0,
            (Session::Active | Session::ShuttingDown, true) => 1,
            (Session::Fenced, true) => 2,
            (Session::Fenced, false) => 3,
            (Session::Active, false) => 4,
        };

        let history = image.history.unwrap_or_default();
        let is_reassigned = !image.is_reassigning();
        let done =
            [controller.old.is_none(), is_reassigned, !history.awaits_start, history.had_records];
        self.brokers().map(stage).chain(done.map(u32::from)).sum()
    }
}

/// The number of failures that may still happen. A total of 0 may also mean that the search has no
/// total.
fn failures_left(budgets: Budgets) -> u32 {
    let left = match budgets.total() {
        0 => Budget::ALL.into_iter().map(|kind| u32::from(budgets.left(kind))).sum(),
        total => u32::from(total),
    };
    left + u32::from(budgets.wrong_disks()) + u32::from(budgets.forced_elections())
}

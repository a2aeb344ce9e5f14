//! What makes a step of `klog` worth storing: the facts that its rules read, and what they did.
//!
//! A [`Class`] is the product of all its facts, which only small scenarios can exhaust. A step has
//! several *cases* instead, one for each rule that it can call, so their number stays small.
//!
//! Facts are hashed, and only the equality of two cases matters. So the order of the facts in a
//! tuple means nothing, and a number is reduced to a comparison or capped wherever its size does
//! not matter.

use std::cmp::Ordering;
use std::hash::Hash;

use klog_model::broker::{leo, log_report};
use klog_search::system::Outcome;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::action::Node;
use klog_trace::checks::{History, Horizon};
use klog_trace::{Action, BrokerView, ControllerView, Image, Role};
use levelwise::fingerprint::of_value;

use klog_conform::class::Class;

/// A subject, and a hash of its facts.
pub type Case = (&'static str, u64);

/// Returns the cases of one step.
pub fn of_step<'a>(before: &State<'a>, action: Action, after: &Outcome<'a>) -> Vec<Case> {
    let mut step = Step { before, after: &after.row, action, cases: Vec::new() };
    // Every step has one case for its kind and its effects, without the conditions behind them.
    step.note("class", Class::of_step(before, action, after).by_effects());
    step.at_controller();

    let sizes = (step.image().isr.len(), step.image().min_isr);
    for response in &after.answers {
        step.note("response", (response.error, sizes));
    }

    for broker in
        step.brokers().filter(|broker| before.broker(*broker) != after.row.broker(*broker))
    {
        step.at_broker(broker);
        step.at_leader(broker);
    }
    match action {
        // In this step an elected broker tells the controller where its log ends.
        Action::BeginEpoch { broker } => step.epoch_start(broker),
        Action::ElectByLogs => step.election_by_logs(),
        Action::ForceElection { to } => step.forced_election(to),
        _ => {}
    }
    step.cases
}

struct Step<'s, 'a> {
    before: &'s State<'a>,
    after: &'s State<'a>,
    action: Action,
    cases: Vec<Case>,
}

/// How a log relates to what the controller remembers.
#[derive(Clone, Copy, Hash)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct LogFacts {
    has_records: bool,
    has_deleted: bool,
    /// How many later epochs start below its end, up to two.
    cut_by: usize,
    /// A later epoch starts below its high watermark.
    is_cut_below_hw: bool,
    /// Its last epoch is older than the epoch starts that the controller still has.
    is_outdated: bool,
    predates_unclean_election: bool,
    /// It ends at offsets that were deleted, and written again after a loss.
    ends_among_reused_offsets: bool,
    /// It starts above the offset that deletions may reach, or that offset is unknown.
    starts_above_deletable: bool,
}

impl Step<'_, '_> {
    fn note(&mut self, subject: &'static str, facts: impl Hash) {
        self.cases.push((subject, of_value(&facts, 0)));
    }

    fn brokers(&self) -> std::ops::RangeInclusive<Node> {
        1..=self.image().brokers.len() as Node
    }

    fn image(&self) -> &Image {
        &self.before.controller().image
    }

    fn history(&self) -> History {
        self.image().history.unwrap_or_default()
    }

    /// Notes each part of the metadata that the step changes, with the kind of action.
    fn at_controller(&mut self) {
        let [old, new] = [self.before, self.after].map(|state| state.controller().clone());
        let kind = self.action.kind();
        // Each part is a number, so that a change has a direction. The history says whether a
        // replica may still have a log from before an unclean election (`has_forked`), whether
        // records were committed since (`had_records`), and below which offsets records were
        // deleted and written again (`reused`) or may be deleted (`deletable`). Its `horizon` says
        // how far back the epoch starts reach, and which of them may be forgotten.
        let parts = |controller: &ControllerView| {
            let image = &controller.image;
            let history = image.history.unwrap_or_default();
            let assignment = image.assigned();
            let dispute_stage = match controller.dispute {
                None => 0,
                Some(dispute) if dispute.has_restarted => 2,
                Some(_) => 1,
            };
            [
                image.elr.len(),
                image.epoch_starts.len(),
                assignment.replicas.len(),
                assignment.adding.len(),
                assignment.removing.len(),
                controller.last_known_elr.len(),
                dispute_stage,
                history.has_forked.into(),
                history.had_records.into(),
                history.reused.into(),
                history.deletable.unwrap_or(0).into(),
                history.horizon.oldest.into(),
                history.horizon.chosen.is_some().into(),
                history.horizon.forgettable.is_some().into(),
            ]
        };
        for (part, (old, new)) in parts(&old).into_iter().zip(parts(&new)).enumerate() {
            if old != new {
                self.note("metadata", (kind, part, old < new));
            }
        }

        // Old epoch starts are forgotten only once every replica is in the ISR (rule EP4). While
        // some wait for that, note whether the ISR is full, and whether it grows or shrinks.
        if new.image.history.is_some_and(|history| history.horizon.forgettable.is_some()) {
            let is_full = new.image.isr.len() == usize::from(new.image.replica_count());
            self.note("needed start", (is_full, new.image.isr.len().cmp(&old.image.isr.len())));
        }
        if old.image.isr != new.image.isr {
            let sizes = [&old, &new].map(|controller| controller.image.isr.len());
            let min_isr = usize::from(old.image.min_isr);
            self.note("ISR", (sizes.map(|size| size.cmp(&min_isr)), min_isr, new.image.elr.len()));
        }
    }

    /// Notes what only klog's rules make a broker do.
    fn at_broker(&mut self, n: Node) {
        let [old, new] = [self.before, self.after].map(|state| state.broker(n).clone());
        let kind = self.action.kind();
        let leo_change = leo(&new).cmp(&leo(&old));
        let log = (new.log_start.cmp(&old.log_start), leo_change);
        let is_empty = |broker: &BrokerView| broker.log_start == leo(broker);

        self.note("log", (kind, log, is_empty(&old), is_empty(&new), old.doubts_log_start));
        self.note("doubt", (old.doubts_log_start, new.doubts_log_start, kind));
        self.note("flush", (old.flushes_appends, new.flushes_appends, leo_change));
        self.note("checkpoint", (kind, new.hw_checkpoint.cmp(&old.hw_checkpoint)));
        let grounds = |broker: &BrokerView| broker.objection.as_ref().map(std::mem::discriminant);
        self.note("objection", (kind, grounds(&old), grounds(&new)));
        // The follower has obeyed a truncation below its high watermark, which rule W1 allows only
        // outside the ISR and the ELR. `is_candidate` says whether it is in one of those.
        if new.hw < old.hw && matches!(self.action, Action::DeliverFetchAnswer { .. }) {
            self.note("obedience", (log, self.image().is_candidate(n)));
        }
    }

    /// Notes what a leader's high watermark waits for.
    fn at_leader(&mut self, n: Node) {
        let [old, new] = [self.before, self.after].map(|state| state.broker(n).clone());
        let Role::Leader { isr, followers, min_isr, pending, .. } = &new.role else { return };
        let mut members = followers.iter().filter(|follower| isr.contains(&follower.broker));
        // Every follower in the ISR has the next record, yet it is not committed. So something else
        // holds it back, such as the min ISR or a proposed ISR (`pending`).
        let is_replicated = new.hw < leo(&new) && members.all(|member| member.leo > Some(new.hw));

        if is_replicated || new.hw > old.hw {
            self.note("commit", (isr.len(), *min_isr, is_replicated, pending.is_some()));
        }
        if matches!(self.action, Action::Produce { .. } | Action::Send { .. }) {
            self.note("produce", (isr.len(), *min_isr, leo(&new) > leo(&old)));
        }
    }

    fn epoch_start(&mut self, leader: Node) {
        let old = self.image().clone();
        let new = &self.after.controller().image;
        let is_pending = self.history().is_choice_pending;
        self.note("elected log", (self.log_facts(leader), is_pending));

        let hw = self.before.broker(leader).hw;
        let committed = new.epoch_starts.iter().filter(|start| start.offset < hw).count();
        let sizes = [&old, new].map(|image| image.epoch_starts.len().min(4));
        let forgets = new.history.is_some_and(|history| history.horizon != Horizon::default());
        self.note("starts", (sizes, committed.min(2), forgets));
    }

    fn forced_election(&mut self, winner: Node) {
        self.note("forced log", self.log_facts(winner));

        let is_awaited = |n| !self.image().is_active(n) || self.image().elr.contains(&n);
        let awaits_replica = self.brokers().any(is_awaited);
        self.note("forced wait", (awaits_replica, self.history().is_choice_pending));
    }

    /// Notes how each log compares with the winner's, or with each other if there is none.
    fn election_by_logs(&mut self) {
        let winner = self.after.controller().image.leader;
        let dispute = self.before.controller().dispute;
        let history = self.history();
        // In a dispute, `accused` is the leader that was objected to, and `lacks` is a committed
        // record that it is said to lack. A choice is pending from an unclean or forced election
        // until its winner's epoch start is recorded.
        let lacks_record = dispute.map(|dispute| (dispute.lacks.is_some(), dispute.has_restarted));
        self.note("election", (winner.is_some(), lacks_record, history.is_choice_pending));

        let replicas: Vec<_> = self.brokers().filter(|n| self.image().is_replica(*n)).collect();
        for &n in &replicas {
            let is_accused = dispute.is_some_and(|dispute| dispute.accused == n);
            let outcome = winner.map(|winner| (winner == n, self.compare(n, winner)));
            self.note("reported log", (self.log_facts(n), outcome));
            self.note("disputed log", (dispute.is_some(), is_accused, outcome));

            for &other in &replicas {
                if winner.is_none() {
                    self.note("undecided logs", (self.compare(n, other), dispute.is_some()));
                }
                if self.has_lost_front(n, other) {
                    self.note("lost front", (self.compare(n, other), dispute.is_some(), outcome));
                }
            }
        }
    }

    /// Compares two logs by their ends and their last epochs, and says whether they diverge.
    fn compare(&self, one: Node, other: Node) -> (Ordering, Ordering, bool) {
        let [one, other] = [one, other].map(|n| self.before.broker(n));
        let last_epoch = |broker: &BrokerView| broker.records().last().map(|(_, last)| last.epoch);
        let diverges = one.first_difference(other, leo(one)).is_some();
        (leo(one).cmp(&leo(other)), last_epoch(one).cmp(&last_epoch(other)), diverges)
    }

    /// Whether the other log has a record below the start of this one that no deletion explains.
    fn has_lost_front(&self, one: Node, other: Node) -> bool {
        let [one, other] = [one, other].map(|n| self.before.broker(n));
        let deletable = self.history().deletable.unwrap_or(0);
        other.records().any(|(offset, _)| (deletable..one.log_start).contains(&(offset as u8)))
    }

    fn log_facts(&self, n: Node) -> LogFacts {
        let broker = self.before.broker(n);
        let history = self.history();
        let hw = log_report(n, broker).map_or(broker.hw, |report| report.hw);
        let last_epoch = broker.records().last().map(|(_, last)| last.epoch);
        let ends_before_epoch = |epoch| last_epoch.is_some_and(|last| last < epoch);
        let later = self.image().epoch_starts.iter().filter(|start| ends_before_epoch(start.epoch));
        let later_starts_below = |end| later.clone().filter(|start| start.offset < end).count();

        LogFacts {
            has_records: last_epoch.is_some(),
            has_deleted: broker.log_start > 0,
            cut_by: later_starts_below(leo(broker)).min(2),
            is_cut_below_hw: later_starts_below(hw) > 0,
            is_outdated: ends_before_epoch(history.horizon.oldest)
                && last_epoch != history.horizon.chosen,
            predates_unclean_election: ends_before_epoch(history.unclean_epoch),
            ends_among_reused_offsets: history.reused > 0 && leo(broker) <= history.reused,
            starts_above_deletable: Some(broker.log_start) > history.deletable,
        }
    }
}

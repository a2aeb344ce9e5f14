//! Tracks each record along a path: which broker wrote it, which brokers held it, and when they
//! lost it.
//!
//! A history is updated step by step, and its size does not depend on the length of the path. Steps
//! are numbered from 1. Two logs *diverge* if they differ at an offset that both brokers take for
//! committed.

use std::collections::BTreeMap;

use klog_trace::acks::{Appended, Loss};
use klog_trace::action::Node;
use klog_trace::property::{Property, Reason};
use klog_trace::{Action, ClusterView, Step, World as _};

use crate::in_flight::{Unapplied, node_of};
use crate::incident::Incident;
use crate::producer::Producer;
use crate::text::{brokers, values};

/// The facts about earlier steps that a drawing shows in addition to the current state.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The number of the last step, and the node at which it happened.
    pub last: Option<(usize, Node)>,
    pub unapplied: Unapplied,
    pub producer: Producer,
    /// The brokers that are down, in the order in which they went down.
    pub down: Vec<Node>,
    /// The last step that reassigned the partition, and the brokers that it named.
    pub reassigned: Option<(usize, Vec<Node>)>,
    /// The last step that elected each broker.
    pub elected: BTreeMap<Node, usize>,
    appended: Appended,
    /// The history of each record, in the order of `appended`.
    records: Vec<RecordHistory>,
    /// A divergence that no truncation has repaired, with the step that showed it.
    diverged: Option<(usize, Incident)>,
}

/// The events in the life of one record, as step numbers.
#[derive(Clone, Debug)]
pub struct RecordHistory {
    pub value: u8,
    pub offset: u8,
    /// The leader that appended the record, and its leader epoch.
    pub leader: (Node, u8),
    pub written: usize,
    /// The step that committed the record. Only a leader commits; a follower's high watermark is
    /// ignored.
    pub committed: Option<usize>,
    pub acknowledged: Option<usize>,
    /// The step of the record's latest loss, even if a later leader has it again.
    pub lost: Option<usize>,
    /// See [`Loss::deleted`].
    pub is_deleted: bool,
    /// Whether a reassignment had left fewer replicas than the configured min ISR at the commit.
    pub had_too_few_replicas: bool,
    /// Every broker that has held the record, in the order in which they received it.
    pub copies: Vec<Replica>,
}

/// One broker's copy of a record.
#[derive(Clone, Copy, Debug)]
pub struct Replica {
    pub broker: Node,
    /// When and how the copy was removed, or `None` if the broker has it.
    pub gone: Option<(usize, Removal)>,
}

/// How a record leaves a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    Truncated,
    PowerLoss,
    WrongDisk,
    /// The log start offset moved past the record.
    Deleted,
}

/// What has become of a record.
#[derive(PartialEq, Eq)]
enum Fate {
    HeldBy(Vec<Node>),
    Deleted,
    WithoutCopy,
}

impl Fate {
    /// Returns a predicate about this many records.
    fn describe(&self, records: usize) -> String {
        match (self, records) {
            (Self::HeldBy(holders), 1) => format!("survives on {}", brokers(holders)),
            (Self::HeldBy(holders), _) => format!("survive on {}", brokers(holders)),
            (Self::Deleted, 1) => "is deleted".to_owned(),
            (Self::Deleted, _) => "are deleted".to_owned(),
            (Self::WithoutCopy, 1) => "has no copy left".to_owned(),
            (Self::WithoutCopy, _) => "have no copy left".to_owned(),
        }
    }
}

impl History {
    /// Returns the history after the step that leads from `before` to `after`.
    #[must_use]
    pub fn after(&self, before: &ClusterView, step: &Step, after: &ClusterView) -> Self {
        // Follow the nodes: which one acts, which are down, and what the controller decides.
        let mut next = self.clone();
        next.last = Some((step.step, node_of(step.action)));
        // `unapplied` has the controller's metadata records that each broker has yet to apply.
        next.unapplied.advance(step);
        next.down.retain(|node| !after.is_up(*node));
        next.down.extend(after.nodes().filter(|node| before.is_up(*node) && !after.is_up(*node)));
        next.follow_controller(before, step, after);

        // Follow the writes. A broker's `waiting` has its acks=all requests that await the high
        // watermark. If a request vanishes from there without a response, as in a crash, the
        // producer gives up on it.
        next.appended.advance(before, step, after);
        let written = next.track_new_record(step, after);
        next.producer.advance(step, written);
        let waiting = || after.brokers.iter().flat_map(|broker| &broker.waiting);
        next.producer.give_up(|value| waiting().any(|produce| produce.value == value));

        next.follow_records(step, after);
        next.follow_divergence(step, after);
        next
    }

    /// Begins to track the record that this step appended, if any, and returns its value.
    fn track_new_record(&mut self, step: &Step, after: &ClusterView) -> Option<u8> {
        // `appended` has seen this step already, so it is one record ahead if the step appended
        // one.
        let record = self.appended.records().get(self.records.len())?;
        let (Action::Produce { broker, .. } | Action::Send { broker, .. }) = step.action else {
            return None;
        };

        let epoch = after.log(broker)[usize::from(record.offset)].epoch;
        self.records.push(RecordHistory {
            value: record.value,
            offset: record.offset,
            leader: (broker, epoch),
            written: step.step,
            committed: None,
            acknowledged: None,
            lost: None,
            is_deleted: false,
            had_too_few_replicas: false,
            copies: Vec::new(),
        });
        Some(record.value)
    }

    /// Notes which records this step commits, acknowledges, copies or removes.
    fn follow_records(&mut self, step: &Step, after: &ClusterView) {
        for (record, appended) in self.records.iter_mut().zip(self.appended.records()) {
            if record.committed.is_none() && record.is_committed(step, after) {
                let image = &after.controller.image;
                record.committed = Some(step.step);
                record.had_too_few_replicas =
                    self.reassigned.is_some() && image.replica_count() < image.min_isr;
            }
            if record.acknowledged.is_none() && appended.acknowledged {
                record.acknowledged = Some(step.step);
            }
            if appended.step > 0 {
                record.lost = Some(appended.step);
            }
            record.is_deleted = appended.deleted;
            record.follow_copies(step, after);
        }
    }

    /// A divergence is detected only below the high watermark, which a crash resets. So an earlier
    /// divergence is remembered for as long as the logs differ.
    fn follow_divergence(&mut self, step: &Step, after: &ClusterView) {
        let still_differ = self.diverged.is_some_and(|(_, earlier)| earlier.logs_differ(after));
        if !still_differ {
            self.diverged = divergence(after).map(|found| (step.step, found));
        }
    }

    fn follow_controller(&mut self, before: &ClusterView, step: &Step, after: &ClusterView) {
        if let Action::Reassign { to } = step.action {
            let target: Vec<Node> = to.nodes().collect();
            self.reassigned = (!target.is_empty()).then_some((step.step, target));
        }

        if let Some(leader) = after.controller.image.leader
            && before.controller.image.leader != Some(leader)
        {
            self.elected.insert(leader, step.step);
        }
    }

    /// Returns the lost records, oldest first.
    pub fn losses(&self) -> impl Iterator<Item = (Loss, &RecordHistory)> {
        let all = self.appended.records().iter().copied().zip(&self.records);
        all.filter(|(record, _)| record.step > 0)
    }

    pub fn loss_of(&self, value: u8) -> Option<(Loss, &RecordHistory)> {
        self.losses().find(|(loss, _)| loss.value == value)
    }

    pub fn records(&self) -> &[RecordHistory] {
        &self.records
    }

    /// Returns each divergence and loss with the step that completed it. The most severe comes
    /// first: a divergence, then lost committed records, then other lost records.
    pub fn incidents(&self) -> Vec<(usize, Incident)> {
        let lost = self.losses().map(|(loss, record)| {
            let incident =
                Incident::Lost { value: loss.value, is_committed: record.committed.is_some() };
            // The commit may come after the loss, because a stale leader can commit a record that
            // the current leader already lacks.
            (loss.step.max(record.committed.unwrap_or(0)), incident)
        });
        let mut incidents: Vec<_> = self.diverged.into_iter().chain(lost).collect();
        // The sort is stable, and only moves the uncommitted records to the end.
        incidents.sort_by_key(|(_, incident)| {
            matches!(incident, Incident::Lost { is_committed: false, .. })
        });
        incidents
    }

    /// Says what has become of the committed records, on a path that ends without a loss.
    pub fn outcome(&self) -> String {
        let committed = self.records.iter().filter(|record| record.committed.is_some());
        let fates: Vec<(u8, Fate)> =
            committed.map(|record| (record.value, record.fate())).collect();

        // Records with the same fate share a clause.
        let clauses = fates.chunk_by(|(_, one), (_, next)| one == next).map(|run| {
            let records: Vec<u8> = run.iter().map(|(value, _)| *value).collect();
            let (_, fate) = &run[0];
            format!("{} {}", values(&records), fate.describe(records.len()))
        });

        let summary = match &clauses.collect::<Vec<_>>()[..] {
            [] => "No record is committed in these steps, so none is lost.".to_owned(),
            clauses => format!("The committed {}.", clauses.join(", and ")),
        };

        let regained = self.records.iter().filter_map(|RecordHistory { value, lost, .. }| {
            lost.map(|step| {
                format!("A later leader has undone the loss of v{value} in step {step}.")
            })
        });
        std::iter::once(summary).chain(regained).collect::<Vec<_>>().join(" ")
    }

    /// Whether logs have diverged, or a committed record is lost.
    pub fn has_grave_incident(&self) -> bool {
        self.diverged.is_some() || self.losses().any(|(_, record)| record.committed.is_some())
    }

    /// Whether this path has the given loss, divergence or stall. A divergence matches at any
    /// offset and between any brokers. If `incident` is the loss of an uncommitted record, it also
    /// matches a path in which that record is committed and lost.
    pub fn shows(&self, incident: Incident) -> bool {
        match incident {
            Incident::Diverged { .. } => self.diverged.is_some(),
            Incident::Lost { value, is_committed } => self
                .loss_of(value)
                .is_some_and(|(_, record)| !is_committed || record.committed.is_some()),
            Incident::Stalled { value } => self
                .records
                .iter()
                .any(|record| record.value == value && record.committed.is_none()),
        }
    }

    /// Returns labelled key steps, most important first. They cover any divergence and the life of
    /// one record: the most severe loss or, if nothing is lost, the last record written. A step may
    /// be listed twice.
    ///
    /// The order is: diverged, lost, committed or acknowledged, removed from a log, and written.
    pub fn milestones(&self) -> Vec<(usize, &'static str)> {
        // The loss of a committed record is the worst, and sorts first because `false` is the
        // minimum.
        let worst_loss = self.losses().min_by_key(|(_, record)| record.committed.is_none());
        let (loss, record) = match (worst_loss, self.records.last()) {
            (Some((loss, record)), _) => (Some(loss), record),
            (None, Some(last)) => (None, last),
            (None, None) => return Vec::new(),
        };
        let before_the_loss = |step: &usize| loss.is_none_or(|loss| *step <= loss.step);

        let mut milestones = Vec::new();
        if let Some((step, _)) = self.diverged {
            milestones.push((step, "diverged"));
        }
        if let Some(loss) = loss {
            milestones.push((loss.step, "lost"));
        }

        // Show one step in which the record was promised to survive. That is the acknowledgement,
        // which the producer sees, unless it came before the commit, as with acks=1.
        let acknowledged = record.acknowledged.filter(before_the_loss);
        match (record.committed.filter(before_the_loss), acknowledged) {
            (Some(commit), Some(step)) if step >= commit => milestones.push((step, "acknowledged")),
            (Some(commit), _) => milestones.push((commit, "committed")),
            (None, _) => {}
        }

        // Of the copies that were removed, prefer that of the leader which lacks the record. A
        // deletion on purpose does not count as `cut`.
        let mut removed = record.copies.iter().filter(|copy| copy.cut().is_some());
        let belongs_to_leader =
            |copy: &&Replica| loss.is_some_and(|loss| loss.leader == copy.broker);
        let copy = removed.clone().find(belongs_to_leader).or(removed.next());
        match copy.and_then(|copy| copy.gone) {
            Some((step, Removal::PowerLoss)) => milestones.push((step, "power loss")),
            Some((step, _)) => milestones.push((step, "truncated")),
            None => {}
        }

        milestones.push((record.written, "written"));
        // An acknowledgement that was passed over above still counts, as the least important step.
        if let Some(step) = acknowledged {
            milestones.push((step, "acknowledged"));
        }
        milestones
    }
}

fn divergence(view: &ClusterView) -> Option<Incident> {
    let Reason::Differ { one, other, offset } = Property::LogsMatch.check(view)? else {
        return None;
    };
    Some(Incident::Diverged { one, other, offset })
}

impl RecordHistory {
    /// Whether this step acknowledges the record with acks=all, or leaves it below the high
    /// watermark of a broker that believes it leads.
    fn is_committed(&self, step: &Step, after: &ClusterView) -> bool {
        let has_record = |node| {
            let record = after.log(node).get(usize::from(self.offset));
            record.is_some_and(|record| record.value == self.value)
        };
        let mut leaders = after.nodes().filter(|node| after.leads(*node).is_some());
        step.committed.contains(&(self.offset, self.value))
            || leaders.any(|node| has_record(node) && self.offset < after.hw(node))
    }

    fn follow_copies(&mut self, step: &Step, after: &ClusterView) {
        // A step lists only the brokers that it changes.
        for &broker in step.brokers.keys() {
            let view = after.broker(broker);
            let record = view.log.get(usize::from(self.offset));
            let has_record = record.is_some_and(|record| record.value == self.value);
            // This is the reason for the removal, in case the copy is gone. A *wrong* disk was
            // altered or went back to an older state.
            let removal = match step.action {
                Action::PowerLoss { .. } => Removal::PowerLoss,
                Action::AlterDisk { .. } | Action::RollBack { .. } => Removal::WrongDisk,
                _ if self.offset < view.log_start => Removal::Deleted,
                _ => Removal::Truncated,
            };

            match self.copies.iter_mut().find(|copy| copy.broker == broker) {
                // A broker can get a record back, for example by fetching it again.
                Some(copy) if has_record => copy.gone = None,
                // A copy that was gone already keeps the step and the reason of its removal.
                Some(copy) => copy.gone = copy.gone.or(Some((step.step, removal))),
                None if has_record => self.copies.push(Replica { broker, gone: None }),
                None => {}
            }
        }
    }

    fn fate(&self) -> Fate {
        let holders = self.copies.iter().filter(|copy| copy.gone.is_none());
        let mut holders: Vec<Node> = holders.map(|copy| copy.broker).collect();
        holders.sort_unstable();

        if self.is_deleted {
            Fate::Deleted
        } else if holders.is_empty() {
            Fate::WithoutCopy
        } else {
            Fate::HeldBy(holders)
        }
    }

    pub fn copy_on(&self, broker: Node) -> Option<&Replica> {
        self.copies.iter().find(|copy| copy.broker == broker)
    }

    /// Describes which leader wrote the record, and when it was committed and acknowledged.
    pub fn origin(&self) -> String {
        let Self { leader: (leader, epoch), written, .. } = self;
        let promise = match (self.committed, self.acknowledged) {
            (Some(commit), Some(ack)) if commit == ack => {
                format!("; committed and acknowledged in step {commit}")
            }
            (Some(commit), Some(ack)) => {
                format!("; committed in step {commit}, acknowledged in {ack}")
            }
            (Some(step), None) => format!("; committed in step {step}"),
            (None, Some(step)) => format!("; acknowledged in step {step}, never committed"),
            (None, None) => "; never committed".to_owned(),
        };
        format!("In step {written}, to b{leader}, the leader of epoch {epoch}{promise}.")
    }

    /// Describes which brokers held the record, and which still do.
    pub fn holders(&self) -> String {
        let describe = |copy: &Replica| match copy.gone {
            None => format!("b{} still has it", copy.broker),
            Some((step, Removal::Deleted)) => {
                format!("b{} until a client had it deleted, in step {step}", copy.broker)
            }
            Some((step, _)) => format!("b{} until step {step}", copy.broker),
        };
        let copies: Vec<String> = self.copies.iter().map(describe).collect();

        let remark = if copies.len() == 1 {
            " Nobody else ever had it."
        } else if self.copies.iter().all(|copy| copy.gone.is_some()) {
            " No copy is left."
        } else {
            ""
        };
        format!("{}.{remark}", copies.join("; "))
    }

    /// Says what became of this broker's copy, as a predicate about the broker.
    pub fn absence(&self, broker: Node) -> String {
        match self.copy_on(broker).and_then(|copy| copy.gone) {
            None => "never received it".to_owned(),
            // The broker truncated its copy before the commit. This is false without a commit,
            // because `None` is less than any step.
            Some((step, Removal::Truncated)) if Some(step) < self.committed => {
                format!("had truncated it in step {step}")
            }
            Some((step, Removal::Truncated)) => format!("truncated it in step {step}"),
            Some((step, Removal::PowerLoss)) => format!("lost it in the power loss of step {step}"),
            Some((step, Removal::WrongDisk)) => format!("lost it with its disk in step {step}"),
            Some((step, Removal::Deleted)) => format!("deleted it in step {step}"),
        }
    }
}

impl Replica {
    /// Returns the step in which a truncation, a power loss or a wrong disk removed this copy.
    pub fn cut(&self) -> Option<usize> {
        match self.gone {
            None | Some((_, Removal::Deleted)) => None,
            Some((step, _)) => Some(step),
        }
    }
}

#[cfg(test)]
mod tests {
    use klog_trace::acks::losses_in;

    use crate::incident::Incident;
    use crate::scene::Scene;
    use crate::tests::{committed, read};

    #[test]
    fn the_copies_are_those_in_the_logs_and_the_losses_those_of_the_trace() {
        let mut count = 0;
        for (name, trace) in committed() {
            let scenes: Vec<Scene> = Scene::along(&trace).collect();
            for Scene { view, history, .. } in &scenes {
                for record in history.records() {
                    for (node, broker) in (1..).zip(&view.brokers) {
                        let stored = broker.log.get(usize::from(record.offset));
                        let has = stored.is_some_and(|stored| stored.value == record.value);
                        let said = record.copy_on(node).is_some_and(|copy| copy.gone.is_none());
                        assert_eq!(said, has, "{name}: b{node}, {record:?}");
                    }
                }
            }
            let last = &scenes[scenes.len() - 1].history;
            let losses: Vec<_> = last.losses().map(|(loss, _)| loss).collect();
            assert_eq!(losses, losses_in(&trace));
            count += last.losses().count();
        }
        assert!(count > 10, "{count} losses");
    }

    /// b1 becomes leader without value 2. Much later, follower b2's high watermark passes that
    /// value, which must not count as a commit.
    #[test]
    fn a_follower_commits_nothing() {
        let trace = read("diverge/kip279-as-told.jsonl");
        let history = Scene::along(&trace).last().expect("a state").history;
        let diverged = Incident::Diverged { one: 1, other: 2, offset: 0 };
        let lost = Incident::Lost { value: 2, is_committed: false };
        assert_eq!(history.incidents(), [(12, diverged), (7, lost)]);
        assert_eq!(history.milestones()[..3], [(12, "diverged"), (7, "lost"), (4, "written")]);
    }

    #[test]
    fn the_loss_of_kip_101_is_described() {
        let trace = read("diverge/kip101-scenario-1.jsonl");
        let history = Scene::along(&trace).last().expect("a state").history;
        let (loss, record) = history.losses().next().expect("a loss");
        assert_eq!(
            record.origin(),
            "In step 1, to b1, the leader of epoch 0; committed in step 4."
        );
        assert_eq!(record.holders(), "b1 still has it; b2 until step 7.");
        assert_eq!(record.absence(loss.leader), "truncated it in step 7");
        assert_eq!(history.milestones()[..3], [(9, "lost"), (4, "committed"), (7, "truncated")]);
    }
}

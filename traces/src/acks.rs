//! The detection of lost records, whatever `acks` setting they were produced with.
//!
//! A *current* leader is one that leads in the controller's newest leader epoch.

use std::fmt;

use crate::action::{Acks, Action, Node};
use crate::bounds::Unclean;
use crate::ghost::flushes_outlast_a_drop;
use crate::trace::{Step, Trace};
use crate::view::{ClusterView, World};

/// Finds a committed record that the protocol itself has lost, and returns its offset and value.
/// Such a record is missing from a current leader or from every log, although no failure destroyed
/// its last copy.
pub fn given_up<W: World>(world: &W) -> Option<(u8, u8)> {
    let ghost = world.ghost();
    let image = &world.controller().image;

    // First select the records that must survive. `surviving` has the committed ones whose last
    // copy no failure has destroyed. After a forced election, only those count that were written
    // since, or that the chosen log has committed again. After an unclean election that the
    // configuration allows, only those count that the guarantee still covers.
    let had_allowed_unclean_election = ghost.unclean && world.policy().unclean == Unclean::Allowed;
    let mut promised = ghost.surviving().filter(|record| match ghost.choice {
        Some(_) => ghost.is_kept_by_choice(*record),
        None => !had_allowed_unclean_election || ghost.covers(*record),
    });

    promised.find(|&record| {
        let has_copy = |node: Node| ghost.has_copy(world.broker(node), record);
        if !world.nodes().any(has_copy) {
            return true;
        }

        // A leader can be blamed only for a copy that its election could rely on. One on a replica
        // that is being added, or was dropped, counts only if reassignments wait for a flush (rule
        // J11) and no disk has gone back.
        let has_usable_copy = |node: Node| {
            has_copy(node) && (flushes_outlast_a_drop(world) || image.is_settled_replica(node))
        };
        let leader_lacks = world.nodes().any(|node| world.leads_now(node) && !has_copy(node));
        leader_lacks && world.nodes().any(has_usable_copy)
    })
}

/// Returns the strongest of these `acks` settings other than acks=all.
pub fn weak_acks(acks: &[Acks]) -> Option<Acks> {
    acks.iter().copied().filter(|acks| *acks != Acks::All).max()
}

/// A record that a client relies on, and that a current leader lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Loss {
    pub value: u8,
    pub offset: u8,
    pub acks: Acks,
    /// Whether the producer received a successful response.
    pub acknowledged: bool,
    /// Whether the record was ever below a high watermark.
    pub readable: bool,
    /// Whether a leader deleted the record on purpose, before any current leader lacked it.
    pub deleted: bool,
    /// The first leader that lacks the record.
    pub leader: Node,
    /// The step at which the record went missing, counted from 1.
    pub step: usize,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { value, offset, leader, .. } = self;
        let how = if self.acknowledged { "acknowledged" } else { "appended" };
        let read = if self.readable { " and readable" } else { "" };
        let acks = self.acks.as_str();
        write!(f, "value {value} was {how} (acks={acks}){read} at offset {offset}, ")?;
        write!(f, "and the current leader b{leader} lacks it")
    }
}

/// Returns the record that `step` appends, if any. The result's `step` field is 0, because the
/// record is not missing yet.
fn appended(before: &ClusterView, step: &Step) -> Option<Loss> {
    let (leader, acks) = match step.action {
        Action::Produce { broker, acks } => (broker, acks),
        Action::Send { broker, .. } => (broker, Acks::All),
        _ => return None,
    };
    let log = &step.brokers.get(&leader)?.log;
    let end = before.log(leader).len();
    let value = log.get(end)?.value;
    Some(Loss {
        value,
        offset: end as u8,
        acks,
        acknowledged: false,
        readable: false,
        deleted: false,
        leader,
        step: 0,
    })
}

/// Tracks the records that are appended along a trace.
#[derive(Clone, Debug, Default)]
pub struct Appended(Vec<Loss>);

impl Appended {
    /// Updates the records for the step that leads from `before` to `after`.
    pub fn advance(&mut self, before: &ClusterView, step: &Step, after: &ClusterView) {
        self.0.extend(appended(before, step));
        let leader = after.nodes().find(|node| after.leads_now(*node));

        for record in &mut self.0 {
            let Loss { value, offset, .. } = *record;
            let has_record = |view: &ClusterView, node| {
                let stored = view.log(node).get(usize::from(offset));
                stored.is_some_and(|stored| stored.value == value)
            };
            // A log remembers an idempotent producer's batch even below its start.
            let is_below_start = |view: &ClusterView, node| offset < view.broker(node).log_start;
            let serves =
                |view: &ClusterView, node| has_record(view, node) && !is_below_start(view, node);

            if step.answers.iter().any(|response| response.value == value && response.error == 0) {
                record.acknowledged = true;
            }
            if after.nodes().any(|node| serves(after, node) && offset < after.hw(node)) {
                record.readable = true;
            }

            // Step 0 means that the record is not missing. A log start alone does not show that it
            // was deleted, because another record may have taken its offset.
            let is_missing = record.step > 0;
            if let Action::DeleteRecords { broker, .. } = step.action
                && serves(before, broker)
                && is_below_start(after, broker)
                && !is_missing
            {
                record.deleted = true;
            }

            let Some(leader) = leader else { continue };

            // A committed record is not lost if it was deleted on purpose. But while the guarantee
            // covers it, no leader may use its offset for another record (gap X7).
            let may_reuse_offset = !after.ghost.covers((offset, value));
            let is_released = record.deleted
                && record.readable
                && (is_below_start(after, leader) || may_reuse_offset);
            // A producer with acks=0 gets no response, and so relies on every record that it sends.
            let is_relied_on = record.acknowledged || record.readable || record.acks == Acks::None;

            if has_record(after, leader) {
                record.step = 0;
            } else if is_relied_on && !is_released && !is_missing {
                record.leader = leader;
                record.step = step.step;
            }
        }
    }

    /// Returns every record, in append order. `step` is 0 for a record that is not missing.
    pub fn records(&self) -> &[Loss] {
        &self.0
    }

    /// Returns the records that the most recent leader lacks. A record that was sent with acks=all
    /// counts only if it was acknowledged or readable.
    pub fn losses(&self) -> impl Iterator<Item = Loss> {
        self.0.iter().copied().filter(|record| record.step > 0)
    }
}

/// The [`Appended::losses`] at the end of this path.
pub fn losses(start: &ClusterView, steps: &[Step]) -> Vec<Loss> {
    let mut view = start.clone();
    let mut records = Appended::default();
    for step in steps {
        let after = view.after(step);
        records.advance(&view, step, &after);
        view = after;
    }
    records.losses().collect()
}

/// The [`losses`] of a whole trace.
pub fn losses_in(trace: &Trace) -> Vec<Loss> {
    losses(&ClusterView::first(trace), &trace.steps)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::healthy;
    use crate::message::ClientResponse;
    use crate::view::{Record, Role};

    const FORCED: Action = Action::ForceElection { to: 2 };
    const FROM_THE_ISR: Action = Action::Fence { broker: 1 };

    /// A path from `healthy()`, in which b1 leads and both brokers have two records.
    struct Path {
        view: ClusterView,
        steps: Vec<Step>,
    }

    impl Path {
        /// b1 appends v3, which b2 never fetches.
        fn with_v3() -> Self {
            let mut path = Self { view: healthy(), steps: Vec::new() };
            path.append(1, 3);
            path
        }

        fn take(&mut self, action: Action) -> &mut Step {
            let mut step = Step::new(self.steps.len() + 1, action);
            step.brokers = (1..).zip(self.view.brokers.clone()).collect();
            step.controller = Some(self.view.controller.clone());
            self.steps.push(step);
            self.steps.last_mut().unwrap()
        }

        fn append(&mut self, broker: Node, value: u8) {
            let epoch = self.view.leads(broker).unwrap();
            self.view.brokers[usize::from(broker) - 1].log.push(Record { epoch, value });
            self.take(Action::Produce { broker, acks: Acks::All });
        }

        fn commit(&mut self, broker: Node) {
            self.view.brokers[usize::from(broker) - 1].hw = 3;
            self.take(Action::Verdict { broker });
        }

        fn delete(&mut self, broker: Node, to: u8) {
            let view = &mut self.view.brokers[usize::from(broker) - 1];
            view.log[..to.into()].fill(Record::DELETED);
            view.log_start = to;
            self.take(Action::DeleteRecords { broker, to });
        }

        /// b2 leads in the next epoch, and b1 does not know that.
        fn elect_b2(&mut self, action: Action) {
            let mut role = self.view.brokers[0].role.clone();
            let Role::Leader { epoch, .. } = &mut role else { panic!("b1 leads") };
            *epoch = 2;
            self.view.brokers[1].role = role;
            self.view.controller.image.leader = Some(2);
            self.view.controller.image.leader_epoch = 2;
            self.take(action);
        }

        /// The value and the step of each loss.
        fn lost(&self) -> Vec<(u8, usize)> {
            let losses = losses(&healthy(), &self.steps);
            losses.iter().map(|loss| (loss.value, loss.step)).collect()
        }
    }

    #[test]
    fn a_deleted_record_is_not_lost_in_an_unclean_election() {
        let mut path = Path::with_v3();
        path.commit(1);
        path.delete(1, 3);
        path.elect_b2(FORCED);
        assert_eq!(path.lost(), []);

        path.append(2, 4);
        path.commit(2);
        assert_eq!(path.lost(), []);
    }

    #[test]
    fn a_cleanly_elected_leader_must_not_reuse_the_offset_of_a_deleted_record() {
        let mut path = Path::with_v3();
        path.commit(1);
        path.delete(1, 3);
        path.elect_b2(FROM_THE_ISR);
        assert_eq!(path.lost(), [(3, 4)]);
    }

    #[test]
    fn a_deletion_that_ends_below_a_record_does_not_excuse_its_loss() {
        let mut path = Path::with_v3();
        path.commit(1);
        path.delete(1, 2);
        path.elect_b2(FORCED);
        assert_eq!(path.lost(), [(3, 4)]);
    }

    #[test]
    fn a_lost_record_stays_lost_when_its_offset_is_deleted() {
        let mut path = Path::with_v3();
        path.commit(1);
        path.elect_b2(FORCED);
        path.append(2, 4);
        path.commit(2);
        path.delete(2, 3);
        assert_eq!(path.lost(), [(3, 3)]);

        // The deposed leader deletes the record itself, but too late.
        path.delete(1, 3);
        assert_eq!(path.lost(), [(3, 3)]);
    }

    #[test]
    fn a_deposed_leader_does_not_delete_the_record_that_replaces_its_own() {
        let mut path = Path::with_v3();
        path.commit(1);
        path.elect_b2(FORCED);
        path.append(2, 4);
        path.commit(2);
        path.delete(1, 3);

        path.view.brokers[1].log.pop();
        path.take(Action::Verdict { broker: 2 });
        assert_eq!(path.lost(), [(3, 3), (4, 7)]);
    }

    #[test]
    fn an_acknowledged_record_is_lost_if_it_is_deleted_before_its_commit() {
        let mut path = Path::with_v3();
        let response = ClientResponse { value: 3, error: 0, offset: Some(2) };
        path.take(Action::Verdict { broker: 1 }).answers.push(response);
        path.delete(1, 3);
        assert_eq!(path.lost(), [(3, 3)]);
    }
}

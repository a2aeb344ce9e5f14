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
    let offset = end as u8;
    Some(Loss { value, offset, acks, acknowledged: false, readable: false, leader, step: 0 })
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
            let has_record = |node| {
                let stored = after.log(node).get(usize::from(offset));
                stored.is_some_and(|stored| stored.value == value)
            };
            if step.answers.iter().any(|response| response.value == value && response.error == 0) {
                record.acknowledged = true;
            }
            if after.nodes().any(|node| has_record(node) && offset < after.hw(node)) {
                record.readable = true;
            }

            let Some(leader) = leader else { continue };

            // A committed record is not lost if it was deleted on purpose. The leader's log start
            // alone does not show that, so it counts only as far as some leader has deleted
            // records.
            let deleted_below = after.broker(leader).log_start.min(after.ghost.deleted);
            let is_deleted = record.readable && offset < deleted_below;
            // A producer with acks=0 gets no response, and so relies on every record that it sends.
            let is_relied_on = record.acknowledged || record.readable || record.acks == Acks::None;
            // Step 0 means that the record is not missing.
            if has_record(leader) || is_deleted {
                record.step = 0;
            } else if is_relied_on && record.step == 0 {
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

//! Compares the steps of changed rules with those of the correct ones, for random walks.
//!
//! A reaction *deviates* if the actor would have reacted differently under the correct rules.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use klog_model::node::NodeState;
use klog_trace::Action;
use levelwise::system::{Effect, LocalUpdate, Stimulus};

use super::network::QueueItem;
use super::state::StateExt as _;
use super::{LocalEvent, Partition, PartitionStep};
use crate::walks::aim::{Gauge, Sighting};

/// What the steps of a partition are compared with.
#[derive(Clone, Debug)]
pub struct Reference {
    /// The same partition under the correct rules.
    pub correct: Partition,
    pub gauge: Arc<Gauge>,
}

impl Reference {
    /// Lets an actor of `changed` react, and marks the reaction with its [`Sighting`].
    pub fn compare(
        &self,
        changed: &Partition,
        actor: usize,
        local: &NodeState,
        stimulus: &Stimulus<'_, Partition>,
        effects: &mut Vec<Effect<QueueItem, LocalEvent>>,
    ) -> LocalUpdate<NodeState> {
        // The engine memoizes the mark, so it must have only the answers within this reaction.
        let of_guards = self.gauge.replace(Sighting::default());
        let update = changed.reaction(actor, local, stimulus, effects);
        let answers = self.gauge.replace(of_guards);

        // The correct rules need not cope with a state that only the changed ones reach.
        let mut correct_effects = Vec::new();
        let react = || self.correct.reaction(actor, local, stimulus, &mut correct_effects);
        let expected = catch_unwind(AssertUnwindSafe(react)).ok();

        let state = update.local.as_ref().unwrap_or(local);
        let correct_state = expected.as_ref().map(|update| update.local.as_ref().unwrap_or(local));
        let deviates = correct_state != Some(state) || *effects != correct_effects;
        let truncates_more = match (state, correct_state) {
            (NodeState::Broker(broker), Some(NodeState::Broker(correct))) => {
                broker.log.len() < correct.log.len()
            }
            _ => false,
        };

        let sighting = Sighting { truncates_more, ..self.gauge.of_reaction(answers, deviates) };
        LocalUpdate { mark: sighting.mark(), ..update }
    }
}

impl Partition {
    /// Whether a change is to blame if this step truncates a last copy. The correct rules do that
    /// only on the response of a deposed leader, and only as far as that response requires.
    pub(super) fn blames_truncation(&self, step: &PartitionStep<'_, '_>, action: Action) -> bool {
        let (Some(_), Action::DeliverFetchAnswer { to, .. }) = (&self.reference, action) else {
            return false;
        };
        let current_epoch = step.before.controller().image.leader_epoch;
        let is_of_current_leader = step.before.broker(to).role.epoch() == Some(current_epoch);
        is_of_current_leader || step.told.sighting.truncates_more
    }
}

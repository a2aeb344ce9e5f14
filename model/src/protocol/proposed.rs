//! Fixes that docs/findings/ proposes for Kafka. Each is smaller than klog's fix for the same gap.

use std::borrow::Cow;

use klog_trace::open::view::Role;

use crate::open::protocol::node::{Event, NodeActor, NodeState};
use crate::open::protocol::rules::isr::reached_log_start;

/// A fix for a gap in Kafka. It applies to a protocol that has the corresponding fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ProposedFix {
    /// Gap X1: a re-elected leader forgets its followers' progress if it has skipped a leader
    /// epoch.
    ResetAfterSkippedEpoch,
    /// Gap X7: a follower joins the ISR only once its log start has reached the leader's. The
    /// followers' behaviour does not change.
    JoinAtLogStart,
}

impl ProposedFix {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::ResetAfterSkippedEpoch => "own:reset-after-skipped-epoch",
            Self::JoinAtLogStart => "own:join-at-log-start",
        }
    }

    /// Applies the fix to the rules in `actor`, just before `node` handles the event.
    pub(crate) fn amend(self, actor: &mut Cow<'_, NodeActor>, node: &NodeState, event: &Event) {
        let NodeState::Broker(broker) = node else { return };
        let Role::Leader { epoch, .. } = broker.role else { return };
        match (self, event) {
            (Self::JoinAtLogStart, _) => actor.to_mut().rules.has_forgotten = reached_log_start,
            (Self::ResetAfterSkippedEpoch, Event::Metadata(image) | Event::Delta(_, image))
                if image.leader_epoch.saturating_sub(epoch) > 1 =>
            {
                actor.to_mut().rules.progress_at_start =
                    crate::open::protocol::rules::leader::progress_at_start;
            }
            (Self::ResetAfterSkippedEpoch, _) => {}
        }
    }
}

//! The step in which the controller elects a leader by comparing logs, and the last known ELR that
//! this election needs.
//!
//! The replicas' reports and the election are a single step. This loses no behaviour, for three
//! reasons. A replica's log does not change once it knows that there is no leader. A report counts
//! only while its sender's session lasts. A failure that the controller has not noticed commutes
//! with the election.

use klog_trace::open::action::{CONTROLLER, Node};
use klog_trace::open::view::Role;
use levelwise::system::Step;

use super::Partition;
use crate::open::protocol::node::Event;
use crate::open::protocol::rules::ControllerFacts;
use crate::open::protocol::rules::recovery::{self, Holding, Standing};
use crate::open::system::state::{State, StateExt as _};

impl Partition {
    /// Whether the controller must elect by comparing logs, and has all the logs that it waits for
    /// (rules Y3, Y4).
    #[inline]
    pub(super) fn can_recover(&self, state: &State<'_>) -> bool {
        let image = &state.controller().image;
        let is_missing = |n: &Node| {
            !reports(state, *n)
                && self.actor.rules.awaits_log(standing(state, *n), ControllerFacts::of(image))
        };
        self.elects_by_logs
            && image.has_no_candidate()
            && !image.assigned().replicas.iter().any(is_missing)
    }

    /// Elects a leader from the reported logs, if they determine one (rules Y5 to Y7).
    pub(super) fn recover(&self, step: &mut Step<'_, '_, Self>) {
        let state = step.before;
        let replicas =
            step.told.order.sorted(state.controller().image.assigned().replicas).into_iter();
        let holding = |n| Holding::of(n, standing(state, n), state.broker(n));
        let logs: Vec<_> = replicas.filter(|n| reports(state, *n)).map(holding).collect();
        if let Some(to) = self
            .actor
            .rules
            .leader_by_logs(&logs, ControllerFacts::of(&state.controller().image))
            .filter(|_| self.can_recover(state))
        {
            self.react_controller(step, Event::Move { to });
        }
    }

    /// Updates the last known ELR after a step (rule Y2).
    #[inline]
    pub(super) fn update_last_known_elr(&self, step: &mut Step<'_, '_, Self>) {
        let at = CONTROLLER.into();
        if self.keeps_last_known_elr && step.before.local_number(at) != step.state.local_number(at)
        {
            let (before, after) = (&step.before.controller().image, &step.state.controller().image);
            let words = step.state.budgets();
            let known =
                recovery::last_known_elr(words.last_known_elr().nodes(), before, after).collect();
            words.with_last_known_elr(known).store(step);
        }
    }
}

fn standing(state: &State<'_>, replica: Node) -> Standing {
    Standing::of(replica, &state.controller().image, state.budgets().last_known_elr())
}

/// Whether the broker is active, and knows that the current epoch has no leader.
fn reports(state: &State<'_>, n: Node) -> bool {
    let image = &state.controller().image;
    image.is_active(n) && idle_in(&state.broker(n).role) == Some(image.leader_epoch)
}

/// Returns the broker's leader epoch, if it is a follower without a leader.
pub(super) fn idle_in(role: &Role) -> Option<u8> {
    if let Role::Follower { epoch, leader: None, .. } = role { Some(*epoch) } else { None }
}

//! Where the rung `kafka-4.x` is known not to be Kafka. Each has its reason in docs/limits.md.

use klog_model::row::{Row as _, Whole};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::view::Session;
use klog_trace::{Action, BrokerView, Connection, Role, Trace};

use super::compare::Mismatch;
use super::witness::{Observation, Run};

/// One such place: narrow, so that it excuses nothing else.
#[derive(Debug)]
pub struct Limit {
    /// As docs/limits.md calls it.
    pub name: &'static str,
    /// Every field that differs has one of these in its path. None: Kafka does not take the step.
    fields: &'static [&'static str],
    /// Whether this step, after all that went before, is the place.
    applies: fn(Action, &History<'_>) -> bool,
}

/// Every limit.
pub const LIMITS: [Limit; 7] = [
    Limit {
        name: "log-before-metadata",
        fields: &[],
        applies: |action, history| {
            matches!(action, Action::Flush { broker } | Action::Checkpoint { broker }
                if view(history.now(), broker).role == Role::None)
        },
    },
    Limit {
        name: "unfenced-after-shutdown",
        fields: &["controller.image."],
        applies: |action, history| {
            let Action::Unfence { broker } = action else { return false };
            let latest = history.actions.iter().rev();
            let mut this_life = latest.take_while(|it| **it != Action::Restart { broker });
            this_life.any(|it| *it == Action::ShutDown { broker })
        },
    },
    Limit {
        name: "clock-both-ways",
        fields: &[".heard."],
        applies: |action, history| match action {
            Action::ClockJump => history.actions.contains(&Action::ClockSetback),
            Action::ClockSetback => history.actions.contains(&Action::ClockJump),
            _ => false,
        },
    },
    Limit {
        name: "cancelled-proposal-is-resent",
        fields: &[".proposed_at", ".role.pending", "sent", ".hw", "committed"],
        applies: |action, history| match action {
            Action::DeliverFetch { to: broker, .. }
            | Action::LagCheck { broker }
            | Action::Tick { broker } => history.lost_a_cancelled_proposal(broker),
            _ => false,
        },
    },
    Limit {
        name: "epoch-of-deleted-records",
        fields: &[".epochs"],
        applies: |action, history| {
            let (broker, keep) = match action {
                Action::Crash { broker } => (broker, u8::MAX),
                Action::PowerLoss { broker, keep } => (broker, keep),
                _ => return false,
            };
            let BrokerView { log, log_start, .. } = view(history.now(), broker);
            *log_start > 0 && keep.min(log.len() as u8) <= *log_start
        },
    },
    Limit {
        name: "follower-past-the-end",
        fields: &[".log", ".hw", ".flushing", ".message.offset"],
        applies: |action, history| {
            let (follower, leader, served) = match action {
                Action::DeliverFetch { from, to, .. } => (from, to, history.actions.len()),
                Action::DeliverFetchAnswer { from: to, to: from } => {
                    let fetch = Action::DeliverFetch { from, to, connection: Connection::Open };
                    (from, to, history.actions.iter().rposition(|it| *it == fetch).unwrap_or(0))
                }
                _ => return false,
            };
            let BrokerView { log, epochs, .. } = view(history.now(), follower);
            epochs.is_empty() && log.len() > view(&history.seen[served], leader).log.len()
        },
    },
    Limit {
        name: "cleared-elr-stays-indexed",
        fields: &["controller.image.partition_epoch", "controller.image.leader_epoch", "discarded"],
        applies: |action, history| {
            let Action::Restart { broker } = action else { return false };
            let in_elr = |seen: &Observation| seen.controller.image.elr.contains(&broker);
            let cleared = |(it, before): (&Action, _)| {
                matches!(it, Action::ChangeMinIsr { .. }) && in_elr(before)
            };
            in_elr(history.now()) && history.actions.iter().zip(history.seen).any(cleared)
        },
    },
];

/// The steps in which trace and Kafka agree, and what was seen before and after each.
struct History<'a> {
    actions: Vec<Action>,
    seen: &'a [Observation],
}

fn view(seen: &Observation, broker: Node) -> &BrokerView {
    &seen.brokers[usize::from(broker) - 1]
}

impl History<'_> {
    fn now(&self) -> &Observation {
        &self.seen[self.actions.len()]
    }

    /// Whether metadata has cancelled the leader's last proposal at the partition epoch that it is
    /// at still (X2), and that proposal got no answer of the active controller.
    fn lost_a_cancelled_proposal(&self, broker: Node) -> bool {
        let is_open = |seen: &Observation| {
            matches!(view(seen, broker).role, Role::Leader { pending: Some(_), .. })
        };
        let now = view(self.now(), broker);
        let was_lost = self.actions.iter().rev().find_map(|action| match *action {
            Action::Reset { one: CONTROLLER, other: from } | Action::AskOldController { from } => {
                (from == broker).then_some(true)
            }
            Action::DeliverAlterPartition { from, connection: Connection::Open } => {
                (from == broker).then_some(false)
            }
            _ => None,
        });
        self.seen.iter().rposition(is_open).is_some_and(|at| {
            matches!(self.actions.get(at), Some(Action::ApplyMetadata { .. }))
                && view(&self.seen[at], broker).partition_epoch == now.partition_epoch
                && now.proposed_at.is_none()
                && was_lost == Some(true)
        })
    }
}

/// The limit that a difference is due to.
pub fn of(trace: &Trace, run: &Run, mismatch: &Mismatch) -> Option<&'static Limit> {
    let Mismatch { step, differences } = mismatch;
    let (last, before) = trace.steps[..*step].split_last()?;
    let actions = before.iter().map(|step| step.action).collect();
    let history = History { actions, seen: &run.seen[..*step] };
    LIMITS.iter().find(|Limit { fields, applies, .. }| {
        fields.is_empty() == differences.is_empty()
            && differences.iter().all(|it| fields.iter().any(|field| it.field.contains(field)))
            && applies(last.action, &history)
    })
}

/// What walks leave out: the steps of the first limit, and the one that opens the second.
pub fn is_left_out(state: &Whole<'_>, action: Action) -> bool {
    match action {
        Action::Flush { broker } | Action::Checkpoint { broker } => !state.has_metadata(broker),
        Action::FenceRunning { broker } => {
            state.controller().image.registered(broker).state == Session::ShuttingDown
        }
        _ => false,
    }
}

/// What a trace of the core set does not take in passing: behind a limit nothing is compared.
pub fn may_lead_to_one(state: &Whole<'_>, action: Action) -> bool {
    match action {
        Action::ClockJump
        | Action::ClockSetback
        | Action::Reset { one: CONTROLLER, .. }
        | Action::AskOldController { .. } => true,
        Action::ChangeMinIsr { .. } => !state.controller().image.elr.is_empty(),
        Action::Crash { broker } | Action::PowerLoss { broker, .. } => {
            state.broker(broker).log_start > 0
        }
        _ => is_left_out(state, action),
    }
}

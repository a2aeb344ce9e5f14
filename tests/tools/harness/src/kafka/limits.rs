//! The *limits* of the model: known differences between the protocol `kafka-4.x` and Apache Kafka,
//! each with its reason.
//!
//! At a replay's first [`Mismatch`], [`of`] looks for a limit that explains it.

use klog_search::system::state::State;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::view::Session;
use klog_trace::{Action, BrokerView, Connection, Role, Trace};

use super::driver::{Observation, Run};
use super::replay::Mismatch;
use klog_conform::class::Snapshot;

/// A known difference between the model and Kafka. It is defined narrowly, so as to hide no others.
#[derive(Debug)]
pub struct Limit {
    /// The id that reports print.
    pub name: &'static str,
    /// How the model and Kafka differ, and why, in one sentence.
    pub reason: &'static str,
    /// The fields that may differ, each given as a substring of the field's path. The list is empty
    /// if the known difference is that Kafka rejects the step.
    fields: &'static [&'static str],
    /// Whether the limit applies to this step after this history.
    applies: fn(Action, &History<'_>) -> bool,
}

/// The known limits. A trace is not compared beyond a step to which one applies.
pub const LIMITS: [Limit; 7] = [
    Limit {
        name: "log-before-metadata",
        reason: "the model lets a restarted broker flush and checkpoint at once, while Kafka loads \
                 its logs only with its first metadata",
        fields: &[],
        applies: |action, history| {
            matches!(action, Action::Flush { broker } | Action::Checkpoint { broker }
                if view(history.now(), broker).role == Role::None)
        },
    },
    Limit {
        name: "unfenced-after-shutdown",
        reason: "the model lets a broker whose session expired during controlled shutdown become \
                 active again, while Kafka keeps it fenced",
        fields: &["controller.image."],
        applies: |action, history| {
            let Action::Unfence { broker } = action else { return false };
            let latest_first = history.actions.iter().rev();
            let mut since_restart =
                latest_first.take_while(|earlier| **earlier != Action::Restart { broker });
            since_restart.any(|earlier| *earlier == Action::ShutDown { broker })
        },
    },
    Limit {
        name: "clock-both-ways",
        reason: "the model has two ages instead of timestamps, so after the clock is set back it \
                 does not count every future time as recent, as Kafka does",
        fields: &[".heard."],
        applies: |action, history| match action {
            Action::ClockJump => history.actions.contains(&Action::ClockSetback),
            Action::ClockSetback => history.actions.contains(&Action::ClockJump),
            _ => false,
        },
    },
    Limit {
        name: "cancelled-proposal-is-resent",
        reason: "the model drops a proposal that gap X2 cancelled, while Kafka resends it after a \
                 disconnect or error 41 or 77 and proposes nothing else until it gets a response",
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
        reason: "the model keeps no deleted records, while Kafka's recovery can find a leader \
                 epoch in the segment of a log whose records are all deleted",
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
        reason: "the model's fetch response has no log end offset, so a follower without epochs \
                 that is past the leader's end fetches again, while Kafka's truncates to that end",
        fields: &[".log", ".hw", ".flushing", ".message.offset"],
        applies: is_follower_past_the_end,
    },
    Limit {
        name: "cleared-elr-stays-indexed",
        reason: "the model removes an uncleanly restarted broker from the ELR with one record, \
                 while Kafka repeats it for each change of the minimum ISR that had cleared the \
                 broker from the ELR, which only raises the epochs",
        fields: &["controller.image.partition_epoch", "controller.image.leader_epoch", "discarded"],
        applies: |action, history| {
            let Action::Restart { broker } = action else { return false };
            let in_elr = |observed: &Observation| observed.controller.image.elr.contains(&broker);
            let cleared_it = |(earlier, before): (&Action, _)| {
                matches!(earlier, Action::ChangeMinIsr { .. }) && in_elr(before)
            };
            let mut steps = history.actions.iter().zip(history.observed);
            in_elr(history.now()) && steps.any(cleared_it)
        },
    },
];

/// Whether this step serves or answers the fetch of a follower that has no leader epochs, and whose
/// log is longer than the leader's was when it served that fetch.
fn is_follower_past_the_end(action: Action, history: &History<'_>) -> bool {
    let (follower, leader, served_at) = match action {
        Action::DeliverFetch { from, to, .. } => (from, to, history.actions.len()),
        Action::DeliverFetchAnswer { from: leader, to: follower } => {
            let fetch =
                Action::DeliverFetch { from: follower, to: leader, connection: Connection::Open };
            let served_at = history.actions.iter().rposition(|earlier| *earlier == fetch);
            (follower, leader, served_at.unwrap_or(0))
        }
        _ => return false,
    };
    let BrokerView { log, epochs, .. } = view(history.now(), follower);
    epochs.is_empty() && log.len() > view(&history.observed[served_at], leader).log.len()
}

/// The steps on which the trace and Kafka agree, with the observations before and after each.
struct History<'a> {
    actions: Vec<Action>,
    observed: &'a [Observation],
}

fn view(observed: &Observation, broker: Node) -> &BrokerView {
    &observed.brokers[usize::from(broker) - 1]
}

impl History<'_> {
    fn now(&self) -> &Observation {
        &self.observed[self.actions.len()]
    }

    /// Whether a metadata update cancelled the leader's last proposal at its current partition
    /// epoch (gap X2), and the active controller never responded to that proposal.
    fn lost_a_cancelled_proposal(&self, broker: Node) -> bool {
        let has_proposal = |observed: &Observation| {
            matches!(view(observed, broker).role, Role::Leader { pending: Some(_), .. })
        };
        let now = view(self.now(), broker);
        let Some(last_pending) = self.observed.iter().rposition(has_proposal) else { return false };

        // The action at the index of an observation is the one that was taken from it.
        let was_cancelled =
            matches!(self.actions.get(last_pending), Some(Action::ApplyMetadata { .. }));
        was_cancelled
            && view(&self.observed[last_pending], broker).partition_epoch == now.partition_epoch
            && now.proposed_at.is_none()
            && self.lost_last_request(broker)
    }

    /// Whether this broker's connection to the controller was reset, or it asked an old controller,
    /// since the active controller last received a proposal from it on an open connection.
    fn lost_last_request(&self, broker: Node) -> bool {
        for action in self.actions.iter().rev() {
            match *action {
                Action::Reset { one: CONTROLLER, other: from }
                | Action::AskOldController { from }
                    if from == broker =>
                {
                    return true;
                }
                Action::DeliverAlterPartition { from, connection: Connection::Open }
                    if from == broker =>
                {
                    return false;
                }
                _ => {}
            }
        }
        false
    }
}

/// Returns the known difference between the model and Kafka that explains this mismatch, if any.
pub fn of(trace: &Trace, run: &Run, mismatch: &Mismatch) -> Option<&'static Limit> {
    let Mismatch { step, differences } = mismatch;
    let (last, before) = trace.steps[..*step].split_last()?;
    let actions = before.iter().map(|step| step.action).collect();
    let history = History { actions, observed: &run.observed[..*step] };

    LIMITS.iter().find(|Limit { fields, applies, .. }| {
        let may_differ = |path: &str| fields.iter().any(|field| path.contains(field));
        // Both lists are empty if Kafka rejected the step, and the limit says that it does.
        fields.is_empty() == differences.is_empty()
            && differences.iter().all(|difference| may_differ(&difference.field))
            && applies(last.action, &history)
    })
}

/// Whether random walks skip this step, to avoid two known differences between the model and Kafka:
/// `log-before-metadata` and `unfenced-after-shutdown`.
pub fn is_skipped(state: &State<'_>, action: Action) -> bool {
    is_skipped_in(state, action)
}

pub(crate) fn is_skipped_in(state: &impl Snapshot, action: Action) -> bool {
    match action {
        Action::Flush { broker } | Action::Checkpoint { broker } => {
            state.view_of(broker).role == Role::None
        }
        Action::FenceRunning { broker } => {
            state.image().registered(broker).state == Session::ShuttingDown
        }
        _ => false,
    }
}

/// Whether this step may lead to a known difference between the model and Kafka. A replay compares
/// nothing after such a difference, so the search for covering traces avoids the step if it can.
pub fn may_reach_limit(state: &State<'_>, action: Action) -> bool {
    may_reach_limit_in(state, action)
}

pub(crate) fn may_reach_limit_in(state: &impl Snapshot, action: Action) -> bool {
    match action {
        Action::ClockJump
        | Action::ClockSetback
        | Action::Reset { one: CONTROLLER, .. }
        | Action::AskOldController { .. } => true,
        Action::ChangeMinIsr { .. } => !state.image().elr.is_empty(),
        Action::Crash { broker } | Action::PowerLoss { broker, .. } => {
            state.view_of(broker).log_start > 0
        }
        _ => is_skipped_in(state, action),
    }
}

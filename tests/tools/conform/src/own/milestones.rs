//! The steps that make up replication. A replica that declines them has not been checked.
//!
//! A replica in another program may *decline* an input that it does not implement, which ends the
//! replay of that trace. A *milestone* is a step that any check of replication must reach, such as
//! a commit. The milestones show whether the replays still got far enough to mean something.

use std::collections::BTreeMap;

use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System};
use klog_trace::{Action, BrokerView};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Milestone {
    Replication,
    Commit,
    Acknowledgement,
    Election,
    Recovery,
    Truncation,
}

impl Milestone {
    /// Completes "the replica never".
    pub fn deed(self) -> &'static str {
        match self {
            Self::Replication => "replicated a record",
            Self::Commit => "committed a replicated record",
            Self::Acknowledgement => "acknowledged a replicated record",
            Self::Election => "became leader with records in its log",
            Self::Recovery => "recovered records after a crash or power loss",
            Self::Truncation => "truncated a diverging log",
        }
    }
}

/// Returns each milestone on a path of the model, with the number of steps that it takes.
pub fn along(system: &System, path: &[Action]) -> BTreeMap<Milestone, usize> {
    let mut milestones = BTreeMap::new();
    let mut state = system.initial();
    for (steps, action) in (1..).zip(path) {
        let outcome = system.step(&state, *action);
        if let Some(milestone) = of_last_step(system, &path[..steps], &state, &outcome) {
            milestones.entry(milestone).or_insert(steps);
        }
        state = outcome.row;
    }
    milestones
}

/// The milestone that the last step of `path` reaches, if any. That step leads from `before` to the
/// state `outcome.row`.
fn of_last_step(
    system: &System,
    path: &[Action],
    before: &State<'_>,
    outcome: &Outcome<'_>,
) -> Option<Milestone> {
    let views = |broker| (before.broker(broker), outcome.row.broker(broker));
    // A record that only the leader has can be committed with an ISR of one, which would show
    // nothing about replication.
    let is_replicated = |leader: &BrokerView, offset: u8| {
        let Some(record) = leader.log.get(usize::from(offset)) else { return false };
        let has_it = |broker: &u8| before.broker(*broker).log.contains(record);
        (1..=system.bounds.brokers).filter(has_it).count() > 1
    };

    match *path.last()? {
        Action::DeliverFetchAnswer { to, .. } => {
            let (old, new) = views(to);
            if new.log.len() < old.log.len() {
                return Some(Milestone::Truncation);
            }
            (new.log.len() > old.log.len()).then_some(Milestone::Replication)
        }
        Action::DeliverFetch { to, .. } => {
            let (old, new) = views(to);
            (new.hw > old.hw && is_replicated(old, old.hw)).then_some(Milestone::Commit)
        }
        // In this step the leader responds to its waiting produces. Error code 0 is a success.
        Action::Verdict { broker } => {
            let successes = outcome.answers.iter().filter(|answer| answer.error == 0);
            let mut offsets = successes.filter_map(|answer| answer.offset);
            let is_met = offsets.any(|offset| is_replicated(before.broker(broker), offset));
            is_met.then_some(Milestone::Acknowledgement)
        }
        Action::ApplyMetadata { broker, .. } => {
            let (old, new) = views(broker);
            let is_elected = old.leads().is_none() && new.leads().is_some();
            (is_elected && !new.log.is_empty()).then_some(Milestone::Election)
        }
        Action::Restart { broker: restarted } => {
            let has_failed = path.iter().any(|action| match *action {
                Action::Crash { broker } | Action::PowerLoss { broker, .. } => broker == restarted,
                _ => false,
            });
            (has_failed && !before.broker(restarted).log.is_empty()).then_some(Milestone::Recovery)
        }
        _ => None,
    }
}

//! Decides whether the replicas can get back in sync after a path, if nothing else fails.

use std::collections::BTreeSet;

use klog_trace::ClusterView;
use klog_trace::progress::{Progress, is_settled};
use levelwise::walks::Random;

use super::navigator::Side;

/// The search gives up after this many states.
const MAX_STATES: usize = 2_000;

/// It does not go beyond this partition epoch, which some rules raise until it overflows.
const LAST_EPOCH: u8 = 240;

/// Whether recovery steps can settle a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Settling {
    Possible,
    Impossible,
    /// The search gave up.
    Unknown,
}

/// Searches depth first and in a random order, which soon settles a state if anything does.
pub(super) fn settling<S: Side>(side: &S, state: &S::State, view: &ClusterView) -> Settling {
    let last_leader_epoch = side.bounds().leader_epochs;
    let mut random = Random::new(0, 0);
    let mut seen = BTreeSet::from([side.fingerprint(state)]);
    let mut pending = vec![(state.clone(), view.clone())];
    let mut result = Settling::Impossible;

    while let Some((state, view)) = pending.pop() {
        // The bounds leave out what follows their last leader epoch, so that is no stall.
        let image = &view.controller.image;
        let is_last = last_leader_epoch > 0 && image.leader_epoch >= last_leader_epoch;
        if is_last || is_settled(&view) {
            return Settling::Possible;
        }
        if seen.len() > MAX_STATES || image.partition_epoch >= LAST_EPOCH {
            result = Settling::Unknown;
            continue;
        }

        let mut actions = side.enabled(&state);
        actions.retain(|action| Progress::CanSettle.action_kinds().contains(&action.kind()));
        actions.sort_by_cached_key(|_| random.number());

        // The step's number, 1, does not matter here.
        let successors = actions.into_iter().flat_map(|action| side.take(&state, action, 1));
        let new = successors.filter(|(next, _)| seen.insert(side.fingerprint(next)));
        pending.extend(new.map(|(next, step)| (next, view.after(&step))));
    }
    result
}

#[cfg(test)]
mod tests {
    use klog_show::ending::Ending;
    use klog_trace::Action;
    use klog_trace::bounds::{Bounds, Interleaving};

    use super::*;
    use crate::account::conclusion::Conclusion;
    use crate::paths::link::StepCode;
    use crate::paths::model::ModelSide;
    use crate::paths::navigator::{CachingNavigator, Navigator as _};

    #[test]
    fn a_path_ends_well_only_if_a_way_to_settle_is_found() {
        let path = [Action::Crash { broker: 2 }, Action::Fence { broker: 2 }].map(StepCode::of);
        let after_a_crash = |rules, brokers| {
            let interleaving = Interleaving::Full;
            let bounds = Bounds { brokers, crashes: 1, interleaving, ..Bounds::NOTHING };
            let navigator = CachingNavigator::new(ModelSide::new(rules, "custom", bounds).unwrap());
            (
                navigator.settling(&path),
                Conclusion::of(&navigator, &path, None).ending == Ending::Good,
            )
        };

        assert_eq!(after_a_crash("klog", 5), (Settling::Possible, true));
        assert_eq!(after_a_crash("klog+(joins: false)", 2), (Settling::Impossible, false));
        assert_eq!(after_a_crash("klog+(joins: false)", 5), (Settling::Unknown, false));
    }
}

//! Searches from where the change acts, once the walks have found nothing.
//!
//! Walks reach most cases easily, but can miss a loss there that needs a rare order of steps. A
//! search misses none within its bounds. If it has too many states, it gets walks of its own.

use std::sync::Arc;

use klog_trace::Action;
use levelwise::{Bound, Progress};

use super::batch::Find;
use super::bystanders::search_among;
use super::schedule::Plan;
use super::starts::{Start, Starts};
use super::{Finding, LIVELOCK, Searches, Walked, Walks};
use crate::system::System;
use crate::system::scope::Scope;
use crate::{
    Checks, Engine, Files, Goal, Limits, ModelPanic, Observer, SearchResult, number, search_with,
};

/// The limit of each search, and the number of states after which no other of its kind begins.
const MAX_STATES: u64 = 2_000_000;
const STATES_IN_ALL: u64 = 4_000_000;

/// The same among bystanders, where a scenario is searched in many clusters and roles.
const STATES_AMONG_BYSTANDERS: u64 = 12_000_000;

/// With fewer walks than this, the user wants a quick answer, and no search follows.
const FEWEST_WALKS: u64 = 30_000;

/// The walks that follow a search which has reached its limit.
const BATCHES: usize = 8;
const WALKS_OF_A_BATCH: u64 = 8_000;

impl Walks {
    /// Searches from every start, up to the first find.
    pub(super) fn search_beyond(
        &self,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        if self.count < FEWEST_WALKS {
            return None;
        }

        let Starts { own_size, among_bystanders, enlarged, further, missing } =
            self.starts(walked, limits);
        walked.searches = Searches { skipped: missing, ..Searches::default() };
        walked.bound = limits.reached();

        let kinds = [
            (own_size, self.checks),
            (among_bystanders, Checks::Safety),
            (enlarged, self.checks),
            (further, Checks::Safety),
        ];
        kinds
            .iter()
            .find_map(|(starts, checks)| self.search_each(starts, *checks, settled, limits, walked))
    }

    /// Searches from one start after the other.
    fn search_each(
        &self,
        starts: &[Start],
        checks: Checks,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        let mut spent = 0;
        for start in starts {
            let most = if start.has_bystanders() { STATES_AMONG_BYSTANDERS } else { STATES_IN_ALL };
            if walked.bound.is_some() || spent >= most {
                walked.searches.skipped += 1;
                continue;
            }

            let scope = start.scope.clone();
            let system = self.system(&self.protocol, &scope);
            // One stall is enough.
            let has_stall = walked.finding.as_ref().is_some_and(Finding::is_stall);
            let checks = if has_stall { Checks::Safety } else { checks };
            let watched = Limits { watch: counting_on(walked, limits), ..limits.clone() };
            let found = self.search_from(start, &system, checks, settled, &watched);
            walked.searches.states += found.figures.unique;
            if let Some(find) = self.find_of(&found, &start.way, &system, settled) {
                return Some((scope, find));
            }

            match found.figures.bound {
                None => walked.searches.exhausted += 1,
                Some(Bound::States | Bound::Depth | Bound::Goal) => walked.searches.cut_off += 1,
                bound => walked.bound = bound,
            }
            // A search does not get far in a large cluster, so walks go on there.
            let is_too_large = found.figures.bound == Some(Bound::States);
            spent += if is_too_large { MAX_STATES } else { found.figures.unique };
            if is_too_large && !start.has_bystanders() {
                let plans = plans_along(start, walked.scopes.len());
                if let Some(found) = self.find_in(&plans, settled, limits, walked) {
                    return Some(found);
                }
                walked.bound = limits.reached();
            }
        }
        None
    }

    /// A violated invariant ends the search at once.
    fn search_from(
        &self,
        start: &Start,
        system: &System,
        checks: Checks,
        settled: &[Goal],
        limits: &Limits,
    ) -> SearchResult {
        let mut invariants = self.goals(system);
        invariants.retain(|goal| matches!(goal, Goal::Violate(_)) && !settled.contains(goal));
        let at_once: Vec<(Goal, u64)> = invariants.into_iter().map(|goal| (goal, 0)).collect();
        let later = system.starting_after(&start.way, start.settled_records);
        let later = Arc::new(later.with_limits_after(&at_once));
        let limits = Limits {
            states: Some(limits.states.map_or(MAX_STATES, |given| given.min(MAX_STATES))),
            engine: Engine::Levelwise,
            ..limits.clone()
        };

        if start.has_bystanders() {
            return search_among(&later, start.players, self.only, &limits);
        }
        let found = search_with(&later, self.only, checks, &limits, &Files::default());
        found.expect("only files can fail")
    }

    /// Returns what a search has found, with the whole path.
    fn find_of(
        &self,
        found: &SearchResult,
        way: &[Action],
        system: &System,
        settled: &[Goal],
    ) -> Option<Find> {
        if let Some(ModelPanic { message, path }) = found.figures.panic.clone() {
            let path = way.iter().map(ToString::to_string).chain(path).collect();
            return Some(Find::Panic(ModelPanic { message, path }));
        }

        let path_to =
            |goal| Some([way, found.path(goal).filter(|_| !settled.contains(&goal))?].concat());
        let hit = |goal| Some(Find::Hit { goals: 1 << number(system, goal), path: path_to(goal)? });
        self.goals(system).into_iter().find_map(hit).or_else(|| {
            let cycle = found.rounds.iter().find(|(goal, _)| *goal == LIVELOCK);
            let round_from = cycle.map(|(_, stem)| way.len() + stem + 1);
            Some(Find::Livelock { path: path_to(LIVELOCK)?, round_from })
        })
    }
}

/// Reports the walks as `generated`, and the states of all searches so far as `unique`.
fn counting_on(walked: &Walked, limits: &Limits) -> Observer {
    let (walks, states, watch) = (walked.reach.walks, walked.searches.states, limits.watch.clone());
    Observer::by(move |now| {
        watch.each()(&Progress { generated: walks, unique: states + now.unique, ..*now });
    })
}

fn plans_along(start: &Start, first_batch: usize) -> Vec<Plan> {
    let plan = |batch| Plan {
        batch,
        scope: start.scope.clone(),
        target: start.target,
        script: start.way.clone(),
        walks: WALKS_OF_A_BATCH,
    };
    (first_batch..first_batch + BATCHES).map(plan).collect()
}

#[cfg(test)]
mod tests {
    use klog_model::Protocol;
    use klog_trace::bounds::{Bounds, Interleaving};
    use klog_trace::progress::Progress;

    use super::*;
    use crate::scenario::by_name;
    use crate::walks::shorten::replayed;
    use crate::walks::tests::walks;

    const CAN_SETTLE: Goal = Goal::Lose(Progress::CanSettle);

    /// Searches a cluster in which no follower joins the ISR again.
    fn search_without_joins(bounds: Bounds, settled: &[Goal]) -> (System, Option<Find>) {
        let protocol = Protocol::plain().with_own("never", |rules| {
            rules.joins = Arc::new(|_, _| false);
        });
        let walks = Walks { checks: Checks::Progress, ..walks(protocol, 0) };
        let start = Start::initial(None, bounds.into());
        let system = walks.system(&walks.protocol, &start.scope);
        let found = walks.search_each(
            &[start],
            Checks::Progress,
            settled,
            &Limits::default(),
            &mut Walked::default(),
        );
        (system, found.map(|(_, find)| find))
    }

    #[test]
    fn a_stall_is_reported_even_if_it_is_too_large_for_a_walk_to_confirm() {
        // With full interleaving, the fetches of four brokers never come to rest.
        let cluster = Bounds { brokers: 4, interleaving: Interleaving::Full, ..Bounds::NOTHING };
        let (system, find) =
            search_without_joins(Bounds { records: 0, crashes: 1, ..cluster }, &[]);
        let Some(Find::Hit { goals, path }) = find else { panic!("{find:?}") };
        assert_eq!(goals, 1 << number(&system, CAN_SETTLE));
        assert_eq!(replayed(&system, CAN_SETTLE, &path), None);
    }

    #[test]
    fn a_livelock_is_reported_although_walks_cannot_see_one() {
        let bounds = by_name("one-crash").unwrap().bounds;
        let (system, find) =
            search_without_joins(bounds, &[CAN_SETTLE, Goal::Lose(Progress::Served)]);
        let Some(Find::Livelock { path, round_from: Some(first) }) = find else {
            panic!("{find:?}")
        };

        // The steps from the first of the cycle on lead back to the state before them.
        let after = |steps: &[Action]| {
            steps.iter().fold(system.initial(), |state, step| system.successor(&state, *step)).row()
        };
        assert!(first <= path.len());
        assert_eq!(after(&path[..first - 1]), after(&path));
    }
}

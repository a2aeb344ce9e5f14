//! Searches from beyond a threshold, once the walks have found nothing.
//!
//! Walks reach most cases easily, but can miss a loss there that needs a rare order of steps. The
//! scenario that exposes a known fault has such an order, and is small. So the cluster follows a
//! lead to the case and comes to rest, and that scenario is then searched from there.
//! If it has too many states there, it gets walks of its own.
//!
//! A rule that counts brokers may be harmless in the first cluster in which it acts. So the
//! scenario is also searched in every larger one, with [bystanders](super::bystanders).
//!
//! A change may also need so many failures to act that the searches of any two end there. So those
//! failures are searched together with each further one.

use std::collections::BTreeSet;
use std::sync::Arc;

use klog_trace::Action;
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use levelwise::Bound;
use levelwise::walks::{Random, without_one, without_runs};

use super::aim::{Exposing, Gauge};
use super::batch::{Batch, Find, LONGEST};
use super::bystanders::search_among;
use super::leads::{self, Lead};
use super::schedule::Plan;
use super::stalls::come_to_rest;
use super::{Finding, LIVELOCK, Searches, Walked, Walks};
use crate::system::System;
use crate::system::cursor::Cursor;
use crate::system::scope::Scope;
use crate::{
    Checks, Engine, Files, Goal, Limits, ModelPanic, Observer, SearchResult, number, search_with,
};

/// The limit of each search, and the number of states after which no further one of its kind begins.
const MAX_STATES: u64 = 2_000_000;
const STATES_IN_ALL: u64 = 4_000_000;

/// With fewer walks than this, the user wants a quick answer, and no search follows.
const FEWEST_WALKS: u64 = 30_000;

/// How many walks look for a case within a scenario.
const WALKS_TO_MEET: u64 = 1_000;

/// The walks that follow a search which has reached its limit.
const BATCHES: usize = 8;
const WALKS_OF_A_BATCH: u64 = 8_000;

/// How many leads are tried in each cluster.
const LEADS_TRIED: usize = 20;

/// Where a search begins.
#[derive(Clone)]
struct Start {
    target: Option<usize>,
    scope: Scope,
    /// The steps that lead there.
    way: Vec<Action>,
    /// The number of brokers that are no bystanders.
    players: Node,
}

impl Walks {
    /// Searches each exposing scenario from each case, the largest first, up to the first find.
    pub(super) fn search_beyond(
        &self,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        if self.count < FEWEST_WALKS {
            return None;
        }

        walked.searches = Searches::default();
        let mut among_bystanders = Vec::new();
        let mut whole = Vec::new();

        for case in (0..self.aim.cases.len()).rev() {
            for known in self.aim.exposing.iter().filter(|known| !self.covers(known, case)) {
                let start_in = |cluster| match limits.reached() {
                    None => self.start(case, known, &cluster, &walked.leads),
                    Some(_) => None,
                };
                let own = &known.scope.bounds;
                let Some(first) = self.clusters_like(own).into_iter().find_map(start_in) else {
                    walked.searches.skipped += u64::from(walked.reach.met.contains(&case));
                    continue;
                };

                let size = |bounds: &Bounds| (bounds.brokers, bounds.min_isr);
                let larger = self.larger_clusters(own).filter(|cluster| {
                    self.aim.counts_brokers
                        && cluster.brokers >= first.scope.bounds.brokers
                        && size(cluster) != size(&first.scope.bounds)
                });
                let starts = [first.clone()].into_iter().chain(larger.filter_map(start_in));
                among_bystanders.extend(starts.filter(Start::has_bystanders));
                whole.push(Start { players: first.scope.bounds.brokers, ..first });
            }
        }
        walked.bound = limits.reached();

        // Every scenario gets its small clusters before any gets a large one.
        among_bystanders.sort_by_key(|start| start.scope.bounds.brokers);
        let kinds = [
            (among_bystanders, Checks::Safety),
            (whole, self.checks),
            (self.with_a_further_failure(&walked.leads), Checks::Safety),
        ];
        kinds
            .iter()
            .find_map(|(starts, checks)| self.search_each(starts, *checks, settled, limits, walked))
    }

    /// Returns the initial state with the fewest failures that have led to each target, once for
    /// each further kind of failure and each min ISR.
    fn with_a_further_failure(&self, leads: &[Lead]) -> Vec<Start> {
        let Some(ceiling) = &self.aim.ceiling else { return Vec::new() };
        let mut starts: Vec<Start> = Vec::new();

        for target in BTreeSet::from_iter(leads.iter().map(|lead| lead.target)) {
            let Some(lead) = leads::plainest(leads, target) else { continue };
            let players = lead.scope.bounds.brokers;
            let of_size = self.scopes.iter().filter(|scope| scope.bounds.brokers == players);
            let min_isrs = BTreeSet::from_iter(of_size.map(|scope| scope.bounds.min_isr));

            for bounds in lead.with_a_further_failure(ceiling) {
                for &min_isr in &min_isrs {
                    let scope = lead.scope.rebounded(Bounds { min_isr, ..bounds.clone() });
                    let scope = Scope { wrong_disks: scope.wrong_disks.map(|_| 0), ..scope };
                    if starts.iter().all(|known| known.scope != scope) {
                        starts.push(Start { target, scope, way: Vec::new(), players });
                    }
                }
            }
        }
        starts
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
            if walked.bound.is_some() || spent >= STATES_IN_ALL {
                walked.searches.skipped += 1;
                continue;
            }

            let scope = start.scope.clone();
            let system = self.system(&self.protocol, &scope);
            // One stall is enough.
            let has_stall = walked.finding.as_ref().is_some_and(Finding::is_stall);
            let checks = if has_stall { Checks::Safety } else { checks };
            let found = self.search_from(start, &system, checks, settled, limits);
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

    /// Whether a scenario needs no later start for this case. If the case needs a number above 1,
    /// the scenario may meet it only when its records and failures are used up.
    fn covers(&self, known: &Exposing, case: usize) -> bool {
        let is_small = self.aim.cases[case].size <= 1 && !self.aim.counts_brokers;
        is_small
            && known.scope.bounds.brokers <= known.brokers
            && self.is_met_within(case, &known.scope)
    }

    fn is_met_within(&self, case: usize, scope: &Scope) -> bool {
        let system = self.aiming_at(case, scope);
        let mut batch = Batch::new(&system, 0, LONGEST, Random::new(self.seed, 0));
        batch.run(&[], WALKS_TO_MEET, &|| true);
        batch.best.is_some_and(|best| best.distance == 0)
    }

    fn aiming_at(&self, case: usize, scope: &Scope) -> System {
        let gauge = Arc::new(Gauge::new(&self.aim, Some(case)));
        self.system(&self.protocol, scope).gauged(&self.aim, &gauge)
    }

    /// Finds steps that meet a case in this cluster, and then bring it to rest. The scope leaves
    /// the scenario its records and failures after those steps.
    fn start(
        &self,
        case: usize,
        known: &Exposing,
        cluster: &Bounds,
        leads: &[Lead],
    ) -> Option<Start> {
        let ceiling = self.aim.ceiling.as_ref()?;
        let scenario = &known.scope;
        let players = known.brokers;

        // If another cluster is all that the case needs, it needs no lead.
        let resized = scenario.rebounded(cluster.clone());
        let is_other = *cluster != scenario.bounds || cluster.brokers > players;
        if is_other && self.is_met_within(case, &resized) {
            return Some(Start { target: Some(case), scope: resized, way: Vec::new(), players });
        }

        let mut leads: Vec<&Lead> = leads.iter().filter(|lead| lead.meets(case)).collect();
        leads.sort_by_key(|lead| {
            (lead.scope.bounds.brokers.abs_diff(cluster.brokers), lead.path.len())
        });
        let room_for = |lead: &Lead| scenario.rebounded(lead.before(cluster, ceiling));
        let mut tried = leads.iter().take(LEADS_TRIED);
        let (scope, way) = tried.find_map(|lead| self.follow(case, lead, &room_for))?;
        Some(Start { target: Some(case), scope, way, players })
    }

    /// Returns these bounds, and then the same with each number of brokers and min ISR that walks
    /// have, since a case may need those. The smallest come first.
    fn clusters_like(&self, own: &Bounds) -> Vec<Bounds> {
        let walked = self.scopes.iter().map(|scope| &scope.bounds);
        let mut clusters: Vec<Bounds> = walked
            .chain([own])
            .filter(|bounds| bounds.brokers >= own.brokers)
            .map(|&Bounds { brokers, min_isr, .. }| Bounds { brokers, min_isr, ..own.clone() })
            .chain(self.larger_clusters(own))
            .collect();
        clusters.sort_by_key(|bounds| {
            (bounds.brokers, bounds.min_isr.abs_diff(own.min_isr), bounds.min_isr)
        });
        clusters.dedup();
        clusters
    }

    /// Adds brokers to these bounds. A scenario can depend on the min ISR, or on how many brokers
    /// may leave the ISR before it is too small. So one cluster of each size keeps each of those.
    fn larger_clusters<'a>(&'a self, own: &'a Bounds) -> impl Iterator<Item = Bounds> {
        let most = self.aim.ceiling.as_ref().unwrap_or(own);
        (own.brokers + 1..=most.brokers).flat_map(move |brokers| {
            let raised = (own.min_isr + brokers - own.brokers).min(most.min_isr);
            let min_isrs = BTreeSet::from([own.min_isr, raised]).into_iter();
            min_isrs.map(move |min_isr| Bounds { brokers, min_isr, ..own.clone() })
        })
    }

    /// Follows a lead to its case, with the room that it needs, and lets the cluster come to rest.
    fn follow(
        &self,
        case: usize,
        lead: &Lead,
        room_for: &dyn Fn(&Lead) -> Scope,
    ) -> Option<(Scope, Vec<Action>)> {
        // A needless failure could leave the cluster unfit for the scenario.
        let path = shortest_way(&self.aiming_at(case, &room_for(lead)), &lead.path)?;
        let lead = Lead { path, ..lead.clone() };

        let scope = room_for(&lead);
        let system = self.aiming_at(case, &scope);
        let mut cursor = Cursor::new(&system);
        let mut way = follow_to_target(&mut cursor, &lead.path)?;
        way.extend(come_to_rest(&mut cursor, &mut Random::new(self.seed, 0)));
        Some((scope, way))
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
        let later = Arc::new(system.starting_after(&start.way).with_limits_after(&at_once));
        let limits = Limits {
            states: Some(limits.states.map_or(MAX_STATES, |given| given.min(MAX_STATES))),
            engine: Engine::Levelwise,
            watch: Observer::default(),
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
            let round_from = cycle.map(|(_, stem)| way.len() + stem);
            Some(Find::Livelock { path: path_to(LIVELOCK)?, round_from })
        })
    }
}

impl Start {
    fn has_bystanders(&self) -> bool {
        self.players < self.scope.bounds.brokers
    }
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

/// Leaves out every step of a script that is not needed to get on the target.
fn shortest_way(system: &System, script: &[Action]) -> Option<Vec<Action>> {
    let mut cursor = Cursor::new(system);
    let start = system.initial();
    let mut follow = |script: &[Action]| {
        cursor.go_to(&start);
        follow_to_target(&mut cursor, script)
    };

    let mut way = without_runs(follow(script)?, &mut follow);
    while let Some(shorter) = without_one(&way, &mut follow) {
        way = shorter;
    }
    Some(way)
}

/// Takes the steps of a script that are enabled. Returns them, once one is on the target.
fn follow_to_target(cursor: &mut Cursor<'_>, script: &[Action]) -> Option<Vec<Action>> {
    let mut way = Vec::new();
    for taken in script.iter().filter_map(|action| cursor.take_if_enabled(*action, 0)) {
        way.push(taken.action);
        if taken.sighting.is_on_target() {
            return Some(way);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use klog_model::Protocol;
    use klog_trace::bounds::Interleaving;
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
        let start =
            Start { target: None, players: bounds.brokers, scope: bounds.into(), way: vec![] };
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
        let (_, find) = search_without_joins(bounds, &[CAN_SETTLE, Goal::Lose(Progress::Served)]);
        assert!(matches!(find, Some(Find::Livelock { .. })), "{find:?}");
    }
}

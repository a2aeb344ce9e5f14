//! Searches from beyond a threshold, once the walks have found nothing.
//!
//! Walks reach most cases easily, but can miss a loss there that needs a rare order of steps. The
//! scenario that exposes a known fault has such an order, and is small. So the cluster follows a
//! lead to the case and comes to rest, and that scenario is then searched from there.
//! If it has too many states there, it gets walks of its own.

use std::sync::Arc;

use klog_trace::Action;
use klog_trace::bounds::Bounds;
use levelwise::Bound;
use levelwise::walks::{Random, without_one, without_runs};

use super::aim::Gauge;
use super::batch::{Batch, Find, LONGEST};
use super::leads::Lead;
use super::schedule::{Plan, limit_reached};
use super::shorten::replayed;
use super::stalls::come_to_rest;
use super::{Walked, Walks};
use crate::system::System;
use crate::system::cursor::Cursor;
use crate::system::scope::Scope;
use crate::{Engine, Files, Goal, Limits, ModelPanic, Observer, number, search_with};

/// The limit of each search, and the number of states after which no further one begins.
const MAX_STATES: u64 = 2_000_000;
const STATES_IN_ALL: u64 = 4_000_000;

/// How many walks look for a case within a scenario.
const WALKS_TO_MEET: u64 = 1_000;

/// The walks that follow a search which has reached its limit.
const BATCHES: usize = 8;
const WALKS_OF_A_BATCH: u64 = 8_000;

/// How many leads are tried in each cluster.
const LEADS_TRIED: usize = 20;

impl Walks {
    /// Searches each exposing scenario from each case, the largest first, up to the first find.
    pub(super) fn search_beyond(
        &self,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        let ceiling = self.aim.ceiling.as_ref()?;
        for case in (0..self.aim.cases.len()).rev() {
            for scenario in self.aim.exposing.iter().filter(|known| !self.covers(known, case)) {
                let Some((scope, way)) = self.way_to(case, scenario, ceiling, &walked.leads) else {
                    continue;
                };
                let earlier = walked.searched;
                if let Some(find) = self.search_after(&scope, &way, settled, limits, walked) {
                    return Some((scope, find));
                }

                // A search does not get far in a large cluster, so walks go on there.
                if walked.searched - earlier >= MAX_STATES {
                    let plans = plans_along(&way, case, &scope, walked.scopes.len());
                    if let Some(found) = self.find_in(&plans, settled, limits, walked) {
                        return Some(found);
                    }
                    walked.bound = limit_reached(limits);
                }
                if walked.bound.is_some() || walked.searched >= STATES_IN_ALL {
                    return None;
                }
            }
        }
        None
    }

    /// Whether a scenario needs no later start for this case. If the case needs a number above 1,
    /// the scenario may meet it only when its records and failures are used up.
    fn covers(&self, scenario: &Scope, case: usize) -> bool {
        self.aim.cases[case].size <= 1 && self.is_met_within(case, scenario)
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

    /// Finds steps that meet a case in a cluster like the scenario's, and then bring it to rest.
    /// The scope that is returned leaves the scenario its records and failures after those steps.
    fn way_to(
        &self,
        case: usize,
        scenario: &Scope,
        ceiling: &Bounds,
        leads: &[Lead],
    ) -> Option<(Scope, Vec<Action>)> {
        let mut leads: Vec<&Lead> = leads.iter().filter(|lead| lead.meets(case)).collect();
        self.clusters_like(&scenario.bounds).into_iter().find_map(|cluster| {
            // If another cluster is all that the case needs, it needs no lead.
            let resized = scenario.rebounded(cluster.clone());
            if cluster != scenario.bounds && self.is_met_within(case, &resized) {
                return Some((resized, Vec::new()));
            }

            leads.sort_by_key(|lead| {
                (lead.scope.bounds.brokers.abs_diff(cluster.brokers), lead.path.len())
            });
            let room_for = |lead: &Lead| scenario.rebounded(lead.before(&cluster, ceiling));
            leads.iter().take(LEADS_TRIED).find_map(|lead| self.follow(case, lead, &room_for))
        })
    }

    /// Returns these bounds, and then the same with each number of brokers and min ISR that walks
    /// have, since a case may need those. The smallest come first.
    fn clusters_like(&self, own: &Bounds) -> Vec<Bounds> {
        let walked = self.scopes.iter().map(|scope| &scope.bounds);
        let mut clusters: Vec<Bounds> = walked
            .chain([own])
            .filter(|bounds| bounds.brokers >= own.brokers)
            .map(|&Bounds { brokers, min_isr, .. }| Bounds { brokers, min_isr, ..own.clone() })
            .collect();
        clusters.sort_by_key(|bounds| {
            (bounds.brokers, bounds.min_isr.abs_diff(own.min_isr), bounds.min_isr)
        });
        clusters.dedup();
        clusters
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

    fn search_after(
        &self,
        scope: &Scope,
        way: &[Action],
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<Find> {
        let system = self.system(&self.protocol, scope);
        let mut goals = self.goals(&system);
        goals.retain(|goal| !settled.contains(goal));

        // A violated invariant ends the search at once.
        let invariants = goals.iter().filter(|goal| matches!(goal, Goal::Violate(_)));
        let at_once: Vec<(Goal, u64)> = invariants.map(|goal| (*goal, 0)).collect();
        let later = Arc::new(system.starting_after(way).with_limits_after(&at_once));
        let limits = Limits {
            states: Some(limits.states.map_or(MAX_STATES, |given| given.min(MAX_STATES))),
            engine: Engine::Levelwise,
            watch: Observer::default(),
            ..limits.clone()
        };
        let found = search_with(&later, self.only, self.checks, &limits, &Files::default());
        let found = found.expect("only files can fail");

        walked.searched += found.figures.unique;
        if let Some(panic) = found.figures.panic {
            let path = way.iter().map(ToString::to_string).chain(panic.path).collect();
            return Some(Find::Panic(ModelPanic { path, ..panic }));
        }
        let is_planned = |bound| matches!(bound, Bound::States | Bound::Depth | Bound::Goal);
        walked.bound = found.figures.bound.filter(|bound| !is_planned(*bound));

        goals.into_iter().find_map(|goal| {
            let path = replayed(&system, goal, &[way, found.path(goal)?].concat())?;
            Some(Find::Hit { goals: 1 << number(&system, goal), path })
        })
    }
}

fn plans_along(way: &[Action], case: usize, scope: &Scope, first_batch: usize) -> Vec<Plan> {
    let plan = |batch| Plan {
        batch,
        scope: scope.clone(),
        target: Some(case),
        script: way.to_vec(),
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

//! Chooses where the searches after the walks begin.
//!
//! The scenario that exposes a known fault has a rare order of steps, and is small. So the cluster
//! follows a lead to a case and comes to rest, and that scenario begins there.
//!
//! A lead may not fit that scenario, and a rule that counts brokers may be harmless in the first
//! cluster in which it acts. So the scenario also begins in *healthy* clusters, which get the
//! case's records and epochs without any failure. The larger ones have
//! [bystanders](super::bystanders).
//!
//! A rule may act only while a fact is below some number, which the scenario's own steps would
//! pass. Then healthy clusters also begin a little short of the case.
//!
//! A change may need so many failures to act that the searches of any two end there. So those
//! failures are also combined with each further one.

use std::collections::BTreeSet;
use std::sync::Arc;

use klog_model::rules::Knowledge;
use klog_trace::Action;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Interleaving};
use levelwise::walks::{Random, without_one, without_runs};

use super::aim::{Exposing, Gauge, ON_TARGET, WITHOUT_EFFECT};
use super::batch::{Batch, LONGEST};
use super::growth::Growth;
use super::leads::{self, Lead};
use super::stalls::come_to_rest;
use super::{Walked, Walks};
use crate::Limits;
use crate::system::System;
use crate::system::cursor::Cursor;
use crate::system::scope::Scope;

/// How many walks look for a case within a scenario.
const WALKS_TO_MEET: u64 = 1_000;

/// How many leads are tried in each cluster.
const LEADS_TRIED: usize = 20;

/// Where a search begins.
#[derive(Clone)]
pub struct Start {
    pub target: Option<usize>,
    pub scope: Scope,
    /// The steps that lead there.
    pub way: Vec<Action>,
    /// The number of brokers that are no bystanders.
    pub players: Node,
    /// How many records were committed calmly on the way. Retries and deletions among them would
    /// multiply the scenario's states, so the search has none.
    pub settled_records: u8,
}

impl Start {
    /// The initial state, with every broker playing.
    pub fn initial(target: Option<usize>, scope: Scope) -> Self {
        Self { target, players: scope.bounds.brokers, scope, way: Vec::new(), settled_records: 0 }
    }

    pub fn has_bystanders(&self) -> bool {
        self.players < self.scope.bounds.brokers
    }

    fn without_bystanders(&self) -> Self {
        Self { players: self.scope.bounds.brokers, ..self.clone() }
    }

    /// Adds this start to a list, unless another case has led to the same search.
    fn add_to(self, starts: &mut Vec<Self>) {
        let is_same = |known: &Self| {
            known.scope == self.scope && known.way == self.way && known.players == self.players
        };
        if !starts.iter().any(is_same) {
            starts.push(self);
        }
    }
}

/// The smallest cluster in which a case occurs.
#[derive(Clone, Copy)]
struct Origin {
    case: usize,
    brokers: Node,
    growth: Growth,
}

/// The starts of each kind of search.
#[derive(Default)]
pub struct Starts {
    /// Exposing scenarios with their own number of brokers.
    pub own_size: Vec<Start>,
    /// Exposing scenarios in a larger cluster.
    pub among_bystanders: Vec<Start>,
    /// The smallest of those with every broker playing, if a case needs a larger cluster.
    pub enlarged: Vec<Start>,
    /// The failures of a lead, and a further one.
    pub further: Vec<Start>,
    /// How often a case that was met got no start, because its lead is too large or it has none.
    pub missing: u64,
}

impl Starts {
    /// Adds the starts that a scenario has in clusters of growing size.
    fn add(&mut self, known: &Exposing, starts_of: impl Fn(&Exposing) -> Vec<Start>) {
        let mut all = starts_of(known);
        match all.first() {
            Some(start) if start.has_bystanders() => {
                start.without_bystanders().add_to(&mut self.enlarged);
            }
            Some(start) => start.clone().add_to(&mut self.own_size),
            None => {}
        }

        if known.scope.bounds.interleaving == Interleaving::Full {
            all = starts_of(&with_merged_steps(known));
        }
        for start in all.into_iter().filter(Start::has_bystanders) {
            start.add_to(&mut self.among_bystanders);
        }
    }
}

impl Walks {
    /// Leads each exposing scenario to each case, the largest first.
    pub(super) fn starts(&self, walked: &Walked, limits: &Limits) -> Starts {
        let mut starts = Starts::default();
        for case in (0..self.aim.cases.len()).rev() {
            for known in &self.aim.exposing {
                starts.add(known, |known| {
                    Vec::from_iter(self.after_lead(case, known, &walked.leads, limits))
                });
            }

            let Some(origin) = self.origin(case, &walked.leads) else {
                if walked.reach.met.contains(&case) {
                    starts.missing += self.aim.exposing.len() as u64;
                }
                continue;
            };
            for growth in self.growths(&origin) {
                for known in &self.aim.exposing {
                    starts.add(known, |known| self.healthy(&Origin { growth, ..origin }, known));
                }
            }
        }

        // The states may not suffice for all. So every scenario gets its small clusters before any
        // gets a large one, and those in which the change is seen to act come first.
        let turn = |start: &Start| (start.scope.bounds.brokers, self.distance_from(start, limits));
        for kind in [&mut starts.own_size, &mut starts.among_bystanders, &mut starts.enlarged] {
            kind.sort_by_cached_key(turn);
        }

        self.add_further_failures(&walked.leads, &mut starts);
        starts
    }

    /// Finds the least that must happen before a rule is asked about the facts of a case. The
    /// answer need not have an effect there, since that can be as rare as the loss.
    fn origin(&self, case: usize, leads: &[Lead]) -> Option<Origin> {
        let reaching = leads.iter().filter(|lead| lead.comes_within(case, WITHOUT_EFFECT));
        let lead = reaching.min_by_key(|lead| (lead.scope.bounds.brokers, lead.path.len()))?;

        let system = self.aiming_at(case, &lead.scope);
        let way = shortest_way(&system, &lead.path, WITHOUT_EFFECT);
        let mut cursor = Cursor::new(&system);
        follow_to(&mut cursor, way.as_ref().unwrap_or(&lead.path), WITHOUT_EFFECT);
        Some(Origin { case, brokers: lead.scope.bounds.brokers, growth: Growth::of(cursor.here()) })
    }

    /// Returns the growths that lead to a case, or to just short of it.
    fn growths(&self, origin: &Origin) -> Vec<Growth> {
        let mut growths = vec![origin.growth];
        if self.aim.cases[origin.case].has_upper_limit() {
            growths.extend(origin.growth.run_ups());
        }

        // The brokers that the rule names may need any role in the scenario.
        if self.protocol.rules().reads(Knowledge::Id) {
            let in_each_role = |growth: Growth| (1..=origin.brokers).map(move |n| growth.led_by(n));
            growths = growths.into_iter().flat_map(in_each_role).collect();
        }
        growths
    }

    /// Returns the start in the smallest cluster in which a lead can be followed to the case.
    fn after_lead(
        &self,
        case: usize,
        known: &Exposing,
        leads: &[Lead],
        limits: &Limits,
    ) -> Option<Start> {
        if self.covers(known, case) {
            return None;
        }
        let clusters = self.clusters_like(&known.scope.bounds).into_iter();
        clusters
            .take_while(|_| limits.reached().is_none())
            .find_map(|cluster| self.start(case, known, &cluster, leads))
    }

    /// Adds the initial state with the fewest failures that have led to each target, once for each
    /// further kind of failure and each min ISR.
    fn add_further_failures(&self, leads: &[Lead], starts: &mut Starts) {
        let Some(ceiling) = &self.aim.ceiling else { return };

        for target in BTreeSet::from_iter(leads.iter().map(|lead| lead.target)) {
            // The searches of any two failures add one to a single failure.
            let lead = leads::plainest(leads, target).filter(|lead| lead.failures() > 1);
            let Some(lead) = lead else { continue };
            if lead.is_too_large_for_a_search() {
                starts.missing += 1;
                continue;
            }

            let players = lead.scope.bounds.brokers;
            let of_size = self.scopes.iter().filter(|scope| scope.bounds.brokers == players);
            let min_isrs = BTreeSet::from_iter(of_size.map(|scope| scope.bounds.min_isr));

            for bounds in lead.with_a_further_failure(ceiling) {
                for &min_isr in &min_isrs {
                    let scope = lead.scope.rebounded(Bounds { min_isr, ..bounds.clone() });
                    let scope = Scope { wrong_disks: scope.wrong_disks.map(|_| 0), ..scope };
                    Start::initial(target, scope).add_to(&mut starts.further);
                }
            }
        }
    }

    /// Whether a scenario needs no lead to this case. If the case needs a number above 1,
    /// the scenario may meet it only when its records and failures are used up.
    fn covers(&self, known: &Exposing, case: usize) -> bool {
        let is_small = self.aim.cases[case].size <= 1 && !self.aim.counts_brokers;
        is_small
            && known.scope.bounds.brokers <= known.brokers
            && self.is_met_within(case, &known.scope)
    }

    fn is_met_within(&self, case: usize, scope: &Scope) -> bool {
        self.nearest_in(&self.aiming_at(case, scope), &|| true) == Some(ON_TARGET)
    }

    /// How near a few walks from a start come to its case. All other facts count as equally far.
    fn distance_from(&self, start: &Start, limits: &Limits) -> u32 {
        const FAR: u32 = WITHOUT_EFFECT + 1;

        let gauge = Arc::new(Gauge::new(&self.aim, start.target));
        let system = self.system(&self.protocol, &start.scope);
        let later = system.starting_after(&start.way, start.settled_records);
        let later = later.noting_deviations().gauged(&self.aim, &gauge);
        self.nearest_in(&later, &|| limits.reached().is_none()).unwrap_or(FAR).min(FAR)
    }

    /// How near a few walks come to the target of a gauged system.
    fn nearest_in(&self, system: &System, goes_on: &dyn Fn() -> bool) -> Option<u32> {
        let mut batch = Batch::new(system, 0, LONGEST, Random::new(self.seed, 0));
        batch.run(&[], WALKS_TO_MEET, goes_on);
        batch.best.map(|best| best.distance)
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
            return Some(Start { players, ..Start::initial(Some(case), resized) });
        }

        let mut leads: Vec<&Lead> =
            leads.iter().filter(|lead| lead.comes_within(case, ON_TARGET)).collect();
        leads.sort_by_key(|lead| {
            (lead.scope.bounds.brokers.abs_diff(cluster.brokers), lead.path.len())
        });
        let room_for =
            |lead: &Lead| scenario.rebounded(leads::room_after(&lead.path, cluster, ceiling));
        let mut tried = leads.iter().take(LEADS_TRIED);
        let (scope, way) = tried.find_map(|lead| self.follow(case, lead, &room_for))?;
        Some(Start { way, players, ..Start::initial(Some(case), scope) })
    }

    /// Returns a healthy start in the smallest cluster that has enough brokers for the case, and in
    /// each larger one if the rule counts brokers.
    fn healthy(&self, origin: &Origin, known: &Exposing) -> Vec<Start> {
        let Some(ceiling) = &self.aim.ceiling else { return Vec::new() };
        let own = &known.scope.bounds;
        let script = origin.growth.script(own);

        let start_in = |cluster: Bounds| {
            let scope = known.scope.rebounded(leads::room_after(&script, &cluster, ceiling));
            let way = calmly(&self.system(&self.protocol, &scope), &script);
            let settled_records = scope.bounds.records.saturating_sub(own.records);
            Start { target: Some(origin.case), scope, way, players: known.brokers, settled_records }
        };
        let clusters = [own.clone()].into_iter().chain(self.larger_clusters(own));
        clusters
            .filter(|cluster| cluster.brokers >= origin.brokers)
            .take(if self.aim.counts_brokers { usize::MAX } else { 1 })
            // The scenario itself is searched anyway.
            .filter(|cluster| cluster != own || !script.is_empty())
            .map(start_in)
            .collect()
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
        let path = shortest_way(&self.aiming_at(case, &room_for(lead)), &lead.path, ON_TARGET)?;
        let lead = Lead { path, ..lead.clone() };

        let scope = room_for(&lead);
        let system = self.aiming_at(case, &scope);
        let mut cursor = Cursor::new(&system);
        let mut way = follow_to(&mut cursor, &lead.path, ON_TARGET)?;
        way.extend(come_to_rest(&mut cursor, &mut Random::new(self.seed, 0)));
        Some((scope, way))
    }
}

/// With full interleaving a bystander's fetches never rest, so no other broker would get a turn.
fn with_merged_steps(known: &Exposing) -> Exposing {
    let mut known = known.clone();
    known.scope.bounds.interleaving = Interleaving::Merged;
    known
}

/// Takes the steps of a script that are enabled, and lets the cluster come to rest after each.
fn calmly(system: &System, script: &[Action]) -> Vec<Action> {
    let mut cursor = Cursor::new(system);
    let mut way = Vec::new();
    for action in script {
        way.extend(cursor.take_if_enabled(*action, 0).map(|taken| taken.action));
        way.extend(come_to_rest(&mut cursor, &mut Random::new(0, 0)));
    }
    way
}

/// Leaves out every step of a script that is not needed to get this near to the target.
fn shortest_way(system: &System, script: &[Action], distance: u32) -> Option<Vec<Action>> {
    let mut cursor = Cursor::new(system);
    let start = system.initial();
    let mut follow = |script: &[Action]| {
        cursor.go_to(&start);
        follow_to(&mut cursor, script, distance)
    };

    let mut way = without_runs(follow(script)?, &mut follow);
    while let Some(shorter) = without_one(&way, &mut follow) {
        way = shorter;
    }
    Some(way)
}

/// Takes the steps of a script that are enabled. Returns them, once one is this near to the target.
fn follow_to(cursor: &mut Cursor<'_>, script: &[Action], distance: u32) -> Option<Vec<Action>> {
    let mut way = Vec::new();
    for taken in script.iter().filter_map(|action| cursor.take_if_enabled(*action, 0)) {
        way.push(taken.action);
        if taken.sighting.distance.is_some_and(|reached| reached <= distance) {
            return Some(way);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use klog_model::Protocol;
    use klog_model::fault::Fault;

    use super::*;
    use crate::scenario::by_name;
    use crate::walks::aim::{Aim, Case};
    use crate::walks::bystanders::search_among;
    use crate::walks::tests::walks;

    /// Returns walks that aim at one case of a rule that counts brokers, and their starts.
    fn starts_after(path: Vec<Action>, bounds: &Bounds) -> (Walks, Starts) {
        let scope = Scope::from(bounds.clone());
        let case = Case { rule: "joins", regions: vec![], example: String::new(), size: 2 };
        let aim = Aim {
            cases: [case].into(),
            counts_brokers: true,
            ceiling: Some(Bounds { brokers: 4, ..bounds.clone() }.with_budgets(|_| 9)),
            exposing: vec![Exposing { scope: scope.clone(), brokers: bounds.brokers }],
            ..Aim::default()
        };
        let walks = Walks { aim, ..walks(Protocol::klog_with(&[Fault::TruncateToHw]), 0) };

        let leads = vec![Lead { target: Some(0), distance: 0, scope, path }];
        let starts = walks.starts(&Walked { leads, ..Walked::default() }, &Limits::default());
        (walks, starts)
    }

    #[test]
    fn bystanders_leave_the_others_a_turn_under_full_interleaving() {
        let bounds = by_name("one-crash").unwrap().bounds;
        let (walks, starts) =
            starts_after(vec![], &Bounds { interleaving: Interleaving::Full, ..bounds });

        let start = &starts.among_bystanders[0];
        let system = walks.system(&walks.protocol, &start.scope).starting_after(&start.way, 0);
        let found = search_among(&system, start.players, None, &Limits::default());
        assert!(found.figures.unique > 100, "{:?}", found.figures);
    }

    #[test]
    fn a_case_with_too_many_failures_for_a_search_counts_as_missing() {
        let bounds = by_name("one-crash").unwrap().bounds;
        let after = |moves| starts_after(vec![Action::Move { to: 2 }; moves], &bounds).1;

        assert_eq!((after(3).further.is_empty(), after(3).missing), (false, 0));
        assert_eq!((after(4).further.is_empty(), after(4).missing), (true, 1));
    }
}

//! Chooses where the searches after the walks begin.
//!
//! The scenario that exposes a known fault has a rare order of steps, and is small. So the cluster
//! follows a lead to a case and comes to rest, and that scenario begins there.
//!
//! A lead may not fit that scenario, and a rule that counts brokers may be harmless in the first
//! cluster in which it acts. Then the scenario begins in *healthy* clusters of each size, which get
//! the lead's records and epochs without its failures. They have [bystanders](super::bystanders).
//!
//! A rule may act only while a fact equals a number, which the lead has passed by the time it comes
//! to rest. So a healthy cluster also begins with each number of records that the case names.
//!
//! A change may need so many failures to act that the searches of any two end there. So those
//! failures are also combined with each further one.

use std::collections::BTreeSet;
use std::sync::Arc;

use klog_model::broker::leo;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::{Acks, Action, BrokerView};
use levelwise::walks::{Random, without_one, without_runs};

use super::aim::{Exposing, Gauge};
use super::batch::{Batch, LONGEST};
use super::leads::{self, Lead};
use super::stalls::come_to_rest;
use super::{Walked, Walks};
use crate::Limits;
use crate::system::System;
use crate::system::cursor::Cursor;
use crate::system::scope::Scope;
use crate::system::state::{State, StateExt as _};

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
}

impl Start {
    pub fn has_bystanders(&self) -> bool {
        self.players < self.scope.bounds.brokers
    }

    fn without_bystanders(&self) -> Self {
        Self { players: self.scope.bounds.brokers, ..self.clone() }
    }
}

/// How much of a lead's cluster a healthy one gets.
#[derive(Clone, Copy)]
enum Growth {
    Whole,
    FewerRecords(u8),
    OnlyRecords(u8),
}

/// The starts of each kind of search.
#[derive(Default)]
pub struct Starts {
    /// Exposing scenarios in a larger cluster.
    pub among_bystanders: Vec<Start>,
    /// Exposing scenarios in which every broker plays.
    pub whole: Vec<Start>,
    /// The failures of a lead, and a further one.
    pub further: Vec<Start>,
    /// How often a case that was met got no start, because its lead is too large or it has none.
    pub missing: u64,
}

impl Walks {
    /// Leads each exposing scenario to each case, the largest first.
    pub(super) fn starts(&self, walked: &Walked, limits: &Limits) -> Starts {
        let mut starts = Starts::default();
        for case in (0..self.aim.cases.len()).rev() {
            for known in &self.aim.exposing {
                let mut all = self.starts_of(case, known, &walked.leads, limits);
                if all.first().is_some_and(Vec::is_empty) && walked.reach.met.contains(&case) {
                    starts.missing += 1;
                }
                let smallest = all.iter().filter_map(|clusters| clusters.first());
                starts.whole.extend(smallest.map(Start::without_bystanders));

                if known.scope.bounds.interleaving == Interleaving::Full {
                    all = self.starts_of(case, &with_merged_steps(known), &walked.leads, limits);
                }
                starts
                    .among_bystanders
                    .extend(all.into_iter().flatten().filter(Start::has_bystanders));
            }
        }

        // Every scenario gets its small clusters before any gets a large one.
        starts.among_bystanders.sort_by_key(|start| start.scope.bounds.brokers);

        self.add_further_failures(&walked.leads, &mut starts);
        starts
    }

    /// Returns the starts with the lead's records, and then those with fewer. Each list begins with
    /// its smallest cluster.
    fn starts_of(
        &self,
        case: usize,
        known: &Exposing,
        leads: &[Lead],
        limits: &Limits,
    ) -> Vec<Vec<Start>> {
        let healthy = |growth| self.healthy(case, known, leads, growth);
        let named = self.aim.cases[case].numbers.iter().filter_map(|n| u8::try_from(*n).ok());
        let growths = named.flat_map(|n| [Growth::OnlyRecords(n), Growth::FewerRecords(n)]);
        let mut with_fewer: Vec<Vec<Start>> = growths.map(healthy).collect();
        with_fewer.retain(|starts| !starts.is_empty());
        with_fewer.dedup_by(|one, other| one[0].way == other[0].way);
        if self.covers(known, case) {
            return with_fewer;
        }

        let clusters = self.clusters_like(&known.scope.bounds).into_iter();
        let first = clusters
            .take_while(|_| limits.reached().is_none())
            .find_map(|cluster| self.start(case, known, &cluster, leads));

        let needs_others = self.aim.counts_brokers || first.is_none();
        let others = if needs_others { healthy(Growth::Whole) } else { vec![] };
        [first.into_iter().chain(others).collect()].into_iter().chain(with_fewer).collect()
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
                    if starts.further.iter().all(|known| known.scope != scope) {
                        starts.further.push(Start { target, scope, way: Vec::new(), players });
                    }
                }
            }
        }
    }

    /// Whether a scenario needs no lead to this case. If the case needs a number above 1,
    /// the scenario may meet it only when its records and failures are used up.
    fn covers(&self, known: &Exposing, case: usize) -> bool {
        let is_small = self.aim.cases[case].size() <= 1 && !self.aim.counts_brokers;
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

    /// Returns a healthy start in each cluster that has enough brokers for the case.
    fn healthy(&self, case: usize, known: &Exposing, leads: &[Lead], growth: Growth) -> Vec<Start> {
        let meeting = leads.iter().filter(|lead| lead.meets(case));
        let lead = meeting.min_by_key(|lead| (lead.scope.bounds.brokers, lead.path.len()));
        let Some((lead, ceiling)) = lead.zip(self.aim.ceiling.as_ref()) else { return Vec::new() };

        let system = self.aiming_at(case, &lead.scope);
        let mut cursor = Cursor::new(&system);
        follow_to_target(&mut cursor, &lead.path);
        let longest = highest(cursor.here(), leo);
        let own = &known.scope.bounds;
        let path = match growth {
            Growth::Whole => growth_to(cursor.here(), longest, own),
            Growth::FewerRecords(n) if (1..longest).contains(&n) => {
                growth_to(cursor.here(), n, own)
            }
            Growth::OnlyRecords(n) if (1..=longest).contains(&n) => writes(n, own),
            _ => return Vec::new(),
        };
        let growth = Lead { path, ..lead.clone() };

        let start_in = |cluster: Bounds| {
            let scope = known.scope.rebounded(growth.before(&cluster, ceiling));
            let way = calmly(&self.system(&self.protocol, &scope), &growth.path);
            Start { target: Some(case), scope, way, players: known.brokers }
        };
        let clusters = [own.clone()].into_iter().chain(self.larger_clusters(own));
        let fewest = lead.scope.bounds.brokers;
        let mut starts: Vec<Start> =
            clusters.filter(|cluster| cluster.brokers >= fewest).map(start_in).collect();
        starts.truncate(if self.aim.counts_brokers { usize::MAX } else { 1 });
        starts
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
}

/// With full interleaving a bystander's fetches never rest, so no other broker would get a turn.
fn with_merged_steps(known: &Exposing) -> Exposing {
    let mut known = known.clone();
    known.scope.bounds.interleaving = Interleaving::Merged;
    known
}

/// Returns the writes, the deletion, the moves and the checkpoint that give a new cluster the
/// leader, the epoch and the first records of this state.
fn growth_to(state: &State<'_>, records: u8, cluster: &Bounds) -> Vec<Action> {
    let image = &state.controller().image;
    let log_start = highest(state, |broker| broker.log_start).min(records);

    // An idempotent producer can go on only if its last record is left.
    let keeps_one = cluster.sends > 0 && log_start == records && records > 0;
    let mut script = writes(records + u8::from(keeps_one), cluster);
    if log_start > 0 {
        script.push(Action::DeleteRecords { broker: 1, to: log_start });
    }

    // The leadership goes back and forth, until both the epoch and the leader are reached.
    let leader = image.leader.unwrap_or(1);
    let (mut leads, mut epoch) = (1, 0);
    while leads != leader || epoch < image.leader_epoch {
        leads = if leads == 1 { leader.max(2) } else { 1 };
        epoch += 1;
        script.push(Action::Move { to: leads });
    }

    if highest(state, |broker| broker.hw_checkpoint) > 0 {
        script.push(Action::Checkpoint { broker: leader });
    }
    script
}

fn writes(records: u8, cluster: &Bounds) -> Vec<Action> {
    let write = |value| match cluster.sends {
        0 => Action::Produce { broker: 1, acks: *cluster.acks.last().unwrap_or(&Acks::All) },
        _ => Action::Send { broker: 1, value },
    };
    (1..=records).map(write).collect()
}

fn highest(state: &State<'_>, fact: fn(&BrokerView) -> u8) -> u8 {
    let brokers = (1..=state.actors() as Node - 2).map(|n| state.broker(n));
    brokers.map(fact).max().unwrap_or(0)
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
    use klog_model::fault::Fault;

    use super::*;
    use crate::scenario::by_name;
    use crate::walks::aim::{Aim, Case};
    use crate::walks::bystanders::search_among;
    use crate::walks::tests::walks;

    /// Returns walks that aim at one case of a rule that counts brokers, and their starts.
    fn starts_after(path: Vec<Action>, bounds: &Bounds) -> (Walks, Starts) {
        let scope = Scope::from(bounds.clone());
        let case =
            Case { rule: "joins", regions: vec![], example: String::new(), numbers: [2].into() };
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
        let system = walks.system(&walks.protocol, &start.scope).starting_after(&start.way);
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

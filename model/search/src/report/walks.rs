//! The report of random walks, which has the same form as that of a search.

use std::time::Instant;

use klog_trace::ActionKind;
use klog_trace::bounds::Bounds;
use levelwise::Bound;

use crate::job::{self, Job};
use crate::report::{Cutoff, Outcome, Report, Row, Unmet, WalkFigures};
use crate::system::scope::Scope;
use crate::walks::aim::Aim;
use crate::walks::{Finding, Reach, Walked, Walks, can_reach, needed_by};
use crate::{Goal, Limits, Statistics};

/// The scenario in the report of walks through several clusters.
pub const SCENARIO: &str = "walks";

/// Takes the walks. If they have several clusters, the report has the bounds that its finding
/// needs, or else those of the largest cluster.
#[expect(clippy::disallowed_methods, reason = "it measures how long a run takes")]
pub fn run(scenario: &str, walks: &Walks, limits: &Limits) -> Report {
    let started = Instant::now();
    let walked = walks.take(limits);
    // A limit may have ended the walks before their first batch.
    let used_scopes = if walked.scopes.is_empty() { &walks.scopes[..1] } else { &walked.scopes };

    let scope = match (&walks.scopes[..], &walked.finding) {
        ([only], _) => only.clone(),
        (_, Some(finding)) => needed_by_all(finding),
        (_, None) => used_scopes.iter().max_by_key(|scope| size(scope)).expect("a cluster").clone(),
    };
    let mut goals = walks.goals_in(&scope);
    let found = walked.finding.iter().flat_map(|finding| &finding.paths);
    goals.extend(found.map(|(goal, _)| *goal).filter(|goal| !can_reach(*goal)));
    let rows = goals.into_iter().map(|goal| row(goal, &walked)).collect();
    let subject = job::subject(&Job::new(scenario, walks.protocol.clone(), scope));

    // Walks count the kinds of action, but not the guards that reject a request.
    let names = (ActionKind::NAMES, &[][..]);
    let mut report = Report::new(subject, statistics(&walked), names, rows, started);
    report.walks = Some(figures(walks, &walked, used_scopes));
    // Walks never exhaust a state space, so the report always names a bound. Walks that seek every
    // property end at a goal only if they have found a violation.
    report.bounded_by = Some(match walked.bound {
        None => Cutoff::Walks,
        Some(Bound::Goal) if walks.only.is_none() => Cutoff::Violation,
        Some(bound) => bound.into(),
    });
    report
}

/// A cluster with wrong disks comes last, because fewer properties apply to it.
fn size(scope: &Scope) -> impl Ord {
    let Bounds { brokers, min_isr, records, .. } = scope.bounds;
    (scope.wrong_disks.unwrap_or(0) == 0, brokers, min_isr, scope.failures, records)
}

/// Returns the finding's cluster with only the failures that one of its paths needs.
fn needed_by_all(Finding { scope, paths, .. }: &Finding) -> Scope {
    let each: Vec<Scope> = paths.iter().map(|(_, path)| needed_by(scope, path)).collect();
    let most = |kind| each.iter().map(|needed| needed.bounds.budget(kind)).max().unwrap_or(0);
    scope.rebounded(scope.bounds.with_budgets(most))
}

fn row(goal: Goal, walked: &Walked) -> Row {
    let (id, kind) = goal.row();
    let mut paths = walked.finding.iter().flat_map(|finding| &finding.paths);
    let path = paths.find(|(hit, _)| *hit == goal).map(|(_, path)| path);
    // Walks never show that a property holds.
    let is_settled = false;
    Row {
        id,
        kind,
        expression: None,
        result: Outcome::of(kind, path.is_some(), is_settled),
        expected: None,
        expected_steps: None,
        steps: path.map(Vec::len),
        round_from: path.and(walked.finding.as_ref()).and_then(|finding| finding.round_from),
        trace: None,
        told: path.map(|path| path.iter().map(ToString::to_string).collect()),
        path: path.cloned(),
    }
}

fn statistics(Walked { reach, panic, .. }: &Walked) -> Statistics {
    Statistics {
        unique: 0,
        generated: reach.steps(),
        depth: reach.longest as u64 + 1,
        bound: Some(Bound::States),
        left: None,
        panic: panic.clone(),
        actions: reach.actions.clone(),
        refused: Vec::new(),
        memo: None,
        bytes: None,
        spilled: 0,
        resumed: 0,
        disk: None,
        trouble: None,
    }
}

fn figures(walks: &Walks, walked: &Walked, used: &[Scope]) -> WalkFigures {
    let most = |size: fn(&Bounds) -> u8| used.iter().map(|scope| size(&scope.bounds)).max();
    let can_act = !walks.aim.is_complete || !walks.aim.cases.is_empty();
    WalkFigures {
        seed: walks.seed,
        walks: walked.reach.walks,
        committing: walked.reach.committing,
        excused: walked.reach.excused,
        acted: Some(walked.reach.acted).filter(|steps| can_act || *steps > 0),
        searches: walked.searches,
        unmet: unmet(&walks.aim, &walked.reach),
        brokers: most(|bounds| bounds.brokers).unwrap_or(0),
        min_isr: most(Bounds::effective_min_isr).unwrap_or(0),
        records: most(|bounds| bounds.records).unwrap_or(0),
        failures: walked.reach.failures,
        leader_epoch: walked.reach.leader_epoch,
        shared: walked.shared.iter().map(|goal| goal.row().0).collect(),
    }
}

/// Lists the cases that have not occurred.
fn unmet(aim: &Aim, reach: &Reach) -> Vec<Unmet> {
    let cases = aim.cases.iter().enumerate();
    let unmet = cases.filter(|(number, _)| !reach.met.contains(number));
    unmet.map(|(_, case)| Unmet { rule: case.rule, facts: case.example.clone() }).collect()
}

/// Whether these are walks that were all taken, found nothing, and are not vacuous.
pub fn is_fruitless(report: &Report) -> bool {
    let has_path = report.properties.iter().any(|row| row.path.is_some());
    report.bounded_by == Some(Cutoff::Walks) && !has_path && report.unreached.is_empty()
}

//! The standard and deep suites: their runs, and the expected result of each.
//!
//! A *cluster* such as `(3, 1, 2)` gives the numbers of brokers, records and failures.

pub mod run;

use klog_model::Protocol;
use klog_model::fault::{Detection, Fault};
use klog_trace::action::Node;
use klog_trace::bounds::Bounds;
use klog_trace::property::Property;
use klog_trace::witness::Witness;

use klog_search::job::Method;
use klog_search::report::{Expectation, Job};
use klog_search::scenario::{self, Scenario, Suite, by_name};
use klog_search::system::scope::Scope;
use klog_search::{Checks, Goal};

/// One run of a suite, with its expected violations. Every other property that the run checks must
/// hold in the whole state space, or up to the depth limit if `levels` is set.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct SuiteRun {
    pub scenario: &'static str,
    pub protocol: Protocol,
    /// The expected violations, each with the number of steps in its shortest counterexample.
    pub violated: Vec<(Goal, usize)>,
    /// If set, the run searches only for this goal, and stops at the first violation.
    pub only: Option<Goal>,
    /// Whether to check progress too.
    pub asked: Checks,
    /// Whether to apply symmetry reduction.
    pub symmetry: bool,
    /// The depth limit; the initial state is level 1.
    pub levels: Option<u32>,
}

impl SuiteRun {
    /// The job to run, with its expectation.
    pub fn job(&self) -> Job {
        let scenario = by_name(self.scenario).expect("the suite names scenarios that exist");
        let job = Job::new(self.scenario, self.protocol.clone(), scenario.scope());
        let witnesses = if self.protocol.is_correct() { scenario.witnesses } else { Vec::new() };
        let only_id = self.only.map(|goal| {
            let (id, _) = goal.row();
            id
        });
        let expected = expecting(self.violated.clone(), self.only, witnesses);
        job.only(only_id).asked(self.asked).symmetry(self.symmetry).expected(Some(expected))
    }
}

fn expecting(
    violated: Vec<(Goal, usize)>,
    only: Option<Goal>,
    witnesses: Vec<Witness>,
) -> Expectation {
    Expectation { violated, only, witnesses }
}

/// Returns the result that the suite expects of this run. If the suite lacks the run and the rules
/// are correct, every property is expected to hold. Returns `None` for custom rules or bounds,
/// and for a fault that the safeguards may mask.
pub fn expectation(name: &str, protocol: &Protocol, bounds: &Bounds) -> Option<Expectation> {
    let may_mask_fault = protocol.rule_set().has_safeguards() && !protocol.is_correct();
    if !protocol.own.is_empty() || may_mask_fault {
        return None;
    }

    let scenario = by_name(name).filter(|scenario| scenario.bounds == *bounds)?;
    // A run counts as the same even if its protocol has the former rules in addition.
    let faults = |protocol: &Protocol| protocol.without_former_rules().faults;
    let is_same =
        |run: &&SuiteRun| run.scenario == name && faults(&run.protocol) == faults(protocol);
    let listed = suite().iter().find(is_same).and_then(|run| run.job().expected);
    if listed.is_none() && protocol.is_correct() {
        return Some(expecting(Vec::new(), None, scenario.witnesses));
    }
    listed
}

/// Lists the standard suite: each Kafka version, `klog` in every standard scenario, then each
/// fault. The expected lengths are exact, since breadth-first search finds shortest paths.
pub fn suite() -> Vec<SuiteRun> {
    let mut rows = ladder();
    let klog = scenario::standard().into_iter();
    rows.extend(klog.map(|scenario| of_klog(&scenario, Checks::Progress)));
    rows.extend(Fault::ALL.iter().flat_map(|fault| of_fault(*fault)));
    rows
}

/// The clusters in which the standard suite and a sweep search every combination of failures, as
/// (brokers, records, failures), fewest failures first.
pub const ANY_FAILURES: [(Node, u8, u8); 3] = [(2, 2, 1), (3, 1, 1), (2, 2, 2)];

/// The clusters in which the deep suite searches every combination of failures.
pub const DEEP_FAILURES: [(Node, u8, u8); 2] = [(2, 2, 3), (3, 2, 2)];

/// Lists the searches of `check --suite ci`: the [`suite`], the [`ANY_FAILURES`] under `klog`, any
/// two failures of the standard topic, a wrong disk, and the violation that `plain-isr` has.
pub fn standard() -> Vec<Job> {
    // The correct rules are searched with symmetry reduction, even for progress. That reduction
    // erases values, which changes no step, and can only make the target of a progress property
    // harder to reach. So a property that holds with the reduction also holds without it.
    let named = suite().into_iter().map(|run| run.job().symmetry(run.protocol.is_correct()));

    // A cluster needs no search of its own if one of the same size has more failures.
    let clusters = ANY_FAILURES.into_iter().filter(|cluster| !is_covered(*cluster));
    let wrong_disk = of_klog(&by_name("wrong-disk").expect("it exists"), Checks::Safety);
    let others = [wrong_disk.job().symmetry(true), stale_truncation()];
    let any_failure_jobs = clusters.flat_map(any_failures).chain(standard_topic());
    named.chain(any_failure_jobs.map(|job| job.method(Method::Symbolic))).chain(others).collect()
}

/// Lists the searches for any two failures with three brokers, min ISR 2 and one record.
pub fn standard_topic() -> impl Iterator<Item = Job> {
    any_failures((3, 1, 2)).into_iter().filter(|job| job.bounds.min_isr == 2)
}

/// Lists the searches for every combination of failures in a cluster, under `klog`.
pub fn any_failures((brokers, records, failures): (Node, u8, u8)) -> Vec<Job> {
    let job = |scope: Scope| {
        let expected = expecting(Vec::new(), None, vec![Witness::Acknowledged]);
        Job::new(scope.name(), Protocol::klog(), scope).symmetry(true).expected(Some(expected))
    };
    Scope::usual(brokers, records, failures).into_iter().map(job).collect()
}

/// The search in which `plain-isr` lets a late fetch response truncate the last copy of a record.
fn stale_truncation() -> Job {
    let scenario = by_name(scenario::STALE_TRUNCATION).expect("it exists");
    let goal = Goal::Violate(Property::NoStaleTruncation);
    let shortest_path = 14;
    let expected = expecting(vec![(goal, shortest_path)], Some(goal), Vec::new());
    let job = Job::new(scenario.name, Protocol::plain(), scenario.bounds);
    let (id, _) = goal.row();
    job.only(Some(id)).symmetry(true).expected(Some(expected))
}

/// Whether a cluster of the same size has more failures.
fn is_covered((brokers, records, failures): (Node, u8, u8)) -> bool {
    ANY_FAILURES.iter().any(|&(other_brokers, other_records, other_failures)| {
        other_brokers == brokers && other_records == records && other_failures > failures
    })
}

/// The large scenarios under the correct rules. They check safety only, because the state graph
/// that progress needs does not fit in memory.
pub fn deep() -> Vec<SuiteRun> {
    let row = |scenario: Scenario| match scenario.suite {
        Suite::Deep => Some(of_klog(&scenario, Checks::Safety)),
        Suite::DeepTo(level) => {
            let levels = Some(level);
            Some(SuiteRun { symmetry: true, levels, ..of_klog(&scenario, Checks::Safety) })
        }
        Suite::Ci | Suite::None => None,
    };
    scenario::scenarios().into_iter().filter_map(row).collect()
}

fn of_klog(scenario: &Scenario, asked: Checks) -> SuiteRun {
    SuiteRun {
        scenario: scenario.name,
        protocol: Protocol::klog(),
        violated: Vec::new(),
        only: None,
        asked,
        symmetry: false,
        levels: None,
    }
}

/// Returns a run for each milestone among Kafka's releases, in a scenario in which it fails.
fn ladder() -> Vec<SuiteRun> {
    use Property::{CandidatesComplete, CommittedSurvives, IsrSound, LogsMatch};
    let version = |name, scenario, property, steps| SuiteRun {
        scenario,
        protocol: Protocol::by_name(name).expect("a version in the ladder"),
        violated: vec![(Goal::Violate(property), steps)],
        only: Some(Goal::Violate(property)),
        asked: Checks::Safety,
        symmetry: false,
        levels: None,
    };
    vec![
        // Each row has a release, a scenario, the property that is violated there, and the length
        // of the shortest counterexample.
        version("kafka-0.10", "one-crash", CommittedSurvives, 9),
        version("kafka-0.10", "both-lose-power", LogsMatch, 9),
        version("kafka-0.11", "fast-failover", LogsMatch, 16),
        version("kafka-2.0", "zombie", CandidatesComplete, 15),
        version("kafka-2.1", "power-loss", CommittedSurvives, 7),
        version("kafka-2.7", "fenced", IsrSound, 4),
        version("kafka-3.7", "last-replica", CommittedSurvives, 12),
        version("kafka-4.x", "min-isr", CandidatesComplete, 4),
    ]
}

/// Returns the faults that replace this rule, alone or with others.
pub fn faults_of_rule(rule: &str) -> Vec<Fault> {
    let replaces = |fault: &Fault| fault.info().lines.iter().any(|(name, _)| *name == rule);
    Fault::ALL.iter().copied().filter(replaces).collect()
}

/// The runs that verify a fault's [`Detection`].
#[deny(clippy::wildcard_enum_match_arm)]
pub fn of_fault(fault: Fault) -> Vec<SuiteRun> {
    let row = |scenario, faults: &[Fault], violated: Option<(Goal, usize)>| SuiteRun {
        scenario,
        protocol: Protocol::klog_with(faults),
        violated: violated.into_iter().collect(),
        only: violated.map(|(goal, _)| goal),
        asked: Checks::Safety,
        symmetry: false,
        levels: None,
    };
    match fault.info().caught {
        Detection::By(scenario, goal, steps) => vec![row(scenario, &[fault], Some((goal, steps)))],
        Detection::With(other, scenario, goal, steps) => {
            vec![row(scenario, &[fault, other], Some((goal, steps)))]
        }
        Detection::Never(scenarios, _) => {
            let row = |scenario: &&'static str| SuiteRun {
                asked: Checks::Progress,
                ..row(scenario, &[fault], None)
            };
            scenarios.iter().map(row).collect()
        }
    }
}

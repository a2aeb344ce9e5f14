//! A sweep checks changed rules in one scenario after another, cheapest first, until a committed
//! record is lost.
//!
//! `check run` also searches every combination of failures: any one failure before the scenarios,
//! and any two after them.
//!
//! Other violations do not stop the sweep, because a loss is more informative. They are reported if
//! no scenario loses a record.
//!
//! A bad rule can satisfy every property, for example by rejecting all writes. So writes must still
//! succeed in every scenario where they did before. The change must also cause no new loss, even
//! after failures that the durability guarantee does not cover.

use klog_model::open::protocol::Protocol;
use klog_model::open::protocol::fault::Fault;
use klog_model::open::protocol::rules::{RuleInfo, Rules};
use klog_model::open::search::report::{self, Job, Outcome, Report, Row, RunBounds};
use klog_model::open::search::scenario::{self, Scenario};
use klog_model::open::search::{Checks, Files, Goal, Limits, Observer};
use klog_model::open::studies::suite::{self, SuiteRun};
use klog_model::open::system::scope::Scope;
use klog_trace::open::Acks;
use klog_trace::open::property::Kind;
use klog_trace::open::property::Property;
use klog_trace::open::property::Property::CommittedSurvives;
use klog_trace::open::witness::Witness::Acknowledged;
use levelwise::ResumeError;

use crate::refusal;

/// The first scenario of every sweep, and the one that `check run` searches if no rule is changed.
pub const DEFAULT_SCENARIO: &str = "one-crash";

/// The state count of each search in the standard suite. A test keeps the counts current.
const STATE_COUNTS: &str = include_str!("../state-counts.csv");

/// The assumed size of a search that `STATE_COUNTS` does not list.
const UNKNOWN_STATES: u64 = 150_000;

/// Runs one search. The caller adds what it needs, such as files or a status line.
pub type Search<'a> = dyn FnMut(&Job, &Limits) -> Result<Report, ResumeError> + 'a;

/// The protocol and the checks of a sweep.
#[derive(Clone, Debug)]
pub struct Sweep {
    pub protocol: Protocol,
    /// Check only this property or witness, and stop when it is violated or witnessed.
    pub only: Option<&'static str>,
    /// Whether to check the progress properties too.
    pub checks: Checks,
    /// Whether to reduce by symmetry where that is sound.
    pub symmetry: bool,
}

/// One search of a sweep.
#[derive(Clone, Debug)]
pub struct Stage {
    name: String,
    scope: Scope,
    /// Whether a write with acks=all must succeed.
    writes: bool,
    /// An estimate of the number of states.
    pub size: u64,
}

impl From<Scenario> for Stage {
    fn from(scenario: Scenario) -> Self {
        let (name, writes) = (scenario.name, scenario.witnesses.contains(&Acknowledged));
        Self { name: name.into(), scope: scenario.scope(), writes, size: size(name, "klog") }
    }
}

impl From<Scope> for Stage {
    fn from(scope: Scope) -> Self {
        let free = scope.failures.unwrap_or(0).saturating_sub(scope.reserved().len() as u8);
        // Each further failure multiplies the states by about a hundred.
        let size = 200 * 100_u64.saturating_pow(free.into());
        Self { name: scope.name(), scope, writes: true, size }
    }
}

impl Stage {
    /// Whether the search is too large to check progress, or to look for a second violation.
    fn is_large(&self) -> bool {
        self.scope.failures > Some(1)
    }
}

impl Sweep {
    /// Returns the searches for any one failure, the [`Self::scenarios`], and those for any two.
    pub fn with_any_failures(&self) -> Vec<Stage> {
        let usual = |(brokers, records, failures)| Scope::usual(brokers, records, failures);
        let any = suite::ANY_FAILURES.into_iter().flat_map(usual).map(Stage::from);
        let (large, small): (Vec<_>, Vec<_>) = any.partition(Stage::is_large);
        small
            .into_iter()
            .chain(self.scenarios().into_iter().map(Stage::from))
            .chain(large)
            .collect()
    }

    /// Returns the standard scenarios, plus any that catch a known fault in a changed rule. The
    /// default scenario comes first, then those that catch an injected fault in leader recovery,
    /// then the rest by state count.
    pub fn scenarios(&self) -> Vec<Scenario> {
        let catching = self.catching();
        let added = self.protocol.added();
        let added = added.iter().filter_map(|name| Fault::by_name(name));
        let of_recovery: Vec<_> = added.filter(|fault| fault.is_of_recovery()).collect();
        let is_for_recovery = |scenario: &Scenario| {
            of_recovery.iter().any(|fault| fault.info().caught.scenario() == scenario.name)
        };
        let mut scenarios = [scenario::scenarios(), scenario::with_wrong_disks()].concat();
        scenarios.retain(|it| {
            it.suite == scenario::Suite::Ci || catching.iter().any(|run| run.scenario == it.name)
        });
        scenarios.sort_by_key(|it| {
            (it.name != DEFAULT_SCENARIO, !is_for_recovery(it), size(it.name, "klog"))
        });
        scenarios
    }

    /// Runs the sweep and returns one report per searched scenario. `limits` apply to each search.
    pub fn run(
        &self,
        limits: &Limits,
        search: &mut Search<'_>,
    ) -> Result<Vec<Report>, ResumeError> {
        self.run_in(self.scenarios(), limits, search)
    }

    /// Like [`Self::run`], but searches the given scenarios or stages.
    pub fn run_in(
        &self,
        stages: Vec<impl Into<Stage>>,
        limits: &Limits,
        search: &mut Search<'_>,
    ) -> Result<Vec<Report>, ResumeError> {
        let stages = stages.into_iter().map(Into::into);
        let (large, small): (Vec<Stage>, Vec<Stage>) = stages.partition(Stage::is_large);
        let (mut runs, mut postponed) = (Vec::new(), Vec::new());
        for stage in small {
            // A changed rule can make a small scenario huge. Cap its states, so that it does not
            // delay the other scenarios.
            let cap = 2 * stage.size + 100_000;
            let capped = Some(limits.states.map_or(cap, |limit| limit.min(cap)));
            let report =
                self.search(&stage, &runs, &Limits { states: capped, ..limits.clone() }, search)?;
            if report.bounded_by == Some("states") && capped != limits.states {
                postponed.push((runs.len(), stage));
            }
            let is_last = self.ends_with(&report);
            runs.push(report);
            if is_last {
                return Ok(runs);
            }
        }
        for (at, stage) in postponed {
            if decisive(&runs).is_some() {
                break;
            }
            runs[at] = self.search(&stage, &runs, limits, search)?;
            if self.ends_with(&runs[at]) {
                return Ok(runs);
            }
        }
        for stage in large {
            if decisive(&runs).is_some() || runs.last().is_some_and(|run| self.ends_with(run)) {
                break;
            }
            runs.push(self.search(&stage, &runs, limits, search)?);
        }
        Ok(runs)
    }

    /// Runs one search, and records the expected results in the report.
    fn search(
        &self,
        stage: &Stage,
        earlier: &[Report],
        limits: &Limits,
        search: &mut Search<'_>,
    ) -> Result<Report, ResumeError> {
        let job = self.job(stage, earlier);
        let mut report = search(&job, limits)?;
        let is_explained = hits(&report, CommittedSurvives.id());
        let writes = self.only.is_none() && stage.writes;
        for row in &mut report.properties {
            let is_loss = row.result == Outcome::Witnessed && Property::by_id(row.id).is_some();
            if is_loss && !is_explained && is_unreachable_unchanged(&job, row.id, limits)? {
                row.expected = Some(Outcome::NotFound);
            } else if writes && row.id == Acknowledged.id() {
                row.expected = Some(Outcome::Witnessed);
            }
        }
        Ok(report)
    }

    /// Returns the suite's runs that catch known faults in the changed rules.
    fn catching(&self) -> Vec<SuiteRun> {
        let of_rules = self.protocol.replaced_rules().into_iter().flat_map(suite::faults_of_rule);
        of_rules.chain(self.protocol.faults.iter().copied()).flat_map(suite::of_fault).collect()
    }

    fn job(&self, stage: &Stage, earlier: &[Report]) -> Job {
        // Progress checks are costly, so skip them once a violation has been found. The exception
        // is a scenario that catches a known liveness fault in one of the changed rules.
        let stalls =
            |run: &SuiteRun| run.scenario == stage.name && matches!(run.only, Some(Goal::Lose(_)));
        let is_open = decisive(earlier).is_none() || self.catching().iter().any(stalls);
        let asked = if is_open && !stage.is_large() { self.checks } else { Checks::Safety };
        let needs_graph = match self.only {
            Some(id) => Goal::needs_graph(Goal::of(id), Checks::Safety),
            None => asked == Checks::Progress,
        };
        Job::new(&stage.name, self.protocol.clone(), stage.scope.clone())
            .only(self.only)
            .asked(asked)
            .symmetry(self.symmetry && !needs_graph && self.protocol.asymmetric_rule().is_none())
    }

    fn ends_with(&self, run: &Report) -> bool {
        let cannot_go_on = match &run.panic {
            Some(panic) => refusal::sentence(&panic.message).as_deref() != Some(refusal::ENDLESS),
            None => matches!(run.bounded_by, Some("interruption" | "time" | "disk")),
        };
        let goal = self.only.unwrap_or(CommittedSurvives.id());
        // Some scenarios lose a record even under the correct rules. Such a loss does not end the
        // sweep.
        let is_usual = run.loss().is_some_and(|row| row.id == goal) && new_loss(run).is_none();
        let replaced = self.protocol.replaced_rules().into_iter();
        let changes_recovery = replaced.filter_map(Rules::info).any(RuleInfo::is_of_recovery);
        let gives_up = changes_recovery && hits(run, Property::OneCopySuffices.id());
        cannot_go_on || gives_up || hits(run, goal) && !is_usual
    }
}

/// Whether `witness` is unreachable once the added faults and rules are removed from the protocol.
fn is_unreachable_unchanged(
    job: &Job,
    witness: &'static str,
    limits: &Limits,
) -> Result<bool, ResumeError> {
    let protocol = crate::names::protocol(&job.protocol.name).unwrap_or_else(|_| Protocol::klog());
    let symmetry = protocol.asymmetric_rule().is_none();
    let job = Job::new(&job.scenario, protocol, job.scope()).only(Some(witness)).symmetry(symmetry);
    let limits = Limits { watch: Observer::default(), ..limits.clone() };
    let unchanged = report::run(&job, &limits, &Files::default())?;
    Ok(unchanged.exhausted() && !hits(&unchanged, witness))
}

/// Returns a loss that violates no property, but that occurs only with the changed rules.
pub fn new_loss(run: &Report) -> Option<&Row> {
    run.properties.iter().find(|row| row.result == Outcome::Witnessed && !row.as_expected())
}

/// Whether the scenario has acks=all produces, and none of them can succeed.
pub fn is_vacuous(run: &Report) -> bool {
    let RunBounds::Scenario(bounds) = &run.bounds else { return false };
    let is_missing = |row: &Row| row.id == Acknowledged.id() && row.result == Outcome::NotFound;
    let produces = bounds.records > 0 && bounds.acks.contains(&Acks::All);
    produces && run.exhausted() && run.properties.len() > 1 && run.properties.iter().any(is_missing)
}

/// Returns the run that decides a sweep's verdict: the first one with the most severe kind of
/// result.
pub fn decisive(runs: &[Report]) -> Option<&Report> {
    let kinds: [fn(&Report) -> bool; 5] = [
        |run| hits(run, CommittedSurvives.id()),
        |run| run.violated().any(|row| row.kind == Kind::Always.name()),
        |run| new_loss(run).is_some(),
        |run| run.violated().next().is_some(),
        is_vacuous,
    ];
    kinds.iter().find_map(|is_of_kind| runs.iter().find(|run| is_of_kind(run)))
}

/// Whether a sweep or a suite has chosen this search for any N failures, and not the user.
pub fn is_stage(run: &Report) -> bool {
    run.scope().is_some_and(|scope| scope.name() == run.scenario)
}

/// Whether these are the searches of one `--failures`, rather than of a sweep.
pub fn is_one_question(runs: &[Report]) -> bool {
    runs.iter().all(|run| run.failures.is_some() && !is_stage(run))
}

/// Returns the index of the run whose trace is shown: the [`decisive`] one, or else the one with
/// the shortest loss after any N failures.
pub fn answering(runs: &[Report]) -> Option<usize> {
    let of_failures = runs.iter().filter(|_| is_one_question(runs));
    let losses = of_failures.filter_map(|run| Some((run, run.loss()?.steps?)));
    let shortest = losses.min_by_key(|(_, steps)| *steps).map(|(run, _)| run);
    let shown = decisive(runs).or(shortest)?;
    runs.iter().position(|run| std::ptr::eq(run, shown))
}

/// Whether the run violates this property, or shows this witness.
pub fn hits(run: &Report, id: &str) -> bool {
    let is_hit = |result| matches!(result, Outcome::Violated | Outcome::Witnessed);
    run.properties.iter().any(|row| row.id == id && is_hit(row.result))
}

/// Estimates the state count of this scenario under this protocol, from the standard suite.
pub fn size(scenario: &str, protocol: &str) -> u64 {
    let states = |line: &str| match line.split(',').collect::<Vec<_>>()[..] {
        [of, under, _, unique, ..] if (of, under) == (scenario, protocol) => unique.parse().ok(),
        _ => None,
    };
    STATE_COUNTS.lines().find_map(states).unwrap_or(UNKNOWN_STATES)
}

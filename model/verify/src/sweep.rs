//! A sweep checks changed rules in one scenario after another, cheapest first, until a committed
//! record is lost.
//!
//! `check run` also searches every combination of failures: any one failure before the scenarios,
//! and any two after them. Among the scenarios it takes random walks, which aim at the facts for
//! which the change acts. If the user gives sizes or settings, every search and walk has those.
//!
//! Other violations do not stop the sweep, because a loss is more informative. They are reported if
//! no scenario loses a record.
//!
//! A bad rule can satisfy every property, for example by rejecting all writes. So writes must still
//! succeed in every scenario. The change must also cause no new loss, even after
//! failures that the durability guarantee does not cover. And a change that could act must do so.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use klog_model::fault::Fault;
use klog_model::order::MAX_BROKERS;
use klog_model::rules::{RuleInfo, Rules};
use klog_model::{KLOG, PLAIN, Protocol};
use klog_search::failure::Failure;
use klog_search::job::Method;
use klog_search::report::{self, Cutoff, Job, Outcome, Report, Row, walks};
use klog_search::scenario::{self, Scenario};
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::walks::aim::{Aim, Exposing};
use klog_search::walks::{Sizes, Walks, can_reach, meets_the_change};
use klog_search::{Checks, Files, Goal, Limits, Observer};
use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Budget, Elr};
use klog_trace::property::Kind;
use klog_trace::property::Property::{self, CommittedSurvives};
use levelwise::ResumeError;

use crate::account::cause::violation_after;
use crate::rule::difference;
use crate::suite::{self, SuiteRun};
use crate::{abort, epochs, vacuity};

/// The first scenario of every sweep, and the one that `check run` searches if no rule is changed.
pub const DEFAULT_SCENARIO: &str = "one-crash";

/// The state count of each search in the standard suite. A test keeps the counts current.
const STATE_COUNTS: &str = include_str!("../state-counts.csv");

/// The assumed size of a search that `STATE_COUNTS` does not list.
const UNKNOWN_STATES: u64 = 150_000;

/// The default limit of a search that the user's sizes have made larger than any standard one.
const GROWN_STATES: u64 = 10_000_000;

/// The walks come after this many states, so that a small scenario can give the shortest trace.
const STATES_BEFORE_WALKS: u64 = 1_000_000;

/// The number of walks, which take about a sixth of the time of a sweep that passes.
const WALKS: u64 = 30_000;

/// The rules whose example fails only in another scenario than those of their faults.
const CATCHING_THE_EXAMPLE: [(&str, &str); 4] = [
    ("completion_error", "min-isr"),
    ("drops_uncomparable_log", "retry-deletion"),
    ("member_is_active", "shutdown"),
    ("releases_request", "reassign-twice"),
];

/// The most records, and the highest budget, that the command line accepts.
const MAX_BOUND: u8 = 20;

/// A search of any two failures starts symbolically if it is expected to have this many states.
const SYMBOLIC_STATES: u64 = 1_000_000;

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
    pub name: String,
    pub scope: Scope,
    /// An estimate of the number of states.
    pub size: u64,
    /// The limit on states, unless the user gives one.
    limit: Option<u64>,
    /// Random walks, which then take the place of the search.
    pub walks: Option<Walks>,
}

impl From<Scenario> for Stage {
    fn from(scenario: Scenario) -> Self {
        let name = scenario.name;
        let size = size(name, "klog");
        Self { name: name.into(), scope: scenario.scope(), size, limit: None, walks: None }
    }
}

impl From<Scope> for Stage {
    fn from(scope: Scope) -> Self {
        // A failure that is reserved for a retry or a deletion cannot be of any other kind.
        let free = scope.failures.unwrap_or(0).saturating_sub(scope.reserved().len() as u8);
        // Each further failure multiplies the states by about a hundred.
        let size = 200 * 100_u64.saturating_pow(free.into());
        Self { name: scope.name(), scope, size, limit: None, walks: None }
    }
}

impl Stage {
    pub fn named(name: &str, scope: Scope) -> Self {
        Self { name: name.into(), scope, size: UNKNOWN_STATES, limit: None, walks: None }
    }

    /// Whether the search is too large to check progress, or to look for a second violation.
    pub fn is_large(&self) -> bool {
        self.scope.failures > Some(1) && self.walks.is_none()
    }
}

/// When a stage is searched, the earliest first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    /// Any one failure, and the default scenario.
    First,
    /// A scenario in which the change is known or seen to make a difference.
    Relevant,
    Other,
    /// Any two failures.
    Large,
}

/// Applies the user's sizes and settings to the bounds of a stage.
pub type Resize<'a> = dyn Fn(Bounds) -> Bounds + 'a;

/// Resizes bounds. A cluster that gains a broker has one record, unless the user asks for more.
fn resized(bounds: &Bounds, resize: &Resize<'_>) -> Bounds {
    let gains_a_broker = resize(bounds.clone()).brokers > bounds.brokers;
    let records = if gains_a_broker { 1 } else { bounds.records };
    resize(Bounds { records, ..bounds.clone() })
}

/// Returns the largest sizes and budgets that the user's sizes allow.
pub fn ceiling(resize: &Resize<'_>) -> Bounds {
    let cluster = Bounds { brokers: MAX_BROKERS, min_isr: MAX_BROKERS, ..Bounds::NOTHING };
    resize(Bounds { records: MAX_BOUND, ..cluster }.with_budgets(|_| MAX_BOUND))
}

/// Returns the searches for any one failure, and for any two in a cluster that is small enough.
fn any_failures(resize: &Resize<'_>) -> Vec<Stage> {
    let mut stages = Vec::new();
    // These are the clusters of the standard suite, such as two brokers with two records and any
    // two failures.
    for (brokers, records, failures) in suite::ANY_FAILURES {
        let highest_min_isr = if failures == 1 { brokers } else { 2 };
        for min_isr in 1..=highest_min_isr {
            let acks = vec![Acks::All];
            let usual = Bounds { brokers, min_isr, records, acks, ..Bounds::NOTHING };
            let cluster = resized(&usual, resize);
            let grows = cluster.brokers + cluster.records > brokers + records;
            if grows && failures > 1 {
                continue;
            }

            // Give each kind of failure the whole total as its budget, and then apply the flags.
            let most = resize(Scope::each_kind(&cluster, failures));
            // If the user has chosen a clock, resizing replaces the other one, which is dropped.
            let mut clocks = Scope::CLOCKS.to_vec();
            clocks.retain(|&clock| resize(Bounds { clock, ..cluster.clone() }).clock == clock);
            let stage =
                |scope: Scope| Stage { limit: grows.then_some(GROWN_STATES), ..scope.into() };
            stages.extend(Scope::any(failures, &most, &clocks).into_iter().map(stage));
        }
    }
    stages
}

impl Sweep {
    /// Returns the searches for any one failure, the [`Self::scenarios`] with the walks among them,
    /// and the searches for any two.
    pub fn stages(&self, resize: &Resize<'_>, wrong_disks: Option<u8>) -> Vec<Stage> {
        let (large, small): (Vec<_>, Vec<_>) =
            any_failures(resize).into_iter().partition(Stage::is_large);
        let mut stages: Vec<Stage> = Vec::new();
        for mut stage in small.into_iter().chain(self.resized_scenarios(resize)).chain(large) {
            stage.scope.wrong_disks = stage.scope.wrong_disks.or(wrong_disks);
            // Leave out a stage that has nothing to check. The user's sizes can also make two
            // stages equal.
            if self.has_subject(&stage) && stages.iter().all(|known| known.scope != stage.scope) {
                stages.push(stage);
            }
        }
        self.put_relevant_first(&mut stages);

        // The walks come after the first small searches.
        let mut total = 0;
        let early = stages.iter().take_while(|stage| {
            total += stage.size;
            total < STATES_BEFORE_WALKS && !stage.is_large()
        });
        let position = early.count().max(1);
        if let Some(walks) = self.walks_stage(resize, wrong_disks)
            && !stages.is_empty()
        {
            stages.insert(position, walks);
        }
        stages
    }

    /// Moves the scenarios in which the change makes a difference before the others.
    fn put_relevant_first(&self, stages: &mut [Stage]) {
        let catching = self.catching();
        stages.sort_by_cached_key(|stage| match stage.scope.failures {
            Some(_) if stage.is_large() => Turn::Large,
            Some(_) => Turn::First,
            None if stage.name == DEFAULT_SCENARIO => Turn::First,
            None if catching.iter().any(|run| run.scenario == stage.name) => Turn::Relevant,
            // This takes a few walks, and looks for a step that the changed rules take differently.
            None if meets_the_change(&self.protocol, &stage.scope) => Turn::Relevant,
            None => Turn::Other,
        });
    }

    /// Walks look for violations, and not for witnesses.
    fn walks_stage(&self, resize: &Resize<'_>, wrong_disks: Option<u8>) -> Option<Stage> {
        let goal = self.only.and_then(Goal::of);
        let is_witness = goal.map(Goal::row).is_some_and(|(_, kind)| kind == Kind::Witness);
        if is_witness || !goal.is_none_or(can_reach) {
            return None;
        }

        let drawn = Sizes::BESIDE_SEARCHES.draw(0, resize, &[wrong_disks]);
        // A third of the clusters have the failures that expose the known faults of these rules.
        // They replace no drawn one, because the sizes take turns, and some would never come up.
        let [mut exposing, of_examples] = self.exposing(resize, wrong_disks);
        let mut known = exposing.iter().map(|known| &known.scope).cycle();
        let pairs = drawn.chunks(2).flat_map(|pair| pair.iter().chain(known.next()));
        let mut scopes: Vec<Scope> = pairs.cloned().collect();
        exposing.extend(of_examples);
        scopes.retain(|scope| vacuity::missing_flag(self.only, &self.protocol, scope).is_none());
        // Without the ELR, a power loss breaks the guarantee under any rules.
        let all_scopes = scopes.iter_mut().chain(exposing.iter_mut().map(|known| &mut known.scope));
        for scope in all_scopes.filter(|scope| scope.bounds.elr == Elr::Off) {
            scope.bounds.power_losses = 0;
        }

        let scope = scopes.first()?.clone();
        let unchanged = unchanged(&self.protocol);
        let aim = difference::aim(&self.protocol, &unchanged, Some(ceiling(resize)));
        let aim = Aim { exposing, ..aim };
        // The searches from the initial state seldom reach a 3, and never a large case.
        let count = match aim.cases.iter().max_by_key(|case| case.size) {
            Some(case) if case.is_large() => 8 * WALKS,
            Some(case) if case.size > 2 => 4 * WALKS,
            _ => WALKS,
        };
        let walks = Walks {
            protocol: self.protocol.clone(),
            scopes,
            only: goal,
            checks: self.checks,
            seeks_any_loss: false,
            aim,
            unchanged: Some(unchanged),
            seed: 0,
            count,
        };
        Some(Stage { size: 0, walks: Some(walks), ..Stage::named(walks::SCENARIO, scope) })
    }

    /// Returns the scenarios that catch known faults in the changed rules, and then the further
    /// ones that catch their examples.
    fn exposing(&self, resize: &Resize<'_>, wrong_disks: Option<u8>) -> [Vec<Exposing>; 2] {
        let of_faults: BTreeSet<&str> = self.catching().iter().map(|run| run.scenario).collect();
        let replaced = self.protocol.replaced_rules();
        let further = CATCHING_THE_EXAMPLE
            .iter()
            .filter(|(rule, name)| replaced.contains(rule) && !of_faults.contains(name));
        let of_examples = further.map(|(_, name)| *name).collect();

        let resize_scope = |scope: Scope| {
            let bounds = resized(&scope.bounds, resize);
            let failures = Budget::ALL.into_iter().map(|kind| bounds.budget(kind)).sum();
            let wrong_disks = wrong_disks.or(scope.wrong_disks);
            Scope { bounds, failures: Some(failures), wrong_disks, ..scope }
        };
        [of_faults, of_examples].map(|names| {
            let all = names.into_iter().filter_map(scenario::by_name).map(|scenario| Exposing {
                scope: resize_scope(scenario.scope()),
                brokers: scenario.bounds.brokers,
            });
            all.filter(|known| vacuity::validate(&known.scope).is_ok()).collect()
        })
    }

    /// Returns the scenarios that [`Self::stages`] has only without the user's sizes and settings.
    pub fn left_out(&self, resize: &Resize<'_>) -> Vec<String> {
        let names = |resize: &Resize<'_>| {
            let stages = self.resized_scenarios(resize).into_iter();
            stages.filter(|stage| self.has_subject(stage)).map(|stage| stage.name)
        };
        let kept: Vec<String> = names(resize).collect();
        names(&|bounds| bounds).filter(|name| !kept.contains(name)).collect()
    }

    fn has_subject(&self, Stage { scope, .. }: &Stage) -> bool {
        let has_producer = scope.bounds.sends == 0 || scope.bounds.acks.contains(&Acks::All);
        has_producer
            && vacuity::validate(scope).is_ok()
            // `validate` does not ask this of any N failures, but a stage is a single search.
            && scope.bounds.never_spent().next().is_none()
            && !Failure::allowed_in(scope).is_empty()
            && vacuity::missing_flag(self.only, &self.protocol, scope).is_none()
    }

    /// A further broker or record multiplies the states, so a scenario grows only if it catches a
    /// known fault of the changed rules.
    fn resized_scenarios(&self, resize: &Resize<'_>) -> Vec<Stage> {
        let catching = self.catching();
        let mut stages = Vec::new();
        for mut stage in self.scenarios().into_iter().map(Stage::from) {
            let usual = stage.scope.bounds;
            let bounds = resize(usual.clone());
            let grows = bounds.brokers > usual.brokers || bounds.records > usual.records;
            stage.scope.bounds = bounds;
            stage.limit = grows.then_some(GROWN_STATES);
            if !grows || catching.iter().any(|run| run.scenario == stage.name) {
                stages.push(stage);
            }
        }
        stages
    }

    /// Returns the standard scenarios, that of the main question, and any that catch a known fault
    /// in a changed rule. The default scenario comes first, then those that catch an injected fault
    /// in leader recovery, then the rest by state count.
    pub fn scenarios(&self) -> Vec<Scenario> {
        let catching = self.catching();
        let added = self.protocol.added();
        let added = added.iter().filter_map(|name| Fault::by_name(name));
        let of_recovery: Vec<_> = added.filter(|fault| fault.is_of_recovery()).collect();
        let is_for_recovery = |scenario: &Scenario| {
            of_recovery.iter().any(|fault| fault.info().caught.scenario() == scenario.name)
        };

        let mut scenarios = [scenario::scenarios(), scenario::with_wrong_disks()].concat();
        scenarios.retain(|scenario| {
            scenario.suite == scenario::Suite::Ci
                || scenario.name == epochs::SCENARIO
                || catching.iter().any(|run| run.scenario == scenario.name)
        });
        scenarios.sort_by_key(|scenario| {
            let is_default = scenario.name == DEFAULT_SCENARIO;
            (Reverse(is_default), Reverse(is_for_recovery(scenario)), size(scenario.name, "klog"))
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
    ///
    /// It has three rounds: each small stage with a cap on its states, those that hit the cap once
    /// more without it, and then the large stages. Only the first round goes on after a
    /// [`decisive`] result.
    pub fn run_in(
        &self,
        stages: Vec<impl Into<Stage>>,
        limits: &Limits,
        search: &mut Search<'_>,
    ) -> Result<Vec<Report>, ResumeError> {
        let stages = stages.into_iter().map(Into::into);
        let (large, small): (Vec<Stage>, Vec<Stage>) = stages.partition(Stage::is_large);

        let mut runs = Vec::new();
        let mut postponed = Vec::new();
        for stage in small {
            // A changed rule can make a small scenario huge. Cap its states, so that it does not
            // delay the other scenarios. The searches after the walks have limits of their own.
            let cap = if stage.walks.is_some() { u64::MAX } else { 2 * stage.size + 100_000 };
            let capped = Some(limits.states.map_or(cap, |limit| limit.min(cap)));
            let report =
                self.search(&stage, &runs, &Limits { states: capped, ..limits.clone() }, search)?;
            // Only the cap, and not the user's own limit, earns a second attempt.
            if report.bounded_by == Some(Cutoff::States) && capped != limits.states {
                postponed.push((runs.len(), stage));
            }
            let is_last = self.ends_with(&report);
            runs.push(report);
            if is_last {
                return Ok(ended_by(runs.len() - 1, runs, postponed));
            }
        }

        // While nothing is decided, search the scenarios again that hit their cap.
        let mut postponed = postponed.into_iter();
        while decisive(&runs).is_none()
            && let Some((index, stage)) = postponed.next()
        {
            let limits = Limits { states: limits.states.or(stage.limit), ..limits.clone() };
            runs[index] = self.search(&stage, &runs, &limits, search)?;
            if self.ends_with(&runs[index]) {
                return Ok(ended_by(index, runs, postponed));
            }
        }

        for stage in large {
            if decisive(&runs).is_some() || runs.last().is_some_and(|run| self.ends_with(run)) {
                break;
            }
            runs.push(self.search(&stage, &runs, limits, search)?);
        }
        vacuity::require_action(&mut runs);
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
        if let Some(walks) = &stage.walks {
            return Ok(walks::run(walks::SCENARIO, walks, limits));
        }

        let mut job = self.job(stage, earlier);
        // All other stages have found nothing, so this one is likely to see every state.
        let is_long = stage.is_large() && stage.size >= SYMBOLIC_STATES;
        let automatic = job.clone().method(Method::Automatic);
        if is_long && automatic.may_use_sets(limits, &Files::default()) {
            job = job.method(Method::Symbolic);
        }
        let mut report = search(&job, limits)?;
        if is_stall_in_doubt(&report) {
            job = job.symmetry(false);
            report = search(&job, limits)?;
        }
        if fails_for_lack_of_elr(&job, &report) {
            job.bounds.power_losses = 0;
            report = search(&job, limits)?;
        }

        let mut report = vacuity::review(&job, report, limits);
        expect_no_new_loss(&job, &mut report, limits);
        Ok(report)
    }

    /// Returns the suite's runs that catch known faults in the changed rules.
    fn catching(&self) -> Vec<SuiteRun> {
        let of_rules = self.protocol.replaced_rules().into_iter().flat_map(suite::faults_of_rule);
        of_rules.chain(self.protocol.faults.iter().copied()).flat_map(suite::of_fault).collect()
    }

    /// Returns the search of a stage, after these earlier ones.
    pub fn job(&self, stage: &Stage, earlier: &[Report]) -> Job {
        // Progress checks are costly, so skip them once a violation has been found. The exception
        // is a scenario that catches a known liveness fault in one of the changed rules.
        let stalls =
            |run: &SuiteRun| run.scenario == stage.name && matches!(run.only, Some(Goal::Lose(_)));
        let is_worth_checking = decisive(earlier).is_none() || self.catching().iter().any(stalls);
        let asked =
            if is_worth_checking && !stage.is_large() { self.checks } else { Checks::Safety };

        Job::new(&stage.name, self.protocol.clone(), stage.scope.clone())
            .only(self.only)
            .asked(asked)
            .symmetry(self.symmetry && self.protocol.asymmetric_rule().is_none())
    }

    /// Whether the sweep is over after this search.
    fn ends_with(&self, run: &Report) -> bool {
        let goal = self.only.unwrap_or(CommittedSurvives.id());
        // Some scenarios lose a record even under the correct rules. Such a loss does not end the
        // sweep.
        let is_usual = run.loss().is_some_and(|row| row.id == goal) && new_loss(run).is_none();
        // The rules of recovery exist to save a record whose other copies are lost. For a change to
        // them, giving up that last copy is the loss to look for.
        let replaced = self.protocol.replaced_rules().into_iter();
        let changes_recovery = replaced.filter_map(Rules::info).any(RuleInfo::is_of_recovery);
        let gives_up_last_copy = changes_recovery && hits(run, Property::OneCopySuffices.id());
        ends_sweep(run) || gives_up_last_copy || (hits(run, goal) && !is_usual)
    }
}

/// Symmetry reduction erases values. That changes no step, and can only make the target of a
/// progress property harder to reach. So such a property may hold although it is violated with the
/// reduction, but not the other way round.
fn is_stall_in_doubt(run: &Report) -> bool {
    run.symmetry && run.violated().any(|row| row.kind == Kind::Progress)
}

/// Without the ELR, a power loss breaks the guarantee under any rules (KIP-966). Returns whether
/// the run has such a violation, which says nothing about the change, and may hide one that does.
fn fails_for_lack_of_elr(job: &Job, run: &Report) -> bool {
    let base = unchanged(&job.protocol);
    if job.bounds.elr == Elr::On || job.bounds.power_losses == 0 || !base.is_correct() {
        return false;
    }

    let base = System::new(job.protocol.clone(), job.scope()).under(base);
    let (shared, own): (Vec<&Row>, Vec<&Row>) = run.violated().partition(|row| replays(row, &base));
    !shared.is_empty() && own.iter().all(|row| row.id != CommittedSurvives.id())
}

/// Whether the steps of a counterexample violate its invariant in this system too.
pub(crate) fn replays(row: &Row, system: &System) -> bool {
    let counterexample = Property::by_id(row.id).zip(row.path.as_ref());
    counterexample.is_some_and(|(property, path)| violation_after(system, path, property).is_some())
}

/// Whether no search can follow this one, whatever it has found.
pub(crate) fn ends_sweep(run: &Report) -> bool {
    match &run.panic {
        Some(panic) => abort::Abort::of(&panic.message) != abort::Abort::EpochOverflow,
        None => run.bounded_by.is_some_and(Cutoff::ends_every_search),
    }
}

/// If the search at `last` has used up the time or the disk, or was interrupted, that is also what
/// bounds the postponed searches. Their cap on states was only for the first attempt.
fn ended_by(
    last: usize,
    mut runs: Vec<Report>,
    postponed: impl IntoIterator<Item = (usize, Stage)>,
) -> Vec<Report> {
    if runs[last].panic.is_none() && ends_sweep(&runs[last]) {
        for (index, _) in postponed {
            runs[index].bounded_by = runs[last].bounded_by;
        }
    }
    runs
}

/// Marks each loss as unexpected that is unreachable without the added faults and rules.
pub fn expect_no_new_loss(job: &Job, run: &mut Report, limits: &Limits) {
    // A loss that breaks the guarantee fails the run anyway.
    if hits(run, CommittedSurvives.id()) {
        return;
    }

    let mut unfinished = None;
    // The rows of losses are the witnesses that also have an entry among the properties.
    let is_loss = |row: &Row| row.result == Outcome::Witnessed && Property::by_id(row.id).is_some();
    for row in run.properties.iter_mut().filter(|row| is_loss(row)) {
        let unchanged = search_unchanged(job, row.id, limits);
        if hits(&unchanged, row.id) {
            continue;
        }
        if unchanged.exhausted() {
            row.expected = Some(Outcome::NotFound);
        } else {
            unfinished = Some(unchanged);
        }
    }

    if let Some(unfinished) = unfinished
        && run.complete()
    {
        vacuity::cut_short_by(run, unfinished);
    }
}

/// Returns a protocol without the added faults and rules.
pub fn unchanged(protocol: &Protocol) -> Protocol {
    crate::names::protocol(&protocol.name).unwrap_or_else(|_| Protocol::plain())
}

fn search_unchanged(job: &Job, loss: &'static str, limits: &Limits) -> Report {
    let protocol = unchanged(&job.protocol);
    let symmetry = protocol.asymmetric_rule().is_none();
    let job = Job::new(&job.scenario, protocol, job.scope()).only(Some(loss)).symmetry(symmetry);
    let limits = Limits { watch: Observer::default(), ..limits.clone() };
    report::run(&job, &limits, &Files::default()).expect("only files can fail")
}

/// Returns a loss that violates no property, but that occurs only with the changed rules.
pub fn new_loss(run: &Report) -> Option<&Row> {
    run.properties.iter().find(|row| row.result == Outcome::Witnessed && !row.as_expected())
}

/// Returns the run that decides a sweep's verdict: the first one with the most severe kind of
/// result. Walks come last, because their trace need not be the shortest.
pub fn decisive(runs: &[Report]) -> Option<&Report> {
    let kinds: [fn(&Report) -> bool; 5] = [
        |run| hits(run, CommittedSurvives.id()),
        |run| run.violated().any(|row| row.kind == Kind::Always),
        |run| new_loss(run).is_some(),
        |run| run.violated().next().is_some(),
        |run| !run.unreached.is_empty(),
    ];
    kinds.iter().find_map(|is_of_kind| {
        runs.iter().filter(|run| is_of_kind(run)).min_by_key(|run| run.walks.is_some())
    })
}

/// Returns the search of one question whose trace is shown: the [`decisive`] one, or else the one
/// with the shortest loss.
pub fn answering(runs: &[Report]) -> Option<&Report> {
    let losses = runs.iter().filter_map(|run| Some((run, run.loss()?.steps?)));
    let shortest = losses.min_by_key(|(_, steps)| *steps).map(|(run, _)| run);
    decisive(runs).filter(|run| run.unreached.is_empty()).or(shortest)
}

/// Whether the run violates this property, or shows this witness.
pub fn hits(run: &Report, id: &str) -> bool {
    let is_hit = |result| matches!(result, Outcome::Violated | Outcome::Witnessed);
    run.properties.iter().any(|row| row.id == id && is_hit(row.result))
}

/// Estimates the state count of this scenario under this protocol, from the standard suite. The
/// unreduced search of plain-isr also stands for the reduced one of klog.
pub fn size(scenario: &str, protocol: &str) -> u64 {
    let protocol = protocol.replace(PLAIN, KLOG);
    let states = |line: &str| {
        let columns: Vec<&str> = line.split(',').collect();
        let [its_scenario, its_protocol, _, unique, ..] = columns[..] else { return None };
        let is_match = its_scenario == scenario && its_protocol.replace(PLAIN, KLOG) == protocol;
        if is_match { unique.parse().ok() } else { None }
    };
    STATE_COUNTS.lines().find_map(states).unwrap_or(UNKNOWN_STATES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_cluster_with_the_elr_gets_wrong_disks() {
        let stages = |fault, resize: &Resize<'_>, wrong_disks| {
            let protocol = Protocol::full_klog().with_faults(&[fault]);
            let sweep = Sweep { protocol, only: None, checks: Checks::Safety, symmetry: false };
            sweep.stages(resize, wrong_disks)
        };
        let with_disks = stages(Fault::TruncateToHw, &|bounds| bounds, Some(1));
        let without_elr = stages(Fault::TrustOwnDisk, &|own| Bounds { elr: Elr::Off, ..own }, None);
        assert!(with_disks.len() > 20 && without_elr.len() > 20);

        for stage in with_disks.iter().chain(&without_elr) {
            let walked = stage.walks.iter().flat_map(|walks| {
                walks.scopes.iter().chain(walks.aim.exposing.iter().map(|known| &known.scope))
            });
            for scope in walked.chain([&stage.scope]) {
                assert!(scope.wrong_disks.is_none() || scope.bounds.elr == Elr::On, "{scope:?}");
            }
        }
    }

    #[test]
    fn the_scenarios_of_known_faults_take_no_size_from_the_walks() {
        let sizes = |protocol| {
            let sweep = Sweep { protocol, only: None, checks: Checks::Safety, symmetry: true };
            let walks = sweep.walks_stage(&|bounds| bounds, None).unwrap().walks.unwrap();
            let size = |scope: &Scope| (scope.bounds.brokers, scope.bounds.min_isr);
            walks.scopes[..30].iter().map(size).collect::<BTreeSet<_>>()
        };
        let all = sizes(Protocol::plain());
        assert!(all.contains(&(3, 3)) && all.contains(&(5, 4)), "{all:?}");
        assert_eq!(sizes(Protocol::klog_with(&[Fault::RefusalWithoutEpoch])), all);
    }

    #[test]
    #[ignore = "slow"]
    fn each_example_fails_in_the_scenario_that_is_listed_for_it() {
        for (rule, name) in CATCHING_THE_EXAMPLE {
            let example = crate::rule::forms::Form::of(rule).unwrap().example;
            let protocol = crate::names::protocol(&format!("klog+({rule}: {example})")).unwrap();
            let job = Job::new(name, protocol, scenario::by_name(name).unwrap().scope());
            let job = job.asked(Checks::Progress);
            let run = report::run(&job, &Limits::default(), &Files::default()).unwrap();
            assert!(run.violated().next().is_some(), "{rule}");
        }
    }

    #[test]
    fn a_sweep_that_runs_out_of_time_does_not_blame_its_own_cap() {
        let protocol = Protocol::plain();
        let sweep = Sweep { protocol, only: None, checks: Checks::Safety, symmetry: true };
        let bounds = |limits: &Limits| {
            let mut causes = [Cutoff::States, Cutoff::Time].into_iter();
            let mut search = |job: &Job, _: &Limits| {
                let few = Limits { states: Some(10), ..Limits::default() };
                let mut report = report::run(job, &few, &Files::default())?;
                report.bounded_by = causes.next();
                Ok(report)
            };
            let runs = sweep.run(limits, &mut search).unwrap();
            runs.iter().map(|run| run.bounded_by).collect::<Vec<_>>()
        };
        assert_eq!(bounds(&Limits::default()), [Some(Cutoff::Time); 2]);
        let of_user = Limits { states: Some(10), ..Limits::default() };
        assert_eq!(bounds(&of_user), [Some(Cutoff::States), Some(Cutoff::Time)]);
    }
}

//! Whether a search reached its *subject*: a write that succeeds, and the requested failures.
//!
//! Properties hold trivially in a search that did not, so such a search is *vacuous*.
//!
//! This module fills in a report's `tried` and `unreached`. A *probe* is a second, small search
//! that looks for the subject.

use klog_model::Protocol;
use klog_model::rules::Rules;
use klog_search::failure::Failure;
use klog_search::report::walks::is_fruitless;
use klog_search::report::{self, Cutoff, Job, Outcome, Report, Unmet};
use klog_search::system::scope::Scope;
use klog_search::text::{self, counted};
use klog_search::{Engine, Files, Limits, Observer, scenario};
use klog_terminal::screen::listed;
use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Budget, Clock, Elr};
use klog_trace::property::Property::{self, DataLoss, ReadDataLoss};
use klog_trace::property::{Checked, Kind};
use klog_trace::witness::Witness::{
    self, Acknowledged, AnsweredByAppend, LagOfOneRound, ReadToTheEnd,
};

fn count_of(kind: Failure, count: u8) -> String {
    match (kind, count) {
        (Failure::RETRY, 1) => "1 retry".into(),
        _ => counted(count.into(), kind.plural()),
    }
}

fn has_happened(kind: Failure, run: &Report, bounds: &Bounds) -> bool {
    // The engine also counts a step that leaves the bounds, as every move does with one epoch.
    let leaves_bounds = kind == Failure::Budgeted(Budget::Moves) && bounds.leader_epochs == 1;
    !leaves_bounds && run.actions.get(kind.action()).is_some_and(|count| *count > 0)
}

/// Rejects a scope that asks for something that the model cannot do there.
pub fn validate(scope: &Scope) -> Result<(), String> {
    let bounds = &scope.bounds;
    if bounds.spares >= bounds.brokers {
        return Err("every broker is a spare; lower --spares or raise --brokers".into());
    }
    // The real controller has no safeguards without the ELR, so a search with them would check
    // rules that nothing runs.
    if scope.wrong_disks.is_some() && bounds.elr == Elr::Off {
        return Err("wrong disks and epoch starts need the ELR; use --elr on".into());
    }
    // Any N failures take several searches, each of which has the kinds that fit it.
    if scope.failures.is_some() {
        return Ok(());
    }
    validate_clock(bounds)
}

/// Rejects a budget for steps that cannot occur with the chosen `--clock`. The report would
/// otherwise list failures that were never explored.
fn validate_clock(bounds: &Bounds) -> Result<(), String> {
    let Some(budget) = bounds.never_spent().next() else { return Ok(()) };
    if budget == Budget::Deletions {
        return Err("retries with deletions require --acks all; use that, or use --sends 0".into());
    }
    let (clock, remedy) = match bounds.clock {
        Clock::Slow => ("a slow", "add --clock exact"),
        Clock::Exact => ("an exact", "use --lag-checks 0, and --clock-jumps 1 to let time pass"),
    };
    Err(format!("there are no {} with {clock} clock; {remedy}", budget.label()))
}

/// Whether a search is exhausted and has no violation. Only such a search can be vacuous.
pub(crate) fn may_pass(run: &Report) -> bool {
    run.exhausted() && run.violated().next().is_none()
}

/// Notes in the report which failures happened, and whether no write succeeded.
pub fn review(job: &Job, mut run: Report, limits: &Limits) -> Report {
    // A search for a single goal has seen no witnesses, so a probe looks for them.
    let may_pass = may_pass(&run);
    let probed = if may_pass && job.only.is_some() { Some(probe(job, limits)) } else { None };
    // This process may have seen too few of the steps to know which rules are asked.
    if may_pass && (run.resumed_levels > 0 || limits.engine == Engine::Timely) {
        note_asked_rules(job, &mut run, limits);
    }
    let searches = || [&run].into_iter().chain(&probed);

    let mut tried = Failure::allowed_in(&job.scope());
    tried.retain(|kind| searches().any(|search| has_happened(*kind, search, &job.bounds)));
    let is_idle = !searches().any(|search| has_written(search, &job.bounds));
    run.tried = tried.into_iter().map(Failure::action).collect();

    // A probe that ended too early leaves open whether a write succeeds, so the run is bounded.
    if let Some(cut) = probed.filter(|probed| !is_conclusive(job, probed)) {
        cut_short_by(&mut run, cut);
    } else if may_pass && is_idle && !asks_for_a_write(job) && !is_about_metadata(&run) {
        run.unreached.push(Acknowledged.id());
    }
    if may_pass && missing_flag(job.only, &job.protocol, &job.scope()).is_some() {
        run.unreached.extend(job.only);
    }
    run
}

/// If a property is about something that a search lacks, returns the flag that adds it.
pub fn missing_flag(
    property: Option<&str>,
    protocol: &Protocol,
    scope: &Scope,
) -> Option<&'static str> {
    let need = Need::of(property?)?;
    let rule_set = protocol.rule_set().facing(scope.wrong_disks).within(&scope.bounds);
    (!need.is_met(scope, rule_set.has_safeguards())).then(|| need.flag())
}

/// What a search must have for a property to say anything.
#[derive(Clone, Copy)]
enum Need {
    AcksAll,
    Retries,
    Safeguards,
    /// The property can be checked with the safeguards alone, but a wrong disk tests it best.
    SafeguardsAtWork,
    WrongDisk,
    ForcedElection,
}

impl Need {
    fn of(property: &str) -> Option<Self> {
        match Property::by_id(property)? {
            Property::AcknowledgedSurvives => Some(Self::AcksAll),
            Property::NoDuplicates | Property::NoGaps => Some(Self::Retries),
            Property::NoFalseAlarm => Some(Self::Safeguards),
            Property::KnownCommittedKept => Some(Self::SafeguardsAtWork),
            Property::DisputeLosesNothing => Some(Self::WrongDisk),
            Property::ForcedChoiceStands => Some(Self::ForcedElection),
            _ => None,
        }
    }

    fn is_met(self, scope: &Scope, has_safeguards: bool) -> bool {
        match self {
            Self::AcksAll => needs_acks_all(&scope.bounds),
            Self::Retries => scope.bounds.sends > 1,
            Self::Safeguards | Self::SafeguardsAtWork => has_safeguards,
            Self::WrongDisk => scope.wrong_disks > Some(0),
            Self::ForcedElection => scope.elections.forced > 0,
        }
    }

    fn flag(self) -> &'static str {
        match self {
            Self::AcksAll => "--acks all",
            Self::Retries => "--sends 2",
            // Unlike `--protocol full-klog`, this works for every protocol, and without the ELR.
            Self::Safeguards => "--wrong-disks 0",
            Self::SafeguardsAtWork | Self::WrongDisk => "--wrong-disks 1",
            Self::ForcedElection => "--forced-elections 1",
        }
    }
}

/// Marks a run as bounded, because its verdict needs another search that did not finish.
pub fn cut_short_by(run: &mut Report, other: Report) {
    run.verdict = other.verdict;
    run.bounded_by = other.bounded_by;
    run.panic = other.panic;
}

/// Notes the `requested` failures that happened in none of the searches of one question.
pub fn require(requested: &[Failure], runs: &mut [Report]) {
    if !runs.iter().all(may_pass) {
        return;
    }

    let mut absent: Vec<&str> = requested.iter().map(|kind| kind.action()).collect();
    absent.retain(|action| runs.iter().all(|run| !run.tried.contains(action)));
    if absent.is_empty() && runs.iter().all(|run| run.failures > Some(0) && run.tried.is_empty()) {
        absent.push(ANY_FAILURE);
    }
    for run in runs {
        run.unreached.extend(&absent);
    }
}

/// What the walks of a sweep have not reached if the change could act, and has not.
pub const CHANGE: &str = "change";

/// Takes the pass from a sweep whose walks have not reached the facts for which the change acts.
pub fn require_action(runs: &mut [Report]) {
    let would_pass = |run: &Report| {
        let is_done = run.exhausted() || is_fruitless(run);
        is_done && run.unreached.is_empty() && run.violated().next().is_none()
    };
    if !runs.iter().all(would_pass) {
        return;
    }

    // A rule that no search has asked is vacuous for that reason.
    let asked: Vec<&str> = runs.iter().flat_map(|run| run.asked.clone()).collect();
    for run in runs {
        if unmet_facts(run).any(|unmet| asked.contains(&unmet.rule)) {
            run.unreached.push(CHANGE);
        }
    }
}

fn unmet_facts(run: &Report) -> impl Iterator<Item = &Unmet> {
    run.walks.iter().flat_map(|figures| &figures.unmet)
}

/// Names facts for which a changed rule would act, and which never occurred.
pub fn would_act(Unmet { rule, facts, .. }: &Unmet) -> String {
    format!(
        "`{rule}` gives another answer than the unchanged rule for {facts}, but no walk reached \
         such facts"
    )
}

/// Requires every kind of failure that the run allows, unless it is one of any N failures.
pub fn require_all(run: &mut Report) {
    if run.failures.is_none() {
        require(&Failure::allowed_in(&run.scope()), std::slice::from_mut(run));
    }
}

/// What a run has not reached if the premise of a user's invariant was never true.
pub const PREMISE: &str = "premise";

/// What a run has not reached if `--failures` allows some, and none can happen.
const ANY_FAILURE: &str = "failure";

/// Says why a run is vacuous, if it is.
pub fn vacuity(run: &Report) -> Option<String> {
    let scope = run.scope();
    let bounds = &scope.bounds;
    let mut reasons = Vec::new();
    if run.unreached.contains(&Acknowledged.id()) {
        let how =
            if needs_acks_all(bounds) { "with acks=all ever succeeds" } else { "is committed" };
        reasons.push(format!("no write {how} here"));
    }
    for id in &run.unreached {
        let flag = Need::of(id).map(Need::flag);
        reasons.extend(flag.map(|flag| format!("{id} has nothing to check without {flag}")));
    }
    for rule in unasked_rules(run) {
        reasons.push(format!("the rule `{rule}` is never asked here"));
    }
    if run.unreached.contains(&CHANGE) {
        let remedy = "if they cannot occur, let the rule keep the unchanged answer for them";
        let describe = |unmet| format!("{}; {remedy}", would_act(unmet));
        reasons.extend(unmet_facts(run).next().map(describe));
    }
    if run.unreached.contains(&PREMISE) {
        for row in run.properties.iter().filter(|row| row.expression.is_some() && row.is_open()) {
            let id = row.id;
            reasons.push(format!(
                "a premise of `{id}` is never true here, so allow more records or failures"
            ));
        }
    }
    if run.unreached.contains(&ANY_FAILURE) {
        reasons.push("no failure can happen here".into());
    }

    let absent = Failure::all().filter(|kind| run.unreached.contains(&kind.action()));
    let absent: Vec<&str> = absent.map(Failure::plural).collect();
    if !absent.is_empty() {
        reasons.push(format!("the requested {} cannot happen here", listed(&absent)));
    }
    if run.unreached.contains(&Failure::WrongDisk.action()) && bounds.crashes == 0 {
        reasons.push("a disk goes wrong only after a crash, so add --crashes 1".into());
    }
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Returns the changed rules that make a run vacuous, because no search has asked them.
pub fn unasked_rules(run: &Report) -> impl Iterator<Item = &'static str> {
    run.unreached.iter().copied().filter(|name| Rules::info(name).is_some())
}

/// Returns the invariants that say something about a run, and that it has not checked.
pub fn unchecked_invariants(run: &Report) -> Vec<&'static str> {
    let scope = run.scope();
    let is_checked = |property: Property| run.properties.iter().any(|row| row.id == property.id());
    let has_safeguards = is_checked(Property::KnownCommittedKept);

    let applies = |property: Property| match (property, property.checked()) {
        // It can be asked for without the ELR too, and is then violated.
        (Property::OneCopySuffices, _) => true,
        // `one-copy-suffices` includes it.
        (Property::NoStaleTruncation, _) => !is_checked(Property::OneCopySuffices),
        // It holds trivially once a disk is wrong.
        (Property::NoFalseAlarm, _) => false,
        (_, Checked::If(applies)) => applies(&scope.bounds),
        _ => Need::of(property.id()).is_none_or(|need| need.is_met(&scope, has_safeguards)),
    };
    let invariants = Property::ALL.iter().filter(|property| property.kind() == Kind::Always);
    let unchecked = invariants.filter(|property| !is_checked(**property) && applies(**property));
    unchecked.map(|property| property.id()).collect()
}

/// Names the failures that happened in the searches of one question, as in "with up to 2 crashes".
pub fn with_failures(runs: &[Report]) -> String {
    let failures = failures_of(runs);
    match runs[0].bounds.leader_epochs {
        0 => failures,
        1 => format!("{failures}, as long as the leader NEVER changes"),
        epochs => format!("{failures}, in the first {epochs} leader epochs"),
    }
}

/// Describes the failures that happened: each kind with its budget or, if a limit on all together
/// is lower than their sum, that limit with its exceptions.
fn failures_of(runs: &[Report]) -> String {
    // The largest budget for this kind among the searches in which it happened, or else 0.
    let budget_of = |kind: Failure| {
        let trying = runs.iter().filter(|run| run.tried.contains(&kind.action()));
        trying.map(Report::scope).map(|scope| kind.most(&scope)).max().unwrap_or(0)
    };
    let budgets = |kinds: &[Failure]| {
        listed(&kinds.iter().map(|kind| count_of(*kind, budget_of(*kind))).collect::<Vec<_>>())
    };

    let (mut tried, mut untried): (Vec<_>, Vec<_>) =
        Failure::all().partition(|kind| budget_of(*kind) > 0);
    if tried.is_empty() {
        return "while NOTHING fails".into();
    }

    // If no total restricts the budgets, they are the whole answer: "with up to 2 crashes".
    let sum: u32 = tried.iter().map(|kind| u32::from(budget_of(*kind))).sum();
    let Some(total) = runs[0].failures.filter(|total| u32::from(*total) < sum) else {
        return format!("with up to {}", budgets(&tried));
    };

    // Wrong disks and forced elections have budgets of their own, outside the total.
    let is_in_total = |kind: &Failure| matches!(kind, Failure::Budgeted(_));
    let outside_total: Vec<_> = tried.extract_if(.., |kind| !is_in_total(kind)).collect();
    untried.retain(is_in_total);
    let names =
        |kinds: &[Failure]| listed(&kinds.iter().map(|kind| kind.plural()).collect::<Vec<_>>());

    // Name the total with whichever list is shorter: the kinds that never happened, or the others.
    let any = text::any_failures(total);
    let mut clauses = vec![match untried.len() {
        0 => format!("with {any}"),
        count if count < tried.len() => format!("with {any} except {}", names(&untried)),
        _ => format!("with {any} among {}", names(&tried)),
    }];

    // Add the kinds with a lower budget than the total, a retry or deletion that the search
    // requires, and the kinds outside the total.
    tried.retain(|kind| budget_of(*kind) < total);
    if !tried.is_empty() {
        clauses.push(format!("at most {}", budgets(&tried)));
    }
    if let [run] = runs {
        let required = text::required(&run.scope());
        clauses.extend(required.map(|required| format!("including {required}")));
    }
    if !outside_total.is_empty() {
        clauses.push(format!("and up to {}", budgets(&outside_total)));
    }
    clauses.join(", ")
}

fn needs_acks_all(bounds: &Bounds) -> bool {
    bounds.acks.contains(&Acks::All) || bounds.sends > 0
}

/// Whether a write succeeded with acks=all or, if no producer waits for that, was committed.
fn has_written(run: &Report, bounds: &Bounds) -> bool {
    let shows = |witness: Witness| {
        run.properties.iter().any(|row| row.id == witness.id() && row.result == Outcome::Witnessed)
    };
    // `Acknowledged` is about a write that waited for its commit. One that needs no wait is
    // answered at the append or, with weaker acks, shows only in what is committed.
    let is_never_delayed = !needs_acks_all(bounds) || bounds.replicas() == 1;
    shows(Acknowledged)
        || (bounds.acks == [Acks::All] && shows(AnsweredByAppend))
        || (is_never_delayed && (shows(ReadToTheEnd) || shows(LagOfOneRound)))
}

/// Whether this is a named scenario that has no records by design. Its subject is the metadata, and
/// its verdict says nothing about a loss.
pub fn is_about_metadata(run: &Report) -> bool {
    let named = scenario::by_name(&run.scenario).map(|named| named.bounds.records);
    named == Some(0) && run.bounds.records == 0
}

/// Whether the question is if a write can succeed, to which "no" is an answer.
fn asks_for_a_write(job: &Job) -> bool {
    [Acknowledged, AnsweredByAppend].iter().any(|witness| job.only == Some(witness.id()))
}

/// A search for one goal sees no witnesses. This one looks for all goals, as far as needed.
fn probe(job: &Job, limits: &Limits) -> Report {
    probe_until(job, limits, &|probed| is_conclusive(job, probed))
}

/// Searches from the start until each changed rule has been asked.
fn note_asked_rules(job: &Job, run: &mut Report, limits: &Limits) {
    let mut missing = job.protocol.changed_rules();
    missing.retain(|rule| !run.asked.contains(rule));
    if missing.is_empty() {
        return;
    }

    let asks_all = |probed: &Report| missing.iter().all(|rule| probed.asked.contains(rule));
    let probed = probe_until(job, limits, &asks_all);
    run.asked.extend(&probed.asked);
    if !probed.exhausted() && !asks_all(&probed) {
        cut_short_by(run, probed);
    }
}

/// Repeats a search for all goals with more and more states, until its report suffices.
fn probe_until(job: &Job, limits: &Limits, suffices: &dyn Fn(&Report) -> bool) -> Report {
    let symmetry = job.symmetry && job.protocol.asymmetric_rule().is_none();
    let whole = Job::new(&job.scenario, job.protocol.clone(), job.scope()).symmetry(symmetry);
    let mut limits =
        Limits { engine: Engine::Levelwise, watch: Observer::default(), ..limits.clone() };

    let mut states = 1_000;
    loop {
        limits.states = Some(states);
        let probed = report::run(&whole, &limits, &Files::default()).expect("only files can fail");
        if suffices(&probed) || probed.bounded_by != Some(Cutoff::States) {
            return probed;
        }
        states *= 8;
    }
}

fn is_conclusive(job: &Job, probed: &Report) -> bool {
    // A search for a loss skips the failures that cannot lead to one, so the probe must see them.
    let skips_failures = [DataLoss, ReadDataLoss].iter().any(|loss| job.only == Some(loss.id()));
    let mut allowed = Failure::allowed_in(&job.scope()).into_iter();
    let has_failures =
        !skips_failures || allowed.all(|kind| has_happened(kind, probed, &job.bounds));
    probed.exhausted() || (has_written(probed, &job.bounds) && has_failures)
}

//! `check run`, and the setup of a search that it shares with the suites.

use std::fs;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Once};
use std::time::{Duration, Instant};

use klog_model::Protocol;
use klog_search::across::Peers;
use klog_search::job::Method;
use klog_search::report::walks::is_fruitless;
use klog_search::report::{Job, Report, run, run_twice};
use klog_search::scenario::Scenario;
use klog_search::{
    CheckpointConfig, Checks, Engine, Files, Goal, Identity, Limits, Observer, memory, text,
};
use klog_terminal::colour::colourize;
use klog_terminal::exit::{self, CommandResult, UsageError};
use klog_terminal::parallel::threads;
use klog_trace::bounds::Bounds;
use klog_trace::property::{Kind, Property};
use klog_trace::usage::print_error;
use klog_verify::change::{self, Change};
use klog_verify::invariants::{self, Invariants};
use klog_verify::sweep::{Stage, Sweep, answering, decisive, expect_no_new_loss, size};
use klog_verify::verdict::{Criterion, Verdict, is_named_scenario};
use klog_verify::{abort, in_force, large_bounds, names, rule, suite, vacuity};
use levelwise::ResumeError;
use levelwise_timely::{Cluster, ClusterConfig, Hosts};

use super::args::{self, HostOptions, SearchOptions};
use super::formats::{Format, Results};
use super::progress::{Counter, ProgressReporter};
use super::selection::Selection;
use super::together::run_each;
use super::{saving, walks};

/// In a distributed search, a peer that sends nothing for this long is considered dead.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

/// A search that has lost a committed record ends at this many states. A smaller one finishes, and
/// so names every violation.
const STATES_AFTER_A_LOSS: u64 = 200_000;

/// After another violation a search goes on to this many states, because a loss explains more.
const STATES_AFTER_A_VIOLATION: u64 = 2_000_000;

/// Runs `check run`. Validates the flags and builds the jobs. Then does one of four things: random
/// walks, a sweep, the several searches of `--failures`, or a single search.
pub fn run_one(command: &args::Run, interrupted: &Arc<AtomicBool>) -> CommandResult {
    let method = method(&command.options)?;
    let (scenario, protocol, bounds) = command.model.resolve()?;
    if command.bounds_elections() {
        command.model.require_epoch_starts()?;
    }
    command.model.allow_wrong_disks(command.disks())?;
    // Any budget of wrong disks turns klog's safeguards on. The flags for forced elections and kept
    // epoch starts need them too, and so imply a budget of 0.
    let protocol = protocol.facing(command.disks());

    for note in command.model.rules.iter().filter_map(|line| rule::note_on_id(line)) {
        print_error(&format!("check: note: {note}"));
    }

    let property = command.property.as_deref();
    let selection = Selection::of(&command.model, property, &command.invariants, bounds.brokers)?;
    let only = selection.id();
    let invariants = &selection.invariants;
    walks::validate(command, only)?;
    validate_progress(command, only, asked(command))?;
    validate_invariants(invariants, &command.options, needs_single_search(command))?;

    let jobs = jobs(command, (scenario, &protocol, bounds), &selection)?;
    let jobs: Vec<Job> = jobs.into_iter().map(|job| job.method(method)).collect();

    // The jobs share their protocol and their goal, so the first stands for all.
    let job = &jobs[0];
    if jobs.len() > 1 && needs_single_search(command) {
        let remedy = "select one, for example with --clock slow --sends 0 --deletions 0";
        return Err(format!(
            "checkpoints and hosts serve one search, not {}; {remedy}",
            jobs.len()
        ));
    }

    // A checkpoint and the other hosts must agree with this description of the search.
    let identity = job.identity();
    let files = search_files(&command.files, &command.options, &identity)?;
    if let Some(folder) = &command.record {
        saving::prepare(folder)?;
    }
    let mut limits = limits(&command.options, interrupted);
    // An obstacle is something that only a search of single states can do, such as a checkpoint.
    if let Some(obstacle) = job.obstacle_to_sets(&limits, &files)
        && method == Method::Symbolic
    {
        return Err(format!("the symbolic engine cannot {obstacle}; remove --engine"));
    }
    if command.options.engine == args::Engine::Walks {
        let runs = vec![walks::walk(command, &jobs, &limits)?];
        return Ok(conclude(command, &protocol, Criterion::Properties, runs, &[], None));
    }

    // `search_and_review` wraps `search`, which adds the user's invariants to `built_in`. That
    // wraps the engine's plain search, `to_the_end`.
    let run = if command.options.audit { run_twice } else { run };
    let to_the_end = |job: &Job, limits: &Limits| run(job, limits, &files);
    let warned = Once::new();
    // This search may end early: after a violation, or if the state space is infinite. For large
    // bounds it tries random walks first.
    let built_in = |job: &Job, limits: &Limits| {
        // A sweep may ask for sets, unless the user has chosen the method.
        let chosen = match (method, job.method) {
            (Method::Automatic, Method::Symbolic) => Method::Symbolic,
            _ => method,
        };
        let mut job = job.clone().method(chosen);
        job.limits_after = limits_after_a_violation(command);
        let unless_endless = |job: &Job, limits: &Limits| {
            abort::cut_short(job, limits, &|limits| to_the_end(job, limits))
        };
        large_bounds::search(&job, limits, &files, &unless_endless, &|| {
            // A program that has chosen a form of progress expects nothing else on standard error.
            let is_for_people = matches!(command.options.show_progress, args::ShowProgress::Auto);
            if let Some(warning) = large_bounds::warning(&job.scope()).filter(|_| is_for_people) {
                warned.call_once(|| print_error(&format!("check: note: {warning}")));
            }
        })
    };
    let ends_early = !limits_after_a_violation(command).is_empty();
    let options =
        invariants::SearchOptions { files: &files, audits: command.options.audit, ends_early };
    let search = |job: &Job, limits: &Limits| invariants.search(job, limits, options, &built_in);
    // If the user has changed a rule and named no failure, the scenarios are tried in turn.
    if let Some(sweep) = sweep_of(command, job) {
        return run_changed(command, &sweep, (job, invariants), &limits, &search, &to_the_end);
    }

    // The review notes whether the search was vacuous, as it is if no write succeeded.
    let search_and_review = |job: &Job, limits: &Limits| {
        let mut report = vacuity::review(job, search(job, limits)?, limits);
        // A scenario may lose a record on purpose. Search it without the user's change too, and
        // mark a loss as unexpected if only the change has it.
        if is_named_scenario(&report) && !report.added.is_empty() && report.walks.is_none() {
            expect_no_new_loss(job, &mut report, limits);
        }
        Ok(report)
    };
    // Notes the requested failures that happened in no search, and renders the result.
    let answer = |mut runs: Vec<Report>| {
        vacuity::require(&command.model.requested(&job.scope()), &mut runs);
        conclude(command, &protocol, Criterion::Properties, runs, &[], None)
    };

    let mode = command.options.show_progress;
    if jobs.len() > 1 {
        // An explicit search uses all threads itself, and a limit on memory is for one search.
        let is_single_threaded = jobs.iter().all(|job| job.may_use_sets(&limits, &files));
        let width = if is_single_threaded && limits.memory.is_none() { limits.threads } else { 1 };
        return run_each(&jobs, width, mode, &limits, &search_and_review).map(answer);
    }

    connect_hosts(&command.hosts, &command.options, &identity, &mut limits)?;
    limits.watch = ProgressReporter::new(mode).watch(&job.scenario);
    let result = search_and_review(job, &limits);
    // Dropping the progress callback clears the status line before anything is printed.
    drop(limits);
    finish(result, |report| answer(vec![report]))
}

/// Builds one job for each scope. What the standard suite expects of the scenario applies only if
/// the flags have not changed the search.
fn jobs(
    command: &args::Run,
    (scenario, protocol, bounds): (Scenario, &Protocol, Bounds),
    selection: &Selection,
) -> Result<Vec<Job>, UsageError> {
    let expected = suite::expectation(scenario.name, protocol, &bounds);
    let interleaving = bounds.interleaving;

    let mut jobs = Vec::new();
    for scope in command.model.scopes(bounds) {
        let scope = scope.with_wrong_disks(command.disks().or(scenario.scope().wrong_disks));
        let mut scope = scope.with_elections(command.elections());
        vacuity::validate(&scope)?;
        selection.invariants.unmerge(protocol, &mut scope);

        let is_as_in_suite = scope.failures.is_none()
            && command.disks().is_none()
            && scope.bounds.interleaving == interleaving;
        let expected = if is_as_in_suite { expected.clone() } else { None };
        let job = Job::new(scenario.name, protocol.clone(), scope);
        let job = job.only(selection.id()).asked(asked(command)).expected(expected);
        let symmetry = uses_symmetry(command, &job)?;
        jobs.push(job.symmetry(symmetry));
    }
    Ok(jobs)
}

fn asked(command: &args::Run) -> Checks {
    if command.progress { Checks::Progress } else { Checks::Safety }
}

/// Checks changed rules in a sweep. A comparison needs the search that runs to its end.
fn run_changed(
    command: &args::Run,
    sweep: &Sweep,
    (job, invariants): (&Job, &Invariants),
    limits: &Limits,
    search: &large_bounds::Search<'_>,
    to_the_end: &large_bounds::Search<'_>,
) -> CommandResult {
    // Each stage gets the user's sizes and settings, such as `--brokers 3`.
    let resize = |bounds| command.model.apply(bounds);
    let mut stages = sweep.stages(&resize, command.disks());
    for stage in &mut stages {
        let walks = stage.walks.iter_mut();
        let walked = walks.flat_map(|walks| {
            let exposing = walks.aim.exposing.iter_mut().map(|known| &mut known.scope);
            walks.scopes.iter_mut().chain(exposing)
        });
        for scope in walked.chain([&mut stage.scope]) {
            scope.elections = job.elections;
        }
        invariants.unmerge(&job.protocol, &mut stage.scope);
    }
    // Walks check only the built-in properties.
    let has_built_in = invariants.is_empty() || job.only.is_none();
    stages.retain(|stage| match stage.walks {
        Some(_) => has_built_in,
        None => invariants.fit(&stage.scope),
    });
    if stages.is_empty() {
        let flag = vacuity::missing_flag(job.only, &job.protocol, &job.scope());
        let flag = flag.unwrap_or("a failure");
        return Err(format!("these flags leave no scenario with anything to check; add {flag}"));
    }

    let mode = command.options.show_progress;
    // Today's Kafka has violations of its own. So each stage is searched with and without a change
    // to it, to find the difference.
    let (change, runs) = if Change::is_subject_of(sweep, &stages) {
        if !invariants.is_empty() {
            let remedy = "name a scenario or failures, as in --failures 1";
            return Err(format!("a comparison with Kafka checks no invariant of yours; {remedy}"));
        }
        let (change, runs) = run_comparison(sweep, &stages, mode, limits, to_the_end)?;
        let unasked = in_force::unasked(&command.model.changes(&job.protocol), &runs);
        if let Some(rule) = unasked.first().filter(|_| change.untried.is_empty()) {
            let name = &job.protocol.name;
            return Err(format!("no search of {name} asks the rule `{rule}`; use --protocol klog"));
        }
        (Some(change), runs)
    } else {
        (None, run_sweep(sweep, stages, mode, limits, search)?)
    };
    let left_out = sweep.left_out(&resize);
    Ok(conclude(command, &job.protocol, Criterion::Sweep, runs, &left_out, change.as_ref()))
}

/// Ends a search soon after a violation, unless the user asks for every result: in another format,
/// with `--verbose`, as recorded traces, or for an audit.
fn limits_after_a_violation(command: &args::Run) -> Vec<(Goal, u64)> {
    let options = &command.options;
    if !options.format.is_human() || options.verbose || options.audit || command.record.is_some() {
        return Vec::new();
    }
    let limit = |property| match property {
        Property::CommittedSurvives => STATES_AFTER_A_LOSS,
        _ => STATES_AFTER_A_VIOLATION,
    };
    let invariants = Property::ALL.iter().filter(|property| property.kind() == Kind::Always);
    invariants.map(|&property| (Goal::Violate(property), limit(property))).collect()
}

fn needs_single_search(command: &args::Run) -> bool {
    let files = &command.files;
    [&files.checkpoint, &files.resume, &command.hosts.hosts].into_iter().any(Option::is_some)
}

/// Chooses between single states and sets. An audit is about fingerprints, which sets do not have.
fn method(options: &SearchOptions) -> Result<Method, UsageError> {
    match (options.engine, options.audit) {
        (args::Engine::Symbolic, true) => {
            Err("the symbolic engine has no fingerprints to audit; remove --audit".into())
        }
        (args::Engine::Symbolic, false) => Ok(Method::Symbolic),
        (args::Engine::Auto, false) | (args::Engine::Walks, _) => Ok(Method::Automatic),
        _ => validate_engine(options).map(|()| Method::Explicit),
    }
}

/// Returns a sweep over many scenarios if the rules were changed. Returns `None` if the flags ask
/// for a single search by giving a scenario, a failure, a checkpoint or hosts.
fn sweep_of(command: &args::Run, job: &Job) -> Option<Sweep> {
    let has_own_budget = job.wrong_disks > Some(0) || job.elections.forced > 0;
    let is_open = command.model.leaves_failures_open(&job.protocol) && !has_own_budget;
    let is_swept = is_open && !needs_single_search(command);
    let has_graph = !command.symmetry && validate_progress(command, None, Checks::Progress).is_ok();
    is_swept.then(|| Sweep {
        protocol: job.protocol.clone(),
        only: job.only,
        checks: if has_graph { Checks::Progress } else { Checks::Safety },
        symmetry: !command.no_symmetry,
    })
}

/// Searches the sweep's scenarios in turn. A changed rule can abort a search, for example by
/// returning an invalid value. That is an error only if the sweep reaches no verdict.
pub fn run_sweep(
    sweep: &Sweep,
    stages: Vec<Stage>,
    mode: args::ShowProgress,
    limits: &Limits,
    search: &dyn Fn(&Job, &Limits) -> Result<Report, ResumeError>,
) -> Result<Vec<Report>, UsageError> {
    let searches = stages.iter().filter(|stage| stage.walks.is_none());
    let sizes: Vec<u64> = searches.map(|stage| stage.size).collect();
    let reporter = ProgressReporter::of_searches(mode, &sizes);
    let of_walks = Limits { watch: Counter::of_walks(mode), ..limits.clone() };
    let runs = sweep.run_in(stages, &of_walks, &mut |job, limits| {
        let expected_states = match job.failures {
            Some(_) => Stage::from(job.scope()).size,
            None => size(&job.scenario, "klog"),
        };
        let task = reporter.start(&job.scenario, expected_states);
        let report = search(job, &Limits { watch: task.watch(), ..limits.clone() })?;
        if report.violated().next().is_some() {
            reporter.note("violated; looking for a loss");
        }
        Ok(report)
    });
    let mut runs = runs.map_err(|error| error.to_string())?;

    // `take` turns an abort that a user's rule has caused into a bounded result and a message.
    let refusals: Vec<_> = runs.iter_mut().map(abort::take).collect();
    let mut refused = runs.iter().zip(refusals).filter_map(|(run, refusal)| Some((run, refusal?)));
    if decisive(&runs).is_none()
        && let Some((run, sentence)) = refused.next_back()
    {
        return Err(format!("in the scenario {}, {sentence}", run.scenario));
    }
    for error in runs.iter().filter_map(|run| run.disk.as_ref()) {
        print_error(&format!("check: {error}"));
    }
    Ok(runs)
}

/// Searches the sweep's scenarios with and without the change. A rule that aborts a search is an
/// error, unless the change is already known to add a violation.
fn run_comparison(
    sweep: &Sweep,
    stages: &[Stage],
    mode: args::ShowProgress,
    limits: &Limits,
    search: &dyn Fn(&Job, &Limits) -> Result<Report, ResumeError>,
) -> Result<(Change, Vec<Report>), UsageError> {
    let searches = stages.iter().filter(|stage| stage.walks.is_none()).count();
    let reporter = ProgressReporter::of_searches(mode, &vec![1; searches]);

    // Consecutive searches of the same scope count as one task of the progress bar.
    let mut current = None;
    let compared = change::compare(sweep, stages, limits, &mut |job, limits| {
        current.take_if(|(scope, _)| *scope != job.scope());
        let start = || (job.scope(), reporter.start(&job.scenario, 1));
        let (_, task) = current.get_or_insert_with(start);
        search(job, &Limits { watch: task.watch(), ..limits.clone() })
    });
    let (change, mut runs) = compared.map_err(|error| error.to_string())?;

    for run in &mut runs {
        if let Some(sentence) = abort::take(run)
            && change.adds.is_empty()
        {
            return Err(format!("in the scenario {}, {sentence}", run.scenario));
        }
        if let Some(error) = &run.disk {
            print_error(&format!("check: {error}"));
        }
    }
    Ok((change, runs))
}

/// Renders all runs. With `--record`, also saves the traces of the run that decides the verdict.
fn conclude(
    command: &args::Run,
    protocol: &Protocol,
    criterion: Criterion,
    mut runs: Vec<Report>,
    left_out: &[String],
    change: Option<&Change>,
) -> (u8, String) {
    // The walks of a sweep can refute a change, but are no part of its pass.
    let walked = match runs.iter().position(is_fruitless) {
        Some(index) if criterion == Criterion::Sweep => Some(runs.remove(index)),
        _ => None,
    };
    in_force::require_searched(protocol, &command.model.changes(protocol), &mut runs);

    let index = deciding_run(&runs, criterion, change);
    // A comparison may have fixed some of Kafka's gaps in that run, by further rules. Its traces
    // must be recorded under those rules too.
    let closed = change.and_then(|_| names::protocol(&text::protocol(&runs[index])).ok());
    let protocol = closed.as_ref().unwrap_or(protocol);

    // A search may have taken hours, so print its result even if recording fails.
    let verdict = if let Some(folder) = &command.record
        && let Err(error) = saving::record_paths(protocol, &mut runs[index], folder)
    {
        print_error(&format!("check: {error}"));
        Verdict::Error
    } else {
        criterion.verdict(&runs)
    };

    let options = &command.options;
    render(
        &Results {
            runs: &runs,
            walked: walked.as_ref(),
            left_out,
            change,
            criterion,
            verdict,
            verbose: options.verbose,
        },
        options.format,
    )
}

/// Returns the index of the run that decides the verdict.
fn deciding_run(runs: &[Report], criterion: Criterion, change: Option<&Change>) -> usize {
    let index = if let Some(added) = change.and_then(Change::worst) {
        Some(added.run)
    } else if criterion == Criterion::Sweep {
        decisive(runs).and_then(|shown| runs.iter().position(|run| std::ptr::eq(run, shown)))
    } else {
        // The first search of `--failures` is the largest.
        answering(runs).or(runs.iter().all(Report::exhausted).then_some(0))
    };
    // A search for one goal ends at the last.
    index.unwrap_or(runs.len() - 1)
}

/// Rejects the engines that know only the built-in properties, if the user has stated invariants.
pub fn validate_invariants(
    invariants: &Invariants,
    options: &SearchOptions,
    has_checkpoint_or_hosts: bool,
) -> Result<(), UsageError> {
    let Some(name) = invariants.ids().next() else { return Ok(()) };
    if !options.engine.allows_levelwise() {
        return Err(format!("only the levelwise engine can check `{name}`; remove --engine"));
    }
    if has_checkpoint_or_hosts {
        let remedy = "remove --checkpoint, --resume and --hosts";
        return Err(format!("`{name}` needs a search of its own; {remedy}"));
    }
    Ok(())
}

/// Rejects flags that the engine does not support. stateright has no fingerprint seed, depth limit
/// or memory limit.
pub fn validate_engine(options: &SearchOptions) -> Result<(), UsageError> {
    if options.engine == args::Engine::Symbolic {
        return Err("only `check run` can force the symbolic engine; remove --engine".into());
    }
    if options.engine == args::Engine::Walks {
        return Err("only `check run` takes random walks; remove --engine".into());
    }
    let given = [
        ("--audit", options.audit),
        ("--max-depth", options.max_depth.is_some()),
        ("--memory-limit", options.memory_limit.is_some()),
    ];
    match given.into_iter().find(|(_, given)| *given) {
        Some((option, _)) if options.engine == args::Engine::Stateright => {
            Err(format!("{option} is not supported by stateright; remove --engine"))
        }
        _ => Ok(()),
    }
}

/// Rejects flags that conflict with checking progress properties. These need the whole state graph
/// in memory, which only the levelwise engine keeps.
fn validate_progress(
    command: &args::Run,
    only: Option<&str>,
    asked: Checks,
) -> Result<(), UsageError> {
    let is_walked = command.options.engine == args::Engine::Walks;
    if is_walked || !Goal::needs_graph(only.and_then(Goal::of), asked) {
        return Ok(());
    }
    let files = &command.files;
    let uses_files =
        [&files.spill, &files.checkpoint, &files.resume].into_iter().any(Option::is_some);
    if command.options.engine.allows_levelwise() && !uses_files && command.hosts.hosts.is_none() {
        return Ok(());
    }
    let reason = "progress properties need the state graph in the memory of one process";
    Err(format!("{reason}; remove --engine, --spill, --checkpoint, --resume and --hosts"))
}

/// Decides whether to use symmetry reduction, which is the default where it is sound. With
/// checkpoints it is off unless `--symmetry` is given, so that the same flags always select the
/// same reduction when a search is resumed.
fn uses_symmetry(command: &args::Run, job: &Job) -> Result<bool, UsageError> {
    let checkpoints = command.files.checkpoint.is_some() || command.files.resume.is_some();
    let is_local = command.options.engine.allows_levelwise() && command.hosts.hosts.is_none();
    let goal = job.only.and_then(Goal::of);
    // Where the followers can be renamed, that reduction is sound under any rules. Otherwise
    // `asymmetric_rule` names a replaced rule under which equivalent states might behave
    // differently.
    let obstacle = if command.progress || Goal::needs_graph(goal, Checks::Safety) {
        Some("progress properties need every state".to_owned())
    } else if is_local && !checkpoints && job.can_rename_brokers() {
        None
    } else {
        let unsound =
            |rule| format!("symmetry reduction may be unsound with another rule `{rule}`");
        job.protocol.asymmetric_rule().map(unsound)
    };

    match obstacle {
        Some(obstacle) if command.symmetry => Err(format!("{obstacle}; remove --symmetry")),
        Some(_) => Ok(false),
        None => Ok(command.symmetry || !command.no_symmetry && !checkpoints),
    }
}

/// Validates the spill and checkpoint flags.
pub fn search_files(
    flags: &args::FileOptions,
    options: &SearchOptions,
    identity: &Identity,
) -> Result<Files, UsageError> {
    let checkpoint_flag = match (&flags.checkpoint, &flags.resume) {
        (Some(_), _) => Some("--checkpoint"),
        (None, Some(_)) => Some("--resume"),
        (None, None) => None,
    };
    let spill_flag = flags.spill.as_ref().map(|_| "--spill");

    if let Some(flag) = checkpoint_flag.or(spill_flag)
        && !options.engine.allows_levelwise()
    {
        return Err(format!("{flag} requires the levelwise engine; remove --engine"));
    }
    if let Some(flag) = checkpoint_flag
        && options.audit
    {
        return Err(format!("--audit searches twice, so it cannot be used with {flag}"));
    }
    if flags.spill.is_some() && options.memory_limit.is_none() {
        return Err("--spill requires --memory-limit".to_owned());
    }

    let folder = flags.checkpoint.as_ref().or(flags.resume.as_ref());
    let kept = folder.map(|folder| CheckpointConfig {
        folder: folder.clone(),
        identity: identity.clone(),
        resume: flags.checkpoint.is_none(),
    });
    Ok(Files { spill: flags.spill.clone(), kept })
}

pub fn limits(options: &SearchOptions, interrupted: &Arc<AtomicBool>) -> Limits {
    Limits {
        states: options.max_states,
        depth: options.max_depth,
        memory: memory::capped(options.memory_limit),
        threads: threads(options.threads),
        engine: match options.engine {
            args::Engine::Auto
            | args::Engine::Symbolic
            | args::Engine::Levelwise
            | args::Engine::Walks => Engine::Levelwise,
            args::Engine::Stateright => Engine::Stateright,
            args::Engine::Timely => Engine::Timely,
        },
        deadline: options
            .max_seconds
            .map(|seconds| Instant::now() + Duration::from_secs(seconds.unsigned_abs())),
        interrupted: Arc::clone(interrupted),
        met: Peers::default(),
        watch: Observer::default(),
    }
}

/// Connects to the other processes, if there is a hosts file. All must agree on `identity` and on
/// the limits.
pub fn connect_hosts(
    flags: &HostOptions,
    options: &SearchOptions,
    identity: &Identity,
    limits: &mut Limits,
) -> Result<(), UsageError> {
    let (Some(path), Some(process)) = (&flags.hosts, flags.process) else { return Ok(()) };
    if matches!(options.engine, args::Engine::Stateright | args::Engine::Symbolic) {
        return Err("--hosts uses the timely engine; remove --engine".into());
    }
    if options.audit {
        return Err("--audit cannot be used with --hosts; remove one of them".into());
    }

    let name = path.display();
    let text = fs::read_to_string(path)
        .map_err(|error| format!("{name}: {error}; name a file with HOST:PORT in each line"))?;
    let hosts = Hosts::read(&text).map_err(|error| format!("{name}: {error}"))?;

    let describe = |limit: Option<u64>| match limit {
        Some(limit) => limit.to_string(),
        None => "none".to_owned(),
    };
    let depth = describe(limits.depth.map(u64::from));
    let states = describe(limits.states);
    let question = format!("{identity}, max depth {depth}, max states {states}");

    let config = ClusterConfig {
        hosts: &hosts,
        process,
        workers: threads(options.threads),
        question: &question,
        wait: Duration::from_secs(flags.wait_seconds.into()),
        patience: PEER_TIMEOUT,
    };
    let cluster = Cluster::connect(&config).map_err(|error| format!("{name}: {error}"))?;

    let processes = hosts.processes();
    print_error(&format!("check: {processes} processes connected; starting the search"));
    limits.engine = Engine::Timely;
    limits.met = Peers::with(cluster);
    Ok(())
}

/// Renders the report of a search, or says in one line why it could not start.
pub fn finish(
    result: Result<Report, ResumeError>,
    render: impl FnOnce(Report) -> (u8, String),
) -> CommandResult {
    match result {
        Ok(report) => {
            for error in report.disk.iter().chain(&report.trouble) {
                print_error(&format!("check: {error}"));
            }
            Ok(render(abort::review(report)?))
        }
        Err(error @ ResumeError::Interrupted { .. }) => {
            print_error(&format!("check: {error}"));
            Ok((exit::INTERRUPTED, String::new()))
        }
        Err(ResumeError::Foreign { file, what, .. }) if what == Identity::MODEL => {
            let remedy = "use the version that wrote it, or start over";
            Err(format!(
                "{}: the model has changed since this checkpoint; {remedy}",
                file.display()
            ))
        }
        Err(error) => Err(error.to_string()),
    }
}

/// Returns the exit code and the output for these runs.
pub fn evaluate(runs: &[Report], criterion: Criterion, options: &SearchOptions) -> (u8, String) {
    let verdict = criterion.verdict(runs);
    render(
        &Results {
            runs,
            walked: None,
            left_out: &[],
            change: None,
            criterion,
            verdict,
            verbose: options.verbose,
        },
        options.format,
    )
}

fn render(results: &Results<'_>, format: Format) -> (u8, String) {
    let text = format.write(results);
    (results.verdict.exit(), if format.is_human() { colourize(text) } else { text })
}

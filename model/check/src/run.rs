//! `check run`: refuses flags that do not go together, asks `klog-verify`, and prints its answer.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::{Duration, Instant};

use klog_model::Protocol;
use klog_search::across::Peers;
use klog_search::{Identity, Limits, memory, text};
use klog_terminal::exit::{self, CommandResult, UsageError};
use klog_terminal::parallel::threads;
use klog_trace::usage::print_error;
use klog_verify::{Answer, Error, Plan, names, rule};
use levelwise_timely::{Cluster, ClusterConfig, Hosts};

use crate::args::{Engine, FileOptions, HostOptions, Run, SearchOptions};
use crate::formats::render;
use crate::progress::StatusLine;
use crate::saving;

/// In a distributed search, a peer that sends nothing for this long is considered dead.
const PEER_TIMEOUT: Duration = Duration::from_secs(10);

pub fn run_one(command: &Run, interrupted: &Arc<AtomicBool>) -> CommandResult {
    validate_limits(&command.options)?;
    validate_walks(command)?;
    let question = command.question();
    let options = command.how_to_search();
    let plan = Plan::new(&question, &options)?;
    validate_files(&command.files, &command.options)?;

    for note in question.rules.iter().filter_map(|line| rule::note_on_id(line)) {
        print_error(&format!("check: note: {note}"));
    }
    if let Some(folder) = &command.record {
        saving::prepare(folder)?;
    }

    let mut limits = limits(&command.options, interrupted);
    connect_hosts(&command.hosts, &command.options, &plan.identity(), &mut limits)?;

    // The status line is cleared at the end of this statement, before anything is printed.
    let result = plan.run(&limits, &StatusLine::new(command.options.show_progress));
    let mut answer = match result {
        Ok(answer) => answer,
        Err(Error::Interrupted(reason)) => {
            print_error(&format!("check: {reason}"));
            return Ok((exit::INTERRUPTED, String::new()));
        }
        Err(error) => return Err(error.to_string()),
    };

    // A search may have taken hours, so print its result even if recording fails.
    if let Some(folder) = &command.record
        && let Err(error) = record(&mut answer, &plan.protocol, folder)
    {
        answer.notes.push(error);
        answer.has_failed = true;
    }
    Ok(render(&answer, &command.options))
}

/// Saves the traces of the run that decides the verdict, or else those of the last.
fn record(answer: &mut Answer, protocol: &Protocol, folder: &Path) -> Result<(), UsageError> {
    let deciding = answer.deciding_run().and_then(|run| answer.runs.element_offset(run));
    let index = deciding.unwrap_or(answer.runs.len() - 1);
    let run = &mut answer.runs[index];

    // A comparison may have fixed some of Kafka's gaps in that run, by further rules. Its traces
    // must be recorded under those rules too.
    let closed = answer.change.as_ref().and_then(|_| names::protocol(&text::protocol(run)).ok());
    saving::record_paths(closed.as_ref().unwrap_or(protocol), run, folder)
}

pub fn limits(options: &SearchOptions, interrupted: &Arc<AtomicBool>) -> Limits {
    let deadline = |seconds: i64| Instant::now() + Duration::from_secs(seconds.unsigned_abs());
    Limits {
        states: options.max_states,
        depth: options.max_depth,
        memory: memory::capped(options.memory_limit),
        threads: threads(options.threads),
        engine: klog_verify::Engine::from(options.engine).explicit(),
        deadline: options.max_seconds.map(deadline),
        interrupted: Arc::clone(interrupted),
        ..Limits::default()
    }
}

/// Rejects the engines that only `check run` has, and the flags that the engine does not support.
pub fn validate_engine(options: &SearchOptions) -> Result<(), UsageError> {
    if options.engine == Engine::Symbolic {
        return Err("only `check run` can force the symbolic engine; remove --engine".into());
    }
    if options.engine == Engine::Walks {
        return Err("only `check run` takes random walks; remove --engine".into());
    }
    validate_limits(options)
}

/// stateright has no fingerprint seed, depth limit or memory limit.
fn validate_limits(options: &SearchOptions) -> Result<(), UsageError> {
    let given = [
        ("--audit", options.audit),
        ("--max-depth", options.max_depth.is_some()),
        ("--memory-limit", options.memory_limit.is_some()),
    ];
    match given.into_iter().find(|(_, given)| *given) {
        Some((option, _)) if options.engine == Engine::Stateright => {
            Err(format!("{option} is not supported by stateright; remove --engine"))
        }
        _ => Ok(()),
    }
}

/// Rejects the flags that walks have no use for, and theirs for any other engine.
fn validate_walks(command: &Run) -> Result<(), UsageError> {
    let first_given = |flags: &[(&'static str, bool)]| {
        flags.iter().find(|(_, is_given)| *is_given).map(|(flag, _)| *flag)
    };
    let options = &command.options;

    if options.engine != Engine::Walks {
        let of_walks = [("--walks", command.walks.is_some()), ("--seed", command.seed.is_some())];
        return match first_given(&of_walks) {
            Some(flag) => Err(format!("{flag} is for random walks; add --engine walks")),
            None => Ok(()),
        };
    }
    if options.max_states.is_some() {
        return Err("walks count no states; use --walks N in place of --max-states".into());
    }

    let of_searches = [
        ("--memory-limit", options.memory_limit.is_some()),
        ("--audit", options.audit),
        ("--symmetry", command.symmetry),
        ("--spill", command.files.spill.is_some()),
        ("--checkpoint", command.files.checkpoint.is_some()),
        ("--resume", command.files.resume.is_some()),
        ("--hosts", command.hosts.hosts.is_some()),
    ];
    match first_given(&of_searches) {
        Some(flag) => Err(format!("walks store no states; remove {flag} or --engine")),
        None => Ok(()),
    }
}

/// Validates the spill and checkpoint flags.
fn validate_files(flags: &FileOptions, options: &SearchOptions) -> Result<(), UsageError> {
    let checkpoint_flag = match (&flags.checkpoint, &flags.resume) {
        (Some(_), _) => Some("--checkpoint"),
        (None, Some(_)) => Some("--resume"),
        (None, None) => None,
    };
    let spill_flag = flags.spill.as_ref().map(|_| "--spill");

    if let Some(flag) = checkpoint_flag.or(spill_flag)
        && !klog_verify::Engine::from(options.engine).allows_levelwise()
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
    Ok(())
}

/// Connects to the other processes, if there is a hosts file. All must agree on `identity` and on
/// the limits.
fn connect_hosts(
    flags: &HostOptions,
    options: &SearchOptions,
    identity: &Identity,
    limits: &mut Limits,
) -> Result<(), UsageError> {
    let (Some(path), Some(process)) = (&flags.hosts, flags.process) else { return Ok(()) };
    if matches!(options.engine, Engine::Stateright | Engine::Symbolic) {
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
    limits.met = Peers::with(cluster);
    Ok(())
}

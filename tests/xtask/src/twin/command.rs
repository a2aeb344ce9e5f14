//! `check twin`: checks the Rust port of one of Kafka's public TLA+ modules.
//!
//! Such a port is a *twin* of its module. The *ladder* is the series of modules from `hw` to
//! `kip320`, which share their constants. `async-isr` has others. A *guard* is a precondition of an
//! action, which `--without` removes.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use klog_studies::twin::async_isr::{self, AsyncIsr};
use klog_studies::twin::run::{Job, Spec, run, run_twice};
use klog_studies::twin::{Constants, MODULES, Module, Property, Twin};
use klog_terms::usage::spelled;

use super::args::{self, Engine};
use super::exit::{CommandResult, UsageError};
use super::progress::ProgressReporter;
use super::run::{connect_hosts, evaluate, finish, limits, search_files, validate_engine};
use super::verdict::Criterion;
use crate::names::{hint, shown};

pub fn twin(command: &args::Twin, interrupted: &Arc<AtomicBool>) -> CommandResult {
    let options = &command.options;
    if options.engine == Engine::Stateright {
        return Err("`check twin` is not supported by stateright; remove --engine".into());
    }
    validate_engine(options)?;
    let job = job(command)?;

    let mut limits = limits(options, interrupted);
    let identity = job.identity();
    let files = search_files(&command.files, options, &identity)?;
    connect_hosts(&command.hosts, options, &identity, &mut limits)?;
    limits.watch = ProgressReporter::new(options.show_progress).watch(&command.module);

    let run = if options.audit { run_twice } else { run };
    finish(run(&job, &limits, &files), |report| evaluate(&[report], Criterion::Properties, options))
}

fn job(command: &args::Twin) -> Result<Job, UsageError> {
    let module = resolve_module(command)?;
    module.check().map_err(|out_of_range| out_of_range.to_string())?;

    let known: Vec<&'static str> = match module {
        Spec::Ladder(_) => Property::ALL.map(Property::name).to_vec(),
        Spec::AsyncIsr(_) => async_isr::Property::ALL.map(async_isr::Property::name).to_vec(),
    };
    let only = match &command.property {
        None => None,
        Some(name) => Some(one_of("property", name, &known, |known| known)?),
    };
    Ok(Job { module, only: only.copied(), symmetry: command.symmetry })
}

/// Returns the module with its constants. Rejects the constants of other modules.
fn resolve_module(command: &args::Twin) -> Result<Spec, UsageError> {
    let names: Vec<&str> =
        MODULES.iter().map(|module| module.name).chain([Spec::ASYNC_ISR]).collect();
    let module = *one_of("module", &command.module, &names, |name| name)?;
    let replicas = command.replicas;

    let ladder_flags = [
        ("--log-size", command.log_size),
        ("--max-records", command.max_records),
        ("--max-leader-epoch", command.max_leader_epoch),
    ];
    let async_isr_flags =
        [("--max-offset", command.max_offset), ("--max-version", command.max_version)];
    let reject = |flags: &[(&str, Option<u8>)], valid: &str| match flags
        .iter()
        .find(|(_, value)| value.is_some())
    {
        Some((flag, _)) => Err(format!("{flag} is not for {module}; it has {valid}")),
        None => Ok(()),
    };

    if module == Spec::ASYNC_ISR {
        reject(&ladder_flags, "--replicas, --max-offset and --max-version")?;
        let guards = async_isr::Guard::ALL;
        let without = removed_guard(command, &guards, |guard| guard.name())?;
        let max_offset = command.max_offset.unwrap_or(1);
        let max_version = command.max_version.unwrap_or(2);
        return Ok(Spec::AsyncIsr(AsyncIsr { replicas, max_offset, max_version, without }));
    }

    let module = Module::by_name(module).expect("a known name");
    let valid = "--replicas, --log-size, --max-records and --max-leader-epoch";
    reject(&async_isr_flags, valid)?;
    let without = removed_guard(command, module.guards, |guard| guard.name())?;
    let [log_size, max_records, max_leader_epoch] =
        ladder_flags.map(|(_, value)| value.unwrap_or(2));
    let constants = Constants { replicas, log_size, max_records, max_leader_epoch };
    Ok(Spec::Ladder(Twin { module, constants, without }))
}

fn removed_guard<G: Copy>(
    command: &args::Twin,
    guards: &[G],
    name: impl Fn(&G) -> &'static str,
) -> Result<Option<G>, UsageError> {
    let Some(requested) = &command.without else { return Ok(None) };
    one_of("guard", requested, guards, name).map(|guard| Some(*guard))
}

/// Finds the element of `all` whose name the user has `requested`, in any spelling.
fn one_of<'a, T>(
    what: &str,
    requested: &str,
    items: &'a [T],
    name: impl Fn(&'a T) -> &'static str,
) -> Result<&'a T, UsageError> {
    let names: Vec<&str> = items.iter().map(&name).collect();
    let meant = spelled(requested, names.iter().copied());
    items.iter().find(|item| Some(name(item)) == meant).ok_or_else(|| {
        format!("unknown {what} `{}`: {}", shown(requested), hint(requested, &names))
    })
}

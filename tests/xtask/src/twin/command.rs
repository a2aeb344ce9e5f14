//! `cargo xtask twin`: searches a port of a TLA+ module, and prints what TLC would.

use klog_check::cli::exit::{self, CommandResult, UsageError};
use klog_check::parallel::threads;
use levelwise::{Options, PackedSpace, Until, search};

use super::{Constants, Guard, MODULES, Module, Property, Twin};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The module.
    #[arg(long, value_parser = MODULES.each_ref().map(|module| module.name))]
    module: String,
    /// The number of replicas.
    #[arg(long, default_value_t = 3)]
    replicas: u8,
    /// The most records in a log.
    #[arg(long, default_value_t = 2)]
    log_size: u8,
    /// The number of records that are ever written.
    #[arg(long, default_value_t = 2)]
    max_records: u8,
    /// The largest leader epoch; the first is 0.
    #[arg(long, default_value_t = 2)]
    max_leader_epoch: u8,
    /// Check only this property, and stop at its shortest counterexample.
    #[arg(long, value_parser = Property::ALL.map(Property::name))]
    property: Option<String>,
    /// Remove this guard from the module.
    #[arg(long, value_name = "GUARD")]
    without: Option<String>,
}

pub fn run(args: &Args) -> CommandResult {
    let module = Module::by_name(&args.module).expect("clap has checked the name");
    let Args { replicas, log_size, max_records, max_leader_epoch, .. } = *args;
    let constants = Constants { replicas, log_size, max_records, max_leader_epoch };
    constants.check().map_err(|out_of_range| out_of_range.to_string())?;
    let without = args.without.as_deref().map(|name| guard(module, name)).transpose()?;

    let mut checked = Property::ALL.to_vec();
    match &args.property {
        Some(name) => checked.retain(|property| property.name() == name),
        None => checked.retain(|property| module.holds.contains(property)),
    }
    let options = Options {
        goals: checked.iter().map(|property| 1 << *property as u64).sum(),
        until: if args.property.is_some() { Until::AllHit } else { Until::Exhausted },
        threads: threads(None),
        ..Options::default()
    };
    let space = PackedSpace::new(Twin { module, constants, without });
    let outcome = search(&space, &options);

    let mut lines = Vec::new();
    for property in checked {
        let Some(hit) = outcome.hit(property.name()) else { continue };
        let path = outcome.path(&space, hit).expect("the model is deterministic");
        lines.push(format!("{} is violated in {} steps:", property.name(), hit.steps()));
        lines.extend(path.into_actions().iter().map(|action| format!("  {action}")));
    }
    let code = if lines.is_empty() { exit::OK } else { exit::VIOLATION };

    let verdict = if outcome.bound().is_none() { "exhausted" } else { "bounded" };
    lines.push(format!(
        "{verdict}: {} states, {} generated, depth {}\n",
        outcome.unique, outcome.counts.generated, outcome.depth
    ));
    Ok((code, lines.join("\n")))
}

fn guard(module: &Module, name: &str) -> Result<Guard, UsageError> {
    let names: Vec<_> = module.guards.iter().map(|guard| guard.name()).collect();
    let found = module.guards.iter().find(|guard| guard.name() == name);
    found.copied().ok_or_else(|| format!("no guard `{name}`; {} has {names:?}", module.name))
}

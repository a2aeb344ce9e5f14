//! Bounds for simulations, which run far longer than an exhaustive search could.
//!
//! [`Bounds`] give the cluster, and a budget for each kind of failure, which is how often it may
//! happen in one run.

use klog_check::names::arguments::switch;
use klog_terms::Acks;
use klog_terms::bounds::{Bounds, Clock, Elr, Interleaving, Metadata, Unclean};
use serde_json::{Map, Value};

/// Three brokers and a budget for most kinds of failure, enough for a thousand steps or more.
pub fn usual() -> Bounds {
    Bounds {
        brokers: 3,
        min_isr: 2,
        records: 60,
        acks: vec![Acks::None, Acks::Leader, Acks::All],
        moves: 12,
        crashes: 12,
        power_losses: 6,
        lag_checks: 20,
        checkpoints: 8,
        fences: 8,
        shutdowns: 6,
        resets: 30,
        min_isr_changes: 4,
        timeouts: 6,
        clock_jumps: 0,
        clock_setbacks: 0,
        deletions: 6,
        controller_failovers: 4,
        flushes: 8,
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    }
}

/// The bounds that simulations cycle through by default. They vary the cluster size, minimum ISR,
/// clock and election policy.
pub fn all() -> Vec<Bounds> {
    let sized = |brokers, min_isr| Bounds { brokers, min_isr, ..usual() };
    let exact = |bounds| Bounds {
        clock: Clock::Exact,
        lag_checks: 0,
        clock_jumps: 12,
        clock_setbacks: 2,
        ..bounds
    };
    vec![
        usual(),
        sized(2, 1),
        Bounds { unclean: Unclean::Allowed, ..usual() },
        sized(3, 1),
        Bounds { elr: Elr::Off, ..usual() },
        exact(usual()),
        sized(2, 2),
        Bounds { controller_failovers: 0, ..usual() },
        sized(4, 2),
        Bounds { elr: Elr::Off, unclean: Unclean::Allowed, ..usual() },
        sized(3, 3),
        Bounds { metadata: Metadata::OneByOne, ..usual() },
        exact(sized(2, 1)),
        sized(1, 1),
    ]
}

/// Overrides one bound, given as `NAME=VALUE` with the name it has in a log's header.
pub fn change(bounds: &Bounds, flag: &str) -> Result<Bounds, String> {
    let (name, value) = flag
        .split_once('=')
        .ok_or_else(|| "--bound needs NAME=VALUE; try crashes=3 or clock=exact".to_owned())?;

    // The bound is replaced in the JSON form, so that serde checks its name and its type.
    let Ok(Value::Object(mut fields)) = serde_json::to_value(bounds) else {
        return Err("bounds are not plain data; report this".to_owned());
    };
    let known = names();
    // Accept another spelling of a known name. An unknown one is reported once serde rejects it.
    let name = klog_terms::usage::spelled(name, known.iter().map(String::as_str)).unwrap_or(name);
    fields.insert(name.replace('-', "_"), json_value(name, value));
    let changed: Result<Bounds, _> = serde_json::from_value(Value::Object(fields));
    let changed = changed.map_err(|error| {
        if known.iter().any(|known| known == name) {
            format!("`{flag}`: {}; correct the value", klog_terms::json::problem(&error, ""))
        } else {
            // It may be one of Kafka's settings, with a password.
            format!("--bound: there is no such bound; the bounds are {}", known.join(", "))
        }
    })?;

    // The model has at most five brokers. The simulator has no steps for reassignments, or for the
    // retries of an idempotent producer (`sends`).
    if !(1..=5).contains(&changed.brokers) || changed.min_isr == 0 || changed.acks.is_empty() {
        return Err(format!("`{flag}`: brokers must be 1 to 5, min_isr 1 or more, acks not empty"));
    }
    if !changed.has_fixed_replicas() {
        return Err(format!(
            "`{flag}`: simulations do not reassign; try `conform edges --scenario reassign`"
        ));
    }
    if changed.sends > 0 {
        return Err(format!(
            "`{flag}`: simulations do not retry; try `conform edges --scenario retry`"
        ));
    }
    Ok(changed)
}

/// Converts what the user has typed for the bound `name` into its form in a log's header.
fn json_value(name: &str, typed: &str) -> Value {
    let typed = &typed.trim().to_ascii_lowercase().replace(['_', ' '], "-");
    // `switch` recognises the usual words for on and off.
    match (name, switch(typed)) {
        ("elr", Some(is_on)) => Value::from(if is_on { "on" } else { "off" }),
        ("unclean", Some(is_on)) => Value::from(if is_on { "allowed" } else { "forbidden" }),
        ("acks", _) => {
            typed.split(',').map(|acks| if acks == "-1" { "all" } else { acks }).collect()
        }
        _ => match typed.parse::<u8>() {
            Ok(number) => Value::from(number),
            Err(_) => Value::from(typed.as_str()),
        },
    }
}

/// The names of all bounds, sorted.
fn names() -> Vec<String> {
    // The index in `all()` of the first bounds with clock jumps and setbacks.
    const WITH_EXACT_CLOCK: usize = 5;

    // Serialization omits some bounds when they have their default value. To get their names, give
    // them another value in `full` or list them in `omitted`.
    let full = Bounds { leader_epochs: 1, ..all()[WITH_EXACT_CLOCK].clone() };
    let fields: Map<String, Value> = match serde_json::to_value(full) {
        Ok(Value::Object(fields)) => fields,
        _ => Map::new(),
    };
    let omitted = ["clock", "elr", "flush", "metadata", "unclean"].map(str::to_owned);
    let mut names: Vec<String> = fields.into_iter().map(|(name, _)| name).chain(omitted).collect();
    names.sort_unstable();
    names.dedup();
    names
}

//! The flags that select what to check (scenario, protocol, faults, bounds), parsed and printed.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::{Args as ClapArgs, ValueEnum};
use klog_model::PLAIN;
use klog_terminal::arguments::in_range;
use klog_trace::bounds::{self, Bounds};
use klog_trace::usage::spelled;
use klog_verify::{Overrides, Question, in_force, names};
use serde_json::Value;

use crate::budget_args::Budgets;

pub const DEFAULT_PROTOCOL: &str = "klog";

/// The headings of the help.
pub const WHAT: &str = "What to check";
pub const CLUSTER: &str = "Cluster and clients";
const SETTINGS: &str = "Model settings";

/// A protocol and its changes, for a command that takes no bounds.
#[derive(Debug, ClapArgs)]
pub struct ProtocolArgs {
    /// klog, plain-isr, a release such as kafka-3.9, or a protocol file.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_PROTOCOL, help_heading = WHAT)]
    protocol: String,
    /// Inject a known bug (`check list faults`), such as KIP-101; repeatable.
    #[arg(long = "fault", value_name = "FAULT", help_heading = WHAT)]
    faults: Vec<String>,
    /// Replace a rule (`check list rules`) with 'NAME: EXPRESSION'; repeatable.
    #[arg(long = "rule", value_name = "RULE", help_heading = WHAT)]
    rules: Vec<String>,
}

impl ProtocolArgs {
    pub fn question(&self) -> Question {
        Question {
            protocol: self.protocol.clone(),
            folder: Some(PathBuf::new()),
            faults: self.faults.clone(),
            rules: self.rules.clone(),
            ..Question::default()
        }
    }
}

/// A scenario, a protocol, and overrides of their faults and bounds.
#[derive(Clone, Debug, ClapArgs)]
#[command(allow_negative_numbers = true)]
pub struct ModelArgs {
    /// The scenario (`check list scenarios`) [default: one-crash].
    ///
    /// If you give bounds but no scenario, the defaults are 2 brokers, min ISR 1, 2 records with
    /// acks=all, and only the failures that you name. If you change a rule and name no failure,
    /// `check run` tries one scenario after another in your sizes.
    #[arg(long, value_name = "NAME", help_heading = WHAT, display_order = 0)]
    pub scenario: Option<String>,
    /// klog, full-klog, plain-isr, a release such as kafka-3.9, or a protocol file.
    ///
    /// A fault or a rule takes klog's safeguards away, because they could mask it, unless it is one
    /// of them. Use full-klog to apply it to all of klog's rules.
    #[arg(long, value_name = "NAME", default_value = DEFAULT_PROTOCOL)]
    #[arg(help_heading = WHAT, display_order = 1)]
    pub protocol: String,
    /// Inject a known bug (`check list faults`), such as KIP-101; repeatable.
    #[arg(long = "fault", value_name = "FAULT", help_heading = WHAT, display_order = 2)]
    pub faults: Vec<String>,
    /// Replace a rule (`check list rules`) with 'NAME: EXPRESSION'; repeatable.
    #[arg(long = "rule", value_name = "RULE", help_heading = WHAT, display_order = 3)]
    pub rules: Vec<String>,
    /// Any N failures, of any kinds and in any order, in place of the scenario's.
    ///
    /// Every kind under "Failure budgets" counts, and so does each retry of a batch. The flag of a
    /// kind then limits that kind. Both clocks are searched, unless you give --clock.
    #[arg(long, value_name = "N", value_parser = in_range(0..=20))]
    #[arg(help_heading = WHAT, display_order = 4)]
    pub failures: Option<u8>,
    /// Number of brokers, 1 to 5.
    #[arg(long, help_heading = CLUSTER, value_parser = in_range(1..=5))]
    pub brokers: Option<u8>,
    /// Kafka's name for the number of brokers that are no spares.
    #[arg(long, alias = "replication.factor", hide = true, value_parser = in_range(1..=5))]
    #[arg(conflicts_with_all = ["brokers", "spares"])]
    pub replication_factor: Option<u8>,
    /// `min.insync.replicas`, 1 to 5.
    #[arg(long, help_heading = CLUSTER, value_parser = in_range(1..=5))]
    #[arg(aliases = ["min.insync.replicas", "min-insync-replicas"])]
    pub min_isr: Option<u8>,
    /// Number of records that clients produce.
    #[arg(long, help_heading = CLUSTER, value_parser = in_range(0..=20))]
    pub records: Option<u8>,
    /// An `acks` setting that producers may use; may be repeated.
    #[arg(long, value_enum, allow_negative_numbers = true, help_heading = CLUSTER)]
    #[arg(value_delimiter = ',')]
    pub acks: Vec<Acks>,
    #[command(flatten)]
    budgets: Budgets,
    /// How many of the brokers have no replica at the start.
    #[arg(long, help_heading = CLUSTER, value_parser = in_range(0..=4))]
    pub spares: Option<u8>,
    /// Number of leader epochs to explore; 0 for no limit.
    #[arg(long, help_heading = CLUSTER, value_parser = in_range(0..=20))]
    pub leader_epochs: Option<u8>,
    /// How time passes.
    #[arg(long, value_enum, help_heading = SETTINGS)]
    pub clock: Option<Clock>,
    /// How much of the unflushed log survives a power loss.
    #[arg(long, value_enum, help_heading = SETTINGS)]
    pub flush: Option<Flush>,
    /// Whether the controller tracks eligible leader replicas (KIP-966).
    #[arg(long, value_enum, help_heading = SETTINGS)]
    #[arg(alias = "eligible.leader.replicas.version")]
    pub elr: Option<Elr>,
    /// Whether a broker outside ISR and ELR may be elected.
    #[arg(long, value_enum, help_heading = SETTINGS)]
    #[arg(alias = "unclean.leader.election.enable")]
    pub unclean: Option<Unclean>,
    /// Whether a broker may apply several metadata records in one step.
    #[arg(long, value_enum, help_heading = SETTINGS)]
    pub metadata: Option<Metadata>,
    /// Whether to merge steps whose interleaving cannot be observed.
    #[arg(long, value_enum, help_heading = SETTINGS)]
    pub interleaving: Option<Interleaving>,
}

/// Defines a copy of a library's enum that clap can parse. The libraries do not depend on clap.
///
/// Without the doc comments, which are passed on and become the help of each value,
/// `choice! { Clock = bounds::Clock { Slow, Exact, } }` expands to:
///
/// ```text
/// #[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
/// pub enum Clock { Slow, Exact }
///
/// impl From<Clock> for bounds::Clock {
///     fn from(chosen: Clock) -> Self {
///         match chosen { Clock::Slow => Self::Slow, Clock::Exact => Self::Exact }
///     }
/// }
/// ```
macro_rules! choice {
    ($(#[$doc:meta])* $name:ident = $target:path { $($(#[$of:meta])* $variant:ident,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
        pub enum $name {
            $($(#[$of])* $variant,)*
        }

        impl From<$name> for $target {
            fn from(chosen: $name) -> Self {
                match chosen {
                    $($name::$variant => Self::$variant,)*
                }
            }
        }
    };
}

pub(crate) use choice;

choice! {
    /// See [`bounds::Clock`].
    Clock = bounds::Clock {
        /// More than the lag limit may pass between any two steps.
        Slow,
        /// Time stands still except for clock jumps.
        Exact,
    }
}

choice! {
    /// See [`bounds::Flush`].
    Flush = bounds::Flush {
        /// Any prefix of the unflushed records may survive.
        Any,
        /// Either all unflushed records survive, or none does.
        NoneOrAll,
    }
}

choice! {
    /// See [`bounds::Elr`].
    Elr = bounds::Elr {
        /// A replica that leaves the ISR can stay eligible for election.
        #[value(aliases = ["true", "yes", "1"])]
        On,
        /// No ELR, as before KIP-966.
        #[value(aliases = ["false", "no", "0"])]
        Off,
    }
}

choice! {
    /// See [`bounds::Unclean`].
    Unclean = bounds::Unclean {
        /// Only if ISR and ELR are empty: klog then compares the replicas' logs, and Kafka elects
        /// the last known leader.
        #[value(aliases = ["false", "no", "off"])]
        Forbidden,
        /// Any active replica may be elected if no member of the ISR or ELR is available.
        #[value(aliases = ["true", "yes", "on"])]
        Allowed,
    }
}

choice! {
    /// See [`bounds::Metadata`].
    Metadata = bounds::Metadata {
        /// Any number of records per step.
        Coalesced,
        /// One record per step.
        OneByOne,
    }
}

choice! {
    /// See [`bounds::Interleaving`].
    Interleaving = bounds::Interleaving {
        /// Merge such steps, which gives fewer states.
        Merged,
        /// Deliver every message in a separate step.
        Full,
    }
}

choice! {
    /// See [`klog_trace::Acks`].
    Acks = klog_trace::Acks {
        /// Do not wait for a response.
        #[value(name = "0")]
        None,
        /// Wait for the leader's append.
        #[value(name = "1")]
        Leader,
        /// Wait for the whole ISR; also -1.
        #[value(alias = "-1")]
        All,
    }
}

/// Returns the flag of [`ModelArgs`] that a file or a setting names, in any spelling.
pub fn flag_named(name: &str) -> Option<String> {
    let flags = <ModelArgs as clap::Args>::augment_args(clap::Command::new("run"));
    flags.get_arguments().find_map(|flag| {
        let long = flag.get_long()?;
        let names = flag.get_all_aliases().into_iter().flatten().chain([long]);
        spelled(name, names).map(|_| long.to_owned())
    })
}

impl ModelArgs {
    pub fn question(&self) -> Question {
        let bounds = Overrides {
            brokers: self.brokers,
            replication_factor: self.replication_factor,
            spares: self.spares,
            min_isr: self.min_isr,
            records: self.records,
            acks: self.acks.iter().copied().map(Into::into).collect(),
            budgets: self.budgets.0.clone(),
            leader_epochs: self.leader_epochs,
            clock: self.clock.map(Into::into),
            flush: self.flush.map(Into::into),
            elr: self.elr.map(Into::into),
            unclean: self.unclean.map(Into::into),
            metadata: self.metadata.map(Into::into),
            interleaving: self.interleaving.map(Into::into),
        };

        Question {
            protocol: self.protocol.clone(),
            folder: Some(PathBuf::new()),
            faults: self.faults.clone(),
            rules: self.rules.clone(),
            scenario: self.scenario.clone(),
            failures: self.failures,
            bounds,
            ..Question::default()
        }
    }
}

/// Returns the flags of `check run` and `check explore` for these rules and bounds.
pub fn model_flags(scenario: &str, rules: &str, bounds: &Bounds) -> String {
    let overrides =
        names::scenario(scenario).map(|scenario| override_flags(&scenario.bounds, bounds));
    format!(" --scenario {scenario}{}{}", protocol_flags(rules), overrides.unwrap_or_default())
}

/// Returns the flags for a protocol with faults and rules, such as `klog+truncate-to-hw`.
pub fn protocol_flags(rules: &str) -> String {
    let parts = names::parts(rules);
    // Flags would refuse a rule that replaces a part of a fault, which a protocol file can have.
    let mut replaced: Vec<&str> =
        parts.iter().flat_map(|part| in_force::replaced_by(part)).collect();
    replaced.sort_unstable();
    if replaced.windows(2).any(|pair| pair[0] == pair[1]) {
        return format!(" --protocol '{rules}'");
    }

    // A valid rule contains no quote, so it needs no escaping.
    let flag = |part: &&str| match names::line_of(part) {
        Some(line) => format!(" --rule '{line}'"),
        None => format!(" --fault {part}"),
    };
    // `plain-isr` with a change needs no flag, because a change to the default takes its safeguards
    // away.
    let is_implied = parts[0] == DEFAULT_PROTOCOL || parts[0] == PLAIN && parts.len() > 1;
    let version = (!is_implied).then(|| format!(" --protocol {}", parts[0]));
    version.into_iter().chain(parts[1..].iter().map(flag)).collect()
}

/// Returns the flags that turn the bounds `from` into `to`. Each flag is named after its field.
fn override_flags(from: &Bounds, to: &Bounds) -> String {
    let fields = |bounds| match serde_json::to_value(bounds) {
        Ok(Value::Object(fields)) => fields,
        _ => unreachable!("bounds are an object"),
    };
    let from_fields = fields(from);
    let to_fields = fields(to);

    // Serialisation omits fields that have their default value.
    let default = |name: &str| match name {
        "clock" => Value::from("slow"),
        "flush" => "any".into(),
        "elr" => "on".into(),
        "unclean" => "forbidden".into(),
        "metadata" => "coalesced".into(),
        _ => 0.into(),
    };
    let value_of = |fields: &serde_json::Map<String, Value>, name: &str| {
        fields.get(name).cloned().unwrap_or_else(|| default(name))
    };

    let mut names: Vec<&String> = from_fields.keys().chain(to_fields.keys()).collect();
    names.sort();
    names.dedup();

    let mut flags = String::new();
    if from.acks != to.acks {
        flags.extend(to.acks.iter().map(|acks| format!(" --acks {}", acks.as_str())));
    }
    for name in names.into_iter().filter(|name| *name != "acks") {
        let wanted = value_of(&to_fields, name);
        if value_of(&from_fields, name) != wanted {
            // As JSON, a word would be printed in quotes.
            let value = match wanted {
                Value::String(word) => word,
                other => other.to_string(),
            };
            let _ = write!(flags, " --{} {value}", name.replace('_', "-"));
        }
    }
    flags
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use klog_search::scenario::scenarios;

    use super::*;

    #[derive(Parser)]
    struct Flags {
        #[command(flatten)]
        model: ModelArgs,
    }

    #[test]
    fn override_flags_turn_any_scenario_into_any_other() {
        for from in scenarios() {
            for to in scenarios() {
                let flags = override_flags(&from.bounds, &to.bounds);
                let flags = Flags::try_parse_from(format!("check{flags}").split(' '));
                let bounds =
                    flags.expect("flags").model.question().bounds.apply(from.bounds.clone());
                assert_eq!(bounds, to.bounds, "{} of {}", to.name, from.name);
            }
        }
    }
}

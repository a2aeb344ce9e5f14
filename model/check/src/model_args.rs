//! The flags that select what to check (scenario, protocol, faults, bounds), parsed and printed.

use std::fmt::Write as _;
use std::path::PathBuf;

use clap::{Args as ClapArgs, ValueEnum};
use klog_model::{PLAIN, Protocol};
use klog_search::failure::Failure;
use klog_search::scenario::Scenario;
use klog_search::system::scope::Scope;
use klog_terminal::arguments::in_range;
use klog_terminal::exit::UsageError;
use klog_trace::bounds::{self, Bounds};
use klog_trace::usage::spelled;
use klog_verify::in_force::{self, Replaced};
use klog_verify::protocol_file::ProtocolFile;
use klog_verify::rule::Line;
use klog_verify::{names, vacuity};
use serde_json::Value;

pub use klog_verify::sweep::DEFAULT_SCENARIO;

pub const DEFAULT_PROTOCOL: &str = "klog";

/// The headings of the help.
pub const WHAT: &str = "What to check";
const CLUSTER: &str = "Cluster and clients";
const FAILURES: &str = "Failure budgets";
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
    pub fn model(&self) -> ModelArgs {
        ModelArgs {
            protocol: self.protocol.clone(),
            faults: self.faults.clone(),
            rules: self.rules.clone(),
            ..ModelArgs::default()
        }
    }
}

/// A scenario, a protocol, and overrides of their faults and bounds.
#[derive(Clone, Debug, Default, PartialEq, Eq, ClapArgs)]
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
    /// Where the path of a protocol file starts.
    #[arg(skip)]
    pub folder: PathBuf,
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
    /// Budget of leadership moves.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub moves: Option<u8>,
    /// Budget of process crashes.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub crashes: Option<u8>,
    /// Budget of power losses.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub power_losses: Option<u8>,
    /// Budget of lag checks that find a lagging follower, with `--clock slow`.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub lag_checks: Option<u8>,
    /// Budget of high watermark checkpoints.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub checkpoints: Option<u8>,
    /// Budget of session expiries that fence a running broker.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub fences: Option<u8>,
    /// Budget of controlled shutdowns.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub shutdowns: Option<u8>,
    /// Budget of connection resets between running nodes.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub resets: Option<u8>,
    /// Budget of changes to `min.insync.replicas`.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub min_isr_changes: Option<u8>,
    /// Budget of produce timeouts.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub timeouts: Option<u8>,
    /// Budget of forward clock jumps, each longer than replica.lag.time.max.ms. Needs `--clock
    /// exact`.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub clock_jumps: Option<u8>,
    /// Budget of backward clock jumps, with `--clock exact`.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub clock_setbacks: Option<u8>,
    /// Budget of deletions of committed records by a leader.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub deletions: Option<u8>,
    /// Budget of controller failovers that leave a stale controller running.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub controller_failovers: Option<u8>,
    /// Budget of flushes that run concurrently with writes to the log.
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub flushes: Option<u8>,
    /// Budget of requests that start, replace or cancel a reassignment (KIP-455).
    #[arg(long, help_heading = FAILURES, value_parser = in_range(0..=20))]
    pub reassignments: Option<u8>,
    /// Budget of batches that an idempotent producer sends, retries included; it has acks=all.
    #[arg(long, help_heading = CLUSTER, value_parser = in_range(0..=20))]
    pub sends: Option<u8>,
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

/// Defines a copy of a klog-trace enum that clap can parse. klog-trace does not depend on clap.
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

/// See [`klog_trace::Acks`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Acks {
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

pub type Resolved = Result<(Scenario, Protocol, Bounds), UsageError>;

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
    /// Looks up the scenario and the protocol, and applies the overrides.
    pub fn resolve(&self) -> Resolved {
        let protocol = self.changed_protocol()?;

        // Bounds alone start from a scenario without failures. Changed rules with no failure named
        // start from the default scenario, so that something can go wrong.
        let is_custom = self.has_bounds() && !self.leaves_failures_open(&protocol);
        let default = if is_custom { names::CUSTOM } else { DEFAULT_SCENARIO };
        let scenario = names::scenario(self.scenario.as_deref().unwrap_or(default))?;
        self.allow_wrong_disks(scenario.scope().wrong_disks)?;

        // With `--failures`, each kind first gets the whole total as its budget. The flags are then
        // applied again, because they may limit a kind.
        let mut bounds = self.apply(scenario.bounds.clone());
        if let Some(total) = self.failures {
            bounds = self.apply(Scope::each_kind(&bounds, total));
        }

        let has_weak_acks = self.acks.iter().any(|acks| *acks != Acks::All);
        if has_weak_acks && bounds.sends > 0 && self.failures.is_none() {
            return Err(
                "an idempotent producer always has acks=all; remove --acks, or use --sends 0"
                    .into(),
            );
        }
        let scope = Scope::new(bounds.clone(), self.failures);
        vacuity::validate(&scope.with_wrong_disks(scenario.scope().wrong_disks))?;
        Ok((scenario, protocol, bounds))
    }

    /// Applies `--fault` and `--rule` to the protocol. Fails unless each of them is then in force.
    fn changed_protocol(&self) -> Result<Protocol, UsageError> {
        let mut protocol = names::protocol_or_file(&self.protocol, &self.folder)?;
        let had_changed_safeguard = protocol.changed_safeguard().is_some();
        // A `--rule` replaces the line that a protocol file has for the same rule.
        let of_file = if self.has_protocol_file() { protocol.added() } else { Vec::new() };
        for name in &self.faults {
            protocol = names::with_fault(protocol, name)?;
        }
        for line in &self.rules {
            let line = Line::parse(line)?;
            names::remove_line(&mut protocol, line.rule(), &of_file);
            protocol = line.add_to(protocol)?;
        }

        in_force::require_every_fault(&protocol)?;
        let in_spelling = names::typed_changes(&self.protocol, &self.folder);
        for part in in_spelling.into_iter().chain(self.faults.iter().map(String::as_str)) {
            in_force::require_in_force(&protocol, part)?;
        }
        // A file may say that its system has no safeguards, which is true of its base.
        if !had_changed_safeguard {
            in_force::require_safeguards(&protocol)?;
        }
        Ok(protocol)
    }

    /// Returns what each fault and rule replaces in the [resolved](Self::resolve) protocol.
    /// Without any, a protocol file counts as one change.
    pub fn changes(&self, protocol: &Protocol) -> Vec<Replaced> {
        let faults = self.faults.iter().flat_map(|name| names::fault(name));
        let added_faults = faults.filter(|fault| !protocol.inherits(*fault));
        let lines = self.rules.iter().flat_map(|line| Line::parse(line));

        let mut changes: Vec<Replaced> =
            added_faults.map(|fault| in_force::replaced_by(fault.info().name)).collect();
        changes.extend(lines.map(|line| vec![line.rule()]));
        let joined = names::typed_changes(&self.protocol, &self.folder).into_iter();
        let joined = joined.filter_map(|part| match names::fault(part) {
            Ok(fault) => (!protocol.inherits(fault)).then_some(fault.info().name),
            Err(_) => Some(part),
        });
        changes.extend(joined.map(in_force::replaced_by).filter(|rules| !rules.is_empty()));
        if changes.is_empty() {
            changes.push(protocol.changed_rules());
        }
        changes
    }

    /// Refuses kept starts and forced elections for a protocol that cannot have them.
    pub fn require_epoch_starts(&self) -> Result<(), UsageError> {
        let base = names::parts(&self.protocol)[0];
        let lacks_them = |base: Protocol| {
            // `facing` turns the safeguards on, so this asks whether the protocol could have them
            // at all.
            base.name == PLAIN || !base.rule_set().facing(Some(0)).has_epoch_starts()
        };
        if names::protocol(base).is_ok_and(lacks_them) {
            return Err(format!(
                "{base} has neither epoch starts nor forced elections; use --protocol klog"
            ));
        }
        Ok(())
    }

    /// Refuses wrong disks, which bring in klog's rules, if the user has left them out.
    pub fn allow_wrong_disks(&self, budget: Option<u8>) -> Result<(), UsageError> {
        let is_plain =
            names::protocol(names::parts(&self.protocol)[0]).is_ok_and(|base| base.name == PLAIN);
        if is_plain && budget.is_some() {
            return Err(format!("{PLAIN} has no rules for wrong disks; use --protocol klog"));
        }
        Ok(())
    }

    /// Returns the searches that the [resolved](Self::resolve) bounds need. That is one, unless
    /// `--failures` is given.
    pub fn scopes(&self, bounds: Bounds) -> Vec<Scope> {
        let Some(total) = self.failures else { return vec![bounds.into()] };
        let clocks = match self.clock {
            Some(clock) => vec![clock.into()],
            None => Scope::CLOCKS.to_vec(),
        };
        Scope::any(total, &bounds, &clocks)
    }

    /// Whether there is a fault, a rule or a protocol file to check, and neither a scenario nor a
    /// failure is named. `protocol` is the [resolved](Self::resolve) one.
    pub fn leaves_failures_open(&self, protocol: &Protocol) -> bool {
        let is_changed = !protocol.added().is_empty() || !protocol.own.is_empty();
        let has_subject = is_changed || !self.faults.is_empty() || self.has_protocol_file();
        has_subject && !self.names_failures()
    }

    /// Whether a scenario or a flag says what may fail.
    pub fn names_failures(&self) -> bool {
        self.scenario.is_some() || self.failures.is_some() || !self.named_failures().is_empty()
    }

    /// Returns the kinds of failure that must happen in a search within this resolved scope.
    pub fn requested(&self, scope: &Scope) -> Vec<Failure> {
        // A named scenario must reach every failure that it allows. Otherwise only those count that
        // a flag names.
        if self.scenario.is_some() && self.failures.is_none() {
            return Failure::allowed_in(scope);
        }
        let mut requested = self.named_failures();
        let own_budgets = [Failure::WrongDisk, Failure::ForcedElection];
        requested.extend(own_budgets.into_iter().filter(|kind| kind.most(scope) > 0));
        requested
    }

    /// The kinds whose own flag allows a failure. `--sends` selects the producer.
    fn named_failures(&self) -> Vec<Failure> {
        Failure::allowed_in(&Bounds { sends: 0, ..self.apply(Bounds::NOTHING) }.into())
    }

    fn has_protocol_file(&self) -> bool {
        ProtocolFile::is_path(names::parts(&self.protocol)[0])
    }

    /// Whether any flag sets a bound.
    fn has_bounds(&self) -> bool {
        // Every field but these six is a bound, so compare with a copy that has only these.
        let Self { scenario, protocol, folder, faults, rules, interleaving, .. } = self.clone();
        *self != Self { scenario, protocol, folder, faults, rules, interleaving, ..Self::default() }
    }

    /// Applies the flags to a scenario's bounds.
    pub fn apply(&self, mut bounds: Bounds) -> Bounds {
        let set = |field: &mut u8, flag: Option<u8>| *field = flag.unwrap_or(*field);
        let with_spares = self.replication_factor.map(|replicas| replicas + bounds.spares);
        set(&mut bounds.brokers, self.brokers.or(with_spares));
        set(&mut bounds.min_isr, self.min_isr);
        set(&mut bounds.records, self.records);
        set(&mut bounds.moves, self.moves);
        set(&mut bounds.crashes, self.crashes);
        set(&mut bounds.power_losses, self.power_losses);
        set(&mut bounds.lag_checks, self.lag_checks);
        set(&mut bounds.checkpoints, self.checkpoints);
        set(&mut bounds.fences, self.fences);
        set(&mut bounds.shutdowns, self.shutdowns);
        set(&mut bounds.resets, self.resets);
        set(&mut bounds.min_isr_changes, self.min_isr_changes);
        set(&mut bounds.timeouts, self.timeouts);
        set(&mut bounds.clock_jumps, self.clock_jumps);
        set(&mut bounds.clock_setbacks, self.clock_setbacks);
        set(&mut bounds.deletions, self.deletions);
        set(&mut bounds.controller_failovers, self.controller_failovers);
        set(&mut bounds.flushes, self.flushes);
        set(&mut bounds.reassignments, self.reassignments);
        set(&mut bounds.sends, self.sends);
        set(&mut bounds.spares, self.spares);
        set(&mut bounds.leader_epochs, self.leader_epochs);

        bounds.clock = self.clock.map_or(bounds.clock, Into::into);
        bounds.flush = self.flush.map_or(bounds.flush, Into::into);
        bounds.elr = self.elr.map_or(bounds.elr, Into::into);
        bounds.unclean = self.unclean.map_or(bounds.unclean, Into::into);
        bounds.metadata = self.metadata.map_or(bounds.metadata, Into::into);
        bounds.interleaving = self.interleaving.map_or(bounds.interleaving, Into::into);

        if !self.acks.is_empty() {
            let acks = self.acks.iter().map(|acks| match acks {
                Acks::None => klog_trace::Acks::None,
                Acks::Leader => klog_trace::Acks::Leader,
                Acks::All => klog_trace::Acks::All,
            });
            bounds.acks = acks.collect();
            bounds.acks.sort_unstable();
            bounds.acks.dedup();
        }
        bounds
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
                let bounds = flags.expect("flags").model.apply(from.bounds.clone());
                assert_eq!(bounds, to.bounds, "{} of {}", to.name, from.name);
            }
        }
    }
}

//! What to check, in the names that a user types.

use std::path::PathBuf;

use klog_model::{KLOG, PLAIN, Protocol};
use klog_search::failure::Failure;
use klog_search::scenario::Scenario;
use klog_search::system::scope::Scope;
use klog_trace::bounds::{Bounds, Budget, Clock, Elr, Flush, Interleaving, Metadata, Unclean};
use klog_trace::{Acks, Elections};

use crate::in_force::{self, Replaced};
use crate::protocol_file::ProtocolFile;
use crate::rule::Line;
use crate::sweep::DEFAULT_SCENARIO;
use crate::{names, vacuity};

/// A protocol, what may fail, and what must hold. Most fields are flags of `check run`.
#[derive(Clone, Debug)]
pub struct Question {
    /// A name such as `klog` or `kafka-3.9+truncate-to-hw`, or the path of a protocol file.
    pub protocol: String,
    /// Where that path starts. Without a folder no file is read, as is right for a link.
    pub folder: Option<PathBuf>,
    pub faults: Vec<String>,
    /// Each is `NAME: EXPRESSION`.
    pub rules: Vec<String>,

    pub scenario: Option<String>,
    /// Any so many failures, in place of the scenario's.
    pub failures: Option<u8>,
    pub bounds: Overrides,
    pub wrong_disks: Option<u8>,
    pub forced_elections: Option<u8>,
    pub kept_starts: Option<u8>,
    /// Whether even an unchanged protocol gets a [sweep](crate::sweep), if no failure is named.
    pub tries_every_scenario: bool,
    /// Where a sweep first looks briefly for a lost record.
    pub first_look: Option<Scope>,

    /// The only property, witness or invariant to check.
    pub property: Option<String>,
    /// Each is `NAME: EXPRESSION`.
    pub invariants: Vec<String>,
    /// Whether to check the progress properties too. A sweep does so anyway.
    pub progress: bool,
}

impl Default for Question {
    fn default() -> Self {
        Self {
            protocol: KLOG.into(),
            folder: None,
            faults: Vec::new(),
            rules: Vec::new(),
            scenario: None,
            failures: None,
            bounds: Overrides::default(),
            wrong_disks: None,
            forced_elections: None,
            kept_starts: None,
            tries_every_scenario: false,
            first_look: None,
            property: None,
            invariants: Vec::new(),
            progress: false,
        }
    }
}

impl Question {
    /// Looks up the scenario and the protocol, and applies the overrides.
    pub fn resolve(&self) -> Result<(Scenario, Protocol, Bounds), String> {
        let protocol = self.changed_protocol()?;

        // Bounds alone start from a scenario without failures. Changed rules with no failure named
        // start from the default scenario, so that something can go wrong.
        let is_custom = self.has_bounds() && !self.leaves_failures_open(&protocol);
        let default = if is_custom { names::CUSTOM } else { DEFAULT_SCENARIO };
        let scenario = names::scenario(self.scenario.as_deref().unwrap_or(default))?;
        self.allow_wrong_disks(scenario.scope().wrong_disks)?;

        // With `--failures`, each kind first gets the whole total as its budget. The flags are then
        // applied again, because they may limit a kind.
        let mut bounds = self.bounds.apply(scenario.bounds.clone());
        if let Some(total) = self.failures {
            bounds = self.bounds.apply(Scope::each_kind(&bounds, total));
        }

        let has_weak_acks = self.bounds.acks.iter().any(|acks| *acks != Acks::All);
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
    fn changed_protocol(&self) -> Result<Protocol, String> {
        let mut protocol = names::protocol_or_file(&self.protocol, self.folder.as_deref())?;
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
        let in_spelling = names::typed_changes(&self.protocol, self.folder.as_deref());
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
        let joined = names::typed_changes(&self.protocol, self.folder.as_deref()).into_iter();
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
    pub(crate) fn require_epoch_starts(&self) -> Result<(), String> {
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
    pub(crate) fn allow_wrong_disks(&self, budget: Option<u8>) -> Result<(), String> {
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
        let clocks = match self.bounds.clock {
            Some(clock) => vec![clock],
            None => Scope::CLOCKS.to_vec(),
        };
        Scope::any(total, &bounds, &clocks)
    }

    /// Whether there is a fault, a rule or a protocol file to check, and neither a scenario nor a
    /// failure is named. `protocol` is the [resolved](Self::resolve) one.
    pub fn leaves_failures_open(&self, protocol: &Protocol) -> bool {
        let is_changed = !protocol.added().is_empty() || !protocol.own.is_empty();
        let has_subject = self.tries_every_scenario
            || is_changed
            || !self.faults.is_empty()
            || self.has_protocol_file();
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
        Failure::allowed_in(&Bounds { sends: 0, ..self.bounds.apply(Bounds::NOTHING) }.into())
    }

    fn has_protocol_file(&self) -> bool {
        ProtocolFile::is_path(names::parts(&self.protocol)[0])
    }

    /// Whether any bound is given. The interleaving changes only how a scenario is searched.
    fn has_bounds(&self) -> bool {
        let unbounded =
            Overrides { interleaving: self.bounds.interleaving, ..Overrides::default() };
        self.failures.is_some() || self.bounds != unbounded
    }

    pub(crate) fn elections(&self) -> Elections {
        let forcing = Elections::USUAL.forcing(self.forced_elections.unwrap_or(0));
        self.kept_starts.map_or(forcing, |starts| forcing.keeping(starts))
    }

    /// The budget of wrong disks. Any budget turns the safeguards on, which other flags need too.
    pub(crate) fn disks(&self) -> Option<u8> {
        self.wrong_disks.or(self.bounds_elections().then_some(0))
    }

    pub(crate) fn bounds_elections(&self) -> bool {
        self.kept_starts.is_some() || self.forced_elections.is_some()
    }
}

/// The sizes, budgets and settings that replace those of a scenario.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Overrides {
    pub brokers: Option<u8>,
    /// The number of brokers that are no spares.
    pub replication_factor: Option<u8>,
    pub spares: Option<u8>,
    pub min_isr: Option<u8>,
    pub records: Option<u8>,
    pub acks: Vec<Acks>,
    pub budgets: Vec<(Budget, u8)>,
    pub leader_epochs: Option<u8>,
    pub clock: Option<Clock>,
    pub flush: Option<Flush>,
    pub elr: Option<Elr>,
    pub unclean: Option<Unclean>,
    pub metadata: Option<Metadata>,
    pub interleaving: Option<Interleaving>,
}

impl Overrides {
    pub fn budget(&self, kind: Budget) -> Option<u8> {
        self.budgets.iter().find(|(given, _)| *given == kind).map(|(_, count)| *count)
    }

    pub fn apply(&self, usual: Bounds) -> Bounds {
        let with_spares = self.replication_factor.map(|replicas| replicas + usual.spares);
        let budgeted = usual.with_budgets(|kind| self.budget(kind).unwrap_or(usual.budget(kind)));

        let mut acks = usual.acks;
        if !self.acks.is_empty() {
            acks.clone_from(&self.acks);
            acks.sort_unstable();
            acks.dedup();
        }

        Bounds {
            brokers: self.brokers.or(with_spares).unwrap_or(usual.brokers),
            spares: self.spares.unwrap_or(usual.spares),
            min_isr: self.min_isr.unwrap_or(usual.min_isr),
            records: self.records.unwrap_or(usual.records),
            acks,
            leader_epochs: self.leader_epochs.unwrap_or(usual.leader_epochs),
            clock: self.clock.unwrap_or(usual.clock),
            flush: self.flush.unwrap_or(usual.flush),
            elr: self.elr.unwrap_or(usual.elr),
            unclean: self.unclean.unwrap_or(usual.unclean),
            metadata: self.metadata.unwrap_or(usual.metadata),
            interleaving: self.interleaving.unwrap_or(usual.interleaving),
            ..budgeted
        }
    }
}

//! Finds the cause of a *harm* (a lost record, diverged logs or a stalled commit) or of a
//! violation, by replaying its steps with fewer faults.

use klog_protocol::Protocol;
use klog_protocol::fault::Fault;
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_show::harm::Harm;
use klog_show::history::History;
use klog_terms::property::Property;
use klog_terms::{Action, ClusterView};

use super::cause::{Cause, ending, gap, violation_after};
use crate::names;
use crate::rule::forms::Form;
use crate::rule::is_correct_line;
use crate::stories::saved_by;

/// A correct rule longer than this is shown by name only. `check list rules` prints it in full.
const MAX_LINE: usize = 60;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blame {
    /// Faults or custom rules are the cause: the same steps do not cause this harm under `klog`.
    Rules(Culprits),
    /// The steps also lose the record under `klog`, through failures that replication does not
    /// guarantee to survive.
    Beyond(Cause),
    /// The steps also cause the harm under `klog`, although replication guarantees to prevent it.
    Klog,
    /// The steps cause the harm in the real code, but not in the model.
    Code,
}

/// The faults and custom rules that are needed to reproduce a harm or a violation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Culprits {
    /// The one-line rules, as [`Protocol::fault_names`] has them.
    pub lines: Vec<String>,
    pub faults: Vec<Fault>,
    /// Faults that the replay needs, but that are not the cause. Such a fault only enables a step,
    /// such as a restart before fencing, or lets a high watermark pass an existing divergence.
    pub enablers: Vec<Fault>,
    /// The faults and rules that the user has added to the protocol.
    added: Vec<String>,
    /// The names of the rules that the first culprit replaces. Custom rules come before faults.
    rules: Vec<&'static str>,
    /// The failure outside the guarantee to which the culprits lead, if there is one.
    beyond: Option<Cause>,
    /// Why `klog` also loses the record, if it does.
    under_klog: Option<Cause>,
}

impl Blame {
    /// Finds the cause of `harm`, to which `actions` must lead. A loss is analysed at the step that
    /// completed it. A divergence is analysed at the end, because a correct follower would have
    /// repaired it by then.
    pub fn of(system: &System, actions: &[Action], harm: Harm) -> Self {
        let mut actions = split_enabled(system, actions).0;
        let completed =
            ending(system, &actions).1.harms().into_iter().find(|(_, own)| *own == harm);
        if let Some((step, Harm::Lost { .. })) = completed {
            actions.truncate(step);
        }
        let (view, history) = ending(system, &actions);
        let beyond = cause_of(harm, &view, &history);
        if let Some(cause @ (Cause::Acks0 | Cause::Acks1)) = beyond {
            return Self::Beyond(cause);
        }
        let is_violation =
            matches!(harm, Harm::Lost { is_committed: true, .. }) && !view.ghost.outside_claim();
        // A replay must lose the same record. If the original loss violates the durability
        // guarantee, the replay must also stay within the failures that the guarantee covers.
        let harms = |system: &System| {
            let (view, history) = ending(system, &actions);
            history.shows(harm) && !(is_violation && view.ghost.outside_claim())
        };
        let klog = system.under(Protocol::plain());
        let (view, history) = ending(&klog, &actions);
        let under_klog = cause_of(harm, &view, &history);
        if harms(&klog) {
            return under_klog.map_or(Self::Klog, Self::Beyond);
        }
        if system.protocol.is_correct() {
            return Self::Code;
        }
        let exposes = |fewer: &System| harm.logs_differ(&ending(fewer, &actions).0);
        let culprits = Culprits::of(system, &actions, &harms, &exposes);
        let beyond = beyond.filter(|_| !is_violation);
        Self::Rules(Culprits { beyond, under_klog, ..culprits })
    }

    /// Finds the cause of a violation at the end of `actions`.
    pub fn of_violation(system: &System, actions: &[Action], property: Property) -> Self {
        let harms = ending(system, actions).1.harms().into_iter().map(|(_, harm)| harm);
        let mut losses = harms.filter(|harm| matches!(harm, Harm::Lost { is_committed: true, .. }));
        if let Some(loss) = losses.next().filter(|_| property == Property::CommittedSurvives) {
            return Self::of(system, actions, loss);
        }
        let violates = |fewer: &System| violation_after(fewer, actions, property).is_some();
        if violates(&system.under(Protocol::plain())) {
            return Self::Klog;
        }
        Self::Rules(Culprits::of(system, actions, &violates, &|_| false))
    }

    /// Blames every fault and rule of the protocol, for an outcome that no replay can show.
    pub fn of_protocol(protocol: &Protocol) -> Self {
        Self::Rules(Culprits::among(protocol, protocol.faults.clone(), protocol.added()))
    }

    /// Returns the names of all faults and rules that the steps need.
    pub fn needed(&self) -> Vec<String> {
        let Self::Rules(Culprits { lines, faults, enablers, .. }) = self else { return Vec::new() };
        let faults = faults.iter().chain(enablers).map(|fault| fault.info().name.to_owned());
        lines.iter().cloned().chain(faults).collect()
    }

    /// Returns the failure or setting that leads outside the guarantee, with or without a fault.
    pub fn failure(&self) -> Option<Cause> {
        match self {
            Self::Rules(culprits) => culprits.beyond,
            Self::Beyond(cause) => Some(*cause),
            Self::Klog | Self::Code => None,
        }
    }

    pub fn needs_gap(&self) -> bool {
        let Self::Rules(Culprits { faults, .. }) = self else { return false };
        faults.iter().any(|fault| gap(*fault).is_some())
    }

    /// Returns the gaps in Kafka that the steps need or, if they need none, the other faults.
    pub fn gaps_or_faults(&self) -> Vec<&'static str> {
        let Self::Rules(Culprits { faults, enablers, .. }) = self else { return Vec::new() };
        let all = || faults.iter().chain(enablers).copied();
        let mut gaps: Vec<_> = all().filter_map(gap).collect();
        gaps.sort_unstable();
        gaps.dedup();
        if gaps.is_empty() { all().map(|fault| fault.info().name).collect() } else { gaps }
    }

    /// Returns a short label: the faults and custom rules, or the failure that the guarantee does
    /// not cover.
    pub fn name(&self) -> String {
        match self {
            Self::Rules(Culprits { lines, faults, .. }) => {
                let faults = faults.iter().map(|fault| fault.info().name);
                lines.iter().map(|name| line(name)).chain(faults).collect::<Vec<_>>().join(", ")
            }
            Self::Beyond(cause) => cause.name().to_owned(),
            Self::Klog => "the unchanged rules".to_owned(),
            Self::Code => "the real code departs from the model".to_owned(),
        }
    }

    /// Explains the cause, in sentences that can follow "Cause:".
    pub fn why(&self) -> String {
        match self {
            Self::Rules(culprits) => culprits.why(),
            Self::Beyond(cause) => format!("{}. {}", cause.name(), cause.why()),
            Self::Klog => "The unchanged rules allow this; see docs/recovery.md.".to_owned(),
            Self::Code => {
                "the real code does this, but the model does not in the same steps.".to_owned()
            }
        }
    }

    /// Says what would have prevented the outcome.
    pub fn fix(&self) -> String {
        match self {
            Self::Rules(culprits) => culprits.fix(),
            Self::Beyond(cause) => cause.remedy().to_owned(),
            Self::Klog | Self::Code => {
                "None yet. If it is not a known case, please report it.".to_owned()
            }
        }
    }
}

/// Returns the failure or setting that explains the loss of this record, if one does.
fn cause_of(harm: Harm, view: &ClusterView, history: &History) -> Option<Cause> {
    let Harm::Lost { value, .. } = harm else {
        return view.ghost.disks.is_altered.then_some(Cause::WrongDisk);
    };
    let (loss, fate) = history.loss_of(value)?;
    Cause::of(loss, fate, view)
}

fn line(name: &str) -> &str {
    names::line_of(name).unwrap_or(name)
}

type Test<'a> = dyn Fn(&System) -> bool + 'a;

/// Reduces the system's faults and custom rules to a minimal set with which the steps still
/// `harm`. Returns the `klog` protocol with that set added.
fn needed(system: &System, harms: &Test<'_>) -> Protocol {
    let harms = |protocol: &Protocol| harms(&system.under(protocol.clone()));
    let mut needed = system.protocol.based_on_klog();
    let mut faults = needed.faults.clone();
    // Try to remove the gaps of today's Kafka first. They then get the blame only if the remaining
    // faults cannot cause the outcome.
    faults.sort_by_key(|fault| gap(*fault).is_none());
    for fault in faults {
        let mut fewer = needed.clone();
        fewer.faults.retain(|other| *other != fault);
        needed = if harms(&fewer) { fewer } else { needed };
    }
    for at in (0..needed.own.len()).rev() {
        let mut fewer = needed.clone();
        fewer.own.remove(at);
        needed = if harms(&fewer) { fewer } else { needed };
    }
    needed
}

impl Culprits {
    /// Finds the faults and rules with which the steps still `harm`. Sets those apart that only
    /// enable a step, or without which the harm is there but `is_hidden`.
    fn of(system: &System, actions: &[Action], harms: &Test<'_>, is_hidden: &Test<'_>) -> Self {
        let protocol = needed(system, harms);
        let skipped = |system: &System| split_enabled(system, actions).1.len();
        let skipped_anyway = skipped(&system.under(protocol.clone()));
        let is_minor = |fault: &Fault| {
            let fewer = system.under(protocol.keeping(|other| other != fault));
            !fault.is_of_recovery() && (skipped(&fewer) > skipped_anyway || is_hidden(&fewer))
        };
        let (mut enablers, mut faults): (Vec<_>, Vec<_>) =
            protocol.faults.iter().copied().partition(is_minor);
        // Blame the enablers if there is no other cause. A real cause can look like an enabler: if
        // a fault sends a forbidden request, it also enables the step that delivers the request.
        if faults.is_empty() && protocol.own.is_empty() {
            faults = std::mem::take(&mut enablers);
        }
        Self { enablers, ..Self::among(&protocol, faults, system.protocol.added()) }
    }

    /// Blames these faults, and every custom rule of the protocol.
    fn among(protocol: &Protocol, faults: Vec<Fault>, added: Vec<String>) -> Self {
        let lines = protocol.fault_names().split_off(protocol.faults.len());
        let mut first = protocol.keeping(|fault| faults.contains(fault) && !fault.is_of_recovery());
        first.own.truncate(1);
        first.faults.truncate(1 - first.own.len());
        Self { lines, faults, added, rules: first.replaced_rules(), ..Self::default() }
    }

    fn why(&self) -> String {
        let lines = self.lines.iter().map(|name| self.describe_line(name));
        let causes: Vec<String> = lines.chain(self.faults.iter().copied().map(describe)).collect();
        let causes = causes.join(" It also takes ");
        // The same failure may lose a record in other steps, which need no fault of the release.
        let is_blamed = |fault: &Fault| {
            gap(*fault).is_some() || self.added.iter().any(|name| name == fault.info().name)
        };
        let failure =
            self.beyond.filter(|_| self.lines.is_empty() && !self.faults.iter().any(is_blamed));
        let mut sentences = vec![match failure {
            Some(cause) => {
                format!("{}. {} These steps also need {causes}", cause.name(), cause.why())
            }
            None => causes,
        }];
        if !self.enablers.is_empty() {
            let names: Vec<&str> = self.enablers.iter().map(|fault| fault.info().name).collect();
            sentences.push(format!("Some steps are enabled only by {}.", names.join(" and ")));
        }
        let leads = |cause: Cause| format!("That leads outside the guarantee: {}.", cause.name());
        sentences.extend(self.beyond.filter(|_| failure.is_none()).map(leads));
        sentences.join(" ")
    }

    /// Shows a custom rule beside the correct one.
    fn describe_line(&self, name: &str) -> String {
        let whose = if self.added.iter().any(|added| added == name) { "your" } else { "the" };
        let line = line(name);
        match line.split_once(':').and_then(|(rule, _)| Form::of(rule)) {
            Some(_) if is_correct_line(line) => {
                format!("{whose} rule `{line}`. It is klog's rule, but fixes only part of a fault.")
            }
            Some(form) => {
                format!("{whose} rule `{line}`. klog's is `{}: {}`.", form.name, form.correct)
            }
            None => format!("{whose} rule `{line}`."),
        }
    }

    fn fix(&self) -> String {
        let told = match (&self.lines[..], &self.faults[..]) {
            ([], &[fault]) => saved_by(fault.info().name),
            _ => None,
        };
        let fix = told.unwrap_or_else(|| self.correct_rules());
        match self.under_klog {
            Some(cause) => format!(
                "{fix} These steps would still lose the record, but outside the guarantee ({}).",
                cause.name()
            ),
            None => fix,
        }
    }

    fn correct_rules(&self) -> String {
        if self.rules.is_empty() {
            return "klog's recovery: a broker that has only crashed stays eligible, and otherwise \
                    the controller waits for every replica's log, and compares the logs to elect a \
                    leader."
                .to_owned();
        }
        let each = self.rules.iter().map(|rule| {
            let line =
                Form::of(rule).map(|form| form.correct).filter(|line| line.len() <= MAX_LINE);
            let line = line.map(|line| format!(": {line}")).unwrap_or_default();
            format!("{} (`{rule}{line}`)", names::decides(rule))
        });
        format!("The correct rule for {}.", each.collect::<Vec<_>>().join(", and for "))
    }
}

/// Describes a fault with its source and its effect.
fn describe(fault: Fault) -> String {
    let info = fault.info();
    let source = info.report.split(" (").next().filter(|source| *source != "derived");
    let source = source.map(|source| format!(" ({source})")).unwrap_or_default();
    format!("the fault {}{source}: {}.", info.name, info.sentence)
}

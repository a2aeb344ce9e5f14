//! Finds the cause of an incident or a violation, by replaying its steps with fewer faults.
//!
//! `Protocol::plain()` has the correct rules, which this module calls `klog`.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_model::rules::{Knowledge, Rules};
use klog_search::record::{split_enabled, step_of};
use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_show::history::History;
use klog_show::incident::Incident;
use klog_show::text::{capitalized, listed};
use klog_trace::property::Property;
use klog_trace::{Action, ClusterView};

use super::cause::{Cause, ending, gap, violation_after};
use super::{GUARANTEE, remedy};
use crate::names;
use crate::rule::forms::Form;
use crate::rule::is_correct_line;

/// The cause of an incident or a violation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Blame {
    /// Faults or custom rules are the cause: the same steps do not cause this incident under
    /// `klog`.
    Rules(Culprits),
    /// The steps also lose the record under `klog`, through failures that replication does not
    /// guarantee to survive.
    Beyond(Cause),
    /// The steps also cause the incident under `klog`, although replication guarantees to prevent
    /// it.
    Klog,
    /// The steps cause the incident in the real code, but not in the model.
    Code,
}

/// The faults and custom rules that are needed to reproduce an incident or a violation.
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
    /// The first step in which the culprits make a difference, if a trace shows one.
    pub first_step: Option<usize>,
    /// The failure outside the guarantee to which the culprits lead, if there is one.
    beyond: Option<Cause>,
    /// Why `klog` also loses the record, if it does.
    under_klog: Option<Cause>,
}

impl Blame {
    /// Finds the cause of `incident`, to which `actions` must lead. A loss is analysed at the step
    /// that completed it. A divergence is analysed at the end, because a correct follower would
    /// have repaired it by then.
    pub fn of(system: &System, actions: &[Action], incident: Incident) -> Self {
        // Keep only the steps that this system can take, so that step numbers are indices of the
        // path.
        let (mut actions, _) = split_enabled(system, actions);
        let (_, whole_history) = ending(system, &actions);
        let completed = whole_history.incidents().into_iter().find(|(_, other)| *other == incident);
        if let Some((step, Incident::Lost { .. })) = completed {
            actions.truncate(step);
        }

        let (view, history) = ending(system, &actions);
        // The failure or setting that explains the incident without any wrong rule, if there is
        // one.
        let beyond = cause_of(incident, &view, &history);
        // A producer that does not wait for the commit can lose its record under any rules.
        if let Some(cause @ (Cause::Acks0 | Cause::Acks1)) = beyond {
            return Self::Beyond(cause);
        }

        // Whether the loss breaks the guarantee: the record was committed, and the run has had no
        // more failures than the guarantee covers.
        let is_violation = matches!(incident, Incident::Lost { is_committed: true, .. })
            && !view.ghost.outside_claim();
        // A replay must lose the same record. If the original loss violates the durability
        // guarantee, the replay must also stay within the failures that the guarantee covers.
        let reproduces = |system: &System| {
            let (view, history) = ending(system, &actions);
            history.shows(incident) && !(is_violation && view.ghost.outside_claim())
        };

        // If the correct rules have the same incident, no fault is to blame.
        let klog = system.under(Protocol::plain());
        let (view, history) = ending(&klog, &actions);
        let under_klog = cause_of(incident, &view, &history);
        if reproduces(&klog) {
            return match under_klog {
                Some(cause) => Self::Beyond(cause),
                None => Self::Klog,
            };
        }
        // The correct model does not show the incident, so the steps come from the real code.
        if system.protocol.is_correct() {
            return Self::Code;
        }

        // A fault may only expose a divergence that another one caused, by letting a high watermark
        // pass it. Without that fault the logs still differ, so it is not the cause.
        let is_hidden = |fewer: &System| {
            let (view, _) = ending(fewer, &actions);
            incident.logs_differ(&view)
        };
        let culprits = Culprits::of(system, &actions, &reproduces, &is_hidden);
        // A loss that breaks the guarantee is due to the rules alone, so no failure is named with
        // it.
        let beyond = beyond.filter(|_| !is_violation);
        Self::Rules(Culprits { beyond, under_klog, ..culprits })
    }

    /// Finds the cause of a violation at the end of `actions`.
    pub fn of_violation(system: &System, actions: &[Action], property: Property) -> Self {
        let (_, history) = ending(system, actions);
        let mut incidents = history.incidents().into_iter().map(|(_, incident)| incident);
        let committed_loss = incidents
            .find(|incident| matches!(incident, Incident::Lost { is_committed: true, .. }));
        if property == Property::CommittedSurvives
            && let Some(loss) = committed_loss
        {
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

    /// Blames a stall, which no replay can show. klog has none, so whatever was changed is the
    /// cause, unless that is a whole release.
    pub fn of_stall(protocol: &Protocol) -> Option<Self> {
        let changes = protocol.fault_names();
        let are_all_added = !changes.is_empty() && changes == protocol.added();
        let is_known = changes.len() == 1 || are_all_added;
        is_known.then(|| Self::of_protocol(protocol))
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
                let names: Vec<&str> = lines.iter().map(|name| line(name)).chain(faults).collect();
                names.join(", ")
            }
            Self::Beyond(cause) => cause.name().to_owned(),
            Self::Klog => "the unchanged rules".to_owned(),
            Self::Code => "the real code departs from the model".to_owned(),
        }
    }

    /// Explains the cause, in a sentence or two.
    pub fn why(&self) -> String {
        match self {
            Self::Rules(culprits) => culprits.why(),
            Self::Beyond(cause) if cause.is_outside_guarantee() => {
                format!("{GUARANTEE} {}", cause.why())
            }
            Self::Beyond(cause) => cause.why().to_owned(),
            Self::Klog => "The unchanged rules allow this; see docs/recovery.md.".to_owned(),
            Self::Code => {
                "The real code does this, but the model does not in the same steps.".to_owned()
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
fn cause_of(incident: Incident, view: &ClusterView, history: &History) -> Option<Cause> {
    let Incident::Lost { value, .. } = incident else {
        return view.ghost.disks.is_altered.then_some(Cause::WrongDisk);
    };
    let (loss, record) = history.loss_of(value)?;
    Cause::of(loss, record, view)
}

/// Returns the text of a one-line rule. Any other name is returned as it is.
fn line(name: &str) -> &str {
    names::line_of(name).unwrap_or(name)
}

/// Replays the steps in a system, and says whether they have a certain outcome.
type Test<'a> = dyn Fn(&System) -> bool + 'a;

/// Reduces the system's faults and custom rules to a minimal set that still `reproduces` the
/// outcome. Returns the `klog` protocol with that set added.
fn needed(system: &System, reproduces: &Test<'_>) -> Protocol {
    let reproduces = |protocol: &Protocol| reproduces(&system.under(protocol.clone()));
    // Write the protocol as the correct rules plus changes, so that each change can be removed.
    let mut needed = system.protocol.based_on_klog();

    let mut faults = needed.faults.clone();
    // Try to remove the gaps of today's Kafka first. They then get the blame only if the remaining
    // faults cannot cause the outcome. The same goes for a combination of two faults.
    faults.sort_by_key(|fault| gap(*fault).is_none() && fault.combines().is_empty());
    for fault in faults {
        let mut fewer = needed.clone();
        fewer.faults.retain(|other| *other != fault);
        if reproduces(&fewer) {
            needed = fewer;
        }
    }

    // `own` has the custom rules. Going backwards keeps the remaining indices valid.
    for index in (0..needed.own.len()).rev() {
        let mut fewer = needed.clone();
        fewer.own.remove(index);
        if reproduces(&fewer) {
            needed = fewer;
        }
    }
    needed
}

impl Culprits {
    /// Finds a minimal set of faults and rules that `reproduces` the outcome. Sets those apart that
    /// only enable a step, or without which the incident is there but `is_hidden`.
    fn of(
        system: &System,
        actions: &[Action],
        reproduces: &Test<'_>,
        is_hidden: &Test<'_>,
    ) -> Self {
        let protocol = needed(system, reproduces);
        let skipped = |system: &System| {
            let (_, skipped) = split_enabled(system, actions);
            skipped.len()
        };
        let skipped_anyway = skipped(&system.under(protocol.clone()));
        // A fault is an enabler if more steps become impossible without it, or if the logs still
        // differ without it. A fault in the rules for replicas that may have lost records
        // (`is_of_recovery`) always counts as a cause.
        let is_enabler = |fault: &Fault| {
            let fewer = system.under(protocol.keeping(|other| other != fault));
            !fault.is_of_recovery() && (skipped(&fewer) > skipped_anyway || is_hidden(&fewer))
        };
        let (mut enablers, mut faults): (Vec<_>, Vec<_>) =
            protocol.faults.iter().copied().partition(is_enabler);

        // Blame the enablers if there is no other cause. A real cause can look like an enabler: if
        // a fault sends a forbidden request, it also enables the step that delivers the request.
        if faults.is_empty() && protocol.own.is_empty() {
            faults = std::mem::take(&mut enablers);
        }

        let mut without = protocol.keeping(|fault| !faults.contains(fault));
        without.own.clear();
        // A follower learns more if a rule reads its membership. That alone is no difference.
        if let Some(reader) = protocol.rules().readers(Knowledge::Membership).next() {
            let declare = move |rules: &mut Rules| rules.declare(reader, Knowledge::Membership);
            without = without.with_own("membership", declare);
        }
        let first_step =
            first_difference(&system.under(protocol.clone()), &system.under(without), actions);

        Self { enablers, first_step, ..Self::among(&protocol, faults, system.protocol.added()) }
    }

    /// Blames these faults, and every custom rule of the protocol.
    fn among(protocol: &Protocol, faults: Vec<Fault>, added: Vec<String>) -> Self {
        // The names of the custom rules follow those of the faults.
        let lines = protocol.fault_names().split_off(protocol.faults.len());
        Self { lines, faults, added, ..Self::default() }
    }

    fn is_added(&self, name: &str) -> bool {
        self.added.iter().any(|added| added == name)
    }

    /// The failure outside the guarantee, if it is the main cause. That is so if the steps need
    /// only the faults of a release, since the same failure may lose a record without them.
    fn main_failure(&self) -> Option<Cause> {
        let is_blamed = |fault: &Fault| gap(*fault).is_some() || self.is_added(fault.info().name);
        if !self.lines.is_empty() || self.faults.iter().any(is_blamed) {
            return None;
        }
        self.beyond
    }

    fn why(&self) -> String {
        let sources: Vec<String> = self.faults.iter().copied().map(with_source).collect();
        if let Some(cause) = self.main_failure() {
            return format!(
                "{GUARANTEE} {} These steps also need the fault {}.",
                cause.why(),
                listed(&sources)
            );
        }

        let mut sentences: Vec<String> =
            self.faults.iter().map(|fault| capitalized(fault.info().sentence) + ".").collect();

        let mut culprits: Vec<String> = self.lines.iter().map(|name| self.own_rule(name)).collect();
        match &sources[..] {
            [] => {}
            [one] => culprits.push(format!("the fault {one}")),
            _ => culprits.push(format!("the faults {}", listed(&sources))),
        }
        let is_one = self.lines.len() + sources.len() == 1;
        let culprits = listed(&culprits);
        sentences.push(match self.first_step {
            _ if !is_one => format!("It takes {culprits}."),
            Some(step) if sources.is_empty() => {
                format!("{} first makes a difference in step {step}.", capitalized(&culprits))
            }
            Some(step) => format!("That is {culprits}, which first acts in step {step}."),
            None if sources.is_empty() => capitalized(&culprits) + ".",
            None => format!("That is {culprits}."),
        });

        if !self.enablers.is_empty() {
            let names: Vec<&str> = self.enablers.iter().map(|fault| fault.info().name).collect();
            sentences.push(format!("Some steps are possible only with {}.", listed(&names)));
        }
        if let Some(cause) = self.beyond {
            sentences.push(format!("That leads outside the guarantee: {}.", cause.name()));
        }
        sentences.join(" ")
    }

    fn own_rule(&self, name: &str) -> String {
        let whose = if self.is_added(name) { "your" } else { "the" };
        format!("{whose} rule `{}`", line(name))
    }

    /// The rule of one culprit, since the incident needs them all. The user's changes come first.
    pub fn rule(&self) -> Option<&'static str> {
        if let Some(name) = self.lines.first() {
            let (rule, _) = line(name).split_once(':')?;
            return Some(Form::of(rule)?.name);
        }

        // `false` sorts first, so an added fault is preferred, and then one that is not about
        // recovery. A fault's `lines` are the rules that it replaces.
        let rank = |fault: &&Fault| (!self.is_added(fault.info().name), fault.is_of_recovery());
        let (rule, _) = self.faults.iter().min_by_key(rank)?.info().lines.first()?;
        Some(rule)
    }

    fn fix(&self) -> String {
        if let Some(cause) = self.main_failure() {
            return cause.remedy().to_owned();
        }
        let Some(rule) = self.rule() else { return "Restore the correct rule.".to_owned() };
        let mut sentences = vec![remedy::of_rule(rule).unwrap_or_default().to_owned()];

        if let Some((name, form)) = self.lines.first().zip(Form::of(rule)) {
            sentences.push(if is_correct_line(line(name)) {
                "Your rule is klog's, but it fixes only a part of the fault.".to_owned()
            } else {
                format!("klog's rule is `{rule}: {}`.", form.correct)
            });
        }
        if let Some(cause) = self.under_klog {
            sentences.push(format!(
                "These steps would still lose the record, but outside the guarantee ({}).",
                cause.name()
            ));
        }
        sentences.join(" ")
    }
}

/// The number of the first step that the second system takes differently, or cannot take.
fn first_difference(ours: &System, theirs: &System, actions: &[Action]) -> Option<usize> {
    let mut our_state = ours.initial();
    let mut their_state = theirs.initial();

    for (number, action) in (1..).zip(actions.iter().copied()) {
        let our_step = take_if_enabled(ours, &mut our_state, number, action);
        let their_step = take_if_enabled(theirs, &mut their_state, number, action);
        if our_step != their_step {
            return Some(number);
        }
    }
    None
}

/// Takes the action as step `number`. Returns the parts of the outcome in which two systems are
/// compared, or `None` if the action is not enabled.
fn take_if_enabled<'a>(
    system: &'a System,
    state: &mut State<'a>,
    number: usize,
    action: Action,
) -> Option<impl PartialEq + use<>> {
    let mut enabled = Vec::new();
    system.enabled(state, &mut enabled);
    if !enabled.contains(&action) {
        return None;
    }

    let outcome = system.step(state, action);
    let step = step_of(system, number, state, action, &outcome);
    // `row` is the state after the step.
    *state = outcome.row;
    Some((step.brokers, state.controller().image.clone(), step.sent, step.answers))
}

/// Names a fault, and the report that it comes from.
fn with_source(fault: Fault) -> String {
    let info = fault.info();
    match info.report.split(" (").next().filter(|source| !source.starts_with("derived")) {
        Some(source) => format!("{} ({source})", info.name),
        None => info.name.to_owned(),
    }
}

//! The verdict on a path: what happened, why, and what would have prevented it.
//!
//! [`blame`] finds the cause, and the [`Account`] puts it into words for the command line,
//! `check config`, the Explorer and the exports.

pub mod blame;
pub mod cause;
pub mod copies;
pub mod remedy;
pub mod violation;

use klog_search::system::System;
pub use klog_show::account::Account;
use klog_show::account::LOST;
use klog_show::history::History;
use klog_show::incident::Incident;
use klog_show::predicate::Invariant;
use klog_show::text::capitalized;
use klog_trace::action::Node;
use klog_trace::progress::Progress;
use klog_trace::property::Property;
use klog_trace::{Action, ClusterView, Trace};

use crate::invariants;
use crate::screen::{listed, paragraphs};
use blame::Blame;
use cause::{ending, violation_after};

/// What replication promises. docs/checking.md has the same words, which a test checks.
pub const GUARANTEE: &str = "The guarantee is that a committed record survives, unless min ISR of \
    its copies are destroyed or a later election is unclean.";

pub const CAUSE: &str = "Cause";
pub const FIX: &str = "Fix";
const ALSO: &str = "Also";

/// Describes the first of `incidents`, and mentions the others. `blame` finds the cause of each.
/// `on_return` says what the brokers that are down would do with a lost record when they return.
pub fn of_incidents(
    (view, history): (&ClusterView, &History),
    incidents: &[(usize, Incident)],
    blame: &dyn Fn(Incident) -> Blame,
    on_return: &dyn Fn(Incident) -> Option<String>,
) -> Option<Account> {
    let (&(step, worst), others) = incidents.split_first()?;
    let mut account = Account::of(view, history, (step, worst));
    let blamed = blame(worst);

    // Add what becomes of the copies on brokers that are down, wherever the loss is stated.
    if let Some(sentence) = on_return(worst) {
        let lost = account.rows.iter_mut().filter(|(label, _)| *label == LOST);
        for text in lost.map(|(_, text)| text).chain([&mut account.summary]) {
            text.push(' ');
            text.push_str(&sentence);
        }
    }
    // `Beyond` means that correct rules lose the record too, for example because every copy lost
    // power. The summary then names those failures, so that it does not read as a bug.
    if let (Incident::Lost { value, .. }, Blame::Beyond(cause)) = (worst, &blamed)
        && cause.is_outside_guarantee()
    {
        account.summary = cause.summary(history, value);
    }
    account.rows.extend(rows(&blamed));

    let also = others.iter().map(|&(step, incident)| {
        format!(
            "{} in step {step} ({}).",
            capitalized(&incident.to_string()),
            blame(incident).name()
        )
    });
    let also = also.collect::<Vec<_>>().join(" ");
    if !also.is_empty() {
        account.rows.push((ALSO, also));
    }
    Some(account)
}

/// Describes the worst loss or divergence of a path, if it has one.
pub fn of_path(system: &System, actions: &[Action]) -> Option<Account> {
    let (view, history) = ending(system, actions);
    let blame = |incident| Blame::of(system, actions, incident);
    let on_return = |incident| copies::on_return(system, actions, incident);
    of_incidents((&view, &history), &history.incidents(), &blame, &on_return)
}

/// Describes what a trace was recorded to show, with the cause. That is the violation which its
/// header names, or else its worst incident, or a commit that stalls because of a gap in Kafka.
pub fn of_trace(system: &System, trace: &Trace) -> Option<(Account, Blame)> {
    let actions: &[Action] = &trace.steps.iter().map(|step| step.action).collect::<Vec<_>>();
    let violated =
        Some(trace.header.property.as_str()).filter(|_| trace.header.verdict == "violated");

    // No single state violates a progress property, so the header is taken at its word.
    if let Some(progress) = violated.and_then(Progress::by_id) {
        let blamed = Blame::of_stall(&system.protocol);
        let account = of_stall(progress, actions.len(), None, blamed.as_ref());
        return Some((account, blamed.unwrap_or_else(|| Blame::of_protocol(&system.protocol))));
    }

    if let Some(account) = violated.and_then(|text| of_invariant(system, actions, text)) {
        return Some((account, Blame::of_protocol(&system.protocol)));
    }

    let (view, history) = ending(system, actions);
    let mut incidents = history.incidents();

    // Choose the properties to check in the last state. The one that the header names comes first,
    // if it is not among the invariants that every search checks. Those invariants are checked only
    // if there is no incident, because a lost record says more than the invariant that it breaks.
    let named = violated.and_then(Property::by_id).filter(|property| !property.is_invariant());
    let has_no_incident = incidents.is_empty();
    let invariants = Property::invariants().filter(|_| has_no_incident);
    let mut properties = named.into_iter().chain(invariants);
    let is_violated = |property: &Property| violation_after(system, actions, *property).is_some();
    if let Some(property) = properties.find(is_violated) {
        let blamed = Blame::of_violation(system, actions, property);
        return Some((of_violation(system, actions, property, &blamed)?, blamed));
    }

    // Many traces simply end before their last record is committed. So an uncommitted record counts
    // as stalled only if there is no other incident, and a gap is what keeps it from being
    // committed.
    let blame = |incident| Blame::of(system, actions, incident);
    if incidents.is_empty() {
        let waiting = history.records().iter().filter(|record| record.committed.is_none());
        let stalls =
            waiting.map(|record| (actions.len(), Incident::Stalled { value: record.value }));
        incidents.extend(stalls.filter(|(_, stall)| blame(*stall).needs_gap()));
    }
    let on_return = |incident| copies::on_return(system, actions, incident);
    let account = of_incidents((&view, &history), &incidents, &blame, &on_return)?;
    let (_, worst) = incidents[0];
    Some((account, blame(worst)))
}

/// Describes how the last step violates an invariant: as a lost record or as diverged logs, if the
/// invariant is about that.
pub fn of_violation(
    system: &System,
    actions: &[Action],
    property: Property,
    blame: &Blame,
) -> Option<Account> {
    let (view, history) = ending(system, actions);
    let mut incidents = history.incidents();
    incidents.retain(|(_, incident)| violation::is_about(property, *incident));
    incidents.truncate(1);

    let on_return = |incident| copies::on_return(system, actions, incident);
    of_incidents((&view, &history), &incidents, &|_| blame.clone(), &on_return).or_else(|| {
        let reason = violation_after(system, actions, property)?;
        // The violation is no loss or divergence. `stake` is a headline such as "A committed record
        // is AT RISK", and `what` is the evidence.
        let (stake, what) = violation::meaning(reason, &view);

        let first_row = ("What", capitalized(&what) + ".");
        Some(Account {
            headline: capitalized(&stake.to_lowercase()),
            summary: format!("{stake}: {what}."),
            rows: [first_row].into_iter().chain(rows(blame)).collect(),
        })
    })
}

/// Describes how the last step violates a user's invariant, which is given as `NAME: EXPRESSION`.
/// Returns `None` if the text is no such invariant, or the step does not violate it.
pub fn of_invariant(system: &System, actions: &[Action], text: &str) -> Option<Account> {
    let invariant = Invariant::parse(text, Node::MAX).ok().filter(|_| text.contains(": "))?;
    let (now, _) = ending(system, actions);
    let (before, _) = ending(system, &actions[..actions.len().saturating_sub(1)]);
    // A step that changes nothing can follow any other.
    let before =
        [&before, &now].into_iter().find(|before| !invariant.holds(Some(*before), &now))?;

    let when = match actions.len() {
        0 => "from the start".to_owned(),
        step => format!("after step {step}"),
    };
    let exceptions = invariant.exceptions(Some(before), &now);
    let whom =
        if exceptions.is_empty() { String::new() } else { format!(" for {}", listed(&exceptions)) };

    let what = format!("`{invariant}` is false{whom} {when}");
    let yours = invariants::yours(invariant.name());
    Some(Account {
        headline: format!("{yours} is violated"),
        summary: format!("{yours} is VIOLATED: {what}."),
        rows: vec![("What", what + ".")],
    })
}

/// Describes a violation of progress. A livelock repeats its steps from `cycle_start` on.
pub fn of_stall(
    progress: Progress,
    steps: usize,
    cycle_start: Option<usize>,
    blame: Option<&Blame>,
) -> Account {
    Account {
        headline: "The partition stalls".to_owned(),
        summary: violation::stall(progress, steps, cycle_start),
        rows: blame.into_iter().flat_map(rows).collect(),
    }
}

fn rows(blame: &Blame) -> [(&'static str, String); 2] {
    [(CAUSE, blame.why()), (FIX, blame.fix())]
}

/// Returns what happened, the cause and the fix, as paragraphs.
pub fn verdict(account: &Account) -> Vec<String> {
    let rows = account.rows.iter().filter(|(label, _)| [CAUSE, FIX, ALSO].contains(label));
    let rows = rows.map(|(label, text)| format!("{label}: {text}"));
    [account.summary.clone()].into_iter().chain(rows).collect()
}

/// Formats an account for a terminal.
pub fn text(account: &Account) -> String {
    paragraphs(verdict(account))
}

//! The verdict on a path: what happened, why, and what would have prevented it.
//!
//! [`blame`] finds the cause, and the [`Account`] puts it into words for the command line,
//! `check config`, the Explorer and the exports.

pub mod blame;
pub mod cause;
pub mod conclusion;
pub mod copies;
pub mod remedy;
pub mod violation;

use klog_lang::Invariant;
use klog_search::system::System;
pub use klog_show::account::Account;
use klog_show::account::{LOST, WHAT};
use klog_show::history::History;
use klog_show::incident::Incident;
use klog_show::text::capitalized;
use klog_terminal::screen::{listed, paragraphs};
use klog_trace::action::Node;
use klog_trace::progress::Progress;
use klog_trace::property::{Property, Reason};
use klog_trace::{Action, ClusterView};

use crate::invariants;
use blame::Blame;
use cause::{ending, violation_after};

/// What replication promises. docs/checking.md has the same words, which a test checks.
pub const GUARANTEE: &str = "The guarantee is that a committed record survives, unless min ISR of \
    its copies are destroyed or a later election is unclean.";

pub const CAUSE: &str = "Cause";
pub const FIX: &str = "Fix";
const ALSO: &str = "Also";

/// How many further incidents an account names. A long run can lose dozens of records at once.
const MAX_MENTIONED: usize = 4;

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

    let also = others.iter().take(MAX_MENTIONED).map(|&(step, incident)| {
        format!(
            "{} in step {step} ({}).",
            capitalized(&incident.to_string()),
            blame(incident).name()
        )
    });
    let unmentioned = others.len().saturating_sub(MAX_MENTIONED);
    let rest = (unmentioned > 0).then(|| format!("And {unmentioned} more."));
    let also = also.chain(rest).collect::<Vec<_>>().join(" ");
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
        Some(of_reason(violation_after(system, actions, property)?, &view, None, blame))
    })
}

/// Describes a violation that is no loss or divergence. `until` is the step that ends it, if the
/// path goes on.
fn of_reason(reason: Reason, view: &ClusterView, until: Option<usize>, blame: &Blame) -> Account {
    // `stake` is a headline such as "A committed record is AT RISK", and `what` is the evidence.
    let (stake, what) = violation::meaning(reason, view);
    let stake = match until {
        Some(step) => format!("{stake} until step {step}"),
        None => stake.to_owned(),
    };

    let first_row = (WHAT, capitalized(&what) + ".");
    Account {
        headline: capitalized(&stake.to_lowercase()),
        summary: format!("{stake}: {what}."),
        rows: [first_row].into_iter().chain(rows(blame)).collect(),
    }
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
        rows: vec![(WHAT, what + ".")],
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

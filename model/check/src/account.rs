//! Narrates a loss, divergence or stall. [`blame`] finds its cause, and the [`Account`] puts it
//! into words for the command line, `check config`, the Explorer and the exports.

pub mod blame;
pub mod cause;
pub mod copies;

use klog_search::system::System;
pub use klog_show::account::Account;
use klog_show::account::LOST;
use klog_show::harm::Harm;
use klog_show::history::History;
use klog_show::text::capitalized;
use klog_terms::property::Property;
use klog_terms::{Action, ClusterView};

use crate::screen::wrap;
use blame::Blame;
use cause::ending;

pub const CAUSE: &str = "Cause";

/// Tells the first of `harms`, and mentions the others. `blame` finds the cause of each, and
/// `on_return` is [`copies::on_return`] for the same path.
pub fn tell(
    (view, history): (&ClusterView, &History),
    harms: &[(usize, Harm)],
    blame: &dyn Fn(Harm) -> Blame,
    on_return: &dyn Fn(Harm) -> Option<String>,
) -> Option<Account> {
    let (&worst, others) = harms.split_first()?;
    let mut account = Account::of(view, history, worst);
    if let Some((_, lost)) = account.rows.iter_mut().find(|(label, _)| *label == LOST) {
        lost.extend(on_return(worst.1).map(|sentence| format!(" {sentence}")));
    }
    account.rows.extend(rows(&blame(worst.1)));
    let also = others.iter().map(|&(step, harm)| {
        format!("{} in step {step} ({}).", capitalized(&harm.to_string()), blame(harm).name())
    });
    let also = also.collect::<Vec<_>>().join(" ");
    account.rows.extend((!also.is_empty()).then_some(("Also", also)));
    Some(account)
}

/// Tells the worst loss or divergence of a path, if it has one.
pub fn of_path(system: &System, actions: &[Action]) -> Option<Account> {
    let (view, history) = ending(system, actions);
    let blame = |harm| Blame::of(system, actions, harm);
    let on_return = |harm| copies::on_return(system, actions, harm);
    tell((&view, &history), &history.harms(), &blame, &on_return)
}

/// Like [`of_path`], with the cause. If no record is harmed, tells a violation, or a commit that
/// stalls because of a gap in Kafka.
pub fn of_trace(system: &System, actions: &[Action]) -> Option<(Account, Blame)> {
    let (view, history) = ending(system, actions);
    let blame = |harm| Blame::of(system, actions, harm);
    let mut harms = history.harms();
    let violated =
        Property::invariants().find_map(|property| Some((property, property.check(&view)?)));
    if let Some((property, reason)) = violated.filter(|_| harms.is_empty()) {
        let blamed = Blame::of_violation(system, actions, property);
        let rows = [("What", capitalized(&format!("{reason}.")))].into_iter().chain(rows(&blamed));
        let headline = format!("The property {} is violated", property.id());
        return Some((Account { headline, rows: rows.collect() }, blamed));
    }
    if harms.is_empty() {
        let waiting = history.fates().iter().filter(|fate| fate.committed.is_none());
        let stalls = waiting.map(|fate| (actions.len(), Harm::Stalled { value: fate.value }));
        harms.extend(stalls.filter(|(_, stall)| blame(*stall).needs_gap()));
    }
    let on_return = |harm| copies::on_return(system, actions, harm);
    Some((tell((&view, &history), &harms, &blame, &on_return)?, blame(harms[0].1)))
}

fn rows(blame: &Blame) -> [(&'static str, String); 2] {
    [(CAUSE, capitalized(&blame.why())), ("Fix", blame.fix())]
}

/// Formats an account for a terminal.
pub fn text(account: &Account) -> String {
    let rows = account.rows.iter().map(|(label, text)| wrap(&format!("  {label:8} "), text));
    format!("{}.\n{}", account.headline, rows.collect::<String>())
}

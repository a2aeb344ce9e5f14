//! Two protocols side by side: the outcome of each, their pictures, and where they first differ.

use klog_show::account::{Account, LOST};
use klog_show::harm::Harm;
use klog_show::lanes::svg;
use maud::{Markup, PreEscaped, html};

use super::twin;
use crate::explorer::comparison::{Comparison, Difference};
use crate::explorer::navigator::{Navigator, ReplayedStep};
use crate::explorer::query::PageState;

/// The number of differing fields to list if none of them affects a record.
const MAX_FIELDS: usize = 3;

/// Renders the comparison. `picture` is the drawing of the page's main protocol.
pub fn sides(page: &PageState, other: &dyn Navigator, picture: &Markup) -> Markup {
    let comparison = Comparison::of([page.navigator.as_ref(), other], page.here());
    let names = [page.navigator.name(), other.name()];
    let there = &comparison.sides[1];
    let stall = page.harms(&comparison.sides[0].scene).first().and_then(|(_, harm)| match harm {
        Harm::Stalled { value } => Some(*value),
        _ => None,
    });
    html! {
        div.sides {
            div { (outcome(&comparison, 0, names[0], stall)) (picture) }
            div {
                (outcome(&comparison, 1, names[1], stall))
                (PreEscaped(svg::draw(&there.scene)))
                (twin(&there.scene))
            }
        }
        p.divergence {
            (difference(&comparison.difference, names))
            (shared_losses(&comparison, names[1]))
            @if let Some(at) = there.first_skipped { (skipped(page, at, names[1])) }
            button.link name="compare" value="off" { "Stop comparing" }
        }
    }
}

/// `stall` is the value whose commit stalls, if that is how the page's story ends.
fn outcome(comparison: &Comparison, side: usize, name: &str, stall: Option<u8>) -> Markup {
    let ending = &comparison.sides[side];
    let is_committed = |value: &u8| ending.scene.view.ghost.committed.contains(&Some(*value));
    let spared = match stall {
        None => comparison.spared(side),
        Some(value) if is_committed(&value) => vec![format!("value {value} is committed")],
        Some(_) => Vec::new(),
    };
    let stalled = stall.filter(|value| !is_committed(value)).map(|value| Harm::Stalled { value });
    html! {
        h2 {
            (name)
            span.outcome {
                @for phrase in spared { " " span.good { "✓ " (phrase) } }
                @for harm in ending.harms.iter().map(|(harm, _)| *harm).chain(stalled) {
                    " " span.violated { "✗ " (harm) }
                }
                @if let Some(phrase) = ending.alarm() {
                    " " span.violated { "✗ " (phrase) }
                }
                @if let Some(at) = ending.first_skipped {
                    " " span.quiet { "(without step " (at) ")" }
                }
            }
        }
    }
}

/// Explains why the second side may lag behind the first.
fn skipped(page: &PageState, at: usize, name: &str) -> Markup {
    let position = page.navigator.follow(&page.path[..at], 1);
    html! {
        "Step " (at)
        @if let Some(ReplayedStep::Taken(step)) = position.recent.last() { " (" (step.action) ")" }
        " is not enabled under " (name) ". That side skips it and the steps that need it, and "
        "takes none of its own. "
    }
}

fn difference(difference: &Difference, names: [&str; 2]) -> Markup {
    html! {
        @match difference {
            Difference::None => "Both sides agree in every state so far. ",
            Difference::Internal { step, lines } => {
                "They differ from step " (step) " on, but so far in nothing that affects a "
                "record. Each arrow leads from " (names[0]) " to " (names[1]) ": "
                @for line in lines.iter().take(MAX_FIELDS) { small { (line) } }
            }
            Difference::Records(partings) => @for (number, parting) in partings.iter().enumerate() {
                @if number == 0 { "They first differ in step " }
                @else { "Their logs differ from step " }
                (parting.step) ": "
                @for (name, phrases) in names.iter().zip(&parting.sides) {
                    span.side-by-side { "Under " b { (name) } ", " (phrases.join("; ")) ". " }
                }
            },
        }
    }
}

/// Lists the records that both protocols lose, and how the second protocol lost them.
fn shared_losses(comparison: &Comparison, name: &str) -> Markup {
    let [ours, theirs] = comparison.sides.each_ref().map(|side| &side.scene);
    let shared = theirs.history.harms().into_iter().filter_map(|(step, harm)| {
        let Harm::Lost { value, .. } = harm else { return None };
        ours.history.loss_of(value)?;
        Some((value, Account::of(&theirs.view, &theirs.history, (step, harm))))
    });
    html! {
        @for (value, account) in shared {
            "Value " (value) " is lost on both sides. Under " (name) ": \
             " (account.row(LOST).unwrap_or_default()) " "
        }
    }
}

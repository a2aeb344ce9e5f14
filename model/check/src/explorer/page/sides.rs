//! Two protocols side by side: the outcome of each, their pictures, and where they first differ.

use klog_show::account::{Account, LOST};
use klog_show::harm::Harm;
use klog_show::lanes::svg;
use maud::{Markup, PreEscaped, html};

use super::twin;
use crate::explorer::comparison::{Comparison, Difference};
use crate::explorer::navigator::Navigator;
use crate::explorer::query::PageState;

/// The number of differing fields to list if none of them affects a record.
const MAX_FIELDS: usize = 3;

/// Renders the comparison. `picture` is the drawing of the page's main protocol.
pub fn sides(page: &PageState, other: &dyn Navigator, picture: &Markup) -> Markup {
    let comparison = Comparison::of([page.navigator.as_ref(), other], page.here());
    let names = [page.navigator.name(), other.name()];
    let there = &comparison.sides[1];
    html! {
        div.sides {
            div { (outcome(&comparison, 0, names[0])) (picture) }
            div {
                (outcome(&comparison, 1, names[1]))
                (PreEscaped(svg::draw(&there.scene)))
                (twin(&there.scene))
            }
        }
        p.divergence {
            (difference(&comparison.difference, names))
            (shared_losses(&comparison, names[1]))
            @if let Some(at) = there.first_skipped {
                "Step " (at) " is not enabled under " (names[1]) " and was skipped there. "
            }
            button.link name="compare" value="off" { "Stop comparing" }
        }
    }
}

fn outcome(comparison: &Comparison, side: usize, name: &str) -> Markup {
    let ending = &comparison.sides[side];
    html! {
        h2 {
            (name)
            span.outcome {
                @for phrase in comparison.spared(side) { " " span.good { "✓ " (phrase) } }
                @for (harm, _) in &ending.harms { " " span.violated { "✗ " (harm) } }
                @if let Some(phrase) = ending.alarm() {
                    " " span.violated { "✗ " (phrase) }
                }
            }
        }
    }
}

fn difference(difference: &Difference, names: [&str; 2]) -> Markup {
    html! {
        @match difference {
            Difference::None => "Both sides agree in every state so far. ",
            Difference::Internal { step, lines } => {
                "They differ from step " (step) " on, but so far in nothing that affects a "
                "record: "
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

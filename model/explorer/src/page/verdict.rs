//! The verdict on an edited rule, and its progress.
//!
//! The page's script polls [`address`], and gets what [`judged`] renders.

use std::sync::atomic::Ordering::Relaxed;

use klog_search::text::{self, thousands};
use klog_show::account::with_code;
use maud::{Markup, html};

use crate::link_bounds;
use crate::query::{PageState, address_of_path, percent_encode};
use crate::verdict::{Counterexample, Progress, Verdict};

/// Where the script asks for the verdict on a page's rules.
pub fn address(rules: &str, bounds: &str) -> String {
    format!("/verdict?rules={}&within={bounds}", percent_encode(rules))
}

/// Stands for the verdict until the script has fetched it. Without a script, its link searches.
pub fn placeholder(page: &PageState) -> Markup {
    // A page that was opened on a loss needs no search to show that its rules fail.
    let shows_loss = || page.navigator.follow(&page.path, 0).scene.history.has_grave_incident();
    // `was` is the protocol before the user's last edit. A parenthesis in the protocol's name shows
    // that it has a one-line rule.
    let is_edited = page.was.is_some() || page.rules.contains('(') && !shows_loss();
    let bounds = link_bounds::encode(&page.scope);

    html! {
        @if is_edited {
            div.judged.running data-address=(address(&page.rules, &bounds)) role="status" {
                a href={ "/?rules=" (percent_encode(&page.rules)) "&go=loss" } {
                    "Try other orders of events"
                }
            }
        }
    }
}

/// Renders a verdict or, if there is none yet, how far its searches have come.
pub fn judged(address: &str, verdict: Option<&Verdict>, progress: &Progress) -> Markup {
    let (class, content) = match verdict {
        None => ("running", running(progress)),
        Some(Verdict::Fails(found)) => ("fails", fails(found)),
        Some(Verdict::Passes(searched)) => {
            ("passes", html! { h2.good { "✓ These rules pass" } p { (with_code(searched)) } })
        }
        Some(Verdict::KeepsGaps(effects)) => (
            "undecided",
            html! {
                h2 { "Your change adds no violation to Kafka's own" }
                p { (with_code(effects)) }
            },
        ),
        Some(Verdict::Undecided(why)) => {
            ("undecided", html! { h2 { "These rules do not pass" } p { (with_code(why)) } })
        }
        Some(Verdict::Cancelled) => (
            "cancelled",
            html! {
                h2 { "The search is cancelled" }
                button type="button" data-search="start" { "Search again" }
            },
        ),
    };
    html! { div class={ "judged " (class) } data-address=(address) role="status" { (content) } }
}

fn running(progress: &Progress) -> Markup {
    let states = progress.states.load(Relaxed);
    // A changed rule can have more states than expected, and the bar must not look finished then.
    let most = progress.expected_states.load(Relaxed).max(states + states / 10).max(1);
    html! {
        h2 { "Trying every other order of events…" }
        progress value=(states) max=(most) aria-label="states" {}
        p aria-live="off" {
            "No loss in " (thousands(states)) " states so far. A pass takes a minute or two. "
            button type="button" data-search="cancel" { "Cancel" }
        }
    }
}

fn fails(found: &Counterexample) -> Markup {
    let Counterexample { scenario, rules, scope, path, account, property, violated } = found;
    let address = address_of_path(scenario, rules, scope.clone(), path, violated.as_deref());

    html! {
        h2.harm { "✗ Other steps fail under these rules" }
        p {
            @match account {
                Some(account) => { (account.headline) "." },
                None => { "The property " (property) " is violated." },
            }
            small { (text::scope(scope)) }
        }
        a.button href={ (address) "&play=on" } { "▶ Watch those " (path.len()) " steps" }
    }
}

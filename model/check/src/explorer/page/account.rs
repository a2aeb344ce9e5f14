//! The account of a lost record: who wrote it, who had it, which step lost it, why, and what would
//! have saved it.

use klog_model::rules::Rules;
use klog_show::scene::Scene;
use klog_trace::acks::Loss;
use klog_trace::trace::{Elr, Unclean};
use klog_trace::{Acks, ClusterView, World as _};
use maud::{Markup, html};

use crate::explorer::loss::Culprits;
use crate::explorer::query::PageState;
use crate::rule::forms::Form;

/// A correct rule that is longer is only named; `check list rules` has it.
const MAX_LINE: usize = 60;

/// Empty unless a record is lost in this scene.
pub fn account(page: &PageState, scene: &Scene) -> Markup {
    let mut losses = scene.history.losses();
    let Some((loss, fate)) = losses.next() else { return html! {} };
    let culprits = page.navigator.culprits(page.here());
    let (why, remedy) = if culprits.rules.is_empty() {
        let (why, remedy) = by_settings(loss, &scene.view);
        (
            html! { (why) },
            html! { "No rule: klog loses it too, with every rule in place. " (remedy) },
        )
    } else {
        (by_rules(&culprits), remedy(page, &culprits))
    };
    let leader = scene.view.broker(loss.leader);
    let in_its_place = leader.records().find(|it| it.0 == usize::from(loss.offset)).map(|it| it.1);
    html! {
        section.account aria-label="the loss" {
            h2 {
                "✗ Value " (loss.value) " is lost"
                @if let Some(other) = in_its_place { ", " (other.value) " has its offset" }
                @for (other, _) in losses { " " span.too { "(" (other.value) " too)" } }
            }
            dl {
                dt { "Written" } dd { (fate.origin()) }
                dt { "Held by" } dd { (fate.holders()) }
                dt { "Lost" } dd { b { "In step " (loss.step) ". " } (fate.absence(loss.leader)) }
                dt { "Why" } dd { (why) }
                dt { "Saved by" } dd { (remedy) }
            }
        }
    }
}

fn by_rules(culprits: &Culprits) -> Markup {
    html! {
        @for fault in culprits.faults.iter().map(|fault| fault.info()) {
            (super::sentence(fault.sentence)) " "
            span.quiet { "(" (fault.name) ") " }
        }
        @for line in &culprits.lines { "Your rule " code { (line) } ". " }
    }
}

/// The story's own words if it has some, else the correct rules.
fn remedy(page: &PageState, culprits: &Culprits) -> Markup {
    let told = page.told().and_then(|story| story.saved_by.as_ref());
    let decides = |rule: &str| {
        let doc =
            Rules::NAMES.iter().zip(Rules::DOCS).find(|it| *it.0 == rule).map_or("", |it| it.1);
        doc.split_once(": ")
            .map_or(doc, |it| it.1)
            .split(['.', ';', ':', ','])
            .next()
            .unwrap_or_default()
    };
    let other = if told.is_some() { &page.compare_with } else { "klog" };
    html! {
        @if let Some(told) = told { (told) " " } @else {
            "klog's rule for "
            @for (number, rule) in culprits.rules.iter().enumerate() {
                @let line = Form::of(rule).map(|it| it.correct).filter(|it| it.len() <= MAX_LINE);
                @if number > 0 { ", and for " }
                (decides(rule)) " (" code { (rule) @if let Some(line) = line { ": " (line) } } ")"
            }
            ". Under klog these steps lose nothing. "
        }
        @if page.with.is_none() {
            button.link name="compare" value=(other) {
                "Compare with " (other) @if other == "klog" { ", our corrected protocol" }
            }
        }
    }
}

/// Why correct rules lose it, and the setting that decides.
fn by_settings(loss: Loss, view: &ClusterView) -> (&'static str, &'static str) {
    if loss.acks != Acks::All && !loss.readable {
        let why = "Its producer did not wait for replication, and the leader changed first.";
        (why, "With acks=all it would not have counted as written.")
    } else if view.ghost.lost_too_much() {
        let why = "Power failed before it was flushed, on as many brokers as the min ISR was when \
                   it was committed.";
        (why, "It takes a higher min ISR at that moment, or flush.messages=1.")
    } else if view.ghost.unclean && view.policy.unclean == Unclean::Allowed {
        let why = "No member of the ISR or ELR was available, so the election was unclean.";
        (why, "With unclean.leader.election.enable=false the controller waits longer.")
    } else if view.ghost.unclean {
        let why = "Every member of the ISR and ELR had crashed, so the controller elected the last \
                   known leader without looking at its log.";
        (why, "It takes more replicas, or flush.messages=1.")
    } else if view.policy.elr == Elr::Off {
        let why =
            "Without an ELR, the last member of the ISR leads again whatever its log has lost.";
        (why, "It takes eligible leader replicas (KIP-966).")
    } else {
        ("The state is within the claim, so this is a flaw of klog's rules.", "Please report it.")
    }
}

//! Explains a loss, divergence or stall. For a lost record, shows which brokers wrote and held it,
//! which step lost it and why, and what would have saved it.

use klog_model::open::protocol::fault::Fault;
use klog_show::harm::Harm;
use klog_show::history::Replica;
use klog_show::scene::Scene;
use klog_trace::open::action::Node;
use klog_trace::open::{ClusterView, World as _};
use maud::{Markup, html};

use super::sentence;
use crate::explorer::blame::{Blame, Culprits};
use crate::explorer::library::Story;
use crate::explorer::query::PageState;
use crate::names::decides;
use crate::rule::forms::Form;

/// A correct rule longer than this is shown by name only. `check list rules` prints it in full.
const MAX_LINE: usize = 60;

/// Explains the most severe loss, divergence or stall in this state. Renders nothing if there is
/// none.
pub fn account(page: &PageState, scene: &Scene) -> Markup {
    let harms = page.harms(scene);
    let Some(&(step, harm)) = harms.first() else { return html! {} };
    let blame = page.navigator.blame(page.here(), harm);
    let (heading, facts) = match harm {
        Harm::Lost { value, .. } => loss(scene, value, &harms[1..]),
        Harm::Diverged { one, other, offset } => {
            (heading(harm), divergence(&scene.view, [one, other], offset, step))
        }
        Harm::Stalled { .. } => (heading(harm), html! {}),
    };
    let is_loss = matches!(harm, Harm::Lost { .. });
    html! {
        section.account aria-label="what went wrong" {
            h2 { "✗ " (heading) }
            dl {
                (facts)
                dt { "Why" } dd.why { (why(&blame)) }
                dt { @if is_loss { "Saved by" } @else { "Fixed by" } }
                dd { (remedy(page, harm, &blame)) }
                @if let Some(&(_, also)) = harms.get(1).filter(|_| !is_loss) {
                    dt { "Also" } dd { (other_loss(page, scene, also)) }
                }
            }
        }
    }
}

fn heading(harm: Harm) -> Markup {
    html! { (sentence(&harm.to_string()).trim_end_matches('.')) }
}

/// Renders the heading and the first rows for a lost value.
fn loss(scene: &Scene, value: u8, others: &[(usize, Harm)]) -> (Markup, Markup) {
    let (loss, fate) = scene.history.loss_of(value).expect("it is lost");
    let leader = scene.view.broker(loss.leader);
    let in_its_place = leader.records().find(|it| it.0 == usize::from(loss.offset)).map(|it| it.1);
    let heading = html! {
        "Value " (value) " is lost"
        @if let Some(other) = in_its_place { ", " (other.value) " has its offset" }
        @for (_, other) in others {
            @if let Harm::Lost { value, .. } = other { " " span.too { "(" (value) " too)" } }
        }
    };
    let gone: Option<Vec<usize>> = fate.copies.iter().map(Replica::cut).collect();
    let when = match gone.and_then(|steps| steps.into_iter().max()).filter(|it| *it < loss.step) {
        Some(step) => {
            format!("In step {step}, with its last copy; visible in step {}.", loss.step)
        }
        None => format!("In step {}.", loss.step),
    };
    let facts = html! {
        dt { "Written" } dd { (fate.origin()) }
        dt { "Held by" } dd { (fate.holders()) }
        dt { "Lost" } dd { b { (when) " " } (fate.absence(loss.leader)) }
    };
    (heading, facts)
}

fn divergence(view: &ClusterView, [one, other]: [Node; 2], offset: u8, step: usize) -> Markup {
    let value = |node: Node| view.log(node)[usize::from(offset)].value;
    html! {
        dt { "Diverged" }
        dd {
            b { "In step " (step) ". " }
            "b" (one) " has value " (value(one)) " and b" (other) " value " (value(other))
            ", below both high watermarks."
        }
    }
}

/// Describes a loss that accompanies a divergence, and that may have a different cause.
fn other_loss(page: &PageState, scene: &Scene, harm: Harm) -> Markup {
    let Harm::Lost { value, .. } = harm else { return html! {} };
    let (loss, fate) = scene.history.loss_of(value).expect("it is lost");
    html! {
        (heading(harm)) " in step " (loss.step) ". " (fate.absence(loss.leader)) " "
        span.quiet { "(" (page.navigator.blame(page.here(), harm).name()) ")" }
    }
}

fn why(blame: &Blame) -> Markup {
    html! {
        @match blame {
            Blame::Rules(Culprits { lines, faults, enablers, .. }) => {
                @for line in lines { "Your rule " code { (line) } ". " }
                @for fault in faults.iter().map(|fault| fault.info()) {
                    (sentence(fault.sentence)) " " span.quiet { "(" (fault.name) ") " }
                }
                @for (number, fault) in enablers.iter().map(|fault| fault.info()).enumerate() {
                    span.quiet title=(fault.sentence) {
                        @if number == 0 { "These steps also need " } @else { " and " }
                        (fault.name)
                        @if number + 1 == enablers.len() { "." }
                    }
                }
            }
            Blame::Beyond(cause) => { (cause.why()) " " span.quiet { "(" (cause.name()) ")" } }
            Blame::Klog => {
                "The same steps do this under klog, and the guarantee covers them, so it is a flaw \
                 of klog's rules."
            }
            Blame::Code => "The model does not do this in the same steps: the real code differs.",
        }
    }
}

fn remedy(page: &PageState, harm: Harm, blame: &Blame) -> Markup {
    match blame {
        Blame::Rules(culprits) => correct_rules(page, harm, culprits),
        Blame::Beyond(cause) => {
            html! {
                "No rule: the guarantee does not cover this loss. " (cause.remedy())
                @if page.told().is_some() && page.with.is_none() {
                    " " (super::compare_button(&page.compare_with))
                }
            }
        }
        Blame::Klog | Blame::Code => html! { "Nothing yet. Please report it." },
    }
}

/// Describes the fix, using the story's `saved_by` text if it applies, or else the correct rules.
fn correct_rules(page: &PageState, harm: Harm, culprits: &Culprits) -> Markup {
    // `saved_by` describes the fix for the story's final outcome. Use it only if the current step
    // has the same outcome with the same cause.
    let is_its_harm = |story: &&Story| {
        let end = page.navigator.follow(&story.path, 0).scene.history;
        let is_same = |blame| matches!(blame, Blame::Rules(it) if it == *culprits);
        let is_last = |last| last == harm && is_same(page.navigator.blame(&story.path, harm));
        end.harms().first().is_none_or(|it| is_last(it.1))
    };
    let told = page.told().filter(is_its_harm).and_then(|story| story.saved_by.as_ref());
    let other = if told.is_some() { &page.compare_with } else { "klog" };
    html! {
        @if let Some(told) = told { (told) " " }
        @else if culprits.lines.is_empty() && culprits.faults == [Fault::TruncateToHw] {
            "Truncation by leader epoch (KIP-101): a follower keeps its log ("
            code { "truncation_on_following: leo" }
            "), and truncates only where its epochs diverge from "
            "the leader's. "
        } @else if culprits.rules.is_empty() {
            "klog's recovery: a broker that has only crashed stays eligible, and otherwise the "
            "controller waits for every replica's log, and compares the logs to elect a leader. "
        } @else {
            "The correct rule for "
            @for (number, rule) in culprits.rules.iter().enumerate() {
                @let line = Form::of(rule).map(|it| it.correct).filter(|it| it.len() <= MAX_LINE);
                @if number > 0 { ", and for " }
                (decides(rule)) " (" code { (rule) @if let Some(line) = line { ": " (line) } } ")"
            }
            ". "
        }
        @if let Some(cause) = culprits.under_klog {
            "These steps would still lose the record, but beyond the guarantee ("
            (cause.name()) "). "
        }
        @if page.with.is_none() { (super::compare_button(other)) }
    }
}

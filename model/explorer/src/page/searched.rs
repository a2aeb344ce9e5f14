//! The page of a trace that `conform search` has recorded. The user's program is not running, so
//! the page has every step already, and offers no other.

use klog_show::account::{Account, with_code};
use klog_show::lanes::legend::TERMS;
use klog_show::lanes::svg::searched::draw;
use klog_show::narrator::Turn;
use klog_show::searched::{explanation, headline, sentences};
use klog_show::sequence::Diagram;
use klog_show::text::capitalized;
use klog_show::workbench::{self, Beyond, ListedStep, Player, WITHOUT_SCRIPT};
use klog_trace::searched::{Action, Finding, Sent, Step, Trace};
use maud::{Markup, PreEscaped, html};

use super::{legend_button, menus, shell};
use crate::library::Library;

/// The [`TERMS`] that mean the same for any replica.
const SHARED_TERMS: [&str; 7] = ["b1, b2", "v1, v2", "offset", "amber", "HW", "gone, no", "lost"];

const OWN_TERMS: [(&str, &str); 6] = [
    ("leads e0", "is the epoch in which a broker believes that it leads."),
    ("zombie", "is a broker that still leads an old epoch."),
    ("ISR", "are the in-sync replicas, from which the controller elects."),
    ("LEO", "is the log end offset. A dash before it is an entry that is no record."),
    ("snap", "is an entry that only the broker's snapshot has."),
    ("acknowledged", "are the records that the producer relies on. They must never be lost."),
];

pub fn document(library: &dyn Library, trace: &Trace) -> Markup {
    let title = headline(trace);
    let listed = |(number, sentence)| ListedStep { number, sentence, turn: turn(trace, number) };
    let steps: Vec<ListedStep> = (1..).zip(sentences(trace)).map(listed).collect();
    let milestones = milestones(trace);
    let player = Player { at: 0, steps: steps.len(), milestones: &milestones, is_endless: false };
    let play = html! { @if !steps.is_empty() { (workbench::play_from_the_start()) } };

    let body = html! {
        article data-anchor="step-" {
            header { (menus::brand()) h1 { (title) } (menus::open(library, None)) }
            main.bench {
                (frame(trace, None))
                @for step in &steps { (frame(trace, Some(step))) }
                (workbench::list(&steps, Diagram::of_searched(trace), 0, &Beyond::default()))
                (player.html(&play))
            }
            (legend())
        }
        noscript { (PreEscaped(WITHOUT_SCRIPT)) }
        script type="module" src="/saved.js" {}
    };
    shell(&title, &body)
}

/// The last step weighs as much as a loss, whatever the finding is, and whatever it acknowledges.
fn turn(trace: &Trace, number: usize) -> Option<Turn> {
    if number == trace.steps.len() {
        return Some(Turn::Lost);
    }

    let mut logs = trace.after(number - 1).brokers.iter().zip(&trace.after(number).brokers);
    let drops_acknowledged = logs.any(|(before, after)| {
        trace.steps[..number]
            .iter()
            .flat_map(|step| &step.ack)
            .any(|ack| before.has(*ack) && !after.has(*ack))
    });
    if drops_acknowledged {
        return Some(Turn::Truncated);
    }
    (!trace.steps[number - 1].ack.is_empty()).then_some(Turn::Acknowledged)
}

fn milestones(trace: &Trace) -> Vec<(usize, &'static str)> {
    let last = trace.steps.len();
    let finding = match trace.header.finding {
        Finding::Loss { .. } | Finding::LostCommit { .. } => (last, "lost"),
        Finding::Divergence { .. } | Finding::WrongState { .. } => (last, "diverged"),
        Finding::Death { .. } => (last, "died"),
        Finding::Stall { after, .. } => (after, "stalled"),
        Finding::Undecided { after, .. } => (after, "undecided"),
        Finding::TwoLeaders { .. }
        | Finding::Invention { .. }
        | Finding::Repetition { .. }
        | Finding::FallingHw { .. }
        | Finding::StaleRead { .. }
        | Finding::EarlySnapshot { .. }
        | Finding::Invariant { .. } => (last, "violated"),
    };
    let acknowledged = (1..last).find(|number| turn(trace, *number) == Some(Turn::Acknowledged));
    [finding].into_iter().chain(acknowledged.map(|number| (number, "acknowledged"))).collect()
}

/// Renders a step, or the start.
fn frame(trace: &Trace, step: Option<&ListedStep>) -> Markup {
    let number = step.map_or(0, |step| step.number);
    let last = trace.steps.len();
    let caption = match step {
        Some(step) => workbench::caption(&(capitalized(&step.sentence) + "."), step.turn, None),
        None => workbench::caption("The brokers start.", None, None),
    };

    let (svg, shape) = draw(trace, number);
    let cluster = html! {
        div.picture style={ "--shape:" (shape) } { (PreEscaped(svg)) }
        (legend_button())
    };

    let panel = html! {
        @if number == last { (ending(trace)) }
        @else if number == 0 {
            p.violated { (headline(trace)) }
            p.quiet { code { "conform search" } " has recorded these steps of your replica." }
        }
        @if let Some(index) = number.checked_sub(1) { (messages(&trace.steps[index])) }
    };
    workbench::frame(number, last, &caption, &cluster, &panel)
}

fn ending(trace: &Trace) -> Markup {
    let next = "`conform replay TRACE --exec COMMAND` takes these steps on your program again.";
    let text = html! { p { (with_code(&explanation(trace))) } p.evidence { (with_code(next)) } };
    let headline = headline(trace).trim_end_matches('.').to_owned();
    Account { headline, summary: String::new(), rows: Vec::new() }.html(&text)
}

/// Shows whole what the replica receives and sends in a step.
fn messages(step: &Step) -> Markup {
    let received = match step.action {
        Action::Deliver { from, to, .. } | Action::Duplicate { from, to, .. } => {
            // A message of `null` is read as none.
            Some(Sent { from, to, body: step.message.clone().unwrap_or_default() })
        }
        _ => None,
    };

    html! {
        @if let Some(Sent { from, to, body }) = received {
            div.rule { h2 { "b" (to) " receives from b" (from) } pre { (body) } }
        }
        @for Sent { from, to, body } in &step.sent {
            div.rule { h2 { "b" (from) " sends to b" (to) } pre { (body) } }
        }
        @if step.sent.is_empty() { p.quiet { "No broker sends a message in this step." } }
    }
}

fn legend() -> Markup {
    let shared = TERMS.into_iter().filter(|(term, _)| SHARED_TERMS.contains(term));
    let terms = shared.chain(OWN_TERMS);
    html! {
        div #legend popover tabindex="0" {
            ul.terms {
                @for (term, meaning) in terms { li { b { (term) } " " (meaning) } }
            }
        }
    }
}

//! Two protocols side by side: the outcome of each, their pictures, and where they first differ.
//!
//! Side 0 is the page's own protocol, and side 1 the one to compare it with.

use klog_show::account::{Account, LOST};
use klog_show::ending::Ending;
use klog_show::export::html::Sides;
use klog_show::incident::Incident;
use klog_show::lanes::svg::{Drawing, Options};
use klog_verify::epochs::{SIDES, with_epochs, without_epochs};
use klog_verify::names::protocol_spec;
use klog_verify::paths::comparison::{Comparison, Difference};
use klog_verify::paths::navigator::{Navigator, ReplayedStep};
use maud::{Markup, PreEscaped, html};

use crate::query::PageState;

/// The number of differing fields to list if none of them affects a record.
const MAX_FIELDS: usize = 3;

/// What the page calls one side.
struct Label<'a> {
    protocol: &'a str,
    /// The title and the rule, if the two sides are those of the main question.
    of_question: Option<(&'static str, &'static str)>,
}

impl<'a> Label<'a> {
    fn of(protocols: [&'a str; 2]) -> [Self; 2] {
        let asked = [without_epochs(), with_epochs()].map(|protocol| protocol_spec(&protocol));
        let is_question = asked.iter().all(|name| protocols.contains(&name.as_str()));
        protocols.map(|protocol| {
            let side = asked.iter().position(|name| is_question && name == protocol);
            Self { protocol, of_question: side.map(|side| SIDES[side]) }
        })
    }

    fn heading(&self) -> &str {
        self.of_question.map_or(self.protocol, |(title, _)| title)
    }

    /// Begins a sentence about this side.
    fn opening(&self) -> Markup {
        html! { @if self.of_question.is_none() { "Under " } b { (self.heading()) } }
    }
}

/// Renders the comparison after `at` steps. `picture` is the drawing of the page's main protocol.
pub fn sides(
    page: &PageState,
    other: &dyn Navigator,
    comparison: &Comparison,
    at: usize,
    picture: &Markup,
) -> Sides {
    let navigators = [page.navigator.as_ref(), other];
    let labels = Label::of(navigators.map(Navigator::name));
    let other_ending = &comparison.sides[1];
    let has_ended = at == page.path.len() && !page.is_free_play();
    let heading = |side: usize| {
        let ending = has_ended.then(|| page.conclusion_of(navigators[side]).ending);
        let stall = match has_ended.then(|| page.conclusion().incident).flatten() {
            Some(Incident::Stalled { value }) => Some(value),
            _ => None,
        };
        let outcome = outcome(comparison, side, ending.as_ref(), stall);
        html! { h2 { (labels[side].heading()) (outcome) } }
    };

    let before = other.follow(&page.path[..at], 1).before;
    let options = Options::of_step((at > 0).then_some(&before), other.bounds());
    let theirs = Drawing::of(&other_ending.scene, options);
    // A phone has room for both only if it shows nothing but the logs.
    let logs = |side: usize| {
        let options = Options { before: None, has_only_logs: true, ..options };
        html! { div.logs { (PreEscaped(Drawing::of(&comparison.sides[side].scene, options).svg)) } }
    };
    let pictures = html! {
        div.sides {
            div { (heading(0)) (picture) (logs(0)) }
            div {
                (heading(1))
                div.picture style={ "--shape:" (theirs.shape) } { (PreEscaped(theirs.svg)) }
                (logs(1))
            }
        }
    };

    let explanation = html! {
        (difference(&comparison.difference, &labels))
        (shared_losses(comparison, &labels[1]))
        @if let Some(step) = other_ending.first_skipped { (skipped(page, step, other.name())) }
    };
    Sides { pictures, explanation }
}

/// Says how one side stands. `ending` is given after the last step. `stall` is the value whose
/// commit stalls, if that is how the page's own protocol ends.
fn outcome(
    comparison: &Comparison,
    side: usize,
    ending: Option<&Ending>,
    stall: Option<u8>,
) -> Markup {
    let state = &comparison.sides[side];
    let is_committed = |value: &u8| state.scene.view.ghost.committed.contains(&Some(*value));
    let stalled =
        stall.filter(|value| !is_committed(value)).map(|value| Incident::Stalled { value });

    // `alarm` describes a violation that has not led to a loss yet.
    let incidents = state.incidents.iter().map(|(incident, _)| *incident).chain(stalled);
    let mut harms: Vec<String> = incidents.map(|incident| incident.to_string()).collect();
    let mut alarm = state.alarm();
    if harms.is_empty() && alarm.is_none() {
        alarm = ending.and_then(Ending::account).map(|it| it.headline.to_lowercase());
    }

    // `spared` has the records that this side still has, or the commit that stalls on the other.
    let spared = match stall {
        // The remaining copies are no good news while an invariant is violated.
        None if alarm.is_some() => Vec::new(),
        None => comparison.spared(side),
        Some(value) if is_committed(&value) => vec![format!("v{value} is committed")],
        Some(_) => Vec::new(),
    };
    harms.extend(alarm);
    let is_open = state.first_skipped.is_some() || matches!(ending, Some(Ending::Open(_)));

    html! {
        span.outcome {
            @for phrase in spared {
                " " @if is_open { span { (phrase) } } @else { span.good { "✓ " (phrase) } }
            }
            @for harm in harms { " " span.violated { "✗ " (harm) } }
            @if let Some(step) = state.first_skipped {
                " " span.quiet { "(without step " (step) ")" }
            } @else if is_open {
                " " span.quiet { "(no verdict)" }
            }
        }
    }
}

/// Explains why the second side may lag behind the first.
fn skipped(page: &PageState, number: usize, name: &str) -> Markup {
    let position = page.navigator.follow(&page.path[..number], 1);
    html! {
        "Step " (number)
        @if let Some(ReplayedStep::Taken(step)) = position.recent.last() { " (" (step.action) ")" }
        " is not enabled under " (name) ". That side skips it and the steps that need it, and "
        "takes none of its own. "
    }
}

fn difference(difference: &Difference, labels: &[Label<'_>; 2]) -> Markup {
    html! {
        @match difference {
            Difference::None => "So far, every node has the same state on both sides. ",
            Difference::Internal { step, lines } => {
                "They differ from step " (step) " on, but so far in nothing that affects a "
                "record. Each arrow leads from " (labels[0].protocol)
                " to " (labels[1].protocol) ": "
                @for line in lines.iter().take(MAX_FIELDS) { small { (line) } }
            }
            Difference::Records(partings) => @for (number, parting) in partings.iter().enumerate() {
                @if number == 0 { "They first differ in step " }
                @else { "Their logs differ from step " }
                (parting.step) ": "
                @for (label, sentence) in labels.iter().zip(&parting.sides) {
                    span.side-by-side {
                        (label.opening()) ", " (sentence) ". "
                        @if let Some((_, rule)) = label.of_question.filter(|_| number == 0) {
                            span.quiet { (rule) " " }
                        }
                    }
                }
            },
        }
    }
}

/// Lists the records that both protocols lose, and how the second protocol lost them.
fn shared_losses(comparison: &Comparison, label: &Label<'_>) -> Markup {
    let [ours, theirs] = comparison.sides.each_ref().map(|side| &side.scene);
    let shared = theirs.history.incidents().into_iter().filter_map(|(step, incident)| {
        let Incident::Lost { value, .. } = incident else { return None };
        ours.history.loss_of(value)?;
        Some((value, Account::of(&theirs.view, &theirs.history, (step, incident))))
    });
    html! {
        @for (value, account) in shared {
            "v" (value) " is lost on both sides. " (label.opening()) ": "
            (account.row(LOST).unwrap_or_default()) " "
        }
    }
}

//! Adds to a trace what its readers need: a title, the account with its cause, and its source.

use klog_search::system::System;
use klog_search::text::within;
use klog_show::export::html::AnnotatedTrace;
use klog_show::sequence;
use klog_trace::Trace;

use crate::account::blame::Blame;
use crate::account::cause::gap;
use crate::account::{self, Account};
use crate::explorer::edit;
use crate::explorer::link::StepCode;
use crate::explorer::models::{navigator_for, trace_protocol_spec};
use crate::explorer::navigator::Navigator as _;
use crate::names;
use crate::rule::forms::Form;
use crate::rule::reading;
use crate::stories::{self, Gap, StoryFile, stories};

/// What a trace shows.
pub struct Finding {
    pub title: String,
    pub account: Option<Account>,
    /// How the gap in Kafka was confirmed, if one is the cause.
    pub gap: Option<Gap>,
}

impl Finding {
    /// Fails if the trace uses rules that are written in Rust, and so cannot be replayed here.
    pub fn of(trace: &Trace) -> Result<Self, String> {
        let system = System::new(names::protocol(&trace_protocol_spec(trace)?)?, trace);
        let Some((account, blame)) = account::of_trace(&system, trace) else {
            return Ok(Self { title: title_without_incident(trace)?, account: None, gap: None });
        };
        let (title, gap) = match story_of_gap(&blame) {
            Some(story) => (story.title, story.gap),
            None => (format!("{} under {}", account.headline, trace_protocol_spec(trace)?), None),
        };
        Ok(Self { title, account: Some(account), gap })
    }
}

fn title_without_incident(trace: &Trace) -> Result<String, String> {
    if trace.header.verdict != "holds" {
        return Ok(sequence::title(trace));
    }
    Ok(format!(
        "Nothing is lost in {} steps under {}",
        trace.steps.len(),
        trace_protocol_spec(trace)?
    ))
}

fn story_of_gap(blame: &Blame) -> Option<StoryFile> {
    let [needed] = blame.gaps_or_faults()[..] else { return None };
    let gap_of = |story: &StoryFile| gap(names::fault(story.cause.as_ref()?).ok()?);
    stories().into_iter().find(|story| gap_of(story) == Some(needed))
}

/// Annotates a trace. `origin` says where it comes from, and how to see it again. Without a
/// `focus`, the page shows the rule that matters most.
pub fn annotate<'a>(
    trace: &'a Trace,
    origin: Vec<(&'static str, String)>,
    focus: Option<&'static Form>,
) -> AnnotatedTrace<'a> {
    // A trace whose rules exist only in Rust cannot be replayed, so it gets only its source.
    let (Ok(navigator), Ok(Finding { title, account, gap })) =
        (navigator_for(trace), Finding::of(trace))
    else {
        return AnnotatedTrace { source: source(trace, None, origin), ..trace.into() };
    };
    let path = StepCode::path(&trace.steps);
    let story = stories::along(navigator.name(), &trace.steps);

    let focus = focus.or_else(|| story.as_ref()?.focus());
    let focus = focus.unwrap_or_else(|| edit::focus(&navigator, &path));
    // The focus with the values that it reads in the step with this number.
    let rule_at = |step_count| {
        reading::shown(navigator.protocol(), focus, &navigator.readings(&path[..step_count]))
    };

    let mut annotated = AnnotatedTrace {
        title,
        account,
        source: source(trace, gap.as_ref(), origin),
        rules: (0..=path.len()).map(rule_at).collect(),
        ..trace.into()
    };
    if let Some(story) = story {
        let captions = story.steps.into_iter().map(|step| Some(step.say));
        annotated.notes = [story.intro].into_iter().chain(captions).collect();
        annotated.title = story.title;
        annotated.moral = story.moral;
    }
    annotated
}

fn source(
    trace: &Trace,
    gap: Option<&Gap>,
    origin: Vec<(&'static str, String)>,
) -> Vec<(&'static str, String)> {
    let header = &trace.header;
    let version = env!("CARGO_PKG_VERSION");
    let rules = trace_protocol_spec(trace).unwrap_or_else(|_| header.protocol.clone());
    let model = format!(
        "These steps are a run of the model of kaen-log {version}, under the rules {rules}, within \
         {}.",
        within(&header.bounds)
    );
    let evidence = gap.map(|gap| ("Evidence", gap.evidence()));
    [("Model", model)].into_iter().chain(evidence).chain(origin).collect()
}

//! Adds to a trace what its readers need: a title, the account with its cause, and its source.

use klog_search::text;
use klog_show::ending::Ending;
use klog_show::export::html::AnnotatedTrace;
use klog_show::sequence;
use klog_show::text::capitalized;
use klog_terminal::screen::counted;
use klog_trace::Trace;

use crate::account::blame::Blame;
use crate::account::cause::gap;
use crate::account::conclusion::{Conclusion, Violated};
use crate::names::{self, trace_protocol_spec};
use crate::paths::edit;
use crate::paths::link::StepCode;
use crate::paths::model::navigator_for;
use crate::paths::navigator::{Navigator, departure};
use crate::rule::forms::Form;
use crate::rule::reading;
use crate::stories::{self, Gap, StoryFile, stories};

/// What a path shows.
pub struct Finding {
    pub title: String,
    pub ending: Ending,
    /// How the gap in Kafka was confirmed, if one is the cause.
    pub gap: Option<Gap>,
}

impl Finding {
    /// Fails if the trace uses rules that are written in Rust, and so cannot be replayed here.
    pub fn of(trace: &Trace) -> Result<Self, String> {
        let navigator = navigator_for(trace)?;
        Ok(Self::of_departure(&navigator, trace)
            .unwrap_or_else(|| Self::of_replay(&navigator, trace)))
    }

    /// Returns the finding of a trace that the model does not repeat, or `None` if it does.
    fn of_departure(navigator: &dyn Navigator, trace: &Trace) -> Option<Self> {
        let why = departure(navigator, trace)?;
        let title = format!("The model does not repeat this trace: {why}");
        let ending = match Ending::as_recorded(trace) {
            Ending::Good => Ending::Open(format!("The model does not bear this out: {why}.")),
            ending => ending,
        };
        Some(Self { title, ending, gap: None })
    }

    fn of_replay(navigator: &dyn Navigator, trace: &Trace) -> Self {
        let path = StepCode::path(&trace.steps);
        let violated = Violated::in_header(trace, navigator.name());
        let conclusion = Conclusion::of(navigator, &path, violated.as_ref());
        let mut finding = Self::from_conclusion(conclusion, navigator.name(), path.len());
        if finding.ending == Ending::Good && trace.header.verdict != "holds" {
            finding.title = sequence::title(trace);
        }
        finding
    }

    /// Gives a title to the conclusion of a path with this many steps.
    pub fn from_conclusion(conclusion: Conclusion, rules: &str, steps: usize) -> Self {
        let Conclusion { ending, blame, .. } = conclusion;
        if let Some(story) = blame.as_ref().and_then(story_of_gap) {
            return Self { title: story.title, ending, gap: story.gap };
        }

        let steps = counted(steps, "step");
        let title = match &ending {
            Ending::Bad(account) => format!("{} under {rules}", account.headline),
            Ending::Open(_) => format!("No verdict on {steps} under {rules}"),
            Ending::Good => format!("Nothing is lost in {steps} under {rules}"),
        };
        Self { title, ending, gap: None }
    }
}

/// Says why a trace is not to be trusted, if its header does not match its steps.
pub fn notice(trace: &Trace) -> Option<String> {
    klog_trace::check_header(trace).err().map(|mismatch| mismatch.to_string())
}

fn story_of_gap(blame: &Blame) -> Option<StoryFile> {
    let [needed] = blame.gaps_or_faults()[..] else { return None };
    let gap_of = |story: &StoryFile| gap(names::fault(story.cause.as_ref()?).ok()?);
    stories().into_iter().find(|story| gap_of(story) == Some(needed))
}

/// Annotates a trace. `origin` says where it comes from, and how to see it again.
pub fn annotate<'a>(trace: &'a Trace, origin: Vec<(&'static str, String)>) -> AnnotatedTrace<'a> {
    let notice = notice(trace).map(|notice| capitalized(&notice) + ".");
    // A trace whose rules exist only in Rust cannot be replayed, so it gets only its source.
    let Ok(navigator) = navigator_for(trace) else {
        return AnnotatedTrace { source: source(trace, None, origin), notice, ..trace.into() };
    };
    if let Some(Finding { title, ending, .. }) = Finding::of_departure(&navigator, trace) {
        return AnnotatedTrace { title, ending, notice, source: origin, ..trace.into() };
    }

    let finding = Finding::of_replay(&navigator, trace);
    let path = StepCode::path(&trace.steps);
    let replay = Replay { navigator: &navigator, path: &path, focus: None };
    AnnotatedTrace { notice, ..replay.annotate(trace, finding, origin) }
}

/// A path under a protocol, with the rule to show beside it.
pub struct Replay<'a> {
    pub navigator: &'a dyn Navigator,
    pub path: &'a [StepCode],
    /// By default, this is the rule that matters most.
    pub focus: Option<&'static Form>,
}

impl Replay<'_> {
    /// Annotates the trace that records this path.
    pub fn annotate<'t>(
        &self,
        trace: &'t Trace,
        Finding { title, ending, gap }: Finding,
        origin: Vec<(&'static str, String)>,
    ) -> AnnotatedTrace<'t> {
        let Self { navigator, path, focus } = *self;
        let is_whole = path.len() == trace.steps.len();
        let story = stories::along(navigator.name(), &trace.steps).filter(|_| is_whole);

        let focus = focus.or_else(|| story.as_ref()?.focus());
        let focus = focus.unwrap_or_else(|| edit::focus(navigator, path));
        // The focus with the values that it reads in the step with this number.
        let rule_at = |step_count| {
            reading::shown(navigator.protocol(), focus, &navigator.readings(&path[..step_count]))
        };

        let mut annotated = AnnotatedTrace {
            title,
            narration: navigator.narration(path, usize::MAX),
            length: path.len(),
            ending,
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
        text::scope(&trace.into())
    );
    let evidence = gap.map(|gap| ("Evidence", gap.evidence()));
    [("Model", model)].into_iter().chain(evidence).chain(origin).collect()
}

//! A trace as one HTML file with the Explorer's player, captions and diagram. It needs no server.
//!
//! The page holds one frame per step, and its script shows one at a time.

use klog_trace::Trace;
use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::account::with_code;
use crate::ending::Ending;
use crate::frames::{decisive_steps, sentence};
use crate::lanes::legend::legend;
use crate::lanes::svg::{self, Drawing, Options};
use crate::narrator::Narration;
use crate::scene::Scene;
use crate::sequence::title;
use crate::workbench::{self, Beyond, MOTION, PLAYER, Player, Rule, SAVED, WITHOUT_SCRIPT};

/// A trace with what only the model can tell about it.
pub struct AnnotatedTrace<'a> {
    pub trace: &'a Trace,
    pub title: String,
    /// The steps to show. A replay leaves out those that it has skipped.
    pub narration: Narration,
    /// The number of steps, with the skipped ones.
    pub length: usize,
    /// The step at which the page opens.
    pub opens_at: usize,
    pub ending: Ending,
    /// Why the trace is not to be trusted, if there is a reason.
    pub notice: Option<String>,
    /// A second protocol beside the first, at the start and after each step. It may be empty.
    pub compared: Vec<Sides>,
    /// Where the trace comes from, and how to repeat it, as labelled rows.
    pub source: Vec<(&'static str, String)>,
    /// What a story says before the first step, and about each. Empty unless the trace is a story.
    pub notes: Vec<Option<String>>,
    /// What a story concludes from a good ending.
    pub moral: Option<String>,
    /// The rule that matters most, before the first step and in each. Empty if that is unknown.
    pub rules: Vec<Rule>,
    /// Other pages, for the header.
    pub links: Vec<Link>,
}

/// The two parts of a comparison, which have different places on the page.
pub struct Sides {
    pub pictures: Markup,
    pub explanation: Markup,
}

pub struct Link {
    pub file: String,
    pub text: String,
}

impl<'a> From<&'a Trace> for AnnotatedTrace<'a> {
    fn from(trace: &'a Trace) -> Self {
        Self {
            trace,
            title: title(trace),
            narration: Narration::of(trace),
            length: trace.steps.len(),
            opens_at: 0,
            ending: Ending::as_recorded(trace),
            notice: None,
            compared: Vec::new(),
            source: Vec::new(),
            notes: Vec::new(),
            moral: None,
            rules: Vec::new(),
            links: Vec::new(),
        }
    }
}

/// Writes a page with one trace.
pub fn write(trace: &Trace) -> String {
    report(&[trace.into()])
}

/// Writes a page with several traces, one below the other.
pub fn report(parts: &[AnnotatedTrace<'_>]) -> String {
    let title = match parts {
        [part] => part.title.clone(),
        _ => format!("{} traces", parts.len()),
    };
    // The modules share one scope here, so they need not import each other.
    let lines = [MOTION, PLAYER, SAVED].into_iter().flat_map(str::lines);
    let script: Vec<&str> = lines.filter(|line| !line.starts_with("import ")).collect();

    let body = html! {
        @if parts.len() > 1 {
            ol.contents {
                @for (number, part) in (1..).zip(parts) {
                    li { a href={ "#" (anchor(number)) "0" } { (part.title) } }
                }
            }
        }
        @for (number, part) in (1..).zip(parts) { (article(number, part)) }
        noscript { (PreEscaped(WITHOUT_SCRIPT)) }
        script type="module" { (PreEscaped(script.join("\n"))) }
    };
    page(&title, &body)
}

/// Wraps a body in a page that needs no other file.
pub fn page(title: &str, body: &Markup) -> String {
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                style { (PreEscaped(workbench::style())) }
            }
            body { main { (body) } }
        }
    };
    page.into_string() + "\n"
}

/// The start of a step's anchor, which is `#step-3`, or `#2-step-3` in the second trace.
fn anchor(number: usize) -> String {
    if number == 1 { "step-".to_owned() } else { format!("{number}-step-") }
}

/// Renders the trace with this number on its page, counted from 1.
fn article(number: usize, annotated: &AnnotatedTrace<'_>) -> Markup {
    let AnnotatedTrace { narration, length, opens_at, .. } = annotated;
    let milestones = narration.end().history.milestones();
    let player =
        Player { at: *opens_at, steps: *length, milestones: &milestones, is_endless: false };

    html! {
        article data-anchor=(anchor(number)) {
            header {
                b.brand { "kaen-log" }
                h1 { (annotated.title) }
                @for Link { file, text } in &annotated.links { a href=(file) { (text) } }
            }
            div.bench.compared[!annotated.compared.is_empty()] {
                @for step in 0..=*length { (frame(annotated, step)) }
                (workbench::steps(narration, *opens_at, &Beyond::default()))
                (player.html(&workbench::play_from_the_start()))
            }
            (appendix(annotated, number == 1))
        }
    }
}

/// Draws the cluster after a step, and highlights what that step has changed.
pub fn picture(annotated: &AnnotatedTrace<'_>, step: usize) -> Markup {
    let narration = &annotated.narration;
    let before = step.checked_sub(1).map(|previous| &narration.scene_after(previous).view);
    // The run's bounds decide whether the logs are drawn whole, or only their ends.
    let options = Options::of_step(before, &annotated.trace.header.bounds);
    let drawing = Drawing::of(narration.scene_after(step), options);
    html! { div.picture style={ "--shape:" (drawing.shape) } { (PreEscaped(drawing.svg)) } }
}

/// Renders what changes from step to step.
fn frame(annotated: &AnnotatedTrace<'_>, step: usize) -> Markup {
    let AnnotatedTrace { narration, ending, .. } = annotated;
    let note = annotated.notes.get(step).and_then(Option::as_deref);
    let caption = workbench::caption_of(narration, step, note);

    let sides = annotated.compared.get(step);
    let cluster = html! {
        @if let Some(sides) = sides { (sides.pictures) } @else { (picture(annotated, step)) }
        a.link href="#legend" { "What do the labels mean?" }
    };
    // The panel shows the ending in the last frame, and announces a bad one in the first. Below
    // that is the protocol's rule that matters most in this step.
    let panel = html! {
        @if let Some(notice) = &annotated.notice { p.warning { (with_code(notice)) } }
        @if let Some(sides) = sides { p.divergence { (sides.explanation) } }
        @if step == annotated.length {
            (ending.html(&narration.end().history, annotated.moral.as_deref()))
        } @else if let Some(account) = ending.account().filter(|_| step == 0) {
            p.violated { "In these steps: " (with_code(&account.summary)) }
        }
        @if let Some(rule) = annotated.rules.get(step) {
            div.rule { (rule.heading()) pre { (rule.line) } (rule.values()) }
        }
    };
    workbench::frame(step, annotated.length, &caption, &cluster, &panel)
}

fn appendix(annotated: &AnnotatedTrace<'_>, is_first: bool) -> Markup {
    let scenes: Vec<Scene> = annotated.narration.scenes().cloned().collect();
    html! {
        div.appendix {
            @if !annotated.source.is_empty() {
                h2 { "Source" }
                dl.source {
                    @for (label, text) in &annotated.source {
                        dt { (label) } dd { (with_code(text)) }
                    }
                }
            }
            h2 id=[is_first.then_some("legend")] { "Legend: what the labels mean" }
            (legend(&scenes))
        }
    }
}

/// Draws the decisive steps side by side.
pub fn key_steps(trace: &Trace) -> Markup {
    let scenes: Vec<Scene> = Scene::along(trace).collect();
    html! {
        div.key {
            @for (step, word) in decisive_steps(&scenes) {
                div {
                    h3 { "Step " (step) ": " (word) }
                    p { (sentence(trace, &scenes, step)) }
                    (PreEscaped(svg::draw(&scenes[step])))
                }
            }
        }
    }
}

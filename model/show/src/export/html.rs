//! A trace as one HTML file with the Explorer's player, captions and diagram. It needs no server.
//!
//! The page holds one frame per step, and its script shows one at a time.

use klog_trace::Trace;
use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::account::{Account, with_code};
use crate::frames::{decisive_steps, sentence};
use crate::lanes::legend::legend;
use crate::lanes::svg::{self, Drawing, Options};
use crate::lanes::without_copy;
use crate::narrator::Narration;
use crate::scene::Scene;
use crate::sequence::title;
use crate::text::capitalized;
use crate::workbench::{self, MOTION, PLAYER, Player, Rule, SAVED, WITHOUT_SCRIPT};

/// A trace with what only the model can tell about it.
pub struct AnnotatedTrace<'a> {
    pub trace: &'a Trace,
    pub title: String,
    pub account: Option<Account>,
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

pub struct Link {
    pub file: String,
    pub text: String,
}

impl<'a> From<&'a Trace> for AnnotatedTrace<'a> {
    fn from(trace: &'a Trace) -> Self {
        let end = Scene::along(trace).last().expect("a trace has a start");
        // The losses and divergences are listed with the most severe first.
        let incident = end.history.incidents().into_iter().next();
        Self {
            trace,
            title: title(trace),
            account: incident.map(|incident| Account::of(&end.view, &end.history, incident)),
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
    let narration = Narration::of(annotated.trace);
    let steps = narration.steps.len();
    let milestones = narration.end().history.milestones();
    let player = Player { at: 0, steps, milestones: &milestones, is_endless: false };

    html! {
        article data-anchor=(anchor(number)) {
            header {
                b.brand { "kaen-log" }
                h1 { (annotated.title) }
                @for Link { file, text } in &annotated.links { a href=(file) { (text) } }
            }
            div.bench {
                @for step in 0..=steps { (frame(annotated, &narration, step)) }
                (workbench::steps(&narration, 0))
                (player.html(&workbench::play_from_the_start()))
            }
            (appendix(annotated, &narration, number == 1))
        }
    }
}

/// Renders what changes from step to step.
fn frame(annotated: &AnnotatedTrace<'_>, narration: &Narration, step: usize) -> Markup {
    // Step 0 is the start, which has no sentence and no scene before it.
    let previous = step.checked_sub(1);
    let narrated = previous.map(|index| &narration.steps[index]);
    let before = previous.and_then(|index| narration.scenes().nth(index)).map(|scene| &scene.view);
    let (scene, sentence) = match narrated {
        Some(narrated) => (&narrated.scene, narrated.sentence.complete()),
        None => (&narration.start, workbench::opening(&narration.start.view)),
    };

    // A step that acknowledges, truncates or loses a record gets a coloured caption.
    let turning_point = narrated.and_then(|narrated| narrated.sentence.turn);
    let note = annotated.notes.get(step).and_then(Option::as_deref);
    // The picture highlights what differs from `before`. The run's bounds decide whether the logs
    // are drawn whole, or only their ends.
    let drawing = Drawing::of(scene, Options::of_step(before, &annotated.trace.header.bounds));

    let steps = narration.steps.len();
    let caption = workbench::caption(&sentence, turning_point, note);
    let cluster = html! {
        div.picture style={ "--shape:" (drawing.shape) } { (PreEscaped(drawing.svg)) }
        a.link href="#legend" { "What do the labels mean?" }
    };
    // The panel shows the ending in the last frame, and announces a loss or divergence in the
    // first. Below that is the protocol's rule that matters most in this step.
    let panel = html! {
        @if step == steps { (ending(annotated, scene)) }
        @else if let Some(account) = annotated.account.as_ref().filter(|_| step == 0) {
            p.violated { "In these steps: " (with_code(&account.summary)) }
        }
        @if let Some(rule) = annotated.rules.get(step) {
            div.rule { (rule.heading()) pre { (rule.line) } (rule.values()) }
        }
    };
    workbench::frame(step, steps, &caption, &cluster, &panel)
}

/// Says how the trace ends: with a loss or divergence, with a committed record of which no copy is
/// left, with another violation, or well.
fn ending(annotated: &AnnotatedTrace<'_>, end: &Scene) -> Markup {
    match (&annotated.account, without_copy(&end.view)) {
        (Some(account), _) => account.html(&html! {}),
        (None, Some(alarm)) => html! { p.violated { "✗ " (capitalized(&alarm)) "." } },
        (None, None) if annotated.trace.header.verdict == "violated" => {
            html! { p.violated { "✗ These steps violate " (annotated.trace.header.property) "." } }
        }
        (None, None) => workbench::good_ending(&end.history, annotated.moral.as_deref()),
    }
}

fn appendix(annotated: &AnnotatedTrace<'_>, narration: &Narration, is_first: bool) -> Markup {
    let scenes: Vec<Scene> = narration.scenes().cloned().collect();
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

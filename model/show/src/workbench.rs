//! The parts that the Explorer's page and a saved page have in common: the caption, the steps with
//! their sequence diagram, the rule, the ending and the player.
//!
//! Both pages move to a step when a button named `go` is pressed. Step 0 is the start.

use std::ops::RangeInclusive;

use klog_trace::ClusterView;
use maud::{Markup, PreEscaped, html};

use crate::lanes::svg;
use crate::narrator::{NarratedStep, Narration, Turn};
use crate::sequence::{self, DEFINITIONS, Diagram};
use crate::text::node;
use crate::{account, palette};

/// Animates the picture from one scene to the next.
pub const MOTION: &str = include_str!("../assets/motion.js");

/// What the players of both pages share.
pub const PLAYER: &str = include_str!("../assets/player.js");

/// The player of a page that has a [`frame`] for every step, and shows one at a time.
pub const SAVED: &str = include_str!("../assets/saved.js");

/// Without that script, such a page shows every step below the other.
pub const WITHOUT_SCRIPT: &str = "<style>.bench{display:block;height:auto}\
    .frame[hidden]{display:block}.cluster{max-width:400px}.player{display:none}</style>";

/// The style of everything in this crate that a page shows.
pub fn style() -> String {
    let layout = include_str!("../assets/workbench.css");
    [&palette::css(), svg::STYLE, sequence::STYLE, account::STYLE, layout].concat()
}

/// The narrator's sentence, and below it what a story has to add.
pub fn caption(sentence: &str, turn: Option<Turn>, note: Option<&str>) -> Markup {
    html! {
        p class={ "caption " (turn.map_or("", class_of)) } { (sentence) }
        @if let Some(note) = note { p.note { (note) } }
    }
}

/// The [`caption`] of the step with this number. The narration must cover that step.
pub fn caption_of(narration: &Narration, step: usize, note: Option<&str>) -> Markup {
    match narration.step(step) {
        Some(NarratedStep { sentence, .. }) => caption(&sentence.complete(), sentence.turn, note),
        None if step == 0 => caption(&opening(&narration.start.view), None, note),
        None => caption("This step is not possible under these rules, and is skipped.", None, note),
    }
}

/// The caption before the first step.
pub fn opening(view: &ClusterView) -> String {
    let image = &view.controller.image;
    let leader = image.leader.map_or("Nobody".to_owned(), node);
    match image.replica_count() {
        1 => format!("{leader} leads a partition with one replica, whose log is empty."),
        count => format!("{leader} leads a partition with {count} replicas. The logs are empty."),
    }
}

fn class_of(turn: Turn) -> &'static str {
    if turn == Turn::Acknowledged { "good" } else { "harm" }
}

/// Renders what changes from step to step on a page that has all its `steps`.
pub fn frame(
    step: usize,
    steps: usize,
    caption: &Markup,
    cluster: &Markup,
    panel: &Markup,
) -> Markup {
    html! {
        div.frame hidden[step > 0] {
            div.told {
                p.under { @if step == 0 { "Start" } @else { "Step " (step) " of " (steps) } }
                (caption)
            }
            div.cluster { (cluster) }
            div.panel tabindex="0" { (panel) }
        }
    }
}

/// The main button of such a page.
pub fn play_from_the_start() -> Markup {
    html! { button.primary type="button" data-key="start" { "▶ Play from the start" } }
}

/// The steps of a long path that its list leaves out.
#[derive(Default)]
pub struct Beyond {
    pub earlier: Option<RangeInclusive<usize>>,
    pub later: Option<RangeInclusive<usize>>,
}

/// A step in the list of steps.
pub struct ListedStep {
    pub number: usize,
    pub sentence: String,
    pub turn: Option<Turn>,
}

/// The [`list`] of a narration's steps.
pub fn steps(narration: &Narration, current: usize, beyond: &Beyond) -> Markup {
    let listed = |NarratedStep { step, sentence, .. }: &NarratedStep| ListedStep {
        number: step.step,
        sentence: sentence.to_string(),
        turn: sentence.turn,
    };
    let steps: Vec<ListedStep> = narration.steps.iter().map(listed).collect();
    list(&steps, Diagram::of(narration), current, beyond)
}

/// Lists the steps, each beside its row of the sequence diagram. `current` is the current step.
pub fn list(
    steps: &[ListedStep],
    Diagram { lanes, rows }: Diagram,
    current: usize,
    beyond: &Beyond,
) -> Markup {
    html! {
        section.steps aria-label="steps" style={ "--lanes:" (lanes.len()) } {
            div.lane-names aria-hidden="true" {
                b { "Steps" svg width="0" height="0" { (PreEscaped(DEFINITIONS)) } }
                @for name in &lanes { span { (name) } }
            }
            @if rows.is_empty() { p.quiet { "No step is taken yet." } }
            (more(beyond.earlier.as_ref(), RangeInclusive::end))
            ol { @for (listed, row) in steps.iter().zip(&rows) { (step(listed, row, current)) } }
            (more(beyond.later.as_ref(), RangeInclusive::start))
        }
    }
}

/// Renders a button that goes to the `nearest` of some steps that are not listed.
fn more(
    steps: Option<&RangeInclusive<usize>>,
    nearest: fn(&RangeInclusive<usize>) -> &usize,
) -> Markup {
    html! {
        div {
            @if let Some(steps) = steps {
                button.more name="go" value=(nearest(steps)) {
                    @if steps.start() == steps.end() { "Step " (steps.start()) "…" }
                    @else { "Steps " (steps.start()) " to " (steps.end()) "…" }
                }
            }
        }
    }
}

fn step(ListedStep { number, sentence, turn }: &ListedStep, row: &str, current: usize) -> Markup {
    html! {
        li {
            button name="go" value=(number) class=[turn.map(class_of)]
                aria-current=[(*number == current).then_some("step")] {
                b { (number) }
                span { (sentence) }
                svg.sequence aria-hidden="true" { (PreEscaped(row)) }
            }
        }
    }
}

/// A rule of the protocol, as it is in force on a page.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    pub name: &'static str,
    /// What it decides, as a noun phrase.
    pub decides: &'static str,
    pub line: String,
    /// What it reads and gives in the current step; once for each follower or candidate.
    pub readings: Vec<Reading>,
}

/// One evaluation of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    pub facts: Vec<Fact>,
    pub result: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fact {
    pub name: &'static str,
    pub meaning: &'static str,
    pub value: String,
}

impl Rule {
    pub fn heading(&self) -> Markup {
        html! {
            h2 { "The rule for " (self.decides) }
            code.name { (self.name) ":" }
        }
    }

    /// Shows what the rule has read and given. Only the first reading explains its names.
    pub fn values(&self) -> Markup {
        html! {
            @for (index, Reading { facts, result }) in self.readings.iter().enumerate() {
                div.reading {
                    @if index == 0 { b { "It decides in this step:" } }
                    @for fact in facts {
                        @if index == 0 {
                            span.explained {
                                code { (fact.name) " = " (fact.value) } " " (fact.meaning)
                            }
                        } @else { code { (fact.name) " = " (fact.value) } " " }
                    }
                    strong { "→ " (result) }
                }
            }
        }
    }
}

/// The position on a path, and the controls that change it.
pub struct Player<'a> {
    pub at: usize,
    pub steps: usize,
    /// The key steps that label the timeline, each with a word such as "lost" or "committed".
    pub milestones: &'a [(usize, &'static str)],
    /// Whether there is something to play even at the end of the path.
    pub is_endless: bool,
}

impl Player<'_> {
    /// Renders the controls after the page's main button.
    pub fn html(&self, main_button: &Markup) -> Markup {
        let Self { at, steps, .. } = *self;
        html! {
            // A `go` button has the step that it leads to as its value. The page's script finds a
            // button by its `data-key`.
            nav.player aria-label="player" {
                (main_button)
                button name="go" value=(at.saturating_sub(1)) data-key="back"
                    aria-label="step back" disabled[at == 0] { "‹" }
                button type="button" data-key="play" aria-label="play or pause"
                    disabled[steps == 0 && !self.is_endless] {}
                button name="go" value=(at + 1) data-key="forward" aria-label="step forward"
                    disabled[at == steps] { "›" }
                select.speed aria-label="speed" {
                    option value="0.5" { "½×" }
                    option value="1" selected { "1×" }
                    option value="2" { "2×" }
                    option value="5" { "5×" }
                }
                div.timeline {
                    div aria-hidden="true" {
                        @for TimelineLabel { percent, word } in self.labels() {
                            span class=(word) style={ "--at:" (percent) "%" } { (word) }
                        }
                    }
                    input name="to" type="range" min="0" max=(steps) value=(at) aria-label="step"
                        disabled[steps == 0];
                }
                span.count { "step " (at) " of " (steps) " " }
            }
        }
    }

    /// The key steps that fit on the timeline.
    fn labels(&self) -> Vec<TimelineLabel> {
        let mut labels: Vec<TimelineLabel> = Vec::new();
        // The most important milestone comes first. So of two labels that would overlap, the less
        // important one is left out.
        let max_labels = if self.is_endless { 0 } else { 3 };
        for &(step, word) in self.milestones.iter().take(max_labels) {
            let label = TimelineLabel { percent: 100 * step / self.steps.max(1), word };
            if labels.iter().all(|other| are_apart(*other, label)) {
                labels.push(label);
            }
        }
        labels
    }
}

/// The word for a key step, and its place along the timeline.
#[derive(Clone, Copy)]
struct TimelineLabel {
    percent: usize,
    word: &'static str,
}

impl TimelineLabel {
    /// How far the label extends towards its neighbour, in percent. On a phone, a letter takes two
    /// percent. A label is centred, except that at the end only two letters stand out.
    fn reach(self) -> usize {
        if self.percent == 100 { 2 * (self.word.len() - 2) } else { self.word.len() }
    }
}

/// Whether two labels fit side by side.
fn are_apart(one: TimelineLabel, other: TimelineLabel) -> bool {
    one.percent.abs_diff(other.percent) > one.reach() + other.reach()
}

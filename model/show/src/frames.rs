//! A trace as one SVG: the pictures of its decisive steps, side by side.
//!
//! A *frame* is the picture of one scene, below a heading such as "Step 9: lost" and the sentence
//! that describes the step.

use std::fmt::Write as _;

use klog_trace::property::violations;
use klog_trace::{Role, Trace, World as _};

use crate::lanes::svg::{Options, Picture, STYLE, wrap};
use crate::narrator::narrate;
use crate::palette;
use crate::scene::Scene;
use crate::sequence::{escape, title};

const MAX_FRAMES: usize = 3;
/// At this width, three frames are legible in a README without zooming.
const FRAME_WIDTH: usize = 310;
const MARGIN: usize = 14;
const LINE_HEIGHT: usize = 17;
/// The font size of a frame's sentence.
const FONT_SIZE: usize = 13;

/// The font size of the trace's title, as in `FRAME_STYLE`.
const TITLE_FONT_SIZE: usize = 12;
/// The space between a text and each side of its frame.
const PADDING: usize = 4;
/// The baselines of a frame's heading, and of the first line of its sentence.
const HEADING_Y: usize = MARGIN + 18;
const SENTENCE_Y: usize = MARGIN + 39;

const FRAME_STYLE: &str = "\
    .frames>rect{fill:var(--klog-page);stroke:var(--klog-edge)}\
    .frames>text{font:13px system-ui,sans-serif;fill:var(--klog-ink)}\
    .frames>.head{font-size:18px;font-weight:700}\
    .frames>.committed,.frames>.acknowledged,.frames>.kept{fill:var(--klog-good)}\
    .frames>.truncated,.frames>.lost,.frames>.violated{fill:var(--klog-bad)}\
    .frames>.by{font-size:12px;fill:var(--klog-soft)}";

struct Frame {
    /// What is decisive about the step, such as "lost". It is also the heading's CSS class.
    label: &'static str,
    step: usize,
    /// The step's sentence, wrapped to the frame's width.
    lines: Vec<String>,
    picture: Picture,
}

/// Renders a standalone SVG file. It follows the reader's colour scheme, and has its own background
/// so that it is legible on both light and dark pages.
pub fn frames(trace: &Trace) -> String {
    let scenes: Vec<Scene> = Scene::along(trace).collect();
    // Draw each decisive step. A picture is wider than `FRAME_WIDTH` if its logs need more room.
    let frames: Vec<Frame> = decisive_steps(&scenes)
        .into_iter()
        .map(|(step, label)| {
            let picture = Picture::of(&scenes[step], FRAME_WIDTH, Options::default());
            let lines =
                wrap(&sentence(trace, &scenes, step), picture.width - 2 * PADDING, FONT_SIZE);
            Frame { label, step, lines, picture }
        })
        .collect();

    // Every picture starts below the longest sentence.
    let most_lines = frames.iter().map(|frame| frame.lines.len()).max().unwrap_or(0);
    let top = MARGIN + 30 + LINE_HEIGHT * most_lines;

    let mut body = String::new();
    let mut add_text = |class: &str, x: usize, y: usize, words: &str| {
        let _ =
            writeln!(body, "<text class=\"{class}\" x=\"{x}\" y=\"{y}\">{}</text>", escape(words));
    };

    // Lay the frames out from left to right. `description` has their words for screen readers.
    let mut pictures = String::new();
    let mut description = String::new();
    let mut x = MARGIN;
    for Frame { label, step, lines, picture } in &frames {
        add_text(
            &format!("head {label}"),
            x + PADDING,
            HEADING_Y,
            &format!("Step {step}: {label}"),
        );
        for (number, line) in lines.iter().enumerate() {
            add_text("say", x + PADDING, SENTENCE_Y + number * LINE_HEIGHT, line);
        }
        let shifted = format!("<g class=\"lanes\" transform=\"translate({x} {top})\">");
        let _ = writeln!(pictures, "{shifted}{}</g>", picture.body);
        let _ = write!(description, "Step {step}, {label}: {} ", lines.join(" "));
        x += picture.width + MARGIN;
    }

    // The title goes below the tallest picture.
    let tallest = frames.iter().map(|frame| frame.picture.height).max().unwrap_or(0);
    let mut y = top + tallest + 4;
    let title = title(trace);
    for line in wrap(&title, x - 2 * MARGIN - 2 * PADDING, TITLE_FONT_SIZE) {
        y += LINE_HEIGHT;
        add_text("by", MARGIN + PADDING, y, &line);
    }

    let width = x;
    let height = y + MARGIN;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"frames\" role=\"img\" \
         viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\">\n\
         <title>{}</title>\n<desc>{}</desc>\n<style>{}{FRAME_STYLE}{STYLE}</style>\n\
         <rect x=\".5\" y=\".5\" width=\"{}\" height=\"{}\" rx=\"12\"/>\n{body}{pictures}</svg>\n",
        escape(&title),
        escape(description.trim_end()),
        palette::css(),
        width - 1,
        height - 1,
    )
}

/// Picks up to [`MAX_FRAMES`] key steps, in order, each with a short label.
pub(crate) fn decisive_steps(scenes: &[Scene]) -> Vec<(usize, &'static str)> {
    let last = scenes.len() - 1;
    let history = &scenes[last].history;

    // The candidates are listed most important first.
    let mut candidates = Vec::new();
    // If no record is lost, show the first state that violates an invariant, the end, and the first
    // step in which a follower keeps a record that it would truncate without leader epochs.
    if history.losses().next().is_none() {
        let is_violated = |scene: &Scene| violations(&scene.view).next().is_some();
        if let Some(step) = scenes.iter().position(is_violated) {
            candidates.push((step, "violated"));
        }
        candidates.push((last, "end"));
        let keeps = |&step: &usize| keeps_above_hw(&scenes[step - 1], &scenes[step]);
        if let Some(step) = (1..last).find(keeps) {
            candidates.push((step, "kept"));
        }
    }
    // The milestones are any divergence, and the key steps of one record: the one whose loss is
    // worst, or else the last one written.
    candidates.extend(history.milestones());
    candidates.push((0, "start"));

    let mut chosen: Vec<(usize, &str)> = Vec::new();
    for (step, label) in candidates {
        let is_new = chosen.iter().all(|&(other, _)| other != step);
        if is_new && chosen.len() < MAX_FRAMES {
            chosen.push((step, label));
        }
    }
    chosen.sort_unstable();
    chosen
}

/// Whether a broker begins to follow a leader, and keeps a committed record above its high
/// watermark. Without leader epochs it would truncate that.
fn keeps_above_hw(before: &Scene, after: &Scene) -> bool {
    after.view.nodes().any(|follower| {
        let old = before.view.broker(follower);
        let new = after.view.broker(follower);
        let begins_to_follow = matches!(new.role, Role::Follower { leader: Some(_), .. })
            && old.role.epoch() != new.role.epoch();

        // The offset of the high watermark is the first that such a truncation would remove. The
        // `ghost` state knows which value is committed there, although the follower does not.
        let offset = usize::from(old.hw);
        let committed = before.view.ghost.committed.get(offset).copied().flatten();
        let kept = new.log.get(offset).map(|record| record.value);
        begins_to_follow && committed.is_some() && kept == committed
    })
}

/// The sentence of the step that leads to this scene.
pub(crate) fn sentence(trace: &Trace, scenes: &[Scene], step: usize) -> String {
    match step.checked_sub(1) {
        Some(before) => narrate(&scenes[before], &trace.steps[before]).complete(),
        None => "The initial state.".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{committed, read};

    fn headings(svg: &str) -> Vec<String> {
        let xml = roxmltree::Document::parse(svg).expect("well-formed XML");
        let is_head = |class: &str| class.starts_with("head");
        let heads = xml.descendants().filter(|node| node.attribute("class").is_some_and(is_head));
        heads.filter_map(|head| head.text().map(str::to_owned)).collect()
    }

    #[test]
    fn a_loss_is_committed_cut_and_lost() {
        let svg = frames(&read("diverge/kip101-scenario-1.jsonl"));
        assert_eq!(headings(&svg), ["Step 4: committed", "Step 7: truncated", "Step 9: lost"]);
    }

    #[test]
    #[ignore = "slow"]
    fn every_trace_shows_its_loss_or_else_its_end() {
        for (name, trace) in committed() {
            let losses = klog_trace::acks::losses_in(&trace);
            let headings = headings(&frames(&trace));
            let shows = |step: usize| {
                headings.iter().any(|heading| heading.starts_with(&format!("Step {step}: ")))
            };
            // Of several losses, the most severe is shown.
            let is_shown = losses.iter().any(|loss| shows(loss.step))
                || losses.is_empty() && shows(trace.steps.len());
            assert!(is_shown && headings.len() <= MAX_FRAMES, "{name}: {headings:?}");
        }
    }
}

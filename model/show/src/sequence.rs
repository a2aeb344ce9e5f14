//! A path as a sequence diagram: a lane for each node, a row for each step, and an arrow from each
//! message's send to its delivery, so that delays and reordering are visible.
//!
//! Each row is an SVG of its own, in percent of its size. So a page can put it beside a sentence of
//! any height, at any width. A row has one label above its middle and one below, and so no label
//! can cover another.

mod searched;

use std::fmt::Write as _;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::{Action, Envelope, Message, Trace, World as _};

use crate::ending::Ending;
use crate::in_flight::{delivered, node_of};
use crate::lanes::svg::wrap;
use crate::narrator::{NarratedStep, Narration};
use crate::palette;
use crate::producer::Exchange;
use crate::scene::Scene;

/// Colours come from [`crate::palette`]. `--row` is the background, which outlines each label.
pub const STYLE: &str = "\
    .sequence{overflow:visible}\
    .sequence text{font:10px system-ui,sans-serif;fill:var(--klog-ink);paint-order:stroke;\
    stroke:var(--row,var(--klog-page));stroke-width:3px}\
    .sequence .life{stroke:var(--klog-edge);stroke-width:1.5}\
    .sequence .leads{stroke:var(--klog-line);stroke-width:4}\
    .sequence .off{stroke:var(--klog-line);stroke-width:1;stroke-dasharray:1 4}\
    .sequence .flight{stroke:var(--klog-hw);stroke-width:1.2}\
    .sequence .news{stroke:var(--klog-line);stroke-width:1;stroke-dasharray:4 3}\
    .sequence .dropped{stroke:var(--klog-bad);stroke-width:1.2;stroke-dasharray:3 2}\
    .sequence .arrives{marker-end:url(#klog-tip)}#klog-tip{fill:var(--klog-ink)}\
    .sequence circle{fill:var(--klog-ink)}\
    .sequence .cross{stroke:var(--klog-bad);stroke-width:2.2;stroke-linecap:round}\
    .sequence text.harm{fill:var(--klog-bad);font-weight:700}";

/// The tip of an arrow. A page needs it once, in an SVG that is not hidden.
pub const DEFINITIONS: &str = "<defs><marker id=\"klog-tip\" markerUnits=\"userSpaceOnUse\" \
    markerWidth=\"8\" markerHeight=\"8\" refX=\"11\" refY=\"4\" orient=\"auto\">\
    <path d=\"M0 1L7 4L0 7z\"/></marker></defs>";

pub struct Diagram {
    /// The name of each lane, from left to right.
    pub lanes: Vec<String>,
    /// The SVG elements of each step.
    pub rows: Vec<String>,
}

impl Diagram {
    pub fn of(narration: &Narration) -> Self {
        let brokers = narration.start.view.brokers();
        let rows = vec![String::new(); narration.steps.len()];
        let mut canvas = Canvas { brokers, has_controller: true, rows };

        // Each step comes with its row and the scene before it. Later elements cover earlier ones,
        // so one pass draws the lifelines, the next the arrows, and the last the marks and labels.
        let steps = || narration.scenes().zip(&narration.steps).enumerate();

        for (row, (before, narrated)) in steps() {
            canvas.lifelines(row, before, &narrated.scene);
        }

        let at_start = narration.start.in_flight.iter();
        let mut flights: Vec<Flight<'_>> =
            at_start.map(|(_, envelope)| Flight { envelope, since: 0.0 }).collect();
        for (row, (before, narrated)) in steps() {
            canvas.metadata(row, before, narration);
            canvas.messages(row, before, narrated, &mut flights);
        }

        for (row, (before, narrated)) in steps() {
            canvas.event(row, before, narrated);
            canvas.producer(row, &narrated.scene.history.producer.last);
        }

        canvas.finish()
    }
}

/// A message that is on its way.
struct Flight<'a> {
    envelope: &'a Envelope,
    /// When it was sent, in rows from the top.
    since: f64,
}

/// A place in the diagram: in percent from the left, and in rows from the top.
#[derive(Clone, Copy)]
struct Point {
    x: f64,
    y: f64,
}

struct Canvas {
    brokers: Node,
    has_controller: bool,
    rows: Vec<String>,
}

/// The middle of a row, in rows from the top.
fn middle(row: usize) -> f64 {
    f64::from(row as u32) + 0.5
}

impl Canvas {
    fn finish(self) -> Diagram {
        let mut lanes = vec!["producer".to_owned()];
        lanes.extend((1..=self.brokers).map(|broker| format!("b{broker}")));
        lanes.extend(self.has_controller.then(|| "controller".to_owned()));
        Diagram { lanes, rows: self.rows }
    }

    fn lane_count(&self) -> Node {
        1 + self.brokers + Node::from(self.has_controller)
    }

    /// The producer's lane is the first, and the controller's the last.
    fn lane(&self, index: Node) -> f64 {
        (f64::from(index) + 0.5) * 100.0 / f64::from(self.lane_count())
    }

    fn x_of(&self, node: Node) -> f64 {
        self.lane(if node == CONTROLLER { self.brokers + 1 } else { node })
    }

    /// Draws each lane's vertical line through a row. It is thick while a broker believes that it
    /// leads, and dotted while it is down. The step changes it in the middle of the row.
    fn lifelines(&mut self, row: usize, before: &Scene, after: &Scene) {
        let class = |scene: &Scene, broker: Node| match scene.view.leads(broker) {
            _ if !scene.view.is_up(broker) => "off",
            Some(_) => "leads",
            None => "life",
        };

        self.lifelines_by(row, |broker| [before, after].map(|scene| class(scene, broker)));
    }

    /// `classes` gives the class of a broker's line before the step, and after it.
    fn lifelines_by(&mut self, row: usize, classes: impl Fn(Node) -> [&'static str; 2]) {
        for lane in 0..self.lane_count() {
            let is_broker = (1..=self.brokers).contains(&lane);
            let [upper, lower] = if is_broker { classes(lane) } else { ["life"; 2] };
            let x = self.lane(lane);
            if upper == lower {
                self.segment(row, upper, [x, 0.0, x, 100.0]);
            } else {
                self.segment(row, upper, [x, 0.0, x, 50.0]);
                self.segment(row, lower, [x, 50.0, x, 100.0]);
            }
        }
    }

    /// If a broker applies metadata in this step, draws an arrow from the controller's step that
    /// published the newest of those records.
    fn metadata(&mut self, row: usize, before: &Scene, narration: &Narration) {
        let step = &narration.steps[row].step;
        // Advancing a copy of the brokers' metadata queues yields the number of that step.
        let Some(published) = before.history.unapplied.clone().advance(step) else { return };

        let sent_in = narration.steps.iter().position(|other| other.step.step == published);
        let from = Point { x: self.x_of(CONTROLLER), y: sent_in.map_or(0.0, middle) };
        self.arrow("news", from, Point { x: self.x_of(node_of(step.action)), y: middle(row) });
    }

    /// Draws the message that a step delivers and those that it loses. `flights` has the messages
    /// that were sent and are not drawn yet, and is updated.
    fn messages<'a>(
        &mut self,
        row: usize,
        before: &Scene,
        narrated: &'a NarratedStep,
        flights: &mut Vec<Flight<'a>>,
    ) {
        let NarratedStep { step, scene, .. } = narrated;
        let now = middle(row);

        // A delivered message is an arrow from the row in which it was sent.
        let arrived = delivered(before, step.action);
        if let Some(index) = flights.iter().position(|flight| Some(flight.envelope) == arrived) {
            let Flight { envelope, since } = flights.remove(index);
            let from = Point { x: self.x_of(envelope.from), y: since };
            self.arrow("flight", from, Point { x: self.x_of(envelope.to), y: now });
        }

        // Find the messages that are `gone` after this step, without having been delivered.
        flights.extend(step.sent.iter().map(|envelope| Flight { envelope, since: now }));
        let mut remaining: Vec<&Envelope> = scene.in_flight.iter().map(|(_, sent)| sent).collect();
        let mut gone = Vec::new();
        // Each message that is still in flight accounts for one flight, even if several are equal.
        for flight in std::mem::take(flights) {
            match remaining.iter().position(|envelope| *envelope == flight.envelope) {
                Some(index) => {
                    remaining.remove(index);
                    flights.push(flight);
                }
                None => gone.push(flight),
            }
        }

        // Show a message as lost only if this step breaks connections, or its receiver is down. The
        // model drops the others merely because their receiver would ignore them.
        let breaks_connections = matches!(
            step.action,
            Action::Crash { .. }
                | Action::PowerLoss { .. }
                | Action::Stop { .. }
                | Action::Reset { .. }
        );
        let lost = gone.into_iter().filter(|flight| {
            let to = flight.envelope.to;
            breaks_connections || to != CONTROLLER && !scene.view.is_up(to)
        });
        for (number, Flight { envelope, since }) in lost.enumerate() {
            let from = Point { x: self.x_of(envelope.from), y: since };
            // A lost message ends in a cross, halfway to its receiver and a quarter row below the
            // step.
            let end = Point { x: f64::midpoint(from.x, self.x_of(envelope.to)), y: now + 0.25 };
            self.line("dropped", from, end, "");
            self.cross(row, Point { y: 75.0, ..end }, 3);
            // A row has room for one label below its middle, and the producer's takes precedence.
            if number == 0 && scene.history.producer.last.is_empty() {
                self.label(
                    row,
                    Label { x: end.x, side: Side::Left, is_below: true },
                    "",
                    "dropped",
                );
            }
        }
    }

    /// Marks and labels the node at which the step happens.
    fn event(&mut self, row: usize, before: &Scene, narrated: &NarratedStep) {
        let action = narrated.step.action;
        let is_failure = matches!(action, Action::Crash { .. } | Action::PowerLoss { .. });

        let message = delivered(before, action);
        let sender = message.map_or(CONTROLLER, |envelope| envelope.from);
        let text = match message {
            Some(envelope) => name_of(&envelope.message),
            None => event_name(before, narrated),
        };
        self.mark(row, node_of(action), sender, is_failure, &text);
    }

    /// Draws a dot on a node's lane, or a cross for a failure, and labels it.
    fn mark(&mut self, row: usize, node: Node, sender: Node, is_failure: bool, text: &str) {
        let x = self.x_of(node);
        if is_failure {
            self.cross(row, Point { x, y: 50.0 }, 5);
        } else {
            let _ = write!(self.rows[row], "<circle cx=\"{x:.1}%\" cy=\"50%\" r=\"3.5\"/>");
        }

        // The label stands on the side from which no arrow comes, if there is room.
        let side =
            if node == CONTROLLER || self.x_of(sender) > x { Side::Left } else { Side::Right };
        let class = if is_failure { "harm" } else { "" };
        self.label(row, Label { x, side, is_below: false }, class, text);
    }

    fn producer(&mut self, row: usize, exchanged: &[Exchange]) {
        let producer = Point { x: self.lane(0), y: middle(row) };

        for exchange in exchanged {
            let broker = Point { x: self.x_of(exchange.broker), ..producer };
            let [from, to] =
                if exchange.is_request { [producer, broker] } else { [broker, producer] };
            self.arrow("flight", from, to);
        }
        if let Some(last) = exchanged.last() {
            self.label(
                row,
                Label { x: producer.x, side: Side::Right, is_below: true },
                "",
                &last.label,
            );
        }
    }

    fn arrow(&mut self, class: &str, from: Point, to: Point) {
        self.line(class, from, to, " arrives");
    }

    /// Draws a line through the rows that it crosses. Its last piece also has the class `ending`.
    fn line(&mut self, class: &str, from: Point, to: Point, ending: &str) {
        let last = to.y as usize;
        let x_at = |y: f64| from.x + (to.x - from.x) * (y - from.y) / (to.y - from.y);

        for row in from.y as usize..=last {
            let top = middle(row) - 0.5;
            let start = if from.y >= top { from } else { Point { x: x_at(top), y: top } };
            let end = if row == last { to } else { Point { x: x_at(top + 1.0), y: top + 1.0 } };

            let class = format!("{class}{}", if row == last { ending } else { "" });
            let percent = |y: f64| 100.0 * (y - top);
            self.segment(row, &class, [start.x, percent(start.y), end.x, percent(end.y)]);
        }
    }

    fn segment(&mut self, row: usize, class: &str, [x1, y1, x2, y2]: [f64; 4]) {
        let _ = write!(
            self.rows[row],
            "<line class=\"{class}\" x1=\"{x1:.1}%\" y1=\"{y1:.0}%\" \
             x2=\"{x2:.1}%\" y2=\"{y2:.0}%\"/>"
        );
    }

    /// `y` is in percent of the row here.
    fn cross(&mut self, row: usize, Point { x, y }: Point, radius: u8) {
        let _ = write!(
            self.rows[row],
            "<svg x=\"{x:.1}%\" y=\"{y}%\" overflow=\"visible\"><path class=\"cross\" \
             d=\"M-{radius} -{radius}L{radius} {radius}\
             M{radius} -{radius}L-{radius} {radius}\"/></svg>"
        );
    }

    fn label(&mut self, row: usize, place: Label, class: &str, text: &str) {
        if text.is_empty() {
            return;
        }
        let Label { x, side, is_below } = place;
        let (anchor, dx) = match side {
            Side::Left => ("end", -7),
            Side::Right => ("start", 7),
        };
        let dy = if is_below { 14 } else { -5 };
        let _ = write!(
            self.rows[row],
            "<text class=\"{class}\" x=\"{x:.1}%\" y=\"50%\" dx=\"{dx}\" dy=\"{dy}\" \
             text-anchor=\"{anchor}\">{}</text>",
            escape(text)
        );
    }
}

#[derive(Clone, Copy)]
struct Label {
    x: f64,
    side: Side,
    is_below: bool,
}

/// On which side of its `x` a label stands.
#[derive(Clone, Copy)]
enum Side {
    Left,
    Right,
}

/// A word or two for a message. The sentence beside it has the rest.
fn name_of(message: &Message) -> String {
    match message {
        _ if message.is_error() => "error".to_owned(),
        Message::Fetch { .. } => "fetch".to_owned(),
        Message::FetchAnswer { diverging: Some(_), .. } => "diverged".to_owned(),
        Message::FetchAnswer { records, hw, .. } => match &records[..] {
            [] => format!("HW {hw}"),
            [only] => format!("v{}", only.value),
            [first, ..] => format!("v{}…", first.value),
        },
        Message::EpochEnd { .. } => "epoch?".to_owned(),
        Message::EpochEndAnswer { .. } => "its end".to_owned(),
        Message::AlterPartition { .. } => "proposal".to_owned(),
        Message::AlterPartitionAnswer { .. } => "accepted".to_owned(),
    }
}

fn event_name(before: &Scene, narrated: &NarratedStep) -> String {
    let [old, new] = [before, &narrated.scene].map(|scene| scene.view.controller.image.leader);

    match (narrated.step.action, new) {
        (Action::ApplyMetadata { .. }, _) => "metadata".to_owned(),
        (Action::Crash { .. }, _) => "crash".to_owned(),
        (Action::PowerLoss { .. }, _) => "power".to_owned(),
        (Action::Stop { .. }, _) => "stop".to_owned(),
        (Action::Restart { .. }, _) => "restart".to_owned(),
        // An election takes precedence over the fencing or unfencing that led to it.
        (_, Some(leader)) if old != new => format!("elect b{leader}"),
        (Action::Fence { broker } | Action::FenceRunning { broker }, _) => {
            format!("fence b{broker}")
        }
        (Action::Unfence { broker }, _) => format!("unfence b{broker}"),
        _ => String::new(),
    }
}

/// Renders a whole trace as one SVG file, with the sentence of each step beside its row.
pub fn sequence(trace: &Trace) -> String {
    titled(&Narration::of(trace), &title(trace))
}

/// Like [`sequence`], for any path and title.
pub fn titled(narration: &Narration, title: &str) -> String {
    const TEXT_WIDTH: usize = 400;
    const LANE_WIDTH: usize = 80;
    const LINE_HEIGHT: usize = 16;

    let Diagram { lanes, rows } = Diagram::of(narration);
    let lanes_width = LANE_WIDTH * lanes.len();
    let width = TEXT_WIDTH + lanes_width + 16;

    let mut body = String::new();
    let mut add_text = |attributes: &str, x: usize, y: usize, words: &str| {
        let _ = writeln!(body, "<text {attributes} x=\"{x}\" y=\"{y}\">{}</text>", escape(words));
    };

    // At the top are the title, and below it the name of each lane. All sizes are in pixels.
    let mut top = 8;
    for line in wrap(title, width - 40, 14) {
        top += LINE_HEIGHT;
        add_text("font-weight=\"700\"", 12, top, &line);
    }
    top += 36;
    for (index, name) in lanes.iter().enumerate() {
        add_text(
            "text-anchor=\"middle\"",
            TEXT_WIDTH + LANE_WIDTH * index + LANE_WIDTH / 2,
            top - 8,
            name,
        );
    }

    // Each step has its number and its sentence on the left, centred vertically, and its row of the
    // diagram on the right. A long sentence makes the row taller.
    let mut drawings = String::new();
    for (narrated, row) in narration.steps.iter().zip(rows) {
        let lines = wrap(&narrated.sentence.to_string(), TEXT_WIDTH - 56, 13);
        let height = (LINE_HEIGHT * lines.len() + 8).max(38);
        let first_baseline = top + (height - LINE_HEIGHT * lines.len()) / 2 + 12;

        add_text("text-anchor=\"end\"", 36, first_baseline, &narrated.step.step.to_string());
        for (index, line) in lines.iter().enumerate() {
            add_text("", 46, first_baseline + LINE_HEIGHT * index, line);
        }
        let _ = writeln!(
            drawings,
            "<svg class=\"sequence\" x=\"{TEXT_WIDTH}\" y=\"{top}\" width=\"{lanes_width}\" \
             height=\"{height}\">{row}</svg>"
        );
        top += height;
    }

    let height = top + 12;
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         width=\"{width}\" height=\"{height}\" role=\"img\">\n<title>{}</title>\n\
         <style>{}{STYLE}</style>{DEFINITIONS}\n\
         <rect width=\"{width}\" height=\"{height}\" style=\"fill:var(--klog-page)\"/>\n\
         <g style=\"font:13px system-ui,sans-serif;fill:var(--klog-ink)\">\n{body}</g>\n\
         {drawings}</svg>\n",
        escape(title),
        palette::css(),
    )
}

/// Summarizes a trace in one line.
pub fn title(trace: &Trace) -> String {
    let header = &trace.header;
    // Omit a long list of faults. An old protocol version has many, and its name implies them.
    let faults = if header.faults.len() > 3 { &[][..] } else { &header.faults };
    let faults: String = faults.iter().flat_map(|name| ["+", name]).collect();
    // A property may hold although a record is lost outside its guarantee.
    let ending = match (header.verdict == "holds").then(|| Ending::as_recorded(trace)) {
        Some(Ending::Bad(account)) => format!(". {}", account.headline),
        _ => String::new(),
    };
    format!(
        "{} under {}{faults}: {} {} in {} steps{ending}",
        header.scenario,
        header.protocol_name(),
        header.property,
        header.verdict,
        header.steps
    )
}

pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{committed, read};

    #[test]
    #[ignore = "slow"]
    fn every_delivery_has_an_arrow_and_no_row_has_more_than_two_labels() {
        for (name, trace) in committed() {
            let narration = Narration::of(&trace);
            let rows = Diagram::of(&narration).rows;

            for ((before, narrated), row) in narration.scenes().zip(&narration.steps).zip(rows) {
                let action = narrated.step.action;
                let context = format!("{name}, step {}: {row}", narrated.step.step);
                let is_delivery = delivered(before, action).is_some()
                    || matches!(action, Action::ApplyMetadata { .. });

                let arrows = usize::from(is_delivery) + narrated.scene.history.producer.last.len();
                assert_eq!(row.matches(" arrives").count(), arrows, "{context}");
                assert!(row.matches("dy=\"14\"").count() <= 1, "{context}");
                assert!(row.matches("dy=\"-5\"").count() <= 1 && !row.contains("NaN"), "{context}");
            }
        }
    }

    #[test]
    fn a_title_does_not_end_with_holds_if_a_record_is_lost() {
        let mut trace = read("diverge/without-epochs.jsonl");
        trace.header.verdict = "holds".into();
        assert!(title(&trace).ends_with(" is lost"), "{}", title(&trace));
    }

    #[test]
    fn a_crash_and_the_response_that_it_loses_are_shown_as_such() {
        let trace = read("diverge/without-epochs.jsonl");
        let rows = Diagram::of(&Narration::of(&trace)).rows;

        assert!(rows[9].contains(">crash<") && rows[9].contains(">dropped<"), "{}", rows[9]);
        assert!(rows[7].contains(">v1 acknowledged<") && !rows[7].contains("cross"), "{}", rows[7]);
        roxmltree::Document::parse(&sequence(&trace)).expect("well-formed XML");
    }
}

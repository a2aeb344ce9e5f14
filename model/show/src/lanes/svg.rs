//! Draws a scene: the controller, a row for each broker's log, and the messages between them.
//!
//! The Explorer's script animates each element that has a `data-key` from one scene to the next. A
//! message moves from the row in its `data-from` to the row in its `data-to`.
//!
//! From top to bottom, the picture has the controller, the brokers, the committed records and the
//! producer. Each offset is a column, and a record is a *cell* in it. A *wire* is the arrow of a
//! message, and a *chip* is a small badge such as "ISR". Coordinates are in pixels from the top
//! left, and a short string as the first argument of a drawing method lists CSS classes of
//! [`STYLE`].

pub mod searched;

use std::cmp::Reverse;
use std::fmt::Write as _;
use std::ops::Range;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::Bounds;
use klog_trace::property::violations;
use klog_trace::view::Session;
use klog_trace::{ClusterView, ControllerView, ProcessState, Record, Role, World as _};

use super::{eligible, hw, leader_of, missing_value, no_violation, role, status, without_copy};
use crate::history::RecordHistory;
use crate::palette::EPOCHS;
use crate::producer::Exchange;
use crate::scene::{Scene, Underway};
use crate::searched::entry;
use crate::sequence::escape;
use crate::text::session;

/// Colours come from [`crate::palette`]. `--f` is a cell's fill, also used to outline its text.
pub const STYLE: &str = "\
    .lanes text{font:10px system-ui,sans-serif;fill:var(--klog-ink)}\
    .lanes path{fill:none}.lanes .mid{text-anchor:middle}.lanes .soft{fill:var(--klog-soft)}\
    .lanes .name{font-size:15px;font-weight:700}.lanes .fact{font-size:11px}\
    .lanes .strong{font-weight:700}.lanes .tiny{font-size:9px}\
    .lanes .spot{fill:var(--klog-spot);fill-opacity:.45}\
    .lanes .value{font-size:15px;font-weight:700}\
    .lanes .row{fill:var(--klog-card);fill-opacity:.8;stroke:var(--klog-edge)}\
    .lanes .down{fill:var(--klog-page);stroke:var(--klog-line);stroke-dasharray:4 3}\
    .lanes .acts{stroke:var(--klog-ink);stroke-width:1.6}\
    .lanes .chip{fill:var(--klog-page);stroke:var(--klog-line);stroke-width:.7}\
    .lanes .leader rect{fill:var(--klog-ink);stroke:none}\
    .lanes .leader text,.lanes .lost text{fill:var(--klog-page);font-weight:700}\
    .lanes .record rect{fill:var(--f);stroke:var(--klog-line)}\
    .lanes .below rect{stroke:var(--klog-ink);stroke-width:1.8}\
    .lanes .record text{stroke:var(--f);stroke-width:3px;paint-order:stroke}\
    .lanes .hatch{stroke:var(--klog-hatch);stroke-width:.5}\
    .lanes .e0{--f:var(--klog-e0)}.lanes .e1{--f:var(--klog-e1)}.lanes .e2{--f:var(--klog-e2)}\
    .lanes .e3{--f:var(--klog-e3)}.lanes .e4{--f:var(--klog-e4)}\
    .lanes .empty rect{fill:none;stroke:var(--klog-line);stroke-dasharray:3 3;stroke-width:.7}\
    .lanes .missing rect{fill:var(--klog-page);stroke:var(--klog-bad);stroke-dasharray:4 2;\
    stroke-width:1.5}.lanes .missing text,.lanes .bad{fill:var(--klog-bad)}\
    .lanes .lost rect{fill:var(--klog-bad)}\
    .lanes .lost .halo{fill:none;stroke:var(--klog-bad);stroke-opacity:.35;stroke-width:4}\
    .lanes .hw path{stroke:var(--klog-hw);stroke-width:3;stroke-linecap:round}\
    .lanes .hw text{fill:var(--klog-hw);font-weight:700}\
    .lanes .leo{fill:var(--klog-soft);stroke:var(--klog-card);stroke-width:3px;paint-order:stroke}\
    .lanes .band{fill:var(--klog-good);fill-opacity:.1}\
    .lanes .line{stroke:var(--klog-good);stroke-width:1.5}.lanes .good{fill:var(--klog-good)}\
    .lanes .promise rect{fill:var(--klog-page);stroke:var(--klog-good);stroke-width:1.5}\
    .lanes .wire{stroke:var(--klog-line);stroke-width:1.2}.lanes .tip{fill:var(--klog-line)}\
    .lanes .message rect{fill:var(--klog-page);stroke:var(--klog-line);stroke-width:.8}\
    .lanes .broken,.lanes .broken rect{stroke-dasharray:3 2}";

/// The x coordinate of the first offset column.
const FIRST_COLUMN_X: usize = 128;
/// The horizontal distance between offset columns.
const COLUMN_WIDTH: usize = 48;
const CELL_WIDTH: usize = 40;
const CELL_HEIGHT: usize = 33;
/// The size of the rectangle for one record.
const CELL: (usize, usize) = (CELL_WIDTH, CELL_HEIGHT);
const ROW_HEIGHT: usize = 57;
/// The height of one line of message labels.
const MESSAGE_LINE: usize = 20;
/// The horizontal distance between the arrows of different brokers.
const WIRE_SPACING: usize = 11;

/// The height of the producer's row, with one line of message labels above it.
const PRODUCER_HEIGHT: usize = 52;

/// The height of the committed records and the offsets' numbers, below the last broker's row.
const COMMITTED_HEIGHT: usize = 54;

/// The offsets that fit into the usual width.
const WINDOW: usize = 5;

/// Logs within these bounds are drawn whole.
const MAX_WHOLE_RECORDS: u8 = 20;

#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// The state before the step. What differs from it is highlighted.
    pub before: Option<&'a ClusterView>,
    /// Whether only the last offsets are drawn, so that a long log does not shrink the picture.
    pub is_windowed: bool,
    /// Whether the controller, the messages and the producer are left out.
    pub has_only_logs: bool,
}

impl<'a> Options<'a> {
    pub fn of_step(before: Option<&'a ClusterView>, bounds: &Bounds) -> Self {
        Self { before, is_windowed: bounds.records > MAX_WHOLE_RECORDS, has_only_logs: false }
    }
}

/// The elements of a drawing, without the `<svg>` around them.
pub struct Picture {
    pub body: String,
    pub width: usize,
    pub height: usize,
    /// The height that the picture has with one line of messages between adjacent rows.
    usual_height: usize,
    /// See [`Canvas::rows`].
    rows: Vec<Row>,
}

/// The y coordinates of the edges of a node's row.
#[derive(Clone, Copy)]
struct Row {
    top: usize,
    bottom: usize,
}

struct Heights {
    actual: usize,
    /// See [`Picture::usual_height`].
    usual: usize,
}

/// Renders a scene as an inline SVG, whose page also needs [`STYLE`] and [`crate::palette::css`].
pub fn draw(scene: &Scene) -> String {
    Drawing::of(scene, Options::default()).svg
}

/// The SVG that [`draw`] returns, plus the geometry that a page needs to place controls over it.
pub struct Drawing {
    pub svg: String,
    /// The usual aspect ratio, in CSS syntax. It assumes one line of message labels between rows.
    pub shape: String,
    /// The top and the height of each broker's row, in percent of the drawing's height.
    pub rows: Vec<(f64, f64)>,
}

impl Drawing {
    pub fn of(scene: &Scene, options: Options<'_>) -> Self {
        let Picture { body, width, height, usual_height, rows } = Picture::of(scene, 400, options);

        let violation = violations(&scene.view).next().map(|(_, reason)| reason.to_string());
        let verdict = match violation.or_else(|| without_copy(&scene.view, &scene.history)) {
            Some(why) => format!("✗ {why}"),
            None => no_violation(&scene.view, scene.incident()),
        };

        let shape = format!("{width}/{usual_height}");
        let svg = element(&verdict, width, height, &shape, &body);

        let percent = |y: usize| 100.0 * f64::from(y as u32) / f64::from(height as u32);
        let rows = rows[1..=scene.view.brokers.len()]
            .iter()
            .map(|row| (percent(row.top), percent(row.bottom - row.top)));
        Self { svg, shape, rows: rows.collect() }
    }
}

/// Puts the `<svg>` around a picture. `summary` is for those who cannot see it.
fn element(summary: &str, width: usize, height: usize, shape: &str, body: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"lanes\" role=\"img\" \
         aria-label=\"The cluster: {}\" viewBox=\"0 0 {width} {height}\" \
         style=\"--shape:{shape}\">{body}</svg>",
        escape(summary),
    )
}

impl Picture {
    /// Draws a scene. The picture is wider than `width` only if the logs do not fit.
    pub fn of(scene: &Scene, width: usize, options: Options<'_>) -> Self {
        let view = &scene.view;

        // The columns reach one past every log, high watermark, lost record and committed record.
        let ends = view.brokers.iter().map(|broker| broker.log.len().max(broker.hw.into()));
        let lost = scene.history.losses().map(|(loss, _)| usize::from(loss.offset));
        let highest = ends.chain(lost).chain([view.ghost.committed.len()]).max().unwrap_or(0);
        let end = highest + 1;
        let first = if options.is_windowed { end.saturating_sub(WINDOW) } else { 0 };

        let mut canvas = Canvas {
            scene,
            now: view,
            before: options.before,
            offsets: first..end,
            width: width.max(width_of_columns(end - first)),
            body: String::with_capacity(6000),
            rows: Vec::new(),
        };
        let heights = if options.has_only_logs { canvas.only_logs() } else { canvas.cluster() };
        Self {
            body: canvas.body,
            width: canvas.width,
            height: heights.actual,
            usual_height: heights.usual,
            rows: canvas.rows,
        }
    }
}

/// The width of a picture with this many offsets.
fn width_of_columns(count: usize) -> usize {
    FIRST_COLUMN_X + count * COLUMN_WIDTH + 32
}

/// Estimates the width of a text in the widest of the usual fonts.
fn text_width(text: &str, size: usize) -> usize {
    // The width of a character, in percent of the font size.
    let percent = |c: char| match c {
        ' ' | ',' | '.' | ':' | ';' | '\'' | 'i' | 'l' | 'j' | 'I' => 33,
        '[' | ']' | '(' | ')' | 't' | 'f' | 'r' | '-' => 42,
        'm' | 'w' | '@' | 'W' | 'M' | '→' | '×' | '=' => 96,
        'A'..='Z' => 74,
        _ => 64,
    };
    text.chars().map(percent).sum::<usize>() * size / 100
}

/// Breaks a text into lines of this width. A longer word is broken too.
pub(crate) fn wrap(text: &str, width: usize, size: usize) -> Vec<String> {
    let mut lines = vec![String::new()];
    for word in text.split_inclusive([' ', '+']) {
        let line = lines.last().expect("there is one");
        if !line.is_empty() && text_width(&format!("{line}{}", word.trim_end()), size) > width {
            lines.push(String::new());
        }
        for c in word.chars() {
            let line = lines.last_mut().expect("there is one");
            line.push(c);
            if c != ' ' && text_width(line, size) > width {
                line.pop();
                lines.push(c.into());
            }
        }
    }
    lines.iter().map(|line| line.trim_end().to_owned()).collect()
}

/// A message's label and its position.
struct Placed<'a> {
    message: &'a Underway,
    x: usize,
    y: usize,
    width: usize,
}

/// A picture in the making. `now` is the state that it shows, and `scene` knows what has led to it.
struct Canvas<'a, Context = Scene, State = ClusterView> {
    scene: &'a Context,
    now: &'a State,
    before: Option<&'a State>,
    /// The offsets that have a column.
    offsets: Range<usize>,
    body: String,
    width: usize,
    /// The row of each node, by its id: the controller's first, and the producer's last.
    rows: Vec<Row>,
}

impl Canvas<'_> {
    /// Draws the controller, the brokers, the producer and the messages between them.
    fn cluster(&mut self) -> Heights {
        let view = &self.scene.view;
        // `y` is the bottom edge of what is laid out so far. A page sizes the picture by its usual
        // height, which assumes one line of labels above each broker, however many messages are in
        // flight.
        let mut y = self.controller();
        let usual_height = y
            + view.brokers.len() * (ROW_HEIGHT + MESSAGE_LINE + 14)
            + COMMITTED_HEIGHT
            + PRODUCER_HEIGHT;

        // Place the longest arrows first, on the right, so that they do not cross the labels above.
        // `underway` has the messages in flight and the metadata that brokers have yet to apply. A
        // node's id is also the index of its row, so an arrow's length is the difference between
        // two ids.
        let mut underway = self.scene.underway();
        underway.sort_by_key(|message| Reverse(message.from.abs_diff(message.to)));
        let mut messages = Vec::new();
        for node in view.nodes() {
            // A message's label goes above the lower of its two rows.
            let above = underway.iter().filter(|message| message.from.max(message.to) == node);
            y = self.place(above, y, &mut messages);
            self.rows.push(Row { top: y, bottom: y + ROW_HEIGHT });
            y += ROW_HEIGHT;
        }

        // The producer's row is at the very bottom, below its messages and the committed records.
        let exchanged = self.producer_messages();
        let below_messages = self.place(exchanged.iter(), y + 46, &mut messages) + 26;
        let height = below_messages.max(y + COMMITTED_HEIGHT + PRODUCER_HEIGHT);
        self.rows.push(Row { top: height - 26, bottom: height - 2 });

        // Later elements cover earlier ones, so the arrows come first and their labels last.
        for placed in &messages {
            self.wire(placed);
        }
        self.logs(y);
        self.producer();
        for placed in &messages {
            self.message(placed);
        }
        Heights { actual: height, usual: usual_height }
    }

    fn only_logs(&mut self) -> Heights {
        let mut y = 0;
        // Rows are indexed by node, so the controller gets an empty one.
        self.rows.push(Row { top: y, bottom: y });
        for _ in self.scene.view.nodes() {
            self.rows.push(Row { top: y + 8, bottom: y + 8 + ROW_HEIGHT });
            y += 8 + ROW_HEIGHT;
        }
        self.logs(y);
        Heights { actual: y + COMMITTED_HEIGHT, usual: y + COMMITTED_HEIGHT }
    }

    /// Draws the brokers' rows, which end at `bottom`, and the committed records below them.
    fn logs(&mut self, bottom: usize) {
        let view = &self.scene.view;
        view.nodes().for_each(|node| self.row(node));
        self.committed("committed", &view.ghost.committed, self.rows[1].top - 6, bottom + 9);
        view.nodes().for_each(|node| self.broker(node));
    }

    /// Draws the controller's row, and returns the y coordinate of its bottom edge.
    fn controller(&mut self) -> usize {
        let ControllerView { image, old, .. } = &self.scene.view.controller;
        let mut lines = vec![format!("leader {}, epoch {}", leader_of(image), image.leader_epoch)];
        // Protocols before KIP-966 have no ELR at all.
        let mut facts = vec![eligible(image).replace(" ELR none,", "")];
        if let Some(assignment) = &image.assignment {
            facts.push(format!("replicas {assignment}"));
        }
        if let Some(old_image) = old {
            facts.push(format!("replaced controller: leader {}", leader_of(old_image)));
        }
        for fact in facts {
            lines.extend(wrap(&fact, self.width - 24, 11));
        }

        self.rows.push(Row { top: 2, bottom: 12 + 15 * lines.len() });
        self.row(CONTROLLER);
        let leadership = |view: &ClusterView| view.controller.image.leader_epoch;
        self.highlight_if_changed(leadership, (77, 6), (text_width(&lines[0], 11) + 10, 18));

        self.text("fact strong", 11, 19, "controller");
        for (number, line) in lines.iter().enumerate() {
            // The first line follows the word "controller".
            let x = if number == 0 { 81 } else { 11 };
            self.text("fact", x, 19 + 15 * number, line);
        }
        self.rows[0].bottom
    }

    /// The producer has the row below the last broker's.
    fn producer_node(&self) -> Node {
        self.scene.view.brokers.len() as Node + 1
    }

    /// Returns the produce and the responses of the last step.
    fn producer_messages(&self) -> Vec<Underway> {
        let producer = self.producer_node();
        let message = |Exchange { broker, is_request, label }: &Exchange| {
            let from = if *is_request { producer } else { *broker };
            let to = if *is_request { *broker } else { producer };
            let what = if *is_request { "produce request to" } else { "response from" };
            let meaning = format!("The producer's {what} b{broker}, which arrived in this step.");
            Underway { from, to, label: label.clone(), meaning, is_broken: false }
        };
        self.scene.history.producer.last.iter().map(message).collect()
    }

    fn producer(&mut self) {
        let node = self.producer_node();
        let y = self.rows[usize::from(node)].top + 16;
        self.row(node);
        if self.before.is_some() && !self.scene.history.producer.last.is_empty() {
            self.rect("spot", (77, y - 13), (self.width - 86, 18), 7);
        }
        self.text("fact strong", 11, y, "producer");
        let status = self.scene.history.producer.status();
        self.text("fact", 81, y, &wrap(&status, self.width - 90, 11)[0]);
    }

    /// Lays out the messages between a broker and the nodes above it, from right to left. Returns
    /// the y coordinate at which the broker's row begins.
    fn place<'m>(
        &self,
        messages: impl Iterator<Item = &'m Underway>,
        top: usize,
        placed: &mut Vec<Placed<'m>>,
    ) -> usize {
        // Leave room on the right for the arrows to the rows further down.
        let rows_below = self.scene.view.brokers.len() + 1 - self.rows.len();
        let edge = self.width - 8 - WIRE_SPACING * rows_below;

        let mut right = edge;
        let mut y = top + 9;
        let mut lines = 1;
        for message in messages {
            let width = (text_width(&message.label, 10) + 24).min(edge - 4);
            let needs_new_line = right < width + 4;
            if needs_new_line {
                // Each further line ends a little further left, so that the arrows through the
                // labels' right ends do not coincide.
                right = (edge - 7 * lines).max(width + 4);
                y += MESSAGE_LINE;
                lines += 1;
            }
            placed.push(Placed { message, x: right - width, y, width });
            right -= width + 4;
        }
        y + MESSAGE_LINE + 5
    }

    /// Draws an arrow from the sender's row to the receiver's, through the label's right end.
    fn wire(&mut self, placed: &Placed<'_>) {
        let Underway { from, to, is_broken, .. } = *placed.message;
        let sender = self.rows[usize::from(from)];
        let receiver = self.rows[usize::from(to)];
        let points_down = from < to;
        let start = if points_down { sender.bottom } else { sender.top };
        let end = if points_down { receiver.top } else { receiver.bottom };
        let tip_base = end.saturating_add_signed(if points_down { -7 } else { 7 });

        let x = placed.x + placed.width - 10;
        let broken = if is_broken { " broken" } else { "" };
        let _ = write!(
            self.body,
            "<path class=\"wire{broken}\" d=\"M{x} {start}V{end}\"/>\
             <polygon class=\"tip\" points=\"{x},{end} {},{tip_base} {},{tip_base}\"/>",
            x - 4,
            x + 4,
        );
    }

    fn message(&mut self, &Placed { message, x, y, width }: &Placed<'_>) {
        let Underway { from, to, label, meaning, is_broken } = message;
        let _ = write!(
            self.body,
            "<g class=\"message{}\" data-key=\"{from}{to}{}\" \
             data-from=\"{from}\" data-to=\"{to}\"><title>{}</title>",
            if *is_broken { " broken" } else { "" },
            escape(label),
            escape(meaning),
        );
        self.rect("", (x, y), (width, 16), 8);
        self.text("", x + 7, y + 12, &wrap(label, width - 22, 10)[0]);
        self.text("mid soft", x + width - 10, y + 12, if from < to { "↓" } else { "↑" });
        self.close();
    }

    /// Draws the background of a node's row.
    fn row(&mut self, node: Node) {
        let is_broker = node != CONTROLLER && node != self.producer_node();
        let is_down = is_broker && !self.scene.view.is_up(node);
        let has_acted = self.scene.history.last.is_some_and(|(_, actor)| actor == node);
        self.background(node, is_down, has_acted);
    }

    /// Draws what is in a broker's row: its name, its role, its badges and its log.
    fn broker(&mut self, node: Node) {
        let cluster = &self.scene.view;
        let view = cluster.broker(node);
        let y = self.rows[usize::from(node)].top;

        // Highlight the role and the badges, if the step has changed them.
        let standing = |cluster: &ClusterView| (role(cluster.broker(node)), cluster.is_up(node));
        self.highlight_if_changed(standing, (33, y + 3), (FIRST_COLUMN_X - 35, 22));
        self.highlight_if_changed(
            |cluster| chips(cluster, node).collect::<Vec<_>>(),
            (7, y + 24),
            (76, 17),
        );

        // The first line has the name and the role. The current leader's role is on a dark label. A
        // replaced leader that does not know it yet gets no such label. A broker that is down shows
        // how it went down instead.
        self.text("name", 11, y + 19, &format!("b{node}"));
        if cluster.leads_now(node) {
            self.leader(node, y, &role(view));
        } else if view.life == ProcessState::Up {
            self.text("fact", 38, y + 18, &role(view));
        } else {
            self.text("fact strong", 38, y + 18, status(cluster, node));
        }

        // The second line has the badges, and the third what a leader believes or has proposed.
        self.badges(y, chips(cluster, node));
        if let Some(belief) = belief(cluster, node) {
            self.text("tiny strong", 11, y + 51, &belief);
        }
        self.log(node, y);
    }

    /// Draws a broker's records, LEO and high watermark in the row that begins at `y`.
    fn log(&mut self, node: Node, y: usize) {
        let view = self.scene.view.broker(node);
        let leo = view.log.len();
        // This is `None` while the broker is down.
        let hw = hw(view);

        // Highlights come first, because they lie behind what the step has changed.
        for offset in self.offsets.clone() {
            let record_at = |cluster: &ClusterView| cluster.log(node).get(offset).copied();
            self.highlight_if_changed(
                record_at,
                (self.column(offset), y + 2),
                (COLUMN_WIDTH, CELL_HEIGHT + 10),
            );
        }
        if let Some(hw) = hw {
            self.highlight_if_changed(
                |cluster| cluster.hw(node),
                (self.column(hw) - 5, y + 40),
                (44, 16),
            );
        }

        // Draw the records, with a placeholder for each one below the log start.
        let records = crate::text::shown(view);
        for (offset, record) in records.iter().enumerate().skip(self.offsets.start) {
            self.record(node, offset, *record, y + 7);
        }

        // A *mark* shows a record that is lost or missing here. Marks are drawn last, on top.
        let mut marks = marks(self.scene, node);
        marks.retain(|mark| self.offsets.contains(&mark.offset));
        self.ends_and_marks(node, y, leo, hw, &marks);
    }

    /// Draws a record in the colour of its epoch. It is hatched from the high watermark on.
    fn record(&mut self, node: Node, offset: usize, record: Record, y: usize) {
        let x = self.column(offset) + 4;
        if record == Record::DELETED {
            self.open("empty", "");
            self.rect("", (x, y), CELL, 5);
            self.text("tiny soft mid", x + CELL_WIDTH / 2, y + 20, "deleted");
            return self.close();
        }

        let hw = hw(self.scene.view.broker(node));
        let is_below = hw.map(|hw| offset < hw);
        self.cell(node, offset, y, is_below, Some(record.epoch), record.value);
    }
}

/// The pieces that are drawn alike for the model and for a user's own replica.
impl<Context, State> Canvas<'_, Context, State> {
    /// The left edge of an offset's column. An earlier offset than the first has the same edge.
    fn column(&self, offset: usize) -> usize {
        FIRST_COLUMN_X + offset.saturating_sub(self.offsets.start) * COLUMN_WIDTH
    }

    /// Highlights an area if the step has changed what it shows.
    fn highlight_if_changed<T: PartialEq>(
        &mut self,
        shown: impl Fn(&State) -> T,
        corner: (usize, usize),
        size: (usize, usize),
    ) {
        if self.before.is_some_and(|before| shown(before) != shown(self.now)) {
            self.rect("spot", corner, size, 7);
        }
    }

    fn background(&mut self, node: Node, is_down: bool, has_acted: bool) {
        let Row { top, bottom } = self.rows[usize::from(node)];
        let down = if is_down { " down" } else { "" };
        let acts = if has_acted { " acts" } else { "" };

        let width = self.width - 4;
        let height = bottom - top;
        let _ = write!(
            self.body,
            "<rect class=\"row{down}{acts}\" data-node=\"{node}\" x=\"2\" y=\"{top}\" \
             width=\"{width}\" height=\"{height}\" rx=\"8\"/>"
        );
    }

    /// Draws the committed records at `y`, and a vertical line through all logs after the last
    /// committed offset.
    fn committed(&mut self, name: &str, committed: &[Option<u8>], top: usize, y: usize) {
        let end = self.column(committed.len());
        let bottom = y + 30;
        self.rect("band", (FIRST_COLUMN_X, top), (end - FIRST_COLUMN_X, bottom - top), 0);
        let line = format!("M{end} {top}V{bottom}");
        let _ = write!(self.body, "<path class=\"line\" data-key=\"line\" d=\"{line}\"/>");

        self.text("fact strong good", 11, y + 18, name);
        for (offset, value) in committed.iter().enumerate().skip(self.offsets.start) {
            let Some(value) = value else { continue };
            self.open("promise", &format!("c{offset}"));
            self.rect("", (self.column(offset) + 4, y + 1), (CELL_WIDTH, 25), 5);
            self.text(
                "value mid",
                self.column(offset) + COLUMN_WIDTH / 2,
                y + 19,
                &format!("v{value}"),
            );
            self.close();
        }
        if committed.is_empty() {
            self.text("soft", FIRST_COLUMN_X + 8, y + 18, "none");
        }

        self.text("soft", 11, bottom + 11, "offset");
        for offset in self.offsets.clone() {
            self.text(
                "soft mid",
                self.column(offset) + COLUMN_WIDTH / 2,
                bottom + 11,
                &offset.to_string(),
            );
        }
    }

    /// Draws the current leader's role on a dark label, in the row that begins at `y`.
    fn leader(&mut self, node: Node, y: usize, role: &str) {
        self.open("leader", &format!("leads{node}"));
        self.rect("", (37, y + 6), (text_width(role, 11) + 20, 16), 8);
        self.text("fact", 44, y + 18, role);
        self.close();
    }

    fn badges(&mut self, y: usize, chips: impl Iterator<Item = &'static str>) {
        let mut x = 11;
        for chip in chips {
            let width = text_width(chip, 9) + 8;
            self.rect("chip", (x, y + 26), (width, 13), 4);
            self.text("tiny mid", x + width / 2, y + 36, chip);
            x += width + 3;
        }
    }

    /// Draws a log's LEO, its high watermark if it has one, and the marks on top.
    fn ends_and_marks(
        &mut self,
        node: Node,
        y: usize,
        leo: usize,
        hw: Option<usize>,
        marks: &[Mark],
    ) {
        // An empty cell shows where the next record goes, unless a mark takes its place.
        if self.offsets.contains(&leo) && marks.iter().all(|mark| mark.offset != leo) {
            self.open("empty", "");
            self.rect("", (self.column(leo) + 4, y + 7), CELL, 5);
            self.close();
        }

        // If both labels are in one column, the LEO's makes room for the high watermark's.
        let indent = match hw {
            Some(hw) if self.column(hw) == self.column(leo) => {
                text_width(&format!("HW {hw}  "), 10) + 2
            }
            _ => 0,
        };
        self.text("leo", self.column(leo) + 5 + indent, y + 52, &format!("LEO {leo}"));
        if let Some(hw) = hw {
            self.open("hw", &format!("hw{node}"));
            let _ = write!(self.body, "<path d=\"M{} {}v47\"/>", self.column(hw), y + 5);
            self.text("", self.column(hw) + 5, y + 52, &format!("HW {hw}"));
            self.close();
        }

        for mark in marks {
            let is_occupied = mark.offset < leo;
            self.mark(node, mark, y + 7, is_occupied);
        }
    }

    /// Draws a record, and whether it is below the high watermark, if there is one. The value 0 is
    /// an entry that is no record.
    fn cell(
        &mut self,
        node: Node,
        offset: usize,
        y: usize,
        is_below: Option<bool>,
        epoch: Option<u8>,
        value: u8,
    ) {
        let x = self.column(offset) + 4;
        let below = if is_below == Some(true) { " below" } else { "" };
        let class = format!("record e{}{below}", usize::from(epoch.unwrap_or(0)) % EPOCHS);
        self.open(&class, &format!("r{node}.{offset}.{value}"));
        self.rect("", (x, y), CELL, 5);
        if is_below == Some(false) {
            let lines = "m0 13l13-13m-13 25l25-25m-21 33l33-33m-21 33l24-24m-12 24l12-12";
            let _ = write!(self.body, "<path class=\"hatch\" d=\"M{x} {y}{lines}\"/>");
        }
        if let Some(epoch) = epoch {
            self.text("tiny", x + 4, y + 11, &format!("e{epoch}"));
        }
        self.text("value mid", x + CELL_WIDTH / 2, y + 27, &entry(value));
        self.close();
    }

    /// Marks a lost or missing record in its empty cell, or with a tag above the cell if that holds
    /// a different record.
    fn mark(&mut self, node: Node, mark: &Mark, y: usize, is_occupied: bool) {
        let Mark { offset, value, class, word } = *mark;
        let x = self.column(offset) + 4;
        self.open(class, &format!("{class}{node}.{offset}"));
        if class == "lost" {
            self.rect("halo", (x - 2, y - 2), (CELL_WIDTH + 4, CELL_HEIGHT + 4), 7);
        }
        if is_occupied {
            self.rect("", (x - 2, y - 11), (CELL_WIDTH + 4, 13), 4);
            self.text("mid", x + CELL_WIDTH / 2, y - 1, &format!("{word} {}", entry(value)));
        } else {
            self.rect("", (x, y), CELL, 5);
            self.text("mid", x + CELL_WIDTH / 2, y + 11, word);
            self.text("value mid", x + CELL_WIDTH / 2, y + 27, &entry(value));
        }
        self.close();
    }

    /// Draws text with its baseline at `y`.
    fn text(&mut self, class: &str, x: usize, y: usize, text: &str) {
        self.tag("text", class);
        let _ = write!(self.body, " x=\"{x}\" y=\"{y}\">{}</text>", escape(text));
    }

    fn rect(&mut self, class: &str, (x, y): (usize, usize), (w, h): (usize, usize), radius: u8) {
        self.tag("rect", class);
        let _ = write!(
            self.body,
            " x=\"{x}\" y=\"{y}\" width=\"{w}\" height=\"{h}\" rx=\"{radius}\"/>"
        );
    }

    /// Opens a group of elements. The script animates it if it has a `key`.
    fn open(&mut self, class: &str, key: &str) {
        self.tag("g", class);
        if !key.is_empty() {
            self.body.extend([" data-key=\"", key, "\""]);
        }
        self.body.push('>');
    }

    fn close(&mut self) {
        self.body += "</g>";
    }

    /// Begins a tag, and leaves it open for more attributes.
    fn tag(&mut self, name: &str, class: &str) {
        self.body.extend(["<", name]);
        if !class.is_empty() {
            self.body.extend([" class=\"", class, "\""]);
        }
    }
}

/// Marks an offset at which a broker has lost a record, or lacks a committed one.
struct Mark {
    offset: usize,
    value: u8,
    /// The CSS class.
    class: &'static str,
    /// What is written before the value, as in "gone v1".
    word: &'static str,
}

/// Returns the marks for a broker's log, at most one per offset. In order of precedence, a mark
/// shows a lost record, a missing committed record, or a record that this step removed.
fn marks(Scene { view, history, .. }: &Scene, node: Node) -> Vec<Mark> {
    let mut marks: Vec<Mark> = Vec::new();
    let mut add = |new: Mark| {
        if marks.iter().all(|mark| mark.offset != new.offset) {
            marks.push(new);
        }
    };
    // The step in which a truncation, a power loss or a wrong disk removed this broker's copy of a
    // record. It is `None` if the broker has the record, never had it, or deleted it on purpose.
    let cut_in = |value: u8| {
        let record = history.records().iter().find(|record| record.value == value)?;
        record.copy_on(node)?.cut()
    };

    // A loss is shown at the current leader or, without one, at the leader that first lacked it.
    let leader = view.nodes().find(|broker| view.leads_now(*broker));
    for (loss, _) in history.losses() {
        if leader.unwrap_or(loss.leader) == node {
            add(Mark {
                offset: loss.offset.into(),
                value: loss.value,
                class: "lost",
                word: "lost",
            });
        }
    }

    // A committed record that this broker lacks is "gone" if it once had it.
    for offset in 0..view.ghost.committed.len() {
        let Some(value) = missing_value(view, node, offset) else { continue };
        let word = if cut_in(value).is_some() { "gone" } else { "no" };
        add(Mark { offset, value, class: "missing", word });
    }

    if let Some((this_step, _)) = history.last {
        for &RecordHistory { offset, value, .. } in history.records() {
            if cut_in(value) == Some(this_step) {
                add(Mark { offset: offset.into(), value, class: "missing", word: "gone" });
            }
        }
    }
    marks
}

/// Returns up to two badges that show the controller's view of a broker.
fn chips(cluster: &ClusterView, node: Node) -> impl Iterator<Item = &'static str> {
    let image = &cluster.controller.image;
    let state = image.registered(node).state;
    let is_stale = cluster.leads(node).is_some() && !cluster.leads_now(node);
    let chips = [
        (image.isr.contains(&node), "ISR"),
        (image.elr.contains(&node), "ELR"),
        (state != Session::Active, session(state)),
        (is_stale, "stale"),
    ];
    chips.into_iter().filter_map(|(holds, chip)| holds.then_some(chip)).take(2)
}

/// For a leader, describes its proposed ISR, or else its own ISR if that differs from the
/// controller's. For a follower, shows the LEO that a leader has recorded for it, if the follower's
/// log is in fact shorter.
fn belief(cluster: &ClusterView, node: Node) -> Option<String> {
    if let Role::Leader { isr, pending, .. } = &cluster.broker(node).role {
        return match pending {
            Some(proposal) => {
                let members = proposal.isr.iter().map(|(broker, _)| *broker);
                Some(format!("proposed ISR {}", as_set(members)))
            }
            None if *isr == cluster.controller.image.isr => None,
            None => Some(format!("believes ISR {}", as_set(isr.iter().copied()))),
        };
    }

    for leader in cluster.nodes() {
        if let Role::Leader { followers, .. } = &cluster.broker(leader).role
            && let Some(follower) = followers.iter().find(|follower| follower.broker == node)
            && let Some(leo) = follower.leo
            && usize::from(leo) > cluster.log(node).len()
        {
            return Some(format!("b{leader} believes LEO {leo}"));
        }
    }
    None
}

/// Formats broker ids as in `{1,2}`.
fn as_set(brokers: impl Iterator<Item = Node>) -> String {
    let ids: Vec<String> = brokers.map(|broker| broker.to_string()).collect();
    format!("{{{}}}", ids.join(","))
}

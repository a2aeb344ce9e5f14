//! Draws the lanes of a state as SVG.

use std::fmt::Write as _;

use klog_trace::action::Node;
use klog_trace::property::violations;
use klog_trace::{ClusterView, Record, World as _};

use super::{controllers, hw, isr_sets, missing_value, no_violation, notes, role, status};
use crate::palette::EPOCHS;
use crate::sequence::escape;

const MARGIN: usize = 8;
/// Where text starts that follows a name in the margin.
const INDENT: usize = MARGIN + 20;
/// Where the offset columns start, right of the lane labels.
const COLUMNS: usize = MARGIN + 86;
const CELL_WIDTH: usize = 48;
const CELL_HEIGHT: usize = 30;
/// Small enough that the text stays readable on a phone.
const MIN_WIDTH: usize = 310;
/// The width of a character at font size 10, in hundredths of a unit.
const CHAR_WIDTH: usize = 602;

/// Colours come from [`crate::palette`]. `--f` is a cell's fill, also used to outline its text.
const STYLE: &str = "\
    .lanes{--f:var(--klog-page)}\
    .lanes text{font:10px ui-monospace,monospace;fill:var(--klog-ink)}\
    .lanes .n{font-weight:bold;font-size:12px}.lanes .s,.lanes .d{fill:var(--klog-soft)}\
    .lanes .d{font-size:9px}.lanes .l{font-weight:bold}\
    .lanes .v{font-size:15px;font-weight:bold}.lanes .x{font-weight:bold;fill:var(--klog-bad)}\
    .lanes path{fill:none;stroke:var(--klog-line)}\
    .lanes .k{fill:var(--f);stroke:var(--klog-ink);stroke-width:2.5}.lanes .u{fill:var(--f)}\
    .lanes g text{stroke:var(--f);stroke-width:3px;paint-order:stroke}\
    .lanes .g,.lanes .o{stroke-dasharray:3 3}.lanes .h{stroke:var(--klog-hatch)}\
    .lanes .w{stroke:var(--klog-hw);stroke-width:3}.lanes .m{fill:var(--klog-hw);font-weight:bold}\
    .lanes .b{stroke:var(--klog-bad);stroke-width:2.5}";

pub fn draw(cluster: &ClusterView) -> String {
    let ends = cluster.brokers.iter().map(|view| view.log.len().max(view.hw.into()));
    let columns = ends.chain([cluster.ghost.committed.len()]).max().unwrap_or(0) + 1;
    let mut canvas = Canvas::new(columns);
    canvas.y += 16;
    canvas.text("s", MARGIN, canvas.y, "offset");
    for offset in 0..columns {
        canvas.text("s", Canvas::x(offset) + CELL_WIDTH / 2 - 3, canvas.y, &offset.to_string());
    }
    canvas.y += 3;
    committed(&mut canvas, cluster);
    for node in cluster.nodes() {
        lane(&mut canvas, cluster, node);
    }
    canvas.rule();
    for node in cluster.nodes() {
        details(&mut canvas, cluster, node);
    }
    canvas.rule();
    for (name, lines) in controllers(cluster) {
        canvas.y += 3;
        canvas.paragraph("n", MARGIN, name);
        for line in lines {
            canvas.paragraph("", INDENT, &line);
        }
    }
    let colours = (0..EPOCHS).map(|e| format!(".lanes .e{e}{{--f:var(--klog-e{e})}}"));
    let style = STYLE.to_owned() + &colours.collect::<String>();
    canvas.finish(&verdict(cluster), &super::lanes_text(cluster), &style)
}

/// The SVG's title, for screen readers: the first violation. The embedding page lists them all.
fn verdict(cluster: &ClusterView) -> String {
    let first = violations(cluster).next();
    first.map_or(no_violation(cluster).to_owned(), |(_, reason)| format!("✗ {reason}"))
}

fn committed(canvas: &mut Canvas, cluster: &ClusterView) {
    canvas.text("n", MARGIN, canvas.y + 20, "committed");
    for (offset, value) in cluster.ghost.committed.iter().enumerate() {
        if let Some(value) = value {
            canvas.cell("k", offset);
            value_in(canvas, offset, *value);
        }
    }
    if cluster.ghost.committed.is_empty() {
        canvas.text("s", Canvas::x(0) + 7, canvas.y + 20, "none");
    }
    canvas.y += CELL_HEIGHT + 8;
}

fn value_in(canvas: &mut Canvas, column: usize, value: u8) {
    canvas.text("v", Canvas::x(column) + 27, canvas.y + 21, &value.to_string());
}

fn lane(canvas: &mut Canvas, cluster: &ClusterView, node: Node) {
    let view = cluster.broker(node);
    canvas.text("n", MARGIN, canvas.y + 11, &format!("b{node}"));
    canvas.text("", MARGIN, canvas.y + 23, &role(view));
    let status = status(cluster, node);
    canvas.text(if status == "up" { "" } else { "l" }, MARGIN, canvas.y + 35, status);
    let (leo, hw) = (view.log.len(), hw(view));
    for (offset, record) in view.log.iter().enumerate() {
        cell(canvas, offset, *record, hw);
    }
    canvas.cell("g", leo);
    canvas.text("s", Canvas::x(leo) + 7, canvas.y + 13, &format!("LEO {leo}"));
    for offset in 0..cluster.ghost.committed.len() {
        let Some(value) = missing_value(cluster, node, offset) else { continue };
        if offset < leo {
            canvas.cell("b", offset);
            canvas.text("x", Canvas::x(offset) + 6, canvas.y + 12, "✗");
        } else {
            canvas.cell("b g", offset);
            canvas.text("x", Canvas::x(offset) + 6, canvas.y + 24, &format!("✗ no {value}"));
        }
    }
    if let Some(hw) = hw {
        let (x, y) = (Canvas::x(hw), canvas.y);
        canvas.path("w", &format!("M{x} {y}v{}", CELL_HEIGHT + 10));
        canvas.text("m", x + 5, y + CELL_HEIGHT + 9, &format!("HW {hw}"));
    }
    canvas.y += CELL_HEIGHT + 15;
}

/// A broker's ISR sets and notes.
fn details(canvas: &mut Canvas, cluster: &ClusterView, node: Node) {
    let view = cluster.broker(node);
    canvas.y += 4;
    canvas.text("n", MARGIN, canvas.y + 14, &format!("b{node}"));
    let isr_sets = isr_sets(view);
    if !isr_sets.is_empty() {
        canvas.y += 14;
        let mut x = INDENT;
        for (name, members) in isr_sets {
            let chips: Vec<_> = members.iter().map(|m| (m.to_string(), m.pending)).collect();
            x = canvas.chips(x, name, &chips) + 8;
        }
        canvas.y += 3;
    }
    for note in notes(cluster, node) {
        canvas.paragraph("", INDENT, &note);
    }
}

fn cell(canvas: &mut Canvas, offset: usize, record: Record, hw: Option<usize>) {
    if record == Record::DELETED {
        canvas.cell("g", offset);
        canvas.text("d", Canvas::x(offset) + 5, canvas.y + 19, "deleted");
        return;
    }
    canvas.open(&format!("e{}", usize::from(record.epoch) % EPOCHS));
    canvas.cell(if hw.is_some_and(|hw| offset < hw) { "k" } else { "u" }, offset);
    if hw.is_some_and(|hw| offset >= hw) {
        canvas.hatch(offset);
    }
    canvas.text("", Canvas::x(offset) + 6, canvas.y + 21, &format!("e{}", record.epoch));
    value_in(canvas, offset, record.value);
    canvas.close();
}

/// An SVG that grows downwards.
struct Canvas {
    body: String,
    width: usize,
    /// The bottom of what has been drawn so far.
    y: usize,
}

impl Canvas {
    fn new(columns: usize) -> Self {
        let width = MIN_WIDTH.max(COLUMNS + columns * CELL_WIDTH + MARGIN);
        Self { body: String::new(), width, y: 2 }
    }

    /// The left edge of a column.
    fn x(column: usize) -> usize {
        COLUMNS + column * CELL_WIDTH
    }

    /// Text starting at `x`, wrapped at the right margin.
    fn paragraph(&mut self, class: &str, x: usize, text: &str) {
        let max_chars = (self.width - MARGIN - x) * 100 / CHAR_WIDTH;
        let mut line = String::new();
        for word in text.split(' ') {
            if !line.is_empty() && line.chars().count() + 1 + word.chars().count() > max_chars {
                self.line(class, x, &line);
                line.clear();
            }
            if !line.is_empty() {
                line.push(' ');
            }
            line += word;
        }
        self.line(class, x, &line);
    }

    fn line(&mut self, class: &str, x: usize, text: &str) {
        self.y += 14;
        self.text(class, x, self.y, text);
    }

    /// A thin line from edge to edge.
    fn rule(&mut self) {
        self.y += 9;
        let (y, length) = (self.y, self.width - 2 * MARGIN);
        self.path("r", &format!("M{MARGIN} {y}h{length}"));
        self.y += 2;
    }

    /// A piece of text; `y` is its base line.
    fn text(&mut self, class: &str, x: usize, y: usize, text: &str) {
        let class = if class.is_empty() { String::new() } else { format!(" class=\"{class}\"") };
        let text = escape(text);
        let _ = write!(self.body, "<text{class} x=\"{x}\" y=\"{y}\">{text}</text>");
    }

    /// A line or a closed shape.
    fn path(&mut self, class: &str, path: &str) {
        let _ = write!(self.body, "<path class=\"{class}\" d=\"{path}\"/>");
    }

    /// The frame of a cell.
    fn cell(&mut self, class: &str, column: usize) {
        let (x, y, width, height) =
            (Self::x(column) + 3, self.y + 2, CELL_WIDTH - 6, CELL_HEIGHT - 4);
        self.path(class, &format!("M{x} {y}h{width}v{height}h-{width}z"));
    }

    /// Diagonal hatching over a cell.
    fn hatch(&mut self, column: usize) {
        let (x, y, width, height) =
            (Self::x(column) + 3, self.y + 2, CELL_WIDTH - 6, CELL_HEIGHT - 4);
        let mut path = String::new();
        for at in (9..width + height).step_by(9) {
            let (left, low) = (at.saturating_sub(height), at.min(height));
            let length = at.min(width) - left;
            let _ = write!(path, "M{} {}l{length}-{length}", x + left, y + low);
        }
        self.path("h", &path);
    }

    /// Draws the members of a set as boxed labels from `x` on; returns where they end.
    fn chips(&mut self, x: usize, name: &str, chips: &[(String, bool)]) -> usize {
        let length = |text: &str| text.chars().count() * CHAR_WIDTH / 100;
        self.text("", x, self.y, name);
        let mut x = x + length(name) + 8;
        for (chip, open) in chips {
            let (y, width) = (self.y - 11, length(chip) + 8);
            self.path(if *open { "o" } else { "i" }, &format!("M{x} {y}h{width}v15h-{width}z"));
            self.text("", x + 4, self.y, chip);
            x += width + 4;
        }
        x
    }

    /// Opens a `<g>` element.
    fn open(&mut self, class: &str) {
        let _ = write!(self.body, "<g class=\"{class}\">");
    }

    /// Closes it.
    fn close(&mut self) {
        self.body += "</g>";
    }

    fn finish(self, title: &str, description: &str, style: &str) -> String {
        let Self { body, width, y } = self;
        format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" class=\"lanes\" role=\"img\" \
             viewBox=\"0 0 {width} {}\" width=\"100%\" style=\"max-width:{}px\">\
             <title>{}</title><desc>{}</desc><style>{style}</style>{body}</svg>\n",
            y + 10,
            width * 5 / 3,
            escape(title),
            escape(description)
        )
    }
}

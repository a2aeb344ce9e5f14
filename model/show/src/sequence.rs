//! A trace as an SVG sequence diagram: a lane per node, a row per step, and an arrow from each
//! message's send to its delivery, so that reordering is visible.

use std::fmt::Write as _;

use klog_terms::action::Node;
use klog_terms::view::{BrokerView, Role};
use klog_terms::{Step, Trace};

use crate::in_flight::{self, Delivery, InFlight, PendingMessage};
use crate::text;

const LANE: usize = 230;
const LEFT: usize = 330;
const ROW: usize = 58;
/// Room for the state beside the last lane.
const RIGHT: usize = 200;
const TOP: usize = 70;

pub fn sequence(trace: &Trace) -> String {
    let lanes = usize::from(trace.header.bounds.brokers) + 1;
    let (width, height) = (LEFT + lanes * LANE + RIGHT, TOP + (trace.steps.len() + 1) * ROW + 30);
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         width=\"{width}\" height=\"{height}\" font-family=\"ui-monospace, monospace\" \
         font-size=\"13\" role=\"img\">\n<title>{}</title>\n{STYLE}\n\
         <rect width=\"{width}\" height=\"{height}\" class=\"page\"/>\n",
        escape(&title(trace))
    );
    let _ =
        writeln!(svg, "<text x=\"16\" y=\"26\" class=\"title\">{}</text>", escape(&title(trace)));
    for lane in 0..lanes {
        let lane = lane as Node;
        let (x, bottom, name) = (x_of(lane), height - 10, text::node(lane));
        let _ = writeln!(
            svg,
            "<line x1=\"{x}\" y1=\"58\" x2=\"{x}\" y2=\"{bottom}\" class=\"lane\"/>\
             <text x=\"{x}\" y=\"52\" text-anchor=\"middle\" class=\"name\">{name}</text>"
        );
    }
    let mut in_flight = InFlight::at_start(trace);
    let last = trace.steps.len();
    for step in &trace.steps {
        draw_step(&mut svg, &mut in_flight, step, step.step == last, trace.header.verdict.as_str());
    }
    svg + "</svg>\n"
}

const STYLE: &str = "<style>\
    .page{fill:#fff}.title{font-weight:bold;fill:#111}.name{font-weight:bold;fill:#111}\
    .lane{stroke:#b9bec6;stroke-width:1}.act{fill:#111}.note{fill:#57606a;font-size:11px}\
    .bad{fill:#b3261e;font-weight:bold}.arrow{stroke:#2457a6;stroke-width:1.4;fill:none}\
    .head{fill:#2457a6}.label{fill:#2457a6;font-size:11px}.dot{fill:#111}\
    .log{fill:#0b6b3a;font-size:11px}\
    .log,.label{paint-order:stroke;stroke:#fff;stroke-width:4px}</style>";

/// Summarizes a trace in one line.
pub fn title(trace: &Trace) -> String {
    let h = &trace.header;
    // Omit a long list of faults. An old protocol version has many, and its name implies them.
    let faults = if h.faults.len() > 3 { &[][..] } else { &h.faults };
    let faults: String = faults.iter().flat_map(|name| ["+", name]).collect();
    format!(
        "{} under {}{faults}: {} {} in {} steps",
        h.scenario,
        h.protocol_name(),
        h.property,
        h.verdict,
        h.steps
    )
}

fn x_of(lane: Node) -> usize {
    LEFT + usize::from(lane) * LANE + LANE / 2
}

fn y_of(row: usize) -> usize {
    TOP + row * ROW
}

pub(crate) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

fn draw_step(svg: &mut String, in_flight: &mut InFlight, step: &Step, last: bool, verdict: &str) {
    let y = y_of(step.step);
    let node = in_flight::node_of(step.action);
    let bad = last && verdict == "violated";
    let class = if bad { "bad" } else { "act" };
    let sentence = escape(&step.action.to_string());
    let _ = writeln!(
        svg,
        "<text x=\"16\" y=\"{}\" class=\"{class}\">{}. {sentence}</text>\
         <circle cx=\"{}\" cy=\"{y}\" r=\"4\" class=\"dot\"/>",
        y + 4,
        step.step,
        x_of(node)
    );
    if let Delivery::Message(sent) = in_flight.advance(step) {
        arrow(svg, &sent, node, y);
    }
    for (n, view) in &step.brokers {
        let (x, y) = (x_of(*n) + 8, y + 16);
        let _ = writeln!(svg, "<text x=\"{x}\" y=\"{y}\" class=\"log\">{}</text>", state(view));
    }
}

fn state(view: &BrokerView) -> String {
    let role = match &view.role {
        Role::None => "-".into(),
        Role::Leader { epoch, isr, .. } => format!("leads e{epoch} {isr:?}"),
        Role::Follower { epoch, .. } => format!("follows e{epoch}"),
    };
    escape(&format!("{} hw {} {role}", text::log(&text::shown(view)), view.hw))
}

fn arrow(svg: &mut String, sent: &PendingMessage, to: Node, y: usize) {
    let (x1, y1, x2) = (x_of(sent.envelope.from), y_of(sent.step), x_of(to));
    let back = if x1 < x2 { -9_i64 } else { 9 };
    let tip = x2 as i64;
    let _ = writeln!(
        svg,
        "<line x1=\"{x1}\" y1=\"{y1}\" x2=\"{x2}\" y2=\"{y}\" class=\"arrow\"/>\
         <path d=\"M{tip},{y} l{back},-4 l0,8 z\" class=\"head\"/>\
         <text x=\"{}\" y=\"{}\" text-anchor=\"middle\" class=\"label\">{}</text>",
        usize::midpoint(x1, x2),
        usize::midpoint(y1, y) - 5,
        escape(&sent.label())
    );
}

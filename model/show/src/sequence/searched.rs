//! The sequence diagram of a user's own replica.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::{Action, Finding, Step, Trace};

use super::{Canvas, Diagram, Point, middle};
use crate::producer::Exchange;
use crate::searched::{message, name, view};
use crate::text::values;

/// The most characters of a label that the user has chosen.
const LABEL_WIDTH: usize = 10;

impl Diagram {
    pub fn of_searched(trace: &Trace) -> Self {
        let mut canvas = Canvas {
            brokers: trace.header.size.brokers,
            has_controller: trace.header.start.controller.is_some(),
            rows: vec![String::new(); trace.steps.len()],
        };

        for row in 0..trace.steps.len() {
            let class = |steps, broker| match view(trace.after(steps), broker).leads {
                Some(_) => "leads",
                None => "life",
            };
            canvas.lifelines_by(row, |broker| [class(row, broker), class(row + 1, broker)]);
        }

        draw_arrivals(&mut canvas, trace);
        draw_events(&mut canvas, trace);
        canvas.finish()
    }
}

/// Draws an arrow for each message and each metadata that arrives.
fn draw_arrivals(canvas: &mut Canvas, trace: &Trace) {
    let mut delivered = Vec::new();
    for (row, step) in trace.steps.iter().enumerate() {
        let Some((from, to)) = sender(step.action).zip(step.action.broker()) else { continue };
        let (class, sent_in) = match from {
            CONTROLLER => ("news", published(trace, row)),
            _ => ("flight", sent(trace, row, from, to, &mut delivered)),
        };
        let start = Point { x: canvas.x_of(from), y: sent_in.map_or(0.0, middle) };
        canvas.arrow(class, start, Point { x: canvas.x_of(to), y: middle(row) });
    }
}

/// Marks the node of each step, and draws the producer's writes and acknowledgements.
fn draw_events(canvas: &mut Canvas, trace: &Trace) {
    let mut records = 0;
    for (row, step) in trace.steps.iter().enumerate() {
        let (node, peer) = match step.action {
            Action::Cut { one, other } => (one, other),
            Action::Doom { broker, .. } | Action::Isolate { broker } => (broker, CONTROLLER),
            Action::Wait => continue,
            action => (action.broker().unwrap_or(CONTROLLER), sender(action).unwrap_or(CONTROLLER)),
        };
        let is_crash = step.crash.is_some()
            || matches!(
                step.action,
                Action::Restart { .. } | Action::PowerLoss { .. } | Action::Isolate { .. }
            );
        let dies =
            row + 1 == trace.steps.len() && matches!(trace.header.finding, Finding::Death { .. });
        canvas.mark(row, node, peer, is_crash || dies, &label(trace, step));

        let mut exchanged = Vec::new();
        if let Action::Produce { broker } = step.action {
            records += 1;
            let label = format!("write v{records}");
            exchanged.push(Exchange { broker, is_request: true, label });
        }
        if let Some(read) = step.read {
            let label = format!("read r{read}");
            exchanged.push(Exchange { broker: node, is_request: true, label });
        }
        for served in &step.served {
            let label = format!("r{} sees {}", served.read, served.end);
            exchanged.push(Exchange { broker: node, is_request: false, label });
        }
        if !step.ack.is_empty() {
            let acknowledged: Vec<u8> = step.ack.iter().map(|ack| ack.record).collect();
            let label = format!("{} acknowledged", values(&acknowledged));
            exchanged.push(Exchange { broker: node, is_request: false, label });
        }
        canvas.producer(row, &exchanged);
    }
}

/// The node from which something arrives.
fn sender(action: Action) -> Option<Node> {
    match action {
        Action::Deliver { from, .. } | Action::Duplicate { from, .. } => Some(from),
        Action::Metadata { .. } => Some(CONTROLLER),
        _ => None,
    }
}

/// The row that has published the metadata of this row, unless it is the first metadata.
fn published(trace: &Trace, row: usize) -> Option<usize> {
    let steps = (0..=row).find(|steps| trace.after(*steps).controller == trace.steps[row].metadata);
    steps?.checked_sub(1)
}

/// The row that has sent the message of this row, unless a broker sent it as it started.
/// `delivered` has the row and index of each message that has left its link.
fn sent(
    trace: &Trace,
    row: usize,
    from: Node,
    to: Node,
    delivered: &mut Vec<(usize, usize)>,
) -> Option<usize> {
    let arrival = &trace.steps[row];
    let mut equal = Vec::new();
    for (earlier, step) in trace.steps[..row].iter().enumerate() {
        for (index, sent) in step.sent.iter().enumerate() {
            if (sent.from, sent.to, Some(&sent.body)) == (from, to, arrival.message.as_ref()) {
                equal.push((earlier, index));
            }
        }
    }
    equal.retain(|place| !delivered.contains(place));

    // A trace does not tell equal messages apart. Take the oldest that no break has dropped.
    let since = reconnected(trace, row, to, from).and(reconnected(trace, row, from, to));
    let place = *equal.iter().find(|(earlier, _)| Some(*earlier) >= since).or(equal.last())?;
    if matches!(arrival.action, Action::Deliver { .. }) {
        delivered.push(place);
    }
    Some(place.0)
}

/// The last row before this one in which a node has given up its connection to the peer.
fn reconnected(trace: &Trace, row: usize, node: Node, peer: Node) -> Option<usize> {
    let is_seen_at_once = trace.header.kind_world;
    trace.steps[..row].iter().rposition(|step| match step.action {
        Action::Restart { broker, .. } | Action::PowerLoss { broker, .. } => {
            broker == node || is_seen_at_once && broker == peer
        }
        Action::Cut { one, other } => {
            is_seen_at_once && [(one, other), (other, one)].contains(&(node, peer))
        }
        action if step.crash.is_some() && action.broker() == Some(node) => true,
        action => action == Action::Notice { broker: node, peer },
    })
}

/// A word or two for a step. The sentence beside it has the rest.
fn label(trace: &Trace, step: &Step) -> String {
    let short = |name: &str| match name.get(..LABEL_WIDTH) {
        Some(start) if name.len() > LABEL_WIDTH => format!("{start}…"),
        _ => name.to_owned(),
    };

    match step.action {
        Action::Deliver { .. } | Action::Duplicate { .. } => {
            let text = step.message.as_ref().map_or_default(message);
            let kind = text.split('(').next().unwrap_or_default();
            short(kind)
        }
        Action::Timer { .. }
        | Action::Ticks { .. }
        | Action::Operate { .. }
        | Action::Work { .. } => short(&name(trace, step.action)),
        Action::Metadata { .. } => "metadata".to_owned(),
        Action::Notice { peer, .. } => format!("b{peer} is cut"),
        Action::Produce { .. } | Action::Read { .. } | Action::Wait => String::new(),
        Action::ChangeIsr { .. } => "new ISR".to_owned(),
        Action::CheckLag { follower, .. } => format!("b{follower} lags"),
        Action::Cut { other, .. } => format!("cut to b{other}"),
        Action::Elect { leader, .. } => format!("elect b{leader}"),
        Action::Restart { .. } => "restart".to_owned(),
        Action::PowerLoss { .. } => "power".to_owned(),
        Action::Doom { .. } => "failing".to_owned(),
        Action::Isolate { .. } => "down".to_owned(),
    }
}

//! Draws the cluster of a user's own replica: the controller, the logs and what is acknowledged.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::{Ack, Cluster, Entry, Finding, Metadata, Trace, View};

use super::{
    CELL_HEIGHT, COLUMN_WIDTH, COMMITTED_HEIGHT, Canvas, FIRST_COLUMN_X, Mark, ROW_HEIGHT, Row,
    element, width_of_columns,
};
use crate::lanes::names;
use crate::searched::{replicas, view};
use crate::table::Replica;

const USUAL_WIDTH: usize = 400;
const CONTROLLER_HEIGHT: usize = 42;
const ROW_GAP: usize = 14;
const LONGEST_SNAPSHOT: u64 = 64;

/// Draws the cluster after this many steps. Returns the SVG, and its aspect ratio in CSS syntax.
pub fn draw(trace: &Trace, steps: usize) -> (String, String) {
    let now = trace.after(steps);
    let acknowledged = acknowledged(trace, steps);
    let ends = now.brokers.iter().map(|view| column_of(view, view.end().max(view.hw)));
    let columns = ends.fold(acknowledged.len(), usize::max) + 1;

    let mut bottom = if now.controller.is_some() { CONTROLLER_HEIGHT } else { 0 };
    let mut rows = vec![Row { top: 2, bottom }];
    for _ in &now.brokers {
        rows.push(Row { top: bottom + ROW_GAP, bottom: bottom + ROW_GAP + ROW_HEIGHT });
        bottom += ROW_GAP + ROW_HEIGHT;
    }

    let previous = steps.checked_sub(1);
    let mut canvas = Canvas {
        scene: trace,
        now,
        before: previous.map(|previous| trace.after(previous)),
        offsets: 0..columns,
        width: width_of_columns(columns).max(USUAL_WIDTH),
        body: String::new(),
        rows,
    };

    let actor = previous.and_then(|index| trace.steps[index].action.broker());
    for node in 1..=trace.header.size.brokers {
        canvas.background(node, false, actor == Some(node));
    }
    if let Some(metadata) = &now.controller {
        canvas.metadata(metadata);
    }
    canvas.committed("acknowledged", &acknowledged, canvas.rows[1].top - 6, bottom + 9);

    let mut summary = Vec::new();
    for (node, Replica { role, log, hw }) in (1..).zip(replicas(now)) {
        canvas.standing(node, role);
        canvas.entries(node, &marks(trace, steps, node, &acknowledged));
        summary.push(format!("b{node} is a {role} with {log} and HW {hw}"));
    }

    let height = bottom + COMMITTED_HEIGHT;
    let shape = format!("{}/{height}", canvas.width);
    (element(&summary.join(", "), canvas.width, height, &shape, &canvas.body), shape)
}

/// An offset far beyond a log is drawn a little beyond it, and one far from 0 in the last column.
fn column_of(view: &View, offset: u64) -> usize {
    offset.min(view.end().saturating_add(8)).min(view.log.len() as u64 + LONGEST_SNAPSHOT) as usize
}

/// The record that these steps have first acknowledged at each offset.
fn acknowledged(trace: &Trace, steps: usize) -> Vec<Option<u8>> {
    let mut records = Vec::new();
    for step in &trace.steps[..steps] {
        for &Ack { record, offset } in &step.ack {
            let columns = step.after.brokers.iter().map(|view| column_of(view, offset));
            let column = columns.max().unwrap_or(0);
            records.resize(records.len().max(column + 1), None);
            records[column].get_or_insert(record);
        }
    }
    records
}

/// Marks the record that a broker has lost, and each other acknowledged one that it lacks.
fn marks(trace: &Trace, steps: usize, node: Node, acknowledged: &[Option<u8>]) -> Vec<Mark> {
    let mut marks = Vec::new();
    let lost = match trace.header.finding {
        Finding::Loss { leader, record, offset } => Some((leader, record, offset)),
        Finding::LostCommit { broker, offset } => trace
            .first_commit(offset)
            .map(|(.., entry)| (broker, entry.map_or(0, |it| it.record), offset)),
        _ => None,
    };
    if let Some((loser, value, offset)) = lost
        && (loser, steps) == (node, trace.steps.len())
    {
        let offset = column_of(view(trace.end(), node), offset);
        marks.push(Mark { offset, value, class: "lost", word: "lost" });
    }

    for (offset, record) in acknowledged.iter().enumerate() {
        let Some(value) = *record else { continue };
        let ack = Ack { record: value, offset: offset as u64 };
        let has_it = |step| view(trace.after(step), node).has(ack);
        if !has_it(steps) && marks.iter().all(|mark| mark.offset != offset) {
            let word = if (0..steps).any(has_it) { "gone" } else { "no" };
            marks.push(Mark { offset, value, class: "missing", word });
        }
    }
    marks
}

impl Canvas<'_, Trace, Cluster> {
    fn metadata(&mut self, Metadata { leader, epoch, isr, .. }: &Metadata) {
        self.background(CONTROLLER, false, false);
        self.highlight_if_changed(|cluster| cluster.controller.clone(), (77, 6), (150, 33));
        self.text("fact strong", 11, 19, "controller");
        self.text("fact", 81, 19, &format!("leader b{leader}, epoch {epoch}"));
        self.text("fact", 81, 34, &format!("ISR {}", names(isr)));
    }

    /// Draws a broker's name, its role and its badges.
    fn standing(&mut self, node: Node, role: &str) {
        let y = self.rows[usize::from(node)].top;
        let leads = |cluster: &Cluster| view(cluster, node).leads;
        self.highlight_if_changed(leads, (33, y + 3), (FIRST_COLUMN_X - 35, 22));

        self.text("name", 11, y + 19, &format!("b{node}"));
        match leads(self.now) {
            Some(epoch) if role == "leader" => self.leader(node, y, &format!("leads e{epoch}")),
            Some(epoch) => self.text("fact", 38, y + 18, &format!("leads e{epoch}")),
            None => self.text("fact", 38, y + 18, role),
        }

        let is_in_sync = self.now.controller.iter().any(|metadata| metadata.isr.contains(&node));
        let chips = [is_in_sync.then_some("ISR"), (role == "zombie").then_some("zombie")];
        self.badges(y, chips.into_iter().flatten());
    }

    /// Draws a broker's log, with its high watermark.
    fn entries(&mut self, node: Node, marks: &[Mark]) {
        let y = self.rows[usize::from(node)].top;
        let shown = view(self.now, node);
        let hw = column_of(shown, shown.hw);

        for offset in self.offsets.clone() {
            let entry = |cluster: &Cluster| view(cluster, node).entry(offset as u64);
            let size = (COLUMN_WIDTH, CELL_HEIGHT + 10);
            self.highlight_if_changed(entry, (self.column(offset), y + 2), size);
        }
        let corner = (self.column(hw) - 5, y + 40);
        self.highlight_if_changed(|cluster| view(cluster, node).hw, corner, (44, 16));

        for column in 0..column_of(shown, shown.status.log_start) {
            self.text("fact", self.column(column) + 6, y + 24, "snap");
        }
        for (offset, Entry { record, epoch }) in shown.entries() {
            let (column, epoch) =
                (column_of(shown, offset), epoch.and_then(|it| it.try_into().ok()));
            self.cell(node, column, y + 7, Some(column < hw), epoch, record);
        }
        self.ends_and_marks(node, y, column_of(shown, shown.end()), Some(hw), marks);
    }
}

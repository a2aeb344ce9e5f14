//! The account of a loss, divergence or stall: what happened to the record, as labelled rows.
//!
//! The command line, the Explorer and the exports all show these rows. `klog-check` adds the cause
//! and the fix, because it takes the protocol's rules to find them.

use klog_trace::{ClusterView, World as _};
use maud::{Markup, html};

use crate::history::{History, RecordHistory, Replica};
use crate::incident::Incident;
use crate::text::capitalized;

pub const LOST: &str = "Lost";
pub const WHAT: &str = "What";
const DIVERGED: &str = "Diverged";

pub const STYLE: &str = "\
    .account{background:color-mix(in srgb,var(--klog-bad) 8%,var(--klog-page));border-radius:10px;\
    padding:10px 14px}.account h2{margin:0;font-size:17px;color:var(--klog-bad)}\
    .account dl{display:grid;grid-template-columns:auto minmax(0,1fr);gap:6px 12px;margin:8px 0 0;\
    font-size:14px;overflow-wrap:anywhere}.account dt{font-weight:600}.account dd{margin:0}";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// A few words, for a heading.
    pub headline: String,
    /// What happened, in a sentence or two. A terminal shows it in place of the record's history.
    pub summary: String,
    pub rows: Vec<(&'static str, String)>,
}

impl Account {
    /// Describes an incident. `step` is the first step after which it was a fact.
    pub fn of(view: &ClusterView, history: &History, (step, incident): (usize, Incident)) -> Self {
        let headline = capitalized(&incident.to_string());
        match incident {
            Incident::Lost { value, .. } => Self::of_loss(view, history, value, headline),
            Incident::Diverged { one, other, offset } => {
                let [ours, theirs] =
                    [one, other].map(|node| view.log(node)[usize::from(offset)].value);
                let records = format!(
                    "b{one} has v{ours} and b{other} has v{theirs} at offset {offset}, and both \
                     take theirs for committed"
                );
                Self {
                    headline,
                    summary: format!("Two logs DIVERGE: {records}."),
                    rows: vec![(DIVERGED, format!("In step {step}. {records}."))],
                }
            }
            Incident::Stalled { value } => {
                let summary = format!("A write STALLS: v{value} could be committed, but is not.");
                Self { headline, summary, rows: Vec::new() }
            }
        }
    }

    fn of_loss(view: &ClusterView, history: &History, value: u8, mut headline: String) -> Self {
        // `loss` names the first current leader that lacked the record, and the step in which it
        // did. `absence` says why it lacks it, such as "never received it" or "truncated it in step
        // 7".
        let (loss, record) = history.loss_of(value).expect("it is lost");
        let leader = loss.leader;
        let absence = record.absence(leader);

        // The headline also says if another record has taken the lost one's offset in that log.
        let mut records = view.broker(leader).records();
        if let Some((_, other)) = records.find(|(offset, _)| *offset == usize::from(loss.offset)) {
            headline = format!("{headline}, and v{} has its offset", other.value);
        }

        let (subject, promise) = promise(record);
        let summary = format!(
            "{} is LOST: v{value} was {promise}, but the leader b{leader} {absence}.",
            capitalized(subject)
        );
        let ending = format!("{} The leader b{leader} {absence}.", when(record, loss.step));
        Self {
            headline,
            summary,
            // `origin` says which leader wrote the record and when it was committed. `holders` says
            // which brokers had it, and until when.
            rows: vec![("Written", record.origin()), ("Held by", record.holders()), (LOST, ending)],
        }
    }

    pub fn row(&self, label: &str) -> Option<&str> {
        self.rows.iter().find(|(row_label, _)| *row_label == label).map(|(_, text)| text.as_str())
    }

    /// Whether only the summary says what has happened, as for a stall.
    fn needs_summary(&self) -> bool {
        let is_told = [LOST, DIVERGED, WHAT].iter().any(|label| self.row(label).is_some());
        !is_told && self.summary.trim_end_matches('.') != self.headline
    }

    /// Renders the account for a page that has [`STYLE`], with `more` below it.
    pub fn html(&self, more: &Markup) -> Markup {
        html! {
            div.account {
                h2 { "✗ " (self.headline) }
                @if self.needs_summary() { p { (with_code(&self.summary)) } }
                dl { @for (label, text) in &self.rows { dt { (label) } dd { (with_code(text)) } } }
                (more)
            }
        }
    }
}

/// Names a record by what its producer and its readers rely on, and says since when they do.
pub fn promise(record: &RecordHistory) -> (&'static str, String) {
    match (record.acknowledged, record.committed) {
        (Some(step), _) => ("an acknowledged record", format!("acknowledged in step {step}")),
        (None, Some(step)) => ("a committed record", format!("committed in step {step}")),
        (None, None) => ("a record", format!("written in step {}", record.written)),
    }
}

/// Says when a record was lost. A leader lacked it first in the step `visible`.
fn when(record: &RecordHistory, visible: usize) -> String {
    // The last copy can go before any leader lacks the record, as when the only broker that has it
    // loses power, and the election comes later. `cut` gives the step in which a truncation, a
    // power loss or a wrong disk removed a copy. So `gone` is `None` if some copy is left, or was
    // deleted on purpose.
    let gone: Option<Vec<usize>> = record.copies.iter().map(Replica::cut).collect();
    let last_gone = gone.and_then(|steps| steps.into_iter().max());

    match last_gone.filter(|step| *step < visible) {
        Some(step) => format!("In step {step}, with its last copy; visible in step {visible}."),
        None if record.acknowledged.is_some_and(|step| step < visible) => {
            format!("In step {visible}, after it was acknowledged.")
        }
        None => format!("In step {visible}."),
    }
}

/// Renders a text whose commands and rules stand between backticks.
pub fn with_code(text: &str) -> Markup {
    html! {
        @for (index, part) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

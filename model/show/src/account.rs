//! The account of a loss, divergence or stall: what happened to the record, as labelled rows.
//!
//! The command line, the Explorer and the exports all show these rows. `klog-check` adds the cause
//! and the fix, because it takes the protocol's rules to find them.

use klog_terms::{ClusterView, World as _};
use maud::{Markup, html};

use crate::harm::Harm;
use crate::history::{History, Replica};
use crate::text::capitalized;

pub const LOST: &str = "Lost";

pub const STYLE: &str = "\
    .account{background:color-mix(in srgb,var(--klog-bad) 8%,var(--klog-page));border-radius:10px;\
    padding:10px 14px}.account h2{margin:0;font-size:17px;color:var(--klog-bad)}\
    .account dl{display:grid;grid-template-columns:auto minmax(0,1fr);gap:6px 12px;margin:8px 0 0;\
    font-size:14px;overflow-wrap:anywhere}.account dt{font-weight:600}.account dd{margin:0}";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    pub headline: String,
    pub rows: Vec<(&'static str, String)>,
}

impl Account {
    /// Describes a harm that was completed in `step`.
    pub fn of(view: &ClusterView, history: &History, (step, harm): (usize, Harm)) -> Self {
        let rows = match harm {
            Harm::Lost { value, .. } => return Self::of_loss(view, history, value, harm),
            Harm::Diverged { one, other, offset } => {
                let [ours, theirs] =
                    [one, other].map(|node| view.log(node)[usize::from(offset)].value);
                let values = format!(
                    "In step {step}. b{one} has value {ours} and b{other} value {theirs}, below \
                     both high watermarks."
                );
                vec![("Diverged", values)]
            }
            Harm::Stalled { .. } => Vec::new(),
        };
        Self { headline: capitalized(&harm.to_string()), rows }
    }

    fn of_loss(view: &ClusterView, history: &History, value: u8, harm: Harm) -> Self {
        let (loss, fate) = history.loss_of(value).expect("it is lost");
        let mut records = view.broker(loss.leader).records();
        let in_its_place = records.find(|(offset, _)| *offset == usize::from(loss.offset));
        let replaced =
            in_its_place.map(|(_, other)| format!(", and value {} has its offset", other.value));
        let gone: Option<Vec<usize>> = fate.copies.iter().map(Replica::cut).collect();
        let last_gone = gone.and_then(|steps| steps.into_iter().max());
        let when = match last_gone.filter(|step| *step < loss.step) {
            Some(step) => {
                format!("In step {step}, with its last copy; visible in step {}.", loss.step)
            }
            None if fate.acknowledged.is_some_and(|step| step < loss.step) => {
                format!("In step {}, after it was acknowledged.", loss.step)
            }
            None => format!("In step {}.", loss.step),
        };
        Self {
            headline: capitalized(&harm.to_string()) + &replaced.unwrap_or_default(),
            rows: vec![
                ("Written", fate.origin()),
                ("Held by", fate.holders()),
                (LOST, format!("{when} {}", fate.absence(loss.leader))),
            ],
        }
    }

    pub fn row(&self, label: &str) -> Option<&str> {
        self.rows.iter().find(|(own, _)| *own == label).map(|(_, text)| text.as_str())
    }

    /// Renders the account for a page that has [`STYLE`], with `more` below it.
    pub fn html(&self, more: &Markup) -> Markup {
        html! {
            div.account {
                h2 { "✗ " (self.headline) }
                dl { @for (label, text) in &self.rows { dt { (label) } dd { (with_code(text)) } } }
                (more)
            }
        }
    }
}

/// Renders a text whose commands and rules stand between backticks.
pub fn with_code(text: &str) -> Markup {
    html! {
        @for (at, part) in text.split('`').enumerate() {
            @if at % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

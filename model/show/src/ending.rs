//! How a path ends, as the command line, the Explorer and a saved page all say it.

use klog_trace::{ClusterView, Trace};
use maud::{Markup, html};

use crate::account::{Account, with_code};
use crate::history::History;
use crate::lanes::without_copy;
use crate::scene::Scene;
use crate::text::capitalized;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// A loss, a divergence, a violation or a stall.
    Bad(Account),
    /// Nothing has gone wrong, but for this reason that is no good news.
    Open(String),
    Good,
}

impl Ending {
    /// Judges a trace by its text alone, which cannot tell the cause of anything.
    pub fn as_recorded(trace: &Trace) -> Self {
        let Scene { view, history, .. } = Scene::along(trace).last().expect("a trace has a start");
        if let Some(worst) = history.incidents().into_iter().next() {
            return Self::Bad(Account::of(&view, &history, worst));
        }
        if let Some(ending) = Self::without_copy(&view) {
            return ending;
        }
        if trace.header.verdict == "violated" {
            return Self::stated(format!("These steps violate {}", trace.header.property));
        }
        Self::Good
    }

    /// The ending of a path after which no log has a committed record, although no leader has
    /// lacked it yet.
    pub fn without_copy(view: &ClusterView) -> Option<Self> {
        without_copy(view).map(|alarm| Self::stated(capitalized(&alarm)))
    }

    fn stated(headline: String) -> Self {
        Self::Bad(Account { summary: format!("{headline}."), headline, rows: Vec::new() })
    }

    pub fn account(&self) -> Option<&Account> {
        match self {
            Self::Bad(account) => Some(account),
            Self::Open(_) | Self::Good => None,
        }
    }

    /// Renders the ending of a path with this history. A story adds its `moral` to a good one.
    pub fn html(&self, history: &History, moral: Option<&str>) -> Markup {
        html! {
            @match self {
                Self::Bad(account) => (account.html(&html! {})),
                Self::Open(why) => div.ending.open {
                    h2 { "No verdict" }
                    p { (with_code(why)) }
                },
                Self::Good => div.ending {
                    h2 { "✓ " (good_news(history)) }
                    p { (history.outcome()) }
                    @if let Some(moral) = moral { p { (with_code(moral)) } }
                },
            }
        }
    }
}

fn good_news(history: &History) -> &'static str {
    let committed = history.records().iter().filter(|record| record.committed.is_some());
    match committed.count() {
        0 => "Nothing is lost",
        1 => "The record survives",
        _ => "The records survive",
    }
}

//! How a path ends, as the command line, the Explorer and a saved page all say it.

use klog_trace::{ClusterView, Trace};
use maud::{Markup, html};

use crate::account::{Account, with_code};
use crate::history::{History, RecordHistory};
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
        if let Some(ending) = Self::without_copy(&view, &history) {
            return ending;
        }
        if trace.header.verdict == "violated" {
            return Self::stated(format!("These steps violate {}", trace.header.property));
        }
        Self::Good
    }

    /// The ending of a path after which no log has a committed or acknowledged record, although no
    /// leader has lacked it yet.
    pub fn without_copy(view: &ClusterView, history: &History) -> Option<Self> {
        let is_gone = |record: &&RecordHistory| {
            let has_copy = record.copies.iter().any(|copy| copy.gone.is_none());
            record.acknowledged.is_some() && record.committed.is_none() && !has_copy
        };
        let of_acknowledged = || {
            let RecordHistory { value, .. } = history.records().iter().find(is_gone)?;
            Some(format!("no copy of the acknowledged v{value} is left"))
        };
        let alarm = without_copy(view, history).or_else(of_acknowledged)?;
        Some(Self::stated(capitalized(&alarm)))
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
    let committed = || history.records().iter().filter(|record| record.committed.is_some());
    let is_any_deleted = committed().any(|record| record.is_deleted);
    match committed().count() {
        1 if !is_any_deleted => "The record survives",
        2.. if !is_any_deleted => "The records survive",
        _ => "Nothing is lost",
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::narrator::Narration;
    use crate::tests::{committed, read};

    /// b1 deletes v1 in step 6. b2 is elected without it, leads from step 19, commits v2 at the
    /// same offset, and deletes that in step 22.
    const DELETIONS: &str = "core/klog-062.jsonl";

    #[test]
    fn a_deleted_record_is_never_lost_and_does_not_survive() {
        let narration = Narration::of(&read(DELETIONS));
        for (step, Scene { view, history, .. }) in narration.scenes().enumerate() {
            assert_eq!(history.incidents(), [], "step {step}");
            assert_eq!(without_copy(view, history), None, "step {step}");
            assert_eq!(good_news(history).contains("survive"), (4..6).contains(&step), "{step}");
        }

        let sentence = |step: usize| narration.steps[step - 1].sentence.stressed();
        assert_eq!(sentence(19), "b2 leads");
        assert_eq!(sentence(22), "b2 deletes v2, as retention would");
    }

    #[test]
    fn a_record_at_the_offset_of_a_deleted_one_needs_a_copy() {
        let Scene { mut view, history, .. } = Scene::along(&read(DELETIONS)).nth(20).unwrap();
        view.brokers[1].log.clear();

        let alarm = without_copy(&view, &history);
        assert_eq!(alarm.as_deref(), Some("no copy of the committed v2 is left"));
    }

    #[test]
    fn an_ending_names_a_loss_that_was_undone() {
        let trace = read("conform/wrong-disk-raised-start.jsonl");
        assert_eq!(
            Scene::along(&trace).last().unwrap().history.outcome(),
            "The committed v1 survives on b2. A later leader has undone the loss of v1 in step 20."
        );
    }

    #[test]
    #[ignore = "slow"]
    fn only_one_stored_trace_ends_well_after_a_loss_or_a_divergence() {
        let mut good = committed();
        good.retain(|(_, trace)| Ending::as_recorded(trace) == Ending::Good);
        assert!(good.len() > 100, "{} traces end well", good.len());

        let has_incident = |scene: Scene| !scene.history.incidents().is_empty();
        good.retain(|(_, trace)| Scene::along(trace).any(has_incident));
        let names: Vec<String> = good.into_iter().map(|(name, _)| name).collect();
        assert_eq!(names, ["conform/wrong-disk-raised-start.jsonl"]);
    }
}

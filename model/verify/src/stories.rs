//! Guided stories: paths with a caption for each step, read from `stories/*.json`.
//!
//! Each caption comes with predicates that express what it says about the state. The tests check
//! those predicates.

use klog_model::fault::Fault;
use klog_trace::bounds::Bounds;
use klog_trace::{Action, Step};
use serde::Deserialize;

use crate::rule::forms::Form;

/// The name and content of each story, in menu order.
const FILES: [(&str, &str); 19] = [
    ("without-epochs", include_str!("../stories/without-epochs.json")),
    ("with-epochs", include_str!("../stories/with-epochs.json")),
    ("lag-of-one-round", include_str!("../stories/lag-of-one-round.json")),
    ("isr-shrink", include_str!("../stories/isr-shrink.json")),
    ("maximal-isr", include_str!("../stories/maximal-isr.json")),
    ("under-the-minimum", include_str!("../stories/under-the-minimum.json")),
    ("last-replica-standing", include_str!("../stories/last-replica-standing.json")),
    ("eligible-leader-replicas", include_str!("../stories/eligible-leader-replicas.json")),
    ("kip101-scenario-1", include_str!("../stories/kip101-scenario-1.json")),
    ("kip101-scenario-2", include_str!("../stories/kip101-scenario-2.json")),
    ("there-and-back", include_str!("../stories/there-and-back.json")),
    ("x1-skipped-epoch", include_str!("../stories/x1-skipped-epoch.json")),
    ("x2-old-news", include_str!("../stories/x2-old-news.json")),
    ("x3-raised-minimum", include_str!("../stories/x3-raised-minimum.json")),
    ("x4-rejected-proposal", include_str!("../stories/x4-rejected-proposal.json")),
    ("x5-fenced-follower", include_str!("../stories/x5-fenced-follower.json")),
    ("x6-delayed-proposal", include_str!("../stories/x6-delayed-proposal.json")),
    ("x7-below-the-log-start", include_str!("../stories/x7-below-the-log-start.json")),
    ("x8-lowered-minimum", include_str!("../stories/x8-lowered-minimum.json")),
];

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoryFile {
    /// The file's stem, which identifies the story in links.
    #[serde(skip)]
    pub name: &'static str,
    pub title: String,
    /// The protocol, as `NAME+FAULT`.
    pub rules: String,
    /// The protocol that the page offers for a side-by-side comparison.
    pub compare_with: String,
    /// The expected cause of the story's loss, divergence or stall: a fault, or a failure that
    /// replication does not guarantee to survive. The page computes the cause independently, and a
    /// test compares the two.
    pub cause: Option<String>,
    pub gap: Option<Gap>,
    /// The rule to show beside the picture, unless that is the rule of the cause.
    pub rule: Option<String>,
    /// What to say before the first step, and after a good ending.
    pub intro: Option<String>,
    pub moral: Option<String>,
    #[serde(flatten)]
    pub bounds: StoryBounds,
    pub steps: Vec<StoryStep>,
}

/// How a story's gap was confirmed in Apache Kafka; see docs/findings.md.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    /// What the gap leads to: "loss", "stall" or "wrong record".
    #[serde(rename = "harm")]
    pub incident: String,
    pub confirmed_on: String,
    /// How the race was provoked, for example by pausing the leader.
    pub held: String,
    pub command: String,
}

impl Gap {
    pub fn evidence(&self) -> String {
        let Self { confirmed_on, held, command, .. } = self;
        format!("Confirmed on Kafka 4.4's {confirmed_on}, with {held}: `{command}`.")
    }

    /// Whether the gap only stalls a produce request, and loses nothing.
    pub fn is_stall(&self) -> bool {
        self.incident == "stall"
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum StoryBounds {
    /// The bounds of the named scenario.
    Scenario(String),
    Bounds(Box<Bounds>),
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct StoryStep {
    /// The action, in the format of a trace file.
    #[serde(rename = "do")]
    pub action: Action,
    /// The caption.
    pub say: String,
    /// Predicates that hold after the step.
    pub claims: Vec<String>,
    /// The error codes that clients receive in this step, 0 for success. Not checked if empty.
    #[serde(default)]
    pub responses: Vec<i16>,
}

impl StoryFile {
    pub fn has_steps(&self, steps: &[Step]) -> bool {
        self.steps.iter().map(|step| step.action).eq(steps.iter().map(|step| step.action))
    }

    /// The rule that the story is about, if it names one or has a fault as its cause.
    pub fn focus(&self) -> Option<&'static Form> {
        let of_cause = || {
            let fault = Fault::by_name(self.cause.as_ref()?)?;
            let (rule, _) = fault.info().lines.first()?;
            Some(*rule)
        };
        Form::of(self.rule.as_deref().or_else(of_cause)?)
    }
}

/// Returns the story that has exactly these steps under this protocol.
pub fn along(rules: &str, steps: &[Step]) -> Option<StoryFile> {
    stories().into_iter().find(|story| story.rules == rules && story.has_steps(steps))
}

pub fn stories() -> Vec<StoryFile> {
    let read = |(name, text): (&'static str, &str)| {
        let story = serde_json::from_str(text).unwrap_or_else(|e| panic!("the story {name}: {e}"));
        StoryFile { name, ..story }
    };
    FILES.map(read).into()
}

#[cfg(test)]
mod tests {
    use super::{StoryFile, stories};
    use crate::account::cause::gap;
    use crate::names;

    #[test]
    fn each_gap_has_a_story_whose_cause_is_that_gap() {
        let gaps = stories().into_iter().filter(|story| story.gap.is_some());
        let code = |story: StoryFile| gap(names::fault(&story.cause?).ok()?);
        let expected = ["X1", "X2", "X3", "X4", "X5", "X6", "X7", "X8"].map(Some);
        assert_eq!(gaps.map(code).collect::<Vec<_>>(), expected);
    }
}

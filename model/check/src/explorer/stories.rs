//! Guided stories: paths with a caption for each step, read from `stories/*.json`.
//!
//! Each caption comes with predicates that state its claims, and the tests check them.

use klog_trace::Action;
use klog_trace::trace::Bounds;
use serde::Deserialize;

/// In menu order.
const FILES: [(&str, &str); 17] = [
    ("lag-of-one-round", include_str!("../../stories/lag-of-one-round.json")),
    ("isr-shrink", include_str!("../../stories/isr-shrink.json")),
    ("maximal-isr", include_str!("../../stories/maximal-isr.json")),
    ("under-the-minimum", include_str!("../../stories/under-the-minimum.json")),
    ("last-replica-standing", include_str!("../../stories/last-replica-standing.json")),
    ("eligible-leader-replicas", include_str!("../../stories/eligible-leader-replicas.json")),
    ("kip101-scenario-1", include_str!("../../stories/kip101-scenario-1.json")),
    ("kip101-scenario-2", include_str!("../../stories/kip101-scenario-2.json")),
    ("there-and-back", include_str!("../../stories/there-and-back.json")),
    ("x1-skipped-epoch", include_str!("../../stories/x1-skipped-epoch.json")),
    ("x2-old-news", include_str!("../../stories/x2-old-news.json")),
    ("x3-raised-minimum", include_str!("../../stories/x3-raised-minimum.json")),
    ("x4-rejected-proposal", include_str!("../../stories/x4-rejected-proposal.json")),
    ("x5-fenced-follower", include_str!("../../stories/x5-fenced-follower.json")),
    ("x6-delayed-proposal", include_str!("../../stories/x6-delayed-proposal.json")),
    ("x7-below-the-log-start", include_str!("../../stories/x7-below-the-log-start.json")),
    ("x8-lowered-minimum", include_str!("../../stories/x8-lowered-minimum.json")),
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
    /// The protocol that makes the most instructive comparison.
    pub compare_with: String,
    /// The rule that would have saved the record, if the story loses one.
    pub saved_by: Option<String>,
    pub gap: Option<Gap>,
    #[serde(flatten)]
    pub bounds: StoryBounds,
    pub steps: Vec<StoryStep>,
}

/// How the gap that a story tells was confirmed in Apache Kafka; see docs/findings.md.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Gap {
    pub harm: String,
    pub confirmed_on: String,
    /// What was held open by hand.
    pub held: String,
    pub command: String,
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
    /// Written as in a trace file.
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

pub fn stories() -> Vec<StoryFile> {
    let read = |(name, text): (&'static str, &str)| {
        let story = serde_json::from_str(text).unwrap_or_else(|e| panic!("the story {name}: {e}"));
        StoryFile { name, ..story }
    };
    FILES.map(read).into()
}

#[cfg(test)]
mod tests {
    use klog_show::predicate::Predicate;
    use klog_trace::ClusterView;

    use super::stories;
    use crate::explorer::library::Library as _;
    use crate::explorer::models::Models;
    use crate::explorer::navigator::ReplayedStep;

    #[test]
    fn every_claim_of_a_story_holds() {
        let models = Models::new("one-crash", klog_trace::trace::Bounds::NOTHING);
        for (story, file) in models.stories().iter().zip(stories()) {
            let navigator = models.open(&story.name, &story.rules).expect("it can be opened");
            let end = navigator.follow(&story.path, usize::MAX);
            for (number, (replayed, step)) in (1..).zip(end.recent.iter().zip(&file.steps)) {
                let context = format!("{}, step {number}: {}", story.name, step.action);
                let ReplayedStep::Taken(taken) = replayed else { panic!("{context}: not enabled") };
                let responses: Vec<i16> = taken.answers.iter().map(|answer| answer.error).collect();
                let expected = &step.responses;
                assert!(expected.is_empty() || *expected == responses, "{context}: {responses:?}");
            }
            let states: Vec<ClusterView> = navigator.states(&story.path);
            for (number, (state, step)) in (1..).zip(states[1..].iter().zip(&file.steps)) {
                assert!(!step.claims.is_empty(), "{}: step {number} claims nothing", story.name);
                for claim in &step.claims {
                    let context = format!("{}, step {number}: {claim}", story.name);
                    let predicate =
                        Predicate::parse(claim).unwrap_or_else(|e| panic!("{context}: {e}"));
                    assert!(predicate.holds(state), "{context}");
                }
            }
        }
    }

    #[test]
    fn the_comparison_protocol_avoids_the_final_violation() {
        let models = Models::new("one-crash", klog_trace::trace::Bounds::NOTHING);
        for (story, file) in models.stories().iter().zip(stories()) {
            let other = models.open(&story.name, &story.compare_with).expect("it can be opened");
            let end = other.follow(&story.path, 0).scene.view;
            let last = file.steps.last().expect("a story has steps");
            for violation in last.claims.iter().filter(|claim| claim.starts_with("not ")) {
                let predicate = Predicate::parse(violation).expect("a valid predicate");
                assert!(!predicate.holds(&end), "{}: {violation} in {}", story.name, other.name());
            }
        }
    }

    #[test]
    fn a_story_that_loses_by_a_rule_names_the_rule_that_does_not() {
        let models = Models::new("one-crash", klog_trace::trace::Bounds::NOTHING);
        for story in models.stories() {
            let open = |rules: &str| models.open(&story.name, rules).expect("it can be opened");
            let blames_a_rule = !open(&story.rules).culprits(&story.path).rules.is_empty();
            assert_eq!(blames_a_rule, story.saved_by.is_some(), "{}", story.name);
            // Its comparison mends the divergence and not the loss, as its text says.
            if blames_a_rule && story.name != "kip101-scenario-2" {
                let other = open(&story.compare_with).follow(&story.path, 0).scene.history;
                assert!(other.losses().next().is_none(), "{}", story.name);
            }
        }
    }

    /// A stall breaks no invariant, so its claims alone would also hold if nothing were wrong.
    #[test]
    fn each_gap_has_a_story_whose_loss_or_stall_is_due_to_that_gap() {
        let models = Models::new("one-crash", klog_trace::trace::Bounds::NOTHING);
        let gaps: Vec<_> = models.stories().iter().filter(|story| story.gap.is_some()).collect();
        assert_eq!(gaps.len(), 8);
        for (number, story) in (1..).zip(gaps) {
            let open = |rules: &str| models.open(&story.name, rules).expect("it can be opened");
            if story.saved_by.is_some() {
                let faults = open(&story.rules).culprits(&story.path).faults;
                let is_gap = |report: &str| report.starts_with(&format!("X{number},"));
                assert!(faults.iter().any(|it| is_gap(it.info().report)), "X{number}: {faults:?}");
            } else {
                let hw = |rules: &str| open(rules).follow(&story.path, 0).scene.view.brokers[0].hw;
                assert_eq!((hw(&story.rules), hw("klog")), (0, 1), "X{number}");
            }
        }
    }
}

//! Replays one path under two protocols, to find where they first differ and which records each
//! loses.

use std::collections::BTreeSet;

use klog_show::differences::differences;
use klog_show::history::{History, RecordHistory};
use klog_show::incident::Incident;
use klog_show::lanes::without_copy;
use klog_show::narrator::narrate;
use klog_show::scene::Scene;
use klog_show::text;
use klog_terminal::screen::listed;
use klog_trace::ClusterView;
use klog_trace::property::violations;

use super::link::StepCode;
use super::navigator::{Navigator, ReplayedStep};
use crate::account::blame::Blame;

pub struct Comparison {
    pub difference: Difference,
    pub sides: [Ending; 2],
}

#[derive(Clone)]
pub enum Difference {
    /// Every node is in the same state after every step.
    None,
    /// The sides differ from this step on, but only in fields that do not affect records. Each line
    /// shows one field in the notation of `check show`, as a change from the first side to the
    /// second.
    Internal { step: usize, lines: Vec<String> },
    /// The sides differ in a way that affects records. Holds the first such step and, if the logs
    /// begin to differ only later, that step too.
    Records(Vec<Parting>),
}

/// The differences between the states under the two protocols after one step.
#[derive(Clone)]
pub struct Parting {
    pub step: usize,
    /// What the step does under each of the two protocols.
    pub sides: [String; 2],
}

/// The outcome of the path under one of the two compared protocols.
pub struct Ending {
    pub scene: Scene,
    /// Each loss or divergence with its cause, most severe first.
    pub incidents: Vec<(Incident, Blame)>,
    pub first_skipped: Option<usize>,
}

impl Comparison {
    pub fn of(sides: [&dyn Navigator; 2], path: &[StepCode]) -> Self {
        Self::with(Difference::of(sides, path), sides, path)
    }

    /// Like [`Self::of`], if the difference is known already.
    pub fn with(difference: Difference, sides: [&dyn Navigator; 2], path: &[StepCode]) -> Self {
        Self { difference, sides: sides.map(|side| Ending::of(side, path)) }
    }

    /// Describes what the protocol at index `side` still keeps: each record that the other protocol
    /// has lost, and each committed record of which it has dropped a copy itself. If there is none,
    /// and nothing is wrong, says so.
    pub fn spared(&self, side: usize) -> Vec<String> {
        let ours = &self.sides[side];
        let theirs = &self.sides[1 - side];
        let Scene { view, history, .. } = &ours.scene;

        let diverges =
            |(incident, _): &(Incident, Blame)| matches!(incident, Incident::Diverged { .. });
        let mut phrases = Vec::new();
        if theirs.incidents.iter().any(diverges) && logs_agree(view) {
            phrases.push("the logs agree".to_owned());
        }

        // `cut` is the step in which a truncation, a power loss or a wrong disk removed a copy.
        let has_dropped_copy = |record: &&RecordHistory| {
            record.committed.is_some() && record.copies.iter().any(|copy| copy.cut().is_some())
        };
        let lost_there = theirs.scene.history.losses().map(|(loss, _)| loss.value);
        let values: BTreeSet<u8> = lost_there
            .chain(history.records().iter().filter(has_dropped_copy).map(|record| record.value))
            .collect();
        let kept = values.into_iter().filter(|value| history.loss_of(*value).is_none());
        phrases.extend(kept.filter_map(|value| whereabouts(history, value)));

        if phrases.is_empty() && ours.incidents.is_empty() && ours.alarm().is_none() {
            phrases.push("no committed record is lost".to_owned());
        }
        phrases
    }
}

/// Whether no two logs have different records at an offset.
fn logs_agree(view: &ClusterView) -> bool {
    let brokers = || view.brokers.iter();
    brokers().all(|one| brokers().all(|other| one.first_difference(other, u8::MAX).is_none()))
}

/// Describes what happened to a record that no leader lacks. Returns `None` if that is no good
/// news, because clients rely on the record and no copy is left.
fn whereabouts(history: &History, value: u8) -> Option<String> {
    let Some(record) = history.records().iter().find(|record| record.value == value) else {
        return Some(format!("v{value} is never written"));
    };
    let holders = record.copies.iter().filter(|copy| copy.gone.is_none());
    let holders: Vec<String> = holders.map(|copy| text::node(copy.broker)).collect();
    Some(match (record.committed, listed(&holders)) {
        (None, _) if record.acknowledged.is_none() => {
            format!("v{value} is not committed or acknowledged")
        }
        (_, holders) if holders.is_empty() => return None,
        (None, holders) => format!("v{value} survives on {holders}"),
        (Some(_), holders) => format!("the committed v{value} survives on {holders}"),
    })
}

impl Difference {
    /// The last step that it mentions. Every longer part of the same path has the same difference.
    pub fn last_step(&self) -> usize {
        match self {
            Self::None => 0,
            Self::Internal { step, .. } => *step,
            Self::Records(partings) => partings.last().map_or(0, |parting| parting.step),
        }
    }

    pub fn of(sides: [&dyn Navigator; 2], path: &[StepCode]) -> Self {
        let [ours, theirs] = sides.map(|side| side.states(path));
        let differs = |step: &usize| {
            ours[*step].brokers != theirs[*step].brokers
                || ours[*step].controller != theirs[*step].controller
        };
        let Some(step) = (0..ours.len()).find(differs) else { return Self::None };

        // There are phrases only for the differences that affect records.
        let phrases = |step: usize| differences([&ours[step], &theirs[step]]);
        let Some(first) = (step..ours.len()).find(|step| !phrases(*step)[0].is_empty()) else {
            return Self::Internal { step, lines: text::differences(&ours[step], &theirs[step]) };
        };

        let logs_differ = |step: &usize| {
            let mut pairs = ours[*step].brokers.iter().zip(&theirs[*step].brokers);
            pairs.any(|(one, other)| one.log != other.log)
        };
        let in_logs = (step..ours.len()).find(logs_differ).filter(|step| *step > first);
        let steps = [first].into_iter().chain(in_logs);
        Self::Records(steps.map(|step| Parting::of(sides, &path[..step], phrases(step))).collect())
    }
}

impl Parting {
    /// Narrates the last step of the path on both sides. If that sounds the same, adds the
    /// `phrases` in which the two states differ.
    fn of(sides: [&dyn Navigator; 2], path: &[StepCode], phrases: [Vec<String>; 2]) -> Self {
        // `follow` replays a path, and keeps the given number of its last steps.
        let mut sentences = sides.map(|side| match side.follow(path, 1).recent.pop() {
            Some(ReplayedStep::Taken(step)) => {
                narrate(&side.follow(&path[..path.len() - 1], 0).scene, &step).to_string()
            }
            Some(ReplayedStep::Skipped(_)) => "this step is not possible".to_owned(),
            None => "the cluster starts".to_owned(),
        });

        if sentences[0] == sentences[1] {
            for (sentence, phrases) in sentences.iter_mut().zip(phrases) {
                *sentence = format!("{sentence}; then {}", listed(&phrases));
            }
        }
        Self { step: path.len(), sides: sentences }
    }
}

impl Ending {
    fn of(side: &dyn Navigator, path: &[StepCode]) -> Self {
        let end = side.follow(path, 0);
        let incidents = end.scene.history.incidents().into_iter();
        let incidents =
            incidents.map(|(_, incident)| (incident, side.blame(path, incident))).collect();
        Self { scene: end.scene, incidents, first_skipped: end.first_skipped }
    }

    /// Describes a committed record without a copy, or else the first violated invariant, unless a
    /// divergence or a lost committed record is already reported.
    pub fn alarm(&self) -> Option<String> {
        let view = &self.scene.view;
        let violation = violations(view).next().map(|(_, reason)| reason.to_string());
        let worst = without_copy(view, &self.scene.history).or(violation);
        worst.filter(|_| !self.scene.history.has_grave_incident())
    }
}

//! The result of searching one set of failures for a loss, with the path to that loss.

use klog_search::record::{start_of, step_of};
use klog_search::system::System;
use klog_show::incident::Incident;
use klog_trace::acks::{Loss, losses};
use klog_trace::{Acks, Action, ClusterView};
use klog_verify::account::blame::Blame;
use klog_verify::account::cause::ending;
use serde::Serialize;

use super::failures::Failure;
use super::trial::Trial;

/// The scenario's name in a recorded trace.
pub const SCENARIO: &str = "config";

/// The result of a search for a loss, and how thorough the search was. The default value means that
/// only runs without races were tried, and that none lost the record.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Finding {
    pub path: Option<Path>,
    /// Whether the result is final: `path` is a shortest path, or no path exists.
    pub complete: bool,
    /// The distinct states in the search of all interleavings, or 0 if that search did not run.
    pub states: u64,
    /// Whether `check prove` covers this case, so that no search is needed.
    pub proved: bool,
}

/// Steps after which a current leader lacks the record.
#[derive(Clone, Debug, Serialize)]
pub struct Path {
    #[serde(skip)]
    pub actions: Vec<Action>,
    /// The number of initial actions that only remove the out-of-sync replicas from the ISR.
    #[serde(skip)]
    start: usize,
    #[serde(skip)]
    pub loss: Loss,
    /// One sentence for each step, and a last one for the loss.
    pub sentences: Vec<String>,
}

impl Finding {
    /// Whether the configuration was shown to lose no record in any interleaving.
    pub fn is_safe(&self) -> bool {
        self.complete && self.path.is_none()
    }

    /// Uses `path` if this search found none.
    pub(super) fn or(self, path: Option<Path>) -> Self {
        if self.path.is_some() || path.is_none() {
            return self;
        }
        assert!(!self.is_safe(), "a path loses what was shown to be kept");
        Self { path, complete: false, ..self }
    }
}

impl Path {
    /// Replays `script`, skipping the steps that the trial does not allow. Returns the path if it
    /// loses the record. Where possible, inserts a successful produce response, so that the path
    /// shows the loss of an acknowledged record.
    pub(super) fn of(trial: &Trial, script: &[Action]) -> Option<Self> {
        let mut path = Self::replayed(trial, script)?;
        if !path.is_relied_on()
            && let Some(acknowledged) = path.with_acknowledgement(trial)
        {
            path = acknowledged;
        }

        let sentence = |action: &Action| match action {
            Action::PowerLoss { broker, .. } if trial.failures.count(Failure::LostDisk) > 0 => {
                format!("b{broker} loses its disk")
            }
            _ => action.to_string(),
        };
        path.sentences = path.actions.iter().map(sentence).chain([path.loss.to_string()]).collect();
        Some(path)
    }

    /// Tries a produce response after each step, and returns the first path in which the record is
    /// both acknowledged and lost.
    fn with_acknowledgement(&self, trial: &Trial) -> Option<Self> {
        let steps = self.script();
        let produce = steps.iter().rfind(|action| matches!(action, Action::Produce { .. }));
        let Some(&Action::Produce { broker, .. }) = produce else { return None };

        (1..=steps.len()).find_map(|index| {
            let script = [&steps[..index], &[Action::Verdict { broker }], &steps[index..]].concat();
            Self::replayed(trial, &script).filter(|path| path.loss.acknowledged)
        })
    }

    /// Replays `script` from each start. Returns the path with the worst loss, without sentences.
    fn replayed(trial: &Trial, script: &[Action]) -> Option<Self> {
        let paths = trial.starts.iter().filter_map(|start| {
            // `losing` returns the steps that the trial allows, if they lose the record.
            let actions = trial.losing(start, script)?;
            let loss = loss_in(&trial.system, &actions)?;
            Some(Self { actions, start: start.len(), loss, sentences: Vec::new() })
        });
        // `false` sorts first, so a readable record is preferred, and then an acknowledged one.
        paths.min_by_key(|path| (!path.loss.readable, !path.loss.acknowledged))
    }

    /// Like [`Self::of`], but drops the steps that are not needed for the same loss.
    pub(super) fn shortened(trial: &Trial, script: &[Action]) -> Option<Self> {
        let mut path = Self::replayed(trial, script)?;
        for index in (0..path.script().len()).rev() {
            // The path may have lost several steps at once, so the index may be past its end.
            let Some(rest) = path.script().get(index + 1..) else { continue };
            let without_step = [&path.script()[..index], rest].concat();

            if let Some(shorter) = Self::replayed(trial, &without_step)
                && shorter.loss.acknowledged == path.loss.acknowledged
                && shorter.loss.readable == path.loss.readable
            {
                path = shorter;
            }
        }
        Self::of(trial, path.script())
    }

    /// Returns the steps without the initial ones that remove the out-of-sync replicas from the
    /// ISR.
    pub(super) fn script(&self) -> &[Action] {
        &self.actions[self.start..]
    }

    /// Whether the producer considers the record written.
    pub(super) fn is_relied_on(&self) -> bool {
        self.loss.acknowledged || self.loss.acks == Acks::None
    }

    /// Returns the gaps in Kafka (docs/findings.md) that this loss depends on. If it depends on no
    /// gap, returns the other faults that it depends on.
    pub(super) fn causes(&self, system: &System) -> Vec<&'static str> {
        self.blame(system).gaps_or_faults()
    }

    pub(super) fn blame(&self, system: &System) -> Blame {
        let (_, history) = ending(system, &self.actions);
        let mut incidents = history.incidents().into_iter();
        let (_, incident) = incidents
            .find(|(_, incident)| matches!(incident, Incident::Lost { .. }))
            .expect("the path loses a record");
        Blame::of(system, &self.actions, incident)
    }
}

/// Whether a cause is one of the gaps that docs/findings.md describes.
pub fn is_race(cause: &str) -> bool {
    cause.starts_with('X')
}

/// Replays the actions, which must all be enabled, and returns the last loss.
fn loss_in(system: &System, actions: &[Action]) -> Option<Loss> {
    let mut state = system.initial();
    let start = ClusterView::at(&start_of(system, &state), system.protocol.policy(&system.bounds));

    let mut steps = Vec::new();
    for (number, action) in (1..).zip(actions) {
        let outcome = system.step(&state, *action);
        steps.push(step_of(system, number, &state, *action, &outcome));
        state = outcome.row;
    }
    losses(&start, &steps).pop()
}

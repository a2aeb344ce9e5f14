//! The result for one set of failures, which is one row of the table that `check config` prints.

use serde::Serialize;

use super::failures::Failures;
use super::finding::{Finding, Path, is_race};
use super::orderly::Producers;
use super::trial::Trial;

#[derive(Debug, Serialize)]
pub struct Row {
    pub failures: Failures,
    /// The loss of a record that was acknowledged or, with acks=0, appended.
    pub lost: Finding,
    /// The result of searching for the loss of a record that consumers could read.
    pub vanishes: Finding,
    pub producers: Producers,
    /// The result of the same failures under `klog`. `None` if the analysed protocol has no loss.
    pub klog: Option<Finding>,
    /// The gaps or faults that are needed to replay the loss.
    pub causes: Vec<&'static str>,
    /// The result if Kafka's gaps were closed. `None` unless the loss depends on a gap.
    pub without_gaps: Option<Finding>,
    /// Whether an orderly run loses a record.
    #[serde(skip)]
    pub loses_in_order: bool,
}

impl Row {
    /// Returns a path that loses a record. Prefers `lost` to `vanishes`.
    pub fn loss(&self) -> Option<&Path> {
        self.lost.path.as_ref().or(self.vanishes.path.as_ref())
    }

    /// Replaces the shortest path to a loss, which may need a race or lose an unacknowledged
    /// record. Tries the path found under `klog` and then `orderly`, and takes the first in which
    /// the producer considers the record written. If neither qualifies, the shortest path is kept
    /// if it meets that condition itself, and is removed otherwise.
    pub(super) fn prefer_plain_loss(&mut self, trial: &Trial, orderly: Option<Path>) {
        let klog_path = self.klog.as_ref().and_then(|finding| finding.path.as_ref());
        let replayed = klog_path.and_then(|path| Path::of(trial, path.script()));
        let plain = replayed.into_iter().chain(orderly).find(Path::is_relied_on);

        if plain.is_some() || !self.lost.path.as_ref().is_some_and(Path::is_relied_on) {
            self.lost.path = plain;
            self.lost.complete = false;
        }
    }

    /// Keeps the result of a search with Kafka's gaps closed. If it found a loss that also happens
    /// with the gaps, that loss is the one to show.
    pub(super) fn add_search_without_gaps(&mut self, trial: &Trial, found: Finding) {
        let Some(path) = found.path.as_ref().and_then(|path| Path::of(trial, path.script())) else {
            self.without_gaps = Some(found);
            return;
        };

        self.causes = path.causes(&trial.system);
        let is_readable = path.loss.readable;
        self.lost = Finding { path: Some(path), complete: false, ..self.lost.clone() };
        if is_readable {
            self.vanishes = self.lost.clone();
        }
    }

    pub fn needs_race(&self) -> bool {
        self.causes.iter().copied().any(is_race)
    }

    pub fn is_ordinary_loss(&self) -> bool {
        self.loss().is_some() && !self.needs_race()
    }

    pub fn without_gaps(&self) -> &Finding {
        self.without_gaps.as_ref().unwrap_or(&self.lost)
    }

    /// Whether `lost`, `vanishes` and `klog` each have a path to a loss. If so, adding failures
    /// cannot make the result worse.
    pub(super) fn is_worst(&self) -> bool {
        self.lost.path.is_some()
            && self.vanishes.path.is_some()
            && self.klog.as_ref().is_some_and(|klog| klog.path.is_some())
    }
}

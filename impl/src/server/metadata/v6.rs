//! Metadata version 6, in which min ISR is 2 unless a setting says otherwise.
//!
//! A partition with a single replica has min ISR 1 by default, and keeps it during a reassignment.
//! Otherwise it would refuse acks=all until a new replica has copied the whole log. The topics that
//! had Kafka's default of 1 when the version began keep that, until a setting gives them a value or
//! version 7 gives them the default.

use serde::{Deserialize, Serialize};

use super::{Metadata, Topic};
use crate::controller::{Controller, ControllerInput};
use crate::process_log::Recorder;
use crate::wire::TopicId;

/// The name of the topic setting.
pub const MIN_ISR: &str = "min.insync.replicas";

/// The min ISR of a partition with two replicas or more, if no setting gives one.
pub const DEFAULT_MIN_ISR: u32 = 2;

/// A command of metadata version 6. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommandV6 {
    /// Upgrades the cluster to metadata version 6.
    Begin,
    /// Gives each partition the default min ISR for the replicas that a reassignment has left it.
    FitMinIsr,
}

/// How the partitions of a topic get their min ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MinIsr {
    Fixed(u32),
    /// [`DEFAULT_MIN_ISR`], or the number of replicas if that is less.
    ByReplicas,
}

impl MinIsr {
    /// Returns the value for a partition with this many replicas.
    pub fn with_replicas(self, replicas: usize) -> u32 {
        match self {
            Self::Fixed(min_isr) => min_isr,
            Self::ByReplicas => DEFAULT_MIN_ISR.min(replicas as u32),
        }
    }
}

/// Counts a partition's replicas, except those that a reassignment is still adding.
pub(super) fn settled_replicas(controller: &Controller) -> usize {
    controller.partition().replicas.len() - controller.reassignment().adding.len()
}

impl Metadata {
    pub(super) fn apply_v6(&mut self, command: CommandV6, recorder: Option<&Recorder>) {
        match command {
            CommandV6::Begin if self.version < 6 => {
                self.version = 6;
                self.keep_former_min_isr();
            }
            CommandV6::Begin => {}
            CommandV6::FitMinIsr => {
                self.end_former_min_isr(recorder);
                for topic in self.topics.keys().copied().collect::<Vec<_>>() {
                    self.fit_min_isr(topic, recorder);
                }
            }
        }
    }

    /// Whether [`CommandV6::FitMinIsr`] would change a partition.
    pub(crate) fn has_unfitting_min_isr(&self) -> bool {
        !self.needlessly_former_min_isr().is_empty()
            || self.topics.values().any(|topic| !self.due_min_isrs(topic).is_empty())
    }

    /// Gives each partition of a topic the min ISR that the topic's settings ask for.
    pub(super) fn fit_min_isr(&mut self, topic: TopicId, recorder: Option<&Recorder>) {
        for (index, min_isr) in self.due_min_isrs(&self.topics[&topic]) {
            self.step((topic, index), &ControllerInput::ChangeMinIsr { min_isr }, recorder);
        }
    }

    /// Returns the index and the right min ISR of each partition that has another.
    fn due_min_isrs(&self, topic: &Topic) -> Vec<(i32, u32)> {
        let rule = self.min_isr_of(topic);
        let mut due = Vec::new();
        for (index, controller) in (0..).zip(&topic.partitions) {
            let min_isr = rule.with_replicas(settled_replicas(controller));
            if controller.partition().min_isr != min_isr {
                due.push((index, min_isr));
            }
        }
        due
    }
}

#[cfg(test)]
mod tests;

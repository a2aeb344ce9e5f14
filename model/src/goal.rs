//! What a search can look for. Each fault names the goal by which it is detected.

use klog_trace::progress::{PROGRESS, Progress};
use klog_trace::property::{Kind, Property};
use klog_trace::witness::Witness;

/// What a search looks for; each goal is one row of a report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// A state that violates a property.
    Violate(Property),
    /// A step that shows a witness: a behaviour that must be reachable.
    Witness(Witness),
    /// A violation of a progress property.
    Lose(Progress),
}

/// Which kinds of properties a search checks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Checks {
    /// Every safety property and every witness.
    #[default]
    Safety,
    /// The safety checks and the progress properties. The latter need the state graph in memory.
    Progress,
}

impl Goal {
    /// Whether the search must keep the state graph.
    pub fn needs_graph(goal: Option<Self>, checks: Checks) -> bool {
        match goal {
            Some(goal) => matches!(goal, Self::Lose(_)),
            None => checks == Checks::Progress,
        }
    }

    /// Every goal, in the order of a report: the invariants, the witnesses, the progress
    /// properties, and then the properties that not every search checks.
    pub fn all() -> impl Iterator<Item = Self> {
        let others = Property::ALL.iter().filter(|property| !property.is_invariant());
        Self::rows(Checks::Progress).chain(others.copied().map(Self::Violate))
    }

    /// Returns a goal for every invariant, then one for every witness.
    pub fn every_row() -> impl Iterator<Item = Self> {
        let witnesses = Witness::TABLE.iter().map(|(witness, ..)| Self::Witness(*witness));
        Property::invariants().map(Self::Violate).chain(witnesses)
    }

    /// The goals of all progress properties.
    pub fn every_progress() -> impl Iterator<Item = Self> {
        PROGRESS.iter().map(|(progress, ..)| Self::Lose(*progress))
    }

    /// The goals that these checks include, whatever the bounds are.
    pub fn rows(checks: Checks) -> impl Iterator<Item = Self> {
        let progress = (checks == Checks::Progress).then(Self::every_progress);
        Self::every_row().chain(progress.into_iter().flatten())
    }

    /// Returns the goal for the property or witness with this id.
    pub fn of(id: &str) -> Option<Self> {
        let property = Property::by_id(id).map(Self::Violate);
        let witness = || Witness::by_id(id).map(Self::Witness);
        property.or_else(witness).or_else(|| Progress::by_id(id).map(Self::Lose))
    }

    /// Returns the goal's id and kind, as a report lists them.
    pub fn row(self) -> (&'static str, Kind) {
        match self {
            Self::Violate(property) => (property.id(), property.kind()),
            Self::Witness(witness) => (witness.id(), Kind::Witness),
            Self::Lose(progress) => (progress.id(), Kind::Progress),
        }
    }
}

//! What a search can look for. Each fault names the goal by which it is detected.

use klog_trace::open::progress::{PROGRESS, Progress};
use klog_trace::open::property::{Kind, PROPERTIES, Property};
use klog_trace::open::witness::{WITNESSES, Witness};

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
    /// Returns a goal for every safety property, then one for every witness.
    pub fn every_row() -> impl Iterator<Item = Self> {
        let properties = PROPERTIES.iter().map(|p| Self::Violate(p.0));
        properties.chain(WITNESSES.iter().map(|w| Self::Witness(w.0)))
    }

    /// The goals of all progress properties.
    pub fn every_progress() -> impl Iterator<Item = Self> {
        PROGRESS.iter().map(|p| Self::Lose(p.0))
    }

    /// The goals that these checks include.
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
            Self::Violate(property) => (property.id(), Kind::Always),
            Self::Witness(witness) => (witness.id(), Kind::Witness),
            Self::Lose(progress) => (progress.id(), Kind::Progress),
        }
    }
}

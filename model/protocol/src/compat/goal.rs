//! The closed goals.
//!
//! A *goal* is something that a search looks for, and a *row* is its id and kind in a report. A
//! *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items. `closed!` defines a type together with its conversions, and `as open` marks
//! a field that is converted.

use klog_terms::compat::Released as _;
use klog_terms::compat::progress::{PROGRESS, Progress};
use klog_terms::compat::property::{Kind, PROPERTIES, Property};
use klog_terms::compat::witness::{WITNESSES, Witness};

use crate::goal::{self as today, Checks};

klog_terms::closed! {
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Goal for today::Goal {
        Violate(property: Property as open),
        Witness(witness: Witness as open),
        Lose(progress: Progress as open),
    }
}

impl Goal {
    /// Returns a goal for every invariant, then one for every witness. A *witness* is a situation
    /// that a search must reach, so that it does not pass vacuously.
    #[inline]
    pub fn every_row() -> impl Iterator<Item = Self> {
        let witnesses = WITNESSES.iter().map(|(witness, ..)| Self::Witness(*witness));
        PROPERTIES.iter().map(|(property, ..)| Self::Violate(*property)).chain(witnesses)
    }

    #[inline]
    pub fn every_progress() -> impl Iterator<Item = Self> {
        PROGRESS.iter().map(|(progress, ..)| Self::Lose(*progress))
    }

    #[inline]
    pub fn rows(checks: Checks) -> impl Iterator<Item = Self> {
        today::Goal::rows(checks).filter_map(Self::closed)
    }

    /// Returns the goal for the property or witness with this id.
    #[inline]
    pub fn of(id: &str) -> Option<Self> {
        Self::every_row().chain(Self::every_progress()).find(|goal| goal.row().0 == id)
    }

    #[inline]
    pub fn row(self) -> (&'static str, Kind) {
        self.to_open().row()
    }

    #[inline]
    pub fn needs_graph(goal: Option<Self>, checks: Checks) -> bool {
        today::Goal::needs_graph(goal.to_open(), checks)
    }

    #[deprecated(note = "renamed to `needs_graph`")]
    #[inline]
    pub fn is_of_graph(goal: Option<Self>, checks: Checks) -> bool {
        Self::needs_graph(goal, checks)
    }

    /// The closed goal, if there is one.
    #[doc(hidden)]
    #[inline]
    pub fn closed(goal: today::Goal) -> Option<Self> {
        Self::of(goal.row().0)
    }
}

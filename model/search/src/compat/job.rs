//! Jobs as the releases up to 0.2 had them.
//!
//! A *closed* type has exactly the released fields, and its *open* counterpart in `today` may grow.
//! `to_open` converts one way, and `released` the other. The macro `closed!` defines both
//! conversions: it converts a field that is marked `as open`, and gives the fields after `else`,
//! which only the open type has, those values.
//!
//! A *job* is a search to run. A *goal* is a property to violate, or a *witness*: a situation that
//! the search should reach. A *fault* is a known change that breaks one of the protocol's rules.

use klog_terms::compat::bounds::Bounds;
use klog_terms::compat::witness::Witness;
use klog_terms::compat::{Released, Trace, released};

use super::protocol::Protocol;
use super::search::{Checks, Goal, Identity};
use crate::job::{self as today, RunBounds};

/// Converts the goal of each pair to an open one.
#[inline]
pub fn open_pairs(pairs: &[(Goal, usize)]) -> Vec<(crate::Goal, usize)> {
    pairs.iter().map(|(goal, value)| (goal.to_open(), *value)).collect()
}

/// Converts the goal of each pair to a closed one. Drops the pairs whose goal the release lacked.
pub fn closed_pairs<T: Clone>(pairs: &[(crate::Goal, T)]) -> Vec<(Goal, T)> {
    pairs.iter().filter_map(|(goal, value)| Some((Goal::closed(*goal)?, value.clone()))).collect()
}

/// Makes a trace's header list the faults of this closed protocol, by their released names. The
/// fingerprint is then computed again.
#[inline]
pub fn under(protocol: &Protocol, mut trace: Trace) -> Trace {
    trace.header.faults = protocol.fault_names();
    trace.header.fingerprint = trace.fingerprint();
    trace
}

klog_terms::closed! {
    #[derive(Clone, Debug)]
    pub struct Job for today::Job {
        scenario: String,
        protocol: Protocol as open,
        bounds: Bounds,
        /// If set, the search looks only for the goal with this id.
        only: Option<&'static str>,
        /// Whether to check progress too.
        asked: Checks,
        /// Whether to apply symmetry reduction.
        symmetry: bool,
        expected: Option<Expectation> as open,
    } else {
        limits_after: Vec::new(),
        method: today::Method::Explicit,
        failures: None,
        wrong_disks: None,
        elections: klog_terms::Elections::USUAL,
    }
}

impl Job {
    #[inline]
    pub fn can_rename_brokers(&self) -> bool {
        self.to_open().can_rename_brokers()
    }

    /// Identifies the search, so that it does not resume the checkpoint of a different one.
    #[inline]
    pub fn identity(&self) -> Identity {
        let subject = Subject {
            scenario: self.scenario.clone(),
            protocol: self.protocol.name.clone(),
            faults: self.protocol.fault_names(),
            bounds: RunBounds::Scenario(self.bounds.clone()),
        };
        Identity::new(&subject, self.only, self.symmetry)
    }
}

/// What a search must find.
#[derive(Clone, Debug)]
pub struct Expectation {
    /// The expected violations, each with the length of its shortest counterexample.
    pub violated: Vec<(Goal, usize)>,
    /// The only goal of the search, if it has one.
    pub only: Option<Goal>,
    /// The witnesses that must be reached.
    pub witnesses: Vec<Witness>,
}

impl Released for Expectation {
    type Open = today::Expectation;

    #[inline]
    fn to_open(&self) -> Self::Open {
        Self::Open {
            violated: open_pairs(&self.violated),
            only: self.only.to_open(),
            witnesses: self.witnesses.to_open(),
        }
    }

    #[inline]
    fn from_open(open: &Self::Open) -> Self {
        Self {
            violated: closed_pairs(&open.violated),
            only: released(&open.only),
            witnesses: released(&open.witnesses),
        }
    }
}

klog_terms::closed! {
    /// What a search checks, as its report names it.
    #[derive(Clone, Debug)]
    pub struct Subject for today::Subject {
        scenario: String,
        protocol: String,
        faults: Vec<String>,
        bounds: RunBounds,
    } else {
        added: Vec::new(),
        failures: None,
        wrong_disks: None,
        elections: klog_terms::Elections::USUAL,
    }
}

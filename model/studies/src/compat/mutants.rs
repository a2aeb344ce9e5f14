//! Mutation testing as the releases up to 0.2 had it.
//!
//! Its types are *closed*: they have exactly the released fields and variants. The macro `closed!`
//! defines their conversions to and from the *open* types in `today`, and converts the fields that
//! are marked `as open`. Each function forwards to `today`, with `to_open` or `all_open` on its
//! arguments and `released` on its result.
//!
//! A *mutant* is one of the protocol's rules with an argument or its result changed. A search
//! *kills* it by finding a difference that matters, and otherwise it is a *survivor*. A *goal* is a
//! property to violate, or a situation to reach.

use std::fmt;

pub use klog_protocol::compat::mutants::Mutant;

pub mod evaluate {
    use klog_terms::compat::witness::Witness;
    use klog_terms::compat::{Released as _, released};

    use super::Mutant;
    use crate::compat::search::{Goal, Limits};
    use crate::mutants::evaluate as today;
    pub use crate::mutants::evaluate::{LARGE, LEFT_OUT, SCENARIOS, STATES};

    klog_terms::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Kill for today::Kill {
            Broken(goal: Goal as open, steps: usize),
            Unseen(witness: Witness as open),
            Panicked(message: String, steps: usize),
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Outcome for today::Outcome {
            Noticed(scenario: &'static str, kill: Kill as open),
            Same,
            NeverAsked,
            Survives { differs: (&'static str, usize), cut: Vec<&'static str> },
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Verdict for today::Verdict {
            rule: &'static str,
            name: String,
            fate: Outcome as open,
        }
    }

    impl Verdict {
        #[inline]
        pub fn is_unexpected(&self) -> bool {
            self.to_open().is_unexpected()
        }
    }

    /// Searches these scenarios in order, until one of them kills the mutant.
    #[inline]
    pub fn evaluate(mutant: &Mutant, scenarios: &[&'static str], limits: &Limits) -> Verdict {
        // Only a goal that the release had may kill a mutant.
        released(&today::evaluate_by(&mutant.open, scenarios, limits, |goal| {
            Goal::closed(goal).is_some()
        }))
    }
}

impl fmt::Display for evaluate::Kill {
    #[inline]
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        klog_terms::compat::Released::to_open(self).fmt(f)
    }
}

/// The former names of the items in `evaluate`.
pub mod judge {
    pub use super::evaluate::{
        Kill as Notice, LARGE, LEFT_OUT, Outcome as Fate, SCENARIOS, STATES, Verdict,
        evaluate as judge,
    };
}

pub use klog_protocol::mutants::operators;

/// The former names of the items in `operators`.
pub mod ways {
    pub use super::operators::{
        Mutate as Ways, Selector as Turn, SmallLists as Listed, can_return as can_be,
        names_at as within,
    };
}

// This module is empty, but its path was released.
pub mod facts {}

pub mod page {
    use klog_terms::compat::all_open;

    use super::evaluate::Verdict;
    use crate::mutants::page as today;
    pub use summary as figures;

    #[inline]
    pub fn summary(verdicts: &[Verdict]) -> String {
        today::summary(&all_open(verdicts))
    }

    #[inline]
    pub fn human(verdicts: &[Verdict]) -> String {
        today::human(&all_open(verdicts))
    }

    #[inline]
    pub fn markdown(verdicts: &[Verdict]) -> String {
        today::markdown(&all_open(verdicts))
    }
}

pub mod survivors {
    pub use crate::mutants::survivors::{Assessment as Worth, *};

    /// How many rows the release had. Later rows are about rules that it does not have.
    const RELEASED_ROWS: usize = 37;

    pub const SURVIVORS: &[Row] = crate::mutants::survivors::SURVIVORS.split_at(RELEASED_ROWS).0;
}

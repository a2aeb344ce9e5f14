//! The mutants of the closed rules.

use std::fmt;

use super::rules::Rules;
use crate::open::studies::mutants as open;

#[derive(Clone, Debug)]
pub struct Mutant {
    pub rule: &'static str,
    pub name: String,
    open: open::Mutant,
}

impl Mutant {
    #[inline]
    pub fn all() -> Vec<Self> {
        let all = open::Mutant::all().into_iter();
        let closed = all.filter(|mutant| Rules::NAMES.contains(&mutant.rule));
        closed.map(|open| Self { rule: open.rule, name: open.name.clone(), open }).collect()
    }

    #[inline]
    pub fn rules(&self) -> Rules {
        Rules::mutated(self.open.rule, self.open.mutation)
    }

    #[inline]
    pub fn is_equivalent(&self) -> bool {
        self.open.is_equivalent()
    }

    #[deprecated(note = "renamed to `is_equivalent`")]
    #[inline]
    pub fn is_the_rule(&self) -> bool {
        self.is_equivalent()
    }
}

pub mod evaluate {
    use klog_trace::witness::Witness;
    use klog_trace::{Released as _, released};

    use super::Mutant;
    use crate::compat::search::{Goal, Limits};
    use crate::open::studies::mutants::evaluate as open;
    pub use crate::open::studies::mutants::evaluate::{LARGE, LEFT_OUT, SCENARIOS, STATES};

    klog_trace::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Kill for open::Kill {
            Broken(goal: Goal as open, steps: usize),
            Unseen(witness: Witness as open),
            Panicked(message: String, steps: usize),
        }
    }

    klog_trace::closed! {
        #[derive(Clone, Debug, PartialEq, Eq)]
        pub enum Outcome for open::Outcome {
            Noticed(scenario: &'static str, kill: Kill as open),
            Same,
            NeverAsked,
            Survives { differs: (&'static str, usize), cut: Vec<&'static str> },
        }
    }

    klog_trace::closed! {
        #[derive(Clone, Debug)]
        pub struct Verdict for open::Verdict {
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

    #[inline]
    pub fn evaluate(mutant: &Mutant, scenarios: &[&'static str], limits: &Limits) -> Verdict {
        released(&open::evaluate_by(&mutant.open, scenarios, limits, |goal| {
            Goal::closed(goal).is_some()
        }))
    }
}

impl fmt::Display for evaluate::Kill {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        klog_trace::Released::to_open(self).fmt(f)
    }
}

pub mod judge {
    pub use super::evaluate::{
        Kill as Notice, LARGE, LEFT_OUT, Outcome as Fate, SCENARIOS, STATES, Verdict,
        evaluate as judge,
    };
}

pub mod operators {
    use klog_trace::EpochStart;

    use crate::compat::rules::leader::{LeaderLog, epoch_end};
    use crate::open::protocol::rules::LeaderLog as Open;
    pub use crate::open::studies::mutants::operators::*;

    impl<'a> Mutate for LeaderLog<'a> {
        const COUNT: usize = Open::COUNT;

        fn names() -> Vec<String> {
            Open::names()
        }

        fn changed(self, mutation: usize) -> Self {
            let mut selector = Selector::new(mutation);
            let cache: &'a [EpochStart] = selector.change(self.cache);
            Self { cache, leo: selector.change(self.leo), ..self }
        }

        fn small() -> Vec<Self> {
            let closed = |log: Open<'a>| Self { cache: log.cache, leo: log.leo, epoch_end };
            Open::small().into_iter().map(closed).collect()
        }
    }
}

pub mod ways {
    pub use super::operators::{
        Mutate as Ways, Selector as Turn, SmallLists as Listed, can_return as can_be,
        names_at as within,
    };
}

pub mod facts {}

pub mod page {
    use klog_trace::all_open;

    use super::evaluate::Verdict;
    use crate::open::studies::mutants::page as open;
    pub use summary as figures;

    #[inline]
    pub fn summary(verdicts: &[Verdict]) -> String {
        open::summary(&all_open(verdicts))
    }

    #[inline]
    pub fn human(verdicts: &[Verdict]) -> String {
        open::human(&all_open(verdicts))
    }

    #[inline]
    pub fn markdown(verdicts: &[Verdict]) -> String {
        open::markdown(&all_open(verdicts))
    }
}

pub mod survivors {
    pub use crate::open::studies::mutants::survivors::{Assessment as Worth, *};

    /// The rows of the release. Later rows are about rules that it does not have.
    pub const SURVIVORS: &[Row] =
        crate::open::studies::mutants::survivors::SURVIVORS.split_at(37).0;
}

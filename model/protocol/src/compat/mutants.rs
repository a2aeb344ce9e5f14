//! The mutants of the closed rules.
//!
//! A *mutant* is a rule of the protocol with one small change to an argument or to its result. A
//! *closed* type is frozen as release 0.2 had it, so that programs written for that release still
//! compile. The *open* type of the same name can grow, and does the work. `today` is the module
//! with the open items.
//!
//! A type that implements `Mutate` numbers its mutations from 0. A struct has those of its fields,
//! one after the other, and a `Selector` applies the chosen one to the field that it belongs to.
//! `small` lists sample values, on which a mutant is compared with the correct rule.

use klog_terms::EpochStart;

use super::rules::Rules;
use super::rules::leader::{LeaderLog, epoch_end};
use crate::mutants as today;
use crate::mutants::operators::{Mutate, Selector};
use crate::rules::LeaderLog as Open;

#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Mutant {
    /// The rule's name in the closed `Rules`.
    pub rule: &'static str,
    /// The rule, the mutated value and the change, as in `joins/join.hw/zero`.
    pub name: String,
    #[doc(hidden)]
    pub open: today::Mutant,
}

impl Mutant {
    /// The mutants of the rules that the release had.
    #[inline]
    pub fn all() -> Vec<Self> {
        let all = today::Mutant::all().into_iter();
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

impl<'a> Mutate for LeaderLog<'a> {
    const COUNT: usize = Open::COUNT;

    #[inline]
    fn names() -> Vec<String> {
        Open::names()
    }

    #[inline]
    fn changed(self, mutation: usize) -> Self {
        let mut selector = Selector::new(mutation);
        let cache: &'a [EpochStart] = selector.change(self.cache);
        Self { cache, leo: selector.change(self.leo), ..self }
    }

    #[inline]
    fn small() -> Vec<Self> {
        let closed = |log: Open<'a>| Self { cache: log.cache, leo: log.leo, epoch_end };
        Open::small().into_iter().map(closed).collect()
    }
}

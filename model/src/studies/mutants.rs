//! Mutation testing of the specification: each rule with one argument, or its result, mutated.
//!
//! Mutants are generated from the list of rules by the [`operators`]. The suite should kill every
//! mutant that behaves differently from its rule ([`evaluate`]), or [`survivors`] says why not.

pub mod evaluate;
pub mod operators;
pub mod page;
pub mod survivors;

use crate::open::protocol::rules::Rules;

/// A rule with one mutation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Mutant {
    /// The rule's [alias](crate::open::protocol::rules::RuleInfo::alias).
    pub rule: &'static str,
    /// The rule, the mutated value and the operator, as in `joins/join.hw/zero` or
    /// `fence/result/none`. The mutant `readable/result/leo` returns the argument `leo`.
    pub name: String,
    pub(crate) mutation: usize,
    install: fn(&mut Rules, usize, Mode),
    equivalent: fn(usize) -> bool,
}

/// What is installed in place of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Mutant,
    /// The correct rule, which panics with [`DIFFERS`] if the mutant's result would differ.
    Probe,
}

/// The panic message with which `Mode::Probe` reports that a mutant and its rule disagree.
pub(crate) const DIFFERS: &str = "the mutant's result differs here";

impl Mutant {
    /// Every mutant of every rule, in the order of the list.
    #[inline]
    pub fn all() -> Vec<Self> {
        let rules = Rules::TABLE.iter().zip(Rules::mutations());
        rules.flat_map(|(rule, mutations)| mutations.mutants(rule.alias)).collect()
    }

    /// Returns the correct rules with this mutation applied.
    pub fn rules(&self) -> Rules {
        self.with(Mode::Mutant)
    }

    fn with(&self, mode: Mode) -> Rules {
        let mut rules = Rules::correct();
        (self.install)(&mut rules, self.mutation, mode);
        rules
    }

    /// Whether the mutant returns the same as the correct rule on every small input.
    pub fn is_equivalent(&self) -> bool {
        (self.equivalent)(self.mutation)
    }
}

/// The ways to mutate one rule. They are constant data, which is far cheaper to compile than code
/// that lists them for each rule.
pub(crate) struct Mutations {
    pub arguments: &'static [Argument],
    pub of_result: fn() -> Vec<String>,
    pub install: fn(&mut Rules, usize, Mode),
    pub equivalent: fn(usize) -> bool,
}

pub(crate) struct Argument {
    pub name: &'static str,
    pub can_be_result: fn() -> bool,
    pub mutations: fn() -> Vec<String>,
}

impl Mutations {
    /// Returns the rule's mutants, numbered in the order in which `mutants_of!` selects them.
    fn mutants(&self, rule: &'static str) -> Vec<Mutant> {
        let Self { arguments, of_result, install, equivalent } = *self;
        // `None` stands for an ill-typed mutation, which has a number but no mutant.
        let as_result = |argument: &Argument| {
            (argument.can_be_result)().then(|| format!("result/{}", argument.name))
        };
        let mut names: Vec<_> = arguments.iter().map(as_result).collect();
        let sites = arguments.iter().map(|argument| (argument.name, argument.mutations));
        for (site, mutations) in sites.chain([("result", of_result)]) {
            names.extend(mutations().iter().map(|mutation| Some(format!("{site}{mutation}"))));
        }
        let mutant = |(mutation, name): (usize, Option<String>)| {
            let name = format!("{rule}/{}", name?);
            Some(Mutant { rule, name, mutation, install, equivalent })
        };
        names.into_iter().enumerate().filter_map(mutant).collect()
    }
}

/// Generates the [`Mutations`] of one entry in the list of rules.
macro_rules! mutants_of {
    ($rule:ident: fn($($arg:ident: $kind:ty),*; $($more:ty),*) -> $result:ty = $correct:path) => {{
        use $crate::open::studies::mutants::operators::{Mutate, Selector, for_small};
        use $crate::open::studies::mutants::{DIFFERS, Mode, Mutations};

        #[inline]
        fn mutated(mutation: usize, $($arg: $kind),*) -> $result {
            let mut selector = Selector::new(mutation);
            $(if let Some(result) = selector.instead(&$arg) {
                return result;
            })*
            $(let $arg = selector.change($arg);)*
            selector.change($correct($($arg),*))
        }

        #[inline]
        fn install(rules: &mut Rules, mutation: usize, mode: Mode) {
            rules.$rule = Arc::new(move |$($arg,)* $(_: $more),*| {
                let result = mutated(mutation, $(Clone::clone(&$arg)),*);
                assert!(mode == Mode::Mutant || result == $correct($($arg),*), "{DIFFERS}");
                result
            });
        }

        #[inline]
        fn equivalent(mutation: usize) -> bool {
            for_small!([$($arg: $kind,)*] {
                let result = $correct($(Clone::clone(&$arg)),*);
                if mutated(mutation, $(Clone::clone(&$arg)),*) != result {
                    return false;
                }
            });
            true
        }

        Mutations {
            arguments: &[$($crate::open::studies::mutants::Argument {
                name: stringify!($arg),
                can_be_result:
                    $crate::open::studies::mutants::operators::can_return::<$kind, $result>,
                mutations: <$kind as Mutate>::names,
            }),*],
            of_result: <$result as Mutate>::names,
            install,
            equivalent,
        }
    }};
}

pub(crate) use mutants_of;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::evaluate::{ALSO_LEFT_OUT, LARGE, LEFT_OUT, SCENARIOS};
    use crate::open::search::scenario::{Scenario, Suite, scenarios};

    #[test]
    fn every_standard_scenario_is_run_or_explicitly_left_out() {
        let is_tried = |s: &Scenario| s.suite == Suite::Ci || s.name == LARGE;
        let suite = scenarios().into_iter().filter(is_tried).map(|s| s.name);
        let tried: BTreeSet<&str> =
            SCENARIOS.iter().chain(&LEFT_OUT).chain([&ALSO_LEFT_OUT]).copied().collect();
        assert_eq!(suite.collect::<BTreeSet<_>>(), tried);
    }
}

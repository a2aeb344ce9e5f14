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
pub struct Mutant {
    /// The rule's name.
    pub rule: &'static str,
    /// The rule, the mutated value and the operator, as in `joins/join.hw/zero` or
    /// `fence/result/none`. The mutant `readable/result/leo` returns the argument `leo`.
    pub name: String,
    mutation: usize,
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

pub(crate) const MAX_MUTATIONS: usize = 48;

impl Mutant {
    /// Every mutant of every rule, in the order of the list.
    #[inline]
    pub fn all() -> Vec<Self> {
        Rules::mutations().iter().flat_map(Mutations::mutants).collect()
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
    pub rule: &'static str,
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
    fn mutants(&self) -> Vec<Mutant> {
        let Self { rule, arguments, of_result, install, equivalent } = *self;
        // `None` stands for an ill-typed mutation, which has a number but no mutant.
        let as_result = |it: &Argument| (it.can_be_result)().then(|| format!("result/{}", it.name));
        let mut names: Vec<_> = arguments.iter().map(as_result).collect();
        let sites = arguments.iter().map(|it| (it.name, it.mutations));
        for (site, mutations) in sites.chain([("result", of_result)]) {
            names.extend(mutations().iter().map(|mutation| Some(format!("{site}{mutation}"))));
        }
        assert!(names.len() <= MAX_MUTATIONS, "{rule} has over {MAX_MUTATIONS} mutations");
        let mutant = |(mutation, name): (usize, Option<String>)| {
            let name = format!("{rule}/{}", name?);
            Some(Mutant { rule, name, mutation, install, equivalent })
        };
        names.into_iter().enumerate().filter_map(mutant).collect()
    }
}

/// Instantiates a const-generic function once for each mutation number. A rule is a plain `fn`
/// pointer, so it cannot capture that number as a closure would.
macro_rules! each_mutation {
    ($f:ident) => {
        each_mutation!($f 0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25
            26 27 28 29 30 31 32 33 34 35 36 37 38 39 40 41 42 43 44 45 46 47)
    };
    ($f:ident $($mutation:literal)*) => { [$($f::<$mutation>),*] };
}

/// Generates the [`Mutations`] of one entry in the list of rules.
macro_rules! mutants_of {
    ($rule:ident: fn($($arg:ident: $kind:ty),*) -> $result:ty = $correct:path) => {{
        use $crate::open::studies::mutants::operators::{Mutate, Selector, for_small};
        use $crate::open::studies::mutants::{DIFFERS, MAX_MUTATIONS, Mode, Mutations, each_mutation, first};

        // Never inlined, so that the rule's code is not duplicated for every mutant.
        #[inline(never)]
        fn original($($arg: $kind),*) -> $result {
            $correct($($arg),*)
        }

        #[inline(never)]
        fn mutated(mutation: usize, $($arg: $kind),*) -> $result {
            let mut selector = Selector::new(mutation);
            $(if let Some(result) = selector.instead(&$arg) {
                return result;
            })*
            $(let $arg = selector.change($arg);)*
            selector.change(original($($arg),*))
        }

        fn mutant<const MUTATION: usize>($($arg: $kind),*) -> $result {
            mutated(MUTATION, $($arg),*)
        }

        fn probe<const MUTATION: usize>($($arg: $kind),*) -> $result {
            compared(MUTATION, $($arg),*)
        }

        #[inline(never)]
        fn compared(mutation: usize, $($arg: $kind),*) -> $result {
            let result = original($(Clone::clone(&$arg)),*);
            assert!(mutated(mutation, $($arg),*) == result, "{DIFFERS}");
            result
        }

        #[inline]
        fn install(rules: &mut Rules, mutation: usize, mode: Mode) {
            const COUNT: usize =
                $(1 + <$kind as Mutate>::COUNT +)* <$result as Mutate>::COUNT;
            // `first` drops the unused instantiations from the tables, so that they are not
            // compiled.
            const TABLES: [[fn($($arg: $kind),*) -> $result; MAX_MUTATIONS]; 2] =
                [first(COUNT, each_mutation!(mutant)), first(COUNT, each_mutation!(probe))];
            let table = match mode {
                Mode::Mutant => &TABLES[0],
                Mode::Probe => &TABLES[1],
            };
            rules.$rule = table[mutation];
        }

        #[inline]
        fn equivalent(mutation: usize) -> bool {
            for_small!([$($arg: $kind,)*] {
                let result = original($(Clone::clone(&$arg)),*);
                if mutated(mutation, $(Clone::clone(&$arg)),*) != result {
                    return false;
                }
            });
            true
        }

        Mutations {
            rule: stringify!($rule),
            arguments: &[$($crate::open::studies::mutants::Argument {
                name: stringify!($arg),
                can_be_result: $crate::open::studies::mutants::operators::can_return::<$kind, $result>,
                mutations: <$kind as Mutate>::names,
            }),*],
            of_result: <$result as Mutate>::names,
            install,
            equivalent,
        }
    }};
}

/// Keeps the first `count` entries, and overwrites the rest with entry 0.
pub(crate) const fn first<T: Copy, const N: usize>(mut count: usize, mut table: [T; N]) -> [T; N] {
    while count < N {
        table[count] = table[0];
        count += 1;
    }
    table
}

pub(crate) use {each_mutation, mutants_of};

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

//! Each rule with one argument, or its result, mutated by one of the [`operators`].
//!
//! A search with such a mutant shows whether the scenarios and properties would notice the mistake.

pub mod operators;

use crate::rules::Rules;

/// A rule with one mutation.
#[derive(Clone, Debug)]
pub struct Mutant {
    /// The rule's [alias](crate::rules::RuleInfo::alias).
    pub rule: &'static str,
    /// The rule, the mutated value and the operator, as in `joins/join.hw/zero` or
    /// `fence/result/none`. The mutant `readable/result/leo` returns the argument `leo`.
    pub name: String,
    /// The number of this mutation among those of its rule; see [`Mutations::mutants`].
    pub(crate) mutation: usize,
    install: fn(&mut Rules, usize, Mode),
    equivalent: fn(usize) -> bool,
}

/// What is installed in place of a rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The mutated rule.
    Mutant,
    /// The correct rule, which panics with [`DIFFERS`] if the mutant's result would differ.
    Probe,
}

/// The panic message with which `Mode::Probe` reports that a mutant and its rule disagree.
pub const DIFFERS: &str = "the mutant's result differs here";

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

    /// The correct rules, with the mutation installed in this mode.
    pub fn with(&self, mode: Mode) -> Rules {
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
    /// Returns a name suffix, such as `/none`, for each mutation of the rule's result.
    pub result_suffixes: fn() -> Vec<String>,
    /// Replaces the rule by its mutation with this number.
    pub install: fn(&mut Rules, usize, Mode),
    /// Whether the mutation with this number changes no result on small inputs.
    pub equivalent: fn(usize) -> bool,
}

pub(crate) struct Argument {
    pub name: &'static str,
    /// Whether the argument's type allows the rule to return it.
    pub can_be_result: fn() -> bool,
    /// Returns a name suffix, such as `.hw/zero`, for each mutation of the argument.
    pub suffixes: fn() -> Vec<String>,
}

impl Mutations {
    /// Returns the rule's mutants.
    ///
    /// A mutant is installed by its number alone. The function `mutated` in `mutants_of!` counts
    /// through the mutations until it reaches that number, so the names here must have its order:
    ///
    /// 1. for each argument, returning it as the result;
    /// 2. for each argument, all of its mutations;
    /// 3. the mutations of the result.
    fn mutants(&self, rule: &'static str) -> Vec<Mutant> {
        let Self { arguments, result_suffixes, install, equivalent } = *self;

        // `None` stands for an ill-typed mutation, which has a number but no mutant.
        let as_result = |argument: &Argument| {
            (argument.can_be_result)().then(|| format!("result/{}", argument.name))
        };
        let mut names: Vec<_> = arguments.iter().map(as_result).collect();
        for argument in arguments {
            for suffix in (argument.suffixes)() {
                names.push(Some(format!("{}{suffix}", argument.name)));
            }
        }
        for suffix in result_suffixes() {
            names.push(Some(format!("result{suffix}")));
        }

        let mutant = |(number, name): (usize, Option<String>)| {
            let name = format!("{rule}/{}", name?);
            Some(Mutant { rule, name, mutation: number, install, equivalent })
        };
        names.into_iter().enumerate().filter_map(mutant).collect()
    }
}

/// Generates the [`Mutations`] of one entry in the list of rules. For the entry
///
/// ```text
/// may_delete: fn(to: u8, hw: u8; BrokerFacts) -> bool = leader::may_delete
/// ```
///
/// the central function is:
///
/// ```text
/// fn mutated(mutation: usize, to: u8, hw: u8) -> bool {
///     let mut selector = Selector::new(mutation);
///     if let Some(result) = selector.instead(&to) { return result; }
///     if let Some(result) = selector.instead(&hw) { return result; }
///     let to = selector.change(to);
///     let hw = selector.change(hw);
///     selector.change(leader::may_delete(to, hw))
/// }
/// ```
///
/// `install` puts that function in the place of `rules.may_delete`, and ignores the arguments whose
/// types follow the semicolon. `equivalent` compares it with the correct function, in nested loops
/// over a few small values of each argument.
macro_rules! mutants_of {
    ($rule:ident: fn($($arg:ident: $kind:ty),*; $($more:ty),*) -> $result:ty = $correct:path) => {{
        use $crate::mutants::operators::{Mutate, Selector, for_small};
        use $crate::mutants::{DIFFERS, Mode, Mutations};

        #[inline]
        fn mutated(mutation: usize, $($arg: $kind),*) -> $result {
            // Each call of the selector counts off some mutations, and applies the selected one if
            // it is among them. `Mutations::mutants` lists the names in the order of these calls.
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
            arguments: &[$($crate::mutants::Argument {
                name: stringify!($arg),
                can_be_result:
                    $crate::mutants::operators::can_return::<$kind, $result>,
                suffixes: <$kind as Mutate>::names,
            }),*],
            result_suffixes: <$result as Mutate>::names,
            install,
            equivalent,
        }
    }};
}

pub(crate) use mutants_of;

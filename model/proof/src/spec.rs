//! The specification under a given set of rules: its symbols, steps, invariant and theorems.

use std::collections::BTreeSet;

use crate::line::Line;
use crate::read;
use crate::term::{Op, Sort, SymbolId, Term, Variable};

const SOURCES: [(&str, &str); 5] = [
    ("state.spec", include_str!("../spec/state.spec")),
    ("controller.spec", include_str!("../spec/controller.spec")),
    ("broker.spec", include_str!("../spec/broker.spec")),
    ("starts.spec", include_str!("../spec/starts.spec")),
    ("invariant.spec", include_str!("../spec/invariant.spec")),
];

#[derive(Clone, Debug, Default)]
pub struct Spec {
    pub(crate) symbols: Vec<Symbol>,
    pub(crate) axioms: Vec<Term>,
    /// The step that gives every state symbol its initial value.
    pub(crate) start: Step,
    pub steps: Vec<Step>,
    pub clauses: Vec<Claim>,
    pub theorems: Vec<Claim>,
    /// The name and description of each assumption.
    pub assumptions: Vec<(&'static str, String)>,
    /// The rules that the specification calls.
    pub rules: BTreeSet<&'static str>,
}

/// A constant or a function of the specification's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Symbol {
    pub name: &'static str,
    pub kind: Kind,
    /// The sorts of the arguments.
    pub domain: Vec<Sort>,
    /// The sort of the result.
    pub sort: Sort,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A constant, which no step changes.
    Fixed,
    /// A field of a message.
    Field,
    State,
    /// A history variable. The proof may read it, but the protocol may not.
    Ghost,
    /// A parameter of a step, whose value is chosen nondeterministically.
    Choice,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Step {
    pub name: &'static str,
    pub sentence: String,
    pub(crate) guards: Vec<Guard>,
    /// The assertions that must hold whenever the step is enabled.
    pub(crate) checks: Vec<Claim>,
    /// The assignments. All read the state before the step, and a later one overrides an earlier
    /// one.
    pub(crate) updates: Vec<Update>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Guard {
    pub name: &'static str,
    /// Whether the guard is an assumption of the proof, and not a part of the protocol.
    pub is_assumed: bool,
    pub term: Term,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Update {
    pub symbol: SymbolId,
    /// The arguments at which the symbol is assigned.
    pub at: Vec<Place>,
    pub value: Term,
}

/// Selects, for one argument of a symbol, whether an update applies to every value or to only one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    Each(Variable),
    Only(Term),
}

/// A statement to prove: a clause of the invariant, a theorem, or an assertion in a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claim {
    pub name: &'static str,
    pub sentence: String,
    pub(crate) term: Term,
    /// The clauses and theorems that the solver is given as hypotheses in its first attempt.
    pub(crate) uses: Vec<&'static str>,
}

impl Spec {
    /// Parses the specification with these rules. If a rule is given several times, the last one is
    /// used. Fails if a rule cannot be translated. The result covers the protocol both with and
    /// without epoch starts.
    pub fn new(lines: &[Line]) -> Result<Self, String> {
        read::read(&SOURCES, lines)
    }

    /// Like [`Self::new`], but only for the plain ISR protocol. It has none of the steps, claims
    /// and assumptions that concern epoch starts.
    pub fn plain(lines: &[Line]) -> Result<Self, String> {
        let mut sources = SOURCES.to_vec();
        sources.insert(1, ("the plain protocol", "define records_starts = false\n"));
        let mut spec = read::read(&sources, lines)?;

        // Without epoch starts, a claim about them simplifies to `true`.
        for claims in [&mut spec.clauses, &mut spec.theorems] {
            claims.retain(|claim| claim.term != Term::truth(true));
        }
        spec.assumptions.retain(|(name, _)| *name != "starts-suffice");
        Ok(spec)
    }

    /// Returns the steps without those that the rules switch off.
    pub fn possible_steps(&self) -> impl Iterator<Item = &Step> {
        let is_false = |guard: &Guard| guard.term == Term::truth(false);
        self.steps.iter().filter(move |step| !step.guards.iter().any(is_false))
    }

    /// Whether another claim names this theorem or assertion in its `uses`.
    pub(crate) fn is_lemma(&self, claim: &Claim) -> bool {
        let checks = self.steps.iter().flat_map(|step| &step.checks);
        let mut users = self.clauses.iter().chain(&self.theorems).chain(checks);
        users.any(|user| user.uses.contains(&claim.name))
    }

    /// Looks up a symbol by name, ignoring the parameters of steps.
    pub(crate) fn symbol(&self, name: &str) -> Option<SymbolId> {
        self.symbols.iter().position(|symbol| symbol.name == name && symbol.kind != Kind::Choice)
    }

    /// Looks up a parameter of a step by name.
    pub(crate) fn choice(&self, name: &str) -> Option<SymbolId> {
        self.symbols.iter().position(|symbol| symbol.name == name && symbol.kind == Kind::Choice)
    }

    /// The relation that says which messages of this sort are in flight.
    pub(crate) fn network(&self, sort: Sort) -> Option<SymbolId> {
        if !sort.is_message() {
            return None;
        }
        self.symbols.iter().position(|symbol| symbol.kind == Kind::State && symbol.domain == [sort])
    }

    pub(crate) fn reads_ghost(&self, term: &Term) -> bool {
        term.contains(&|op| matches!(op, Op::Apply(id) if self.symbols[id].kind == Kind::Ghost))
    }
}

impl Step {
    pub(crate) fn changes(&self, symbol: SymbolId) -> bool {
        self.updates.iter().any(|update| update.symbol == symbol)
    }
}

impl Update {
    /// Returns the terms that the update evaluates: its single arguments, and the new value.
    pub fn terms(&self) -> impl Iterator<Item = &Term> {
        let arguments = self.at.iter().filter_map(|place| match place {
            Place::Only(term) => Some(term),
            Place::Each(_) => None,
        });
        arguments.chain([&self.value])
    }
}

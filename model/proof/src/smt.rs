//! Writes a solver query in SMT-LIB, and checks that it is decidable.
//!
//! The script defines the new value of each symbol that a step changes as `next.SYMBOL`. The
//! parameters of the step, its *choices*, are named `the.NAME`.

use std::collections::BTreeSet;
use std::fmt;

use crate::spec::{Kind, Place, Spec, Step, Update};
use crate::term::{FREE, Op, Sort, SymbolId, Term, Variable};

/// A formula, with the name that the script shows in a comment beside it.
pub struct NamedTerm<'a> {
    pub name: &'a str,
    pub term: &'a Term,
}

/// A query that asks whether the goal can be false although all hypotheses hold.
pub struct Query<'a> {
    pub spec: &'a Spec,
    pub hypotheses: Vec<NamedTerm<'a>>,
    pub goal: NamedTerm<'a>,
    /// If a step is given, the goal must hold in the state after that step.
    pub after: Option<&'a Step>,
}

impl fmt::Display for Query<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "(set-logic UFLIA)")?;
        for (sort, _) in Sort::QUANTIFIED {
            writeln!(f, "(declare-sort {sort:?} 0)")?;
        }
        // Leader epochs and partition epochs are ordered through their numbers.
        for sort in [Sort::Epoch, Sort::Version] {
            writeln!(f, "(declare-fun {sort:?}.number ({sort:?}) Int)")?;
        }

        for free in FREE {
            writeln!(f, "(declare-const {} {:?})", variable_name(free), free.sort)?;
        }
        for id in self.symbols() {
            let symbol = &self.spec.symbols[id];
            let name = self.symbol_name(id, None);
            let domain = spaced(symbol.domain.iter().map(|sort| format!("{sort:?}")));
            writeln!(f, "(declare-fun {name} ({domain}) {:?})", symbol.sort)?;
        }

        for NamedTerm { name, term } in &self.hypotheses {
            writeln!(f, "(assert {}) ; {name}", self.text(term, None))?;
        }

        let updated: BTreeSet<_> = self.updates().map(|update| update.symbol).collect();
        for id in updated {
            writeln!(f, "{}", self.next_value(id))?;
        }

        let goal = self.text(self.goal.term, self.after);
        writeln!(f, "(assert (not {goal})) ; goal: {}\n(check-sat)", self.goal.name)
    }
}

impl Query<'_> {
    /// Returns the step's updates that the goal depends on.
    pub fn updates(&self) -> impl Iterator<Item = &Update> {
        let updates = self.after.iter().flat_map(|step| &step.updates);
        updates.filter(|update| self.goal.term.contains(&|op| op == Op::Apply(update.symbol)))
    }

    /// Returns the symbols that the query reads.
    fn symbols(&self) -> BTreeSet<SymbolId> {
        let mut found = BTreeSet::new();
        for formula in self.hypotheses.iter().chain([&self.goal]) {
            formula.term.add_symbols(&mut found);
        }
        for term in self.updates().flat_map(Update::terms) {
            term.add_symbols(&mut found);
        }
        found
    }

    /// Returns the script's name for a symbol in the current state, or in the state after a step.
    fn symbol_name(&self, id: SymbolId, after: Option<&Step>) -> String {
        let symbol = &self.spec.symbols[id];
        match symbol.kind {
            Kind::Choice => format!("the.{}", symbol.name),
            _ if after.is_some_and(|step| step.changes(id)) => format!("next.{}", symbol.name),
            _ => symbol.name.to_owned(),
        }
    }

    /// Defines `next.SYMBOL`, the symbol's value after the step. Its parameters are `a0`, `a1` and
    /// so on.
    fn next_value(&self, id: SymbolId) -> String {
        let symbol = &self.spec.symbols[id];

        // Begin with the old value. Each update wraps what is there, so a later one takes priority.
        let arguments = (0..symbol.domain.len()).map(|index| format!("a{index}"));
        let mut value = call(symbol.name, arguments);
        for update in self.updates().filter(|update| update.symbol == id) {
            value = self.overridden(&value, update);
        }

        let sorts = symbol.domain.iter().enumerate();
        let parameters = spaced(sorts.map(|(index, sort)| format!("(a{index} {sort:?})")));
        format!("(define-fun next.{} ({parameters}) {:?} {value})", symbol.name, symbol.sort)
    }

    /// Writes a term that is the update's value where the update applies, and `old` elsewhere.
    fn overridden(&self, old: &str, update: &Update) -> String {
        let mut new = self.text(&update.value, None);
        let mut tests = Vec::new();
        for (index, place) in update.at.iter().enumerate() {
            match place {
                Place::Each(variable) => {
                    new = format!("(let (({} a{index})) {new})", variable_name(*variable));
                }
                Place::Only(term) => tests.push(format!("(= a{index} {})", self.text(term, None))),
            }
        }

        match &tests[..] {
            [] => new,
            [test] => format!("(ite {test} {new} {old})"),
            _ => format!("(ite (and {}) {new} {old})", tests.join(" ")),
        }
    }

    /// Writes a term that reads the current state, or the state after a step.
    fn text(&self, term: &Term, after: Option<&Step>) -> String {
        let function = match term.op {
            Op::Literal(value) if term.sort == Sort::Bool => &(value == 1).to_string(),
            // SMT-LIB has no negative literals.
            Op::Literal(value) if value < 0 => &format!("(- {})", -value),
            Op::Literal(value) => &value.to_string(),
            Op::Variable(variable) => &variable_name(variable),
            Op::Apply(id) => &self.symbol_name(id, after),
            Op::Number => &format!("{:?}.number", term.args[0].sort),
            Op::Not => "not",
            Op::And => "and",
            Op::If => "ite",
            Op::Equal => "=",
            Op::AtMost => "<=",
            Op::Add => "+",
            Op::Subtract => "-",
            Op::All(_) => return self.quantified_text(term, after),
        };
        call(function, term.args.iter().map(|arg| self.text(arg, after)))
    }

    /// Writes directly nested quantifiers as one `forall`.
    fn quantified_text(&self, term: &Term, after: Option<&Step>) -> String {
        let mut body = term;
        let mut bound = Vec::new();
        while let Op::All(variable) = body.op {
            bound.push(format!("({} {:?})", variable_name(variable), variable.sort));
            body = &body.args[0];
        }
        format!("(forall ({}) {})", bound.join(" "), self.text(body, after))
    }

    /// Whether the query's graph of sorts is acyclic. The graph has an edge from each argument sort
    /// of a function to its result sort, and from the sort of each ∀ to the sort of each ∃ inside
    /// it. No variable is an integer, so a query with an acyclic graph has finitely many ground
    /// instances, and is decidable.
    pub fn is_stratified(&self) -> bool {
        let mut edges = Edges::new();
        for id in self.symbols() {
            let symbol = &self.spec.symbols[id];
            edges.extend(symbol.domain.iter().map(|from| (*from, symbol.sort)));
        }
        for hypothesis in &self.hypotheses {
            add_alternations(hypothesis.term, true, &[], &mut edges);
        }
        // The query asserts the negation of the goal.
        add_alternations(self.goal.term, false, &[], &mut edges);

        // Each round removes the edges that end in a sink. Only a cycle can outlast all rounds.
        for _ in 0..=Sort::QUANTIFIED.len() {
            let sources: Vec<Sort> = edges.iter().map(|(from, _)| *from).collect();
            edges.retain(|(_, to)| sources.contains(to));
        }
        edges.is_empty()
    }
}

type Edges = BTreeSet<(Sort, Sort)>;

/// Adds an edge from the sort of each ∀ to the sort of each ∃ inside it. `is_positive` is false
/// under an odd number of negations, where a ∀ acts as an ∃. `universals` holds the sorts of the ∀s
/// around `term`.
fn add_alternations(term: &Term, is_positive: bool, universals: &[Sort], edges: &mut Edges) {
    let mut universals = universals.to_vec();
    let polarities: &[bool] = match term.op {
        Op::All(variable) if is_positive => {
            universals.push(variable.sort);
            &[true]
        }
        Op::All(variable) => {
            edges.extend(universals.iter().map(|from| (*from, variable.sort)));
            &[false]
        }
        Op::And => &[is_positive],
        Op::Not => &[!is_positive],
        // An operand of `=` or `if` can count both ways.
        _ => &[true, false],
    };

    for arg in term.args.iter().filter(|arg| arg.has_quantifier()) {
        for &polarity in polarities {
            add_alternations(arg, polarity, &universals, edges);
        }
    }
}

fn variable_name(variable: Variable) -> String {
    format!("{:?}{}", variable.sort, variable.level).to_lowercase()
}

/// Writes `(function arg ...)`. A constant has no parentheses.
fn call(function: &str, args: impl ExactSizeIterator<Item = String>) -> String {
    if args.len() == 0 { function.to_owned() } else { format!("({function} {})", spaced(args)) }
}

fn spaced(words: impl Iterator<Item = String>) -> String {
    words.collect::<Vec<_>>().join(" ")
}

//! Writes a solver query in SMT-LIB, and checks that it is decidable.

use std::collections::BTreeSet;
use std::fmt;

use crate::spec::{Kind, Place, Spec, Step, Update};
use crate::term::{FREE, Op, Sort, SymbolId, Term, Variable};

/// A query that asks whether the goal can be false although all hypotheses hold.
pub struct Query<'a> {
    pub spec: &'a Spec,
    pub hypotheses: Vec<(&'a str, &'a Term)>,
    pub goal: (&'a str, &'a Term),
    /// If a step is given, the goal must hold in the state after that step.
    pub after: Option<&'a Step>,
}

impl fmt::Display for Query<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "(set-logic UFLIA)")?;
        for (sort, _) in Sort::QUANTIFIED {
            writeln!(f, "(declare-sort {sort:?} 0)")?;
        }
        for sort in [Sort::Epoch, Sort::Version] {
            writeln!(f, "(declare-fun {sort:?}.number ({sort:?}) Int)")?;
        }
        for it in FREE {
            writeln!(f, "(declare-const {} {:?})", variable(it), it.sort)?;
        }
        for id in self.symbols() {
            let symbol = &self.spec.symbols[id];
            let domain = spaced(symbol.domain.iter().map(|it| format!("{it:?}")));
            writeln!(f, "(declare-fun {} ({domain}) {:?})", self.name(id, None), symbol.sort)?;
        }
        for (name, term) in &self.hypotheses {
            writeln!(f, "(assert {}) ; {name}", self.text(term, None))?;
        }
        for id in self.updates().map(|it| it.symbol).collect::<BTreeSet<_>>() {
            writeln!(f, "{}", self.next_value(id))?;
        }
        let (name, goal) = self.goal;
        writeln!(f, "(assert (not {})) ; goal: {name}\n(check-sat)", self.text(goal, self.after))
    }
}

impl Query<'_> {
    /// Returns the step's updates that the goal depends on.
    pub fn updates(&self) -> impl Iterator<Item = &Update> {
        let all = self.after.iter().flat_map(|step| &step.updates);
        all.filter(|it| self.goal.1.contains(&|op| op == Op::Apply(it.symbol)))
    }

    fn symbols(&self) -> BTreeSet<SymbolId> {
        let mut found = BTreeSet::new();
        let claims = self.hypotheses.iter().chain([&self.goal]).map(|it| it.1);
        let terms = claims.chain(self.updates().flat_map(Update::terms));
        terms.for_each(|it| it.add_symbols(&mut found));
        found
    }

    fn name(&self, id: SymbolId, after: Option<&Step>) -> String {
        let symbol = &self.spec.symbols[id];
        match symbol.kind {
            Kind::Choice => format!("the.{}", symbol.name),
            _ if after.is_some_and(|step| step.changes(id)) => format!("next.{}", symbol.name),
            _ => symbol.name.to_owned(),
        }
    }

    fn next_value(&self, id: SymbolId) -> String {
        let symbol = &self.spec.symbols[id];
        let mut value = call(symbol.name, (0..symbol.domain.len()).map(|at| format!("a{at}")));
        for update in self.updates().filter(|it| it.symbol == id) {
            let (mut new, mut tests) = (self.text(&update.value, None), Vec::new());
            for (at, place) in update.at.iter().enumerate() {
                match place {
                    Place::Each(it) => new = format!("(let (({} a{at})) {new})", variable(*it)),
                    Place::Only(it) => tests.push(format!("(= a{at} {})", self.text(it, None))),
                }
            }
            value = match &tests[..] {
                [] => new,
                [test] => format!("(ite {test} {new} {value})"),
                _ => format!("(ite (and {}) {new} {value})", tests.join(" ")),
            };
        }
        let sorts = symbol.domain.iter().enumerate().map(|(at, sort)| format!("(a{at} {sort:?})"));
        format!("(define-fun next.{} ({}) {:?} {value})", symbol.name, spaced(sorts), symbol.sort)
    }

    fn text(&self, term: &Term, after: Option<&Step>) -> String {
        let function = match term.op {
            Op::Literal(value) if term.sort == Sort::Bool => &(value == 1).to_string(),
            Op::Literal(value) if value < 0 => &format!("(- {})", -value),
            Op::Literal(value) => &value.to_string(),
            Op::Variable(it) => &variable(it),
            Op::Apply(id) => &self.name(id, after),
            Op::Number => &format!("{:?}.number", term.args[0].sort),
            Op::Not => "not",
            Op::And => "and",
            Op::If => "ite",
            Op::Equal => "=",
            Op::AtMost => "<=",
            Op::Add => "+",
            Op::Subtract => "-",
            Op::All(_) => {
                let (mut body, mut bound) = (term, Vec::new());
                while let Op::All(it) = body.op {
                    bound.push(format!("({} {:?})", variable(it), it.sort));
                    body = &body.args[0];
                }
                return format!("(forall ({}) {})", bound.join(" "), self.text(body, after));
            }
        };
        call(function, term.args.iter().map(|it| self.text(it, after)))
    }

    /// Whether the query's graph of sorts is acyclic. The graph has an edge from each argument sort
    /// of a function to its result sort, and from the sort of each ∀ to the sort of each ∃ inside
    /// it. No variable is an integer, so a query with an acyclic graph has finitely many ground
    /// instances, and is decidable.
    pub fn is_stratified(&self) -> bool {
        let symbols = self.symbols().into_iter().map(|id| &self.spec.symbols[id]);
        let mut edges: Edges =
            symbols.flat_map(|it| it.domain.iter().map(|from| (*from, it.sort))).collect();
        self.hypotheses.iter().for_each(|it| alternations(it.1, true, &[], &mut edges));
        alternations(self.goal.1, false, &[], &mut edges);
        for _ in 0..=Sort::QUANTIFIED.len() {
            let sources: Vec<Sort> = edges.iter().map(|it| it.0).collect();
            edges.retain(|it| sources.contains(&it.1));
        }
        edges.is_empty()
    }
}

type Edges = BTreeSet<(Sort, Sort)>;

fn alternations(term: &Term, is_asserted: bool, universals: &[Sort], edges: &mut Edges) {
    let mut universals = universals.to_vec();
    let signs: &[bool] = match term.op {
        Op::All(it) if is_asserted => {
            universals.push(it.sort);
            &[true]
        }
        Op::All(it) => {
            edges.extend(universals.iter().map(|from| (*from, it.sort)));
            &[false]
        }
        Op::And => &[is_asserted],
        Op::Not => &[!is_asserted],
        _ => &[true, false],
    };
    for arg in term.args.iter().filter(|it| it.contains(&|op| matches!(op, Op::All(_)))) {
        for sign in signs {
            alternations(arg, *sign, &universals, edges);
        }
    }
}

fn variable(it: Variable) -> String {
    format!("{:?}{}", it.sort, it.level).to_lowercase()
}

fn call(function: &str, args: impl ExactSizeIterator<Item = String>) -> String {
    if args.len() == 0 { function.to_owned() } else { format!("({function} {})", spaced(args)) }
}

fn spaced(all: impl Iterator<Item = String>) -> String {
    all.collect::<Vec<_>>().join(" ")
}

//! Parses the declarations and steps of the specification.
//!
//! A definition is stored as its position in the text, and is parsed again wherever it is used.
//!
//! A declaration begins in the first column with a keyword. `fixed`, `field`, `state` and `ghost`
//! declare constants, fields of messages, state variables and history variables. `define` and
//! `action` are macros, for an expression and for statements. A `step` is a guarded transition, a
//! `check` is an assertion within a step, and a `clause` is one conjunct of the invariant.

mod expression;
mod tokens;

use std::collections::BTreeMap;
use std::mem::replace;
use std::rc::Rc;

use crate::line::{Line, Value};
use crate::spec::{Claim, Guard, Kind, Place, Spec, Step, Symbol, Update};
use crate::term::{FREE, Sort, SymbolId, Term, Variable};
use tokens::Token;

type Parsed<T> = Result<T, String>;

/// The local names, oldest first. A later one shadows an earlier one.
type Scope = Vec<(&'static str, Rc<Meaning>)>;

/// What a name stands for.
enum Meaning {
    Value(Value),
    Symbol(SymbolId),
    Definition {
        /// The index of the token after the definition's name.
        start: usize,
        /// The names that are in scope there.
        scope: Scope,
    },
}

/// The keywords that begin a statement of a step or an action.
const STATEMENTS: [&str; 7] = ["choose", "let", "require", "assume", "check", "set", "do"];

struct Reader<'a> {
    tokens: Vec<Token>,
    /// The index of the next token.
    position: usize,
    /// The rules that the specification may call.
    lines: &'a [Line],
    spec: Spec,
    globals: BTreeMap<&'static str, Rc<Meaning>>,
    /// For each action, the index of the token after its name.
    actions: BTreeMap<&'static str, usize>,
    scope: Scope,
    /// The variables that are bound at this position, outermost first.
    bound: Vec<Variable>,
    /// The condition under which all rules called by the current declaration return valid results.
    validity: Term,
}

/// Parses the sources, each of which is a file's name and its text, as one specification.
pub fn read(sources: &[(&'static str, &'static str)], lines: &[Line]) -> Parsed<Spec> {
    let free = FREE.map(|variable| Rc::new(Meaning::Value(Term::variable(variable).into())));
    let mut reader = Reader {
        tokens: tokens::split(sources),
        position: 0,
        lines,
        spec: Spec::default(),
        globals: ["E", "X"].into_iter().zip(free).collect(),
        actions: BTreeMap::new(),
        scope: Vec::new(),
        bound: Vec::new(),
        validity: Term::truth(true),
    };
    reader.spec.start.name = "start";

    while !reader.peek().is_empty() {
        reader.declaration()?;
        reader.ensure(reader.ends_declaration(), "expected the next declaration")?;
    }
    Ok(reader.spec)
}

impl Reader<'_> {
    fn declaration(&mut self) -> Parsed<()> {
        self.scope.clear();
        self.bound.clear();

        let keyword = self.next();
        if keyword == "axiom" {
            let axiom = self.condition()?;
            self.spec.axioms.push(axiom);
            return Ok(());
        }

        let name = self.next();
        match keyword {
            "fixed" => {
                let constant = self.signature(name, Kind::Fixed)?;
                self.declare(constant);
            }
            "field" => {
                let field = self.signature(name, Kind::Field)?;
                self.declare(field);
            }
            "state" => self.state(name, Kind::State)?,
            "ghost" => self.state(name, Kind::Ghost)?,
            // A macro is only located here, and parsed where it is used.
            "define" => {
                let definition = Meaning::Definition { start: self.position, scope: Vec::new() };
                self.globals.insert(name, Rc::new(definition));
                self.skip_to(&[]);
            }
            "action" => {
                self.actions.insert(name, self.position);
                self.skip_to(&[]);
            }
            "assumption" => {
                let sentence = self.sentence()?;
                self.spec.assumptions.push((name, sentence));
            }
            "step" => {
                let step = self.step(name)?;
                self.spec.steps.push(step);
            }
            "clause" => {
                let clause = self.claim(name)?;
                self.spec.clauses.push(clause);
            }
            "theorem" => {
                let mut theorem = self.claim(name)?;
                // A theorem may call rules, which a user can replace. So it also claims that each
                // of them returns a value in its allowed range.
                theorem.term = theorem.term.and(self.take_validity());
                self.spec.theorems.push(theorem);
            }
            _ => return Err(self.error("expected a declaration")),
        }
        Ok(())
    }

    /// Returns the condition under which the rules called so far are valid, and resets it.
    fn take_validity(&mut self) -> Term {
        replace(&mut self.validity, Term::truth(true))
    }

    fn declare(&mut self, symbol: Symbol) {
        let id = self.spec.symbols.len();
        self.globals.insert(symbol.name, Rc::new(Meaning::Symbol(id)));
        self.spec.symbols.push(symbol);
    }

    /// Parses `(Sort, ...): Sort`. Without a result sort, the name's first letter gives it.
    fn signature(&mut self, name: &'static str, kind: Kind) -> Parsed<Symbol> {
        let domain = self.arguments(Self::sort)?;
        let sort = if self.accept(":") { self.sort()? } else { self.sort_of(name)? };
        Ok(Symbol { name, kind, domain, sort })
    }

    /// Parses `(variable, ...) = initial value`. Declares the symbol, and makes the start step
    /// assign that value.
    fn state(&mut self, name: &'static str, kind: Kind) -> Parsed<()> {
        let variables = self.arguments(Self::bind)?;
        self.expect("=")?;
        let symbol = self.spec.symbols.len();
        let value = self.term()?;

        let domain = variables.iter().map(|variable| variable.sort).collect();
        self.declare(Symbol { name, kind, domain, sort: value.sort });

        let at = variables.into_iter().map(Place::Each).collect();
        self.spec.start.updates.push(Update { symbol, at, value });
        Ok(())
    }

    /// Parses `"sentence" condition`, which `uses name, ...` may follow.
    fn claim(&mut self, name: &'static str) -> Parsed<Claim> {
        let sentence = self.sentence()?;
        let term = self.condition()?;
        let uses =
            if self.accept("uses") { self.list(|reader| Ok(reader.next()))? } else { Vec::new() };
        Ok(Claim { name, sentence, term, uses })
    }

    fn step(&mut self, name: &'static str) -> Parsed<Step> {
        let mut step = Step { name, sentence: self.sentence()?, ..Step::default() };
        self.statements(&mut step)?;

        // A user can replace a rule, so the validity of its results has to be proved too.
        let validity = self.take_validity();
        if validity != Term::truth(true) {
            let sentence = "Each rule gives one of the values that `check list rules` allows it.";
            step.checks.push(Claim {
                name: "valid-results",
                sentence: sentence.to_owned(),
                term: validity,
                uses: Vec::new(),
            });
        }
        Ok(step)
    }

    /// Parses statements up to the next declaration, and adds them to the step.
    fn statements(&mut self, step: &mut Step) -> Parsed<()> {
        while !self.ends_declaration() {
            match self.next() {
                "choose" => {
                    self.list(Self::choice)?;
                }
                "let" => {
                    let name = self.next();
                    let scope = self.scope.clone();
                    self.define(name, Meaning::Definition { start: self.position, scope });
                    self.skip_to(&STATEMENTS);
                }
                keyword @ ("require" | "assume") => {
                    let is_assumed = keyword == "assume";
                    step.guards.push(self.guard(is_assumed)?);
                }
                "check" => {
                    let name = self.next();
                    step.checks.push(self.claim(name)?);
                }
                "set" => step.updates.push(self.nested(Self::update)?),
                "do" => self.action(step)?,
                _ => return Err(self.error("expected a statement")),
            }
        }
        Ok(())
    }

    /// Parses a parameter of a step. All steps that choose the same name share one symbol.
    fn choice(&mut self) -> Parsed<()> {
        let name = self.next();
        let symbol = self.signature(name, Kind::Choice)?;
        let id = self.spec.choice(name).unwrap_or_else(|| {
            self.spec.symbols.push(symbol.clone());
            self.spec.symbols.len() - 1
        });

        let is_chosen = self
            .scope
            .iter()
            .any(|(_, meaning)| matches!(**meaning, Meaning::Symbol(chosen) if chosen == id));
        self.ensure(!is_chosen, "the step has chosen this already")?;

        self.define(name, Meaning::Symbol(id));
        self.ensure(self.spec.symbols[id] == symbol, "another step gives this name other sorts")
    }

    /// Parses `name: condition`.
    fn guard(&mut self, is_assumed: bool) -> Parsed<Guard> {
        let name = self.next();
        self.expect(":")?;
        let term = self.condition()?;

        if is_assumed {
            let is_declared = self.spec.assumptions.iter().any(|(declared, _)| *declared == name);
            self.ensure(is_declared, "declare this assumption")?;
        } else {
            self.ensure(!self.spec.reads_ghost(&term), "only an assumption may read a ghost")?;
        }
        Ok(Guard { name, is_assumed, term })
    }

    /// Parses `symbol(place, ...) := value`.
    fn update(&mut self) -> Parsed<Update> {
        let name = self.next();
        let symbol = self.spec.symbol(name).ok_or_else(|| self.error("expected a symbol"))?;
        let at = self.arguments(Self::place)?;
        self.expect(":=")?;
        let update = Update { symbol, at, value: self.term()? };

        let Symbol { kind, domain, sort, .. } = &self.spec.symbols[symbol];
        let sorts = update.at.iter().map(|place| match place {
            Place::Each(variable) => &variable.sort,
            Place::Only(term) => &term.sort,
        });
        self.ensure(sorts.eq(domain) && update.value.sort == *sort, "the sorts do not match")?;

        let is_quantified = update.terms().any(Term::has_quantifier);
        self.ensure(!is_quantified, "an update must not contain a quantifier")?;

        // History variables serve only the proof, so the protocol's own state must not depend on
        // them. Constants and fields cannot be assigned at all.
        let reads_ghost = update.terms().any(|term| self.spec.reads_ghost(term));
        let is_allowed = *kind == Kind::Ghost || (*kind == Kind::State && !reads_ghost);
        self.ensure(is_allowed, "only a ghost may depend on a ghost")?;
        Ok(update)
    }

    /// Parses `each variable`, or a term.
    fn place(&mut self) -> Parsed<Place> {
        if self.accept("each") {
            self.bind().map(Place::Each)
        } else {
            self.term().map(Place::Only)
        }
    }

    /// Inlines an action into a step. The action can use the names that the step has declared. The
    /// action's own names stay in scope afterwards, except for its parameters.
    fn action(&mut self, step: &mut Step) -> Parsed<()> {
        let name = self.next();
        let start = *self.actions.get(name).ok_or_else(|| self.error("expected an action"))?;
        let values = self.arguments(Self::value)?;
        let parameters = self.scope.len()..self.scope.len() + values.len();

        let caller_position = replace(&mut self.position, start);
        self.parameters(values)?;
        self.statements(step)?;

        self.scope.drain(parameters);
        self.position = caller_position;
        Ok(())
    }

    /// Expands the definition that begins at token `start` with these arguments.
    fn expand(&mut self, start: usize, scope: &Scope, values: Vec<Value>) -> Parsed<Value> {
        let caller_position = replace(&mut self.position, start);
        let caller_scope = replace(&mut self.scope, scope.clone());

        self.parameters(values)?;
        self.expect("=")?;
        let value = self.value()?;
        let is_at_end = self.ends_declaration() || STATEMENTS.contains(&self.peek());
        self.ensure(is_at_end, "expected an operator")?;

        self.position = caller_position;
        self.scope = caller_scope;
        Ok(value)
    }

    /// Parses a list of parameters, and defines them as these values.
    fn parameters(&mut self, values: Vec<Value>) -> Parsed<()> {
        let names = self.arguments(|reader| Ok(reader.next()))?;
        self.ensure(names.len() == values.len(), "called with the wrong number of arguments")?;
        for (name, value) in names.into_iter().zip(values) {
            self.define(name, Meaning::Value(value));
        }
        Ok(())
    }

    fn define(&mut self, name: &'static str, meaning: Meaning) {
        self.scope.push((name, Rc::new(meaning)));
    }

    /// Parses the name of a new variable, and brings it into scope.
    fn bind(&mut self) -> Parsed<Variable> {
        let name = self.next();
        let variable = Variable { level: FREE.len() + self.bound.len(), sort: self.sort_of(name)? };
        self.bound.push(variable);
        self.define(name, Meaning::Value(Term::variable(variable).into()));
        Ok(variable)
    }

    /// Runs `read`, and then removes the variables that it bound from the scope.
    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        let outer_names = self.scope.len();
        let outer_variables = self.bound.len();

        let result = read(self);

        self.scope.truncate(outer_names);
        self.bound.truncate(outer_variables);
        result
    }

    /// Parses the name of a sort.
    fn sort(&mut self) -> Parsed<Sort> {
        let name = self.next();
        let quantified = Sort::QUANTIFIED.iter().map(|(sort, _)| *sort);
        let mut sorts = quantified.chain([Sort::Bool, Sort::Int]);
        sorts.find(|sort| format!("{sort:?}") == name).ok_or_else(|| self.error("expected a sort"))
    }

    /// Returns the sort that the first letter of a variable's name stands for.
    fn sort_of(&self, name: &str) -> Parsed<Sort> {
        for (sort, letters) in Sort::QUANTIFIED {
            if name.starts_with(|first| letters.contains(first)) {
                return Ok(sort);
            }
        }
        Err(self.error("no sort has this first letter"))
    }

    /// Parses a string in quotes, and joins its lines.
    fn sentence(&mut self) -> Parsed<String> {
        self.ensure(self.peek().starts_with('"'), "expected a sentence")?;
        let words: Vec<_> = self.next().trim_matches('"').split_whitespace().collect();
        Ok(words.join(" "))
    }

    /// Parses a list in parentheses. Returns an empty list if no parenthesis follows.
    fn arguments<T>(&mut self, read_item: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        if !self.accept("(") || self.accept(")") {
            return Ok(Vec::new());
        }
        let items = self.list(read_item)?;
        self.expect(")")?;
        Ok(items)
    }

    /// Parses one or more items that are separated by commas.
    fn list<T>(&mut self, read_item: fn(&mut Self) -> Parsed<T>) -> Parsed<Vec<T>> {
        let mut items = vec![read_item(self)?];
        while self.accept(",") {
            items.push(read_item(self)?);
        }
        Ok(items)
    }

    /// Skips to the next of these keywords, or to the end of the declaration.
    fn skip_to(&mut self, keywords: &[&str]) {
        while !self.ends_declaration() && !keywords.contains(&self.peek()) {
            self.position += 1;
        }
    }

    fn ends_declaration(&self) -> bool {
        self.tokens[self.position].begins_declaration
    }

    fn peek(&self) -> &'static str {
        self.tokens[self.position].text
    }

    /// Consumes a token, except for the empty one that marks the end.
    fn next(&mut self) -> &'static str {
        let text = self.peek();
        if !text.is_empty() {
            self.position += 1;
        }
        text
    }

    /// Consumes the next token if it is `text`, and returns whether it was.
    fn accept(&mut self, text: &str) -> bool {
        let is_next = self.peek() == text;
        if is_next {
            self.next();
        }
        is_next
    }

    fn expect(&mut self, text: &str) -> Parsed<()> {
        if self.accept(text) { Ok(()) } else { Err(self.error(&format!("expected `{text}`"))) }
    }

    fn ensure(&self, holds: bool, otherwise: &str) -> Parsed<()> {
        if holds { Ok(()) } else { Err(self.error(otherwise)) }
    }

    /// Prefixes the message with the place of the token that was consumed last.
    fn error(&self, message: &str) -> String {
        let Token { text, file, line, .. } = self.tokens[self.position.saturating_sub(1)];
        format!("{file}:{line}: at `{text}`: {message}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(text: &'static str) -> Parsed<Spec> {
        let state = "fixed empty: Log\nstate log(n) = empty\nghost seen(n) = false\n";
        read(&[("state", state), ("test", text)], &[])
    }

    #[test]
    fn a_mistake_is_refused_with_its_place() {
        for (text, message) in [
            ("\naxiom all n: log(n) = n", "test:2: at `n`: the sorts do not match"),
            ("axiom all i: true", "no sort has this first letter"),
            ("axiom true true", "expected the next declaration"),
            ("step s \"\" choose n require a: seen(n)", "only an assumption may read a ghost"),
            ("step s \"\" choose n assume a: seen(n)", "declare this assumption"),
            ("step s \"\" choose n, n", "has chosen this already"),
            ("step s \"\" choose n, x set log(n) := if seen(n) then x else empty", "only a ghost"),
        ] {
            assert!(with(text).unwrap_err().contains(message), "{text}");
        }
    }

    #[test]
    fn a_circle_of_sorts_is_not_decidable() {
        // Each theorem is one obligation. The first axiom leads from brokers to logs, as the
        // function `log` does. The other two cases also lead from logs to brokers, which closes a
        // circle.
        let is_decidable = |text| with(text).unwrap().obligations()[0].is_decidable();
        assert!(is_decidable("axiom all n: some x: log(n) = x\ntheorem t \"\" true"));
        assert!(!is_decidable("axiom all x: some n: log(n) = x\ntheorem t \"\" true"));
        assert!(!is_decidable("theorem t \"\" some x: all n: log(n) = x"));
    }
}

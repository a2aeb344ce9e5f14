//! Parses expressions by operator precedence, and checks their sorts.

use super::{Meaning, Parsed, Reader};
use crate::line::{Value, word};
use crate::term::{Op, Sort, Term, Variable};

/// The binary operators, lowest precedence first. `not` binds less tightly than the comparisons.
const OPERATORS: [&[&str]; 6] =
    [&["when"], &["=>"], &["or"], &["and"], &["=", "!=", "<", "<=", ">", ">="], &["+", "-"]];

/// The index of the comparisons in [`OPERATORS`].
const COMPARISONS: usize = 4;

impl Value {
    /// Returns the value's only term, or the first of a pair, whether or not the value is present.
    fn first_term(&self) -> Term {
        self.part(0)
    }
}

impl Reader<'_> {
    /// Parses an expression, which may be optional or a pair.
    pub(super) fn value(&mut self) -> Parsed<Value> {
        self.operation(0)
    }

    /// Parses an expression, and returns its first term.
    pub(super) fn term(&mut self) -> Parsed<Term> {
        Ok(self.value()?.first_term())
    }

    pub(super) fn condition(&mut self) -> Parsed<Term> {
        let term = self.term()?;
        self.of_sort(term, Sort::Bool)
    }

    /// Returns the term, or an error if it has another sort.
    fn of_sort(&self, term: Term, sort: Sort) -> Parsed<Term> {
        self.ensure(term.sort == sort, "the sorts do not match")?;
        Ok(term)
    }

    /// Parses an expression whose operators are at this level of [`OPERATORS`], or at a later one.
    fn operation(&mut self, level: usize) -> Parsed<Value> {
        let Some(operators) = OPERATORS.get(level) else { return self.atom() };

        let mut left = self.operation(level + 1)?;
        while operators.contains(&self.peek()) {
            let operator = self.next();
            // Implication groups to the right, and every other operator to the left.
            let right_level = if operator == "=>" { level } else { level + 1 };
            let right = self.operation(right_level)?.first_term();
            left = match operator {
                // `value when condition` is an optional value, present if the condition holds.
                "when" => Value { is_some: self.of_sort(right, Sort::Bool)?, ..left },
                _ => self.combine(operator, left.first_term(), right)?.into(),
            };
        }
        Ok(left)
    }

    /// Applies a binary operator, after checking the sorts of its operands.
    fn combine(&self, operator: &str, left: Term, right: Term) -> Parsed<Term> {
        let (sort, left, right) = match operator {
            "=>" | "or" | "and" => (Sort::Bool, left, right),
            "=" | "!=" => (left.sort, left, right),
            _ => (Sort::Int, left.number(), right.number()),
        };
        let left = self.of_sort(left, sort)?;
        let right = self.of_sort(right, sort)?;

        Ok(match operator {
            "=>" => left.implies(right),
            "or" => left.or(right),
            "and" => left.and(right),
            "=" => left.equals(right),
            "!=" => !left.equals(right),
            "<" => !right.at_most(left),
            "<=" => left.at_most(right),
            ">" => !left.at_most(right),
            ">=" => right.at_most(left),
            "+" => Term::new(Op::Add, sort, [left, right]),
            "-" => Term::new(Op::Subtract, sort, [left, right]),
            "min" => left.min(right),
            "max" => left.max(right),
            _ => unreachable!("`{operator}` is not an operator"),
        })
    }

    fn atom(&mut self) -> Parsed<Value> {
        let term = match self.next() {
            "(" => {
                let inner = self.value()?;
                self.expect(")")?;
                return Ok(inner);
            }
            "rule" => return self.rule(),
            "not" => {
                let inner = self.operation(COMPARISONS)?.first_term();
                !self.of_sort(inner, Sort::Bool)?
            }
            "all" => self.nested(|reader| reader.for_all(|body| body))?,
            // Terms have no existential quantifier, so `some x: P` is `not all x: not P`.
            "some" => !self.nested(|reader| reader.for_all(|body| !body))?,
            "if" => self.conditional()?,
            text @ ("true" | "false") => Term::truth(text == "true"),
            // A quoted word is a symbolic constant, which is represented by a number.
            text if text.starts_with('\'') => Term::int(word(text.trim_matches('\'')).into()),
            text => match text.parse() {
                Ok(number) => Term::int(number),
                Err(_) => return self.call(text),
            },
        };
        Ok(term.into())
    }

    /// Parses what follows `if`.
    fn conditional(&mut self) -> Parsed<Term> {
        let test = self.condition()?;
        self.expect("then")?;
        let yes = self.term()?;
        self.expect("else")?;
        let no = self.term()?;

        let no = self.of_sort(no, yes.sort)?;
        Ok(test.if_else(yes, no))
    }

    /// Parses `variable, ...: condition`, applies `transform` to the condition, and quantifies it.
    fn for_all(&mut self, transform: fn(Term) -> Term) -> Parsed<Term> {
        let variables: Vec<Variable> = self.list(Self::bind)?;
        self.expect(":")?;
        let body = transform(self.condition()?);

        // A quantifier over messages ranges only over those in flight.
        let mut are_in_flight = Term::truth(true);
        for &variable in &variables {
            if let Some(network) = self.spec.network(variable.sort) {
                let message = Term::variable(variable);
                let is_in_flight = Term::new(Op::Apply(network), Sort::Bool, [message]);
                are_in_flight = are_in_flight.and(is_in_flight);
            }
        }
        Ok(are_in_flight.implies(body).for_all(&variables))
    }

    /// Parses the arguments after a name, if it has any, and applies what the name stands for.
    fn call(&mut self, name: &str) -> Parsed<Value> {
        let arguments = self.arguments(Self::value)?;
        // The innermost local name hides the outer ones and the globals.
        let local = self.scope.iter().rfind(|(defined, _)| *defined == name);
        let meaning = local.map(|(_, meaning)| meaning).or(self.globals.get(name)).cloned();

        Ok(match (meaning.as_deref(), name, &arguments[..]) {
            (Some(Meaning::Value(value)), _, []) => value.clone(),
            // A definition is like a macro: each call parses its text again, with the names that
            // were in scope where it was defined, and with its parameters bound to the arguments.
            (Some(Meaning::Definition { start: first_token, scope: defining_scope }), ..) => {
                self.expand(*first_token, defining_scope, arguments)?
            }
            (Some(Meaning::Symbol(id)), ..) => {
                let symbol = &self.spec.symbols[*id];
                let args: Vec<Term> = arguments.iter().map(Value::first_term).collect();
                let sorts_match = args.iter().map(|arg| &arg.sort).eq(&symbol.domain);
                self.ensure(sorts_match, "the sorts do not match")?;
                Term::new(Op::Apply(*id), symbol.sort, args).into()
            }
            // The built-in functions apply only if the specification does not define their name.
            (None, "number", [value]) => value.first_term().number().into(),
            (None, "given", [value]) => value.is_some.clone().into(),
            // Each half of an optional pair is present exactly if the pair is.
            (None, "first", [pair]) => pair.optional_part(0),
            (None, "second", [pair]) => pair.optional_part(1),
            (None, "min" | "max", [left, right]) => {
                self.combine(name, left.first_term(), right.first_term())?.into()
            }
            _ => return Err(self.error(&format!("`{name}` is unknown"))),
        })
    }

    /// Parses a call of a rule. The call must pass all of the rule's inputs, because a user's
    /// replacement may read any of them.
    fn rule(&mut self) -> Parsed<Value> {
        let name = self.next();
        // A line describes one rule, and its facts are the names of the rule's inputs.
        let line = self.lines.iter().rfind(|line| line.rule == name);
        let line = line.ok_or_else(|| self.error("expected a rule"))?;

        // The call names its arguments, and the rule takes them by position.
        let arguments = self.arguments(Self::named_fact)?;
        let mut facts = Vec::new();
        for fact in &line.facts {
            if let Some((_, value)) = arguments.iter().find(|(passed, _)| passed == fact) {
                facts.push(value.clone());
            }
        }
        let facts_match = facts.len() == line.facts.len() && facts.len() == arguments.len();
        self.ensure(facts_match, &format!("the facts of `{name}` are {:?}", line.facts))?;

        // Substitute the arguments into the rule's expression. A user's rule could return a value
        // out of range, such as a negative offset. So the condition that it does not becomes a
        // further claim to prove, for all values of the variables that are bound here.
        let (value, is_valid) = line.apply(&facts)?;
        self.add_validity(is_valid.for_all(&self.bound));
        self.spec.rules.insert(line.rule);
        Ok(value)
    }

    /// Parses `name: value`. A rule sees an epoch or a version as its number.
    fn named_fact(&mut self) -> Parsed<(&'static str, Value)> {
        let name = self.next();
        self.expect(":")?;
        let Value { is_some, parts } = self.value()?;
        let parts = parts.into_iter().map(Term::number).collect();
        Ok((name, Value { is_some, parts }))
    }

    /// Adds a conjunct to the current declaration's condition of validity, unless it is there.
    fn add_validity(&mut self, is_valid: Term) {
        let known = &self.validity;
        let is_known =
            *known == is_valid || (known.op == Op::And && known.args.contains(&is_valid));
        if !is_known {
            self.validity = known.clone().and(is_valid);
        }
    }
}

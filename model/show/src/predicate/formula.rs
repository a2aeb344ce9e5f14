//! The expression language of one-line rules. It resembles the predicate language, but refers to
//! named facts instead of a state, and adds `+`, `-`, `min`, `max`, pairs, and
//! `if P then A else B`.
//!
//! Names and types are checked at parse time. Arithmetic with `none` gives `none`.

use klog_trace::usage::spelled;

use super::parse::{Parser, Token, check_types};
use super::path::PathError;
use super::{Operator, ParseError, Type, Value, suggestions};

/// Keeps the recursion of the parser within a small stack.
const MAX_DEPTH: usize = 40;

/// The names that a formula may use, and the type that it must have.
pub struct Scope<'a> {
    pub facts: &'a [(&'a str, Type)],
    pub constants: &'a [(&'a str, i16)],
    pub result: Type,
}

/// A parsed formula.
#[derive(Clone, Debug)]
pub struct Formula(Term);

#[derive(Clone, Debug)]
pub enum Term {
    Value(Value),
    /// An index into [`Scope::facts`].
    Fact(usize),
    /// A conditional. `and`, `or` and `not` are represented as conditionals too.
    If(Box<[Term; 3]>),
    Compare(Operator, Box<[Term; 2]>),
    Compute(Arithmetic, Box<[Term; 2]>),
    Pair(Box<[Term; 2]>),
    Set(Vec<Term>),
}

#[derive(Clone, Copy, Debug)]
pub enum Arithmetic {
    Add,
    Subtract,
    Min,
    Max,
}

impl Arithmetic {
    fn of(self, left: i64, right: i64) -> i64 {
        match self {
            Self::Add => left.saturating_add(right),
            Self::Subtract => left.saturating_sub(right),
            Self::Min => left.min(right),
            Self::Max => left.max(right),
        }
    }
}

const TRUE: Term = Term::Value(Value::Bool(true));
const FALSE: Term = Term::Value(Value::Bool(false));

impl Formula {
    pub fn parse(text: &str, scope: &Scope<'_>) -> Result<Self, ParseError> {
        let lower = text.to_ascii_lowercase();
        // The tokenizer needs the known names, to tell a name with a dash from a subtraction.
        let tokens = Parser::with_names(text, &lower, &|word| scope.resolve(word).is_some())?;
        let mut reader = Reader { tokens, scope, depth: 0 };
        let whole = reader.or()?;
        reader.tokens.end("expected an operator or the end")?;
        reader.of_type(whole, &scope.result).map(Self)
    }

    pub fn term(&self) -> &Term {
        &self.0
    }

    /// Evaluates the formula. `fact` maps an index into [`Scope::facts`] to that fact's value.
    pub fn value(&self, fact: &dyn Fn(usize) -> Value) -> Value {
        self.0.value(fact)
    }
}

impl Term {
    /// Whether the term reads the fact with this index.
    pub fn reads(&self, fact: usize) -> bool {
        let parts: &[Self] = match self {
            Self::Value(_) => &[],
            Self::Fact(index) => return *index == fact,
            Self::If(parts) => &**parts,
            Self::Compare(_, parts) | Self::Compute(_, parts) | Self::Pair(parts) => &**parts,
            Self::Set(parts) => parts,
        };
        parts.iter().any(|part| part.reads(fact))
    }

    fn value(&self, fact: &dyn Fn(usize) -> Value) -> Value {
        match self {
            Self::Value(value) => value.clone(),
            Self::Fact(index) => fact(*index),
            Self::If(terms) => {
                let [condition, then, otherwise] = &**terms;
                match condition.value(fact) {
                    Value::Bool(true) => then.value(fact),
                    _ => otherwise.value(fact),
                }
            }
            Self::Compare(operator, terms) => {
                Value::Bool(operator.holds(&terms[0].value(fact), &terms[1].value(fact)))
            }
            Self::Compute(function, terms) => match (terms[0].value(fact), terms[1].value(fact)) {
                (Value::Number(left), Value::Number(right)) => {
                    Value::Number(function.of(left, right))
                }
                _ => Value::None,
            },
            Self::Pair(terms) => Value::List(vec![terms[0].value(fact), terms[1].value(fact)]),
            Self::Set(terms) => Value::Set(terms.iter().map(|term| term.value(fact)).collect()),
        }
    }
}

impl Scope<'_> {
    fn names(&self) -> Vec<&str> {
        let types = self.facts.iter().map(|(_, ty)| ty).chain([&self.result]);
        let mut names = vec!["true", "false", "none"];
        names.extend(self.facts.iter().map(|(name, _)| *name));
        names.extend(self.constants.iter().map(|(name, _)| *name));
        names.extend(types.flat_map(Type::words).map(String::as_str));
        names
    }

    fn resolve(&self, word: &str) -> Option<(Term, Type)> {
        // `spelled` finds the name regardless of case, dashes and underscores.
        let name = spelled(word, self.names())?;
        if let Some(index) = self.facts.iter().position(|(fact, _)| *fact == name) {
            let (_, ty) = &self.facts[index];
            return Some((Term::Fact(index), ty.clone()));
        }
        if let Some(&(_, number)) = self.constants.iter().find(|(constant, _)| *constant == name) {
            return Some((Term::Value(Value::Number(number.into())), Type::Number));
        }

        let (value, ty) = match name {
            "none" => (Value::None, Type::None),
            "true" | "false" => (Value::Bool(name == "true"), Type::Bool),
            // Any other name is a word that a fact or the result can have as its value.
            _ => {
                let mut types = self.facts.iter().map(|(_, ty)| ty);
                let ty = types.find(|ty| ty.words().iter().any(|word| word == name));
                (Value::Word(name.to_owned().into()), ty.unwrap_or(&self.result).clone())
            }
        };
        Some((Term::Value(value), ty))
    }
}

/// A term with its byte offset and type.
struct Typed {
    at: usize,
    term: Term,
    ty: Type,
}

type Parsed = Result<Typed, ParseError>;

/// A recursive-descent parser, from the loosest operator to the tightest.
struct Reader<'a> {
    tokens: Parser<'a>,
    scope: &'a Scope<'a>,
    depth: usize,
}

impl Reader<'_> {
    /// Returns the term if it has the expected type, and a type error otherwise.
    fn of_type(&self, found: Typed, expected: &Type) -> Result<Term, ParseError> {
        if found.ty.is_comparable_to(expected) {
            return Ok(found.term);
        }
        let message = format!("expected {}, found {}", expected.name(), found.ty.name());
        Err(self.tokens.error(found.at, message))
    }

    fn both_of_type(&self, left: Typed, right: Typed, ty: &Type) -> Result<[Term; 2], ParseError> {
        Ok([self.of_type(left, ty)?, self.of_type(right, ty)?])
    }

    fn or(&mut self) -> Parsed {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            let message = format!("it is nested more than {MAX_DEPTH} deep");
            return Err(self.tokens.error(self.tokens.next_offset(), message));
        }

        let mut left = self.and()?;
        while self.tokens.take(Token::Word("or")) {
            let at = left.at;
            let right = self.and()?;
            let [one, other] = self.both_of_type(left, right, &Type::Bool)?;
            left = Typed { at, term: Term::If([one, TRUE, other].into()), ty: Type::Bool };
        }
        self.depth -= 1;
        Ok(left)
    }

    fn and(&mut self) -> Parsed {
        let mut left = self.not()?;
        while self.tokens.take(Token::Word("and")) {
            let at = left.at;
            let right = self.not()?;
            let [one, other] = self.both_of_type(left, right, &Type::Bool)?;
            left = Typed { at, term: Term::If([one, other, FALSE].into()), ty: Type::Bool };
        }
        Ok(left)
    }

    fn not(&mut self) -> Parsed {
        let at = self.tokens.next_offset();
        if !self.tokens.take(Token::Word("not")) {
            return self.comparison();
        }
        let inner = self.not()?;
        let term = Term::If([self.of_type(inner, &Type::Bool)?, FALSE, TRUE].into());
        Ok(Typed { at, term, ty: Type::Bool })
    }

    fn comparison(&mut self) -> Parsed {
        let left = self.sum()?;
        let token = self.tokens.next_token();
        let Some(operator) = token.operator() else { return Ok(left) };
        self.tokens.take(token);
        let right = self.sum()?;
        // `=` and `!=` need comparable types, `in` needs a list, and the others need numbers.
        check_types(operator, (left.at, &left.ty), (right.at, &right.ty))
            .map_err(|(at, message)| self.tokens.error(at, message))?;
        let term = Term::Compare(operator, [left.term, right.term].into());
        Ok(Typed { at: left.at, term, ty: Type::Bool })
    }

    fn sum(&mut self) -> Parsed {
        let mut left = self.atom()?;
        while let token @ Token::Symbol(sign @ ("+" | "-")) = self.tokens.next_token() {
            self.tokens.take(token);
            let function = if sign == "+" { Arithmetic::Add } else { Arithmetic::Subtract };
            let right = self.atom()?;
            left = self.compute(function, left, right)?;
        }
        Ok(left)
    }

    fn compute(&self, function: Arithmetic, left: Typed, right: Typed) -> Parsed {
        let at = left.at;
        let term = Term::Compute(function, self.both_of_type(left, right, &Type::Number)?.into());
        Ok(Typed { at, term, ty: Type::Number })
    }

    /// Parses the tightest kind of term: a number, a name, a call, a conditional, or a term in
    /// brackets.
    fn atom(&mut self) -> Parsed {
        let (at, token) = self.tokens.peek();
        self.tokens.take(token);
        let number = |number| (Term::Value(Value::Number(number)), Type::Number);
        let (term, ty) = match token {
            Token::Number(value) => number(value.into()),
            Token::Symbol("-") => match self.tokens.next_token() {
                next @ Token::Number(value) if self.tokens.take(next) => number(-i64::from(value)),
                _ => return Err(self.tokens.error(at, "expected a number after `-`")),
            },
            Token::Symbol("(") => self.parenthesis()?,
            Token::Symbol("{") => self.set()?,
            Token::Word("if") => self.conditional()?,
            Token::Word("min") => (self.call(Arithmetic::Min)?, Type::Number),
            Token::Word("max") => (self.call(Arithmetic::Max)?, Type::Number),
            Token::Word(word) => self.scope.resolve(word).ok_or_else(|| self.unknown(at, word))?,
            _ => return Err(self.tokens.error(at, "expected a fact or a value")),
        };
        Ok(Typed { at, term, ty })
    }

    fn unknown(&self, at: usize, word: &str) -> ParseError {
        let names: Vec<String> = self.scope.names().into_iter().map(str::to_owned).collect();
        let message = format!("unknown name `{word}`");
        self.tokens.path_error(PathError { at, message, suggestions: suggestions(word, &names) })
    }

    /// Parses what follows `(`: a term, or a pair of numbers.
    fn parenthesis(&mut self) -> Result<(Term, Type), ParseError> {
        let first = self.or()?;
        let inner = if self.tokens.take(Token::Symbol(",")) {
            let second = self.or()?;
            let pair = Term::Pair(self.both_of_type(first, second, &Type::Number)?.into());
            (pair, Type::List(Type::Number.into()))
        } else {
            (first.term, first.ty)
        };
        self.tokens.expect(Token::Symbol(")"), "expected an operator or `)`")?;
        Ok(inner)
    }

    fn set(&mut self) -> Result<(Term, Type), ParseError> {
        let mut terms = Vec::new();
        let mut ty = Type::None;
        while !self.tokens.take(Token::Symbol("}")) {
            if !terms.is_empty() {
                self.tokens.expect(Token::Symbol(","), "expected `,` or `}`")?;
            }
            let element = self.or()?;
            // The first element other than `none` decides the type of all.
            if ty == Type::None {
                ty = element.ty.clone();
            }
            terms.push(self.of_type(element, &ty)?);
        }
        Ok((Term::Set(terms), Type::List(ty.into())))
    }

    fn conditional(&mut self) -> Result<(Term, Type), ParseError> {
        let condition = self.or()?;
        let condition = self.of_type(condition, &Type::Bool)?;
        self.tokens.expect(Token::Word("then"), "expected `then`")?;
        let yes = self.or()?;
        self.tokens.expect(Token::Word("else"), "expected `else`")?;
        let no = self.or()?;
        // `none` fits any type, so the other branch decides.
        let ty = if yes.ty == Type::None { &no.ty } else { &yes.ty }.clone();
        let [yes, no] = self.both_of_type(yes, no, &ty)?;
        Ok((Term::If([condition, yes, no].into()), ty))
    }

    /// Parses the arguments of `min` or `max`. More than two are combined from the left.
    fn call(&mut self, function: Arithmetic) -> Result<Term, ParseError> {
        self.tokens.expect(Token::Symbol("("), "expected `(`")?;
        let mut left = self.or()?;
        while self.tokens.take(Token::Symbol(",")) {
            let right = self.or()?;
            left = self.compute(function, left, right)?;
        }
        self.tokens.expect(Token::Symbol(")"), "expected `,` or `)`")?;
        self.of_type(left, &Type::Number)
    }
}

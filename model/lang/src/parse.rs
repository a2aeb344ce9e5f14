//! The grammar of expressions. It gives a syntax tree, whose names are not yet resolved.
//!
//! Throughout, `at` is a byte offset in the text, for the caret of an error.

use super::error::Mistake;
use super::path::{Name, Segment};
use super::term::{Domain, Quantifier};
use super::tokens::{IsName, Token, tokenize};
use super::{Arithmetic, Operator};

/// The words that are no names. `all` is missing, because it is also a value of `acks`.
pub const KEYWORDS: [&str; 9] = ["and", "or", "not", "implies", "in", "some", "if", "then", "else"];

/// Keeps the recursion of the parser within a small stack.
const MAX_DEPTH: usize = 40;

pub struct Syntax<'t> {
    pub at: usize,
    pub form: Form<'t>,
}

pub enum Form<'t> {
    Number(i64),
    /// A name with its fields and indices, and the expression of each [`Name::Computed`] index.
    Path(Vec<Segment<'t>>, Vec<Syntax<'t>>),
    Set(Vec<Syntax<'t>>),
    Pair(Box<[Syntax<'t>; 2]>),
    Not(Box<Syntax<'t>>),
    Connect(Connective, Box<[Syntax<'t>; 2]>),
    If(Box<[Syntax<'t>; 3]>),
    Compare(Operator, Box<[Syntax<'t>; 2]>),
    Compute(Arithmetic, Box<[Syntax<'t>; 2]>),
    Quantified(Binder<'t>, Box<Syntax<'t>>),
    Old(Box<Syntax<'t>>),
}

#[derive(Clone, Copy)]
pub enum Connective {
    And,
    Or,
    Implies,
}

/// The head of a quantifier, such as `all broker f:`.
#[derive(Clone, Copy)]
pub struct Binder<'t> {
    pub quantifier: Quantifier,
    pub domain: Domain,
    pub name: Option<&'t str>,
    /// The offset of the name, or else of the domain.
    pub at: usize,
}

impl<'t> Syntax<'t> {
    /// Parses a whole text, which must be in lower case.
    pub fn parse(text: &'t str, is_name: IsName<'_>) -> Parsed<'t> {
        let mut parser = Parser { tokens: tokenize(text, is_name)?, next: 0, depth: 0 };
        let whole = parser.expression()?;
        parser.expect(Token::End, "expected an operator or the end")?;
        Ok(whole)
    }

    /// The word, if the expression is nothing else.
    pub fn word(&self) -> Option<&'t str> {
        let Form::Path(segments, _) = &self.form else { return None };
        match segments[..] {
            [Segment { name: Name::Word(word), .. }] => Some(word),
            _ => None,
        }
    }

    fn connect(self, connective: Connective, right: Self) -> Self {
        Self { at: self.at, form: Form::Connect(connective, [self, right].into()) }
    }

    fn compute(self, function: Arithmetic, right: Self) -> Self {
        Self { at: self.at, form: Form::Compute(function, [self, right].into()) }
    }
}

type Parsed<'t> = Result<Syntax<'t>, Mistake>;

/// A recursive-descent parser, from the loosest operator to the tightest.
struct Parser<'t> {
    /// The tokens with their byte offsets; the last is [`Token::End`].
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    depth: usize,
}

impl<'t> Parser<'t> {
    fn ahead(&self, distance: usize) -> (usize, Token<'t>) {
        self.tokens[(self.next + distance).min(self.tokens.len() - 1)]
    }

    fn peek(&self) -> (usize, Token<'t>) {
        self.ahead(0)
    }

    /// Consumes the next token if it is `token`, and returns whether it was.
    fn take(&mut self, token: Token<'_>) -> bool {
        let (_, next) = self.peek();
        self.next += usize::from(next == token);
        next == token
    }

    fn expect(&mut self, token: Token<'_>, message: &str) -> Result<(), Mistake> {
        if self.take(token) { Ok(()) } else { Err(self.mistake(message)) }
    }

    fn mistake(&self, message: impl Into<String>) -> Mistake {
        let (at, _) = self.peek();
        Mistake::new(at, message)
    }

    fn expression(&mut self) -> Parsed<'t> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.mistake(format!("it is nested more than {MAX_DEPTH} deep")));
        }

        let mut whole = self.or()?;
        if self.take(Token::Word("implies")) {
            whole = whole.connect(Connective::Implies, self.expression()?);
        }
        self.depth -= 1;
        Ok(whole)
    }

    fn or(&mut self) -> Parsed<'t> {
        let mut left = self.and()?;
        while self.take(Token::Word("or")) {
            left = left.connect(Connective::Or, self.and()?);
        }
        Ok(left)
    }

    fn and(&mut self) -> Parsed<'t> {
        let mut left = self.not()?;
        while self.take(Token::Word("and")) {
            left = left.connect(Connective::And, self.not()?);
        }
        Ok(left)
    }

    fn not(&mut self) -> Parsed<'t> {
        let (at, _) = self.peek();
        if !self.take(Token::Word("not")) {
            return self.comparison();
        }
        Ok(Syntax { at, form: Form::Not(self.not()?.into()) })
    }

    fn comparison(&mut self) -> Parsed<'t> {
        let left = self.sum()?;
        let (_, token) = self.peek();
        let Some(operator) = token.operator() else { return Ok(left) };

        self.next += 1;
        let right = self.sum()?;
        Ok(Syntax { at: left.at, form: Form::Compare(operator, [left, right].into()) })
    }

    fn sum(&mut self) -> Parsed<'t> {
        let mut left = self.product()?;
        while let (_, Token::Symbol(sign @ ("+" | "-"))) = self.peek() {
            self.next += 1;
            let function = if sign == "+" { Arithmetic::Add } else { Arithmetic::Subtract };
            left = left.compute(function, self.product()?);
        }
        Ok(left)
    }

    fn product(&mut self) -> Parsed<'t> {
        let mut left = self.atom()?;
        while self.take(Token::Symbol("*")) {
            left = left.compute(Arithmetic::Multiply, self.atom()?);
        }
        Ok(left)
    }

    fn atom(&mut self) -> Parsed<'t> {
        let (at, token) = self.peek();
        self.next += 1;
        let (_, following) = self.peek();

        let form = match (token, following) {
            (Token::Number(number), _) => Form::Number(number.into()),
            (Token::Symbol("-"), Token::Number(number)) => {
                self.next += 1;
                Form::Number(-i64::from(number))
            }
            (Token::Symbol("-"), _) => return Err(Mistake::new(at, "expected a number after `-`")),
            (Token::Symbol("("), _) => self.parenthesis()?,
            (Token::Symbol("{"), _) => self.set()?,
            (Token::Word("if"), _) => self.conditional()?,
            (Token::Word("some"), _) => self.quantified(Quantifier::Some)?,
            (Token::Word("all"), Token::Word(word)) if !KEYWORDS.contains(&word) => {
                self.quantified(Quantifier::All)?
            }
            (Token::Word(function @ ("min" | "max" | "count" | "old")), Token::Symbol("(")) => {
                self.call(function)?
            }
            (Token::Word(word), _) if !KEYWORDS.contains(&word) => self.path(at, word)?,
            _ => return Err(Mistake::new(at, "expected a name or a value")),
        };
        Ok(Syntax { at, form })
    }

    /// Parses what follows `(`: an expression, or a pair.
    fn parenthesis(&mut self) -> Result<Form<'t>, Mistake> {
        let first = self.expression()?;
        let form = if self.take(Token::Symbol(",")) {
            Form::Pair([first, self.expression()?].into())
        } else {
            first.form
        };
        self.expect(Token::Symbol(")"), "expected an operator or `)`")?;
        Ok(form)
    }

    fn set(&mut self) -> Result<Form<'t>, Mistake> {
        let mut members = Vec::new();
        while !self.take(Token::Symbol("}")) {
            if !members.is_empty() {
                self.expect(Token::Symbol(","), "expected `,` or `}`")?;
            }
            members.push(self.expression()?);
        }
        Ok(Form::Set(members))
    }

    fn conditional(&mut self) -> Result<Form<'t>, Mistake> {
        let condition = self.expression()?;
        self.expect(Token::Word("then"), "expected `then`")?;
        let then = self.expression()?;
        self.expect(Token::Word("else"), "expected `else`")?;
        Ok(Form::If([condition, then, self.expression()?].into()))
    }

    /// Parses `broker NAME: P` or `offset NAME: P`. A broker needs no name.
    fn quantified(&mut self, quantifier: Quantifier) -> Result<Form<'t>, Mistake> {
        let (at, token) = self.peek();
        let domain = match token {
            Token::Word("broker") => Domain::Brokers,
            Token::Word("offset") => Domain::Offsets,
            _ => return Err(self.mistake("expected `broker` or `offset`")),
        };
        self.next += 1;

        let mut binder = Binder { quantifier, domain, name: None, at };
        if let ((at, Token::Word(name)), (_, Token::Symbol(":"))) = (self.peek(), self.ahead(1)) {
            self.next += 1;
            binder = Binder { name: Some(name), at, ..binder };
        } else if domain == Domain::Offsets {
            return Err(self.mistake("expected a name and `:`, as in `all offset o:`"));
        }

        self.expect(Token::Symbol(":"), "expected `:`")?;
        Ok(Form::Quantified(binder, self.expression()?.into()))
    }

    fn call(&mut self, function: &str) -> Result<Form<'t>, Mistake> {
        self.expect(Token::Symbol("("), "expected `(`")?;
        let form = match function {
            "count" => self.quantified(Quantifier::Count)?,
            "old" => Form::Old(self.expression()?.into()),
            "min" => self.extreme(Arithmetic::Min)?,
            _ => self.extreme(Arithmetic::Max)?,
        };
        self.expect(Token::Symbol(")"), "expected an operator or `)`")?;
        Ok(form)
    }

    /// Parses the arguments of `min` or `max`. More than two are combined from the left.
    fn extreme(&mut self, function: Arithmetic) -> Result<Form<'t>, Mistake> {
        let mut left = self.expression()?;
        while self.take(Token::Symbol(",")) {
            left = left.compute(function, self.expression()?);
        }
        Ok(left.form)
    }

    /// Parses the fields and indices that follow the first word of a path.
    fn path(&mut self, at: usize, word: &'t str) -> Result<Form<'t>, Mistake> {
        let mut segments = vec![Segment { at, name: Name::Word(word) }];
        let mut indices = Vec::new();
        loop {
            if self.take(Token::Symbol("[")) {
                let index = self.expression()?;
                self.expect(Token::Symbol("]"), "expected an operator or `]`")?;

                let at = index.at;
                let name = match index.form {
                    Form::Number(position @ 0..) => Name::Index(position as usize),
                    Form::Number(_) => return Err(Mistake::new(at, "an index counts from 0")),
                    _ => {
                        indices.push(index);
                        Name::Computed(indices.len() - 1)
                    }
                };
                segments.push(Segment { at, name });
            } else if self.take(Token::Symbol(".")) {
                let (at, Token::Word(field)) = self.peek() else {
                    return Err(self.mistake("expected a field"));
                };
                self.next += 1;
                segments.push(Segment { at, name: Name::Word(field) });
            } else {
                return Ok(Form::Path(segments, indices));
            }
        }
    }
}

//! The tokenizer, parser and type checker of predicates, and their errors.
//!
//! Throughout, `at` is a byte offset in the text, for the caret of an error.

use std::fmt;

use klog_trace::action::Node;
use klog_trace::property::Property;
use klog_trace::usage::spelled;

use super::path::{Name, Path, PathError, Segment, Type, broker, root_names};
use super::{Expr, Operand, Operator, Value};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'t> {
    /// A name or a keyword.
    Word(&'t str),
    Number(u32),
    /// One of [`SYMBOLS`].
    Symbol(&'t str),
    End,
}

impl Token<'_> {
    pub fn operator(self) -> Option<Operator> {
        Some(match self {
            Self::Symbol("=") => Operator::Eq,
            Self::Symbol("!=") => Operator::Ne,
            Self::Symbol("<") => Operator::Lt,
            Self::Symbol("<=") => Operator::Le,
            Self::Symbol(">") => Operator::Gt,
            Self::Symbol(">=") => Operator::Ge,
            Self::Word("in") => Operator::In,
            _ => return None,
        })
    }
}

pub const KEYWORDS: [&str; 6] = ["and", "or", "not", "in", "some", "all"];

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 17] =
    ["<=", ">=", "!=", "<", ">", "=", "(", ")", "{", "}", "[", "]", ",", ".", ":", "+", "-"];

/// Operators of other languages, with the spelling to suggest.
const FOREIGN: [(&str, &str); 4] = [("==", "="), ("&&", "and"), ("||", "or"), ("<>", "!=")];

/// Limits the nesting depth, so that parsing cannot overflow the stack.
const MAX_TOKENS: usize = 500;

/// Returns the tokens with their byte offsets, ending in [`Token::End`]. A dash is read as a minus
/// sign unless `is_name` accepts the whole hyphenated word.
fn tokenize<'t>(
    text: &'t str,
    is_name: &dyn Fn(&str) -> bool,
) -> Result<Vec<(usize, Token<'t>)>, ParseError> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(first) = text[at..].chars().next() {
        let error = |message: String, suggestions: Vec<String>| ParseError {
            text: text.into(),
            at,
            message,
            suggestions,
        };
        if tokens.len() == MAX_TOKENS {
            return Err(error(format!("there are more than {MAX_TOKENS} tokens"), Vec::new()));
        }

        let rest = &text[at..];
        let prefix_of = |predicate: fn(char) -> bool| {
            &rest[..rest.find(|c: char| !predicate(c)).unwrap_or(rest.len())]
        };
        if first.is_whitespace() {
            at += first.len_utf8();
        } else if first.is_ascii_digit() {
            let digits = prefix_of(|c| c.is_ascii_digit() || c == '_');
            let number = digits.replace('_', "").parse();
            let number = number.map_err(|_| error("the number is too large".into(), Vec::new()))?;
            tokens.push((at, Token::Number(number)));
            at += digits.len();
        } else if first.is_ascii_alphabetic() {
            let hyphenated = prefix_of(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
            // `committed-survives` is one word, but in a formula `leo-1` is a subtraction.
            let word = match hyphenated.split_once('-') {
                Some((before_dash, _)) if !is_name(hyphenated) => before_dash,
                _ => hyphenated,
            };
            tokens.push((at, Token::Word(word)));
            at += word.len();
        } else if let Some((symbol, spelling)) =
            FOREIGN.iter().find(|(symbol, _)| rest.starts_with(symbol))
        {
            return Err(error(format!("`{symbol}` is not valid here"), vec![(*spelling).into()]));
        } else if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            tokens.push((at, Token::Symbol(symbol)));
            at += symbol.len();
        } else {
            return Err(error(format!("`{first}` is not valid here"), Vec::new()));
        }
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

/// A recursive-descent parser.
pub(super) struct Parser<'t> {
    text: &'t str,
    /// The tokens with their byte offsets; the last is [`Token::End`].
    tokens: Vec<(usize, Token<'t>)>,
    next: usize,
    /// Whether the current position is within the scope of a quantifier.
    quantified: bool,
}

/// An operand before name resolution, which depends on the type of the other operand.
enum RawOperand<'t> {
    Number(u32),
    Path(Vec<Segment<'t>>),
    Set(Vec<(usize, RawOperand<'t>)>),
}

impl<'t> Parser<'t> {
    /// Creates a parser for a predicate. `lower` is `text` in lower case.
    pub fn new(text: &'t str, lower: &'t str, brokers: Node) -> Result<Self, ParseError> {
        // A predicate has no subtraction, so every dash within a word belongs to it.
        let parser = Self::with_names(text, lower, &|_| true)?;
        for &(at, token) in &parser.tokens {
            if let Token::Word(word) = token
                && broker(word).is_some_and(|id| id > brokers)
            {
                let message = format!("there is no {word}: the brokers are b1 to b{brokers}");
                return Err(parser.error(at, message));
            }
        }
        Ok(parser)
    }

    pub fn with_names(
        text: &'t str,
        lower: &'t str,
        is_name: &dyn Fn(&str) -> bool,
    ) -> Result<Self, ParseError> {
        let tokens = tokenize(lower, is_name).map_err(|e| ParseError { text: text.into(), ..e })?;
        Ok(Self { text, tokens, next: 0, quantified: false })
    }

    pub fn expr(mut self) -> Result<Expr, ParseError> {
        let expr = self.or()?;
        self.end("expected `and`, `or` or the end")?;
        Ok(expr)
    }

    pub fn path(mut self) -> Result<Path, ParseError> {
        let segments = self.segments()?;
        self.end("expected `.`, `[` or the end")?;
        Path::of(&segments, self.quantified).map_err(|path_error| self.path_error(path_error))
    }

    pub fn error(&self, at: usize, message: impl Into<String>) -> ParseError {
        ParseError { text: self.text.into(), at, message: message.into(), suggestions: Vec::new() }
    }

    pub fn path_error(&self, PathError { at, message, suggestions }: PathError) -> ParseError {
        ParseError { suggestions, ..self.error(at, message) }
    }

    pub fn peek(&self) -> (usize, Token<'t>) {
        self.tokens[self.next]
    }

    pub fn next_offset(&self) -> usize {
        let (at, _) = self.peek();
        at
    }

    pub fn next_token(&self) -> Token<'t> {
        let (_, token) = self.peek();
        token
    }

    /// Consumes the next token if it is `token`, and returns whether it was.
    pub fn take(&mut self, token: Token<'_>) -> bool {
        let matches = self.next_token() == token;
        if matches {
            self.next += 1;
        }
        matches
    }

    pub fn expect(&mut self, token: Token<'_>, message: &str) -> Result<(), ParseError> {
        if self.take(token) { Ok(()) } else { Err(self.error(self.next_offset(), message)) }
    }

    pub fn end(&self, message: &str) -> Result<(), ParseError> {
        let (at, token) = self.peek();
        if token == Token::End { Ok(()) } else { Err(self.error(at, message)) }
    }

    fn or(&mut self) -> Result<Expr, ParseError> {
        let mut exprs = vec![self.and()?];
        while self.take(Token::Word("or")) {
            exprs.push(self.and()?);
        }
        Ok(if exprs.len() == 1 { exprs.remove(0) } else { Expr::Or(exprs) })
    }

    fn and(&mut self) -> Result<Expr, ParseError> {
        let mut exprs = vec![self.unary()?];
        while self.take(Token::Word("and")) {
            exprs.push(self.unary()?);
        }
        Ok(if exprs.len() == 1 { exprs.remove(0) } else { Expr::And(exprs) })
    }

    fn unary(&mut self) -> Result<Expr, ParseError> {
        if self.take(Token::Word("not")) {
            return Ok(Expr::Not(self.unary()?.into()));
        }
        if self.take(Token::Symbol("(")) {
            let expr = self.or()?;
            self.expect(Token::Symbol(")"), "expected `and`, `or` or `)`")?;
            return Ok(expr);
        }
        if self.take(Token::Word("some")) {
            return Ok(Expr::Exists(self.quantifier_body()?.into()));
        }
        if self.take(Token::Word("all")) {
            return Ok(Expr::ForAll(self.quantifier_body()?.into()));
        }
        self.atom()
    }

    /// Parses a property or a comparison. This is a separate function so that its large stack frame
    /// is not repeated at each level of the recursion.
    fn atom(&mut self) -> Result<Expr, ParseError> {
        if let Token::Word(word) = self.next_token()
            && let Some(property) =
                spelled(word, Property::invariants().map(Property::id)).and_then(Property::by_id)
        {
            self.next += 1;
            return Ok(Expr::Holds(property));
        }
        self.comparison()
    }

    /// Parses `broker: P` after `some` or `all`.
    fn quantifier_body(&mut self) -> Result<Expr, ParseError> {
        let at = self.next_offset();
        self.expect(Token::Word("broker"), "expected `broker:`")?;
        self.expect(Token::Symbol(":"), "expected `:`")?;
        let outside = std::mem::replace(&mut self.quantified, true);
        let expr = self.or()?;
        self.quantified = outside;

        if expr.any(&Expr::is_quantifier) && !expr.reads_bound_broker() {
            let message = "the inner quantifier hides this broker; name two, as in b1.hw > b2.hw";
            return Err(self.error(at, message));
        }
        Ok(expr)
    }

    fn comparison(&mut self) -> Result<Expr, ParseError> {
        let (left_at, left) = self.raw_operand()?;
        let (at, token) = self.peek();
        // Without an operator, the operand must be a boolean, as in `b1.leads`.
        let Some(operator) = token.operator() else {
            return match self.resolve(left_at, &left, &[])? {
                (operand, Type::Bool) => Ok(Expr::True(operand.into())),
                _ => Err(self.error(at, "expected =, !=, <, <=, >, >= or `in`")),
            };
        };
        self.next += 1;
        let (right_at, right) = self.raw_operand()?;

        // In `life = up`, only the type of `life` shows that `up` is an enum variant. So resolving
        // an operand needs the enum variants of the other operand's type.
        let left_alone = self.resolve(left_at, &left, &[]);
        let left_variants = match &left_alone {
            Ok((_, ty)) => ty.words(),
            Err(_) => &[],
        };
        let right = self.resolve(right_at, &right, left_variants);
        let (left, left_type) = match (left_alone, &right) {
            // The variant may be on the left, as in `up = life`.
            (Err(_), Ok((_, ty))) => self.resolve(left_at, &left, ty.words())?,
            (left_alone, _) => left_alone?,
        };

        // A struct can be compared only with a struct or `none`. Otherwise a field is missing.
        if let Type::Fields(names) = &left_type
            && !matches!(right, Ok((_, Type::Fields(_) | Type::None)))
        {
            let message = format!("expected one of its fields: {}", names.join(", "));
            return Err(self.error(left_at, message));
        }
        let (right, right_type) = right?;
        check_types(operator, (left_at, &left_type), (right_at, &right_type))
            .map_err(|(at, message)| self.error(at, message))?;
        Ok(Expr::Compare(left.into(), operator, right.into()))
    }

    fn raw_operand(&mut self) -> Result<(usize, RawOperand<'t>), ParseError> {
        let (at, token) = self.peek();
        let raw_operand = match token {
            Token::Number(number) => {
                self.next += 1;
                RawOperand::Number(number)
            }
            Token::Symbol("{") => {
                self.next += 1;
                let mut all = Vec::new();
                while !self.take(Token::Symbol("}")) {
                    if !all.is_empty() {
                        self.expect(Token::Symbol(","), "expected `,` or `}`")?;
                    }
                    all.push(self.raw_operand()?);
                }
                RawOperand::Set(all)
            }
            _ => RawOperand::Path(self.segments()?),
        };
        Ok((at, raw_operand))
    }

    fn segments(&mut self) -> Result<Vec<Segment<'t>>, ParseError> {
        let mut segments = Vec::new();
        loop {
            let (at, token) = self.peek();
            let word = match token {
                Token::Word(word) if !KEYWORDS.contains(&word) => word,
                _ if segments.is_empty() => {
                    return Err(self.error(at, "expected a path or a value"));
                }
                _ => return Err(self.error(at, "expected a field")),
            };
            self.next += 1;
            segments.push(Segment { at, name: Name::Word(word) });
            while self.take(Token::Symbol("[")) {
                let (at, token) = self.peek();
                let Token::Number(index) = token else {
                    return Err(self.error(at, "expected an index, counted from 0"));
                };
                self.next += 1;
                segments.push(Segment { at, name: Name::Index(index as usize) });
                self.expect(Token::Symbol("]"), "expected `]`")?;
            }
            if !self.take(Token::Symbol(".")) {
                return Ok(segments);
            }
        }
    }

    /// Resolves an operand; `words` are the enum variants that the other operand can take.
    fn resolve(
        &self,
        at: usize,
        raw_operand: &RawOperand<'_>,
        words: &[String],
    ) -> Result<(Operand, Type), ParseError> {
        let value = |value, ty| Ok((Operand::Value(value), ty));
        let segments = match raw_operand {
            RawOperand::Number(number) => {
                return value(Value::Number((*number).into()), Type::Number);
            }
            RawOperand::Set(all) => return self.set(all, words),
            RawOperand::Path(segments) => segments,
        };

        // A single word can be an enum variant, a keyword literal or a broker, in that order. If it
        // is none of those and no field either, but a variant is expected, the error lists the
        // variants. Everything else is resolved as a path.
        if let [Segment { name: Name::Word(word), .. }] = segments[..] {
            if let Some(word) = spelled(word, words.iter().map(String::as_str)) {
                return value(Value::Word(word.to_owned().into()), Type::Word(words.to_vec()));
            }
            match (word, broker(word)) {
                ("none", _) => return value(Value::None, Type::None),
                ("true" | "false", _) => return value(Value::Bool(word == "true"), Type::Bool),
                (_, Some(id)) => return value(Value::Number(id.into()), Type::Number),
                // A path can begin with this word, so it is resolved below.
                _ if root_names(self.quantified).iter().any(|name| name == word) => {}
                _ if !words.is_empty() => {
                    let message = format!("expected {}", any_of(words));
                    let suggestions = suggestions(word, words);
                    return Err(self.path_error(PathError { at, message, suggestions }));
                }
                _ => {}
            }
        }

        let path = Path::of(segments, self.quantified).map_err(|mut error| {
            // A single word that resembles no field may be the misspelled id of an invariant.
            if let [Segment { name: Name::Word(word), .. }] = &segments[..]
                && error.suggestions.is_empty()
            {
                let ids: Vec<String> =
                    Property::invariants().map(|property| property.id().to_owned()).collect();
                error.suggestions = suggestions(word, &ids);
            }
            self.path_error(error)
        })?;
        let ty = path.ty.clone();
        Ok((Operand::Path(path), ty))
    }

    fn set(
        &self,
        all: &[(usize, RawOperand<'_>)],
        words: &[String],
    ) -> Result<(Operand, Type), ParseError> {
        let mut values = Vec::new();
        let mut element = Type::None;
        for (at, raw_operand) in all {
            let (operand, ty) = self.resolve(*at, raw_operand, words)?;
            let Operand::Value(value) = operand else {
                return Err(self.error(*at, "expected a value: a set cannot contain paths"));
            };
            if !ty.is_comparable_to(&element) {
                let message =
                    format!("expected {}, as before, found {}", element.name(), ty.name());
                return Err(self.error(*at, message));
            }

            values.push(value);
            if element == Type::None {
                element = ty;
            }
        }
        Ok((Operand::Value(Value::Set(values)), Type::List(element.into())))
    }
}

/// Type-checks a comparison. Operands and the error come with their byte offsets.
pub(super) fn check_types(
    operator: Operator,
    (left_at, left): (usize, &Type),
    (right_at, right): (usize, &Type),
) -> Result<(), (usize, String)> {
    let number = |at, ty: &Type| match ty {
        Type::Number => Ok(()),
        _ => Err((at, format!("expected a number, found {}", ty.name()))),
    };
    match (operator, right) {
        (Operator::In, Type::List(element)) if left.is_comparable_to(element) => Ok(()),
        (Operator::In, Type::List(element)) => {
            let element = element.name();
            let left = left.name();
            Err((left_at, format!("expected {element}, as in the list, found {left}")))
        }
        (Operator::In, _) => Err((right_at, format!("expected a list, found {}", right.name()))),
        (Operator::Eq | Operator::Ne, _) if left.is_comparable_to(right) => Ok(()),
        (Operator::Eq | Operator::Ne, _) => {
            let left = left.name();
            let right = right.name();
            Err((right_at, format!("expected {left}, as on the left, found {right}")))
        }
        _ => number(left_at, left).and_then(|()| number(right_at, right)),
    }
}

/// An invalid predicate. It displays as the text, a caret under the position, and a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ParseError {
    pub text: String,
    /// The byte offset of the error in `text`.
    pub at: usize,
    /// What is wrong, or what is expected there.
    pub message: String,
    /// Similar known names, offered as "did you mean".
    pub suggestions: Vec<String>,
}

impl ParseError {
    /// Whether the text names something that the model does not have.
    pub fn is_unknown_name(&self) -> bool {
        ["unknown name `", "there is no `"].iter().any(|start| self.message.starts_with(start))
    }
}

impl fmt::Display for ParseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Print the text on one line, so that the caret lines up.
        let line = self.text.replace(char::is_whitespace, " ");
        let column = self.text[..self.at].chars().count();
        write!(f, "{line}\n{:column$}^\n{}", "", self.message)?;
        if !self.suggestions.is_empty() {
            write!(f, "; did you mean {}?", any_of(&self.suggestions))?;
        }
        Ok(())
    }
}

impl std::error::Error for ParseError {}

/// Formats names as alternatives: "`a`, `b` or `c`".
pub fn any_of(names: &[String]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    match quoted.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => quoted.concat(),
    }
}

/// Returns the names that `word` is most likely a typo of, if any is close enough.
pub fn suggestions(word: &str, names: &[String]) -> Vec<String> {
    // Such a long word resembles no name, so its edit distances need not be computed.
    if names.iter().all(|name| word.len() > 2 * name.len()) {
        return Vec::new();
    }
    let word = word.to_lowercase();
    let distance = |name: &String| strsim::damerau_levenshtein(&word, name);
    // About one letter in three may be wrong. Only the nearest of those names are offered.
    let resembles = |name: &&String| distance(name) <= word.len().max(name.len()).div_ceil(3);
    let nearest = names.iter().filter(resembles).map(distance).min();
    names.iter().filter(|name| Some(distance(name)) == nearest).cloned().collect()
}

//! Splits an expression into words, numbers and symbols.

use super::Operator;
use super::error::Mistake;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token<'t> {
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

/// Operators of other languages, with the spelling to suggest.
const FOREIGN: [(&str, &str); 6] =
    [("==", "="), ("&&", "and"), ("||", "or"), ("<>", "!="), ("=>", "implies"), ("->", "implies")];

/// Longer symbols come before their prefixes.
const SYMBOLS: [&str; 18] =
    ["<=", ">=", "!=", "<", ">", "=", "(", ")", "{", "}", "[", "]", ",", ".", ":", "+", "-", "*"];

/// Limits the depth of a chain of operators, so that evaluation cannot overflow the stack.
const MAX_TOKENS: usize = 500;

/// Says whether a word with dashes is one name. If not, its first dash is a minus sign.
pub type IsName<'a> = &'a dyn Fn(&str) -> bool;

/// Returns the tokens with their byte offsets, ending in [`Token::End`].
pub fn tokenize<'t>(
    text: &'t str,
    is_name: IsName<'_>,
) -> Result<Vec<(usize, Token<'t>)>, Mistake> {
    let mut tokens = Vec::new();
    let mut at = 0;
    while let Some(first) = text[at..].chars().next() {
        if tokens.len() == MAX_TOKENS {
            return Err(Mistake::new(at, format!("there are more than {MAX_TOKENS} tokens")));
        }

        let rest = &text[at..];
        if first.is_whitespace() {
            at += first.len_utf8();
        } else if first.is_ascii_digit() {
            let digits = prefix(rest, |c| c.is_ascii_digit() || c == '_');
            let number = digits.replace('_', "").parse();
            let number = number.map_err(|_| Mistake::new(at, "the number is too large"))?;
            tokens.push((at, Token::Number(number)));
            at += digits.len();
        } else if first.is_ascii_alphabetic() {
            let hyphenated = prefix(rest, |c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
            // `committed-survives` is one word, but `leo-1` is a subtraction.
            let word = match hyphenated.split_once('-') {
                Some((before_dash, _)) if !is_name(hyphenated) => before_dash,
                _ => hyphenated,
            };
            tokens.push((at, Token::Word(word)));
            at += word.len();
        } else if let Some((symbol, spelling)) =
            FOREIGN.iter().find(|(symbol, _)| rest.starts_with(symbol))
        {
            let mistake = Mistake::new(at, format!("`{symbol}` is not valid here"));
            return Err(mistake.suggesting(vec![(*spelling).into()]));
        } else if let Some(symbol) = SYMBOLS.iter().find(|symbol| rest.starts_with(**symbol)) {
            tokens.push((at, Token::Symbol(symbol)));
            at += symbol.len();
        } else {
            return Err(Mistake::new(at, format!("`{first}` is not valid here")));
        }
    }
    tokens.push((text.len(), Token::End));
    Ok(tokens)
}

fn prefix(text: &str, belongs: fn(char) -> bool) -> &str {
    &text[..text.find(|c: char| !belongs(c)).unwrap_or(text.len())]
}

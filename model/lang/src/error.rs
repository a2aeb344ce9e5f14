//! The error of an invalid expression, and the names that it suggests.

use std::fmt;

/// An error within an expression whose text is not at hand.
#[derive(Debug)]
pub struct Mistake {
    /// The byte offset of what is wrong.
    pub at: usize,
    pub message: String,
    /// Similar known names.
    pub suggestions: Vec<String>,
}

impl Mistake {
    pub fn new(at: usize, message: impl Into<String>) -> Self {
        Self { at, message: message.into(), suggestions: Vec::new() }
    }

    pub fn unknown_name(at: usize, word: &str, names: &[String]) -> Self {
        Self::new(at, format!("unknown name `{word}`")).suggesting(suggestions(word, names))
    }

    pub fn suggesting(self, suggestions: Vec<String>) -> Self {
        Self { suggestions, ..self }
    }

    pub fn within(self, text: &str) -> ParseError {
        let Self { at, message, suggestions } = self;
        ParseError { text: text.into(), at, message, suggestions }
    }
}

/// An invalid expression. It displays as the text, a caret under the position, and a message.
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

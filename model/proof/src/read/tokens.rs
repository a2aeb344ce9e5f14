//! Splits the specification into words, symbols and quoted strings.

#[derive(Clone, Copy, Debug)]
pub struct Token {
    pub text: &'static str,
    pub file: &'static str,
    pub line: usize,
    /// Whether the token is in the first column, where only a declaration may begin.
    pub begins_item: bool,
}

/// Splits the sources into tokens. The end is marked by an empty token with `begins_item` set.
pub fn split(sources: &[(&'static str, &'static str)]) -> Vec<Token> {
    let mut tokens = Vec::new();
    for &(file, mut rest) in sources {
        let (mut line, mut begins_item) = (1, true);
        while !rest.is_empty() {
            let text;
            (text, rest) = rest.split_at(length(rest));
            if !text.starts_with('#') && !text.trim().is_empty() {
                tokens.push(Token { text, file, line, begins_item });
            }
            line += text.matches('\n').count();
            begins_item = text == "\n";
        }
    }
    tokens.push(Token { text: "", file: "the end", line: 0, begins_item: true });
    tokens
}

fn length(text: &str) -> usize {
    let in_word = |it: char| it.is_alphanumeric() || "_-".contains(it);
    let end = match text.chars().next() {
        Some('#') => text.find('\n'),
        Some(quote @ ('"' | '\'')) => text[1..].find(quote).map(|at| at + 2),
        Some(first) if first.is_alphanumeric() => text.find(|it| !in_word(it)),
        _ if ["=>", ":=", "<=", ">=", "!="].iter().any(|it| text.starts_with(it)) => Some(2),
        first => first.map(char::len_utf8),
    };
    end.unwrap_or(text.len())
}

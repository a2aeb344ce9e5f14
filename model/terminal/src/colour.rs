//! Highlights failures.

use std::io::IsTerminal as _;

use clap::builder::styling::{AnsiColor, Style};

/// The words that are printed in colour. The output must be just as clear without colour.
const HIGHLIGHTED: &[&str] = &[
    "LOST",
    "TRUNCATES",
    "DIVERGE",
    "AT RISK",
    "MISLED",
    "DUPLICATED",
    "STALLS",
    "VIOLATED",
    "VACUOUS",
    "NOT AS EXPECTED",
    "PANICKED",
    "DIES",
    "✗",
];

/// Highlights failures on a terminal, or if `CLICOLOR_FORCE` is set. Respects `NO_COLOR` and
/// `TERM=dumb`.
pub fn colourize(text: String) -> String {
    let terminal = || {
        let enabled = anstyle_query::clicolor() != Some(false);
        enabled && anstyle_query::term_supports_color() && std::io::stdout().is_terminal()
    };
    let coloured = !anstyle_query::no_color() && (anstyle_query::clicolor_force() || terminal());
    if coloured { highlight(&text) } else { text }
}

fn highlight(text: &str) -> String {
    let style = Style::new().bold().fg_color(Some(AnsiColor::Red.into()));
    let paint = |text: String, word: &&str| text.replace(word, &format!("{style}{word}{style:#}"));
    HIGHLIGHTED.iter().fold(text.to_owned(), paint)
}

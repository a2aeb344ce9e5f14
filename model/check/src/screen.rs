//! The size of one screen, and text that keeps within it.

use terminal_size::{Width, terminal_size_of};
use textwrap::{Options, WordSplitter};

/// The lines of one screen.
pub const LINES: usize = 50;

/// Its columns.
pub const WIDTH: usize = 100;

/// The columns of the terminal on standard output, or [`WIDTH`] if there is none.
pub fn terminal_width() -> usize {
    terminal_size_of(std::io::stdout()).map_or(WIDTH, |(Width(columns), _)| columns.into())
}

/// The columns of the terminal on standard error, if there is one.
pub fn status_width() -> Option<usize> {
    terminal_size_of(std::io::stderr()).map(|(Width(columns), _)| columns.into())
}

/// A paragraph that begins with `label`, and whose other lines are indented as far. It is
/// narrower than [`WIDTH`] only on a narrower terminal.
pub fn wrap(label: &str, text: &str) -> String {
    let indent = " ".repeat(label.chars().count());
    let options =
        options(terminal_width().min(WIDTH)).initial_indent(label).subsequent_indent(&indent);
    textwrap::fill(text.trim_end(), options) + "\n"
}

/// The lines of a text in a column of this width. Only a word that is wider is split.
pub fn column(text: &str, width: usize) -> Vec<String> {
    textwrap::wrap(text, options(width).break_words(true)).into_iter().map(String::from).collect()
}

/// Names such as `truncate-to-hw` are not split at their hyphens, so that they can be copied.
fn options<'a>(width: usize) -> Options<'a> {
    Options::new(width).break_words(false).word_splitter(WordSplitter::NoHyphenation)
}

//! The screen size that output is designed for, and text wrapping to fit it.

use terminal_size::{Width, terminal_size_of};
use textwrap::{Options, WordSplitter};

/// The height of a screen, in lines.
pub const LINES: usize = 50;

/// The width of a screen, in columns.
pub const WIDTH: usize = 100;

/// Returns the width of the terminal on standard output, or [`WIDTH`] if there is none.
pub fn terminal_width() -> usize {
    terminal_size_of(std::io::stdout()).map_or(WIDTH, |(Width(columns), _)| columns.into())
}

/// Returns the width of the terminal on standard error, if there is one.
pub fn status_width() -> Option<usize> {
    terminal_size_of(std::io::stderr()).map(|(Width(columns), _)| columns.into())
}

/// Wraps `text` after `label`, with a hanging indent. Lines fit both [`WIDTH`] and the terminal.
pub fn wrap(label: &str, text: &str) -> String {
    let indent = " ".repeat(label.chars().count());
    let options =
        options(terminal_width().min(WIDTH)).initial_indent(label).subsequent_indent(&indent);
    textwrap::fill(text.trim_end(), options) + "\n"
}

/// Wraps `text` to `width`. A word is split only if it is wider than the column.
pub fn column(text: &str, width: usize) -> Vec<String> {
    textwrap::wrap(text, options(width).break_words(true)).into_iter().map(String::from).collect()
}

/// Returns wrapping options that do not split at hyphens, so that names such as `truncate-to-hw`
/// can be copied.
fn options<'a>(width: usize) -> Options<'a> {
    Options::new(width).break_words(false).word_splitter(WordSplitter::NoHyphenation)
}

/// Formats a count with its noun, as in `1 topic` or `1,000 topics`.
pub fn counted(count: usize, noun: &str) -> String {
    klog_studies::text::counted(count as u64, &format!("{noun}s"))
}

/// Joins items as in `a, b and c`.
pub fn listed(items: &[impl AsRef<str>]) -> String {
    let items: Vec<&str> = items.iter().map(AsRef::as_ref).collect();
    match items.split_last() {
        Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
        _ => items.concat(),
    }
}

/// Writes to standard output at once. Unlike `print!`, it does not panic on an error.
pub fn write_out(text: &str) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

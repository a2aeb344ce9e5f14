//! The screen size that output is designed for, and text wrapping to fit it.

pub use klog_show::text::listed;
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

/// The labels of the rows of a verdict.
const LABELS: [&str; 4] = ["Cause:", "Fix:", "Also:", "Next:"];

/// Wraps each sentence by itself. One that starts with a dash or a label hangs from that.
pub fn paragraphs(sentences: impl IntoIterator<Item = String>) -> String {
    let wrapped = sentences.into_iter().map(|sentence| match sentence.split_once(' ') {
        Some(("-", item)) => wrap("- ", item),
        Some((label, text)) if LABELS.contains(&label) => wrap(&format!("{label:7}"), text),
        _ => wrap("", &sentence),
    });
    wrapped.collect()
}

/// Formats the command with which a verdict ends. It is broken only before a flag, and so that a
/// shell reads it as one line.
pub fn next_command(command: &str) -> String {
    let mut lines = vec!["Next: ".to_owned()];
    for part in split_before_flags(command) {
        let line = lines.last_mut().expect("it starts with one");
        if line.len() + part.len() + " ".len() + " \\".len() <= WIDTH || line.ends_with(' ') {
            line.push(' ');
            line.push_str(&part);
        } else {
            lines.push(format!("         {part}"));
        }
    }
    lines.join(" \\\n") + "\n"
}

/// Splits a command before each flag that is not within single quotes.
fn split_before_flags(command: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut is_quoted = false;
    for piece in command.split_inclusive(" --") {
        if piece.matches('\'').count() % 2 == 1 {
            is_quoted = !is_quoted;
        }

        let last = parts.last_mut().expect("it starts with one");
        match piece.strip_suffix(" --") {
            Some(before_flag) if !is_quoted => {
                *last += before_flag;
                parts.push("--".to_owned());
            }
            _ => *last += piece,
        }
    }
    parts
}

/// The width of a table.
pub fn table_width() -> usize {
    terminal_width().min(WIDTH)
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
    klog_search::text::counted(count as u64, &format!("{noun}s"))
}

/// Writes to standard output at once. Unlike `print!`, it does not panic on an error.
pub fn write_out(text: &str) -> std::io::Result<()> {
    use std::io::Write as _;
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())?;
    out.flush()
}

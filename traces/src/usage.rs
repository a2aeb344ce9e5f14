//! Helpers that the command-line programs share: names, text files and errors.

use std::char::REPLACEMENT_CHARACTER;
use std::io::{self, Write as _};

/// Finds the known name that matches `typed`, ignoring letter case and any `-`, `_` or space
/// between words. An exact match is preferred.
pub fn spelled<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let same = known.into_iter().filter(|name| letters(name).eq(letters(typed)));
    same.min_by_key(|name| *name != typed)
}

/// Normalizes a name for comparison. A leading dash is kept, because acks -1 is not acks 1.
fn letters(name: &str) -> impl Iterator<Item = char> {
    let counts =
        |&(index, c): &(usize, char)| index == 0 || !(c.is_whitespace() || "-_–".contains(c));
    name.trim().char_indices().filter(counts).map(|(_, c)| c.to_ascii_lowercase())
}

/// Decodes a file in UTF-8, or in UTF-16 with a byte order mark. Removes trailing white space, and
/// ends each line with `\n`. The error is the number of the first line that is not valid text.
pub fn plain_text(bytes: &[u8]) -> Result<String, usize> {
    let (text, _, is_malformed) = encoding_rs::UTF_8.decode(bytes);
    if is_malformed {
        let valid_lines = text.lines().take_while(|line| !line.contains(REPLACEMENT_CHARACTER));
        return Err(valid_lines.count() + 1);
    }

    // A file without any line feed may end its lines with carriage returns alone.
    let text = text.trim_end();
    let lines = text.split_terminator(if text.contains('\n') { '\n' } else { '\r' });
    let mut plain = String::with_capacity(text.len() + 1);
    plain.extend(lines.flat_map(|line| [line.trim_end(), "\n"]));
    Ok(plain)
}

/// Formats a number with thousands separators.
pub fn thousands(n: u64) -> String {
    let digits = n.to_string();
    let mut text = String::new();
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a count with its noun, which is given as a regular plural: "1 crash", "2 crashes".
pub fn counted(n: u64, plural: &str) -> String {
    let ending = if plural.ends_with("hes") || plural.ends_with("sses") { "es" } else { "s" };
    let singular = plural.strip_suffix(ending).unwrap_or(plural);
    let noun = if n == 1 { singular } else { plural };
    format!("{} {noun}", thousands(n))
}

/// Like `eprintln!`, but does not panic if stderr is closed: the exit code still reports the error.
pub fn print_error(line: &str) {
    let _ = writeln!(io::stderr(), "{line}");
}

//! Reads and writes text as `java.util.Properties` does.
//!
//! The crate `java-properties` does the reading. Three of its readings differ from Java's, and are
//! corrected here: it rejects a surrogate pair, it rejects a comment with `\u` as in `C:\users`,
//! and it drops a last line that ends with a backslash.

use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};

use crate::{Secret, with_line_feeds};

/// A name and its value, without their escapes.
#[derive(Clone, PartialEq, Eq)]
pub struct Property {
    /// The line in which it begins, counted from 1.
    pub line: usize,
    /// A line that lacks its name may have a password here. [`crate::quoting`] decides what a
    /// message shows of it.
    pub name: String,
    /// It keeps the white space at its end.
    pub value: Secret,
}

/// A property with a `\u` that stands for no character. Java refuses the whole file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed {
    /// The line in which the property begins.
    pub line: usize,
}

impl Malformed {
    /// What is wrong, and what to write instead.
    pub const MESSAGE: &str =
        "`\\u` needs the four hexadecimal digits of a character; write `\\\\` for a backslash";
}

/// Returns the properties in the order of their lines.
pub fn parse(text: &str) -> Vec<Result<Property, Malformed>> {
    let text = without_surrogates(&with_line_feeds(text)) + "\n";
    let lines: Vec<&str> = text.trim_start_matches('\u{feff}').lines().collect();

    let mut properties = Vec::new();
    for item in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        match item {
            Ok(item) => {
                let line = item.line_number();
                if let LineContent::KVPair(name, value) = item.consume_content() {
                    properties.push(Ok(Property { line, name, value: value.into() }));
                }
            }
            Err(error) => {
                let line = error.line_number().unwrap_or(1);
                if !is_comment(lines[line - 1]) {
                    properties.push(Err(Malformed { line }));
                }
            }
        }
    }
    properties
}

/// Whether a line that continues no other is a comment.
pub fn is_comment(line: &str) -> bool {
    line.trim_start_matches([' ', '\t', '\x0c']).starts_with(['#', '!'])
}

/// Replaces each pair of escapes such as `\uD83D\uDE00` with its character.
fn without_surrogates(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some(backslash) = rest.find('\\') {
        let (before, escape) = rest.split_at(backslash);
        text.push_str(before);

        if let Some((character, after)) = surrogate_pair(escape) {
            text.push(character);
            rest = after;
        } else {
            // The second of two backslashes begins no escape.
            let (kept, after) = escape.split_at(if escape.starts_with("\\\\") { 2 } else { 1 });
            text.push_str(kept);
            rest = after;
        }
    }
    text + rest
}

/// Returns the character of the surrogate pair with which `text` begins, and what follows it.
fn surrogate_pair(text: &str) -> Option<(char, &str)> {
    let (high, rest) = code_unit(text)?;
    let (low, rest) = code_unit(rest)?;
    let character = char::decode_utf16([high, low]).next()?.ok()?;
    (character.len_utf16() == 2).then_some((character, rest))
}

fn code_unit(text: &str) -> Option<(u16, &str)> {
    let (digits, rest) = text.strip_prefix("\\u")?.split_at_checked(4)?;
    Some((u16::from_str_radix(digits, 16).ok()?, rest))
}

/// Returns the line, with its end, from which [`parse`] and Java read this name and value. It is
/// ASCII.
///
/// The writer of `java-properties` gives some characters too few or too many digits.
pub fn line(name: &str, value: &Secret) -> Secret {
    let name = escaped(name, " :=#!");
    let value = escaped(value.expose(), "");
    let first_blank = if value.starts_with(' ') { "\\" } else { "" };
    format!("{name}={first_blank}{value}\n").into()
}

/// Escapes backslashes, the `special` characters, and all that is not printable ASCII.
fn escaped(text: &str, special: &str) -> String {
    let escape = |unit: u16| match char::from_u32(unit.into()) {
        Some(plain) if plain == '\\' || special.contains(plain) => format!("\\{plain}"),
        Some(plain @ ' '..='~') => plain.to_string(),
        _ => format!("\\u{unit:04X}"),
    };
    text.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::{Malformed, line, parse};

    fn pairs(text: &str) -> Vec<(String, String)> {
        let properties = parse(text).into_iter().map(Result::unwrap);
        properties.map(|property| (property.name, property.value.expose().to_owned())).collect()
    }

    /// Texts, and what `java.util.Properties` 17 reads from each.
    const READINGS: &[(&str, &[(&str, &str)])] = &[
        ("a=1\r\nb:2\rc 3\n", &[("a", "1"), ("b", "2"), ("c", "3")]),
        (" \t\x0ca \x0c= \t1 ", &[("a", "1 ")]),
        ("a\x0c1\nb\nc==1\nd :=1", &[("a", "1"), ("b", ""), ("c", "=1"), ("d", "=1")]),
        ("a\\ b\\=c\\:d=1", &[("a b=c:d", "1")]),
        ("enabl\\u0065=tru\\u0065", &[("enable", "true")]),
        ("a=\\t\\n\\r\\f\\b\\\"\\\\", &[("a", "\t\n\r\x0cb\"\\")]),
        ("a=\\uD83D\\uDE00\\ud83d\\ude00", &[("a", "😀😀")]),
        ("a=\\\\uD83D\\\\uDE00", &[("a", "\\uD83D\\uDE00")]),
        ("a=\\u0041\\u0042", &[("a", "AB")]),
        ("a=1 # b", &[("a", "1 # b")]),
        // Continued lines.
        ("a=1\\\n  2\\\r\n\t3\\\r\x0c4", &[("a", "1234")]),
        ("a=1\\ \nb=2", &[("a", "1 "), ("b", "2")]),
        ("a=1\\\\\nb=2", &[("a", "1\\"), ("b", "2")]),
        ("a=1\\\\\\\nb=2", &[("a", "1\\b=2")]),
        ("a=1\\\n\nb=2", &[("a", "1"), ("b", "2")]),
        ("a=1\\\n#2", &[("a", "1#2")]),
        ("a\\\n  b \\\n = \\\n 1", &[("ab", "1")]),
        ("a=\\u00\\\n41", &[("a", "A")]),
        ("a=1\\", &[("a", "1")]),
        // Comments.
        ("# a\\\nb=1\n\t! c=2", &[("b", "1")]),
        ("# a\rb=1", &[("b", "1")]),
        ("# C:\\users\nb=1", &[("b", "1")]),
        ("# a\u{85}b=1\u{2028}c=2", &[]),
    ];

    #[test]
    fn a_text_is_read_as_java_reads_it() {
        for (text, expected) in READINGS {
            let pairs = pairs(text);
            let pairs: Vec<_> = pairs.iter().map(|(name, value)| (&**name, &**value)).collect();
            assert_eq!(pairs, *expected, "{text:?}");
        }
    }

    #[test]
    fn a_property_has_the_number_of_its_first_line() {
        let text = "# a\r\nb=\\\r\n1\r\rc=C:\\users\nd=\\\n\\u00\ne=\\uD83D\nf=1";
        let lines: Vec<_> = parse(text).into_iter().map(|item| Ok(item?.line)).collect();
        let malformed = |line| Err(Malformed { line });
        assert_eq!(lines, [Ok(2), malformed(5), malformed(6), malformed(8), Ok(9)]);
    }

    #[test]
    fn a_written_line_reads_back_the_same() {
        let pieces = ["", " ", "\\", "\n", "\r", "\t", "\u{1}", "=", ":", "#", "!", "u", "ä", "😀"];
        for first in pieces {
            for second in pieces {
                let text = [first, second].concat();
                let written = line(&text, &text.as_str().into());
                assert_eq!(pairs(written.expose()), [(text.clone(), text)]);
            }
        }
    }
}

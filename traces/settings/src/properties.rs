//! Reads and writes text as `java.util.Properties` does.
//!
//! The crate `java-properties` does the reading. Some of its readings differ from Java's, so
//! [`parse`] first respells those lines in a way on which the two agree.

use std::collections::BTreeMap;

use encoding_rs::UTF_8;
use java_properties::{LineContent, PropertiesIter};

use crate::{Secret, quoting, with_line_feeds};

/// What Java takes for white space.
const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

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
    /// A line that looks like a setting of its own, but that a backslash has joined to this one.
    pub swallowed: Option<usize>,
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
    let (text, swallowed) = respelled(text);

    let mut properties = Vec::new();
    for item in PropertiesIter::new_with_encoding(text.as_bytes(), UTF_8) {
        match item.map(|item| (item.line_number(), item.consume_content())) {
            Ok((line, LineContent::KVPair(name, value))) => {
                // The options of a login module look like settings, and have lines of their own.
                let is_jaas = name.to_lowercase().contains("jaas");
                let swallowed = swallowed.get(&line).copied().filter(|_| !is_jaas);
                properties.push(Ok(Property { line, name, value: value.into(), swallowed }));
            }
            Ok((_, LineContent::Comment(_))) => {}
            Err(error) => {
                properties.push(Err(Malformed { line: error.line_number().unwrap_or(1) }));
            }
        }
    }
    properties
}

/// Returns a text that the library reads as Java reads `text`, with the same line numbers. Also
/// returns each swallowed line, by the first line of its property.
fn respelled(text: &str) -> (String, BTreeMap<usize, usize>) {
    let mut respelled = String::new();
    let mut swallowed = BTreeMap::new();
    // The first line of the property that the next line continues.
    let mut open = None;

    for (number, line) in (1..).zip(with_line_feeds(text).trim_start_matches('\u{feff}').lines()) {
        let line = line.trim_start_matches(BLANKS);
        match open {
            // The library rejects `C:\users` in a comment, and finds no comment after a lone `\`.
            None if is_comment(line) || line == "\\" => {
                respelled.push('\n');
                continue;
            }
            Some(first) if is_setting(line) => drop(swallowed.entry(first).or_insert(number)),
            _ => {}
        }

        // The library skips more kinds of white space than Java, and rejects surrogate pairs.
        if line.starts_with(char::is_whitespace) {
            respelled.push('\\');
        }
        respelled += &without_surrogates(line);
        respelled.push('\n');

        open = continues(line).then(|| open.unwrap_or(number));
    }
    (respelled, swallowed)
}

/// Whether a line that continues no other is a comment.
pub fn is_comment(line: &str) -> bool {
    line.trim_start_matches(BLANKS).starts_with(['#', '!'])
}

/// Whether the next line belongs to this one, which is no comment.
pub fn continues(line: &str) -> bool {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    backslashes % 2 == 1
}

/// Whether a line has a name with dots, and then a value. `host.example:9092` has not.
fn is_setting(line: &str) -> bool {
    let rest = line.trim_start_matches(quoting::is_of_name);
    let name = &line[..line.len() - rest.len()];

    let follows_blank = rest.starts_with(BLANKS) || rest.starts_with(": ");
    let has_value = rest.trim_start_matches(BLANKS).starts_with(|next| !",\\".contains(next));
    let is_password = quoting::end_of_secret_name(name).is_some() && !rest.is_empty();
    name.contains('.') && (rest.starts_with('=') || (follows_blank && has_value) || is_password)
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
        ("a=1\\\n \u{a0}2", &[("a", "1\u{a0}2")]),
        // Comments.
        ("\\\n# a\\\nb=1", &[("b", "1")]),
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
    fn a_swallowed_setting_is_found_and_a_continued_list_is_not() {
        let swallowed = |text: &str| parse(text)[0].as_ref().unwrap().swallowed;
        for line in ["b.c=1", "  b.c = 1", "b.c: 1", "b.c 1", "b.password:x"] {
            assert_eq!(swallowed(&format!("a=\\\n1\\\n{line}")), Some(3), "{line}");
        }
        for line in ["b.example:9092", "b.Class \\", "b.Class , c.Class", "SSL://b.c:1", "MIIb=="] {
            assert_eq!(swallowed(&format!("a=1,\\\n{line}")), None, "{line}");
        }
        assert_eq!(swallowed("sasl.jaas.config=Module required \\\n  oauth.client.id=a;"), None);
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

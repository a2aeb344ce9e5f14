//! Reads Java properties files, in any of the common text encodings.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

const MAX_BYTES: u64 = 1 << 20;

/// Reads a settings file with [`text`]. The error is a one-line message with a remedy.
pub fn read(path: &Path) -> Result<String, String> {
    text(path).map_err(|why| format!("{why}; name a file of settings"))
}

/// The text of a file in UTF-8, UTF-16 or Latin-1.
#[expect(clippy::disallowed_methods, reason = "a program reads its settings")]
pub fn text(path: &Path) -> Result<String, String> {
    let shown = path.display();
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read {shown}: {error}"))?;

    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().map(|pair| unit(*pair)).collect();
        String::from_utf16_lossy(&units)
    };
    // UTF-16 shows in a byte order mark, or in the zero byte of a first character that is ASCII.
    let text = match bytes[..] {
        [0xff, 0xfe, ..] | [_, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, _, ..] => utf16(u16::from_be_bytes),
        // What is not valid UTF-8 counts as Latin-1, where each byte is one character.
        _ => String::from_utf8(bytes.clone())
            .unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect()),
    };

    if bytes.len() as u64 > MAX_BYTES || text.contains('\0') {
        return Err(format!("{shown} is not text of at most 1 MiB"));
    }
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Returns the line number, name and value of each property.
pub fn parse(text: &str) -> Vec<(usize, String, String)> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']).map(str::trim));
    let mut properties = Vec::new();
    while let Some((number, line)) = lines.next() {
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue;
        }

        let mut line = line.to_owned();
        // An odd number of backslashes at the end continues the property on the next line.
        while line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1 {
            line.pop();
            if let Some((_, next)) = lines.next() {
                line.push_str(next);
            }
        }

        // As in Java, the name ends at `=`, `:` or white space.
        let end = line.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
        let (name, rest) = line.split_at(end.unwrap_or(line.len()));
        let rest = rest.trim_start();
        let value = rest.strip_prefix(['=', ':']).unwrap_or(rest).trim();
        properties.push((number, name.to_owned(), unescaped(value)));
    }
    properties
}

/// Undoes Java's escapes: a backslash before `:` and `=`, and forms such as `\u00e4` for non-ASCII
/// characters.
fn unescaped(mut rest: &str) -> String {
    let mut text = String::new();
    while let Some((before, after)) = rest.split_once('\\') {
        text.push_str(before);

        let digits = after.strip_prefix('u').and_then(|tail| tail.get(..4));
        let code = digits.and_then(|digits| u32::from_str_radix(digits, 16).ok());
        if let Some(escaped) = code.and_then(char::from_u32) {
            text.push(escaped);
            rest = &after["u0000".len()..];
        } else if let Some(escaped) = after.chars().next() {
            text.push(escaped);
            rest = &after[escaped.len_utf8()..];
        } else {
            return text;
        }
    }
    text + rest
}

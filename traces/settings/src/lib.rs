//! Reads what a user gives the three programs: command lines, and files of settings. It knows
//! nothing of replication.
//!
//! Any value may be a password, also that of a harmless setting: one stray backslash joins the next
//! line to it. So every value is a [`Secret`], which cannot be printed.

pub mod command_line;
pub mod properties;
pub mod quoting;
mod secret;

pub use secret::Secret;

use encoding_rs::{UTF_8, WINDOWS_1252};

/// Turns a file into text whose lines end with `\n`.
///
/// A byte order mark decides the encoding. Without one, a file that is not UTF-8 is in Latin-1, as
/// Java writes properties.
pub fn decode(bytes: &[u8]) -> String {
    let encoding = if str::from_utf8(bytes).is_ok() { UTF_8 } else { WINDOWS_1252 };
    let (text, ..) = encoding.decode(bytes);
    with_line_feeds(&text)
}

/// Ends each line with `\n`. For Java and YAML, a carriage return alone ends a line too.
fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn a_file_reads_the_same_however_it_was_saved() {
        let clean = "rack=zürich \nid=1\n";
        let windows = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
        let copies: [Vec<u8>; 6] = [
            clean.into(),
            clean.replacen('\n', "\r", 1).into(),
            clean.chars().map(|c| c as u8).collect(),
            windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            windows.into(),
        ];
        for copy in copies {
            assert_eq!(decode(&copy), clean);
        }
    }
}

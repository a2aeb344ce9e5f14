//! Kafka's checkpoint format: a version line, a count line, and one line per entry.
//!
//! klog adds a checksum in the only place that Kafka's parser ignores: as blanks at the end of the
//! last entry. It is therefore replaced atomically with the entries. A file without it, as Kafka
//! writes one, is believed.

use crate::disk::Disk;
use crate::log::LogError;

const CHECKSUM_BITS: usize = 32;

/// Reads a version 0 checkpoint. `parse` decodes one entry or returns what it expected. A missing
/// file has no entries. The count is untrusted, so nothing is preallocated from it.
pub fn read<D: Disk, T>(
    disk: &D,
    name: &str,
    remedy: &'static str,
    mut parse: impl FnMut(&[&str]) -> Result<T, &'static str>,
) -> Result<Vec<T>, LogError> {
    let Some(bytes) = disk.read_file(name)? else {
        return Ok(Vec::new());
    };
    let file = disk.path(name).display().to_string();
    // Accept a byte order mark and trailing white space, which an editor or Kafka on Windows may
    // leave.
    let text = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii_end();
    // An empty file is valid, because Kafka creates a checkpoint file before it writes to it.
    if bytes.is_empty() {
        return Ok(Vec::new());
    }

    let mut lines = Lines { file, rest: text.split(|b| *b == b'\n'), line: 0, remedy };
    lines.next("version 0", |words| matches!(words, ["0"]).then_some(()))?;
    let count: u64 = lines.next("a count of lines", |words| match words {
        [count] => parse_number(count),
        _ => None,
    })?;

    let mut entries = Vec::new();
    let mut entry_texts = Vec::new();
    for _ in 0..count {
        let line = lines.take("as many entries as the count line gives")?;
        let words = lines.words(line, "text")?;
        entries.push(parse(&words).map_err(|want| lines.error(want, line))?);
        entry_texts.push(words.join(" "));
    }
    if let Some(line) = lines.rest.next() {
        lines.line += 1;
        return Err(lines.error("no more entries than the count line gives", line));
    }

    // A few blanks may be an editor's, but a long run is a checksum, even if it is incomplete.
    let blanks = &bytes[bytes.trim_ascii_end().len()..];
    if blanks.len() >= CHECKSUM_BITS / 2 && !blanks.starts_with(checksum(&entry_texts).as_bytes()) {
        let expected = "blanks at its end that encode the checksum of all entries";
        return Err(lines.failed(expected, "those of other entries".to_owned()));
    }
    Ok(entries)
}

pub fn write<D: Disk>(disk: &mut D, name: &str, lines: &[String]) -> Result<(), LogError> {
    Ok(disk.replace(name, of(lines).as_bytes())?)
}

/// Returns the content of a checkpoint with these entries.
pub fn of(lines: &[String]) -> String {
    let mut text = format!("0\n{}\n", lines.len());
    if !lines.is_empty() {
        text.extend([&lines.join("\n"), &checksum(lines), "\n"]);
    }
    text
}

/// Returns the CRC-32C of these entries, with a space for each 0 bit and a tab for each 1 bit.
fn checksum(entries: &[String]) -> String {
    let crc = crc_fast::crc32_iscsi(entries.join("\n").as_bytes());
    (0..CHECKSUM_BITS).map(|bit| if crc >> bit & 1 == 1 { '\t' } else { ' ' }).collect()
}

/// Parses unsigned decimal digits that fit in an `i64`.
pub fn parse_number<T: TryFrom<u64>>(word: &str) -> Option<T> {
    if !word.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let number: i64 = word.parse().ok()?;
    T::try_from(number.cast_unsigned()).ok()
}

/// A line reader that tracks the position for error messages.
struct Lines<'a> {
    file: String,
    rest: std::slice::Split<'a, u8, fn(&u8) -> bool>,
    line: u64,
    remedy: &'static str,
}

impl<'a> Lines<'a> {
    /// Takes the next line, and parses its words.
    fn next<T>(
        &mut self,
        expected: &'static str,
        parse: impl FnOnce(&[&str]) -> Option<T>,
    ) -> Result<T, LogError> {
        let line = self.take(expected)?;
        let words = self.words(line, expected)?;
        parse(&words).ok_or_else(|| self.error(expected, line))
    }

    /// Takes the next line. `expected` is what an error says should have come.
    fn take(&mut self, expected: &'static str) -> Result<&'a [u8], LogError> {
        self.line += 1;
        self.rest.next().ok_or_else(|| self.failed(expected, "the end of the file".to_owned()))
    }

    fn words(&self, line: &'a [u8], expected: &'static str) -> Result<Vec<&'a str>, LogError> {
        let text = std::str::from_utf8(line).map_err(|_| self.error(expected, line))?;
        Ok(text.split_ascii_whitespace().collect())
    }

    fn error(&self, expected: &'static str, line: &[u8]) -> LogError {
        // A corrupt file may be one long line; show only its beginning.
        let shown = String::from_utf8_lossy(&line[..line.len().min(80)]);
        self.failed(expected, format!("{shown:?}"))
    }

    fn failed(&self, expected: &'static str, found: String) -> LogError {
        LogError::CorruptText {
            file: self.file.clone(),
            line: self.line,
            expected,
            found,
            remedy: self.remedy,
        }
    }
}

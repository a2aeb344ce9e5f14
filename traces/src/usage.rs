//! Helpers that the command-line programs share: lenient parsing of input, and one-line errors.

use std::char::REPLACEMENT_CHARACTER;
use std::io::{self, ErrorKind, Write as _};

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

/// Condenses clap's error output to one line: the error, its tips, and which `--help` to read.
pub fn one_line(program: &str, subcommand: Option<&str>, printed: &str) -> String {
    let lines = printed.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:"));
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("For more information"));
    // Whoever mistypes a flag does not mean it as a file name.
    let lines = lines.filter(|line| !line.starts_with("tip: to pass '--"));
    let parts: Vec<&str> = lines.map(|line| line.strip_prefix("error: ").unwrap_or(line)).collect();
    let what = parts.join("; ").replace(":; ", ": ");
    format!("{program}: {what}; see `{} --help`", command(program, subcommand, printed))
}

/// Returns the command whose `--help` the user should read, as named in clap's usage line. Falls
/// back to `program` and `subcommand`, because clap prints no usage line for an invalid value.
fn command(program: &str, subcommand: Option<&str>, printed: &str) -> String {
    let Some(usage) = printed.lines().find_map(|line| line.trim().strip_prefix("Usage: ")) else {
        return [Some(program), subcommand].into_iter().flatten().collect::<Vec<_>>().join(" ");
    };
    let words = usage.split(' ');
    let plain = |word: &&str| word.bytes().all(|b| b.is_ascii_lowercase() || b == b'-');
    let named: Vec<&str> =
        words.take_while(|word| !word.starts_with('-')).take_while(plain).collect();
    named.join(" ")
}

/// Like `eprintln!`, but does not panic if stderr is closed: the exit code still reports the error.
/// An error of the operating system in the line is put in plain words.
pub fn print_error(line: &str) {
    let _ = writeln!(io::stderr(), "{}", in_plain_words(line));
}

/// Messages of Rust's standard library, and what they mean to a user.
const LIBRARY_MESSAGES: [(&str, &str); 7] = [
    ("invalid digit found in string", "write a whole number"),
    ("cannot parse integer from empty string", "write a whole number"),
    ("number too large to fit in target type", "the number is too large"),
    ("number too small to fit in target type", "the number is too small"),
    ("invalid socket address syntax", "write an IP address and a port, such as 127.0.0.1:3000"),
    ("stream did not contain valid UTF-8", "not UTF-8 text"),
    ("failed to fill whole buffer", "the data ends too early"),
];

/// Rewords every error of the operating system or the standard library in a message.
///
/// It works on text, because such errors arrive inside the messages of many libraries. The program
/// `klog` does not depend on this crate, and has the same words in impl/src/program/wording.rs.
pub fn in_plain_words(message: &str) -> String {
    let mut plain = message.to_owned();

    // An error of the system is printed as `TEXT (os error CODE)`. Rebuild it from its code, so
    // that only that exact text is replaced.
    for rest in message.split("(os error ").skip(1) {
        let Some(Ok(code)) = rest.split(')').next().map(str::parse) else { continue };
        let error = io::Error::from_raw_os_error(code);
        plain = plain.replace(&error.to_string(), &meaning(&error));
    }
    for (original, meant) in LIBRARY_MESSAGES {
        plain = plain.replace(original, meant);
    }

    // The resolver's reason differs from system to system, and ends where the next clause begins.
    while let Some((before, rest)) = plain.split_once("failed to lookup address information") {
        let after = rest.trim_start_matches(|letter| !";,)\"\n".contains(letter));
        plain = format!("{before}the host name cannot be resolved{after}");
    }
    plain
}

fn meaning(error: &io::Error) -> String {
    let meant = match error.kind() {
        ErrorKind::NotFound => "it does not exist",
        ErrorKind::IsADirectory => "it is a folder, not a file",
        ErrorKind::NotADirectory => "a file is where the path needs a folder",
        ErrorKind::AlreadyExists => "a file of that name is in the way",
        ErrorKind::DirectoryNotEmpty => "the folder is not empty",
        ErrorKind::InvalidFilename => "the name is too long",
        ErrorKind::PermissionDenied => "you do not have permission",
        ErrorKind::ReadOnlyFilesystem => "the disk is read-only",
        ErrorKind::StorageFull => "the disk is full",
        ErrorKind::QuotaExceeded => "your disk quota is used up",
        ErrorKind::FileTooLarge => "the file would exceed the size limit",
        ErrorKind::AddrInUse => "the port is in use",
        ErrorKind::AddrNotAvailable => "this machine does not have that address",
        ErrorKind::ConnectionRefused => "nothing listens on that port",
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => "the other end has closed",
        ErrorKind::HostUnreachable | ErrorKind::NetworkUnreachable => "the host cannot be reached",
        ErrorKind::TimedOut => "there was no response in time",
        _ => {
            let text = error.to_string().to_lowercase();
            return text.split(" (os error").next().unwrap_or_default().to_owned();
        }
    };
    meant.to_owned()
}

#[cfg(test)]
mod tests {
    use super::{in_plain_words, one_line};

    #[test]
    fn errors_of_the_system_are_reworded_wherever_they_stand() {
        let [missing, folder, rare] = [2, 21, 24].map(std::io::Error::from_raw_os_error);
        assert_eq!(
            in_plain_words(&format!("a: {missing}, b: {folder}; name a file")),
            "a: it does not exist, b: it is a folder, not a file; name a file"
        );
        assert_eq!(in_plain_words(&rare.to_string()), "too many open files");
        assert_eq!(
            in_plain_words("a:1: failed to lookup address information: Name unknown; fix it"),
            "a:1: the host name cannot be resolved; fix it"
        );

        let file_name = "notes (os error 2).txt and (os error x";
        assert_eq!(in_plain_words(file_name), file_name);
    }

    #[test]
    fn an_error_with_a_tip_is_one_line() {
        let printed = "error: unexpected argument '--protocl' found\n\n  tip: a similar argument \
                       exists: '--protocol'\n\nUsage: check run --protocol <PROTOCOL>\n\nFor more \
                       information, try '--help'.\n";
        assert_eq!(
            one_line("check", Some("run"), printed),
            "check: unexpected argument '--protocl' found; tip: a similar argument exists: \
             '--protocol'; see `check run --help`"
        );
        let printed = "error: invalid value '0' for '--runs <RUNS>': 0 is not in 1..=99\n\nFor \
                       more information, try '--help'.\n";
        let line = |subcommand| one_line("check", subcommand, printed);
        let what = "check: invalid value '0' for '--runs <RUNS>': 0 is not in 1..=99; see";
        assert_eq!(line(Some("bench")), format!("{what} `cargo xtask bench --help`"));
        assert_eq!(line(None), format!("{what} `check --help`"));
    }
}

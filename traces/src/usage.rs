//! One-line usage errors, shared by the command line programs.

use std::io::Write as _;

pub use crate::deprecated::usage::*;

/// Condenses clap's error output to one line: the error, its tips, and which `--help` to read.
pub fn one_line(program: &str, subcommand: Option<&str>, printed: &str) -> String {
    let lines = printed.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:"));
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("For more information"));
    let parts: Vec<&str> = lines.map(|line| line.strip_prefix("error: ").unwrap_or(line)).collect();
    let what = parts.join("; ").replace(":; ", ": ");
    format!("{program}: {what}; see `{} --help`", command(program, subcommand, printed))
}

/// The command whose `--help` to refer to, taken from the usage line. Errors about a value have no
/// usage line.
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
pub fn print_error(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

#[cfg(test)]
mod tests {
    use super::one_line;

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
        assert_eq!(line(Some("bench")), format!("{what} `check bench --help`"));
        assert_eq!(line(None), format!("{what} `check --help`"));
    }
}

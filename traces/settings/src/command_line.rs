//! Parses the command line of `check`, `conform` or `klog`. An error is one line, without
//! passwords.

mod help;

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{Error, Parser};

use crate::quoting::{HIDDEN, may_have_password};

/// Parses these words, of which the first is the program. If they ask for the help or the version,
/// prints that and exits. `--help` describes only the `common` subcommands.
pub fn parse<T: Parser>(words: &[OsString], common: &[&str]) -> Result<T, String> {
    T::try_parse_from(words).map_err(|error| match error.kind() {
        ErrorKind::DisplayVersion => error.exit(),
        ErrorKind::DisplayHelp | ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand => {
            let arranged = help::arranged(T::command(), words, common);
            arranged.try_get_matches_from(words).err().unwrap_or(error).exit()
        }
        _ => format!("{}; see `{} --help`", problem(words, &error), subcommand::<T>(words)),
    })
}

/// Returns clap's message and its tips as one line.
pub fn problem(words: &[OsString], error: &Error) -> String {
    // The reason and the tips may quote the word too, so they are left out with it.
    let kinds =
        [ContextKind::InvalidValue, ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    let quoted = kinds.iter().filter_map(|kind| error.get(*kind)).map(ToString::to_string);
    if quoted.filter(|word| !word.is_empty()).take(1).any(|word| may_have_password(words, &word)) {
        return match error.get(ContextKind::InvalidValue).and(error.get(ContextKind::InvalidArg)) {
            Some(flag) => format!("invalid value '{HIDDEN}' for '{flag}'"),
            None => format!("unexpected argument '{HIDDEN}' found, which may have a password"),
        };
    }

    let printed = error.to_string();
    let mut parts = Vec::new();
    for line in printed.trim_start_matches("error: ").lines().map(str::trim) {
        if line.starts_with("Usage:") || line.starts_with("For more information") {
            break;
        }
        // Whoever mistypes a flag does not mean it as a file name.
        if !line.is_empty() && !line.starts_with("tip: to pass '") {
            parts.push(line);
        }
    }
    parts.join("; ").replace(":; ", ": ").replace(char::is_control, " ")
}

/// Returns the innermost subcommand that the words name, such as `klog topic create`.
fn subcommand<T: Parser>(words: &[OsString]) -> String {
    let program = T::command();
    let mut path = vec![&program];
    for word in words.iter().skip(1) {
        path.extend(path[path.len() - 1].find_subcommand(word));
    }
    path.iter().map(|command| command.get_name()).collect::<Vec<_>>().join(" ")
}

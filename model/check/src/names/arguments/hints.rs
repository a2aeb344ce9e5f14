//! Says in one line why a command line of `check` or `conform` is wrong, and what to type instead.
//!
//! clap suggests only words that look similar. The hints here go by what a word means.
//!
//! A list of names is one string, separated by spaces. `is_among` looks a word up in such a list,
//! and also accepts other spellings.

use std::ffi::OsString;
use std::path::Path;

use clap::builder::PossibleValue;
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, Command, Error};
use klog_settings::quoting::{HIDDEN, may_have_password};
use klog_trace::usage::one_line;

use super::guesses::{REPLICAS, is_report};
use super::{choices, flag_named, guesses, is_among};
use crate::cli::foreign::FileKind;
use crate::cli::invocation::quoted;
use crate::cli::traces::NAME_A_TRACE;
use crate::names::shown;

/// The most commands that a hint names.
const MAX_COMMANDS: usize = 3;

/// A command with all below it, some flags that it lacks, and the hint for them.
const FLAGS: [(&str, &str, &str); 11] = [
    (
        "check",
        "bootstrap-server bootstrap-servers broker-list zookeeper",
        "`check` connects to no cluster; pipe `kafka-topics.sh --describe` into `check config -`",
    ),
    ("check", "partitions num-partitions", "a search covers one partition"),
    ("check run", "timeout", "--max-seconds limits the search, --timeouts lets produces time out"),
    ("check run", "o f", "--format chooses the output, and --fault a bug"),
    ("check run", "idempotence enable-idempotence", "--sends N makes the producer idempotent"),
    ("check run", "out output save trace", "--record FOLDER saves the traces"),
    ("check run", "liveness", "--progress checks that"),
    ("check export", "o out output", "it prints to standard output; redirect that to a file"),
    ("check show", "o out output", "it prints to standard output; redirect that to a file"),
    ("conform explore", "port", "write --address 127.0.0.1:PORT"),
    (
        "conform",
        "bootstrap-server bootstrap-servers broker-list",
        "`conform` starts its own brokers; docs/drivers.md says how to test your own system",
    ),
];

/// A command, some subcommands that it lacks, and the hint for them.
const SUBCOMMANDS: [(&str, &str, &str); 8] = [
    ("check", "verify search test check simulate", "`check run` searches for a loss"),
    ("check", "replay", "`conform replay` runs a trace on the code, and `check explain` tells it"),
    ("check", "serve ui web gui open", "`check explore` opens the Explorer"),
    ("check", "topic cluster audit lint", "`check config` judges the settings of topics"),
    ("check", "diff", "`check compare` replays a trace under two protocols"),
    ("conform", "run test check verify", "`conform replay` runs the traces on the code"),
    ("conform", "list traces", "run `check list traces`, or `conform drill --list`"),
    ("conform", "explain show export find config", "that is a command of `check`"),
];

/// Returns the whole line for a command line that clap has rejected.
pub fn refusal(program: &Command, words: &[OsString], error: &Error) -> String {
    let path = Context::of(program, words).path;
    format!("{}: {}; see `{path} --help`", program.get_name(), problem(program, words, error))
}

/// Says what is wrong with a command line, and adds a hint if there is one.
pub fn problem(program: &Command, words: &[OsString], error: &Error) -> String {
    // Take clap's own message as one line, without its closing reference to the help.
    let line = one_line("", None, &error.to_string()).replace(char::is_control, " ");
    let line = line.trim_start_matches(": ");
    let by_clap = line.rsplit_once("; see `").map_or(line, |(problem, _)| problem);

    let context = Context::of(program, words);
    let detail = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();

    // The reason and the hint may quote the word too, so both are left out.
    let kinds =
        [ContextKind::InvalidValue, ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    let word = kinds.map(detail).into_iter().find(|word| !word.is_empty());
    if word.is_some_and(|word| may_have_password(words, &word)) {
        return match error.get(ContextKind::InvalidValue).and(error.get(ContextKind::InvalidArg)) {
            Some(flag) => format!("invalid value '{HIDDEN}' for '{flag}'"),
            None => format!("unexpected argument '{HIDDEN}' found, which may have a password"),
        };
    }

    let hint = match error.kind() {
        ErrorKind::InvalidSubcommand => context.for_word(&detail(ContextKind::InvalidSubcommand)),
        ErrorKind::MissingRequiredArgument => context.for_missing(&detail(ContextKind::InvalidArg)),
        ErrorKind::UnknownArgument => match detail(ContextKind::InvalidArg) {
            flag if flag.starts_with('-') => {
                context.for_flag(&flag, &detail(ContextKind::SuggestedArg))
            }
            word => context.for_word(&word),
        },
        _ => None,
    };

    match hint {
        Some(hint) => format!("{}; {hint}", by_clap.split("; tip: ").next().unwrap_or(by_clap)),
        None => by_clap.to_owned(),
    }
}

/// The innermost subcommand that a command line names.
struct Context<'a> {
    program: &'a Command,
    command: &'a Command,
    /// Such as `conform kafka lose`.
    path: String,
}

impl<'a> Context<'a> {
    fn of(program: &'a Command, words: &[OsString]) -> Self {
        let mut context = Self { program, command: program, path: program.get_name().to_owned() };

        for word in words.iter().skip(1) {
            let Some(command) = context.command.find_subcommand(word) else { break };
            context.command = command;
            context.path = format!("{} {}", context.path, command.get_name());
        }
        context
    }

    /// `similar` is the flag that clap suggests, if any.
    fn for_flag(&self, flag: &str, similar: &str) -> Option<String> {
        let name = flag.trim_start_matches('-');
        let known = FLAGS
            .iter()
            .find(|(within, names, _)| self.path.starts_with(within) && is_among(name, names));
        if let Some((_, _, hint)) = known {
            return Some((*hint).to_owned());
        }

        if is_among(name, REPLICAS) && flag_named(self.command, "spares").is_some() {
            return Some("write --brokers, which counts the replicas and any spares".to_owned());
        }
        if is_among(name, "version") && self.command.get_version().is_none() {
            return Some(format!("`{} --version` prints the version", self.program.get_name()));
        }

        // For a typo, clap's own suggestion is the best hint.
        let is_typo = !similar.is_empty() && strsim::damerau_levenshtein(flag, similar) <= 2;
        if is_typo {
            return None;
        }

        let owners = self.owners(name);
        if !owners.is_empty() {
            return Some(format!("it is a flag of {}", owners.join(", ")));
        }
        let is_setting = name.contains('.') && self.path != "check config";
        is_setting.then(|| "`check config` reads Kafka's settings".to_owned())
    }

    /// Returns the program's other commands that take this flag.
    fn owners(&self, flag: &str) -> Vec<String> {
        let takes_it = |command: &&Command| {
            let meant = || guesses::flag(command, flag, Some(""), &[]);
            let is_other = command.get_name() != self.command.get_name();
            is_other && !command.is_hide_set() && flag_named(command, flag).or_else(meant).is_some()
        };
        let owners = self.program.get_subcommands().filter(takes_it).take(MAX_COMMANDS);
        owners.map(|owner| format!("`{} {}`", self.program.get_name(), owner.get_name())).collect()
    }

    /// Returns the hint for an unknown subcommand, or a word that the command has no place for.
    fn for_word(&self, word: &str) -> Option<String> {
        let known = SUBCOMMANDS
            .iter()
            .find(|(within, names, _)| self.path == *within && is_among(word, names));
        if let Some((_, _, hint)) = known {
            return Some((*hint).to_owned());
        }

        let kind = FileKind::of_file(word);
        let argument = quoted(Path::new(&shown(word)));
        let hint = match (self.path.as_str(), kind) {
            ("check find", _) => "put the whole predicate in quotes".to_owned(),
            ("conform", Some(FileKind::TRACE)) => format!("run `conform replay {argument}`"),
            (_, Some(FileKind { name, command })) if self.takes_no_file() => {
                format!("it is {name}, so run `{command} {argument}`")
            }
            ("conform", _) if is_report(word) => format!("run `conform replay {argument}`"),
            ("conform kafka", _) if is_report(word) => {
                format!("run `conform kafka lose {argument}`")
            }
            ("check", _) if is_report(word) => format!("`check list {argument}` describes it"),
            ("check" | "check run", _) if word.contains('=') => {
                "`check config` reads Kafka's settings".to_owned()
            }
            ("check run", _) if word.contains(':') => format!("write --rule {argument}"),
            ("check run", _) => "name it with a flag, such as --fault or --scenario".to_owned(),
            _ => return None,
        };
        Some(hint)
    }

    fn takes_no_file(&self) -> bool {
        self.command.get_positionals().next().is_none()
    }

    /// `missing` is how the usage line shows the arguments, such as `--to <FORMAT>`.
    fn for_missing(&self, missing: &str) -> Option<String> {
        let is_missing = |arg: &&Arg| {
            if let Some(long) = arg.get_long() {
                return missing.contains(&format!("--{long} "));
            }
            let name = match arg.get_value_names().unwrap_or_default().first() {
                Some(name) => name.to_string(),
                None => arg.get_id().as_str().to_uppercase(),
            };
            missing.contains(&format!("<{name}>"))
        };
        let arg = self.command.get_arguments().find(is_missing)?;

        let choices = choices(arg);
        let choices: Vec<&str> = choices.iter().map(PossibleValue::get_name).collect();
        match arg.get_id().as_str() {
            "trace" | "traces" => Some(NAME_A_TRACE.to_owned()),
            "predicate" => Some("try `check find 'b1.hw > b2.hw'`".to_owned()),
            _ if choices.is_empty() => None,
            _ => Some(format!("add one of {}", choices.join(", "))),
        }
    }
}

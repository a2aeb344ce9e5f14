//! What people type who know Kafka and have not read the manual, where its meaning is certain.
//!
//! These words are in no help page. Each applies only to a command that has no such word itself.
//!
//! A list of names is one string, separated by spaces. `is_among` and `spelled` look a word up
//! among names, and also accept other spellings of them.

use std::any::TypeId;
use std::ffi::OsString;
use std::net::SocketAddr;

use clap::{Arg, Command};
use klog_search::Goal;
use klog_trace::usage::spelled;

use super::{choice, flag_named, is_among, is_repeatable, is_switch, switch, without_dashes};
use crate::cli::foreign::FileKind;
use crate::names::{self, rung as model_of_release};

/// Kafka's names for the number of replicas.
pub const REPLICAS: &str = "replication-factor default-replication-factor replicas rf";

/// Other names of flags, and the flags that they stand for, the most fitting first.
const FLAGS: [(&str, &str); 11] = [
    (REPLICAS, "brokers replication-factor"),
    ("nodes", "brokers"),
    ("min-insync-replicas", "min-isr"),
    ("unclean-leader-election-enable unclean-leader-election unclean-elections", "unclean"),
    ("eligible-leader-replicas eligible-leader-replicas-version", "elr"),
    ("version release kafka kafka-version", "release protocol"),
    ("bug gap", "fault"),
    ("messages", "records"),
    ("invariant", "property"),
    ("depth", "max-depth"),
    ("time-limit", "max-seconds"),
];

/// The flags that choose the format of the output, in one command or another.
const FORMAT_FLAGS: &str = "format as to";

/// Other names of choices, and the choices that they stand for.
const CHOICES: [(&str, &str); 7] = [
    ("text plain txt human", "human text"),
    ("md", "markdown"),
    ("ndjson", "jsonl"),
    ("off no false", "none"),
    ("versions releases", "protocols"),
    ("bugs", "faults"),
    ("stories", "traces"),
];

/// Returns the subcommand that a user has left out before this first word.
pub fn subcommand(program: &Command, word: &str) -> Option<&'static str> {
    let run = program.find_subcommand("run")?;
    let topics = program.find_subcommand("list")?.get_positionals().next()?;

    if let Some(flag) = without_dashes(word) {
        let name = flag.split('=').next()?;
        return is_among(name, "fault rule scenario protocol").then_some("run");
    }
    if choice(topics, word).is_some() {
        return Some("list");
    }
    flag_of_value(run, word).map(|_| "run")
}

/// Returns the flag that an unknown one stands for. `given` is the value that was typed for it, and
/// `words` is the whole command line.
pub fn flag<'a>(
    command: &'a Command,
    name: &str,
    given: Option<&str>,
    words: &[OsString],
) -> Option<&'a Arg> {
    if is_among(name, FORMAT_FLAGS) || is_among(name, "output") {
        return format_flag(command, given?);
    }

    let (other_names, meant) = FLAGS.iter().find(|(names, _)| is_among(name, names))?;
    let arg = meant.split(' ').find_map(|meant| flag_named(command, meant))?;

    // The number of replicas stands for the number of brokers only if each broker has a replica.
    let is_uncertain = *other_names == REPLICAS && has_spares(words);
    let has_value = given.is_some() || is_switch(arg);
    (has_value && !is_uncertain).then_some(arg)
}

/// Whether some brokers may have no replica, so that there are more brokers than replicas.
fn has_spares(words: &[OsString]) -> bool {
    let parts = words.iter().filter_map(|word| word.to_str()).flat_map(|word| word.split('='));
    parts.map(|part| part.trim_start_matches('-')).any(|part| {
        is_among(part, "spares") || names::scenario(part).is_ok_and(|named| named.bounds.spares > 0)
    })
}

/// Returns the flag that can select this format, such as `json`.
pub fn format_flag<'a>(command: &'a Command, format: &str) -> Option<&'a Arg> {
    let mut flags = FORMAT_FLAGS.split(' ').filter_map(|name| flag_named(command, name));
    flags.find(|arg| choice(arg, format).or_else(|| value(arg, format)).is_some())
}

/// Returns the flag that a user has left out before this word.
pub fn flag_of_value<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    // A trace is any file or built-in name, so a command with `--trace` takes every word for one.
    if let Some(trace) = flag_named(command, "trace") {
        return Some(trace);
    }

    // A release of Kafka, such as `3.6.2`, selects the protocol that models it. A bare number does
    // not count, because it could be the value of any bound.
    let is_bare_number = word.parse::<u64>().is_ok();
    let is_release = !is_bare_number && model_of_release(word).is_some();
    let is_protocol_name = !word.starts_with(char::is_numeric) && names::protocol(word).is_ok();
    if is_release || is_protocol_name {
        return flag_named(command, "protocol");
    }
    if is_report(word) {
        return flag_named(command, "fault");
    }

    let property_ids = Goal::all().map(|goal| {
        let (id, _kind) = goal.row();
        id
    });
    let is_property = spelled(word, property_ids).is_some();
    // The meaning is certain only if the word is a name of exactly one kind.
    match (names::fault(word).is_ok(), names::scenario(word).is_ok(), is_property) {
        (true, false, false) => flag_named(command, "fault"),
        (false, true, false) => flag_named(command, "scenario"),
        (false, false, true) => flag_named(command, "property"),
        _ if FileKind::of_file(word) == Some(FileKind::PROTOCOL) => flag_named(command, "protocol"),
        _ => None,
    }
}

/// Whether a word has the form of the id of a KIP, a bug report or a gap.
pub fn is_report(word: &str) -> bool {
    let letters = word.trim_end_matches(|letter: char| letter.is_ascii_digit());
    letters != word && spelled(letters, ["kip", "kafka", "x", "b"]).is_some()
}

/// Whether an unknown flag names the positional argument that comes next.
pub fn introduces_positional(name: &str, arg: &Arg) -> bool {
    // Singular and plural count as the same name.
    let id = arg.get_id().as_str().trim_end_matches('s');
    let is_own_name = is_among(name.trim_end_matches('s'), id);
    is_own_name || id == "trace" && is_among(name, "file fault bug gap story")
}

/// Whether Kafka's tools put this flag before `NAME=VALUE`.
pub fn introduces_setting(name: &str) -> bool {
    is_among(name, "config override set producer-property")
}

/// Splits `1,all` into the values of a flag that may be repeated.
pub fn values<'a>(arg: &Arg, typed: &'a str) -> Vec<&'a str> {
    let takes_names = matches!(arg.get_long(), Some("acks" | "fault" | "scenario"));
    if takes_names && is_repeatable(arg) {
        return typed.split(',').map(str::trim).collect();
    }
    vec![typed]
}

/// Returns the value that an unknown one stands for.
pub fn value(arg: &Arg, typed: &str) -> Option<String> {
    if is_switch(arg) {
        return switch(typed).map(|is_on| is_on.to_string());
    }
    if arg.get_value_parser().type_id() == TypeId::of::<SocketAddr>() {
        let port: u16 = typed.strip_prefix("localhost:").unwrap_or(typed).parse().ok()?;
        return Some(format!("127.0.0.1:{port}"));
    }

    let (_, meant) = CHOICES.iter().find(|(others, _)| is_among(typed, others))?;
    meant.split(' ').find_map(|meant| choice(arg, meant))
}

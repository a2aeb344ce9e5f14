//! Takes the words of Kafka's own tools where their meaning is certain, and has a hint for others.
//!
//! Only a word that clap has rejected is ever replaced.
//!
//! The *path* of a command line is its subcommands, such as `klog topic create`. A *respelling*
//! replaces a rejected word by what it means in klog. A *hint* only adds advice to the error.

use std::ffi::OsString;

use clap::error::{ContextKind, ErrorKind};
use clap::{Command, Error};
use klog_settings::quoting::{HIDDEN, may_have_password};

const SCRAM_USER: &str = "klog scram-user";

/// A word of Kafka's tools that klog accepts.
struct Respelling {
    /// The command in which clap rejects the word.
    path: &'static str,
    typed: &'static str,
    /// The words that replace it. A flag has none if klog takes its value without a flag.
    meant: &'static [&'static str],
}

const RESPELLINGS: [Respelling; 19] = [
    Respelling { path: "klog", typed: "topics", meant: &["topic"] },
    Respelling { path: "klog", typed: "version", meant: &["--version"] },
    Respelling { path: "klog", typed: "producer", meant: &["produce"] },
    Respelling { path: "klog", typed: "consumer", meant: &["consume"] },
    Respelling { path: "klog", typed: "brokers", meant: &["describe", "brokers"] },
    Respelling { path: "klog", typed: "partitions", meant: &["describe", "partitions"] },
    Respelling { path: "klog", typed: "groups", meant: &["describe", "groups"] },
    Respelling { path: "klog", typed: "consumer-groups", meant: &["describe", "groups"] },
    Respelling { path: "klog", typed: "--broker-list", meant: &["--bootstrap-server"] },
    Respelling { path: "klog", typed: "--bootstrap-servers", meant: &["--bootstrap-server"] },
    Respelling { path: "klog", typed: "--json", meant: &["--format=json"] },
    Respelling { path: "klog cluster", typed: "--brokers", meant: &["--nodes"] },
    Respelling { path: "klog topic create", typed: "--replicas", meant: &["--replication-factor"] },
    Respelling { path: "klog topic alter", typed: "--add-config", meant: &["--config"] },
    Respelling { path: "klog produce", typed: "--producer.config", meant: &["--command-config"] },
    Respelling { path: "klog consume", typed: "--consumer.config", meant: &["--command-config"] },
    Respelling { path: "klog dump-log", typed: "--files", meant: &[] },
    Respelling { path: "klog describe partitions", typed: "--topic", meant: &[] },
    Respelling { path: "klog describe groups", typed: "--group", meant: &[] },
];

/// Advice about words that klog does not accept.
struct Hint {
    /// The command in which clap rejects the words.
    path: &'static str,
    /// The words, separated by spaces.
    words: &'static str,
    advice: &'static str,
}

const HINTS: [Hint; 9] = [
    Hint {
        path: "klog",
        words: "start run server broker",
        advice: "`klog cluster` starts a cluster, `klog serve` one broker",
    },
    Hint {
        path: "klog",
        words: "stop",
        advice: "a broker stops on Ctrl-C or SIGTERM; `klog may-stop` says if that is safe",
    },
    Hint {
        path: "klog",
        words: "create list alter delete reassign configs",
        advice: "`klog topic` manages topics",
    },
    Hint { path: "klog", words: "status", advice: "`klog describe` shows the state of a cluster" },
    Hint {
        path: "klog",
        words: "--zookeeper",
        advice: "klog has no ZooKeeper; name a broker with --bootstrap-server",
    },
    Hint {
        path: "klog topic",
        words: "--min-isr --min-insync-replicas --min.insync.replicas",
        advice: "write --config min.insync.replicas=N",
    },
    Hint {
        path: "klog consume",
        words: "--group",
        advice: "this command joins no group; start with --partition and --offset",
    },
    Hint {
        path: "klog produce",
        words: "--acks --request-required-acks",
        advice: "this command always writes with acks=all",
    },
    Hint { path: "klog", words: "--property", advice: "--key-separator reads or prints keys" },
];

/// Returns the words of a command line, with those of Kafka's tools replaced by klog's.
pub fn respell(program: &Command, mut words: Vec<OsString>) -> Vec<OsString> {
    // Each round replaces one of the user's words.
    for _ in 0..words.len() {
        let Err(error) = program.clone().try_get_matches_from(&words) else { break };
        let Some(respelled) = rejected(&error).and_then(|word| replace(program, &words, &word))
        else {
            break;
        };
        words = respelled;
    }
    words
}

/// Condenses clap's error to one line, with a hint if there is one.
pub fn refusal(program: &Command, words: &[OsString], error: &Error) -> String {
    let path = Subcommand::of(program, words).path;
    let mut printed = error.to_string();

    // Whatever `klog scram-user` does not expect is probably the password.
    let kinds =
        [ContextKind::InvalidValue, ContextKind::InvalidSubcommand, ContextKind::InvalidArg];
    if let Some(quoted) = kinds.iter().find_map(|kind| error.get(*kind)).map(ToString::to_string)
        && (may_have_password(words, &quoted) || path == SCRAM_USER && rejected(error).is_some())
    {
        printed = printed.replace(&format!("'{quoted}'"), &format!("'{HIDDEN}'"));
    }

    let lines = printed.lines().map(str::trim).take_while(|line| !line.starts_with("Usage:"));
    let is_noise = |line: &str| {
        line.is_empty() || line.starts_with("For more") || line.starts_with("tip: to pass '")
    };
    let mut parts: Vec<&str> = lines.filter(|line| !is_noise(line)).collect();

    if let Some(hint) = rejected(error).and_then(|word| hint(&path, &word)) {
        // The hint replaces clap's own tips, so keep only the line that names the error.
        parts.truncate(1);
        parts.push(hint);
    }
    let what = parts.join("; ").replace(":; ", ": ");
    format!("{}; see `{path} --help`", what.trim_start_matches("error: "))
}

/// Returns the word that clap did not know, if that is the error.
fn rejected(error: &Error) -> Option<String> {
    let kind = match error.kind() {
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        _ => return None,
    };
    error.get(kind).map(ToString::to_string)
}

/// Returns the command line with the `rejected` word replaced, or `None` if its meaning is not
/// certain. The word may have been typed as `--flag=value`.
fn replace(program: &Command, words: &[OsString], rejected: &str) -> Option<Vec<OsString>> {
    // Find the rejected word. It comes after the subcommands, which end at index `end`.
    let Subcommand { command, path, end } = Subcommand::of(program, words);
    let value_after_equals = |word: &OsString| {
        word.to_str()?.strip_prefix(rejected)?.strip_prefix('=').map(OsString::from)
    };
    let is_rejected = |word: &OsString| word == rejected || value_after_equals(word).is_some();
    let position = end + words[end..].iter().position(is_rejected)?;

    let mut words = words.to_vec();
    let typed = words.remove(position);
    let is_flag = rejected.starts_with('-');

    // kafka-topics.sh takes its action as a flag, in any place. So `klog topic --create` becomes
    // `klog topic create`.
    if let Some(action) = rejected.strip_prefix("--")
        && let Some(action) = command.find_subcommand(action).filter(|_| typed == rejected)
    {
        words.insert(end, action.get_name().into());
        return Some(words);
    }
    // kafka-server-start.sh takes its file without a flag.
    if path == "klog serve" && !is_flag && rejected.ends_with(".properties") {
        words.splice(position..position, ["--config".into(), typed]);
        return Some(words);
    }

    // Any other word needs a row in the table. The value of `--flag=value` becomes its own word.
    let Respelling { meant, .. } = RESPELLINGS
        .iter()
        .find(|row| row.typed == rejected && applies(row.path, &path, rejected))?;
    words.splice(
        position..position,
        meant.iter().map(OsString::from).chain(value_after_equals(&typed)),
    );
    Some(words)
}

/// Whether a table's row for `command` applies to a word that was rejected at `path`. A row about a
/// flag also applies to the command's subcommands.
fn applies(command: &str, path: &str, rejected: &str) -> bool {
    let is_flag = rejected.starts_with('-');
    if is_flag { path.starts_with(command) } else { path == command }
}

/// Returns advice about a word that was rejected at `path`.
fn hint(path: &str, rejected: &str) -> Option<&'static str> {
    let is_flag = rejected.starts_with('-');
    let known = HINTS.iter().find(|row| {
        applies(row.path, path, rejected) && row.words.split(' ').any(|word| word == rejected)
    });

    match (known, path) {
        // The table comes first. The other arms guess from the word's shape, such as a setting that
        // was typed without its flag.
        (Some(row), _) => Some(row.advice),
        (None, "klog describe") if !is_flag || rejected == "--topic" => {
            Some("write brokers, groups, or `partitions TOPIC`")
        }
        (None, SCRAM_USER) => Some("write the password to standard input"),
        (None, "klog serve") if !is_flag => Some("write --config FILE, or --override NAME=VALUE"),
        (None, "klog cluster") if rejected.contains('=') => Some("write --set NAME=VALUE"),
        (None, "klog topic create" | "klog topic alter") if rejected.contains(['=', '.']) => {
            Some("write --config NAME=VALUE")
        }
        (None, _) => None,
    }
}

/// The innermost subcommand that a command line names.
struct Subcommand<'a> {
    command: &'a Command,
    /// Such as `klog topic create`.
    path: String,
    /// The index of the word after its name.
    end: usize,
}

impl<'a> Subcommand<'a> {
    fn of(program: &'a Command, words: &[OsString]) -> Self {
        let mut found = Self { command: program, path: program.get_name().to_owned(), end: 1 };
        let mut is_value = false;

        for (index, word) in words.iter().enumerate().skip(1) {
            let word = word.to_string_lossy();
            if let Some(command) = found.command.find_subcommand(&*word).filter(|_| !is_value) {
                found = Self { command, path: format!("{} {word}", found.path), end: index + 1 };
            } else if !is_value && !word.starts_with('-') {
                break;
            }
            // Every flag that may stand before a subcommand takes a value.
            is_value = word.starts_with("--") && !word.contains('=');
        }
        found
    }
}

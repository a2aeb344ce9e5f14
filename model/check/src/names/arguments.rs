//! Normalizes a command line before clap parses it, so that subcommands, flags, choices and numbers
//! are accepted in any common spelling. Paths and free text are not changed. An unknown word is
//! replaced only if its meaning is certain (`guesses`). Otherwise clap rejects it, and [`hints`]
//! says what to type instead.
//!
//! `spelled` looks a word up among names, and also accepts other spellings of them. A *switch* is a
//! flag that is on or off.

mod guesses;
pub mod hints;

use std::any::TypeId;
use std::collections::VecDeque;
use std::ffi::OsString;

use clap::builder::PossibleValue;
use clap::{Arg, ArgAction, Command};
use klog_trace::usage::spelled;

/// Returns the arguments in the spelling that clap expects. The first word is the program's name.
pub fn respell(command: &Command, words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let typed: Vec<OsString> = words.into_iter().collect();
    let mut line = Line {
        command,
        typed: &typed,
        unread: typed.iter().skip(1).cloned().collect(),
        respelled: typed.iter().take(1).cloned().collect(),
        positionals: 0,
    };

    while let Some(word) = line.unread.pop_front() {
        match word.to_str() {
            Some("--") => {
                line.respelled.push(word);
                line.respelled.extend(line.unread.drain(..));
            }
            Some(text) => line.read(text),
            None => line.respelled.push(word),
        }
    }
    line.respelled
}

/// Whether a word says yes or no.
pub fn switch(typed: &str) -> Option<bool> {
    let yes = spelled(typed, ["true", "on", "yes", "1", "enable", "enabled", "allow", "allowed"]);
    let no = spelled(typed, ["false", "off", "no", "0", "disable", "disabled", "forbidden"]);
    match (yes, no) {
        (Some(_), _) => Some(true),
        (None, Some(_)) => Some(false),
        (None, None) => None,
    }
}

/// A command line that is being respelled.
struct Line<'a> {
    /// The innermost subcommand so far.
    command: &'a Command,
    typed: &'a [OsString],
    unread: VecDeque<OsString>,
    respelled: Vec<OsString>,
    /// How many positional arguments have been read.
    positionals: usize,
}

impl<'a> Line<'a> {
    /// Respells one word, with any value that follows it. An unknown word is passed on as it is.
    fn read(&mut self, word: &str) {
        let subcommands = self.command.get_subcommands().map(Command::get_name);
        if let Some(name) = spelled(word, subcommands) {
            return self.enter(name);
        }
        // The subcommand may be left out, as in `check --fault KIP-101`.
        if self.respelled.len() == 1
            && let Some(name) = guesses::subcommand(self.command, word)
        {
            self.enter(name);
        }

        let is_known = match without_dashes(word) {
            Some(flag) => self.read_flag(flag),
            None => !word.starts_with('-') && self.read_positional(word),
        };
        if !is_known {
            self.push(word);
        }
    }

    fn enter(&mut self, subcommand: &str) {
        self.command = self.command.find_subcommand(subcommand).expect("it is one of them");
        self.push(subcommand);
    }

    /// Reads `NAME` or `NAME=VALUE`, and any value that follows. Returns false for an unknown name.
    fn read_flag(&mut self, flag: &str) -> bool {
        let (name, attached) = flag.split_once('=').unzip();
        let name = name.unwrap_or(flag);
        let following = self.following_value();
        let given = attached.or(following.as_deref());

        if let Some(arg) = self.flag_for(name, given) {
            self.push_flag(arg, attached);
        } else if let Some(arg) = guesses::format_flag(self.command, name) {
            // The name is that of a format, as in `--json`.
            self.push_flag(arg, Some(name));
        } else if self.only_introduces(name, given) {
            if let Some(value) = attached {
                self.unread.push_front(value.into());
            }
        } else if self.next_positional().is_some_and(|arg| choice(arg, name).is_some()) {
            // The name is a choice of the next argument, as in `list --faults`.
            self.read_positional(name);
        } else {
            return false;
        }
        true
    }

    fn flag_for(&self, name: &str, given: Option<&str>) -> Option<&'a Arg> {
        flag_named(self.command, name)
            .or_else(|| guesses::flag(self.command, name, given, self.typed))
    }

    /// Whether a flag only announces what can stand alone, as in `--trace FILE` and
    /// `--config min.insync.replicas=2`.
    fn only_introduces(&self, name: &str, given: Option<&str>) -> bool {
        let Some(given) = given else { return false };
        match self.next_positional() {
            Some(arg) => guesses::introduces_positional(name, arg),
            None => guesses::introduces_setting(name) && self.is_setting(given),
        }
    }

    fn is_setting(&self, word: &str) -> bool {
        word.split_once('=').is_some_and(|(name, given)| self.flag_for(name, Some(given)).is_some())
    }

    /// Returns false if the command has no place for the word.
    fn read_positional(&mut self, word: &str) -> bool {
        if let Some(arg) = self.next_positional() {
            self.positionals += 1;
            self.push(&value(arg, word));
        } else if self.is_setting(word) {
            // The word is a flag without its dashes, as in `brokers=3`.
            self.read_flag(word);
        } else if let Some(arg) = guesses::flag_of_value(self.command, word) {
            // The word is a value whose flag is certain, as in `run KIP-101`.
            self.push_flag(arg, Some(word));
        } else if word == "help" && !self.command.has_subcommands() {
            self.push("--help");
        } else if word == "version" && self.command.get_version().is_some() {
            self.push("--version");
        } else {
            return false;
        }
        true
    }

    fn next_positional(&self) -> Option<&'a Arg> {
        let repeated = self.command.get_positionals().last().filter(|arg| is_repeatable(arg));
        self.command.get_positionals().nth(self.positionals).or(repeated)
    }

    /// The next word, unless it is a flag. `-1` is a value.
    fn following_value(&self) -> Option<String> {
        let word = self.unread.front()?.to_string_lossy();
        let is_flag = word.starts_with("--") || word.starts_with("-v") || word == "-h";
        (!is_flag).then(|| word.into_owned())
    }

    fn push_flag(&mut self, arg: &Arg, attached: Option<&str>) {
        let long = arg.get_long().expect("a flag has a long name");
        if !arg.get_action().takes_values() {
            return self.push_switch(long, attached);
        }
        if let Some(given) = attached {
            for given in guesses::values(arg, given) {
                self.push(&format!("--{long}={}", value(arg, given)));
            }
            return;
        }
        if self.following_value().is_none() && is_switch(arg) {
            return self.push(&format!("--{long}=true"));
        }

        self.push(&format!("--{long}"));
        let most = arg.get_num_args().map_or(1, |range| range.max_values());
        for _ in 0..most {
            if self.following_value().is_none() {
                break;
            }
            self.move_value(arg, long);
        }
    }

    /// Moves the next word over as the value of a flag. A list repeats the flag.
    fn move_value(&mut self, arg: &Arg, long: &str) {
        let word = self.unread.pop_front().expect("a value follows");
        let Some(text) = word.to_str() else { return self.respelled.push(word) };

        for (index, given) in guesses::values(arg, text).into_iter().enumerate() {
            if index > 0 {
                self.push(&format!("--{long}"));
            }
            self.push(&value(arg, given));
        }
    }

    /// Writes a flag that takes no value, although the user may have given it `true` or `false`.
    fn push_switch(&mut self, long: &str, attached: Option<&str>) {
        let mut given = attached.map(str::to_owned);
        // Where a file may follow, it could be named `on`.
        if given.is_none() && self.next_positional().is_none() {
            given = self.following_value().filter(|word| switch(word).is_some());
            if given.is_some() {
                self.unread.pop_front();
            }
        }
        let Some(given) = given else { return self.push(&format!("--{long}")) };

        let opposite = format!("no-{long}");
        match switch(&given) {
            Some(true) => self.push(&format!("--{long}")),
            Some(false) if flag_named(self.command, &opposite).is_some() => {
                self.push(&format!("--{opposite}"));
            }
            Some(false) => {}
            None => self.push(&format!("--{long}={given}")),
        }
    }

    fn push(&mut self, word: &str) {
        self.respelled.push(word.into());
    }
}

/// Returns the rest of a long flag. Java's tools write one dash, and editors join two into one.
fn without_dashes(word: &str) -> Option<&str> {
    let is_long = |rest: &&str| rest.len() > 1 && rest.starts_with(char::is_alphabetic);
    word.strip_prefix("--").or_else(|| word.strip_prefix(['-', '–', '—']).filter(is_long))
}

/// Finds a flag by its name or an alias. Kafka's dots count as dashes.
fn flag_named<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    let is_named = |arg: &&Arg| {
        let aliases = arg.get_all_aliases().unwrap_or_default();
        arg.get_long().into_iter().chain(aliases).any(|known| is_among(name, known))
    };
    let exact = command.get_arguments().find(|arg| arg.get_long() == Some(name));
    exact.or_else(|| command.get_arguments().find(is_named))
}

/// Whether `typed` is a spelling of one of the `names`, which spaces separate.
fn is_among(typed: &str, names: &str) -> bool {
    spelled(&typed.replace('.', "-"), names.replace('.', "-").split(' ')).is_some()
}

fn is_repeatable(arg: &Arg) -> bool {
    matches!(arg.get_action(), ArgAction::Append)
}

fn is_switch(arg: &Arg) -> bool {
    choice(arg, "true").is_some()
}

fn choices(arg: &Arg) -> Vec<PossibleValue> {
    arg.get_value_parser().possible_values().into_iter().flatten().collect()
}

/// Returns the choice that `typed` is a spelling of.
fn choice(arg: &Arg, typed: &str) -> Option<String> {
    let choices = choices(arg);
    spelled(typed, choices.iter().flat_map(PossibleValue::get_name_and_aliases)).map(Into::into)
}

fn value(arg: &Arg, typed: &str) -> String {
    let respelled = number(arg, typed).map(|number| number.to_string());
    let respelled = respelled.or_else(|| choice(arg, typed));
    respelled.or_else(|| guesses::value(arg, typed)).unwrap_or_else(|| typed.to_owned())
}

fn number(arg: &Arg, typed: &str) -> Option<u64> {
    let integers = [
        TypeId::of::<u8>(),
        TypeId::of::<u16>(),
        TypeId::of::<u32>(),
        TypeId::of::<u64>(),
        TypeId::of::<i64>(),
        TypeId::of::<usize>(),
    ];
    if !integers.iter().any(|integer| arg.get_value_parser().type_id() == *integer) {
        return None;
    }

    let units = match arg.get_id().as_str() {
        // Leave a memory size unchanged, because its own parser handles the units.
        id if id.starts_with("memory") => return None,
        id if id.ends_with("seconds") => SECONDS,
        _ => COUNTS,
    };
    if let Some((factor, exponent)) = typed.split_once('e')
        && let Ok(exponent) = exponent.parse()
    {
        return factor.parse::<u64>().ok()?.checked_mul(10_u64.checked_pow(exponent)?);
    }
    quantity(typed.strip_suffix(".0").unwrap_or(typed), units)
}

/// The spellings of each unit, and its factor.
type Units = &'static [(&'static str, u64)];

const COUNTS: Units = &[("k", 1_000), ("m", 1_000_000)];
const SECONDS: Units = &[("s sec seconds", 1), ("m min minutes", 60), ("h hour hours", 3_600)];

/// Units of size. All are powers of 1024, as in the JVM's options.
pub const BYTES: Units =
    &[("k kb kib", 1 << 10), ("m mb mib", 1 << 20), ("g gb gib", 1 << 30), ("t tb tib", 1 << 40)];

/// Parses `1_000`, `1,000`, `10s` or `1.5 GB`. A number with a decimal point must have a unit, and
/// a number with a comma must not, because `1.000` and `1,500 GB` are ambiguous.
pub fn quantity(typed: &str, units: Units) -> Option<u64> {
    let typed = typed.replace('_', "").to_ascii_lowercase();
    let unit_start = typed.find(char::is_alphabetic).unwrap_or(typed.len());
    let number = typed[..unit_start].trim();
    let unit = typed[unit_start..].trim();

    if unit.is_empty() {
        let is_grouped = number.split(',').skip(1).all(|group| group.len() == 3);
        return if is_grouped { number.replace(',', "").parse().ok() } else { None };
    }

    let (_, factor) = units.iter().find(|(names, _)| names.split(' ').any(|name| name == unit))?;
    // Stay in integers: 1.5 K is 15 * 1000 / 10.
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = [whole, fraction].concat().parse().ok()?;
    let scale = 10_u64.checked_pow(fraction.len() as u32)?;
    Some(digits.checked_mul(*factor)? / scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_with_separators_and_units() {
        for typed in ["1500", "1_500", "1,500", "1.5K"] {
            assert_eq!(quantity(typed, COUNTS), Some(1_500), "{typed}");
        }
        for typed in ["", "k", "-1", "1,5", "1.500", "1,500k", "10s", "99999999999999999m"] {
            assert_eq!(quantity(typed, COUNTS), None, "{typed}");
        }
        assert_eq!(
            ["10s", "2 min", "5ms"].map(|typed| quantity(typed, SECONDS)),
            [Some(10), Some(120), None]
        );
        assert_eq!(quantity("1.5GB", BYTES), Some(3 << 29));
    }
}

//! Normalizes a command line before clap parses it, so that subcommands, flags, choices and numbers
//! are accepted in any common spelling. Paths and free text are not changed. Neither are unknown
//! words, which clap then reports.

use std::any::TypeId;
use std::ffi::OsString;

use clap::builder::PossibleValue;
use clap::{Arg, Command};
use klog_terms::usage::spelled;

/// Returns the arguments in the spelling that clap expects. The first word is the program's name.
pub fn respell(mut command: &Command, words: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    let mut words: Vec<OsString> = words.into_iter().collect();
    let (mut awaited, mut positionals) = (None, 0);
    for word in words.iter_mut().skip(1).take_while(|word| *word != "--") {
        let (flag, Some(typed)) = (awaited.take(), word.to_str()) else { continue };
        let respelled = if let Some(typed) = typed.strip_prefix("--") {
            let (name, given) = typed.split_once('=').unzip();
            let longs = command.get_arguments().filter_map(Arg::get_long);
            let Some(name) = spelled(name.unwrap_or(typed), longs) else { continue };
            let arg = command.get_arguments().find(|arg| arg.get_long() == Some(name));
            awaited = arg.filter(|arg| given.is_none() && arg.get_action().takes_values());
            let given = given.map(|given| format!("={}", value(arg, given)));
            format!("--{name}{}", given.unwrap_or_default())
        } else if flag.is_some() {
            value(flag, typed)
        } else if let Some(name) = spelled(typed, command.get_subcommands().map(Command::get_name))
        {
            command = command.find_subcommand(name).expect("it is one of them");
            name.to_owned()
        } else {
            positionals += 1;
            value(command.get_positionals().nth(positionals - 1), typed)
        };
        *word = respelled.into();
    }
    words
}

fn value(arg: Option<&Arg>, typed: &str) -> String {
    let respelled = arg.and_then(|arg| {
        let parser = arg.get_value_parser();
        let integers = [
            TypeId::of::<u8>(),
            TypeId::of::<u16>(),
            TypeId::of::<u32>(),
            TypeId::of::<u64>(),
            TypeId::of::<i64>(),
            TypeId::of::<usize>(),
        ];
        if integers.iter().any(|integer| parser.type_id() == *integer) {
            let units = match arg.get_id().as_str() {
                // Leave a memory size unchanged, because its own parser handles the units.
                id if id.starts_with("memory") => return None,
                id if id.ends_with("seconds") => SECONDS,
                _ => COUNTS,
            };
            return quantity(typed, units).map(|number| number.to_string());
        }
        let choices: Vec<PossibleValue> = parser.possible_values()?.collect();
        spelled(typed, choices.iter().flat_map(PossibleValue::get_name_and_aliases)).map(Into::into)
    });
    respelled.unwrap_or_else(|| typed.to_owned())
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
    let (number, unit) = typed.split_at(typed.find(char::is_alphabetic).unwrap_or(typed.len()));
    let (number, unit) = (number.trim(), unit.trim());
    if unit.is_empty() {
        let is_grouped = number.split(',').skip(1).all(|group| group.len() == 3);
        return number.replace(',', "").parse().ok().filter(|_| is_grouped);
    }
    let (_, factor) = units.iter().find(|known| known.0.split(' ').any(|name| name == unit))?;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u64 = [whole, fraction].concat().parse().ok()?;
    Some(digits.checked_mul(*factor)? / 10_u64.checked_pow(fraction.len() as u32)?)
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
            ["10s", "2 min", "5ms"].map(|it| quantity(it, SECONDS)),
            [Some(10), Some(120), None]
        );
        assert_eq!(quantity("1.5GB", BYTES), Some(3 << 29));
    }
}

//! Parses the values of settings. Each error says what to write instead.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use klog_settings::{Secret, quoting};

use crate::security::ClientAuth;
use crate::security::secrets::is_secret;

/// The maximum of Kafka's `int` settings.
pub const INT: u64 = i32::MAX as u64;

/// The value that Kafka uses for "never".
pub const NEVER: u64 = i64::MAX as u64;

/// The maximum length of a string in Kafka's protocol.
const MAX_BYTES: usize = i16::MAX as usize;

/// The type of a topic setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Boolean,
    /// A 32-bit integer with this minimum and maximum.
    Int(i32, i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    Ratio,
    Choice(&'static [&'static str]),
    /// A list whose items must come from this slice. If the slice is empty, any item is allowed.
    List(&'static [&'static str]),
    Text,
}

impl Kind {
    /// Validates a value and returns its normalised form.
    pub fn check(self, text: &str) -> Result<String, String> {
        let text = text.trim();
        if text.len() > MAX_BYTES {
            return Err(format!("write at most {MAX_BYTES} bytes"));
        }

        match self {
            Self::Boolean => Ok(boolean(text)?.to_string()),
            Self::Int(least, most) => Ok(number(text, least..=most)?.to_string()),
            Self::Long(least) => match number(text, least..=i64::MAX) {
                Ok(long) => Ok(long.to_string()),
                // The minimum may be as low as `i64::MIN`, so quoting the range would not help.
                Err(_) if least < 0 => Err("write a whole number, or -1 for no limit".to_owned()),
                Err(why) => Err(why),
            },
            Self::Ratio => match number::<f64>(text, 0.0..=1.0) {
                Ok(ratio) => Ok(ratio.to_string()),
                Err(_) => Err("write a number from 0 to 1".to_owned()),
            },
            Self::Choice(choices) if !choices.contains(&text) => {
                Err(format!("write one of {}", choices.join(", ")))
            }
            Self::List(allowed) => {
                let items: Vec<_> = list(text).filter(|item| !item.is_empty()).collect();
                if allowed.is_empty() || items.iter().all(|item| allowed.contains(item)) {
                    Ok(items.join(","))
                } else {
                    Err(format!("write {}, or {}", allowed.join(", "), allowed.join(",")))
                }
            }
            Self::Choice(_) | Self::Text => Ok(text.to_owned()),
        }
    }

    /// Returns the type's code in DescribeConfigs (KIP-569).
    pub fn code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::Choice(_) | Self::Text => 2,
            Self::Int(..) => 3,
            Self::Long(_) => 5,
            Self::Ratio => 6,
            Self::List(_) => 7,
        }
    }
}

pub fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim)
}

pub fn number<T: FromStr + PartialOrd + Display>(
    text: &str,
    range: RangeInclusive<T>,
) -> Result<T, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("write a whole number from {} to {}", range.start(), range.end()))
}

/// Returns a parser for a duration of at least `least` milliseconds.
pub fn ms(least: u64) -> impl Fn(&str) -> Result<Duration, String> {
    move |text| at_most(text, least, INT).map(Duration::from_millis)
}

pub fn boolean(text: &str) -> Result<bool, String> {
    text.to_lowercase().parse().map_err(|_| "write true or false".to_owned())
}

/// Parses a list of listener names, and returns the first.
#[expect(clippy::unnecessary_wraps, reason = "the signature of a parser")]
pub fn listener_name(text: &str) -> Result<Option<String>, String> {
    Ok(list(text).next().map(str::to_uppercase))
}

pub fn client_auth(text: &str) -> Result<ClientAuth, String> {
    match &*text.to_lowercase() {
        "none" => Ok(ClientAuth::None),
        "requested" => Ok(ClientAuth::Requested),
        "required" => Ok(ClientAuth::Required),
        _ => Err("write none, requested or required".to_owned()),
    }
}

pub fn folder(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() || text.starts_with(['~', '"', '\'']) || text.contains(" #") {
        return Err("name a folder, without `~`, quotes or a comment".to_owned());
    }
    Ok(text.into())
}

/// Parses a number. A value above `most` is clamped, since Kafka would accept it.
pub fn at_most(text: &str, least: u64, most: u64) -> Result<u64, String> {
    if number(text, most..=NEVER).is_ok() { Ok(most) } else { number(text, least..=most) }
}

/// Parses a limit. For -1, which Kafka treats as unlimited, it returns `if_unlimited`.
pub fn unless_unlimited(text: &str, least: u64, if_unlimited: u64) -> Result<u64, String> {
    if text == "-1" { Ok(if_unlimited) } else { at_most(text, least, 1 << 40) }
}

/// Parses a delay and raises it to at least 1 ms, so that no loop spins.
pub fn pause(text: &str) -> Result<Duration, String> {
    let millis = at_most(text, 0, INT)?;
    Ok(Duration::from_millis(millis.max(1)))
}

pub fn folder_numbers(text: &str) -> Result<BTreeSet<u32>, String> {
    let numbers = text.split(',').map(str::trim).filter(|number| !number.is_empty());
    let remedy = "write the numbers that the broker has printed, such as 2,3";
    numbers.map(|number| number.parse().map_err(|_| remedy.to_owned())).collect()
}

pub fn rack(text: &str) -> Result<Option<String>, String> {
    let rack = Kind::Text.check(text)?;
    Ok(if rack.is_empty() { None } else { Some(rack) })
}

/// Formats an error about a known setting. The value is quoted only if it cannot be a password.
pub fn complaint(name: &str, value: &str, why: &str) -> String {
    let value = Secret::from(value);
    let quoted = quoting::setting(name);
    match value.harmless().filter(|_| !is_secret(name)) {
        Some(value) => format!("{quoted}={value}: {why}"),
        None => format!("{quoted}: {why}"),
    }
}

/// Returns the closest known name, if `name` looks like a typo of it.
pub fn nearest<'a>(name: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let name: String = name.to_lowercase().chars().take(80).collect();
    let by_distance = known.map(|candidate| (strsim::levenshtein(candidate, &name), candidate));
    let (distance, closest) = by_distance.min()?;
    // A typo has at most two wrong, missing or extra characters.
    (distance <= 2).then_some(closest)
}

/// Returns the error for an unknown setting. It quotes no value, since any may be a password.
pub fn unknown(name: &str, suggestion: Option<&str>) -> String {
    let name = quoting::setting(name);
    match suggestion {
        Some(meant) => format!("{name}: klog has no such setting; did you mean {meant}?"),
        None => format!("{name}: klog has no such setting; leave it out"),
    }
}

//! Reads the values of flags, and writes them into suggested commands.

use std::path::Path;

use clap::builder::RangedI64ValueParser;

/// Parses a positive number of states.
pub fn count(text: &str) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| *number > 0);
    number.ok_or_else(|| format!("it is not in 1..={}", u64::MAX))
}

/// Parses a number of bytes. G, GB and GiB all mean a power of 1024.
pub fn size(text: &str) -> Result<u64, String> {
    // As in the options of the JVM, a unit is a power of 1024.
    let bytes = parse_size::Config::new().with_binary().parse_size(text).ok();
    let bytes = bytes.filter(|bytes| *bytes >= 1 << 20);
    let max = u64::MAX >> 30;
    let hint = "expected a size such as 512M, 16G or 16GiB";
    bytes.ok_or_else(|| format!("{hint}, from 1M to {max}G"))
}

/// Returns a parser whose error message names the valid range.
pub fn in_range(range: std::ops::RangeInclusive<i64>) -> RangedI64ValueParser<u8> {
    clap::value_parser!(u8).range(range)
}

/// Quotes a path for a POSIX shell, if it needs quoting.
pub fn quoted(path: &Path) -> String {
    shlex::try_quote(&path.to_string_lossy()).expect("a path has no NUL").into_owned()
}

//! Errors in JSON, and parsers that are compiled here, not in the optimised crate that uses them.

use std::sync::Arc;

use serde::{Deserialize, Deserializer, de};
use serde_json::Value;

use crate::{BrokerView, ControllerView, Envelope, Image};

/// The most characters of an error, which may quote any amount of the user's text.
const MAX_CHARS: usize = 400;

/// Returns serde's own message on one line, without the place.
pub fn problem(error: &serde_json::Error) -> String {
    let place = format!(" at line {} column {}", error.line(), error.column());
    let message = error.to_string().replace(char::is_control, " ");
    message.trim_end_matches(&place).chars().take(MAX_CHARS).collect()
}

/// A type whose parser is compiled here. A derived `Deserialize` is generic, so its caller would
/// compile it, and every build would wait for that to be optimised.
pub trait FromJson: Sized {
    /// Parses the value as `Deserialize` does.
    fn from_json(value: Value) -> serde_json::Result<Self>;
}

/// Implements [`FromJson`] for each of these types. The functions are not generic, so they are
/// compiled in this crate.
macro_rules! from_json {
    ($($type:ty),*) => {$(
        impl FromJson for $type {
            fn from_json(value: Value) -> serde_json::Result<Self> {
                serde_json::from_value(value)
            }
        }
    )*};
}

from_json!(Arc<Image>, BrokerView, ControllerView, Envelope);

/// Parses a field with its precompiled parser, for `#[serde(deserialize_with = "...")]`. The caller
/// compiles only the step that reads a JSON `Value`.
pub fn parse<'de, D: Deserializer<'de>, T: FromJson>(input: D) -> Result<T, D::Error> {
    T::from_json(Value::deserialize(input)?).map_err(de::Error::custom)
}

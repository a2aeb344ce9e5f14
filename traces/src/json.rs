//! Parsers that are compiled here, and not in the optimised crate that uses them.
//!
//! A derived `Deserialize` is generic, so its caller compiles it. A search on several machines
//! parses each part of a state only once, and every build would wait for that to be optimised.

mod wording;

use std::sync::Arc;

use serde::{Deserialize, Deserializer, de};
use serde_json::Value;

use crate::{BrokerView, ControllerView, Envelope, Image};

pub use wording::{problem, problem_with_place};

/// A type with such a parser.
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

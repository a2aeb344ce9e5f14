//! Keeps each distinct JSON value once, as the program has written it.

use std::collections::BTreeMap;

use levelwise::fingerprint::mix;
use rustc_hash::FxHashMap;
use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64;

use crate::program::{KeyOrder, Print};

/// Below this depth, the order of an object's keys matters.
const DEPTH: usize = 64;

#[derive(Default)]
pub struct Texts(FxHashMap<Print, Box<RawValue>>);

impl Texts {
    pub fn keep(&mut self, value: Box<RawValue>, key_order: KeyOrder) -> Print {
        let print = print(&value, key_order);
        self.0.entry(print).or_insert(value);
        print
    }

    pub fn get(&self, print: Print) -> &RawValue {
        &self.0[&print]
    }

    /// Whether two values differ only in white space and in the order of their keys.
    pub fn are_shuffled(&self, one: Print, other: Print) -> bool {
        let unordered = |value| print(self.get(value), KeyOrder::IsArbitrary);
        unordered(one) == unordered(other)
    }
}

/// Numbers are taken as they are written, because parsing would round a long one, and so merge
/// unequal states.
fn print(value: &RawValue, key_order: KeyOrder) -> Print {
    print_within(value.get(), if key_order == KeyOrder::Matters { 0 } else { DEPTH })
}

fn print_within(text: &str, depth: usize) -> Print {
    let of_part = |part: &RawValue| print_within(part.get(), depth - 1);

    if depth > 0
        && text.starts_with('{')
        && let Ok(fields) = serde_json::from_str::<BTreeMap<String, &RawValue>>(text)
    {
        let field = |print, (name, value): (&String, &&RawValue)| {
            mix(mix(print ^ xxh3_64(name.as_bytes())) ^ of_part(value))
        };
        return fields.iter().fold(1, field);
    }
    if depth > 0
        && text.starts_with('[')
        && let Ok(elements) = serde_json::from_str::<Vec<&RawValue>>(text)
    {
        return elements.iter().fold(2, |print, element| mix(mix(print) ^ of_part(element)));
    }
    xxh3_64(text.as_bytes())
}

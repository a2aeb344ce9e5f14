//! Keeps each distinct JSON value once, as the program has written it.

use std::collections::BTreeMap;

use levelwise::fingerprint::mix;
use rustc_hash::FxHashMap;
use serde_json::value::RawValue;
use xxhash_rust::xxh3::xxh3_64;

use crate::program::Print;

/// Below this depth, the order of an object's keys matters.
const DEPTH: usize = 64;

#[derive(Default)]
pub struct Texts {
    /// The fingerprint of each text that has been seen, by the hash of its bytes.
    prints: FxHashMap<u64, Print>,
    values: FxHashMap<Print, Box<RawValue>>,
}

impl Texts {
    pub fn keep(&mut self, value: Box<RawValue>) -> Print {
        *self.prints.entry(xxh3_64(value.get().as_bytes())).or_insert_with(|| {
            let print = print(&value);
            self.values.entry(print).or_insert(value);
            print
        })
    }

    pub fn get(&self, print: Print) -> &RawValue {
        &self.values[&print]
    }
}

/// A fingerprint that ignores white space and the order of an object's keys. Numbers are taken as
/// they are written, because parsing would round a long one, and so merge unequal states.
pub fn print(value: &RawValue) -> Print {
    print_within(value.get(), DEPTH)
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

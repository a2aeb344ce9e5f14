//! Corrupts one file of a set, as chosen by a seeded random number generator.

use std::collections::BTreeMap;
use std::path::PathBuf;

use proptest::prelude::Rng as _;
use proptest::test_runner::TestRng;

pub type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Truncates or removes one file, flips a bit in it, or zeroes a range. At least half of the calls
/// choose a segment. Returns a description.
pub fn damage(files: &mut Files, rng: &mut TestRng) -> String {
    // Draws a number below `bound`, or 0 if the bound is 0.
    let mut below = |bound: usize| rng.next_u64() as usize % bound.max(1);
    let takes_any_file = below(2) == 0;
    let is_segment = |name: &PathBuf| name.extension().is_some_and(|extension| extension == "log");
    let names: Vec<_> = files.keys().filter(|name| takes_any_file || is_segment(name)).collect();
    let name = names[below(names.len())].clone();

    let bytes = files.get_mut(&name).unwrap();
    let position = below(bytes.len());
    // An empty file can only be removed.
    let kind = if bytes.is_empty() { 3 } else { below(4) };
    match kind {
        0 => bytes.truncate(position),
        1 => bytes[position] ^= 1 << below(8),
        2 => bytes.iter_mut().skip(position).take(1 + below(200)).for_each(|byte| *byte = 0),
        _ => drop(files.remove(&name)),
    }
    format!("{} {} at {position}", name.display(), ["cut", "flipped", "zeroed", "missing"][kind])
}

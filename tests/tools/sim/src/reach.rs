//! Tracks which kinds of failure the runs have really tried. That no record was lost means nothing
//! unless a failure happened, and there was an acknowledged record to lose.

use std::collections::BTreeSet;

#[derive(Clone, Debug, Default)]
pub struct Reach {
    /// Whether a record was acknowledged before the failures ended.
    pub has_acknowledged: bool,
    /// The kinds of failure that a schedule asks for.
    pub planned: BTreeSet<&'static str>,
    /// The kinds of failure that have happened.
    pub tried: BTreeSet<&'static str>,
}

impl Reach {
    /// Adds a run. Its failures count only if it had an acknowledged record to lose.
    pub fn add(&mut self, run: &Self) {
        self.planned.extend(&run.planned);
        if run.has_acknowledged {
            self.has_acknowledged = true;
            self.tried.extend(&run.tried);
        }
    }

    /// Returns those of these kinds of failure that never happened.
    pub fn missed<'a>(&self, kinds: &BTreeSet<&'a str>) -> Vec<&'a str> {
        kinds.iter().copied().filter(|kind| !self.tried.contains(kind)).collect()
    }
}

/// Lists kinds of failure, as in `kill, pause`.
pub fn named(kinds: &BTreeSet<&str>) -> String {
    if kinds.is_empty() {
        return "none".to_owned();
    }
    kinds.iter().copied().collect::<Vec<_>>().join(", ")
}

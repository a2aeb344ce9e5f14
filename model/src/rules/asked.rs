//! Notes which rules a search asks. A pass says nothing about a rule that was never asked.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use super::Rules;

/// One flag for each rule, in the order of the table. All threads of a search share it.
#[derive(Debug)]
pub struct Asked(Box<[AtomicBool]>);

impl Default for Asked {
    fn default() -> Self {
        Self(Rules::names().map(|_| AtomicBool::new(false)).collect())
    }
}

impl Asked {
    #[inline]
    pub(super) fn note(&self, row: usize) {
        // Reading first keeps the threads from competing for the flags' cache line.
        if !self.0[row].load(Relaxed) {
            self.0[row].store(true, Relaxed);
        }
    }

    /// Forgets what was asked so far.
    pub fn clear(&self) {
        for flag in &self.0 {
            flag.store(false, Relaxed);
        }
    }

    /// The names of the rules that were asked.
    pub fn names(&self) -> Vec<&'static str> {
        let rules = Rules::names().zip(&self.0);
        rules.filter(|(_, flag)| flag.load(Relaxed)).map(|(name, _)| name).collect()
    }
}

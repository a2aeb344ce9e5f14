//! Which failures a run can still afford, if no acknowledged record is to be lost.
//!
//! Min ISR replicas are eligible as leaders, and one that restarts uncleanly no longer is. If none
//! is left, the last known leader is elected. That costs nothing after crashes alone. So once a
//! broker may have lost records, fewer than min ISR brokers may be hurt in any way. A broker counts
//! as hurt until it is back in all its ISRs.

use std::collections::{BTreeMap, BTreeSet};

use crate::simulator::executor::Place;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hurt {
    /// It may restart uncleanly, with all its committed records.
    Crash,
    /// It may lose some.
    Loss,
}

#[derive(Debug)]
pub struct Claim {
    min_isr: usize,
    /// With the number of failures that can still hurt it.
    hurt: BTreeMap<Place, (Hurt, u32)>,
    /// Those that have lost the quorum's folder, and have not recovered.
    empty_voters: BTreeSet<Place>,
}

impl Claim {
    pub fn new(min_isr: u8) -> Self {
        Self { min_isr: min_isr.into(), hurt: BTreeMap::new(), empty_voters: BTreeSet::new() }
    }

    /// Whether no record is lost if these brokers are hurt too.
    pub fn covers(&self, brokers: &[Place], hurt: Hurt) -> bool {
        let others = self.hurt.keys().filter(|it| !brokers.contains(it)).count();
        let worst = self.hurt.values().map(|it| it.0).fold(hurt, Hurt::max);
        worst == Hurt::Crash || others + brokers.len() < self.min_isr
    }

    /// Whether a copy of every record survives if these brokers lose theirs too.
    pub fn leaves_a_copy(&self, brokers: &[Place]) -> bool {
        let others = self.hurt.iter().filter(|it| it.1.0 == Hurt::Loss && !brokers.contains(it.0));
        others.count() + brokers.len() < self.min_isr
    }

    /// From now until [`release`](Self::release) a failure can hurt this broker.
    pub fn hold(&mut self, broker: Place, hurt: Hurt) {
        let (worst, holds) = self.hurt.entry(broker).or_insert((hurt, 0));
        (*worst, *holds) = (hurt.max(*worst), *holds + 1);
    }

    pub fn release(&mut self, broker: Place) {
        self.hurt.entry(broker).and_modify(|it| it.1 -= 1);
    }

    /// The brokers that no failure can hurt any more, but that have not been seen to recover.
    pub fn recovering(&self) -> Vec<Place> {
        self.hurt.iter().filter(|it| it.1.1 == 0).map(|it| *it.0).collect()
    }

    pub fn has_recovered(&mut self, broker: Place) {
        self.hurt.remove(&broker);
        self.empty_voters.remove(&broker);
    }

    /// Notes that these lose the quorum's folder, unless a majority would then be without it. That
    /// waits for an operator.
    pub fn empties_voters(&mut self, brokers: &[Place], voters: Place) -> bool {
        let empty: BTreeSet<_> = self.empty_voters.iter().chain(brokers).copied().collect();
        let may = empty.len() * 2 <= voters.into();
        if may {
            self.empty_voters = empty;
        }
        may
    }
}

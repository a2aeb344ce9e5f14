//! Remembers the cheapest way to each *situation*, which is a coarse description of a state, so
//! that later walks can start from the rare ones.
//!
//! A walk keeps a state as a landmark if no cheaper way to one of its situations was known. The
//! *cost* of a way grows with its steps, and much more with its failures.

use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use super::random::Random;

/// The cost of a failure. Landmarks are sorted into *levels* of this width.
pub const FAILURE_COST: usize = 32;

/// Most walks start from this many of the cheapest levels. The higher ones have far more
/// situations, and most losses need few failures.
const CHEAP_LEVELS: usize = 6;

/// A start is the rarest of this many landmarks.
const CONTENDERS: usize = 8;

/// A start from a situation wears it as much as this many visits.
const WEAR_OF_START: u32 = 8;

struct Situation {
    /// How often walks have passed through it, or started from it. A start counts more.
    wear: u32,
    /// The cost of the cheapest way to it so far.
    cost: usize,
    /// The position in `Landmarks::kept` of the state in which that way ends.
    landmark: usize,
}

/// The states `L` from which walks can go on.
pub struct Landmarks<L> {
    /// The position of each situation in `situations`, by its hash.
    numbers: FxHashMap<u64, usize>,
    situations: Vec<Situation>,
    /// For each level, the positions of the situations whose cost has been in it.
    levels: Vec<Vec<usize>>,
    kept: Vec<L>,
}

impl<L> Default for Landmarks<L> {
    fn default() -> Self {
        Self { numbers: FxHashMap::default(), situations: vec![], levels: vec![], kept: vec![] }
    }
}

impl<L> Landmarks<L> {
    /// Whether there is no landmark yet.
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Counts a visit, and keeps the state if it is the cheapest so far in one of its situations.
    pub fn visit(&mut self, situations: &[u64], cost: usize, landmark: impl FnOnce() -> L) {
        let level = cost / FAILURE_COST;
        let next_landmark = self.kept.len();

        let mut is_kept = false;
        for &hash in situations {
            // Look the situation up. A new one has no way to it yet, so any cost is lower.
            let number = *self.numbers.entry(hash).or_insert(self.situations.len());
            if number == self.situations.len() {
                self.situations.push(Situation {
                    wear: 0,
                    cost: usize::MAX,
                    landmark: next_landmark,
                });
            }
            let situation = &mut self.situations[number];
            situation.wear += 1;
            if cost >= situation.cost {
                continue;
            }

            // The situation has reached a cheaper level, and is listed there too.
            if level < situation.cost / FAILURE_COST {
                self.levels.resize(self.levels.len().max(level + 1), Vec::new());
                self.levels[level].push(number);
            }
            situation.cost = cost;
            situation.landmark = next_landmark;
            is_kept = true;
        }

        if is_kept {
            self.kept.push(landmark());
        }
    }

    /// Picks a landmark, which is mostly a cheap one. There must be one.
    pub fn pick(&mut self, random: &mut Random) -> &L {
        let levels = if random.one_in(12) { usize::MAX } else { CHEAP_LEVELS };
        self.pick_among(levels, random)
    }

    /// Picks one of this many of the cheapest levels, and a landmark there that is little worn.
    pub fn pick_among(&mut self, most: usize, random: &mut Random) -> &L {
        let levels = self.levels.iter().filter(|level| !level.is_empty()).take(most);
        let level = random.pick(&levels.collect::<SmallVec<_, 16>>());

        let contenders = (0..CONTENDERS).map(|_| random.pick(level));
        let rarest = contenders.min_by_key(|number| self.situations[*number].wear);
        let situation = &mut self.situations[rarest.expect("there are contenders")];
        situation.wear += WEAR_OF_START;
        &self.kept[situation.landmark]
    }
}

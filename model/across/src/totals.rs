//! The global state of the search: the sum of all level reports, and the decision to stop.
//!
//! Every worker adds up the [`LevelReport`]s in the same order, so all reach the same decision
//! without a coordinator.

use levelwise::{Bound, Counts, GoalKind, MemoStats, Space, Until, Verdict};

use crate::message::{HitLocation, LevelReport, StopReason};
use crate::search::SearchOptions;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstHit {
    /// The level at which the goal was hit. The initial states are level 0.
    pub level: u32,
    pub location: HitLocation,
}

/// The sum of all reports so far. At any given level it is the same in every worker.
#[derive(Clone, Debug)]
pub struct Totals {
    /// The number of distinct states.
    pub unique: u64,
    /// The number of non-empty levels.
    pub depth: u64,
    pub counts: Counts,
    /// `counts` without the last level.
    pub counts_before_last_level: Counts,
    /// The first hit of each goal.
    pub hits: Vec<Option<FirstHit>>,
    /// Peak memory used for states, summed over all workers.
    pub bytes: u64,
    pub memo: MemoStats,
    /// States discovered but not expanded.
    pub left: u64,
    /// States of the last level, whose successors have not been deduplicated yet.
    pub last_level_size: u64,
    /// The worker that stopped the search, and why.
    pub stop: Option<(usize, StopReason)>,
    /// The goals to find, one bit each.
    targets: u64,
    /// For each goal, the limit on states that applies once it is hit.
    limits_after: Vec<Option<u64>>,
    /// The goals to count, one bit each.
    pub tallies: u64,
    /// Set when the search ends.
    pub verdict: Option<Verdict>,
}

impl Totals {
    pub fn new<S: Space>(space: &S, options: &SearchOptions) -> Self {
        let goals = space.goals();
        let mut counts = Counts::default();
        counts.reset(space.kinds().len(), space.guards().len(), goals.len());

        let mut targets = 0;
        let mut tallies = 0;
        for (n, goal) in goals.iter().enumerate() {
            if goal.sort == GoalKind::Tally {
                tallies |= 1 << n;
            } else {
                targets |= 1 << n;
            }
        }

        Self {
            unique: 0,
            depth: 0,
            counts_before_last_level: counts.clone(),
            counts,
            hits: vec![None; goals.len()],
            bytes: 0,
            memo: MemoStats::default(),
            left: 0,
            last_level_size: 0,
            stop: None,
            targets: options.goals & targets,
            limits_after: (0..goals.len()).map(|goal| space.limit_after(goal)).collect(),
            tallies: options.goals & tallies,
            verdict: None,
        }
    }

    /// The goals still to be found.
    pub fn open(&self) -> u64 {
        let mut open = self.targets;
        for (n, hit) in self.hits.iter().enumerate() {
            if hit.is_some() {
                open &= !(1 << n);
            }
        }
        open
    }

    /// Adds the reports of a level, one per worker in worker order.
    pub fn add(&mut self, level: u32, reports: Vec<LevelReport>) {
        let new: u64 = reports.iter().map(|report| report.new).sum();
        self.counts_before_last_level.clone_from(&self.counts);
        self.unique += new;
        self.last_level_size = new;
        if new > 0 {
            self.depth = u64::from(level) + 1;
        }
        self.bytes = self.bytes.max(reports.iter().map(|report| report.bytes).sum());
        self.left = reports.iter().map(|report| report.left).sum();

        // A report has its worker's cache statistics since the start, so they replace the old sum.
        self.memo = MemoStats::default();
        for (worker, report) in reports.into_iter().enumerate() {
            let (asked, computed) = report.memo;
            self.memo = self.memo.plus(MemoStats { asked, computed });
            self.counts.add(&report.counts.into());
            // `StopReason` is ordered by importance, with the most important first. So keep the
            // smallest, and of equal ones the first worker's.
            if let Some(stop) = report.stop
                && self.stop.as_ref().is_none_or(|(_, known)| stop < *known)
            {
                self.stop = Some((worker, stop));
            }

            for (hit, location) in self.hits.iter_mut().zip(report.hits) {
                let Some(location) = location else { continue };
                // Prefer the hit in the earlier level, and then the one with the smaller
                // fingerprint. The choice then does not depend on the number of workers.
                let keeps_old = hit.is_some_and(|old| old.level < level || old.location < location);
                if !keeps_old {
                    *hit = Some(FirstHit { level, location });
                }
            }
        }
    }

    /// The bound that ends the search after this level, if any.
    pub fn bound_after(&self, level: u32, options: &SearchOptions) -> Option<Bound> {
        let stop = self.stop.as_ref().map(|(_, stop)| match stop {
            // A worker could not unpack a state, or can no longer trust its fingerprints.
            StopReason::Unpack | StopReason::Unrepeatable => Bound::Worker,
            StopReason::Panic(..) => Bound::Panic,
            StopReason::Interruption => Bound::Interruption,
            StopReason::Memory => Bound::Memory,
            StopReason::Time => Bound::Time,
            StopReason::Goal => Bound::Goal,
        });

        let limits = &options.limits;
        let has_enough_states = limits.states.is_some_and(|limit| self.unique >= limit);
        // The depth limit counts only if states remain to be expanded. Otherwise the level was
        // empty, and the search has explored every state.
        let is_last_level = self.left > 0 && limits.depth.is_some_and(|limit| level + 1 >= limit);

        // If there are several reasons to end, the most important is reported. From the top, they
        // are a failure or a panic, all goals being hit, an interruption, the limit on states, any
        // other reason for which a worker stopped, and the limit on depth.
        match stop {
            Some(Bound::Worker | Bound::Panic) => stop,
            _ if self.all_hit(options) => Some(Bound::Goal),
            Some(Bound::Interruption) => stop,
            _ if has_enough_states => Some(Bound::States),
            Some(_) => stop,
            None if is_last_level => Some(Bound::Depth),
            None => None,
        }
    }

    /// Whether the search has gone on long enough after a hit. A space may give each goal a
    /// [limit](Space::limit_after) on states that applies once that goal is hit.
    pub fn has_enough_after_a_hit(&self) -> bool {
        let mut limits = self.hits.iter().zip(&self.limits_after);
        limits.any(|(hit, limit)| hit.is_some() && limit.is_some_and(|limit| self.unique >= limit))
    }

    /// Whether the search may stop because all its goals were hit.
    pub fn all_hit(&self, options: &SearchOptions) -> bool {
        options.until == Until::AllHit && self.open() == 0
    }
}

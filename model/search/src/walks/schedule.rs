//! Gives each batch its cluster and its number of walks, and runs the batches on all threads.
//!
//! A walk *meets* the change in a step that the correct rules would take differently.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Instant;

use levelwise::walks::Random;
use levelwise::{Bound, Progress};

use super::batch::{Batch, Find, LONGEST};
use super::{Reach, Walked, Walks};
use crate::system::scope::Scope;
use crate::{Goal, Limits, number};

/// The number of walks in the first batches. It doubles every ten batches, seven times.
const SMALLEST: u64 = 128;

/// Only a batch with at least this many walks may leave its cluster.
const LARGE_BATCH: u64 = 512;

/// How many clusters a batch may leave, each after an eighth of its walks.
const PROBES: usize = 4;

/// What has ended a batch early, and in which cluster.
type Found<'a> = Option<(&'a Scope, Find)>;

impl Walks {
    /// Runs the remaining batches on all threads, up to the first that finds something.
    #[expect(clippy::disallowed_methods, reason = "the results are taken in order")]
    pub(super) fn first_find(
        &self,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Found<'_> {
        let next_batch = AtomicU64::new(walked.batches as u64);
        // The earliest batch with a find so far. Later ones stop, and earlier ones go on.
        let last_batch = AtomicU64::new(u64::MAX);
        let walks_done = AtomicU64::new(walked.reach.walks);
        let results = Mutex::new(BTreeMap::new());

        let work = || {
            loop {
                let batch = next_batch.fetch_add(1, Relaxed);
                let goes_on =
                    || batch <= last_batch.load(Relaxed) && limit_reached(limits).is_none();
                if self.walks_of(batch as usize) == 0 || !goes_on() {
                    return;
                }

                // `reach` counts what the batch has covered, such as its walks and their steps.
                let (reach, find) = self.run(batch as usize, settled, limits, &goes_on);
                if find.is_some() {
                    last_batch.fetch_min(batch, Relaxed);
                }
                let done_before = walks_done.fetch_add(reach.walks, Relaxed);
                report_progress(limits, done_before + reach.walks);
                results.lock().expect("no holder panics").insert(batch, (reach, find));
            }
        };
        std::thread::scope(|threads| {
            for _ in 1..limits.threads {
                threads.spawn(work);
            }
            work();
        });

        // Count the batches in their order, and none after the first find.
        for (batch, (reach, find)) in results.into_inner().expect("no holder panics") {
            walked.reach.add(&reach);
            walked.batches = batch as usize + 1;
            if find.is_some() {
                return find;
            }
        }
        None
    }

    /// Runs one batch. A large one leaves a cluster in which it does not soon meet the change.
    fn run(
        &self,
        batch: usize,
        settled: &[Goal],
        limits: &Limits,
        goes_on: &dyn Fn() -> bool,
    ) -> (Reach, Found<'_>) {
        let quota = self.walks_of(batch);
        // For example, a changed rule about deletions never runs in a cluster without any. More
        // walks there would be wasted.
        let may_change_cluster =
            quota >= LARGE_BATCH && self.scopes.len() > 1 && !self.protocol.is_correct();
        // The initial state has depth 1.
        let longest = match limits.depth {
            Some(depth) => LONGEST.min(depth as usize - 1),
            None => LONGEST,
        };
        let mut reach = Reach::default();

        for probe in 0..=PROBES {
            let scope = self.probed_by(batch, probe);
            let system = self.system(&self.protocol, scope);
            let open_goals = self.goals(&system).into_iter().filter(|goal| !settled.contains(goal));
            let sought = open_goals.map(|goal| 1 << number(&system, goal)).sum();

            // Each probe of each batch has its own stream of random numbers.
            let random = Random::new(self.seed, (batch << 8 | probe) as u64);

            let mut walks = Batch::new(&system, sought, longest, random);
            // Take an eighth of the walks as a probe, and the others only if the batch stays.
            let mut find = walks.run(quota / 8, goes_on);
            let stays = !may_change_cluster || probe == PROBES || walks.has_met_the_change();
            if stays && find.is_none() {
                find = walks.run(quota - reach.walks - walks.reach.walks, goes_on);
            }

            reach.add(&walks.reach);
            if stays || find.is_some() {
                return (reach, find.map(|find| (scope, find)));
            }
        }
        unreachable!("a batch stays in its last cluster")
    }

    fn scope_of(&self, batch: usize) -> &Scope {
        &self.scopes[batch % self.scopes.len()]
    }

    /// The clusters that a batch tries have the same number of brokers.
    fn probed_by(&self, batch: usize, probe: usize) -> &Scope {
        let brokers = self.scope_of(batch).bounds.brokers;
        // Each probe looks at a distant part of the list of clusters.
        let mut later = (batch + 101 * probe..).map(|turn| self.scope_of(turn));
        later.find(|scope| scope.bounds.brokers == brokers).expect("the clusters repeat")
    }

    /// The number of walks in a batch. Small batches try many clusters soon, and large ones learn
    /// more. A larger cluster gets fewer walks, so that it takes no more of the time.
    fn walks_of(&self, batch: usize) -> u64 {
        let fewest = self.scopes.iter().map(|scope| scope.bounds.brokers).min().unwrap_or(0);
        let size_of_batch = |batch: usize| {
            let cost = match self.scope_of(batch).bounds.brokers - fewest {
                0 => 1,
                1 => 4,
                _ => 8,
            };
            let grown = SMALLEST << (batch / 10).min(7);
            SMALLEST.max(grown / cost)
        };

        let earlier_walks: u64 = (0..batch).map(size_of_batch).sum();
        size_of_batch(batch).min(self.count.saturating_sub(earlier_walks))
    }
}

#[expect(clippy::disallowed_methods, reason = "the walks end at their deadline")]
pub fn limit_reached(limits: &Limits) -> Option<Bound> {
    if limits.interrupted.load(Relaxed) {
        return Some(Bound::Interruption);
    }
    let is_late = limits.deadline.is_some_and(|deadline| Instant::now() >= deadline);
    is_late.then_some(Bound::Time)
}

/// Reports the number of walks so far as `generated`.
fn report_progress(limits: &Limits, walks: u64) {
    let progress =
        Progress { depth: 0, unique: 0, generated: walks, queue: 0, bytes: 0, seconds: 0.0 };
    limits.watch.each()(&progress);
}

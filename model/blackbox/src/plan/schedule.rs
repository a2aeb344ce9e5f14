//! Divides the work of a plan into jobs.

use klog_lang::Invariant;
use klog_trace::action::Node;
use klog_trace::searched::{Size, Wants};

use super::{Engine, Plan};
use crate::jobs::{Job, Task};
use crate::oracle::INPUT;

/// The work of a search without a size. It takes etcd's Raft about a minute on two cores.
const WORK: u64 = 3_200_000 * INPUT;

/// The brokers of the jobs that walk, in turn. Some bugs of majorities need five, but an ISR can
/// shrink to any size, and changes of members go wrong at even sizes.
const WITH_MAJORITIES: [Node; 11] = [3, 3, 5, 3, 5, 4, 5, 3, 5, 2, 5];
const WITH_ACTIONS: [Node; 11] = [3, 4, 2, 3, 5, 4, 3, 2, 4, 3, 5];
const WITH_AN_ISR: [Node; 11] = [3, 3, 3, 2, 3, 5, 3, 4, 3, 2, 5];

/// Most bugs show with three brokers, so the jobs keep to the first size for this much work.
const AT_THE_FIRST_SIZE: u64 = 20_000 * INPUT;

/// The budgets of a walk.
const OF_A_WALK: Size =
    Size { brokers: 0, records: 12, failures: 100, timers: 10_000, reads: 12, actions: u8::MAX };

/// A finding must wait for the earlier jobs, so a job gets only one part in this many of the work
/// before it. Its answers stay in memory, which limits it too.
const GROWTH: u64 = 6;
const SMALLEST_JOB: u64 = 1_000 * INPUT;
const LARGEST_JOB: u64 = 90_000 * INPUT;

/// For each number of brokers that is exhausted: its percentage of the work, and the records and
/// failures of its sizes.
type Exhaustion = (Node, u64, &'static [(u8, u8)]);
const EXHAUSTED: [Exhaustion; 2] =
    [(3, 12, &[(1, 1), (2, 1), (1, 2), (2, 2), (1, 3), (3, 3)]), (2, 3, &[(2, 2), (3, 3), (4, 4)])];

/// Timers multiply the states, so a replica with timers begins with these failures and timers.
const FEW_TIMERS: [(u8, u16); 5] = [(0, 1), (1, 1), (0, 2), (1, 2), (0, 4)];

impl Plan {
    #[expect(clippy::cast_precision_loss, reason = "the work is far below 2^53")]
    pub(super) fn work(&self) -> u64 {
        (WORK as f64 * self.effort) as u64
    }

    pub(super) fn jobs(&self, engine: Engine, wants: &Wants) -> Vec<Job> {
        let exhausted: u64 = EXHAUSTED.iter().map(|(_, percent, _)| percent).sum();
        if engine != Engine::Auto {
            return self.exhaustions(self.work() / exhausted, wants);
        }

        // Walks find bugs sooner. The last of them keep the other threads busy.
        let mut jobs = self.walks(self.work() / 100 * (100 - exhausted), wants);
        let place = jobs.len() * 4 / 5;
        jobs.splice(place..place, self.exhaustions(self.work() / 100, wants));
        jobs
    }

    pub(super) fn walks(&self, work: u64, wants: &Wants) -> Vec<Job> {
        let turns = match wants {
            Wants { controller: true, .. } => WITH_AN_ISR,
            _ if wants.actions.values().any(|action| action.peer) => WITH_ACTIONS,
            _ => WITH_MAJORITIES,
        };
        let sizes: Vec<Size> = match self.size {
            Some(size) => vec![size],
            None => turns
                .into_iter()
                .filter(|brokers| self.admits(*brokers))
                .map(|brokers| Size { brokers, ..OF_A_WALK })
                .collect(),
        };

        let mut jobs = Vec::new();
        let mut planned = 0;
        for (stream, &next) in (0..).zip(sizes.iter().cycle()) {
            if planned >= work {
                break;
            }
            let size = if planned < AT_THE_FIRST_SIZE.min(work / 4) { sizes[0] } else { next };
            let share = (planned / GROWTH).clamp(SMALLEST_JOB, LARGEST_JOB).min(work - planned);
            jobs.push(Job { task: Task::Walk(size, stream), work: share });
            planned += share;
        }
        jobs
    }

    fn exhaustions(&self, work_of_a_percent: u64, wants: &Wants) -> Vec<Job> {
        let job = |(brokers, percent, budgets): Exhaustion| {
            let mut sizes = Vec::new();
            if !wants.timers.is_empty() {
                let size = |(failures, timers)| Size {
                    brokers,
                    records: 1,
                    failures,
                    timers,
                    reads: 1,
                    actions: 1,
                };
                sizes.extend(FEW_TIMERS.map(size));
            }
            sizes.extend(
                budgets.iter().map(|&(records, failures)| Size::of(brokers, records, failures)),
            );
            Job { task: Task::Exhaust(sizes), work: percent * work_of_a_percent }
        };
        EXHAUSTED.into_iter().filter(|(brokers, ..)| self.admits(*brokers)).map(job).collect()
    }

    /// An invariant that names a broker says nothing about a cluster without it.
    pub(crate) fn admits(&self, brokers: Node) -> bool {
        let parse = |invariant: &Invariant| {
            Invariant::parse_with_facts(&format!("{}: {invariant}", invariant.name()), brokers)
        };
        self.invariants.iter().all(|invariant| parse(invariant).is_ok())
    }
}

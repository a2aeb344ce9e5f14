//! Gives each batch its cluster, its target and its number of walks, and runs the batches on all
//! threads.
//!
//! Batches run in *rounds*. A batch can follow the leads of all earlier rounds.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use klog_trace::Action;
use levelwise::Progress;
use levelwise::walks::Random;

use super::aim::Gauge;
use super::batch::{Batch, Find, LONGEST};
use super::leads::{self, Lead};
use super::{Reach, Walked, Walks};
use crate::system::scope::Scope;
use crate::{Goal, Limits, number};

/// The number of walks in the first batches. It doubles every ten batches, seven times.
const SMALLEST: u64 = 128;

/// The number of batches in a round. The correct rules leave no leads, and so have long rounds.
const ROUND: usize = 8;
const ROUND_WITHOUT_A_CHANGE: usize = 256;

/// What a batch is to do.
pub struct Plan {
    pub batch: usize,
    pub scope: Scope,
    pub target: Option<usize>,
    /// The steps of its first walk, if it follows a lead.
    pub script: Vec<Action>,
    pub walks: u64,
}

/// What a batch has done.
struct Done {
    reach: Reach,
    lead: Option<Lead>,
    find: Option<Find>,
}

impl Walks {
    /// Runs the remaining batches, up to the first that finds something. Returns its cluster too.
    pub(super) fn first_find(
        &self,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        while walked.reach.walks < self.count && limits.reached().is_none() {
            let plans = self.next_round(walked);
            if let Some(found) = self.find_in(&plans, settled, limits, walked) {
                return Some(found);
            }
        }
        None
    }

    /// Runs one round. It counts the batches in their order, and none after the first find.
    pub(super) fn find_in(
        &self,
        plans: &[Plan],
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        let results = self.run_round(plans, settled, limits, walked.reach.walks);
        results.into_iter().find_map(|(index, Done { reach, lead, find })| {
            let scope = &plans[index].scope;
            walked.reach.add(&reach);
            walked.scopes.push(scope.clone());
            walked.leads.extend(lead);
            Some((scope.clone(), find?))
        })
    }

    fn next_round(&self, walked: &Walked) -> Vec<Plan> {
        let batches = if self.protocol.is_correct() { ROUND_WITHOUT_A_CHANGE } else { ROUND };
        let mut remaining = self.count - walked.reach.walks;

        let mut plans = Vec::new();
        while plans.len() < batches && remaining > 0 {
            let plan = self.plan(walked.scopes.len() + plans.len(), &walked.leads);
            let walks = plan.walks.min(remaining);
            remaining -= walks;
            plans.push(Plan { walks, ..plan });
        }
        plans
    }

    /// A quarter of the batches start from nothing, since a lead may be a dead end. Another quarter
    /// try a lead in the cluster that was drawn for them, and the rest in the lead's own.
    fn plan(&self, batch: usize, leads: &[Lead]) -> Plan {
        let mut random = Random::new(self.seed, (batch << 8 | 1) as u64);
        let drawn = &self.scopes[batch % self.scopes.len()];
        let target = self.aim.target(batch);

        let lead = leads::pick(leads, target, drawn.bounds.brokers, &mut random);
        let Some(lead) = lead.filter(|_| !random.one_in(4)) else {
            let walks = self.walks_of(batch, drawn);
            return Plan { batch, scope: drawn.clone(), target, script: Vec::new(), walks };
        };

        let cluster = if random.one_in(3) { drawn } else { &lead.scope };
        let scope = match &self.aim.ceiling {
            Some(ceiling) => {
                let mut scope = lead.room_in(cluster, drawn, ceiling, &mut random);
                // The min ISR decides which losses the guarantee covers, but seldom whether a path
                // can be taken. So a lead must not impose its own on all later batches.
                if random.one_in(2) {
                    scope.bounds.min_isr = drawn.bounds.min_isr.min(scope.bounds.brokers);
                }
                scope
            }
            None => cluster.clone(),
        };
        let walks = self.walks_of(batch, &scope);
        Plan { batch, scope, target, script: lead.path.clone(), walks }
    }

    /// The number of walks in a batch. Small batches try many clusters soon, and large ones learn
    /// more. A larger cluster gets fewer walks, so that it takes no more of the time.
    fn walks_of(&self, batch: usize, scope: &Scope) -> u64 {
        let fewest = self.scopes.iter().map(|scope| scope.bounds.brokers).min().unwrap_or(0);
        let cost = match scope.bounds.brokers - fewest {
            0 => 1,
            1 => 4,
            _ => 8,
        };
        let grown = SMALLEST << (batch / 10).min(7);
        SMALLEST.max(grown / cost)
    }

    /// Runs batches on all threads. Returns the results by their positions in `plans`.
    #[expect(clippy::disallowed_methods, reason = "the results are taken in order")]
    fn run_round(
        &self,
        plans: &[Plan],
        settled: &[Goal],
        limits: &Limits,
        earlier_walks: u64,
    ) -> BTreeMap<usize, Done> {
        let next = AtomicUsize::new(0);
        // The earliest batch with a find so far. Later ones stop, and earlier ones go on.
        let last = AtomicUsize::new(plans.len() - 1);
        let walks_done = AtomicU64::new(earlier_walks);
        let results = Mutex::new(BTreeMap::new());

        let work = || {
            loop {
                let index = next.fetch_add(1, Relaxed);
                let goes_on = || index <= last.load(Relaxed) && limits.reached().is_none();
                if !goes_on() {
                    return;
                }

                let done = self.run(&plans[index], settled, limits, &goes_on);
                if done.find.is_some() {
                    last.fetch_min(index, Relaxed);
                }
                let done_before = walks_done.fetch_add(done.reach.walks, Relaxed);
                report_progress(limits, done_before + done.reach.walks);
                results.lock().expect("no holder panics").insert(index, done);
            }
        };
        std::thread::scope(|threads| {
            for _ in 1..limits.threads.min(plans.len()) {
                threads.spawn(work);
            }
            work();
        });
        results.into_inner().expect("no holder panics")
    }

    fn run(
        &self,
        plan: &Plan,
        settled: &[Goal],
        limits: &Limits,
        goes_on: &dyn Fn() -> bool,
    ) -> Done {
        let gauge = Arc::new(Gauge::new(&self.aim, plan.target));
        let system = self.system(&self.protocol, &plan.scope).gauged(&self.aim, &gauge);
        let open_goals = self.goals(&system).into_iter().filter(|goal| !settled.contains(goal));
        let sought = open_goals.map(|goal| 1 << number(&system, goal)).sum();
        // The initial state has depth 1.
        let longest = match limits.depth {
            Some(depth) => LONGEST.min(depth as usize - 1),
            None => LONGEST,
        };

        let random = Random::new(self.seed, (plan.batch << 8) as u64);
        let mut batch = Batch::new(&system, sought, longest, random);
        let find = batch.run(&plan.script, plan.walks, goes_on);

        let lead = batch.best.map(|best| Lead {
            target: plan.target,
            distance: best.distance,
            scope: plan.scope.clone(),
            path: best.path,
        });
        Done { reach: Reach { met: gauge.met().into_iter().collect(), ..batch.reach }, lead, find }
    }
}

/// Reports the number of walks so far as `generated`.
fn report_progress(limits: &Limits, walks: u64) {
    let progress =
        Progress { depth: 0, unique: 0, generated: walks, queue: 0, bytes: 0, seconds: 0.0 };
    limits.watch.each()(&progress);
}

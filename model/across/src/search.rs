//! The search as a timely dataflow, and its outcome.
//!
//! The dataflow has one operator, which drives a [`Shard`]. Its output is fed back to it with the
//! next timestamp, so a timestamp is a level of the breadth-first search.

use std::cell::RefCell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use levelwise::{
    Bound, Counts, Goal, Limits, MemoStats, ReplayError, Sink, Space, Until, Verdict, replay,
};
use timely::communication::{Allocator, initialize_from};
use timely::dataflow::channels::pact::Exchange;
use timely::dataflow::operators::generic::operator::Operator;
use timely::dataflow::operators::{Capability, ConnectLoop, Feedback};
use timely::worker::Worker;

use crate::cluster::Cluster;
use crate::message::{Envelope, StopReason};
use crate::portable::Portable;
use crate::shard::{Backtrace, DynSpace, Next, Shard, Topology, erase};
use crate::totals::{FirstHit, Totals};
use crate::transport::{Failure, Monitor, WorkerGuard};

/// How often an idle worker checks for a failure.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The goals of a search, and when it ends early.
///
/// Time, memory and interruption are checked during a level, the other limits between levels. The
/// memory limit is per process. Any process may end the search for all.
#[derive(Clone, Debug)]
pub struct SearchOptions {
    /// Bit mask of the goals to check.
    pub goals: u64,
    /// Whether to continue after the goals are hit.
    pub until: Until,
    /// The limits at which the search stops early.
    pub limits: Limits,
}

impl Default for SearchOptions {
    fn default() -> Self {
        Self { goals: u64::MAX, until: Until::default(), limits: Limits::default() }
    }
}

struct WorkerResult {
    totals: Totals,
    backtraces: Vec<Backtrace>,
    /// Whether the worker reached a verdict, rather than being aborted by a failure.
    ended: bool,
}

/// Searches a space together with the other processes of the cluster. All must pass the same space
/// and options, and all get the same outcome.
pub fn search<S: Portable>(
    space: &Arc<S>,
    mut cluster: Cluster,
    options: &SearchOptions,
) -> Outcome {
    // Each worker gets the space behind a trait object, with a per-thread state of its own.
    let shared = Arc::clone(space);
    let totals = Totals::new(&**space, options);
    let erased = Box::new(move |workers| erase(&shared, workers));
    let result = run_workers(erased, totals, &mut cluster, options);
    Outcome::new(&**space, result, &cluster.monitor, cluster.per_process)
}

/// Runs this process's workers, and returns the result of the one that has come furthest.
fn run_workers(
    space: Box<dyn Fn(usize) -> Box<dyn DynSpace> + Send + Sync>,
    totals: Totals,
    cluster: &mut Cluster,
    options: &SearchOptions,
) -> WorkerResult {
    let builders = std::mem::take(&mut cluster.builders);
    let per_process = cluster.per_process;
    let workers = per_process * cluster.processes;
    let monitor = Arc::clone(&cluster.monitor);
    let empty = WorkerResult { totals: totals.clone(), backtraces: Vec::new(), ended: false };

    let run = {
        let options = options.clone();
        let monitor = Arc::clone(&monitor);
        move |allocator: Allocator| {
            // Declare the guard first, so that it is dropped after the worker, even on a panic. A
            // network thread that has lost its connection waits until all these guards are dropped.
            let _guard = WorkerGuard::new(&monitor);
            let mut worker =
                Worker::new(timely::WorkerConfig::default(), allocator, Some(Instant::now()));
            let topology = Topology { index: worker.index(), workers, per_process };
            let shard = Shard::new(space(workers), options.clone(), topology, totals.clone());
            run_worker(&mut worker, shard, &monitor)
        }
    };

    monitor.expect_workers(builders.len());
    let joined = match initialize_from(builders, Box::new(()), run) {
        Ok(guards) => guards.join(),
        Err(error) => {
            monitor.fail_internally(&error);
            Vec::new()
        }
    };

    // Workers that have ended all have the same result. After a failure, some may have added up one
    // level more than others. A worker that panicked has no result.
    let results = joined.into_iter().filter_map(Result::ok);
    let result = results.max_by_key(|result| (result.ended, result.totals.depth)).unwrap_or(empty);
    monitor.disconnect(result.ended);
    result
}

/// Runs one worker until the search ends or a process fails.
fn run_worker(worker: &mut Worker, shard: Shard, monitor: &Monitor) -> WorkerResult {
    let shard = Rc::new(RefCell::new(shard));
    build_dataflow(worker, &shard);
    while worker.has_dataflows() && !monitor.has_failed() {
        worker.step_or_park(Some(POLL_INTERVAL));
    }
    for dataflow in worker.installed_dataflows() {
        worker.drop_dataflow(dataflow);
    }

    let mut shard = shard.borrow_mut();
    let ended = shard.has_ended();
    WorkerResult {
        totals: shard.totals.clone(),
        backtraces: std::mem::take(&mut shard.backtraces),
        ended,
    }
}

/// Builds the dataflow. Messages sent at one level reach their receivers at the next level.
///
/// The operator calls the shard's `receive` with whatever has arrived. Once timely's `frontier`
/// shows that nothing more can arrive for this level, it calls `begin`, and then `work` until the
/// level is finished. timely's frontier is a bound on future timestamps, and not a set of states.
fn build_dataflow(worker: &mut Worker, shard: &Rc<RefCell<Shard>>) {
    let shard = Rc::clone(shard);
    worker.dataflow::<u64, _, _>(|scope| {
        // A message that goes round the loop has its timestamp raised by 1, and is routed to the
        // worker in its `to` field.
        let (feedback, messages) = scope.feedback::<Vec<Envelope>>(1);
        let by_receiver = Exchange::new(|envelope: &Envelope| u64::from(envelope.to));
        let messages = messages.unary_frontier(by_receiver, "level", |capability, info| {
            let activator = scope.activator_for(info.address);
            let mut capability: Option<Capability<u64>> = Some(capability);
            let mut has_begun_level = false;
            move |(input, frontier), output| {
                let mut shard = shard.borrow_mut();
                input.for_each(|time, envelopes| {
                    let level = *time.least().expect("a message has a level");
                    shard.receive(level, envelopes.drain(..));
                });

                // The capability is the right to send at the current level. It is put back unless
                // the shard is done, and dropping it lets the dataflow finish.
                while let Some(mut current) = capability.take() {
                    if !has_begun_level {
                        // Wait for all messages of the previous level.
                        if frontier.less_equal(current.time()) {
                            capability = Some(current);
                            return;
                        }
                        shard.begin();
                        has_begun_level = true;
                    }

                    let mut session = output.session(&current);
                    let next = shard.work(&mut |envelope| session.give(envelope));
                    drop(session);
                    match next {
                        Next::Done => return,
                        Next::More => {
                            // Yield, so that timely can move messages, and ask to be called again.
                            capability = Some(current);
                            activator.activate();
                            return;
                        }
                        // Giving up the old level tells timely that this worker will send nothing
                        // more in it, so that the others can begin the next.
                        Next::Level => {
                            shard.level += 1;
                            current.downgrade(&shard.level);
                            capability = Some(current);
                            has_begun_level = false;
                        }
                    }
                }
            }
        });
        messages.connect_loop(feedback);
    });
}

/// The first hit of a goal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hit {
    /// The length of the hit's path, in steps; no path to the goal is shorter.
    pub steps: usize,
    /// The path, for [`replay`]: the index of the initial state, followed by the index of each
    /// action. `None` if a worker was lost before the path was known.
    pub ordinals: Option<Vec<u16>>,
}

/// A panic of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Panic {
    /// The panic's payload, as text.
    pub message: String,
    /// The path to the state being visited; `None` if there was none yet, or the path is unknown.
    pub ordinals: Option<Vec<u16>>,
}

/// The result of a search. All processes get the same result, and only `bytes` and `memo` depend on
/// the number of workers. This is not guaranteed if a time or memory limit, an interruption or a
/// failure ended the search.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether the search explored every state or stopped early.
    pub verdict: Verdict,
    /// The number of distinct states.
    pub unique: u64,
    /// The number of levels, including that of the initial states.
    pub depth: u64,
    /// The coverage counters, summed over all workers.
    pub counts: Counts,
    /// The goals, each with its first hit: the one at the smallest depth, and among those the one
    /// with the smallest fingerprint.
    pub goals: Vec<(Goal, Option<Hit>)>,
    /// A panic of the model, if it ended the search.
    pub panic: Option<Panic>,
    /// The failure that aborted the search. The counts then cover only the completed levels, and
    /// the verdict names [`Bound::Worker`] as the reason for stopping.
    pub trouble: Option<Failure>,
    /// The seed of the search's fingerprints.
    pub seed: u64,
    /// Peak memory used for states, summed over all workers.
    pub bytes: u64,
    /// The statistics of the memoization cache, summed over all workers.
    pub memo: MemoStats,
}

impl Outcome {
    fn new<S: Space>(
        space: &S,
        result: WorkerResult,
        monitor: &Monitor,
        per_process: usize,
    ) -> Self {
        let WorkerResult { totals, backtraces, ended } = result;

        // A search that has not `ended` was aborted by the failure of a connection or a worker.
        let abort_cause = if ended { None } else { monitor.first_failure() };
        // After a failure, the whole last level counts as not expanded.
        let verdict = match totals.verdict {
            Some(verdict) if ended => verdict,
            _ => Verdict::Bounded { by: Bound::Worker, left: totals.last_level_size },
        };

        // The path to a goal's hit, or to the panic. After a failure it may be incomplete.
        let path_to = |goal: Option<usize>| {
            if !ended {
                return None;
            }
            let backtrace = backtraces.iter().find(|backtrace| backtrace.goal == goal)?;
            Some(backtrace.ordinals.iter().rev().copied().collect::<Vec<u16>>())
        };
        let with_path = |goal: usize, first: FirstHit| {
            let is_hit_by_action = first.location.ordinal.is_some();
            let steps = first.level as usize + usize::from(is_hit_by_action);
            Hit { steps, ordinals: path_to(Some(goal)) }
        };
        let hits = totals.hits.iter().enumerate();
        let hits = hits.map(|(goal, first)| first.map(|first| with_path(goal, first)));

        let panic = match &totals.stop {
            // `state` is `None` if the model panicked while listing its initial states.
            Some((_, StopReason::Panic(state, message))) => {
                let ordinals = if state.is_some() { path_to(None) } else { None };
                Some(Panic { message: message.clone(), ordinals })
            }
            _ => None,
        };

        // A worker can also report a failure, and then all workers stop in an orderly way. Either
        // it could not unpack a state, or two unequal values had the same hash, so that processes
        // may disagree on fingerprints.
        let reported_failure = match totals.stop {
            Some((worker, StopReason::Unpack)) => {
                Some(Failure::Garbled { process: worker / per_process })
            }
            Some((worker, StopReason::Unrepeatable)) => {
                Some(Failure::Unrepeatable { process: worker / per_process })
            }
            _ => None,
        };

        // After a failure, leave out the last level's transitions, because their successor states
        // were never deduplicated. A search that stops at a depth limit counts in the same way.
        let counts = if ended {
            totals.counts
        } else {
            Counts { tallies: totals.counts.tallies, ..totals.counts_before_last_level }
        };
        Self {
            verdict,
            unique: totals.unique,
            depth: totals.depth,
            goals: space.goals().into_iter().zip(hits).collect(),
            counts,
            panic,
            trouble: abort_cause.or(reported_failure),
            seed: space.seed(),
            bytes: totals.bytes,
            memo: totals.memo,
        }
    }

    /// The first hit of the goal with this name.
    pub fn hit(&self, name: &str) -> Option<&Hit> {
        let (_, hit) = self.goals.iter().find(|(goal, _)| goal.name == name)?;
        hit.as_ref()
    }

    /// Whether every reachable state was explored.
    pub fn exhausted(&self) -> bool {
        self.verdict == Verdict::Exhausted
    }

    /// The reason for stopping early, if any.
    pub fn bound(&self) -> Option<Bound> {
        self.verdict.bound()
    }

    /// Replays the path of each hit, and checks that it ends in its goal.
    pub fn verify<S: Space>(&self, space: &S) -> Result<(), ReplayError> {
        for (n, (_, hit)) in self.goals.iter().enumerate() {
            let Some(Hit { steps, ordinals: Some(ordinals) }) = hit else { continue };
            let same_length = replay(space, ordinals)?.steps.len() == *steps;

            // The goal may be hit by the path's last state or by its last action. To check the
            // action, visit the state before it.
            let is_hit_after = |len: usize, ordinal| {
                let mut check = GoalCheck::new(n, ordinal);
                let path = replay(space, &ordinals[..len])?;
                space.visit(&mut space.worker(), path.last(), &mut check);
                Ok(check.hits)
            };
            let last = ordinals.last().copied();
            let at_state = is_hit_after(ordinals.len(), None)?;
            let at_action = ordinals.len() > 1 && is_hit_after(ordinals.len() - 1, last)?;
            if !same_length || !(at_state || at_action) {
                return Err(ReplayError { step: *steps });
            }
        }
        Ok(())
    }
}

/// Checks whether a state, or one of its actions, hits a goal.
#[derive(Debug)]
struct GoalCheck {
    goal: usize,
    /// The action to check; `None` to check the state.
    ordinal: Option<u16>,
    hits: bool,
    actions: usize,
}

impl GoalCheck {
    fn new(goal: usize, ordinal: Option<u16>) -> Self {
        Self { goal, ordinal, hits: false, actions: 0 }
    }
}

impl<A> Sink<A> for GoalCheck {
    fn open(&self) -> u64 {
        1 << self.goal
    }

    fn expands(&self) -> bool {
        self.ordinal.is_some()
    }

    fn hit(&mut self, goal: usize) {
        if goal == self.goal && self.ordinal.is_none() {
            self.hits = true;
        }
    }

    fn start(&mut self, _: u64, _: &[u32]) {}

    fn step(&mut self, _: usize, _: u64, _: &[u32], _: impl FnOnce() -> A) {
        self.actions += 1;
    }

    fn stays(&mut self, _: usize, _: impl FnOnce() -> A) {
        self.actions += 1;
    }

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> A) {
        self.actions += 1;
    }

    fn hit_step(&mut self, goal: usize) {
        let is_checked_action =
            self.ordinal.is_some_and(|ordinal| usize::from(ordinal) + 1 == self.actions);
        if goal == self.goal && is_checked_action {
            self.hits = true;
        }
    }
}

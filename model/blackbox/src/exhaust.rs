//! Visits every state of one size, breadth first.
//!
//! Steps of different brokers commute, so most states can be reached in many orders. Each state
//! therefore carries a *sleep set*: the links whose deliveries were taken before an earlier,
//! commuting step. Those are not taken again. The search still visits every state, and by the same
//! shortest path, because the first path to a state never has such a step. This assumes nothing
//! about the replica's code.

mod by_stateright;
mod rest;

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;

use klog_trace::action::Node;
use klog_trace::searched::{Action, MOST_BROKERS};
use levelwise::fingerprint::of_words;
use levelwise::{Bound, Goal, Limits, Options, Progress, Sink, Space, search_with_progress};

use crate::judge::Judge;
use crate::oracle::Halted;
use crate::reach::Reach;
use crate::recovery::Sought;
use crate::script::{Setting, Way};
use crate::world::{Image, Refusal, State, World};
use rest::is_at_rest;

/// The indices of the goals.
const VIOLATION: usize = 0;
const STALL: usize = 1;

/// A loss says more than a stall, so a search with a stall goes on to this many states.
const STATES_AFTER_A_STALL: u64 = 2_000_000;

/// The most words of a row: the brokers, the links, four more, the extras, and the sleep set.
const ROW: usize = MOST_BROKERS * (MOST_BROKERS + 2) + 5 + EXTRAS;

/// The words for reads, actions, a clock and crashes within a step, if the replica wants any.
const EXTRAS: usize = 3;

pub struct Exhausted {
    pub states: u64,
    /// What has ended the search early.
    pub bound: Option<Bound>,
    /// How many steps were left out, because a link was full.
    pub left_out: u64,
    pub reach: Reach,
    pub way: Option<Way>,
}

impl Exhausted {
    /// The work has ended before the brokers have started.
    pub fn before_the_start() -> Self {
        let bound = Some(Bound::Interruption);
        Self { states: 0, bound, left_out: 0, reach: Reach::default(), way: None }
    }
}

pub struct Cluster {
    pub setting: Setting,
    pub start: State,
}

impl Cluster {
    pub fn search(&self, options: &Options, watch: &mut dyn FnMut(&Progress)) -> Exhausted {
        let reach = Mutex::default();
        let search = Search { cluster: self, limits: &options.limits, reach: &reach };
        let outcome = search_with_progress(&search, options, watch);
        if let Some(panic) = &outcome.panic {
            std::panic::resume_unwind(Box::new(panic.message.clone()));
        }

        let reach = *reach.lock().expect("not poisoned");

        let path_to = |goal: usize| {
            let path = outcome.path(&search, outcome.goals[goal].1?);
            Some(path.expect("every answer on the path is known").into_actions())
        };
        let way = path_to(VIOLATION)
            .map(Way::Violation)
            .or_else(|| path_to(STALL).map(|path| Way::Stall(path, None)));
        Exhausted {
            states: outcome.unique,
            bound: self.halted().or(outcome.bound()),
            left_out: outcome.counts.left_bounds,
            reach,
            way,
        }
    }

    /// An oracle that has halted has withheld steps, whatever the engine says.
    fn halted(&self) -> Option<Bound> {
        self.setting.oracle.halt().map(|_| Bound::Interruption)
    }

    /// Writes a state as a row, and returns the number of words.
    fn pack(&self, state: &State, row: &mut [u32; ROW]) -> usize {
        let brokers = usize::from(self.setting.size.brokers);
        let Image { leader, epoch, isr, version } = state.image;
        row[0] = u32::from_le_bytes([leader, epoch, isr, version]);
        let [low, high] = state.timers.to_le_bytes();
        row[1] = u32::from_le_bytes([state.records, state.failures, low, high]);
        row[2] = state.proposals;
        row[3] = state.history;

        // Each broker's words overwrite the unused links of the one before it.
        let mut end = 4;
        for index in 0..brokers {
            row[end] = state.brokers[index];
            row[end + 1..][..=MOST_BROKERS].copy_from_slice(&state.links[index]);
            end += brokers + 2;
        }

        if self.has_extras() {
            let (doomed, kept) = state.doom.unwrap_or_default();
            let small = u32::from_le_bytes([state.reads, doomed, kept, 0]);
            row[end..][..EXTRAS].copy_from_slice(&[small, state.actions, state.clock]);
            end += EXTRAS;
        }
        end
    }

    fn has_extras(&self) -> bool {
        let wants = &self.setting.oracle.wants;
        wants.reads || wants.clock || wants.writes > 0 || !wants.actions.is_empty()
    }

    /// Returns the state and its sleep set.
    fn unpack(&self, row: &[u32]) -> (State, u32) {
        let brokers = usize::from(self.setting.size.brokers);
        let [leader, epoch, isr, version] = row[0].to_le_bytes();
        let [records, failures, low, high] = row[1].to_le_bytes();
        let mut state = State {
            image: Image { leader, epoch, isr, version },
            proposals: row[2],
            history: row[3],
            records,
            failures,
            timers: u16::from_le_bytes([low, high]),
            ..State::default()
        };

        for (index, words) in row[4..].chunks_exact(brokers + 2).take(brokers).enumerate() {
            state.brokers[index] = words[0];
            state.links[index] = std::array::from_fn(|from| *words.get(1 + from).unwrap_or(&0));
        }
        if let [small, actions, clock, _] = row[4 + brokers * (brokers + 2)..] {
            let [reads, doomed, kept, _] = small.to_le_bytes();
            let doom = (doomed != 0).then_some((doomed, kept));
            state = State { reads, actions, clock, doom, ..state };
        }
        (state, row[row.len() - 1])
    }
}

/// A link's bit in a sleep set.
fn bit(from: Node, to: Node) -> u32 {
    1 << ((to - 1) * (MOST_BROKERS as Node + 1) + from)
}

fn is_stalled(world: &mut World<'_>, state: &State, sought: Sought) -> Result<bool, Halted> {
    if sought == Sought::NONE || !is_at_rest(world, state)? {
        return Ok(false);
    }
    Ok(sought.miss(world, state, None)?.is_some())
}

struct Search<'a> {
    cluster: &'a Cluster,
    limits: &'a Limits,
    /// The sum of what the workers have reached.
    reach: &'a Mutex<Reach>,
}

struct Worker<'a> {
    world: World<'a>,
    judge: Judge<'a>,
    reads_steps: bool,
    actions: Vec<Action>,
    sum: &'a Mutex<Reach>,
}

impl Drop for Worker<'_> {
    fn drop(&mut self) {
        if let Ok(mut sum) = self.sum.lock() {
            *sum += self.world.reach;
        }
    }
}

impl<'a> Space for Search<'a> {
    type Action = Action;
    type Worker = Worker<'a>;

    fn worker(&self) -> Worker<'a> {
        let setting = &self.cluster.setting;
        Worker {
            world: setting.world(),
            judge: setting.judge(),
            reads_steps: Judge::reads_steps(&setting.invariants),
            actions: Vec::new(),
            sum: self.reach,
        }
    }

    fn seed(&self) -> u64 {
        0
    }

    fn kinds(&self) -> Vec<String> {
        vec!["step".to_owned()]
    }

    fn goals(&self) -> Vec<Goal> {
        vec![Goal::always("violation"), Goal::always("stall")]
    }

    fn limit_after(&self, goal: usize) -> Option<u64> {
        Some(if goal == VIOLATION { 0 } else { STATES_AFTER_A_STALL })
    }

    fn bytes(&self) -> u64 {
        self.cluster.setting.oracle.bytes()
    }

    fn initial(&self, _: &mut Worker<'a>, sink: &mut impl Sink<Action>) {
        let mut row = [0; ROW];
        let end = self.cluster.pack(&self.cluster.start, &mut row);
        row[end] = 0;
        sink.start(of_words(&row[..end], 0), &row[..=end]);
    }

    fn announce(&self, worker: &mut Worker<'a>, row: &[u32]) {
        let brokers = usize::from(worker.world.size.brokers);
        for words in row[4..].chunks_exact(brokers + 2).take(brokers) {
            worker.world.expect(words[0]);
        }
    }

    fn visit(&self, worker: &mut Worker<'a>, row: &[u32], sink: &mut impl Sink<Action>) {
        let (state, asleep) = self.cluster.unpack(row);
        if self.judge(worker, &state, sink).is_break() || !sink.expands() {
            return;
        }
        if self.expand(worker, &state, asleep, sink).and(worker.world.oracle.check()).is_err() {
            self.limits.interrupted.store(true, Relaxed);
        }
    }
}

impl Search<'_> {
    /// Breaks if the state is wrong, since nothing that follows it matters.
    fn judge(
        &self,
        worker: &mut Worker<'_>,
        state: &State,
        sink: &mut impl Sink<Action>,
    ) -> ControlFlow<()> {
        let open = sink.open();
        let is_open = |goal: usize| open >> goal & 1 == 1;

        if worker.judge.finding(&worker.world, None, state).is_some() {
            if is_open(VIOLATION) {
                sink.hit(VIOLATION);
            }
            return Break(());
        }
        let sought = self.cluster.setting.sought;
        if is_open(STALL) && matches!(is_stalled(&mut worker.world, state, sought), Ok(true)) {
            sink.hit(STALL);
        }
        Continue(())
    }

    fn expand(
        &self,
        worker: &mut Worker<'_>,
        state: &State,
        mut asleep: u32,
        sink: &mut impl Sink<Action>,
    ) -> Result<(), Halted> {
        // An invariant about steps needs every step, and a crash affects every broker.
        let reduces = !worker.reads_steps && state.doom.is_none();

        for to in worker.world.ids() {
            for from in 0..=worker.world.size.brokers {
                if state.link(from, to) == 0 || asleep & bit(from, to) != 0 {
                    continue;
                }
                worker.world.arrivals(state, from, to, &mut |action| worker.actions.push(action));
                let are_all_taken = self.emit(worker, state, asleep, sink)?;
                if are_all_taken && reduces {
                    asleep |= bit(from, to);
                }
            }
            worker.world.chores(state, to, &mut |action| worker.actions.push(action));
            worker.world.initiatives(state, to, &mut |action| worker.actions.push(action));
            self.emit(worker, state, asleep, sink)?;
        }

        // These can affect every broker, so they wake all links.
        worker.world.pauses(state, &mut |action| worker.actions.push(action));
        worker.world.acceptances(state, &mut |action| worker.actions.push(action));
        worker.world.failures(state, &mut |action| worker.actions.push(action));
        self.emit(worker, state, 0, sink).map(drop)
    }

    /// Takes the worker's actions. Returns whether none was left out.
    fn emit(
        &self,
        worker: &mut Worker<'_>,
        state: &State,
        asleep: u32,
        sink: &mut impl Sink<Action>,
    ) -> Result<bool, Halted> {
        let Worker { world, judge, reads_steps, actions, .. } = worker;
        let mut are_all_taken = true;

        for action in actions.drain(..) {
            let mut after = *state;
            match world.take(&mut after, action) {
                Ok(()) => {}
                Err(Refusal::Halted) => return Err(Halted),
                Err(Refusal::Overflow) => {
                    are_all_taken = false;
                    sink.leaves(0, || action);
                    continue;
                }
            }

            let mut row = [0; ROW];
            let end = self.cluster.pack(&after, &mut row);
            row[end] = still_asleep(asleep, action, state, &after, world);
            sink.step(0, of_words(&row[..end], 0), &row[..=end], || action);

            if *reads_steps
                && sink.open() >> VIOLATION & 1 == 1
                && after != *state
                && judge.finding(world, Some(state), &after).is_some()
            {
                sink.hit_step(VIOLATION);
            }
        }
        Ok(are_all_taken)
    }
}

/// A broker's step wakes the links into it, and those on which it has sent. What a read must see,
/// and when a timer is due, depend on every broker.
fn still_asleep(
    mut asleep: u32,
    action: Action,
    before: &State,
    after: &State,
    world: &World<'_>,
) -> u32 {
    let is_global =
        matches!(action, Action::Read { .. }) || action.is_timer() && world.oracle.wants.clock;
    let Some(broker) = action.broker().filter(|_| asleep != 0 && !is_global) else { return 0 };
    asleep &= !(bit(0, broker) * ((1 << (MOST_BROKERS + 1)) - 1));
    for to in world.ids() {
        if before.link(broker, to) != after.link(broker, to) {
            asleep &= !bit(broker, to);
        }
    }
    asleep
}

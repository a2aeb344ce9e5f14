//! Finds out whether a cluster can acknowledge a new record once the failures have ended.
//!
//! A *fair run* delivers everything in turn. Whenever that is done, it is *stirred*: the leader
//! gets a write, or a timer fires. An *attempt* is a fair run with random stirs. If all attempts
//! fail, that is a stall only if every state that stirs can lead to has been seen.

use klog_trace::action::Node;
use klog_trace::searched::Action;
use levelwise::walks::Random;
use rustc_hash::FxHashSet;

use crate::judge::built_in_finding;
use crate::oracle::Halted;
use crate::world::{FLOOD, Refusal, State, World};

/// How often an attempt may repeat one stir, for a replica that counts ticks; and how many such
/// attempts there are.
const ATTEMPTS: [(usize, u64); 4] = [(1, 16), (8, 4), (64, 4), (1024, 2)];

/// The most stirs that an attempt chooses, and the most of them that are writes.
const STIRS: usize = 40;
const WRITES: u8 = 4;

/// How often each link gets its turn between two stirs. Some replicas never fall silent.
const SWEEPS: usize = 24;

/// The limits on visiting every state after the attempts have failed. Each state of a broker takes
/// new questions.
const MOST_STEPS: u64 = 200_000;
const MOST_STATES_OF_BROKERS: usize = 1_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Recovered,
    /// A fair run has met a finding.
    Wrong,
    Stalled,
    Undecided,
}

pub struct Recovery {
    pub outcome: Outcome,
    /// The fair run that shows the outcome, or else the first attempt.
    pub path: Vec<Action>,
}

pub fn recovery(world: &mut World<'_>, state: &State) -> Result<Recovery, Halted> {
    run_fairly(world, state, |run| {
        let path = run.attempts(&ATTEMPTS)?;
        let outcome = if run.visit_all()? { Outcome::Stalled } else { Outcome::Undecided };
        Ok(Recovery { outcome, path })
    })
}

/// Makes only the briefest attempts. If they fail, the outcome is undecided.
pub fn brief_recovery(world: &mut World<'_>, state: &State) -> Result<Recovery, Halted> {
    run_fairly(world, state, |run| {
        Ok(Recovery { outcome: Outcome::Undecided, path: run.attempts(&ATTEMPTS[..1])? })
    })
}

fn run_fairly<'a>(
    world: &mut World<'a>,
    state: &State,
    decide: impl FnOnce(&mut FairRun<'_, 'a>) -> Result<Recovery, End>,
) -> Result<Recovery, Halted> {
    let capacity = std::mem::replace(&mut world.capacity, FLOOD);
    let recovery = world.aside(|world| {
        let mut run = FairRun { world, start: *state, state: *state, path: Vec::new() };
        match decide(&mut run) {
            Ok(recovery) => Ok(recovery),
            Err(End::Shown(outcome)) => Ok(Recovery { outcome, path: run.path }),
            Err(End::Halted) => Err(Halted),
        }
    });
    world.capacity = capacity;

    let recovery = recovery?;
    world.reach.recoveries += u64::from(recovery.outcome == Outcome::Recovered);
    Ok(recovery)
}

struct FairRun<'w, 'a> {
    world: &'w mut World<'a>,
    start: State,
    state: State,
    path: Vec<Action>,
}

/// What ends a fair run early.
enum End {
    Shown(Outcome),
    Halted,
}

impl FairRun<'_, '_> {
    /// Returns the first attempt, if all fail. They differ only in their timers.
    fn attempts(&mut self, kinds: &[(usize, u64)]) -> Result<Vec<Action>, End> {
        let has_timers = !self.world.oracle.wants.timers.is_empty();
        let mut first = None;
        for &(repeats, attempts) in if has_timers { kinds } else { &[(1, 1)] } {
            for seed in 0..attempts {
                self.attempt(repeats, Random::new(seed, repeats as u64))?;
                first.get_or_insert_with(|| self.path.clone());
            }
        }
        Ok(first.unwrap_or_default())
    }

    fn attempt(&mut self, repeats: usize, mut random: Random) -> Result<(), End> {
        self.state = self.start;
        self.path.clear();
        self.settle()?;

        let timers = self.world.oracle.wants.timers.len();
        // A leader's timers mostly help a write along, and those of the others depose it.
        let loyalty = random.pick(&[2, 8, 8]);
        let mut written_to = None;
        for _ in 0..STIRS {
            match self.write() {
                Some(write) if self.reign() != written_to || timers == 0 || random.one_in(8) => {
                    written_to = self.reign();
                    self.take(write)?;
                    self.settle()?;
                }
                _ if timers == 0 || self.is_too_long(repeats) => break,
                _ => {
                    let any = 1 + random.below(self.world.size.brokers.into()) as Node;
                    let leader = self.world.leader(&self.state).filter(|_| !random.one_in(loyalty));
                    let is_for_all = repeats > 1 && random.one_in(3);
                    let broker = (!is_for_all).then_some(leader.unwrap_or(any));
                    self.pass_time(broker, random.below(timers) as u8, repeats)?;
                }
            }
        }
        Ok(())
    }

    /// Fires a timer, on one broker or on all, until that changes the leader or changes nothing.
    fn pass_time(&mut self, one: Option<Node>, timer: u8, repeats: usize) -> Result<(), End> {
        let reign = self.reign();
        for _ in 0..repeats {
            let before = self.state.brokers;
            for broker in self.world.ids().filter(|broker| one.is_none_or(|one| *broker == one)) {
                self.take(Action::Timer { broker, timer })?;
                self.settle()?;
            }
            if self.state.brokers == before || self.reign() != reign || self.is_too_long(repeats) {
                break;
            }
        }
        Ok(())
    }

    /// Most ticks send nothing.
    fn is_too_long(&self, repeats: usize) -> bool {
        self.path.len() > 600 + 6 * repeats
    }

    /// Tries every stir in every state that stirs lead to. Returns whether there were few enough.
    fn visit_all(&mut self) -> Result<bool, End> {
        let last_step = self.world.steps + MOST_STEPS;
        let timers = 0..self.world.oracle.wants.timers.len() as u8;
        let mut seen = FxHashSet::default();
        let mut brokers = FxHashSet::default();
        // Each state, with the index of the one before it and the steps from there.
        let mut found = vec![(self.start, 0, Vec::new())];

        let mut index = 0;
        while let Some(&(state, ..)) = found.get(index) {
            self.state = state;
            let mut stirs = vec![None];
            if index > 0 {
                stirs.extend(self.write().map(Some));
                for broker in self.world.ids() {
                    stirs.extend(timers.clone().map(|timer| Some(Action::Timer { broker, timer })));
                }
            }

            for stir in stirs {
                self.state = state;
                self.path.clear();
                let stirred = stir.map_or(Ok(()), |action| self.take(action));
                if let Err(end) = stirred.and_then(|()| self.settle()) {
                    while index > 0 {
                        self.path.splice(..0, found[index].2.iter().copied());
                        index = found[index].1;
                    }
                    return Err(end);
                }
                if seen.insert(State { timers: 0, ..self.state }) {
                    brokers.extend(self.state.brokers);
                    found.push((self.state, index, self.path.clone()));
                }
            }
            if self.world.steps > last_step || brokers.len() > MOST_STATES_OF_BROKERS {
                return Ok(false);
            }
            index += 1;
        }
        Ok(true)
    }

    fn write(&self) -> Option<Action> {
        let broker = self.world.leader(&self.state)?;
        (self.state.records - self.start.records < WRITES).then_some(Action::Produce { broker })
    }

    /// The leader's epoch.
    fn reign(&self) -> Option<u64> {
        self.world.view(&self.state, self.world.leader(&self.state)?).leads
    }

    fn settle(&mut self) -> Result<(), End> {
        for _ in 0..SWEEPS {
            let steps = self.path.len();
            for to in self.world.ids() {
                for from in 0..=self.world.size.brokers {
                    self.drain(from, to)?;
                }
            }

            let mut acceptance = None;
            self.world.acceptances(&self.state, &mut |action| acceptance = Some(action));
            match acceptance {
                Some(action) => self.take(action)?,
                None if self.path.len() == steps => break,
                None => {}
            }
        }
        Ok(())
    }

    /// Delivers what is on a link now.
    fn drain(&mut self, from: Node, to: Node) -> Result<(), End> {
        for _ in 0..self.world.queue(self.state.link(from, to)).len() {
            let mut usual = None;
            self.world.arrivals(&self.state, from, to, &mut |action| usual = Some(action));
            let Some(action) = usual else { break };
            self.take(action)?;
        }
        Ok(())
    }

    fn take(&mut self, action: Action) -> Result<(), End> {
        let before = self.state;
        let stepped = self.world.take(&mut self.state, action);
        match stepped.and(self.world.oracle.check().map_err(Refusal::from)) {
            Ok(()) => {}
            Err(Refusal::Halted) => return Err(End::Halted),
            Err(Refusal::Overflow) if before.image.version == u8::MAX => {
                return Err(End::Shown(Outcome::Undecided));
            }
            Err(Refusal::Overflow) => {
                self.world.oracle.fail(&format!(
                    "floods a link: more than {FLOOD} messages pile up, although each link \
                     delivers in turn and nothing fails"
                ));
                return Err(End::Halted);
            }
        }
        if self.state == before && matches!(action, Action::Timer { .. }) {
            return Ok(());
        }
        self.path.push(action);

        if built_in_finding(self.world, &self.state).is_some() {
            return Err(End::Shown(Outcome::Wrong));
        }
        let newest = self.world.history(&self.state).acks.last();
        if newest.is_some_and(|ack| ack.record > self.start.records) {
            return Err(End::Shown(Outcome::Recovered));
        }
        Ok(())
    }
}

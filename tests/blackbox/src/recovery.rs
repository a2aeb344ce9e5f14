//! Finds out whether a cluster can acknowledge a new record once the failures have ended.
//!
//! An *attempt* delivers everything in turn. Whenever that is done, it writes to the leader, or
//! fires a timer. A state is *stalled* if no attempt gets a new record acknowledged.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;
use levelwise::walks::Random;

use crate::judge::built_in_finding;
use crate::oracle::{Halted, LINK_CAPACITY};
use crate::world::{Refusal, State, World};

/// Attempts differ only in their timers, so a replica without any gets one.
const ATTEMPTS: u64 = 64;

/// The most writes and timers of an attempt, and the most of them that are writes.
const STIRS: usize = 40;
const WRITES: u8 = 4;

/// How often each link gets its turn between two stirs. Some replicas never fall silent.
const SWEEPS: usize = 24;

/// The longest cycle of deliveries that [`is_at_rest`] follows to its end.
const CYCLE: usize = 64;

/// An attempt that shows whether a state is stalled.
pub struct Recovery {
    pub path: Vec<Action>,
    /// Whether every attempt has failed, or this one has met a death, a loss or a divergence.
    pub has_failed: bool,
}

pub fn recovery(world: &mut World<'_>, state: &State) -> Result<Recovery, Halted> {
    let mut first = None;
    let attempts = if world.oracle.wants.timers.is_empty() { 1 } else { ATTEMPTS };
    for seed in 0..attempts {
        let random = Random::new(seed, 0);
        let mut attempt = Attempt { world, start: state, state: *state, path: vec![], random };

        match attempt.run() {
            Err(End::Acknowledged) => {
                return Ok(Recovery { path: attempt.path, has_failed: false });
            }
            Err(End::Wrong) => return Ok(Recovery { path: attempt.path, has_failed: true }),
            Err(End::Halted) => return Err(Halted),
            // Earlier delays may have filled the link, which says nothing against the replica.
            Err(End::LinkFull) if attempt.began_congested() => {
                return Ok(Recovery { path: attempt.path, has_failed: false });
            }
            Err(End::LinkFull) => {
                return Err(world.oracle.fail(&format!(
                    "floods a link: more than {LINK_CAPACITY} messages pile up, although each \
                     link delivers in turn and nothing fails"
                )));
            }
            Err(End::VersionsUsedUp) | Ok(()) => first.get_or_insert(attempt.path),
        };
    }
    Ok(Recovery { path: first.unwrap_or_default(), has_failed: true })
}

/// Whether a state is at the end of what happens by itself: either nothing is left to deliver, or
/// the deliveries go round in a cycle, on which this state has the fewest messages.
///
/// Deliveries lead from every state to one at rest. If the first is stalled, so is the second. So a
/// search that visits every state needs to make attempts only from those at rest.
pub fn is_at_rest(world: &mut World<'_>, state: &State) -> Result<bool, Halted> {
    if state.proposals != 0 || world.ids().any(|id| state.link(CONTROLLER, id) != 0) {
        return Ok(false);
    }

    let mut later = *state;
    let mut seen = later;
    let mut growth = 0;
    for steps in 1..=CYCLE {
        let Some((from, to)) = first_busy_link(world, &later) else { return Ok(steps == 1) };
        let mut next = None;
        world.arrivals(&later, from, to, &mut |action| _ = next.get_or_insert(action));
        let Some(delivery @ Action::Deliver { .. }) = next else { return Ok(false) };

        growth -= sent_by(world, &later, to) + isize::from(from != to);
        match world.take(&mut later, delivery) {
            Err(Refusal::Halted) => return Err(Halted),
            Err(Refusal::Overflow) => return Ok(true),
            Ok(()) => growth += sent_by(world, &later, to),
        }

        if later == *state {
            return Ok(true);
        }
        // Brent's method detects a cycle that this state only leads into.
        if growth < 0 || later == seen {
            return Ok(false);
        }
        if steps.is_power_of_two() {
            seen = later;
        }
    }
    Ok(true)
}

fn first_busy_link(world: &World<'_>, state: &State) -> Option<(Node, Node)> {
    let mut links = world.ids().flat_map(|to| world.ids().map(move |from| (from, to)));
    links.find(|&(from, to)| state.link(from, to) != 0)
}

/// How many messages of this broker are in flight.
fn sent_by(world: &World<'_>, state: &State, from: Node) -> isize {
    world.ids().map(|to| world.queue(state.link(from, to)).len() as isize).sum()
}

struct Attempt<'w, 'a> {
    world: &'w mut World<'a>,
    start: &'w State,
    state: State,
    path: Vec<Action>,
    random: Random,
}

/// What ends an attempt early.
enum End {
    Acknowledged,
    Wrong,
    LinkFull,
    VersionsUsedUp,
    Halted,
}

impl Attempt<'_, '_> {
    fn run(&mut self) -> Result<(), End> {
        self.settle()?;
        let mut written_in = None;

        for _ in 0..STIRS {
            let leader = self.world.ids().find(|id| self.world.is_leader(&self.state, *id));
            let epoch = Some(self.state.image.epoch);
            let timers = self.world.oracle.wants.timers.len();
            let may_write = self.state.records - self.start.records < WRITES;

            let action = match leader {
                Some(broker)
                    if may_write
                        && (written_in != epoch || timers == 0 || self.random.one_in(8)) =>
                {
                    written_in = epoch;
                    Action::Produce { broker }
                }
                _ if timers == 0 => break,
                _ => self.timer(leader, timers),
            };
            self.take(action)?;
            self.settle()?;
        }
        Ok(())
    }

    /// A leader's timers mostly help a write along, and those of the others depose it.
    fn timer(&mut self, leader: Option<Node>, timers: usize) -> Action {
        let any = 1 + self.random.below(self.world.size.brokers.into()) as Node;
        let broker = leader.filter(|_| self.random.one_in(2)).unwrap_or(any);
        Action::Timer { broker, timer: self.random.below(timers) as u8 }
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
        self.world.take(&mut self.state, action).map_err(|refusal| match refusal {
            Refusal::Halted => End::Halted,
            Refusal::Overflow if before.image.version == u8::MAX => End::VersionsUsedUp,
            Refusal::Overflow => End::LinkFull,
        })?;
        if self.state == before && matches!(action, Action::Timer { .. }) {
            return Ok(());
        }
        self.path.push(action);

        if built_in_finding(self.world, &self.state).is_some() {
            return Err(End::Wrong);
        }
        let newest = self.world.acks(&self.state).last();
        if newest.is_some_and(|ack| ack.record > self.start.records) {
            return Err(End::Acknowledged);
        }
        Ok(())
    }

    fn began_congested(&self) -> bool {
        let mut links = self.start.links.as_flattened().iter();
        links.any(|link| self.world.queue(*link).len() > LINK_CAPACITY / 4)
    }
}

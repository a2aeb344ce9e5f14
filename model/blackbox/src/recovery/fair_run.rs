//! Pursues one goal while nothing fails.
//!
//! A *fair run* delivers everything, and does all pending work, in turn. Whenever that is done, it
//! is *stirred*: the leader gets a write, or a timer fires. An *attempt* is a fair run with random
//! stirs. If all attempts fail, that is a stall only if every state that stirs can lead to has been
//! seen.
//!
//! Without a clock, a timer could depose any leader. That would repair a follower that the leader
//! never repairs, and would lead to ever new epochs. So a run can be *loyal*: it takes back a stir
//! that ends a reign, if the followers in question respond to the leader, and that can commit. A
//! replica that counts ticks shows by itself which leaders it deposes, if all tick in *lockstep*.

use klog_trace::action::Node;
use klog_trace::searched::{Action, Goal};
use levelwise::walks::Random;
use rustc_hash::FxHashSet;

use super::{Outcome, Recovery};
use crate::judge::built_in_finding;
use crate::oracle::{Halted, INPUT};
use crate::world::{FLOOD, Refusal, State, World, bit};

/// How often an attempt may repeat one stir, for a replica that counts ticks; and how many such
/// attempts there are.
const ATTEMPTS: [(usize, u64); 4] = [(1, 16), (8, 4), (64, 4), (1024, 2)];

/// The most stirs that an attempt chooses, and the most of them that are writes.
const STIRS: usize = 40;
const WRITES: u8 = 4;

/// With a clock, each repetition fires this many timers.
const ALARMS: usize = 12;

/// A leader may back off, so a follower has this many of its timeouts to respond.
const HEARTBEATS: usize = 5;

/// In lockstep, the ticks of this many timeouts may pass until all have caught up.
const TIMEOUTS_IN_LOCKSTEP: u16 = 4;

/// How often each link gets its turn between two stirs. Some replicas never fall silent.
const SWEEPS: usize = 24;

/// The limits on visiting every state after the attempts have failed. Each state of a broker takes
/// new questions.
const MOST_STEPS: u64 = 1_000_000;
const MOST_WORK: u64 = 60_000 * INPUT;
const MOST_STATES_OF_BROKERS: usize = 1_000;

#[derive(Clone, Copy, PartialEq)]
pub enum Patience {
    /// Only two attempts. If they fail, the outcome is undecided.
    Glance,
    /// The same with all those that repeat no stir.
    Brief,
    /// The same with all attempts.
    Attempts,
    /// The visit of all states ends after [`MOST_WORK`].
    Usual,
    /// It may take any work, since it has been done before.
    Full,
}

pub fn pursue(
    world: &mut World<'_>,
    start: &State,
    goal: Goal,
    patience: Patience,
) -> Result<Recovery, Halted> {
    let capacity = std::mem::replace(&mut world.capacity, FLOOD);
    let reach = world.reach;
    let (start, path) = (*start, Vec::new());
    let is_loyal = goal == Goal::CatchUp;
    let mut run = FairRun { world, goal, start, state: start, path, is_loyal, heard: 0 };

    let was_reached = run.is_reached();
    let ending = run.decide(patience);
    let is_reached = run.is_reached();
    let (outcome, path) = match ending {
        Ok(failure) => failure,
        Err(End::Shown(outcome)) => (outcome, run.path),
        Err(End::Halted) => return Err(Halted),
    };

    (world.capacity, world.reach) = (capacity, reach);
    match goal {
        _ if was_reached || outcome != Outcome::Recovered => {}
        _ if !is_reached => world.reach.runs_without_a_majority += 1,
        Goal::Acknowledgement | Goal::Read => world.reach.recoveries += 1,
        Goal::Without(_) => world.reach.recoveries_of_a_majority += 1,
        Goal::CatchUp => world.reach.catch_ups += 1,
    }
    Ok(Recovery { goal, outcome, path })
}

struct FairRun<'w, 'a> {
    world: &'w mut World<'a>,
    goal: Goal,
    start: State,
    state: State,
    path: Vec<Action>,
    is_loyal: bool,
    /// The brokers whose messages have reached the leader.
    heard: u8,
}

/// What ends a fair run early.
enum End {
    Shown(Outcome),
    Halted,
}

/// Attempts, and the visit of all states.
impl FairRun<'_, '_> {
    /// Returns only if all attempts fail, with the first of them. They differ only in their timers.
    fn decide(&mut self, patience: Patience) -> Result<(Outcome, Vec<Action>), End> {
        let kinds = match patience {
            _ if self.world.oracle.wants.timers.is_empty() => &[(1, 1)],
            Patience::Glance => &[(1, 2)],
            Patience::Brief => &ATTEMPTS[..1],
            _ => &ATTEMPTS[..],
        };
        let mut first = None;
        for &(repeats, attempts) in kinds {
            for seed in 0..attempts {
                self.attempt(repeats, Random::new(seed, repeats as u64))?;
                first.get_or_insert_with(|| self.path.clone());
            }
        }

        let wants = &self.world.oracle.wants;
        if self.is_loyal && wants.timers.len() == 1 && !wants.clock {
            self.attempt_in_lockstep()?;
        }

        let is_stalled = match patience {
            Patience::Glance | Patience::Brief | Patience::Attempts => false,
            Patience::Usual => self.visit_all(MOST_WORK)?,
            Patience::Full => self.visit_all(u64::MAX)?,
        };
        let outcome = if is_stalled { Outcome::Stalled } else { Outcome::Undecided };
        Ok((outcome, first.unwrap_or_default()))
    }

    fn begin(&mut self) -> Result<(), End> {
        self.state = self.start;
        self.path.clear();
        if let Goal::Without(down) = self.goal {
            for broker in self.world.ids().filter(|broker| down & bit(*broker) != 0) {
                self.take(Action::Isolate { broker })?;
            }
        }
        self.settle()?;
        self.end_if_reached()
    }

    fn attempt(&mut self, repeats: usize, mut random: Random) -> Result<(), End> {
        self.begin()?;

        let timers = self.world.oracle.wants.timers.len();
        // A leader's timers mostly help a write along, and those of the others depose it.
        let loyalty = random.pick(&[2, 8, 8]);
        let mut asked_in = None;
        for _ in 0..STIRS {
            let requests = self.requests();
            if !requests.is_empty() && (self.reign() != asked_in || timers == 0 || random.one_in(8))
            {
                asked_in = self.reign();
                self.stir(&requests)?;
            } else if timers == 0 || self.is_too_long(repeats) {
                break;
            } else if self.world.oracle.wants.clock {
                self.run_the_clock(repeats, &mut random)?;
            } else {
                let any = random.pick(&self.running());
                let leader = self.world.leader(&self.state).filter(|_| !random.one_in(loyalty));
                let is_for_all = repeats > 1 && random.one_in(3);
                let brokers = if is_for_all { self.running() } else { vec![leader.unwrap_or(any)] };
                self.pass_time(&brokers, random.below(timers) as u8, repeats)?;
            }
        }
        Ok(())
    }

    /// It counts only if the leader then stays, since otherwise the timers depose any leader.
    fn attempt_in_lockstep(&mut self) -> Result<(), End> {
        self.begin()?;
        let rounds = TIMEOUTS_IN_LOCKSTEP * self.world.ticks.clamp(8, 256);
        for _ in 0..rounds {
            self.tick_all()?;
        }

        let reign = self.reign();
        for _ in 0..rounds {
            if !self.is_reached() || reign.is_none() || self.reign() != reign {
                return Ok(());
            }
            self.tick_all()?;
        }
        self.end_if_reached()
    }

    fn tick_all(&mut self) -> Result<(), End> {
        self.timers()
            .into_iter()
            .try_for_each(|timer| self.take(timer).and_then(|()| self.settle()))
    }

    /// Fires a timer on some brokers, until that changes the leader or changes nothing.
    fn pass_time(&mut self, brokers: &[Node], timer: u8, repeats: usize) -> Result<(), End> {
        let reign = self.reign();
        for _ in 0..repeats {
            let before = self.state.brokers;
            for &broker in brokers {
                let once = Action::Timer { broker, timer };
                self.stir(&[if repeats == 1 { self.world.timeout(broker, timer) } else { once }])?;
            }
            if self.state.brokers == before || self.reign() != reign || self.is_too_long(repeats) {
                break;
            }
        }
        Ok(())
    }

    /// Fires timers that are due, until that changes the leader.
    fn run_the_clock(&mut self, repeats: usize, random: &mut Random) -> Result<(), End> {
        let reign = self.reign();
        for _ in 0..ALARMS * repeats {
            let Some(timer) = random.pick_any(&self.timers()) else { break };
            self.stir(&[timer])?;
            if self.reign() != reign || self.is_too_long(repeats) {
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
    fn visit_all(&mut self, work: u64) -> Result<bool, End> {
        self.is_loyal = true;
        self.begin()?;
        let last_work = self.world.oracle.work().saturating_add(work);
        let last_step = self.world.steps + MOST_STEPS;
        let mut seen = FxHashSet::default();
        let mut brokers = FxHashSet::default();
        // Each state, with the index of the one before it and the steps from there.
        let mut found = vec![(self.state, None, self.path.clone())];

        let mut index = 0;
        while let Some(&(state, ..)) = found.get(index) {
            self.state = state;
            let mut stirs = vec![Vec::new(), self.requests()];
            stirs.extend(self.timers().into_iter().map(|timer| vec![timer]));

            for stir in stirs {
                self.state = state;
                self.path.clear();
                if let Err(end) = self.stir(&stir) {
                    let mut earlier = Some(index);
                    while let Some((_, before, steps)) = earlier.map(|index| &found[index]) {
                        self.path.splice(..0, steps.iter().copied());
                        earlier = *before;
                    }
                    return Err(end);
                }
                if seen.insert(State { timers: 0, ..self.state }) {
                    brokers.extend(self.state.brokers);
                    found.push((self.state, Some(index), self.path.clone()));
                }
            }
            if self.world.steps > last_step
                || self.world.oracle.work() > last_work
                || brokers.len() > MOST_STATES_OF_BROKERS
            {
                return Ok(false);
            }
            index += 1;
        }
        Ok(true)
    }
}

/// Stirs.
impl FairRun<'_, '_> {
    /// What clients send at once. A leader may serve reads only after it has committed a write.
    fn requests(&self) -> Vec<Action> {
        let may_write =
            self.goal != Goal::CatchUp && self.state.records - self.start.records < WRITES;
        let Some(leader) = self.world.leader(&self.state).filter(|_| may_write) else {
            return Vec::new();
        };
        let mut requests = vec![Action::Produce { broker: leader }];
        if self.goal == Goal::Read {
            let read = |broker| Action::Read { broker, again: 0 };
            requests.insert(0, read(leader));
            requests.extend(self.running().into_iter().map(read));
        }
        requests
    }

    fn timers(&self) -> Vec<Action> {
        let of = |broker| {
            self.world.timers(&self.state, broker).map(move |timer| Action::Timer { broker, timer })
        };
        self.running().into_iter().flat_map(of).collect()
    }

    fn stir(&mut self, actions: &[Action]) -> Result<(), End> {
        let (before, steps, reign) = (self.state, self.path.len(), self.reign());
        for &action in actions {
            self.take(action)?;
            self.settle()?;
        }
        if actions.is_empty() {
            self.settle()?;
        }

        let wants = &self.world.oracle.wants;
        let is_timer = actions.iter().any(|action| action.is_timer());
        if self.is_loyal && is_timer && !wants.clock && !wants.controller && reign.is_some() {
            // A follower that stands in vain may depose the leader with its next response.
            let is_leaders = actions[0].broker() == self.world.leader(&before);
            let is_disloyal = self.reign() != reign
                || !is_leaders && self.state != before && !self.is_followed()?;
            let (after, stirred) = (self.state, self.path.split_off(steps));
            self.state = before;
            if !(is_disloyal && self.is_followed()? && self.can_commit()?) {
                self.state = after;
                self.path.extend(stirred);
            }
        }
        self.end_if_reached()
    }

    /// Whether the followers in question respond to the leader's timers, and leave it in office.
    fn is_followed(&mut self) -> Result<bool, End> {
        let Some(leader) = self.world.leader(&self.state) else { return Ok(false) };
        let (before, steps, reign) = (self.state, self.path.len(), self.reign());
        let mut silent = match self.goal {
            Goal::CatchUp => self.laggards(),
            _ => self.world.members(&before) & !before.down & !bit(leader),
        };

        for timer in 0..self.world.oracle.wants.timers.len() as u8 {
            for _ in 0..HEARTBEATS {
                let earlier = self.state;
                self.heard = 0;
                self.take(self.world.timeout(leader, timer))?;
                self.settle()?;
                if self.reign() != reign {
                    break;
                }
                silent &= !self.heard;
                if silent == 0 || self.state == earlier {
                    break;
                }
            }
            self.state = before;
            self.path.truncate(steps);
        }
        Ok(silent == 0)
    }

    /// Whether the leader would acknowledge a write. Brokers may still respond to one that they
    /// have left. The other goals write anyway, and their attempts depose any leader.
    fn can_commit(&mut self) -> Result<bool, End> {
        let leader = self.world.leader(&self.state).filter(|_| self.goal == Goal::CatchUp);
        let Some(leader) = leader else { return Ok(true) };
        let (before, steps, reign) = (self.state, self.path.len(), self.reign());

        let mut round = vec![Action::Produce { broker: leader }];
        let timers = 0..self.world.oracle.wants.timers.len() as u8;
        round.extend(timers.map(|timer| self.world.timeout(leader, timer)));
        for action in round.repeat(WRITES.into()) {
            if !self.has_acknowledged() && self.reign() == reign {
                self.take(action)?;
                self.settle()?;
            }
        }

        let commits = self.has_acknowledged() && self.reign() == reign;
        self.state = before;
        self.path.truncate(steps);
        Ok(commits)
    }

    fn running(&self) -> Vec<Node> {
        self.world.ids().filter(|broker| self.state.is_up(*broker)).collect()
    }

    /// The leader's epoch.
    fn reign(&self) -> Option<u64> {
        self.world.view(&self.state, self.world.leader(&self.state)?).leads
    }
}

/// What happens by itself, and the goal.
impl FairRun<'_, '_> {
    fn settle(&mut self) -> Result<(), End> {
        for _ in 0..SWEEPS {
            let steps = self.path.len();
            for to in self.world.ids() {
                for from in 0..=self.world.size.brokers {
                    self.drain(from, to)?;
                }
                self.finish_work(to)?;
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

    fn finish_work(&mut self, broker: Node) -> Result<(), End> {
        for work in 0..self.world.oracle.wants.work.len() as u8 {
            let action = Action::Work { broker, work };
            for _ in 0..SWEEPS {
                if !self.state.is_up(broker) || !self.world.is_enabled(&self.state, action) {
                    break;
                }
                self.take(action)?;
            }
        }
        Ok(())
    }

    fn take(&mut self, action: Action) -> Result<(), End> {
        let before = self.state;
        let stepped = self.world.take(&mut self.state, action);
        match stepped.and(self.world.oracle.check().map_err(Refusal::from)) {
            Ok(()) => {}
            Err(Refusal::Halted) => return Err(End::Halted),
            Err(Refusal::Overflow) if before.image.version.max(before.reads) == u8::MAX => {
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
        if self.state == before && !matches!(action, Action::Deliver { .. }) {
            return Ok(());
        }
        self.path.push(action);

        if built_in_finding(self.world, &self.state).is_some() {
            return Err(End::Shown(Outcome::Wrong));
        }
        if let Action::Deliver { from, to, .. } = action
            && self.world.is_leader(&before, to)
        {
            self.heard |= bit(from);
        }
        // The stir that lets a member catch up may still be taken back.
        if self.goal == Goal::CatchUp { Ok(()) } else { self.end_if_reached() }
    }

    /// A change of members that was under way can make those who are down more than a minority.
    fn end_if_reached(&self) -> Result<(), End> {
        let down = self.state.down;
        let is_excused = down != 0 && !self.world.tolerates(&self.state, down);
        if is_excused || self.is_reached() { Err(End::Shown(Outcome::Recovered)) } else { Ok(()) }
    }

    fn is_reached(&self) -> bool {
        let history = self.world.history(&self.state);
        match self.goal {
            Goal::Acknowledgement | Goal::Without(_) => self.has_acknowledged(),
            Goal::CatchUp => self.laggards() == 0,
            Goal::Read => {
                usize::from(history.served) > self.world.history(&self.start).floors.len()
            }
        }
    }

    fn has_acknowledged(&self) -> bool {
        let acks = &self.world.history(&self.state).acks;
        acks.last().is_some_and(|ack| ack.record > self.start.records)
    }

    /// The members that lack something that was committed when the failures ended.
    fn laggards(&self) -> u8 {
        let history = self.world.history(&self.start);
        let is_behind = |id: &Node| history.is_ahead_of(self.world.view(&self.state, *id));
        self.world.ids().filter(is_behind).map(bit).sum::<u8>() & self.world.members(&self.state)
    }
}

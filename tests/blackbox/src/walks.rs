//! Random walks in one size. Most start from a landmark that an earlier walk has left.

use std::cmp::Ordering;
use std::ops::ControlFlow::{self, Break, Continue};

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::{Ack, Action, MOST_BROKERS};
use levelwise::fingerprint::mix;
use levelwise::walks::{Chooser, FAILURE_COST, Held, Landmarks, Pace, Position, Random};
use smallvec::SmallVec;

use crate::judge::Judge;
use crate::oracle::Halted;
use crate::recovery::recovery;
use crate::script::{Setting, Way, take, try_step};
use crate::world::{BREAK, State, World};

/// No walk has more steps.
pub const LONGEST: usize = 200;

/// One walk in this many ends with an attempt to recover.
const RECOVERY_INTERVAL: usize = 8;

#[derive(Clone, Copy, PartialEq)]
enum Failure {
    CheckLag,
    Duplicate,
    Cut,
    Elect,
    Restart,
    PowerLoss,
}

/// Where a walk is, and how it has got there.
#[derive(Clone)]
struct Trail {
    state: State,
    path: Vec<Action>,
    /// Whether some broker has dropped its copy of an acknowledged record.
    has_dropped_a_copy: bool,
}

/// Whose timers fire. If all did at all times, rival elections would use up every walk.
#[derive(Clone, Copy)]
enum Clocks {
    All,
    Of(Node),
    /// Those of the leader, or any while there is none.
    OfLeader,
}

impl Trail {
    fn at(state: State) -> Self {
        Self { state, path: Vec::new(), has_dropped_a_copy: false }
    }
}

/// What ends a walk early.
enum End {
    TooLong,
    Violation,
    Halted,
}

type Walking = ControlFlow<End>;

pub struct Walker<'a> {
    world: World<'a>,
    judge: Judge<'a>,
    start: State,
    trail: Trail,
    random: Random,
    chooser: Chooser<Action, Failure>,
    landmarks: Landmarks<(Trail, Held<Action>)>,
    /// The landmarks after a copy was dropped. A loss is near, so they get a third of the walks.
    at_stake: Landmarks<(Trail, Held<Action>)>,
    /// The number of random steps for which one mood lasts.
    stretch: usize,
    pub longest: usize,
    pub seeks_stalls: bool,
    pub walks: u64,
    pub steps: u64,
    /// How many of the walks have had an acknowledgement.
    pub acknowledging: u64,
    /// The path to the first stall. The walks go on after it, since a loss says more.
    pub stall: Option<Way>,
}

impl<'a> Walker<'a> {
    pub fn new(setting: &'a Setting, start: State, mut random: Random) -> Self {
        let wants = &setting.oracle.wants;
        let mut kinds = vec![Failure::Restart, Failure::Cut];
        if wants.controller {
            kinds.extend([Failure::CheckLag, Failure::Elect, Failure::Elect]);
        }
        if wants.power_losses {
            kinds.push(Failure::PowerLoss);
        }
        if wants.duplicates {
            kinds.push(Failure::Duplicate);
        }

        // Elections by messages take more steps than those of a controller.
        let steps_per_broker = if wants.controller { 7 } else { 12 };
        let mut walker = Self {
            world: setting.world(),
            judge: setting.judge(),
            start,
            trail: Trail::at(start),
            chooser: Chooser::new(kinds, Random::new(random.number(), 0)),
            random,
            landmarks: Landmarks::default(),
            at_stake: Landmarks::default(),
            stretch: steps_per_broker * usize::from(setting.size.brokers.max(2)),
            longest: LONGEST,
            seeks_stalls: true,
            walks: 0,
            steps: 0,
            acknowledging: 0,
            stall: None,
        };
        walker.offer_landmark();
        walker
    }

    /// Leaves landmarks along a path that has no finding.
    pub fn learn(&mut self, path: &[Action]) {
        _ = self.follow(path);
    }

    /// Takes one walk. Returns its path if it has found a violation.
    pub fn walk(&mut self) -> Result<Option<Way>, Halted> {
        let ending = self.wander();
        self.walks += 1;
        if self.trail.state.acks != 0 {
            self.acknowledging += 1;
        }

        match ending {
            Break(End::Violation) => return Ok(Some(Way::Violation(self.trail.path.clone()))),
            Break(End::Halted) => return Err(Halted),
            Break(End::TooLong) | Continue(()) => {}
        }
        if self.seeks_stalls
            && self.stall.is_none()
            && self.random.one_in(RECOVERY_INTERVAL)
            && recovery(&mut self.world, &self.trail.state)?.has_failed
        {
            self.stall = Some(Way::Stall(self.trail.path.clone()));
        }
        Ok(None)
    }

    fn wander(&mut self) -> Walking {
        // A few walks start over, and pass through several moods.
        if self.random.one_in(16) {
            self.restart();
            let stretches = self.random.pick(&[2, 2, 2, 6]);
            return (0..stretches).try_for_each(|_| self.roam(self.stretch));
        }

        // Either go to a landmark, or follow a variation of the path to it.
        let levels = self.random.pick(&[4, 6, 8, usize::MAX]);
        let is_at_stake = !self.at_stake.is_empty() && self.random.one_in(3);
        let landmarks = if is_at_stake { &mut self.at_stake } else { &mut self.landmarks };
        let (trail, held) = landmarks.pick_among(levels, &mut self.random).clone();
        if trail.path.len() > 3 && self.random.one_in(3) {
            self.vary(&trail.path)?;
        } else {
            self.trail = trail;
        }
        self.chooser.held = if self.random.one_in(4) { Held::new() } else { held };

        // Go on with failures for a while, and then without, so that their effects can show.
        let eventful_steps = 2 + self.random.below(self.stretch);
        self.roam(eventful_steps)?;
        self.chooser.calm_down();
        self.take_steps(self.stretch)
    }

    fn restart(&mut self) {
        self.trail = Trail::at(self.start);
        self.chooser.held.clear();
    }

    /// Takes a path again, with a few random steps in its middle.
    fn vary(&mut self, path: &[Action]) -> Walking {
        let (before, after) = path.split_at(self.random.below(path.len()));
        self.restart();
        self.follow(before)?;
        let inserted = 1 + self.random.below(5);
        self.roam(inserted)?;
        self.follow(after)
    }

    fn follow(&mut self, script: &[Action]) -> Walking {
        for &action in script {
            match try_step(&mut self.world, &self.trail.state, action) {
                Ok(Some(after)) => self.note(action, after)?,
                Ok(None) => {}
                Err(Halted) => return Break(End::Halted),
            }
        }
        Continue(())
    }

    /// Takes random steps in a new mood.
    fn roam(&mut self, steps: usize) -> Walking {
        self.chooser.change_mood();
        self.take_steps(steps)
    }

    fn take_steps(&mut self, mut steps: usize) -> Walking {
        let one = Clocks::Of(1 + self.random.below(self.world.size.brokers.into()) as Node);
        let clocks = self.random.pick(&[Clocks::All, one, Clocks::OfLeader, Clocks::OfLeader]);

        while steps > 0 {
            let here = Here { world: &self.world, state: &self.trail.state, clocks };
            let Some(action) = self.chooser.choose(&here) else { break };

            match take(&mut self.world, &self.trail.state, action) {
                Ok(Some(after)) => {
                    self.chooser.idle.retain(|idle| idle.broker() != action.broker());
                    self.chooser.burst =
                        Here::failure(action).filter(|_| self.chooser.has_bursts());
                    self.note(action, after)?;
                    steps -= 1;
                }
                Ok(None) => self.chooser.idle.push(action),
                Err(Halted) => return Break(End::Halted),
            }
        }
        Continue(())
    }

    fn note(&mut self, action: Action, after: State) -> Walking {
        if self.trail.path.len() >= self.longest {
            return Break(End::TooLong);
        }
        let before = std::mem::replace(&mut self.trail.state, after);
        self.trail.path.push(action);
        self.steps += 1;

        if self.judge.finding(&self.world, Some(&before), &after).is_some() {
            return Break(End::Violation);
        }
        if let Some(broker) = action.broker() {
            let acks = self.world.acks(&after);
            let [had, has] =
                [&before, &after].map(|state| copies(&self.world, state, broker, acks));
            self.trail.has_dropped_a_copy |= has < had;
        }
        self.offer_landmark();
        Continue(())
    }

    fn offer_landmark(&mut self) {
        let Trail { state, path, has_dropped_a_copy } = &self.trail;
        let step_cost = if self.stretch > 21 { 2 } else { 4 };
        let cost = step_cost * path.len() + FAILURE_COST * usize::from(state.failures);
        let landmark = || (self.trail.clone(), self.chooser.held.clone());
        let landmarks = if *has_dropped_a_copy { &mut self.at_stake } else { &mut self.landmarks };
        landmarks.visit(&situations(&self.world, state), cost, landmark);
    }
}

/// Describes each broker and the whole cluster coarsely, without ids and epochs. This only guides
/// the walks, so leaving something out costs time, and never makes a verdict wrong.
fn situations(world: &World<'_>, state: &State) -> SmallVec<u64, { MOST_BROKERS + 1 }> {
    let mut hashes = SmallVec::new();
    let mut cluster = 0_u64;
    for id in world.ids() {
        let copy = copy_of(world, state, id);
        cluster = cluster.wrapping_add(copy);
        hashes.push(copy ^ mail_of(world, state, id));
    }
    hashes.push(cluster);
    hashes
}

/// Whether a broker could lead, and what it would have.
fn copy_of(world: &World<'_>, state: &State, id: Node) -> u64 {
    let view = &world.broker(state, id).view;
    let acks = world.acks(state);
    let acknowledged_end = acks.iter().map(|ack| ack.offset.saturating_add(1)).max().unwrap_or(0);
    let lacks_one = copies(world, state, id, acks) < acks.len();

    let logs = || world.ids().map(|other| &world.broker(state, other).view.log);
    let conflicts = logs().filter(|log| log.iter().zip(&view.log).any(|(one, other)| one != other));
    let longer = logs().filter(|log| log.len() > view.log.len());

    let traits = [
        u8::from(state.image.leader == id),
        u8::from(state.image.has(id)),
        view.leads.map_or(0, |epoch| 1 + u8::from(epoch == state.image.epoch)),
        u8::from(acks.is_empty()),
        u8::from(lacks_one),
        conflicts.count() as u8,
        longer.count() as u8,
        rank(view.log.len().cmp(&view.hw.into())),
        rank(view.hw.cmp(&acknowledged_end)),
    ];
    mix(traits.iter().fold(1, |hash, value| hash << 3 | u64::from(*value)))
}

/// How many of these records a broker has at their offsets.
fn copies(world: &World<'_>, state: &State, id: Node, acks: &[Ack]) -> usize {
    let log = &world.broker(state, id).view.log;
    acks.iter().filter(|ack| log.get(usize::from(ack.offset)) == Some(&ack.record)).count()
}

fn rank(order: Ordering) -> u8 {
    (order as i8 + 1) as u8
}

/// What is next on each link to a broker.
fn mail_of(world: &World<'_>, state: &State, to: Node) -> u64 {
    let lag = world.queue(state.link(CONTROLLER, to)).len().min(2) as u64;
    let mut hash = 2 * lag + u64::from(state.proposals != 0);
    for from in world.ids() {
        hash = hash.wrapping_add(match world.queue(state.link(from, to)) {
            [] => 0,
            [BREAK, ..] => 8,
            [next, ..] => world.oracle.inputs.get(*next).value.shape,
        });
    }
    mix(!hash)
}

struct Here<'w, 'a> {
    world: &'w World<'a>,
    state: &'w State,
    clocks: Clocks,
}

impl Here<'_, '_> {
    fn has_running_clock(&self, broker: Node) -> bool {
        let is_leader = |id| self.world.is_leader(self.state, id);
        match self.clocks {
            Clocks::All => true,
            Clocks::Of(one) => broker == one,
            Clocks::OfLeader => is_leader(broker) || !self.world.ids().any(is_leader),
        }
    }
}

impl Position for Here<'_, '_> {
    type Action = Action;
    type Failure = Failure;

    fn enabled(&self, kind: Option<Failure>, each: &mut dyn FnMut(Action)) {
        self.world.actions(self.state, &mut |action| {
            let is_offered = match action {
                Action::Timer { broker, .. } => self.has_running_clock(broker),
                _ => Self::failure(action).is_none_or(|failure| Some(failure) == kind),
            };
            if is_offered {
                each(action);
            }
        });
    }

    fn failure(action: Action) -> Option<Failure> {
        Some(match action {
            Action::CheckLag { .. } => Failure::CheckLag,
            Action::Duplicate { .. } => Failure::Duplicate,
            Action::Cut { .. } => Failure::Cut,
            Action::Elect { .. } => Failure::Elect,
            Action::Restart { .. } => Failure::Restart,
            Action::PowerLoss { .. } => Failure::PowerLoss,
            _ => return None,
        })
    }

    fn pace(action: Action) -> Pace {
        match action {
            Action::Produce { .. } | Action::Timer { .. } => Pace::Write,
            Action::Metadata { .. } | Action::Deliver { .. } | Action::Notice { .. } => {
                Pace::Delivery
            }
            _ => Pace::Other,
        }
    }

    fn channel(action: Action) -> Action {
        match action {
            Action::Metadata { broker, .. } => Action::Metadata { broker, behind: 0 },
            Action::Deliver { from, to, .. } => Action::Deliver { from, to, place: 0 },
            _ => action,
        }
    }
}

//! Random walks in one size.
//!
//! Random steps seldom lose anything, because one stray message ends a reign, or brings a lagging
//! broker up to date. So a walk goes in *rounds*. In each, a few brokers do one thing together, and
//! the others hear nothing. Most walks go on from a *landmark*: a state of an earlier walk, in
//! which some broker was in a rare situation.

mod mood;
mod rounds;
mod situations;
mod talk;

use std::ops::ControlFlow::{self, Break, Continue};

use klog_trace::action::Node;
use klog_trace::searched::{Action, View};
use levelwise::walks::{FAILURE_COST, Landmarks, Random};
use smallvec::SmallVec;

use crate::judge::Judge;
use crate::oracle::Halted;
use crate::recovery::{Outcome, recovery};
use crate::script::{Setting, Way, try_step};
use crate::world::{State, World};
use mood::Mood;
use rounds::Campaigns;
use situations::{Past, is_at_stake, situations};

/// A walk's step is this much more work than that of an exhaustive search.
const WORK_OF_A_STEP: u64 = 4;

/// Attempts to recover get one part in this many of the work.
const RECOVERY_SHARE: u64 = 10;

/// Where a walk is, and how it has got there.
#[derive(Clone, Default)]
struct Trail {
    state: State,
    path: Vec<Action>,
    held: SmallVec<Held, 4>,
    past: Past,
}

/// A message that is delayed until a round releases it.
#[derive(Clone, Copy)]
struct Held {
    from: Node,
    to: Node,
    message: u32,
    /// How many reigns had begun when it was sent.
    reigns: usize,
}

/// What ends a walk early.
enum End {
    TooLong,
    Violation,
    Halted,
}

type Walking<T = ()> = ControlFlow<End, T>;

pub struct Walker<'a> {
    pub world: World<'a>,
    judge: Judge<'a>,
    random: Random,
    start: State,
    trail: Trail,
    mood: Mood,
    landmarks: Landmarks<Trail>,
    /// The landmarks in which a committed entry is at stake.
    at_stake: Landmarks<Trail>,
    campaigns: Campaigns,
    work_of_recoveries: u64,
    /// How often a timer may have to fire before anything shows.
    pub ticks: usize,
    pub longest: usize,
    pub seeks_stalls: bool,
    pub walks: u64,
    /// The path to the first stall. The walks go on after it, since a loss says more.
    pub stall: Option<Way>,
}

impl<'a> Walker<'a> {
    pub fn new(setting: &'a Setting, random: Random) -> Result<Self, Halted> {
        let start = setting.start()?;
        Ok(Self {
            world: setting.world(),
            judge: setting.judge(),
            random,
            start,
            trail: Trail { state: start, ..Trail::default() },
            mood: Mood::default(),
            landmarks: Landmarks::default(),
            at_stake: Landmarks::default(),
            campaigns: Campaigns::default(),
            work_of_recoveries: 0,
            ticks: 1,
            longest: usize::MAX,
            seeks_stalls: true,
            walks: 0,
            stall: None,
        })
    }

    /// Leaves landmarks along a path that has no finding.
    pub fn learn(&mut self, path: &[Action]) {
        _ = path.iter().try_for_each(|action| self.step(*action).map_continue(drop));
    }

    /// Takes one walk. Returns its path if it has found a violation.
    pub fn walk(&mut self) -> Result<Option<Way>, Halted> {
        let steps = self.world.steps;
        let ending = self.wander();
        self.walks += 1;
        self.world.oracle.spend(WORK_OF_A_STEP * (10 + self.world.steps - steps));

        match ending {
            Break(End::Violation) => Ok(Some(Way::Violation(self.trail.path.clone()))),
            Break(End::Halted) => Err(Halted),
            Break(End::TooLong) | Continue(()) => {
                self.world.oracle.check()?;
                self.recover()
            }
        }
    }

    fn wander(&mut self) -> Walking {
        self.mood = Mood::random(&mut self.random);

        let most_rounds = if !self.at_stake.is_empty() && self.chance(20) {
            self.trail = self.at_stake.pick(&mut self.random).clone();
            4
        } else if !self.landmarks.is_empty() && self.chance(94) {
            let levels = self.random.pick(&[3, 4, 5, 6, 10]);
            self.trail = self.landmarks.pick_among(levels, &mut self.random).clone();
            6
        } else {
            self.trail = Trail { state: self.start, ..Trail::default() };
            20
        };
        (0..=self.random.below(most_rounds)).try_for_each(|_| self.round())
    }

    /// Ends the failures where the walk has ended, unless that has had its share of the work.
    fn recover(&mut self) -> Result<Option<Way>, Halted> {
        let work = self.world.oracle.work();
        let is_due = self.work_of_recoveries * RECOVERY_SHARE <= work;
        if !(self.seeks_stalls && is_due && self.stall.is_none()) {
            return Ok(None);
        }
        let attempt = recovery(&mut self.world, &self.trail.state)?;
        self.work_of_recoveries += self.world.oracle.work() - work;

        let path = self.trail.path.clone();
        match attempt.outcome {
            Outcome::Recovered => {}
            Outcome::Wrong => return Ok(Some(Way::Violation([path, attempt.path].concat()))),
            Outcome::Stalled | Outcome::Undecided => self.stall = Some(Way::Stall(path)),
        }
        Ok(None)
    }

    /// Takes an action if it is enabled. Returns whether that has changed anything.
    fn step(&mut self, action: Action) -> Walking<bool> {
        if self.trail.path.len() >= self.longest {
            return Break(End::TooLong);
        }
        let before = self.trail.state;
        match try_step(&mut self.world, &before, action) {
            Ok(Some(after)) => self.trail.state = after,
            Ok(None) => return Continue(false),
            Err(Halted) => return Break(End::Halted),
        }
        self.trail.path.push(action);

        if self.judge.finding(&self.world, Some(&before), &self.trail.state).is_some() {
            return Break(End::Violation);
        }
        if self.trail.past.note(&self.world, action, &before, &self.trail.state) {
            self.leave_landmark();
        }
        Continue(true)
    }

    /// Landmarks are sorted into levels, mainly by their number of reigns.
    fn leave_landmark(&mut self) {
        let cost = FAILURE_COST * self.reigns() + self.trail.path.len() / (3 + self.ticks);
        let landmarks = if self.is_at_stake() { &mut self.at_stake } else { &mut self.landmarks };
        let situations = situations(&self.world, &self.trail);
        landmarks.visit(&situations, cost, || self.trail.clone());
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.random.below(100) < percent
    }

    fn view(&self, id: Node) -> &'a View {
        self.world.view(&self.trail.state, id)
    }

    fn reigns(&self) -> usize {
        self.world.history(&self.trail.state).reigns.len()
    }

    fn is_at_stake(&self) -> bool {
        is_at_stake(&self.world, &self.trail.state)
    }
}

/// Guesses [`Walker::ticks`] from a path that has elected a leader or committed a write.
pub fn ticks_in(path: &[Action]) -> usize {
    match path.iter().filter(|action| matches!(action, Action::Timer { .. })).count() {
        0..=4 => 1,
        timers => 2 * timers,
    }
}

//! Random walks in one size.
//!
//! Random steps seldom lose anything, because one stray message ends a reign, or brings a lagging
//! broker up to date. So a walk goes in *rounds*. In each, a few brokers do one thing together, and
//! the others hear nothing. Most walks go on from a *landmark*: a state of an earlier walk, in
//! which some broker was in a rare situation.

mod clients;
mod elections;
mod mood;
mod rounds;
mod situations;
mod talk;

use std::ops::ControlFlow::{self, Break, Continue};

use klog_trace::action::Node;
use klog_trace::searched::{Action, View};
use levelwise::walks::{FAILURE_COST, Landmarks, Random};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::judge::Judge;
use crate::oracle::Halted;
use crate::recovery::Sought;
use crate::script::{Setting, Way, try_step};
use crate::world::{State, World};
use elections::Campaigns;
use mood::Mood;
use situations::{Past, is_at_stake, situations};

/// A walk's step is this much more work than that of an exhaustive search.
const WORK_OF_A_STEP: u64 = 4;

/// The attempts at each kind of goal get one part in this many of the work, or twice as much if
/// there is only one kind.
const RECOVERY_SHARE: u64 = 20;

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
    /// The read that it may confirm, or 0.
    read: u8,
}

/// What ends a walk early.
#[derive(Clone, Copy)]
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
    /// The landmarks in which a committed entry is at stake, or a read could be stale.
    at_stake: Landmarks<Trail>,
    campaigns: Campaigns,
    /// One bit for each broker that the current round keeps in the dark.
    shunned: u8,
    sought: Sought,
    /// The work that has gone into each kind of goal.
    recoveries: FxHashMap<&'static str, u64>,
    pub longest: usize,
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
            shunned: 0,
            sought: setting.sought,
            recoveries: FxHashMap::default(),
            longest: usize::MAX,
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

        match self.ending(ending)? {
            None => self.recover(),
            violation => Ok(violation),
        }
    }

    fn ending(&self, walked: Walking) -> Result<Option<Way>, Halted> {
        match walked {
            Break(End::Violation) => Ok(Some(Way::Violation(self.trail.path.clone()))),
            Break(End::Halted) => Err(Halted),
            Break(End::TooLong) | Continue(()) => self.world.oracle.check().map(|()| None),
        }
    }

    fn wander(&mut self) -> Walking {
        self.shunned = 0;
        self.mood =
            Mood::random(&mut self.random, &self.world.oracle.wants, self.world.size.brokers);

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

    /// Ends the failures where the walk has ended, for each kind of goal that has work left.
    fn recover(&mut self) -> Result<Option<Way>, Halted> {
        let goals = self.sought.goals(&self.world, &self.trail.state);
        let share = if goals.len() == 1 { RECOVERY_SHARE / 2 } else { RECOVERY_SHARE };
        for kind in goals.chunk_by(|one, next| one.property() == next.property()) {
            let work = self.world.oracle.work();
            let spent = self.recoveries.get(kind[0].property()).copied().unwrap_or(0);
            if spent * share > work || self.stall.is_some() {
                continue;
            }
            // What the rounds have left on the links would bring most brokers up to date.
            let lost = if self.chance(50) { self.lose_mail() } else { Continue(()) };
            if let violation @ Some(_) = self.ending(lost)? {
                return Ok(violation);
            }

            let goal = self.random.pick(kind);
            let miss = self.sought.miss(&mut self.world, &self.trail.state, Some(goal))?;
            self.recoveries.insert(goal.property(), spent + self.world.oracle.work() - work);

            match miss.map(|miss| miss.after(self.trail.path.clone())) {
                violation @ Some(Way::Violation(_)) => return Ok(violation),
                stall => self.stall = stall,
            }
        }
        Ok(None)
    }

    /// Takes an action if it is enabled. Returns whether that has changed anything.
    fn step(&mut self, action: Action) -> Walking<bool> {
        if self.trail.path.len() >= self.longest {
            return Break(End::TooLong);
        }
        let before = self.trail.state;
        self.world.writes = 0;
        let after = match try_step(&mut self.world, &before, action) {
            Ok(Some(after)) => after,
            Ok(None) => return Continue(false),
            Err(Halted) => return Break(End::Halted),
        };
        if let Some(doom) = self.doom_for(action, &after)
            && self.step(doom)?
        {
            return self.step(action);
        }
        self.trail.state = after;
        self.trail.path.push(action);

        if self.judge.finding(&self.world, Some(&before), &self.trail.state).is_some() {
            return Break(End::Violation);
        }
        if self.trail.past.note(&self.world, action, &before, &self.trail.state) {
            self.leave_landmark();
        }
        Continue(true)
    }

    /// Perhaps a crash at one of the writes of a step. It matters most if the step also sends.
    fn doom_for(&mut self, action: Action, after: &State) -> Option<Action> {
        let writes = self.world.writes.min(self.world.oracle.wants.writes.into());
        let before = &self.trail.state;
        let broker = action.broker().filter(|_| writes > 0 && before.doom.is_none())?;
        let sends = self.world.ids().any(|to| before.link(broker, to) != after.link(broker, to));

        let odds = if sends || writes > 1 { self.mood.dooms } else { self.mood.dooms / 4 };
        let is_doomed = !action.is_failure() && self.chance(odds);
        is_doomed.then(|| Action::Doom { broker, kept: self.random.below(writes as usize) as u8 })
    }

    /// Landmarks are sorted into levels, mainly by their number of reigns.
    fn leave_landmark(&mut self) {
        let ticks = if self.world.oracle.wants.clock { self.world.ticks.into() } else { 1 };
        let cost = FAILURE_COST * self.reigns() + self.trail.path.len() / (3 + ticks);
        let is_urgent = self.is_at_stake() || self.stale_leader().is_some();
        let landmarks = if is_urgent { &mut self.at_stake } else { &mut self.landmarks };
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

    /// Whether a broker lacks a committed entry.
    fn lacks(&self, id: Node) -> bool {
        self.world.history(&self.trail.state).is_ahead_of(self.view(id))
    }

    fn is_at_stake(&self) -> bool {
        is_at_stake(&self.world, &self.trail.state)
    }
}

//! A batch of walks in one cluster. Each walk learns from the earlier ones of its batch, and most
//! start from a landmark that one of those has left.

use std::ops::ControlFlow::{self, Break, Continue};
use std::panic::{AssertUnwindSafe, catch_unwind};

use klog_trace::Action;
use klog_trace::ActionKind;
use klog_trace::action::Node;
use klog_trace::ghost::Exemption;
use klog_trace::progress::Progress;
use levelwise::panic_message;
use levelwise::walks::Random;

use super::Reach;
use super::chooser::{Chooser, Held, chooser, step};
use super::landmarks::{Landmarks, Trail, visit};
use super::situations::is_record_at_stake;
use super::stalls::stalls;
use crate::system::System;
use crate::system::cursor::{Cursor, Taken};
use crate::system::state::{State, StateExt as _};
use crate::{Goal, ModelPanic};

/// No walk is longer, so that no epoch overflows.
pub const LONGEST: usize = 200;

/// The most steps that [`Batch::repeat`] repeats.
const LONGEST_REPEATED: usize = 12;

/// One walk in this many lets the cluster recover, if stalls are sought.
const RECOVERING: usize = 4;

/// A recovery may end the stall of a write. So that is looked for after one step in this many, on
/// the target and elsewhere.
const WRITE_CHECKED_ON_TARGET: usize = 4;
const WRITE_CHECKED_ELSEWHERE: usize = 100;

/// The indices in [`Batch::landmarks`].
const BEFORE_DEVIATION: usize = 0;
const AT_DEVIATION: usize = 1;
const AFTER_DEVIATION: usize = 2;

/// Why a batch has ended early.
#[derive(Clone, Debug)]
pub enum Find {
    /// The path hits these goals.
    Hit {
        goals: u64,
        path: Vec<Action>,
    },
    /// A search has found a fair run that never settles. It may end in a cycle.
    Livelock {
        path: Vec<Action>,
        round_from: Option<usize>,
    },
    Panic(ModelPanic),
}

/// The cheapest of the paths that came nearest to the target.
pub struct Best {
    pub distance: u32,
    cost: usize,
    pub path: Vec<Action>,
}

/// Ends a walk. It has the goals that were hit, which are none if the walk is merely over.
type Walking = ControlFlow<u64>;

pub struct Batch<'a> {
    cursor: Cursor<'a>,
    start: State<'a>,
    random: Random,
    chooser: Chooser,
    sought: u64,
    /// The bit of `served`, if that is sought.
    stalled_write: u64,
    longest: usize,
    /// The number of random steps for which one mood lasts.
    stretch: usize,
    trail: Trail,
    /// The landmarks before, at and after a step that is on the target. A loss comes after such a
    /// step, so each group gets a third of the walks, however small it is.
    landmarks: [Landmarks<'a>; 3],
    /// The landmarks at which a leader is misled about a follower's log, or only the controller's
    /// memory of the epochs prevents a loss. Walks would seldom go on from there otherwise.
    at_stake: Landmarks<'a>,
    /// The landmarks at the least distance from the target, for as long as no step was on it.
    nearest: Landmarks<'a>,
    pub best: Option<Best>,
    brokers: Node,
    pub reach: Reach,
}

impl<'a> Batch<'a> {
    pub fn new(system: &'a System, sought: u64, longest: usize, mut random: Random) -> Self {
        let served = system.space().system().number(Goal::Lose(Progress::Served));
        let mut batch = Self {
            cursor: Cursor::new(system),
            start: system.initial(),
            chooser: chooser(&system.scope(), Random::new(random.number(), 0)),
            random,
            sought,
            stalled_write: served.map_or(0, |number| sought & 1 << number),
            longest,
            stretch: 7 * usize::from(system.bounds.brokers.max(2)),
            trail: Trail::default(),
            landmarks: Default::default(),
            at_stake: Landmarks::default(),
            nearest: Landmarks::default(),
            best: None,
            brokers: system.bounds.brokers,
            reach: Reach::default(),
        };
        visit(&mut batch.landmarks[BEFORE_DEVIATION], &batch.start, &batch.trail, &Held::new());
        batch
    }

    /// Looks for a hit along a script, after its end and near it.
    pub fn near(&mut self, script: &[Action], walks: u64) -> Option<Vec<Action>> {
        let along_script = self.attempt(|batch| {
            batch.follow(script)?;
            visit(
                &mut batch.landmarks[AT_DEVIATION],
                batch.cursor.here(),
                &batch.trail,
                &Held::new(),
            );
            batch.end_at_a_stall(batch.sought)
        });
        match along_script.or_else(|| self.run(&[], walks, &|| true))? {
            Find::Hit { path, .. } => Some(path),
            Find::Livelock { .. } | Find::Panic(_) => None,
        }
    }

    /// Takes up to this many walks, while `goes_on`. The first follows the script, if there is one.
    pub fn run(
        &mut self,
        script: &[Action],
        walks: u64,
        goes_on: &dyn Fn() -> bool,
    ) -> Option<Find> {
        // The current state may hit a goal already.
        if let goals @ 1.. = self.cursor.hits(self.sought) {
            return Some(Find::Hit { goals, path: self.trail.path.clone() });
        }
        (0..walks).take_while(|_| goes_on()).find_map(|walk| match walk {
            0 if !script.is_empty() => self.attempt(|batch| batch.follow(script)),
            _ => self.attempt(Self::walk),
        })
    }

    /// Takes one long walk along a script and on from its end, and returns its steps.
    pub fn wander(mut self, script: &[Action]) -> Vec<Action> {
        _ = self.follow(script);
        for _ in 0..self.longest {
            _ = self.roam(self.stretch);
        }
        self.trail.path
    }

    /// Runs one walk, and records how far it got. Returns its hit or its panic.
    fn attempt(&mut self, walk: impl FnOnce(&mut Self) -> Walking) -> Option<Find> {
        let ended = catch_unwind(AssertUnwindSafe(|| walk(self)));
        self.reach.walks += 1;
        let Trail { path, failures, .. } = &self.trail;
        self.reach.longest = self.reach.longest.max(path.len());
        self.reach.failures = self.reach.failures.max(*failures);

        match ended {
            Ok(Break(goals @ 1..)) => Some(Find::Hit { goals, path: path.clone() }),
            Ok(_) => {
                let end = self.cursor.here();
                if !end.ghost().committed.is_empty() {
                    self.reach.committing += 1;
                }
                if end.ghost().has_exempted(Exemption::StaleTruncation) {
                    self.reach.excused += 1;
                }
                self.reach.leader_epoch =
                    self.reach.leader_epoch.max(end.controller().image.leader_epoch);
                None
            }
            Err(panic) => Some(Find::Panic(ModelPanic {
                message: panic_message(panic.as_ref()),
                path: path.iter().map(ToString::to_string).collect(),
            })),
        }
    }

    /// Takes a walk from the initial state, from a landmark, or along a variation of its way.
    fn walk(&mut self) -> Walking {
        // A few walks start over, and pass through several moods.
        if self.random.one_in(16) {
            self.restart();
            // A quarter of these walks are long.
            let stretches = self.random.pick(&[2, 2, 2, 8]);
            return (0..stretches).try_for_each(|_| self.roam(self.stretch));
        }

        // Pick one of the three groups of landmarks that has any. A third of the walks use the
        // landmarks `at_stake` instead. Mostly keep the channels that the landmark held back.
        let mut group = self.random.below(3);
        while self.landmarks[group].is_empty() {
            group = self.random.below(3);
        }
        let is_at_stake = !self.at_stake.is_empty() && self.random.one_in(3);
        // Until a step is on the target, half of the walks try to get nearer to it.
        let approaches = !self.nearest.is_empty() && self.random.one_in(2);
        let landmarks = match (approaches, is_at_stake) {
            (true, _) => &mut self.nearest,
            (_, true) => &mut self.at_stake,
            _ => &mut self.landmarks[group],
        };
        let landmark = landmarks.pick(&mut self.random);
        let held = if self.random.one_in(4) { Held::new() } else { landmark.held.clone() };

        // Either go to the landmark, or follow a variation of the path to it.
        if landmark.trail.path.len() > 3 && self.random.one_in(2) {
            let path = landmark.trail.path.clone();
            match (self.random.one_in(2), approaches) {
                (true, _) => self.vary(&path)?,
                (false, true) => self.repeat(&path)?,
                (false, false) => self.splice(&path)?,
            }
        } else {
            self.cursor.go_to(&landmark.state);
            self.trail.clone_from(&landmark.trail);
        }
        self.chooser.held = held;

        // Go on with failures for a while, and then without, so that their effects can show.
        let calm_steps = self.stretch - 4;
        let eventful_steps = 2 + self.random.below(calm_steps);
        self.roam(eventful_steps)?;
        self.chooser.calm_down();
        self.take(calm_steps)?;
        self.recover()
    }

    /// Now and then goes on until the cluster has settled, or should have.
    fn recover(&mut self) -> Walking {
        let seeks_stalls = self.sought & self.cursor.partition().progress_goals != 0;
        let may_be_new = self.trail.has_deviated || !self.cursor.notes_deviations();
        if !(seeks_stalls && may_be_new && self.random.one_in(RECOVERING)) {
            return Continue(());
        }

        let room = self.longest - self.trail.path.len();
        for _ in 0..room.min(2 * self.stretch) {
            if self.cursor.is_done(Progress::CanSettle) {
                break;
            }
            self.take(1)?;
        }
        self.end_at_a_stall(self.sought)
    }

    fn end_at_a_stall(&mut self, sought: u64) -> Walking {
        match stalls(&mut self.cursor, sought) {
            0 => Continue(()),
            goals => Break(goals),
        }
    }

    fn restart(&mut self) {
        self.cursor.go_to(&self.start);
        self.trail.clear();
        self.chooser.held.clear();
    }

    /// Takes a path again, with a few random steps in its middle.
    fn vary(&mut self, path: &[Action]) -> Walking {
        let (before, after) = path.split_at(self.random.below(path.len()));
        self.restart();
        // These steps are known to be enabled, and to hit nothing.
        for action in before {
            let taken = self.cursor.take(*action, 0);
            self.count(taken);
        }

        let inserted = 1 + self.random.below(5);
        self.roam(inserted)?;
        self.follow(after)
    }

    /// Takes a path again, with some of its steps several times. That is how logs and epochs grow.
    fn repeat(&mut self, path: &[Action]) -> Walking {
        let (before, after) = path.split_at(1 + self.random.below(path.len()));
        let length = 1 + self.random.below(before.len().min(LONGEST_REPEATED));
        // Mostly a single step is repeated, such as a write.
        let length = self.random.pick(&[1, length]);
        let repeated = before[before.len() - length..].repeat(1 + self.random.below(3));

        self.restart();
        self.follow(&[before, &repeated, after].concat())
    }

    /// Takes a path again, or its end, after another beginning.
    fn splice(&mut self, path: &[Action]) -> Walking {
        let beginning = self.landmarks[BEFORE_DEVIATION].pick_among(2, &mut self.random);
        self.cursor.go_to(&beginning.state);
        self.trail.clone_from(&beginning.trail);

        let skipped = if self.random.one_in(2) { 0 } else { self.random.below(path.len()) };
        self.follow(&path[skipped..])
    }

    /// Takes the steps of a script that are enabled.
    fn follow(&mut self, script: &[Action]) -> Walking {
        for wanted in script {
            self.has_room()?;
            if let Some(taken) = self.cursor.take_if_enabled(*wanted, self.sought) {
                self.note(taken)?;
            }
        }
        Continue(())
    }

    /// Takes random steps in a new mood.
    fn roam(&mut self, steps: usize) -> Walking {
        self.chooser.change_mood();
        self.take(steps)
    }

    /// Takes random steps in the current mood.
    fn take(&mut self, steps: usize) -> Walking {
        for _ in 0..steps {
            self.has_room()?;
            let Some(taken) = step(&mut self.chooser, &mut self.cursor, self.sought) else { break };
            self.note(taken)?;
        }
        Continue(())
    }

    /// Ends the walk, without a hit, once it has the most steps.
    fn has_room(&self) -> Walking {
        if self.trail.path.len() < self.longest { Continue(()) } else { Break(0) }
    }

    fn count(&mut self, taken: Taken) {
        self.reach.actions[ActionKind::of(taken.action) as usize] += 1;
        if taken.sighting.acts {
            self.reach.acted += 1;
        }
        self.trail.push(taken);
    }

    /// Records a step. Ends the walk if the step hits a goal, and otherwise offers the new state as
    /// a landmark.
    fn note(&mut self, taken: Taken) -> Walking {
        self.count(taken);
        if taken.hits != 0 {
            return Break(taken.hits);
        }

        if let Some(distance) = taken.sighting.distance {
            self.note_distance(distance);
        }
        let group = if taken.sighting.is_on_target() {
            AT_DEVIATION
        } else if self.trail.has_deviated {
            AFTER_DEVIATION
        } else {
            BEFORE_DEVIATION
        };
        visit(&mut self.landmarks[group], self.cursor.here(), &self.trail, &self.chooser.held);
        if is_record_at_stake(self.cursor.here()) {
            visit(&mut self.at_stake, self.cursor.here(), &self.trail, &self.chooser.held);
        }

        let odds =
            if group == AT_DEVIATION { WRITE_CHECKED_ON_TARGET } else { WRITE_CHECKED_ELSEWHERE };
        if self.stalled_write != 0 && self.random.one_in(odds) {
            self.end_at_a_stall(self.stalled_write)?;
        }
        Continue(())
    }

    /// Remembers the current state, unless an earlier one was nearer to the target.
    fn note_distance(&mut self, distance: u32) {
        let cost = self.trail.cost(self.brokers);
        let (least_distance, least_cost) = match &self.best {
            Some(best) => (best.distance, best.cost),
            None => (u32::MAX, usize::MAX),
        };

        if (distance, cost) < (least_distance, least_cost) {
            self.best = Some(Best { distance, cost, path: self.trail.path.clone() });
        }
        if distance < least_distance {
            self.nearest = Landmarks::default();
        }
        if (1..=least_distance).contains(&distance) {
            visit(&mut self.nearest, self.cursor.here(), &self.trail, &self.chooser.held);
        }
    }
}

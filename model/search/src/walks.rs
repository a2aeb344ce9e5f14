//! Seeded random walks, which find violations at sizes that no search exhausts.
//!
//! Walks are taken in *batches*. A batch depends only on the seed, its own number and the earlier
//! rounds of batches. The first batch with a finding decides, so threads do not affect the result.
//!
//! Walks mostly test a *change*: a protocol with a fault or with a user's rule. A violation is
//! *shared* if the unchanged rules have it too, and is then no finding. The unchanged rules of
//! `plain-isr` have the *stale truncation*, in which a deposed leader's response removes the last
//! copy of a record. Walks that test a change count it and go on, unless the change truncated more.
//!
//! | file | job |
//! |---|---|
//! | `clusters.rs` | draws a cluster for each batch |
//! | `aim.rs`, `linear.rs` | measure how near a step is to the facts for which the change acts |
//! | `leads.rs` | grows a cluster towards those facts |
//! | `schedule.rs` | plans the batches, and runs them on all threads |
//! | `batch.rs` | decides where each walk starts |
//! | `chooser.rs` | chooses its steps |
//! | `situations.rs`, `landmarks.rs` | remember the rare states that it passes |
//! | `stalls.rs` | decides whether it has ended in a stall |
//! | `starts.rs`, `beyond.rs`, `bystanders.rs` | search from where the walks have met a case |
//! | `shorten.rs` | shortens a finding |

pub mod aim;
mod batch;
mod beyond;
mod bystanders;
mod chooser;
mod clusters;
mod growth;
mod landmarks;
mod leads;
pub mod linear;
mod schedule;
mod shorten;
mod situations;
mod stalls;
mod starts;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};

use klog_model::Protocol;
use klog_trace::Action;
use klog_trace::ActionKind;
use klog_trace::bounds::Bounds;
use klog_trace::progress::{Progress, Requirement};
use klog_trace::property::{Kind, Property};
use levelwise::Bound;
use levelwise::walks::Random;
use schemars::JsonSchema;
use serde::Serialize;

use crate::system::System;
use crate::system::cursor::Cursor;
use crate::system::scope::Scope;
use crate::{Checks, Goal, Limits, ModelPanic, Observer, number};
use aim::Aim;
use batch::{Batch, Find, LONGEST};
use chooser::{chooser, step};
use clusters::intricacy;
use leads::Lead;
use shorten::{replayed, shorten};

pub use clusters::{SOME_WRONG_DISKS, Sizes};
pub use shorten::needed_by;

/// The default number of walks, which take about ten seconds of one core.
pub const USUAL_COUNT: u64 = 100_000;

const LOSS: Goal = Goal::Violate(Property::CommittedSurvives);
const STALE_TRUNCATION: Goal = Goal::Violate(Property::NoStaleTruncation);
const LIVELOCK: Goal = Goal::Lose(Progress::NoFairLivelock);

/// How many walks check whether the unchanged rules have a finding too.
const NEAR_UNCHANGED: u64 = 500;

/// How many walks go on from a lesser violation, and how many then look for a loss elsewhere.
const AFTER_A_VIOLATION: u64 = 1_500;
const FOR_A_LOSS: u64 = 4_000;

/// How many walks [`meets_the_change`] takes, and how many steps each has.
const WALKS_TO_MEET: usize = 60;
const STEPS_TO_MEET: usize = 30;

/// Which walks to take.
#[derive(Clone, Debug)]
pub struct Walks {
    /// The rules.
    pub protocol: Protocol,
    /// The clusters, among which the batches take turns. There is at least one.
    pub scopes: Vec<Scope>,
    /// Look only for this goal, which walks [`can_reach`].
    pub only: Option<Goal>,
    /// Whether to look for stalls too. The walks go on after one.
    pub checks: Checks,
    /// Whether to look for losses outside the guarantee too. The walks go on after one.
    pub seeks_any_loss: bool,
    /// A property that these rules violate in the same way is no finding.
    pub unchanged: Option<Protocol>,
    /// Where the change acts.
    pub aim: Aim,
    /// The seed of every random choice.
    pub seed: u64,
    /// How many walks to take, unless one of them finds something.
    pub count: u64,
}

/// What walks have covered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reach {
    /// The number of walks.
    pub walks: u64,
    /// How many of them ended with a committed record.
    pub committing: u64,
    /// How many of them had the stale truncation, for which the change is not to blame.
    pub excused: u64,
    /// The number of steps in which the change acted.
    pub acted: u64,
    /// The positions in [`Aim::cases`] of those that occurred.
    pub met: BTreeSet<usize>,
    /// The number of steps of each kind, by [`Action::kind_index`].
    pub actions: Vec<u64>,
    /// The most steps of one walk.
    pub longest: usize,
    /// The most failures of one walk.
    pub failures: u8,
    /// The highest leader epoch.
    pub leader_epoch: u8,
}

impl Default for Reach {
    fn default() -> Self {
        let actions = vec![0; ActionKind::ALL.len()];
        Self {
            walks: 0,
            committing: 0,
            excused: 0,
            acted: 0,
            met: BTreeSet::new(),
            actions,
            longest: 0,
            failures: 0,
            leader_epoch: 0,
        }
    }
}

impl Reach {
    /// The number of steps in all walks.
    pub fn steps(&self) -> u64 {
        self.actions.iter().sum()
    }

    fn add(&mut self, other: &Self) {
        self.walks += other.walks;
        self.committing += other.committing;
        self.excused += other.excused;
        self.acted += other.acted;
        self.met.extend(&other.met);
        for (sum, count) in self.actions.iter_mut().zip(&other.actions) {
            *sum += count;
        }
        self.longest = self.longest.max(other.longest);
        self.failures = self.failures.max(other.failures);
        self.leader_epoch = self.leader_epoch.max(other.leader_epoch);
    }
}

/// Goals that were hit in one cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The cluster.
    pub scope: Scope,
    /// A short path to each goal.
    pub paths: Vec<(Goal, Vec<Action>)>,
    /// If the first path ends in a cycle, the first step of that cycle, counted from 1.
    pub round_from: Option<usize>,
}

impl Finding {
    fn is_stall(&self) -> bool {
        matches!(self.paths[..], [(Goal::Lose(_), _)])
    }
}

/// The searches from where the walks saw the change act.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
#[schemars(deny_unknown_fields)]
pub struct Searches {
    /// The number of states in all of them.
    pub states: u64,
    /// How many were exhausted.
    pub exhausted: u64,
    /// How many reached their limit.
    pub cut_off: u64,
    /// How many did not begin, because they had no start, were too large, or the others had used up
    /// the states.
    pub skipped: u64,
}

/// The result of [`Walks::take`].
#[derive(Clone, Debug, Default)]
pub struct Walked {
    /// What the walks have covered, up to the finding.
    pub reach: Reach,
    /// The cluster of each batch that was begun.
    pub scopes: Vec<Scope>,
    leads: Vec<Lead>,
    /// What was searched after the walks.
    pub searches: Searches,
    /// The violation or the only goal, or else a stall, or else a loss outside the guarantee.
    pub finding: Option<Finding>,
    /// The properties that were no longer checked once the unchanged rules had violated them.
    pub shared: Vec<Goal>,
    /// What ended the walks before their number was reached.
    pub bound: Option<Bound>,
    /// A panic of the model, which ended the walks.
    pub panic: Option<ModelPanic>,
}

impl Walks {
    /// Takes the walks, until one of them violates an invariant or hits the only goal.
    pub fn take(&self, limits: &Limits) -> Walked {
        let mut walked = Walked::default();
        // The goals that were hit already, and are not sought again.
        let mut settled = Vec::new();

        while let Some((scope, find)) = self.next_find(&settled, limits, &mut walked) {
            let (goals, path) = match find {
                Find::Hit { goals, path } => (goals, path),
                // Walks can neither shorten nor confirm this.
                Find::Livelock { path, round_from } => {
                    settled.push(LIVELOCK);
                    walked.finding.take_if(|earlier| !earlier.is_stall());
                    let paths = vec![(LIVELOCK, path)];
                    walked.finding.get_or_insert(Finding { scope, paths, round_from });
                    continue;
                }
                Find::Panic(panic) => {
                    return Walked { panic: Some(panic), bound: Some(Bound::Panic), ..walked };
                }
            };
            // One step may hit several goals. Take the worst, and shorten the path to it.
            let goal = self.worst_of(goals, &scope);
            let finding = self.simplest(&scope, goal, path);

            // A violation that the change is to blame for ends the walks. After any other hit they
            // go on, without that goal.
            settled.push(goal);
            let (_, path) = &finding.paths[0];
            if self.is_shared(&finding.scope, goal, path) {
                walked.shared.push(goal);
            } else if self.ends_at(goal) {
                // A lost record says more than, say, a wrong ISR, so look a little further for one.
                let finding = Some(self.go_on_to_loss(finding, limits));
                return Walked { finding, bound: Some(Bound::Goal), ..walked };
            } else {
                // This is a stall, or a loss outside the guarantee. It is reported only if nothing
                // worse turns up.
                walked.finding.take_if(|earlier| finding.is_stall() && !earlier.is_stall());
                walked.finding.get_or_insert(finding);
            }
        }
        walked
    }

    /// Goes on until a goal is hit or a rule panics, and counts the work in `walked`. Returns
    /// `None` once all is done, or a limit is reached.
    fn next_find(
        &self,
        settled: &[Goal],
        limits: &Limits,
        walked: &mut Walked,
    ) -> Option<(Scope, Find)> {
        if let Some(found) = self.first_find(settled, limits, walked) {
            return Some(found);
        }
        // If walks remain, a limit has ended them.
        if walked.reach.walks < self.count {
            walked.bound = limits.reached();
            return None;
        }
        self.search_beyond(settled, limits, walked)
    }

    /// The goals that are sought in one of the scopes.
    pub fn goals_in(&self, scope: &Scope) -> Vec<Goal> {
        self.goals(&self.system(&self.protocol, scope))
    }

    fn goals(&self, system: &System) -> Vec<Goal> {
        // Nothing is known about what follows the last leader epoch within the bounds.
        let knows_stalls = system.bounds.leader_epochs == 0;
        if let Some(only) = self.only {
            let is_decided = knows_stalls || !matches!(only, Goal::Lose(_));
            return Vec::from_iter(is_decided.then_some(only));
        }
        let is_sought = |goal: &Goal| match *goal {
            STALE_TRUNCATION if self.unchanged.is_some() => false,
            Goal::Violate(property) => {
                system.checks(property) && (self.seeks_any_loss || self.ends_at(*goal))
            }
            Goal::Lose(_) => knows_stalls && self.checks == Checks::Progress && can_reach(*goal),
            Goal::Witness(_) => false,
        };
        Goal::all().filter(is_sought).collect()
    }

    /// Whether a hit of this goal ends the walks.
    fn ends_at(&self, goal: Goal) -> bool {
        let (_, kind) = goal.row();
        self.only.is_some() || kind == Kind::Always
    }

    fn system(&self, protocol: &Protocol, scope: &Scope) -> System {
        let system = System::new(protocol.clone(), scope.clone());
        // Every protocol without epoch starts has the stale truncation, so no change is to blame.
        let system = match self.only {
            Some(STALE_TRUNCATION) => system,
            _ if self.unchanged.is_some() => system.excusing_stale_truncation(),
            Some(_) => system,
            None => system.naming_stale_truncation(),
        };
        system.seeking(self.only).noting_deviations()
    }

    /// Returns the first of these goals that ends the walks, or else the first.
    fn worst_of(&self, hits: u64, scope: &Scope) -> Goal {
        let system = self.system(&self.protocol, scope);
        let goals = self.goals(&system).into_iter();
        let hit = goals.filter(|goal| hits >> number(&system, *goal) & 1 == 1);
        hit.min_by_key(|goal| !self.ends_at(*goal)).expect("only sought goals are hit")
    }

    /// Shortens a path, and moves it to the plainest of the clusters in which it hits the goal too.
    fn simplest(&self, scope: &Scope, goal: Goal, path: Vec<Action>) -> Finding {
        let path = shortened(&self.system(&self.protocol, scope), goal, path);
        let mut plainer_scopes: Vec<&Scope> = self.scopes.iter().collect();
        plainer_scopes.retain(|other| intricacy(other) < intricacy(scope));
        plainer_scopes.sort_by_key(|other| intricacy(other));

        let moved = plainer_scopes.into_iter().find_map(|other| {
            let system = self.system(&self.protocol, other);
            if !self.goals(&system).contains(&goal) {
                return None;
            }
            let replay = || replayed(&system, goal, &path);
            let path = catch_unwind(AssertUnwindSafe(replay)).ok()??;
            Some((other, shortened(&system, goal, path)))
        });
        let (scope, path) = moved.unwrap_or((scope, path));
        Finding { scope: scope.clone(), paths: vec![(goal, path)], round_from: None }
    }

    /// Whether the unchanged rules hit the goal with these failures, on this path or near it.
    fn is_shared(&self, scope: &Scope, goal: Goal, path: &[Action]) -> bool {
        self.unchanged.as_ref().is_some_and(|unchanged| {
            let system = self.system(unchanged, &needed_by(scope, path));
            self.search_near(&system, goal, path, NEAR_UNCHANGED).is_some()
        })
    }

    /// Looks for a lost record after a lesser violation, and then elsewhere.
    fn go_on_to_loss(&self, mut finding: Finding, limits: &Limits) -> Finding {
        let (violated, path) = &finding.paths[0];
        let scope = self.with_room_for_a_loss(&finding.scope);
        let system = self.system(&self.protocol, &scope);
        if *violated == LOSS || !self.goals(&system).contains(&LOSS) {
            return finding;
        }

        let loss = self.search_near(&system, LOSS, path, AFTER_A_VIOLATION);
        let loss = loss.map(|path| shortened(&system, LOSS, path));
        if let Some(loss) = loss.filter(|loss| !self.is_shared(&scope, LOSS, loss)) {
            finding.paths.insert(0, (LOSS, loss));
            return Finding { scope, ..finding };
        }

        // No loss is near the violation, so take fresh walks in the clusters without a wrong disk.
        let mut scopes = self.scopes.clone();
        scopes.retain(|scope| scope.wrong_disks.unwrap_or(0) == 0);
        let for_loss = Self { scopes, only: Some(LOSS), count: FOR_A_LOSS, ..self.clone() };
        let limits = Limits { watch: Observer::default(), ..limits.clone() };
        for_loss.take(&limits).finding.unwrap_or(finding)
    }

    /// A loss takes a change of leader, which a drawn cluster may not allow. So this adds a crash
    /// for each broker, unless the user has named the bounds.
    fn with_room_for_a_loss(&self, scope: &Scope) -> Scope {
        let Some(ceiling) = &self.aim.ceiling else { return scope.clone() };
        let Bounds { brokers, crashes, .. } = scope.bounds;
        let crashes = (crashes + brokers).min(ceiling.crashes);
        let failures = scope.failures.map(|failures| failures + brokers);
        Scope { bounds: Bounds { crashes, ..scope.bounds.clone() }, failures, ..*scope }
    }

    /// Looks for a path to the goal along this path and near it.
    fn search_near(
        &self,
        system: &System,
        goal: Goal,
        path: &[Action],
        walks: u64,
    ) -> Option<Vec<Action>> {
        let sought = 1 << system.space().system().number(goal)?;
        Batch::new(system, sought, LONGEST, Random::new(self.seed, 0)).near(path, walks)
    }
}

/// Whether walks can reach this goal. They see a stall, but no cycle that a fair run repeats.
pub fn can_reach(goal: Goal) -> bool {
    !matches!(goal, Goal::Lose(progress) if progress.requirement() == Requirement::Fair)
}

/// Takes one walk from the initial state, which is as long as the budgets and `longest` allow.
pub fn wander(system: &System, seed: u64, longest: usize) -> Vec<Action> {
    wander_on(system, &[], seed, longest)
}

/// Like [`wander`], but first takes the steps of a script that are enabled.
pub fn wander_on(system: &System, script: &[Action], seed: u64, longest: usize) -> Vec<Action> {
    Batch::new(system, 0, longest, Random::new(seed, 0)).wander(script)
}

/// Whether a few walks meet a step in which the protocol's faults and rules make a difference.
pub fn meets_the_change(protocol: &Protocol, scope: &Scope) -> bool {
    let system = System::new(protocol.clone(), scope.clone()).noting_deviations();
    let mut cursor = Cursor::new(&system);
    let mut chooser = chooser(scope, Random::new(0, 0));

    let mut deviates = || {
        cursor.go_to(&system.initial());
        chooser.held.clear();
        chooser.change_mood();
        (0..STEPS_TO_MEET).any(|_| {
            let taken = step(&mut chooser, &mut cursor, 0);
            taken.is_some_and(|taken| taken.sighting.acts) || cursor.has_deviating_guard()
        })
    };
    // A rule that panics has been called.
    catch_unwind(AssertUnwindSafe(|| (0..WALKS_TO_MEET).any(|_| deviates()))).unwrap_or(true)
}

/// Keeps the path if a rule panics on a variation of it.
fn shortened(system: &System, goal: Goal, path: Vec<Action>) -> Vec<Action> {
    catch_unwind(AssertUnwindSafe(|| shorten(system, goal, path.clone()))).unwrap_or(path)
}

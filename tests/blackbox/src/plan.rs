//! Decides what to search, in which order, and gives the verdict.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use klog_show::predicate::Invariant;
use klog_trace::action::Node;
use klog_trace::searched::{MOST_BROKERS, Size, Trace};
use klog_trace::usage::{counted, thousands};
use levelwise::walks::Random;
use levelwise::{Bound, Limits, Options, Progress};

use crate::exhaust::{Cluster, Exhausted};
use crate::judge::require_shown;
use crate::oracle::{Halted, LINK_CAPACITY, Oracle};
use crate::program::Subject;
use crate::recovery::recovery;
use crate::report::{Report, Run, Verdict, short};
use crate::script::{Setting, Way};
use crate::walks::{LONGEST, Walker};
use crate::world::State;

/// The brokers, records and failures of the walks, each with its share of the work.
const WALKED: [((Node, u8, u8), u32); 4] =
    [((3, 3, 4), 8), ((2, 4, 6), 4), ((4, 3, 5), 1), ((5, 3, 6), 1)];
const SHARES: u32 = 14;
const TIMERS_OF_A_WALK: u8 = 40;

/// The sizes that are exhausted in turn.
const GROWING: [(Node, u8, u8); 10] = [
    (2, 1, 1),
    (3, 1, 1),
    (2, 2, 2),
    (3, 2, 1),
    (3, 1, 2),
    (2, 3, 3),
    (4, 1, 1),
    (3, 2, 2),
    (3, 1, 3),
    (3, 3, 3),
];

/// Timers multiply the states, so a replica with timers begins with these: brokers, and timers.
const FEW_TIMERS: [(Node, u8); 5] = [(2, 1), (2, 2), (3, 1), (2, 3), (3, 2)];

/// How long a search without a size takes. The walks get the last quarter too.
const MINUTE: Duration = Duration::from_secs(60);

/// The most memory of a size that the user has not set.
const MEMORY: u64 = 2 << 30;

/// The work of one share of walks, in steps. A new question counts as [`STEPS_PER_QUESTION`].
const SHARE: u64 = 50_000;
const STEPS_PER_QUESTION: u64 = 20;

/// The search of a size that the user has set takes walks once it has this many states.
const STATES_BEFORE_WALKS: u64 = 10_000_000;

/// The limits on shortening a finding, and on the search for a shortest way to it.
const QUESTIONS_TO_SHORTEN: usize = 40_000;
const STATES_TO_SHORTEN: u64 = 3_000_000;
const TIME_TO_SHORTEN: Duration = Duration::from_secs(20);

/// How to search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// `Levelwise`, with walks where they are likely to be quicker.
    #[default]
    Auto,
    /// This project's breadth-first checker.
    Levelwise,
    /// stateright's, for comparison.
    Stateright,
    /// Only random walks, which never pass.
    Walks,
}

/// What to search.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Without one, the search takes walks, and then exhausts growing sizes for about a minute.
    pub size: Option<Size>,
    /// The engine.
    pub engine: Engine,
    /// The limits. Those on states, depth and memory apply to each size.
    pub limits: Limits,
    /// The threads of an exhaustive search. They do not affect the result.
    pub threads: usize,
    /// The seed of the walks.
    pub seed: u64,
    /// The user's own invariants.
    pub invariants: Vec<Invariant>,
    /// Whether metadata is never stale, and both ends see a broken link at once.
    pub is_kind: bool,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            size: None,
            engine: Engine::default(),
            limits: Limits::default(),
            threads: std::thread::available_parallelism().map_or(1, usize::from),
            seed: 0,
            invariants: Vec::new(),
            is_kind: false,
        }
    }
}

/// What ends a search before its plan does.
enum Stop {
    Found(Box<Trace>),
    Error(String),
    /// The user's deadline has passed.
    Late,
}

impl Plan {
    /// An invariant that names a broker says nothing about a cluster without it.
    fn admits(&self, brokers: Node) -> bool {
        let parse = |invariant: &Invariant| {
            Invariant::parse(&format!("{}: {invariant}", invariant.name()), brokers)
        };
        self.invariants.iter().all(|invariant| parse(invariant).is_ok())
    }

    /// Searches, and tells `status` how far it has come. An error is one line for the user.
    pub fn search(&self, subject: &Subject, status: &dyn Fn(String)) -> Result<Report, String> {
        let fewest = (3..=MOST_BROKERS as Node).find(|brokers| self.admits(*brokers)).unwrap_or(3);
        let first = self.size.unwrap_or(Size::of(fewest, 1, 1));
        let brokers = first.brokers;
        if !(1..=MOST_BROKERS).contains(&brokers.into()) {
            return Err(format!("a cluster has 1 to {MOST_BROKERS} brokers, not {brokers}"));
        }
        status("waiting for the greeting, which the replica must flush".to_owned());
        let oracle = Arc::new(Oracle::start(subject, brokers)?);
        status("starting".to_owned());
        for invariant in &self.invariants {
            require_shown(invariant, &oracle.wants)?;
        }

        let wants = oracle.wants.clone();
        let mut search = Search {
            plan: self,
            subject,
            status,
            oracles: BTreeMap::from([(brokers, oracle)]),
            runs: Vec::new(),
            is_silent: false,
            has_acknowledged: false,
        };
        let (verdict, finding) = match search.run(first) {
            Break(Stop::Error(error)) => return Err(error),
            Break(Stop::Found(trace)) => (Verdict::Failed, Some(*trace)),
            Break(Stop::Late) => (Verdict::Incomplete("the time is up".into()), None),
            Continue(verdict) => (verdict, None),
        };

        Ok(Report {
            verdict,
            finding,
            wants,
            kind_world: self.is_kind,
            invariants: self.invariants.iter().map(|invariant| invariant.name().into()).collect(),
            questions: search.oracles.values().map(|oracle| oracle.questions() as u64).sum(),
            runs: search.runs,
        })
    }
}

struct Search<'a> {
    plan: &'a Plan,
    subject: &'a Subject,
    status: &'a dyn Fn(String),
    /// Each number of brokers has a program of its own.
    oracles: BTreeMap<Node, Arc<Oracle>>,
    runs: Vec<Run>,
    /// Whether the replica acknowledges nothing even without failures.
    is_silent: bool,
    has_acknowledged: bool,
}

impl Search<'_> {
    fn run(&mut self, first: Size) -> ControlFlow<Stop, Verdict> {
        let started = Instant::now();
        let (setting, start) = self.open(first, None)?;
        if setting.judge().finding(&setting.world(), None, &start).is_some() {
            return self.report(&setting, &Way::Violation(Vec::new()), true);
        }

        let calm = answered(&setting, recovery(&mut setting.world(), &start))?;
        if calm.has_failed {
            return self.search_silent(&setting);
        }

        match (self.plan.engine, self.plan.size) {
            (Engine::Walks, _) => self.only_walk(),
            (_, Some(size)) => self.exhaust_one(size),
            (_, None) => self.grow(started),
        }
    }

    /// A replica that acknowledges nothing without failures is vacuous. But it may have died, or
    /// may acknowledge in some other run, and then it stalls.
    fn search_silent(&mut self, setting: &Setting) -> ControlFlow<Stop, Verdict> {
        let at_once = Way::Stall(Vec::new());
        let trace = answered(setting, setting.record(&at_once, false))?;
        if !matches!(trace.header.finding, crate::Finding::Stall { .. }) {
            return Break(Stop::Found(trace.into()));
        }

        self.is_silent = true;
        self.walk(self.plan.size.unwrap_or(Size::of(setting.size.brokers, 3, 4)), SHARE, None)?;
        if self.has_acknowledged {
            return Break(Stop::Found(trace.into()));
        }
        let symptom = klog_show::searched::symptom(&trace);
        Continue(Verdict::Vacuous(format!("the replica never acknowledges a record: {symptom}")))
    }

    fn only_walk(&mut self) -> ControlFlow<Stop, Verdict> {
        let rounds = if self.plan.limits.deadline.is_some() { u64::MAX } else { 3 };
        for round in 0..rounds {
            let share = SHARE << round.min(5);
            match self.plan.size {
                Some(size) => self.walk(size, u64::from(SHARES) * share, None)?,
                None => self.walk_everywhere(share, None)?,
            }
        }
        Continue(Verdict::Incomplete("walks never exhaust a size".into()))
    }

    fn exhaust_one(&mut self, size: Size) -> ControlFlow<Stop, Verdict> {
        let found = self.exhaust(size, None)?;
        Continue(match shortfall(&found) {
            Some(why) => Verdict::Incomplete(why),
            None if found.has_acknowledged => Verdict::Passed,
            None => Verdict::Vacuous(
                "no record is acknowledged at this size; raise --records or --timers".into(),
            ),
        })
    }

    fn grow(&mut self, started: Instant) -> ControlFlow<Stop, Verdict> {
        let walks = self.plan.engine == Engine::Auto;
        if walks {
            self.walk_everywhere(SHARE, Some(started + MINUTE / 2))?;
        }

        let end = started + if walks { MINUTE * 3 / 4 } else { MINUTE };
        let mut verdict = Verdict::Incomplete(
            "no size with an acknowledgement was exhausted in a minute; set one with --brokers, \
             --records and --failures"
                .into(),
        );
        for size in self.growing_sizes() {
            let found = self.exhaust(size, Some(end))?;
            let is_own_limit = match found.bound {
                Some(Bound::Time) => true,
                Some(Bound::Memory) => self.plan.limits.memory.is_none(),
                _ => false,
            };

            match shortfall(&found) {
                Some(_) if is_own_limit => break,
                Some(why) if found.bound.is_some() => return Continue(Verdict::Incomplete(why)),
                None if found.has_acknowledged => verdict = Verdict::Passed,
                _ => {}
            }
        }

        let mut share = SHARE;
        while walks && Instant::now() < started + MINUTE {
            share *= 2;
            self.walk_everywhere(share, Some(started + MINUTE))?;
        }
        Continue(verdict)
    }

    fn growing_sizes(&self) -> Vec<Size> {
        let mut sizes = Vec::new();
        if self.oracles.values().any(|oracle| !oracle.wants.timers.is_empty()) {
            sizes.extend(
                FEW_TIMERS.map(|(brokers, timers)| Size { timers, ..Size::of(brokers, 1, 1) }),
            );
        }
        sizes.extend(
            GROWING.map(|(brokers, records, failures)| Size::of(brokers, records, failures)),
        );
        sizes.retain(|size| self.plan.admits(size.brokers));
        sizes
    }

    /// Each size gets its share of the work, and of the time until the end.
    fn walk_everywhere(&mut self, share: u64, end: Option<Instant>) -> ControlFlow<Stop> {
        let mut shares_left = SHARES;
        for ((brokers, records, failures), shares) in WALKED {
            let now = Instant::now();
            let own_end = end.map(|end| now + (end - now) * shares / shares_left);
            shares_left -= shares;

            if self.plan.admits(brokers) {
                let size = Size { brokers, records, failures, timers: TIMERS_OF_A_WALK };
                self.walk(size, u64::from(shares) * share, own_end)?;
            }
        }
        Continue(())
    }

    /// Walks until the work is done or the time has ended.
    fn walk(&mut self, size: Size, work: u64, end: Option<Instant>) -> ControlFlow<Stop> {
        let started = Instant::now();
        let (setting, start) = self.open(size, end)?;
        let deadline = self.deadline(end);
        let random = Random::new(self.plan.seed, self.runs.len() as u64);
        let mut walker = Walker::new(&setting, start, random);
        walker.seeks_stalls = !self.is_silent;
        walker.longest = self.plan.limits.depth.map_or(LONGEST, |depth| depth as usize - 1);

        let known = setting.oracle.questions();
        let mut found = Ok(None);
        while matches!(found, Ok(None)) && deadline.is_none_or(|end| Instant::now() < end) {
            let questions = (setting.oracle.questions() - known) as u64;
            if walker.walks + walker.steps + STEPS_PER_QUESTION * questions >= work {
                break;
            }
            let walks = counted(walker.walks, "walks");
            (self.status)(format!("walking {}: {walks}", short(setting.size)));
            found = walker.walk();
        }

        self.has_acknowledged |= walker.acknowledging > 0;
        self.runs.push(Run {
            walks: Some(walker.walks),
            steps: Some(walker.steps),
            ..Run::new(setting.size, "walked", started)
        });
        answered(&setting, Ok(()))?;
        match found.ok().flatten().or(walker.stall.take()) {
            Some(way) => self.report(&setting, &way, false),
            None => self.check_time(),
        }
    }

    fn exhaust(&mut self, size: Size, end: Option<Instant>) -> ControlFlow<Stop, Exhausted> {
        let started = Instant::now();
        let (setting, start) = self.open(size, end)?;
        let cluster = Cluster { setting: setting.clone(), start, seeks_stalls: true };
        let limits = Limits {
            memory: self.plan.limits.memory.or(end.map(|_| MEMORY)),
            deadline: self.deadline(end),
            interrupted: Arc::default(),
            ..self.plan.limits.clone()
        };

        let mut walked = Continue(());
        let found = if self.plan.engine == Engine::Stateright {
            (self.status)(format!("searching {}", short(setting.size)));
            cluster.search_with_stateright(&limits)
        } else {
            let options = Options { threads: self.plan.threads, limits, ..Options::default() };
            let mut owes_walks = self.plan.engine == Engine::Auto && end.is_none();
            cluster.search(&options, &mut |progress: &Progress| {
                let states = thousands(progress.unique);
                let queue = thousands(progress.queue);
                let size = short(setting.size);
                (self.status)(format!("searching {size}: {states} states, {queue} queued"));

                if owes_walks && progress.unique >= STATES_BEFORE_WALKS {
                    owes_walks = false;
                    walked = self.walk(setting.size, u64::from(SHARES) * SHARE, None);
                    options.limits.interrupted.store(walked.is_break(), Relaxed);
                }
            })
        };

        let is_complete = found.bound.is_none() && found.left_out == 0;
        self.runs.push(Run {
            states: Some(found.states),
            bounded_by: found.bound.map(Bound::name),
            left_out: found.left_out,
            ..Run::new(setting.size, if is_complete { "exhausted" } else { "bounded" }, started)
        });
        walked?;
        answered(&setting, Ok(()))?;
        if let Some(way) = &found.way {
            // stateright keeps the last of its discoveries, which need not be a shortest one.
            let is_shortest = setting.oracle.halt().is_none()
                && found.left_out == 0
                && self.plan.engine != Engine::Stateright;
            return self.report(&setting, way, is_shortest && matches!(way, Way::Violation(_)));
        }
        if found.bound.is_some() {
            self.check_time()?;
        }
        Continue(found)
    }

    /// Starts the program for this size if it does not run yet.
    fn open(&mut self, size: Size, end: Option<Instant>) -> ControlFlow<Stop, (Setting, State)> {
        if !self.oracles.contains_key(&size.brokers) {
            match Oracle::start(self.subject, size.brokers) {
                Ok(oracle) => self.oracles.insert(size.brokers, oracle.into()),
                Err(error) => return Break(Stop::Error(error)),
            };
        }
        let oracle = Arc::clone(&self.oracles[&size.brokers]);
        let size = if oracle.wants.timers.is_empty() { Size { timers: 0, ..size } } else { size };
        let invariants = self.plan.invariants.clone();
        let setting = Setting { oracle, size, is_kind: self.plan.is_kind, invariants };

        setting.oracle.allow(usize::MAX, None);
        let start = answered(&setting, setting.start())?;
        setting.oracle.allow(usize::MAX, self.deadline(end));
        Continue((setting, start))
    }

    /// Stops with the shortest trace that a little more work can find.
    fn report<T>(&self, setting: &Setting, way: &Way, shortest: bool) -> ControlFlow<Stop, T> {
        (self.status)("shortening a finding".to_owned());
        let (setting, way, shortest) = if shortest {
            (setting.clone(), way.clone(), true)
        } else {
            self.shorten(setting, way)
        };

        setting.oracle.allow(usize::MAX, None);
        let trace = answered(&setting, setting.record(&way, shortest))?;
        Break(Stop::Found(trace.into()))
    }

    /// Cuts steps, and then searches the smallest size that has the others. Also returns whether
    /// the way is a shortest one of that size.
    fn shorten(&self, setting: &Setting, way: &Way) -> (Setting, Way, bool) {
        let deadline = self.deadline(Some(Instant::now() + TIME_TO_SHORTEN));
        setting.oracle.allow(QUESTIONS_TO_SHORTEN, deadline);
        let way = setting.shorten(way);
        let (Way::Violation(path), Ok(start)) = (&way, setting.start()) else {
            return (setting.clone(), way, false);
        };

        let setting = setting.needed_by(path);
        setting.oracle.allow(QUESTIONS_TO_SHORTEN, deadline);
        let limits = Limits { states: Some(STATES_TO_SHORTEN), deadline, ..Limits::default() };
        let cluster = Cluster { setting: setting.clone(), start, seeks_stalls: false };
        let found = cluster.search(&Options { limits, ..Options::default() }, &mut |_| {});

        let is_shortest = setting.oracle.halt().is_none() && found.left_out == 0;
        match found.way {
            Some(shortest) => (setting, shortest, is_shortest),
            None => (setting, way, false),
        }
    }

    /// The earlier of this end and the user's.
    fn deadline(&self, end: Option<Instant>) -> Option<Instant> {
        end.into_iter().chain(self.plan.limits.deadline).min()
    }

    fn check_time(&self) -> ControlFlow<Stop> {
        match self.plan.limits.deadline {
            Some(deadline) if Instant::now() >= deadline => Break(Stop::Late),
            _ => Continue(()),
        }
    }
}

/// Stops if the oracle has given no answer.
fn answered<T>(setting: &Setting, result: Result<T, Halted>) -> ControlFlow<Stop, T> {
    match (setting.oracle.is_sound(), result) {
        (Err(error), _) => Break(Stop::Error(error)),
        (_, Err(Halted)) => Break(Stop::Late),
        (_, Ok(value)) => Continue(value),
    }
}

/// Why a size was not exhausted, if it was not.
fn shortfall(found: &Exhausted) -> Option<String> {
    match (found.bound, found.left_out) {
        (Some(bound), _) => Some(format!("the limit on {} has ended the search", bound.name())),
        (None, 0) => None,
        (None, steps) => Some(format!(
            "{} would have put more than {LINK_CAPACITY} messages on a link",
            counted(steps, "steps")
        )),
    }
}

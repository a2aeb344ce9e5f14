//! Decides what to search, in which order, and gives the verdict.

mod schedule;

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;

use klog_lang::{Invariant, any_of};
use klog_trace::action::Node;
use klog_trace::searched::{Finding, Goal, MOST_BROKERS, Size, Trace, Wants};
use klog_trace::usage::{counted, thousands};
use levelwise::{Bound, Limits, Progress};

use crate::jobs::{Done, End, Job, News, Search};
use crate::judge::require_shown;
use crate::oracle::INPUT;
use crate::program::{Halt, Subject};
use crate::recovery::{Outcome, Patience, Sought};
use crate::report::{Report, Verdict, short};
use crate::script::{Setting, Way};
use crate::world::LINK_CAPACITY;

/// The work of the walks that look for any acknowledgement of a replica that seems to send none.
const WORK_IF_SILENT: u64 = 4_000 * INPUT;

/// The search of a size that the user has set takes walks if it has more states than this.
const STATES_BEFORE_WALKS: u64 = 1_000_000;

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
    /// Without one, the search takes walks, and then exhausts growing sizes.
    pub size: Option<Size>,
    /// The work, as a multiple of the usual work. A size that is set is exhausted in any case.
    pub effort: f64,
    /// The engine.
    pub engine: Engine,
    /// The limits. Those on states, depth and memory apply to each size.
    pub limits: Limits,
    /// The threads, each with a process of the program. They do not affect the result.
    pub threads: usize,
    /// The seed of the walks.
    pub seed: u64,
    /// The user's own invariants.
    pub invariants: Vec<Invariant>,
    /// The stalls that the user knows of, from [`Goal::PROPERTIES`]. They are not sought.
    pub accepted: Vec<String>,
    /// Whether metadata is never stale, and both ends see a broken link at once.
    pub is_kind: bool,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            size: None,
            effort: 1.0,
            engine: Engine::default(),
            limits: Limits::default(),
            threads: std::thread::available_parallelism().map_or(1, usize::from),
            seed: 0,
            invariants: Vec::new(),
            accepted: Vec::new(),
            is_kind: false,
        }
    }
}

impl Plan {
    /// Searches, for a test.
    ///
    /// # Panics
    ///
    /// With the explanation, unless the search passes.
    #[track_caller]
    pub fn assert_safe(&self, subject: &Subject) {
        match self.search(subject, &|_| {}) {
            Ok(report) => assert!(report.verdict == Verdict::Passed, "\n{}", report.text(100)),
            Err(error) => panic!("{error}"),
        }
    }

    /// Searches, and tells how far it has come. An error is one line for the user.
    pub fn search(&self, subject: &Subject, tell: &dyn Fn(News)) -> Result<Report, String> {
        let fewest = (3..=MOST_BROKERS as Node).find(|brokers| self.admits(*brokers)).unwrap_or(3);
        let first = self.size.unwrap_or(Size::of(fewest, 1, 1));
        if !(1..=MOST_BROKERS).contains(&first.brokers.into()) {
            return Err(format!(
                "a cluster has 1 to {MOST_BROKERS} brokers, not {}",
                first.brokers
            ));
        }

        subject.examine(|subject| {
            let search = Search { plan: self, subject, sought: Sought::NONE, ticks: 1 };
            let mut wants = Wants::default();
            let mut done = Done::default();

            tell(News::Progress("waiting for the greeting, which the replica must flush".into()));
            let ran = search.setting(first, search.watch()).and_then(|setting| {
                tell(News::Progress("starting".into()));
                wants.clone_from(&setting.oracle.wants);
                self.run(search, setting, &mut done, tell)
            });
            let verdict = match ran {
                Ok(Some(verdict)) => verdict,
                Ok(None) => self.verdict(&done, &wants)?,
                Err(halt) => self.halted(halt)?,
            };

            let finding = match done.end {
                Some(End::Found(trace)) => Some(*trace),
                _ => None,
            };
            Ok(Report {
                reach: finding.is_none().then_some(done.reach),
                verdict,
                finding,
                accepted: self.accepted_with(&wants),
                wants,
                kind_world: self.is_kind,
                size: self.size,
                invariants: self
                    .invariants
                    .iter()
                    .map(|invariant| invariant.name().into())
                    .collect(),
                unseen_texts: (self.invariants.iter().flat_map(Invariant::texts))
                    .filter(|text| !done.texts.contains(text))
                    .collect(),
                runs: done.runs,
            })
        })
    }

    fn accepted_with(&self, wants: &Wants) -> Vec<String> {
        let names: BTreeSet<&String> = self.accepted.iter().chain(&wants.accept).collect();
        names.into_iter().cloned().collect()
    }

    /// Returns a verdict only for a replica that never acknowledges anything.
    fn run(
        &self,
        search: Search<'_>,
        setting: Setting,
        done: &mut Done,
        tell: &dyn Fn(News),
    ) -> Result<Option<Verdict>, Halt> {
        for invariant in &self.invariants {
            require_shown(invariant, &setting.oracle.wants).map_err(Halt::Broken)?;
        }
        let accepted = self.accepted_with(&setting.oracle.wants);
        if let Some(name) = accepted.iter().find(|name| !Goal::PROPERTIES.contains(&&name[..])) {
            let (name, stalls) =
                (name.escape_default(), any_of(&Goal::PROPERTIES.map(String::from)));
            return Err(Halt::Broken(format!("`{name}` is no stall; accept {stalls}")));
        }
        let sought = Sought::those(|name| accepted.iter().all(|known| known != name));

        let start = setting.oracle.explain(setting.start())?;
        if setting.judge().finding(&setting.world(), None, &start).is_some() {
            done.end = Some(End::Found(setting.record(&Way::Violation(Vec::new()), true)?.into()));
            return Ok(None);
        }
        let mut setting = Setting { sought, ..setting };
        let calm = setting.calibrate(Patience::Usual);
        let search = Search { sought, ticks: setting.ticks, ..search };
        if setting.oracle.explain(calm)? != Outcome::Recovered {
            return self.search_silent(search, &setting, done, tell);
        }

        let wants = setting.oracle.wants.clone();
        match (self.engine, self.size) {
            (Engine::Walks, _) => run_jobs(search, &self.walks(self.work(), &wants), done, tell),
            (_, Some(_)) => self.exhaust_one(search, &setting, done, tell)?,
            (engine, None) => {
                // Its process is free for a job then.
                drop(setting);
                run_jobs(search, &self.jobs(engine, &wants), done, tell);
            }
        }
        Ok(None)
    }

    /// A replica that acknowledges nothing without failures is vacuous. But it may have died, or
    /// may acknowledge in some other run, and then it stalls.
    fn search_silent(
        &self,
        search: Search<'_>,
        setting: &Setting,
        done: &mut Done,
        tell: &dyn Fn(News),
    ) -> Result<Option<Verdict>, Halt> {
        let setting = &Setting { sought: Sought::those(|_| true), ..setting.clone() };
        let trace = setting.record(&Way::Stall(Vec::new(), None), false)?;
        if trace.header.finding.stall().is_some() {
            let search = Search { sought: Sought::NONE, ..search };
            done.add(search.run(&self.walks(WORK_IF_SILENT, &setting.oracle.wants), 0, tell));
            if done.end.is_none() && done.reach.acknowledgements == 0 {
                let symptom = klog_show::searched::symptom(&trace);
                let why = format!("the replica never acknowledges a record: {symptom}");
                return Ok(Some(Verdict::Vacuous(why)));
            }
        }
        done.end.get_or_insert(End::Found(trace.into()));
        Ok(None)
    }

    /// A large size is walked before it is exhausted, since its bugs may lie deep.
    fn exhaust_one(
        &self,
        search: Search<'_>,
        setting: &Setting,
        done: &mut Done,
        tell: &dyn Fn(News),
    ) -> Result<(), Halt> {
        let size = short(setting.size);
        let exhaust = |limits: &Limits, done: &mut Done| {
            search.exhaust(setting, self.threads, limits, done, &mut |progress: &Progress| {
                let (states, queue) = (thousands(progress.unique), thousands(progress.queue));
                tell(News::Progress(format!("searching {size}: {states} states, {queue} queued")));
            })
        };

        let may_walk = self.engine == Engine::Auto
            && self.limits.states.is_none_or(|states| states > STATES_BEFORE_WALKS);
        let states = if may_walk { Some(STATES_BEFORE_WALKS) } else { self.limits.states };
        let mut found = exhaust(&Limits { states, ..self.limits.clone() }, done)?;
        let is_violated = matches!(found.way, Some(Way::Violation(_)));
        if may_walk && !is_violated && found.bound == Some(Bound::States) {
            *done = search.run(&self.walks(self.work() / 16, &setting.oracle.wants), 0, tell);
            if done.end.is_some() {
                return Ok(());
            }
            found = exhaust(&self.limits, done)?;
        }

        done.end = match found.way {
            // stateright keeps the last of its discoveries, which need not be a shortest one.
            Some(way) => {
                let is_shortest = matches!(way, Way::Violation(_))
                    && setting.oracle.halt().is_none()
                    && found.left_out == 0
                    && self.engine != Engine::Stateright;
                Some(End::Found(setting.record(&way, is_shortest)?.into()))
            }
            None => found.bound.map(End::Limit),
        };
        Ok(())
    }

    fn verdict(&self, done: &Done, wants: &Wants) -> Result<Verdict, Halt> {
        let incomplete = |why: &str| Ok(Verdict::Incomplete(why.to_owned()));
        match &done.end {
            Some(End::Found(trace)) if is_undecided(trace) => {
                return incomplete("it could not be decided whether the replica stalls");
            }
            Some(End::Found(_)) => return Ok(Verdict::Failed),
            Some(End::Halted(halt)) => return self.halted(halt.clone()),
            Some(End::Limit(bound)) => {
                return incomplete(&format!("the limit on {} has ended the search", bound.name()));
            }
            None => {}
        }

        let left_out =
            done.runs.last().filter(|_| self.size.is_some()).map_or(0, |run| run.left_out);
        if left_out > 0 {
            let steps = counted(left_out, "steps");
            return incomplete(&format!(
                "{steps} would have put more than {LINK_CAPACITY} messages on a link"
            ));
        }
        if self.engine == Engine::Walks {
            return incomplete("walks never exhaust a size");
        }
        if self.engine != Engine::Auto
            && self.size.is_none()
            && !done.runs.iter().any(|run| run.result == "exhausted" && run.has_acknowledged)
        {
            return incomplete(
                "no size with an acknowledgement was exhausted; set one, or raise --effort",
            );
        }

        let more = match self.size {
            Some(_) if wants.reads || !wants.actions.is_empty() => "a bound of the size",
            Some(_) => "--brokers, --records, --failures or --timers",
            None => "--effort",
        };
        Ok(done.reach.gap(wants, more).map_or(Verdict::Passed, Verdict::Vacuous))
    }

    fn halted(&self, halt: Halt) -> Result<Verdict, Halt> {
        let why = match halt {
            Halt::Stopped if self.limits.interrupted.load(Relaxed) => "the search was interrupted",
            Halt::Stopped => "the time is up",
            _ => return Err(halt),
        };
        Ok(Verdict::Incomplete(why.to_owned()))
    }
}

/// A loss says more than a stall that could not be decided, so a twentieth of the work follows.
fn run_jobs(search: Search<'_>, jobs: &[Job], done: &mut Done, tell: &dyn Fn(News)) {
    done.add(search.run(jobs, 0, tell));

    let is_doubt = |end: &mut End| matches!(end, End::Found(trace) if is_undecided(trace));
    if let Some(doubt) = done.end.take_if(is_doubt) {
        let (complete, rest) = jobs.split_at(done.jobs);
        let work = |jobs: &[Job]| jobs.iter().map(|job| job.work).sum::<u64>();
        let count = (0..rest.len()).take_while(|count| 20 * work(&rest[..*count]) < work(jobs));
        let rest = &rest[..count.count()];
        done.add(Search { sought: Sought::NONE, ..search }.run(rest, work(complete), tell));
        done.end.take_if(|end| matches!(end, End::Halted(Halt::Stopped)));
        done.end.get_or_insert(doubt);
    }
}

fn is_undecided(trace: &Trace) -> bool {
    matches!(trace.header.finding, Finding::Undecided { .. })
}

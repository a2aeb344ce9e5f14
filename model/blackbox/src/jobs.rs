//! Runs the jobs of a plan side by side.
//!
//! A *job* is a small search with answers, random numbers and an amount of work of its own. The
//! first job in the list that comes to an [`End`] decides, and the later ones are dropped. So
//! neither the clock nor the number of threads has a say.

mod conclude;

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

use klog_trace::searched::{Size, Trace};
use klog_trace::usage::counted;
use levelwise::walks::Random;
use levelwise::{Bound, Limits, Options, Progress};

use crate::exhaust::{Cluster, Exhausted};
use crate::oracle::{Halted, Oracle};
use crate::plan::{Engine, Plan};
use crate::program::{Halt, Subject, Watch};
use crate::reach::Reach;
use crate::recovery::Sought;
use crate::report::Run;
use crate::script::{Setting, Way};
use crate::walks::Walker;

/// The most memory of a size that the user has not set.
const MEMORY: u64 = 640 << 20;

/// What a search tells while it runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum News {
    /// How far it has come. This is told often.
    Progress(String),
    /// It has found something, which it now shortens.
    Found(String),
}

impl Display for News {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Progress(text) | Self::Found(text)) = self;
        out.write_str(text)
    }
}

#[derive(Clone)]
pub struct Job {
    pub task: Task,
    pub work: u64,
}

#[derive(Clone)]
pub enum Task {
    /// With this stream of the plan's seed.
    Walk(Size, u64),
    /// Each in turn, until the work is done.
    Exhaust(Vec<Size>),
}

/// What ends a search before its plan does.
pub enum End {
    Found(Box<Trace>),
    Halted(Halt),
    /// A limit that the user has set for each size.
    Limit(Bound),
}

/// What some jobs have done.
#[derive(Default)]
pub struct Done {
    pub runs: Vec<Run>,
    pub reach: Reach,
    /// The texts that facts have had.
    pub texts: BTreeSet<String>,
    /// How many jobs are complete.
    pub jobs: usize,
    pub end: Option<End>,
}

/// What all jobs have in common.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    pub plan: &'a Plan,
    pub subject: &'a Subject,
    pub sought: Sought,
    /// See [`World::ticks`](crate::world::World::ticks).
    pub ticks: u16,
}

/// What the threads share.
struct Board {
    next: AtomicUsize,
    /// The index of the first job that has come to an end.
    first_end: AtomicUsize,
    work: AtomicU64,
}

impl Search<'_> {
    /// `earlier` is the work that the plan has done before these jobs.
    pub fn run(self, jobs: &[Job], earlier: u64, tell: &dyn Fn(News)) -> Done {
        let board =
            Arc::new(Board { next: 0.into(), first_end: usize::MAX.into(), work: earlier.into() });
        let all = earlier + jobs.iter().map(|job| job.work).sum::<u64>();
        let (sender, findings) = mpsc::channel();

        let mut results: Vec<(usize, Done)> = thread::scope(|scope| {
            let spawn = |sender| {
                let board = &board;
                scope.spawn(move || self.take_jobs(jobs, earlier, board, &sender))
            };
            let mut senders =
                std::iter::repeat_n(sender, self.plan.threads.clamp(1, jobs.len().max(1)));
            let mut threads: Vec<_> = senders.next().map(spawn).into_iter().collect();

            let mut has_found = false;
            loop {
                let news = findings.recv_timeout(Duration::from_millis(100));
                // An easy bug is found sooner than a further process would start.
                threads.extend(senders.by_ref().filter(|_| news.is_err()).map(spawn));

                match news {
                    Ok(finding) if !has_found => {
                        has_found = true;
                        tell(News::Found(finding));
                    }
                    Err(RecvTimeoutError::Disconnected) => break,
                    _ if has_found => tell(News::Progress("shortening a finding".into())),
                    _ => {
                        let share = (board.work.load(Relaxed) * 100 / all.max(1)).min(99);
                        tell(News::Progress(format!("{share}% of the work is done")));
                    }
                }
            }
            let join = |thread: thread::ScopedJoinHandle<'_, _>| -> Vec<_> {
                thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
            };
            threads.into_iter().flat_map(join).collect()
        });

        results.sort_by_key(|(index, _)| *index);
        let mut sum = Done::default();
        for (_, done) in results {
            match (&sum.end, &done.end) {
                // A finding is worth more than the news that an earlier job was stopped.
                (None, _) | (Some(End::Halted(Halt::Stopped)), Some(End::Found(_))) => {
                    sum.add(done);
                }
                _ => {}
            }
        }
        sum
    }

    fn take_jobs(
        self,
        jobs: &[Job],
        earlier: u64,
        board: &Arc<Board>,
        findings: &Sender<String>,
    ) -> Vec<(usize, Done)> {
        let mut results = Vec::new();
        loop {
            let index = board.next.fetch_add(1, Relaxed);
            if index >= jobs.len().min(board.first_end.load(Relaxed)) {
                return results;
            }
            let earlier = earlier + jobs[..index].iter().map(|job| job.work).sum::<u64>();
            let announce = |way: &Way| {
                board.first_end.fetch_min(index, Relaxed);
                _ = findings.send(announcement(way));
            };

            let mut done = Done::default();
            let watch = self.watch_job(index, board);
            done.end = match self.take_job(&jobs[index], watch, &mut done) {
                Ok(Some((setting, way))) => {
                    announce(&way);
                    let work = earlier + setting.oracle.work();
                    let concluded = self.conclude(setting, way, work, self.watch_job(index, board));
                    Some(concluded.map_or_else(End::Halted, |trace| End::Found(trace.into())))
                }
                Ok(None) => done.end,
                Err(halt) => Some(End::Halted(halt)),
            };
            match done.end {
                Some(_) => _ = board.first_end.fetch_min(index, Relaxed),
                None => done.jobs = 1,
            }
            results.push((index, done));
        }
    }

    /// Stops a search at the user's deadline or interruption.
    pub fn watch(self) -> Watch {
        let Limits { deadline, interrupted, .. } = self.plan.limits.clone();
        Arc::new(move |_| {
            interrupted.load(Relaxed) || deadline.is_some_and(|end| Instant::now() >= end)
        })
    }

    fn watch_job(self, index: usize, board: &Arc<Board>) -> Watch {
        let (board, must_stop) = (Arc::clone(board), self.watch());
        Arc::new(move |work| {
            board.work.fetch_add(work, Relaxed);
            board.first_end.load(Relaxed) < index || must_stop(work)
        })
    }

    pub fn setting(self, size: Size, watch: Watch) -> Result<Setting, Halt> {
        let oracle = Arc::new(Oracle::start(self.subject, size.brokers, watch)?);
        let invariants = self.plan.invariants.clone();
        let Self { sought, ticks, plan: &Plan { is_kind, .. }, .. } = self;
        Ok(Setting { oracle, size, is_kind, invariants, sought, ticks }.sized(size))
    }

    fn take_job(
        self,
        job: &Job,
        watch: Watch,
        done: &mut Done,
    ) -> Result<Option<(Setting, Way)>, Halt> {
        let sizes = match &job.task {
            Task::Walk(size, stream) => {
                let setting = self.setting(*size, watch)?;
                let way = self.walk(&setting, *stream, job.work, done);
                return Ok(setting.oracle.explain(way)?.map(|way| (setting, way)));
            }
            Task::Exhaust(sizes) => sizes,
        };

        let first = self.setting(sizes[0], watch)?;
        first.oracle.allow(job.work);
        let limits =
            Limits { memory: self.plan.limits.memory.or(Some(MEMORY)), ..self.plan.limits.clone() };
        for setting in sizes.iter().map(|size| first.sized(*size)) {
            let inputs = setting.oracle.inputs_taken();
            let found = self.exhaust(&setting, 1, &limits, done, &mut |_| {})?;
            if let Some(run) = done.runs.last_mut() {
                run.inputs = Some(setting.oracle.inputs_taken() - inputs);
            }

            match (found.way, found.bound) {
                (Some(way), _) => return Ok(Some((setting, way))),
                (_, None) => continue,
                (_, Some(Bound::Interruption)) => {}
                (_, Some(Bound::Memory)) if self.plan.limits.memory.is_none() => {}
                (_, Some(bound)) => done.end = Some(End::Limit(bound)),
            }
            break;
        }
        Ok(None)
    }

    fn walk(
        self,
        setting: &Setting,
        stream: u64,
        work: u64,
        done: &mut Done,
    ) -> Result<Option<Way>, Halted> {
        let started = Instant::now();
        let mut walker = Walker::new(setting, Random::new(self.plan.seed, stream))?;
        walker.longest = self.plan.limits.depth.map_or(usize::MAX, |depth| depth as usize - 1);

        let mut found = Ok(None);
        while matches!(found, Ok(None)) && setting.oracle.work() < work {
            found = walker.walk();
        }

        done.reach += walker.world.reach;
        done.texts.extend(setting.oracle.texts());
        done.runs.push(Run {
            has_acknowledged: walker.world.reach.acknowledgements > 0,
            walks: Some(walker.walks),
            steps: Some(walker.world.steps),
            inputs: Some(setting.oracle.inputs_taken()),
            ..Run::new(setting.size, "walked", started)
        });
        match found {
            Err(Halted)
                if setting.oracle.halt() == Some(Halt::Stopped) && walker.stall.is_some() =>
            {
                Ok(walker.stall)
            }
            found => Ok(found?.or(walker.stall)),
        }
    }

    /// Searches one size. The end of the oracle's work is a [`Bound::Interruption`].
    pub fn exhaust(
        self,
        setting: &Setting,
        threads: usize,
        limits: &Limits,
        done: &mut Done,
        watch: &mut dyn FnMut(&Progress),
    ) -> Result<Exhausted, Halt> {
        let started = Instant::now();
        let start = match setting.oracle.explain(setting.start()) {
            Err(Halt::Work) => return Ok(Exhausted::before_the_start()),
            start => start?,
        };
        let cluster = Cluster { setting: setting.clone(), start };

        // The oracle watches the clock and the user.
        let limits = Limits { deadline: None, interrupted: Arc::default(), ..limits.clone() };
        let found = match self.plan.engine {
            Engine::Stateright => cluster.search_with_stateright(&limits),
            _ => cluster.search(&Options { threads, limits, ..Options::default() }, watch),
        };

        let halt = setting.oracle.halt();
        let is_complete = found.bound.is_none() && found.left_out == 0;
        done.reach += found.reach;
        done.texts.extend(setting.oracle.texts());
        done.runs.push(Run {
            states: Some(found.states),
            bounded_by: match halt {
                Some(Halt::Work) => Some("work"),
                Some(Halt::Stopped) if !self.plan.limits.interrupted.load(Relaxed) => Some("time"),
                _ => found.bound.map(Bound::name),
            },
            left_out: found.left_out,
            has_acknowledged: found.reach.acknowledgements > 0,
            ..Run::new(setting.size, if is_complete { "exhausted" } else { "bounded" }, started)
        });
        match halt {
            Some(Halt::Work) | None => Ok(found),
            Some(Halt::Stopped) if found.way.is_some() => Ok(found),
            Some(halt) => Err(halt),
        }
    }
}

impl Done {
    pub fn add(&mut self, later: Self) {
        self.runs.extend(later.runs);
        self.reach += later.reach;
        self.texts.extend(later.texts);
        self.jobs += later.jobs;
        self.end = later.end;
    }
}

fn announcement(way: &Way) -> String {
    let what = match way {
        Way::Violation(_) => "a violation",
        Way::Stall(..) => "a state that may be stalled",
    };
    format!("found {what} after {}; shortening it", counted(way.path().len() as u64, "steps"))
}

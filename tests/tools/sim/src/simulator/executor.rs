//! Runs tasks on one thread in a seeded random order, with a clock that jumps to the next timer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::panic::{self, AssertUnwindSafe};
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Mutex, Once, OnceLock};
use std::task::{Context, Poll, Wake, Waker};

use klog_host::{Pulse, Task};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::chance::{Chance as _, MS, Nanos};
use super::lock;
use crate::rng::SplitMix64;

/// More polls than this at one instant are reported as a busy loop.
const MAX_POLLS_AT_ONCE: u32 = 200_000;

/// The time until which a task is blocked if its call hangs. No run gets that far.
const END_OF_HANG: Nanos = 1 << 62;

/// The id of a machine: 0 for the clients' machine, and otherwise the broker id.
pub type MachineId = u8;

/// How a process ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Termination {
    /// The process exited or was killed, and its machine keeps running.
    Crash,
    PowerLoss,
    /// The process panicked with this message. The effect is that of a crash.
    Panic(String),
}

/// The state of a process, shared with its tasks, sockets and files.
#[derive(Debug, Default)]
pub struct Life {
    pub machine_id: MachineId,
    /// How the process ended. Once this is set, nothing that the process does has any effect.
    pub termination: OnceLock<Termination>,
    pub is_paused: AtomicBool,
    /// The maximum length of the random stalls of the process's threads, or 0 for no stalls.
    pub stall: AtomicU64,
}

impl Life {
    pub fn is_over(&self) -> bool {
        self.termination.get().is_some()
    }

    /// Ends the process. Returns whether it was still alive.
    pub fn end(&self, termination: Termination) -> bool {
        self.termination.set(termination).is_ok()
    }
}

pub struct Executor {
    now: AtomicU64,
    /// The time at which the current task's blocking calls complete.
    busy_until: AtomicU64,
    /// The pulse of the current task, if it has attached one.
    pulse: Mutex<Option<Arc<Pulse>>>,
    digest: AtomicU64,
    /// The ids of the tasks that were woken since the last draw.
    woken: Arc<Mutex<Vec<usize>>>,
    timers: Mutex<Timers>,
    tasks: Mutex<Tasks>,
}

#[derive(Default)]
struct Timers {
    due: BTreeMap<TimerKey, Waker>,
    /// How many timers have been set by [`Executor::wake_at`].
    count: u64,
    /// The times at which blocking calls return, each with the pulse in which that is a step.
    returns: Vec<(Nanos, Arc<Pulse>)>,
}

/// Identifies a timer. Timers fire in the order of their keys.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TimerKey {
    at: Nanos,
    number: u64,
}

struct Tasks {
    /// The tasks by id, with `None` for a finished task.
    slots: Vec<Option<Slot>>,
    /// The runnable tasks, sorted so that the order of wake-ups does not affect the run.
    ready: Vec<usize>,
    /// The number of polls since the clock last moved.
    polls_at_once: u32,
    rng: SplitMix64,
}

/// A task, with the waker that makes it runnable.
struct Pollable {
    future: Task,
    waker: Waker,
    pulse: Option<Arc<Pulse>>,
}

/// A task that is taken out of its slot to be polled.
struct Drawn {
    id: usize,
    life: Arc<Life>,
    task: Pollable,
}

struct Slot {
    name: &'static str,
    life: Arc<Life>,
    /// `None` while the task is being polled.
    task: Option<Pollable>,
    /// The task is not polled before this time, because its thread is blocked or stalls.
    busy_until: Nanos,
}

/// The waker of the task with this id.
struct TaskWaker {
    id: usize,
    woken: Arc<Mutex<Vec<usize>>>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        lock(&self.woken).push(self.id);
    }
}

impl Executor {
    pub fn new(rng: SplitMix64) -> Arc<Self> {
        let tasks = Tasks { slots: Vec::new(), ready: Vec::new(), polls_at_once: 0, rng };
        Arc::new(Self {
            now: AtomicU64::new(0),
            busy_until: AtomicU64::new(0),
            pulse: Mutex::default(),
            digest: AtomicU64::new(0),
            woken: Arc::default(),
            timers: Mutex::default(),
            tasks: Mutex::new(tasks),
        })
    }

    pub fn now(&self) -> Nanos {
        self.now.load(Relaxed)
    }

    /// Adds bytes that were sent or written, and their time, to the hash that shows whether two
    /// runs are identical.
    pub fn add_to_digest(&self, bytes: &[u8]) {
        self.digest.store(xxh3_64_with_seed(bytes, self.digest() ^ self.now()), Relaxed);
    }

    pub fn digest(&self) -> u64 {
        self.digest.load(Relaxed)
    }

    /// Returns the current task's time, which includes its blocking calls.
    pub fn task_time(&self) -> Nanos {
        self.busy_until.load(Relaxed).max(self.now())
    }

    /// Lets each blocking call of the current task count as a step, once it returns.
    pub fn attach(&self, pulse: &Arc<Pulse>) {
        *lock(&self.pulse) = Some(pulse.clone());
    }

    /// Records that the current task has blocked its thread for `time`.
    pub fn charge(&self, time: Nanos) {
        let returns_at = self.task_time() + time;
        self.busy_until.store(returns_at, Relaxed);
        if let Some(pulse) = lock(&self.pulse).clone().filter(|_| returns_at < END_OF_HANG) {
            lock(&self.timers).returns.push((returns_at, pulse));
        }
    }

    /// Blocks the current task's thread until [`Self::end_hang`].
    pub fn hang(&self) {
        self.busy_until.store(END_OF_HANG, Relaxed);
    }

    /// Lets the calls return in which the tasks of this machine hang.
    pub fn end_hang(&self, machine_id: MachineId) {
        for (id, slot) in lock(&self.tasks).slots.iter_mut().enumerate() {
            if let Some(slot) = slot
                && slot.life.machine_id == machine_id
                && slot.busy_until >= END_OF_HANG
            {
                slot.busy_until = self.now();
                lock(&self.woken).push(id);
            }
        }
    }

    /// Whether the current task has made blocking calls that the clock has not caught up with.
    pub fn is_blocked(&self) -> bool {
        self.busy_until.load(Relaxed) > self.now()
    }

    pub fn wake_at(&self, at: Nanos, waker: Waker) -> TimerKey {
        let mut timers = lock(&self.timers);
        timers.count += 1;
        let key = TimerKey { at, number: timers.count };
        timers.due.insert(key, waker);
        key
    }

    pub fn sleep_until(self: &Arc<Self>, at: Nanos) -> Sleep {
        Sleep { executor: self.clone(), at, timer: None }
    }

    pub fn spawn(&self, life: &Arc<Life>, name: &'static str, task: Task) {
        let mut tasks = lock(&self.tasks);
        let id = tasks.slots.len();
        let waker = Waker::from(Arc::new(TaskWaker { id, woken: self.woken.clone() }));
        let task = Some(Pollable { future: task, waker, pulse: None });
        let slot = Slot { name, life: life.clone(), task, busy_until: 0 };
        tasks.slots.push(Some(slot));
        tasks.ready.push(id);
    }

    /// Stops or continues a process, as SIGSTOP and SIGCONT do.
    pub fn pause(&self, life: &Arc<Life>, is_paused: bool) {
        life.is_paused.store(is_paused, Relaxed);
        let tasks = lock(&self.tasks);

        // `draw` discards the wake-ups of a paused process, so wake all of its tasks.
        let mut woken = lock(&self.woken);
        for (id, slot) in tasks.slots.iter().enumerate() {
            if slot.as_ref().is_some_and(|slot| Arc::ptr_eq(&slot.life, life)) {
                woken.push(id);
            }
        }
    }

    /// Drops the tasks of the processes that have ended.
    pub fn sweep(&self) {
        let mut tasks = lock(&self.tasks);
        let has_ended = |slot: &mut Slot| slot.life.is_over();
        let ended: Vec<_> =
            tasks.slots.iter_mut().filter_map(|entry| entry.take_if(has_ended)).collect();

        // Unlock first, because dropping a task may wake or spawn others.
        drop(tasks);
        for slot in ended {
            drop(quietly(|| drop(slot)));
        }
    }

    /// Polls one task. Returns the task's process if it ended during the poll.
    pub fn step(&self) -> Result<Option<Arc<Life>>, String> {
        let Drawn { id, life, mut task } = self.draw()?;
        self.busy_until.store(0, Relaxed);
        *lock(&self.pulse) = task.pulse.take();
        let polled = quietly(|| task.future.as_mut().poll(&mut Context::from_waker(&task.waker)));
        task.pulse = lock(&self.pulse).take();
        if let Err(message) = &polled {
            life.end(Termination::Panic(message.clone()));
        }

        let mut tasks = lock(&self.tasks);
        if let (Ok(Poll::Pending), Some(slot)) = (polled, &mut tasks.slots[id]) {
            slot.task = Some(task);
            slot.busy_until = self.busy_until.load(Relaxed);
        } else {
            tasks.slots[id] = None;
            drop(tasks);
            drop(quietly(|| drop(task)));
        }

        if life.is_over() { Ok(Some(life)) } else { Ok(None) }
    }

    /// Picks a runnable task at random, advancing the clock until there is one.
    fn draw(&self) -> Result<Drawn, String> {
        let Tasks { slots, ready, polls_at_once, rng, .. } = &mut *lock(&self.tasks);
        loop {
            for id in lock(&self.woken).drain(..) {
                if let Err(position) = ready.binary_search(&id) {
                    ready.insert(position, id);
                }
            }
            if ready.is_empty() {
                let has_clock_moved = self.advance()?;
                if has_clock_moved {
                    *polls_at_once = 0;
                }
                continue;
            }

            let id = ready.remove(rng.below(ready.len()));
            // Skip a task that has finished. A paused one is woken again when its process
            // continues.
            let Some(slot) = &mut slots[id] else { continue };
            if slot.life.is_paused.load(Relaxed) {
                continue;
            }

            // A task whose thread stalls, or is still in a blocking call, is put off with a timer.
            let now = self.now();
            let longest_stall = slot.life.stall.load(Relaxed);
            if longest_stall > 0 && slot.busy_until < now && rng.ratio(1, 8) {
                slot.busy_until = now + rng.spread(MS / 10, longest_stall);
            }
            if slot.busy_until > now {
                // The number depends only on the task, so a second wake-up sets no second timer.
                let key = TimerKey { at: slot.busy_until, number: u64::MAX - id as u64 };
                let waker = slot.task.as_ref().expect("none is polled").waker.clone();
                lock(&self.timers).due.insert(key, waker);
                continue;
            }

            *polls_at_once += 1;
            if *polls_at_once > MAX_POLLS_AT_ONCE {
                let name = slot.name;
                let machine_id = slot.life.machine_id;
                return Err(format!(
                    "time stands still: `{name}` on machine {machine_id} never waits"
                ));
            }

            let task = slot.task.take().expect("none is polled");
            return Ok(Drawn { id, life: slot.life.clone(), task });
        }
    }

    /// Advances the clock to the next timer, and fires all timers that are due. Returns whether the
    /// clock moved.
    fn advance(&self) -> Result<bool, String> {
        let mut timers = lock(&self.timers);
        let before = self.now();
        let now = match timers.due.first_key_value() {
            Some((next, _)) if next.at < END_OF_HANG => next.at.max(before),
            _ => return Err("every task waits, and no timer is set".to_owned()),
        };

        self.now.store(now, Relaxed);
        for (_, pulse) in timers.returns.extract_if(.., |(at, _)| *at <= now) {
            pulse.beat();
        }
        while let Some(timer) = timers.due.first_entry()
            && timer.key().at <= now
        {
            timer.remove().wake();
        }
        Ok(now > before)
    }
}

pub struct Sleep {
    executor: Arc<Executor>,
    at: Nanos,
    /// The timer that the last poll has set, and the waker that it will wake.
    timer: Option<(TimerKey, Waker)>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        if self.executor.now() >= self.at {
            return Poll::Ready(());
        }

        let waker = context.waker();
        let key = match &self.timer {
            Some((_, known)) if known.will_wake(waker) => return Poll::Pending,
            Some((key, _)) => {
                lock(&self.executor.timers).due.insert(*key, waker.clone());
                *key
            }
            None => self.executor.wake_at(self.at, waker.clone()),
        };
        self.timer = Some((key, waker.clone()));
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        if let Some((key, _)) = &self.timer
            && self.at > self.executor.now()
        {
            lock(&self.executor.timers).due.remove(key);
        }
    }
}

thread_local! {
    static IS_QUIET: Cell<bool> = const { Cell::new(false) };
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Returns the result of `work`, or the message of its first panic, which is not printed. A panic
/// counts even if `work` catches it.
pub fn quietly<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            if IS_QUIET.get() {
                let message = info.to_string().replace('\n', " ");
                PANIC.with_borrow_mut(|first| _ = first.get_or_insert(message));
            } else {
                usual(info);
            }
        }));
    });

    let was_quiet = IS_QUIET.replace(true);
    let result = panic::catch_unwind(AssertUnwindSafe(work));
    IS_QUIET.set(was_quiet);

    match PANIC.take() {
        Some(message) => Err(message),
        None => result.map_err(|_| "panicked".to_owned()),
    }
}

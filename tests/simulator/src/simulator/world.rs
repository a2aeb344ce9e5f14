//! The machines of a run: their clocks, their disks, the network between them, and their processes.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use klog::witness::Event;
use klog_host::Files;
use tokio::sync::Notify;

use super::chance::stream;
use super::copies::{Copies, logs};
use super::disk::{Disk, Mount};
use super::executor::{Executor, Fate, Life, Place};
use super::lock;
use super::machine::Machine;
use super::names::Names;
use super::network::{CLIENTS_PORT, Network};

/// The number of simulated machines: one for the clients and five for brokers.
const PLACES: usize = 6;

/// Where clients and other brokers reach a broker.
pub fn address(broker: Place) -> String {
    format!("b{broker}:{CLIENTS_PORT}")
}

/// A line that a process logged.
#[derive(Clone, Debug)]
pub struct Said {
    pub at: Duration,
    pub place: Place,
    pub line: String,
}

pub struct World {
    pub executor: Arc<Executor>,
    pub disks: [Arc<Mutex<Disk>>; PLACES],
    /// How far each machine's wall clock is ahead of the correct time, in milliseconds.
    pub clock_errors: [AtomicI64; PLACES],
    pub journal: Mutex<Vec<Said>>,
    pub copies: Mutex<Copies>,
    pub names: Mutex<Names>,
    /// Notified when a process ends.
    pub ended: Notify,
    network: Mutex<Network>,
    /// The processes whose tasks and sockets have not been cleaned up yet.
    lives: Mutex<Vec<Arc<Life>>>,
    boots: [AtomicU64; PLACES],
    seed: u64,
}

impl World {
    pub fn new(seed: u64) -> Arc<Self> {
        let executor = Executor::new(stream(seed, "tasks", 0));
        let disk = |place| Arc::new(Mutex::new(Disk::new(stream(seed, "disk", place as u64))));
        Arc::new(Self {
            disks: std::array::from_fn(disk),
            clock_errors: Default::default(),
            journal: Mutex::default(),
            copies: Mutex::default(),
            names: Mutex::default(),
            ended: Notify::new(),
            network: Mutex::new(Network::new(executor.clone(), stream(seed, "network", 0))),
            lives: Mutex::default(),
            boots: Default::default(),
            executor,
            seed,
        })
    }

    /// The time since the run began.
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.executor.now())
    }

    pub fn network(&self) -> MutexGuard<'_, Network> {
        lock(&self.network)
    }

    pub fn disk(&self, place: Place) -> MutexGuard<'_, Disk> {
        lock(&self.disks[usize::from(place)])
    }

    /// Creates a process without tasks, and powers its machine on if necessary.
    pub fn boot(self: &Arc<Self>, place: Place) -> Arc<Machine> {
        let life = Arc::new(Life { place, ..Life::default() });
        lock(&self.lives).push(life.clone());
        self.network().power_on(place);
        let number = self.boots[usize::from(place)].fetch_add(1, Relaxed) << 8 | u64::from(place);
        Arc::new(Machine::new(self.clone(), life, stream(self.seed, "process", number)))
    }

    /// Ends a process if it is still alive.
    pub fn end(&self, process: &Machine, fate: Fate) {
        if process.life.end(fate) {
            self.clear_away(&process.life);
        }
    }

    fn clear_away(&self, life: &Arc<Life>) {
        let mut lives = lock(&self.lives);
        let Some(position) = lives.iter().position(|it| Arc::ptr_eq(it, life)) else { return };
        lives.remove(position);
        drop(lives);
        self.network().sweep();
        self.executor.sweep();
        if life.fate.get() == Some(&Fate::PowerLoss) {
            self.power_off(life.place);
        }
        self.ended.notify_waiters();
    }

    /// Switches off a machine on which no process runs.
    pub fn power_off(&self, place: Place) {
        self.network().power_off(place);
        self.damage(place, Disk::lose_power);
    }

    /// Applies a failure that destroys data, and recounts the copies of committed records. Every
    /// such failure must go through this function.
    pub fn damage<T>(&self, place: Place, failure: impl FnOnce(&mut Disk) -> T) -> T {
        self.counting(place, || failure(&mut self.disk(place)))
    }

    /// Runs an operator's program on the files of a broker that is down. It may destroy data.
    pub fn run_tool<T>(&self, place: Place, tool: impl FnOnce(&Arc<dyn Files>) -> T) -> T {
        let (disk, executor) = (self.disks[usize::from(place)].clone(), self.executor.clone());
        let files: Arc<dyn Files> = Arc::new(Mount { disk, life: Arc::default(), executor });
        self.counting(place, || tool(&files))
    }

    fn counting<T>(&self, place: Place, change: impl FnOnce() -> T) -> T {
        let before = logs::read(&self.disk(place));
        let result = change();
        let after = self.logs();
        lock(&self.copies).hit(self.now(), (place, &before), &after);
        result
    }

    /// Shows a broker's event to the count of copies.
    pub fn see(&self, place: Place, event: &Event) {
        lock(&self.copies).see(self.now(), place, event, || self.logs());
    }

    fn logs(&self) -> Vec<logs::Logs> {
        self.disks.iter().map(|disk| logs::read(&lock(disk))).collect()
    }

    /// Runs all tasks until `work`, a task of `process`, completes. Fails if it can never complete.
    pub fn run<T: Send + 'static>(
        &self,
        process: &Machine,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, String> {
        let (sender, mut result) = tokio::sync::oneshot::channel();
        let task = Box::pin(async move { drop(sender.send(work.await)) });
        self.executor.spawn(&process.life, "main", task);
        loop {
            if let Some(life) = self.executor.step()? {
                self.clear_away(&life);
                if let (0, Some(Fate::Panic(message))) = (life.place, life.fate.get()) {
                    return Err(format!("the simulator {message}"));
                }
            }
            if let Ok(result) = result.try_recv() {
                return Ok(result);
            }
            if let Some(fate) = process.life.fate.get() {
                return Err(format!("the process has ended: {fate:?}"));
            }
        }
    }

    /// Ends every process. Their tasks would otherwise keep the world from being dropped.
    pub fn close(&self) {
        for life in std::mem::take(&mut *lock(&self.lives)) {
            life.end(Fate::Crash);
        }
        self.network().sweep();
        self.executor.sweep();
    }
}

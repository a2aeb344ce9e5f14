//! The machines of a run: their clocks, their disks, the network between them, and their processes.
//!
//! Machine 0 runs the clients and the simulator's own tasks, and every other one runs the broker
//! with its id. The *journal* has every line that a process has logged.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use klog::process_log::Event;
use klog_host::Files;
use tokio::sync::Notify;

use super::chance::stream;
use super::copies::{Copies, logs};
use super::disk::{Disk, Mount};
use super::executor::{Executor, Life, MachineId, Termination};
use super::lock;
use super::machine::Machine;
use super::names::Names;
use super::network::{CLIENTS_PORT, Network};

/// The number of simulated machines: one for the clients and five for brokers.
const MACHINES: usize = 6;

/// Where clients and other brokers reach a broker.
pub fn address(broker: MachineId) -> String {
    format!("b{broker}:{CLIENTS_PORT}")
}

/// A line that a process logged.
#[derive(Clone, Debug)]
pub struct LogEntry {
    pub at: Duration,
    pub machine_id: MachineId,
    pub line: String,
}

pub struct World {
    pub executor: Arc<Executor>,
    pub disks: [Arc<Mutex<Disk>>; MACHINES],
    /// How far each machine's wall clock is ahead of the correct time, in milliseconds.
    pub clock_errors: [AtomicI64; MACHINES],
    pub journal: Mutex<Vec<LogEntry>>,
    pub copies: Mutex<Copies>,
    pub names: Mutex<Names>,
    /// Notified when a process ends.
    pub ended: Notify,
    network: Mutex<Network>,
    /// The processes whose tasks and sockets have not been cleaned up yet.
    lives: Mutex<Vec<Arc<Life>>>,
    /// How many processes each machine has started.
    boots: [AtomicU64; MACHINES],
    seed: u64,
}

impl World {
    pub fn new(seed: u64) -> Arc<Self> {
        let executor = Executor::new(stream(seed, "tasks", 0));
        let disk =
            |machine_id| Arc::new(Mutex::new(Disk::new(stream(seed, "disk", machine_id as u64))));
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

    pub fn disk(&self, machine_id: MachineId) -> MutexGuard<'_, Disk> {
        lock(&self.disks[usize::from(machine_id)])
    }

    /// Creates a process without tasks, and powers its machine on if necessary.
    pub fn boot(self: &Arc<Self>, machine_id: MachineId) -> Arc<Machine> {
        let life = Arc::new(Life { machine_id, ..Life::default() });
        lock(&self.lives).push(life.clone());
        self.network().power_on(machine_id);

        // Each process has a random stream of its own.
        let earlier_boots = self.boots[usize::from(machine_id)].fetch_add(1, Relaxed);
        let number = earlier_boots << 8 | u64::from(machine_id);
        Arc::new(Machine::new(self.clone(), life, stream(self.seed, "process", number)))
    }

    /// Ends a process if it is still alive.
    pub fn end(&self, process: &Machine, termination: Termination) {
        if process.life.end(termination) {
            self.clear_away(&process.life);
        }
    }

    /// Drops the sockets and tasks of a process that has ended, unless that is done already.
    fn clear_away(&self, life: &Arc<Life>) {
        let mut lives = lock(&self.lives);
        let position = lives.iter().position(|other| Arc::ptr_eq(other, life));
        let Some(position) = position else { return };
        lives.remove(position);
        drop(lives);

        self.network().sweep();
        self.executor.sweep();
        if life.termination.get() == Some(&Termination::PowerLoss) {
            self.power_off(life.machine_id);
        }
        self.ended.notify_waiters();
    }

    /// Switches off a machine on which no process runs.
    pub fn power_off(&self, machine_id: MachineId) {
        self.network().power_off(machine_id);
        self.damage(machine_id, Disk::lose_power);
    }

    /// Applies a failure that destroys data, and recounts the copies of committed records. Every
    /// such failure must go through this function.
    pub fn damage<T>(&self, machine_id: MachineId, failure: impl FnOnce(&mut Disk) -> T) -> T {
        self.recounting_copies(machine_id, || failure(&mut self.disk(machine_id)))
    }

    /// Runs an operator's program on the files of a broker that is down. It may destroy data.
    pub fn run_tool<T>(&self, machine_id: MachineId, tool: impl FnOnce(&Arc<dyn Files>) -> T) -> T {
        let disk = self.disks[usize::from(machine_id)].clone();
        let executor = self.executor.clone();
        let files: Arc<dyn Files> = Arc::new(Mount { disk, life: Arc::default(), executor });
        self.recounting_copies(machine_id, || tool(&files))
    }

    /// Makes a change to a machine's disk, and then recounts the copies of committed records.
    fn recounting_copies<T>(&self, machine_id: MachineId, change: impl FnOnce() -> T) -> T {
        let before = logs::read(&self.disk(machine_id));
        let result = change();
        let after = self.logs();
        // Compare this disk's former logs with what all disks have now. A record whose last copy
        // the change has destroyed may be lost without failing the run.
        lock(&self.copies).hit(self.now(), machine_id, &before, &after);
        result
    }

    /// Shows a broker's event to the count of copies.
    pub fn see(&self, machine_id: MachineId, event: &Event) {
        lock(&self.copies).see(self.now(), machine_id, event, || self.logs());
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
            // A step polls one task, and returns that task's process if it has ended.
            if let Some(life) = self.executor.step()? {
                self.clear_away(&life);
                // Machine 0 runs the simulator's own tasks, so a panic there is no broker's.
                if life.machine_id == 0
                    && let Some(Termination::Panic(message)) = life.termination.get()
                {
                    return Err(format!("the simulator {message}"));
                }
            }
            if let Ok(result) = result.try_recv() {
                return Ok(result);
            }
            if let Some(termination) = process.life.termination.get() {
                return Err(format!("the process has ended: {termination:?}"));
            }
        }
    }

    /// Ends every process. Their tasks would otherwise keep the world from being dropped.
    pub fn close(&self) {
        for life in std::mem::take(&mut *lock(&self.lives)) {
            life.end(Termination::Crash);
        }
        self.network().sweep();
        self.executor.sweep();
    }
}

//! The background task that writes to the folder, in order and with group commit.

use std::io;
use std::mem;
use std::sync::{Arc, OnceLock};

use klog_host::Pulse;
use tokio::sync::{mpsc, oneshot};

use crate::folder::Folder;
use crate::scope;

/// The first fatal error, which stopped the voter.
pub type Failure = Arc<OnceLock<String>>;
/// Receives the result of a write, once it is durable or has failed.
pub type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

pub enum Write {
    /// Appends to the log.
    Append(Vec<u8>),
    /// Replaces the named file.
    Replace(&'static str, Vec<u8>),
    Remove(&'static str),
}

/// A handle for submitting writes to the background task.
#[derive(Clone)]
pub struct Writer {
    jobs: mpsc::UnboundedSender<(Write, Done)>,
    /// Shows the progress of the task.
    pub pulse: Arc<Pulse>,
}

/// The writes that the task has not begun.
pub struct Queue {
    jobs: mpsc::UnboundedReceiver<(Write, Done)>,
    pulse: Arc<Pulse>,
}

impl Writer {
    pub fn new() -> (Self, Queue) {
        let (sender, queue) = mpsc::unbounded_channel();
        let pulse = Arc::<Pulse>::default();
        (Self { jobs: sender, pulse: pulse.clone() }, Queue { jobs: queue, pulse })
    }

    /// Calls `done` when this and every earlier write is durable.
    pub fn submit(&self, write: Write, done: Done) -> io::Result<()> {
        self.jobs.send((write, done)).map_err(|_| closed())
    }

    /// Completes when this and every earlier write is durable.
    pub async fn write(&self, write: Write) -> io::Result<()> {
        let (sender, written) = oneshot::channel();
        self.submit(write, Box::new(|result| drop(sender.send(result))))?;
        written.await.map_err(|_| closed())?
    }
}

impl Queue {
    /// Runs the writer task. It makes blocking calls, and keeps the folder locked until dropped.
    pub async fn write_to(mut self, folder: Folder, failure: Failure) {
        let pulse = self.pulse;
        scope::current(|scope| scope.host.attach(&pulse));
        let mut batch = Batch { folder, failure, pulse, body: Vec::new(), waiting: Vec::new() };
        let mut jobs = Vec::new();

        // Each round takes all writes that have queued up during the last flush, so that their
        // appends share the next one. The loop ends when every `Writer` has been dropped.
        while self.jobs.recv_many(&mut jobs, usize::MAX).await > 0 {
            for (write, done) in jobs.drain(..) {
                match write {
                    Write::Append(bytes) => {
                        // Appends are collected, and are written before any other write, to keep
                        // the order.
                        batch.body.extend_from_slice(&bytes);
                        batch.waiting.push(done);
                    }
                    Write::Replace(name, body) => {
                        batch.flush().await;
                        batch.complete(vec![done], |folder| folder.replace(name, &body)).await;
                    }
                    Write::Remove(name) => {
                        batch.flush().await;
                        batch.complete(vec![done], |folder| folder.remove(name)).await;
                    }
                }
            }
            batch.flush().await;
        }
    }
}

/// In a simulation, waits out the latency of the file operations that this task has performed.
pub async fn settle() {
    scope::current(|scope| scope.host.settle()).await;
}

pub fn closed() -> io::Error {
    io::Error::other("the quorum's folder is closed")
}

/// The appends that will be written as one record and flushed together.
struct Batch {
    folder: Folder,
    failure: Failure,
    pulse: Arc<Pulse>,
    body: Vec<u8>,
    waiting: Vec<Done>,
}

impl Batch {
    async fn flush(&mut self) {
        let body = mem::take(&mut self.body);
        let waiting = mem::take(&mut self.waiting);
        if !waiting.is_empty() {
            self.complete(waiting, |folder| folder.append(&body)).await;
        }
    }

    /// Performs a write and notifies the waiters. Nothing is written after a failure, because a
    /// second flush may report success although the first one lost data.
    async fn complete(
        &mut self,
        waiting: Vec<Done>,
        write: impl FnOnce(&Folder) -> io::Result<()>,
    ) {
        if self.failure.get().is_none() {
            let _at_work = self.pulse.begin_work();
            let written = write(&self.folder);
            settle().await;
            if let Err(error) = written {
                self.failure.get_or_init(|| error.to_string());
            }
        }

        for done in waiting {
            match self.failure.get() {
                Some(why) => done(Err(io::Error::other(why.clone()))),
                None => done(Ok(())),
            }
        }
    }
}

//! The thread that writes the folder, in order and with group commit, while Raft goes on.

use std::io;
use std::iter;
use std::mem;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::{self, JoinHandle};

use tokio::sync::oneshot;

use crate::folder::Folder;

/// The first reason for which the voter has stopped.
pub type Failure = Arc<OnceLock<String>>;
type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

pub enum Write {
    /// More of the log.
    Append(Vec<u8>),
    /// All of the named file.
    Replace(&'static str, Vec<u8>),
}

/// The thread's queue. `None` ends the thread.
#[derive(Clone)]
pub struct Writer(mpsc::Sender<Option<(Write, Done)>>);

/// Dropping it finishes the writes and releases the folder.
pub struct WriterThread(Writer, Option<JoinHandle<()>>);

impl Writer {
    pub fn start(folder: Folder, failure: Failure) -> io::Result<(Self, WriterThread)> {
        let (sender, queue) = mpsc::channel();
        let batch = Batch { folder, failure, body: Vec::new(), waiting: Vec::new() };
        let builder = thread::Builder::new().name("quorum-disk".into());
        let thread = builder.spawn(move || batch.run(&queue))?;
        Ok((Self(sender.clone()), WriterThread(Self(sender), Some(thread))))
    }

    /// Calls `done` when this and every earlier write is durable.
    pub fn submit(&self, write: Write, done: Done) -> io::Result<()> {
        self.0.send(Some((write, done))).map_err(|_| closed())
    }

    /// Ends when this and every earlier write is durable.
    pub async fn write(&self, write: Write) -> io::Result<()> {
        let (sender, written) = oneshot::channel();
        self.submit(write, Box::new(|result| drop(sender.send(result))))?;
        written.await.map_err(|_| closed())?
    }
}

impl Drop for WriterThread {
    fn drop(&mut self) {
        let _ = self.0.0.send(None);
        let _ = self.1.take().map(JoinHandle::join);
    }
}

fn closed() -> io::Error {
    io::Error::other("the quorum's folder is closed")
}

/// The appends that will share a record and a flush.
struct Batch {
    folder: Folder,
    failure: Failure,
    body: Vec<u8>,
    waiting: Vec<Done>,
}

impl Batch {
    fn run(mut self, queue: &mpsc::Receiver<Option<(Write, Done)>>) {
        while let Ok(first) = queue.recv() {
            for job in iter::once(first).chain(queue.try_iter()) {
                match job {
                    Some((Write::Append(bytes), done)) => {
                        self.body.extend_from_slice(&bytes);
                        self.waiting.push(done);
                    }
                    Some((Write::Replace(name, body), done)) => {
                        self.flush();
                        self.complete(vec![done], |folder| folder.replace(name, &body));
                    }
                    None => return self.flush(),
                }
            }
            self.flush();
        }
    }

    fn flush(&mut self) {
        let (body, waiting) = (mem::take(&mut self.body), mem::take(&mut self.waiting));
        if !waiting.is_empty() {
            self.complete(waiting, |folder| folder.append(&body));
        }
    }

    /// Nothing is written after a failure: a second flush may succeed without the lost pages.
    fn complete(&self, waiting: Vec<Done>, write: impl FnOnce(&Folder) -> io::Result<()>) {
        if self.failure.get().is_none()
            && let Err(error) = write(&self.folder)
        {
            self.failure.get_or_init(|| error.to_string());
        }
        for done in waiting {
            done(self.failure.get().map_or(Ok(()), |why| Err(io::Error::other(why.clone()))));
        }
    }
}

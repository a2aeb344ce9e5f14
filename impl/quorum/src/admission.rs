//! Decides when a member may take part in Raft, if its folder is empty or restored from a copy.
//!
//! Such a member may have forgotten votes that it cast and entries that it acknowledged. It stays
//! out of Raft until it has learned the voters' highest term and entry (`joining.rs`). It then acts
//! as if it had voted in that term and acknowledged that entry. Once it has really reached both,
//! the member is "admitted" and may become a candidate.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::sync::Notify;

use crate::folder::{CATCHING_UP, IDS, RESTORED};
use crate::lock::lock;
use crate::log::{LogStore, Position};
use crate::memory::Memory;
use crate::messages::{Doubt, Failed, Mark, Request};
use crate::writer::Write;

pub struct Admission {
    pub log: LogStore,
    pub memory: Memory,
    /// Whether the operator has accepted the loss of most voters, until this member has caught up.
    pub accepts_loss: AtomicBool,
    /// Whether this member has seen a sign that the quorum is not new.
    pub has_history: AtomicBool,
    /// Notified when a running member turns out to be on a restored folder.
    pub doubted: Notify,
    /// The reason why this member must catch up, and its progress. `None` if it has caught up.
    state: Mutex<Option<(Doubt, Stage)>>,
}

enum Stage {
    /// The member is querying the other voters. The text says what it is waiting for.
    Asking(String),
    /// The member is catching up to the highest term in which it may have voted, and to the highest
    /// entry that it may have acknowledged.
    Behind(Position),
}

fn asking(doubt: Doubt) -> (Doubt, Stage) {
    (doubt, Stage::Asking("it waits until all other voters have responded".into()))
}

impl Admission {
    pub fn new(log: LogStore, memory: Memory, accepts_loss: bool) -> Self {
        let state = Mutex::new(memory.doubt().map(asking));
        Self {
            log,
            memory,
            accepts_loss: accepts_loss.into(),
            has_history: false.into(),
            doubted: Notify::new(),
            state,
        }
    }

    pub fn doubt(&self) -> Option<Doubt> {
        lock(&self.state).as_ref().map(|(doubt, _)| *doubt)
    }

    /// Whether the member has caught up on any votes and entries that it may have lost, and so may
    /// become a candidate.
    pub fn is_complete(&self) -> bool {
        self.doubt().is_none()
    }

    /// Describes what the member is waiting for. Returns `None` once it has caught up.
    pub fn awaited(&self) -> Option<String> {
        let held = lock(&self.state);
        let (doubt, stage) = held.as_ref()?;
        let what = match stage {
            Stage::Asking(what) => what,
            Stage::Behind(_) => "it waits for a leader to copy the metadata from",
        };
        let folder = match doubt {
            Doubt::Empty => "an empty",
            Doubt::Restored => "a copied or restored",
        };
        Some(format!("this broker began with {folder} folder; {what}"))
    }

    /// Returns this member's folder id, term and entry count, or `None` until it has caught up.
    pub fn mark(&self) -> Option<Mark> {
        let (own, folder) = (self.log.position(), self.memory.folder());
        self.is_complete().then_some(Mark { folder, term: own.term, entries: own.entries() })
    }

    /// Marks the folder as restored, because another member has seen a later state of it.
    pub fn doubt_folder(&self) -> io::Result<()> {
        if self.is_complete() {
            *lock(&self.state) = Some(asking(Doubt::Restored));
            self.doubted.notify_one();
            let write =
                |name, body| self.log.writer.submit(Write::Replace(name, body), Box::new(drop));
            write(CATCHING_UP, RESTORED.into())?;
            self.memory.renew(Some(Doubt::Restored))?;
            write(IDS, self.memory.to_bytes())?;
        }
        Ok(())
    }

    /// Forgets what the other voters have reported, as a restart would. Fails if this member has
    /// caught up.
    pub fn halt(&self) -> Result<(), Failed> {
        let doubt = self.memory.doubt().ok_or_else(|| Failed::Undone("it has caught up".into()))?;
        *lock(&self.state) =
            Some((doubt, Stage::Asking("it waits for a recovery to finish".into())));
        self.memory.renew(Some(doubt)).map_err(|error| Failed::Unknown(error.to_string()))
    }

    pub fn wait_for(&self, what: String) {
        self.advance(Stage::Asking(what));
    }

    /// Records the highest term in which this member may have voted, and the highest entry that it
    /// may have acknowledged.
    pub fn bound(&self, most: Position) {
        self.advance(Stage::Behind(most));
    }

    fn advance(&self, next: Stage) {
        if let Some((_, stage @ Stage::Asking(_))) = &mut *lock(&self.state) {
            *stage = next;
        }
    }

    pub fn most(&self) -> Option<Position> {
        match *lock(&self.state) {
            Some((_, Stage::Behind(most))) => Some(most),
            _ => None,
        }
    }

    /// Durably records that the member has caught up.
    pub async fn complete(&self) -> io::Result<()> {
        self.memory.end_doubt();
        self.accepts_loss.store(false, Relaxed);
        self.log.writer.write(Write::Replace(IDS, self.memory.to_bytes())).await?;
        self.log.writer.write(Write::Remove(CATCHING_UP)).await?;
        *lock(&self.state) = None;
        Ok(())
    }

    /// Rejects a request that could make this member contradict a vote or an acknowledgement that
    /// it has sent but no longer has on disk.
    pub fn check(&self, request: &Request) -> Result<(), Failed> {
        if self.is_complete() {
            return Ok(());
        }
        let most = self.most();
        let is_safe = match request {
            Request::Append { vote, .. } | Request::Snapshot(vote, _) => {
                most.is_some_and(|most| vote.choice.term >= most.term)
            }
            // The sender only wants this member's term and last entry; see `ask` in `survey.rs`.
            Request::PreVote(candidacy) if candidacy.last.is_none() => true,
            Request::PreVote(candidacy) | Request::Vote(candidacy) => most.is_some_and(|most| {
                candidacy.vote.choice.term > most.term && candidacy.last >= most.last
            }),
            Request::Transfer { .. } => false,
            Request::Propose
            | Request::Heartbeat
            | Request::Ping
            | Request::Describe
            | Request::Change(..)
            | Request::Recover { .. }
            | Request::Halt
            | Request::Fork(_)
            | Request::Begin(..) => true,
        };
        is_safe.then_some(()).ok_or_else(|| Failed::Undone("it has not caught up".into()))
    }
}

//! Decides when a member may take part in Raft, if its folder is empty or restored from a copy.
//!
//! Such a folder is *in doubt*: the member may have forgotten votes that it cast and entries that
//! it acknowledged. It stays out of Raft until it has learned the voters' highest term and entry
//! (`joining.rs`). These two are its *bound*. It then acts as if it had voted in that term and
//! acknowledged that entry. Once it has really reached both, the member is *admitted* and may
//! become a candidate. The file `catching-up` exists until then.
//!
//! A member that starts without its note (`note.rs`), as after a reboot, is *unverified*: its disk
//! may have gone back unnoticed. It obeys the same rules, but needs fewer responses. Following a
//! leader is no shortcut, because the member may have forgotten that it has elected that leader's
//! successor.

use std::io;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use tokio::sync::Notify;

use crate::folder::{CATCHING_UP, IDS, RESTORED};
use crate::folder_ids::Memory;
use crate::lock::lock;
use crate::log::LogStore;
use crate::messages::{Doubt, Failed, Mark, NOBODY, Request};
use crate::position::Position;
use crate::writer::Write;

pub struct Admission {
    pub log: LogStore,
    /// The content of the file `folder-ids`: this folder's id, and what the members have reported.
    pub memory: Memory,
    /// Whether the operator has accepted the loss of most voters, until this member has caught up.
    pub accepts_loss: AtomicBool,
    /// Whether this member has seen a sign that the quorum is not new.
    pub has_history: AtomicBool,
    /// Whether this member began in doubt, and an observer may yet show up (`observers.rs`).
    pub is_listening: AtomicBool,
    /// Notified when a running member turns out to be on a restored folder.
    pub doubted: Notify,
    /// The reason why this member must catch up, and its progress. `None` if it has caught up.
    state: Mutex<Option<(Reason, Stage)>>,
}

/// Why a member must catch up.
#[derive(Clone, Copy)]
enum Reason {
    /// Its folder is empty, or was restored from a copy.
    Doubted(Doubt),
    /// It has no note that could show whether its disk has gone back.
    Unverified,
}

enum Stage {
    /// The member is querying the other voters. The text says what it is waiting for.
    Asking(String),
    /// The member is catching up to the highest term in which it may have voted, and to the highest
    /// entry that it may have acknowledged.
    Behind(Position),
}

/// The state of a member that begins to ask the other voters.
fn asking(reason: Reason) -> (Reason, Stage) {
    (reason, Stage::Asking("it waits until all other voters have responded".into()))
}

impl Admission {
    pub fn new(log: LogStore, memory: Memory, is_verified: bool, accepts_loss: bool) -> Self {
        let reason = match memory.doubt() {
            Some(doubt) => Some(Reason::Doubted(doubt)),
            None if is_verified => None,
            None => Some(Reason::Unverified),
        };
        let state = Mutex::new(reason.map(asking));
        Self {
            is_listening: memory.doubt().is_some().into(),
            log,
            memory,
            accepts_loss: accepts_loss.into(),
            has_history: false.into(),
            doubted: Notify::new(),
            state,
        }
    }

    pub fn doubt(&self) -> Option<Doubt> {
        match *lock(&self.state) {
            Some((Reason::Doubted(doubt), _)) => Some(doubt),
            _ => None,
        }
    }

    pub fn is_unverified(&self) -> bool {
        matches!(*lock(&self.state), Some((Reason::Unverified, _)))
    }

    /// Whether the member has caught up on any votes and entries that it may have lost, and so may
    /// become a candidate.
    pub fn is_admitted(&self) -> bool {
        lock(&self.state).is_none()
    }

    /// Describes what the member is waiting for. Returns `None` once it has caught up.
    pub fn awaited(&self) -> Option<String> {
        let held = lock(&self.state);
        let (reason, stage) = held.as_ref()?;

        let what = match stage {
            Stage::Asking(what) => what,
            Stage::Behind(_) => "it waits for a leader to copy the metadata from",
        };
        let why = match reason {
            Reason::Doubted(Doubt::Empty) => "began with an empty folder",
            Reason::Doubted(Doubt::Restored) => "began with a copied or restored folder",
            Reason::Unverified => {
                "cannot tell whether its disk went back, as after a reboot or in a new container"
            }
        };

        Some(format!("this broker {why}; {what}"))
    }

    /// Returns this member's folder id, term and entry count, unless its folder is in doubt.
    pub fn mark(&self) -> Option<Mark> {
        let position = self.log.position();
        let folder = self.memory.folder();
        if self.doubt().is_some() {
            return None;
        }
        Some(Mark { folder, term: position.term, entries: position.entries() })
    }

    /// Marks the folder as restored, because another member has seen a later state of it. The
    /// folder gets a new id, and the note is erased.
    pub fn doubt_folder(&self) -> io::Result<()> {
        if self.doubt().is_some() {
            return Ok(());
        }
        *lock(&self.state) = Some(asking(Reason::Doubted(Doubt::Restored)));
        self.doubted.notify_one();

        let writer = &self.log.writer;
        writer.submit(Write::Replace(CATCHING_UP, RESTORED.into()), Box::new(drop))?;
        self.memory.renew(Some(Doubt::Restored))?;
        writer.submit(Write::Replace(IDS, self.memory.to_bytes()), Box::new(drop))?;
        lock(&self.log.note).keep_for(None)
    }

    /// Forgets what the other voters have reported, as a restart would. Fails if this member has
    /// caught up.
    pub fn halt(&self) -> Result<(), Failed> {
        let halted = Stage::Asking("it waits for a recovery to finish".into());
        let doubt = self.memory.doubt().ok_or_else(|| Failed::Undone("it has caught up".into()))?;
        *lock(&self.state) = Some((Reason::Doubted(doubt), halted));
        self.memory.renew(Some(doubt)).map_err(|error| Failed::Unknown(error.to_string()))
    }

    /// Records what the member is waiting for, unless it already has a bound.
    pub fn wait_for(&self, what: String) {
        self.advance(Stage::Asking(what));
    }

    /// Records the highest term in which this member may have voted, and the highest entry that it
    /// may have acknowledged.
    pub fn set_bound(&self, bound: Position) {
        self.advance(Stage::Behind(bound));
    }

    /// Drops the bound, so that the member asks the voters again.
    pub fn ask_again(&self) {
        if let Some(state) = &mut *lock(&self.state) {
            let (reason, _) = *state;
            *state = asking(reason);
        }
    }

    /// Moves on to `next`, but only while the member is still asking.
    fn advance(&self, next: Stage) {
        if let Some((_, stage @ Stage::Asking(_))) = &mut *lock(&self.state) {
            *stage = next;
        }
    }

    /// Returns the position that the member is catching up to, once [`Self::set_bound`] has set it.
    pub fn bound(&self) -> Option<Position> {
        match *lock(&self.state) {
            Some((_, Stage::Behind(bound))) => Some(bound),
            _ => None,
        }
    }

    /// Durably records that the member has caught up.
    pub async fn finish_catching_up(&self) -> io::Result<()> {
        if self.is_unverified() {
            // No entry is awaited, so this only waits until the earlier writes are durable.
            self.log.reach(None).await?;
            // Another member may have revealed a restore meanwhile.
            return if self.is_unverified() { self.admit() } else { Ok(()) };
        }

        self.memory.end_doubt();
        self.accepts_loss.store(false, Relaxed);
        self.log.writer.write(Write::Replace(IDS, self.memory.to_bytes())).await?;
        self.log.writer.write(Write::Remove(CATCHING_UP)).await?;
        self.admit()
    }

    fn admit(&self) -> io::Result<()> {
        lock(&self.log.note).keep_for(Some(self.memory.folder()))?;
        *lock(&self.state) = None;
        Ok(())
    }

    /// Rejects a request that could make this member contradict a vote or an acknowledgement that
    /// it has sent but no longer has on disk.
    pub fn check(&self, request: &Request) -> Result<(), Failed> {
        if self.is_admitted() {
            return Ok(());
        }

        // Until the member has learned its bound, this is `None`, and it rejects every request that
        // the bound would decide.
        let bound = self.bound();
        let is_safe = match request {
            // A leader below the bound may have been deposed with this member's forgotten vote. For
            // example, the member helped to elect a leader in term 5, and then lost its disk. If it
            // now followed the old leader of term 4, both leaders could commit entries.
            Request::Append { vote, .. } | Request::Snapshot(vote, _) => {
                bound.is_some_and(|bound| vote.choice.term >= bound.term)
            }
            // A sender with an empty log only wants to learn this member's term and last entry.
            Request::PreVote(candidacy) if candidacy.last.is_none() => true,
            // A vote for an id that no member has only raises the term.
            Request::Vote(candidacy) if candidacy.vote.choice.voted_for == NOBODY => true,
            // This is Raft's rule for granting a vote, applied to the bound. The member may have
            // voted in any term up to the bound's, so the term must be higher. It may have
            // acknowledged any entry up to the bound's, so the candidate must have that entry.
            Request::PreVote(candidacy) | Request::Vote(candidacy) => bound.is_some_and(|bound| {
                candidacy.vote.choice.term > bound.term && candidacy.last >= bound.last
            }),
            // A leadership transfer would make this member a candidate.
            Request::Transfer { .. } => false,
            // The other requests cast no vote, and acknowledge no entry of a leader.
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
        if is_safe { Ok(()) } else { Err(Failed::Undone("it has not caught up".into())) }
    }
}

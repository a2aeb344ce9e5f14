//! When a member with an empty or a restored folder may take part.
//!
//! It may have forgotten votes, and entries that it has acknowledged. Until it knows the most that
//! it can have promised (`joining.rs`), it takes no part. Then it acts as if it had promised
//! exactly that, and it stands only when it has caught up.

use std::io;
use std::sync::Mutex;

use openraft::LogIdOptionExt as _;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use crate::folder::{CATCHING_UP, Folder, IDS, RESTORED};
use crate::lock;
use crate::log::{LogStore, Position};
use crate::memory::{Mark, Memory};
use crate::wire::{Failed, Request};
use crate::writer::Write;

/// Why a folder may lack what its member has promised.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Doubt {
    Empty,
    Restored,
}

impl Doubt {
    pub fn recover(folder: &Folder) -> io::Result<Option<Self>> {
        let mut doubt = None;
        folder.recover(CATCHING_UP, |body| {
            doubt = Some(if body == RESTORED { Self::Restored } else { Self::Empty });
            Ok(())
        })?;
        Ok(doubt)
    }
}

pub struct Admission {
    pub log: LogStore,
    pub memory: Memory,
    /// Told when a running member is found to be on a restored folder.
    pub doubted: Notify,
    /// `None` once it is admitted.
    state: Mutex<Option<(Doubt, Stage)>>,
}

enum Stage {
    /// With what it waits for.
    Asking(String),
    /// The most that it may have promised.
    Behind(Position),
}

fn asking(doubt: Doubt) -> (Doubt, Stage) {
    (doubt, Stage::Asking("it waits until all other voters have responded".into()))
}

impl Admission {
    pub fn new(doubt: Option<Doubt>, log: LogStore, memory: Memory) -> Self {
        Self { log, memory, doubted: Notify::new(), state: Mutex::new(doubt.map(asking)) }
    }

    pub fn doubt(&self) -> Option<Doubt> {
        lock(&self.state).as_ref().map(|it| it.0)
    }

    /// Only then may it stand.
    pub fn is_complete(&self) -> bool {
        self.doubt().is_none()
    }

    /// What it waits for, unless it has caught up.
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

    /// How far it is now, unless its folder is in doubt anyway.
    pub fn mark(&self) -> Option<Mark> {
        let (Position { term, last }, folder) = (self.log.position(), self.memory.folder());
        self.is_complete().then_some(Mark { folder, term, entries: last.next_index() })
    }

    /// Another member knows that it has been further.
    pub fn doubt_folder(&self) -> io::Result<()> {
        if self.is_complete() {
            *lock(&self.state) = Some(asking(Doubt::Restored));
            self.doubted.notify_one();
            let write =
                |name, body| self.log.writer.submit(Write::Replace(name, body), Box::new(drop));
            write(CATCHING_UP, RESTORED.into())?;
            self.memory.renew()?;
            write(IDS, self.memory.to_bytes())?;
        }
        Ok(())
    }

    pub fn wait_for(&self, what: String) {
        self.advance(Stage::Asking(what));
    }

    /// It has promised no more than this.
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

    /// It has caught up.
    pub async fn complete(&self) -> io::Result<()> {
        self.log.writer.write(Write::Remove(CATCHING_UP)).await?;
        *lock(&self.state) = None;
        Ok(())
    }

    /// Refuses a request that could make it break a forgotten promise.
    pub fn check(&self, request: &Request) -> Result<(), Failed> {
        if self.is_complete() {
            return Ok(());
        }
        let most = self.most();
        let is_safe = match request {
            Request::Append { vote, .. } | Request::Snapshot(vote, _) => {
                most.is_some_and(|most| vote.leader_id.term >= most.term)
            }
            // It is never granted; see `joining.rs`.
            Request::PreVote(it) if it.last_log_id.is_none() => true,
            Request::PreVote(it) | Request::Vote(it) => most.is_some_and(|most| {
                it.vote.leader_id.term > most.term && it.last_log_id >= most.last
            }),
            Request::Transfer(_) => false,
            Request::Propose
            | Request::Heartbeat
            | Request::Ping
            | Request::Describe
            | Request::Change(..) => true,
        };
        is_safe.then_some(()).ok_or_else(|| Failed::Undone("it has not caught up".into()))
    }
}

//! Stores the Raft vote and entries: in memory for reads, and as a journal in the file `log`.
//!
//! The journal is a sequence of changes, each a tag and its fields, and startup replays them. A
//! purge rewrites the whole file.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, RangeBounds};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use klog_host::Limit;
use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::{EntryPayload, LogIdOptionExt, LogState, RaftLogReader};
use tokio::sync::{Notify, oneshot};

use crate::election_backoff::ElectionBackoff;
use crate::encoding::{Reader, invalid, put, put_entry, put_ids, put_log_id};
use crate::folder::{CATCHING_UP, Folder, LOG, SNAPSHOT};
use crate::lock::lock;
use crate::machine::Image;
use crate::messages::EntryId;
use crate::note::Note;
use crate::position::Position;
use crate::runtime::{Instant, sleep};
use crate::types::{self, Entry, LogId, Types, Vote};
use crate::writer::{Done, Write, Writer, closed};

// The tags for changes to the log. Each record in the file holds one or more changes.
const IDENTITY: u64 = 0;
const VOTE: u64 = 1;
const ENTRY: u64 = 2;
const TRUNCATE: u64 = 3;
const PURGE: u64 = 4;

#[derive(Default)]
pub struct Log {
    id: u64,
    /// The initial voters, as listed in entry 0 of the Raft log.
    pub voters: BTreeSet<u64>,
    vote: Option<Vote>,
    purged: Option<LogId>,
    entries: VecDeque<Entry>,
}

impl Log {
    /// Creates the log of a member that must catch up.
    pub fn create(folder: &Folder, id: u64, voters: BTreeSet<u64>) -> io::Result<Self> {
        folder.replace(CATCHING_UP, &[])?;
        // Every voter starts with the same entry 0, so no voter has to bootstrap the others.
        let payload = EntryPayload::Membership(types::membership(voters.clone()));
        let entries = [Entry { log_id: types::log_id(0, 0), payload }].into();
        let log = Self { id, voters, entries, ..Self::default() };
        folder.replace(LOG, &log.encode_all())?;
        Ok(log)
    }

    /// Reads the log of member `id`, whose settings name these initial `voters`. Returns `None` if
    /// it must be created.
    pub fn recover(
        folder: &Folder,
        id: u64,
        voters: &BTreeSet<u64>,
        image: Option<&Image>,
        warnings: &mut Vec<String>,
    ) -> io::Result<Option<Self>> {
        let mut log = Self::default();
        let snapshot = image.map(|image| image.last);
        let exists = folder.recover(LOG, warnings, |body| log.replay(Reader(body)))?;

        // `None` makes the caller create a new log. That happens in a new folder, and also if the
        // settings name other initial voters and this member has never voted. The operator can thus
        // correct a mistake in them before the first election.
        let is_corrected = log.id == id && log.voters != *voters && log.vote.is_none();
        if snapshot.is_none() && (!exists || is_corrected) {
            return Ok(None);
        }

        // Entries are purged only once a snapshot covers them. `None` is below every id, so this
        // also catches a purged log without any snapshot.
        if log.purged > snapshot {
            return Err(folder.damage(SNAPSHOT, "missing, or older than the start of the log"));
        }

        // Once the membership has changed, the settings need not name the initial voters any more.
        let is_membership_change = |entry: &Entry| {
            entry.log_id.index > 0 && matches!(entry.payload, EntryPayload::Membership(_))
        };
        let has_changed = image.is_some_and(|image| image.members.is_some())
            || log.entries.iter().any(is_membership_change);
        if log.id != id || (log.voters != *voters && !has_changed) {
            return Err(invalid(format!(
                "{}: it belongs to voter {} of {:?}, not to voter {id} of {voters:?}; set the ids \
                 as they were, and change voters with `klog quorum`",
                folder.path().display(),
                log.id,
                log.voters,
            )));
        }
        Ok(Some(log))
    }

    pub fn position(&self) -> Position {
        let term = self.vote.map_or(0, |vote| vote.leader_id.term);
        Position { term, last: self.last().map(Into::into) }
    }

    fn replay(&mut self, mut changes: Reader) -> io::Result<()> {
        while !changes.0.is_empty() {
            match changes.number()? {
                IDENTITY => {
                    self.id = changes.number()?;
                    self.voters = changes.ids()?;
                }
                VOTE => {
                    let mut vote = Vote::new(changes.number()?, changes.number()?);
                    vote.committed = changes.number()? != 0;
                    self.vote = Some(vote);
                }
                ENTRY => self.push(changes.entry()?)?,
                TRUNCATE => self.truncate(changes.number()?),
                PURGE => self.purge(changes.log_id()?),
                kind => return Err(invalid(format!("a change of the unknown kind {kind}"))),
            }
        }
        Ok(())
    }

    /// Encodes the whole log as a sequence of changes.
    fn encode_all(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, &[IDENTITY, self.id]);
        put_ids(&mut out, &self.voters.iter().copied().collect::<Vec<_>>());
        if let Some(vote) = &self.vote {
            put_vote(&mut out, vote);
        }
        if let Some(purged) = self.purged {
            put(&mut out, &[PURGE]);
            put_log_id(&mut out, purged);
        }
        for entry in &self.entries {
            put(&mut out, &[ENTRY]);
            put_entry(&mut out, entry);
        }
        out
    }

    fn last(&self) -> Option<LogId> {
        self.entries.back().map(|entry| entry.log_id).or(self.purged)
    }

    /// Counts the retained entries before `index`.
    fn count_before(&self, index: u64) -> usize {
        self.entries.partition_point(|entry| entry.log_id.index < index)
    }

    /// Appends an entry, which must leave no gap. openraft lets a log without any begin anywhere.
    fn push(&mut self, entry: Entry) -> io::Result<()> {
        let index = entry.log_id.index;
        let next = self.last().next_index();
        if index != next && self.last().is_some() {
            return Err(invalid(format!("entry {index} is where entry {next} belongs")));
        }
        self.entries.push_back(entry);
        Ok(())
    }

    fn truncate(&mut self, from: u64) {
        self.entries.truncate(self.count_before(from));
    }

    fn purge(&mut self, last: LogId) {
        self.entries.drain(..self.count_before(last.index + 1));
        self.purged = Some(last);
    }
}

fn put_vote(out: &mut Vec<u8>, vote: &Vote) {
    put(out, &[VOTE, vote.leader_id.term, vote.leader_id.voted_for, vote.committed.into()]);
}

/// The log storage for openraft.
#[derive(Clone)]
pub struct LogStore {
    log: Arc<Mutex<Log>>,
    pub note: Arc<Mutex<Note>>,
    pub writer: Writer,
    pub backoff: Arc<ElectionBackoff>,
    /// Notified on each append.
    pub grown: Arc<Notify>,
}

impl LogStore {
    pub fn new(log: Log, note: Note, writer: Writer, backoff: ElectionBackoff) -> Self {
        Self {
            log: Arc::new(Mutex::new(log)),
            note: Arc::new(Mutex::new(note)),
            writer,
            backoff: Arc::new(backoff),
            grown: Arc::default(),
        }
    }

    /// Returns the current term and last entry. They are sure to be durable only once a later write
    /// has completed.
    pub fn position(&self) -> Position {
        lock(&self.log).position()
    }

    /// Waits until the file shows that the log has reached `last`. After a snapshot is installed,
    /// that is what reveals a loss of the snapshot's file.
    pub async fn reach(&self, last: Option<EntryId>) -> io::Result<()> {
        while self.position().last < last {
            sleep(Duration::from_millis(1)).await;
        }
        self.write(Vec::new()).await
    }

    /// Appends changes to the file. Once they are durable, it notes the position that the log has
    /// now, and then calls `done`.
    fn submit(&self, changes: Vec<u8>, done: Done) -> io::Result<()> {
        let note = self.note.clone();
        let position = self.position();
        let noted =
            move |written: io::Result<()>| done(written.and_then(|()| lock(&note).set(position)));
        self.writer.submit(Write::Append(changes), Box::new(noted))
    }

    async fn write(&self, changes: Vec<u8>) -> io::Result<()> {
        let (sender, written) = oneshot::channel();
        self.submit(changes, Box::new(|result| drop(sender.send(result))))?;
        written.await.map_err(|_| closed())?
    }

    pub fn entries_after(&self, last: Option<LogId>) -> Vec<Entry> {
        let log = lock(&self.log);
        log.entries.range(log.count_before(last.next_index())..).cloned().collect()
    }

    /// Returns the approximate size of the retained entries in bytes.
    pub fn size(&self) -> usize {
        lock(&self.log).entries.iter().map(types::size).sum()
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + Send,
    {
        let log = lock(&self.log);
        let start = match range.start_bound() {
            Bound::Included(&index) => index,
            Bound::Excluded(&index) => index + 1,
            Bound::Unbounded => 0,
        };
        let entries = log.entries.range(log.count_before(start)..);
        Ok(entries.take_while(|entry| range.contains(&entry.log_id.index)).cloned().collect())
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        let mut entries = self.try_get_log_entries(start..end).await?;

        // The entry that passes the limit is still included, so there is always at least one.
        let mut bytes = 0;
        entries.retain(|entry| {
            let has_room = !Limit::AppendBytes.is_exceeded_by(bytes);
            bytes += types::size(entry);
            has_room
        });
        Ok(entries)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(lock(&self.log).vote)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = lock(&self.log);
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: log.last() })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let mut change = Vec::new();
        put_vote(&mut change, vote);
        lock(&self.log).vote = Some(*vote);

        let began = Instant::now();
        self.write(change).await?;
        if vote.committed {
            self.backoff.end();
        } else {
            self.backoff.begin(began.elapsed());
        }
        Ok(())
    }

    async fn append<I>(&mut self, entries: I, flushed: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + Send,
        I::IntoIter: Send,
    {
        let mut changes = Vec::new();
        for entry in entries {
            put(&mut changes, &[ENTRY]);
            put_entry(&mut changes, &entry);
            lock(&self.log).push(entry)?;
        }

        self.grown.notify_one();
        self.submit(changes, Box::new(|result| flushed.io_completed(result)))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let mut change = Vec::new();
        put(&mut change, &[TRUNCATE, last.next_index()]);
        lock(&self.log).truncate(last.next_index());
        // An empty write only updates the note to the shorter log, and must come first. If the file
        // were truncated first, a crash could leave it behind the note, and the next start would
        // take the folder for a restored copy.
        self.write(Vec::new()).await?;
        self.write(change).await
    }

    /// Drops the entries up to `last`. It does not wait for the disk, because that would delay a
    /// leader's heartbeats. A purge that is lost in a crash is repeated.
    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        lock(&self.log).purge(last);
        let encoded = lock(&self.log).encode_all();
        self.writer.submit(Write::Replace(LOG, encoded), Box::new(drop))
    }
}

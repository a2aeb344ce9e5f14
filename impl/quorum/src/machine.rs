//! Adapts the caller's state machine to openraft, and stores its snapshot.
//!
//! The snapshot's file holds the id of the last entry, the serialized state, and the membership as
//! JSON.

use std::collections::BTreeSet;
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Mutex};

use futures_util::{Stream, TryStreamExt};
use klog_host::Limit;
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, LogIdOptionExt as _, RaftSnapshotBuilder};

use crate::encoding::{self, Reader, invalid};
use crate::folder::{Folder, SNAPSHOT};
use crate::lock::lock;
use crate::messages::LoggedRoster;
use crate::types::{self, LogId, Members, Snapshot, SnapshotMeta, Types};
use crate::writer::{Failure, Write, Writer};

pub type Raft = openraft::Raft<Types, Machine>;

/// The state that every member applies the committed commands to, in the same order.
pub trait StateMachine: Send + 'static {
    /// Applies the command at `index`, and returns the reply for its proposer.
    fn apply(&mut self, index: u64, command: &[u8]) -> io::Result<Vec<u8>>;
    /// Fails if `apply` would fail now. The leader does not append such a command.
    fn check(&self, command: &[u8]) -> io::Result<()>;
    /// Returns the version of the command format that is in effect. Membership changes need version
    /// 2 or later.
    fn version(&self) -> u32;
    /// Returns the snapshot with which a new history begins at `index`, after most voters were
    /// lost. `commands` follow the applied ones, each with its index. This state does not change.
    fn fork(&self, commands: &[(u64, &[u8])], index: u64) -> io::Result<Vec<u8>>;
    /// Serializes the whole state.
    fn snapshot(&self) -> Vec<u8>;
    /// Replaces the state with a snapshot.
    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()>;
}

/// A snapshot of the state machine, taken after the entry `last`.
#[derive(Clone)]
pub struct Image {
    pub last: LogId,
    state: Arc<[u8]>,
    /// The membership, or `None` if it is still the initial one.
    pub members: Option<Members>,
}

impl Image {
    pub fn recover(folder: &Folder) -> io::Result<Option<Self>> {
        let mut image = None;
        folder.recover(SNAPSHOT, &mut Vec::new(), |body| {
            let mut body = Reader(body);
            let last = body.log_id()?;
            let state = body.bytes()?.into();
            let members: Option<LoggedRoster> =
                if body.0.is_empty() { None } else { serde_json::from_slice(body.bytes()?)? };
            let members = members.map(Members::try_from).transpose()?;
            image = Some(Self { last, state, members });
            Ok(())
        })?;
        Ok(image)
    }
}

#[derive(Clone)]
pub struct Machine {
    state: Arc<Mutex<State>>,
    /// The initial membership, from entry 0 of the Raft log.
    initial: Members,
    writer: Writer,
    failure: Failure,
}

struct State {
    machine: Box<dyn StateMachine>,
    applied: Option<LogId>,
    /// The last membership change that was applied.
    members: Option<Members>,
    image: Option<Image>,
}

impl Machine {
    /// Restores the state machine from the snapshot, if there is one.
    pub fn new(
        mut machine: Box<dyn StateMachine>,
        image: Option<Image>,
        voters: BTreeSet<u64>,
        writer: Writer,
        failure: Failure,
    ) -> io::Result<Self> {
        if let Some(image) = &image {
            machine.restore(&image.state)?;
        }

        let applied = image.as_ref().map(|image| image.last);
        let members = image.as_ref().and_then(|image| image.members.clone());
        Ok(Self {
            state: Arc::new(Mutex::new(State { machine, applied, members, image })),
            initial: Members::new(Some(types::log_id(0, 0)), types::membership(voters)),
            writer,
            failure,
        })
    }

    pub fn version(&self) -> u32 {
        lock(&self.state).machine.version()
    }

    pub fn applied(&self) -> Option<LogId> {
        lock(&self.state).applied
    }

    /// Returns `members`, or the initial membership if `members` is `None` or comes from entry 0.
    pub fn or_initial(&self, members: Option<Members>) -> Members {
        members.and_then(unless_initial).unwrap_or_else(|| self.initial.clone())
    }

    /// Fails if applying the command would fail or panic.
    pub fn check(&self, command: &[u8]) -> io::Result<()> {
        let machine = &lock(&self.state).machine;
        let result = panic::catch_unwind(AssertUnwindSafe(|| machine.check(command)));
        result.unwrap_or_else(|_| {
            Err(io::Error::other("applying it panics, which is a bug to report"))
        })
    }

    pub fn fork(&self, commands: &[(u64, &[u8])], index: u64) -> io::Result<Vec<u8>> {
        lock(&self.state).machine.fork(commands, index)
    }

    /// Calls the state machine. After an error or a panic, the voter stops and never calls it
    /// again. `what` names the call for the error message.
    fn call<T>(
        &self,
        what: impl FnOnce() -> String,
        call: impl FnOnce(&mut dyn StateMachine) -> io::Result<T>,
    ) -> io::Result<T> {
        if let Some(why) = self.failure.get() {
            return Err(io::Error::other(why.clone()));
        }

        let machine = &mut *lock(&self.state).machine;
        let result = panic::catch_unwind(AssertUnwindSafe(|| call(machine)));
        let result = result.unwrap_or_else(|_| Err(io::Error::other("it panicked")));
        result.inspect_err(|error| {
            self.failure.get_or_init(|| format!("the state machine cannot {}: {error}", what()));
        })
    }

    fn snapshot(&self, image: Image) -> Snapshot {
        let meta = SnapshotMeta {
            last_log_id: Some(image.last),
            last_membership: self.or_initial(image.members),
        };
        Snapshot { meta, snapshot: image.state }
    }

    /// Stores a snapshot. The caller must not await anything between taking and storing it, so that
    /// snapshots are written in order.
    async fn store(&self, image: Image) -> io::Result<()> {
        let mut body = Vec::new();
        encoding::put_log_id(&mut body, image.last);
        encoding::put_bytes(&mut body, &image.state);
        encoding::put_json(&mut body, &image.members.as_ref().map(LoggedRoster::from));

        lock(&self.state).image = Some(image);
        self.writer.write(Write::Replace(SNAPSHOT, body)).await
    }
}

/// Returns the membership, unless it is the initial one from entry 0.
fn unless_initial(members: Members) -> Option<Members> {
    (members.log_id().index() > Some(0)).then_some(members)
}

impl RaftSnapshotBuilder<Types> for Machine {
    type SnapshotData = Arc<[u8]>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // The simulator counts how often each limit is reached.
        Limit::SnapshotEntries.count_if(true);
        let last = lock(&self.state).applied.ok_or_else(|| invalid("nothing is applied"))?;
        let state = self.call(|| "take a snapshot".into(), |machine| Ok(machine.snapshot()))?;
        let image = Image { last, state: state.into(), members: lock(&self.state).members.clone() };
        self.store(image.clone()).await?;
        Ok(self.snapshot(image))
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotData = Arc<[u8]>;
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Members)> {
        let State { applied, ref members, .. } = *lock(&self.state);
        let members = match applied {
            Some(_) => self.or_initial(members.clone()),
            None => Members::default(),
        };
        Ok((applied, members))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let index = entry.log_id.index;
            let reply = match &entry.payload {
                EntryPayload::Normal(command) => self.call(
                    || format!("apply command {index}"),
                    |machine| machine.apply(index, &command.0),
                )?,
                EntryPayload::Membership(membership) => {
                    // Entry 0 has the initial membership, which is stored as `None`.
                    lock(&self.state).members =
                        unless_initial(Members::new(Some(entry.log_id), membership.clone()));
                    Vec::new()
                }
                EntryPayload::Blank => Vec::new(),
            };

            lock(&self.state).applied = Some(entry.log_id);

            // Only the leader that proposed the entry has a caller that waits for the reply.
            if let Some(responder) = responder {
                responder.send(reply);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, state: Arc<[u8]>) -> io::Result<()> {
        let last = meta.last_log_id.ok_or_else(|| invalid("a snapshot of no entry"))?;
        self.call(|| "restore the leader's snapshot".into(), |machine| machine.restore(&state))?;

        lock(&self.state).applied = Some(last);
        let members = unless_initial(meta.last_membership.clone());
        lock(&self.state).members.clone_from(&members);
        self.store(Image { last, state, members }).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let image = lock(&self.state).image.clone();
        Ok(image.map(|image| self.snapshot(image)))
    }
}

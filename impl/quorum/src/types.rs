//! The type parameters for openraft, and the encoding of log entries on disk and on the wire.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::sync::Arc;

use openraft::type_config::alias;
use openraft::vote::leader_id_std;
use openraft::{EntryPayload, Membership};
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// Standard Raft, with at most one leader per term.
    pub Types:
        D = Command,
        R = Vec<u8>,
        NodeId = u64,
        Node = Node,
        LeaderId = leader_id_std::LeaderId<u64, u64>,
        AsyncRuntime = crate::runtime::Hosted,
);

pub type Raft = openraft::Raft<Types, crate::machine::Machine>;
pub type Entry = alias::EntryOf<Types>;
pub type LogId = alias::LogIdOf<Types>;
pub type Vote = alias::VoteOf<Types>;
pub type Snapshot = alias::SnapshotOf<Types, Arc<[u8]>>;

/// A membership and its log id. Entry 0 of the Raft log holds the initial membership. It is never
/// replicated: each member builds it from its initial settings.
pub type Members = alias::StoredMembershipOf<Types>;

/// A member's address.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Node {
    /// The member's `host:port`. It is empty in log entry 0, which lists only the voters' ids.
    pub address: String,
    /// Whether the member advertised this address itself. If not, a configured address overrides
    /// it.
    pub has_joined: bool,
}

/// A command's bytes. openraft requires serde, but commands are only encoded by [`put_entry`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Command(pub Arc<[u8]>);

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

const BLANK: u64 = 0;
const COMMAND: u64 = 1;
const FIRST_VOTERS: u64 = 2;
const MEMBERSHIP: u64 = 3;

pub fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(leader_id_std::CommittedLeaderId::new(term), index)
}

pub fn membership(voters: BTreeSet<u64>) -> Membership<u64, Node> {
    Membership::new_with_defaults(vec![voters], [])
}

/// Returns the approximate size of an entry in bytes.
pub fn size(entry: &Entry) -> usize {
    match &entry.payload {
        EntryPayload::Normal(command) => 32 + command.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => 32,
    }
}

pub fn put(out: &mut Vec<u8>, numbers: &[u64]) {
    for number in numbers {
        out.extend_from_slice(&number.to_be_bytes());
    }
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, &[bytes.len() as u64]);
    out.extend_from_slice(bytes);
}

pub fn put_json(out: &mut Vec<u8>, value: &impl Serialize) {
    put_bytes(out, &serde_json::to_vec(value).expect("plain data"));
}

pub fn put_ids(out: &mut Vec<u8>, ids: &[u64]) {
    put(out, &[ids.len() as u64]);
    put(out, ids);
}

pub fn put_log_id(out: &mut Vec<u8>, id: LogId) {
    put(out, &[id.leader_id.term, id.index]);
}

pub fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    put_log_id(out, entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => put(out, &[BLANK]),
        EntryPayload::Normal(command) => {
            put(out, &[COMMAND]);
            put_bytes(out, &command.0);
        }
        EntryPayload::Membership(membership) if entry.log_id.index > 0 => {
            put(out, &[MEMBERSHIP]);
            put_json(out, membership);
        }
        EntryPayload::Membership(membership) => {
            put(out, &[FIRST_VOTERS]);
            put_ids(out, &membership.voter_ids().collect::<Vec<_>>());
        }
    }
}

pub fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Decodes the output of the `put` functions. It holds the unread bytes.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn number(&mut self) -> io::Result<u64> {
        let (number, rest) = self.0.split_first_chunk().ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(u64::from_be_bytes(*number))
    }

    pub fn bytes(&mut self) -> io::Result<&'a [u8]> {
        let length = self.number()? as usize;
        self.0.split_off(..length).ok_or_else(ends_early)
    }

    pub fn ids(&mut self) -> io::Result<BTreeSet<u64>> {
        (0..self.number()?).map(|_| self.number()).collect()
    }

    pub fn log_id(&mut self) -> io::Result<LogId> {
        Ok(log_id(self.number()?, self.number()?))
    }

    pub fn entry(&mut self) -> io::Result<Entry> {
        let log_id = self.log_id()?;
        let payload = match self.number()? {
            BLANK => EntryPayload::Blank,
            COMMAND => EntryPayload::Normal(Command(self.bytes()?.into())),
            MEMBERSHIP => EntryPayload::Membership(serde_json::from_slice(self.bytes()?)?),
            FIRST_VOTERS => EntryPayload::Membership(membership(self.ids()?)),
            kind => return Err(invalid(format!("an entry of the unknown kind {kind}"))),
        };
        Ok(Entry { log_id, payload })
    }
}

fn ends_early() -> io::Error {
    invalid("it ends within a field")
}

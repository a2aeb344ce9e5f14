//! What voters say to each other. On a connection, one side asks and the other answers, in turn.
//!
//! A frame is its length (4 bytes), a message as JSON after its length (8 bytes), and the bytes
//! that go with the message, as they are.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use openraft::raft::{
    AppendEntriesResponse, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
    VoteRequest, VoteResponse,
};
use openraft::type_config::alias::SnapshotMetaOf;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::admission::Doubt;
use crate::members::{Change, Description};
use crate::memory::Mark;
use crate::stream::Stream;
use crate::types::{LogId, Node, Reader, Types, Vote, invalid, put_bytes};

pub const VERSION: u32 = 1;
/// The limit of a frame, and so of a snapshot.
pub const FRAME_BYTES: usize = 256 << 20;
/// The limit of a connection's first frame, and of its answer.
pub const HELLO_BYTES: usize = 4 << 10;
/// A connection on which nothing is asked for this long is closed.
pub const IDLE: Duration = Duration::from_secs(60);

/// The id of this voter's cluster, once it knows that.
#[derive(Clone, Default)]
pub struct ClusterId(pub Arc<OnceLock<String>>);

impl ClusterId {
    /// As it is sent: empty while it is not known.
    pub fn bytes(&self) -> &[u8] {
        self.0.get().map_or(&[], String::as_bytes)
    }

    /// Whether both are known, and differ.
    pub fn excludes(&self, other: &[u8]) -> bool {
        !other.is_empty() && !self.bytes().is_empty() && self.bytes() != other
    }
}

/// The first message. The answer is `Result<(), String>`. With each goes the id of its sender's
/// cluster, if it knows that.
#[derive(Serialize, Deserialize)]
pub struct Hello {
    pub version: u32,
    pub from: u64,
    pub to: u64,
    /// Those of the sender's entry 0.
    pub voters: BTreeSet<u64>,
    /// Whether entry 0 says nothing about the sender: it is not in it, or knows of a later one.
    #[serde(default)]
    pub is_dynamic: bool,
    /// How far the sender's folder is.
    pub mark: Option<Mark>,
    /// What the sender remembers of the receiver's folders.
    #[serde(default)]
    pub remembered: Vec<Mark>,
}

/// What a member says of itself, beside its response to a ping or a pre-vote.
#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    /// The highest version of commands that it applies.
    pub version: u32,
    pub folder: u128,
    pub durable: Option<Mark>,
    pub doubt: Option<Doubt>,
    /// With a pre-vote: the voters by its log.
    pub voters: Option<BTreeMap<u64, Node>>,
}

impl Status {
    /// The first release says nothing.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        if bytes.is_empty() {
            return Some(Self { version: 1, ..Self::default() });
        }
        serde_json::from_slice(bytes).ok()
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("plain data")
    }
}

#[derive(Serialize, Deserialize)]
pub enum Request {
    /// With the entries.
    Append {
        vote: Vote,
        previous: Option<LogId>,
        committed: Option<LogId>,
        /// The last entry that the receiver has acknowledged to this leader.
        acknowledged: Option<LogId>,
    },
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    /// With the state.
    Snapshot(Vote, SnapshotMetaOf<Types>),
    Transfer(TransferLeaderRequest<Types>),
    /// With the command.
    Propose,
    Heartbeat,
    Ping,
    Describe,
    Change(u64, Change),
}

#[derive(Serialize, Deserialize)]
pub enum Response {
    Append(AppendEntriesResponse<Types>),
    Vote(VoteResponse<Types>),
    Snapshot(SnapshotResponse<Types>),
    Transfer(TransferLeaderResponse<Types>),
    /// The index, with the reply.
    Committed(u64),
    Described(Description),
    /// Its entry, or why it was refused.
    Changed(Result<LogId, String>),
    Done,
    Failed(Failed),
}

/// Why a request has no answer.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Failed {
    /// It has had no effect, and will have none.
    #[error("{0}")]
    Undone(String),
    /// It may have an effect.
    #[error("{0}")]
    Unknown(String),
}

/// An answer and its bytes.
pub type Answer = Result<(Response, Vec<u8>), Failed>;

pub async fn send(stream: &mut Stream, message: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
    let mut frame = vec![0; 4];
    put_bytes(&mut frame, &serde_json::to_vec(message)?);
    let length = within(FRAME_BYTES, frame.len() - 4 + bytes.len())?;
    frame[..4].copy_from_slice(&(length as u32).to_be_bytes());
    frame.extend_from_slice(bytes);
    stream.write_all(&frame).await?;
    stream.flush().await
}

pub async fn receive<T: DeserializeOwned>(
    stream: &mut Stream,
    limit: usize,
) -> io::Result<(T, Vec<u8>)> {
    let length = within(limit, stream.read_u32().await? as usize)?;
    // It grows with what arrives, not with what is announced.
    let mut frame = Vec::with_capacity(length.min(HELLO_BYTES));
    if stream.take(length as u64).read_to_end(&mut frame).await? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut reader = Reader(&frame);
    Ok((serde_json::from_slice(reader.bytes()?)?, reader.0.to_vec()))
}

/// Ends when the other side closes the connection, or speaks out of turn.
pub async fn closed(stream: &Stream) {
    poll_fn(|context| stream.socket().poll_readable(context)).await;
}

fn within(limit: usize, length: usize) -> io::Result<usize> {
    if length > limit {
        return Err(invalid(format!("a frame of {length} bytes is above the limit of {limit}")));
    }
    Ok(length)
}

//! The protocol between members. Each connection has one request in flight at a time.
//!
//! A frame has its own length (4 bytes), the length of the message (8 bytes), the message as JSON,
//! and a payload of raw bytes.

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
/// The maximum size of a frame, and therefore of a snapshot.
pub const FRAME_BYTES: usize = 256 << 20;
/// The maximum size of a connection's first frame, and of the response to it.
pub const HELLO_BYTES: usize = 4 << 10;
/// A connection is closed after this long without a request.
pub const IDLE: Duration = Duration::from_secs(60);

/// The id of this voter's cluster, once it is known.
#[derive(Clone, Default)]
pub struct ClusterId(pub Arc<OnceLock<String>>);

impl ClusterId {
    /// Returns the id as sent on the wire, which is empty while it is unknown.
    pub fn bytes(&self) -> &[u8] {
        self.0.get().map_or(&[], String::as_bytes)
    }

    /// Whether both ids are known and differ.
    pub fn excludes(&self, other: &[u8]) -> bool {
        !other.is_empty() && !self.bytes().is_empty() && self.bytes() != other
    }
}

/// The first message on a connection. The response is `Result<(), String>`. The payload of both is
/// the sender's cluster id, if known.
#[derive(Serialize, Deserialize)]
pub struct Hello {
    pub version: u32,
    pub from: u64,
    pub to: u64,
    /// The initial voters, from entry 0 of the sender's Raft log.
    pub voters: BTreeSet<u64>,
    /// Whether the receiver should skip the check that both sides have the same initial voters. It
    /// is set if the sender is not an initial voter, or knows of a membership change.
    #[serde(default)]
    pub is_dynamic: bool,
    /// The sender's folder id, with its current term and entry count.
    pub mark: Option<Mark>,
    /// The term and entry count that the receiver reported earlier, for each of its most recent
    /// folders. They let the receiver detect that its folder was restored from an older copy.
    #[serde(default)]
    pub remembered: Vec<Mark>,
}

/// A member's status, sent as the payload of its response to a ping or a pre-vote.
#[derive(Default, Serialize, Deserialize)]
pub struct Status {
    /// The highest version of the state machine's command format that the member supports.
    pub version: u32,
    pub folder: u128,
    pub durable: Option<Mark>,
    pub doubt: Option<Doubt>,
    /// The voters in the member's log. Sent only in response to a pre-vote.
    pub voters: Option<BTreeMap<u64, Node>>,
}

impl Status {
    /// Decodes a status. An empty payload comes from a release that supports only version 1.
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
    /// The payload is the entries.
    Append {
        vote: Vote,
        previous: Option<LogId>,
        committed: Option<LogId>,
        /// The last entry that the receiver has acknowledged to this leader.
        acknowledged: Option<LogId>,
    },
    PreVote(VoteRequest<Types>),
    Vote(VoteRequest<Types>),
    /// The payload is the serialized state.
    Snapshot(Vote, SnapshotMetaOf<Types>),
    Transfer(TransferLeaderRequest<Types>),
    /// The payload is the command.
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
    /// The command's index. The payload is the state machine's reply.
    Committed(u64),
    Described(Description),
    /// The log id of the membership change, or the reason for rejecting it.
    Changed(Result<LogId, String>),
    Done,
    Failed(Failed),
}

/// The reason why a request failed.
#[derive(Debug, Serialize, Deserialize, thiserror::Error)]
pub enum Failed {
    /// The request had no effect, and never will.
    #[error("{0}")]
    Undone(String),
    /// The request may have taken effect.
    #[error("{0}")]
    Unknown(String),
}

/// A response and its payload.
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
    // The buffer grows with the bytes received, not with the announced length.
    let mut frame = Vec::with_capacity(length.min(HELLO_BYTES));
    if stream.take(length as u64).read_to_end(&mut frame).await? < length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    let mut reader = Reader(&frame);
    Ok((serde_json::from_slice(reader.bytes()?)?, reader.0.to_vec()))
}

/// Completes when the peer closes the connection or sends unexpected data.
pub async fn closed(stream: &Stream) {
    poll_fn(|context| stream.socket().poll_readable(context)).await;
}

fn within(limit: usize, length: usize) -> io::Result<usize> {
    if length > limit {
        return Err(invalid(format!("a frame of {length} bytes is above the limit of {limit}")));
    }
    Ok(length)
}

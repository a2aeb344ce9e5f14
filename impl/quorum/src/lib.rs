//! A replicated log of commands, by openraft. It knows nothing of brokers: commands are bytes.
//!
//! Every call blocks its thread; the runtime that openraft needs stays inside.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// One voter's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// This voter.
    pub id: u64,
    /// Every voter with its `host:port`. The ids are fixed when the quorum is first formed.
    pub voters: BTreeMap<u64, String>,
    /// The `host:port` to listen on.
    pub listen: String,
    /// For its vote, log and snapshot. It is created if it is missing, and locked.
    pub folder: PathBuf,
    /// A follower that has not heard of a leader for between one and two times this stands.
    pub election_timeout: Duration,
}

/// What the committed commands are applied to, in every voter and in the same order.
pub trait StateMachine: Send + 'static {
    /// Applies the command at this index, and returns the reply to whoever proposed it.
    fn apply(&mut self, index: u64, command: &[u8]) -> io::Result<Vec<u8>>;
    /// The whole state.
    fn snapshot(&self) -> Vec<u8>;
    /// Replaces the state with a snapshot.
    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()>;
}

/// A command that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    /// Its place in the log.
    pub index: u64,
    /// What the leader's state machine returned.
    pub reply: Vec<u8>,
}

/// What the leader knows of a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    /// The time since its last heartbeat, or since this leader was elected.
    pub silence: Duration,
    /// Whether nothing listens at its address: the leader's last connection was refused, and no
    /// heartbeat has come since.
    pub is_refused: bool,
}

/// No leader has confirmed it in time. A command may or may not be committed, also later.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Unconfirmed(pub String);

/// A running voter.
#[derive(Debug)]
pub struct Quorum {}

impl Quorum {
    /// Recovers its folder and listens. It does not wait for a leader.
    pub fn start(_config: Config, _machine: Box<dyn StateMachine>) -> io::Result<Self> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Has the leader append a command, at most once. It waits for there to be a leader.
    pub fn propose(&self, _command: Vec<u8>, _timeout: Duration) -> Result<Committed, Unconfirmed> {
        Err(Unconfirmed(String::new()))
    }

    /// Tells the leader that this voter lives. Nothing is logged.
    pub fn heartbeat(&self, _timeout: Duration) -> Result<(), Unconfirmed> {
        Err(Unconfirmed(String::new()))
    }

    /// The leader, as far as this voter knows.
    pub fn leader(&self) -> Option<u64> {
        None
    }

    /// What it has heard of each voter, itself included. `None` unless it leads, and a majority has
    /// confirmed that within the election timeout.
    pub fn heard(&self) -> Option<BTreeMap<u64, Heard>> {
        None
    }

    /// Why it has stopped for good, such as a disk error.
    pub fn failure(&self) -> Option<String> {
        None
    }

    /// Hands the leadership to another voter if it can, and stops.
    pub fn shut_down(&self) {}
}

//! A broker process: it serves Kafka's clients, follows other brokers, and votes in the quorum.
//!
//! ```text
//! clients --> connection --> shard --> fetcher --> other brokers
//!                 |           |  ^
//!                 +-------> quorum --> metadata, in every broker
//! ```
//!
//! This file starts and stops a broker. Read on in this order:
//!
//! | file | job |
//! |---|---|
//! | [`settings`] | what the operator writes |
//! | [`metadata`] | what the quorum replicates: brokers, topics, each partition's controller |
//! | `session.rs` | registration, heartbeats, fencing, ISR proposals |
//! | `connection.rs` | frames in, responses out in order, within bounded memory |
//! | `admin.rs` | requests about topics and the cluster |
//! | `requests.rs` | requests about records, split by partition |
//! | `groups.rs` | requests about groups |
//! | `shard.rs` | the thread that owns some partitions: metadata, timers, group commit |
//! | `hosted.rs` | one of them, with the requests that wait for it |
//! | `ledger.rs` | its idempotent producers (`producers.rs`) and its time index (`times.rs`) |
//! | `coordinator.rs` | its groups, if it belongs to `__consumer_offsets` |
//! | `waiting.rs` | how a connection waits for shards; parked fetches |
//! | `response.rs` | how records get to the socket without a copy |
//! | `fetcher.rs` | a shard's connection to a leader |
//! | [`command`] | `klog serve` and `klog cluster` |

mod admin;
pub mod command;
mod connection;
mod coordinator;
mod fetcher;
mod groups;
mod hosted;
mod ledger;
pub mod metadata;
mod producers;
mod properties;
mod requests;
mod response;
mod session;
pub mod settings;
mod shard;
mod shared;
mod times;
mod waiting;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

use crate::data::layout::{Identity, TopicPartition};
use crate::data::{DataError, LogDirs, Opened, Options, Started};
use crate::disk::{DiskOp, FsDisk};
use crate::log::{LogConfig, LogError};
use crate::types::BrokerEpoch;
use connection::Connections;
use hosted::Hosted;
use metadata::{Command, Metadata, Refusal, Reply};
use settings::Settings;
use shard::{Job, Shard, Storage};
use shared::{Shared, lock};

/// Why a broker cannot start or go on, in one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServerError {
    /// Its settings do not fit its machine, its folders or its cluster.
    #[error("{0}")]
    Refused(String),
    /// A disk failed (D6).
    #[error("{0}")]
    Disk(String),
    /// A thread has panicked.
    #[error("{0}")]
    Bug(String),
}

impl From<DataError> for ServerError {
    fn from(error: DataError) -> Self {
        match error {
            DataError::Log(error) => error.into(),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl From<LogError> for ServerError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Disk(error) if error.op == DiskOp::OpenDirectory => {
                Self::Refused(format!("{error}; check log.dirs"))
            }
            LogError::Disk(error) => Self::disk(&error),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl ServerError {
    fn disk(error: &dyn std::fmt::Display) -> Self {
        Self::Disk(format!("{error}; mend the disk, and start the broker again"))
    }
}

/// Flushes a segment.
pub fn sync_file(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_data()
}

/// A running broker. Its threads end with [`Broker::shut_down`], or with the process.
pub struct Broker {
    shared: Arc<Shared>,
    epoch: BrokerEpoch,
    storage: Arc<Mutex<Storage>>,
    shards: Vec<JoinHandle<Option<Vec<Hosted>>>>,
    connections: Arc<Connections>,
}

impl Broker {
    /// Recovers the logs, registers and serves. It returns once the broker is active, so it waits
    /// for a majority of the voters. `sync` is [`sync_file`], unless a test makes flushes fail.
    pub fn start(
        settings: Settings,
        sync: fn(&Path) -> io::Result<()>,
    ) -> Result<Self, ServerError> {
        let address = settings.listener.to_string();
        let listener = TcpListener::bind(&address).map_err(|error| {
            ServerError::Refused(format!("cannot listen on {address}: {error}; change listeners"))
        })?;
        let opened = open_logs(&settings)?;
        let (shared, inboxes) = Shared::start(settings, sync)?;
        Self::join(shared.clone(), opened, inboxes, listener).inspect_err(|_| shared.end())
    }

    fn join(
        shared: Arc<Shared>,
        (mut dirs, started, identity): (LogDirs, Started, Option<Identity>),
        inboxes: Vec<mpsc::Receiver<Job>>,
        listener: TcpListener,
    ) -> Result<Self, ServerError> {
        started.notes.iter().for_each(|note| shared.say(note));
        dirs.identify(&session::join_cluster(&shared, identity)?)?;
        let mut logs = started.logs;
        drop_deleted(&mut dirs, &mut logs, &shared.metadata())?;
        let epoch = session::register(&shared, started.clean_shutdown)?;

        let storage = Arc::new(Mutex::new(Storage { dirs: Some(dirs), recovered: logs }));
        let (proposals, proposed) = mpsc::channel();
        let mut shards = Vec::new();
        for (number, inbox) in inboxes.into_iter().enumerate() {
            let owner = Shard::open(number, epoch, &shared, &storage, &proposals)?;
            shards.push(shared.spawn("shard", move |_| owner.run(&inbox))?);
        }
        shared.spawn("proposer", move |shared| session::propose(shared, &proposed))?;
        shared.spawn("heartbeat", move |shared| session::keep(shared, epoch))?;
        let connections = Connections::accept(&shared, listener)?;
        session::await_active(&shared, epoch)?;
        Ok(Self { shared, epoch, storage, shards, connections })
    }

    /// The committed metadata, as far as this broker has applied it.
    pub fn metadata(&self) -> Arc<Metadata> {
        self.shared.metadata()
    }

    /// Has the quorum commit a command. After REQUEST_TIMED_OUT it may still do so.
    pub fn propose(&self, command: Command) -> Result<Reply, Refusal> {
        self.shared.propose(command)
    }

    /// Why the broker cannot go on. The process must then end, as in a crash.
    pub fn failure(&self) -> Option<ServerError> {
        self.shared.failure()
    }

    /// A controlled shutdown (B5, D3): gives up its leaderships, flushes, and writes the marker of
    /// a clean shutdown. Without the quorum's consent it flushes, but writes no marker.
    pub fn shut_down(self) -> Result<(), ServerError> {
        let Self { shared, epoch, storage, shards, connections } = self;
        shared.is_leaving.store(true, Ordering::SeqCst);
        let has_resigned = session::resign(&shared, epoch);
        (0..shards.len()).for_each(|shard| shared.send(shard, Job::Stop));
        let ended = shards.into_iter().filter_map(|shard| shard.join().ok().flatten());
        let mut hosted: Vec<Hosted> = ended.flatten().collect();
        let mut logs: Vec<_> = hosted.iter_mut().map(Hosted::for_checkpoint).collect();
        let dirs = lock(&storage).dirs.take();
        let closed = match (shared.failure(), dirs) {
            (Some(failure), _) => Err(failure),
            (None, Some(dirs)) if has_resigned => {
                let closed = dirs.shut_down(&mut logs, epoch);
                closed
                    .map(|()| shared.witness.iter().for_each(|it| it.stopped()))
                    .map_err(Into::into)
            }
            (None, _) => {
                shared.say("no quorum has confirmed the shutdown, so the next start is unclean");
                logs.iter_mut().try_for_each(|it| it.0.flush().map(drop)).map_err(Into::into)
            }
        };
        drop(hosted);
        if has_resigned {
            session::leave(&shared, epoch);
        }
        shared.end();
        connections.close();
        closed
    }
}

/// Also returns whose the folders are, unless they are new.
fn open_logs(settings: &Settings) -> Result<(LogDirs, Started, Option<Identity>), ServerError> {
    let mut identity = None;
    for path in &settings.log_dirs {
        if path.join("__cluster_metadata-0").exists() {
            let path = path.display();
            let why =
                format!("{path} is a folder of Kafka's, which klog does not serve; name another");
            return Err(ServerError::Refused(why));
        }
        if identity.is_none() && path.is_dir() {
            let own = Identity::read(&FsDisk::existing(path))?;
            identity = own.map(|own| Identity { node_id: settings.node_id.0, ..own });
        }
    }
    let log = LogConfig::default();
    let options =
        Options { identity: identity.clone(), log, accept_loss: false, accept_power_loss: true };
    let (dirs, started) = LogDirs::open(&settings.log_dirs, &options)?;
    Ok((dirs, started, identity))
}

/// Removes the logs of topics that were deleted meanwhile. A log that this cluster never had is
/// somebody's data, and stops the start.
fn drop_deleted(
    dirs: &mut LogDirs,
    logs: &mut BTreeMap<TopicPartition, Opened>,
    metadata: &Metadata,
) -> Result<(), ServerError> {
    let mut deleted = Vec::new();
    for (partition, Opened { log, topic_id, .. }) in &*logs {
        match *topic_id {
            Some(id) if metadata.topic(id).is_some_and(|topic| *topic.name == partition.0) => {}
            Some(id) if metadata.has_deleted(id) => deleted.push(partition.clone()),
            // A crash came while it was being created.
            None if log.leo().0 == 0 => deleted.push(partition.clone()),
            _ => {
                let path = log.disk().root().display();
                let remedy = "check metadata.log.dir and the voters, or move it elsewhere";
                let why = format!("{path} is of no topic of this cluster; {remedy}");
                return Err(ServerError::Refused(why));
            }
        }
    }
    logs.retain(|partition, _| !deleted.contains(partition));
    if deleted.is_empty() { Ok(()) } else { Ok(dirs.remove(&deleted)?) }
}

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
//! | `adoption.rs` | the first start on Kafka's folders |
//! | `ports.rs`, `login.rs` | who is let in |
//! | `connection.rs` | frames in, responses out in order, within bounded memory |
//! | `admin.rs` | requests about topics and the cluster |
//! | `requests.rs` | requests about records, split by partition |
//! | `groups.rs` | requests about groups |
//! | `shard.rs` | the thread that owns some partitions: metadata, timers, group commit |
//! | `hosted.rs` | one of them, with the requests that wait for it |
//! | `retention.rs` | what goes from its log, by its time index (`times.rs`) and `cleaner.rs` |
//! | `coordinator.rs` | its groups, if it belongs to `__consumer_offsets` |
//! | `waiting.rs` | how a connection waits for shards; parked fetches |
//! | `response.rs` | how records get to the socket without a copy |
//! | `fetcher.rs` | a shard's connection to a leader |
//! | `metrics.rs`, `journal.rs` | what the operator sees |
//! | [`command`] | `klog serve` and `klog cluster` |

mod admin;
mod adoption;
mod cleaner;
pub mod command;
mod connection;
mod coordinator;
mod fetcher;
mod frames;
mod groups;
mod hosted;
mod journal;
mod login;
pub mod metadata;
mod metrics;
mod ports;
mod requests;
mod response;
mod retention;
mod session;
pub mod settings;
mod shard;
mod shared;
pub(crate) mod steps;
mod threads;
mod times;
mod waiting;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, mpsc};
use std::thread::JoinHandle;

use serde_json::json;

use crate::data::layout::{Identity, TopicPartition};
use crate::data::{DataError, LogDirs, Opened, Options, Started};
use crate::disk::{DiskOp, FsDisk};
use crate::log::{LogConfig, LogError};
use crate::types::BrokerEpoch;
use hosted::Hosted;
use metadata::{Command, Metadata, Refusal, Reply};
use ports::{Bound, Ports};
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
    ports: Arc<Ports>,
}

impl Broker {
    /// Recovers the logs, registers and serves. It returns once the broker is active, so it waits
    /// for a majority of the voters. `sync` is [`sync_file`], unless a test makes flushes fail.
    pub fn start(
        settings: Settings,
        sync: fn(&Path) -> io::Result<()>,
    ) -> Result<Self, ServerError> {
        let bound = Bound::bind(&settings).map_err(ServerError::Refused)?;
        let opened = open_logs(&settings)?;
        // Kafka does not start beside the quorum's folder, so a refusal comes before that is made.
        if let Some(path) =
            adoption::metadata_log(&settings).filter(|_| !settings.quorum_dir.exists())
        {
            adoption::read(&settings, (&path, ""), &opened.1.logs)?;
        }
        let (shared, inboxes) = Shared::start(settings, sync)?;
        Self::join(shared.clone(), opened, inboxes, bound).inspect_err(|_| shared.end())
    }

    fn join(
        shared: Arc<Shared>,
        (mut dirs, started, identity): (LogDirs, Started, Option<Identity>),
        inboxes: Vec<mpsc::Receiver<Job>>,
        bound: Bound,
    ) -> Result<Self, ServerError> {
        started.notes.iter().for_each(|note| shared.warn("recovery", json!({}), note));
        let (mut logs, kafkas) = (started.logs, adoption::metadata_log(&shared.settings));
        let identity = session::join_cluster(&shared, identity, kafkas.is_some())?;
        if let Some(path) =
            kafkas.filter(|_| shared.metadata().legacy().cluster_id != identity.cluster_id)
        {
            let (legacy, left_out) =
                adoption::read(&shared.settings, (&path, &identity.cluster_id), &logs)?;
            for what in left_out {
                shared.warn("not-adopted", json!({}), &format!("leaves out {what}"));
            }
            let count = legacy.topics.len();
            session::insist(&shared, &Command::Adopt(legacy))?.map_err(|why| {
                let quorum = shared.settings.quorum_dir.display();
                let remedy = format!("remove {quorum}, and give the rest to a new cluster");
                ServerError::Refused(format!("{}: {why}; {remedy}", path.display()))
            })?;
            shared.info(
                "adopted",
                json!({"topics": count}),
                &format!("has taken over {count} topics of Kafka's"),
            );
        }
        dirs.identify(&identity)?;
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
        let ports = bound.serve(&shared)?;
        session::await_active(&shared, epoch)?;
        Ok(Self { shared, epoch, storage, shards, ports })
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
        let Self { shared, epoch, storage, shards, ports } = self;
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
                let message = "no quorum has confirmed the shutdown, so the next start is unclean";
                shared.warn("unclean-shutdown", json!({}), message);
                logs.iter_mut().try_for_each(|it| it.0.flush().map(drop)).map_err(Into::into)
            }
        };
        drop(hosted);
        if has_resigned {
            session::leave(&shared, epoch);
        }
        shared.end();
        ports.close();
        closed
    }
}

/// Also returns whose the folders are, unless they are new.
fn open_logs(settings: &Settings) -> Result<(LogDirs, Started, Option<Identity>), ServerError> {
    let mut identity = None;
    for path in &settings.log_dirs {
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

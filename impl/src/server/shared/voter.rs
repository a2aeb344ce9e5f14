//! Starts this broker's member of the quorum, and applies the committed commands to the metadata.
//!
//! The *quorum* is the Raft group that replicates the cluster's metadata, as in KRaft.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klog_host::{Files, Host};
use klog_quorum::{Config, Quorum, StateMachine};
use tokio::sync::watch;

use crate::process_log::Recorder;
use crate::security::ClientAuth;
use crate::server::error::ServerError;
use crate::server::metadata::{
    CommandV2, CommandV3, LATEST_VERSION, Metadata, Reply, Versioned as _,
};
use crate::server::settings::Settings;
use crate::storage::data::layout::QUORUM_DIRECTORY;
use crate::storage::disk::is_failure_of_disk;

/// The first command of the history that begins after most voters were lost or restored.
const OPENING: CommandV3 = CommandV3::DistrustHistory;

/// The file in a data folder that says how far this broker's metadata has come.
const BOOKMARK_FILE: &str = ".klog_bookmark";

/// Points the settings at the quorum's folder, wherever in `log.dirs` it is. With a second folder,
/// a later change of the settings could bring back old metadata.
pub fn find_folder(settings: &mut Settings, files: &dyn Files) -> Result<(), String> {
    let has_metadata_dir = settings.wording.given.contains_key("metadata.log.dir");

    let folders = settings.log_dirs.iter().map(|folder| folder.join(QUORUM_DIRECTORY));
    let mut folders =
        folders.chain([settings.quorum_dir.clone()]).filter(|folder| files.exists(folder));
    let Some(found) = folders.next() else { return Ok(()) };

    // Two paths may lead to the same folder.
    let shown = found.display();
    let is_another = |other: &PathBuf| files.canonical(other).ok() != files.canonical(&found).ok();
    if let Some(other) = folders.find(is_another) {
        return Err(format!(
            "{shown} and {} both hold metadata; keep the one that this broker used last, and move \
             the other elsewhere",
            other.display()
        ));
    }

    if has_metadata_dir && !files.exists(&settings.quorum_dir) {
        let note = format!(
            "the metadata stays in {shown}; to use metadata.log.dir, stop this broker and move it"
        );
        settings.wording.notes.push(note);
    }
    settings.quorum_dir = found;
    Ok(())
}

/// Starts the member on `host`.
pub async fn start(
    config: Config,
    host: Arc<dyn Host>,
    published: &Arc<Published>,
    recorder: Option<Arc<Recorder>>,
) -> Result<Quorum, ServerError> {
    let machine = Box::new(Applier { published: published.clone(), recorder });
    Quorum::start(config, machine, host).await.map_err(|error| match error.kind() {
        ErrorKind::OutOfMemory => ServerError::Exhausted(error.to_string()),
        _ if is_failure_of_disk(&error) => ServerError::disk(&error),
        _ => ServerError::Refused(error.to_string()),
    })
}

/// Returns the settings of this broker's member. `cluster` is the cluster id in the data folders,
/// if they have one.
pub fn config(settings: &Settings, cluster: Option<String>) -> Result<Config, String> {
    let has_tls = settings.controller_listener.protocol.has_tls;
    let tls = if has_tls { Some(quorum_tls(settings)?) } else { None };
    let voters = settings.voters.iter().map(|(id, address)| (id.0 as u64, address.to_string()));

    // The bookmark is of most use on another disk than the metadata.
    let apart = settings.log_dirs.iter().find(|folder| !settings.quorum_dir.starts_with(folder));
    let bookmark = apart.or(settings.log_dirs.first()).map(|folder| folder.join(BOOKMARK_FILE));

    Ok(Config {
        id: settings.node_id.0 as u64,
        voters: voters.collect(),
        cluster,
        version: LATEST_VERSION,
        listen: settings.controller_listener.bound.to_string(),
        address: settings.quorum_address().to_string(),
        folder: settings.quorum_dir.clone(),
        bookmark,
        election_timeout: settings.election_timeout,
        is_strict: settings.is_quorum_strict,
        tls,
    })
}

fn quorum_tls(settings: &Settings) -> Result<klog_quorum::Tls, String> {
    let (credentials, _) = settings.security_of(&settings.controller_listener);
    let server = credentials.server(ClientAuth::Required)?;
    credentials.check_own(&settings.quorum_address().host)?;

    // If clients get their certificates from a CA that the quorum trusts, the CA alone does not
    // tell a member from a client. The certificate must then also be valid for a member's host.
    let mut hosts = None;
    for listener in settings.client_listeners() {
        let (client_credentials, auth) = settings.security_of(listener);
        if auth != ClientAuth::None && credentials.shares_a_ca_with(client_credentials)? {
            hosts = Some(credentials.host_verifier()? as _);
        }
    }

    Ok(klog_quorum::Tls { server, client: credentials.client()?, hosts })
}

/// The committed metadata.
pub struct Published {
    pub metadata: watch::Sender<Arc<Metadata>>,
    /// Whether the quorum has committed metadata that this release cannot read.
    pub is_too_new: AtomicBool,
    notify_shards: Box<dyn Fn() + Send + Sync>,
}

impl Published {
    pub fn new(notify_shards: impl Fn() + Send + Sync + 'static) -> Self {
        Self {
            metadata: watch::Sender::default(),
            is_too_new: AtomicBool::new(false),
            notify_shards: Box::new(notify_shards),
        }
    }

    /// Passes on the result of decoding committed metadata, and notes a failure in `is_too_new`.
    fn note_if_unreadable<T>(&self, read: io::Result<T>) -> io::Result<T> {
        read.inspect_err(|_| self.is_too_new.store(true, Ordering::SeqCst))
    }

    /// Changes the metadata. Shards are notified under the lock, so they see the change before any
    /// request that relies on it.
    fn change(&self, change: impl FnOnce(&mut Metadata)) {
        self.metadata.send_modify(|metadata| {
            change(Arc::make_mut(metadata));
            (self.notify_shards)();
        });
    }
}

/// The quorum's state machine.
struct Applier {
    published: Arc<Published>,
    recorder: Option<Arc<Recorder>>,
}

impl Applier {
    /// Returns a copy of the metadata, whose changes no other task sees.
    fn draft(&self) -> Metadata {
        Metadata::clone(&self.published.metadata.borrow())
    }
}

impl StateMachine for Applier {
    fn apply(&mut self, index: u64, command: &[u8]) -> io::Result<Vec<u8>> {
        let recorder = self.recorder.as_deref();
        // The closure overwrites this value. An outer error means that this release cannot decode
        // the command, and stops the voter. An inner one is an ordinary refusal, and goes to the
        // proposer.
        let mut applied = Ok(Ok(Reply::Done));
        self.published.change(|metadata| applied = metadata.apply_entry(index, command, recorder));

        let reply = self.published.note_if_unreadable(applied)?;
        Ok(serde_json::to_vec(&reply)?)
    }

    fn check(&self, command: &[u8]) -> io::Result<()> {
        let mut draft = self.draft();
        draft.apply_entry(draft.index + 1, command, None).map(drop)
    }

    fn version(&self) -> u32 {
        self.published.metadata.borrow().version()
    }

    /// Returns the snapshot with which a new history begins at `index`, after most voters were
    /// lost. It includes `commands`, which follow the applied ones. The published metadata does not
    /// change.
    fn fork(&self, commands: &[(u64, &[u8])], index: u64) -> io::Result<Vec<u8>> {
        let mut draft = self.draft();
        let recorder = self.recorder.as_deref();
        for &(index, command) in commands {
            // A command that is refused changes nothing, as on every other broker.
            draft.apply_entry(index, command, recorder)?.ok();
        }

        // The opening command fences every broker, and lets the replicas' logs decide each leader.
        // It needs metadata version 3. The two commands before it raise the version that far, and
        // have no effect if it is there already. The three get the indexes that end at `index`.
        let opening =
            [CommandV2::Begin.to_entry(), CommandV3::Begin.to_entry(), OPENING.to_entry()];
        for (index, command) in (index - 2..).zip(opening) {
            draft.apply_entry(index, &command, recorder)?.map_err(io::Error::other)?;
        }
        Ok(draft.to_snapshot())
    }

    fn snapshot(&self) -> Vec<u8> {
        let metadata = self.published.metadata.borrow().clone();
        metadata.to_snapshot()
    }

    fn restore(&mut self, snapshot: &[u8]) -> io::Result<()> {
        let restored = self.published.note_if_unreadable(Metadata::from_snapshot(snapshot))?;
        self.published.change(|metadata| *metadata = restored);
        Ok(())
    }
}

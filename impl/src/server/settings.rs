//! A broker's settings, under Kafka's names.
//!
//! `settings/sources.rs` reads them, and `settings/table.rs` says what each name means.

mod listeners;
mod sources;
mod table;
mod topic;
mod values;

pub use listeners::{Endpoint, Listener};
pub(crate) use sources::Sources;
pub(crate) use table::{TopicSetting, is_ignored};
pub use topic::{Cleanup, PER_MILLION, TopicConfig};
pub(crate) use topic::{Intake, Values, checked, resolve};
pub(crate) use values::{Kind, complaint};

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use klog_host::Limit;

use crate::security::scram::Mechanism;
use crate::security::{ClientAuth, Credentials};
use crate::storage::data::layout::QUORUM_DIRECTORY;
use crate::types::BrokerId;
use crate::{groups, properties};
use listeners::Written;
use sources::Wording;

/// The settings of one broker. See docs/settings.md for their names.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
#[expect(clippy::struct_excessive_bools, reason = "independent settings")]
pub struct Settings {
    pub node_id: BrokerId,
    /// The client listeners. The first is also the inter-broker listener.
    pub listeners: Vec<Listener>,
    pub controller_listener: Listener,
    pub voters: BTreeMap<BrokerId, Endpoint>,
    pub log_dirs: Vec<PathBuf>,
    /// The numbers of the data folders that the operator has given up.
    pub(crate) lost_folders: BTreeSet<u32>,
    pub quorum_dir: PathBuf,
    /// Whether a voter that cannot verify its disk waits for a majority of the *other* voters.
    pub(crate) is_quorum_strict: bool,
    /// The folder for the process log, which records the broker's steps for checking against the
    /// model. `None` turns that log off.
    pub process_logs: Option<PathBuf>,
    /// The defaults for topics.
    pub topic: TopicConfig,
    /// The topic defaults that were set explicitly, by their topic-level names.
    defaults: Values,
    pub(crate) rack: Option<String>,
    pub(crate) deletes_topics: bool,
    /// `offset.metadata.max.bytes`.
    pub(crate) max_note_bytes: usize,
    pub partitions: i32,
    pub replication_factor: i16,
    pub auto_create_topics: bool,
    pub retention_interval: Duration,
    pub shards: usize,
    pub lag_max: Duration,
    pub fetch_wait: Duration,
    pub fetch_backoff: Duration,
    pub fetch_timeout: Duration,
    pub fetch_max_bytes: u32,
    pub checkpoint_interval: Duration,
    pub session_timeout: Duration,
    pub heartbeat_interval: Duration,
    pub election_timeout: Duration,
    pub max_connections: usize,
    pub max_idle: Duration,
    pub max_request_bytes: u32,
    /// The limit on the record bytes in a fetch response. The first batch may exceed it.
    pub response_max_bytes: usize,
    pub max_queued_bytes: usize,
    pub offsets_partitions: i32,
    /// `offsets.topic.replication.factor`. Its default is lowered in a smaller cluster.
    pub offsets_replication_factor: i16,
    pub offsets_segment_bytes: u32,
    pub(crate) groups: groups::Config,
    pub cleaner_backoff: Duration,
    pub cleaner_map_bytes: usize,
    /// Whether each partition's leadership moves back to its preferred replica automatically.
    pub rebalances: bool,
    pub rebalance_interval: Duration,
    credentials: Credentials,
    client_auth: ClientAuth,
    of_listeners: BTreeMap<String, (Credentials, Option<ClientAuth>)>,
    pub(crate) wording: Wording,
    pub(crate) mechanisms: Vec<Mechanism>,
    pub users_file: Option<PathBuf>,
    pub metrics_listener: Option<Endpoint>,
    pub(crate) log: LogStyle,
    /// Speeds up the wall clock for tests: the factor, and the start time in ms since 1970.
    pub fast_clock: Option<(i64, i64)>,
}

/// The format and the verbosity of the broker's log messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogStyle {
    pub is_json: bool,
    pub has_partitions: bool,
}

/// The errors in a broker's settings, one line for each setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct SettingsError(pub Vec<String>);

impl SettingsError {
    /// Replaces the file and line in each error with `--set`, for settings from the command line.
    pub(super) fn without_lines(self) -> Self {
        let bare = |line: &String| Some(format!("--set {}", line.split_once(": ")?.1));
        Self(self.0.iter().filter_map(bare).collect())
    }
}

const WEEK_MS: u64 = 7 * 24 * 3_600_000;

const QUEUED_BYTES: u64 = 256 << 20;

/// Settings before they are checked against each other.
struct Draft {
    settings: Settings,
    listeners: Written,
    metadata_dir: Option<PathBuf>,
    is_observer: bool,
    bootstrap: Vec<Endpoint>,
}

impl Settings {
    /// Returns the broker's wall-clock time when the system's is `real`.
    pub(crate) fn wall_ms(&self, real: i64) -> i64 {
        self.fast_clock.map_or(real, |(factor, from)| from + (real - from) * factor)
    }

    /// Returns the address at which other brokers reach this broker's quorum port. A wildcard host
    /// is replaced by the host of the inter-broker listener.
    pub(super) fn quorum_address(&self) -> Endpoint {
        let mut own =
            self.voters.get(&self.node_id).unwrap_or(&self.controller_listener.advertised).clone();
        if own.is_wildcard() {
            own.host.clone_from(&self.listeners[0].advertised.host);
        }
        own
    }

    /// Reads a file of Java properties, such as Kafka's `server.properties`.
    pub fn read(file: &Path) -> Result<Self, SettingsError> {
        let text = properties::read(file).map_err(|why| SettingsError(vec![why]))?;
        Self::parse(&file.display().to_string(), &text)
    }

    /// Parses the text of a properties file. `source` names it in errors.
    pub fn parse(source: &str, text: &str) -> Result<Self, SettingsError> {
        Sources::of_file(source, text).settings()
    }

    /// Returns this broker's topic defaults, including a caller's changes to [`Self::topic`].
    pub(crate) fn defaults(&self) -> Values {
        let written = resolve(&[&self.defaults]).0.values();
        let changed = self.topic.values().into_iter().filter(|it| written[&it.0] != it.1);
        self.defaults.clone().into_iter().chain(changed).collect()
    }

    /// Returns the replication factor of `__consumer_offsets`, given how many brokers have
    /// registered. Only the default is lowered to the size of the cluster.
    pub(crate) fn offsets_replicas(&self, registered: usize) -> i16 {
        if self.wording.given.contains_key("offsets.topic.replication.factor") {
            return self.offsets_replication_factor;
        }
        let brokers = registered.max(self.voters.len());
        self.offsets_replication_factor.min(brokers.try_into().unwrap_or(i16::MAX))
    }

    /// Returns the listeners that clients are expected to use. The inter-broker listener is assumed
    /// to have no clients if there are other listeners and per-listener settings are in use.
    pub(crate) fn client_listeners(&self) -> &[Listener] {
        &self.listeners[usize::from(self.listeners.len() > 1 && !self.of_listeners.is_empty())..]
    }

    /// Returns a listener's credentials, and whether it asks for a client certificate.
    pub(crate) fn security_of(&self, listener: &Listener) -> (&Credentials, ClientAuth) {
        let (own, protocol) = (self.of_listeners.get(&listener.name), listener.protocol);
        // As in Kafka, a SASL listener uses only its own `ssl.client.auth`, not the broker's.
        let auth = own.and_then(|it| it.1).or((!protocol.has_sasl).then_some(self.client_auth));
        let auth = auth.filter(|_| protocol.has_tls).unwrap_or_default();
        (own.map_or(&self.credentials, |it| &it.0), auth)
    }
}

const GROUPS: groups::Config = groups::Config {
    initial_delay_ms: 3000,
    min_session_ms: 6000,
    max_session_ms: 1_800_000,
    retention_ms: WEEK_MS as i64,
    sweep_ms: 600_000,
};

impl Default for Draft {
    /// Kafka's defaults, except for the threads, the quorum's timeout, the limits on clients, and
    /// the partitions and segments of `__consumer_offsets`.
    fn default() -> Self {
        let ms = Duration::from_millis;
        let settings = Settings {
            node_id: BrokerId(0),
            listeners: Vec::new(),
            controller_listener: Listener::default(),
            voters: BTreeMap::new(),
            log_dirs: Vec::new(),
            lost_folders: BTreeSet::new(),
            quorum_dir: PathBuf::new(),
            is_quorum_strict: false,
            process_logs: None,
            topic: TopicConfig::default(),
            defaults: Values::new(),
            rack: None,
            deletes_topics: true,
            max_note_bytes: 4096,
            partitions: 1,
            replication_factor: 1,
            auto_create_topics: true,
            retention_interval: ms(300_000),
            shards: std::thread::available_parallelism().map_or(1, |n| (n.get() / 2).clamp(1, 8)),
            lag_max: ms(30_000),
            fetch_wait: ms(500),
            fetch_backoff: ms(1000),
            fetch_timeout: ms(30_000),
            fetch_max_bytes: 1 << 20,
            checkpoint_interval: ms(5000),
            session_timeout: ms(9000),
            heartbeat_interval: ms(2000),
            election_timeout: ms(500),
            max_connections: 4096,
            max_idle: ms(600_000),
            max_request_bytes: 100 << 20,
            response_max_bytes: 4 << 20,
            max_queued_bytes: QUEUED_BYTES as usize,
            offsets_partitions: 12,
            offsets_replication_factor: 3,
            groups: GROUPS,
            offsets_segment_bytes: 16 << 20,
            cleaner_backoff: ms(15_000),
            cleaner_map_bytes: Limit::CleanerMapBytes.value(),
            rebalances: true,
            rebalance_interval: ms(300_000),
            credentials: Credentials::default(),
            client_auth: ClientAuth::None,
            mechanisms: Mechanism::ALL.into(),
            of_listeners: BTreeMap::new(),
            wording: Wording::default(),
            users_file: None,
            metrics_listener: None,
            log: LogStyle { is_json: false, has_partitions: true },
            fast_clock: None,
        };
        Self {
            settings,
            listeners: Written::default(),
            metadata_dir: None,
            is_observer: false,
            bootstrap: Vec::new(),
        }
    }
}

const NEEDS_IDS: &str = "klog needs voter ids; add controller.quorum.voters=ID@HOST:PORT,...";

impl Draft {
    /// Fills in the derived settings, and returns the settings that conflict with others.
    fn finish(&mut self) -> Vec<(&'static str, String)> {
        let Self { settings: it, listeners, metadata_dir, .. } = self;
        (it.listeners, it.controller_listener) = match listeners.resolve() {
            Ok(resolved) => resolved,
            Err(misfit) => return vec![misfit],
        };
        // Accept Kafka's sample `server.properties`, which lists no voters. If this broker is the
        // quorum's only bootstrap server, as in that file, make it the only voter.
        if it.voters.is_empty() {
            let Listener { bound, advertised, .. } = &it.controller_listener;
            let is_own = |at: &Endpoint| {
                let hosts = [&*it.listeners[0].advertised.host, "localhost", "127.0.0.1", "::1"];
                at == bound
                    || at == advertised
                    || at.port == bound.port && bound.is_wildcard() && hosts.contains(&&*at.host)
            };
            match &self.bootstrap[..] {
                [only] if is_own(only) => it.voters.insert(it.node_id, only.clone()),
                _ => return vec![("controller.quorum.bootstrap.servers", NEEDS_IDS.to_owned())],
            };
        }
        it.topic = resolve(&[&it.defaults]).0;
        it.max_queued_bytes = it.max_queued_bytes.max(2 * it.max_request_bytes as usize);
        let first = metadata_dir.as_ref().or(it.log_dirs.first());
        it.quorum_dir = first.map(|it| it.join(QUORUM_DIRECTORY)).unwrap_or_default();
        self.misfits()
    }

    fn misfits(&self) -> Vec<(&'static str, String)> {
        let it = &self.settings;
        let checks = [
            (
                "klog.sasl.users.file",
                it.users_file.is_none() && it.listeners.iter().any(|it| it.protocol.has_sasl),
                "a listener has SASL; name a file with the lines that `klog scram-user` prints",
            ),
            (
                "log.dirs",
                (1..).zip(&it.log_dirs).any(|(next, dir)| it.log_dirs[next..].contains(dir)),
                "a folder is named twice; name it once",
            ),
            (
                "controller.quorum.voters",
                !self.is_observer && !it.voters.contains_key(&it.node_id),
                "this node.id is missing; add it, or join a cluster with process.roles=broker",
            ),
            (
                "process.roles",
                self.is_observer && it.voters.contains_key(&it.node_id),
                "this node.id is in controller.quorum.voters; write broker,controller",
            ),
            (
                "broker.heartbeat.interval.ms",
                it.heartbeat_interval * 2 > it.session_timeout,
                "sessions would expire; use at most half of broker.session.timeout.ms",
            ),
            (
                "replica.fetch.wait.max.ms",
                it.fetch_wait > it.lag_max,
                "idle followers would seem to lag; use at most replica.lag.time.max.ms",
            ),
        ];
        checks.into_iter().filter(|it| it.1).map(|it| (it.0, it.2.to_owned())).collect()
    }
}

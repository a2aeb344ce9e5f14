//! A broker's settings, under Kafka's names.

mod listeners;
mod topic;

pub use listeners::{Endpoint, Listener};
pub use topic::{Cleanup, PER_MILLION, TopicConfig};

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::data::layout::QUORUM_DIRECTORY;
use crate::security::scram::Mechanism;
use crate::security::{ClientAuth, Credentials};
use crate::types::BrokerId;
use crate::{groups, properties};
use listeners::{Written, listeners, protocols, voters};

/// The settings of one broker; docs/broker.md lists their names.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Settings {
    pub node_id: BrokerId,
    /// For clients. The first is also for followers.
    pub listeners: Vec<Listener>,
    pub controller_listener: Listener,
    pub voters: BTreeMap<BrokerId, Endpoint>,
    pub log_dirs: Vec<PathBuf>,
    pub quorum_dir: PathBuf,
    /// Where the process log goes, if one is written.
    pub process_logs: Option<PathBuf>,
    /// For new topics.
    pub topic: TopicConfig,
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
    /// The most records in a fetch response, unless its first batch is larger.
    pub response_max_bytes: usize,
    pub max_queued_bytes: usize,
    pub offsets_partitions: i32,
    /// At most the number of voters.
    pub offsets_replication_factor: i16,
    pub offsets_segment_bytes: u32,
    pub(crate) groups: groups::Config,
    pub cleaner_backoff: Duration,
    pub cleaner_map_bytes: usize,
    /// Whether leaders move back to their preferred replicas.
    pub rebalances: bool,
    pub rebalance_interval: Duration,
    pub(crate) credentials: Credentials,
    pub(crate) client_auth: ClientAuth,
    pub(crate) mechanisms: Vec<Mechanism>,
    pub users_file: Option<PathBuf>,
    pub metrics_listener: Option<Endpoint>,
    pub(crate) log: LogStyle,
    /// For tests: records age so many times as fast, from this many ms after 1970 on.
    pub fast_clock: Option<(i64, i64)>,
}

/// What a broker writes to standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogStyle {
    pub is_json: bool,
    pub has_partitions: bool,
}

/// What is wrong with a file of settings, one line for each setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct SettingsError(pub Vec<String>);

impl SettingsError {
    /// For settings that the user did not write in a file.
    pub(super) fn without_lines(self) -> Self {
        let bare = |line: &String| Some(format!("--set {}", line.split_once(": ")?.1));
        Self(self.0.iter().filter_map(bare).collect())
    }
}

/// The most that most of Kafka's settings take.
const INT: u64 = i32::MAX as u64;

const WEEK_MS: u64 = 7 * 24 * 3_600_000;

/// Kafka's way to say never.
const NEVER: u64 = i64::MAX as u64;

type Setter = fn(&mut Draft, &str) -> Result<(), String>;

/// Settings before they are checked against each other.
struct Draft {
    settings: Settings,
    listeners: Written,
    metadata_dir: Option<PathBuf>,
    is_observer: bool,
}

macro_rules! set {
    ($($field:ident).+ = $parse:expr) => {
        |draft, value| $parse(value).map(|value| draft.$($field).+ = value as _)
    };
}

/// Every setting of a broker, but for [`TopicConfig::INHERITED`] and its [`Credentials`].
const SETTINGS: &[(&str, Setter)] = &[
    ("node.id", set!(settings.node_id = |it| number(it, 0..=INT).map(|id| BrokerId(id as i32)))),
    ("process.roles", |draft, value| match list(value).collect::<Vec<_>>()[..] {
        ["broker", "controller"] | ["controller", "broker"] => Ok(()),
        ["broker"] => {
            draft.is_observer = true;
            Ok(())
        }
        _ => Err("write broker,controller, or broker for one that does not vote".into()),
    }),
    ("listeners", set!(listeners.bound = listeners)),
    ("advertised.listeners", set!(listeners.advertised = listeners)),
    ("controller.listener.names", set!(listeners.controller = listener_name)),
    ("inter.broker.listener.name", set!(listeners.inter_broker = listener_name)),
    ("listener.security.protocol.map", set!(listeners.protocols = protocols)),
    ("ssl.client.auth", set!(settings.client_auth = client_auth)),
    (
        "sasl.enabled.mechanisms",
        set!(
            settings.mechanisms =
                |it| list(it).map(Mechanism::parse).collect::<Result<Vec<_>, _>>()
        ),
    ),
    (
        "sasl.mechanism.inter.broker.protocol",
        set!(settings.credentials.mechanism = Mechanism::parse),
    ),
    ("controller.quorum.voters", set!(settings.voters = voters)),
    ("controller.quorum.election.timeout.ms", set!(settings.election_timeout = ms(30))),
    ("broker.session.timeout.ms", set!(settings.session_timeout = ms(50))),
    ("broker.heartbeat.interval.ms", set!(settings.heartbeat_interval = ms(10))),
    (
        "log.dirs",
        set!(settings.log_dirs = |it| list(it).map(folder).collect::<Result<Vec<_>, _>>()),
    ),
    ("metadata.log.dir", set!(metadata_dir = |it| folder(it).map(Some))),
    ("log.retention.check.interval.ms", set!(settings.retention_interval = ms(1))),
    ("log.cleaner.backoff.ms", set!(settings.cleaner_backoff = ms(1))),
    (
        "log.cleaner.dedupe.buffer.size",
        set!(settings.cleaner_map_bytes = |it| number(it, 1024..=1 << 40)),
    ),
    ("auto.leader.rebalance.enable", set!(settings.rebalances = boolean)),
    (
        "leader.imbalance.check.interval.seconds",
        set!(settings.rebalance_interval = |it| number(it, 1..=INT).map(Duration::from_secs)),
    ),
    (
        "offsets.topic.segment.bytes",
        set!(settings.offsets_segment_bytes = |it| number(it, 1024..=INT)),
    ),
    ("num.partitions", set!(settings.partitions = |it| number(it, 1..=10_000))),
    ("default.replication.factor", set!(settings.replication_factor = |it| number(it, 1..=100))),
    ("auto.create.topics.enable", set!(settings.auto_create_topics = boolean)),
    ("num.io.threads", set!(settings.shards = |it| number(it, 1..=64))),
    ("replica.lag.time.max.ms", set!(settings.lag_max = ms(10))),
    ("replica.fetch.wait.max.ms", set!(settings.fetch_wait = ms(1))),
    ("replica.fetch.backoff.ms", set!(settings.fetch_backoff = ms(1))),
    ("replica.fetch.max.bytes", set!(settings.fetch_max_bytes = |it| number(it, 1..=1 << 30))),
    ("replica.socket.timeout.ms", set!(settings.fetch_timeout = ms(10))),
    ("replica.high.watermark.checkpoint.interval.ms", set!(settings.checkpoint_interval = ms(10))),
    ("fetch.max.bytes", set!(settings.response_max_bytes = |it| number(it, 1024..=16 << 20))),
    ("max.connections", set!(settings.max_connections = |it| number(it, 1..=INT))),
    ("connections.max.idle.ms", set!(settings.max_idle = ms(10))),
    (
        "socket.request.max.bytes",
        set!(settings.max_request_bytes = |it| number(it, 1024..=100 << 20)),
    ),
    ("queued.max.request.bytes", set!(settings.max_queued_bytes = |it| number(it, 2048..=1 << 40))),
    ("offsets.topic.num.partitions", set!(settings.offsets_partitions = |it| number(it, 1..=1000))),
    (
        "offsets.topic.replication.factor",
        set!(settings.offsets_replication_factor = |it| number(it, 1..=100)),
    ),
    (
        "offsets.retention.minutes",
        set!(settings.groups.retention_ms = |it| number(it, 1..=INT).map(|it| it * 60_000)),
    ),
    (
        "group.initial.rebalance.delay.ms",
        set!(settings.groups.initial_delay_ms = |it| number(it, 0..=INT)),
    ),
    (
        "group.min.session.timeout.ms",
        set!(settings.groups.min_session_ms = |it| number(it, 1..=INT)),
    ),
    (
        "group.max.session.timeout.ms",
        set!(settings.groups.max_session_ms = |it| number(it, 1..=INT)),
    ),
    ("klog.process.log.dir", set!(settings.process_logs = |it| folder(it).map(Some))),
    ("klog.sasl.users.file", set!(settings.users_file = |it: &str| Ok(Some(PathBuf::from(it))))),
    ("klog.metrics.listener", |it, value| {
        it.settings.metrics_listener = Some(Endpoint::parse(value).ok_or("write HOST:PORT")?);
        Ok(())
    }),
    ("klog.log.format", |it, value| {
        it.settings.log.is_json = value == "json";
        if ["text", "json"].contains(&value) { Ok(()) } else { Err("write text or json".into()) }
    }),
    ("klog.log.partitions", set!(settings.log.has_partitions = boolean)),
    ("klog.fast.clock", |it, value| {
        let (factor, from) = value.split_once('@').ok_or("write FACTOR@MS_SINCE_1970")?;
        let (factor, from) = (number(factor, 1..=10_000)?, number(from, 0..=1 << 44)?);
        it.settings.fast_clock = Some((factor as i64, from as i64));
        Ok(())
    }),
];

impl Settings {
    /// Where the other brokers reach this one's quorum port. A listener on every interface has the
    /// host that followers use.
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

    /// The same from a text; `source` names it in errors.
    pub fn parse(source: &str, text: &str) -> Result<Self, SettingsError> {
        let (mut draft, mut wrong, mut lines) = (Draft::default(), Vec::new(), BTreeMap::new());
        for (line, name, value) in properties::parse(text) {
            let set = match (SETTINGS.iter().find(|it| it.0 == name), TopicConfig::inherited(&name))
            {
                (Some((_, set)), _) => set(&mut draft, &value),
                (None, Some(name)) => draft.settings.topic.set_value(name, &value),
                (None, None) => {
                    let set = draft.settings.credentials.set(&name, &value);
                    set.unwrap_or_else(|| Err(unknown(&name)))
                }
            };
            let once = match lines.insert(name.clone(), line) {
                Some(first) => Err(format!("line {first} sets it too; keep one")),
                None => Ok(()),
            };
            if let Err(why) = set.and(once) {
                wrong.push(format!("{source}:{line}: {}", complaint(&name, &value, &why)));
            }
        }
        let required = [
            ("node.id", "1"),
            ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
            ("controller.quorum.voters", "1@localhost:9093"),
            ("log.dirs", "/var/lib/klog"),
        ];
        for (name, example) in required.iter().filter(|it| !lines.contains_key(it.0)) {
            wrong.push(format!("{source}: {name} is missing; add it, with a value like {example}"));
        }
        if wrong.is_empty() {
            wrong.extend(draft.finish().into_iter().map(|(name, why)| match lines.get(name) {
                Some(line) => format!("{source}:{line}: {name}: {why}"),
                None => format!("{source}: {name}: {why}"),
            }));
        }
        if wrong.is_empty() { Ok(draft.settings) } else { Err(SettingsError(wrong)) }
    }
}

impl Default for Draft {
    /// Kafka's defaults, but for the threads, the quorum's timeout, the limits on clients and the
    /// partitions and segments of `__consumer_offsets`.
    fn default() -> Self {
        let ms = Duration::from_millis;
        let settings = Settings {
            node_id: BrokerId(0),
            listeners: Vec::new(),
            controller_listener: Listener::default(),
            voters: BTreeMap::new(),
            log_dirs: Vec::new(),
            quorum_dir: PathBuf::new(),
            process_logs: None,
            topic: TopicConfig::default(),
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
            max_queued_bytes: 256 << 20,
            offsets_partitions: 12,
            offsets_replication_factor: 3,
            groups: groups::Config {
                initial_delay_ms: 3000,
                min_session_ms: 6000,
                max_session_ms: 1_800_000,
                retention_ms: WEEK_MS as i64,
            },
            offsets_segment_bytes: 16 << 20,
            cleaner_backoff: ms(15_000),
            cleaner_map_bytes: 128 << 20,
            rebalances: true,
            rebalance_interval: ms(300_000),
            credentials: Credentials::default(),
            client_auth: ClientAuth::None,
            mechanisms: Mechanism::ALL.into(),
            users_file: None,
            metrics_listener: None,
            log: LogStyle { is_json: false, has_partitions: true },
            fast_clock: None,
        };
        Self { settings, listeners: Written::default(), metadata_dir: None, is_observer: false }
    }
}

impl Draft {
    /// Completes the settings, and returns those that do not fit the others.
    fn finish(&mut self) -> Vec<(&'static str, String)> {
        let Self { settings: it, listeners, metadata_dir, .. } = self;
        (it.listeners, it.controller_listener) = match listeners.resolve() {
            Ok(resolved) => resolved,
            Err(misfit) => return vec![misfit],
        };
        let first = metadata_dir.as_ref().or(it.log_dirs.first());
        it.quorum_dir = first.map(|it| it.join(QUORUM_DIRECTORY)).unwrap_or_default();
        it.offsets_replication_factor = it.offsets_replication_factor.min(it.voters.len() as i16);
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
                "default.replication.factor",
                !self.is_observer && it.replication_factor as usize > it.voters.len(),
                "there are fewer voters, and so fewer brokers; lower it",
            ),
            (
                "broker.heartbeat.interval.ms",
                it.heartbeat_interval * 2 > it.session_timeout,
                "sessions would expire; take at most half of broker.session.timeout.ms",
            ),
            (
                "replica.fetch.wait.max.ms",
                it.fetch_wait > it.lag_max,
                "idle followers would seem to lag; take at most replica.lag.time.max.ms",
            ),
            (
                "queued.max.request.bytes",
                it.max_queued_bytes < 2 * it.max_request_bytes as usize,
                "the largest request would not fit; take at least twice socket.request.max.bytes",
            ),
        ];
        checks.into_iter().filter(|it| it.1).map(|it| (it.0, it.2.to_owned())).collect()
    }
}

/// The user's text is shortened and escaped, so that it stays one line.
fn complaint(name: &str, value: &str, why: &str) -> String {
    let show =
        |text: &str| -> String { text.chars().take(80).flat_map(char::escape_debug).collect() };
    // A secret that was wrapped, or lacks its `=`, is read as a name.
    let is_plain = |c: char| c.is_ascii_alphabetic() || "._-".contains(c);
    let is_glued = name.strip_prefix("sasl.password").is_some_and(|rest| !rest.is_empty());
    if is_glued || !name.contains('.') && name != "listeners" || !name.chars().all(is_plain) {
        return "this is no setting; write NAME=VALUE, and `\\` before a line break".to_owned();
    }
    let is_secret =
        ["pas", "jaas", "key", "sasl"].iter().any(|it| name.to_lowercase().contains(it));
    let is_shown = !is_secret || name.starts_with("ssl.keystore.t") || name.contains("mechanism");
    format!("{}={}: {why}", show(name), show(if is_shown { value } else { "..." }))
}

fn unknown(name: &str) -> String {
    let name: String = name.to_lowercase().chars().take(80).collect();
    let all = SETTINGS.iter().map(|it| it.0).chain(TopicConfig::INHERITED.map(|it| it.0));
    let all = all.chain(["sasl.username", "sasl.password"]);
    let near = all.map(|it| (strsim::levenshtein(it, &name), it)).min();
    match (name.as_str(), near) {
        ("log.retention.hours" | "log.retention.minutes", _) => "write log.retention.ms".to_owned(),
        ("security.inter.broker.protocol", _) => "write inter.broker.listener.name".to_owned(),
        ("broker.id", _) => "write node.id".to_owned(),
        ("controller.quorum.bootstrap.servers", _) => "write controller.quorum.voters".to_owned(),
        (_, Some((0..=2, near))) => format!("klog has no such setting; did you mean {near}?"),
        _ => "klog has no such setting; leave it out".to_owned(),
    }
}

fn list(text: &str) -> impl Iterator<Item = &str> {
    text.split(',').map(str::trim)
}

fn number(text: &str, range: RangeInclusive<u64>) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| range.contains(number));
    number.ok_or_else(|| format!("write a whole number from {} to {}", range.start(), range.end()))
}

fn limit(text: &str) -> Result<Option<u64>, String> {
    let limit = (text != "-1").then(|| number(text, 0..=NEVER));
    limit.transpose().map_err(|_| "write a whole number, or -1 for no limit".to_owned())
}

fn ms(least: u64) -> impl Fn(&str) -> Result<Duration, String> {
    move |text| number(text, least..=INT).map(Duration::from_millis)
}

fn boolean(text: &str) -> Result<bool, String> {
    text.to_lowercase().parse().map_err(|_| "write true or false".to_owned())
}

#[expect(clippy::unnecessary_wraps, reason = "the signature of a parser")]
fn listener_name(text: &str) -> Result<Option<String>, String> {
    Ok(Some(text.to_uppercase()))
}

fn client_auth(text: &str) -> Result<ClientAuth, String> {
    match &*text.to_lowercase() {
        "none" => Ok(ClientAuth::None),
        "requested" => Ok(ClientAuth::Requested),
        "required" => Ok(ClientAuth::Required),
        _ => Err("write none, requested or required".to_owned()),
    }
}

fn only_value(text: &str, only: &str) -> Result<(), String> {
    if text == only { Ok(()) } else { Err(format!("klog supports only {only}; write that")) }
}

fn folder(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() || text.starts_with(['~', '"', '\'']) || text.contains(" #") {
        return Err("name a folder, without `~`, quotes or a comment".to_owned());
    }
    Ok(text.into())
}

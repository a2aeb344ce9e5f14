//! A broker's settings and a topic's, under Kafka's names.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::properties;
use crate::controller::UncleanElection;
use crate::data::layout::QUORUM_DIRECTORY;
use crate::groups;
use crate::types::BrokerId;

/// A host and a port.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Endpoint {
    /// Without the brackets of an IPv6 address. In a listener, empty means every interface.
    pub host: String,
    pub port: u16,
}

/// The settings of a topic. Those that it is not given are the creating broker's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicConfig {
    /// `min.insync.replicas`.
    pub min_isr: u32,
    /// `unclean.leader.election.enable`.
    pub unclean: UncleanElection,
    /// `flush.messages`: with this many records unflushed, a replica flushes before it responds.
    pub flush_messages: u64,
    /// `flush.ms`: how long a record may stay unflushed.
    pub flush_ms: u64,
    /// `retention.ms`: a segment goes once its latest record is this old.
    pub retention_ms: Option<u64>,
    /// `retention.bytes`: a segment goes once the later ones have this many bytes.
    pub retention_bytes: Option<u64>,
    /// `segment.bytes`.
    pub segment_bytes: u32,
    /// `segment.ms`: a segment ends once its first batch is this old.
    pub segment_ms: u64,
}

/// The settings of one broker; docs/broker.md lists their names.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Settings {
    pub node_id: BrokerId,
    /// For clients and followers.
    pub listener: Endpoint,
    pub advertised: Endpoint,
    pub controller_listener: Endpoint,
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
    pub(crate) groups: groups::Config,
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

impl Default for TopicConfig {
    fn default() -> Self {
        Self {
            min_isr: 1,
            unclean: UncleanElection::Forbidden,
            flush_messages: NEVER,
            flush_ms: NEVER,
            retention_ms: Some(WEEK_MS),
            retention_bytes: None,
            segment_bytes: 1 << 30,
            segment_ms: WEEK_MS,
        }
    }
}

impl TopicConfig {
    /// Settings of Kafka's that have only one value here.
    const FIXED: [(&str, &str); 4] = [
        ("cleanup.policy", "delete"),
        ("compression.type", "producer"),
        ("max.message.bytes", "1048588"),
        ("message.timestamp.type", "CreateTime"),
    ];

    /// Every setting with its value, by name.
    pub fn entries(&self) -> Vec<(&'static str, String)> {
        let is_unclean = self.unclean == UncleanElection::Allowed;
        let show = |limit: Option<u64>| limit.map_or(-1, u64::cast_signed).to_string();
        let mut entries = vec![
            ("flush.messages", self.flush_messages.to_string()),
            ("flush.ms", self.flush_ms.to_string()),
            ("min.insync.replicas", self.min_isr.to_string()),
            ("retention.bytes", show(self.retention_bytes)),
            ("retention.ms", show(self.retention_ms)),
            ("segment.bytes", self.segment_bytes.to_string()),
            ("segment.ms", self.segment_ms.to_string()),
            ("unclean.leader.election.enable", is_unclean.to_string()),
        ];
        entries.extend(Self::FIXED.map(|(name, value)| (name, value.to_owned())));
        entries.sort();
        entries
    }

    /// Changes one setting, or says in one line why not.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        self.set_value(name, value.trim()).map_err(|why| complaint(name, value, &why))
    }

    fn set_value(&mut self, name: &str, value: &str) -> Result<(), String> {
        match name {
            "flush.messages" => self.flush_messages = number(value, 1..=NEVER)?,
            "flush.ms" => self.flush_ms = number(value, 0..=NEVER)?,
            "min.insync.replicas" => self.min_isr = number(value, 1..=100)? as u32,
            "retention.bytes" => self.retention_bytes = limit(value)?,
            "retention.ms" => self.retention_ms = limit(value)?,
            "segment.bytes" => self.segment_bytes = number(value, 1024..=INT)? as u32,
            "segment.ms" => self.segment_ms = number(value, 1..=NEVER)?,
            "unclean.leader.election.enable" if boolean(value)? => {
                self.unclean = UncleanElection::Allowed;
            }
            "unclean.leader.election.enable" => self.unclean = UncleanElection::Forbidden,
            _ => match Self::FIXED.iter().find(|fixed| fixed.0 == name) {
                Some((_, only)) => only_value(value, only)?,
                None => return Err("klog has no such setting; leave it out".to_owned()),
            },
        }
        Ok(())
    }
}

type Setter = fn(&mut Draft, &str) -> Result<(), String>;

/// Settings before they are checked against each other.
struct Draft {
    settings: Settings,
    listeners: Vec<(String, Endpoint)>,
    advertised: Vec<(String, Endpoint)>,
    controller_name: String,
    metadata_dir: Option<PathBuf>,
}

macro_rules! set {
    ($($field:ident).+ = $parse:expr) => {
        |draft, value| $parse(value).map(|value| draft.$($field).+ = value as _)
    };
}

/// Every setting of a broker.
const SETTINGS: &[(&str, Setter)] = &[
    ("node.id", set!(settings.node_id = |it| number(it, 0..=INT).map(|id| BrokerId(id as i32)))),
    ("process.roles", |_, value| match list(value).collect::<Vec<_>>()[..] {
        ["broker", "controller"] | ["controller", "broker"] => Ok(()),
        _ => only_value(value, "broker,controller"),
    }),
    ("listeners", set!(listeners = listeners)),
    ("advertised.listeners", set!(advertised = listeners)),
    ("controller.listener.names", set!(controller_name = |it: &str| Ok(it.to_uppercase()))),
    ("inter.broker.listener.name", |_, value| only_value(value, "PLAINTEXT")),
    ("listener.security.protocol.map", |_, _| Ok(())),
    ("controller.quorum.voters", set!(settings.voters = voters)),
    ("controller.quorum.election.timeout.ms", set!(settings.election_timeout = ms(30))),
    ("broker.session.timeout.ms", set!(settings.session_timeout = ms(50))),
    ("broker.heartbeat.interval.ms", set!(settings.heartbeat_interval = ms(10))),
    (
        "log.dirs",
        set!(settings.log_dirs = |it| list(it).map(folder).collect::<Result<Vec<_>, _>>()),
    ),
    ("metadata.log.dir", set!(metadata_dir = |it| folder(it).map(Some))),
    ("log.segment.bytes", |it, value| it.settings.topic.set_value("segment.bytes", value)),
    ("log.roll.ms", |it, value| it.settings.topic.set_value("segment.ms", value)),
    ("log.retention.ms", |it, value| it.settings.topic.set_value("retention.ms", value)),
    ("log.retention.bytes", |it, value| it.settings.topic.set_value("retention.bytes", value)),
    ("log.retention.check.interval.ms", set!(settings.retention_interval = ms(1))),
    ("log.flush.interval.messages", |it, value| {
        it.settings.topic.set_value("flush.messages", value)
    }),
    ("log.flush.interval.ms", |it, value| it.settings.topic.set_value("flush.ms", value)),
    ("min.insync.replicas", |it, value| it.settings.topic.set_value("min.insync.replicas", value)),
    ("unclean.leader.election.enable", |it, value| {
        it.settings.topic.set_value("unclean.leader.election.enable", value)
    }),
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
];

impl Settings {
    /// Reads a file of Java properties, such as Kafka's `server.properties`.
    pub fn read(file: &Path) -> Result<Self, SettingsError> {
        let text = properties::read(file).map_err(|why| SettingsError(vec![why]))?;
        Self::parse(&file.display().to_string(), &text)
    }

    /// The same from a text; `source` names it in errors.
    pub fn parse(source: &str, text: &str) -> Result<Self, SettingsError> {
        let (mut draft, mut wrong, mut lines) = (Draft::default(), Vec::new(), BTreeMap::new());
        for (line, name, value) in properties::parse(text) {
            let set = match SETTINGS.iter().find(|known| known.0 == name) {
                Some((_, set)) => set(&mut draft, &value),
                None => Err(unknown(&name)),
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
    /// partitions of `__consumer_offsets`.
    fn default() -> Self {
        let ms = Duration::from_millis;
        let settings = Settings {
            node_id: BrokerId(0),
            listener: Endpoint::default(),
            advertised: Endpoint::default(),
            controller_listener: Endpoint::default(),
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
        };
        let (listeners, advertised) = (Vec::new(), Vec::new());
        let controller_name = "CONTROLLER".to_owned();
        Self { settings, listeners, advertised, controller_name, metadata_dir: None }
    }
}

impl Draft {
    /// Completes the settings, and returns those that do not fit the others.
    fn finish(&mut self) -> Vec<(&'static str, String)> {
        let Self { settings: it, listeners, advertised, controller_name, metadata_dir } = self;
        let named = |all: &[(String, Endpoint)], name: &str| {
            all.iter().find(|listener| listener.0 == name).map(|listener| listener.1.clone())
        };
        let (2, Some(listener), Some(controller)) =
            (listeners.len(), named(listeners, "PLAINTEXT"), named(listeners, controller_name))
        else {
            let why = format!("klog has no TLS or SASL; name PLAINTEXT and {controller_name} only");
            return vec![("listeners", why)];
        };
        it.advertised = named(advertised, "PLAINTEXT").unwrap_or_else(|| listener.clone());
        (it.listener, it.controller_listener) = (listener, controller);
        let first = metadata_dir.as_ref().or(it.log_dirs.first());
        it.quorum_dir = first.map(|it| it.join(QUORUM_DIRECTORY)).unwrap_or_default();
        it.offsets_replication_factor = it.offsets_replication_factor.min(it.voters.len() as i16);
        self.misfits()
    }

    fn misfits(&self) -> Vec<(&'static str, String)> {
        let Self { settings: it, advertised, controller_name, .. } = self;
        let is_foreign = |name: &String| name != "PLAINTEXT" && name != controller_name;
        let checks = [
            (
                "advertised.listeners",
                ["", "0.0.0.0", "::"].contains(&it.advertised.host.as_str())
                    || advertised.iter().any(|listener| is_foreign(&listener.0)),
                "clients need a host to reach this broker at; write PLAINTEXT://HOST:PORT",
            ),
            (
                "log.dirs",
                (1..).zip(&it.log_dirs).any(|(next, dir)| it.log_dirs[next..].contains(dir)),
                "a folder is named twice; name it once",
            ),
            (
                "listeners",
                it.listener == it.controller_listener,
                "both have the same port; give each its own",
            ),
            (
                "controller.quorum.voters",
                !it.voters.contains_key(&it.node_id),
                "every broker is a voter; add this node.id",
            ),
            (
                "default.replication.factor",
                it.replication_factor as usize > it.voters.len(),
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

impl Endpoint {
    /// Reads `host:port`.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(host);
        let is_legal = |c: char| c.is_ascii_alphanumeric() || ".-_:%".contains(c);
        let port = port.parse().ok().filter(|port| *port > 0)?;
        (host.len() <= 255 && host.chars().all(is_legal)).then(|| Self { host: host.into(), port })
    }
}

/// As a socket takes it.
impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.as_str() {
            "" => write!(f, "0.0.0.0:{}", self.port),
            host if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

/// The user's text is shortened and escaped, so that it stays one line.
fn complaint(name: &str, value: &str, why: &str) -> String {
    let show =
        |text: &str| -> String { text.chars().take(80).flat_map(char::escape_debug).collect() };
    format!("{}={}: {why}", show(name), show(value))
}

fn unknown(name: &str) -> String {
    let name: String = name.to_lowercase().chars().take(80).collect();
    let near = SETTINGS.iter().map(|it| (strsim::levenshtein(it.0, &name), it.0)).min();
    match (name.as_str(), near) {
        ("log.retention.hours" | "log.retention.minutes", _) => "write log.retention.ms".to_owned(),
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

fn only_value(text: &str, only: &str) -> Result<(), String> {
    if text == only { Ok(()) } else { Err(format!("klog supports only {only}; write that")) }
}

fn folder(text: &str) -> Result<PathBuf, String> {
    if text.is_empty() || text.starts_with(['~', '"', '\'']) || text.contains(" #") {
        return Err("name a folder, without `~`, quotes or a comment".to_owned());
    }
    Ok(text.into())
}

fn listeners(text: &str) -> Result<Vec<(String, Endpoint)>, String> {
    let one = |text: &str| {
        let (name, endpoint) = text.split_once("://")?;
        Some((name.to_uppercase(), Endpoint::parse(endpoint)?))
    };
    let all: Option<_> = list(text).map(one).collect();
    all.ok_or_else(|| "write NAME://HOST:PORT, with commas between them".to_owned())
}

fn voters(text: &str) -> Result<BTreeMap<BrokerId, Endpoint>, String> {
    let one = |text: &str| {
        let (id, endpoint) = text.split_once('@')?;
        let id = id.parse().ok().filter(|id| *id >= 0)?;
        Some((BrokerId(id), Endpoint::parse(endpoint).filter(|it| !it.host.is_empty())?))
    };
    let all: Option<BTreeMap<_, _>> = list(text).map(one).collect();
    all.filter(|all| all.len() == list(text).count())
        .ok_or_else(|| "write ID@HOST:PORT, with commas between them and each id once".to_owned())
}

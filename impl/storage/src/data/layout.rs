//! Reads a data folder in Kafka's layout: its directories, checkpoints and identity.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use klog_core::types::Offset;
use klog_wire::TopicId;

use crate::disk::{Disk as _, FsDisk};
use crate::log::checkpoint::{self, Offsets};
use crate::log::{Checkpoints, LogError};

/// The file with the ids of the cluster and the broker that own a data folder.
pub const META_FILE: &str = "meta.properties";
/// The file with the topic id of a partition's directory.
pub const PARTITION_FILE: &str = "partition.metadata";
/// The file that records how far a running broker has acknowledged each log. Without it, a crash
/// counts as a power loss.
pub const ACKNOWLEDGED_FILE: &str = ".klog_acknowledged";
/// The directory in which a klog broker keeps its copy of the metadata log.
pub const QUORUM_DIRECTORY: &str = "__klog_quorum";

/// The log of Kafka's controller quorum, which is not an ordinary topic.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The key of the checksum that klog adds to [`META_FILE`] and [`PARTITION_FILE`].
const CHECKSUM: &str = "klog.crc32c";

const RESTORE: &str = "nothing was changed; restore this file from a backup, or remove it";

/// A topic's name and a partition's number.
pub type TopicPartition = (String, i32);

/// What a directory of a data folder is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The replica that the broker serves.
    Current,
    /// A copy that is being moved here from another data folder of the same broker.
    Future,
    /// A replica that Kafka was about to delete, or has set aside as stray.
    Abandoned,
    /// Kafka's metadata log.
    Metadata,
}

/// The partition and purpose in a name such as `orders-0` or `orders-0.5f0c…-delete`.
pub fn parse_directory(name: &str) -> Option<(TopicPartition, Purpose)> {
    let (name, purpose) = match name.rsplit_once('-')? {
        (front, "future") => (front.rsplit_once('.')?.0, Purpose::Future),
        (front, "delete" | "stray") => (front.rsplit_once('.')?.0, Purpose::Abandoned),
        (METADATA_TOPIC, _) => (name, Purpose::Metadata),
        _ => (name, Purpose::Current),
    };
    let (topic, number) = name.rsplit_once('-')?;
    // Only the plain spelling of a number counts, so `orders-01` is no partition.
    let partition = number.parse().ok().filter(|parsed: &i32| parsed.to_string() == number)?;
    is_topic(topic).then(|| ((topic.to_owned(), partition), purpose))
}

/// Whether Kafka allows this name for a topic.
pub fn is_topic(name: &str) -> bool {
    let is_legal = |c: u8| c.is_ascii_alphanumeric() || b"._-".contains(&c);
    (1..=249).contains(&name.len()) && name.bytes().all(is_legal) && !matches!(name, "." | "..")
}

/// The checkpoints at the root of a data folder, by partition.
pub fn read_checkpoints(root: &FsDisk) -> Result<BTreeMap<TopicPartition, Checkpoints>, LogError> {
    let mut by_partition = BTreeMap::<_, Checkpoints>::new();
    let mut read_file = |name, set: fn(&mut Checkpoints, Offset)| {
        for (partition, offset) in checkpoint::read_offsets(root, name)? {
            set(by_partition.entry(partition).or_default(), offset);
        }
        Ok::<_, LogError>(())
    };

    read_file(checkpoint::LOG_START_FILE, |known, offset| known.start = offset)?;
    read_file(checkpoint::RECOVERY_POINT_FILE, |known, offset| known.recovery_point = offset)?;
    read_file(checkpoint::HW_FILE, |known, offset| known.high_watermark = offset)?;
    read_file(checkpoint::CLEANER_FILE, |known, offset| known.cleaned = Some(offset))?;
    Ok(by_partition)
}

/// Returns a warning for each partition that had flushed records but is missing from `directories`.
pub fn gone(
    root: &FsDisk,
    checkpoints: &BTreeMap<TopicPartition, Checkpoints>,
    directories: &[String],
) -> Vec<String> {
    let mut gone = checkpoints.clone();
    for (partition, _) in directories.iter().filter_map(|name| parse_directory(name)) {
        gone.remove(&partition);
    }
    // A partition had flushed records if its recovery point is above its log start. The high
    // watermark is not used, because a deleted topic can linger in the other checkpoints.
    gone.retain(|_, known| known.recovery_point > known.start);

    let line = |((topic, partition), known): (TopicPartition, Checkpoints)| {
        format!(
            "{} is gone, and was flushed up to offset {}; unless it was deleted or moved, let the \
             replica copy the log from its leader",
            root.path(&format!("{topic}-{partition}")).display(),
            known.recovery_point
        )
    };
    gone.into_iter().map(line).collect()
}

/// A partition's directory, with its checkpointed offsets.
#[derive(Debug)]
pub struct Directory {
    /// The directory's files.
    pub disk: FsDisk,
    /// The checkpoints of the data folder, merged with any in the directory itself.
    pub checkpoints: Checkpoints,
    /// The checkpointed high watermarks.
    pub high_watermarks: Offsets,
    /// Why the data folder's checkpoints could not be read.
    pub unknown: Option<LogError>,
}

impl Directory {
    /// Reads the checkpoints in the directory at `path` and in its parent, the data folder.
    pub fn find(path: &Path) -> Result<Self, LogError> {
        // The checkpoints are in the parent folder, but a symlink has two parents. Try the path as
        // given first, since a partition's directory may be a symlink to another disk. If that
        // parent has no checkpoint for the partition, try the parent of the real path.
        let as_given = Self::beside(path, path)?;
        match path.canonicalize() {
            Ok(real) if as_given.high_watermarks.is_empty() && as_given.unknown.is_none() => {
                Self::beside(path, &real)
            }
            _ => Ok(as_given),
        }
    }

    /// Reads the directory at `path`, with the checkpoints in the parent folder of `named`.
    fn beside(path: &Path, named: &Path) -> Result<Self, LogError> {
        let name = named.file_name().and_then(|name| name.to_str()).and_then(parse_directory);
        let Some((partition, Purpose::Current | Purpose::Future)) = name else {
            return Self::with(path.into(), None);
        };
        match read_checkpoints(&FsDisk::existing(named.parent().unwrap_or(named))) {
            Ok(mut by_partition) => Self::with(path.into(), by_partition.remove_entry(&partition)),
            Err(error) => Ok(Self { unknown: Some(error), ..Self::with(path.into(), None)? }),
        }
    }

    /// Reads the directory at `path`. `outer` is its entry in the data folder's checkpoints.
    pub fn with(
        path: PathBuf,
        outer: Option<(TopicPartition, Checkpoints)>,
    ) -> Result<Self, LogError> {
        Self::on(FsDisk::existing(path), outer)
    }

    pub(super) fn on(
        disk: FsDisk,
        outer: Option<(TopicPartition, Checkpoints)>,
    ) -> Result<Self, LogError> {
        // If the log's own directory has checkpoints too, the higher offsets count.
        let mut high_watermarks = checkpoint::read_offsets(&disk, checkpoint::HW_FILE)?;
        let mut checkpoints = checkpoint::read_own(&disk)?;
        if let Some((partition, outer)) = outer {
            checkpoints = Checkpoints {
                recovery_point: outer.recovery_point.max(checkpoints.recovery_point),
                high_watermark: outer.high_watermark.max(checkpoints.high_watermark),
                ..outer
            };
            high_watermarks.insert(partition, checkpoints.high_watermark);
        }
        Ok(Self { disk, checkpoints, high_watermarks, unknown: None })
    }

    /// Reads the topic id from [`PARTITION_FILE`], which Kafka before 2.8 did not write.
    pub fn topic_id(&self) -> Result<Option<TopicId>, LogError> {
        let Some(properties) = read_properties(&self.disk, PARTITION_FILE)? else {
            return Ok(None);
        };
        let property = properties.get("topic_id");
        let Some(id) = property.and_then(|property| TopicId::parse(&property.value)) else {
            let line = property.map_or(2, |property| property.line);
            return Err(malformed(&self.disk, PARTITION_FILE, line, "`topic_id: ` and an id"));
        };

        verify(&self.disk, PARTITION_FILE, &properties, &id.to_string())?;
        Ok(Some(id))
    }
}

/// Returns the content of [`PARTITION_FILE`]. Kafka reads only its first two lines.
pub(crate) fn partition_file(id: TopicId) -> String {
    format!("version: 0\ntopic_id: {id}\n{CHECKSUM}: {}\n", checksum(&id.to_string()))
}

/// Whether a directory belongs to this topic, even if one byte of its [`PARTITION_FILE`] is wrong.
/// The file of another topic differs in both the id and the checksum.
pub fn is_of_topic(directory: &FsDisk, id: TopicId) -> bool {
    let stored = directory.read_file(PARTITION_FILE).ok().flatten().unwrap_or_default();
    let expected = partition_file(id);
    let differences = stored.iter().zip(expected.bytes()).filter(|(one, other)| **one != *other);
    let is_nearly_equal = stored.len() == expected.len() && differences.count() <= 1;

    let directory = Directory {
        disk: directory.clone(),
        checkpoints: Checkpoints::default(),
        high_watermarks: Offsets::new(),
        unknown: None,
    };
    directory.topic_id().is_ok_and(|stored_id| stored_id == Some(id)) || is_nearly_equal
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc_fast::crc32_iscsi(text.as_bytes()))
}

/// Checks the checksum of a file's ids, if the file has one.
fn verify(disk: &FsDisk, name: &str, properties: &Properties, ids: &str) -> Result<(), LogError> {
    match properties.get(CHECKSUM) {
        Some(stored) if stored.value != checksum(ids) => Err(LogError::CorruptText {
            file: disk.path(name).display().to_string(),
            line: stored.line,
            expected: "the checksum of the ids above",
            found: format!("{:.20?}", stored.value.escape_debug().to_string()),
            remedy: RESTORE,
        }),
        _ => Ok(()),
    }
}

/// The ids of a cluster and of one of its brokers.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Identity {
    pub cluster_id: String,
    pub node_id: i32,
}

impl Identity {
    /// Reads the identity from [`META_FILE`], if that file exists.
    pub fn read(root: &FsDisk) -> Result<Option<Self>, LogError> {
        let Some(properties) = read_properties(root, META_FILE)? else { return Ok(None) };

        // With ZooKeeper the key is `broker.id`, and `cluster.id` is absent until the broker has
        // connected.
        let node = properties.get("node.id").or(properties.get("broker.id"));
        let Some(node_id) = node.and_then(|node| node.value.parse().ok()) else {
            let line = node.map_or(1, |node| node.line);
            return Err(malformed(root, META_FILE, line, "`node.id=` and a number"));
        };
        let cluster = properties.get("cluster.id");
        let cluster_id = cluster.map_or_default(|cluster| cluster.value.clone());

        verify(root, META_FILE, &properties, &format!("{cluster_id} {node_id}"))?;
        Ok(Some(Self { cluster_id, node_id }))
    }

    /// Returns the content of [`META_FILE`].
    pub(super) fn to_text(&self) -> String {
        let Self { cluster_id, node_id } = self;
        let checksum = checksum(&format!("{cluster_id} {node_id}"));
        format!("version=1\ncluster.id={cluster_id}\nnode.id={node_id}\n{CHECKSUM}={checksum}\n")
    }
}

/// The value of a key, and the number of its line.
struct Property {
    line: u64,
    value: String,
}

type Properties = BTreeMap<String, Property>;

/// Reads a properties file. Returns `None` if it is missing or empty, as it can be after a crash.
fn read_properties(disk: &FsDisk, name: &str) -> Result<Option<Properties>, LogError> {
    let bytes = disk.read_file(name)?.unwrap_or_default();
    if bytes.is_empty() {
        return Ok(None);
    }

    let mut properties = Properties::new();
    for property in klog_settings::properties::parse(&klog_settings::decode(&bytes)) {
        let property =
            property.map_err(|wrong| malformed(disk, name, wrong.line as u64, "a property"))?;
        let value = property.value.expose().trim().to_owned();
        properties.insert(property.name, Property { line: property.line as u64, value });
    }
    Ok(Some(properties))
}

fn malformed(disk: &FsDisk, name: &str, line: u64, expected: &'static str) -> LogError {
    let file = disk.path(name).display().to_string();
    let found = "none".to_owned();
    LogError::CorruptText { file, line, expected, found, remedy: RESTORE }
}

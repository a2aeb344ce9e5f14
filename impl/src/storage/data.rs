//! A broker's data folders (`log.dirs`) in Kafka's layout: startup, checkpoints and clean shutdown.
//!
//! [`layout`] reads a data folder. Every log is scanned before any file is changed, so a startup
//! that rejects a log leaves all files untouched.

pub(crate) mod acknowledged;
pub(crate) mod intact;
pub mod layout;
pub(crate) mod stray;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog_host::Files;
use klog_host::os::OsFiles;
use rustix::io::Errno;

use crate::storage::disk::{Disk as _, DiskError, FsDisk, Lock, named_twice};
use crate::storage::log::checkpoint::{self, Offsets};
use crate::storage::log::{
    Checkpoints, Log, LogConfig, LogError, SUMMARY_FILE, StoredBatch, Survey,
};
use crate::types::{BrokerEpoch, Offset};
use crate::wire::TopicId;
use acknowledged::Former;
use intact::Evidence;
use layout::{Directory, Identity, Purpose, TopicPartition, parse_directory};

/// The lock file, which has the same name as in Kafka.
const LOCK_FILE: &str = ".lock";

/// The name of a log's directory while it is being deleted. It follows Kafka's pattern.
const DELETED: &str = "deleted-0.klog-delete";

/// The files that a standalone [`Node`](crate::node::Node) keeps in its partition's directory.
const INNER_FILES: [&str; 3] =
    [checkpoint::SHUTDOWN_FILE, checkpoint::HW_FILE, checkpoint::RECOVERY_POINT_FILE];

/// Why a broker cannot use its data folders.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DataError {
    /// A log or a checkpoint is damaged, or a disk failed.
    #[error(transparent)]
    Log(#[from] LogError),
    /// Another process has locked the folder.
    #[error("{0}; stop the broker that uses this folder, or work on a copy")]
    Locked(DiskError),
    /// The folders do not belong together, or do not belong to this broker.
    #[error("{0}")]
    Mismatch(String),
}

impl From<DiskError> for DataError {
    fn from(error: DiskError) -> Self {
        Self::Log(error.into())
    }
}

/// Options for opening the data folders.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The broker's identity. Another broker's folder is rejected, and a new folder gets this
    /// identity.
    pub identity: Option<Identity>,
    /// The settings of every log.
    pub log: LogConfig,
    /// Whether to truncate a damaged log, although that may remove acknowledged records.
    pub accept_loss: bool,
    /// Whether to truncate at a torn tail or at an unwritten sector in unflushed data, even below
    /// the high watermark. A power loss can cause both kinds of damage. A broker can accept them
    /// because it fetches the truncated records again from the leader.
    pub accept_power_loss: bool,
}

/// The result of opening the data folders.
#[derive(Debug)]
#[non_exhaustive]
pub struct Started {
    /// The broker epoch of the previous incarnation, if it shut down cleanly and its logs are
    /// consistent with that (rule D3).
    pub clean_shutdown: Option<BrokerEpoch>,
    /// Each partition's log.
    pub logs: BTreeMap<TopicPartition, Opened>,
    /// One line for each truncation, loss of records or skipped directory.
    pub notes: Vec<String>,
    /// Whether a note reports lost records.
    pub has_losses: bool,
    pub(crate) damaged: BTreeMap<TopicPartition, Damaged>,
    evidence: Evidence,
}

/// A damaged log, which a starting broker neither opens nor repairs.
#[derive(Clone, Debug)]
pub(crate) struct Damaged {
    /// The topic id, or `None` if it cannot be read.
    pub topic_id: Option<TopicId>,
    /// The log's offsets according to the checkpoints.
    pub offsets: Range<Offset>,
    pub path: PathBuf,
    pub error: String,
}

/// The kind of program that opens the folders. A tool validates every batch, and fails on a damaged
/// log. A broker skips the batches that it can trust (`trust.rs`), and leaves a damaged log
/// offline.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Starter {
    Tool,
    Broker,
}

/// A recovered log.
#[derive(Debug)]
#[non_exhaustive]
#[expect(missing_docs, reason = "the names say it")]
pub struct Opened {
    pub log: Log<FsDisk>,
    pub topic_id: Option<TopicId>,
    /// The checkpointed high watermark, clamped to the log.
    pub high_watermark: Offset,
}

/// The data folders that a running broker has locked.
#[derive(Debug)]
pub struct LogDirs {
    folders: Vec<Folder>,
    config: LogConfig,
}

#[derive(Debug)]
struct Folder {
    root: FsDisk,
    _lock: Lock,
    checkpoints: BTreeMap<TopicPartition, Checkpoints>,
}

/// A log that has been scanned but not yet recovered.
struct Surveyed {
    disk: FsDisk,
    topic_id: Option<TopicId>,
    survey: Survey,
}

impl LogDirs {
    /// Locks these folders, creating any that are missing, and recovers their logs. Every log is
    /// read in full.
    pub fn open(paths: &[PathBuf], options: &Options) -> Result<(Self, Started), DataError> {
        Self::open_on(&OsFiles::shared(), paths, options, Starter::Tool)
    }

    pub(crate) fn open_on(
        files: &Arc<dyn Files>,
        paths: &[PathBuf],
        options: &Options,
        who: Starter,
    ) -> Result<(Self, Started), DataError> {
        let mut dirs = Self { folders: Vec::new(), config: options.log };
        let (clean_shutdown, logs, notes, damaged, evidence) = Default::default();
        let mut started =
            Started { clean_shutdown, logs, notes, has_losses: false, damaged, evidence };
        let (mut surveyed, mut markers) = (BTreeMap::new(), Vec::new());
        let mut identity = options.identity.clone();
        if let Some(path) = named_twice(&**files, paths) {
            let path = path.display();
            return Err(DataError::Mismatch(format!("{path} is named twice; name it once")));
        }
        let mut former = None;
        for path in paths {
            let mut folder = Folder::open(FsDisk::open_on(files, path)?, &mut identity)?;
            let former = former.get_or_insert_with(|| Former::read(&folder.root)).as_ref().ok();
            markers.push(folder.survey((options, who, former), &mut surveyed, &mut started)?);
            dirs.folders.push(folder);
        }
        let is_whole = surveyed.values().all(|it: &Surveyed| it.survey.is_whole());
        let marker = markers.first().copied().flatten();
        started.clean_shutdown =
            marker.filter(|_| is_whole && markers.iter().all(|it| *it == marker));
        if marker.is_some() && started.clean_shutdown.is_none() {
            let note = "the start is unclean despite the clean shutdown marker";
            started.notes.push(note.to_owned());
        }
        if let Some(former) = former {
            started.evidence = Evidence::gather(former, &surveyed);
        }

        // Nothing has been changed so far. Remove the clean shutdown markers first (KAFKA-10471).
        for folder in &mut dirs.folders {
            checkpoint::take_clean_shutdown(&mut folder.root)?;
            folder.remove_acknowledged()?;
            folder.identify(options.identity.as_ref())?;
        }
        for it in surveyed.values_mut() {
            checkpoint::take_clean_shutdown(&mut it.disk)?;
        }
        for (partition, Surveyed { disk, topic_id, survey }) in surveyed {
            let known = survey.checkpoints.high_watermark;
            let (log, _) = Log::recover(disk, options.log, survey)?;
            let high_watermark = known.clamp(log.start(), log.leo());
            started.logs.insert(partition, Opened { log, topic_id, high_watermark });
        }
        dirs.checkpoint(&mut started.with_high_watermarks())?;
        for disk in started.logs.values_mut().map(|it| it.log.disk_mut()) {
            for name in INNER_FILES {
                if checkpoint::remove_if_there(disk, name)? {
                    disk.sync_dir()?;
                }
            }
        }
        Ok((dirs, started))
    }

    /// Creates an empty log in the folder with the fewest logs.
    pub fn create(
        &mut self,
        partition: &TopicPartition,
        id: TopicId,
    ) -> Result<Log<FsDisk>, DataError> {
        let name = format!("{}-{}", partition.0, partition.1);
        let is_legal =
            parse_directory(&name).is_some_and(|it| it == (partition.clone(), Purpose::Current));
        let is_new = self.folders.iter().all(|it| !it.root.system().exists(&it.root.path(&name)));
        let folder = self.folders.iter_mut().min_by_key(|it| it.checkpoints.len());
        let Some(folder) = folder.filter(|_| is_legal && is_new) else {
            let name = name.escape_debug();
            return Err(DataError::Mismatch(format!(
                "{name} exists or is not a legal name; choose another"
            )));
        };
        let mut disk = FsDisk::open_on(folder.root.system(), folder.root.path(&name))?;
        disk.replace(layout::PARTITION_FILE, format!("version: 0\ntopic_id: {id}").as_bytes())?;
        folder.checkpoints.insert(partition.clone(), Checkpoints::default());
        Ok(Log::open(disk, self.config)?.0)
    }

    /// Removes these logs' checkpoint entries. This must precede removing the logs, or a new log
    /// with the same name would seem to have lost records.
    fn forget(&mut self, partitions: &[TopicPartition]) -> Result<(), LogError> {
        for folder in &mut self.folders {
            folder.checkpoints.retain(|partition, _| !partitions.contains(partition));
        }
        self.checkpoint(&mut [])
    }

    /// Deletes these logs, which must be closed.
    pub fn remove(&mut self, partitions: &[TopicPartition]) -> Result<(), LogError> {
        self.forget(partitions)?;
        for (folder, (topic, index)) in
            self.folders.iter().flat_map(|folder| partitions.iter().map(move |it| (folder, it)))
        {
            folder.root.remove_directory(&format!("{topic}-{index}"), DELETED)?;
        }
        Ok(())
    }

    /// Gives this identity to each folder that has none.
    pub fn identify(&mut self, identity: &Identity) -> Result<(), LogError> {
        self.folders.iter_mut().try_for_each(|folder| folder.identify(Some(identity)))
    }

    /// Captures these logs' offsets for the next [`checkpoint`](Self::checkpoint). Another thread
    /// can then write the checkpoint while the logs stay in use. The logs keep their `log-start`
    /// and `truncated-to` files, which override the checkpoint.
    pub(crate) fn stage(&mut self, logs: &mut [(&mut Log<FsDisk>, Offset)]) {
        for folder in &mut self.folders {
            for (log, high_watermark) in &mut *logs {
                if let Some(partition) = folder.partition_at(log.disk().root()) {
                    folder.checkpoints.insert(partition, log.before_checkpoint(*high_watermark));
                }
            }
        }
    }

    /// Writes the log start, recovery point and high watermark of each of these logs. The entries
    /// of other logs stay.
    pub fn checkpoint(&mut self, logs: &mut [(&mut Log<FsDisk>, Offset)]) -> Result<(), LogError> {
        self.stage(logs);
        for folder in &mut self.folders {
            folder.write(checkpoint::LOG_START_FILE, |it| Some(it.start).filter(|it| it.0 > 0))?;
            folder.write(checkpoint::RECOVERY_POINT_FILE, |it| Some(it.recovery_point))?;
            folder.write(checkpoint::HW_FILE, |it| Some(it.high_watermark))?;
        }
        let is_ours = |log: &Log<FsDisk>| {
            self.folders.iter().any(|folder| folder.partition_at(log.disk().root()).is_some())
        };
        logs.iter_mut().filter(|it| is_ours(it.0)).try_for_each(|it| it.0.after_checkpoint())
    }

    /// Flushes and checkpoints the logs, and then writes the clean shutdown marker (rule D3).
    /// `logs` must include every open log.
    pub fn shut_down(
        mut self,
        logs: &mut [(&mut Log<FsDisk>, Offset)],
        epoch: BrokerEpoch,
    ) -> Result<(), LogError> {
        for (log, _) in &mut *logs {
            log.flush()?;
        }
        self.checkpoint(logs)?;
        for folder in &mut self.folders {
            checkpoint::write_clean_shutdown(&mut folder.root, epoch)?;
        }
        self.folders.iter_mut().try_for_each(Folder::remove_acknowledged)
    }
}

impl Started {
    /// The logs in the form that [`LogDirs::checkpoint`] and [`LogDirs::shut_down`] expect.
    pub fn with_high_watermarks(&mut self) -> Vec<(&mut Log<FsDisk>, Offset)> {
        self.logs.values_mut().map(|it| (&mut it.log, it.high_watermark)).collect()
    }
}

impl Folder {
    /// Locks a folder and checks it against `identity`, which comes from the broker or from an
    /// earlier folder.
    fn open(root: FsDisk, identity: &mut Option<Identity>) -> Result<Self, DataError> {
        let lock = root.lock(LOCK_FILE).map_err(|error| match error.source.kind() {
            ErrorKind::WouldBlock => DataError::Locked(error),
            _ => error.into(),
        })?;
        if let Some(own) = Identity::read(&root)? {
            let expected = identity.get_or_insert_with(|| own.clone());
            let is_same_cluster =
                own.cluster_id.is_empty() || own.cluster_id == expected.cluster_id;
            if own.node_id != expected.node_id || !is_same_cluster {
                let show =
                    |it: &Identity| format!("node {} of cluster {:?}", it.node_id, it.cluster_id);
                let (file, own, expected) =
                    (root.path(layout::META_FILE), show(&own), show(expected));
                return Err(DataError::Mismatch(format!(
                    "{}: it belongs to {own}, not to {expected}; name the folders of one broker",
                    file.display()
                )));
            }
        }
        Ok(Self { checkpoints: layout::read_checkpoints(&root)?, root, _lock: lock })
    }

    /// Scans the folder's logs. Returns the broker epoch in its clean shutdown marker, unless a
    /// whole log is missing or the marker is stale.
    fn survey(
        &mut self,
        (options, who, former): (&Options, Starter, Option<&Former>),
        surveyed: &mut BTreeMap<TopicPartition, Surveyed>,
        Started { notes, has_losses, damaged, .. }: &mut Started,
    ) -> Result<Option<BrokerEpoch>, DataError> {
        let (mut inner_markers, names) = (Vec::new(), self.root.directories()?);
        for name in &names {
            let path = self.root.path(name);
            let Some((partition, Purpose::Current)) = parse_directory(name) else {
                if name != layout::QUORUM_DIRECTORY {
                    notes.push(format!("{} is left alone", path.display()));
                }
                continue;
            };
            let other = surveyed.get(&partition).map(|it| it.disk.root());
            if let Some(other) = other.or(damaged.get(&partition).map(|it| &*it.path)) {
                let (one, other) = (path.display(), other.display());
                let remedy = "move the stale one away; `klog compare` shows how they differ";
                return Err(DataError::Mismatch(format!("{one} is also at {other}; {remedy}")));
            }
            let disk = FsDisk::existing_on(self.root.system(), path);
            inner_markers.push(checkpoint::read_clean_shutdown(&disk)?);
            match self.survey_log((&partition, &disk), (options, who), former, notes) {
                Ok(it) => drop(surveyed.insert(partition, it)),
                Err(error) if who == Starter::Tool => return Err(error.into()),
                Err(error) => {
                    let known = self.checkpoints.get(&partition).copied().unwrap_or_default();
                    damaged.insert(partition, Damaged::of(disk, known, error)?);
                }
            }
        }
        // In klog's first storage layout each partition directory has its own clean shutdown
        // marker.
        let inner = inner_markers.first().copied().flatten();
        let inner = inner.filter(|_| inner_markers.iter().all(|it| *it == inner));
        let marker = checkpoint::read_clean_shutdown(&self.root)?.or(inner);
        let gone = layout::gone(&self.root, &self.checkpoints, &names);
        // Ignore the marker if `.klog_acknowledged` exists, because a clean shutdown removes that
        // file. Both can exist if a backup of a running broker was restored over this folder.
        let has_run = self.root.len(layout::ACKNOWLEDGED_FILE)?.is_some();
        let marker = marker.filter(|_| gone.is_empty() && !has_run);
        let is_shorter = |it: &Surveyed| it.survey.damage.is_some() || !it.survey.losses.is_empty();
        *has_losses |= !gone.is_empty() || surveyed.values().any(is_shorter);
        notes.extend(gone);
        let present: BTreeSet<_> =
            names.iter().filter_map(|it| Some(parse_directory(it)?.0)).collect();
        self.checkpoints.retain(|partition, _| present.contains(partition));
        Ok(marker)
    }

    /// Scans one log. An invalid last batch normally counts as a torn tail, but counts as
    /// corruption if it was acknowledged and has its full length. The recovery point is then moved
    /// past that batch, so that every later startup also finds the corruption.
    fn survey_log(
        &mut self,
        (partition, disk): (&TopicPartition, &FsDisk),
        (options, who): (&Options, Starter),
        former: Option<&Former>,
        notes: &mut Vec<String>,
    ) -> Result<Surveyed, LogError> {
        let outer = self.checkpoints.get(partition).map(|it| (partition.clone(), *it));
        let before = notes.len();
        let directory = Directory::on(disk.clone(), outer)?;
        let is_trusted = who == Starter::Broker && trust::is_trusted(&self.root, &directory);
        let surveyed = Surveyed::of(directory, (options, is_trusted), notes)?;
        let end = former
            .filter(|_| surveyed.survey.torn.is_some())
            .and_then(|it| it.written_end(partition, disk));
        let Some(end) = end.filter(|end| *end > surveyed.survey.leo) else { return Ok(surveyed) };
        notes.truncate(before);
        self.checkpoints.entry(partition.clone()).or_default().recovery_point = end;
        self.survey_log((partition, disk), (options, Starter::Tool), None, notes)
    }

    fn identify(&mut self, identity: Option<&Identity>) -> Result<(), LogError> {
        if let (Some(Identity { cluster_id, node_id }), None) =
            (identity, Identity::read(&self.root)?)
        {
            let text = format!("version=1\ncluster.id={cluster_id}\nnode.id={node_id}\n");
            self.root.replace(layout::META_FILE, text.as_bytes())?;
        }
        Ok(())
    }

    fn remove_acknowledged(&mut self) -> Result<(), LogError> {
        if checkpoint::remove_if_there(&mut self.root, layout::ACKNOWLEDGED_FILE)? {
            self.root.sync_dir()?;
        }
        Ok(())
    }

    fn partition_at(&self, path: &Path) -> Option<TopicPartition> {
        let name = path.file_name()?.to_str().filter(|name| self.root.path(name) == path)?;
        Some(parse_directory(name)?.0)
    }

    fn write(
        &mut self,
        name: &str,
        of: fn(&Checkpoints) -> Option<Offset>,
    ) -> Result<(), LogError> {
        let entries = self.checkpoints.iter().filter_map(|it| Some((it.0.clone(), of(it.1)?)));
        checkpoint::write_offsets(&mut self.root, name, &entries.collect::<Offsets>())
    }
}

impl Damaged {
    /// An unreadable sector counts as damage. Other I/O errors, such as missing permissions or too
    /// many open files, are returned.
    fn of(mut disk: FsDisk, known: Checkpoints, error: LogError) -> Result<Self, LogError> {
        if let LogError::Disk(it) = &error
            && Errno::from_io_error(&it.source) != Some(Errno::IO)
        {
            return Err(error);
        }
        // Remove the log's summary file, so that the next startup scans the whole log and finds the
        // damage again.
        disk.remove(SUMMARY_FILE).and_then(|()| disk.sync_dir()).ok();
        Ok(Self {
            path: disk.root().to_owned(),
            topic_id: Directory::on(disk, None).and_then(|it| it.topic_id()).ok().flatten(),
            offsets: known.start..known.recovery_point.max(known.high_watermark),
            error: error.to_string(),
        })
    }
}

impl Surveyed {
    fn of(
        directory: Directory,
        (options, is_trusted): (&Options, bool),
        notes: &mut Vec<String>,
    ) -> Result<Self, LogError> {
        let (topic_id, Directory { disk, checkpoints, .. }) = (directory.topic_id()?, directory);
        let unseen = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
        let mut config = options.log;
        if is_trusted {
            config.recovery_point = checkpoints.as_amended_in(&disk)?.recovery_point;
        }
        let mut survey = Survey::of(&disk, &config, checkpoints, unseen)?;
        if is_trusted && survey.damage.is_some() && survey.torn.is_none() && !survey.is_hole {
            // The first scan skipped the log below the recovery point, so scan it all. That part
            // may have earlier damage, or may show that an offset gap is due to compaction.
            survey = Survey::of(&disk, &options.log, checkpoints, unseen)?;
        }
        let recovery_point = survey.checkpoints.recovery_point;
        let is_unflushed =
            (survey.torn.is_some() || survey.is_hole) && survey.leo >= recovery_point;
        let accepts = options.accept_loss || options.accept_power_loss && is_unflushed;
        if let Some(damage) = survey.damage.take_if(|_| !accepts) {
            return Err(damage);
        }
        let (path, leo) = (disk.root().display(), survey.leo);
        notes.extend(survey.chores().iter().map(|chore| format!("{path}: {chore}")));
        match (&survey.damage, &survey.torn) {
            (Some(LogError::Corrupt { file, position, .. }), _) => notes.push(format!(
                "{file}: truncated at byte {position}, so records from offset {leo} on are lost; \
                 the bytes after it are kept in files that end in .cut"
            )),
            (_, Some(torn)) if !survey.is_preallocated => notes.push(format!(
                "{}: from byte {} on, {} bytes were a torn tail ({}), and are truncated",
                torn.file, torn.position, torn.bytes, torn.reason
            )),
            _ => {}
        }
        notes.extend(survey.losses.iter().cloned());
        Ok(Self { disk, topic_id, survey })
    }
}

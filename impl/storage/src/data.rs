//! A broker's data folders (`log.dirs`) in Kafka's layout: startup, checkpoints and clean shutdown.
//!
//! Startup has two phases. First every log is surveyed, and nothing is repaired (`folder.rs`). Only
//! then is each log recovered, so a startup that rejects a log leaves all logs untouched.
//! [`layout`] reads the files at the root of a data folder.
//!
//! Startup also finds out whether records may have been lost. A clean shutdown leaves a marker file
//! in each folder, which counts only if every log is *whole*, with nothing to truncate and no sign
//! of a loss. After a crash, the *evidence* is what the broker's previous run noted about the
//! records that it acknowledged (`acknowledged.rs`, `intact.rs`).

pub mod acknowledged;
mod folder;
mod folders;
pub mod intact;
pub mod layout;
pub mod provisional;
pub mod rebuild;
pub mod stray;
mod trust;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog_core::types::{BrokerEpoch, Offset};
use klog_host::os::OsFiles;
use klog_host::{DiskSpace, Files};
use klog_wire::TopicId;

use crate::disk::{Disk as _, DiskError, FsDisk, named_twice};
use crate::log::{Checkpoints, Log, LogConfig, LogError, checkpoint};
use acknowledged::Former;
pub use folder::is_locked;
use folder::{Folder, Surveyed};
use folders::Folders;
use intact::Evidence;
use layout::{Identity, Purpose, TopicPartition, parse_directory};

/// The files that a start moves from a partition's directory to its data folder.
const INNER_FILES: [&str; 3] =
    [checkpoint::SHUTDOWN_FILE, checkpoint::HW_FILE, checkpoint::RECOVERY_POINT_FILE];

/// Why a broker cannot use its data folders.
#[derive(Debug, thiserror::Error)]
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
    pub damaged: BTreeMap<TopicPartition, Damaged>,
    /// The broker epoch of the run that these folders are from, unless that ended cleanly.
    pub crashed_in: Option<BrokerEpoch>,
    /// What the previous run acknowledged in each log, read before recovery changed any file.
    evidence: Evidence,
}

/// A damaged log, which a starting broker neither opens nor repairs.
#[derive(Clone, Debug)]
pub struct Damaged {
    /// The topic id, or `None` if it cannot be read.
    pub topic_id: Option<TopicId>,
    /// The log's entries in the data folder's checkpoints.
    pub checkpoints: Checkpoints,
    pub disk: FsDisk,
    pub error: String,
}

impl Damaged {
    /// The log's offsets according to the checkpoints.
    pub fn offsets(&self) -> Range<Offset> {
        let Checkpoints { start, recovery_point, high_watermark, .. } = self.checkpoints;
        start..recovery_point.max(high_watermark)
    }
}

/// The kind of program that opens the folders. A tool validates every batch, and fails on a damaged
/// log or checkpoint. A broker skips the batches that it can trust (`trust.rs`), leaves a damaged
/// log offline, and does without a damaged checkpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Starter<'a> {
    Tool,
    /// `lost` has the numbers of the folders that the operator has given up (`folders.rs`).
    /// `metadata` is the folder that has the quorum's directory.
    Broker {
        lost: &'a BTreeSet<u32>,
        metadata: &'a Path,
    },
}

/// A recovered log.
#[derive(Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Opened {
    pub log: Log<FsDisk>,
    pub topic_id: Option<TopicId>,
    /// The checkpointed high watermark, clamped to the log.
    pub high_watermark: Offset,
}

/// The data folders that a running broker has locked.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LogDirs {
    folders: Vec<Folder>,
    config: LogConfig,
}

impl LogDirs {
    /// Locks these folders, creating any that are missing, and recovers their logs. Every log is
    /// read in full.
    pub fn open(paths: &[PathBuf], options: &Options) -> Result<(Self, Started), DataError> {
        Self::open_in(&OsFiles::shared(), paths, options)
    }

    /// Like [`Self::open`], on any file system.
    pub fn open_in(
        files: &Arc<dyn Files>,
        paths: &[PathBuf],
        options: &Options,
    ) -> Result<(Self, Started), DataError> {
        Self::open_on(files, paths, options, Starter::Tool)
    }

    /// Surveys the logs of all folders, decides whether the last shutdown was clean, and then
    /// recovers the logs.
    pub fn open_on(
        files: &Arc<dyn Files>,
        paths: &[PathBuf],
        options: &Options,
        program: Starter<'_>,
    ) -> Result<(Self, Started), DataError> {
        if let Some(path) = named_twice(&**files, paths) {
            let path = path.display();
            return Err(DataError::Mismatch(format!("{path} is named twice; name it once")));
        }
        // Each folder of a broker lists the others, which reveals a disk that is not mounted.
        let folder_list = match program {
            Starter::Broker { lost, metadata } => {
                Some(Folders::check(broker_roots(files, paths, metadata), lost)?)
            }
            Starter::Tool => None,
        };

        // Lock the folders, and read their checkpoints. All folders must belong to one broker, so
        // `open` fills in `identity` from the first folder if the caller gave none. `prepare`
        // returns a reason if a checkpoint is damaged or a flush has failed. A loss could then go
        // unnoticed, so one such folder is enough to distrust the evidence for every log.
        let mut dirs = Self { folders: Vec::new(), config: options.log };
        let mut started = Started::empty();
        let mut identity = options.identity.clone();
        let mut distrust_reason = None;
        for path in paths {
            let mut folder = Folder::open(FsDisk::open_on(files, path)?, &mut identity)?;
            distrust_reason = distrust_reason.or(folder.prepare(program, &mut started.notes)?);
            dirs.folders.push(folder);
        }

        // A run that did not end cleanly leaves its broker epoch in a folder, and the highest epoch
        // is that of the previous run. `Former` is what that run noted in the machine's memory: how
        // far it had acknowledged each log. Reading it fails with a reason if those notes are gone
        // or cannot be trusted, as after a reboot.
        let roots = dirs.folders.iter().map(|folder| &folder.root);
        let last_used = roots.max_by_key(|root| Former::epoch_in(root));
        started.crashed_in = last_used.and_then(Former::epoch_in);
        let previous_run = last_used.map(Former::read);
        let trusted_run = previous_run.as_ref().and_then(|read| read.as_ref().ok());

        // Scan each folder's logs into `surveyed`. A folder's `marker` is the broker epoch in its
        // clean shutdown marker, or `None` if that file is missing or out of date.
        let mut surveyed = BTreeMap::new();
        let mut markers = Vec::new();
        for folder in &mut dirs.folders {
            let marker =
                folder.survey(options, program, trusted_run, &mut surveyed, &mut started)?;
            // A new folder has no marker, which a broker overlooks. If the folder replaces one that
            // had logs, the broker notices that when it compares its logs with the metadata.
            if program == Starter::Tool || !folder.is_new()? {
                markers.push(marker);
            }
        }

        // The shutdown was clean if all folders have the same marker, and no log contradicts it.
        let are_whole = distrust_reason.is_none()
            && surveyed.values().all(|log: &Surveyed| log.survey.is_whole());
        let marker = markers.first().copied().flatten();
        let markers_agree = markers.iter().all(|other| *other == marker);
        if are_whole && markers_agree {
            started.clean_shutdown = marker;
        }
        if marker.is_some() && started.clean_shutdown.is_none() {
            let note = "the start is unclean despite the clean shutdown marker";
            started.notes.push(note.to_owned());
        }

        // Pair each log with what the previous run acknowledged in it. After recovery, the broker
        // checks that those records are still there.
        if let Some(previous_run) = previous_run {
            started.evidence = Evidence::gather(previous_run, &surveyed);
        }
        if let Some(reason) = distrust_reason {
            started.evidence.distrust(reason);
        }

        // No log has been changed so far, and the markers must go before one is. Otherwise a crash
        // after that change would pass for a clean shutdown (KAFKA-10471). After a clean shutdown a
        // broker changes no log until it has registered, so it keeps the markers for now. In both
        // cases the previous run's notes are removed, since they have been read.
        let kept_marker = started.clean_shutdown.filter(|_| program != Starter::Tool);
        for folder in &mut dirs.folders {
            match kept_marker {
                Some(epoch) => folder.keep_clean(epoch)?,
                None => _ = checkpoint::take_clean_shutdown(&mut folder.root)?,
            }
            folder.remove_acknowledged()?;
            folder.identify(options.identity.as_ref())?;
        }
        // Only now that the start is accepted do the folders get the current list.
        if let Some(folder_list) = folder_list {
            folder_list.record()?;
        }
        // A log that was written without a data folder has its marker in its own directory. Remove
        // those too, and only then repair and open the logs.
        for log in surveyed.values_mut() {
            checkpoint::take_clean_shutdown(&mut log.disk)?;
        }

        for (partition, log) in surveyed {
            started.logs.insert(partition, log.recover(options.log)?);
        }
        dirs.take_over(&mut started.with_high_watermarks())?;
        Ok((dirs, started))
    }

    /// Removes the clean shutdown markers that a broker's start has kept. No log may be written
    /// before.
    pub fn forget_clean_shutdown(&mut self) -> Result<(), LogError> {
        for folder in &mut self.folders {
            checkpoint::take_clean_shutdown(&mut folder.root)?;
        }
        Ok(())
    }

    /// Checkpoints logs that have just been recovered, and removes the checkpoints inside them.
    fn take_over(&mut self, logs: &mut [(&mut Log<FsDisk>, Offset)]) -> Result<(), LogError> {
        self.checkpoint(logs)?;
        for disk in logs.iter_mut().map(|(log, _)| log.disk_mut()) {
            for name in INNER_FILES {
                if checkpoint::remove_if_there(disk, name)? {
                    disk.sync_dir()?;
                }
            }
        }
        Ok(())
    }

    /// Opens a log that was damaged at startup, and has been rebuilt in the same place.
    pub fn reopen(&mut self, name: &TopicPartition, disk: &FsDisk) -> Result<Opened, LogError> {
        let folder =
            self.folders.iter_mut().find(|folder| folder.partition_at(disk.root()).is_some());
        let folder = folder.expect("the log was found in one of the folders");
        let options = Options { log: self.config, ..Options::default() };
        let surveyed =
            folder.survey_log(name, disk, &options, Starter::Tool, None, &mut Vec::new())?;

        let mut opened = surveyed.recover(self.config)?;
        self.take_over(&mut [(&mut opened.log, opened.high_watermark)])?;
        Ok(opened)
    }

    /// Creates an empty log in the folder with the fewest logs, among those that are not full.
    pub fn create(
        &mut self,
        partition: &TopicPartition,
        id: TopicId,
    ) -> Result<Log<FsDisk>, DataError> {
        let name = directory_name(partition);
        let is_legal = parse_directory(&name) == Some((partition.clone(), Purpose::Current));
        let is_new = !self.folders.iter().any(|folder| folder.has(&name));
        let folder = self.folders.iter_mut().min_by_key(|folder| {
            let is_full = folder.root.disk_space() < DiskSpace::Enough;
            (is_full, folder.checkpoints.len())
        });
        let Some(folder) = folder.filter(|_| is_legal && is_new) else {
            let name = name.escape_debug();
            return Err(DataError::Mismatch(format!(
                "{name} exists or is not a legal name; choose another"
            )));
        };

        let mut disk = folder.root.create_directory(&name)?;
        disk.swap_in(layout::PARTITION_FILE, layout::partition_file(id).as_bytes())?;
        folder.checkpoints.insert(partition.clone(), Checkpoints::default());
        // This flushes the directory, once it has created the first segment.
        let (log, _) = Log::open(disk, self.config)?;
        Ok(log)
    }

    /// Removes these logs' checkpoint entries. This must precede removing the logs, or a new log
    /// with the same name would seem to have lost records.
    fn forget(&mut self, partitions: &[TopicPartition]) -> Result<(), LogError> {
        for folder in &mut self.folders {
            for partition in partitions {
                folder.checkpoints.remove(partition);
                folder.copies.remove(partition);
            }
        }
        self.write_staged()
    }

    /// Deletes these logs, which must be closed, and their provisional copies.
    pub fn remove(&mut self, partitions: &[TopicPartition]) -> Result<(), LogError> {
        self.forget(partitions)?;
        for Folder { root, .. } in &self.folders {
            let copies = provisional::Provisional::list(root, partitions)?;
            let copies = copies.into_iter().map(|(name, _)| name);
            let logs = partitions.iter().map(directory_name);
            let aside = (0_u32..).map(|number| format!("deleted-{number}{}", stray::DELETED));
            root.remove_directories(copies.chain(logs).zip(aside))?;
        }
        Ok(())
    }

    /// Continues in `root`, which must be a copy of the only folder.
    pub fn move_to(&mut self, root: &FsDisk) {
        self.folders[0].root = root.clone();
    }

    /// Gives this identity to each folder that has none.
    pub fn identify(&mut self, identity: &Identity) -> Result<(), LogError> {
        self.folders.iter_mut().try_for_each(|folder| folder.identify(Some(identity)))
    }

    /// Captures these logs' offsets for [`Self::write_staged`]. Another thread can then write the
    /// checkpoint while the logs stay in use. The logs keep their `log-start` and `truncated-to`
    /// files, which override the checkpoint.
    pub fn stage(&mut self, logs: &mut [(&mut Log<FsDisk>, Offset)]) {
        for folder in &mut self.folders {
            for (log, high_watermark) in &mut *logs {
                if let Some(partition) = folder.partition_at(log.disk().root()) {
                    folder.checkpoints.insert(partition, log.before_checkpoint(*high_watermark));
                }
            }
        }
    }

    /// Writes the offsets that were last [staged](Self::stage).
    pub fn write_staged(&mut self) -> Result<(), LogError> {
        for folder in &mut self.folders {
            folder.write_starts()?;
            folder.write(checkpoint::RECOVERY_POINT_FILE, |known| Some(known.recovery_point))?;
            folder.write(checkpoint::HW_FILE, |known| Some(known.high_watermark))?;
        }
        Ok(())
    }

    /// Writes the log start, recovery point and high watermark of each of these logs. The entries
    /// of other logs stay.
    pub fn checkpoint(&mut self, logs: &mut [(&mut Log<FsDisk>, Offset)]) -> Result<(), LogError> {
        self.stage(logs);
        self.write_staged()?;
        for (log, _) in logs {
            let path = log.disk().root();
            if self.folders.iter().any(|folder| folder.partition_at(path).is_some()) {
                log.after_checkpoint()?;
            }
        }
        Ok(())
    }

    /// Makes the starts of these logs durable, with the same number of flushes for any number of
    /// logs.
    pub fn store_starts(&mut self, logs: &mut [&mut Log<FsDisk>]) -> Result<(), LogError> {
        // Recovery accepts a log that ends below its start only if the checkpointed high watermark
        // confirms that start (rule D5). It rises no further, so that a restart finds the same high
        // watermark as without this write (rule D1).
        for folder in &mut self.folders {
            for log in &mut *logs {
                if let Some(partition) = folder.partition_at(log.disk().root()) {
                    let known = folder.checkpoints.entry(partition).or_default();
                    known.start = log.before_storing_start();
                    known.high_watermark = known.high_watermark.max(known.start);
                }
            }
        }

        let is_unflushed = logs.iter().any(|log| log.flushed() < log.start());
        for folder in &mut self.folders {
            if is_unflushed {
                folder.write(checkpoint::HW_FILE, |known| Some(known.high_watermark))?;
            }
            folder.write_starts()?;
        }
        Ok(())
    }

    /// Flushes and checkpoints the logs, and then writes the clean shutdown marker (rule D3).
    /// `logs` must include every open log.
    pub fn shut_down(
        mut self,
        logs: &mut [(&mut Log<FsDisk>, Offset)],
        epoch: BrokerEpoch,
    ) -> Result<(), LogError> {
        for (log, _) in &mut *logs {
            log.flush_and_close()?;
        }
        self.checkpoint(logs)?;

        for folder in &mut self.folders {
            folder.mark_clean(epoch, logs.iter().map(|(log, _)| &**log))?;
        }
        self.folders.iter_mut().try_for_each(Folder::remove_acknowledged)
    }
}

/// The name of a partition's directory, such as `orders-0`.
pub fn directory_name((topic, index): &TopicPartition) -> String {
    format!("{topic}-{index}")
}

/// A broker's data folders, and its metadata folder unless that is one of them.
fn broker_roots(files: &Arc<dyn Files>, paths: &[PathBuf], metadata: &Path) -> Vec<FsDisk> {
    let mut roots = [paths, &[metadata.to_owned()]].concat();
    if paths.iter().any(|path| path == metadata) || named_twice(&**files, &roots).is_some() {
        roots.pop();
    }
    roots.iter().map(|path| FsDisk::existing_on(files, path)).collect()
}

impl Started {
    fn empty() -> Self {
        Self {
            clean_shutdown: None,
            logs: BTreeMap::new(),
            notes: Vec::new(),
            has_losses: false,
            damaged: BTreeMap::new(),
            crashed_in: None,
            evidence: Evidence::default(),
        }
    }

    /// The logs in the form that [`LogDirs::checkpoint`] and [`LogDirs::shut_down`] expect.
    pub fn with_high_watermarks(&mut self) -> Vec<(&mut Log<FsDisk>, Offset)> {
        self.logs.values_mut().map(|opened| (&mut opened.log, opened.high_watermark)).collect()
    }
}

//! One data folder: its lock, its identity, its checkpoints, and the scan of its logs at startup.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::ops::{ControlFlow, Range};
use std::path::Path;

use klog_core::types::{BrokerEpoch, Epoch, Offset};
use klog_host::Files;
use klog_wire::TopicId;
use rustix::io::Errno;

use super::acknowledged::{Former, entries_path};
use super::layout::{self, Directory, Identity, Purpose, TopicPartition, parse_directory};
use super::provisional::Provisional;
use super::{Damaged, DataError, Opened, Options, Started, Starter, directory_name, trust};
use crate::disk::{Disk as _, FsDisk, Lock};
use crate::log::checkpoint::{self, EpochStart, LogEnds, Offsets};
use crate::log::{
    Checkpoints, Log, LogConfig, LogError, SUMMARY_FILE, StoredBatch, Survey, is_segment,
    split_name,
};

/// The lock file, which has the same name as in Kafka.
const LOCK_FILE: &str = ".lock";

/// Whether another process has locked this folder.
pub fn is_locked(files: &dyn Files, folder: &Path) -> bool {
    let path = folder.join(LOCK_FILE);
    files.exists(&path)
        && files.lock(&path).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
}

/// A data folder, which stays locked while this value exists.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Folder {
    pub root: FsDisk,
    _lock: Lock,
    pub checkpoints: BTreeMap<TopicPartition, Checkpoints>,
    /// The provisional copies that were found at startup, until their logs are opened.
    pub copies: BTreeMap<TopicPartition, Vec<Provisional>>,
}

/// A log that has been scanned but not yet recovered.
pub struct Surveyed {
    pub disk: FsDisk,
    pub topic_id: Option<TopicId>,
    pub survey: Survey,
}

impl Folder {
    /// Locks a folder and checks it against `identity`, which comes from the broker or from an
    /// earlier folder.
    pub fn open(root: FsDisk, identity: &mut Option<Identity>) -> Result<Self, DataError> {
        let lock = root.lock(LOCK_FILE).map_err(|error| match error.source.kind() {
            ErrorKind::WouldBlock => DataError::Locked(error),
            _ => error.into(),
        })?;

        if let Some(stored) = Identity::read(&root)? {
            let expected = identity.get_or_insert_with(|| stored.clone());
            // Under ZooKeeper, a folder has no cluster id until its broker has connected.
            let is_same_cluster =
                stored.cluster_id.is_empty() || stored.cluster_id == expected.cluster_id;
            if stored.node_id != expected.node_id || !is_same_cluster {
                let show = |identity: &Identity| {
                    format!("node {} of cluster {:?}", identity.node_id, identity.cluster_id)
                };
                let file = root.path(layout::META_FILE);
                let stored = show(&stored);
                let expected = show(expected);
                return Err(DataError::Mismatch(format!(
                    "{}: it belongs to {stored}, not to {expected}; name the folders of one broker",
                    file.display()
                )));
            }
        }
        Ok(Self { checkpoints: BTreeMap::new(), copies: BTreeMap::new(), root, _lock: lock })
    }

    /// Whether the folder has a file or directory of this name.
    pub fn has(&self, name: &str) -> bool {
        self.root.system().exists(&self.root.path(name))
    }

    /// Whether the folder has neither an identity nor a log.
    pub fn is_new(&self) -> Result<bool, LogError> {
        let has_log = self.root.directories()?.iter().any(|name| parse_directory(name).is_some());
        Ok(!has_log && Identity::read(&self.root)?.is_none())
    }

    /// Reads the checkpoints, and makes sure that the scan will see what the disk holds. Returns a
    /// reason why no log can count as intact, if there is one.
    pub fn prepare(
        &mut self,
        starter: Starter<'_>,
        notes: &mut Vec<String>,
    ) -> Result<Option<&'static str>, LogError> {
        let mut doubt = None;
        self.checkpoints = loop {
            match layout::read_checkpoints(&self.root) {
                Err(error) if starter != Starter::Tool => {
                    let note = checkpoint::reset_damaged(&mut self.root, &error)?.ok_or(error)?;
                    notes.push(note);
                    doubt = Some("a checkpoint is damaged");
                }
                read => break read?,
            }
        };

        if starter != Starter::Tool {
            notes.extend(super::rebuild::finish_interrupted(&self.root)?);
        }

        let was_clean = checkpoint::read_clean_shutdown(&self.root)?.is_some();
        if !was_clean && let Err(error) = self.forget_page_cache() {
            notes.push(format!("cannot flush {}: {error}", self.root.root().display()));
            doubt = Some("a flush has failed");
        }
        Ok(doubt)
    }

    /// Flushes the folder, and evicts the segments that may have been unflushed. After a failed
    /// flush, the page cache can hold records that the disk lacks, and no later flush writes them.
    fn forget_page_cache(&self) -> io::Result<()> {
        let system = self.root.system();
        let names = self.root.directories().unwrap_or_default();
        let logs: Vec<_> =
            names.iter().filter_map(|name| Some((name, parse_directory(name)?))).collect();
        let flushed = if logs.is_empty() { Ok(()) } else { system.flush_all(self.root.root()) };

        for (name, (partition, purpose)) in logs {
            if purpose != Purpose::Current {
                continue;
            }
            let disk = FsDisk::existing_on(system, self.root.path(name));
            let known = self.checkpoints.get(&partition).copied().unwrap_or_default();
            let recovery_point = known.as_amended_in(&disk).unwrap_or_default().recovery_point;

            let mut segments = disk.list().unwrap_or_default();
            segments.retain(|name| is_segment(name));
            let starts_by_recovery_point =
                |name: &String| split_name(name).is_some_and(|(base, _)| base <= recovery_point);
            // The last segment that starts by the recovery point may extend beyond it.
            let first_unflushed =
                segments.partition_point(starts_by_recovery_point).saturating_sub(1);
            for name in &segments[first_unflushed..] {
                // The scan reports a file that cannot be opened.
                system.evict(&disk.path(name)).ok();
            }
        }
        flushed
    }

    /// Scans the folder's logs, and adds each to `surveyed` or to the damaged ones. Returns the
    /// broker epoch in the folder's clean shutdown marker, unless a whole log is missing or the
    /// marker is stale. `former` is what the broker's previous run acknowledged.
    pub fn survey(
        &mut self,
        options: &Options,
        starter: Starter<'_>,
        former: Option<&Former>,
        surveyed: &mut BTreeMap<TopicPartition, Surveyed>,
        Started { notes, has_losses, damaged, .. }: &mut Started,
    ) -> Result<Option<BrokerEpoch>, DataError> {
        let names = self.root.directories()?;
        let mut inner_markers = Vec::new();
        for name in &names {
            let path = self.root.path(name);
            let Some((partition, Purpose::Current)) = parse_directory(name) else {
                // This is no log to serve. It is reported, unless it is the quorum's directory, or
                // a provisional copy that a broker takes charge of.
                if name != layout::QUORUM_DIRECTORY
                    && (starter == Starter::Tool || !self.adopt_copy(name)?)
                {
                    notes.push(format!("{} is left alone", path.display()));
                }
                continue;
            };

            // An earlier folder may have a log of the same partition.
            let other = surveyed.get(&partition).map(|log| log.disk.root());
            if let Some(other) = other.or(damaged.get(&partition).map(|log| log.disk.root())) {
                let one = path.display();
                let other = other.display();
                let remedy = "move the stale one away; `klog compare` shows how they differ";
                return Err(DataError::Mismatch(format!("{one} is also at {other}; {remedy}")));
            }

            let mut disk = FsDisk::existing_on(self.root.system(), path);
            inner_markers.push(checkpoint::read_clean_shutdown(&disk)?);

            // A broker resets each damaged checkpoint file of the log, and then scans it again.
            // `reset_damaged` replaces the file that the error names with one that claims nothing,
            // and returns `None` if the error is about anything else. The summary file goes too, so
            // that the next scan validates every batch.
            let notes_before = notes.len();
            let mut resets = Vec::new();
            let scanned = loop {
                let scanned = self.survey_log(&partition, &disk, options, starter, former, notes);
                let error = match &scanned {
                    Err(error) if starter != Starter::Tool => error,
                    _ => break scanned,
                };
                let Some(note) = checkpoint::reset_damaged(&mut disk, error)? else {
                    break scanned;
                };
                checkpoint::remove_if_there(&mut disk, SUMMARY_FILE)?;
                resets.push(note);
            };
            notes.extend(resets.iter().cloned());

            let checkpoints = self.checkpoints.get(&partition).copied().unwrap_or_default();
            match scanned {
                Ok(log) if starter != Starter::Tool && log.survey.has_lost_front() => {
                    // An index is left whose segment should be the log's first, and no deletion
                    // explains that. The broker will fetch those records from another replica, so
                    // the operator does not need the scan's advice on restoring them.
                    notes.truncate(notes_before);
                    let error = format!("{}: its first segment is gone", disk.root().display());
                    let topic_id = log.topic_id;
                    damaged.insert(partition, Damaged { topic_id, checkpoints, disk, error });
                }
                Ok(mut log) => {
                    // A reset checkpoint could hide a loss, so it counts as one.
                    log.survey.losses.append(&mut resets);
                    surveyed.insert(partition, log);
                }
                Err(error) if starter == Starter::Tool => return Err(error.into()),
                // A broker starts without this log. `Damaged::of` still fails for an error that is
                // no damage, such as a missing permission.
                Err(error) => {
                    damaged.insert(partition, Damaged::of(disk, checkpoints, error)?);
                }
            }
        }

        let (marker, log_ends) = checkpoint::read_clean_shutdown_at(&self.root)?.unzip();

        // The marker lists where each log ended, so it is stale if one ends elsewhere now. That
        // happens if a backup was copied over the folder, which leaves the marker in place.
        let moved = self.moved_ends(&log_ends.unwrap_or_default(), surveyed);
        let has_moved_end = !moved.is_empty();
        notes.extend(moved);

        // These lines describe the logs that have a checkpoint, but no directory.
        let gone = layout::gone(&self.root, &self.checkpoints, &names);
        // Ignore the marker if `.klog_acknowledged` exists, because a clean shutdown removes that
        // file. Both can exist if a backup of a running broker was restored over this folder.
        let has_run = self.root.len(layout::ACKNOWLEDGED_FILE)?.is_some();
        let is_stale = has_moved_end || !gone.is_empty() || has_run;
        // In klog's first storage layout the folder has no marker, but each log has its own.
        let marker = if is_stale { None } else { marker.or(common_epoch(&inner_markers)) };

        let is_shorter =
            |log: &Surveyed| log.survey.damage.is_some() || !log.survey.losses.is_empty();
        if !gone.is_empty() || surveyed.values().any(is_shorter) {
            *has_losses = true;
        }
        notes.extend(gone);

        // Forget the checkpoints of partitions that have no directory any more.
        let parsed = names.iter().filter_map(|name| parse_directory(name));
        let present: BTreeSet<_> = parsed.map(|(partition, _)| partition).collect();
        self.checkpoints.retain(|partition, _| present.contains(partition));
        Ok(marker)
    }

    /// Returns whether a directory is a provisional copy. One that has lost its log stays for good.
    fn adopt_copy(&mut self, directory: &str) -> Result<bool, LogError> {
        let Some((partition, copy)) = Provisional::read(&self.root, directory) else {
            return Ok(false);
        };
        if !self.has(&directory_name(&partition)) {
            copy.hand_over(&self.root)?;
            return Ok(false);
        }
        self.copies.entry(partition).or_default().push(copy);
        Ok(true)
    }

    /// Describes each log that looks whole, but does not end where the clean shutdown left it.
    fn moved_ends(
        &self,
        log_ends: &LogEnds,
        surveyed: &BTreeMap<TopicPartition, Surveyed>,
    ) -> Vec<String> {
        let mut lines = Vec::new();
        for (partition, Surveyed { survey, .. }) in surveyed {
            let name = directory_name(partition);
            let Some(&stored) = log_ends.get(&name) else { continue };
            if survey.is_whole() && stored != end_of(survey.start..survey.leo, &survey.epochs) {
                let (end, _) = stored;
                lines.push(format!(
                    "{} is not the log that ended at offset {end} at the clean shutdown",
                    self.root.path(&name).display()
                ));
            }
        }
        lines
    }

    /// Gives a new folder the marker that the others have, so that the next start is clean too.
    pub fn keep_clean(&mut self, epoch: BrokerEpoch) -> Result<(), LogError> {
        if checkpoint::read_clean_shutdown(&self.root)?.is_some() {
            return Ok(());
        }
        self.mark_clean(epoch, std::iter::empty())
    }

    /// Writes the clean shutdown marker, with the ends of those logs that are in this folder.
    pub fn mark_clean<'a>(
        &mut self,
        epoch: BrokerEpoch,
        logs: impl Iterator<Item = &'a Log<FsDisk>>,
    ) -> Result<(), LogError> {
        let entry = |log: &Log<FsDisk>| {
            let partition = self.partition_at(log.disk().root())?;
            Some((directory_name(&partition), end_of(log.offsets(), log.epochs())))
        };
        let log_ends = logs.filter_map(entry).collect();
        checkpoint::write_clean_shutdown_at(&mut self.root, epoch, log_ends)
    }

    /// Scans one log. An invalid last batch normally counts as a torn tail, but counts as
    /// corruption if it was acknowledged and has its full length. The recovery point is then moved
    /// past that batch, so that every later startup also finds the corruption.
    pub fn survey_log(
        &mut self,
        partition: &TopicPartition,
        disk: &FsDisk,
        options: &Options,
        starter: Starter<'_>,
        former: Option<&Former>,
        notes: &mut Vec<String>,
    ) -> Result<Surveyed, LogError> {
        let outer = self.checkpoints.get(partition).map(|known| (partition.clone(), *known));
        let notes_before = notes.len();
        let directory = Directory::on(disk.listed()?, outer)?;
        let is_trusted = starter != Starter::Tool && trust::is_trusted(&self.root, &directory);
        let surveyed = Surveyed::of(directory, options, is_trusted, notes)?;

        if surveyed.survey.torn.is_some()
            && let Some(former) = former
            && let Some(acknowledged_end) = former.written_end(partition, disk)
            && acknowledged_end > surveyed.survey.leo
        {
            notes.truncate(notes_before);
            self.checkpoints.entry(partition.clone()).or_default().recovery_point =
                acknowledged_end;
            // Scan again as a tool would, which validates every batch. The invalid batch now lies
            // below the recovery point, so it counts as damage and is not simply truncated.
            return self.survey_log(partition, disk, options, Starter::Tool, None, notes);
        }
        Ok(surveyed)
    }

    /// Stores the identity, unless the folder has one already.
    pub fn identify(&mut self, identity: Option<&Identity>) -> Result<(), LogError> {
        if let (Some(identity), None) = (identity, Identity::read(&self.root)?) {
            self.root.replace(layout::META_FILE, identity.to_text().as_bytes())?;
        }
        Ok(())
    }

    pub fn remove_acknowledged(&mut self) -> Result<(), LogError> {
        if let Some(entries) = entries_path(&self.root) {
            self.root.system().remove(&entries).ok();
        }
        if checkpoint::remove_if_there(&mut self.root, layout::ACKNOWLEDGED_FILE)? {
            self.root.sync_dir()?;
        }
        Ok(())
    }

    /// The partition whose directory is at `path`, if that is in this folder.
    pub fn partition_at(&self, path: &Path) -> Option<TopicPartition> {
        let name = path.file_name()?.to_str().filter(|name| self.root.path(name) == path)?;
        let (partition, _) = parse_directory(name)?;
        Some(partition)
    }

    pub fn write_starts(&mut self) -> Result<(), LogError> {
        self.write(checkpoint::LOG_START_FILE, |known| {
            Some(known.start).filter(|start| start.0 > 0)
        })
    }

    /// Updates the checkpoint file `name`. It gets an entry for each partition for which
    /// `offset_of` returns an offset.
    pub fn write(
        &mut self,
        name: &str,
        offset_of: fn(&Checkpoints) -> Option<Offset>,
    ) -> Result<(), LogError> {
        let entries: Offsets = self
            .checkpoints
            .iter()
            .filter_map(|(partition, known)| Some((partition.clone(), offset_of(known)?)))
            .collect();
        checkpoint::update_offsets(&mut self.root, name, &entries)
    }
}

impl Damaged {
    /// An unreadable sector counts as damage. Other I/O errors, such as missing permissions or too
    /// many open files, are returned.
    fn of(mut disk: FsDisk, known: Checkpoints, error: LogError) -> Result<Self, LogError> {
        if let LogError::Disk(failure) = &error
            && Errno::from_io_error(&failure.source) != Some(Errno::IO)
        {
            return Err(error);
        }

        // Remove the log's summary file, so that the next startup scans the whole log and finds the
        // damage again.
        disk.remove(SUMMARY_FILE).and_then(|()| disk.sync_dir()).ok();

        let topic_id = Directory::on(disk.clone(), None).and_then(|log| log.topic_id());
        Ok(Self {
            topic_id: topic_id.ok().flatten(),
            checkpoints: known,
            disk,
            error: error.to_string(),
        })
    }
}

impl Surveyed {
    /// Opens the log, and makes the repairs that the scan calls for.
    pub fn recover(self, config: LogConfig) -> Result<Opened, LogError> {
        let Self { disk, topic_id, survey } = self;
        if let Some(torn) = &survey.torn {
            // The first flush after a failed writeback reports that failure, which the scan has
            // already dealt with.
            disk.system().flush(torn.file.as_ref()).ok();
        }

        let known = survey.checkpoints.high_watermark;
        let (log, _) = Log::recover(disk, config, survey)?;
        let high_watermark = known.clamp(log.start(), log.leo());
        Ok(Opened { log, topic_id, high_watermark })
    }

    /// Scans a log, and fails on damage that `options` do not accept. If the log `is_trusted`, the
    /// scan skips what lies below the recovery point.
    fn of(
        directory: Directory,
        options: &Options,
        is_trusted: bool,
        notes: &mut Vec<String>,
    ) -> Result<Self, LogError> {
        let topic_id = directory.topic_id()?;
        let Directory { disk, checkpoints, .. } = directory;

        let no_visitor = &mut |_: &StoredBatch<'_>| ControlFlow::Continue(());
        let mut config = options.log;
        if is_trusted {
            config.recovery_point = checkpoints.as_amended_in(&disk)?.recovery_point;
        }
        let mut survey = Survey::of(&disk, &config, checkpoints, no_visitor)?;
        if is_trusted && survey.damage.is_some() && survey.torn.is_none() && !survey.is_hole {
            // The first scan skipped the log below the recovery point, so scan it all. That part
            // may have earlier damage, or may show that an offset gap is due to compaction.
            survey = Survey::of(&disk, &options.log, checkpoints, no_visitor)?;
        }

        // A power loss explains a torn tail or an unwritten sector, but only in unflushed data.
        let recovery_point = survey.checkpoints.recovery_point;
        let is_unflushed =
            (survey.torn.is_some() || survey.is_hole) && survey.leo >= recovery_point;
        let accepts_damage = options.accept_loss || (options.accept_power_loss && is_unflushed);
        if !accepts_damage && let Some(damage) = survey.damage.take() {
            return Err(damage);
        }

        let path = disk.root().display();
        let leo = survey.leo;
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
        Ok(Self { disk: disk.clone(), topic_id, survey })
    }
}

/// The broker epoch in these clean shutdown markers, if none is missing and all agree.
fn common_epoch(markers: &[Option<BrokerEpoch>]) -> Option<BrokerEpoch> {
    let first = *markers.first()?;
    if markers.iter().all(|marker| *marker == first) { first } else { None }
}

/// The LEO of a log with these offsets, and the epoch of its last record.
fn end_of(offsets: Range<Offset>, epochs: &[EpochStart]) -> (Offset, Option<Epoch>) {
    let last = epochs.iter().rfind(|entry| entry.start < offsets.end);
    (offsets.end, last.filter(|_| !offsets.is_empty()).map(|entry| entry.epoch))
}

//! Repairs the logs that were found damaged at startup, and keeps every good batch of them.
//!
//! A damaged log stays closed. A new one is built from its good batches, and the holes between them
//! are filled from any replica that has those records, even from one that is damaged elsewhere.
//! Records are given up only if the metadata or the leader explains their absence.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use klog_host::DiskSpace;
use serde_json::json;

use super::salvage::{self, SourceLog};
use super::worker::Common;
use crate::controller::Controller;
use crate::server::error::ServerError;
use crate::server::metadata::Topic;
use crate::server::shared::Mail;
use crate::server::shared::frames::lock;
use crate::storage::data::Damaged;
use crate::storage::data::layout::TopicPartition;
use crate::storage::data::rebuild::{self, Rebuild};
use crate::storage::log::salvage::{Hole, Salvaged};
use crate::storage::log::{LogConfig, LogError};
use crate::types::{BrokerId, Offset};

/// The pause between attempts to fill a hole.
const PAUSE: Duration = Duration::from_millis(500);

/// A repair that has begun.
struct Repair {
    topic: Arc<Topic>,
    rebuild: Rebuild,
    /// The start of the hole about which the operator was last warned.
    reported_hole: Option<Offset>,
    /// Whether the log lacks its front, and no replica has those records.
    has_lost_front: bool,
    /// Whether the disk had room for the repair's last step.
    has_room: bool,
}

/// The result of one step of a repair.
enum Progress {
    Advanced,
    Complete,
    /// The repair cannot continue until some replica supplies the missing records.
    Waits,
}

/// Runs until no log of this broker is damaged.
///
/// Each pass takes every repair as far as it goes. A repair that must wait, for records or for room
/// on the disk, is kept for the next pass.
pub async fn run(common: Common) -> Result<(), ServerError> {
    let mut waiting = BTreeMap::<TopicPartition, Repair>::new();
    // The logs that have no other replica, and cannot be repaired from their own files.
    let mut hopeless = BTreeSet::new();
    loop {
        let damaged = lock(&common.storage).damaged.clone();
        let mut unfinished = std::mem::take(&mut waiting);
        for (name, log) in &damaged {
            let is_only_replica = replicas(&common, name).len() == 1;
            if is_only_replica && hopeless.contains(name) {
                continue;
            }
            // A repair that began before the removal of segments must begin again.
            if remove_deleted_segments(&common, name, log)?
                && let Some(outdated) = unfinished.remove(name)
            {
                outdated.rebuild.abandon()?;
            }

            match resume_or_begin(&common, name, log, unfinished.remove(name)).await {
                // The repair waits for records that no other replica can supply.
                Ok(Some(repair)) if is_only_replica && repair.has_room => {
                    hopeless.insert(name.clone());
                    repair.rebuild.abandon()?;
                }
                // The repair waits for another replica, or for room.
                Ok(Some(repair)) => _ = waiting.insert(name.clone(), repair),
                // The repair is complete, is not needed, or cannot begin yet.
                Ok(None) => {}
                Err(error) => give_up_for_now(&common, name, log, &error)?,
            }
        }

        // The remaining repairs are of logs that have been removed meanwhile.
        for repair in unfinished.into_values() {
            repair.rebuild.abandon()?;
        }
        if damaged.is_empty() || !common.shared.runs_after(PAUSE).await {
            return Ok(());
        }
    }
}

/// Lets retention free a full disk, for which the repair would wait. Returns whether it has removed
/// a segment. After an unclean election, the deleted offsets may be those of other records.
fn remove_deleted_segments(
    common: &Common,
    name: &TopicPartition,
    log: &Damaged,
) -> Result<bool, LogError> {
    let metadata = common.shared.metadata();
    let Some(topic_id) = log.topic_id else { return Ok(false) };
    let (_, index) = *name;
    let id = (topic_id, index);
    // This is `None` if there was no unclean election, or if this replica has been in sync since.
    if metadata.last_unclean_epoch(id, common.shared.settings.node_id).is_some() {
        return Ok(false);
    }
    let Some(deletable) = metadata.controller(id).and_then(Controller::deletable) else {
        return Ok(false);
    };
    // Segments are removed only if the disk is full.
    if log.disk.disk_space() >= DiskSpace::Enough {
        return Ok(false);
    }

    // A shard may have removed the log meanwhile. The lock keeps it from doing so now.
    let storage = lock(&common.storage);
    Ok(storage.damaged.contains_key(name) && rebuild::remove_deleted(log.disk.clone(), deletable)?)
}

fn replicas(common: &Common, name: &TopicPartition) -> Vec<BrokerId> {
    match common.shared.metadata().controller_named(name) {
        Some(controller) => controller.partition().replicas.clone(),
        None => Vec::new(),
    }
}

/// Works on a log's repair as far as possible. Returns the repair if it must wait.
async fn resume_or_begin(
    common: &Common,
    name: &TopicPartition,
    log: &Damaged,
    unfinished: Option<Repair>,
) -> Result<Option<Repair>, LogError> {
    let repair = match unfinished {
        Some(repair) => Some(repair),
        None => begin(common, name, log)?,
    };
    let Some(repair) = repair else { return Ok(None) };
    continue_repair(common, name, repair).await
}

/// Begins a repair, unless the disk is full. A log that is not needed, or is another topic's, is
/// left to its shard, which removes it.
fn begin(
    common: &Common,
    name: &TopicPartition,
    log: &Damaged,
) -> Result<Option<Repair>, LogError> {
    let (topic_name, index) = name;
    let Some(topic) = common.shared.metadata().topic_named(topic_name).cloned() else {
        return Ok(None);
    };
    let is_assigned = replicas(common, name).contains(&common.shared.settings.node_id);
    if !is_assigned || log.topic_id.is_some_and(|id| id != topic.id) {
        return Ok(None);
    }
    if log.disk.disk_space() < DiskSpace::Enough {
        postpone(common, name, "its disk is full");
        return Ok(None);
    }

    let Some(controller) = topic.partition(*index) else { return Ok(None) };
    let config = LogConfig { segment_bytes: topic.config.segment_bytes, ..LogConfig::default() };
    let damaged = (log.disk.clone(), log.checkpoints);
    let rebuild = Rebuild::begin((name, topic.id), damaged, controller.deletable(), config)?;
    Ok(Some(Repair { topic, rebuild, reported_hole: None, has_lost_front: false, has_room: true }))
}

/// Continues a repair as far as possible. Returns it if it must wait.
async fn continue_repair(
    common: &Common,
    name: &TopicPartition,
    mut repair: Repair,
) -> Result<Option<Repair>, LogError> {
    let is_only_replica = replicas(common, name).len() == 1;
    loop {
        // Take over whole segments with hard links. Between the steps, check for a shutdown.
        while repair.rebuild.link_own()? {
            if !common.shared.runs_after(Duration::ZERO).await {
                return Ok(None);
            }
        }

        repair.has_room = repair.rebuild.has_room()?;
        if !repair.has_room {
            postpone(common, name, "its disk has no room for a copy of the damaged segment");
            return Ok(Some(repair));
        }

        // Copy the good batches of a damaged segment, up to the next hole or the log's end.
        let progress = match repair.rebuild.copy_own()? {
            Salvaged::Batches(_) => Progress::Advanced,
            Salvaged::Hole(hole) => fill_hole(common, name, &mut repair, hole).await?,
            Salvaged::End { is_damaged } if is_only_replica => {
                end_alone(common, name, &mut repair, is_damaged)?
            }
            // Whatever is missing at the end need not be repaired. The broker has registered this
            // log as one that may have lost records, and it fetches them like any follower.
            Salvaged::End { .. } => Progress::Complete,
        };

        if !common.shared.runs_after(Duration::ZERO).await {
            return Ok(None);
        }
        match progress {
            Progress::Advanced => {}
            Progress::Complete => {
                finish(common, name, repair)?;
                return Ok(None);
            }
            Progress::Waits => return Ok(Some(repair)),
        }
    }
}

/// Decides about the only copy of a log, once it has no more good batches. If its end is damaged or
/// missing, it stays untouched for the operator.
fn end_alone(
    common: &Common,
    name: &TopicPartition,
    repair: &mut Repair,
    is_damaged: bool,
) -> Result<Progress, LogError> {
    let end = repair.rebuild.end();

    // The log has lost its first segments, so the new log starts at its first batch.
    if repair.rebuild.lacks_front(end) {
        repair.has_lost_front = true;
        repair.rebuild.start_at(repair.rebuild.first_base())?;
        return Ok(Progress::Advanced);
    }

    // `lacks_tail` means that the checkpoints show flushed or committed records beyond the new
    // log's end.
    if is_damaged || repair.rebuild.lacks_tail() {
        warn_of_hole(common, name, repair, end);
        return Ok(Progress::Waits);
    }
    Ok(Progress::Complete)
}

/// Asks each other replica for the records of a hole, and decides what to do if none has them.
async fn fill_hole(
    common: &Common,
    name: &TopicPartition,
    repair: &mut Repair,
    hole: Hole,
) -> Result<Progress, LogError> {
    let shared = &common.shared;
    let (_, index) = *name;
    let id = (repair.topic.id, index);
    let metadata = shared.metadata();
    let Some(controller) = metadata.controller(id) else { return Ok(Progress::Waits) };
    let mut others = controller.partition().replicas.clone();
    others.retain(|broker| *broker != shared.settings.node_id);

    let mut have_all_responded = true;
    let mut leader_log = None;
    for broker in others {
        let Some((their_log, bytes)) = salvage::ask(shared, broker, id, hole.start).await else {
            have_all_responded = false;
            continue;
        };
        // `fill` takes the batches only if the leader epochs show that they are the records that
        // this log had.
        if repair.rebuild.fill(&hole, (&bytes, &their_log.epochs()))? {
            return Ok(Progress::Advanced);
        }
        // Keep the response of the current leader, whose log decides whether records may be given
        // up.
        if their_log.leads_in == Some(controller.partition().leader_epoch) {
            leader_log = Some(their_log);
        }
    }

    let progress =
        decide_about_hole(repair, controller, leader_log.as_ref(), have_all_responded, &hole)?;
    if matches!(progress, Progress::Waits) && have_all_responded {
        warn_of_hole(common, name, repair, hole.start);
    }
    Ok(progress)
}

/// Tells the operator, once for each hole, that no replica can fill it.
fn warn_of_hole(
    common: &Common,
    (topic, index): &TopicPartition,
    repair: &mut Repair,
    start: Offset,
) {
    if repair.reported_hole.replace(start) == Some(start) {
        return;
    }

    // `klog recover` would keep what follows a missing front, and so drop what the others have.
    let lacks_front = repair.rebuild.lacks_front(start);
    let give_up = if lacks_front {
        "move the partition's directory away, which gives up the records from that offset on"
    } else {
        "run `klog recover --accept-loss` on its folders, once no other log there awaits a repair"
    };
    let message = format!(
        "{topic}-{index}: no replica has a good copy of offset {start}; stop this broker, and then \
         remount a disk that has failed a flush, restore the file from a backup, or {give_up}"
    );
    let facts =
        json!({"topic": topic, "partition": index, "offset": start, "lacks_front": lacks_front});
    common.shared.warn("unrepairable", facts, &message);
}

/// Decides about a hole that no replica has filled. `leader_log` is the leader's response, if any.
fn decide_about_hole(
    repair: &mut Repair,
    controller: &Controller,
    leader_log: Option<&SourceLog>,
    have_all_responded: bool,
    hole: &Hole,
) -> Result<Progress, LogError> {
    // The hole begins among records that were deleted, so the new log can start after those. If the
    // controller does not know how far records were deleted, the leader's log start tells.
    let deleted_below = controller.deletable().or(leader_log.map(|log| log.start));
    if let Some(deleted_below) = deleted_below
        && hole.start < deleted_below
        && (have_all_responded || leader_log.is_some())
        && repair.rebuild.is_believed()
    {
        repair.rebuild.start_at(deleted_below.min(hole.end))?;
        return Ok(Progress::Advanced);
    }

    // The hole is the front of the log, and no replica has it.
    let is_front = repair.rebuild.is_empty() && repair.rebuild.lacks_front(hole.start);
    if have_all_responded && repair.rebuild.is_believed() && is_front {
        repair.has_lost_front = true;
        repair.rebuild.start_at(hole.end)?;
        return Ok(Progress::Advanced);
    }

    // Otherwise only the leader can justify giving up the rest of the log. Suppose that its log
    // reaches back to the hole and is undamaged there, and yet it has not filled the hole. Then it
    // has other records at those offsets, or none. Ours were therefore never committed, or were
    // lost in an unclean election. A log that is not believed also ends at the hole.
    let Some(leader_log) = leader_log else { return Ok(Progress::Waits) };
    let is_leader_intact_there = !leader_log.is_hole && leader_log.start <= hole.start;
    if !repair.rebuild.is_believed() || is_leader_intact_there {
        repair.rebuild.end_here();
        return Ok(Progress::Complete);
    }
    Ok(Progress::Waits)
}

/// Exchanges the logs, and hands the new one to its shard.
fn finish(common: &Common, name: &TopicPartition, repair: Repair) -> Result<(), LogError> {
    let shared = &common.shared;
    let Repair { topic, mut rebuild, has_lost_front, .. } = repair;
    rebuild.flush()?;

    // Meanwhile, a shard may have removed the log, or the broker may have begun to shut down.
    let mut storage = lock(&common.storage);
    let damaged = match storage.damaged.get(name) {
        Some(damaged) if storage.dirs.is_some() => damaged.clone(),
        _ => return rebuild.abandon(),
    };

    // If the damaged log may have records that the new one lacks, it is kept in a stray directory
    // for the operator.
    if let Some(stray) = rebuild.finish()? {
        shared.set_aside(name, "the repaired log may lack records of the damaged one", &stray);
    }

    let opened = storage.dirs().reopen(name, &damaged.disk)?;
    let Range { start, end } = opened.log.offsets();
    storage.damaged.remove(name);
    storage.recovered.insert(name.clone(), opened);
    let (topic_name, index) = name;
    let id = (topic.id, *index);
    if has_lost_front {
        storage.lost_fronts.insert(id);
    }
    drop(storage);

    shared.metrics.damaged_partitions.dec();
    let lost = if has_lost_front { "; no replica has the earlier records" } else { "" };
    let message =
        format!("{topic_name}-{index} is repaired, with offsets {start} up to {end}{lost}");
    shared.warn("repaired", json!({"topic": topic_name, "partition": index}), &message);
    shared.send(shared.shard_of(&topic, *index), Mail::Repaired(id));
    Ok(())
}

/// Handles a failed repair. It begins again later if the disk was full, and is not needed if the
/// log has been removed meanwhile.
fn give_up_for_now(
    common: &Common,
    name: &TopicPartition,
    log: &Damaged,
    error: &LogError,
) -> Result<(), ServerError> {
    if !error.is_disk_full() && lock(&common.storage).damaged.contains_key(name) {
        return Err(ServerError::disk(error));
    }
    postpone(common, name, &error.to_string());
    Ok(Rebuild::remove_leftovers(name, &log.disk)?)
}

fn postpone(common: &Common, (topic, index): &TopicPartition, why: &str) {
    let message = format!("{topic}-{index} is not repaired yet: {why}");
    let facts = json!({"topic": topic, "partition": index});
    common.shared.warn_seldom("not-repaired", facts, &message);
}

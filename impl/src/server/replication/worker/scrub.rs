//! Reads a whole log for damage, before a reassignment drops another replica in its favour.
//!
//! Nobody reads a follower's old batches, so damage there goes unnoticed. The replica that is to be
//! dropped may then have the only good copy, and must stay until the repair has used it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use super::Worker;
use crate::process_log::PartitionId;
use crate::server::steps::parts::Report;
use crate::types::Offset;

/// How much a shard reads in one round, so that its clients do not wait for a large log.
const ROUND_BYTES: u64 = 1 << 20;

#[derive(Default)]
pub struct Scrubs {
    /// The offsets that remain to be read. A scrub goes on even if the ISR shrinks meanwhile.
    unread: BTreeMap<PartitionId, Range<Offset>>,
    /// The logs that have been read, as long as a reassignment relies on them.
    finished: BTreeSet<PartitionId>,
}

impl Scrubs {
    pub fn has_work(&self) -> bool {
        !self.unread.is_empty()
    }
}

impl Worker {
    /// Begins a scrub of each of these logs on which a reassignment has come to rely (rule J11).
    /// What is appended later has just passed its checksum.
    pub(super) fn plan_scrubs(&mut self, touched: &[PartitionId]) {
        let Scrubs { unread, finished } = &mut self.scrubs;
        for &id in touched {
            match self.shard.get(id).filter(|hosted| hosted.replica().is_relied_on()) {
                Some(_) if finished.contains(&id) => {}
                Some(hosted) => _ = unread.entry(id).or_insert(hosted.log().offsets()),
                None => _ = finished.remove(&id),
            }
        }
    }

    /// Reads the next part of one log.
    pub(super) fn scrub(&mut self) {
        let Some((id, unread)) = self.scrubs.unread.pop_first() else { return };
        let Some(hosted) = self.shard.touch(id) else { return };

        let checked = hosted.log().check_front_of(unread, ROUND_BYTES);
        match hosted.or_note_damage(checked) {
            Some(rest) if !rest.is_empty() => _ = self.scrubs.unread.insert(id, rest),
            _ => _ = self.scrubs.finished.insert(id),
        }
    }

    /// Describes each replica. Only a log that was read without damage is reported as flushed,
    /// which lets the controller drop the others (rule J12).
    pub(super) fn reports(&mut self) -> Vec<Report> {
        let mut reports = Vec::new();
        for hosted in self.shard.all() {
            let mut report = hosted.report();
            let is_sound = |id| self.scrubs.finished.contains(id) && hosted.damage.is_none();
            report.flush = report.flush.as_ref().filter(|(id, _)| is_sound(id)).copied();
            reports.push(report);
        }
        reports
    }
}

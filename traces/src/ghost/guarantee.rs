//! Which committed records the guarantee covers.
//!
//! *The guarantee*, or *claim*, says that a committed record is never lost, provided that
//!
//! 1. fewer than `min.insync.replicas` brokers lose their copy of it in power losses (counted since
//!    the commit, against the setting at the time of the commit), and
//! 2. every leader that is elected uncleanly has it. Only an election that the configuration
//!    permits counts: one that breaks the rules is a bug, and excuses nothing.
//!
//! A record for which either fails is *excused*. That excuses no other record, and none that is
//! committed later.

use super::{Ghost, first_value};
use crate::action::Node;
use crate::trace::CommittedRecord;
use crate::view::{BrokerView, Record};

/// Why a property leaves out a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exemption {
    /// At least min ISR brokers lost the record in power losses.
    MinIsrCopiesLostPower,
    /// A leader was elected from outside the ISR and the ELR, without a look at its log.
    UncleanElection,
    /// An election by logs chose a leader that may lack a record.
    ElectionByLogs,
    /// A power loss destroyed the last copy.
    LastCopyLostPower,
    /// The last copy was on a replica that a reassignment removed, or had not finished adding.
    LastCopyReassigned,
    /// A follower truncated the last copy, which `no-stale-truncation` reports.
    StaleTruncation,
    /// The last copy was on a disk that went back, or was replaced.
    LastCopyOnWrongDisk,
    /// A log was altered together with whatever could show that to its broker.
    AlteredLog,
}

impl Exemption {
    /// Every reason. The first three concern the guarantee, and the others `one-copy-suffices`.
    pub const ALL: &[Self] = &[
        Self::MinIsrCopiesLostPower,
        Self::UncleanElection,
        Self::ElectionByLogs,
        Self::LastCopyLostPower,
        Self::LastCopyReassigned,
        Self::StaleTruncation,
        Self::LastCopyOnWrongDisk,
        Self::AlteredLog,
    ];

    /// The name in reports.
    pub fn id(self) -> &'static str {
        let (id, _) = self.words();
        id
    }

    /// What happened, as a noun phrase.
    pub fn cause(self) -> &'static str {
        let (_, cause) = self.words();
        cause
    }

    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::MinIsrCopiesLostPower => ("min-isr-lost-power", "min ISR copies lost power"),
            Self::UncleanElection => ("unclean-election", "an unclean election"),
            Self::ElectionByLogs => ("election-by-logs", "an election by logs that may lose one"),
            Self::LastCopyLostPower => ("last-copy-lost-power", "a last copy lost power"),
            Self::LastCopyReassigned => ("last-copy-reassigned", "a reassignment took a last copy"),
            Self::StaleTruncation => ("stale-truncation", "a stale truncation of a last copy"),
            Self::LastCopyOnWrongDisk => {
                ("last-copy-on-wrong-disk", "a wrong disk took a last copy")
            }
            Self::AlteredLog => ("altered-log", "a log was altered undetectably"),
        }
    }
}

impl Ghost {
    /// Whether this run has had more failures than the guarantee covers, so that a record was
    /// excused at some point, or a disk was wrong.
    #[inline]
    pub fn outside_claim(&self) -> bool {
        self.unclean || self.lost_too_much() || self.disks.is_any_wrong()
    }

    /// Whether at least min ISR brokers have lost the same committed record.
    #[inline]
    pub fn lost_too_much(&self) -> bool {
        self.has_exempted(Exemption::MinIsrCopiesLostPower)
            || (0..self.lost.len()).any(|offset| self.has_too_few_copies(offset))
    }

    /// Whether a record was left out for this reason at some point of the run.
    #[inline]
    pub fn has_exempted(&self, reason: Exemption) -> bool {
        self.exemptions >> reason as u8 & 1 == 1
    }

    /// Whether the guarantee covers this value at this offset, if it was committed there.
    #[inline]
    pub fn covers(&self, (offset, value): CommittedRecord) -> bool {
        match self.committed_at(offset).filter(|record| record.value == value) {
            Some(record) => !self.excused.contains(&(offset, record)),
            None => !self.excused.iter().any(|(at, record)| *at == offset && record.value == value),
        }
    }

    /// Whether a broker may hold this record below its high watermark, although it may be lost.
    #[inline]
    pub fn is_excused(&self, offset: u8, record: Record) -> bool {
        let is_superseded =
            record.epoch < self.unclean_epoch && self.committed_at(offset) != Some(record);
        is_superseded || self.excused.contains(&(offset, record))
    }

    /// The offset after the last record that the guarantee covers.
    #[inline]
    pub fn covered_end(&self) -> u8 {
        let offsets = 0..self.committed.len() as u8;
        offsets.rev().find(|offset| self.is_covered_at(*offset)).map_or(0, |last| last + 1)
    }

    /// Whether this broker has the committed record itself. The same value from another leader
    /// epoch is no copy: it is an attempt that the producer has retried.
    #[inline]
    pub fn has_copy(&self, broker: &BrokerView, (offset, value): CommittedRecord) -> bool {
        let index = usize::from(offset);
        let latest = self.latest.get(index).copied().flatten();
        let epoch = latest.filter(|record| record.value == value).map(|record| record.epoch);
        broker.log.get(index).is_some_and(|record| {
            record.value == value && epoch.is_none_or(|epoch| epoch == record.epoch)
        })
    }

    /// The offset and value of each [latest](Self::latest) record.
    #[inline]
    pub fn latest_values(&self) -> impl Iterator<Item = CommittedRecord> {
        let offsets = 0..self.committed.len() as u8;
        offsets.filter_map(|offset| Some((offset, self.committed_at(offset)?.value)))
    }

    /// The latest record at this offset. A history that knows only its value gives it epoch 0.
    #[inline]
    pub(super) fn committed_at(&self, offset: u8) -> Option<Record> {
        let value = (*self.committed.get(usize::from(offset))?)?;
        let latest = self.latest.get(usize::from(offset)).copied().flatten();
        latest.or(Some(Record { epoch: 0, value }))
    }

    #[inline]
    fn is_covered_at(&self, offset: u8) -> bool {
        self.committed_at(offset).is_some_and(|record| self.covers((offset, record.value)))
    }

    #[inline]
    fn has_too_few_copies(&self, offset: usize) -> bool {
        match (self.lost.get(offset), self.floors.get(offset)) {
            (Some(losers), Some(&min_isr)) => losers.count_ones() >= u32::from(min_isr.max(1)),
            _ => false,
        }
    }

    #[inline]
    pub(super) fn exempt(&mut self, reason: Exemption) {
        self.exemptions |= 1 << reason as u8;
    }

    #[inline]
    fn excuse(&mut self, offset: u8) {
        let Some(record) = self.committed_at(offset) else { return };
        if let Err(index) = self.excused.binary_search(&(offset, record)) {
            self.excused.insert(index, (offset, record));
        }
    }

    /// Excuses every record that is committed so far, or that a leader before this epoch commits.
    /// The new leader may still truncate, so [`Self::inherit`] decides which records it has kept.
    #[inline]
    pub(crate) fn excuse_before(&mut self, epoch: u8) {
        self.unclean_epoch = epoch;
        (0..self.committed.len() as u8).for_each(|offset| self.excuse(offset));
    }

    /// Covers the records again with which a broker begins to lead after an unclean election.
    #[inline]
    pub(super) fn inherit(&mut self, leader: &BrokerView) {
        for (offset, record) in leader.records() {
            if self.committed_at(offset as u8) == Some(*record) && !self.has_too_few_copies(offset)
            {
                self.excused.retain(|excused| *excused != (offset as u8, *record));
            }
        }
    }

    /// Records that a power loss destroys all but the first `keep` records of the broker's log.
    #[inline]
    pub(super) fn power_lost(&mut self, view: &BrokerView, broker: Node, keep: u8) {
        for offset in keep.max(view.log_start)..view.log.len() as u8 {
            let committed = self.committed_at(offset);
            if !committed.is_some_and(|record| self.has_copy(view, (offset, record.value))) {
                continue;
            }
            let index = usize::from(offset);
            self.lost.resize(self.lost.len().max(index + 1), 0);
            self.lost[index] |= 1 << (broker - 1);
            if self.has_too_few_copies(index) {
                self.excuse(offset);
                self.exempt(Exemption::MinIsrCopiesLostPower);
            }
        }
    }

    /// Records that a leader commits `record` at `offset`.
    ///
    /// The first commit at an offset always counts. A later one counts only if the record that was
    /// committed there is excused, and then takes its place in `latest`.
    #[inline]
    pub(super) fn commit(&mut self, offset: u8, record: Record, by: Commit) {
        let index = usize::from(offset);
        // A leader from before the latest unclean election may still commit, but promises nothing.
        let is_superseded = by.epoch < self.unclean_epoch;

        if let Some(former) = self.committed_at(offset) {
            // An excused record that merely stays below a high watermark is not committed again.
            // Nor does anything replace a record that is still covered: if this one differs, the
            // properties must find the first one missing.
            let is_old_news = !by.is_news && self.is_excused(offset, record);
            if is_superseded || is_old_news || self.is_covered_at(offset) {
                return;
            }

            if former != record && offset < self.deleted {
                // For example, a leader deleted offsets 0 and 1, an empty log was elected
                // uncleanly, and a new record is now committed at 0. Properties skip the offsets
                // below `self.deleted`, so that must fall to 0. The former records must not then
                // count as lost, so they stop being tracked.
                let deleted = self.surviving.iter_mut().take(self.deleted.into()).skip(index);
                deleted.for_each(|value| *value = None);
                self.deleted = offset;
            }

            // The record is covered again, and its losses count from this commit on.
            if let Some(losers) = self.lost.get_mut(index) {
                *losers = 0;
            }
            self.excused.retain(|excused| *excused != (offset, record));
        }

        // `committed` keeps its first value, and the other lists describe this commit.
        first_value(&mut self.committed, offset, record.value);
        self.latest.resize(self.committed.len(), None);
        self.latest[index] = Some(record);
        self.floors.resize(self.committed.len(), 0);
        self.floors[index] = by.min_isr;
        if is_superseded {
            self.excuse(offset);
        }
    }

    /// Records that a leader deletes the records below `to`. A deposed leader's deletion does not
    /// concern the records that have replaced its own since a loss.
    #[inline]
    pub(super) fn delete(&mut self, leader: &BrokerView, to: u8) {
        let is_replaced = |(offset, record): &(usize, &Record)| {
            self.is_covered_at(*offset as u8) && self.is_excused(*offset as u8, **record)
        };
        let replaced = leader.records().find(is_replaced).map(|(offset, _)| offset as u8);
        self.deleted = self.deleted.max(replaced.unwrap_or(to).min(to));
    }
}

/// How a leader commits a record.
#[derive(Clone, Copy)]
pub(super) struct Commit {
    pub epoch: u8,
    pub min_isr: u8,
    /// The high watermark has passed the record in this step.
    pub is_news: bool,
}

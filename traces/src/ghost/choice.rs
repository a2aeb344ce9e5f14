//! The history of an operator's forced election.
//!
//! An operator can force the election of a log that may lack committed records. The ghost state
//! then keeps that log as the [`Choice`]. The older records that it lacks are *given up*, and no
//! automatic step may bring them back. Only a later forced election can. The chosen log's own
//! records must survive again once a leader's high watermark has passed them.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Ghost;
use crate::trace::CommittedRecord;
use crate::view::{BrokerView, Record};

/// What an operator chose in the latest unclean election, if that one was forced.
#[derive(
    Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
pub struct Choice {
    /// The leader epoch that began with the election.
    pub epoch: u8,
    /// The elected log, with a placeholder for each record that it had deleted.
    pub log: Vec<Record>,
    /// How much of that log has been below a leader's high watermark since.
    pub committed: u8,
}

impl Choice {
    pub(super) fn of(epoch: u8, elected: &BrokerView) -> Self {
        let mut log = elected.log.clone();
        log[..elected.log_start.into()].fill(Record::DELETED);
        Self { epoch, log, committed: 0 }
    }

    /// Whether this record was given up: it is older than the election, and the elected log has
    /// neither it nor a deleted record in its place.
    #[inline]
    pub fn has_given_up(&self, offset: usize, record: Record) -> bool {
        let chosen = self.log.get(offset);
        record.epoch < self.epoch && chosen != Some(&record) && chosen != Some(&Record::DELETED)
    }

    /// Whether this record must survive again: it was written after the election, or it is in the
    /// elected log and a leader's high watermark has passed it since.
    #[inline]
    pub(super) fn keeps(&self, offset: u8, record: Record) -> bool {
        let is_inherited = offset < self.committed && self.log[usize::from(offset)] == record;
        record.epoch >= self.epoch || is_inherited
    }
}

impl Ghost {
    /// Whether a committed record must survive as long as any replica has a copy of it. A forced
    /// election suspends that promise for the older records.
    #[inline]
    pub fn is_kept_by_choice(&self, (offset, value): CommittedRecord) -> bool {
        let Some(choice) = &self.choice else { return true };
        let latest = self.committed_at(offset).filter(|record| record.value == value);
        latest.is_some_and(|record| choice.keeps(offset, record))
    }

    /// Notes how far the high watermark of a leader, in leader epoch `epoch`, has passed the
    /// elected log. The caller then commits everything below that high watermark as usual.
    #[inline]
    pub(super) fn commit_choice(&mut self, epoch: u8, leader: &BrokerView) {
        let Some(choice) = self.choice.as_mut().filter(|choice| choice.epoch <= epoch) else {
            return;
        };
        let is_chosen = |&(offset, record): &(usize, &Record)| {
            offset < leader.hw.into() && choice.log.get(offset) == Some(record)
        };
        let chosen: Vec<_> = leader.records().filter(is_chosen).collect();
        if let Some((last, _)) = chosen.last() {
            choice.committed = choice.committed.max(*last as u8 + 1);
        }

        // The elected log can have a record that the ghost state does not have as committed. For
        // example, a first forced election gave up v1, the next leader committed v2 at its offset,
        // and the operator has now chosen the old log with v1. Or v1 was never committed at all.
        //
        // Such a record counts as committed in this step (`is_news`). The elected log may be its
        // only copy, so a single failure may destroy it, as with a min ISR of 1.
        for (offset, record) in chosen {
            if self.committed_at(offset as u8) != Some(*record) {
                let commit = super::Commit { epoch, min_isr: 1, is_news: true };
                self.commit(offset as u8, *record, commit);
            }
        }
    }

    /// Whether the committed record at this offset is older than the forced election.
    #[inline]
    pub(super) fn predates_choice(&self, offset: u8) -> bool {
        match (&self.choice, self.committed_at(offset)) {
            (Some(choice), Some(record)) => record.epoch < choice.epoch,
            _ => false,
        }
    }
}

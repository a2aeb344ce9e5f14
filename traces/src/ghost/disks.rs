//! The history of a run in which a disk may be wrong without its broker knowing it.
//!
//! A wrong disk can make a leader commit a second record at an offset, so this history keeps every
//! committed record, and not one for each offset.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Exemption, Ghost};
use crate::action::{Action, Node};
use crate::bounds::Unclean;
use crate::view::{BrokerView, Record, World};

/// The history that the properties of wrong disks need.
#[derive(
    Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(deny_unknown_fields)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Disks {
    /// Whether a disk has been altered.
    pub is_altered: bool,
    /// Whether a disk has gone back, or was replaced.
    #[serde(default)]
    pub has_gone_back: bool,
    /// The offset and record of everything that was below a leader's high watermark, ascending.
    pub committed: Vec<(u8, Record)>,
    /// A follower gave up a record below its high watermark, and nothing legitimate explains it.
    pub has_given_up: bool,
    /// A dispute ended with a leader that lacks a committed record which another replica has.
    pub has_misjudged: bool,
}

impl Disks {
    /// Whether a disk has been altered, or has gone back.
    #[inline]
    pub fn is_any_wrong(&self) -> bool {
        self.is_altered || self.has_gone_back
    }
}

impl Ghost {
    /// Updates [`Self::disks`] for a step.
    pub(super) fn follow_disks<W: World>(&mut self, before: &W, after: &W, action: Action) {
        // Note a disk that goes wrong, and the two violations: a follower that gives up a committed
        // record, and a dispute whose winner lacks one.
        match action {
            Action::AlterDisk { .. } => {
                self.disks.is_altered = true;
                self.exempt(Exemption::AlteredLog);
            }
            Action::RollBack { .. } => self.disks.has_gone_back = true,
            Action::DeliverFetchAnswer { to, .. } if self.gives_up(before, after, to) => {
                self.disks.has_given_up = true;
            }
            Action::ElectByLogs if before.controller().dispute.is_some() => {
                // A winner that is down may have lost records since its report.
                if let Some(leader) = after.controller().image.leader
                    && after.is_up(leader)
                    && self.lacks_a_copy(after, leader)
                {
                    self.disks.has_misjudged = true;
                }
            }
            _ => {}
        }

        // Whatever is below a leader's high watermark is committed. The list stays sorted.
        for leader in after.nodes().filter(|node| after.leads(*node).is_some()) {
            for committed in known_committed(after.broker(leader)) {
                if let Err(index) = self.disks.committed.binary_search(&committed) {
                    self.disks.committed.insert(index, committed);
                }
            }
        }
    }

    /// Whether the step takes a record from this broker that was below its high watermark.
    fn gives_up<W: World>(&self, before: &W, after: &W, broker: Node) -> bool {
        known_committed(before.broker(broker))
            .filter(|committed| self.must_be_kept(after, *committed))
            .any(|committed| !holds(after.broker(broker), committed))
    }

    /// Whether the leader lacks a committed record that another replica still has.
    fn lacks_a_copy<W: World>(&self, world: &W, leader: Node) -> bool {
        let image = &world.controller().image;
        let survives = |committed: &(u8, Record)| {
            world
                .nodes()
                .any(|node| image.is_replica(node) && holds(world.broker(node), *committed))
        };
        let committed = self.disks.committed.iter().copied();
        committed
            .filter(|committed| self.must_be_kept(world, *committed))
            .filter(survives)
            .any(|committed| !holds(world.broker(leader), committed))
    }

    /// Whether neither a deletion nor an operator's choice allows a record to be given up.
    fn must_be_kept<W: World>(&self, world: &W, (offset, record): (u8, Record)) -> bool {
        // `unclean_epoch` began with the latest unclean election, and `choice` is set if an
        // operator forced that one. Either may give up the records of earlier epochs. Leaders have
        // deleted the records below `deleted`.
        let is_given_up =
            world.policy().unclean == Unclean::Allowed && record.epoch < self.unclean_epoch;
        let predates_choice =
            self.choice.as_ref().is_some_and(|choice| record.epoch < choice.epoch);
        offset >= self.deleted && !is_given_up && !predates_choice
    }
}

#[inline]
fn known_committed(broker: &BrokerView) -> impl Iterator<Item = (u8, Record)> {
    let records = broker.records().map(|(offset, record)| (offset as u8, *record));
    records.filter(|(offset, _)| *offset < broker.hw)
}

#[inline]
fn holds(broker: &BrokerView, (offset, record): (u8, Record)) -> bool {
    offset >= broker.log_start && broker.log.get(usize::from(offset)) == Some(&record)
}

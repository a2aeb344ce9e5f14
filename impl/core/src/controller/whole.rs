//! Every field of the controller, for the comparison with the model.

use std::collections::{BTreeMap, BTreeSet};

use super::checks::History;
use super::recovery::Recovery;
use super::{
    Controller, Dispute, Elr, EpochStarts, Horizon, LogReport, Reassignment, Safeguards,
    UncleanElection,
};
use crate::replica::io::{BrokerImage, PartitionImage};
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset, PartitionEpoch};

/// Every field of a [`Controller`]. The replay destructures this, so a new field breaks its build.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the private fields are documented")]
pub struct WholeController {
    pub settings: (Elr, UncleanElection, i64),
    pub partition: PartitionImage,
    pub reassignment: Reassignment,
    pub brokers: BTreeMap<BrokerId, BrokerImage>,
    pub sessions: BTreeMap<BrokerId, i64>,
    pub last_epoch: BrokerEpoch,
    pub members: BTreeSet<BrokerId>,
    pub reports: BTreeMap<BrokerId, LogReport>,
    pub has_forked: bool,
    pub restored: BTreeSet<BrokerId>,
    pub flushing: BTreeMap<BrokerId, PartitionEpoch>,
    pub had_unclean_election: bool,
    pub unclean_epoch: Epoch,
    pub deletable: Option<Offset>,
    pub had_records: bool,
    pub dispute: Option<Dispute>,
    pub must_follow: Option<(BrokerId, Epoch)>,
    pub starts: Option<EpochStarts>,
    pub horizon: Option<Horizon>,
}

impl Controller {
    /// Copies every field. Those of a later metadata version have their defaults.
    pub fn whole(&self) -> WholeController {
        let Self {
            elr,
            unclean,
            session_timeout_ms,
            partition,
            reassignment,
            brokers,
            sessions,
            last_epoch,
            recovery,
            safeguards,
        } = self.clone();
        let Recovery { members, reports, has_forked, restored } = recovery.unwrap_or_default();
        let Safeguards { flushing, had_unclean_election, history } = safeguards.unwrap_or_default();
        let History {
            unclean_epoch,
            deletable,
            had_records,
            dispute,
            must_follow,
            starts,
            horizon,
        } = history;
        WholeController {
            settings: (elr, unclean, session_timeout_ms),
            partition,
            reassignment,
            brokers,
            sessions,
            last_epoch,
            members,
            reports,
            has_forked,
            restored,
            flushing,
            had_unclean_election,
            unclean_epoch,
            deletable,
            had_records,
            dispute,
            must_follow,
            starts,
            horizon,
        }
    }
}

//! The leader's view of the ISR: follower progress, who joins, and who leaves.
//!
//! [`IsrState::expand_isr`] decides whether a follower joins (rule E1), [`IsrState::shrink_isr`]
//! whether it leaves (rule S1). The [`leader`](super::leader) sends the result as an AlterPartition
//! request, and the [`controller`](crate::controller) validates and commits it.

use super::io::{AlterPartitionRequest, BrokerImage, BrokerState};
use crate::types::{BrokerEpoch, BrokerId, Offset};
use std::collections::{BTreeMap, BTreeSet};

/// The in-sync replicas and the progress of every follower, for one leader epoch.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct IsrState {
    /// The leader's id. It has no entry in `followers`.
    pub leader: BrokerId,
    /// The committed ISR and any pending change.
    pub membership: Membership,
    /// Every follower in the assignment.
    pub followers: BTreeMap<BrokerId, Progress>,
}

impl IsrState {
    /// The state at the start of a leader epoch (rule L3). All progress is reset, even for a
    /// re-elected leader (gap X1): a follower may have truncated what it acknowledged in an older
    /// epoch.
    pub fn new(
        leader: BrokerId,
        followers: impl IntoIterator<Item = BrokerId>,
        isr: BTreeSet<BrokerId>,
        now_ms: i64,
    ) -> Self {
        let mut tracked = BTreeMap::new();
        for follower in followers.into_iter().filter(|&id| id != leader) {
            let caught_up_ms = isr.contains(&follower).then_some(now_ms);
            tracked.insert(follower, Progress::unknown_since(caught_up_ms));
        }
        Self { leader, membership: Membership::Committed { isr }, followers: tracked }
    }

    /// Applies a newer partition epoch within the same leader epoch (rules L2, L4). A pending
    /// proposal is dropped, since the controller will reject it with INVALID_UPDATE_VERSION.
    pub(super) fn adopt(&mut self, replicas: &[BrokerId], isr: BTreeSet<BrokerId>) {
        self.followers.retain(|id, _| replicas.contains(id));
        for &id in replicas.iter().filter(|&&id| id != self.leader) {
            self.followers.entry(id).or_default();
        }
        self.membership = Membership::Committed { isr };
    }

    /// Records a valid fetch (rules U2, U3). Brokers outside the assignment are ignored.
    pub fn observe(&mut self, follower: BrokerId, fetch: Observation) -> LeoChange {
        let Some(progress) = self.followers.get_mut(&follower) else { return LeoChange::Same };
        progress.observe(fetch)
    }

    /// Returns the ISR to propose if `follower` may join (rule E1). The follower must have reached
    /// `floor` and be [eligible](is_eligible), and no ISR change may be pending. The follower's log
    /// start is checked by the caller, `update_follower_progress` in `leader.rs` (gap X7).
    pub fn expand_isr(
        &self,
        follower: BrokerId,
        brokers: &BTreeMap<BrokerId, BrokerImage>,
        floor: JoinFloor,
    ) -> Option<BTreeSet<BrokerId>> {
        let Membership::Committed { isr } = &self.membership else {
            return None;
        };
        let progress = self.followers.get(&follower)?;
        if isr.contains(&follower) {
            return None;
        }
        let has_reached_floor =
            progress.leo.is_some_and(|leo| leo >= floor.hw && leo >= floor.epoch_start);
        if !has_reached_floor {
            return None;
        }
        if !is_eligible(progress, brokers.get(&follower)) {
            return None;
        }
        let mut expanded = isr.clone();
        expanded.insert(follower);
        Some(expanded)
    }

    /// Returns the ISR without its lagging followers (rule S1). Returns `None` if no follower lags,
    /// or if an ISR change is pending. A follower does not lag if its LEO equals `leader_leo`, or
    /// if it was caught up at or after `now_ms - lag_max_ms`.
    pub fn shrink_isr(
        &self,
        leader_leo: Offset,
        now_ms: i64,
        lag_max_ms: i64,
    ) -> Option<BTreeSet<BrokerId>> {
        let Membership::Committed { isr } = &self.membership else {
            return None;
        };
        let mut kept = isr.clone();
        kept.retain(|member| {
            if *member == self.leader {
                return true;
            }
            let Some(progress) = self.followers.get(member) else { return false };
            progress.is_caught_up(leader_leo, now_ms, lag_max_ms)
        });
        (kept != *isr).then_some(kept)
    }

    /// Whether the committed ISR has fewer members than min ISR.
    pub fn under_min_isr(&self, effective_min_isr: u32) -> bool {
        self.membership.committed().len() < effective_min_isr as usize
    }

    /// Pairs each follower with the broker epoch of its last fetch, and the leader with its own
    /// (rule P1).
    pub(super) fn with_epochs(
        &self,
        isr: &BTreeSet<BrokerId>,
        own_epoch: BrokerEpoch,
    ) -> Vec<(BrokerId, Option<BrokerEpoch>)> {
        let epoch_of = |member: BrokerId| {
            if member == self.leader {
                return Some(own_epoch);
            }
            self.followers.get(&member)?.broker_epoch
        };
        isr.iter().map(|&member| (member, epoch_of(member))).collect()
    }

    /// The followers whose LEO bounds the high watermark (rule H2): the maximal ISR, plus the
    /// eligible followers that are about to join it (KAFKA-15021). If a busy leader's high
    /// watermark did not wait for a joining follower, that follower might never reach it.
    pub(super) fn counted_for_hw(
        &self,
        brokers: &BTreeMap<BrokerId, BrokerImage>,
        leader_leo: Offset,
        now_ms: i64,
        lag_max_ms: i64,
    ) -> BTreeSet<BrokerId> {
        let mut counted = self.membership.maximal();
        for (id, progress) in &self.followers {
            let is_joining = progress.is_caught_up(leader_leo, now_ms, lag_max_ms)
                && is_eligible(progress, brokers.get(id));
            if is_joining {
                counted.insert(*id);
            }
        }
        counted.remove(&self.leader);
        counted
    }

    /// See [`Progress::drop_future_timestamps`].
    pub(super) fn drop_future_timestamps(&mut self, now_ms: i64) {
        for progress in self.followers.values_mut() {
            progress.drop_future_timestamps(now_ms);
        }
    }
}

/// The offsets that a follower must reach to join the ISR (rule E1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JoinFloor {
    /// The leader's high watermark.
    pub hw: Offset,
    /// The leader epoch's start offset. The follower must reach this offset too, because a new
    /// leader's high watermark may be stale (KAFKA-7128).
    pub epoch_start: Offset,
}

/// Rule E1: a follower is eligible for the ISR if its broker is active and the broker epoch of its
/// last fetch matches the metadata (KIP-841, KIP-903). As in Kafka, a fetch without a broker epoch
/// counts as a match.
pub fn is_eligible(progress: &Progress, broker: Option<&BrokerImage>) -> bool {
    let Some(broker) = broker else { return false };
    let is_current = match progress.broker_epoch {
        Some(epoch) => epoch == broker.epoch,
        None => progress.leo.is_some(),
    };
    broker.state == BrokerState::Active && is_current
}

/// `min.insync.replicas`, capped at the replication factor (rule A3).
pub fn effective_min_isr(min_isr: u32, replicas: usize) -> u32 {
    min_isr.min(u32::try_from(replicas).unwrap_or(u32::MAX))
}

/// The committed ISR and at most one pending change (rule I1).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Membership {
    /// Nothing is proposed.
    Committed { isr: BTreeSet<BrokerId> },
    /// An expansion or shrink has been proposed (rules E2, S2).
    Pending {
        /// The ISR last known to be committed.
        isr: BTreeSet<BrokerId>,
        /// A response is matched against this request (rule R0).
        proposal: AlterPartitionRequest,
        outcome: Outcome,
    },
}

impl Membership {
    /// The committed ISR, which is what min ISR is checked against (rules A3, H1).
    pub fn committed(&self) -> &BTreeSet<BrokerId> {
        match self {
            Self::Committed { isr } | Self::Pending { isr, .. } => isr,
        }
    }

    /// The maximal ISR: committed and proposed members, any of which may be in the controller's
    /// ISR. The high watermark waits for all of them (rule H2).
    pub fn maximal(&self) -> BTreeSet<BrokerId> {
        let mut all = self.committed().clone();
        if let Self::Pending { proposal, .. } = self {
            all.extend(proposal.isr.iter().map(|&(member, _)| member));
        }
        all
    }
}

/// What the leader knows about the outcome of its pending AlterPartition request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The leader has not received a decision. A lost request is resent (rule R4).
    Open,
    /// The request was rejected, but an earlier attempt may have been applied. Only a metadata
    /// update shows whether the ISR changed (rule R3).
    Unknown,
}

/// A follower's progress (rules U1 to U4). A field is `None` while unknown in this leader epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Progress {
    /// The offset of the follower's last fetch (rule Q7).
    pub leo: Option<Offset>,
    /// The largest LEO that the leader had at any of the follower's fetches.
    pub leader_leo_at_fetch: Option<Offset>,
    /// When the follower last fetched.
    pub last_fetch_ms: Option<i64>,
    /// When the follower last had all of the leader's records.
    pub last_caught_up_ms: Option<i64>,
    /// The incarnation that sent the last fetch (KIP-903).
    pub broker_epoch: Option<BrokerEpoch>,
}

impl Progress {
    /// Progress at the start of a leader epoch (rule L3, gap X1). An ISR member counts as caught up
    /// at that moment, so it has the full lag time to send its first fetch.
    fn unknown_since(last_caught_up_ms: Option<i64>) -> Self {
        Self { last_caught_up_ms, ..Self::default() }
    }

    /// Records a valid fetch (rules U2, U3). If the follower has reached the LEO that the leader
    /// had at the previous fetch, it counts as caught up as of that previous fetch. A follower that
    /// is always one fetch behind therefore stays in sync.
    pub fn observe(&mut self, fetch: Observation) -> LeoChange {
        self.drop_future_timestamps(fetch.now_ms);
        let caught_up_ms = if fetch.offset >= fetch.leader_leo {
            Some(fetch.now_ms)
        } else if self.leader_leo_at_fetch.is_some_and(|earlier_leo| fetch.offset >= earlier_leo) {
            self.last_fetch_ms
        } else {
            None
        };
        let change =
            if self.leo == Some(fetch.offset) { LeoChange::Same } else { LeoChange::Changed };
        *self = Self {
            leo: Some(fetch.offset),
            leader_leo_at_fetch: self.leader_leo_at_fetch.max(Some(fetch.leader_leo)),
            last_fetch_ms: Some(fetch.now_ms),
            last_caught_up_ms: self.last_caught_up_ms.max(caught_up_ms),
            broker_epoch: fetch.broker_epoch,
        };
        change
    }

    /// Whether the follower is at the leader's LEO, or was caught up at or after
    /// `now_ms - lag_max_ms` (rule C1). The first case keeps the ISR of an idle partition from
    /// shrinking (KAFKA-7152).
    pub fn is_caught_up(&self, leader_leo: Offset, now_ms: i64, lag_max_ms: i64) -> bool {
        let cutoff = now_ms.saturating_sub(lag_max_ms);
        let was_caught_up =
            self.last_caught_up_ms.is_some_and(|stamp| (cutoff..=now_ms).contains(&stamp));
        self.leo == Some(leader_leo) || was_caught_up
    }

    /// Discards the timestamps that are later than `now_ms`. They were taken before the clock went
    /// back, so their age is unknown (bug B108).
    pub(super) fn drop_future_timestamps(&mut self, now_ms: i64) {
        self.last_fetch_ms = self.last_fetch_ms.filter(|&stamp| stamp <= now_ms);
        self.last_caught_up_ms = self.last_caught_up_ms.filter(|&stamp| stamp <= now_ms);
    }
}

/// What the leader learns from one valid fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Observation {
    /// The fetch offset.
    pub offset: Offset,
    /// The follower's incarnation, if given.
    pub broker_epoch: Option<BrokerEpoch>,
    /// The leader's LEO at this moment.
    pub leader_leo: Offset,
    pub now_ms: i64,
}

/// Whether a fetch changed the follower's LEO (rule U4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum LeoChange {
    Same,
    /// The LEO rose, fell, or became known.
    Changed,
}

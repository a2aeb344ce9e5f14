//! Recovers the quorum after most voters have lost their disks.
//!
//! The crate `klog_quorum` does the work. This file gives it a broker's settings, and converts its
//! result for `klog quorum`.

use std::sync::Arc;

use klog_host::Host;
use klog_quorum::{Holding, State};
use serde::Serialize;

use crate::server::settings::Settings;
use crate::server::shared::voter;
use crate::types::BrokerId;

/// What survives of the quorum, and what was done with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QuorumRecovery {
    /// The voters and the observers, by id.
    pub members: Vec<MetadataCopy>,
    /// The broker with the newest metadata, or `None` if no majority of the voters is lost.
    pub source: Option<BrokerId>,
    /// Whether the voters have continued from that metadata.
    #[serde(rename = "recovered")]
    pub is_done: bool,
}

/// The metadata that one broker holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct MetadataCopy {
    /// The broker's id.
    pub id: BrokerId,
    /// Whether the broker votes.
    #[serde(rename = "voter")]
    pub is_voter: bool,
    /// `whole`, `empty` or `restored`, or `None` if the broker does not respond.
    pub folder: Option<&'static str>,
    /// The epoch of its last entry, or `None` if no entry is known.
    pub epoch: Option<u64>,
    /// The end of its metadata log, or `None` if no entry is known.
    pub log_end: Option<u64>,
}

/// Why the quorum was not recovered, in one line with a remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoveryError {
    /// The settings are wrong, or the voters cannot recover as things stand.
    #[error("{0}")]
    Refused(String),
    /// No voter has responded. The recovery may have happened, and can safely be requested again.
    #[error("{0}")]
    Unavailable(String),
}

/// Finds the newest metadata among the running brokers. If most voters have lost their folders and
/// `accepts_loss` is set, the cluster continues from that metadata. Each partition's leader is then
/// elected by comparing the replicas' logs.
///
/// Every voter must run. `settings` are those of any broker. This function reaches the machine only
/// through `host`, for its tasks, timers and connections.
pub async fn recover_quorum(
    settings: &Settings,
    host: Arc<dyn Host>,
    accepts_loss: bool,
) -> Result<QuorumRecovery, RecoveryError> {
    // This has the voters' addresses and the TLS settings. `None` leaves the cluster id open.
    let config = voter::config(settings, None).map_err(RecoveryError::Refused)?;

    // The outer error means that no voter has responded, and the inner one that they refuse.
    let outcome = klog_quorum::recover(config, host, accepts_loss).await;
    let response = outcome.map_err(|silence| RecoveryError::Unavailable(silence.0))?;
    let recovery = response.map_err(RecoveryError::Refused)?;

    Ok(QuorumRecovery {
        members: recovery.members.into_iter().map(metadata_copy).collect(),
        source: recovery.source.map(|id| BrokerId(id as i32)),
        is_done: recovery.is_done,
    })
}

fn metadata_copy((id, holding): (u64, Holding)) -> MetadataCopy {
    MetadataCopy {
        id: BrokerId(id as i32),
        is_voter: holding.is_voter,
        folder: match holding.state {
            State::Whole => Some("whole"),
            State::Empty => Some("empty"),
            State::Restored => Some("restored"),
            State::Silent => None,
        },
        epoch: holding.last.map(|last| last.term),
        log_end: holding.last.map(|last| last.index + 1),
    }
}

//! The smallest values of the structs that have many fields.

use klog_core::types::{Epoch, ErrorCode, Offset, PartitionEpoch};

use crate::*;

pub fn minimal_fetch_request() -> FetchRequest<'static> {
    FetchRequest {
        max_wait_ms: 0,
        min_bytes: 0,
        max_bytes: 0,
        isolation_level: IsolationLevel::ReadUncommitted,
        session_id: 0,
        session_epoch: -1,
        topics: vec![],
        forgotten_topics: vec![],
        rack_id: "",
        replica_state: ReplicaState::default(),
    }
}

pub fn minimal_fetch_partition() -> FetchPartition {
    FetchPartition {
        partition: 0,
        current_leader_epoch: None,
        fetch_offset: Offset(0),
        last_fetched_epoch: None,
        log_start_offset: None,
        partition_max_bytes: 0,
    }
}

pub fn minimal_fetch_response() -> FetchResponse<'static> {
    FetchResponse { throttle_time_ms: 0, error: ErrorCode::None, session_id: 0, topics: vec![] }
}

pub fn minimal_fetched_partition() -> FetchedPartition<'static> {
    FetchedPartition {
        partition: 0,
        error: ErrorCode::None,
        high_watermark: None,
        last_stable_offset: None,
        log_start_offset: None,
        aborted_transactions: None,
        preferred_read_replica: None,
        records: None,
        diverging_epoch: None,
        current_leader: CurrentLeader::default(),
    }
}

pub fn minimal_produced_partition() -> ProducedPartition<'static> {
    ProducedPartition {
        partition: 0,
        error: ErrorCode::None,
        base_offset: None,
        log_append_time_ms: None,
        log_start_offset: None,
        record_errors: vec![],
        error_message: None,
    }
}

pub fn minimal_listed_partition() -> ListedPartition {
    ListedPartition {
        partition: 0,
        error: ErrorCode::None,
        timestamp_ms: None,
        offset: None,
        leader_epoch: None,
    }
}

pub fn minimal_alter_partition() -> AlterPartition {
    AlterPartition {
        partition: 0,
        leader_epoch: Epoch(0),
        new_isr: vec![],
        leader_recovery_state: LeaderRecoveryState::Recovered,
        partition_epoch: PartitionEpoch(0),
    }
}

pub fn minimal_altered_partition() -> AlteredPartition {
    AlteredPartition {
        partition: 0,
        error: ErrorCode::None,
        leader_id: None,
        leader_epoch: None,
        isr: vec![],
        leader_recovery_state: LeaderRecoveryState::Recovered,
        partition_epoch: PartitionEpoch(0),
    }
}

//! Compares the codecs with an oracle (the `kafka-protocol` crate), and feeds them malformed input.

pub mod every;
mod hostile;
mod samples;
mod versions;

use klog_core::types::{BrokerEpoch, BrokerId, ErrorCode, Offset};

use super::*;

const ID: CorrelationId = CorrelationId(-7);
const LATEST: Version = Version { number: 15, flexible: true };
const CLIENT: Option<&str> = Some("broker-2");

fn request_frame<'a, M: RequestCodec<'a>>(message: &M) -> Vec<u8> {
    let mut frame = Vec::new();
    encode_request(&mut frame, ID, CLIENT, message);
    frame
}

fn response_frame<'a, M: ResponseCodec<'a>>(message: &M) -> Vec<u8> {
    let mut frame = Vec::new();
    encode_response(&mut frame, ID, message);
    frame
}

/// Checks that the smallest value of a type takes exactly the `min_size` that its codec gives. A
/// decoder rejects an array whose elements would not fit into the frame at that size.
fn assert_has_min_size<'a, T: Codec<'a>>(smallest: &T) {
    let mut out = Vec::new();
    T::write(smallest, &mut out, LATEST);
    assert_eq!(out.len(), T::min_size(LATEST), "{}", std::any::type_name::<T>());
}

#[test]
fn min_size_is_exact_for_client_messages() {
    let topic_id = TopicId::default();
    assert_has_min_size(&samples::minimal_fetch_request());
    assert_has_min_size(&FetchTopic { topic_id, partitions: vec![] });
    assert_has_min_size(&samples::minimal_fetch_partition());
    assert_has_min_size(&ForgottenTopic { topic_id, partitions: vec![] });
    assert_has_min_size(&ReplicaState::default());
    assert_has_min_size(&samples::minimal_fetch_response());
    assert_has_min_size(&FetchedTopic { topic_id, partitions: vec![] });
    assert_has_min_size(&samples::minimal_fetched_partition());
    assert_has_min_size(&AbortedTransaction { producer_id: 0, first_offset: Offset(0) });
    assert_has_min_size(&CurrentLeader::default());
    assert_has_min_size(&ProduceRequest {
        transactional_id: None,
        acks: 0,
        timeout_ms: 0,
        topics: vec![],
    });
    assert_has_min_size(&ProduceTopic { name: "", partitions: vec![] });
    assert_has_min_size(&ProducePartition { partition: 0, records: None });
    assert_has_min_size(&ProduceResponse { topics: vec![], throttle_time_ms: 0 });
    assert_has_min_size(&ProducedTopic { name: "", partitions: vec![] });
    assert_has_min_size(&samples::minimal_produced_partition());
    assert_has_min_size(&RecordError { batch_index: 0, message: None });
    let isolation_level = IsolationLevel::ReadUncommitted;
    assert_has_min_size(&ListOffsetsRequest { replica_id: None, isolation_level, topics: vec![] });
    assert_has_min_size(&ListTopic { name: "", partitions: vec![] });
    assert_has_min_size(&ListPartition { partition: 0, current_leader_epoch: None, timestamp: 0 });
    assert_has_min_size(&ListOffsetsResponse { throttle_time_ms: 0, topics: vec![] });
    assert_has_min_size(&ListedTopic { name: "", partitions: vec![] });
    assert_has_min_size(&samples::minimal_listed_partition());
}

#[test]
fn min_size_is_exact_for_replica_messages() {
    let topic_id = TopicId::default();
    assert_has_min_size(&OffsetForLeaderEpochRequest { replica_id: None, topics: vec![] });
    assert_has_min_size(&OffsetForLeaderTopic { topic: "", partitions: vec![] });
    assert_has_min_size(&OffsetForLeaderPartition {
        partition: 0,
        current_leader_epoch: None,
        leader_epoch: None,
    });
    assert_has_min_size(&OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics: vec![] });
    assert_has_min_size(&EpochEndTopic { topic: "", partitions: vec![] });
    assert_has_min_size(&EpochEndOffset { error: ErrorCode::None, partition: 0, end: None });
    assert_has_min_size(&AlterPartitionRequest {
        broker_id: BrokerId(0),
        broker_epoch: BrokerEpoch(0),
        topics: vec![],
    });
    assert_has_min_size(&AlterTopic { topic_id, partitions: vec![] });
    assert_has_min_size(&samples::minimal_alter_partition());
    assert_has_min_size(&IsrMember { broker_id: BrokerId(0), broker_epoch: None });
    assert_has_min_size(&AlterPartitionResponse {
        throttle_time_ms: 0,
        error: ErrorCode::None,
        topics: vec![],
    });
    assert_has_min_size(&AlteredTopic { topic_id, partitions: vec![] });
    assert_has_min_size(&samples::minimal_altered_partition());
    assert_has_min_size(&BrokerId(0));
    assert_has_min_size(&0i32);
}

//! Compares the codecs with an oracle (the `kafka-protocol` crate), and feeds them malformed input.

pub mod every;
mod hostile;
mod released;
mod samples;
mod versions;

use super::*;
use crate::types::{BrokerEpoch, BrokerId, ErrorCode, Offset};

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

fn check<'a, T: Codec<'a>>(smallest: &T) {
    let mut out = Vec::new();
    T::write(smallest, &mut out, LATEST);
    assert_eq!(out.len(), T::min_size(LATEST), "{}", std::any::type_name::<T>());
}

#[test]
fn min_size_is_exact_for_client_messages() {
    let topic_id = TopicId::default();
    check(&samples::minimal_fetch_request());
    check(&FetchTopic { topic_id, partitions: vec![] });
    check(&samples::minimal_fetch_partition());
    check(&ForgottenTopic { topic_id, partitions: vec![] });
    check(&ReplicaState::default());
    check(&samples::minimal_fetch_response());
    check(&FetchedTopic { topic_id, partitions: vec![] });
    check(&samples::minimal_fetched_partition());
    check(&AbortedTransaction { producer_id: 0, first_offset: Offset(0) });
    check(&CurrentLeader::default());
    check(&ProduceRequest { transactional_id: None, acks: 0, timeout_ms: 0, topics: vec![] });
    check(&ProduceTopic { name: "", partitions: vec![] });
    check(&ProducePartition { partition: 0, records: None });
    check(&ProduceResponse { topics: vec![], throttle_time_ms: 0 });
    check(&ProducedTopic { name: "", partitions: vec![] });
    check(&samples::minimal_produced_partition());
    check(&RecordError { batch_index: 0, message: None });
    let isolation_level = IsolationLevel::ReadUncommitted;
    check(&ListOffsetsRequest { replica_id: None, isolation_level, topics: vec![] });
    check(&ListTopic { name: "", partitions: vec![] });
    check(&ListPartition { partition: 0, current_leader_epoch: None, timestamp: 0 });
    check(&ListOffsetsResponse { throttle_time_ms: 0, topics: vec![] });
    check(&ListedTopic { name: "", partitions: vec![] });
    check(&samples::minimal_listed_partition());
}

#[test]
fn min_size_is_exact_for_replica_messages() {
    let topic_id = TopicId::default();
    check(&OffsetForLeaderEpochRequest { replica_id: None, topics: vec![] });
    check(&OffsetForLeaderTopic { topic: "", partitions: vec![] });
    check(&OffsetForLeaderPartition {
        partition: 0,
        current_leader_epoch: None,
        leader_epoch: None,
    });
    check(&OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics: vec![] });
    check(&EpochEndTopic { topic: "", partitions: vec![] });
    check(&EpochEndOffset { error: ErrorCode::None, partition: 0, end: None });
    check(&AlterPartitionRequest {
        broker_id: BrokerId(0),
        broker_epoch: BrokerEpoch(0),
        topics: vec![],
    });
    check(&AlterTopic { topic_id, partitions: vec![] });
    check(&samples::minimal_alter_partition());
    check(&IsrMember { broker_id: BrokerId(0), broker_epoch: None });
    check(&AlterPartitionResponse { throttle_time_ms: 0, error: ErrorCode::None, topics: vec![] });
    check(&AlteredTopic { topic_id, partitions: vec![] });
    check(&samples::minimal_altered_partition());
    check(&BrokerId(0));
    check(&0i32);
}

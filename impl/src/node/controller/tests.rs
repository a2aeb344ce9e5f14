//! AlterPartition frames and other inputs, on an active and on a replaced controller.
//!
//! The controller has one partition on brokers 1 and 2. Broker 1 leads, in broker epoch 1. A
//! *replaced* controller has lost the leadership of the metadata quorum without knowing it.

use super::*;
use crate::controller::Elr;
use crate::types::Epoch;
use crate::wire::{
    AlterPartition, AlterPartitionResponse, AlterTopic, AlteredPartition, CorrelationId,
    DecodeError, IsrMember, Reason,
};

const TOPIC: TopicId = TopicId([7; 16]);

const BROKER_EPOCH: i64 = 1;
/// A broker epoch that the controller has not issued.
const WRONG_BROKER_EPOCH: i64 = 9;

const CORRELATION_ID: CorrelationId = CorrelationId(9);

fn node() -> ControllerNode {
    let replicas = vec![BrokerId(1), BrokerId(2)];
    let min_isr = 1;
    let partition = 0;
    ControllerNode::new(Controller::at_version_1(replicas, min_isr, Elr::On), TOPIC, partition)
}

/// Proposes these brokers as the ISR of a partition, in its first leader epoch and partition epoch.
fn proposal(partition: i32, isr: &[i32]) -> AlterPartition {
    let member = |&id: &i32| IsrMember { broker_id: BrokerId(id), broker_epoch: None };
    AlterPartition {
        partition,
        leader_epoch: Epoch(0),
        new_isr: isr.iter().map(member).collect(),
        leader_recovery_state: LeaderRecoveryState::Recovered,
        partition_epoch: PartitionEpoch(0),
    }
}

/// Encodes an AlterPartition request from broker 1.
fn frame(broker_epoch: i64, topics: Vec<(TopicId, Vec<AlterPartition>)>) -> Vec<u8> {
    let topics = topics.into_iter();
    let topics = topics.map(|(topic_id, partitions)| AlterTopic { topic_id, partitions }).collect();
    let broker_id = BrokerId(1);
    let broker_epoch = BrokerEpoch(broker_epoch);
    let mut frame = Vec::new();
    let request = wire::AlterPartitionRequest { broker_id, broker_epoch, topics };
    wire::encode_request(&mut frame, CORRELATION_ID, None, &request);
    frame
}

/// Returns the metadata updates and the response.
fn receive(
    node: &mut ControllerNode,
    frame: &[u8],
) -> (Vec<MetadataImage>, AlterPartitionResponse) {
    let mut out = Vec::new();
    node.receive(BrokerId(1), frame, &mut out).unwrap();
    let Some(ControllerOutput::Send(Outgoing::Frame { to, way, bytes })) = out.pop() else {
        panic!("{out:?}")
    };
    assert_eq!((to, way), (Peer::Broker(BrokerId(1)), super::super::Direction::Response));
    let response = wire::decode_response(&bytes).unwrap();
    assert_eq!(response.correlation_id, CORRELATION_ID);
    let images = out.into_iter().map(|output| match output {
        ControllerOutput::Metadata(image) => image,
        other => panic!("{other:?}"),
    });
    (images.collect(), response.body().unwrap())
}

/// Returns the topic, the index and the error of each partition in the response.
fn errors(response: &AlterPartitionResponse) -> Vec<(TopicId, i32, ErrorCode)> {
    let topics = response.topics.iter();
    let partitions = topics
        .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.topic_id, partition)));
    partitions.map(|(topic, partition)| (topic, partition.partition, partition.error)).collect()
}

#[test]
fn an_accepted_proposal_returns_the_new_partition_state() {
    let mut node = node();
    let (images, response) =
        receive(&mut node, &frame(BROKER_EPOCH, vec![(TOPIC, vec![proposal(0, &[1])])]));
    assert_eq!(images, [node.controller().image()]);
    assert_eq!(images[0].partition.partition_epoch, PartitionEpoch(1));
    assert_eq!((response.error, response.topics.len()), (ErrorCode::None, 1));

    let expected = AlteredPartition {
        partition: 0,
        error: ErrorCode::None,
        leader_id: Some(BrokerId(1)),
        leader_epoch: Some(Epoch(0)),
        isr: vec![BrokerId(1)],
        leader_recovery_state: LeaderRecoveryState::Recovered,
        partition_epoch: PartitionEpoch(1),
    };
    assert_eq!(response.topics[0].partitions, [expected]);
}

#[test]
fn a_stale_broker_epoch_fails_the_request_and_a_bad_isr_its_partition() {
    let mut node = node();
    let (images, response) =
        receive(&mut node, &frame(WRONG_BROKER_EPOCH, vec![(TOPIC, vec![proposal(0, &[1])])]));
    assert_eq!((images.len(), response.error), (0, ErrorCode::StaleBrokerEpoch));
    assert_eq!(response.topics, []);

    // An ISR without the leader is invalid.
    let (images, response) =
        receive(&mut node, &frame(BROKER_EPOCH, vec![(TOPIC, vec![proposal(0, &[2])])]));
    assert_eq!((images.len(), response.error), (0, ErrorCode::None));
    assert_eq!(errors(&response), [(TOPIC, 0, ErrorCode::InvalidRequest)]);
}

#[test]
fn unknown_and_repeated_partitions_get_their_own_errors() {
    let mut node = node();
    let elsewhere = TopicId([8; 16]);
    let recovering = AlterPartition {
        leader_recovery_state: LeaderRecoveryState::Recovering,
        ..proposal(0, &[1])
    };

    // The entries name an unknown topic, an unknown partition, and partition 0 twice. Its first
    // entry is refused because the leader claims to be recovering, and its second as a repeat.
    let request = vec![
        (elsewhere, vec![proposal(0, &[1])]),
        (TOPIC, vec![proposal(5, &[1]), recovering, proposal(0, &[1])]),
    ];
    let (images, response) = receive(&mut node, &frame(BROKER_EPOCH, request));
    assert_eq!(images, []);
    assert_eq!(
        errors(&response),
        [
            (elsewhere, 0, ErrorCode::UnknownTopicId),
            (TOPIC, 5, ErrorCode::UnknownTopicOrPartition),
            (TOPIC, 0, ErrorCode::InvalidRequest),
            (TOPIC, 0, ErrorCode::InvalidRequest),
        ]
    );

    // An empty request gets an empty response.
    let (_, response) = receive(&mut node, &frame(BROKER_EPOCH, vec![]));
    assert_eq!((response.error, response.topics), (ErrorCode::None, vec![]));
}

#[test]
fn other_frames_are_errors_and_change_nothing() {
    let mut node = node();
    let before = node.clone();
    let mut out = Vec::new();
    let mut lookup = Vec::new();
    let request = wire::OffsetForLeaderEpochRequest { replica_id: None, topics: vec![] };
    wire::encode_request(&mut lookup, CorrelationId(1), None, &request);

    let error = node.receive(BrokerId(1), &lookup, &mut out).unwrap_err();
    let text = "request from broker 1: OffsetForLeaderEpoch is not served here";
    assert_eq!(error.to_string(), text);

    // This frame ends in the middle of its header.
    let error = node.receive(BrokerId(1), &lookup[..9], &mut out).unwrap_err();
    assert!(matches!(
        error,
        NodeError::Undecodable { error: DecodeError { reason: Reason::Truncated { .. }, .. }, .. }
    ));
    assert_eq!((node, out), (before, vec![]));
}

#[test]
fn registrations_and_leader_moves_are_output() {
    let mut node = node();
    let mut out = Vec::new();
    node.step(ControllerInput::MoveLeader { to: BrokerId(2) }, &mut out);
    let moved = ControllerOutput::LeaderMove { to: BrokerId(2), outcome: MoveOutcome::Moved };
    assert_eq!(out, [ControllerOutput::Metadata(node.controller().image()), moved]);
    out.clear();

    // Broker 1 cannot register again while its previous incarnation has a session.
    let broker = BrokerId(1);
    let clean_shutdown = Some(BrokerEpoch(1));
    let register = ControllerInput::Register { broker, clean_shutdown };
    node.step(register.clone(), &mut out);
    let error = ErrorCode::DuplicateBrokerRegistration;
    assert_eq!(out, [ControllerOutput::RegistrationRefused { broker, error }]);

    // Once that has expired, it gets the next broker epoch after those of the two brokers.
    node.step(ControllerInput::SessionExpired { broker }, &mut out);
    out.clear();
    node.step(register, &mut out);
    let registered = ControllerOutput::Registered { broker, epoch: BrokerEpoch(3) };
    assert_eq!(out, [registered, ControllerOutput::Metadata(node.controller().image())]);
}

/// A proposal for leader epoch 1 reaches a replaced controller that knows only epoch 0.
#[test]
fn a_replaced_controller_rejects_a_newer_epoch_with_not_controller() {
    let mut old = node();
    old.replace();
    let before = old.clone();
    let newer = AlterPartition { leader_epoch: Epoch(1), ..proposal(0, &[1]) };
    let (images, response) = receive(&mut old, &frame(BROKER_EPOCH, vec![(TOPIC, vec![newer])]));
    assert_eq!((images, response.error), (vec![], ErrorCode::None));
    assert_eq!(errors(&response), [(TOPIC, 0, ErrorCode::NotController)]);
    assert_eq!(old, before, "it still knows nothing of the other one");
}

#[test]
fn a_replaced_controller_reveals_no_uncommitted_decision() {
    let ineligible = {
        let mut isr = proposal(0, &[1, 2]);
        isr.new_isr[1].broker_epoch = Some(BrokerEpoch(WRONG_BROKER_EPOCH));
        isr
    };

    // An active controller would accept the first proposal, and refuse the second.
    for proposal in [proposal(0, &[1]), ineligible] {
        let mut old = node();
        old.replace();
        let before = old.controller().clone();

        // The first request makes the controller resign. The second finds it resigned.
        for _ in 0..2 {
            let request = frame(BROKER_EPOCH, vec![(TOPIC, vec![proposal.clone()])]);
            let (images, response) = receive(&mut old, &request);
            assert_eq!((images, response.error), (vec![], ErrorCode::NotController));
            assert_eq!(response.topics, []);
            assert_eq!((old.controller(), old.leadership()), (&before, Leadership::Resigned));
        }
    }
}

#[test]
fn a_replaced_controller_resigns_instead_of_expiring_a_session() {
    let mut old = node();
    old.replace();
    let mut out = Vec::new();

    // The first expiry makes the controller resign. The second finds it resigned.
    for _ in 0..2 {
        old.step(ControllerInput::SessionExpired { broker: BrokerId(2) }, &mut out);
        assert_eq!((out.as_slice(), old.leadership()), (&[][..], Leadership::Resigned));
    }
}

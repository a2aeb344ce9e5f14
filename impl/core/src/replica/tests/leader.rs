//! The leader's rules, check by check.

use super::{ACKS_ALL, ACKS_LEADER, FetchResult, MAX_LAG_MS, T0, World, fetch_result};
use crate::replica::Role;
use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, FetchRequest, OffsetSpec, ReadRange,
    ReplicaEffect, ReplicaInput, RequestId,
};
use crate::replica::isr::Membership;
use crate::replica::leader::{Isolation, IsrGate, Verdict, advance_hw, check_epoch, isolation_of};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// The id of the requests that the tests build themselves. `World` numbers its own from 1.
const REQUEST: RequestId = RequestId(900);

const TIMEOUT_MS: i32 = 1_000;

/// A produce that arrives at `T0`, and so times out at `T0 + TIMEOUT_MS`.
fn produce(acks: i16, records: u32) -> ReplicaInput {
    let now_ms = T0;
    let request = REQUEST;
    ReplicaInput::Produce { now_ms, request, acks, records, timeout_ms: TIMEOUT_MS }
}

/// The error code of the produce response, if any, and the number of appends.
fn outcome(effects: &[ReplicaEffect]) -> (Option<ErrorCode>, usize) {
    let error_in = |e: &ReplicaEffect| match e {
        ReplicaEffect::AnswerProduce { error, .. } => Some(*error),
        _ => None,
    };
    let appends = effects.iter().filter(|e| matches!(e, ReplicaEffect::Append { .. })).count();
    (effects.iter().find_map(error_in), appends)
}

#[test]
fn acks_determines_when_the_response_is_sent_but_not_what_is_written() {
    for (acks, at_once) in [(0, None), (1, Some(ErrorCode::None)), (-1, None)] {
        let mut world = World::new(2, 1);
        let effects = world.step(1, produce(acks, 1));
        assert_eq!(outcome(&effects), (at_once, 1), "acks {acks}");
        assert!(
            matches!(effects[0], ReplicaEffect::Append { base: Offset(0), .. }),
            "append first"
        );
        assert_eq!(world.leader(1).waiting.len(), usize::from(acks == -1));
    }
}

#[test]
fn a_rejected_produce_writes_nothing() {
    // The leader is alone in the ISR, and so under min ISR.
    let mut alone = World::new(2, 2);
    alone.produce(1, ACKS_LEADER);
    alone.shrink_isr(1);

    let under_min = ErrorCode::NotEnoughReplicas;
    for (acks, records, error, appends) in [
        (2, 1, Some(ErrorCode::InvalidRequiredAcks), 0),
        (-2, 1, Some(ErrorCode::InvalidRequiredAcks), 0),
        (-1, 1, Some(under_min), 0),
        (1, 0, Some(ErrorCode::InvalidRequest), 0),
        (1, 1, Some(ErrorCode::None), 1),
        (0, 1, None, 1),
    ] {
        let before = alone.leo_and_hw(1).0;

        // Every produce has the same id, and the world allows one response for each id.
        alone.completed.clear();
        let effects = alone.step(1, produce(acks, records));
        assert_eq!(outcome(&effects), (error, appends), "acks {acks}, {records} records");
        assert_eq!(
            alone.leo_and_hw(1),
            (before + appends as u64, 0),
            "the HW does not advance (H1)"
        );
    }

    // Broker 2 does not lead. It says so, unless the `acks` are invalid.
    for acks in [-1, 0, 1] {
        alone.completed.clear();
        let effects = alone.step(2, produce(acks, 1));
        assert_eq!(outcome(&effects), (Some(ErrorCode::NotLeaderOrFollower), 0));
    }
    alone.completed.clear();
    let effects = alone.step(2, produce(7, 1));
    assert_eq!(outcome(&effects), (Some(ErrorCode::InvalidRequiredAcks), 0), "A1 before A2");
}

#[test]
fn the_request_id_of_a_delayed_produce_cannot_be_reused() {
    let mut world = World::new(2, 1);
    world.step(1, produce(ACKS_ALL, 1));
    let effects = world.step(1, produce(ACKS_ALL, 1));
    assert_eq!(outcome(&effects), (Some(ErrorCode::InvalidRequest), 0));
}

#[test]
fn a_delayed_produce_times_out_at_its_deadline() {
    let mut world = World::new(2, 1);
    world.step(1, produce(ACKS_ALL, 1));
    world.now = T0 + 999;
    assert_eq!(outcome(&world.tick(1)), (None, 0));
    world.now = T0 + 1_000;
    assert_eq!(outcome(&world.tick(1)), (Some(ErrorCode::RequestTimedOut), 0));
    assert!(world.leader(1).waiting.is_empty());

    // A produce that can already complete does not time out.
    world.completed.clear();
    world.step(1, produce(ACKS_ALL, 1));
    world.fetch_round(2);
    world.fetch_round(2);
    world.now = T0 + 2_000;
    assert_eq!(outcome(&world.tick(1)), (None, 0));
    assert_eq!(world.produce_result(1, REQUEST.0), Some(ErrorCode::None));
    assert_eq!(world.completed[&REQUEST.0].1, Some(Offset(1)));
}

#[test]
fn a_shrink_between_hw_advance_and_completion_is_error_20() {
    let mut world = World::new(2, 2);
    let request = world.produce(1, ACKS_ALL);
    world.fetch_round(2);
    world.fetch_round(2);
    assert_eq!(world.leo_and_hw(1), (1, 1));

    // The record is committed, but its produce is not completed yet. A second record makes broker 2
    // lag, so the ISR falls under min ISR.
    world.produce(1, ACKS_LEADER);
    world.shrink_isr(1);
    assert_eq!(world.produce_result(1, request), Some(ErrorCode::NotEnoughReplicasAfterAppend));
}

#[test]
fn the_isr_shrinks_one_millisecond_after_the_limit() {
    let mut world = World::new(2, 2);
    world.fetch_round(2);
    world.produce(1, ACKS_LEADER);
    world.now = T0 + MAX_LAG_MS;
    assert_eq!(world.tick(1), []);
    world.now = T0 + MAX_LAG_MS + 1;
    let effects = world.tick(1);
    let expected = AlterPartitionRequest {
        broker: BrokerId(1),
        broker_epoch: BrokerEpoch(1),
        leader_epoch: Epoch(0),
        partition_epoch: PartitionEpoch(0),
        isr: vec![(BrokerId(1), Some(BrokerEpoch(1)))],
    };
    assert_eq!(effects, [ReplicaEffect::SendAlterPartition { proposal: expected }]);
    world.deliver_proposal();
    world.deliver_decision(1);
    assert!(world.leader(1).isr.under_min_isr(2));
}

#[test]
fn a_clock_that_jumps_back_keeps_no_one_in_sync() {
    let mut world = World::new(2, 1);
    world.fetch_round(2);
    world.produce(1, ACKS_LEADER);
    world.now = T0 - 3_600_000;
    world.tick(1);
    assert_eq!(world.proposals.len(), 1);
    let progress = world.leader(1).isr.followers[&BrokerId(2)];
    let stamps = (progress.last_caught_up_ms, progress.last_fetch_ms);
    assert_eq!(stamps, (None, None), "even after the clock catches up (B108)");
}

fn follower_fetch(world: &World, id: i32) -> FetchRequest {
    world.node(id).fetch.expect("a fetch in flight").1
}

#[test]
fn fetch_checks_run_in_order() {
    // Broker 2 leads epoch 1, and there is no broker 9.
    let mut world = World::new(3, 1);
    world.move_leader(2);
    world.apply_metadata_everywhere();
    let fetch = follower_fetch(&world, 1);

    let fenced = ErrorCode::FencedLeaderEpoch;
    let unknown = ErrorCode::UnknownLeaderEpoch;
    let not_leader = ErrorCode::NotLeaderOrFollower;
    // A follower that receives a fetch checks the epoch (rule F1) before its role (rule F2,
    // KAFKA-14078).
    for (to, from, epoch, error) in [
        (3, 1, Some(0), fenced),
        (3, 1, Some(1), not_leader),
        (3, 1, Some(2), unknown),
        (3, 1, None, not_leader),
        (2, 1, Some(0), fenced),
        (2, 1, Some(1), ErrorCode::None),
        (2, 1, Some(2), unknown),
        (2, 1, None, ErrorCode::None),
        // The sender is outside the assignment, or is the leader itself (rule F3).
        (2, 9, Some(1), unknown),
        (2, 9, None, not_leader),
        (2, 9, Some(0), fenced),
        (2, 2, Some(1), unknown),
    ] {
        let replica_id = Some(BrokerId(from));
        let current_epoch = epoch.map(Epoch);
        let result = world.fetch(to, FetchRequest { replica_id, current_epoch, ..fetch });
        assert_eq!(result.error, error, "{from} asks {to} with epoch {epoch:?}");
        if error != ErrorCode::None {
            let hw = None;
            let log_start = None;
            let diverging = None;
            let read = None;
            assert_eq!(result, FetchResult { error, hw, log_start, diverging, read });
        }
    }
}

#[test]
fn every_epoch_is_newer_than_none() {
    let codes = [-1, 0, 1].map(|e| check_epoch(Some(Epoch(e)), Some(Epoch(0))));
    let fenced = Some(ErrorCode::FencedLeaderEpoch);
    assert_eq!(codes, [fenced, None, Some(ErrorCode::UnknownLeaderEpoch)]);
    assert_eq!(check_epoch(Some(Epoch(0)), None), Some(ErrorCode::UnknownLeaderEpoch));
    assert_eq!(check_epoch(None, Some(Epoch(0))), None);
}

#[test]
fn below_the_log_start_is_out_of_range_even_if_the_logs_diverge() {
    // Broker 1 commits three records in epoch 0, deletes two, and then leads epoch 2. Its log has
    // only offset 2, and it has never seen epoch 1.
    let mut world = World::new(2, 1);
    for _ in 0..3 {
        world.produce(1, ACKS_LEADER);
        world.fetch_round(2);
    }
    world.fetch_round(2);
    world.step(1, ReplicaInput::AdvanceLogStart { to: Offset(2) });
    world.move_leader(2);
    world.move_leader(1);
    world.apply_metadata(1);
    world.apply_metadata(2);

    // A row has the fetch offset and the last fetched epoch. The rows without an error diverge.
    let fetch = follower_fetch(&world, 2);
    let before = world.leader(1).clone();
    for (offset, last, error) in [
        (1, Some(2), ErrorCode::OffsetOutOfRange),
        (1, Some(1), ErrorCode::OffsetOutOfRange),
        (1, None, ErrorCode::OffsetOutOfRange),
        (4, None, ErrorCode::OffsetOutOfRange),
        (3, Some(3), ErrorCode::OffsetOutOfRange),
        (3, Some(-1), ErrorCode::OffsetOutOfRange),
        (3, Some(1), ErrorCode::None),
        (4, Some(2), ErrorCode::None),
    ] {
        let last_fetched_epoch = last.map(Epoch);
        let result =
            world.fetch(1, FetchRequest { offset: Offset(offset), last_fetched_epoch, ..fetch });
        assert_eq!(result.error, error, "@{offset}, last epoch {last:?}");
        assert_eq!(result.diverging.is_some(), error == ErrorCode::None);
        assert_eq!((result.hw, result.log_start), (Some(Offset(3)), Some(Offset(2))));
        assert_eq!(world.leader(1), &before, "neither an error nor divergence is an ack (F6)");
    }
}

#[test]
fn a_consumer_reads_what_is_committed_and_a_follower_all() {
    assert_eq!(isolation_of(Some(BrokerId(2))), Isolation::LogEnd);
    assert_eq!(isolation_of(None), Isolation::HighWatermark);

    // The leader has two records, of which one is committed.
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    world.produce(1, ACKS_LEADER);
    world.deliver_fetch(2);
    assert_eq!(world.leo_and_hw(1), (2, 1));

    // A consumer gets only that one, but may fetch at any offset up to the LEO.
    let read = |from, upto| Some(ReadRange { from: Offset(from), upto: Offset(upto) });
    assert_eq!(world.consume(1, 0).read, read(0, 1));
    for offset in [1, 2] {
        let result = world.consume(1, offset);
        assert_eq!(
            (result.error, result.read),
            (ErrorCode::None, None),
            "empty, not an error (B72)"
        );
    }
    assert_eq!(world.consume(1, 3).error, ErrorCode::OffsetOutOfRange);

    let before = world.leader(1).clone();
    world.consume(1, 2);
    assert_eq!(world.leader(1), &before, "a consumer acknowledges nothing");

    // A follower gets both.
    let fetch = world.node(2).reply.as_ref().unwrap().request;
    assert_eq!(world.fetch(1, FetchRequest { offset: Offset(0), ..fetch }).read, read(0, 2));
}

#[test]
fn a_consumer_that_names_epochs_is_checked_like_a_follower() {
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.move_leader(2);
    world.apply_metadata(2);
    let of_epoch_0 = FetchRequest {
        replica_id: None,
        broker_epoch: None,
        current_epoch: Some(Epoch(1)),
        offset: Offset(1),
        last_fetched_epoch: Some(Epoch(0)),
        log_start: Offset(0),
        max_bytes: 1,
    };
    assert_eq!(world.fetch(2, of_epoch_0).diverging, Some((Epoch(0), Offset(0))), "F5");
}

#[test]
fn a_delayed_fetch_does_not_count_as_progress() {
    let mut world = World::new(2, 1);
    let fetch = follower_fetch(&world, 2);
    world.fetch(1, fetch);
    world.produce(1, ACKS_LEADER);
    world.now += MAX_LAG_MS + 1;

    // The waiting fetch is evaluated again, and returns the new record. The leader's state stays
    // the same.
    let before = world.leader(1).clone();
    let request = REQUEST;
    let effects = world.step(1, ReplicaInput::Reread { request, fetch });
    assert!(
        matches!(effects[..], [ReplicaEffect::AnswerFetch { read: Some(_), .. }]),
        "{effects:?}"
    );
    assert_eq!(world.leader(1), &before);

    // It is still checked for its leader epoch.
    world.move_leader(2);
    world.apply_metadata(1);
    let effects = world.step(1, ReplicaInput::Reread { request, fetch });
    assert_eq!(fetch_result(&effects).error, ErrorCode::FencedLeaderEpoch);
}

#[test]
fn only_the_leader_serves_offset_for_leader_epoch() {
    // Broker 2 leads epoch 1 with an empty log.
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.move_leader(2);
    world.apply_metadata(2);

    // Asks broker `id` where `epoch` ends. `current` is the sender's own leader epoch.
    let end = |world: &mut World, id, current: Option<i32>, epoch| {
        let request = REQUEST;
        let current_epoch = current.map(Epoch);
        let input = ReplicaInput::EndOffset { request, current_epoch, epoch: Epoch(epoch) };
        match world.step(id, input)[..] {
            [ReplicaEffect::AnswerEndOffset { error, end, .. }] => (error, end),
            ref other => panic!("{other:?}"),
        }
    };
    let found = |epoch, at| (ErrorCode::None, Some((Epoch(epoch), Offset(at))));

    assert_eq!(end(&mut world, 2, Some(1), 1), found(1, 0));
    assert_eq!(end(&mut world, 2, None, 0), found(0, 0));
    assert_eq!(end(&mut world, 2, None, 2), (ErrorCode::None, None));
    assert_eq!(end(&mut world, 2, Some(0), 1), (ErrorCode::FencedLeaderEpoch, None));
    assert_eq!(end(&mut world, 2, Some(2), 1), (ErrorCode::UnknownLeaderEpoch, None));
    world.apply_metadata(1);
    assert_eq!(end(&mut world, 1, Some(1), 1), (ErrorCode::NotLeaderOrFollower, None));
}

/// Error, offset and epoch of a ListOffsets response.
type ListOffsetsResult = (ErrorCode, Option<u64>, Option<i32>);

fn list(world: &mut World, id: i32, current: Option<i32>, wanted: OffsetSpec) -> ListOffsetsResult {
    let request = REQUEST;
    let current_epoch = current.map(Epoch);
    match world.step(id, ReplicaInput::ListOffset { request, current_epoch, wanted })[..] {
        [ReplicaEffect::AnswerListOffset { request: REQUEST, error, offset, epoch }] => {
            (error, offset.map(|offset| offset.0), epoch.map(|epoch| epoch.0))
        }
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn list_offsets_is_fenced_like_a_fetch() {
    // Broker 2 leads epoch 1, with log start 1 and high watermark 2.
    let mut world = World::new(2, 1);
    world.move_leader(2);
    world.apply_metadata(2);
    world.apply_metadata(1);
    for _ in 0..3 {
        world.produce(2, ACKS_LEADER);
        world.fetch_round(1);
    }
    world.step(2, ReplicaInput::AdvanceLogStart { to: Offset(1) });

    let rejected = |error| (error, None, None);
    for (wanted, offset) in [(OffsetSpec::Latest, 2), (OffsetSpec::Earliest, 1)] {
        for (current, response) in [
            (Some(1), (ErrorCode::None, Some(offset), Some(1))),
            (None, (ErrorCode::None, Some(offset), Some(1))),
            (Some(0), rejected(ErrorCode::FencedLeaderEpoch)),
            (Some(2), rejected(ErrorCode::UnknownLeaderEpoch)),
        ] {
            assert_eq!(list(&mut world, 2, current, wanted), response, "{wanted:?}, {current:?}");
        }
        let not_leader = rejected(ErrorCode::NotLeaderOrFollower);
        assert_eq!(list(&mut world, 1, Some(1), wanted), not_leader);
        assert_eq!(list(&mut world, 1, Some(0), wanted), rejected(ErrorCode::FencedLeaderEpoch));
    }

    let before = world.leader(2).clone();
    list(&mut world, 2, None, OffsetSpec::Latest);
    assert_eq!(world.leader(2), &before, "it records no progress");

    world.step(2, ReplicaInput::AppendFailed);
    for wanted in [OffsetSpec::Latest, OffsetSpec::Earliest] {
        assert_eq!(list(&mut world, 2, None, wanted), rejected(ErrorCode::KafkaStorageError), "D6");
    }
}

#[test]
fn b66_a_new_leader_withholds_the_latest_offset_until_its_hw_reaches_the_epoch_start() {
    // The latest offset is the leader's high watermark.
    let mut world = World::new(2, 1);
    for _ in 0..3 {
        world.produce(1, ACKS_LEADER);
        world.fetch_round(2);
    }
    let latest = |world: &mut World, id| list(world, id, None, OffsetSpec::Latest);
    assert_eq!(latest(&mut world, 1), (ErrorCode::None, Some(2), Some(0)));
    world.fetch_round(2);
    assert_eq!(latest(&mut world, 1), (ErrorCode::None, Some(3), Some(0)), "seen by a consumer");

    // The new leader has every record but a lower high watermark, which consumers must not see.
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    world.deliver_fetch(2);
    assert_eq!(latest(&mut world, 1), (ErrorCode::None, Some(4), Some(0)));
    world.move_leader(2);
    world.apply_metadata(2);
    world.apply_metadata(1);
    assert_eq!((world.leo_and_hw(2), world.leader(2).epoch_start), ((4, 3), Offset(4)));

    // Broker 2 withholds only the latest offset.
    let not_yet = (ErrorCode::OffsetNotAvailable, None, None);
    assert_eq!(latest(&mut world, 2), not_yet);
    world.produce(2, ACKS_LEADER);
    assert_eq!(latest(&mut world, 2), not_yet, "a record more does not help");
    let earliest = list(&mut world, 2, None, OffsetSpec::Earliest);
    assert_eq!(earliest, (ErrorCode::None, Some(0), Some(0)), "the start is always available");
    assert_eq!(list(&mut world, 2, Some(0), OffsetSpec::Latest).0, ErrorCode::FencedLeaderEpoch);

    // Broker 1's fetch brings the high watermark to the start of the epoch.
    world.fetch_round(1);
    assert_eq!(world.leo_and_hw(2), (5, 4));
    assert_eq!(latest(&mut world, 2), (ErrorCode::None, Some(4), Some(1)), "reached is enough");
}

#[test]
fn a_lost_proposal_is_resent_unchanged() {
    // The leader proposes to add broker 2 again, and the request never arrives.
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.shrink_isr(1);
    world.fetch_round(2);
    world.fetch_round(2);
    let sent = world.proposals.remove(0);

    // Each of these outcomes calls for a retry.
    for response in [
        AlterPartitionResponse::Lost,
        AlterPartitionResponse::Refused(ErrorCode::NotController),
        AlterPartitionResponse::Refused(ErrorCode::StaleBrokerEpoch),
    ] {
        assert_eq!(world.respond_to_proposal(1, sent.clone(), response), [], "not at once");

        // Broker 2 restarts and fetches meanwhile. The proposal keeps its old broker epoch.
        world.crash(2);
        world.unfence(2);
        world.apply_metadata(1);
        world.apply_metadata(2);
        world.deliver_fetch(2);
        assert_eq!(world.proposals, []);

        // The timer resends it.
        let sends = |e: &ReplicaEffect| matches!(e, ReplicaEffect::SendAlterPartition { .. });
        assert_eq!(world.tick(1).iter().filter(|e| sends(e)).count(), 1);
        assert_eq!(world.proposals.pop().as_ref(), Some(&sent));
        world.tick(1);
        assert_eq!(world.proposals, [], "once, until the response");
    }
}

#[test]
fn each_timer_does_only_its_own_work() {
    // Broker 2 lags, and a produce is past its deadline.
    let mut world = World::new(2, 1);
    world.fetch_round(2);
    world.step(1, produce(ACKS_ALL, 1));
    world.now = T0 + MAX_LAG_MS + 1;
    let now_ms = world.now;
    let lag = ReplicaInput::CheckLag { now_ms };
    let resend = ReplicaInput::ResendProposal { now_ms };
    let expire = ReplicaInput::ExpireProduces { now_ms };

    // Only `expire` times a produce out, and only `lag` proposes a shrink. The second produce is
    // past its deadline too, and waits until `expire` runs again.
    assert_eq!(world.step(1, resend.clone()), [], "nothing is proposed");
    assert_eq!(outcome(&world.step(1, expire.clone())), (Some(ErrorCode::RequestTimedOut), 0));
    assert_eq!(world.proposals, [], "a timeout proposes nothing");
    world.completed.clear();
    world.step(1, produce(ACKS_ALL, 1));
    assert!(matches!(world.step(1, lag.clone())[..], [ReplicaEffect::SendAlterPartition { .. }]));
    let sent = world.proposals.remove(0);

    // While the proposal is in flight, neither timer sends it again.
    world.now += 1_000;
    for input in [&lag, &resend] {
        assert_eq!(world.step(1, input.clone()), [], "in flight, and no timeout");
    }

    // Once it is lost, only `resend` does.
    world.respond_to_proposal(1, sent.clone(), AlterPartitionResponse::Lost);
    let timed_out = (Some(ErrorCode::RequestTimedOut), 0);
    assert_eq!(world.step(1, lag.clone()), [], "not its work");
    assert_eq!(outcome(&world.step(1, expire.clone())), timed_out);
    assert_eq!(world.proposals, [], "nor that of the timeouts");
    assert_eq!(
        world.step(1, resend.clone()),
        [ReplicaEffect::SendAlterPartition { proposal: sent.clone() }]
    );

    // A proposal that is obsolete, or whose outcome is unknown, is not resent.
    let rejected = AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion);
    world.respond_to_proposal(1, sent, rejected);
    assert_eq!(world.step(1, resend.clone()), []);

    for input in [lag, resend, expire] {
        assert_eq!(world.step(2, input), [], "not the leader");
    }
}

#[test]
fn an_inconsistent_alter_partition_response_leaves_the_isr_unchanged() {
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.now += MAX_LAG_MS + 1;
    world.tick(1);
    let sent = world.proposals[0].clone();

    // The responses have another leader epoch, an older partition epoch, an ISR without the leader,
    // and an ISR with a broker that has no replica.
    let isr = |of: &[i32]| of.iter().map(|&id| BrokerId(id)).collect::<BTreeSet<_>>();
    for (epoch, partition_epoch, members) in
        [(1, 1, isr(&[1])), (0, -1, isr(&[1])), (0, 1, isr(&[2])), (0, 1, isr(&[1, 9]))]
    {
        let response = AlterPartitionResponse::Accepted {
            leader: Some(BrokerId(1)),
            leader_epoch: Epoch(epoch),
            partition_epoch: PartitionEpoch(partition_epoch),
            isr: members,
        };
        world.respond_to_proposal(1, sent.clone(), response);
        assert!(matches!(world.leader(1).isr.membership, Membership::Pending { .. }));
        assert_eq!(world.leo_and_hw(1), (1, 0));
    }
}

#[test]
fn a_replica_serves_nothing_after_a_failed_write() {
    let mut world = World::new(2, 1);
    let request = world.produce(1, ACKS_ALL);
    world.step(1, ReplicaInput::AppendFailed);
    assert_eq!(world.completed[&request].0, ErrorCode::KafkaStorageError);
    assert_eq!(
        outcome(&world.step(1, produce(ACKS_LEADER, 1))),
        (Some(ErrorCode::KafkaStorageError), 0)
    );
    assert_eq!(world.consume(1, 0).error, ErrorCode::KafkaStorageError);

    // A new election does not revive it.
    world.move_leader(2);
    world.move_leader(1);
    assert_eq!(world.apply_metadata(1), []);
    assert_eq!(world.node(1).replica.role(), &Role::Failed);

    // The same goes for a follower.
    world.step(2, ReplicaInput::AppendFailed);
    world.apply_metadata(2);
    let (_, request) = world.node(2).fetch.unwrap();
    let lost = ReplicaInput::FetchLost { from: BrokerId(1), request };
    assert_eq!(world.step(2, lost), [], "it does not even fetch");
}

#[test]
fn the_watermark_of_a_new_leader_is_neither_raised_nor_lowered() {
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    world.fetch_round(2);
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    assert_eq!(world.leo_and_hw(2), (2, 1));
    world.move_leader(2);
    world.apply_metadata(2);
    assert_eq!(world.leo_and_hw(2), (2, 1), "L5, H4");
    world.fence(1);
    world.apply_metadata(2);
    assert_eq!(world.leo_and_hw(2), (2, 2), "alone in the ISR");
}

#[test]
fn the_hw_candidate_is_the_minimum_counted_leo() {
    let leos = [None, Some(0), Some(1), Some(2), Some(3)];
    let mut proposed = 0;
    for leader in 0..4 {
        for (second, third) in leos.into_iter().flat_map(|a| leos.map(|b| (a, b))) {
            // `second` and `third` are the LEOs of brokers 2 and 3. Bit 0 of `counts` says that
            // broker 2 is counted, and bit 1 that broker 3 is. The 48 cases combine those four sets
            // with a committed ISR of 0 to 3 members, and a min ISR of 0 to 2.
            for (counts, committed, min_isr) in (0..48).map(|n| (n % 4, n / 4 % 4, n as u32 / 16)) {
                let followers = BTreeMap::from([(BrokerId(2), second), (BrokerId(3), third)]);
                let followers: BTreeMap<_, _> =
                    followers.into_iter().map(|(id, leo)| (id, leo.map(Offset))).collect();
                let members = [(1, BrokerId(2)), (2, BrokerId(3))];
                let counted: BTreeSet<_> = members
                    .iter()
                    .filter(|(bit, _)| counts & bit != 0)
                    .map(|(_, id)| *id)
                    .collect();

                // The oracle sorts the counted LEOs, and takes the first.
                let mut list = vec![Some(leader)];
                list.extend((counts & 1 != 0).then_some(second));
                list.extend((counts & 2 != 0).then_some(third));
                list.sort_unstable(); // an unknown LEO (`None`) comes first
                let blocked = committed < min_isr as usize;
                let oracle = if blocked { None } else { list[0].map(Offset) };

                let hw = advance_hw(Offset(leader), &followers, &counted, committed, min_isr);
                assert_eq!(hw, oracle, "{leader} {followers:?} {counted:?} {committed}/{min_isr}");
                proposed += usize::from(hw.is_some());
            }
        }
    }
    assert!(proposed > 0);
}

#[test]
fn a_counted_broker_without_progress_blocks_the_hw() {
    let counted = BTreeSet::from([BrokerId(9)]);
    assert_eq!(advance_hw(Offset(3), &BTreeMap::new(), &counted, 2, 1), None);
}

#[test]
fn completion_checks_the_hw_first_and_the_isr_size_second() {
    let mut counts = [0; 3];
    for (hw, required) in (0..16).map(|n| (n % 4, n / 4)) {
        for (maximal_isr, min_isr) in (0..16).map(|n| (n % 4, n as u32 / 4)) {
            let gate = IsrGate { hw: Offset(hw), maximal_isr, min_isr };
            let oracle = match (required <= hw, min_isr <= maximal_isr as u32) {
                (false, _) => Verdict::NotYet,
                (true, true) => Verdict::Committed,
                (true, false) => Verdict::NotEnoughReplicasAfterAppend,
            };
            assert_eq!(gate.verdict(Offset(required)), oracle);
            counts[oracle as usize] += 1;
        }
    }
    assert!(counts.iter().all(|&n| n > 0));
}

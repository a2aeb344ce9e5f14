//! The leader's rules, check by check.

use super::{FetchResult, T0, World, fetch_result};
use crate::replica::Role;
use crate::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, FetchRequest, OffsetSpec, ReadRange,
    ReplicaEffect, ReplicaInput, RequestId,
};
use crate::replica::isr::Membership;
use crate::replica::leader::{Isolation, IsrGate, Verdict, advance_hw, check_epoch, isolation_of};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use std::collections::{BTreeMap, BTreeSet};

fn produce(acks: i16, records: u32) -> ReplicaInput {
    let (now_ms, request) = (T0, RequestId(900));
    ReplicaInput::Produce { now_ms, request, acks, records, timeout_ms: 1_000 }
}

/// The error code of the produce response, if any, and the number of appends.
fn outcome(effects: &[ReplicaEffect]) -> (Option<ErrorCode>, usize) {
    let of = |e: &ReplicaEffect| match e {
        ReplicaEffect::AnswerProduce { error, .. } => Some(*error),
        _ => None,
    };
    let appends = effects.iter().filter(|e| matches!(e, ReplicaEffect::Append { .. })).count();
    (effects.iter().find_map(of), appends)
}

#[test]
fn acks_determines_when_the_response_is_sent_but_not_what_is_written() {
    for (acks, at_once) in [(0, None), (1, Some(ErrorCode::None)), (-1, None)] {
        let mut w = World::new(2, 1);
        let effects = w.step(1, produce(acks, 1));
        assert_eq!(outcome(&effects), (at_once, 1), "acks {acks}");
        assert!(
            matches!(effects[0], ReplicaEffect::Append { base: Offset(0), .. }),
            "append first"
        );
        assert_eq!(w.leader(1).waiting.len(), usize::from(acks == -1));
    }
}

#[test]
fn a_rejected_produce_writes_nothing() {
    let mut alone = World::new(2, 2);
    alone.produce(1, 1);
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
        alone.completed.clear();
        let effects = alone.step(1, produce(acks, records));
        assert_eq!(outcome(&effects), (error, appends), "acks {acks}, {records} records");
        assert_eq!(
            alone.leo_and_hw(1),
            (before + appends as u64, 0),
            "the HW does not advance (H1)"
        );
    }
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
    let mut w = World::new(2, 1);
    w.step(1, produce(-1, 1));
    let effects = w.step(1, produce(-1, 1));
    assert_eq!(outcome(&effects), (Some(ErrorCode::InvalidRequest), 0));
}

#[test]
fn a_delayed_produce_times_out_at_its_deadline() {
    let mut w = World::new(2, 1);
    w.step(1, produce(-1, 1));
    w.now = T0 + 999;
    assert_eq!(outcome(&w.tick(1)), (None, 0));
    w.now = T0 + 1_000;
    assert_eq!(outcome(&w.tick(1)), (Some(ErrorCode::RequestTimedOut), 0));
    assert!(w.leader(1).waiting.is_empty());

    // A produce that can already complete does not time out.
    w.completed.clear();
    w.step(1, produce(-1, 1));
    w.fetch_round(2);
    w.fetch_round(2);
    w.now = T0 + 2_000;
    assert_eq!(outcome(&w.tick(1)), (None, 0));
    assert_eq!(w.produce_result(1, 900), Some(ErrorCode::None));
    assert_eq!(w.completed[&900].1, Some(Offset(1)));
}

#[test]
fn a_shrink_between_hw_advance_and_completion_is_error_20() {
    let mut w = World::new(2, 2);
    let m = w.produce(1, -1);
    w.fetch_round(2);
    w.fetch_round(2);
    assert_eq!(w.leo_and_hw(1), (1, 1));
    w.produce(1, 1);
    w.shrink_isr(1);
    assert_eq!(w.produce_result(1, m), Some(ErrorCode::NotEnoughReplicasAfterAppend));
}

#[test]
fn the_isr_shrinks_one_millisecond_after_the_limit() {
    let mut w = World::new(2, 2);
    w.fetch_round(2);
    w.produce(1, 1);
    w.now = T0 + 30_000;
    assert_eq!(w.tick(1), []);
    w.now = T0 + 30_001;
    let effects = w.tick(1);
    let expected = AlterPartitionRequest {
        broker: BrokerId(1),
        broker_epoch: BrokerEpoch(1),
        leader_epoch: Epoch(0),
        partition_epoch: PartitionEpoch(0),
        isr: vec![(BrokerId(1), Some(BrokerEpoch(1)))],
    };
    assert_eq!(effects, [ReplicaEffect::SendAlterPartition { proposal: expected }]);
    w.deliver_proposal();
    w.deliver_decision(1);
    assert!(w.leader(1).isr.under_min_isr(2));
}

#[test]
fn a_clock_that_jumps_back_keeps_no_one_in_sync() {
    let mut w = World::new(2, 1);
    w.fetch_round(2);
    w.produce(1, 1);
    w.now = T0 - 3_600_000;
    w.tick(1);
    assert_eq!(w.proposals.len(), 1);
    let progress = w.leader(1).isr.followers[&BrokerId(2)];
    let stamps = (progress.last_caught_up_ms, progress.last_fetch_ms);
    assert_eq!(stamps, (None, None), "even after the clock catches up (B108)");
}

fn follower_fetch(w: &World, id: i32) -> FetchRequest {
    w.node(id).fetch.expect("a fetch in flight").1
}

#[test]
fn fetch_checks_run_in_order() {
    let mut w = World::new(3, 1);
    w.move_leader(2);
    w.apply_metadata_everywhere();
    let fetch = follower_fetch(&w, 1);
    let (fenced, unknown) = (ErrorCode::FencedLeaderEpoch, ErrorCode::UnknownLeaderEpoch);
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
        let result = w.fetch(to, FetchRequest { replica_id, current_epoch, ..fetch });
        assert_eq!(result.error, error, "{from} asks {to} with epoch {epoch:?}");
        if error != ErrorCode::None {
            let (hw, log_start, diverging, read) = (None, None, None, None);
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
    let mut w = World::new(2, 1);
    for _ in 0..3 {
        w.produce(1, 1);
        w.fetch_round(2);
    }
    w.fetch_round(2);
    w.step(1, ReplicaInput::AdvanceLogStart { to: Offset(2) });
    w.move_leader(2);
    w.move_leader(1);
    w.apply_metadata(1);
    w.apply_metadata(2);
    let fetch = follower_fetch(&w, 2);
    let before = w.leader(1).clone();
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
            w.fetch(1, FetchRequest { offset: Offset(offset), last_fetched_epoch, ..fetch });
        assert_eq!(result.error, error, "@{offset}, last epoch {last:?}");
        assert_eq!(result.diverging.is_some(), error == ErrorCode::None);
        assert_eq!((result.hw, result.log_start), (Some(Offset(3)), Some(Offset(2))));
        assert_eq!(w.leader(1), &before, "neither an error nor divergence is an ack (F6)");
    }
}

#[test]
fn a_consumer_reads_what_is_committed_and_a_follower_all() {
    assert_eq!(isolation_of(Some(BrokerId(2))), Isolation::LogEnd);
    assert_eq!(isolation_of(None), Isolation::HighWatermark);
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.fetch_round(2);
    w.produce(1, 1);
    w.deliver_fetch(2);
    assert_eq!(w.leo_and_hw(1), (2, 1));
    let read = |from, upto| Some(ReadRange { from: Offset(from), upto: Offset(upto) });
    assert_eq!(w.consume(1, 0).read, read(0, 1));
    for offset in [1, 2] {
        let result = w.consume(1, offset);
        assert_eq!(
            (result.error, result.read),
            (ErrorCode::None, None),
            "empty, not an error (B72)"
        );
    }
    assert_eq!(w.consume(1, 3).error, ErrorCode::OffsetOutOfRange);
    let before = w.leader(1).clone();
    w.consume(1, 2);
    assert_eq!(w.leader(1), &before, "a consumer acknowledges nothing");
    let fetch = w.node(2).reply.as_ref().unwrap().request;
    assert_eq!(w.fetch(1, FetchRequest { offset: Offset(0), ..fetch }).read, read(0, 2));
}

#[test]
fn a_consumer_that_names_epochs_is_checked_like_a_follower() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.move_leader(2);
    w.apply_metadata(2);
    let of_epoch_0 = FetchRequest {
        replica_id: None,
        broker_epoch: None,
        current_epoch: Some(Epoch(1)),
        offset: Offset(1),
        last_fetched_epoch: Some(Epoch(0)),
        log_start: Offset(0),
        max_bytes: 1,
    };
    assert_eq!(w.fetch(2, of_epoch_0).diverging, Some((Epoch(0), Offset(0))), "F5");
}

#[test]
fn a_delayed_fetch_does_not_count_as_progress() {
    let mut w = World::new(2, 1);
    let fetch = follower_fetch(&w, 2);
    w.fetch(1, fetch);
    w.produce(1, 1);
    w.now += 30_001;
    let before = w.leader(1).clone();
    let request = RequestId(900);
    let effects = w.step(1, ReplicaInput::Reread { request, fetch });
    assert!(
        matches!(effects[..], [ReplicaEffect::AnswerFetch { read: Some(_), .. }]),
        "{effects:?}"
    );
    assert_eq!(w.leader(1), &before);
    w.move_leader(2);
    w.apply_metadata(1);
    let effects = w.step(1, ReplicaInput::Reread { request, fetch });
    assert_eq!(fetch_result(&effects).error, ErrorCode::FencedLeaderEpoch);
}

#[test]
fn only_the_leader_serves_offset_for_leader_epoch() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.move_leader(2);
    w.apply_metadata(2);
    let end = |w: &mut World, id, current: Option<i32>, epoch| {
        let (request, current_epoch) = (RequestId(900), current.map(Epoch));
        let input = ReplicaInput::EndOffset { request, current_epoch, epoch: Epoch(epoch) };
        match w.step(id, input)[..] {
            [ReplicaEffect::AnswerEndOffset { error, end, .. }] => (error, end),
            ref other => panic!("{other:?}"),
        }
    };
    let found = |epoch, at| (ErrorCode::None, Some((Epoch(epoch), Offset(at))));
    assert_eq!(end(&mut w, 2, Some(1), 1), found(1, 0));
    assert_eq!(end(&mut w, 2, None, 0), found(0, 0));
    assert_eq!(end(&mut w, 2, None, 2), (ErrorCode::None, None));
    assert_eq!(end(&mut w, 2, Some(0), 1), (ErrorCode::FencedLeaderEpoch, None));
    assert_eq!(end(&mut w, 2, Some(2), 1), (ErrorCode::UnknownLeaderEpoch, None));
    w.apply_metadata(1);
    assert_eq!(end(&mut w, 1, Some(1), 1), (ErrorCode::NotLeaderOrFollower, None));
}

/// Error, offset and epoch of a ListOffsets response.
type ListOffsetsResult = (ErrorCode, Option<u64>, Option<i32>);

fn list(w: &mut World, id: i32, current: Option<i32>, wanted: OffsetSpec) -> ListOffsetsResult {
    let (request, current_epoch) = (RequestId(900), current.map(Epoch));
    match w.step(id, ReplicaInput::ListOffset { request, current_epoch, wanted })[..] {
        [ReplicaEffect::AnswerListOffset { request: RequestId(900), error, offset, epoch }] => {
            (error, offset.map(|offset| offset.0), epoch.map(|epoch| epoch.0))
        }
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn list_offsets_is_fenced_like_a_fetch() {
    let mut w = World::new(2, 1);
    w.move_leader(2);
    w.apply_metadata(2);
    w.apply_metadata(1);
    for _ in 0..3 {
        w.produce(2, 1);
        w.fetch_round(1);
    }
    w.step(2, ReplicaInput::AdvanceLogStart { to: Offset(1) });
    let rejected = |error| (error, None, None);
    for (wanted, offset) in [(OffsetSpec::Latest, 2), (OffsetSpec::Earliest, 1)] {
        for (current, response) in [
            (Some(1), (ErrorCode::None, Some(offset), Some(1))),
            (None, (ErrorCode::None, Some(offset), Some(1))),
            (Some(0), rejected(ErrorCode::FencedLeaderEpoch)),
            (Some(2), rejected(ErrorCode::UnknownLeaderEpoch)),
        ] {
            assert_eq!(list(&mut w, 2, current, wanted), response, "{wanted:?}, {current:?}");
        }
        let not_leader = rejected(ErrorCode::NotLeaderOrFollower);
        assert_eq!(list(&mut w, 1, Some(1), wanted), not_leader);
        assert_eq!(list(&mut w, 1, Some(0), wanted), rejected(ErrorCode::FencedLeaderEpoch));
    }
    let before = w.leader(2).clone();
    list(&mut w, 2, None, OffsetSpec::Latest);
    assert_eq!(w.leader(2), &before, "it records no progress");
    w.step(2, ReplicaInput::AppendFailed);
    for wanted in [OffsetSpec::Latest, OffsetSpec::Earliest] {
        assert_eq!(list(&mut w, 2, None, wanted), rejected(ErrorCode::KafkaStorageError), "D6");
    }
}

#[test]
fn b66_a_new_leader_withholds_the_latest_offset_until_its_hw_reaches_the_epoch_start() {
    let mut w = World::new(2, 1);
    for _ in 0..3 {
        w.produce(1, 1);
        w.fetch_round(2);
    }
    let latest = |w: &mut World, id| list(w, id, None, OffsetSpec::Latest);
    assert_eq!(latest(&mut w, 1), (ErrorCode::None, Some(2), Some(0)));
    w.fetch_round(2);
    assert_eq!(latest(&mut w, 1), (ErrorCode::None, Some(3), Some(0)), "seen by a consumer");
    // The new leader has every record but a lower high watermark, which consumers must not see.
    w.produce(1, 1);
    w.fetch_round(2);
    w.deliver_fetch(2);
    assert_eq!(latest(&mut w, 1), (ErrorCode::None, Some(4), Some(0)));
    w.move_leader(2);
    w.apply_metadata(2);
    w.apply_metadata(1);
    assert_eq!((w.leo_and_hw(2), w.leader(2).epoch_start), ((4, 3), Offset(4)));
    let not_yet = (ErrorCode::OffsetNotAvailable, None, None);
    assert_eq!(latest(&mut w, 2), not_yet);
    w.produce(2, 1);
    assert_eq!(latest(&mut w, 2), not_yet, "a record more does not help");
    let earliest = list(&mut w, 2, None, OffsetSpec::Earliest);
    assert_eq!(earliest, (ErrorCode::None, Some(0), Some(0)), "the start is always available");
    assert_eq!(list(&mut w, 2, Some(0), OffsetSpec::Latest).0, ErrorCode::FencedLeaderEpoch);
    w.fetch_round(1);
    assert_eq!(w.leo_and_hw(2), (5, 4));
    assert_eq!(latest(&mut w, 2), (ErrorCode::None, Some(4), Some(1)), "reached is enough");
}

#[test]
fn a_lost_proposal_is_resent_unchanged() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.shrink_isr(1);
    w.fetch_round(2);
    w.fetch_round(2);
    let sent = w.proposals.remove(0);
    for response in [
        AlterPartitionResponse::Lost,
        AlterPartitionResponse::Refused(ErrorCode::NotController),
        AlterPartitionResponse::Refused(ErrorCode::StaleBrokerEpoch),
    ] {
        assert_eq!(w.respond_to_proposal(1, sent.clone(), response), [], "not at once");
        // Broker 2 restarts and fetches meanwhile. The proposal keeps its old broker epoch.
        w.crash(2);
        w.unfence(2);
        w.apply_metadata(1);
        w.apply_metadata(2);
        w.deliver_fetch(2);
        assert_eq!(w.proposals, []);
        let sends = |e: &ReplicaEffect| matches!(e, ReplicaEffect::SendAlterPartition { .. });
        assert_eq!(w.tick(1).iter().filter(|e| sends(e)).count(), 1);
        assert_eq!(w.proposals.pop().as_ref(), Some(&sent));
        w.tick(1);
        assert_eq!(w.proposals, [], "once, until the response");
    }
}

#[test]
fn each_timer_does_only_its_own_work() {
    let mut w = World::new(2, 1);
    w.fetch_round(2);
    w.step(1, produce(-1, 1));
    w.now = T0 + 30_001;
    let now_ms = w.now;
    let (lag, resend, expire) = (
        ReplicaInput::CheckLag { now_ms },
        ReplicaInput::ResendProposal { now_ms },
        ReplicaInput::ExpireProduces { now_ms },
    );
    assert_eq!(w.step(1, resend.clone()), [], "nothing is proposed");
    assert_eq!(outcome(&w.step(1, expire.clone())), (Some(ErrorCode::RequestTimedOut), 0));
    assert_eq!(w.proposals, [], "a timeout proposes nothing");
    w.completed.clear();
    w.step(1, produce(-1, 1));
    assert!(matches!(w.step(1, lag.clone())[..], [ReplicaEffect::SendAlterPartition { .. }]));
    let sent = w.proposals.remove(0);
    w.now += 1_000;
    for input in [&lag, &resend] {
        assert_eq!(w.step(1, input.clone()), [], "in flight, and no timeout");
    }
    w.respond_to_proposal(1, sent.clone(), AlterPartitionResponse::Lost);
    let timed_out = (Some(ErrorCode::RequestTimedOut), 0);
    assert_eq!(w.step(1, lag.clone()), [], "not its work");
    assert_eq!(outcome(&w.step(1, expire.clone())), timed_out);
    assert_eq!(w.proposals, [], "nor that of the timeouts");
    assert_eq!(
        w.step(1, resend.clone()),
        [ReplicaEffect::SendAlterPartition { proposal: sent.clone() }]
    );
    // A proposal that is obsolete, or whose outcome is unknown, is not resent.
    let rejected = AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion);
    w.respond_to_proposal(1, sent, rejected);
    assert_eq!(w.step(1, resend.clone()), []);
    for input in [lag, resend, expire] {
        assert_eq!(w.step(2, input), [], "not the leader");
    }
}

#[test]
fn an_inconsistent_alter_partition_response_leaves_the_isr_unchanged() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.now += 30_001;
    w.tick(1);
    let sent = w.proposals[0].clone();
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
        w.respond_to_proposal(1, sent.clone(), response);
        assert!(matches!(w.leader(1).isr.membership, Membership::Pending { .. }));
        assert_eq!(w.leo_and_hw(1), (1, 0));
    }
}

#[test]
fn a_replica_serves_nothing_after_a_failed_write() {
    let mut w = World::new(2, 1);
    let m = w.produce(1, -1);
    w.step(1, ReplicaInput::AppendFailed);
    assert_eq!(w.completed[&m].0, ErrorCode::KafkaStorageError);
    assert_eq!(outcome(&w.step(1, produce(1, 1))), (Some(ErrorCode::KafkaStorageError), 0));
    assert_eq!(w.consume(1, 0).error, ErrorCode::KafkaStorageError);
    w.move_leader(2);
    w.move_leader(1);
    assert_eq!(w.apply_metadata(1), []);
    assert_eq!(w.node(1).replica.role(), &Role::Failed);
    w.step(2, ReplicaInput::AppendFailed);
    w.apply_metadata(2);
    let (_, request) = w.node(2).fetch.unwrap();
    let lost = ReplicaInput::FetchLost { from: BrokerId(1), request };
    assert_eq!(w.step(2, lost), [], "it does not even fetch");
}

#[test]
fn the_watermark_of_a_new_leader_is_neither_raised_nor_lowered() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.fetch_round(2);
    w.fetch_round(2);
    w.produce(1, 1);
    w.fetch_round(2);
    assert_eq!(w.leo_and_hw(2), (2, 1));
    w.move_leader(2);
    w.apply_metadata(2);
    assert_eq!(w.leo_and_hw(2), (2, 1), "L5, H4");
    w.fence(1);
    w.apply_metadata(2);
    assert_eq!(w.leo_and_hw(2), (2, 2), "alone in the ISR");
}

#[test]
fn the_hw_candidate_is_the_minimum_counted_leo() {
    let leos = [None, Some(0), Some(1), Some(2), Some(3)];
    let mut proposed = 0;
    for leader in 0..4 {
        for (second, third) in leos.into_iter().flat_map(|a| leos.map(|b| (a, b))) {
            for (counts, committed, min_isr) in (0..48).map(|n| (n % 4, n / 4 % 4, n as u32 / 16)) {
                let followers = BTreeMap::from([(BrokerId(2), second), (BrokerId(3), third)]);
                let followers: BTreeMap<_, _> =
                    followers.into_iter().map(|(id, leo)| (id, leo.map(Offset))).collect();
                let members = [(1, BrokerId(2)), (2, BrokerId(3))];
                let counted: BTreeSet<_> =
                    members.iter().filter(|m| counts & m.0 != 0).map(|m| m.1).collect();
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

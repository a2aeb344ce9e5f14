//! Publicly reported replication bugs as regression tests. The prefix of a name is the case's
//! number in `check list cases`.

use super::{ACKS_ALL, ACKS_LEADER, MAX_LAG_MS, World, ids};
use crate::controller::ControllerInput;
use crate::replica::io::{
    AlterPartitionResponse, FetchRequest, FetchResponse, ReplicaEffect, ReplicaInput,
};
use crate::replica::isr::Membership;
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};
use std::collections::BTreeSet;

fn committed(of: &[i32]) -> Membership {
    Membership::Committed { isr: ids(of) }
}

/// Creates two brokers that both have `records` records and know that they are committed.
fn pair_with(records: usize) -> World {
    let mut world = World::new(2, 1);
    for _ in 0..records {
        world.produce(1, ACKS_LEADER);
        world.fetch_round(2);
    }
    world.fetch_round(2);
    assert_eq!(
        (world.leo_and_hw(1), world.leo_and_hw(2)),
        ((records as u64, records as u64), world.leo_and_hw(1))
    );
    world
}

/// Returns two brokers. Broker 2 is out of the ISR, and broker 1 has committed one record alone.
fn leader_alone() -> World {
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.shrink_isr(1);
    assert_eq!(world.leader(1).isr.membership, committed(&[1]));
    assert_eq!(world.leo_and_hw(1), (1, 1));
    world
}

#[test]
fn the_hw_lags_one_fetch_round() {
    // Each round copies one record, and commits the one before it.
    let mut world = World::new(2, 2);
    for round in 1..=4 {
        world.produce(1, ACKS_LEADER);
        let result = world.fetch_round(2);
        let shipped = result.read.map_or(0, |r| r.upto.0 - r.from.0);
        assert_eq!(world.leo_and_hw(1), (round, round - 1));
        assert_eq!(world.leo_and_hw(2), (round, round - 1));
        assert_eq!((shipped, result.hw), (1, Some(Offset(round - 1))));
    }

    // Without a new record, the second round is empty and only commits.
    let mut world = World::new(2, 2);
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    assert_eq!((world.leo_and_hw(1), world.leo_and_hw(2)), ((1, 0), (1, 0)));
    let result = world.fetch_round(2);
    assert_eq!((world.leo_and_hw(1), world.leo_and_hw(2), result.read), ((1, 1), (1, 1), None));
}

#[test]
fn b07_a_response_from_an_older_epoch_truncates_nothing() {
    // Broker 2 writes five records in epoch 1. Broker 1 copies three, and broker 3 all.
    let mut world = World::new(3, 1);
    world.move_leader(2);
    world.apply_metadata_everywhere();
    for _ in 0..3 {
        world.produce(2, ACKS_LEADER);
    }
    world.fetch_round(1);
    for _ in 0..2 {
        world.produce(2, ACKS_LEADER);
    }
    world.fetch_round(3);
    assert_eq!((world.leo_and_hw(1).0, world.leo_and_hw(2).0, world.leo_and_hw(3).0), (3, 5, 5));

    // Broker 1 leads epoch 2, and tells broker 2 to truncate to 3. That response is delayed.
    world.move_leader(1);
    world.apply_metadata(1);
    world.apply_metadata(2);
    let result = world.deliver_fetch(2);
    assert_eq!(result.diverging, Some((Epoch(1), Offset(3))));
    let late = world.node(2).reply.clone().unwrap();

    // Broker 3 leads epoch 3. Broker 2 ignores the late response, even from its new leader.
    world.move_leader(3);
    world.apply_metadata(3);
    world.apply_metadata(2);
    let now_ms = world.now;
    for from in [1, 3] {
        let from = BrokerId(from);
        let request = late.request;
        let answer = late.answer.clone();
        let effects = world.step(2, ReplicaInput::FetchAnswer { now_ms, from, request, answer });
        assert_eq!((effects, world.leo_and_hw(2).0), (vec![], 5), "silently dropped");
    }

    // The new leader has all five records, so there was nothing to truncate.
    world.deliver_fetch(2);
    assert!(world.node(2).reply.as_ref().unwrap().answer.diverging.is_none());
}

/// Broker 2 has five records and is already the leader when a late fetch response tells it to
/// truncate to offset 3.
#[test]
fn b10_a_late_response_does_not_truncate_a_new_leader() {
    // Broker 2 writes five records in epoch 1, of which broker 1 copies the first three.
    let mut world = World::new(2, 1);
    world.move_leader(2);
    world.apply_metadata_everywhere();
    for n in 0..5 {
        world.produce(2, ACKS_LEADER);
        if n == 2 {
            world.fetch_round(1);
        }
    }

    // Broker 1 leads epoch 2, and tells broker 2 to truncate. That response is delayed.
    world.move_leader(1);
    world.apply_metadata_everywhere();
    assert_eq!(world.deliver_fetch(2).diverging, Some((Epoch(1), Offset(3))));
    let late = world.node(2).reply.clone().unwrap();

    // Broker 2 leads epoch 3, and broker 1 fetches until everything is committed.
    world.move_leader(2);
    world.apply_metadata_everywhere();
    for _ in 0..4 {
        world.fetch_round(1);
    }
    assert_eq!(
        (world.leo_and_hw(1), world.leo_and_hw(2)),
        ((5, 5), (5, 5)),
        "all five are committed"
    );

    // The response is ignored, even if it names the current leader and the current epoch.
    let now_ms = world.now;
    let before = world.node(2).replica.clone();
    let epochs = [late.request.current_epoch, Some(Epoch(3))];
    for (from, current_epoch) in [1, 2].map(BrokerId).into_iter().zip(epochs) {
        let request = FetchRequest { current_epoch, ..late.request };
        let answer = late.answer.clone();
        let effects = world.step(2, ReplicaInput::FetchAnswer { now_ms, from, request, answer });
        assert_eq!(effects, [], "from {from}, made in {current_epoch:?}");
        assert_eq!(world.node(2).replica, before);
    }
}

#[test]
fn b14_a_diverging_fetch_is_not_an_ack() {
    // Broker 1 writes three records in epoch 0, and broker 2 five others in epoch 1.
    let mut world = World::new(2, 1);
    for _ in 0..3 {
        world.produce(1, ACKS_LEADER);
    }
    world.move_leader(2);
    world.apply_metadata(2);
    for _ in 0..5 {
        world.produce(2, ACKS_LEADER);
    }

    // Broker 1 fetches at offset 3, which must not count as an acknowledgement of three records.
    world.apply_metadata(1);
    let result = world.deliver_fetch(1);
    assert_eq!((result.error, result.diverging), (ErrorCode::None, Some((Epoch(0), Offset(0)))));
    assert_eq!(result.read, None, "no records with it");
    assert_eq!(world.leader(2).isr.followers[&BrokerId(1)].leo, None);
    assert_eq!(world.leo_and_hw(2), (5, 0));

    // Broker 1 truncates everything, and copies the leader's records.
    world.deliver_reply(1);
    assert_eq!(world.leo_and_hw(1), (0, 0));
    world.fetch_round(1);
    world.fetch_round(1);
    assert_eq!((world.leo_and_hw(1), world.leo_and_hw(2)), ((5, 5), (5, 5)));
    assert_eq!(world.node(1).records, world.node(2).records);
}

#[test]
fn b15_a_failed_fetch_is_no_progress() {
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    world.fetch_round(2);
    let known = world.leader(1).clone();
    assert_eq!(known.isr.followers[&BrokerId(2)].leo, Some(Offset(1)));

    // One fetch has a newer epoch than the leader, and one an offset above its log.
    let fetch = world.node(2).fetch.unwrap().1;
    let mut newer = fetch;
    let mut above = fetch;
    newer.current_epoch = Some(Epoch(1));
    (above.offset, above.last_fetched_epoch) = (Offset(2), None);
    for (fetch, error) in
        [(newer, ErrorCode::UnknownLeaderEpoch), (above, ErrorCode::OffsetOutOfRange)]
    {
        assert_eq!(world.fetch(1, fetch).error, error);
        assert_eq!(world.leader(1), &known);
    }
}

#[test]
fn b18_an_epoch_without_records_ends_the_one_before() {
    // Broker 2 writes a second record in epoch 1. Broker 1 then leads epoch 2 without it.
    let mut world = pair_with(1);
    world.move_leader(2);
    world.apply_metadata(2);
    world.produce(2, ACKS_LEADER);
    world.fence(2);
    world.apply_metadata(1);
    assert_eq!(world.node(1).replica.log().epochs.latest(), Some(Epoch(2)), "no record of it yet");

    // Broker 2 returns. The leader's entry for epoch 2 shows that epoch 0 ended at offset 1.
    world.crash(2);
    world.apply_metadata(2);
    assert_eq!(world.node(2).fetch.unwrap().1.last_fetched_epoch, Some(Epoch(1)));
    let result = world.fetch_round(2);
    assert_eq!(result.diverging, Some((Epoch(0), Offset(1))));
    assert_eq!(
        world.leo_and_hw(2).0,
        1,
        "the record that was not committed is gone, the other is not"
    );
    assert_eq!(world.fetch_round(2).error, ErrorCode::None);
    assert_eq!(world.node(1).records, world.node(2).records);
}

#[test]
fn b19_an_entry_without_records_is_dropped_and_costs_one_round() {
    // Broker 2 leads epoch 1 without writing, so only its epoch cache has that epoch.
    let mut world = pair_with(5);
    world.move_leader(2);
    world.apply_metadata(2);
    world.move_leader(1);
    world.apply_metadata(1);
    world.apply_metadata(2);

    // The next leader does not know epoch 1. Broker 2 drops the entry, and keeps its records.
    let result = world.deliver_fetch(2);
    assert_eq!(result.diverging, Some((Epoch(0), Offset(5))));
    let effects = world.deliver_reply(2);
    assert!(!effects.iter().any(|e| matches!(e, ReplicaEffect::Truncate { .. })));
    assert_eq!(
        (world.leo_and_hw(2), world.node(2).replica.log().epochs.latest()),
        ((5, 5), Some(Epoch(0)))
    );
    assert_eq!(world.fetch_round(2).diverging, None);
}

#[test]
fn b28_out_of_range_keeps_a_log_that_reaches_the_leaders_start() {
    let mut world = pair_with(2);
    for log_start in [None, Some(0), Some(1), Some(2)] {
        let (_, request) = world.node(2).fetch.unwrap();
        let error = ErrorCode::OffsetOutOfRange;
        let log_start = log_start.map(Offset);
        let hw = Some(Offset(105));
        let diverging = None;
        let batches = vec![];
        let answer = FetchResponse { error, hw, log_start, diverging, batches };
        let now_ms = world.now;
        let from = BrokerId(1);
        let effects = world.step(2, ReplicaInput::FetchAnswer { now_ms, from, request, answer });
        assert!(matches!(effects[..], [ReplicaEffect::SendFetch { .. }]), "{effects:?}");
        assert_eq!(world.leo_and_hw(2), (2, 2));
    }
}

#[test]
fn b32_a_follower_must_reach_the_epoch_start_to_join() {
    // All three brokers get the first record, and only broker 2 copies the second.
    let mut world = World::new(3, 1);
    world.produce(1, ACKS_LEADER);
    for _ in 0..2 {
        world.fetch_round(2);
        world.fetch_round(3);
    }
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);

    // Broker 3 leaves the ISR, which commits the second record. Broker 2 does not know that yet.
    world.now += MAX_LAG_MS + 1;
    world.fetch_round(2);
    world.tick(1);
    world.deliver_proposal();
    world.deliver_decision(1);
    assert_eq!(
        (world.leo_and_hw(1), world.leo_and_hw(2), world.leo_and_hw(3).0),
        ((2, 2), (2, 1), 1)
    );

    // Broker 2 leads with a stale high watermark of 1. Broker 3 has reached that, but lacks a
    // committed record.
    world.move_leader(2);
    world.apply_metadata(2);
    world.apply_metadata(3);
    world.deliver_fetch(3);
    assert_eq!(world.leo_and_hw(2), (2, 1), "the first replica is silent");
    assert_eq!(
        world.leader(2).isr.followers[&BrokerId(3)].leo,
        Some(Offset(1)),
        "at the watermark"
    );
    assert_eq!(world.proposals, [], "but below the start of the epoch");

    // Broker 3 is proposed once it has copied that record.
    world.deliver_reply(3);
    world.deliver_fetch(3);
    assert_eq!(world.proposals.len(), 1);
}

#[test]
fn b33_a_member_counts_as_soon_as_it_is_proposed() {
    let mut world = leader_alone();
    world.fetch_round(2);
    world.fetch_round(2);
    assert_eq!(world.leader(1).isr.membership.maximal(), ids(&[1, 2]));

    // The controller adds broker 2, but the leader never gets the response.
    world.deliver_proposal();
    let lost = world.decisions.pop();
    assert!(matches!(lost, Some((_, AlterPartitionResponse::Accepted { .. }))));

    // A new record waits for broker 2 all the same.
    let request = world.produce(1, ACKS_ALL);
    assert_eq!((world.leo_and_hw(1), world.produce_result(1, request)), ((2, 1), None));
    world.fetch_round(2);
    assert_eq!(world.produce_result(1, request), None);
    world.fetch_round(2);
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((2, 2), Some(ErrorCode::None))
    );
}

#[test]
fn b33_a_member_to_be_removed_counts_until_it_is() {
    let mut world = World::new(2, 1);
    let request = world.produce(1, ACKS_ALL);
    world.now += MAX_LAG_MS + 1;
    world.tick(1);
    assert_eq!(world.proposals.len(), 1);
    assert_eq!((world.leo_and_hw(1), world.produce_result(1, request)), ((1, 0), None));
    world.tick(1);
    world.complete(1);
    assert_eq!((world.leo_and_hw(1).1, world.proposals.len()), (0, 1), "one proposal at a time");
}

#[test]
fn b35_an_accepted_isr_change_advances_the_hw() {
    let mut world = World::new(2, 1);
    let request = world.produce(1, ACKS_ALL);
    world.shrink_isr(1);
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((1, 1), Some(ErrorCode::None))
    );
}

#[test]
fn b36_a_response_matches_only_its_proposal_and_an_equal_partition_epoch_is_success() {
    // The controller accepts the removal of broker 2, and its response is in flight.
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.now += MAX_LAG_MS + 1;
    world.tick(1);
    world.deliver_proposal();

    // The metadata update overtakes the response.
    world.apply_metadata(1);
    assert_eq!(world.leader(1).isr.membership, committed(&[1]));

    // Broker 2 catches up, but the leader proposes it only after that response has arrived.
    world.fetch_round(2);
    world.fetch_round(2);
    assert_eq!(world.proposals, [], "the first response is still in flight (S3)");
    let (old, answer) = world.decisions[0].clone();
    world.deliver_decision(1);
    assert_eq!(world.leader(1).isr.membership, committed(&[1]));
    world.fetch_round(2);
    assert_eq!(world.proposals.len(), 1);

    // A second copy of the old response does not settle the new proposal.
    world.respond_to_proposal(1, old, answer);
    let Membership::Pending { proposal, .. } = &world.leader(1).isr.membership else {
        panic!("an old response was matched with the new proposal");
    };

    // The controller responds with an unchanged partition epoch: nothing had to be written.
    let proposal = proposal.clone();
    let answer = AlterPartitionResponse::Accepted {
        leader: Some(BrokerId(1)),
        leader_epoch: proposal.leader_epoch,
        partition_epoch: proposal.partition_epoch,
        isr: ids(&[1, 2]),
    };
    world.respond_to_proposal(1, proposal, answer);
    assert_eq!(world.leader(1).isr.membership, committed(&[1, 2]));
}

#[test]
fn b39_the_hw_does_not_wait_for_an_ineligible_follower() {
    let mut world = World::new(3, 2);
    world.fetch_round(2);
    world.fetch_round(3);
    world.control(ControllerInput::ShutDown { broker: BrokerId(3), epoch: BrokerEpoch(3) });
    world.apply_metadata(1);
    let request = world.produce(1, ACKS_ALL);
    world.fetch_round(2);
    world.fetch_round(2);
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((1, 1), Some(ErrorCode::None))
    );
}

/// The number of events that [`apply_event`] knows.
const KINDS_OF_EVENT: usize = 9;

/// Applies one of the events that can affect the ISR on the leader or on the controller.
fn apply_event(world: &mut World, nth: usize) {
    match nth {
        0 => {
            world.fetch_round(2);
        }
        1 => {
            world.now += MAX_LAG_MS + 1;
            world.tick(1);
        }
        2 if !world.proposals.is_empty() => world.deliver_proposal(),
        3 if !world.decisions.is_empty() => {
            world.deliver_decision(1);
        }
        4 if !world.decisions.is_empty() => {
            let (proposal, _) = world.decisions.remove(0);
            world.respond_to_proposal(1, proposal, AlterPartitionResponse::Lost);
        }
        5 => {
            world.apply_metadata(1);
        }
        6 => world.fence(2),
        7 => world.unfence(2),
        8 => {
            // The min ISR alternates between 1 and 2.
            let min_isr = 3 - world.controller.partition().min_isr;
            world.control(ControllerInput::ChangeMinIsr { min_isr });
        }
        _ => {}
    }
}

#[test]
fn b43_one_partition_epoch_has_one_isr_within_four_events() {
    assert!(one_partition_epoch_has_one_isr(4) > 0, "2 never joined");
}

#[test]
#[ignore = "slow"]
fn b43_one_partition_epoch_has_one_isr() {
    let followed = one_partition_epoch_has_one_isr(5);
    assert!(followed > 10, "2 joined {followed} times only");
}

/// In every sequence of this many events, the leader's committed ISR is the ISR that the controller
/// wrote at that partition epoch. After the last metadata update, both have the same ISR. Returns
/// the number of sequences in which broker 2 joins the ISR.
fn one_partition_epoch_has_one_isr(events: u32) -> usize {
    let mut followed = 0;

    // Each digit of `number` selects one event of the sequence.
    for number in 0..KINDS_OF_EVENT.pow(events) {
        let mut world = leader_alone();
        for nth in 0..events {
            apply_event(&mut world, number / KINDS_OF_EVENT.pow(nth) % KINDS_OF_EVENT);

            let known = world.node(1).replica.registration().unwrap();
            let version = known.partition_epoch;
            let written = world.images.iter().filter(|i| i.partition.partition_epoch == version);
            let written: BTreeSet<_> = written.map(|image| &image.partition.isr).collect();
            let held = world.leader(1).isr.membership.committed();
            assert_eq!(written, BTreeSet::from([held]), "version {version:?} of {number}");
        }

        followed += usize::from(world.leader(1).isr.membership.committed() == &ids(&[1, 2]));
        world.apply_metadata(1);
        assert_eq!(world.leader(1).isr.membership.committed(), &world.controller.partition().isr);
    }
    followed
}

#[test]
fn b47_a_proposal_for_an_old_incarnation_does_not_admit_the_new_one() {
    // The leader proposes to add broker 2, with its broker epoch 2.
    let mut world = leader_alone();
    world.fetch_round(2);
    world.deliver_fetch(2);
    assert_eq!(world.proposals[0].isr[1], (BrokerId(2), Some(BrokerEpoch(2))));

    // Broker 2 registers again before the proposal arrives, so the controller rejects it.
    world.fence(2);
    let broker = BrokerId(2);
    let clean_shutdown = None;
    world.control(ControllerInput::Register { broker, clean_shutdown });
    world.unfence(2);
    world.deliver_proposal();
    let answer = world.deliver_decision(1);
    assert_eq!(answer, AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica));
    assert_eq!(world.controller.partition().isr, ids(&[1]));
    assert_eq!(world.leader(1).isr.membership, committed(&[1]));

    // Once the leader knows the new broker epoch, it rejects fetches with the old one (rule U1).
    let stale = world.node(2).reply.as_ref().unwrap().request;
    world.apply_metadata(1);
    let before = world.leader(1).clone();
    assert_eq!(world.fetch(1, stale).error, ErrorCode::NotLeaderOrFollower);
    assert_eq!(world.leader(1), &before);
}

/// Tries every order of three events: broker 2's old incarnation fetches at the high watermark, its
/// new incarnation fetches with an empty disk, and the leader learns the new broker epoch. The new
/// incarnation is proposed only after it has reached the high watermark itself.
#[test]
fn b48_a_new_incarnation_does_not_inherit_progress() {
    #[derive(Clone, Copy, Debug)]
    enum Event {
        OldFetch,
        NewFetch,
        Metadata,
    }
    use Event::{Metadata, NewFetch, OldFetch};

    let orders = [
        [OldFetch, NewFetch, Metadata],
        [OldFetch, Metadata, NewFetch],
        [NewFetch, OldFetch, Metadata],
        [NewFetch, Metadata, OldFetch],
        [Metadata, OldFetch, NewFetch],
        [Metadata, NewFetch, OldFetch],
    ];
    let mut proposed_old = 0;
    for order in orders {
        // Broker 2 copies the record, and restarts while its next fetch is in flight.
        let mut world = leader_alone();
        world.fetch_round(2);
        let (_, stale) = world.node(2).fetch.unwrap();
        assert_eq!((stale.offset, stale.broker_epoch), (Offset(1), Some(BrokerEpoch(2))));
        world.crash(2);
        world.unfence(2);
        let new = BrokerEpoch(3);
        let fresh = FetchRequest {
            broker_epoch: Some(new),
            offset: Offset(0),
            last_fetched_epoch: None,
            ..stale
        };

        for event in order {
            match event {
                OldFetch => assert_eq!(world.fetch(1, stale).diverging, None),
                NewFetch => assert_eq!(world.fetch(1, fresh).diverging, None),
                Metadata => drop(world.apply_metadata(1)),
            }

            // The leader never pairs the old offset with the new broker epoch.
            let known = &world.leader(1).isr.followers[&BrokerId(2)];
            let mixed = (Some(stale.offset), Some(new));
            assert_ne!((known.leo, known.broker_epoch), mixed, "mixed incarnations: {order:?}");

            // The leader may propose the old incarnation, which the controller then rejects.
            world.tick(1);
            let incarnations: Vec<_> = world.proposals.iter().flat_map(|p| &p.isr).collect();
            let incarnation = |epoch| (BrokerId(2), Some(epoch));
            assert!(!incarnations.contains(&&incarnation(new)), "{order:?}");
            if incarnations.contains(&&incarnation(BrokerEpoch(2))) {
                proposed_old += 1;
                world.deliver_proposal();
                let rejected = AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica);
                assert_eq!(world.deliver_decision(1), rejected, "{order:?}");
            }
            assert_eq!(world.controller.partition().isr, ids(&[1]));
        }

        // The new incarnation joins once it fetches at the high watermark.
        world.apply_metadata(1);
        world.fetch(1, FetchRequest { offset: Offset(1), ..fresh });
        assert_eq!(world.proposals[0].isr[1], (BrokerId(2), Some(new)), "{order:?}");
        world.deliver_proposal();
        assert_eq!(world.controller.partition().isr, ids(&[1, 2]));
    }
    assert!(proposed_old > 0, "the old incarnation was never proposed");
}

#[test]
fn b49_a_fenced_broker_does_not_join() {
    let mut world = leader_alone();
    world.fence(2);
    // The leader does not know yet that broker 2 is fenced, and proposes to add it. The controller
    // rejects the proposal, and the leader reverts to the committed ISR.
    world.fetch_round(2);
    world.fetch_round(2);
    world.deliver_proposal();
    assert_eq!(
        world.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica)
    );
    assert_eq!(world.leader(1).isr.membership, committed(&[1]));

    // Once the leader knows that broker 2 is fenced, it makes no proposal.
    world.apply_metadata(1);
    world.fetch_round(2);
    assert_eq!(world.proposals, []);

    // Once the follower is unfenced, it joins the ISR.
    world.unfence(2);
    world.apply_metadata(1);
    world.fetch_round(2);
    world.deliver_proposal();
    world.deliver_decision(1);
    assert_eq!(world.controller.partition().isr, ids(&[1, 2]));
    assert_eq!(world.leader(1).isr.membership, committed(&[1, 2]));
}

/// Two ways for broker 1 to lose and regain the leadership between two metadata updates.
#[test]
fn b51_a_re_elected_leader_that_skipped_updates_starts_a_new_epoch() {
    let moved: fn(&mut World) = |world| [2, 1].into_iter().for_each(|to| world.move_leader(to));
    let fenced: fn(&mut World) = |world| {
        world.fence(2);
        world.fence(1);
        world.unfence(1);
    };

    for away in [moved, fenced] {
        let mut world = pair_with(1);
        away(&mut world);
        let now = world.controller.partition().clone();
        assert_eq!((now.leader, now.leader_epoch), (Some(BrokerId(1)), Epoch(2)));

        // The controller has bumped the leader epoch with each change of the leader, and only then.
        for pair in world.images.windows(2) {
            let [a, b] = [0, 1].map(|nth| &pair[nth].partition);
            assert_eq!(a.leader == b.leader, a.leader_epoch == b.leader_epoch, "{a:?}, {b:?}");
        }

        // Broker 1 sees only the last image. It forgets its follower's progress, and writes in the
        // new epoch.
        world.apply_metadata(1);
        assert_eq!(world.leader(1).isr.followers[&BrokerId(2)].leo, None, "of this epoch");
        world.produce(1, ACKS_LEADER);
        let epochs = world.node(1).records.iter().map(|record| record.0);
        assert!(epochs.eq([Epoch(0), Epoch(2)]), "{:?}", world.node(1).records);
    }
}

#[test]
fn b52_an_offset_above_the_log_is_no_ack() {
    let mut world = World::new(2, 1);
    let request = world.produce(1, ACKS_ALL);
    let mut fetch = world.node(2).fetch.unwrap().1;
    for offset in [2, 3, u64::MAX] {
        fetch.offset = Offset(offset);
        for last in [None, Some(Epoch(0))] {
            fetch.last_fetched_epoch = last;
            let result = world.fetch(1, fetch);
            let diverging = last.map(|epoch| (epoch, Offset(1)));
            let error = last.map_or(ErrorCode::OffsetOutOfRange, |_| ErrorCode::None);
            assert_eq!((result.error, result.diverging), (error, diverging));
        }
    }
    assert_eq!(world.leader(1).isr.followers[&BrokerId(2)].leo, None);
    assert_eq!((world.leo_and_hw(1), world.produce_result(1, request)), ((1, 0), None));
}

#[test]
fn b70_a_produce_is_not_acknowledged_in_another_epoch() {
    // Broker 1 is deposed while a produce waits, and broker 2 writes another record at its offset.
    let mut world = pair_with(1);
    let request = world.produce(1, ACKS_ALL);
    world.move_leader(2);
    world.apply_metadata(2);
    world.produce(2, ACKS_LEADER);
    world.apply_metadata(1);
    assert_eq!(
        world.completed[&request],
        (ErrorCode::NotLeaderOrFollower, None),
        "in that very step"
    );
    for _ in 0..3 {
        world.fetch_round(1);
    }
    assert_eq!(world.leo_and_hw(1), (2, 2), "the watermark gets there, with another record");

    // The same broker leads again two epochs later, without having seen the epoch in between.
    let mut world = pair_with(1);
    let request = world.produce(1, ACKS_ALL);
    world.move_leader(2);
    world.move_leader(1);
    world.apply_metadata(1);
    assert_eq!(world.completed[&request].0, ErrorCode::NotLeaderOrFollower);
    assert!(world.leader(1).waiting.is_empty());
}

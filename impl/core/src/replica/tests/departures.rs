//! Schedules that go wrong under Kafka's rules but not under klog's. A test's prefix names its gap
//! in docs/findings.md.

use super::{ACKS_ALL, ACKS_LEADER, MAX_LAG_MS, World, ids};
use crate::controller::ControllerInput;
use crate::replica::io::{AlterPartitionResponse, ReplicaInput};
use crate::replica::isr::Progress;
use crate::replica::isr::{Membership, Outcome};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};

#[test]
fn x1_a_re_elected_leader_resets_follower_progress() {
    // Broker 2 leads epoch 1 and appends a record, which only broker 3 acknowledges.
    let mut world = World::new(3, 2);
    world.move_leader(2);
    world.apply_metadata_everywhere();
    let request = world.produce(2, ACKS_ALL);
    world.fetch_round(3);
    world.deliver_fetch(3);
    assert_eq!(world.leader(2).isr.followers[&BrokerId(3)].leo, Some(Offset(1)));
    assert_eq!(world.leo_and_hw(2), (1, 0), "broker 1 has not fetched");

    // Broker 1 leads epoch 2 without the record, so broker 3 truncates it. Broker 2 learns nothing
    // of this epoch.
    world.move_leader(1);
    world.apply_metadata(3);
    world.apply_metadata(1);
    assert_eq!(world.fetch_round(3).diverging, Some((Epoch(1), Offset(0))));
    assert_eq!(world.leo_and_hw(3), (0, 0));

    // Broker 1 is fenced, so broker 2 is elected again.
    world.fence(1);
    assert_eq!(world.controller.partition().leader, Some(BrokerId(2)));
    assert_eq!(world.controller.partition().isr, ids(&[2, 3]));

    // Broker 2 must forget the old acknowledgement, or it would commit a record that broker 3 no
    // longer has. As a member of the ISR, broker 3 only gets the lag time for its first fetch.
    world.apply_metadata(2);
    let reset = Progress { last_caught_up_ms: Some(world.now), ..Progress::default() };
    assert_eq!(world.leader(2).isr.followers[&BrokerId(3)], reset);
    assert_eq!(world.leo_and_hw(2), (1, 0));
    assert_eq!(world.completed[&request].0, ErrorCode::NotLeaderOrFollower);

    // The record is committed only after broker 3 has copied and acknowledged it again.
    world.apply_metadata(3);
    world.fetch_round(3);
    assert_eq!(world.leo_and_hw(2), (1, 0));
    world.fetch_round(3);
    assert_eq!((world.leo_and_hw(2), world.leo_and_hw(3)), ((1, 1), (1, 1)));
}

#[test]
fn x2_a_partition_epoch_already_known_cancels_nothing() {
    // Broker 2 is silent and leaves the ISR. The leader learns the new partition epoch from the
    // response, and has not seen its metadata yet.
    let mut world = World::new(2, 1);
    world.now += MAX_LAG_MS + 1;
    world.tick(1);
    world.deliver_proposal();
    world.deliver_decision(1);
    assert_eq!(world.leader(1).isr.membership, Membership::Committed { isr: ids(&[1]) });

    // Broker 2 fetches, so the leader proposes to add it again.
    world.deliver_fetch(2);
    let proposed = world.leader(1).isr.membership.clone();
    assert_eq!(proposed.maximal(), ids(&[1, 2]));

    // The late metadata of the shrink must not cancel that proposal, so a new record still waits
    // for broker 2.
    let request = world.produce(1, ACKS_ALL);
    world.apply_metadata(1);
    assert_eq!(world.leader(1).isr.membership, proposed);
    assert_eq!((world.leo_and_hw(1), world.produce_result(1, request)), ((1, 0), None));

    // The controller accepts the proposal, and the record is acknowledged once broker 2 has it.
    world.deliver_proposal();
    assert_eq!(world.controller.partition().isr, ids(&[1, 2]));
    world.deliver_reply(2);
    world.fetch_round(2);
    assert_eq!(world.produce_result(1, request), None);
    world.fetch_round(2);
    assert_eq!(world.produce_result(1, request), Some(ErrorCode::None));
    assert_eq!(world.leo_and_hw(2).0, 1);
}

#[test]
fn a_newer_partition_epoch_cancels_a_pending_proposal() {
    // Only broker 2 keeps fetching, so the leader proposes to remove broker 3.
    let mut world = World::new(3, 1);
    world.produce(1, ACKS_LEADER);
    world.fetch_round(2);
    world.fetch_round(2);
    world.now += MAX_LAG_MS + 1;
    world.fetch_round(2);
    world.tick(1);
    assert_eq!(world.leader(1).isr.membership.committed(), &ids(&[1, 2, 3]));

    // The controller removes broker 3 by itself, and its metadata cancels the proposal.
    world.fence(3);
    world.apply_metadata(1);
    assert_eq!(world.leader(1).isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
    assert_eq!(
        world.leader(1).isr.followers[&BrokerId(2)].leo,
        Some(Offset(1)),
        "progress is kept"
    );

    // The proposal arrives too late, and its rejection changes nothing.
    world.deliver_proposal();
    let rejected = AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion);
    assert_eq!(world.deliver_decision(1), rejected);
    assert_eq!(world.leader(1).isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
}

#[test]
fn x3_a_proposal_made_under_another_min_isr_is_rejected() {
    // Under min ISR 1, the leader proposes to remove broker 2, which lacks the record.
    let mut world = World::new(2, 1);
    let request = world.produce(1, ACKS_ALL);
    world.now += MAX_LAG_MS + 1;
    world.tick(1);

    // The min ISR rises to 2 first. That bumps the partition epoch, so the proposal is stale.
    world.control(ControllerInput::ChangeMinIsr { min_isr: 2 });
    world.deliver_proposal();
    assert_eq!(
        world.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion)
    );
    assert_eq!((world.leo_and_hw(1), world.produce_result(1, request)), ((1, 0), None));
    assert_eq!(world.leader(1).isr.membership.maximal(), ids(&[1, 2]), "still pending (R3)");

    // The leader learns the new min ISR, and proposes again. Broker 2 now enters the ELR, so the
    // record that it lacks must stay uncommitted.
    world.apply_metadata(1);
    assert_eq!(world.leader(1).isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
    world.tick(1);
    world.deliver_proposal();
    world.deliver_decision(1);
    assert_eq!(world.controller.partition().elr, ids(&[2]));
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((1, 0), None),
        "under the minimum (H1)"
    );
}

/// Returns a world in which the leader has proposed to add broker 2 back to the ISR, but the
/// controller has fenced broker 2. Also returns the id of a produce that waits for broker 2.
fn proposed_and_fenced() -> (World, u64) {
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.shrink_isr(1);

    // Broker 2 catches up, and the leader proposes to add it.
    world.fetch_round(2);
    world.fetch_round(2);
    assert_eq!(world.proposals.len(), 1);

    // The controller rejects the proposal, and its response stays in flight.
    let request = world.produce(1, ACKS_ALL);
    world.fence(2);
    world.deliver_proposal();
    assert_eq!(world.produce_result(1, request), None);
    (world, request)
}

/// Gives the leader the last metadata image from before the controller rejected the proposal. The
/// next image bumps the partition epoch (gap X6), and would by itself advance the high watermark.
fn apply_all_but_the_rejection(world: &mut World) {
    let before = world.images.len() - 2;
    world.apply_image(1, before);
}

#[test]
fn x4_a_rejected_proposal_advances_the_hw() {
    let (mut world, request) = proposed_and_fenced();
    apply_all_but_the_rejection(&mut world);
    assert_eq!(world.produce_result(1, request), None, "still in the maximal ISR");
    assert_eq!(
        world.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica)
    );
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((2, 2), Some(ErrorCode::None))
    );
}

#[test]
fn x5_a_broker_state_change_advances_the_hw() {
    let (mut world, request) = proposed_and_fenced();
    world.deliver_decision(1);
    assert_eq!(world.produce_result(1, request), None, "about to join, as far as the leader knows");
    let known = world.node(1).replica.registration().cloned();
    apply_all_but_the_rejection(&mut world);
    assert_eq!(world.node(1).replica.registration().cloned(), known, "the partition is unchanged");
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((2, 2), Some(ErrorCode::None))
    );
}

#[test]
fn x5_a_new_broker_epoch_advances_the_hw() {
    let (mut world, request) = proposed_and_fenced();
    let broker = BrokerId(2);
    let clean_shutdown = Some(BrokerEpoch(2));
    world.control(ControllerInput::Register { broker, clean_shutdown });
    world.unfence(2);
    world.deliver_decision(1);
    assert_eq!(world.produce_result(1, request), None);
    world.apply_metadata(1);
    assert_eq!(world.produce_result(1, request), Some(ErrorCode::None));
}

#[test]
fn x5_a_lag_check_advances_the_hw() {
    let (mut world, request) = proposed_and_fenced();
    world.deliver_decision(1);

    // The leader does not know that broker 2 is fenced, and waits for it while it counts as caught
    // up.
    world.now += MAX_LAG_MS - 1;
    world.tick(1);
    assert_eq!(world.leo_and_hw(1), (2, 1));

    // The lag limit has passed by one millisecond.
    world.now += 2;
    world.tick(1);
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((2, 2), Some(ErrorCode::None))
    );
}

#[test]
fn x7_a_follower_joins_only_after_deleting_records_below_the_leaders_start() {
    // Each broker writes its own record at offset 0. Broker 2 commits its record alone, and deletes
    // it.
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.move_leader(2);
    world.apply_metadata_everywhere();
    world.produce(2, ACKS_LEADER);
    world.shrink_isr(2);
    assert_eq!(
        (world.leo_and_hw(1), world.leo_and_hw(2)),
        ((1, 0), (1, 1)),
        "two records at offset 0, one committed"
    );
    world.step(2, ReplicaInput::AdvanceLogStart { to: Offset(1) });

    // Broker 1 fetches at offset 1, and seems to be in sync. It still has the divergent record, so
    // the leader must not propose it.
    let result = world.deliver_fetch(1);
    assert_eq!(
        (result.error, result.diverging),
        (ErrorCode::None, None),
        "no epoch tells them apart"
    );
    assert_eq!(world.proposals, []);

    // The response makes broker 1 delete that record too, and then it joins.
    world.deliver_reply(1);
    assert_eq!(world.node(1).replica.log().start, Offset(1));
    world.fetch_round(1);
    world.deliver_proposal();
    assert_eq!(world.controller.partition().isr, ids(&[1, 2]));
}

#[test]
fn an_ambiguous_error_keeps_the_maximal_isr_until_a_metadata_update() {
    // The controller accepts the removal of broker 2, but its response is lost.
    let mut world = World::new(2, 1);
    world.produce(1, ACKS_LEADER);
    world.now += MAX_LAG_MS + 1;
    world.tick(1);
    let sent = world.proposals[0].clone();
    world.deliver_proposal();
    world.decisions.clear();

    // The retry is rejected as stale, which does not show whether the first attempt was applied.
    world.respond_to_proposal(1, sent.clone(), AlterPartitionResponse::Lost);
    world.tick(1);
    assert_eq!(world.proposals, [sent], "the same again (R4)");
    world.deliver_proposal();
    assert_eq!(
        world.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion)
    );

    // So the proposal stays pending, and the high watermark still waits for broker 2.
    let pending = &world.leader(1).isr.membership;
    assert!(matches!(pending, Membership::Pending { outcome: Outcome::Unknown, .. }));
    world.tick(1);
    assert_eq!((world.proposals.len(), world.leo_and_hw(1)), (0, (1, 0)), "and not a third time");

    // The metadata shows the outcome.
    world.apply_metadata(1);
    assert_eq!(world.leader(1).isr.membership, Membership::Committed { isr: ids(&[1]) });
    assert_eq!(world.leo_and_hw(1), (1, 1));
}

#[test]
fn x8_a_lower_min_isr_advances_the_hw() {
    let mut world = World::new(2, 2);
    let request = world.produce(1, ACKS_ALL);
    world.fence(2);
    world.apply_metadata(1);
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((1, 0), None),
        "under the minimum (H1)"
    );
    world.control(ControllerInput::ChangeMinIsr { min_isr: 1 });
    world.apply_metadata(1);
    assert_eq!(
        (world.leo_and_hw(1), world.produce_result(1, request)),
        ((1, 1), Some(ErrorCode::None))
    );
}

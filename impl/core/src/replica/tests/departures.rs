//! Schedules that go wrong under Kafka's rules but not under klog's. A test's prefix names its gap
//! in docs/findings.md.

use super::{World, ids};
use crate::controller::ControllerInput;
use crate::replica::io::{AlterPartitionResponse, ReplicaInput};
use crate::replica::isr::Progress;
use crate::replica::isr::{Membership, Outcome};
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};

#[test]
fn x1_a_re_elected_leader_resets_follower_progress() {
    // In the assertion messages, A is broker 2, B is broker 3, and C is broker 1.
    let mut w = World::new(3, 2);
    w.move_leader(2);
    w.apply_metadata_everywhere();
    let v0 = w.produce(2, -1);
    w.fetch_round(3);
    w.deliver_fetch(3);
    assert_eq!(w.leader(2).isr.followers[&BrokerId(3)].leo, Some(Offset(1)));
    assert_eq!(w.leo_and_hw(2), (1, 0), "C has not fetched");

    w.move_leader(1);
    w.apply_metadata(3);
    w.apply_metadata(1);
    assert_eq!(w.fetch_round(3).diverging, Some((Epoch(1), Offset(0))));
    assert_eq!(w.leo_and_hw(3), (0, 0));
    w.fence(1);
    assert_eq!(w.controller.partition().leader, Some(BrokerId(2)));
    assert_eq!(w.controller.partition().isr, ids(&[2, 3]));

    w.apply_metadata(2);
    let grace = Progress { last_caught_up_ms: Some(w.now), ..Progress::default() };
    assert_eq!(w.leader(2).isr.followers[&BrokerId(3)], grace);
    assert_eq!(w.leo_and_hw(2), (1, 0));
    assert_eq!(w.completed[&v0].0, ErrorCode::NotLeaderOrFollower);
    w.apply_metadata(3);
    w.fetch_round(3);
    assert_eq!(w.leo_and_hw(2), (1, 0));
    w.fetch_round(3);
    assert_eq!((w.leo_and_hw(2), w.leo_and_hw(3)), ((1, 1), (1, 1)));
}

#[test]
fn x2_a_partition_epoch_already_known_cancels_nothing() {
    let mut w = World::new(2, 1);
    w.now += 30_001;
    w.tick(1);
    w.deliver_proposal();
    w.deliver_decision(1);
    assert_eq!(w.leader(1).isr.membership, Membership::Committed { isr: ids(&[1]) });
    w.deliver_fetch(2);
    let proposed = w.leader(1).isr.membership.clone();
    assert_eq!(proposed.maximal(), ids(&[1, 2]));
    let v1 = w.produce(1, -1);
    w.apply_metadata(1);
    assert_eq!(w.leader(1).isr.membership, proposed);
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v1)), ((1, 0), None));
    w.deliver_proposal();
    assert_eq!(w.controller.partition().isr, ids(&[1, 2]));
    w.deliver_reply(2);
    w.fetch_round(2);
    assert_eq!(w.produce_result(1, v1), None);
    w.fetch_round(2);
    assert_eq!(w.produce_result(1, v1), Some(ErrorCode::None));
    assert_eq!(w.leo_and_hw(2).0, 1);
}

#[test]
fn a_newer_partition_epoch_cancels_a_pending_proposal() {
    let mut w = World::new(3, 1);
    w.produce(1, 1);
    w.fetch_round(2);
    w.fetch_round(2);
    w.now += 30_001;
    w.fetch_round(2);
    w.tick(1);
    assert_eq!(w.leader(1).isr.membership.committed(), &ids(&[1, 2, 3]));
    w.fence(3);
    w.apply_metadata(1);
    assert_eq!(w.leader(1).isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
    assert_eq!(w.leader(1).isr.followers[&BrokerId(2)].leo, Some(Offset(1)), "progress is kept");
    w.deliver_proposal();
    let rejected = AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion);
    assert_eq!(w.deliver_decision(1), rejected);
    assert_eq!(w.leader(1).isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
}

#[test]
fn x3_a_proposal_made_under_another_min_isr_is_rejected() {
    let mut w = World::new(2, 1);
    let v1 = w.produce(1, -1);
    w.now += 30_001;
    w.tick(1);
    w.control(ControllerInput::ChangeMinIsr { min_isr: 2 });
    w.deliver_proposal();
    assert_eq!(
        w.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion)
    );
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v1)), ((1, 0), None));
    assert_eq!(w.leader(1).isr.membership.maximal(), ids(&[1, 2]), "still pending (R3)");
    w.apply_metadata(1);
    assert_eq!(w.leader(1).isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
    w.tick(1);
    w.deliver_proposal();
    w.deliver_decision(1);
    assert_eq!(w.controller.partition().elr, ids(&[2]));
    assert_eq!(
        (w.leo_and_hw(1), w.produce_result(1, v1)),
        ((1, 0), None),
        "under the minimum (H1)"
    );
}

/// Returns a world in which the leader has proposed to add broker 2 back to the ISR, but the
/// controller has fenced broker 2. Also returns the id of a produce that waits for broker 2.
fn proposed_and_fenced() -> (World, u64) {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.shrink_isr(1);
    w.fetch_round(2);
    w.fetch_round(2);
    assert_eq!(w.proposals.len(), 1);
    let v = w.produce(1, -1);
    w.fence(2);
    w.deliver_proposal();
    assert_eq!(w.produce_result(1, v), None);
    (w, v)
}

/// Gives the leader the last metadata image from before the controller rejected the proposal. The
/// next image bumps the partition epoch (gap X6), and would by itself advance the high watermark.
fn apply_all_but_the_rejection(w: &mut World) {
    let before = w.images.len() - 2;
    w.apply_image(1, before);
}

#[test]
fn x4_a_rejected_proposal_advances_the_hw() {
    let (mut w, v) = proposed_and_fenced();
    apply_all_but_the_rejection(&mut w);
    assert_eq!(w.produce_result(1, v), None, "still in the maximal ISR");
    assert_eq!(
        w.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica)
    );
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v)), ((2, 2), Some(ErrorCode::None)));
}

#[test]
fn x5_a_broker_state_change_advances_the_hw() {
    let (mut w, v) = proposed_and_fenced();
    w.deliver_decision(1);
    assert_eq!(w.produce_result(1, v), None, "about to join, as far as the leader knows");
    let known = w.node(1).replica.registration().cloned();
    apply_all_but_the_rejection(&mut w);
    assert_eq!(w.node(1).replica.registration().cloned(), known, "the partition is unchanged");
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v)), ((2, 2), Some(ErrorCode::None)));
}

#[test]
fn x5_a_new_broker_epoch_advances_the_hw() {
    let (mut w, v) = proposed_and_fenced();
    let (broker, clean_shutdown) = (BrokerId(2), Some(BrokerEpoch(2)));
    w.control(ControllerInput::Register { broker, clean_shutdown });
    w.unfence(2);
    w.deliver_decision(1);
    assert_eq!(w.produce_result(1, v), None);
    w.apply_metadata(1);
    assert_eq!(w.produce_result(1, v), Some(ErrorCode::None));
}

#[test]
fn x5_a_lag_check_advances_the_hw() {
    let (mut w, v) = proposed_and_fenced();
    w.deliver_decision(1);
    w.now += 29_999;
    w.tick(1);
    assert_eq!(w.leo_and_hw(1), (2, 1));
    w.now += 2;
    w.tick(1);
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v)), ((2, 2), Some(ErrorCode::None)));
}

#[test]
fn x7_a_follower_joins_only_after_deleting_records_below_the_leaders_start() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.move_leader(2);
    w.apply_metadata_everywhere();
    w.produce(2, 1);
    w.shrink_isr(2);
    assert_eq!(
        (w.leo_and_hw(1), w.leo_and_hw(2)),
        ((1, 0), (1, 1)),
        "two records at offset 0, one committed"
    );
    w.step(2, ReplicaInput::AdvanceLogStart { to: Offset(1) });

    let result = w.deliver_fetch(1);
    assert_eq!(
        (result.error, result.diverging),
        (ErrorCode::None, None),
        "no epoch tells them apart"
    );
    assert_eq!(w.proposals, []);
    w.deliver_reply(1);
    assert_eq!(w.node(1).replica.log().start, Offset(1));
    w.fetch_round(1);
    w.deliver_proposal();
    assert_eq!(w.controller.partition().isr, ids(&[1, 2]));
}

#[test]
fn an_ambiguous_error_keeps_the_maximal_isr_until_a_metadata_update() {
    let mut w = World::new(2, 1);
    w.produce(1, 1);
    w.now += 30_001;
    w.tick(1);
    let sent = w.proposals[0].clone();
    w.deliver_proposal();
    w.decisions.clear();
    w.respond_to_proposal(1, sent.clone(), AlterPartitionResponse::Lost);
    w.tick(1);
    assert_eq!(w.proposals, [sent], "the same again (R4)");
    w.deliver_proposal();
    assert_eq!(
        w.deliver_decision(1),
        AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion)
    );
    let pending = &w.leader(1).isr.membership;
    assert!(matches!(pending, Membership::Pending { outcome: Outcome::Unknown, .. }));
    w.tick(1);
    assert_eq!((w.proposals.len(), w.leo_and_hw(1)), (0, (1, 0)), "and not a third time");
    w.apply_metadata(1);
    assert_eq!(w.leader(1).isr.membership, Membership::Committed { isr: ids(&[1]) });
    assert_eq!(w.leo_and_hw(1), (1, 1));
}

#[test]
fn x8_a_lower_min_isr_advances_the_hw() {
    let mut w = World::new(2, 2);
    let v = w.produce(1, -1);
    w.fence(2);
    w.apply_metadata(1);
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v)), ((1, 0), None), "under the minimum (H1)");
    w.control(ControllerInput::ChangeMinIsr { min_isr: 1 });
    w.apply_metadata(1);
    assert_eq!((w.leo_and_hw(1), w.produce_result(1, v)), ((1, 1), Some(ErrorCode::None)));
}

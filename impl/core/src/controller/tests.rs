//! Tests the controller's rules on every small partition state, and on scripted event sequences.
//!
//! Most tests compare the partition's `shape`, which is the tuple (leader, leader epoch, partition
//! epoch, ISR, ELR). Codes such as Z2 name the rules in docs/protocol.md, and a prefix such as
//! `b54` names a bug report in `check list cases`.

use super::*;

fn ids(of: &[i32]) -> BTreeSet<BrokerId> {
    of.iter().map(|&id| BrokerId(id)).collect()
}

/// Brokers 1 to 3 with the broker epochs 1 to 3, all active and in the ISR. Broker 1 leads, and the
/// leader epoch and the partition epoch are 0.
fn three(min_isr: u32, elr: Elr) -> Controller {
    Controller::at_version_1([1, 2, 3].map(BrokerId).to_vec(), min_isr, elr)
}

fn step(controller: &mut Controller, input: ControllerInput) -> Vec<ControllerEffect> {
    let mut effects = vec![];
    controller.step(input, &mut effects);
    effects
}

/// Lets the broker's session expire.
fn fence(controller: &mut Controller, id: i32) {
    step(controller, ControllerInput::SessionExpired { broker: BrokerId(id) });
}

fn unfence(controller: &mut Controller, id: i32) {
    let broker = BrokerId(id);
    let epoch = controller.brokers()[&broker].epoch;
    step(controller, ControllerInput::Unfence { broker, epoch });
}

/// Registers a broker, with the broker epoch of its clean shutdown marker, if any.
fn register(controller: &mut Controller, id: i32, clean: Option<i64>) -> Vec<ControllerEffect> {
    let clean_shutdown = clean.map(BrokerEpoch);
    step(controller, ControllerInput::Register { broker: BrokerId(id), clean_shutdown })
}

fn leader(controller: &Controller) -> Option<i32> {
    controller.partition().leader.map(|id| id.0)
}

fn last_leader(controller: &Controller) -> Option<i32> {
    controller.partition().last_leader.map(|id| id.0)
}

/// Returns the leader, the leader epoch, the partition epoch, the ISR and the ELR.
fn shape(controller: &Controller) -> (Option<i32>, i32, i32, Vec<i32>, Vec<i32>) {
    let partition = controller.partition();
    let list = |set: &BTreeSet<BrokerId>| set.iter().map(|id| id.0).collect();
    let leader = partition.leader.map(|id| id.0);
    (
        leader,
        partition.leader_epoch.0,
        partition.partition_epoch.0,
        list(&partition.isr),
        list(&partition.elr),
    )
}

/// A valid AlterPartition request of the current leader for this ISR.
fn proposal(controller: &Controller, isr: &[i32]) -> AlterPartitionRequest {
    let partition = controller.partition();
    let broker = partition.leader.expect("a leader");
    let incarnation = |id: BrokerId| controller.brokers().get(&id).map(|b| b.epoch);
    AlterPartitionRequest {
        broker,
        broker_epoch: incarnation(broker).unwrap(),
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        isr: isr.iter().map(|&id| (BrokerId(id), incarnation(BrokerId(id)))).collect(),
    }
}

/// Delivers an AlterPartition request, and returns the response.
fn alter(controller: &mut Controller, request: AlterPartitionRequest) -> AlterPartitionResponse {
    let from = request.broker;
    let input = ControllerInput::AlterPartition { from, request: request.clone() };
    match step(controller, input).pop() {
        Some(ControllerEffect::AnswerAlterPartition { to, proposal, answer }) => {
            assert_eq!((to, proposal), (from, request));
            answer
        }
        other => panic!("not a response: {other:?}"),
    }
}

/// Calls `test` with every valid state of three replicas: any ISR of active brokers, any ELR that
/// the ISR's size allows, any leader or last known leader, any min ISR, and the ELR on or off.
fn every_registration(mut test: impl FnMut(Controller)) {
    let set = |mask: u32| (0..3).filter(|b| mask >> b & 1 == 1).map(|b| BrokerId(b + 1)).collect();

    // Each of the three sets is a mask of three bits, one for each broker.
    for (isr, elr, active) in (0..512_u32).map(|n| (n & 7, n >> 3 & 7, n >> 6)) {
        for (min_isr, mode) in (1..=4).flat_map(|min| [(min, Elr::On), (min, Elr::Off)]) {
            let allowed = isr & elr == 0 && isr & active == isr;
            if !allowed || (elr != 0 && (mode == Elr::Off || isr.count_ones() >= min_isr.min(3))) {
                continue;
            }
            let mut controller = three(min_isr, mode);
            let active: BTreeSet<BrokerId> = set(active);
            for (id, image) in &mut controller.brokers {
                if !active.contains(id) {
                    image.state = BrokerState::Fenced;
                }
            }
            controller.partition.isr = set(isr);
            controller.partition.elr = set(elr);
            for leader in controller.partition.isr.clone() {
                controller.partition.leader = Some(leader);
                test(controller.clone());
            }
            controller.partition.leader = None;
            for last in [None, Some(1), Some(2), Some(3)] {
                controller.partition.last_leader = last.map(BrokerId);
                test(controller.clone());
            }
        }
    }
}

/// Leader, ISR, ELR, last known leader.
type Outcome = (Option<i32>, Vec<i32>, Vec<i32>, Option<i32>);

/// Computes the result of changing the ISR to `target`, naively and without the controller's code.
/// `lost` is a broker that may have lost records.
fn oracle(controller: &Controller, target: &[i32], lost: Option<i32>) -> Outcome {
    let (leader, _, _, old_isr, old_elr) = shape(controller);
    let min = controller.partition.min_isr.min(3) as usize;
    let active = |id: &i32| controller.brokers[&BrokerId(*id)].state == BrokerState::Active;

    // Under min ISR, whoever had every committed record and has left the ISR stays eligible.
    let mut elr: Vec<i32> = vec![];
    for id in 1..=3 {
        let was_complete = old_isr.contains(&id) || old_elr.contains(&id);
        let under = controller.elr == Elr::On && target.len() < min;
        if under && was_complete && !target.contains(&id) && lost != Some(id) {
            elr.push(id);
        }
    }

    // A clean election prefers the current leader.
    let candidates = if target.is_empty() { elr.clone() } else { target.to_vec() };
    let complete: Vec<i32> = candidates.iter().copied().filter(active).collect();
    let chosen = match leader {
        Some(leader) if complete.contains(&leader) => Some(leader),
        _ => complete.first().copied(),
    };

    // Failing that, the last known leader or, if that is allowed, anyone is elected uncleanly.
    if chosen.is_none() {
        let mut risky = vec![];
        if controller.elr == Elr::On && candidates.is_empty() {
            risky.extend(last_leader(controller));
        }
        if controller.unclean == UncleanElection::Allowed {
            risky.extend([1, 2, 3]);
        }
        if let Some(id) = risky.into_iter().find(active) {
            return (Some(id), vec![id], vec![], None);
        }
    }

    let mut isr = target.to_vec();
    match chosen {
        Some(chosen) if isr.is_empty() => {
            isr = vec![chosen];
            elr.retain(|&id| id != chosen && min > 1);
        }
        None if isr.is_empty() && controller.elr == Elr::Off => isr = old_isr,
        _ => {}
    }
    let remembered = match controller.elr {
        Elr::On if chosen.is_none() => last_leader(controller).or(leader),
        _ => None,
    };
    (chosen, isr, elr, remembered)
}

#[test]
fn every_change_record_matches_the_oracle() {
    let mut changes = 0;
    let mut unclean_elections = 0;
    every_registration(|registration| {
        for unclean in [UncleanElection::Forbidden, UncleanElection::Allowed] {
            let before = registration.clone().with_unclean_election(unclean);
            let (leader, leader_epoch, partition_epoch, isr, elr) = shape(&before);

            // One broker leaves the ISR, and may have lost records.
            for lost in [None, Some(1), Some(2), Some(3)] {
                for removed in 1..=3 {
                    let left = isr.iter().copied().filter(|&id| id != removed);
                    let target: Vec<i32> = left.collect();
                    if lost.is_some_and(|id| id != removed) {
                        continue;
                    }

                    let mut after = before.clone();
                    after.apply_change(ids(&target), lost.map(BrokerId), Election::Online);

                    // Any change bumps the partition epoch. A change of the leader also bumps the
                    // leader epoch.
                    let (next, next_isr, next_elr, last) = oracle(&before, &target, lost);
                    let recorded = (next, &next_isr, &next_elr) != (leader, &isr, &elr);
                    let known = isr.iter().chain(&elr).any(|&id| Some(id) == next);
                    unclean_elections += u32::from(next.is_some() && !known);
                    let expected = (
                        next,
                        leader_epoch + i32::from(next != leader),
                        partition_epoch + i32::from(recorded),
                        next_isr,
                        next_elr,
                    );
                    assert_eq!(shape(&after), expected, "{removed} leaves {before:?}");
                    let last = if recorded { last } else { last_leader(&before) };
                    assert_eq!(last_leader(&after), last, "{removed} leaves {before:?}");
                    changes += 1;
                }
            }
        }
    });
    assert!(changes > 10_000, "only {changes} changes");
    assert!(unclean_elections > 100, "only {unclean_elections} unclean elections");
}

/// Makes a proposal invalid in one way.
type Corruption = fn(&mut AlterPartitionRequest);

/// Gap X6: the leader treats INELIGIBLE_REPLICA as final (rule R2). A delayed copy of the request
/// must therefore be rejected too, even if the replica has become eligible again.
#[test]
fn a_proposal_rejected_as_ineligible_is_not_accepted_later() {
    let mut controller = three(1, Elr::On);
    let request = proposal(&controller, &[1, 2]);
    fence(&mut controller, 2);

    // The leader proposes the fenced broker 2, and the rejection bumps the partition epoch.
    let ineligible = proposal(&controller, &[1, 2]);
    let before = controller.partition().partition_epoch;
    let answer = alter(&mut controller, ineligible.clone());
    assert_eq!(answer, AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica));
    assert_eq!(
        controller.partition().partition_epoch,
        PartitionEpoch(before.0 + 1),
        "a new version"
    );

    // Broker 2 is eligible again, but both proposals are stale by now.
    let epoch = controller.brokers()[&BrokerId(2)].epoch;
    step(&mut controller, ControllerInput::Unfence { broker: BrokerId(2), epoch });
    let stale = AlterPartitionResponse::Refused(ErrorCode::InvalidUpdateVersion);
    assert_eq!(alter(&mut controller, ineligible), stale, "the earlier try");
    assert_eq!(alter(&mut controller, request), stale);
}

#[test]
fn alter_partition_checks_run_in_order() {
    // Broker 2 leads in leader epoch 1 and partition epoch 2. There is no broker 9.
    let mut controller = three(1, Elr::On);
    step(&mut controller, ControllerInput::MoveLeader { to: BrokerId(2) });
    fence(&mut controller, 3);
    let good = proposal(&controller, &[1, 2]);

    // Each step adds a defect that the controller checks earlier than the previous defects. The
    // newest defect must therefore decide the error.
    let steps: [(Corruption, ErrorCode); 11] = [
        (|request| request.isr[0].1 = Some(BrokerEpoch(9)), ErrorCode::IneligibleReplica),
        (|request| request.isr.retain(|m| m.0 != BrokerId(2)), ErrorCode::InvalidRequest),
        (|request| request.isr.push((BrokerId(9), None)), ErrorCode::InvalidRequest),
        (|request| request.isr.push(request.isr[0]), ErrorCode::InvalidRequest),
        (|request| request.partition_epoch = PartitionEpoch(0), ErrorCode::InvalidUpdateVersion),
        (
            |request| (request.broker, request.broker_epoch) = (BrokerId(1), BrokerEpoch(1)),
            ErrorCode::InvalidRequest,
        ),
        (|request| request.leader_epoch = Epoch(0), ErrorCode::FencedLeaderEpoch),
        (|request| request.partition_epoch = PartitionEpoch(3), ErrorCode::NotController),
        (|request| request.leader_epoch = Epoch(2), ErrorCode::NotController),
        (|request| request.broker_epoch = BrokerEpoch(0), ErrorCode::StaleBrokerEpoch),
        (|request| request.broker = BrokerId(9), ErrorCode::StaleBrokerEpoch),
    ];

    let before = controller.clone();
    let mut request = good.clone();
    for (corrupt, error) in steps {
        corrupt(&mut request);
        let answer = alter(&mut controller, request.clone());
        assert_eq!(answer, AlterPartitionResponse::Refused(error), "{request:?}");

        // This error alone bumps the partition epoch, which is undone for the next step.
        if error == ErrorCode::IneligibleReplica {
            controller = before.clone();
        }
        assert_eq!(controller, before, "a rejected proposal changes nothing");
    }

    let accepted = AlterPartitionResponse::Accepted {
        leader: Some(BrokerId(2)),
        leader_epoch: Epoch(1),
        partition_epoch: PartitionEpoch(2),
        isr: ids(&[1, 2]),
    };
    assert_eq!(alter(&mut controller, good), accepted, "nothing to write: the same version");
}

#[test]
fn an_inactive_broker_or_a_wrong_broker_epoch_may_not_join() {
    for (state, incarnation, may) in [
        (BrokerState::Active, Some(3), true),
        (BrokerState::Active, None, true),
        (BrokerState::Active, Some(2), false),
        (BrokerState::Active, Some(4), false),
        (BrokerState::Fenced, Some(3), false),
        (BrokerState::Fenced, None, false),
        (BrokerState::ShuttingDown, Some(3), false),
    ] {
        let mut controller = three(1, Elr::On);
        controller.partition.isr = ids(&[1, 2]);
        controller.brokers.get_mut(&BrokerId(3)).unwrap().state = state;
        let mut request = proposal(&controller, &[1, 2, 3]);
        request.isr[2].1 = incarnation.map(BrokerEpoch);
        let answer = alter(&mut controller, request);
        let accepted = matches!(answer, AlterPartitionResponse::Accepted { .. });
        assert_eq!(accepted, may, "{state:?}, broker epoch {incarnation:?}");
    }
}

#[test]
fn each_record_bumps_the_partition_epoch_and_only_a_leader_change_the_leader_epoch() {
    let mut controller = three(2, Elr::On);
    assert_eq!(shape(&controller), (Some(1), 0, 0, vec![1, 2, 3], vec![]));

    // Broker 3 leaves the ISR, so fencing it does not change the partition.
    let request = proposal(&controller, &[1, 2]);
    alter(&mut controller, request);
    assert_eq!(shape(&controller), (Some(1), 0, 1, vec![1, 2], vec![]));
    fence(&mut controller, 3);
    assert_eq!(
        shape(&controller),
        (Some(1), 0, 1, vec![1, 2], vec![]),
        "no record for the partition"
    );

    // The ISR falls under min ISR, so the last two members stay eligible.
    fence(&mut controller, 1);
    assert_eq!(shape(&controller), (Some(2), 1, 2, vec![2], vec![1]), "Z2");
    fence(&mut controller, 2);
    assert_eq!(shape(&controller), (None, 2, 3, vec![], vec![1, 2]), "Z4");
    assert_eq!(last_leader(&controller), Some(2), "Z3");

    // Only one of those two can lead again.
    unfence(&mut controller, 3);
    assert_eq!(shape(&controller), (None, 2, 3, vec![], vec![1, 2]), "not eligible");
    unfence(&mut controller, 2);
    assert_eq!(last_leader(&controller), None, "Z3");
    assert_eq!(shape(&controller), (Some(2), 3, 4, vec![2], vec![1]), "O4");

    // The ELR is cleared once min ISR is met.
    unfence(&mut controller, 1);
    let request = proposal(&controller, &[1, 2]);
    alter(&mut controller, request);
    assert_eq!(shape(&controller), (Some(2), 3, 5, vec![1, 2], vec![]), "Z1");
}

#[test]
fn only_replicas_that_leave_under_min_isr_join_the_elr() {
    let mut controller = three(2, Elr::On);
    let request = proposal(&controller, &[1]);
    alter(&mut controller, request);
    assert_eq!(shape(&controller), (Some(1), 0, 1, vec![1], vec![2, 3]), "Z2: both at once");

    let mut controller = three(2, Elr::On);
    let request = proposal(&controller, &[1, 2]);
    alter(&mut controller, request);
    let request = proposal(&controller, &[1]);
    alter(&mut controller, request);
    assert_eq!(shape(&controller), (Some(1), 0, 2, vec![1], vec![2]), "3 left before");
    fence(&mut controller, 2);
    assert_eq!(shape(&controller), (Some(1), 0, 2, vec![1], vec![2]), "Z4: fenced it stays");
    let request = proposal(&controller, &[1, 3]);
    alter(&mut controller, request);
    assert_eq!(shape(&controller), (Some(1), 0, 3, vec![1, 3], vec![]), "Z1");
}

#[test]
fn b54_the_last_replica_standing_that_lost_its_log_does_not_lead() {
    // All three are fenced in turn. The last two stay eligible.
    let mut controller = three(2, Elr::On);
    fence(&mut controller, 1);
    fence(&mut controller, 2);
    assert_eq!(shape(&controller), (Some(3), 2, 2, vec![3], vec![2]));
    fence(&mut controller, 3);
    assert_eq!(shape(&controller), (None, 3, 3, vec![], vec![2, 3]));

    // Broker 3 returns from an unclean shutdown, so it leaves the ELR.
    register(&mut controller, 3, None);
    assert_eq!(shape(&controller), (None, 3, 4, vec![], vec![2]));
    unfence(&mut controller, 3);
    unfence(&mut controller, 1);
    assert_eq!(
        (leader(&controller), last_leader(&controller)),
        (None, Some(3)),
        "2 is eligible, so 3 must wait"
    );

    unfence(&mut controller, 2);
    assert_eq!(shape(&controller), (Some(2), 4, 5, vec![2], vec![]));
}

#[test]
fn the_last_known_leader_is_elected_when_isr_and_elr_are_empty() {
    let mut controller = three(1, Elr::On);
    for id in [2, 3, 1] {
        fence(&mut controller, id);
    }
    assert_eq!(shape(&controller), (None, 1, 3, vec![], vec![1]));

    // Broker 1, the only eligible one, returns from an unclean shutdown.
    register(&mut controller, 1, None);
    assert_eq!(shape(&controller), (None, 1, 4, vec![], vec![]), "fenced it does not lead");
    unfence(&mut controller, 2);
    assert_eq!(
        (leader(&controller), last_leader(&controller)),
        (None, Some(1)),
        "2 never led last"
    );

    // It stays the last known leader across a change of min ISR, and leads once it is active.
    step(&mut controller, ControllerInput::ChangeMinIsr { min_isr: 2 });
    assert_eq!((leader(&controller), last_leader(&controller)), (None, Some(1)), "Z4");
    unfence(&mut controller, 1);
    assert_eq!(shape(&controller), (Some(1), 2, 6, vec![1], vec![]), "O2, O5");
    assert_eq!(last_leader(&controller), None, "Z3");
}

#[test]
fn the_last_known_leader_is_elected_as_soon_as_the_elr_empties() {
    let mut controller = three(2, Elr::On);
    for id in [1, 2, 3] {
        fence(&mut controller, id);
    }
    register(&mut controller, 3, None);
    unfence(&mut controller, 3);
    assert_eq!(shape(&controller), (None, 3, 4, vec![], vec![2]));

    // Broker 2 leaves the ELR too. The two effects are its registration and the new metadata.
    assert_eq!(register(&mut controller, 2, None).len(), 2);
    assert_eq!(shape(&controller), (Some(3), 4, 5, vec![3], vec![]));
}

#[test]
fn an_unclean_election_picks_the_first_active_replica_if_allowed() {
    for (unclean, elr) in [
        (UncleanElection::Forbidden, Elr::On),
        (UncleanElection::Forbidden, Elr::Off),
        (UncleanElection::Allowed, Elr::On),
        (UncleanElection::Allowed, Elr::Off),
    ] {
        // Brokers 1 and 2 leave the ISR, and become active again.
        let mut controller = three(2, elr).with_unclean_election(unclean);
        for id in [1, 2] {
            fence(&mut controller, id);
        }
        unfence(&mut controller, 2);
        unfence(&mut controller, 1);
        assert_eq!(leader(&controller), Some(3), "nobody is elected while one leads");

        // Broker 3 goes away. A controlled shutdown has the same effect as an expired session.
        let mut by_shutdown = controller.clone();
        let broker = BrokerId(3);
        let epoch = BrokerEpoch(3);
        step(&mut by_shutdown, ControllerInput::ShutDown { broker, epoch });
        fence(&mut controller, 3);
        assert_eq!(shape(&controller), shape(&by_shutdown), "at each event");

        let expected = match (elr, unclean) {
            // Broker 2 is eligible and active, so no unclean election is needed.
            (Elr::On, _) => (Some(2), 3, 3, vec![2], vec![3]),
            (Elr::Off, UncleanElection::Forbidden) => (None, 3, 3, vec![3], vec![]),
            (Elr::Off, UncleanElection::Allowed) => (Some(1), 3, 3, vec![1], vec![]),
        };
        assert_eq!(shape(&controller), expected, "{unclean:?}");
    }
}

#[test]
fn fencing_and_unfencing_both_trigger_an_unclean_election() {
    for at_the_fence in [true, false] {
        let mut controller = three(2, Elr::On).with_unclean_election(UncleanElection::Allowed);
        fence(&mut controller, 1);
        fence(&mut controller, 2);
        if at_the_fence {
            unfence(&mut controller, 1);
            fence(&mut controller, 3);
        } else {
            fence(&mut controller, 3);
            assert_eq!(shape(&controller), (None, 3, 3, vec![], vec![2, 3]));
            unfence(&mut controller, 1);
        }
        let records = if at_the_fence { 3 } else { 4 };
        assert_eq!(
            shape(&controller),
            (Some(1), records, records, vec![1], vec![]),
            "the ELR is cleared"
        );
        assert_eq!(last_leader(&controller), None);
    }
}

#[test]
fn b58_another_minimum_clears_the_elr_in_the_same_record() {
    let mut controller = three(2, Elr::On);
    fence(&mut controller, 1);
    fence(&mut controller, 2);
    step(&mut controller, ControllerInput::ChangeMinIsr { min_isr: 1 });
    assert_eq!(shape(&controller), (Some(3), 2, 3, vec![3], vec![]));
    for min_isr in [0, 1] {
        assert_eq!(step(&mut controller, ControllerInput::ChangeMinIsr { min_isr }), []);
    }
}

#[test]
fn b07_without_an_elr_the_last_member_stays_and_leads_again() {
    let mut controller = three(2, Elr::Off);
    fence(&mut controller, 1);
    fence(&mut controller, 2);
    assert_eq!(shape(&controller), (Some(3), 2, 2, vec![3], vec![]));
    fence(&mut controller, 3);
    assert_eq!(shape(&controller), (None, 3, 3, vec![3], vec![]));
    unfence(&mut controller, 1);
    assert_eq!(leader(&controller), None);
    unfence(&mut controller, 3);
    assert_eq!(shape(&controller), (Some(3), 4, 4, vec![3], vec![]));
}

#[test]
fn a_registration_is_rejected_while_the_previous_session_lasts() {
    let mut controller = three(2, Elr::On);
    let broker = BrokerId(1);
    let epoch = BrokerEpoch(1);
    let error = ErrorCode::DuplicateBrokerRegistration;
    for state in [BrokerState::Active, BrokerState::ShuttingDown] {
        assert_eq!(controller.brokers()[&broker].state, state);
        let before = controller.clone();
        for clean in [None, Some(1), Some(9)] {
            let effects = register(&mut controller, 1, clean);
            assert_eq!(effects, [ControllerEffect::RegistrationRefused { broker, error }]);
            assert_eq!(controller, before, "nothing changes, and no epoch is used up");
        }
        step(&mut controller, ControllerInput::ShutDown { broker, epoch });
    }
    fence(&mut controller, 1);
    let effects = register(&mut controller, 1, Some(1));
    let epoch = BrokerEpoch(4);
    let registered = ControllerEffect::Registered { broker, epoch };
    assert_eq!(effects, [registered, ControllerEffect::Metadata(controller.image())]);
    assert_eq!(controller.brokers()[&broker], BrokerImage { epoch, state: BrokerState::Fenced });
}

/// Tries every sequence of six registrations and session expiries of two brokers.
#[test]
fn no_broker_epoch_is_assigned_twice() {
    let mut max_registrations = 0;
    for order in 0..4_u32.pow(6) {
        let mut controller = Controller::at_version_1([1, 2].map(BrokerId).to_vec(), 1, Elr::On);
        let mut newest = controller.brokers().values().map(|b| b.epoch).max().unwrap();
        let mut given = 0;
        for turn in 0..6 {
            // Each digit of `order` in base 4 selects a broker, and whether its session ends.
            let choice = order / 4_u32.pow(turn) % 4;
            let id = choice as i32 / 2 + 1;
            let ends = choice % 2 == 0;
            if ends {
                fence(&mut controller, id);
                continue;
            }
            for effect in register(&mut controller, id, None) {
                if let ControllerEffect::Registered { epoch, .. } = effect {
                    assert!(epoch > newest, "{epoch:?} after {newest:?} in {order}");
                    (newest, given) = (epoch, given + 1);
                }
            }
            unfence(&mut controller, id);
        }
        assert_eq!(controller.last_broker_epoch(), newest);
        max_registrations = max_registrations.max(given);
    }
    assert_eq!(max_registrations, 3, "half of the turns end a session");
}

#[test]
fn only_a_clean_shutdown_keeps_a_broker_in_the_elr() {
    let mut fenced = three(3, Elr::On);
    fence(&mut fenced, 2);
    assert_eq!(shape(&fenced), (Some(1), 0, 1, vec![1, 3], vec![2]));
    let kept = (Some(1), 0, 1, vec![1, 3], vec![2]);
    let gone = (Some(1), 0, 2, vec![1, 3], vec![]);
    // The clean shutdown marker must name this broker's registered epoch.
    for (clean, expected) in
        [(Some(2), &kept), (None, &gone), (Some(1), &gone), (Some(3), &gone), (Some(4), &gone)]
    {
        let mut controller = fenced.clone();
        register(&mut controller, 2, clean);
        assert_eq!(&shape(&controller), expected, "{clean:?}");
        let incarnation = BrokerImage { epoch: BrokerEpoch(4), state: BrokerState::Fenced };
        assert_eq!(controller.brokers()[&BrokerId(2)], incarnation);
    }
    // The same marker is stale when the broker presents it a second time.
    let mut controller = fenced.clone();
    register(&mut controller, 2, Some(2));
    register(&mut controller, 2, Some(2));
    assert_eq!(
        (shape(&controller), controller.brokers()[&BrokerId(2)].epoch),
        (gone, BrokerEpoch(5))
    );
}

#[test]
fn after_an_unclean_shutdown_a_broker_must_rejoin_the_isr_to_lead() {
    let mut controller = three(2, Elr::On);
    fence(&mut controller, 1);
    fence(&mut controller, 2);
    for (id, clean, elr) in [(2, Some(2), vec![2]), (2, None, vec![])] {
        register(&mut controller, id, clean);
        assert_eq!((shape(&controller).3, shape(&controller).4), (vec![3], elr));
    }
    unfence(&mut controller, 2);
    fence(&mut controller, 3);
    assert_eq!(leader(&controller), None, "2 is active and not eligible");
    register(&mut controller, 3, Some(3));
    unfence(&mut controller, 3);
    assert_eq!(leader(&controller), Some(3), "3 shut down cleanly");
    let request = proposal(&controller, &[2, 3]);
    alter(&mut controller, request);
    step(&mut controller, ControllerInput::MoveLeader { to: BrokerId(2) });
    assert_eq!(leader(&controller), Some(2));
}

#[test]
fn without_an_elr_clean_and_unclean_shutdowns_have_the_same_effect() {
    for clean in [None, Some(3)] {
        let mut controller = three(2, Elr::Off);
        for id in 1..=3 {
            fence(&mut controller, id);
        }
        let before = shape(&controller);
        assert_eq!(before, (None, 3, 3, vec![3], vec![]));
        register(&mut controller, 3, clean);
        assert_eq!(shape(&controller), before, "BR7");
        unfence(&mut controller, 3);
        assert_eq!(leader(&controller), Some(3));
    }
}

#[test]
fn a_new_broker_registers_fenced_and_outside_isr_and_elr() {
    for clean in [None, Some(1), Some(9)] {
        let mut controller = three(2, Elr::On);
        let before = shape(&controller);
        register(&mut controller, 9, clean);
        let incarnation = BrokerImage { epoch: BrokerEpoch(4), state: BrokerState::Fenced };
        assert_eq!((controller.brokers()[&BrokerId(9)], shape(&controller)), (incarnation, before));
        // The broker holds no replica, so it does not lead even after it is unfenced.
        unfence(&mut controller, 9);
        for id in 1..=3 {
            fence(&mut controller, id);
        }
        assert_eq!(leader(&controller), None);
    }
}

#[test]
fn inputs_with_a_wrong_broker_epoch_are_ignored() {
    let mut controller = three(2, Elr::On);
    fence(&mut controller, 2);
    let broker = BrokerId(2);
    for epoch in [1, 3].map(BrokerEpoch) {
        assert_eq!(step(&mut controller, ControllerInput::Unfence { broker, epoch }), []);
        assert_eq!(step(&mut controller, ControllerInput::ShutDown { broker, epoch }), []);
        let before = controller.clone();
        step(&mut controller, ControllerInput::Heartbeat { now_ms: 5, broker, epoch });
        assert_eq!(controller, before);
    }
    let epoch = BrokerEpoch(2);
    assert_eq!(step(&mut controller, ControllerInput::Unfence { broker, epoch }).len(), 1);
}

#[test]
fn a_broker_in_controlled_shutdown_neither_leads_nor_joins() {
    let mut controller = three(2, Elr::On);
    let broker = BrokerId(1);
    let epoch = BrokerEpoch(1);
    step(&mut controller, ControllerInput::ShutDown { broker, epoch });
    assert_eq!(shape(&controller), (Some(2), 1, 1, vec![2, 3], vec![]));
    unfence(&mut controller, 1);
    assert_eq!(controller.brokers()[&broker].state, BrokerState::ShuttingDown, "it is not fenced");
    let request = proposal(&controller, &[1, 2, 3]);
    let rejected = AlterPartitionResponse::Refused(ErrorCode::IneligibleReplica);
    assert_eq!(alter(&mut controller, request), rejected);
    fence(&mut controller, 1);
    assert_eq!(controller.brokers()[&broker].state, BrokerState::Fenced);
}

#[test]
fn the_leadership_moves_to_active_members_only() {
    let mut controller = three(1, Elr::On);
    fence(&mut controller, 3);
    for (to, outcome) in [
        (1, MoveOutcome::NotNeeded),
        (3, MoveOutcome::NotAvailable),
        (9, MoveOutcome::NotAvailable),
        (2, MoveOutcome::Moved),
    ] {
        let to = BrokerId(to);
        let effects = step(&mut controller, ControllerInput::MoveLeader { to });
        assert_eq!(effects.last(), Some(&ControllerEffect::AnswerMoveLeader { to, outcome }));
        assert_eq!(effects.len() == 2, outcome == MoveOutcome::Moved);
    }
    assert_eq!(shape(&controller), (Some(2), 1, 2, vec![1, 2], vec![]));
}

#[test]
fn a_session_expires_one_millisecond_after_its_timeout() {
    let mut controller = three(2, Elr::On);
    let tick =
        |controller: &mut Controller, now_ms| step(controller, ControllerInput::Tick { now_ms });
    let beat = |controller: &mut Controller, id: i32, now_ms| {
        let broker = BrokerId(id);
        let epoch = controller.brokers()[&BrokerId(id)].epoch;
        step(controller, ControllerInput::Heartbeat { now_ms, broker, epoch })
    };

    // A session lasts 9 s. Broker 3 sends no heartbeat, so its session counts from the first tick.
    assert_eq!(tick(&mut controller, 1_000), [], "from the first tick on");
    beat(&mut controller, 1, 9_000);
    beat(&mut controller, 2, 9_000);
    assert_eq!(tick(&mut controller, 10_000), []);
    assert_eq!(tick(&mut controller, 10_001).len(), 1);
    assert_eq!(shape(&controller), (Some(1), 0, 1, vec![1, 2], vec![]));

    // Two sessions that expire together produce two change records, but one image.
    assert_eq!(tick(&mut controller, 18_001).len(), 1);
    assert_eq!(shape(&controller), (None, 2, 3, vec![], vec![1, 2]));
    assert_eq!(tick(&mut controller, 99_000), [], "fenced ones have no session");
}

#[test]
fn a_new_incarnation_gets_a_new_session() {
    let mut controller = three(2, Elr::On);
    fence(&mut controller, 2);
    let broker = BrokerId(2);
    // A heartbeat of the fenced incarnation does not start the next incarnation's session.
    let epoch = BrokerEpoch(2);
    step(&mut controller, ControllerInput::Heartbeat { now_ms: 0, broker, epoch });
    register(&mut controller, 2, None);
    unfence(&mut controller, 2);

    // The new session counts from the first tick, and lasts 9 s.
    let state = |controller: &Controller| controller.brokers()[&broker].state;
    for (now_ms, expected) in
        [(9_001, BrokerState::Active), (18_001, BrokerState::Active), (18_002, BrokerState::Fenced)]
    {
        step(&mut controller, ControllerInput::Tick { now_ms });
        assert_eq!(state(&controller), expected, "at {now_ms}");
    }
}

#[test]
fn a_clock_that_jumps_back_extends_a_session_by_at_most_one_timeout() {
    let mut controller = three(2, Elr::On);
    let tick = |controller: &mut Controller, now_ms| {
        step(controller, ControllerInput::Tick { now_ms }).len()
    };

    // The sessions begin at one hour, and the clock then returns to 0. They expire 9 s later, which
    // publishes one image.
    let back = 3_600_000;
    assert_eq!(tick(&mut controller, back), 0);
    assert_eq!(tick(&mut controller, 0), 0);
    assert_eq!(tick(&mut controller, 9_000), 0);
    assert_eq!(tick(&mut controller, 9_001), 1);
}

#[test]
fn no_sequence_of_events_breaks_a_controller() {
    // Try every sequence of four events, chosen from a fixed set of events on two brokers.
    let brokers = [1, 2].map(BrokerId);
    let modes = [(Elr::On, 1), (Elr::On, 2), (Elr::Off, 1), (Elr::Off, 2)];
    let policies = [UncleanElection::Forbidden, UncleanElection::Allowed];
    for ((elr, min_isr), unclean) in modes.into_iter().flat_map(|m| policies.map(|p| (m, p))) {
        let first =
            Controller::at_version_1(brokers.to_vec(), min_isr, elr).with_unclean_election(unclean);
        let mut states = BTreeMap::from([(0, vec![first])]);
        for depth in 0..4 {
            let mut next: Vec<Controller> = vec![];
            for before in &states[&depth] {
                for input in events(before) {
                    let mut after = before.clone();
                    let effects = step(&mut after, input.clone());
                    assert_transition(before, &after, &effects, &input);
                    if after != *before && !next.contains(&after) {
                        next.push(after);
                    }
                }
            }
            states.insert(depth + 1, next);
        }
        assert!(states[&4].len() > 100, "only {} states", states[&4].len());
    }
}

fn events(controller: &Controller) -> Vec<ControllerInput> {
    let mut events = vec![ControllerInput::ChangeMinIsr { min_isr: 1 }];
    for broker in [1, 2].map(BrokerId) {
        let epoch = controller.brokers()[&broker].epoch;
        events.extend([
            ControllerInput::Register { broker, clean_shutdown: Some(epoch) },
            ControllerInput::Register { broker, clean_shutdown: None },
            ControllerInput::SessionExpired { broker },
            ControllerInput::Unfence { broker, epoch },
            ControllerInput::ShutDown { broker, epoch },
            ControllerInput::MoveLeader { to: broker },
        ]);
    }
    if let Some(from) = controller.partition().leader {
        let isrs = [&[1][..], &[2], &[1, 2]];
        let requests = isrs.map(|isr| ControllerInput::AlterPartition {
            from,
            request: proposal(controller, isr),
        });
        events.extend(requests);
    }
    events
}

/// Asserts the properties that every controller step must have.
fn assert_transition(
    before: &Controller,
    after: &Controller,
    effects: &[ControllerEffect],
    input: &ControllerInput,
) {
    let old = before.partition();
    let new = after.partition();

    // A change bumps the partition epoch once, and a new leader needs a new leader epoch.
    let records = new.partition_epoch.0 - old.partition_epoch.0;
    let elections = new.leader_epoch.0 - old.leader_epoch.0;
    assert!(records == i32::from(old != new), "{input:?} of {before:?}");
    assert!((0..=records).contains(&elections), "{input:?} of {before:?}");
    assert!(elections == 1 || old.leader == new.leader, "a leader without an epoch of its own");

    // A leader from outside the ISR and the ELR needs an unclean election, or is the last known
    // leader.
    if let Some(leader) = new.leader {
        let complete = old.isr.contains(&leader) || old.elr.contains(&leader);
        let risked = after.unclean == UncleanElection::Allowed || old.last_leader == new.leader;
        assert!(complete || risked, "{input:?} of {before:?}");
    }

    // A rejected registration changes nothing, and any change is published once.
    let rejected = |e: &ControllerEffect| matches!(e, ControllerEffect::RegistrationRefused { .. });
    assert!(!effects.iter().any(rejected) || before == after, "{input:?} of {before:?}");
    let image = |e: &ControllerEffect| matches!(e, ControllerEffect::Metadata(_));
    let changed = before.image() != after.image();
    assert_eq!(effects.iter().filter(|e| image(e)).count(), usize::from(changed));

    for (id, broker) in after.brokers() {
        assert!(
            before.brokers().get(id).is_none_or(|b| b.epoch <= broker.epoch),
            "epoch went back"
        );
    }
}

/// A partition with its only replica on broker 1, and two spare brokers, 2 and 3.
fn with_spares() -> Controller {
    let mut controller = Controller::at_version_1(vec![BrokerId(1)], 2, Elr::On);
    for id in [2, 3] {
        register(&mut controller, id, None);
        unfence(&mut controller, id);
    }
    controller
}

fn reassign(controller: &mut Controller, to: &[i32]) -> Result<(), ReassignmentError> {
    let target: Vec<BrokerId> = to.iter().copied().map(BrokerId).collect();
    controller.reassign(Some(&target), &mut vec![])
}

#[test]
fn a_rejected_or_repeated_reassignment_changes_nothing() {
    let mut controller = with_spares();
    for target in [&[][..], &[2, 2], &[1, 4], &[-1]] {
        assert_eq!(reassign(&mut controller, target), Err(ReassignmentError::InvalidTarget));
    }
    assert_eq!(controller.reassign(None, &mut vec![]), Err(ReassignmentError::NotInProgress));
    assert_eq!(reassign(&mut controller, &[1]), Ok(()));
    assert_eq!(controller, with_spares());
    reassign(&mut controller, &[2]).unwrap();
    fence(&mut controller, 1);
    let before = controller.clone();
    assert_eq!(controller.reassign(None, &mut vec![]), Err(ReassignmentError::NoOriginalInSync));
    assert_eq!(controller, before);
}

#[test]
fn the_completion_elects_the_first_of_the_target() {
    let mut controller = with_spares();
    reassign(&mut controller, &[3, 2]).unwrap();
    let request = proposal(&controller, &[1, 2, 3]);
    assert_eq!(
        alter(&mut controller, request),
        AlterPartitionResponse::Refused(ErrorCode::NewLeaderElected)
    );
    assert_eq!(shape(&controller), (Some(3), 1, 2, vec![2, 3], vec![]));
}

/// A regression test for bug B112.
#[test]
fn an_added_leader_outlasts_a_replacement_but_not_a_cancellation() {
    // Broker 2 is being added, joins the ISR, and becomes the leader.
    let mut controller = with_spares();
    reassign(&mut controller, &[2, 3]).unwrap();
    let request = proposal(&controller, &[1, 2]);
    alter(&mut controller, request);
    step(&mut controller, ControllerInput::MoveLeader { to: BrokerId(2) });

    // A new target without broker 2 only marks it for removal.
    reassign(&mut controller, &[3]).unwrap();
    assert_eq!(shape(&controller), (Some(2), 1, 4, vec![1, 2], vec![]));
    assert_eq!(
        *controller.reassignment(),
        Reassignment { adding: ids(&[2, 3]), removing: ids(&[1, 2]) }
    );

    // A cancellation returns to broker 1 at once.
    controller.reassign(None, &mut vec![]).unwrap();
    assert_eq!(shape(&controller), (Some(1), 2, 5, vec![1], vec![]));
    assert_eq!(controller.partition().replicas, [BrokerId(1)]);
}

#[test]
fn the_upgrades_give_the_newest_rules_in_any_order() {
    let steps: [fn(Controller) -> Controller; 5] = [
        Controller::with_recovery_by_logs,
        Controller::with_safeguards,
        Controller::with_epoch_starts,
        |controller| controller.with_kept_starts(KEPT_STARTS),
        Controller::with_nothing_deleted,
    ];
    let newest = Controller::new([1, 2, 3].map(BrokerId).to_vec(), 2, Elr::On);

    // Each upgrade has an effect by itself, and none suffices.
    for upgrade in steps {
        let upgraded = upgrade(three(2, Elr::On));
        assert_ne!(upgraded, three(2, Elr::On));
        assert_ne!(upgraded, newest);
        assert_eq!(upgrade(newest.clone()), newest);
    }

    // The digits of `order` choose the next of the remaining steps.
    for mut order in 0..120 {
        let mut remaining = steps.to_vec();
        let mut controller = three(2, Elr::On);
        for count in (1..=steps.len()).rev() {
            controller = remaining.remove(order % count)(controller);
            order /= count;
        }
        assert_eq!(controller, newest);
    }
}

#[test]
fn a_new_controller_keeps_as_many_starts_as_it_is_told() {
    let controller = Controller::new(vec![BrokerId(1)], 1, Elr::On);
    let kept = |controller: &Controller| controller.horizon().unwrap().kept.get();
    assert_eq!(kept(&controller), 32);
    assert_eq!(kept(&controller.with_kept_starts(4.try_into().unwrap())), 4);
}

#[test]
fn only_version_1_elects_the_last_leader_after_it_may_have_lost_records() {
    let leader_after_outage = |mut controller: Controller| {
        for broker in [3, 2, 1].map(BrokerId) {
            step(&mut controller, ControllerInput::SessionExpired { broker });
        }
        for broker in [1, 2, 3].map(BrokerId) {
            step(&mut controller, ControllerInput::Register { broker, clean_shutdown: None });
        }
        let broker = BrokerId(1);
        let epoch = controller.brokers()[&broker].epoch;
        step(&mut controller, ControllerInput::Unfence { broker, epoch });
        controller.partition().leader
    };

    let newest = Controller::new([1, 2, 3].map(BrokerId).to_vec(), 2, Elr::On);
    assert_eq!(leader_after_outage(newest), None);
    assert_eq!(leader_after_outage(three(2, Elr::On)), Some(BrokerId(1)));
}

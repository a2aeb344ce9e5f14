//! Tests what the model leaves out: refutations, forced elections and metadata that was rolled
//! back.

use super::*;
use crate::controller::{ControllerInput, Elr, LogReport, RecoveryInput, UncleanElection};
use crate::replica::Config;
use crate::replica::io::{LogShape, ReplicaInput};

/// A log that a replica reports.
#[derive(Clone, Copy)]
struct Log<'a> {
    leo: u64,
    hw: u64,
    /// Each leader epoch with its first offset.
    epochs: &'a [(i32, u64)],
}

const EMPTY: Log<'_> = Log { leo: 0, hw: 0, epochs: &[] };

/// The end of an elected broker's log.
#[derive(Clone, Copy)]
struct Tail {
    leo: u64,
    hw: u64,
    last_epoch: i32,
}

/// Broker 1 leads three replicas in epoch 2.
fn three() -> Controller {
    let mut controller = Controller::at_version_1([1, 2, 3].map(BrokerId).to_vec(), 2, Elr::On)
        .with_recovery_by_logs()
        .with_safeguards()
        .with_nothing_deleted();
    for to in [2, 1].map(BrokerId) {
        controller.step(ControllerInput::MoveLeader { to }, &mut Vec::new());
    }
    controller
}

fn objection(controller: &Controller, id: i32, grounds: Grounds) -> CheckInput {
    let broker = BrokerId(id);
    let leader_epoch = controller.partition.leader_epoch;
    let broker_epoch = controller.brokers[&broker].epoch;
    CheckInput::Object(Objection { broker, broker_epoch, leader_epoch, grounds })
}

/// Broker 2 has objected that broker 1 lacks a record of epoch 0 below offset 50.
fn disputed() -> Controller {
    let mut controller = three();
    let input = objection(&controller, 2, Grounds::Committed { epoch: Epoch(0), hw: Offset(50) });
    assert!(controller.check(input, &mut Vec::new()));
    assert!(!controller.check(input, &mut Vec::new()), "a retry is stale");
    controller
}

/// Reports a log, and returns the leader.
fn report(controller: &mut Controller, id: i32, Log { leo, hw, epochs }: Log<'_>) -> Option<i32> {
    let broker = BrokerId(id);
    let report = LogReport {
        broker,
        broker_epoch: controller.brokers[&broker].epoch,
        leader_epoch: controller.partition.leader_epoch,
        leo: Offset(leo),
        epochs: epochs.iter().map(|&(epoch, start)| (Epoch(epoch), Offset(start))).collect(),
        committed: Some((Offset(0), Offset(hw))),
    };
    assert!(controller.recover(RecoveryInput::Report(report), &mut Vec::new()));
    controller.partition.leader.map(|leader| leader.0)
}

/// Forces an election as an operator would, and returns the leader.
fn force(controller: &mut Controller) -> Option<i32> {
    controller.recover(RecoveryInput::ElectAnyway, &mut Vec::new());
    controller.partition.leader.map(|leader| leader.0)
}

/// The leader epoch from which on this broker keeps its committed records even if its leader lacks
/// them. It is `None` if the broker must obey.
fn defends_from(controller: &Controller, id: i32) -> Option<Epoch> {
    controller.notice(BrokerId(id)).checks.unwrap().defends_from
}

/// Broker 1's backup ends in records that it has since truncated. Broker 3 has left the ISR, and
/// has the committed ones. The last leader has lost its disk.
#[test]
fn a_backup_is_not_the_base_of_an_election() {
    // Returns the leader after the reports, and the leader after an operator's forced election.
    // `is_reported` says whether broker 1 tells the controller that its log is a backup.
    let elected = |is_reported: bool| {
        let mut controller = three();

        // Broker 2 leads last, and then all three return from an unclean shutdown.
        let mut step = |input| controller.step(input, &mut Vec::new());
        step(ControllerInput::MoveLeader { to: BrokerId(2) });
        for broker in [3, 1, 2].map(BrokerId) {
            step(ControllerInput::SessionExpired { broker });
        }
        for broker in [1, 2, 3].map(BrokerId) {
            step(ControllerInput::Register { broker, clean_shutdown: None });
        }
        for (broker, image) in controller.brokers.clone() {
            controller.step(ControllerInput::Unfence { broker, epoch: image.epoch }, &mut vec![]);
        }

        let broker = BrokerId(1);
        let broker_epoch = controller.brokers[&BrokerId(1)].epoch;
        if is_reported {
            assert!(controller.check(CheckInput::Restored { broker, broker_epoch }, &mut vec![]));
        }
        report(&mut controller, 1, Log { leo: 12, hw: 0, epochs: &[(0, 0)] });
        report(&mut controller, 2, EMPTY);
        (
            report(&mut controller, 3, Log { leo: 20, hw: 0, epochs: &[(0, 0), (1, 10)] }),
            force(&mut controller),
        )
    };

    // If the controller takes the backup for the log of an ISR member, it elects broker 1.
    // Otherwise it waits for an operator, who gets broker 3.
    assert_eq!(elected(false), (Some(1), Some(1)));
    assert_eq!(elected(true), (None, Some(3)));
}

/// The leader has copied a compacted log whose first batch is at offset 100.
#[test]
fn a_leader_that_continues_the_record_is_elected_again_at_once() {
    let mut controller = disputed();
    assert_eq!(report(&mut controller, 1, Log { leo: 120, hw: 120, epochs: &[(1, 100)] }), Some(1));
    assert_eq!(defends_from(&controller, 2), None);
    assert_eq!(defends_from(&controller, 3), Some(Epoch(0)));
}

#[test]
fn a_leader_that_has_restarted_refutes_nothing() {
    let mut controller = disputed();
    let broker = BrokerId(1);
    controller.step(ControllerInput::SessionExpired { broker }, &mut Vec::new());
    controller.step(ControllerInput::Register { broker, clean_shutdown: None }, &mut Vec::new());
    let epoch = controller.brokers[&broker].epoch;
    controller.step(ControllerInput::Unfence { broker, epoch }, &mut Vec::new());
    assert_eq!(report(&mut controller, 1, Log { leo: 120, hw: 120, epochs: &[(1, 100)] }), None);
}

#[test]
fn two_committed_histories_wait_for_an_operator_who_gets_the_objectors() {
    let mut controller = disputed();
    report(&mut controller, 1, Log { leo: 90, hw: 90, epochs: &[(2, 0)] });
    report(&mut controller, 2, Log { leo: 50, hw: 50, epochs: &[(0, 0)] });
    assert_eq!(report(&mut controller, 3, Log { leo: 90, hw: 80, epochs: &[(2, 0)] }), None);
    assert!(!controller.awaits_forced_election());
    assert_eq!(force(&mut controller), Some(2));
    assert_eq!(defends_from(&controller, 1), Some(controller.partition.leader_epoch));
}

#[test]
fn with_unclean_elections_a_dispute_waits_only_for_active_replicas() {
    let mut controller = disputed().with_unclean_election(UncleanElection::Allowed);
    controller.step(ControllerInput::SessionExpired { broker: BrokerId(3) }, &mut Vec::new());
    assert_eq!(report(&mut controller, 1, EMPTY), None);
    assert!(!controller.awaits_forced_election());
    report(&mut controller, 2, Log { leo: 50, hw: 50, epochs: &[(0, 0)] });
    assert!(controller.awaits_forced_election());
    assert_eq!(force(&mut controller), Some(2));
}

#[test]
fn a_deletion_explains_a_log_start() {
    let mut controller = three();
    let leader_epoch = Epoch(2);
    let below = Offset(10);
    let stale = CheckInput::AllowDeletion { leader_epoch: Epoch(0), below };
    assert!(!controller.check(stale, &mut Vec::new()));
    assert!(controller.check(CheckInput::AllowDeletion { leader_epoch, below }, &mut Vec::new()));
    let counts =
        |start| controller.needs_check(objection(&controller, 2, Grounds::LogStart(start)));
    assert_eq!([10, 11].map(Offset).map(counts), [false, true]);
}

#[test]
fn distrusted_metadata_elects_the_log_that_continues_all_others() {
    let mut controller = three();
    controller.distrust_history();
    assert!(controller.brokers.values().all(|broker| broker.state == BrokerState::Fenced));
    assert_eq!(controller.deletable(), None);

    // The brokers register again, above any broker epoch that the lost metadata may have issued.
    for broker in [1, 2, 3].map(BrokerId) {
        let clean_shutdown = Some(controller.brokers[&broker].epoch);
        controller.step(ControllerInput::Register { broker, clean_shutdown }, &mut Vec::new());
        let epoch = controller.brokers[&broker].epoch;
        assert!(epoch.0 > LOST_BROKER_EPOCHS);
        controller.step(ControllerInput::Unfence { broker, epoch }, &mut Vec::new());
    }

    // The last known leader has an uncommitted record, and the others have a newer history.
    report(&mut controller, 1, Log { leo: 301, hw: 300, epochs: &[(0, 0)] });
    report(&mut controller, 2, Log { leo: 1100, hw: 0, epochs: &[(0, 0), (7, 300)] });
    assert_eq!(
        report(&mut controller, 3, Log { leo: 1200, hw: 1100, epochs: &[(0, 0), (7, 300)] }),
        Some(3)
    );
    assert!(controller.partition.leader_epoch.0 > LOST_EPOCHS);
}

#[test]
fn a_log_that_is_ahead_of_the_metadata_makes_the_epochs_skip() {
    let mut controller = three();

    // Broker 1 is named the leader of epoch 2, but its log already has epoch 9.
    let id = BrokerId(1);
    let shape = LogShape { start: Offset(0), leo: Offset(5), epochs: vec![(Epoch(9), Offset(0))] };
    let mut replica = Replica::restore(id, Config::new(BrokerEpoch(1)), shape, None);

    // Gives the replica the metadata. Returns what it reports, and whether it leads.
    let mut tell = |controller: &Controller| {
        let image = controller.image();
        let notice = controller.notice(id);
        replica.handle(ReplicaInput::Metadata { now_ms: 0, image, notice }, &mut Vec::new());
        (CheckInput::of(&replica), replica.leader().is_some())
    };

    // It objects, and leads once the controller has skipped past that epoch.
    let input = objection(&controller, 1, Grounds::NewerEpoch(Epoch(9)));
    assert_eq!(tell(&controller), (Some(input), false));
    assert!(controller.check(input, &mut Vec::new()));
    assert!(!controller.check(input, &mut Vec::new()), "a retry is stale");
    assert_eq!(tell(&controller), (None, true));

    let absurd = objection(&controller, 1, Grounds::NewerEpoch(Epoch(i32::MAX)));
    assert!(!controller.needs_check(absurd));
}

/// Moves the leadership to a broker with this log, and returns where its epoch starts. The broker's
/// request counts only in the current epoch, and only once.
fn begin(controller: &mut Controller, id: i32, Tail { leo, hw, last_epoch }: Tail) -> u64 {
    controller.step(ControllerInput::MoveLeader { to: BrokerId(id) }, &mut Vec::new());
    let log = LogEnd { last_epoch: Some(Epoch(last_epoch)), leo: Offset(leo), hw: Offset(hw) };
    let epoch = controller.partition.leader_epoch.0;
    let mut counts = |epoch| {
        controller
            .check(CheckInput::BeginEpoch { leader_epoch: Epoch(epoch), log }, &mut Vec::new())
    };
    assert_eq!([epoch - 1, epoch, epoch].map(&mut counts), [false, true, false]);
    controller.notice(BrokerId(id)).checks.unwrap().epoch_start.unwrap().0
}

#[test]
fn a_record_that_a_leader_has_lacked_returns_only_if_it_is_known_to_be_committed() {
    for (hw, start) in [(40, 40), (41, 50)] {
        let mut controller = three().with_epoch_starts();
        assert_eq!(begin(&mut controller, 2, Tail { leo: 40, hw: 0, last_epoch: 2 }), 40);
        assert_eq!(begin(&mut controller, 3, Tail { leo: 50, hw, last_epoch: 2 }), start);
    }
}

/// Otherwise an emptied log that an election passes over would join the ISR without the records
/// that are written again below its start.
#[test]
fn log_starts_are_doubted_once_deleted_offsets_are_reused() {
    for (leo, is_doubted) in [(39, true), (40, false)] {
        let mut controller = three().with_epoch_starts();
        let deletion = CheckInput::AllowDeletion { leader_epoch: Epoch(2), below: Offset(40) };
        assert!(controller.check(deletion, &mut Vec::new()));
        begin(&mut controller, 2, Tail { leo, hw: 0, last_epoch: 2 });
        assert_eq!(controller.notice(BrokerId(3)).had_unclean_election, is_doubted);
    }
}

/// Broker 1's disk goes back to a tail from epoch 2.
#[test]
fn an_old_tail_never_wins_even_once_its_end_is_forgotten() {
    // The controller keeps 32 starts, so the 33rd epoch makes it forget that epoch 2 ended at
    // offset 40. Broker 2 then wins only if its high watermark shows a commit in a later epoch.
    for (epochs, hw, elected) in [(32, 0, Some(2)), (33, 0, None), (33, 41, Some(2))] {
        let mut controller = three().with_epoch_starts();

        // Brokers 2 and 3 lead in turns, from epoch 3 and offset 40 on.
        let mut log = vec![(2, 0)];
        for (epoch, start) in (3..).zip(40..).take(epochs) {
            begin(
                &mut controller,
                2 + epoch % 2,
                Tail { leo: start, hw: 0, last_epoch: epoch - 1 },
            );
            log.push((epoch, start));
        }

        lose_power(&mut controller);
        report(&mut controller, 1, Log { leo: 900, hw: 0, epochs: &[(2, 0)] });
        report(&mut controller, 2, Log { leo: 100, hw, epochs: &log });
        assert_eq!(report(&mut controller, 3, EMPTY), elected);
    }
}

/// Every broker returns from an unclean shutdown, which empties the ISR and the ELR.
fn lose_power(controller: &mut Controller) {
    let brokers = [3, 2, 1].map(BrokerId);
    for broker in brokers {
        controller.step(ControllerInput::SessionExpired { broker }, &mut Vec::new());
    }
    for broker in brokers {
        controller
            .step(ControllerInput::Register { broker, clean_shutdown: None }, &mut Vec::new());
        let epoch = controller.brokers[&broker].epoch;
        controller.step(ControllerInput::Unfence { broker, epoch }, &mut Vec::new());
    }
}

/// Like [`three`], with epoch starts. Beyond the newest `kept`, the controller forgets the starts
/// that no replica needs (metadata version 5).
fn keeping(kept: u8) -> Controller {
    three().with_kept_starts(kept.try_into().unwrap())
}

fn starts(controller: &Controller) -> Vec<u64> {
    controller.epoch_starts().unwrap().entries.iter().map(|(_, start)| start.0).collect()
}

/// Brokers 2 and 3 lead in turns, from offset 40 on, and commit one record in each epoch.
fn take_turns(controller: &mut Controller, epochs: usize) {
    for (epoch, start) in (3..).zip(40..).take(epochs) {
        begin(controller, 2 + epoch % 2, Tail { leo: start, hw: start, last_epoch: epoch - 1 });
    }
}

#[test]
fn a_start_is_forgotten_only_while_every_replica_is_in_the_isr() {
    for (is_away, remembered) in [(false, 2), (true, 100)] {
        let mut controller = keeping(2);
        if is_away {
            controller.step(ControllerInput::SessionExpired { broker: BrokerId(1) }, &mut vec![]);
            begin(&mut controller, 2, Tail { leo: 39, hw: 0, last_epoch: 2 });
            begin(&mut controller, 3, Tail { leo: 39, hw: 0, last_epoch: 2 });
        }

        // Brokers 2 and 3 lead 100 epochs in turns, with the starts 40 to 139.
        let first = controller.partition.leader_epoch.0 + 1;
        for (epoch, start) in (first..).zip(40..140) {
            begin(
                &mut controller,
                2 + (epoch - first) % 2,
                Tail { leo: start, hw: start, last_epoch: epoch - 1 },
            );
        }

        let since_40 = starts(&controller).into_iter().filter(|start| *start >= 40);
        assert_eq!(since_40.count(), remembered);
    }
}

#[test]
fn a_start_is_kept_until_a_high_watermark_has_passed_it() {
    let mut controller = keeping(1);
    for (epoch, start) in (3..).zip(40..45) {
        begin(&mut controller, 2 + epoch % 2, Tail { leo: start, hw: 42, last_epoch: epoch - 1 });
    }
    assert_eq!(starts(&controller).first(), Some(&42));
}

/// Broker 1's disk has silently gone back to a tail from epoch 2.
#[test]
fn an_outdated_log_is_deposed_before_it_leads() {
    let mut controller = keeping(1);
    take_turns(&mut controller, 4);
    controller.step(ControllerInput::MoveLeader { to: BrokerId(1) }, &mut Vec::new());

    let log = LogEnd { last_epoch: Some(Epoch(2)), leo: Offset(900), hw: Offset(0) };
    let leader_epoch = controller.partition.leader_epoch;
    assert!(controller.check(CheckInput::BeginEpoch { leader_epoch, log }, &mut Vec::new()));
    assert_eq!(controller.partition.leader, None);

    report(&mut controller, 1, Log { leo: 900, hw: 0, epochs: &[(2, 0)] });
    report(&mut controller, 2, EMPTY);
    let current = [(2, 0), (3, 40), (4, 41), (5, 42), (6, 43)];
    assert_eq!(report(&mut controller, 3, Log { leo: 44, hw: 0, epochs: &current }), Some(3));
}

#[test]
fn an_outdated_log_that_is_the_last_one_waits_for_an_operator() {
    let mut controller = keeping(1);
    take_turns(&mut controller, 4);
    lose_power(&mut controller);

    report(&mut controller, 1, Log { leo: 900, hw: 0, epochs: &[(2, 0)] });
    report(&mut controller, 2, EMPTY);
    assert_eq!(report(&mut controller, 3, EMPTY), None);
    assert_eq!(force(&mut controller), Some(1));
}

#[test]
fn no_election_by_logs_replaces_a_forced_leader_that_has_not_begun() {
    let mut controller = keeping(1);
    lose_power(&mut controller);
    report(&mut controller, 1, Log { leo: 5, hw: 0, epochs: &[(2, 0)] });
    assert_eq!(force(&mut controller), Some(1));

    lose_power(&mut controller);
    report(&mut controller, 1, Log { leo: 5, hw: 0, epochs: &[(2, 0)] });
    report(&mut controller, 2, Log { leo: 9, hw: 0, epochs: &[(2, 0)] });
    assert_eq!(report(&mut controller, 3, EMPTY), None);
}

/// Broker 2 was elected uncleanly in epoch 3. If broker 1 has led since, it has committed the older
/// records again.
#[test]
fn records_that_were_committed_again_after_an_unclean_election_are_not_passed_over() {
    for (has_led, elected) in [(false, Some(2)), (true, None)] {
        let mut controller = three().with_epoch_starts();
        begin(&mut controller, 2, Tail { leo: 0, hw: 0, last_epoch: 2 });
        controller.history_mut().unwrap().unclean_epoch = Epoch(3);
        if has_led {
            assert_eq!(begin(&mut controller, 1, Tail { leo: 10, hw: 10, last_epoch: 2 }), 10);
        }
        lose_power(&mut controller);
        report(&mut controller, 1, Log { leo: 10, hw: 10, epochs: &[(2, 0)] });
        report(&mut controller, 2, Log { leo: 10, hw: 0, epochs: &[(3, 0)] });
        assert_eq!(report(&mut controller, 3, EMPTY), elected);
    }
}

//! Tests that a lost record is tolerated only if a failure has destroyed its last copy.
//!
//! A log is written as a string, with one digit per record for its leader epoch, and a dash for a
//! deleted record. An array of disks is indexed by broker id, so its first entry is empty.

use klog::storage::log::batch::{self, NewRecord};
use klog::types::Offset;
use klog::wire::TopicId;

use super::logs::Segment;
use super::*;

const PARTITION_ID: PartitionId = (TopicId([1; 16]), 0);

/// Parses a log that has one character per record: its leader epoch, or a dash if it was deleted.
fn records(log: &str) -> impl Iterator<Item = (u64, Epoch)> {
    (0..)
        .zip(log.chars())
        .filter_map(|(offset, digit)| Some((offset, Epoch(digit.to_digit(10)? as i32))))
}

/// Returns a disk with this log, in which each record is a batch of its own.
fn disk(log: &str) -> Logs {
    let batches = records(log).map(|(offset, epoch)| {
        let mut bytes = batch::build(&[NewRecord::default()]).unwrap();
        batch::stamp(&mut bytes, Offset(offset), epoch);
        Batch { header: batch::verify(&bytes).unwrap(), bytes, is_rotten: false }
    });
    let segment = Segment { base: log.matches('-').count() as u64, batches: batches.collect() };
    [((PARTITION_ID.0.to_string(), 0), Log { topic: "t0".to_owned(), segments: vec![segment] })]
        .into()
}

fn epochs(log: &str) -> Epochs {
    let mut epochs = Epochs::default();
    for (offset, epoch) in records(log) {
        epochs.write(offset, epoch);
    }
    epochs
}

/// Brokers 1 to 3 have committed four records, in epochs 1, 1, 3 and 3. Broker 4 is not a replica.
/// A failure hits broker 1, whose log was `before`. The array has the four brokers' logs after it.
fn after_failure(before: &str, [a, b, c, d]: [&str; 4]) -> Copies {
    let mut partition = Partition { replicas: vec![1, 2, 3], ..Partition::default() };
    partition.written.insert(1, epochs("11333"));
    partition.commit(1, Epoch(3), 4);
    let mut copies = Copies { partitions: [(PARTITION_ID, partition)].into(), ..Copies::default() };
    copies.hit(Duration::ZERO, 1, &disk(before), &["", a, b, c, d].map(disk));
    copies
}

#[test]
fn records_with_one_copy_and_with_none_are_counted() {
    // A case has broker 1's log before the failure, the four logs after it, and the numbers of
    // records that it leaves with one copy and with none.
    for (before, logs, expected) in [
        ("11333", ["", "1133", "1133", ""], (0, 0)),
        ("11333", ["1133", "", "", ""], (0, 0)),
        ("11333", ["", "1133", "1", ""], (3, 0)),
        ("11333", ["1", "113", "", ""], (2, 1)),
        ("11333", ["", "11222", "11", "1133"], (0, 2)),
        ("11333", ["", "----", "--33", ""], (0, 0)),
        ("113", ["", "", "", ""], (0, 0)),
    ] {
        let survival = after_failure(before, logs).survival();
        let counts = (survival.records_with_one_copy, survival.records_with_no_copy);
        assert_eq!(counts, expected, "{logs:?}");
    }
}

#[test]
fn a_dropped_replica_excuses_a_damaged_batch_only_if_no_good_copy_remains() {
    // Offset 1 is damaged on broker 1, broker 2 has a good copy, and broker 3 has none. The
    // partition is then reassigned to `replicas`. The result has the number of batches that this
    // puts at risk, the first destroyed offset, and the undestroyed records from offset 1 on.
    let excused = |replicas: &[MachineId], is_repaired: bool| {
        let mut copies = after_failure("1133", ["1133", "1133", "1", ""]);
        let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
        partition.holes.insert(1, [Span { base: 1, next: 2 }].into());
        partition.assign(1, replicas.to_vec(), PARTITION_ID, || {
            let mut disks = ["", "1133", "1133", "1", ""].map(disk);
            disks[1].values_mut().next().unwrap().segments[0].batches[1].is_rotten = !is_repaired;
            disks.into()
        });
        let destroyed_and_later = (partition.first_destroyed(), partition.undestroyed_from(1));
        (copies.survival().batches_at_risk_in_a_reassignment, destroyed_and_later)
    };
    assert_eq!(excused(&[1, 3], false), (1, (Some(1), 2)));
    assert_eq!(excused(&[1, 3], true), (0, (None, 3)));
    assert_eq!(excused(&[1, 2], false), (0, (None, 3)));
}

#[test]
fn a_batch_that_was_damaged_before_its_commit_is_no_copy() {
    // Offset 4 may be damaged on broker 2 before it is committed. Broker 1 then commits the log
    // `committed`, and loses its disk. The result is the first offset without a good copy.
    let destroyed = |is_rotten, committed| {
        let mut copies = after_failure("1133", ["1133"; 4]);
        let mut disks = ["", "113333", "113333", "1", ""].map(disk);
        disks[2].values_mut().next().unwrap().segments[0].batches[4].is_rotten = is_rotten;
        copies.hit(Duration::ZERO, 2, &disk("113333"), &disks);

        let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
        partition.written.insert(1, epochs(committed));
        partition.commit(1, Epoch(4), 6);
        disks[1] = disk("");
        copies.hit(Duration::ZERO, 1, &disk(committed), &disks);
        copies.partitions[&PARTITION_ID].first_destroyed()
    };
    assert_eq!(destroyed(true, "113333"), Some(4));
    assert_eq!(destroyed(false, "113333"), None);
    assert_eq!(destroyed(true, "113344"), None, "the hole is in a batch that was replaced");
}

/// Six records are committed, and only broker 1 has them all. Broker 2 has the log `other`.
/// A failure destroys offset 4 on broker 1, whose repair leaves the log `repaired`. A second
/// failure takes that log back to two records.
fn after_rollback_of_a_repair(repaired: &str, other: &str) -> Copies {
    let mut copies = after_failure("1133", ["1133"; 4]);
    let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
    partition.written.insert(1, epochs("113333"));
    partition.commit(1, Epoch(3), 6);

    let mut disks = ["", "113333", other, "", ""].map(disk);
    disks[1].values_mut().next().unwrap().segments[0].batches[4].is_rotten = true;
    copies.hit(Duration::ZERO, 1, &disk("113333"), &disks);

    disks[1] = disk("11");
    copies.hit(Duration::ZERO, 1, &disk(repaired), &disks);
    copies
}

/// Whether broker 1 may begin to lead with the first `end` committed records.
fn admits_leader_up_to(copies: &mut Copies, end: u64) -> bool {
    let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
    partition.ends.insert(1, end);
    let losses = &copies.losses;
    partition.admit_leader(Duration::ZERO, PARTITION_ID, 1, Epoch(5), 0..end, losses).is_ok()
}

#[test]
fn a_failure_destroys_the_last_copies_in_a_log_that_ends_at_a_destroyed_batch() {
    let mut copies = after_rollback_of_a_repair("1133", "");
    assert!(admits_leader_up_to(&mut copies, 2));

    // Offsets 2 to 4 were destroyed, and offset 5 was lost because it came after offset 4.
    let survival = copies.survival();
    assert_eq!((survival.records_with_no_copy, survival.records_after_a_destroyed_batch), (4, 1));
}

#[test]
fn a_destroyed_batch_excuses_no_earlier_record_that_a_failure_has_not_destroyed() {
    // A case has the repaired log, the log of broker 2, and the end of the new leader's log.
    for (repaired, other, end, reason) in [
        ("113", "", 2, "the repair has dropped offset 3"),
        ("1133", "", 1, "the failure has left offset 1"),
        ("1133", "113", 2, "broker 2 has offset 2"),
        ("1133", "1133", 2, "broker 2 has offsets 2 and 3"),
        ("1133", "11333", 2, "broker 2 has offset 4, so no batch is destroyed"),
    ] {
        let mut copies = after_rollback_of_a_repair(repaired, other);
        assert!(!admits_leader_up_to(&mut copies, end), "{reason}");
    }
}

#[test]
fn a_destroyed_tail_that_a_leader_claims_is_excused_only_while_no_disk_has_it() {
    // A failure leaves broker 1 with the log `left`. It then leads with a high watermark of 4,
    // while its disk has `now`, and perhaps an empty segment at offset 4. The result is the first
    // offset that counts as destroyed.
    let excused = |left, now, has_rolled| {
        let mut copies = after_failure("1133", [left, "11", "", ""]);
        let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
        partition.commit(1, Epoch(4), 4);
        let disks = || {
            let mut disks = ["", now, "11", "", ""].map(disk);
            if has_rolled {
                let log = disks[1].values_mut().next().unwrap();
                log.segments.push(Segment { base: 4, batches: Vec::new() });
            }
            disks.into()
        };
        partition.recount_lost_tail(PARTITION_ID, &lock(&copies.losses), disks);
        let destroyed = partition.first_destroyed();
        assert_eq!(copies.survival().claimed_tails, u64::from(destroyed.is_some()));
        destroyed
    };
    for has_rolled in [false, true] {
        assert_eq!(excused("113", "113", has_rolled), Some(3));
        assert_eq!(excused("113", "1133", has_rolled), None);
        assert_eq!(excused("113", "----", has_rolled), None, "it is deleted, not destroyed");
        assert_eq!(excused("113", "11", has_rolled), None, "no failure has destroyed offset 2");
        assert_eq!(excused("1133", "113", has_rolled), None);
    }
}

#[test]
fn outdated_logs_wait_for_an_operator_only_after_a_loss_or_an_earlier_choice() {
    // The `bool` says whether the controller has forgotten the start of an old leader epoch.
    let intact = ["", "1133", "", ""];
    let lost = ["", "11", "", ""];
    assert!(after_failure("1133", lost).excuses_outdated_logs(PARTITION_ID, true));
    assert!(!after_failure("1133", lost).excuses_outdated_logs(PARTITION_ID, false));

    let mut copies = after_failure("1133", intact);
    assert!(!copies.excuses_outdated_logs(PARTITION_ID, true));
    copies.partitions.get_mut(&PARTITION_ID).unwrap().forced.insert(Epoch(3));
    assert!(copies.excuses_outdated_logs(PARTITION_ID, false));
    assert_eq!(copies.survival().outdated_logs, 1);
}

#[test]
fn a_leader_has_all_that_survived() {
    let mut partition =
        after_failure("1133", ["", "113", "", ""]).partitions.remove(&PARTITION_ID).unwrap();
    partition.deleted = 3;

    // Offsets 0 to 2 have survived, and have been deleted since. A leader has them, or starts after
    // them.
    let mut may_lead = |log: &str| {
        partition.written.insert(2, epochs(log));
        let offsets = log.matches('-').count() as u64..log.len() as u64;
        partition.check_leader(2, Epoch(5), offsets).is_ok()
    };
    assert_eq!(["113", "1134", "---"].map(&mut may_lead), [true; 3]);
    assert_eq!(["", "11", "11444", "--"].map(&mut may_lead), [false; 4]);
}

#[test]
fn a_log_start_from_before_a_loss_deletes_no_later_record() {
    let mut partition =
        after_failure("1133", ["", "", "", ""]).partitions.remove(&PARTITION_ID).unwrap();
    partition.deleted = 4;
    partition.forget_from(Duration::ZERO, PARTITION_ID, 0);
    partition.written.insert(2, epochs("55555"));
    partition.commit(2, Epoch(5), 5);
    assert_eq!(
        [0..5, 4..5].map(|log| partition.check_leader(2, Epoch(6), log).is_ok()),
        [true, false]
    );
}

#[test]
fn a_deletion_outlasts_a_loss_only_for_the_records_that_return() {
    // Offsets 0 to 2 are deleted, and then all from 1 on are lost. Broker 2 commits the log
    // `returned`. The result is the offset below which its records count as deleted.
    let deleted = |returned| {
        let mut partition =
            after_failure("1133", ["1133"; 4]).partitions.remove(&PARTITION_ID).unwrap();
        partition.deleted = 3;
        partition.forget_from(Duration::ZERO, PARTITION_ID, 1);
        partition.written.insert(2, epochs(returned));
        partition.commit(2, Epoch(5), 4);
        partition.deleted
    };
    assert_eq!(["1133", "1155", "1555"].map(deleted), [3, 2, 1]);
}

#[test]
fn a_deleted_batch_counts_as_destroyed_only_if_no_replica_knows_of_the_deletion() {
    // The destroyed offset 3 has been deleted. `start` is the log start of broker 2.
    let destroyed = |start| {
        let mut partition =
            after_failure("1133", ["1133"; 4]).partitions.remove(&PARTITION_ID).unwrap();
        partition.deleted = 4;
        partition.destroyed = [Span { base: 3, next: 4 }].into();
        partition.starts = [(1, 0), (2, start), (3, 0)].into();
        partition.first_destroyed()
    };
    assert_eq!([3, 4].map(destroyed), [Some(3), None]);
}

#[test]
fn a_lower_log_start_is_excused_only_after_a_loss_of_metadata() {
    let is_excused = |may_forget_deletion| {
        let mut partition = Partition {
            start: 5,
            end: 9,
            topic: "t".into(),
            awaits_recovered_leader: true,
            may_forget_deletion,
            ..Partition::default()
        };
        let losses = Losses::default();
        partition.excuse_lower_start(Duration::ZERO, PARTITION_ID, Epoch(1), 2, &losses);
        lock(&losses).iter().any(|loss| loss.undoes_deletions)
    };
    assert_eq!([true, false].map(is_excused), [true, false]);
}

#[test]
fn a_lower_log_end_is_excused_only_if_reused_offsets_were_all_deleted_again() {
    // The records from offset 2 on are lost. A case has the log start before that, and the
    // committed end and the log start afterwards.
    let is_excused = |(deleted_before, end, deleted)| {
        let mut partition = Partition { end: 9, deleted: deleted_before, ..Partition::default() };
        partition.forget_from(Duration::ZERO, PARTITION_ID, 2);
        partition.end = end;
        partition.deleted = deleted;
        partition.is_emptied_at_reused_offsets()
    };
    assert!(is_excused((5, 5, 5)));
    assert_eq!([(5, 5, 4), (5, 6, 6), (2, 2, 2)].map(is_excused), [false; 3]);
}

#[test]
fn a_deletion_that_was_only_allowed_before_a_loss_makes_its_offsets_reused_too() {
    // The records from offset 4 on are lost. A case has the offset below which the controller had
    // allowed deletion before that, and the log start afterwards.
    let is_excused = |(allowed, deleted)| {
        let mut partition = Partition { end: 9, ..Partition::default() };
        partition.allow_deletion(1, allowed);
        partition.forget_from(Duration::ZERO, PARTITION_ID, 4);
        partition.deleted = deleted;
        partition.is_emptied_at_reused_offsets()
    };
    assert!(is_excused((5, 4)));
    assert_eq!([(5, 3), (4, 4)].map(is_excused), [false; 2]);
}

#[test]
fn a_deletion_that_is_allowed_only_after_a_loss_makes_the_lost_offsets_reused() {
    // The committed records end at offset 4, and all of them are deleted.
    let is_excused = |allowed| {
        let mut partition = Partition { end: 4, deleted: 4, ..Partition::default() };
        partition.allow_deletion(1, allowed);
        partition.is_emptied_at_reused_offsets()
    };
    assert_eq!([5, 4].map(is_excused), [true, false]);
}

#[test]
fn a_leader_may_lack_a_front_only_if_a_failure_took_it_and_its_deletion_was_allowed() {
    // A case has the log that a failure leaves on broker 1, and the offset below which the
    // controller has allowed deletion.
    let may_lead_from_2 = |(left, allowed)| {
        let mut copies = after_failure("1133", [left, "1133", "1133", ""]);
        let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
        partition.allow_deletion(1, allowed);
        partition.finish_deletion(1, 2);
        let may_lead = partition.check_leader(1, Epoch(5), 2..4).is_ok();
        assert_eq!(copies.survival().finished_deletions, u64::from(may_lead));
        may_lead
    };
    assert!(may_lead_from_2(("--33", 2)));
    assert_eq!([("--33", 1), ("-133", 2), ("1133", 2)].map(may_lead_from_2), [false; 3]);
}

#[test]
fn producer_state_is_lost_only_if_a_failure_took_the_batch_before_the_log_start() {
    // A case has the log that a failure leaves on broker 1, and the broker that then leads from
    // offset 2.
    let is_lost = |(left, leader)| {
        let mut copies = after_failure("1133", [left, "1133", "1133", ""]);
        let partition = copies.partitions.get_mut(&PARTITION_ID).unwrap();
        let loss = partition.lose_producers(Duration::ZERO, PARTITION_ID, leader, 2);
        assert_eq!(copies.survival().lost_producer_states, u64::from(loss.is_some()));
        loss.is_some()
    };
    assert_eq!([("--33", 1), ("1", 1)].map(is_lost), [true; 2]);
    assert_eq!([("-133", 1), ("11", 1), ("1133", 1), ("1", 2)].map(is_lost), [false; 4]);
}

#[test]
fn a_deletion_that_was_allowed_before_a_loss_covers_no_later_record() {
    let mut partition =
        after_failure("1133", ["1133"; 4]).partitions.remove(&PARTITION_ID).unwrap();
    partition.allow_deletion(1, 3);
    partition.forget_from(Duration::ZERO, PARTITION_ID, 1);
    partition.written.insert(2, epochs("1555"));
    partition.commit(2, Epoch(5), 4);

    // A broker applies the same entry of the metadata log again, which allows nothing new.
    partition.allow_deletion(1, 3);
    partition.holes.insert(2, [Span { base: 0, next: 1 }, Span { base: 1, next: 2 }].into());
    partition.finish_deletion(2, 2);
    assert!(partition.check_leader(2, Epoch(6), 2..4).is_err());
}

#[test]
fn the_committed_records_of_a_destroyed_front_count_as_having_no_copy() {
    let counted = |start| {
        let mut copies = after_failure("1133", ["1133"; 4]);
        copies.partitions.get_mut(&PARTITION_ID).unwrap().forget_front(
            Duration::ZERO,
            PARTITION_ID,
            start,
        );
        copies.survival().records_with_no_copy
    };
    assert_eq!([2, 6].map(counted), [2, 4]);
}

#[test]
fn a_deleted_partition_that_is_back_must_have_what_its_replicas_still_have() {
    // Four records were committed. The result is the number that a new leader must have.
    let required = |logs: [&str; 3]| {
        let mut partition =
            after_failure("1133", ["1133"; 4]).partitions.remove(&PARTITION_ID).unwrap();
        partition.topic.clear();
        let disks = ["", logs[0], logs[1], logs[2], "1133"].map(disk);
        let loss = partition.recount_after_revival(Duration::ZERO, PARTITION_ID, &disks);
        assert_eq!(loss.is_some_and(|loss| loss.topic == "t0"), partition.end < 4);
        partition.end
    };
    assert_eq!(required(["11", "", "113"]), 3);
    assert_eq!(required(["11", "", "1133"]), 4);
}

#[test]
fn an_emptied_log_is_beyond_records_only_if_every_log_with_records_is_shorter() {
    // Broker 1 has deleted everything below offset 9. A case has the offsets of the other two logs.
    let is_beyond = |[second, third]: [Range<u64>; 2]| {
        let partition = Partition {
            replicas: vec![1, 2, 3],
            starts: [(1, 9), (2, second.start), (3, third.start)].into(),
            ends: [(1, 9), (2, second.end), (3, third.end)].into(),
            ..Partition::default()
        };
        let copies = Copies { partitions: [(PARTITION_ID, partition)].into(), ..Copies::default() };
        copies.has_emptied_log_beyond_records(PARTITION_ID)
    };
    assert!(is_beyond([0..3, 0..0]));
    assert_eq!([[3..3, 0..0], [0..3, 0..9], [0..3, 9..12]].map(is_beyond), [false; 3]);
}

//! Tests that every kind of truncation copies records to a stray directory if they may be the last
//! copy.

use super::*;
use crate::controller::{Controller, Elr};
use crate::replica::Config;
use crate::replica::io::{FetchResponse, Notice};
use crate::storage::disk::{FsDisk, MemDisk};
use crate::storage::log::LogConfig;
use crate::storage::log::batch::{self, NewRecord};
use crate::types::{BrokerEpoch, PartitionEpoch};
use crate::wire::TopicId;

const LEADER: BrokerId = BrokerId(1);

/// The condition of the follower's log.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Sound,
    Damaged,
}

/// How many records a follower has after a truncation, and where.
#[derive(Debug, PartialEq, Eq)]
struct Records {
    in_log: u64,
    in_stray: u64,
}

/// Starts epoch 1 on a follower that has three records of epoch 0. The follower receives
/// `response`, or is removed from the partition if `response` is `None`. Returns the record counts
/// of its log and its stray directory.
fn drops(response: Option<FetchResponse>, unclean: Option<Epoch>, condition: Condition) -> Records {
    drops_and_then(response, unclean, condition, |_, _| ())
}

/// Like [`drops`], but calls `then` on the follower before the records are counted.
fn drops_and_then(
    response: Option<FetchResponse>,
    unclean: Option<Epoch>,
    condition: Condition,
    then: impl FnOnce(&mut Hosted<FsDisk>, &mut Round<'_>),
) -> Records {
    let folder = tempfile::tempdir().unwrap();
    let me = BrokerId(2);
    let open = |name| {
        Log::open(FsDisk::open(folder.path().join(name)).unwrap(), LogConfig::default()).unwrap().0
    };

    let mut log = open("t-0");
    let batch = batch::build(&[NewRecord::default()]).unwrap();
    for offset in 0..3 {
        log.append_leader(&batch, Offset(offset), Epoch(0)).unwrap();
    }
    if condition == Condition::Damaged {
        // Corrupt the log by changing the first batch's base offset from 0 to 2.
        let disk = log.disk_mut();
        let name = format!("{:020}.log", 0);
        let mut bytes = disk.read_file(&name).unwrap().unwrap().into_owned();
        bytes[7] = 2;
        disk.replace(&name, &bytes).unwrap();
    }

    let round = &mut Round { now_ms: 0, wall_ms: 0, recorder: None, out: Vec::new() };
    let config = Config { broker_epoch: BrokerEpoch(2), lag_max_ms: 1, fetch_max_bytes: 1 };
    let id = (TopicId([1; 16]), 0);
    let partition = Partition::new(me, config, log, None);
    let mut hosted = Hosted::new(id, ("t".to_owned(), 0), partition, round);
    hosted.set_aside_policy = Some(SetAsidePolicy {
        unclean,
        has_leader: true,
        is_assigned: response.is_some(),
        takes_over: false,
        shares_isr: false,
    });

    // The metadata of epoch 1 makes the follower fetch, unless it removes the replica. The fetch is
    // the last of the messages that `held` has.
    let mut image = Controller::new(vec![LEADER, me], 1, Elr::On).image();
    image.partition.leader_epoch = Epoch(1);
    image.partition.isr = [LEADER].into();
    image.partition.replicas.retain(|replica| *replica == LEADER || response.is_some());
    hosted.step(ReplicaInput::metadata(0, image, Notice::NONE), round);
    if let Some(ReplicaEffect::SendFetch { fetch, .. }) = hosted.held.pop() {
        let answer = Answer { response, ..Answer::lost((id, fetch)) };
        hosted.fetched(LEADER, answer, &[], 0, round);
    }

    then(&mut hosted, round);
    let count = |log: &Log<FsDisk>| log.leo().0 - log.start().0;
    Records { in_log: count(hosted.log()), in_stray: count(&open("t-0.1-stray")) }
}

/// Returns a fetch response from a leader whose log starts at `start`. If `end` is given, the
/// response says that epoch 0 ends there.
fn response(error: ErrorCode, start: u64, end: Option<u64>) -> FetchResponse {
    let log_start = Some(Offset(start));
    let diverging = end.map(|end| (Epoch(0), Offset(end)));
    FetchResponse { error, hw: log_start, log_start, diverging, batches: Vec::new() }
}

#[test]
fn a_report_claims_no_epoch_for_a_gap_at_the_log_start() {
    let open = || Log::open(FsDisk::clone(&MemDisk::default()), LogConfig::default()).unwrap().0;
    let mut leader = open();
    let mut log = open();

    // The follower's log starts at offset 74, but its first batch at 93.
    leader.truncate_fully(Offset(93)).unwrap();
    let batch = batch::build(&[NewRecord::default()]).unwrap();
    leader.append_leader(&batch, Offset(93), Epoch(1)).unwrap();
    log.truncate_fully(Offset(74)).unwrap();
    log.assign_epoch(Epoch(1), Offset(74)).unwrap();
    log.append_follower(&leader.read(Offset(93), Offset(94), 999).unwrap()).unwrap();

    let round = &mut Round { now_ms: 0, wall_ms: 0, recorder: None, out: Vec::new() };
    let config = Config { broker_epoch: BrokerEpoch(1), lag_max_ms: 1, fetch_max_bytes: 1 };
    let partition = Partition::new(LEADER, config, log, None);
    let mut hosted = Hosted::new((TopicId([1; 16]), 0), ("t".to_owned(), 0), partition, round);

    // Without a leader, a replica reports its log so that the controller can elect one.
    let mut image = Controller::new(vec![LEADER], 1, Elr::On).image();
    image.partition.leader = None;
    image.partition.leader_epoch = Epoch(2);
    hosted.step(ReplicaInput::metadata(0, image, Notice::NONE), round);

    // The epoch cache has epoch 1 from offset 74 on. The broker's report (`holding`) begins at 93.
    assert_eq!(LogReport::of(hosted.replica()).unwrap().epochs, [(Epoch(1), Offset(74))]);
    assert_eq!(hosted.report().holding.unwrap().1.epochs, [(Epoch(1), Offset(93))]);
}

#[test]
fn a_truncation_that_removes_no_record_needs_no_room() {
    drops_and_then(
        Some(response(ErrorCode::None, 0, None)),
        None,
        Condition::Sound,
        |hosted, _| {
            // The log ends at offset 3.
            assert!(hosted.bytes_of_copy(Offset(2)).is_some());
            assert_eq!(hosted.bytes_of_copy(Offset(3)), None);
        },
    );
}

#[test]
fn a_log_is_not_truncated_at_a_damaged_offset() {
    assert_eq!(
        drops(Some(response(ErrorCode::None, 0, Some(1))), None, Condition::Damaged),
        Records { in_log: 3, in_stray: 0 }
    );
}

#[test]
fn what_is_dropped_after_an_unclean_election_is_set_aside_and_otherwise_only_what_diverged() {
    let response = |error, start, end| Some(response(error, start, end));

    // Each case has a name, the leader's response, the number of records that stay in the log, and
    // the number that have diverged. By rule T9, a follower discards its whole log if the leader
    // has deleted the records that it would compare.
    let ways = [
        ("diverged", response(ErrorCode::None, 0, Some(1)), 1, 2),
        ("T9, diverged", response(ErrorCode::None, 2, Some(2)), 0, 1),
        ("T9, on a plain response", response(ErrorCode::None, 3, None), 0, 0),
        ("out of range", response(ErrorCode::OffsetOutOfRange, 5, None), 0, 0),
        ("reassigned away", None, 0, 0),
    ];
    for (way, response, left, diverged) in ways {
        // After an unclean election in epoch 1, everything that leaves the log is set aside.
        assert_eq!(
            drops(response.clone(), Some(Epoch(1)), Condition::Sound),
            Records { in_log: left, in_stray: 3 - left },
            "{way}"
        );

        // An unclean election in epoch 0 preceded the records, so only the diverged ones are
        // copied.
        assert_eq!(
            drops(response, Some(Epoch(0)), Condition::Sound),
            Records { in_log: left, in_stray: diverged },
            "{way}"
        );
    }
}

/// Applies epoch 2, in which the follower of [`drops`] leads alone, and commits a record.
fn commit_another_record(hosted: &mut Hosted<FsDisk>, round: &mut Round<'_>) {
    let mut image = Controller::new(vec![LEADER, BrokerId(2)], 1, Elr::On).image();
    let partition = &mut image.partition;
    partition.leader = Some(BrokerId(2));
    partition.isr = [BrokerId(2)].into();
    partition.leader_epoch = Epoch(2);
    partition.partition_epoch = PartitionEpoch(1);
    hosted.step(ReplicaInput::metadata(0, image, Notice::NONE), round);

    let bytes = &batch::build(&[NewRecord::default()]).unwrap();
    let payload = Payload::Produced { bytes, records: 1 };
    let acks = 0;
    let records = 1;
    let produce = ReplicaInput::produce(0, RequestId(0), acks, records, 0);
    hosted.partition.step(produce, payload, None, &mut |_, _, _| Ok(()), &mut Vec::new());
    hosted.review_copies(round);
}

#[test]
fn a_truncated_record_is_kept_until_it_cannot_be_the_last_copy_of_a_committed_one() {
    let diverged = || Some(response(ErrorCode::None, 0, Some(1)));

    // The two truncated records get a provisional copy, without a warning.
    let undecided = drops_and_then(diverged(), None, Condition::Sound, |hosted, round| {
        hosted.review_copies(round);
        assert!(round.out.is_empty(), "most truncations are no cause for a warning");
    });
    assert_eq!(undecided, Records { in_log: 1, in_stray: 2 });

    // Once another record is committed at their first offset, the copy is deleted.
    assert_eq!(
        drops_and_then(diverged(), None, Condition::Sound, commit_another_record),
        Records { in_log: 2, in_stray: 0 }
    );

    // If an unclean election comes first, the copy is set aside, and the operator is warned.
    let after_an_election_by_logs =
        drops_and_then(diverged(), None, Condition::Sound, |hosted, round| {
            hosted.set_aside_policy.as_mut().unwrap().unclean = Some(Epoch(2));
            commit_another_record(hosted, round);
            assert!(matches!(round.out[..], [Output::Event(Event::SetAside { .. })]));
        });
    assert_eq!(after_an_election_by_logs, Records { in_log: 2, in_stray: 2 });
}

#[test]
fn a_replica_flushes_while_another_may_be_removed_for_it() {
    let mut log = Log::open(FsDisk::clone(&MemDisk::default()), LogConfig::default()).unwrap().0;
    log.append_leader(&batch::build(&[NewRecord::default()]).unwrap(), Offset(0), Epoch(0))
        .unwrap();

    let round = &mut Round { now_ms: 0, wall_ms: 0, recorder: None, out: Vec::new() };
    let config = Config { broker_epoch: BrokerEpoch(1), lag_max_ms: 1, fetch_max_bytes: 1 };
    let id = (TopicId([1; 16]), 0);
    let partition = Partition::new(LEADER, config, log, None);
    let mut hosted = Hosted::new(id, ("t".to_owned(), 0), partition, round);

    // The log has an unflushed record. For 10 s after it has heard of a removal, it must flush.
    assert!(!hosted.must_flush(0));
    hosted.expect_removal(0);
    assert_eq!([0, 9999, 10_000].map(|ms| hosted.must_flush(ms)), [true, true, false]);

    // It must flush without a time limit while the metadata says that it replaces another replica.
    hosted.set_aside_policy = Some(SetAsidePolicy {
        unclean: None,
        has_leader: true,
        is_assigned: true,
        takes_over: true,
        shares_isr: false,
    });
    assert!(hosted.must_flush(10_000));
}

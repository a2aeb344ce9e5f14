//! Tests that each check finds a planted anomaly, and accepts the closest valid history.
//!
//! Each test plays a short history of one partition to the judge of the clients' responses. Batches
//! are numbered from 0 in the order in which they are sent. An expected finding is its kind with
//! the label that begins its text.

use std::time::Duration;

use klog::storage::log::batch::{self, CODECS};
use klog::types::{Epoch, ErrorCode, Offset};
use klog::wire::TopicId;

use super::super::records::{self, Draft, Polled};
use super::super::work::{Retention, Topic};
use super::{FetchedPartition, Judge, Ledger, Place, Stamp};
use crate::report::Kind::{self, Anomaly, Lost};
use crate::simulator::copies::Loss;

const PLACE: Place = Place { topic: 0, partition: 0 };

const PLAIN: Topic = Topic {
    partitions: 1,
    replicas: 3,
    min_isr: 2,
    segment_bytes: 1024,
    segment_ms: None,
    flush_messages: None,
    retention: Retention::Forever,
    keys: None,
    tombstone_ms: None,
    is_passing: false,
};
const COMPACTED: Topic = Topic { keys: Some(9), ..PLAIN };
const EXPIRING: Topic = Topic { tombstone_ms: Some(1), ..COMPACTED };

/// A history in which each step takes a second.
struct History {
    judge: Judge,
    batches: Vec<Vec<u8>>,
}

impl History {
    /// Lets a second pass, and returns the new time.
    fn now(&mut self) -> Duration {
        self.judge.verdict.now += Duration::from_secs(1);
        self.judge.verdict.wall_ms += 1000;
        self.judge.verdict.now
    }

    /// Lets a second pass, and returns the checks of the partition's current log.
    fn ledger(&mut self) -> Ledger<'_> {
        self.now();
        self.judge.ledger(PLACE, self.judge.latest_incarnation(0))
    }

    /// Sends a batch with one record per key. A negative key stands for a tombstone.
    fn send(&mut self, keys: &[i8], stamp: Option<Stamp>) -> usize {
        self.now();
        let timestamp = self.judge.verdict.wall_ms;
        let draft = |key: &i8| Draft {
            key: Some(key.unsigned_abs()),
            bytes: (*key > 0).then_some(9),
            timestamp,
        };
        let drafts: Vec<_> = keys.iter().map(draft).collect();
        let number = self.batches.len();
        let (bytes, written) = records::build(PLACE, number, &drafts, 0);
        let (asked, verdict) = self.judge.asked(PLACE);
        asked.add_batch(written, bytes.len(), stamp, verdict);
        asked.record_attempt(number);
        self.batches.push(bytes);
        number
    }

    /// Sends a batch with these keys, which is acknowledged at offset `base`.
    fn write(&mut self, keys: &[i8], base: u64) {
        let batch = self.send(keys, None);
        self.ledger().acknowledged(batch, base);
    }

    /// Sends one record as an idempotent producer.
    fn sequence(&mut self, epoch: i16, sequence: i32) -> usize {
        self.send(&[1], Some(Stamp { producer: 7, epoch, sequence }))
    }

    /// Builds a fetch result from pairs of batch number and base offset.
    fn log(&self, batches: &[(usize, u64)]) -> Polled {
        let stamped = |&(number, base): &(usize, u64)| {
            let mut bytes = self.batches[number].clone();
            batch::stamp(&mut bytes, Offset(base), Epoch(0));
            bytes
        };
        records::read(&batches.iter().flat_map(stamped).collect::<Vec<_>>()).unwrap()
    }

    /// A consumer fetches from offset `from`, and gets these pairs of batch number and base offset.
    fn poll(&mut self, from: u64, batches: &[(usize, u64)]) {
        let polled = self.log(batches);
        self.ledger().polled(from, &polled, u64::MAX);
    }

    /// Sends DeleteRecords up to `to`, or up to the high watermark if that is `None`. The response
    /// has an error code and a low watermark, and is `None` if it never arrives.
    fn delete(&mut self, to: Option<u64>, response: Option<(ErrorCode, Option<u64>)>) {
        self.now();
        let (asked, verdict) = self.judge.asked(PLACE);
        let number = asked.begin_deletion(to, verdict);
        if let Some((error, low_watermark)) = response {
            asked.finish_deletion(number, error, low_watermark, verdict);
        }
    }

    /// The leader of `epoch` says that its log starts at `start`.
    fn starts_at(&mut self, epoch: i32, start: u64) {
        let sent = self.now();
        self.ledger().check_log_start(Some(epoch), start, sent);
    }

    /// Destroys the last copy of every record from offset `from` on.
    fn destroy(&mut self, topic: usize, from: u64, left: Vec<Vec<u8>>) {
        let loss = Loss { left, ..self.loss(topic, from) };
        self.judge.excuse(&[loss], 1);
    }

    /// Destroys the last copy of every record below `start`. The committed ones end at `end`.
    fn destroy_front(&mut self, start: u64, end: u64) {
        let loss = Loss { start, is_at_front: true, ..self.loss(0, end) };
        self.judge.excuse(&[loss], 1);
    }

    /// Takes the producer state of the records below `start` from the leader.
    fn lose_producers(&mut self, start: u64) {
        let loss = Loss { start, is_of_producers: true, ..self.loss(0, 9) };
        self.judge.excuse(&[loss], 1);
    }

    fn loss(&mut self, topic: usize, from: u64) -> Loss {
        Loss {
            at: self.now(),
            is_forced: false,
            topic: Place::name(topic),
            partition_id: (TopicId([1; 16]), 0),
            offsets: from..9,
            start: 0,
            is_at_front: false,
            is_of_producers: false,
            undoes_deletions: false,
            left: Vec::new(),
        }
    }

    /// Group `g` commits its next offset, counted from 0, and gets this response.
    fn commit(&mut self, generation: i32, error: ErrorCode) {
        self.now();
        let offset = self.judge.begin_commit("g", generation, 0);
        self.judge.finish_commit(offset, error);
    }
}

/// Plays `steps`, and asserts that the judge has exactly the `expected` findings.
#[track_caller]
fn expect(topic: Topic, expected: &[(Kind, &str)], steps: impl FnOnce(&mut History)) -> Judge {
    let mut history = History { judge: Judge::new(&[topic]), batches: Vec::new() };
    steps(&mut history);
    history.judge.close();
    let findings = history.judge.verdict.findings();
    let found: Vec<_> = findings
        .iter()
        .map(|finding| (finding.kind, finding.text.split(':').next().unwrap()))
        .collect();
    assert_eq!(found, expected, "{findings:#?}");
    history.judge
}

/// Asserts that the history passes with `good`, and yields the finding `found` with `bad`.
#[track_caller]
fn assert_only_bad_is_found<T>(
    topic: Topic,
    [good, bad]: [T; 2],
    found: (Kind, &str),
    steps: impl Fn(&mut History, T),
) {
    expect(topic, &[], |history| steps(history, good));
    expect(topic, &[found], |history| steps(history, bad));
}

#[test]
fn every_codec_is_read_as_it_was_written() {
    let drafts = [Some(300), None].map(|bytes| Draft { key: Some(1), bytes, timestamp: 5 });
    for codec in 0..CODECS.len() as u8 {
        let (mut bytes, written) = records::build(PLACE, 70_000, &drafts, codec);
        assert_eq!(batch::verify_produced(&bytes).unwrap().0.compression(), codec);
        let read = records::read(&bytes).unwrap().records;
        let read: Vec<_> = read.iter().map(|seen| (seen.batch, seen.index, seen.digest)).collect();
        assert_eq!(read, [(70_000, 0, written[0].digest), (70_000, 1, written[1].digest)]);
        assert!(records::read(&bytes[..bytes.len() - 1]).is_err());

        // Flip a bit in the records, which begin at byte 61.
        bytes[70] ^= 1;
        assert!(records::read(&bytes).is_err());
    }
}

#[test]
fn an_acknowledged_record_that_is_replaced_is_lost() {
    let judge = expect(PLAIN, &[(Lost, "two-values")], |history| {
        history.write(&[1, 1, 1], 0);
        history.send(&[1], None);
        history.poll(2, &[(1, 2)]);
    });
    assert_eq!(
        judge.verdict.findings()[0].text,
        "two-values: at 4.000 s, in t0-0, batch 1, polled at offsets 2 to 2 at 4.000 s, takes the \
         place of batch 0, acknowledged at offsets 0 to 2 at 2.000 s"
    );
    assert_eq!(judge.verdict.counts.records_lost, 3);
}

#[test]
fn a_polled_record_stays() {
    assert_only_bad_is_found(PLAIN, [1, 0], (Anomaly, "two-values"), |history, base| {
        history.send(&[1], None);
        history.poll(0, &[(0, 0)]);
        history.send(&[1], None);
        history.poll(base, &[(1, base)]);
    });
}

#[test]
fn a_later_write_is_at_a_higher_offset() {
    assert_only_bad_is_found(PLAIN, [6, 3], (Lost, "log-went-back"), |history, base| {
        history.write(&[1], 5);
        history.write(&[1], base);
    });
}

#[test]
fn a_retry_is_not_acknowledged_where_a_deleted_record_was() {
    assert_only_bad_is_found(PLAIN, [1, 0], (Lost, "two-values"), |history, base| {
        let retried = history.sequence(0, 0);
        history.write(&[1], 0);
        history.delete(Some(1), None);
        history.starts_at(0, 1);
        history.ledger().acknowledged(retried, base);
    });
}

#[test]
fn a_record_is_read_as_it_was_written() {
    assert_only_bad_is_found(PLAIN, [0, 1], (Lost, "changed"), |history, change| {
        history.write(&[1], 0);
        let mut polled = history.log(&[(0, 0)]);
        polled.records[0].digest ^= change;
        history.ledger().polled(0, &polled, 1);
    });
}

#[test]
fn a_poll_rises_without_a_gap_up_to_the_high_watermark() {
    // Batches 0 to 2 are at offsets 0 to 2. A case has what a fetch from offset 1 returns: the
    // pairs of batch and base offset, and the high watermark.
    let poll = |history: &mut History, (batches, end): (&[(usize, u64)], u64)| {
        (0..3).for_each(|base| history.write(&[1], base));
        let polled = history.log(batches);
        history.ledger().polled(1, &polled, end);
    };
    let good = (&[(1, 1), (2, 2)][..], 3);
    assert_only_bad_is_found(PLAIN, [good, (&[(2, 2)], 3)], (Lost, "skipped"), poll);
    assert_only_bad_is_found(PLAIN, [good, (&[(2, 2), (1, 1)], 3)], (Anomaly, "poll-order"), poll);
    assert_only_bad_is_found(PLAIN, [good, (&[(0, 0)], 3)], (Anomaly, "poll-order"), poll);
    assert_only_bad_is_found(PLAIN, [good, (good.0, 2)], (Anomaly, "read-uncommitted"), poll);
}

#[test]
fn a_rejected_record_is_not_read() {
    let errors = [ErrorCode::NotEnoughReplicasAfterAppend, ErrorCode::NotEnoughReplicas];
    assert_only_bad_is_found(PLAIN, errors, (Anomaly, "rejected-read"), |history, error| {
        history.send(&[1], None);
        let (asked, _) = history.judge.asked(PLACE);
        asked.record_failure(0, error);
        history.poll(0, &[(0, 0)]);
    });
}

#[test]
fn a_batch_with_acks_1_is_where_it_was_acknowledged_or_nowhere() {
    assert_only_bad_is_found(PLAIN, [0, 4], (Anomaly, "duplicate"), |history, base| {
        (0..2).for_each(|_| _ = history.send(&[1], None));
        history.ledger().appended(0, 0);
        history.ledger().appended(1, base);
        history.poll(0, &[(1, 0)]);
    });
}

#[test]
fn a_deletion_excuses_no_duplicate() {
    assert_only_bad_is_found(PLAIN, [0, 2], (Anomaly, "duplicate"), |history, retried_at| {
        for sequence in 0..2 {
            let batch = history.sequence(0, sequence);
            history.ledger().acknowledged(batch, batch as u64);
        }
        history.delete(Some(2), None);
        history.ledger().acknowledged(0, retried_at);
    });
}

#[test]
fn a_producers_batches_are_in_order() {
    // The first batch has epoch 1 and sequence 0, and is at offset 0. A case has the epoch, the
    // sequence and the offset of the second.
    let write = |history: &mut History, (epoch, sequence, base)| {
        let batches = [history.sequence(1, 0), history.sequence(epoch, sequence)];
        history.ledger().acknowledged(batches[0], 0);
        history.ledger().acknowledged(batches[1], base);
    };
    assert_only_bad_is_found(PLAIN, [(1, 1, 1), (0, 1, 1)], (Anomaly, "reordered"), write);
    assert_only_bad_is_found(PLAIN, [(2, 0, 1), (2, 1, 1)], (Anomaly, "sequence-gap"), write);
    // A sequence gap is allowed if the missing batch could be at an offset that no client has seen.
    assert_only_bad_is_found(PLAIN, [(1, 2, 2), (1, 2, 1)], (Anomaly, "sequence-gap"), write);
    assert_only_bad_is_found(
        PLAIN,
        [true, false],
        (Anomaly, "sequence-gap"),
        |history, is_created_again| {
            if is_created_again {
                history.judge.begin_incarnation(0);
            }
            let batch = history.sequence(0, 5);
            history.ledger().acknowledged(batch, 0);
        },
    );
}

#[test]
fn a_log_starts_no_later_than_was_asked() {
    // DeleteRecords is sent after offsets 0 and 1 are written, and before 2 and 3 are. A case has
    // its offset, its response, and the log start that a broker then returns.
    let delete = |history: &mut History, (to, response, start)| {
        history.write(&[1, 1], 0);
        history.delete(to, response);
        history.write(&[1, 1], 2);
        history.starts_at(0, start);
    };
    let found = (Lost, "start-too-high");
    let refused = Some((ErrorCode::OffsetOutOfRange, None));
    assert_only_bad_is_found(PLAIN, [(Some(1), None, 1), (Some(1), None, 2)], found, delete);
    assert_only_bad_is_found(PLAIN, [(Some(3), None, 3), (Some(3), refused, 3)], found, delete);

    // A deletion up to the high watermark cannot take what was written after its response.
    let late = Some((ErrorCode::RequestTimedOut, None));
    assert_only_bad_is_found(PLAIN, [(None, late, 2), (None, late, 3)], found, delete);

    // An acknowledged deletion up to 2 must return a low watermark of at least 2.
    let done = |low| (Some(2), Some((ErrorCode::None, Some(low))), 0);
    assert_only_bad_is_found(PLAIN, [done(2), done(1)], (Anomaly, "not-deleted"), delete);
}

#[test]
fn retention_deletes_only_what_is_old_or_too_much() {
    // The records are written at 1, 3 and 5 s, and the log start is checked at 8 s. A case has that
    // start, and the seconds by which a broker's clock is ahead.
    let delete = |history: &mut History, (start, lead)| {
        (0..3).for_each(|base| history.write(&[1], base));
        history.judge.verdict.clock_lead = Duration::from_secs(lead);
        history.starts_at(0, start);
    };
    let found = (Lost, "start-too-high");
    let by_time = Topic { retention: Retention::Ms(4500), ..PLAIN };
    assert_only_bad_is_found(by_time, [(2, 0), (3, 0)], found, delete);
    assert_only_bad_is_found(by_time, [(3, 2), (3, 1)], found, delete);
    assert_only_bad_is_found(
        Topic { retention: Retention::Bytes(150), ..PLAIN },
        [(1, 0), (2, 0)],
        found,
        delete,
    );
}

#[test]
fn only_a_deposed_leader_returns_an_older_start_or_end() {
    assert_only_bad_is_found(PLAIN, [3, 5], (Anomaly, "start-fell"), |history, epoch| {
        history.ledger().record_deletion(4, 9);
        history.starts_at(epoch, 0);
    });

    // The leader of epoch 4 has shown offset 9, and now one returns 8. A case has that leader's
    // epoch, and whether the request was sent before the 9 was seen.
    let latest = |history: &mut History, (epoch, is_concurrent)| {
        let before = history.now();
        history.ledger().record_high_watermark(4, 9);
        let sent = if is_concurrent { before } else { history.now() };
        history.ledger().check_latest_offset(epoch, 8, sent);
    };
    assert_only_bad_is_found(PLAIN, [(3, false), (5, false)], (Anomaly, "latest-fell"), latest);
    assert_only_bad_is_found(PLAIN, [(4, true), (4, false)], (Anomaly, "latest-fell"), latest);
}

#[test]
fn an_epoch_ends_after_what_was_committed_in_it() {
    assert_only_bad_is_found(PLAIN, [3, 4], (Anomaly, "epoch-cut"), |history, epoch| {
        history.ledger().record_high_watermark(4, 9);
        let sent = history.now();
        history.ledger().check_epoch_end(epoch, 8, sent);
    });
}

#[test]
fn a_lookup_by_time_finds_the_first_record() {
    // The records have the timestamps 1000, 3000 and 5000, and the lookup is for 2000. A case has
    // the offset and the timestamp in the response.
    for bad in [(0, 1000), (1, 3001), (2, 5000)] {
        assert_only_bad_is_found(
            PLAIN,
            [(1, 3000), bad],
            (Anomaly, "wrong-time"),
            |history, (offset, timestamp)| {
                (0..3).for_each(|base| history.write(&[1], base));
                history.ledger().check_timestamp_lookup(2000, offset, timestamp);
            },
        );
    }
}

#[test]
fn the_cleaner_removes_only_what_is_superseded_or_expired() {
    // A case has the keys of three records. A consumer finds the first one missing, before the
    // third is written.
    let clean = |history: &mut History, keys: [i8; 3]| {
        history.write(&keys[..1], 0);
        history.write(&keys[1..2], 1);
        history.poll(0, &[(1, 1)]);
        history.write(&keys[2..], 2);
    };
    let found = (Lost, "compacted-too-much");
    assert_only_bad_is_found(COMPACTED, [[1, 1, 2], [1, 2, 1]], found, clean);
    assert_only_bad_is_found(COMPACTED, [[1, -1, 2], [-1, 2, 2]], found, clean);
    assert_only_bad_is_found(EXPIRING, [[-1, 2, 2], [1, 2, 2]], found, clean);
}

#[test]
fn a_whole_log_gives_each_key_its_last_value() {
    // The log has a value of key 1, its tombstone, and two values of key 2. A case has the pairs of
    // batch and offset that are left in a broker's log.
    let read = |history: &mut History, batches: &[(usize, u64)]| {
        (0..).zip([1, -1, 2, 2]).for_each(|(base, key)| history.write(&[key], base));
        let records = history.log(batches).records;
        history.ledger().check_last_values(1, 0..4, &records);
    };
    assert_only_bad_is_found(
        EXPIRING,
        [&[(3, 3)][..], &[(0, 0), (3, 3)]],
        (Lost, "deleted-key-back"),
        read,
    );
    assert_only_bad_is_found(
        EXPIRING,
        [&[(3, 3)][..], &[(2, 2)]],
        (Lost, "last-value-missing"),
        read,
    );
    assert_only_bad_is_found(
        COMPACTED,
        [&[(1, 1), (3, 3)][..], &[(3, 3)]],
        (Lost, "last-value-missing"),
        read,
    );
}

#[test]
fn a_requested_deletion_excuses_a_missing_key_only_after_a_failure() {
    assert_only_bad_is_found(
        COMPACTED,
        [true, false],
        (Lost, "last-value-missing"),
        |history, has_failed| {
            history.write(&[1], 0);
            history.write(&[2], 1);
            history.delete(Some(1), None);
            if has_failed {
                history.destroy(0, 2, Vec::new());
            }
            let records = history.log(&[(1, 1)]).records;
            history.ledger().check_last_values(1, 0..2, &records);
        },
    );
}

#[test]
fn only_the_first_batch_of_a_fetch_exceeds_its_limits() {
    // Each tuple holds one partition's number of records, bytes and batches. The limits are 100
    // bytes per partition and 150 per fetch.
    let fetch = |history: &mut History, shares: [(u64, usize, usize); 2]| {
        let share = |(end, bytes, batches)| {
            let high_watermark = Some(end);
            FetchedPartition {
                place: PLACE,
                offset: 0,
                max_bytes: 100,
                high_watermark,
                bytes,
                batches,
                is_compacted: false,
            }
        };
        history.judge.verdict.check_fetch_size(1, 150, &shares.map(share));
    };
    let found = (Anomaly, "fetch-too-large");
    assert_only_bad_is_found(
        PLAIN,
        [[(9, 900, 1), (9, 0, 0)], [(9, 900, 1), (9, 9, 1)]],
        found,
        fetch,
    );
    assert_only_bad_is_found(
        PLAIN,
        [[(9, 120, 1), (9, 30, 1)], [(9, 30, 1), (9, 120, 1)]],
        found,
        fetch,
    );
    assert_only_bad_is_found(
        PLAIN,
        [[(9, 100, 2), (9, 50, 1)], [(9, 101, 2), (9, 0, 0)]],
        found,
        fetch,
    );
    let found = (Anomaly, "fetch-starved");
    assert_only_bad_is_found(
        PLAIN,
        [[(0, 0, 0), (9, 900, 1)], [(9, 0, 0), (9, 900, 1)]],
        found,
        fetch,
    );
}

#[test]
fn a_generation_has_one_assignment() {
    // An assignment has the name of its member, and a number that is the same for the whole
    // generation.
    for bad in ["b 8", "a 7", ""] {
        assert_only_bad_is_found(
            PLAIN,
            ["b 7", bad],
            (Anomaly, "two-assignments"),
            |history, assignment| {
                history.judge.check_assignment("g", 1, "a", "a 7");
                history.judge.check_assignment("g", 1, "b", assignment);
            },
        );
    }
    assert_only_bad_is_found(PLAIN, [2, 1], (Anomaly, "fenced-commit"), |history, generation| {
        history.judge.check_assignment("g", 2, "a", "a 7");
        history.commit(generation, ErrorCode::None);
    });
}

#[test]
fn a_group_has_its_last_acknowledged_offset() {
    use ErrorCode::{IllegalGeneration, None as Done, NotCoordinator};

    // Offsets 0 to 3 are committed at 1 to 4 s. The outcome of the first is unknown, the next two
    // are acknowledged, and the last is rejected. A case has the fetched offset, which is -1 for
    // none, and the second as of which it must be current.
    let fetch = |history: &mut History, (offset, as_of)| {
        for error in [NotCoordinator, Done, Done, IllegalGeneration] {
            history.commit(1, error);
        }
        history.judge.check_fetched_offset("g", 0, offset, Duration::from_secs(as_of));
    };
    assert_only_bad_is_found(PLAIN, [(2, 9), (1, 9)], (Lost, "commit-lost"), fetch);
    assert_only_bad_is_found(PLAIN, [(-1, 1), (-1, 3)], (Lost, "commit-lost"), fetch);
    assert_only_bad_is_found(PLAIN, [(0, 9), (3, 9)], (Anomaly, "commit-invented"), fetch);
    assert_only_bad_is_found(PLAIN, [(1, 3), (4, 3)], (Anomaly, "commit-invented"), fetch);
}

#[test]
fn only_the_offsets_of_destroyed_records_are_given_out_again_and_only_once() {
    // Offset 1 is destroyed. A case has the offsets of the next two writes.
    for bad in [[0, 1], [1, 1]] {
        assert_only_bad_is_found(PLAIN, [[1, 2], bad], (Lost, "two-values"), |history, bases| {
            history.write(&[1], 0);
            history.write(&[1], 1);
            history.destroy(0, 1, Vec::new());
            for base in bases {
                history.write(&[1], base);
            }
        });
    }
}

#[test]
fn a_log_starts_no_later_than_its_destroyed_front_ends() {
    assert_only_bad_is_found(PLAIN, [3, 4], (Anomaly, "start-too-high"), |history, start| {
        history.write(&[1], 0);
        history.destroy_front(3, 1);
        history.starts_at(0, start);
    });
}

#[test]
fn a_producer_is_forgotten_only_if_the_destroyed_front_had_its_last_batch() {
    assert_only_bad_is_found(PLAIN, [2, 1], (Anomaly, "sequence-gap"), |history, start| {
        let batches = [0, 1, 3].map(|sequence| history.sequence(0, sequence));
        history.poll(0, &[(batches[0], 0), (batches[1], 1)]);
        history.destroy_front(start, 2);
        history.ledger().acknowledged(batches[2], 2);
    });
}

#[test]
fn a_producer_may_skip_only_if_the_state_of_its_last_batch_was_lost() {
    // The state is lost below the producer's last batch, or only after the skip.
    for bad in [1, 3] {
        assert_only_bad_is_found(PLAIN, [2, bad], (Anomaly, "sequence-gap"), |history, start| {
            let batches = [0, 1, 3].map(|sequence| history.sequence(0, sequence));
            history.poll(0, &[(batches[0], 0), (batches[1], 1)]);
            history.lose_producers(start);
            history.ledger().acknowledged(batches[2], 2);
        });
    }
}

#[test]
fn a_producer_whose_state_was_lost_may_not_repeat_a_batch() {
    assert_only_bad_is_found(PLAIN, [2, 1], (Anomaly, "duplicate"), |history, next| {
        let batches = [0, 1, 3].map(|sequence| history.sequence(0, sequence));
        history.poll(0, &[(batches[0], 0), (batches[1], 1)]);
        history.lose_producers(2);
        history.ledger().acknowledged(batches[next], 2);
    });
}

#[test]
fn a_producer_goes_on_after_its_last_batch_that_survived() {
    // The producer's first two batches are at offsets 0 and 1. A case has the offset from which the
    // log is destroyed, and the sequence that is then acknowledged there.
    for good in [(1, 1), (0, 2)] {
        assert_only_bad_is_found(
            PLAIN,
            [good, (1, 2)],
            (Anomaly, "sequence-gap"),
            |history, (end, next)| {
                let batches = [0, 1, 2].map(|sequence| history.sequence(0, sequence));
                history.poll(0, &[(batches[0], 0), (batches[1], 1)]);
                history.destroy(0, end, Vec::new());
                history.ledger().acknowledged(batches[next], end);
            },
        );
    }
}

#[test]
fn a_group_has_its_last_offset_that_survived() {
    assert_only_bad_is_found(PLAIN, [1, 0], (Lost, "commit-lost"), |history, offset| {
        (0..3).for_each(|_| history.commit(1, ErrorCode::None));

        // Only the commit of offset 1 survives. Its key begins with type 1, and its value has
        // version 4 and then the offset.
        let key = Some(&[0, 1][..]);
        let value = Some(&[0, 4, 0, 0, 0, 0, 0, 0, 0, 1][..]);
        let left = batch::build(&[batch::NewRecord { key, value, ..Default::default() }]);
        history.destroy(Place::OFFSETS, 2, vec![left.unwrap()]);
        history.judge.check_fetched_offset("g", 0, offset, Duration::MAX);
    });
}

#[test]
fn ids_are_not_reused_or_replaced() {
    assert_only_bad_is_found(PLAIN, [2, 1], (Anomaly, "producer-id-reused"), |history, id| {
        history.judge.check_producer_id(1);
        history.judge.check_producer_id(id);
    });
    assert_only_bad_is_found(
        PLAIN,
        [true, false],
        (Anomaly, "topic-replaced"),
        |history, is_deleted| {
            history.judge.identify(0, TopicId([1; 16]));
            if is_deleted {
                history.judge.begin_incarnation(0);
            }
            assert_eq!(history.judge.identify(0, TopicId([2; 16])), is_deleted.then_some(1));
        },
    );
}

#[test]
fn a_gap_is_excused_only_beyond_the_limit_on_producers() {
    // A partition remembers two producers. The second begins at sequence 1, which is allowed only
    // if there is a third.
    let limits = [(klog_host::Limit::Producers, 2)].into();
    klog_host::limit::lowered(&limits, || {
        assert_only_bad_is_found(PLAIN, [3, 2], (Anomaly, "sequence-gap"), |history, producers| {
            for producer in 1..=producers {
                let stamp = Stamp { producer, epoch: 0, sequence: i32::from(producer == 2) };
                let batch = history.send(&[1], Some(stamp));
                history.ledger().acknowledged(batch, producer as u64 - 1);
            }
        });
    });
}

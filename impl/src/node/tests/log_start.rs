//! A former leader rejoins as a follower, and the new leader's log starts near the offset where
//! their logs diverge. Batches may have several records.
//!
//! The brokers have the ids 1 and 2, so the follower is `3 - leader`.
//!
//! A *tail* is the batches that one broker has beyond those that both have. A batch is *signed* if
//! it comes from the idempotent producer. Writing the same signed batch again shows whether the
//! leader still knows that producer: a retry gets the original's offset, and any other batch a new
//! one.

use super::*;
use crate::node::shell::round_at;
use crate::server::settings::{Cleanup, TopicConfig};
use crate::storage::log::Log;

const PRODUCER: i64 = 7;

/// Log tails, each given as the number of records per batch.
const TAILS: [&[usize]; 6] = [&[1], &[1, 1, 1], &[3], &[1, 2], &[2, 1], &[4]];

/// Both brokers, and the follower's outstanding fetch.
struct Pair {
    /// Brokers 1 and 2.
    nodes: [TestNode; 2],
    /// The leader's broker id.
    leader: i32,
    /// The leader epoch, which is also the partition epoch. It is -1 before the first election.
    epoch: i32,
    fetch: Vec<u8>,
}

fn batch_of(records: usize) -> Vec<u8> {
    batch::build(&vec![NewRecord::default(); records]).unwrap()
}

/// The idempotent producer's first batch.
fn signed(records: usize) -> Vec<u8> {
    let mut bytes = batch_of(records);
    batch::sign(&mut bytes, (PRODUCER, 0), 0);
    bytes
}

impl Pair {
    /// Returns a pair in which broker 1 leads, and both brokers know that `first` is committed.
    fn with(first: &[u8]) -> Self {
        let mut pair = Self { nodes: [node(1), node(2)], leader: 1, epoch: -1, fetch: Vec::new() };
        pair.elect(1, &[1, 2]);
        pair.write(first);
        pair.replicate();
        pair
    }

    fn node(&mut self, id: i32) -> &mut TestNode {
        &mut self.nodes[id as usize - 1]
    }

    /// Gives both brokers the metadata of a new leader epoch, with min ISR 1.
    fn elect(&mut self, leader: i32, isr: &[i32]) {
        self.leader = leader;
        self.epoch += 1;
        let mut image = image(leader, self.epoch, self.epoch);
        image.partition.isr = isr.iter().copied().map(BrokerId).collect();
        image.partition.min_isr = 1;

        let mut out = Vec::new();
        self.node(leader).metadata(image.clone(), NOW, &mut Vec::new());
        self.node(3 - leader).metadata(image, NOW, &mut out);
        self.fetch = single_frame(out, Peer::Broker(BrokerId(leader)), Direction::Request);
    }

    /// Produces the batch, and returns the base offset in the leader's response.
    fn write(&mut self, batch: &[u8]) -> u64 {
        let leader = self.node(self.leader);
        let frame = produce_frame(ACKS_LEADER, &[("orders", 0, batch)]);
        let mut out = receive(leader, CLIENT, Direction::Request, &frame);
        leader.complete_produces(NOW, &mut out);
        let (_, base_offset) = produced_one(out);
        base_offset.expect("it is acknowledged").0
    }

    /// Advances the leader's log start to `below`.
    fn delete(&mut self, below: u64) {
        self.node(self.leader).delete_records(Offset(below), &mut Vec::new());
        assert_eq!(self.node(self.leader).log().start().0, below);
    }

    /// Runs enough fetches for the follower to catch up, and drops all AlterPartition requests.
    fn replicate(&mut self) {
        let leader = self.leader;
        let follower = 3 - leader;
        let [to, from] = [leader, follower].map(|id| Peer::Broker(BrokerId(id)));
        for _ in 0..5 {
            let fetch = std::mem::take(&mut self.fetch);
            let mut out = receive(self.node(leader), from, Direction::Request, &fetch);
            out.retain(|sent| !matches!(sent, Outgoing::Frame { to: Peer::Controller, .. }));
            let response = single_frame(out, from, Direction::Response);
            let out = receive(self.node(follower), to, Direction::Response, &response);
            assert_eq!(self.node(follower).failure(), None);
            self.fetch = single_frame(out, to, Direction::Request);
        }
    }

    /// Elects broker 2 as the only ISR member, appends `tail`, and deletes the records below
    /// `start`. Then lets broker 1 catch up, checks that the logs match, and returns their LEO.
    fn diverge(&mut self, tail: &[usize], start: u64, case: &str) -> u64 {
        self.elect(2, &[2]);
        for records in tail {
            self.write(&batch_of(*records));
        }
        self.delete(start);
        self.replicate();

        let [one, two] = self.nodes.each_ref().map(|node| node.log());
        assert!(one.start() >= two.start() && one.leo() == two.leo(), "{case}");
        let read = |log: &Log<_>| log.read(one.start(), one.leo(), u32::MAX).unwrap();
        assert_eq!(read(one), read(two), "{case}");
        two.leo().0
    }
}

/// Returns every combination of broker 1's tail, broker 2's tail and broker 2's log start. The
/// tails follow two records that both brokers have.
fn cases() -> impl Iterator<Item = (&'static [usize], &'static [usize], u64)> {
    let pairs = TAILS.into_iter().flat_map(|old_tail| TAILS.map(|new_tail| (old_tail, new_tail)));
    pairs.flat_map(|(old_tail, new_tail)| {
        (1..=2 + new_tail.iter().sum::<usize>() as u64)
            .map(move |start| (old_tail, new_tail, start))
    })
}

#[test]
fn an_uncommitted_tail_goes_with_its_producers_wherever_the_leaders_log_starts() {
    for (old_tail, new_tail, start) in cases() {
        let case = format!("{old_tail:?} {new_tail:?} {start}");
        let mut pair = Pair::with(&batch_of(2));

        // Broker 1 writes its tail, of which the first batch is signed. Nothing of it is committed.
        pair.write(&signed(old_tail[0]));
        for records in &old_tail[1..] {
            pair.write(&batch_of(*records));
        }

        // Broker 1 loses that tail to broker 2, and then leads again. It must append the retry as a
        // new batch. If it had to truncate fully, broker 2 has reported no producer to it.
        let leo = pair.diverge(new_tail, start, &case);
        pair.node(1).give_up_missing_batches();
        pair.elect(1, &[1]);
        assert_eq!(pair.write(&signed(old_tail[0])), leo, "{case}: it was never committed");
    }
}

#[test]
fn after_an_unclean_election_a_follower_catches_up_in_a_sample_of_the_cases() {
    catches_up_after_an_unclean_election(cases().step_by(11));
}

#[test]
#[ignore = "slow"]
fn after_an_unclean_election_a_follower_catches_up_wherever_either_log_starts() {
    catches_up_after_an_unclean_election(cases());
}

fn catches_up_after_an_unclean_election(
    cases: impl Iterator<Item = (&'static [usize], &'static [usize], u64)>,
) {
    for (old_tail, new_tail, start) in cases {
        for own_start in 0..=2 + old_tail.iter().sum::<usize>() as u64 {
            let mut pair = Pair::with(&batch_of(2));

            // Broker 1 commits its tail alone, so the election of broker 2 in `diverge` is unclean.
            pair.elect(1, &[1]);
            for records in old_tail {
                pair.write(&batch_of(*records));
            }
            pair.delete(own_start);
            pair.diverge(
                new_tail,
                start,
                &format!("{old_tail:?} {own_start} {new_tail:?} {start}"),
            );
        }
    }
}

#[test]
fn a_follower_in_sync_keeps_its_producers_when_every_record_is_deleted() {
    // Each number counts the records of one batch, and 0 stands for no batch. Broker 1 writes
    // `tail` before it loses its leadership, and broker 2 writes `new_tail` afterwards.
    for (tail, new_tail) in [(0, 0), (0, 2), (3, 0), (3, 2)] {
        let mut pair = Pair::with(&signed(2));
        if tail > 0 {
            pair.write(&batch_of(tail));
        }

        // The new leader deletes the signed batch, and broker 1 follows it.
        pair.elect(2, &[1, 2]);
        pair.delete(2);
        if new_tail > 0 {
            pair.write(&batch_of(new_tail));
        }
        pair.replicate();
        assert_eq!(pair.node(1).log().start(), Offset(2));

        // Broker 1 still recognises a retry of that batch, and returns its original offset.
        pair.elect(1, &[1]);
        assert_eq!(pair.write(&signed(2)), 0, "{tail} {new_tail}");
    }
}

/// A follower may have to truncate in the middle of a batch. This can happen if its leader once
/// copied a log in which Kafka's cleaner had removed the first batch of an epoch. That leader
/// reports too high an end offset for the previous epoch.
#[test]
fn a_log_ends_where_it_is_truncated_even_within_a_batch() {
    for start in [0, 3, 4] {
        let (mut log, _) = Log::open((*MemDisk::default()).clone(), LogConfig::default()).unwrap();
        log.append_leader(&batch_of(2), Offset(0), Epoch(0)).unwrap();
        log.append_leader(&batch_of(4), Offset(2), Epoch(0)).unwrap();

        // The second batch has the offsets 2 to 5, so offset 4 is in its middle. The truncation
        // replaces it by an empty batch that ends there, unless the log also starts there.
        log.advance_start(Offset(start)).and_then(|()| log.store_start()).unwrap();
        log.end_at(Offset(4)).unwrap();
        log.append_leader(&batch_of(1), Offset(4), Epoch(1)).unwrap();

        // After a crash, the batches from the log start on still follow each other without a gap.
        let (log, _) = Log::open(log.into_disk(), LogConfig::default()).unwrap();
        let batches = log.batches(log.start(), log.leo()).unwrap();
        let bases: Vec<u64> = batches.iter().map(|batch| batch.base.0).collect();
        let expected: &[u64] = match start {
            0 => &[0, 2, 4],
            3 => &[2, 4],
            _ => &[4],
        };
        assert_eq!(bases, expected, "{start}");
        assert!(batches.is_sorted_by(|earlier, later| earlier.next == later.base), "no gap");
    }
}

#[test]
fn a_cleaning_is_not_given_segments_that_its_round_deletes() {
    let mut pair = Pair::with(&batch_of(1));

    // Every further batch gets a segment of its own, and a cleaning (a compaction) is always due.
    let config = TopicConfig {
        cleanup: Cleanup::Compact,
        segment_bytes: 1,
        dirty_ratio: 0,
        ..TopicConfig::default()
    };
    pair.node(1).hosted_mut().configure(config);
    assert_eq!([(); 3].map(|()| pair.write(&batch_of(1))), [1, 2, 3]);
    pair.replicate();

    // The log start passes the first segment, but its file is removed only after a background
    // flush. No cleaning may be planned in between.
    let hosted = pair.node(1).hosted_mut();
    hosted.step(ReplicaInput::advance_log_start(Offset(1)), &round_at(NOW));
    let map_bytes = 1 << 20;
    assert!(hosted.plan_cleaning(NOW, map_bytes).is_none());
    let files = hosted.log().disk().system().clone();
    hosted.finish_chores(&*files).unwrap();
    assert!(hosted.plan_cleaning(NOW, map_bytes).is_some());
}

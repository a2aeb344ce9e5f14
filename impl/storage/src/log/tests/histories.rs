//! Every short history of operations, compared with a naive oracle.

use super::{
    Disk, FsDisk, Log, LogConfig, MemDisk, Offset, Recovery, SMALL, TestDisk, epochs, open, put,
    replicated, shape, values,
};

#[derive(Clone, Copy, Debug)]
enum Op {
    /// The leader appends a batch of this many records.
    Lead(u8),
    /// A new leader's two batches are replicated.
    Follow,
    /// Truncates this many records.
    Truncate(u64),
    /// Empties the log, and starts it again at this offset.
    Restart(u64),
    Flush,
    /// The process dies.
    Crash,
    /// A power loss that keeps this many unflushed records.
    PowerLoss(u64),
}

/// A log as a list of batches, each with its base offset, epoch and values.
#[derive(Clone, Debug, Default)]
struct Oracle {
    start: u64,
    batches: Vec<(u64, i32, Vec<u8>)>,
    epoch: i32,
    counter: u8,
    /// The offset known to be flushed. With small segments, rolling may have flushed more.
    flushed: u64,
}

impl Oracle {
    fn leo(&self) -> u64 {
        self.batches.last().map_or(self.start, |(base, _, values)| base + values.len() as u64)
    }

    fn push(&mut self, count: u8) -> Vec<u8> {
        let values: Vec<u8> = (self.counter..self.counter + count).collect();
        self.counter += count;
        self.batches.push((self.leo(), self.epoch, values.clone()));
        values
    }

    /// Drops the batches that reach beyond `to`.
    fn truncate(&mut self, to: u64) {
        self.batches.retain(|(base, _, values)| base + values.len() as u64 <= to);
    }

    fn values(&self) -> Vec<(i32, u8)> {
        let each = |(_, epoch, values): &(u64, i32, Vec<u8>)| {
            values.iter().map(|value| (*epoch, *value)).collect::<Vec<_>>()
        };
        self.batches.iter().flat_map(each).collect()
    }

    fn epochs(&self) -> Vec<(i32, u64)> {
        let mut all: Vec<(i32, u64)> = Vec::new();
        for (base, epoch, _) in &self.batches {
            if all.last().is_none_or(|(last, _)| last != epoch) {
                all.push((*epoch, *base));
            }
        }
        all
    }
}

fn check<D: Disk>(log: &Log<D>, oracle: &Oracle, history: &[Op]) {
    assert_eq!((log.start().0, log.leo().0), (oracle.start, oracle.leo()), "{history:?}");
    assert!(log.flushed() <= log.leo(), "{history:?}");
    assert_eq!(values(log, oracle.start), oracle.values(), "{history:?}");
    assert_eq!(log.epochs(), epochs(&oracle.epochs()), "{history:?}");

    let shapes = log.batches(log.start(), log.leo()).unwrap();
    let each = |(base, epoch, values): &(u64, i32, Vec<u8>)| {
        shape(*base, base + values.len() as u64, *epoch)
    };
    assert_eq!(shapes, oracle.batches.iter().map(each).collect::<Vec<_>>(), "{history:?}");
}

/// Applies an operation. Returns false for a crash or power loss, which the caller handles.
fn apply<D: Disk>(op: Op, log: &mut Log<D>, oracle: &mut Oracle) -> bool {
    match op {
        Op::Lead(count) => {
            let values = oracle.push(count);
            put(log, oracle.epoch, &values);
        }
        Op::Follow => {
            oracle.epoch += 1;
            let base = oracle.leo();
            let mut bytes = replicated(base, oracle.epoch, &oracle.push(1));
            bytes.extend(replicated(base + 1, oracle.epoch, &oracle.push(2)));
            log.append_follower(&bytes).unwrap();
        }
        Op::Truncate(count) => {
            let to = oracle.leo().saturating_sub(count).max(oracle.start);
            let before = oracle.leo();
            oracle.truncate(to);
            if oracle.leo() < before {
                oracle.flushed = oracle.leo();
            }
            assert_eq!(log.truncate_to(Offset(to)).unwrap(), Offset(oracle.leo()));
            oracle.epoch += 1;
        }
        Op::Restart(start) => {
            oracle.batches.clear();
            oracle.start = start;
            oracle.flushed = start;
            log.truncate_fully(Offset(start)).unwrap();
        }
        Op::Flush => {
            oracle.flushed = oracle.leo();
            assert_eq!(log.flush().unwrap(), log.leo());
        }
        Op::Crash | Op::PowerLoss(_) => return false,
    }
    assert!(log.flushed().0 >= oracle.flushed);
    true
}

/// Checks the log, and then tries every sequence of `depth` further operations. Returns the number
/// of histories visited.
fn explore(
    depth: usize,
    ops: &[Op],
    config: LogConfig,
    log: &Log<MemDisk>,
    oracle: &Oracle,
    history: &mut Vec<Op>,
) -> u64 {
    check(log, oracle, history);

    // Recovery always finds the same log and has nothing to repair.
    let (again, recovery) = open(log.clone().into_disk(), config);
    assert_eq!(recovery, Recovery::default(), "{history:?}");
    check(&again, oracle, history);

    // `durable` is what the disk would really keep, and `flushed` what the log knows of that.
    let durable = log.durable().unwrap();
    assert!(log.flushed() <= durable && durable <= log.leo(), "{history:?}");

    if depth == 0 {
        return 1;
    }
    let mut visited = 1;
    for op in ops {
        let mut log = log.clone();
        let mut oracle = oracle.clone();
        history.push(*op);
        let still_runs = apply(*op, &mut log, &mut oracle);
        if !still_runs {
            // The operation is a crash or a power loss, so the log is opened again.
            let disk = match *op {
                Op::PowerLoss(survive) => {
                    let keep = durable.0 + survive;
                    oracle.truncate(keep);
                    log.power_loss(Offset(keep)).unwrap()
                }
                _ => log.into_disk(),
            };
            // After a process crash the log does not know its flushed offset, but the flushed data
            // stays durable.
            log = open(disk, config).0;
            oracle.flushed = log.flushed().0;
            if matches!(op, Op::PowerLoss(_)) {
                assert_eq!(log.durable().unwrap(), log.leo(), "{history:?}");
            }
        }

        visited += explore(depth - 1, ops, config, &log, &oracle, history);
        history.pop();
    }
    visited
}

const ALL_OPS: [Op; 12] = [
    Op::Lead(1),
    Op::Lead(2),
    Op::Follow,
    Op::Truncate(0),
    Op::Truncate(1),
    Op::Truncate(3),
    Op::Restart(4),
    Op::Flush,
    Op::Crash,
    Op::PowerLoss(0),
    Op::PowerLoss(1),
    Op::PowerLoss(3),
];

const ONE_SEGMENT: LogConfig = LogConfig { segment_bytes: 1 << 20, ..SMALL };

const MANY_SEGMENTS: [LogConfig; 2] =
    [LogConfig { segment_bytes: 1, ..SMALL }, LogConfig { segment_bytes: 150, ..SMALL }];

const FEW_OPS: [Op; 5] = [Op::Lead(2), Op::Follow, Op::Truncate(3), Op::Flush, Op::PowerLoss(1)];

fn every_history_matches_the_oracle(steps: u32, ops: &[Op], configs: &[LogConfig]) {
    let histories: u64 = (0..=steps).map(|length| (ops.len() as u64).pow(length)).sum();
    for &config in configs {
        let (log, _) = open(MemDisk::new(), config);
        let visited = explore(steps as usize, ops, config, &log, &Oracle::default(), &mut vec![]);
        assert_eq!(visited, histories);
    }
}

#[test]
fn every_three_step_history_matches_the_oracle_in_one_segment() {
    every_history_matches_the_oracle(3, &ALL_OPS, &[ONE_SEGMENT]);
}

#[test]
#[ignore = "slow"]
fn every_four_step_history_matches_the_oracle_in_one_segment() {
    every_history_matches_the_oracle(4, &ALL_OPS, &[ONE_SEGMENT]);
}

#[test]
fn every_three_step_history_matches_the_oracle_in_many_segments() {
    every_history_matches_the_oracle(3, &ALL_OPS, &MANY_SEGMENTS);
}

#[test]
#[ignore = "slow"]
fn every_four_step_history_matches_the_oracle_in_many_segments() {
    every_history_matches_the_oracle(4, &ALL_OPS, &MANY_SEGMENTS);
}

#[test]
fn every_five_step_history_of_few_operations_matches_the_oracle() {
    every_history_matches_the_oracle(5, &FEW_OPS, &[ONE_SEGMENT, SMALL]);
}

#[test]
#[ignore = "slow"]
fn every_six_step_history_of_few_operations_matches_the_oracle() {
    every_history_matches_the_oracle(6, &FEW_OPS, &[ONE_SEGMENT, SMALL]);
}

#[test]
fn nothing_flushed_is_lost_and_nothing_truncated_comes_back() {
    // With one segment, the flushed offset is exact.
    let (mut log, _) = open(MemDisk::new(), ONE_SEGMENT);
    put(&mut log, 0, &[1, 2]);
    log.flush().unwrap();
    put(&mut log, 0, &[3]);
    put(&mut log, 0, &[4]);
    assert_eq!((log.flushed(), log.durable().unwrap()), (Offset(2), Offset(2)));

    for (keep, left) in [(0, 2), (2, 2), (3, 3), (4, 4), (9, 4)] {
        let (lost, _) = open(log.clone().power_loss(Offset(keep)).unwrap(), ONE_SEGMENT);
        assert_eq!(lost.leo(), Offset(left), "keep {keep}");
    }

    // A truncation is durable at once, so the tail cannot come back (bug B77).
    log.truncate_to(Offset(2)).unwrap();
    let (log, _) = open(log.power_loss(Offset(9)).unwrap(), ONE_SEGMENT);
    assert_eq!(values(&log, 0), [(0, 1), (0, 2)]);
}

/// If the log is truncated during a flush, the records that replace the truncated ones do not count
/// as flushed (rules D2, T6).
#[test]
fn a_background_flush_covers_only_earlier_records_that_were_not_truncated() {
    let (mut log, _) = open(MemDisk::new(), ONE_SEGMENT);
    put(&mut log, 0, &[1]);
    put(&mut log, 0, &[2]);
    let file = log.begin_flush().unwrap();
    put(&mut log, 0, &[3]);
    assert_eq!((log.flushed(), log.flushing()), (Offset(0), Some(Offset(2))));

    let mut untruncated = log.clone();
    assert_eq!((untruncated.end_flush(), untruncated.flushing()), (Offset(2), None));

    log.truncate_to(Offset(1)).unwrap();
    put(&mut log, 1, &[4]);
    assert_eq!((log.end_flush(), log.leo()), (Offset(1), Offset(2)));
    assert_eq!(log.end_flush(), Offset(1), "it has ended");

    log.begin_flush().unwrap();
    log.truncate_fully(Offset(7)).unwrap();
    assert_eq!((log.end_flush(), log.leo()), (Offset(7), Offset(7)));
    assert!(log.disk().len(&file).unwrap().is_none(), "and its file is gone");
}

/// A real directory is tested with fewer histories, because each is replayed from the beginning.
#[test]
fn every_three_step_history_matches_the_oracle_in_a_directory() {
    let ops = [Op::Lead(2), Op::Follow, Op::Truncate(1), Op::Restart(4), Op::Flush, Op::Crash];
    for number in 0..ops.len().pow(3) {
        // The three digits of `number` in base 6 choose the operations.
        let history: Vec<Op> =
            [1, 6, 36].map(|weight| ops[number / weight % ops.len()]).into_iter().collect();
        let (disk, _guard) = FsDisk::fresh();
        let (mut log, _) = open(disk, SMALL);
        let mut oracle = Oracle::default();

        for op in &history {
            if !apply(*op, &mut log, &mut oracle) {
                let (again, recovery) = open(log.into_disk(), SMALL);
                assert_eq!(recovery, Recovery::default(), "{history:?}");
                log = again;
            }
            check(&log, &oracle, &history);
        }

        let (log, recovery) = open(log.into_disk(), SMALL);
        assert_eq!(recovery, Recovery::default(), "{history:?}");
        check(&log, &oracle, &history);
    }
}

//! Tests how recovery, flushes and truncation change the log's offsets. Also checks every epoch
//! cache of up to four entries against an oracle that stores the epoch of each record.

use crate::replica::io::{LogShape, ReplicaEffect, RequestId};
use crate::replica::log_state::{CacheChange, EpochCache, LogState, MAX_OFFSET};
use crate::types::{Epoch, Offset};

/// A recovered log of epoch 0, with this checkpoint of the high watermark.
fn log(start: u64, leo: u64, hw: Option<u64>) -> LogState {
    let epochs = vec![(Epoch(0), Offset(start))];
    let shape = LogShape { start: Offset(start), leo: Offset(leo), epochs };
    LogState::restore(shape, hw.map(Offset))
}

#[test]
fn the_hw_checkpoint_is_clamped_to_the_log() {
    for (checkpoint, hw) in [(None, 2), (Some(0), 2), (Some(3), 3), (Some(5), 5), (Some(9), 5)] {
        assert_eq!(log(2, 5, checkpoint).hw, Offset(hw), "checkpoint {checkpoint:?} (D1)");
    }
}

#[test]
fn the_flushed_offset_never_exceeds_the_leo() {
    let mut log = log(2, 5, None);
    assert_eq!(log.flushed, Offset(2), "nothing is known after recovery");
    for (upto, flushed) in [(3, 3), (2, 3), (9, 5)] {
        log.flushed(Offset(upto));
        assert_eq!(log.flushed, Offset(flushed));
    }
    log.truncate(Offset(4), &mut vec![]);
    assert_eq!(log.flushed, Offset(4), "what comes there next is not flushed");
    log.truncate_fully(Offset(7), &mut vec![]);
    assert_eq!((log.start, log.leo, log.hw, log.flushed), {
        let offset = Offset(7);
        (offset, offset, offset, offset)
    });
}

#[test]
fn a_truncation_lowers_only_what_lies_above_it() {
    for (hw, to) in (2..=5).flat_map(|hw| (2..=6).map(move |to| (hw, to))) {
        let mut log = log(2, 5, Some(hw));
        let mut effects = vec![];
        log.truncate(Offset(to), &mut effects);
        assert_eq!((log.leo, log.hw), (Offset(to.min(5)), Offset(hw.min(to))));
        let truncated = effects.contains(&ReplicaEffect::Truncate { to: Offset(to) });
        assert_eq!(truncated, to < 5, "nothing to truncate at or above the LEO");
    }
}

#[test]
fn offsets_never_exceed_the_wire_maximum() {
    let mut log = log(0, MAX_OFFSET - 3, None);
    assert!(log.has_room_for(3) && !log.has_room_for(4) && !log.has_room_for(u32::MAX));
    let base = log.append(RequestId(1), 3, Epoch(0), &mut vec![]);
    assert_eq!((base, log.leo), (Offset(MAX_OFFSET - 3), Offset(MAX_OFFSET)));
    assert!(log.has_room_for(0) && !log.has_room_for(1));
}

/// A naive reference for the epoch cache. It stores the leader epoch of every record, and the
/// latest epoch if that epoch has no records yet.
#[derive(Clone, Debug)]
struct Oracle {
    /// The offset of the first record.
    first: u64,
    /// The leader epoch of each record.
    records: Vec<i32>,
    /// The latest epoch, if it has no records.
    begun: Option<i32>,
}

impl Oracle {
    fn of(entries: &[(Epoch, Offset)], leo: u64) -> Self {
        let first = entries.first().map_or(leo, |(_, start)| start.0);
        let covering = |offset: u64| {
            let (epoch, _) = entries.iter().rfind(|(_, start)| start.0 <= offset).unwrap();
            epoch.0
        };
        let begun = entries.last().filter(|(_, start)| start.0 == leo).map(|(epoch, _)| epoch.0);
        Self { first, records: (first..leo).map(covering).collect(), begun }
    }

    fn leo(&self) -> u64 {
        self.first + self.records.len() as u64
    }

    fn epochs(&self) -> Vec<i32> {
        let mut all: Vec<i32> = self.records.iter().copied().chain(self.begun).collect();
        all.dedup();
        all
    }

    fn entries(&self) -> Vec<(Epoch, Offset)> {
        let mut entries: Vec<(Epoch, Offset)> = Vec::new();
        let offsets = self.first..=self.leo();
        for (&epoch, offset) in self.records.iter().chain(&self.begun).zip(offsets) {
            if entries.last().is_none_or(|(last, _)| last.0 != epoch) {
                entries.push((Epoch(epoch), Offset(offset)));
            }
        }
        entries
    }

    /// Returns the largest epoch that is not above `requested`, and that epoch's end offset.
    fn floor(&self, requested: i32) -> Option<(i32, u64)> {
        let found = self.epochs().into_iter().filter(|&e| e <= requested).max()?;
        let above = self.records.iter().position(|&e| e > requested);
        Some((found, above.map_or(self.leo(), |offset| self.first + offset as u64)))
    }

    /// Returns the epoch and end offset that a peer should get when it asks about `requested`.
    fn for_peer(&self, requested: i32) -> Option<(i32, u64)> {
        let epochs = self.epochs();
        match (epochs.first(), epochs.last()) {
            _ if requested == -1 => None,
            (_, Some(&latest)) if requested == latest => Some((requested, self.leo())),
            (None, _) => None,
            (_, Some(&latest)) if requested > latest => None,
            (Some(&first), _) if requested < first => Some((requested, self.first)),
            _ => self.floor(requested),
        }
    }

    fn without_records_from(&self, end: u64) -> Self {
        let mut oracle = self.clone();
        if end <= self.leo() {
            oracle.records.truncate(end.saturating_sub(self.first) as usize);
            oracle.begun = None;
        }
        oracle
    }
}

/// Every set of `size` numbers below `of`, each in ascending order.
fn subsets(of: u32, size: u32) -> impl Iterator<Item = Vec<u32>> {
    let picked = move |mask: u32| (0..of).filter(|bit| mask >> bit & 1 == 1).collect();
    (0..1_u32 << of).filter(move |mask| mask.count_ones() == size).map(picked)
}

/// Calls `test` with every cache whose epochs and start offsets are in 0..6, and with every LEO up
/// to 6 that is valid for that cache. Returns the number of calls.
fn every_log(mut test: impl FnMut(&EpochCache, u64)) -> usize {
    let mut logs = 0;
    for size in 0..=4 {
        for epochs in subsets(6, size) {
            for starts in subsets(6, size) {
                let entry = |(&e, &s): (&u32, &u32)| (Epoch(e as i32), Offset(u64::from(s)));
                let entries: Vec<_> = epochs.iter().zip(&starts).map(entry).collect();
                let lowest = entries.last().map_or(0, |(_, start)| start.0);
                for leo in lowest..=6 {
                    test(&EpochCache::new(entries.clone()), leo);
                    logs += 1;
                }
            }
        }
    }
    logs
}

fn typed(found: Option<(i32, u64)>) -> Option<(Epoch, Offset)> {
    found.map(|(epoch, end)| (Epoch(epoch), Offset(end)))
}

#[test]
fn both_lookups_agree_with_the_records() {
    let logs = every_log(|cache, leo| {
        let oracle = Oracle::of(cache.entries(), leo);
        assert_eq!(cache.entries(), oracle.entries(), "the oracle describes another log");
        for requested in -1..=7 {
            let epoch = Epoch(requested);
            let offset = Offset(leo);
            let floor = cache.end_offset_for_epoch(epoch, offset);
            assert_eq!(
                floor,
                typed(oracle.floor(requested)),
                "floor of {requested} in {cache:?}, {leo}"
            );
            let for_peer = cache.end_offset_for_peer(epoch, offset);
            assert_eq!(
                for_peer,
                typed(oracle.for_peer(requested)),
                "end of {requested} in {cache:?}, {leo}"
            );
        }
    });
    assert!(logs > 1_500, "only {logs} logs");
}

#[test]
fn the_floor_and_peer_lookups_differ_only_at_the_edges() {
    every_log(|cache, leo| {
        let first = cache.entries().first();
        let latest = cache.latest();
        for requested in (-1..=7).map(Epoch) {
            let floor = cache.end_offset_for_epoch(requested, Offset(leo));
            let for_peer = cache.end_offset_for_peer(requested, Offset(leo));
            if latest.is_some_and(|latest| requested > latest) {
                // For an epoch above the cache's latest, the floor is the latest epoch, but a peer
                // gets "undefined".
                assert_eq!((floor.map(|(epoch, _)| epoch), for_peer), (latest, None));
            } else if let Some(&(_, start)) =
                first.filter(|(epoch, _)| requested >= Epoch(0) && requested < *epoch)
            {
                // For an epoch below the cache's first, there is no floor, but a peer gets back the
                // epoch that it requested.
                assert_eq!((floor, for_peer), (None, Some((requested, start))));
            } else {
                // In all other cases, including −1 and the empty cache, the two lookups agree.
                assert_eq!(floor, for_peer, "{requested} in {cache:?}, LEO {leo}");
            }
        }
    });
}

#[test]
fn epoch_lookup_examples() {
    let cache = |entries: &[(i32, u64)]| {
        EpochCache::new(entries.iter().map(|&(e, s)| (Epoch(e), Offset(s))).collect())
    };

    // The rows are the epoch found and its end offset, for the requested epochs 0, 1, 2 and so on.
    let by_floor = cache(&[(0, 0), (1, 5), (3, 6)]);
    let rows = [Some((0, 5)), Some((1, 6)), Some((1, 6)), Some((3, 6)), Some((3, 6))];
    for (requested, row) in (0..).zip(rows) {
        assert_eq!(by_floor.end_offset_for_epoch(Epoch(requested), Offset(6)), typed(row));
    }
    assert_eq!(by_floor.end_offset_for_epoch(Epoch(-1), Offset(6)), None);

    // These rows begin at epoch 1, which is below the first entry.
    let for_peer = cache(&[(2, 0), (4, 6), (7, 10)]);
    let rows = [(1, 0), (2, 6), (2, 6), (4, 10), (4, 10), (4, 10), (7, 12)];
    for (requested, row) in (1..).zip(rows) {
        assert_eq!(for_peer.end_offset_for_peer(Epoch(requested), Offset(12)), typed(Some(row)));
    }
    assert_eq!(for_peer.end_offset_for_peer(Epoch(8), Offset(12)), None);
    assert_eq!(for_peer.end_offset_for_peer(Epoch(-1), Offset(12)), None);

    let late = cache(&[(5, 10)]);
    assert_eq!(late.end_offset_for_peer(Epoch(4), Offset(10)), typed(Some((4, 10))));
}

#[test]
fn an_offset_has_the_epoch_of_its_record() {
    every_log(|cache, leo| {
        let oracle = Oracle::of(cache.entries(), leo);
        for offset in 0..leo {
            let record = offset.checked_sub(oracle.first).map(|nth| oracle.records[nth as usize]);
            assert_eq!(cache.epoch_for_offset(Offset(offset)), record.map(Epoch));
        }
    });
}

#[test]
fn truncation_leaves_the_epochs_of_what_remains() {
    every_log(|cache, leo| {
        let oracle = Oracle::of(cache.entries(), leo);

        // Truncation removes a suffix.
        for offset in 0..=7 {
            let mut truncated = cache.clone();
            let change = truncated.truncate_from_end(Offset(offset));
            assert_eq!(
                truncated.entries(),
                oracle.without_records_from(offset).entries(),
                "{cache:?} to {offset}"
            );
            assert_eq!(change == CacheChange::Changed, truncated != *cache);
        }

        // Deletion removes a prefix.
        for offset in 0..=leo {
            let mut truncated = cache.clone();
            let change = truncated.truncate_from_start(Offset(offset));
            let mut kept = oracle.clone();
            if offset > oracle.first {
                kept.records.drain(..(offset - oracle.first) as usize);
                kept.first = offset;
                // An empty log still knows its newest epoch.
                kept.begun =
                    kept.begun.or(oracle.epochs().last().copied().filter(|_| offset == leo));
            }
            assert_eq!(truncated.entries(), kept.entries(), "{cache:?} from {offset}");
            assert_eq!(change == CacheChange::Changed, truncated != *cache);
        }
    });
}

#[test]
fn assigning_an_epoch_removes_conflicting_entries() {
    every_log(|cache, leo| {
        for (epoch, offset) in
            (0..=7).flat_map(|e| (0..=leo).map(move |offset| (Epoch(e), Offset(offset))))
        {
            let mut assigned = cache.clone();
            let change = assigned.assign(epoch, offset);

            // The latest epoch is left alone. Any other one replaces each entry that is not below
            // it in both epoch and offset.
            let known = cache
                .entries()
                .last()
                .is_some_and(|&(last, start)| last == epoch && start <= offset);
            let older = |&&(other, start): &&(Epoch, Offset)| other < epoch && start < offset;
            let mut oracle: Vec<_> = cache.entries().iter().filter(older).copied().collect();
            oracle.push((epoch, offset));
            let expected = if known { cache.entries().to_vec() } else { oracle };
            assert_eq!(assigned.entries(), expected, "({epoch}, {offset}) into {cache:?}");
            assert!(assigned.is_ordered());
            assert_eq!(change == CacheChange::Changed, !known);
        }
    });
}

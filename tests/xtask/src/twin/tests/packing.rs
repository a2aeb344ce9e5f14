//! Packing round-trips and is injective on all reachable states.

use std::collections::BTreeSet;

use super::pack::{Bits, Reader, Writer};
use super::*;

/// Adjacent fields of every width, at every position in a word.
#[test]
fn bits_are_read_as_they_were_written() {
    for (one, other) in (0..=64).flat_map(|one| (0..=64).map(move |other| (one, other))) {
        // Two fields take every width. The others move them across the boundaries of words.
        let widths = [one, 3, other, 3, 64, 3];
        // Each field holds the low bits of one irregular pattern.
        let number = |width: u32| 0xa5c3_96e1_78d2_b40f & u64::MAX.unbounded_shr(64 - width);
        let mut words = Vec::new();
        let mut writer = Writer::new(&mut words);
        for width in widths {
            let mut bits = Bits::default();
            bits.put(number(width), width);
            writer.put(bits);
        }
        writer.finish();
        assert_eq!(words.len(), pack::words(widths.iter().sum()));

        let mut reader = Reader::new(&words);
        for width in widths {
            let mut bits = reader.take(width);
            // `Bits::take` cannot take all 64 bits at once, so read the field in two halves.
            let half = width / 2;
            let read = bits.take(half) | bits.take(width - half) << half;
            assert_eq!(read, number(width), "{width} of {widths:?}");
        }
    }
}

/// Every module at small sizes, and the newest one at larger sizes and without each of its guards.
fn twins() -> Vec<Twin> {
    let small = [(2, 1, 1, 0), (2, 1, 3, 1), (2, 2, 2, 1), (2, 2, 2, 2), (3, 1, 1, 1)];
    let of_all = MODULES.iter().flat_map(|module| small.map(|size| twin(module.name, size, None)));
    let large = [(2, 3, 3, 2), (2, 2, 2, 3), (3, 2, 2, 1), (4, 1, 1, 0)];
    let of_newest = large.map(|size| twin("kip320", size, None));
    let guards = Module::by_name("kip320").expect("a module").guards;
    let unguarded = guards.iter().map(|guard| twin("kip320", (2, 2, 2, 2), Some(*guard)));
    of_all.chain(of_newest).chain(unguarded).collect()
}

#[test]
fn every_state_is_unpacked_as_it_was_packed() {
    for twin in twins() {
        let mut seen = BTreeSet::new();
        let states = reachable(&twin);
        for state in &states {
            let mut words = Vec::new();
            twin.pack(state, &mut words);
            assert_eq!(words.len(), twin.words());
            assert_eq!(twin.unpack(&words), *state, "{words:x?}");
            seen.insert(words);
        }
        assert_eq!(seen.len(), states.len(), "{twin:?}");
    }
}

/// Packs states with the largest values that fit, because no search reaches such states.
#[test]
fn the_largest_constants_fit() {
    const REPLICAS: u8 = State::MAX_REPLICAS;
    const LOG_SIZE: u8 = Log::CAPACITY;
    const RECORDS: u8 = Log::MAX_RECORDS;
    const EPOCHS: u8 = Requests::CAPACITY;

    let twin = twin("kip320", (REPLICAS, LOG_SIZE, RECORDS, EPOCHS - 1), None);
    assert_eq!(twin.constants.check(), Ok(()));
    let mut state = twin.initial();

    // Use up every leader epoch, with the replicas leading in turn. Each leader applies its
    // request, and has the highest possible high watermark.
    let everyone = Set::first(REPLICAS);
    for (epoch, id) in (0..EPOCHS).zip((0..REPLICAS).cycle()) {
        state.requests.push(LeaderAndIsr { leader: Some(id), isr: everyone.without(id) });
        state.quorum = LeaderAndIsr { leader: Some(id), isr: everyone };
        let request = state.requests.of(epoch).expect("just pushed");
        state = state.with(id, |replica| {
            replica.hw = LOG_SIZE;
            replica.apply(epoch, request);
        });
    }

    // Fill every log with the records that have the highest ids, one from each epoch.
    let first_record = RECORDS - LOG_SIZE;
    for id in 0..REPLICAS {
        for offset in 0..LOG_SIZE {
            let record = Record { id: first_record + offset, epoch: offset };
            state = state.with(id, |replica| replica.log.push(record));
        }
    }
    state.next_record = RECORDS;

    // Packing must append to the words that are there, so begin with an arbitrary one.
    let mut words = vec![7];
    twin.pack(&state, &mut words);
    assert_eq!(words.len(), 1 + twin.words());
    assert_eq!(twin.unpack(&words[1..]), state);
}

#[test]
fn states_take_few_words() {
    assert_eq!(twin("kip320", (3, 2, 2, 2), None).words(), 2);
    assert_eq!(twin("kip320", (3, 3, 3, 3), None).words(), 3);
    assert_eq!(twin("kip320", (5, 8, 15, 7), None).words(), 11);
}

#[test]
fn constants_that_do_not_fit_are_named_with_their_range() {
    let check = |size| constants(size).check().map_err(|error| error.to_string());
    assert_eq!(check((1, 1, 1, 0)), Ok(()));
    for (size, error) in [
        ((0, 1, 1, 0), "--replicas must be 1 to 5, not 0"),
        ((6, 9, 1, 0), "--replicas must be 1 to 5, not 6"),
        ((5, 0, 1, 0), "--log-size must be 1 to 8, not 0"),
        ((5, 9, 1, 0), "--log-size must be 1 to 8, not 9"),
        ((5, 8, 0, 0), "--max-records must be 1 to 15, not 0"),
        ((5, 8, 16, 0), "--max-records must be 1 to 15, not 16"),
        ((5, 8, 15, 8), "--max-leader-epoch must be 0 to 7, not 8"),
    ] {
        assert_eq!(check(size), Err(error.to_string()));
    }
}

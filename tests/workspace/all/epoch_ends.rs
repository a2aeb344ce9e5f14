//! Where an epoch ends, as a leader of the model and one of the code tell it.
//!
//! A follower of `klog` never asks for it alone, so no trace shows the answer of the real code.

use klog::replica::epochs::EpochCache;
use klog::types::{Epoch, Offset};
use klog_model::rules::Rules;
use klog_trace::EpochStart;

const MOST: u8 = 4;

/// Every cache with epochs and offsets below [`MOST`], both strictly increasing.
fn caches() -> Vec<Vec<EpochStart>> {
    let mut caches = vec![Vec::new()];
    let entries = (0..MOST).flat_map(|epoch| (0..MOST).map(move |offset| (epoch, offset)));
    for (epoch, offset) in entries {
        let fits = |cache: &&Vec<EpochStart>| {
            cache.last().is_none_or(|last| last.epoch < epoch && last.offset < offset)
        };
        let longer = |cache: &Vec<EpochStart>| [&cache[..], &[(epoch, offset).into()]].concat();
        let more: Vec<_> = caches.iter().filter(fits).map(longer).collect();
        caches.extend(more);
    }
    caches
}

#[test]
fn code_and_model_tell_the_same_end_of_every_epoch() {
    let (mut told, mut unknown) = (0, 0);
    for cache in caches() {
        let entries = cache.iter().map(|e| (Epoch(e.epoch.into()), Offset(e.offset.into())));
        let real = EpochCache::new(entries.collect());
        let first = cache.last().map_or(0, |newest| newest.offset);
        for (leo, asked) in (first..=MOST).flat_map(|leo| (0..=MOST).map(move |e| (leo, e))) {
            let model = (Rules::correct().epoch_end)(&cache, leo, asked);
            let model = model.map(|e| (Epoch(e.epoch.into()), Offset(e.offset.into())));
            let code = real.answer_end_offset(Epoch(asked.into()), Offset(leo.into()));
            assert_eq!(model, code, "epoch {asked} of {cache:?}, which ends at {leo}");
            told += u32::from(code.is_some());
            unknown += u32::from(code.is_none());
        }
    }
    assert!(told > 500 && unknown > 200, "{told} {unknown}");
}

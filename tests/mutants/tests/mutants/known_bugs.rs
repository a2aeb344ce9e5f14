//! A mutant behaves like the model with the same fault: it follows that model's trace to its end,
//! and violates the same property.

use klog::storage::disk::MemDisk;
use klog_conform::replay::follow;
use klog_mutants::{NAMES, UNWATCHED, enable};
use klog_support::{committed, is_conform};
use klog_trace::Trace;
use klog_trace::progress::Progress;

use crate::{catch_panic, reasons, reserve_switches};

fn reproduce(trace: &Trace) -> Result<(), String> {
    let faults = trace.header.faults.iter().map(String::as_str);
    let mutants: Vec<_> = faults.filter(|name| NAMES.contains(name)).chain([UNWATCHED]).collect();

    // A trace starts from a correct partition, so the mutants begin once the cluster is set up.
    let followed = catch_panic(|| follow::<MemDisk>(trace, || enable(&mutants)));
    enable(&[]);
    let followed = followed?.map_err(|failure| failure.headline())?;

    // The steps of a trace do not show a stall.
    let property = &trace.header.property;
    let is_stall = Progress::by_id(property).is_some();
    let is_violated = followed.broken.iter().any(|(id, _)| id == property);
    if is_stall || is_violated { Ok(()) } else { Err(format!("{property} holds")) }
}

#[test]
fn known_bugs_do_the_harm_that_their_traces_show() {
    let _switches = reserve_switches();
    let mut losses = 0;
    let mut unexpected = Vec::new();
    // A trace of the core set may end where the code diverges, before the harm.
    let shows_harm = |trace: &Trace| !is_conform(trace) && trace.header.verdict != "holds";
    for named in committed().iter().filter(|named| shows_harm(&named.trace)) {
        let reproduced = reproduce(&named.trace);
        let is_expected = reasons::of_trace(&named.name).is_none();
        if reproduced.is_ok() != is_expected {
            unexpected.push(format!("{}: {reproduced:?}", named.name));
        }
        losses += usize::from(is_expected && named.trace.header.property == "committed-survives");
    }
    assert!(unexpected.is_empty() && losses > 0, "{unexpected:#?}");
}

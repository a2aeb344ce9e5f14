//! An idempotent producer that retries, in the model and on the real code.

use klog_conform::log_validation::bounds;
use klog_conform::rng::XorShift;
use klog_model::protocol::Protocol;
use klog_model::system::System;
use klog_trace::Acks;
use klog_trace::trace::{Bounds, Elr};

use crate::reassignment::{every_edge_agrees, replayed, walk};
use crate::support::run;

/// With more batches than a leader remembers.
#[test]
#[ignore = "slow"]
fn beside_every_other_failure_the_properties_hold_and_the_code_agrees() {
    let (mut rng, mut longest) = (XorShift(0x9e37_79b9_7f4a_7c15), 0);
    for usual in bounds::all() {
        let power_losses = u8::from(usual.elr == Elr::On);
        let (acks, usual) = (vec![Acks::All], usual.clone());
        let bounds = Bounds { sends: 200, records: 7, deletions: 0, acks, power_losses, ..usual };
        let system = System::new(Protocol::klog(), bounds);
        for _ in 0..15 {
            let trace = replayed(&system, &walk(&system, &mut rng).0);
            let logs = trace.steps.iter().flat_map(|step| step.brokers.values());
            longest = logs.map(|it| it.log.len()).fold(longest, usize::max);
        }
    }
    assert_eq!(longest, 7);
}

#[test]
#[ignore = "slow"]
fn every_edge_with_retries_agrees() {
    every_edge_agrees(&["retry", "retry-power"]);
}

#[test]
fn bounds_that_cannot_be_run_are_refused() {
    let ran = run("check", &["run", "--scenario", "deletion", "--sends", "3"]);
    assert!(ran.code != Some(0) && ran.err.contains("use --sends 0"), "{}", ran.err);
    assert!(bounds::change(&bounds::usual(), "sends=1").is_err());
}

//! Replaces one of klog's rules with a custom one, and prints the shortest path to data loss.
//!
//! Run it with `cargo run --example own_rule`; docs/extending.md explains the output.

use std::sync::Arc;

use klog_model::rules::isr::{Join, joins};
use klog_model::rules::{BrokerFacts, Rules};
use klog_model::{Acks, Bounds, Protocol};
use klog_search::report::{Job, Report, run};
use klog_search::{Files, Limits, text};

/// The rule: a follower that lacks one committed record is close enough to join the ISR.
fn joins_within_one(join: Join, _: BrokerFacts) -> bool {
    joins(Join { hw: join.hw.saturating_sub(1), ..join })
}

/// The scenario: two brokers and one record; a follower may lag once, the leadership may move once.
fn bounds() -> Bounds {
    Bounds { records: 1, acks: vec![Acks::All], lag_checks: 1, moves: 1, ..Bounds::NOTHING }
}

/// Checks the scenario under a protocol, and prints the result.
fn search(protocol: Protocol, limits: &Limits) -> Report {
    let job = Job::new("one-laggard", protocol, bounds());
    let report =
        run(&job, limits, &Files::default()).expect("a search without files always starts");
    println!("{} under {}", report.scenario, text::protocol(&report));
    println!("  {}", text::findings(&report));
    println!("  {}: {} states", text::verdict(&report), text::thousands(report.unique));
    report
}

fn main() {
    let replace = |rules: &mut Rules| rules.joins = Arc::new(joins_within_one);
    let own = || Protocol::klog().with_own("joins-within-one", replace);

    // Search with the correct rules, then with the custom rule but at most 50 states, and then with
    // the custom rule and no such limit.
    let everything = Limits::default();
    search(Protocol::plain(), &everything);
    search(own(), &Limits { states: Some(50), ..everything.clone() });
    let report = search(own(), &everything);

    // A row of the report is one property, and `told` has the path that violates it.
    let lost = report.violated().find(|row| row.id == "committed-survives");
    let path = lost.and_then(|row| row.told.as_ref()).expect("the rule loses a record");
    print!("\nThe shortest path that loses a committed record:\n\n{}", text::path(path));
}

//! The example of a rule of one's own: what docs/your-own-rule.md shows is what it is and prints.

use std::fs;
use std::sync::Arc;

use klog_model::protocol::Protocol;
use klog_model::record::{Purpose, record};
use klog_model::rules::isr::{Join, joins};
use klog_model::search::{Goal, Limits, search};
use klog_model::system::System;
use klog_trace::Acks;
use klog_trace::property::Property;
use klog_trace::trace::Bounds;

use crate::support::run;

#[test]
fn the_example_of_a_rule_finds_its_loss() {
    let ran = run("own_rule", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""));
    assert!(ran.out.contains("committed-survives is violated"), "{}", ran.out);
}

#[test]
fn the_real_code_parts_from_a_rule_of_ones_own_where_its_trace_says() {
    let protocol = Protocol::klog().with_own("joins-within-one", |r| {
        r.joins = |join| joins(Join { hw: join.hw.saturating_sub(1), ..join });
    });
    let one = Bounds { records: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
    let bounds = Bounds { lag_checks: 1, moves: 1, ..one };
    let system = Arc::new(System::new(protocol, bounds));
    let goal = Goal::Violate(Property::CommittedSurvives);
    let found = search(&system, Some(goal), &Limits::default());
    let path = found.path(goal).expect("it loses a record");
    let (scenario, property, verdict) = ("one-laggard", "committed-survives", "violated");
    let trace = record(&system, path, &Purpose { scenario, property, verdict });

    let folder = tempfile::tempdir().expect("a temporary folder");
    fs::write(folder.path().join("own.jsonl"), trace.to_text()).expect("a file");
    let ran = run("conform", &["replay", folder.path().to_str().expect("UTF-8")]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(0), ""), "{}", ran.out);
    assert_eq!(ran.out.matches("parts as predicted").count(), 2, "{}", ran.out);
}

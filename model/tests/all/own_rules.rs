//! A user's own rules are searched and recorded like the built-in ones.

use std::sync::Arc;

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_model::rules::isr::{Join, joins};
use klog_model::rules::{BrokerFacts, Rules};
use klog_search::record::{Purpose, record};
use klog_search::report::{Job, run};
use klog_search::system::System;
use klog_search::{Files, Goal, Limits, scenario, text};
use klog_trace::property::Property::CommittedSurvives;
use klog_trace::trace::Expect;
use klog_verify::suite;

/// A follower joins at any offset, as under the fault `join-isr-by-lag-time-only`.
fn join_anywhere(protocol: Protocol) -> Protocol {
    protocol.with_own("join-anywhere", |rules| {
        rules.joins = Arc::new(|join, _| joins(Join { hw: 0, epoch_start: 0, ..join }));
    })
}

/// A search of the scenario `isr-race` for the loss of a committed record, and for nothing else.
fn job(protocol: Protocol) -> Job {
    let bounds = scenario::by_name("isr-race").expect("a scenario").bounds;
    let expected = suite::expectation("isr-race", &protocol, &bounds);
    let only = Some(Goal::Violate(CommittedSurvives).row().0);
    Job::new("isr-race", protocol, bounds).only(only).symmetry(false).expected(expected)
}

#[test]
fn custom_rules_are_searched_and_recorded_under_their_own_name() {
    // With a rule of its own, a protocol is another one, for which the suite expects no result.
    let own = job(join_anywhere(Protocol::plain()));
    assert!(!own.protocol.is_correct() && own.expected.is_none());
    assert!(job(Protocol::plain()).expected.is_some(), "the same bounds under klog have one");
    assert_ne!(own.identity(), job(Protocol::plain()).identity());

    // The search finds the same counterexample as with the equivalent built-in fault.
    let report = run(&own, &Limits::default(), &Files::default()).expect("it starts");
    assert_eq!(text::protocol(&report), "plain-isr+own:join-anywhere");
    let fault = job(Protocol::klog_with(&[Fault::JoinByLagTimeOnly]));
    let by_fault = run(&fault, &Limits::default(), &Files::default()).expect("it starts");
    assert_eq!(report.properties[0].told, by_fault.properties[0].told);

    // The trace names the rule, and predicts that the real code behaves differently.
    let path = report.properties[0].path.as_ref().expect("a path");
    let system = System::new(own.protocol, own.bounds);
    let purpose =
        Purpose { scenario: "isr-race", property: "committed-survives", verdict: "violated" };
    let trace = record(&system, path, &purpose);
    assert_eq!(trace.header.faults, ["own:join-anywhere"]);
    assert!(matches!(trace.header.expect, Expect::Diverge(_)));
    klog_trace::check_header(&trace).expect("the header is true");
}

#[test]
fn custom_rules_are_applied_and_listed_after_the_faults() {
    let version = join_anywhere(Protocol::by_name("kafka-4.x").expect("a protocol version"));
    let names = version.fault_names();
    assert_eq!(names.last().map(String::as_str), Some("own:join-anywhere"));
    assert_eq!(names.len(), version.faults.len() + 1);

    let job = job(version);
    let limits = Limits { states: Some(10), ..Limits::default() };
    let report = run(&job, &limits, &Files::default()).expect("it starts");
    assert_eq!(text::protocol(&report), "kafka-4.x+own:join-anywhere");

    // A custom rule replaces a fault's. This fault lets the high watermark move below the min ISR.
    let hw_moves_below_min_isr = |protocol: &Protocol| {
        let isr_size = 0;
        let maximal_isr_size = 0;
        let min_isr = 1;
        protocol.rules().hw_may_move(isr_size, maximal_isr_size, min_isr, BrokerFacts::default())
    };
    let faulty = Protocol::klog_with(&[Fault::HwUnderMinIsr]);
    assert!(hw_moves_below_min_isr(&faulty));
    let repaired = faulty.with_own("repaired", |rules| {
        rules.hw_may_move = Rules::correct().hw_may_move;
    });
    assert!(!hw_moves_below_min_isr(&repaired));
}

#[test]
#[should_panic(expected = "use a-z, 0-9 and -")]
fn an_invalid_name_is_rejected() {
    let _ = Protocol::klog().with_own("two; names", |_| ());
}

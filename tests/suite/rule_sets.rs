//! A protocol holds its rule set. A name is only a label, and each spelling gives the same rules.

use klog_model::fault::Fault;
use klog_model::{FORMER_RULES, FULL_KLOG, KLOG, LADDER, PLAIN, Protocol};
use klog_search::job::{Job, search};
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_search::{Files, Limits, scenario};
use klog_support::{exit, run};
use klog_trace::bounds::{Bounds, Elr};
use klog_trace::{Acks, Action};
use klog_verify::names::{self, trace_protocol_spec};
use klog_verify::protocol_file::SHIPPED;

/// Every action that the safeguards add can happen here.
/// Runs `check`, which must refuse these arguments. Returns its one line.
fn refused(arguments: &[&str]) -> String {
    let ran = run("check", arguments);
    assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
    ran.err
}

fn outage() -> Bounds {
    Bounds { min_isr: 2, records: 1, acks: vec![Acks::All], power_losses: 2, ..Bounds::NOTHING }
}

/// The states of a search, and the steps of each kind.
fn counts(protocol: Protocol, scope: impl Into<Scope>) -> (u64, Vec<u64>) {
    // Some releases have infinitely many states.
    let limits = Limits { depth: Some(16), ..Limits::default() };
    let job = Job::new("", protocol, scope);
    let found = search(&job, &limits, &Files::default(), false).unwrap().found;
    (found.figures.unique, found.figures.actions)
}

#[test]
#[ignore = "slow"]
fn a_renamed_protocol_has_the_same_counts() {
    let versions = LADDER.iter().map(|(name, ..)| *name);
    let names = versions.chain(SHIPPED.iter().map(|(name, _)| *name));
    let built_in = names.chain([PLAIN, FULL_KLOG]).map(|name| names::protocol(name).unwrap());
    let others = [Protocol::former_klog(), Protocol::klog_with(FORMER_RULES)];

    for protocol in built_in.chain(others) {
        let expected = counts(protocol.clone(), outage());
        for label in ["mine", KLOG, PLAIN, "kafka-4.x"] {
            let renamed = protocol.clone().named(label);
            assert_eq!(renamed.rule_set(), protocol.rule_set());
            assert_eq!(counts(renamed, outage()), expected, "{} as {label}", protocol.name);
        }
    }
    assert_ne!(counts(Protocol::klog(), outage()), counts(Protocol::plain(), outage()));
}

#[test]
fn a_renamed_klog_keeps_its_safeguards_in_a_whole_scenario() {
    let states = |protocol| {
        let job = Job::new("elr", protocol, scenario::by_name("elr").unwrap().scope());
        let found = search(&job, &Limits::default(), &Files::default(), false).unwrap().found;
        found.figures.unique
    };
    assert_eq!(states(Protocol::klog().named("mine")), 85_479);
    assert_eq!(states(Protocol::plain().named(KLOG)), 23_557);
}

#[test]
fn a_change_to_full_klog_is_one_with_a_budget_of_no_wrong_disks() {
    let fault = [Fault::TruncateToHw];
    let full = counts(Protocol::full_klog().with_faults(&fault), outage());
    let budget = Scope::from(outage()).with_wrong_disks(Some(0));

    assert_eq!(full, counts(Protocol::klog_with(&fault), budget));
    assert_ne!(full, counts(Protocol::klog_with(&fault), outage()));
}

#[test]
fn the_safeguards_of_klog_need_the_elr_unless_a_budget_asks_for_them() {
    let bounds = Bounds { elr: Elr::Off, ..outage() };
    let plain = counts(Protocol::plain(), bounds.clone());
    assert_eq!(counts(Protocol::klog(), bounds.clone()), plain);
    assert_eq!(counts(Protocol::full_klog(), bounds.clone()), plain);

    let budget = Scope::from(bounds).with_wrong_disks(Some(0));
    assert!(System::new(Protocol::klog(), budget).rule_set().has_safeguards());
}

#[test]
fn no_command_checks_safeguards_without_the_elr() {
    for command in [
        "run --elr off --wrong-disks 1",
        "run --elr off --forced-elections 1 --failures 1",
        "run --elr off --kept-starts 1 --engine walks",
        "run --elr off --wrong-disks 0 --fault truncate-to-hw",
        "run --scenario no-elr --wrong-disks 1",
        "run --scenario wrong-disk --elr off",
        "find false --scenario wrong-disk --elr off",
    ] {
        let refusal = refused(&command.split(' ').collect::<Vec<_>>());
        assert!(refusal.contains("need the ELR; use --elr on"), "{command}: {refusal}");
    }
}

#[test]
fn a_trace_that_claims_safeguards_without_the_elr_is_refused() {
    let system = System::new(Protocol::klog(), Bounds { elr: Elr::Off, ..outage() });
    let purpose = Purpose { scenario: "elr", property: "committed-survives", verdict: "holds" };
    let mut trace = record(&system, &[Action::Produce { broker: 1, acks: Acks::All }], &purpose);
    assert!(klog_conform::replay(&trace).is_ok());

    trace.header.rules.as_mut().unwrap().safeguards = true;
    trace.header.fingerprint = trace.fingerprint();
    let refusal = klog_conform::replay(&trace).unwrap_err().to_string();
    assert!(refusal.contains("no safeguards without the ELR"), "{refusal}");
}

#[test]
fn a_header_decodes_to_the_rules_that_were_in_force() {
    let fault = [Fault::TruncateToHw];
    for (protocol, spelled) in [
        (Protocol::klog(), Some("klog")),
        (Protocol::full_klog(), Some("klog")),
        (Protocol::plain(), Some("plain-isr")),
        (Protocol::klog_with(&fault), Some("plain-isr+truncate-to-hw")),
        (Protocol::full_klog().with_faults(&fault), Some("full-klog+truncate-to-hw")),
        (Protocol::klog().named("mine"), None),
        (Protocol::plain().named("mine"), None),
    ] {
        let system = System::new(protocol, outage());
        let purpose = Purpose { scenario: "elr", property: "committed-survives", verdict: "holds" };
        let trace = record(&system, &[Action::Produce { broker: 1, acks: Acks::All }], &purpose);

        assert_eq!(trace.header.rule_set(), system.rule_set(), "{spelled:?}");
        assert_eq!(Protocol::of_trace(&trace).unwrap().rule_set(), system.rule_set());
        assert_eq!(trace_protocol_spec(&trace).ok().as_deref(), spelled);
    }
}

#[test]
fn a_loss_under_full_klog_is_recorded_and_replayed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    let flags = "run --protocol full-klog --fault acknowledge-on-append --scenario one-crash \
                 --property committed-survives -v --record";
    let ran = run("check", &flags.split(' ').chain([folder]).collect::<Vec<_>>());
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}{}", ran.out, ran.err);
    assert!(ran.out.contains("explore --scenario one-crash --protocol full-klog"), "{}", ran.out);

    let replayed = run("conform", &["replay", folder]);
    assert_eq!(replayed.code, Some(exit::OK), "{}{}", replayed.out, replayed.err);
    assert!(!replayed.out.contains(PLAIN), "{}", replayed.out);
}

#[test]
fn a_tool_that_would_drop_the_safeguards_refuses_a_change_to_full_klog() {
    let protocol = "--protocol=full-klog+truncate-to-hw";
    for command in ["prove", "drill"] {
        assert!(refused(&[command, protocol]).contains("no change to full-klog"), "{command}");
    }
    let ran = run("conform", &["replay", "--exec=true", protocol]);
    assert!(
        ran.code == Some(exit::BAD_INPUT) && ran.err.contains("no change to full-klog"),
        "{}",
        ran.err
    );
}

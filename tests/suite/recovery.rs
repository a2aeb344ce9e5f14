//! Tests the election that compares the replicas' logs, so that one surviving copy is enough to
//! keep a record. The tests cover the election's faults, its edge cases, and traces recorded under
//! earlier rules.
//!
//! In these tests a log is a list with the leader epoch at each offset.

use std::collections::BTreeSet;

use klog::controller::{Controller, ControllerInput, Elr, RecoveryInput};
use klog::types::BrokerId;
use klog_harness::kafka::driver::Run;
use klog_harness::kafka::findings::{Finding, findings};
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_model::rules::recovery::{Holding, Standing, elects};
use klog_search::record::split_enabled;
use klog_search::system::System;
use klog_support::{exit, read, run, sized, unwrapped};
use klog_trace::bounds::Bounds;
use klog_trace::property::Kind;
use klog_trace::property::Property::{self, OneCopySuffices};
use klog_trace::{Acks, Action, ClusterView, Step, Trace};
use klog_verify::suite::{SuiteRun, suite};
use serde_json::{Value, json};

use crate::reassignment::walked_in_each;

fn trace(name: &str) -> Trace {
    Trace::parse(&read(name)).expect(name)
}

#[test]
fn the_suite_has_every_fault_of_recovery() {
    let faults = Fault::ALL.iter().filter(|fault| fault.is_of_recovery());
    assert_eq!(faults.clone().count(), 8);

    let jobs: Vec<_> = suite().iter().map(SuiteRun::job).collect();
    for fault in faults {
        assert!(jobs.iter().any(|job| job.protocol.faults == [*fault]), "{fault:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_fault_of_recovery_is_blamed() {
    let result = run("check", &["run", "--fault", "elect-longest-log"]);
    assert!(
        result.code == Some(exit::VIOLATION)
            && unwrapped(&result.out).contains("the fault elect-longest-log"),
        "{}",
        result.out
    );
}

#[test]
fn kafka_is_held_to_the_claim_only_on_request() {
    let kafka = ["run", "--protocol", "kafka", "--scenario", "last-replica", "--format", "json"];
    let row = format!("\"id\": \"{}\"", OneCopySuffices.id());
    assert!(!run("check", &kafka).out.contains(&row));

    let on_request = [&kafka[..], &["--property", OneCopySuffices.id()]].concat();
    let asked = run("check", &on_request);
    assert!(asked.code == Some(exit::VIOLATION) && asked.out.contains(&row), "{}", asked.out);
}

/// Release `0f2bed2` wrote these, with the election by logs as a tick of node 0.
#[test]
fn traces_of_format_2_keep_their_meaning_and_their_bytes() {
    for name in ["elect-longest-log", "elect-longest-log-corrected"] {
        let file = format!("tests/released/0f2bed2/traces/{name}.jsonl");
        let former = trace(&file);
        assert_eq!((former.header.version, former.to_text()), (2, read(&file)));
        assert!(former.steps.iter().any(|step| step.action == Action::ElectByLogs));
        assert_eq!(findings(&former, &Run::of(&former)).get(&Finding::Stalled), None);

        let result = run("conform", &["replay", &file]);
        assert_eq!(result.code, Some(exit::OK), "{name}: {}{}", result.out, result.err);
    }
}

#[test]
fn a_replay_compares_the_last_known_elr() {
    let mut changed = trace("traces/conform/elect-longest-log-corrected.jsonl");
    let mut controllers = changed.steps.iter_mut().filter_map(|step| step.controller.as_mut());
    let known = controllers.find(|controller| controller.last_known_elr.len() == 1);
    let known = &mut known.expect("a last known ELR").last_known_elr;
    // This exchanges broker 1 for broker 2, or the reverse.
    known[0] = 3 - known[0];
    changed.header.fingerprint = changed.fingerprint();

    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("changed.jsonl");
    std::fs::write(&file, changed.to_text()).expect("a file");
    let result = run("conform", &["replay", file.to_str().expect("UTF-8")]);
    assert_eq!(result.code, Some(exit::NONCONFORMING), "{}{}", result.out, result.err);
    let said = result.out + &result.err;
    assert!(said.contains("last_known_elr"), "{said}");
}

#[test]
fn no_rule_can_tell_which_of_two_diverged_logs_outside_the_isr_is_committed() {
    let [one, other] = ["older", "newer"].map(|which| {
        let trace = trace(&format!("traces/conform/undecidable-{which}-committed.jsonl"));
        let start = ClusterView::at(&trace.start, trace.header.bounds.policy());
        trace.steps.iter().fold(start, |view, step| view.after(step))
    });

    assert_eq!((&one.brokers, &one.controller), (&other.brokers, &other.controller));
    assert_eq!(one.controller.image.leader, None);
    assert_eq!(
        [one, other].map(|view| view.ghost.surviving().collect::<Vec<_>>()),
        [[(0, 1)], [(0, 2)]]
    );
}

#[test]
#[ignore = "slow"]
fn the_stale_truncation_is_the_only_violation_and_is_reported_by_name() {
    let command = "check run --scenario stale-truncation --protocol plain-isr";
    assert!(read("docs/recovery.md").contains(command));
    let search: Vec<_> = command.split(' ').skip(1).collect();
    let result = run("check", &[&search[..], &["--verbose"]].concat());
    let out = unwrapped(&result.out);
    assert_eq!(result.code, Some(exit::VIOLATION), "{out}");
    assert!(out.contains("VIOLATED no-stale-truncation in 14 steps"), "{out}");
    assert!(out.contains("exhausted: ") && !out.contains("Also violated"), "{out}");

    let alone = [&search[..], &["--property", OneCopySuffices.id()]].concat();
    assert!(run("check", &alone).out.contains("VIOLATED one-copy-suffices in 14 steps"));

    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().to_str().unwrap();
    run(
        "check",
        &[&search[..], &["--property", "no-stale-truncation", "--record", folder]].concat(),
    );
    let replay = run("conform", &["replay", folder]);
    assert!(replay.code == Some(exit::OK) && replay.out.contains("all 14 steps"), "{}", replay.out);
}

#[test]
#[ignore = "slow"]
fn no_reassignment_takes_a_last_copy_and_none_is_excused() {
    for scenario in ["reassign-power", "unclean-deletion"] {
        let result = run("check", &["run", "--scenario", scenario, "--format", "json"]);
        assert_eq!(result.code, Some(exit::OK), "{}", result.out);
        let report = &serde_json::from_str::<Value>(&result.out).expect("JSON")["runs"][0];
        assert_eq!(report["exempt"]["last-copy-reassigned"], 0, "{report}");
    }
}

// ---- The real controller against the model ----

/// Returns a controller whose brokers have all restarted after a power loss. The broker with the
/// highest id was the last leader.
fn waiting(brokers: i32, min_isr: u32) -> Controller {
    let ids: Vec<_> = (1..=brokers).map(BrokerId).collect();
    let mut controller =
        Controller::at_version_1(ids.clone(), min_isr, Elr::On).with_recovery_by_logs();
    for &broker in &ids {
        controller.step(ControllerInput::SessionExpired { broker }, &mut Vec::new());
    }
    for &broker in &ids {
        register_unclean(&mut controller, broker);
    }
    controller
}

/// Registers a broker that did not shut down cleanly, and unfences it.
fn register_unclean(controller: &mut Controller, broker: BrokerId) {
    controller.step(ControllerInput::Register { broker, clean_shutdown: None }, &mut Vec::new());
    let epoch = controller.brokers()[&broker].epoch;
    controller.step(ControllerInput::Unfence { broker, epoch }, &mut Vec::new());
}

/// A broker's report of `log`, which has the epoch at each offset, or `None` below the log start.
fn report(controller: &Controller, broker: i32, log: &[Option<i32>]) -> Value {
    let mut epochs: Vec<_> =
        (0..).zip(log).filter_map(|(offset, &epoch)| Some((epoch?, offset))).collect();
    epochs.dedup_by_key(|&mut (epoch, _)| epoch);
    json!({
        "broker": broker, "broker_epoch": controller.brokers()[&BrokerId(broker)].epoch,
        "leader_epoch": controller.partition().leader_epoch, "leo": log.len(), "epochs": epochs,
    })
}

/// Passes a report to the controller, and returns whether the controller took it.
fn deliver(controller: &mut Controller, report: Value) -> bool {
    let report = serde_json::from_value(report).unwrap();
    controller.recover(RecoveryInput::Report(report), &mut Vec::new())
}

/// Returns every prefix of four diverging logs, with every possible log start offset.
fn logs() -> BTreeSet<Vec<Option<i32>>> {
    let mut logs = BTreeSet::new();
    for branch in [[0, 0, 0], [0, 1, 1], [0, 0, 2], [3, 3, 3]] {
        for end in 0..=3 {
            for start in 0..=end {
                logs.insert(
                    (0..end).map(|offset| (offset >= start).then_some(branch[offset])).collect(),
                );
            }
        }
    }
    logs
}

/// The real controller gets a report of each log, and the model's rule `elects` gets the same logs
/// as *holdings*. A replica's *standing* is its place in the controller's metadata.
#[test]
#[ignore = "slow"]
fn the_controller_elects_as_the_model_does_for_all_logs_of_three_replicas() {
    let logs = logs();
    let mut outcomes = BTreeSet::new();
    let pairs = logs.iter().flat_map(|one| logs.iter().map(move |other| (one, other)));
    for three in pairs.flat_map(|(one, other)| logs.iter().map(move |third| [one, other, third])) {
        for min_isr in 1..=3 {
            let mut controller = waiting(3, min_isr.into());
            let mut holdings = Vec::new();
            for (id, log) in (1_u8..).zip(three) {
                // The brokers left the ISR in the order of their ids, so the last `min_isr` of them
                // were eligible to lead.
                let standing = if id == 3 {
                    Standing::LastLeader
                } else if id + min_isr > 3 {
                    Standing::LastKnownElr
                } else {
                    Standing::Outside
                };
                holdings.push(Holding::new(id, standing, log.clone()));
                let report = report(&controller, id.into(), log);
                assert!(deliver(&mut controller, report), "nobody leads before all have reported");
            }

            let leader = controller.partition().leader.map(|leader| leader.0 as u8);
            assert_eq!(leader, elects(&holdings), "{holdings:?}");

            // There is a leader unless min ISR is 1, or it is 2 and a log has only deleted records.
            let is_one_emptied = three.iter().any(|log| log.last() == Some(&None));
            assert!(leader.is_some() || min_isr == 1_u8 || (min_isr == 2 && is_one_emptied));
            outcomes.insert(leader);
        }
    }

    // Each of the three brokers has won, and sometimes none has.
    assert_eq!(outcomes.len(), 4);
}

#[test]
fn a_log_that_may_diverge_from_deleted_records_is_not_elected() {
    let overlapping = [Some(0); 3];
    let later = [None, None, Some(0)];
    for (outside, leader) in [(overlapping, None), (later, Some(BrokerId(1)))] {
        let mut controller = waiting(3, 2);
        for (broker, log) in (1..).zip([&outside[..], &[Some(1)], &[None, None]]) {
            let report = report(&controller, broker, log);
            assert!(deliver(&mut controller, report));
        }
        assert_eq!(controller.partition().leader, leader);
    }
}

#[test]
fn a_report_counts_only_in_its_epochs_and_while_its_session_lasts() {
    let mut controller = waiting(2, 2);
    let [one, other] = [1, 2].map(|broker| report(&controller, broker, &[Some(0)]));
    for field in ["broker_epoch", "leader_epoch"] {
        let mut stale = one.clone();
        stale[field] = json!(1);
        assert!(!deliver(&mut controller, stale), "{field}");
    }
    assert!(!controller.recover(RecoveryInput::ElectAnyway, &mut Vec::new()), "no log is known");

    assert!(deliver(&mut controller, one.clone()));
    controller.step(ControllerInput::SessionExpired { broker: BrokerId(1) }, &mut Vec::new());
    assert!(deliver(&mut controller, other) && !deliver(&mut controller, one));
    assert_eq!(controller.partition().leader, None);
}

#[test]
fn a_log_that_was_emptied_before_a_forced_election_does_not_displace_later_records() {
    let mut controller = waiting(2, 1);
    let empty = report(&controller, 2, &[]);
    assert!(
        deliver(&mut controller, empty)
            && controller.recover(RecoveryInput::ElectAnyway, &mut Vec::new())
    );

    let broker = BrokerId(2);
    controller.step(ControllerInput::SessionExpired { broker }, &mut Vec::new());
    register_unclean(&mut controller, broker);
    for report in [report(&controller, 1, &[None, None]), report(&controller, 2, &[Some(3)])] {
        assert!(deliver(&mut controller, report));
    }
    assert_eq!(controller.partition().leader, Some(broker));
}

#[test]
fn a_trace_is_explained_under_the_rules_that_its_format_implies() {
    let drops_at_once = |name| {
        let recorded = trace(&format!("traces/{name}.jsonl"));
        let system = System::new(Protocol::of_trace(&recorded).unwrap(), &recorded);
        system.protocol.faults.contains(&Fault::ReassignmentWithoutFlush)
    };
    assert!(drops_at_once("conform/reassigned-to-lost-copy"));
    assert!(drops_at_once("diverge/kip101-scenario-1-as-told"));
    assert!(!drops_at_once("conform/reassign-reassigned"));
}

#[test]
fn the_violations_that_take_four_failures_need_their_former_rules() {
    for name in ["stale-checkpoint", "elect-past-emptied-log"] {
        let stored = trace(&format!("traces/diverge/{name}.jsonl"));
        let path: Vec<_> = stored.steps.iter().map(|step| step.action).collect();
        let violations = |protocol| {
            let system = System::new(protocol, stored.header.bounds.clone());
            let (taken, _) = split_enabled(&system, &path);
            let end =
                taken.iter().fold(system.initial(), |state, step| system.step(&state, *step).row);

            let is_violated = |property: &&Property| property.check(&system.view(&end)).is_some();
            let invariants =
                Property::ALL.iter().filter(|property| property.kind() == Kind::Always);
            invariants.filter(is_violated).map(|property| property.id()).collect::<Vec<_>>()
        };

        let former = violations(Protocol::klog_with(&[Fault::by_name(name).unwrap()]));
        assert!(former.contains(&stored.header.property.as_str()), "{name}: {former:?}");
        assert_eq!(violations(Protocol::plain()), [""; 0], "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn a_checkpoint_from_before_a_loss_covers_no_later_record() {
    let bounds = "--min-isr 2 --records 2 --checkpoints 1 --power-losses 2 --crashes 1 --acks all";
    let args: Vec<_> = ["run"].into_iter().chain(bounds.split(' ')).collect();
    let result = run("check", &args);
    assert!(result.out.contains("exhausted") && !result.out.contains("VIOLATED"), "{}", result.out);
}

/// Random walks cover bounds that are too large to search. The replay checks every property in
/// every step.
#[test]
#[ignore = "slow"]
fn through_many_outages_one_copy_suffices_and_the_code_agrees() {
    let mut systems = Vec::new();
    // `extra` is the budget of both deletions and changes of min ISR.
    for (brokers, min_isr, extra) in [(3, 1, 0), (3, 2, 0), (3, 2, 1), (3, 3, 0), (4, 2, 1)] {
        let failures =
            Bounds { crashes: 3, power_losses: 15, fences: 2, lag_checks: 2, ..Bounds::NOTHING };
        let operations = Bounds { moves: 2, deletions: extra, min_isr_changes: extra, ..failures };
        let bounds = Bounds { brokers, min_isr, records: 8, acks: vec![Acks::All], ..operations };
        systems.push(System::new(Protocol::plain(), bounds));
    }

    let elects = |step: &&Step| {
        let leader = step.controller.as_ref().and_then(|view| view.image.leader);
        step.action == Action::ElectByLogs && leader.is_some()
    };
    let mut elections = 0;
    for trace in walked_in_each(systems, sized(10, 100), 250) {
        elections += trace.steps.iter().filter(elects).count();
    }
    assert!(elections > sized(50, 500), "{elections}");
}

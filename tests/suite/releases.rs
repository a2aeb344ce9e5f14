//! The models of Kafka's releases: their faults, their stored traces, and their drills.

use std::fs;

use klog_drill::catalogue::{self, OBSERVED};
use klog_drill::forecast::{Prediction, predict};
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_support::{exit, root, run, unwrapped};
use klog_trace::Trace;
use klog_verify::names::{self, trace_protocol_spec};

/// Returns the exit code and the output of `check run`.
fn search(flags: &str) -> (i32, String) {
    let arguments: Vec<&str> = ["run"].into_iter().chain(flags.split(' ')).collect();
    let ran = run("check", &arguments);
    (ran.code.expect("it exits"), unwrapped(&ran.out))
}

#[test]
fn a_reported_bug_shows_before_its_fix_and_not_after_it() {
    // Each row has a release with the bug, one with its fix, and the flags that look for it.
    for (before, after, question) in [
        ("2.0", "2.2", "--property end-offset-kept --moves 1"),
        ("2.1.1", "2.2.0", "--property end-offset-kept --moves 1"),
        ("2.8.0", "2.8.1", "--property committed-survives --scenario one-crash"),
        ("3.2", "3.3", "--property isr-sound --fences 1 --records 1"),
        ("3.4.0", "3.4.1", "--property logs-match --scenario one-crash"),
        ("3.9", "3.9.1", "--property epochs-ordered --scenario one-crash"),
    ] {
        let (code, out) = search(&format!("--protocol {before} {question}"));
        assert_eq!(code, exit::VIOLATION, "{before}: {out}");

        let (code, out) = search(&format!("--protocol {after} {question}"));
        assert_eq!(code, exit::OK, "{after}: {out}");
    }
}

#[test]
fn a_race_of_proposals_loses_a_record_only_where_it_exists() {
    // `X2` is the id of that race. Earlier releases lose a record only by the unclean election.
    let race = "--records 1 --lag-checks 1 --fences 1 --unclean allowed";
    let loss = |release: &str| {
        search(&format!("--protocol {release} {race} --property committed-survives"))
    };

    for release in ["0.10", "0.11", "2.6", "3.2"] {
        let (code, out) = loss(release);
        assert!(
            code == exit::LOSS_OUTSIDE_GUARANTEE && out.contains("unclean election"),
            "{release}: {out}"
        );
        assert!(!out.contains("X2"), "{release}: {out}");
    }

    let (code, out) = loss("3.3");
    assert!(code == exit::VIOLATION && out.contains("X2"), "{out}");
}

#[test]
fn the_list_has_the_releases_of_a_fault_and_the_faults_of_a_release() {
    let listed = |name: &str| run("check", &["list", name]).out;

    let fault = listed("end-offset-below-epoch-start");
    assert!(fault.contains("Kafka releases: from 0.10, fixed in 2.2: #5991"), "{fault}");
    assert!(listed("revert-on-lost-answer").contains("Kafka releases: none."));
    assert!(!listed("acknowledge-on-append").contains("Kafka releases"));

    let release = listed("3.6.2");
    assert!(release.starts_with("kafka-3.6 ") && release.contains("hw-under-min-isr"), "{release}");
    assert!(!release.contains("join-isr-while-fenced"), "{release}");
}

/// The faults in the header of a trace that release 0.4 recorded under `kafka-0.10`.
const FORMER_FAULTS: &str = "truncate-to-hw epoch-lookup-exact unfenced-fetch \
    resume-epoch-after-restart revert-on-lost-answer join-isr-while-fenced \
    stale-broker-epoch-rejoins last-replica-standing-without-elr hw-under-min-isr \
    unfenced-fetch-reply keep-follower-leo-on-re-election equal-partition-epoch-cancels-pending \
    min-isr-change-without-epoch refusal-without-epoch join-isr-before-forgetting \
    no-hw-after-revert no-hw-on-eligibility-change crash-counts-as-power-loss \
    elect-last-known-leader";

#[test]
fn a_trace_keeps_the_faults_that_it_was_recorded_with() {
    let text = fs::read_to_string(root().join("traces/diverge/kip101-scenario-1.jsonl")).unwrap();
    let mut trace = Trace::parse(&text).unwrap();
    assert_eq!(trace_protocol_spec(&trace).unwrap(), "kafka-0.10");

    trace.header.faults = FORMER_FAULTS.split(' ').map(str::to_owned).collect();
    let spelled = trace_protocol_spec(&trace).unwrap();
    assert_eq!(spelled, "former-kafka-0.10");

    for protocol in [names::protocol(&spelled).unwrap(), Protocol::of_trace(&trace).unwrap()] {
        assert_eq!(protocol.without_former_rules().fault_names(), trace.header.faults);
        assert_eq!(protocol.added(), [""; 0]);
    }

    trace.header.faults.push("hw-goes-back".into());
    assert_eq!(trace_protocol_spec(&trace).unwrap(), "former-kafka-0.10+hw-goes-back");
}

/// The model that wrote this trace had two faults of the rule for joining, and used only the later.
#[test]
fn a_trace_of_a_release_with_a_dropped_fault_keeps_its_rules() {
    let file = "tests/released/20e97c4/traces/kafka-0.10.jsonl";
    let trace = Trace::parse(&fs::read_to_string(root().join(file)).unwrap()).unwrap();
    let protocol = names::protocol(&trace_protocol_spec(&trace).unwrap()).unwrap();
    assert!(protocol.fault_names().starts_with(&trace.header.faults));
    assert!(!protocol.faults.contains(&Fault::JoinAtHwWhileFenced));

    assert!(run("check", &["explain", file]).out.contains("A committed record is LOST"));
    assert_eq!(run("conform", &["replay", file]).code, Some(exit::OK));
}

#[test]
fn a_checkpoint_of_another_model_says_that_the_model_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let kept = folder.path().join("kept");
    let search = |flags: &[&str]| {
        let subject = ["run", "--scenario", "fast-failover", "--protocol", "kafka-0.11"];
        run("check", &[&subject, flags, &[kept.to_str().unwrap()]].concat())
    };
    search(&["--max-depth", "5", "--checkpoint"]);
    assert_eq!(search(&["--resume"]).code, Some(exit::VIOLATION));

    // Release 0.5.0 wrote this one, with the same flags.
    let released = root().join("tests/released/20e97c4/checkpoint");
    for file in fs::read_dir(released).unwrap() {
        let file = file.unwrap();
        fs::copy(file.path(), kept.join(file.file_name())).unwrap();
    }
    let refused = search(&["--resume"]).err;
    assert!(refused.contains("the model has changed since this checkpoint"), "{refused}");
}

/// Returns the drills in which a release's model rules out what the real release did.
fn contradicted(system: &str, release: &str) -> Vec<String> {
    let protocol = names::protocol(release).unwrap();
    // `OBSERVED` is a CSV table with a row for each drill, and a column for each real system.
    let mut rows = OBSERVED.lines().map(|line| line.split(',').collect::<Vec<_>>());
    let column = rows.next().unwrap().iter().position(|name| *name == system).expect(system);
    let drills = catalogue::stored();

    let is_contradicted = |row: &Vec<&str>| {
        let drill = drills.iter().find(|drill| drill.name == row[0]).expect(row[0]);
        // A dash in the table means that there is no observation.
        match (row[column], predict(drill, &protocol)) {
            ("–", _) | (_, Prediction::Either) => false,
            (observed, Prediction::Lost) => observed != "lost",
            (observed, Prediction::Kept) => ["lost", "stuck"].contains(&observed),
            (observed, _) => ["lost", "kept"].contains(&observed),
        }
    };
    rows.filter(is_contradicted).map(|row| row[0].to_owned()).collect()
}

#[test]
#[ignore = "slow"]
fn the_models_predict_the_drills_on_real_kafka() {
    let quick_restart = ["resume-epoch-after-restart.drop-tail"];

    assert_eq!(contradicted("Kafka 0.10.2", "0.10.2.2"), quick_restart);
    assert_eq!(contradicted("Kafka 0.11", "0.11.0.3"), quick_restart);
    assert_eq!(contradicted("Kafka 3.9", "3.9.1"), [""; 0]);
    assert_eq!(contradicted("Kafka 4.4", "4.4.0"), ["epoch-lookup-exact"]);
}

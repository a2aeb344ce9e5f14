//! A possible loss of records must be reported even if it violates no invariant. These tests check
//! that for runs, suites, traces and settings.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;

use klog_harness::files;
use klog_model::fault::Fault;
use klog_support::{exit, golden, root, run, run_in, unwrapped};
use klog_trace::acks::losses_in;
use klog_trace::check_header;
use klog_verify::account::GUARANTEE;
use serde_json::Value;
use tempfile::{TempDir, tempdir};

const OWN_BOUNDS: &str = "check run --scenario one-crash --records 1 --moves 0";
const ACKS_1: &str = "check run --scenario one-crash --records 1 --crashes 0 --acks 1";
const RECORDED: &str = "traces/kafka-config";

/// Returns the output of a command that must exit with `code` and print no error.
fn output_in(folder: &TempDir, line: &str, code: i32) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    let ran = run_in(folder.path(), words[0], &words[1..]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(code), ""), "{line}: {}", ran.out);
    ran.out
}

fn output(line: &str, code: i32) -> String {
    output_in(&tempdir().unwrap(), line, code)
}

/// Checks that `text` is in the last ten lines of the output.
fn assert_near_end(out: &str, text: &str) {
    let end = out.lines().skip(out.lines().count().saturating_sub(10)).collect::<Vec<_>>();
    assert!(unwrapped(&end.join(" ")).contains(text), "no {text:?} in {out}");
}

#[test]
fn a_loss_within_bounds_of_ones_own_ends_with_14_and_is_said_last() {
    // Each row has the flags, the number of the step that loses the record, and the stated cause.
    for (flags, steps, failure) in [
        ("--lag-checks 1 --power-losses 1 --crashes 0", 14, "a power loss destroys the only copy"),
        ("--lag-checks 1 --unclean allowed", 9, "b2 is elected uncleanly"),
        ("--lag-checks 1 --unclean allowed --property committed-survives", 9, "b2 is elected unc"),
        ("--acks 1", 6, "the producer uses acks=1"),
        ("--acks 1 --engine stateright", 6, "the producer uses acks=1"),
        ("--acks 1 --engine timely", 6, "the producer uses acks=1"),
        ("--acks 0 --acks all --progress", 6, "the producer uses acks=0"),
    ] {
        let out = output(&format!("{OWN_BOUNDS} {flags}"), exit::LOSS_OUTSIDE_GUARANTEE);
        let verdict = out.rsplit("\n\n").next().unwrap();
        assert!(verdict.starts_with(&format!("The rules are not at fault: {failure}")), "{out}");
        assert_near_end(&out, GUARANTEE);

        let last_step = out.lines().find(|line| line.starts_with(&format!("{steps:>4}  ")));
        assert!(last_step.is_some_and(|line| line.contains("so v1 is LOST")), "{out}");
    }
    for harmless in ["--lag-checks 1", "--acks 1 --crashes 0 --deletions 1"] {
        assert_near_end(
            &output(&format!("{OWN_BOUNDS} {harmless}"), exit::OK),
            "no record can be lost",
        );
    }
}

#[test]
#[ignore = "slow"]
fn a_named_scenario_keeps_its_code_and_says_its_loss_in_every_format() {
    for format in ["human", "json", "jsonl", "junit", "github"] {
        let out = output(&format!("check run --scenario unclean --format {format}"), exit::OK);
        let out = unwrapped(&out);
        assert!(
            out.contains("b2 is elected uncleanly without v1") && out.contains("LOST"),
            "{out}"
        );
    }
}

#[test]
fn a_suite_row_says_its_loss_and_can_forbid_it() {
    let folder = tempdir().unwrap();
    for (min_isr, expect, code) in [
        (1, "holds", exit::OK),
        (1, "loses-nothing", exit::UNEXPECTED),
        (2, "loses-nothing", exit::OK),
    ] {
        let suite = serde_json::json!({"rows": [{
            "scenario": "power-loss", "protocol": "klog", "expect": expect,
            "bounds": {"min-isr": min_isr, "lag-checks": 1, "moves": 0, "records": 1},
        }]});
        fs::write(folder.path().join("suite.json"), suite.to_string()).unwrap();
        let out = output_in(&folder, "check suite suite.json", code);
        assert_eq!(out.contains("LOST in 14 (every copy lost power)"), min_isr == 1, "{out}");
    }
}

#[test]
fn the_promises_of_acks_1_and_acks_0_can_be_broken() {
    let keeps = format!(
        "{OWN_BOUNDS} --crashes 0 --power-losses 1 --acks 1 --property acks-1-leader-keeps"
    );
    assert_near_end(&output(&keeps, exit::LOSS_OUTSIDE_GUARANTEE), "acks-1-leader-keeps holds");
    let out = output(&format!("{keeps} --fault resume-epoch-after-restart"), exit::VIOLATION);
    assert!(out.contains("VIOLATED acks-1-leader-keeps in 4"), "{out}");
    let once = "check run --scenario three-records --acks 0 --property acks-0-at-most-once";
    assert_near_end(&output(once, exit::LOSS_OUTSIDE_GUARANTEE), "acks-0-at-most-once holds");
    let out = output(&format!("{once} --fault truncation-not-durable"), exit::VIOLATION);
    assert!(out.contains("VIOLATED acks-0-at-most-once in "), "{out}");
}

#[test]
fn a_fault_that_is_not_caught_names_a_run_that_catches_it() {
    let out = output("check run --scenario one-crash --fault truncate-to-hw", exit::OK);
    assert_near_end(&out, "Other failures may catch the changed rules");
    let command =
        |out: &str| out.lines().find_map(|line| line.strip_prefix("Next: ")).unwrap().to_owned();
    assert_eq!(command(&out).trim(), "check run --fault truncate-to-hw");
    let out = output("check run --protocol kafka-4.x", exit::OK);
    output(&format!("{} --property candidates-complete", command(&out)), exit::VIOLATION);
}

#[test]
fn a_loss_under_a_release_names_the_faults_that_it_needs() {
    for (flags, needed) in [
        ("kafka-0.10", &["truncate-to-hw", "resume-epoch-after-restart"][..]),
        ("kafka-2.8", &["diverging-fetch-counts-as-ack"]),
        (
            "kafka-2.7 --scenario last-replica",
            &["last-replica-standing-without-elr", "hw-under-min-isr"],
        ),
        ("kafka-3.7 --scenario last-replica", &["last-replica-standing-without-elr"]),
    ] {
        let out = output(
            &format!("check run --property committed-survives --protocol {flags}"),
            exit::VIOLATION,
        );
        let (_, cause) = out.split_once("\nCause: ").expect(&out);
        let verdict = unwrapped(cause);
        let words = verdict.split([' ', '.', ':', ',']);
        let named: BTreeSet<_> = words.filter(|word| Fault::by_name(word).is_some()).collect();
        assert_eq!(named, needed.iter().copied().collect(), "{out}");
    }
}

#[test]
fn a_release_is_not_blamed_for_an_unclean_election() {
    let out =
        output("check run --scenario unclean --protocol kafka-2.7 --property data-loss", exit::OK);
    assert_near_end(&out, "an unclean election was allowed.");
    assert_near_end(&out, "These steps also need the fault hw-under-min-isr");
}

#[test]
#[ignore = "slow"]
fn a_loss_that_no_fault_causes_is_named_by_its_setting() {
    for (flags, code, cause) in [
        ("last-replica --elr off", exit::VIOLATION, "The ELR is off"),
        ("last-replica --protocol kafka --property data-loss", exit::OK, "the last known leader"),
        (
            "checkpoint --moves 1 --crashes 1 --records 1 --acks all",
            exit::LOSS_OUTSIDE_GUARANTEE,
            "lost power",
        ),
    ] {
        assert_near_end(&output(&format!("check run --scenario {flags}"), code), cause);
    }
}

#[test]
fn a_trace_that_loses_an_acks_1_record_says_so() {
    let folder = tempdir().unwrap();
    output_in(&folder, &format!("{ACKS_1} --property truncation --record out"), exit::OK);
    let explained =
        output_in(&folder, "check explain out/one-crash-klog-truncation.jsonl", exit::OK);
    assert!(explained.contains("not at fault: the producer uses acks=1"), "{explained}");
}

#[test]
fn dump_log_reads_the_checkpoint_of_the_data_directory() {
    let folder = tempdir().unwrap();
    let data = folder.path();
    let partition = &*data.join("my-orders-9");
    fs::create_dir(partition).unwrap();
    fs::write(partition.join("00000000000000000005.log"), "").unwrap();
    for (checkpoint, note) in [
        ("0\n2\nmy-orders 0 8\nmy-orders 9 8\n", "checkpointed at 8 and the log ends at 5"),
        ("0\n2\norders 9 8\nmy-orders 9 5\n", ""),
        ("0\n2\nmy-ord", "cannot tell whether"),
    ] {
        fs::write(data.join("replication-offset-checkpoint"), checkpoint).unwrap();
        for (from, path) in [(data, "my-orders-9/"), (partition, ".")] {
            let ran = run_in(from, "klog", &["dump-log", path]);
            // A note takes one line, and only one about missing records makes the command fail.
            let notes = usize::from(!note.is_empty());
            let are_gone = ran.err.contains("records are gone;");
            let code = if are_gone { exit::RECORDS_MISSING } else { exit::OK };
            assert_eq!((ran.code, ran.err.lines().count()), (Some(code), notes), "{}", ran.err);
            assert!(ran.err.contains(note), "{}", ran.err);
        }
    }
}

#[test]
fn the_printed_commands_of_two_runs_do_not_collide() {
    let folder = tempdir().unwrap();
    for failure in ["--moves", "--crashes"] {
        let out =
            output(&format!("check run --acks 1 {failure} 1 -v"), exit::LOSS_OUTSIDE_GUARANTEE);
        let command = |label| out.lines().find_map(|line| line.strip_prefix(label)).unwrap();
        let words: Vec<&str> = command("  record ").split_whitespace().collect();
        assert_eq!(run_in(folder.path(), "check", &words[1..]).err, "");
        output_in(&folder, command("  replay "), exit::OK);
    }
}

#[test]
fn a_single_broker_loses_to_power_unless_it_flushes() {
    let folder = tempdir().unwrap();
    let text = "\u{feff}replication.factor=1\r\n".encode_utf16().flat_map(u16::to_le_bytes);
    fs::write(folder.path().join("topic"), text.collect::<Vec<u8>>()).unwrap();
    let config =
        |flags| output_in(&folder, &format!("check config topic --failures 2 {flags}"), exit::OK);
    let out = config("--threads 1");
    assert!(
        unwrapped(&out).contains("A record CAN BE LOST with 1 failure: a power loss."),
        "{out}"
    );
    assert_eq!(out, config("--threads 3"));
    assert!(config("--flush.messages 1").contains("CAN BE LOST with 1 failure: a lost disk."));
    let bounded = config("--max-states 1");
    assert!(!bounded.contains("survives"), "{bounded}");
}

#[test]
fn the_recorded_losses_of_settings_happen_on_the_real_code() {
    for path in files::find(&[root().join(RECORDED)]).unwrap() {
        let trace = files::read(&path).unwrap();
        check_header(&trace).unwrap();
        assert!(losses_in(&trace)[0].acknowledged, "{}", path.display());
    }
    let ran = run("conform", &["replay", RECORDED]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
}

/// Common configurations. Each entry has the flags of `check config`, and the sets of failures
/// whose traces of a loss are stored in [`RECORDED`].
const TWELVE: [(&str, &[&str]); 12] = [
    ("--replicas 1", &[]),
    ("--replicas 2", &["lag-power-loss"]),
    ("--replicas 2 --min-isr 2", &[]),
    ("--min-isr 1", &[]),
    (
        "--min-isr 2",
        &["3-power-losses", "2-crashes-power-loss", "lag-leader-change", "3-leader-changes"],
    ),
    ("--min-isr 3", &[]),
    ("--min-isr 2 --acks 1", &["leader-change"]),
    ("--min-isr 2 --acks 0", &[]),
    ("--min-isr 2 --unclean true", &[]),
    ("--unclean true --elr 0", &["lag-crash"]),
    ("--min-isr 2 --protocol kafka-3.7", &[]),
    ("--min-isr 2 --flush.messages 1", &[]),
];

#[test]
#[ignore = "slow"]
fn twelve_common_settings_keep_their_answers() {
    let mut answers = String::new();
    for (number, (flags, committed)) in (1..).zip(TWELVE) {
        let folder = tempdir().unwrap();
        let line = format!("check config {flags}");
        let out = output_in(&folder, &format!("{line} --format json --record ."), exit::OK);
        let document: Value = serde_json::from_str(&out).unwrap();
        let _ = writeln!(answers, "{line}\n  {}", document["answer"].as_str().unwrap());

        // A trace's file is named after its failures and then its protocol, which begins with `k`.
        for file in document["traces"].as_array().unwrap() {
            let path = folder.path().join(file.as_str().unwrap());
            let trace = files::read(&path).unwrap();
            let name = path.file_name().unwrap().display();
            check_header(&trace).unwrap();
            let names_the_file =
                |failures: &&str| name.to_string().starts_with(&format!("{failures}-k"));
            if committed.iter().any(names_the_file) {
                golden(&format!("{RECORDED}/setting-{number}-{name}"), &trace.to_text());
            }
        }
    }
    // `golden` compares a text with a committed file.
    golden("tests/suite/settings.txt", &answers);
}

//! Protocols as files, `fluss-0.9`, and questions from public threads.

use std::fs;

use klog_support::{CommandResult, exit, run_in, run_in_shell, unwrapped};
use klog_verify::names;
use tempfile::{TempDir, tempdir};

/// A protocol file with one fault and one rule. Each `source` says where the user found it.
const FILE: &str = r#"{
  "base": "klog",
  "faults": [{"fault": "KIP-101", "source": "Log.java"}],
  "rules": [{"rule": "follower_hw: leo", "source": "Fetcher.java"}]
}"#;
/// The name of that protocol. A change applies to `plain-isr`, which is `klog` without its epoch
/// starts and objections.
const EXPANDED: &str = "plain-isr+truncate-to-hw+own:(follower_hw: leo)";

fn folder_with(bytes: &[u8]) -> TempDir {
    let folder = tempdir().expect("a folder");
    fs::write(folder.path().join("mine.json"), bytes).expect("a file");
    folder
}

fn search(folder: &TempDir, protocol: &str) -> CommandResult {
    run_in(folder.path(), "check", &["run", "--scenario", "one-crash", "--protocol", protocol])
}

#[test]
fn a_file_is_its_base_with_its_changes_however_it_was_saved() {
    let windows = format!("\u{feff}{}", FILE.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [FILE.as_bytes(), windows.as_bytes(), &utf16] {
        let ran = search(&folder_with(bytes), "mine.json");
        assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.err);
        assert!(ran.out.starts_with(&format!("one-crash under {EXPANDED}\n")), "{}", ran.out);
    }
}

#[test]
fn a_file_takes_further_faults_and_can_amend_a_shipped_one() {
    let amended = r#"{"base": "fluss-0.9", "rules": [{"rule": "follower_hw: hw", "source": ""}]}"#;
    let folder = folder_with(amended.as_bytes());
    let protocol =
        names::protocol_or_file("mine.json+KIP-279", Some(folder.path())).expect("a protocol");
    assert_eq!(protocol.name, "fluss-0.9");
    assert_eq!(protocol.added(), ["epoch-lookup-exact", "own:(follower_hw: hw)"]);
}

#[test]
fn a_trace_that_cannot_show_its_violation_says_so() {
    let flags = ["--records=1", "--moves=1", "--property=seen-survives", "--record=out"];
    let flags = [&["run", "--rule=readable: leo"], &flags[..]].concat();
    let ran = run_in(folder_with(b"").path(), "check", &flags);
    assert!(ran.err.contains("does not record what consumers are served"), "{}", ran.err);
}

#[test]
fn a_follower_is_not_offered_what_only_a_leader_knows() {
    assert!(names::protocol("klog+(follower_hw: min_isr)").is_err());
    assert!(names::protocol("klog+(advanced_hw: min_isr)").is_ok());
}

#[test]
fn a_huge_file_is_refused() {
    let ran = search(&folder_with(&vec![b' '; 2 << 20]), "mine.json");
    assert!(ran.err.contains("at most 1 MiB"), "{}", ran.err);
}

/// Links and traces are resolved by `names::protocol`, and may come from anybody.
#[test]
fn a_link_cannot_name_a_file() {
    let folder = folder_with(FILE.as_bytes());
    let path = folder.path().join("mine.json");
    let error = names::protocol(path.to_str().expect("UTF-8")).expect_err("no file is read");
    assert!(error.starts_with("unknown protocol"), "{error}");
}

fn assert_answer(arguments: &str, answer: &str) {
    let ran = run_in_shell("check", "", &format!("run {arguments}"));
    assert!(unwrapped(&ran.out).contains(answer), "{arguments}\n{}{}", ran.out, ran.err);
}

#[test]
#[ignore = "slow"]
fn two_harmless_proposals_from_public_trackers_pass() {
    // KAFKA-19996: below min ISR, only a follower that is caught up may join.
    assert_answer(
        "--rule 'joins: leo >= hw and leo >= epoch_start and eligible \
         and (isr >= min_isr or caught_up)'",
        "Exhausted: 41 scenarios",
    );
    // linkedin/kafka 406: a leader never shrinks the ISR below min ISR.
    assert_answer(
        "--rule 'may_propose: not is_open and not is_under_way \
         and (target > isr or target >= min_isr)'",
        "Exhausted: 41 scenarios",
    );
}

#[test]
#[ignore = "slow"]
fn two_bugs_from_public_trackers_are_found() {
    // Fluss 673 and 674: a follower truncates to its HW, which is its log end.
    assert_answer(
        "--fault truncate-to-hw --rule 'follower_hw: leo' --property acknowledged-survives",
        "VIOLATED acknowledged-survives in 12 steps",
    );
    // Fluss 2146: a proposal whose response is ignored is never released.
    assert_answer(
        "--rule 'releases_request: is_open' --records 1 --moves 2 --lag-checks 1 --progress",
        "The partition STALLS: after step 3",
    );
}

#[test]
#[ignore = "slow"]
fn prove_reads_a_file() {
    let ran =
        run_in(folder_with(FILE.as_bytes()).path(), "check", &["prove", "--protocol=mine.json"]);
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}{}", ran.out, ran.err);
}

//! Protocols as files, `fluss-0.9`, and questions from public threads.

use std::fs;

use klog_check::names;
use serde_json::json;
use tempfile::{TempDir, tempdir};

use klog_support::{CommandResult, exit, read, run_in, run_in_shell, unwrapped};

/// A protocol file with one fault and one rule. Each `source` says where the user found it.
const FILE: &str = r#"{
  "base": "klog",
  "faults": [{"fault": "KIP-101", "source": "Log.java"}],
  "rules": [{"rule": "follower_hw: leo", "source": "Fetcher.java"}]
}"#;
/// The name of that protocol. A change applies to `plain-isr`, which is `klog` without its epoch
/// starts and objections.
const EXPANDED: &str = "plain-isr+truncate-to-hw+own:(follower_hw: leo)";
const TRACE: &str = "traces/diverge/without-epochs.jsonl";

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
    let protocol = names::protocol_or_file("mine.json+KIP-279", folder.path()).expect("a protocol");
    assert_eq!(protocol.name, "fluss-0.9");
    assert_eq!(protocol.added(), ["epoch-lookup-exact", "own:(follower_hw: hw)"]);
}

#[test]
fn a_fault_or_a_rule_overrides_the_line_of_a_file_and_is_blamed_alone() {
    let folder = folder_with(read("model/check/protocols/fluss-0.9.json").as_bytes());
    let seen = ["run", "--records=1", "--fences=1", "--property=seen-survives"];
    for protocol in ["--protocol=fluss-0.9", "--protocol=mine.json"] {
        let check = |more: &[&str]| {
            run_in(folder.path(), "check", &[&seen[..], &[protocol], more].concat())
        };
        assert_eq!(check(&[]).code, Some(exit::OK));
        for (change, cause) in [
            ("--fault=serve-consumer-past-hw", "serve-consumer-past-hw (KAFKA-9196)."),
            ("--rule=readable: leo", "Cause: Your rule `readable: leo`"),
        ] {
            let ran = check(&[change]);
            assert!(
                ran.code == Some(exit::VIOLATION) && ran.out.contains(cause),
                "{}{}",
                ran.out,
                ran.err
            );
        }
    }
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
fn compare_and_suites_read_a_file() {
    let folder = folder_with(FILE.as_bytes());
    let ran = run_in(folder.path(), "check", &["compare", "mine.json", "klog", "--trace", TRACE]);
    assert!(
        ran.out.starts_with("mine.json and plain-isr first differ in"),
        "{}{}",
        ran.out,
        ran.err
    );

    let row = json!({"scenario": "one-crash", "protocol": "../mine.json",
        "property": "committed-survives", "expect": "violated"});
    fs::create_dir(folder.path().join("suites")).expect("a folder");
    fs::write(folder.path().join("suites/one.json"), json!({"rows": [row]}).to_string()).unwrap();
    let ran = run_in(folder.path(), "check", &["suite", "suites/one.json"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
}

#[test]
fn a_mistake_in_a_file_gets_one_line_with_its_place() {
    for (from, to, says) in [
        ("KIP-101", "truncate-to-hwm", "mine.json: line 3: unknown fault `truncate-to-hwm`"),
        ("follower_hw: leo", "follower_hw: lea", "mine.json: line 4: "),
        ("\"klog\"", "\"mine.json\"", "mine.json: line 2: unknown protocol `mine.json`"),
        (", \"source\": \"Log.java\"", "", "missing field `source`"),
        ("\"rules\"", "\"rule\"", "unknown field `rule`"),
    ] {
        let ran = search(&folder_with(FILE.replace(from, to).as_bytes()), "mine.json");
        assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
        assert!(ran.err.contains(says), "{}", ran.err);
    }
    let ran = search(&folder_with(&vec![b' '; 2 << 20]), "mine.json");
    assert!(ran.err.contains("at most 1 MiB"), "{}", ran.err);
    assert!(search(&folder_with(b""), "other.json").err.starts_with("check: other.json: "));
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
fn the_three_losses_of_fluss_that_need_no_lost_disk_are_found() {
    for (bounds, property, steps) in [
        ("--brokers 1 --records 1 --crashes 1", "acknowledged-survives", 8),
        ("--brokers 3 --min-isr 2 --records 2 --crashes 2", "acknowledged-survives", 13),
        ("--brokers 3 --min-isr 2 --records 1 --crashes 2", "seen-survives", 9),
    ] {
        assert_answer(
            &format!("--protocol fluss-0.9 {bounds} --property {property}"),
            &format!("VIOLATED {property} in {steps} steps"),
        );
    }
}

#[test]
#[ignore = "slow"]
fn four_public_questions_have_their_answers() {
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

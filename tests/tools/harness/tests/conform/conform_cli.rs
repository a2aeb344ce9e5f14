//! Output and exit codes of `conform replay`.

use std::fs;
use std::path::Path;

use klog_harness::files;
use klog_trace::{Action, Trace};
use tempfile::TempDir;

use klog_support::{CommandResult, conforming, exit, root, run, run_in};

/// A diverging trace.
const BROKEN: &str = "traces/diverge/truncate-to-hw.jsonl";

/// Returns the longest conforming trace, for a test to corrupt.
fn sample() -> Trace {
    let mut traces: Vec<_> = conforming().map(|stored| stored.trace).collect();
    traces.sort_by_key(|trace| trace.steps.len());
    traces.pop().expect("a trace")
}

/// Replays this text as `x.jsonl` in a folder of its own.
fn replay_text(text: &str) -> CommandResult {
    let folder = TempDir::new().expect("a folder");
    fs::write(folder.path().join("x.jsonl"), text).expect("a file");
    run_in(folder.path(), "conform", &["replay", "x.jsonl", "--disk", "memory"])
}

/// Checks the exit code, and that the error is one line with this prefix and these words.
fn refused(ran: &CommandResult, code: i32, begins: &str, words: &[&str]) {
    assert_eq!(ran.code, Some(code), "{}{}", ran.out, ran.err);
    assert_eq!(ran.err.lines().count(), 1, "one line: {}", ran.err);
    assert!(ran.err.starts_with(begins), "{begins}: {}", ran.err);
    for word in words {
        assert!(ran.err.contains(word), "{word}: {}", ran.err);
    }
}

#[test]
#[ignore = "slow"]
fn the_committed_traces_replay() {
    let ran = run("conform", &["replay", "--verbose"]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    assert_eq!(ran.err, "");

    // The verbose output has a row for each trace on each of the two disks, and then the totals.
    let lines: Vec<_> = ran.out.lines().collect();
    let total = lines.last().expect("a line with totals");
    let count = lines.len() - 1;
    assert!(total.starts_with(&format!("{count} replays, ")), "{total}");
    assert!(total.ends_with(" steps, 0 failed"), "{total}");
    assert!(lines[0].starts_with("traces/conform/"), "{}", lines[0]);
    for disk in ["  memory  ", "  files  "] {
        let on_it = lines.iter().filter(|line| line.contains(disk));
        assert_eq!(on_it.count() * 2, count, "{disk}");
    }

    // Without `--verbose`, a short summary gives the same counts. This run uses only one disk.
    let below = run_in(&root().join("tests"), "conform", &["replay", "--disk", "memory"]);
    assert_eq!(below.code, Some(exit::OK), "found from a folder below: {}", below.err);
    let summary: Vec<_> = below.out.lines().map(str::trim).collect();
    let passed = "Passed: the real code does what the model predicts in";
    assert_eq!(summary[0], format!("{passed} {} traces, with logs in memory.", count / 2));
    for (position, result) in [(1, "agree"), (2, "diverge")] {
        // The verbose run has a row for each of the two disks.
        let rows = lines.iter().filter(|line| line.contains(&format!(" steps  {result}"))).count();
        assert!(summary[position].starts_with(&format!("{} {result}", rows / 2)), "{}", below.out);
    }
    assert!(summary[3].contains("of all traces are based on plain-isr"), "{}", below.out);
    assert_fits(&below.out, 5);
}

/// Checks that the text has at most this many lines, and none longer than 100 characters.
fn assert_fits(text: &str, lines: usize) {
    assert!(text.lines().count() <= lines, "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= 100), "{text}");
}

#[test]
fn a_few_traces_are_explained_in_plain_words() {
    let ran = run("conform", &["replay", BROKEN, "traces/conform/truncate-to-hw-corrected.jsonl"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    assert_fits(&ran.out, 20);

    let words = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
    for sentence in [
        "under a broken rule, truncate-to-hw: a follower truncates to its own high watermark",
        "replica.rs does not follow it in step 7",
        "The trace truncates b2's log from LEO 1 to 0; replica.rs keeps it.",
        "under plain-isr, so the code runs without epoch starts and objections.",
        "replica.rs agrees with the model in all 7 steps.",
    ] {
        assert_eq!(words.matches(sentence).count(), 1, "{sentence}: {}", ran.out);
    }
}

#[test]
#[ignore = "slow"]
fn every_diverging_trace_names_a_broken_rule_and_a_difference() {
    let diverging = files::find(&[root().join("traces/diverge")]).expect("traces");
    let names: Option<Vec<_>> =
        diverging.iter().map(|path| path.strip_prefix(root()).ok()?.to_str()).collect();
    // The traces are replayed a few at a time, so that each is explained. The output then has one
    // paragraph for each, and a closing one.
    for names in names.expect("names").chunks(4) {
        let ran = run("conform", &[&["replay", "--disk", "memory"], names].concat());
        assert_fits(&ran.out, 50);
        assert_eq!(ran.out.split("\n\n").count(), names.len() + 1, "{}{}", ran.out, ran.err);

        for (name, account) in names.iter().zip(ran.out.split("\n\n")) {
            let faults = files::read(&root().join(name)).expect("a trace").header.faults;
            assert!(
                faults.iter().any(|fault| account.contains(&format!(" {fault}:"))),
                "{account}"
            );
            let (_, after) = account.split_once("\n  Step ").expect(account);
            assert!(after.contains("he trace") || after.contains(" differs."), "{account}");
        }
    }
}

#[test]
fn many_failures_fit_a_screen_and_verbose_reports_them_all() {
    let folder = TempDir::new().expect("a folder");
    // Write 30 traces. All but `00.jsonl` begin in a state that the code does not have.
    for (n, mut trace) in conforming().map(|stored| stored.trace).take(30).enumerate() {
        if n > 0 {
            trace.start.brokers.values_mut().for_each(|view| view.hw_checkpoint += 1);
        }
        fs::write(folder.path().join(format!("{n:02}.jsonl")), trace.to_text()).expect("a file");
    }

    // The summary lists 10 of the 29 failures, and only one is reported in detail.
    let ran = run_in(folder.path(), "conform", &["replay", ".", "--disk", "memory"]);
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}", ran.err);
    assert!(ran.out.starts_with("FAILED: 29 of 30 traces "), "{}", ran.out);
    assert!(ran.out.contains("\n  the code differs at the start: ./01.jsonl\n"));
    assert!(ran.out.contains("\n  and 19 more\n") && !ran.out.contains("00.jsonl"), "{}", ran.out);
    assert_fits(&ran.out, 20);
    assert_eq!(ran.err.matches(".jsonl: line 2: ").count(), 1, "{}", ran.err);

    // With `--verbose`, all are.
    let all = run_in(folder.path(), "conform", &["replay", ".", "--disk", "memory", "--verbose"]);
    assert_eq!(
        (all.code, all.err.matches(".jsonl: line 2: ").count()),
        (Some(exit::NONCONFORMING), 29)
    );
}

#[test]
#[ignore = "slow"]
fn the_document_says_the_same() {
    let args = ["replay", "--disk", "memory", "--format", "json"];
    let ran = run("conform", &args);
    let document: serde_json::Value = serde_json::from_str(&ran.out).expect("one document");
    assert_eq!(document["schema"], "klog-conform/1");
    assert_eq!(document["exit"], exit::OK);
    assert_eq!(document["failed"], 0);

    let replays = document["replays"].as_array().expect("a list");
    let steps: i64 = replays.iter().filter_map(|replay| replay["steps"].as_i64()).sum();
    assert_eq!(document["steps"].as_i64(), Some(steps));
    assert!(replays.iter().any(|replay| replay["parted"].is_number()));

    let again = run("conform", &args);
    assert_eq!(again.out, ran.out, "same input, same bytes");
}

#[test]
fn a_mismatch_says_where_and_how_it_came_there() {
    const ERROR: u8 = 9;
    const MAX_STEPS_LISTED: usize = 5;

    // Falsify one value, in the last step that changes a broker.
    let mut trace = sample();
    let last = trace.steps.len();
    let last_change = trace.steps.iter().rposition(|step| !step.brokers.is_empty());
    let at = last_change.expect("a step that changes a broker");
    let view = trace.steps[at].brokers.values_mut().next().expect("a broker");
    let in_code = view.hw_checkpoint;
    let in_trace = in_code + ERROR;
    view.hw_checkpoint = in_trace;

    // Steps count from 1, and two lines of the file come before the first.
    let step_number = at + 1;
    let line_number = step_number + 2;

    // The report's first line has the place and both values.
    let ran = replay_text(&trace.to_text());
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}", ran.err);
    let report: Vec<_> = ran.err.lines().collect();
    let step = &trace.steps[at];
    let begins = format!("x.jsonl: line {line_number}: step {step_number} ({}): b", step.action);
    assert!(report[0].starts_with(&begins), "{}", report[0]);
    let values = format!("hw_checkpoint is {in_trace} in the trace and {in_code} in the code");
    assert!(report[0].ends_with(&values), "{}", report[0]);

    // It goes on with the steps that led there, and with the command that repeats the replay.
    let listed = report.iter().filter(|line| line.starts_with("  step ")).count();
    assert_eq!(listed, step_number.min(MAX_STEPS_LISTED), "the last steps of {last}: {}", ran.err);
    let replay = "  replay: cargo run --bin conform -- replay x.jsonl --disk memory";
    assert!(report.contains(&replay), "{}", ran.err);

    // Only the trace was changed, so the code still matches the model.
    let does = format!("  the code matches the model's step: {}", trace.steps[at].action);
    assert!(report.last().is_some_and(|line| line.starts_with(&does)), "{}", ran.err);
    let failed = format!("  FAILED: the code differs in step {step_number}.\n");
    assert!(ran.out.contains(&failed), "{}", ran.out);
}

#[test]
fn an_unreadable_trace_is_one_line_with_place_and_remedy() {
    let text = sample().to_text();
    let unknown = text.replacen("{\"step\":1,", "{\"step\":1,\"colour\":1,", 1);
    let begins = "x.jsonl: line 3, column 18: unknown field `colour`";
    refused(&replay_text(&unknown), exit::BAD_INPUT, begins, &["; fix the line"]);

    let version = text.replacen("\"version\":", "\"version\":9", 1);
    refused(
        &replay_text(&version),
        exit::BAD_INPUT,
        "x.jsonl: line 1: version 9",
        &["; use the program"],
    );

    let cut = &text[..text.len() - 20];
    let last = format!("x.jsonl: line {}, column ", text.lines().count());
    refused(&replay_text(cut), exit::BAD_INPUT, &last, &["; the line is truncated"]);

    let fewer: String = text.lines().take(3).flat_map(|line| [line, "\n"]).collect();
    refused(
        &replay_text(&fewer),
        exit::BAD_INPUT,
        "x.jsonl: line 3: 1 steps, but",
        &["; the file is truncated"],
    );

    refused(&replay_text(""), exit::BAD_INPUT, "x.jsonl: line 1: the file is empty", &["; record"]);
    let missing = run("conform", &["replay", "absent.jsonl"]);
    refused(&missing, exit::BAD_INPUT, "absent.jsonl: ", &["; name a trace file"]);
}

#[test]
fn a_missing_file_is_one_line_with_the_reason() {
    let ran = run("conform", &["replay", "absent.jsonl"]);
    refused(&ran, exit::BAD_INPUT, "absent.jsonl: ", &["such file"]);
    assert_eq!(ran.out, "");
}

#[test]
fn a_trace_about_nobody_is_unreadable_too() {
    let mut trace = sample();
    trace.steps[1].action = Action::Crash { broker: 9 };
    refused(
        &replay_text(&trace.to_text()),
        exit::BAD_INPUT,
        "x.jsonl: line 4: b9 is not one of",
        &["; fix"],
    );
    let mut trace = sample();
    trace.header.bounds.min_isr = 0;
    refused(
        &replay_text(&trace.to_text()),
        exit::BAD_INPUT,
        "x.jsonl: line 1: ",
        &["; fix the header"],
    );
}

#[test]
#[ignore = "slow"]
fn a_step_that_is_not_enabled_names_step_and_reason() {
    let disabled = [
        (Action::Restart { broker: 1 }, "b1 is up"),
        (Action::Fence { broker: 1 }, "b1 is not a dead, unfenced broker"),
        (Action::Unfence { broker: 1 }, "b1 is not fenced"),
        (Action::Move { to: 1 }, "b1 leads already"),
        (Action::PowerLoss { broker: 1, keep: 9 }, "b1 has only 0 records"),
        (Action::ApplyMetadata { broker: 1, records: 1 }, "b1 has 0 metadata records to read"),
        (Action::DeliverFetchAnswer { from: 1, to: 2 }, "no fetch response is in flight"),
        (Action::DeliverAlterPartitionAnswer { to: 1 }, "no response to an ISR proposal"),
    ];
    for (action, why) in disabled {
        let mut trace = sample();
        trace.header.bounds.power_losses = 1;
        trace.header.bounds.moves = 1;
        trace.steps[0].action = action;
        trace.steps[0].published_to.clear();
        trace.steps[0].idle = None;

        let begins = format!("x.jsonl: line 3: step 1 ({action}) is not enabled: ");
        refused(
            &replay_text(&trace.to_text()),
            exit::NO_REPLAY,
            &begins,
            &[why, "; record the trace again"],
        );
    }
}

#[test]
#[ignore = "slow"]
fn the_embedded_traces_replay_in_an_empty_folder_unless_a_file_has_their_path() {
    let folder = TempDir::new().expect("a folder");
    let replay = |here: &Path, traces: &[&str]| {
        let flags = ["replay", "--disk", "memory", "--format", "json"];
        run_in(here, "conform", &[&flags, traces].concat())
    };

    // The program has copies of the committed traces built in, and they give the same output.
    let both = ["traces/conform", "traces/diverge"];
    for (named, in_checkout) in [(&[BROKEN][..], &[BROKEN][..]), (&both, &both), (&[], &[])] {
        let ran = replay(folder.path(), named);
        assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{named:?}");
        assert!(ran.out == replay(root(), in_checkout).out, "{named:?}");
    }

    // A file with the same path takes precedence over such a copy.
    fs::create_dir_all(folder.path().join("traces/diverge")).expect("a folder");
    fs::write(folder.path().join(BROKEN), "").expect("a file");
    refused(&replay(folder.path(), &[BROKEN]), exit::BAD_INPUT, BROKEN, &["the file is empty"]);
}

#[test]
fn a_wrong_use_is_2() {
    for args in [&["replay", "--dsk"][..], &["reply"], &["replay", "--disk", "paper"], &[]] {
        let ran = run("conform", args);
        assert_eq!(ran.code, Some(exit::BAD_INPUT), "{args:?}: {}", ran.err);
        assert_eq!(ran.out, "", "{args:?}");
    }
}

#[test]
fn the_worst_result_is_the_exit_code() {
    let folder = TempDir::new().expect("a folder");
    // One trace claims that its first step has no effect. Another restarts a broker that is up.
    let mut mismatching = sample();
    mismatching.steps[0].sent.clear();
    mismatching.steps[0].answers.clear();
    mismatching.steps[0].brokers.clear();
    mismatching.steps[0].controller = None;
    let mut disabled = sample();
    disabled.steps[0].action = Action::Restart { broker: 1 };

    // Each worse file that joins the folder takes over the exit code: first an unreadable one, then
    // one that cannot be replayed, then one from which the code differs.
    let put = |name: &str, text: &str| fs::write(folder.path().join(name), text).expect("a file");
    put("a.jsonl", "nonsense\n");
    put("b.jsonl", &sample().to_text());
    let code = || run_in(folder.path(), "conform", &["replay", ".", "--disk", "memory"]).code;
    assert_eq!(code(), Some(exit::BAD_INPUT));
    put("c.jsonl", &disabled.to_text());
    assert_eq!(code(), Some(exit::NO_REPLAY));
    put("d.jsonl", &mismatching.to_text());
    assert_eq!(code(), Some(exit::NONCONFORMING));
}

//! Output and exit codes of `check`.

use std::collections::BTreeSet;
use std::fs;

use klog_model::LADDER;
use klog_model::fault::Fault;
use klog_search::scenario::{scenarios, with_wrong_disks};
use klog_trace::progress::PROGRESS;
use klog_trace::property::Property;
use klog_trace::witness::Witness;
use serde_json::Value;

use klog_support::{CommandResult, exit, files, golden, read, run};

/// The arguments of a short search that finds a lost record.
const LOSS: [&str; 5] = ["run", "--scenario", "one-crash", "--protocol", "kafka-0.10"];

/// Runs `check`. Returns its exit code, its standard output and its standard error.
fn check(arguments: &[&str]) -> (Option<i32>, String, String) {
    let CommandResult { code, out, err } = run("check", arguments);
    (code, out, err)
}

/// Runs `check`, and returns its standard output.
fn printed(arguments: &[&str]) -> String {
    run("check", arguments).out
}

/// Runs a command that must be rejected, and returns its one line of standard error.
pub fn refused(arguments: &[&str]) -> String {
    let (code, out, err) = check(arguments);
    assert_eq!((code, out.as_str()), (Some(exit::BAD_INPUT), ""), "{arguments:?}: {err}");
    assert_eq!(err.lines().count(), 1, "{arguments:?}: {err}");
    err
}

#[test]
fn an_unknown_flag_ends_with_2_and_a_suggestion() {
    for (arguments, meant) in [
        (["run", "--protocl", "klog"], "--protocol"),
        (["explore", "--port", "8080"], "--address"),
        (["run", "--max-state", "5"], "--max-states"),
        (["shw", "x.jsonl", "--as"], "show"),
    ] {
        let (code, out, err) = check(&arguments);
        assert_eq!((code, out.as_str()), (Some(exit::BAD_INPUT), ""));
        assert!(err.contains("similar") && err.contains(meant), "{err}");
        assert_eq!(err.lines().count(), 1, "{err}");
    }
}

#[test]
fn an_unknown_name_ends_with_2_and_names_the_nearest_ones() {
    let scenarios: Vec<&str> = scenarios().iter().map(|scenario| scenario.name).collect();
    let protocols: Vec<&str> = LADDER.iter().map(|(name, ..)| *name).collect();
    let faults: Vec<&str> = Fault::ALL.iter().map(|fault| fault.info().name).collect();
    let properties = Property::invariants().map(Property::id);
    let witnesses = Witness::TABLE.iter().map(|(_, name, ..)| *name);
    let properties: Vec<&str> = properties.chain(witnesses).collect();
    for (flag, known) in [
        ("--scenario", scenarios),
        ("--protocol", protocols),
        ("--fault", faults),
        ("--property", properties),
    ] {
        let err = refused(&["run", flag, "no-such-thing"]);
        assert!(err.contains("`no-such-thing`"), "{err}");
        let named = known.iter().filter(|name| err.contains(**name)).count();
        assert!(named > 0 && err.len() < 250 && err.contains("`check list "), "{flag}: {err}");
    }
}

#[test]
fn a_number_out_of_range_ends_with_2_and_the_range() {
    for (arguments, range) in [
        (["run", "--brokers", "6"], "1..=5"),
        (["run", "--min-isr", "0"], "1..=5"),
        (["run", "--records", "21"], "0..=20"),
        (["run", "--max-states", "0"], "0"),
        (["run", "--max-seconds", "-1"], "1..=31536000"),
        (["run", "--moves", "-1"], "0..=20"),
    ] {
        let (code, out, err) = check(&arguments);
        assert_eq!((code, out.as_str()), (Some(exit::BAD_INPUT), ""), "{err}");
        assert!(err.contains(range) && err.lines().count() == 1, "{err}");
    }
}

#[test]
fn a_budget_that_the_clock_never_spends_ends_with_2_and_the_remedy() {
    for (arguments, remedy) in [
        (&["run", "--clock-jumps", "1"][..], "no clock jumps with a slow clock; add --clock exact"),
        (
            &["run", "--clock-setbacks", "1"],
            "no clock setbacks with a slow clock; add --clock exact",
        ),
        (&["run", "--scenario", "exact-clock", "--lag-checks", "1"], "use --lag-checks 0"),
        (&["run", "--scenario", "lag", "--clock", "exact"], "use --lag-checks 0"),
    ] {
        let err = refused(arguments);
        assert!(err.contains(remedy), "{err}");
    }
    for scenario in scenarios() {
        assert_eq!(scenario.bounds.never_spent().next(), None, "{}", scenario.name);
    }
}

#[test]
fn a_size_is_given_in_units_of_1024() {
    for size in ["1GiB", "1GB", "1G", "1024MiB", "1024M", "1048576KiB", "1073741824"] {
        let (code, out, err) =
            check(&["run", "--scenario", "round-behind", "--memory-limit", size]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{size}: {out}");
    }
    for size in ["", "G", "iB", "1iB", "1XB", "5K", "-1G", "99999999999G"] {
        let err = refused(&["run", &format!("--memory-limit={size}")]);
        assert!(err.contains("such as 512M, 16G or 16GiB, from 1M"), "{size}: {err}");
    }
}

/// A lasso is a path that ends in a cycle, which can repeat forever.
#[test]
fn a_lasso_is_reported_with_the_start_of_its_cycle() {
    let livelock = ["run", "--scenario", "fast-failover", "--fault", "t5-uses-leader-end"];
    let livelock = [&livelock[..], &["--property", "no-fair-livelock"]].concat();
    let (code, out, err) = check(&livelock);
    assert_eq!((code, err.as_str()), (Some(exit::NO_PROGRESS), ""), "{out}");
    let document = document(&livelock);
    let row = &document["runs"][0]["properties"][0];
    let first = row["round_from"].as_u64().expect("a step");
    let last = row["steps"].as_u64().expect("a step");
    assert!(0 < first && first <= last);
    assert!(out.contains(&format!("it repeats the steps from {first} on forever")), "{out}");
}

#[test]
fn a_loss_ends_with_12_and_shows_its_counterexample() {
    let (code, out, err) = check(&LOSS);
    assert_eq!((code, err.as_str()), (Some(exit::VIOLATION), ""), "{out}");
    let [title, table, verdict] = out.split("\n\n").collect::<Vec<_>>()[..] else {
        panic!("{out}")
    };
    assert_eq!(title.lines().count(), 2, "{out}");
    assert!(table.starts_with("step ") && table.contains("   9  b2 leads, so v1 is LOST"), "{out}");

    let labels = verdict.lines().filter_map(|line| Some(line.split_once(':')?.0));
    let labels: Vec<&str> = labels.filter(|label| !label.starts_with(' ')).collect();
    assert_eq!(labels, ["A committed record is LOST", "Cause", "Fix", "Next"], "{out}");
    assert!(out.ends_with("Next:  check explore --scenario one-crash --protocol kafka-0.10\n"));

    let verbose = printed(&[&LOSS[..], &["--verbose"]].concat());
    for detail in [
        "action: b2 applies the next metadata record\n",
        "✗ committed-survives: value 1 was committed at offset 0",
        "VIOLATED committed-survives in 9 steps",
        " generated, depth ",
        "\n  replay   conform replay out/one-crash-kafka-0.10-committed-survives.jsonl\n",
    ] {
        assert!(verbose.contains(detail) && !out.contains(detail), "{detail:?}: {verbose}");
    }
}

#[test]
#[ignore = "slow"]
fn a_progress_violation_ends_with_13_unless_something_worse_is_found() {
    let lost = ["run", "--scenario", "fast-failover", "--fault", "t5-uses-leader-end"];
    let (code, out, _) = check(&[&lost[..], &["--progress", "--verbose"]].concat());
    let worse = out.lines().any(|line| line.starts_with("always ") && line.contains("VIOLATED"));
    assert_eq!((code, worse), (Some(exit::NO_PROGRESS), false), "{out}");
    let (code, out, _) = check(&[&LOSS[..], &["--progress", "--verbose"]].concat());
    let both = out.lines().any(|line| line.starts_with("progress ") && line.contains("VIOLATED"));
    assert_eq!((code, both), (Some(exit::VIOLATION), true), "{out}");
}

#[test]
#[ignore = "slow"]
fn colour_is_for_people_alone_and_can_be_refused() {
    let file = "traces/diverge/kip101-scenario-1.jsonl";
    let run = |variables: &[(&str, &str)], arguments: &[&str]| {
        let mut command = std::process::Command::new(klog_support::binary("check"));
        for name in ["NO_COLOR", "CLICOLOR", "CLICOLOR_FORCE"] {
            command.env_remove(name);
        }
        let command = command.current_dir(klog_support::root()).args(arguments);
        CommandResult::from(command.envs(variables.iter().copied()).output().expect("it starts"))
            .out
    };
    let force = ("CLICOLOR_FORCE", "1");
    let no_colour = ("NO_COLOR", "1");

    let plain = run(&[], &["explain", file]);
    assert!(!plain.contains('\u{1b}'), "this is no terminal: {plain}");

    // Forced colour adds only escape sequences, and `NO_COLOR` overrides it.
    let coloured = run(&[force], &["explain", file]);
    assert!(coloured.contains("\u{1b}[1m\u{1b}[31mLOST\u{1b}[0m"), "{coloured}");
    let escapes = ["\u{1b}[1m", "\u{1b}[31m", "\u{1b}[0m"];
    assert_eq!(escapes.iter().fold(coloured, |text, code| text.replace(code, "")), plain);
    assert_eq!(run(&[force, no_colour], &["explain", file]), plain);

    // Output for machines never has colour.
    let document = run(&[force], &[&LOSS[..], &["--format", "junit"]].concat());
    assert!(document.contains("LOST") && !document.contains('\u{1b}'), "{document}");
}

#[test]
#[ignore = "slow"]
fn search_progress_is_printed_on_standard_error_alone() {
    // This scenario is too large for any machine to finish in two seconds. Naming the engine leaves
    // out the walks, which can take all of that time on a busy machine.
    let long = "run --scenario deep-all --engine levelwise --max-seconds 2 --show-progress";
    let long: Vec<&str> = long.split(' ').collect();
    let (code, out, err) = check(&[&long[..], &["json"]].concat());
    assert_eq!(code, Some(exit::INCOMPLETE), "{err}");
    assert!(out.starts_with("deep-all under klog\n") && !out.contains("per_second"), "{out}");
    let first: Value = serde_json::from_str(err.lines().next().expect("a line")).expect("JSON");
    assert!(first["seconds"].as_f64() >= Some(1.0) && first["unique"].as_u64() > Some(1), "{err}");
    let (_, _, err) = check(&[&long[..], &["line"]].concat());
    assert!(err.starts_with("\u{1b}[K") && err.ends_with("\r\u{1b}[K"), "{err:?}");
    let (_, _, err) = check(&[&long[..], &["none"]].concat());
    assert_eq!(err, "");
}

#[test]
#[ignore = "slow"]
fn progress_numbers_the_searches_of_any_failures() {
    let command = "run --brokers 3 --records 2 --failures 3 --threads 1 --max-seconds 3";
    let command: Vec<_> = command.split(' ').chain(["--show-progress", "json"]).collect();
    let (_, _, err) = check(&command);
    let first: Value = serde_json::from_str(err.lines().next().expect("a line")).expect("JSON");
    assert_eq!(first["scenario"], "search 1 of 8", "{err}");
}

#[test]
fn a_clean_run_ends_with_0_and_says_that_it_saw_everything() {
    let (code, out, err) = check(&["run", "--scenario", "fast-failover"]);
    assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{out}");
    assert!(out.contains("\nexhausted: ") && out.lines().count() <= 7, "{out}");
    let verbose = printed(&["run", "--scenario", "fast-failover", "--verbose"]);
    for counter in ["left unexpanded: 0", "rejected by guard", "memo hit rate", "cannot happen"] {
        assert!(verbose.contains(counter) && !out.contains(counter), "{counter}: {out}{verbose}");
    }
    assert_eq!(verbose.lines().last(), out.lines().last(), "both end with the verdict");
}

#[test]
fn a_loss_that_was_recorded_replays_on_the_real_code() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let to = folder.path().to_str().expect("UTF-8");
    let (code, out, err) = check(&[&LOSS[..], &["--record", to]].concat());
    assert_eq!((code, err.as_str()), (Some(exit::VIOLATION), ""), "{out}");
    let file = folder.path().join("one-crash-kafka-0.10-committed-survives.jsonl");
    assert!(out.contains(&format!("\nrecorded to {}\n", file.display())), "{out}");
    let ran = run("conform", &["replay", to, "--verbose"]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{}", ran.out);
    assert!(
        ran.out.contains("committed-survives.jsonl  files  6 steps  diverges as predicted in ")
    );

    // A different file of the same name is not overwritten, and the result is still printed.
    let text = fs::read_to_string(&file).expect("recorded");
    fs::write(&file, "mine\n").expect("a file");
    let (code, out, err) = check(&[&LOSS[..], &["--record", to]].concat());
    assert_eq!((code, err.lines().count()), (Some(exit::INTERNAL_ERROR), 1), "{err}");
    assert!(err.contains("already exists with different content; choose"), "{err}");
    assert!(out.contains("A committed record is LOST"), "the result is lost: {out}");
    assert_eq!(fs::read_to_string(&file).expect("still there"), "mine\n");
    assert!(text.ends_with('\n') && text.contains("\"kafka-0.10\""));

    // A folder that cannot be created is refused.
    let below = file.join("traces");
    let below = below.to_str().expect("UTF-8");
    let err = refused(&[&LOSS[..], &["--record", below]].concat());
    assert!(err.contains("choose a writable folder with --record"), "{err}");
}

#[test]
fn symmetry_reduction_is_the_default_where_it_is_sound() {
    let reduces = |flags: &[&str]| {
        printed(&[&["run", "--scenario", "fast-failover", "-v"], flags].concat())
            .contains("symmetry,")
    };
    let unsound = ["--fault", "keep-follower-leo-on-re-election"];
    assert!(reduces(&[]) && reduces(&["--fault", "truncate-to-hw"]));
    assert!(!reduces(&["--no-symmetry"]) && !reduces(&["--progress"]) && !reduces(&unsound));
    assert!(refused(&["run", "--symmetry", unsound[0], unsound[1]]).contains("progress_at_start"));
}

#[test]
fn a_bounded_run_ends_with_3_and_proves_nothing() {
    let arguments = ["run", "--scenario", "fast-failover", "--max-states", "500"];
    let (code, out, _) = check(&arguments);
    assert_eq!(code, Some(exit::INCOMPLETE), "{out}");
    assert!(out.contains("bounded by states: "), "{out}");
    assert!(!out.contains("holds"), "a cut run claims that something holds: {out}");
}

#[test]
fn a_witness_is_not_expected_within_changed_bounds() {
    let (code, out, _) = check(&["run", "--scenario=lag", "--lag-checks=0", "--acks=all", "-v"]);
    assert_eq!(code, Some(exit::OK), "changed bounds expect nothing: {out}");
    assert!(out.contains("not found: it cannot happen here"), "{out}");
}

#[test]
fn a_trace_that_cannot_be_read_ends_with_2_and_the_place() {
    let err = refused(&["show", "traces/diverge/missing.jsonl"]);
    assert!(err.contains("missing.jsonl: ") && err.contains("name a trace file"), "{err}");

    let whole = read("traces/diverge/kip101-scenario-1.jsonl");
    let last = whole.lines().count();
    let cut = whole.len() - 20;
    let field = "{\"step\":1,\"colour\":\"red\",";
    let cases = [
        (whole.replace("{\"step\":1,", field), "line 3, column ", "fix the line"),
        (whole.replace("\"version\":7", "\"version\":9"), "line 1: version 9", "use the program"),
        (whole[..cut].to_owned(), &format!("line {last}, column "), "the line is truncated"),
        (String::new(), "line 1: the file is empty", "record it again"),
    ];
    let folder = tempfile::tempdir().expect("a temporary folder");
    for (i, (bad, place, remedy)) in cases.iter().enumerate() {
        let file = folder.path().join(format!("bad-{i}.jsonl"));
        fs::write(&file, bad).expect("a temporary file");
        let err = refused(&["show", file.to_str().expect("UTF-8")]);
        assert!(err.contains(place) && err.contains(remedy), "case {i}: {err}");
    }
}

#[test]
fn a_changed_trace_is_shown_with_a_note() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("x.jsonl");
    let text = read("traces/diverge/kip101-scenario-1.jsonl");
    fs::write(&file, text.replace("\"committed-survives\"", "\"hw-in-log\"")).expect("a file");
    let (code, out, err) = check(&["show", file.to_str().expect("UTF-8")]);
    assert_eq!(code, Some(exit::OK), "{err}");
    assert!(out.contains("hw-in-log: violated"), "{out}");
    assert!(err.contains("line 1: the fingerprint of this text is ") && err.lines().count() == 1);
}

/// Returns every committed trace with its text.
fn traces() -> Vec<(String, String)> {
    let names = files(".jsonl").into_iter();
    let names = names.filter(|file| file.starts_with("traces/"));
    names.map(|file| (file.clone(), read(&file))).collect()
}

#[test]
#[ignore = "slow"]
fn every_trace_can_be_shown_and_drawn() {
    for (file, _) in traces() {
        let (code, out, err) = check(&["show", &file]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{file}");
        assert!(out.contains("\nthe real code "), "{file}: {out}");
        let (code, out, err) = check(&["show", &file, "--as", "svg"]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{file}");
        assert!(out.starts_with("<svg") && out.ends_with("</svg>\n"), "{file}");
    }
}

#[test]
fn a_trace_is_exported_in_each_format() {
    let file = "traces/diverge/kip101-scenario-1.jsonl";
    for (format, begins) in [
        ("html", "<!DOCTYPE html>"),
        ("mermaid", "sequenceDiagram\n"),
        ("plantuml", "@startuml\n"),
        ("itf", "{\"#meta\""),
        ("dot", "digraph "),
        ("rust-test", "//! "),
    ] {
        let (code, out, err) = check(&["export", file, "--to", format]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{format}");
        assert!(out.starts_with(begins), "{format}: {out}");
        let known = refused(&["export", file, "--to", "no-such-thing"]);
        assert!(known.contains("'no-such-thing'") && known.contains(format), "{known}");
    }
    assert!(refused(&["export", "none.jsonl", "--to", "dot"]).contains("name a trace file"));
}

/// The keys of the JSON report, of a run in it, and of a result row. docs/check.schema.json
/// describes them.
pub const DOCUMENT: [&str; 5] = ["result", "schema", "runs", "answers", "exit"];
pub const RUN: [&str; 28] = [
    "scenario",
    "protocol",
    "faults",
    "bounds",
    "verdict",
    "bounded_by",
    "generated",
    "unique",
    "depth",
    "seconds",
    "peak_rss_bytes",
    "properties",
    "actions",
    "tried",
    "unreached",
    "refused",
    "boundary_cut",
    "outside_claim",
    "exempt",
    "symmetry",
    "symbolic",
    "collision_probability",
    "memo_hit_rate",
    "audit",
    "panic",
    "spilled_bytes",
    "resumed_levels",
    "disk",
];
pub const ROW: [&str; 8] =
    ["id", "kind", "result", "expected", "expected_steps", "steps", "round_from", "trace"];
/// The keys whose values vary between runs, or depend on where the states were stored.
pub const MEASURED: [&str; 5] =
    ["seconds", "peak_rss_bytes", "memo_hit_rate", "spilled_bytes", "resumed_levels"];

fn keys(value: &Value) -> BTreeSet<&str> {
    let object = value.as_object().expect("an object");
    object.keys().map(String::as_str).collect()
}

/// Returns the JSON output of a run, without measurements such as time and memory.
fn document(arguments: &[&str]) -> Value {
    let arguments = [arguments, &["--format", "json"]].concat();
    let (_, out, err) = check(&arguments);
    assert_eq!(err, "");
    let mut document: Value = serde_json::from_str(&out).expect("one JSON document");
    for run in document["runs"].as_array_mut().expect("a list of runs") {
        for name in MEASURED {
            let measured = run.as_object_mut().expect("an object").remove(name);
            let has_value = name != "memo_hit_rate" || run["symbolic"] == false;
            assert_eq!(measured.map(|value| value.is_number()), Some(has_value), "{name}");
        }
    }
    document
}

#[test]
fn the_document_has_exactly_its_documented_keys() {
    let document = document(&LOSS);
    assert_eq!(document["schema"], "klog-check/1");
    assert_eq!(document["exit"], exit::VIOLATION);
    assert_eq!(keys(&document), BTreeSet::from(DOCUMENT));
    let run = &document["runs"][0];
    let mut expected = BTreeSet::from(RUN);
    expected.retain(|key| !MEASURED.contains(key));
    assert_eq!(keys(run), expected);
    assert_eq!(run["verdict"], "exhausted");
    assert_eq!(run["bounded_by"], Value::Null);
    let rows = run["properties"].as_array().expect("a list of rows");
    assert_eq!(
        rows.len(),
        Property::invariants().count() + Witness::TABLE.len() + 1,
        "and data-loss"
    );
    for row in rows {
        assert_eq!(keys(row), BTreeSet::from(ROW));
    }
    let first = &rows[0];
    assert_eq!(
        (&first["id"], &first["result"]),
        (&"committed-survives".into(), &"violated".into())
    );
    assert!(first["steps"].as_u64().is_some_and(|n| n > 0));
}

#[test]
#[ignore = "slow"]
fn two_runs_print_the_same_but_for_what_they_measure() {
    assert_eq!(document(&LOSS).to_string(), document(&LOSS).to_string());
}

#[test]
#[ignore = "slow"]
fn one_property_alone_is_checked_as_among_all() {
    let all = document(&LOSS);
    let one = document(&[&LOSS[..], &["--property", "logs-match"]].concat());
    let rows = one["runs"][0]["properties"].as_array().expect("a list of rows");
    assert_eq!(rows.len(), 1);
    let among = all["runs"][0]["properties"].as_array().expect("a list of rows");
    assert!(among.contains(&rows[0]));
}

#[test]
fn the_lists_name_what_there_is() {
    let is_listed = |file: &str| !file.contains("/core/") && !file.contains("/kafka");
    for (what, count) in [
        ("faults", Fault::ALL.len()),
        ("properties", PROGRESS.len() + Witness::TABLE.len() + Property::ALL.len()),
        ("cases", klog_check::cases::cases().count()),
        ("scenarios", scenarios().len() + with_wrong_disks().len()),
        ("actions", klog_trace::ActionKind::NAMES.len()),
        ("traces", traces().iter().filter(|(file, _)| is_listed(file)).count()),
    ] {
        let (code, out, err) = check(&["list", what]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""));
        // Skip the indented lines, which hold the details of an entry.
        let things = out.lines().filter(|line| !line.starts_with(' '));
        assert_eq!(things.count(), count, "{what}: {out}");
    }
}

#[cfg(target_os = "linux")]
#[test]
fn a_result_that_cannot_be_printed_is_no_success() {
    for (name, arguments, code) in [
        ("check", "list faults > /dev/full", exit::INTERNAL_ERROR),
        ("conform", "replay traces/diverge --disk memory > /dev/full", exit::INTERNAL_ERROR),
        ("klog", "replica-demo > /dev/full", exit::IO_ERROR),
    ] {
        let ran = klog_support::run_in_shell(name, "", arguments);
        assert_eq!(ran.code, Some(code), "{name}: {}", ran.err);
        assert_eq!(ran.err.lines().count(), 1, "{name}: {}", ran.err);
    }
}

#[test]
fn a_trace_is_explained_compared_and_found_in_words() {
    let file = "traces/diverge/kip101-scenario-1.jsonl";
    // `explain` names the violated property only with `--verbose`.
    let (code, out, _) = check(&["explain", file]);
    assert_eq!(code, Some(exit::OK));
    assert!(out.contains("b2 follows b1, and TRUNCATES v1") && !out.contains('✗'), "{out}");
    let out = printed(&["explain", file, "--verbose"]);
    assert!(out.contains("        ✗ committed-survives: value 1 was committed"), "{out}");

    // `compare` finds the first difference of two protocols, or says that there is none.
    let as_told = "traces/diverge/kip101-scenario-1-as-told.jsonl";
    let (code, out, _) = check(&["compare", "kafka-0.10", "kafka-0.11", "--trace", as_told]);
    assert_eq!(code, Some(exit::OK));
    assert!(out.starts_with("kafka-0.10 and kafka-0.11 first differ in step 14."), "{out}");
    let same = |rules| printed(&["compare", rules, rules, "--trace", file]);
    let out = same("kafka-0.10");
    assert!(
        out.contains("and kafka-0.10 behave the same in all 9 steps of this trace.\n"),
        "{out}"
    );
    let out = same("klog");
    assert!(out.contains("It cannot take step 6 (b2 restarts"), "{out}");

    assert!(refused(&["explore", file, "--crashes", "2"]).contains("remove the other options"));
    assert!(refused(&["compare", "klog", "kafka-9", "--trace", file]).contains("list protocols"));

    // `find` has a path, an empty path, no path, a search that is cut short, and a typing error.
    let find = |what: &str, more: &[&str]| {
        check(&[&["find", what, "--scenario", "fast-failover"], more].concat())
    };
    let (code, out, _) = find("controller.leader = b2", &[]);
    assert!(
        code == Some(exit::OK) && out.contains("\n1 step of fast-failover under klog\n"),
        "{out}"
    );
    let (_, here, _) = find("b1.leo = 0", &[]);
    assert!(here.contains("\n0 steps of fast-failover"), "it is so at the start: {here}");
    let (never, ..) = find("b1.leo = 9", &[]);
    assert_eq!(never, Some(exit::NOT_FOUND));
    let (bounded, ..) = find("b1.leo = 9", &["--max-states", "10"]);
    assert_eq!(bounded, Some(exit::INCOMPLETE));
    let (code, _, slip) = find("b1.hwm = 1", &[]);
    assert!(code == Some(exit::BAD_INPUT) && slip.contains("did you mean `hw`?"), "{slip}");

    assert!(printed(&["completions", "bash"]).contains("complete -F _check"));
}

/// The state counts may change only when the protocol's state space does. So this test fails if a
/// reduction or an optimization of the search misses states.
#[test]
#[ignore = "slow"]
fn the_standard_suite_passes_takes_every_action_and_keeps_its_counts() {
    let document = document(&[]);
    assert_eq!(document["exit"], exit::OK);
    let runs = document["runs"].as_array().expect("a list of runs");

    // No scenario has an operator who forces elections; only this flag adds one.
    let forced = "run --brokers 2 --records 1 --forced-elections 1 --fences 1 --power-losses 1";
    let forced = self::document(&forced.split(' ').collect::<Vec<_>>());
    for kind in klog_trace::ActionKind::NAMES {
        let mut with_forced = runs.iter().chain([&forced["runs"][0]]);
        assert!(with_forced.any(|run| run["actions"][kind].as_u64() > Some(0)), "no {kind}");
    }

    let columns = ["scenario", "protocol", "verdict", "unique", "outside_claim", "depth"];
    let line = |run: &Value| columns.map(|key| run[key].to_string().replace('"', "")).join(",");
    // Keep the searches of Kafka's versions, and those without a broken rule.
    let compared = runs
        .iter()
        .filter(|run| run["protocol"].to_string().contains("kafka") || run["faults"][0].is_null());
    // This search ends at its one goal. The whole scenario is too large without symmetry.
    let compared = compared.filter(|run| run["scenario"] != "stale-truncation");
    // The suite searches klog's scenarios up to symmetry, but a changed rule may have every state.
    let counted = compared.map(|run| match run["scenario"].as_str() {
        Some(name) if run["symmetry"] == true && run["failures"].is_null() => {
            let base = if run["wrong_disks"].is_null() { "plain-isr" } else { "klog" };
            let args = ["run", "--scenario", name, "--protocol", base, "--no-symmetry"];
            // Only this engine counts the depth.
            let args = [&args[..], &["--engine", "levelwise"]].concat();
            format!("{}\n{}", line(&self::document(&args)["runs"][0]), line(run))
        }
        // A symbolic search has no depth to compare, which is the last column.
        _ if run["symbolic"] == true => line(run).trim_end_matches(char::is_numeric).to_owned(),
        _ => line(run),
    });
    let lines: Vec<String> = [columns.join(",")].into_iter().chain(counted).collect();
    golden("model/check/state-counts.csv", &(lines.join("\n") + "\n"));
}

//! Output and exit codes of `check`.

use std::collections::BTreeSet;
use std::fs;

use klog_model::fault::Fault;
use klog_search::scenario::{scenarios, with_wrong_disks};
use klog_trace::progress::PROGRESS;
use klog_trace::property::Property;
use klog_trace::witness::Witness;
use serde_json::Value;

use klog_support::{CommandResult, UPDATE, exit, files, golden, read, run, sized};

/// The arguments of a short search that finds a lost record.
const LOSS: [&str; 5] = ["run", "--scenario", "one-crash", "--protocol", "kafka-0.10"];

/// Runs `check`. Returns its exit code, its standard output and its standard error.
fn check(arguments: &[&str]) -> (Option<i32>, String, String) {
    let CommandResult { code, out, err } = run("check", arguments);
    (code, out, err)
}

/// Runs a command that must be rejected, and returns its one line of standard error.
pub fn refused(arguments: &[&str]) -> String {
    let (code, out, err) = check(arguments);
    assert_eq!((code, out.as_str()), (Some(exit::BAD_INPUT), ""), "{arguments:?}: {err}");
    assert_eq!(err.lines().count(), 1, "{arguments:?}: {err}");
    err
}

#[test]
fn no_scenario_has_a_budget_that_its_clock_never_spends() {
    for scenario in scenarios() {
        assert_eq!(scenario.bounds.never_spent().next(), None, "{}", scenario.name);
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
    for (file, _) in traces().into_iter().step_by(sized(10, 1)) {
        let (code, out, err) = check(&["show", &file]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{file}");
        assert!(out.contains("\nthe real code "), "{file}: {out}");
        let (code, out, err) = check(&["show", &file, "--as", "svg"]);
        assert_eq!((code, err.as_str()), (Some(exit::OK), ""), "{file}");
        assert!(out.starts_with("<svg") && out.ends_with("</svg>\n"), "{file}");
    }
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
        ("cases", klog_verify::cases::cases().count()),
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
    let has_every_state = sized(std::env::var_os(UPDATE).is_some(), true);
    let counted = compared.map(|run| match run["scenario"].as_str() {
        Some(name) if run["symmetry"] == true && run["failures"].is_null() => {
            if !has_every_state {
                return line(run);
            }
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
    let file = "model/verify/state-counts.csv";
    if has_every_state {
        golden(file, &(lines.join("\n") + "\n"));
    }
    let known = read(file);
    for line in lines {
        assert!(
            line.lines().all(|line| known.lines().any(|same| same == line)),
            "{file} lacks {line}"
        );
    }
}

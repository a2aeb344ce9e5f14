//! Runs `conform search` on programs behind a pipe.

use std::fs;

use schemars::generate::SchemaSettings;
use serde_json::{Value, json};

use klog_support::{CommandResult, golden, read, run, unwrapped};

const BACKUP: &str = "tests/examples/backup.py";
const GREETING: &str = r#"echo '{"protocol":2}'"#;
const IDLE: &str = r#"{"state":0,"log":[],"hw":0}"#;

fn search(command: &str, flags: &[&str]) -> CommandResult {
    run("conform", &[&["search", "--exec", command], flags].concat())
}

/// A program that responds to every question with this line, which the shell expands.
fn answering(response: &str) -> String {
    let response = response.replace('"', "\\\"");
    format!("{GREETING}; while read -r line; do n=$((n + 1)); echo \"{response}\"; done")
}

/// The example with some changes, in a folder that must be kept.
fn changed(changes: &[(&str, &str)]) -> (tempfile::TempDir, String) {
    let mut text = read(BACKUP);
    for (right, wrong) in changes {
        assert!(text.contains(right), "{right}");
        text = text.replace(right, wrong);
    }
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("replica.py");
    fs::write(&path, text).unwrap();
    (folder, format!("python3 {}", path.display()))
}

const ANY_EPOCH: (&str, &str) =
    (r#""log" in body and body["epoch"] >= state["epoch"]"#, r#""log" in body"#);

#[test]
fn the_schema_of_the_pipe_is_made_from_the_types() {
    let generator = SchemaSettings::draft2020_12().into_generator();
    let schema = generator.into_root_schema_for::<klog_blackbox::exec::Line<'_>>();
    golden("docs/search.schema.json", &(serde_json::to_string_pretty(&schema).unwrap() + "\n"));
}

#[test]
fn the_manual_shows_the_whole_example() {
    assert!(read("docs/searching.md").contains(&read(BACKUP)));
}

#[test]
fn a_program_that_breaks_the_protocol_gets_one_line() {
    for (command, words) in [
        ("echo oh no >&2; exit 4".into(), "did not greet, but ended (exit status: 4): oh no"),
        (r#"echo '{"protocol":1}'"#.into(), "speaks protocol 1"),
        (r#"echo '{"protocol":2,"power-loss":true}'"#.into(), "write `power_losses`"),
        (r#"echo '{"protocol":2,"partitions":true}'"#.into(), "unknown field `partitions`"),
        (answering(r#"{"state":0,"log":[],"hw":0,"acks":[]}"#), "unknown field `acks`"),
        (
            answering(r#"{"state":0,"log":[0],"epochs":[1,1],"hw":0}"#),
            "2 `epochs` for a `log` of 1",
        ),
        (r#"echo '{"protocol":2,"clock":true}'"#.into(), "a `clock`, but no `timers`"),
        (r#"echo '{"protocol":2,"accept":["losses"]}'"#.into(), "`losses` is no stall"),
        (answering(r#"{"state":0,"log":[],"hw":0,"set":{"a":"soon"}}"#), "a duration must be"),
        (answering(r#"{"state":0,"log":[],"hw":0,"learners":[7]}"#), "names broker 7"),
        (answering("hello"), "printed `hello`"),
        (answering(r#"{"state":0,"hw":0}"#), "missing field `log`"),
        (answering(r#"{"log":[],"hw":0}"#), "without a `state`"),
        (answering(r#"{"state":$n,"log":[],"hw":0}"#), "answers one question in two ways"),
        (answering(r#"{"state":0,"log":[],"hw":0,"send":[{"to":7,"body":0}]}"#), "names broker 7"),
        (format!("{GREETING}; read -r line; exec yes '{IDLE}'"), "printed several lines"),
        (format!("{GREETING}; read -r line; exec cat /dev/zero"), "more than 1 MiB"),
    ] {
        let result = search(&command, &[]);
        let error = result.err.lines().last().unwrap_or_default();
        assert!(result.code == Some(2) && error.contains(words), "{command}: {}", result.err);
    }
}

#[test]
#[ignore = "slow"]
fn a_program_that_hangs_is_an_error() {
    let result = search(&format!("{GREETING}; read -r line; echo '{IDLE}'; exec sleep 100"), &[]);
    assert!(result.code == Some(2) && result.err.contains("within 10 s"), "{}", result.err);
}

#[test]
fn every_format_reports_a_death_as_text() {
    let dying = format!("{GREETING}; read -r line; echo '<b>100% \"dead\"' >&2; exit 1");
    let printed = |format| {
        let result = search(&dying, &["--format", format]);
        assert_eq!(result.code, Some(17), "{}", result.err);
        result.out
    };

    assert!(printed("human").contains("b1 ended (exit status: 1): <b>100% \"dead\""));
    let document: Value = serde_json::from_str(&printed("json")).unwrap();
    assert_eq!(document["finding"]["header"]["finding"]["kind"], "death");
    assert!(printed("jsonl").lines().all(|line| serde_json::from_str::<Value>(line).is_ok()));
    assert!(printed("github").starts_with("::error title=keeps-running::"));

    let xml = printed("junit");
    let xml = roxmltree::Document::parse(&xml).unwrap();
    assert_eq!(xml.root_element().attribute("failures"), Some("1"));
}

#[test]
fn every_format_reports_an_error() {
    let printed = |format| {
        let result = search(&answering("<oops>"), &["--format", format]);
        assert_eq!(result.code, Some(2), "{}", result.err);
        assert!(result.out.contains("oops"), "{format}: {}", result.out);
        result.out
    };

    let document: Value = serde_json::from_str(&printed("json")).unwrap();
    assert_eq!((&document["verdict"], &document["exit"]), (&json!("error"), &json!(2)));
    assert!(printed("jsonl").lines().all(|line| serde_json::from_str::<Value>(line).is_ok()));
    assert!(printed("github").starts_with("::error "));

    let xml = printed("junit");
    let xml = roxmltree::Document::parse(&xml).unwrap();
    assert_eq!(xml.root_element().attribute("errors"), Some("1"));
}

#[test]
fn an_interruption_gives_a_report_even_if_the_program_hangs() {
    for greeting in ["", &format!("{GREETING};")] {
        let program = format!("{greeting} kill -s INT $PPID; read -r line; read -r line");
        let result = search(&program, &["--format", "json"]);
        let document: Value = serde_json::from_str(&result.out).unwrap();
        assert_eq!((result.code, &document["verdict"]), (Some(130), &json!("interrupted")));
    }
}

#[test]
fn a_death_is_quoted_by_its_message_in_four_languages() {
    for (stack, quoted) in [
        (
            "panic: no log\n\ngoroutine 1 [running]:\nmain.main()\n\t/a.go:5 +0x1\nexit status 2",
            "panic: no log",
        ),
        (
            "Exception in thread \"main\" A: outer\n\tat B.c\nCaused by: C: no log\n\t... 3 more",
            "Caused by: C: no log",
        ),
        (
            "Traceback (most recent call last):\n  File \"a.py\"\nKeyError: no log\nsecond line",
            "KeyError: no log",
        ),
        (
            "\nthread 'main' (7) panicked at a.rs:5:9:\nno log\nstack backtrace:\n  0: a\nnote:",
            "no log, at a.rs:5:9",
        ),
    ] {
        let stderr = shlex::try_quote(&format!("a line of its log\n{stack}")).unwrap().into_owned();
        let dying = format!("{GREETING}; read -r line; printf '%s\\n' {stderr} >&2; exit 1");
        let document: Value =
            serde_json::from_str(&search(&dying, &["--format", "json"]).out).unwrap();
        let how = &document["finding"]["header"]["finding"]["how"];
        assert_eq!(how, &json!(format!("ended (exit status: 1): {quoted}")));
    }
}

#[test]
#[ignore = "slow"]
fn neither_threads_nor_a_program_that_sleeps_change_the_report() {
    let sleeps = ("    question = ", "    __import__(\"time\").sleep(0.0005)\n    question = ");
    for (bug, code) in [(&[][..], 0), (&[ANY_EPOCH], 17)] {
        let report = |changes: &[(&str, &str)], threads| {
            let (_folder, command) = changed(&[bug, changes].concat());
            let result =
                search(&command, &["--effort=0.01", "--format=json", "--threads", threads]);
            assert_eq!(result.code, Some(code), "{}", result.err);

            let mut document: Value = serde_json::from_str(&result.out).unwrap();
            document["runs"]
                .as_array_mut()
                .unwrap()
                .iter_mut()
                .for_each(|run| run["seconds"] = json!(0));
            document
        };
        let alone = report(&[], "1");
        assert_eq!(report(&[], "4"), alone);
        assert_eq!(report(&[sleeps], "3"), alone);
    }
}

#[test]
#[ignore = "slow"]
fn a_bug_of_late_epochs_is_found_unless_the_time_ends() {
    let rare = r#"(body["epoch"] >= state["epoch"] or state["epoch"] > 4 and state["hw"] > 3)"#;
    let rare = format!("{} and {rare}", ANY_EPOCH.1);
    assert_eq!(search(&changed(&[(ANY_EPOCH.0, &rare)]).1, &[]).code, Some(17));
    assert_eq!(search(&format!("python3 {BACKUP}"), &["--max-seconds", "1"]).code, Some(3));
}

#[test]
#[ignore = "slow"]
fn the_order_of_keys_counts_unless_the_program_shuffles_them() {
    let size = ["--failures", "1"];
    // Both orders have the same values. Only one of them can be reached first.
    let ends = "    log, hw, leads =";
    let with = |order: &str| {
        let check = format!("    assert list(state[\"ends\"]) != {order}\n{ends}");
        let later = check.replace("assert ", "assert kind != \"produce\" or ");
        search(&changed(&[(ends, &later)]).1, &size).code
    };
    assert_eq!([with(r#"["2", "3"]"#), with(r#"["3", "2"]"#)], [Some(17); 2]);

    let shuffle =
        r#"{"state": dict(__import__("random").sample(list(state.items()), len(state))),"#;
    assert_eq!(search(&changed(&[(r#"{"state": state,"#, shuffle)]).1, &size).code, Some(0));
}

#[test]
#[ignore = "slow"]
fn reads_and_snapshots_go_through_the_pipe() {
    let outcome = |changes: &[(&str, &str)]| {
        let (_folder, command) = changed(changes);
        let result = search(&command, &["--effort=0.01", "--format=json"]);
        let document: Value = serde_json::from_str(&result.out).unwrap();
        (result.code, document["finding"]["header"]["finding"]["kind"].clone())
    };
    let view = r#"view = {"log": log, "#;

    let greeting = (r#"{"protocol": 2}"#, r#"{"protocol": 2, "reads": True}"#);
    let serves = r#"reads = [given["read"]] if "read" in given and leads else []
    view = {"served": [{"read": read, "end": hw} for read in reads], "log": log, "#;
    assert_eq!(outcome(&[greeting, (view, serves)]), (Some(17), json!("stale-read")));

    let compacts = |start| format!(r#"view = {{"log_start": {start}, "log": log[{start}:], "#);
    assert_eq!(outcome(&[(view, &compacts(r#"state["hw"]"#))]), (Some(0), Value::Null));
    assert_eq!(outcome(&[(view, &compacts("len(log)"))]), (Some(17), json!("early-snapshot")));
    assert_eq!(outcome(&[(view, &compacts(r#"state["hw"]"#)), ANY_EPOCH]).0, Some(17));
}

#[test]
fn a_replay_prints_junit() {
    let result =
        run("conform", &["replay", "traces/diverge/without-epochs.jsonl", "--format", "junit"]);
    let xml = roxmltree::Document::parse(&result.out).unwrap();
    let counts = ["tests", "failures"].map(|name| xml.root_element().attribute(name));
    assert_eq!((result.code, counts), (Some(0), [Some("2"), Some("0")]));
}

#[test]
#[ignore = "slow"]
fn a_silent_program_is_vacuous() {
    let result = search(&answering(IDLE), &[]);
    assert!(result.code == Some(15) && result.out.contains("b1 does not say"), "{}", result.out);
}

#[test]
#[ignore = "slow"]
fn the_bug_of_the_manual_is_found_recorded_and_replayed() {
    let (folder, buggy) = changed(&[ANY_EPOCH]);
    let traces = folder.path().join("out").display().to_string();
    let found = search(&buggy, &["--record", &traces]);
    assert_eq!(found.code, Some(17), "{}", found.err);

    let manual = read("docs/searching.md");
    let quoted: Vec<&str> = manual.lines().filter_map(|line| line.strip_prefix("> ")).collect();
    assert!(unwrapped(&found.out).contains(&quoted[..2].join(" ")), "{}", found.out);

    let replay = |command: &str| run("conform", &["replay", &traces, "--exec", command]).code;
    assert_eq!(replay(&buggy), Some(17));
    assert_eq!(replay(&format!("python3 {BACKUP}")), Some(0));

    // A harmless message before each copy neither hides the bug nor counts as one.
    let hello = ("send += [", r#"send += [{"to": to, "body": {}} for to in backups] + ["#);
    assert_eq!(replay(&changed(&[ANY_EPOCH, hello]).1), Some(17));
    assert_eq!(replay(&changed(&[hello]).1), Some(0));
    assert_eq!(run("conform", &["replay", &traces]).code, Some(2));
}

#[test]
#[ignore = "slow"]
fn a_program_that_keeps_its_state_has_the_same_states_by_its_digest() {
    let keeping = |digest: &str, bug: &[(&str, &str)]| {
        let responding = format!(
            "answer = step(question[\"id\"], live.get(question[\"id\"]), question[\"input\"])\n    \
             state = live[question[\"id\"]] = answer.pop(\"state\")\n    \
             print(json.dumps({{**answer, \"digest\": {digest}}}), flush=True)"
        );
        let example = read(BACKUP);
        let response = (example.lines().last().unwrap().trim(), &responding[..]);
        let greeting = (r#"{"protocol": 2}"#, "dict(protocol=2, keeps_state=True)");
        let brokers = ("for line in", "live = {}\nfor line in");
        changed(&[&[greeting, brokers, response], bug].concat())
    };
    let size = ["--failures", "1"];

    let (_folder, whole) = keeping("state", &[]);
    assert_eq!(search(&whole, &size).out, search(&format!("python3 {BACKUP}"), &size).out);

    let skips = [
        ("state=True", "state=True, skips=True"),
        ("    print(json.dumps({**", "    \"skip\" in question or print(json.dumps({**"),
    ];
    let (_folder, skipping) = keeping("state", &skips);
    let brief = ["--effort", "0.01"];
    assert_eq!(search(&skipping, &brief).out, search(&whole, &brief).out);

    let (_folder, partial) = keeping("state[\"log\"]", &[]);
    assert!(search(&partial, &size).err.contains("in two ways"));

    let ignored_timer = ("state=True", "state=True, timers=['ignored']");
    assert_eq!(search(&keeping("None", &[ignored_timer]).1, &brief).code, Some(15));

    let (_folder, none) = keeping("None", &[ANY_EPOCH]);
    assert_eq!(search(&none, &[]).code, Some(17));
}

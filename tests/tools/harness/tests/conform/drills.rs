//! The drills: what `check drill` finds, and how `conform drill` judges what a driver tells it.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use klog_drill::catalogue;
use klog_drill::forecast::{Prediction, predict};
use klog_support::{
    CommandResult, binary, exit, golden, installed, root, run, run_in, sized, unwrapped,
};
use klog_verify::names;
use serde_json::{Value, json};
use tempfile::{TempDir, tempdir};

// ---- The search ----

#[test]
#[ignore = "slow"]
fn the_stored_drills_are_what_the_search_finds() {
    let folder = tempdir().unwrap();
    let ran = run_in(folder.path(), "check", &["drill", "--all", "--write", "drills.jsonl"]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    golden(catalogue::PATH, &fs::read_to_string(folder.path().join("drills.jsonl")).unwrap());
}

#[test]
#[ignore = "slow"]
fn klog_keeps_every_record_in_every_stored_drill() {
    let klog = names::protocol("klog").unwrap();
    for drill in catalogue::stored() {
        assert_eq!(predict(&drill, &klog), Prediction::Kept, "{}", drill.name);
    }
}

#[test]
fn the_models_of_releases_lose_records_where_the_releases_do() {
    let drills = catalogue::stored();
    for (name, protocol, expected) in [
        ("truncate-to-hw", "kafka-0.10.2", Prediction::Lost),
        ("truncate-to-hw", "kafka-0.11", Prediction::Kept),
        ("last-replica-standing-without-elr", "kafka-0.11", Prediction::NotSetUp),
        ("X1", "kafka-3.9", Prediction::Lost),
        ("truncate-without-leader", "fluss-0.9", Prediction::Lost),
        ("truncate-without-leader", "kafka-4.4", Prediction::Kept),
        ("X1", "kafka-4.4", Prediction::Lost),
    ] {
        let drill = drills.iter().find(|drill| drill.name == name).expect(name);
        let protocol = names::protocol(protocol).unwrap();
        assert_eq!(predict(drill, &protocol), expected, "{name} under {}", protocol.name);
    }
}

#[test]
fn a_search_prints_its_drill_or_says_that_it_is_bounded() {
    let ran = run("check", &["drill", "--fault", "acknowledge-on-append", "--steps", "3"]);
    assert!(ran.out.contains("cut b1's links"), "{}", ran.out);
    assert!(ran.out.starts_with("An operator can force a loss"), "{}{}", ran.out, ran.err);
    assert!(ran.out.contains("pause b2, whose session will expire"), "{}", ran.out);
    let ran = run("check", &["drill", "--steps", "4"]);
    assert!(
        ran.out.starts_with("klog has no drill") && ran.out.contains("Bounded:"),
        "{}",
        ran.out
    );
}

#[test]
fn every_released_drill_keeps_its_name_and_each_outage_has_each_order() {
    let released = "truncate-to-hw last-replica-standing-without-elr X1 follower-hw \
        truncate-without-leader truncate-to-hw+follower-hw epoch-lookup-exact X1-read \
        hw-under-min-isr acknowledge-on-append acknowledge-by-follower-hw \
        waiters-survive-lost-leadership serve-consumer-past-hw elect-outside-isr \
        unclean-counts-as-clean";
    let orders = |kind| [123, 132, 213, 231, 312, 321].map(|order| format!("{kind}-{order}"));
    let outages = ["outage", "outage-lagging", "outage-drop-tail"].into_iter().flat_map(orders);
    let drills = catalogue::stored();
    for name in released.split(' ').map(String::from).chain(outages) {
        assert!(drills.iter().any(|drill| drill.name == name), "{name}");
    }
}

// ---- The verdicts ----

/// The toy driver, which pretends to be a cluster. These variables set it up:
///
/// - `ELECTS`: the broker that leads after a stop
/// - `KEEPS`: a shell pattern for the quoted values that its log keeps, so `*[!1]?` loses `"r1"`
/// - `ON_STOP`: its response to a stop
/// - `GREETS`: more fields for its greeting
///
/// It appends each request to the file `requests`. It also starts a child process and writes its id
/// to the file `helpers`, so that a test can check that no process is left behind.
const DRIVER: &str = r#"
echo '{"protocol":1,"system":"toy <&>"'"$GREETS}"
sleep 600 >/dev/null 2>&1 &
echo $! >>helpers
leader=1 acknowledged= values=
while read -r line; do
  echo "$line" >>requests
  case $line in
    *'"op":"status"'*) echo "{\"leader\":$leader,\"acknowledged\":[${acknowledged#,}]}" ;;
    *'"op":"read"'*) echo "{\"values\":[${values#,}]}" ;;
    *'"op":"write"'*)
      value=${line##*:} value=${value%?}
      acknowledged=$acknowledged,$value
      case $value in $KEEPS) values=$values,$value ;; esac
      echo '{}' ;;
    *'"op":"stop"'*) leader=$ELECTS; echo "${ON_STOP:-{\}}" ;;
    *) echo '{}' ;;
  esac
done
"#;

/// Writes the toy driver, and a drill that takes these steps before b1 stops and b2 must lead.
pub fn toy(before: &[Value]) -> TempDir {
    // Every drill begins by writing record 1, so a `write` among the steps is of record 2. Each
    // step says what to `do`, and the situation that the model expects `then`.
    let acknowledged = if before.contains(&json!("write")) { json!([1, 2]) } else { json!([1]) };
    let step = |operation: &Value, leader| {
        let acknowledged =
            if operation.get("pause").is_some() { &json!([1]) } else { &acknowledged };
        let situation = json!({"leader": leader, "isr": [], "acknowledged": acknowledged});
        json!({"do": operation, "then": [situation]})
    };
    let steps = before.iter().map(|operation| step(operation, 1));
    let steps: Vec<_> = steps.chain([step(&json!({"stop": 1}), 2)]).collect();
    let drill =
        json!({"name": "toy", "loses": "acknowledged", "causes": [["why"]], "steps": steps});
    let folder = tempdir().unwrap();
    let header = r#"{"format":"klog-drills","version":1}"#;
    fs::write(folder.path().join("toy.jsonl"), format!("{header}\n{drill}\n")).unwrap();
    fs::write(folder.path().join("toy.sh"), DRIVER).unwrap();
    folder
}

/// Runs the toy drill in `folder` with this shell command as the driver.
pub fn drill(folder: &TempDir, driver: &str, flags: &[&str]) -> CommandResult {
    let words = ["drill", "--drills", "toy.jsonl", "--pace-ms", "10", "--driver", driver];
    let ran = run_in(folder.path(), "conform", &[&words, flags].concat());
    assert_helpers_end(folder.path());
    ran
}

/// Waits up to 15 seconds for each process in the file `helpers` to end.
fn assert_helpers_end(folder: &Path) {
    let runs = |pid: &str| {
        let state = Command::new("ps").args(["-o", "stat=", "-p", pid]).output().unwrap().stdout;
        !state.is_empty() && !state.contains(&b'Z')
    };
    for pid in fs::read_to_string(folder.join("helpers")).unwrap_or_default().lines() {
        let still_runs = |_| {
            if !runs(pid) {
                return false;
            }
            sleep(Duration::from_millis(100));
            true
        };
        assert!(!(0..150).all(still_runs), "process {pid} is left behind");
    }
}

/// Runs the toy drill. Returns the exit code, and the outcome of each attempt.
fn attempts(folder: &TempDir, driver: &str) -> (Option<i32>, Vec<String>) {
    let ran = drill(folder, driver, &["--format", "json"]);
    let report: Value = serde_json::from_str(&ran.out).expect(&ran.err);
    let attempts = report["drills"][0]["attempts"].as_array().unwrap().iter();
    (ran.code, attempts.map(|attempt| attempt["outcome"].as_str().unwrap().to_owned()).collect())
}

fn first_row(ran: &CommandResult) -> Value {
    serde_json::from_str::<Value>(&ran.out).expect(&ran.err)["drills"][0].take()
}

/// What the toy driver was asked to do to its brokers.
fn signals(folder: &TempDir) -> String {
    let signal = |line: &str| {
        let request: Value = serde_json::from_str(line).unwrap();
        let op = request["op"].as_str().filter(|op| !["write", "read"].contains(op))?;
        Some(format!("{op} {}", request.get("broker")?))
    };
    let requests = fs::read_to_string(folder.path().join("requests")).unwrap();
    requests.lines().filter_map(signal).collect::<Vec<_>>().join(", ")
}

#[test]
fn a_loss_is_reported_with_its_steps_its_cause_and_its_command() {
    let folder = toy(&[json!("write")]);
    let driver = "ELECTS=2 KEEPS='*[!2]?' sh toy.sh";
    let ran = drill(&folder, driver, &["--repeat", "2", "--junit", "toy.xml"]);
    assert_eq!(ran.code, Some(exit::NONCONFORMING), "{}{}", ran.out, ran.err);
    for part in [
        "toy <&> LOSES a record in 1 of 1 drill",
        "LOST in 2 of 2",
        "r2 was acknowledged, and is gone",
        "s stop b1 b2 leads",
        "read it again it has r1, r3, r4 suspect why",
        r#"--steps 'write, stop leader, start leader' --driver "ELECTS=2 KEEPS='*["'!2]?'"' sh"#,
    ] {
        assert!(unwrapped(&ran.out).contains(part), "no {part:?} in {}", ran.out);
    }
    let xml = fs::read_to_string(folder.path().join("toy.xml")).unwrap();
    let xml = roxmltree::Document::parse(&xml).unwrap();
    assert_eq!(xml.root_element().attribute("name"), Some("toy <&>"));
    assert_eq!(xml.descendants().filter(|node| node.has_tag_name("failure")).count(), 1);
}

#[test]
fn a_drill_that_is_off_course_goes_on_but_is_no_pass_and_names_no_suspect() {
    let folder = toy(&[]);
    assert_eq!(
        attempts(&folder, "ELECTS=2 KEEPS='*' sh toy.sh"),
        (Some(exit::OK), vec!["kept".into()])
    );
    let missed = vec!["kept-off-course".to_owned()];
    assert_eq!(attempts(&folder, "ELECTS=1 KEEPS='*' sh toy.sh"), (Some(exit::INCOMPLETE), missed));
    let lost = attempts(&folder, "ELECTS=1 KEEPS='*[!1]?' sh toy.sh");
    assert_eq!(
        lost,
        (Some(exit::NONCONFORMING), vec!["lost".into()]),
        "a loss counts wherever it happens"
    );
    let row = |driver, attempts| first_row(&drill(&folder, driver, &["--format=json", attempts]));
    let kept = row("ELECTS=1 KEEPS='*' sh toy.sh", "--attempts=2");
    assert_eq!(kept["attempts"][1]["result"], "not-set-up");
    assert_eq!(kept["result"], "not-set-up");
    assert_eq!(row("ELECTS=1 KEEPS='*[!1]?' sh toy.sh", "--attempts=1")["suspects"], json!([]));
}

#[test]
fn only_the_loss_of_the_models_record_names_suspects() {
    let folder = toy(&[json!("write")]);
    // The *suspects* are the drill's `causes`. Say that the model loses record 2. The driver then
    // loses record 2, record 1, and both.
    let file = folder.path().join("toy.jsonl");
    fs::write(
        &file,
        fs::read_to_string(&file).unwrap().replace(r#""name""#, r#""record":2,"name""#),
    )
    .unwrap();
    for (lost, suspects) in [("2", json!([["why"]])), ("1", json!([])), ("12", json!([]))] {
        let row = first_row(&drill(
            &folder,
            &format!("ELECTS=2 KEEPS='*[!{lost}]?' sh toy.sh"),
            &["--format=json"],
        ));
        assert_eq!((&row["result"], &row["suspects"]), (&json!("lost"), &suspects));
    }

    // There is no suspect either if the cluster acknowledges that record sooner than the model.
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("[1,2]", "[1]")).unwrap();
    let ran = drill(&folder, "ELECTS=2 KEEPS='*[!2]?' sh toy.sh", &[]);
    assert!(ran.out.contains("none, because r2 was acknowledged sooner"), "{}", ran.out);
}

#[test]
fn a_typed_line_names_brokers_by_role_and_is_no_pass_if_a_step_fits_nobody() {
    let folder = toy(&[]);
    let typed = |line| {
        let driver = r#"GREETS=',"min_session_ms":77' ELECTS=3 KEEPS='*' sh toy.sh"#;
        run_in(
            folder.path(),
            "conform",
            &["drill", "--pace-ms=5", "--driver", driver, "--steps", line],
        )
    };
    assert_eq!(
        typed("stop leader, write!, replace-disk leader, pause leader").code,
        Some(exit::OK)
    );
    assert_eq!(signals(&folder), "stop 1, replace-disk 1, pause 3, resume 3, start 1");
    assert!(
        fs::read_to_string(folder.path().join("requests")).unwrap().contains(r#""session_ms":77"#)
    );
    for (line, code, part) in [
        (
            "kill follower, resume leader",
            exit::INCOMPLETE,
            "the step `resume leader` fits no broker",
        ),
        ("cut leader", exit::INCOMPLETE, "the driver does not offer cut"),
        ("move follower", exit::INCOMPLETE, "the leadership did not move to b2"),
        ("write", exit::VACUOUS, "kept, without a failure"),
    ] {
        let ran = typed(line);
        assert!(ran.code == Some(code) && unwrapped(&ran.out).contains(part), "{}", ran.out);
    }
}

#[test]
fn a_pause_withholds_nothing_from_a_leader_that_pushes() {
    let pushing = |more: &str| {
        let folder = toy(&[json!({"pause": 3}), json!("write")]);
        let driver = format!(r#"GREETS=',"pushes":true{more}' ELECTS=2 KEEPS='*' sh toy.sh"#);
        let (code, _) = attempts(&folder, &driver);
        (code, signals(&folder))
    };
    assert_eq!(pushing(""), (Some(exit::INCOMPLETE), "pause 3, stop 1, resume 3, start 1".into()));
    assert_eq!(
        pushing(r#","offers":["cut"]"#),
        (Some(exit::OK), "pause 3, cut 3, stop 1, heal 3, resume 3, start 1".into())
    );
}

#[test]
fn a_driver_of_version_1_gets_no_new_request_and_parallel_drills_keep_their_order() {
    let folder = toy(&[]);
    let driver = "ELECTS=2 KEEPS='*' sh toy.sh";
    let ran = run_in(
        folder.path(),
        "conform",
        &["drill", "--pace-ms=2", "--jobs=8", "--format=json", "--driver", driver],
    );
    let report: Value = serde_json::from_str(&ran.out).expect(&ran.err);
    let names = |is_optional| -> Value {
        catalogue::stored()
            .into_iter()
            .filter(|drill| drill.has_optional_step() == is_optional)
            .map(|drill| drill.name)
            .collect()
    };
    let rows = report["drills"].as_array().unwrap().iter();
    assert_eq!(rows.map(|row| row["drill"].clone()).collect::<Value>(), names(false));
    assert_eq!(report["left_out"], names(true));
    let requests = fs::read_to_string(folder.path().join("requests")).unwrap();
    for new in ["links", "cut", "heal", "flush", "drop-tail"] {
        assert!(!requests.contains(&format!("{new:?}")), "{new}");
    }
}

#[test]
fn a_system_may_elect_the_other_follower() {
    let driver = "ELECTS=3 KEEPS='*' sh toy.sh";
    assert_eq!(attempts(&toy(&[]), driver).1, ["kept"], "nothing has told the followers apart");
    let told_apart = toy(&[json!({"pause": 2})]);
    assert_eq!(attempts(&told_apart, driver).1, ["kept-off-course", "kept"]);
}

#[test]
fn an_error_in_a_new_cluster_is_shown() {
    let driver = r#"sed '/"op":"status"/s/echo.*/cat error ;;/' toy.sh >failing.sh; sh failing.sh"#;
    let folder = toy(&[]);
    fs::write(folder.path().join("error"), "{\"error\":\"a typo\"}\n").unwrap();
    let ran = drill(&folder, driver, &[]);
    assert!(ran.out.contains("could not be set up: status failed: a typo."), "{}", ran.out);
}

#[test]
fn a_step_is_tried_again_if_it_fails_but_not_if_it_is_declined() {
    let driver = r#"ON_STOP='{"error":"busy"}' ELECTS=2 KEEPS='*' sh toy.sh"#;
    assert_eq!(attempts(&toy(&[]), driver).1, ["kept-off-course"; 3]);
    let driver = r#"ON_STOP='{"declined":"no signals"}' ELECTS=2 KEEPS='*' sh toy.sh"#;
    assert_eq!(attempts(&toy(&[]), driver), (Some(exit::INCOMPLETE), vec!["not-set-up".into()]));
    let ran = drill(&toy(&[]), r#"echo '{"protocol":1,"system":"s","declines":["stop"]}'"#, &[]);
    assert!(ran.out.contains("could not be set up: the driver declines stop."), "{}", ran.out);
}

#[test]
#[ignore = "slow"]
fn a_driver_that_hangs_dies_or_answers_nonsense_gets_one_line() {
    let greets = |script: &str| format!(r#"echo '{{"protocol":1,"system":"s"}}'; {script}"#);
    let responds = |line: &str| greets(&format!("while read -r line; do echo '{line}'; done"));
    for (driver, part) in [
        ("exit 7".to_owned(), "ended (exit status: 7) before its greeting"),
        ("echo Starting up".to_owned(), "printed `Starting up` as its greeting"),
        (r#"echo '{"protocol":3,"system":"s"}'"#.to_owned(), "speaks protocol 3"),
        (greets("read -r line || exit; sleep 600 & echo $! >>helpers; wait"), "within 5 s"),
        (greets("read -r line; exit 1"), "before its response to {"),
        (responds(r#"{"leder":1}"#), "unknown field `leder`"),
        (responds("{}"), "without a list in `acknowledged`"),
        (responds(r#"{"leader":0,"acknowledged":[]}"#), "reports broker 0"),
        (responds(r#"{"leader":1,"acknowledged":["x"]}"#), "which nobody wrote"),
        ("tr -d '\\n' </dev/zero".to_owned(), "more than 1 MiB"),
    ] {
        let patience = if part.starts_with("within") { "1" } else { "60" };
        let ran = drill(&toy(&[]), &driver, &["--timeout-seconds", patience]);
        assert_eq!(
            (ran.code, ran.err.lines().count()),
            (Some(exit::BAD_INPUT), 1),
            "{driver}: {}",
            ran.err
        );
        assert!(ran.err.contains(part) && ran.err.contains("docs/drivers.md"), "{}", ran.err);
    }
}

#[test]
fn a_driver_that_fails_later_leaves_the_earlier_verdicts_and_no_green_report() {
    let folder = toy(&[json!("write")]);
    // This driver works only the first two times that it is started.
    let driver = "echo >>starts; [ $(wc -l <starts) -le 2 ] && ELECTS=2 KEEPS='*[!2]?' sh toy.sh";
    let ran = drill(&folder, driver, &["toy", "toy", "--junit", "toy.xml"]);
    assert_eq!(ran.code, Some(exit::BAD_INPUT), "{}", ran.err);
    assert!(unwrapped(&ran.out).contains("LOSES a record in 1 of 2 drills; 1 did not run"));
    let xml = fs::read_to_string(folder.path().join("toy.xml")).unwrap();
    assert!(xml.contains(r#"tests="2" failures="1" errors="1""#), "{xml}");
}

#[test]
fn no_process_outlives_a_conform_that_is_killed() {
    let folder = toy(&[]);
    let driver = "sleep 600 & echo $! >>helpers; kill -KILL $PPID";
    let mut conform = installed(binary("conform"));
    conform.args(["drill", "--driver", &format!("sleep 1; {driver}")]).current_dir(&folder);
    assert_eq!(conform.stdout(Stdio::null()).stderr(Stdio::null()).status().unwrap().code(), None);
    assert!(folder.path().join("helpers").exists());
    assert_helpers_end(folder.path());
}

#[test]
fn the_schema_of_the_driver_protocol_is_current() {
    golden("docs/driver.schema.json", &run("conform", &["drill", "--schema"]).out);
}

#[test]
#[ignore = "slow"]
fn real_brokers_of_klog_keep_every_record() {
    let ran = run("conform", &["drill", "--system", "klog", "--pace-ms", "400", "--jobs", "3"]);
    assert_eq!(ran.code, Some(exit::OK), "{}{}", ran.out, ran.err);
}

#[test]
fn only_a_release_that_needs_jdk_8_takes_it_from_java8_home() {
    for (release, java8_home, tried) in [
        ("0.11.0.3", "missing-8", "missing-8"),
        ("0.11.0.3", "", "missing-17"),
        ("3.9.1", "missing-8", "missing-17"),
    ] {
        let mut conform = installed(binary("conform"));
        conform.args(["drill", "X1", "--system", "kafka", "--release", release]);
        conform.env("JAVA8_HOME", java8_home).env("JAVA_HOME", "missing-17");
        let ran = CommandResult::from(conform.output().unwrap());
        assert!(ran.err.contains(&format!("{tried}/bin/java does not start")), "{}", ran.err);
    }
}

// ---- The Python drivers ----

fn with_python(driver: &str, flags: &[&str]) -> CommandResult {
    let driver = format!("python3 -B {driver}");
    let words = ["drill", "--format=json", "--driver", &driver];
    run_in(&root().join("tests/drivers"), "conform", &[&words, flags].concat())
}

/// Runs each stored drill in turn on the mock, with one seed after another.
fn outcomes_of_mock(mode: &str, runs: usize) -> Vec<Value> {
    let drills = catalogue::stored();
    klog_terminal::parallel::parallel_map(4, "mock", &(0..runs).collect::<Vec<_>>(), |seed| {
        let flags = [&drills[seed % drills.len()].name, "--pace-ms=4"];
        Some(first_row(&with_python(&format!("mock.py {mode} {seed}"), &flags))["outcome"].take())
    })
}

fn assert_kept(outcomes: &[Value]) {
    let is_kept = |outcome: &Value| outcome == "kept" || outcome == "kept-off-course";
    assert!(outcomes.iter().all(is_kept), "{outcomes:?}");
}

#[test]
#[ignore = "needs Python"]
fn a_loss_takes_two_reads_and_a_dead_cluster_has_its_own_result() {
    assert_kept(&outcomes_of_mock("sound", 8));
    assert_kept(&outcomes_of_mock("flickers", 2));
    assert_kept(&outcomes_of_mock("lags", 4));
    assert_eq!(outcomes_of_mock("loses", 4), ["lost"; 4]);
    assert_eq!(outcomes_of_mock("gone", 1), ["did-not-recover"]);
}

#[test]
#[ignore = "slow"]
fn a_slow_system_that_loses_nothing_is_never_blamed() {
    assert_kept(&outcomes_of_mock("sound", sized(40, 500)));
}

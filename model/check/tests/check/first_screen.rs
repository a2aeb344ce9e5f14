//! Tests what a new user sees first: the output of `check` without arguments, the commands that it
//! suggests, and `--help`.
//!
//! The suite takes a minute, so all but one of its tests stop it early.

use std::fs;
use std::path::Path;
use std::process::Command;

use klog_support::process::Process;
use klog_support::{CommandResult, binary, exit, golden, installed, root, run};
use klog_terminal::screen::{LINES, WIDTH};
use klog_verify::epochs::{TRACE_WITH_EPOCHS, TRACE_WITHOUT_EPOCHS};
use serde_json::Value;
use tempfile::tempdir;

/// The flags that end every search at once.
const BOUNDED: [&str; 2] = ["--max-states", "1"];

/// Checks that the text fits on one screen.
fn assert_fits(text: &str) {
    assert!(text.lines().count() <= LINES, "{text}");
    assert!(text.lines().all(|line| line.chars().count() <= WIDTH), "{text}");
}

/// Returns the commands that `check` suggests at the end of its output. The first opens the
/// Explorer, and the last two replay the traces without and with epochs.
fn commands(mut check: Command) -> Vec<String> {
    let out = CommandResult::from(check.args(BOUNDED).output().expect("check starts")).out;
    let (_, next) = out.split_once("\nNext").expect(&out);
    next.lines().filter_map(|line| line.strip_prefix("  ")).map(String::from).collect()
}

#[test]
#[ignore = "slow"]
fn the_suite_runs_on_request_and_for_every_machine_format() {
    let searches = klog_verify::suite::standard().len();
    let bounded = |flags: &[&str]| run("check", &[&BOUNDED[..], flags].concat());

    let ran = bounded(&["--suite", "ci"]);
    assert_eq!(ran.code, Some(exit::INCOMPLETE), "{}", ran.out);
    assert!(ran.out.contains(&format!("The suite has {searches} more searches")), "{}", ran.out);
    assert!(ran.out.contains("NOT complete") && !ran.out.contains("passes"), "{}", ran.out);

    let document: Value = serde_json::from_str(&bounded(&["--format", "json"]).out).unwrap();
    assert_eq!(document["runs"].as_array().unwrap().len(), searches);
    assert_eq!(bounded(&["--format", "junit"]).out.matches("<testsuite ").count(), searches);
}

#[test]
#[ignore = "slow"]
fn the_summary_of_the_suite_fits_on_the_first_screen() {
    let ran = run("check", &["--suite", "ci"]);
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.out);
    assert_fits(&ran.out);
    let lines = |start| {
        let paragraph = ran.out.split("\n\n").find(|text| text.starts_with(start));
        paragraph.expect(&ran.out).lines().count()
    };
    assert_eq!(
        ["stateright's ActorModel confirms both (2 brokers", "The suite"].map(lines),
        [1, 3]
    );
}

#[test]
fn the_verbose_table_has_every_search_and_fits() {
    let out = run("check", &[&BOUNDED[..], &["--verbose"]].concat()).out;
    assert!(out.lines().all(|line| line.chars().count() <= WIDTH), "{out}");
    assert_eq!(out.matches("not finished:").count(), klog_verify::suite::standard().len(), "{out}");
}

#[test]
fn the_commands_work_as_printed_in_an_empty_folder() {
    let folder = tempdir().expect("a folder");
    let [explore, replays @ ..] = &commands(installed(binary("check")))[..] else { panic!() };
    let shell = |line: &str| {
        let mut shell = installed(Path::new("sh"));
        shell.current_dir(&folder).args(["-c", &format!("exec {line}")]);
        shell
    };
    assert_eq!(replays.len(), 2);
    for line in replays {
        let ran = CommandResult::from(shell(line).output().expect("a shell"));
        assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""), "{line}: {}", ran.out);
    }
    let mut server = shell(&format!("{explore} --address 127.0.0.1:0"));
    let line = Process::spawn(&mut server).lines().next();
    assert!(line.is_some_and(|line| line.contains("http://127.0.0.1:")));
}

#[test]
fn the_commands_are_spelled_as_check_was_started() {
    let replay = |conform: &str| format!("{conform} replay {TRACE_WITH_EPOCHS}");

    // Started by cargo, `check` suggests cargo, with the manifest's path if it is in another
    // folder.
    let by_cargo = |folder: &Path| {
        let mut check = installed(binary("check"));
        check.env("CARGO_PKG_NAME", "klog-check").current_dir(folder);
        check.env("CARGO_MANIFEST_DIR", root().join("model/check"));
        commands(check).remove(2)
    };
    let profile = if klog_check::invocation::IS_RELEASE { " --release" } else { "" };
    assert_eq!(by_cargo(root()), replay(&format!("cargo run{profile} --bin conform --")));
    assert!(by_cargo(&root().join("model")).contains(" --manifest-path "));

    // Started by a path, it gives `conform` the same folder.
    let mut by_path = Command::new("./check");
    by_path.env_remove("CARGO_PKG_NAME").current_dir(binary("conform").parent().expect("a folder"));
    assert_eq!(commands(by_path)[2], replay("./conform"));

    let folder = tempdir().expect("a folder");
    // Without a `conform` nearby or on the `PATH`, it first says how to install one. Its own name
    // is quoted for the shell.
    let alone = folder.path().join("it's here");
    std::os::unix::fs::symlink(binary("check"), &alone).expect("a link");
    let mut check = Command::new(&alone);
    check.env_remove("CARGO_PKG_NAME").env("PATH", folder.path());
    let lines = commands(check);
    assert!(lines[0].ends_with(&format!("it's here\" explore {TRACE_WITHOUT_EPOCHS}")));
    let package = lines[1].strip_prefix("cargo install --locked --path ").expect(&lines[1]);
    let manifest = fs::read_to_string(Path::new(package.trim_matches('\'')).join("Cargo.toml"));
    assert!(manifest.expect("a package").contains("name = \"conform\""));
    assert_eq!(lines[3], replay("conform"));
}

#[test]
fn the_pictures_are_drawn_from_the_two_traces() {
    for (trace, picture) in [(TRACE_WITHOUT_EPOCHS, "without"), (TRACE_WITH_EPOCHS, "with")] {
        let svg = run("check", &["show", trace, "--as", "svg"]).out;
        assert!(svg.starts_with("<svg"));
        golden(&format!("docs/img/{picture}-epochs.svg"), &svg);
    }
}

/// Returns the names at the start of the indented lines under this heading.
fn listed<'a>(help: &'a str, heading: &str) -> Vec<&'a str> {
    let (_, below) = help.split_once(heading).expect(help);
    let section = below.split("\n\n").next().expect("a section");
    section.lines().filter_map(|line| line.split_whitespace().next()).collect()
}

#[test]
#[ignore = "slow"]
fn every_help_fits_a_screen_and_names_every_flag() {
    let top = run("check", &["help"]).out;
    let users = listed(&top, "\nCommands:\n");
    assert!(top.starts_with("A model checker"), "{top}");
    assert_eq!(users.len(), 15, "{top}");

    // Check the help of each command, and with no words that of `check` itself.
    let commands = users.iter().filter(|name| **name != "help");
    for words in commands.map(|name| vec![*name]).chain([Vec::new()]) {
        let help = run("check", &[&words[..], &["--help"]].concat()).out;
        assert_fits(&help);
        let described = help.lines().filter(|line| line.starts_with("      --")).count();
        assert!(described <= 12, "{help}");
        assert!(!help.starts_with("Usage") && !help.starts_with("Examples"), "{help}");

        // `--help` describes only some flags, but it names every flag that `help` describes.
        let whole = run("check", &[&["help"], &words[..]].concat()).out;
        let flags = whole.lines().filter_map(|line| line.strip_prefix("      --"));
        for flag in flags.filter_map(|line| line.split(' ').next()) {
            let is_the_flag = |word: &str| word.strip_prefix("--") == Some(flag);
            assert!(help.split_whitespace().any(is_the_flag), "--{flag} is not in {help}");
        }
    }
    assert!(run("check", &["help", "run"]).out.contains("Budget of power losses"));
}

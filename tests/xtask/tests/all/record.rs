//! `cargo xtask record`.

use std::collections::BTreeSet;
use std::fs;

use klog_support::{CommandResult, exit, files, read, run};

/// Returns the name and the text of each trace that the command writes.
fn recorded() -> Vec<(String, String)> {
    let mut names = files(".jsonl");
    names.retain(|file| file.starts_with("traces/conform/") || file.starts_with("traces/diverge/"));
    names.into_iter().map(|file| (file.clone(), read(&file))).collect()
}

#[test]
fn where_nothing_can_be_written_nothing_is_lost() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let file = folder.path().join("notes.txt");
    fs::write(&file, "mine\n").expect("a temporary file");
    // Not even root can write to a path below a regular file.
    let below = file.join("traces");
    let CommandResult { code, out, err } =
        run("xtask", &["record", "--to", below.to_str().expect("UTF-8")]);
    assert_eq!((code, out.as_str()), (Some(exit::BAD_INPUT), ""), "{err}");
    assert!(err.contains("notes.txt") && err.contains("choose a writable folder"), "{err}");
    assert_eq!(err.lines().count(), 1, "{err}");
    assert_eq!(fs::read_to_string(&file).expect("still there"), "mine\n");
    assert_eq!(fs::read_dir(folder.path()).expect("still there").count(), 1);
}

/// Records every committed trace again, which runs every search of the catalogue. The check must
/// also notice one changed trace and one obsolete trace.
#[test]
#[ignore = "slow"]
fn the_committed_traces_are_what_the_model_records() {
    const OLD: &str = "conform/old.jsonl";
    const CHANGED: &str = "diverge/kip101-scenario-1.jsonl";
    let folder = tempfile::tempdir().expect("a temporary folder");
    let to = folder.path().to_str().expect("UTF-8");

    // Copy the committed traces. Then add an obsolete one, and damage another.
    let committed = recorded();
    for (file, text) in &committed {
        let copy = folder.path().join(file.strip_prefix("traces/").expect("below traces"));
        fs::create_dir_all(copy.parent().expect("a folder")).expect("a folder");
        fs::write(copy, text).expect("a copy");
    }
    fs::write(folder.path().join(OLD), "of an older catalogue\n").expect("a file");
    fs::write(folder.path().join(CHANGED), [0xff]).expect("a file");

    let CommandResult { code, out, err } = run("xtask", &["record", "--check", "--to", to]);
    assert_eq!((code, err.as_str()), (Some(exit::UNEXPECTED), ""), "{out}");

    // The output has a line for each file, which begins with its state.
    let reported_as = |state: &str| -> BTreeSet<String> {
        let files =
            out.lines().filter_map(|line| line.strip_prefix(state)?.trim_start().split(' ').next());
        files.map(|file| file.replacen(to, "traces", 1)).collect()
    };
    let mut expected: BTreeSet<String> = committed.iter().map(|(file, _)| file.clone()).collect();
    expected.remove(&format!("traces/{CHANGED}"));
    assert_eq!(reported_as("unchanged "), expected, "a trace differs, or is not committed: {out}");
    assert_eq!(reported_as("changed "), [format!("traces/{CHANGED}")].into());
    assert_eq!(reported_as("unknown "), [format!("traces/{OLD}")].into());
    assert_eq!(reported_as("new "), BTreeSet::new());
    assert!(out.contains("\n2 traces differ; ") && out.contains(&format!(" --to {to}`")), "{out}");
    let changed = fs::read(folder.path().join(CHANGED));
    assert_eq!(changed.expect("still there"), [0xff], "--check wrote something");
    assert!(folder.path().join(OLD).exists());
}

#[test]
fn the_scripts_of_the_kafka_model_are_what_it_does() {
    assert_eq!(run("xtask", &["kafka-traces", "--check"]).code, Some(exit::OK));
}

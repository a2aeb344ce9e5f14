//! `conform results` checks, updates and prints figures.
//!
//! A *figure* is a measured result in docs/results.md, with the commands that measure it. On the
//! page it stands between two *marks*, `<!-- conform NAME -->` and `<!-- end -->`. With `NAME:
//! total`, only its one-line form stands there. Most tests use the figure `corrupt`, which is quick
//! to measure.

use std::fs;
use std::process::Command;

use klog_harness::figures::Figure;
use klog_harness::files;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{CommandResult, binary, exit, read, root, run_in};

/// A project whose results page is `page`. It has only one small trace in `traces/core`, to keep
/// the measurements fast.
fn project(page: &str) -> TempDir {
    let project = TempDir::new().unwrap();
    let path = |name: &str| project.path().join(name);
    for folder in ["docs", "traces/core"] {
        fs::create_dir_all(path(folder)).unwrap();
    }
    let mut traces = files::find(&[root().join("traces/core")]).unwrap();
    // Keep the numbered traces, which the code conforms to.
    traces.retain(|trace| trace.file_name().unwrap().to_str().unwrap().starts_with('0'));
    let smallest = traces.iter().min_by_key(|trace| trace.metadata().unwrap().len()).unwrap();
    fs::copy(smallest, path("traces/core/001.jsonl")).unwrap();
    fs::write(path("docs/results.md"), page).unwrap();
    project
}

/// Runs `conform results`, and also returns the page after the run.
fn results_in(project: &TempDir, flags: &[&str]) -> (CommandResult, String) {
    let ran = run_in(project.path(), "conform", &[&["results"], flags].concat());
    (ran, fs::read_to_string(project.path().join("docs/results.md")).unwrap())
}

fn results(page: &str, flags: &[&str]) -> (CommandResult, String) {
    results_in(&project(page), flags)
}

#[test]
fn only_the_marked_figures_are_checked_and_updated() {
    // A page with one figure in both forms, and a slow figure that must be left alone.
    let page = |full: &str, total: &str| {
        format!(
            "Before.\n<!-- conform corrupt -->\n\n{full}\n<!-- end -->\nBetween.\n\
             <!-- conform corrupt: total -->\n{total}\n<!-- end -->\n\
             <!-- conform edges --all: total -->\nNeeds --long.\n<!-- end -->\n"
        )
    };

    // `--print` gives the current text. Its first paragraph is the one-line form.
    let (printed, _) = results("", &["--print", "corrupt"]);
    assert_eq!(printed.code, Some(exit::OK), "{}", printed.err);
    let (total, _) = printed.out.split_once("\n\n| ").expect("a sentence and a table");
    let stale = page("0 %\n", "0 %");
    let current = page(&printed.out, total);

    // `--check` reports the stale page without changing it. `--only` takes a part of a name.
    let (ran, after) = results(&stale, &["--check", "--only", "cor"]);
    assert_eq!((ran.code, &after), (Some(exit::UNEXPECTED), &stale), "{}", ran.err);
    assert!(ran.err.contains("is out of date; run `conform results`"), "{}", ran.err);

    // A plain run updates the page, which then passes the check.
    let (ran, after) = results(&stale, &[]);
    assert_eq!((ran.code, &after), (Some(exit::OK), &current), "{}", ran.err);
    assert_eq!(results(&current, &["docs/results.md", "--check"]).0.code, Some(exit::OK));
}

#[test]
fn a_missing_or_malformed_mark_is_refused() {
    let cover = "<!-- conform cover -->\n<!-- end -->\n";
    for (page, only, error) in [
        ("# Results\n", "", "no mark to update"),
        (cover, "accept RUNS", "add the lines <!-- conform accept RUNS --controls -->"),
        (cover, "nothing", "`nothing` is in none of: "),
        ("<!-- conform cover: sum -->\n<!-- end -->\n", "", "line 1: unknown figure"),
        ("\n<!-- conform cover -->", "", "line 2: the mark is not closed"),
        (&format!("<!-- conform corrupt -->\n{cover}"), "", "line 1: the mark is not closed"),
    ] {
        let (ran, after) = results(page, &["--only", only]);
        assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
        assert!(ran.err.contains(error), "{}", ran.err);
        assert_eq!(after, page);
    }
}

#[test]
fn a_failed_measurement_leaves_the_page_alone() {
    let page = "<!-- conform corrupt -->\nOld.\n<!-- end -->\n";
    let project = project(page);
    fs::write(project.path().join("traces/core/001.jsonl"), "no trace\n").unwrap();
    let (ran, after) = results_in(&project, &[]);
    assert_eq!((ran.code, after.as_str()), (Some(exit::BAD_INPUT), page), "{}", ran.err);
}

#[test]
fn a_check_that_compares_nothing_does_not_pass() {
    for flags in [&["--check"][..], &["--check", "--only", "edges --threads 1"]] {
        let (ran, _) = results("<!-- conform proof -->\nWrong.\n<!-- end -->\n", flags);
        assert_eq!(ran.code, Some(exit::BAD_INPUT), "{}", ran.err);
        assert!(ran.err.contains("nothing was measured"), "{}", ran.err);
    }
}

#[test]
fn an_edit_during_a_measurement_is_kept() {
    let project = project("<!-- conform corrupt -->\n<!-- end -->\n");
    // `conform results` asks git for the commit before each figure, and this git edits the page.
    let git = project.path().join("git");
    fs::write(&git, "#!/bin/sh\necho Edited. >>docs/results.md\nexit 1\n").unwrap();
    assert!(Command::new("chmod").arg("+x").arg(&git).status().unwrap().success());
    let mut conform = Command::new(binary("conform"));
    conform.arg("results").env("PATH", project.path()).current_dir(&project);
    assert!(conform.output().unwrap().status.success());
    let page = fs::read_to_string(project.path().join("docs/results.md")).unwrap();
    assert!(page.contains('%') && page.ends_with("Edited.\n"), "{page}");
}

fn git(project: &TempDir, line: &str) -> String {
    let line = format!("-c user.name=a -c user.email=a@b -c commit.gpgsign=false {line}");
    let output = Command::new("git").current_dir(project).args(line.split(' ')).output();
    let ran = CommandResult::from(output.unwrap());
    assert_eq!(ran.code, Some(exit::OK), "{}", ran.err);
    ran.out
}

fn committed_project(page: &str) -> TempDir {
    let project = project(page);
    for line in ["init", "add .", "commit -m first"] {
        git(&project, line);
    }
    project
}

#[test]
#[ignore = "needs git"]
fn a_figure_has_its_commit_and_stays_current_at_a_later_one() {
    let project = committed_project("<!-- conform corrupt: total -->\n<!-- end -->\n");
    let git = |line| git(&project, line);
    let (_, page) = results_in(&project, &[]);
    let note = format!("at `{}`:\n`conform corrupt`", &git("rev-parse HEAD")[..8]);
    assert!(page.contains(&note), "{page}");
    assert_eq!(results_in(&project, &[]).1, page);

    git("commit -am second");
    assert_eq!(results_in(&project, &["--check"]).0.code, Some(exit::OK));

    git("mv traces/core/001.jsonl traces/core/002.jsonl");
    assert!(results_in(&project, &[]).1.contains("with uncommitted changes"));
}

/// The project has no crate, so the figure's own command fails whenever it is run. The exit code
/// `BAD_INPUT` therefore shows that the stored output was not used.
#[test]
#[ignore = "needs git"]
fn the_output_of_an_interrupted_run_is_used_once_and_only_for_the_same_sources() {
    let project = committed_project("<!-- conform cross_check: total -->\n<!-- end -->\n");
    // Leave what an interrupted run at this commit would: the output of the figure's first command.
    let commit = &git(&project, "rev-parse HEAD")[..8];
    let folder = project.path().join(format!("target/results/{commit}-cross_check"));
    fs::create_dir_all(&folder).unwrap();
    fs::write(folder.join("1.txt"), "agree on 7 of 9 faults. 2 violate the same invariants")
        .unwrap();
    let measure = || results_in(&project, &["--long"]);

    // It is not used for a check, nor with uncommitted changes, nor at another commit.
    assert_eq!(results_in(&project, &["--long", "--check"]).0.code, Some(exit::BAD_INPUT));
    git(&project, "mv traces/core/001.jsonl traces/core/002.jsonl");
    assert_eq!(measure().0.code, Some(exit::BAD_INPUT));
    git(&project, "commit -m second");
    assert_eq!(measure().0.code, Some(exit::BAD_INPUT));

    // Back at its own commit it is used, but only once.
    git(&project, &format!("reset --hard {commit}"));
    let (_, page) = measure();
    assert!(page.contains("agree on 7 of 9 faults"), "{page}");
    assert_eq!(measure().0.code, Some(exit::BAD_INPUT));
}

#[test]
fn each_figure_of_the_page_can_be_measured_and_has_its_commands() {
    let page = read("docs/results.md");
    let marked: Vec<&str> = page.split("<!-- conform ").skip(1).collect();
    assert!(marked.len() > 10);
    for text in marked {
        let (label, text) = text.split_once(" -->").unwrap();
        let figure = Figure::named(label.trim_end_matches(": total")).expect(label);
        let (_, note) = text.split_once("<sub>Measured ").expect(label);
        for command in figure.commands {
            assert!(note.contains(&format!("`{command}`")), "{label} lacks `{command}`");
        }
    }
}

/// Measures and renders a figure, after replacing `old` by `new` in its command lines for each
/// `(old, new)` of `changes`. Returns the measured values.
fn measure_with(name: &str, changes: &[(&str, &str)]) -> Result<Value, String> {
    let figure = Figure::named(name).unwrap();
    let run = |line: &str| {
        let line = changes.iter().fold(line.to_owned(), |line, (old, new)| line.replace(old, new));
        let mut words = line.trim_start_matches("cargo run --example ").split(' ');
        let mut command = Command::new(binary(words.next().unwrap()));
        command.current_dir(root()).args(words.filter(|word| *word != "--")).output()
    };
    let values = figure.measure(&run, None)?;
    // A template panics if it lacks a value.
    println!("{}{}", figure.full(&values), figure.one_line(&values));
    Ok(values)
}

/// The replacements that make a figure's searches small.
const SMALL: [(&str, &str); 4] = [
    ("--brokers 3", "--brokers 2"),
    ("--records 2", "--records 1"),
    ("--failures 2", "--failures 1"),
    ("--failures 3", "--failures 1"),
];

/// These are measured only for a release, which is too late to learn that an output has changed.
#[test]
#[ignore = "slow"]
fn the_slow_figures_can_be_measured_at_a_small_size() {
    // A forced election takes two failures.
    let [two_brokers, ..] = SMALL;
    let forcing = [two_brokers, ("--failures 3", "--failures 2"), ("--min", "--records 1 --min")];

    // Each row ends with a JSON pointer to one measured count, which must not be zero.
    for (name, changes, count) in [
        ("old clusters", &forcing[..], "/7/first/elections/kept_starts"),
        ("run --failures", &SMALL[..], "/3/states"),
        ("one-copy-suffices", &SMALL, "/3/states"),
        ("edges --failures", &SMALL, "/1/steps"),
        ("prove --tie", &[("--tie", "--tie round-behind shutdown")], "/tied/1"),
        ("cross_check", &[("faults", "faults truncate-to-hw")], "/0"),
        ("chaos", &[("5000", "1")], "/0/total/records_acknowledged"),
    ] {
        let values = measure_with(name, changes).unwrap();
        assert!(values.pointer(count).and_then(Value::as_u64) > Some(0), "{name}");
    }
}

#[test]
fn a_search_that_is_bounded_or_violates_a_property_is_no_figure() {
    for (flag, status) in
        [("--max-states 50", exit::INCOMPLETE), ("--fault acknowledge-on-append", exit::VIOLATION)]
    {
        let command = format!("check run {flag}");
        let changes = [&SMALL[..], &[("check run", &command)]].concat();
        let error = measure_with("run --failures", &changes).unwrap_err();
        assert!(error.contains(&format!("exit status: {status};")), "{error}");
    }
}

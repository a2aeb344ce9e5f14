//! `cargo xtask results` checks, updates and prints figures.
//!
//! Most tests use the figure `corrupt`, which is quick to measure.

use std::fs;
use std::process::Command;

use klog_harness::files;
use tempfile::TempDir;

use crate::support::{CommandResult, binary, exit, root};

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

/// Runs `cargo xtask results`, and also returns the page after the run.
fn results_in(project: &TempDir, flags: &[&str]) -> (CommandResult, String) {
    // With this cargo, a command that is not of xtask fails at once.
    let mut xtask = Command::new(binary("xtask"));
    xtask.arg("results").args(flags).env("CARGO", "false").current_dir(project);
    let ran = xtask.output().unwrap().into();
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
            "Before.\n<!-- figure corrupt -->\n\n{full}\n<!-- end -->\nBetween.\n\
             <!-- figure corrupt: total -->\n{total}\n<!-- end -->\n\
             <!-- figure edges --all: total -->\nNeeds --long.\n<!-- end -->\n"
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
    assert!(ran.err.contains("is out of date; run `cargo xtask results`"), "{}", ran.err);

    // A plain run updates the page, which then passes the check.
    let (ran, after) = results(&stale, &[]);
    assert_eq!((ran.code, &after), (Some(exit::OK), &current), "{}", ran.err);
    assert_eq!(results(&current, &["docs/results.md", "--check"]).0.code, Some(exit::OK));
}

#[test]
fn a_missing_or_malformed_mark_is_refused() {
    let cover = "<!-- figure cover -->\n<!-- end -->\n";
    for (page, only, error) in [
        ("# Results\n", "", "no mark to update"),
        (cover, "crash", "add the lines <!-- figure crash-points -->"),
        (cover, "nothing", "`nothing` is in none of: "),
        ("<!-- figure cover: sum -->\n<!-- end -->\n", "", "line 1: unknown figure"),
        ("\n<!-- figure cover -->", "", "line 2: the mark is not closed"),
        (&format!("<!-- figure corrupt -->\n{cover}"), "", "line 1: the mark is not closed"),
    ] {
        let (ran, after) = results(page, &["--only", only]);
        assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
        assert!(ran.err.contains(error), "{}", ran.err);
        assert_eq!(after, page);
    }
}

#[test]
fn a_failed_measurement_leaves_the_page_alone() {
    let page = "<!-- figure corrupt -->\nOld.\n<!-- end -->\n";
    let project = project(page);
    fs::write(project.path().join("traces/core/001.jsonl"), "no trace\n").unwrap();
    let (ran, after) = results_in(&project, &[]);
    assert_eq!((ran.code, after.as_str()), (Some(exit::BAD_INPUT), page), "{}", ran.err);
}

#[test]
fn a_check_that_compares_nothing_does_not_pass() {
    for flags in [&["--check"][..], &["--check", "--only", "proof"]] {
        let (ran, _) = results("<!-- figure proof -->\nWrong.\n<!-- end -->\n", flags);
        assert_eq!(ran.code, Some(exit::BAD_INPUT), "{}", ran.err);
        assert!(ran.err.contains("nothing was measured"), "{}", ran.err);
    }
}

#[test]
fn an_edit_during_a_measurement_is_kept() {
    let project = project("<!-- figure corrupt -->\n<!-- end -->\n");
    // `cargo xtask results` asks git for the commit before each figure, and this git edits the
    // page.
    let git = project.path().join("git");
    fs::write(&git, "#!/bin/sh\necho Edited. >>docs/results.md\nexit 1\n").unwrap();
    assert!(Command::new("chmod").arg("+x").arg(&git).status().unwrap().success());
    let mut xtask = Command::new(binary("xtask"));
    xtask.arg("results").env("PATH", project.path()).current_dir(&project);
    assert!(xtask.output().unwrap().status.success());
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
    let project = committed_project("<!-- figure corrupt: total -->\n<!-- end -->\n");
    let git = |line| git(&project, line);
    let (_, page) = results_in(&project, &[]);
    let note = format!("at `{}`:\n`cargo xtask corrupt`", &git("rev-parse HEAD")[..8]);
    assert!(page.contains(&note), "{page}");
    assert_eq!(results_in(&project, &[]).1, page);

    git("commit -am second");
    assert_eq!(results_in(&project, &["--check"]).0.code, Some(exit::OK));

    git("mv traces/core/001.jsonl traces/core/002.jsonl");
    assert!(results_in(&project, &[]).1.contains("with uncommitted changes"));
}

/// The figure's own command fails whenever it is run. The exit code
/// `BAD_INPUT` therefore shows that the stored output was not used.
#[test]
#[ignore = "needs git"]
fn the_output_of_an_interrupted_run_is_used_once_and_only_for_the_same_sources() {
    let project = committed_project("<!-- figure proof: total -->\n<!-- end -->\n");
    // Leave what an interrupted run at this commit would: the output of the figure's first command.
    let commit = &git(&project, "rev-parse HEAD")[..8];
    let folder = project.path().join(format!("target/results/{commit}-proof"));
    fs::create_dir_all(&folder).unwrap();
    fs::write(
        folder.join("1.txt"),
        "shown all 7 obligations: 3 clauses hold at the start and after each of 2 kinds",
    )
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
    assert!(page.contains("All 7 obligations"), "{page}");
    assert_eq!(measure().0.code, Some(exit::BAD_INPUT));
}

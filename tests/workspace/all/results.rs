//! `conform results` checks, updates and prints figures.

use std::fs;

use klog_harness::files;
use klog_search::scenario::standard;
use tempfile::TempDir;

use crate::support::{CommandResult, read, root, run_in};

/// Runs `conform results` in a temporary project whose results page is `page`. Also returns the
/// page after the run. The project has only one small core trace, to keep the measurements fast.
fn results(page: &str, flags: &[&str]) -> (CommandResult, String) {
    let project = TempDir::new().unwrap();
    let path = |name: &str| project.path().join(name);
    for folder in ["docs", "traces/core"] {
        fs::create_dir_all(path(folder)).unwrap();
    }
    let mut traces = files::find(&[root().join("traces/core")]).unwrap();
    // Keep the numbered traces, which the code conforms to.
    traces.retain(|it| it.file_name().unwrap().to_str().unwrap().starts_with('0'));
    let smallest = traces.iter().min_by_key(|trace| trace.metadata().unwrap().len()).unwrap();
    fs::copy(smallest, path("traces/core/001.jsonl")).unwrap();
    fs::write(path("docs/results.md"), page).unwrap();
    let ran = run_in(project.path(), "conform", &[&["results"], flags].concat());
    (ran, fs::read_to_string(path("docs/results.md")).unwrap())
}

#[test]
fn only_the_marked_figures_are_checked_and_updated() {
    let page = |full: &str, total: &str| {
        format!(
            "Before.\n<!-- conform corrupt -->\n\n{full}\n<!-- end -->\nBetween.\n\
             <!-- conform corrupt: total -->\n{total}\n<!-- end -->\n\
             <!-- conform edges --all: total -->\nNeeds --long.\n<!-- end -->\n"
        )
    };
    let (printed, _) = results("", &["--print", "corrupt"]);
    assert_eq!(printed.code, Some(0), "{}", printed.err);
    let (total, _) = printed.out.split_once("\n\n| ").expect("a sentence and a table");
    let (stale, current) = (page("0 %\n", "0 %"), page(&printed.out, total));

    let (ran, after) = results(&stale, &["--check", "--only", "cor"]);
    assert_eq!((ran.code, &after), (Some(16), &stale), "{}", ran.err);
    assert!(ran.err.contains("is out of date; run `conform results`"), "{}", ran.err);

    let (ran, after) = results(&stale, &[]);
    assert_eq!((ran.code, &after), (Some(0), &current), "{}", ran.err);
    assert_eq!(results(&current, &["docs/results.md", "--check"]).0.code, Some(0));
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
        assert_eq!((ran.code, ran.err.lines().count()), (Some(2), 1), "{}", ran.err);
        assert!(ran.err.contains(error), "{}", ran.err);
        assert_eq!(after, page);
    }
}

/// Only `.ci/run counts` repeats the slow measurements in docs/results.md. This test fails when a
/// new scenario makes them out of date.
#[test]
fn the_long_figures_cover_every_standard_scenario() {
    let (page, count) = (read("docs/results.md").replace('\n', " "), standard().len());
    let phrase = format!("of the {count} standard scenarios");
    assert!(page.contains(&phrase), "the page lacks `{phrase}`; measure that figure again");
}

//! `conform results`: the page says what the commands print, and a figure is put in its place.

use std::fs;

use tempfile::TempDir;

use crate::support::run;
use crate::workspace::read;

/// The figure that is measured in the least time.
const QUICK: &str = "accept RUNS";

#[test]
fn a_figure_is_compared_and_written() {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("page.md");
    let page = path.to_str().expect("a name");
    let right = read("docs/results.md");
    let mark = "<!-- conform accept RUNS --controls -->\n";
    let start = right.find(mark).expect("the figure has a place") + mark.len();
    fs::write(&path, format!("{}\n0 runs.\n{}", &right[..start], &right[start..])).expect("a file");

    let checked = run("conform", &["results", page, "--check", "--only", QUICK]);
    assert_eq!(checked.code, Some(16), "{}", checked.err);
    assert!(checked.err.contains("says something else; run `conform results`"), "{}", checked.err);

    let written = run("conform", &["results", page, "--only", QUICK]);
    assert_eq!(written.code, Some(0), "{}", written.err);
    assert_eq!(fs::read_to_string(&path).expect("the page"), right);
}

#[test]
fn a_page_without_a_place_for_it_is_refused() {
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("page.md");
    fs::write(&path, "# Results\n").expect("a file");
    let page = path.to_str().expect("a name");
    let ran = run("conform", &["results", page, "--only", QUICK]);
    assert_eq!((ran.code, ran.err.lines().count()), (Some(2), 1), "{}", ran.err);
    assert!(ran.err.contains("nothing shows `conform accept RUNS --controls`"), "{}", ran.err);
    assert_eq!(fs::read_to_string(&path).expect("the page"), "# Results\n");
    let ran = run("conform", &["results", page, "--only", "nothing"]);
    assert_eq!((ran.code, ran.err.lines().count()), (Some(2), 1), "{}", ran.err);
    assert!(ran.err.contains("`nothing` is in none of: "), "{}", ran.err);
}

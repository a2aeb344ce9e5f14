//! The unit tests of the search fail for each error that is planted in it.

use klog_mutants::VARIABLE;
use klog_mutants::table::{names, search};
use klog_support::{CommandResult, cargo};

fn fails(test: &str, mutant: &str) -> bool {
    let mut command = cargo("test");
    command.args(["--package=klog-search", "--lib", test]).env(VARIABLE, mutant);
    let ran = CommandResult::from(command.output().expect("Cargo starts"));
    assert!(ran.out.contains("test result:"), "{}", ran.err);
    ran.out.contains("test result: FAILED")
}

#[test]
fn the_tests_of_the_search_kill_its_errors() {
    let mut tests = ["steps_and_views_agree", "erasing_changes_no_step", "searches_agree"];
    assert!(!tests.iter().any(|test| fails(test, "")));

    let mut missed = Vec::new();
    for mutant in names(search::ROWS) {
        match tests.iter().position(|test| fails(test, mutant)) {
            // It is likely to catch the next error too.
            Some(catching) => tests.swap(0, catching),
            None => missed.push(mutant),
        }
    }
    assert!(missed.is_empty(), "{missed:?}");
}

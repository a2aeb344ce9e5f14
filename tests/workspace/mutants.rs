//! What `conform mutants` finds out: every mistake is noticed, and known bugs lose records on the
//! real code as their traces say. A test of its own, since it needs the code with the mistakes.

use std::fs;
use std::path::Path;
use std::process::Command;

use klog_model::text::thousands;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("a workspace")
}

#[test]
fn the_page_says_what_the_code_does() {
    let root = root();
    let mut conform = Command::new(env!("CARGO_BIN_EXE_conform"));
    let ran = conform.current_dir(root).args(["mutants", "--format", "markdown"]).output();
    let ran = ran.expect("conform starts");
    let said = String::from_utf8_lossy(&ran.stderr);
    assert_eq!(ran.status.code(), Some(0), "{said}");
    let page = root.join("docs/code-mutants.md");
    let printed = String::from_utf8(ran.stdout).expect("a text");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&page, &printed).expect("the page can be written");
    }
    let kept = fs::read_to_string(&page).expect("the page is there");
    assert!(kept == printed, "docs/code-mutants.md says something else; UPDATE_GOLDEN=1 writes it");
}

/// Before leader epochs decided what is cut, records were lost (KIP-101). With that rule in both,
/// model and code lose them alike, on every edge.
#[test]
fn without_epochs_every_edge_agrees_too() {
    let wanted = "edges --scenario one-crash --fault truncate-to-hw --in-both --format json";
    let mut conform = Command::new(env!("CARGO_BIN_EXE_conform"));
    let ran = conform.args(wanted.split(' ')).output().expect("conform starts");
    let said = String::from_utf8_lossy(&ran.stderr);
    assert_eq!(ran.status.code(), Some(0), "{said}");
    let document: serde_json::Value = serde_json::from_slice(&ran.stdout).expect("one document");
    let run = &document["runs"][0];
    let edges = run["edges"]["executed"].as_u64().expect("a number");
    assert!(run["edges"]["total"] == edges && run["differences"] == 0, "{run}");
    let results = root().join("docs/results.md");
    let results = fs::read_to_string(results).expect("the page is there");
    assert!(results.contains(&format!("**{}** steps of `one-crash`", thousands(edges))), "{edges}");
}

#[test]
fn clients_of_code_with_a_mistake_see_what_those_of_the_broken_model_see() {
    let root = root();
    for (rule, class) in [
        ("elect-outside-isr", "lost-write"),
        ("check-min-isr-not-before-append", "G1a"),
        ("acknowledge-on-append", "unseen"),
        ("serve-consumer-past-hw", "nonmonotonic-poll"),
    ] {
        let mut conform = Command::new(env!("CARGO_BIN_EXE_conform"));
        let conform = conform.current_dir(root).args(["anomalies", "--broken", "--fault", rule]);
        let ran = conform.args(["--places", "100000", "--runs", "60"]).output();
        let told = String::from_utf8(ran.expect("conform starts").stdout).expect("a text");
        let [model, way, by_itself] = told.lines().take(3).collect::<Vec<_>>()[..] else {
            panic!("{rule}: {told}");
        };
        assert!(model.contains(class), "{model}");
        assert!(way.ends_with(" see: the same"), "{rule}: {way}");
        assert!(by_itself.contains(class), "{rule}: {by_itself}");
    }
}

//! The help pages of `conform`, `klog` and all their subcommands.

use klog_support::{exit, run};

// The size of a screen.
const MAX_LINES: usize = 50;
const MAX_WIDTH: usize = 100;

const MAX_FLAGS_PER_HEADING: usize = 8;

/// Returns the names under a heading of the page.
fn listed<'a>(page: &'a str, heading: &str) -> Vec<&'a str> {
    let lines = page.lines().skip_while(|line| *line != heading).skip(1);
    let rows = lines.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    rows.filter_map(|row| row.split_whitespace().next()).filter(|name| *name != "help").collect()
}

fn commands(page: &str) -> Vec<&str> {
    listed(page, "Commands:")
}

/// Checks the help of this command and of its subcommands. Returns the number of pages.
fn check_pages(command: &str) -> usize {
    let words: Vec<&str> = command.split(' ').chain(["--help"]).collect();
    let ran = run(words[0], &words[1..]);
    let page = ran.out;
    assert_eq!(ran.code, Some(exit::OK), "{command}: {}", ran.err);
    assert!(page.lines().count() <= MAX_LINES, "{page}");
    assert!(page.lines().all(|line| line.chars().count() <= MAX_WIDTH), "{page}");

    // A paragraph on what the command does comes first, and the usage follows it.
    let (about, body) = page.split_once("\n\n").expect(&page);
    assert!(!about.contains("Example") && body.starts_with(&format!("Usage: {command}")), "{page}");

    // Every example is one of this very command.
    let (_, examples) = body.split_once("\nExample").expect(&page);
    let (_, examples) = examples.split_once(':').expect(&page);
    let examples = examples.split("\n\n").next().expect(&page);
    for example in examples.trim().lines() {
        assert!(example.trim_start().starts_with(command), "{command} shows `{example}`");
    }

    let is_flag = |line: &&str| line.trim_start().starts_with('-');
    for group in body.split("\n\n") {
        let flags = group.lines().filter(is_flag).count();
        assert!(flags <= MAX_FLAGS_PER_HEADING, "too many for one heading: {group}");
    }

    // A program's `--help` describes only some of its commands, and its `help` all of them.
    let whole = if command.contains(' ') { page } else { run(command, &["help"]).out };
    let below = commands(&whole);
    1 + below.iter().map(|name| check_pages(&format!("{command} {name}"))).sum::<usize>()
}

#[test]
fn every_page_says_what_the_command_is_and_fits_a_screen_with_its_own_examples() {
    // The numbers of pages show that no subcommand was skipped.
    assert_eq!((check_pages("conform"), check_pages("klog")), (12, 29));
}

#[test]
fn the_help_lists_only_the_commands_of_users() {
    let page = run("conform", &["help"]).out;
    let users = ["search", "replay", "drill", "edges", "simulate", "explore", "accept", "kafka"];
    assert_eq!(listed(&page, "Commands:"), users);
    let kafka = run("conform", &["kafka", "--help"]).out;
    assert_eq!(listed(&kafka, "Commands:"), ["lose", "replay", "walk"]);
}

#[test]
fn the_short_help_describes_a_few_commands_and_names_the_others() {
    for (program, first) in [("check", "run"), ("conform", "search"), ("klog", "cluster")] {
        let [short, whole] = ["--help", "help"].map(|word| run(program, &[word]).out);
        let mut named = commands(&short);
        let mut all = commands(&whole);
        assert!(named[0] == first && named.len() <= 6, "{short}");
        let (_, others) = short.split_once("help` describes:\n").expect(&short);
        named.extend(others.split("\n\n").next().unwrap().split_whitespace());
        named.sort_unstable();
        all.sort_unstable();
        assert_eq!(named, all);
    }
}

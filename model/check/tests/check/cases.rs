//! The table of public bug reports: every name in it must exist.

use std::collections::BTreeSet;

use klog_model::fault::{Detection, Fault};
use klog_support::{files, read, root};
use klog_verify::cases::{self, Case, Coverage, cases};
use klog_verify::scripts::scripts;

const LONGEST_TITLE: usize = 90;

/// A fault that has no entry in the table must name its origin with one of these strings.
const ORIGINS: [&str; 11] = [
    "derived",
    "Apache Fluss ",
    "KAFKA-",
    "KIP-",
    "Kafka before ",
    "Kafka 4.4",
    ".tla",
    "#",
    "a public ",
    "the course ",
    "tlaplus",
];

/// Returns whether a source file has a test of this name. It is either marked `#[test]`, or is a
/// generic function whose name stands on a line of its own in `on_both_disks! { .. }`.
fn has_test(source: &str, name: &str) -> bool {
    let mut lines: Vec<&str> = source.lines().map(str::trim).collect();
    // A slow test counts, because `.ci/run --all` runs it.
    lines.retain(|line| *line != r#"#[ignore = "slow"]"#);
    let is_signature = |line: &str| {
        let rest = line.strip_prefix("fn ").and_then(|rest| rest.strip_prefix(name));
        rest.is_some_and(|rest| rest.starts_with(['(', '<']))
    };

    let marked = lines.windows(2).any(|pair| pair[0] == "#[test]" && is_signature(pair[1]));

    let listed = source.split("on_both_disks! {").nth(1).and_then(|rest| rest.split('}').next());
    let listed = listed.is_some_and(|names| names.lines().any(|line| line.trim() == name));
    marked || (listed && lines.iter().any(|line| is_signature(line)))
}

/// Returns whether `path/to/file.rs::name` is a test of the real code.
fn is_test(named: &str) -> bool {
    let Some((path, name)) = named.split_once("::") else { return false };
    path.starts_with("impl/") && root().join(path).is_file() && has_test(&read(path), name)
}

fn is_script(name: &str) -> bool {
    scripts().iter().any(|(script, ..)| *script == name)
}

/// Returns a message for each defect of a case.
fn wrong_with(case: &Case) -> Vec<String> {
    let Case { code, title, report, how, .. } = case;
    let mut found = Vec::new();
    let mut check = |good: bool, what: &str| {
        if !good {
            found.push(format!("{code}: {what}"));
        }
    };

    let is_number = |digits: &str| digits.bytes().all(|b| b.is_ascii_digit());
    let is_valid_code = match code.split_at(1) {
        ("B", digits) => (2..=3).contains(&digits.len()) && is_number(digits),
        ("X", digits) => digits.len() == 1 && is_number(digits),
        _ => false,
    };
    check(is_valid_code, "no such code");

    // The texts become cells of a Markdown table.
    let fits_a_cell = |text: &str| !text.is_empty() && !text.contains(['|', '\n', '`']);
    check(fits_a_cell(title) && fits_a_cell(report), "title or report does not fit into a table");
    check(title.chars().count() <= LONGEST_TITLE, "a long title");

    // Whatever the coverage names must exist.
    match *how {
        Coverage::Fault(fault) => {
            let is_detected = !matches!(fault.info().caught, Detection::Never(..));
            check(is_detected, "a fault that nothing notices shows nothing; name a test");
        }
        Coverage::Script(name) => check(is_script(name), &format!("no script {name}")),
        Coverage::Test(name) => check(is_test(name), &format!("no test {name}")),
        Coverage::NotHere { why, nearest } => {
            check(fits_a_cell(why), "no reason");
            let is_case = cases().any(|other| other.code == nearest && other.code != *code);
            let known = Fault::by_name(nearest).is_some() || is_case || is_test(nearest);
            check(known, &format!("{nearest} is no fault, case or test"));
        }
    }
    found
}

#[test]
fn every_report_that_a_source_names_can_be_looked_up() {
    let is_code = |word: &&str| {
        let digits = word.strip_prefix('B').unwrap_or_default();
        (2..=3).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit())
    };
    for file in files(".rs").iter().chain(&files(".md")) {
        for code in read(file).split(|c: char| !c.is_ascii_alphanumeric()).filter(is_code) {
            assert!(cases().any(|case| case.code == code), "{file} names {code}: no such case");
        }
    }
}

#[test]
fn every_name_in_the_table_exists_and_every_absence_has_a_reason() {
    let found: Vec<String> = cases().flat_map(wrong_with).collect();
    assert!(found.is_empty(), "\n{}", found.join("\n"));
}

#[test]
fn a_case_that_says_nothing_true_is_found() {
    let any = cases().next().expect("a case");
    let case = |how| Case { code: "X0", how, ..*any };
    let test = "impl/storage/src/log/tests/suite.rs::truncation_works_at_every_offset";

    // Each of these names something that exists.
    let good = [
        Coverage::Fault(Fault::TruncateToHw),
        Coverage::Script("kip279-as-told"),
        Coverage::Test(test),
        Coverage::NotHere { why: "a reason", nearest: "truncate-to-hw" },
        Coverage::NotHere { why: "a reason", nearest: "B01" },
        Coverage::NotHere { why: "a reason", nearest: test },
    ];
    for how in good {
        assert_eq!(wrong_with(&case(how)), [""; 0]);
    }

    // Each of these has one defect. The first names a fault that no check detects.
    let bad = [
        Coverage::Fault(Fault::KeepProgressOfNonIsr),
        Coverage::Script("kip279"),
        Coverage::Test("impl/storage/src/log/tests/suite.rs::put"),
        Coverage::Test("impl/storage/src/log/tests/suite.rs::truncation_works"),
        Coverage::Test("impl/storage/src/log/tests/gone.rs::truncation_works_at_every_offset"),
        Coverage::Test("truncation_works_at_every_offset"),
        Coverage::NotHere { why: "", nearest: "B01" },
        Coverage::NotHere { why: "a reason", nearest: "X0" },
    ];
    for how in bad {
        assert_eq!(wrong_with(&case(how)).len(), 1, "{how:?}");
    }

    // Three defects at once: a short code, a long title, and a `|` in a cell.
    let mut case = case(good[0]);
    case.code = "B1";
    case.title = "x".repeat(LONGEST_TITLE + 1).leak();
    case.report = "a|b";
    assert_eq!(wrong_with(&case).len(), 3);

    // `two` lacks the attribute, and `four` is listed but not defined.
    let source = "#[test]\nfn one() {}\nfn two() {}\non_both_disks! {\n    three\n    four\n}\n\
                  fn three<D>() {}\n";
    let tests = ["one", "two", "three", "four"].map(|name| has_test(source, name));
    assert_eq!(tests, [true, false, true, false]);
}

#[test]
fn codes_are_unique_and_sorted() {
    let mut codes = BTreeSet::new();
    for part in cases::CATEGORIES {
        let number = |case: &Case| case.code[1..].parse::<u32>().expect("a number");
        let numbers: Vec<u32> = part.cases.iter().map(number).collect();
        assert!(numbers.is_sorted(), "{}: {numbers:?}", part.title);
        for case in part.cases {
            assert!(codes.insert(case.code), "{} stands twice", case.code);
        }
    }
}

#[test]
fn every_fault_of_the_model_stands_in_the_table_or_says_where_it_comes_from() {
    for fault in Fault::ALL {
        let info = fault.info();
        let mut words = info.report.split(|c: char| !c.is_ascii_alphanumeric());
        let has_case = |code: &str| cases().any(|case| case.code == code);

        // Each code that the fault's report cites is in the table.
        let is_code = |word: &&str| {
            let digits = word.strip_prefix(['B', 'X']).unwrap_or_default();
            !digits.is_empty() && digits.bytes().all(|b| b.is_ascii_digit())
        };
        let unknown = words.clone().filter(is_code).find(|code| !has_case(code));
        assert_eq!(unknown, None, "{} names a case that is not there", info.name);

        // Either a case names the fault, or the fault cites a case or another origin.
        let names_fault =
            |case: &Case| matches!(case.how, Coverage::Fault(named) if named == *fault);
        let has_source =
            words.any(has_case) || ORIGINS.iter().any(|origin| info.report.contains(origin));
        assert!(cases().any(names_fault) || has_source, "{}: where does it come from?", info.name);
    }
}

#[test]
fn a_case_is_one_line_of_the_list() {
    for case in cases() {
        let line = case.line();
        assert!(line.starts_with(case.code) && !line.contains(['\n', '`']), "{line}");

        // After the title and the report comes the kind of coverage.
        let words = ["fault", "script", "test", "not here"];
        let said = format!("{} ({}): ", case.title, case.report);
        let what = line.split_once(&said).map(|(_, what)| what);
        assert!(what.is_some_and(|what| words.iter().any(|word| what.starts_with(word))), "{line}");
    }
}

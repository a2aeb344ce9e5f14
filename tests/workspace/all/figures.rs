//! The figures of docs/results.md can be measured with `check` and `conform`.

use std::process::Command;

use serde_json::Value;

use crate::support::{binary, exit, read, root};
use xtask::figures::Figure;

/// Only this module is needed, and a dependency would build all of xtask.
#[path = "../../xtask/src"]
#[expect(dead_code, reason = "the command uses the rest")]
mod xtask {
    pub mod figures;
}

#[test]
fn each_figure_of_the_page_can_be_measured_and_has_its_commands() {
    let page = read("docs/results.md");
    let marked: Vec<&str> = page.split("<!-- figure ").skip(1).collect();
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
        let mut words = line.split(' ');
        let mut command = Command::new(binary(words.next().unwrap()));
        command.current_dir(root()).args(words).output()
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

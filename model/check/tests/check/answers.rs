//! A counterexample is a table and a verdict that says one thing, in Kafka's words.

use klog_model::fault::Fault;
use klog_support::{exit, read, run, unwrapped};
use klog_terminal::screen::WIDTH;
use klog_trace::progress::PROGRESS;
use klog_trace::property::Property;
use klog_verify::account::GUARANTEE;

/// The most lines of a counterexample with up to [`STEPS`] steps.
const LINES: usize = 35;
const STEPS: usize = 15;

/// Runs `check` with the words of `line`, requires the exit code `code`, and returns the output.
fn check(line: &str, code: i32) -> String {
    let ran = run("check", &line.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, Some(code), "{line}: {}{}", ran.out, ran.err);
    ran.out
}

/// Returns the last paragraph of the output, as one line.
fn verdict(out: &str) -> String {
    unwrapped(out.rsplit("\n\n").next().unwrap())
}

/// Checks that a counterexample fits the screen, names a cause and a fix, and has no id of a
/// property below its title.
#[track_caller]
fn assert_is_clear(out: &str) {
    let is_step =
        |line: &&str| line.get(..4).is_some_and(|number| number.trim().parse::<u8>().is_ok());
    let steps = out.lines().filter(is_step).count();
    assert!(steps > STEPS || out.lines().count() <= LINES, "{out}");
    assert!(out.lines().skip(1).all(|line| line.len() <= WIDTH), "{out}");

    let (before_next, _) = out.split_once("\nNext: ").expect(out);
    let verdict = verdict(before_next);
    assert!(verdict.contains("Cause: ") && verdict.contains("Fix: "), "{out}");

    let (_, after_title) = before_next.split_once("\nstep ").expect(out);
    let names = Property::ALL.iter().map(|property| property.id());
    let names = names.chain(PROGRESS.iter().map(|(_, name, ..)| *name));
    // A name without a hyphen is also an ordinary word.
    for name in names.filter(|name| name.contains('-')) {
        assert!(!after_title.contains(name), "{name}: {out}");
    }
    assert!(!after_title.contains("applies the next metadata record"), "{out}");
}

#[test]
fn the_textbook_bug_is_told_with_any_number_of_brokers() {
    for flags in [
        "--scenario two-crashes",
        "--engine walks --brokers 4 --min-isr 2",
        "--engine walks --brokers 5 --min-isr 3",
    ] {
        let out = check(
            &format!("run --fault KIP-101 --property committed-survives {flags}"),
            exit::VIOLATION,
        );
        assert_is_clear(&out);
        assert!(
            out.to_lowercase().contains(", and truncates v")
                && verdict(&out).contains("leader epochs"),
            "{out}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn every_known_fault_is_told_clearly() {
    for fault in Fault::ALL {
        let info = fault.info();
        let Some((goal, _)) = info.caught.hit() else { continue };
        let (property, _) = goal.row();
        let partner = info.caught.partner().map(|other| format!(" --fault {}", other.info().name));
        let line = format!(
            "run --scenario {} --property {} --fault {}{}",
            info.caught.scenario(),
            property,
            info.name,
            partner.unwrap_or_default()
        );
        assert_is_clear(&run("check", &line.split(' ').collect::<Vec<_>>()).out);
    }
}

#[test]
fn a_loss_that_the_protocol_allows_names_its_failures_and_says_nothing_else() {
    let out = check(
        "run --min-isr 2 --records 1 --reassignments 1 --power-losses 1",
        exit::LOSS_OUTSIDE_GUARANTEE,
    );
    assert_is_clear(&out);

    let verdict = verdict(&out);
    let opening = "The rules are not at fault: a reassignment leaves only b1 (step 1), and a power \
                   loss destroys the only copy of v1 on b1";
    assert!(verdict.starts_with(opening) && verdict.contains(GUARANTEE), "{out}");
    assert!(["holds", "passes", "fails"].iter().all(|word| !verdict.contains(word)), "{out}");
}

#[test]
fn the_guarantee_has_the_same_words_in_the_manual() {
    let manual = unwrapped(&read("docs/checking.md")).replace('*', "");
    assert!(manual.contains(GUARANTEE));
}

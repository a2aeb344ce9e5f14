//! The cost of one Explorer step, counted in instructions because time depends on the machine's
//! load.

use std::env;
use std::process::Command;

use crate::long_path::Page;

/// The maximum cost of a step at depth `FAR`, as a percentage of the cost at depth `NEAR`.
const MAX_PERCENT: u64 = 150;
/// From here on, the list of steps has its full length.
const NEAR: u64 = 40;
const FAR: u64 = 400;

/// The test runs itself under valgrind, with a depth and a number of steps in the variable `WORK`.
const TEST: &str = "instructions::a_step_costs_the_same_however_long_the_path";
const WORK: &str = "KLOG_STEPS";

/// Counts the instructions for opening a link at `depth` and taking `steps` more steps.
fn instructions(depth: u64, steps: u64) -> u64 {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]);
    valgrind.arg(env::current_exe().expect("a test")).args(["--exact", TEST]);
    let counted = valgrind.env(WORK, format!("{depth} {steps}")).output();
    let counted = counted.expect(".ci/run --all installs valgrind");
    let stderr = String::from_utf8_lossy(&counted.stderr);
    assert!(counted.status.success(), "{stderr}");
    let number = stderr.split("Collected : ").nth(1).and_then(|after| after.lines().next());
    number.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("no count: {stderr}"))
}

/// Does the work that valgrind measures.
fn work(depth: u64, steps: u64) {
    let page = Page::new();
    page.open(depth as usize);
    for taken in 0..steps {
        page.step((depth + taken) as usize);
    }
}

/// The instructions that one step costs at some depth.
#[derive(Debug)]
struct Cost {
    /// For a step that the user takes.
    step: u64,
    /// For each step of the path in a newly opened link.
    link: u64,
}

#[test]
fn a_step_costs_the_same_however_long_the_path() {
    if let Ok(numbers) = env::var(WORK) {
        let mut numbers = numbers.split(' ').map(|number| number.parse().expect("a number"));
        let mut next = || numbers.next().expect("two numbers");
        return work(next(), next());
    }
    let last = Page::new().step(FAR as usize);
    assert!(last.contains("step 401 of 401 ") && !last.contains("was skipped"), "{last}");

    let start = instructions(0, 0);
    let [near, far] = [NEAR, FAR].map(|depth| {
        let opened = instructions(depth, 0);
        let step = (instructions(depth, 10) - opened) / 10;
        // With a cold cache, opening a link replays the whole path.
        let link = (opened - start) / depth;
        println!("depth {depth}: {step} instructions a step, {link} a step of a new link");
        Cost { step, link }
    });
    assert!(100 * far.step <= MAX_PERCENT * near.step, "a step: {far:?} and {near:?}");
    assert!(
        100 * far.link <= MAX_PERCENT * near.link,
        "a step of a new link: {far:?} and {near:?}"
    );
}

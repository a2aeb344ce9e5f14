//! What a step of the page costs, in instructions: its time depends on who else is at work.

use std::env;
use std::process::Command;

use crate::long::Page;

/// What a step may cost at the end of a long way, in percent of what it costs near its start.
const MOST: u64 = 150;
const NEAR: u64 = 10;
const FAR: u64 = 120;

/// The test below, and what has it do the work that is counted: a depth, and steps from there.
const TEST: &str = "instructions::a_step_costs_the_same_however_long_the_way";
const WORK: &str = "KLOG_STEPS";

/// The instructions of a process that opens a link to this depth and takes so many steps there.
fn instructions(depth: u64, steps: u64) -> u64 {
    let mut valgrind = Command::new("valgrind");
    valgrind.args(["--tool=callgrind", "--callgrind-out-file=/dev/null"]);
    valgrind.arg(env::current_exe().expect("a test")).args(["--exact", TEST]);
    let counted = valgrind.env(WORK, format!("{depth} {steps}")).output();
    let counted = counted.expect("./.ci/run installs valgrind");
    let said = String::from_utf8_lossy(&counted.stderr);
    assert!(counted.status.success(), "{said}");
    let number = said.split("Collected : ").nth(1).and_then(|rest| rest.lines().next());
    number.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("no count: {said}"))
}

fn work(depth: u64, steps: u64) {
    let page = Page::new();
    page.open(depth as usize);
    for taken in 0..steps {
        page.step((depth + taken) as usize);
    }
}

#[test]
fn a_step_costs_the_same_however_long_the_way() {
    if let Ok(wanted) = env::var(WORK) {
        let mut wanted = wanted.split(' ').map(|number| number.parse().expect("a number"));
        let mut next = || wanted.next().expect("two numbers");
        return work(next(), next());
    }
    let last = Page::new().step(FAR as usize);
    assert!(last.contains("step 121 of 121 ") && !last.contains("it was left out"), "{last}");

    let start = instructions(0, 0);
    let [near, far] = [NEAR, FAR].map(|depth| {
        let opened = instructions(depth, 0);
        let step = (instructions(depth, 10) - opened) / 10;
        // A server that has never been there takes the whole way.
        let link = (opened - start) / depth;
        println!("depth {depth}: {step} instructions a step, {link} a step of a new link");
        (step, link)
    });
    assert!(100 * far.0 <= MOST * near.0, "a step: {far:?} and {near:?}");
    assert!(100 * far.1 <= MOST * near.1, "a step of a new link: {far:?} and {near:?}");
}

//! The latency of the Explorer's page, in the profile of `cargo run`: `cargo bench -p klog-conform
//! --bench explorer --profile dev`.

#[path = "../workspace/browser/long_path.rs"]
mod long_path;

use std::hint::black_box;
use std::time::{Duration, Instant};

use mimalloc::MiMalloc;

use long_path::Page;

/// The allocator that `check` and `conform` use.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

const ROUNDS: usize = 20;

struct Case {
    name: &'static str,
    target: Duration,
    setup: fn() -> Page,
    request: fn(&Page) -> String,
}

const CASES: [Case; 2] = [
    Case {
        name: "a step at depth 120",
        target: Duration::from_millis(5),
        setup: || {
            let page = Page::new();
            page.open(120);
            page
        },
        request: |page| page.step(120),
    },
    Case {
        name: "the link to a path of 5,000 steps",
        target: Duration::from_secs(1),
        setup: Page::new,
        request: |page| page.open(5_000),
    },
];

fn main() {
    for Case { name, target, setup, request } in CASES {
        let round = |_| {
            let page = setup();
            let began = Instant::now();
            black_box(request(&page));
            began.elapsed()
        };
        let fastest = (0..ROUNDS).map(round).min().expect("a round");
        let verdict = if fastest <= target { "reached" } else { "MISSED" };
        println!("{name}: {fastest:.2?} at best; {target:?} {verdict}");
    }
}

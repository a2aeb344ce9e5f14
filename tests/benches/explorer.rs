//! How long one waits for the Explorer's page, built as `cargo run` builds it:
//! `cargo bench -p klog-conform --bench explorer --profile dev`.

#[path = "../workspace/browser/long.rs"]
mod long;

use std::hint::black_box;
use std::path::Path;
use std::time::{Duration, Instant};

use criterion::Criterion;
use mimalloc::MiMalloc;

use long::Page;

/// As in `check` and `conform`.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// Something that one waits for.
struct Wait {
    what: &'static str,
    /// How long it may take.
    most: Duration,
    /// The page before that.
    before: fn() -> Page,
    ask: fn(&Page) -> String,
}

const WAITS: [Wait; 2] = [
    Wait {
        what: "a step at depth 120",
        most: Duration::from_millis(5),
        before: || {
            let page = Page::new();
            page.open(120);
            page
        },
        ask: |page| page.step(120),
    },
    Wait {
        what: "the link to a way of 5,000 steps",
        most: Duration::from_secs(1),
        before: Page::new,
        ask: |page| page.open(5_000),
    },
];

fn main() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("in the workspace");
    let mut criterion = Criterion::default()
        // Beside what cargo builds, wherever the bench is started from.
        .output_directory(&root.join("target").join("criterion"))
        .sample_size(20)
        .warm_up_time(Duration::from_secs(1))
        .measurement_time(Duration::from_secs(5))
        .configure_from_args();
    let mut group = criterion.benchmark_group("explorer");
    let mut said = Vec::new();
    for Wait { what, most, before, ask } in WAITS {
        let mut fastest = Duration::MAX;
        group.bench_function(what, |bencher| {
            bencher.iter_custom(|rounds| {
                let round = |_| {
                    let page = before();
                    let began = Instant::now();
                    black_box(ask(&page));
                    began.elapsed()
                };
                let took: Vec<Duration> = (0..rounds).map(round).collect();
                fastest = took.iter().copied().fold(fastest, Duration::min);
                took.iter().sum()
            });
        });
        if fastest < Duration::MAX {
            let verdict = if fastest <= most { "reached" } else { "MISSED" };
            said.push(format!("{what}: {fastest:.2?} at best; {most:?} {verdict}"));
        }
    }
    group.finish();
    criterion.final_summary();
    println!("{}", said.join("\n"));
}

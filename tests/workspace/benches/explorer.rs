//! The latency of the Explorer, in the profile of `cargo run`. Each is printed with its target.
//!
//! Run it with `cargo bench --bench explorer --profile dev`.

#[path = "../browser/long_path.rs"]
mod long_path;

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use klog_check::explorer::free;
use klog_check::explorer::library::Library as _;
use klog_check::explorer::link::StepCode;
use klog_check::explorer::models::Models;
use klog_check::explorer::page::fragment;
use klog_check::explorer::query::{PageState, Query};
use klog_check::explorer::verdict::{Verdict, judge};
use klog_check::sweep::Stage;
use klog_check::{names, question};
use klog_trace::bounds::Bounds;
use mimalloc::MiMalloc;

use long_path::Page;

/// The allocator that `check` and `conform` use.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// The target for rendering the page after one step.
const STEP: Duration = Duration::from_millis(50);
/// The target for deciding whether a typed rule loses a record.
const VERDICT: Duration = Duration::from_secs(2);

/// A losing line for each of the rules that the page's menu lists first.
const LOSING_RULES: [&str; 6] = [
    "truncation_on_following: hw",
    "diverging: false",
    "may_lead: is_active",
    "joins: leo + 1 >= hw and eligible",
    "hw_may_move: true",
    "waits: false",
];

fn main() {
    let models = Models::new("one-crash", Bounds::NOTHING);
    report("the slowest step of any story", steps_of_stories(&models), STEP);
    report("the slowest step of a round of free play", steps_of_free_play(&models), STEP);

    let page = Page::new();
    report("the link to a path of 5,000 steps", time(|| page.open(5_000)), Duration::from_secs(1));
    report("a step after it", time(|| page.step(5_000)), STEP);

    for line in LOSING_RULES {
        report(&format!("the verdict on `{line}`"), verdict(line), VERDICT);
    }
}

fn time<T>(work: impl FnOnce() -> T) -> Duration {
    let began = Instant::now();
    black_box(work());
    began.elapsed()
}

fn report(name: &str, taken: Duration, target: Duration) {
    let verdict = if taken <= target { "reached" } else { "MISSED" };
    println!("{name}: {taken:.2?}; {target:?} {verdict}");
}

/// Renders a page, and returns its state and the time that it took.
fn render(models: &Models, query: &Query) -> (PageState, Duration) {
    let began = Instant::now();
    let page = PageState::resolve(models, query).expect("a page");
    black_box(fragment(&page).into_string());
    (page, began.elapsed())
}

fn steps_of_stories(models: &Models) -> Duration {
    let mut slowest = Duration::ZERO;
    for story in models.stories() {
        let query_at =
            |step| Query { of: Some(story.name.clone()), at: Some(step), ..Query::default() };
        render(models, &query_at(0));
        for step in 1..=story.path.len() {
            let (_, taken) = render(models, &query_at(step));
            slowest = slowest.max(taken);
        }
    }
    slowest
}

/// Lets the page extend its own path until that stops growing, and returns the slowest render.
fn steps_of_free_play(models: &Models) -> Duration {
    let mut slowest = Duration::ZERO;
    let mut path = Vec::new();
    loop {
        let query = Query {
            of: Some(free::SCENARIO.into()),
            path: Some(StepCode::encode(&path)),
            at: Some(path.len()),
            run: Some("on".into()),
            ..Query::default()
        };
        let (page, taken) = render(models, &query);
        slowest = slowest.max(taken);
        if page.path.len() <= path.len() {
            return slowest;
        }
        path = page.path;
    }
}

/// Judges a line as the page of the main story does.
fn verdict(line: &str) -> Duration {
    let protocol = names::protocol(&format!("plain-isr+({line})")).expect("a line");
    let scope = names::scenario(question::SCENARIO).expect("a scenario").scope();
    let first_stage = Stage::named(question::SCENARIO, scope);

    time(|| {
        let verdict = judge(&protocol, Some(first_stage), &Arc::default());
        assert!(matches!(verdict, Verdict::Fails(_)), "{line} passes");
    })
}

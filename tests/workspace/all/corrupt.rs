//! A trace in which one value is another is refused, in the step where it stands.

use klog::disk::MemDisk;
use klog_conform::core_set;
use klog_conform::corrupt::{self, Noticed, reason, survey};
use klog_conform::replay::{Doomed, Failure, replay};
use klog_trace::trace::Start;
use klog_trace::{Step, Trace, check_header};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::support::{Named, committed, conforming, run};

/// Every value of the type that differs from `value` in one place.
fn one_place_off<T: Serialize + DeserializeOwned + PartialEq>(value: &T) -> Vec<T> {
    let whole = serde_json::to_value(value).expect("plain data");
    // Another shape is no value of the type, and the parser refuses it.
    let changed = corrupt::one_place_off(&whole).into_iter();
    let changed = changed.filter_map(|off| serde_json::from_value(off.value).ok());
    changed.filter(|changed| changed != value).collect()
}

fn refused(trace: &Trace) -> Box<Failure> {
    replay::<MemDisk>(trace, Doomed::Once).expect_err("a changed trace must be refused")
}

/// Every step of the trace changed by `change` in each way it gives; each must be refused in that
/// very step. Returns how many there were.
fn each_is_refused(named: &Named, change: impl Fn(&Step) -> Vec<Step>) -> usize {
    let mut tried = 0;
    let mut trace = named.trace.clone();
    for (at, step) in named.trace.steps.iter().enumerate() {
        for changed in change(step) {
            assert_ne!(changed, *step, "{}", named.name);
            trace.steps[at] = changed;
            let failure = refused(&trace);
            let headline = failure.headline();
            assert_eq!(failure.step, step.step, "{}: {headline}", named.name);
            let told = format!("line {}: step {} (", step.step + 2, step.step);
            assert!(headline.starts_with(&told), "{headline}");
            tried += 1;
        }
        trace.steps[at] = step.clone();
    }
    tried
}

/// Runs [`each_is_refused`] over every trace; there must be something to refuse.
fn over_all_traces(change: impl Fn(&Step) -> Vec<Step>) {
    let tried: usize = conforming().map(|t| each_is_refused(&t, &change)).sum();
    assert!(tried > 0, "nothing was changed");
}

#[test]
fn anything_else_in_a_broker_is_refused() {
    over_all_traces(|step| {
        let views = step.brokers.iter();
        let changed = views
            .flat_map(|(&id, view)| one_place_off(view).into_iter().map(move |view| (id, view)));
        let with = |(id, view)| {
            let mut step = step.clone();
            step.brokers.insert(id, view);
            step
        };
        changed.map(with).collect()
    });
}

#[test]
fn anything_else_in_the_controller_is_refused() {
    over_all_traces(|step| {
        let views = step.controller.iter().flat_map(one_place_off);
        let with = |view| Step { controller: Some(view), ..step.clone() };
        views.map(with).collect()
    });
}

#[test]
fn anything_else_in_a_message_is_refused() {
    over_all_traces(|step| {
        let with = |sent| Step { sent, ..step.clone() };
        one_place_off(&step.sent).into_iter().map(with).collect()
    });
}

#[test]
fn anything_else_in_an_answer_is_refused() {
    over_all_traces(|step| {
        let with = |answers| Step { answers, ..step.clone() };
        one_place_off(&step.answers).into_iter().map(with).collect()
    });
}

#[test]
fn anything_else_in_a_promise_is_refused() {
    over_all_traces(|step| {
        let with = |committed| Step { committed, ..step.clone() };
        one_place_off(&step.committed).into_iter().map(with).collect()
    });
}

#[test]
fn anything_else_in_a_discarded_message_is_refused() {
    over_all_traces(|step| {
        // The ends may name brokers that do not exist, which is refused before any step.
        let with = |message| {
            let mut step = step.clone();
            step.discarded[0].envelope.message = message;
            step
        };
        let first = step.discarded.first();
        let messages = first.map_or(Vec::new(), |d| one_place_off(&d.envelope.message));
        messages.into_iter().map(with).collect()
    });
}

#[test]
fn a_broker_message_answer_or_promise_too_few_or_too_many_is_refused() {
    over_all_traces(|step| {
        let mut changed = Vec::new();
        let mut keep = |edit: &dyn Fn(&mut Step)| {
            let mut copy = step.clone();
            edit(&mut copy);
            if copy != *step {
                changed.push(copy);
            }
        };
        keep(&|s| drop(s.sent.pop()));
        keep(&|s| s.sent.extend(s.sent.last().cloned()));
        keep(&|s| s.sent.reverse());
        keep(&|s| s.answers.truncate(s.answers.len().saturating_sub(1)));
        keep(&|s| s.answers.extend(s.answers.last().copied()));
        keep(&|s| s.committed.truncate(s.committed.len().saturating_sub(1)));
        keep(&|s| s.controller = None);
        keep(&|s| drop(s.brokers.pop_first()));
        keep(&|s| s.idle = None);
        keep(&|s| s.published_to.truncate(s.published_to.len().saturating_sub(1)));
        keep(&|s| s.published_to.push(1));
        changed
    });
}

/// Whatever a file names is looked at before anything is judged by it.
#[test]
fn a_trace_that_names_what_is_not_there_is_refused_and_nothing_panics() {
    let mut refused = 0;
    for Named { name, trace } in conforming().step_by(7) {
        let starts = one_place_off(&trace.start);
        let starts = starts.into_iter().map(|start| Trace { start, ..trace.clone() });
        let steps = (0..trace.steps.len()).flat_map(|at| {
            let with = |step| {
                let mut changed = trace.clone();
                changed.steps[at] = step;
                changed
            };
            one_place_off(&trace.steps[at]).into_iter().map(with).collect::<Vec<_>>()
        });
        for mut changed in starts.chain(steps) {
            changed.header.fingerprint = changed.fingerprint();
            match Trace::parse(&changed.to_text()) {
                Ok(parsed) => drop(check_header(&parsed)),
                Err(error) => {
                    assert!(error.line > 1, "{name}: {error}");
                    refused += 1;
                }
            }
        }
    }
    assert!(refused > 100, "only {refused}");
}

fn sorted(start: &Start) -> Start {
    let mut start = start.clone();
    start.in_flight.sort();
    start
}

#[test]
fn a_start_with_anything_else_is_refused_before_any_step() {
    for Named { name, trace } in conforming() {
        for start in one_place_off(&trace.start) {
            // Between other ends messages have no order.
            if sorted(&start) == sorted(&trace.start) {
                continue;
            }
            let changed = Trace { start, ..trace.clone() };
            let failure = refused(&changed);
            assert_eq!((failure.step, failure.line), (0, 2), "{name}");
        }
    }
}

/// All of the core set is changed by `conform corrupt`; here its shortest traces are.
#[test]
fn whatever_is_accepted_has_a_reason() {
    let mut core: Vec<Named> = committed();
    core.retain(|t| t.trace.header.scenario == core_set::NAME);
    core.sort_by_key(|t| t.trace.steps.len());
    let (mut refused, mut all) = (0, 0);
    for Named { name, trace } in core.iter().take(5) {
        let found = survey(trace);
        for ((_, noticed), count) in found.counts {
            all += count;
            refused += if noticed < Noticed::True { count } else { 0 };
        }
        for ((place, change), noticed) in found.unnoticed.into_keys() {
            assert!(reason(&place, noticed).is_some(), "{name}: {place} {}", change.name());
        }
    }
    assert!(all > 1_000 && refused * 100 >= all * 95, "{refused} of {all}");
}

/// Nothing would be changed, and it would look as if all were refused.
#[test]
fn traces_that_the_code_must_part_from_are_no_use() {
    let ran = run("conform", &["corrupt", "traces/diverge/truncate-to-hw.jsonl"]);
    assert_eq!((ran.code, ran.out.as_str()), (Some(2), ""));
    assert!(ran.err.starts_with("the code must part from each of these"), "{}", ran.err);
}

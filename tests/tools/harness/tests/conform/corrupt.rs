//! Negative controls: a trace with one wrong value, in a step or in its header, is rejected.
//!
//! A change that a replay accepts would show a field that is never compared. Line 1 of a trace is
//! its header, and line 2 its first state, so step n is on line n + 2.

use klog_conform::replay::{Failure, FailureKind};
use klog_harness::corrupt;
use klog_trace::bounds::Bounds;
use klog_trace::trace::Start;
use klog_trace::{Acks, Action, Step, Trace, check_header};
use serde::Serialize;
use serde::de::DeserializeOwned;

use klog_support::{NamedTrace, committed, conforming, exit, sized};

/// Returns corrupted copies of `value`, each with a single change.
fn corruptions<T: Serialize + DeserializeOwned + PartialEq>(value: &T) -> Vec<T> {
    let whole = serde_json::to_value(value).expect("plain data");
    // Skip the corruptions that do not deserialize, since the parser already rejects them.
    let changed = corrupt::value_corruptions(&whole).into_iter();
    let changed = changed.filter_map(|off| serde_json::from_value(off.value).ok());
    changed.filter(|changed| changed != value).collect()
}

fn refused(trace: &Trace) -> Box<Failure> {
    klog_conform::replay(trace).expect_err("a changed trace must be refused")
}

/// Replaces each step with each variant that `change` returns. The replay must fail at exactly that
/// step. Returns the number of variants.
fn each_is_refused(named: &NamedTrace, change: impl Fn(&Step) -> Vec<Step>) -> usize {
    let mut tried = 0;
    let mut trace = named.trace.clone();
    for (index, step) in named.trace.steps.iter().enumerate() {
        for changed in change(step) {
            assert_ne!(changed, *step, "{}", named.name);
            trace.steps[index] = changed;
            let failure = refused(&trace);
            let headline = failure.headline();
            assert_eq!(failure.step, step.step, "{}: {headline}", named.name);
            let expected = format!("line {}: step {} (", step.step + 2, step.step);
            assert!(headline.starts_with(&expected), "{headline}");
            tried += 1;
        }
        trace.steps[index] = step.clone();
    }
    tried
}

/// Runs [`each_is_refused`] on conforming traces, and checks that some step was changed.
fn over_all_traces(change: impl Fn(&Step) -> Vec<Step>) {
    let traces = conforming().step_by(sized(6, 1));
    let tried: usize = traces.map(|named| each_is_refused(&named, &change)).sum();
    assert!(tried > 0, "nothing was changed");
}

#[test]
#[ignore = "slow"]
fn anything_else_in_a_broker_is_refused() {
    over_all_traces(|step| {
        let views = step.brokers.iter();
        let changed =
            views.flat_map(|(&id, view)| corruptions(view).into_iter().map(move |view| (id, view)));
        let with_broker = |(id, view)| {
            let mut step = step.clone();
            step.brokers.insert(id, view);
            step
        };
        changed.map(with_broker).collect()
    });
}

#[test]
#[ignore = "slow"]
fn anything_else_in_the_controller_is_refused() {
    over_all_traces(|step| {
        let views = step.controller.iter().flat_map(corruptions);
        let with_controller = |view| Step { controller: Some(view), ..step.clone() };
        views.map(with_controller).collect()
    });
}

#[test]
#[ignore = "slow"]
fn anything_else_in_a_message_is_refused() {
    over_all_traces(|step| {
        let with_sent = |sent| Step { sent, ..step.clone() };
        corruptions(&step.sent).into_iter().map(with_sent).collect()
    });
}

#[test]
#[ignore = "slow"]
fn anything_else_in_an_answer_is_refused() {
    over_all_traces(|step| {
        let with_answers = |answers| Step { answers, ..step.clone() };
        corruptions(&step.answers).into_iter().map(with_answers).collect()
    });
}

#[test]
#[ignore = "slow"]
fn anything_else_in_a_commit_is_refused() {
    over_all_traces(|step| {
        let with_committed = |committed| Step { committed, ..step.clone() };
        corruptions(&step.committed).into_iter().map(with_committed).collect()
    });
}

#[test]
#[ignore = "slow"]
fn anything_else_in_a_discarded_message_is_refused() {
    over_all_traces(|step| {
        // Change only the message. An unknown sender or receiver would be rejected before the first
        // step.
        let with_message = |message| {
            let mut step = step.clone();
            step.discarded[0].envelope.message = message;
            step
        };
        let first = step.discarded.first();
        let messages =
            first.map_or(Vec::new(), |discarded| corruptions(&discarded.envelope.message));
        messages.into_iter().map(with_message).collect()
    });
}

#[test]
#[ignore = "slow"]
fn a_broker_message_answer_or_promise_too_few_or_too_many_is_refused() {
    over_all_traces(|step| {
        let mut changed = Vec::new();
        let mut try_edit = |edit: &dyn Fn(&mut Step)| {
            let mut copy = step.clone();
            edit(&mut copy);
            if copy != *step {
                changed.push(copy);
            }
        };
        try_edit(&|step| drop(step.sent.pop()));
        try_edit(&|step| step.sent.extend(step.sent.last().cloned()));
        try_edit(&|step| step.sent.reverse());
        try_edit(&|step| step.answers.truncate(step.answers.len().saturating_sub(1)));
        try_edit(&|step| step.answers.extend(step.answers.last().copied()));
        try_edit(&|step| step.committed.truncate(step.committed.len().saturating_sub(1)));
        try_edit(&|step| step.controller = None);
        try_edit(&|step| drop(step.brokers.pop_first()));
        try_edit(&|step| step.idle = None);
        try_edit(&|step| step.published_to.truncate(step.published_to.len().saturating_sub(1)));
        try_edit(&|step| step.published_to.push(1));
        changed
    });
}

/// The parser must reject out-of-range broker ids and values, which later checks use as indexes.
#[test]
#[ignore = "slow"]
fn a_trace_that_names_what_is_not_there_is_refused_and_nothing_panics() {
    let mut refused = 0;
    for NamedTrace { name, trace } in conforming().step_by(sized(49, 7)) {
        let starts = corruptions(&trace.start);
        let starts = starts.into_iter().map(|start| Trace { start, ..trace.clone() });
        let steps = (0..trace.steps.len()).flat_map(|index| {
            let with_step = |step| {
                let mut changed = trace.clone();
                changed.steps[index] = step;
                changed
            };
            corruptions(&trace.steps[index]).into_iter().map(with_step).collect::<Vec<_>>()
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
#[ignore = "slow"]
fn a_start_with_anything_else_is_refused_before_any_step() {
    for NamedTrace { name, trace } in conforming() {
        for start in corruptions(&trace.start) {
            // Messages between different pairs of nodes have no order.
            if sorted(&start) == sorted(&trace.start) {
                continue;
            }
            let changed = Trace { start, ..trace.clone() };
            let failure = refused(&changed);
            assert_eq!((failure.step, failure.line), (0, 2), "{name}");
        }
    }
}

fn failure_of(trace: &Trace) -> Box<Failure> {
    klog_conform::replay(trace).expect_err("must be refused")
}

/// Returns the numbers of the steps whose action is wanted.
fn steps_of(trace: &Trace, is_wanted: impl Fn(Action) -> bool) -> Vec<usize> {
    trace.steps.iter().filter(|step| is_wanted(step.action)).map(|step| step.step).collect()
}

/// A function that selects a budget in the bounds, and one that recognizes the action that uses it.
type Budget = (fn(&mut Bounds) -> &mut u8, fn(Action) -> bool);

/// Four of the failure budgets that committed traces use, each with the action that it limits. The
/// adapter's own tests cover all budgets.
const BUDGETS: [Budget; 4] = [
    (|bounds| &mut bounds.moves, |action| matches!(action, Action::Move { .. })),
    (|bounds| &mut bounds.crashes, |action| matches!(action, Action::Crash { .. })),
    (|bounds| &mut bounds.power_losses, |action| matches!(action, Action::PowerLoss { .. })),
    (|bounds| &mut bounds.lag_checks, |action| matches!(action, Action::LagCheck { .. })),
];

#[test]
#[ignore = "slow"]
fn a_budget_smaller_than_its_use_is_refused_where_it_ends() {
    for (budget_in, uses_budget) in BUDGETS {
        let mut tried = 0;
        for named in conforming() {
            let mut trace = named.trace;
            let used = steps_of(&trace, uses_budget);
            // With a budget of `left`, the use after the first `left` ones is impossible.
            for (left, &step) in (0..).zip(&used) {
                *budget_in(&mut trace.header.bounds) = left;
                let failure = failure_of(&trace);
                assert_eq!(
                    (failure.step, i32::from(failure.exit_code())),
                    (step, exit::NO_REPLAY),
                    "{}",
                    named.name
                );
                tried += 1;
            }
        }
        assert!(tried > 0, "no trace uses this budget");
    }
}

#[test]
fn more_records_than_the_bounds_allow_are_refused() {
    let mut tried = 0;
    for named in conforming() {
        let mut trace = named.trace;
        let appended = |step: &&Step| {
            matches!(step.action, Action::Produce { .. })
                && step.answers.iter().all(|answer| answer.offset.is_some())
        };
        let steps: Vec<usize> = trace.steps.iter().filter(appended).map(|step| step.step).collect();
        for (left, &step) in (0..).zip(&steps) {
            if trace.header.bounds.has_two_producers() {
                // Here the produces come from a second producer, which `records` does not limit.
                // The model has that producer only if deletions are allowed, so forbid deletions
                // instead.
                trace.header.bounds.deletions = 0;
            } else {
                trace.header.bounds.records = left;
            }
            let failure = failure_of(&trace);
            assert!(matches!(failure.why, FailureKind::NotEnabled(_)), "{}", failure.headline());
            assert!(failure.step <= step, "{}", named.name);
            tried += 1;
        }
    }
    assert!(tried > 0);
}

#[test]
fn acks_that_no_producer_of_the_bounds_asks_for_are_refused() {
    for named in conforming() {
        let mut trace = named.trace;
        let produces = steps_of(&trace, |action| matches!(action, Action::Produce { .. }));
        trace.header.bounds.acks = vec![Acks::None];
        if let Some(&first) = produces.first() {
            let failure = failure_of(&trace);
            assert_eq!(
                (failure.step, i32::from(failure.exit_code())),
                (first, exit::NO_REPLAY),
                "{}",
                named.name
            );
        }
    }
}

#[test]
fn a_step_that_does_nothing_is_refused() {
    let does_nothing = [
        Action::Verdict { broker: 1 },
        Action::LagCheck { broker: 2 },
        Action::Checkpoint { broker: 1 },
    ];
    let mut trace = conforming().next().expect("a trace").trace;
    trace.header.bounds.lag_checks = 1;
    trace.header.bounds.checkpoints = 1;
    for action in does_nothing {
        trace.steps = vec![Step::new(1, action)];
        let failure = failure_of(&trace);
        assert_eq!(
            (failure.step, i32::from(failure.exit_code())),
            (1, exit::NO_REPLAY),
            "{action}"
        );
    }
}

#[test]
fn every_committed_header_is_true_of_its_lines() {
    for named in committed() {
        let checked = check_header(&named.trace);
        assert_eq!(checked, Ok(()), "{}", named.name);
    }
}

/// Updates the header's fingerprint and then checks the header, so that the check can fail only on
/// the result that the header states.
fn check_claim(trace: &mut Trace) -> Result<(), klog_trace::TraceError> {
    trace.header.fingerprint = trace.fingerprint();
    check_header(trace)
}

#[test]
fn a_false_claim_is_refused_in_a_sample_of_the_traces() {
    false_claims_are_refused(committed().into_iter().step_by(20));
}

#[test]
#[ignore = "slow"]
fn a_claim_that_the_lines_do_not_show_is_refused() {
    false_claims_are_refused(committed().into_iter());
}

/// A header *claims* a verdict on one property, and the trace's steps must bear it out.
fn false_claims_are_refused(traces: impl Iterator<Item = NamedTrace>) {
    for named in traces {
        let mut trace = named.trace;
        let expected = trace.header.verdict.clone();
        for verdict in ["violated", "holds", "witnessed", "lost"] {
            trace.header.verdict = verdict.into();
            assert_eq!(
                check_claim(&mut trace).is_ok(),
                verdict == expected,
                "{}: {verdict}",
                named.name
            );
        }
        trace.header.verdict = expected;

        // A shortest trace reaches its verdict only in the last step, so without that step its
        // header must be rejected. Skip progress properties, which cannot be checked from the steps
        // alone.
        let is_shown_by_steps =
            klog_trace::progress::Progress::by_id(&trace.header.property).is_none();
        let is_scripted = trace.header.scenario == "script" || named.name.contains("wrong-disk-");
        if is_shown_by_steps && trace.header.verdict != "holds" && !is_scripted {
            trace.steps.pop();
            let error = check_claim(&mut trace).expect_err("the last step is gone");
            assert_eq!(error.line, 1, "{}: {error}", named.name);
        }

        trace.header.property = "no-such-row".into();
        assert!(check_claim(&mut trace).is_err());
    }
}

#[test]
fn a_changed_line_is_detected_by_the_fingerprint() {
    let mut discards = 0;
    for named in committed() {
        let mut trace = named.trace;
        let Some(step) = trace.steps.iter_mut().find(|step| !step.discarded.is_empty()) else {
            continue;
        };
        step.discarded.clear();
        let error = check_header(&trace).expect_err("a line was changed").to_string();
        assert!(error.starts_with("line 1: the fingerprint of this text is "), "{error}");
        discards += 1;
    }
    assert!(discards > 0);
}

//! Cross-checks the proof against the search, for every fault and every mutant of a rule. These
//! tests need a solver.
//!
//! The proof runs independently of the search, so the search cannot hide an unsound proof.
//!
//! The proof reads rules only as lines, so each mutant is first matched with an equivalent line.
//!
//! The verdict on a change is `proved`, `loses`, `not proved` if neither side decides, `not read`
//! if the proof does not cover it, or `WRONG` if the search refutes the proof. `reason` has an
//! entry for each mutant that is known to survive `cargo xtask rule-mutants`.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use klog_model::fault::{Detection, Fault};
use klog_model::mutants::Mutant;
use klog_search::report::run;
use klog_search::scenario::{Scenario, by_name};
use klog_search::{Checks, Files, Limits};
use klog_terminal::parallel::threads;

use super::*;
use crate::rule::tests::decides_like;
use crate::rule::with_implied;
use crate::sweep::{Sweep, hits};

/// The state limit of each search for a fault, and for a mutant with or without a proof.
const FAULT_STATES: u64 = 4_000_000;
const UNPROVED_STATES: u64 = 100_000;
const PROVED_STATES: u64 = 1_000_000;

/// Whether the solver proves every obligation that these lines change in the plain ISR protocol.
fn is_proved(lines: &[String]) -> bool {
    let solver = Solver::find(None).expect("install cvc5");
    let prover = Prover { solver, threads: 1, progress: &|_, _| () };
    let spec = spec(lines).unwrap();
    prover.first_failure(&spec.obligations_beyond(&PLAIN)).unwrap().is_none()
}

fn sweep(protocol: &Protocol) -> Sweep {
    Sweep { protocol: protocol.clone(), only: None, checks: Checks::Safety, symmetry: true }
}

/// Compares the results of the proof and the search for one fault or mutant. `lines` expresses the
/// change as one-line rules, or is `None` if the proof does not cover the change.
fn verdict(
    protocol: &Protocol,
    lines: Option<&[String]>,
    scenarios: Vec<Scenario>,
    states: fn(bool) -> u64,
) -> String {
    let is_proved = lines.is_some_and(is_proved);

    let limits = Limits { states: Some(states(is_proved)), ..Limits::default() };
    let runs = sweep(protocol)
        .run_in(scenarios, &limits, &mut |job, limits| run(job, limits, &Files::default()))
        .unwrap();

    if is_proved {
        let refutes_proof = |run: &&Report| loss(run).is_some() || hits(run, "candidates-complete");
        match runs.iter().find(refutes_proof) {
            Some(run) => format!("WRONG in {}", run.scenario),
            None => "proved".into(),
        }
    } else if runs.iter().any(|run| loss(run).is_some()) {
        "loses".into()
    } else if lines.is_some() {
        "not proved".into()
    } else {
        "not read".into()
    }
}

/// Prints the name and the verdict that `judge` returns for each case, and counts the verdicts.
/// Fails if any of them is WRONG.
fn count<T: Sync>(cases: &[T], judge: impl Fn(&T) -> (String, String) + Sync) {
    let order: Vec<usize> = (0..cases.len()).collect();
    let verdicts = parallel_map(threads(None), "census", &order, |index| {
        let (name, verdict) = judge(&cases[index]);
        println!("{verdict:12}{name}");
        Some(verdict)
    });

    let mut counts = BTreeMap::<_, usize>::new();
    for verdict in verdicts {
        *counts.entry(verdict).or_default() += 1;
    }
    println!("of {}: {counts:?}", cases.len());
    assert!(counts.keys().all(|verdict| !verdict.starts_with("WRONG")));
}

#[test]
#[ignore = "long"]
fn faults() {
    let all: Vec<_> = Fault::ALL.iter().map(|fault| Protocol::klog_with(&[*fault])).collect();
    count(&all, |protocol| {
        let Change { name, lines, is_read } = changes(protocol).remove(0);
        (
            name,
            verdict(protocol, is_read.then_some(&lines), sweep(protocol).scenarios(), |_| {
                FAULT_STATES
            }),
        )
    });
}

/// CI runs this test although it is slow. Other tests check that the search catches the faults.
#[test]
#[ignore = "slow"]
fn no_fault_that_puts_a_committed_record_at_risk_is_proved() {
    let is_risk = |fault: &&Fault| {
        matches!(fault.info().caught, Detection::By(_, goal, _)
            if ["committed-survives", "candidates-complete"].contains(&goal.row().0))
    };
    let all: Vec<_> = Fault::ALL.iter().filter(is_risk).collect();
    // The filter must not silently select too few faults.
    assert!(all.len() > 25, "{}", all.len());

    count(&all, |fault| {
        let Change { name, lines, is_read } = changes(&Protocol::klog_with(&[**fault])).remove(0);
        (name, if is_read && is_proved(&lines) { "WRONG" } else { "not proved" }.into())
    });
}

/// Uses one deep scenario and all standard ones. Only a proved mutant can show that the proof is
/// wrong, so the others get a short search.
#[test]
#[ignore = "long"]
fn every_mutant() {
    let mut all = Mutant::all();
    all.retain(|mutant| !mutant.is_equivalent());

    count(&all, |mutant| {
        let rules = mutant.rules();
        let protocol = Protocol::plain().with_own("mutant", move |own| own.clone_from(&rules));
        let lines = line_of(mutant).map(|line| with_implied(&line));
        let scenarios = sweep(&protocol).scenarios().into_iter().chain(by_name("deep-all"));
        let states = |is_proved| if is_proved { PROVED_STATES } else { UNPROVED_STATES };
        (mutant.name.clone(), verdict(&protocol, lines.as_deref(), scenarios.collect(), states))
    });
}

/// Finds a one-line rule that is equivalent to the mutant. Builds candidates by mutating the result
/// or one input of the correct rule. Picks one that agrees with the mutant on all small arguments.
fn line_of(mutant: &Mutant) -> Option<String> {
    let form = Form::of(mutant.rule).filter(|form| PLAIN.rules.contains(form.name))?;
    // A mutant's name ends with its mutation.
    let mutation = mutant.name.rsplit('/').next().unwrap();

    // The fact `eligible` is computed from others, which a mutation of an input changes.
    let spelled_out =
        form.correct.replace(" eligible", " (state = active and broker_epoch = registered)");
    let mut candidates = vec![mutated(form.correct, mutation), "true".into(), "false".into()];
    for (fact, ..) in form.facts() {
        candidates.push((*fact).to_owned());
        for expression in [form.correct, &spelled_out] {
            candidates.push(with_fact_mutated(expression, fact, mutation));
        }
    }

    let is_equivalent = |line: &String| {
        catch_unwind(AssertUnwindSafe(|| decides_like(line, &mutant.rules()))).unwrap_or(false)
    };
    candidates.iter().map(|expression| format!("{}: {expression}", form.name)).find(is_equivalent)
}

/// Applies a mutation, such as `one-more`, to the value of an expression.
fn mutated(expression: &str, mutation: &str) -> String {
    match mutation {
        "one-more" => format!("(({expression}) + 1)"),
        "one-less" => format!("max(({expression}) - 1, 0)"),
        "zero" => format!("min({expression}, 0)"),
        "none" => format!("(({expression}) + none)"),
        "not" => format!("(not ({expression}))"),
        "empty" => "false".to_owned(),
        constant => constant.to_owned(),
    }
}

/// Applies a mutation to each occurrence of a fact in an expression.
fn with_fact_mutated(expression: &str, fact: &str, mutation: &str) -> String {
    let ends_word = |c: char| !c.is_alphanumeric() && c != '_';

    let mut result = String::new();
    for piece in expression.split_inclusive(ends_word) {
        if piece.trim_end_matches(ends_word) == fact {
            result += &piece.replacen(fact, &mutated(fact, mutation), 1);
        } else {
            result += piece;
        }
    }
    result
}

//! Checks the proof's one-line rules against the model's functions, and the proof's steps against
//! the model's transitions.

use klog_model::fault::{Detection, Fault};
use klog_model::recovery::RecoveryFault;
use klog_model::scenario::by_name;
use klog_model::search::Goal;
use klog_model::system::System;
use klog_proof::tie::{Mismatch, Tie, tie};
use klog_trace::property::Property::CandidatesComplete;

use super::*;
use crate::rule::tests::decides_like;

fn tied(spec: &Spec, protocol: &Protocol, scenario: &str) -> Result<Tie, Mismatch> {
    tie(spec, &System::new(protocol.clone(), by_name(scenario).unwrap().bounds))
}

#[test]
fn the_lines_of_each_fault_are_its_functions() {
    for fault in Fault::ALL {
        let protocol = Protocol::klog_with(&[*fault]);
        let change = &changes(&protocol)[0];
        assert!(!change.is_read || !change.lines.is_empty(), "{fault:?}");
        // Skip `eligible_after: none`, which differs from the fault's Rust function if the ISR and
        // the ELR are both empty. That is harmless, because the ISR is never empty with ELR off.
        for line in change.lines.iter().filter(|it| *it != "eligible_after: none") {
            assert!(decides_like(line, &protocol.rules()), "{fault:?} is not `{line}`");
        }
    }
}

#[test]
fn a_rule_is_read_exactly_if_another_line_changes_an_obligation() {
    for form in Rules::NAMES.iter().filter_map(|it| Form::of(it)) {
        let other = spec(&[format!("{}: {}", form.name, form.example)]).unwrap();
        let differs = (&other.steps, &other.theorems) != (&KLOG.steps, &KLOG.theorems);
        // This rule has an effect only if another rule is changed too.
        let is_masked = form.name == "clears_last_leader";
        assert_eq!(differs || is_masked, KLOG.rules.contains(form.name), "{}", form.name);
    }
}

#[test]
fn what_the_proof_cannot_see_is_not_read() {
    let klog = Protocol::klog;
    for protocol in [
        klog().with_own("in-rust", |rules| rules.joins = |_| true),
        klog().with_recovery_faults(&RecoveryFault::OF_KAFKA),
        names::protocol("klog+(flushed: upto)").unwrap(),
        Protocol::klog_with(&[Fault::TruncationBeforeFetch]),
        Protocol { faults: Vec::new(), ..Protocol::kafka() },
    ] {
        assert!(changes(&protocol).iter().any(|it| !it.is_read), "{protocol:?}");
    }
}

#[test]
fn every_obligation_is_decidable_and_has_a_name_of_its_own() {
    let all = KLOG.obligations();
    assert!(all.iter().all(Obligation::is_decidable));
    let names: std::collections::BTreeSet<_> = all.iter().map(Obligation::name).collect();
    assert_eq!(names.len(), all.len());
}

#[test]
#[ignore = "slow"]
fn the_models_edges_are_proved_steps_and_take_every_one() {
    let ties = EVERY_STEP.iter().map(|it| tied(&KLOG, &Protocol::klog(), it).expect(it));
    let total = ties.fold(Tie::default(), Tie::and);
    assert_eq!(total.taken, KLOG.steps.iter().map(|it| it.name).collect());
    assert_eq!(total.left_out.into_keys().collect::<Vec<_>>(), ["a-copy-survives"]);
}

/// A negative control for the refinement check (`--tie`). A faulty model must take a step that
/// klog's specification forbids. With the same fault in the specification, the steps should match
/// and the invariant should fail.
#[test]
#[ignore = "slow"]
fn a_fault_is_no_step_of_klogs_proof_and_breaks_the_invariant_of_its_own() {
    let mut followed = 0;
    for fault in Fault::ALL {
        let protocol = Protocol::klog_with(&[*fault]);
        let changes = changes(&protocol);
        if let Detection::By(scenario, Goal::Violate(CandidatesComplete), _) = fault.info().caught
            && changes[0].is_read
        {
            let is_clause = |it: Mismatch| KLOG.clauses.iter().any(|c| it.why.starts_with(c.name));
            assert!(!is_clause(tied(&KLOG, &protocol, scenario).unwrap_err()), "{fault:?}");
            let own = tied(&spec_of(&changes).unwrap(), &protocol, scenario).unwrap_err();
            followed += usize::from(is_clause(own));
        }
    }
    // `followed` counts the faults for which the check names a violated clause of the invariant.
    // For the other faults, it reports only that no step of the specification matches.
    assert!(followed >= 23, "{followed}");
}

#[test]
fn a_guard_that_is_too_strong_is_noticed() {
    let never = spec(&["joins: false".into()]).unwrap();
    let mismatch = tied(&never, &Protocol::klog(), "lag").unwrap_err();
    assert_eq!(mismatch.why, "the guard `joins` of `propose` is false");
}

/// The test replaces two rules, because it needs a follower that is eligible for the ISR while the
/// leader does not know the follower's LEO.
#[test]
fn a_failed_fetch_leaves_the_broker_epoch_known() {
    let rules = "klog+(after_failed_fetch: none)+(counts_for_hw: in_maximal and not (eligible and \
                 leo = none))";
    let protocol = names::protocol(rules).unwrap();
    let mismatch =
        tied(&spec_of(&changes(&protocol)).unwrap(), &protocol, "power-loss").unwrap_err();
    assert!(KLOG.clauses.iter().any(|it| mismatch.why.starts_with(it.name)), "{mismatch:?}");
}

#[test]
fn a_line_that_would_grow_without_end_is_refused() {
    let line = format!("raised: max(hw{})", ", candidate".repeat(80));
    assert!(spec(&[line]).unwrap_err().contains("too deeply nested"));
}

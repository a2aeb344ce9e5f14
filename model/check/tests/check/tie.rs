//! Checks the proof's steps against the model's transitions. These are not unit tests, because the
//! slow ones need the build in which the proof is optimised.

use klog_model::Protocol;
use klog_model::fault::{Detection, Fault};
use klog_proof::spec::Spec;
use klog_proof::tie::{Mismatch, Tie, tie};
use klog_search::Goal;
use klog_search::scenario::by_name;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_trace::bounds::Bounds;
use klog_trace::property::Property::CandidatesComplete;
use klog_verify::names;
use klog_verify::prove::{KLOG, PLAIN, UNTIED_STEP, changes, models_of_every_step, spec, spec_of};

/// A model with epoch starts and objections, unless a fault removes them.
fn shipped(faults: &[Fault], bounds: Bounds) -> System {
    System::new(Protocol::klog_with(faults), Scope::from(bounds).with_wrong_disks(Some(0)))
}

fn one_move() -> Bounds {
    Bounds { records: 1, moves: 1, ..by_name("fast-failover").unwrap().bounds }
}

/// Ties a specification to the model of this protocol, in the named scenario.
fn tied(spec: &Spec, protocol: &Protocol, scenario: &str) -> Result<Tie, Mismatch> {
    tie(spec, &System::new(protocol.clone(), by_name(scenario).unwrap().bounds))
}

#[test]
#[ignore = "slow"]
fn the_models_edges_are_proved_steps_and_take_every_one() {
    let ties =
        models_of_every_step().into_iter().map(|(name, model)| tie(&KLOG, &model).expect(name));
    let total = ties.fold(Tie::default(), Tie::and);
    let steps = KLOG.possible_steps().map(|step| step.name);
    assert_eq!(total.taken, steps.filter(|step| *step != UNTIED_STEP).collect());
    assert_eq!(total.left_out, [].into());
}

#[test]
#[ignore = "slow"]
fn the_edges_after_a_broken_assumption_are_counted() {
    let bounds = Bounds { deletions: 1, ..by_name("unclean").unwrap().bounds };
    let tied = tie(&PLAIN, &System::new(Protocol::plain(), bounds)).unwrap();
    assert!(tied.left_out.keys().eq(&["unclean-keeps-all"]), "{:?}", tied.left_out);
}

/// A negative control for the refinement check (`--tie`). A faulty model must take a step that
/// klog's specification forbids. With the same fault in the specification, the steps should match
/// and the invariant should fail.
#[test]
#[ignore = "slow"]
fn a_fault_is_no_step_of_klogs_proof_and_breaks_the_invariant_of_its_own() {
    let mut broken_clauses = 0;
    for fault in Fault::ALL {
        let protocol = Protocol::klog_with(&[*fault]);
        let changes = changes(&protocol);
        // `is_read` says that the proof covers the rules that the fault replaces.
        if let Detection::By(scenario, Goal::Violate(CandidatesComplete), _) = fault.info().caught
            && changes[0].is_read
        {
            let is_clause = |mismatch: Mismatch| {
                KLOG.clauses.iter().any(|clause| mismatch.why.starts_with(clause.name))
            };
            assert!(!is_clause(tied(&PLAIN, &protocol, scenario).unwrap_err()), "{fault:?}");

            let under_own_spec =
                tied(&spec_of(&changes).unwrap(), &protocol, scenario).unwrap_err();
            if is_clause(under_own_spec) {
                broken_clauses += 1;
            }
        }
    }
    // `broken_clauses` counts the faults for which the check names a violated clause of the
    // invariant. For the other faults, it reports only that no step of the specification matches.
    assert!(broken_clauses >= 23, "{broken_clauses}");
}

#[test]
fn epoch_starts_are_tied_only_if_model_and_proof_both_have_them() {
    let both = tie(&KLOG, &shipped(&[], one_move())).unwrap();
    for step in ["await_start", "record_start", "lead_from_start", "note_records"] {
        assert!(both.taken.contains(step), "{step}");
    }
    assert!(!both.taken.contains("become_leader"));
    let only_model = tie(&PLAIN, &shipped(&[], one_move())).unwrap_err();
    assert_eq!(only_model.why, "the guard `records-starts` of `await_start` is false");
    let only_proof = tie(&KLOG, &shipped(&[Fault::UnrecordedEpochStart], one_move())).unwrap_err();
    assert_eq!(only_proof.why, "model and proof differ in `has_start`");
}

#[test]
#[ignore = "slow"]
fn a_deletion_is_tied_with_its_permission() {
    let tied = tie(&KLOG, &shipped(&[], Bounds { deletions: 1, ..one_move() })).unwrap();
    assert!(tied.taken.contains("delete_records") && tied.left_out.is_empty(), "{tied:?}");
}

#[test]
#[ignore = "slow"]
fn a_guard_that_is_too_strong_is_noticed() {
    let never = spec(&["joins: false".into()]).unwrap();
    let mismatch = tied(&never, &Protocol::plain(), "lag").unwrap_err();
    assert_eq!(mismatch.why, "the guard `joins` of `propose` is false");
}

/// The test replaces two rules, because it needs a follower that is eligible for the ISR while the
/// leader does not know the follower's LEO.
#[test]
#[ignore = "slow"]
fn a_failed_fetch_leaves_the_broker_epoch_known() {
    let rules = "klog+(after_failed_fetch: none)+(counts_for_hw: in_maximal and not (eligible and \
                 leo = none))";
    let protocol = names::protocol(rules).unwrap();
    let mismatch =
        tied(&spec_of(&changes(&protocol)).unwrap(), &protocol, "power-loss").unwrap_err();
    assert!(
        KLOG.clauses.iter().any(|clause| mismatch.why.starts_with(clause.name)),
        "{mismatch:?}"
    );
}

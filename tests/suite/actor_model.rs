//! The protocol in a true stateright `ActorModel`: its answer, and its losses on the real code.

use std::panic::catch_unwind;

use klog_model::actor_model::{self, Answer, model};
use klog_model::rules::Knowledge;
use klog_model::{Acks, Bounds, Fault, Protocol};
use klog_trace::bounds::{Budget, Clock};
use stateright::{Checker, Expectation, HasDiscoveries, Model};

use klog_support::{exit, read, run};

/// Returns the words of a text that are numbers, in order.
fn numbers(text: &str) -> Vec<usize> {
    text.split_whitespace().filter_map(|word| word.parse().ok()).collect()
}

#[test]
#[ignore = "slow"]
fn stateright_finds_a_loss_without_epochs_and_none_with_them() {
    let ran = run("actor_model", &[]);
    assert_eq!((ran.code, ran.err.as_str()), (Some(exit::OK), ""));
    let [steps, states] = numbers(&ran.out)[..] else { panic!("{}", ran.out) };
    assert!(steps > 0 && states > 100_000, "{}", ran.out);
}

#[test]
fn the_program_of_the_readme_shows_that_the_real_code_refuses_the_loss() {
    let ran = run("replay_a_loss", &[]);
    assert!(ran.out.starts_with("replica.rs refuses step "), "{}{}", ran.out, ran.err);

    let example = read("tests/examples/replay_a_loss.rs");
    let (_, program) = example.split_once("\n\n").unwrap();
    assert!(program.lines().count() <= 20 && read("README.md").contains(program));
}

fn one_record() -> Bounds {
    Bounds { records: 1, acks: vec![Acks::All], ..Bounds::NOTHING }
}

#[test]
fn losses_that_take_a_leader_move_or_a_lag_check_are_recorded_and_refused() {
    for (fault, bounds, kind) in [
        (Fault::AcknowledgeOnAppend, Bounds { moves: 1, ..one_record() }, "move"),
        (Fault::ElectOutsideIsr, Bounds { lag_checks: 1, fences: 1, ..one_record() }, "lag-check"),
    ] {
        let protocol = Protocol::klog_with(&[fault]);
        let checker = model(&protocol, &bounds).checker().spawn_bfs().join();
        let loss = checker.discovery("committed-survives").expect(kind);

        let trace = klog_conform::record(&protocol, &bounds, loss).expect(kind);
        assert!(trace.steps.iter().any(|step| step.action.kind() == kind), "{kind}");
        assert!(klog_conform::replay(&trace).unwrap().diverged_at.is_some(), "{kind}");
    }
}

#[test]
fn a_path_that_loses_nothing_is_not_recorded_as_a_loss() {
    let (protocol, bounds) = (Protocol::plain(), one_record());
    let commits =
        model(&protocol, &bounds).property(Expectation::Sometimes, "commits", |_, state| {
            state.actor_states.iter().any(|local| !local.committed.is_empty())
        });
    let checker = commits.checker().finish_when(HasDiscoveries::Any).spawn_bfs().join();

    let refusal = klog_conform::record(&protocol, &bounds, checker.discovery("commits").unwrap());
    assert!(refusal.unwrap_err().contains("does not violate committed-survives"));
}

/// Returns the message with which `model` panics, or `None` if it accepts the bounds.
fn refusal(bounds: &Bounds) -> Option<String> {
    let panic = catch_unwind(|| model(&Protocol::plain(), bounds)).err()?;
    Some(*panic.downcast().expect("a message"))
}

#[test]
fn bounds_that_the_model_lacks_are_refused_in_one_line() {
    let modelled = [Budget::Crashes, Budget::Fences, Budget::Moves, Budget::LagChecks];
    for budget in Budget::ALL {
        let bounds = one_record().with_budgets(|other| u8::from(other == budget));
        assert_eq!(refusal(&bounds).is_none(), modelled.contains(&budget), "{budget:?}");
    }

    for (field, bounds) in [
        ("`power_losses`", Bounds { power_losses: 2, ..one_record() }),
        ("`brokers`", Bounds { brokers: 0, ..one_record() }),
        ("`brokers`", Bounds { brokers: 6, ..one_record() }),
        ("`min_isr`", Bounds { min_isr: 0, ..one_record() }),
        ("`acks`", Bounds { acks: Vec::new(), ..one_record() }),
        ("`spares`", Bounds { spares: 1, ..one_record() }),
        ("`leader_epochs`", Bounds { leader_epochs: 2, ..one_record() }),
        ("`clock`", Bounds { clock: Clock::Exact, ..one_record() }),
    ] {
        let message = refusal(&bounds).expect(field);
        assert!(message.contains(field) && message.lines().count() == 1, "{message}");
    }
}

/// Checks that stateright finds a loss, that it becomes a trace, and that the real code refuses it.
fn assert_loss_is_refused(fault: Fault, bounds: &Bounds) {
    let case = format!("{fault:?} with {:?}", bounds.acks);
    let protocol = Protocol::klog_with(&[fault]);
    let checker = model(&protocol, bounds).checker().spawn_bfs().join();
    let loss = checker.discovery("committed-survives").expect(&case);

    let trace = klog_conform::record(&protocol, bounds, loss).expect(&case);
    assert!(klog_conform::replay(&trace).expect(&case).diverged_at.is_some(), "{case}");
}

/// The crashed leader must stay fenced until the follower is elected.
#[test]
fn a_rejected_registration_is_not_recorded_as_a_restart() {
    assert_loss_is_refused(Fault::TruncateWithoutLeader, &actor_model::bounds());
}

#[test]
fn producers_use_the_acks_of_the_bounds() {
    for acks in [Acks::Leader, Acks::None] {
        let bounds = Bounds { acks: vec![acks], ..one_record() };
        let lagging = Bounds { lag_checks: 1, fences: 1, ..bounds.clone() };
        assert_loss_is_refused(Fault::ElectOutsideIsr, &lagging);

        // A move can drop a record that only the leader has, but nobody was promised that record.
        let moving = Bounds { moves: 1, ..bounds };
        let checker = model(&Protocol::plain(), &moving).checker().spawn_bfs().join();
        assert!(checker.discovery("committed-survives").is_none(), "{acks:?}");
    }
}

/// Whether the model loses a record. `check` is compiled with optimisations, unlike a checker here.
fn loses_a_record(fault: Fault, bounds: &Bounds) -> bool {
    // A fault can let epochs grow without end, and a hundred faults lose nothing here.
    const MAX_STATES: usize = 100_000;

    let protocol = Protocol::klog_with(&[fault]);
    !protocol.rules().reads(Knowledge::Logs)
        && matches!(actor_model::check(&protocol, bounds, MAX_STATES), Answer::Lost(_))
}

#[test]
#[ignore = "slow"]
fn the_loss_of_every_fault_in_the_bounds_of_the_readme_is_recorded_and_refused() {
    let bounds = actor_model::bounds();
    let mut faults = Fault::ALL.to_vec();
    faults.retain(|fault| loses_a_record(*fault, &bounds));
    assert!(faults.contains(&Fault::TruncateToHw), "{faults:?}");
    assert!(faults.contains(&Fault::TruncateWithoutLeader), "{faults:?}");

    for fault in faults {
        assert_loss_is_refused(fault, &bounds);
        for acks in [Acks::Leader, Acks::None] {
            let bounds = Bounds { acks: vec![acks], ..bounds.clone() };
            if loses_a_record(fault, &bounds) {
                assert_loss_is_refused(fault, &bounds);
            }
        }
    }
}

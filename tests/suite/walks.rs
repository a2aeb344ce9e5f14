//! Random walks through the model, tied to the proof and replayed on the real code.
//!
//! The committed traces cover chosen cases, and the walks cover others. The same seed gives the
//! same walks.

use std::num::NonZero;
use std::thread::{available_parallelism, scope};

use klog::storage::disk::MemDisk;
use klog_conform::replay::{Failure, StaleCheck, replay_on};
use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_proof::tie::tie;
use klog_search::record::{Purpose, record, start_of};
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System};
use klog_search::walks::{wander, wander_on};
use klog_support::sized;
use klog_terminal::parallel::{parallel_map, threads};
use klog_trace::bounds::{Bounds, Clock, Elr, Interleaving, Metadata, Unclean};
use klog_trace::property::violations;
use klog_trace::{Acks, Action, ActionKind, Expect, Trace};
use klog_verify::prove::{KLOG, PLAIN, spec};

use crate::walker::{Tally, check};

/// The maximum number of steps in a walk through a small cluster.
const LENGTH: usize = 60;

#[test]
fn model_proof_and_code_agree_on_a_few_long_walks() {
    let mut tally = Tally::default();
    for seed in 0..4 {
        check(&Protocol::klog(), &KLOG, seed, 3, &mut tally).unwrap();
    }
    assert!(tally.tie.edges > 800 && tally.replayed.len() > 20, "{tally:?}");
}

/// In this cluster a log resumes above offset 0, starts again at 0, and leads. Its replica once
/// accepted any sequence number from then on.
#[test]
#[ignore = "slow"]
fn a_log_that_starts_again_checks_sequences_again() {
    check(&Protocol::klog(), &KLOG, 363, 100, &mut Tally::default()).unwrap();
}

/// `CLUSTERS` sets the number of clusters, each of which has about ten thousand steps.
#[test]
#[ignore = "slow"]
fn model_proof_and_code_agree_on_many_long_walks() {
    let clusters = std::env::var("CLUSTERS").map_or(40, |count| count.parse().unwrap());
    let seeds: Vec<usize> = (0..clusters).collect();
    let tallies = parallel_map(threads(None), "walker", &seeds, |seed| {
        let mut tally = Tally::default();
        Some(check(&Protocol::klog(), &KLOG, seed as u64, 100, &mut tally).map(|()| tally))
    });

    let mut total = Tally::default();
    let mut failures = Vec::new();
    for tally in tallies {
        let Tally { tie, replayed } = tally.unwrap_or_else(|failure| {
            failures.push(failure);
            Tally::default()
        });
        total.tie = total.tie.and(tie);
        for (kind, steps) in replayed {
            *total.replayed.entry(kind).or_default() += steps;
        }
    }
    let replayed: u64 = total.replayed.values().sum();
    println!("{replayed} steps are replayed: {:?}", total.replayed);
    println!("{} are tied; after a broken assumption: {:?}", total.tie.edges, total.tie.left_out);
    assert!(failures.is_empty(), "{} clusters fail:\n{}", failures.len(), failures.join("\n\n"));

    // No disk is wrong, and klog truncates within the step in which it learns of the divergence.
    let mut absent = ActionKind::NAMES.to_vec();
    absent.retain(|kind| !total.replayed.contains_key(kind) && *kind != "object");
    assert_eq!(absent, ["truncate", "alter-disk", "snapshot", "roll-back"]);
    assert!(total.tie.edges * 10 > replayed * 9);
}

/// The planted bug needs four brokers, so the exhaustive tie passes.
#[test]
#[ignore = "slow"]
fn a_bug_in_a_step_of_the_proof_fails_the_long_walks() {
    let planted = spec(&["hw_may_move: isr >= min_isr and isr < 4".into()]).unwrap();
    let small = Bounds { brokers: 3, records: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
    assert!(tie(&planted, &System::new(Protocol::plain(), small)).is_ok());

    let under = |spec| check(&Protocol::plain(), spec, 0, 5, &mut Tally::default());
    assert_eq!(under(&PLAIN), Ok(()));
    assert!(under(&planted).is_err_and(|failure| failure.starts_with("proof: ")));
}

fn bounds(brokers: u8, min_isr: u8, interleaving: Interleaving) -> Bounds {
    Bounds {
        brokers,
        min_isr,
        records: 6,
        acks: vec![Acks::None, Acks::Leader, Acks::All],
        moves: 4,
        crashes: 3,
        power_losses: 2,
        lag_checks: 4,
        checkpoints: 2,
        fences: 2,
        shutdowns: 2,
        resets: 3,
        min_isr_changes: 2,
        timeouts: 2,
        clock_jumps: 2,
        clock_setbacks: 1,
        deletions: 2,
        interleaving,
        ..Bounds::NOTHING
    }
}

/// Returns the bounds to walk: combinations of cluster size, min ISR, interleaving and controller
/// policy.
fn all_bounds() -> Vec<Bounds> {
    let mut all = Vec::new();
    for interleaving in [Interleaving::Merged, Interleaving::Full] {
        for (brokers, min_isr) in [(1, 1), (2, 1), (2, 2), (3, 1), (3, 2), (3, 3), (4, 2)] {
            all.push(bounds(brokers, min_isr, interleaving));
        }
        let three = || bounds(3, 2, interleaving);
        all.push(Bounds { elr: Elr::Off, ..three() });
        all.push(Bounds { unclean: Unclean::Allowed, ..three() });
        all.push(Bounds { elr: Elr::Off, unclean: Unclean::Allowed, ..three() });
        all.push(Bounds { metadata: Metadata::OneByOne, ..three() });
        all.push(Bounds { clock: Clock::Exact, ..three() });
        all.push(Bounds { clock: Clock::Exact, ..bounds(2, 1, interleaving) });
    }
    all
}

/// Returns [`all_bounds`] with controller failovers and flushes, which make all other steps rarer.
fn with_old_controllers() -> Vec<Bounds> {
    let add_failovers = |bounds| Bounds { controller_failovers: 3, flushes: 2, ..bounds };
    all_bounds().into_iter().map(add_failovers).collect()
}

/// Returns bounds that allow producer retries or reassignments, which the other bounds lack.
fn with_retries_or_reassignments() -> Vec<Bounds> {
    let usual = || Bounds { deletions: 0, ..bounds(3, 2, Interleaving::Merged) };
    vec![
        Bounds { sends: 30, acks: vec![Acks::All], ..usual() },
        Bounds { reassignments: 4, ..usual() },
    ]
}

/// The part of a random walk that a system with faults and one without them can both take.
struct CommonWalk {
    /// It ends at the first step whose results differ.
    path: Vec<Action>,
    /// Whether the faults made any difference on the way.
    is_affected: bool,
}

/// Takes a random walk through `system`, and follows it in `correct`.
fn common_walk(system: &System, correct: &System, seed: u64) -> CommonWalk {
    let mut state = system.initial();
    let mut correct_state = correct.initial();
    let mut is_affected = start_of(system, &state) != start_of(correct, &correct_state);
    let mut path = Vec::new();
    let mut has_lost_power = false;

    for action in wander(system, seed, LENGTH) {
        let correct_actions = enabled(correct, &correct_state);
        if enabled(system, &state) != correct_actions {
            is_affected = true;
        }
        if !correct_actions.contains(&action) {
            break;
        }

        let outcome = system.step(&state, action);
        let expected = correct.step(&correct_state, action);

        // Without the ELR, one power loss can lose a record under any rules.
        if matches!(action, Action::PowerLoss { .. }) {
            has_lost_power = true;
        }
        let is_unprotected = has_lost_power && system.bounds.elr == Elr::Off;
        if is_unprotected && violations(&correct.view(&expected.row)).next().is_some() {
            break;
        }

        let looks_same = is_same(system, &outcome, &expected);
        if !looks_same || !has_same_bookkeeping(&outcome, &expected) {
            is_affected = true;
        }
        if looks_same && outcome.discarded != expected.discarded {
            // Stop, because the systems now differ only in their in-flight messages. A trace cannot
            // show that difference.
            break;
        }

        path.push(action);
        if !looks_same {
            break;
        }
        state = outcome.row;
        correct_state = expected.row;
    }
    CommonWalk { path, is_affected }
}

/// Returns the actions that are possible in a state.
fn enabled<'a>(system: &'a System, state: &State<'a>) -> Vec<Action> {
    let mut actions = Vec::new();
    system.enabled(state, &mut actions);
    actions
}

/// Returns whether two steps agree in what [`is_same`] leaves out, which only the model tracks.
fn has_same_bookkeeping(one: &Outcome<'_>, other: &Outcome<'_>) -> bool {
    one.idle == other.idle
        && one.published_to == other.published_to
        && one.row.ghost() == other.row.ghost()
        && one.discarded == other.discarded
}

/// Returns whether two steps have the same visible result.
fn is_same(system: &System, one: &Outcome<'_>, other: &Outcome<'_>) -> bool {
    (1..=system.bounds.brokers).all(|node| one.row.broker(node) == other.row.broker(node))
        && one.row.controller() == other.row.controller()
        && (&one.sent, &one.answers) == (&other.sent, &other.answers)
}

/// Records a walk as a trace, and parses it back from its text.
fn recorded(system: &System, path: &[Action]) -> Trace {
    let purpose = Purpose { scenario: "walk", property: "none", verdict: "holds" };
    let text = record(system, path, &purpose).to_text();
    Trace::parse(&text).expect("a trace reads back")
}

fn describe(trace: &Trace, seed: u64, failure: &Failure) -> String {
    let bounds = &trace.header.bounds;
    let faults = &trace.header.faults;
    format!("seed {seed}, {faults:?}, {bounds:?}\n{}", failure.report("walk", "memory"))
}

/// What [`replayed`] has done.
struct Replayed {
    steps: usize,
    /// The number of walks in which the code diverged from the model.
    diverged: usize,
}

/// Replays a walk for each of these bounds and each seed from 1 to `seeds`. If the protocol has
/// faults, only the walks that they affect are replayed.
fn replayed(
    protocol: &Protocol,
    all: Vec<Bounds>,
    seeds: u64,
    stale_check: StaleCheck,
) -> Replayed {
    let mut steps = 0;
    let mut diverged = 0;
    for bounds in all {
        let correct = System::new(protocol.keeping(|_| false), bounds.clone());
        let system = System::new(protocol.clone(), bounds);
        for seed in 1..=seeds {
            let CommonWalk { path, is_affected } = common_walk(&system, &correct, seed);
            if !is_affected && !protocol.faults.is_empty() {
                continue;
            }
            let trace = recorded(&system, &path);
            let done = replay_on::<MemDisk>(&trace, stale_check);
            let done =
                done.unwrap_or_else(|failure| panic!("{}", describe(&trace, seed, &failure)));
            steps += done.steps;
            if done.diverged_at.is_some() {
                diverged += 1;
            }
        }
    }
    Replayed { steps, diverged }
}

#[test]
#[ignore = "slow"]
fn the_code_does_what_the_model_does_wherever_it_walks() {
    let Replayed { steps, diverged } =
        replayed(&Protocol::klog(), all_bounds(), sized(10, 200), StaleCheck::Once);
    assert!(steps > sized(5_000, 100_000), "{steps} steps");
    assert_eq!(diverged, 0);
}

/// A broker remembers five batches of a producer, and the model keeps all that were deleted.
#[test]
#[ignore = "slow"]
fn the_code_retries_as_the_model_does_after_deletions_in_a_long_log() {
    let idempotent = Bounds { records: 9, sends: 20, acks: vec![Acks::All], ..Bounds::NOTHING };
    let failures = Bounds { deletions: 4, moves: 3, crashes: 2, lag_checks: 2, ..idempotent };
    let system = System::new(Protocol::klog(), failures);
    let script: Vec<Action> = (1..=7).map(|value| Action::Send { broker: 1, value }).collect();

    let mut retries = 0;
    for seed in 0..sized(100, 1_000) {
        let path = wander_on(&system, &script, seed, 150);
        let trace = recorded(&system, &path);
        if let Err(failure) = replay_on::<MemDisk>(&trace, StaleCheck::Once) {
            panic!("{}", describe(&trace, seed, &failure));
        }

        let later = path.iter().skip_while(|step| !matches!(step, Action::DeleteRecords { .. }));
        retries += later.filter(|step| matches!(step, Action::Send { value: ..=7, .. })).count();
    }
    assert!(retries > sized(50, 500), "{retries}");
}

#[test]
#[ignore = "slow"]
fn an_old_controller_does_what_the_models_does() {
    let Replayed { steps, diverged } =
        replayed(&Protocol::klog(), with_old_controllers(), sized(10, 50), StaleCheck::Once);
    assert!(steps > sized(5_000, 25_000), "{steps} steps");
    assert_eq!(diverged, 0);
}

#[test]
#[ignore = "slow"]
fn what_the_model_drops_as_stale_never_matters_later() {
    let Replayed { steps, .. } =
        replayed(&Protocol::klog(), with_old_controllers(), 20, StaleCheck::InEveryStep);
    assert!(steps > 10_000, "{steps} steps");
}

/// A negative control: wherever a fault has a visible effect, the code diverges from the faulty
/// model exactly as predicted.
#[test]
#[ignore = "slow"]
fn the_code_diverges_from_every_fault_exactly_as_predicted() {
    let diverges = |protocol: Protocol| {
        let shows = |bounds| replayed(&protocol, bounds, 25, StaleCheck::Once).diverged > 0;
        // Also try without deletions, which make some faults less likely to trigger.
        let undeleted = all_bounds().into_iter().map(|bounds| Bounds { deletions: 0, ..bounds });
        shows(all_bounds()) || shows(with_retries_or_reassignments()) || shows(undeleted.collect())
    };
    // `replayed` skips the walks on which a fault has no effect. Cover those walks once here, under
    // the correct protocol.
    assert!(!diverges(Protocol::klog()) && !diverges(Protocol::plain()));

    // Split the faults across all cores. This test is among the last to start, so the other cores
    // would be idle.
    let cores = available_parallelism().map_or(1, NonZero::get);
    let never: Vec<&str> = scope(|scope| {
        let never_shown = |faults: &[Fault]| {
            let hidden = faults.iter().filter(|fault| !diverges(Protocol::klog_with(&[**fault])));
            hidden.map(|fault| fault.info().name).collect::<Vec<_>>()
        };
        let parts = Fault::ALL.chunks(Fault::ALL.len().div_ceil(cores));
        let parts: Vec<_> = parts.map(|part| scope.spawn(move || never_shown(part))).collect();
        parts
            .into_iter()
            .flat_map(|part| part.join().expect("each diverges as predicted"))
            .collect()
    });
    // The remaining faults need a rare coincidence, or a step that these bounds lack. The committed
    // traces and the mutants of the real code cover them.
    assert!(Fault::ALL.len() - never.len() >= 66, "no walk shows {never:?}");
}

#[test]
fn a_walk_is_the_same_every_time() {
    for bounds in all_bounds() {
        let system = System::new(Protocol::klog(), bounds);
        let path = || common_walk(&system, &system, 7).path;
        let texts = [(); 2].map(|()| recorded(&system, &path()).to_text());
        assert_eq!(texts[0], texts[1]);
        let trace = Trace::parse(&texts[0]).expect("a trace");
        assert_eq!(trace.header.expect, Expect::Conform);
    }
}

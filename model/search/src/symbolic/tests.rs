//! Ties the symbolic search to the explicit one.

use klog_model::fault::{Detection, Fault};
use klog_model::{LADDER, Protocol};
use klog_suite::suite;
use klog_trace::bounds::{Bounds, Budget, Clock, Elr, Interleaving, Metadata, Unclean};
use klog_trace::property::Property;
use klog_trace::{Acks, Action};
use levelwise::fingerprint::of_value;
use levelwise::system::System as _;

use super::parts::Parts;
use super::views::{Judge, View};
use super::*;
use crate::diagram::{EMPTY, Explorer};
use crate::job::{self, Job, Method};
use crate::system::scope::Scope;

/// The most steps of one random walk.
const WALK_LENGTH: usize = 60;

/// The runs of the suite, which has every fault in a scenario that catches it. Each comes a second
/// time with symmetry reduction, if that is sound.
fn jobs_of_the_suite() -> impl Iterator<Item = Job> {
    suite::suite().into_iter().flat_map(|run| {
        let run = run.job();
        let scope = Scope::from(run.bounds).with_wrong_disks(run.wrong_disks);
        let job = Job::new(run.scenario, run.protocol, scope);
        let reduced = job.protocol.asymmetric_rule().is_none().then(|| job.clone().symmetry(true));
        [job].into_iter().chain(reduced)
    })
}

/// Any protocol, with any settings, and up to this many failures of any kind.
pub fn random_job(seed: u64, failures: u8) -> Job {
    let draw = |what: &str, end: usize| of_value(what, seed) as usize % end;
    let one_in_five = |what: &str| draw(what, 5) == 0;

    // A quarter of the jobs have a release of Kafka, a quarter have one fault, and the others klog.
    let protocol = match draw("protocol", 4) {
        0 => Protocol::by_name(LADDER[draw("version", LADDER.len())].0).unwrap(),
        1 => Protocol::klog_with(&[Fault::ALL[draw("fault", Fault::ALL.len())]]),
        _ => Protocol::klog(),
    };
    let cluster = Bounds {
        brokers: 2 + draw("brokers", 2) as u8,
        spares: one_in_five("spare").into(),
        min_isr: 1 + draw("min ISR", 2) as u8,
        records: 1 + draw("records", 2) as u8,
        acks: if one_in_five("weak") { vec![Acks::None, Acks::Leader] } else { vec![Acks::All] },
        elr: if one_in_five("no ELR") { Elr::Off } else { Elr::On },
        unclean: if one_in_five("unclean") { Unclean::Allowed } else { Unclean::Forbidden },
        metadata: if one_in_five("one by one") { Metadata::OneByOne } else { Metadata::Coalesced },
        interleaving: if one_in_five("full") { Interleaving::Full } else { Interleaving::Merged },
        leader_epochs: if one_in_five("epochs") { 3 } else { 0 },
        ..Bounds::NOTHING
    };

    // Allow about a third of the kinds of failure. `Scope::any` returns several searches that
    // together cover them, of which the job is one.
    let all = Scope::each_kind(&cluster, failures);
    let some =
        all.with_budgets(|kind| if draw(kind.label(), 3) == 0 { all.budget(kind) } else { 0 });
    let scopes = Scope::any(failures, &some, &[Clock::Slow, Clock::Exact]);
    let wrong_disks = (one_in_five("disk") && cluster.elr == Elr::On).then_some(1);
    let scope = scopes[draw("scope", scopes.len())].clone().with_wrong_disks(wrong_disks);
    let symmetry = protocol.asymmetric_rule().is_none() && !one_in_five("unreduced");
    Job::new(format!("seed {seed}"), protocol, scope).symmetry(symmetry)
}

/// Draws a walk's next step, after `length` steps. Failures are rare, so that they come late too.
/// Each seed also makes some other kinds of action rare, so that their messages are delayed.
pub fn pick<T>(steps: Vec<(Action, T)>, seed: u64, length: usize) -> Option<(Action, T)> {
    steps.into_iter().min_by_key(|(action, _)| {
        let is_failure = Budget::spent_by(*action).is_some();
        let mut delay = of_value(&action.kind_index(), seed) % 4;
        if is_failure {
            delay += 3;
        }
        // The smallest key wins, and each unit of delay doubles an action's key.
        of_value(&(action, length), seed) >> (8 - delay)
    })
}

fn name(job: &Job) -> String {
    format!(
        "{} under {} {:?}, {}",
        job.scenario,
        job.protocol.name,
        job.protocol.added(),
        job.symmetry
    )
}

/// Compares the successors and the goals of each state on random walks.
fn compare_steps(job: &Job, walks: u64) {
    // Some properties are checked only on request, and only one at a time.
    let requested = Property::ALL[of_value(&name(job), 0) as usize % Property::ALL.len()];
    let system = Arc::new(job.system(false)).with_goal(Goal::Violate(requested));
    let limits = Limits::default();
    let mut sets = Explorer::stepwise(Parts::new(&system, &limits));

    // Take the walks, and compare the successors of each state on the way.
    let mut rows = Vec::new();
    for seed in 0..walks {
        let mut state = system.initial();
        let mut path = Vec::new();
        while path.len() < WALK_LENGTH {
            let vector = sets.operations.split(&state);
            let here = sets.forest.single(&vector);
            rows.push(state.row());
            let found = shortest::successors(&mut sets, here);

            // The symbolic successors must include each explicit one, and have none to spare. Steps
            // that change nothing or leave the bounds do not count.
            let mut enabled = Vec::new();
            let mut steps = Vec::new();
            let mut surplus = sets.forest.minus(found, here);
            system.enabled(&state, &mut enabled);
            for action in enabled {
                let after = system.successor(&state, action);
                if after == state || !system.admits(&after.row()) {
                    continue;
                }
                let vector = sets.operations.split(&after);
                let is_found = sets.forest.contains(found, &vector);
                assert!(is_found, "{} lacks {action:?} after {path:?}", name(job));
                let single = sets.forest.single(&vector);
                surplus = sets.forest.minus(surplus, single);
                steps.push((action, after));
            }
            assert_eq!(surplus, EMPTY, "{} has another step after {path:?}", name(job));

            let Some((action, after)) = pick(steps, of_value(&name(job), seed), path.len()) else {
                break;
            };
            path.push(action);
            state = after;
        }
    }

    // Compare the goals of every state that the walks have passed.
    for (index, row) in rows.iter().enumerate() {
        compare_views(job, &system, &mut sets, row);

        // Do the same for a state whose nodes and history each come from a random other state. Such
        // a mixture violates far more properties than a walk does. A row begins with one word for
        // each node, and one for the history.
        let mut mixed = row.clone();
        for (part, word) in mixed[..=system.space().system().actors()].iter_mut().enumerate() {
            *word = rows[of_value(&(index, part), 0) as usize % rows.len()][part];
        }
        compare_views(job, &system, &mut sets, &mixed);
    }
}

/// Requires that a state's views hit the same goals as the whole state.
fn compare_views(job: &Job, system: &System, sets: &mut Explorer<Parts<'_>>, row: &[u32]) {
    let state = system.state(row);
    let partition = system.space().system();
    let mut goals: Vec<_> = crate::safety_goals(system).map(|(_, goal)| goal).collect();
    goals.retain(|goal| View::of(*goal).is_some());

    // Find the goals that the views hit.
    let vector = sets.operations.split(&state);
    let single = sets.forest.single(&vector);
    let seen = Judge::default().hits(sets, single, &goals);

    // Keep the goals that the whole state hits. `whole` has one bit for each goal's number.
    let whole = partition.judge(&mut (), &state, u64::MAX);
    goals.retain(|goal| whole >> crate::number(system, *goal) & 1 == 1);
    assert_eq!(seen, goals, "a view lacks a field in {}", name(job));
}

/// Compares the results of whole searches. Returns false, and compares nothing, if the job has more
/// than `max_states` states, or if its explicit search renames brokers, which the symbolic one
/// never does.
fn compare_searches(job: &Job, max_states: u64) -> bool {
    let search = |method, states| {
        let limits = Limits { states, ..Limits::default() };
        let job = job.clone().method(method);
        let findings = job::search(&job, &limits, &Files::default(), false).unwrap();
        (findings.goals, findings.found)
    };
    let (goals, explicit) = search(Method::Explicit, Some(max_states));
    if explicit.figures.bound.is_some() || (job.symmetry && job.can_rename_brokers()) {
        return false;
    }

    let (_, symbolic) = search(Method::Symbolic, None);
    assert!(symbolic.is_symbolic && symbolic.figures.bound.is_none(), "{}", name(job));

    // The symbolic search counts states exactly, but knows of a kind of action only whether it
    // occurs.
    let counts = |found: &SearchResult| {
        let kinds: Vec<bool> = found.figures.actions.iter().map(|count| *count > 0).collect();
        (found.figures.unique, found.outside_claim, found.exempt.clone(), kinds)
    };
    assert_eq!(counts(&symbolic), counts(&explicit), "{}", name(job));

    // It finds shortest paths only to violations.
    for goal in goals {
        assert_eq!(symbolic.has_hit(goal), explicit.has_hit(goal), "{}: {goal:?}", name(job));
        if matches!(goal, Goal::Violate(_)) {
            assert_eq!(symbolic.length(goal), explicit.length(goal), "{}: {goal:?}", name(job));
        }
    }
    true
}

#[test]
fn steps_and_views_agree_in_every_run_of_the_suite() {
    let walks = 5;
    jobs_of_the_suite().for_each(|job| compare_steps(&job, walks));
}

#[test]
fn steps_and_views_agree_within_random_bounds() {
    let walks = 5;
    for seed in 0..200 {
        let failures = 2 + seed as u8 % 4;
        compare_steps(&random_job(seed, failures), walks);
    }
}

#[test]
fn searches_agree_in_the_small_runs_of_the_suite() {
    let compared = jobs_of_the_suite().filter(|job| compare_searches(job, 10_000)).count();
    // Enough of the jobs must be small enough to be compared.
    assert!(compared > 60, "{compared}");
}

#[test]
fn searches_agree_within_small_random_bounds() {
    let compared = (0..100).filter(|seed| compare_searches(&random_job(*seed, 2), 20_000)).count();
    assert!(compared > 20, "{compared}");
}

/// A proposal outlives its connection only after a lag check and a reset, which few walks have.
#[test]
fn searches_agree_if_a_late_proposal_meets_an_old_controller() {
    let cluster = Bounds { brokers: 2, min_isr: 1, acks: vec![Acks::All], ..Bounds::NOTHING };
    let bounds = Bounds { lag_checks: 1, resets: 1, controller_failovers: 1, ..cluster };
    assert!(compare_searches(&Job::new("late proposal", Protocol::klog(), bounds), 100_000));
}

#[test]
#[ignore = "slow"]
fn steps_and_views_agree_on_many_walks() {
    jobs_of_the_suite().for_each(|job| compare_steps(&job, 50));
    (200..1200).for_each(|seed| compare_steps(&random_job(seed, 2 + seed as u8 % 4), 10));
}

#[test]
#[ignore = "slow"]
fn searches_agree_for_every_fault() {
    for &fault in Fault::ALL.iter().filter(|fault| !fault.info().is_unbounded) {
        // Search the scenario that catches the fault. Some faults show only with a second one.
        let caught = fault.info().caught;
        let protocol = match caught {
            Detection::With(other, ..) => Protocol::klog_with(&[fault, other]),
            _ => Protocol::klog_with(&[fault]),
        };
        let scope = crate::scenario::by_name(caught.scenario()).unwrap().scope();
        let symmetry = protocol.asymmetric_rule().is_none();
        let job = Job::new(caught.scenario(), protocol, scope).symmetry(symmetry);
        assert!(compare_searches(&job, 30_000_000), "{}", name(&job));
    }
}

#[test]
#[ignore = "slow"]
fn searches_agree_within_random_bounds() {
    let is_compared =
        |seed: &u64| compare_searches(&random_job(*seed, 2 + *seed as u8 % 2), 300_000);
    let compared = (100..300).filter(is_compared).count();
    assert!(compared > 60, "{compared}");
}

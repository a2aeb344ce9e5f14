//! Compares the search engines with each other and with a naive search. Also compares merged steps
//! with full interleaving, in which each message is delivered in a separate step.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use klog_model::fault::Fault;
use klog_model::{LADDER, Protocol};
use klog_search::scenario;
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Partition, System};
use klog_search::{
    Checks, Engine, Files, Goal, Limits, SearchResult, Statistics, search, search_with,
};
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::progress::Progress;
use klog_trace::property::Property;
use klog_trace::witness::Witness;
use klog_trace::{Acks, Action, Connection};
use levelwise::Bound;
use levelwise::system::System as _;

use klog_model_tests::exact;

fn explore(protocol: &Protocol, bounds: &Bounds, limits: &Limits) -> SearchResult {
    search(&Arc::new(System::new(protocol.clone(), bounds.clone())), None, limits)
}

fn every_state(protocol: &Protocol, bounds: &Bounds) -> SearchResult {
    explore(protocol, bounds, &Limits::default())
}

/// A state's content, independent of interned numbers.
fn text(row: &State<'_>) -> String {
    let nodes: Vec<_> = (0..row.actors()).map(|n| row.local(n)).collect();
    let flights: Vec<_> = row.in_flight().iter().map(|flight| flight.message()).collect();
    format!("{nodes:?} {flights:?} {:?} {:?}", row.budgets(), row.ghost())
}

/// Builds keys that are equal for two states if and only if their components have the same `Debug`
/// texts. Each text is built once.
#[derive(Default)]
struct Keys {
    /// Caches the id of each `Debug` text. The key is the component (an actor, the ghost state or a
    /// message) and the number under which its value is interned.
    parts: BTreeMap<(usize, u32), u32>,
    texts: BTreeMap<String, u32>,
}

impl Keys {
    fn of(&mut self, row: &State<'_>) -> Vec<u32> {
        let actors = row.actors();
        let mut key: Vec<u32> = row.plain_words().to_vec();
        for n in 0..actors {
            key.push(self.part(n, row.local_number(n), || format!("{:?}", row.local(n))));
        }
        key.push(self.part(actors, row.world_number(), || format!("{:?}", row.ghost())));
        for flight in row.in_flight() {
            let text = || format!("{:?}", flight.message());
            key.push(self.part(actors + 1, flight.number(), text));
        }
        key
    }

    /// Numbers the distinct texts in the order in which they first occur.
    fn part(&mut self, part: usize, number: u32, text: impl FnOnce() -> String) -> u32 {
        let next = self.texts.len() as u32;
        let texts = &mut self.texts;
        *self.parts.entry((part, number)).or_insert_with(|| *texts.entry(text()).or_insert(next))
    }
}

/// The lengths of the shortest paths to what was found, by name.
fn lengths(found: &SearchResult) -> Vec<(&'static str, usize)> {
    found.paths.iter().map(|(goal, path)| (goal.row().0, path.len())).collect()
}

/// The bounds of a scenario, but with only one record.
fn with_one_record(name: &str) -> Bounds {
    Bounds { records: 1, ..scenario::by_name(name).expect("a scenario").bounds }
}

/// Bounds that are small enough for a search that stores whole states.
fn small() -> Vec<Bounds> {
    let bounds = |name: &str| scenario::by_name(name).expect("a scenario").bounds;
    vec![
        bounds("fast-failover"),
        bounds("lag"),
        with_one_record("one-crash"),
        // The leader crashes with a response in flight, and restarts.
        Bounds { crashes: 2, moves: 0, ..with_one_record("one-crash") },
        with_one_record("power-loss"),
        Bounds { moves: 1, ..with_one_record("zombie") },
    ]
}

/// What a search must agree on with the naive one.
#[derive(Debug, PartialEq)]
struct Summary {
    unique: u64,
    generated: u64,
    depth: u64,
    /// The number of states that have had more failures than the protocol's guarantee covers.
    outside_claim: u64,
    /// The length of the shortest path to each property and witness.
    lengths: Vec<(&'static str, usize)>,
}

/// A set of goals is a bit mask of 64 bits.
const MAX_GOALS: usize = 64;

/// Runs a breadth-first search that compares whole states instead of fingerprints.
///
/// `exact::search` does the traversal, with three closures from here. `visit` notes which goals a
/// state and its steps hit, `successors` generates the next states, and `key` identifies a state.
fn naive(system: &System) -> Summary {
    // The length of a shortest path to each of `goals()`. The search is breadth first, so the first
    // hit has it. Goals about progress need the state graph, and are left out.
    let mut lengths: Vec<Option<usize>> = vec![None; MAX_GOALS];
    let goals = || Goal::all().filter(|goal| !matches!(goal, Goal::Lose(_)));

    // `partition` is the model as the engine sees it, which can say what a single step hits.
    let space = system.space();
    let partition = space.system();
    let mut outside_claim = 0;
    let mut worker = levelwise::Space::worker(space);

    let visit = |row: &Vec<u32>, depth: usize| {
        let row = &system.state(row);
        if row.ghost().outside_claim() {
            outside_claim += 1;
        }

        // Invariants are checked on states. The initial state has depth 1, and a path of 0 steps.
        for (n, goal) in goals().enumerate() {
            if let Goal::Violate(property) = goal
                && system.checks(property)
                && property.check(&system.view(row)).is_some()
            {
                lengths[n].get_or_insert(depth - 1);
            }
        }

        // Other goals are hit by steps. `judge_step` returns them as a bit mask, in which
        // `partition.number` is a goal's bit.
        let mut actions = Vec::new();
        system.enabled(row, &mut actions);
        for action in actions {
            let mut after = row.clone();
            let mut step = space.step(&mut worker, row, &mut after);
            partition.take(&mut step, action);
            let hits = partition.judge_step(&mut (), action, &step, u64::MAX);
            let is_hit =
                |goal| partition.number(goal).is_some_and(|number| hits >> number & 1 != 0);
            for (n, _) in goals().enumerate().filter(|(_, goal)| is_hit(*goal)) {
                lengths[n].get_or_insert(depth);
            }
        }

        // Go on with the search.
        true
    };

    let successors = |before: &Vec<u32>, each: &mut dyn FnMut(Vec<u32>)| {
        let row = system.state(before);
        let mut actions = Vec::new();
        system.enabled(&row, &mut actions);
        let next = actions.into_iter().map(|action| system.step(&row, action).row.row());
        // The engines do not count a step that changes nothing.
        next.filter(|next| next != before).for_each(each);
    };
    let keys = RefCell::new(Keys::default());
    let key = |row: &Vec<u32>| keys.borrow_mut().of(&system.state(row));
    let counts = exact::search(system.initial().row(), key, successors, visit);

    let rows = goals().zip(lengths);
    let lengths = rows.filter_map(|(goal, length)| Some((goal.row().0, length?))).collect();
    Summary {
        unique: counts.unique as u64,
        generated: counts.generated as u64,
        depth: counts.depth as u64,
        outside_claim,
        lengths,
    }
}

#[test]
#[ignore = "slow"]
fn every_engine_counts_what_a_naive_search_counts() {
    for bounds in small() {
        for protocol in versions() {
            let name = &protocol.name;
            let expected = naive(&System::new(protocol.clone(), bounds.clone()));
            for (engine, threads) in [
                (Engine::Levelwise, 1),
                (Engine::Levelwise, 3),
                (Engine::Timely, 3),
                (Engine::Stateright, 1),
            ] {
                let limits = Limits { threads, engine, ..Limits::default() };
                let found = explore(&protocol, &bounds, &limits);
                let Statistics { unique, generated, depth, .. } = found.figures;
                let ours = Summary {
                    unique,
                    generated,
                    depth,
                    outside_claim: found.outside_claim,
                    lengths: lengths(&found),
                };
                assert_eq!(ours, expected, "{engine:?} {name} {bounds:?}");
            }
        }
    }
}

/// A cached reaction would be wrong if it depended on more than the actor's state and input.
#[test]
#[ignore = "slow"]
fn memoized_reactions_match_fresh_ones() {
    let bounds = with_one_record("one-crash");
    let protocol = Protocol::by_name("kafka-0.10").expect("a protocol version");
    let system = System::new(protocol.clone(), bounds.clone());

    let mut edges = 0;
    // Take each step twice: in `system`, whose cache fills up, and in a new system without any.
    let successors = |row: &Vec<u32>, each: &mut dyn FnMut(Vec<u32>)| {
        let row = system.state(row);
        let mut actions = Vec::new();
        system.enabled(&row, &mut actions);
        for action in actions {
            let next = system.step(&row, action).row;
            let fresh = System::new(protocol.clone(), bounds.clone());
            let again = fresh.step(&fresh.space().copy_of(&row), action).row;
            assert_eq!(text(&next), text(&again), "{action}");
            edges += 1;
            each(next.row());
        }
    };

    // Stop at depth 12, by which thousands of steps have been compared.
    let key = |row: &Vec<u32>| text(&system.state(row));
    exact::search(system.initial().row(), key, successors, |_, depth| depth < 12);
    assert!(edges > 5_000, "only {edges} edges");
}

#[test]
#[ignore = "slow"]
fn threads_change_nothing() {
    let bounds = scenario::by_name("one-crash").expect("a scenario").bounds;
    let protocol = Protocol::by_name("kafka-0.10").expect("a protocol version");
    let found = [1, 2, 4].map(|threads| {
        let limits = Limits { threads, ..Limits::default() };
        let found = explore(&protocol, &bounds, &limits);
        let Statistics { unique, generated, depth, actions, refused, .. } = found.figures;
        (unique, generated, depth, actions, refused, found.paths)
    });
    assert_eq!(found[0], found[1]);
    assert_eq!(found[0], found[2]);
}

#[test]
#[ignore = "slow"]
fn a_guard_is_counted_where_its_witness_is_seen() {
    let mut rejected = 0;
    let mut never = 0;
    for bounds in small() {
        for protocol in every_protocol() {
            let found = every_state(&protocol, &bounds);
            let limits = Limits { engine: Engine::Timely, threads: 2, ..Limits::default() };
            assert_eq!(explore(&protocol, &bounds, &limits).figures.refused, found.figures.refused);

            // A guard is a check that rejects a request, and is named after Kafka's error code: 19
            // and 20 are NOT_ENOUGH_REPLICAS before and after the append, and 74 is
            // FENCED_LEADER_EPOCH.
            for (guard, witness) in [
                ("produce-19", "error-19"),
                ("produce-20", "error-20"),
                ("fetch-74", "fenced-epoch"),
            ] {
                let mut names = Partition::guard_names().into_iter();
                let n = names.position(|name| name == guard).expect("a guard");
                let count = found.figures.refused[n];
                let seen = lengths(&found).iter().any(|&(name, _)| name == witness);
                assert_eq!(count > 0, seen, "{guard} {protocol:?} {bounds:?}");
                rejected += count;
                if count == 0 {
                    never += 1;
                }
            }
        }
    }
    // Both cases must have occurred: a guard that rejects something, and one that never does.
    assert!(rejected > 0 && never > 0, "{rejected} {never}");
}

#[test]
#[ignore = "slow"]
fn merged_steps_change_no_verdict() {
    for bounds in small() {
        let full = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
        for protocol in every_protocol() {
            let merged = every_state(&protocol, &bounds);
            let whole = every_state(&protocol, &full);
            assert_eq!((merged.figures.bound, whole.figures.bound), (None, None));
            assert!(merged.figures.unique <= whole.figures.unique);
            let names = |found: &SearchResult| {
                lengths(found).into_iter().map(|(name, _)| name).collect::<Vec<_>>()
            };
            assert_eq!(names(&merged), names(&whole), "{protocol:?} {bounds:?}");
        }
    }
}

/// A search may merge a fetch and its response into one step. The follower's next fetch is then in
/// flight instead of the response. The response would survive a crash of the leader, so the next
/// fetch must survive it too, or some paths would get longer.
#[test]
#[ignore = "slow"]
fn no_path_is_longer_in_merged_steps() {
    let mut compared = 0;
    for bounds in small() {
        let full = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
        for protocol in versions() {
            let version = &protocol.name;
            let merged = every_state(&protocol, &bounds);
            let whole = every_state(&protocol, &full);
            for goal in Goal::every_row() {
                let [merged, whole] = [&merged, &whole].map(|found| found.path(goal).map(Vec::len));
                assert!(merged <= whole, "{version}, {goal:?}, {bounds:?}: {merged:?}, {whole:?}");
                if whole.is_some() {
                    compared += 1;
                }
            }
        }
    }
    assert!(compared > 20, "only {compared} paths");
}

/// The oldest version, one with OffsetForLeaderEpoch, one from the middle, and the newest.
fn versions() -> Vec<Protocol> {
    let version = |name: &&str| Protocol::by_name(name).expect("a protocol version");
    ["kafka-0.10", "kafka-2.1", "kafka-2.7", "klog"].iter().map(version).collect()
}

fn every_protocol() -> Vec<Protocol> {
    let versions = LADDER.iter().filter_map(|&(name, ..)| Protocol::by_name(name));
    // Under these faults, even the small scenarios have infinitely many states. With the second,
    // the leader proposes a fenced follower for ever, and each refusal raises the partition epoch.
    let endless = [Fault::ElectInactiveLastLeader, Fault::JoinAtHwWhileFenced];
    let finite = Fault::ALL.iter().filter(|fault| !endless.contains(fault));
    let faults = finite.map(|fault| Protocol::klog_with(&[*fault]));
    versions.chain(faults).collect()
}

#[test]
fn a_limit_makes_a_search_bounded_and_says_which() {
    let bounds = scenario::by_name("one-crash").expect("a scenario").bounds;
    let figures_under = |limits: &Limits| explore(&Protocol::plain(), &bounds, limits).figures;
    for engine in [Engine::Levelwise, Engine::Stateright] {
        let found = figures_under(&Limits { engine, states: Some(100), ..Limits::default() });
        assert_eq!(found.bound, Some(Bound::States), "{engine:?}");
        assert!(found.left != Some(0) && found.unique < 200, "{engine:?}: {}", found.unique);
        let limits = Limits { engine, ..Limits::default() };
        limits.interrupted.store(true, std::sync::atomic::Ordering::Relaxed);
        assert_eq!(figures_under(&limits).bound, Some(Bound::Interruption), "{engine:?}");
    }

    let depth = figures_under(&Limits { depth: Some(5), ..Limits::default() });
    assert_eq!((depth.bound, depth.depth), (Some(Bound::Depth), 5));
    let memory = figures_under(&Limits { memory: Some(1 << 18), ..Limits::default() });
    assert_eq!(memory.bound, Some(Bound::Memory));
}

#[test]
fn a_counterexample_replays_to_a_state_that_violates_and_no_earlier_one_does() {
    let scenario = scenario::by_name("one-crash").expect("a scenario");
    let old = Protocol::by_name("kafka-0.10").expect("a protocol version");
    let system = Arc::new(System::new(old, scenario.bounds));
    let property = Property::CommittedSurvives;
    let goal = Goal::Violate(property);
    let found = search(&system, Some(goal), &Limits::default());
    let path = found.path(goal).expect("it loses a record");

    let mut row = system.initial();
    for (i, action) in path.iter().enumerate() {
        assert!(property.check(&system.view(&row)).is_none(), "violated before step {}", i + 1);
        let mut enabled = Vec::new();
        system.enabled(&row, &mut enabled);
        assert!(enabled.contains(action), "step {} is not enabled", i + 1);
        row = system.step(&row, *action).row;
    }
    assert!(property.check(&system.view(&row)).is_some());
}

#[test]
fn a_livelock_is_reported_as_a_lasso() {
    // Each fault comes with the number of steps in its lasso: the stem, and once around the cycle.
    let faults = [
        (Fault::SkipReconcileSameLeader, 6),
        (Fault::T5UsesLeaderEnd, 8),
        (Fault::KeepTrailingEntry, 7),
    ];
    for (fault, steps) in faults {
        let bounds = scenario::by_name("fast-failover").expect("a scenario").bounds;
        let system = Arc::new(System::new(Protocol::klog_with(&[fault]), bounds));
        let goal = Goal::Lose(Progress::NoFairLivelock);
        let found = search(&system, Some(goal), &Limits::default());
        let path = found.path(goal).expect("it never settles");
        assert_eq!(path.len(), steps, "{fault:?}");

        let mut rows = vec![system.initial().row()];
        for action in path {
            let row = system.state(&rows[rows.len() - 1]);
            rows.push(system.step(&row, *action).row.row());
        }

        let last = rows.pop().expect("the last state");
        // `rounds` has the number of steps before the cycle of each lasso.
        let [(lasso_goal, stem)] = found.rounds[..] else { panic!("{fault:?} has no cycle") };
        assert_eq!((lasso_goal, &rows[stem]), (goal, &last), "{fault:?}: the cycle is not closed");
    }
}

#[test]
fn what_depends_on_states_beyond_the_bounds_is_open() {
    let fast = scenario::by_name("fast-failover").expect("a scenario").bounds;
    // The search explores only leader epochs below `leader_epochs`, where 0 means no limit.
    // Returns whether the property is left open, and whether it is violated.
    let open = |fault: Option<Fault>, leader_epochs: u8| {
        let protocol = Protocol::klog_with(fault.as_slice());
        let bounds = Bounds { leader_epochs, ..fast.clone() };
        let system = Arc::new(System::new(protocol, bounds));
        let files = Files::default();
        let found = search_with(&system, None, Checks::Progress, &Limits::default(), &files);
        let found = found.expect("a search without files always starts");
        assert!(found.figures.bound.is_none());
        let lost = |goal: &Goal| matches!(goal, Goal::Lose(Progress::NoFairLivelock));
        (found.open.iter().any(lost), found.paths.iter().any(|(goal, _)| lost(goal)))
    };

    assert_eq!(open(None, 0), (false, false), "it holds");
    let skips_reconcile = Some(Fault::SkipReconcileSameLeader);
    assert_eq!(open(skips_reconcile, 0), (false, true), "it is lost");
    assert_eq!(open(skips_reconcile, 2), (true, false), "the behaviour continues out of bounds");
}

/// Without fairness, full interleaving would let a leader serve one follower's fetches forever and
/// never serve the other's.
#[test]
fn fairness_keeps_one_follower_from_starving_another() {
    let plain = Bounds {
        brokers: 3,
        records: 1,
        acks: vec![Acks::All],
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    };
    for bounds in [Bounds { lag_checks: 1, ..plain.clone() }, Bounds { fences: 1, ..plain }] {
        let system = Arc::new(System::new(Protocol::plain(), bounds));
        let checks = |checks| {
            let found = search_with(&system, None, checks, &Limits::default(), &Files::default());
            found.expect("a search without files always starts")
        };
        let found = checks(Checks::Progress);
        assert!(found.figures.bound.is_none() && found.open.is_empty());
        let lost = found.paths.iter().find(|(goal, _)| matches!(goal, Goal::Lose(_)));
        assert_eq!(lost, None);
        assert_eq!(found.figures.actions, checks(Checks::Safety).figures.actions);
    }
}

/// Bug B08: a response never carries records from the log of a later incarnation.
///
/// b1 reads a record for b2's fetch, and loses it in a power loss while the response is in flight.
/// The response still delivers that record after b1's restart.
#[test]
fn a_response_from_before_a_restart_is_not_read_again() {
    let bounds = Bounds { records: 1, acks: vec![Acks::All], power_losses: 1, ..Bounds::NOTHING };
    let system = System::new(Protocol::klog_with(&[Fault::AnswerReadAtSend]), bounds);
    let steps = [
        Action::Produce { broker: 1, acks: Acks::All },
        Action::DeliverFetch { from: 2, to: 1, connection: Connection::Open },
        Action::PowerLoss { broker: 1, keep: 0 },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        Action::DeliverFetchAnswer { from: 1, to: 2 },
    ];

    let mut row = system.initial();
    for action in steps {
        let mut enabled = Vec::new();
        system.enabled(&row, &mut enabled);
        assert!(enabled.contains(&action), "{action} is not among {enabled:?}");
        row = system.step(&row, action).row;
    }
    assert_eq!(row.broker(2).log.len(), 1, "it holds what was read for it");
}

/// With `HwOverAllReplicas`, the high watermark waits for every replica. That must not trigger the
/// witness, which is only for a follower that is about to join the ISR.
#[test]
fn the_waited_for_witness_needs_a_follower_about_to_join() {
    let goal = Goal::Witness(Witness::WaitedFor);
    let seen = |name, fault: Option<Fault>| {
        let bounds = scenario::by_name(name).expect("a scenario").bounds;
        let system = Arc::new(System::new(Protocol::klog_with(fault.as_slice()), bounds));
        search(&system, Some(goal), &Limits::default()).path(goal).is_some()
    };
    assert!(seen("round-behind", None));
    assert!(!seen("isr-race", Some(Fault::HwOverAllReplicas)));
}

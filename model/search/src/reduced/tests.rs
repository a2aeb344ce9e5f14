//! Each reduction is compared with the whole state graph of the unreduced system.

use std::collections::{BTreeSet, VecDeque};

use klog_model::order::Order;
use klog_trace::Acks;
use klog_trace::bounds::Unclean;

use super::*;

/// Returns bounds with one record, and one failure for each letter of `failures`. For example,
/// `bounds(3, 2, "lpp")` has three brokers, min ISR 2, one lag check and two power losses.
fn bounds(brokers: Node, min_isr: u8, failures: &str) -> Bounds {
    let count = |letter| failures.matches(letter).count() as u8;
    Bounds {
        brokers,
        min_isr,
        records: 1,
        acks: vec![Acks::All],
        lag_checks: count('l'),
        fences: count('f'),
        moves: count('m'),
        min_isr_changes: count('i'),
        shutdowns: count('s'),
        crashes: count('c'),
        power_losses: count('p'),
        ..Bounds::NOTHING
    }
}

fn protocol(name: &str) -> Protocol {
    Protocol::by_name(name).expect("a version")
}

/// A whole state graph, with its states numbered in breadth-first order.
#[derive(Default)]
struct Graph {
    rows: Vec<Vec<u32>>,
    /// For each visited state, its actions with the numbers of their successors.
    edges: Vec<Vec<(Action, usize)>>,
    /// The number of each state, by its fingerprint.
    numbers: BTreeMap<u64, usize>,
}

impl Sink<Action> for Graph {
    fn start(&mut self, fingerprint: u64, row: &[u32]) {
        self.numbers.entry(fingerprint).or_insert_with(|| {
            self.rows.push(row.to_vec());
            self.rows.len() - 1
        });
    }
    fn step(&mut self, _: usize, fingerprint: u64, row: &[u32], action: impl FnOnce() -> Action) {
        self.start(fingerprint, row);
        self.edges.last_mut().expect("a visit").push((action(), self.numbers[&fingerprint]));
    }
    fn stays(&mut self, _: usize, _: impl FnOnce() -> Action) {}
    fn leaves(&mut self, _: usize, _: impl FnOnce() -> Action) {}
}

impl Graph {
    fn of(space: &impl Space<Action = Action>) -> Self {
        Self::overriding(space, |_, _| false)
    }

    /// Like [`Self::of`], but calls `expand` on each state first. If `expand` returns true, the
    /// edges that it added replace the state's usual edges.
    fn overriding(
        space: &impl Space<Action = Action>,
        expand: impl Fn(&[u32], &mut Self) -> bool,
    ) -> Self {
        let mut graph = Self::default();
        let mut worker = space.worker();
        space.initial(&mut worker, &mut graph);
        while let Some(row) = graph.rows.get(graph.edges.len()).cloned() {
            graph.edges.push(Vec::new());
            if !expand(&row, &mut graph) {
                space.visit(&mut worker, &row, &mut graph);
            }
        }
        graph
    }

    /// Returns each state's distance to the nearest goal state.
    fn distances(&self, is_goal: impl Fn(&[u32]) -> bool) -> Vec<Option<u8>> {
        let mut sources = vec![Vec::new(); self.rows.len()];
        for (from, edges) in self.edges.iter().enumerate() {
            for &(_, to) in edges {
                sources[to].push(from);
            }
        }

        let mut distances: Vec<_> = self.rows.iter().map(|row| is_goal(row).then_some(0)).collect();
        let mut queue: VecDeque<_> =
            (0..distances.len()).filter(|n| distances[*n].is_some()).collect();
        while let Some(to) = queue.pop_front() {
            for &from in &sources[to] {
                if distances[from].is_none() {
                    distances[from] = distances[to].map(|distance| distance + 1);
                    queue.push_back(from);
                }
            }
        }
        distances
    }
}

/// The set that has only this order.
fn only(order: Order) -> Orders {
    Orders(1 << order.0)
}

/// Turns a row of the unreduced system into a reduced one, which allows these orders.
fn tagged(row: &[u32], orders: Orders) -> Vec<u32> {
    [row, &[Tag { orders, turn: None }.word()]].concat()
}

/// Asserts that the reductions preserve each state's distance to a lost record. Returns how many
/// states `is_safe` accepts, and how many can lead to a loss.
fn compare_distances(version: &str, bounds: &Bounds) -> (usize, usize) {
    let system = System::new(protocol(version), bounds.clone());
    let goal = Violate(Property::DataLoss);
    // The reductions are chosen only from three brokers on, where they pay.
    let with_three_brokers = Bounds { brokers: 3, ..bounds.clone() };
    let reductions = Reductions::of(&system.protocol, &with_three_brokers, Target::One(goal))
        .expect("they apply");
    let promise = reductions.loss.expect("a loss");

    // The reference is each state's distance to a loss in the unreduced graph. It is `None` if no
    // loss can follow.
    let graph = Graph::of(system.space());
    let distances = graph.distances(|row| {
        let state = system.state(row);
        Property::DataLoss.check(&system.view(&state)).is_some()
    });

    // Visit the states nearest to a loss first, because the check of a state uses the `turns` of
    // its successors.
    let mut nearest_first: Vec<usize> = (0..distances.len()).collect();
    nearest_first.sort_by_key(|n| distances[*n]);
    let mut classes = Classes::new(system.space(), Detail::Loss);
    let mut by_class = BTreeMap::new();

    // A `turn` names the follower that must take part in the next step. `turns[n]` lists the turns
    // with which the reduced search still finds a shortest path from state `n` to a loss.
    let mut turns = vec![Vec::new(); distances.len()];
    let mut safe = 0;
    for n in nearest_first {
        let state = system.state(&graph.rows[n]);
        let distance = distances[n];

        // States of one class must be equally far from a loss. The unreduced system elects by
        // ascending broker id, which is the order with index 0.
        let class = classes.of(system.space(), &tagged(&graph.rows[n], only(Order::default())));
        assert_eq!(*by_class.entry(class).or_insert(distance), distance, "{version} {bounds:?}");

        // No state from which a loss can follow may count as safe.
        let is_safe = safe::is_safe(&state, promise);
        if is_safe {
            safe += 1;
        }
        let Some(distance) = distance else { continue };
        assert!(!is_safe, "{version} {bounds:?}");

        // Collect the first steps of the shortest paths that the reduced search can go on with.
        let stays_on_shortest_path = |&&(action, to): &&(Action, usize)| {
            distances[to].is_some_and(|next| next < distance)
                && turns[to].contains(&lazy::turn_after(action, &system.state(&graph.rows[to])))
        };
        let mut onward: Vec<_> = graph.edges[n]
            .iter()
            .filter(stays_on_shortest_path)
            .map(|&(action, _)| action)
            .collect();

        // Apply the reductions to those steps, under each turn. At least one step must remain if no
        // follower has the turn.
        safe::drop_harmless_failures(&mut onward, &state, promise);
        for turn in (1..=bounds.brokers).map(Some).chain([None]) {
            let mut onward = onward.clone();
            if reductions.is_lazy {
                lazy::retain_needed(&mut onward, &state, turn);
            }
            if distance == 0 || !onward.is_empty() {
                turns[n].push(turn);
            }
        }
        assert!(turns[n].contains(&None), "{version} {bounds:?}: {onward:?} at {distance}");
    }
    (safe, distances.iter().flatten().count())
}

#[test]
#[ignore = "slow"]
fn the_distance_to_a_loss_stays_in_every_state() {
    for (version, bounds) in [
        ("kafka-4.x", bounds(3, 2, "lm")),
        ("kafka-4.x", bounds(3, 1, "mmm")),
        ("kafka-4.x", bounds(2, 1, "lp")),
        ("kafka-4.x", bounds(2, 2, "fcp")),
        ("kafka-4.x", Bounds { unclean: Unclean::Allowed, ..bounds(2, 1, "fs") }),
        ("kafka-4.x", bounds(3, 3, "mmm")),
        ("kafka-4.x", Bounds { unclean: Unclean::Allowed, ..bounds(2, 2, "lfi") }),
        ("kafka-4.0", bounds(2, 2, "fcp")),
        ("kafka-4.0.1", bounds(2, 1, "fcp")),
        ("kafka-3.9.1", bounds(2, 2, "fp")),
        ("kafka-3.7", bounds(2, 2, "fp")),
        ("kafka-3.5.1", bounds(2, 1, "lp")),
        ("kafka-2.8", bounds(2, 1, "lpm")),
        ("kafka-2.8", Bounds { acks: vec![Acks::Leader], ..bounds(2, 1, "mmm") }),
        ("kafka-2.2", bounds(2, 1, "lpm")),
        ("kafka-2.2", Bounds { acks: vec![Acks::Leader], ..bounds(2, 1, "mmm") }),
        ("kafka-2.2", Bounds { unclean: Unclean::Allowed, ..bounds(2, 1, "ff") }),
        ("plain-isr", bounds(2, 2, "pp")),
        ("plain-isr", Bounds { acks: vec![Acks::Leader], ..bounds(3, 2, "c") }),
    ] {
        let (safe, losing) = compare_distances(version, &bounds);
        // Each case must have states of both kinds, or it would show nothing.
        assert!(safe > 0 && losing > 0, "{version} {bounds:?}: {safe}, {losing}");
    }
}

/// Asserts that no loss is reachable from a state that `survives_one_failure` accepts. The test
/// uses the unreduced graph, with the last `at_once` failures forced into consecutive steps.
/// Returns two counts of states with `at_once` failures left: those accepted, and those that can
/// lead to a loss.
fn compare_full_isr(version: &str, brokers: Node, failures: &str, at_once: u32) -> (usize, usize) {
    let system = System::new(protocol(version), bounds(brokers, brokers, failures));
    let space = system.space();
    let is_failure = |action: &Action| {
        Budget::spent_by(*action).is_some_and(|budget| safe::DEPOSING.contains(&budget))
    };

    // Once the first of the last `at_once` failures has happened, allow nothing but the others.
    // `depositions_left` counts the remaining failures that can replace a leader.
    let graph = Graph::overriding(space, |row, graph| {
        let state = system.state(row);
        let is_failing = (1..at_once).contains(&safe::depositions_left(state.budgets()));
        if is_failing {
            let mut actions = Vec::new();
            system.enabled(&state, &mut actions);
            for action in actions.into_iter().filter(is_failure) {
                let next = system.step(&state, action).row.row();
                graph.step(0, space.fingerprint(&next), &next, || action);
            }
        }
        is_failing
    });

    let is_loss =
        |row: &[u32]| Property::ReadDataLoss.check(&system.view(&system.state(row))).is_some();
    let promise = Promise::Commit { min_isr: brokers };
    let mut accepted = 0;
    let mut losing = 0;
    for (row, distance) in graph.rows.iter().zip(graph.distances(is_loss)) {
        let state = system.state(row);
        let left = safe::depositions_left(state.budgets());

        // The reduction is used if at most one failure is left, or if those that are left can be
        // the failure of one zone: all fences, or all power losses.
        let is_all = |budget| u32::from(state.budgets().left(budget)) == left;
        let is_of_zone = [Budget::Fences, Budget::PowerLosses].into_iter().any(is_all);
        if left <= 1 || (left == at_once && is_of_zone) {
            let is_safe = safe::full_isr::survives_one_failure(&state, promise);
            assert!(!is_safe || distance.is_none(), "{version}, {brokers} brokers, {failures}");
            if is_safe && left == at_once {
                accepted += 1;
            }
            if distance.is_some() && left == at_once {
                losing += 1;
            }
        }
    }
    (accepted, losing)
}

/// Together, these cases test each condition of `survives_one_failure`. Their losses involve an
/// outdated fetch, a re-election and an empty ELR.
#[test]
fn a_state_that_survives_one_failure_with_a_full_isr_leads_to_no_loss() {
    for (brokers, failures) in [(2, "pfm"), (3, "mmm"), (2, "pp")] {
        let (safe, losing) = compare_full_isr("kafka-4.x", brokers, failures, 1);
        assert!(safe > 0 && losing > 0, "{brokers} brokers, {failures}: {safe}, {losing}");
    }
}

#[test]
#[ignore = "slow"]
fn a_state_that_survives_one_failure_survives_that_of_a_zone() {
    for (version, brokers, failures, at_once) in [
        ("kafka-4.x", 2, "pfff", 2),
        ("kafka-4.x", 3, "mff", 2),
        ("kafka-4.x", 3, "pp", 2),
        ("kafka-4.x", 2, "lps", 1),
        ("plain-isr", 2, "pfc", 1),
    ] {
        let (accepted, _) = compare_full_isr(version, brokers, failures, at_once);
        assert!(accepted > 0, "{failures}");
    }
}

/// The search with symmetry reduction reaches exactly the symmetry classes of the unreduced search.
#[test]
fn renaming_reaches_the_classes_of_the_unreduced_search() {
    // The larger cases have no record, which keeps their unreduced graphs small.
    let idle = |bounds| Bounds { records: 0, ..bounds };
    for (version, bounds) in [
        ("klog", bounds(5, 2, "")),
        ("kafka-4.x", bounds(4, 2, "m")),
        ("kafka-4.x", idle(bounds(4, 2, "f"))),
        ("klog", idle(bounds(3, 3, "ff"))),
    ] {
        let all = Orders::all(bounds.brokers);
        let system = System::new(protocol(version), bounds);
        let mut classes = Classes::new(system.space(), Detail::All);
        let mut class = |row: &[u32]| classes.of(system.space(), &tagged(row, all));
        let plain = Graph::of(system.space()).rows;
        let reduced = Graph::of(&Reduced::new(&system, Reductions::default())).rows;

        // Both searches reach the same classes.
        let expected: BTreeSet<_> = plain.iter().map(|row| class(row)).collect();
        let found: BTreeSet<_> = reduced.iter().map(|row| class(Tag::split(row).0)).collect();
        assert!(found == expected, "{version}: {} of {}", found.len(), expected.len());

        // The reduction saves states, and no class has more members than there are orders.
        assert!(reduced.len() < plain.len() && plain.len() <= found.len() * all.iter().count());
    }
}

#[test]
fn a_path_is_renamed_by_the_order_that_explains_its_election() {
    let system = System::new(Protocol::plain(), bounds(5, 2, "f"));
    let space = Reduced::new(&system, Reductions::default());
    let fence = Action::FenceRunning { broker: 1 };
    let winners = space.winners(&mut space.worker(), &system.initial(), fence);

    // Entry `n` is the set of orders under which broker `n` succeeds the fenced leader, and entry 0
    // stands for no successor. Each of the four followers comes first in 6 of the 24 orders.
    assert_eq!(winners.map(u32::count_ones), [0, 0, 6, 6, 6, 6]);

    // Renaming by any of those orders makes the winner broker 2, which the unreduced system elects.
    for (to, orders) in (0..).zip(winners.map(Orders)) {
        for order in orders.iter() {
            assert_eq!(order.rename(Action::Move { to }), Action::Move { to: 2 });
            assert_eq!(orders.renamed(order), Orders(winners[2]));
        }
    }
}

#[test]
fn an_election_obeys_the_orders_that_are_left() {
    let system = System::new(Protocol::plain(), bounds(4, 2, "ff"));
    let space = Reduced::new(&system, Reductions::default());
    let mut worker = space.worker();
    let fence = |broker| Action::FenceRunning { broker };

    // Broker 2 is fenced first, which leaves brokers 3 and 4 as candidates.
    let row = system.step(&system.initial(), fence(2)).row.row();
    let mut classes = BTreeSet::new();
    for order in Orders::all(4).iter() {
        let row = tagged(&row, only(order));
        classes.insert(worker.classes.of(system.space(), &row));

        // With only this order left, fencing the leader has one successor. It elects the candidate
        // that the order prefers.
        let mut graph = Graph { edges: vec![Vec::new()], ..Graph::default() };
        space.visit(&mut worker, &row, &mut graph);
        let leader = |row| system.state(Tag::split(row).0).controller().image.leader;
        let elections = graph.edges[0].iter().filter(|(action, _)| *action == fence(1));
        let winners: Vec<_> = elections.map(|(_, to)| leader(&graph.rows[*to])).collect();
        assert_eq!(winners, [Some(order.sorted(vec![3, 4])[0])]);
    }

    // Brokers 3 and 4 are interchangeable, so the six orders give only three classes.
    assert_eq!(classes.len(), 3, "one for each place of the fenced broker");
}

#[test]
fn other_rules_and_bounds_are_searched_in_full() {
    let target = Target::One(Violate(Property::DataLoss));
    let five = bounds(5, 2, "c");
    let of = |protocol, bounds| Reductions::of(&protocol, &bounds, target);

    // A custom rule, a fault that no release of Kafka has, or a spare broker rules out every
    // reduction.
    assert_eq!(of(Protocol::klog().with_own("any", |_| {}), five.clone()), None);
    assert_eq!(of(Protocol::klog_with(&[Fault::ElectOutsideIsr]), five.clone()), None);
    assert_eq!(of(Protocol::plain(), Bounds { spares: 1, ..five.clone() }), None);

    // A very old release, a second record, or a reset still allows the renaming of brokers, but
    // nothing more.
    let renaming = Some(Reductions::default());
    assert_eq!(of(protocol("kafka-0.10"), five.clone()), renaming);
    assert_eq!(of(Protocol::plain(), Bounds { records: 2, ..five.clone() }), renaming);
    assert_eq!(of(Protocol::plain(), Bounds { resets: 1, ..five }), renaming);
}

//! The cluster of the Explorer's free play, with moves at many paces.
//!
//! A list of moves that the page suggests must work however long the user waits between them.

use klog_explorer::free::{
    Link, Obstacles, RECORDS, SCENARIO, automatic, bounds, exposed_follower,
};
use klog_explorer::models::Models;
use klog_explorer::query::{PageState, Query};
use klog_show::scene::Scene;
use klog_support::sized;
use klog_trace::{Action, World as _};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::ModelSide;
use klog_verify::paths::navigator::{CachingNavigator, Navigator as _};

/// More steps than the cluster takes to settle after a failure.
const LONG: usize = 60;

struct Game {
    navigator: CachingNavigator<ModelSide>,
    path: Vec<StepCode>,
    obstacles: Obstacles,
}

impl Game {
    fn new(rules: &str) -> Self {
        let navigator = CachingNavigator::new(ModelSide::new(rules, SCENARIO, bounds()).unwrap());
        Self { navigator, path: Vec::new(), obstacles: Obstacles::default() }
    }

    fn scene(&self) -> Scene {
        self.navigator.follow(&self.path, 0).scene
    }

    fn acknowledged(&self) -> usize {
        self.scene().history.records().iter().filter(|record| record.acknowledged.is_some()).count()
    }

    /// Runs until `stops`, or until the cluster is idle.
    fn run(&mut self, stops: impl Fn(&Self) -> bool) {
        while !stops(self) {
            let next = self.navigator.next(&self.path);
            let Some(action) = automatic(&self.scene(), &next, &self.obstacles) else {
                return;
            };
            self.path.push(StepCode::of(action));
            assert!(self.path.len() < 2000, "the cluster never becomes idle");
        }
    }

    /// Lets [`LONG`] steps pass, or fewer if the cluster becomes idle.
    fn settle(&mut self) {
        let end = self.path.len() + LONG;
        self.run(|game| game.path.len() == end);
    }

    fn isr(&self) -> Vec<u8> {
        self.scene().view.controller.image.isr.clone()
    }

    /// Lets this many steps pass, or fewer if the page would wait for the user. It waits once a
    /// follower is *exposed*: it has just truncated an acknowledged record, and can be elected.
    fn hesitate(&mut self, steps: usize) {
        let end = self.path.len() + steps;
        self.run(|game| {
            game.path.len() == end || exposed_follower(&game.scene(), &game.obstacles).is_some()
        });
    }

    /// Starts again, and runs until the first acknowledgement.
    fn begin(&mut self) {
        self.path.clear();
        self.obstacles.paused.clear();
        self.run(|game| game.acknowledged() > 0);
    }

    /// Lets the cluster settle. Returns whether an acknowledged record is lost.
    fn ends_in_a_loss(&mut self) -> bool {
        self.settle();
        let Scene { view, history, .. } = self.scene();
        assert!(view.nodes().any(|node| view.leads_now(node)), "nobody leads");
        history.losses().any(|(_, record)| record.acknowledged.is_some())
    }

    /// Takes these steps, which must all be possible.
    fn take(&mut self, actions: &[Action]) {
        self.path.extend(actions.iter().copied().map(StepCode::of));
        assert_eq!(self.navigator.follow(&self.path, 0).first_skipped, None, "{actions:?}");
    }
}

#[test]
#[ignore = "slow"]
fn any_broker_can_fail_at_any_moment_and_the_writes_go_on() {
    let mut game = Game::new("klog");
    for (steps, broker) in
        (0..25).step_by(sized(5, 1)).flat_map(|steps| (1..=3).map(move |broker| (steps, broker)))
    {
        // `None` stands for a pause, which is an obstacle and not a step of the model.
        for failure in
            [None, Some(Action::Crash { broker }), Some(Action::PowerLoss { broker, keep: 0 })]
        {
            game.path.clear();
            game.run(|game| game.path.len() == steps);
            game.take(failure.as_slice());
            if failure.is_none() {
                game.obstacles.paused.insert(broker);
            }
            game.settle();

            // Undo the failure. The broker must rejoin, and no record may have come to harm.
            game.obstacles.paused.clear();
            game.take(failure.map(|_| Action::Restart { broker }).as_slice());
            game.settle();
            let scene = game.scene();
            let context = format!("{failure:?} of b{broker} after {steps} steps");
            assert_eq!(scene.view.controller.image.isr.len(), 3, "{context}");
            assert!(game.acknowledged() >= 10 && scene.history.incidents().is_empty(), "{context}");
        }
    }
}

/// Plays both recipes with every combination of waits, counted in steps. `first` has the waits
/// before the first crash, and `later` those before the second. Only a protocol whose followers
/// truncate to their high watermark may lose a record.
fn assert_recipes_work(first: &[usize], later: &[usize]) {
    for (rules, loses) in [("klog+truncate-to-hw", true), ("klog", false)] {
        let mut game = Game::new(rules);
        for (&first, &second) in
            first.iter().flat_map(|one| later.iter().map(move |two| (one, two)))
        {
            let crash_in_turn = |game: &mut Game, brokers: [u8; 2]| {
                game.begin();
                for (steps, broker) in [first, second].into_iter().zip(brokers) {
                    game.hesitate(steps);
                    game.take(&[Action::Crash { broker }]);
                }
            };

            // The first recipe crashes the leader, and then its successor.
            crash_in_turn(&mut game, [1, 2]);
            assert_eq!(game.ends_in_a_loss(), loses, "{rules}: {first}, {second}");

            // The second crashes both followers, and waits until they are fenced. A restart then
            // takes the high watermark back, as in KIP-101's first scenario.
            crash_in_turn(&mut game, [3, 2]);
            game.run(|game| !game.scene().view.controller.image.is_active(2));
            assert!(!game.scene().view.controller.image.is_active(3), "b3 died first");

            // From that state each time, wait, restart broker 2, wait again, and pause the leader.
            let fenced = game.path.len();
            for (third, fourth) in [(0, 0), (0, LONG), (LONG, 0), (second, second)] {
                game.path.truncate(fenced);
                game.obstacles.paused.clear();
                game.hesitate(third);
                game.take(&[Action::Restart { broker: 2 }]);
                game.hesitate(fourth);
                game.obstacles.paused.insert(1);
                let pace = [first, second, third, fourth];
                assert_eq!(game.ends_in_a_loss(), loses, "{rules}: {pace:?}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn hasty_and_slow_moves_lose_a_record_only_without_epochs() {
    assert_recipes_work(&[0, LONG], &[0, LONG]);
}

#[test]
#[ignore = "slow"]
fn moves_at_other_paces_lose_a_record_only_without_epochs() {
    // A round of replication has six steps, and the last record is acknowledged within 30.
    assert_recipes_work(&[1, 2, 3, 4, 5, 26, 27, 28, 29, 30], &[0, LONG]);
    assert_recipes_work(&[0, LONG], &[1, 2, 3, 4, 6, 10]);
}

#[test]
#[ignore = "slow"]
fn a_cut_link_shrinks_the_isr_or_moves_the_leader_and_a_repair_restores_the_isr() {
    for link in Link::all(3) {
        let mut game = Game::new("plain-isr");
        game.begin();
        game.obstacles.cut.insert(link);
        game.settle();

        // Followers do not talk to each other.
        let expected = match (link.low, link.high) {
            (2, 3) => vec![1, 2, 3],
            (_, cut_off) => (1..=3).filter(|broker| *broker != cut_off).collect(),
        };
        assert_eq!(game.isr(), expected, "{link}");

        let before = game.acknowledged();
        game.obstacles.cut.clear();
        game.settle();
        assert_eq!(game.isr(), [1, 2, 3], "{link}");
        assert!(
            game.acknowledged() > before && game.scene().history.incidents().is_empty(),
            "{link}"
        );
    }
}

#[test]
fn the_recipe_without_an_elr_loses_a_record_only_there() {
    for (rules, loses) in [("kafka-3.9", true), ("kafka-2.4", true), ("plain-isr", false)] {
        let mut game = Game::new(rules);
        game.begin();
        for action in [2, 3].map(|broker| Action::Crash { broker }) {
            game.take(&[action]);
            game.settle();
        }
        for action in [Action::PowerLoss { broker: 1, keep: 0 }, Action::Restart { broker: 1 }] {
            game.take(&[action]);
            game.settle();
        }
        assert_eq!(game.scene().history.has_grave_incident(), loses, "{rules}");
    }
}

#[test]
fn the_recipe_that_destroys_every_copy_loses_a_record_under_any_rules() {
    for rules in ["klog", "plain-isr", "kafka-4.x"] {
        let mut game = Game::new(rules);
        game.begin();
        game.take(&[1, 2, 3].map(|broker| Action::PowerLoss { broker, keep: 0 }));
        game.settle();
        game.take(&[1, 2, 3].map(|broker| Action::Restart { broker }));
        game.settle();
        assert!(game.scene().history.has_grave_incident(), "{rules}");
    }
}

#[test]
#[ignore = "slow"]
fn a_round_ends_with_its_last_record_and_the_next_one_begins() {
    let mut game = Game::new("plain-isr");
    game.run(|game| game.scene().history.producer.has_sent(RECORDS));
    assert!(
        game.acknowledged() + 2 >= RECORDS.into() && game.scene().history.incidents().is_empty()
    );

    let models = Models::new("one-crash", bounds());
    let at_step = |at: usize| {
        let query = Query {
            of: Some(SCENARIO.into()),
            rules: Some("plain-isr".into()),
            path: Some(StepCode::encode(&game.path[..at])),
            at: Some(at),
            run: Some("on".into()),
            ..Query::default()
        };
        PageState::resolve(&models, &query).expect("a page").path.len()
    };
    assert_eq!(at_step(game.path.len() - 1), game.path.len());
    assert_eq!(at_step(game.path.len()), 0);
}

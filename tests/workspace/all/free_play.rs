//! The cluster of the Explorer's free play, with moves at many paces.

use klog_check::explorer::free::{Paused, SCENARIO, automatic, bounds, exposed_follower};
use klog_check::explorer::link::StepCode;
use klog_check::explorer::models::ModelSide;
use klog_check::explorer::navigator::{CachingNavigator, Navigator as _};
use klog_show::scene::Scene;
use klog_terms::{Action, World as _};

/// More steps than the cluster takes before it is idle.
const LONG: usize = 500;

struct Game {
    navigator: CachingNavigator<ModelSide>,
    path: Vec<StepCode>,
    paused: Paused,
}

impl Game {
    fn new(rules: &str) -> Self {
        let navigator = CachingNavigator::new(ModelSide::new(rules, SCENARIO, bounds()).unwrap());
        Self { navigator, path: Vec::new(), paused: Paused::new() }
    }

    fn scene(&self) -> Scene {
        self.navigator.follow(&self.path, 0).scene
    }

    fn acknowledged(&self) -> usize {
        self.scene().history.fates().iter().filter(|fate| fate.acknowledged.is_some()).count()
    }

    /// Runs until `stops`, or until the cluster is idle.
    fn run(&mut self, stops: impl Fn(&Self) -> bool) {
        while !stops(self) {
            let next = self.navigator.next(&self.path);
            let Some(action) = automatic(&self.scene(), &next, &self.paused) else {
                return;
            };
            self.path.push(StepCode::of(action));
            assert!(self.path.len() < 1000, "the cluster never becomes idle");
        }
    }

    /// Lets this many steps pass, or fewer if the page would wait for the user.
    fn hesitate(&mut self, steps: usize) {
        let end = self.path.len() + steps;
        self.run(|game| {
            game.path.len() == end || exposed_follower(&game.scene(), &game.paused).is_some()
        });
    }

    /// Starts again, and runs until the first acknowledgement.
    fn begin(&mut self) {
        self.path.clear();
        self.paused.clear();
        self.run(|game| game.acknowledged() > 0);
    }

    fn ends_in_a_loss(&mut self) -> bool {
        self.run(|_| false);
        let Scene { view, history, .. } = self.scene();
        assert!(view.nodes().any(|node| view.leads_now(node)), "nobody leads");
        history.losses().any(|(_, fate)| fate.acknowledged.is_some())
    }

    fn take(&mut self, actions: &[Action]) {
        self.path.extend(actions.iter().copied().map(StepCode::of));
        assert_eq!(self.navigator.follow(&self.path, 0).first_skipped, None, "{actions:?}");
    }
}

#[test]
#[ignore = "slow"]
fn any_broker_can_fail_at_any_moment_and_every_record_is_still_sent() {
    let mut calm = Game::new("klog");
    calm.run(|_| false);
    assert_eq!(calm.acknowledged(), 6);
    for (at, broker) in (0..25).flat_map(|at| (1..=3).map(move |broker| (at, broker))) {
        for failure in
            [None, Some(Action::Crash { broker }), Some(Action::PowerLoss { broker, keep: 0 })]
        {
            calm.path.truncate(0);
            calm.run(|game| game.path.len() == at);
            // Only the produces that wait on the failing broker may stay unacknowledged.
            let waiting = calm.scene().view.broker(broker).waiting.len();
            calm.take(failure.as_slice());
            calm.paused.extend(failure.is_none().then_some(broker));
            calm.run(|_| false);
            calm.paused.clear();
            calm.take(failure.map(|_| Action::Restart { broker }).as_slice());
            calm.run(|_| false);
            let scene = calm.scene();
            let context = format!("{failure:?} of b{broker} after {at} steps");
            assert_eq!(scene.view.controller.image.isr.len(), 3, "{context}");
            assert!(
                calm.acknowledged() + waiting >= 6 && scene.history.harms().is_empty(),
                "{context}"
            );
        }
    }
}

/// Plays both recipes after each `first` wait, with each `later` wait between the moves.
fn assert_recipes_work(first: &[usize], later: &[usize]) {
    for (rules, loses) in [("klog+truncate-to-hw", true), ("klog", false)] {
        let mut game = Game::new(rules);
        for (&first, &second) in
            first.iter().flat_map(|one| later.iter().map(move |two| (one, two)))
        {
            let kill = |game: &mut Game, brokers: [u8; 2]| {
                game.begin();
                for (steps, broker) in [first, second].into_iter().zip(brokers) {
                    game.hesitate(steps);
                    game.take(&[Action::Crash { broker }]);
                }
            };
            // These are the moves that the page suggests.
            kill(&mut game, [1, 2]);
            assert_eq!(game.ends_in_a_loss(), loses, "{rules}: {first}, {second}");

            // A restart takes the high watermark back, as in KIP-101's first scenario.
            kill(&mut game, [3, 2]);
            game.run(|game| !game.scene().view.controller.image.is_active(2));
            assert!(!game.scene().view.controller.image.is_active(3), "b3 died first");
            let fenced = game.path.len();
            for (third, fourth) in [(0, 0), (0, LONG), (LONG, 0), (second, second)] {
                game.path.truncate(fenced);
                game.paused.clear();
                game.hesitate(third);
                game.take(&[Action::Restart { broker: 2 }]);
                game.hesitate(fourth);
                game.paused.insert(1);
                let pace = [first, second, third, fourth];
                assert_eq!(game.ends_in_a_loss(), loses, "{rules}: {pace:?}");
            }
        }
    }
}

#[test]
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

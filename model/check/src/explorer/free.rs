//! Free play: the cluster takes its own steps, while the user kills, pauses and restarts brokers.
//!
//! A pause is no step of the model. The steps of a paused broker are just not chosen.

use std::collections::BTreeSet;

use klog_show::scene::node_of;
use klog_trace::open::action::Node;
use klog_trace::open::bounds::{Bounds, Budget};
use klog_trace::open::{Acks, Action, ClusterView, World as _};

use super::navigator::Successor;

pub const SCENARIO: &str = "free-play";
pub const SENTENCE: &str = "the cluster runs by itself, and you break it";

/// The most failures of each kind. It is as many as the command line allows.
pub const PLENTY: u8 = 20;
/// More would not fit on a phone.
pub const RECORDS: u8 = 6;

pub type Paused = BTreeSet<Node>;

pub fn bounds() -> Bounds {
    Bounds {
        brokers: 3,
        min_isr: 2,
        records: RECORDS,
        acks: vec![Acks::All],
        crashes: PLENTY,
        power_losses: PLENTY,
        fences: PLENTY,
        ..Bounds::NOTHING
    }
}

/// Returns the step that the cluster takes by itself, or `None` if it is idle.
pub fn automatic(view: &ClusterView, next: &[Successor], paused: &Paused) -> Option<Action> {
    let changing = next.iter().filter(|next| next.same_as.is_none()).map(|next| next.step.action);
    let running = changing.filter(|action| !paused.contains(&node_of(*action)));
    running
        .filter_map(|action| Some((urgency(view, action, paused)?, action)))
        .min()
        .map(|(_, action)| action)
}

/// Orders the steps as time would: a message is fast, and a session takes long to expire. Returns
/// `None` for a step that only the user takes.
fn urgency(view: &ClusterView, action: Action, paused: &Paused) -> Option<u8> {
    let image = &view.controller.image;
    match action {
        Action::ApplyMetadata { .. } | Action::Verdict { .. } => Some(0),
        Action::DeliverFetch { from, .. } => (!paused.contains(&from)).then_some(2),
        Action::Unfence { broker } => (!paused.contains(&broker)).then_some(3),
        Action::Fence { .. } => Some(4),
        // The producer sends one record at a time, and waits while it would be rejected.
        Action::Produce { broker, .. } => {
            let is_ready = view.leads_now(broker) && view.broker(broker).waiting.is_empty();
            (is_ready && image.isr.len() >= image.min_isr.into()).then_some(5)
        }
        Action::FenceRunning { broker } => paused.contains(&broker).then_some(6),
        Action::Restart { .. } => None,
        _ => Budget::spent_by(action).is_none().then_some(1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::explorer::link::StepCode;
    use crate::explorer::models::ModelSide;
    use crate::explorer::navigator::{CachingNavigator, Navigator};

    struct Game {
        navigator: CachingNavigator<ModelSide>,
        path: Vec<StepCode>,
        paused: Paused,
    }

    impl Game {
        fn new(rules: &str) -> Self {
            let navigator =
                CachingNavigator::new(ModelSide::new(rules, SCENARIO, bounds()).unwrap());
            Self { navigator, path: Vec::new(), paused: Paused::new() }
        }

        fn scene(&self) -> klog_show::scene::Scene {
            self.navigator.follow(&self.path, 0).scene
        }

        fn acknowledged(&self) -> usize {
            self.scene().history.fates().iter().filter(|fate| fate.acknowledged.is_some()).count()
        }

        /// Runs until `stops`, or until the cluster is idle.
        fn run(&mut self, stops: impl Fn(&Self) -> bool) {
            while !stops(self) {
                let next = self.navigator.next(&self.path);
                let Some(action) = automatic(&self.scene().view, &next, &self.paused) else {
                    return;
                };
                self.path.push(StepCode::of(action));
                assert!(self.path.len() < 1000, "the cluster never becomes idle");
            }
        }

        fn take(&mut self, actions: &[Action]) {
            self.path.extend(actions.iter().copied().map(StepCode::of));
            assert_eq!(self.navigator.follow(&self.path, 0).first_skipped, None, "{actions:?}");
        }
    }

    #[test]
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
                calm.take(failure.as_slice());
                calm.paused.extend(failure.is_none().then_some(broker));
                calm.run(|_| false);
                calm.paused.clear();
                calm.take(failure.map(|_| Action::Restart { broker }).as_slice());
                calm.run(|_| false);
                let scene = calm.scene();
                let context = format!("{failure:?} of b{broker} after {at} steps");
                assert_eq!(scene.view.controller.image.isr.len(), 3, "{context}");
                assert!(calm.acknowledged() >= 5 && scene.history.harms().is_empty(), "{context}");
            }
        }
    }

    /// These are the moves that the page suggests.
    #[test]
    fn the_suggested_moves_lose_a_record_only_without_epochs() {
        for (rules, loses) in [("klog+truncate-to-hw", true), ("klog", false)] {
            let mut game = Game::new(rules);
            game.run(|game| game.acknowledged() == 1);
            for broker in [3, 2] {
                game.take(&[Action::Crash { broker }]);
                game.run(|game| !game.scene().view.controller.image.is_active(broker));
            }
            game.run(|_| false);
            game.take(&[Action::Restart { broker: 2 }]);
            game.paused.insert(1);
            game.run(|_| false);
            assert_eq!(game.scene().history.has_grave_harm(), loses, "{rules}");
        }
    }
}

//! The same cluster as a stateright model, without sleep sets. Its checker cross-checks the engine.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use klog_trace::searched::Action;
use levelwise::{Bound, Limits};
use stateright::{Checker, Model, Property};

use super::{Cluster, Exhausted, is_stalled};
use crate::script::Way;
use crate::world::{Refusal, State};

struct Plain {
    cluster: Cluster,
    limits: Limits,
    states: AtomicU64,
    left_out: AtomicU64,
    acknowledging: AtomicU64,
    bound: Mutex<Option<Bound>>,
}

/// A state, and whether the step to it was wrong.
type Reached = (State, bool);

impl Cluster {
    pub fn search_with_stateright(self, limits: &Limits) -> Exhausted {
        let model = Shared(Arc::new(Plain {
            cluster: self,
            limits: limits.clone(),
            states: AtomicU64::new(0),
            left_out: AtomicU64::new(0),
            acknowledging: AtomicU64::new(0),
            bound: Mutex::new(None),
        }));
        let plain = Arc::clone(&model.0);
        let checker = model.checker().threads(1).spawn_bfs().join();

        let way = checker.discovery("sound").map(|path| {
            let &(state, is_wrong) = path.last_state();
            let is_violation = is_wrong || plain.is_wrong(None, &state);
            let actions = path.into_actions();
            if is_violation { Way::Violation(actions) } else { Way::Stall(actions) }
        });
        let bound = plain.cluster.halted().or(*plain.bound.lock().expect("not poisoned"));
        Exhausted {
            states: checker.unique_state_count() as u64,
            bound: bound.or(way.as_ref().map(|_| Bound::Goal)),
            left_out: plain.left_out.load(Relaxed),
            has_acknowledged: plain.acknowledging.load(Relaxed) > 0,
            way,
        }
    }
}

impl Plain {
    fn is_wrong(&self, before: Option<&State>, state: &State) -> bool {
        let setting = &self.cluster.setting;
        setting.judge().finding(&setting.world(), before, state).is_some()
    }

    fn is_sound(&self, &(state, is_wrong): &Reached) -> bool {
        let states = self.states.fetch_add(1, Relaxed) + 1;
        self.acknowledging.fetch_add((state.acks != 0).into(), Relaxed);

        let mut bound = self.bound.lock().expect("not poisoned");
        if self.limits.states.is_some_and(|most| states >= most) {
            bound.get_or_insert(Bound::States);
        }
        if self.limits.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            bound.get_or_insert(Bound::Time);
        }

        let world = &mut self.cluster.setting.world();
        let has_stalled =
            self.cluster.seeks_stalls && matches!(is_stalled(world, &state), Ok(true));
        !is_wrong && !self.is_wrong(None, &state) && !has_stalled
    }
}

struct Shared(Arc<Plain>);

impl Model for Shared {
    type State = Reached;
    type Action = Action;

    fn init_states(&self) -> Vec<Reached> {
        vec![(self.0.cluster.start, false)]
    }

    fn actions(&self, (state, _): &Reached, actions: &mut Vec<Action>) {
        self.0.cluster.setting.world().actions(state, &mut |action| actions.push(action));
    }

    fn next_state(&self, (state, _): &Reached, action: Action) -> Option<Reached> {
        let mut after = *state;
        match self.0.cluster.setting.world().take(&mut after, action) {
            Ok(()) if after == *state => None,
            Ok(()) => Some((after, self.0.is_wrong(Some(state), &after))),
            Err(Refusal::Halted) => None,
            Err(Refusal::Overflow) => {
                self.0.left_out.fetch_add(1, Relaxed);
                None
            }
        }
    }

    fn within_boundary(&self, _: &Reached) -> bool {
        self.0.bound.lock().expect("not poisoned").is_none()
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![Property::always("sound", |model: &Self, reached| model.0.is_sound(reached))]
    }
}

//! The same cluster as a stateright model, without sleep sets. Its checker cross-checks the engine.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use klog_trace::searched::Action;
use levelwise::{Bound, Limits};
use stateright::{Checker, HasDiscoveries, Model, Path, Property};

use super::{Cluster, Exhausted, is_stalled};
use crate::reach::Reach;
use crate::script::Way;
use crate::world::{Refusal, State, World};

/// Its worlds are too brief to count their own steps.
const WORK_OF_A_STATE: u64 = 50;

struct Plain {
    cluster: Cluster,
    limits: Limits,
    states: AtomicU64,
    left_out: AtomicU64,
    reach: Mutex<Reach>,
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
            reach: Mutex::default(),
            bound: Mutex::new(None),
        }));
        let plain = Arc::clone(&model.0);
        let ending = HasDiscoveries::AnyOf(["safe"].into());
        let checker = model.checker().threads(1).finish_when(ending).spawn_bfs().join();

        let path_to = |property| checker.discovery(property).map(Path::into_actions);
        let way = path_to("safe")
            .map(Way::Violation)
            .or_else(|| path_to("live").map(|path| Way::Stall(path, None)));
        let bound = plain.cluster.halted().or(*plain.bound.lock().expect("not poisoned"));
        let reach = *plain.reach.lock().expect("not poisoned");
        Exhausted {
            states: checker.unique_state_count() as u64,
            bound: bound.or(way.as_ref().map(|_| Bound::Goal)),
            left_out: plain.left_out.load(Relaxed),
            reach,
            way,
        }
    }
}

impl Plain {
    /// A model has no state of its own, so each step gets a new world.
    fn world(&self) -> World<'_> {
        let mut world = self.cluster.setting.world();
        world.is_brief = true;
        world
    }

    fn is_wrong(&self, before: Option<&State>, state: &State) -> bool {
        self.cluster.setting.judge().finding(&self.world(), before, state).is_some()
    }

    fn is_safe(&self, &(state, is_wrong): &Reached) -> bool {
        let states = self.states.fetch_add(1, Relaxed) + 1;

        let mut bound = self.bound.lock().expect("not poisoned");
        if self.limits.states.is_some_and(|most| states >= most) {
            bound.get_or_insert(Bound::States);
        }
        let oracle = &self.cluster.setting.oracle;
        oracle.spend(WORK_OF_A_STATE);
        if oracle.check().is_err() {
            bound.get_or_insert(Bound::Interruption);
        }

        !is_wrong && !self.is_wrong(None, &state)
    }

    fn is_live(&self, (state, _): &Reached) -> bool {
        !matches!(is_stalled(&mut self.world(), state, self.cluster.setting.sought), Ok(true))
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
        self.0.world().actions(state, &mut |action| actions.push(action));
    }

    fn next_state(&self, (state, _): &Reached, action: Action) -> Option<Reached> {
        let mut after = *state;
        let mut world = self.0.world();
        let stepped = world.take(&mut after, action);
        *self.0.reach.lock().expect("not poisoned") += world.reach;

        match stepped {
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
        vec![
            Property::always("safe", |model: &Self, reached| model.0.is_safe(reached)),
            Property::always("live", |model: &Self, reached| model.0.is_live(reached)),
        ]
    }
}

//! The states from which later walks start, with the ways to them.

use klog_trace::Action;
use klog_trace::action::Node;
use levelwise::walks::{self, FAILURE_COST};

use super::chooser::Held;
use super::situations::situations;
use crate::system::cursor::Taken;
use crate::system::state::State;

/// The steps of a walk so far.
#[derive(Clone, Default)]
pub struct Trail {
    pub path: Vec<Action>,
    pub failures: u8,
    /// Whether some step was on the batch's target.
    pub has_deviated: bool,
}

impl Trail {
    pub fn clear(&mut self) {
        self.path.clear();
        self.failures = 0;
        self.has_deviated = false;
    }

    pub fn push(&mut self, taken: Taken) {
        self.path.push(taken.action);
        if taken.is_failure {
            self.failures += 1;
        }
        if taken.sighting.is_on_target() {
            self.has_deviated = true;
        }
    }

    /// Everything takes more steps in a large cluster, so a step costs less there.
    pub fn cost(&self, brokers: Node) -> usize {
        let step_cost = if brokers > 3 { 2 } else { 4 };
        step_cost * self.path.len() + FAILURE_COST * usize::from(self.failures)
    }
}

/// A state from which a walk can go on.
pub struct Landmark<'a> {
    pub state: State<'a>,
    pub trail: Trail,
    pub held: Held,
}

pub type Landmarks<'a> = walks::Landmarks<Landmark<'a>>;

/// Offers a state as a landmark.
pub fn visit<'a>(landmarks: &mut Landmarks<'a>, state: &State<'a>, trail: &Trail, held: &Held) {
    // The other two actors are the controller and the client.
    let brokers = (state.actors() - 2) as Node;
    let landmark = || Landmark { state: state.clone(), trail: trail.clone(), held: held.clone() };
    landmarks.visit(&situations(state, brokers), trail.cost(brokers), landmark);
}

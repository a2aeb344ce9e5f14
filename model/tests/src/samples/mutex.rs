//! Peterson's mutual exclusion algorithm for two processes.

use stateright::{Model, Property};

/// The model. Either process may have the first turn, so there are two initial states.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutex {
    /// Whether a process yields the turn before it waits. Otherwise the processes can deadlock.
    pub polite: bool,
    /// Whether a process checks the other one's flag.
    pub careful: bool,
}

/// The program counter of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum At {
    /// The process does not want to enter, and its flag is clear.
    Away,
    /// The process has set its flag.
    Flagged,
    /// The process waits to enter.
    Waiting,
    /// The process is in the critical section.
    Inside,
}

/// The state of both processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct State {
    /// The program counters of processes 0 and 1.
    pub at: [At; 2],
    /// The process that goes first if both want to enter.
    pub turn: usize,
}

/// Process 0 or 1 makes its next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Step(pub usize);

impl Model for Mutex {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        [0, 1].map(|turn| State { at: [At::Away; 2], turn }).to_vec()
    }

    fn actions(&self, _: &State, actions: &mut Vec<Step>) {
        actions.extend([Step(0), Step(1)]);
    }

    fn next_state(&self, last: &State, Step(me): Step) -> Option<State> {
        let mut next = *last;
        let other = 1 - me;
        next.at[me] = match last.at[me] {
            At::Away => At::Flagged,
            At::Flagged => {
                if self.polite {
                    next.turn = other;
                }
                At::Waiting
            }
            At::Waiting => {
                let other_wants_in = last.at[other] != At::Away;
                let has_turn = self.polite && last.turn == me;
                // A process that must go on waiting has no step.
                if self.careful && other_wants_in && !has_turn {
                    return None;
                }
                At::Inside
            }
            At::Inside => At::Away,
        };
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always("only one is inside", |_, state: &State| state.at != [At::Inside; 2]),
            Property::always("somebody can go on", |model: &Self, state: &State| {
                (0..2).any(|me| model.next_state(state, Step(me)).is_some())
            }),
            Property::sometimes("one is inside while the other waits", |_, state: &State| {
                state.at == [At::Inside, At::Waiting]
            }),
        ]
    }
}

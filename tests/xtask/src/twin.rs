//! A Rust port (the *twin*) of the public TLA+ modules of hachikuji/kafka-specification, so that
//! state counts, depths and verdicts can be compared with TLC's. The modules for successive KIPs
//! form the *ladder*.
//!
//! It is written from the published next-state relations and shares nothing with the actors of this
//! crate. It has no messages, restarts or acknowledgements: replicas read each other's state, and
//! the controller's requests are a set that never shrinks. Omissions and errors of the originals
//! are kept.
//!
//! `ladder` lists the modules, `state` has their variables, `next` their actions and `properties`
//! their invariants. This file connects them to the checkers.

pub mod command;
mod ladder;
mod next;
mod pack;
mod properties;
mod state;
#[cfg(test)]
mod tests;

use std::fmt;
use std::ops::RangeInclusive;

use levelwise::{Codec, Symmetric};
use stateright::{Model, Property as Condition};

pub use ladder::{Action, ActionName, Arguments, Guard, MODULES, Module};
pub use properties::Property;
pub use state::{Id, LeaderAndIsr, Log, Permutation, Record, Replica, Requests, Set, State};

/// A TLA+ module with values for its constants, optionally with one guard removed.
#[derive(Clone, Copy, Debug)]
pub struct Twin {
    /// One of [`MODULES`].
    pub module: &'static Module,
    /// The constants, which must have passed [`Constants::check`].
    pub constants: Constants,
    /// The guard to remove.
    pub without: Option<Guard>,
}

impl Twin {
    /// `Init`, which has a single state.
    pub fn initial(&self) -> State {
        State::initial(&self.constants)
    }

    /// Every permutation of the replicas.
    pub fn orders(&self) -> Vec<Permutation> {
        Permutation::all(0, self.constants.replicas)
    }
}

/// The constants of the specification.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Constants {
    /// The number of replicas.
    pub replicas: Id,
    /// How many records a log can hold.
    pub log_size: u8,
    /// How many records are ever written.
    pub max_records: u8,
    /// The largest leader epoch; the first is 0.
    pub max_leader_epoch: u8,
}

impl Constants {
    /// Checks that the constants fit the state representation.
    pub fn check(&self) -> Result<(), OutOfRange> {
        check_range("--replicas", self.replicas, 1..=State::MAX_REPLICAS)?;
        check_range("--log-size", self.log_size, 1..=Log::CAPACITY)?;
        check_range("--max-records", self.max_records, 1..=Log::MAX_RECORDS)?;
        check_range("--max-leader-epoch", self.max_leader_epoch, 0..=Requests::CAPACITY - 1)
    }
}

/// A constant that is too small or too large.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutOfRange {
    /// The flag that sets the constant.
    pub flag: &'static str,
    /// The rejected value.
    pub given: u8,
    /// The supported values.
    pub range: RangeInclusive<u8>,
}

impl fmt::Display for OutOfRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let min = self.range.start();
        let max = self.range.end();
        write!(f, "{} must be {min} to {max}, not {}", self.flag, self.given)
    }
}

impl std::error::Error for OutOfRange {}

fn check_range(flag: &'static str, given: u8, range: RangeInclusive<u8>) -> Result<(), OutOfRange> {
    if range.contains(&given) { Ok(()) } else { Err(OutOfRange { flag, given, range }) }
}

impl Model for Twin {
    type State = State;
    type Action = Action;

    fn init_states(&self) -> Vec<State> {
        vec![self.initial()]
    }

    fn actions(&self, state: &State, actions: &mut Vec<Action>) {
        self.successors(state, &mut |action, _| actions.push(action));
    }

    fn next_state(&self, state: &State, action: Action) -> Option<State> {
        let mut found = None;
        self.successors(state, &mut |taken, next| {
            if taken == action {
                found = Some(next);
            }
        });
        found
    }

    fn format_action(&self, action: &Action) -> String {
        action.to_string()
    }

    fn properties(&self) -> Vec<Condition<Self>> {
        Property::ALL.map(condition).to_vec()
    }
}

/// stateright takes a plain function pointer, which cannot capture the property. So each property
/// has its own closure.
fn condition(property: Property) -> Condition<Twin> {
    let holds: fn(&Twin, &State) -> bool = match property {
        Property::WeakIsr => |_, state| Property::WeakIsr.holds(state),
        Property::StrongIsr => |_, state| Property::StrongIsr.holds(state),
        Property::LeaderInIsr => |_, state| Property::LeaderInIsr.holds(state),
        Property::EpochsMonotone => |_, state| Property::EpochsMonotone.holds(state),
        Property::HwAgree => |_, state| Property::HwAgree.holds(state),
        Property::LogMatching => |_, state| Property::LogMatching.holds(state),
        Property::HwWithinLog => |_, state| Property::HwWithinLog.holds(state),
    };
    Condition::always(property.name(), holds)
}

impl Codec for Twin {
    fn pack(&self, state: &State, row: &mut Vec<u32>) {
        Twin::pack(self, state, row);
    }

    fn unpack(&self, row: &[u32]) -> State {
        Twin::unpack(self, row)
    }

    fn kinds(&self) -> Vec<String> {
        Action::KINDS.iter().map(ToString::to_string).collect()
    }

    fn kind(&self, action: &Action) -> usize {
        action.kind_index()
    }

    fn guards(&self) -> Vec<String> {
        self.module.guards.iter().map(|guard| guard.name().to_owned()).collect()
    }

    fn steps(
        &self,
        state: &State,
        each: &mut impl FnMut(Action, Option<State>),
        blocked: &mut impl FnMut(usize),
    ) {
        let number = |guard| self.module.guards.iter().position(|known| *known == guard);
        let blocked = &mut |guard| blocked(number(guard).expect("a guard of the module"));
        self.explore(state, &mut |action, next| each(action, Some(next)), blocked);
    }
}

impl Symmetric for Twin {
    type Renaming = Permutation;

    fn orders(&self) -> Vec<Vec<u8>> {
        let replicas = self.constants.replicas;
        Twin::orders(self).iter().map(|permutation| permutation.ids(replicas)).collect()
    }

    fn renaming(&self, permutation: &[u8]) -> Permutation {
        Permutation::new(permutation)
    }

    fn rename(&self, state: &State, by: &Permutation) -> State {
        state.permute(by)
    }

    fn rename_action(&self, action: Action, by: &Permutation) -> Action {
        action.permute(by)
    }
}

//! A depot that sends parcels to doors, over any kind of network. Some of the parcels are equal.

use std::borrow::Cow;

use stateright::Expectation;
use stateright::actor::{Actor, ActorModel, Id, Out};

use super::{Wire, lossy};

/// The parameters of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The number of doors. Their actor ids come after the depot's.
    pub doors: usize,
    /// The number of parcels per door. They are sent as pairs of identical messages.
    pub parcels: u8,
    /// Whether one more parcel goes to a door that does not exist.
    pub astray: bool,
    /// The delivery semantics of the network.
    pub wire: Wire,
    /// Whether messages get lost.
    pub lossy: bool,
}

/// The depot or a door.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// The depot, which sends parcels and counts receipts.
    Depot(Setup),
    /// A door, which responds to each parcel with a receipt.
    Door(Setup),
}

/// A node's local state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// The depot, with the number of receipts that it has received.
    Depot(u8),
    /// A door.
    Door {
        /// The number of parcels received.
        came: u8,
        /// The number on the last parcel.
        last: u8,
        /// Whether a parcel arrived with a lower number than the one before it.
        disorder: bool,
    },
}

/// The messages of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Msg {
    /// A parcel. Each number is shared by two parcels.
    Parcel(u8),
    /// Acknowledges a parcel. All receipts are equal.
    Receipt,
}

impl Setup {
    fn total_parcels(&self) -> u8 {
        self.parcels * self.doors as u8
    }
}

impl Actor for Node {
    type Msg = Msg;
    type Timer = ();
    type State = State;
    type Storage = ();
    type Random = ();

    fn on_start(&self, _: Id, _: &Option<()>, o: &mut Out<Self>) -> State {
        let Self::Depot(setup) = self else {
            return State::Door { came: 0, last: 0, disorder: false };
        };
        for door in 1..=setup.doors {
            for number in 0..setup.parcels {
                o.send(door.into(), Msg::Parcel(number / 2));
            }
        }
        if setup.astray {
            o.send((setup.doors + 1).into(), Msg::Parcel(0));
        }
        State::Depot(0)
    }

    fn on_msg(&self, _: Id, state: &mut Cow<State>, src: Id, msg: Msg, o: &mut Out<Self>) {
        // A duplicating network can deliver a message any number of times. To keep the model
        // finite, each counter stops at one more than its expected total.
        match (self, msg, **state) {
            (Self::Depot(setup), Msg::Receipt, State::Depot(receipts))
                if receipts <= setup.total_parcels() =>
            {
                *state.to_mut() = State::Depot(receipts + 1);
            }
            (Self::Door(setup), Msg::Parcel(number), State::Door { came, last, disorder })
                if came <= setup.parcels =>
            {
                let disorder = disorder || number < last;
                *state.to_mut() = State::Door { came: came + 1, last: number, disorder };
                o.send(src, Msg::Receipt);
            }
            _ => {}
        }
    }
}

/// Builds the actor model.
///
/// stateright's hash can confuse adjacent sets in a state. This model is not affected, because it
/// has no timers or random choices, and no other set is next to the set of messages.
pub fn model(setup: &Setup) -> ActorModel<Node, Setup> {
    ActorModel::new(setup.clone(), ())
        .actor(Node::Depot(setup.clone()))
        .actors((0..setup.doors).map(|_| Node::Door(setup.clone())))
        .init_network(setup.wire.network())
        .lossy_network(lossy(setup.lossy))
        .property(Expectation::Always, "parcels come in order", |_, state| {
            state.actor_states.iter().all(|node| match **node {
                State::Door { disorder, .. } => !disorder,
                State::Depot(_) => true,
            })
        })
        .property(Expectation::Always, "no more come than were sent", |model, state| {
            state.actor_states.iter().all(|node| match **node {
                State::Door { came, .. } => came <= model.cfg.parcels,
                State::Depot(receipts) => receipts <= model.cfg.total_parcels(),
            })
        })
        .property(Expectation::Sometimes, "all receipts are back", |model, state| {
            state.actor_states.iter().any(|node| match **node {
                State::Depot(receipts) => receipts == model.cfg.total_parcels(),
                State::Door { .. } => false,
            })
        })
}

//! Stations that send requests to a beacon and await its responses, with three timers each.

use std::borrow::Cow;

use stateright::Expectation;
use stateright::actor::{Actor, ActorModel, ActorModelState, Id, Out, model_timeout};

use super::{Wire, lossy};

/// The parameters of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The number of stations. Their actor ids come before the beacon's.
    pub stations: usize,
    /// Requests per station.
    pub rounds: u8,
    /// Retries per station, over all rounds.
    pub patience: u8,
    /// Whether a timer names the station it belongs to.
    pub tagged: bool,
    /// The delivery semantics of the network.
    pub wire: Wire,
    /// Whether messages get lost.
    pub lossy: bool,
}

/// A station or the beacon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Node {
    /// A station, which sends requests.
    Station(Setup),
    /// The beacon, which responds to requests.
    Beacon,
}

/// A node's local state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum State {
    /// A station.
    Station {
        /// Requests sent, without retries.
        asked: u8,
        /// Responses received.
        answered: u8,
        /// Retries sent.
        again: u8,
        /// Whether a response is outstanding.
        waiting: bool,
    },
    /// The beacon is stateless.
    Beacon,
}

/// The messages of the protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Msg {
    /// A request with its sequence number.
    Ask(u8),
    /// The response to the request with that number.
    Answer(u8),
}

/// The owner and the purpose of a timer. The owner is `None` unless `Setup::tagged` is set.
pub type Timer = (Option<Id>, Alarm);

/// What a timer is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Alarm {
    /// Send the next request.
    Call,
    /// The request timed out.
    Late,
    /// The station's lamp goes out. This changes nothing but the set of pending timers.
    Lamp,
    /// The beacon rotates. This only renews the timer, so it is a no-op.
    Turn,
}

impl Actor for Node {
    type Msg = Msg;
    type Timer = Timer;
    type State = State;
    type Storage = ();
    type Random = ();

    fn on_start(&self, id: Id, _: &Option<()>, o: &mut Out<Self>) -> State {
        match self {
            Self::Station(setup) => {
                o.set_timer(setup.timer(id, Alarm::Call), model_timeout());
                o.set_timer(setup.timer(id, Alarm::Lamp), model_timeout());
                State::Station { asked: 0, answered: 0, again: 0, waiting: false }
            }
            Self::Beacon => {
                o.set_timer((None, Alarm::Turn), model_timeout());
                State::Beacon
            }
        }
    }

    fn on_msg(&self, id: Id, state: &mut Cow<State>, src: Id, msg: Msg, o: &mut Out<Self>) {
        let setup = match (self, msg) {
            (Self::Beacon, Msg::Ask(number)) => return o.send(src, Msg::Answer(number)),
            (Self::Station(setup), Msg::Answer(_)) => setup,
            _ => return,
        };
        let expected = matches!(**state, State::Station { asked, waiting: true, .. }
            if msg == Msg::Answer(asked));
        if !expected {
            return;
        }
        if let State::Station { asked, answered, waiting, .. } = state.to_mut() {
            *answered += 1;
            *waiting = false;
            o.cancel_timer(setup.timer(id, Alarm::Late));
            setup.schedule_next_request(id, *asked, o);
        }
    }

    fn on_timeout(&self, id: Id, state: &mut Cow<State>, timer: &Timer, o: &mut Out<Self>) {
        let &(_, alarm) = timer;
        // `Lamp` changes nothing, so only a station's `Call` and `Late` get past this match.
        let setup = match self {
            Self::Beacon => return o.set_timer(*timer, model_timeout()),
            Self::Station(setup) if alarm != Alarm::Lamp => setup,
            Self::Station(_) => return,
        };

        let beacon = Id::from(setup.stations);
        let State::Station { asked, again, waiting, .. } = state.to_mut() else { return };
        if alarm == Alarm::Call {
            *asked += 1;
            *waiting = true;
        } else if *again < setup.patience {
            // The request timed out, so retry it.
            *again += 1;
        } else {
            // No retry is left, so give up on this request.
            *waiting = false;
            return setup.schedule_next_request(id, *asked, o);
        }
        o.send(beacon, Msg::Ask(*asked));
        o.set_timer(setup.timer(id, Alarm::Late), model_timeout());
    }
}

impl Setup {
    fn timer(&self, id: Id, alarm: Alarm) -> Timer {
        (self.tagged.then_some(id), alarm)
    }

    /// Schedules the next request, if there is one.
    fn schedule_next_request(&self, id: Id, asked: u8, o: &mut Out<Node>) {
        if asked < self.rounds {
            o.set_timer(self.timer(id, Alarm::Call), model_timeout());
        }
    }
}

/// Builds the actor model.
///
/// Distinct states get the same hash in stateright unless [`Setup::tagged`] is set: when two
/// stations are finished, only the timers show whose lamp is still on.
pub fn model(setup: &Setup) -> ActorModel<Node, Setup> {
    ActorModel::new(setup.clone(), ())
        .actors((0..setup.stations).map(|_| Node::Station(setup.clone())))
        .actor(Node::Beacon)
        .init_network(setup.wire.network())
        .lossy_network(lossy(setup.lossy))
        .property(Expectation::Always, "no answer without a question", |_, state| {
            stations(state).all(|(asked, answered, _)| answered <= asked)
        })
        .property(Expectation::Always, "nobody gives up", |_, state| {
            stations(state).all(|(asked, answered, waiting)| answered == asked || waiting)
        })
        .property(Expectation::Sometimes, "everything is answered", |model, state| {
            stations(state).all(|(_, answered, _)| answered == model.cfg.rounds)
        })
}

/// `(asked, answered, waiting)` of each station.
fn stations(state: &ActorModelState<Node>) -> impl Iterator<Item = (u8, u8, bool)> {
    state.actor_states.iter().filter_map(|node| match **node {
        State::Station { asked, answered, waiting, .. } => Some((asked, answered, waiting)),
        State::Beacon => None,
    })
}

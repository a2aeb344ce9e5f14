//! Neighbours that outbid each other forever. Only the model's boundary keeps the search finite.

use std::borrow::Cow;

use stateright::Expectation;
use stateright::actor::{Actor, ActorModel, Id, Out, model_peers};

use super::Wire;

/// The parameters of the model, including the bounds that keep it finite.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// How many neighbours there are.
    pub neighbours: usize,
    /// The bound on any neighbour's level.
    pub highest: u8,
    /// The bound on the number of messages in flight.
    pub crowd: usize,
    /// The delivery semantics of the network.
    pub wire: Wire,
}

/// The actor that responds to each bid with a higher one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Neighbour {
    others: Vec<Id>,
}

/// A bid: the sender's level.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Level(pub u8);

impl Actor for Neighbour {
    type Msg = Level;
    type Timer = ();
    /// The neighbour's current level.
    type State = u8;
    type Storage = ();
    type Random = ();

    fn on_start(&self, id: Id, _: &Option<()>, o: &mut Out<Self>) -> u8 {
        if usize::from(id) != 0 {
            return 0;
        }
        o.broadcast(&self.others, &Level(1));
        1
    }

    fn on_msg(&self, _: Id, state: &mut Cow<u8>, _: Id, Level(level): Level, o: &mut Out<Self>) {
        // Outbid a higher bid, repeat an equal one, and ignore a lower one. Levels and messages
        // therefore grow until the boundary cuts the run off.
        if level > **state {
            *state.to_mut() = level + 1;
            o.broadcast(&self.others, &Level(level + 1));
        } else if level == **state {
            o.broadcast(&self.others, &Level(level));
        }
    }
}

/// Builds the actor model.
///
/// stateright's hash can confuse adjacent sets, but this model has only one set, the messages.
pub fn model(setup: &Setup) -> ActorModel<Neighbour, Setup> {
    let count = setup.neighbours;
    ActorModel::new(setup.clone(), ())
        .actors((0..count).map(|id| Neighbour { others: model_peers(id, count) }))
        .init_network(setup.wire.network())
        .within_boundary(|setup, state| {
            let are_levels_low = state.actor_states.iter().all(|level| **level <= setup.highest);
            are_levels_low && state.network.len() <= setup.crowd
        })
        .property(Expectation::Always, "nobody leaves the boundary", |model, state| {
            state.actor_states.iter().all(|level| **level <= model.cfg.highest)
        })
        .property(Expectation::Always, "nobody gets to the boundary", |model, state| {
            state.actor_states.iter().all(|level| **level < model.cfg.highest)
        })
        .property(Expectation::Sometimes, "two stand equally high above the ground", |_, state| {
            let levels = &state.actor_states;
            let equals_an_earlier =
                |i: usize| levels[..i].iter().any(|other| **other == *levels[i]);
            (0..levels.len()).any(|i| *levels[i] > 0 && equals_an_earlier(i))
        })
}

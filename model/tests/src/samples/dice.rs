//! Players that throw a die until they have enough or stop, each with a dog that may bark.

use std::borrow::Cow;

use stateright::Expectation;
use stateright::actor::{Actor, ActorModel, Id, Out};

use super::Wire;

/// The parameters of the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The number of players.
    pub players: usize,
    /// The maximum number of throws per player.
    pub throws: u8,
    /// The highest face of the die. The lowest face, 1, appears twice.
    pub sides: u8,
    /// Whether the key of a random choice includes the player's id.
    pub tagged: bool,
    /// How many players can be crashed at a time. They recover with no score.
    pub asleep: usize,
}

/// The actor that throws a die.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Player(Setup);

/// A player's local state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Hand {
    /// The number of throws so far.
    pub throws: u8,
    /// The sum of the faces.
    pub sum: u8,
    /// Whether the player has received [`Enough`].
    pub told: bool,
}

/// The message that a player broadcasts on stopping.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Enough;

/// A player's random choices.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Chance {
    /// The die shows this face.
    Face(u8),
    /// The player stops.
    Stop,
    /// The player's dog barks. The only effect is that this choice is no longer available.
    Bark,
}

impl Player {
    /// The name under which stateright keeps one of the player's pending random choices.
    fn key(&self, id: Id, what: &str) -> String {
        if self.0.tagged { format!("{what} {}", usize::from(id)) } else { what.to_owned() }
    }

    fn faces(&self) -> Vec<Chance> {
        [1].into_iter().chain(1..=self.0.sides).map(Chance::Face).collect()
    }
}

impl Actor for Player {
    type Msg = Enough;
    type Timer = ();
    type State = Hand;
    type Storage = ();
    type Random = Chance;

    fn on_start(&self, id: Id, _: &Option<()>, o: &mut Out<Self>) -> Hand {
        o.choose_random(self.key(id, "die"), self.faces());
        o.choose_random(self.key(id, "stop"), vec![Chance::Stop]);
        o.choose_random(self.key(id, "dog"), vec![Chance::Bark]);
        Hand::default()
    }

    fn on_msg(&self, id: Id, hand: &mut Cow<Hand>, _: Id, _: Enough, o: &mut Out<Self>) {
        if !hand.told {
            hand.to_mut().told = true;
            o.remove_random(self.key(id, "stop"));
        }
    }

    fn on_random(&self, id: Id, hand: &mut Cow<Hand>, chance: &Chance, o: &mut Out<Self>) {
        match chance {
            Chance::Face(face) => {
                let hand = hand.to_mut();
                hand.throws += 1;
                hand.sum += face;
                if hand.throws < self.0.throws {
                    o.choose_random(self.key(id, "die"), self.faces());
                } else {
                    o.remove_random(self.key(id, "stop"));
                }
            }
            Chance::Stop => {
                hand.to_mut().throws = self.0.throws;
                o.remove_random(self.key(id, "die"));
                let others = (0..self.0.players).map(Id::from).filter(|other| *other != id);
                for other in others {
                    o.send(other, Enough);
                }
            }
            Chance::Bark => {}
        }
    }
}

/// Builds the actor model.
///
/// Distinct states get the same hash in stateright unless [`Setup::tagged`] is set: when two
/// players are finished, only the remaining choices show whose dog has barked.
pub fn model(setup: &Setup) -> ActorModel<Player, Setup> {
    ActorModel::new(setup.clone(), ())
        .actors((0..setup.players).map(|_| Player(setup.clone())))
        .init_network(Wire::Duplicating.network())
        .max_crashes(setup.asleep)
        .property(Expectation::Always, "no sum beyond the die", |model, state| {
            let highest_sum = model.cfg.throws * model.cfg.sides;
            state.actor_states.iter().all(|hand| hand.sum <= highest_sum)
        })
        .property(Expectation::Always, "not everybody gets the most", |model, state| {
            let highest_sum = model.cfg.throws * model.cfg.sides;
            state.actor_states.iter().any(|hand| hand.sum < highest_sum)
        })
        .property(Expectation::Sometimes, "everybody is told", |_, state| {
            state.actor_states.iter().all(|hand| hand.told)
        })
}

//! Lets a group of brokers exchange messages.

use std::ops::ControlFlow::Continue;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;
use smallvec::SmallVec;

use super::situations::is_at_stake;
use super::{Held, Walker, Walking};
use crate::world::BREAK;

/// A talk has at most this many steps for each broker. Some replicas never fall silent.
const STEPS_OF_A_BROKER: usize = 12;

/// Brokers, and perhaps the controller.
pub type Group = SmallVec<Node, 6>;

#[derive(Clone, Copy, PartialEq)]
pub enum Talked {
    /// Nothing is left to deliver.
    Out,
    /// Somebody has taken the lead.
    Elected,
    BrokenOff,
}

impl Walker<'_> {
    /// Decides what becomes of the messages that earlier rounds have left between two brokers.
    pub(super) fn meet(&mut self, one: Node, other: Node) -> Walking {
        let state = &self.trail.state;
        let is_between = |held: &Held| [(one, other), (other, one)].contains(&(held.from, held.to));
        let has_mail = state.link(one, other) != 0 || state.link(other, one) != 0;

        if self.trail.held.iter().any(is_between) {
            if self.chance(15) {
                self.trail.held.retain(|held| !is_between(held));
            }
        } else if has_mail && self.chance(self.mood.losses) {
            self.step(Action::Cut { one: one.min(other), other: one.max(other) })?;
            self.step(Action::Notice { broker: one, peer: other })?;
            self.step(Action::Notice { broker: other, peer: one })?;
        }
        Continue(())
    }

    /// Delivers what the group has for each other, in a random order.
    pub(super) fn talk(&mut self, group: &[Node]) -> Walking<Talked> {
        for _ in 0..STEPS_OF_A_BROKER * group.len() {
            let Some(action) = self.next_arrival(group) else { break };
            let before = self.trail.state;
            if !self.step(action)? {
                return Continue(Talked::BrokenOff);
            }

            let Some(broker) = action.broker() else { continue };
            let (old, new) = (self.world.view(&before, broker), self.view(broker));
            if new.leads.is_some() && new.leads != old.leads && !self.world.oracle.wants.controller
            {
                return Continue(Talked::Elected);
            }
            // One more message could make a weak commit safe.
            let is_shown = !std::ptr::eq(old, new);
            if is_shown && self.is_at_stake() && !is_at_stake(&self.world, &before) {
                return Continue(Talked::BrokenOff);
            }

            if self.chance(if is_shown { self.mood.delays } else { self.mood.delays / 4 }) {
                if let Action::Deliver { from, .. } = action {
                    self.hold(broker, from);
                }
                if self.chance(50) {
                    return Continue(Talked::BrokenOff);
                }
            }
        }
        Continue(Talked::Out)
    }

    /// Delays the next message of a link. Unless others can overtake it, that delays them all.
    fn hold(&mut self, from: Node, to: Node) {
        let queue = self.world.queue(self.trail.state.link(from, to));
        if let Some(&message) = queue.first().filter(|message| **message != BREAK) {
            self.trail.held.push(Held { from, to, message, reigns: self.reigns() });
        }
    }

    fn next_arrival(&mut self, group: &[Node]) -> Option<Action> {
        let is_odd = self.chance(self.mood.oddities);
        let state = &self.trail.state;
        let may_duplicate = is_odd
            && self.world.oracle.wants.duplicates
            && state.failures < self.world.size.failures;
        let mut actions: SmallVec<Action, 16> = SmallVec::new();

        for &to in group.iter().filter(|to| **to != CONTROLLER) {
            for &from in group.iter().filter(|from| state.link(**from, to) != 0) {
                let queue = self.world.queue(state.link(from, to));
                let is_held = |place: u8| {
                    let message = (from, to, queue[usize::from(place)]);
                    self.trail.held.iter().any(|held| (held.from, held.to, held.message) == message)
                };
                self.world.arrivals(state, from, to, &mut |action| match action {
                    Action::Metadata { behind: 1.., .. } if !is_odd => {}
                    Action::Deliver { place, .. } if is_held(place) => {}
                    Action::Notice { .. } if is_held(0) => {}
                    Action::Deliver { place, .. } if may_duplicate => {
                        actions.push(Action::Duplicate { from, to, place });
                    }
                    _ => actions.push(action),
                });
            }
        }
        if group.contains(&CONTROLLER) {
            self.world.acceptances(state, &mut |action| actions.push(action));
        }
        self.random.pick_any(&actions)
    }

    /// Fires a broker's timers until it sends or shows something. Returns whether it has.
    pub(super) fn stir(&mut self, broker: Node) -> Walking<bool> {
        let timers = self.world.oracle.wants.timers.len();
        let first = self.random.below(timers);
        for timer in (0..timers).map(|index| ((first + index) % timers) as u8) {
            for _ in 0..self.ticks {
                let before = self.trail.state;
                if !self.step(Action::Timer { broker, timer })? {
                    break;
                }
                let has_sent = self.trail.state.links != before.links;
                if has_sent || self.view(broker) != self.world.view(&before, broker) {
                    return Continue(true);
                }
            }
        }
        Continue(false)
    }
}

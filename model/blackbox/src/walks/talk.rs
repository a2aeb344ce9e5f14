//! Lets a group of brokers exchange messages.

use std::ops::ControlFlow::{Break, Continue};

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;
use smallvec::SmallVec;

use super::situations::is_at_stake;
use super::{End, Held, Walker, Walking};
use crate::oracle::Halted;
use crate::world::{BREAK, LINK_CAPACITY};

/// A talk has at most this many steps for each broker. Some replicas never fall silent.
const STEPS_OF_A_BROKER: usize = 12;

/// With a clock, at most this many timers fire while a round waits for one.
const ALARMS: usize = 150;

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

impl Held {
    fn is_between(&self, one: Node, other: Node) -> bool {
        [(one, other), (other, one)].contains(&(self.from, self.to))
    }
}

impl Walker<'_> {
    /// Decides what becomes of the messages that earlier rounds have left between two brokers.
    pub(super) fn meet(&mut self, one: Node, other: Node) -> Walking {
        let state = &self.trail.state;
        let has_mail = state.link(one, other) != 0 || state.link(other, one) != 0;

        if self.holds_between(one, other) {
            if self.chance(15) {
                self.trail.held.retain(|held| !held.is_between(one, other));
            }
        } else if has_mail && self.chance(self.mood.losses) {
            self.reconnect(one, other)?;
        } else if has_mail && self.world.oracle.wants.reordering && self.chance(self.mood.delays) {
            self.hold(one, other, 0);
        }
        Continue(())
    }

    /// Breaks each connection that has messages.
    pub(super) fn lose_mail(&mut self) -> Walking {
        for one in self.world.ids() {
            for other in self.world.ids().filter(|other| *other != one) {
                if self.trail.state.link(one, other) != 0 {
                    self.reconnect(one, other)?;
                }
            }
        }
        Continue(())
    }

    pub(super) fn holds_between(&self, one: Node, other: Node) -> bool {
        self.trail.held.iter().any(|held| held.is_between(one, other))
    }

    pub(super) fn reconnect(&mut self, one: Node, other: Node) -> Walking {
        self.step(Action::Cut { one: one.min(other), other: one.max(other) })?;
        self.step(Action::Notice { broker: one, peer: other })?;
        self.step(Action::Notice { broker: other, peer: one }).map_continue(drop)
    }

    /// Delivers what the group has for each other, in a random order.
    pub(super) fn talk(&mut self, group: &[Node]) -> Walking<Talked> {
        let kinds_of_work = self.world.oracle.wants.work.len();
        for _ in 0..STEPS_OF_A_BROKER * group.len() * (1 + kinds_of_work) {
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

            // A truncation is often not written at once.
            if is_shown && new.end() < old.end() && self.chance(self.mood.crashes) {
                self.kill(broker)?;
                return Continue(Talked::BrokenOff);
            }

            if self.chance(if is_shown { self.mood.delays } else { self.mood.delays / 4 }) {
                if let Action::Deliver { from, .. } = action {
                    self.hold(broker, from, 0);
                }
                if self.chance(50) {
                    return Continue(Talked::BrokenOff);
                }
            }
        }
        Continue(Talked::Out)
    }

    /// Delays the next message of a link. Unless others can overtake it, that delays them all.
    pub(super) fn hold(&mut self, from: Node, to: Node, read: u8) {
        let queue = self.world.queue(self.trail.state.link(from, to));
        if let Some(&message) = queue.first().filter(|message| **message != BREAK) {
            self.trail.held.push(Held { from, to, message, reigns: self.reigns(), read });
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
            let slow = self.mood.slow[usize::from(to) - 1];
            self.world.chores(state, to, &mut |action| match action {
                Action::Work { work, .. } if slow >> work & 1 == 1 => {}
                _ => actions.push(action),
            });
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
        if self.world.oracle.wants.clock {
            return self.wait_for(broker);
        }
        let timers = self.world.oracle.wants.timers.len();
        let first = self.random.below(timers);
        for timer in (0..timers).map(|index| ((first + index) % timers) as u8) {
            if self.shows_something(broker, self.world.timeout(broker, timer))? {
                return Continue(true);
            }
        }
        Continue(false)
    }

    /// Fires a broker's timers for as long as it sends and shows nothing.
    pub(super) fn age(&mut self, broker: Node) -> Walking {
        let wants = &self.world.oracle.wants;
        for timer in (0..wants.timers.len() as u8).filter(|_| !wants.clock) {
            let silence = self.world.silence(&self.trail.state, broker, timer, self.world.ticks);
            match silence {
                Err(Halted) => return Break(End::Halted),
                Ok((0, _)) => {}
                Ok((1, _)) => _ = self.step(Action::Timer { broker, timer })?,
                Ok((most, _)) => _ = self.step(Action::Ticks { broker, timer, most })?,
            }
        }
        Continue(())
    }

    /// The same as a stir, with a clock. Meanwhile, the others' timers fire as late as they can.
    fn wait_for(&mut self, awaited: Node) -> Walking<bool> {
        if self.chance(15) {
            self.step(Action::Wait)?;
        }
        for _ in 0..ALARMS {
            let state = self.trail.state;
            let own: Group = self.world.timers(&state, awaited).collect();
            let own = self.random.pick_any(&own).map(|timer| (awaited, timer));
            let Some((broker, timer)) = own.or(self.world.clock(&state).most_urgent()) else {
                break;
            };

            // Time cannot pass a timer whose messages have no room.
            for to in self.world.ids().filter(|to| *to != broker) {
                if self.world.queue(self.trail.state.link(broker, to)).len() > LINK_CAPACITY / 2 {
                    self.reconnect(broker, to)?;
                }
            }
            if self.shows_something(broker, Action::Timer { broker, timer })? && broker == awaited {
                return Continue(true);
            }
            if self.trail.state == state {
                break;
            }
        }
        Continue(false)
    }

    fn shows_something(&mut self, broker: Node, action: Action) -> Walking<bool> {
        let before = self.trail.state;
        self.step(action)?;
        let has_sent = self.trail.state.links != before.links;
        Continue(has_sent || !std::ptr::eq(self.view(broker), self.world.view(&before, broker)))
    }
}

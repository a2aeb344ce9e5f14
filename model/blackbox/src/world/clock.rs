//! The timers of a replica that has a clock.
//!
//! Time passes only as far as a timer needs to fire, or as far as the next timer allows.

use klog_trace::action::Node;
use klog_trace::searched::Action;
use smallvec::SmallVec;

use super::pieces::Event;
use super::{State, World};
use crate::oracle::Halted;

/// The timers that are set, ascending. It has no absolute time, so that states merge.
#[derive(Clone, Default, PartialEq, Hash)]
pub struct Clock(SmallVec<Alarm, 8>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Alarm {
    broker: Node,
    timer: u8,
    /// The time that is left until it may fire, and until it must.
    earliest: u32,
    latest: u32,
}

impl Clock {
    /// How much time can pass before some timer must fire.
    pub fn slack(&self) -> u32 {
        self.0.iter().map(|alarm| alarm.latest).min().unwrap_or(0)
    }

    /// The timer that must fire first.
    pub fn most_urgent(&self) -> Option<(Node, u8)> {
        self.0.iter().min_by_key(|alarm| alarm.latest).map(|alarm| (alarm.broker, alarm.timer))
    }

    fn alarm(&self, broker: Node, timer: u8) -> Option<&Alarm> {
        self.0.iter().find(|alarm| (alarm.broker, alarm.timer) == (broker, timer))
    }

    pub(super) fn pass(&mut self, time: u32) {
        for alarm in &mut self.0 {
            alarm.earliest = alarm.earliest.saturating_sub(time);
            alarm.latest -= time;
        }
    }

    /// Passes the time until a timer may fire, and stops that timer.
    pub(super) fn ring(&mut self, broker: Node, timer: u8) {
        self.pass(self.alarm(broker, timer).map_or(0, |alarm| alarm.earliest));
        self.set(broker, &[(timer, None)]);
    }

    pub(super) fn set(&mut self, broker: Node, timers: &[(u8, Option<(u32, u32)>)]) {
        for &(timer, duration) in timers {
            self.0.retain(|alarm| (alarm.broker, alarm.timer) != (broker, timer));
            self.0.extend(duration.map(|(earliest, latest)| Alarm {
                broker,
                timer,
                earliest,
                latest,
            }));
        }
        self.0.sort_unstable();
    }

    pub(super) fn stop_all(&mut self, broker: Node) {
        self.0.retain(|alarm| alarm.broker != broker);
    }
}

impl<'a> World<'a> {
    pub fn clock(&self, state: &State) -> &'a Clock {
        &self.oracle.clocks.get(state.clock).value
    }

    /// The timers of a broker that can fire next.
    pub fn timers(&self, state: &State, broker: Node) -> impl Iterator<Item = u8> + use<'a> {
        let clock = self.oracle.wants.clock.then(|| self.clock(state));
        (0..self.oracle.wants.timers.len() as u8).filter(move |timer| {
            clock.is_none_or(|clock| {
                clock.alarm(broker, *timer).is_some_and(|alarm| alarm.earliest <= clock.slack())
            })
        })
    }

    /// Fires a timer as often as it may take until the broker does something.
    pub fn timeout(&self, broker: Node, timer: u8) -> Action {
        match self.ticks {
            most @ 2.. if !self.oracle.wants.clock => Action::Ticks { broker, timer, most },
            _ => Action::Timer { broker, timer },
        }
    }

    /// How often a timer can change a broker unseen, and whether its next firing then shows.
    pub fn silence(
        &mut self,
        state: &State,
        broker: Node,
        timer: u8,
        most: u16,
    ) -> Result<(u16, bool), Halted> {
        let input = self.input(Event::Timer(timer));
        let mut number = state.brokers[usize::from(broker) - 1];
        for silent in 0..most {
            let effect = self.effect(number, input)?;
            let is_shown = self.oracle.deeds.get(effect.deeds).value.is_shown;
            if is_shown || effect.broker == number {
                return Ok((silent, is_shown));
            }
            number = effect.broker;
        }
        Ok((most, false))
    }

    pub(super) fn set_clock(&self, state: &mut State, change: impl FnOnce(&mut Clock)) {
        let mut clock = self.clock(state).clone();
        change(&mut clock);
        state.clock = self.oracle.clocks.intern(clock);
    }
}

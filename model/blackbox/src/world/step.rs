//! Takes an action.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;

use super::members::set_of;
use super::pieces::Event;
use super::{BREAK, EMPTY, Image, Refusal, State, Stepped, World, bit};
use crate::oracle::{Deeds, Effect};

/// A world tells the oracle of its work after this many steps.
const STEPS_AT_ONCE: u64 = 256;

type Told<'a> = Result<&'a Deeds, Refusal>;

impl<'a> World<'a> {
    /// Takes an action, which may go beyond the budgets.
    pub fn take(&mut self, state: &mut State, action: Action) -> Stepped {
        if action.is_failure() {
            state.failures = state.failures.saturating_add(1);
        }
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_AT_ONCE) {
            self.oracle.spend(STEPS_AT_ONCE);
        }

        let Some((broker, _)) = state.doom else { return self.carry_out(state, action) };
        self.carry_out(state, action)?;
        if state.doom.is_some() {
            return Ok(());
        }
        // The broker has died within the step.
        self.reach.crashes += 1;
        let loses_power = self.oracle.wants.power_losses;
        let image = if loses_power { state.image.without(broker) } else { state.image };
        let mut elects = None;
        self.successors(image, broker, |successor| elects = elects.or(successor));
        if loses_power {
            self.carry_out(state, Action::PowerLoss { broker, elects })
        } else {
            self.carry_out(state, Action::Restart { broker, elects })
        }
    }

    fn carry_out(&mut self, state: &mut State, action: Action) -> Stepped {
        let image = state.image;
        match action {
            Action::Metadata { broker, behind } => {
                let place = self.queue(state.link(CONTROLLER, broker)).len() as u8 - 1 - behind;
                let metadata = self.remove(state.link_mut(CONTROLLER, broker), 0, place);
                self.tell(state, broker, metadata).map(drop)
            }
            Action::Deliver { from, to, place } => {
                let message = self.remove(state.link_mut(from, to), place, place);
                self.reach.overtakings += u64::from(place > 0);
                self.tell(state, to, message).map(drop)
            }
            Action::Notice { broker, peer } => self.notice(state, broker, peer),
            Action::Produce { broker } => {
                state.records += 1;
                self.raise(state, broker, Event::Produce(state.records)).map(drop)
            }
            Action::Timer { broker, timer } => self.fire(state, broker, timer, 1),
            Action::Ticks { broker, timer, most } => self.fire(state, broker, timer, most),
            Action::Wait => {
                state.timers = state.timers.saturating_add(1);
                self.set_clock(state, |clock| clock.pass(clock.slack()));
                Ok(())
            }
            Action::Read { broker, again } => self.read(state, broker, again),
            Action::Operate { broker, action, peer } => {
                let before = *state;
                if self.raise(state, broker, Event::Action(action, peer))?.is_change {
                    state.actions += 1 << (4 * action);
                } else {
                    *state = before;
                }
                Ok(())
            }
            Action::Work { broker, work } => self.raise(state, broker, Event::Work(work)).map(drop),
            Action::ChangeIsr { isr } => self.change(state, Image { isr, ..image }),

            Action::CheckLag { leader, follower } => {
                self.raise(state, leader, Event::CheckLag(follower)).map(drop)
            }
            Action::Duplicate { from, to, place } => {
                let message = self.queue(state.link(from, to))[usize::from(place)];
                self.reach.duplicates += u64::from(self.tell(state, to, message)?.is_change);
                Ok(())
            }
            Action::Cut { one, other } => self.cut(state, one, other),
            Action::Elect { leader, drops_old } => {
                let image = if drops_old { image.without(image.leader) } else { image };
                self.change(state, image.electing(Some(leader)))
            }
            Action::Restart { broker, elects } => {
                self.restart(state, broker, Event::Restart)?;
                if elects.is_some() { self.change(state, image.electing(elects)) } else { Ok(()) }
            }
            Action::PowerLoss { broker, elects } => {
                self.restart(state, broker, Event::PowerLoss)?;
                if !self.oracle.wants.controller {
                    return Ok(());
                }
                // The new version also voids any proposal that would add the broker again. The
                // broker registers before it runs, so it gets no older metadata.
                *state.link_mut(CONTROLLER, broker) = EMPTY;
                self.change(state, image.without(broker).electing(elects))
            }
            Action::Doom { broker, kept } => {
                state.doom = Some((broker, kept));
                Ok(())
            }
            Action::Isolate { broker } => {
                state.down |= bit(broker);
                self.disconnect(state, broker)
            }
        }
    }

    /// Fires a timer until the broker sends or shows something, but at most so often.
    fn fire(&mut self, state: &mut State, broker: Node, timer: u8, most: u16) -> Stepped {
        let before = *state;
        if self.oracle.wants.clock {
            self.set_clock(state, |clock| clock.ring(broker, timer));
        }
        for _ in 0..most {
            let brokers = state.brokers;
            let is_shown = self.raise(state, broker, Event::Timer(timer))?.is_shown;
            if is_shown || state.brokers == brokers || state.doom != before.doom {
                break;
            }
        }
        if *state != before {
            state.timers = state.timers.saturating_add(1);
        }
        Ok(())
    }

    fn read(&mut self, state: &mut State, broker: Node, again: u8) -> Stepped {
        state.reads = state.reads.checked_add(1).ok_or(Refusal::Overflow)?;
        if again == 0 {
            state.history = self.oracle.histories.intern(self.history(state).with_a_read());
        }
        let read = self.history(state).floors.len() as u8 - again.saturating_sub(1);
        self.raise(state, broker, Event::Read(read)).map(drop)
    }

    fn cut(&mut self, state: &mut State, one: Node, other: Node) -> Stepped {
        self.break_link(state, one, other)?;
        self.break_link(state, other, one)?;
        if self.is_kind {
            let doom = state.doom.take();
            self.notice(state, one, other)?;
            self.notice(state, other, one)?;
            state.doom = doom;
        }
        Ok(())
    }

    fn break_link(&mut self, state: &mut State, from: Node, to: Node) -> Stepped {
        if self.queue(state.link(from, to)).last() == Some(&BREAK) {
            return Ok(());
        }
        self.add(state, from, to, BREAK)
    }

    fn notice(&mut self, state: &mut State, broker: Node, peer: Node) -> Stepped {
        let link = state.link_mut(peer, broker);
        let place = self.queue(*link).iter().position(|input| *input == BREAK);
        self.remove(link, 0, place.expect("the link has broken") as u8);
        self.raise(state, broker, Event::Disconnected(peer)).map(drop)
    }

    /// The process ends, with its connections and its timers.
    fn disconnect(&mut self, state: &mut State, broker: Node) -> Stepped {
        state.links[usize::from(broker) - 1].fill(EMPTY);
        if state.clock != 0 {
            self.set_clock(state, |clock| clock.stop_all(broker));
        }
        let others = !(state.down | bit(broker));
        for peer in self.ids().filter(|peer| others & bit(*peer) != 0) {
            self.break_link(state, broker, peer)?;
            if self.is_kind {
                self.notice(state, peer, broker)?;
            }
        }
        Ok(())
    }

    /// The new process gets the newest metadata later. It is never doomed as it starts.
    fn restart(&mut self, state: &mut State, broker: Node, event: Event) -> Stepped {
        let doom = state.doom.take();
        self.disconnect(state, broker)?;
        if self.oracle.wants.controller && state.image.leader != broker {
            let metadata = self.input(Event::Metadata(state.image));
            self.add(state, CONTROLLER, broker, metadata)?;
        }
        self.raise(state, broker, event)?;
        state.doom = doom;
        Ok(())
    }

    fn change(&mut self, state: &mut State, image: Image) -> Stepped {
        let version = image.version.checked_add(1).ok_or(Refusal::Overflow)?;
        self.publish(state, Image { version, ..image })
    }

    pub(super) fn publish(&mut self, state: &mut State, image: Image) -> Stepped {
        state.image = image;
        state.proposals = 0;

        let metadata = self.input(Event::Metadata(image));
        for broker in self.ids() {
            if self.is_kind {
                *state.link_mut(CONTROLLER, broker) = EMPTY;
            }
            self.add(state, CONTROLLER, broker, metadata)?;
        }
        Ok(())
    }

    pub(super) fn raise(&mut self, state: &mut State, broker: Node, event: Event) -> Told<'a> {
        let input = self.input(event);
        let deeds = self.tell(state, broker, input)?;

        let count = match event {
            Event::CheckLag(_) => &mut self.reach.lag_checks,
            Event::Disconnected(_) => &mut self.reach.broken_links,
            Event::Restart => &mut self.reach.restarts,
            Event::PowerLoss => &mut self.reach.power_losses,
            Event::Timer(timer) => &mut self.reach.timers[usize::from(timer)],
            Event::Action(action, _) => &mut self.reach.actions[usize::from(action)],
            Event::Work(work) => &mut self.reach.work[usize::from(work)],
            _ => return Ok(deeds),
        };
        *count += u64::from(deeds.is_change);
        Ok(deeds)
    }

    /// Gives a broker an input, and carries out what it does.
    fn tell(&mut self, state: &mut State, broker: Node, input: u32) -> Told<'a> {
        let slot = &mut state.brokers[usize::from(broker) - 1];
        let mut effect = self.effect(*slot, input)?;
        let mut deeds = &self.oracle.deeds.get(effect.deeds).value;
        self.writes = deeds.writes;
        if let Some((_, kept)) =
            state.doom.take_if(|it| it.0 == broker && deeds.writes > it.1.into())
        {
            self.transcript.as_mut().and_then(Vec::pop);
            let input = self.input(Event::Crash(input, kept));
            effect = self.effect(*slot, input)?;
            deeds = &self.oracle.deeds.get(effect.deeds).value;
        }
        *slot = effect.broker;

        for &(to, message) in &deeds.send {
            let is_connected = !self.queue(state.link(to, broker)).contains(&BREAK);
            if is_connected && state.is_up(to) {
                self.add(state, broker, to, message)?;
            }
        }
        if let Some(proposal) = &deeds.propose
            && proposal.version == state.image.version
            && broker == state.image.leader
        {
            state.proposals |= 1 << set_of(&proposal.isr);
        }

        if !deeds.set.is_empty() {
            self.set_clock(state, |clock| clock.set(broker, &deeds.set));
        }

        self.reach.truncations += u64::from(deeds.truncates);
        self.reach.longer_steps += u64::from(deeds.writes > self.oracle.wants.writes.into());
        let serves = !deeds.served.is_empty();
        if deeds.takes_the_lead || deeds.commits || deeds.snapshots || deeds.applies || serves {
            self.witness(state, broker, effect);
        }
        Ok(deeds)
    }

    /// Notes what the history must remember of a step.
    fn witness(&mut self, state: &mut State, broker: Node, effect: Effect) {
        let oracle = self.oracle;
        let deeds = &oracle.deeds.get(effect.deeds).value;
        let (before, view) = (self.history(state), self.view(state, broker));
        state.history = *self.continued.entry((state.history, effect)).or_insert_with(|| {
            oracle.histories.intern(before.after(broker, view, deeds, &oracle.wants))
        });
        let reads = 1..=before.floors.len();
        if let Some(served) = deeds.served.iter().find(|it| !reads.contains(&it.read.into())) {
            oracle.fail(&format!("serves read {}, which no broker has got", served.read));
        }

        self.reach.elections += u64::from(deeds.takes_the_lead);
        self.reach.acknowledgements += deeds.ack.len() as u64;
        self.reach.reads += deeds.served.len() as u64;
        self.reach.snapshots += u64::from(deeds.snapshots);
        if deeds.commits {
            let is_successor = self.is_leader(state, broker) && before.had_another_leader(broker);
            let has_commits = |id| self.view(state, id).committed() > 0;
            let is_compared =
                has_commits(broker) && self.ids().any(|id| id != broker && has_commits(id));
            self.reach.commits_after_a_failover += u64::from(is_successor);
            self.reach.comparisons += u64::from(is_compared);
        }
    }
}

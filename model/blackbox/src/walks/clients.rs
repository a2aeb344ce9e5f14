//! The rounds of readers and operators.

use std::ops::ControlFlow::Continue;

use klog_trace::action::Node;
use klog_trace::searched::{Action, View};

use super::{Walker, Walking};
use crate::world::bit;

/// Most actions change nothing, so an operator tries several, each with every peer.
const TRIES: usize = 4;

impl Walker<'_> {
    /// A broker that believes that it leads, but has not committed all that a new read must see.
    pub(super) fn stale_leader(&self) -> Option<Node> {
        let history =
            self.world.oracle.wants.reads.then(|| self.world.history(&self.trail.state))?;
        let is_stale = |view: &View| view.leads.is_some() && view.committed() < history.floor();
        self.world.ids().find(|id| is_stale(self.view(*id)))
    }

    pub(super) fn read(&mut self, leader: Option<Node>) -> Walking {
        if let Some(stale) = self.stale_leader().filter(|_| self.chance(80)) {
            return self.probe(stale);
        }
        let any = self.any_id();
        let broker = leader.filter(|_| self.chance(80)).unwrap_or(any);
        if Some(broker) == leader && self.chance(50) {
            self.write_and_lead(broker)?;
        }
        self.ask(broker)?;

        if self.chance(15) {
            self.lead_most(broker)?;
        }
        for other in self.shuffled_others(broker) {
            match self.random.below(6) {
                0 => {}
                1..=2 => {
                    self.release(other, broker)?;
                    self.release(broker, other)?;
                    self.talk(&[other])?;
                    self.hold(other, broker, self.reads());
                }
                _ => _ = self.lead(broker, &[broker, other])?,
            }
        }
        if Some(broker) == leader && self.chance(50) { self.depose(broker) } else { Continue(()) }
    }

    /// A broker gets a few reads: mostly a new one, and then one whose confirmation is held.
    fn ask(&mut self, broker: Node) -> Walking {
        let held = self.trail.held.iter().find(|held| held.to == broker && held.read > 0);
        let confirmed = held.map(|held| held.read);
        for turn in 0..=self.random.below(2).max(confirmed.is_some().into()) {
            let reads = self.reads();
            let again = match confirmed {
                _ if reads == 0 || self.chance(if turn == 0 { 90 } else { 25 }) => 0,
                Some(read) if self.chance(80) => reads + 1 - read,
                _ => 1 + self.random.below(reads.into()) as u8,
            };
            self.step(Action::Read { broker, again })?;
        }
        self.talk(&[broker]).map_continue(drop)
    }

    /// The others elect a leader that takes a write. The old one and its learners hear nothing.
    fn depose(&mut self, old: Node) -> Walking {
        let learners = if self.chance(70) { !self.world.voters(&self.trail.state, old) } else { 0 };
        self.shunned = bit(old) | learners;
        self.fail_over(Some(old))?;
        if let Some(new) = self.world.leader(&self.trail.state).filter(|new| *new != old) {
            self.write_and_lead(new)?;
        }
        self.shunned = 0;
        match self.stale_leader() {
            Some(stale) => self.probe(stale),
            None => Continue(()),
        }
    }

    /// A stale leader gets reads, then old replies, and then those of brokers that know no better.
    fn probe(&mut self, stale: Node) -> Walking {
        self.ask(stale)?;
        let mut others = self.shuffled_others(stale);
        others.sort_by_key(|other| !self.holds_between(stale, *other));
        for &other in &others {
            if self.chance(if self.holds_between(stale, other) { 90 } else { 50 }) {
                self.release(other, stale)?;
            }
        }
        others.sort_by_key(|other| self.view(stale).is_behind(self.view(*other)));
        for other in others {
            self.lead(stale, &[stale, other])?;
        }
        Continue(())
    }

    /// Many leaders serve and change nothing until they have committed a write of their own.
    fn write_and_lead(&mut self, leader: Node) -> Walking {
        self.step(Action::Produce { broker: leader })?;
        self.lead_most(leader)
    }

    fn reads(&self) -> u8 {
        self.world.history(&self.trail.state).floors.len() as u8
    }

    /// An operator takes an action or two, mostly at the leader, which may then spread them.
    pub(super) fn operate(&mut self, leader: Option<Node>) -> Walking {
        let any = self.any_id();
        let broker = leader.filter(|_| self.chance(75)).unwrap_or(any);
        if self.view(broker).leads.is_some() && self.chance(25) {
            self.write_and_lead(broker)?;
        }
        if !self.try_actions(broker)? {
            return Continue(());
        }
        if Some(broker) == leader && self.world.size.brokers > 3 && self.chance(25) {
            return self.compete(broker);
        }
        self.spread(broker)?;
        if self.chance(30) && self.try_actions(broker)? {
            self.spread(broker)?;
        }
        Continue(())
    }

    /// A leader's change reaches at most one broker. Another leader makes a change of its own, and
    /// then the first stands again.
    fn compete(&mut self, old: Node) -> Walking {
        self.talk(&[old])?;
        self.shunned = bit(old);
        let others = self.shuffled_others(old);
        let joins = |id: &Node| self.world.voters(&self.trail.state, *id) & bit(*id) == 0;
        let ally = others.iter().copied().find(joins).unwrap_or(others[0]);
        if self.chance(50) {
            self.lead(old, &[old, ally])?;
            self.shunned |= bit(ally);
        }

        self.fail_over(Some(old))?;
        let new = self.world.leader(&self.trail.state).filter(|new| *new != old);
        if let Some(new) = new {
            if self.chance(70) {
                self.try_actions(new)?;
            }
            self.step(Action::Produce { broker: new })?;
            let mut followers = self.shuffled_others(new);
            followers.retain(|id| self.world.members(&self.trail.state) & bit(*id) != 0);
            if let Some(&follower) = followers.first() {
                self.lead(new, &[new, follower])?;
            }

            // It must hear of the new epoch, but not of the new entries.
            self.shunned = bit(new);
            self.reconnect(old, new)?;
            for other in followers.into_iter().skip(1) {
                self.lead(old, &[old, other])?;
            }
            self.elect(old)?;
        }
        self.shunned = 0;
        Continue(())
    }

    fn try_actions(&mut self, broker: Node) -> Walking<bool> {
        let operations = &self.world.oracle.wants.actions;
        for turn in 0..TRIES {
            let action = self.random.below(operations.len()) as u8;
            if self.mood.actions >> action & 1 == 0 && turn < TRIES / 2 {
                continue;
            }
            let mut peers = vec![None];
            if operations.values().nth(action.into()).is_some_and(|it| it.peer) {
                let shunned = std::mem::take(&mut self.shunned);
                peers = self.shuffled_others(broker).into_iter().map(Some).collect();
                self.shunned = shunned;
                peers.insert(self.random.below(peers.len() + 1), Some(broker));
                if self.chance(30) {
                    peers.sort_by_key(|peer| {
                        peer.is_some_and(|id| !self.dissents(id, Some(broker)))
                    });
                }
            }
            for peer in peers {
                if self.step(Action::Operate { broker, action, peer })? {
                    return Continue(true);
                }
            }
        }
        Continue(false)
    }

    /// A broker talks with all others, or with all but one.
    fn lead_most(&mut self, broker: Node) -> Walking {
        let mut group = self.shuffled_others(broker);
        group.truncate(
            group.len() - usize::from(group.len() > 1 && self.shunned == 0 && self.chance(50)),
        );
        group.insert(0, broker);
        self.lead(broker, &group).map_continue(drop)
    }

    fn spread(&mut self, broker: Node) -> Walking {
        match self.random.below(4) {
            0 => self.talk(&[broker]).map_continue(drop),
            1 => self.lead_most(broker),
            _ if self.view(broker).leads.is_some() => self.replicate(broker),
            _ => Continue(()),
        }
    }
}

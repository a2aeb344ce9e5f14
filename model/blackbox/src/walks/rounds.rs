//! The rounds of a walk. The odds that are not in its mood matter little.

use std::ops::ControlFlow::Continue;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;
use smallvec::SmallVec;

use super::talk::{Group, Talked};
use super::{Walker, Walking};
use crate::world::bit;

impl Walker<'_> {
    pub(super) fn round(&mut self) -> Walking {
        let state = &self.trail.state;
        let appointed = self.world.oracle.wants.controller.then_some(state.image.leader);
        let leader = appointed.or_else(|| self.world.leader(state));

        // What a broker has lost or forgotten shows in the next election.
        let has_crashed = matches!(
            self.trail.path[..],
            [.., Action::Restart { .. } | Action::PowerLoss { .. }] | [.., Action::Doom { .. }, _]
        );
        let failovers = if has_crashed || self.is_at_stake() { 80 } else { 40 };

        let wants = &self.world.oracle.wants;
        let may_come_back = !wants.controller && self.world.size.brokers == 5;
        let reads = if wants.reads && self.stale_leader().is_some() { 50 } else { self.mood.reads };

        if wants.reads && self.chance(reads) {
            self.read(leader)
        } else if !wants.actions.is_empty() && self.chance(self.mood.operations) {
            self.operate(leader)
        } else if self.chance(self.mood.disorder) {
            self.take_random_steps()
        } else if self.chance(if has_crashed { self.mood.crashes / 2 } else { self.mood.crashes }) {
            self.crash()
        } else if self.chance(20)
            && let Some((from, to)) = self.late_link()
        {
            self.release(from, to)
        } else if let Some(leader) =
            leader.filter(|_| may_come_back && self.chance(self.mood.comebacks / 8))
        {
            self.come_back(leader)
        } else if let Some(leader) = leader.filter(|_| !self.chance(failovers)) {
            self.replicate(leader)
        } else {
            self.fail_over(leader)
        }
    }

    /// A leader takes writes, and reaches some of the others.
    pub(super) fn replicate(&mut self, newest: Node) -> Walking {
        let is_zombie = |walker: &Self, id| id != newest && walker.view(id).leads.is_some();
        let zombie = self.any_broker(is_zombie).filter(|_| self.chance(10));
        let leader = zombie.unwrap_or(newest);

        let mut followers = self.shuffled_others(leader);
        let count = if self.chance(self.mood.isolation) {
            usize::from(self.chance(85))
        } else {
            1 + self.random.below(followers.len())
        };
        followers.truncate(count);

        let mut group = self.group_of(leader);
        for &follower in &followers {
            self.meet(leader, follower)?;
        }
        self.talk(&group)?;
        for _ in 0..self.random.below(self.mood.writes + 1) {
            self.step(Action::Produce { broker: leader })?;
        }
        if self.world.oracle.wants.controller && self.chance(30) {
            for follower in self.world.ids().filter(|id| !followers.contains(id)) {
                self.step(Action::CheckLag { leader, follower })?;
                self.talk(&group)?;
            }
        }

        if self.chance(25) {
            group.extend(followers);
            return self.lead(leader, &group).map_continue(drop);
        }
        for follower in followers {
            let pair = [&group[..], &[follower]].concat();
            if self.lead(leader, &pair)? != Talked::Out {
                break;
            }
        }
        Continue(())
    }

    /// Lets a group talk. If that leaves a follower behind, the leader's timer fires, and then
    /// perhaps the follower's.
    pub(super) fn lead(&mut self, leader: Node, group: &[Node]) -> Walking<Talked> {
        let mut talked = self.talk(group)?;
        let follower = group[group.len() - 1];
        let stirs = [(leader, 100, self.mood.heartbeats), (follower, 30, self.mood.timeouts)];

        for (broker, if_behind, otherwise) in stirs {
            let is_behind = |id: &Node| *id != CONTROLLER && self.is_behind(*id, leader);
            let odds = if group.iter().any(is_behind) { if_behind } else { otherwise };
            if talked == Talked::Out
                && broker != CONTROLLER
                && self.chance(odds)
                && self.stir(broker)?
            {
                talked = self.talk(group)?;
            }
        }
        Continue(talked)
    }

    fn is_behind(&self, follower: Node, leader: Node) -> bool {
        let (own, leaders) = (self.view(follower), self.view(leader));
        own.is_behind(leaders) || own.leads.is_some() && own.leads < leaders.leads
    }

    /// A link with old messages. They matter most to a broker that leads again.
    fn late_link(&mut self) -> Option<(Node, Node)> {
        let state = &self.trail.state;
        let mut links: SmallVec<(Node, Node), 32> = SmallVec::new();
        for held in &self.trail.held {
            if self.world.is_leader(state, held.to) && self.reigns() > held.reigns {
                links.push((held.from, held.to));
            }
        }
        if links.is_empty() && self.random.one_in(3) {
            for from in self.world.ids() {
                let receivers = self.world.ids().filter(|to| state.link(from, *to) != 0);
                links.extend(receivers.map(|to| (from, to)));
            }
        }
        self.random.pick_any(&links)
    }

    pub(super) fn release(&mut self, from: Node, to: Node) -> Walking {
        self.trail.held.retain(|held| (held.from, held.to) != (from, to));
        for _ in 0..self.world.queue(self.trail.state.link(from, to)).len() {
            self.step(Action::Deliver { from, to, place: 0 })?;
            if self.chance(15) {
                break;
            }
        }
        Continue(())
    }

    /// It is often a broker of the last steps that dies, before it could do more.
    fn crash(&mut self) -> Walking {
        let any = self.any_id();
        let mut victim =
            if self.chance(60) { self.random.pick(&self.trail.past.last) } else { any };
        if !self.world.oracle.wants.work.is_empty() && self.chance(60) {
            let is_busy = |walker: &Self, id| !walker.view(id).status.pending.is_empty();
            victim = self.any_broker(is_busy).unwrap_or(victim);
        }
        self.kill(victim)
    }

    pub(super) fn kill(&mut self, victim: Node) -> Walking {
        // A broker that starts has much to do.
        let kinds_of_work = self.world.oracle.wants.work.len();
        if kinds_of_work > 0 && victim != CONTROLLER && self.chance(40) {
            self.mood.slow[usize::from(victim) - 1] = 1 << self.random.below(kinds_of_work);
        }
        self.take_any(|action| {
            matches!(action, Action::Restart { broker, .. } | Action::PowerLoss { broker, .. }
                if broker == victim)
        })
    }

    /// These find what no other round expects.
    fn take_random_steps(&mut self) -> Walking {
        let is_request = |action| {
            matches!(action, Action::Produce { .. } | Action::Read { .. } | Action::Operate { .. })
        };
        for _ in 0..self.random.pick(&[1, 2, 4, 12]) {
            match self.random.below(8) {
                0 => self.take_any(|it| it.is_failure() && !matches!(it, Action::Doom { .. }))?,
                1 => self.take_any(Action::is_timer)?,
                2 => self.take_any(is_request)?,
                _ => self.take_any(|it| !(it.is_failure() || it.is_timer() || is_request(it)))?,
            }
        }
        Continue(())
    }

    pub(super) fn take_any(&mut self, is_wanted: impl Fn(Action) -> bool) -> Walking {
        let mut actions: SmallVec<Action, 32> = SmallVec::new();
        self.world.actions(&self.trail.state, &mut |action| {
            actions.extend(Some(action).filter(|action| is_wanted(*action)));
        });
        match self.random.pick_any(&actions) {
            Some(action) => self.step(action).map_continue(drop),
            None => Continue(()),
        }
    }

    /// A broker, mostly with the controller if there is one.
    pub(super) fn group_of(&mut self, broker: Node) -> Group {
        let mut group = Group::from([broker]);
        if self.world.oracle.wants.controller && !self.chance(15) {
            group.push(CONTROLLER);
        }
        group
    }

    pub(super) fn any_id(&mut self) -> Node {
        1 + self.random.below(self.world.size.brokers.into()) as Node
    }

    pub(super) fn any_broker(&mut self, is_wanted: impl Fn(&Self, Node) -> bool) -> Option<Node> {
        let wanted: Group = self.world.ids().filter(|id| is_wanted(self, *id)).collect();
        self.random.pick_any(&wanted)
    }

    pub(super) fn shuffled_others(&mut self, broker: Node) -> Group {
        let is_other = |id: &Node| (self.shunned | bit(broker)) & bit(*id) == 0;
        let mut others: Group = self.world.ids().filter(is_other).collect();
        for end in (1..others.len()).rev() {
            others.swap(end, self.random.below(end + 1));
        }
        others
    }
}

//! The rounds of a walk. The odds that are not in its mood matter little.

use std::ops::ControlFlow::Continue;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;
use smallvec::SmallVec;

use super::situations::lacks;
use super::talk::{Group, Talked};
use super::{Walker, Walking};

/// How often a candidate stands in one round. It may first have to catch up with the epoch.
const CANDIDACIES: usize = 3;

/// How a candidate has fared with one voter at a time, in place of an earlier leader.
#[derive(Default)]
pub struct Campaigns {
    tried: usize,
    won: usize,
}

impl Walker<'_> {
    pub(super) fn round(&mut self) -> Walking {
        let state = &self.trail.state;
        let appointed = self.world.oracle.wants.controller.then_some(state.image.leader);
        let leader = appointed.or_else(|| self.world.leader(state));

        // What a broker has lost or forgotten shows in the next election.
        let has_crashed = matches!(
            self.trail.path.last(),
            Some(Action::Restart { .. } | Action::PowerLoss { .. })
        );
        let failovers = if has_crashed || self.is_at_stake() { 80 } else { 40 };

        if self.chance(self.mood.disorder) {
            self.take_random_steps()
        } else if self.chance(if has_crashed { self.mood.crashes / 2 } else { self.mood.crashes }) {
            self.crash()
        } else if self.chance(20)
            && let Some((from, to)) = self.late_link()
        {
            self.release(from, to)
        } else if let Some(leader) = leader.filter(|_| !self.chance(failovers)) {
            self.replicate(leader)
        } else {
            self.fail_over(leader)
        }
    }

    /// A leader takes writes, and reaches some of the others.
    fn replicate(&mut self, newest: Node) -> Walking {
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
    fn lead(&mut self, leader: Node, group: &[Node]) -> Walking<Talked> {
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
        own.shared(leaders.entries()) < leaders.log.len()
            || own.leads.is_some() && own.leads < leaders.leads
    }

    /// Another broker takes over, and few of the others hear of it.
    fn fail_over(&mut self, leader: Option<Node>) -> Walking {
        let Some(candidate) = self.candidate(leader) else { return Continue(()) };
        if self.world.oracle.wants.controller {
            self.take_any(|action| match action {
                Action::Elect { leader, .. } => leader == candidate,
                Action::Restart { elects, .. } | Action::PowerLoss { elects, .. } => {
                    elects == Some(candidate)
                }
                _ => false,
            })?;
            let group = self.group_of(candidate);
            return self.talk(&group).map_continue(drop);
        }

        // A zombie stands only once it has heard that it is deposed.
        if let Some(leader) = leader.filter(|_| self.view(candidate).leads.is_some()) {
            self.meet(leader, candidate)?;
            self.lead(leader, &[leader, candidate])?;
        }

        // In some designs the voters must time out too, or hear from each other.
        let Campaigns { tried, won } = self.campaigns;
        let is_joint = self.chance(if 4 * won < tried { 70 } else { 8 });
        let reigns = self.reigns();
        self.campaign(candidate, is_joint)?;
        if !is_joint && reigns > 0 {
            self.campaigns = Campaigns { tried: tried + 1, won: won + self.reigns() - reigns };
        }
        Continue(())
    }

    fn candidate(&mut self, leader: Option<Node>) -> Option<Node> {
        let state = self.trail.state;
        let may_lead = |walker: &Self, id| {
            Some(id) != leader && (!walker.world.oracle.wants.controller || state.image.has(id))
        };
        let has_led = |walker: &Self, id| {
            walker.world.history(&state).reigns.iter().any(|(_, former)| *former == id)
        };

        let favourite = if self.is_at_stake() && self.chance(80) {
            self.any_broker(|walker, id| may_lead(walker, id) && lacks(&walker.world, &state, id))
        } else if self.chance(self.mood.comebacks) {
            self.any_broker(|walker, id| may_lead(walker, id) && has_led(walker, id))
        } else {
            None
        };
        favourite.or_else(|| self.any_broker(may_lead)).or(leader)
    }

    /// A candidate asks one voter after another, until somebody leads.
    fn campaign(&mut self, candidate: Node, is_joint: bool) -> Walking {
        for _ in 0..CANDIDACIES {
            let mut voters = self.shuffled_others(candidate);
            if self.chance(70) {
                // A voter that knows more than the candidate would mostly refuse.
                let own = self.view(candidate);
                voters.sort_by_key(|id| {
                    let view = self.view(*id);
                    (own.shared(view.entries()) < view.log.len(), view.leads.is_some())
                });
            }
            for &voter in &voters {
                self.meet(candidate, voter)?;
            }
            if !self.stir(candidate)? {
                break;
            }

            let mut group = Group::from([candidate]);
            for voter in voters {
                if !is_joint {
                    group.truncate(1);
                } else if self.chance(50) {
                    self.stir(voter)?;
                }
                group.push(voter);

                match self.talk(&group)? {
                    Talked::Elected => return Continue(()),
                    Talked::BrokenOff if self.chance(30) => return Continue(()),
                    _ => {}
                }
            }
        }
        Continue(())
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

    fn release(&mut self, from: Node, to: Node) -> Walking {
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
        let any = 1 + self.random.below(self.world.size.brokers.into()) as Node;
        let victim = if self.chance(60) { self.random.pick(&self.trail.past.last) } else { any };
        self.take_any(|action| {
            matches!(action, Action::Restart { broker, .. } | Action::PowerLoss { broker, .. }
                if broker == victim)
        })
    }

    /// These find what no other round expects.
    fn take_random_steps(&mut self) -> Walking {
        for _ in 0..self.random.pick(&[1, 2, 4, 12]) {
            match self.random.below(8) {
                0 => self.take_any(Action::is_failure)?,
                1 => self.take_any(|action| matches!(action, Action::Timer { .. }))?,
                2 => self.take_any(|action| matches!(action, Action::Produce { .. }))?,
                _ => self.take_any(|action| {
                    !action.is_failure()
                        && !matches!(action, Action::Timer { .. } | Action::Produce { .. })
                })?,
            }
        }
        Continue(())
    }

    fn take_any(&mut self, is_wanted: impl Fn(Action) -> bool) -> Walking {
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
    fn group_of(&mut self, broker: Node) -> Group {
        let mut group = Group::from([broker]);
        if self.world.oracle.wants.controller && !self.chance(15) {
            group.push(CONTROLLER);
        }
        group
    }

    fn any_broker(&mut self, is_wanted: impl Fn(&Self, Node) -> bool) -> Option<Node> {
        let wanted: Group = self.world.ids().filter(|id| is_wanted(self, *id)).collect();
        self.random.pick_any(&wanted)
    }

    fn shuffled_others(&mut self, broker: Node) -> Group {
        let mut others: Group = self.world.ids().filter(|id| *id != broker).collect();
        for end in (1..others.len()).rev() {
            others.swap(end, self.random.below(end + 1));
        }
        others
    }
}

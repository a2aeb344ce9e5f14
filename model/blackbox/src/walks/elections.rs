//! The rounds in which another broker takes over.

use std::ops::ControlFlow::Continue;

use klog_trace::action::Node;
use klog_trace::searched::Action;

use super::talk::{Group, Talked};
use super::{Walker, Walking};
use crate::world::bit;

/// How often a candidate stands in one round. It may first have to catch up with the epoch.
const CANDIDACIES: usize = 3;

/// How many batches a leader sends to bring one follower up to date.
const BATCHES: usize = 5;

/// What the voters do before they are asked. Designs differ, so a walker learns what wins.
#[derive(Clone, Copy, PartialEq)]
enum Style {
    /// Nothing.
    Plain,
    /// Some time out, and they hear from each other.
    Joint,
    /// Their timers fire until just before that shows, which may end a lease.
    Aged,
    /// They time out, and the candidate does not hear of it.
    TimedOut,
}

const STYLES: [Style; 4] = [Style::Plain, Style::Joint, Style::Aged, Style::TimedOut];

/// For each style, how often it was tried in place of an earlier leader, and how often it won.
#[derive(Default)]
pub struct Campaigns([(usize, usize); STYLES.len()]);

impl Campaigns {
    /// The plain style leaves the least behind, so another must be much better.
    fn best(&self) -> Style {
        let worth = |style: &Style| {
            let (tried, won) = self.0[*style as usize];
            (if *style == Style::Plain { 180 } else { 100 }) * (won + 2) / (tried + 4)
        };
        STYLES.into_iter().max_by_key(worth).unwrap_or(Style::Plain)
    }
}

impl Walker<'_> {
    /// Another broker takes over, and few of the others hear of it.
    pub(super) fn fail_over(&mut self, leader: Option<Node>) -> Walking {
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

        self.elect(candidate)
    }

    /// A leader's last writes reach one follower, whose reply is often held. The others replace
    /// those writes, and elect that leader again. What it believes of that follower is then wrong.
    pub(super) fn come_back(&mut self, old: Node) -> Walking {
        let follower = self.shuffled_others(old)[0];
        self.lead(old, &[old, follower])?;
        for _ in 0..=self.random.below(3) {
            self.step(Action::Produce { broker: old })?;
        }
        for _ in 0..BATCHES {
            if !self.view(follower).is_behind(self.view(old)) {
                break;
            }
            self.release(follower, old)?;
            self.talk(&[old])?;
            if self.trail.state.link(old, follower) == 0 {
                self.stir(old)?;
            }
            self.release(old, follower)?;
            self.talk(&[follower])?;
        }
        if self.chance(75) {
            self.hold(follower, old, 0);
        } else {
            self.release(follower, old)?;
        }

        self.shunned = bit(old) | bit(follower);
        self.fail_over(Some(old))?;
        self.shunned = bit(follower);
        if let Some(new) = self.world.leader(&self.trail.state).filter(|new| *new != old) {
            if !self.view(old).is_behind(self.view(new)) || self.chance(20) {
                self.step(Action::Produce { broker: new })?;
            }
            self.lead(new, &[new, old])?;
            self.elect(old)?;
        }
        if self.world.is_leader(&self.trail.state, old) && self.chance(70) {
            self.release(follower, old)?;
            self.replicate(old)?;
        }
        self.shunned = 0;
        Continue(())
    }

    pub(super) fn elect(&mut self, candidate: Node) -> Walking {
        let best = self.campaigns.best();
        let is_simple = best == Style::Plain && self.world.ticks == 1;
        let style = if self.chance(if is_simple { 10 } else { 25 }) {
            self.random.pick(&STYLES)
        } else {
            best
        };
        let reigns = self.reigns();
        self.campaign(candidate, style)?;
        if reigns > 0 {
            let (tried, won) = self.campaigns.0[style as usize];
            self.campaigns.0[style as usize] = (tried + 1, won + self.reigns() - reigns);
        }
        Continue(())
    }

    fn candidate(&mut self, leader: Option<Node>) -> Option<Node> {
        let state = self.trail.state;
        let may_lead = |walker: &Self, id| {
            let has_controller = walker.world.oracle.wants.controller;
            let voters =
                if has_controller { state.image.isr } else { walker.world.voters(&state, id) };
            Some(id) != leader && voters & !walker.shunned & bit(id) != 0
        };
        let has_led = |walker: &Self, id| {
            walker.world.history(&state).reigns.iter().any(|(_, former)| *former == id)
        };

        let favourite = if self.is_at_stake() && self.chance(80) {
            self.any_broker(|walker, id| may_lead(walker, id) && walker.lacks(id))
        } else if !self.world.oracle.wants.actions.is_empty()
            && let Some(dissenter) =
                self.any_broker(|it, id| may_lead(it, id) && it.dissents(id, leader))
            && self.chance(50)
        {
            Some(dissenter)
        } else if self.chance(self.mood.comebacks) {
            self.any_broker(|walker, id| may_lead(walker, id) && has_led(walker, id))
        } else {
            None
        };
        favourite.or_else(|| self.any_broker(may_lead)).or(leader)
    }

    /// Whether a broker knows other voters than the leader does.
    pub(super) fn dissents(&self, id: Node, leader: Option<Node>) -> bool {
        leader.is_some_and(|leader| self.view(leader).status.voters != self.view(id).status.voters)
    }

    /// A candidate asks one voter after another, until somebody leads.
    fn campaign(&mut self, candidate: Node, style: Style) -> Walking {
        for _ in 0..CANDIDACIES {
            let mut voters = self.shuffled_others(candidate);
            if self.chance(70) {
                // A voter that knows more than the candidate would mostly refuse.
                let own = self.view(candidate);
                voters.sort_by_key(|id| {
                    let view = self.view(*id);
                    let counts = self.world.voters(&self.trail.state, candidate) & bit(*id) != 0;
                    (!counts, own.is_behind(view), view.leads.is_some())
                });
            }
            let needed = self.world.voters(&self.trail.state, candidate).count_ones() as usize / 2;
            for (place, &voter) in voters.iter().enumerate() {
                let is_held = self.holds_between(candidate, voter);
                if style == Style::TimedOut && place < needed && !is_held && self.stir(voter)? {
                    self.reconnect(candidate, voter)?;
                }
                self.meet(candidate, voter)?;
            }
            if !self.stir(candidate)? {
                break;
            }

            let mut group = Group::from([candidate]);
            for voter in voters {
                if style == Style::Aged {
                    self.age(voter)?;
                }
                if style != Style::Joint {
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
}

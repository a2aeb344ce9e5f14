//! Describes a state coarsely, without ids and epochs. This only guides the walks, so leaving
//! something out costs time, and never makes a verdict wrong.

use std::sync::Arc;

use klog_trace::action::Node;
use klog_trace::searched::{Action, MOST_BROKERS, Status, View};
use levelwise::fingerprint::{mix, of_value};
use serde_json::Value;
use smallvec::SmallVec;

use super::Trail;
use crate::world::{State, World, bit};

/// What the brokers have been through.
#[derive(Clone, Copy, Default)]
pub struct Past {
    /// The last two brokers that have taken a step.
    pub last: [Node; 2],
    /// The end of each broker's longest log.
    longest: [u64; MOST_BROKERS],
    has_truncated: [bool; MOST_BROKERS],
    /// If it has restarted since the newest reign began: whether it had just taken a step.
    restart: [Option<bool>; MOST_BROKERS],
}

impl Past {
    /// Returns whether a broker or the controller may show a change.
    pub fn note(
        &mut self,
        world: &World<'_>,
        action: Action,
        before: &State,
        after: &State,
    ) -> bool {
        let Some(id) = action.broker() else { return true };
        let [old, new] = [before, after].map(|state| &world.broker(state, id).view);
        let was_busy = self.last.contains(&id);
        if self.last[0] != id {
            self.last = [id, self.last[0]];
        }
        let index = usize::from(id) - 1;
        let is_crash = matches!(action, Action::Restart { .. } | Action::PowerLoss { .. });
        if is_crash || before.doom != after.doom {
            self.restart[index] = Some(was_busy);
        } else if Arc::ptr_eq(old, new) {
            return false;
        } else if new.leads > old.leads {
            self.restart = [None; _];
        }
        self.longest[index] = self.longest[index].max(new.end());
        self.has_truncated[index] |= new.is_behind(old);
        true
    }
}

/// Whether a broker that lacks a committed entry could be elected.
pub fn is_at_stake(world: &World<'_>, state: &State) -> bool {
    let lacks = |id: &Node| world.history(state).is_ahead_of(world.view(state, *id));
    let lacking: u8 = world.ids().filter(lacks).map(bit).sum();
    if world.oracle.wants.controller {
        return lacking & state.image.isr != 0;
    }
    world.ids().any(|id| {
        let voters = world.voters(state, id);
        lacking & voters & bit(id) != 0
            && 2 * (lacking & voters).count_ones() >= voters.count_ones()
    })
}

/// Each broker has a few situations, each of a few traits. Larger ones, or one for the whole
/// cluster, would spread the walks too thinly.
pub fn situations(world: &World<'_>, trail: &Trail) -> SmallVec<u64, 16> {
    let Trail { state, held, past, .. } = trail;
    let history = world.history(state);
    let mut situations = SmallVec::new();

    for (index, id) in world.ids().enumerate() {
        let view = world.view(state, id);
        let reigns = history.reigns.iter().filter(|(_, leader)| *leader == id);
        let standing = hash(&[
            usize::from(state.image.leader == id),
            usize::from(state.image.has(id)),
            usize::from(view.leads.is_some()) + usize::from(world.is_leader(state, id)),
            reigns.count().min(2),
            usize::from(history.end == 0),
            usize::from(history.is_ahead_of(view)),
            usize::from(past.has_truncated[index]),
            usize::from(past.longest[index] > view.end()),
        ]);
        let mut add = |traits: &[usize]| situations.push(mix(standing) ^ hash(traits));

        let others = || world.ids().map(|other| world.view(state, other));
        let conflicts = |other: &&View| view.shared(other) < view.end().min(other.end());
        add(&[
            others().filter(conflicts).count(),
            others().filter(|other| other.end() > view.end()).count(),
            usize::from(view.committed() < view.end()),
        ]);

        for late in held.iter().filter(|held| held.to == id) {
            let age = history.reigns.len() - late.reigns;
            let lead = past.longest[usize::from(late.from) - 1].saturating_sub(view.end());
            add(&[age.min(2) + 4 * usize::from(late.read > 0), lead.min(2) as usize]);
        }
        if let Some(was_busy) = past.restart[index] {
            add(&[was_busy.into()]);
        }
        if view.status != Status::default() {
            situations.extend(of_status(world, state, id).map(|traits| mix(standing) ^ traits));
        }
    }
    situations
}

/// A number among the user's facts is known only by how many brokers have a higher one.
fn of_status(world: &World<'_>, state: &State, id: Node) -> impl Iterator<Item = u64> {
    let view = world.view(state, id);
    let Status { log_start, voters, outgoing, learners, pending, facts, .. } = &view.status;
    let count = |is_such: &dyn Fn(&View) -> bool| {
        world.ids().filter(|other| is_such(world.view(state, *other))).count().min(2)
    };

    let mut situations: SmallVec<u64, 8> = SmallVec::new();
    if *log_start > 0 {
        let needy = count(&|other| other.end() < *log_start);
        let earlier = count(&|other| other.status.log_start < *log_start);
        situations.push(of_value(&(needy, earlier, view.end() > *log_start), 1));
    }
    if let Some(own) = voters {
        let disagreeing = count(&|other| other.status.voters != *voters);
        let kinds = (own.len(), own.contains(&id), outgoing.is_empty(), learners.is_empty());
        situations.push(of_value(&(kinds, disagreeing), 2));
    }
    if !pending.is_empty() {
        situations.push(of_value(&(pending, view.committed() < view.end()), 3));
    }
    for (name, value) in facts {
        let above =
            |own| count(&|it| it.status.facts.get(name).and_then(Value::as_i64) > Some(own));
        let rank = value.as_i64().map(above);
        situations.push(of_value(&(name, rank, rank.is_none().then_some(value)), 4));
    }
    situations.into_iter()
}

/// Each trait is below 8.
fn hash(traits: &[usize]) -> u64 {
    mix(traits.iter().fold(1, |hash, value| hash << 3 | *value as u64))
}

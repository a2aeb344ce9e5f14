//! Describes a state coarsely, without ids and epochs. This only guides the walks, so leaving
//! something out costs time, and never makes a verdict wrong.

use std::sync::Arc;

use klog_trace::action::Node;
use klog_trace::searched::{Action, MOST_BROKERS, View};
use levelwise::fingerprint::mix;
use smallvec::SmallVec;

use super::Trail;
use crate::world::{State, World};

/// What the brokers have been through.
#[derive(Clone, Copy, Default)]
pub struct Past {
    /// The last two brokers that have taken a step.
    pub last: [Node; 2],
    /// The length of each broker's longest log.
    longest: [usize; MOST_BROKERS],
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
        if matches!(action, Action::Restart { .. } | Action::PowerLoss { .. }) {
            self.restart[index] = Some(was_busy);
        } else if Arc::ptr_eq(old, new) {
            return false;
        } else if new.leads > old.leads {
            self.restart = [None; _];
        }
        self.longest[index] = self.longest[index].max(new.log.len());
        self.has_truncated[index] |= new.shared(old.entries()) < old.log.len();
        true
    }
}

/// Whether a broker lacks a committed entry.
pub fn lacks(world: &World<'_>, state: &State, id: Node) -> bool {
    let (history, view) = (world.history(state), world.view(state, id));
    view.shared(history.committed.iter().copied()) < history.committed.len()
        || history.acks.iter().any(|ack| !view.has(*ack))
}

/// Whether a broker that lacks a committed entry could be elected.
pub fn is_at_stake(world: &World<'_>, state: &State) -> bool {
    let mut lacking = world.ids().filter(|id| lacks(world, state, *id));
    if world.oracle.wants.controller {
        lacking.any(|id| state.image.has(id))
    } else {
        2 * lacking.count() >= world.size.brokers.into()
    }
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
            usize::from(history.committed.is_empty()),
            usize::from(lacks(world, state, id)),
            usize::from(past.has_truncated[index]),
            usize::from(past.longest[index] > view.log.len()),
        ]);
        let mut add = |traits: &[usize]| situations.push(mix(standing) ^ hash(traits));

        let others = || world.ids().map(|other| world.view(state, other));
        let conflicts =
            |other: &&View| view.shared(other.entries()) < view.log.len().min(other.log.len());
        add(&[
            others().filter(conflicts).count(),
            others().filter(|other| other.log.len() > view.log.len()).count(),
            usize::from(view.committed() < view.log.len()),
        ]);

        for late in held.iter().filter(|held| held.to == id) {
            let age = history.reigns.len() - late.reigns;
            let lead = past.longest[usize::from(late.from) - 1].saturating_sub(view.log.len());
            add(&[age.min(2), lead.min(2)]);
        }
        if let Some(was_busy) = past.restart[index] {
            add(&[was_busy.into()]);
        }
    }
    situations
}

/// Each trait is below 8.
fn hash(traits: &[usize]) -> u64 {
    mix(traits.iter().fold(1, |hash, value| hash << 3 | *value as u64))
}

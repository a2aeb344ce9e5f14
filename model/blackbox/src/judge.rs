//! Says whether a state, or a step, is wrong.

mod invariants;

use klog_lang::Invariant;
use klog_trace::action::Node;
use klog_trace::searched::{Ack, Finding, MOST_BROKERS};
use levelwise::fingerprint::of_value;
use rustc_hash::FxHashMap;

use crate::world::{State, World};
pub use invariants::require_shown;
use invariants::{as_the_model_shows_it, misfit};

pub struct Judge<'a> {
    invariants: &'a [Invariant],
    /// The first invariant that fails, by a hash of all that it could read.
    violated: FxHashMap<(u64, u64), Option<&'a Invariant>>,
    /// The hash of each view, by the number of its broker's state.
    views: FxHashMap<u32, u64>,
}

impl<'a> Judge<'a> {
    pub fn new(invariants: &'a [Invariant]) -> Self {
        Self { invariants, violated: FxHashMap::default(), views: FxHashMap::default() }
    }

    /// Whether some invariant is about steps, and not about states alone.
    pub fn reads_steps(invariants: &[Invariant]) -> bool {
        invariants.iter().any(Invariant::reads_previous)
    }

    /// Judges a state, and the step to it. Without a state before it, that step changes nothing.
    pub fn finding(
        &mut self,
        world: &World<'_>,
        before: Option<&State>,
        state: &State,
    ) -> Option<Finding> {
        built_in_finding(world, state).or_else(|| self.violation(world, before, state))
    }

    fn violation(
        &mut self,
        world: &World<'_>,
        before: Option<&State>,
        state: &State,
    ) -> Option<Finding> {
        if self.invariants.is_empty() {
            return None;
        }
        if before.is_some()
            && let Some(finding) = self.violation(world, None, state)
        {
            return Some(finding);
        }
        let key = (before.map_or(0, |before| self.hash(world, before)), self.hash(world, state));

        let violated = self.violated.entry(key).or_insert_with(|| {
            if let Some(problem) = self.invariants.iter().find_map(|it| misfit(it, world, state)) {
                world.oracle.fail(&problem);
                return None;
            }
            let before = before.map(|before| as_the_model_shows_it(world, before));
            let now = as_the_model_shows_it(world, state);
            self.invariants.iter().find(|invariant| !invariant.holds(before.as_ref(), &now))
        });
        violated.map(|invariant| Finding::Invariant {
            name: invariant.name().to_owned(),
            expression: invariant.to_string(),
        })
    }

    fn hash(&mut self, world: &World<'_>, state: &State) -> u64 {
        let mut views = [0; MOST_BROKERS];
        for (id, (hash, number)) in world.ids().zip(views.iter_mut().zip(state.brokers)) {
            let view = &world.broker(state, id).view;
            *hash = *self.views.entry(number).or_insert_with(|| of_value(view, 0));
        }
        of_value(&(views, state.image, state.history), 0)
    }
}

pub fn built_in_finding(world: &World<'_>, state: &State) -> Option<Finding> {
    let history = world.history(state);
    let of_each = |check: fn(&World<'_>, &State, Node) -> Option<Finding>| {
        world.ids().find_map(|id| check(world, state, id))
    };
    of_each(own_finding)
        .or_else(|| of_each(loss))
        .or_else(|| history.finding.clone())
        .or_else(|| of_each(lost_commit))
}

fn own_finding(world: &World<'_>, state: &State, id: Node) -> Option<Finding> {
    let broker = world.broker(state, id);
    let record = broker.last_record;
    match &broker.finding {
        Some(finding) => Some(Finding::clone(finding)),
        None => (record > state.records).then_some(Finding::Invention { broker: id, record }),
    }
}

fn loss(world: &World<'_>, state: &State, leader: Node) -> Option<Finding> {
    if !world.is_leader(state, leader) {
        return None;
    }
    let view = world.view(state, leader);
    let &Ack { record, offset } = world.history(state).acks.iter().find(|ack| !view.has(**ack))?;
    Some(Finding::Loss { leader, record, offset })
}

/// It is a divergence if another broker still shows the committed entry.
fn lost_commit(world: &World<'_>, state: &State, broker: Node) -> Option<Finding> {
    let (history, view) = (world.history(state), world.view(state, broker));
    let owed = if world.is_leader(state, broker) { history.owed } else { 0 };
    let offset = history.first_gap(view, view.committed().max(owed))?;

    let shows_it = |other: &Node| {
        let other = world.view(state, *other);
        offset < view.committed().min(other.committed())
            && other.entry(offset).is_some_and(|entry| history.committed.contains(&(offset, entry)))
    };
    Some(match world.ids().find(shows_it) {
        Some(other) => {
            Finding::Divergence { one: broker.min(other), other: broker.max(other), offset }
        }
        None => Finding::LostCommit { broker, offset },
    })
}

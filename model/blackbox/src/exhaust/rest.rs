//! Finds the states from which an exhaustive search must try to recover.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;

use crate::oracle::Halted;
use crate::world::{Refusal, State, World};

/// The longest cycle of deliveries that [`is_at_rest`] follows to its end.
const CYCLE: usize = 64;

/// Whether a state is at the end of what happens by itself: either nothing is left to deliver, or
/// the deliveries go round in a cycle, on which this state has the fewest messages.
///
/// Deliveries lead from every state to one at rest. If the first is stalled, so is the second. So a
/// search that visits every state needs to make attempts only from those at rest.
pub fn is_at_rest(world: &mut World<'_>, state: &State) -> Result<bool, Halted> {
    if state.proposals != 0
        || state.doom.is_some()
        || world.ids().any(|id| state.link(CONTROLLER, id) != 0)
    {
        return Ok(false);
    }
    world.aside(|world| ends_or_cycles(world, state))
}

fn ends_or_cycles(world: &mut World<'_>, state: &State) -> Result<bool, Halted> {
    let mut later = *state;
    let mut seen = later;
    let mut growth = 0;
    for steps in 1..=CYCLE {
        let (delivery, from, to) = match first_delivery(world, &later) {
            None => return Ok(steps == 1),
            Some(delivery @ Action::Deliver { from, to, .. }) => (delivery, from, to),
            Some(work @ Action::Work { broker, .. }) => (work, broker, broker),
            Some(_) => return Ok(false),
        };

        growth -= sent_by(world, &later, to) + isize::from(from != to);
        match world.take(&mut later, delivery) {
            Err(Refusal::Halted) => return Err(Halted),
            Err(Refusal::Overflow) => return Ok(true),
            Ok(()) => growth += sent_by(world, &later, to),
        }

        if later == *state {
            return Ok(true);
        }
        // Brent's method detects a cycle that this state only leads into.
        if growth < 0 || later == seen {
            return Ok(false);
        }
        if steps.is_power_of_two() {
            seen = later;
        }
    }
    Ok(true)
}

/// Pending work counts as a delivery from a broker to itself.
fn first_delivery(world: &World<'_>, state: &State) -> Option<Action> {
    let mut links = world.ids().flat_map(|to| world.ids().map(move |from| (from, to)));
    let mut first = None;
    let each = &mut |action| _ = first.get_or_insert(action);
    match links.find(|&(from, to)| state.link(from, to) != 0) {
        Some((from, to)) => world.arrivals(state, from, to, each),
        None => world.ids().for_each(|broker| world.chores(state, broker, each)),
    }
    first
}

/// How many messages of this broker are in flight.
fn sent_by(world: &World<'_>, state: &State, from: Node) -> isize {
    world.ids().map(|to| world.queue(state.link(from, to)).len() as isize).sum()
}

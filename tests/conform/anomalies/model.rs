//! What clients see of the model.

use std::convert::Infallible;

use klog_model::row::{Row as _, Whole};
use klog_model::system::{Outcome, System};
use klog_trace::action::Node;
use klog_trace::{Action, World};

use super::consumers::{Answer, Clients, Step};
use super::history::History;

/// What a leader of the model says to a consumer.
fn poll(world: &impl World, broker: Node, from: u8) -> Answer {
    let view = world.broker(broker);
    let end = view.log.len() as u8;
    if !(view.log_start..=end).contains(&from) {
        return Answer::OutOfRange(view.log_start);
    }
    let readable = from..world.readable(broker).min(end).max(from);
    Answer::Records(readable.map(|at| (at, view.log[usize::from(at)].value)).collect())
}

/// Lets the clients take part in a step of the model.
pub fn look(clients: &mut Clients, system: &System, action: Action, outcome: &Outcome<'_>) {
    let world = system.view(&outcome.row);
    let produced = outcome.row.client().produced;
    let step = Step { action, answers: &outcome.answers, produced };
    let looked = clients.look(step, &world, |at, from| Ok::<_, Infallible>(poll(&world, at, from)));
    let Ok(()) = looked;
}

/// What clients see of a behaviour of the model. An error names the step that is not possible.
pub fn history(system: &System, actions: &[Action]) -> Result<History, String> {
    let mut clients = Clients::default();
    let (mut row, mut enabled): (Whole<'_>, _) = (system.initial(), Vec::new());
    for (number, action) in (1..).zip(actions) {
        enabled.clear();
        system.enabled(&row, &mut enabled);
        if !enabled.contains(action) {
            return Err(format!("step {number}: the model cannot take it ({action})"));
        }
        let outcome = system.step(&row, *action);
        look(&mut clients, system, *action, &outcome);
        row = outcome.row;
    }
    Ok(clients.history)
}

//! Takes the steps of a typed line.
//!
//! No model says what should follow them. So a line stays on course only while each step fits a
//! broker, and the cluster shows that it has noticed each failure.
//!
//! A *line* is the text of `--steps`. Its steps name brokers by role, such as `leader`, and one
//! step can stand for operations on several brokers. After a *hurried* step, written with `!`, the
//! next comes at once. A broker is *away* while it is paused, cut off or down.

use std::thread::sleep;

use klog_drill::drill::BROKERS;
use klog_drill::line::{Act, Line, Step, Verb};
use klog_drill::operation::{Operation, remedies};
use klog_drill::roles::{Role, Roles};
use klog_trace::action::Node;

use super::course::ISR_PATIENCE;
use super::driver::Obstacle;
use super::operator::Operator;

/// Returns the order in which the brokers are to return. Those that left first know least, so they
/// get the first chance to lead.
pub fn follow(operator: &mut Operator<'_>, line: &Line) -> Result<Vec<Node>, Obstacle> {
    for (index, step) in line.steps.iter().enumerate() {
        take(operator, *step, line.steps.get(index + 1).copied())?;
    }
    // `remedies` are the operations that would undo the lasting failures, the oldest first.
    Ok(remedies(&operator.roles.done).into_iter().filter_map(Operation::broker).collect())
}

fn take(operator: &mut Operator<'_>, step: Step, next: Option<Step>) -> Result<(), Obstacle> {
    if let Act::Sleep(time) = step.act {
        operator.tell(&step.to_string());
        operator.record.steps.steps.push(step);
        sleep(time);
        operator.look()?;
        // A leader that was elected during the sleep takes over the role `leader`.
        operator.accept_successor();
        return Ok(());
    }

    if lacks_leader(operator, step.act) {
        operator.await_leader()?;
    }
    // Turn the role into brokers. There is no operation if the step makes sense for none of them,
    // as with `resume follower` while none is paused.
    let mut operations = operator.roles.operations(step.act);
    if operations.is_empty() {
        operator.leave_course(format!("the step `{step}` fits no broker"));
        operations = on_last_broker(&operator.roles, step.act);
    }
    let Some((&last, earlier)) = operations.split_last() else { return Ok(()) };

    // The operations of one step happen together, so only the last is followed by a wait.
    for operation in earlier {
        let is_hurried = true;
        operator.take(*operation, is_hurried)?;
    }
    operator.take(last, step.is_hurried)?;

    // A resume can complete a pending write, and a failure is then to strike right after that.
    let is_failure_next =
        next.is_some_and(|next| next.has(|verb| verb == Verb::Pause || verb.kills()));
    if !step.is_hurried {
        operator.rest(last)?;
    } else if is_failure_next && matches!(last, Operation::Resume(_)) {
        operator.await_acknowledgement()?;
    }

    // A controlled shutdown hands the leadership over if enough brokers are left to elect.
    // `note_idle` takes the line off course, so that a kept record is no evidence.
    if let Operation::Stop(broker) = last
        && !step.is_hurried
        && operator.seen.leader == Some(broker)
        && operator.has_majority()
    {
        operator.note_idle(&format!("the stop had no effect on b{broker}: it still leads"));
    }
    check_effect(operator, last)
}

/// A system that needs a majority does not elect its last broker. Off course, that broker still
/// takes the leader's part, as it does in a stored drill.
fn on_last_broker(roles: &Roles, act: Act) -> Vec<Operation> {
    let present = (1..=BROKERS).filter(|broker| !roles.is_away(*broker)).count();
    match act {
        Act::On { verb, role: Role::Leader, peer } if present == 1 && !verb.is_return() => {
            let mut operations = roles.operations(Act::On { verb, role: Role::Followers, peer });
            operations.retain(|operation| is_for_present(roles, *operation));
            operations
        }
        _ => Vec::new(),
    }
}

/// Whether the step is for a leader that has yet to be elected.
fn lacks_leader(operator: &Operator<'_>, act: Act) -> bool {
    let roles = &operator.roles;
    match act {
        Act::Write | Act::Read => operator.addressee().is_none(),
        Act::On { role: Role::Leader, .. } => {
            let operations = roles.operations(act);
            let is_guess = operator.seen.leader.is_none()
                && operations.iter().any(|operation| is_for_present(roles, *operation));
            operations.is_empty() || is_guess
        }
        Act::On { .. } | Act::Wait | Act::Sleep(_) => false,
    }
}

fn is_for_present(roles: &Roles, operation: Operation) -> bool {
    operation.broker().is_some_and(|broker| !roles.is_away(broker))
}

/// A driver may not know that its signal or its cut has done nothing, but the cluster shows it.
pub fn check_effect(operator: &mut Operator<'_>, last: Operation) -> Result<(), Obstacle> {
    match last {
        Operation::Wait => {
            let patience = operator.pace * ISR_PATIENCE;
            if !operator.until(patience, |now| unnoticed(now).is_none())?
                && let Some(why) = unnoticed(operator)
            {
                operator.note_idle(&why);
            }
        }
        Operation::DropTail(broker) if operator.writes == 1 => {
            let why = "nothing was written since r1, which is flushed; put a write before it";
            operator.note_idle(&format!("the drop-tail had no effect on b{broker}: {why}"));
        }
        _ => {}
    }
    Ok(())
}

/// Says which failure the cluster has not reacted to, although the sessions have expired.
fn unnoticed(operator: &Operator<'_>) -> Option<String> {
    let roles = &operator.roles;
    let mut silent = (1..=BROKERS).filter(|broker| !roles.is_heard(*broker));
    let could_elect = operator.has_majority();

    silent.find_map(|broker| {
        let sign = if could_elect && operator.seen.leader == Some(broker) {
            "it still leads"
        } else if operator.is_led() && operator.seen.isr.contains(&broker) {
            "it is still in the ISR"
        } else if could_elect && operator.isr.is_none() && roles.leader == broker {
            "nobody has replaced it"
        } else {
            return None;
        };

        // Blame the broker's latest failure. Damage to its disk is not what silenced it.
        let on_broker = roles.done.iter().rev().filter(|done| done.broker() == Some(broker));
        let failure =
            on_broker.filter(|done| !done.damages_disk()).find_map(|done| done.failure())?;
        Some(format!("the {failure} had no effect on b{broker}: {sign} after the wait"))
    })
}

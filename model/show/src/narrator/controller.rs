//! What the controller decides in a step, as clauses such as `b2 is elected`.
//!
//! A broker's *standing* is its place in the ISR, in the ELR or in neither.

use klog_trace::action::Node;
use klog_trace::view::Session;
use klog_trace::{Action, World as _};

use super::Change;
use super::event::Event;
use crate::text::{brokers, values};

/// Lists the decisions that the event has not mentioned: the replicas that a reassignment drops,
/// the changes of standing, and the election.
pub fn decisions(change: &Change<'_>, event: &Event) -> Vec<String> {
    let old = &change.before.controller.image;
    let new = &change.after.controller.image;
    let election = election(change);
    let mut clauses = Vec::new();

    let dropped = without(&old.assigned().replicas, &new.assigned().replicas);
    if !dropped.is_empty() {
        let verb = if dropped.len() == 1 { "is" } else { "are" };
        clauses.push(format!("{} {verb} dropped", brokers(&dropped)));
    }

    // Collect the changes of standing that the sentence has not named yet. It has named the dropped
    // replicas, and perhaps who joins or leaves the ISR, as in "the controller adds b2 to the ISR".
    // If there is a new leader, all are left out, because they matter little beside the election.
    let has_new_leader = new.leader.is_some() && new.leader != old.leader;
    let is_mentioned = |broker: &Node| {
        let has_moved = old.isr.contains(broker) != new.isr.contains(broker);
        dropped.contains(broker) || event.mentions_isr && has_moved
    };
    let others = change.after.nodes().filter(|broker| !has_new_leader && !is_mentioned(broker));
    let mut standings: Vec<(Node, String)> =
        others.filter_map(|broker| Some((broker, standing(change, broker)?))).collect();

    // The subject's own standing comes first and without its name, as in "b1 is fenced, and leaves
    // the ISR".
    if let Some(index) = standings.iter().position(|(broker, _)| event.subject == Some(*broker)) {
        let (_, predicate) = standings.remove(index);
        clauses.insert(0, predicate);
    }

    // If the ELR ends up empty and the ISR has not shrunk, one clause stands for several brokers.
    let is_elr_cleared =
        standings.len() > 1 && new.elr.is_empty() && new.isr.len() >= old.isr.len();
    if is_elr_cleared {
        clauses.push("the ELR is cleared".to_owned());
    } else {
        clauses.extend(standings.iter().map(|(broker, how)| format!("b{broker} {how}")));
    }

    // If the election directly follows an event about the same broker, its name is left out, as in
    // "b1 is unfenced, and is elected".
    if let Some(election) = election {
        let without_subject = match event.subject {
            Some(broker) if clauses.is_empty() => election.strip_prefix(&format!("b{broker} ")),
            _ => None,
        };
        clauses.push(without_subject.unwrap_or(&election).to_owned());
    }
    clauses
}

/// Says how a broker's place in the ISR or the ELR changes, or that it surprisingly does not.
fn standing(change: &Change<'_>, broker: Node) -> Option<String> {
    let [old, new] = [change.before, change.after].map(|view| {
        let image = &view.controller.image;
        if image.isr.contains(&broker) {
            Some("ISR")
        } else {
            image.elr.contains(&broker).then_some("ELR")
        }
    });
    let restarts = change.step.action == Action::Restart { broker };
    let [was_active, is_active] =
        [change.before, change.after].map(|view| view.controller.image.is_active(broker));

    Some(match (old, new) {
        (Some(list), None) if restarts => format!("leaves the {list} after its unclean shutdown"),
        (Some(list), None) => format!("leaves the {list}"),
        (None, Some(list)) => format!("joins the {list}"),
        (Some(old), Some(new)) if old != new => format!("moves to the {new}"),

        // The broker's place is unchanged. That is a surprise if it returns without some committed
        // records, which `lacks` lists, or if it stays in the ISR when it is fenced or begins to
        // shut down.
        (_, Some(list)) if restarts && !change.lacks(broker).is_empty() => {
            format!("stays in the {list} without {}", values(&change.lacks(broker)))
        }
        (_, Some("ISR")) if was_active && !is_active => "stays in the ISR".to_owned(),
        _ => return None,
    })
}

/// Says who leads after the step, if the leader or its epoch changes. Where the new leader comes
/// from is left out in the ordinary case: a member of the ISR that has every committed record.
fn election(change: &Change<'_>) -> Option<String> {
    let old = &change.before.controller.image;
    let new = &change.after.controller.image;
    if (old.leader, old.leader_epoch) == (new.leader, new.leader_epoch) {
        return None;
    }

    let Some(leader) = new.leader else {
        return old.leader.map(|_| "nobody leads".to_owned());
    };
    if old.leader == new.leader {
        return Some(format!("b{leader} stays the leader in epoch {}", new.leader_epoch));
    }

    // `lacked` has the committed records that the new leader lacks.
    let lacked = change.lacks(leader);
    let is_by_logs =
        matches!(change.step.action, Action::ElectByLogs | Action::ForceElection { .. });
    let from = match (old.isr.contains(&leader), old.elr.contains(&leader)) {
        (true, _) if lacked.is_empty() => "",
        (true, _) => " from the ISR",
        (_, true) => " from the ELR",
        // The event has said that logs were compared, or that an operator forced the election.
        _ if is_by_logs => "",
        _ if old.last_leader == Some(leader) => " as the last known leader",
        _ => " from outside the ISR",
    };

    // Name only the worst thing that is wrong with the election, if anything is.
    let flaw = if !lacked.is_empty() {
        format!(" without {}", values(&lacked))
    } else if old.leader_epoch == new.leader_epoch {
        " without a new epoch".to_owned()
    } else {
        doubt(change, leader)
    };
    Some(format!("b{leader} is elected{from}{flaw}"))
}

/// Says what an accepted proposal does to the ISR, as a predicate about the controller.
pub fn isr_change(change: &Change<'_>) -> Option<String> {
    let old = &change.before.controller.image;
    let new = &change.after.controller.image;
    let mut parts = Vec::new();

    let mut removed = without(&old.isr, &new.isr);
    // A broker that a reassignment drops gets a clause of its own in `decisions`.
    removed.retain(|broker| new.is_replica(*broker));
    match removed.first() {
        Some(first) if new.elr.contains(first) => {
            parts.push(format!("moves {} from the ISR to the ELR", brokers(&removed)));
        }
        Some(_) => parts.push(format!("removes {} from the ISR", brokers(&removed))),
        None => {}
    }

    match without(&new.isr, &old.isr)[..] {
        [] => {}
        [broker] => parts.push(format!("adds b{broker} to the ISR{}", doubt(change, broker))),
        ref added => parts.push(format!("adds {} to the ISR", brokers(added))),
    }
    (!parts.is_empty()).then(|| parts.join(", and "))
}

/// Says why a broker should not join the ISR or lead, as the end of a clause. Is empty otherwise.
pub fn doubt(change: &Change<'_>, broker: Node) -> String {
    let lacked = change.lacks(broker);
    if !lacked.is_empty() {
        return format!(" although it lacks {}", values(&lacked));
    }

    match change.after.controller.image.registered(broker).state {
        Session::Active => String::new(),
        Session::Fenced => " although it is fenced".to_owned(),
        Session::ShuttingDown => " although it is shutting down".to_owned(),
    }
}

/// The brokers of `all` that are not among `others`.
pub fn without(all: &[Node], others: &[Node]) -> Vec<Node> {
    all.iter().copied().filter(|broker| !others.contains(broker)).collect()
}

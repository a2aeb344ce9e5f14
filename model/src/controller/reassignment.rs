//! How the controller starts, cancels and completes a reassignment (rules J1 to J4, J11, J12).
//!
//! Under klog's rules, a replica is dropped only once the remaining ISR members have flushed their
//! logs (`drops_after_flush`). A cancellation is then a reassignment that removes what was being
//! added.

use klog_trace::action::Node;
use klog_trace::assignment::{Assignment, BrokerSet};
use klog_trace::{ControllerView, Image};

use super::{Election, change_to, minus};
use crate::node::NodeActor;
use crate::rules::ControllerFacts;

/// Lists the targets that the controller accepts and that change something. The empty set stands
/// for a cancellation.
pub fn targets(actor: &NodeActor, image: &Image) -> impl Iterator<Item = BrokerSet> + use<> {
    let assigned = image.assigned();
    let is_being_cancelled = is_cancellation(&assigned) && actor.rules.drops_after_flush();
    let has_original_in_isr = !minus(&image.isr, &assigned.adding).is_empty();
    let may_cancel = assigned.is_changing() && has_original_in_isr && !is_being_cancelled;

    let target = assigned.target();
    let is_new = move |to: &BrokerSet| !to.nodes().eq(target.iter().copied());
    BrokerSet::subsets(image.brokers.len() as Node)
        .filter(is_new)
        .chain(may_cancel.then_some(BrokerSet::EMPTY))
}

/// Starts a reassignment to `replicas`, replacing any that is in progress (rules J1, J2).
pub(super) fn reassign(
    actor: &NodeActor,
    controller: &mut ControllerView,
    mut replicas: Vec<Node>,
) {
    let old = controller.image.assigned();
    let original = minus(&old.replicas, &old.adding);

    // Rule J2: a replica that the running reassignment was adding may already be in the ISR, or
    // lead. So it stays, and is marked as removing. KAFKA-14808 drops it at once.
    let kept = if actor.rules.keeps_adding_replicas() { &old.replicas } else { &original };

    let mut removing = minus(kept, &replicas);
    removing.sort_unstable();
    replicas.extend(&removing);

    // Whatever the partition did not have at first counts as added, even if it is being removed
    // again. A cancellation can then restore the original replicas.
    let mut adding = minus(&replicas, &original);
    adding.sort_unstable();

    let assignment = Assignment { replicas, adding, removing };
    let isr = controller.image.isr.clone();
    change_to(actor, controller, assignment, isr, &[], Election::IfNeeded);
}

/// Cancels the reassignment in progress (rule J4).
pub(super) fn cancel(actor: &NodeActor, controller: &mut ControllerView) {
    let Assignment { replicas, adding, .. } = controller.image.assigned();
    if actor.rules.drops_after_flush() {
        reassign(actor, controller, minus(&replicas, &adding));
    } else {
        end_without(actor, controller, &adding);
    }
}

/// Whether the reassignment only takes back the replicas that it has added.
fn is_cancellation(assignment: &Assignment) -> bool {
    assignment.adding == assignment.removing
}

/// Whether the reassignment that is in progress waits for no replica to join this ISR (rule J3).
fn is_in_sync(
    actor: &NodeActor,
    assignment: &Assignment,
    isr: &[Node],
    facts: ControllerFacts,
) -> bool {
    let Assignment { adding, removing, .. } = assignment;
    if !assignment.is_changing() || minus(isr, removing).is_empty() {
        return false;
    }

    // klog waits for the whole target. Kafka 4.4 waits only for the added replicas, unless the
    // partition shrinks, so the rule gets those two facts as well.
    let missing = minus(&assignment.target(), isr);
    let has_added = !missing.iter().any(|replica| adding.contains(replica));
    let shrinks = adding.len() < removing.len();
    actor.rules.reassignment_completes(missing.is_empty(), has_added, shrinks, facts)
}

/// Whether the change that leads to this ISR completes the reassignment, with no wait for a flush.
pub(super) fn completes_at_once(
    actor: &NodeActor,
    assignment: &Assignment,
    isr: &[Node],
    facts: ControllerFacts,
) -> bool {
    let awaits_flush = !assignment.removing.is_empty() && actor.rules.drops_after_flush();
    !awaits_flush && is_in_sync(actor, assignment, isr, facts)
}

/// Returns the ISR members that remain, if the reassignment waits only for them to flush
/// (rule J11).
pub fn relied_on(actor: &NodeActor, image: &Image) -> Vec<Node> {
    let Some(assignment) = &image.assignment else { return Vec::new() };
    if assignment.removing.is_empty() || !actor.rules.drops_after_flush() {
        return Vec::new();
    }
    let facts = ControllerFacts::of(image);
    if !is_cancellation(assignment) && !is_in_sync(actor, assignment, &image.isr, facts) {
        return Vec::new();
    }
    minus(&image.isr, &assignment.removing)
}

/// Drops the replicas that are being removed (rule J12).
pub(super) fn complete(actor: &NodeActor, controller: &mut ControllerView) {
    end_without(actor, controller, &controller.image.assigned().removing);
}

fn end_without(actor: &NodeActor, controller: &mut ControllerView, dropped: &[Node]) {
    let replicas = minus(&controller.image.assigned().replicas, dropped);
    let isr = minus(&controller.image.isr, dropped);
    change_to(actor, controller, Assignment::of(replicas), isr, &[], Election::IfNeeded);
}

//! The controller of one partition: broker registrations, elections and ISR changes.
//!
//! The controller's metadata is an [`Image`], which it publishes whole after each change. As in a
//! broker, each decision is a call of `actor.rules`, so that a fault can replace it.

pub mod checks;
pub mod reassignment;
pub mod starts;

use std::sync::Arc;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::assignment::{Assignment, BrokerSet};
use klog_trace::bounds::{Elr, Unclean};
use klog_trace::checks::History;
use klog_trace::message::Member;
use klog_trace::view::{BrokerState, Session};
use klog_trace::{ControllerView, Image, Message};

use crate::epoch::bump;
use crate::node::{Event, LogReport, NodeActor, Outbox, id};
use crate::rules::recovery::may_diverge_unseen;
use crate::rules::recovery::{self, Holding, Standing};
use crate::rules::starts::Tail;
use crate::rules::{
    self, Candidate, ControllerFacts, IsrChange, Knowledge, LogEnd, NEW_LEADER_ELECTED,
    NOT_CONTROLLER, ProposalFacts,
};

/// Returns the initial state: every broker is registered, active and in sync, and broker 1 leads in
/// epoch 0.
pub fn initial(actor: &NodeActor) -> ControllerView {
    let replicas: Vec<Node> = (1..=actor.replicas).collect();
    let active = |epoch| BrokerState { epoch, state: Session::Active };
    let brokers = (1..=actor.brokers).map(active).collect();
    let mut image = Image::new(Assignment::of(replicas), actor.min_isr, brokers);
    image.history = actor.keeps_history.then(History::default);
    checks::allow_deletion(&mut image, 0);
    ControllerView::new(image, actor.brokers)
}

/// Handles one event, and publishes any change as one metadata record.
pub fn on_event(
    actor: &NodeActor,
    controller: &mut ControllerView,
    src: Node,
    event: Event,
    out: &mut Outbox,
) {
    let before = controller.image.clone();
    let is_forced = matches!(event, Event::ForceElection(_));
    dispatch(actor, controller, src, event, out);
    if controller.dispute.is_some() || is_forced {
        // The last known ELR has the former ISR members whose logs an election trusts. In a
        // dispute, or after a forced election, having been in the ISR proves nothing (rules W5,
        // Y2).
        controller.last_known_elr.clear();
    } else if actor.elects_by_logs() {
        update_last_known_elr(controller, &before);
    }
}

fn dispatch(
    actor: &NodeActor,
    controller: &mut ControllerView,
    src: Node,
    event: Event,
    out: &mut Outbox,
) {
    match event {
        Event::Peer(message) => {
            let before = controller.image.partition_epoch;
            let response = alter_partition(actor, controller, src, &Proposal::of(&message));
            if controller.image.partition_epoch != before {
                publish(controller, out);
            }
            out.send(id(src), Event::Peer(response.into()));
        }
        // `old` is the image of a replaced controller that still believes that it is active.
        Event::TakeOver => controller.old = Some(controller.image.clone()),
        Event::AskOld(message) => {
            let response =
                alter_partition_at_deposed(actor, controller, src, &Proposal::of(&message));
            out.send(id(src), Event::Peer(response.into()));
        }
        Event::StepDown => controller.old = None,
        Event::Register { marker } => register(actor, controller, src, marker, out),
        Event::Fence { broker } => deactivate(actor, controller, broker, Session::Fenced, out),
        Event::ShutDown { broker } => {
            deactivate(actor, controller, broker, Session::ShuttingDown, out);
        }
        Event::Unfence { broker } => {
            state_of(controller, broker).state = Session::Active;
            if controller.image.leader.is_none() {
                let isr = controller.image.isr.clone();
                change(actor, controller, isr, &[], Election::IfNeeded);
            }
            publish(controller, out);
        }
        Event::Move { to } => elect(actor, controller, Election::This(to), out),
        Event::Report(report) => {
            // A report that is current and says something new becomes one of the events below:
            // `Object`, `BeginEpoch` or `HasRecords`.
            if let Some(event) = checks::effect_of(&controller.image, src, &report) {
                dispatch(actor, controller, src, event, out);
            }
        }
        Event::ElectByLogs(reports) => {
            if let Some(leader) = winner_by_logs(actor, controller, &reports) {
                // The election ends a dispute, if there is one.
                checks::settle(controller, &reports, leader);
                elect(actor, controller, Election::This(leader), out);
            }
        }
        Event::ForceElection(report) => {
            let leader = report.replica;
            checks::settle(controller, &[report], leader);
            elect(actor, controller, Election::Forced(leader), out);
        }
        Event::BeginEpoch { epoch, last_epoch, leo, hw } => {
            // The elected broker may lead once its start is recorded. A late report is ignored.
            if starts::record(actor, controller, epoch, Tail { last_epoch, leo, hw }) {
                publish(controller, out);
            }
        }
        Event::ChangeMinIsr { to } => {
            change_min_isr(actor, controller, to);
            publish(controller, out);
        }
        Event::Reassign { to } => {
            if to == BrokerSet::EMPTY {
                reassignment::cancel(actor, controller);
            } else {
                reassignment::reassign(actor, controller, to.into());
            }
            publish(controller, out);
        }
        Event::CompleteReassignment => {
            reassignment::complete(actor, controller);
            publish(controller, out);
        }
        Event::Object(grounds) => {
            checks::open_dispute(controller, grounds);
            publish(controller, out);
        }
        Event::AllowDeletion { below } => {
            checks::allow_deletion(&mut controller.image, below);
            publish(controller, out);
        }
        Event::HasRecords => {
            controller.image.history.iter_mut().for_each(|history| history.had_records = true);
            publish(controller, out);
        }
        _ => unreachable!("the system sends the controller no {event:?}"),
    }
}

fn elect(actor: &NodeActor, controller: &mut ControllerView, election: Election, out: &mut Outbox) {
    let isr = controller.image.isr.clone();
    change(actor, controller, isr, &[], election);
    publish(controller, out);
}

/// Returns the leader that the reported logs determine, if any (rules EP3, W3, W6, W7).
fn winner_by_logs(
    actor: &NodeActor,
    controller: &ControllerView,
    reports: &[LogReport],
) -> Option<Node> {
    let image = &controller.image;

    // A record that a later leader has lacked counts for nothing (rule EP2).
    let mut valid_parts = reports.to_vec();
    for report in &mut valid_parts {
        report.epochs.truncate(starts::count(actor, image, report).end.into());
    }

    // Wait for every report. With epoch starts, or in a dispute, no single log is trusted. The
    // older election starts from the last leader's log instead.
    let logs = awaited_logs(actor, controller, &valid_parts)?;

    let leader = if starts::are_recorded(actor) || controller.dispute.is_some() {
        checks::winner(actor, controller, &logs, reports)?
    } else {
        leader_by_logs(actor, image, &logs)?
    };
    // Rule W3: an empty log does not win if the partition has had records.
    let log = logs.iter().find(|log| log.replica() == leader)?;
    (!checks::has_lost_all(actor, image, log)).then_some(leader)
}

/// Whether an operator can force an election if only this report has arrived (rule Y8).
pub fn may_force(actor: &NodeActor, controller: &ControllerView, report: &LogReport) -> bool {
    let image = &controller.image;
    let is_current = image.leader.is_none() && report.leader_epoch == image.leader_epoch;
    let counts = is_current && image.is_replica(report.replica) && image.is_active(report.replica);
    counts && winner_by_logs(actor, controller, std::slice::from_ref(report)).is_none()
}

/// The election without epoch starts (rules Y5 to Y7, Y9).
fn leader_by_logs(actor: &NodeActor, image: &Image, logs: &[Holding]) -> Option<Node> {
    let leader = actor.rules.leader_by_logs(logs, ControllerFacts::of(image))?;
    let is_in_doubt = actor.rules.doubts_emptied_logs() && may_diverge_unseen(logs, leader);
    (!is_in_doubt).then_some(leader)
}

/// Returns the logs to compare, if the controller must elect by logs and has every report that it
/// waits for (rules Y3, Y4). A report counts if its sender is active and knows the current epoch.
pub fn awaited_logs(
    actor: &NodeActor,
    controller: &ControllerView,
    reports: &[LogReport],
) -> Option<Vec<Holding>> {
    let image = &controller.image;
    let compares_logs = actor.elects_by_logs() || controller.dispute.is_some();
    if !image.has_no_candidate() || !compares_logs {
        return None;
    }
    let mut logs = Vec::new();
    for replica in preferred_replicas(actor, image) {
        let standing = Standing::of(replica, controller);
        let report = reports
            .iter()
            .find(|report| report.replica == replica && report.leader_epoch == image.leader_epoch)
            .filter(|_| image.is_active(replica));
        match report {
            Some(report) => logs.push(Holding::new(replica, standing, report.epochs.clone())),
            None if actor.rules.awaits_log(standing, ControllerFacts::of(image)) => return None,
            None => {}
        }
    }
    Some(logs)
}

/// Applies rule Y2 to the change from `before` to the controller's image.
pub fn update_last_known_elr(controller: &mut ControllerView, before: &Image) {
    let known = std::mem::take(&mut controller.last_known_elr);
    let mut known: Vec<Node> = recovery::last_known_elr(known, before, &controller.image).collect();
    known.sort_unstable();
    known.dedup();
    controller.last_known_elr = known;
}

fn preferred_replicas(actor: &NodeActor, image: &Image) -> Vec<Node> {
    actor.preference.sorted(image.assigned().replicas)
}

fn publish(controller: &ControllerView, out: &mut Outbox) {
    out.send(id(CONTROLLER), Event::Metadata(Arc::new(controller.image.clone())));
}

fn state_of(controller: &mut ControllerView, broker: Node) -> &mut BrokerState {
    &mut controller.image.brokers[usize::from(broker) - 1]
}

/// How the leader is chosen after a change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Election {
    /// Keep the current leader if it is still eligible.
    IfNeeded,
    /// Elect this broker, which the caller knows to be eligible.
    This(Node),
    /// Elect this broker, although it may lack committed records (rule Y8).
    Forced(Node),
}

/// Sets the ISR to `target`, updates the ELR, and elects a leader if one is needed (rules K1, O1 to
/// O5, BR7, Z1 to Z3). The brokers in `unclean` have shut down uncleanly, so they do not stay in
/// the ELR. The partition epoch is bumped only if something changes.
fn change(
    actor: &NodeActor,
    controller: &mut ControllerView,
    target: Vec<Node>,
    unclean: &[Node],
    elect: Election,
) {
    change_to(actor, controller, controller.image.assigned(), target, unclean, elect);
}

/// Like [`change`], but also sets the assignment (rules J3, J5, J6, J10).
fn change_to(
    actor: &NodeActor,
    controller: &mut ControllerView,
    mut assignment: Assignment,
    mut target: Vec<Node>,
    unclean: &[Node],
    elect: Election,
) {
    let before = controller.image.clone();
    let facts = ControllerFacts::of(&before);

    // A reassignment whose replicas are all in sync ends with this change, unless it must wait for
    // them to flush.
    if reassignment::completes_at_once(actor, &assignment, &target, facts) {
        target = minus(&target, &assignment.removing);
        assignment = Assignment::of(assignment.target());
    }
    let dropped = minus(&before.assigned().replicas, &assignment.replicas);
    // The image stores `None` if all brokers are replicas, in order, and nothing is being moved.
    controller.image.assignment = assignment.unless_all(actor.brokers);

    let min_isr = before.min_isr.min(controller.image.replica_count());

    // A replica that leaves an ISR below the min ISR stays eligible. `None` means that there is no
    // ELR, by configuration or under a fault.
    let isr_change =
        IsrChange { isr: &before.isr, elr: &before.elr, target: &target, unclean, min_isr };
    let new_elr = match actor.policy.elr {
        Elr::On => actor.rules.eligible_after(isr_change, facts),
        Elr::Off => None,
    };
    match new_elr {
        Some(elr) => {
            controller.image.isr = target;
            controller.image.elr = minus(&elr, &dropped);
        }
        // Rule BR7: without an ELR, the last ISR member stays.
        None if target.is_empty() && !actor.rules.may_be_empty() => {}
        None => controller.image.isr = target,
    }

    let leader = match elect {
        Election::This(broker) | Election::Forced(broker) => Some(broker),
        // Only an election by logs, or an operator, ends a dispute.
        Election::IfNeeded if controller.dispute.is_some() => None,
        Election::IfNeeded => choose_leader(actor, &controller.image),
    };
    if let Some(leader) = leader.filter(|leader| !controller.image.isr.contains(leader)) {
        elect_outside_isr(actor, &mut controller.image, leader, elect, min_isr);
    }
    // With a full ISR, no log dates from before the last unclean election any more.
    checks::note_full_isr(&mut controller.image);

    if leader != before.leader {
        let last_leader = before.leader.or(before.last_leader);
        if actor.rules.bumps_leader_epoch(before.leader, last_leader, leader, facts) {
            bump(&mut controller.image.leader_epoch);
        }
        // Rule Z3: the last known leader is kept only while there is no leader.
        let keeps_last_leader = leader.is_none() && actor.policy.elr == Elr::On;
        controller.image.last_leader = if keeps_last_leader { last_leader } else { None };
        controller.image.leader = leader;
    } else if !dropped.is_empty() && actor.rules.removal_bumps_epoch() {
        // Rule J6: the new epoch fences the fetches that a dropped replica sent earlier.
        bump(&mut controller.image.leader_epoch);
    }

    // The leader of a new epoch waits until its start is recorded (rule EP1). Old starts are
    // dropped once no replica can need them (rule EP4).
    if controller.image.leader_epoch != before.leader_epoch {
        starts::await_start(actor, &mut controller.image);
    }
    starts::forget_needless(actor, &mut controller.image);

    if controller.image != before {
        bump(&mut controller.image.partition_epoch);
    }
}

/// Makes a leader that is elected from outside the ISR its only member (rules O4, O5).
fn elect_outside_isr(
    actor: &NodeActor,
    image: &mut Image,
    leader: Node,
    election: Election,
    min_isr: u8,
) {
    let is_from_elr = image.elr.contains(&leader);
    // `Election::This` from outside the ISR is the winner of an election by logs, which is clean.
    let is_unclean = !is_from_elr && election != Election::This(leader);
    if is_unclean {
        if actor.rules.announces_unclean_election() {
            image.had_unclean_election = true;
        }
        checks::note_unclean_election(actor, image);
    }

    image.isr = vec![leader];
    // The other members stay eligible only if the leader was one of them, and only while the new
    // ISR of one is under the min ISR.
    image.elr.retain(|member| is_from_elr && *member != leader && min_isr > 1);
}

/// Chooses the leader (rule O2), in this order of preference:
///
/// 1. The current leader, if it is still eligible.
/// 2. The first eligible replica.
/// 3. The last known leader, if the ISR and the ELR are both empty, and logs are not compared.
/// 4. Any active replica, if unclean elections are allowed.
fn choose_leader(actor: &NodeActor, image: &Image) -> Option<Node> {
    let replicas = preferred_replicas(actor, image);
    let mut preferred = image.leader.iter().chain(&replicas).copied();
    if let Some(leader) = preferred.find(|broker| may_lead(actor, image, &actor.logs, *broker)) {
        return Some(leader);
    }
    if let Some(last) = image.last_leader
        && actor.policy.elr == Elr::On
        && image.has_no_candidate()
        && !actor.elects_by_logs()
        && actor
            .rules
            .may_elect_last_leader(image.registered(last).state, ControllerFacts::of(image))
    {
        return Some(last);
    }
    if actor.policy.unclean == Unclean::Forbidden {
        return None;
    }
    replicas.into_iter().find(|broker| image.is_active(*broker))
}

/// Whether an operator may move the leadership to this member of the ISR. A `may_lead` that reads
/// the candidate's id can forbid that. One that compares logs is asked where those are at hand.
pub fn may_move_to(actor: &NodeActor, image: &Image, broker: Node) -> bool {
    let reads_id = actor.rules.readers(Knowledge::Id).any(|rule| rule == "may_lead");
    !reads_id || actor.rules.reads(Knowledge::Logs) || may_lead(actor, image, &[], broker)
}

/// Whether the broker may be elected (rule O1).
pub fn may_lead(actor: &NodeActor, image: &Image, logs: &[LogEnd], broker: Node) -> bool {
    let candidate = Candidate {
        in_isr: image.isr.contains(&broker),
        in_elr: image.elr.contains(&broker),
        isr_is_empty: image.isr.is_empty(),
        is_active: image.is_active(broker),
    };
    let facts = ControllerFacts { replica: Some(broker), ..ControllerFacts::of(image) };
    if !actor.rules.reads(Knowledge::Logs) {
        return actor.rules.may_lead(candidate, facts);
    }
    // Logs are compared to choose a new leader, and never depose the present one.
    if image.leader == Some(broker) {
        return rules::controller::may_lead(candidate);
    }
    actor.rules.may_lead(candidate, facts.with_logs(image, logs, broker))
}

/// Removes a broker that is fenced or shutting down from the ISR and the leadership (rules BR3,
/// BR5).
fn deactivate(
    actor: &NodeActor,
    controller: &mut ControllerView,
    broker: Node,
    state: Session,
    out: &mut Outbox,
) {
    state_of(controller, broker).state = state;
    let target = without(&controller.image.isr, broker);
    change(actor, controller, target, &[], Election::IfNeeded);
    publish(controller, out);
}

/// Registers a restarted broker, which gets a new broker epoch and starts fenced. After an unclean
/// shutdown it also leaves the ELR (rules BR1, BR2).
fn register(
    actor: &NodeActor,
    controller: &mut ControllerView,
    broker: Node,
    marker: Option<u8>,
    out: &mut Outbox,
) {
    let old = *state_of(controller, broker);
    // Only a fault lets an unfenced broker register. The new incarnation then inherits its roles.
    if old.state == Session::Fenced {
        let clean = actor.rules.is_clean(marker, old.epoch, ControllerFacts::of(&controller.image));
        let unclean: &[Node] = if clean { &[] } else { &[broker] };
        let target = without(&controller.image.isr, broker);
        change(actor, controller, target, unclean, Election::IfNeeded);
    }
    if let Some(dispute) = &mut controller.dispute
        && dispute.accused == broker
    {
        dispute.has_restarted = true;
    }

    bump(&mut controller.last_broker_epoch);
    let epoch = controller.last_broker_epoch;
    state_of(controller, broker).epoch = epoch;
    out.send(id(broker), Event::Registered { epoch });
    publish(controller, out);
}

/// Sets the min ISR. The correct rules also bump the partition epoch, and clear the ELR unless the
/// ISR is empty (rules Z4, Z7, gap X3).
fn change_min_isr(actor: &NodeActor, controller: &mut ControllerView, to: u8) {
    controller.image.min_isr = to;

    let has_elr_or_last_leader =
        !controller.image.elr.is_empty() || controller.image.last_leader.is_some();
    let clears_last_leader = has_elr_or_last_leader && actor.rules.clears_last_leader();
    if clears_last_leader {
        controller.image.last_leader = None;
    }

    let facts = ControllerFacts::of(&controller.image);
    if facts.isr > 0 || !actor.rules.keeps_elr_without_leader() {
        controller.image.elr = actor.rules.elr_after_min_isr(controller.image.elr.clone(), facts);
    }

    if actor.rules.min_isr_change_bumps_epoch() || clears_last_leader {
        bump(&mut controller.image.partition_epoch);
    }
}

fn without(set: &[Node], broker: Node) -> Vec<Node> {
    set.iter().copied().filter(|member| *member != broker).collect()
}

fn minus(set: &[Node], others: &[Node]) -> Vec<Node> {
    set.iter().copied().filter(|member| !others.contains(member)).collect()
}

struct Proposal<'a> {
    broker_epoch: u8,
    leader_epoch: u8,
    partition_epoch: u8,
    isr: &'a [Member],
}

impl<'a> Proposal<'a> {
    fn of(message: &'a Message) -> Self {
        let Message::AlterPartition { broker_epoch, leader_epoch, partition_epoch, ref isr } =
            *message
        else {
            unreachable!("the controller only receives AlterPartition")
        };
        Self { broker_epoch, leader_epoch, partition_epoch, isr }
    }

    /// Builds the AlterPartition response. It carries the partition state only on success.
    fn response(&self, error: i16, image: &Image) -> Message {
        let is_accepted = error == 0;
        Message::AlterPartitionAnswer {
            of_leader_epoch: self.leader_epoch,
            of_partition_epoch: self.partition_epoch,
            error,
            leader_epoch: if is_accepted { image.leader_epoch } else { 0 },
            partition_epoch: if is_accepted { image.partition_epoch } else { 0 },
            isr: if is_accepted { image.isr.clone() } else { Vec::new() },
        }
    }
}

/// Validates a proposal (rules 18.n), applies it, and returns the response.
fn alter_partition(
    actor: &NodeActor,
    controller: &mut ControllerView,
    src: Node,
    proposal: &Proposal<'_>,
) -> Message {
    let facts = ControllerFacts::of(&controller.image);
    let checks = proposal_facts(actor, controller, src, proposal);
    let error = actor.rules.validate_proposal(checks, proposal.isr.len(), facts);
    if error == 0 {
        let target: Vec<Node> = proposal.isr.iter().map(|(member, _)| *member).collect();
        change(actor, controller, target, &[], Election::IfNeeded);
        if !controller.image.is_replica(src) {
            return proposal.response(NEW_LEADER_ELECTED, &controller.image);
        }
    } else if actor.rules.rejection_bumps_epoch(error, facts) {
        bump(&mut controller.image.partition_epoch);
    }
    proposal.response(error, &controller.image)
}

/// Returns the response of a deposed controller, which validates against its stale image. If the
/// request requires a metadata record, that controller fails to commit it and returns
/// NOT_CONTROLLER.
fn alter_partition_at_deposed(
    actor: &NodeActor,
    controller: &mut ControllerView,
    src: Node,
    proposal: &Proposal<'_>,
) -> Message {
    let stale_image = controller.old.take().expect("there is an old controller");
    let mut deposed = ControllerView::new(stale_image.clone(), controller.last_broker_epoch);
    let response = alter_partition(actor, &mut deposed, src, proposal);
    let Message::AlterPartitionAnswer { error, .. } = response else {
        unreachable!("`alter_partition` returns a response")
    };

    // A deposed controller that has to write a record finds out that it is deposed, and is gone.
    if deposed.image == stale_image {
        controller.old = Some(stale_image);
    } else if !actor.rules.responds_before_commit(error, ControllerFacts::of(&stale_image)) {
        return proposal.response(NOT_CONTROLLER, &stale_image);
    }
    response
}

/// Makes each check that the validation of a proposal needs.
fn proposal_facts(
    actor: &NodeActor,
    controller: &ControllerView,
    src: Node,
    proposal: &Proposal<'_>,
) -> ProposalFacts {
    let rules = &actor.rules;
    let image = &controller.image;
    let facts = ControllerFacts::of(image);
    let epoch_matches = |&(member, claimed): &Member| {
        rules.member_epoch_is_current(claimed, image.registered(member).epoch, facts)
    };
    let is_active =
        |&(member, _): &Member| rules.member_is_active(image.registered(member).state, facts);
    ProposalFacts {
        sender_lives: image.registered(src).epoch == proposal.broker_epoch,
        epochs_are_known: proposal.leader_epoch <= image.leader_epoch
            && proposal.partition_epoch <= image.partition_epoch,
        epoch_is_current: proposal.leader_epoch >= image.leader_epoch,
        sender_leads: image.leader == Some(src),
        version_is_current: rules.version_is_current(
            proposal.partition_epoch,
            image.partition_epoch,
            facts,
        ),
        // This field also requires every proposed member to be a replica, because both checks fail
        // with INVALID_REQUEST.
        sender_is_member: proposal.isr.iter().any(|&(member, _)| member == src)
            && proposal.isr.iter().all(|&(member, _)| image.is_replica(member)),
        members_are_active: proposal.isr.iter().all(is_active),
        members_live: proposal.isr.iter().all(epoch_matches),
    }
}

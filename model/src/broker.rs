//! A broker's log and epoch cache, and the dispatch of events to its leader or follower role.
//!
//! The log is indexed by offset, with a placeholder for each deleted record. `actor` holds the
//! cluster's settings and the protocol's rules. Each decision is a call of `actor.rules`, so that a
//! fault can replace it, and `facts` is the state that such a replacement may read. Codes such as
//! M6 name the rules in docs/protocol.md.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::checks::Grounds;
use klog_trace::view::{PendingFlush, ProcessState, Role};
use klog_trace::{BrokerView, EpochStart, Image, Message, Record};

use crate::controller::checks::checks_of;
use crate::controller::{self, reassignment};
use crate::node::{Event, LastImage, NodeActor, Outbox, id};
use crate::rules::{LastResponse, NEW_LEADER_ELECTED, Rules, Trigger};

mod checks;
pub mod disk;
pub mod follower;
pub mod isr;
pub mod leader;
mod reports;

pub use reports::{log_report, report};

/// Returns a broker's initial state, after the first metadata record. Broker 1 leads in epoch 0,
/// and every other broker has sent its first fetch. This state is the same under every protocol.
pub fn initial(actor: &NodeActor, me: Node, out: &mut Outbox) -> BrokerView {
    let mut broker = BrokerView::new(me);
    let correct = NodeActor { rules: Rules::correct(), ..actor.clone() };
    let image = controller::initial(actor).image;
    apply_metadata(&correct, me, &mut broker, &image, Update::WholeImage, out);
    broker
}

/// Handles one event.
pub fn on_event(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    src: Node,
    event: Event,
    out: &mut Outbox,
) {
    // This only lets a custom rule read the broker's id.
    let actor = &*actor.at_broker(me);
    match event {
        Event::Peer(message) => on_message(actor, me, broker, src, &message, out),
        Event::Metadata(image) => {
            apply_metadata(actor, me, broker, &image, Update::WholeImage, out);
        }
        Event::Delta(before, image) => apply_delta(actor, me, broker, before, &image, out),
        Event::Produce { acks, value, .. } => {
            leader::produce(actor, me, broker, acks, value, out);
        }
        Event::Send { value } => leader::send(actor, me, broker, value, out),
        Event::Verdict => leader::complete_delayed_produces(actor, broker, out),
        Event::TimeOut => leader::time_out(actor, broker, out),
        Event::LagCheck => isr::shrink(actor, me, broker, out),
        Event::Tick => {
            isr::shrink(actor, me, broker, out);
            isr::maybe_advance_hw(actor, me, broker, Trigger::Tick);
        }
        // After a jump of the clock, no follower's fetch counts as recent any more.
        Event::ClockJump => isr::age(broker, |_| false),
        Event::ClockSetback => {
            let facts = actor.facts(broker);
            isr::age(broker, |was| actor.rules.recent_after_setback(was, facts));
        }
        Event::Resend => isr::resend(actor, me, broker, out),
        // The page cache survives a crash, so the whole log is kept.
        Event::Crash => die(actor, broker, ProcessState::Crashed, leo(broker)),
        Event::PowerLoss { keep } => {
            // The clean shutdown marker is durable, even if part of the log is not.
            let stopped = broker.life == ProcessState::Stopped;
            let life = if stopped { ProcessState::Stopped } else { ProcessState::PowerLost };
            die(actor, broker, life, keep);
        }
        Event::Stop => {
            // Rule D3: the log and the checkpoint are both on disk.
            broker.hw_checkpoint = broker.hw;

            // Under a fault, the final flush may be skipped. The earlier flush is then remembered,
            // because a power loss can still destroy what it did not cover.
            let incomplete_flush = not_flushed(actor, broker);
            die(actor, broker, ProcessState::Stopped, leo(broker));
            broker.flushing = incomplete_flush;
        }
        Event::Flush => {
            // `uncut` is how much of the flush is still valid. A later truncation lowers it.
            broker.flushing = Some(PendingFlush { upto: leo(broker), uncut: leo(broker) });
        }
        Event::Restart => restart(actor, broker, out),
        Event::Registered { epoch } => broker.broker_epoch = epoch,
        Event::Checkpoint => broker.hw_checkpoint = broker.hw,
        Event::Disconnected { from } => disconnected(actor, broker, from, out),
        Event::Truncate => follower::reconcile(actor, broker, out),
        Event::DeleteRecords { to } => leader::delete_records(actor, broker, to),
        Event::AlterDisk { start, end } => disk::alter_disk(actor, broker, start, end),
        Event::Snapshot => disk::take_snapshot(broker),
        Event::RollBack { end } => disk::roll_back(actor, broker, end),
        _ => unreachable!("the system sends a broker no {event:?}"),
    }
}

/// Starts the process again, and registers with the controller (rules BR1, D1, D3, D8, Y1).
fn restart(actor: &NodeActor, broker: &mut BrokerView, out: &mut Outbox) {
    let is_clean = match broker.life {
        ProcessState::Stopped => true,
        ProcessState::Crashed => actor.rules.crash_is_clean(),
        ProcessState::PowerLost | ProcessState::Up => false,
    };
    // The broker reads and removes its clean shutdown marker before it registers.
    let marker = is_clean.then_some(broker.broker_epoch);

    broker.life = ProcessState::Up;
    // Its registration voids what its last incarnation has reported.
    broker.late_report = None;
    broker.flushing = None;

    let hw = actor.rules.hw_at_restart(broker.hw_checkpoint, leo(broker), actor.facts(broker));
    // Records may have been deleted since the checkpoint was written.
    broker.hw = hw.max(broker.log_start);
    lower_checkpoint(actor, broker);

    out.send(id(CONTROLLER), Event::Register { marker });
}

/// Handles broken connections to a node. A follower retries its fetch immediately, and a leader
/// retries its proposal in a later step (rule R4).
fn disconnected(actor: &NodeActor, broker: &mut BrokerView, from: Node, out: &mut Outbox) {
    if from == CONTROLLER {
        isr::lose_proposal(actor, broker);
    } else if matches!(broker.role, Role::Follower { leader: Some(leader), .. } if leader == from) {
        follower::send_request(actor, broker, LastResponse::None, out);
    }
}

fn on_message(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    src: Node,
    message: &Message,
    out: &mut Outbox,
) {
    match *message {
        Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start } => {
            let fetch = leader::Fetch { epoch, offset, last_epoch, broker_epoch, log_start };
            let response = leader::fetch(actor, me, broker, src, fetch, out);
            out.send(id(src), Event::Peer(response.into()));
        }
        Message::FetchAnswer { .. } => {
            let response = follower::FetchResponse::in_message(message).expect("it is one");
            follower::on_fetch_response(actor, broker, src, &response, out);
        }
        Message::EpochEnd { epoch, asked } => {
            let response = leader::epoch_end(actor, broker, epoch, asked);
            out.send(id(src), Event::Peer(response.into()));
        }
        Message::EpochEndAnswer { of_epoch, error, end } => {
            follower::on_epoch_end_response(actor, broker, src, (of_epoch, error, end), out);
        }
        Message::AlterPartitionAnswer {
            of_leader_epoch,
            of_partition_epoch,
            error,
            partition_epoch,
            ref isr,
            leader_epoch,
        } => {
            // Rule J7: a leader must not use the ISR of a newer leader epoch.
            let error = if leader_epoch > of_leader_epoch { NEW_LEADER_ELECTED } else { error };
            let proposed_at = (of_leader_epoch, of_partition_epoch);
            isr::on_alter_partition_response(
                actor,
                me,
                broker,
                proposed_at,
                error,
                partition_epoch,
                isr,
            );
        }
        Message::AlterPartition { .. } => unreachable!("only the controller receives it"),
    }
}

/// How a broker reads a batch of metadata records (rule M6).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Update {
    /// It applies the resulting image in full, whatever the batch has changed.
    WholeImage,
    /// It applies only the changes, as Kafka does, and the partition is among them.
    DeltaWithPartition,
    /// It applies only the changes, and the partition is not among them.
    DeltaWithoutPartition,
}

/// Applies an image as a delta to the previous one: the partition first, then the min ISR.
fn apply_delta(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    before: LastImage,
    image: &Image,
    out: &mut Outbox,
) {
    let rules = &actor.rules;

    // klog applies a new min ISR together with the partition. Kafka applies it afterwards, so the
    // high watermark is recomputed under the old value (gaps X3, X8).
    let applies_min_isr_at_once = if image.min_isr < before.min_isr {
        rules.applies_lower_min_isr()
    } else {
        rules.applies_higher_min_isr()
    };
    // A restarted broker loads its log with the configuration of its first image.
    let min_isr = if applies_min_isr_at_once || broker.role == Role::None {
        image.min_isr
    } else {
        before.min_isr
    };

    let update = if rules.reads_whole_image() {
        Update::WholeImage
    } else if image.partition_epoch == before.partition_epoch {
        Update::DeltaWithoutPartition
    } else {
        Update::DeltaWithPartition
    };
    let mut partition_change = image.clone();
    partition_change.min_isr = min_isr;
    apply_metadata(actor, me, broker, &partition_change, update, out);

    // Finish the partition change and its delayed produces before applying the new min ISR.
    if update != Update::WholeImage && min_isr != image.min_isr {
        leader::complete_delayed_produces(actor, broker, out);
    }
    leader::apply_broker_states(broker, image);
}

/// Applies the image that results from a batch of metadata records (rule M6). The broker takes the
/// role that the image gives it, and a leader then tries to advance its high watermark.
fn apply_metadata(
    actor: &NodeActor,
    me: Node,
    broker: &mut BrokerView,
    image: &Image,
    update: Update,
    out: &mut Outbox,
) {
    // Rule EP1: an elected broker enters its epoch again with each image, until it may lead.
    let is_new_epoch =
        broker.role.epoch().is_none_or(|mine| image.leader_epoch > mine) || awaits_start(broker);
    let is_named_leader = image.leader == Some(me);

    // The delayed produces fail with their epoch. Only under a fault of Kafka does a re-elected
    // leader keep them (`continues`).
    if is_new_epoch && !(is_named_leader && leader::continues(actor, broker)) {
        leader::resign(actor, broker, out);
    }
    // The checks say which missing records are legitimate, and whether this broker may lead yet.
    broker.checks = checks_of(image, me);
    if is_new_epoch {
        enter_epoch(actor, broker);
    }

    let facts = actor.facts(broker);

    // Within a leader epoch, the image replaces a leader's ISR only if its partition epoch is newer
    // than the leader's. Kafka also accepts an equal one (gap X2).
    let overwrites_isr =
        actor.rules.overwrites_isr(image.partition_epoch, broker.partition_epoch, facts)
            && update != Update::DeltaWithoutPartition;
    let follows_nobody = matches!(broker.role, Role::Follower { leader: None, .. });
    let mut brokers_changed = false;
    if !image.is_replica(me) {
        stop_replica(actor, broker, image, out);
    } else if is_named_leader && checks::refuses_to_lead(actor, broker) && is_new_epoch {
        // Rule W3: the log ends at 0 although the partition has had records. So the broker has lost
        // them all, and objects to its own election.
        broker.role = idle_role(image);
        broker.objection = Some(Grounds::EmptyLog);
    } else if broker.objection == Some(Grounds::EmptyLog) {
        // The broker has no role until the next leader epoch.
    } else if awaits_start(broker) {
        // The broker is elected, and idles until the start of its epoch is recorded.
        leader::resign(actor, broker, out);
        broker.role = idle_role(image);
    } else if is_named_leader {
        if is_new_epoch {
            leader::become_leader(actor, me, broker, image);
        } else if overwrites_isr {
            leader::apply_isr(broker, image);
            leader::apply_replicas(actor, me, broker, image);
        }
        brokers_changed = leader::apply_broker_states(broker, image);
    } else if is_new_epoch || (follows_nobody && is_added(me, image)) {
        // After an unclean election, the log start may stem from records that were given up, in
        // which case the follower may have to fetch from offset 0 (rule T11).
        follower::doubt_log_start(actor, me, broker, image);
        follower::follow(actor, me, broker, image, out);
    }

    // Rule J11: the replicas that remain after a reassignment flush before the others are dropped.
    if image.partition_epoch >= broker.partition_epoch {
        broker.flushes_appends = reassignment::relied_on(actor, image).contains(&me);
        flush_if_relied_on(broker);
    }

    let is_new_partition_state = is_new_epoch || image.partition_epoch > broker.partition_epoch;
    // Rule L1: the leader may know a newer partition epoch from an AlterPartition response. It
    // keeps that epoch, but still applies this record's broker states.
    broker.partition_epoch = broker.partition_epoch.max(image.partition_epoch);

    // A new ISR may let the high watermark advance. So may a broker's new state, because the high
    // watermark does not wait for a fenced follower outside the ISR (gap X5).
    if is_new_partition_state || (overwrites_isr && update == Update::DeltaWithPartition) {
        isr::maybe_advance_hw(actor, me, broker, Trigger::Registration);
    } else if brokers_changed {
        isr::maybe_advance_hw(actor, me, broker, Trigger::Brokers);
    }
}

/// Forgets the objection and the doubt of the previous leader epoch. An elected broker truncates
/// its log to the offset that the controller has recorded as the start of its epoch (rule EP2).
fn enter_epoch(actor: &NodeActor, broker: &mut BrokerView) {
    broker.objection = None;
    broker.doubts_log_start = false;

    let recorded_start = broker.checks.and_then(|checks| checks.epoch_start);
    if let Some(start) = recorded_start
        && start < leo(broker)
    {
        truncate(actor, broker, start);
    }
}

/// The role of a broker that knows the image's leader epoch, but neither leads nor fetches.
fn idle_role(image: &Image) -> Role {
    Role::Follower { epoch: image.leader_epoch, leader: None, truncating: false }
}

/// Whether the broker is elected, but may not lead until the controller has recorded the offset at
/// which its epoch starts (rule EP1).
fn awaits_start(broker: &BrokerView) -> bool {
    broker.objection.is_none() && broker.checks.is_some_and(|checks| checks.awaits_start)
}

/// Whether a reassignment is adding this replica. Such a replica starts to fetch without waiting
/// for a new leader epoch, because the reassignment cannot complete until it has fetched (rule J8).
fn is_added(me: Node, image: &Image) -> bool {
    image.assignment.as_ref().is_some_and(|assignment| assignment.adding.contains(&me))
}

/// Stops leading and fetching, and deletes the log, when the broker is not assigned (rule J9).
fn stop_replica(actor: &NodeActor, broker: &mut BrokerView, image: &Image, out: &mut Outbox) {
    leader::resign(actor, broker, out);
    broker.role = idle_role(image);
    broker.diverged = None;
    broker.doubts_log_start = false;
    truncate_fully(actor, broker, 0);
}

/// Returns the broker's leader epoch, if the broker knows that this epoch has no leader.
pub fn leaderless_epoch(broker: &BrokerView) -> Option<u8> {
    if let Role::Follower { epoch, leader: None, .. } = broker.role { Some(epoch) } else { None }
}

/// The log end offset.
pub fn leo(broker: &BrokerView) -> u8 {
    broker.log.len() as u8
}

/// Caches that `epoch` starts at `offset`, and drops conflicting entries (rule G2).
pub(crate) fn assign(cache: &mut Vec<EpochStart>, epoch: u8, offset: u8) {
    if cache.last().is_some_and(|last| last.epoch == epoch && last.offset <= offset) {
        return;
    }
    while cache.last().is_some_and(|last| last.epoch >= epoch || last.offset >= offset) {
        cache.pop();
    }
    cache.push(EpochStart { epoch, offset });
}

/// Appends records, caching each new epoch (rule G2). They overwrite any truncated records that are
/// still on disk.
fn append(broker: &mut BrokerView, records: &[Record]) {
    let overwritten = records.len().min(broker.cut_off.len());
    broker.cut_off.drain(..overwritten);
    for record in records {
        let offset = leo(broker);
        assign(&mut broker.epochs, record.epoch, offset);
        broker.log.push(*record);
    }
    flush_if_relied_on(broker);
}

/// Flushes the log if a reassignment is about to drop another replica (rule J11).
fn flush_if_relied_on(broker: &mut BrokerView) {
    if broker.flushes_appends {
        broker.flushed = leo(broker);
    }
}

/// Truncates a follower's log (rule T6). If truncation is not durable, the removed records stay on
/// disk.
fn truncate(actor: &NodeActor, broker: &mut BrokerView, to: u8) {
    let removed = broker.log.get(usize::from(to)..).unwrap_or_default();
    if !removed.is_empty() && !actor.rules.truncation_is_durable() {
        broker.cut_off = [removed, &broker.cut_off].concat();
    }
    shorten_log(actor, broker, to);
    lower_checkpoint(actor, broker);
}

/// Keeps the checkpointed high watermark from covering offsets that will be written again
/// (rule D8).
fn lower_checkpoint(actor: &NodeActor, broker: &mut BrokerView) {
    if actor.rules.lowers_checkpoint() {
        broker.hw_checkpoint = broker.hw_checkpoint.min(leo(broker));
    }
}

/// Shortens the log and the epoch cache to `to`, and caps the high watermark and the log start
/// (rule T6).
fn shorten_log(actor: &NodeActor, broker: &mut BrokerView, to: u8) {
    let facts = actor.facts(broker);
    let end = leo(broker);
    let to = to.min(end);
    broker.log.truncate(usize::from(to));
    cap_flush(broker, to);
    broker.epochs = actor.rules.truncate_cache(std::mem::take(&mut broker.epochs), to, end, facts);
    broker.hw = broker.hw.min(to);
    broker.log_start = broker.log_start.min(to);
}

/// Excludes the offsets at or above `to` from any flush, finished or not (rule T6).
fn cap_flush(broker: &mut BrokerView, to: u8) {
    broker.flushed = broker.flushed.min(to);
    if let Some(flush) = &mut broker.flushing {
        flush.uncut = flush.uncut.min(to);
    }
}

/// Deletes the records below `start`, and trims the epoch cache so that it begins there.
fn delete(broker: &mut BrokerView, start: u8) {
    broker.log[usize::from(broker.log_start)..usize::from(start)].fill(Record::DELETED);
    broker.log_start = start;

    // The last entry at or below the new start covers it, so that entry moves up.
    let reached = broker.epochs.iter().take_while(|entry| entry.offset <= start).count();
    if let Some(covering) = reached.checked_sub(1) {
        broker.epochs.drain(..covering);
        broker.epochs[0].offset = start;
    }
}

/// Empties the log and restarts it at `start`, below which everything was committed (rule T7).
fn truncate_fully(actor: &NodeActor, broker: &mut BrokerView, start: u8) {
    broker.log = vec![Record::DELETED; start.into()];
    broker.epochs.clear();
    broker.cut_off.clear();
    cap_flush(broker, start);
    broker.log_start = start;
    broker.hw = start;
    lower_checkpoint(actor, broker);
    flush_if_relied_on(broker);
}

/// Returns the latest flush if the broker wrongly believes that this flush covers the whole log.
/// That can happen if offsets were truncated and rewritten after the flush began. A clean shutdown
/// then skips its final flush (rule D3).
fn not_flushed(actor: &NodeActor, broker: &BrokerView) -> Option<PendingFlush> {
    let flush = broker.flushing.filter(|flush| flush.uncut < leo(broker))?;
    let flushed = actor.rules.flushed(flush.upto, flush.uncut, actor.facts(broker));
    (flushed >= leo(broker)).then_some(flush)
}

/// Simulates a process exit. Volatile state is lost, and the log survives up to offset `keep`, or
/// up to its start if that is higher.
///
/// The result is the state after recovery, which drops epoch entries at or past the log end (rule
/// D5). Recovery also restores truncated records that are still on disk (bug B77), even after a
/// clean shutdown, since nothing on disk marks them as truncated.
fn die(actor: &NodeActor, broker: &mut BrokerView, life: ProcessState, keep: u8) {
    let keep = keep.max(broker.log_start);
    // What the broker was telling the controller, such as an objection, may still arrive.
    if actor.delays_reports {
        broker.late_report = report(broker).map(Box::new);
    }

    broker.flushes_appends = false;
    broker.doubts_log_start = false;
    broker.checks = None;
    broker.objection = None;

    let truncated_on_disk = std::mem::take(&mut broker.cut_off);
    let keeps_whole_log = keep == leo(broker);
    shorten_log(actor, broker, keep);
    broker.epochs.retain(|entry| entry.offset < keep);
    // The truncated records lie behind the log's end on disk, so a lost tail takes them along.
    if keeps_whole_log {
        append(broker, &truncated_on_disk);
    }

    broker.life = life;
    broker.role = Role::None;
    broker.partition_epoch = 0;
    broker.hw = 0;
    broker.proposed_at = None;
    broker.waiting.clear();
    broker.diverged = None;
    broker.flushing = None;
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;
    use std::sync::Arc;

    use klog_trace::action::CONTROLLER;
    use klog_trace::bounds::Bounds;
    use klog_trace::view::{Outcome, Proposal, Role};
    use klog_trace::{Acks, BrokerView, Message, Record};
    use stateright::actor::{Actor, Out};

    use crate::Protocol;
    use crate::fault::Fault;
    use crate::node::{Event, NodeActor, NodeState, id};
    use crate::rules::{BrokerFacts, Rules};

    /// The node after the last broker.
    const CLIENT: u8 = 4;

    /// Broker 1, which leads three replicas in epoch 0, with min ISR 2.
    fn leader_of_three() -> (NodeActor, NodeState) {
        let bounds = Bounds { brokers: 3, min_isr: 2, ..Bounds::NOTHING };
        let actor = NodeActor::new(Rules::correct(), &bounds);
        let state = actor.on_start(id(1), &None, &mut Out::new());
        (actor, state)
    }

    fn react(actor: &NodeActor, state: &mut NodeState, from: u8, event: Event) {
        let mut cow = Cow::Borrowed(&*state);
        actor.on_msg(id(1), &mut cow, id(from), event, &mut Out::new());
        let new = cow.into_owned();
        *state = new;
    }

    /// A fetch from an empty log.
    fn fetch(epoch: u8, broker_epoch: u8) -> Event {
        let fetch =
            Message::Fetch { epoch, offset: 0, last_epoch: None, broker_epoch, log_start: 0 };
        Event::Peer(Arc::new(fetch))
    }

    fn broker(state: &NodeState) -> &BrokerView {
        match state {
            NodeState::Broker(broker) => broker,
            _ => panic!("b1 is a broker"),
        }
    }

    /// Rule L1: metadata older than an AlterPartition response must not lower the partition epoch.
    /// Otherwise the next metadata record would clear a newer proposal, and the high watermark
    /// would advance without waiting for the proposed member.
    #[test]
    fn stale_metadata_changes_nothing() {
        let (actor, mut state) = leader_of_three();
        let image = super::controller::initial(&actor).image;

        // Both followers lag behind a new record, so the leader proposes to remove them.
        let produce = Event::Produce { to: 1, acks: Acks::All, value: 1 };
        react(&actor, &mut state, CLIENT, produce);
        react(&actor, &mut state, 1, Event::LagCheck);
        let accepted = |of, isr: Vec<u8>| {
            Event::Peer(Arc::new(Message::AlterPartitionAnswer {
                of_leader_epoch: 0,
                of_partition_epoch: of,
                error: 0,
                leader_epoch: 0,
                partition_epoch: of + 1,
                isr,
            }))
        };

        // Responses bring the leader to partition epochs 1 and 2, and it then proposes broker 3.
        react(&actor, &mut state, CONTROLLER, accepted(0, vec![1]));
        react(&actor, &mut state, 2, fetch(0, 2));
        react(&actor, &mut state, CONTROLLER, accepted(1, vec![1, 2]));
        react(&actor, &mut state, 3, fetch(0, 3));
        let before = broker(&state).clone();
        assert_eq!(before.partition_epoch, 2);

        // The metadata of those two partition epochs arrives only now.
        for (partition_epoch, isr) in [(1, vec![1]), (2, vec![1, 2])] {
            let mut late = image.clone();
            (late.partition_epoch, late.isr) = (partition_epoch, isr);
            react(&actor, &mut state, CONTROLLER, Event::Metadata(late.into()));
            assert_eq!(*broker(&state), before, "partition epoch {partition_epoch}");
        }
        let Role::Leader { pending, .. } = &broker(&state).role else { panic!("b1 leads") };
        let isr = vec![(1, Some(1)), (2, Some(2)), (3, Some(3))];
        assert_eq!(*pending, Some(Proposal { isr, outcome: Outcome::Open }));
    }

    /// Rule S3: no new proposal while one is in flight, even if metadata has cleared it.
    #[test]
    fn a_cleared_proposal_holds_the_slot_until_its_response() {
        let (actor, mut state) = leader_of_three();
        let image = super::controller::initial(&actor).image;
        react(&actor, &mut state, CLIENT, Event::Produce { to: 1, acks: Acks::Leader, value: 1 });
        react(&actor, &mut state, 1, Event::LagCheck);
        assert_eq!(broker(&state).proposed_at, Some((0, 0)));
        let mut settled = image;
        (settled.partition_epoch, settled.isr) = (1, vec![1, 2]);
        react(&actor, &mut state, CONTROLLER, Event::Metadata(settled.into()));
        react(&actor, &mut state, 1, Event::LagCheck);
        let Role::Leader { pending, .. } = &broker(&state).role else { panic!("b1 leads") };
        assert_eq!((pending, broker(&state).proposed_at), (&None, Some((0, 0))));
    }

    /// Tests rule F6 (KAFKA-8400).
    #[test]
    fn only_a_broken_leader_forgets_a_log_end_when_a_fetch_fails() {
        for (faults, known) in [(&[][..], Some(0)), (&[Fault::FailedReadUpdatesProgress], None)] {
            let (mut actor, mut state) = leader_of_three();
            actor.rules = Protocol::klog_with(faults).rules();
            react(&actor, &mut state, 2, fetch(0, 2));
            react(&actor, &mut state, 2, fetch(1, 2));
            let Role::Leader { followers, .. } = &broker(&state).role else { panic!("b1 leads") };
            assert_eq!(followers[0].leo, known, "{faults:?}");
        }
    }

    /// Bug B77: truncated records that are still on disk reappear, however the process ended.
    #[test]
    fn a_non_durable_truncation_is_undone_by_any_restart() {
        let record = Record { epoch: 0, value: 7 };
        for event in [Event::Crash, Event::Stop, Event::PowerLoss { keep: 0 }] {
            let (actor, state) = leader_of_three();
            let mut truncated = broker(&state).clone();
            truncated.cut_off = vec![record];
            let mut state = NodeState::Broker(truncated);
            react(&actor, &mut state, 1, event.clone());
            assert_eq!(broker(&state).log, [record], "{event:?}");
        }
    }

    /// KAFKA-15221: reading a follower's LEO and broker epoch separately matters only if the
    /// follower has restarted in between.
    #[test]
    fn two_reads_use_the_stale_leo_only_across_a_restart() {
        let rules = Protocol::klog_with(&[Fault::EligibilityInTwoReads]).rules();
        let facts = BrokerFacts::default();
        assert_eq!(rules.leo_for_expansion(Some(5), Some(1), false, facts), Some(5));
        assert_eq!(rules.leo_for_expansion(Some(5), Some(1), true, facts), Some(1));
    }
}

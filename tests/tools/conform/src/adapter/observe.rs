//! Translates the implementation into the trace format: node states into views, frames into
//! messages.
//!
//! Frames go through the real decoders. A field that the trace format lacks must have the only
//! value possible here; anything else is an [`AdapterError::Hidden`] difference.
//! [`crate::exempt`] lists how each field of the replica is treated.
//!
//! Most functions are named after what they return. The smallest, such as `offset` and `epoch`,
//! narrow a real number to the `u8` of a trace, and fail if it does not fit.

use std::borrow::Cow;
use std::fmt;

use klog::controller::{Controller, Reassignment, WholeController};
use klog::node::{ControllerNode, Node};
use klog::replica::io::{
    AlterPartitionRequest, BrokerImage, BrokerState, MetadataImage, PartitionImage,
};
use klog::replica::isr::{IsrState, Membership, Outcome, Progress};
use klog::replica::leader::DelayedProduce;
use klog::replica::{self, Leader, Parts, Registration};
use klog::storage::disk::FsDisk;
use klog::storage::log::{Checkpoints, batch, checkpoint};
use klog::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset};
use klog::wire::{self, CorrelationId, DecodeError};
use klog_model::producers::IN_FLIGHT;
use klog_trace::action::Node as Id;
use klog_trace::assignment::Assignment;
use klog_trace::bounds::Bounds;
use klog_trace::checks::{Checks, Dispute, Grounds, History};
use klog_trace::message::{Image, Member};
use klog_trace::view::{self, BrokerState as State, PendingFlush, Session};
use klog_trace::{BrokerView, ControllerView, EpochStart, Message, Record, Role};

use super::broker::Caching;
use super::clients::PRODUCER_ID;
use super::running::Running;
use super::{AdapterError, Cluster, DIRECTORY, PARTITION, Storage, TOPIC_ID};

impl<D: Storage> Cluster<D> {
    /// The complete state of a broker.
    pub fn observe(&self, id: Id) -> Result<BrokerView, AdapterError> {
        self.view(id).map(Cow::into_owned)
    }

    /// Like [`Self::observe`], but borrows a cached view.
    pub fn view(&self, id: Id) -> Result<Cow<'_, BrokerView>, AdapterError> {
        let caching = if self.memo.is_some() { Caching::On } else { Caching::Off };
        let view = self.brokers[usize::from(id) - 1].view(self.time.exact_ms(), caching);
        view.map_err(|error| match error {
            AdapterError::Hidden(what) => AdapterError::Hidden(format!("b{id}: {what}")),
            other => other,
        })
    }

    /// The complete state of the controller.
    pub fn observe_controller(&self) -> Result<ControllerView, AdapterError> {
        self.controller_view().map(Cow::into_owned)
    }

    /// Whether the controller compares logs once ISR and ELR are empty.
    pub(crate) fn elects_by_logs(&self) -> bool {
        self.controller.controller().last_known_elr().is_some()
    }

    /// Like [`Self::observe_controller`], but borrows a cached view.
    pub fn controller_view(&self) -> Result<Cow<'_, ControllerView>, AdapterError> {
        let old = self.old_controller.as_deref();
        let view = || controller_view(&self.controller, old);
        let cached = &self.controller.cache().view;
        if old.is_some() {
            return view().map(Cow::Owned);
        }
        if cached.get().is_none() {
            // Caching the view pays off because many copies of the cluster share one controller
            // state.
            let view = view()?;
            cached.get_or_init(|| view);
        }
        Ok(Cow::Borrowed(cached.get().expect("just cached")))
    }
}

/// Returns a running broker's state in the trace format. `image` is the last metadata that this
/// incarnation applied. `now_ms` decides which timestamps are within `replica.lag.time.max.ms`. It
/// is `None` with `Clock::Slow`, which ignores timestamps.
pub(super) fn broker_view<D>(
    node: &Running<D>,
    image: Option<&MetadataImage>,
    now_ms: Option<i64>,
) -> Result<BrokerView, AdapterError> {
    if let Some(why) = node.failure() {
        return Err(AdapterError::Internal(why.to_owned()));
    }

    let parts = node.replica().parts();
    check_against_metadata(&parts, image)?;
    let log = log(node)?;
    check(parts.log.leo.0 == log.len() as u64, "the LEO differs from the number of records")?;

    let mut view = BrokerView::new(broker_epoch_of(parts.config.broker_epoch)?);
    view.role = role(&parts, now_ms)?;
    view.partition_epoch = match parts.registration {
        Some(known) => to_u8("partition epoch", known.partition_epoch.0)?,
        None => 0,
    };

    let epochs = parts.log.epochs.entries().iter();
    view.epochs =
        epochs.map(|&(epoch, start)| epoch_start(epoch, start)).collect::<Result<_, _>>()?;
    view.hw = offset(parts.log.hw)?;
    view.proposed_at = parts.in_flight.map(proposed_at).transpose()?;
    view.waiting = delayed_produces(&parts, &log)?;
    view.log_start = offset(parts.log.start)?;
    view.log = log;
    view.flushes_appends = node.replica().is_relied_on();
    view.doubts_log_start = node.replica().doubts_log_start();

    // `checks` is what the metadata tells a replica so that it can notice a leader's lost records.
    // The real controller sends them even for a trace without klog's safeguards, which shows none.
    // In such a replay `deletable`, the offset below which records may be deleted, stays unknown.
    let shown = node.replica().checks().filter(|checks| checks.deletable.is_some());
    view.checks = shown.map(checks).transpose()?;
    view.objection = node.replica().objection().map(|(_, why)| grounds(why)).transpose()?;
    Ok(view)
}

fn checks(real: replica::io::Checks) -> Result<Checks, AdapterError> {
    Ok(Checks {
        defends_from: real.defends_from.map(epoch).transpose()?,
        deletable: real.deletable.map(offset).transpose()?,
        had_records: real.had_records,
        awaits_start: real.awaits_start,
        epoch_start: real.epoch_start.map(offset).transpose()?,
    })
}

pub(super) fn grounds(real: replica::Grounds) -> Result<Grounds, AdapterError> {
    match real {
        replica::Grounds::Committed { epoch, hw } => epoch_start(epoch, hw).map(Grounds::Committed),
        replica::Grounds::LogStart(start) => offset(start).map(Grounds::LogStart),
        replica::Grounds::EmptyLog => Ok(Grounds::EmptyLog),
        replica::Grounds::NewerEpoch(_) => {
            Err(AdapterError::hidden(format!("it objects with {real:?}")))
        }
    }
}

/// Returns the flush in progress, if any. `began` is the LEO at which it began.
pub(super) fn flushing(
    node: &Node,
    began: Option<u8>,
) -> Result<Option<PendingFlush>, AdapterError> {
    let running = began.zip(node.log().flushing());
    running.map(|(upto, uncut)| Ok(PendingFlush { upto, uncut: offset(uncut)? })).transpose()
}

/// Returns every record on disk, preceded by placeholders for the records below the log start. A
/// placeholder has the deleted record's value if the node still remembers that batch.
fn log<D>(node: &Running<D>) -> Result<Vec<Record>, AdapterError> {
    let mut records = vec![Record::DELETED; offset(node.log().start())?.into()];
    for (deleted, sequence) in node.deleted_batches(PRODUCER_ID) {
        records[deleted.0 as usize].value = to_u8("value", sequence + 1)?;
    }
    records.extend_from_slice(&node.stored.records);
    Ok(records)
}

/// Reads the records from the log start on.
pub(super) fn stored_records(node: &Node) -> Result<Vec<Record>, AdapterError> {
    let log = node.log();
    let mut records = Vec::new();
    let mut first_error = None;
    log.for_each_record(log.start(), log.leo(), |leader_epoch, found| {
        match record(leader_epoch, found) {
            Ok(found) => records.push(found),
            Err(error) => first_error = first_error.take().or(Some(error)),
        }
    })?;
    match first_error {
        Some(error) => Err(error),
        None => Ok(records),
    }
}

/// Gives a view the model's values for the deleted batches that are too old for a retry (rule A8).
/// The model's producer snapshot keeps those, and a real one may drop them at any time.
pub fn with_old_batches<'a>(
    found: &'a BrokerView,
    expected: &BrokerView,
    bounds: &Bounds,
) -> Cow<'a, BrokerView> {
    let mut view = Cow::Borrowed(found);
    if !bounds.has_two_producers() {
        return view;
    }

    let values = expected.log.iter().map(|record| record.value);
    let newest = values.filter(|value| *value <= bounds.records).max().unwrap_or(0);
    let old = 1..=newest.saturating_sub(IN_FLIGHT);

    for (offset, record) in (0..found.log_start).zip(&expected.log) {
        if old.contains(&record.value) && found.log[usize::from(offset)] == Record::DELETED {
            let view = view.to_mut();
            view.log[usize::from(offset)].value = record.value;

            // The value of a delayed retry is read from the log.
            for retry in view.waiting.iter_mut().filter(|retry| retry.offset == offset) {
                retry.value = record.value;
            }
        }
    }
    view
}

/// The high watermark in a data folder's checkpoint, or the offset to which the log has been
/// truncated since, if that is lower. It is 0 if there is none.
pub(super) fn hw_checkpoint(folder: &FsDisk) -> Result<u8, AdapterError> {
    let stored = checkpoint::read_offsets(folder, checkpoint::HW_FILE)?;
    let Some(high_watermark) = stored.into_values().find(|hw| hw.0 > 0) else { return Ok(0) };
    let stored = Checkpoints { high_watermark, ..Checkpoints::default() };
    offset(stored.as_amended_in(&folder.subdirectory(DIRECTORY))?.high_watermark)
}

/// Checks that the broker registrations, replica list and min ISR match the applied metadata. A
/// trace records them only for a leader.
fn check_against_metadata(
    parts: &Parts<'_>,
    image: Option<&MetadataImage>,
) -> Result<(), AdapterError> {
    let Some(image) = image else {
        return check(
            parts.registration.is_none() && parts.brokers.is_empty(),
            "it has metadata that this incarnation did not apply",
        );
    };
    check(
        *parts.brokers == image.brokers,
        "its broker registrations differ from the applied metadata",
    )?;

    let Some(registration) = parts.registration else { return Ok(()) };
    let Registration { leader: _, leader_epoch: _, partition_epoch: _, replicas, min_isr } =
        registration;
    check(
        *replicas == image.partition.replicas && *min_isr == image.partition.min_isr,
        "its replicas or min ISR differ from the applied metadata",
    )
}

/// The leader epoch and partition epoch of a proposal.
fn proposed_at(proposal: &AlterPartitionRequest) -> Result<(u8, u8), AdapterError> {
    let partition_epoch = to_u8("partition epoch", proposal.partition_epoch.0)?;
    Ok((epoch(proposal.leader_epoch)?, partition_epoch))
}

fn role(parts: &Parts<'_>, now_ms: Option<i64>) -> Result<Role, AdapterError> {
    match (parts.role, parts.registration) {
        // A broker without a replica, or one that is elected but does not lead, follows nobody.
        (replica::Role::Idle, Some(known))
            if !known.replicas.contains(&parts.id) || known.leader == Some(parts.id) =>
        {
            Ok(Role::Follower {
                epoch: epoch(known.leader_epoch)?,
                leader: None,
                truncating: false,
            })
        }
        (replica::Role::Idle, _) => Ok(Role::None),
        (replica::Role::Follower, Some(known)) => Ok(Role::Follower {
            epoch: epoch(known.leader_epoch)?,
            leader: known.leader.map(broker).transpose()?,
            // There is no truncation phase: divergence is detected by Fetch.
            truncating: false,
        }),
        (replica::Role::Leader(leading), Some(known)) => leader(parts, known, leading, now_ms),
        (replica::Role::Failed, _) => Err(AdapterError::Internal("a write failed".to_owned())),
        (_, None) => Err(AdapterError::hidden("a role without a registration")),
    }
}

fn leader(
    parts: &Parts<'_>,
    registration: &Registration,
    leading: &Leader,
    now_ms: Option<i64>,
) -> Result<Role, AdapterError> {
    let Leader { epoch_start, isr, waiting: _ } = leading;
    let IsrState { leader, membership, followers } = isr;
    check(*leader == parts.id, "its ISR state names another leader")?;
    let committed = membership.committed().iter().copied();
    Ok(Role::Leader {
        epoch: epoch(registration.leader_epoch)?,
        epoch_start: offset(*epoch_start)?,
        isr: committed.map(broker).collect::<Result<_, _>>()?,
        pending: pending(parts, registration, membership)?,
        followers: followers
            .iter()
            .map(|(id, progress)| follower(parts, *id, progress, now_ms))
            .collect::<Result<_, _>>()?,
        min_isr: to_u8("min ISR", registration.min_isr)?,
        known: states(parts.brokers.iter())?,
    })
}

fn follower(
    parts: &Parts<'_>,
    id: BrokerId,
    progress: &Progress,
    now_ms: Option<i64>,
) -> Result<view::FollowerState, AdapterError> {
    let Progress { leo, leader_leo_at_fetch, last_fetch_ms, last_caught_up_ms, broker_epoch } =
        *progress;
    let heard = |now_ms: i64| -> Result<view::FetchRecency, AdapterError> {
        let limit_ms = parts.config.lag_max_ms;
        let is_recent = |time_ms: Option<i64>| {
            time_ms.is_some_and(|time_ms| (now_ms - limit_ms..=now_ms).contains(&time_ms))
        };
        let previous = leader_leo_at_fetch.filter(|_| is_recent(last_fetch_ms));
        Ok(view::FetchRecency {
            caught_up: is_recent(last_caught_up_ms),
            previous: previous.map(offset).transpose()?,
        })
    };
    Ok(view::FollowerState {
        broker: broker(id)?,
        leo: leo.map(offset).transpose()?,
        broker_epoch: broker_epoch.map(broker_epoch_of).transpose()?,
        heard: now_ms.map(heard).transpose()?,
    })
}

/// Returns the delayed produces, which only a leader has.
fn delayed_produces(
    parts: &Parts<'_>,
    log: &[Record],
) -> Result<Vec<view::DelayedProduce>, AdapterError> {
    let (replica::Role::Leader(leading), Some(known)) = (parts.role, parts.registration) else {
        return Ok(Vec::new());
    };
    leading.waiting.values().map(|produce| delayed_produce(known, produce, log)).collect()
}

fn delayed_produce(
    registration: &Registration,
    produce: &DelayedProduce,
    log: &[Record],
) -> Result<view::DelayedProduce, AdapterError> {
    let DelayedProduce { base, required, epoch: produce_epoch, deadline_ms: _ } = *produce;
    check(
        required.0 == base.0 + 1 && produce_epoch == registration.leader_epoch,
        "a delayed produce of another epoch, or of more than one record",
    )?;
    let record_offset = offset(base)?;
    let record = log.get(usize::from(record_offset));
    let lost = || AdapterError::hidden("a produce waits for a record that is not in the log");
    let value = record.ok_or_else(lost)?.value;
    Ok(view::DelayedProduce { offset: record_offset, value, epoch: epoch(produce_epoch)? })
}

fn pending(
    parts: &Parts<'_>,
    registration: &Registration,
    membership: &Membership,
) -> Result<Option<view::Proposal>, AdapterError> {
    let Membership::Pending { isr: _, proposal, outcome } = membership else {
        return Ok(None);
    };
    let AlterPartitionRequest {
        broker: proposer,
        broker_epoch,
        leader_epoch,
        partition_epoch,
        isr: members,
    } = proposal;
    check(
        (*proposer, *broker_epoch) == (parts.id, parts.config.broker_epoch)
            && (*leader_epoch, *partition_epoch)
                == (registration.leader_epoch, registration.partition_epoch),
        "a pending proposal with a stale broker, leader or partition epoch",
    )?;
    let member =
        |&(id, member_epoch): &(BrokerId, Option<BrokerEpoch>)| -> Result<Member, AdapterError> {
            Ok((broker(id)?, member_epoch.map(broker_epoch_of).transpose()?))
        };
    Ok(Some(view::Proposal {
        isr: members.iter().map(member).collect::<Result<_, _>>()?,
        outcome: match outcome {
            Outcome::Open => view::Outcome::Open,
            Outcome::Unknown => view::Outcome::Unknown,
        },
    }))
}

/// The registrations, broker 1 first.
fn states<'a>(
    brokers: impl Iterator<Item = (&'a BrokerId, &'a BrokerImage)>,
) -> Result<Vec<State>, AdapterError> {
    (1..)
        .zip(brokers)
        .map(|(number, (id, image))| {
            check(broker(*id)? == number, "a broker is not registered")?;
            let BrokerImage { epoch, state } = *image;
            let state = match state {
                BrokerState::Active => Session::Active,
                BrokerState::Fenced => Session::Fenced,
                BrokerState::ShuttingDown => Session::ShuttingDown,
            };
            Ok(State { epoch: broker_epoch_of(epoch)?, state })
        })
        .collect()
}

/// Returns the controller's view. `old` is a previous controller that does not know yet that it was
/// replaced.
fn controller_view(
    node: &ControllerNode,
    old: Option<&ControllerNode>,
) -> Result<ControllerView, AdapterError> {
    let controller = node.controller();
    check_unshown(&controller.whole())?;
    let last_broker_epoch = broker_epoch_of(controller.last_broker_epoch())?;
    let mut view = ControllerView::new(controller_image(controller)?, last_broker_epoch);
    view.old = old.map(|old| controller_image(old.controller())).transpose()?;
    let last_known_elr = controller.last_known_elr().into_iter().flatten();
    view.last_known_elr = last_known_elr.map(broker).collect::<Result<_, _>>()?;
    view.dispute = dispute(controller)?;
    Ok(view)
}

/// Checks the controller's fields that no view has.
fn check_unshown(whole: &WholeController) -> Result<(), AdapterError> {
    let is_fenced = |id| whole.brokers[id].state == BrokerState::Fenced;
    check(!whole.sessions.keys().any(is_fenced), "a fenced broker has a session")?;
    // The model has all reports and their effect in one step, so none may be left between steps.
    check(whole.reports.is_empty(), "the controller has kept a log report")?;
    // A flush report counts only in its own partition epoch.
    let is_void = |epoch: &_| *epoch < whole.partition.partition_epoch;
    check(whole.flushing.values().all(is_void), "the controller has kept a flush report")?;

    // No broker of the model knows that it runs on a backup, and only compaction, which the model
    // lacks, causes a false alarm.
    check(whole.restored.is_empty(), "a log counts as restored")?;
    check(whole.must_follow.is_none(), "an objection was a false alarm")
}

fn dispute(controller: &Controller) -> Result<Option<Dispute>, AdapterError> {
    let Some(real) = controller.dispute() else { return Ok(None) };
    let accused = real.accused.ok_or_else(|| AdapterError::hidden("it distrusts its metadata"))?;
    let lacks = real.accusation.map(|record| epoch_start(record.epoch, record.hw)).transpose()?;
    let mut dispute = Dispute::new(broker(accused.broker)?, epoch(accused.leader_epoch)?, lacks);
    dispute.has_restarted = controller.brokers()[&accused.broker].epoch != accused.broker_epoch;
    Ok(Some(dispute))
}

fn history(controller: &Controller) -> Result<Option<History>, AdapterError> {
    // This offset is known exactly if the replay has klog's safeguards. Other traces have no
    // history.
    let Some(deletable) = controller.deletable() else { return Ok(None) };
    let mut history = History {
        unclean_epoch: epoch(controller.unclean_epoch())?,
        has_forked: controller.has_forked(),
        deletable: Some(offset(deletable)?),
        had_records: controller.had_records(),
        awaits_start: controller.awaits_start(),
        reused: controller.epoch_starts().map_or(Ok(0), |starts| offset(starts.reused))?,
        is_choice_pending: controller.is_choice_pending(),
        ..History::default()
    };
    if let Some(horizon) = controller.horizon() {
        history.horizon.oldest = epoch(horizon.oldest)?;
        history.horizon.chosen = horizon.chosen.map(epoch).transpose()?;
        history.horizon.forgettable = horizon.forgettable.map(epoch).transpose()?;
    }
    Ok(Some(history))
}

fn controller_image(controller: &Controller) -> Result<Image, AdapterError> {
    let PartitionImage {
        leader,
        leader_epoch,
        partition_epoch,
        replicas,
        isr,
        elr,
        last_leader,
        min_isr,
    } = controller.partition();
    let brokers = |ids: &std::collections::BTreeSet<BrokerId>| {
        ids.iter().copied().map(broker).collect::<Result<_, _>>()
    };

    let Reassignment { adding, removing } = controller.reassignment();
    let replicas = replicas.iter().copied().map(broker).collect::<Result<_, _>>()?;
    let assignment =
        Assignment { replicas, adding: brokers(adding)?, removing: brokers(removing)? };

    let registered = states(controller.brokers().iter())?;
    let mut image = Image::new(assignment, to_u8("min ISR", *min_isr)?, registered);
    image.leader = leader.map(broker).transpose()?;
    image.leader_epoch = epoch(*leader_epoch)?;
    image.partition_epoch = to_u8("partition epoch", partition_epoch.0)?;
    image.isr = brokers(isr)?;
    image.elr = brokers(elr)?;
    image.last_leader = last_leader.map(broker).transpose()?;
    // Every broker's notice has the same value here.
    image.had_unclean_election = controller.notice(BrokerId(1)).had_unclean_election;
    image.history = history(controller)?;
    for &(epoch, start) in controller.epoch_starts().iter().flat_map(|starts| &starts.entries) {
        image.epoch_starts.push(epoch_start(epoch, start)?);
    }
    Ok(image)
}

/// Decodes a request sent by broker `from`.
pub(super) fn request(from: Id, frame: &[u8]) -> Result<(CorrelationId, Message), AdapterError> {
    let (header, request) = wire::RequestBody::decode(frame).map_err(undecodable)?;
    let message = match request {
        wire::RequestBody::Fetch(fetch) => self::fetch(from, fetch)?,
        wire::RequestBody::AlterPartition(alter) => alter_partition(from, alter)?,
        other => return Err(AdapterError::hidden(format!("a broker sent {other:?}"))),
    };
    Ok((header.correlation_id, message))
}

fn fetch(from: Id, fetch: wire::FetchRequest<'_>) -> Result<Message, AdapterError> {
    let wire::ReplicaState { replica_id, replica_epoch } = fetch.replica_state;
    check(replica_id == Some(BrokerId(from.into())), "a fetch with another broker's id")?;
    let topic = only("a fetch", fetch.topics)?;
    let partition = only("a fetch", topic.partitions)?;
    check(
        (topic.topic_id, partition.partition) == (TOPIC_ID, PARTITION),
        "a fetch for another partition",
    )?;
    let missing = "a fetch without an epoch or a log start";
    Ok(Message::Fetch {
        epoch: epoch(partition.current_leader_epoch.ok_or(AdapterError::hidden(missing))?)?,
        offset: offset(partition.fetch_offset)?,
        last_epoch: partition.last_fetched_epoch.map(epoch).transpose()?,
        broker_epoch: broker_epoch_of(replica_epoch.ok_or(AdapterError::hidden(missing))?)?,
        log_start: offset(partition.log_start_offset.ok_or(AdapterError::hidden(missing))?)?,
    })
}

fn alter_partition(from: Id, alter: wire::AlterPartitionRequest) -> Result<Message, AdapterError> {
    check(alter.broker_id == BrokerId(from.into()), "an AlterPartition with another broker's id")?;
    let topic = only("an AlterPartition", alter.topics)?;
    let partition = only("an AlterPartition", topic.partitions)?;
    check(
        (topic.topic_id, partition.partition) == (TOPIC_ID, PARTITION),
        "an AlterPartition for another partition",
    )?;
    let member = |member: &wire::IsrMember| -> Result<Member, AdapterError> {
        Ok((broker(member.broker_id)?, member.broker_epoch.map(broker_epoch_of).transpose()?))
    };
    Ok(Message::AlterPartition {
        broker_epoch: broker_epoch_of(alter.broker_epoch)?,
        leader_epoch: epoch(partition.leader_epoch)?,
        partition_epoch: to_u8("partition epoch", partition.partition_epoch.0)?,
        isr: partition.new_isr.iter().map(member).collect::<Result<_, _>>()?,
    })
}

/// Decodes the response to `request`.
pub(super) fn response(
    request: &Message,
    frame: &[u8],
) -> Result<(CorrelationId, Message), AdapterError> {
    let response = wire::decode_response(frame).map_err(undecodable)?;
    let id = response.correlation_id;
    let message = match *request {
        Message::Fetch { epoch, offset, .. } => {
            fetch_response((epoch, offset), response.body().map_err(undecodable)?)?
        }
        Message::AlterPartition { leader_epoch, partition_epoch, .. } => {
            let proposed_at = (leader_epoch, partition_epoch);
            alter_partition_response(proposed_at, response.body().map_err(undecodable)?)?
        }
        Message::EpochEnd { .. } => {
            return Err(AdapterError::hidden(
                "a broker sent OffsetsForLeaderEpoch, but it finds divergence by Fetch",
            ));
        }
        Message::FetchAnswer { .. }
        | Message::EpochEndAnswer { .. }
        | Message::AlterPartitionAnswer { .. } => {
            return Err(AdapterError::hidden("a response to a response"));
        }
    };
    Ok((id, message))
}

fn fetch_response(
    (of_epoch, of_offset): (u8, u8),
    response: wire::FetchResponse<'_>,
) -> Result<Message, AdapterError> {
    check(response.error == ErrorCode::None, "a top-level error in a fetch response")?;
    let partition = only("a response", only("a response", response.topics)?.partitions)?;
    let rejected = partition.error != ErrorCode::None;
    // The follower ignores the log start offset unless the error code is one of these.
    let has_log_start = matches!(partition.error, ErrorCode::None | ErrorCode::OffsetOutOfRange);
    let log_start = partition.log_start_offset.filter(|_| has_log_start);
    check(log_start.is_some() == has_log_start, "a fetch response without a log start")?;
    // The follower ignores the high watermark of an error response, so a trace records it as 0.
    let hw = match partition.high_watermark.filter(|_| !rejected) {
        Some(hw) => offset(hw)?,
        None if rejected => 0,
        None => return Err(AdapterError::hidden("a fetch response without a high watermark")),
    };
    let diverging = partition.diverging_epoch;
    Ok(Message::FetchAnswer {
        of_epoch,
        of_offset,
        error: partition.error.code(),
        hw,
        log_start: log_start.map_or(Ok(0), offset)?,
        records: records(of_offset, partition.records.unwrap_or_default())?,
        diverging: diverging.map(|end| epoch_start(end.epoch, end.end_offset)).transpose()?,
    })
}

/// The records of a fetch response, whose offsets must be consecutive from `first`.
fn records(first: u8, mut bytes: &[u8]) -> Result<Vec<Record>, AdapterError> {
    let mut records = Vec::new();
    let malformed = |e| AdapterError::hidden(format!("records in a fetch response: expected {e}"));
    while !bytes.is_empty() {
        let header = batch::verify(bytes).map_err(malformed)?;
        let (batch_bytes, rest) = bytes.split_at(header.bytes as usize);
        let leader_epoch =
            header.leader_epoch.ok_or(AdapterError::hidden("a batch without a leader epoch"))?;
        for record in batch::records(batch_bytes).map_err(malformed)? {
            let record = record.map_err(malformed)?;
            check(
                record.offset.0 == u64::from(first) + records.len() as u64,
                "a gap between the records of a fetch response",
            )?;
            records.push(self::record(leader_epoch, &record)?);
        }
        bytes = rest;
    }
    Ok(records)
}

fn record(leader_epoch: Epoch, record: &batch::Record<'_>) -> Result<Record, AdapterError> {
    match record.value {
        Some(&[value]) => Ok((epoch(leader_epoch)?, value).into()),
        other => Err(AdapterError::hidden(format!("no producer sent the record value {other:?}"))),
    }
}

fn alter_partition_response(
    (of_leader_epoch, of_partition_epoch): (u8, u8),
    response: wire::AlterPartitionResponse,
) -> Result<Message, AdapterError> {
    let rejected = |error: ErrorCode| Message::AlterPartitionAnswer {
        of_leader_epoch,
        of_partition_epoch,
        error: error.code(),
        leader_epoch: 0,
        partition_epoch: 0,
        isr: Vec::new(),
    };
    if response.error != ErrorCode::None {
        return Ok(rejected(response.error));
    }
    let partition = only("a response", only("a response", response.topics)?.partitions)?;
    if partition.error != ErrorCode::None {
        return Ok(rejected(partition.error));
    }
    let missing = AdapterError::hidden("an AlterPartition response without a leader epoch");
    Ok(Message::AlterPartitionAnswer {
        of_leader_epoch,
        of_partition_epoch,
        error: 0,
        leader_epoch: epoch(partition.leader_epoch.ok_or(missing)?)?,
        partition_epoch: to_u8("partition epoch", partition.partition_epoch.0)?,
        isr: partition.isr.into_iter().map(broker).collect::<Result<_, _>>()?,
    })
}

fn undecodable(error: DecodeError) -> AdapterError {
    AdapterError::hidden(format!("cannot decode a frame of the implementation: {error}"))
}

/// Fails with `AdapterError::Hidden` unless the condition holds.
fn check(holds: bool, what: &str) -> Result<(), AdapterError> {
    if holds { Ok(()) } else { Err(AdapterError::hidden(what)) }
}

/// The only topic or partition of a message.
fn only<T>(what: &str, items: Vec<T>) -> Result<T, AdapterError> {
    let mut items = items.into_iter();
    match (items.next(), items.next()) {
        (Some(item), None) => Ok(item),
        _ => Err(AdapterError::hidden(format!("{what} is not for exactly one partition"))),
    }
}

pub(super) fn broker(id: BrokerId) -> Result<Id, AdapterError> {
    to_u8("broker", id.0)
}

pub(super) fn epoch(epoch: Epoch) -> Result<u8, AdapterError> {
    to_u8("leader epoch", epoch.0)
}

pub(super) fn offset(offset: Offset) -> Result<u8, AdapterError> {
    to_u8("offset", offset.0)
}

fn broker_epoch_of(epoch: BrokerEpoch) -> Result<u8, AdapterError> {
    to_u8("broker epoch", epoch.0)
}

fn epoch_start(leader_epoch: Epoch, start: Offset) -> Result<EpochStart, AdapterError> {
    Ok(EpochStart { epoch: epoch(leader_epoch)?, offset: offset(start)? })
}

/// Narrows a number of the implementation to the `u8` that traces use.
pub(super) fn to_u8<N>(what: &str, number: N) -> Result<u8, AdapterError>
where
    N: Copy + fmt::Display + TryInto<u8>,
{
    let too_big = |_| AdapterError::hidden(format!("{what} {number} does not fit a trace"));
    number.try_into().map_err(too_big)
}

#[cfg(test)]
mod tests {
    use klog::controller::Elr;

    use super::*;

    #[test]
    fn a_wrong_value_in_a_controller_field_that_no_view_has_is_a_difference() {
        const ID: BrokerId = BrokerId(1);
        const REPORT: &str =
            r#"{"broker": 1, "broker_epoch": 1, "leader_epoch": 0, "leo": 0, "epochs": []}"#;
        let errors: [fn(&mut WholeController); 5] = [
            |whole| whole.brokers.get_mut(&ID).unwrap().state = BrokerState::Fenced,
            |whole| whole.reports = [(ID, serde_json::from_str(REPORT).unwrap())].into(),
            |whole| whole.flushing = [(ID, whole.partition.partition_epoch)].into(),
            |whole| whole.restored = [ID].into(),
            |whole| whole.must_follow = Some((ID, Epoch(0))),
        ];
        for plant in errors {
            let mut whole = Controller::at_version_1(vec![ID], 1, Elr::On).whole();
            whole.sessions.insert(ID, 0);
            assert!(check_unshown(&whole).is_ok());
            plant(&mut whole);
            assert!(check_unshown(&whole).is_err(), "{whole:?}");
        }
    }
}

//! Runs the model's controller on one input, with the ids and epochs of a real cluster.
//!
//! The model works on small numbers, so every function here has three parts. It converts the state
//! through a `Window`. It runs the model's `on_event` on that *view*. Then `adopt` converts the
//! view back.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klog::controller::{
    CheckInput, ControllerEffect, ControllerInput, Elr, FlushReport, MoveOutcome, Objection,
    Reassignment, RecoveryInput, UncleanElection,
};
use klog::process_log::line::ControllerState;
use klog::replica::Grounds;
use klog::replica::io::{AlterPartitionResponse, BrokerState, MetadataImage, PartitionImage};
use klog::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};
use klog_model::controller::checks::objection_counts;
use klog_model::controller::on_event;
use klog_model::controller::reassignment::relied_on;
use klog_model::node::{Event, NodeActor, Outbox};
use klog_model::rules::Rules;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::assignment::BrokerSet;
use klog_trace::bounds;
use klog_trace::view::{Policy, Session};
use klog_trace::{ControllerView, Message, checks};

use super::election::Election;
use super::history::{Dispute, tail_of};
use super::images::Extras;
use super::window::{Window, error_code, sent};

/// The most replicas that the model can reassign a partition to.
pub const MAX_TARGET: usize = 8;

/// The state of the model's controller.
#[derive(Clone)]
pub struct State {
    /// The part of the state that a process log shows after each step.
    pub shows: ControllerState,
    pub extras: Extras,
    /// The partition epoch of each replica's last flush report.
    pub flush_reports: BTreeMap<BrokerId, PartitionEpoch>,
    /// The state for electing a leader by comparing the replicas' logs. It is `None` at metadata
    /// version 1.
    pub election: Option<Election>,
}

impl State {
    pub fn new(shows: ControllerState) -> Self {
        Self { shows, extras: Extras::default(), flush_reports: BTreeMap::new(), election: None }
    }
}

/// Returns the expected initial state of a partition. The model starts with every replica active. A
/// real partition may start with only some active: they form the ISR, and the first one leads.
/// The assignment, the registrations and the settings are taken from the `logged` state.
pub fn created(logged: &ControllerState) -> Result<ControllerState, String> {
    let MetadataImage { partition: PartitionImage { replicas, min_isr, .. }, brokers } =
        &logged.image;
    let registered: BTreeSet<_> = replicas.iter().filter(|id| brokers.contains_key(id)).collect();
    if registered.len() != replicas.len() || *min_isr == 0 {
        return Err("a partition needs a min ISR, and registered replicas, each once".to_owned());
    }

    let active = || replicas.iter().copied().filter(|id| brokers[id].state == BrokerState::Active);
    let partition = PartitionImage {
        leader: Some(active().next().ok_or("a partition needs an active replica")?),
        leader_epoch: Epoch(0),
        partition_epoch: PartitionEpoch(0),
        replicas: replicas.clone(),
        isr: active().collect(),
        elr: BTreeSet::new(),
        last_leader: None,
        min_isr: *min_isr,
    };
    let last_broker_epoch = brokers.values().map(|broker| broker.epoch).max().unwrap_or_default();
    let image = MetadataImage { partition, brokers: brokers.clone() };
    Ok(ControllerState { image, last_broker_epoch, ..*logged })
}

/// Applies an input and returns its effects, or says why the model has no such step.
pub fn step(state: &mut State, input: &ControllerInput) -> Result<Vec<ControllerEffect>, String> {
    let (mut window, (mut view, event)) =
        Window::around(|window| (view_of(state, window), event_of(input, window)));
    let (from, event) = event.ok_or("the model's controller has no clock")?;
    // The model never makes a request that cannot succeed, such as a move of the leadership to a
    // broker outside the ISR. The real controller gets such requests, and must reject them.
    if !is_enabled(&state.shows, input, &view, from) {
        return rejection(&state.shows, input).map(|response| vec![response]);
    }

    let is_new_broker = matches!(input, ControllerInput::Register { broker, .. }
        if !state.shows.image.brokers.contains_key(broker));
    let actor = actor_of(state, is_new_broker, &window);
    let mut outbox = Outbox::new();
    on_event(&actor, &mut view, from, event, &mut outbox);
    adopt(state, &view, false, &mut window);

    let effect = |(to, event)| effect_of(input, to, &event, &window);
    let mut effects: Vec<_> = sent(outbox).map(effect).collect();
    // The model does not respond to the operator, so add the real controller's response.
    if let ControllerInput::MoveLeader { to } = *input {
        effects.push(ControllerEffect::AnswerMoveLeader { to, outcome: MoveOutcome::Moved });
    }
    Ok(effects)
}

/// Applies a reassignment, or cancels it if there is no target (rules J1 to J4). A request that
/// changes nothing publishes no metadata.
pub fn reassign(
    state: &mut State,
    target: Option<&[BrokerId]>,
) -> Result<Vec<ControllerEffect>, String> {
    let before = &state.shows.image;
    let is_enabled = if let Some(target) = target {
        // The target must list registered brokers, each once.
        let registered = before.brokers.keys().filter(|id| target.contains(id)).count();
        registered > 0 && registered == target.len()
    } else {
        let Reassignment { adding, removing } = &state.extras.in_progress;
        let is_in_progress = !adding.is_empty() || !removing.is_empty();
        let would_empty_isr = before.partition.isr.is_subset(adding);
        is_in_progress && !would_empty_isr
    };
    if !is_enabled {
        return Err(format!("the model has no such step in {}", super::json(before)));
    }

    // The window numbers the target's brokers from 1, in the target's order.
    let target = target.unwrap_or_default();
    let (mut window, mut view) = Window::around(|window| {
        window.first = target.to_vec();
        view_of(state, window)
    });
    let to = BrokerSet::try_from((1..=target.len() as Node).collect::<Vec<_>>())?;

    let actor = actor_of(state, false, &window);
    let partition_epoch_before = view.image.partition_epoch;
    on_event(&actor, &mut view, CONTROLLER, Event::Reassign { to }, &mut Outbox::new());
    adopt(state, &view, false, &mut window);

    if view.image.partition_epoch == partition_epoch_before {
        return Ok(Vec::new());
    }
    Ok(vec![ControllerEffect::Metadata(state.shows.image.clone())])
}

/// Applies a flush report, and completes the reassignment if it is the last one (rule J12).
pub fn confirm_flush(
    state: &mut State,
    report: FlushReport,
) -> Result<Vec<ControllerEffect>, String> {
    let (mut window, mut view) = Window::around(|window| view_of(state, window));
    let actor = actor_of(state, false, &window);
    // These are the ISR members that will stay. The others are dropped only once each of these has
    // reported a flush in the current partition epoch.
    let remaining = window.real_brokers(&relied_on(&actor, &view.image));
    let current = state.shows.image.partition.partition_epoch;
    if report.partition_epoch != current || !remaining.contains(&report.broker) {
        return Err(format!("this report is not valid in {}", super::json(&state.shows.image)));
    }

    state.flush_reports.insert(report.broker, current);
    if remaining.iter().any(|id| state.flush_reports.get(id) != Some(&current)) {
        return Ok(Vec::new());
    }

    on_event(&actor, &mut view, CONTROLLER, Event::CompleteReassignment, &mut Outbox::new());
    adopt(state, &view, false, &mut window);
    Ok(vec![ControllerEffect::Metadata(state.shows.image.clone())])
}

/// Applies a log report or a forced election (rules Y4 to Y8). `shown` is the logged leader, which
/// a forced election uses as the operator's choice.
pub fn recover(
    state: &mut State,
    input: &RecoveryInput,
    shown: Option<BrokerId>,
) -> Result<Vec<ControllerEffect>, String> {
    let election = state.election.as_mut().ok_or("this partition has no election by logs")?;
    // A report yields a leader only if it decides the election. The other input is a forced
    // election.
    let leader = match input {
        RecoveryInput::Report(report) => {
            election.report(report, &state.shows.image, state.extras.history)?
        }
        RecoveryInput::ElectAnyway => Some(shown.ok_or("a forced election has no leader")?),
    };
    let Some(leader) = leader else { return Ok(Vec::new()) };

    let winner = election.report_of(leader).ok_or("leader sent no report")?;
    if let Some(history) = &mut state.extras.history {
        // An objection is refuted if the deposed leader turns out to have the record. `settle` then
        // obliges the objector to follow it in the new epoch. Either way it ends the dispute.
        let is_refuted = history.dispute.is_some_and(|dispute| election.refutes(dispute));
        let epoch = Epoch(state.shows.image.partition.leader_epoch.0 + 1);
        history.settle(winner, is_refuted, epoch);
    }

    // The leader is chosen, so the model's controller only has to install it.
    let (mut window, (mut view, to)) =
        Window::around(|window| (view_of(state, window), window.node(leader)));
    let actor = actor_of(state, false, &window);
    on_event(&actor, &mut view, CONTROLLER, Event::Move { to }, &mut Outbox::new());
    let is_by_logs = *input != RecoveryInput::ElectAnyway;
    adopt(state, &view, is_by_logs, &mut window);
    Ok(vec![ControllerEffect::Metadata(state.shows.image.clone())])
}

/// Applies what a replica has reported to the controller (rules W2, W3, W5, W10). It may ask to
/// delete records, say that there are records, report the log with which it begins a leader epoch,
/// say that it runs on a backup, or object to its leader.
pub fn check(state: &mut State, input: CheckInput) -> Result<Vec<ControllerEffect>, String> {
    let partition = &state.shows.image.partition;
    let is_led_in = |epoch| partition.leader.is_some() && partition.leader_epoch == epoch;
    let history = state.extras.history.as_mut().ok_or("its replicas do not check each other")?;

    match input {
        // The allowed offset only rises. `None` means that it is unknown, and is below any offset.
        CheckInput::AllowDeletion { leader_epoch, below }
            if is_led_in(leader_epoch) && history.deletable < Some(below) =>
        {
            history.deletable = Some(below);
        }
        CheckInput::HasRecords { leader_epoch } if is_led_in(leader_epoch) => {
            history.had_records = true;
        }
        // `begun` has the last leader epoch whose start is recorded, so each epoch begins once. It
        // is `None` below metadata version 4, which records no starts.
        CheckInput::BeginEpoch { leader_epoch, log }
            if is_led_in(leader_epoch)
                && history.begun.is_some_and(|(begun, _)| begun < leader_epoch) =>
        {
            // An outdated log may hold records that a forgotten start would have cut off, so its
            // leader is deposed (rule EP5). The winner of an unclean election, whose choice is
            // pending until this step, keeps its log all the same (rule EP6).
            let election = state.election.get_or_insert_default();
            if election.starts.is_outdated(tail_of(log)) && !election.is_choice_pending(*history) {
                return Ok(depose(state, None, None));
            }

            // The epoch starts at the leader's LEO, or lower if the earlier starts cut its log. If
            // the log is kept although it is outdated, or they would cut it below its high
            // watermark, it `rewrites_history`: even the records below the start may be others than
            // before.
            let beginning = election.starts.begin(leader_epoch, tail_of(log));
            history.begun = Some((leader_epoch, Some(beginning.start)));

            // Offsets that may have been deleted can now be written again, with other records. For
            // example, the records below 10 may be deleted, and a leader begins at offset 4.
            // Followers must then doubt their log start, as after an unclean election (rule T11).
            if let Some(deletable) = history.deletable
                && (beginning.start < deletable || beginning.rewrites_history)
            {
                history.reused = deletable;
            }
            if history.reused > Offset(0) {
                state.extras.had_unclean_election = true;
            }
            forget_starts(state);
        }
        CheckInput::Restored { broker, .. } => {
            if let Some(election) = &mut state.election {
                election.note_restored(broker);
            }
        }
        CheckInput::Object(objection) => return object(state, objection),
        // A guard above has failed, for example because the input is from an earlier leader epoch.
        _ => return Err(format!("this input is not valid in {}", super::json(&state.shows.image))),
    }
    Ok(Vec::new())
}

/// Applies an objection. It deposes the leader, provided that the model counts it.
fn object(state: &mut State, objection: Objection) -> Result<Vec<ControllerEffect>, String> {
    let Objection { broker, broker_epoch, leader_epoch, grounds, .. } = objection;
    let image = &state.shows.image;
    let history = state.extras.history.unwrap_or_default();
    let (_, (view, from, epoch, small_grounds)) = Window::around(|window| {
        let mut view = view_of(state, window);
        let deletable = history.deletable.map(|offset| window.offsets.small(offset));
        view.image.history.get_or_insert_default().deletable = deletable;
        (view, window.node(broker), window.epochs.small(leader_epoch), window.grounds(grounds))
    });

    let is_current = image.brokers.get(&broker).is_some_and(|known| known.epoch == broker_epoch);
    // An objection counts if a replica has made it in the current leader epoch, unless it is about
    // a log start that the controller has allowed. `small_grounds` is `None` if the model lacks
    // such grounds.
    let counts = |grounds| objection_counts(&view.image, from, Some(epoch), grounds);
    if !is_current || !small_grounds.is_some_and(counts) {
        return Err(format!("this objection is not valid in {}", super::json(image)));
    }

    let lacks = match grounds {
        Grounds::Committed { epoch, hw } => Some((epoch, hw)),
        _ => None,
    };
    let effects = depose(state, Some(broker), lacks);
    if let Some(election) = &mut state.election {
        // Forget the recorded starts, which may stem from the deposed leader's wrong log.
        election.distrust_starts();
    }
    Ok(effects)
}

/// Deposes the leader, after an objection or because its log is outdated (rules W5, EP5). `lacks`
/// has the epoch and the end offset of the committed record that the leader is said to lack.
fn depose(
    state: &mut State,
    objector: Option<BrokerId>,
    lacks: Option<(Epoch, Offset)>,
) -> Vec<ControllerEffect> {
    let image = &state.shows.image;
    let accused = image.partition.leader.expect("a report of its epoch counts");
    let mut history = state.extras.history.unwrap_or_default();
    history.dispute = Some(Dispute {
        objector,
        accused,
        broker_epoch: image.brokers[&accused].epoch,
        epoch: image.partition.leader_epoch,
        lacks,
    });

    // The grounds matter only to the election, which `election.rs` runs.
    let (mut window, mut view) = Window::around(|window| view_of(state, window));
    let actor = actor_of(state, false, &window);
    let event = Event::Object(checks::Grounds::EmptyLog);
    on_event(&actor, &mut view, CONTROLLER, event, &mut Outbox::new());
    adopt(state, &view, false, &mut window);

    state.extras.history = Some(history);
    if let Some(election) = &mut state.election {
        // No replica is known to have had every committed record, so empty the last known ELR.
        election.distrust();
    }
    vec![ControllerEffect::Metadata(state.shows.image.clone())]
}

/// Rule EP4: once the current epoch has begun and the ISR is full, no start below a high watermark
/// is needed.
fn forget_starts(state: &mut State) {
    let partition = &state.shows.image.partition;
    let begun = state.extras.history.and_then(|history| history.begun);
    let has_begun = begun.is_some_and(|(epoch, _)| epoch == partition.leader_epoch);
    let is_isr_full = partition.isr.len() == partition.replicas.len();
    if has_begun
        && is_isr_full
        && let Some(election) = &mut state.election
    {
        election.starts.forget();
    }
}

/// Returns the model's controller, with the rules of the partition's metadata version.
fn actor_of(state: &State, is_new_broker: bool, window: &Window) -> NodeActor {
    let mut actor = window.actor();
    actor.policy = policy(&state.shows, is_new_broker);

    let elects_by_logs = state.election.is_some();
    actor.rules.elects_by_logs = Arc::new(move || elects_by_logs);
    let is_safeguarded = state.extras.is_safeguarded;
    actor.rules.drops_after_flush = Arc::new(move || is_safeguarded);
    actor.rules.keeps_elr_without_leader = Arc::new(move || is_safeguarded);
    actor
}

/// Copies the model's state back after its step. `is_by_logs` says that the step elected a leader
/// by comparing logs, which is clean although that leader is outside the ISR and ELR.
fn adopt(state: &mut State, view: &ControllerView, is_by_logs: bool, window: &mut Window) {
    if let Some(election) = &mut state.election {
        let before = window.image(&state.shows.image, &state.extras.in_progress);
        let is_outside = |node: Node| !before.isr.contains(&node) && !before.elr.contains(&node);
        let is_unclean = !is_by_logs && view.image.leader.is_some_and(is_outside);

        if is_unclean && state.extras.is_safeguarded {
            state.extras.had_unclean_election = true;
        }
        if is_unclean && let Some(history) = &mut state.extras.history {
            history.unclean_epoch = window.epochs.real(view.image.leader_epoch);
            history.had_records = false;
        }
        election.update(&before, &view.image, is_unclean, window);
    }

    state.shows.image = window.real_image(&view.image);
    state.shows.last_broker_epoch = window.broker_epochs.real(view.last_broker_epoch);
    state.extras.in_progress = window.real_reassignment(&view.image);
    forget_starts(state);
}

/// Converts the controller's state to the model's numbers.
fn view_of(State { shows: state, extras, .. }: &State, window: &mut Window) -> ControllerView {
    // The model may increment each epoch. Give the next epochs a small number too, so that the
    // model's result can be converted back.
    let partition = &state.image.partition;
    window.epochs.small(Epoch(partition.leader_epoch.0 + 1));
    window.partition_epochs.small(PartitionEpoch(partition.partition_epoch.0 + 1));
    window.broker_epochs.small(BrokerEpoch(state.last_broker_epoch.0.saturating_add(1)));

    let last_broker_epoch = window.broker_epochs.small(state.last_broker_epoch);
    let image = window.image(&state.image, &extras.in_progress);
    let mut view = ControllerView::new(image, last_broker_epoch);

    // `election.rs` settles a dispute, so the model's controller only needs to know that there is
    // one.
    let dispute = extras.history.and_then(|history| history.dispute);
    view.dispute = dispute.map(|_| checks::Dispute::new(CONTROLLER, 0, None));
    view
}

/// Converts an input to the model's event, with its sender. The inputs that only concern time have
/// no such event.
fn event_of(input: &ControllerInput, window: &mut Window) -> Option<(Node, Event)> {
    Some(match *input {
        ControllerInput::Register { broker, clean_shutdown } => {
            let marker = clean_shutdown.map(|epoch| window.broker_epochs.small(epoch));
            (window.node(broker), Event::Register { marker })
        }
        ControllerInput::AlterPartition { from, ref request } => {
            (window.node(from), Event::Peer(Arc::new(window.proposal(request))))
        }
        ControllerInput::SessionExpired { broker } => {
            (CONTROLLER, Event::Fence { broker: window.node(broker) })
        }
        ControllerInput::Unfence { broker, .. } => {
            (CONTROLLER, Event::Unfence { broker: window.node(broker) })
        }
        ControllerInput::ShutDown { broker, .. } => {
            (CONTROLLER, Event::ShutDown { broker: window.node(broker) })
        }
        ControllerInput::MoveLeader { to } => (CONTROLLER, Event::Move { to: window.node(to) }),
        ControllerInput::ChangeMinIsr { min_isr } => {
            (CONTROLLER, Event::ChangeMinIsr { to: window.min_isr(min_isr) })
        }
        ControllerInput::Heartbeat { .. } | ControllerInput::Tick { .. } => return None,
    })
}

/// Returns the election policy for a step. Unclean elections are forbidden in the step that
/// registers a new broker, a case that the model lacks. Such a broker holds no replica, so its
/// registration must not trigger an election, even if unclean elections have just been enabled.
fn policy(state: &ControllerState, is_new_broker: bool) -> Policy {
    let elr = if state.elr == Elr::On { bounds::Elr::On } else { bounds::Elr::Off };
    let allows_unclean = state.unclean == UncleanElection::Allowed && !is_new_broker;
    let unclean =
        if allows_unclean { bounds::Unclean::Allowed } else { bounds::Unclean::Forbidden };
    Policy { elr, unclean }
}

/// Checks the conditions that the model's `enabled_controller` places on the controller's state.
fn is_enabled(
    state: &ControllerState,
    input: &ControllerInput,
    view: &ControllerView,
    from: Node,
) -> bool {
    let MetadataImage { partition, brokers } = &state.image;
    let is_registered_as = |broker: &BrokerId, epoch: &BrokerEpoch, state| {
        brokers.get(broker).is_some_and(|known| known.epoch == *epoch && known.state == state)
    };
    let session = |broker| brokers.get(broker).map_or(BrokerState::Fenced, |known| known.state);

    match input {
        ControllerInput::Register { .. } => {
            let old: Session = view.image.registered(from).state;
            Rules::correct().may_register(old)
        }
        ControllerInput::SessionExpired { broker } => session(broker) != BrokerState::Fenced,
        ControllerInput::Unfence { broker, epoch } => {
            is_registered_as(broker, epoch, BrokerState::Fenced)
        }
        ControllerInput::ShutDown { broker, epoch } => {
            is_registered_as(broker, epoch, BrokerState::Active)
        }
        ControllerInput::MoveLeader { to } => {
            session(to) == BrokerState::Active
                && partition.isr.contains(to)
                && partition.leader.is_some_and(|leader| leader != *to)
        }
        ControllerInput::ChangeMinIsr { min_isr } => *min_isr != 0 && *min_isr != partition.min_isr,
        ControllerInput::AlterPartition { from, request } => *from == request.broker,
        ControllerInput::Heartbeat { .. } | ControllerInput::Tick { .. } => false,
    }
}

/// Returns the rejection for a registration or leader move that the model has no step for.
fn rejection(state: &ControllerState, input: &ControllerInput) -> Result<ControllerEffect, String> {
    match *input {
        ControllerInput::Register { broker, .. } => {
            let error = ErrorCode::DuplicateBrokerRegistration;
            Ok(ControllerEffect::RegistrationRefused { broker, error })
        }
        ControllerInput::MoveLeader { to } => {
            let leads = state.image.partition.leader == Some(to);
            let outcome = if leads { MoveOutcome::NotNeeded } else { MoveOutcome::NotAvailable };
            Ok(ControllerEffect::AnswerMoveLeader { to, outcome })
        }
        _ => Err(format!("the model has no such step in {}", super::json(&state.image))),
    }
}

/// Converts what the model's controller sends for `input` to the effect expected of the real one.
fn effect_of(
    input: &ControllerInput,
    to: Node,
    event: &Event,
    window: &Window,
) -> ControllerEffect {
    match (event, input) {
        (Event::Metadata(image), _) => ControllerEffect::Metadata(window.real_image(image)),
        (Event::Registered { epoch }, _) => {
            let epoch = window.broker_epochs.real(*epoch);
            ControllerEffect::Registered { broker: window.broker(to), epoch }
        }
        (Event::Peer(message), ControllerInput::AlterPartition { request, .. }) => {
            let to = window.broker(to);
            let answer = match **message {
                Message::AlterPartitionAnswer { error: error @ 1.., .. } => {
                    AlterPartitionResponse::Refused(error_code(error))
                }
                Message::AlterPartitionAnswer {
                    leader_epoch, partition_epoch, ref isr, ..
                } => AlterPartitionResponse::Accepted {
                    leader: Some(to),
                    leader_epoch: window.epochs.real(leader_epoch),
                    partition_epoch: window.partition_epochs.real(partition_epoch),
                    isr: window.real_brokers(isr),
                },
                _ => unreachable!("the controller sends no {message:?}"),
            };
            ControllerEffect::AnswerAlterPartition { to, proposal: request.clone(), answer }
        }
        _ => unreachable!("the controller sends no {event:?}"),
    }
}

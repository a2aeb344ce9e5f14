//! The producers and consumers that record a history, from the model or the implementation.
//!
//! A producer sends the values 1, 2, 3, ... in order. If an idempotent producer has those, a second
//! producer may send the value after them at any time. After every step:
//!
//! - The *subscriber* polls the leader named by the controller, once that broker leads in that
//!   epoch. It keeps its position across leader changes.
//! - A *fresh consumer* per broker and leader epoch reads from the start of the log for as long as
//!   that broker believes it leads. The last one thus reads what a consumer started at the end of
//!   the run would.
//!
//! A poll returns all readable records that start at the consumer's position. A consumer that is
//! out of range restarts at the log start offset (`auto.offset.reset=earliest`). The model responds
//! from the leader's log and its rule for how far consumers may read; the implementation gets a
//! real Fetch frame.
//!
//! Recording stops once the run is *outside the safety claim*, which means that data loss is
//! expected: after an unclean election, or after min ISR brokers have lost the same committed
//! record. Without eligible leader replicas (KIP-966), it stops at any power loss.
//!
//! There are no consumer groups or committed offsets, and consumers do not detect truncation by
//! leader epoch as real ones do (KIP-320).

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;

use klog::storage::disk::MemDisk;
use klog_check::explorer::models::trace_protocol_spec;
use klog_protocol::Protocol;
use klog_replay::adapter::{AdapterError, Cluster, IdleSource, Storage};
use klog_search::record::{Purpose, record_corrected};
use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{self, System};
use klog_terms::action::Node;
use klog_terms::bounds::{Bounds, Elr};
use klog_terms::{Acks, Action, BrokerView, ClientResponse, ClusterView, Trace, World};

use super::checker::{Anomaly, Class, Consumer, History, Operation, Outcome, Record, check};

/// Kafka's `OFFSET_OUT_OF_RANGE`.
const OUT_OF_RANGE: i16 = 1;

/// Kafka's `NOT_ENOUGH_REPLICAS`: rejected before anything is written (rule A3).
const NOT_ENOUGH_REPLICAS: i16 = 19;

/// A leader's response to a poll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PollResponse {
    /// The readable records that start at the consumer's position.
    Records(Vec<Record>),
    /// The consumer's position is out of range. The value is the log start offset.
    OutOfRange(u8),
}

/// A step, as far as it concerns clients.
#[derive(Clone, Copy, Debug)]
pub struct Step<'a> {
    /// The step's action. Only produces, deletions and power losses matter here.
    pub action: Action,
    /// The responses to producers.
    pub answers: &'a [ClientResponse],
    /// How many values were appended so far.
    pub produced: u8,
}

/// All clients of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Clients {
    /// The clients' operations so far.
    pub history: History,
    /// The next offset that each consumer polls.
    positions: BTreeMap<Consumer, u8>,
    /// How many of the lowest values belong to the idempotent producer.
    idempotent_values: u8,
    /// The number of other values appended before the current step.
    produced: u8,
    is_outside_claim: bool,
}

impl Clients {
    /// The clients of a run with these bounds, before its first step.
    pub(crate) fn within(bounds: &Bounds) -> Self {
        let idempotent_values = if bounds.sends > 0 { bounds.records } else { 0 };
        Self { idempotent_values, ..Self::default() }
    }

    /// Whether recording has stopped because data loss is now expected, as after an unclean
    /// election.
    pub fn is_outside_claim(&self) -> bool {
        self.is_outside_claim
    }

    /// Records the step that led to `world`, then polls. `poll` fetches from a broker at an offset.
    pub fn record_step<E>(
        &mut self,
        step: Step<'_>,
        world: &impl World,
        mut poll: impl FnMut(Node, u8) -> Result<PollResponse, E>,
    ) -> Result<(), E> {
        // Stop recording for good once a loss is no longer a bug. The `ghost` has the history
        // variables, and knows of unclean elections, wrong disks, and too many lost copies.
        let power_lost = matches!(step.action, Action::PowerLoss { .. });
        let lost_power_without_elr = power_lost && world.policy().elr == Elr::Off;
        if world.ghost().outside_claim() || lost_power_without_elr {
            self.is_outside_claim = true;
        }
        if self.is_outside_claim {
            return Ok(());
        }

        self.produce(step);
        if let Action::DeleteRecords { broker, .. } = step.action {
            self.history.deleted = self.history.deleted.max(world.broker(broker).log_start);
        }

        // The subscriber polls only a broker that leads in the controller's newest epoch. A fresh
        // consumer polls any broker that believes it leads, even a deposed one.
        let leader = world.controller().image.leader.filter(|leader| world.leads_now(*leader));
        if let Some(leader) = leader {
            self.poll(Consumer::Subscriber, leader, &mut poll)?;
        }
        for broker in world.nodes().filter(|broker| world.is_up(*broker)) {
            if let Some(epoch) = world.leads(broker) {
                self.poll(Consumer::Newcomer { broker, epoch }, broker, &mut poll)?;
            }
        }
        Ok(())
    }

    fn produce(&mut self, Step { action, answers, produced }: Step<'_>) {
        // A new value is the next after those appended, so a rejected one is sent again. Its
        // outcome is unknown until a response comes, in this step or a later one.
        if let Action::Produce { .. } = action {
            self.history.sends.insert(self.idempotent_values + self.produced + 1, Outcome::Unknown);
        }
        self.produced = produced;
        // An acks=1 response does not promise that the record survives.
        let is_durable = !matches!(action, Action::Produce { acks: Acks::Leader, .. });
        for response in answers {
            let outcome = match (response.error, response.offset) {
                (0, Some(offset)) if is_durable => Outcome::Acknowledged(offset),
                (NOT_ENOUGH_REPLICAS, _) => Outcome::Refused,
                _ => Outcome::Unknown,
            };
            self.history.sends.insert(response.value, outcome);
        }
    }

    fn poll<E>(
        &mut self,
        consumer: Consumer,
        broker: Node,
        poll: &mut impl FnMut(Node, u8) -> Result<PollResponse, E>,
    ) -> Result<(), E> {
        let position = self.positions.entry(consumer).or_default();
        let mut response = poll(broker, *position)?;
        if let PollResponse::OutOfRange(start) = response {
            *position = start;
            response = poll(broker, start)?;
        }
        if let PollResponse::Records(records) = response
            && let Some((last, _)) = records.last()
        {
            *position = last + 1;
            self.history.polls.entry(consumer).or_default().push(records);
        }
        Ok(())
    }
}

/// Returns the anomalies in the history of a run with these bounds.
pub(crate) fn check_within(history: &History, bounds: &Bounds) -> Vec<Anomaly> {
    let mut anomalies = check(history);
    if !bounds.has_two_producers() {
        return anomalies;
    }

    // Kafka keeps the order of each producer's records, but not the order between producers.
    let is_of_second_producer = |operation: &Operation| match operation {
        Operation::Send(value, _) => *value > bounds.records,
        Operation::Poll(..) => false,
    };
    anomalies.retain(|anomaly| {
        anomaly.class != Class::NonmonotonicSend
            || !anomaly.shown_by.iter().any(is_of_second_producer)
    });
    anomalies
}

/// The client history of a path of the model. An error names the step that is not enabled.
pub fn model_history(system: &System, actions: &[Action]) -> Result<History, String> {
    let mut clients = Clients::within(&system.bounds);
    let mut state: State<'_> = system.initial();
    let mut enabled = Vec::new();
    for (number, action) in (1..).zip(actions) {
        enabled.clear();
        system.enabled(&state, &mut enabled);
        if !enabled.contains(action) {
            return Err(format!("step {number}: not enabled in the model ({action})"));
        }
        let outcome = system.step(&state, *action);
        after_model_step(&mut clients, system, *action, &outcome);
        // `row` is the model's state after the step.
        state = outcome.row;
    }
    Ok(clients.history)
}

/// Records a step of the model in the clients' history.
pub fn after_model_step(
    clients: &mut Clients,
    system: &System,
    action: Action,
    outcome: &system::Outcome<'_>,
) {
    let world = system.view(&outcome.row);
    let produced = outcome.row.client().produced;
    let step = Step { action, answers: &outcome.answers, produced };
    let Ok(()) = clients.record_step(step, &world, |broker, from| {
        Ok::<_, Infallible>(poll_model(&world, broker, from))
    });
}

/// The response of a leader in the model to a consumer.
fn poll_model(world: &impl World, broker: Node, from: u8) -> PollResponse {
    let view = world.broker(broker);
    let end = view.log.len() as u8;
    if !(view.log_start..=end).contains(&from) {
        return PollResponse::OutOfRange(view.log_start);
    }
    let readable = from..world.readable(broker).min(end).max(from);
    PollResponse::Records(
        readable.map(|offset| (offset, view.log[usize::from(offset)].value)).collect(),
    )
}

/// Replays a trace on the implementation, and returns the client history. `on_ready` is called once
/// the partition is set up. An error names the step that failed.
pub fn code_history<D: Storage>(trace: &Trace, on_ready: impl FnOnce()) -> Result<History, String> {
    let bounds = &trace.header.bounds;
    let error_in_step = |step: usize| move |fault: AdapterError| format!("step {step}: {fault}");
    let mut cluster = Cluster::<D>::for_trace(trace).map_err(error_in_step(0))?;
    let mut clients = ClusterClients::for_cluster(&cluster, bounds).map_err(error_in_step(0))?;
    on_ready();

    for step in &trace.steps {
        // `AsTold` lets the trace say which fetch responses are delivered in the step that sends
        // them. `discard` then drops the messages that the model has dropped as stale.
        let effects = cluster.apply(step, IdleSource::AsTold).and_then(|effects| {
            clients.record_step(&mut cluster, step.action, &effects.answers)?;
            cluster.discard(&step.discarded)
        });
        effects.map_err(error_in_step(step.step))?;
    }
    Ok(clients.inner.history)
}

/// Clients of a real cluster.
#[derive(Clone, Debug)]
pub struct ClusterClients {
    inner: Clients,
    /// The cluster state that shows who leads, and whether the failures so far make data loss
    /// expected.
    view: ClusterView,
    polled_steps: usize,
}

impl ClusterClients {
    /// Attaches clients to a cluster that has taken no step yet.
    pub fn for_cluster<D: Storage>(
        cluster: &Cluster<D>,
        bounds: &Bounds,
    ) -> Result<Self, AdapterError> {
        let brokers = (1..=cluster.brokers()).map(|id| broker_view(cluster, id));
        let brokers = brokers.collect::<Result<_, _>>()?;
        let view = ClusterView::new(brokers, cluster.observe_controller()?, bounds.policy());
        Ok(Self { inner: Clients::within(bounds), view, polled_steps: 0 })
    }

    /// Records the cluster's last step and polls, unless the failures so far make data loss
    /// expected.
    pub fn record_step<D: Storage>(
        &mut self,
        cluster: &mut Cluster<D>,
        action: Action,
        answers: &[ClientResponse],
    ) -> Result<(), AdapterError> {
        if self.inner.is_outside_claim() {
            return Ok(());
        }
        // Bring the view up to date. Its ghost state, which says whether a loss is expected,
        // follows from the views before and after the step.
        let before = self.view.clone();
        for id in (1..=cluster.brokers()).filter(|id| cluster.may_have_changed(*id)) {
            self.view.brokers[usize::from(id) - 1] = broker_view(cluster, id)?;
        }
        self.view.controller = cluster.observe_controller()?;
        self.view.update_ghost(action, &before, answers);
        let produced = u8::try_from(cluster.produced()).unwrap_or(u8::MAX);
        let step = Step { action, answers, produced };
        let poll = |broker, from| poll_cluster(cluster, broker, from);
        self.inner.record_step(step, &self.view, poll)?;
        if !self.inner.is_outside_claim() {
            self.polled_steps += 1;
        }
        Ok(())
    }

    /// The number of steps that were followed by a round of consumer polls.
    pub fn polled_steps(&self) -> usize {
        self.polled_steps
    }

    /// The history so far.
    pub fn history(&self) -> &History {
        &self.inner.history
    }
}

/// Returns a broker's state without its delayed produces. The client history does not need them,
/// and the ghost state can track them only for record values below 32, which a long run exceeds.
fn broker_view<D: Storage>(cluster: &Cluster<D>, id: Node) -> Result<BrokerView, AdapterError> {
    let mut view = cluster.observe(id)?;
    view.waiting.clear();
    Ok(view)
}

fn poll_cluster<D: Storage>(
    cluster: &mut Cluster<D>,
    broker: Node,
    from: u8,
) -> Result<PollResponse, AdapterError> {
    let response = cluster.poll(broker, from)?;
    match response.error {
        0 => Ok(PollResponse::Records((from..).zip(response.values).collect())),
        OUT_OF_RANGE => Ok(PollResponse::OutOfRange(response.log_start)),
        error => {
            let what =
                format!("b{broker} is the leader but fails a consumer fetch with error {error}");
            Err(AdapterError::Hidden(what))
        }
    }
}

/// The anomalies along one trace.
#[derive(Clone, Debug)]
pub struct TraceAnomalies {
    /// The anomalies in the model, with the faults that the header names.
    pub model: Vec<Anomaly>,
    /// The anomalies in the implementation, which replays the trace but skips the steps that are
    /// not enabled under the correct rules.
    pub code: Vec<Anomaly>,
}

/// Why a trace cannot be checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceError {
    /// The trace's header names a rule that this program does not know.
    UnknownRule(String),
    /// A step is not enabled in the model.
    NotPossible(String),
    /// The implementation differs from the model in a step or in its client history.
    Differs(String),
}

impl fmt::Display for TraceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::UnknownRule(what) | Self::NotPossible(what) | Self::Differs(what) => {
                f.write_str(what)
            }
        }
    }
}

/// Checks a trace for anomalies, in the model and in the implementation.
pub fn check_trace(trace: &Trace) -> Result<TraceAnomalies, TraceError> {
    let header = &trace.header;
    let actions: Vec<Action> = trace.steps.iter().map(|step| step.action).collect();
    let system = system_of(trace).map_err(TraceError::UnknownRule)?;
    let recorded = model_history(&system, &actions).map_err(TraceError::NotPossible)?;
    let model = check_within(&recorded, &header.bounds);

    // Test `header.faults`, not `header.expect`. A trace with a fault can still expect conformance,
    // if the fault changes only what consumers can read, which traces do not record.
    if header.faults.is_empty() {
        let actual = compare(&recorded, trace)?;
        return Ok(TraceAnomalies { model, code: check_within(&actual, &header.bounds) });
    }

    // The code does not have the trace's faults, so compare it with the correct model, on those of
    // the steps that the correct rules enable.
    let purpose =
        Purpose { scenario: &header.scenario, property: &header.property, verdict: "holds" };
    let corrected = record_corrected(&system, &actions, &purpose);
    let taken: Vec<Action> = corrected.steps.iter().map(|step| step.action).collect();
    // `plain` is the protocol `plain-isr`, which has no faults. The trace gives the bounds.
    let correct = System::new(Protocol::plain(), trace);
    let expected = model_history(&correct, &taken).map_err(TraceError::NotPossible)?;
    let actual = compare(&expected, &corrected)?;
    Ok(TraceAnomalies { model, code: check_within(&actual, &header.bounds) })
}

/// The model that recorded this trace. An error names a rule that this program does not know.
pub fn system_of(trace: &Trace) -> Result<System, String> {
    let protocol = klog_check::names::protocol(&trace_protocol_spec(trace)?)?;
    Ok(System::new(protocol, trace))
}

/// The implementation's client history, which must equal the model's.
fn compare(model: &History, trace: &Trace) -> Result<History, TraceError> {
    let code = code_history::<MemDisk>(trace, || ()).map_err(TraceError::Differs)?;
    if code == *model {
        return Ok(code);
    }
    let what = "the client histories of the implementation and the model differ";
    Err(TraceError::Differs(what.to_owned()))
}

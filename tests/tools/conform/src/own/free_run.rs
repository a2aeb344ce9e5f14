//! Runs brokers that differ from the model, to see whether they violate a property themselves.
//!
//! In a *free run*, the model takes a path and supplies the metadata, the clients and the failures.
//! The brokers exchange their own fetches and responses, and nothing is compared. Their logs and
//! high watermarks are judged instead. The controller is the model's, so the run ends where the
//! controller would act on something that these brokers have not told it.

use klog_search::system::state::{State, StateExt as _};
use klog_search::system::{Outcome, System, network};
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::bounds::Elr;
use klog_trace::message::Kind;
use klog_trace::property::Property;
use klog_trace::{Action, BrokerView, ClientResponse, Connection, Envelope};

use super::brokers::{Brokers, inputs};
use super::diagnosis::Violation;
use super::observed::ObservedWorld;
use super::{Broker, Input, Output};

/// The invariants that read only logs and high watermarks, the most serious first.
pub const JUDGED: [Property; 6] = [
    Property::CommittedSurvives,
    Property::LogsMatch,
    Property::ConsistentRead,
    Property::CandidatesComplete,
    Property::LeaderHwMonotone,
    Property::HwInLog,
];

/// A longer log ends the run, because the properties count offsets in one byte.
const LONGEST_LOG: usize = 100;

/// What a free run has shown.
#[derive(Debug, Default)]
pub struct FreeRun {
    /// The first violation of each property.
    pub violations: Vec<Violation>,
    /// Whether the brokers have taken the whole path.
    pub is_complete: bool,
}

/// Whether these brokers show the fields that a free run judges.
pub fn can_judge<B: Broker>(brokers: &Brokers<B>) -> bool {
    brokers.keeps("log") && brokers.keeps("hw")
}

/// Starts these fresh brokers, and takes them along a path of `system`.
pub fn run<B: Broker>(fresh: &Brokers<B>, system: &System, path: &[Action]) -> FreeRun {
    let mut run = FreeRun::default();
    run.is_complete = follow(fresh, system, path, &mut run.violations).is_some();
    run
}

/// Returns `None` if the run ends before the path does.
fn follow<B: Broker>(
    fresh: &Brokers<B>,
    system: &System,
    path: &[Action],
    violations: &mut Vec<Violation>,
) -> Option<()> {
    let mut state = system.initial();
    let mut cluster = Cluster::start(fresh, &state)?;
    let mut world = ObservedWorld::new(system, cluster.views(&state)?, cluster.brokers.consumers());

    for (index, &action) in path.iter().enumerate() {
        let outcome = system.step(&state, action);
        let action = cluster.adapt(system, &state, action)?;
        cluster.step(system, &state, action, &outcome)?;
        state = outcome.row;

        // The model acknowledges only in some steps, and the properties count only those. A success
        // in any other becomes such a step, in which nothing else happens.
        let mut answers = Vec::new();
        for (broker, answer) in std::mem::take(&mut cluster.answers) {
            match action {
                Action::Verdict { .. } | Action::Produce { .. } => answers.push(answer),
                _ => world = world.after_response(broker, answer),
            }
        }

        let views = cluster.views(&state)?;
        world = world.after(action, &state, views, cluster.brokers.consumers(), &answers);
        for property in JUDGED {
            let is_known = violations.iter().any(|known| known.property == property);
            if !is_known && let Some(reason) = property.check(&world) {
                violations.push(Violation { property, reason, way: path[..=index].to_vec() });
            }
        }
    }
    Some(())
}

/// The brokers, and the messages that they have sent. A method returns `None` to end the run.
struct Cluster<B> {
    brokers: Brokers<B>,
    /// The fetches and their responses, oldest first.
    in_flight: Vec<(Connection, Envelope)>,
    /// Everything that was sent to the controller.
    proposals: Vec<Envelope>,
    /// The responses to producers in the current step, each with its sender.
    answers: Vec<(Node, ClientResponse)>,
}

impl<B: Broker> Cluster<B> {
    fn start(fresh: &Brokers<B>, initial: &State<'_>) -> Option<Self> {
        let mut cluster = Self {
            brokers: fresh.clone(),
            in_flight: Vec::new(),
            proposals: Vec::new(),
            answers: Vec::new(),
        };
        let image = &initial.controller().image;
        for broker in (1..).take(image.brokers.len()) {
            cluster.give(broker, Input::Metadata(image))?;
        }
        Some(cluster)
    }

    /// Returns the model's views, with the brokers' own logs and high watermarks.
    fn views(&self, model: &State<'_>) -> Option<Vec<BrokerView>> {
        let mut views = Vec::new();
        for (broker, own) in (1..).zip(self.brokers.views()) {
            if own.log.len() > LONGEST_LOG {
                return None;
            }
            let mut view = model.broker(broker).clone();
            view.log = own.log;
            view.hw = own.hw;
            if self.brokers.keeps("log_start") {
                view.log_start = own.log_start;
            }
            views.push(view);
        }
        Some(views)
    }

    /// Returns the action as it happens to these brokers, if it can.
    fn adapt(&self, system: &System, before: &State<'_>, action: Action) -> Option<Action> {
        let views = self.brokers.views();
        let view = |broker: Node| &views[usize::from(broker) - 1];
        let is_possible = match action {
            // Without the ELR, a power loss loses records under any rules.
            Action::PowerLoss { .. } if system.bounds.elr == Elr::Off => false,
            Action::PowerLoss { broker, keep } => {
                let keep = keep.min(view(broker).log.len() as u8);
                return Some(Action::PowerLoss { broker, keep });
            }
            Action::DeleteRecords { broker, to } => {
                self.brokers.keeps("log_start") && to <= view(broker).hw
            }
            Action::DeliverAlterPartition { from, .. }
            | Action::AskOldController { from }
            | Action::Resend { broker: from } => self.has_proposed_as_the_model(before, from),
            // In these steps the controller relies on the logs of the model's brokers.
            Action::ElectByLogs | Action::ForceElection { .. } | Action::CompleteReassignment => {
                (1..).zip(&views).all(|(broker, own)| own.log == before.broker(broker).log)
            }
            _ => true,
        };
        is_possible.then_some(action)
    }

    /// Whether a broker has sent each proposal that its model has in flight.
    fn has_proposed_as_the_model(&self, model: &State<'_>, broker: Node) -> bool {
        let in_flight = network::messages(model).map(|sent| &sent.envelope);
        let mut proposals = in_flight.filter(|sent| sent.from == broker && sent.to == CONTROLLER);
        proposals.all(|proposal| self.proposals.contains(proposal))
    }

    fn step(
        &mut self,
        system: &System,
        before: &State<'_>,
        action: Action,
        outcome: &Outcome<'_>,
    ) -> Option<()> {
        match action {
            Action::DeliverFetch { from, to, connection } => {
                self.deliver(connection, from, to, Kind::Fetch)?;
            }
            Action::DeliverFetchAnswer { from, to } => {
                self.deliver(Connection::Open, from, to, Kind::FetchAnswer)?;
            }
            _ => {
                self.break_connections(action);
                for (to, input) in inputs(&system.bounds, before, action, &outcome.row)? {
                    self.give(to, input)?;
                }
            }
        }

        // The model has delivered a response within this step, so the path has no step for it.
        if let (Some(follower), Action::DeliverFetch { to: leader, .. }) = (outcome.idle, action) {
            self.deliver(Connection::Open, leader, follower, Kind::FetchAnswer)?;
        }
        self.in_flight.retain(|(_, sent)| outcome.row.is_reachable(sent.to));
        Some(())
    }

    /// Delivers all messages of one kind on a connection, in order. There can be several, because
    /// the path has no step for those that the model drops as stale.
    fn deliver(&mut self, connection: Connection, from: Node, to: Node, kind: Kind) -> Option<()> {
        let is_due = |(on, sent): &mut (Connection, Envelope)| {
            (*on, sent.from, sent.to) == (connection, from, to) && Kind::of(&sent.message) == kind
        };
        let due: Vec<_> = self.in_flight.extract_if(.., is_due).collect();

        let earlier = self.in_flight.len();
        for (_, sent) in due {
            self.give(to, Input::Message(from, &sent.message))?;
        }
        if connection == Connection::Broken {
            // The responses are lost.
            self.in_flight.truncate(earlier);
        }
        Some(())
    }

    /// Breaks the connections that an action ends. A fetch may still arrive, but no response.
    fn break_connections(&mut self, action: Action) {
        let is_cut = |sent: &Envelope| match action {
            Action::Reset { one, other } => {
                [(one, other), (other, one)].contains(&(sent.from, sent.to))
            }
            Action::Crash { broker }
            | Action::PowerLoss { broker, .. }
            | Action::Stop { broker } => sent.from == broker,
            _ => false,
        };
        self.in_flight.retain(|(_, sent)| !is_cut(sent) || Kind::of(&sent.message).is_request());
        for (connection, sent) in &mut self.in_flight {
            if is_cut(sent) {
                *connection = Connection::Broken;
            }
        }
    }

    /// Gives a broker an input, and takes what it sends.
    fn give(&mut self, broker: Node, input: Input<'_>) -> Option<()> {
        let mut output = Output::of(broker);
        self.brokers.dispatch(broker, input, &mut output).ok()?;

        let brokers = self.brokers.views().len();
        for sent in output.sent {
            if sent.to == CONTROLLER {
                self.proposals.push(sent);
            } else if usize::from(sent.to) <= brokers {
                self.in_flight.push((Connection::Open, sent));
            }
        }
        // No record has the value 0.
        let answers = output.answers.into_iter().filter(|answer| answer.value > 0);
        self.answers.extend(answers.map(|answer| (broker, answer)));
        Some(())
    }
}

//! Equivalence classes of steps, by the conditions that decided a step and by its effects.
//!
//! Two steps of one class differ only in numbers. [`Class::of_step`] reduces each fact that a rule
//! reads to what matters: which of two epochs is newer, not how large they are.
//!
//! The core set of traces is chosen to have a step of every class.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::fmt;

use klog_search::system::Outcome;
use klog_search::system::network;
use klog_search::system::state::{State, StateExt as _};
use klog_trace::ActionKind;
use klog_trace::action::Node;
use klog_trace::view::Outcome as ProposalOutcome;
use klog_trace::{
    Acks, Action, BrokerView, ClientResponse, Envelope, Image, Message, ProcessState, Role,
};

/// Defines enums with a label for each value. Labels are part of the JSON keys of
/// `cargo xtask core`.
///
/// The entry `LogChange { Same = "same", Longer = "longer", }` expands to:
///
/// ```text
/// enum LogChange { Same, Longer }
/// impl LogChange {
///     const LABELS: &[&str] = &["same", "longer"];
///     fn label(self) -> &'static str { Self::LABELS[self as usize] }
/// }
/// ```
macro_rules! facts {
    ($($(#[$what:meta])* $fact:ident { $($value:ident = $label:literal,)* })*) => { $(
        $(#[$what])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        enum $fact { $($value),* }

        impl $fact {
            const LABELS: &[&str] = &[$($label),*];

            fn label(self) -> &'static str {
                Self::LABELS[self as usize]
            }
        }
    )* };
}

facts! {
    /// A broker's role, or why it has none.
    Status {
        Leader = "leader",
        Follower = "follower",
        Leaderless = "follower of nobody",
        New = "without metadata",
        Crashed = "crashed",
        PowerLost = "without power",
        Stopped = "stopped",
    }
    /// The state of a leader's ISR.
    Isr {
        Committed = "committed",
        Expanding = "proposed larger",
        Shrinking = "proposed smaller",
        Unknown = "of unknown outcome",
    }
    /// A fetch's last fetched epoch, relative to the latest epoch in the leader's log.
    LastEpoch {
        None = "none",
        Smaller = "older",
        Equal = "same",
        Larger = "newer",
        Unknown = "older and unknown",
    }
    LogChange {
        Same = "same",
        Longer = "longer",
        Truncated = "cut",
        Deleted = "begins later",
    }
    ControllerChange {
        Nothing = "nothing",
        Registration = "what it knows of brokers or the minimum",
        Joins = "the ISR grows",
        Leaves = "the ISR shrinks",
        EpochBump = "the same leader, another epoch",
        Elected = "a leader out of the ISR",
        ElectedFromElr = "a leader out of the ELR",
        ElectedUncleanly = "a leader out of neither",
        Leaderless = "no leader",
    }
}

/// The kind of response in a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Response {
    Nothing,
    /// An error code, or 0.
    Code(i16),
    Records,
    /// A diverging epoch.
    Diverging,
}

/// A fetch offset compared with the leader's log start, high watermark, epoch start and LEO.
type FetchPosition = [Ordering; 4];

const POSITION_FACTS: [&str; 4] =
    ["offset to log start", "offset to HW", "offset to epoch start", "offset to log end"];
const OFFSETS: &[&str] = &["below", "at", "above"];
const EPOCHS: &[&str] = &["older", "same", "newer"];

/// A class of steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Class {
    /// An index into [`Action::kinds`].
    pub(crate) kind: u8,
    /// Set if the step is a produce.
    acks: Option<Acks>,
    response: Response,
    /// The acting broker's status before and after the step.
    status: Option<[Status; 2]>,
    /// The acting broker's ISR state before and after the step, if it leads.
    isr: Option<[Option<Isr>; 2]>,
    /// The leader epoch of the delivered message, relative to the receiver's.
    epoch: Option<Ordering>,
    /// Set if a leader gets a fetch in its own epoch.
    position: Option<FetchPosition>,
    /// Set if a leader gets a fetch or an OffsetsForLeaderEpoch request in its own epoch.
    last: Option<LastEpoch>,
    /// What the step does to the acting broker's log.
    log: LogChange,
    /// The new high watermark, relative to the old one.
    hw: Ordering,
    change: ControllerChange,
}

impl Class {
    /// Classifies the step from `before` to `after`.
    pub fn of_step(before: &State<'_>, action: Action, after: &Outcome<'_>) -> Self {
        Self::between(before, &after.row, action, &after.sent, &after.answers)
    }

    /// Classifies a step from the states around it, the messages that it `sent`, and its `answers`
    /// to clients.
    pub(crate) fn between(
        before: &impl Snapshot,
        after: &impl Snapshot,
        action: Action,
        sent: &[Envelope],
        answers: &[ClientResponse],
    ) -> Self {
        // `nodes` gives the sender and the receiver of a delivery, and otherwise one node twice.
        // The views are the acting broker's state before and after the step. There are none if the
        // action names no node.
        let acting = action.nodes().map(|[_, acting]| acting);
        let views = acting.map(|broker| (before.view_of(broker), after.view_of(broker)));
        let receiver = views.map(|(old, _)| old);

        let delivery = Delivery::of(before, action);
        // An AlterPartition request goes to a controller, and everything else to the acting broker.
        let receiver_epoch = match action {
            Action::DeliverAlterPartition { .. } | Action::AskOldController { .. } => {
                Some(before.image().leader_epoch)
            }
            _ => receiver.and_then(|view| view.role.epoch()),
        };
        // A receiver without a role has no epoch, and every message then counts as newer.
        let epoch = delivery.epoch.map(|epoch| Some(epoch).cmp(&receiver_epoch));
        let response = response(action, &delivery, sent, answers);

        // Ignore what cannot affect the step. The fetch position matters only if the receiver leads
        // in the fetch's epoch. The ISR matters to a fetch only if the leader serves that fetch.
        let same_epoch = epoch == Some(Ordering::Equal);
        let leader = receiver.filter(|view| same_epoch && view.leads().is_some());
        let is_fetch = matches!(action, Action::DeliverFetch { .. });
        let served = leader.is_some() && matches!(response, Response::Records | Response::Code(0));
        let has_relevant_isr = served || !is_fetch;
        let fetch_at_leader = leader.zip(delivery.fetch);

        Self {
            kind: action.kind_index() as u8,
            acks: if let Action::Produce { acks, .. } = action { Some(acks) } else { None },
            response,
            status: views.map(|(old, new)| [status(old), status(new)]),
            isr: views.filter(|_| has_relevant_isr).map(|(old, new)| [isr(old), isr(new)]),
            epoch,
            position: fetch_at_leader.and_then(|(leader, fetch)| position(leader, fetch.offset?)),
            last: fetch_at_leader.map(|(leader, fetch)| last_epoch(leader, fetch.last)),
            log: views.map_or(LogChange::Same, |(old, new)| log(old, new)),
            hw: views.map_or(Ordering::Equal, |(old, new)| new.hw.cmp(&old.hw)),
            change: change(before.image(), after.image()),
        }
    }

    /// Returns the class without the conditions that decided the step.
    #[must_use]
    pub fn by_effects(self) -> Self {
        Self { isr: None, epoch: None, position: None, last: None, ..self }
    }

    /// The kind of action.
    pub fn kind(&self) -> &'static str {
        ActionKind::NAMES[usize::from(self.kind)]
    }

    /// Returns the conditions that decided the step, other than the broker's status. Each entry has
    /// the condition's name, its value in this step, and all its possible values.
    fn causes(&self) -> Vec<(&'static str, &'static str, &'static [&'static str])> {
        let label = |order: Ordering, labels: &'static [&str]| match order {
            Ordering::Less => labels[0],
            Ordering::Equal => labels[1],
            Ordering::Greater => labels[2],
        };
        let mut causes = Vec::new();
        if let Some([Some(isr), _]) = self.isr {
            causes.push(("ISR", isr.label(), Isr::LABELS));
        }
        if let Some(epoch) = self.epoch {
            causes.push(("leader epoch", label(epoch, EPOCHS), EPOCHS));
        }
        for (name, order) in POSITION_FACTS.into_iter().zip(self.position.into_iter().flatten()) {
            causes.push((name, label(order, OFFSETS), OFFSETS));
        }
        if let Some(last) = self.last {
            causes.push(("last epoch", last.label(), LastEpoch::LABELS));
        }
        causes
    }
}

/// Prints the conditions, a colon, then the effects.
impl fmt::Display for Class {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.kind())?;
        if let Some(acks) = self.acks {
            write!(f, " acks={}", acks.as_str())?;
        }
        if let Some([status, _]) = self.status {
            write!(f, ", {}", status.label())?;
        }
        for (name, value, _) in self.causes() {
            write!(f, ", {name} {value}")?;
        }

        write!(f, ":")?;
        match self.response {
            Response::Nothing => write!(f, " nobody is told anything")?,
            Response::Code(code) => write!(f, " code {code}")?,
            Response::Records => write!(f, " records")?,
            Response::Diverging => write!(f, " the logs diverge")?,
        }
        match self.status {
            Some([old, new]) if old != new => write!(f, ", then {}", new.label())?,
            _ => {}
        }
        match self.isr {
            Some([old, Some(new)]) if old != Some(new) => write!(f, ", ISR then {}", new.label())?,
            _ => {}
        }
        if self.log != LogChange::Same {
            write!(f, ", log {}", self.log.label())?;
        }
        match self.hw {
            Ordering::Less => write!(f, ", HW falls")?,
            Ordering::Equal => {}
            Ordering::Greater => write!(f, ", HW rises")?,
        }
        if self.change != ControllerChange::Nothing {
            write!(f, ", controller: {}", self.change.label())?;
        }
        Ok(())
    }
}

/// Returns the cases that none of these classes covers, and the number of possible cases. A case is
/// a kind of action with one value of one condition.
pub fn uncovered_values<'a>(classes: impl Iterator<Item = &'a Class>) -> (Vec<String>, usize) {
    let mut possible = BTreeSet::new();
    let mut covered = BTreeSet::new();
    for class in classes {
        for (name, value, values) in class.causes() {
            covered.insert((class.kind, name, value));
            possible.extend(values.iter().map(|value| (class.kind, name, *value)));
        }
    }
    let describe = |(kind, name, value): &(u8, &str, &str)| {
        format!("{}: {name} {value}", ActionKind::NAMES[usize::from(*kind)])
    };
    (possible.difference(&covered).map(describe).collect(), possible.len())
}

/// What is read of a state to classify a step from it.
pub trait Snapshot {
    /// A broker's state.
    fn view_of(&self, broker: Node) -> &BrokerView;
    /// The controller's image.
    fn image(&self) -> &Image;
    /// The image at this position in the broker's queue of metadata records.
    fn unread_image(&self, broker: Node, position: usize) -> Option<&Image>;
    /// The message that this action would deliver.
    fn delivered_by(&self, action: Action) -> Option<&Message>;
}

impl Snapshot for State<'_> {
    fn view_of(&self, broker: Node) -> &BrokerView {
        self.broker(broker)
    }

    fn image(&self) -> &Image {
        &self.controller().image
    }

    fn unread_image(&self, broker: Node, position: usize) -> Option<&Image> {
        network::unread(self, broker).nth(position).map(network::image_of)
    }

    fn delivered_by(&self, action: Action) -> Option<&Message> {
        Some(&network::delivered(self, action)?.envelope.message)
    }
}

/// The fetch offset and last epoch in a follower's request.
#[derive(Clone, Copy)]
struct FollowerPosition {
    offset: Option<u8>,
    last: Option<u8>,
}

/// The relevant content of the message or metadata record that a step delivers.
#[derive(Default)]
struct Delivery {
    /// The leader epoch in the delivered message or metadata.
    epoch: Option<u8>,
    /// Set for Fetch and OffsetsForLeaderEpoch requests.
    fetch: Option<FollowerPosition>,
    response: Option<Response>,
}

impl Delivery {
    fn of(before: &impl Snapshot, action: Action) -> Self {
        if let Action::ApplyMetadata { broker, records } = action {
            let newest = before.unread_image(broker, usize::from(records) - 1);
            let epoch = newest.map(|image| image.leader_epoch);
            return Self { epoch, ..Self::default() };
        }
        before.delivered_by(action).map_or_else(Self::default, Self::message)
    }

    fn message(message: &Message) -> Self {
        match *message {
            Message::Fetch { epoch, offset, last_epoch, .. } => Self {
                epoch: Some(epoch),
                fetch: Some(FollowerPosition { offset: Some(offset), last: last_epoch }),
                ..Self::default()
            },
            Message::EpochEnd { epoch, asked } => Self {
                epoch: Some(epoch),
                fetch: Some(FollowerPosition { offset: None, last: Some(asked) }),
                ..Self::default()
            },
            Message::FetchAnswer { of_epoch: epoch, .. }
            | Message::EpochEndAnswer { of_epoch: epoch, .. }
            | Message::AlterPartitionAnswer { of_leader_epoch: epoch, .. } => {
                Self { epoch: Some(epoch), response: Some(response_in(message)), ..Self::default() }
            }
            Message::AlterPartition { leader_epoch, .. } => {
                Self { epoch: Some(leader_epoch), ..Self::default() }
            }
        }
    }
}

fn response_in(message: &Message) -> Response {
    match message {
        Message::FetchAnswer { error: 0, diverging: Some(_), .. } => Response::Diverging,
        Message::FetchAnswer { error: 0, records, .. } if !records.is_empty() => Response::Records,
        Message::FetchAnswer { error, .. }
        | Message::EpochEndAnswer { error, .. }
        | Message::AlterPartitionAnswer { error, .. } => Response::Code(*error),
        _ => Response::Nothing,
    }
}

/// Returns the response that the step delivers. If there is none, returns the response it sends.
fn response(
    action: Action,
    delivery: &Delivery,
    sent: &[Envelope],
    answers: &[ClientResponse],
) -> Response {
    let requester = action.nodes().map(|[from, _]| from);
    let sent_to_requester = || {
        let reply = sent.iter().find(|envelope| Some(envelope.to) == requester)?;
        Some(response_in(&reply.message)).filter(|response| *response != Response::Nothing)
    };
    let sent_to_client = || answers.first().map(|reply| Response::Code(reply.error));
    delivery
        .response
        .or_else(sent_to_client)
        .or_else(sent_to_requester)
        .unwrap_or(Response::Nothing)
}

fn status(view: &BrokerView) -> Status {
    match (view.life, &view.role) {
        (ProcessState::Crashed, _) => Status::Crashed,
        (ProcessState::PowerLost, _) => Status::PowerLost,
        (ProcessState::Stopped, _) => Status::Stopped,
        (ProcessState::Up, Role::None) => Status::New,
        (ProcessState::Up, Role::Leader { .. }) => Status::Leader,
        (ProcessState::Up, Role::Follower { leader: None, .. }) => Status::Leaderless,
        (ProcessState::Up, Role::Follower { .. }) => Status::Follower,
    }
}

fn isr(view: &BrokerView) -> Option<Isr> {
    let Role::Leader { isr, pending, .. } = &view.role else { return None };
    let Some(proposal) = pending else { return Some(Isr::Committed) };
    let joins = |(member, _): &(Node, Option<u8>)| !isr.contains(member);
    Some(match proposal.outcome {
        ProposalOutcome::Unknown => Isr::Unknown,
        ProposalOutcome::Open if proposal.isr.iter().any(joins) => Isr::Expanding,
        ProposalOutcome::Open => Isr::Shrinking,
    })
}

fn position(leader: &BrokerView, offset: u8) -> Option<FetchPosition> {
    let Role::Leader { epoch_start, .. } = leader.role else { return None };
    let offsets = [leader.log_start, leader.hw, epoch_start, leader.log.len() as u8];
    Some(offsets.map(|position| offset.cmp(&position)))
}

fn last_epoch(leader: &BrokerView, last: Option<u8>) -> LastEpoch {
    let Some(last) = last else { return LastEpoch::None };
    let newest = leader.epochs.last().map(|entry| entry.epoch);
    // If the leader's log has no epoch, any epoch counts as larger.
    match Some(last).cmp(&newest) {
        Ordering::Equal => LastEpoch::Equal,
        Ordering::Greater => LastEpoch::Larger,
        Ordering::Less if leader.epochs.iter().any(|entry| entry.epoch == last) => {
            LastEpoch::Smaller
        }
        Ordering::Less => LastEpoch::Unknown,
    }
}

fn log(old: &BrokerView, new: &BrokerView) -> LogChange {
    if new.log.len() < old.log.len() || new.first_difference(old, u8::MAX).is_some() {
        LogChange::Truncated
    } else if new.log.len() > old.log.len() {
        LogChange::Longer
    } else if new.log_start > old.log_start {
        LogChange::Deleted
    } else {
        LogChange::Same
    }
}

/// Says what a step did to the controller's image. The first arm that matches decides.
fn change(old: &Image, new: &Image) -> ControllerChange {
    if old == new {
        return ControllerChange::Nothing;
    }
    let has_extra_member =
        |one: &Image, other: &Image| one.isr.iter().any(|n| !other.isr.contains(n));
    match new.leader {
        None if old.leader.is_some() => ControllerChange::Leaderless,
        Some(_) if old.leader_epoch == new.leader_epoch && has_extra_member(new, old) => {
            ControllerChange::Joins
        }
        _ if old.leader_epoch == new.leader_epoch && has_extra_member(old, new) => {
            ControllerChange::Leaves
        }
        // The epoch and the ISR are the same, so what changed is, for example, a broker's session
        // or the min ISR. In all later arms the leader epoch has changed.
        _ if old.leader_epoch == new.leader_epoch => ControllerChange::Registration,
        leader if leader == old.leader => ControllerChange::EpochBump,
        Some(leader) if old.isr.contains(&leader) => ControllerChange::Elected,
        Some(leader) if old.elr.contains(&leader) => ControllerChange::ElectedFromElr,
        _ => ControllerChange::ElectedUncleanly,
    }
}

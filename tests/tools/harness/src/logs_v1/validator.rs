//! The validator: checks that the logs of a run describe a behaviour of the model.
//!
//! An event becomes a step of the model once its causes have happened: its message was sent, the
//! other participants of a shared event have reached it, earlier produce requests were handled. The
//! step must be enabled, the message must be next on its connection, and each process must have the
//! state, messages and client responses that the model computes.
//!
//! A process depends only on its state and its input, so almost any causal order will do. The
//! exception is a broker's exit, whose effect on other brokers depends on whether they are still
//! running. An exit is delayed until no other event can be taken. If that leads to a dead end, the
//! last few hundred events are tried in other orders.
//!
//! Process 0 is the controller.

use std::collections::{BTreeSet, VecDeque};
use std::fmt::Write;

use klog_search::system::network::InFlight;
use klog_search::system::state::StateExt as _;
use klog_search::system::{System, Walk, WalkOutput};
use klog_trace::action::{CONTROLLER, Connection, Node};
use klog_trace::bounds::{Bounds, Budget, Clock};
use klog_trace::diff::{Difference, diff};
use klog_trace::message::Kind;
use klog_trace::{Action, ClientResponse, ControllerView, Envelope, Message};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::logs::{
    EventData, EventKind, HeartbeatKind, Run, SentMessage, ends_incarnation, line_of, parse_error,
    process_name,
};

/// How many preceding events a rejection lists.
const CONTEXT_EVENTS: usize = 12;

/// States explored from one snapshot before the search for another order of events gives up.
pub const MAX_REORDER_STATES: usize = 20_000;

/// Events between snapshots, and how many snapshots are kept.
const SNAPSHOT_INTERVAL: usize = 64;
const MAX_SNAPSHOTS: usize = 5;

/// The result of validating a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The model allows the whole run.
    Allowed {
        /// The number of events in all logs.
        events: usize,
        /// States explored to reorder events; 0 if the first order worked.
        searched: usize,
    },
    /// The model rejects an event.
    Refused(Box<Rejection>),
    /// A line cannot be parsed.
    Unreadable(String),
}

/// Validates runs of one system, caching the model's states from run to run.
pub struct Validator<'a> {
    walk: Walk<'a>,
    /// The model's initial state.
    start: Vec<u32>,
    bounds: &'a Bounds,
    json: JsonCache,
}

impl<'a> Validator<'a> {
    /// A validator for runs with the bounds of `system`.
    pub fn new(system: &'a System) -> Self {
        // These logs are written under the recovery rules of metadata version 1, which are Kafka's.
        let walk = Walk::new(system.with_former_recovery());
        let nodes = usize::from(system.bounds.brokers) + 1;
        let json = JsonCache((0..nodes).map(|_| Vec::new()).collect());
        Self { start: walk.row(), walk, bounds: &system.bounds, json }
    }

    /// Validates a run up to its end or its first rejected event.
    pub fn validate(&mut self, run: &Run) -> Verdict {
        // First check the logs against each other, and then their first events against the model.
        if let Err(rejection) = run.cross_check() {
            return Verdict::Refused(Box::new(rejection));
        }

        self.walk.go_to(&self.start);
        let mut progress = Progress { cursor: Cursor::start(run), ..Progress::default() };
        match self.check_start(run, &mut progress.cursor) {
            Ok(()) => {}
            Err((node, Attempt::Never(why, _) | Attempt::Later(why, _))) => {
                return Verdict::Refused(Box::new(Rejection::new(node, 0, why)));
            }
            Err((_, Attempt::Unreadable(what))) => return Verdict::Unreadable(what),
            Err((_, Attempt::Taken)) => unreachable!("a comparison takes nothing"),
        }
        progress.snapshots.record(self, &progress.cursor);

        let mut searched = 0;
        loop {
            match self.advance(run, &mut progress) {
                Ok(()) if progress.cursor.taken() == run.events() => {
                    return Verdict::Allowed { events: progress.cursor.taken(), searched };
                }
                Ok(()) => {}
                Err(verdict) => return verdict,
            }

            // Every process is blocked. Try other orders of the recent events before rejecting one.
            let here = self.walk.row();
            let (mut rejection, action) = self.blocked_event(run, &mut progress.cursor);
            // If the event's cause is missing from the logs, no reordering can unblock the event,
            // so skip the search.
            let found = match rejection.why {
                Reason::Waits(_) => Reordering::Nothing,
                _ => progress.snapshots.search(self, run, progress.cursor.taken(), &mut searched),
            };
            match found {
                // The search has left the model in the state that this order reaches.
                Reordering::Further(further) => {
                    progress.cursor = further;
                    continue;
                }
                Reordering::Nothing => {}
                Reordering::GivenUp => rejection.why = Reason::GivenUp(MAX_REORDER_STATES),
            }
            self.walk.go_to(&here);
            return self.reject(rejection, action, &progress);
        }
    }

    /// Takes events until every process is blocked or finished.
    fn advance(&mut self, run: &Run, progress: &mut Progress) -> Result<(), Verdict> {
        loop {
            // An exit is taken only when no other event can be.
            let has_moved = self.take_some(run, progress, Events::AllButExits)?
                || self.take_some(run, progress, Events::OneExit)?;
            if !has_moved {
                return Ok(());
            }
        }
    }

    /// Takes each process's events until the next one is an exit or must wait. With
    /// [`Events::OneExit`], takes a single exit instead. Returns whether any event was taken.
    fn take_some(
        &mut self,
        run: &Run,
        progress: &mut Progress,
        events: Events,
    ) -> Result<bool, Verdict> {
        let wants_exit = events == Events::OneExit;
        let mut moved = false;
        for process in 0..run.logs.len() as Node {
            while let Some(did) = progress.cursor.head(run, process)
                && ends_incarnation(did.took) == wants_exit
            {
                let event = progress.cursor.next[usize::from(process)] as usize;
                match self.try_event(run, &mut progress.cursor, process) {
                    Attempt::Taken if wants_exit => return Ok(true),
                    Attempt::Taken => moved = true,
                    Attempt::Later(..) => break,
                    Attempt::Never(why, action) => {
                        let rejection = Rejection::new(process, event, why);
                        return Err(self.reject(rejection, action, progress));
                    }
                    Attempt::Unreadable(what) => return Err(Verdict::Unreadable(what)),
                }
                progress.record(self, (process, event));
            }
        }
        Ok(moved)
    }

    /// Adds the context of the current state to a rejection.
    fn reject(&self, rejection: Rejection, action: Option<Action>, progress: &Progress) -> Verdict {
        let before = progress.before.iter().copied().collect();
        let enabled = self.walk.enabled();
        let allowed = progress.cursor.taken();
        Verdict::Refused(Box::new(Rejection { action, before, enabled, allowed, ..rejection }))
    }

    /// Picks the event to report when all processes are blocked. An event that the model rejects
    /// takes priority over one that only waits.
    fn blocked_event(&mut self, run: &Run, cursor: &mut Cursor) -> (Rejection, Option<Action>) {
        let mut found: Option<(Rejection, Option<Action>)> = None;
        for process in 0..run.logs.len() as Node {
            if cursor.head(run, process).is_none() {
                continue;
            }
            let event = cursor.next[usize::from(process)] as usize;
            let attempt = self.try_event(run, cursor, process);
            let (Attempt::Later(why, action) | Attempt::Never(why, action)) = attempt else {
                continue;
            };

            let only_waits = |why: &Reason| matches!(why, Reason::Waits(_));
            let takes_priority = match &found {
                Some((earlier, _)) => only_waits(&earlier.why) && !only_waits(&why),
                None => true,
            };
            if takes_priority {
                found = Some((Rejection::new(process, event, why), action));
            }
        }
        found.expect("some log has events left")
    }

    /// Takes the next event of a process if the model allows it. An event that cannot happen in the
    /// current state may do so `Later`. One that happens with another result than in the model is
    /// `Never` valid.
    fn try_event(&mut self, run: &Run, cursor: &mut Cursor, process: Node) -> Attempt {
        let Some(EventData { took, .. }) = cursor.head(run, process) else {
            return Attempt::Later(Reason::Waits("its log has ended".to_owned()), None);
        };

        // The causes of the event must have happened.
        let unread = match took {
            EventKind::Metadata { .. } => self.walk.unread(process),
            _ => 0,
        };
        if let Some(missing_cause) = cursor.missing_cause(run, process, *took, unread) {
            return Attempt::Later(Reason::Waits(missing_cause), None);
        }

        // The event must be an enabled action of the model.
        let action = match self.action(run, cursor, process, *took) {
            Ok(action) => action,
            Err(why) => return Attempt::Later(why, None),
        };
        let ControllerView { image, last_broker_epoch, .. } = self.walk.here().controller();
        if image.leader_epoch.max(image.partition_epoch).max(*last_broker_epoch) == u8::MAX {
            let what = "the model's epochs end at 255; use a shorter run";
            return Attempt::Never(Reason::Impossible(what.to_owned()), Some(action));
        }
        if !self.walk.is_enabled(action) {
            return Attempt::Later(Reason::NotEnabled, Some(action));
        }
        // This may change when another broker's exit is taken, so the event can still come later.
        if let Some(why) = self.check_registration(run, *took) {
            return Attempt::Later(why, Some(action));
        }

        // Each participant must have logged what the model computes, and no other node may change.
        let output = self.walk.try_step(action);
        let single = [(process, cursor.next[usize::from(process)] as usize)];
        let participants = if took.is_shared() { run.participants(*took) } else { &single };
        for node in 0..run.logs.len() as Node {
            let participant = participants.iter().find(|(participant, _)| *participant == node);
            let compared = match participant {
                Some(&(_, event)) => self.compare(run, (node, event), *took, &output),
                None if self.walk.changes(node) => Err(Attempt::Never(
                    Reason::Impossible(format!("it would also change {}", process_name(node))),
                    None,
                )),
                None => Ok(()),
            };
            match compared {
                Ok(()) => {}
                Err(Attempt::Never(why, _)) => return Attempt::Never(why, Some(action)),
                Err(other) => return other,
            }
        }

        // Everything agrees, so the step is taken.
        self.walk.go();
        cursor.take(run, process, *took);
        Attempt::Taken
    }

    /// Checks that exactly the running brokers logged a registration.
    fn check_registration(&self, run: &Run, took: EventKind) -> Option<Reason> {
        let EventKind::Registered { broker, .. } = took else { return None };
        let mut others = (1..run.logs.len() as Node).filter(|other| *other != broker);
        let logged = |other: Node| run.participants(took).iter().any(|(node, _)| *node == other);
        let wrong = others.find(|other| self.walk.is_up(*other) != logged(*other))?;
        let problem =
            if logged(wrong) { "logged it but is down" } else { "is up but did not log it" };
        Some(Reason::NotNext(format!("{} {problem}", process_name(wrong))))
    }

    /// The model's action for an event.
    fn action(
        &self,
        run: &Run,
        cursor: &mut Cursor,
        process: Node,
        took: EventKind,
    ) -> Result<Action, Reason> {
        let broker = process;
        Ok(match took {
            EventKind::Start => {
                return Err(Reason::Impossible("the process has already started".to_owned()));
            }
            EventKind::Message { from, number } => {
                return self.delivery(run, cursor, process, from, number);
            }
            EventKind::OldMessage { from, number } => {
                let request = self.delivery(run, cursor, process, from, number)?;
                if request != (Action::DeliverAlterPartition { from, connection: Connection::Open })
                {
                    return Err(Reason::NotNext("no open connection for its response".to_owned()));
                }
                Action::AskOldController { from }
            }
            EventKind::Produce { acks, .. } => Action::Produce { broker, acks },
            EventKind::Metadata { records } => Action::ApplyMetadata { broker, records },
            EventKind::CompleteProduces => Action::Verdict { broker },
            EventKind::CheckLag if self.bounds.clock == Clock::Slow => Action::LagCheck { broker },
            EventKind::CheckLag => Action::Tick { broker },
            EventKind::ResendProposal => Action::Resend { broker },
            EventKind::ExpireProduces => Action::TimeOut { broker },
            EventKind::Checkpoint => Action::Checkpoint { broker },
            EventKind::Flush => Action::Flush { broker },
            EventKind::DeleteRecords { to } => Action::DeleteRecords { broker, to },
            EventKind::Crash => Action::Crash { broker },
            EventKind::PowerLoss { keep } => Action::PowerLoss { broker, keep },
            EventKind::Registered { broker, .. } => Action::Restart { broker },
            EventKind::Disconnected { one, other, .. } => Action::Reset { one, other },
            EventKind::Heartbeat { broker, says, .. } => match says {
                HeartbeatKind::CaughtUp => Action::Unfence { broker },
                HeartbeatKind::ShutsDown => Action::ShutDown { broker },
                HeartbeatKind::MayStop => Action::Stop { broker },
            },
            EventKind::ClockJump { .. } => Action::ClockJump,
            EventKind::ClockSetback { .. } => Action::ClockSetback,
            EventKind::SessionExpired { broker } if self.walk.is_up(broker) => {
                Action::FenceRunning { broker }
            }
            EventKind::SessionExpired { broker } => Action::Fence { broker },
            EventKind::Move { to } => Action::Move { to },
            EventKind::ChangeMinIsr { to } => Action::ChangeMinIsr { to },
            EventKind::TakeOver => Action::ControllerFailover,
            EventKind::StepDown => Action::StepDown,
        })
    }

    /// The action that delivers this message, which must be next on its connection.
    fn delivery(
        &self,
        run: &Run,
        cursor: &mut Cursor,
        to: Node,
        from: Node,
        number: u32,
    ) -> Result<Action, Reason> {
        // The sender's event tells whether the connection has broken since the message was sent.
        let (event, SentMessage { message, .. }) =
            run.log(from).sent(number).expect("checked by Run::cross_check");
        let kind = Kind::of(message);
        let channel = *cursor.channel(from, to);
        let event = event as u32;
        let is_response = !kind.is_request();
        if event < channel.gone || (is_response && event < channel.reset) {
            return Err(Reason::NotNext("it was lost with its connection".to_owned()));
        }
        // A request that was sent before the break may still arrive, but can get no response.
        let broken = !is_response && event < channel.broken;
        let connection = if broken { Connection::Broken } else { Connection::Open };

        let mut in_flight = self.walk.in_flight().filter(|sent| {
            let Envelope { from: sender, to: receiver, .. } = sent.envelope;
            (sender, receiver, sent.connection, sent.kind()) == (from, to, connection, kind)
        });
        match in_flight.next() {
            Some(next) if next.envelope.message == *message => {}
            Some(next) => {
                let next = serde_json::to_string(&next.envelope.message).expect("plain data");
                return Err(Reason::NotNext(format!(
                    "the next message on the connection is {next}"
                )));
            }
            None => return Err(Reason::NotNext("no such message is in flight".to_owned())),
        }

        Ok(match kind {
            Kind::Fetch => Action::DeliverFetch { from, to, connection },
            Kind::FetchAnswer => Action::DeliverFetchAnswer { from, to },
            Kind::AlterPartition => Action::DeliverAlterPartition { from, connection },
            Kind::AlterPartitionAnswer => Action::DeliverAlterPartitionAnswer { to },
        })
    }

    /// Checks that every process starts in the model's initial state.
    fn check_start(&mut self, run: &Run, cursor: &mut Cursor) -> Result<(), (Node, Attempt)> {
        let sent = self.walk.in_flight().map(|sent| &sent.envelope).collect();
        let output = WalkOutput { sent, ..WalkOutput::default() };
        for node in 0..run.logs.len() as Node {
            self.compare(run, (node, 0), EventKind::Start, &output).map_err(|why| (node, why))?;
        }
        cursor.next.fill(1);
        Ok(())
    }

    /// Compares the outputs and state of an event with the model's.
    fn compare(
        &mut self,
        run: &Run,
        (node, event): (Node, usize),
        took: EventKind,
        output: &WalkOutput<'a>,
    ) -> Result<(), Attempt> {
        let did = &run.log(node).events[event].did;
        let from_node = output.sent.iter().filter(|envelope| envelope.from == node);
        let mut sent: Vec<_> =
            from_node.map(|envelope| (envelope.to, &*envelope.message)).collect();
        if let EventKind::Registered { broker, .. } = took
            && sent.is_empty()
        {
            // A follower resends its fetch to a restarted broker, unless a response from the
            // previous incarnation is still in flight.
            let between = |from, to, kind| {
                let matches = move |sent: &&InFlight| {
                    (sent.envelope.from, sent.envelope.to, sent.kind()) == (from, to, kind)
                };
                self.walk.in_flight().filter(matches)
            };
            if between(broker, node, Kind::FetchAnswer).next().is_none() {
                let request = between(node, broker, Kind::Fetch);
                sent.extend(request.map(|sent| (broker, &*sent.envelope.message)));
            }
        }

        // Usually the outputs are equal, and the logged state is the same text as the model's.
        let answers = if node == CONTROLLER { &[][..] } else { &output.answers[..] };
        let expected = Outputs { sent, answers };
        let logged = || did.sent.iter().map(|sent| (sent.to, &*sent.message));
        let same = expected.sent.iter().copied().eq(logged()) && expected.answers == did.answers;
        let text = self.json.of(&self.walk, node);
        if same && text == run.log(node).state(event) {
            return Ok(());
        }
        if node == CONTROLLER {
            Self::diff_event(run, (node, event), &expected, self.walk.next_controller())
        } else {
            Self::diff_event(run, (node, event), &expected, self.walk.next_broker(node))
        }
    }

    /// The slow path of [`Self::compare`]: parses the logged state and diffs it by field.
    fn diff_event<V: Serialize + DeserializeOwned + PartialEq>(
        run: &Run,
        (node, event): (Node, usize),
        expected: &Outputs<'_>,
        state: &V,
    ) -> Result<(), Attempt> {
        let log = run.log(node);
        let found: V = serde_json::from_str(log.state(event))
            .map_err(|e| Attempt::Unreadable(parse_error(&log.name, line_of(event), &e)))?;
        let did = &log.events[event].did;
        let sent = did.sent.iter().map(|sent| (sent.to, &*sent.message)).collect();
        let found = Observation { sent, answers: &did.answers, shows: &found };
        let Outputs { sent, answers } = expected;
        let expected = Observation { sent: sent.clone(), answers, shows: state };
        match diff(&expected, &found) {
            differences if differences.is_empty() => Ok(()),
            differences => Err(Attempt::Never(Reason::Differs(differences), None)),
        }
    }
}

/// Which events [`Validator::take_some`] takes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Events {
    AllButExits,
    OneExit,
}

/// The result of trying an event as the next step.
enum Attempt {
    Taken,
    /// The event cannot be taken now, but perhaps later.
    Later(Reason, Option<Action>),
    /// The event can never be taken.
    Never(Reason, Option<Action>),
    Unreadable(String),
}

/// The outputs and resulting state of an event, for a field-by-field diff.
#[derive(Serialize)]
struct Observation<'s, V> {
    sent: Vec<(Node, &'s Message)>,
    answers: &'s [ClientResponse],
    shows: &'s V,
}

/// The outputs of a process according to the model.
struct Outputs<'s> {
    sent: Vec<(Node, &'s Message)>,
    answers: &'s [ClientResponse],
}

/// The model's node states as JSON, by node and state number.
#[derive(Debug)]
struct JsonCache(Vec<Vec<Option<Box<str>>>>);

impl JsonCache {
    /// A node's state after the step that was tried last.
    fn of(&mut self, walk: &Walk<'_>, node: Node) -> &str {
        let known = &mut self.0[usize::from(node)];
        let number = walk.next_number(node) as usize;
        if known.len() <= number {
            known.resize(number + 1, None);
        }
        known[number].get_or_insert_with(|| {
            let text = match node {
                CONTROLLER => serde_json::to_string(walk.next_controller()),
                _ => serde_json::to_string(walk.next_broker(node)),
            };
            text.expect("a state is plain data").into()
        })
    }
}

/// The progress of one validation.
#[derive(Debug, Default)]
struct Progress {
    cursor: Cursor,
    /// The most recent events, for the report of a rejection.
    before: VecDeque<(Node, usize)>,
    snapshots: Snapshots,
}

impl Progress {
    fn record(&mut self, validator: &Validator<'_>, event: (Node, usize)) {
        if self.before.len() == CONTEXT_EVENTS {
            self.before.pop_front();
        }
        self.before.push_back(event);
        self.snapshots.record(validator, &self.cursor);
    }
}

/// How far the logs have been consumed.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Cursor {
    /// The next event of each process.
    next: Vec<u32>,
    /// The channels, indexed by sender and receiver.
    channels: Vec<Channel>,
    /// Produce requests handled so far.
    produces: u32,
}

/// Which messages from one process to another can still arrive. Each field is an index into the
/// sender's events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Channel {
    /// Requests sent before this event index are on a broken connection.
    broken: u32,
    /// Responses sent before this event index were lost with their connection.
    reset: u32,
    /// Messages sent before this event index were for an earlier incarnation of the receiver.
    gone: u32,
}

impl Cursor {
    fn start(run: &Run) -> Self {
        let nodes = run.logs.len();
        let channels = vec![Channel::default(); nodes * nodes];
        Self { next: vec![0; nodes], channels, produces: 0 }
    }

    fn channel(&mut self, from: Node, to: Node) -> &mut Channel {
        let nodes = self.next.len();
        &mut self.channels[usize::from(from) * nodes + usize::from(to)]
    }

    /// How many events were taken.
    fn taken(&self) -> usize {
        self.next.iter().map(|next| *next as usize).sum()
    }

    /// The next event of a process.
    fn head<'r>(&self, run: &'r Run, process: Node) -> Option<&'r EventData> {
        let next = self.next[usize::from(process)] as usize;
        run.log(process).events.get(next).map(|event| &event.did)
    }

    /// If this event must wait for another event that has not happened yet, describes that event.
    fn missing_cause(
        &self,
        run: &Run,
        process: Node,
        took: EventKind,
        unread: usize,
    ) -> Option<String> {
        let next = |process: Node| self.next[usize::from(process)] as usize;
        match took {
            EventKind::Message { from, number } | EventKind::OldMessage { from, number } => {
                let (event, _) = run.log(from).sent(number)?;
                if next(from) > event {
                    return None;
                }
                Some(format!("{} sends it later, in line {}", process_name(from), line_of(event)))
            }
            EventKind::Produce { number, .. } if number != self.produces + 1 => {
                Some(format!("produce request {} is missing", self.produces + 1))
            }
            EventKind::Metadata { records } if unread < records.into() => {
                Some(format!("only {unread} metadata records are unread"))
            }
            _ if took.is_shared() => {
                let mut participants = run.participants(took).iter();
                let &(late, event_index) =
                    participants.find(|(other, event_index)| next(*other) != *event_index)?;
                if late == process {
                    return None;
                }
                let late = process_name(late);
                Some(format!(
                    "{late} does not reach this event until line {}",
                    line_of(event_index)
                ))
            }
            _ => None,
        }
    }

    /// Moves past an event in the log of each participant.
    fn take(&mut self, run: &Run, process: Node, took: EventKind) {
        let nodes = self.next.len() as Node;
        match took {
            EventKind::Produce { .. } => self.produces += 1,
            EventKind::Disconnected { one, other, .. } => {
                for (from, to) in [(one, other), (other, one)] {
                    let event_index = self.next[usize::from(from)];
                    let channel = self.channel(from, to);
                    channel.broken = event_index;
                    channel.reset = event_index;
                }
            }
            EventKind::Registered { broker, .. } => {
                for &(other, event_index) in run.participants(took) {
                    let channel = self.channel(other, broker);
                    channel.reset = event_index as u32;
                    // A process that sends its request again has given up the earlier one.
                    if !run.log(other).events[event_index].did.sent.is_empty() {
                        channel.gone = event_index as u32;
                    }
                }
            }
            _ => {}
        }

        // An exit breaks every connection of the broker. A clean exit is a heartbeat, which the
        // controller logs too, so `process` may not be that broker.
        if ends_incarnation(took) {
            let dead =
                if let EventKind::Heartbeat { broker, .. } = took { broker } else { process };
            let event_index = self.next[usize::from(dead)];
            for to in 0..nodes {
                self.channel(dead, to).broken = event_index;
            }
        }

        if took.is_shared() {
            for (participant, _) in run.participants(took) {
                self.next[usize::from(*participant)] += 1;
            }
        } else {
            self.next[usize::from(process)] += 1;
        }
    }
}

/// Recent cursors with their model states, from which other orders of events are tried.
#[derive(Debug, Default)]
struct Snapshots(VecDeque<(Cursor, Vec<u32>)>);

enum Reordering {
    /// Another order gets further through the logs. The validator is left in the state that this
    /// order reaches.
    Further(Cursor),
    /// No other order of the events gets further than the current one.
    Nothing,
    /// The search reached [`MAX_REORDER_STATES`].
    GivenUp,
}

impl Snapshots {
    /// Takes a snapshot if one is due.
    fn record(&mut self, validator: &Validator<'_>, cursor: &Cursor) {
        if self.0.is_empty() || cursor.taken().is_multiple_of(SNAPSHOT_INTERVAL) {
            if self.0.len() == MAX_SNAPSHOTS {
                self.0.pop_front();
            }
            self.0.push_back((cursor.clone(), validator.walk.row()));
        }
    }

    /// Searches depth first for an order of events in which the model accepts more than `stuck_at`
    /// events. Adds the number of states that the search tried to `explored`.
    fn search(
        &self,
        validator: &mut Validator<'_>,
        run: &Run,
        stuck_at: usize,
        explored: &mut usize,
    ) -> Reordering {
        // Try the newest snapshot first, because the misordered event is usually a recent one.
        for (cursor, row) in self.0.iter().rev() {
            let mut visited = BTreeSet::from([(cursor.clone(), row.clone())]);
            let mut stack = vec![(cursor.clone(), row.clone())];
            let mut tried = 0;
            while let Some((cursor, row)) = stack.pop() {
                if cursor.taken() > stuck_at {
                    validator.walk.go_to(&row);
                    *explored += tried;
                    return Reordering::Further(cursor);
                }
                if tried == MAX_REORDER_STATES {
                    *explored += tried;
                    return Reordering::GivenUp;
                }
                tried += 1;

                for process in 0..run.logs.len() as Node {
                    validator.walk.go_to(&row);
                    let mut next = cursor.clone();
                    let taken = validator.try_event(run, &mut next, process);
                    if matches!(taken, Attempt::Taken) {
                        let state = (next, validator.walk.row());
                        if visited.insert(state.clone()) {
                            stack.push(state);
                        }
                    }
                }
            }
            *explored += tried;
        }
        Reordering::Nothing
    }
}

/// Why an event is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Reason {
    /// The event receives a message that was never sent to this process.
    NeverSent { from: Node, number: u32 },
    /// The event receives a message for the second time.
    ReadTwice { from: Node, number: u32 },
    /// The event is missing from the log of this process, which must also have logged it.
    Alone(Node),
    /// The event exceeds a budget of the run.
    Spent(Budget),
    /// The event is inconsistent with the rest of the logs, regardless of the model.
    Impossible(String),
    /// The event's result differs from the model's. The model is on the left, the log on the right.
    Differs(Vec<Difference>),
    /// The event's action is not enabled in the model.
    NotEnabled,
    /// The event is out of order, such as a message that is not next on its connection.
    NotNext(String),
    /// The event waits for another that never happens, such as the sending of its message.
    Waits(String),
    /// The search for another order of events gave up after this many states.
    GivenUp(usize),
}

/// The first event that the model does not allow.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    /// The process that logged the event.
    pub process: Node,
    /// The event's index in the log, from 0.
    pub event: usize,
    /// Why the event is rejected.
    pub why: Reason,
    /// The corresponding action of the model.
    pub action: Option<Action>,
    /// The last events before the rejected one, oldest first.
    pub before: Vec<(Node, usize)>,
    /// The actions that the model enables instead.
    pub enabled: Vec<Action>,
    /// Events that the model had allowed by then.
    pub allowed: usize,
}

impl Rejection {
    /// A rejection without any context from the model.
    pub fn new(process: Node, event: usize, why: Reason) -> Self {
        Self {
            process,
            event,
            why,
            action: None,
            before: Vec::new(),
            enabled: Vec::new(),
            allowed: 0,
        }
    }

    /// One line: file, line number, event and reason.
    pub fn headline(&self, run: &Run) -> String {
        let log = run.log(self.process);
        let event = match self.action {
            Some(action) => action.to_string(),
            None => describe_event(run, self.process, self.event),
        };
        format!("{}: line {}: {event}: {}", log.name, line_of(self.event), self.why())
    }

    fn why(&self) -> String {
        match &self.why {
            Reason::NeverSent { from, number } => {
                format!("{} sent no message {number} to it", process_name(*from))
            }
            Reason::ReadTwice { from, number } => {
                format!("message {number} of {} was already received", process_name(*from))
            }
            Reason::Alone(absent) => format!("{} did not log this event", process_name(*absent)),
            Reason::Spent(budget) => format!("more {} than the run's bounds allow", budget.label()),
            Reason::Impossible(what) | Reason::Waits(what) | Reason::NotNext(what) => what.clone(),
            Reason::Differs(differences) => match &differences[..] {
                [Difference { field, left, right }, ..] => {
                    format!("{field}: the model shows {left}, the log {right}")
                }
                [] => "the model shows something else".to_owned(),
            },
            Reason::NotEnabled => "this step is not enabled in the model".to_owned(),
            Reason::GivenUp(tried) => {
                format!("no order of the preceding events allows it; gave up after {tried} states")
            }
        }
    }

    /// The whole report, ending with a line feed.
    pub fn report(&self, run: &Run) -> String {
        let mut text = self.headline(run) + "\n";
        if let Reason::Differs(differences) = &self.why {
            for Difference { field, left, right } in differences.iter().skip(1) {
                _ = writeln!(text, "  {field}: the model shows {left}, the log {right}");
            }
        }
        if !self.before.is_empty() {
            text += "  before it:\n";
            for &(process, event) in &self.before {
                let log = run.log(process);
                let description = describe_event(run, process, event);
                _ = writeln!(text, "    {}: line {}: {description}", log.name, line_of(event));
            }
        }
        if !self.enabled.is_empty() {
            text += "  what the model allows there:\n";
            for action in &self.enabled {
                _ = writeln!(text, "    {action}");
            }
        }
        text
    }
}

/// An event as it appears in its log.
fn describe_event(run: &Run, process: Node, event: usize) -> String {
    let logged = match run.log(process).events.get(event) {
        Some(event) => serde_json::to_string(&event.did.took).expect("an event is plain data"),
        None => "nothing".to_owned(),
    };
    format!("{} logged {logged}", process_name(process))
}

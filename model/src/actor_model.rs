//! Do committed records survive, with and without leader epochs? Asked in plain stateright.
//!
//! The protocol's brokers and controller run in a stateright `ActorModel`, on its network, crashes,
//! storage, timers and checker. Nothing of our own engine is used.
//! Plain `check` runs it, and the example `actor_model` opens it in stateright's Explorer.
//!
//! Actor 0 is the controller, the brokers follow, and the last actor is the link. A [`Host`] wraps
//! the protocol's own actor, and adds what its environment does. Clients and failures are timers,
//! which may fire at any time while their budget lasts.

use std::borrow::Cow;
use std::sync::Arc;

use klog_trace::action::CONTROLLER;
use klog_trace::bounds::{Bounds, Budget, Clock};
use klog_trace::message::Kind;
use klog_trace::view::Session;
use klog_trace::{Acks, Image, Record};
use stateright::actor::{
    Actor, ActorModel, ActorModelState, Command, Id, Network, Out, model_timeout,
};
use stateright::{Checker, Expectation, HasDiscoveries, Model};

use crate::Protocol;
use crate::node::{Event, NodeActor, NodeState, Outbox, id, node};
use crate::order::MAX_BROKERS;
use crate::rules::Knowledge;

/// A process: the controller, a broker, or the link that carries the controller's responses.
#[derive(Clone)]
pub struct Host {
    protocol: NodeActor,
    bounds: Bounds,
}

/// An event on the network. A response echoes the `incarnation` of the broker that asked.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Msg {
    /// What the protocol receives.
    pub event: Event,
    incarnation: u8,
    /// The broker that a forwarded event is from or for.
    pub broker: Id,
}

/// The state of a process. A broker stores all of it, and `Event::Crash` clears what is volatile.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Local {
    /// The protocol's state.
    pub node: NodeState,
    /// Whether the broker has registered since its last crash.
    pub is_registered: bool,
    /// History: how many failures of each [`Budget`] happened here.
    failures: [u8; Budget::ALL.len()],
    /// History: how many records the broker has appended for producers.
    produced: u8,
    /// History: the longest log that the broker has acknowledged, or had below its HW as a leader.
    pub committed: Vec<Record>,
}

impl Local {
    fn count(&self, budget: Budget) -> u8 {
        self.failures[budget as usize]
    }

    /// Whether a broker ignores this message, which was meant for its process before a crash.
    /// stateright keeps the messages of a crashed actor, whose connections a real crash breaks.
    pub fn is_stale(&self, msg: &Msg) -> bool {
        match &msg.event {
            Event::Metadata(_) => !self.is_registered,
            event => is_response(event) && msg.incarnation != self.count(Budget::Crashes),
        }
    }

    fn image(&self) -> Option<&Image> {
        Some(&self.node.controller()?.image)
    }
}

impl Host {
    /// stateright has one queue for each pair of actors. The controller's responses pass through
    /// one more actor, so that they can overtake its metadata or fall behind it.
    fn link(&self) -> Id {
        id(self.bounds.brokers + 1)
    }

    /// Passes an event to the protocol, sends its output, and stores the result.
    fn react(&self, me: Id, local: &mut Local, from: Id, msg: Msg, out: &mut Out<Self>) {
        let mut node = Cow::Borrowed(&local.node);
        let mut sent = Outbox::new();
        // An acknowledgement with acks=1 does not promise that the record survives.
        let is_promise = !matches!(msg.event, Event::Produce { acks: Acks::Leader, .. });
        self.protocol.on_msg(me, &mut node, from, msg.event, &mut sent);
        local.node = node.into_owned();
        let acknowledged = sent.iter().filter_map(acknowledged_end).max().filter(|_| is_promise);
        self.send(me, local, sent, msg.incarnation, out);

        // Remember what a leader has committed, for the property `committed-survives`. A record
        // counts if it is below the high watermark, or was acknowledged, as a fault may do earlier.
        let Some(broker) = local.node.broker() else { return };
        let end = usize::from(broker.hw.max(acknowledged.unwrap_or(0))).min(broker.log.len());
        if broker.leads().is_some() && end > local.committed.len() {
            local.committed = broker.log[..end].to_vec();
        }

        // `diverged` holds a truncation that the follower has put off. Only one fault does that.
        if broker.diverged.is_some() {
            out.set_timer(Event::Truncate, model_timeout());
        }
        out.save(Arc::new(local.clone()));
    }

    /// Passes the protocol an event that arises at this process, and not on the network.
    fn act(&self, me: Id, local: &mut Local, event: Event, out: &mut Out<Self>) {
        self.react(me, local, me, Msg { event, incarnation: 0, broker: me }, out);
    }

    /// Puts the protocol's output on the network. `asked_by` is the incarnation of the broker whose
    /// request is being handled. A broker's incarnation is the number of its crashes.
    fn send(&self, me: Id, local: &Local, sent: Outbox, asked_by: u8, out: &mut Out<Self>) {
        for command in sent {
            let Command::Send(to, event) = command else { continue };
            let incarnation =
                if is_response(&event) { asked_by } else { local.count(Budget::Crashes) };
            let broker = if node(me) == CONTROLLER { to } else { me };
            let msg = Msg { event, incarnation, broker };
            match msg.event {
                Event::Metadata(_) => {
                    (1..=self.bounds.brokers).for_each(|broker| out.send(id(broker), msg.clone()));
                }
                // `react` has noted the acknowledgement, so no client needs to listen.
                Event::Answer(_) => {}
                Event::Peer(_) if node(me) == CONTROLLER => out.send(self.link(), msg),
                _ => out.send(to, msg),
            }
        }
    }

    /// Whatever may happen to a process at any time is a timer.
    fn set_timers(&self, me: Id, out: &mut Out<Self>) {
        let brokers = 1..=self.bounds.brokers;
        let mut timers = Vec::new();
        if node(me) == CONTROLLER {
            timers.extend(brokers.clone().map(|broker| Event::Fence { broker }));
            timers.extend(brokers.map(|to| Event::Move { to }));
        } else if me != self.link() {
            let produce = |&acks| Event::Produce { to: node(me), acks, value: 0 };
            timers.extend(self.bounds.acks.iter().map(produce));
            timers.push(Event::LagCheck);
        }
        for timer in timers {
            if budget_of(&timer).is_none_or(|budget| self.bounds.budget(budget) > 0) {
                out.set_timer(timer, model_timeout());
            }
        }
    }

    fn on_broker_msg(&self, me: Id, local: &mut Local, from: Id, msg: Msg, out: &mut Out<Self>) {
        if local.is_stale(&msg) {
            return;
        }

        // A registered broker that sees itself fenced asks the controller to unfence it.
        let mut heartbeat = None;
        match &msg.event {
            Event::Registered { .. } => local.is_registered = true,
            Event::Metadata(image) if image.registered(node(me)).state == Session::Fenced => {
                heartbeat = Some(Event::Unfence { broker: node(me) });
            }
            _ => {}
        }
        self.react(me, local, from, msg, out);
        if let Some(event) = heartbeat {
            out.send(id(CONTROLLER), Msg { event, incarnation: 0, broker: me });
        }
    }

    fn on_controller_msg(&self, me: Id, local: &mut Local, msg: Msg, out: &mut Out<Self>) {
        let broker = node(msg.broker);
        let session = local.image().expect("the controller").registered(broker).state;
        match msg.event {
            Event::Unfence { .. } if session != Session::Fenced => {}
            // The former session must expire first (rule BR1), and then the broker tries again.
            Event::Register { .. } if !self.protocol.rules.may_register(session) => {
                self.act(me, local, Event::Fence { broker }, out);
                out.send(me, msg);
            }
            _ => self.react(me, local, msg.broker, msg, out),
        }
    }
}

impl Actor for Host {
    type Msg = Msg;
    type Timer = Event;
    type State = Local;
    type Storage = Arc<Local>;
    type Random = ();

    fn on_start(&self, me: Id, stored: &Option<Arc<Local>>, out: &mut Out<Self>) -> Local {
        self.set_timers(me, out);

        // There is a stored state only after a crash.
        if let Some(mut local) = stored.as_deref().cloned() {
            local.is_registered = false;
            local.failures[Budget::Crashes as usize] += 1;
            self.act(me, &mut local, Event::Crash, out);
            self.act(me, &mut local, Event::Restart, out);
            return local;
        }

        let mut sent = Outbox::new();
        let local = Local {
            node: self.protocol.on_start(me, &None, &mut sent),
            is_registered: true,
            failures: [0; Budget::ALL.len()],
            produced: 0,
            committed: Vec::new(),
        };
        self.send(me, &local, sent, 0, out);
        if local.node.broker().is_some() {
            out.save(Arc::new(local.clone()));
        }
        local
    }

    fn on_msg(&self, me: Id, state: &mut Cow<Local>, from: Id, msg: Msg, out: &mut Out<Self>) {
        match node(me) {
            CONTROLLER => self.on_controller_msg(me, state.to_mut(), msg, out),
            _ if me == self.link() => out.send(msg.broker, msg),
            _ => self.on_broker_msg(me, state.to_mut(), from, msg, out),
        }
    }

    fn on_timeout(&self, me: Id, state: &mut Cow<Local>, timer: &Event, out: &mut Out<Self>) {
        // Every timer repeats, except that `react` sets the one for a truncation when it is due.
        if *timer != Event::Truncate {
            out.set_timer(timer.clone(), model_timeout());
        }

        // A process counts only its own failures. `is_within` limits the sum over all processes.
        let is_spent = |budget| state.count(budget) == self.bounds.budget(budget);
        if budget_of(timer).is_some_and(is_spent) || !is_enabled(state, timer) {
            return;
        }

        let mut local = Local::clone(state);
        let mut event = timer.clone();
        if let Event::Produce { to, value, .. } = &mut event {
            local.produced += 1;
            // The broker's id keeps the values of different leaders apart.
            *value = *to * 10 + local.produced;
        }
        if let Some(budget) = budget_of(timer) {
            local.failures[budget as usize] += 1;
        }

        let mut effects = Out::new();
        self.act(me, &mut local, event, &mut effects);
        // A rejected produce, or a lag check that finds no lag, does not count.
        if local.node != state.node {
            *state = Cow::Owned(local);
            out.append(&mut effects);
        }
    }
}

fn is_response(event: &Event) -> bool {
    match event {
        Event::Peer(message) => !Kind::of(message).is_request(),
        _ => matches!(event, Event::Registered { .. }),
    }
}

fn acknowledged_end(command: &Command<Event, (), (), ()>) -> Option<u8> {
    let Command::Send(_, Event::Answer(response)) = command else { return None };
    Some(response.offset.filter(|_| response.error == 0)? + 1)
}

fn budget_of(timer: &Event) -> Option<Budget> {
    match timer {
        Event::Fence { .. } => Some(Budget::Fences),
        Event::Move { .. } => Some(Budget::Moves),
        Event::LagCheck => Some(Budget::LagChecks),
        _ => None,
    }
}

fn is_enabled(local: &Local, timer: &Event) -> bool {
    match (timer, local.image(), local.node.broker()) {
        (Event::Fence { broker }, Some(image), _) => image.is_active(*broker),
        (Event::Move { to }, Some(image), _) => {
            let has_other_leader = image.leader.is_some_and(|leader| leader != *to);
            has_other_leader && image.isr.contains(to) && image.is_active(*to)
        }
        (Event::Truncate, _, Some(broker)) => broker.diverged.is_some(),
        (_, _, broker) => broker.is_some_and(|broker| broker.leads().is_some()),
    }
}

/// Every record that a leader has committed is in the log of the current leader.
fn committed_survives(state: &ActorModelState<Host>) -> bool {
    let epoch = state.actor_states[0].image().expect("the controller").leader_epoch;
    let running = state.actor_states.iter().zip(&state.crashed).filter(|(_, crashed)| !**crashed);
    let brokers = running.filter_map(|(local, _)| local.node.broker());
    let mut leaders = brokers.filter(|broker| broker.leads() == Some(epoch));
    leaders.all(|leader| {
        state.actor_states.iter().all(|local| leader.log.starts_with(&local.committed))
    })
}

/// Shows that a pass is not vacuous.
fn restarts_after_a_commit(state: &ActorModelState<Host>) -> bool {
    let mut locals = state.actor_states.iter();
    locals.any(|local| !local.committed.is_empty() && local.count(Budget::Crashes) > 0)
}

/// Only brokers crash, and all processes together stay within the bounds.
fn is_within(bounds: &Bounds, state: &ActorModelState<Host>) -> bool {
    let locals = || state.actor_states.iter();
    let spent = |budget| locals().map(|local| local.count(budget)).sum::<u8>();
    let down = state.crashed.iter().filter(|crashed| **crashed).count() as u8;
    let timed = [Budget::Fences, Budget::Moves, Budget::LagChecks];
    let is_controller_up = !state.crashed[0];
    let is_link_up = state.crashed.last() == Some(&false);

    // A crash is counted at the restart, so the brokers that are down come on top.
    is_controller_up
        && is_link_up
        && spent(Budget::Crashes) + down <= bounds.crashes
        && timed.into_iter().all(|budget| spent(budget) <= bounds.budget(budget))
        && locals().map(|local| local.produced).sum::<u8>() <= bounds.records
}

/// Refuses the bounds that the model lacks, because a pass would seem to cover them.
fn validate(bounds: &Bounds) -> Result<(), String> {
    // Every field is named, so that a new one cannot be overlooked.
    let &Bounds {
        brokers,
        min_isr,
        records,
        ref acks,
        clock,
        power_losses,
        checkpoints,
        shutdowns,
        resets,
        min_isr_changes,
        timeouts,
        clock_jumps,
        clock_setbacks,
        deletions,
        controller_failovers,
        flushes,
        reassignments,
        sends,
        spares,
        leader_epochs,
        // The model has these failures, and the controller follows these settings.
        crashes: _,
        fences: _,
        moves: _,
        lag_checks: _,
        elr: _,
        unclean: _,
        // This concerns only power losses.
        flush: _,
        // Each message and each metadata record is a step of its own, whatever these say.
        metadata: _,
        interleaving: _,
    } = bounds;

    if !(1..=MAX_BROKERS).contains(&brokers) {
        return Err(format!("`brokers` is {brokers}; use 1 to {MAX_BROKERS}"));
    }
    if min_isr == 0 {
        return Err("`min_isr` is 0; use 1 or more".into());
    }
    if records > 0 && acks.is_empty() {
        return Err("`acks` is empty, so nothing can be produced; use `vec![Acks::All]`".into());
    }
    if clock != Clock::Slow {
        return Err("the actor model has no exact `clock`; use the slow one, or `check run`".into());
    }

    let lacking = [
        ("power_losses", power_losses),
        ("checkpoints", checkpoints),
        ("shutdowns", shutdowns),
        ("resets", resets),
        ("min_isr_changes", min_isr_changes),
        ("timeouts", timeouts),
        ("clock_jumps", clock_jumps),
        ("clock_setbacks", clock_setbacks),
        ("deletions", deletions),
        ("controller_failovers", controller_failovers),
        ("flushes", flushes),
        ("reassignments", reassignments),
        ("sends", sends),
        ("spares", spares),
        ("leader_epochs", leader_epochs),
    ];
    match lacking.into_iter().find(|(_, count)| *count > 0) {
        Some((field, _)) => {
            Err(format!("the actor model has no `{field}`; set that to 0, or use `check run`"))
        }
        None => Ok(()),
    }
}

/// Builds the model. Its failures are crashes, fences, moves and lag checks, and its brokers apply
/// metadata records one by one.
///
/// # Panics
///
/// Panics with one line that names the field if `bounds` has any other budget, spares, a limit on
/// leader epochs or the exact clock. The same goes for a number of brokers outside 1 to 5, a min
/// ISR of 0, and records without `acks`. It also panics if a rule reads the logs of other brokers.
#[track_caller]
pub fn model(protocol: &Protocol, bounds: &Bounds) -> ActorModel<Host, Bounds> {
    if let Err(refusal) = validate(bounds) {
        panic!("{refusal}");
    }
    let host = Host { protocol: NodeActor::new(protocol.rules(), bounds), bounds: bounds.clone() };
    assert!(!host.protocol.rules.reads(Knowledge::Logs), "an actor cannot read another's log");
    ActorModel::new(bounds.clone(), ())
        .actors(vec![host; usize::from(bounds.brokers) + 2])
        .init_network(Network::new_ordered([]))
        .max_crashes(bounds.crashes.into())
        .within_boundary(is_within)
        .property(Expectation::Always, "committed-survives", |_, state| committed_survives(state))
}

/// Two brokers with min ISR 2, and one record. One broker crashes, and one session expires.
pub fn bounds() -> Bounds {
    let acks = vec![Acks::All];
    Bounds { min_isr: 2, records: 1, acks, crashes: 1, fences: 1, ..Bounds::NOTHING }
}

/// What stateright's checker says about `committed-survives`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// A committed record is lost in this many steps.
    Lost(usize),
    /// Every committed record survives in all states, of which there are this many.
    Survives(usize),
    /// Nothing is lost, but no broker ever commits a record and crashes.
    Vacuous,
    /// The search reached its limit.
    Bounded,
}

/// Searches breadth first, and generates at most about `max_states` states.
///
/// # Panics
///
/// Panics if [`model`] does.
pub fn check(protocol: &Protocol, bounds: &Bounds, max_states: usize) -> Answer {
    let checker = model(protocol, bounds)
        .property(Expectation::Sometimes, "restarts", |_, state| restarts_after_a_commit(state))
        .checker()
        .finish_when(HasDiscoveries::AnyFailures)
        .target_state_count(max_states)
        .spawn_bfs()
        .join();
    match checker.discovery("committed-survives") {
        Some(loss) => Answer::Lost(loss.into_actions().len()),
        None if checker.state_count() >= max_states => Answer::Bounded,
        None if checker.discovery("restarts").is_none() => Answer::Vacuous,
        None => Answer::Survives(checker.unique_state_count()),
    }
}

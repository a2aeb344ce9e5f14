//! Adapts stateright's [`ActorModel`] to a [`System`] with the same states, steps and counts.
//!
//! The system's world is the model's history, and the effects of a reaction are the messages that
//! it sends. A reaction's `mark` is 1 here if stateright would ignore it as a no-op.

mod mirror;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::hash::Hash;
use std::sync::Arc;

use stateright::Model;
use stateright::actor::{
    Actor, ActorModel, ActorModelAction, ActorModelState, Command, Envelope, Id, LossyNetwork,
    Network, Out, is_no_op, is_no_op_with_timer,
};

use crate::model_space::{ModelSpace, goal, is_hit};
use crate::space::Goal;
use crate::system::{
    Actors, Effect, LocalUpdate, MessageRef, Reaction, RowView, Start, State, Step, StepOutcome,
    Stimulus, System,
};
use mirror::StateMirror;

/// An actor model as a [`System`]. [`Actors`] turns it into a space.
///
/// A state consists of the actors' states, timers, storage, random choices and crash flags, the
/// network and the history. All are compared by value, so an incomplete `Hash` merges no states.
pub struct Stateright<A, C, H>
where
    A: Actor,
    A::Msg: Ord,
    A::Timer: Ord,
    H: Clone + Debug + Hash,
{
    model: ActorModel<A, C, H>,
    start: ActorModelState<A, H>,
    boundary: Boundary,
    ordered: bool,
    duplicating: bool,
}

/// The id of the queue that holds [`NetworkEntry::Last`].
const LAST: u64 = 0;

type ModelOf<A, C, H> = ActorModel<A, C, H>;

/// Whether the history records a message as it is received, or as it is sent.
#[derive(Clone, Copy)]
enum Direction {
    In = 0,
    Out = 1,
}

impl<A, C, H> Stateright<A, C, H>
where
    A: Actor,
    A::Msg: Ord,
    A::Timer: Ord,
    C: Clone,
    H: Clone + Debug + Hash,
{
    /// Wraps `model`. A search does not check an `eventually` property, but only counts the states
    /// that satisfy it. To check the property, use [`crate::Graph::check_eventually`].
    pub fn new(model: ModelOf<A, C, H>) -> Self {
        let plain = ModelOf::<A, C, H>::new(model.cfg.clone(), model.init_history.clone());
        // Detect the default `within_boundary` by comparing function addresses. The comparison can
        // fail if the compiler duplicates the function, but that only causes needless boundary
        // checks.
        let none = std::ptr::fn_addr_eq(model.within_boundary, plain.within_boundary);
        let boundary = if none { Boundary::None } else { Boundary::Checked };

        let start = model.init_states().pop().expect("an actor model has one initial state");
        let ordered = matches!(model.init_network, Network::Ordered(_));
        let duplicating = matches!(model.init_network, Network::UnorderedDuplicating(..));
        Self { model, start, boundary, ordered, duplicating }
    }

    /// Promises that `within_boundary` is always true. The search then skips that call for
    /// generated states, which halves the time for some models. Visiting a state that is out of
    /// bounds panics.
    #[must_use]
    pub fn unbounded(self) -> Self {
        let known = self.boundary == Boundary::None;
        let boundary = if known { Boundary::None } else { Boundary::Promised };
        Self { boundary, ..self }
    }

    /// The wrapped model.
    pub fn model(&self) -> &ModelOf<A, C, H> {
        &self.model
    }
}

type EnvelopeOf<A> = Envelope<<A as Actor>::Msg>;

impl<A, C, H> Stateright<A, C, H>
where
    A: Actor + Sync,
    A::Msg: Ord + Send + Sync,
    A::Timer: Ord + Send + Sync,
    A::State: Send + Sync,
    A::Storage: Send + Sync,
    A::Random: Send + Sync,
    C: Sync,
    H: Clone + Debug + Hash + PartialEq + Send + Sync,
{
    /// Offers to lose or to deliver each message that heads its queue.
    fn choices_of_messages(&self, state: &State<'_, Self>, each: &mut impl FnMut(Choice)) {
        let mut queue = None;
        for (at, message_ref) in (0..).zip(state.in_flight()) {
            // Equal unordered messages have the same key too, and count once.
            let is_head = queue.replace(message_ref.key()) != Some(message_ref.key());
            let (true, NetworkEntry::Sent(envelope)) = (is_head, message_ref.message()) else {
                continue;
            };

            if self.model.lossy_network == LossyNetwork::Yes {
                each(Choice::Drop(at));
            }
            let to = usize::from(envelope.dst);
            if to < state.actors() && !state.local(to).crashed {
                each(Choice::Deliver(at, to as u16));
            }
        }
    }

    /// Offers each actor's timeouts, its crash or recovery, and its random choices.
    fn choices_of_actors(&self, state: &State<'_, Self>, each: &mut impl FnMut(Choice)) {
        let locals = || (0..state.actors()).map(|actor| state.local(actor));
        let may_crash = locals().filter(|local| local.crashed).count() < self.model.max_crashes;

        for (actor, local) in (0..).zip(locals()) {
            for timer in 0..local.timers.len() as u16 {
                each(Choice::Timeout(actor, timer));
            }
            if local.crashed {
                each(Choice::Recover(actor));
            } else if may_crash {
                each(Choice::Crash(actor));
            }
            for (key, choices) in (0..).zip(local.random.values()) {
                for random in 0..choices.len() as u16 {
                    each(Choice::Random(actor, key, random));
                }
            }
        }
    }

    /// Puts the messages of a reaction in flight, and records them in the history.
    fn apply_effects(&self, step: &mut Step<'_, '_, Self>, reaction: Reaction) {
        for n in reaction.effects() {
            let Effect::Send(number) = step.effect(n) else { continue };
            let sent = step.message(number);
            let NetworkEntry::Sent(envelope) = sent else {
                unreachable!("an actor sends messages")
            };
            self.record(step, number, Direction::Out, envelope);

            // A duplicating network holds each message only once.
            let is_same =
                |message_ref: &MessageRef<'_, NetworkEntry<A::Msg>>| message_ref.number() == number;
            if !(self.duplicating && step.state.in_flight().iter().any(is_same)) {
                step.send(number);
            }
        }
    }

    /// Records a message in the model's history. `number` is the message's interned number.
    fn record(
        &self,
        step: &mut Step<'_, '_, Self>,
        number: u32,
        direction: Direction,
        envelope: &EnvelopeOf<A>,
    ) {
        // A history without any data cannot change.
        if size_of::<H>() == 0 {
            return;
        }

        let record = match direction {
            Direction::In => self.model.record_msg_in,
            Direction::Out => self.model.record_msg_out,
        };
        let Envelope { src, dst, ref msg } = *envelope;
        // The change is memoized under this key, so it must identify the message and the direction.
        let key = u64::from(number) << 1 | direction as u64;
        step.change_world(key, |history| {
            record(&self.model.cfg, history, Envelope { src, dst, msg })
        });
    }

    /// Delivers the message at this index. Unless the network is ordered, a message that its
    /// receiver ignores stays in flight.
    fn deliver(&self, step: &mut Step<'_, '_, Self>, index: usize) -> StepOutcome {
        let message_ref = step.state.in_flight()[index];
        let NetworkEntry::Sent(envelope) = message_ref.message() else {
            unreachable!("what is delivered was sent")
        };
        let actor = usize::from(envelope.dst);
        let reaction = step.react_to_message(actor, message_ref);
        let ignored = reaction.mark == 1;
        // On an ordered network the message must go even so, or it would block its queue.
        if ignored && !self.ordered {
            return StepOutcome::Stays;
        }

        self.record(step, message_ref.number(), Direction::In, envelope);
        if self.duplicating {
            // The message stays in flight, and replaces the one that was delivered last.
            step.retain(|message_ref| matches!(message_ref.message(), NetworkEntry::Sent(_)));
            let last = step.intern_message(NetworkEntry::Last(envelope.clone()));
            step.send(last);
        } else {
            step.remove(index);
        }
        self.apply_effects(step, reaction);
        StepOutcome::Leads
    }

    /// Evaluates the properties in the bit mask `open` on a state, and returns those that it hits.
    fn hits(&self, mirror: &mut StateMirror<A, H>, view: &RowView<'_, Self>, open: u64) -> u64 {
        mirror.update(view);
        let within = || (self.model.within_boundary)(&self.model.cfg, &mirror.state);
        assert!(
            self.boundary != Boundary::Promised || within(),
            "the model has a boundary: leave out `unbounded`"
        );

        let mut hits = 0;
        for (n, property) in self.model.properties.iter().enumerate() {
            if open & 1 << n != 0 && is_hit(property, &self.model, &mirror.state) {
                hits |= 1 << n;
            }
        }
        hits
    }

    /// Applies an event to an actor. `event_id` is the event's id, unique within the actor's
    /// current state.
    fn apply_event(
        &self,
        step: &mut Step<'_, '_, Self>,
        actor: u16,
        event_id: u32,
        event: impl FnOnce(&Local<A>) -> Event<A::Timer, A::Random>,
    ) -> StepOutcome {
        let reaction = step.react_to_own_event(actor.into(), event_id, event);
        let is_ignored = reaction.mark == 1;
        if is_ignored {
            return StepOutcome::Stays;
        }
        self.apply_effects(step, reaction);
        StepOutcome::Leads
    }
}

impl<A, C, H> System for Stateright<A, C, H>
where
    A: Actor + Sync,
    A::Msg: Ord + Send + Sync,
    A::Timer: Ord + Send + Sync,
    A::State: Send + Sync,
    A::Storage: Send + Sync,
    A::Random: Send + Sync,
    C: Sync,
    H: Clone + Debug + Hash + PartialEq + Send + Sync,
{
    type Local = Local<A>;
    type Event = Event<A::Timer, A::Random>;
    type Message = NetworkEntry<A::Msg>;
    type World = H;
    type Choice = Choice;
    type Action = ActorModelAction<A::Msg, A::Timer, A::Random>;
    type Told = ();
    type Scratch = Mirrors<A, H>;

    fn actors(&self) -> usize {
        self.model.actors.len()
    }

    fn start(&self) -> Start<Self> {
        let state = &self.start;
        let local = |n: usize| Local {
            state: Arc::clone(&state.actor_states[n]),
            timers: state.timers_set[n].iter().cloned().collect(),
            random: state.random_choices[n]
                .map
                .iter()
                .map(|(key, choices)| (key.clone(), choices.clone()))
                .collect(),
            crashed: state.crashed[n],
            storage: state.actor_storages[n].clone(),
        };
        Start {
            locals: (0..self.actors()).map(local).collect(),
            world: state.history.clone(),
            words: Vec::new(),
            messages: mirror::entries(&state.network),
        }
    }

    fn queue(&self, entry: &NetworkEntry<A::Msg>) -> Option<u64> {
        match entry {
            NetworkEntry::Last(_) => Some(LAST),
            NetworkEntry::Sent(Envelope { src, dst, .. }) => {
                // Each pair of actors has its own queue. Adding 1 keeps the id apart from `LAST`.
                let ends = (usize::from(*src) as u64) << 32 | usize::from(*dst) as u64;
                self.ordered.then_some(ends + 1)
            }
        }
    }

    /// Runs the stateright actor's handler for a message or event, and returns the actor's new
    /// local state. The messages that it sends are pushed to `effects`.
    fn react(
        &self,
        actor: usize,
        local: &Local<A>,
        stimulus: Stimulus<'_, Self>,
        effects: &mut Vec<Effect<NetworkEntry<A::Msg>, Self::Event>>,
    ) -> LocalUpdate<Local<A>> {
        let behaviour = &self.model.actors[actor];
        let id = Id::from(actor);
        let mut state = Cow::Borrowed(&*local.state);
        let mut out = Out::new();
        let mut next = local.clone();
        // stateright ignores a message whose handler changes nothing and issues no command, and a
        // timeout whose handler only sets the same timer again.
        let mut is_ignored = false;

        match stimulus {
            // `Last` only remembers what a duplicating network delivered last.
            Stimulus::Message(NetworkEntry::Last(_)) => unreachable!("it was delivered"),
            Stimulus::Message(NetworkEntry::Sent(envelope)) => {
                behaviour.on_msg(id, &mut state, envelope.src, envelope.msg.clone(), &mut out);
                is_ignored = is_no_op(&state, &out);
            }
            Stimulus::Event(Event::Timeout(timer)) => {
                behaviour.on_timeout(id, &mut state, timer, &mut out);
                is_ignored = is_no_op_with_timer(&state, &out, timer);
                next.timers.remove(timer);
            }
            // As in stateright, the actor's state stays as it is until recovery replaces it.
            Stimulus::Event(Event::Crash) => {
                next.timers.clear();
                next.random.clear();
                next.crashed = true;
            }
            Stimulus::Event(Event::Recover) => {
                state = Cow::Owned(behaviour.on_start(id, &local.storage, &mut out));
                next.crashed = false;
            }
            Stimulus::Event(Event::Random(key, random)) => {
                behaviour.on_random(id, &mut state, random, &mut out);
                next.random.remove(key);
            }
        }

        // A handler that changes the state has made the `Cow` owned.
        if let Cow::Owned(state) = state {
            next.state = Arc::new(state);
        }
        // This comes last, so that a handler can set again the timer or choice that was just used.
        apply_commands(&mut next, id, out, effects);
        LocalUpdate { local: Some(next), mark: is_ignored.into() }
    }

    fn choices(&self, state: &State<'_, Self>, each: &mut impl FnMut(Choice)) {
        self.choices_of_messages(state, each);
        self.choices_of_actors(state, each);
    }

    fn take(&self, step: &mut Step<'_, '_, Self>, choice: Choice) -> StepOutcome {
        match choice {
            Choice::Drop(index) => {
                step.remove(index.into());
                StepOutcome::Leads
            }
            Choice::Deliver(index, _) => self.deliver(step, index.into()),
            Choice::Timeout(actor, n) => self.apply_event(step, actor, timeout_id(n), |local| {
                let timer = local.timers.iter().nth(n.into());
                Event::Timeout(timer.expect("a timer that is set").clone())
            }),
            Choice::Crash(actor) => self.apply_event(step, actor, CRASH, |_| Event::Crash),
            Choice::Recover(actor) => self.apply_event(step, actor, RECOVER, |_| Event::Recover),
            Choice::Random(actor, key, n) => {
                self.apply_event(step, actor, random_id(key, n), |local| {
                    let (key, random) = nth_random(local, key, n);
                    Event::Random(key.clone(), random.clone())
                })
            }
        }
    }

    fn action(&self, state: &State<'_, Self>, choice: Choice) -> Self::Action {
        let envelope = |at: u16| match state.in_flight()[usize::from(at)].message() {
            NetworkEntry::Sent(envelope) | NetworkEntry::Last(envelope) => envelope.clone(),
        };
        let id = |actor: u16| Id::from(usize::from(actor));
        match choice {
            Choice::Drop(at) => ActorModelAction::Drop(envelope(at)),
            Choice::Deliver(at, _) => {
                let Envelope { src, dst, msg } = envelope(at);
                ActorModelAction::Deliver { src, dst, msg }
            }
            Choice::Timeout(actor, n) => {
                let timer = state.local(actor.into()).timers.iter().nth(n.into());
                ActorModelAction::Timeout(id(actor), timer.expect("a timer that is set").clone())
            }
            Choice::Crash(actor) => ActorModelAction::Crash(id(actor)),
            Choice::Recover(actor) => ActorModelAction::Recover(id(actor)),
            Choice::Random(actor, key, n) => {
                let (key, random) = nth_random(state.local(actor.into()), key, n);
                ActorModelAction::SelectRandom {
                    actor: id(actor),
                    key: key.clone(),
                    random: random.clone(),
                }
            }
        }
    }

    fn kinds(&self) -> Vec<String> {
        ["drop", "deliver", "timeout", "crash", "recover", "random"].map(String::from).into()
    }

    fn kind(&self, choice: Choice) -> usize {
        choice.kind()
    }

    fn goals(&self) -> Vec<Goal> {
        self.model.properties.iter().map(goal).collect()
    }

    fn scratch(&self) -> Mirrors<A, H> {
        let mirror = || StateMirror::new(&self.start);
        Mirrors { visited: mirror(), generated: mirror(), row: Vec::new() }
    }

    fn admits(&self, mirrors: &mut Mirrors<A, H>, state: &State<'_, Self>) -> bool {
        if self.boundary != Boundary::Checked {
            return true;
        }
        let Mirrors { generated, row, .. } = mirrors;
        generated.update(&state.view(row));
        (self.model.within_boundary)(&self.model.cfg, &generated.state)
    }

    fn judge(&self, mirrors: &mut Mirrors<A, H>, state: &State<'_, Self>, open: u64) -> u64 {
        let Mirrors { visited, row, .. } = mirrors;
        self.hits(visited, &state.view(row), open)
    }
}

impl<A, C, H> ModelSpace for Actors<Stateright<A, C, H>>
where
    A: Actor + Sync,
    A::Msg: Ord + Send + Sync,
    A::Timer: Ord + Send + Sync,
    A::State: Send + Sync,
    A::Storage: Send + Sync,
    A::Random: Send + Sync,
    C: Clone + Sync,
    H: Clone + Debug + Hash + PartialEq + Send + Sync,
{
    type Model = ActorModel<A, C, H>;

    fn model(&self) -> &ActorModel<A, C, H> {
        self.system().model()
    }

    fn state(&self, row: &[u32]) -> ActorModelState<A, H> {
        let mut mirror = StateMirror::new(&self.system().start);
        mirror.update(&Self::state(self, row).view(&mut Vec::new()));
        mirror.state
    }
}

/// The part of a stateright state that belongs to one actor.
#[derive(Debug)]
pub struct Local<A: Actor> {
    state: Arc<A::State>,
    timers: BTreeSet<A::Timer>,
    random: BTreeMap<String, Vec<A::Random>>,
    crashed: bool,
    storage: Option<A::Storage>,
}

impl<A: Actor> Clone for Local<A>
where
    A::Timer: Ord,
{
    fn clone(&self) -> Self {
        Self {
            state: Arc::clone(&self.state),
            timers: self.timers.clone(),
            random: self.random.clone(),
            crashed: self.crashed,
            storage: self.storage.clone(),
        }
    }
}

impl<A: Actor> PartialEq for Local<A> {
    fn eq(&self, other: &Self) -> bool {
        self.state == other.state
            && self.timers == other.timers
            && self.random == other.random
            && self.crashed == other.crashed
            && self.storage == other.storage
    }
}

impl<A: Actor> Hash for Local<A> {
    fn hash<S: std::hash::Hasher>(&self, hasher: &mut S) {
        self.state.hash(hasher);
        self.timers.hash(hasher);
        self.random.hash(hasher);
        self.crashed.hash(hasher);
        self.storage.hash(hasher);
    }
}

/// An input to an actor other than a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Event<T, R> {
    /// A timer fires.
    Timeout(T),
    /// The actor crashes.
    Crash,
    /// The actor restarts.
    Recover,
    /// One of the actor's random choices is made.
    Random(String, R),
}

/// An entry of the network.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum NetworkEntry<M> {
    /// A message that can be delivered.
    Sent(Envelope<M>),
    /// The message delivered last, which a duplicating network remembers.
    Last(Envelope<M>),
}

/// The id of a crash for [`Step::react_to_own_event`]. The ids of the other events follow below.
const CRASH: u32 = 0;

const RECOVER: u32 = 1;

/// The id of the event that the n-th timer fires.
fn timeout_id(n: u16) -> u32 {
    2 + u32::from(n)
}

/// The id of the event that selects the n-th value of the random choice with index `key`.
fn random_id(key: u16, n: u16) -> u32 {
    assert!(key < 1 << 14 && n < 1 << 14, "at most 16,384 random choices");
    1 << 28 | u32::from(key) << 14 | u32::from(n)
}

/// An enabled action, as indices into the state in which it is enabled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Choice {
    /// The in-flight message at this index is lost.
    Drop(u16),
    /// The in-flight message at this index is delivered to this actor.
    Deliver(u16, u16),
    /// The actor's n-th timer fires.
    Timeout(u16, u16),
    /// The actor crashes.
    Crash(u16),
    /// The actor restarts.
    Recover(u16),
    /// The actor, the index of a pending random choice, and the index of the selected value.
    Random(u16, u16, u16),
}

impl Choice {
    /// An index into [`System::kinds`].
    #[inline]
    fn kind(self) -> usize {
        match self {
            Self::Drop(_) => 0,
            Self::Deliver(..) => 1,
            Self::Timeout(..) => 2,
            Self::Crash(_) => 3,
            Self::Recover(_) => 4,
            Self::Random(..) => 5,
        }
    }
}

type EffectOf<A> =
    Effect<NetworkEntry<<A as Actor>::Msg>, Event<<A as Actor>::Timer, <A as Actor>::Random>>;

/// Applies an actor's commands. Each send becomes an effect, and every other command changes the
/// actor's local state.
fn apply_commands<A: Actor>(
    local: &mut Local<A>,
    id: Id,
    out: Out<A>,
    effects: &mut Vec<EffectOf<A>>,
) where
    A::Timer: Ord,
{
    for command in out {
        match command {
            Command::Send(dst, msg) => {
                effects.push(Effect::Send(NetworkEntry::Sent(Envelope { src: id, dst, msg })));
            }
            Command::SetTimer(timer, _) => {
                local.timers.insert(timer);
            }
            Command::CancelTimer(timer) => {
                local.timers.remove(&timer);
            }
            Command::ChooseRandom(key, choices) if choices.is_empty() => {
                local.random.remove(&key);
            }
            Command::ChooseRandom(key, choices) => {
                local.random.insert(key, choices);
            }
            Command::Save(storage) => local.storage = Some(storage),
        }
    }
}

/// The n-th value of the pending random choice with index `key`.
fn nth_random<A: Actor>(local: &Local<A>, key: u16, n: u16) -> (&String, &A::Random) {
    let (key, choices) = local.random.iter().nth(key.into()).expect("a random choice");
    (key, &choices[usize::from(n)])
}

/// Whether `within_boundary` must be evaluated for generated states.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Boundary {
    /// The model has no boundary.
    None,
    /// The user promised that there is no boundary. This is still asserted for visited states.
    Promised,
    /// The model may have a boundary.
    Checked,
}

/// One thread's copies of the visited state and of a successor, in stateright's representation.
pub struct Mirrors<A: Actor, H> {
    visited: StateMirror<A, H>,
    generated: StateMirror<A, H>,
    /// A buffer for encoding the visited state or the successor.
    row: Vec<u32>,
}

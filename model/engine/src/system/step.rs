//! Builds the successor of a state, memoizing actors' reactions and changes of the world.
//!
//! A reaction depends only on the actor's local state and the input, so each thread computes it
//! once.

use std::hash::{BuildHasherDefault, Hasher};

use hashbrown::HashMap;

use super::{LocalUpdate, MessageRef, State, System};
use crate::fingerprint::mix;
use crate::space::MemoStats;

/// The input that an actor reacts to.
#[derive(Clone, Copy, Debug)]
pub enum Stimulus<'a, S: System> {
    /// A delivered message.
    Message(&'a S::Message),
    /// Any other input, such as a timeout.
    Event(&'a S::Event),
}

/// In a memoization key, the lowest bits of a stimulus give its type, and the others its number.
const TYPE_BITS: u32 = 2;
const MESSAGE: u64 = 0;
const EVENT: u64 = 1;
/// An event that is numbered by the system, within one local state of its actor.
const OWN_EVENT: u64 = 2;

/// A side effect of a reaction. Effects are applied in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect<M, E> {
    /// The actor sends a message.
    Send(M),
    /// The actor raises an event for the system to handle.
    Event(E),
}

/// A memoized reaction of an actor.
#[derive(Clone, Copy, Debug)]
pub struct Reaction {
    /// The number of the actor's new state; `None` if it is unchanged.
    local: Option<u32>,
    /// The start and the end of its effects in `MemoTables::effects`.
    effects: (u32, u32),
    /// The [`LocalUpdate::mark`] that the system returned.
    pub mark: u32,
}

impl Reaction {
    /// The numbers of the reaction's effects, for [`Step::effect`].
    pub fn effects(self) -> std::ops::Range<u32> {
        let (start, end) = self.effects;
        start..end
    }

    /// Whether the actor's state changed.
    pub fn changes(self) -> bool {
        self.local.is_some()
    }
}

/// A hasher for keys that are numbers already.
#[derive(Clone, Copy, Debug, Default)]
struct IntegerHasher(u64);

impl Hasher for IntegerHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for chunk in bytes.chunks(8) {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            self.write_u64(u64::from_le_bytes(word));
        }
    }

    #[inline]
    fn write_u8(&mut self, n: u8) {
        self.write_u64(n.into());
    }

    #[inline]
    fn write_u16(&mut self, n: u16) {
        self.write_u64(n.into());
    }

    #[inline]
    fn write_u32(&mut self, n: u32) {
        self.write_u64(n.into());
    }

    #[inline]
    fn write_u64(&mut self, n: u64) {
        self.0 = mix(self.0.rotate_left(5) ^ n);
    }

    #[inline]
    fn write_usize(&mut self, n: usize) {
        self.write_u64(n as u64);
    }

    #[inline]
    fn write_isize(&mut self, n: isize) {
        self.write_u64(n as u64);
    }
}

type Map<K, V> = HashMap<K, V, BuildHasherDefault<IntegerHasher>>;
type Effects<S> = Vec<Effect<<S as System>::Message, <S as System>::Event>>;

/// A thread's memoization tables.
pub(super) struct MemoTables<S: System> {
    /// For each actor, its reactions keyed by local state and stimulus.
    reactions: Vec<Map<u64, Reaction>>,
    effects: Vec<Effect<u32, S::Event>>,
    /// The id assigned to each distinct event.
    events: Map<S::Event, u32>,
    /// The results of `change_world`, by world and key.
    worlds: Map<(u32, u64), u32>,
    /// The results of `map_message`, by message and key.
    messages: Map<(u32, u64), u32>,
    scratch: Effects<S>,
    stats: MemoStats,
}

impl<S: System> MemoTables<S> {
    pub fn new(actors: usize) -> Self {
        Self {
            reactions: (0..actors).map(|_| Map::default()).collect(),
            effects: Vec::new(),
            events: Map::default(),
            worlds: Map::default(),
            messages: Map::default(),
            scratch: Vec::new(),
            stats: MemoStats::default(),
        }
    }

    pub fn stats(&self) -> MemoStats {
        self.stats
    }
}

/// A step under construction, on which [`System::take`] operates.
pub struct Step<'b, 'a, S: System> {
    system: &'a S,
    memos: &'b mut MemoTables<S>,
    /// The predecessor.
    pub before: &'b State<'a, S>,
    /// The successor so far.
    pub state: &'b mut State<'a, S>,
    /// The observable output of the step.
    pub told: S::Told,
    /// The cause that the step has passed to [`Self::widen`].
    pub(super) widened: Option<u64>,
    /// Whether the step called [`Self::defer_discards`], or `None` if the step is not memoized by
    /// its footprint.
    pub(super) discards: Option<bool>,
}

impl<'b, 'a, S: System> Step<'b, 'a, S> {
    /// Starts a step. `state` must be a copy of `before`. If an earlier step has changed the copy,
    /// the copy is reset.
    #[inline]
    pub(super) fn new(
        system: &'a S,
        memos: &'b mut MemoTables<S>,
        before: &'b State<'a, S>,
        state: &'b mut State<'a, S>,
    ) -> Self {
        if state.changed {
            state.clone_from(before);
        }
        Self {
            system,
            memos,
            before,
            state,
            told: S::Told::default(),
            widened: None,
            discards: None,
        }
    }

    /// Declares that this step may change the world. The next world must be a function of `cause`,
    /// the world, and the actors' [`wide`](super::Summary::wide) and
    /// [`exposed`](super::Summary::exposed) summaries. Nothing else may depend on the world.
    #[inline]
    pub fn widen(&mut self, cause: u64) {
        self.widened = Some(cause);
    }

    /// Whether the step is memoized by its footprint, and so must not read outside the footprint.
    #[inline]
    pub fn is_memoized(&self) -> bool {
        self.discards.is_some()
    }

    /// Asks the search to drop, after this step, the messages that [`System::discards`] selects.
    /// The step's footprint can then leave those messages out. Returns false if the step is
    /// executed without the cache of footprints, in which case the caller must drop the messages
    /// itself.
    #[inline]
    pub fn defer_discards(&mut self) -> bool {
        let Some(discards) = &mut self.discards else { return false };
        *discards = true;
        true
    }

    /// Delivers a message to an actor and updates its state. The caller applies the effects.
    pub fn react_to_message(
        &mut self,
        actor: usize,
        message: MessageRef<'_, S::Message>,
    ) -> Reaction {
        let reaction = self.peek_reaction(actor, message);
        self.apply(actor, reaction)
    }

    /// Returns an actor's reaction to a message, without changing the state.
    pub fn peek_reaction(&mut self, actor: usize, message: MessageRef<'_, S::Message>) -> Reaction {
        let typed_id = u64::from(message.number()) << TYPE_BITS | MESSAGE;
        self.memoized(actor, typed_id, |step, effects| {
            let stimulus = Stimulus::Message(message.message());
            step.system.react(actor, step.state.local(actor), stimulus, effects)
        })
    }

    /// Delivers an event to an actor and updates its state. The caller applies the effects.
    pub fn react_to_event(&mut self, actor: usize, event: &S::Event) -> Reaction {
        let next = self.memos.events.len() as u32;
        let number = match self.memos.events.get(event) {
            Some(number) => *number,
            None => *self.memos.events.entry(event.clone()).or_insert(next),
        };
        let typed_id = u64::from(number) << TYPE_BITS | EVENT;
        let reaction = self.memoized(actor, typed_id, |step, effects| {
            let stimulus = Stimulus::Event(event);
            step.system.react(actor, step.state.local(actor), stimulus, effects)
        });
        self.apply(actor, reaction)
    }

    /// Like [`Self::react_to_event`], but constructs the event only if the reaction is not
    /// memoized. The actor's state and the id `own` must together determine the event.
    pub fn react_to_own_event(
        &mut self,
        actor: usize,
        own: u32,
        event: impl FnOnce(&S::Local) -> S::Event,
    ) -> Reaction {
        let typed_id = u64::from(own) << TYPE_BITS | OWN_EVENT;
        let reaction = self.memoized(actor, typed_id, |step, effects| {
            let event = event(step.state.local(actor));
            let stimulus = Stimulus::Event(&event);
            step.system.react(actor, step.state.local(actor), stimulus, effects)
        });
        self.apply(actor, reaction)
    }

    fn apply(&mut self, actor: usize, reaction: Reaction) -> Reaction {
        if let Some(local) = reaction.local {
            self.state.set_local(actor, local);
        }
        reaction
    }

    /// Looks up a reaction, or computes it. `stimulus` is the number of a message or an event, with
    /// its type in the lowest [`TYPE_BITS`].
    fn memoized(
        &mut self,
        actor: usize,
        stimulus: u64,
        compute: impl FnOnce(&Self, &mut Effects<S>) -> LocalUpdate<S::Local>,
    ) -> Reaction {
        // Numbers have 31 bits, so a stimulus with its two bits of type fits below bit 33.
        let key = u64::from(self.state.local_number(actor)) << 33 | stimulus;
        self.memos.stats.asked += 1;
        match self.memos.reactions[actor].get(&key) {
            Some(known) => *known,
            None => self.compute(actor, key, compute),
        }
    }

    /// Runs a reaction for the first time, interns its results, and memoizes it under `key`.
    #[cold]
    fn compute(
        &mut self,
        actor: usize,
        key: u64,
        compute: impl FnOnce(&Self, &mut Effects<S>) -> LocalUpdate<S::Local>,
    ) -> Reaction {
        let mut effects = std::mem::take(&mut self.memos.scratch);
        let LocalUpdate { local, mark } = compute(self, &mut effects);

        let store = self.state.store();
        let local = local.map(|local| store.locals[actor].intern(Box::new(local)));
        // A new state that equals the old one counts as no change.
        let local = local.filter(|local| *local != self.state.local_number(actor));

        // The effects of all reactions share one list, so that a `Reaction` is small and `Copy`.
        let first_effect = self.memos.effects.len() as u32;
        self.memos.effects.extend(effects.drain(..).map(|effect| match effect {
            Effect::Send(message) => Effect::Send(store.intern_message(self.system, message)),
            Effect::Event(event) => Effect::Event(event),
        }));
        let end_of_effects = self.memos.effects.len() as u32;

        let reaction = Reaction { local, effects: (first_effect, end_of_effects), mark };
        self.memos.scratch = effects;
        self.memos.reactions[actor].insert(key, reaction);
        self.memos.stats.computed += 1;
        reaction
    }

    /// One of a reaction's effects, with a message given as its interned number.
    pub fn effect(&self, n: u32) -> Effect<u32, S::Event> {
        self.memos.effects[n as usize].clone()
    }

    /// Looks up a message by its number.
    pub fn message(&self, number: u32) -> &'a S::Message {
        &self.state.store().messages.get(number).value.message
    }

    /// Puts a message at the end of its queue.
    pub fn send(&mut self, number: u32) {
        self.state.send(number);
    }

    /// Interns a message that the environment creates, and returns its number.
    pub fn intern_message(&mut self, message: S::Message) -> u32 {
        self.state.store().intern_message(self.system, message)
    }

    /// Applies `make` to a message, and returns the interned number of the result. The result is
    /// memoized by `message` and `key`, so different functions need different keys.
    pub fn map_message(
        &mut self,
        message: u32,
        key: u64,
        make: impl FnOnce(&S::Message) -> S::Message,
    ) -> u32 {
        let system = self.system;
        let store = self.state.store();
        let memo = self.memos.messages.entry((message, key));
        *memo.or_insert_with(|| {
            store.intern_message(system, make(&store.messages.get(message).value.message))
        })
    }

    /// Removes the in-flight message at this index.
    pub fn remove(&mut self, at: usize) -> MessageRef<'a, S::Message> {
        self.state.remove(at)
    }

    /// Drops the in-flight messages that do not satisfy `keep`.
    pub fn retain(&mut self, keep: impl FnMut(MessageRef<'a, S::Message>) -> bool) {
        self.state.retain(keep);
    }

    /// Sets the n-th plain integer of the state; see [`System::words`].
    pub fn set_word(&mut self, n: usize, word: u32) {
        self.state.set_word(n, word);
    }

    /// Replaces the whole state, without memoization.
    pub fn assign(&mut self, parts: super::Start<S>) {
        *self.state = State::from_components(self.system, self.state.store(), parts);
        self.state.changed = true;
    }

    /// Replaces the world, without memoization.
    pub fn set_world(&mut self, world: S::World) {
        let number = self.state.store().worlds.intern(world);
        self.state.set_world(number);
    }

    /// Applies `change` to the world. If `change` returns `None`, the world stays the same. The
    /// result is memoized by the world and `key`, so different changes need different keys.
    pub fn change_world(&mut self, key: u64, change: impl FnOnce(&S::World) -> Option<S::World>) {
        let store = self.state.store();
        let before = self.state.world_number();
        let memo = self.memos.worlds.entry((before, key));
        let number = *memo.or_insert_with(|| match change(&store.worlds.get(before).value) {
            Some(world) => store.worlds.intern(world),
            None => before,
        });
        self.state.set_world(number);
    }
}

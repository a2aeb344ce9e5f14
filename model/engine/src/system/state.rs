//! The global state of a system, its incremental fingerprint, and the store of its interned
//! components.
//!
//! Each component contributes one hash, its *term*, to the state's *sum*. The fingerprint is
//! derived from that sum, so a step only has to update the terms of the components that it changes.
//!
//! An interned component has a *number*, which is stored in the row. Messages are sorted by the
//! *key* of their queue, oldest first, and a message's term depends on its position in its queue.

use std::hash::{Hash, Hasher};

use smallvec::SmallVec;

use super::{Start, System};
use crate::fingerprint::mix;
use crate::intern::{Entry, Interner};

/// A reference to an interned message.
#[derive(Debug)]
pub struct MessageRef<'a, M>(&'a Entry<QueuedMessage<M>>);

impl<M> Clone for MessageRef<'_, M> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<M> Copy for MessageRef<'_, M> {}

/// Two references are equal if their messages are equal.
impl<M> PartialEq for MessageRef<'_, M> {
    fn eq(&self, other: &Self) -> bool {
        self.0.number == other.0.number
    }
}

impl<'a, M> MessageRef<'a, M> {
    pub(super) fn of(entry: &'a Entry<QueuedMessage<M>>) -> Self {
        Self(entry)
    }

    /// The interned value.
    #[inline]
    pub fn message(self) -> &'a M {
        &self.0.value.message
    }

    /// The message's interned number; equal messages have equal numbers.
    #[inline]
    pub fn number(self) -> u32 {
        self.0.number
    }

    #[inline]
    pub(super) fn fingerprint(self) -> u64 {
        self.0.mark
    }

    /// Returns the key by which messages in flight are sorted. It is the id of the message's queue,
    /// or the message's fingerprint if it has no queue.
    #[inline]
    pub fn key(self) -> u64 {
        self.0.value.queue().unwrap_or(self.0.mark)
    }
}

/// A global state: the actors' local states, the shared [`System::World`], a few plain integers
/// ([`System::words`]) and the messages in flight.
pub struct State<'a, S: System> {
    store: &'a Store<S>,
    locals: SmallVec<&'a Entry<Box<S::Local>>, 8>,
    world: &'a Entry<S::World>,
    words: SmallVec<u32, 6>,
    in_flight: SmallVec<MessageRef<'a, S::Message>, 24>,
    /// The sum of the components' hashes, from which the fingerprint is derived.
    pub(super) sum: u64,
    /// Whether the state was modified since it was copied.
    pub(super) changed: bool,
}

impl<S: System> Clone for State<'_, S> {
    fn clone(&self) -> Self {
        Self {
            store: self.store,
            locals: SmallVec::from(self.locals.as_slice()),
            world: self.world,
            words: SmallVec::from(self.words.as_slice()),
            in_flight: SmallVec::from(self.in_flight.as_slice()),
            sum: self.sum,
            changed: false,
        }
    }

    /// Reuses the existing allocations.
    #[inline]
    fn clone_from(&mut self, other: &Self) {
        self.locals.copy_from_slice(&other.locals);
        self.words.copy_from_slice(&other.words);
        self.in_flight.clear();
        self.in_flight.extend(&other.in_flight);
        self.world = other.world;
        self.sum = other.sum;
        self.changed = false;
    }
}

/// Compares components by their interned numbers.
impl<S: System> PartialEq for State<'_, S> {
    fn eq(&self, other: &Self) -> bool {
        let locals = || self.locals.iter().zip(&other.locals);
        locals().all(|(one, other)| one.number == other.number)
            && self.world.number == other.world.number
            && self.words == other.words
            && self.in_flight == other.in_flight
    }
}

impl<'a, S: System> State<'a, S> {
    pub(super) fn start(system: &S, store: &'a Store<S>) -> Self {
        Self::from_components(system, store, system.start())
    }

    /// Copies the state out of its space.
    pub fn components(&self) -> Start<S>
    where
        S::Local: Clone,
        S::World: Clone,
        S::Message: Clone,
    {
        Start {
            locals: self.locals.iter().map(|local| S::Local::clone(&local.value)).collect(),
            world: self.world().clone(),
            words: self.words.to_vec(),
            messages: self.in_flight.iter().map(|sent| sent.message().clone()).collect(),
        }
    }

    pub(super) fn from_components(system: &S, store: &'a Store<S>, parts: Start<S>) -> Self {
        let Start { locals, world, words, messages } = parts;
        let locals = store.locals.iter().zip(locals);
        let mut state = Self {
            store,
            locals: locals.map(|(store, local)| store.get(store.intern(Box::new(local)))).collect(),
            world: store.worlds.get(store.worlds.intern(world)),
            words: words.into(),
            in_flight: SmallVec::new(),
            sum: 0,
            changed: false,
        };
        state.sum = state.sum_of_terms();
        // Each `send` sorts the message into its queue, and adds its term to the sum.
        for message in messages {
            state.send(store.intern_message(system, message));
        }
        state
    }

    pub(super) fn from_row(system: &S, store: &'a Store<S>, row: &[u32]) -> Self {
        let mut state = Self::with_sum(system, store, row, 0);
        state.sum = state.sum_of_terms();
        state
    }

    /// Decodes a row. `sum` is the sum of its components' hashes, which the caller already knows.
    pub(super) fn with_sum(system: &S, store: &'a Store<S>, row: &[u32], sum: u64) -> Self {
        let (locals, rest) = row.split_at(system.actors());
        let (world, rest) = rest.split_first().expect("a row has a world");
        let (words, in_flight) = rest.split_at(system.words());
        let locals = store.locals.iter().zip(locals);
        Self {
            store,
            locals: locals.map(|(store, number)| store.get(*number)).collect(),
            world: store.worlds.get(*world),
            words: SmallVec::from(words),
            in_flight: in_flight
                .iter()
                .map(|number| MessageRef(store.messages.get(*number)))
                .collect(),
            sum,
            changed: false,
        }
    }

    /// Encodes the state: the actors' states, the world, the plain words, and then the messages.
    pub(super) fn write(&self, row: &mut Vec<u32>) {
        let locals = self.locals.len();
        let words = self.words.len();
        row.resize(locals + 1 + words + self.in_flight.len(), 0);

        let (of_locals, rest) = row.split_at_mut(locals);
        for (word, local) in of_locals.iter_mut().zip(&self.locals) {
            *word = local.number;
        }
        rest[0] = self.world.number;
        rest[1..=words].copy_from_slice(&self.words);
        for (word, message_ref) in rest[1 + words..].iter_mut().zip(&self.in_flight) {
            *word = message_ref.number();
        }
    }

    /// Writes this state to `row`, and returns a view of it.
    pub fn view<'w>(&self, row: &'w mut Vec<u32>) -> RowView<'w, S>
    where
        'a: 'w,
    {
        self.write(row);
        let first = self.locals.len() + 1 + self.words.len();
        RowView { store: self.store, row, first }
    }

    /// The row of this state.
    pub fn row(&self) -> Vec<u32> {
        let mut row = Vec::new();
        self.write(&mut row);
        row
    }

    /// The state's fingerprint. It does not depend on interned numbers, so it is the same in every
    /// run with the same seed.
    #[inline]
    pub(super) fn fingerprint(&self) -> u64 {
        fingerprint_of(self.sum)
    }

    /// Adds up the hashes of all components of the state. A sum is used because messages in flight
    /// are unordered across queues.
    fn sum_of_terms(&self) -> u64 {
        let seed = self.store.seed();
        let mut sum = self.world.mark;
        for local in &self.locals {
            sum = sum.wrapping_add(local.mark);
        }
        for (n, word) in self.words.iter().enumerate() {
            sum = sum.wrapping_add(word_term(n, *word, seed));
        }
        let mut queues = QueueSum::default();
        for message in &self.in_flight {
            queues.add(message.key(), message.fingerprint());
        }
        sum.wrapping_add(queues.sum)
    }

    #[inline]
    pub(super) fn world_fingerprint(&self) -> u64 {
        self.world.mark
    }

    /// Hashes the message at this index together with its position in its queue.
    #[inline]
    fn term_at(&self, index: usize) -> u64 {
        let message_ref = self.in_flight[index];
        let ahead = self.in_flight[..index]
            .iter()
            .rev()
            .take_while(|other| other.key() == message_ref.key());
        message_term(message_ref.0.mark, ahead.count())
    }

    /// Replaces one term of the sum.
    #[inline]
    fn replace_term(&mut self, old: u64, new: u64) {
        self.sum = self.sum.wrapping_sub(old).wrapping_add(new);
        self.changed = true;
    }

    /// How many actors there are.
    pub fn actors(&self) -> usize {
        self.locals.len()
    }

    /// An actor's state.
    #[inline]
    pub fn local(&self, actor: usize) -> &'a S::Local {
        &self.locals[actor].value
    }

    /// The interned number of an actor's state; equal states of one actor have equal numbers.
    #[inline]
    pub fn local_number(&self, actor: usize) -> u32 {
        self.locals[actor].number
    }

    /// The shared or ghost state.
    #[inline]
    pub fn world(&self) -> &'a S::World {
        &self.world.value
    }

    /// The number of the world; equal worlds have equal numbers.
    #[inline]
    pub fn world_number(&self) -> u32 {
        self.world.number
    }

    /// Returns the integers that are stored directly in the state; see [`System::words`].
    #[inline]
    pub fn plain_words(&self) -> &[u32] {
        &self.words
    }

    /// Returns the n-th of the [`Self::plain_words`].
    #[inline]
    pub fn word(&self, n: usize) -> u32 {
        self.words[n]
    }

    /// The messages in flight, queue by queue, oldest first.
    #[inline]
    pub fn in_flight(&self) -> &[MessageRef<'a, S::Message>] {
        &self.in_flight
    }

    /// Looks up a message by its number, whether it is in flight or not.
    pub fn message_of(&self, number: u32) -> &'a S::Message {
        &self.store.messages.get(number).value.message
    }

    pub(super) fn store(&self) -> &'a Store<S> {
        self.store
    }

    #[inline]
    pub(super) fn set_local(&mut self, actor: usize, number: u32) {
        let local = self.store.locals[actor].get(number);
        let old = std::mem::replace(&mut self.locals[actor], local);
        self.replace_term(old.mark, local.mark);
    }

    #[inline]
    pub(super) fn set_world(&mut self, number: u32) {
        let world = self.store.worlds.get(number);
        let old = std::mem::replace(&mut self.world, world);
        self.replace_term(old.mark, world.mark);
    }

    #[inline]
    pub(super) fn set_word(&mut self, n: usize, word: u32) {
        let seed = self.store.seed();
        let old = std::mem::replace(&mut self.words[n], word);
        self.replace_term(word_term(n, old, seed), word_term(n, word, seed));
    }

    /// Puts a message at the end of its queue.
    #[inline]
    pub(super) fn send(&mut self, number: u32) {
        let message_ref = MessageRef(self.store.messages.get(number));
        let before = self.in_flight.iter().rposition(|other| other.key() <= message_ref.key());
        let index = before.map_or(0, |index| index + 1);
        self.in_flight.insert(index, message_ref);
        self.replace_term(0, self.term_at(index));
    }

    /// Removes a message. Later messages of its queue move up.
    #[inline]
    pub(super) fn remove(&mut self, index: usize) -> MessageRef<'a, S::Message> {
        let key = self.in_flight[index].key();
        let behind =
            self.in_flight[index + 1..].iter().take_while(|other| other.key() == key).count();

        // Subtract the terms of all affected messages, and add the new terms of those that remain.
        for moved in index..=index + behind {
            self.replace_term(self.term_at(moved), 0);
        }
        let removed = self.in_flight.remove(index);
        for moved in index..index + behind {
            self.replace_term(0, self.term_at(moved));
        }
        removed
    }

    pub(super) fn retain(&mut self, mut keep: impl FnMut(MessageRef<'a, S::Message>) -> bool) {
        let before = self.in_flight.len();
        self.in_flight.retain(|message_ref| keep(*message_ref));
        if self.in_flight.len() < before {
            self.sum = self.sum_of_terms();
            self.changed = true;
        }
    }
}

/// Turns the sum of the hashes of a state's components into the state's fingerprint.
#[inline]
pub(super) fn fingerprint_of(sum: u64) -> u64 {
    mix(sum)
}

const WORD: u64 = 0xc2b2_ae3d_27d4_eb4f;
const POSITION: u64 = 0x1656_67b1_9e37_79f9;

/// Hashes the n-th plain integer of a state, for use in the state's fingerprint.
#[inline]
pub(super) fn word_term(n: usize, word: u32, seed: u64) -> u64 {
    mix((u64::from(word) ^ seed).wrapping_add(WORD.wrapping_mul(n as u64 + 1)))
}

/// Hashes a message together with `ahead`, the number of messages before it in its queue. The
/// position must count, or two orders of one queue would give the same sum.
#[inline]
pub(super) fn message_term(fingerprint: u64, ahead: usize) -> u64 {
    let behind = mix(fingerprint.wrapping_add(POSITION.wrapping_mul(ahead as u64)));
    std::hint::select_unpredictable(ahead == 0, fingerprint, behind)
}

/// Sums the hashes of the messages in flight, for a state's fingerprint. Each hash covers the
/// message's position in its queue, so messages must be added queue by queue, oldest first.
#[derive(Default)]
pub(super) struct QueueSum {
    pub sum: u64,
    queue: u64,
    length: usize,
}

impl QueueSum {
    /// Adds a message's hash to the sum, and returns that hash.
    #[inline]
    pub fn add(&mut self, queue: u64, fingerprint: u64) -> u64 {
        let ahead = if queue == self.queue { self.length } else { 0 };
        let term = message_term(fingerprint, ahead);
        *self = Self { sum: self.sum.wrapping_add(term), queue, length: ahead.wrapping_add(1) };
        term
    }
}

/// A view of a state's row that looks components up only on demand.
pub struct RowView<'w, S: System> {
    pub(super) store: &'w Store<S>,
    pub(super) row: &'w [u32],
    /// Where the messages begin in the row.
    pub(super) first: usize,
}

impl<'w, S: System> RowView<'w, S> {
    /// The interned number of an actor's state; equal states of one actor have equal numbers.
    #[inline]
    pub fn local_number(&self, actor: usize) -> u32 {
        self.row[actor]
    }

    /// Looks up an actor's local state.
    pub fn local(&self, actor: usize) -> &'w S::Local {
        &self.store.locals[actor].get(self.row[actor]).value
    }

    /// The interned number of the world.
    #[inline]
    pub fn world_number(&self) -> u32 {
        self.row[self.store.locals.len()]
    }

    /// Looks up the world.
    pub fn world(&self) -> &'w S::World {
        &self.store.worlds.get(self.world_number()).value
    }

    /// The numbers of the messages in flight, queue by queue, oldest first.
    #[inline]
    pub fn in_flight(&self) -> &'w [u32] {
        &self.row[self.first..]
    }

    /// Looks up a message by its number, whether it is in flight or not.
    #[inline]
    pub fn message_ref(&self, number: u32) -> MessageRef<'w, S::Message> {
        self.store.message_ref(number)
    }

    /// Returns the [`MessageRef::key`] of a message.
    #[inline]
    pub fn key(&self, number: u32) -> u64 {
        self.message_ref(number).key()
    }
}

/// The interned components of a system's states.
pub struct Store<S: System> {
    seed: u64,
    /// One interner per actor. Values are boxed so that the fingerprints, which are read far more
    /// often, stay dense in the cache.
    pub(super) locals: Vec<Interner<Box<S::Local>>>,
    pub(super) worlds: Interner<S::World>,
    pub(super) messages: Interner<QueuedMessage<S::Message>>,
}

/// A message and the id of its queue. The id is stored because it is needed often.
#[derive(Debug)]
pub(super) struct QueuedMessage<M> {
    pub message: Box<M>,
    /// The queue, or [`NO_QUEUE`] for an unordered message.
    queue: u64,
}

const NO_QUEUE: u64 = u64::MAX;

impl<M> QueuedMessage<M> {
    #[inline]
    pub fn queue(&self) -> Option<u64> {
        (self.queue != NO_QUEUE).then_some(self.queue)
    }
}

impl<M: PartialEq> PartialEq for QueuedMessage<M> {
    fn eq(&self, other: &Self) -> bool {
        self.message == other.message
    }
}

impl<M: Hash> Hash for QueuedMessage<M> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.message.hash(hasher);
    }
}

impl<S: System> Store<S> {
    pub(super) fn new(actors: usize, seed: u64) -> Self {
        // Separate seeds, so that equal values in different interners get different fingerprints.
        let seeds = |n: usize| mix(seed.wrapping_add(mix(n as u64 + 1)));
        Self {
            seed,
            locals: (0..actors).map(|n| Interner::new(seeds(n + 2))).collect(),
            worlds: Interner::new(seeds(0)),
            messages: Interner::new(seeds(1)),
        }
    }

    pub(super) fn seed(&self) -> u64 {
        self.seed
    }

    pub(super) fn intern_message(&self, system: &S, message: S::Message) -> u32 {
        let queue = system.queue(&message).unwrap_or(NO_QUEUE);
        self.messages.intern(QueuedMessage { message: Box::new(message), queue })
    }

    #[inline]
    pub(super) fn message_ref(&self, number: u32) -> MessageRef<'_, S::Message> {
        MessageRef::of(self.messages.get(number))
    }

    pub(super) fn is_ambiguous(&self) -> bool {
        let locals = self.locals.iter().any(Interner::is_ambiguous);
        locals || self.worlds.is_ambiguous() || self.messages.is_ambiguous()
    }

    pub(super) fn bytes(&self) -> u64 {
        let locals: u64 = self.locals.iter().map(Interner::bytes).sum();
        locals + self.worlds.bytes() + self.messages.bytes()
    }
}

impl<S: System> std::fmt::Debug for Store<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let locals: Vec<usize> = self.locals.iter().map(Interner::len).collect();
        f.debug_struct("Store")
            .field("locals", &locals)
            .field("worlds", &self.worlds.len())
            .field("messages", &self.messages.len())
            .finish_non_exhaustive()
    }
}

//! Rebuilds stateright's `ActorModelState` from a row, so that properties can be evaluated on it.
//!
//! On an ordered network a message's key identifies the queue from one actor to another. On an
//! unordered network it identifies the message, so that all copies of a message form one "queue".

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt::Debug;
use std::hash::Hash;
use std::mem::swap;
use std::sync::Arc;

use stateright::actor::{Actor, ActorModelState, Envelope, Id, Network, RandomChoices, Timers};

use super::{Local, NetworkEntry};
use crate::system::{RowView, System};

/// An `ActorModelState` that is updated in place. Consecutive states are similar, so only the
/// components that differ are touched.
pub struct StateMirror<A: Actor, H> {
    pub state: ActorModelState<A, H>,
    /// The interned numbers of the current local states; empty before the first update.
    locals: Vec<u32>,
    world: u32,
    /// The interned numbers of the messages currently in flight.
    in_flight: Vec<u32>,
    /// One cache per actor.
    cache: Vec<ActorCache<A>>,
}

/// One actor's local states in stateright's representation, ready to be swapped in.
struct ActorCache<A: Actor> {
    /// The local states, indexed by interned number. To avoid cloning, an entry is swapped with the
    /// value in the `ActorModelState`, and is swapped back after use.
    locals: Vec<Option<CachedLocal<A>>>,
    timers: SwapPool<BTreeSet<A::Timer>, Timers<A::Timer>>,
    random: SwapPool<Randoms<A::Random>, RandomChoices<A::Random>>,
}

/// An actor's random choices, as they are interned.
type Randoms<R> = BTreeMap<String, Vec<R>>;

/// How many local states are cached per actor.
const MAX_CACHED: usize = 1 << 14;

/// A cached local state. `timers` and `random` are indices into the pools.
struct CachedLocal<A: Actor> {
    state: Arc<A::State>,
    storage: Option<A::Storage>,
    crashed: bool,
    timers: u32,
    random: u32,
}

impl<A: Actor> CachedLocal<A> {
    #[inline]
    fn swap<H>(&mut self, state: &mut ActorModelState<A, H>, n: usize) {
        swap(&mut self.state, &mut state.actor_states[n]);
        swap(&mut self.storage, &mut state.actor_storages[n]);
        swap(&mut self.crashed, &mut state.crashed[n]);
    }
}

/// Stores large values that many local states share, such as sets of timers. A value stays in the
/// `ActorModelState` until a local state needs a different one.
struct SwapPool<K, V> {
    /// The interned form of each value.
    keys: Vec<K>,
    /// The values. The entry at `current` is a placeholder, because its value has been swapped into
    /// the `ActorModelState`.
    values: Vec<V>,
    /// The index of the value that is currently in the `ActorModelState`.
    current: Option<u32>,
}

/// How many recent entries of a pool are searched for an equal one.
const LOOKBACK: usize = 64;

impl<K: Clone + PartialEq, V> SwapPool<K, V> {
    fn new() -> Self {
        Self { keys: Vec::new(), values: Vec::new(), current: None }
    }

    /// Returns the index of the value for `key`, creating the value if necessary.
    fn number(&mut self, key: &K, make: impl FnOnce(&K) -> V) -> u32 {
        let from = self.keys.len().saturating_sub(LOOKBACK);
        if let Some(n) = self.keys[from..].iter().position(|known| known == key) {
            return (from + n) as u32;
        }

        self.keys.push(key.clone());
        self.values.push(make(key));
        (self.keys.len() - 1) as u32
    }

    #[inline]
    fn swap_in(&mut self, number: u32, target: &mut V) {
        if self.current != Some(number) {
            self.swap_out(target);
            swap(&mut self.values[number as usize], target);
            self.current = Some(number);
        }
    }

    fn swap_out(&mut self, target: &mut V) {
        if let Some(old) = self.current.take() {
            swap(&mut self.values[old as usize], target);
        }
    }
}

fn timers_of<T: Clone + Ord + Hash>(all: &BTreeSet<T>) -> Timers<T> {
    let mut timers = Timers::new();
    for timer in all {
        timers.set(timer.clone());
    }
    timers
}

fn random_of<R: Clone + Hash>(all: &Randoms<R>) -> RandomChoices<R> {
    let mut random = RandomChoices::default();
    for (key, choices) in all {
        random.insert(key.clone(), choices.clone());
    }
    random
}

impl<A: Actor> ActorCache<A>
where
    A::Timer: Ord,
{
    fn new() -> Self {
        Self { locals: Vec::new(), timers: SwapPool::new(), random: SwapPool::new() }
    }

    /// Caches a local state, unless the cache is full.
    #[cold]
    fn insert(&mut self, number: usize, local: &Local<A>) {
        if number >= MAX_CACHED {
            return;
        }
        if self.locals.len() <= number {
            self.locals.resize_with(number + 1, || None);
        }
        self.locals[number] = Some(CachedLocal {
            state: Arc::clone(&local.state),
            storage: local.storage.clone(),
            crashed: local.crashed,
            timers: self.timers.number(&local.timers, timers_of),
            random: self.random.number(&local.random, random_of),
        });
    }

    /// Copies an uncached local state into `state`.
    #[cold]
    fn copy_in<H>(&mut self, local: &Local<A>, state: &mut ActorModelState<A, H>, n: usize) {
        self.timers.swap_out(&mut state.timers_set[n]);
        self.random.swap_out(&mut state.random_choices[n]);
        state.actor_states[n] = Arc::clone(&local.state);
        state.actor_storages[n].clone_from(&local.storage);
        state.crashed[n] = local.crashed;
        state.timers_set[n] = timers_of(&local.timers);
        state.random_choices[n] = random_of(&local.random);
    }
}

impl<A, H> StateMirror<A, H>
where
    A: Actor,
    A::Msg: Ord,
    A::Timer: Ord,
    H: Clone + Debug + Hash,
{
    pub fn new(template: &ActorModelState<A, H>) -> Self {
        let mut state = template.clone();
        clear(&mut state.network);
        let cache = state.actor_states.iter().map(|_| ActorCache::new()).collect();
        Self { state, locals: Vec::new(), world: 0, in_flight: Vec::new(), cache }
    }

    /// Makes `state` equal to the state of `view`.
    pub fn update<S>(&mut self, view: &RowView<'_, S>)
    where
        S: System<Local = Local<A>, World = H, Message = NetworkEntry<A::Msg>>,
    {
        let is_first_update = self.locals.is_empty();
        if is_first_update {
            // No local state has this number, so every actor is set below.
            self.locals.resize(self.cache.len(), u32::MAX);
        }

        for actor in 0..self.locals.len() {
            if self.locals[actor] != view.local_number(actor) {
                self.set_local(actor, view);
            }
        }
        if is_first_update || self.world != view.world_number() {
            self.world = view.world_number();
            self.state.history = view.world().clone();
        }
        self.set_network(view);
    }

    /// Swaps actor `actor`'s old local state back into the cache, and the new one in.
    fn set_local<S>(&mut self, actor: usize, view: &RowView<'_, S>)
    where
        S: System<Local = Local<A>, World = H, Message = NetworkEntry<A::Msg>>,
    {
        let new = view.local_number(actor) as usize;
        let old = std::mem::replace(&mut self.locals[actor], new as u32) as usize;
        let state = &mut self.state;
        let cache = &mut self.cache[actor];

        if let Some(Some(cached)) = cache.locals.get_mut(old) {
            cached.swap(state, actor);
        }
        if cache.locals.get(new).is_none_or(Option::is_none) {
            cache.insert(new, view.local(actor));
        }
        match cache.locals.get_mut(new) {
            Some(Some(cached)) => {
                cached.swap(state, actor);
                cache.timers.swap_in(cached.timers, &mut state.timers_set[actor]);
                cache.random.swap_in(cached.random, &mut state.random_choices[actor]);
            }
            // The number is too high for the cache.
            _ => cache.copy_in(view.local(actor), state, actor),
        }
    }

    /// Updates stateright's network from the messages of the previous state to those of `view`.
    ///
    /// Both lists are sorted by key, and are walked side by side. At the first difference, the
    /// whole queue with that key is rewritten, and both indices move past it. Equal queues stay
    /// untouched.
    fn set_network<S>(&mut self, view: &RowView<'_, S>)
    where
        S: System<Local = Local<A>, World = H, Message = NetworkEntry<A::Msg>>,
    {
        let old = &self.in_flight[..];
        let new = view.in_flight();
        // Skip the common prefix.
        let mut old_index = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        let mut new_index = old_index;

        while old_index < old.len() || new_index < new.len() {
            let old_message = old.get(old_index).copied();
            let new_message = new.get(new_index).copied();
            if old_message == new_message {
                old_index += 1;
                new_index += 1;
                continue;
            }

            // The lists differ in the queue with the lower key.
            let key_of = |number: u32| view.key(number);
            let key = match (old_message.map(key_of), new_message.map(key_of)) {
                (Some(old_key), Some(new_key)) => old_key.min(new_key),
                (old_key, new_key) => old_key.or(new_key).expect("one of them is there"),
            };
            let is_in_queue = |number: &&u32| view.key(**number) == key;
            // Earlier messages of this queue are the same in both lists.
            let queue_start =
                new_index - new[..new_index].iter().rev().take_while(is_in_queue).count();
            old_index += old[old_index..].iter().take_while(is_in_queue).count();
            new_index += new[new_index..].iter().take_while(is_in_queue).count();

            // Any message of the queue identifies it. If the queue is now empty, use an old one.
            let present = &new[queue_start..new_index];
            let sample = present
                .first()
                .copied()
                .or(old_message)
                .expect("the queue has an old or a new message");
            let present = present.iter().map(|number| view.message_ref(*number).message());
            replace_queue(&mut self.state.network, view.message_ref(sample).message(), present);
        }

        self.in_flight.clear();
        self.in_flight.extend_from_slice(new);
    }
}

/// The contents of a network, in queue order.
pub fn entries<M: Clone + Eq + Hash>(network: &Network<M>) -> Vec<NetworkEntry<M>> {
    let entry = |envelope: &Envelope<M>| NetworkEntry::Sent(envelope.clone());
    // Avoid `iter_all`: it yields a duplicated message three times, and never ends on an ordered
    // queue.
    let mut all: Vec<NetworkEntry<M>> = match network {
        Network::UnorderedDuplicating(set, _) => set.iter().map(entry).collect(),
        Network::UnorderedNonDuplicating(counts) => {
            counts.iter().flat_map(|(envelope, count)| vec![entry(envelope); *count]).collect()
        }
        Network::Ordered(queues) => {
            let queue = |(&(src, dst), queue): (&(Id, Id), &VecDeque<M>)| {
                let sent = |msg: &M| NetworkEntry::Sent(Envelope { src, dst, msg: msg.clone() });
                queue.iter().map(sent).collect::<Vec<_>>()
            };
            queues.iter().flat_map(queue).collect()
        }
    };
    if let Network::UnorderedDuplicating(_, Some(last)) = network {
        all.push(NetworkEntry::Last(last.clone()));
    }
    all
}

fn clear<M: Eq + Hash>(network: &mut Network<M>) {
    match network {
        Network::UnorderedDuplicating(set, last) => {
            set.clear();
            *last = None;
        }
        Network::UnorderedNonDuplicating(counts) => counts.clear(),
        Network::Ordered(queues) => queues.clear(),
    }
}

/// Replaces the contents of the queue that `sample` belongs to with `present`. On an unordered
/// network, replaces all copies of `sample`.
fn replace_queue<'m, M>(
    network: &mut Network<M>,
    sample: &NetworkEntry<M>,
    mut present: impl ExactSizeIterator<Item = &'m NetworkEntry<M>>,
) where
    M: Clone + Eq + Hash + 'm,
{
    match (network, sample) {
        (Network::UnorderedDuplicating(set, _), NetworkEntry::Sent(envelope)) => {
            if present.len() == 0 {
                set.remove(envelope);
            } else {
                set.insert(envelope.clone());
            }
        }
        (Network::UnorderedDuplicating(_, last), NetworkEntry::Last(envelope)) => {
            *last = present.next().map(|_| envelope.clone());
        }
        (Network::UnorderedNonDuplicating(counts), NetworkEntry::Sent(envelope)) => {
            if present.len() == 0 {
                counts.remove(envelope);
            } else {
                counts.insert(envelope.clone(), present.len());
            }
        }
        (Network::Ordered(queues), NetworkEntry::Sent(Envelope { src, dst, .. })) => {
            if present.len() == 0 {
                queues.remove(&(*src, *dst));
                return;
            }
            let queue = queues.entry((*src, *dst)).or_default();
            queue.clear();
            queue.extend(present.filter_map(|entry| match entry {
                NetworkEntry::Sent(envelope) => Some(envelope.msg.clone()),
                NetworkEntry::Last(_) => None,
            }));
        }
        _ => {}
    }
}

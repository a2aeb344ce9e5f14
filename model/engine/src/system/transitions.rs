//! Fast expansion of a [`Decomposable`] system by memoizing whole transitions.
//!
//! Each thread caches the choices of every local state and message ([`ComponentCache`]), and the
//! effect of each choice as a [`Delta`]. A state's fingerprint is derived from a sum with one hash
//! per component, so a delta yields the successor's fingerprint without building the successor. The
//! successor's row is built only if the state is new.
//!
//! A choice belongs either to a message at the head of its queue, or to one actor (an *own* choice,
//! such as a timeout).

use smallvec::SmallVec;

use super::state::{fingerprint_of, message_term, word_term};
use super::step::MemoTables;
use super::{Decomposable, RowView, State, Step, StepOutcome, Store, System, each_bit};
use crate::space::{Edits, MemoStats, Sink};

/// One thread's state for generating successors from memoized transitions.
#[derive(Debug)]
pub(super) struct Expander {
    current: CurrentState,
    cache: TransitionCache,
}

/// Everything that is memoized across states.
#[derive(Debug)]
struct TransitionCache {
    components: ComponentCache,
    deltas: Deltas,
    row: Vec<u32>,
    stats: MemoStats,
}

/// The inputs of one visit.
pub(super) struct Visit<'v, S: System> {
    pub system: &'v S,
    pub decomposable: &'v dyn Decomposable<S>,
    pub store: &'v Store<S>,
    pub row: &'v [u32],
    pub memos: &'v mut MemoTables<S>,
}

impl Expander {
    pub fn new(actors: usize) -> Self {
        let cache = TransitionCache {
            components: ComponentCache::new(actors),
            deltas: Deltas::default(),
            row: Vec::new(),
            stats: MemoStats::default(),
        };
        Self { current: CurrentState::default(), cache }
    }

    pub fn stats(&self) -> MemoStats {
        self.cache.stats
    }

    /// Evaluates the goals that the sink asks for, and emits the state's successors.
    pub fn visit<S: System>(
        &mut self,
        visit: &mut Visit<'_, S>,
        scratch: &mut S::Scratch,
        sink: &mut impl Sink<S::Action>,
    ) {
        let Self { current, cache } = self;
        // Loading fails at the first local state or message that this thread has not seen yet. Ask
        // the system about that one, and start over.
        while let Err(missing) = current.load(visit, &cache.components) {
            cache.components.fill(&mut cache.deltas, visit, missing);
        }

        let open = sink.open();
        if open != 0 {
            let view = RowView {
                store: visit.store,
                row: visit.row,
                first: current.first_message,
                components: Some(&cache.components),
            };
            let hits = visit.decomposable.judge(scratch, &view, open);
            each_bit(hits, |goal| sink.hit(goal));
        }
        if !sink.expands() {
            return;
        }

        // The messages' choices come first, and then each actor's own. This must be the order of
        // the system's `choices`, because a path names an action by its position.
        for &candidate in &current.candidates {
            cache.emit(visit, current, candidate, sink);
        }
        for (actor, local) in current.locals.iter().enumerate() {
            for delta in local.own_deltas.range() {
                cache.emit(visit, current, Candidate::own(actor, delta), sink);
            }
        }
    }
}

impl TransitionCache {
    /// Emits the successor of a candidate choice, if the choice is enabled.
    #[expect(clippy::inline_always, reason = "it is done for every generated state")]
    #[inline(always)]
    fn emit<S: System>(
        &mut self,
        visit: &mut Visit<'_, S>,
        current: &CurrentState,
        candidate: Candidate,
        sink: &mut impl Sink<S::Action>,
    ) {
        let Some(delta) = self.deltas.all.get(candidate.delta as usize) else {
            return self.add_delta(visit, current, candidate, sink);
        };
        // A choice is disabled if it needs a global budget that is used up. For example, no actor
        // can crash while as many are down as the model allows.
        if current.weight >= delta.weight_limit {
            return;
        }

        self.stats.asked += 1;
        let action = || visit.action(current, candidate);
        match delta.status {
            DeltaStatus::Stays => return sink.stays(delta.kind.into(), action),
            DeltaStatus::Leads => {
                let context =
                    Context { current, row: visit.row, components: &self.components, candidate };
                let successor = self.deltas.successor_sum(visit.store, visit.memos, context, delta);
                // `None` means that the step's change has not been applied to this world yet, so
                // the step is executed below.
                if let Some((sum, world)) = successor {
                    let edit =
                        |edits: &mut Edits<'_>| self.deltas.edit(edits, context, delta, world);
                    return sink.edited(
                        delta.kind.into(),
                        fingerprint_of(sum),
                        (visit.row, edit),
                        action,
                    );
                }
            }
            DeltaStatus::Unknown | DeltaStatus::Uncacheable => {}
        }
        self.execute(visit, current, candidate, sink);
    }

    /// Creates the missing cache entry for a message and its receiver's state, and executes the
    /// choice.
    #[cold]
    fn add_delta<S: System>(
        &mut self,
        visit: &mut Visit<'_, S>,
        current: &CurrentState,
        candidate: Candidate,
        sink: &mut impl Sink<S::Action>,
    ) {
        self.stats.asked += 1;
        let message_index =
            candidate.message_index().expect("an actor's own deltas are cached with its state");
        let message = visit.row[current.first_message + message_index];
        let delta = self.components.add(&mut self.deltas, visit.row, candidate.actor(), message);
        self.execute(visit, current, Candidate { delta, ..candidate }, sink);
    }

    /// The slow path: executes the choice, and caches its effect the first time.
    #[cold]
    fn execute<S: System>(
        &mut self,
        visit: &mut Visit<'_, S>,
        current: &CurrentState,
        candidate: Candidate,
        sink: &mut impl Sink<S::Action>,
    ) {
        self.stats.computed += 1;
        let Delta { status, kind, .. } = self.deltas.all[candidate.delta as usize];
        let before = visit.state();
        let choice = visit.choice(current, candidate);
        let mut after = before.clone();

        let mut step = Step::new(visit.system, visit.memos, &before, &mut after);
        if status == DeltaStatus::Unknown {
            step.record = Some(Box::default());
        }
        let outcome = visit.system.take(&mut step, choice);
        let record = step.record.take();

        let action = || visit.system.action(&before, choice);
        match outcome {
            StepOutcome::Stays => sink.stays(kind.into(), action),
            StepOutcome::Leads => {
                after.write(&mut self.row);
                sink.step(kind.into(), after.fingerprint(), &self.row, action);
            }
        }

        if let Some(record) = record {
            self.deltas.fill(candidate, &before, outcome, &record);
        }
    }
}

impl<'v, S: System> Visit<'v, S> {
    fn state(&self) -> State<'v, S> {
        State::from_row(self.system, self.store, self.row)
    }

    fn action(&self, current: &CurrentState, candidate: Candidate) -> S::Action {
        self.system.action(&self.state(), self.choice(current, candidate))
    }

    /// Converts a `Candidate`, which holds only indices, back to the system's own `Choice`.
    fn choice(&self, current: &CurrentState, candidate: Candidate) -> S::Choice {
        let state = self.state();
        let mut chosen = None;
        match (candidate.message_index(), candidate.actor()) {
            (Some(message_index), actor) => {
                let message = state.in_flight()[message_index].message();
                self.decomposable.of_message(message_index, message, &mut |choice, to| {
                    if to == actor {
                        chosen.get_or_insert(choice);
                    }
                });
            }
            (None, actor) => {
                let actor = actor.expect("a choice has a message or an actor");
                let mut delta = current.locals[actor].own_deltas.start;
                self.decomposable.of_actor(actor, state.local(actor), &mut |choice, _| {
                    if delta == candidate.delta {
                        chosen = Some(choice);
                    }
                    delta += 1;
                });
            }
        }
        chosen.expect("the system enumerates choices deterministically")
    }
}

/// The state being expanded, with the cached facts about its components.
#[derive(Debug, Default)]
struct CurrentState {
    /// The sum of the components' hashes, from which the fingerprint is derived.
    sum: u64,
    /// The non-empty queues, as a mask of [`queue_bit`]s.
    queues: u64,
    /// The index of the first message in the row.
    first_message: usize,
    /// The sum of [`Decomposable::weight`] over the local states.
    weight: u32,
    locals: Vec<LocalInfo>,
    /// The choices that the in-flight messages enable, such as their delivery.
    candidates: Vec<Candidate>,
}

/// An action of the current state. It is enabled unless the actors have used up a global budget,
/// such as the number that may be crashed at once (`Decomposable::weight`).
#[derive(Clone, Copy, Debug)]
struct Candidate {
    /// The index of the choice's cached effect in [`Deltas::all`], or [`NO_DELTA`] if it has none.
    delta: u32,
    /// The actor that reacts, or [`NO_ACTOR`].
    actor: u16,
    /// The index of the message, or [`NO_MESSAGE`].
    message_index: u16,
    /// The amount by which removing the message lowers the sum of the state's component hashes.
    removed_sum: u64,
}

const NO_DELTA: u32 = u32::MAX;
const NO_ACTOR: u16 = u16::MAX;
const NO_MESSAGE: u16 = u16::MAX;

impl Candidate {
    /// A choice of an actor that involves no message.
    #[inline]
    fn own(actor: usize, delta: u32) -> Self {
        Self { delta, actor: actor as u16, message_index: NO_MESSAGE, removed_sum: 0 }
    }

    #[inline]
    fn actor(self) -> Option<usize> {
        (self.actor != NO_ACTOR).then_some(self.actor.into())
    }

    #[inline]
    fn message_index(self) -> Option<usize> {
        (self.message_index != NO_MESSAGE).then_some(self.message_index.into())
    }
}

impl CurrentState {
    /// The position of the shared state (`System::World`) in the encoded state.
    #[inline]
    fn world_at(&self) -> usize {
        self.locals.len()
    }

    /// Loads the visited state, or fails on its first uncached component.
    #[inline]
    fn load<S: System>(
        &mut self,
        visit: &Visit<'_, S>,
        components: &ComponentCache,
    ) -> Result<(), CacheMiss> {
        let Visit { row, store, .. } = *visit;
        let actors = components.locals.len();
        let mut sum = store.worlds.get(row[actors]).mark;
        let mut weight = 0;

        self.locals.clear();
        for (actor, &number) in row[..actors].iter().enumerate() {
            let local = components.local(actor, number)?;
            sum = sum.wrapping_add(local.fingerprint);
            weight += local.weight;
            self.locals.push(*local);
        }

        let (words, in_flight) = row[actors + 1..].split_at(visit.system.words());
        for (n, word) in words.iter().enumerate() {
            sum = sum.wrapping_add(word_term(n, *word, store.seed()));
        }
        self.first_message = actors + 1 + words.len();
        self.weight = weight;
        self.load_messages(row, in_flight, sum, components)
    }

    /// Collects the choices that the messages in flight enable. `sum` is the sum of the hashes of
    /// the state's other components.
    ///
    /// The same pass adds each message's hash to the sum, and works out for each choice how much
    /// removing its message takes off the sum. That includes the messages behind it, which move up.
    #[inline]
    fn load_messages(
        &mut self,
        row: &[u32],
        in_flight: &[u32],
        mut sum: u64,
        components: &ComponentCache,
    ) -> Result<(), CacheMiss> {
        let Self { candidates, locals, .. } = self;
        candidates.clear();
        let mut queues = 0;
        // The current queue, the previous message's position in it, and its first candidate.
        let mut queue = None;
        let mut ahead = 0;
        let mut first_candidate = 0;

        for (message_index, &number) in (0..).zip(in_flight) {
            let info = components.message(number)?;
            if queue == Some(info.key) {
                // This message moves up when the head of its queue is removed, which changes its
                // hash.
                let term = message_term(info.fingerprint, ahead + 1);
                let term_after_removal = message_term(info.fingerprint, ahead);
                for candidate in &mut candidates[first_candidate..] {
                    candidate.removed_sum =
                        candidate.removed_sum.wrapping_add(term).wrapping_sub(term_after_removal);
                }
                sum = sum.wrapping_add(term);
                ahead += 1;
                continue;
            }

            // Only the head of a queue, or the first copy of an unordered message, enables choices.
            queue = Some(info.key);
            ahead = 0;
            first_candidate = candidates.len();
            sum = sum.wrapping_add(info.fingerprint);
            queues |= queue_bit(info.key);

            // Returns the choice with this receiver, unless the receiver cannot hear. An index past
            // the last actor stands for a choice without a receiver, such as a loss. The choice's
            // effect is looked up by the receiver's state and the message.
            let candidate_for = |receiver: u32| {
                let actor = match locals.get(receiver as usize) {
                    Some(local) if local.hears => Some(receiver as usize),
                    Some(_) => return None,
                    None => None,
                };
                let (map, key) = components.delta_key(row, actor, number);
                let delta = components.deltas[map].get(key).map_or(NO_DELTA, |delta| *delta);
                let actor = actor.map_or(NO_ACTOR, |actor| actor as u16);
                Some(Candidate { delta, actor, message_index, removed_sum: info.fingerprint })
            };

            // A message with exactly one choice has its receiver at hand. Any other has a list.
            if info.receiver == NOT_SINGLE {
                candidates.extend(
                    components.destinations(number).iter().filter_map(|to| candidate_for(to.map)),
                );
            } else if let Some(candidate) = candidate_for(info.receiver) {
                candidates.push(candidate);
            }
        }
        self.sum = sum;
        self.queues = queues;
        Ok(())
    }
}

/// The choices and fingerprints of the local states and messages that a thread has encountered.
#[derive(Debug)]
pub(super) struct ComponentCache {
    /// The messages, indexed by interned number.
    messages: Vec<MessageInfo>,
    /// The choices that the messages enable. Each message has one range of this list.
    destinations: Vec<Destination>,
    /// Each actor's local states, indexed by interned number.
    locals: Vec<Vec<LocalInfo>>,
    /// Per actor: maps a local state and a message to the index of the cached effect in
    /// `Deltas::all`. The last map is for choices without a receiver.
    deltas: Vec<FlatMap<u32>>,
}

/// A range of indices. Unlike `Range`, it is `Copy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    start: u32,
    end: u32,
}

impl Span {
    #[inline]
    fn range(self) -> std::ops::Range<u32> {
        self.start..self.end
    }
}

#[derive(Clone, Copy, Debug)]
struct MessageInfo {
    /// See [`super::MessageRef::key`].
    key: u64,
    /// The amount that the message adds to the fingerprint sum when it is first in its queue.
    fingerprint: u64,
    /// If the message enables exactly one choice, this is that choice's [`Destination::map`].
    /// Otherwise it is [`UNCACHED`] or [`NOT_SINGLE`].
    receiver: u32,
    /// The message's range of [`ComponentCache::destinations`].
    destinations: Span,
}

/// Marks a message that is not cached yet.
const UNCACHED: u32 = u32::MAX;

/// Marks a message that does not enable exactly one choice.
const NOT_SINGLE: u32 = u32::MAX - 1;

/// Hashes a queue key to a mask with a single bit set. Two queues may get the same bit.
#[inline]
fn queue_bit(key: u64) -> u64 {
    1 << (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 58)
}

#[derive(Clone, Copy, Debug)]
struct LocalInfo {
    fingerprint: u64,
    weight: u32,
    hears: bool,
    /// The range of `Deltas::all` with the cached effects of the choices that involve no message.
    own_deltas: Span,
}

/// Marks a local state that is not cached yet.
const UNCACHED_RANGE: Span = Span { start: u32::MAX, end: 0 };

/// One choice that a message enables, such as its delivery to one receiver.
#[derive(Clone, Copy, Debug)]
struct Destination {
    kind: u32,
    /// An index into [`ComponentCache::deltas`]: the receiver, or the number of actors if the
    /// choice has no receiver.
    map: u32,
}

/// An uncached component, by its interned number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CacheMiss {
    /// A state of this actor.
    Local(usize, u32),
    Message(u32),
}

impl ComponentCache {
    fn new(actors: usize) -> Self {
        Self {
            messages: Vec::new(),
            destinations: Vec::new(),
            locals: vec![Vec::new(); actors],
            deltas: (0..=actors).map(|_| FlatMap::default()).collect(),
        }
    }

    #[inline]
    fn local(&self, actor: usize, number: u32) -> Result<&LocalInfo, CacheMiss> {
        let cached = self.locals[actor].get(number as usize);
        cached
            .filter(|local| local.own_deltas != UNCACHED_RANGE)
            .ok_or(CacheMiss::Local(actor, number))
    }

    #[inline]
    fn message(&self, number: u32) -> Result<&MessageInfo, CacheMiss> {
        let cached = self.messages.get(number as usize);
        cached.filter(|message| message.receiver != UNCACHED).ok_or(CacheMiss::Message(number))
    }

    /// The sort key of a cached message.
    #[inline]
    pub fn key(&self, message: u32) -> u64 {
        self.messages[message as usize].key
    }

    /// Returns the choices that a cached message enables.
    fn destinations(&self, message: u32) -> &[Destination] {
        let Span { start, end } = self.messages[message as usize].destinations;
        &self.destinations[start as usize..end as usize]
    }

    /// Returns where a message's effect is cached: the index of a map in `deltas`, and the key in
    /// that map. `actor` is the receiver, if there is one.
    #[inline]
    fn delta_key(&self, row: &[u32], actor: Option<usize>, message: u32) -> (usize, u64) {
        let message = u64::from(message);
        match actor {
            Some(actor) => (actor, u64::from(row[actor]) << 32 | message),
            None => (self.locals.len(), message),
        }
    }

    /// Allocates the cache entry for a message's effect. `actor` is the receiver, if there is one.
    fn add(&mut self, deltas: &mut Deltas, row: &[u32], actor: Option<usize>, message: u32) -> u32 {
        let (map, key) = self.delta_key(row, actor, message);
        let mut destinations = self.destinations(message).iter();
        let destination =
            destinations.find(|to| to.map as usize == map).expect("a choice of the message");
        let delta = deltas.add(destination.kind, u32::MAX);
        self.deltas[map].insert(key, delta);
        delta
    }

    /// Queries the system for the choices of a component, and caches them.
    #[cold]
    fn fill<S: System>(&mut self, deltas: &mut Deltas, visit: &Visit<'_, S>, miss: CacheMiss) {
        match miss {
            CacheMiss::Local(actor, number) => self.fill_local(deltas, visit, actor, number),
            CacheMiss::Message(number) => self.fill_message(visit, number),
        }
    }

    fn fill_local<S: System>(
        &mut self,
        deltas: &mut Deltas,
        Visit { system, decomposable, store, .. }: &Visit<'_, S>,
        actor: usize,
        number: u32,
    ) {
        let entry = store.locals[actor].get(number);
        let start = deltas.all.len() as u32;
        decomposable.of_actor(actor, &entry.value, &mut |choice, weight_limit| {
            deltas.add(system.kind(choice) as u32, weight_limit);
        });

        let info = LocalInfo {
            fingerprint: entry.mark,
            weight: decomposable.weight(&entry.value),
            hears: decomposable.hears(&entry.value),
            own_deltas: Span { start, end: deltas.all.len() as u32 },
        };
        let missing = LocalInfo { own_deltas: UNCACHED_RANGE, ..info };
        set_padded(&mut self.locals[actor], number, missing, info);
    }

    fn fill_message<S: System>(&mut self, visit: &Visit<'_, S>, number: u32) {
        let message_ref = visit.store.message_ref(number);
        let from = self.destinations.len();
        let no_receiver = self.locals.len();
        visit.decomposable.of_message(0, message_ref.message(), &mut |choice, actor| {
            let kind = visit.system.kind(choice) as u32;
            self.destinations.push(Destination { kind, map: actor.unwrap_or(no_receiver) as u32 });
        });

        let receiver = match &self.destinations[from..] {
            [destination] => destination.map,
            _ => NOT_SINGLE,
        };
        let destinations = Span { start: from as u32, end: self.destinations.len() as u32 };
        let info = MessageInfo {
            key: message_ref.key(),
            fingerprint: message_ref.fingerprint(),
            receiver,
            destinations,
        };
        set_padded(&mut self.messages, number, MessageInfo { receiver: UNCACHED, ..info }, info);
    }
}

/// Sets the entry at `number`, padding the vector with `missing`.
fn set_padded<T: Clone>(cached: &mut Vec<T>, number: u32, missing: T, info: T) {
    let number = number as usize;
    if cached.len() <= number {
        cached.resize(number + 1, missing);
    }
    cached[number] = info;
}

/// The operations of a step, recorded during its first execution.
#[derive(Debug, Default)]
pub(super) struct StepRecord {
    /// The actor whose state changed, and the number of its new state.
    pub local: Option<(usize, u32)>,
    /// The index of the removed message.
    pub removed: Option<usize>,
    /// The numbers of messages that were put in flight.
    pub sends: SmallVec<u32, 4>,
    /// The keys passed to [`Step::change_world`].
    pub worlds: SmallVec<u64, 4>,
    /// Whether the step made a change that cannot be cached as a `Delta`.
    pub uncacheable: bool,
}

impl StepRecord {
    /// Records an actor's new state. A `Delta` can hold only one.
    pub fn set_local(&mut self, actor: usize, number: u32) {
        if self.local.is_some() {
            self.uncacheable = true;
        }
        self.local = Some((actor, number));
    }

    /// Records the removal of a message. A `Delta` can hold only one, which precedes all sends.
    pub fn remove(&mut self, message_index: usize) {
        if self.removed.is_some() || !self.sends.is_empty() {
            self.uncacheable = true;
        }
        self.removed = Some(message_index);
    }

    /// Whether the step touched only this actor and removed only the message at this index.
    fn is_confined_to(&self, actor: Option<usize>, message_index: Option<usize>) -> bool {
        let short = |len: usize| u8::try_from(len).is_ok();
        !self.uncacheable
            && self.local.is_none_or(|(changed, _)| Some(changed) == actor)
            && self.removed == message_index
            && short(self.sends.len())
            && short(self.worlds.len())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DeltaStatus {
    /// The choice has not been executed yet.
    Unknown,
    /// A no-op.
    Stays,
    /// The choice has a successor, which can be built from the cached effect.
    Leads,
    /// The choice must be executed every time.
    Uncacheable,
}

/// The memoized effect of a choice.
#[derive(Clone, Copy, Debug)]
struct Delta {
    /// The amount that the new local state and the sent messages add to the sum of the state's
    /// component hashes, assuming that the messages' queues are empty.
    sum: u64,
    /// The queues of the sent messages, as a mask of [`queue_bit`]s.
    queues: u64,
    /// The number of the actor's new state, or [`SAME`].
    local: u32,
    /// The offset of the sent messages in [`Deltas::sends`].
    sends: u32,
    /// The offset in [`Deltas::worlds`] of the changes to the shared state.
    worlds: u32,
    /// The choice is enabled while the sum of `Decomposable::weight` over all actors is below this.
    weight_limit: u32,
    send_count: u8,
    world_count: u8,
    status: DeltaStatus,
    kind: u8,
}

/// The value of [`Delta::local`] if the actor's state does not change.
const SAME: u32 = u32::MAX;

/// The state being expanded, its encoding, the thread's cache, and one of the state's choices.
#[derive(Clone, Copy)]
struct Context<'p> {
    current: &'p CurrentState,
    row: &'p [u32],
    components: &'p ComponentCache,
    candidate: Candidate,
}

/// A message that a step puts in flight.
#[derive(Clone, Copy, Debug)]
struct SentMessage {
    number: u32,
    key: u64,
    fingerprint: u64,
}

/// The effects of choices that a thread has cached, with their variable-length data.
#[derive(Debug, Default)]
struct Deltas {
    all: Vec<Delta>,
    sends: Vec<SentMessage>,
    worlds: Vec<u64>,
}

impl Deltas {
    /// Allocates an entry for a choice whose effect is still unknown, and returns its index.
    fn add(&mut self, kind: u32, weight_limit: u32) -> u32 {
        let kind = u8::try_from(kind).expect("a system has at most 256 kinds of choice");
        self.all.push(Delta {
            sum: 0,
            queues: 0,
            local: SAME,
            sends: 0,
            worlds: 0,
            weight_limit,
            send_count: 0,
            world_count: 0,
            status: DeltaStatus::Unknown,
            kind,
        });
        self.all.len() as u32 - 1
    }

    /// Returns the sum of the successor's component hashes, and the interned number of its shared
    /// state (`System::World`). Returns `None` if a change to the shared state is not memoized.
    #[expect(clippy::inline_always, reason = "it is done for every generated state")]
    #[inline(always)]
    fn successor_sum<S: System>(
        &self,
        store: &Store<S>,
        memos: &MemoTables<S>,
        context @ Context { current, row, candidate, .. }: Context<'_>,
        delta: &Delta,
    ) -> Option<(u64, u32)> {
        let mut sum = current.sum.wrapping_add(delta.sum).wrapping_sub(candidate.removed_sum);
        let before = row[current.world_at()];
        let mut world = before;
        if delta.world_count > 0 {
            let keys = &self.worlds[delta.worlds as usize..][..delta.world_count.into()];
            world = memos.world_after(before, keys)?;
            let fingerprint = |number: u32| store.worlds.get(number).mark;
            sum = sum.wrapping_add(fingerprint(world)).wrapping_sub(fingerprint(before));
        }
        // `delta.sum` assumes that the step sends only to empty queues. Correct it if one of them
        // may have messages.
        if delta.queues & current.queues != 0 {
            sum = sum.wrapping_add(self.queue_correction(context, delta));
        }
        Some((sum, world))
    }

    /// Returns the amount to add to `delta.sum` for messages that are sent to non-empty queues. A
    /// message's hash depends on its position, and `delta.sum` assumes that the queues are empty.
    fn queue_correction(
        &self,
        Context { current, row, components, candidate }: Context<'_>,
        delta: &Delta,
    ) -> u64 {
        let in_flight = &row[current.first_message..];
        let sends = self.sends(delta);
        let mut correction = 0_u64;
        for (n, send) in sends.iter().enumerate() {
            let is_in_queue = |number: &&u32| components.key(**number) == send.key;
            let removed = candidate
                .message_index()
                .and_then(|message_index| in_flight.get(message_index))
                .filter(is_in_queue);
            let waiting =
                in_flight.iter().filter(is_in_queue).count() - usize::from(removed.is_some());
            if waiting > 0 {
                let sent_earlier = sends[..n].iter().filter(|other| other.key == send.key).count();
                correction =
                    correction.wrapping_add(message_term(send.fingerprint, waiting + sent_earlier));
                correction = correction.wrapping_sub(message_term(send.fingerprint, sent_earlier));
            }
        }
        correction
    }

    fn sends(&self, delta: &Delta) -> &[SentMessage] {
        &self.sends[delta.sends as usize..][..delta.send_count.into()]
    }

    /// Writes the edits that turn the row into the successor's.
    #[inline]
    fn edit(
        &self,
        edits: &mut Edits<'_>,
        Context { current, row, components, candidate }: Context<'_>,
        delta: &Delta,
        world: u32,
    ) {
        let in_flight = &row[current.first_message..];
        if let Some(actor) = candidate.actor()
            && delta.local != SAME
        {
            edits.set(actor, delta.local);
        }
        if world != row[current.world_at()] {
            edits.set(current.world_at(), world);
        }

        let removed_key = candidate.message_index().map(|message_index| {
            edits.remove(current.first_message + message_index);
            components.key(in_flight[message_index])
        });

        let sends = self.sends(delta);
        for (n, send) in sends.iter().enumerate() {
            // Messages are sorted by key, and a new one goes to the end of its queue.
            let is_ahead = |number: &&u32| components.key(**number) <= send.key;
            let mut index = in_flight.iter().take_while(is_ahead).count();
            index += sends[..n].iter().filter(|other| other.key <= send.key).count();
            index -= usize::from(removed_key.is_some_and(|removed_key| removed_key <= send.key));
            edits.insert(current.first_message + index, send.number);
        }
    }

    /// Caches the effect of a choice, from the record of its first execution.
    fn fill<S: System>(
        &mut self,
        candidate: Candidate,
        before: &State<'_, S>,
        outcome: StepOutcome,
        record: &StepRecord,
    ) {
        let delta = &mut self.all[candidate.delta as usize];
        let is_confined = record.is_confined_to(candidate.actor(), candidate.message_index());
        delta.status = match outcome {
            StepOutcome::Stays => DeltaStatus::Stays,
            StepOutcome::Leads if is_confined => DeltaStatus::Leads,
            // The step did more than a `Delta` can describe, such as changing a second actor.
            StepOutcome::Leads => DeltaStatus::Uncacheable,
        };
        if delta.status != DeltaStatus::Leads {
            return;
        }

        delta.worlds = self.worlds.len() as u32;
        delta.world_count = record.worlds.len() as u8;
        self.worlds.extend(&record.worlds);

        if let Some((actor, local)) = record.local {
            delta.sum = before.sum_with_local(actor, local);
            delta.local = local;
        }

        delta.sends = self.sends.len() as u32;
        delta.send_count = record.sends.len() as u8;
        for &number in &record.sends {
            let message_ref = before.message_ref(number);
            let send = SentMessage {
                number,
                key: message_ref.key(),
                fingerprint: message_ref.fingerprint(),
            };
            let earlier = self.sends[delta.sends as usize..].iter();
            let ahead = earlier.filter(|other| other.key == send.key).count();
            delta.sum = delta.sum.wrapping_add(message_term(send.fingerprint, ahead));
            delta.queues |= queue_bit(send.key);
            self.sends.push(send);
        }
    }
}

/// An integer-keyed map for the hot path: open addressing, a power-of-two capacity, at most half
/// full.
#[derive(Debug)]
struct FlatMap<V> {
    /// Keys are stored plus one, so that 0 marks an empty slot.
    slots: Vec<(u64, V)>,
    len: usize,
    shift: u32,
}

const INITIAL_SLOTS: u32 = 64;

impl<V: Copy + Default> Default for FlatMap<V> {
    fn default() -> Self {
        Self::with_slots(INITIAL_SLOTS)
    }
}

impl<V: Copy + Default> FlatMap<V> {
    fn with_slots(slots: u32) -> Self {
        let shift = u64::BITS - slots.trailing_zeros();
        Self { slots: vec![(0, V::default()); slots as usize], len: 0, shift }
    }

    /// Returns the slot that holds this key, or the empty slot where it belongs.
    #[inline]
    fn find(&self, key: u64) -> usize {
        // Fibonacci hashing: the high bits of the product depend on all bits of the key.
        let mut slot = (key.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> self.shift) as usize;
        while self.slots[slot].0 != key + 1 && self.slots[slot].0 != 0 {
            slot = (slot + 1) & (self.slots.len() - 1);
        }
        slot
    }

    /// Looks up `key`, which must be less than `u64::MAX`.
    #[inline]
    fn get(&self, key: u64) -> Option<&V> {
        let (stored, value) = &self.slots[self.find(key)];
        (*stored != 0).then_some(value)
    }

    fn insert(&mut self, key: u64, value: V) {
        if 2 * (self.len + 1) > self.slots.len() {
            let mut larger = Self::with_slots(2 * self.slots.len() as u32);
            for &(stored, value) in self.slots.iter().filter(|(stored, _)| *stored != 0) {
                larger.insert(stored - 1, value);
            }
            *self = larger;
        }

        let slot = self.find(key);
        let (replaced, _) = std::mem::replace(&mut self.slots[slot], (key + 1, value));
        if replaced == 0 {
            self.len += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn flat_map_agrees_with_a_btree_map() {
        let (mut flat, mut plain) = (FlatMap::default(), BTreeMap::new());
        for n in 0..2_000 {
            // Mix regularly spaced keys with random ones.
            let key = if n % 2 == 0 { n << 33 } else { mix(n % 500) };
            assert_eq!(flat.get(key), plain.get(&key));
            flat.insert(key, n);
            plain.insert(key, n);
        }
        assert_eq!(flat.len, plain.len());
        assert!(plain.iter().all(|(key, value)| flat.get(*key) == Some(value)));
    }
}

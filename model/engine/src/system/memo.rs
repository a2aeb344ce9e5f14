//! Memoizes the whole visit of a state, so that most states are expanded without being decoded.
//!
//! Each question is cached under the part of the state that its answer depends on:
//!
//! | question | key |
//! |---|---|
//! | which goals does the state hit? | world, and actors or their [`System::goal_summary`] |
//! | which choices are enabled? | each [`Summary::enabling`], the words, the queues' lengths |
//! | what does a step change? | its [`Footprint`](super::Footprint) |
//! | how does the world change? | see [`Step::widen`] |
//! | is a message discarded? | the message and each [`Summary::narrow`] |
//!
//! Goals, steps and worlds take longest to compute, so all threads share those caches.
//!
//! In a bit mask of messages, bit n stands for the n-th message of the visited row.

mod canonical;
mod components;

use std::cell::OnceCell;
use std::num::Wrapping;
use std::slice;
use std::sync::{Arc, Mutex};

use super::cache::{Cache, Key};
use super::shared::{HalfLine, Handle, Line, SharedCache};
use super::state::{QueueSum, fingerprint_of, message_term, word_term};
use super::step::MemoTables;
use super::{State, Step, StepOutcome, Store, System, each_bit};
use crate::fingerprint::mix;
use crate::intern::Interner;
use crate::memory::prefetch;
use crate::space::{Edits, MemoStats, Sink};
use components::{Components, Known, QueueKey};

/// A salt that keeps the hash of a choice distinct from the other hashes in a cache key.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

const MAX_ACTORS: usize = 8;
const MAX_MESSAGES: usize = 23;

/// Indices of [`Current::parts`].
///
/// `OTHERS` is the sum of all actors' `Summary::narrow`, and `WORDS` the hash of the words. From
/// `ACTORS` on, there is the hash of each actor's whole state, and from `EXPOSED` on that of its
/// `Summary::exposed`.
const OTHERS: usize = 0;
const WORDS: usize = 1;
const ACTORS: usize = 2;
const EXPOSED: usize = ACTORS + MAX_ACTORS;
/// The start of the message hashes that include a message's position in its queue.
const PLACED: usize = EXPOSED + MAX_ACTORS;
/// The start of the message hashes that leave out a message's position in its queue.
const MESSAGES: usize = PLACED + MAX_MESSAGES;

/// The visited state, split into the hashes that are summed to form cache keys.
struct Current {
    row: Vec<u32>,
    parts: [Key; MESSAGES + MAX_MESSAGES],
    /// The queue of each message, followed by the sentinel `u64::MAX`.
    queues: [u64; MAX_MESSAGES + 1],
    /// Two alternative keys for caching which goals the state hits. The first hashes each actor's
    /// whole state. The second hashes only each `System::goal_summary`. It is used if the goals
    /// that remain to be checked depend only on those summaries.
    judged: [Key; 2],
    /// The cache key for the state's enabled actions.
    shape: Key,
    /// The state's contribution to the cache key for a successor's shared state (`System::World`).
    wide: Key,
    /// The sum from which the state's fingerprint is derived.
    sum: u64,
    /// The [`System::flags`] of each actor, and of each message.
    actor_flags: [u64; MAX_ACTORS],
    message_flags: [u64; MAX_MESSAGES],
    /// The state's choices, once they are looked up. `keys` holds the cache key of each choice.
    choices: Option<Shape>,
    keys: Vec<Key>,
}

impl Default for Current {
    fn default() -> Self {
        Self {
            row: Vec::new(),
            parts: [Key::default(); _],
            queues: [0; _],
            judged: Default::default(),
            shape: Key::default(),
            wide: Key::default(),
            sum: 0,
            actor_flags: [0; _],
            message_flags: [0; _],
            choices: None,
            keys: Vec::new(),
        }
    }
}

impl Current {
    /// Computes the keys of all choices at once, so that their cache slots are prefetched together.
    #[inline]
    fn fetch_steps<C>(&mut self, enabled: &[Enabled<C>], steps: &Handle<Delta, Line>) {
        let Some(shape) = self.choices else { return };
        if !self.keys.is_empty() {
            return;
        }
        for enabled in &enabled[shape.first as usize..shape.end as usize] {
            let mut key = Wrapping(enabled.id ^ GOLDEN);
            each_bit(enabled.parts, |part| key += self.parts[part]);
            steps.prefetch(key);
            self.keys.push(key);
        }
    }
}

/// An enabled action, with bit masks of the parts of a state that it depends on. The masks are
/// valid for all states of one [`Shape`].
#[derive(Clone, Copy)]
struct Enabled<C> {
    choice: C,
    /// Bit mask of the messages that the choice may remove.
    messages: u32,
    /// A hash of the choice, or 0 if it has no footprint.
    id: u64,
    /// Bit mask of the [`Current::parts`] that the choice depends on.
    parts: u64,
}

/// The changes that a step makes to a state. A delta and its key fill one cache line.
#[derive(Clone, Copy, Default)]
struct Delta {
    /// How much the step's changes to actors and to `System::words` add to the state's sum of
    /// hashes. The fingerprint is derived from that sum.
    sum: u64,
    /// The goals that this step is known not to hit, as an index into [`SharedMemo::goals`].
    missed: u16,
    /// The step's contribution to the cache key for the next shared state (`System::World`), or 0
    /// if the step does not call [`Step::widen`].
    world: u64,
    /// A packed list of the guards that reject something in this step. Each entry has four bits,
    /// and holds the guard's index plus one.
    guards: u16,
    /// Bit mask of the removed messages, with one bit per message that the step may remove.
    removed: u16,
    /// The new values of the changed row entries, followed by the sent messages in queue order.
    values: [u32; 5],
    /// The positions of the changed entries in the row. [`ALL_WORDS`] stands for all the words,
    /// whose value is a number in [`SharedMemo::words`].
    indices: [u8; 4],
    /// The low four bits hold the number of `values` in use. The high four bits say how many of
    /// those are row entries rather than sent messages.
    counts: u8,
    end: End,
}

const ALL_WORDS: usize = u8::MAX as usize;

/// What happens after a [`Delta`] is applied.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum End {
    #[default]
    Nothing,
    Discards,
    OutOfBounds,
}

impl Delta {
    /// The number of changed row entries.
    #[inline]
    fn entries(&self) -> usize {
        (self.counts / 16).into()
    }

    /// The number of `values` in use.
    #[inline]
    fn len(&self) -> usize {
        (self.counts % 16).into()
    }

    /// Appends a value. Returns `None` if it does not fit.
    fn push(&mut self, value: u32) -> Option<()> {
        let position = self.len();
        *self.values.get_mut(position)? = value;
        self.counts += 1;
        Some(())
    }

    /// Records a changed entry of the row. Returns `None` if it does not fit.
    fn set(&mut self, index: usize, value: u32) -> Option<()> {
        let position = self.entries();
        *self.indices.get_mut(position)? = index as u8;
        self.counts += 16;
        self.push(value)
    }

    /// The position and the new value of each changed row entry.
    #[inline]
    fn sets(&self) -> impl DoubleEndedIterator<Item = (usize, u32)> {
        (0..self.entries()).map(|n| (self.indices[n].into(), self.values[n]))
    }

    /// The numbers of the sent messages.
    #[inline]
    fn sends(&self) -> &[u32] {
        &self.values[self.entries()..self.len()]
    }
}

/// A successor of the visited state: a cached [`Delta`], and the positions in that state at which
/// it removes and inserts messages.
#[derive(Default)]
struct Successor {
    delta: Delta,
    world: u32,
    /// Bit mask of the removed messages.
    removed: u64,
    /// For each sent message, the index of the existing message before which it is inserted.
    sent_before: [usize; 5],
}

impl Successor {
    /// The successor's words, if the step changes them.
    #[inline]
    fn words<'m>(&self, shared: &'m SharedMemo) -> Option<&'m [u32]> {
        let (_, number) = self.delta.sets().next_back().filter(|(index, _)| *index == ALL_WORDS)?;
        Some(&shared.words.get(number).value)
    }

    /// The actors whose state changes, each with the number of its new state.
    #[inline]
    fn locals(&self) -> impl Iterator<Item = (usize, u32)> {
        self.delta.sets().filter(|(index, _)| *index != ALL_WORDS)
    }

    /// Writes this successor of the visited state to `row`.
    #[inline]
    fn write<S: System>(&self, row: &mut Vec<u32>, visit: &Visit<'_, S>, shared: &SharedMemo) {
        let world = visit.system.actors();
        let first = visit.first_message();
        row.clear();
        row.extend_from_slice(visit.row);
        self.locals().for_each(|(actor, number)| row[actor] = number);
        row[world] = self.world;
        if let Some(words) = self.words(shared) {
            row[world + 1..first].copy_from_slice(words);
        }

        let messages = &visit.row[first..];
        let sends = self.delta.sends();
        row.resize(visit.row.len() + sends.len(), 0);
        let mut from = 0;
        let mut len = first;
        // Copies the old messages up to `end`. To avoid a branch, a removed message is copied too,
        // but `len` does not move past it.
        let mut keep_until = |end: usize, row: &mut [u32], len: &mut usize| {
            let from = std::mem::replace(&mut from, end);
            for (n, message) in (from..).zip(&messages[from..end]) {
                row[*len] = *message;
                *len += (!self.removed >> n & 1) as usize;
            }
        };

        for (&sent, &before) in sends.iter().zip(&self.sent_before) {
            keep_until(before, row, &mut len);
            row[len] = sent;
            len += 1;
        }
        keep_until(messages.len(), row, &mut len);
        row.truncate(len);
    }

    /// Writes the edits that turn the visited row into this successor.
    #[inline]
    fn edit<S: System>(&self, edits: &mut Edits<'_>, visit: &Visit<'_, S>, shared: &SharedMemo) {
        let world = visit.system.actors();
        let first = visit.first_message();
        self.locals().for_each(|(actor, number)| edits.set(actor, number));
        if self.delta.world != 0 {
            edits.set(world, self.world);
        }
        if let Some(words) = self.words(shared) {
            (world + 1..).zip(words).for_each(|(index, word)| edits.set(index, *word));
        }

        // Edit from the back, so that the indices stay valid.
        let mut removed = self.removed;
        let mut remove_from = |n: usize, edits: &mut Edits<'_>| {
            while removed >> n != 0 {
                edits.remove(first + removed.ilog2() as usize);
                removed ^= 1 << removed.ilog2();
            }
        };
        for (&message, &n) in self.delta.sends().iter().zip(&self.sent_before).rev() {
            remove_from(n, edits);
            edits.insert(first + n, message);
        }
        remove_from(0, edits);
    }
}

/// Moves the n-th lowest bit of `bits` to the position of the n-th lowest set bit of `positions`,
/// like the x86 instruction `pdep`.
#[inline]
fn deposit_bits(mut bits: u16, positions: u32) -> u64 {
    let mut deposited = 0;
    let mut positions = u64::from(positions);
    while bits != 0 {
        let lowest_position = positions.isolate_lowest_one();
        // This is all ones or all zeros, so that it takes the place of a branch.
        let mask_if_set = u64::from(bits & 1).wrapping_neg();
        deposited |= lowest_position & mask_if_set;
        positions &= positions.wrapping_sub(1);
        bits >>= 1;
    }
    deposited
}

/// Where a step leads: out of bounds, or to a successor. The `u64` is the sum of the successor's
/// component hashes.
#[derive(Clone, Copy)]
enum Target {
    Outside,
    /// The successor is in [`StepMemo::next`].
    Edited(u64),
    /// The successor is in [`StepMemo::row`].
    Written(u64),
}

/// A state's enabled choices and the layout of its queues. States share a `Shape` if they have
/// equal [`Summary::enabling`] values, `System::words` and queue lengths.
#[derive(Clone, Copy, Default)]
struct Shape {
    /// The enabled choices are `first..end` in [`StepMemo::enabled`].
    first: u32,
    end: u32,
    /// `behind` marks the messages that are not first in their queue, and `discardable` marks the
    /// messages that may be discarded.
    behind: u32,
    discardable: u32,
}

/// The state being visited.
pub(super) struct Visit<'a, S: System> {
    pub system: &'a S,
    pub store: &'a Store<S>,
    pub row: &'a [u32],
    /// The decoded state, filled in at the first cache miss.
    pub state: OnceCell<State<'a, S>>,
}

impl<'a, S: System> Visit<'a, S> {
    fn state(&self, sum: u64) -> &State<'a, S> {
        self.state.get_or_init(|| State::with_sum(self.system, self.store, self.row, sum))
    }

    #[inline]
    fn first_message(&self) -> usize {
        self.system.actors() + 1 + self.system.words()
    }

    /// The share of these plain words in a state's sum of hashes.
    #[inline]
    fn sum_of_words(&self, words: &[u32]) -> Key {
        let term = |(n, word): (usize, &u32)| Wrapping(word_term(n, *word, self.store.seed()));
        words.iter().enumerate().map(term).sum()
    }

    /// Whether the state is small enough for the bit masks that [`StepMemo`] uses.
    #[inline]
    pub fn fits(&self) -> bool {
        let messages = self.row.len() - self.first_message();
        self.system.actors() <= MAX_ACTORS && messages <= MAX_MESSAGES
    }
}

/// The tables and scratch space needed to execute a step.
pub(super) struct Tools<'w, S: System> {
    pub memos: &'w mut MemoTables<S>,
    pub scratch: &'w mut S::Scratch,
}

/// Before scaling, a thread caches this many shapes, and twice as many enabled choices.
const SHAPES: usize = 1 << 18;

/// The caches that all threads share.
pub(super) struct SharedMemo {
    /// Two bit masks for a state: the goals that it hits, and the goals that were evaluated on it.
    verdicts: Arc<SharedCache<(u64, u64), HalfLine>>,
    steps: Arc<SharedCache<Delta, Line>>,
    /// The interned number of the next shared state (`System::World`), and the difference between
    /// its hash and that of the previous one.
    worlds: Arc<SharedCache<(u32, u64), HalfLine>>,
    /// The words that steps lead to.
    words: Interner<Box<[u32]>>,
    /// Every distinct value that `StepGoals::open` has had in any thread.
    goals: Mutex<Vec<u64>>,
    /// The factor on the sizes of each thread's own caches.
    thread_scale: usize,
}

impl SharedMemo {
    pub fn new(scale: usize) -> Self {
        Self {
            verdicts: SharedCache::new(scale << 19),
            steps: SharedCache::new(scale << 19),
            worlds: SharedCache::new(scale << 17),
            words: Interner::new(0),
            goals: Mutex::default(),
            thread_scale: scale.min(4),
        }
    }
}

/// The goals that the search still has to evaluate on steps. A step that hits such a goal is not
/// memoized. That is rare, because a goal is usually dropped after its first hit.
struct StepGoals {
    open: u64,
    /// The index of `open` in [`SharedMemo::goals`].
    index: Option<u16>,
    /// For each set in [`SharedMemo::goals`], whether it includes all of `open`.
    within: Vec<bool>,
}

impl StepGoals {
    #[cold]
    fn new(shared: &SharedMemo, open: u64) -> Self {
        let mut all = shared.goals.lock().expect("not poisoned");
        let index = all.iter().position(|&goals| goals == open).unwrap_or_else(|| {
            all.push(open);
            all.len() - 1
        });
        let within = all.iter().map(|goals| open & !goals == 0).collect();
        Self { open, index: index.try_into().ok(), within }
    }
}

/// One thread's caches.
pub(super) struct StepMemo<S: System> {
    shared: Arc<SharedMemo>,
    verdicts: Handle<(u64, u64), HalfLine>,
    shapes: Cache<Shape>,
    enabled: Vec<Enabled<S::Choice>>,
    /// Maps the hash of a list of choices to that list's range in `enabled`.
    lists: Cache<(u32, u32)>,
    steps: Handle<Delta, Line>,
    worlds: Handle<(u32, u64), HalfLine>,
    discarded: Cache<bool>,
    components: Components,
    goals: StepGoals,
    /// Whether the last visit had to evaluate only [`System::summarized_goals`].
    is_summarized: bool,
    /// How many steps were taken from the cache.
    reused: u64,
    current: Box<Current>,
    /// The shape of the visited state. It has no choices if the state is not expanded.
    shape: Shape,
    /// The next three states to visit, if they were passed to [`Self::announce`].
    coming: [Box<Current>; 3],
    next: Successor,
    /// A copy of `row` from before it was canonicalized.
    spare: Vec<u32>,
    /// A successor that is written out in full.
    row: Vec<u32>,
}

impl<S: System> StepMemo<S> {
    pub fn new(actors: usize, shared: Arc<SharedMemo>) -> Self {
        let scale = shared.thread_scale;
        Self {
            verdicts: shared.verdicts.handle(),
            shapes: Cache::new(scale * SHAPES),
            enabled: Vec::new(),
            lists: Cache::new(scale << 16),
            steps: shared.steps.handle(),
            worlds: shared.worlds.handle(),
            discarded: Cache::new(scale << 15),
            components: Components::new(actors),
            goals: StepGoals::new(&shared, 0),
            shared,
            is_summarized: false,
            reused: 0,
            current: Box::default(),
            coming: Default::default(),
            shape: Shape::default(),
            next: Successor::default(),
            spare: Vec::new(),
            row: Vec::new(),
        }
    }

    pub fn stats(&self) -> MemoStats {
        MemoStats { asked: self.reused, computed: 0 }
    }

    /// Prefetches the cache entries for upcoming visits, which would otherwise spend most of their
    /// time waiting for memory.
    #[inline(never)]
    pub fn announce(&mut self, visit: &Visit<'_, S>) {
        self.load_current(visit);
        self.verdicts.prefetch(self.current.judged[usize::from(self.is_summarized)]);
        self.shapes.prefetch(self.current.shape);

        // `coming` is a pipeline. The announced state enters at its end, and the state that is
        // visited next leaves it for `current`.
        std::mem::swap(&mut self.current, &mut self.coming[0]);
        self.coming.swap(0, 1);
        self.coming.swap(1, 2);

        // The other two states each load what their previous stage has prefetched.
        self.coming[1].choices = self.shapes.get(self.coming[1].shape).copied();
        if let Some(shape) = self.coming[1].choices {
            // Prefetch the start of the state's list of choices.
            for n in [0, 2, 4, 6] {
                self.enabled.get(shape.first as usize + n).inspect(|enabled| prefetch(*enabled));
            }
        }
        self.coming[0].fetch_steps(&self.enabled, &self.steps);
    }

    /// Reports the goals that the state hits to `sink`, and then the result of each of its choices.
    pub fn visit(
        &mut self,
        visit: &Visit<'_, S>,
        tools: &mut Tools<'_, S>,
        sink: &mut impl Sink<S::Action>,
    ) {
        let system = visit.system;
        // This also looks up the state's choices, which are `enabled[first..shape.end]`, and
        // computes the cache key of each from the parts of the state in its footprint.
        let (hits, first) = self.begin(visit, tools.scratch, sink.open(), sink.expands());
        each_bit(hits, |goal| sink.hit(goal));

        for n in 0..self.shape.end as usize - first {
            let enabled = self.enabled[first + n];
            let key = self.current.keys[n];
            // Take the step from the cache, or else execute it. A cached step hits no goal, but
            // remembers which guards rejected something, so that coverage is counted either way.
            let (mut target, hits) = match self.reuse(visit, enabled.messages, key) {
                Some(target) => {
                    // Each four bits hold a guard's index plus one.
                    let mut guards = usize::from(self.next.delta.guards);
                    while guards != 0 {
                        sink.refused(guards % 16 - 1);
                        guards /= 16;
                    }
                    (target, 0)
                }
                None => self.execute(visit, tools, enabled, key, &mut |guard| sink.refused(guard)),
            };
            // Replace the successor with the representative of all equivalent states.
            if system.canonicalizes() {
                target = self.canonicalize(visit, tools.memos, target);
            }

            let choice = enabled.choice;
            let kind = system.kind(choice);
            // The sink calls this only if it needs the action itself, as for a path. So the state
            // is usually not decoded.
            let action = || {
                system
                    .plain_action(choice)
                    .unwrap_or_else(|| system.action(visit.state(self.current.sum), choice))
            };
            match target {
                Target::Outside => sink.leaves(kind, action),
                // An equal sum means an equal state, so the step is a no-op.
                Target::Edited(sum) | Target::Written(sum) if sum == self.current.sum => {
                    sink.stays(kind, action);
                }
                // The sink calls `edit` only if the fingerprint may be new.
                Target::Edited(sum) => {
                    let edit = |edits: &mut Edits<'_>| self.next.edit(edits, visit, &self.shared);
                    sink.edited(kind, fingerprint_of(sum), (visit.row, edit), action);
                }
                Target::Written(sum) => sink.step(kind, fingerprint_of(sum), &self.row, action),
            }
            each_bit(hits & sink.open(), |goal| sink.hit_step(goal));
        }
    }

    /// Starts a visit. Returns which goals of the bit mask `open` the state hits, and the index of
    /// its first choice in `enabled`.
    #[inline(never)]
    fn begin(
        &mut self,
        visit: &Visit<'_, S>,
        scratch: &mut S::Scratch,
        open: u64,
        expands: bool,
    ) -> (u64, usize) {
        let of_steps = open & visit.system.step_goals();
        if of_steps != self.goals.open {
            self.goals = StepGoals::new(&self.shared, of_steps);
        }
        // Usually `announce` has loaded this state already.
        if self.current.row != visit.row {
            self.load_current(visit);
        }

        self.shape = Shape::default();
        if expands {
            let known =
                self.current.choices.or_else(|| self.shapes.get(self.current.shape).copied());
            self.shape = known.unwrap_or_else(|| self.list_choices(visit));
            self.current.choices = Some(self.shape);
            self.current.fetch_steps(&self.enabled, &self.steps);
        }

        // Now evaluate the goals on the state. A cached verdict serves only if it covers every goal
        // that is open.
        let open = open & !of_steps;
        let first = self.shape.first as usize;
        self.is_summarized = open & !visit.system.summarized_goals() == 0;
        let key = self.current.judged[usize::from(self.is_summarized)];
        match self.verdicts.get(key) {
            Some((hits, evaluated)) if open & !evaluated == 0 => (open & hits, first),
            _ => {
                let hits = visit.system.judge(scratch, visit.state(self.current.sum), open);
                self.verdicts.insert(key, (hits, open));
                (open & hits, first)
            }
        }
    }

    /// Computes the hashes and cache keys of the visited state, and stores them in
    /// [`Self::current`].
    fn load_current(&mut self, visit: &Visit<'_, S>) {
        let actors = visit.system.actors();
        let current = &mut *self.current;
        visit.row.clone_into(&mut current.row);
        current.choices = None;
        current.keys.clear();

        let (words, messages) = visit.row[actors + 1..].split_at(visit.system.words());
        assert!(actors <= MAX_ACTORS && messages.len() <= MAX_MESSAGES);
        let words = visit.sum_of_words(words);
        let world = Wrapping(self.components.world(visit, visit.row[actors]).fingerprint);

        let mut world_and_actors = world;
        let mut wide = world;
        let mut world_and_goal_summaries = world;
        let mut shape = words;
        let mut others = Wrapping(0);
        for (actor, number) in visit.row[..actors].iter().enumerate() {
            let local = self.components.local(visit, actor, *number);
            current.parts[ACTORS + actor].0 = local.fingerprint;
            current.parts[EXPOSED + actor].0 = local.keys.exposed;
            current.actor_flags[actor] = local.flags;
            world_and_actors += local.fingerprint;
            world_and_goal_summaries += local.keys.goal_summary;
            shape += local.keys.enabling;
            others += local.keys.narrow;
            wide += local.keys.wide;
        }
        current.parts[OTHERS] = others;
        current.parts[WORDS] = words;
        current.judged = [world_and_actors, world_and_goal_summaries];
        current.wide = wide;

        let mut queues = QueueSum::default();
        for (n, number) in messages.iter().enumerate() {
            let &Known { fingerprint, flags, keys: QueueKey { key: queue, hash } } =
                self.components.message(visit, *number);
            current.parts[PLACED + n].0 = queues.add(queue, fingerprint);
            current.parts[MESSAGES + n].0 = fingerprint;
            current.queues[n] = queue;
            current.message_flags[n] = flags;
            shape += hash;
        }
        current.queues[messages.len()] = u64::MAX;
        current.shape = shape;
        current.sum = (world_and_actors + words).0.wrapping_add(queues.sum);
    }

    /// Asks the system for the state's choices, appends them to `enabled`, and caches the state's
    /// [`Shape`]. Each choice gets the bit masks from which its cache key is computed in any state
    /// of that shape.
    #[inline(never)]
    fn list_choices(&mut self, visit: &Visit<'_, S>) -> Shape {
        // If `enabled` is full, empty it, and forget the shapes that point into it.
        let shapes = self.shared.thread_scale * SHAPES;
        if self.enabled.len() > 2 * shapes {
            self.enabled.clear();
            self.shapes = Cache::new(shapes);
            for coming in &mut self.coming {
                coming.choices = None;
            }
        }

        let first = self.enabled.len();
        visit.system.choices(visit.state(self.current.sum), &mut |choice| {
            self.enabled.push(Enabled { choice, messages: 0, id: 0, parts: 0 });
        });

        let queues = &self.current.queues[..visit.row.len() - visit.first_message()];
        let mut groups = [0; MAX_MESSAGES];
        let mut behind = 0;
        let mut discardable = 0;
        for (n, &queue) in queues.iter().enumerate() {
            groups[n] = visit.system.queue_group(queue);
            behind |= u32::from(n > 0 && queues[n - 1] == queue) << n;
            discardable |= u32::from(visit.system.may_discard(queue)) << n;
        }
        // Returns a bit mask of the messages whose queue is in one of these groups.
        let messages_in = |set: u64| {
            if set == 0 {
                return 0;
            }
            let groups = groups[..queues.len()].iter().rev();
            groups.fold(0, |mask, group| mask << 1 | u64::from(group & set != 0))
        };

        // Translate each footprint into a bit mask of `Current::parts`.
        for enabled in &mut self.enabled[first..] {
            let Some(footprint) = visit.system.footprint(enabled.choice) else { continue };
            let mut parts = footprint.actors << ACTORS
                | footprint.peers << EXPOSED
                | u64::from(footprint.others) << OTHERS
                | u64::from(footprint.words) << WORDS;

            // A step may remove any message of the footprint's `queues`, and those that it
            // `consumes`. For the former, the key includes their positions. A message that is only
            // `read` counts without its position.
            let mut removable = messages_in(footprint.queues);
            // A message is the tail of its queue unless the next one is behind it.
            let mut read = messages_in(footprint.tails) & !u64::from(behind >> 1);
            parts |= removable << PLACED;
            if let Some((queue, count)) = footprint.consumes {
                let head = queues.iter().take_while(|other| **other != queue).count();
                removable |= ((1 << count) - 1) << head;
                read |= 1 << (head + count - 1);
            }
            parts |= read << MESSAGES;

            let id = mix(footprint.choice ^ GOLDEN);
            *enabled = Enabled { messages: removable as u32, id, parts, ..*enabled };
        }

        let (first, end) = self.share_list(first);
        let shape = Shape { first, end, behind, discardable };
        self.shapes.insert(self.current.shape, shape);
        shape
    }

    /// Deduplicates the list of choices in `enabled[first..]`, and returns its range. If an equal
    /// list is already stored, drops the new list and returns the range of the stored one, which is
    /// more likely to be in the CPU cache.
    fn share_list(&mut self, first: usize) -> (u32, u32) {
        let list = &self.enabled[first..];
        let new_range = (first as u32, self.enabled.len() as u32);
        let facts = |enabled: &Enabled<_>| (enabled.id, enabled.parts, enabled.messages);
        let key = Wrapping(
            list.iter().fold(GOLDEN, |key, enabled| mix(key ^ enabled.id ^ enabled.parts)),
        );

        // A choice without a footprint has no id, so it cannot be compared.
        if let Some(&(from, to)) = self.lists.get(key)
            && let Some(known) = self.enabled[..first].get(from as usize..to as usize)
            && known.iter().map(facts).eq(list.iter().map(facts))
            && list.iter().all(|enabled| enabled.id != 0)
        {
            self.enabled.truncate(first);
            return (from, to);
        }
        self.lists.insert(key, new_range);
        new_range
    }

    /// Looks up a memoized step, and stores its successor in [`Self::next`]. Returns `None` on a
    /// cache miss. `removable` is the bit mask of the messages that the step may remove.
    ///
    /// The successor is not built. Its sum is that of the visited state, corrected for the changed
    /// actors and words, the world, the removed messages and the sent messages, in that order.
    ///
    /// Message n of the visited state is in the queue `queues[n]`, and has the hash
    /// `parts[MESSAGES + n]`. Its term in the sum is `parts[PLACED + n]`, which `message_term`
    /// derives from that hash and the number of messages ahead of it. Bit n of `behind` is set if
    /// the message is not the first of its queue.
    #[inline]
    fn reuse(&mut self, visit: &Visit<'_, S>, removable: u32, key: Key) -> Option<Target> {
        let delta = self.steps.get(key)?;
        // A step is cached only if it hit none of the goals that were open at that time, and
        // `missed` identifies that set. The entry is of no use if another goal is open now.
        if self.goals.within.get(usize::from(delta.missed)) != Some(&true) {
            return None;
        }

        let mut sum = self.current.sum.wrapping_add(delta.sum);
        // Copy the delta as a slice. An assignment would assemble the copy on the stack, which
        // stalls the memory loads that follow.
        slice::from_mut(&mut self.next.delta).copy_from_slice(slice::from_ref(delta));
        if delta.end == End::OutOfBounds {
            return Some(Target::Outside);
        }

        // If the step changes the world, the next world comes from a cache of its own.
        self.next.world = visit.row[visit.system.actors()];
        if delta.world != 0 {
            let &(world, adds) = self.worlds.get(self.current.wide + Wrapping(delta.world))?;
            self.next.world = world;
            sum = sum.wrapping_add(adds);
        }

        // `delta.removed` has one bit per removable message. Spread those bits over the positions
        // of these messages.
        let mut removed = deposit_bits(delta.removed, removable);
        // After some steps, the system drops further messages. Which ones depends on all actors, so
        // they are not part of the delta.
        if delta.end == End::Discards {
            removed |= self.discards(visit, removed);
        }

        let Current { parts, queues, .. } = &*self.current;
        let behind = u64::from(self.shape.behind);
        // A message's hash depends on its position in its queue. So update the sum of hashes both
        // for the removed messages and for those that move up.
        let mut touched = removed;
        while touched != 0 {
            // Each turn handles one queue, from its first removed message to its end.
            // `ahead` counts the kept messages in front of message `n` in its queue.
            let mut n = touched.trailing_zeros() as usize;
            let mut ahead = 0_usize;
            while behind >> (n - ahead) & 1 != 0 {
                ahead += 1;
            }
            loop {
                // This is 1 or 0, so that multiplying by it takes the place of a branch.
                let kept = !removed >> n & 1;
                let moved = message_term(parts[MESSAGES + n].0, ahead) * kept;
                sum = sum.wrapping_sub(parts[PLACED + n].0).wrapping_add(moved);
                n += 1;
                ahead = ahead.wrapping_add(kept as usize);
                if behind >> n & 1 == 0 {
                    break;
                }
            }
            touched &= u64::MAX << n;
        }

        // Each sent message goes to the end of its queue. The sends and the old messages are both
        // sorted by queue, so one pass over the old ones finds all places.
        let mut next_old = 0;
        let mut last_queue = 0;
        let mut last_queue_len = 0;
        for (&number, before) in self.next.delta.sends().iter().zip(&mut self.next.sent_before) {
            let &Known { fingerprint, keys: QueueKey { key: queue, .. }, .. } =
                self.components.message(visit, number);
            // Count the messages ahead of this one: those just sent to its queue, and the old ones
            // that are kept. A sentinel at the end of `queues` stops both loops.
            let mut ahead = if last_queue == queue { last_queue_len } else { 0 };
            while queues[next_old] < queue {
                next_old += 1;
            }
            while queues[next_old] == queue {
                ahead += (!removed >> next_old & 1) as usize;
                next_old += 1;
            }
            sum = sum.wrapping_add(message_term(fingerprint, ahead));
            *before = next_old;
            last_queue = queue;
            last_queue_len = ahead + 1;
        }

        self.next.removed = removed;
        self.reused += 1;
        Some(Target::Edited(sum))
    }

    /// Returns a bit mask of the messages that `System::discards` drops from the successor
    /// [`Self::next`]. Skips the messages in `removed`.
    #[inline(never)]
    fn discards(&mut self, visit: &Visit<'_, S>, removed: u64) -> u64 {
        let mut others = self.current.parts[OTHERS];
        let locals = || self.next.locals();
        for (actor, number) in locals() {
            others -= Wrapping(self.components.local(visit, actor, visit.row[actor]).keys.narrow);
            others += Wrapping(self.components.local(visit, actor, number).keys.narrow);
        }

        let mut discarded = 0;
        each_bit(u64::from(self.shape.discardable) & !removed, |n| {
            let key = others + self.current.parts[MESSAGES + n];
            let discards = self.discarded.get(key).copied().unwrap_or_else(|| {
                let mut after = visit.state(self.current.sum).clone();
                locals().for_each(|(actor, number)| after.set_local(actor, number));
                let discards = visit.system.discards(&after, after.in_flight()[n].message());
                self.discarded.insert(key, discards);
                discards
            });
            discarded |= u64::from(discards) << n;
        });
        discarded
    }

    /// Executes a choice, and memoizes the step if possible. Returns where the step leads, and a
    /// bit mask of the goals that the step hits.
    #[inline(never)]
    fn execute(
        &mut self,
        visit: &Visit<'_, S>,
        Tools { memos, scratch }: &mut Tools<'_, S>,
        enabled: Enabled<S::Choice>,
        key: Key,
        reject: &mut dyn FnMut(usize),
    ) -> (Target, u64) {
        let system = visit.system;
        let choice = enabled.choice;
        let before = visit.state(self.current.sum);
        let mut after = before.clone();
        let mut step = Step::new(system, memos, before, &mut after);
        // `Some` tells the step that it is memoized. It sets the value if it defers its discards.
        step.discards = Some(false);
        if system.take(&mut step, choice) == StepOutcome::Stays {
            step.state.clone_from(before);
        }

        let goals = self.goals.open;
        let hits = if goals == 0 { 0 } else { system.judge_step(scratch, choice, &step, goals) };
        // Pack the guards as in `Delta::guards`. The result is `None` if they do not fit.
        let mut guards = Some(0_u16);
        system.refusals(&step, &mut |guard| {
            reject(guard);
            guards = guards
                .filter(|list| guard < 15 && list >> 12 == 0)
                .map(|list| list << 4 | (guard as u16 + 1));
        });
        let leaves = !system.admits(scratch, step.state);
        let discards = step.discards == Some(true);

        // A cached step reports no hit, so a step that hits a goal must be executed every time.
        if hits == 0
            && let Some(guards) = guards
            && let Some(missed) = self.goals.index
            && let Some(delta) = self.delta_of(visit, &step, enabled)
        {
            let end = if leaves {
                End::OutOfBounds
            } else if discards {
                End::Discards
            } else {
                End::Nothing
            };
            self.steps.insert(key, Delta { missed, guards, end, ..delta });
        }

        if discards {
            // The delta was taken before these discards, because `reuse` works them out separately.
            for n in (0..after.in_flight().len()).rev() {
                if system.discards(&after, after.in_flight()[n].message()) {
                    after.remove(n);
                }
            }
        }
        after.write(&mut self.row);
        let target = if leaves { Target::Outside } else { Target::Written(after.sum) };
        (target, hits)
    }

    /// Returns the changes that a step made. Returns `None` if it changed a part of the state that
    /// its `Footprint` does not declare, or if the changes do not fit in a [`Delta`].
    fn delta_of(
        &mut self,
        visit: &Visit<'_, S>,
        step: &Step<'_, '_, S>,
        Enabled { messages, id, parts, .. }: Enabled<S::Choice>,
    ) -> Option<Delta> {
        // The choice has no footprint.
        if id == 0 {
            return None;
        }
        let before = step.before;
        let after = &*step.state;
        let is_declared = |part: usize| parts >> part & 1 != 0;
        let mut delta = Delta::default();
        let mut exposed = Key::default();

        // Record each changed actor. `exposed` collects what these changes mean for the world.
        for n in (0..visit.system.actors()).filter(|n| visit.row[*n] != after.local_number(*n)) {
            if !is_declared(ACTORS + n) {
                return None;
            }
            delta.set(n, after.local_number(n))?;
            let old = *self.components.local(visit, n, visit.row[n]);
            let new = self.components.local(visit, n, after.local_number(n));
            delta.sum = delta.sum.wrapping_add(new.fingerprint.wrapping_sub(old.fingerprint));
            exposed += Wrapping(old.keys.exposed) + Wrapping(mix(new.keys.exposed));
        }

        if before.plain_words() != after.plain_words() {
            if !is_declared(WORDS) {
                return None;
            }
            delta.set(ALL_WORDS, self.shared.words.intern(after.plain_words().into()))?;
            let adds = visit.sum_of_words(after.plain_words()) - self.current.parts[WORDS];
            delta.sum = delta.sum.wrapping_add(adds.0);
        }

        // Compare each queue before and after the step. Messages at the front of the new queue
        // count as kept if the old queue had them too. All later messages count as sent.
        let mut new = after.in_flight().iter().peekable();
        for (n, old) in before.in_flight().iter().enumerate() {
            while let Some(message) = new.next_if(|message| message.key() < old.key()) {
                delta.push(message.number())?;
            }
            let removable = messages >> n & 1 != 0;
            // Record a message in `Footprint::consumes` as removed even if an equal one follows it.
            // In other states with the same cache key, a different message may follow.
            let consumed = removable && !is_declared(PLACED + n);
            if consumed || new.next_if(|message| *message == old).is_none() {
                if !removable {
                    return None;
                }
                // The message's bit is its rank among the removable messages.
                let position = (messages & ((1 << n) - 1)).count_ones();
                delta.removed |= 1_u16.checked_shl(position)?;
            }
        }
        new.try_for_each(|message| delta.push(message.number()))?;

        // Only a step that has called `Step::widen` may change the world.
        let Some(cause) = step.widened else {
            return (before.world_number() == after.world_number()).then_some(delta);
        };
        // The value 0 is reserved for a step that leaves the world alone.
        delta.world = mix(exposed.0 ^ !cause).max(1);
        let adds = after.world_fingerprint().wrapping_sub(before.world_fingerprint());
        self.worlds.insert(self.current.wide + Wrapping(delta.world), (after.world_number(), adds));
        Some(delta)
    }
}

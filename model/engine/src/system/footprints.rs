//! Memoizes whole steps by their footprint: the part of a state that they read or write.
//!
//! The first step with a given footprint is executed, and its difference to the predecessor is kept
//! with the guards and goals that it hit. Every later one applies that difference to the row.

use super::state::{QueueSum, fingerprint_of, word_term};
use super::step::MemoTables;
use super::{State, Step, StepOutcome, System, each_bit};
use crate::fingerprint::mix;
use crate::memory::prefetch;
use crate::space::{MemoStats, Sink};

/// The part of a state that one choice depends on.
///
/// The successor, whether it is within bounds, the guards and the step goals must be a function of
/// this part and of every actor's [`Summary::narrow`]. If the step calls [`Step::widen`], they may
/// also depend on the world and on every [`Summary::wide`]. A step may send to any queue. One that
/// otherwise *writes* elsewhere is detected and not memoized. One that *reads* elsewhere makes the
/// search wrong, so compare it with a search without footprints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// Identifies the choice, and thereby the other fields.
    pub choice: u64,
    /// Bit mask of actors.
    pub actors: u64,
    /// Bit mask of the groups of [`System::queue_group`].
    pub queues: u64,
    /// One more queue, and a number n: the step removes the first n messages, reads only the last
    /// of them, and sends nothing to that queue.
    pub consumes: Option<(u64, usize)>,
    /// Whether it includes the plain words.
    pub words: bool,
}

/// What a step may read of an actor outside its [`Footprint`], as numbers or hashes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Read by any step.
    pub narrow: u64,
    /// Read by a step that calls [`Step::widen`].
    pub wide: u64,
}

/// A sum of 128-bit terms, so that a collision is negligible beside one of state fingerprints.
type Key = u128;

#[inline]
fn term(fingerprint: u64) -> Key {
    Key::from(fingerprint) << 64 | Key::from(mix(fingerprint))
}

/// The term of a plain number, apart from those of other domains.
#[inline]
fn term_in(domain: usize, number: u64) -> Key {
    term(number ^ mix(domain as u64 + 1))
}

/// A direct-mapped cache that grows with use, up to `MAX` slots. It compares 96 bits of a key.
struct Cache<V, const MAX: usize> {
    slots: Vec<Slot<V>>,
    inserted: usize,
}

#[derive(Clone, Copy, Default)]
#[repr(align(32))]
struct Slot<V> {
    key: [u32; 3],
    value: V,
}

impl<V: Copy + Default, const MAX: usize> Default for Cache<V, MAX> {
    fn default() -> Self {
        Self { slots: vec![Slot::default(); 16], inserted: 0 }
    }
}

impl<V: Copy + Default, const MAX: usize> Cache<V, MAX> {
    #[inline]
    fn words(key: Key) -> [u32; 3] {
        [key as u32, (key >> 32) as u32, (key >> 64) as u32]
    }

    #[inline]
    fn slot(&self, key: Key) -> &Slot<V> {
        &self.slots[key as usize & (self.slots.len() - 1)]
    }

    #[inline]
    fn get(&self, key: Key) -> Option<&V> {
        let slot = self.slot(key);
        (slot.key == Self::words(key)).then_some(&slot.value)
    }

    fn insert(&mut self, key: Key, value: V) {
        self.inserted += 1;
        if self.inserted > self.slots.len() / 2 && self.slots.len() < MAX {
            // Each entry is then in both slots that its key can map to.
            self.slots.extend_from_within(..);
        }
        let at = key as usize & (self.slots.len() - 1);
        self.slots[at] = Slot { key: Self::words(key), value };
    }
}

/// The difference that a step makes. With its key it has the size of a cache line.
#[derive(Clone, Copy, Default)]
#[repr(Rust, packed(4))]
struct Delta {
    /// What actors, world and words add to the sum behind the fingerprint.
    sum: u64,
    /// The step goals that it hits.
    hits: u64,
    /// Bit mask of the guards that reject something.
    guards: u16,
    /// Bit mask of the removed messages, among those of the footprint.
    removed: u16,
    /// The new values of `sets` words of the row, then the messages sent, in the order of queues.
    values: [u32; 6],
    /// Where those words are in the row.
    indices: [u8; 4],
    sets: u8,
    len: u8,
    discards: bool,
    /// The real delta is under the wide key.
    widened: bool,
}

const _: () = assert!(size_of::<Slot<Delta>>() == 64);

impl Delta {
    fn push(&mut self, value: u32) -> Option<()> {
        *self.values.get_mut(usize::from(self.len))? = value;
        self.len += 1;
        Some(())
    }

    /// Notes a word of the row, if it changes. Fails if it may not, or there is no room.
    fn set(&mut self, index: usize, (old, new): (u32, u32), may_change: bool) -> Option<()> {
        if old != new {
            let index = u8::try_from(index).ok().filter(|_| may_change)?;
            *self.indices.get_mut(usize::from(self.sets))? = index;
            self.sets += 1;
            self.push(new)?;
        }
        Some(())
    }

    #[inline]
    fn sets(&self) -> impl Iterator<Item = (usize, u32)> {
        (0..usize::from(self.sets)).map(|n| (self.indices[n].into(), self.values[n]))
    }
}

/// The terms of the visited state, from which keys are summed.
#[derive(Default)]
struct Terms {
    locals: Vec<Key>,
    /// With the group of its queue.
    messages: Vec<(u64, Key)>,
    narrow: Key,
    /// Includes the world.
    wide: Key,
    /// All actors and the world.
    nodes: Key,
    /// The state's own sum, without its messages.
    sum: u64,
}

/// A choice's key, and the bit mask of the messages in its footprint.
type Lookup = (Key, u64);

/// After so many visits, goals that none of them asked for are no longer evaluated.
const GOAL_WINDOW: u64 = 1 << 12;

/// One thread's memoized steps and verdicts: 20 MiB at most.
#[derive(Default)]
pub(super) struct StepMemo {
    steps: Cache<Delta, { 1 << 18 }>,
    /// The state goals that are hit, by actors and world.
    verdicts: Cache<u64, { 1 << 17 }>,
    /// The goals that every entry has evaluated, and those asked for in this window.
    goals: u64,
    asked: u64,
    visits: u64,
    /// The narrow and the wide term by actor, then by the number of its state; 0 if unknown.
    summaries: Vec<Vec<[Key; 2]>>,
    terms: Terms,
    lookups: Vec<Option<Lookup>>,
    reused: u64,
}

/// What the visit of one state works on.
pub(super) struct Context<'w, 'a, S: System> {
    pub system: &'a S,
    pub memos: &'w mut MemoTables<S>,
    pub scratch: &'w mut S::Scratch,
    pub choices: &'w mut Vec<S::Choice>,
    pub before: &'w State<'a, S>,
    pub row: &'w [u32],
    /// The successor, and its row.
    pub after: &'w mut State<'a, S>,
    pub out: &'w mut Vec<u32>,
}

impl StepMemo {
    pub fn stats(&self) -> MemoStats {
        MemoStats { asked: self.reused, computed: 0 }
    }

    pub fn visit<S: System>(
        &mut self,
        at: &mut Context<'_, '_, S>,
        sink: &mut impl Sink<S::Action>,
    ) {
        let (system, before) = (at.system, at.before);
        each_bit(self.begin(at, sink.open(), sink.expands()), |goal| sink.hit(goal));
        for n in 0..at.choices.len() {
            let (choice, targets) = (at.choices[n], sink.open() & system.target_goals());
            let (sum, hits) = if let Some((delta, messages)) = self.find(self.lookups[n]) {
                each_bit(delta.guards.into(), |guard| sink.refused(guard));
                let (sum, hits) = self.apply(at, (delta, messages), targets);
                self.reused += 1;
                (Some(sum), hits)
            } else {
                self.execute(at, n, targets, &mut |guard| sink.refused(guard))
            };
            let (kind, action) = (system.kind(choice), || system.action(before, choice));
            match sum {
                None => sink.leaves(kind, action),
                Some(sum) if sum == before.sum && at.out == at.row => sink.stays(kind, action),
                Some(sum) => sink.step(kind, fingerprint_of(sum), at.out, action),
            }
            each_bit(hits & sink.open(), |goal| sink.hit_step(goal));
        }
    }

    /// Lists the choices with their keys, and returns the open state goals that are hit. All keys
    /// are computed first, so that their slots are fetched from memory together.
    fn begin<S: System>(&mut self, at: &mut Context<'_, '_, S>, open: u64, expands: bool) -> u64 {
        if open & !self.goals != 0 {
            (self.steps, self.verdicts) = Default::default();
            self.goals |= open;
        }
        (self.asked, self.visits) = (self.asked | open, self.visits + 1);
        if self.visits.is_multiple_of(GOAL_WINDOW) {
            self.goals = std::mem::take(&mut self.asked);
        }
        self.sum_up(at.system, at.before);
        prefetch(self.verdicts.slot(self.terms.nodes));
        at.choices.clear();
        self.lookups.clear();
        if expands {
            at.system.choices(at.before, &mut |choice| at.choices.push(choice));
        }
        for &choice in &*at.choices {
            let lookup = self.lookup(at, choice);
            if let Some((key, _)) = lookup {
                let slot = self.steps.slot(key);
                prefetch(&slot.key);
                prefetch(&slot.value.widened);
            }
            self.lookups.push(lookup);
        }
        let goals = self.goals & !at.system.step_goals();
        if let Some(hits) = self.verdicts.get(self.terms.nodes) {
            return open & hits;
        }
        let hits = at.system.judge(at.scratch, at.before, goals);
        self.verdicts.insert(self.terms.nodes, hits);
        open & hits
    }

    fn sum_up<S: System>(&mut self, system: &S, state: &State<'_, S>) {
        let terms = &mut self.terms;
        let world = term(state.world_fingerprint());
        (terms.narrow, terms.wide, terms.nodes, terms.sum) = (0, world, world, state.sum);
        terms.locals.resize(state.actors(), 0);
        self.summaries.resize_with(state.actors(), Vec::new);
        for (actor, (known, local)) in self.summaries.iter_mut().zip(&mut terms.locals).enumerate()
        {
            let number = state.local_number(actor) as usize;
            if known.len() <= number {
                known.resize(number + 1, [0; 2]);
            }
            if known[number][0] == 0 {
                let Summary { narrow, wide } = system.summary(state.local(actor));
                known[number] = [term_in(2 * actor + 1, narrow), term_in(2 * actor + 2, wide)];
            }
            *local = term(state.local_fingerprint(actor));
            terms.nodes = terms.nodes.wrapping_add(*local);
            terms.narrow = terms.narrow.wrapping_add(known[number][0]);
            terms.wide = terms.wide.wrapping_add(known[number][1]);
        }
        terms.messages.clear();
        let mut queues = QueueSum::default();
        terms.messages.extend(state.in_flight().iter().map(|message| {
            let key = message.key();
            (system.queue_group(key), term(queues.add(key, message.fingerprint())))
        }));
        terms.sum = terms.sum.wrapping_sub(queues.sum);
    }

    #[inline]
    fn lookup<S: System>(&self, at: &Context<'_, '_, S>, choice: S::Choice) -> Option<Lookup> {
        let (terms, in_flight) = (&self.terms, at.before.in_flight());
        let footprint = at.system.footprint(choice).filter(|_| in_flight.len() < 64)?;
        let mut key = term_in(0, footprint.choice).wrapping_add(terms.narrow);
        each_bit(footprint.actors, |actor| key = key.wrapping_add(terms.locals[actor]));
        let groups = terms.messages.iter().rev().map(|(group, _)| group & footprint.queues);
        let mut messages = groups.fold(0, |mask, group| mask << 1 | u64::from(group != 0));
        each_bit(messages, |n| key = key.wrapping_add(terms.messages[n].1));
        if let Some((queue, count)) = footprint.consumes {
            let first = in_flight.iter().position(|message| message.key() == queue)?;
            key = key.wrapping_add(terms.messages[first + count - 1].1);
            messages |= ((1 << count) - 1) << first;
        }
        if footprint.words {
            let word = |n| term(word_term(n, at.before.word(n), 0));
            key = (0..at.system.words()).map(word).fold(key, Key::wrapping_add);
        }
        Some((key, messages))
    }

    #[inline]
    fn find(&self, lookup: Option<Lookup>) -> Option<(&Delta, u64)> {
        let (key, messages) = lookup?;
        let mut delta = self.steps.get(key)?;
        if delta.widened {
            delta = self.steps.get(key.wrapping_add(self.terms.wide))?;
        }
        Some((delta, messages))
    }

    /// Writes the successor's row. Returns its sum, and the goals that the step hits.
    #[inline]
    fn apply<S: System>(
        &self,
        at: &mut Context<'_, '_, S>,
        (delta, messages): (&Delta, u64),
        targets: u64,
    ) -> (u64, u64) {
        let (before, mut hits) = (at.before, delta.hits);
        let in_flight = before.in_flight();
        let mut end = at.row.len() - in_flight.len();
        let sends = &delta.values[delta.sets.into()..delta.len.into()];
        at.out.clear();
        at.out.extend_from_slice(at.row);
        delta.sets().for_each(|(index, word)| at.out[index] = word);
        if delta.discards || targets != 0 && delta.sets > 0 {
            at.after.set_nodes(before, delta.sets());
            hits |= at.system.judge(at.scratch, at.after, targets);
        }
        if delta.removed == 0 && sends.is_empty() && !delta.discards {
            return (before.sum.wrapping_add(delta.sum), hits);
        }
        at.out.extend_from_slice(&delta.values);
        let (out, mut queues) = (&mut at.out[..], QueueSum::default());
        let (mut removed, mut bits) = (0, u64::from(delta.removed));
        each_bit(messages, |n| (removed, bits) = (removed | (bits & 1) << n, bits >> 1));
        let mut sends = sends.iter().map(|number| before.message_ref(*number));
        let (mut kept, mut sent) = (!removed, sends.next());
        // Merges the messages that are kept with those that are sent.
        loop {
            let message = match (in_flight.get(kept.trailing_zeros() as usize), sent) {
                (Some(&old), new) if new.is_none_or(|new| old.key() <= new.key()) => {
                    kept &= kept - 1;
                    old
                }
                (_, Some(new)) => {
                    sent = sends.next();
                    new
                }
                (_, None) => break,
            };
            if !(delta.discards && at.system.discards(at.after, message.message())) {
                queues.add(message.key(), message.fingerprint());
                out[end] = message.number();
                end += 1;
            }
        }
        at.out.truncate(end);
        (self.terms.sum.wrapping_add(delta.sum).wrapping_add(queues.sum), hits)
    }

    /// Like [`Self::apply`], but takes the n-th choice and memoizes it. There is no sum if the
    /// successor is out of bounds.
    #[inline(never)]
    fn execute<S: System>(
        &mut self,
        at: &mut Context<'_, '_, S>,
        n: usize,
        targets: u64,
        reject: &mut dyn FnMut(usize),
    ) -> (Option<u64>, u64) {
        let (system, choice) = (at.system, at.choices[n]);
        let mut step = Step::new(system, at.memos, at.before, at.after);
        step.discards = Some(false);
        if system.take(&mut step, choice) == StepOutcome::Stays {
            step.state.clone_from(at.before);
        }
        let goals = self.goals & system.step_goals() & !system.target_goals();
        let hits = if goals == 0 { 0 } else { system.judge_step(at.scratch, choice, &step, goals) };
        let mut guards = Some(0_u16);
        system.refusals(&step, &mut |guard| {
            reject(guard);
            guards = guards
                .filter(|mask| guard < 16 && mask >> guard & 1 == 0)
                .map(|mask| mask | 1 << guard);
        });
        let (admitted, discards) =
            (system.admits(at.scratch, step.state), step.discards == Some(true));
        if let (true, Some(guards), Some((mut key, messages))) = (admitted, guards, self.lookups[n])
            && let Some(delta) = self.difference(system, &step, choice, messages)
        {
            if step.widened {
                self.steps.insert(key, Delta { widened: true, ..delta });
                key = key.wrapping_add(self.terms.wide);
            }
            self.steps.insert(key, Delta { hits, guards, discards, ..delta });
        }
        for n in (0..if discards { at.after.in_flight().len() } else { 0 }).rev() {
            if system.discards(at.after, at.after.in_flight()[n].message()) {
                at.after.remove(n);
            }
        }
        at.after.write(at.out);
        (admitted.then_some(at.after.sum), hits | system.judge(at.scratch, at.after, targets))
    }

    /// What a step has changed; `None` if that exceeds its footprint or a [`Delta`].
    fn difference<S: System>(
        &self,
        system: &S,
        step: &Step<'_, '_, S>,
        choice: S::Choice,
        messages: u64,
    ) -> Option<Delta> {
        let (before, after, footprint) = (step.before, &*step.state, system.footprint(choice)?);
        let (mut delta, actors) = (Delta::default(), before.actors());
        for n in 0..actors {
            let numbers = (before.local_number(n), after.local_number(n));
            delta.set(n, numbers, footprint.actors >> n & 1 != 0)?;
        }
        delta.set(actors, (before.world_number(), after.world_number()), step.widened)?;
        for n in 0..system.words() {
            delta.set(actors + 1 + n, (before.word(n), after.word(n)), footprint.words)?;
        }
        // Of each queue the longest prefix that was there before stays, and the rest is sent.
        let mut new = after.in_flight().iter().peekable();
        for (n, old) in before.in_flight().iter().enumerate() {
            while let Some(message) = new.next_if(|message| message.key() < old.key()) {
                delta.push(message.number())?;
            }
            if new.next_if(|message| *message == old).is_none() {
                let position = (messages & ((1 << n) - 1)).count_ones();
                delta.removed |= 1_u16.checked_shl(position).filter(|_| messages >> n & 1 != 0)?;
            }
        }
        new.try_for_each(|message| delta.push(message.number()))?;
        let mut queues = QueueSum::default();
        for message in after.in_flight() {
            queues.add(message.key(), message.fingerprint());
        }
        delta.sum = after.sum.wrapping_sub(queues.sum).wrapping_sub(self.terms.sum);
        Some(delta)
    }
}

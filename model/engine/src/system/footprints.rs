//! Memoizes whole steps by their footprint: the part of a state that they read or write.
//!
//! The first step with a given footprint is executed, and its difference to the predecessor is kept
//! with the guards and goals that it hit. Every later one applies that difference to the row.

use std::hash::{BuildHasherDefault, Hasher};

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::state::{fingerprint_of, message_term, word_term};
use super::step::MemoTables;
use super::{State, Step, StepOutcome, System, each_bit};
use crate::fingerprint::mix;
use crate::space::{Edits, MemoStats, Sink};

/// The part of a state that one choice depends on.
///
/// The successor, whether it is within bounds, the guards and the step goals must be a function of
/// this part and of every actor's [`Summary::narrow`]. If the step calls [`Step::widen`], they may
/// also depend on the world and on every [`Summary::wide`]. A step that *writes* elsewhere is
/// detected and not memoized. One that *reads* elsewhere makes the search wrong, so compare it with
/// a search without footprints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footprint {
    /// Identifies the choice, and thereby the other fields.
    pub choice: u64,
    /// Bit mask of actors.
    pub actors: u64,
    /// Bit mask of the groups of [`System::queue_group`].
    pub queues: u64,
    /// Whether it includes the plain words.
    pub words: bool,
}

impl Footprint {
    const NOTHING: Self = Self { choice: 0, actors: 0, queues: 0, words: false };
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

#[derive(Default)]
struct KeyHasher(u64);

impl Hasher for KeyHasher {
    #[inline]
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, _: &[u8]) {
        unreachable!("a key is one u128");
    }

    #[inline]
    fn write_u128(&mut self, key: u128) {
        self.0 = key as u64;
    }
}

type Table<V> = HashMap<Key, V, BuildHasherDefault<KeyHasher>>;

/// A full table is emptied. Together they take about 12 MiB a thread.
const MAX_STEPS: usize = 7 << 14;
const MAX_VERDICTS: usize = 7 << 13;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Leads,
    Stays,
    Leaves,
    /// The step is kept under its wide key.
    Widened,
}

/// The difference that a step makes.
#[derive(Clone, Copy)]
struct Delta {
    kind: Kind,
    /// What it adds to the sum behind the fingerprint.
    sum: u64,
    /// The step goals that it hits.
    hits: u64,
    /// Where its edits are in [`StepMemo::edits`].
    edits: (u32, u32),
    /// How many of them, at the front, are [`Edit::Guard`].
    guards: u32,
}

#[derive(Clone, Copy)]
enum Edit {
    Guard(u32),
    /// An actor's state, the world or a word, by its index in the row.
    Set(u32, u32),
    /// Removes the n-th message of the footprint. These come last to first.
    Remove(u32),
    /// Appends a message to its queue. These come in the order of the queues.
    Send(u32),
}

/// The terms of an actor's state.
#[derive(Clone, Copy)]
struct LocalTerms {
    exact: Key,
    narrow: Key,
    wide: Key,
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
}

/// One thread's memoized steps and verdicts.
#[derive(Default)]
pub(super) struct StepMemo {
    steps: Table<Delta>,
    edits: Vec<Edit>,
    /// The state goals that are hit, by actors and world.
    verdicts: Table<u64>,
    /// The goals that both tables have evaluated.
    goals: u64,
    /// By actor, then by the number of its state.
    local_terms: Vec<Vec<Option<LocalTerms>>>,
    terms: Terms,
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
        each_bit(self.begin(at, sink.open()), |goal| sink.hit(goal));
        if !sink.expands() {
            return;
        }
        at.choices.clear();
        system.choices(before, &mut |choice| at.choices.push(choice));
        let mut after = before.clone();
        for n in 0..at.choices.len() {
            let choice = at.choices[n];
            let (delta, queues) = self.delta(at, &mut after, choice);
            let edits = &self.edits[delta.edits.0 as usize..delta.edits.1 as usize];
            let (guards, edits) = edits.split_at(delta.guards as usize);
            let (kind, action) = (system.kind(choice), || system.action(before, choice));
            match delta.kind {
                Kind::Leads => {
                    let fingerprint = fingerprint_of(before.sum.wrapping_add(delta.sum));
                    let edit = |to: &mut Edits<'_>| self.apply(at, (edits, queues), to);
                    sink.edited(kind, fingerprint, (at.row, edit), action);
                }
                Kind::Stays => sink.stays(kind, action),
                Kind::Leaves => sink.leaves(kind, action),
                Kind::Widened => unreachable!("it only leads to another key"),
            }
            for edit in guards {
                if let Edit::Guard(guard) = *edit {
                    sink.refused(guard as usize);
                }
            }
            let mut hits = delta.hits & sink.open();
            let open = sink.open() & system.target_goals();
            if open != 0 && matches!(edits.first(), Some(Edit::Set(..))) {
                hits |= check_target(at, &mut after, edits, open);
            }
            each_bit(hits, |goal| sink.hit_step(goal));
        }
    }

    /// Sums up the visited state, and returns the open state goals that it hits.
    fn begin<S: System>(&mut self, at: &mut Context<'_, '_, S>, open: u64) -> u64 {
        let more_goals = open & !self.goals != 0;
        self.goals |= open;
        // Leave room for one state's steps, so that the table does not grow.
        if more_goals || self.steps.len() + 512 > MAX_STEPS || self.edits.len() > 4 * MAX_STEPS {
            self.steps.clear();
            self.edits.clear();
        }
        if more_goals || self.verdicts.len() >= MAX_VERDICTS {
            self.verdicts.clear();
        }
        self.sum_up(at.system, at.before);
        let goals = self.goals & !at.system.step_goals();
        if open & goals == 0 {
            return 0;
        }
        let verdict = self.verdicts.entry(self.terms.nodes);
        open & *verdict.or_insert_with(|| at.system.judge(at.scratch, at.before, goals))
    }

    fn sum_up<S: System>(&mut self, system: &S, state: &State<'_, S>) {
        let terms = &mut self.terms;
        let world = term(state.world_fingerprint());
        (terms.narrow, terms.wide, terms.nodes) = (0, world, world);
        terms.locals.clear();
        self.local_terms.resize_with(state.actors(), Vec::new);
        for (actor, known) in self.local_terms.iter_mut().enumerate() {
            let number = state.local_number(actor) as usize;
            if known.len() <= number {
                known.resize(number + 1, None);
            }
            let local = known[number].get_or_insert_with(|| {
                let Summary { narrow, wide } = system.summary(state.local(actor));
                LocalTerms {
                    exact: term(state.local_fingerprint(actor)),
                    narrow: term_in(2 * actor + 1, narrow),
                    wide: term_in(2 * actor + 2, wide),
                }
            });
            terms.locals.push(local.exact);
            terms.nodes = terms.nodes.wrapping_add(local.exact);
            terms.narrow = terms.narrow.wrapping_add(local.narrow);
            terms.wide = terms.wide.wrapping_add(local.wide);
        }
        terms.messages.clear();
        let (mut queue, mut ahead) = (None, 0);
        terms.messages.extend(state.in_flight().iter().map(|message| {
            let key = message.key();
            ahead = if queue.replace(key) == Some(key) { ahead + 1 } else { 0 };
            (system.queue_group(key), term(message_term(message.fingerprint(), ahead)))
        }));
    }

    /// A choice's delta, and the queues that its removals count in.
    #[inline]
    fn delta<'a, S: System>(
        &mut self,
        at: &mut Context<'_, 'a, S>,
        after: &mut State<'a, S>,
        choice: S::Choice,
    ) -> (Delta, u64) {
        let Some(footprint) = at.system.footprint(choice) else {
            return self.execute(at, after, choice, None);
        };
        let mut key = term_in(0, footprint.choice).wrapping_add(self.terms.narrow);
        each_bit(footprint.actors, |actor| key = key.wrapping_add(self.terms.locals[actor]));
        for &(group, message) in &self.terms.messages {
            // No branch: it could not be predicted.
            let mask = Key::from(group & footprint.queues != 0).wrapping_neg();
            key = key.wrapping_add(message & mask);
        }
        if footprint.words {
            let word = |n| term(word_term(n, at.before.word(n), 0));
            key = (0..at.system.words()).map(word).fold(key, Key::wrapping_add);
        }
        let mut known = self.steps.get(&key);
        if known.is_some_and(|delta| delta.kind == Kind::Widened) {
            known = self.steps.get(&key.wrapping_add(self.terms.wide));
        }
        match known {
            Some(delta) => {
                self.reused += 1;
                (*delta, footprint.queues)
            }
            None => self.execute(at, after, choice, Some((key, footprint))),
        }
    }

    /// Takes the step, and memoizes it if it writes only within its footprint.
    #[inline(never)]
    fn execute<'a, S: System>(
        &mut self,
        at: &mut Context<'_, 'a, S>,
        after: &mut State<'a, S>,
        choice: S::Choice,
        keyed: Option<(Key, Footprint)>,
    ) -> (Delta, u64) {
        let (system, before) = (at.system, at.before);
        let mut step = Step::new(system, at.memos, before, after);
        let kind = match system.take(&mut step, choice) {
            StepOutcome::Leads if system.admits(at.scratch, step.state) => Kind::Leads,
            StepOutcome::Leads => Kind::Leaves,
            StepOutcome::Stays => Kind::Stays,
        };
        let goals = self.goals & system.step_goals() & !system.target_goals();
        let hits = if goals == 0 { 0 } else { system.judge_step(at.scratch, choice, &step, goals) };
        let first = self.edits.len();
        system.refusals(&step, &mut |guard| self.edits.push(Edit::Guard(guard as u32)));
        let guards = (self.edits.len() - first) as u32;
        let written = self.push_edits(system, before, step.state);
        let (sum, edits) =
            (step.state.sum.wrapping_sub(before.sum), (first as u32, self.edits.len() as u32));
        let delta = Delta { kind, sum, hits, edits, guards };
        let is_within = |(_, footprint): &(Key, Footprint)| {
            written.actors & !footprint.actors == 0
                && written.queues & !footprint.queues == 0
                && (footprint.words || !written.words)
                && (step.widened || step.state.world_number() == before.world_number())
        };
        let Some((mut key, footprint)) = keyed.filter(is_within) else { return (delta, u64::MAX) };
        for edit in &mut self.edits[first..] {
            if let Edit::Remove(n) = edit {
                let ahead = self.terms.messages[..*n as usize].iter();
                *n = ahead.filter(|(group, _)| group & footprint.queues != 0).count() as u32;
            }
        }
        if step.widened {
            self.steps.insert(key, Delta { kind: Kind::Widened, ..delta });
            key = key.wrapping_add(self.terms.wide);
        }
        self.steps.insert(key, delta);
        (delta, footprint.queues)
    }

    /// Appends the edits that turn one state into the other, and returns what they write.
    fn push_edits<S: System>(
        &mut self,
        system: &S,
        before: &State<'_, S>,
        after: &State<'_, S>,
    ) -> Footprint {
        let (mut written, actors) = (Footprint::NOTHING, before.actors());
        let mut set = |index: usize, old: u32, new: u32| {
            if old != new {
                self.edits.push(Edit::Set(index as u32, new));
            }
            old != new
        };
        for n in 0..actors {
            written.actors |= u64::from(set(n, before.local_number(n), after.local_number(n))) << n;
        }
        set(actors, before.world_number(), after.world_number());
        for n in 0..system.words() {
            written.words |= set(actors + 1 + n, before.word(n), after.word(n));
        }
        // Of each queue the longest prefix that was there before stays, and the rest is sent.
        let (mut new, mut sent) = (after.in_flight().iter().peekable(), SmallVec::<[_; 8]>::new());
        let first = self.edits.len();
        for (n, old) in before.in_flight().iter().enumerate() {
            while let Some(message) = new.next_if(|message| message.key() < old.key()) {
                sent.push(message);
            }
            if new.next_if(|message| *message == old).is_none() {
                self.edits.push(Edit::Remove(n as u32));
                written.queues |= system.queue_group(old.key());
            }
        }
        self.edits[first..].reverse();
        for message in sent.into_iter().chain(new) {
            self.edits.push(Edit::Send(message.number()));
            written.queues |= system.queue_group(message.key());
        }
        written
    }

    /// Translates a delta's edits to positions in the visited row.
    #[inline]
    fn apply<S: System>(
        &self,
        at: &Context<'_, '_, S>,
        (edits, queues): (&[Edit], u64),
        to: &mut Edits<'_>,
    ) {
        let in_flight = at.before.in_flight();
        let first = at.row.len() - in_flight.len();
        let (mut removed, mut sent) = (SmallVec::<[usize; 8]>::new(), 0);
        for edit in edits {
            match *edit {
                Edit::Guard(_) => {}
                Edit::Set(index, word) => to.set(index as usize, word),
                Edit::Remove(n) => {
                    let messages = self.terms.messages.iter().enumerate();
                    let mut within = messages.filter(|(_, (group, _))| group & queues != 0);
                    let (index, _) = within.nth(n as usize).expect("the key includes the message");
                    to.remove(first + index);
                    removed.push(index);
                }
                Edit::Send(number) => {
                    let key = at.before.message_ref(number).key();
                    let end = in_flight.iter().filter(|other| other.key() <= key).count();
                    let gone = removed.iter().filter(|index| **index < end).count();
                    to.insert(first + end - gone + sent, number);
                    sent += 1;
                }
            }
        }
    }
}

/// Evaluates goals on the actors and the world of a successor.
fn check_target<'a, S: System>(
    at: &mut Context<'_, 'a, S>,
    after: &mut State<'a, S>,
    edits: &[Edit],
    open: u64,
) -> u64 {
    after.copy_nodes_from(at.before);
    let actors = after.actors();
    for edit in edits {
        match *edit {
            Edit::Set(n, local) if (n as usize) < actors => after.set_local(n as usize, local),
            Edit::Set(n, world) if n as usize == actors => after.set_world(world),
            _ => break,
        }
    }
    open & at.system.judge(at.scratch, after, open)
}

//! What a thread knows about each interned component, so that it can hash and rename a row without
//! decoding it.

use std::num::Wrapping;
use std::ops::Range;

use super::Visit;
use crate::fingerprint::mix;
use crate::system::cache::Key;
use crate::system::state::QueueSum;
use crate::system::{Component, Summary, System};

/// A thread's cached facts about a component. A fingerprint of 0 marks an empty entry.
#[derive(Clone, Copy, Default)]
#[repr(align(32))]
pub struct Known<T> {
    pub fingerprint: u64,
    pub flags: u64,
    /// The component's contributions to cache keys, which depend on its type.
    pub keys: T,
}

/// Returns the entry for a component's number, calling `learn` if it is missing.
#[inline]
fn known<T: Copy + Default>(
    table: &mut Vec<Known<T>>,
    number: u32,
    learn: impl FnOnce() -> Known<T>,
) -> &Known<T> {
    #[cold]
    fn add<T: Copy + Default>(table: &mut Vec<T>, index: usize, learn: impl FnOnce() -> T) {
        table.resize(table.len().max(index + 1), T::default());
        table[index] = learn();
    }

    let index = number as usize;
    if table.get(index).is_none_or(|known| known.fingerprint == 0) {
        add(table, index, learn);
    }
    &table[index]
}

/// Hashes of the parts of an actor's state that the caches depend on: the fields of its
/// [`Summary`], and its [`System::goal_summary`].
#[derive(Clone, Copy, Default)]
pub struct LocalKeys {
    pub enabling: u64,
    pub narrow: u64,
    pub wide: u64,
    pub exposed: u64,
    pub goal_summary: u64,
}

/// The key of a message's queue, and a hash of that key.
#[derive(Clone, Copy, Default)]
pub struct QueueKey {
    pub key: u64,
    pub hash: u64,
}

/// The components that a thread has seen, indexed by their numbers.
pub struct Components {
    /// One table per actor. The cached hashes include the actor's index, so that equal states of
    /// different actors give different cache keys.
    locals: Vec<Vec<Known<LocalKeys>>>,
    worlds: Vec<Known<()>>,
    messages: Vec<Known<QueueKey>>,
    /// For each renaming, one table per actor and then one for the messages. An entry is the number
    /// of the renamed component, or [`UNKNOWN`].
    renamed: Vec<Vec<u32>>,
}

const UNKNOWN: u32 = u32::MAX;

impl Components {
    pub fn new(actors: usize) -> Self {
        Self {
            locals: vec![Vec::new(); actors],
            worlds: Vec::new(),
            messages: Vec::new(),
            renamed: Vec::new(),
        }
    }

    #[inline]
    pub fn local<S: System>(
        &mut self,
        visit: &Visit<'_, S>,
        actor: usize,
        number: u32,
    ) -> &Known<LocalKeys> {
        known(&mut self.locals[actor], number, || {
            // A summary has the parts of the state that different cached answers depend on: the
            // enabled choices (`enabling`), other actors' steps (`narrow`), and the next world
            // (`wide` and `exposed`). An entry's `mark` is its fingerprint.
            let entry = visit.store.locals[actor].get(number);
            let Summary { enabling, narrow, wide, exposed } = visit.system.summary(&entry.value);
            let goal_summary = visit.system.goal_summary(&entry.value);
            let hash_with_actor = |part: u64| mix(part ^ mix(actor as u64 + 1));
            Known {
                fingerprint: entry.mark,
                flags: visit.system.flags(Component::Local(actor, &*entry.value)),
                keys: LocalKeys {
                    enabling: hash_with_actor(enabling),
                    narrow: hash_with_actor(narrow),
                    wide: hash_with_actor(wide),
                    exposed: hash_with_actor(exposed),
                    goal_summary: hash_with_actor(goal_summary),
                },
            }
        })
    }

    #[inline]
    pub fn world<S: System>(&mut self, visit: &Visit<'_, S>, number: u32) -> &Known<()> {
        known(&mut self.worlds, number, || {
            let entry = visit.store.worlds.get(number);
            let flags = visit.system.flags(Component::World(&entry.value));
            Known { fingerprint: entry.mark, flags, keys: () }
        })
    }

    #[inline]
    pub fn message<S: System>(&mut self, visit: &Visit<'_, S>, number: u32) -> &Known<QueueKey> {
        known(&mut self.messages, number, || {
            let message = visit.store.message_ref(number);
            Known {
                fingerprint: message.fingerprint(),
                flags: visit.system.flags(Component::Message(message.message())),
                keys: QueueKey { key: message.key(), hash: mix(!message.key()) },
            }
        })
    }

    /// Returns the sum and the flags of a row's components other than its words.
    #[inline]
    pub fn sum_and_flags<S: System>(&mut self, visit: &Visit<'_, S>, row: &[u32]) -> (Key, u64) {
        let actors = visit.system.actors();
        let world = self.world(visit, row[actors]);
        let mut sum = Wrapping(world.fingerprint);
        let mut flags = world.flags;
        for (actor, number) in row[..actors].iter().enumerate() {
            let local = self.local(visit, actor, *number);
            sum += local.fingerprint;
            flags |= local.flags;
        }

        // A message's hash also covers its position in its queue, which `QueueSum` keeps track of.
        let mut queues = QueueSum::default();
        for number in &row[visit.first_message()..] {
            let message = self.message(visit, *number);
            queues.add(message.keys.key, message.fingerprint);
            flags |= message.flags;
        }
        (sum + Wrapping(queues.sum), flags)
    }

    /// Renames each actor's state and each message of a row. Returns `None`, with only a part
    /// renamed, unless [`Self::learn_renaming`] has seen them all.
    #[inline]
    pub fn rename<S: System>(
        &self,
        visit: &Visit<'_, S>,
        renaming: u8,
        row: &mut [u32],
    ) -> Option<()> {
        let (of_messages, of_actors) = self.renamed.get(self.tables_of(renaming))?.split_last()?;
        let look_up = |table: &[u32], number: u32| {
            table.get(number as usize).copied().filter(|renamed| *renamed != UNKNOWN)
        };
        for (number, table) in row.iter_mut().zip(of_actors) {
            *number = look_up(table, *number)?;
        }
        for number in &mut row[visit.first_message()..] {
            *number = look_up(of_messages, *number)?;
        }
        Some(())
    }

    /// Remembers what a renaming has made of each component of a row.
    pub fn learn_renaming<S: System>(
        &mut self,
        visit: &Visit<'_, S>,
        renaming: u8,
        [old, new]: [&[u32]; 2],
    ) {
        let actors = self.locals.len();
        let tables = self.tables_of(renaming);
        self.renamed.resize(self.renamed.len().max(tables.end), Vec::new());
        for index in (0..actors).chain(visit.first_message()..old.len()) {
            // All messages share the table that follows those of the actors.
            let table = &mut self.renamed[tables.start + index.min(actors)];
            let number = old[index] as usize;
            table.resize(table.len().max(number + 1), UNKNOWN);
            table[number] = new[index];
        }
    }

    /// The range of a renaming's tables in `renamed`.
    #[inline]
    fn tables_of(&self, renaming: u8) -> Range<usize> {
        let each = self.locals.len() + 1;
        usize::from(renaming) * each..(usize::from(renaming) + 1) * each
    }
}

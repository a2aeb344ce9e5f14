//! A *program* is the list of the calls that a step has yet to make, in the order of their levels.
//! Equal programs have the same number.
//!
//! Programs are stored as linked lists that share their tails, and a program's number is the index
//! of its first link.

use rustc_hash::FxHashMap;

use super::{Call, Level};

pub type Program = u32;

/// The empty program.
pub const DONE: Program = 0;

/// A program, as its first call and the program of the other calls.
#[derive(Clone, Copy)]
struct Link {
    operation: u32,
    rest: Program,
    level: u8,
    /// The level of the last call.
    last_level: u8,
    /// The calls before the last level, and those at it. The second is [`DONE`] until it is known.
    halves: (Program, Program),
}

pub struct Programs {
    links: Vec<Link>,
    /// Each program, by its first operation and the program of its other calls.
    numbers: FxHashMap<(u32, Program), Program>,
    /// The results of [`Self::interleave`].
    merged: FxHashMap<(Program, Program), Program>,
}

impl Programs {
    pub fn new() -> Self {
        let done = Link {
            operation: 0,
            rest: DONE,
            level: u8::MAX,
            last_level: u8::MAX,
            halves: (DONE, DONE),
        };
        Self { links: vec![done], numbers: FxHashMap::default(), merged: FxHashMap::default() }
    }

    /// The program of these calls. Those of one level keep their order.
    pub fn of(&mut self, mut calls: Vec<Call>) -> Program {
        calls.sort_by_key(|call| call.level);
        calls.into_iter().rfold(DONE, |rest, call| self.prepend(call, rest))
    }

    /// The program that makes this call, and then those of `rest`.
    fn prepend(&mut self, Call { level, operation }: Call, rest: Program) -> Program {
        *self.numbers.entry((operation, rest)).or_insert_with(|| {
            let level = level as u8;
            let last_level =
                if rest == DONE { level } else { self.links[rest as usize].last_level };
            self.links.push(Link { operation, rest, level, last_level, halves: (DONE, DONE) });
            (self.links.len() - 1) as Program
        })
    }

    /// A program's first call, and the others.
    pub fn first(&self, program: Program) -> (Call, Program) {
        let Link { operation, rest, level, .. } = self.links[program as usize];
        (Call { level: level.into(), operation }, rest)
    }

    /// A program without its first calls, if those are at this level.
    pub fn below(&self, mut program: Program, level: Level) -> Program {
        while Level::from(self.links[program as usize].level) == level {
            program = self.links[program as usize].rest;
        }
        program
    }

    /// Splits a program that has no call below `level` into the calls above it, and those at it.
    #[inline]
    pub fn split(&mut self, program: Program, level: Level) -> (Program, Program) {
        let link = self.links[program as usize];
        if Level::from(link.last_level) != level {
            return (program, DONE);
        }
        let (_, at_level) = link.halves;
        if at_level == DONE { self.compute_split(program, level) } else { link.halves }
    }

    /// Splits a program whose last call is at `level`, and remembers the halves.
    #[cold]
    fn compute_split(&mut self, program: Program, level: Level) -> (Program, Program) {
        let (first, rest) = self.first(program);
        let halves = if first.level == level {
            (DONE, program)
        } else {
            let (above, here) = self.split(rest, level);
            (self.prepend(first, above), here)
        };
        self.links[program as usize].halves = halves;
        halves
    }

    /// The calls of both programs. Within a level, those of `older` come first.
    #[inline]
    pub fn merge(&mut self, older: Program, newer: Program) -> Program {
        // `DONE` is 0, so the bitwise OR gives the other program without a further branch.
        if older == DONE || newer == DONE { older | newer } else { self.interleave(older, newer) }
    }

    /// Merges two programs that are not empty, as a merge sort does, and remembers the result.
    fn interleave(&mut self, older: Program, newer: Program) -> Program {
        if let Some(known) = self.merged.get(&(older, newer)) {
            return *known;
        }

        let (old, after_old) = self.first(older);
        let (new, after_new) = self.first(newer);
        let (first, rest) = if old.level <= new.level {
            (old, self.merge(after_old, newer))
        } else {
            (new, self.merge(older, after_new))
        };
        let merged = self.prepend(first, rest);
        self.merged.insert((older, newer), merged);
        merged
    }

    pub fn bytes(&self) -> usize {
        let entries = self.numbers.capacity() + self.merged.capacity();
        size_of_val(&*self.links) + entries * size_of::<[u32; 4]>()
    }
}

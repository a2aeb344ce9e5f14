//! Runs the specification on finite states, by evaluating the same formulas that a solver is given.
//!
//! A *table* holds the values of a function or relation for all arguments. Tables are interned and
//! identified by number, so a formula's result can be cached by the numbers of the tables that it
//! reads.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use crate::spec::{Guard, Kind, Place, Spec, Step, Update};
use crate::term::{FREE, Op, Sort, SymbolId, Term};

/// A state of the specification. It begins with one entry per symbol: the symbol's value, or the
/// number of its table. One entry per sort follows: the upper bound of quantifiers over that sort.
///
/// A message is represented by the table number of its fields, and a set of messages by a sorted
/// list of those numbers.
pub type World = Vec<i32>;

const SORTS: usize = Sort::Fetch as usize;

/// How many elements of each sort a machine can tell apart, and how much it remembers.
#[derive(Clone, Copy, Debug)]
pub struct Room {
    pub nodes: i32,
    pub logs: i32,
    pub epochs: i32,
    pub versions: i32,
    /// Each formula remembers two to this power of its results.
    pub cache_bits: u32,
}

pub struct Machine<'a> {
    pub tables: Tables<'a>,
    /// The specification's steps, followed by the step that creates the initial state.
    steps: Vec<CachedStep<'a>>,
    claims: Vec<(&'static str, Term, Cache)>,
    changes: Vec<(SymbolId, i32)>,
}

struct CachedStep<'a> {
    guards: Vec<(&'a Guard, Cache)>,
    updates: Vec<(Vec<&'a Update>, Cache)>,
}

pub struct Tables<'a> {
    spec: &'a Spec,
    all: Vec<Vec<i32>>,
    numbers: BTreeMap<Vec<i32>, i32>,
    /// For each sort, how many of its elements can be arguments in a function's table of values.
    room: [i32; SORTS],
    /// Where each field begins in its message.
    offsets: Vec<i32>,
    networks: Vec<SymbolId>,
}

type Variables = [i32; 12];

fn least(sort: Sort) -> i32 {
    match sort {
        Sort::Node => 1,
        Sort::Epoch => -1,
        _ => 0,
    }
}

impl<'a> Machine<'a> {
    pub fn new(spec: &'a Spec, room: Room) -> Self {
        let Room { nodes, logs, epochs, versions, cache_bits } = room;
        let cached = |step: &'a Step| {
            let symbols: BTreeSet<_> = step.updates.iter().map(|it| it.symbol).collect();
            let of = |symbol| {
                let all: Vec<_> = step.updates.iter().filter(|it| it.symbol == symbol).collect();
                let terms = all.iter().flat_map(|update| update.terms());
                let cache = Cache::new(spec, cache_bits, Some(symbol), terms);
                (all, cache)
            };
            let with_cache =
                |guard: &'a Guard| (guard, Cache::new(spec, cache_bits, None, [&guard.term]));
            let guards = step.guards.iter().map(with_cache);
            CachedStep { guards: guards.collect(), updates: symbols.into_iter().map(of).collect() }
        };
        let claims = spec.clauses.iter().chain(&spec.theorems).map(|it| (it.name, &it.term));
        let claims = spec.axioms.iter().map(|it| ("an axiom", it)).chain(claims).map(|it| {
            let term = it.1.clone().for_all(&FREE);
            let cache = Cache::new(spec, cache_bits, None, [&term]);
            (it.0, term, cache)
        });
        Self {
            tables: Tables::new(spec, [0, 0, nodes, logs, epochs, versions]),
            steps: spec.steps.iter().chain([&spec.start]).map(cached).collect(),
            claims: claims.collect(),
            changes: Vec::new(),
        }
    }

    /// Returns a state in which every symbol is 0 for all arguments.
    pub fn blank(&self) -> World {
        vec![0; self.tables.spec.symbols.len() + SORTS]
    }

    pub fn start(&mut self, world: &mut World) {
        self.take(self.steps.len() - 1, world).expect("the start has no guard");
    }

    /// Takes a step with the parameters stored in `world`, or returns the first guard that is
    /// false.
    pub fn take(&mut self, step: usize, world: &mut World) -> Result<(), &'a Guard> {
        let Self { tables, steps, changes, .. } = self;
        for (guard, cache) in &mut steps[step].guards {
            if cache.get(world, || tables.closed(&guard.term, world)) == 0 {
                return Err(*guard);
            }
        }
        for (updates, cache) in &mut steps[step].updates {
            changes.push((updates[0].symbol, cache.get(world, || tables.updated(updates, world))));
        }
        changes.drain(..).for_each(|(symbol, value)| world[symbol] = value);
        Ok(())
    }

    /// Returns the name of the first axiom, clause or theorem that is false in `world`. All of them
    /// must have held in `before`.
    pub fn false_claim(&mut self, before: Option<&World>, world: &World) -> Option<&'static str> {
        self.claims.iter_mut().find_map(|(name, term, cache)| {
            let is_same = |before: &World| cache.reads.iter().all(|it| before[*it] == world[*it]);
            let holds = before.is_some_and(is_same)
                || cache.get(world, || self.tables.closed(term, world)) == 1;
            (!holds).then_some(*name)
        })
    }
}

impl<'a> Tables<'a> {
    fn new(spec: &'a Spec, room: [i32; SORTS]) -> Self {
        let offset = |id: SymbolId| {
            let message = spec.symbols[id].domain.first();
            let fields = spec.symbols[..id].iter().filter(|it| it.kind == Kind::Field);
            let own = fields.filter(|it| it.domain.first() == message);
            own.map(|it| it.domain.get(1).map_or(1, |sort| room[*sort as usize])).sum()
        };
        let offsets = (0..spec.symbols.len()).map(offset).collect();
        let networks = Sort::QUANTIFIED.iter().filter_map(|it| spec.network(it.0)).collect();
        let (all, numbers) = (vec![Vec::new()], [(Vec::new(), 0)].into());
        Self { spec, all, numbers, room, offsets, networks }
    }

    pub fn number(&mut self, table: &[i32]) -> i32 {
        self.numbers.get(table).copied().unwrap_or_else(|| {
            self.numbers.insert(table.to_vec(), self.all.len() as i32);
            self.all.push(table.to_vec());
            self.all.len() as i32 - 1
        })
    }

    pub fn table(&self, number: i32) -> &[i32] {
        &self.all[number as usize]
    }

    /// Returns all elements of a sort that can be arguments in a function's table of values.
    pub fn elements(&self, sort: Sort) -> RangeInclusive<i32> {
        least(sort)..=least(sort) + self.room[sort as usize] - 1
    }

    /// Makes quantifiers over `sort` range up to `greatest`. Returns whether the functions' tables
    /// of values are large enough for that element.
    pub fn reach(&self, world: &mut World, sort: Sort, greatest: i32) -> bool {
        world[self.spec.symbols.len() + sort as usize] = greatest;
        self.elements(sort).contains(&greatest)
    }

    pub fn get(&self, world: &World, id: SymbolId, args: &[i32]) -> i32 {
        let symbol = &self.spec.symbols[id];
        let (table, at) = match symbol.domain.first() {
            None => return world[id],
            Some(_) if symbol.kind == Kind::Field => {
                (args[0], self.offsets[id] + self.index(&symbol.domain[1..], &args[1..]))
            }
            Some(sort) if sort.is_message() => {
                return self.table(world[id]).contains(&args[0]).into();
            }
            Some(_) => (world[id], self.index(&symbol.domain, args)),
        };
        self.table(table).get(at as usize).copied().unwrap_or(0)
    }

    fn index(&self, domain: &[Sort], args: &[i32]) -> i32 {
        let next =
            |at, (sort, arg): (&Sort, _)| at * self.room[*sort as usize] + arg - least(*sort);
        domain.iter().zip(args).fold(0, next)
    }

    fn in_flight(&self, world: &World, sort: Sort) -> &[i32] {
        self.table(world[self.networks[sort as usize - SORTS]])
    }

    pub fn closed(&self, term: &Term, world: &World) -> i32 {
        self.value(term, world, &mut Variables::default())
    }

    fn value(&self, term: &Term, world: &World, variables: &mut Variables) -> i32 {
        let mut arg = |at: usize| match &term.args[at] {
            Term { op: Op::Variable(it), .. } => variables[it.level],
            other => self.value(other, world, variables),
        };
        match term.op {
            Op::Literal(value) => value as i32,
            Op::Variable(it) => variables[it.level],
            Op::Apply(id) => {
                let mut args = [0; 3];
                (0..term.args.len()).for_each(|at| args[at] = arg(at));
                self.get(world, id, &args)
            }
            Op::Number => arg(0),
            Op::Not => 1 - arg(0),
            Op::And => (0..term.args.len()).all(|at| arg(at) == 1).into(),
            Op::If if arg(0) == 1 => arg(1),
            Op::If => arg(2),
            Op::Equal => (arg(0) == arg(1)).into(),
            Op::AtMost => (arg(0) <= arg(1)).into(),
            Op::Add => arg(0) + arg(1),
            Op::Subtract => arg(0) - arg(1),
            Op::All(it) => {
                let mut inner = *variables;
                let holds = |element| {
                    inner[it.level] = element;
                    self.value(&term.args[0], world, &mut inner) == 1
                };
                if it.sort.is_message() {
                    return self.in_flight(world, it.sort).iter().copied().all(holds).into();
                }
                let greatest = world[self.spec.symbols.len() + it.sort as usize];
                (least(it.sort)..=greatest).all(holds).into()
            }
        }
    }

    /// Computes the next value of a symbol. All of `updates` must assign that symbol.
    fn updated(&mut self, updates: &[&Update], world: &World) -> i32 {
        let id = updates[0].symbol;
        let domain = &self.spec.symbols[id].domain;
        let Some(first) = domain.first() else {
            return self.closed(&updates[updates.len() - 1].value, world);
        };
        let mut table = self.table(world[id]).to_vec();
        let mut write = |args: &[i32], value| {
            if first.is_message() {
                table.retain(|it| *it != args[0]);
                table.extend((value == 1).then_some(args[0]));
                table.sort_unstable();
            } else {
                let at = self.index(domain, args) as usize;
                table.resize(table.len().max(at + 1), 0);
                table[at] = value;
            }
        };
        for update in updates {
            self.spread(update, world, &mut Vec::new(), &mut Variables::default(), &mut write);
        }
        self.number(&table)
    }

    /// Calls `write` with the arguments and the new value of each table entry that `update`
    /// assigns. `args` holds the leading arguments that the recursion has chosen so far.
    fn spread(
        &self,
        update: &Update,
        world: &World,
        args: &mut Vec<i32>,
        variables: &mut Variables,
        write: &mut dyn FnMut(&[i32], i32),
    ) {
        let Some(place) = update.at.get(args.len()) else {
            return write(args, self.value(&update.value, world, variables));
        };
        let elements = match place {
            Place::Only(term) => vec![self.closed(term, world)],
            Place::Each(it) if it.sort.is_message() => self.in_flight(world, it.sort).to_vec(),
            Place::Each(it) => self.elements(it.sort).collect(),
        };
        for element in elements {
            if let Place::Each(it) = place {
                variables[it.level] = element;
            }
            args.push(element);
            self.spread(update, world, args, variables, write);
            args.pop();
        }
    }
}

/// A cache of recent results. Each row holds an in-use flag, the result, and the inputs.
struct Cache {
    reads: Vec<usize>,
    rows: Vec<i32>,
    bits: u32,
}

impl Cache {
    fn new<'t>(
        spec: &Spec,
        bits: u32,
        own: Option<SymbolId>,
        terms: impl IntoIterator<Item = &'t Term>,
    ) -> Self {
        let mut symbols = BTreeSet::from_iter(own);
        for term in terms {
            term.add_symbols(&mut symbols);
            for sort in [Sort::Log, Sort::Epoch, Sort::Version] {
                if term.contains(&|op| matches!(op, Op::All(it) if it.sort == sort)) {
                    symbols.insert(spec.symbols.len() + sort as usize);
                }
            }
        }
        symbols.retain(|it| spec.symbols.get(*it).is_none_or(|it| it.kind != Kind::Field));
        let rows = vec![0; (symbols.len() + 2) << bits];
        Self { reads: symbols.into_iter().collect(), rows, bits }
    }

    fn get(&mut self, world: &World, compute: impl FnOnce() -> i32) -> i32 {
        let key = self.reads.iter().map(|it| world[*it]);
        let mix =
            |hash: u64, it| (hash ^ hash >> 29 ^ it as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let at = key.clone().fold(1, mix) >> (64 - self.bits);
        let width = self.reads.len() + 2;
        let row = &mut self.rows[at as usize * width..][..width];
        if row[0] == 0 || !key.clone().eq(row[2..].iter().copied()) {
            let values = [1, compute()].into_iter().chain(key);
            row.iter_mut().zip(values).for_each(|(cell, value)| *cell = value);
        }
        row[1]
    }
}

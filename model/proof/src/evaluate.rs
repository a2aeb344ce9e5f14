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

/// The number of sorts that are not sorts of messages.
const SORTS: usize = Sort::Fetch as usize;

/// How many elements of each sort a machine can tell apart, and how much it remembers.
#[derive(Clone, Copy, Debug)]
pub struct Capacity {
    pub nodes: i32,
    pub logs: i32,
    pub epochs: i32,
    pub versions: i32,
    /// Each formula remembers two to this power of its results.
    pub cache_bits: u32,
}

/// Takes the steps of a specification, and evaluates its invariant.
pub struct Machine<'a> {
    pub tables: Tables<'a>,
    /// The specification's steps, followed by the step that creates the initial state.
    steps: Vec<CachedStep<'a>>,
    claims: Vec<CachedClaim>,
    /// A buffer for the new values of a step's symbols.
    changes: Vec<(SymbolId, i32)>,
}

struct CachedStep<'a> {
    guards: Vec<(&'a Guard, Cache)>,
    /// The step's updates, grouped by the symbol that they assign.
    updates: Vec<(Vec<&'a Update>, Cache)>,
}

/// An axiom, clause or theorem, quantified over `E` and `X`.
struct CachedClaim {
    name: &'static str,
    term: Term,
    cache: Cache,
}

pub struct Tables<'a> {
    spec: &'a Spec,
    /// Every table, indexed by its number. Table 0 is empty.
    by_number: Vec<Vec<i32>>,
    numbers: BTreeMap<Vec<i32>, i32>,
    /// For each sort, how many of its elements can be arguments in a function's table of values.
    capacity: [i32; SORTS],
    /// Where each field begins in its message.
    offsets: Vec<i32>,
    /// For each sort of message, the symbol that holds those in flight.
    networks: Vec<SymbolId>,
}

/// The values of the bound variables, indexed by level.
type Variables = [i32; 12];

/// Returns the smallest element of a sort. Brokers count from 1, and -1 means "no epoch".
fn least(sort: Sort) -> i32 {
    match sort {
        Sort::Node => 1,
        Sort::Epoch => -1,
        _ => 0,
    }
}

/// Returns the index at which a [`World`] holds the upper bound of quantifiers over `sort`.
fn bound_index(spec: &Spec, sort: Sort) -> usize {
    spec.symbols.len() + sort as usize
}

impl<'a> CachedStep<'a> {
    fn new(spec: &Spec, step: &'a Step, cache_bits: u32) -> Self {
        let mut guards = Vec::new();
        for guard in &step.guards {
            guards.push((guard, Cache::new(spec, cache_bits, None, [&guard.term])));
        }

        let symbols: BTreeSet<_> = step.updates.iter().map(|update| update.symbol).collect();
        let mut updates = Vec::new();
        for symbol in symbols {
            let group: Vec<_> =
                step.updates.iter().filter(|update| update.symbol == symbol).collect();
            let terms = group.iter().flat_map(|update| update.terms());
            let cache = Cache::new(spec, cache_bits, Some(symbol), terms);
            updates.push((group, cache));
        }
        Self { guards, updates }
    }
}

impl CachedClaim {
    fn new(spec: &Spec, name: &'static str, term: &Term, cache_bits: u32) -> Self {
        let term = term.clone().for_all(&FREE);
        let cache = Cache::new(spec, cache_bits, None, [&term]);
        Self { name, term, cache }
    }
}

impl<'a> Machine<'a> {
    pub fn new(spec: &'a Spec, capacity: Capacity) -> Self {
        let Capacity { nodes, logs, epochs, versions, cache_bits } = capacity;

        let mut claims = Vec::new();
        for axiom in &spec.axioms {
            claims.push(CachedClaim::new(spec, "an axiom", axiom, cache_bits));
        }
        for claim in spec.clauses.iter().chain(&spec.theorems) {
            claims.push(CachedClaim::new(spec, claim.name, &claim.term, cache_bits));
        }

        let steps = spec.steps.iter().chain([&spec.start]);
        Self {
            // The first two sorts are `Bool` and `Int`, which index no table.
            tables: Tables::new(spec, [0, 0, nodes, logs, epochs, versions]),
            steps: steps.map(|step| CachedStep::new(spec, step, cache_bits)).collect(),
            claims,
            changes: Vec::new(),
        }
    }

    /// Returns a state in which every symbol is 0 for all arguments.
    pub fn blank(&self) -> World {
        vec![0; self.tables.spec.symbols.len() + SORTS]
    }

    /// Gives every state symbol its initial value.
    pub fn start(&mut self, world: &mut World) {
        self.take(self.steps.len() - 1, world).expect("the start has no guard");
    }

    /// Takes a step with the parameters stored in `world`, or returns the first guard that is
    /// false.
    pub fn take(&mut self, step: usize, world: &mut World) -> Result<(), &'a Guard> {
        let Self { tables, steps, changes, .. } = self;
        for (guard, cache) in &mut steps[step].guards {
            if cache.get(world, || tables.evaluate(&guard.term, world)) == 0 {
                return Err(*guard);
            }
        }

        // Every update reads the state before the step, so compute them all before writing any.
        for (updates, cache) in &mut steps[step].updates {
            let value = cache.get(world, || tables.updated(updates, world));
            changes.push((updates[0].symbol, value));
        }
        for (symbol, value) in changes.drain(..) {
            world[symbol] = value;
        }
        Ok(())
    }

    /// Returns the name of the first axiom, clause or theorem that is false in `world`. All of them
    /// must have held in `before`.
    pub fn false_claim(&mut self, before: Option<&World>, world: &World) -> Option<&'static str> {
        for CachedClaim { name, term, cache } in &mut self.claims {
            if before.is_some_and(|before| cache.has_same_inputs(before, world)) {
                continue;
            }
            if cache.get(world, || self.tables.evaluate(term, world)) != 1 {
                return Some(*name);
            }
        }
        None
    }
}

/// Returns where a field begins in its message, which is after the fields declared before it.
fn field_offset(spec: &Spec, id: SymbolId, capacity: &[i32; SORTS]) -> i32 {
    let message_sort = spec.symbols[id].domain.first();

    let mut offset = 0;
    for earlier in &spec.symbols[..id] {
        if earlier.kind == Kind::Field && earlier.domain.first() == message_sort {
            // A field with a second argument has an entry for each value of that argument.
            offset += match earlier.domain.get(1) {
                Some(&sort) => capacity[sort as usize],
                None => 1,
            };
        }
    }
    offset
}

impl<'a> Tables<'a> {
    fn new(spec: &'a Spec, capacity: [i32; SORTS]) -> Self {
        Self {
            spec,
            by_number: vec![Vec::new()],
            numbers: [(Vec::new(), 0)].into(),
            capacity,
            offsets: (0..spec.symbols.len()).map(|id| field_offset(spec, id, &capacity)).collect(),
            networks: Sort::QUANTIFIED.iter().filter_map(|(sort, _)| spec.network(*sort)).collect(),
        }
    }

    /// Returns the number of this table. A table that is new gets the next number.
    pub fn intern(&mut self, table: &[i32]) -> i32 {
        if let Some(&number) = self.numbers.get(table) {
            return number;
        }

        let number = self.by_number.len() as i32;
        self.numbers.insert(table.to_vec(), number);
        self.by_number.push(table.to_vec());
        number
    }

    pub fn table(&self, number: i32) -> &[i32] {
        &self.by_number[number as usize]
    }

    /// Returns all elements of a sort that can be arguments in a function's table of values.
    pub fn elements(&self, sort: Sort) -> RangeInclusive<i32> {
        least(sort)..=least(sort) + self.capacity[sort as usize] - 1
    }

    /// Makes quantifiers over `sort` range up to `greatest`. Returns whether the functions' tables
    /// of values are large enough for that element.
    pub fn set_bound(&self, world: &mut World, sort: Sort, greatest: i32) -> bool {
        world[bound_index(self.spec, sort)] = greatest;
        self.elements(sort).contains(&greatest)
    }

    /// Returns the value of a symbol for these arguments. Entries past the end of a table are 0.
    pub fn get(&self, world: &World, id: SymbolId, args: &[i32]) -> i32 {
        let symbol = &self.spec.symbols[id];
        let (table, index) = match symbol.domain.first() {
            None => return world[id],
            // A message is the number of the table that holds its fields.
            Some(_) if symbol.kind == Kind::Field => {
                (args[0], self.offsets[id] + self.index(&symbol.domain[1..], &args[1..]))
            }
            // A relation over messages is the list of those for which it holds.
            Some(sort) if sort.is_message() => {
                return self.table(world[id]).contains(&args[0]).into();
            }
            Some(_) => (world[id], self.index(&symbol.domain, args)),
        };
        self.table(table).get(index as usize).copied().unwrap_or(0)
    }

    /// Returns the index of the entry for these arguments. Tables are in row-major order.
    fn index(&self, domain: &[Sort], args: &[i32]) -> i32 {
        let mut index = 0;
        for (&sort, arg) in domain.iter().zip(args) {
            index = index * self.capacity[sort as usize] + arg - least(sort);
        }
        index
    }

    fn in_flight(&self, world: &World, sort: Sort) -> &[i32] {
        let network = self.networks[sort as usize - SORTS];
        self.table(world[network])
    }

    /// Evaluates a term that has no free variables.
    pub fn evaluate(&self, term: &Term, world: &World) -> i32 {
        self.value(term, world, &mut Variables::default())
    }

    /// Evaluates a term with these values of its variables. False is 0, and true is 1.
    fn value(&self, term: &Term, world: &World, variables: &mut Variables) -> i32 {
        let mut arg = |index: usize| match &term.args[index] {
            // This case only saves a recursive call.
            Term { op: Op::Variable(variable), .. } => variables[variable.level],
            other => self.value(other, world, variables),
        };

        match term.op {
            Op::Literal(value) => value as i32,
            Op::Variable(variable) => variables[variable.level],
            Op::Apply(id) => {
                // No symbol of the specification has more than three arguments.
                let mut args = [0; 3];
                (0..term.args.len()).for_each(|index| args[index] = arg(index));
                self.get(world, id, &args)
            }
            Op::Number => arg(0),
            Op::Not => 1 - arg(0),
            Op::And => (0..term.args.len()).all(|index| arg(index) == 1).into(),
            Op::If if arg(0) == 1 => arg(1),
            Op::If => arg(2),
            Op::Equal => (arg(0) == arg(1)).into(),
            Op::AtMost => (arg(0) <= arg(1)).into(),
            Op::Add => arg(0) + arg(1),
            Op::Subtract => arg(0) - arg(1),
            Op::All(variable) => {
                let mut inner = *variables;
                let holds_for = |element| {
                    inner[variable.level] = element;
                    self.value(&term.args[0], world, &mut inner) == 1
                };

                let sort = variable.sort;
                // A quantifier over messages ranges over those in flight. Any other ranges up to
                // the bound that this state has for the sort.
                if sort.is_message() {
                    return self.in_flight(world, sort).iter().copied().all(holds_for).into();
                }
                let greatest = world[bound_index(self.spec, sort)];
                (least(sort)..=greatest).all(holds_for).into()
            }
        }
    }

    /// Computes the next value of a symbol. All of `updates` must assign that symbol.
    fn updated(&mut self, updates: &[&Update], world: &World) -> i32 {
        let id = updates[0].symbol;
        let domain = &self.spec.symbols[id].domain;
        let Some(first_sort) = domain.first() else {
            // Without arguments, the last update overrides all others.
            return self.evaluate(&updates[updates.len() - 1].value, world);
        };

        let mut table = self.table(world[id]).to_vec();
        let mut write = |args: &[i32], value| {
            if first_sort.is_message() {
                // The list is kept sorted, so that equal sets get the same number.
                let message = args[0];
                table.retain(|member| *member != message);
                if value == 1 {
                    table.push(message);
                }
                table.sort_unstable();
            } else {
                let index = self.index(domain, args) as usize;
                table.resize(table.len().max(index + 1), 0);
                table[index] = value;
            }
        };

        for update in updates {
            self.assign(update, world, &mut Vec::new(), &mut Variables::default(), &mut write);
        }
        self.intern(&table)
    }

    /// Calls `write` with the arguments and the new value of each table entry that `update`
    /// assigns. `args` holds the leading arguments that the recursion has chosen so far.
    fn assign(
        &self,
        update: &Update,
        world: &World,
        args: &mut Vec<i32>,
        variables: &mut Variables,
        write: &mut dyn FnMut(&[i32], i32),
    ) {
        // Each argument is either one given element, or a variable that ranges over its sort.
        let Some(place) = update.at.get(args.len()) else {
            return write(args, self.value(&update.value, world, variables));
        };

        let elements = match place {
            Place::Only(term) => vec![self.evaluate(term, world)],
            Place::Each(variable) if variable.sort.is_message() => {
                self.in_flight(world, variable.sort).to_vec()
            }
            Place::Each(variable) => self.elements(variable.sort).collect(),
        };
        for element in elements {
            if let Place::Each(variable) = place {
                variables[variable.level] = element;
            }
            args.push(element);
            self.assign(update, world, args, variables, write);
            args.pop();
        }
    }
}

/// A cache of one formula's recent results. The hash of the inputs selects a row, and a new result
/// replaces what that row held.
struct Cache {
    /// The indices of the entries of a [`World`] that the result depends on.
    inputs: Vec<usize>,
    /// All rows, end to end. Each holds an in-use flag, the result, and the values of the inputs.
    rows: Vec<i32>,
    /// The number of rows is two to this power.
    bits: u32,
}

impl Cache {
    /// The positions in a row.
    const IN_USE: usize = 0;
    const RESULT: usize = 1;
    const KEY: usize = 2;

    /// Makes a cache for a result that is computed from these terms. If the result is the next
    /// value of a symbol, it also depends on the old value of that symbol, `updated`.
    fn new<'t>(
        spec: &Spec,
        bits: u32,
        updated: Option<SymbolId>,
        terms: impl IntoIterator<Item = &'t Term>,
    ) -> Self {
        let mut inputs = BTreeSet::from_iter(updated);
        for term in terms {
            term.add_symbols(&mut inputs);
            // The bounds of these sorts differ from state to state.
            for sort in [Sort::Log, Sort::Epoch, Sort::Version] {
                if term.contains(&|op| matches!(op, Op::All(variable) if variable.sort == sort)) {
                    inputs.insert(bound_index(spec, sort));
                }
            }
        }

        // A field is read from its message, and not from the state.
        inputs.retain(|id| spec.symbols.get(*id).is_none_or(|symbol| symbol.kind != Kind::Field));

        let rows = vec![0; (Self::KEY + inputs.len()) << bits];
        Self { inputs: inputs.into_iter().collect(), rows, bits }
    }

    fn has_same_inputs(&self, before: &World, after: &World) -> bool {
        self.inputs.iter().all(|&input| before[input] == after[input])
    }

    /// Returns the result for the inputs in `world`. Calls `compute` if it is not cached.
    fn get(&mut self, world: &World, compute: impl FnOnce() -> i32) -> i32 {
        let key = self.inputs.iter().map(|&input| world[input]);
        let row_index = key.clone().fold(1, mix) >> (64 - self.bits);
        let width = Self::KEY + self.inputs.len();
        let row = &mut self.rows[row_index as usize * width..][..width];

        let is_hit = row[Self::IN_USE] != 0 && key.clone().eq(row[Self::KEY..].iter().copied());
        if !is_hit {
            row[Self::RESULT] = compute();
            row[Self::IN_USE] = 1;
            for (cell, value) in row[Self::KEY..].iter_mut().zip(key) {
                *cell = value;
            }
        }
        row[Self::RESULT]
    }
}

/// Adds a value to a multiplicative hash.
fn mix(hash: u64, value: i32) -> u64 {
    (hash ^ (hash >> 29) ^ value as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

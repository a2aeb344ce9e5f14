//! Spaces for stateright `Model`s: with interned states, with packed states, and with symmetry
//! reduction.

use std::fmt::Debug;
use std::hash::Hash;

use stateright::{Expectation, Model};

use crate::fingerprint::of_words;
use crate::intern::Interner;
use crate::outcome::{Hit, Outcome};
use crate::replay::{PathError, ReplayError, replay};
use crate::space::{Goal, Sink, Space};

/// A space backed by a stateright model. Its goals are the model's properties, in order, and its
/// actions are the model's.
pub trait ModelSpace: Space<Action = <Self::Model as Model>::Action> {
    /// The underlying stateright model.
    type Model: Model;

    /// The model that this space was built from.
    fn model(&self) -> &Self::Model;

    /// Decodes a row.
    fn state(&self, row: &[u32]) -> <Self::Model as Model>::State;
}

/// The space of any model whose states can be hashed and compared.
///
/// States are interned by value, so an incomplete `Hash` never merges distinct states. All states
/// stay in memory; a [`PackedSpace`] needs far less.
pub struct InternedSpace<M: Model> {
    model: M,
    seed: u64,
    states: Interner<M::State>,
}

impl<M: Model> InternedSpace<M>
where
    M::State: Hash + PartialEq,
{
    /// Creates the space of `model`, with fingerprints seeded by `seed`. A search does not check an
    /// `eventually` property, but only counts the states that satisfy it. To check the property,
    /// use [`crate::Graph::check_eventually`].
    pub fn new(model: M, seed: u64) -> Self {
        Self { model, seed, states: Interner::new(seed) }
    }

    /// The model that this space was built from.
    pub fn model(&self) -> &M {
        &self.model
    }

    /// Looks up the state that a row refers to.
    pub fn state(&self, row: &[u32]) -> &M::State {
        &self.states.get(row[0]).value
    }

    /// Returns the fingerprint and the row of a state. The row is its interned number.
    fn intern(&self, state: M::State) -> (u64, [u32; 1]) {
        let number = self.states.intern(state);
        (self.states.get(number).mark, [number])
    }
}

/// Per-thread state of an [`InternedSpace`].
pub struct InternedWorker<M: Model> {
    properties: Vec<stateright::Property<M>>,
    actions: Vec<M::Action>,
}

impl<M> Space for InternedSpace<M>
where
    M: Model + Sync,
    M::State: Hash + PartialEq + Send + Sync,
    M::Action: Clone + Send,
{
    type Action = M::Action;
    type Worker = InternedWorker<M>;

    fn worker(&self) -> InternedWorker<M> {
        InternedWorker { properties: self.model.properties(), actions: Vec::new() }
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn kinds(&self) -> Vec<String> {
        vec!["action".to_owned()]
    }

    fn goals(&self) -> Vec<Goal> {
        self.model.properties().iter().map(goal).collect()
    }

    fn initial(&self, _: &mut InternedWorker<M>, sink: &mut impl Sink<M::Action>) {
        for state in self.model.init_states() {
            if self.model.within_boundary(&state) {
                let (mark, row) = self.intern(state);
                sink.start(mark, &row);
            }
        }
    }

    fn visit(&self, worker: &mut InternedWorker<M>, row: &[u32], sink: &mut impl Sink<M::Action>) {
        let state = self.state(row);
        report_hits(&worker.properties, &self.model, state, sink);
        // At the depth limit, the search wants the properties checked, but no successors.
        if !sink.expands() {
            return;
        }

        // This space has one kind of action, whose index is 0.
        self.model.actions(state, &mut worker.actions);
        for action in worker.actions.drain(..) {
            match self.model.next_state(state, action.clone()) {
                None => sink.stays(0, || action),
                Some(next) if !self.model.within_boundary(&next) => sink.leaves(0, || action),
                Some(next) => {
                    let (mark, row) = self.intern(next);
                    sink.step(0, mark, &row, || action);
                }
            }
        }
    }

    fn bytes(&self) -> u64 {
        self.states.bytes()
    }

    fn is_repeatable(&self) -> bool {
        !self.states.is_ambiguous()
    }
}

impl<M> ModelSpace for InternedSpace<M>
where
    M: Model + Sync,
    M::State: Clone + Hash + PartialEq + Send + Sync,
    M::Action: Clone + Send,
{
    type Model = M;

    fn model(&self) -> &M {
        Self::model(self)
    }

    fn state(&self, row: &[u32]) -> M::State {
        Self::state(self, row).clone()
    }
}

/// Packs each state of a model into a row.
///
/// `unpack` inverts `pack`, and two states have equal rows if and only if they are equal.
pub trait Codec: Model {
    /// Appends the encoding of a state to `row`.
    fn pack(&self, state: &Self::State, row: &mut Vec<u32>);

    /// Decodes a row that `pack` wrote.
    fn unpack(&self, row: &[u32]) -> Self::State;

    /// The names of the kinds of action, for coverage.
    fn kinds(&self) -> Vec<String> {
        vec!["action".to_owned()]
    }

    /// The kind of an action, as an index into [`Self::kinds`].
    fn kind(&self, action: &Self::Action) -> usize {
        let _ = action;
        0
    }

    /// The names of the guards whose rejections [`Self::steps`] reports, for coverage.
    fn guards(&self) -> Vec<String> {
        Vec::new()
    }

    /// Calls `each` with every enabled action and its successor (`None` for a no-op), and `refused`
    /// with the index of a guard whenever it rejects an action. Override this to avoid allocating a
    /// list of actions.
    fn steps(
        &self,
        state: &Self::State,
        each: &mut impl FnMut(Self::Action, Option<Self::State>),
        refused: &mut impl FnMut(usize),
    ) where
        Self::Action: Clone,
    {
        let _ = refused;
        let mut actions = Vec::new();
        self.actions(state, &mut actions);
        for action in actions {
            let next = self.next_state(state, action.clone());
            each(action, next);
        }
    }
}

/// The space of a model with a [`Codec`]. Its goals are the model's properties, in order.
///
/// Only the states of two levels are kept whole. Each older state takes just a fingerprint and a
/// link to its predecessor.
#[derive(Debug)]
pub struct PackedSpace<M> {
    model: M,
    seed: u64,
}

impl<M: Codec> PackedSpace<M> {
    /// Creates the space of `model`, with seed 0. A search does not check an `eventually` property,
    /// but only counts the states that satisfy it. To check the property, use
    /// [`crate::Graph::check_eventually`].
    pub fn new(model: M) -> Self {
        Self { model, seed: 0 }
    }

    /// Uses another seed for fingerprints.
    #[must_use]
    pub fn with_seed(self, seed: u64) -> Self {
        Self { seed, ..self }
    }

    /// The model that this space was built from.
    pub fn model(&self) -> &M {
        &self.model
    }
}

/// Per-thread state of a [`PackedSpace`].
pub struct PackedWorker<M: Model> {
    row: Vec<u32>,
    refused: Vec<usize>,
    properties: Vec<stateright::Property<M>>,
}

impl<M: Model> PackedWorker<M> {
    fn new(model: &M) -> Self {
        Self { row: Vec::new(), refused: Vec::new(), properties: model.properties() }
    }
}

impl<M> Space for PackedSpace<M>
where
    M: Codec + Sync,
    M::Action: Clone,
{
    type Action = M::Action;
    type Worker = PackedWorker<M>;

    fn worker(&self) -> PackedWorker<M> {
        PackedWorker::new(&self.model)
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn kinds(&self) -> Vec<String> {
        self.model.kinds()
    }

    fn guards(&self) -> Vec<String> {
        self.model.guards()
    }

    fn goals(&self) -> Vec<Goal> {
        self.model.properties().iter().map(goal).collect()
    }

    fn initial(&self, worker: &mut PackedWorker<M>, sink: &mut impl Sink<M::Action>) {
        for state in self.model.init_states() {
            if self.model.within_boundary(&state) {
                worker.row.clear();
                self.model.pack(&state, &mut worker.row);
                sink.start(of_words(&worker.row, self.seed), &worker.row);
            }
        }
    }

    fn visit(&self, worker: &mut PackedWorker<M>, row: &[u32], sink: &mut impl Sink<M::Action>) {
        let state = self.model.unpack(row);
        report_hits(&worker.properties, &self.model, &state, sink);
        if !sink.expands() {
            return;
        }

        let PackedWorker { row, refused, .. } = worker;
        let mut emit = |action, next| {
            let kind = self.model.kind(&action);
            match next {
                None => sink.stays(kind, || action),
                Some(next) if !self.model.within_boundary(&next) => sink.leaves(kind, || action),
                Some(next) => {
                    row.clear();
                    self.model.pack(&next, row);
                    sink.step(kind, of_words(row, self.seed), row, || action);
                }
            }
        };
        // The guards that refuse an action are reported afterwards, because `emit` holds the sink.
        self.model.steps(&state, &mut emit, &mut |guard| refused.push(guard));
        refused.drain(..).for_each(|guard| sink.refused(guard));
    }
}

impl<M> ModelSpace for PackedSpace<M>
where
    M: Codec + Sync,
    M::Action: Clone,
{
    type Model = M;

    fn model(&self) -> &M {
        Self::model(self)
    }

    fn state(&self, row: &[u32]) -> M::State {
        self.model().unpack(row)
    }
}

/// A model with interchangeable components.
///
/// Renaming must commute with steps and preserve every property. An *order* is a permutation that
/// renames component `i` to `order[i]`.
pub trait Symmetric: Codec {
    /// A permutation in the form that the model applies.
    type Renaming: Send + Sync;

    /// All permutations under which the model is symmetric, starting with the identity.
    fn orders(&self) -> Vec<Vec<u8>>;

    /// Prepares a permutation for use.
    fn renaming(&self, order: &[u8]) -> Self::Renaming;

    /// Applies a permutation to a state.
    fn rename(&self, state: &Self::State, by: &Self::Renaming) -> Self::State;

    /// Applies a permutation to an action.
    fn rename_action(&self, action: Self::Action, by: &Self::Renaming) -> Self::Action;
}

/// The state space of a model under symmetry reduction.
///
/// Each state is represented by its permutation with the smallest encoding. Each action records
/// which permutation was applied to the successor, so that paths can be translated back to the
/// unreduced model.
pub struct ReducedSpace<M: Symmetric> {
    model: M,
    seed: u64,
    orders: Vec<Vec<u8>>,
    renamings: Vec<M::Renaming>,
}

impl<M: Symmetric> ReducedSpace<M> {
    /// The reduced space of `model`, fingerprinted with `seed`.
    pub fn new(model: M, seed: u64) -> Self {
        let orders = model.orders();
        let renamings = orders.iter().map(|order| model.renaming(order)).collect();
        Self { model, seed, orders, renamings }
    }

    /// Packs the smallest permutation of `state` into `row`, and returns that permutation's index.
    /// `candidate` is scratch space.
    fn canonical(&self, state: &M::State, row: &mut Vec<u32>, candidate: &mut Vec<u32>) -> u16 {
        row.clear();
        self.model.pack(state, row);
        let mut best = 0;
        for (n, renaming) in self.renamings.iter().enumerate().skip(1) {
            candidate.clear();
            self.model.pack(&self.model.rename(state, renaming), candidate);
            if candidate < row {
                std::mem::swap(row, candidate);
                best = n as u16;
            }
        }
        best
    }

    /// The path to a hit, as actions of the unreduced model.
    pub fn path(&self, outcome: &Outcome, hit: Hit) -> Result<Vec<M::Action>, PathError>
    where
        M: Sync,
        M::Action: Clone,
    {
        Ok(self.path_along(&outcome.ordinals(hit)?)?)
    }

    /// Converts a path given as action indices (see [`Outcome::ordinals`]) to actions of the
    /// unreduced model.
    pub fn path_along(&self, ordinals: &[u16]) -> Result<Vec<M::Action>, ReplayError>
    where
        M: Sync,
        M::Action: Clone,
    {
        let path = replay(self, ordinals)?;
        // The permutation that turns the current state of the reduced path into the corresponding
        // state of the unreduced model.
        let mut order = inverse(&self.orders[self.first_renaming(ordinals[0])]);
        let mut actions = Vec::with_capacity(path.steps.len());
        for ((action, applied), _) in path.steps {
            actions.push(self.model.rename_action(action, &self.model.renaming(&order)));
            // The search went on from a renamed successor, so undo that renaming too from now on.
            order = compose(&order, &inverse(&self.orders[usize::from(applied)]));
        }
        Ok(actions)
    }

    /// The permutation that maps this initial state to its representative.
    fn first_renaming(&self, first: u16) -> usize {
        let states = self.model.init_states();
        let mut within = states.iter().filter(|state| self.model.within_boundary(state));
        let state = within.nth(first.into()).expect("a path starts in an initial state");
        self.canonical(state, &mut Vec::new(), &mut Vec::new()).into()
    }
}

fn inverse(order: &[u8]) -> Vec<u8> {
    let mut inverse = vec![0; order.len()];
    for (from, &to) in order.iter().enumerate() {
        inverse[usize::from(to)] = from as u8;
    }
    inverse
}

/// Returns the permutation that applies `second` and then `first`.
fn compose(first: &[u8], second: &[u8]) -> Vec<u8> {
    second.iter().map(|&to| first[usize::from(to)]).collect()
}

/// Per-thread state of a [`ReducedSpace`].
pub struct ReducedWorker<M: Codec> {
    packed: PackedWorker<M>,
    other: Vec<u32>,
}

impl<M> Space for ReducedSpace<M>
where
    M: Symmetric + Sync,
    M::Action: Clone,
{
    /// An action, and the index of the permutation that canonicalizes its successor.
    type Action = (M::Action, u16);
    type Worker = ReducedWorker<M>;

    fn worker(&self) -> ReducedWorker<M> {
        ReducedWorker { packed: PackedWorker::new(&self.model), other: Vec::new() }
    }

    fn seed(&self) -> u64 {
        self.seed
    }

    fn kinds(&self) -> Vec<String> {
        self.model.kinds()
    }

    fn guards(&self) -> Vec<String> {
        self.model.guards()
    }

    fn goals(&self) -> Vec<Goal> {
        self.model.properties().iter().map(goal).collect()
    }

    fn initial(&self, worker: &mut ReducedWorker<M>, sink: &mut impl Sink<Self::Action>) {
        for state in self.model.init_states() {
            if self.model.within_boundary(&state) {
                let ReducedWorker { packed, other } = worker;
                self.canonical(&state, &mut packed.row, other);
                sink.start(of_words(&packed.row, self.seed), &packed.row);
            }
        }
    }

    fn visit(
        &self,
        worker: &mut ReducedWorker<M>,
        row: &[u32],
        sink: &mut impl Sink<Self::Action>,
    ) {
        let state = self.model.unpack(row);
        let ReducedWorker { packed, other } = worker;
        report_hits(&packed.properties, &self.model, &state, sink);
        if !sink.expands() {
            return;
        }

        // From here on, `row` is the buffer for a successor, which is packed in the form of its
        // representative. An action without a successor gets permutation 0, the identity.
        let PackedWorker { row, refused, .. } = packed;
        let mut emit = |action, next| {
            let kind = self.model.kind(&action);
            match next {
                None => sink.stays(kind, || (action, 0)),
                Some(next) if !self.model.within_boundary(&next) => {
                    sink.leaves(kind, || (action, 0));
                }
                Some(next) => {
                    let by = self.canonical(&next, row, other);
                    sink.step(kind, of_words(row, self.seed), row, || (action, by));
                }
            }
        };
        // The guards that refuse an action are reported afterwards, because `emit` holds the sink.
        self.model.steps(&state, &mut emit, &mut |guard| refused.push(guard));
        refused.drain(..).for_each(|guard| sink.refused(guard));
    }
}

pub(crate) fn goal<M: Model>(property: &stateright::Property<M>) -> Goal {
    match property.expectation {
        Expectation::Always => Goal::always(property.name),
        Expectation::Sometimes => Goal::sometimes(property.name),
        Expectation::Eventually => Goal::tally(property.name),
    }
}

/// Whether a state violates an `always` property, or satisfies a `sometimes` or `eventually`
/// property.
pub(crate) fn is_hit<M: Model>(
    property: &stateright::Property<M>,
    model: &M,
    state: &M::State,
) -> bool {
    (property.condition)(model, state) == (property.expectation != Expectation::Always)
}

/// Evaluates on a state the properties that the sink still needs, and reports the hits.
#[inline]
fn report_hits<M: Model, A>(
    properties: &[stateright::Property<M>],
    model: &M,
    state: &M::State,
    sink: &mut impl Sink<A>,
) {
    for (n, property) in properties.iter().enumerate() {
        // Bit n is set while the search still needs property n, usually until its first hit.
        if sink.open() & 1 << n != 0 && is_hit(property, model, state) {
            sink.hit(n);
        }
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn permutations_invert_and_compose() {
        let (one, other) = ([1, 2, 0], [0, 2, 1]);
        assert_eq!(compose(&one, &inverse(&one)), [0, 1, 2]);
        // `other` maps 1 to 2, and then `one` maps 2 to 0.
        assert_eq!(compose(&one, &other)[1], 0);
    }
}

//! A search for a loss in a subset of the runs, such as those in which a whole zone fails.
//!
//! Elections choose among brokers by an order of preference. A [`Confinement`] identifies each
//! broker by its position in that order. Each state tracks which orders are still possible, and
//! both elections and the confinement narrow that set.
//!
//! A row here is the system's state, a `Tag` with those orders, and one word with the state of the
//! confinement's automaton.

use klog_model::goal::Goal::Violate;
use klog_model::order::{Order, Orders};
use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::property::Property;
use klog_trace::view::Session;
use klog_trace::{Action, ProcessState};
use levelwise::fingerprint::mix;
use levelwise::system::System as _;
use levelwise::{Goal, Outcome, Sink, Space, Until};
use smallvec::SmallVec;

use super::safe::full_isr;
use super::{Reduced, Reductions, Tag, Worker};
use crate::system::System;
use crate::system::state::{State, StateExt as _};
use crate::{Limits, Target, number};

/// An automaton that selects the runs to search. Its state is one `u32`, passed as `word`.
///
/// The automaton must let a follower read a response or metadata directly before any step of that
/// follower. Once no more brokers can fail, it must treat all brokers equally, unless
/// [`Self::starts`] returns a non-empty prefix.
pub trait Confinement: Sync {
    /// Returns the action sequences with which a run may begin, and the automaton's state after any
    /// of them.
    fn starts(&self) -> (&[Vec<Action>], u32);

    /// Whether [`Self::after`] may depend on which broker takes this step.
    fn reads_names(&self, word: u32, action: Action) -> bool;

    /// Calls `each` with every state that the automaton may have after an enabled step. To forbid
    /// the step, it does not call `each` at all.
    fn after(
        &self,
        word: u32,
        action: Action,
        broker: &dyn Fn(Node) -> (ProcessState, Session),
        each: &mut dyn FnMut(u32),
    );

    /// Returns an upper bound on how much of this budget a run can still spend.
    fn most(&self, word: u32, budget: Budget) -> u8;

    /// Returns how many more failures can fence or kill brokers. Fencing several brokers counts as
    /// one failure if no other broker takes a step in between. So does killing several brokers.
    ///
    /// If the min ISR equals the number of brokers, the search uses this count to skip a last
    /// failure that cannot lose the record. Returning `None` disables that reduction. The result
    /// must be `None` while a failure of several brokers is still in progress.
    fn failures_left(&self, word: u32) -> Option<u8>;
}

/// Searches the runs that `by` accepts, for up to five brokers with fixed replicas. Returns the
/// outcome and the shortest path to the goal, without its prefix from [`Confinement::starts`].
pub fn search_confined(
    system: &System,
    confinement: &dyn Confinement,
    property: Property,
    limits: &Limits,
) -> (Outcome, Option<Vec<Action>>) {
    // `None` means that not even renaming brokers is known to be sound for this protocol.
    let reductions =
        Reductions::sound_for(&system.protocol, &system.bounds, Target::One(Violate(property)));
    let has_no_prefix = || {
        let (prefixes, _) = confinement.starts();
        prefixes.iter().all(Vec::is_empty)
    };
    // A prefix names certain brokers, so they are no longer interchangeable. A cluster of one
    // broker has only the default order.
    let renames_brokers = reductions.is_some() && has_no_prefix();
    let orders = Orders::all(if renames_brokers { system.bounds.brokers } else { 1 });
    let reduced = Reduced::new(system, reductions.unwrap_or_default());
    let space = Confined { system, reduced, confinement, orders };

    let goal = number(system, Violate(property));
    let options = limits.options(1 << goal, Until::AllHit);
    let outcome = levelwise::search_with_progress(&space, &options, &mut limits.watch.each());

    let (_, first_hit) = outcome.goals[goal];
    let path = first_hit.map(|hit| {
        let path = outcome.path(&space, hit).expect("a step is a function of state and action");
        let (_, tag, _) = split(path.last());
        let order = tag.orders.iter().next().expect("some order explains it");
        path.steps.iter().map(|(action, _)| order.rename(*action)).collect()
    });
    (outcome, path)
}

/// The product of the reduced state space and a [`Confinement`] automaton.
struct Confined<'a> {
    system: &'a System,
    reduced: Reduced<'a>,
    confinement: &'a dyn Confinement,
    orders: Orders,
}

/// Splits an encoded state into the system's state, the [`Tag`], and the state of the `Confinement`
/// automaton.
fn split(row: &[u32]) -> (&[u32], Tag, u32) {
    let (word, row) = row.split_last().expect("a row has a word");
    let (row, tag) = Tag::split(row);
    (row, tag, *word)
}

impl<'a> Confined<'a> {
    /// Returns the possible next states of the automaton. The next state can depend on the order in
    /// which elections prefer brokers, so each is paired with the orders that lead to it.
    fn words_after(
        &self,
        state: &State<'_>,
        word: u32,
        orders: Orders,
        action: Action,
    ) -> SmallVec<(u32, Orders), 4> {
        let mut next_words = SmallVec::<(u32, Orders), 4>::new();
        // Asks the automaton under one order, and takes its answer for all orders in `covered`.
        let mut ask = |order: Order, covered: Orders| {
            // The automaton names a broker by its place in the order, so translate to the id.
            let broker_at = |place| {
                let id = (1..=Node::MAX).find(|id| order.place(*id) == place).expect("it is taken");
                (state.broker(id).life, state.controller().image.registered(id).state)
            };
            let mut add_word =
                |next: u32| match next_words.iter_mut().find(|(known, _)| *known == next) {
                    Some((_, leading_to_it)) => leading_to_it.0 |= covered.0,
                    None => next_words.push((next, covered)),
                };
            self.confinement.after(word, order.rename(action), &broker_at, &mut add_word);
        };

        if self.confinement.reads_names(word, action) {
            for order in orders.iter() {
                let only_this = Orders(1 << order.0);
                ask(order, only_this);
            }
        } else {
            ask(Order::default(), orders);
        }
        next_words
    }

    /// Returns true only if at most one more failure can happen, and the record is certain to
    /// survive that failure.
    fn survives_last_failure(&self, state: &State<'_>, word: u32) -> bool {
        let Reductions { loss: Some(promise), needs_full_isr: true, .. } = self.reduced.reductions
        else {
            return false;
        };
        let budgets = state.budgets();
        let others = budgets.left(Budget::Moves) + budgets.left(Budget::Shutdowns);
        self.confinement.failures_left(word).is_some_and(|failures| failures + others <= 1)
            && full_isr::survives_one_failure(state, promise)
    }

    /// Returns the state with its budgets lowered to what the `Confinement` lets this step and
    /// later ones spend. With lower budgets, the search can prove more states safe and skip them.
    fn capped(&self, state: &State<'_>, spent: Budget, word: u32) -> State<'a> {
        // `word` is the automaton's state after the step, so it does not cover the step's own cost.
        let cap = |budget| {
            let later = self.confinement.most(word, budget);
            if budget == spent { later.saturating_add(1) } else { later }
        };
        let words = state.budgets().capped(cap).words();

        // In a row, the budgets follow the nodes and the ghost state.
        let mut row = state.row();
        let count = self.system.space().system().words();
        row[state.actors() + 1..][..count].copy_from_slice(&words[..count]);
        self.system.state(&row)
    }
}

impl Space for Confined<'_> {
    type Action = Action;
    type Worker = (Worker, Vec<u32>);

    fn initial(&self, (worker, row): &mut Self::Worker, sink: &mut impl Sink<Action>) {
        let (prefixes, word) = self.confinement.starts();
        for prefix in prefixes {
            let step = |state: State<'_>, action: &Action| self.system.step(&state, *action).row;
            let mut start = prefix.iter().fold(self.system.initial(), step).row();
            start.push(Tag { orders: self.orders, turn: None }.word());
            let class = worker.classes.of(self.system.space(), &start);
            WithWord { sink, word, row }.start(class, &start);
        }
    }

    fn visit(&self, (worker, next): &mut Self::Worker, row: &[u32], sink: &mut impl Sink<Action>) {
        let (row, tag, word) = split(row);
        let before = self.system.state(row);
        // Report the goals that this state hits, and list its actions in `worker.actions`.
        self.reduced.judge_and_choose(worker, &before, tag, sink);
        if self.survives_last_failure(&before, word) {
            return;
        }

        let mut after = before.clone();
        for index in 0..worker.actions.len() {
            let action = worker.actions[index];
            // An action that the automaton forbids has no next word, and is skipped.
            for (next_word, orders) in self.words_after(&before, word, tag.orders, action) {
                // Only a failure spends a budget, and it starts from the capped ones.
                let capped =
                    Budget::spent_by(action).map(|spent| self.capped(&before, spent, next_word));
                let before = capped.as_ref().unwrap_or(&before);
                let sink = &mut WithWord { sink, word: next_word, row: next };
                // This emits one successor for each broker that the action can elect.
                self.reduced.execute_each(worker, before, &mut after, action, orders, sink);
            }
        }
    }

    fn worker(&self) -> Self::Worker {
        let worker = self.reduced.worker();
        (Worker { classes: worker.classes.up_to(self.orders), ..worker }, Vec::new())
    }

    fn seed(&self) -> u64 {
        self.reduced.seed()
    }

    fn kinds(&self) -> Vec<String> {
        self.reduced.kinds()
    }

    fn goals(&self) -> Vec<Goal> {
        self.reduced.goals()
    }
}

/// A sink that appends the state of the `Confinement` automaton to each successor.
struct WithWord<'a, S> {
    sink: &'a mut S,
    word: u32,
    row: &'a mut Vec<u32>,
}

impl<S> WithWord<'_, S> {
    /// Stores `row` with the state of the `Confinement` automaton appended, and returns the
    /// fingerprint of the result.
    fn write(&mut self, class: u64, row: &[u32]) -> u64 {
        row.clone_into(self.row);
        self.row.push(self.word);
        mix(class ^ mix(self.word.into()))
    }
}

impl<S: Sink<Action>> Sink<Action> for WithWord<'_, S> {
    fn start(&mut self, class: u64, row: &[u32]) {
        let fingerprint = self.write(class, row);
        self.sink.start(fingerprint, self.row);
    }

    fn step(&mut self, kind: usize, class: u64, row: &[u32], action: impl FnOnce() -> Action) {
        let fingerprint = self.write(class, row);
        self.sink.step(kind, fingerprint, self.row, action);
    }

    fn stays(&mut self, _: usize, _: impl FnOnce() -> Action) {}

    fn leaves(&mut self, _: usize, _: impl FnOnce() -> Action) {}
}

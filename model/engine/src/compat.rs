//! The released names that the engine no longer uses, grouped by the module that re-exports them.
//! Nothing else in this crate may use them.

#![expect(missing_docs, reason = "each item points to its new name")]

pub mod root {
    use crate::{Options, Outcome, Progress, ResumeError, Space};

    pub use crate::{
        GoalKind as Sort, ModelSpace as OfModel, OptionsError as Refused, PathError as NoPath,
        ResumeError as Unusable,
    };

    #[deprecated(note = "renamed to `CheckResult`")]
    pub type Checked<'a, S> = crate::CheckResult<'a, S>;
    #[deprecated(note = "renamed to `RelabeledActions`")]
    pub type Finer<'a, S, F> = crate::RelabeledActions<'a, S, F>;
    #[deprecated(note = "renamed to `InternedSpace`")]
    pub type Kept<M> = crate::InternedSpace<M>;
    #[deprecated(note = "renamed to `MemoStats`")]
    pub type Memo = crate::MemoStats;
    #[deprecated(note = "renamed to `PackedSpace`")]
    pub type Plain<M> = crate::PackedSpace<M>;
    #[deprecated(note = "renamed to `ReducedSpace`")]
    pub type Reduced<M> = crate::ReducedSpace<M>;
    #[doc(hidden)]
    #[deprecated(note = "renamed to `SpillThresholds`")]
    pub type Tight = crate::SpillThresholds;
    #[deprecated(note = "renamed to `ReplayError`")]
    pub type Unrepeatable = crate::ReplayError;

    #[deprecated(note = "renamed to `search_with_progress`")]
    pub fn watched<S: Space>(
        space: &S,
        options: &Options,
        watch: &mut dyn FnMut(&Progress),
    ) -> Outcome {
        crate::search_with_progress(space, options, watch)
    }

    #[deprecated(note = "renamed to `resume_with_progress`")]
    pub fn resume_watched<S: Space>(
        space: &S,
        options: &Options,
        watch: &mut dyn FnMut(&Progress),
    ) -> Result<Outcome, ResumeError> {
        crate::resume_with_progress(space, options, watch)
    }
}

pub mod graph {
    use crate::graph::{Answer, Fairness, Graph, Lasso};
    use crate::{Hit, Options, Outcome, Progress, Space};

    #[deprecated(note = "renamed to `Fairness`")]
    pub type Fair = Fairness;
    #[deprecated(note = "renamed to `Unexplored`")]
    pub type Open = crate::graph::Unexplored;
    #[deprecated(note = "renamed to `StuckStates`")]
    pub type Stuck = crate::graph::StuckStates;

    #[deprecated(note = "renamed to `explore_graph_with_progress`")]
    pub fn explore_graph_watched<S: Space>(
        space: &S,
        options: &Options,
        watch: &mut dyn FnMut(&Progress),
    ) -> (Outcome, Graph) {
        crate::graph::explore_graph_with_progress(space, options, watch)
    }

    impl Graph {
        #[deprecated(note = "renamed to `always_eventually`")]
        pub fn again_and_again(&self, goal: usize, fair: &Fairness) -> Answer<Lasso> {
            self.always_eventually(goal, fair)
        }

        #[deprecated(note = "renamed to `eventually_always`")]
        pub fn for_good(&self, goal: usize, fair: &Fairness) -> Answer<Lasso> {
            self.eventually_always(goal, fair)
        }

        #[deprecated(note = "renamed to `position`")]
        pub fn place(&self, state: u32) -> Option<Hit> {
            self.position(state)
        }
    }
}

pub mod intern {
    #[deprecated(note = "renamed to `Entry`")]
    pub type Kept<T> = crate::intern::Entry<T>;
}

pub mod stateright_actors {
    pub use crate::stateright_actors::NetworkEntry as Mail;
}

pub mod system {
    use crate::system::{Actors, MessageRef, Reaction, RowView, State, Step, System};

    pub use crate::system::{Decomposable as Apart, MessageRef as Flight, StepOutcome as Taken};

    #[deprecated(note = "renamed to `LocalUpdate`")]
    pub type React<L> = crate::system::LocalUpdate<L>;
    #[deprecated(note = "renamed to `RowView`")]
    pub type Seen<'w, S> = RowView<'w, S>;

    impl<S: System> Actors<S> {
        #[deprecated(note = "renamed to `intern_local`")]
        pub fn keep_local(&self, actor: usize, local: S::Local) -> u32 {
            self.intern_local(actor, local)
        }

        #[deprecated(note = "renamed to `intern_world`")]
        pub fn keep_world(&self, world: S::World) -> u32 {
            self.intern_world(world)
        }

        #[deprecated(note = "renamed to `intern_message`")]
        pub fn keep_message(&self, message: S::Message) -> u32 {
            self.intern_message(message)
        }
    }

    impl<'a, S: System> State<'a, S> {
        #[deprecated(note = "renamed to `in_flight`")]
        pub fn flights(&self) -> &[MessageRef<'a, S::Message>] {
            self.in_flight()
        }

        #[deprecated(note = "renamed to `view`")]
        pub fn seen<'w>(&self, row: &'w mut Vec<u32>) -> RowView<'w, S>
        where
            'a: 'w,
        {
            self.view(row)
        }
    }

    impl<'w, S: System> RowView<'w, S> {
        #[deprecated(note = "renamed to `in_flight`")]
        pub fn flights(&self) -> &'w [u32] {
            self.in_flight()
        }

        #[deprecated(note = "renamed to `message_ref`")]
        pub fn flight(&self, number: u32) -> MessageRef<'w, S::Message> {
            self.message_ref(number)
        }
    }

    impl<S: System> Step<'_, '_, S> {
        #[deprecated(note = "renamed to `peek_reaction`")]
        pub fn foresee(&mut self, actor: usize, message: MessageRef<'_, S::Message>) -> Reaction {
            self.peek_reaction(actor, message)
        }

        #[deprecated(note = "renamed to `send`")]
        pub fn put(&mut self, number: u32) {
            self.send(number);
        }

        #[deprecated(note = "renamed to `intern_message`")]
        pub fn post(&mut self, message: S::Message) -> u32 {
            self.intern_message(message)
        }

        #[deprecated(note = "renamed to `map_message`")]
        pub fn remake(
            &mut self,
            message: u32,
            key: u64,
            make: impl FnOnce(&S::Message) -> S::Message,
        ) -> u32 {
            self.map_message(message, key, make)
        }
    }
}

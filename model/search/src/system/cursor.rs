//! Takes the steps of a search one at a time, without copying or locking.

use klog_trace::Action;
use klog_trace::progress::Progress;
use levelwise::Space as _;
use levelwise::system::{Actors, System as _, Worker};

use super::state::{State, StateExt as _};
use super::{Partition, System};
use crate::failure::Failure;
use crate::walks::aim::Sighting;

/// A position in the state space of a system.
pub struct Cursor<'a> {
    space: &'a Actors<Partition>,
    worker: Worker<Partition>,
    here: State<'a>,
    before: State<'a>,
}

/// The result of [`Cursor::take`].
#[derive(Clone, Copy, Debug)]
pub struct Taken {
    pub action: Action,
    /// Whether the step has spent a budget, other than by the first send of a batch.
    pub is_failure: bool,
    /// False if the step stutters or leaves the bounds.
    pub has_moved: bool,
    /// See [`System::noting_deviations`].
    pub sighting: Sighting,
    /// The sought goals that the step or its state hits, with a bit for each
    /// [number](Partition::number).
    pub hits: u64,
}

impl Taken {
    /// Whether a walk keeps the step. It keeps one that stutters if the change has acted in it,
    /// because that is how a stall begins.
    #[inline]
    pub fn matters(self) -> bool {
        self.has_moved || self.hits != 0 || self.sighting.acts
    }
}

impl<'a> Cursor<'a> {
    /// Starts in the initial state.
    pub fn new(system: &'a System) -> Self {
        let space = system.space();
        let here = space.start();
        Self { space, worker: space.worker(), before: here.clone(), here }
    }

    /// The rules and the goals.
    #[inline]
    pub fn partition(&self) -> &'a Partition {
        self.space.system()
    }

    /// The current state.
    #[inline]
    pub fn here(&self) -> &State<'a> {
        &self.here
    }

    /// Jumps to a state of the same system.
    #[inline]
    pub fn go_to(&mut self, state: &State<'a>) {
        self.here.clone_from(state);
    }

    /// Lists the enabled actions that are no failure, or are one of this kind.
    #[inline]
    pub fn enabled(&self, failure: Option<Failure>, each: &mut dyn FnMut(Action)) {
        self.space.system().enabled_within(&self.here, self.here.budgets().only(failure), each);
    }

    /// Whether the correct rules would enable other actions; see [`System::noting_deviations`].
    pub fn has_deviating_guard(&self) -> bool {
        let enabled = |partition: &Partition| {
            let mut actions = Vec::new();
            partition.enabled(&self.here, &mut |action| actions.push(action));
            actions
        };
        let partition = self.space.system();
        let reference = partition.reference.as_ref();
        reference.is_some_and(|reference| enabled(&reference.correct) != enabled(partition))
    }

    /// Whether the last step, if it has moved, has changed this node.
    #[inline]
    pub fn has_changed(&self, node: usize) -> bool {
        self.here.local_number(node) != self.before.local_number(node)
    }

    /// Whether steps tell where the change acts; see [`System::noting_deviations`].
    pub fn notes_deviations(&self) -> bool {
        self.partition().reference.is_some()
    }

    /// Whether the current state is a target of a progress property.
    pub fn is_done(&self, progress: Progress) -> bool {
        progress.is_done(&self.partition().view(&self.here))
    }

    /// The sought goals that the current state hits by itself.
    pub fn hits(&self, sought: u64) -> u64 {
        let partition = self.space.system();
        let of_states = sought & !partition.step_goals() & !partition.progress_goals;
        partition.judge(&mut (), &self.here, of_states)
    }

    /// Takes an action if it is enabled, and returns the step if it [matters](Taken::matters). A
    /// broker that has fewer metadata records than the action names applies those that it has.
    pub fn take_if_enabled(&mut self, wanted: Action, sought: u64) -> Option<Taken> {
        let mut found = None;
        self.enabled(Failure::of(wanted), &mut |action| match (action, wanted) {
            (
                Action::ApplyMetadata { broker, records },
                Action::ApplyMetadata { broker: reader, records: most },
            ) if broker == reader && records <= most => found = Some(action),
            _ if action == wanted => found = Some(action),
            _ => {}
        });

        Some(self.take(found?, sought)).filter(|taken| taken.matters())
    }

    /// Takes an enabled action. The current state must hit none of the sought goals.
    pub fn take(&mut self, action: Action, sought: u64) -> Taken {
        let partition = self.space.system();
        let is_failure = self.here.budgets().is_spent_by(action);
        let sighting = Sighting::default();
        let mut taken = Taken { action, is_failure, has_moved: false, sighting, hits: 0 };

        self.before.clone_from(&self.here);
        let mut step = self.space.step(&mut self.worker, &self.before, &mut self.here);
        // This turns `here` into the successor. `step.told` collects what the step has shown.
        partition.take_step(&mut step, action);
        // Undo a step that exceeds the limit on leader epochs.
        if !partition.admits(&mut (), step.state) {
            step.state.clone_from(step.before);
            return taken;
        }

        taken.sighting = step.told.sighting;
        let sought_step_goals = sought & partition.step_goals();
        if sought_step_goals != 0 {
            taken.hits = partition.judge_step(&mut (), action, &step, sought_step_goals);
        }
        drop(step);

        // No property reads the network, so a step that only moves messages cannot hit a goal on
        // states. Nodes and history variables (the *world*) are interned, and compared by number.
        let changes_a_node = (0..self.here.actors()).any(|node| self.has_changed(node));
        let changes_history = self.here.world_number() != self.before.world_number();
        if changes_a_node || changes_history {
            taken.hits |= self.hits(sought);
        }
        taken.has_moved = changes_a_node || self.here != self.before;

        // Guards and properties ask some rules too, outside any reaction.
        if let Some(reference) = &partition.reference {
            taken.sighting = taken.sighting.and(reference.gauge.replace(Sighting::default()));
        }
        taken
    }
}

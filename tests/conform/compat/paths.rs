//! The closed traces and graphs that the checks follow, and the classes of their steps.
//!
//! Two steps are of one *class* if they differ only in numbers. The *core set* is a few paths that
//! together have a step of every class.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged. The marks that begin
//!   with `inner` pass the open value that a wrapper holds in its field `0`.
//! - `renamed! { fn old => new(..) -> Y; }` defines the deprecated method `old`, which calls `new`.

pub mod class {
    use klog_studies::compat::network;
    use klog_studies::compat::state::{State, StateExt as _};
    use klog_studies::compat::system::Outcome;
    use klog_terms::compat::action::Node;
    use klog_terms::compat::{Action, Released, released};
    use klog_terms::{self as today, BrokerView, Image, Message};

    use crate::class::Snapshot;
    pub use crate::class::{uncovered_values as never, *};

    /// Both APIs share the type `Class`, but they differ in one kind of step. Today the
    /// controller's election by comparing logs is a kind of its own. The release counted it as a
    /// clock tick of the controller, which is the closed `Action::RECOVER`.
    impl Released for Class {
        type Open = Self;

        fn to_open(&self) -> Self {
            *self
        }

        fn from_open(open: &Self) -> Self {
            let mut class = *open;
            if class.kind() == Action::RECOVER.to_open().kind() {
                class.kind = Action::RECOVER.kind_index() as u8;
            }
            class
        }
    }

    impl Class {
        /// [`Self::of_step`] for a closed step.
        #[inline]
        pub fn of(before: &State<'_>, action: Action, after: &Outcome<'_>) -> Self {
            let Outcome { row, sent, answers, .. } = after;
            let before = Opened::new(before);
            let after = Opened::new(row);
            released(&Self::between(&before, &after, action.to_open(), sent, answers))
        }
    }

    /// A closed state, with the parts that are read of it converted.
    pub(in crate::compat) struct Opened<'b, 'a> {
        state: &'b State<'a>,
        /// Each broker's state, b1 first.
        views: Vec<BrokerView>,
        /// For each broker, the controller's metadata images that it has not applied yet.
        unread_images: Vec<Vec<Image>>,
        image: Image,
    }

    impl<'b, 'a> Opened<'b, 'a> {
        pub fn new(state: &'b State<'a>) -> Self {
            let image = state.controller().image.to_open();
            let mut views = Vec::new();
            let mut unread_images = Vec::new();
            for broker in 1..=image.brokers.len() as Node {
                views.push(state.broker(broker).to_open());
                let unread = network::unread(state, broker).map(network::image_of);
                unread_images.push(unread.map(Released::to_open).collect());
            }
            Self { state, views, unread_images, image }
        }
    }

    impl Snapshot for Opened<'_, '_> {
        fn view_of(&self, broker: Node) -> &BrokerView {
            &self.views[usize::from(broker) - 1]
        }

        fn image(&self) -> &Image {
            &self.image
        }

        fn unread_image(&self, broker: Node, position: usize) -> Option<&Image> {
            self.unread_images[usize::from(broker) - 1].get(position)
        }

        fn delivered_by(&self, action: today::Action) -> Option<&Message> {
            Some(&network::delivered(self.state, released(&action))?.envelope.message)
        }
    }
}

pub mod core_set {
    use std::collections::{BTreeMap, BTreeSet};
    use std::path::Path;

    use klog_studies::compat::catalogue::catalogue;
    use klog_studies::compat::scenario::Scenario;
    use klog_terms::compat::trace::Bounds;
    use klog_terms::compat::{Action, Trace, all_open, released};

    use super::class::Class;
    use crate::compat::convert::recorded;
    pub use crate::core_set::NAME;
    use crate::core_set::{self as today, ClassifiedPath as Open};
    pub use ClassifiedPath as Way;

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct ClassifiedPath for Open {
            bounds: Bounds,
            steps: Vec<(Action, Class)> as classified,
        }
    }

    mod classified {
        use klog_terms as today;
        use klog_terms::compat::{Action, Released as _, released};

        use super::Class;

        #[inline]
        pub fn to_open(steps: &[(Action, Class)]) -> Vec<(today::Action, Class)> {
            steps.iter().map(|(action, class)| (action.to_open(), *class)).collect()
        }

        #[inline]
        pub fn from_open(steps: &[(today::Action, Class)]) -> Vec<(Action, Class)> {
            steps.iter().map(|(action, class)| (released(action), released(class))).collect()
        }
    }

    impl ClassifiedPath {
        klog_terms::delegate! {
            to Open;
            fn trace(self: &Self as open_ref) -> Trace as open;
        }
    }

    #[derive(Debug, Default)]
    pub struct CoreSet {
        /// The number of transitions in each class.
        pub classes: BTreeMap<Class, u64>,
        /// The paths that cover the classes.
        pub ways: Vec<ClassifiedPath>,
        /// The faulty protocols that none of those paths tells from the correct one. Each is listed
        /// by name, with a trace on which it does differ.
        pub untold: Vec<(String, Trace)>,
    }

    #[inline]
    pub fn core_set(scenarios: &[Scenario], threads: usize) -> CoreSet {
        // Today's code does the work, and the rest converts its result to the release's terms.
        let set = today::core_set(&all_open(scenarios), threads);

        // Two of today's classes can be one class of the release, so add up their counts.
        let mut classes = BTreeMap::new();
        for (class, edges) in &set.classes {
            *classes.entry(released(class)).or_default() += edges;
        }

        // `untold` has counterexamples by the name of their protocol. Keep those that the release
        // knew.
        let known: BTreeSet<String> = catalogue().into_iter().map(|entry| entry.name).collect();
        let untold = set.untold.iter().filter(|(name, _)| known.contains(name));
        let untold = untold.map(|(name, trace)| (name.clone(), recorded::from_open(trace)));
        CoreSet { classes, ways: released(&set.ways), untold: untold.collect() }
    }

    klog_terms::delegate! {
        to today;
        fn default_scenarios() -> Vec<Scenario> as open;
        fn classes_of(trace: &Trace as open_ref) -> Vec<Class> as open;
    }

    #[inline]
    pub fn committed(here: &Path) -> Result<BTreeSet<Class>, String> {
        Ok(today::committed(here)?.iter().map(released).collect())
    }
}

pub mod files {
    use std::path::Path;

    use klog_terms::compat::Trace;

    use crate::files as today;
    pub use crate::files::{checkout_around, committed, find};

    klog_terms::delegate! {
        to today;
        fn read(path: &Path) -> Result<Trace, String> as open;
    }
}

pub mod graph {
    use std::ops::Range;

    use klog_studies::compat::state::State;
    use klog_studies::compat::system::{Outcome, System};
    use klog_terms::compat::{Action, released};

    use crate::graph::Graph as Open;
    pub use crate::graph::OUTSIDE;

    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Edge<M> {
        pub action: Action,
        /// The number of the state that the step leads to.
        pub to: u32,
        /// What the caller of [`Graph::explore`] has noted about the step.
        pub mark: M,
    }

    /// The open graph, which has no marks, and its edges again with closed actions and the caller's
    /// marks.
    #[derive(Clone, Debug)]
    pub struct Graph<M>(Open<()>, Vec<Edge<M>>);

    impl<M> Graph<M> {
        /// Explores every state of the system. `label` describes each edge, on any of the threads,
        /// and `to_mark` then turns each label into the mark that the edge keeps.
        pub fn explore<L: Send>(
            system: &System,
            threads: usize,
            label: impl Fn(&State<'_>, Action, &Outcome<'_>) -> L + Sync,
            mut to_mark: impl FnMut(L) -> M,
        ) -> Self {
            let mut marks = Vec::new();
            let open = Open::explore(
                system.as_open(),
                threads,
                |before, action, after| {
                    let after = system.closed_outcome(after);
                    label(&system.closed_state(before), released(&action), &after)
                },
                |label| marks.push(to_mark(label)),
            );

            // `to_mark` was called in the order of the edges.
            let marked = open.edges().iter().zip(marks);
            let edges = marked
                .map(|(edge, mark)| Edge { action: released(&edge.action), to: edge.to, mark })
                .collect();
            Self(open, edges)
        }

        pub fn edges(&self) -> &[Edge<M>] {
            &self.1
        }

        klog_terms::delegate! {
            to Open;
            fn states(self: &Self as inner_ref) -> usize;
            fn span(self: &Self as inner_ref, state: u32) -> Range<usize>;
            fn state_of(self: &Self as inner_ref, edge: usize) -> u32;
        }
    }
}

pub mod script {
    use klog_studies::compat::state::State;
    use klog_studies::compat::system::{Outcome, System};
    use klog_terms::compat::{Action, Released as _, Trace, released};

    use crate::compat::convert::recorded;
    use crate::script as today;
    pub use {TraceBuilder as Scribe, with_fingerprint as sign};

    pub struct TraceBuilder<'a> {
        system: &'a System,
        open: today::TraceBuilder<'a>,
    }

    impl<'a> TraceBuilder<'a> {
        #[inline]
        pub fn new(system: &'a System, scenario: &str) -> Self {
            Self { system, open: today::TraceBuilder::new(system.as_open(), scenario) }
        }

        pub fn build(
            &self,
            actions: impl IntoIterator<Item = Action>,
            mut visit: impl FnMut(&State<'_>, Action, &Outcome<'_>),
        ) -> Trace {
            let actions = actions.into_iter().map(|action| action.to_open());
            recorded::from_open(&self.open.build(actions, |before, action, after| {
                let after = self.system.closed_outcome(after);
                visit(&self.system.closed_state(before), released(&action), &after);
            }))
        }

        klog_terms::renamed! {
            fn write => build(
                self: &Self,
                actions: impl IntoIterator<Item = Action>,
                visit: impl FnMut(&State<'_>, Action, &Outcome<'_>),
            ) -> Trace;
        }
    }

    klog_terms::delegate! {
        to today;
        fn with_fingerprint(trace: Trace as open) -> Trace as open;
    }
}

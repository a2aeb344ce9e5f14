//! The mutants of the closed faults.
//!
//! A *fault* is a broken rule of the model, and its *mutant* is the same bug in the real code. A
//! check *kills* a mutant by noticing it. The *corpus* has the traces and the state graphs that the
//! checks follow.
//!
//! This file keeps the API of the releases up to 0.2. Their types are *closed*, which means that
//! they cannot gain a field or a variant, and today's types are *open*. `to_open` converts a closed
//! value, and `released` converts back. The macros read as follows:
//!
//! - `closed! { pub struct A for B { x: X as open, y: Y, } }` defines the closed type `A`, and its
//!   conversions to and from the open type `B`. They convert `x` and clone `y`. `as known_faults`
//!   drops the faults that the release did not have.
//! - `delegate! { to T; fn f(x: &X as open_ref) -> Y as open; }` defines `pub fn f(x: &X) -> Y {
//!   released(&T::f(&x.to_open())) }`. What has no `as` is passed unchanged. `open`, `open_slice`
//!   and `open_system` convert an argument that is a value, a slice or a system.
//! - `renamed! { fn old => new(..) -> Y; }` defines the deprecated method `old`, which calls `new`.

use klog_studies::compat::fault::Fault;

use super::convert::known_faults;
use crate::mutants as today;
pub use crate::mutants::{inconsistencies, inconsistencies as gaps};
pub use {activate as make, switches as mistakes};

#[inline]
pub fn mutants() -> impl Iterator<Item = Fault> {
    known_faults::from_open(&today::mutants().collect::<Vec<_>>()).into_iter()
}

klog_terms::delegate! {
    to today;
    fn switches(faults: &[Fault] as open_slice) -> Result<Vec<&'static str>, String>;
    fn activate(faults: &[Fault] as open_slice) -> Result<(), String>;
}

pub mod bugs {
    use std::collections::BTreeMap;

    use klog_terms::compat::Trace;

    use super::kill::NamedTrace;
    use super::{Fault, known_faults};
    use crate::anomalies::checker::Class;
    use crate::mutants::bugs::{self as today, Bug as Open};
    use klog_replay::replay::FollowSummary;

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Bug for Open {
            trace: String,
            faults: Vec<Fault> as known_faults,
            property: String,
            steps: usize,
            followed: Result<FollowSummary, String>,
            stopped: Option<String>,
            parted: Result<usize, String>,
        }
    }

    impl Bug {
        klog_terms::delegate! {
            to Open;
            fn is_reproduced(self: &Self as open_ref) -> bool;
        }

        klog_terms::renamed! { fn is_shown => is_reproduced(self: &Self) -> bool; }
    }

    klog_terms::delegate! {
        to today;
        fn bugs(traces: &[NamedTrace] as open_slice) -> Vec<Bug> as open;
        fn compare_histories(trace: &Trace as open_ref) -> Result<(), String>;
        fn count_anomalies(faults: &[Fault] as open_slice, runs: u64)
            -> Option<BTreeMap<Class, usize>>;
    }
}

pub mod kill {
    use std::path::Path;
    use std::sync::Arc;

    use klog_studies::compat::system::System;
    use klog_terms::compat::{Released as _, Trace, all_open, released};

    use super::{Fault, graphs};
    use crate::mutants::kill::{self as today, Corpus as OpenCorpus, Verdict as OpenVerdict};
    pub use crate::mutants::kill::{Check, Kill, SCENARIOS};

    pub type Graph = (&'static str, Arc<System>);

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct NamedTrace for today::NamedTrace {
            name: String,
            trace: Trace as open,
        }
    }

    klog_terms::closed! {
        pub struct Corpus for OpenCorpus {
            random: Vec<NamedTrace> as open,
            committed: Vec<NamedTrace> as open,
            core: Vec<NamedTrace> as open,
            graphs: Vec<Graph> as graphs,
        }
    }

    impl Corpus {
        klog_terms::delegate! {
            to OpenCorpus;
            fn load(here: &Path) -> Result<Self, String> as open;
        }

        #[inline]
        pub fn graphs_for(&self, fault: Fault) -> Result<Vec<Graph>, String> {
            Ok(graphs::from_open(&self.to_open().graphs_for(fault.to_open())?))
        }

        klog_terms::renamed! { fn gather => load(here: &Path) -> Result<Self, String>; }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Verdict for OpenVerdict {
            fault: Fault as open,
            noticed: [Kill; Check::ALL.len()],
        }
    }

    impl Verdict {
        klog_terms::delegate! {
            to OpenVerdict;
            fn survives(self: &Self as open_ref) -> bool;
            fn is_unexpected(self: &Self as open_ref) -> bool;
        }
    }

    klog_terms::delegate! {
        to today;
        fn total_steps(traces: &[NamedTrace] as open_slice) -> usize;
    }

    /// Runs the checks on the mutant of each fault. `on_result` sees each verdict, and all of them
    /// are returned.
    pub fn run(
        faults: &[Fault],
        corpus: &Corpus,
        threads: usize,
        on_result: impl Fn(&Verdict),
    ) -> Result<Vec<Verdict>, String> {
        let on_result = |verdict: &OpenVerdict| on_result(&released(verdict));
        released(&today::run(&all_open(faults), &corpus.to_open(), threads, on_result))
    }
}

/// Converts a field that is marked `as graphs`: a list of systems, each with its name.
mod graphs {
    use std::sync::Arc;

    use klog_studies::compat::system::System;

    use super::kill::Graph;
    use crate::mutants::kill as today;

    #[inline]
    pub fn to_open(graphs: &[Graph]) -> Vec<today::Graph> {
        graphs.iter().map(|(name, system)| (*name, Arc::clone(system.as_open()))).collect()
    }

    #[inline]
    pub fn from_open(graphs: &[today::Graph]) -> Vec<Graph> {
        let closed = |system| System::of_open(system).expect("only faults of the release");
        graphs.iter().map(|(name, system)| (*name, Arc::new(closed(system)))).collect()
    }
}

pub mod reasons {
    pub use crate::mutants::reasons::{NO_MUTANT as NO_PLACE, *};
}

pub mod report {
    use klog_terms::compat::{Released as _, all_open};

    use super::bugs::Bug;
    use super::kill::{Corpus, Verdict};
    use crate::mutants::report as today;
    pub use crate::mutants::report::{Figures, summary};

    impl Figures {
        /// [`Self::new`] for closed results.
        #[inline]
        pub fn of(verdicts: &[Verdict], bugs: &[Bug], corpus: &Corpus) -> Self {
            Self::new(&all_open(verdicts), &all_open(bugs), &corpus.to_open())
        }
    }

    klog_terms::delegate! {
        to today;
        fn unexpected(verdicts: &[Verdict] as open_slice, bugs: &[Bug] as open_slice)
            -> Vec<String>;
        fn describe_verdict(verdict: &Verdict as open_ref) -> String;
        fn describe_bugs(bugs: &[Bug] as open_slice) -> String;
        fn markdown(
            verdicts: &[Verdict] as open_slice,
            bugs: &[Bug] as open_slice,
            corpus: &Corpus as open_ref,
        ) -> String;
    }
}

pub mod syntax {
    use klog_terms::compat::Released as _;

    use super::kill::{Corpus, Graph};
    use crate::mutants::syntax as today;
    pub use crate::mutants::syntax::{Outcome as Fate, describe as told, *};
    pub use run as judge;

    pub fn run(
        corpus: &Corpus,
        graphs: &[Graph],
        threads: usize,
        on_result: impl Fn(&Change),
    ) -> Vec<Change> {
        today::run(&corpus.to_open(), &super::graphs::to_open(graphs), threads, on_result)
    }
}

// The remaining modules are former paths, with the former names of the items above.
pub mod judge {
    pub use super::kill::{Check as Way, Kill as Notice, Verdict, run as judge};
}

pub mod means {
    pub use super::kill::{
        Corpus as Means, Graph, NamedTrace as Named, SCENARIOS, total_steps as steps,
    };
}

pub mod page {
    pub use super::report::{
        Figures, describe_bugs as human, describe_verdict as told, markdown, summary, unexpected,
    };
}

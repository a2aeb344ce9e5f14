//! The suite, the cases, the catalogue of traces and the TLA+ port, as far as the closed types can
//! express them.
//!
//! These are the paths of the releases up to 0.2. A *closed* type has exactly the released fields
//! and variants. `to_open` converts one to its *open* counterpart in `today`, which does the work,
//! and `released` converts back. The macro `closed!` defines both: it converts a field that is
//! marked `as open`, and gives the fields after `else`, which only the open type has, those values.
//!
//! A *fault* is a known change that breaks one of the protocol's rules. The *former rules* are
//! klog's rules as that release had them, before later fixes. The *safeguards* are klog's later
//! defences against a *wrong disk*, which has been rolled back or altered unnoticed. A *goal* is a
//! property to violate, or a *witness*: a situation that a search should reach. A *scenario* is a
//! named set of bounds for a search.

pub mod bench {
    pub use crate::bench::{Measurement as Measured, *};
}

pub mod cases {
    use crate::cases as today;
    pub use crate::cases::{LEGEND, markdown};
    use crate::compat::fault::Fault;
    pub use {CATEGORIES as PARTS, Category as Part, Coverage as How};

    klog_terms::closed! {
        #[derive(Clone, Copy, Debug)]
        pub struct Case for today::Case {
            code: &'static str,
            title: &'static str,
            report: &'static str,
            how: Coverage as open,
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Copy, Debug)]
        pub enum Coverage for today::Coverage {
            Fault(fault: Fault as open),
            Script(name: &'static str),
            Test(name: &'static str),
            NotHere { why: &'static str, nearest: &'static str },
        }
    }

    #[derive(Clone, Copy, Debug)]
    pub struct Category {
        pub title: &'static str,
        pub cases: &'static [Case],
    }

    /// Converts the cases of a category at compile time, because the released table is a constant.
    const fn closed<const N: usize>(cases: &[today::Case]) -> [Case; N] {
        let newer = Coverage::NotHere { why: "only a newer fault covers it", nearest: "" };
        // A `const fn` cannot collect an iterator, so it overwrites an array of blank cases.
        let mut closed = [Case { code: "", title: "", report: "", how: newer }; N];
        let mut index = 0;
        while index < N {
            let today::Case { code, title, report, how } = cases[index];
            let how = match how {
                today::Coverage::Fault(fault) => match Fault::of(fault) {
                    Some(fault) => Coverage::Fault(fault),
                    None => newer,
                },
                today::Coverage::Script(name) => Coverage::Script(name),
                today::Coverage::Test(name) => Coverage::Test(name),
                today::Coverage::NotHere { why, nearest } => Coverage::NotHere { why, nearest },
            };
            closed[index] = Case { code, title, report, how };
            index += 1;
        }
        closed
    }

    /// Converts today's category at this index. It is a macro because each category needs an array
    /// of its own length.
    ///
    /// `category!(0)` expands to a `Category` with the title of `today::CATEGORIES[0]`, and with
    /// that category's cases as `closed` converts them.
    macro_rules! category {
        ($index:literal) => {{
            const OPEN: today::Category = today::CATEGORIES[$index];
            Category { title: OPEN.title, cases: &closed::<{ OPEN.cases.len() }>(OPEN.cases) }
        }};
    }

    pub const CATEGORIES: [Category; 10] = [
        category!(0),
        category!(1),
        category!(2),
        category!(3),
        category!(4),
        category!(5),
        category!(6),
        category!(7),
        category!(8),
        category!(9),
    ];

    #[inline]
    pub fn cases() -> impl Iterator<Item = &'static Case> {
        CATEGORIES.iter().flat_map(|category| category.cases)
    }

    impl Case {
        #[inline]
        pub fn line(&self) -> String {
            klog_terms::compat::Released::to_open(self).line()
        }
    }
}

pub mod catalogue {
    use klog_terms::compat::bounds::Bounds;
    use klog_terms::compat::{Action, Released as _, Trace, released};

    use crate::catalogue as today;
    use crate::compat::protocol::Protocol;
    use klog_search::compat::job::under;
    use klog_search::scenario::wrong_disks_of;
    pub use {Entry as Wanted, PathSource as PathOf, TraceFile as Recorded};

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct Entry for today::Entry {
            name: String,
            scenario: &'static str,
            path: PathSource as open,
            protocol: Protocol as open,
            row: &'static str,
        } else {
            wrong_disks: None,
            elections: klog_terms::Elections::USUAL,
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub struct TraceFile for today::TraceFile {
            file: String,
            trace: Trace as open,
        }
    }

    klog_terms::closed! {
        #[derive(Clone, Debug)]
        pub enum PathSource for today::PathSource {
            Search,
            Script(bounds: Bounds, steps: Vec<Action> as open),
        }
    }

    /// Lists the traces that the release had, by starting from today's list and undoing what has
    /// changed. An entry says how to record one trace: in which scenario, under which protocol, and
    /// up to which goal. Its `row` is the id of that goal.
    #[inline]
    pub fn catalogue() -> Vec<Entry> {
        // Leave out the traces that need what the release lacked. In this order, that is a newer
        // fault, a wrong disk, the safeguards (which `is_klog` tests for), and the scripted outage.
        let mut entries = today::catalogue();
        entries.retain(|entry| Protocol::can_express(&entry.protocol));
        entries.retain(|entry| wrong_disks_of(entry.scenario).is_none());
        entries.retain(|entry| !entry.protocol.is_klog());
        entries.retain(|entry| entry.scenario != crate::scripts::OUTAGE);

        // Today the trace of this name has another scenario and goal. The released one loses a
        // committed record on two brokers.
        for entry in entries.iter_mut().filter(|entry| entry.name == "without-epochs") {
            entry.scenario = "shutdown";
            entry.row = "committed-survives";
        }

        // Under the former rules, two more scenarios show the error NEW_LEADER_ELECTED (108). Each
        // gets a copy of the entry that shows it today.
        let shown = entries.iter().find(|entry| entry.name == "reassign-error-108").cloned();
        let shown = shown.expect("the catalogue has it");
        for scenario in ["put-back", "reassign-twice"] {
            let name = format!("{scenario}-{}", shown.row);
            entries.push(today::Entry { name, scenario, ..shown.clone() });
        }
        released(&entries)
    }

    impl Entry {
        /// Finds the path, and records its traces. Returns `None` if there is no such path.
        #[inline]
        pub fn record(&self) -> Option<Vec<TraceFile>> {
            let wrong_disks = wrong_disks_of(self.scenario);
            let entry = today::Entry { wrong_disks, ..self.to_open() };
            let mut files: Vec<TraceFile> = released(&entry.record()?);
            for file in &mut files {
                // A counterexample is recorded twice: with its faults, and under the correct rules.
                // Only the first trace lists the faults, and `under` gives them their released
                // names.
                if file.trace.header.faults == entry.protocol.without_former_rules().fault_names() {
                    file.trace = under(&self.protocol, file.trace.clone());
                }
            }
            Some(files)
        }
    }
}

pub mod scripts {
    use klog_terms::compat::bounds::Bounds;
    use klog_terms::compat::{Action, released};

    use crate::compat::protocol::Protocol;
    use crate::scripts as today;

    /// A script's name, its protocol, the id of its goal, its bounds and its steps.
    pub type Script = (&'static str, Protocol, &'static str, Bounds, Vec<Action>);

    #[inline]
    pub fn scripts() -> Vec<Script> {
        let closed = |(name, protocol, row, bounds, steps): today::Script| {
            Protocol::can_express(&protocol)
                .then(|| (name, released(&protocol), row, bounds, released(&steps)))
        };
        today::scripts().into_iter().filter_map(closed).collect()
    }
}

pub mod suite {
    use klog_terms::compat::bounds::Bounds;
    use klog_terms::compat::{Released as _, released};

    use crate::compat::fault::{Detection, Fault};
    use crate::compat::protocol::Protocol;
    use crate::compat::report::{Expectation, Job};
    use crate::compat::search::{Checks, Goal};
    use crate::suite as today;
    pub use SuiteRun as Expected;
    use klog_protocol::rules::Rules;
    use klog_search::compat::job::{closed_pairs, open_pairs};

    /// One search of a suite, with its expected result.
    #[derive(Clone, Debug)]
    pub struct SuiteRun {
        pub scenario: &'static str,
        pub protocol: Protocol,
        /// The expected violations, each with the length of its shortest counterexample.
        pub violated: Vec<(Goal, usize)>,
        /// If set, the search looks only for this goal.
        pub only: Option<Goal>,
        /// Whether to check progress too.
        pub asked: Checks,
        pub symmetry: bool,
        /// The depth limit.
        pub levels: Option<u32>,
    }

    impl SuiteRun {
        #[inline]
        pub fn job(&self) -> Job {
            let run = today::SuiteRun {
                scenario: self.scenario,
                protocol: self.protocol.to_open(),
                violated: open_pairs(&self.violated),
                only: self.only.to_open(),
                asked: self.asked,
                symmetry: self.symmetry,
                levels: self.levels,
            };
            let mut job = run.job();

            // The job keeps this run's closed protocol as it is. So only a placeholder is converted
            // back with the other fields.
            job.protocol = Protocol::klog().to_open();
            Job { protocol: self.protocol.clone(), ..released(&job) }
        }
    }

    /// Keeps the runs that the release had: those without a newer fault or one of recovery.
    #[inline]
    fn closed(runs: Vec<today::SuiteRun>) -> Vec<SuiteRun> {
        let closed = |run: today::SuiteRun| {
            let protocol = Protocol::with_faults_of(&run.protocol);
            let protocol = protocol.filter(|protocol| protocol.own.is_empty())?;
            Some(SuiteRun {
                scenario: run.scenario,
                violated: with_former_length(&protocol, closed_pairs(&run.violated)),
                protocol,
                only: released(&run.only),
                asked: run.asked,
                symmetry: run.symmetry,
                levels: run.levels,
            })
        };
        runs.into_iter().filter_map(closed).collect()
    }

    #[inline]
    pub fn expectation(name: &str, protocol: &Protocol, bounds: &Bounds) -> Option<Expectation> {
        if !protocol.own.is_empty() {
            return None;
        }
        let mut expected: Expectation =
            released(&today::expectation(name, &protocol.to_open(), bounds)?);
        expected.violated = with_former_length(protocol, expected.violated);
        Some(expected)
    }

    /// Replaces the expected length of a single fault's counterexample by the released one, because
    /// the former rules may allow a shorter path. `caught` has the goal that the fault violates,
    /// and that length.
    #[inline]
    fn with_former_length(protocol: &Protocol, violated: Vec<(Goal, usize)>) -> Vec<(Goal, usize)> {
        let [fault] = protocol.faults[..] else { return violated };
        let Detection::By(_, goal, steps) = fault.info().caught else { return violated };
        let with_length = |(other, length)| (other, if other == goal { steps } else { length });
        violated.into_iter().map(with_length).collect()
    }

    #[inline]
    pub fn suite() -> Vec<SuiteRun> {
        closed(today::suite())
    }

    #[inline]
    pub fn deep() -> Vec<SuiteRun> {
        closed(today::deep())
    }

    #[inline]
    pub fn faults_of_rule(rule: &str) -> Vec<Fault> {
        let Some(rule) = Rules::info(rule) else { return Vec::new() };
        today::faults_of_rule(rule.name).into_iter().filter_map(Fault::of).collect()
    }

    #[inline]
    pub fn of_fault(fault: Fault) -> Vec<SuiteRun> {
        closed(today::of_fault(fault.to_open()))
    }
}

pub mod twin {
    pub use crate::twin::{
        ActionName as Published, Arguments as Who, LeaderAndIsr as Said, Permutation as Order, *,
    };

    pub mod async_isr {
        pub use crate::twin::async_isr::{VersionedIsr as Versioned, *};
    }

    pub mod run {
        use klog_terms::compat::released;
        use levelwise::ResumeError;

        use crate::compat::report::Report;
        use crate::twin::run as today;
        pub use crate::twin::run::{Job, Spec, Spec as Published};
        use klog_search::{Files, Limits};

        #[inline]
        pub fn run(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
            Ok(released(&today::run(job, limits, files)?))
        }

        #[inline]
        pub fn run_twice(job: &Job, limits: &Limits, files: &Files) -> Result<Report, ResumeError> {
            Ok(released(&today::run_twice(job, limits, files)?))
        }
    }
}

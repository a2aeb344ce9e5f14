//! Former names of public items, kept so that existing programs still compile.
//!
//! Each module here is re-exported by the live module whose old names it holds.

#![allow(missing_docs, reason = "each item names its replacement")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klog_trace::open::action::Node;
use klog_trace::open::bounds::Bounds;
use klog_trace::open::{Action, ClientResponse, Trace, World};
use serde_json::Value;

use crate::adapter::{Cluster, Fault, Storage};
use crate::anomalies::checker::{Class, Consumer, History};
use crate::anomalies::clients::{Clients, ClusterClients, PollResponse, Step};
use crate::anomalies::faults::FaultSearch;
use crate::log_validation::batch::CpuTimer;
use crate::log_validation::corrupt::EditableLogs;
use crate::log_validation::logs::{EventKind, Log, Logs, Run};
use crate::log_validation::simulator::Simulation;
use crate::log_validation::validator::{StepVisitor, Validator, Verdict};
use crate::rng::SplitMix64;

pub mod root {
    /// Moved to [`crate::rng`].
    pub mod chance {
        pub use crate::rng::{SplitMix64 as Dice, XorShift as Stream};
    }

    /// Moved to [`crate::log_validation`].
    pub mod back {
        /// Moved to [`crate::log_validation::validator`].
        pub mod accept {
            pub use crate::log_validation::validator::Verdict;

            #[deprecated(note = "renamed to `log_validation::validator::StepVisitor`")]
            pub type Seen<'s, 'a> = crate::log_validation::validator::StepVisitor<'s, 'a>;

            #[deprecated(note = "renamed to `log_validation::validator::Validator`")]
            pub type Judge<'a> = crate::log_validation::validator::Validator<'a>;
        }

        /// Moved to [`crate::log_validation::bounds`].
        pub mod bounds {
            pub use crate::log_validation::bounds::{all, change, usual};
        }

        /// Moved to [`crate::log_validation::batch`].
        pub mod clock {
            #[deprecated(note = "renamed to `log_validation::batch::CpuTimer`")]
            pub type Work = crate::log_validation::batch::CpuTimer;
        }

        /// Moved to [`crate::log_validation::corrupt`].
        pub mod corrupt {
            pub use crate::log_validation::corrupt::{
                Change, Controls, EditableLogs as Taken, UNEXPLAINED, control,
            };
        }

        /// Moved to [`crate::log_validation::logs`].
        pub mod event {
            pub use crate::log_validation::logs::{
                EventKind as Took, FORMAT, Header, HeartbeatKind as Says, VERSION, write_event,
                write_line,
            };

            #[deprecated(note = "renamed to `log_validation::logs::SentMessage`")]
            pub type Sent = crate::log_validation::logs::SentMessage;

            #[deprecated(note = "renamed to `log_validation::logs::EventData`")]
            pub type Did = crate::log_validation::logs::EventData;

            #[deprecated(note = "renamed to `log_validation::logs::Footer`")]
            pub type End = crate::log_validation::logs::Footer;

            #[deprecated(note = "renamed to `log_validation::logs::STATE_KEY`")]
            pub const SHOWS: &str = crate::log_validation::logs::STATE_KEY;
        }

        /// Moved to [`crate::log_validation::coverage`].
        pub mod explore {
            use klog_trace::open::bounds::Bounds;

            use crate::adapter::Fault;
            pub use crate::log_validation::coverage::Schedule as Guide;
            use crate::log_validation::coverage::{Coverage, Schedule};

            #[deprecated(note = "renamed to `log_validation::coverage::Coverage`")]
            pub type Seen = Coverage;

            #[deprecated(note = "renamed to `log_validation::coverage::measure`")]
            pub fn explore(
                bounds: &Bounds,
                schedule: Schedule,
                seed: u64,
                steps: usize,
                into: &mut Coverage,
            ) -> Result<(), Fault> {
                crate::log_validation::coverage::measure(bounds, schedule, seed, steps, into)
            }
        }

        /// Moved to [`crate::log_validation::logs`].
        pub mod join {
            use klog_trace::open::action::Node;

            use crate::log_validation::logs::EventKind;
            pub use crate::log_validation::logs::{Event, Log, Run, line_of};

            #[deprecated(note = "renamed to `log_validation::logs::parse_error`")]
            pub fn misread(name: &str, line: usize, error: &serde_json::Error) -> String {
                crate::log_validation::logs::parse_error(name, line, error)
            }

            #[deprecated(note = "renamed to `log_validation::logs::ends_incarnation`")]
            pub fn ends_a_life(took: EventKind) -> bool {
                crate::log_validation::logs::ends_incarnation(took)
            }

            #[deprecated(note = "renamed to `log_validation::logs::process_name`")]
            pub fn name_of(process: Node) -> String {
                crate::log_validation::logs::process_name(process)
            }
        }

        /// Moved to [`crate::log_validation::batch`].
        pub mod many {
            pub use crate::log_validation::batch::{
                Batch, Tally, bounds_of, fingerprint, run, simulate,
            };
            use crate::log_validation::logs::{Logs, Run};

            #[deprecated(note = "renamed to `log_validation::batch::MAX_CACHED_STATES`")]
            pub const REMEMBERED: usize = crate::log_validation::batch::MAX_CACHED_STATES;

            #[deprecated(note = "renamed to `log_validation::batch::RejectedRun`")]
            pub type Refused = crate::log_validation::batch::RejectedRun;

            #[deprecated(note = "renamed to `log_validation::logs::parse_run`")]
            pub fn joined(run: &str, logs: &Logs) -> Result<Run, String> {
                crate::log_validation::logs::parse_run(run, logs)
            }
        }

        /// Moved to [`crate::log_validation::simulator`].
        pub mod recorder {
            pub use crate::log_validation::logs::Logs;
            pub use crate::log_validation::simulator::Recorder;

            #[deprecated(note = "renamed to `log_validation::simulator::Outputs`")]
            pub type Part = crate::log_validation::simulator::Outputs;

            #[deprecated(note = "renamed to `log_validation::logs::log_file_name`")]
            pub fn name_of_log(process: usize) -> String {
                crate::log_validation::logs::log_file_name(process)
            }
        }

        /// Moved to [`crate::log_validation::validator`].
        pub mod refusal {
            pub use crate::log_validation::validator::Reason as Why;

            #[deprecated(note = "renamed to `log_validation::validator::Rejection`")]
            pub type Refusal = crate::log_validation::validator::Rejection;
        }

        /// Moved to [`crate::log_validation::validator`].
        pub mod search {
            #[deprecated(note = "renamed to `log_validation::validator::MAX_REORDER_STATES`")]
            pub const MOST: usize = crate::log_validation::validator::MAX_REORDER_STATES;
        }

        /// Moved to [`crate::log_validation::simulator`].
        pub mod simulate {
            pub use crate::log_validation::simulator::Simulation;
        }
    }
}

pub mod anomalies {
    /// Moved to [`crate::anomalies::faults`].
    pub mod broken {
        pub use crate::anomalies::faults::why_never;

        #[deprecated(note = "renamed to `anomalies::faults::FaultSearch`")]
        pub type Broken = crate::anomalies::faults::FaultSearch;
    }

    /// Moved to [`crate::anomalies::clients`].
    pub mod code {
        use klog_trace::open::Trace;

        use crate::adapter::Storage;
        use crate::anomalies::checker::History;

        #[deprecated(note = "renamed to `anomalies::clients::ClusterClients`")]
        pub type Watch = crate::anomalies::clients::ClusterClients;

        #[deprecated(note = "renamed to `anomalies::clients::code_history`")]
        pub fn history<D: Storage>(
            trace: &Trace,
            on_ready: impl FnOnce(),
        ) -> Result<History, String> {
            crate::anomalies::clients::code_history::<D>(trace, on_ready)
        }
    }

    /// Moved to [`crate::anomalies::clients`].
    pub mod consumers {
        pub use crate::anomalies::clients::{Clients, PollResponse as Answer, Step};
    }

    /// Moved to [`crate::anomalies::checker`].
    pub mod history {
        pub use crate::anomalies::checker::{Consumer, History, Outcome};

        #[deprecated(note = "renamed to `anomalies::checker::Record`")]
        pub type Polled = crate::anomalies::checker::Record;
    }

    /// Moved to [`crate::anomalies::checker`].
    pub mod judge {
        use crate::anomalies::checker::History;
        pub use crate::anomalies::checker::{Anomaly, Class, Operation};

        #[deprecated(note = "renamed to `anomalies::checker::check`")]
        pub fn judge(history: &History) -> Vec<Anomaly> {
            crate::anomalies::checker::check(history)
        }

        #[deprecated(note = "renamed to `anomalies::checker::check_combined`")]
        pub fn together(history: &History) -> Vec<Anomaly> {
            crate::anomalies::checker::check_combined(history)
        }
    }

    /// Moved to [`crate::mutants::bugs`].
    #[cfg(feature = "mutants")]
    pub mod mistaken {
        use std::collections::BTreeMap;

        use klog_model::open::protocol::fault::Fault;
        use klog_trace::open::Trace;

        use crate::anomalies::checker::Class;

        #[deprecated(note = "renamed to `mutants::bugs::compare_histories`")]
        pub fn sees_the_same(trace: &Trace) -> Result<(), String> {
            crate::mutants::bugs::compare_histories(trace)
        }

        #[deprecated(note = "renamed to `mutants::bugs::count_anomalies`")]
        pub fn simulate(faults: &[Fault], runs: u64) -> Option<BTreeMap<Class, usize>> {
            crate::mutants::bugs::count_anomalies(faults, runs)
        }
    }

    /// Moved to [`crate::anomalies::clients`].
    pub mod model {
        use klog_model::open::system::{Outcome, System};
        use klog_trace::open::Action;

        use crate::anomalies::checker::History;
        use crate::anomalies::clients::Clients;

        #[deprecated(note = "renamed to `anomalies::clients::after_model_step`")]
        pub fn look(clients: &mut Clients, system: &System, action: Action, outcome: &Outcome<'_>) {
            crate::anomalies::clients::after_model_step(clients, system, action, outcome);
        }

        #[deprecated(note = "renamed to `anomalies::clients::model_history`")]
        pub fn history(system: &System, actions: &[Action]) -> Result<History, String> {
            crate::anomalies::clients::model_history(system, actions)
        }
    }

    /// Moved to [`crate::anomalies::faults`].
    pub mod shortest {
        pub use crate::anomalies::faults::shortest;
    }

    /// Moved to [`crate::anomalies::clients`].
    pub mod traces {
        use klog_model::open::system::System;
        use klog_trace::open::Trace;

        pub use crate::anomalies::clients::TraceError as Trouble;
        use crate::anomalies::clients::{TraceAnomalies, TraceError};

        #[deprecated(note = "renamed to `anomalies::clients::TraceAnomalies`")]
        pub type Seen = TraceAnomalies;

        #[deprecated(note = "renamed to `anomalies::clients::check_trace`")]
        pub fn see(trace: &Trace) -> Result<TraceAnomalies, TraceError> {
            crate::anomalies::clients::check_trace(trace)
        }

        #[deprecated(note = "renamed to `anomalies::clients::system_of`")]
        pub fn system(trace: &Trace) -> Result<System, String> {
            crate::anomalies::clients::system_of(trace)
        }
    }
}

#[cfg(feature = "mutants")]
pub mod mutants {
    use std::path::Path;

    use klog_model::open::protocol::fault::Fault;

    use crate::mutants::bugs::Bug;
    use crate::mutants::kill::Corpus;

    #[deprecated(note = "renamed to `mutants::switches`")]
    pub fn mistakes(faults: &[Fault]) -> Result<Vec<&'static str>, String> {
        crate::mutants::switches(faults)
    }

    #[deprecated(note = "renamed to `mutants::activate`")]
    pub fn make(faults: &[Fault]) -> Result<(), String> {
        crate::mutants::activate(faults)
    }

    #[deprecated(note = "renamed to `mutants::inconsistencies`")]
    pub fn gaps() -> Vec<String> {
        crate::mutants::inconsistencies()
    }

    impl Bug {
        #[deprecated(note = "renamed to `is_reproduced`")]
        pub fn is_shown(&self) -> bool {
            self.is_reproduced()
        }
    }

    impl Corpus {
        #[deprecated(note = "renamed to `load`")]
        pub fn gather(here: &Path) -> Result<Self, String> {
            Self::load(here)
        }
    }

    /// Moved to [`crate::mutants::kill`].
    pub mod judge {
        use klog_model::open::protocol::fault::Fault;

        use crate::mutants::kill::Corpus;
        pub use crate::mutants::kill::{Check as Way, Verdict};

        #[deprecated(note = "renamed to `mutants::kill::Kill`")]
        pub type Notice = crate::mutants::kill::Kill;

        #[deprecated(note = "renamed to `mutants::kill::run`")]
        pub fn judge(
            faults: &[Fault],
            corpus: &Corpus,
            threads: usize,
            on_result: impl Fn(&Verdict),
        ) -> Result<Vec<Verdict>, String> {
            crate::mutants::kill::run(faults, corpus, threads, on_result)
        }
    }

    /// Moved to [`crate::mutants::kill`].
    pub mod means {
        use crate::mutants::kill::NamedTrace;
        pub use crate::mutants::kill::{Graph, SCENARIOS};

        #[deprecated(note = "renamed to `mutants::kill::NamedTrace`")]
        pub type Named = NamedTrace;

        #[deprecated(note = "renamed to `mutants::kill::Corpus`")]
        pub type Means = crate::mutants::kill::Corpus;

        #[deprecated(note = "renamed to `mutants::kill::total_steps`")]
        pub fn steps(traces: &[NamedTrace]) -> usize {
            crate::mutants::kill::total_steps(traces)
        }
    }

    /// Moved to [`crate::mutants::report`].
    pub mod page {
        use crate::mutants::bugs::Bug;
        use crate::mutants::kill::Verdict;
        pub use crate::mutants::report::{Figures, markdown, summary, unexpected};

        #[deprecated(note = "renamed to `mutants::report::describe_verdict`")]
        pub fn told(verdict: &Verdict) -> String {
            crate::mutants::report::describe_verdict(verdict)
        }

        #[deprecated(note = "renamed to `mutants::report::describe_bugs`")]
        pub fn human(bugs: &[Bug]) -> String {
            crate::mutants::report::describe_bugs(bugs)
        }
    }
}

#[cfg(feature = "mutants")]
pub mod mutant_reasons {
    #[deprecated(note = "renamed to `mutants::reasons::NO_MUTANT`")]
    pub const NO_PLACE: &[(&str, &str)] = crate::mutants::reasons::NO_MUTANT;
}

#[cfg(feature = "mutants")]
pub mod mutant_syntax {
    use crate::mutants::kill::{Corpus, Graph};
    use crate::mutants::syntax::Change;
    pub use crate::mutants::syntax::Outcome as Fate;

    #[deprecated(note = "renamed to `mutants::syntax::run`")]
    pub fn judge(
        corpus: &Corpus,
        graphs: &[Graph],
        threads: usize,
        on_result: impl Fn(&Change),
    ) -> Vec<Change> {
        crate::mutants::syntax::run(corpus, graphs, threads, on_result)
    }

    #[deprecated(note = "renamed to `mutants::syntax::describe`")]
    pub fn told(change: &Change) -> String {
        crate::mutants::syntax::describe(change)
    }
}

impl SplitMix64 {
    #[deprecated(note = "renamed to `next_u64`")]
    pub fn roll(&mut self) -> u64 {
        self.next_u64()
    }

    #[deprecated(note = "renamed to `ratio`")]
    pub fn happens(&mut self, numerator: usize, denominator: usize) -> bool {
        self.ratio(numerator, denominator)
    }
}

impl<'a> Validator<'a> {
    #[deprecated(note = "renamed to `cached_states`")]
    pub fn remembers(&self) -> usize {
        self.cached_states()
    }

    #[deprecated(note = "renamed to `validate`")]
    pub fn follow(&mut self, run: &Run, visit: &mut StepVisitor<'_, 'a>) -> Verdict {
        self.validate(run, visit)
    }
}

impl CpuTimer {
    #[deprecated(note = "renamed to `start`")]
    pub fn begin() -> Self {
        Self::start()
    }

    #[deprecated(note = "renamed to `elapsed`")]
    pub fn done(&self) -> Duration {
        self.elapsed()
    }
}

impl EditableLogs {
    #[deprecated(note = "renamed to `parse`")]
    pub fn apart(logs: &Logs) -> Self {
        Self::parse(logs)
    }

    #[deprecated(note = "renamed to `rewritten`")]
    pub fn retold(&self, edit: impl FnMut(&mut Value)) -> Logs {
        self.rewritten(edit)
    }
}

impl EventKind {
    #[deprecated(note = "renamed to `is_shared`")]
    pub fn is_meeting(self) -> bool {
        self.is_shared()
    }

    #[deprecated(note = "renamed to `named_processes`")]
    pub fn names(self) -> Option<[Node; 2]> {
        self.named_processes()
    }

    #[deprecated(note = "renamed to `requires`")]
    pub fn needs(self, process: Node, brokers: Node) -> bool {
        self.requires(process, brokers)
    }
}

impl Log {
    #[deprecated(note = "renamed to `state`")]
    pub fn shows(&self, event: usize) -> &str {
        self.state(event)
    }
}

impl Run {
    #[deprecated(note = "renamed to `participants`")]
    pub fn met(&self, took: EventKind) -> &[(Node, usize)] {
        self.participants(took)
    }
}

impl Simulation {
    #[deprecated(note = "renamed to `unlogged`")]
    pub fn quiet(bounds: &Bounds) -> Result<Self, Fault> {
        Self::unlogged(bounds)
    }

    #[deprecated(note = "renamed to `with_clients`")]
    pub fn watched(self) -> Result<Self, Fault> {
        self.with_clients()
    }

    #[deprecated(note = "renamed to `clients`")]
    pub fn watch(&self) -> Option<&ClusterClients> {
        self.clients()
    }

    #[deprecated(note = "renamed to `is_at_epoch_limit`")]
    pub fn is_at_its_end(&self) -> bool {
        self.is_at_epoch_limit()
    }

    #[deprecated(note = "renamed to `enabled`")]
    pub fn at_hand(&self) -> Vec<Action> {
        self.enabled()
    }
}

impl FaultSearch {
    #[deprecated(note = "renamed to `shortest_traces`")]
    pub fn ways(&self, wanted: &[Class], max_states: usize) -> Vec<(Class, Trace)> {
        self.shortest_traces(wanted, max_states)
    }
}

impl ClusterClients {
    #[deprecated(note = "renamed to `after_step`")]
    pub fn look<D: Storage>(
        &mut self,
        cluster: &mut Cluster<D>,
        action: Action,
        answers: &[ClientResponse],
    ) -> Result<(), Fault> {
        self.after_step(cluster, action, answers)
    }

    #[deprecated(note = "renamed to `polled_steps`")]
    pub fn looked(&self) -> usize {
        self.polled_steps()
    }
}

impl Clients {
    #[deprecated(note = "renamed to `is_outside_claim`")]
    pub fn is_over(&self) -> bool {
        self.is_outside_claim()
    }

    #[deprecated(note = "renamed to `after_step`")]
    pub fn look<E>(
        &mut self,
        step: Step<'_>,
        world: &impl World,
        poll: impl FnMut(Node, u8) -> Result<PollResponse, E>,
    ) -> Result<(), E> {
        self.after_step(step, world, poll)
    }
}

impl History {
    #[deprecated(note = "renamed to `only`")]
    #[must_use]
    pub fn alone(&self, consumer: Consumer) -> Self {
        self.only(consumer)
    }

    #[deprecated(note = "renamed to `offsets_by_value`")]
    pub fn places(&self) -> BTreeMap<u8, BTreeSet<u8>> {
        self.offsets_by_value()
    }
}

pub mod adapter {
    use klog::disk::MemDisk;
    use klog_trace::open::Action;
    use klog_trace::open::action::Node;

    use crate::adapter::{
        AdapterError, Cluster, CrashKind, FrameId, InFlightMessage, PollResult, Recovery,
        SnapshotDisk, StepOutput, Storage,
    };
    pub use crate::adapter::{
        AdapterError as Fault, CrashKind as End, FingerprintScope as Look, IdleSource as Idle,
    };

    #[deprecated(note = "renamed to `PollResult`")]
    pub type Fetched = PollResult;
    #[deprecated(note = "renamed to `InFlightMessage`")]
    pub type Flying<'a> = InFlightMessage<'a>;
    #[deprecated(note = "renamed to `FrameId`")]
    pub type Frame = FrameId;
    #[deprecated(note = "renamed to `SnapshotDisk`")]
    pub type Journal = SnapshotDisk;
    #[deprecated(note = "renamed to `Recovery`")]
    pub type Recovered = Recovery;
    #[deprecated(note = "renamed to `StepOutput`")]
    pub type Seen = StepOutput;

    impl<D: Storage> Cluster<D> {
        #[deprecated(note = "renamed to `step`")]
        pub fn take(
            &mut self,
            action: Action,
            is_idle: Option<bool>,
        ) -> Result<StepOutput, AdapterError> {
            self.step(action, is_idle)
        }

        #[deprecated(note = "renamed to `in_flight_messages`")]
        pub fn flying(&self) -> impl Iterator<Item = InFlightMessage<'_>> {
            self.in_flight_messages()
        }

        #[deprecated(note = "renamed to `drop_abandoned_fetches`")]
        pub fn give_up(&mut self, id: Node) -> Result<(), AdapterError> {
            self.drop_abandoned_fetches(id)
        }

        #[deprecated(note = "renamed to `is_running`")]
        pub fn runs(&self, id: Node) -> bool {
            self.is_running(id)
        }

        #[deprecated(note = "renamed to `recheck_stale`")]
        pub fn try_doomed_again(&self) -> Result<usize, AdapterError> {
            self.recheck_stale()
        }
    }

    impl Cluster<SnapshotDisk> {
        #[deprecated(note = "renamed to `take_snapshots`")]
        pub fn moments(&mut self, id: Node) -> Vec<MemDisk> {
            self.take_snapshots(id)
        }
    }

    impl SnapshotDisk {
        #[deprecated(note = "renamed to `take_snapshots`")]
        pub fn take_moments(&mut self) -> Vec<MemDisk> {
            self.take_snapshots()
        }
    }

    impl CrashKind {
        #[deprecated(note = "renamed to `apply`")]
        pub fn of(self, disk: &MemDisk) -> MemDisk {
            self.apply(disk)
        }
    }
}

pub mod class {
    use crate::class::{Class, uncovered_values};

    #[deprecated(note = "renamed to `uncovered_values`")]
    pub fn never<'a>(classes: impl Iterator<Item = &'a Class>) -> (Vec<String>, usize) {
        uncovered_values(classes)
    }
}

pub mod core_set {
    use crate::core_set::ClassifiedPath;

    #[deprecated(note = "renamed to `ClassifiedPath`")]
    pub type Way = ClassifiedPath;
}

pub mod corrupt {
    use klog_trace::open::Trace;
    use serde_json::Value;

    pub use crate::corrupt::Detection as Noticed;
    use crate::corrupt::{
        Change, Corruption, Detection, LocatedChange, detect, step_corruptions, value_corruptions,
    };

    #[deprecated(note = "renamed to `LocatedChange`")]
    pub type Done = LocatedChange;
    #[deprecated(note = "renamed to `Corruption`")]
    pub type Off = Corruption;

    #[deprecated(note = "renamed to `value_corruptions`")]
    pub fn one_place_off(root: &Value) -> Vec<Corruption> {
        value_corruptions(root)
    }

    #[deprecated(note = "renamed to `step_corruptions`")]
    pub fn one_step_off(trace: &Trace) -> Vec<(Change, Trace)> {
        step_corruptions(trace)
    }

    #[deprecated(note = "renamed to `detect`")]
    pub fn judge(text: &str, original: &Trace) -> Option<Detection> {
        detect(text, original)
    }
}

pub mod cover {
    use klog_model::open::system::System;
    use klog_trace::open::Action;

    use crate::cover::{CoverSummary, replay_paths};

    #[deprecated(note = "renamed to `CoverSummary`")]
    pub type Driven = CoverSummary;

    #[deprecated(note = "renamed to `replay_paths`")]
    pub fn drive<D: crate::adapter::Storage>(
        system: &System,
        scenario: &str,
        paths: &[Vec<Action>],
        threads: usize,
    ) -> CoverSummary {
        replay_paths::<D>(system, scenario, paths, threads)
    }
}

pub mod crash_points {
    use klog_trace::open::Trace;

    pub use crate::crash_points::CrashPointError as Ended;
    use crate::crash_points::{BadRecovery, CrashPointCounts, CrashPointError, check};

    #[deprecated(note = "renamed to `CrashPointCounts`")]
    pub type Looked = CrashPointCounts;
    #[deprecated(note = "renamed to `BadRecovery`")]
    pub type Wrong = BadRecovery;

    #[deprecated(note = "renamed to `check`")]
    pub fn look(trace: &Trace) -> Result<CrashPointCounts, CrashPointError> {
        check(trace)
    }
}

pub mod exempt {
    pub use crate::exempt::Treatment as Fate;
}

pub mod lockstep {
    use crate::lockstep::WalkSummary;

    #[deprecated(note = "renamed to `WalkSummary`")]
    pub type Walked = WalkSummary;
}

pub mod nearest {
    use crate::nearest::NearestStep;

    #[deprecated(note = "renamed to `NearestStep`")]
    pub type Nearest = NearestStep;
}

pub mod own {
    use crate::own::{CheckReport, ConsumerOffsets, Diagnosis, KnownBug, Violation};

    #[deprecated(note = "renamed to `CheckReport`")]
    pub type Checked = CheckReport;
    #[deprecated(note = "renamed to `ConsumerOffsets`")]
    pub type Consumers = ConsumerOffsets;
    #[deprecated(note = "renamed to `Diagnosis`")]
    pub type Found = Diagnosis;
    #[deprecated(note = "renamed to `Violation`")]
    pub type Loss = Violation;
    #[deprecated(note = "renamed to `KnownBug`")]
    pub type Mistake = KnownBug;
}

pub mod replay {
    use crate::replay::{Failure, FollowSummary, ReplaySummary};
    pub use crate::replay::{FailureKind as Why, StaleCheck as Doomed};

    #[deprecated(note = "renamed to `FollowSummary`")]
    pub type Followed = FollowSummary;
    #[deprecated(note = "renamed to `ReplaySummary`")]
    pub type Replayed = ReplaySummary;

    impl Failure {
        #[deprecated(note = "renamed to `describe`")]
        pub fn told(&self, name: &str) -> String {
            self.describe(name)
        }
    }
}

pub mod script {
    use klog_model::open::system::Outcome;
    use klog_model::open::system::state::State;
    use klog_trace::open::{Action, Trace};

    use crate::script::{TraceBuilder, with_fingerprint};

    #[deprecated(note = "renamed to `TraceBuilder`")]
    pub type Scribe<'a> = TraceBuilder<'a>;

    #[deprecated(note = "renamed to `with_fingerprint`")]
    pub fn sign(trace: Trace) -> Trace {
        with_fingerprint(trace)
    }

    impl TraceBuilder<'_> {
        #[deprecated(note = "renamed to `build`")]
        pub fn write(
            &self,
            actions: impl IntoIterator<Item = Action>,
            visit: impl FnMut(&State<'_>, Action, &Outcome<'_>),
        ) -> Trace {
            self.build(actions, visit)
        }
    }
}

//! `conform kafka` without Java. A model stands in for Kafka, to test how differences are reported.
//! `.ci/run kafka` runs the command against real Kafka.

use std::collections::BTreeSet;

use std::path::Path;

use klog_harness::files;
use klog_harness::kafka::driver::{Driver, Run, instruction, obstacle};
use klog_harness::kafka::findings::{Finding, cause, findings, gap_of};
use klog_harness::kafka::limits::LIMITS;
use klog_harness::kafka::replay::{Replay, Verdict, compare, corrupt, replay};
use klog_harness::kafka::traces::{actions, follow, stored, walk};
use klog_model::fault::Fault;
use klog_model::{KAFKA_ALONE, Protocol};
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_trace::ActionKind;
use klog_trace::bounds::Bounds;
use klog_trace::property::Property;
use klog_trace::view::Session;
use klog_trace::{Action, Trace, check_header};

use klog_support::{CommandResult, binary, exit, installed, root, run};

/// A driver that behaves like `kafka-4.x`.
struct StandIn {
    /// The faults that it has in addition to Kafka's.
    faults: &'static [Fault],
    /// Modifies the observed run. `observed[n]` is what the driver saw after step n.
    change: fn(&mut Run),
}

const KAFKA: StandIn = StandIn { faults: &[], change: |_| {} };

fn kafka_changed_by(change: fn(&mut Run)) -> StandIn {
    StandIn { change, ..KAFKA }
}

impl Driver for StandIn {
    fn run(&mut self, trace: &Trace) -> Result<Run, String> {
        let mut protocol = Protocol::kafka();
        protocol.faults.extend(self.faults);
        let system = System::new(protocol, trace.header.bounds.clone());
        let mut run = Run::of(&follow(&system, &actions(trace)));
        (self.change)(&mut run);
        Ok(run)
    }
}

fn trace(name: &str) -> Trace {
    files::read(&root().join(format!("traces/{name}.jsonl"))).unwrap()
}

/// Replays the trace on this stand-in for Kafka.
fn replay_on(mut driver: StandIn, trace: Trace) -> Replay {
    replay(trace, &mut driver).unwrap()
}

#[test]
fn a_difference_is_put_down_to_the_fault_that_only_one_side_has() {
    for (name, fault, step) in [
        ("conform/join-isr-before-forgetting-corrected", Fault::JoinBeforeForgetting, 11),
        ("diverge/acknowledge-on-append", Fault::AcknowledgeOnAppend, 1),
    ] {
        let replayed = replay_on(KAFKA, trace(name));
        assert!(!replayed.is_unexplained());
        let Verdict::Differs(mismatch, faults) = replayed.verdict else { panic!("{name}") };
        assert_eq!((mismatch.step, faults), (step, vec![fault]));
    }
}

#[test]
fn what_the_kafka_model_does_not_predict_is_unexplained() {
    assert!(!replay_on(KAFKA, trace("kafka/x2")).is_unexplained());
    let faulty = StandIn { faults: &[Fault::AcknowledgeOnAppend], ..KAFKA };
    assert!(replay_on(faulty, trace("kafka/x2")).is_unexplained());
    let cut_short = kafka_changed_by(|run| run.observed.truncate(3));
    assert!(replay_on(cut_short, trace("kafka/x2")).is_unexplained());

    // An unknown difference must be reported even if it comes in the same step as a known
    // difference, or later.
    let known = || trace("conform/min-isr-change-without-epoch-corrected");
    assert!(!replay_on(KAFKA, known()).is_unexplained());
    let in_the_same_step = kafka_changed_by(|run| run.observed[3].brokers[1].hw += 1);
    assert!(replay_on(in_the_same_step, known()).is_unexplained());
    let later = kafka_changed_by(|run| run.observed[4].brokers[1].hw += 1);
    assert!(replay_on(later, known()).is_unexplained());
}

#[test]
fn a_changed_trace_is_not_explained_away() {
    let mut changed = trace("kafka/x1");
    changed.steps[0].brokers.get_mut(&1).unwrap().hw_checkpoint += 1;
    for unknown in ["typo", "own:mine"] {
        let mut renamed = changed.clone();
        renamed.header.faults.push(unknown.to_owned());
        assert!(replay_on(KAFKA, renamed).is_unexplained());
    }
    let Verdict::Unexplained(mismatch) = replay_on(KAFKA, changed).verdict else { panic!() };
    assert_eq!((mismatch.step, mismatch.differences[0].field.as_str()), (1, "b1.hw_checkpoint"));

    // As a control, `corrupt` changes one value after another, and each change must be noticed.
    let whole = trace("kafka/x1");
    assert_eq!(compare(&whole, &Run::of(&whole)), None);
    let (tried, noticed) = corrupt(&whole, &Run::of(&whole));
    assert!(tried > 500 && noticed == tried, "{noticed} of {tried}");
}

#[test]
fn a_limit_excuses_its_own_fields_at_its_own_place() {
    // The limit applies to a broker that is fenced and unfenced while it shuts down. Here broker 2
    // stays fenced after the third step, against the model.
    fn stays_fenced(run: &mut Run) {
        run.observed[3].controller.image.brokers[1].state = Session::Fenced;
    }
    let after = |first| {
        let bounds = Bounds { shutdowns: 1, fences: 1, lag_checks: 1, ..Bounds::NOTHING };
        let steps = [first, Action::FenceRunning { broker: 2 }, Action::Unfence { broker: 2 }];
        stored("script", &bounds, &steps)
    };
    let shut_down = || after(Action::ShutDown { broker: 2 });

    let verdict = replay_on(kafka_changed_by(stays_fenced), shut_down()).verdict;
    assert!(matches!(verdict, Verdict::NotApplicable(_, limit) if limit.name == LIMITS[1].name));

    // The limit does not cover the same difference without a shutdown, nor another field.
    let other_place = after(Action::LagCheck { broker: 1 });
    assert!(replay_on(kafka_changed_by(stays_fenced), other_place).is_unexplained());
    let other_field = kafka_changed_by(|run| run.observed[3].brokers[0].hw += 1);
    assert!(replay_on(other_field, shut_down()).is_unexplained());
}

#[test]
fn kafka_is_not_told_what_to_expect() {
    for step in trace("kafka/x1").steps {
        let mut bare = step.clone();
        (bare.brokers, bare.controller, bare.sent, bare.answers, bare.committed) =
            Default::default();
        assert_eq!(instruction(&step), instruction(&bare));
    }
}

/// The stored trace of each gap and each further finding, with its name.
fn scripted() -> Vec<(String, Trace)> {
    let paths = files::find(&[root().join("traces/kafka")]).unwrap();
    let name = |path: &Path| path.file_stem().unwrap().to_string_lossy().into_owned();
    paths.iter().map(|path| (name(path), files::read(path).unwrap())).collect()
}

#[test]
fn the_trace_of_each_gap_goes_wrong_by_that_gap_alone() {
    for (name, trace) in scripted() {
        let name = name.as_str();
        let (finding, _) = findings(&trace, &Run::of(&trace)).pop_first().expect(name);
        let mut answers = trace.steps.iter().flat_map(|step| &step.answers);
        let is_loss = finding == Finding::Violated(Property::CommittedSurvives);
        assert_eq!(answers.any(|answer| answer.error == 0), is_loss, "{name}: acknowledged?");

        let faults = cause(finding, &trace).expect(name).faults;
        let gaps: Vec<&str> = faults.iter().filter_map(|fault| gap_of(*fault)).collect();
        match name {
            "no-leader" => assert_eq!(
                faults,
                [Fault::MinIsrChangeForgetsLastLeader, Fault::ElrClearedWithoutLeader]
            ),
            "stale-fetch" => assert_eq!(faults, [Fault::StaleFetchCountsWhileFenced]),
            _ => assert_eq!(gaps, [name.to_uppercase()], "{faults:?}"),
        }
    }
}

#[test]
fn the_committed_traces_of_the_kafka_model_are_what_it_does() {
    let folders = ["traces/kafka", "traces/kafka-core"].map(|folder| root().join(folder));
    for path in files::find(&folders).unwrap() {
        let kept = files::read(&path).unwrap();
        let bounds = &kept.header.bounds;
        let system = System::new(Protocol::kafka(), bounds.clone());
        let possible = actions(&follow(&system, &actions(&kept)));
        let is_same = stored(&kept.header.scenario, bounds, &possible) == kept;
        assert!(is_same, "{}: run `cargo xtask kafka-traces --core`", path.display());
        check_header(&kept).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn walks_depend_on_their_seed_alone_and_take_every_kind_of_step_that_the_kafka_model_has() {
    assert!(walk(7) == walk(7) && walk(7) != walk(41));

    let steps = (0..68).flat_map(|seed| actions(&walk(seed)));
    let taken: BTreeSet<&str> = steps.map(|action| action.kind()).collect();
    let mut missing = ActionKind::NAMES.to_vec();
    missing.retain(|kind| !taken.contains(kind));

    let only_in_klog = [
        "elect-by-logs",
        "complete-reassignment",
        "alter-disk",
        "object",
        "report-records",
        "begin-epoch",
        "snapshot",
        "roll-back",
        "force-election",
    ];
    assert_eq!(missing, [&["truncate", "reassign", "send"][..], &only_in_klog].concat());
}

/// Each fault that the model attributes to Kafka must affect a trace that is replayed on real
/// Kafka. The replay then confirms that Kafka has the fault.
#[test]
#[ignore = "slow"]
fn every_fault_of_kafka_4_shows_in_the_traces_that_kafka_replays() {
    let gap_traces = scripted().into_iter().map(|(_, trace)| trace);
    let replayed: Vec<Trace> = gap_traces.chain((0..170).map(walk)).collect();

    // The driver cannot reassign or alter a disk, and Kafka holds no election by logs.
    let unreachable =
        [Fault::ReassignmentWithoutFlush, Fault::ObeyAnyLeader, Fault::ElectPastEmptiedLog];
    for fault in Protocol::kafka().faults.into_iter().filter(|fault| !unreachable.contains(fault)) {
        let mut without = Protocol::kafka();
        without.faults.retain(|other| *other != fault);
        let differs = |trace: &Trace| {
            let system = System::new(without.clone(), trace.header.bounds.clone());
            follow(&system, &actions(trace)).steps != trace.steps
        };
        assert!(replayed.iter().any(differs), "{}", fault.info().name);
    }
}

#[test]
fn a_trace_that_the_kafka_model_made_with_fewer_faults_is_followed_under_those() {
    let mut released = Protocol::kafka();
    released.faults.retain(|fault| !KAFKA_ALONE.contains(fault));
    released.faults.push(Fault::AcknowledgeByFollowerHw);
    let x3 = trace("kafka/x3");
    let purpose = Purpose { scenario: "script", property: "committed-survives", verdict: "holds" };
    let old = record(&System::new(released, x3.header.bounds.clone()), &actions(&x3), &purpose);

    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, old.to_text()).unwrap();
    let CommandResult { code, out, err } =
        run("check", &["explain", file.path().to_str().unwrap()]);
    assert!(code == Some(exit::OK) && !out.contains("does not have it there"), "{out}{err}");
}

fn without_java(arguments: &str) -> CommandResult {
    let mut conform = installed(binary("conform"));
    conform.current_dir(root()).env("PATH", "").arg("kafka").args(arguments.split(' '));
    CommandResult::from(conform.output().unwrap())
}

#[test]
fn a_trace_that_the_harness_cannot_run_is_not_applicable_and_the_others_go_to_kafka() {
    let CommandResult { out, err, .. } = without_java("replay traces/conform");
    assert!(err.contains("Kafka needs Java"), "{err}");
    for (name, why) in [
        ("removal-without-leader-epoch-corrected", "reassignments"),
        ("retry-appended-again-corrected", "a producer that retries"),
        ("klog-acknowledged", "klog's epoch starts and objections"),
        ("wrong-disk-old-tail", "a wrong disk"),
    ] {
        let file = format!("traces/conform/{name}.jsonl");
        let row = format!("{file}  not applicable: the harness does not run Kafka with {why}\n");
        assert!(out.contains(&row), "{out}");

        let alone = without_java(&format!("replay {file}"));
        assert_eq!((alone.code, alone.out), (Some(exit::BAD_INPUT), row));
        assert!(alone.err.starts_with("no trace is applicable"), "{}", alone.err);
    }

    // An *obstacle* is the reason why a trace is not applicable. Sizes can be one too.
    let obstacle_with = |change: fn(&mut Bounds)| {
        let mut trace = trace("kafka/x1");
        change(&mut trace.header.bounds);
        obstacle(&trace).unwrap_or_default()
    };
    let at_the_limits = obstacle_with(|bounds| {
        bounds.brokers = 8;
        bounds.records = 31;
    });
    assert_eq!(at_the_limits, "");
    assert!(obstacle_with(|bounds| bounds.spares = 1).ends_with("brokers without a replica"));
    assert!(obstacle_with(|bounds| bounds.brokers = 9).ends_with("more than 8 brokers"));
    assert!(obstacle_with(|bounds| bounds.records = 32).ends_with("more than 31 records"));
}

#[test]
fn wrong_use_and_a_machine_without_java_get_one_line() {
    for (arguments, said) in [
        ("lose X1", "install a JDK"),
        ("replay", "install a JDK"),
        ("walk", "install a JDK"),
        ("lose X9", "name X1, X2"),
        ("lose x4", "traces/kafka/x4.jsonl"),
        ("lose X1 --release 4.2.2/..", "such as 4.2.2"),
        ("replay README.md", "README.md: this is not a trace"),
    ] {
        let CommandResult { code, err, .. } = without_java(arguments);
        assert!(
            code == Some(exit::BAD_INPUT) && err.lines().count() == 1 && err.contains(said),
            "{arguments}: {err}"
        );
    }
}

//! Replays the committed traces on the real code. The code must match each trace or diverge as
//! predicted. It must also ignore stale messages.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use klog::replica::log_state::EpochCache;
use klog::storage::disk::{Disk, FsDisk, MemDisk};
use klog::types::{Epoch, Offset};
use klog_conform::adapter::{Storage, recover};
use klog_conform::exempt::{FIELDS, Treatment};
use klog_conform::replay::{FailureKind, ReplaySummary, StaleCheck, replay_on};
use klog_model::rules::Rules;
use klog_trace::trace::{DiscardedMessage, Divergence};
use klog_trace::{Connection, EpochStart, Expect, Trace};

/// The exit code of `conform replay` if the code differs from the trace in an unpredicted way.
const DIFFERS: u8 = 17;

/// Its exit code if a step is not enabled, or the code agrees where it was predicted to diverge.
const WRONG_TRACE: u8 = 18;

#[derive(Clone)]
struct NamedTrace {
    /// The path from the root of the checkout, so that the commands in a report work as printed.
    name: String,
    trace: Trace,
}

fn stored_in(folder: &str) -> Vec<NamedTrace> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let entries = fs::read_dir(root.join(folder)).expect(folder);
    let name = |entry: fs::DirEntry| format!("{folder}/{}", entry.file_name().display());
    let mut names: BTreeSet<String> = entries.map(Result::unwrap).map(name).collect();
    names.retain(|name| Path::new(name).extension() == Some("jsonl".as_ref()));
    assert!(!names.is_empty(), "{folder} has no traces");
    let read = |name: String| {
        let trace = Trace::from_bytes(&fs::read(root.join(&name)).expect(&name)).expect(&name);
        NamedTrace { name, trace }
    };
    names.into_iter().map(read).collect()
}

fn committed() -> Vec<NamedTrace> {
    // Parsing the traces costs far more than copying them.
    static COMMITTED: LazyLock<Vec<NamedTrace>> = LazyLock::new(|| {
        let folders = ["traces/conform", "traces/core", "traces/diverge"];
        folders.into_iter().flat_map(stored_in).collect()
    });
    COMMITTED.clone()
}

fn is_conform(trace: &Trace) -> bool {
    trace.header.expect == Expect::Conform
}

fn conforming() -> impl Iterator<Item = NamedTrace> {
    stored_in("traces/conform").into_iter()
}

fn replayed_on<D: Storage>(NamedTrace { name, trace }: &NamedTrace) -> ReplaySummary {
    let done = replay_on::<D>(trace, StaleCheck::Once);
    done.unwrap_or_else(|failure| panic!("{}", failure.report(name, D::NAME)))
}

fn shows_what_it_must<D: Storage>(named: &NamedTrace) {
    let done = replayed_on::<D>(named);
    let (steps, diverged) = match &named.trace.header.expect {
        Expect::Conform => (named.trace.steps.len(), None),
        Expect::Diverge(predicted) => (predicted.step, Some(predicted.step)),
    };
    assert_eq!((done.steps, done.diverged_at), (steps, diverged), "{}", named.name);
}

#[test]
fn every_trace_replays_on_memory() {
    committed().iter().for_each(shows_what_it_must::<MemDisk>);
}

/// Flushes are slow, so the long walks of the core set are left to `conform replay`.
#[test]
fn the_short_traces_replay_on_real_files() {
    let is_short = |named: &&NamedTrace| !named.name.starts_with("traces/core/klog-");
    committed().iter().filter(is_short).for_each(shows_what_it_must::<FsDisk>);
}

#[test]
#[ignore = "slow"]
fn two_replays_are_the_same() {
    for named in committed() {
        let runs = [(); 2].map(|()| replayed_on::<MemDisk>(&named));
        assert_eq!(runs[0], runs[1], "{}", named.name);
    }
}

/// Returns every trace that the code diverges from, with the divergence that its header predicts.
fn diverging() -> Vec<(NamedTrace, Divergence)> {
    let all = committed().into_iter().filter(|t| !is_conform(&t.trace));
    let with = |named: NamedTrace| match named.trace.header.expect.clone() {
        Expect::Diverge(predicted) => (named, predicted),
        Expect::Conform => unreachable!("filtered"),
    };
    all.map(with).collect()
}

/// Replays the trace with this prediction in its header. Returns 0 if the code diverges as
/// predicted.
fn exit_code(trace: &Trace, predicted: Divergence) -> u8 {
    let mut trace = trace.clone();
    trace.header.expect = Expect::Diverge(predicted);
    klog_conform::replay(&trace).map_or_else(|failure| failure.exit_code(), |_| 0)
}

#[test]
#[ignore = "slow"]
fn another_step_is_rejected() {
    for (NamedTrace { name, trace }, predicted) in diverging() {
        let at = |step| Divergence { step, ..predicted.clone() };
        assert_eq!(exit_code(&trace, at(predicted.step)), 0, "{name}");
        for later in predicted.step + 1..=trace.steps.len() + 1 {
            assert_eq!(exit_code(&trace, at(later)), DIFFERS, "{name}: parts too early");
        }
        for earlier in 1..predicted.step {
            assert_eq!(exit_code(&trace, at(earlier)), WRONG_TRACE, "{name}: agrees there");
        }
        assert_ne!(exit_code(&trace, at(0)), 0, "{name}: there is no step 0");
    }
}

#[test]
#[ignore = "slow"]
fn another_node_field_or_value_is_rejected() {
    for (NamedTrace { name, trace }, predicted) in diverging() {
        let changes: [fn(&mut Divergence); 5] = [
            |d| d.node += 1,
            |d| d.field = if d.field == "hw" { "log".into() } else { "hw".into() },
            |d| d.field.push('x'),
            |d| d.faulty.push('0'),
            |d| d.correct.push('0'),
        ];
        for (number, change) in changes.iter().enumerate() {
            let mut other = predicted.clone();
            change(&mut other);
            assert_eq!(exit_code(&trace, other), DIFFERS, "{name}: change {number}");
        }
        let swapped = Divergence {
            faulty: predicted.correct.clone(),
            correct: predicted.faulty.clone(),
            ..predicted
        };
        assert_eq!(exit_code(&trace, swapped), DIFFERS, "{name}: values swapped");
    }
}

#[test]
fn a_trace_of_a_fault_does_not_conform() {
    for (NamedTrace { name, mut trace }, predicted) in diverging() {
        trace.header.expect = Expect::Conform;
        let failure = klog_conform::replay(&trace).expect_err("the code is correct");
        assert_eq!((failure.step, failure.exit_code()), (predicted.step, DIFFERS), "{name}");
    }
}

#[test]
#[ignore = "slow"]
fn agreement_to_the_end_is_no_divergence() {
    for NamedTrace { name, trace } in committed().into_iter().filter(|t| is_conform(&t.trace)) {
        for step in 1..=trace.steps.len() + 1 {
            let predicted = Divergence {
                step,
                node: 1,
                field: "hw".into(),
                faulty: "1".into(),
                correct: "0".into(),
            };
            assert_eq!(exit_code(&trace, predicted), WRONG_TRACE, "{name}: step {step}");
        }
    }
}

#[test]
fn a_stale_message_delivered_late_changes_nothing() {
    let mut tries = 0;
    for NamedTrace { name, trace } in committed() {
        let done = replay_on::<MemDisk>(&trace, StaleCheck::InEveryStep);
        let done = done.unwrap_or_else(|failure| panic!("{}", failure.report(&name, "memory")));
        tries += done.late_tries;
    }
    assert!(tries > 0, "no trace has a doomed message");
}

/// A follower's initial fetch is not stale while the follower waits for its response.
#[test]
fn a_message_that_matters_is_not_stale() {
    let mut tried = 0;
    for NamedTrace { name, mut trace } in conforming() {
        // Take a trace whose first step leaves the first fetch and its sender alone.
        let Some(fetch) = trace.start.in_flight.first().cloned() else {
            continue;
        };
        let step = &mut trace.steps[0];
        let leads = trace.start.brokers[&fetch.to].leads().is_some();
        if !leads || step.brokers.contains_key(&fetch.from) {
            continue;
        }
        let is_discarded = step.discarded.iter().any(|discarded| discarded.envelope == fetch);
        if is_discarded || is_about(step.action, fetch.from, fetch.to) {
            continue;
        }

        // Claim that the step discards that fetch as stale. The replay must notice its effect.
        step.discarded.push(DiscardedMessage { connection: Connection::Open, envelope: fetch });
        let failure = klog_conform::replay(&trace).expect_err("it matters");
        assert!(
            matches!(&failure.why, FailureKind::Hidden(what) if what.contains("as stale, but")),
            "{name}: {}",
            failure.headline()
        );
        assert_eq!((failure.step, failure.exit_code()), (1, DIFFERS), "{name}");
        tried += 1;
    }
    assert!(tried > 0, "no trace begins with a fetch that is left alone");
}

/// Returns whether the action delivers the fetch from `from` to `to`, or kills either broker.
fn is_about(action: klog_trace::Action, from: u8, to: u8) -> bool {
    use klog_trace::Action::{Crash, DeliverFetch, PowerLoss};
    match action {
        DeliverFetch { from: sender, .. } => sender == from,
        Crash { broker } | PowerLoss { broker, .. } => broker == from || broker == to,
        _ => false,
    }
}

#[test]
fn a_message_that_was_never_sent_cannot_be_discarded() {
    let NamedTrace { mut trace, .. } = conforming().next().expect("a trace");
    let mut envelope = trace.start.in_flight[0].clone();
    std::mem::swap(&mut envelope.from, &mut envelope.to);
    trace.steps[0].discarded.push(DiscardedMessage { connection: Connection::Open, envelope });
    let failure = klog_conform::replay(&trace).expect_err("there is none");
    assert_eq!((failure.step, failure.exit_code()), (1, WRONG_TRACE));
    assert!(failure.headline().contains("none can be discarded"));
}

/// A field that is added to this list needs a reason in `exempt.rs`.
#[test]
fn nothing_else_is_exempt() {
    let exempt = FIELDS.iter().filter(|row| matches!(row.fate, Treatment::Exempt(_)));
    let names: Vec<_> = exempt.map(|row| (row.of, row.field)).collect();
    assert_eq!(
        names,
        [
            ("Config", "lag_max_ms"),
            ("Config", "fetch_max_bytes"),
            ("LogState", "flushed"),
            ("DelayedProduce", "deadline_ms"),
            ("WholeController", "settings"),
        ]
    );
}

#[test]
fn exemptions_are_unique_and_have_reasons() {
    let names: BTreeSet<_> = FIELDS.iter().map(|row| (row.of, row.field)).collect();
    assert_eq!(names.len(), FIELDS.len());
    for row in FIELDS {
        let (Treatment::Compared(said) | Treatment::Checked(said) | Treatment::Exempt(said)) =
            row.fate;
        assert!(!said.is_empty(), "{row:?}");
    }
}

/// Recovery uses only what is on disk, so a torn batch is not part of the log.
#[test]
fn a_torn_record_is_not_found_again() {
    let mut disk = MemDisk::new();
    let name = "00000000000000000000.log";
    let mut directory = disk.create_directory("orders-0").expect("a new name");

    // The first segment has some zeros, which are no valid batch.
    directory.create(name).expect("a new name");
    directory.append(name, &[0; 70]).expect("it exists");
    let (torn, moments) = recover(disk).expect("a torn tail is repaired");
    assert!(torn.view.log.is_empty() && !torn.clean);
    let left = moments[0].subdirectory("orders-0").len(name).expect("memory does not fail");
    assert_eq!(left, Some(0), "it is cut off the disk");
}

/// The bound on the epochs and offsets that are tried.
const LIMIT: u8 = 4;

/// Returns every leader epoch cache with epochs and offsets below [`LIMIT`], both strictly
/// increasing.
fn caches() -> Vec<Vec<EpochStart>> {
    let mut caches = vec![Vec::new()];
    let entries = (0..LIMIT).flat_map(|epoch| (0..LIMIT).map(move |offset| (epoch, offset)));
    for (epoch, offset) in entries {
        let fits = |cache: &&Vec<EpochStart>| {
            cache.last().is_none_or(|last| last.epoch < epoch && last.offset < offset)
        };
        let longer = |cache: &Vec<EpochStart>| [&cache[..], &[(epoch, offset).into()]].concat();
        let more: Vec<_> = caches.iter().filter(fits).map(longer).collect();
        caches.extend(more);
    }
    caches
}

/// No follower of `klog` sends OffsetForLeaderEpoch, so no trace shows this response.
#[test]
fn code_and_model_give_the_same_end_of_every_epoch() {
    let (mut known, mut unknown) = (0, 0);
    for cache in caches() {
        let entries = cache.iter().map(|e| (Epoch(e.epoch.into()), Offset(e.offset.into())));
        let real = EpochCache::new(entries.collect());
        let first = cache.last().map_or(0, |newest| newest.offset);
        for (leo, asked) in (first..=LIMIT).flat_map(|leo| (0..=LIMIT).map(move |e| (leo, e))) {
            let model = (Rules::correct().epoch_end)(&cache, leo, asked);
            let model = model.map(|e| (Epoch(e.epoch.into()), Offset(e.offset.into())));
            let code = real.end_offset_for_peer(Epoch(asked.into()), Offset(leo.into()));
            assert_eq!(model, code, "epoch {asked} of {cache:?}, which ends at {leo}");
            known += u32::from(code.is_some());
            unknown += u32::from(code.is_none());
        }
    }
    assert!(known > 500 && unknown > 200, "{known} {unknown}");
}

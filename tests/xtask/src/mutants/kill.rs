//! Runs each conformance check against each mutant, to find which ones kill it.
//!
//! A mutant's switch affects the whole process. A check kills the mutant if the code then differs
//! from the correct model.

use std::collections::BTreeMap;
use std::ops::ControlFlow::{Break, Continue};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::mutant;
use klog::storage::disk::MemDisk;
use klog_conform::adapter::{self, Cluster};
use klog_model::Protocol;
use klog_model::fault::{Detection, Fault};
use klog_search::bfs::Bfs;
use klog_search::record::{Purpose, record};
use klog_search::scenario;
use klog_search::system::System;
use klog_search::system::state::{State, StateExt as _};
use klog_sim::rng::XorShift;
use klog_trace::{Action, Trace};
use rayon::ThreadPoolBuilder;
use rayon::prelude::*;

use super::{catch_panic, reasons, silence_panics};
use klog_conform::lockstep::{WalkSummary, agrees, walk};
use klog_harness::files;

/// The scenarios that every mutant runs in, smallest first. Before these, a mutant runs in the
/// scenario that catches its fault in the model.
pub const SCENARIOS: [&str; 6] =
    ["round-behind", "timeout", "fast-failover", "lag", "fenced", "deletion"];

const MAX_WALK_STEPS: usize = 40;

/// A trace, and the name that reports use for it.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "the names say it")]
pub struct NamedTrace {
    /// The file stem, or the scenario and seed of a random walk.
    pub name: String,
    pub trace: Trace,
}

/// A scenario's name and its model.
pub type Graph = (&'static str, Arc<System>);

/// The traces and scenarios that mutants are tested with.
pub struct Corpus {
    /// Random walks with as many steps in total as the core set. Without a core set, they have as
    /// many as the committed traces.
    pub random: Vec<NamedTrace>,
    /// `traces/conform` and `traces/diverge`.
    pub committed: Vec<NamedTrace>,
    /// The traces in `traces/core`. The list is empty if that folder does not exist.
    pub core: Vec<NamedTrace>,
    /// The graphs of [`SCENARIOS`].
    pub graphs: Vec<Graph>,
}

impl Corpus {
    /// Loads the committed traces from `here` or an ancestor. An error is a one-line message.
    pub fn load(here: &Path) -> Result<Self, String> {
        let in_core = |path: &PathBuf| path.parent().is_some_and(|folder| folder.ends_with("core"));
        let (core, committed): (Vec<_>, Vec<_>) =
            files::committed(here)?.into_iter().partition(in_core);
        let core = read(&core)?;
        let committed = read(&committed)?;

        let graphs = SCENARIOS.into_iter().map(|name| graph(name, Protocol::klog()));
        let graphs = graphs.collect::<Result<Vec<_>, String>>()?;
        let reference = if core.is_empty() { &committed } else { &core };
        let random = random_walks(&graphs, total_steps(reference));
        Ok(Self { random, committed, core, graphs })
    }

    /// The scenarios for a mutant, starting with the one that catches its fault in the model. Like
    /// the fault, that one is under `plain-isr`, where the fault is known to show. A mutant
    /// that no check is expected to kill runs only in [`SCENARIOS`].
    pub fn graphs_for(&self, fault: Fault) -> Result<Vec<Graph>, String> {
        let catching_scenario = match fault.info().caught {
            _ if reasons::of_survivor(fault.info().name).is_some() => {
                return Ok(self.graphs.clone());
            }
            // No search of the model catches this fault, so take the first scenario that was tried.
            Detection::Never(tried, _) => tried.first().copied().unwrap_or(SCENARIOS[0]),
            caught => caught.scenario(),
        };
        Ok(std::iter::once(graph(catching_scenario, Protocol::plain())?)
            .chain(self.graphs.clone())
            .collect())
    }
}

fn graph(name: &'static str, protocol: Protocol) -> Result<Graph, String> {
    let scenario = scenario::by_name(name).ok_or(format!("there is no scenario {name}"))?;
    Ok((name, Arc::new(System::new(protocol, scenario.scope()))))
}

/// The total length of these traces.
pub fn total_steps(traces: &[NamedTrace]) -> usize {
    traces.iter().map(|named| named.trace.steps.len()).sum()
}

fn read(paths: &[PathBuf]) -> Result<Vec<NamedTrace>, String> {
    let read = |path: &PathBuf| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok(NamedTrace { name, trace: files::read(path)? })
    };
    paths.iter().map(read).collect()
}

/// Random walks through each graph in turn, `budget` steps in all.
fn random_walks(graphs: &[Graph], budget: usize) -> Vec<NamedTrace> {
    let mut walks = Vec::new();
    let mut left = budget;
    for seed in 1_u64.. {
        for (scenario, system) in graphs {
            if left == 0 {
                return walks;
            }
            let rng = XorShift(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let path = random_walk(system, rng, MAX_WALK_STEPS.min(left));
            left -= path.len();
            let purpose = Purpose { scenario, property: "none", verdict: "holds" };
            let trace = record(system, &path, &purpose);
            walks.push(NamedTrace { name: format!("{scenario}/{seed}"), trace });
        }
    }
    walks
}

fn random_walk(system: &System, mut rng: XorShift, length: usize) -> Vec<Action> {
    let mut state = system.initial();
    let mut path = Vec::new();
    let mut enabled = Vec::new();
    while path.len() < length {
        enabled.clear();
        system.enabled(&state, &mut enabled);
        if enabled.is_empty() {
            break;
        }
        let action = enabled[rng.below(enabled.len())];
        state = system.step(&state, action).row;
        path.push(action);
    }
    path
}

/// The conformance checks, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum Check {
    /// Random walks of the model, replayed.
    Random,
    /// `traces/conform` and `traces/diverge`.
    Committed,
    /// The core set, `traces/core`.
    Core,
    /// Every state of the scenarios, each reached by one path.
    States,
    /// Every transition. The mutant must also reach as many distinct internal states as the
    /// unmutated code, and must ignore some steps that the model disables.
    Edges,
}

impl Check {
    /// Every check, with its name in reports.
    pub const ALL: [(Self, &str); 5] = [
        (Self::Random, "random traces"),
        (Self::Committed, "committed traces"),
        (Self::Core, "core set"),
        (Self::States, "every state"),
        (Self::Edges, "every edge"),
    ];
}

/// Where a check killed a mutant; `None` if it survived.
pub type Kill = Option<String>;

/// Which checks kill a mutant.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The fault that the mutant implements.
    pub fault: Fault,
    /// The result of each check, indexed by [`Check`].
    pub noticed: [Kill; Check::ALL.len()],
}

impl Verdict {
    /// Whether the mutant survives the strongest check, [`Check::Edges`].
    pub fn survives(&self) -> bool {
        self.noticed[Check::Edges as usize].is_none()
    }

    /// Whether the mutant survives without a listed reason, or is killed despite one.
    pub fn is_unexpected(&self) -> bool {
        self.survives() != reasons::of_survivor(self.fault.info().name).is_some()
    }
}

/// Runs every check against each mutant, calling `on_result` as each finishes. An error is a
/// one-line message.
pub fn run(
    faults: &[Fault],
    corpus: &Corpus,
    threads: usize,
    on_result: impl Fn(&Verdict),
) -> Result<Vec<Verdict>, String> {
    let mut counts = StateCounts::new();
    // Runs every check with the mutant of this fault, or with none, in the order of `Check`.
    let mut run_checks = |fault: Option<Fault>| -> Result<[Kill; Check::ALL.len()], String> {
        let graphs = match fault {
            Some(fault) => corpus.graphs_for(fault)?,
            None => corpus.graphs.clone(),
        };
        let names: Vec<_> = fault.iter().map(|fault| fault.info().name).collect();

        mutant::enable(&names);
        let traces = |traces| in_traces(traces, threads);
        let noticed = [
            traces(&corpus.random),
            traces(&corpus.committed),
            traces(&corpus.core),
            in_states(&graphs, threads),
            in_edges(&graphs, threads, &mut counts),
        ];
        mutant::enable(&[]);
        Ok(noticed)
    };

    silence_panics(|| {
        // The control: the unmutated code must pass every check.
        if !faults.is_empty()
            && let Some(what) = run_checks(None)?.into_iter().flatten().next()
        {
            return Err(format!("{what}: the unmutated implementation differs from the model"));
        }

        let verdict = |&fault: &Fault| {
            let verdict = Verdict { fault, noticed: run_checks(Some(fault))? };
            on_result(&verdict);
            Ok(verdict)
        };
        faults.iter().map(verdict).collect()
    })
}

/// The first trace whose replay fails.
fn in_traces(traces: &[NamedTrace], threads: usize) -> Kill {
    let find = |named: &NamedTrace| {
        let replayed = catch_panic(|| klog_conform::replay(&named.trace));
        match replayed {
            Ok(Ok(_)) => None,
            Ok(Err(failure)) => Some(format!("step {}", failure.step)),
            Err(_) => Some("panic".to_owned()),
        }
    };
    let (index, how) = find_first(traces, threads, find)?;
    Some(format!("{}: {how}", traces[index].name))
}

fn in_states(graphs: &[Graph], threads: usize) -> Kill {
    let find = |(_, system): &Graph| match catch_panic(|| first_difference(system, Steps::New)) {
        Ok(Ok(differs)) => differs.map(|depth| format!("step {depth}")),
        Ok(Err(fault)) => Some(fault.to_string()),
        Err(_) => Some("panic".to_owned()),
    };
    let (index, how) = find_first(graphs, threads, find)?;
    let (scenario, _) = &graphs[index];
    Some(format!("{scenario}: {how}"))
}

/// For each scenario and protocol, the number of distinct states that the unmutated implementation
/// reaches, ignoring the fields that no protocol rule reads.
type StateCounts = BTreeMap<(&'static str, String), u64>;

/// Compares code and model on every edge of each graph. If none differs, compares the number of the
/// code's states, and then tries steps that the model disables.
fn in_edges(graphs: &[Graph], threads: usize, counts: &mut StateCounts) -> Kill {
    graphs.iter().find_map(|(name, system)| {
        let how = match catch_panic(|| walk(system, threads)) {
            Ok(Ok(WalkSummary { difference: Some(difference), .. })) => {
                format!("step {}", difference.trace.steps.len())
            }
            Ok(Ok(walked)) => {
                // No step differs, but the mutant may keep state that no view shows. `cores` counts
                // the pairs of a model state and the code's protocol state. It must be the same as
                // for the unmutated code, which is walked once for each graph.
                let correct =
                    || mutant::without(|| walk(system, threads)).map(|summary| summary.cores);
                let known = counts.entry((name, system.protocol.name.clone()));
                let known = known.or_insert_with(|| correct().unwrap_or_default());
                if *known == walked.cores {
                    return in_disabled(&(name, Arc::clone(system)));
                }
                "hidden state".to_owned()
            }
            Ok(Err(fault)) => fault.to_string(),
            Err(_) => "panic".to_owned(),
        };
        Some(format!("{name}: {how}"))
    })
}

/// Finds a step that is not enabled in the model, but has an effect on the implementation.
fn in_disabled((name, system): &Graph) -> Kill {
    let how = match catch_panic(|| first_difference(system, Steps::Disabled)) {
        Ok(Ok(differs)) => format!("refused step {}", differs?),
        Ok(Err(fault)) => fault.to_string(),
        Err(_) => "refused step: panic".to_owned(),
    };
    Some(format!("{name}: {how}"))
}

/// Which steps [`first_difference`] executes in each state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Steps {
    /// The steps that discover a new state.
    New,
    /// The same steps as `New`, plus some that the model disables. The disabled steps must have no
    /// effect.
    Disabled,
}

/// Visits every state once, breadth first, and returns the depth of the first difference.
pub(super) fn first_difference(
    system: &System,
    steps: Steps,
) -> Result<Option<usize>, adapter::AdapterError> {
    let row = system.initial().row();
    let start =
        (system.space().fingerprint(&row), (row, klog_conform::lockstep::cluster_for(system)?));
    let mut actions = Vec::new();
    Ok(Bfs::default().explore(start, |(row, cluster), visit| {
        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        if steps == Steps::Disabled && !rejects_disabled(&before, &actions, &cluster) {
            return Break(visit.path().len() + 1);
        }

        for &action in &actions {
            let outcome = system.step(&before, action);
            let row = outcome.row.row();
            // Only an edge that leads to a new state within the bounds runs on the code. `agrees`
            // takes it on the cluster, and compares everything observable with the model.
            if system.admits(&row)
                && let Some(number) = visit.discover((), system.space().fingerprint(&row))
            {
                let mut cluster = cluster.clone();
                if !agrees(system, &before, action, &outcome, &mut cluster) {
                    return Break(visit.path().len() + 1);
                }
                visit.enqueue(number, (row, cluster));
            }
        }
        Continue(())
    }))
}

/// Whether the implementation, like the model, refuses to register a broker that still has a
/// session, and refuses to delete uncommitted records.
fn rejects_disabled(before: &State<'_>, enabled: &[Action], cluster: &Cluster<MemDisk>) -> bool {
    (1..=cluster.brokers()).all(|broker| {
        let hw = before.broker(broker).hw;
        let leo = before.broker(broker).log.len() as u8;
        let deletions = (hw + 1..=leo).map(|to| Action::DeleteRecords { broker, to });
        let mut steps = deletions.chain([Action::Restart { broker }]);
        steps.all(|action| enabled.contains(&action) || changes_nothing(before, action, cluster))
    })
}

fn changes_nothing(before: &State<'_>, action: Action, cluster: &Cluster<MemDisk>) -> bool {
    let mut cluster = cluster.clone();
    let effects = match cluster.step(action, Some(false)) {
        Ok(effects) => effects,
        Err(fault) => return matches!(fault, adapter::AdapterError::NotEnabled(_)),
    };
    let is_same = |id| cluster.observe(id).is_ok_and(|view| view == *before.broker(id));
    let controller = cluster.observe_controller();
    effects.sent.is_empty()
        && effects.published_to.is_empty()
        && (1..=cluster.brokers()).all(is_same)
        && controller.is_ok_and(|view| view == *before.controller())
}

/// Returns the lowest index for which `find` returns `Some`, with that result. The search runs in
/// parallel, but its result is deterministic.
pub(super) fn find_first<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    find: impl Fn(&T) -> Option<R> + Sync,
) -> Option<(usize, R)> {
    let pool = ThreadPoolBuilder::new().num_threads(threads).build().expect("threads");
    let numbered = items.par_iter().enumerate();
    pool.install(|| numbered.find_map_first(|(index, item)| Some((index, find(item)?))))
}

//! What mutants are looked for with: traces of several kinds, and the graphs of scenarios.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog_model::fault::{Caught, Fault};
use klog_model::protocol::Protocol;
use klog_model::record::{Purpose, record};
use klog_model::scenario;
use klog_model::system::System;
use klog_trace::{Action, Trace};

use super::reasons;
use crate::chance::Stream;
use crate::files;

/// The scenarios in which every mutant is looked for, the smallest first, after the one in which
/// the model shows its fault.
pub const SCENARIOS: [&str; 6] =
    ["round-behind", "timeout", "fast-failover", "lag", "fenced", "deletion"];

/// Steps of one random walk at most.
const LENGTH: usize = 40;

/// A trace with the name that tells it.
#[derive(Clone, Debug)]
pub struct Named {
    /// File name without its ending, or scenario and number of a walk.
    pub name: String,
    /// The trace.
    pub trace: Trace,
}

/// A scenario by its name, and its graph.
pub type Graph = (&'static str, Arc<System>);

/// Everything that mutants are looked for with.
pub struct Means {
    /// Random walks; as many steps as the core set has, or the committed traces if there is none.
    pub random: Vec<Named>,
    /// `traces/conform` and `traces/diverge`.
    pub committed: Vec<Named>,
    /// `traces/core`, if it is there.
    pub core: Vec<Named>,
    /// The graphs of [`SCENARIOS`].
    pub graphs: Vec<Graph>,
}

impl Means {
    /// Reads the traces from this folder or one above it. An error is one line.
    pub fn gather(here: &Path) -> Result<Self, String> {
        let in_core = |path: &PathBuf| path.parent().is_some_and(|folder| folder.ends_with("core"));
        let (core, committed): (Vec<_>, Vec<_>) =
            files::committed(here)?.into_iter().partition(in_core);
        let (core, committed) = (read(&core)?, read(&committed)?);
        let graphs = SCENARIOS.into_iter().map(graph).collect::<Result<Vec<_>, String>>()?;
        let equal = if core.is_empty() { &committed } else { &core };
        let random = walks(&graphs, steps(equal));
        Ok(Self { random, committed, core, graphs })
    }
}

impl Means {
    /// Where a mutant is looked for: first where the model shows the fault. One that is known to
    /// survive is looked for in [`SCENARIOS`] alone.
    pub fn graphs_for(&self, fault: Fault) -> Result<Vec<Graph>, String> {
        let own = match fault.info().caught {
            _ if reasons::of_survivor(fault.info().name).is_some() => {
                return Ok(self.graphs.clone());
            }
            Caught::By(own, ..) | Caught::With(_, own, ..) => own,
            Caught::Never(tried, _) => tried.first().copied().unwrap_or(SCENARIOS[0]),
        };
        let others = self.graphs.iter().filter(|(name, _)| *name != own).cloned();
        Ok(std::iter::once(graph(own)?).chain(others).collect())
    }
}

fn graph(name: &'static str) -> Result<Graph, String> {
    let scenario = scenario::by_name(name).ok_or(format!("there is no scenario {name}"))?;
    Ok((name, Arc::new(System::new(Protocol::klog(), scenario.bounds))))
}

/// The steps of these traces.
pub fn steps(traces: &[Named]) -> usize {
    traces.iter().map(|named| named.trace.steps.len()).sum()
}

fn read(paths: &[PathBuf]) -> Result<Vec<Named>, String> {
    let read = |path: &PathBuf| {
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Named { name, trace: files::read(path)? })
    };
    paths.iter().map(read).collect()
}

/// Random walks through each graph in turn, `budget` steps in all.
fn walks(graphs: &[Graph], budget: usize) -> Vec<Named> {
    let (mut walks, mut left) = (Vec::new(), budget);
    for seed in 1_u64.. {
        for (scenario, system) in graphs {
            if left == 0 {
                return walks;
            }
            let stream = Stream(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let path = walk(system, stream, LENGTH.min(left));
            left -= path.len();
            let purpose = Purpose { scenario, property: "none", verdict: "holds" };
            let trace = record(system, &path, &purpose);
            walks.push(Named { name: format!("{scenario}/{seed}"), trace });
        }
    }
    walks
}

fn walk(system: &System, mut stream: Stream, length: usize) -> Vec<Action> {
    let (mut row, mut path, mut enabled) = (system.initial(), Vec::new(), Vec::new());
    while path.len() < length {
        enabled.clear();
        system.enabled(&row, &mut enabled);
        if enabled.is_empty() {
            break;
        }
        let action = enabled[stream.below(enabled.len())];
        row = system.step(&row, action).row;
        path.push(action);
    }
    path
}

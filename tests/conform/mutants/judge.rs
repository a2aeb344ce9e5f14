//! Which way of comparing notices a mutant.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog::disk::MemDisk;
use klog::mutant;
use klog_model::fault::Fault;

use super::means::{Graph, Means, Named};
use super::states::{self, Steps};
use super::{quiet, reasons};
use crate::lockstep::{Walked, walk};
use crate::replay::{Doomed, replay};

/// The ways, the weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub enum Way {
    /// Random walks of the model, replayed.
    Random,
    /// The committed traces.
    Committed,
    /// The core set.
    Core,
    /// Every state of the scenarios, by one way each.
    States,
    /// Every edge of them, whether the code holds more than the model shows, and every step that
    /// the model refuses.
    Edges,
}

impl Way {
    /// Each with its column.
    pub const ALL: [(Self, &str); 5] = [
        (Self::Random, "random traces"),
        (Self::Committed, "committed traces"),
        (Self::Core, "core set"),
        (Self::States, "every state"),
        (Self::Edges, "every edge"),
    ];
}

/// How a mutant was noticed, in a few words; `None` if it was not.
pub type Notice = Option<String>;

/// What notices a mutant.
#[derive(Clone, Debug)]
pub struct Verdict {
    /// The mutant.
    pub fault: Fault,
    /// By [`Way`].
    pub noticed: [Notice; Way::ALL.len()],
}

impl Verdict {
    /// Whether nothing that looks at every edge notices it.
    pub fn survives(&self) -> bool {
        self.noticed[Way::Edges as usize].is_none()
    }

    /// Whether it survives without a reason, or does not and has one.
    pub fn is_unexpected(&self) -> bool {
        self.survives() != reasons::of_survivor(self.fault.info().name).is_some()
    }
}

/// Makes each mistake in turn and looks for it in every way. What is found is told at once. An
/// error is one line.
pub fn judge(
    faults: &[Fault],
    means: &Means,
    threads: usize,
    tell: impl Fn(&Verdict),
) -> Result<Vec<Verdict>, String> {
    let mut cores = Cores::new();
    let mut look = |fault: Option<Fault>| -> Result<[Notice; Way::ALL.len()], String> {
        let graphs = fault.map_or_else(|| Ok(means.graphs.clone()), |f| means.graphs_for(f))?;
        mutant::make(&fault.map(|fault| fault.info().name).into_iter().collect::<Vec<_>>());
        let traces = |traces| in_traces(traces, threads);
        let noticed = [
            traces(&means.random),
            traces(&means.committed),
            traces(&means.core),
            in_states(&graphs, threads),
            in_edges(&graphs, threads, &mut cores),
        ];
        mutant::make(&[]);
        Ok(noticed)
    };
    quiet::silence(|| {
        // The control: where no mistake is made, nothing may be noticed.
        if !faults.is_empty()
            && let Some(what) = look(None)?.into_iter().flatten().next()
        {
            return Err(format!("{what}: the code without a mistake is not what the model says"));
        }
        let verdict = |&fault: &Fault| {
            let verdict = Verdict { fault, noticed: look(Some(fault))? };
            tell(&verdict);
            Ok(verdict)
        };
        faults.iter().map(verdict).collect()
    })
}

/// The first trace that does not show what it has to show.
fn in_traces(traces: &[Named], threads: usize) -> Notice {
    let find = |named: &Named| match quiet::caught(|| replay::<MemDisk>(&named.trace, Doomed::Once))
    {
        Ok(Ok(_)) => None,
        Ok(Err(failure)) => Some(format!("step {}", failure.step)),
        Err(_) => Some("panic".to_owned()),
    };
    let (at, how) = quiet::first(traces, threads, find)?;
    Some(format!("{}: {how}", traces[at].name))
}

fn in_states(graphs: &[Graph], threads: usize) -> Notice {
    let find = |(_, system): &Graph| match quiet::caught(|| states::differs(system, Steps::New)) {
        Ok(Ok(differs)) => differs.map(|depth| format!("step {depth}")),
        Ok(Err(fault)) => Some(fault.to_string()),
        Err(_) => Some("panic".to_owned()),
    };
    let (at, how) = quiet::first(graphs, threads, find)?;
    Some(format!("{}: {how}", graphs[at].0))
}

/// By scenario, how many states the correct code has there that it goes by.
type Cores = BTreeMap<&'static str, u64>;

fn in_edges(graphs: &[Graph], threads: usize, cores: &mut Cores) -> Notice {
    graphs.iter().find_map(|(name, system)| {
        let how = match quiet::caught(|| walk(system, threads)) {
            Ok(Ok(Walked { difference: Some(difference), .. })) => {
                format!("step {}", difference.trace.steps.len())
            }
            Ok(Ok(walked)) => {
                let correct = || mutant::without(|| walk(system, threads)).map(|it| it.cores);
                let known = cores.entry(name).or_insert_with(|| correct().unwrap_or_default());
                if *known == walked.cores {
                    return in_refused(&(name, Arc::clone(system)));
                }
                "hidden state".to_owned()
            }
            Ok(Err(fault)) => fault.to_string(),
            Err(_) => "panic".to_owned(),
        };
        Some(format!("{name}: {how}"))
    })
}

/// A step that the model refuses, and that changes something.
fn in_refused((name, system): &Graph) -> Notice {
    let how = match quiet::caught(|| states::differs(system, Steps::Refused)) {
        Ok(Ok(differs)) => format!("refused step {}", differs?),
        Ok(Err(fault)) => fault.to_string(),
        Err(_) => "refused step: panic".to_owned(),
    };
    Some(format!("{name}: {how}"))
}

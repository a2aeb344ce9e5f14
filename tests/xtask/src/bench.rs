//! The benchmarks of `cargo xtask bench`: each case is one search, run in a process of its own.

pub mod command;
pub mod packed_log;
mod peers;

use std::sync::Arc;
use std::time::Instant;

use klog_model::Protocol;
use klog_model_tests::samples::election;
use levelwise::stateright_actors::Stateright;
use levelwise::system::Actors;
use levelwise::{Options, Outcome, PackedSpace, Space};
use serde::{Deserialize, Serialize};
use stateright::{Checker, Model};

use crate::twin::{Constants, Module, Twin};
use klog_search::memory::peak_rss_bytes;
use klog_search::scenario;
use klog_search::system::System;
use klog_search::{Engine, Limits, search};
use packed_log::PackedLog;

/// A model and the checker that searches it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    /// The election sample, an actor model with timers and crashes.
    Election(Searcher),
    /// The TLA+ module Kip320, with 3 replicas, log size 2, 2 records and largest leader epoch 2.
    Kip320(Searcher),
    /// A replicated log whose state is one `u64`.
    PackedLog(Searcher),
    /// This crate's protocol model in the scenario `under-min-isr`.
    Partition(Searcher),
}

/// The checker that runs a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Searcher {
    /// `levelwise` with this many threads.
    Ours(usize),
    /// stateright's breadth-first checker with one thread.
    Stateright,
}

/// The size and cost of one run.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Measurement {
    /// Distinct states.
    pub unique: u64,
    /// States generated, duplicates included.
    pub generated: u64,
    /// Wall time.
    pub seconds: f64,
    /// Growth of the process's peak resident set size.
    pub bytes: u64,
}

impl Measurement {
    /// Distinct states per second.
    #[expect(clippy::cast_precision_loss, reason = "a rate")]
    pub fn unique_per_second(self) -> f64 {
        self.unique as f64 / self.seconds
    }

    /// Generated states per second.
    #[expect(clippy::cast_precision_loss, reason = "a rate")]
    pub fn generated_per_second(self) -> f64 {
        self.generated as f64 / self.seconds
    }

    /// Bytes of memory per distinct state.
    #[expect(clippy::cast_precision_loss, reason = "an average")]
    pub fn bytes_per_state(self) -> f64 {
        self.bytes as f64 / self.unique as f64
    }
}

/// The baseline of a benchmark, with its label.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reference {
    /// Another run.
    Case(&'static str, Case),
    /// A figure that was measured elsewhere and can't be measured here.
    Figure(&'static str, Measurement),
}

/// A case and its baseline.
#[derive(Clone, Copy, Debug, PartialEq)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Bench {
    pub name: &'static str,
    pub ours: Case,
    pub reference: Reference,
}

/// Every benchmark.
pub const BENCHES: [Bench; 6] = [
    Bench {
        name: "actors-1-thread",
        ours: Case::Election(Searcher::Ours(1)),
        reference: Reference::Case("stateright", Case::Election(Searcher::Stateright)),
    },
    Bench {
        name: "actors-2-threads",
        ours: Case::Election(Searcher::Ours(2)),
        reference: Reference::Case("1 thread", Case::Election(Searcher::Ours(1))),
    },
    Bench {
        name: "kip320-3-2-2-2",
        ours: Case::Kip320(Searcher::Ours(2)),
        // TLC needs Java, so it is not run here. This figure was measured once, on two cores.
        reference: Reference::Figure(
            "TLC, 2 workers",
            Measurement {
                unique: 737_794,
                generated: 1_967_560,
                seconds: 57.9,
                bytes: 2_587_718_779,
            },
        ),
    },
    Bench {
        name: "packed-log-1-thread",
        ours: Case::PackedLog(Searcher::Ours(1)),
        reference: Reference::Case("stateright", Case::PackedLog(Searcher::Stateright)),
    },
    Bench {
        name: "packed-log-2-threads",
        ours: Case::PackedLog(Searcher::Ours(2)),
        reference: Reference::Case("1 thread", Case::PackedLog(Searcher::Ours(1))),
    },
    Bench {
        name: "partition-1-thread",
        ours: Case::Partition(Searcher::Ours(1)),
        reference: Reference::Case("stateright", Case::Partition(Searcher::Stateright)),
    },
];

impl Case {
    /// The name of the case, as [`Case::by_name`] accepts it.
    pub fn name(self) -> String {
        let (model, searcher) = match self {
            Self::Election(searcher) => ("election", searcher),
            Self::Kip320(searcher) => ("kip320", searcher),
            Self::PackedLog(searcher) => ("packed-log", searcher),
            Self::Partition(searcher) => ("partition", searcher),
        };
        match searcher {
            Searcher::Ours(threads) => format!("{model}/{threads}"),
            Searcher::Stateright => format!("{model}/stateright"),
        }
    }

    /// Every case of [`BENCHES`], without duplicates.
    pub fn all() -> Vec<Self> {
        let mut all = Vec::new();
        for bench in &BENCHES {
            let reference = match bench.reference {
                Reference::Case(_, reference) => Some(reference),
                Reference::Figure(..) => None,
            };
            for case in [Some(bench.ours), reference].into_iter().flatten() {
                if !all.contains(&case) {
                    all.push(case);
                }
            }
        }
        all
    }

    /// Looks a name up in [`Case::all`].
    pub fn by_name(name: &str) -> Option<Self> {
        Self::all().into_iter().find(|case| case.name() == name)
    }

    /// Runs the search to exhaustion in this process.
    pub fn run(self) -> Measurement {
        match self {
            Self::Election(searcher) => {
                let model = election::model(&election::Setup::large());
                match searcher {
                    Searcher::Stateright => by_stateright(model),
                    Searcher::Ours(threads) => {
                        ours(threads, || Actors::new(Stateright::new(model).unbounded(), 0))
                    }
                }
            }
            Self::Kip320(searcher) => {
                let constants =
                    Constants { replicas: 3, log_size: 2, max_records: 2, max_leader_epoch: 2 };
                let module = Module::by_name("kip320").expect("a module");
                by_either(Twin { module, constants, without: None }, searcher)
            }
            Self::PackedLog(searcher) => by_either(PackedLog, searcher),
            Self::Partition(searcher) => partition("under-min-isr", searcher),
        }
    }
}

/// Times a search, which returns its numbers of distinct and of generated states.
#[expect(clippy::disallowed_methods, reason = "it measures how long a run takes")]
fn measure(run: impl FnOnce() -> (u64, u64)) -> Measurement {
    let before = peak_rss_bytes();
    let started = Instant::now();
    let (unique, generated) = run();
    let seconds = started.elapsed().as_secs_f64();
    Measurement { unique, generated, seconds, bytes: peak_rss_bytes() - before }
}

fn ours<S: Space>(threads: usize, space: impl FnOnce() -> S) -> Measurement {
    measure(|| {
        let options = Options { threads, ..Options::default() };
        let outcome: Outcome = levelwise::search(&space(), &options);
        assert!(outcome.exhausted(), "a benchmark exhausts its state space");
        (outcome.unique, outcome.counts.generated)
    })
}

fn by_stateright<M>(model: M) -> Measurement
where
    M: Model + Send + Sync + 'static,
    M::State: std::hash::Hash + Clone + PartialEq + Send + Sync,
    M::Action: Clone + PartialEq,
{
    measure(|| {
        let checker = model.checker().threads(1).spawn_bfs().join();
        (checker.unique_state_count() as u64, checker.state_count() as u64)
    })
}

/// Measures a stateright model that either checker can search.
fn by_either<M>(model: M, searcher: Searcher) -> Measurement
where
    M: levelwise::Codec + Send + Sync + 'static,
    M::State: std::hash::Hash + Clone + PartialEq + Send + Sync,
    M::Action: Clone + PartialEq,
{
    match searcher {
        Searcher::Stateright => by_stateright(model),
        Searcher::Ours(threads) => ours(threads, || PackedSpace::new(model)),
    }
}

/// Searches a named scenario for every invariant and witness, without symmetry reduction.
pub fn partition(scenario: &str, searcher: Searcher) -> Measurement {
    let bounds = scenario::by_name(scenario).expect("a scenario").bounds;
    let (engine, threads) = match searcher {
        Searcher::Ours(threads) => (Engine::Levelwise, threads),
        Searcher::Stateright => (Engine::Stateright, 1),
    };
    measure(|| {
        let system = Arc::new(System::new(Protocol::plain(), bounds));
        let limits = Limits { threads, engine, ..Limits::default() };
        let figures = search(&system, None, &limits).figures;
        (figures.unique, figures.generated)
    })
}

//! A parallel, deterministic, breadth-first model checker for stateright models.

#![doc = include_str!("../README.md")]

mod checker;
mod checkpoint;
mod disk;
pub mod fingerprint;
mod frontier;
pub mod graph;
pub mod intern;
mod memory;
mod model_space;
mod options;
mod outcome;
mod predecessors;
mod relabel;
mod replay;
mod search;
mod space;
mod spill;
pub mod stateright_actors;
pub mod system;
mod visited;
pub mod walks;

pub use checker::{CheckResult, check};
pub use checkpoint::{Checkpoint, ResumeError};
pub use disk::DiskError;
pub use graph::{Answer, Graph, explore_graph};
pub use memory::prefetch;
pub use model_space::{Codec, InternedSpace, ModelSpace, PackedSpace, ReducedSpace, Symmetric};
pub use options::{Limits, Options, OptionsError, Until};
pub use outcome::{Bound, Counts, Hit, Outcome, Panic, Verdict, panic_message};
pub use relabel::RelabeledActions;
pub use replay::{Path, PathError, ReplayError, replay};
pub use search::{Progress, resume, resume_with_progress, search, search_with_progress};
pub use space::{Edits, Goal, GoalKind, MemoStats, Sink, Space, apply_edits};
pub use spill::{Spill, SpillThresholds};

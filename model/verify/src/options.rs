//! How to search. None of this changes what a question means.

use std::path::PathBuf;

use klog_search::Observer;
use klog_search::report::Report;

/// Most fields are flags of `check run`.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub engine: Engine,
    /// Whether to merge equivalent states. By default that is done where it is sound.
    pub symmetry: Option<bool>,
    /// Whether to search twice, with other fingerprints, and to compare the results.
    pub audits: bool,
    /// Whether a search goes on after a violation, to find every other.
    pub finds_every_violation: bool,

    /// The number and the seed of the walks of [`Engine::Walks`].
    pub walks: Option<u64>,
    pub seed: u64,

    pub spill: Option<PathBuf>,
    pub checkpoint: Option<Checkpoint>,
    /// Whether other processes share the search.
    pub is_distributed: bool,
}

impl Options {
    pub(crate) fn needs_single_search(&self) -> bool {
        self.checkpoint.is_some() || self.is_distributed
    }
}

#[derive(Clone, Debug)]
pub struct Checkpoint {
    pub folder: PathBuf,
    /// Whether the search goes on from it, and does not start over.
    pub resumes: bool,
}

/// The values of `--engine`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    #[default]
    Auto,
    Symbolic,
    Levelwise,
    Stateright,
    Timely,
    Walks,
}

impl Engine {
    /// Whether levelwise runs whenever the search needs it.
    pub fn allows_levelwise(self) -> bool {
        matches!(self, Self::Auto | Self::Levelwise)
    }

    /// The engine that runs whenever single states are searched.
    pub fn explicit(self) -> klog_search::Engine {
        match self {
            Self::Stateright => klog_search::Engine::Stateright,
            Self::Timely => klog_search::Engine::Timely,
            Self::Auto | Self::Symbolic | Self::Levelwise | Self::Walks => {
                klog_search::Engine::Levelwise
            }
        }
    }
}

/// Is told how far the searches have come. `()` ignores it all.
pub trait Listener: Sync {
    /// Gets the estimated state count of each search, before the first begins.
    fn planned(&self, _sizes: &[u64]) {}

    /// Returns the observer of a search that begins. It is dropped when the search has ended.
    fn begins(&self, _name: &str, _size: u64) -> Observer {
        Observer::default()
    }

    /// Returns the observer of random walks.
    fn walks(&self) -> Observer {
        Observer::default()
    }

    /// Gets the report of one search of a sweep or a suite, while others may follow.
    fn ended(&self, _run: &Report) {}

    /// Gets the bounds that would finish, before a search that may not.
    fn warns(&self, _advice: &str) {}
}

impl Listener for () {}

//! The options and limits of a search, and their validation.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Instant;

use crate::checkpoint::Checkpoint;
use crate::outcome::Bound;
use crate::spill::Spill;

/// Configures a search. The default is exhaustive, single-threaded and in memory.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of threads, at least 1.
    pub threads: usize,
    /// The limits at which the search stops early.
    pub limits: Limits,
    /// Bit mask of the goals to check, by their index in [`crate::Space::goals`].
    pub goals: u64,
    /// Whether to continue after the goals are hit.
    pub until: Until,
    /// Where to spill when the memory limit is reached.
    pub spill: Option<Spill>,
    /// Where to save progress, so that the search can be resumed.
    pub checkpoint: Option<Checkpoint>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            threads: 1,
            limits: Limits::default(),
            goals: u64::MAX,
            until: Until::default(),
            spill: None,
            checkpoint: None,
        }
    }
}

impl Options {
    /// Validates the options. [`crate::search()`] does not call this method. Instead, the search
    /// clamps the number of threads to `1..=256`, and stops at once if a limit is 0.
    pub fn check(&self) -> Result<(), OptionsError> {
        let Limits { depth, states, memory, .. } = &self.limits;
        let numbers = [
            ("the number of threads", Some(self.threads as u64)),
            ("the limit on depth", depth.map(u64::from)),
            ("the limit on states", *states),
            ("the limit on memory", *memory),
        ];
        if let Some((what, _)) = numbers.iter().find(|(_, number)| *number == Some(0)) {
            return Err(OptionsError::Zero(what));
        }

        // Spilling starts at the limit on memory, unless a test has set thresholds in `tight`.
        if self.spill.as_ref().is_some_and(|spill| spill.tight.is_none()) {
            let got = memory.ok_or(OptionsError::SpillWithoutLimit)?;
            if got < MIN_SPILL_MEMORY {
                return Err(OptionsError::TooLittleToSpill { least: MIN_SPILL_MEMORY, got });
            }
        }

        let checkpoint = self.checkpoint.as_ref();
        if checkpoint.is_some_and(|checkpoint| checkpoint.levels == Some(0)) {
            return Err(OptionsError::Zero("the number of levels between checkpoints"));
        }
        if checkpoint.is_some_and(|checkpoint| checkpoint.identity.trim().is_empty()) {
            return Err(OptionsError::NoIdentity);
        }
        Ok(())
    }
}

/// The number of states that are expanded between two checks of the limits.
const ROUND: u64 = 32 * 1024;

/// The limits at which a search stops early. By default there are none.
#[derive(Clone, Debug, Default)]
pub struct Limits {
    /// The number of levels, counting that of the initial states. States of the last level are
    /// checked but not expanded.
    pub depth: Option<u32>,
    /// The number of distinct states. The search stops after the first block of states that reaches
    /// this limit.
    pub states: Option<u64>,
    /// Bytes that the search may use, as counted in [`crate::Outcome::bytes`]. With
    /// [`Options::spill`], the search continues on disk when it reaches this limit.
    pub memory: Option<u64>,
    /// The wall-clock time at which to stop.
    pub deadline: Option<Instant>,
    /// Set this from another thread or a signal handler to stop the search.
    pub interrupted: Arc<AtomicBool>,
}

impl Limits {
    /// The limit that is reached with `unique` distinct states in `bytes` of memory, if one is. Of
    /// several, the first one below is reported.
    pub(crate) fn reached(&self, unique: u64, bytes: u64) -> Option<Bound> {
        if self.interrupted.load(Relaxed) {
            Some(Bound::Interruption)
        } else if self.states.is_some_and(|limit| unique >= limit) {
            Some(Bound::States)
        } else if self.memory.is_some_and(|limit| bytes > limit) {
            Some(Bound::Memory)
        } else if self.deadline.is_some_and(|deadline| Instant::now() >= deadline) {
            Some(Bound::Time)
        } else {
            None
        }
    }

    /// Whether the limit on states is close enough to shorten the next round.
    pub(crate) fn is_near(&self, unique: u64) -> bool {
        self.states.is_some() && (self.round(unique) as u64) < ROUND
    }

    /// The maximum number of states to expand before the limits are checked again.
    pub(crate) fn round(&self, unique: u64) -> usize {
        // Rounds shrink as the limit on states comes near, so that the search overshoots it little.
        let room = match self.states {
            Some(limit) => limit.saturating_sub(unique) / 8,
            None => ROUND,
        };
        room.clamp(1, ROUND) as usize
    }
}

/// Whether the search continues after hitting its goals.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Until {
    /// Explore every state, even after all goals have been hit.
    #[default]
    Exhausted,
    /// Stop once every selected goal has been hit, apart from the goals that are only counted.
    AllHit,
}

/// The smallest memory limit with which a search can spill.
pub(crate) const MIN_SPILL_MEMORY: u64 = 16 << 20;

pub(crate) const MAX_THREADS: usize = 256;

/// Why [`Options::check`] rejects options.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OptionsError {
    /// The named option is 0, but must be at least 1.
    #[error("{0} is 0, so there is nothing to do; give at least 1, or leave it out")]
    Zero(&'static str),
    /// Spilling starts at the memory limit, but none is set.
    #[error("there is a folder to spill to and no limit on memory; give the limit as well")]
    SpillWithoutLimit,
    /// Too little memory for a search that spills.
    #[error("{got} bytes of memory are too few for a search that spills; give {least} or more")]
    TooLittleToSpill {
        /// The minimum, in bytes.
        least: u64,
        /// The given limit, in bytes.
        got: u64,
    },
    /// The checkpoint's identity is blank.
    #[error("the identity of a checkpoint is empty; name the model and its configuration")]
    NoIdentity,
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn invalid_options_are_rejected_by_name() {
        let validate = |change: &dyn Fn(&mut Options)| {
            let mut options = Options::default();
            change(&mut options);
            options.check().map_err(|error| error.to_string())
        };
        let zero = |what: &str| {
            Err(format!("{what} is 0, so there is nothing to do; give at least 1, or leave it out"))
        };
        assert_eq!(validate(&|_| {}), Ok(()));
        assert_eq!(validate(&|options| options.threads = 0), zero("the number of threads"));
        assert_eq!(validate(&|options| options.limits.depth = Some(0)), zero("the limit on depth"));
        assert_eq!(
            validate(&|options| options.limits.states = Some(0)),
            zero("the limit on states")
        );
        assert_eq!(
            validate(&|options| options.limits.memory = Some(0)),
            zero("the limit on memory")
        );

        let spilling = |memory| {
            validate(&move |options| {
                options.spill = Some(Spill::to("x"));
                options.limits.memory = memory;
            })
        };
        assert!(spilling(None).is_err_and(|text| text.contains("no limit on memory")));
        assert!(spilling(Some(1 << 20)).is_err_and(|text| text.contains("give 16777216 or more")));
        assert_eq!(spilling(Some(16 << 20)), Ok(()));

        let unnamed = validate(&|options| options.checkpoint = Some(Checkpoint::to("x", " ")));
        assert!(unnamed.is_err_and(|text| text.contains("identity")));
        let checkpoint = Checkpoint { levels: Some(0), ..Checkpoint::to("x", "y") };
        let never = validate(&|options| options.checkpoint = Some(checkpoint.clone()));
        assert!(never.is_err_and(|text| text.contains("levels between checkpoints")));
    }
}

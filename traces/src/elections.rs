//! The bounds on elections, which a scenario has beside its [`Bounds`](crate::bounds::Bounds).

use std::num::NonZero;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How much the controller remembers for its elections, and how often an operator overrides them.
/// This matters only to a protocol with epoch starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Elections {
    /// How many epoch starts the controller keeps even if no replica needs them (rule EP4).
    pub kept_starts: NonZero<u8>,
    /// The budget of elections that an operator forces (rule Y8). They do not count as failures.
    pub forced: u8,
}

impl Elections {
    /// The controller keeps as many starts as in `klog serve`, and nobody forces an election.
    pub const USUAL: Self = Self { kept_starts: NonZero::new(32).expect("it is not 0"), forced: 0 };

    /// Sets the number of kept starts.
    ///
    /// # Panics
    /// If it is 0.
    #[must_use]
    pub const fn keeping(self, starts: u8) -> Self {
        Self { kept_starts: NonZero::new(starts).expect("a leader needs its own start"), ..self }
    }

    /// Sets the budget of forced elections.
    #[must_use]
    pub const fn forcing(self, forced: u8) -> Self {
        Self { forced, ..self }
    }

    /// Whether these are the [usual](Self::USUAL) ones.
    pub fn are_usual(&self) -> bool {
        *self == Self::USUAL
    }
}

impl Default for Elections {
    fn default() -> Self {
        Self::USUAL
    }
}

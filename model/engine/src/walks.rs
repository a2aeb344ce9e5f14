//! The parts of a seeded random walk that serve any model of a system with failures.

mod chooser;
mod landmarks;
mod random;
mod scissors;

pub use chooser::{Chooser, Held, Pace, Position};
pub use landmarks::{FAILURE_COST, Landmarks};
pub use random::Random;
pub use scissors::{Follower, without_one, without_runs, without_two};

//! A model of Kafka-style log replication for one partition. It shares no logic with `klog`.
//!
//! Brokers, a controller and clients are stateright actors, with messages in flight, stale leaders,
//! crashes and power losses. A protocol is a value ([`rules::Rules`]), a known bug replaces one of
//! its rules ([`fault::Fault`]), and a [`search`] explores every interleaving within the budgets of
//! a [`scenario`].
//!
//! The folders, in reading order:
//!
//! | folder | contents |
//! |---|---|
//! | [`protocol`] | the [`rules`], the [`broker`] and [`controller`] that apply them, the faults |
//! | [`system`] | the global [`state`], the [`network`], failures, and the steps between states |
//! | [`search`] | the search of a [`scenario`], and its [`report`] |
//! | `studies` | the [`suite`], bug reports ([`cases`]), [`mutants`], a TLA+ port ([`twin`]) |

mod deprecated;
pub mod protocol;
pub mod search;
mod studies;
pub mod system;

pub use crate::deprecated::{client, row};
use crate::protocol::order;
pub use crate::protocol::{broker, controller, fault, node, proposed, recovery, rules};
pub use crate::search::{bfs, record, report, scenario, text};
pub use crate::studies::{bench, cases, catalogue, mutants, scripts, suite, twin};
pub use crate::system::{network, state};

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

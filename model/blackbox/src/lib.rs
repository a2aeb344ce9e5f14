//! Searches a replica of any design for a way to lose a record that it has acknowledged.
//!
//! Implement [`Replica`], and call [`assert_safe`] in a test. docs/searching.md has an example.
//!
//! The search is the network, the controller, the producer and the failures. It never looks inside
//! a broker's state or its messages. A *question* is one input to a broker in one state. A broker
//! has far fewer states than the cluster, so each question is asked once, and its answer is kept.
//!
//! | file | job |
//! |---|---|
//! | `plan.rs` | decides what to search, and gives the verdict |
//! | `jobs.rs` | runs the parts of a plan side by side, and shortens what they find |
//! | `replay.rs` | takes a recorded trace again |
//! | `exhaust.rs`, `walks.rs` | search one size, breadth first or at random |
//! | `script.rs` | follows, shortens and records a path |
//! | `judge.rs`, `recovery.rs` | say whether a state is wrong, or stalled |
//! | `world.rs` | takes the steps of a cluster, and keeps its time |
//! | `history.rs`, `reach.rs` | remember what was committed, and count what has happened |
//! | `oracle.rs` | keeps the answers |
//! | `exec.rs`, `replica.rs` | put a question to a program, or to a Rust type |
//! | `origins.rs` | finds the inputs that rebuild a state |

pub mod exec;
mod exhaust;
mod history;
mod jobs;
mod judge;
mod oracle;
mod origins;
mod plan;
mod program;
mod reach;
mod recovery;
mod replay;
mod replica;
mod report;
mod script;
mod walks;
mod world;

use std::hash::Hash;

pub use jobs::News;
pub use klog_lang::Invariant;
pub use klog_trace::searched::{
    Applied, Finding, Goal, Metadata, Operation, Served, Size, Status, Trace, Wants,
};
pub use plan::{Engine, Plan};
pub use program::{Call, Input, Letter, Proposal, Subject};
pub use reach::Reach;
pub use replay::{Replayed, replay};
pub use replica::{Ack, Output, Replica, View, step};
pub use report::{Report, Run, Verdict, told};

/// Explores every state of this size. `new` creates the broker with a given id.
///
/// # Panics
///
/// With the explanation, unless the search passes.
#[track_caller]
pub fn assert_safe<R: Replica<N> + Clone + Hash, N: Into<u64> + 'static>(
    new: impl Fn(u8) -> R + Send + Sync + 'static,
    size: Size,
) {
    Plan { size: Some(size), ..Plan::default() }.assert_safe(&Subject::of(new));
}

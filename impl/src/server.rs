//! A broker: it serves Kafka's clients, follows other brokers, and votes in the quorum.
//!
//! ```text
//! clients --> connection --> worker and its shard --> link --> other brokers
//!                 |              |       ^
//!                 +---------> quorum --> metadata, in every broker
//! ```
//!
//! The step functions in `steps.rs` decide what happens to records. The async tasks that call them
//! access time, sockets and files through a [`klog_host::Host`]. In `klog serve` each task has its
//! own thread. In `conform simulate` all brokers share one thread.
//!
//! Each folder is a layer. In the order in which they build on each other, they are `settings`,
//! `metadata`, `steps`, `shared`, `replication`, `api`, `cluster` and `lifecycle`.

mod api;
mod cluster;
mod error;
mod lifecycle;
pub mod metadata;
mod replication;
pub mod settings;
mod shared;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
pub(crate) mod steps;

pub use cluster::quorum_recovery::{MetadataCopy, QuorumRecovery, RecoveryError, recover_quorum};
pub use error::ServerError;
pub use lifecycle::broker::Broker;
pub use lifecycle::process::Process;
pub use lifecycle::{command, console};

/// Flushes a segment.
pub fn sync_file(path: &std::path::Path) -> std::io::Result<()> {
    klog_host::os::sync_file(path)
}

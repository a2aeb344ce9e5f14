//! A broker: it serves Kafka's clients, follows other brokers, and votes in the quorum.
//!
//! ```text
//! clients --> connection --> worker and its shard --> link --> other brokers
//!                 |              |       ^
//!                 +---------> quorum --> metadata, in every broker
//! ```
//!
//! What happens to records is decided in `steps.rs`, by step functions. The files above that are
//! conversations: tasks that reach time, sockets and files only through a [`klog_host::Host`]. In
//! `klog serve` each task has a thread, and in `conform chaos --simulated` all brokers share one.
//!
//! Each file uses only those below it:
//!
//! | file | job |
//! |---|---|
//! | `command.rs` | `klog serve` and `klog cluster` |
//! | `broker.rs` | a broker on threads |
//! | `threads.rs` | their host: the only file with a clock, a thread or a socket of the system |
//! | `process.rs` | the start and the shutdown |
//! | `adoption.rs` | the first start on Kafka's folders |
//! | `profile.rs` | what the cluster is told of this broker's settings |
//! | `session.rs` | registration, heartbeats, fencing, ISR proposals |
//! | `recovery.rs` | reports of logs for partitions without a leader |
//! | `ports.rs` | who is let in |
//! | `exporter.rs` | the port of the metrics |
//! | `connection.rs` | requests in, within bounded memory |
//! | `login.rs` | SASL |
//! | `admin.rs` | requests about topics and the cluster |
//! | `groups.rs` | requests about groups |
//! | `requester.rs` | their sender |
//! | `worker.rs` | a shard's task: its mail, flushes, logs, cleaner and checkpoints |
//! | `peers.rs` | questions to other brokers about their replicas |
//! | `link.rs` | a shard's connection to a leader |
//! | `journal.rs` | what the operator reads |
//! | `shared.rs` | what all tasks share |
//! | `responses.rs` | responses out, in order |
//! | `frames.rs` | frames from a socket |
//! | `metrics.rs` | what is counted |
//! | `steps.rs` | **requests about records, shards, parked fetches, groups, retention** |
//! | `metadata.rs` | what the quorum replicates: brokers, topics, each partition's controller |
//! | `settings.rs` | what the operator writes |
//! | `error.rs` | why a broker ends |

mod admin;
mod adoption;
mod broker;
pub mod command;
mod connection;
mod error;
mod exporter;
mod frames;
mod groups;
mod journal;
mod link;
mod login;
pub mod metadata;
mod metrics;
mod peers;
mod ports;
mod process;
mod profile;
mod recovery;
mod requester;
mod responses;
mod session;
pub mod settings;
mod shared;
pub(crate) mod steps;
mod threads;
mod worker;

pub use broker::Broker;
pub use error::ServerError;
pub use process::Process;

/// Flushes a segment.
pub fn sync_file(path: &std::path::Path) -> std::io::Result<()> {
    klog_host::os::sync_file(path)
}

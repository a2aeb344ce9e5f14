//! Runs a `levelwise` search on several machines, as a timely dataflow.

#![doc = include_str!("../README.md")]

mod cluster;
mod hosts;
mod message;
mod portable;
mod search;
mod shard;
mod totals;
mod transport;

pub use cluster::{Cluster, ClusterConfig, ConnectError};
pub use hosts::{Hosts, HostsError};
pub use portable::{Portable, UnpackError};
pub use search::{Hit, Outcome, Panic, SearchOptions, search};
pub use transport::Failure;

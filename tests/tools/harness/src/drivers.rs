//! The built-in drivers of `conform drill`. Each runs as a child process, as a user's driver does.
//!
//! | file | job |
//! |---|---|
//! | `cluster.rs` | serves the driver protocol for any system that speaks Kafka's |
//! | `klog.rs`, `kafka.rs` | how those two systems are configured and started |
//! | `wire.rs`, `zookeeper.rs` | the few requests that a drill needs, for releases since 0.10.2 |
//! | `process.rs` | a node's process, and why it has ended |
//! | `links.rs` | cuts and heals links |
//! | `java.rs` | finds a JDK, and fetches jars with Maven |
//! | `fluss.rs` | unpacks the driver in tests/drivers/fluss |

pub mod cluster;
pub mod fluss;
mod java;
pub mod kafka;
pub mod klog;
mod links;
mod process;
mod wire;
mod zookeeper;

//! A broker process: it serves Kafka's clients, follows other brokers, and votes in the quorum.
//!
//! ```text
//! clients --> connection --> shard --> fetcher --> other brokers
//!                 |            |  ^
//!                 +--------> quorum --> metadata, in every broker
//! ```
//!
//! | file | job |
//! |---|---|
//! | [`settings`] | what the operator writes |
//! | this one | start, the session with the quorum, shutdown |
//! | [`metadata`] | what the quorum replicates: brokers, topics, each partition's controller |
//! | `connection.rs` | frames in, responses out in order, within bounded memory |
//! | `requests.rs` | requests about records, split by partition |
//! | `admin.rs` | requests about topics and the cluster |
//! | `shard.rs` | the thread that owns some partitions: steps, group commit, timers |
//! | `parked.rs` | a fetch that waits for records |
//! | `fetcher.rs` | a shard's connection to a leader |

pub mod metadata;
mod properties;
pub mod settings;

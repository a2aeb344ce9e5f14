//! Client-visible anomalies, named as in Jepsen's Kafka workload.
//!
//! [`clients`] records a history from the model or the implementation, and [`checker`] finds its
//! anomalies without knowing where it came from. [`checker::Class`] defines them. [`faults`]
//! searches for the anomalies that each fault can cause.

pub mod checker;
pub mod clients;
pub mod faults;

//! The replica and the controller of one partition of a Kafka-style log, without I/O.
//!
//! Both are state machines: you pass in what has happened, and carry out the effects that they
//! return, in order. Clocks, files, sockets and the records' bytes are yours. This is the code on
//! which the model's traces are replayed, and which the broker `klog` runs.
//!
//! Elections after an outage and reassignments also need reports, which are not effects. After a
//! replica's step, pass the controller what [`controller::CheckInput::of`],
//! [`controller::LogReport::of`] and [`controller::FlushReport::of`] return.
//!
//! Start with [`replica`], and with `examples/failover.rs`, which replicates a record between three
//! replicas and fails over. Comments cite rules, such as rule F5, from `docs/protocol.md`.

#![cfg_attr(not(test), forbid(clippy::disallowed_methods))]

pub mod controller;
pub mod replica;
pub mod types;

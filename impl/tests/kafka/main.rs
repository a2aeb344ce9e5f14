//! Tests of klog against unmodified Apache Kafka, which a Java program in `tests/java` runs.
//!
//! `cargo test -p klog --test kafka -- --ignored --nocapture` runs them and prints the counts. The
//! folders that Kafka wrote stay in `target/kafka/folders`, its logs in `target/kafka/beside`.

mod binary;
mod broker;
mod damage;
mod dump_log_segments;
mod election;
mod files;
mod folders;
#[path = "../folders/injury.rs"]
mod injury;
mod java;
mod server;
mod settings;
#[path = "../server/support.rs"]
#[expect(dead_code, unused_imports, reason = "the tests of the server use the rest")]
mod support;
mod wire;

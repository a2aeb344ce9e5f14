//! Checks the model's protocol `kafka-4.x` against Apache Kafka itself.
//!
//! The [`driver`] executes the steps of a trace on Kafka's own classes, which are never told what
//! to expect. [`replay`] compares the result with the trace and attributes a difference to a fault
//! or to one of the known [`limits`]. [`traces`] generates traces of `kafka-4.x`, and [`findings`]
//! evaluates the properties on Kafka's states along them.

pub mod driver;
pub mod findings;
pub mod limits;
pub mod replay;
pub mod traces;

//! What clients alone can see go wrong, by the names of Jepsen's Kafka workload.
//!
//! One judge ([`judge`]) looks at a [`history`] of clients, wherever it comes from: of a behaviour
//! of the model ([`model`]), or of the real code ([`code`]), along a trace or by itself.
//! [`consumers`] says who polls whom and when. What the classes are says docs/anomalies.md.

pub mod broken;
pub mod code;
pub mod consumers;
pub mod history;
pub mod judge;
#[cfg(feature = "mutants")]
pub mod mistaken;
pub mod model;
pub mod shortest;
pub mod traces;

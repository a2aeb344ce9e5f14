//! The Explorer: a web page for stepping through a scenario.
//!
//! [`serve`] receives a request. [`query`] opens a scenario from the [`library`] and decodes the
//! path in the [`link`]. A [`navigator`] replays that path, and [`page`] renders the result.
//! [`models`] fills the library. [`search`] and [`loss`] find states and counterexamples.
//! [`edit`] changes a rule, and [`verdict`] judges the result.
//! [`recordings`] keeps the traces of `conform search`, which are shown but not replayed.
//!
//! The command line uses the same navigator to explain a trace, and the same [`comparison`].

pub mod comparison;
pub mod edit;
pub mod free;
pub mod library;
pub mod link;
pub mod loss;
pub mod models;
pub mod navigator;
pub mod page;
pub mod query;
pub mod recordings;
pub mod search;
pub mod serve;
pub mod verdict;
pub mod within;

/// The name under which `conform explore` lists the real implementation among the protocols.
pub const CODE: &str = "replica.rs";

/// Opens [`CODE`] with the rules of `plain-isr`, so that it can follow another protocol's path.
pub const PLAIN_CODE: &str = "plain replica.rs";

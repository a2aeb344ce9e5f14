//! The Explorer: a web page for stepping through a scenario.
//!
//! [`serve`] receives a request. [`query`] opens a scenario from the [`library`] and decodes the
//! path in the [`link`]. A [`navigator`] replays that path, and [`page`] renders the result.
//! [`models`] and [`stories`] fill the library. [`search`], [`loss`] and [`blame`] find states,
//! counterexamples and their causes.
//!
//! The command line uses the same navigator to explain a trace, and the same [`comparison`].

pub mod blame;
pub mod comparison;
pub mod library;
pub mod link;
pub mod loss;
pub mod models;
pub mod navigator;
pub mod page;
pub mod query;
pub mod search;
pub mod serve;
pub mod stock;
pub mod stories;

/// The name under which `conform explore` lists the real implementation among the protocols.
pub const CODE: &str = "replica.rs";

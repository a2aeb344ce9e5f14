//! The Explorer: a web page for stepping through a scenario.
//!
//! [`serve`] receives a request. [`query`] opens a scenario from the [`library`], which [`models`]
//! fills, and replays the path of the link. [`page`] renders the result. [`verdict`] judges an
//! edited rule. [`recordings`] keeps the traces of `conform search`, which are only shown.

#![expect(missing_docs, reason = "an inner crate")]

pub mod free;
pub mod library;
pub mod link_bounds;
pub mod models;
pub mod page;
pub mod query;
pub mod recordings;
pub mod serve;
pub mod verdict;

/// The name under which `conform explore` lists the real implementation among the protocols.
pub const CODE: &str = "replica.rs";

/// Opens [`CODE`] with the rules of `plain-isr`, so that it can follow another protocol's path.
pub const PLAIN_CODE: &str = "plain replica.rs";

/// The allocator that `check` uses, which makes the tests' searches faster too.
#[cfg(test)]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

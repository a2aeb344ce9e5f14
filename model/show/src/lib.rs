//! Renders traces and states for people: text, drawings and exports.
//!
//! The Explorer, the command line and the figures in the manual all use it. It depends on the trace
//! format only, and knows nothing of the protocol's rules.

#![cfg_attr(not(test), forbid(clippy::disallowed_methods))]
#![allow(missing_docs, reason = "an internal crate")]

pub mod account;
pub mod differences;
pub mod ending;
pub mod export;
pub mod frames;
pub mod history;
mod in_flight;
pub mod incident;
pub mod lanes;
pub mod narrator;
pub mod palette;
pub mod producer;
pub mod scene;
pub mod searched;
pub mod sequence;
pub mod table;
#[cfg(test)]
mod tests;
pub mod text;
pub mod workbench;

//! The paths of the releases up to 0.2: their closed types, and the former names of items.
//!
//! A *closed* type is frozen as release 0.2 had it. It converts to the *open* type of the same
//! name, which can grow, and which documents it and does the work.
//!
//! This module uses the rest of the crate, and never the other way around. Its functions are
//! `#[inline]`, so that only a program that calls them waits for them to compile.

#![allow(deprecated, missing_docs, reason = "the open items have the documentation")]

pub mod broker;
pub mod fault;
pub mod goal;
pub mod mutants;
mod names;
pub mod node;
pub mod protocol;
pub mod recovery;
pub mod rules;

pub use node::controller;

pub use crate::proposed;

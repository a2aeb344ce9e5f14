//! The proof that committed records survive, for any number of brokers, records and failures.
//!
//! The system and its invariant are in the folder `spec`. They are read into a [`spec::Spec`], with
//! the model's one-line rules put in ([`line`]). From there the same terms go two ways: as
//! [`obligation`]s to a [`solver`], and into the [`tie`], which runs them beside the model.

#![expect(missing_docs, reason = "an inner crate")]

mod evaluate;
pub mod line;
pub mod obligation;
mod read;
mod smt;
pub mod solver;
pub mod spec;
mod term;
pub mod tie;

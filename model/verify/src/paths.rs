//! Questions about one path, for `check explain`, the exports and the Explorer.
//!
//! A [`navigator`] replays a path on the [`model`] or on the real code, and a [`link`] encodes it.
//! [`search`] and [`stall`] go on from its end, and [`loss`] looks for the shortest counterexample.
//! [`comparison`] replays it under two protocols, and [`edit`] changes the rule that it is about.

pub mod comparison;
pub mod edit;
pub mod link;
pub mod loss;
pub mod model;
pub mod navigator;
pub mod search;
pub mod stall;

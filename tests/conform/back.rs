//! The way back: the real cluster runs by itself, and the model says whether it allows that.
//!
//! [`simulate`] lets brokers and controller run by the word of a seeded generator, and no model is
//! asked. Each process writes down what it took in, what it sent and what it then showed
//! ([`event`]). [`accept`] puts the logs of one run together by the messages and meetings that they
//! name, and takes each event as a step of the model. There is no common clock and no number that
//! counts for all.
//!
//! What is let through although the model does not say just that:
//!
//! - **When a session ends** nobody but the controller knows, so it may end before or after the
//!   death of its broker. The model has a step for each, and either will do.
//! - **A task that finds nothing to do** is no event, and its absence is none either. The model
//!   never demands a step.
//! - **What goes wrong is counted for all logs together** and not in its order: the budgets of the
//!   header bound the whole run.
//!
//! Each has a test that a run which abuses it is refused (`tests/workspace/all/way_back.rs`). No
//! message is taken for doomed and no step is merged here, so nothing is forgiven for that.

pub mod accept;
pub mod bounds;
pub mod clock;
pub mod corrupt;
pub mod event;
pub mod explore;
pub mod join;
pub mod many;
pub mod recorder;
pub mod refusal;
pub mod search;
pub mod simulate;

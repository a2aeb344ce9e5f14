//! Runs drills on a real cluster, through a driver. docs/drills.md is the manual.
//!
//! | file | job |
//! |---|---|
//! | `trial.rs` | as many attempts as a result takes |
//! | `attempt.rs` | one drill on one new cluster |
//! | `course.rs` | takes the steps of the model's drill, and compares the cluster with the model |
//! | `typed.rs` | takes the steps of a typed line, and checks that they have had their effect |
//! | `operator.rs` | takes one step, and lets the cluster react |
//! | `audit.rs` | the last writes and reads, which decide whether a record is lost |
//! | `record.rs` | what happened in an attempt |
//! | `protocol.rs`, `driver.rs` | the messages to and from a driver, and `conform`'s side of them |

pub mod attempt;
mod audit;
mod course;
pub mod driver;
mod operator;
pub mod protocol;
pub mod record;
pub mod trial;
mod typed;

//! Runs the model's drills on a real cluster, through a driver. docs/drills.md is the manual.
//!
//! | file | job |
//! |---|---|
//! | `protocol.rs` | the messages between `conform` and a driver |
//! | `driver.rs` | `conform`'s side of that exchange |
//! | `attempt.rs` | one drill on one new cluster |
//! | `trial.rs` | as many attempts as a verdict takes |

pub mod attempt;
pub mod driver;
pub mod protocol;
pub mod trial;

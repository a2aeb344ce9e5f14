//! Log validation: the implementation runs freely, and the model checks what it logged.
//!
//! The [`simulator`] runs real brokers and a real controller on a seeded random schedule within
//! [`bounds`], without consulting the model. Each process writes its inputs, outputs and states to
//! one of the [`logs`]. The [`validator`] reads only these: it orders their events causally and
//! executes each as a step of the model.
//!
//! [`batch`] does both for many seeds, [`coverage`] measures what simulations reach, and
//! [`corrupt`] checks that altered logs are rejected.
//!
//! The validator is lenient in three respects. For each, a test checks that invalid logs are still
//! rejected:
//!
//! - **A session may expire before or after its broker dies.** Only the controller knows when; the
//!   model has a step for either case.
//! - **A periodic task with nothing to do is not logged.** The model never requires a step.
//! - **Budgets apply to the run as a whole**, across all logs and regardless of order.
//!
//! The validator discards no stale messages and merges no steps, as with `--interleaving full`.
//!
//! These logs have no event for the election that compares the replicas' logs, so the model and the
//! code both recover as at metadata version 1. [`judge`](klog_sim::judge) validates whole
//! brokers, including that election.

pub mod batch;
pub mod bounds;
pub mod corrupt;
pub mod coverage;
pub mod logs;
pub mod simulator;
pub mod validator;

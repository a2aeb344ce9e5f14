//! Checks process logs of format 1, which releases up to 0.5.0 wrote for one simulated partition.
//! Those of whole brokers go to [`klog_sim::judge`].
//!
//! [`logs`] reads them. The [`validator`] orders their events causally, and executes each as a step
//! of the model at metadata version 1. It discards no stale messages and merges no steps.
//!
//! The validator is lenient in three respects. For each, a test checks that invalid logs are still
//! rejected:
//!
//! - **A session may expire before or after its broker dies.** Only the controller knows when; the
//!   model has a step for either case.
//! - **A periodic task with nothing to do is not logged.** The model never requires a step.
//! - **Budgets apply to the run as a whole**, across all logs and regardless of order.

pub mod logs;
pub mod validator;

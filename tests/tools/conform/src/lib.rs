//! Replays the model's traces on the real replica and controller.
//!
//! The model and the code share no logic, and meet here. In reading order:
//!
//! | module | job |
//! |---|---|
//! | [`mod@record`] | turns a loss that stateright has found into a trace |
//! | [`mod@replay`] | follows a trace, and compares everything observable after each step |
//! | [`adapter`] | drives real brokers through a step, with the frames that they send themselves |
//! | [`exempt`] | accounts for each field of the replica, so that none escapes the comparison |
//! | [`crash_points`] | crashes the brokers at every write along a trace |
//! | [`lockstep`] | compares model and code on every transition of a scenario |
//! | [`own`] | does the same for a replica of your own |
//!
//! Start with `examples/replay_a_loss.rs`, which finds the loss without leader epochs, and replays
//! it on the real replica. A new action gets its effect on the real code in
//! [`adapter::Cluster::apply`].

pub mod adapter;
pub mod class;
pub mod crash_points;
pub mod exempt;
pub mod lockstep;
pub mod nearest;
pub mod own;
pub mod record;
pub mod replay;
pub mod script;

pub use record::record;
pub use replay::replay;

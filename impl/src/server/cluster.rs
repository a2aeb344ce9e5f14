//! A broker's part in its cluster: its session, and what it tells the controller.

pub mod joining;
pub mod log_reports;
pub mod offsets_topic;
pub mod profile;
pub mod quorum_recovery;
pub mod session;
pub mod stepping_down;
pub mod watchdog;

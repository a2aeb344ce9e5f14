//! The tests of `conform`, in one binary so that it links once.

mod conform_cli;
mod conform_controls;
mod corrupt;
mod drill_evidence;
mod drills;
mod edges;
mod judge;
mod kafka;
mod logs_v1;
mod regressions;
mod replicas;
mod search;
mod searched_page;
mod simulator;

/// The allocator that the programs use. The system's would make searches and replays slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

//! The tests in which model and code meet, and those of several programs.

mod actor_model;
mod commands;
mod crash_points;
mod documents;
mod extending;
mod help_pages;
mod limits;
mod long_bounds;
mod losses;
mod old_clusters;
mod reassignment;
mod recovery;
mod released;
mod releases;
mod retries;
mod rule_sets;
mod secrets;
mod shipped;
mod spellings;
mod two_deletions;
mod walker;
mod walks;
mod wrong_disks;

/// The allocator that the programs use. The system's would make searches and replays slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

//! The tests of `check` and of the Explorer, in one binary so that it links once.

mod aim;
mod answers;
mod cases;
mod changes;
mod check_cli;
mod check_controls;
mod checkpoints;
mod config;
mod designs;
mod distributed;
mod endings;
mod explorer;
mod failures;
mod first_screen;
mod formats;
mod free_play;
mod given;
mod installed;
mod invariants;
mod narration;
mod own_rules;
mod proof;
mod protocol_files;
mod released_designs;
mod same_answer;
mod sweep;
mod symbolic;
mod tie;
mod transcripts;
mod typed;
mod walk_cli;

/// The allocator that the programs use. The system's would make searches and replays slower.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

//! The integration tests of the workspace, in one binary so that it links once.

#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

mod actor_model;
mod aim;
mod answers;
mod cases;
mod changes;
mod check_cli;
mod check_controls;
mod checkpoints;
mod commands;
mod compare;
mod conform_cli;
mod conform_controls;
mod corrupt;
mod crash_points;
mod dependencies;
mod designs;
mod distributed;
mod documents;
mod drill_evidence;
mod drills;
mod edges;
mod endings;
mod explorer;
mod extending;
mod failures;
mod first_screen;
mod formats;
mod free_play;
mod given;
mod help_pages;
mod invariants;
mod judge;
mod kafka;
mod klog_cli;
mod layout;
mod limits;
mod logs_v1;
mod long_bounds;
mod losses;
mod mutated;
mod narration;
mod old_clusters;
mod own_rules;
mod process;
mod proof;
mod protocol_files;
mod reassignment;
mod recovery;
mod regressions;
mod released;
mod released_designs;
mod releases;
mod replicas;
mod retries;
mod rule_sets;
mod search;
mod searched_page;
mod secrets;
mod shipped;
mod simulator;
mod spellings;
mod stages;
mod support;
mod sweep;
mod symbolic;
mod tidy;
mod tie;
mod trace_format;
mod typed;
mod walk_cli;
mod walker;
mod walks;
mod wrong_disks;

/// The programs and examples that these tests run.
const PROGRAMS: &[(&str, &str)] = &[
    ("check", env!("CARGO_BIN_EXE_tested-check")),
    ("conform", env!("CARGO_BIN_EXE_tested-conform")),
    ("klog", env!("CARGO_BIN_EXE_tested-klog")),
    ("actor_model", env!("CARGO_BIN_EXE_tested-actor_model")),
    ("naive", env!("CARGO_BIN_EXE_tested-naive")),
    ("own_rule", env!("CARGO_BIN_EXE_tested-own_rule")),
    ("replay_a_loss", env!("CARGO_BIN_EXE_tested-replay_a_loss")),
];

/// The allocator that `conform` uses. With the system allocator, a replay spends a sixth of its
/// time allocating.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

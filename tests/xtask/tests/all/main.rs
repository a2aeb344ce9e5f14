//! The tests of the commands of maintainers.

mod commands;
mod core_set;
mod record;
mod rule_mutants;
#[path = "../../../workspace/all/support.rs"]
#[expect(dead_code, reason = "the workspace's tests use the rest")]
mod support;

const PROGRAMS: &[(&str, &str)] = &[("xtask", env!("CARGO_BIN_EXE_xtask"))];

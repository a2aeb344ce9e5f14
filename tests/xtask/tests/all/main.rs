//! The tests of the commands of maintainers.

mod commands;
mod core_set;
mod record;
mod rule_mutants;

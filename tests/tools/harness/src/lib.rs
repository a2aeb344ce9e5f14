//! The command `conform`, and what only it needs: the drills, their drivers, and the harness for
//! Apache Kafka.

pub mod budgets;
#[expect(missing_docs, reason = "an inner module, which xtask shares")]
pub mod cli;
pub mod corrupt;
mod drill;
mod drivers;
pub mod explore;
pub mod files;
pub mod kafka;
pub mod logs_v1;

pub use cli::main;

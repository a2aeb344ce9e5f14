//! `conform`: checks the implementation against the model.

#[cfg(feature = "mutants")]
extern crate klog_mutated as klog;

mod cli;

use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{CommandFactory, Parser};
use klog_trace::usage::{one_line, print_error};
use mimalloc::MiMalloc;

/// A replay allocates and frees many small vectors.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

/// No arguments at all, in which case the full help is printed.
const NO_COMMAND: ErrorKind = ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;

fn main() -> ExitCode {
    let args = match cli::Args::try_parse() {
        Ok(args) => args,
        Err(error) if error.use_stderr() && error.kind() != NO_COMMAND => {
            let is_command = |word: &String| cli::Args::command().find_subcommand(word).is_some();
            let command = std::env::args().nth(1).filter(is_command);
            print_error(&one_line("conform", command.as_deref(), &error.to_string()));
            return ExitCode::from(cli::USAGE);
        }
        // Prints the help or the version.
        Err(error) => error.exit(),
    };
    // A panic is a broken invariant of the implementation or of this program. Its message is
    // already on stderr.
    let code = std::panic::catch_unwind(|| cli::run(&args)).unwrap_or(cli::INTERNAL);
    ExitCode::from(code)
}

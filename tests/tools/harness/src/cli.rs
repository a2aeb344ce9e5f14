//! The command line: its commands, and their dispatch.

mod accept;
mod drill;
pub mod edges;
mod explore;
mod help;
pub mod kafka;
mod replay;
mod results;
mod runs;
mod search;
pub mod shared;
mod simulate;
pub mod verdict;

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use klog_settings::command_line;
use klog_terminal::ticker;
use klog_trace::usage::print_error;
use klog_verify::abort;

use shared::{INTERNAL, USAGE};

/// The commands that `--help` describes.
const COMMON: [&str; 4] = ["search", "replay", "drill", "kafka"];
/// conform checks real code. It searches your own replica for a lost record, and runs the model's
/// traces on klog (replica.rs) or on Apache Kafka, comparing their state after every step.
#[derive(Debug, Parser)]
#[command(name = "conform", version, after_help = help::CONFORM, arg_required_else_help = true)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Search your own replica, in any language, for a way to lose an acknowledged record.
    #[command(after_help = help::SEARCH)]
    Search(search::Args),
    /// Replay traces on the implementation, comparing its state after every step.
    #[command(after_help = help::REPLAY)]
    Replay(replay::Args),
    /// Try the model's ways of losing a record on klog, Kafka, Fluss or your own system.
    #[command(after_help = help::DRILL)]
    Drill(drill::Args),
    /// Serve as the driver of a built-in system for `conform drill`.
    #[command(hide = true)]
    Driver(drill::BuiltIn),
    /// Compare the model and the implementation on every transition of a scenario.
    #[command(after_help = help::EDGES)]
    Edges(edges::Args),
    /// Run whole brokers under failures, on a simulated clock, network and disk.
    #[command(after_help = help::SIMULATE)]
    Simulate(runs::Args),
    /// Step through a scenario in the browser, comparing the model with the implementation.
    #[command(after_help = help::EXPLORE)]
    Explore(explore::Explore),
    /// Validate process logs against the model.
    #[command(after_help = help::ACCEPT)]
    Accept(accept::Args),
    /// Serve as one of klog's brokers for `conform drill`.
    #[command(hide = true)]
    Broker(klog::server::command::Serve),
    /// Test Apache Kafka: reproduce data loss on its brokers, replay traces on its classes.
    #[command(after_help = help::KAFKA)]
    Kafka(kafka::Args),
}

/// Runs the program with the arguments of this process.
pub fn main() -> ExitCode {
    let args: Args = match command_line::parse(&std::env::args_os().collect::<Vec<_>>(), &COMMON) {
        Ok(args) => args,
        Err(error) => {
            print_error(&format!("conform: {error}"));
            return ExitCode::from(USAGE);
        }
    };
    klog::storage::disk::raise_file_limit();

    // `guard` catches panics. It returns a sentence for one that the user's input has caused, such
    // as an epoch that overflows under a fault, and `None` for any other.
    ExitCode::from(match abort::guard(|| run(&args)) {
        Ok(code) => code,
        Err(Some(sentence)) => {
            print_error(&format!("conform: {sentence}"));
            USAGE
        }
        // An invariant of the implementation or of this program failed. The panic is already on
        // stderr.
        Err(None) => INTERNAL,
    })
}

/// Runs the command and returns the exit code.
fn run(args: &Args) -> u8 {
    match args.command {
        // These serve until they are ended.
        Command::Explore(_) | Command::Broker(_) | Command::Driver(_) => dispatch(args),
        _ => ticker::during("conform", || dispatch(args)),
    }
}

fn dispatch(args: &Args) -> u8 {
    match &args.command {
        Command::Search(args) => search::run(args),
        Command::Replay(args) => replay::run(args),
        Command::Drill(args) => drill::run(args),
        Command::Driver(args) => drill::serve(args),
        Command::Edges(args) => edges::run(args),
        Command::Simulate(args) => simulate::run(args),
        Command::Explore(args) => explore::run(args),
        Command::Accept(args) => accept::run(args),
        Command::Broker(args) => crate::drivers::klog::serve(args),
        Command::Kafka(args) => kafka::run(args),
    }
}

//! `cargo xtask`: parses the command line, and runs a maintainer's command.

use std::process::ExitCode;
use std::sync::Arc;

use clap::Parser;
use klog_harness::cli::shared::{complain, exit_after_output, print_text};
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::handle_signals;
use klog_terminal::ticker::during;
use xtask::{bench, core_set, cross_check, kafka_traces, record, rule_mutants, thresholds, walks};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The commands of maintainers. Run a long one with `cargo run --profile thorough -p xtask`.
#[derive(Debug, Parser)]
#[command(bin_name = "cargo xtask")]
enum Task {
    /// Write traces/conform and traces/diverge.
    Record(record::command::Args),
    /// Write traces/core: a few traces that cover every class of step.
    Core(core_set::command::Args),
    /// Write traces/kafka and traces/kafka-core.
    KafkaTraces(kafka_traces::command::Args),

    /// Mutate each rule of the model, and report which check kills each mutant.
    RuleMutants(rule_mutants::command::Args),
    /// Look for false passes among changes that act only above a threshold.
    Thresholds(thresholds::Args),
    /// Compare the verdicts of stateright's checker with ours, fault by fault.
    CrossCheck {
        /// The faults [default: all].
        faults: Vec<String>,
    },

    /// Time the search engine beside stateright's checker.
    Bench,
    /// Check that random walks catch the known faults, and time them.
    Walks {
        #[arg(default_value_t = 0)]
        seed: u64,
    },
}

fn main() -> ExitCode {
    klog::storage::disk::raise_file_limit();

    ExitCode::from(match Task::parse() {
        Task::Record(args) => print(record::command::run(&args)),
        Task::Core(args) => during("xtask", || core_set::command::run(&args)),
        Task::KafkaTraces(args) => kafka_traces::command::run(&args),

        Task::RuleMutants(args) => {
            let interrupted = Arc::default();
            handle_signals(&interrupted);
            print(rule_mutants::command::run(&args, &interrupted))
        }
        Task::Thresholds(args) => thresholds::run(&args),
        Task::CrossCheck { faults } => cross_check::run(&faults),

        Task::Bench => {
            bench::run();
            exit::OK
        }
        Task::Walks { seed } => walks::run(seed),
    })
}

fn print(result: CommandResult) -> u8 {
    match result {
        Ok((code, text)) => exit_after_output(print_text(&text), code),
        Err(what) => complain(&what),
    }
}

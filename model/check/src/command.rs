//! The subcommands of `check`. The doc comments here are its help text.

use clap::{Parser, Subcommand, ValueEnum};

use super::args::{
    Compare, CustomSuite, Explain, Explore, Export, Find, List, Run, SearchOptions, Show,
};

/// The commands that `--help` describes.
pub const COMMON: [&str; 5] = ["run", "prove", "explore", "config", "list"];
const ABOUT: &str = "\
A model checker for Kafka-style log replication: does any interleaving lose a committed record?
Without a command it checks this with and without leader epochs, in a few seconds.";

const EXAMPLES: &str = "\
Examples:
  check run --fault KIP-101                         # a known bug, and the record that it loses
  check run --rule 'truncation_on_following: hw'    # the same bug as a rule of your own
  check config --min.insync.replicas 2 --acks 1     # what these settings can lose
  check explore X1                                  # a loss in Kafka 4, in the browser
  check compare kafka-0.10 plain-isr --trace traces/diverge/without-epochs.jsonl
";

const RUN_EXAMPLES: &str = "\
Examples:
  check run --protocol kafka-0.10                   # the shortest loss in an old Kafka release
  check run --fault KIP-101                         # a known bug, tried in each scenario
  check run --brokers 3 --min-isr 2 --crashes 1     # your own bounds: no failures but these
";

#[derive(Debug, Parser)]
#[command(
    name = "check",
    version,
    about = ABOUT,
    after_help = EXAMPLES,
    args_conflicts_with_subcommands = true
)]
pub struct Args {
    #[command(subcommand)]
    pub command: Option<Command>,
    /// Run a suite: ci takes a minute on two cores; deep takes up to an hour.
    ///
    /// --verbose and every --format but human also run the suite ci.
    #[arg(long, value_enum, hide_possible_values = true)]
    pub suite: Option<Suite>,
    #[command(flatten)]
    pub options: SearchOptions,
}

/// A built-in list of searches, with the expected result of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Suite {
    /// The standard suite: each Kafka version, each fault, and klog in every small scenario.
    Ci,
    /// klog in the large scenarios; safety properties only.
    Deep,
}

impl Args {
    /// The suite to run, if any. `--verbose` and the machine formats list the standard one.
    pub fn suite(&self) -> Option<Suite> {
        let lists_searches = self.options.verbose || !self.options.format.is_human();
        self.suite.or(lists_searches.then_some(Suite::Ci))
    }

    /// Whether the command can take long, and reports no progress of its own.
    pub fn needs_ticker(&self) -> bool {
        use Command::{Compare, Drill, Explain, Export, Find, Show, Site};
        matches!(
            self.command,
            Some(Drill(_) | Explain(_) | Show(_) | Compare(_) | Export(_) | Site(_) | Find(_))
        )
    }

    /// Whether the command prints a partial result when it is interrupted.
    pub fn searches(&self) -> bool {
        use Command::{Run, Suite};
        matches!(self.command, None | Some(Run(_) | Suite(_)))
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Search every interleaving of a protocol, optionally with a bug or your own rule.
    #[command(after_help = RUN_EXAMPLES)]
    Run(Run),
    /// Prove without bounds that committed records survive.
    Prove(super::prove::Args),
    /// Step through a loss or a scenario in the browser.
    Explore(Explore),
    /// Report which failures lose records under a topic's settings, and suggest safer ones.
    Config(super::config::Args),
    /// Find the steps with which an operator can force a loss, for `conform drill`.
    Drill(super::drill::Args),
    /// List protocols, faults, rules, properties, actions, scenarios, traces or bug reports.
    List(List),
    /// Explain a trace: the effect of each step, and when recovery becomes impossible.
    Explain(Explain),
    /// Print a trace step by step, or draw it.
    Show(Show),
    /// Replay one trace under two protocols and show where they diverge.
    Compare(Compare),
    /// Convert a trace to another tool's format, or to an HTML report.
    Export(Export),
    /// Write every story and the table of drills as web pages that need no server.
    Site(super::site::Args),
    /// Find the shortest path to a state that satisfies a predicate.
    #[command(after_long_help = [klog_lang::HELP, klog_lang::FIELDS].join("\n"))]
    Find(Find),
    /// Run the checks in a suite file and compare them with its expected results.
    Suite(CustomSuite),
    /// Print a shell completion script.
    Completions {
        /// The shell to generate it for.
        shell: clap_complete::Shell,
    },
}

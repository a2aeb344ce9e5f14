//! The flags of the subcommands. The doc comments here are its help text.

use std::ffi::OsStr;
use std::path::PathBuf;

use clap::builder::{
    PossibleValue, PossibleValuesParser, StringValueParser, TypedValueParser,
    UnknownArgumentValueParser,
};
use clap::{Arg, Args as ClapArgs, ValueEnum};
use klog_lang::HELP;
use klog_show::export;
use klog_terminal::arguments::{count, size};
use klog_verify::{Checkpoint, Options, Question};

use super::formats::{FORMATS, Format};
use super::model_args::{ModelArgs, WHAT, choice};

/// The headings of the help.
const OUTPUT: &str = "Output";
const LIMITS: &str = "Limits (exit 3)";
const ENGINE: &str = "Engine";
const LARGE: &str = "Large searches";

#[derive(Debug, ClapArgs)]
pub struct Run {
    /// Check only this property or reachability goal (`check list properties`).
    #[arg(long, value_name = "NAME", help_heading = WHAT, display_order = 4)]
    pub property: Option<String>,
    /// Also check an invariant of your own, as 'NAME: EXPRESSION'; repeatable.
    ///
    /// An example is 'in-log: all broker: hw <= leo', and `check help find` has the language.
    /// --property NAME checks it alone.
    #[arg(long = "invariant", value_name = "INVARIANT", help_heading = WHAT, display_order = 4)]
    pub invariants: Vec<String>,
    /// Also check the progress (liveness) properties.
    ///
    /// They require that all replicas can get back in sync, that delayed produces can complete, and
    /// that no fair behaviour livelocks. Checking them keeps the whole state graph in memory.
    #[arg(long, conflicts_with_all = ["hosts", "spill", "checkpoint", "resume", "property"])]
    #[arg(help_heading = WHAT, display_order = 5)]
    pub progress: bool,
    /// Budget of disks that go wrong while their broker is crashed, without it noticing.
    ///
    /// The disk is replaced, shortened or rolled back, or its log is altered undetectably. Above 0,
    /// the search checks only the properties that a wrong disk must not break. Any budget turns
    /// klog's safeguards on.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=20))]
    #[arg(help_heading = WHAT, display_order = 6)]
    pub wrong_disks: Option<u8>,
    /// Budget of elections that an operator forces, accepting a loss [default: 0].
    ///
    /// They do not count towards --failures. This flag and the next turn klog's safeguards on.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(0..=20))]
    #[arg(help_heading = WHAT, display_order = 7)]
    pub forced_elections: Option<u8>,
    /// How many epoch starts the controller keeps even if no replica needs them [default: 32].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    #[arg(help_heading = WHAT, display_order = 8)]
    pub kept_starts: Option<u8>,
    /// Save each counterexample and witness as a trace in this folder.
    #[arg(long, value_name = "FOLDER", help_heading = OUTPUT)]
    pub record: Option<PathBuf>,
    #[command(flatten)]
    pub options: SearchOptions,
    #[command(flatten)]
    pub model: ModelArgs,
    /// Merge equivalent states. This is the default where it is sound, except with checkpoints.
    ///
    /// States are equivalent if they differ only by a shift of all partition epochs, or in the
    /// progress of followers outside the maximal ISR. With four or five brokers, followers are
    /// interchangeable. A search for a loss skips states that cannot lead to one.
    #[arg(long, conflicts_with = "progress", help_heading = ENGINE)]
    pub symmetry: bool,
    /// Count and visit equivalent states separately.
    #[arg(long, conflicts_with = "symmetry", help_heading = ENGINE)]
    pub no_symmetry: bool,
    /// With --engine walks: how many to take [default: 100000, or as many as --max-seconds allows].
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = count)]
    #[arg(help_heading = ENGINE)]
    pub walks: Option<u64>,
    /// With --engine walks: the seed of every random choice [default: 0].
    #[arg(long, value_name = "N", allow_negative_numbers = true, value_parser = seed)]
    #[arg(help_heading = ENGINE)]
    pub seed: Option<u64>,
    #[command(flatten)]
    pub files: FileOptions,
    #[command(flatten)]
    pub hosts: HostOptions,
}

impl Run {
    pub fn question(&self) -> Question {
        Question {
            wrong_disks: self.wrong_disks,
            forced_elections: self.forced_elections,
            kept_starts: self.kept_starts,
            property: self.property.clone(),
            invariants: self.invariants.clone(),
            progress: self.progress,
            ..self.model.question()
        }
    }

    pub fn how_to_search(&self) -> Options {
        let SearchOptions { engine, audit, verbose, format, .. } = self.options;
        let FileOptions { spill, checkpoint, resume } = self.files.clone();
        let resumes = resume.is_some();

        Options {
            engine: engine.into(),
            symmetry: (self.symmetry || self.no_symmetry).then_some(self.symmetry),
            audits: audit,
            // Only the short answer for people leaves out the other violations.
            finds_every_violation: verbose || !format.is_human() || self.record.is_some(),
            walks: self.walks,
            seed: self.seed.unwrap_or(0),
            spill,
            checkpoint: checkpoint.or(resume).map(|folder| Checkpoint { folder, resumes }),
            is_distributed: self.hosts.hosts.is_some(),
        }
    }
}

#[derive(Debug, ClapArgs)]
pub struct CustomSuite {
    /// A JSON file with a scenario, a protocol and an expected verdict in each row
    /// (docs/suite.schema.json).
    pub file: PathBuf,
    #[command(flatten)]
    pub options: SearchOptions,
}

/// The formats of a command that runs no search.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TextOrJson {
    /// Plain text.
    Human,
    /// One JSON document.
    Json,
}

#[derive(Debug, ClapArgs)]
pub struct List {
    /// What to list, or the name of one entry, such as joins or KIP-101.
    #[arg(value_parser = TopicOrName)]
    pub topic: String,
    /// List only the topic's entry with this name.
    pub name: Option<String>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = ListFormat::Human)]
    pub format: ListFormat,
}

/// Accepts any word, and offers the topics in the help and in completions.
#[derive(Clone)]
struct TopicOrName;

impl TypedValueParser for TopicOrName {
    type Value = String;

    fn parse_ref(
        &self,
        command: &clap::Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<String, clap::Error> {
        StringValueParser::new().parse_ref(command, arg, value)
    }

    fn possible_values(&self) -> Option<Box<dyn Iterator<Item = PossibleValue> + '_>> {
        Some(Box::new(Topic::value_variants().iter().filter_map(Topic::to_possible_value)))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ListFormat {
    /// Plain text.
    Human,
    /// Markdown tables.
    Markdown,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Topic {
    /// Versions of Kafka and Fluss, each defined as plain-isr plus faults and rules.
    Protocols,
    /// Known bugs that can be injected with --fault, and the check that catches each.
    Faults,
    /// The decision functions of the model, which faults, mutants and --rule replace.
    Rules,
    /// Safety properties, progress properties and witnesses (reachability goals).
    Properties,
    /// The kinds of step in a trace.
    Actions,
    /// Scenarios with their bounds.
    Scenarios,
    /// The built-in traces. Their paths work in any directory.
    Traces,
    /// Public bug reports, and how each is covered here.
    Cases,
    /// Other public models of Kafka's replication, compared with this one.
    Models,
}

#[derive(Debug, ClapArgs)]
pub struct Show {
    /// A trace file, or a built-in trace such as X1 or KIP-101 (`check list traces`).
    pub trace: PathBuf,
    /// Output format.
    #[arg(long = "as", value_enum, default_value_t = ShowAs::Text)]
    pub show_as: ShowAs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ShowAs {
    /// Each step and what it changes.
    Text,
    /// The decisive steps as pictures, side by side.
    Svg,
}

#[derive(Debug, ClapArgs)]
pub struct Export {
    /// The trace file. With --to html, several files or folders are allowed.
    #[arg(required = true, value_name = "TRACE")]
    pub traces: Vec<PathBuf>,
    /// Output format.
    #[arg(long, value_name = "FORMAT", value_parser = export_format())]
    pub to: export::Format,
}

#[derive(Debug, ClapArgs)]
pub struct Explain {
    /// A trace file, or a built-in trace such as X1 or KIP-101 (`check list traces`).
    pub trace: PathBuf,
    /// Explore at most this many states to find when recovery becomes impossible.
    #[arg(long, value_name = "N", default_value_t = 200_000)]
    pub max_states: usize,
    /// Also print each step and the last state in the model's own terms.
    #[arg(long, short)]
    pub verbose: bool,
}

#[derive(Debug, ClapArgs)]
pub struct Compare {
    /// A protocol or a protocol file, optionally with faults: kafka-0.10, klog+truncate-to-hw.
    pub one: String,
    /// The protocol to compare it with.
    pub other: String,
    /// The trace to replay under both.
    #[arg(long)]
    pub trace: PathBuf,
    /// Also print the final state under each protocol.
    #[arg(long, short)]
    pub verbose: bool,
}

#[derive(Debug, ClapArgs)]
#[command(after_help = HELP)]
pub struct Find {
    /// The condition that the state must satisfy.
    pub predicate: String,
    #[command(flatten)]
    pub model: ModelArgs,
    /// Give up after this many states (exit 3).
    #[arg(long, value_name = "N", default_value_t = 2_000_000)]
    pub max_states: usize,
    /// Also print each step and the last state in the model's own terms.
    #[arg(long, short)]
    pub verbose: bool,
}

#[derive(Debug, ClapArgs)]
// By spelling alone, clap would suggest `--protocol` for `--port`.
#[command(arg = Arg::new("port").long("port").hide(true)
    .value_parser(UnknownArgumentValueParser::suggest_arg("--address")))]
pub struct Explore {
    /// A trace file to open.
    pub trace: Option<PathBuf>,
    /// The IP address and port to listen on.
    #[arg(long, default_value = "127.0.0.1:3000")]
    pub address: std::net::SocketAddr,
    #[command(flatten)]
    pub model: ModelArgs,
}

/// The limits, engine and output format of a search.
#[derive(Clone, Debug, ClapArgs)]
pub struct SearchOptions {
    /// Add the model's own terms, every property and counter, and search on after a violation.
    #[arg(long, short, help_heading = OUTPUT)]
    pub verbose: bool,
    /// Output format.
    #[arg(long, value_name = "FORMAT", default_value = FORMATS[0].name, value_parser = format())]
    #[arg(help_heading = OUTPUT)]
    pub format: Format,
    /// Stop each search after this many distinct states.
    ///
    /// The count can exceed the limit slightly, because the search finishes expanding its current
    /// state.
    #[arg(long, value_name = "N", allow_negative_numbers = true,
        value_parser = count, help_heading = LIMITS)]
    pub max_states: Option<u64>,
    /// Stop the whole command after this time, such as 90, 10s or 5m.
    #[arg(long, value_name = "S", allow_negative_numbers = true,
        value_parser = clap::value_parser!(i64).range(1..=31_536_000), help_heading = LIMITS)]
    pub max_seconds: Option<i64>,
    /// Stop each search at this depth; the initial state has depth 1.
    #[arg(long, value_name = "N", allow_negative_numbers = true,
        value_parser = clap::value_parser!(u32).range(1..), help_heading = LIMITS)]
    pub max_depth: Option<u32>,
    /// Stop each search at this memory use, such as 16G, unless --spill is set.
    #[arg(long, value_name = "SIZE", allow_negative_numbers = true, value_parser = size)]
    #[arg(help_heading = LIMITS)]
    pub memory_limit: Option<u64>,
    /// Number of threads; one per core by default. A suite uses them to run searches in parallel.
    /// Does not affect the result.
    #[arg(long, value_name = "N", allow_negative_numbers = true,
        value_parser = clap::value_parser!(u16).range(1..=256), help_heading = ENGINE)]
    pub threads: Option<u16>,
    /// The search engine.
    #[arg(long, value_enum, default_value_t = Engine::Auto, help_heading = ENGINE)]
    pub engine: Engine,
    /// Search again with another hash seed and without memoized steps (exit 70 if the results
    /// differ).
    #[arg(long, help_heading = ENGINE)]
    pub audit: bool,
    /// How to report the status of a long search on standard error.
    #[arg(long, value_name = "HOW", value_enum, default_value_t = ShowProgress::Auto)]
    #[arg(help_heading = ENGINE)]
    pub show_progress: ShowProgress,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum ShowProgress {
    /// `line` on a terminal. Otherwise `plain`, or `none` for the summary of `check --suite ci`.
    Auto,
    /// One line, with a bar if there are several searches, redrawn ten times a second.
    Line,
    /// A line after 1, 2, 5 and 10 seconds, then every 10.
    Plain,
    /// Like `plain`, as JSON objects.
    Json,
    /// No status output.
    None,
}

choice! {
    /// See [`klog_verify::Engine`].
    Engine = klog_verify::Engine {
        /// `levelwise`. A large search tries `walks` first, and is `symbolic` where that can serve.
        Auto,
        /// Keeps sets of states as decision diagrams (only for `check run`).
        Symbolic,
        /// The explicit engine: this project's parallel breadth-first checker.
        #[value(alias = "explicit")]
        Levelwise,
        /// stateright's breadth-first checker, for comparison.
        Stateright,
        /// The same search as a timely dataflow. --hosts uses this engine.
        Timely,
        /// Random walks, which find violations at any size, and never pass (only for `check run`).
        Walks,
    }
}

/// Spilling and checkpointing.
#[derive(Clone, Debug, ClapArgs)]
pub struct FileOptions {
    /// When --memory-limit is reached, spill to this folder instead of stopping. The result is the
    /// same.
    #[arg(long, value_name = "FOLDER", help_heading = LARGE)]
    pub spill: Option<PathBuf>,
    /// Write a checkpoint to this folder after each level of the search, for --resume.
    #[arg(long, value_name = "FOLDER", help_heading = LARGE)]
    pub checkpoint: Option<PathBuf>,
    /// Resume from the checkpoint in this folder and keep updating it. The result is that of an
    /// uninterrupted search.
    #[arg(long, value_name = "FOLDER", conflicts_with = "checkpoint", help_heading = LARGE)]
    pub resume: Option<PathBuf>,
}

/// Distributed search.
#[derive(Clone, Debug, ClapArgs)]
pub struct HostOptions {
    /// Distribute the search over the processes in this file, one HOST:PORT per line.
    #[arg(long, value_name = "FILE", requires = "process")]
    #[arg(conflicts_with_all = ["spill", "checkpoint", "resume"], help_heading = LARGE)]
    pub hosts: Option<PathBuf>,
    /// The index of this process in the hosts file, from 0.
    #[arg(long, value_name = "N", requires = "hosts", help_heading = LARGE)]
    pub process: Option<usize>,
    /// How long to wait for the other processes to connect.
    #[arg(long, value_name = "S", default_value_t = 60, requires = "hosts", help_heading = LARGE)]
    pub wait_seconds: u16,
}

fn export_format() -> impl TypedValueParser<Value = export::Format> {
    let names = export::FORMATS.map(|format| PossibleValue::new(format.name).help(format.what));
    PossibleValuesParser::new(names)
        .map(|name| export::Format::by_name(&name).expect("clap validated the name"))
}

fn format() -> impl TypedValueParser<Value = Format> {
    let names = FORMATS.map(|format| PossibleValue::new(format.name).help(format.description));
    PossibleValuesParser::new(names)
        .map(|name| Format::by_name(&name).expect("clap validated the name"))
}

fn seed(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| format!("it is not in 0..={}", u64::MAX))
}

//! The binary `klog`.
//!
//! Exit codes: 0 done; 1 records are gone, `compare` found some that the leader lacks, `may-stop`
//! says no, or after `elect` a partition waits;
//! 2 a wrong argument or setting, or a log that cannot be read; 70 a claim of the demo did not
//! hold, or a broker met a bug; 74 a disk failed, or standard output could not be written.
//! A command for a running cluster ends with 2 if a broker refuses, and with 69 if none answers.

use std::io::{self, BufRead as _, BufWriter, Read as _, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Parser, Subcommand, ValueEnum};
use klog::compare::{self, CompareError, Export};
use klog::data::{DataError, LogDirs, Options, Started, layout};
use klog::demo::{self, DemoError, Settings};
use klog::disk::{Disk as _, FsDisk, raise_file_limit};
use klog::dump::Printer;
use klog::log::{LogError, checkpoint, holds_records};
use klog::operator::{OperatorError, consume, describe, elect, may_stop, produce, quorum, topic};
use klog::security::scram;
use klog::server::{ServerError, command};

/// Run without arguments, `klog` prints its help.
const NO_COMMAND: ErrorKind = ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand;

const EXIT_LOSS: u8 = 1;
const EXIT_NO: u8 = 1;
const EXIT_USAGE: u8 = 2;
const EXIT_UNAVAILABLE: u8 = 69;
const EXIT_CLAIM: u8 = 70;
const EXIT_IO: u8 = 74;

#[derive(Parser)]
#[command(
    name = "klog",
    version,
    about = "klog is a broker for Kafka's clients: a replicated log with Kafka's protocol and \
             files. It also operates clusters and reads data folders, its own and Kafka's.",
    max_term_width = 100,
    after_help = "Example: klog cluster --nodes 3",
    arg_required_else_help = true
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run a cluster for Kafka's clients on this machine, a process for each broker
    #[command(after_help = "Example: klog cluster --nodes 3")]
    Cluster(command::Cluster),
    /// Run one broker of a cluster
    #[command(after_help = "Example: klog serve --config server.properties")]
    Serve(command::Serve),
    /// Create, list, describe, alter, reassign or delete topics, of klog or Kafka
    #[command(after_help = "Example: klog topic create orders --partitions 8")]
    Topic(topic::Arguments),
    /// Write each line of standard input to a topic, of klog or Kafka
    #[command(after_help = "Example: klog produce orders < lines.txt")]
    Produce(produce::Arguments),
    /// Print the records of a topic, of klog or Kafka; as JSON, a document for each
    #[command(after_help = "Example: klog consume orders --follow")]
    Consume(consume::Arguments),
    /// Show brokers, partitions and groups with their offsets and lags, of klog or Kafka
    #[command(after_help = "Example: klog describe partitions orders")]
    Describe(describe::Arguments),
    /// Show whom the partitions without a leader wait for, or elect anyway; 1 if one still waits
    #[command(after_help = "Example: klog elect orders --partition 0 --accept-loss")]
    Elect(elect::Arguments),
    /// Ask whether a broker may stop now, and every partition still take acks=all; 1 is no
    #[command(after_help = "Example: klog may-stop 2 --wait 600")]
    MayStop(may_stop::Arguments),
    /// Show who votes on the metadata; add or remove a voter, or unregister a broker
    #[command(after_help = "Example: klog quorum add-voter 4")]
    Quorum(quorum::Arguments),
    /// Print a user's line for klog.sasl.users.file; the password is read from standard input
    #[command(after_help = "Example: klog scram-user alice < password >> users")]
    ScramUser {
        /// The name to log in with
        name: String,
    },
    /// Replicate one partition between two brokers, step by step, and check each claim
    #[command(
        after_help = "Example: klog replica-demo --rounds 4 --min-isr 2 --now-ms 1700000000000"
    )]
    ReplicaDemo(ReplicaDemo),
    /// Show a partition, a data folder or a single file of klog or Kafka, without changing it
    #[command(after_help = "Example: klog dump-log /var/lib/kafka/orders-0 --records")]
    DumpLog(DumpLog),
    /// Show where the replicas of a partition diverge, and which records the leader lacks
    #[command(after_help = "Example: klog compare b1/orders-0 b2/orders-0 --export lost.jsonl")]
    Compare(Compare),
    /// Do to a stopped broker's data folders what a start does: check every log, and repair it
    #[command(after_help = "Example: klog recover /var/lib/kafka")]
    Recover(Recover),
}

#[derive(clap::Args)]
struct DumpLog {
    /// A partition's directory, a data folder, a segment, an index or a producer snapshot
    #[arg(required = true, value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Show each record too, with its key, value and headers
    #[arg(long, alias = "print-data-log", alias = "deep-iteration")]
    records: bool,
    /// Text for people, or a line of JSON for each partition or file
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(clap::Args)]
struct Compare {
    /// The partition's directory on each broker
    #[arg(required = true, num_args = 2.., value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// Write the records that the leader lacks to a new file: X.log is a segment, X.jsonl has JSON
    /// lines, and any other has lines of key, tab and value
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    /// Text for people, or one JSON document
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(clap::Args)]
struct Recover {
    /// The broker's log.dirs
    #[arg(required = true, value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// Cut a log at its damage, although records that were acknowledged are lost by that
    #[arg(long)]
    accept_loss: bool,
}

#[derive(clap::Args)]
struct ReplicaDemo {
    /// Rounds of one produce and one fetch
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rounds: u32,
    /// min.insync.replicas; there are two replicas
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=2))]
    min_isr: u32,
    /// The time of the demo in milliseconds since 1970, up to the year 9999
    #[arg(
        long,
        default_value_t = 1_700_000_000_000,
        allow_negative_numbers = true,
        value_parser = clap::value_parser!(i64).range(0..=253_402_300_799_999)
    )]
    now_ms: i64,
    /// Text for people, or one JSON document
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
    /// Keep the logs in this directory, which must be empty [default: a temporary one]
    #[arg(long)]
    dir: Option<PathBuf>,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    Human,
    Json,
}

fn main() -> ExitCode {
    let command = match Cli::try_parse() {
        Ok(cli) => cli.command,
        Err(error) if error.use_stderr() && error.kind() != NO_COMMAND => {
            print_error(&usage_error(&error.to_string()));
            return ExitCode::from(EXIT_USAGE);
        }
        // Print the help or the version.
        Err(error) => error.exit(),
    };
    let out = &mut BufWriter::with_capacity(1 << 16, io::stdout().lock());
    let result = match command {
        Command::Cluster(cluster) => Ok(served(cluster.run(out))),
        Command::Serve(broker) => Ok(served(broker.run(out))),
        Command::Topic(arguments) => operated(arguments.run().map(|text| (true, text)), out),
        Command::Describe(arguments) => operated(arguments.run().map(|text| (true, text)), out),
        Command::Produce(it) => operated(it.run(io::stdin()).map(|text| (true, text)), out),
        Command::Consume(it) => {
            it.run(out).and_then(|done| operated(done.map(|()| (true, String::new())), out))
        }
        Command::Elect(arguments) => operated(arguments.run(), out),
        Command::Quorum(arguments) => operated(arguments.run().map(|text| (true, text)), out),
        Command::MayStop(arguments) => operated(arguments.run(), out),
        Command::ScramUser { name } => match scram::user_line(&name, &password()) {
            Ok(line) => writeln!(out, "{line}").map(|()| 0),
            Err(why) => Ok(fail(EXIT_USAGE, &why)),
        },
        Command::ReplicaDemo(arguments) => match replica_demo(&arguments) {
            Ok(text) => out.write_all(text.as_bytes()).map(|()| 0),
            Err(error) => Ok(fail(exit_code(&error), &error)),
        },
        Command::DumpLog(arguments) => dump_log(&arguments, out),
        Command::Compare(arguments) => compare(&arguments, out),
        Command::Recover(arguments) => recover(&arguments, out),
    };
    ExitCode::from(match result.and_then(|code| despite_head(out.flush()).map(|()| code)) {
        Ok(code) => code,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(error) => {
            fail(EXIT_IO, &format!("cannot write to standard output: {error}; free some space"))
        }
    })
}

/// A reader that closes the pipe, as `head` does, changes no verdict that is already reached.
fn despite_head(written: io::Result<()>) -> io::Result<()> {
    written.or_else(
        |error| if error.kind() == io::ErrorKind::BrokenPipe { Ok(()) } else { Err(error) },
    )
}

fn fail(code: u8, error: &dyn std::fmt::Display) -> u8 {
    print_error(&error.to_string());
    code
}

fn print_notes(notes: &[String]) {
    for note in notes {
        print_error(&format!("note: {note}"));
    }
}

/// Prints a diagnostic. A failure to write it is ignored; the exit code still reports the error.
fn print_error(line: &str) {
    let _ = writeln!(io::stderr(), "klog: {line}");
}

/// Condenses clap's error to one line, without the usage text.
fn usage_error(printed: &str) -> String {
    let what = printed.split("\n\nUsage:").next().unwrap_or(printed);
    let what = what.split("\n\nFor more information").next().unwrap_or(what);
    let parts: Vec<&str> = what.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    let joined = parts.join("; ");
    let what = joined.strip_prefix("error: ").unwrap_or(&joined).replace(":; ", ": ");
    format!("{what}; see `klog --help`")
}

/// Prints the text. The answer is the exit code.
fn operated(result: Result<(bool, String), OperatorError>, out: &mut dyn Write) -> io::Result<u8> {
    match result {
        Ok((is_yes, text)) => {
            despite_head(out.write_all(text.as_bytes())).map(|()| if is_yes { 0 } else { EXIT_NO })
        }
        Err(error @ OperatorError::Refused(_)) => Ok(fail(EXIT_USAGE, &error)),
        Err(error) => Ok(fail(EXIT_UNAVAILABLE, &error)),
    }
}

/// The first line of standard input; empty if there is none, or it is not text of at most 4 KiB.
fn password() -> String {
    let mut line = String::new();
    let is_read =
        io::stdin().lock().take(4097).read_line(&mut line).is_ok_and(|count| count <= 4096);
    let line = line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if is_read { line.to_owned() } else { String::new() }
}

/// Each wrong setting is a line of its own.
fn served(result: Result<(), ServerError>) -> u8 {
    let Err(error) = result else { return 0 };
    error.to_string().lines().for_each(print_error);
    match error {
        ServerError::Refused(_) => EXIT_USAGE,
        ServerError::Disk(_) => EXIT_IO,
        _ => EXIT_CLAIM,
    }
}

fn replica_demo(arguments: &ReplicaDemo) -> Result<String, DemoError> {
    let ReplicaDemo { rounds, min_isr, now_ms, .. } = *arguments;
    let settings = Settings { rounds, min_isr, now_ms };
    let report = match &arguments.dir {
        Some(dir) => demo::run(&demo::prepare(dir)?, settings)?,
        None => demo::run_in_temporary(settings)?,
    };
    Ok(match arguments.format {
        Format::Human => demo::human(&report),
        Format::Json => demo::json(&report),
    })
}

/// A torn tail is not an error: a crash leaves one, and recovery truncates it.
fn dump_log(arguments: &DumpLog, out: &mut dyn Write) -> io::Result<u8> {
    let mut printer = Printer::new(out, arguments.format == Format::Json, arguments.records);
    arguments.paths.iter().try_for_each(|path| printer.print(path))?;
    let Printer { notes, errors, has_losses, .. } = printer;
    despite_head(out.flush())?;
    print_notes(&notes);
    Ok(errors
        .iter()
        .fold(if has_losses { EXIT_LOSS } else { 0 }, |_, error| fail(EXIT_USAGE, error)))
}

fn compare(arguments: &Compare, out: &mut dyn Write) -> io::Result<u8> {
    let run = || -> Result<_, CompareError> {
        let mut export = arguments.export.as_deref().map(Export::to).transpose()?;
        let comparison = compare::compare(&arguments.folders, export.as_mut())?;
        Ok((comparison, export.map(Export::finish).transpose()?))
    };
    let (comparison, exported) = match run() {
        Ok(both) => both,
        Err(error) => return Ok(fail(EXIT_USAGE, &error)),
    };
    let written = match (arguments.format, exported.zip(arguments.export.as_ref())) {
        (Format::Json, _) => writeln!(out, "{}", serde_json::to_string(&comparison)?),
        (Format::Human, None) => write!(out, "{comparison}"),
        (Format::Human, Some((records, file))) => {
            writeln!(out, "{comparison}Records exported to {}: {records}.", file.display())
        }
    };
    despite_head(written.and_then(|()| out.flush()))?;
    print_notes(&comparison.notes);
    Ok(if comparison.loses_records() || comparison.has_losses { EXIT_LOSS } else { 0 })
}

/// A clean shutdown that the logs bear out stays one.
fn recover(arguments: &Recover, out: &mut dyn Write) -> io::Result<u8> {
    if let Some(why) = arguments.folders.iter().find_map(|path| unfit_for_recovery(path)) {
        return Ok(fail(EXIT_USAGE, &why));
    }
    raise_file_limit();
    let options = Options { accept_loss: arguments.accept_loss, ..Options::default() };
    let run = || -> Result<_, DataError> {
        let (dirs, mut started) = LogDirs::open(&arguments.folders, &options)?;
        if let Some(epoch) = started.clean_shutdown {
            dirs.shut_down(&mut started.with_high_watermarks(), epoch)?;
        }
        Ok(started)
    };
    let started = match run() {
        Ok(started) => started,
        Err(DataError::Log(LogError::Disk(error))) => {
            let remedy = "mend that, or work on a copy that you can write to";
            return Ok(fail(EXIT_IO, &format!("{error}; {remedy}")));
        }
        Err(error) => return Ok(fail(EXIT_USAGE, &error)),
    };
    // First, so that no closed pipe hides a loss.
    print_notes(&started.notes);
    despite_head(print_recovered(&started, out))?;
    Ok(if started.has_losses { EXIT_LOSS } else { 0 })
}

fn print_recovered(started: &Started, out: &mut dyn Write) -> io::Result<()> {
    for ((topic, partition), it) in &started.logs {
        let (start, leo, hw) = (it.log.start(), it.log.leo(), it.high_watermark);
        writeln!(out, "{topic}-{partition}: log start {start}, LEO {leo}, high watermark {hw}")?;
    }
    match started.clean_shutdown {
        Some(epoch) => writeln!(out, "the shutdown was clean, in broker epoch {epoch}"),
        None => writeln!(out, "the shutdown was unclean"),
    }
}

/// A broker makes its folder wherever it is told to. A command that mends one is more careful.
fn unfit_for_recovery(path: &Path) -> Option<String> {
    let (root, shown) = (FsDisk::existing(path), path.display());
    let is_partition = |name: &String| {
        let files = FsDisk::existing(path.join(name)).list().unwrap_or_default();
        layout::parse_directory(name).is_some() && files.iter().any(|it| holds_records(it))
    };
    let is_data_folder = root.directories().unwrap_or_default().iter().any(is_partition)
        || [layout::META_FILE, checkpoint::HW_FILE].iter().any(|name| path.join(name).is_file());
    if !is_data_folder {
        let what = if path.exists() { "is no data folder" } else { "does not exist" };
        let remedy = "name one of log.dirs, which has a directory such as orders-0";
        return Some(format!("{shown} {what}; {remedy}"));
    }
    root.owner_below_root().map(|user| {
        format!(
            "{shown} belongs to user {user}, whose broker could not use the files that root \
             writes; run this with `sudo -u '#{user}'`"
        )
    })
}

fn exit_code(error: &DemoError) -> u8 {
    match error {
        DemoError::Directory { .. } => EXIT_USAGE,
        DemoError::Claim { .. } => EXIT_CLAIM,
        DemoError::Temporary { .. }
        | DemoError::Failed { .. }
        | DemoError::Disk(_)
        | DemoError::Node(_) => EXIT_IO,
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use clap::CommandFactory;

    use super::{Cli, DemoError, exit_code};

    #[test]
    fn the_clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_failed_claim_has_an_exit_code_of_its_own() {
        let (expected, got) = (String::new(), String::new());
        let claim = DemoError::Claim { claim: "the follower lags", expected, got };
        assert_eq!(exit_code(&claim), 70);
        let (path, problem) = (PathBuf::new(), String::new());
        assert_eq!(exit_code(&DemoError::Directory { path, problem, remedy: "" }), 2);
        let source = std::io::ErrorKind::StorageFull.into();
        assert_eq!(exit_code(&DemoError::Temporary { source }), 74);
    }
}

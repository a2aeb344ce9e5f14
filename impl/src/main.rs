//! The `klog` command line.
//!
//! | exit code | meaning |
//! |---|---|
//! | 0 | success |
//! | 1 | records are lost or the leader lacks some, `may-stop` says no, or `elect` left no leader |
//! | 2 | an argument or setting is invalid, a log is unreadable, or a broker rejected the request |
//! | 69 | no broker responded |
//! | 70 | a check in the demo failed, or a broker hit a bug |
//! | 74 | a disk failed, a thread could not start, or standard output could not be written |

use std::io::{self, BufRead as _, BufWriter, Read as _, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Parser, Subcommand, ValueEnum};
use klog::cli::compare::{self, CompareError, Export};
use klog::cli::demo::{self, DemoError, Settings};
use klog::cli::dump::Printer;
use klog::cli::operator::{
    OperatorError, consume, describe, elect, may_stop, produce, quorum, topic,
};
use klog::security::scram;
use klog::server::ServerError;
use klog::server::command;
use klog::server::console::STANDARD_ERROR;
use klog::storage::data::{DataError, LogDirs, Options, Started, layout};
use klog::storage::disk::{Disk as _, FsDisk, raise_file_limit};
use klog::storage::log::{LogError, checkpoint, holds_records};
use klog_settings::command_line;

/// The commands that `--help` describes.
const COMMON: [&str; 6] = ["cluster", "serve", "topic", "produce", "consume", "describe"];

const EXIT_LOSS: u8 = 1;
const EXIT_NO: u8 = 1;
const EXIT_USAGE: u8 = 2;
const EXIT_UNAVAILABLE: u8 = 69;
const EXIT_BUG: u8 = 70;
const EXIT_IO: u8 = 74;

#[derive(Parser)]
#[command(
    name = "klog",
    version,
    about = "klog is a broker for Kafka's clients: a replicated log with Kafka's protocol and \
             files. It also manages clusters and reads data folders, both its own and Kafka's.",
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
    /// Run a cluster on this machine, with one process per broker
    #[command(after_help = "Example: klog cluster --nodes 3")]
    Cluster(command::Cluster),
    /// Run one broker of a cluster
    #[command(after_help = "Example: klog serve --config server.properties")]
    Serve(command::Serve),
    /// Create, list, describe, alter, reassign or delete topics (klog or Kafka)
    #[command(after_help = "Example: klog topic create orders --partitions 8")]
    #[command(alias = "topics")]
    Topic(topic::Arguments),
    /// Write each line of standard input to a topic (klog or Kafka)
    #[command(after_help = "Example: klog produce orders < lines.txt")]
    Produce(produce::Arguments),
    /// Print the records of a topic, as text or as JSON lines (klog or Kafka)
    #[command(after_help = "Example: klog consume orders --follow")]
    Consume(consume::Arguments),
    /// Show brokers, partitions and groups, with offsets and lag (klog or Kafka)
    #[command(after_help = "Example: klog describe partitions orders")]
    Describe(describe::Arguments),
    /// Show why partitions have no leader, or force an election; exits with 1 if a partition still
    /// has none
    #[command(after_help = "Example: klog elect orders --partition 0 --accept-loss")]
    Elect(elect::Arguments),
    /// Check that acks=all keeps working if a broker stops now; exits with 1 if not
    #[command(after_help = "Example: klog may-stop 2 --wait 600")]
    MayStop(may_stop::Arguments),
    /// Show the metadata quorum, change its voters, or recover it after most were lost
    #[command(after_help = "Example: klog quorum add-voter 4")]
    Quorum(quorum::Arguments),
    /// Print a user's line for klog.sasl.users.file; the password is read from standard input
    #[command(after_help = "Example: klog scram-user alice < password >> users")]
    ScramUser {
        /// The name to log in with
        name: String,
        /// Anything more is probably the password, which no error may repeat.
        #[arg(hide = true, allow_hyphen_values = true)]
        misplaced: Vec<String>,
    },
    /// Replicate one partition between two brokers, step by step, and check the results
    #[command(
        after_help = "Example: klog replica-demo --rounds 4 --min-isr 2 --now-ms 1700000000000"
    )]
    ReplicaDemo(ReplicaDemo),
    /// Print a partition, a data folder or one file, without changing it (klog or Kafka)
    #[command(after_help = "Example: klog dump-log /var/lib/kafka/orders-0 --records")]
    DumpLog(DumpLog),
    /// Show where the replicas of a partition diverge, and which records the leader lacks
    #[command(after_help = "Example: klog compare b1/orders-0 b2/orders-0 --export lost.jsonl")]
    Compare(Compare),
    /// Check and repair the logs of a stopped broker, as the broker does at startup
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
    /// Print text, or one line of JSON per partition or file
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(clap::Args)]
struct Compare {
    /// The partition's directory on each broker
    #[arg(required = true, num_args = 2.., value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// Write the records that the leader lacks to a new file: a segment if FILE ends in .log, JSON
    /// lines if it ends in .jsonl, and otherwise tab-separated keys and values
    #[arg(long, value_name = "FILE")]
    export: Option<PathBuf>,
    /// Print text, or one JSON document
    #[arg(long, value_enum, default_value_t = Format::Human)]
    format: Format,
}

#[derive(clap::Args)]
struct Recover {
    /// The broker's log.dirs
    #[arg(required = true, value_name = "FOLDER")]
    folders: Vec<PathBuf>,
    /// Truncate a corrupt log at the damage, even if that loses acknowledged records
    #[arg(long)]
    accept_loss: bool,
}

#[derive(clap::Args)]
struct ReplicaDemo {
    /// The number of rounds, each with one produce and one fetch
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    rounds: u32,
    /// min.insync.replicas; there are two replicas
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=2))]
    min_isr: u32,
    /// The demo's clock, in milliseconds since 1970, up to the year 9999
    #[arg(
        long,
        default_value_t = 1_700_000_000_000,
        allow_negative_numbers = true,
        value_parser = clap::value_parser!(i64).range(0..=253_402_300_799_999)
    )]
    now_ms: i64,
    /// Print text, or one JSON document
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
    let command = match command_line::parse(&std::env::args_os().collect::<Vec<_>>(), &COMMON) {
        Ok(Cli { command }) => command,
        Err(error) => return ExitCode::from(fail(EXIT_USAGE, &error)),
    };

    // A broker must be able to exit while its standard output is blocked, so it takes no lock.
    if let Command::Serve(broker) = &command {
        return ExitCode::from(broker_exit_code(&broker.run()));
    }

    let out = &mut BufWriter::with_capacity(1 << 16, io::stdout().lock());
    let flushed = run(command, out).and_then(|code| {
        ignore_broken_pipe(out.flush())?;
        Ok(code)
    });
    ExitCode::from(match flushed {
        Ok(code) => code,
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
        Err(error) => {
            fail(EXIT_IO, &format!("cannot write to standard output: {error}; free some space"))
        }
    })
}

/// Runs a command, and returns its exit code. An error means that `out` could not be written.
fn run(command: Command, out: &mut impl Write) -> io::Result<u8> {
    match command {
        Command::Cluster(cluster) => Ok(broker_exit_code(&cluster.run(out))),
        Command::Serve(_) => unreachable!("`main` runs it"),
        Command::Topic(arguments) => print_operator_text(arguments.run(), out),
        Command::Describe(arguments) => print_operator_text(arguments.run(), out),
        Command::Produce(arguments) => print_operator_text(arguments.run(io::stdin()), out),
        Command::Consume(arguments) => {
            // The records are already printed, so no text is left.
            let consumed = arguments.run(out)?;
            print_operator_text(consumed.map(|()| String::new()), out)
        }
        Command::Elect(arguments) => print_operator_result(arguments.run(), out),
        Command::Quorum(arguments) => print_operator_result(arguments.outcome(), out),
        Command::MayStop(arguments) => print_operator_result(arguments.run(), out),
        Command::ScramUser { misplaced, .. } if !misplaced.is_empty() => {
            Ok(fail(EXIT_USAGE, &"unexpected argument; write the password to standard input"))
        }
        Command::ScramUser { name, .. } => match scram::user_line(&name, &password()) {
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
    }
}

/// Ignores a broken pipe, so that a reader such as `head` does not change the exit code.
fn ignore_broken_pipe(written: io::Result<()>) -> io::Result<()> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}

/// Prints the error, and returns `code`.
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

/// Like [`print_operator_result`], for a command that answers no question.
fn print_operator_text(
    result: Result<String, OperatorError>,
    out: &mut dyn Write,
) -> io::Result<u8> {
    let is_yes = true;
    print_operator_result(result.map(|text| (is_yes, text)), out)
}

/// Prints the result of an operator command, and returns the exit code. The result has the
/// command's answer, such as whether a broker may stop, and the text to print.
fn print_operator_result(
    result: Result<(bool, String), OperatorError>,
    out: &mut dyn Write,
) -> io::Result<u8> {
    match result {
        Ok((is_yes, text)) => {
            ignore_broken_pipe(out.write_all(text.as_bytes()))?;
            Ok(if is_yes { 0 } else { EXIT_NO })
        }
        Err(error @ OperatorError::Refused(_)) => Ok(fail(EXIT_USAGE, &error)),
        Err(error) => Ok(fail(EXIT_UNAVAILABLE, &error)),
    }
}

/// Reads the first line of standard input. Returns an empty string if the line is missing, is not
/// UTF-8 or exceeds 4 KiB.
fn password() -> String {
    let mut line = String::new();
    let is_read =
        io::stdin().lock().take(4097).read_line(&mut line).is_ok_and(|count| count <= 4096);
    let line = line.trim_start_matches('\u{feff}').trim_end_matches(['\r', '\n']);
    if is_read { line.to_owned() } else { String::new() }
}

/// Prints a broker's error, with one line per invalid setting, and returns the exit code.
fn broker_exit_code(result: &Result<(), ServerError>) -> u8 {
    if let Err(error) = result {
        for line in error.to_string().lines() {
            STANDARD_ERROR.say(&format!("klog: {line}"));
        }
    }
    STANDARD_ERROR.flush();

    match result {
        Ok(()) => 0,
        Err(ServerError::Refused(_)) => EXIT_USAGE,
        Err(ServerError::Disk(_) | ServerError::Exhausted(_)) => EXIT_IO,
        Err(ServerError::Bug(_)) => EXIT_BUG,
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

/// Runs `klog dump-log`. An incomplete last batch is not an error: a crash can leave one, and
/// recovery truncates it.
fn dump_log(arguments: &DumpLog, out: &mut dyn Write) -> io::Result<u8> {
    let mut printer = Printer::new(out, arguments.format == Format::Json, arguments.records);
    arguments.paths.iter().try_for_each(|path| printer.print(path))?;
    let Printer { notes, errors, has_losses, .. } = printer;
    ignore_broken_pipe(out.flush())?;
    print_notes(&notes);

    let mut code = if has_losses { EXIT_LOSS } else { 0 };
    for error in &errors {
        code = fail(EXIT_USAGE, error);
    }
    Ok(code)
}

/// Runs `klog compare`.
fn compare(arguments: &Compare, out: &mut dyn Write) -> io::Result<u8> {
    let compare_and_export = || -> Result<_, CompareError> {
        let mut export = arguments.export.as_deref().map(Export::to).transpose()?;
        let comparison = compare::compare(&arguments.folders, export.as_mut())?;
        Ok((comparison, export.map(Export::finish).transpose()?))
    };
    let (comparison, exported) = match compare_and_export() {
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
    ignore_broken_pipe(written.and_then(|()| out.flush()))?;
    print_notes(&comparison.notes);
    Ok(if comparison.loses_records() || comparison.has_losses { EXIT_LOSS } else { 0 })
}

/// Runs `klog recover`. The clean shutdown marker is kept if the logs are consistent with it.
fn recover(arguments: &Recover, out: &mut dyn Write) -> io::Result<u8> {
    if let Some(why) = arguments.folders.iter().find_map(|path| unfit_for_recovery(path)) {
        return Ok(fail(EXIT_USAGE, &why));
    }

    raise_file_limit();
    let options = Options { accept_loss: arguments.accept_loss, ..Options::default() };
    let recover_logs = || -> Result<_, DataError> {
        // Opening the folders is what recovers the logs.
        let (dirs, mut started) = LogDirs::open(&arguments.folders, &options)?;
        // Shut the folders down again, so that the broker's next start still counts as clean.
        if let Some(epoch) = started.clean_shutdown {
            dirs.shut_down(&mut started.with_high_watermarks(), epoch)?;
        }
        Ok(started)
    };
    let started = match recover_logs() {
        Ok(started) => started,
        Err(DataError::Log(LogError::Disk(error))) => {
            let remedy = "fix that, or work on a copy that you can write to";
            return Ok(fail(EXIT_IO, &format!("{error}; {remedy}")));
        }
        Err(error) => return Ok(fail(EXIT_USAGE, &error)),
    };

    // Print the notes first, so that a closed pipe cannot hide a loss.
    print_notes(&started.notes);
    ignore_broken_pipe(print_recovered(&started, out))?;
    Ok(if started.has_losses { EXIT_LOSS } else { 0 })
}

fn print_recovered(started: &Started, out: &mut dyn Write) -> io::Result<()> {
    for ((topic, partition), opened) in &started.logs {
        let start = opened.log.start();
        let leo = opened.log.leo();
        let hw = opened.high_watermark;
        writeln!(out, "{topic}-{partition}: log start {start}, LEO {leo}, high watermark {hw}")?;
    }
    match started.clean_shutdown {
        Some(epoch) => writeln!(out, "the shutdown was clean, in broker epoch {epoch}"),
        None => writeln!(out, "the shutdown was unclean"),
    }
}

/// Returns the reason not to recover `path`, if any. Unlike a broker, `klog recover` must not
/// create a data folder at a mistyped path.
fn unfit_for_recovery(path: &Path) -> Option<String> {
    let root = FsDisk::existing(path);
    let shown = path.display();
    let is_partition = |name: &String| {
        let files = FsDisk::existing(path.join(name)).list().unwrap_or_default();
        layout::parse_directory(name).is_some() && files.iter().any(|file| holds_records(file))
    };
    let is_data_folder = root.directories().unwrap_or_default().iter().any(is_partition)
        || [layout::META_FILE, checkpoint::HW_FILE].iter().any(|name| path.join(name).is_file());
    if !is_data_folder {
        let what = if path.exists() { "is not a data folder" } else { "does not exist" };
        let remedy = "name one of log.dirs, which has a directory such as orders-0";
        return Some(format!("{shown} {what}; {remedy}"));
    }

    // This gives the folder's owner if the command runs as root and the folder is another user's.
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
        DemoError::Claim { .. } => EXIT_BUG,
        DemoError::Temporary { .. }
        | DemoError::Failed { .. }
        | DemoError::Disk(_)
        | DemoError::Node(_) => EXIT_IO,
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use clap::CommandFactory as _;

    use super::{Cli, DemoError, exit_code};

    #[test]
    fn the_clap_definition_is_valid() {
        Cli::command().debug_assert();
    }

    /// A *claim* is a check that `klog replica-demo` makes of its own run. The codes are those in
    /// the table at the top of this file.
    #[test]
    fn a_failed_claim_has_an_exit_code_of_its_own() {
        let claim = DemoError::Claim {
            claim: "the follower lags",
            expected: String::new(),
            got: String::new(),
        };
        assert_eq!(exit_code(&claim), 70);

        let directory =
            DemoError::Directory { path: PathBuf::new(), problem: String::new(), remedy: "" };
        assert_eq!(exit_code(&directory), 2);

        let source = std::io::ErrorKind::StorageFull.into();
        assert_eq!(exit_code(&DemoError::Temporary { source }), 74);
    }
}

//! `check config`: its flags, the files that it reads and writes, and its exit code.

mod output;

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use klog_protocol::Protocol;
use klog_search::Limits;
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_terms::property::Property;
use klog_terms::usage::{plain_text, print_error};
use serde_json::json;

use super::args::{BenchFormat as Format, ShowProgress, count};
use super::exit::{self, CommandResult, UsageError};
use super::formats::colourize;
use super::model_args::in_range;
use super::progress::ProgressReporter;
use super::saving::{prepare, write_new};
use crate::config::finding::SCENARIO;
use crate::config::gate::{FailOn, Gate, Outcome};
use crate::config::groups::{Flags, Plan, plan};
use crate::config::input::{self, MAX_MIB};
use crate::config::overview::{Judged, judge};
use crate::config::settings::Key;
use crate::config::{Analysis, DEFAULT_FAILURES, MAX_STATES, Question, analyse};
use crate::parallel::threads;
use output::Output;

const EXAMPLES: &str = "\
Examples:
  check config --replication-factor 3 --min.insync.replicas 2 --acks all
  check config --racks a,a,b,b --min.insync.replicas 2 --paths
  check config kafka.yaml topics.yaml --fail-on advice --strict
  kafka-topics.sh --bootstrap-server HOST:9092 --describe | check config - broker-*.properties
";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Args {
    /// Properties, Kubernetes, Compose or Terraform files, or the output of `kafka-topics
    /// --describe` or `kafka-configs --describe`; `-` for standard input. Flags override them.
    files: Vec<PathBuf>,
    /// Check only this topic.
    #[arg(long)]
    topic: Option<String>,
    /// Number of replicas, 1 to 5 [default: 3].
    #[arg(long, value_name = "N", aliases = ["replication.factor", "replicas", "brokers"])]
    replication_factor: Option<String>,
    /// The smallest ISR that commits a record [default: 1].
    #[arg(long = "min.insync.replicas", value_name = "N")]
    #[arg(aliases = ["min-insync-replicas", "min-isr"])]
    min_isr: Option<String>,
    /// The producer's acks setting: all, -1, 1 or 0 [default: all].
    #[arg(long, allow_negative_numbers = true)]
    acks: Option<String>,
    /// Whether a replica outside ISR and ELR may be elected [default: false].
    #[arg(long = "unclean.leader.election.enable", value_name = "BOOL")]
    #[arg(aliases = ["unclean-leader-election-enable", "unclean"])]
    #[arg(help_heading = "More settings")]
    unclean: Option<String>,
    /// Eligible leader replicas (KIP-966) [default: 1 from Kafka 4.1 on, else 0].
    #[arg(long = "eligible.leader.replicas.version", value_name = "0|1")]
    #[arg(alias = "eligible-leader-replicas-version", visible_alias = "elr")]
    #[arg(help_heading = "More settings")]
    elr: Option<String>,
    /// With 1, each record is flushed before it is acknowledged [default: none].
    #[arg(long = "flush.messages", value_name = "N", alias = "flush-messages")]
    #[arg(help_heading = "More settings")]
    flush: Option<String>,
    /// Accepted but ignored, because a timed flush can come after the acknowledgement.
    #[arg(long = "flush.ms", value_name = "N", alias = "flush-ms")]
    #[arg(help_heading = "More settings")]
    _flush_ms: Option<u64>,
    /// The zone of each replica, the leader first, as in a,a,b,b. Implies the number of replicas.
    #[arg(long, value_name = "ZONES", alias = "zones")]
    #[arg(help_heading = "More settings")]
    racks: Option<String>,
    /// The replicas that are out of the ISR now, as in 2,3, or none. Replica 1 is the leader.
    #[arg(long, value_name = "REPLICAS")]
    #[arg(help_heading = "More settings")]
    out_of_sync: Option<String>,
    /// With ephemeral storage, a shutdown replaces the pod and its disk [default: persistent].
    #[arg(long, value_name = "persistent|ephemeral", help_heading = "More settings")]
    storage: Option<String>,
    /// The Kafka version (`check list protocols`) [default: the release in the files, or else
    /// kafka-4.x].
    #[arg(long)]
    protocol: Option<String>,
    /// Try every set of up to this many failures. Losing every copy is always tried too.
    #[arg(long, value_name = "N", default_value_t = DEFAULT_FAILURES)]
    #[arg(value_parser = in_range(1..=4))]
    #[arg(help_heading = "Search")]
    failures: u8,
    /// Scale the state limit of each search. With a higher value, more searches are exhaustive.
    #[arg(long, value_name = "N", default_value_t = MAX_STATES, value_parser = count)]
    #[arg(help_heading = "Search")]
    max_states: u64,
    /// Exit with 14 if the advice is a change, or on any loss within --failures; 3 if undecided.
    #[arg(long, value_name = "WHAT", value_enum)]
    fail_on: Option<FailOn>,
    /// Exit with 3 if there is a warning, such as about input that was not read.
    #[arg(long)]
    strict: bool,
    /// Print a table with each set of failures that loses a record.
    #[arg(long)]
    table: bool,
    /// Print the steps that lead to each loss.
    #[arg(long)]
    paths: bool,
    /// List every row, the stricter settings that were tried, and what the terms mean.
    #[arg(long)]
    #[arg(help_heading = "Output")]
    all: bool,
    /// Save each loss as a trace in this folder, plus a klog trace if klog has the same loss.
    #[arg(long, value_name = "FOLDER")]
    #[arg(help_heading = "Output")]
    record: Option<PathBuf>,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Format::Human)]
    #[arg(help_heading = "Output")]
    format: Format,
    /// Number of searches to run in parallel. Does not affect the result.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    #[arg(help_heading = "Search")]
    threads: Option<u16>,
    /// How to report the status of the searches on standard error.
    #[arg(long, value_name = "HOW", value_enum, default_value_t = ShowProgress::Auto)]
    #[arg(help_heading = "Search")]
    show_progress: ShowProgress,
}

pub fn config(args: &Args) -> CommandResult {
    let Plan { protocol, groups, warnings } = read_plan(args)?;
    args.record.as_deref().map(prepare).transpose()?;
    let limits = Limits {
        states: Some(args.max_states),
        threads: threads(args.threads),
        ..Limits::default()
    };
    let reporter = ProgressReporter::new(args.show_progress);
    let gate = Gate::new(args.fail_on, args.strict, args.failures.into());
    let Gate { fail_on, failures, .. } = gate;
    let groups = judge(groups, &protocol, |settings, protocol| {
        let limits = limits.clone();
        let question = Question { settings, protocol, failures, limits, fail_on };
        analyse(&question, &|set| reporter.watch(&set.to_string()))
    });
    drop(reporter);
    let verdict = gate.decide(&groups, warnings.len());
    let mut exit = match verdict.as_ref().map(|verdict| verdict.outcome) {
        None | Some(Outcome::Passes) => exit::OK,
        Some(Outcome::Fails) => exit::LOSS,
        Some(Outcome::Undecided) => exit::INCOMPLETE,
    };
    let mut traces = Vec::new();
    if let Some(folder) = &args.record
        && let Err(error) = record_groups(&groups, folder, &mut traces)
    {
        print_error(&format!("check: {error}"));
        exit = exit::INTERNAL;
    }
    let &Args { all, paths, table, .. } = args;
    let protocol = &protocol.name;
    let output =
        Output { groups: &groups, protocol, failures, verdict, warnings, all, table, paths };
    if args.format == Format::Human {
        let mut out = output.human();
        for file in traces {
            let _ = writeln!(out, "recorded to {file}");
        }
        return Ok((exit, colourize(out)));
    }
    for warning in output.warning_lines() {
        print_error(&format!("check: {warning}"));
    }
    let mut document = output.json();
    document["traces"] = json!(traces);
    document["exit"] = json!(exit);
    Ok((exit, format!("{document:#}\n")))
}

fn read_plan(args: &Args) -> Result<Plan, UsageError> {
    let mut files = Vec::new();
    for file in &args.files {
        let name = file.display().to_string();
        let text = read(file).map_err(|error| format!("{name}: {error}"))?;
        files.push(input::File { name, text });
    }
    let values = [
        (Key::Replicas, &args.replication_factor),
        (Key::MinIsr, &args.min_isr),
        (Key::Acks, &args.acks),
        (Key::Unclean, &args.unclean),
        (Key::Elr, &args.elr),
        (Key::Flush, &args.flush),
    ];
    let flags = Flags {
        place: "command line",
        values: values.iter().filter_map(|it| Some((it.0, it.1.as_deref()?))).collect(),
        racks: args.racks.as_deref(),
        out_of_sync: args.out_of_sync.as_deref(),
        storage: args.storage.as_deref(),
        protocol: args.protocol.as_deref(),
        topic: args.topic.as_deref(),
    };
    let mut plan = plan(&input::read(&files)?, &flags)?;
    plan.warnings.extend(omitted_files(&args.files));
    Ok(plan)
}

/// Returns warnings about the files that Terraform would load, and that `files` lacks.
fn omitted_files(files: &[PathBuf]) -> BTreeSet<String> {
    let given: BTreeSet<_> = files.iter().filter_map(|it| it.canonicalize().ok()).collect();
    let is_terraform = |it: &&PathBuf| it.extension().is_some_and(|it| it == "tf" || it == "tofu");
    let folders: BTreeSet<_> =
        files.iter().filter(is_terraform).filter_map(|it| it.parent()).collect();
    let mut omitted = BTreeSet::new();
    for folder in folders {
        for entry in fs::read_dir(folder.join(".")).into_iter().flatten().flatten() {
            let (name, path) = (entry.file_name(), folder.join(entry.file_name()));
            if let Some(remedy) = name.to_str().and_then(input::remedy_if_omitted)
                && path.canonicalize().is_ok_and(|it| !given.contains(&it))
            {
                let cause = "Terraform loads this file, but it was not read";
                omitted.insert(format!("{}: {cause}; {remedy}", path.display()));
            }
        }
    }
    omitted
}

fn read(file: &Path) -> Result<String, UsageError> {
    let unreadable = |e| format!("{e}; name a file of settings, or use flags such as --acks 1");
    let input: Box<dyn Read> = match file.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(File::open(file).map_err(unreadable)?),
    };
    let mut bytes = Vec::new();
    let limit = MAX_MIB << 20;
    if input.take(limit as u64).read_to_end(&mut bytes).map_err(unreadable)? == limit {
        return Err(format!("the file is {MAX_MIB} MiB or more; describe fewer topics"));
    }
    // Fall back to Latin-1, the encoding in which Java reads properties files.
    Ok(plain_text(&bytes).unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect()))
}

/// Saves the traces of the least safe group of partitions in `folder`, and those of the other
/// groups in the subfolders `group-2`, `group-3` and so on.
fn record_groups(
    groups: &[Judged],
    folder: &Path,
    files: &mut Vec<String>,
) -> Result<(), UsageError> {
    for (number, judged) in (1..).zip(groups) {
        let Some(analysis) = &judged.analysis else { continue };
        let own = folder.join(format!("group-{number}"));
        let folder = if number == 1 { folder } else { &own };
        prepare(folder)?;
        record_losses(analysis, folder, files)?;
    }
    Ok(())
}

fn record_losses(
    analysis: &Analysis,
    folder: &Path,
    files: &mut Vec<String>,
) -> Result<(), UsageError> {
    let protocol = &analysis.rules;
    let property = Property::DataLoss.id();
    let purpose = Purpose { scenario: SCENARIO, property, verdict: "witnessed" };
    for row in &analysis.rows {
        let of_klog = row.klog.as_ref().filter(|_| !protocol.is_correct());
        let of_klog = of_klog.and_then(|finding| finding.path.as_ref());
        for (protocol, path) in [(protocol.clone(), row.loss()), (Protocol::plain(), of_klog)] {
            let Some(path) = path else { continue };
            let name = row.failures.slug();
            let file = folder.join(format!("{name}-{}.jsonl", protocol.name));
            let system = System::new(protocol, row.failures.bounds(analysis.settings));
            write_new(&file, &record(&system, &path.actions, &purpose).to_text())?;
            files.push(file.display().to_string());
        }
    }
    Ok(())
}

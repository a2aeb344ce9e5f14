//! `check config`: its flags, the files that it reads and writes, and its exit code.

mod assignments;
mod files;
mod output;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Instant;

use klog_config::evidence::{COMMAND_LINE, Evidence};
use klog_config::finding::SCENARIO;
use klog_config::gate::{FailOn, Gate, Outcome};
use klog_config::groups::{Flags, Group, Plan, plan};
use klog_config::overview::{Judged, judge};
use klog_config::settings::Key;
use klog_config::{
    Analysis, DEFAULT_FAILURES, Depth, MAX_STATES, Question, analyse, input, sets_to_try,
};
use klog_model::Protocol;
use klog_search::Limits;
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_terminal::arguments::{count, in_range};
use klog_terminal::colour::colourize;
use klog_terminal::exit::{self, CommandResult, UsageError};
use klog_terminal::parallel::threads;
use klog_trace::property::Property;
use klog_trace::usage::print_error;
use serde_json::json;

use super::args::{ShowProgress, TextOrJson as Format};
use super::progress::ProgressReporter;
use super::saving::{prepare, write_new};
use output::Output;

const EXAMPLES: &str = "\
Examples:
  check config --replication-factor 3 --min.insync.replicas 2 --acks all
  check config racks=a,a,b,b min.insync.replicas=2 --paths
  check config manifests/ --fail-on advice
  docker compose config | check config -
  kafka-topics.sh --bootstrap-server HOST:9092 --describe | check config - broker-*.properties
";

#[derive(Debug, clap::Args)]
#[command(after_help = EXAMPLES)]
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct Args {
    /// Properties, Kubernetes, Compose or Terraform files, or the output of `kafka-topics
    /// --describe` or `kafka-configs --describe`; a folder of them; `-` for standard input; or a
    /// setting as name=value. Settings and flags override the files.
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
    /// Exit with 3 if there is a warning, such as about a setting that Kafka ignores.
    #[arg(long)]
    strict: bool,
    /// Search every set of failures, list those that lose a record, and say what was not tried.
    #[arg(long, short, visible_alias = "table")]
    verbose: bool,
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
    /// Refused, with the commands that describe a running cluster.
    #[arg(long, hide = true, num_args = 0..=1, default_missing_value = "")]
    #[arg(aliases = ["bootstrap-servers", "bootstrap.servers", "bootstrap", "broker-list"])]
    #[arg(aliases = ["bootstrap-controller", "zookeeper"])]
    bootstrap_server: Option<String>,
    /// Refused like --bootstrap-server, with which Kafka's tools take it.
    #[arg(long, hide = true)]
    describe: bool,
    /// Refused like --bootstrap-server, with which Kafka's tools take it.
    #[arg(long, hide = true)]
    command_config: Option<PathBuf>,
}

pub fn config(args: &Args) -> CommandResult {
    let started = Instant::now();
    let Plan { protocol, groups, evidence, warnings } = read_plan(args, started)?;
    if let Some(folder) = &args.record {
        prepare(folder)?;
    }

    let gate = Gate::new(args.fail_on, args.strict, args.failures.into());
    let groups = analyse_groups(args, groups, &evidence, &protocol, &gate, started);
    let verdict = gate.decide(&groups, &evidence, warnings.len());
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

    let output = Output {
        groups: &groups,
        evidence: &evidence,
        failures: gate.failures,
        verdict,
        warnings,
        all: args.all,
        verbose: args.verbose || args.all,
        paths: args.paths,
    };
    if args.format == Format::Human {
        let mut out = in_phase(args, started, "writing the answer", || output.human());
        for file in traces {
            let _ = writeln!(out, "recorded to {file}");
        }
        return Ok((exit, colourize(out)));
    }

    for warning in output.warning_lines() {
        print_error(&format!("check: {warning}"));
    }
    let mut document = in_phase(args, started, "writing the answer", || output.json());
    document["traces"] = json!(traces);
    document["exit"] = json!(exit);
    Ok((exit, format!("{document:#}\n")))
}

/// Does work that has no searches, and names it in the reports of progress.
fn in_phase<T>(args: &Args, started: Instant, name: &'static str, work: impl FnOnce() -> T) -> T {
    ProgressReporter::of_parts(args.show_progress, 0, name, started).during(work)
}

/// Analyses each group of partitions, and reports the progress over all of them.
fn analyse_groups(
    args: &Args,
    groups: Vec<Group>,
    evidence: &Evidence,
    release: &Protocol,
    gate: &Gate,
    started: Instant,
) -> Vec<Judged> {
    let &Gate { fail_on, failures, .. } = gate;
    let limits = Limits {
        states: Some(args.max_states),
        threads: threads(args.threads),
        ..Limits::default()
    };
    let shows_rows = args.verbose || args.all || args.paths || args.record.is_some();
    // Without a table to print, the analysis may stop as soon as its answer is certain.
    let depth =
        if shows_rows || args.format != Format::Human { Depth::Table } else { Depth::Answer };

    let searched = groups.iter().filter(|group| group.is_searched());
    let total = searched.map(|group| sets_to_try(group.settings, failures).len()).sum();
    let reporter =
        ProgressReporter::of_parts(args.show_progress, total, "sets of failures", started);

    reporter.during(|| {
        judge(groups, evidence, release, |settings, protocol| {
            let limits = limits.clone();
            let question = Question { settings, protocol, failures, limits, fail_on, depth };
            analyse(&question, &|set| reporter.watch(&set.to_string(), 1))
        })
    })
}

fn read_plan(args: &Args, started: Instant) -> Result<Plan, UsageError> {
    if args.bootstrap_server.is_some() || args.describe || args.command_config.is_some() {
        return Err(assignments::never_connects(args.bootstrap_server.as_deref()));
    }

    let values = [
        (Key::Replicas, &args.replication_factor),
        (Key::MinIsr, &args.min_isr),
        (Key::Acks, &args.acks),
        (Key::Unclean, &args.unclean),
        (Key::Elr, &args.elr),
        (Key::Flush, &args.flush),
    ];
    let mut flags = Flags {
        place: COMMAND_LINE,
        values: values.iter().filter_map(|(key, value)| Some((*key, value.as_deref()?))).collect(),
        racks: args.racks.as_deref(),
        out_of_sync: args.out_of_sync.as_deref(),
        storage: args.storage.as_deref(),
        protocol: args.protocol.as_deref(),
        topic: args.topic.as_deref(),
    };

    // An argument of the form `name=value` becomes a flag or, if no flag has that name, a line of a
    // broker's file. The other arguments are paths.
    let remaining = assignments::take(&args.files, &mut flags)?;
    let sources = in_phase(args, started, "reading the files", || {
        let mut found = files::read(&remaining.paths)?;
        found.files.extend(remaining.of_brokers);

        let mut sources = input::read(&found.files, &files::neighbour)?;
        for (fact, why) in found.doubts {
            sources.doubt(fact, why);
        }
        Ok::<_, UsageError>(sources)
    })?;

    let mut plan = in_phase(args, started, "grouping the partitions", || plan(&sources, &flags))?;
    plan.warnings.extend(remaining.warnings);
    Ok(plan)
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
        let subfolder = folder.join(format!("group-{number}"));
        let folder = if number == 1 { folder } else { &subfolder };
        prepare(folder)?;
        record_losses(analysis, folder, files)?;
    }
    Ok(())
}

/// Saves the loss of each row as a trace, and adds its file to `files`. If the protocol has faults
/// and klog's rules lose the record too, saves that trace as well.
fn record_losses(
    analysis: &Analysis,
    folder: &Path,
    files: &mut Vec<String>,
) -> Result<(), UsageError> {
    let protocol = &analysis.rules;
    let property = Property::DataLoss.id();
    let purpose = Purpose { scenario: SCENARIO, property, verdict: "witnessed" };
    for row in &analysis.rows {
        let under_klog = row.klog.as_ref().filter(|_| !protocol.is_correct());
        let under_klog = under_klog.and_then(|finding| finding.path.as_ref());
        for (protocol, path) in [(protocol.clone(), row.loss()), (Protocol::plain(), under_klog)] {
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

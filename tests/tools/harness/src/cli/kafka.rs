//! `conform kafka`: reproduces the findings on Apache Kafka and compares it with the model.
//!
//! A replay drives Kafka's own Java classes through the steps of a trace. Where they differ from
//! it, the cause must be a fault of `kafka-4.x` or a known limit.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::{fs, process};

use clap::Subcommand;
use klog_model::Protocol;
use klog_trace::ActionKind;
use klog_trace::Trace;
use klog_trace::diff::Difference;
use klog_trace::usage::print_error;

use super::help;
use super::shared::{DIFFERS, INTERNAL, UNEXPECTED, complain, exit_after_output};
use crate::files;
use crate::kafka::driver::{Driver as _, Kafka, checkout, java_command, obstacle};
use crate::kafka::findings::{Finding, cause, findings, gap_of};
use crate::kafka::replay::{Replay, Verdict, action_of, corrupt, replay, rules_of};
use crate::kafka::traces::{self, classes};
use klog_conform::class::Class;

/// The scripted traces and the core set of `kafka-4.x`, relative to the checkout.
pub const TRACES: &str = "traces/kafka";
/// See [`TRACES`].
pub const CORE_SET: &str = "traces/kafka-core";

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Reproduce a gap on stock brokers on loopback, and verify it with Kafka's own clients.
    #[command(after_help = help::KAFKA_LOSE)]
    Lose(LoseArgs),
    /// Replay traces on Kafka's own classes, comparing their state after every step.
    #[command(after_help = help::KAFKA_REPLAY)]
    Replay(ReplayArgs),
    /// Replay the core set and random walks of kafka-4.x, and check Kafka's states for violations.
    #[command(after_help = help::KAFKA_WALK)]
    Walk(WalkArgs),
}

#[derive(Debug, clap::Args)]
struct LoseArgs {
    /// The gap (docs/findings.md): a skipped epoch (X1), a cancelled proposal (X2), a raised min
    /// ISR (X3), a delayed proposal (X6), a join below the log start (X7), or a stall after a
    /// lowered min ISR (X8).
    #[arg(value_parser = gap)]
    gap: String,
    /// Run the control experiment: the same steps without the cause.
    #[arg(long)]
    control: bool,
    /// The Kafka 4 release to run [default: the one in tests/java/pom.xml].
    #[arg(long, value_name = "4.Y.Z", value_parser = release)]
    release: Option<String>,
    /// Keep the brokers' data and logs in this new folder.
    #[arg(long, value_name = "FOLDER")]
    keep: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct ReplayArgs {
    /// Trace files or folders [default: the committed traces].
    traces: Vec<PathBuf>,
    /// Also alter each compared field of the traces that Kafka matches, and count the changes
    /// detected.
    #[arg(long)]
    corrupt: bool,
}

#[derive(Debug, clap::Args)]
struct WalkArgs {
    /// The number of random walks, of up to 200 steps each.
    #[arg(long, value_name = "N", default_value_t = 170)]
    walks: u32,
    /// The seed of the first walk; later walks count up from it.
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// Write each differing walk, and a short trace of each violation, to this folder.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

fn gap(name: &str) -> Result<String, String> {
    match name.to_uppercase().as_str() {
        gap @ ("X1" | "X2" | "X3" | "X6" | "X7" | "X8") => Ok(gap.to_owned()),
        "X4" | "X5" => Err(format!(
            "it is reproduced only on Kafka's classes, by `conform kafka replay {TRACES}/{}.jsonl`",
            name.to_lowercase()
        )),
        _ => Err("name X1, X2, X3, X6, X7 or X8".to_owned()),
    }
}

fn release(name: &str) -> Result<String, String> {
    let is_number = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_digit());
    match name.split('.').collect::<Vec<_>>()[..] {
        ["4", minor, patch] if is_number(minor) && is_number(patch) => Ok(name.to_owned()),
        _ => Err("name a release of Kafka 4, such as 4.2.2".to_owned()),
    }
}

/// Why a command ends early.
enum Failure {
    Usage(String),
    Driver(String),
    Output(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Output(error)
    }
}

pub fn run(args: &Args) -> u8 {
    run_command(&args.command).unwrap_or_else(|failure| match failure {
        Failure::Usage(what) => complain(&what),
        // The write error interrupted the comparison, so report a failure even for a closed pipe.
        Failure::Output(error) => exit_after_output(Err(error), INTERNAL),
        Failure::Driver(what) => {
            print_error(&what);
            INTERNAL
        }
    })
}

fn run_command(command: &Command) -> Result<u8, Failure> {
    let out = &mut io::stdout();
    let root = checkout().map_err(Failure::Usage)?;
    match command {
        Command::Lose(args) => lose(args),
        Command::Replay(args) => replay_traces(args, root, out),
        Command::Walk(args) => walk(args, root, out),
    }
}

/// Hands over to the Java program that reproduces the gap. Returns only if that does not start.
fn lose(args: &LoseArgs) -> Result<u8, Failure> {
    let java = java_command("klog.lose.Lose", args.release.as_deref());
    let mut java = java.map_err(Failure::Usage)?;
    java.arg(&args.gap);
    if args.control {
        java.arg("--control");
    }
    if let Some(folder) = &args.keep {
        java.arg("--keep").arg(folder);
    }
    Err(exec(&mut java))
}

/// Replaces this process with the JVM, so that the JVM receives signals and can stop the brokers.
#[cfg(unix)]
fn exec(java: &mut process::Command) -> Failure {
    let error = std::os::unix::process::CommandExt::exec(java);
    Failure::Driver(format!("`java` does not start: {error}; check `java -version`"))
}

#[cfg(not(unix))]
fn exec(_: &mut process::Command) -> Failure {
    Failure::Usage("brokers are paused by Unix signals; run this on Linux or in WSL".to_owned())
}

/// Replays each trace on Kafka's classes, prints its verdict and the totals of each folder, and
/// returns the exit code.
fn replay_traces(args: &ReplayArgs, root: &Path, out: &mut impl Write) -> Result<u8, Failure> {
    let committed = ["traces", TRACES, "traces/kafka-config"].map(|folder| root.join(folder));
    let paths = if args.traces.is_empty() { &committed[..] } else { &args.traces };
    let mut folders = BTreeMap::<String, Totals>::new();
    let traces = applicable(read_traces(paths, root)?, &mut folders, out)?;
    let mut kafka = Kafka::start().map_err(Failure::Usage)?;

    let mut reruns: Option<Totals> = None;
    let mut altered = 0;
    let mut detected = 0;
    for (path, trace) in traces {
        let shown = path.display().to_string();
        let failed = |what| Failure::Driver(format!("{shown}: {what}"));
        // Its `verdict` has the first step in which Kafka differs from the trace, if any, and the
        // fault or limit that explains it. Only an unexplained difference fails the command.
        let replayed = replay(trace, &mut kafka).map_err(failed)?;
        print_verdict(&shown, &replayed, out)?;
        print_observed(&replayed, out)?;

        folders.entry(folder_of(&path)).or_default().add(&replayed);
        if let Some(under_kafka) = &replayed.under_kafka {
            reruns.get_or_insert_default().add(under_kafka);
        }

        // After a difference, the same steps were run again with `kafka-4.x` as the model.
        // `corrupt` tests the comparison: it changes each field of a trace that Kafka matches, and
        // counts the changes that then show as a difference.
        let last = replayed.under_kafka.as_deref().unwrap_or(&replayed);
        if args.corrupt && last.verdict.mismatch().is_none() {
            let (altered_here, detected_here) = corrupt(&last.trace, &last.run);
            altered += altered_here;
            detected += detected_here;
        }
    }

    writeln!(out, "\nOn the classes of Apache Kafka {}:", kafka.release)?;
    for (folder, totals) in &folders {
        totals.print(folder, out)?;
    }
    if let Some(reruns) = reruns {
        reruns.print("differing traces, rerun under kafka-4.x", out)?;
    }
    if args.corrupt {
        writeln!(out, "{detected} of {altered} altered fields detected")?;
    }

    let failure = if folders.values().any(|totals| totals.unexplained > 0) {
        Some(DIFFERS)
    } else if detected < altered {
        Some(UNEXPECTED)
    } else {
        None
    };
    // A trace that differs in its first step has no agreeing step, but was compared all the same.
    let compared_nothing = folders.values().all(|totals| totals.steps + totals.differ == 0);
    let unaltered = "no field was altered, because Kafka matches no trace; name other traces";
    let verdict = super::verdict::Verdict::of(failure)
        .vacuous_if(compared_nothing, "no step was compared; name other traces")
        .vacuous_if(args.corrupt && altered == 0, unaltered);
    write!(out, "{}", verdict.warning())?;
    Ok(verdict.exit())
}

/// Prints what went wrong on Kafka itself during a replay.
fn print_observed(replayed: &Replay, out: &mut impl Write) -> io::Result<()> {
    let mut found = Vec::from_iter(findings(&replayed.trace, &replayed.run));
    found.sort_by_key(|(_, step)| *step);
    for (finding, step) in found {
        writeln!(out, "  on Kafka, after step {step}, {finding}")?;
    }

    // Losses are read from the trace, so they are Kafka's only if Kafka matches all of it.
    if replayed.verdict.mismatch().is_none() {
        for loss in klog_trace::acks::losses_in(&replayed.trace) {
            writeln!(out, "  on Kafka, after step {}, {loss}", loss.step)?;
        }
    }
    Ok(())
}

/// Returns the traces that can run on Kafka's classes. The others are counted and printed with the
/// reason. Fails if no trace remains, since nothing would be compared.
fn applicable(
    traces: Vec<(PathBuf, Trace)>,
    folders: &mut BTreeMap<String, Totals>,
    out: &mut impl Write,
) -> Result<Vec<(PathBuf, Trace)>, Failure> {
    let mut remaining = Vec::new();
    for (path, trace) in traces {
        if let Some(why) = obstacle(&trace) {
            writeln!(out, "{}  not applicable: {why}", path.display())?;
            folders.entry(folder_of(&path)).or_default().not_applicable += 1;
        } else {
            remaining.push((path, trace));
        }
    }

    if remaining.is_empty() {
        let what = "no trace is applicable to Kafka's classes; `conform replay` runs them on klog";
        return Err(Failure::Usage(what.to_owned()));
    }
    Ok(remaining)
}

fn folder_of(path: &Path) -> String {
    let folder = path.parent().filter(|parent| *parent != Path::new(""));
    folder.unwrap_or(Path::new(".")).display().to_string()
}

/// The traces at these paths, each with its path relative to `root` where possible.
fn read_traces(paths: &[PathBuf], root: &Path) -> Result<Vec<(PathBuf, Trace)>, Failure> {
    let mut traces = Vec::new();
    for path in files::find(paths).map_err(Failure::Usage)? {
        let trace = files::read(&path).map_err(Failure::Usage)?;
        let relative = path.strip_prefix(root).unwrap_or(&path);
        traces.push((relative.to_owned(), trace));
    }
    Ok(traces)
}

/// Prints the verdict and, for a difference, its step, fields, values and cause.
fn print_verdict(name: &str, replayed: &Replay, out: &mut impl Write) -> io::Result<()> {
    let Replay { trace, run, verdict, under_kafka } = replayed;
    let (word, mismatch) = match verdict {
        Verdict::Agrees => return writeln!(out, "{name}  agrees in {} steps", trace.steps.len()),
        Verdict::Differs(mismatch, _) => ("differs", mismatch),
        Verdict::NotApplicable(mismatch, _) => ("not applicable", mismatch),
        Verdict::Unexplained(mismatch) => ("UNEXPLAINED", mismatch),
    };

    let action = action_of(trace, mismatch.step);
    let what = match action {
        Some(action) => action.to_string(),
        None => "the start".to_owned(),
    };
    writeln!(out, "{name}  {word} in step {}: {what}", mismatch.step)?;
    for Difference { field, left, right } in &mismatch.differences {
        writeln!(out, "  {field}: trace {left}, Kafka {right}")?;
    }
    if mismatch.differences.is_empty()
        && let Some(why) = &run.refused
    {
        writeln!(out, "  Kafka does not take the step: {why}")?;
    }

    // Without an action, the initial states differ. These rules make the first leader and
    // followers.
    let rules = match action {
        Some(action) => rules_of(action),
        None => "L3, M1",
    };
    match verdict {
        Verdict::Differs(_, faults) if !faults.is_empty() => {
            for fault in faults {
                let who =
                    if Protocol::kafka().faults.contains(fault) { "Kafka" } else { "the trace" };
                writeln!(out, "  rule {}: {who} has {}", fault.info().rule, fault.info().name)?;
            }
        }
        Verdict::NotApplicable(_, limit) => {
            writeln!(out, "  rules {rules}: known limit `{}`: {}", limit.name, limit.reason)?;
        }
        _ => writeln!(out, "  see rules {rules} in docs/protocol.md")?,
    }

    if let Some(rerun) = under_kafka
        && rerun.verdict.mismatch().is_some()
    {
        print_verdict(&format!("{name} under kafka-4.x"), rerun, out)?;
    }
    Ok(())
}

/// The number of traces with each verdict.
#[derive(Debug, Default)]
struct Totals {
    agree: usize,
    differ: usize,
    not_applicable: usize,
    unexplained: usize,
    /// Steps on which Kafka agrees.
    steps: usize,
}

impl Totals {
    fn add(&mut self, replayed: &Replay) {
        self.steps += replayed.agreed();
        match replayed.verdict {
            _ if replayed.is_unexplained() => self.unexplained += 1,
            Verdict::Agrees => self.agree += 1,
            Verdict::Differs(..) => self.differ += 1,
            _ => self.not_applicable += 1,
        }
    }

    fn print(&self, label: &str, out: &mut impl Write) -> io::Result<()> {
        let Self { agree, differ, not_applicable, unexplained, steps } = self;
        let all = agree + differ + not_applicable + unexplained;
        writeln!(
            out,
            "{label}: of {all}, {agree} agree, {differ} differ, {not_applicable} not applicable, \
             {unexplained} unexplained; {steps} steps agree"
        )
    }
}

/// Replays the core set and random walks of `kafka-4.x` on Kafka. Fails if a difference is
/// unexplained, or if Kafka has agreed in no step of some class that the core set has.
fn walk(args: &WalkArgs, root: &Path, out: &mut impl Write) -> Result<u8, Failure> {
    let core_set = read_traces(&[root.join(CORE_SET)], root)?;
    let folder = args.out.as_deref();
    if let Some(folder) = folder {
        fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    }
    let kafka = Kafka::start().map_err(Failure::Usage)?;
    let mut survey = Survey { kafka, folder, classes: BTreeSet::new(), found: BTreeMap::new() };

    let core_classes: BTreeSet<Class> =
        core_set.iter().flat_map(|(_, trace)| classes(trace)).collect();
    let mut of_core_set = Totals::default();
    for (path, trace) in core_set {
        let replayed = survey.replay(&path.display().to_string(), trace, out)?;
        of_core_set.add(&replayed);
    }

    let mut of_walks = Totals::default();
    for nth in 0..args.walks {
        let seed = args.seed.wrapping_add(nth.into());
        let name = format!("walk-{seed}");
        let replayed = survey.replay(&name, traces::walk(seed), out)?;
        if replayed.verdict.mismatch().is_some() {
            survey.save(&name, &replayed.trace)?;
        }
        of_walks.add(&replayed);
    }

    writeln!(
        out,
        "\nThe protocol kafka-4.x on the classes of Apache Kafka {}:",
        survey.kafka.release
    )?;
    of_core_set.print("core set", out)?;
    of_walks.print("walks", out)?;
    survey.print_classes(&core_classes, out)?;
    survey.print_findings(out)?;

    let failure = if of_core_set.unexplained + of_walks.unexplained > 0 {
        Some(DIFFERS)
    } else if !core_classes.is_subset(&survey.classes) {
        Some(UNEXPECTED)
    } else {
        None
    };
    Ok(super::verdict::Verdict::of(failure).exit())
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::Usage(format!("{}: {error}; name another folder with --out", path.display()))
}

/// What `walk` has observed on Kafka so far.
struct Survey<'a> {
    kafka: Kafka,
    folder: Option<&'a Path>,
    /// The classes of the steps on which Kafka agrees.
    classes: BTreeSet<Class>,
    /// For each cause and finding, the traces that reach the finding.
    found: BTreeMap<(String, Finding), Occurrences>,
}

/// How many traces reach a finding, and the shortest of them.
struct Occurrences {
    traces: usize,
    shortest: Trace,
}

impl Survey<'_> {
    /// Replays a trace on Kafka, prints any difference, and notes its classes and findings.
    fn replay(
        &mut self,
        name: &str,
        trace: Trace,
        out: &mut impl Write,
    ) -> Result<Replay, Failure> {
        let failed = |what| Failure::Driver(format!("{name}: {what}"));
        let replayed = replay(trace, &mut self.kafka).map_err(failed)?;
        if replayed.verdict.mismatch().is_some() {
            print_verdict(name, &replayed, out)?;
        }

        let agreed_classes = classes(&replayed.trace).into_iter().take(replayed.agreed());
        self.classes.extend(agreed_classes);
        for finding in findings(&replayed.trace, &replayed.run).into_keys() {
            let (cause, trace) = self.explain(finding, &replayed.trace).map_err(failed)?;
            let first = Occurrences { traces: 0, shortest: trace.clone() };
            let occurrences = self.found.entry((cause, finding)).or_insert(first);
            occurrences.traces += 1;
            if trace.steps.len() < occurrences.shortest.steps.len() {
                occurrences.shortest = trace;
            }
        }
        Ok(replayed)
    }

    /// Returns a description of the finding's cause, and a short trace that reproduces the finding
    /// on Kafka.
    fn explain(&mut self, finding: Finding, trace: &Trace) -> Result<(String, Trace), String> {
        // `cause` minimizes the steps and the faults with which the model reaches the finding too.
        // If it needs no fault, the correct protocol has the same problem.
        let Some(cause) = cause(finding, trace) else {
            return Ok(("not X1 to X8, and not in the model".to_owned(), trace.clone()));
        };

        let gaps: BTreeSet<&str> = cause.faults.iter().copied().filter_map(gap_of).collect();
        let faults: Vec<&str> = cause.faults.iter().map(|fault| fault.info().name).collect();
        let description = if !gaps.is_empty() {
            Vec::from_iter(gaps).join(" and ")
        } else if !faults.is_empty() {
            format!("not X1 to X8, caused by {}", faults.join(" and "))
        } else {
            "not X1 to X8, occurs under klog too".to_owned()
        };

        // Check the minimized trace on Kafka, because it may run into a known difference between
        // the model and Kafka.
        let on_kafka = findings(&cause.trace, &self.kafka.run(&cause.trace)?);
        let shortest = if on_kafka.contains_key(&finding) { cause.trace } else { trace.clone() };
        Ok((description, shortest))
    }

    /// Writes a trace to the folder of `--out` and returns its path, if there is such a folder.
    fn save(&self, name: &str, trace: &Trace) -> Result<Option<PathBuf>, Failure> {
        let Some(folder) = self.folder else { return Ok(None) };
        let path = folder.join(format!("{name}.jsonl"));
        fs::write(&path, trace.to_text()).map_err(|error| unwritable(&path, &error))?;
        Ok(Some(path))
    }

    fn print_classes(&self, core: &BTreeSet<Class>, out: &mut impl Write) -> io::Result<()> {
        let covered = core.intersection(&self.classes).count();
        let all = core.len();
        let more = self.classes.len() - covered;
        writeln!(
            out,
            "classes of steps that agree: {covered} of the core set's {all}, and {more} more"
        )?;
        for class in core.difference(&self.classes) {
            writeln!(out, "  not covered: {class}")?;
        }

        let is_missing = |kind: &&str| !self.classes.iter().any(|class| class.kind() == *kind);
        let missing: Vec<&str> = ActionKind::NAMES.iter().copied().filter(is_missing).collect();
        writeln!(out, "kinds of steps that did not occur: {}", missing.join(", "))
    }

    fn print_findings(&self, out: &mut impl Write) -> Result<(), Failure> {
        writeln!(out, "\nViolations in Kafka's own state, by cause:")?;
        for ((cause, finding), Occurrences { traces: times, shortest }) in &self.found {
            let name = format!("finding-{}", shortest.header.fingerprint);
            let saved = match self.save(&name, shortest)? {
                Some(path) => format!(": {}", path.display()),
                None => String::new(),
            };
            let steps = shortest.steps.len();
            writeln!(out, "{cause}: {finding} (traces: {times}; shortest: {steps} steps{saved})")?;
        }
        Ok(())
    }
}

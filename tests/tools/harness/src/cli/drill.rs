//! `conform drill`: runs the model's drills on a real cluster.
//!
//! A *script* is a drill, or steps that the user has typed. The *trial* of a script consists of one
//! or more attempts, each on a new cluster.

mod report;

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

use clap::{ValueEnum, value_parser};
use klog_drill::catalogue;
use klog_drill::drill::{self, Drill};
use klog_drill::forecast::predict;
use klog_drill::line::Line;
use klog_drill::timing::PACE_MS;
use klog_launch::pipe::shell;
use klog_model::Protocol;
use klog_model::rules::Knowledge;
use klog_terminal::parallel::parallel_map;
use klog_terminal::ticker;
use klog_verify::names;
use klog_verify::protocol_file::read_json;

use super::shared::{Format, INTERNAL, complain, exit_after_output, print_text};
use crate::drill::attempt::Script;
use crate::drill::driver::Driver;
use crate::drill::protocol::schema;
use crate::drill::trial::Plan;
use crate::drivers::kafka::{Kafka, Release};
use crate::drivers::klog::Klog;
use crate::drivers::{cluster, fluss};
use report::{Report, Row};

const ATTEMPTS: &str = "Attempts";
const MODEL: &str = "Your own model";
const OUTPUT: &str = "Output";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The drills to run [default: all].
    #[arg(value_name = "DRILL")]
    names: Vec<String>,
    /// Run these steps instead, such as 'stop follower, write, kill leader, wait'.
    #[arg(long, value_name = "LINE", conflicts_with_all = ["names", "drills", "list", "protocol"])]
    steps: Option<String>,
    #[command(flatten)]
    built_in: BuiltIn,
    /// Run your own system through this shell command; see docs/drivers.md.
    #[arg(long, value_name = "COMMAND", conflicts_with_all = ["system", "release"])]
    driver: Option<String>,
    /// Show what the model of this protocol or protocol file predicts [default: the system's own].
    #[arg(long, value_name = "NAME", help_heading = MODEL)]
    protocol: Option<String>,
    /// Take the drills from this file of `check drill --write` [default: the built-in ones].
    #[arg(long, value_name = "FILE", help_heading = MODEL)]
    drills: Option<PathBuf>,
    /// List the drills and their steps, and run nothing.
    #[arg(long)]
    list: bool,
    /// Print the JSON schema of the driver protocol, and run nothing.
    #[arg(long, exclusive = true, help_heading = OUTPUT)]
    schema: bool,
    /// Run this many clusters at once.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u8).range(1..=64))]
    jobs: u8,
    /// Run a drill that loses a record this many times in all.
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = value_parser!(u8).range(1..=100), help_heading = ATTEMPTS)]
    repeat: u8,
    /// Try a drill that is off course up to this many times [default: 3 if the system's model stays
    /// on course].
    #[arg(long, value_name = "N")]
    #[arg(value_parser = value_parser!(u8).range(1..=100), help_heading = ATTEMPTS)]
    attempts: Option<u8>,
    /// How long the brokers run undisturbed after each step. Sessions and waits grow with it.
    #[arg(long, value_name = "MS", default_value_t = PACE_MS)]
    #[arg(value_parser = value_parser!(u64).range(1..=600_000), help_heading = ATTEMPTS)]
    pace_ms: u64,
    /// How long a driver may take to respond; five times that to greet, create or start.
    #[arg(long, value_name = "S", default_value_t = 60)]
    #[arg(value_parser = value_parser!(u64).range(1..=86_400), help_heading = ATTEMPTS)]
    timeout_seconds: u64,
    /// Keep each cluster's files and logs in this folder.
    #[arg(long, value_name = "FOLDER", help_heading = OUTPUT)]
    keep: Option<PathBuf>,
    /// Also write the results to this file as JUnit XML.
    #[arg(long, value_name = "FILE", help_heading = OUTPUT)]
    junit: Option<PathBuf>,
    /// The output format.
    #[arg(long, default_value = "human", help_heading = OUTPUT)]
    format: Format,
    /// Print the steps of every attempt, not only those of the shortest loss.
    #[arg(long, short, help_heading = OUTPUT)]
    verbose: bool,
}

/// The arguments that choose a built-in system. They are also those of `conform driver`, the hidden
/// command that is the driver of klog and of Kafka.
#[derive(Debug, clap::Args)]
pub struct BuiltIn {
    /// Run a built-in system. Kafka and Fluss need a JDK, and are fetched with Maven.
    #[arg(long)]
    system: Option<System>,
    /// The release of Kafka, from 0.10.2 to 4.4 [default: 4.4].
    #[arg(long, value_name = "VERSION", value_parser = Release::parse)]
    release: Option<Release>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum System {
    Klog,
    Kafka,
    Fluss,
}

impl BuiltIn {
    fn release(&self) -> Release {
        self.release.clone().unwrap_or_else(Release::latest)
    }

    /// The name of the system's model.
    fn protocol(&self) -> Option<String> {
        Some(match self.system? {
            System::Klog => "klog".to_owned(),
            System::Kafka => format!("kafka-{}", self.release().number()),
            System::Fluss => "fluss-0.9".to_owned(),
        })
    }

    /// Fetches what the system needs, and returns the command line of its driver.
    fn prepare(&self, system: System) -> Result<Vec<OsString>, String> {
        if self.release.is_some() && system != System::Kafka {
            return Err("--release is for --system kafka; leave it out".into());
        }
        let flags = match system {
            System::Fluss => return Ok(vec!["sh".into(), fluss::prepare()?.into()]),
            System::Kafka => {
                Kafka::prepare(self.release())?;
                vec!["kafka".to_owned(), "--release".to_owned(), self.release().number()]
            }
            System::Klog => vec!["klog".to_owned()],
        };
        let words = [this_program()?.into(), "driver".into(), "--system".into()];
        Ok(words.into_iter().chain(flags.into_iter().map(OsString::from)).collect())
    }
}

fn this_program() -> Result<PathBuf, String> {
    std::env::current_exe().map_err(|error| format!("conform cannot find itself: {error}"))
}

/// Runs `conform driver`.
pub fn serve(args: &BuiltIn) -> u8 {
    let served = || match args.system {
        Some(System::Klog) => Ok(cluster::serve(&Klog)),
        Some(System::Kafka) => Ok(cluster::serve(&Kafka::prepare(args.release())?)),
        _ => Err("give --system klog or --system kafka".to_owned()),
    };
    match served() {
        Ok(Ok(())) => 0,
        Ok(Err(error)) => complain(&format!("conform: the driver failed: {error}")).max(INTERNAL),
        Err(error) => complain(&format!("conform: {error}")),
    }
}

pub fn run(args: &Args) -> u8 {
    if args.schema {
        return exit_after_output(print_text(&schema()), 0);
    }
    run_or_list(args).unwrap_or_else(|error| complain(&format!("conform: {error}")))
}

fn run_or_list(args: &Args) -> Result<u8, String> {
    if let Some(text) = &args.steps {
        let line = Line::parse(text).map_err(|why| format!("--steps: {why}"))?;
        return run_all(args, vec![Script::Typed(line)]);
    }

    let drills = chosen_drills(args)?;
    if args.list {
        return Ok(exit_after_output(print_text(&report::list(args, &drills)), 0));
    }
    run_all(args, drills.into_iter().map(Script::Found).collect())
}

fn chosen_drills(args: &Args) -> Result<Vec<Drill>, String> {
    let drills = match &args.drills {
        Some(file) => drill::parse(&read_json(file, "drills", "`check drill --write`")?)
            .map_err(|error| format!("{}: {error}", file.display()))?,
        None => catalogue::stored(),
    };
    if drills.is_empty() {
        return Err("the file has no drills; leave --drills out for the built-in ones".into());
    }
    if args.names.is_empty() {
        return Ok(drills);
    }
    args.names.iter().map(|typed| find_drill(&drills, typed)).collect()
}

/// Finds a drill by its name. A fault, under any of its names, stands for the shortest drill that
/// it explains, preferably one without an optional step.
fn find_drill(drills: &[Drill], typed: &str) -> Result<Drill, String> {
    if let Some(named) = drills.iter().find(|drill| drill.name.eq_ignore_ascii_case(typed)) {
        return Ok(named.clone());
    }

    let unknown =
        || format!("there is no drill `{}`; see `conform drill --list`", names::shown(typed));
    let fault = names::fault(typed).map_err(|_| unknown())?;
    // Each of a drill's `causes` is a set of faults that together lose the record. This fault must
    // do so alone. An optional step, such as a cut, is one that a driver need not offer.
    let cause = vec![fault.info().name.to_owned()];
    let explained = drills.iter().filter(|drill| drill.causes.contains(&cause));
    let simplest = explained
        .min_by_key(|drill| (drill.has_optional_step(), drill.steps.len() + drill.returns.len()));
    simplest.cloned().ok_or_else(unknown)
}

/// The protocol whose predictions are shown. Typed steps have none.
fn chosen_protocol(args: &Args) -> Result<Option<Protocol>, String> {
    if args.steps.is_some() {
        return Ok(None);
    }
    let Some(name) = args.protocol.clone().or_else(|| args.built_in.protocol()) else {
        return Ok(None);
    };

    let protocol = names::protocol_or_file(&name, Some(Path::new("")))?;
    if protocol.rules().reads(Knowledge::Id) {
        return Err(
            "a drill names brokers by role, but a rule reads `id`; leave --protocol out".into()
        );
    }
    Ok(Some(protocol))
}

/// Runs the scripts, up to `--jobs` at once, prints the report, and returns the exit code.
fn run_all(args: &Args, mut scripts: Vec<Script>) -> Result<u8, String> {
    // This model only adds its prediction to each row, and decides how often to try again. What the
    // clients saw decides the result.
    let protocol = chosen_protocol(args)?;
    // Every attempt starts a driver of its own, so this builds the command each time.
    let driver: Box<dyn Fn() -> Command + Sync> = match (&args.driver, args.built_in.system) {
        (Some(line), _) => Box::new(|| shell(line)),
        (None, Some(system)) => {
            let words = args.built_in.prepare(system)?;
            Box::new(move || {
                let mut command = Command::new(&words[0]);
                command.args(&words[1..]);
                command
            })
        }
        (None, None) => return Err("name a --system, or give the --driver of your own".into()),
    };

    // Writing the empty report finds a bad `--junit` path before any cluster starts.
    write_junit(args, &Report::new(args, &scripts, protocol.as_ref()))?;
    let patience = Duration::from_secs(args.timeout_seconds);
    ticker::status("starting the driver".into());
    // This first driver is started only for its greeting, and ends at once.
    let greeting = Driver::start(driver(), patience, None)?.greeting;

    // A driver need not offer the optional steps, so the drills that need one are left out. They
    // stay if the user has chosen them, or if no drill would remain.
    let is_chosen = !args.names.is_empty() || args.steps.is_some();
    let needs_unoffered_step =
        |script: &Script| script.needs().into_iter().any(|need| greeting.lacks(need));
    let may_leave_out = !is_chosen && !scripts.iter().all(needs_unoffered_step);
    let left_out: Vec<Script> =
        scripts.extract_if(.., |script| may_leave_out && needs_unoffered_step(script)).collect();

    let mut report = Report::new(args, &scripts, protocol.as_ref());
    report.system.clone_from(&greeting.system);
    report.left_out = left_out;
    // `patience` is how long the driver may take to respond, and `pace` is how long the brokers run
    // undisturbed after each step.
    let plan = Plan {
        driver: &*driver,
        greeting: &greeting,
        patience,
        pace: Duration::from_millis(args.pace_ms),
        attempts: args.attempts,
        repeats: args.repeat,
        keep: args.keep.as_deref(),
    };

    // The JUnit file is written again after each script, so that it is there if the command dies.
    let report = Mutex::new(report);
    let failure = OnceLock::new();
    let run_script = |index: usize| {
        let script = &scripts[index];
        let label = format!("drill {} of {} ({})", index + 1, scripts.len(), script.name());
        let progress = |what: &str| ticker::status(format!("{label}, {what}"));
        // `predict` takes the drill's steps in the model, and says whether that loses the record.
        // Typed steps have no `drill`, and so no prediction.
        let prediction =
            script.drill().zip(protocol.as_ref()).map(|(drill, protocol)| predict(drill, protocol));
        let trial = plan.run(script, prediction, &progress)?;
        let mut report = report.lock().expect("no holder panics");
        report.add(index, Row { script, trial, prediction });
        write_junit(args, &report)
    };

    let order: Vec<usize> = (0..scripts.len()).collect();
    // No further script starts after the first error, or once it is clear that no cluster starts.
    // `completed` has one entry for each script that ran without an error.
    let completed = parallel_map(args.jobs.into(), "drill", &order, |index| {
        if failure.get().is_some() || report.lock().expect("no holder panics").gives_up() {
            return None;
        }
        run_script(index).map_err(|error| failure.set(error)).ok()
    });

    let report = report.into_inner().expect("no holder panics");
    if let Some(error) = failure.into_inner() {
        // The error stands alone if there are no results, or if the report would not show that
        // something has failed, because every script has its row.
        if completed.is_empty() || report.unfinished().is_empty() {
            return Err(error);
        }
        // Otherwise the results so far are still printed.
        complain(&format!("conform: {error}"));
    }

    let verdict = report.verdict();
    Ok(match args.format {
        Format::Human => exit_after_output(print_text(&report.text()), verdict.exit()),
        Format::Json => verdict.report(Format::Json, "", &report.json()),
    })
}

fn write_junit(args: &Args, report: &Report<'_>) -> Result<(), String> {
    let Some(file) = &args.junit else { return Ok(()) };
    let refusal = |why: &str| format!("{}: {why}; change --junit", file.display());
    let is_input = |drills: &PathBuf| drills.canonicalize().ok() == file.canonicalize().ok();
    if args.drills.as_ref().is_some_and(is_input) {
        return Err(refusal("this file has the drills"));
    }
    fs::write(file, report.junit()).map_err(|error| refusal(&error.to_string()))
}

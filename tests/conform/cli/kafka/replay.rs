//! `conform kafka replay`: a verdict for each trace, and their totals by folder.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use klog_conform::files;
use klog_conform::kafka::compare::{corrupt, rules_of};
use klog_conform::kafka::findings::findings;
use klog_conform::kafka::java::checkout;
use klog_conform::kafka::verdict::{Replayed, Verdict, action_of, replay};
use klog_conform::kafka::witness::{Kafka, check_size};
use klog_model::protocol::Protocol;
use klog_trace::Trace;

use super::{Failure, TRACES};
use crate::cli::{DIFFERS, UNEXPECTED};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Trace files, or folders of them; without any, the committed traces.
    traces: Vec<PathBuf>,
    /// Also change each compared field of what agrees (a trace, or its steps under kafka-4.x), and
    /// count how often the comparison with the same run of Kafka notices.
    #[arg(long)]
    corrupt: bool,
}

/// How many traces fared how.
#[derive(Debug, Default)]
pub struct Totals {
    agree: usize,
    differ: usize,
    not_applicable: usize,
    pub unexplained: usize,
    /// In which everything agrees.
    pub steps: usize,
}

impl Totals {
    pub fn add(&mut self, replayed: &Replayed) {
        self.steps += replayed.agreed();
        *match replayed.verdict {
            _ if replayed.is_unexplained() => &mut self.unexplained,
            Verdict::Agrees => &mut self.agree,
            Verdict::Differs(..) => &mut self.differ,
            _ => &mut self.not_applicable,
        } += 1;
    }

    pub fn print(&self, of: &str, out: &mut impl Write) -> io::Result<()> {
        let Self { agree, differ, not_applicable, unexplained, steps } = self;
        let all = agree + differ + not_applicable + unexplained;
        writeln!(
            out,
            "{of}: of {all}, {agree} agree, {differ} differ, {not_applicable} not applicable, \
             {unexplained} unexplained; {steps} steps agree"
        )
    }
}

/// The traces below these paths, each with its path as it is shown.
pub fn read(paths: &[PathBuf]) -> Result<Vec<(PathBuf, Trace)>, Failure> {
    let read = |path: PathBuf| {
        let trace = files::read(&path)?;
        check_size(&trace).map_err(|what| format!("{}: {what}", path.display()))?;
        Ok((path.strip_prefix(checkout()).unwrap_or(&path).to_owned(), trace))
    };
    files::find(paths)
        .and_then(|found| found.into_iter().map(read).collect())
        .map_err(Failure::Usage)
}

pub fn run(wanted: &Args, out: &mut impl Write) -> Result<u8, Failure> {
    let committed = ["traces", TRACES].map(|folder| checkout().join(folder));
    let traces = read(if wanted.traces.is_empty() { &committed } else { &wanted.traces })?;
    let mut kafka = Kafka::start().map_err(Failure::Usage)?;
    let (mut folders, mut again) = (BTreeMap::<String, Totals>::new(), None::<Totals>);
    let (mut changed, mut noticed) = (0, 0);
    for (path, trace) in traces {
        let shown = path.display().to_string();
        let failed = |what| Failure::Witness(format!("{shown}: {what}"));
        let replayed = replay(trace, &mut kafka).map_err(failed)?;
        print(&shown, &replayed, out)?;
        let mut found = Vec::from_iter(findings(&replayed.trace, &replayed.run));
        found.sort_by_key(|(_, step)| *step);
        for (finding, step) in found {
            writeln!(out, "  on Kafka, after step {step}, {finding}")?;
        }
        let folder = path.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."));
        folders.entry(folder.display().to_string()).or_default().add(&replayed);
        if let Some(under_rung) = &replayed.under_rung {
            again.get_or_insert_default().add(under_rung);
        }
        let last = replayed.under_rung.as_deref().unwrap_or(&replayed);
        if wanted.corrupt && last.verdict.mismatch().is_none() {
            let (more, of_them) = corrupt(&last.trace, &last.run);
            (changed, noticed) = (changed + more, noticed + of_them);
        }
    }
    writeln!(out, "\nOn the classes of Apache Kafka {}:", kafka.release)?;
    folders.iter().try_for_each(|(folder, totals)| totals.print(folder, out))?;
    if let Some(again) = again {
        again.print("the steps of those that do not agree, under kafka-4.x", out)?;
    }
    if wanted.corrupt {
        writeln!(out, "of {changed} traces with one compared field changed {noticed} are noticed")?;
    }
    if folders.values().any(|totals| totals.unexplained > 0) {
        return Ok(DIFFERS);
    }
    Ok(if noticed < changed { UNEXPECTED } else { 0 })
}

/// The verdict and, of a difference, step, field, both values and the rule.
pub fn print(name: &str, replayed: &Replayed, out: &mut impl Write) -> io::Result<()> {
    let Replayed { trace, run, verdict, under_rung } = replayed;
    let (word, mismatch) = match verdict {
        Verdict::Agrees => return writeln!(out, "{name}  agrees in {} steps", trace.steps.len()),
        Verdict::Differs(mismatch, _) => ("differs", mismatch),
        Verdict::NotApplicable(mismatch, _) => ("not applicable", mismatch),
        Verdict::Unexplained(mismatch) => ("UNEXPLAINED", mismatch),
    };
    let action = action_of(trace, mismatch.step);
    let what = action.map_or_else(|| "the start".to_owned(), |action| action.to_string());
    writeln!(out, "{name}  {word} in step {}: {what}", mismatch.step)?;
    for it in &mismatch.differences {
        writeln!(out, "  {}: trace {}, Kafka {}", it.field, it.left, it.right)?;
    }
    if let Some(why) = run.refused.as_ref().filter(|_| mismatch.differences.is_empty()) {
        writeln!(out, "  the step is not taken: {why}")?;
    }
    let rules = action.map_or("L3, M1", rules_of);
    match verdict {
        Verdict::Differs(_, faults) if !faults.is_empty() => {
            for fault in faults {
                let who =
                    if Protocol::kafka().faults.contains(fault) { "Kafka" } else { "the trace" };
                writeln!(out, "  rule {}: {who} has {}", fault.info().rule, fault.info().name)?;
            }
        }
        Verdict::NotApplicable(_, limit) => {
            writeln!(out, "  rules {rules}: see `{}` in docs/limits.md", limit.name)?;
        }
        _ => writeln!(out, "  look at rules {rules} in docs/protocol.md")?,
    }
    match under_rung.as_deref().filter(|it| it.verdict.mismatch().is_some()) {
        Some(again) => print(&format!("{name} under kafka-4.x"), again, out),
        None => Ok(()),
    }
}

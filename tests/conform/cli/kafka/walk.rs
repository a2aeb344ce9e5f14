//! `conform kafka walk`: is the rung `kafka-4.x` Kafka, and what goes wrong on Kafka along it?

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use klog_conform::class::Class;
use klog_conform::kafka::findings::{Finding, cause, findings};
use klog_conform::kafka::gaps::gap_of;
use klog_conform::kafka::java::checkout;
use klog_conform::kafka::verdict::{Replayed, replay};
use klog_conform::kafka::walks::{classes, walk};
use klog_conform::kafka::witness::{Kafka, Witness as _};
use klog_trace::{Action, Trace};

use super::replay::{Totals, print, read};
use super::{CORE_SET, Failure};
use crate::cli::{DIFFERS, UNEXPECTED};

/// What is asked for.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// How many walks, of up to 200 steps each.
    #[arg(long, value_name = "N", default_value_t = 170)]
    walks: u32,
    /// The seed of the first walk; each next one has the next.
    #[arg(long, value_name = "N", default_value_t = 0)]
    seed: u64,
    /// Write each walk that differs to this folder, and a short trace of each finding.
    #[arg(long, value_name = "FOLDER")]
    out: Option<PathBuf>,
}

/// What Kafka has shown so far.
struct Survey<'a> {
    kafka: Kafka,
    folder: Option<&'a Path>,
    /// Of the steps in which it agrees.
    classes: BTreeSet<Class>,
    /// By cause and finding: along how many traces, and the shortest.
    found: BTreeMap<(String, Finding), (usize, Trace)>,
}

pub fn run(wanted: &Args, out: &mut impl Write) -> Result<u8, Failure> {
    let core_set = read(&[checkout().join(CORE_SET)])?;
    let folder = wanted.out.as_deref();
    folder
        .map_or(Ok(()), |folder| fs::create_dir_all(folder).map_err(|e| unwritable(folder, &e)))?;
    let kafka = Kafka::start().map_err(Failure::Usage)?;
    let mut survey = Survey { kafka, folder, classes: BTreeSet::new(), found: BTreeMap::new() };
    let all: BTreeSet<Class> = core_set.iter().flat_map(|(_, trace)| classes(trace)).collect();
    let (mut of_core_set, mut of_walks) = (Totals::default(), Totals::default());
    for (path, trace) in core_set {
        of_core_set.add(&survey.take(&path.display().to_string(), trace, out)?);
    }
    for seed in (0..wanted.walks).map(|n| wanted.seed.wrapping_add(n.into())) {
        let name = format!("walk-{seed}");
        let replayed = survey.take(&name, walk(seed), out)?;
        if replayed.verdict.mismatch().is_some() {
            survey.keep(&name, &replayed.trace)?;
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
    survey.print_classes(&all, out)?;
    survey.print_findings(out)?;
    if of_core_set.unexplained + of_walks.unexplained > 0 {
        return Ok(DIFFERS);
    }
    Ok(if all.is_subset(&survey.classes) { 0 } else { UNEXPECTED })
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::Usage(format!("{}: {error}; name another folder with --out", path.display()))
}

impl Survey<'_> {
    fn take(
        &mut self,
        name: &str,
        trace: Trace,
        out: &mut impl Write,
    ) -> Result<Replayed, Failure> {
        let failed = |what| Failure::Witness(format!("{name}: {what}"));
        let replayed = replay(trace, &mut self.kafka).map_err(failed)?;
        if replayed.verdict.mismatch().is_some() {
            print(name, &replayed, out)?;
        }
        self.classes.extend(classes(&replayed.trace).into_iter().take(replayed.agreed()));
        for finding in findings(&replayed.trace, &replayed.run).into_keys() {
            let (cause, trace) = self.explain(finding, &replayed.trace).map_err(failed)?;
            let (times, shortest) =
                self.found.entry((cause, finding)).or_insert((0, trace.clone()));
            *times += 1;
            if trace.steps.len() < shortest.steps.len() {
                *shortest = trace;
            }
        }
        Ok(replayed)
    }

    /// The cause in words, and a short trace along which Kafka shows the finding.
    fn explain(&mut self, finding: Finding, trace: &Trace) -> Result<(String, Trace), String> {
        let Some(cause) = cause(finding, trace) else {
            return Ok(("beyond the eight, and not in the model".to_owned(), trace.clone()));
        };
        let gaps: BTreeSet<&str> = cause.faults.iter().filter_map(|it| gap_of(*it)).collect();
        let faults: Vec<&str> = cause.faults.iter().map(|it| it.info().name).collect();
        let words = match (Vec::from_iter(gaps).join(" and "), faults.join(" and ")) {
            (gaps, _) if !gaps.is_empty() => gaps,
            (_, faults) if !faults.is_empty() => format!("beyond the eight, by {faults}"),
            _ => "beyond the eight, under klog too".to_owned(),
        };
        // What is left of the steps may run into a limit.
        let on_kafka = findings(&cause.trace, &self.kafka.run(&cause.trace)?);
        Ok((words, if on_kafka.contains_key(&finding) { cause.trace } else { trace.clone() }))
    }

    fn keep(&self, name: &str, trace: &Trace) -> Result<Option<PathBuf>, Failure> {
        let Some(folder) = self.folder else { return Ok(None) };
        let path = folder.join(format!("{name}.jsonl"));
        fs::write(&path, trace.to_text()).map_err(|e| unwritable(&path, &e))?;
        Ok(Some(path))
    }

    fn print_classes(&self, all: &BTreeSet<Class>, out: &mut impl Write) -> io::Result<()> {
        let shown = all.intersection(&self.classes).count();
        let (of, more) = (all.len(), self.classes.len() - shown);
        writeln!(
            out,
            "classes of steps that agree: {shown} of the core set's {of}, and {more} more"
        )?;
        all.difference(&self.classes).try_for_each(|class| writeln!(out, "  not: {class}"))?;
        let is_missing = |kind: &&str| !self.classes.iter().any(|class| class.kind() == *kind);
        let missing: Vec<&str> = Action::KINDS.into_iter().filter(is_missing).collect();
        writeln!(out, "kinds of steps that did not occur: {}", missing.join(", "))
    }

    fn print_findings(&self, out: &mut impl Write) -> Result<(), Failure> {
        writeln!(out, "\nWhat is wrong with Kafka's own state, by cause:")?;
        for ((cause, finding), (times, trace)) in &self.found {
            let kept = self.keep(&format!("finding-{}", trace.header.fingerprint), trace)?;
            let kept = kept.map_or_else(String::new, |path| format!(": {}", path.display()));
            let steps = trace.steps.len();
            writeln!(out, "{cause}: {finding} (traces: {times}; shortest: {steps} steps{kept})")?;
        }
        Ok(())
    }
}

//! A counterexample as text: the effects of each step, and the commands to examine it further.

use std::fmt::Write as _;
use std::path::Path;

use klog_search::scenario;
use klog_show::gist::gist;
use klog_studies::report::{Outcome, Report, Row};
use klog_studies::text;
use klog_terms::acks::losses;
use klog_terms::property::{Reason, violations};
use klog_terms::{Action, ClusterView, Elections, Step};
use levelwise::fingerprint::of_value;

use super::invocation::{Invocation, arguments, quoted};
use super::model_args::model_flags;
use super::saving::{file_name, scenario_of};
use crate::explorer::link::StepCode;
use crate::explorer::models::ModelSide;
use crate::explorer::navigator::{
    CachingNavigator, Navigator as _, describe_recoverability, new_violations, taken,
};
use crate::explorer::search::holders;
use crate::screen::wrap;

/// The most states to explore when looking for the step after which the partition cannot recover.
/// This many take a second or two.
const MAX_STATES: usize = 50_000;

/// Describes the steps of a row's counterexample or witness. Includes each step's effects if the
/// path can be replayed. Returns an empty string if the path is unknown.
pub fn counterexample(run: &Report, row: &Row) -> String {
    let Some(sentences) = &row.told else { return String::new() };
    let replay = row.path.as_ref().and_then(|path| navigator_and_path(run, path));
    let Some((navigator, path)) = replay else { return text::path(sentences) };
    let end = navigator.follow(&path, usize::MAX);
    let steps = taken(end.recent);
    // If the counterexample ends in a cycle, the last line refers to the cycle's first step by
    // number, so every step must be listed.
    if let Some(first) = row.round_from {
        let text = describe_steps(&end.before, &steps, QuietSteps::List);
        return format!("{text}      repeats forever from step {first}\n");
    }
    let text = describe_steps(&end.before, &steps, QuietSteps::Fold);
    if row.result == Outcome::Witnessed {
        return text;
    }
    format!("{text}\n{}", wrap("", &describe_recoverability(&navigator, &path, MAX_STATES)))
}

/// Prepares a path for replay. Returns `None` for a TLA+ module and for rules written in Rust.
fn navigator_and_path(
    run: &Report,
    path: &[Action],
) -> Option<(CachingNavigator<ModelSide>, Vec<StepCode>)> {
    let searched = run.scope()?;
    let scope = searched.rebounded(searched.bounds_for(path));
    let side = ModelSide::new(&text::protocol(run), &run.scenario, scope).ok()?;
    Some((CachingNavigator::new(side), path.iter().copied().map(StepCode::of).collect()))
}

/// Formats the commands that open, record and replay the path of a result row.
pub fn follow_up_commands(run: &Report, row: &Row, programs: &Invocation) -> String {
    let Invocation { check, conform, install_conform } = programs;
    let (Some(scope), Some(path)) = (run.scope(), &row.path) else { return String::new() };
    let bounds = &scope.bounds_for(path);
    let rules = text::protocol(run);
    let mut flags = model_flags(scenario_of(run), &rules, bounds);
    flags.extend(run.wrong_disks.map(|most| format!(" --wrong-disks {most}")));
    if !run.elections.are_usual() {
        let Elections { kept_starts, forced, .. } = run.elections;
        _ = write!(flags, " --kept-starts {kept_starts} --forced-elections {forced}");
    }
    let codes: String = path.iter().map(|action| StepCode::of(*action).to_string()).collect();
    let (of, at) = (scenario_of(run), path.len());
    let link = crate::explorer::query::percent_encode(&rules);
    // Different bounds produce a different trace with the same file name, so use a subfolder.
    let is_named = scenario::by_name(of).is_some_and(|named| named.bounds == *bounds);
    let out =
        if is_named { "out".into() } else { format!("out/{:08x}", of_value(&flags, 0) >> 32) };
    // A search within the path's bounds could find another path than the walks did.
    let again = match run.walks {
        Some(_) => arguments(),
        None => format!("run{flags} --property {}", row.id),
    };
    let (record, file) = match &row.trace {
        Some(file) => (String::new(), quoted(Path::new(file))),
        None => (
            format!("  record   {check} {again} --record {out}\n"),
            format!("{out}/{}", file_name(of, &rules, row.id)),
        ),
    };
    let install =
        install_conform.as_ref().map(|it| format!("  install  {it}\n")).unwrap_or_default();
    let open = format!(
        "  open     {check} explore{flags}\n           \
         http://127.0.0.1:3000/?of={of}&rules={link}&way={codes}&at={at}\n"
    );
    // The Explorer has no wrong disks.
    let open = if run.wrong_disks.is_none() { open.as_str() } else { "" };
    format!("{open}{record}{install}  replay   {conform} replay {file}\n")
}

/// How to print *quiet* steps, which change no log, high watermark, leader or ISR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuietSteps {
    /// Print each quiet step on its own line.
    List,
    /// Collapse consecutive quiet steps into one line. For any other step, join its effects with
    /// semicolons.
    Fold,
}

/// Describes each step with its effects and the properties it violates. If a committed record is
/// missing at the end, also tracks which brokers hold a copy.
pub fn describe_steps(start: &ClusterView, steps: &[Step], quiet: QuietSteps) -> String {
    let losses = losses(start, steps);
    let first = losses.first().map(|loss| LostRecord { offset: loss.offset, value: loss.value });
    let lost = lost(start, steps).or(first);
    let (mut text, mut view) = (String::new(), start.clone());
    let mut folded: Vec<&Step> = Vec::new();
    for step in steps {
        let after = view.after(step);
        let mut lines = gist(&view, step);
        if quiet == QuietSteps::Fold && !lines.is_empty() {
            lines = vec![lines.join("; ")];
        }
        if let Some(record) = lost {
            let (then, now) = (record.holders(&view), record.holders(&after));
            if then != now {
                lines.push(record.copies(&now));
            }
        }
        let broken = new_violations(&view, &after).into_iter();
        let mut broken: Vec<_> = broken.map(|(id, reason)| (id, reason.to_string())).collect();
        if broken.iter().all(|(id, _)| *id != "committed-survives") {
            let here = losses.iter().filter(|loss| loss.step == step.step);
            broken.extend(here.map(|loss| ("lost", loss.to_string())));
        }
        view = after;
        if lines.is_empty() && broken.is_empty() && quiet == QuietSteps::Fold {
            folded.push(step);
            continue;
        }
        text += &fold(&mut folded);
        let mark = if broken.is_empty() { ' ' } else { '✗' };
        let _ = writeln!(text, "{mark}{:>3}  {}", step.step, step.action);
        for line in lines {
            text += &wrap("        ", &line);
        }
        for (id, reason) in broken {
            text += &wrap("        ✗ ", &format!("{id}: {reason}"));
        }
    }
    text + &fold(&mut folded)
}

/// Summarizes `steps` in one line, and empties the vector.
fn fold(steps: &mut Vec<&Step>) -> String {
    let line = match steps[..] {
        [] => String::new(),
        [step] => format!("{:>4}  {}\n", step.step, step.action),
        [first, .., last] => {
            let what = "steps that change no log, high watermark, leader or ISR";
            format!("{:>4}  to {}: {} {what}\n", first.step, last.step, steps.len())
        }
    };
    steps.clear();
    line
}

pub fn final_view(start: &ClusterView, steps: &[Step]) -> ClusterView {
    steps.iter().fold(start.clone(), |view, step| view.after(step))
}

/// A committed record that is missing from a broker that must have it.
#[derive(Clone, Copy)]
struct LostRecord {
    offset: u8,
    value: u8,
}

/// The record that is missing in the final state, if any.
fn lost(start: &ClusterView, steps: &[Step]) -> Option<LostRecord> {
    violations(&final_view(start, steps)).find_map(|(_, reason)| match reason {
        Reason::Missing { offset, value, .. } | Reason::Incomplete { offset, value, .. } => {
            Some(LostRecord { offset, value })
        }
        _ => None,
    })
}

impl LostRecord {
    fn holders(self, view: &ClusterView) -> Vec<String> {
        holders(view, self.offset.into(), self.value).map(|id| format!("b{id}")).collect()
    }

    fn copies(self, holders: &[String]) -> String {
        let Self { value, .. } = self;
        match holders {
            [] => format!("→ no copy of value {value} is left"),
            [one] => format!("→ 1 copy of value {value}: {one}"),
            more => format!("→ {} copies of value {value}: {}", more.len(), more.join(", ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quiet_steps_are_folded_and_numbers_stay() {
        let step = |number| Step::new(number, Action::ClockJump);
        let steps = [step(3), step(4), step(5)];
        let mut all: Vec<&Step> = steps.iter().collect();
        let what = "steps that change no log, high watermark, leader or ISR";
        assert_eq!(fold(&mut all), format!("   3  to 5: 3 {what}\n"));
        assert_eq!((all.len(), fold(&mut all)), (0, String::new()));
        let one = fold(&mut vec![&steps[1]]);
        assert_eq!(one, format!("   4  {}\n", Action::ClockJump));
    }
}

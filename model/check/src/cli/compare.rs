//! `check compare`: replays one trace under two protocols, and reports where they diverge and which
//! records each loses.
//!
//! A *side* is the replay under one of the two protocols.

use std::fmt::Write as _;
use std::path::Path;

use klog_protocol::fault::Fault;
use klog_protocol::{FULL_KLOG, KLOG, LADDER, PLAIN, Protocol};
use klog_show::lanes::lanes_text;
use klog_show::text::indented;
use klog_terms::{RuleSet, Trace};

use super::args::Compare;
use super::exit::{self, CommandResult};
use super::traces::read_trace;
use crate::account::blame::Blame;
use crate::explorer::comparison::{Comparison, Difference};
use crate::explorer::link::StepCode;
use crate::explorer::models::{ModelSide, protocol_spec};
use crate::explorer::navigator::{CachingNavigator, Navigator, ReplayedStep};
use crate::names::{parts, protocol_or_file};

pub fn compare(command: &Compare) -> CommandResult {
    let trace = read_trace(&command.trace)?;
    let path = StepCode::path(&trace.steps);
    // A trace without epoch starts lacks the steps by which klog's leaders begin.
    let resolve = |typed: &str| {
        let protocol = protocol_or_file(typed, Path::new(""))?;
        let protocol = protocol.with_safeguards(RuleSet::of(&trace).safeguards);
        let rules = protocol_spec(&protocol);
        let is_renamed = [KLOG, FULL_KLOG, PLAIN].contains(&parts(typed)[0]);
        let name = if is_renamed { rules.clone() } else { typed.to_owned() };
        let side = ModelSide::new(&rules, &trace.header.scenario, &trace)?;
        Ok::<_, String>((name, CachingNavigator::new(side)))
    };
    let (one, other) = (resolve(&command.one)?, resolve(&command.other)?);
    let bases = [&command.one, &command.other].map(|typed| parts(typed)[0]);
    let has_klog = bases.contains(&KLOG) || bases.contains(&FULL_KLOG);
    if one.0 == other.0 && has_klog && bases.contains(&PLAIN) {
        return Err(format!(
            "{KLOG} and {PLAIN} elect in different steps, so no trace fits both; compare {KLOG} \
             with {KLOG}+unrecorded-epoch-start along a trace of {KLOG}"
        ));
    }
    let names = [one.0.as_str(), other.0.as_str()];
    let sides: [&dyn Navigator; 2] = [&one.1, &other.1];
    let comparison = Comparison::of(sides, &path);
    let mut text = difference(&comparison.difference, &trace, names);
    for (at, name) in names.iter().enumerate() {
        let _ = write!(text, "\nunder {name}:\n{}", indented(&outcome(&comparison, at)));
        text += &indented(skipped(sides[at], &trace, &path).as_slice());
    }
    if let Some((fault, version)) = shared_fault(&comparison) {
        let name = fault.info().name;
        let _ = writeln!(text, "\nboth have the fault {name}; {version} is the first without it");
    }
    if command.verbose {
        for (name, side) in names.iter().zip(&comparison.sides) {
            let _ = write!(text, "\nat the end under {name}:\n{}", lanes_text(&side.scene.view));
        }
    }
    Ok((exit::OK, text))
}

fn difference(difference: &Difference, trace: &Trace, names: [&str; 2]) -> String {
    let [one, other] = names;
    let label = |at: usize| match at.checked_sub(1) {
        Some(step) => format!("step {at}, {}", trace.steps[step].action),
        None => "the initial state".to_owned(),
    };
    match difference {
        Difference::None => {
            let all = trace.steps.len();
            format!("{one} and {other} behave the same in all {all} steps of this trace\n")
        }
        Difference::Internal { step, lines } => format!(
            "{one} and {other} differ in nothing that affects records\n\
             other fields differ from {}:\n{}",
            label(*step),
            indented(lines)
        ),
        Difference::Records(partings) => {
            let openings =
                [format!("{one} and {other} diverge at"), "their logs differ from".into()];
            let mut text = String::new();
            for (opening, parting) in openings.iter().zip(partings) {
                let _ = writeln!(text, "{opening} {}:", label(parting.step));
                for (name, phrases) in names.iter().zip(&parting.sides) {
                    let lines: Vec<_> = phrases.iter().map(|it| format!("{name}: {it}")).collect();
                    text += &indented(&lines);
                }
            }
            text
        }
    }
}

/// Describes which records one of the two protocols keeps or loses, and why.
fn outcome(comparison: &Comparison, side: usize) -> Vec<String> {
    let ending = &comparison.sides[side];
    let harms = ending.harms.iter().map(|(harm, blame)| format!("{harm} ({})", blame.name()));
    comparison.spared(side).into_iter().chain(harms).chain(ending.alarm()).collect()
}

/// Reports the steps that the replay skipped because this protocol does not enable them. Skipped
/// steps can make the outcome misleading.
fn skipped(side: &dyn Navigator, trace: &Trace, path: &[StepCode]) -> Option<String> {
    let end = side.follow(path, usize::MAX);
    let first = end.first_skipped?;
    let count = end.recent.iter().filter(|it| matches!(it, ReplayedStep::Skipped(_))).count();
    let more = if count > 1 { format!(", with {} more", count - 1) } else { String::new() };
    let action = trace.steps[first - 1].action;
    Some(format!("step {first} ({action}) is not enabled and was skipped{more}"))
}

/// Finds a fault that is blamed for the worst loss or divergence under each of the two protocols.
/// Also returns the protocol version that fixed the fault.
fn shared_fault(comparison: &Comparison) -> Option<(Fault, &'static str)> {
    let faults = |side: usize| match &comparison.sides[side].harms.first()?.1 {
        Blame::Rules(culprits) => Some(&culprits.faults),
        _ => None,
    };
    let (ours, theirs) = (faults(0)?, faults(1)?);
    let fault = *ours.iter().find(|fault| theirs.contains(fault))?;
    let has = |name: &str| Protocol::by_name(name).is_some_and(|it| it.faults.contains(&fault));
    let last = LADDER.iter().rposition(|version| has(version.0))?;
    Some((fault, LADDER.get(last + 1)?.0))
}

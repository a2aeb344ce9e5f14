//! `check compare`: replays one trace under two protocols, and reports where they diverge and which
//! records each loses.

use std::fmt::Write as _;
use std::path::Path;

use klog_model::fault::Fault;
use klog_model::{FULL_KLOG, KLOG, PLAIN, Protocol, releases};
use klog_show::lanes::lanes_text;
use klog_show::narrator::Narration;
use klog_show::text::indented;
use klog_terminal::exit::{self, CommandResult};
use klog_terminal::screen::wrap;
use klog_trace::Trace;
use klog_verify::account::blame::Blame;
use klog_verify::names::{parts, protocol_or_file, protocol_spec};
use klog_verify::paths::comparison::{Comparison, Difference};
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::ModelSide;
use klog_verify::paths::navigator::{CachingNavigator, Navigator, ReplayedStep};

use super::args::Compare;
use super::reading::read_trace;

/// One of the two protocols, ready to follow the trace.
struct Side {
    name: String,
    navigator: CachingNavigator<ModelSide>,
}

impl Side {
    fn resolve(typed: &str, trace: &Trace) -> Result<Self, String> {
        let protocol = protocol_or_file(typed, Some(Path::new("")))?;
        // A trace without epoch starts lacks the steps by which klog's leaders begin.
        let protocol = protocol.with_safeguards(trace.header.rule_set().safeguards);
        let rules = protocol_spec(&protocol);

        // Those safeguards decide whether the protocol is called `klog` or `plain-isr`.
        let is_renamed = [KLOG, FULL_KLOG, PLAIN].contains(&parts(typed)[0]);
        let name = if is_renamed { rules.clone() } else { typed.to_owned() };
        let model = ModelSide::new(&rules, &trace.header.scenario, trace)?;
        Ok(Self { name, navigator: CachingNavigator::new(model) })
    }
}

pub fn compare(command: &Compare) -> CommandResult {
    let trace = read_trace(&command.trace)?;
    let path = StepCode::path(&trace.steps);
    let one = Side::resolve(&command.one, &trace)?;
    let other = Side::resolve(&command.other, &trace)?;

    let bases = [&command.one, &command.other].map(|typed| parts(typed)[0]);
    let has_klog = bases.contains(&KLOG) || bases.contains(&FULL_KLOG);
    // Both sides have taken the trace's safeguards, so `klog` and `plain-isr` have become the same
    // protocol. To report that they never differ would mislead.
    if one.name == other.name && has_klog && bases.contains(&PLAIN) {
        return Err(format!(
            "{KLOG} and {PLAIN} elect in different steps, so no trace fits both; compare {KLOG} \
             with {KLOG}+unrecorded-epoch-start along a trace of {KLOG}"
        ));
    }

    let names = [one.name.as_str(), other.name.as_str()];
    let sides: [&dyn Navigator; 2] = [&one.navigator, &other.navigator];
    let comparison = Comparison::of(sides, &path);

    let mut text = difference(&comparison.difference, &trace, names, command.verbose);
    text.push('\n');
    for (side, name) in names.iter().enumerate() {
        let mut sentences =
            vec![format!("Under {name}, {}.", outcome(&comparison, side).join("; "))];
        sentences.extend(skipped(sides[side], &trace, &path));
        text += &wrap("", &sentences.join(" "));
    }
    if let Some((fault, version)) = shared_fault(&comparison) {
        let name = fault.info().name;
        let _ = writeln!(text, "Both have the fault {name}; {version} is the first without it.");
    }

    if command.verbose {
        for (name, side) in names.iter().zip(&comparison.sides) {
            let state = lanes_text(&side.scene.view, &side.scene.history);
            let _ = write!(text, "\nat the end under {name}:\n{state}");
        }
    }
    Ok((exit::OK, text))
}

fn difference(difference: &Difference, trace: &Trace, names: [&str; 2], verbose: bool) -> String {
    let [one, other] = names;
    match difference {
        Difference::None => {
            let count = trace.steps.len();
            wrap(
                "",
                &format!("{one} and {other} behave the same in all {count} steps of this trace."),
            )
        }
        Difference::Internal { step, lines } => {
            let text =
                wrap("", &format!("{one} and {other} differ in nothing that affects records."));
            if verbose {
                format!("{text}Other fields differ from step {step} on:\n{}", indented(lines))
            } else {
                format!("{text}Other fields differ from step {step} on; --verbose lists them.\n")
            }
        }
        // The first entry is the first step that affects a record. A second one, if there is one,
        // is the later step in which the logs themselves begin to differ.
        Difference::Records(partings) => {
            let openings = [format!("{one} and {other} first differ"), "Their logs differ".into()];
            let mut text = String::new();
            for (opening, parting) in openings.iter().zip(partings) {
                text += &wrap("", &format!("{opening} in step {}.", parting.step));
                for (name, sentence) in names.iter().zip(&parting.sides) {
                    text += &wrap("  ", &format!("Under {name}, {sentence}."));
                }
            }
            text
        }
    }
}

/// Describes which records one of the two protocols keeps or loses, and why.
fn outcome(comparison: &Comparison, side: usize) -> Vec<String> {
    let ending = &comparison.sides[side];
    let incidents =
        ending.incidents.iter().map(|(incident, blame)| format!("{incident} ({})", blame.name()));
    // `spared` names the records that this side still has. `alarm` names a violation that has not
    // led to a loss yet.
    comparison.spared(side).into_iter().chain(incidents).chain(ending.alarm()).collect()
}

/// Reports the steps that the replay skipped because this protocol does not enable them. Skipped
/// steps can make the outcome misleading.
fn skipped(side: &dyn Navigator, trace: &Trace, path: &[StepCode]) -> Option<String> {
    let end = side.follow(path, usize::MAX);
    let first = end.first_skipped?;
    let count = end.recent.iter().filter(|step| matches!(step, ReplayedStep::Skipped(_))).count();
    let sentence = &Narration::of(trace).steps[first - 1].sentence;
    let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
    Some(format!("It cannot take step {first} ({sentence}), and skips it{more}."))
}

/// Finds a fault that is blamed for the worst loss or divergence under each of the two protocols.
/// Also returns the protocol version that fixed the fault.
fn shared_fault(comparison: &Comparison) -> Option<(Fault, &'static str)> {
    let faults = |side: usize| match comparison.sides[side].incidents.first()? {
        (_, Blame::Rules(culprits)) => Some(&culprits.faults),
        _ => None,
    };
    let ours = faults(0)?;
    let theirs = faults(1)?;
    let fault = *ours.iter().find(|fault| theirs.contains(fault))?;

    match releases::first_without(fault) {
        Some(release) => Some((fault, release.name)),
        None if Protocol::kafka().faults.contains(&fault) => Some((fault, KLOG)),
        None => None,
    }
}

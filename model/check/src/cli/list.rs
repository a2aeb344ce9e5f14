//! `check list`: the reference tables.

use klog_model::cases::{self, Case};
use klog_model::fault::{Caught, Fault, FaultInfo};
use klog_model::protocol::{KAFKA, KAFKA_ALONE, LADDER, Rung};
use klog_model::scenario::{self, Scenario};
use klog_model::text;
use klog_trace::Action;
use klog_trace::progress::PROGRESS;
use klog_trace::property::{PROPERTIES, WITNESSES};

use super::args::{List, Topic};
use super::{CommandResult, exit, traces};

pub fn list(command: &List) -> CommandResult {
    let lines: Vec<String> = match command.what {
        Topic::Protocols => LADDER.iter().map(rung_text).collect(),
        Topic::Faults => Fault::ALL.iter().map(|f| fault_text(&f.info())).collect(),
        Topic::Properties => {
            let always = PROPERTIES.iter().map(|p| format!("always   {:<20} {}", p.1, p.2));
            let seen = WITNESSES.iter().map(|w| format!("witness  {:<20} {}", w.1, w.2));
            let stays = PROGRESS.iter().map(|p| format!("progress {:<20} {}", p.1, p.2));
            always.chain(stays).chain(seen).collect()
        }
        Topic::Actions => Action::KINDS.iter().map(|kind| (*kind).to_owned()).collect(),
        Topic::Scenarios => {
            let all = scenario::scenarios();
            let line = |s: &Scenario| {
                format!("{:<16} {}\n{:<16} {}", s.name, s.sentence, "", text::within(&s.bounds))
            };
            all.iter().map(line).collect()
        }
        Topic::Traces => {
            let files = traces::committed()?;
            files.iter().map(|file| file.display().to_string()).collect()
        }
        Topic::Cases => cases::cases().map(Case::line).collect(),
    };
    Ok((exit::OK, lines.join("\n") + "\n"))
}

fn rung_text((name, sentence, faults): &Rung) -> String {
    let alone = KAFKA_ALONE.iter().filter(|_| *name == KAFKA);
    let broken: Vec<&str> = faults.iter().chain(alone).map(|f| f.info().name).collect();
    let broken = if broken.is_empty() { "nothing".into() } else { broken.join(", ") };
    format!("{name:<12} {sentence}\n{:<12} broken: {broken}", "")
}

fn fault_text(i: &FaultInfo) -> String {
    let caught = match i.caught {
        Caught::By(scenario, goal, steps) => {
            format!("caught by {} in {scenario}, {steps} steps", goal.row().0)
        }
        Caught::With(other, scenario, goal, steps) => {
            let (goal, other) = (goal.row().0, other.info().name);
            format!("caught with {other} by {goal} in {scenario}, {steps} steps")
        }
        Caught::Never(_, why) => format!("caught by nothing: {why}"),
    };
    let FaultInfo { name, sentence, report, rule, .. } = i;
    format!("{name:<42} {sentence} ({report}; breaks {rule}; {caught})")
}

//! `conform replay --exec`: replays traces on a replica in any language.
//!
//! The replica is a child process that exchanges lines of JSON. It is compared with the model of
//! the chosen protocol.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use klog_conform::own::free_run::JUDGED;
use klog_conform::own::milestones::Milestone;
use klog_conform::own::traces::{Bug, Ending, Summary, Violated, replay_all};
use klog_model::fault::Fault;
use klog_model::{PLAIN, Protocol};
use klog_search::text::counted;
use klog_sim::reach::named;
use klog_terminal::ci::{Case, CaseResult};
use klog_terminal::screen::wrap;
use klog_trace::property::Property;
use klog_trace::{Safeguards, Trace};
use klog_verify::names;
use serde_json::{Value, json};

use crate::cli::results::{Format, Results};
use crate::cli::shared::{DIFFERS, NO_REPLAY, complain};
use crate::cli::verdict::Verdict;
use crate::files;

pub fn run(command: &str, protocol: Option<&str>, paths: &[PathBuf], format: Format) -> u8 {
    let protocol = match protocol_of_pipe(protocol.unwrap_or(PLAIN)) {
        Ok(protocol) => protocol,
        Err(error) => return complain(&format!("conform: {error}")),
    };
    let traces: Vec<Trace> = match paths.iter().map(|path| files::read(path)).collect() {
        Ok(traces) => traces,
        Err(error) => return complain(&error),
    };
    let name_of = |index: usize| paths[index].display().to_string();
    let summary = match replay_all(command, &protocol, &traces, name_of) {
        Ok(summary) => summary,
        Err(error) => return complain(&format!("conform: {error}")),
    };

    let verdict = verdict(&summary);
    let text = answer(&summary, &protocol, paths, &verdict) + &extent(&summary, &protocol);
    let results = Results {
        title: "conform replay",
        text: verdict.warning() + &text,
        document: document(&summary, &protocol, paths),
        cases: cases(&summary, paths),
        seconds: 0.0,
    };
    results.print(format, &verdict)
}

fn cases(summary: &Summary, paths: &[PathBuf]) -> Vec<Case> {
    let mut cases = Vec::new();
    for (path, replay) in paths.iter().zip(&summary.replays) {
        let result = match &replay.ending {
            Ending::Agrees => CaseResult::Passed,
            Ending::Declined(why) => CaseResult::Skipped(why.clone()),
            Ending::Differs => {
                let what = format!("it differs from the model after {} steps", replay.steps);
                CaseResult::Failed(what.clone(), what)
            }
        };
        cases.push(Case { name: path.display().to_string(), result });
    }
    cases
}

/// The protocol of `--protocol`. Its safeguards are off, because the pipe to the replica has no
/// input for epoch starts or objections.
fn protocol_of_pipe(typed: &str) -> Result<Protocol, String> {
    let protocol = names::protocol_or_file(typed, Some(Path::new("")))?;
    names::require_plain_change(&protocol, "--exec")?;
    Ok(protocol.with_safeguards(Safeguards::Off))
}

/// The protocol as `--protocol` takes it.
fn spelled(protocol: &Protocol) -> String {
    [vec![protocol.name.clone()], protocol.added()].concat().join("+")
}

fn verdict(summary: &Summary) -> Verdict {
    // A replica without a difference has a `violation` if the chosen protocol violates an invariant
    // that the correct one keeps.
    let failure = if summary.difference.is_some() || summary.violation.is_some() {
        Some(DIFFERS)
    } else if steps(summary) == 0 {
        Some(NO_REPLAY)
    } else {
        None
    };

    // Agreement means little if the replica has declined the steps that matter, so the verdict is
    // then *vacuous*. The map has each milestone of these traces, and whether the replica got
    // there.
    let milestones = &summary.coverage.milestones;
    let mut verdict = Verdict::of(failure).vacuous_if(
        !milestones.contains_key(&Milestone::Replication),
        "no record is replicated in these traces; name more, or none to replay them all",
    );
    let remedy = "see below where the traces stopped";
    for (milestone, is_reached) in milestones {
        let why = format!("the replica never {}; {remedy}", milestone.deed());
        verdict = verdict.vacuous_if(!is_reached, &why);
    }

    let is_mostly_declined = ending_in(summary, &Ending::Agrees) * 4 < summary.replays.len();
    let why = format!("less than a quarter of the traces ran to the end; {remedy}");
    verdict.vacuous_if(is_mostly_declined, &why)
}

fn ending_in(summary: &Summary, ending: &Ending) -> usize {
    summary.replays.iter().filter(|replay| replay.ending == *ending).count()
}

fn steps(summary: &Summary) -> u64 {
    summary.replays.iter().map(|replay| replay.steps as u64).sum()
}

/// Says whether the replica agrees with the model, and if not, where it differs first.
fn answer(summary: &Summary, protocol: &Protocol, paths: &[PathBuf], verdict: &Verdict) -> String {
    let traces = counted(paths.len() as u64, "traces");
    let Some((index, failure)) = &summary.difference else {
        if let Some(violated) = &summary.violation {
            let place = place(violated, paths);
            return wrap("", &format!("The replica follows your protocol, but VIOLATES {place}."));
        }
        if steps(summary) == 0 {
            return "Nothing was compared, because the replica took no step.\n".to_owned();
        }
        let steps = counted(steps(summary), "steps");
        let whole = ending_in(summary, &Ending::Agrees);
        let did = if *verdict == Verdict::Passed { "agrees with the model in" } else { "took" };
        return format!("The replica {did} {steps}. Of {traces}, {whole} ran to the end.\n");
    };

    let differing = ending_in(summary, &Ending::Differs);
    let mut text = format!("The replica DIFFERS from the model in {differing} of {traces}.\n");
    text += &match &summary.bug {
        Some(Bug { name, what }) => {
            let extent = "The model with that bug differs from it in no trace";
            wrap("", &format!("It has the known bug {name}: {what}. {extent}."))
        }
        // Known bugs were tried only on top of the changes that `--protocol` has made.
        None if !protocol.is_correct() => {
            "No known bug explains that. Try it without --protocol.\n".to_owned()
        }
        None => "No known bug behaves the same.\n".to_owned(),
    };
    text += &wrap("", &harm(summary, protocol, paths));
    let _ = write!(text, "\n{}", failure.describe(&paths[*index].display().to_string()));
    text
}

/// Says whether a replica that differs from the model also violates a property.
fn harm(summary: &Summary, protocol: &Protocol, paths: &[PathBuf]) -> String {
    if let Some(violated) = &summary.violation {
        return format!("It VIOLATES {}.", place(violated, paths));
    }

    let harmless = "As far as these traces show, it merely differs";
    let Some(bug) = &summary.bug else {
        let differing = ending_in(summary, &Ending::Differs);
        return match summary.free_runs {
            None => "Whether that is harmful is unknown, because it does not keep both `log` and \
                     `hw`."
                .to_owned(),
            Some(0) => {
                "Whether that is harmful is unknown, because it could not take any of those \
                        traces to the end."
                    .to_owned()
            }
            Some(complete) => format!(
                "{harmless}: on its own messages it kept the invariants below. \
                 It took {complete} of those {differing} traces to the end."
            ),
        };
    };

    // `hit` is `None` for a fault with which the model's searches find no violation. Such behaviour
    // may be a choice of design, so say how to allow it.
    match Fault::by_name(bug.name) {
        Some(fault) if fault.info().caught.hit().is_none() => {
            let allowing = spelled(&protocol.clone().with_faults(&[fault]));
            format!("{harmless}. If that is intended, use --protocol '{allowing}'.")
        }
        _ => format!(
            "It keeps every invariant in these traces, but the bug does harm in other runs; see \
             `check list {}`.",
            bug.name
        ),
    }
}

/// Names the property, and the trace whose steps violate it.
fn place(violated: &Violated, paths: &[PathBuf]) -> String {
    let trace = paths[violated.trace].display();
    let place = format!("{} in the steps of {trace}", violated.property.id());
    match violated.reason {
        Some(reason) => format!("{place}: {reason}"),
        None => place,
    }
}

/// What was tried, and what was left out.
fn extent(summary: &Summary, protocol: &Protocol) -> String {
    let mut text = "\n".to_owned();
    let mut add_row = |label: &str, value: &str| {
        if !value.is_empty() {
            text += &wrap(label, value);
        }
    };

    if !protocol.is_correct() {
        add_row("protocol           ", &spelled(protocol));
    }
    if summary.free_runs.is_some() {
        add_row("invariants judged  ", &JUDGED.map(Property::id).join(", "));
    }
    add_row("failures tried     ", &named(&summary.coverage.failures));
    let declined = summary.declined().into_iter().map(|(why, traces)| format!("{why}: {traces}"));
    add_row("traces stopped at  ", &declined.collect::<Vec<_>>().join(", "));
    let skipped: usize = summary.replays.iter().map(|replay| replay.skipped).sum();
    if skipped > 0 {
        let other = if protocol.is_correct() { "a faulty" } else { "another" };
        add_row("steps skipped      ", &format!("{skipped}, which only {other} protocol enables"));
    }
    add_row("fields not kept    ", &summary.not_kept.join(", "));
    text
}

fn document(summary: &Summary, protocol: &Protocol, paths: &[PathBuf]) -> Value {
    let replays = paths.iter().zip(&summary.replays).map(|(path, replay)| {
        let (result, declined) = match &replay.ending {
            Ending::Agrees => ("agrees", None),
            Ending::Declined(why) => ("declined", Some(why)),
            Ending::Differs => ("differs", None),
        };
        json!({
            "trace": path.display().to_string(),
            "steps": replay.steps,
            "skipped": replay.skipped,
            "result": result,
            "declined": declined,
        })
    });
    let difference = summary.difference.as_ref().map(|(index, failure)| {
        json!({"trace": paths[*index].display().to_string(), "failure": super::summarize(failure)})
    });
    let violation = summary.violation.as_ref().map(|Violated { trace, property, .. }| {
        json!({"trace": paths[*trace].display().to_string(), "property": property.id()})
    });
    let differing = ending_in(summary, &Ending::Differs);
    let bug = summary.bug.as_ref().map(|bug| json!({"name": bug.name, "explains": differing}));
    json!({
        "schema": "klog-conform-exec/1",
        "replays": replays.collect::<Vec<_>>(),
        "steps": steps(summary),
        "not_kept": summary.not_kept,
        "protocol": spelled(protocol),
        "difference": difference,
        "violation": violation,
        "known_bug": bug,
        "free_runs": summary.free_runs,
        "failures_tried": summary.coverage.failures,
    })
}

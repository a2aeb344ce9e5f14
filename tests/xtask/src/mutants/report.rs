//! Formats the results of `cargo xtask mutants` as text and Markdown.

use std::fmt::Write as _;

use super::bugs::Bug;
use super::kill::{Check, Corpus, SCENARIOS, Verdict, total_steps};
use super::reasons::{self, NO_MUTANT};

const HEAD: &str = "\
# Mutants of the implementation

Each fault of the model that the implementation can have is written a second time, from its
description, as a mutant in `impl/mutated`. `klog` itself contains none of them. Printed by:

```text
export CARGO_PROFILE_DEV_OPT_LEVEL=2
cargo run --features mutants --bin conform -- mutants --format markdown
```

";

const BUGS: &str = "\
## Known bugs

Each trace in `traces/diverge/` was recorded from the model with the faults that its header names.
With the same mutants on, the implementation matches the faulty model's state, messages and
responses after every step, and loses the same records. With them off, it diverges at the step that
the header predicts.

*Assertion* is the first of the implementation's own assertions that fails along the trace. They
are turned off for the comparison.
";

const KILLS: &str = "\
## What kills each mutant

Each cell is where a check first kills the mutant. *Random traces* are random walks of the model,
as long in total as the core set. *Every state* reaches each state by one path. *Every edge* is
`conform edges`, plus checks for hidden state and for steps that the model disables. A mutant runs
first in the scenario that catches its fault in the model, then in those below; a known survivor
runs only in those below. A *panic* is a failed assertion of the implementation.
";

/// The totals of a report.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Figures {
    /// Mutants tested.
    pub mutants: usize,
    /// Mutants killed by each of [`Check::ALL`]; `None` for a check that has no traces.
    pub noticed: Vec<(&'static str, Option<usize>)>,
    /// Traces of faulty protocols.
    pub bugs: usize,
    /// Traces of faulty protocols that the mutants reproduce.
    pub shown: usize,
    /// Reproduced traces whose fault comes from a public ticket.
    pub public: usize,
}

impl Figures {
    /// Counts the killed mutants and the reproduced bugs.
    pub fn new(verdicts: &[Verdict], bugs: &[Bug], corpus: &Corpus) -> Self {
        let noticed = Check::ALL.map(|(check, name)| {
            let count =
                verdicts.iter().filter(|verdict| verdict.noticed[check as usize].is_some()).count();
            (name, is_available(check, corpus).then_some(count))
        });

        let shown: Vec<&Bug> = bugs.iter().filter(|bug| bug.is_reproduced()).collect();
        // A bug is public if its fault cites an issue or a KIP. The other faults were derived from
        // the rules, or found by this project.
        let is_ticket =
            |report: &str| ["KAFKA-", "KIP-", "#"].iter().any(|prefix| report.contains(prefix));
        let is_public =
            |bug: &&&Bug| bug.faults.first().is_some_and(|fault| is_ticket(fault.info().report));
        Self {
            mutants: verdicts.len(),
            noticed: noticed.into(),
            bugs: bugs.len(),
            shown: shown.len(),
            public: shown.iter().filter(is_public).count(),
        }
    }
}

/// Whether a check has anything to run. The corpus may have no core set.
fn is_available(check: Check, corpus: &Corpus) -> bool {
    check != Check::Core || !corpus.core.is_empty()
}

/// The totals in one line.
pub fn summary(figures: &Figures) -> String {
    let Figures { mutants, noticed, bugs, shown, public } = figures;
    let checks = noticed.iter().filter_map(|(name, count)| Some(format!("{name} {}", (*count)?)));
    let checks = checks.collect::<Vec<_>>().join(", ");
    format!(
        "{mutants} mutants, killed by: {checks}; {shown} of {bugs} known bugs reproduced, {public} \
         of them from public tickets"
    )
}

/// One line for each result that contradicts [`reasons`].
pub fn unexpected(verdicts: &[Verdict], bugs: &[Bug]) -> Vec<String> {
    let verdicts = verdicts.iter().filter(|verdict| verdict.is_unexpected()).map(|verdict| {
        let name = verdict.fault.info().name;
        if verdict.survives() {
            format!("{name} survives; add a scenario that kills it, or a reason to SURVIVORS")
        } else {
            format!("{name} is killed; remove it from SURVIVORS")
        }
    });

    // A bug must be reproduced, or else have a reason in `NOT_REPRODUCED`, but not both.
    let bugs = bugs.iter().filter_map(|bug| {
        let name = &bug.trace;
        let is_reproduced = bug.is_reproduced();
        let has_reason = reasons::of_trace(name).is_some();
        if let Err(what) = &bug.parted {
            Some(format!("{name}: the unmutated implementation: {what}"))
        } else if !is_reproduced && !has_reason {
            let what = bug.followed.as_ref().err().map_or("loses nothing", String::as_str);
            Some(format!("{name}: the mutant does not reproduce the trace: {what}"))
        } else if is_reproduced && has_reason {
            Some(format!("{name} is reproduced; remove it from NOT_REPRODUCED"))
        } else {
            None
        }
    });
    verdicts.chain(bugs).collect()
}

/// Where each check kills a mutant, or why it survives.
pub fn describe_verdict(verdict: &Verdict) -> String {
    let mut text = format!("{}\n", verdict.fault.info().name);
    for (check, name) in Check::ALL {
        let how = verdict.noticed[check as usize].as_deref().unwrap_or("-");
        let _ = writeln!(text, "    {name:<17} {how}");
    }
    if let Some(why) = reasons::of_survivor(verdict.fault.info().name) {
        let _ = writeln!(text, "    expected to survive: {why}");
    }
    text
}

/// One line for each known bug.
pub fn describe_bugs(bugs: &[Bug]) -> String {
    let mut text = String::new();
    for bug in bugs {
        let _ = writeln!(text, "{:<44} {}", bug.trace, outcome(bug));
    }
    text
}

fn outcome(bug: &Bug) -> String {
    match &bug.followed {
        Ok(followed) if bug.is_reproduced() => {
            let broken = followed.broken.iter().find(|(id, _)| *id == bug.property);
            match broken {
                Some((id, step)) => format!("violates {id} in step {step}"),
                None => format!("loses {} in {} steps", bug.property, bug.steps),
            }
        }
        Ok(_) => format!("follows the trace without violating {}", bug.property),
        Err(what) => format!("does not follow: {what}"),
    }
}

/// The full report, including the reason for every exception.
pub fn markdown(verdicts: &[Verdict], bugs: &[Bug], corpus: &Corpus) -> String {
    let figures = Figures::new(verdicts, bugs, corpus);
    let mut text = format!("{HEAD}\n**{}.**\n\n{BUGS}\n", summary(&figures));
    let _ = write!(
        text,
        "| trace | report | mutant | assertion | unmutated |\n\
         |---|---|---|---|---|\n"
    );
    for bug in bugs.iter().filter(|bug| bug.is_reproduced()) {
        // `report` is where the fault was reported, and `stopped` is the first of the code's own
        // assertions that fails. A `|` in its message would end the table's cell.
        let report = bug.faults.first().map_or("-", |fault| fault.info().report);
        let parted = bug.parted.as_ref().map_or(0, |step| *step);
        let stopped = bug.stopped.as_deref().unwrap_or("-").replace('|', "/");
        let trace = &bug.trace;
        let shown = outcome(bug);
        let _ = writeln!(
            text,
            "| `{trace}` | {report} | {shown} | {stopped} | diverges in step {parted} |"
        );
    }

    // Three tables list the exceptions, each with its reason.
    let mut add_table =
        |title: &str, columns: &str, rows: &mut dyn Iterator<Item = (&str, &str)>| {
            let _ = write!(text, "\n{title}\n\n| {columns} | why |\n|---|---|\n");
            for (name, why) in rows {
                let _ = writeln!(text, "| `{name}` | {why} |");
            }
        };
    let reason = |bug: &'_ Bug| reasons::of_trace(&bug.trace).unwrap_or("-");
    let missed = bugs.iter().filter(|bug| !bug.is_reproduced());
    add_table("Not reproduced:", "trace", &mut missed.map(|bug| (bug.trace.as_str(), reason(bug))));

    let names = verdicts
        .iter()
        .filter(|verdict| verdict.survives())
        .map(|verdict| verdict.fault.info().name);
    let survivors = names.map(|name| (name, reasons::of_survivor(name).unwrap_or("-")));
    add_table("## Survivors", "mutant", &mut survivors.collect::<Vec<_>>().into_iter());
    add_table("## Faults without a mutant", "fault", &mut NO_MUTANT.iter().copied());
    text + &kills(verdicts, corpus)
}

fn kills(verdicts: &[Verdict], corpus: &Corpus) -> String {
    let checks = Check::ALL.into_iter().filter(|(check, _)| is_available(*check, corpus));
    let checks: Vec<_> = checks.collect();
    let names: Vec<&str> = checks.iter().map(|(_, name)| *name).collect();
    let mut text = format!("\n{KILLS}\nScenarios: {}.\n\n", SCENARIOS.join(", "));
    let _ = writeln!(text, "Random traces: {} steps.\n", total_steps(&corpus.random));
    let _ =
        writeln!(text, "| mutant | {} |\n|---|{}", names.join(" | "), "---|".repeat(names.len()));

    for verdict in verdicts {
        let how =
            |(check, _): &(Check, _)| verdict.noticed[*check as usize].as_deref().unwrap_or("-");
        let cells: Vec<&str> = checks.iter().map(how).collect();
        let _ = writeln!(text, "| `{}` | {} |", verdict.fault.info().name, cells.join(" | "));
    }
    text
}

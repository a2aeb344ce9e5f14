//! What notices each mutant, and which known bugs the real code shows, for people.

use std::fmt::Write as _;

use super::bugs::Bug;
use super::judge::{Verdict, Way};
use super::means::{Means, SCENARIOS, steps};
use super::reasons::{self, NO_PLACE};

const HEAD: &str = "\
# Mutants of the real code

Each fault of the model that the real code can have was written into it a second time, from the
sentence of the fault: `impl/mutated/build/table.rs` says what stands in `impl/src` and what stands
there instead while the mistake is made. `klog` itself has no switch and no trace of it. This page
is written by `tests/conform/mutants/page.rs::markdown`:

```text
cargo run --features mutants --bin conform -- mutants --format markdown > docs/code-mutants.md
```

Hundreds of smaller changes, made by themselves, stand in [small-changes.md](small-changes.md).
";

const BUGS: &str = "\
## Known bugs on the real code

Each trace of `traces/diverge/` was recorded from a model with the rules broken that its header
names. With the same mistakes made, the real code took every step of it, and after each step its
complete state, its messages and its answers were those of the broken model; what the trace says is
lost was lost by the real code. Without them it parts from the trace in the step that the header
predicts.

*Its own check* is the first assertion of the real code that fails on the way. For the comparison
the code was told not to look.
";

const KILLS: &str = "\
## What notices a mutant

The first place where one is noticed, by each way of comparing. *Random traces* are random walks of
the model with as many steps in all as the set after which they stand. *Every state* is taken by one
way each. *Every edge* is what `conform edges` does; it notices too when the code holds more than
the model shows, and when it takes a step that the model refuses. Each mutant is looked for first in
the scenario in which the model shows the fault, then in those named below; one that has a reason to
survive in those alone. A *panic* is a check of the code itself.
";

/// How many of what.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Figures {
    /// Mutants looked at.
    pub mutants: usize,
    /// How many each way notices, in the order of [`Way::ALL`]; `None` for a way with nothing to
    /// look with.
    pub noticed: Vec<(&'static str, Option<usize>)>,
    /// Traces of broken protocols.
    pub bugs: usize,
    /// How many of them the real code shows.
    pub shown: usize,
    /// How many of these stand for public reports.
    pub public: usize,
}

impl Figures {
    /// Counts.
    pub fn of(verdicts: &[Verdict], bugs: &[Bug], means: &Means) -> Self {
        let noticed = Way::ALL.map(|(way, name)| {
            let count = verdicts.iter().filter(|v| v.noticed[way as usize].is_some()).count();
            (name, (way != Way::Core || !means.core.is_empty()).then_some(count))
        });
        let shown: Vec<&Bug> = bugs.iter().filter(|bug| bug.is_shown()).collect();
        // A ticket has a number; the others were derived from the rules, or found here.
        let is_ticket = |report: &str| ["KAFKA-", "KIP-", "#"].iter().any(|of| report.contains(of));
        let is_public =
            |bug: &&&Bug| bug.faults.first().is_some_and(|fault| is_ticket(fault.info().report));
        let (public, noticed) = (shown.iter().filter(is_public).count(), noticed.into());
        let (mutants, bugs, shown) = (verdicts.len(), bugs.len(), shown.len());
        Self { mutants, noticed, bugs, shown, public }
    }
}

/// One line.
pub fn summary(figures: &Figures) -> String {
    let Figures { mutants, noticed, bugs, shown, public } = figures;
    let ways = noticed.iter().filter_map(|(name, count)| Some(format!("{name} {}", (*count)?)));
    let ways = ways.collect::<Vec<_>>().join(", ");
    format!(
        "{mutants} mutants, noticed by: {ways}; {shown} of {bugs} known bugs shown, {public} of \
         them from public tickets"
    )
}

/// What is not as the reasons say, one line each.
pub fn unexpected(verdicts: &[Verdict], bugs: &[Bug]) -> Vec<String> {
    let verdicts = verdicts.iter().filter(|v| v.is_unexpected()).map(|v| {
        let name = v.fault.info().name;
        if v.survives() {
            format!("{name} is noticed by nothing, and has no reason")
        } else {
            format!("{name} has a reason to survive, and is noticed")
        }
    });
    let bugs = bugs.iter().filter_map(|bug| {
        let name = &bug.trace;
        match (&bug.parted, bug.is_shown(), reasons::of_trace(name).is_some()) {
            (Err(what), ..) => Some(format!("{name}: the correct code: {what}")),
            (_, false, false) => {
                let what = bug.followed.as_ref().err().map_or("loses nothing", String::as_str);
                Some(format!("{name}: the code with the same mistake does not follow: {what}"))
            }
            (_, true, true) => Some(format!("{name} has a reason not to be followed, and is")),
            _ => None,
        }
    });
    verdicts.chain(bugs).collect()
}

/// What notices a mutant, as text.
pub fn told(verdict: &Verdict) -> String {
    let mut text = format!("{}\n", verdict.fault.info().name);
    for (way, name) in Way::ALL {
        let how = verdict.noticed[way as usize].as_deref().unwrap_or("-");
        let _ = writeln!(text, "    {name:<17} {how}");
    }
    text
}

/// The known bugs as text.
pub fn human(bugs: &[Bug]) -> String {
    let mut text = String::new();
    for bug in bugs {
        let _ = writeln!(text, "{:<44} {}", bug.trace, shown(bug));
    }
    text
}

/// What became of a trace, in a few words.
fn shown(bug: &Bug) -> String {
    match &bug.followed {
        Ok(followed) if bug.is_shown() => {
            let broken = followed.broken.iter().find(|(id, _)| *id == bug.property);
            match broken {
                Some((id, step)) => format!("breaks {id} in step {step}"),
                None => format!("loses {} in {} steps", bug.property, bug.steps),
            }
        }
        Ok(_) => format!("takes every step, and keeps {}", bug.property),
        Err(what) => format!("does not follow: {what}"),
    }
}

/// The page of the documents.
pub fn markdown(verdicts: &[Verdict], bugs: &[Bug], means: &Means) -> String {
    let figures = Figures::of(verdicts, bugs, means);
    let mut text = format!("{HEAD}\n**{}.**\n\n{BUGS}\n", summary(&figures));
    let _ = write!(
        text,
        "| trace | report | the code with the mistake | its own check | the correct code |\n\
         |---|---|---|---|---|\n"
    );
    for bug in bugs.iter().filter(|bug| bug.is_shown()) {
        let report = bug.faults.first().map_or("-", |fault| fault.info().report);
        let parted = bug.parted.as_ref().map_or(0, |step| *step);
        let stopped = bug.stopped.as_deref().unwrap_or("-").replace('|', "/");
        let (trace, shown) = (&bug.trace, shown(bug));
        let _ = writeln!(
            text,
            "| `{trace}` | {report} | {shown} | {stopped} | parts in step {parted} |"
        );
    }
    let mut rows = |title: &str, columns: &str, rows: &mut dyn Iterator<Item = (&str, &str)>| {
        let _ = write!(text, "\n{title}\n\n| {columns} | why |\n|---|---|\n");
        for (name, why) in rows {
            let _ = writeln!(text, "| `{name}` | {why} |");
        }
    };
    let reason = |bug: &'_ Bug| reasons::of_trace(&bug.trace).unwrap_or("-");
    let not = bugs.iter().filter(|bug| !bug.is_shown());
    rows("Not followed:", "trace", &mut not.map(|bug| (bug.trace.as_str(), reason(bug))));
    let names = verdicts.iter().filter(|v| v.survives()).map(|v| v.fault.info().name);
    let survivors = names.map(|name| (name, reasons::of_survivor(name).unwrap_or("-")));
    rows("## Not noticed", "mutant", &mut survivors.collect::<Vec<_>>().into_iter());
    rows("## No place in the code", "fault", &mut NO_PLACE.iter().copied());
    text + &kills(verdicts, means)
}

/// What notices each.
fn kills(verdicts: &[Verdict], means: &Means) -> String {
    let ways = Way::ALL.into_iter().filter(|(way, _)| *way != Way::Core || !means.core.is_empty());
    let ways: Vec<_> = ways.collect();
    let names: Vec<&str> = ways.iter().map(|(_, name)| *name).collect();
    let mut text = format!("\n{KILLS}\nScenarios: {}.\n\n", SCENARIOS.join(", "));
    let _ = writeln!(text, "Random traces: {} steps.\n", steps(&means.random));
    let _ =
        writeln!(text, "| mutant | {} |\n|---|{}", names.join(" | "), "---|".repeat(names.len()));
    for verdict in verdicts {
        let how = |(way, _): &(Way, _)| verdict.noticed[*way as usize].as_deref().unwrap_or("-");
        let cells: Vec<&str> = ways.iter().map(how).collect();
        let _ = writeln!(text, "| `{}` | {} |", verdict.fault.info().name, cells.join(" | "));
    }
    text
}

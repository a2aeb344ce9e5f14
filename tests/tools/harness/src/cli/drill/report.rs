//! The results of `conform drill`, as text, JSON and JUnit XML.
//!
//! The *decisive* attempt gives a trial its result. The records that an attempt keeps once it is
//! off course are no evidence.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::Path;
use std::time::{Duration, Instant};

use klog_drill::drill::{Drill, Promise};
use klog_drill::forecast::Prediction;
use klog_drill::line::Line;
use klog_drill::timing::PACE_MS;
use klog_model::Protocol;
use klog_search::text::{align, counted};
use klog_sim::reach::named;
use klog_terminal::arguments::quoted;
use klog_terminal::screen::{WIDTH, wrap};
use klog_trace::usage::print_error;
use maud::{PreEscaped, html};
use serde_json::{Value, json};

use super::Args;
use crate::cli::shared::{DIFFERS, USAGE};
use crate::cli::verdict::Verdict;
use crate::drill::attempt::Script;
use crate::drill::record::{Event, Outcome, Record, number};
use crate::drill::trial::Trial;

/// With more drills than this, only `--verbose` says where each has left its course.
const MOST_EXPLAINED: usize = 3;

/// The result of one script.
pub struct Row<'a> {
    pub script: &'a Script,
    pub trial: Trial,
    /// What the system's model predicts. Typed steps and systems without a model have none.
    pub prediction: Option<Prediction>,
}

pub struct Report<'a> {
    args: &'a Args,
    scripts: &'a [Script],
    /// The system's name, from the driver's greeting.
    pub system: String,
    /// The name of the model whose predictions are shown.
    protocol: Option<String>,
    /// By the index of the script.
    rows: BTreeMap<usize, Row<'a>>,
    /// The drills with an optional step that the driver does not offer.
    pub left_out: Vec<Script>,
    /// Whether the remaining drills were left out, because no cluster starts.
    has_given_up: bool,
    started: Instant,
}

/// Names a stored drill by what happens in it. One from the user's file may have the same name and
/// other steps.
fn titled(args: &Args, name: &str) -> String {
    match klog_drill::title(name) {
        Some(title) if args.drills.is_none() => format!("{title} ({name})"),
        _ => name.to_owned(),
    }
}

pub fn list(args: &Args, drills: &[Drill]) -> String {
    let pace = Duration::from_millis(args.pace_ms);
    let entry = |drill: &Drill| {
        let lost = if drill.loses == Promise::Read { "a record that was read" } else { "a record" };
        let cause = format!("It loses {lost} with {}:", drill.explanation());
        titled(args, &drill.name)
            + "\n"
            + &wrap("  ", &cause)
            + &Line::of(drill, pace).as_flag(WIDTH)
    };
    let usage =
        "Run a drill by its id, or with its --steps. `conform drill --help` explains the words.\n";
    drills.iter().map(entry).chain([usage.to_owned()]).collect::<Vec<_>>().join("\n")
}

impl Row<'_> {
    /// Whether the records were kept, but nothing has endangered them.
    fn is_vacuous(&self) -> bool {
        self.trial.outcome() == Outcome::Kept && self.trial.decisive().failures_tried.is_empty()
    }

    fn result(&self) -> String {
        let lost = self.trial.count(Outcome::Lost);
        let runs = self.trial.records.len() - self.trial.count(Outcome::NotSetUp);
        match self.trial.outcome() {
            _ if self.is_vacuous() => "kept, without a failure".into(),
            Outcome::Lost if runs > 1 => format!("LOST in {lost} of {runs}"),
            outcome => outcome.words().into(),
        }
    }

    /// Returns the drill if the loss happened as in the model, so that the faults that cause it
    /// there are suspects here. Otherwise returns why they are not.
    fn suspect(&self) -> Result<&Drill, String> {
        let record = self.trial.decisive();
        // `missed` says where the cluster left the model's course, and `early` is a record that was
        // acknowledged before the model would. After either, the loss may have another cause.
        if let Some(why) = &record.missed {
            return Err(format!("the drill was off course: {why}"));
        }
        let drill = self.script.drill().ok_or("typed steps are not compared with the model")?;
        if let Some(early) = record.early {
            return Err(format!("r{early} was acknowledged sooner than in the model"));
        }

        let first_lost = record.lost.iter().filter_map(|value| number(value)).min();
        if let Some(expected) = drill.record
            && first_lost != Some(expected)
        {
            return Err(format!("the model's faults lose r{expected} first"));
        }
        Ok(drill)
    }

    /// Why the drill has neither lost nor kept a record on its course.
    fn why_inconclusive(&self) -> String {
        let why = self.trial.decisive().missed.as_deref().unwrap_or_default();
        format!("{}: {why}", self.trial.outcome().words())
    }

    fn predicted(&self) -> &'static str {
        match self.prediction {
            None => "",
            Some(Prediction::Kept) => "kept",
            Some(Prediction::Lost) => "lost",
            Some(Prediction::Either) => "either",
            Some(_) => "not set up",
        }
    }

    /// Whether the system and its model both have a result, and the two differ.
    fn contradicts_model(&self) -> bool {
        // An attempt that was off course tests no prediction. `NotSetUp` predicts that the drill
        // does not reach its end, so either result contradicts that.
        self.trial.decisive().missed.is_none()
            && matches!(
                (self.trial.outcome(), self.prediction),
                (Outcome::Kept, Some(Prediction::Lost | Prediction::NotSetUp))
                    | (Outcome::Lost, Some(Prediction::Kept | Prediction::NotSetUp))
            )
    }
}

/// Says which records are lost, and whether they had been acknowledged or only read.
fn loss(record: &Record) -> String {
    let (acknowledged, read): (Vec<_>, Vec<_>) =
        record.lost.iter().cloned().partition(|value| record.acknowledged.contains(value));
    let clause = |values: &[String], how: &str| match values {
        [] => None,
        [only] => Some(format!("{only} was {how}, and is gone")),
        [others @ .., last] => {
            Some(format!("{} and {last} were {how}, and are gone", others.join(", ")))
        }
    };

    let mut clauses = Vec::new();
    clauses.extend(clause(&acknowledged, "acknowledged"));
    clauses.extend(clause(&read, "read by a consumer"));
    clauses.join("; ")
}

/// The flag that gives these steps on a command line.
fn typed(line: &Line) -> String {
    format!("--steps {}", quoted(Path::new(&line.to_string())))
}

fn pace_flag(pace_ms: u64) -> Option<String> {
    (pace_ms != PACE_MS).then(|| format!("--pace-ms {pace_ms}"))
}

fn events(record: &Record) -> String {
    let row = |event: &Event| {
        [format!("{:>7.1} s", event.seconds), event.step.clone(), event.then.clone()]
    };
    align(&record.events.iter().map(row).collect::<Vec<_>>(), &[])
}

impl<'a> Report<'a> {
    pub fn new(args: &'a Args, scripts: &'a [Script], protocol: Option<&Protocol>) -> Self {
        let name = |protocol: &Protocol| [vec![protocol.name.clone()], protocol.added()].concat();
        let protocol = protocol.map(|protocol| name(protocol).join("+"));
        Self {
            args,
            scripts,
            system: "the system".into(),
            protocol,
            rows: BTreeMap::new(),
            left_out: Vec::new(),
            has_given_up: false,
            started: Instant::now(),
        }
    }

    /// Adds a row, and shows it as progress.
    pub fn add(&mut self, index: usize, row: Row<'a>) {
        print_error(&format!("conform: {}: {}", row.script.name(), row.result()));
        self.rows.insert(index, row);
    }

    fn rows_with(&self, outcome: Outcome) -> impl Iterator<Item = &Row<'a>> {
        self.rows.values().filter(move |row| row.trial.outcome() == outcome)
    }

    fn inconclusive(&self) -> impl Iterator<Item = &Row<'a>> {
        self.rows.values().filter(|row| !row.trial.outcome().is_conclusive())
    }

    /// Counts the drills of each inconclusive result, as clauses.
    fn doubts(&self) -> Vec<String> {
        let kinds = [
            (Outcome::KeptOffCourse, "kept every record, but went off course"),
            (Outcome::DidNotRecover, "left a cluster that did not recover"),
            (Outcome::NotSetUp, "could not be set up"),
        ];
        let clause = |(outcome, words)| {
            let count = self.rows_with(outcome).count() as u64;
            (count > 0).then(|| format!("{} {words}", counted(count, "drills")))
        };
        kinds.into_iter().filter_map(clause).collect()
    }

    /// The drills that have no row, because the command has not reached them or has failed.
    pub fn unfinished(&self) -> Vec<&str> {
        let without_row = (0..self.scripts.len()).filter(|index| !self.rows.contains_key(index));
        without_row.map(|index| self.scripts[index].name()).collect()
    }

    /// Gives up if no cluster has ever started, although a drill has used up its attempts. Further
    /// drills would only repeat that error.
    pub fn gives_up(&mut self) -> bool {
        let trials = || self.rows.values().map(|row| &row.trial);
        if trials().any(Trial::lacks_cluster) && !trials().any(Trial::has_begun) {
            self.has_given_up = true;
        }
        self.has_given_up
    }

    fn seconds(&self) -> f64 {
        // The sum of no numbers is -0.0, which would be printed with its sign.
        self.rows.values().map(|row| row.trial.seconds).sum::<f64>().abs()
    }

    pub fn verdict(&self) -> Verdict {
        let has_failed = !self.unfinished().is_empty() && !self.has_given_up;
        let failure = if has_failed {
            Some(USAGE)
        } else if self.rows_with(Outcome::Lost).next().is_some() {
            Some(DIFFERS)
        } else {
            None
        };

        let doubts = self.doubts().join("; ");
        let remedy = "a drill has caused no failure; add a pause, cut, kill, stop or move to it";
        Verdict::of(failure)
            .incomplete_if(!doubts.is_empty(), &doubts)
            .vacuous_if(self.rows.values().any(Row::is_vacuous), remedy)
    }

    /// The kinds of failure in the drills that have kept every record.
    fn survived(&self) -> BTreeSet<&'static str> {
        self.rows_with(Outcome::Kept)
            .flat_map(|row| &row.trial.decisive().failures_tried)
            .copied()
            .collect()
    }

    pub fn text(&self) -> String {
        let mut text = self.summary() + "\n" + &self.table();
        let mut parts = vec![self.inconclusive_reasons()];
        parts.extend(self.losses());
        if self.args.verbose || self.args.steps.is_some() {
            parts.extend(self.attempts());
        }

        for part in parts.iter().filter(|part| !part.is_empty()) {
            let _ = write!(text, "\n{part}");
        }
        text
    }

    fn explains_every_drill(&self) -> bool {
        self.args.verbose || self.rows.len() <= MOST_EXPLAINED
    }

    /// Says why drills are inconclusive.
    fn inconclusive_reasons(&self) -> String {
        let mut text = String::new();
        for row in self.inconclusive() {
            let record = row.trial.decisive();
            // A long report skips a drill that merely went off course, unless a step had no effect.
            let is_notable = record.has_idle_step || record.outcome != Outcome::KeptOffCourse;
            if self.explains_every_drill() || is_notable {
                text += &wrap("", &format!("{} {}.", row.script.name(), row.why_inconclusive()));
            }
        }
        text
    }

    /// The paragraphs about the losses, beginning with the one that took the fewest steps. In a
    /// long report, only that one has its details.
    fn losses(&self) -> Vec<String> {
        let mut losses: Vec<_> = self.rows_with(Outcome::Lost).collect();
        losses.sort_by_key(|row| row.trial.decisive().steps.steps.len());
        let detailed = if self.explains_every_drill() { losses.len() } else { 1 };
        let mut parts: Vec<_> = losses.iter().take(detailed).map(|row| self.details(row)).collect();

        let mut others = String::new();
        for row in losses.iter().skip(detailed) {
            let record = row.trial.decisive();
            let mut flags = vec![typed(&record.steps)];
            flags.extend(pace_flag(record.pace_ms));
            let _ = writeln!(others, "{}: {}", row.script.name(), flags.join(" "));
        }
        if !others.is_empty() {
            parts.push("The other losses, with the flags that repeat them:\n".to_owned() + &others);
        }
        parts
    }

    /// A paragraph with the events of each attempt, except for a drill's decisive loss, which
    /// [`Self::losses`] reports.
    fn attempts(&self) -> Vec<String> {
        let mut parts = Vec::new();
        for row in self.rows.values() {
            for (number, record) in (1..).zip(&row.trial.records) {
                let is_decisive_loss =
                    record.outcome == Outcome::Lost && std::ptr::eq(record, row.trial.decisive());
                if is_decisive_loss || record.events.is_empty() {
                    continue;
                }
                let name = row.script.name();
                let outcome = record.outcome.words();
                parts.push(format!("{name}, attempt {number}: {outcome}.\n{}", events(record)));
            }
        }
        parts
    }

    /// Whether records were looked for, and none was missing.
    fn shows_no_loss(&self) -> bool {
        let has = |outcome| self.rows_with(outcome).next().is_some();
        let is_all_readable = has(Outcome::KeptOffCourse) && !has(Outcome::DidNotRecover);
        !has(Outcome::Lost) && (has(Outcome::Kept) || is_all_readable)
    }

    /// The headline, and why the command does not pass. Drills that are off course must not look
    /// like losses, so then the headline comes first.
    fn summary(&self) -> String {
        let verdict = self.verdict();
        let headline = wrap("", &self.headline(&verdict));

        if self.shows_no_loss() && matches!(verdict, Verdict::Incomplete(_)) {
            return headline + &verdict.warning();
        }
        verdict.warning() + &headline
    }

    /// The first paragraph: whether the system has lost a record, and what weakens that result.
    fn headline(&self, verdict: &Verdict) -> String {
        let system = &self.system;
        let drills = counted(self.scripts.len() as u64, "drills");
        let lost = self.rows_with(Outcome::Lost).count();
        // A drill is evidence if it kept every record on its course, and caused some failure.
        let evidence = self.rows_with(Outcome::Kept).filter(|row| !row.is_vacuous()).count();

        let mut text = if lost > 0 {
            format!("{system} LOSES a record in {lost} of {drills}")
        } else if !self.shows_no_loss() {
            format!("{system} has no verdict in {drills}")
        } else if evidence == 0 {
            format!("No loss was seen in {system}, but no drill is evidence")
        } else {
            let tried = named(&self.survived());
            format!(
                "No loss was seen in {system}, with evidence from {evidence} of {drills} (failures \
                 tried: {tried})"
            )
        };

        // Add the inconclusive drills, unless the warning of an incomplete run lists them already.
        if !matches!(verdict, Verdict::Incomplete(_)) {
            for doubt in self.doubts() {
                let _ = write!(text, "; {doubt}");
            }
        }
        let unfinished = self.unfinished().len();
        if unfinished > 0 {
            let why = if self.has_given_up { "no cluster starts" } else { "the driver failed" };
            let _ = write!(text, "; {unfinished} did not run, because {why}");
        }
        let _ = write!(text, ". That took {:.0} s.", self.started.elapsed().as_secs_f64());

        let left_out = self.left_out.len();
        if left_out > 0 {
            let _ =
                write!(text, " A driver that offers both cut and drop-tail gets {left_out} more.");
        }
        let contradictions = self.rows.values().filter(|row| row.contradicts_model()).count();
        if let Some(protocol) = &self.protocol
            && contradictions > 0
        {
            let _ = write!(text, " The model {protocol} is wrong about {contradictions}.");
        }
        text
    }

    fn table(&self) -> String {
        let model = if self.protocol.is_some() { "model" } else { "" };
        let mut rows = vec![["result", model, "seconds", "drill"].map(String::from)];
        for row in self.rows.values() {
            let seconds = format!("{:.0}", row.trial.seconds);
            let drill = titled(self.args, row.script.name());
            rows.push([row.result(), row.predicted().into(), seconds, drill]);
        }
        let seconds_column = 2;
        align(&rows, &[seconds_column])
    }

    /// Describes a loss: its events, the fault that would explain it, and how to repeat it.
    fn details(&self, row: &Row<'_>) -> String {
        let record = row.trial.decisive();
        let session = Duration::from_millis(record.session_ms).as_secs_f64();
        let title = format!(
            "{}: {}. The session timeout was {session:.1} s.",
            titled(self.args, row.script.name()),
            loss(record)
        );
        let cause = match row.suspect() {
            Ok(drill) => drill.explanation(),
            Err(why) => format!("none, because {why}"),
        };
        wrap("", &title)
            + &events(record)
            + &wrap("  suspect ", &cause)
            + &format!("  repeat  {}\n", self.command(&typed(&record.steps), record.pace_ms))
    }

    /// The command that runs this drill alone.
    fn command_of(&self, script: &Script) -> String {
        let (drill, file) = match script {
            Script::Found(drill) => (drill.name.clone(), self.args.drills.as_deref()),
            Script::Typed(line) => (typed(line), None),
        };
        let file = file.map(|file| format!(" --drills {}", quoted(file)));
        self.command(&drill, self.args.pace_ms) + &file.unwrap_or_default()
    }

    fn command(&self, drill: &str, pace_ms: u64) -> String {
        let Args { built_in, driver, .. } = self.args;
        let is_by_cargo =
            std::env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == env!("CARGO_PKG_NAME"));
        let program = if is_by_cargo {
            "cargo run --bin conform --".to_owned()
        } else {
            quoted(Path::new(&std::env::args_os().next().unwrap_or_default()))
        };

        let mut words = vec![program, format!("drill {drill}")];
        words.extend(driver.iter().map(|line| format!("--driver {}", quoted(Path::new(line)))));
        words.extend(built_in.system.map(|system| format!("--system {system:?}").to_lowercase()));
        words.extend(
            built_in.release.iter().map(|release| format!("--release {}", release.number())),
        );
        words.extend(pace_flag(pace_ms));
        words.join(" ")
    }

    pub fn json(&self) -> Value {
        let attempt = |record: &Record| {
            let mut attempt = json!(record);
            attempt["result"] = json!(record.outcome.coarse());
            attempt
        };
        let drill = |row: &Row<'_>| {
            let suspect = row.suspect().ok().filter(|_| row.trial.outcome() == Outcome::Lost);
            let causes =
                |drill: Option<&Drill>| drill.map_or_else(Vec::new, |drill| drill.causes.clone());
            json!({
                "drill": row.script.name(),
                "result": row.trial.outcome().coarse(),
                "outcome": row.trial.outcome(),
                "predicted": row.prediction,
                "causes": causes(row.script.drill()),
                "suspects": causes(suspect),
                "seconds": row.trial.seconds,
                "repeat": self.command_of(row.script),
                "attempts": row.trial.records.iter().map(attempt).collect::<Vec<_>>(),
            })
        };
        json!({
            "schema": "klog-conform-drill/1",
            "system": self.system,
            "protocol": self.protocol,
            "drills": self.rows.values().map(drill).collect::<Vec<_>>(),
            "unfinished": self.unfinished(),
            "left_out": self.left_out.iter().map(Script::name).collect::<Vec<_>>(),
            "seconds": self.seconds(),
        })
    }

    /// The report as JUnit XML, with a test case for each drill. A loss is a failure, an
    /// inconclusive drill is skipped, and one that has not ended is an error. If the command does
    /// not pass although no drill fails, one more test case fails and says why.
    pub fn junit(&self) -> String {
        let verdict = self.verdict();
        let verdict_cases = usize::from(verdict.reason().is_some());
        let failures = self.rows_with(Outcome::Lost).count() + verdict_cases;
        let skipped = self.inconclusive();

        // In this template, `name key=(value) { ... }` is an element, and `@` begins Rust code.
        let file = html! {
            (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
            testsuite name=(self.system) tests=(self.scripts.len() + verdict_cases)
                failures=(failures) errors=(self.unfinished().len())
                skipped=(skipped.count()) time=(format!("{:.3}", self.seconds())) {
                @for row in self.rows.values() {
                    @let record = row.trial.decisive();
                    "\n"
                    testcase name=(row.script.name()) classname=(self.system)
                        time=(format!("{:.3}", row.trial.seconds)) {
                        @match row.trial.outcome() {
                            Outcome::Kept => {},
                            Outcome::Lost => {
                                failure type="loss" message=(loss(record)) { (self.details(row)) }
                            },
                            _ => { skipped message=(row.why_inconclusive()) {} },
                        }
                    }
                }
                @for drill in self.unfinished() {
                    "\n"
                    testcase name=(drill) classname=(self.system) time="0" {
                        error type="unfinished" message="conform ended before this drill did" {}
                    }
                }
                @if let Some(reason) = verdict.reason() {
                    "\n"
                    testcase name="verdict" classname=(self.system) time="0" {
                        failure type=(verdict.word().to_lowercase()) message=(reason) {}
                    }
                }
                "\n"
            }
        };
        file.into_string() + "\n"
    }
}

//! The results of `conform drill`, as text, JSON and JUnit XML.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use klog_check::cli::drill::steps;
use klog_check::cli::invocation::quoted;
use klog_check::screen::wrap;
use klog_drill::drill::{Drill, Promise};
use klog_drill::forecast::Prediction;
use klog_protocol::Protocol;
use klog_sim::reach::named;
use klog_studies::text::{align, counted};
use klog_terms::usage::print_error;
use maud::{PreEscaped, html};
use serde_json::{Value, json};

use super::Args;
use crate::cli::{DIFFERS, USAGE, Verdict};
use crate::drill::attempt::Record;
use crate::drill::trial::{Fate, Trial};

pub struct Row<'a> {
    pub drill: &'a Drill,
    pub trial: Trial,
    pub prediction: Option<Prediction>,
}

pub struct Report<'a> {
    args: &'a Args,
    drills: &'a [Drill],
    pub system: String,
    protocol: Option<String>,
    rows: Vec<Row<'a>>,
}

pub fn list(drills: &[Drill]) -> String {
    let entry = |drill: &Drill| {
        let lost = if drill.loses == Promise::Read { "a record that was read" } else { "a record" };
        let title = format!("{} loses {lost} with {}:", drill.name, drill.explanation());
        wrap("", &title) + &steps(drill)
    };
    drills.iter().map(entry).collect::<Vec<_>>().join("\n")
}

impl Row<'_> {
    /// Whether the records were kept, but nothing has endangered them.
    fn is_vacuous(&self) -> bool {
        self.trial.fate() == Fate::Kept && self.trial.decisive().failures_tried.is_empty()
    }

    fn result(&self) -> String {
        let lost = self.trial.count(Fate::Lost);
        match (self.trial.fate(), lost + self.trial.count(Fate::Kept)) {
            _ if self.is_vacuous() => "kept, without a failure".into(),
            (Fate::Kept, _) => "kept".into(),
            (Fate::Lost, 1) => "LOST".into(),
            (Fate::Lost, runs) => format!("LOST in {lost} of {runs}"),
            (Fate::NotSetUp, _) => "could not be set up".into(),
        }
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
        matches!(
            (self.trial.fate(), self.prediction),
            (Fate::Kept, Some(Prediction::Lost | Prediction::NotSetUp))
                | (Fate::Lost, Some(Prediction::Kept | Prediction::NotSetUp))
        )
    }
}

/// Says which records are lost, and what the clients were told of them.
fn loss(record: &Record) -> String {
    let fate = |value: &&str| {
        let was_acknowledged = record.acknowledged.contains(*value);
        format!(
            "{value} was {}",
            if was_acknowledged { "acknowledged" } else { "read by a consumer" }
        )
    };
    let lost = record.lost();
    let fates: Vec<String> = lost.iter().map(fate).collect();
    format!("{}, and {} gone", fates.join(", "), if lost.len() == 1 { "is" } else { "are" })
}

fn events(record: &Record) -> String {
    let row = |event: &crate::drill::attempt::Event| {
        [format!("{:>7.1} s", event.seconds), event.step.clone(), event.then.clone()]
    };
    align(&record.events.iter().map(row).collect::<Vec<_>>(), &[])
}

impl<'a> Report<'a> {
    pub fn new(args: &'a Args, drills: &'a [Drill], protocol: Option<&Protocol>) -> Self {
        let name = |protocol: &Protocol| [vec![protocol.name.clone()], protocol.added()].concat();
        let protocol = protocol.map(|protocol| name(protocol).join("+"));
        Self { args, drills, system: "the system".into(), protocol, rows: Vec::new() }
    }

    /// Adds a row, and shows it as progress.
    pub fn add(&mut self, row: Row<'a>) {
        print_error(&format!("conform: {}: {}", row.drill.name, row.result()));
        self.rows.push(row);
    }

    fn with(&self, fate: Fate) -> impl Iterator<Item = &Row<'a>> {
        self.rows.iter().filter(move |row| row.trial.fate() == fate)
    }

    /// The drills that have no row, because the command has not reached them or has failed.
    fn unfinished(&self) -> &[Drill] {
        &self.drills[self.rows.len()..]
    }

    fn seconds(&self) -> f64 {
        self.rows.iter().map(|row| row.trial.seconds).sum::<f64>().abs()
    }

    pub fn verdict(&self) -> Verdict {
        let unfinished = self.unfinished().first().map(|_| USAGE);
        let loss = self.with(Fate::Lost).next().map(|_| DIFFERS);
        let missed = self.with(Fate::NotSetUp).count() as u64;
        let not_set_up = format!("{} could not be set up", counted(missed, "drills"));
        let spared = "a drill has caused no failure; add a pause, kill, stop or move to it";
        Verdict::of(unfinished.or(loss))
            .incomplete_if(missed > 0, &not_set_up)
            .vacuous_if(self.rows.iter().any(Row::is_vacuous), spared)
    }

    /// The kinds of failure in the drills that have kept every record.
    fn survived(&self) -> BTreeSet<&'static str> {
        self.with(Fate::Kept)
            .flat_map(|row| &row.trial.decisive().failures_tried)
            .copied()
            .collect()
    }

    pub fn text(&self) -> String {
        let mut text = wrap("", &self.headline()) + "\n" + &self.table();
        for row in self.with(Fate::NotSetUp) {
            let why = row.trial.decisive().missed.as_deref().unwrap_or_default();
            let line = format!("{} could not be set up: {why}.", row.drill.name);
            let _ = write!(text, "\n{}", wrap("", &line));
        }
        for row in self.with(Fate::Lost) {
            let _ = write!(text, "\n{}", self.details(row));
        }
        for row in self.rows.iter().filter(|_| self.args.verbose) {
            for (number, record) in (1..).zip(&row.trial.records) {
                let missed = record.missed.as_deref().unwrap_or("it reached its end");
                let title = format!("{}, attempt {number}: {missed}.", row.drill.name);
                let _ = write!(text, "\n{}{}", wrap("", &title), events(record));
            }
        }
        text
    }

    fn headline(&self) -> String {
        let count = |fate| self.with(fate).count();
        let (system, drills) = (&self.system, counted(self.drills.len() as u64, "drills"));
        let mut text = match (count(Fate::Lost), count(Fate::Kept)) {
            (0, 0) => format!("{system} has no verdict in {drills}"),
            (0, kept) => {
                let tried = named(&self.survived());
                format!(
                    "{system} keeps every record in {kept} of {drills} (failures tried: {tried})"
                )
            }
            (lost, _) => format!("{system} LOSES a record in {lost} of {drills}"),
        };
        let others = [
            (count(Fate::NotSetUp), "could not be set up"),
            (self.unfinished().len(), "did not run, because the driver failed"),
        ];
        for (drills, fate) in others.into_iter().filter(|other| other.0 > 0) {
            let _ = write!(text, "; {drills} {fate}");
        }
        let _ = write!(text, ". That took {:.0} s.", self.seconds());
        let contradictions = self.rows.iter().filter(|row| row.contradicts_model()).count();
        if let (Some(protocol), 1..) = (&self.protocol, contradictions) {
            let _ = write!(text, " The model {protocol} is wrong about {contradictions}.");
        }
        text
    }

    fn table(&self) -> String {
        let model = if self.protocol.is_some() { "model" } else { "" };
        let mut rows = vec![["drill", "seconds", "result", model].map(String::from)];
        for row in &self.rows {
            let seconds = format!("{:.0}", row.trial.seconds);
            rows.push([row.drill.name.clone(), seconds, row.result(), row.predicted().into()]);
        }
        align(&rows, &[1])
    }

    fn details(&self, row: &Row<'_>) -> String {
        let record = row.trial.decisive();
        let session = Duration::from_millis(record.session_ms).as_secs_f64();
        let title = format!(
            "{}: {}. The session timeout was {session:.1} s.",
            row.drill.name,
            loss(record)
        );
        let cause = match &record.missed {
            Some(why) => format!("perhaps none that is known, because {why}"),
            None => row.drill.explanation(),
        };
        wrap("", &title)
            + &events(record)
            + &wrap("  suspect ", &cause)
            + &format!("  repeat  {}\n", self.command(row.drill))
    }

    /// The command that runs this drill alone.
    fn command(&self, drill: &Drill) -> String {
        let Args { built_in, driver, drills, pace_ms, .. } = self.args;
        let is_by_cargo =
            std::env::var_os("CARGO_PKG_NAME").is_some_and(|name| name == "klog-conform");
        let features = if cfg!(feature = "mutants") { " --features mutants" } else { "" };
        let mut words = vec![if is_by_cargo {
            format!("cargo run{features} --bin conform --")
        } else {
            quoted(Path::new(&std::env::args_os().next().unwrap_or_default()))
        }];
        words.push(format!("drill {}", drill.name));
        words.extend(driver.iter().map(|line| format!("--driver {}", quoted(Path::new(line)))));
        words.extend(built_in.system.map(|system| format!("--system {system:?}").to_lowercase()));
        words.extend(
            built_in.release.iter().map(|release| format!("--release {}", release.number())),
        );
        words.extend(built_in.mutant_flags());
        words.extend(drills.iter().map(|file| format!("--drills {}", quoted(file))));
        words.extend((*pace_ms != super::PACE_MS).then(|| format!("--pace-ms {pace_ms}")));
        words.join(" ")
    }

    pub fn json(&self) -> Value {
        let attempt = |record: &Record| {
            let mut attempt = json!(record);
            attempt["result"] = json!(Fate::of(record));
            attempt["lost"] = json!(record.lost());
            attempt
        };
        let drill = |row: &Row<'_>| {
            json!({
                "drill": row.drill.name,
                "result": row.trial.fate(),
                "predicted": row.prediction,
                "causes": row.drill.causes,
                "seconds": row.trial.seconds,
                "repeat": self.command(row.drill),
                "attempts": row.trial.records.iter().map(attempt).collect::<Vec<_>>(),
            })
        };
        json!({
            "schema": "klog-conform-drill/1",
            "system": self.system,
            "protocol": self.protocol,
            "drills": self.rows.iter().map(drill).collect::<Vec<_>>(),
            "unfinished": self.unfinished().iter().map(|drill| &drill.name).collect::<Vec<_>>(),
            "seconds": self.seconds(),
        })
    }

    /// A drill that could not be set up is skipped, and one that has not ended is an error. If
    /// the command does not pass although no drill fails, one more test case fails and says why.
    pub fn junit(&self) -> String {
        let verdict = self.verdict();
        let more = usize::from(verdict.reason().is_some());
        let failures = self.with(Fate::Lost).count() + more;
        let skipped = self.with(Fate::NotSetUp);
        let file = html! {
            (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
            testsuite name=(self.system) tests=(self.drills.len() + more) failures=(failures)
                errors=(self.unfinished().len())
                skipped=(skipped.count()) time=(format!("{:.3}", self.seconds())) {
                @for row in &self.rows {
                    @let record = row.trial.decisive();
                    "\n"
                    testcase name=(row.drill.name) classname=(self.system)
                        time=(format!("{:.3}", row.trial.seconds)) {
                        @match row.trial.fate() {
                            Fate::Kept => {},
                            Fate::Lost => {
                                failure type="loss" message=(loss(record)) { (self.details(row)) }
                            },
                            Fate::NotSetUp => { skipped message=[&record.missed] {} },
                        }
                    }
                }
                @for drill in self.unfinished() {
                    "\n"
                    testcase name=(drill.name) classname=(self.system) time="0" {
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

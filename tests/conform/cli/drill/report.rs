//! The results of `conform drill`, as text, JSON and JUnit XML.

use std::fmt::Write as _;
use std::path::Path;
use std::time::Duration;

use klog_check::cli::drill::steps;
use klog_check::cli::invocation::quoted;
use klog_check::screen::wrap;
use klog_drill::drill::{Drill, Promise};
use klog_drill::forecast::Prediction;
use klog_model::open::protocol::Protocol;
use klog_model::open::search::text::{align, counted};
use klog_trace::open::usage::print_error;
use maud::{PreEscaped, html};
use serde_json::json;

use super::Args;
use crate::open::cli::{DIFFERS, Format, NOT_SET_UP, USAGE};
use crate::open::drill::attempt::Record;
use crate::open::drill::trial::{Trial, Verdict};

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
    fn result(&self) -> String {
        let lost = self.trial.count(Verdict::Lost);
        match (self.trial.verdict(), lost + self.trial.count(Verdict::Kept)) {
            (Verdict::Kept, _) => "kept".into(),
            (Verdict::Lost, 1) => "LOST".into(),
            (Verdict::Lost, runs) => format!("LOST in {lost} of {runs}"),
            (Verdict::NotSetUp, _) => "could not be set up".into(),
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

    /// Whether the system and its model both have a verdict, and the two differ.
    fn contradicts_model(&self) -> bool {
        matches!(
            (self.trial.verdict(), self.prediction),
            (Verdict::Kept, Some(Prediction::Lost | Prediction::NotSetUp))
                | (Verdict::Lost, Some(Prediction::Kept | Prediction::NotSetUp))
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
    let row = |event: &crate::open::drill::attempt::Event| {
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

    fn with(&self, verdict: Verdict) -> impl Iterator<Item = &Row<'a>> {
        self.rows.iter().filter(move |row| row.trial.verdict() == verdict)
    }

    /// The drills that have no row, because the command has not reached them or has failed.
    fn unfinished(&self) -> &[Drill] {
        &self.drills[self.rows.len()..]
    }

    fn seconds(&self) -> f64 {
        self.rows.iter().map(|row| row.trial.seconds).sum::<f64>().abs()
    }

    pub fn exit(&self) -> u8 {
        let has = |verdict| self.with(verdict).next().is_some();
        match (has(Verdict::Lost), has(Verdict::NotSetUp)) {
            _ if !self.unfinished().is_empty() => USAGE,
            (true, _) => DIFFERS,
            (false, true) => NOT_SET_UP,
            (false, false) => 0,
        }
    }

    pub fn text(&self) -> String {
        if self.args.format == Format::Json {
            return self.json();
        }
        let mut text = wrap("", &self.headline()) + "\n" + &self.table();
        for row in self.with(Verdict::NotSetUp) {
            let why = row.trial.decisive().missed.as_deref().unwrap_or_default();
            let line = format!("{} could not be set up: {why}.", row.drill.name);
            let _ = write!(text, "\n{}", wrap("", &line));
        }
        for row in self.with(Verdict::Lost) {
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
        let count = |verdict| self.with(verdict).count();
        let (system, drills) = (&self.system, counted(self.drills.len() as u64, "drills"));
        let mut text = match (count(Verdict::Lost), count(Verdict::Kept)) {
            (0, 0) => format!("{system} has no verdict in {drills}"),
            (0, kept) => format!("{system} keeps every record in {kept} of {drills}"),
            (lost, _) => format!("{system} LOSES a record in {lost} of {drills}"),
        };
        let others = [
            (count(Verdict::NotSetUp), "could not be set up"),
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

    fn json(&self) -> String {
        let attempt = |record: &Record| {
            let mut attempt = json!(record);
            attempt["result"] = json!(Verdict::of(record));
            attempt["lost"] = json!(record.lost());
            attempt
        };
        let drill = |row: &Row<'_>| {
            json!({
                "drill": row.drill.name,
                "result": row.trial.verdict(),
                "predicted": row.prediction,
                "causes": row.drill.causes,
                "seconds": row.trial.seconds,
                "repeat": self.command(row.drill),
                "attempts": row.trial.records.iter().map(attempt).collect::<Vec<_>>(),
            })
        };
        let document = json!({
            "schema": "klog-conform-drill/1",
            "system": self.system,
            "protocol": self.protocol,
            "drills": self.rows.iter().map(drill).collect::<Vec<_>>(),
            "unfinished": self.unfinished().iter().map(|drill| &drill.name).collect::<Vec<_>>(),
            "seconds": self.seconds(),
            "exit": self.exit(),
        });
        format!("{document}\n")
    }

    /// A drill that could not be set up is skipped, and one that has not ended is an error.
    pub fn junit(&self) -> String {
        let (failures, skipped) = (self.with(Verdict::Lost), self.with(Verdict::NotSetUp));
        let file = html! {
            (PreEscaped("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n"))
            testsuite name=(self.system) tests=(self.drills.len()) failures=(failures.count())
                errors=(self.unfinished().len())
                skipped=(skipped.count()) time=(format!("{:.3}", self.seconds())) {
                @for row in &self.rows {
                    @let record = row.trial.decisive();
                    "\n"
                    testcase name=(row.drill.name) classname=(self.system)
                        time=(format!("{:.3}", row.trial.seconds)) {
                        @match row.trial.verdict() {
                            Verdict::Kept => {},
                            Verdict::Lost => {
                                failure type="loss" message=(loss(record)) { (self.details(row)) }
                            },
                            Verdict::NotSetUp => { skipped message=[&record.missed] {} },
                        }
                    }
                }
                @for drill in self.unfinished() {
                    "\n"
                    testcase name=(drill.name) classname=(self.system) time="0" {
                        error type="unfinished" message="conform ended before this drill did" {}
                    }
                }
                "\n"
            }
        };
        file.into_string() + "\n"
    }
}

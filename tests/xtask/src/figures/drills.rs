//! The figure of the drills on real systems, which is also stored for `check site`.
//!
//! Each command runs all drills on one system, and prints a JSON report.

use serde_json::{Value, json};

use super::markdown::{Table, verbatim};
use super::reading::entries;
use super::{Figure, Kind, Reader};

/// The file of [`klog_drill::catalogue::OBSERVED`], relative to the checkout.
pub const OBSERVED_PATH: &str = "model/drill/observed.csv";

// The exit codes of `conform drill`.
const OK: i32 = 0;
const INCOMPLETE: i32 = 3;
const RECORD_LOST: i32 = 17;

pub(super) const FIGURE: Figure = Figure {
    name: "drill",
    commands: &[
        "conform drill --repeat 3 --jobs 3 --system klog",
        "conform drill --repeat 3 --jobs 3 --system fluss",
        "conform drill --repeat 3 --jobs 3 --system kafka --release 0.10.2.2",
        "conform drill --repeat 3 --jobs 3 --system kafka --release 0.11.0.3",
        "conform drill --repeat 3 --jobs 3 --system kafka --release 3.9.1",
        "conform drill --repeat 3 --jobs 3 --system kafka --release 4.4.0",
        "conform drill --repeat 3 --jobs 6 --driver tests/drivers/jetstream.py",
        "conform drill --repeat 3 --jobs 6 --driver tests/drivers/valkey.py",
    ],
    kind: Kind::Clusters,
    // A drill that is off course and a loss are results too.
    exits: &[OK, INCOMPLETE, RECORD_LOST],
    reader: Reader::Json(read),
    sentence: "Each system got the same {/count} drills.\n\n{/systems}",
    total: "{/count} drills ran on klog, Fluss, Kafka, NATS and Valkey.",
    table: Some(Table {
        list: "/losses",
        columns: &[("drill", "/0"), ("loses a record on", "/1")],
        sums: false,
    }),
};

/// The system of each command.
const SYSTEMS: [&str; 8] = [
    "klog",
    "Fluss 0.9.1",
    "Kafka 0.10.2",
    "Kafka 0.11",
    "Kafka 3.9",
    "Kafka 4.4",
    "NATS",
    "Valkey",
];

/// An outcome's id in a report, its word in the stored file, and its words in the page.
#[derive(PartialEq)]
struct Outcome {
    id: &'static str,
    stored: &'static str,
    shown: &'static str,
}

const OUTCOMES: [Outcome; 5] = [
    Outcome { id: "lost", stored: "lost", shown: "lost" },
    Outcome { id: "kept", stored: "kept", shown: "kept" },
    Outcome { id: "kept-off-course", stored: "off course", shown: "kept off course" },
    Outcome { id: "did-not-recover", stored: "stuck", shown: "not recovered" },
    Outcome { id: "not-set-up", stored: "–", shown: "not set up" },
];

/// The text for [`OBSERVED_PATH`], if these are the values of the drills.
pub fn observed(values: &Value) -> Option<&str> {
    values["observed"].as_str()
}

/// Turns the reports, in the order of `SYSTEMS`, into the figure's values: a summary of each
/// system, the table of losses, and the text of the stored CSV file.
fn read(reports: &[Value]) -> Result<Value, String> {
    // The exit code of a loss hides that of a driver that fails later, so look for drills that did
    // not run. `entries` fails for an empty list.
    if let Some(report) = reports.iter().find(|report| entries(report, "unfinished").is_ok()) {
        return Err(format!("the driver of {} has failed", report["system"]));
    }

    // The first report is klog's, and its drills are the rows.
    let drills = entries(&reports[0], "drills")?.iter().map(|trial| trial["drill"].as_str());
    let drills: Vec<&str> = drills.collect::<Option<_>>().ok_or("a drill lacks its name")?;
    let trials_in = |report| drills.iter().map(|drill| Trial::read(report, drill)).collect();
    let trials_by_system: Vec<Vec<Trial<'_>>> =
        reports.iter().map(trials_in).collect::<Result<_, _>>()?;
    let systems = || SYSTEMS.iter().zip(&trials_by_system);

    let mut losses: Vec<Loss<'_>> = Vec::new();
    let mut lines = vec![format!("drill,{}\n", SYSTEMS.join(","))];
    for (index, drill) in drills.iter().enumerate() {
        let words: Vec<_> = systems().map(|(_, trials)| trials[index].outcome.stored).collect();
        lines.push(format!("{drill},{}\n", words.join(",")));

        let losers = systems().filter_map(|(system, trials)| trials[index].loss_on(system));
        let losers = losers.collect::<Vec<_>>().join(", ");
        // Drills have the same title if all brokers fail in them, and only the order of their
        // return differs. They share a row of the table if the same systems lose a record.
        let title = klog_drill::title(drill).unwrap_or_default();
        match losses.iter_mut().find(|loss| loss.title == title && loss.systems == losers) {
            Some(loss) => loss.drills.push(drill),
            None if losers.is_empty() => {}
            None => losses.push(Loss { title, drills: vec![drill], systems: losers }),
        }
    }

    let losses: Vec<_> = losses.iter().map(Loss::row).collect();
    let summaries: Vec<_> = systems().map(|(system, trials)| summary(system, trials)).collect();
    let systems = verbatim(&summaries.join("\n"));
    let observed = lines.concat();
    Ok(json!({"count": drills.len(), "systems": systems, "losses": losses, "observed": observed}))
}

/// A row of the table of losses: drills with one title, and the systems that lose a record in them.
struct Loss<'a> {
    title: &'a str,
    drills: Vec<&'a str>,
    systems: String,
}

impl Loss<'_> {
    fn row(&self) -> [Value; 2] {
        let drill = format!("{} (`{}`)", self.title, self.drills.join("`, `"));
        [verbatim(&drill), verbatim(&self.systems)]
    }
}

/// Counts a system's outcomes, and names the drills in which its model is wrong.
fn summary(system: &str, trials: &[Trial<'_>]) -> String {
    let counts = OUTCOMES.iter().filter_map(|outcome| {
        let count = trials.iter().filter(|trial| trial.outcome == outcome).count();
        (count > 0).then(|| format!("{count} {}", outcome.shown))
    });
    let line = format!("- **{system}:** {}.", counts.collect::<Vec<_>>().join(", "));
    let unexpected = trials.iter().filter(|trial| trial.contradicts_model());
    let unexpected: Vec<_> = unexpected.map(|trial| format!("`{}`", trial.drill)).collect();
    if unexpected.is_empty() {
        return line;
    }
    format!("{line} Its model predicts otherwise for {}.", unexpected.join(", "))
}

/// What a drill did on one system.
struct Trial<'a> {
    drill: &'a str,
    outcome: &'static Outcome,
    predicted: Option<&'a str>,
    /// The runs that were set up, and those of them that lost a record.
    runs: usize,
    losses: usize,
}

impl<'a> Trial<'a> {
    /// A report leaves out the drills with a step that its driver does not offer.
    fn read(report: &'a Value, drill: &'a str) -> Result<Self, String> {
        let trial = entries(report, "drills")?.iter().find(|trial| trial["drill"] == drill);
        let trial = trial.unwrap_or(&Value::Null);
        let outcome = if trial.is_null() { Some("not-set-up") } else { trial["outcome"].as_str() };
        let outcome = OUTCOMES.iter().find(|known| Some(known.id) == outcome);
        let runs = || trial["attempts"].as_array().into_iter().flatten().map(|run| &run["outcome"]);
        Ok(Self {
            drill,
            outcome: outcome.ok_or_else(|| format!("{drill} ends as {}", trial["outcome"]))?,
            predicted: trial["predicted"].as_str(),
            runs: runs().filter(|outcome| *outcome != "not-set-up").count(),
            losses: runs().filter(|outcome| *outcome == "lost").count(),
        })
    }

    fn loss_on(&self, system: &str) -> Option<String> {
        match (self.losses, self.runs) {
            (0, _) => None,
            // The commands repeat a loss three times, so this is the usual case.
            (3, 3) => Some(system.to_owned()),
            (losses, runs) => Some(format!("{system} ({losses} of {runs} runs)")),
        }
    }

    /// A drill that was not set up tests no prediction, and "either" allows both results.
    fn contradicts_model(&self) -> bool {
        match self.predicted {
            _ if self.runs == 0 => false,
            None | Some("either") => false,
            Some("lost") => self.losses == 0,
            Some("kept") => self.losses > 0 || self.outcome.id == "did-not-recover",
            // The remaining prediction is that the drill cannot be set up.
            Some(_) => self.losses > 0 || self.outcome.id == "kept",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(predicted: &str, outcomes: &[&str]) -> Value {
        let attempts: Vec<_> = outcomes.iter().map(|outcome| json!({"outcome": outcome})).collect();
        let trial = json!({
            "drill": "X1", "outcome": outcomes[0], "predicted": predicted, "attempts": attempts,
        });
        json!({"drills": [trial], "unfinished": []})
    }

    #[test]
    fn the_page_and_the_stored_file_have_each_system() {
        let mut reports = [
            report("kept", &["kept"]),
            report("lost", &["not-set-up"]),
            report("lost", &["kept"]),
            report("either", &["kept"]),
            report("kept", &["lost", "kept", "lost"]),
            report("lost", &["lost"; 3]),
            report("lost", &["kept-off-course"]),
            report("kept", &["kept"]),
        ];
        reports[6]["drills"][0]["predicted"].take();
        reports[7]["drills"][0]["drill"] = json!("another");
        let values = read(&reports).unwrap();
        let page = "\
            Each system got the same 1 drills.\n\n\
            - **klog:** 1 kept.\n\
            - **Fluss 0.9.1:** 1 not set up.\n\
            - **Kafka 0.10.2:** 1 kept. Its model predicts otherwise for `X1`.\n\
            - **Kafka 0.11:** 1 kept.\n\
            - **Kafka 3.9:** 1 lost. Its model predicts otherwise for `X1`.\n\
            - **Kafka 4.4:** 1 lost.\n\
            - **NATS:** 1 kept off course.\n\
            - **Valkey:** 1 not set up.\n\n\
            | drill | loses a record on |\n\
            | --- | --- |\n\
            | a leader skips an epoch (`X1`) | Kafka 3.9 (2 of 3 runs), Kafka 4.4 |\n";
        assert_eq!(FIGURE.full(&values), page);
        let header = klog_drill::catalogue::OBSERVED.lines().next().unwrap();
        assert_eq!(
            observed(&values).unwrap(),
            format!("{header}\nX1,kept,–,kept,kept,lost,lost,off course,–\n")
        );
        assert_eq!(read(&reports[..4]).unwrap()["losses"], json!([]));

        reports[5]["unfinished"] = json!(["X1-read"]);
        assert!(read(&reports).is_err());
    }

    #[test]
    fn the_orders_of_an_outage_share_a_row_if_they_end_alike() {
        let trial = |drill: &str, runs: usize| {
            let attempts = vec![json!({"outcome": "lost"}); runs];
            json!({"drill": drill, "outcome": "lost", "attempts": attempts})
        };
        let trials = [trial("outage-123", 3), trial("outage-132", 1), trial("outage-213", 3)];
        let page = FIGURE.full(&read(&[json!({"drills": trials})]).unwrap());
        assert!(page.contains("(`outage-123`, `outage-213`) | klog |\n"), "{page}");
        assert!(page.ends_with("(`outage-132`) | klog (1 of 1 runs) |\n"), "{page}");
    }
}

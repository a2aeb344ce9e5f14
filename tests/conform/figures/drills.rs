//! The figure of the drills on real systems, which is also stored for `check site`.

use serde_json::{Value, json};

use super::markdown::{Table, verbatim};
use super::reading::entries;
use super::{Figure, Kind, Reader};

/// The file of [`klog_drill::catalogue::OBSERVED`], relative to the checkout.
pub const OBSERVED_PATH: &str = "model/drill/observed.csv";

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
    // A drill that is off course (3) and a loss (17) are results too.
    exits: &[0, 3, 17],
    reader: Reader::Json(read),
    sentence: "Of {/count} drills, these {rows} lose a record on some system, or in its model.",
    total: "{/count} drills ran on klog, Fluss, Kafka, NATS and Valkey.",
    table: Some(Table { list: "/drills", columns: &COLUMNS, sums: false }),
};

const COLUMNS: [(&str, &str); 9] = [
    ("drill", "/0"),
    ("klog", "/1"),
    ("Fluss 0.9.1", "/2"),
    ("Kafka 0.10.2", "/3"),
    ("Kafka 0.11", "/4"),
    ("Kafka 3.9", "/5"),
    ("Kafka 4.4", "/6"),
    ("NATS", "/7"),
    ("Valkey", "/8"),
];

/// The text for [`OBSERVED_PATH`], if these are the values of the drills.
pub fn observed(values: &Value) -> Option<&str> {
    values["observed"].as_str()
}

fn read(systems: &[Value]) -> Result<Value, String> {
    // The exit code of a loss hides that of a driver that fails later.
    if let Some(system) = systems.iter().find(|system| entries(system, "unfinished").is_ok()) {
        return Err(format!("the driver of {} has failed", system["system"]));
    }
    let left_out = json!({"outcome": "not-set-up"});
    let mut rows = Vec::new();
    let mut lines = vec![COLUMNS.map(|(heading, _)| heading).join(",")];
    for drill in entries(&systems[0], "drills")? {
        let name = word(drill, "drill")?;
        let mut row = vec![format!("{} (`{name}`)", klog_drill::title(name).unwrap_or_default())];
        let mut line = vec![name];
        for system in systems {
            let trials = entries(system, "drills")?;
            let trial =
                trials.iter().find(|trial| trial["drill"] == drill["drill"]).unwrap_or(&left_out);
            row.push(cell(trial)?);
            line.push(word(trial, "outcome")?);
        }
        if row[1..].iter().any(|cell| cell.contains("lost")) {
            rows.push(row.iter().map(|cell| verbatim(cell)).collect::<Vec<_>>());
        }
        lines.push(line.join(","));
    }
    Ok(json!({"count": lines.len() - 1, "drills": rows, "observed": lines.join("\n") + "\n"}))
}

fn word<'a>(trial: &'a Value, field: &str) -> Result<&'a str, String> {
    let word = trial[field].as_str().ok_or_else(|| format!("a drill lacks `{field}`"))?;
    Ok(match word {
        "not-set-up" => "–",
        "kept-off-course" => "off course",
        "did-not-recover" => "stuck",
        other => other,
    })
}

/// What a drill did on one system, and the prediction of its model if that differs.
fn cell(trial: &Value) -> Result<String, String> {
    let attempts = trial["attempts"].as_array().into_iter().flatten();
    let runs: Vec<_> = attempts.filter(|attempt| attempt["outcome"] != "not-set-up").collect();
    let lost = runs.iter().filter(|run| run["outcome"] == "lost").count();
    let result = match (lost, runs.len()) {
        (0, _) => word(trial, "outcome")?.to_owned(),
        (3, 3) => "**lost**".to_owned(),
        (lost, runs) => format!("**lost** in {lost} of {runs}"),
    };
    if trial["predicted"].is_null() || trial["predicted"] == trial["outcome"] {
        return Ok(result);
    }
    Ok(format!("{result} / {}", word(trial, "predicted")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn system(fates: &[&str]) -> Value {
        let attempts: Vec<_> = fates.iter().map(|fate| json!({"outcome": fate})).collect();
        let trial =
            json!({"drill": "X1", "outcome": fates[0], "predicted": "lost", "attempts": attempts});
        json!({"drills": [trial], "unfinished": []})
    }

    #[test]
    fn the_table_and_the_stored_file_have_each_system() {
        let kept = &["kept"][..];
        let fates = [
            kept,
            &["not-set-up"],
            kept,
            kept,
            &["lost", "kept", "lost"],
            &["lost"; 3],
            &["kept-off-course"],
            kept,
        ];
        let mut systems = fates.map(system);
        systems[6]["drills"][0]["predicted"].take();
        systems[7]["drills"][0]["drill"] = json!("another");
        let values = read(&systems).unwrap();
        let row = "| a leader skips an epoch (`X1`) | kept / lost | – / lost | kept / lost \
                   | kept / lost | **lost** in 2 of 3 | **lost** | off course | – |";
        assert_eq!(FIGURE.full(&values).lines().last(), Some(row));
        let header = klog_drill::catalogue::OBSERVED.lines().next().unwrap();
        assert_eq!(
            observed(&values).unwrap(),
            format!("{header}\nX1,kept,–,kept,kept,lost,lost,off course,–\n")
        );

        let harmless = read(&systems[6..7]).unwrap();
        assert_eq!((&harmless["count"], &harmless["drills"]), (&json!(1), &json!([])));

        systems[5]["unfinished"] = json!(["X1-read"]);
        assert!(read(&systems).is_err());
    }
}

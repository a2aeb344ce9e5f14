//! Runs `klog compare` on the logs of the old and the new leader after an unclean election in
//! Kafka.
//!
//! The Java program that runs Kafka stages the election, and returns a *story*: the data folders of
//! the `old` and the `elected` leader, and what a consumer read `before` and `after`. The *sides*
//! of a partition are its two folders in that order.

use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::binary::{self, difference, list, number};
use crate::java::{self, Kafka};
use crate::{dump_log_segments, files};

#[test]
#[ignore = "needs Java"]
fn compare_names_the_records_that_an_unclean_election_took_from_consumers() {
    let mut kafka = Kafka::start("election", java::LATEST);
    let story = kafka.ask(&json!(["elect uncleanly"]));
    // The old leader is stopped and the new one is running, as an operator would find them.
    let sides = |name: &str| {
        ["old", "elected"].map(|side| Path::new(story[side].as_str().unwrap()).join(name))
    };
    let untouched = files::state(&sides("")[0]);

    // A record is lost if a consumer read it before the election, and not after. The report and the
    // exports must have exactly those records.
    let mut predicted = json!({});
    for (name, before) in story["before"].as_object().unwrap() {
        let still = list(&story["after"][name]["records"]);
        let lost = list(&before["records"]).iter().filter(|record| !still.contains(record));
        let lost = lost.cloned().collect::<Vec<_>>();
        assert_eq!(lost.is_empty(), name == "nothing-lost-0", "the story of {name}");

        let cut = check_report(&sides(name), &lost);
        if !lost.is_empty() {
            predicted[name] = cut.into();
            check_exports(&mut kafka, &sides(name), &lost);
            check_lines(&kafka, &sides(name), &lost, name == "plain-0");
        }

        // If nothing is lost, the old leader has nothing to truncate.
        assert!(!lost.is_empty() || cut.is_none_or(|cut| before["end"] == cut), "{name}: {cut:?}");
        println!("{name}: {} records lost, cut predicted at {cut:?}", lost.len());
    }
    assert!(untouched == files::state(&sides("")[0]), "changed by reading");

    // Kafka restarts the old leader, which must truncate where klog has predicted.
    assert_eq!(kafka.ask(&json!(["bring back"])), predicted, "Kafka's cuts, and klog's");
    for name in story["before"].as_object().unwrap().keys() {
        let (status, report) = compare(&sides(name), &[]);
        assert_eq!(report["ranges"], json!([]), "{name}, in sync again");
        // The old leader's checkpoint may still hold its high watermark from before the truncation.
        // In that case `klog compare` still reports the loss.
        let tells_of_loss = report["notes"].to_string().contains(" gone");
        assert!(!tells_of_loss || predicted.get(name).is_some(), "{report}");
        assert_eq!(status, Some(tells_of_loss.into()), "{report}");
    }
}

/// Runs `klog compare`, and returns its exit code and its report.
fn compare([first, second]: &[PathBuf; 2], options: &[&str]) -> (Option<i32>, Value) {
    let output =
        binary::klog("compare", &[first, second], &[&["--format", "json"], options].concat());
    let report = serde_json::from_slice(&output.stdout);
    (output.status.code(), report.unwrap_or_else(|_| panic!("no report in {output:?}")))
}

/// Checks the report for both orders of the folders, and returns the old leader's truncation
/// offset.
fn check_report(sides: &[PathBuf; 2], lost: &[Value]) -> Option<i64> {
    let offsets = lost.iter().map(|record| number(&record["offset"])).collect::<Vec<_>>();
    let reversed = [sides[1].clone(), sides[0].clone()];

    // `old` and `elected` are the positions of the two leaders among the arguments.
    let cuts = [(sides, 0, 1), (&reversed, 1, 0)].map(|(folders, old, elected)| {
        let (status, report) = compare(folders, &[]);
        assert_eq!(report["leader"], elected, "{report}");
        assert_eq!(status, Some(i32::from(!lost.is_empty())), "{report}");
        let mut named = Vec::new();
        for range in list(&report["ranges"]).iter().filter(|range| range["fate"] == "lost") {
            let from = number(&range["first"]);
            let to = number(&range["last"]);
            assert_eq!(range["on"], json!([old]), "{report}");
            assert_eq!(range["records"], to - from + 1, "{report}");
            for record in
                lost.iter().filter(|record| (from..=to).contains(&number(&record["offset"])))
            {
                assert_eq!(range["epoch"], record["epoch"], "{report}");
            }
            named.extend(from..=to);
        }
        assert_eq!(named, offsets, "{report}");

        let is_wanted = |cut: &&Value| cut["follower"] == old && cut["leader"] == elected;
        list(&report["cuts"]).iter().find(is_wanted).map(|cut| number(&cut["offset"]))
    });
    assert_eq!(cuts[0], cuts[1]);
    cuts[0]
}

fn check_exports(kafka: &mut Kafka, sides: &[PathBuf; 2], lost: &[Value]) {
    let folder = files::emptied(kafka.folder.join("export"));
    let export = |name: &str| {
        let file = folder.join(name);
        assert_eq!(compare(sides, &["--export", file.to_str().unwrap()]).0, Some(1));
        fs::read(file).unwrap()
    };
    let lost_with_fields = |fields: &[&str]| {
        let part =
            |record: &Value| fields.iter().map(|&name| (name, record[name].clone())).collect();
        lost.iter().map::<Value, _>(part).collect::<Value>()
    };

    let lines = String::from_utf8(export("lost.jsonl")).unwrap();
    let records = lines.lines().map(|line| binary::record(&serde_json::from_str(line).unwrap()));
    let whole = lost_with_fields(&["offset", "timestamp", "key", "value", "headers"]);
    assert_eq!(difference(&whole, &records.collect()), None);

    // The exported segment is the tail of the old leader's log, and Kafka can read it.
    let first = number(&lost[0]["offset"]);
    let name = format!("{first:020}.log");
    let mut tail = Vec::new();
    for (last, batch) in files::batches(&sides[0]) {
        if last >= first as u64 {
            tail.extend(batch);
        }
    }
    assert!(export(&name) == tail);

    let printed = kafka.ask(&json!(["dump", folder]));
    let batches = dump_log_segments::batches(&name, printed[&name].as_str().unwrap());
    let records = batches.iter().flat_map(|batch| list(&batch["contents"])).cloned();
    assert_eq!(
        difference(&lost_with_fields(&["offset", "timestamp", "key", "value"]), &records.collect()),
        None
    );
}

/// Checks the text export. If any record cannot be written as a line of text, the export must fail
/// without creating a file.
fn check_lines(kafka: &Kafka, sides: &[PathBuf; 2], lost: &[Value], are_plain: bool) {
    let file = files::emptied(kafka.folder.join("export")).join("lost.txt");
    let options = ["--export", file.to_str().unwrap()];
    let output = binary::klog("compare", &[&sides[0], &sides[1]], &options);
    assert_eq!(output.status.code(), Some(if are_plain { 1 } else { 2 }), "{output:?}");

    let line = |record: &Value| {
        let bytes = |field: &str| Some(binary::from_hex(&record[field].as_str()?[1..]));
        let key = bytes("key").map(|key| [&key[..], b"\t"].concat());
        [key.unwrap_or_default(), bytes("value").unwrap(), b"\n".to_vec()].concat()
    };
    let lines = are_plain.then(|| lost.iter().flat_map(line).collect::<Vec<_>>());
    assert_eq!(fs::read(file).ok(), lines);
}

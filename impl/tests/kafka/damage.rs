//! Corrupts a partition that Kafka wrote in a thousand seeded ways, and compares klog's recovery
//! with Kafka's. Checkpoint files are not corrupted, because one bad line would stop the whole
//! broker. `tests/folders` covers corrupt checkpoints.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use klog_support::sized;
use proptest::test_runner::{RngAlgorithm, TestRng};
use serde_json::{Value, json};

use crate::binary::{self, consumable, difference};
use crate::files;
use crate::injury::{Files, damage};
use crate::java::{self, Kafka};

/// The log has 150 records, so a torn tail can begin on either side of this offset.
const HIGH_WATERMARK: u64 = 130;

/// What `klog recover` did, and what a consumer could read afterwards.
struct Recovered {
    /// The error of the run without `--accept-loss`, if that failed.
    refusal: Option<String>,
    /// The output of the last run.
    said: String,
    /// The records that a consumer must read, in the format of Kafka's `serve` response.
    log: Value,
}

/// Runs `klog recover` on a copy of the partition in `data`. After a refusal, it runs the command
/// again with `--accept-loss`.
fn recover(partition: &Path, data: &Path) -> Recovered {
    let copy = files::emptied(data.to_owned()).join("sample-0");
    files::copy(partition, &copy);
    let checkpoint = format!("0\n1\nsample 0 {HIGH_WATERMARK}\n");
    fs::write(data.join("replication-offset-checkpoint"), checkpoint).unwrap();

    let before = files::state(&copy);
    let mut output = binary::klog("recover", &[data], &[]);
    let refusal = binary::printed(output.clone()).err();
    if refusal.is_some() {
        assert!(files::state(&copy) == before, "a refusal has changed a file: {refusal:?}");
        output = binary::klog("recover", &[data], &["--accept-loss"]);
    }

    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    Recovered { refusal, said, log: consumable(&binary::dump(&copy).unwrap(), "read_uncommitted") }
}

/// Damages one of the partition's files that are named after an offset, and returns a description.
fn damage_in(partition: &Path, rng: &mut TestRng) -> String {
    let mut names = files::names(partition);
    names.retain(|name| name.starts_with('0'));
    let read = |name: &String| (name.into(), fs::read(partition.join(name)).unwrap());
    let mut contents: Files = names.iter().map(read).collect();
    for name in names {
        fs::remove_file(partition.join(name)).unwrap();
    }

    let what = damage(&mut contents, rng);
    for (name, bytes) in contents {
        fs::write(partition.join(name), bytes).unwrap();
    }
    what
}

#[test]
#[ignore = "needs Java"]
fn damage_is_repaired_as_kafka_repairs_it_or_refused() {
    let mut kafka = Kafka::start("damage", java::LATEST);
    let [data, scratch] = ["data", "scratch"].map(|name| kafka.folder.join(name));
    let damages = sized(150, 1000);
    kafka.ask(&json!(["blank", data, damages]));
    fs::remove_file(data.join(".kafka_cleanshutdown")).unwrap();
    let sample = data.join("sample-0");

    // This is the log without any damage.
    let whole = recover(&sample, &scratch).log;

    // Give each partition a damaged copy of the sample, and note what klog recovers from it.
    let mut rng = TestRng::from_seed(RngAlgorithm::ChaCha, &[26; 32]);
    let mut cases = Vec::new();
    for name in (0..damages).map(|number| format!("blank-{number}")) {
        let partition = data.join(&name);
        files::adopt(&sample, &partition);
        let what = format!("{name}, {}", damage_in(&partition, &mut rng));
        let klog = recover(&partition, &scratch);
        // Undo a corruption of a batch's offset or epoch before Kafka sees it. Kafka checks neither
        // field, and would serve a batch that can stall the consumer.
        let is_unchecked = klog.refusal.as_ref().is_some_and(|why| {
            why.contains("(in an intact batch)") || why.contains("found leader epoch")
        });
        if is_unchecked {
            files::adopt(&sample, &partition);
        }
        cases.push((name, what, klog, is_unchecked));
    }

    // Compare each case with what Kafka serves from the same files.
    let served = kafka.ask(&json!(["serve", data]))["read_uncommitted"].take();
    let mut outcomes = BTreeMap::<&str, usize>::new();
    let mut failures = Vec::new();
    let committed = |log: &Value| {
        let records = binary::list(&log["records"]).iter();
        records.filter(|record| record["offset"].as_u64() < Some(HIGH_WATERMARK)).count()
    };
    for (name, what, Recovered { refusal, said, log }, is_unchecked) in cases {
        let has_remedy = |why: &str| why.contains(": at byte ") && why.contains("--accept-loss");

        // The first part is klog's refusal, if any. The second says where klog's log differs from
        // what Kafka serves, if it does.
        let outcome = match (refusal.as_deref(), difference(&served[&name], &log)) {
            (None, None) if committed(&log) == committed(&whole) => {
                Ok("repaired as Kafka repairs it")
            }
            (None, None) if said.contains(" gone") => {
                Ok("repaired as Kafka repairs it, with a warning")
            }
            (None, None) => Err(format!("a silent loss: {said}")),
            (Some(why), _) if !has_remedy(why) => Err(format!("no place or no remedy: {why}")),
            (Some(_), _) if is_unchecked => Ok("refused: a wrong offset or epoch"),
            (Some(_), None) => Ok("refused, and with --accept-loss cut as by Kafka"),
            (Some(why), _) if why.contains("found the end, and the next segment at") => {
                Ok("refused: a hole, around which Kafka serves")
            }
            (_, Some(found)) => Err(found),
        };
        match outcome {
            Ok(outcome) => *outcomes.entry(outcome).or_default() += 1,
            Err(failure) => failures.push(format!("{what}: {failure}")),
        }
    }

    println!("{outcomes:#?}");
    assert_eq!(failures.join("\n"), "");
    // Each of the five acceptable outcomes must have occurred. A wrong offset or epoch is rare.
    assert!(outcomes.len() >= sized(4, 5));
}

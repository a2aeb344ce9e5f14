//! Data folders that Kafka wrote. klog reads the same data from them as Kafka, and klog's recovery
//! keeps everything that Kafka serves.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::binary::{self, consumable, difference, list, number};
use crate::dump_log_segments as tool;
use crate::files;
use crate::java::{self, Kafka};

const METADATA: &str = "__cluster_metadata-0";
const OLDER: &str = "4.0.2";

/// The log features that the test must cover for every release. A feature counts as covered if
/// Kafka's own output shows it.
const KINDS: [&str; 24] = [
    "codec none, magic 2",
    "codec gzip, magic 2",
    "codec snappy, magic 2",
    "codec lz4, magic 2",
    "codec zstd, magic 2",
    "LogAppendTime",
    "CreateTime",
    "an empty batch",
    "a gap in a batch",
    "a gap between batches",
    "a delete horizon",
    "a null key",
    "a null value",
    "headers",
    "an idempotent producer",
    "ABORT",
    "COMMIT",
    "an open transaction",
    "three epochs",
    "a start in a batch",
    "a start in a segment",
    "a deleted topic",
    "a pending swap",
    "a preallocated segment",
];

/// Also checks the partitions in the folder `KLOG_PARTITIONS`, if that variable is set.
#[test]
#[ignore = "needs Java"]
fn the_folders_of_the_latest_release_are_read_as_kafka_reads_them() {
    let mut kafka = Kafka::start("folders-latest", java::LATEST);
    let [clean, killed, snapshotted] =
        ["clean", "killed", "snapshotted"].map(|name| vacant(java::LATEST, name));

    // Kafka leaves three folders: after a clean shutdown, after kill -9, and with a snapshot of the
    // metadata log.
    kafka.ask(&json!(["begin snapshots"]));
    kafka.ask(&json!(["write", clean, killed, true]));
    let mut tallies = vec![check(&mut kafka, &clean), check(&mut kafka, &killed)];
    kafka.ask(&json!(["end snapshots", snapshotted]));
    tallies.push(check(&mut kafka, &snapshotted));

    // These folders must also have the old message formats.
    let mut more_kinds = Vec::new();
    for codec in ["none", "gzip", "snappy", "lz4"] {
        for magic in [0, 1] {
            more_kinds.push(format!("codec {codec}, magic {magic}"));
        }
    }
    more_kinds.push("a metadata log without its start".to_owned());
    conclude(&tallies, &more_kinds);

    crate::broker::takes_over(&mut kafka, &killed);
    if let Some(given) = std::env::var_os("KLOG_PARTITIONS") {
        check_given_partitions(given.as_ref());
    }
}

#[test]
#[ignore = "needs Java"]
fn the_folders_of_an_older_release_are_read_as_kafka_reads_them() {
    let mut kafka = Kafka::start("folders-older", OLDER);
    let [clean, killed] = ["clean", "killed"].map(|name| vacant(OLDER, name));
    kafka.ask(&json!(["write", clean, killed, false]));
    conclude(&[check(&mut kafka, &clean), check(&mut kafka, &killed)], &[]);
}

/// Checks that klog and Kafka read the same data from the partitions in `given`. The partitions are
/// first copied into a new Kafka data folder.
fn check_given_partitions(given: &Path) {
    let mut kafka = Kafka::start("folders-given", java::LATEST);
    let data = vacant(java::LATEST, "given");
    let names = partitions(given);
    kafka.ask(&json!(["blank", data, names.len()]));
    for (number, name) in names.iter().enumerate() {
        println!("blank-{number} is {name}");
        files::adopt(&given.join(name), &data.join(format!("blank-{number}")));
    }

    assert_eq!(check(&mut kafka, &data).differences.join("\n"), "");
}

/// Returns the path for a data folder, after deleting the folder of the previous run.
fn vacant(release: &str, name: &str) -> PathBuf {
    let folder = files::emptied(java::build_dir().join(format!("folders/{release}-{name}")));
    fs::remove_dir(&folder).unwrap();
    folder
}

/// Compares what Kafka and klog read from one data folder, and prints how much was compared.
fn check(kafka: &mut Kafka, data: &Path) -> Tally {
    let mut check = Check { kafka, data, tally: Tally::default() };
    check.run();

    let Tally { partitions, batches, records, consumed, files, entries, .. } = check.tally;
    println!(
        "{}: {partitions} partition folders, {batches} batches, {records} records ({consumed} \
         consumed), {files} single files with {entries} entries; {} differences",
        data.file_name().unwrap().display(),
        check.tally.differences.len()
    );
    check.tally
}

/// Checks that DumpLogSegments and klog agree on every file, and that the files cover `kinds`.
pub fn both_read_the_same(kafka: &mut Kafka, folders: &[PathBuf], kinds: &[&str]) {
    let mut tally = Tally::default();
    for data in folders {
        let mut check = Check { kafka, data, tally };
        for partition in partitions(data) {
            let printed = check.kafka.ask(&json!(["dump", data.join(&partition)]));
            check.single_files(&partition, &printed);
        }
        tally = check.tally;
    }

    println!("{} folders, {} files, {} entries", folders.len(), tally.files, tally.entries);
    assert_eq!(tally.differences.join("\n"), "");
    assert!(kinds.iter().all(|kind| tally.kinds.contains(*kind)), "only {:?}", tally.kinds);
}

/// Checks that no difference was found, and that the folders covered every required feature.
fn conclude(tallies: &[Tally], more_kinds: &[String]) {
    let mut failures: Vec<_> = tallies.iter().flat_map(|tally| tally.differences.clone()).collect();
    for kind in KINDS.into_iter().chain(more_kinds.iter().map(String::as_str)) {
        if !tallies.iter().any(|tally| tally.kinds.contains(kind)) {
            failures.push(format!("no folder that was compared has {kind}"));
        }
    }

    assert!(failures.is_empty(), "in target/kafka/folders:\n{}", failures.join("\n"));
    assert!(tallies.iter().map(|tally| tally.partitions).sum::<usize>() >= 20);
}

/// How much was compared, which log features occurred, and where klog and Kafka differ.
#[derive(Default)]
struct Tally {
    partitions: usize,
    batches: usize,
    records: usize,
    consumed: usize,
    files: usize,
    entries: usize,
    kinds: BTreeSet<String>,
    differences: Vec<String>,
}

/// klog's dump of each partition, by the name of its folder.
type Dumps = BTreeMap<String, Value>;

/// The checks of one data folder. Kafka only ever gets a copy of it.
struct Check<'a> {
    kafka: &'a mut Kafka,
    data: &'a Path,
    tally: Tally,
}

impl Check<'_> {
    /// Compares klog's dumps with what Kafka's tool prints and with what a Kafka broker serves,
    /// also after `klog recover`. Every difference goes into the tally.
    fn run(&mut self) {
        let before = files::state(self.data);
        let name = self.data.file_name().unwrap().display();

        // Kafka's broker runs on the first copy, and `klog recover` on the second.
        let [copy, recovered] = ["served", "recovered"]
            .map(|purpose| self.kafka.folder.join(format!("{name}-{purpose}")));
        files::copy(self.data, &copy);
        files::copy(self.data, &recovered);

        // Kafka's dump tool does not finish an interrupted segment swap, but a broker does. So dump
        // the partitions that have a `.swap` file only after a broker has run.
        let (swapping, plain): (Vec<_>, Vec<_>) =
            partitions(self.data).into_iter().partition(|name| has_pending_swap(&copy.join(name)));
        let mut printed = BTreeMap::new();
        for partition in plain {
            let files = self.kafka.ask(&json!(["dump", copy.join(&partition)]));
            self.single_files(&partition, &files);
            printed.insert(partition, files);
        }
        let served = self.kafka.ask(&json!(["serve", copy]));
        for partition in swapping {
            let files = self.kafka.ask(&json!(["dump", copy.join(&partition)]));
            printed.insert(partition, files);
        }

        // klog reads the original, which must be unchanged afterwards.
        let dumps = self.dump_each(self.data);
        for (partition, dump) in &dumps {
            self.partition(partition, dump, &printed[partition], &served);
        }
        self.whole_folder(&dumps);
        self.recovery(&recovered, &dumps, &served);

        let after = files::state(self.data);
        for path in before.keys().chain(after.keys()) {
            if before.get(path) != after.get(path) {
                self.note(&path.display().to_string(), "changed by reading");
            }
        }
    }

    fn note(&mut self, place: &str, what: &str) {
        let data = self.data.file_name().unwrap().display();
        self.tally.differences.push(format!("{data}/{place}: {what}"));
    }

    fn compare(&mut self, place: &str, what: &str, kafka: &Value, klog: &Value) {
        if let Some(found) = difference(kafka, klog) {
            self.note(place, &format!("{what}{found}"));
        }
    }

    /// Returns the value, or notes klog's error as a difference.
    fn accept<T>(&mut self, place: &str, result: Result<T, String>) -> Option<T> {
        result.map_err(|error| self.note(place, &format!("refused with {error}"))).ok()
    }

    fn dump_each(&mut self, data: &Path) -> Dumps {
        let dump = |name: String| {
            let mut dump = self.accept(&name, binary::dump(&data.join(&name)))?;
            name_as_swapped(&mut dump);
            Some((name, dump))
        };
        partitions(data).into_iter().filter_map(dump).collect()
    }

    /// Compares klog's dump of each file with what DumpLogSegments `printed` for it.
    fn single_files(&mut self, partition: &str, printed: &Value) {
        for (file, text) in printed.as_object().unwrap() {
            let place = format!("{partition}/{file}");
            let text = text.as_str().unwrap();
            let Some(dump) = self.accept(&place, binary::dump(&self.data.join(&place))) else {
                continue;
            };

            if is_segment(file) {
                let batches = tool::batches(file, text).into();
                self.tally.kinds.extend(list(&batches).iter().flat_map(kinds_of_batch));
                self.compare(&place, "batches", &batches, &tool::batches_of_klog(&dump));
            } else if let Some(entries) = tool::entries(file, text) {
                self.tally.entries += entries.len();
                if file.ends_with(".snapshot") && !entries.is_empty() {
                    self.tally.kinds.insert("a snapshot".to_owned());
                }
                self.compare(&place, "entries", &entries.into(), &dump["entries"]);
            } else {
                println!("{place}: not compared, as DumpLogSegments fails on it");
                continue;
            }
            self.tally.files += 1;
        }
    }

    /// Compares klog's `dump` of a partition with what DumpLogSegments `printed`, and with what a
    /// Kafka broker `served` at each isolation level.
    fn partition(&mut self, name: &str, dump: &Value, printed: &Value, served: &Value) {
        let segments = printed.as_object().unwrap().iter().filter(|(file, _)| is_segment(file));
        let batches = segments.flat_map(|(file, text)| tool::batches(file, text.as_str().unwrap()));
        let batches = batches.collect::<Value>();
        self.compare(name, "batches", &batches, &tool::batches_of_klog(dump));
        self.compare(name, "torn", &Value::Null, &dump["torn"]);

        if served["read_uncommitted"].get(name).is_some() {
            for (isolation, all) in served.as_object().unwrap() {
                self.compare(name, isolation, &all[name], &consumable(dump, isolation));
            }
            self.tally.consumed += list(&served["read_uncommitted"][name]["records"]).len();
        } else {
            // Deleted topics and the metadata log cannot be consumed, and have no checkpointed log
            // start.
            assert!(is_deleted(name) || name == METADATA, "{name} is not served");
            let leo = number(&list(&batches).last().unwrap()["last"]) + 1;
            self.compare(name, "", &json!({"start": batches[0]["base"], "leo": leo}), dump);
        }

        self.tally.partitions += 1;
        self.tally.batches += list(&batches).len();
        self.tally.records +=
            list(&batches).iter().flat_map(|batch| list(&batch["contents"])).count();
        self.tally.kinds.extend(list(&batches).iter().flat_map(kinds_of_batch));
        self.tally.kinds.extend(kinds_of_log(name, list(&batches), served));
        self.tally.kinds.extend(kinds_of_folder(&self.data.join(name), printed));
    }

    /// Checks that the dump of a data folder equals the dumps of its partitions. The folder's dump
    /// may omit deleted topics.
    fn whole_folder(&mut self, dumps: &Dumps) {
        let Some(mut lines) = self.accept("", binary::dump_all(self.data)) else { return };
        lines.iter_mut().for_each(name_as_swapped);

        for (name, dump) in dumps {
            let of_partition: Vec<_> =
                lines.iter().filter(|line| line["path"] == dump["path"]).collect();
            match of_partition[..] {
                [line] if line == dump => {}
                [] if is_deleted(name) => {}
                _ => self.note(name, "not once and the same in the dump of the data folder"),
            }
        }
    }

    /// Runs `klog recover` on `copy`. Checks that klog dumps, and Kafka serves, the same as before.
    fn recovery(&mut self, copy: &Path, dumps: &Dumps, served: &Value) {
        self.accept("recover", binary::printed(binary::klog("recover", &[copy], &[])));
        let after = self.dump_each(copy);
        for (name, dump) in dumps {
            match after.get(name) {
                None if is_deleted(name) => {}
                None => self.note(name, "gone or refused after `klog recover`"),
                Some(after) => {
                    for field in ["batches", "start", "leo"] {
                        let what = format!("before (\"Kafka\") and after `klog recover`, {field}");
                        self.compare(name, &what, &dump[field], &after[field]);
                    }
                }
            }
        }

        let again = self.kafka.ask(&json!(["serve", copy]));
        for (isolation, all) in served.as_object().unwrap() {
            for (name, read) in all.as_object().unwrap() {
                let what = format!("served after `klog recover`, {isolation}");
                self.compare(name, &what, read, &again[isolation][name]);
            }
        }
    }
}

/// Removes `.swap` from the file names in klog's dump, because Kafka's tool runs after the swap.
fn name_as_swapped(dump: &mut Value) {
    let folder = PathBuf::from(dump["path"].as_str().unwrap());
    for batch in dump["batches"].as_array_mut().unwrap() {
        let file = batch["file"].as_str().unwrap();
        assert!(folder.join(file).is_file(), "no {file} in {}", folder.display());
        batch["file"] = file.trim_end_matches(".swap").into();
    }
}

fn partitions(data: &Path) -> Vec<String> {
    files::names(data).into_iter().filter(|name| data.join(name).is_dir()).collect()
}

fn is_segment(file: &str) -> bool {
    Path::new(file).extension().is_some_and(|extension| extension == "log")
}

fn is_deleted(partition: &str) -> bool {
    partition.ends_with("-delete")
}

fn has_pending_swap(folder: &Path) -> bool {
    ["swap", "cleaned"].iter().any(|extension| !files::with_extension(folder, extension).is_empty())
}

/// The names of the features whose condition holds.
fn present<const N: usize>(kinds: [(&str, bool); N]) -> Vec<String> {
    let present = kinds.into_iter().filter(|&(_, is_present)| is_present);
    present.map(|(name, _)| name.to_owned()).collect()
}

fn kinds_of_batch(batch: &Value) -> Vec<String> {
    let any =
        |field, value: Value| list(&batch["contents"]).iter().any(|record| record[field] == value);
    let records = number(&batch["records"]);
    let span = number(&batch["last"]) - number(&batch["base"]) + 1;
    let format = format!("codec {}, magic {}", batch["codec"].as_str().unwrap(), batch["magic"]);
    let has_producer = batch["producer_id"].as_i64() >= Some(0);

    present([
        (&format, true),
        (batch["timestamp_type"].as_str().unwrap(), true),
        ("an empty batch", records == 0),
        ("a gap in a batch", batch["magic"] == 2 && 0 < records && records < span),
        ("a delete horizon", !batch["delete_horizon"].is_null()),
        ("a null key", any("key_size", json!(-1))),
        ("a null value", any("value_size", json!(-1))),
        ("headers", any("header_keys", json!("[twice,twice,null,empty]"))),
        ("an idempotent producer", has_producer && batch["transactional"] == false),
        ("ABORT", any("marker", json!("ABORT"))),
        ("COMMIT", any("marker", json!("COMMIT"))),
    ])
}

fn kinds_of_log(name: &str, batches: &[Value], served: &Value) -> Vec<String> {
    let all = &served["read_uncommitted"][name];
    let committed = &served["read_committed"][name];
    let start = all["start"].as_i64().unwrap_or(0);

    let bounds: Vec<_> =
        batches.iter().map(|batch| (number(&batch["base"]), number(&batch["last"]))).collect();
    let has_gap = !bounds.is_sorted_by(|&(_, last), &(next_base, _)| last + 1 >= next_base);
    let epochs: BTreeSet<_> = batches.iter().filter_map(|batch| batch["epoch"].as_i64()).collect();
    let is_v2 = batches.iter().all(|batch| batch["magic"] == 2);

    present([
        ("a gap between batches", is_v2 && has_gap),
        ("an open transaction", all["end"] != committed["end"]),
        ("three epochs", epochs.len() >= 3),
        ("a start in a batch", bounds.iter().any(|&(base, last)| base < start && start <= last)),
        ("a start in a segment", bounds.iter().any(|&(_, last)| last < start)),
        ("a deleted topic", is_deleted(name)),
        ("a metadata log without its start", name == METADATA && number(&batches[0]["base"]) > 0),
    ])
}

fn kinds_of_folder(folder: &Path, printed: &Value) -> Vec<String> {
    present([
        ("a pending swap", has_pending_swap(folder)),
        ("a preallocated segment", printed.to_string().contains("Found record size 0")),
    ])
}

//! When a broker drops records, it keeps them in a stray directory or at least logs the deletion.

use std::fs::{self, File};
use std::path::Path;

use rustix::process::Signal;
use serde_json::json;
use tempfile::tempdir;

use crate::cluster::{Broker, kill_all, produce, start};
use crate::operating::{await_partition, run};
use crate::support::{
    Client, EXIT_NO, Process, TOPIC, eventually, klog, signal, single_broker_settings, suspend,
};

/// Starts a broker with this settings file. It logs to `SETTINGS.log`.
pub fn serve(dir: &Path, settings: &str) -> Process {
    let log = File::create(dir.join(format!("{settings}.log"))).unwrap();
    Process::logging(dir, &["serve", "--config", settings], log.into())
}

/// Waits until the log of the broker that [`serve`] started with these settings has these words.
pub fn await_line(dir: &Path, settings: &str, words: &str) {
    let said = || fs::read_to_string(dir.join(format!("{settings}.log"))).unwrap();
    eventually(words, || said().contains(words).then_some(()));
}

/// The settings file of the broker at this index of a `klog cluster`.
pub fn settings_file(index: usize) -> String {
    format!("klog-data/broker-{}.properties", index + 1)
}

/// The folder of `orders-0` on the broker at this index of a `klog cluster`.
pub fn partition_dir(index: usize) -> String {
    format!("klog-data/broker-{}/orders-0", index + 1)
}

/// Starts a broker with the settings file `one`, and produces a record.
pub fn serve_with_a_record(dir: &Path) -> Process {
    let mut broker = serve(dir, "one");
    let address = broker.address();
    klog(dir, &["topic", "create", TOPIC, "--bootstrap-server", &address]);
    produce(&[Broker::at(address)], "precious");
    broker
}

/// The test prevents high watermark checkpoints. The old leader must therefore infer from the
/// unclean election alone that the record it truncates may have been committed.
#[test]
fn what_an_unclean_election_truncates_is_kept_for_dump_log_and_compare() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let rarely = "replica.high.watermark.checkpoint.interval.ms=900000";
    let (mut cluster, brokers) = start(dir, &["unclean.leader.election.enable=true", rarely]);

    // Write two records, and keep a copy of the segment with only the first.
    let leader = produce(&brokers, "common");
    let segment = |index| dir.join(partition_dir(index)).join(format!("{:020}.log", 0));
    let shorter = fs::read(segment(leader)).unwrap();
    Client::to(&brokers[leader].address).produce(0, "precious").unwrap();
    kill_all(&mut cluster, &brokers);

    // The followers restart without the second record, and one is elected uncleanly.
    let others = [1, 2].map(|step| (leader + step) % 3);
    let mut running = others.map(|index| {
        fs::write(segment(index), &shorter).unwrap();
        serve(dir, &settings_file(index))
    });
    for broker in &mut running {
        broker.line("serves");
    }
    produce(&others.map(|index| brokers[index].clone()), "later");

    // The old leader returns, and sets aside just the record that it truncates.
    let _back = serve(dir, &settings_file(leader));
    await_line(dir, &settings_file(leader), "orders-0.1-stray");
    let stray = format!("{}.1-stray", partition_dir(leader));
    let (code, out, err) = klog(dir, &["dump-log", "--records", &stray]);
    assert!(code == 0 && out.contains("precious") && !out.contains("common"), "{out}{err}");

    // `klog compare` reports that record as lost, and exports it.
    let other = partition_dir((leader + 1) % 3);
    assert_eq!(klog(dir, &["compare", &stray, &other, "--export", "lost.txt"]).0, EXIT_NO);
    assert!(fs::read_to_string(dir.join("lost.txt")).unwrap().ends_with("precious\n"));
}

/// Only the first leader has the record. That broker is down while another leader is elected and
/// the partition is reassigned.
#[test]
fn a_last_copy_that_is_reassigned_away_is_kept() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (mut cluster, brokers) = start(dir, &["unclean.leader.election.enable=true"]);
    let leader = produce(&brokers, "precious");
    kill_all(&mut cluster, &brokers);

    let others = [1, 2].map(|step| (leader + step) % 3);
    let mut running = others.map(|index| {
        fs::remove_dir_all(dir.join(partition_dir(index))).unwrap();
        serve(dir, &settings_file(index))
    });
    for broker in &mut running {
        broker.line("serves");
    }
    produce(&others.map(|index| brokers[index].clone()), "later");

    let via = &brokers[others[0]];
    let [one, other] = others.map(|index| index + 1);
    run(via, &format!("topic reassign orders --partition 0 --replicas {one},{other}"));
    await_partition(via, &json!({"replicas": [one, other]}));

    let _back = serve(dir, &settings_file(leader));
    await_line(dir, &settings_file(leader), "orders-0.1-stray");
    let stray = format!("{}.1-stray", partition_dir(leader));
    let (code, out, err) = klog(dir, &["dump-log", "--records", &stray]);
    assert!(code == 0 && out.contains("precious"), "{out}{err}");
}

#[test]
fn a_removed_replica_is_kept_if_its_leader_never_responds() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (cluster, brokers) = start(dir, &["broker.session.timeout.ms=600000"]);
    produce(&brokers, "precious");

    // Broker 1 is removed from the partition while it is down.
    signal(brokers[0].pid, Signal::KILL);
    let reassign = || run(&brokers[2], "topic reassign orders --partition 0 --replicas 2").0;
    eventually("it is done", || (reassign() == 0).then_some(()));
    await_partition(&brokers[2], &json!({"leader": 2, "replicas": [2]}));

    // When it returns, the leader is paused and then dies, so nobody confirms that it has the
    // record.
    suspend(brokers[1].pid);

    let mut back = serve(dir, &settings_file(0));
    back.line("serves");
    signal(brokers[1].pid, Signal::KILL);
    await_line(dir, &settings_file(0), "orders-0.1-stray");
    let stray = format!("{}.1-stray", partition_dir(0));
    assert!(klog(dir, &["dump-log", "--records", &stray]).1.contains("precious"));
    cluster.interrupt();
}

#[test]
fn the_log_of_a_topic_that_the_metadata_has_lost_is_kept() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let metadata = dir.join("data/__klog_quorum/log");
    fs::write(dir.join("one"), single_broker_settings(&dir.join("data"), "")).unwrap();
    serve(dir, "one").line("serves");
    let backup = fs::read(&metadata).unwrap();
    serve_with_a_record(dir).interrupt();

    // Restore the metadata from before the topic's creation, and create the topic again.
    fs::write(&metadata, backup).unwrap();
    let _again = serve_with_a_record(dir);
    await_line(dir, "one", "no deletion is recorded");
    let (code, out, err) = klog(dir, &["dump-log", "--records", "data/orders-0.1-stray"]);
    assert!(code == 0 && out.contains("precious"), "{out}{err}");
}

#[test]
fn retention_says_what_it_deletes() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let often = "log.retention.check.interval.ms=1\nlog.retention.ms=1";
    fs::write(dir.join("one"), single_broker_settings(&dir.join("data"), often)).unwrap();
    let _broker = serve_with_a_record(dir);
    await_line(dir, "one", "orders-0: retention has deleted the records from offset 0 up to 1");
}

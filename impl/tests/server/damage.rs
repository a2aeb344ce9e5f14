//! A damaged log is repaired from the other replicas. If it is the only copy, it is left unchanged.
//!
//! Dropping a process kills it, so a name such as `_back` keeps a broker running.

use std::fs::{self, File};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use rustix::process::Signal;
use serde_json::json;
use tempfile::tempdir;

use crate::cluster::{Broker, consume, produce, start};
use crate::operating::{await_metrics, await_partition, run};
use crate::strays::{await_line, partition_dir, serve, serve_with_a_record, settings_file};
use crate::support::{
    Client, EXIT_USAGE, Process, eventually, klog, signal, single_broker_settings,
};

const VALUES: [&str; 4] = ["a", "b", "c", "d"];

/// The size of a batch with one of [`VALUES`].
const BATCH: u64 = 69;

// The position in such a batch of one byte of its base offset, length, leader epoch and value.
const OFFSET: u64 = 7;
const LENGTH: u64 = 10;
const EPOCH: u64 = 15;
const VALUE: u64 = 67;

fn segment(dir: &Path, directory: &str) -> PathBuf {
    dir.join(directory).join(format!("{:020}.log", 0))
}

/// Flips one bit of a file, and returns the new contents.
fn flip(path: &Path, position: u64) -> Vec<u8> {
    let mut bytes = fs::read(path).unwrap();
    bytes[position as usize] ^= 1;
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[position as usize]], position).unwrap();
    bytes
}

/// Starts a cluster and produces [`VALUES`]. Also returns the indexes of the leader and followers.
fn cluster_with_values(dir: &Path) -> (Process, Vec<Broker>, [usize; 3]) {
    let (cluster, brokers) = start(dir, &["log.retention.ms=-1"]);
    let leader = VALUES.map(|value| produce(&brokers, value))[3];
    (cluster, brokers, [0, 1, 2].map(|step| (leader + step) % 3))
}

fn kill(cluster: &mut Process, broker: &Broker) {
    signal(broker.pid, Signal::KILL);
    cluster.line("exited");
}

/// Waits until this broker's metrics have the expected values.
fn await_broker_metrics(dir: &Path, index: usize, expected: &[(&str, u64)]) {
    let settings = fs::read_to_string(dir.join(settings_file(index))).unwrap();
    let address = settings.lines().find_map(|line| line.strip_prefix("klog.metrics.listener="));
    await_metrics(&[address.unwrap().to_owned()], expected);
}

/// Waits until the first segment of all three replicas has these bytes.
fn await_healed(dir: &Path, sound: &[u8]) {
    let is_sound =
        |index| fs::read(segment(dir, &partition_dir(index))).is_ok_and(|log| log == sound);
    eventually("all are sound", || (0..3).all(is_sound).then_some(()));
}

/// Two of the bit flips hit a batch's base offset: one turns 2 into 3, and the other 1 into 0.
#[test]
fn a_leader_that_finds_damage_hands_over_and_repairs_it() {
    for position in [VALUE, 2 * BATCH + OFFSET, BATCH + OFFSET, 3 * BATCH + EPOCH, LENGTH] {
        let folder = tempdir().unwrap();
        let dir = folder.path();
        let (mut cluster, brokers, [leader, follower, _]) = cluster_with_values(dir);
        kill(&mut cluster, &brokers[follower]);

        let path = segment(dir, &partition_dir(leader));
        let sound = fs::read(&path).unwrap();
        flip(&path, position);
        // Truncate the follower's log so that it fetches the damaged batch first. A wrong base
        // offset then looks like a gap.
        let front = &sound[..(position / BATCH * BATCH) as usize];
        fs::write(segment(dir, &partition_dir(follower)), front).unwrap();

        // The follower's fetch reveals the damage, and the leader gets its bytes back.
        let _back = serve(dir, &settings_file(follower));
        await_healed(dir, &sound);
        await_partition(&brokers[follower], &json!({"isr": [1, 2, 3]}));
        await_broker_metrics(dir, leader, &[("damaged_partitions", 0)]);
    }
}

#[test]
fn a_follower_that_starts_on_a_damaged_file_loses_nothing() {
    let log = format!("{:020}.log", 0);

    // Each case is a file, the position of the flipped bit, and what the broker then logs.
    for (file, position, words) in [
        (&*log, VALUE, "orders-0 is repaired, with offsets 0 up to 4"),
        ("partition.metadata", 30, "orders-0 is repaired, with offsets 0 up to 4"),
        ("leader-epoch-checkpoint", 4, "leader-epoch-checkpoint is damaged, and is not believed"),
    ] {
        let folder = tempdir().unwrap();
        let dir = folder.path();
        let (mut cluster, brokers, [_, follower, _]) = cluster_with_values(dir);
        kill(&mut cluster, &brokers[follower]);
        let sound = fs::read(segment(dir, &partition_dir(follower))).unwrap();
        flip(&dir.join(partition_dir(follower)).join(file), position);

        let _back = serve(dir, &settings_file(follower));
        await_line(dir, &settings_file(follower), words);
        await_healed(dir, &sound);
        await_partition(&brokers[follower], &json!({"isr": [1, 2, 3]}));
        await_broker_metrics(
            dir,
            follower,
            &[("damaged_partitions", 0), ("set_aside_records_total", 0)],
        );
    }
}

/// A checkpoint as Kafka writes it has no checksum, and a clean start skips most of the log.
#[test]
fn an_epoch_checkpoint_that_contradicts_the_batches_deposes_nobody() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (mut cluster, brokers, [leader, follower, _]) = cluster_with_values(dir);
    signal(brokers[follower].pid, Signal::TERM);
    cluster.line("exited");

    let sound = fs::read(segment(dir, &partition_dir(leader))).unwrap();
    let checkpoint = dir.join(partition_dir(follower)).join("leader-epoch-checkpoint");

    // After the version and the count, this says that epoch 0 starts at offset 0, and epoch 99 at
    // 2.
    fs::write(checkpoint, "0\n2\n0 0\n99 2\n").unwrap();

    let _back = serve(dir, &settings_file(follower));
    await_line(dir, &settings_file(follower), "expected leader epoch 99");
    await_healed(dir, &sound);
    await_partition(&brokers[follower], &json!({"isr": [1, 2, 3]}));
}

#[test]
fn three_logs_that_are_damaged_in_different_places_repair_each_other() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (cluster, brokers, _) = cluster_with_values(dir);
    let sound = fs::read(segment(dir, &partition_dir(0))).unwrap();
    assert_eq!(cluster.interrupt(), Some(0));
    for index in 0..3 {
        flip(&segment(dir, &partition_dir(index)), index as u64 * BATCH + VALUE);
    }

    let _back = [0, 1, 2].map(|index| serve(dir, &settings_file(index)));
    await_healed(dir, &sound);
    assert_eq!(consume(&brokers, 4), VALUES);
}

#[test]
fn damage_that_only_a_consumer_meets_is_repaired() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (_cluster, brokers, [leader, ..]) = cluster_with_values(dir);
    let path = segment(dir, &partition_dir(leader));
    let sound = fs::read(&path).unwrap();
    flip(&path, BATCH + VALUE);
    assert_eq!(Client::to(&brokers[leader].address).consume().unwrap(), VALUES[..1]);
    await_healed(dir, &sound);
    assert_eq!(consume(&brokers, 4), VALUES);
}

/// Nobody has read the follower's copy, and the reassignment would make it the only one.
#[test]
fn a_reassignment_keeps_the_last_good_copy_until_the_damage_is_repaired() {
    for position in [VALUE, 3 * BATCH + VALUE, BATCH + OFFSET, 2 * BATCH + EPOCH, LENGTH] {
        let folder = tempdir().unwrap();
        let dir = folder.path();
        let (_cluster, brokers, [leader, follower, _]) = cluster_with_values(dir);
        let path = segment(dir, &partition_dir(follower));
        let sound = fs::read(&path).unwrap();
        flip(&path, position);

        let via = &brokers[leader];
        let id = follower + 1;
        run(via, &format!("topic reassign orders --partition 0 --replicas {id}"));
        await_partition(via, &json!({"replicas": [id], "leader": id}));
        assert_eq!(fs::read(&path).unwrap(), sound);
        assert_eq!(consume(&brokers, 4), VALUES);
    }
}

#[test]
fn a_broker_does_not_start_without_a_folder_that_another_names() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let configure = |folders: &str, more| {
        fs::write(dir.join("one"), single_broker_settings(folders.as_ref(), more))
    };
    configure("first,second", "").unwrap();
    assert_eq!(serve_with_a_record(dir).interrupt(), Some(0));

    // Each data folder has a file that names the others. So the broker misses `second`, whether or
    // not the settings still have it, and gives that folder's number.
    fs::rename(dir.join("second"), dir.join("moved")).unwrap();
    for folders in ["first,second", "first"] {
        configure(folders, "").unwrap();
        let (code, _, why) = klog(dir, &["serve", "--config", "one"]);
        assert_eq!(code, EXIT_USAGE, "{why}");
        assert!(why.contains("second is empty or not in the settings"), "{why}");
        assert!(why.contains("start with klog.lost.folders=2"), "{why}");
        assert!(!dir.join("second").exists());
    }

    // It starts with the folder's new path, or when told that the folder is lost. It remembers the
    // loss, so the last start needs no such setting.
    for (folders, more) in [("first,moved", ""), ("first", "klog.lost.folders=2"), ("first", "")] {
        configure(folders, more).unwrap();
        let mut broker = serve(dir, "one");
        broker.line("serves");
        assert_eq!(broker.interrupt(), Some(0));
    }
}

#[test]
fn the_metadata_folder_and_a_data_folder_name_each_other() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    fs::write(
        dir.join("one"),
        single_broker_settings("data".as_ref(), "metadata.log.dir=metadata"),
    )
    .unwrap();
    assert_eq!(serve_with_a_record(dir).interrupt(), Some(0));

    for name in ["data", "metadata"] {
        fs::rename(dir.join(name), dir.join("unmounted")).unwrap();
        let (code, _, why) = klog(dir, &["serve", "--config", "one"]);
        assert!(code == EXIT_USAGE && why.contains(&format!("{name} is empty or not in")), "{why}");
        fs::rename(dir.join("unmounted"), dir.join(name)).unwrap();
    }
    serve(dir, "one").line("serves");
}

#[test]
fn an_only_copy_is_served_up_to_the_damage_and_left_untouched_by_a_start() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (mut cluster, brokers, [only, other, _]) = cluster_with_values(dir);
    let reassign =
        |to| run(&brokers[other], &format!("topic reassign orders --partition 0 --replicas {to}"));

    // Leave the leader with the only copy.
    reassign(format!("{}", only + 1));
    eventually("it is moved", || (!dir.join(partition_dir(other)).exists()).then_some(()));

    // Damage its second batch, and add a follower, whose fetch reveals that. The leader stays up,
    // and serves the first batch.
    let path = segment(dir, &partition_dir(only));
    let damaged = flip(&path, BATCH + EPOCH);
    kill(&mut cluster, &brokers[other]);
    let mut follower = serve(dir, &settings_file(other));
    follower.line("serves");
    reassign(format!("{},{}", only + 1, other + 1));
    await_line(dir, &settings_file(other), "has a corrupt batch at or after offset 1");
    await_broker_metrics(dir, only, &[("damaged_partitions", 1), ("shutting_down", 0)]);
    assert_eq!(Client::to(&brokers[only].address).consume().unwrap(), VALUES[..1]);

    // After a restart the partition is offline, and its file is unchanged.
    signal(brokers[only].pid, Signal::TERM);
    cluster.line("exited");
    let mut back = serve(dir, &settings_file(only));
    back.line("serves");
    await_line(dir, &settings_file(only), "orders-0 is damaged, and stays offline");
    await_broker_metrics(dir, only, &[("damaged_partitions", 1), ("partitions", 0)]);
    assert!(Client::to(&brokers[only].address).consume().is_err());
    assert_eq!(fs::read(&path).unwrap(), damaged);

    // Deleting the topic removes the damaged log, and keeps no copy of its records.
    run(&brokers[other], "topic delete orders");
    await_broker_metrics(dir, only, &[("damaged_partitions", 0), ("set_aside_records_total", 0)]);
    assert!(!path.exists());
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells a crash from a power loss")]
fn an_acknowledged_last_batch_is_no_torn_tail_and_waits_for_the_operator() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    fs::write(dir.join("one"), single_broker_settings(&dir.join("data"), "")).unwrap();
    serve_with_a_record(dir).kill();
    let path = segment(dir, "data/orders-0");
    let damaged = flip(&path, VALUE);

    // Neither the start after the crash nor the one after that cuts the damaged batch off.
    for _ in 0..2 {
        serve(dir, "one").line("serves");
        assert_eq!(fs::read(&path).unwrap(), damaged);
    }

    // The operator gives the batch up. Its bytes are kept in a `.cut` file.
    klog(dir, &["recover", "--accept-loss", "data"]);
    // The log is empty now, so it is elected only by an operator.
    let mut broker = serve(dir, "one");
    let address = broker.address();
    eventually("it is elected", || {
        let (_, said, _) = klog(dir, &["elect", "--accept-loss", "--bootstrap-server", &address]);
        let offset = Client::to(&address).produce(0, "next").ok()?;
        assert_eq!(offset, 0, "{said}");
        Some(())
    });
    assert_eq!(fs::read(path.with_extension("log.cut")).unwrap(), damaged);
}

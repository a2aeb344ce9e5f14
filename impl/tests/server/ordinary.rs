//! Edited folder lists, and the files that a crash or a repair leaves.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::process::Signal;
use tempfile::tempdir;

use crate::cluster::{Broker, consume, produce, start};
use crate::strays::{await_line, partition_dir, serve, serve_with_a_record, settings_file};
use crate::support::{Client, EXIT_USAGE, eventually, klog, signal, single_broker_settings};

/// Writes the settings file `one`, with these folders as `log.dirs`.
fn configure(dir: &Path, folders: &str) {
    fs::write(dir.join("one"), single_broker_settings(Path::new(folders), "")).unwrap();
}

#[test]
fn the_metadata_is_found_in_any_folder_and_a_second_copy_is_refused() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    configure(dir, "old");
    serve_with_a_record(dir).interrupt();

    // The metadata is in `old`, and is found wherever that folder is in the list.
    for folders in ["new,old", "old,new"] {
        configure(dir, folders);
        let mut broker = serve(dir, "one");
        assert_eq!(consume(&[Broker::at(broker.address())], 1), ["precious"]);
        broker.interrupt();
        let said = fs::read_to_string(dir.join("one.log")).unwrap();
        assert!(!said.contains("WARN"), "{said}");
    }

    // With a metadata directory in both folders, the broker does not start, even if told which to
    // use.
    fs::create_dir(dir.join("new/__klog_quorum")).unwrap();
    for more in ["", "metadata.log.dir=new"] {
        fs::write(dir.join("one"), single_broker_settings(Path::new("old,new"), more)).unwrap();
        let (code, _, said) = klog(dir, &["serve", "--config", "one"]);
        assert!(code == EXIT_USAGE && said.contains("both hold metadata"), "{said}");
    }
}

#[test]
fn only_a_marked_copy_goes_with_its_topic_and_a_half_deleted_log_goes_at_startup() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let data = dir.join("data");
    configure(dir, "data");
    serve_with_a_record(dir).interrupt();

    // A stray directory holds records that the broker has set aside. Only the first is marked as
    // provisional, which means that the broker may delete it without asking the operator. The third
    // directory is a log whose deletion was interrupted.
    let left = ["orders-0.1-stray", "orders-0.2-stray", "deleted-0.klog-delete"]
        .map(|name| data.join(name));
    for directory in &left {
        fs::create_dir(directory).unwrap();
    }

    // The marker's entry has the topic, the partition, the offsets 1 up to 2, and two epochs.
    fs::write(left[0].join("klog-provisional"), "0\n1\norders 0 1 2 0 9\n").unwrap();

    // The start removes the half-deleted log, and the topic's deletion removes the marked copy.
    let remaining = || left.each_ref().map(|directory| directory.exists());
    let mut broker = serve(dir, "one");
    let client = Client::to(&broker.address());
    assert_eq!(remaining(), [true, true, false]);
    client.run("topic delete orders");
    eventually("the copy goes", || (remaining() == [false, true, false]).then_some(()));
}

#[test]
fn a_repair_writes_only_the_damaged_segment_again() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (mut cluster, brokers) = start(dir, &["log.retention.ms=-1", "log.segment.bytes=1048576"]);
    let large = "x".repeat(600_000);
    let leader = produce(&brokers, &large);
    for _ in 0..2 {
        Client::to(&brokers[leader].address).produce(0, &large).unwrap();
    }

    // Each record has a segment of its own. Stop a follower, and damage its second segment.
    let follower = (leader + 1) % 3;
    signal(brokers[follower].pid, Signal::TERM);
    cluster.line("exited");
    let segments =
        [0, 1, 2].map(|base| dir.join(partition_dir(follower)).join(format!("{base:020}.log")));
    let inodes = || segments.each_ref().map(|path| path.metadata().unwrap().ino());
    let before = inodes();
    let sound = fs::read(&segments[1]).unwrap();
    fs::write(&segments[1], [&sound[..100], b"?", &sound[101..]].concat()).unwrap();

    // The repair replaces the second segment's file. The other two keep their inodes.
    let _back = serve(dir, &settings_file(follower));
    await_line(dir, &settings_file(follower), "is repaired, with offsets 0 up to 3");
    assert_eq!([0, 1, 2].map(|nth| inodes()[nth] == before[nth]), [true, false, true]);
    assert!(fs::read(&segments[1]).unwrap() == sound);
}

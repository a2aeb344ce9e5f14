//! Tests which logs a broker reports to the controller as intact after a crash, a reboot, or a
//! change to its data folder.
//!
//! The broker decides from two files of notes. One is in shared memory, and says how far each log
//! was acknowledged. The other, `.klog_acknowledged` in the data folder, has the boot id.
#![cfg(target_os = "linux")]

use std::fs;
use std::process::Command;
use std::time::Duration;

use klog_host::os::OsFiles;
use serde_json::Value;
use tempfile::{TempDir, tempdir};

use crate::cluster::{Broker, produce};
use crate::operating::run;
use crate::strays::{await_line, serve};
use crate::support::{
    ACKS_ALL, Client, EXIT_IO, Process, TIMEOUT_MS, eventually, single_broker_settings,
};

const NOTES: &str = "data/.klog_acknowledged";

/// Notes consist of blocks of this size, which end in a checksum of four bytes. Both files begin
/// with a header block. In memory, an entry for each log follows.
const BLOCK_BYTES: usize = 128;
const CHECKSUM_AT: usize = BLOCK_BYTES - 4;
/// The position of the boot id in the header.
const BOOT_ID_AT: usize = 16;

/// What [`Fixture::start`] returns if no log is intact.
const NO_PARTITION: [i32; 0] = [];

/// A single broker with two partitions of one record each.
struct Fixture {
    process: Option<Process>,
    broker: Broker,
    folder: TempDir,
}

impl Fixture {
    fn new(settings: &str) -> Self {
        let folder = tempdir().unwrap();
        // Prevent high watermark checkpoints, so that the broker must detect a loss without them.
        let more = format!(
            "replica.high.watermark.checkpoint.interval.ms=900000\nnum.io.threads=1\n{settings}"
        );
        fs::write(
            folder.path().join("one"),
            single_broker_settings(&folder.path().join("data"), &more),
        )
        .unwrap();

        let mut this = Self { process: None, broker: Broker::default(), folder };
        this.start();
        this.klog("topic create orders --partitions 2");
        this.write();
        eventually("it leads", || Client::to(&this.broker.address).produce(1, "other").ok());
        this
    }

    fn klog(&self, command: &str) {
        let (code, said) = run(&self.broker, command);
        assert_eq!(code, 0, "{said}");
    }

    /// Produces a record to partition 0.
    fn write(&self) {
        produce(std::slice::from_ref(&self.broker), "precious");
    }

    /// Kills the broker if it runs, as a crash would.
    fn kill(&mut self) {
        self.process = None;
    }

    /// Starts the broker, after killing it if necessary. Returns the partitions that the broker
    /// reports as intact, meaning that they have lost no acknowledged record.
    fn start(&mut self) -> Vec<i32> {
        self.kill();
        let mut process = Process::start(self.folder.path(), &["serve", "--config", "one"]);
        self.broker.address = process.address();
        self.process = Some(process);

        // The broker's report is in its registration, which is the last one in the metadata log.
        let log = fs::read(self.folder.path().join("data/__klog_quorum/log")).unwrap();
        let log = String::from_utf8_lossy(&log);
        let last_value_of = |field: &str| -> Value {
            let (_, after_field) = log.rsplit_once(&format!("\"{field}\":")).unwrap();
            serde_json::Deserializer::from_str(after_field).into_iter().next().unwrap().unwrap()
        };

        // The broker vouches for the logs of its run in one broker epoch, except for a list of
        // pairs of topic and partition.
        let vouched_epoch = last_value_of("clean_shutdown");
        let doubted = last_value_of("not_intact");

        let is_doubted =
            |index| doubted.as_array().unwrap().iter().any(|partition| partition[1] == index);
        // Broker epochs count the registrations, and each registration has that field once.
        let registrations = log.matches("clean_shutdown").count();
        let names_previous_epoch = vouched_epoch == registrations - 1;
        (0..2).filter(|index| names_previous_epoch && !is_doubted(*index)).collect()
    }

    /// Runs a shell script in which `$LOG` is partition 0's first segment. Waits 50 ms first, so
    /// that the files that the script changes are newer than the broker's last write.
    fn shell(&self, script: &str) {
        let files = OsFiles::shared();
        let later = files.time() + Duration::from_millis(50);
        eventually("a moment passes", || (files.time() > later).then_some(()));

        let log = format!("orders-0/{:020}.log", 0);
        let mut shell = Command::new("sh");
        shell.args(["-ec", script]).env("LOG", log).current_dir(&self.folder);
        assert!(shell.status().unwrap().success(), "{script}");
    }

    /// Kills the broker, and flips a bit at position `byte` of the file `notes`. The affected block
    /// gets a new checksum, as if the broker had just written the block.
    fn kill_and_flip(&mut self, notes: &str, byte: usize) {
        self.kill();
        let path = self.folder.path().join(notes);
        let mut bytes = fs::read(&path).unwrap();
        bytes[byte] ^= 1;

        let block = &mut bytes[byte / BLOCK_BYTES * BLOCK_BYTES..][..BLOCK_BYTES];
        let checksum = crc_fast::crc32_iscsi(&block[..CHECKSUM_AT]);
        block[CHECKSUM_AT..].copy_from_slice(&checksum.to_be_bytes());
        fs::write(&path, &bytes).unwrap();
    }

    /// Simulates a reboot by changing the boot id in `.klog_acknowledged`.
    fn reboot(&mut self) {
        self.kill_and_flip(NOTES, BOOT_ID_AT);
    }

    /// The file in memory that says how far each log was acknowledged.
    fn notes_in_memory(&self) -> String {
        let files = OsFiles::shared();
        let data = files.stamp(&self.folder.path().join("data")).unwrap();
        let memory = files.memory().unwrap();
        format!("{}/acknowledged-{}-{}", memory.display(), data.mount.unwrap()[0], data.inode)
    }
}

#[test]
fn a_crash_leaves_every_log_intact_and_a_reboot_does_not() {
    let mut fixture = Fixture::new("");
    assert_eq!(fixture.start(), [0, 1]);
    fixture.write();
    assert_eq!(fixture.start(), [0, 1]);

    // A remount changes nothing. Release 0.4 has the mount id at this place in the first entry.
    fixture.kill_and_flip(&fixture.notes_in_memory(), BLOCK_BYTES + 32);
    assert_eq!(fixture.start(), [0, 1]);

    // No log is intact after a reboot. The next crash is within the same boot again.
    fixture.reboot();
    assert_eq!(fixture.start(), NO_PARTITION);
    assert_eq!(fixture.start(), [0, 1]);
}

#[test]
fn a_log_that_lacks_a_record_is_not_intact_however_it_is_restored() {
    // Each case is a script that runs while the broker is down, and the partitions that are intact
    // afterwards. `copy` is a backup of `data` that lacks the last record of partition 0. The two
    // scripts that leave both intact do not use it.
    let restores: [(&str, &[i32]); 10] = [
        ("mv data/__klog_quorum copy; rm -r data; mv copy data", &[]),
        ("cp -a copy/. data", &[1]),
        ("tar -C copy -c . | tar -C data -x", &[1]),
        // Overwrite only the changed files, like `rsync --inplace` with and without `--times`.
        ("for it in $LOG .klog_acknowledged; do cp -p copy/$it data/$it; done", &[1]),
        ("for it in $LOG .klog_acknowledged; do cat copy/$it > data/$it; done", &[1]),
        ("rm -r data/orders-0; cp -a copy/orders-0 data", &[1]),
        ("mv data/orders-0 new; cp -a new data/orders-0", &[0, 1]),
        ("chgrp -R $(id -g) data", &[0, 1]),
        ("truncate -r copy/$LOG data/$LOG", &[1]),
        ("rm -r data/orders-0", &[1]),
    ];
    for (restore, intact) in restores {
        let mut fixture = Fixture::new("log.flush.interval.messages=1");
        // If the metadata went back too, no log would be intact.
        fixture.shell("cp -a data copy; rm -r copy/__klog_quorum");
        fixture.write();
        fixture.kill();
        fixture.shell(restore);
        assert_eq!(fixture.start(), intact, "{restore}");
    }
}

#[test]
fn a_copy_that_is_restored_over_a_clean_shutdown_voids_its_marker() {
    let mut fixture = Fixture::new("");
    fixture.shell("cp -a data copy; rm -r copy/__klog_quorum");
    fixture.write();
    assert_eq!(fixture.process.take().unwrap().interrupt(), Some(0));
    fixture.shell("cp -a copy/. data");
    assert_eq!(fixture.start(), NO_PARTITION);
}

#[test]
fn a_log_without_its_first_segment_is_not_intact() {
    let mut fixture = Fixture::new("log.segment.bytes=1048576");

    // Two such records do not fit in one segment. The script removes the first segment's files.
    for _ in 0..2 {
        Client::to(&fixture.broker.address).produce(0, &"x".repeat(600_000)).unwrap();
    }
    fixture.kill();
    fixture.shell("rm data/${LOG%log}*");
    assert_eq!(fixture.start(), [1]);
}

#[test]
fn after_a_reboot_even_a_flushed_log_is_not_intact_because_its_disk_may_have_gone_back() {
    let mut fixture = Fixture::new("log.flush.interval.messages=1");
    fixture.reboot();
    assert_eq!(fixture.start(), NO_PARTITION);
}

#[test]
fn what_was_acknowledged_is_kept_off_the_disk_until_a_clean_shutdown() {
    let mut fixture = Fixture::new("");

    // An acknowledgement does not change the notes on the disk.
    fixture.shell("cp data/.klog_acknowledged before");
    fixture.write();
    fixture.shell("cmp data/.klog_acknowledged before");

    // So without the notes in memory, no log is intact after a crash.
    fixture.kill();
    fs::remove_file(fixture.notes_in_memory()).unwrap();
    assert_eq!(fixture.start(), NO_PARTITION);

    // A clean shutdown removes the notes in memory.
    assert_eq!(fixture.process.take().unwrap().interrupt(), Some(0));
    assert!(!fs::exists(fixture.notes_in_memory()).unwrap());
}

#[test]
fn a_broker_whose_notes_are_cleaned_away_warns_once_and_serves() {
    let mut fixture = Fixture::new("");
    fixture.kill();
    let mut broker = serve(fixture.folder.path(), "one");
    fixture.broker.address = broker.address();

    fs::remove_file(fixture.notes_in_memory()).unwrap();
    await_line(fixture.folder.path(), "one", "/dev/shm has been cleaned");
    fixture.write();
    assert_eq!(broker.interrupt(), Some(0));
    let said = fs::read_to_string(fixture.folder.path().join("one.log")).unwrap();
    assert_eq!(said.matches("/dev/shm").count(), 1, "{said}");
}

#[test]
fn no_log_is_intact_after_a_failed_write() {
    let mut fixture = Fixture::new("log.segment.bytes=1048576");
    // Make the next segment roll fail, by creating a directory with the segment's file name.
    fixture.shell("mkdir data/orders-0/00000000000000000002.log");

    let mut client = Client::to(&fixture.broker.address);
    let large = "x".repeat(600_000);
    client.produce(0, &large).unwrap();
    client.send_produce(ACKS_ALL, TIMEOUT_MS, &[0], &large);
    assert_eq!(fixture.process.take().unwrap().wait(), Some(EXIT_IO));

    fixture.shell("rmdir data/orders-0/00000000000000000002.log");
    assert_eq!(fixture.start(), NO_PARTITION);
}

//! The voters return from backups, whose topics have settings that were changed later.
//!
//! Retention and the cleaner run only after the restore.

use std::fs;
use std::io::Write as _;
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use super::{await_log, launch, log, reboot, shell};
use crate::fleet::{CURRENT, Fleet};
use crate::support::{Client, eventually};
use std::thread::sleep;

const IDLE: &str = "log.retention.check.interval.ms=3600000\nlog.cleaner.backoff.ms=3600000";
const BUSY: &str = "log.retention.check.interval.ms=20\nlog.cleaner.backoff.ms=20";
const WARNING: &str = "retention and compaction wait for an hour";

/// Starts voters with an expired record in `orders`, stops them, and copies each to `backup-ID`.
fn backed_up(voters: &[u64]) -> Fleet {
    let mut fleet = Fleet::new(CURRENT);
    fleet.voters = voters.to_vec();
    fleet.base = "";
    fleet.more = IDLE;
    fleet.start(voters);
    fleet.succeed("topic create orders --partitions 1 --config retention.ms=1");
    Client::to(fleet.address(1)).pipe("produce orders", "precious");
    for &id in voters {
        fleet.shut_down(id);
        shell(&fleet, &format!("cp -a data-{id} backup-{id}"));
    }
    fleet
}

/// Starts the voters, turns the retention off, makes further changes, and stops the voters.
fn go_on(fleet: &mut Fleet, changes: impl FnOnce(&Fleet)) {
    let voters = fleet.voters.clone();
    fleet.start(&voters);
    fleet.succeed("topic alter orders --config retention.ms=-1");
    changes(fleet);
    for id in voters {
        fleet.shut_down(id);
    }
}

/// Starts the voters with retention at work, and returns the records of `orders` a while later.
fn records_after_start(fleet: &mut Fleet) -> String {
    fleet.more = BUSY;
    for id in fleet.voters.clone() {
        launch(fleet, id);
    }
    fleet.running.values_mut().for_each(|broker| _ = broker.line("serves"));
    let consume = || {
        let (code, records, _) = fleet.run("consume orders");
        (code == 0).then_some(records)
    };
    eventually("a leader", consume);
    sleep(Duration::from_secs(1));
    eventually("a leader", consume)
}

fn assert_record_stays(fleet: &mut Fleet) {
    assert_eq!(records_after_start(fleet), "precious\n");
    assert!(fleet.succeed("topic describe orders").contains("retention.ms=1"));
    await_log(fleet, 1, WARNING);
}

#[test]
fn the_old_retention_waits_after_the_manuals_restore_of_all_voters() {
    let mut fleet = backed_up(&[1, 2, 3]);
    go_on(&mut fleet, |_| {});
    for id in 1..=3 {
        shell(&fleet, &format!("rm -r data-{id}; mv backup-{id} data-{id}"));
        shell(&fleet, &format!("rm data-{id}/__klog_quorum/folder-ids"));
        reboot(&fleet, id);
    }
    assert_record_stays(&mut fleet);
}

#[test]
#[cfg(target_os = "linux")]
fn the_old_retention_waits_even_if_folder_ids_is_restored_too() {
    // Only the note in memory reveals the first restore, and only the files' age the second.
    for (restore, is_rebooted) in
        [("cp -a backup-1/. data-1", false), ("rm -r data-1; cp -a backup-1 data-1", true)]
    {
        let mut fleet = backed_up(&[1]);
        go_on(&mut fleet, |_| {});
        shell(&fleet, restore);
        if is_rebooted {
            reboot(&fleet, 1);
        }
        assert_record_stays(&mut fleet);
    }
}

#[test]
fn nothing_is_deleted_or_compacted_if_only_the_metadata_goes_back() {
    let mut fleet = backed_up(&[1]);
    fleet.start(&[1]);
    fleet.succeed(
        "topic create keys --partitions 1 --config cleanup.policy=compact --config segment.ms=1 \
         --config max.compaction.lag.ms=1",
    );
    fleet.shut_down(1);
    shell(&fleet, "rm -r backup-1; cp -a data-1 backup-1");

    go_on(&mut fleet, |fleet| {
        fleet.succeed("topic alter keys --config cleanup.policy=delete");
        fleet.succeed("topic alter orders --partitions 2");
        fleet.succeed("topic create later --partitions 1");
        let client = Client::to(fleet.address(1));
        client.pipe("produce later", "unknown-topic");
        client.pipe("produce orders --partition 1", "unknown-partition");
        for value in ["key:old", "key:new", "other:last"] {
            client.pipe("produce keys --key-separator :", value);
        }
        // The data folder learns every second how far the metadata has come.
        sleep(Duration::from_secs(3));
    });

    // As after a rollback to a snapshot, neither the folder nor the machine shows what happened.
    shell(&fleet, "cp -a backup-1/__klog_quorum data-1");
    reboot(&fleet, 1);
    assert_record_stays(&mut fleet);
    assert_eq!(fleet.succeed("consume keys"), "old\nnew\nlast\n");
    shell(&fleet, "grep -rq unknown-topic data-1/later-0.1-stray");
    shell(&fleet, "grep -rq unknown-partition data-1/orders-1");
}

#[test]
fn retention_goes_on_after_a_restart_a_reboot_and_a_change_of_owner() {
    for (change, is_rebooted) in [("true", false), ("chgrp -R $(id -g) data-1", true)] {
        let mut fleet = backed_up(&[1]);
        shell(&fleet, change);
        if is_rebooted {
            reboot(&fleet, 1);
        }
        records_after_start(&mut fleet);
        await_log(&fleet, 1, "retention has deleted");
        assert!(!log(&fleet, 1).contains(WARNING));
    }
}

#[test]
fn retention_goes_on_after_the_restore_of_one_voter_of_three() {
    let mut fleet = backed_up(&[1, 2, 3]);
    shell(&fleet, "rm -r data-1; mv backup-1 data-1; rm data-1/__klog_quorum/folder-ids");
    records_after_start(&mut fleet);
    eventually("the record expires", || fleet.succeed("consume orders").is_empty().then_some(()));
}

/// A virtual machine that is restored with its memory learns of that from the other members.
#[test]
fn a_broker_that_turns_out_to_have_gone_back_starts_anew_and_trusts_no_log() {
    let mut fleet = backed_up(&[1]);
    launch(&mut fleet, 1);
    fleet.running.get_mut(&1).unwrap().line("serves");

    // The JSON follows the file's first line and a record's header.
    let ids = fs::read(fleet.dir.path().join("data-1/__klog_quorum/folder-ids")).unwrap();
    let ids = String::from_utf8_lossy(&ids[30..]).into_owned();
    let folder = ids.split([':', ',']).nth(1).unwrap();
    let hello: Value = json!({"version": 1, "from": 2, "to": 1, "voters": [], "is_dynamic": true,
        "remembered": [{"folder": "ID", "term": 1, "entries": 1000}]});
    let hello = hello.to_string().replace("\"ID\"", folder);
    let lengths = [&(hello.len() as u32 + 8).to_be_bytes()[..], &hello.len().to_be_bytes()];
    let mut member = TcpStream::connect(&fleet.addresses[&1][1]).unwrap();
    member.write_all(&[&lengths.concat(), hello.as_bytes()].concat()).unwrap();

    await_log(&fleet, 1, "may lack acknowledged records: the quorum's folder was restored");
    eventually("the record", || (fleet.run("consume orders").1 == "precious\n").then_some(()));
}

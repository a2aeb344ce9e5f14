//! All brokers die at once, and some restart with part of their data missing.
//!
//! A broker without its file `.klog_acknowledged` cannot tell what it has lost, as after a power
//! loss.

use std::fs;
use std::path::Path;
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::tempdir;

use crate::cluster::{Broker, consume, kill_all, produce, start};
use crate::fleet::{CURRENT, Fleet};
use crate::operating::{await_metrics, await_partition, metrics_listeners, run};
use crate::retention::delete_records;
use crate::strays::{await_line, partition_dir, serve, settings_file};
use crate::support::{
    ACKS_LEADER, Client, EXIT_NO, EXIT_USAGE, Process, TIMEOUT_MS, eventually, klog, signal,
    suspend,
};

/// Starts three brokers, produces two records and kills all the brokers. Returns the brokers and
/// their metrics addresses. The file `shorter` is a copy of the segment with only the first record.
fn outage(dir: &Path) -> (Vec<Broker>, Vec<String>) {
    let (mut cluster, brokers) =
        start(dir, &["replica.high.watermark.checkpoint.interval.ms=900000"]);
    let metrics = metrics_listeners(&mut cluster);
    let leader = produce(&brokers, "first");
    fs::copy(dir.join(segment(leader)), dir.join("shorter")).unwrap();
    produce(&brokers, "second");
    await_partition(&brokers[0], &json!({"lags": [0, 0, 0]}));
    kill_all(&mut cluster, &brokers);
    (brokers, metrics)
}

fn segment(index: usize) -> String {
    format!("{}/{:020}.log", partition_dir(index), 0)
}

/// Replaces a partition's folder with a copy. The broker detects the replacement, and tells the
/// controller that the log may lack acknowledged records, as it would after a power loss.
pub fn replace_with_copy(dir: &Path, index: usize) {
    let script = format!("mv {0} old; cp -a old {0}; rm -r old", partition_dir(index));
    assert!(Command::new("sh").args(["-ec", &script]).current_dir(dir).status().unwrap().success());
}

/// Starts these brokers together, and waits until each serves.
pub fn start_brokers<const N: usize>(dir: &Path, indexes: [usize; N]) -> [Process; N] {
    let mut brokers = indexes.map(|index| serve(dir, &settings_file(index)));
    for broker in &mut brokers {
        broker.line("serves");
    }
    brokers
}

#[test]
fn one_copy_is_enough_wherever_it_is() {
    for survivor in 0..3 {
        let folder = tempdir().unwrap();
        let dir = folder.path();
        let (brokers, _) = outage(dir);

        // One broker keeps both records, one loses the second, and one loses its whole data folder.
        replace_with_copy(dir, survivor);
        fs::copy(dir.join("shorter"), dir.join(segment((survivor + 1) % 3))).unwrap();
        fs::remove_dir_all(dir.join(partition_dir((survivor + 2) % 3)).parent().unwrap()).unwrap();
        let _all = start_brokers(dir, [0, 1, 2]);
        assert_eq!(consume(&brokers, 2), ["first", "second"]);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn two_that_only_crashed_do_not_wait_for_the_third() {
    let folder = tempdir().unwrap();
    let (brokers, _) = outage(folder.path());
    let _two = start_brokers(folder.path(), [0, 1]);
    assert_eq!(consume(&brokers[..2], 2), ["first", "second"]);
}

#[test]
fn a_partition_says_whom_it_waits_for_and_the_operator_elects_the_best_log_that_is_there() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (brokers, metrics) = outage(dir);

    // Broker 1 loses its log, and broker 2 its second record. Broker 3 stays down.
    fs::remove_dir_all(dir.join(partition_dir(0))).unwrap();
    fs::copy(dir.join("shorter"), dir.join(segment(1))).unwrap();

    let _two = start_brokers(dir, [0, 1]);
    await_line(dir, &settings_file(0), "orders-0 has no leader, and waits for");
    await_partition(
        &brokers[0],
        &json!({"leader": null, "awaited": [3], "log_ends": [0, 1, null]}),
    );
    await_metrics(&metrics[..2], &[("waiting_partitions{for=\"3\"}", 1)]);

    // Without `--accept-loss`, the command only says what each broker has. There is no partition 1.
    let (code, said) = run(&brokers[0], "elect");
    let holdings = "broker 1 nothing, broker 2 up to offset 1, broker 3 unknown";
    assert!(
        code == EXIT_NO && said.contains(holdings) && said.contains("Nothing was changed"),
        "{said}"
    );
    assert!(said.contains("was in sync to the end"), "{said}");
    assert_eq!(run(&brokers[0], "elect orders --partition 1").0, EXIT_USAGE);

    // With it, the longer log wins. When broker 3 returns, it sets the second record aside.
    let (code, said) = run(&brokers[0], "elect orders --accept-loss");
    assert!(code == 0 && said.ends_with("orders-0: broker 2 leads\n"), "{said}");
    assert_eq!(consume(&brokers[..2], 1), ["first"]);
    eventually("nothing waits", || (run(&brokers[1], "elect").0 == 0).then_some(()));
    let _third = start_brokers(dir, [2]);
    await_line(dir, &settings_file(2), "orders-0.1-stray");
}

#[test]
fn a_new_leader_sets_aside_what_a_forced_election_has_given_up() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (brokers, _) = outage(dir);

    // Force an election without broker 3, which alone has the second record.
    for index in [0, 1] {
        fs::copy(dir.join("shorter"), dir.join(segment(index))).unwrap();
    }
    let two = start_brokers(dir, [0, 1]);
    await_partition(
        &brokers[0],
        &json!({"leader": null, "awaited": [3], "log_ends": [1, 1, null]}),
    );
    let (code, said) = run(&brokers[0], "elect orders --accept-loss");
    assert_eq!(code, 0, "{said}");
    assert_eq!(consume(&brokers[..2], 1), ["first"]);
    drop(two);

    // Brokers 1 and 2 were killed, and now lose their logs. Broker 3 has the only log left, and
    // still sets aside the record that was given up.
    for index in [0, 1] {
        fs::remove_dir_all(dir.join(partition_dir(index))).unwrap();
    }
    let _all = start_brokers(dir, [0, 1, 2]);
    await_line(dir, &settings_file(2), "orders-0.1-stray");
}

#[test]
fn a_backup_that_ends_in_a_truncated_record_does_not_replace_the_good_logs() {
    let mut fleet = Fleet::new(CURRENT);

    // Broker 4 is the only voter, and the replicas are moved to the other three. So the controller
    // outlives them.
    fleet.voters = vec![4];
    fleet.more = "replica.high.watermark.checkpoint.interval.ms=900000";
    let dir = fleet.dir.path().to_owned();
    let voter = fleet.address(4).to_owned();
    let shell = |script: &str| {
        let status = Command::new("sh").args(["-ec", script]).current_dir(&dir).status();
        assert!(status.unwrap().success(), "{script}");
    };
    let write = |value: &str| Client::to(&voter).pipe("produce orders", value);
    let await_isr = |fleet: &Fleet, isr: &[u64]| {
        eventually(&format!("the ISR is {isr:?}"), || {
            let described = fleet.json("describe partitions orders");
            (described["partitions"][0]["isr"] == json!(isr)).then_some(())
        });
    };

    fleet.start(&[1, 2, 3, 4]);
    fleet.succeed("topic create orders --partitions 1");
    fleet.succeed("topic reassign orders --partition 0 --replicas 1,2,3");
    await_isr(&fleet, &[1, 2, 3]);
    write("early");

    // The backup of broker 1 has a record that nobody has fetched, and that it truncates later.
    fleet.shut_down(3);
    fleet.shut_down(2);
    await_isr(&fleet, &[1]);
    let mut client = Client::to(fleet.address(1));
    eventually("broker 1 leads", || {
        client.send_produce(ACKS_LEADER, TIMEOUT_MS, &[0], "uncommitted");
        client.produced()[0].ok()
    });
    fleet.kill(1);
    await_isr(&fleet, &[]);
    shell("cp -a data-1 backup");

    // Brokers 2 and 3 go on without that record, and put "late" at its offset.
    fleet.start(&[2, 3]);
    await_isr(&fleet, &[2, 3]);
    fleet.start(&[1]);
    await_isr(&fleet, &[1, 2, 3]);
    write("late");

    // All three lose power, and broker 1 is the last leader.
    for (id, isr) in [(3, &[1, 2][..]), (2, &[1]), (1, &[])] {
        fleet.kill(id);
        await_isr(&fleet, isr);
    }

    // Broker 1 returns from the backup. Its log is as long as the others, and must not win.
    shell("rm -r data-1; cp -a backup data-1; rm data-[123]/.klog_acknowledged");
    fleet.start(&[1, 2, 3]);
    await_isr(&fleet, &[1, 2, 3]);
    write("last");
    assert_eq!(fleet.succeed("consume orders"), "early\nlate\nlast\n");
}

#[test]
fn the_forced_elections_of_one_request_are_committed_together() {
    const PARTITIONS: usize = 60;
    let mut fleet = Fleet::new(CURRENT);
    fleet.start(&[1, 2, 3]);
    fleet.succeed(&format!("topic create t --partitions {PARTITIONS}"));
    fleet.succeed("may-stop 1 --wait 60");

    // All brokers die. Brokers 1 and 2 return as after a power loss, and report their log ends.
    fleet.kill_all();
    for id in [1, 2] {
        fs::remove_file(fleet.dir.path().join(format!("data-{id}/.klog_acknowledged"))).unwrap();
    }
    fleet.start(&[1, 2]);
    eventually("every partition waits for broker 3", || {
        let described = fleet.json("describe partitions t");
        let waits = |partition: &Value| {
            let ends = partition["log_ends"].as_array().into_iter().flatten();
            partition["awaited"] == json!([3]) && ends.filter(|end| end.is_u64()).count() == 2
        };
        described["partitions"].as_array()?.iter().all(waits).then_some(())
    });

    // One command elects all leaders, with fewer entries in the metadata log than partitions.
    let entries = || fleet.json("quorum describe")["high_watermark"].as_u64().unwrap() as usize;
    let before = entries();
    assert_eq!(fleet.succeed("elect --accept-loss").matches(" leads\n").count(), PARTITIONS);
    assert!(entries() - before < PARTITIONS);
}

#[test]
fn after_a_forced_election_a_replica_fetches_the_offsets_that_it_had_deleted() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (mut cluster, brokers) = start(dir, &["min.insync.replicas=1"]);
    let leader = produce(&brokers, "old");

    // Delete offset 0, so that every log starts at offset 1.
    assert_eq!(
        delete_records(&mut Client::to(&brokers[leader].address).connection(), 1, TIMEOUT_MS),
        Ok(1)
    );

    // Brokers 1 and 2 lose their logs, and one is elected by force. It writes offset 0 again.
    kill_all(&mut cluster, &brokers);
    for index in [0, 1] {
        fs::remove_dir_all(dir.join(partition_dir(index))).unwrap();
    }
    let _two = start_brokers(dir, [0, 1]);
    await_partition(&brokers[0], &json!({"leader": null, "log_ends": [0, 0, null]}));
    eventually("it elects", || {
        (run(&brokers[0], "elect orders --accept-loss").0 == 0).then_some(())
    });
    produce(&brokers[..2], "acknowledged-later");

    // Broker 3 must copy that record, although it is below its own log start.
    let _third = start_brokers(dir, [2]);
    await_partition(&brokers[0], &json!({"isr": [1, 2, 3]}));
    let (_, records, _) = klog(dir, &["dump-log", &partition_dir(2), "--records"]);
    assert!(records.contains("acknowledged-later"), "{records}");
}

/// The paused broker's port stays open, so the metadata lists that broker as the leader until its
/// session expires.
#[test]
fn a_damaged_last_copy_is_not_given_up_for_a_leader_that_is_dead() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (mut cluster, brokers) = start(dir, &[]);
    produce(&brokers, "first");

    // Pause broker 3. Kill the others, and damage their logs by overwriting the topic id.
    suspend(brokers[2].pid);
    let id_file = |index| dir.join(partition_dir(index)).join("partition.metadata");
    let id = fs::read(id_file(0)).unwrap();
    for index in [0, 1] {
        signal(brokers[index].pid, Signal::KILL);
        cluster.line("exited");
        fs::write(id_file(index), "junk").unwrap();
    }

    // They restart while broker 3 seems alive. Then it dies and loses its log, so the damaged logs
    // are the last copies.
    let two = start_brokers(dir, [0, 1]);
    signal(brokers[2].pid, Signal::KILL);
    cluster.wait();
    fs::remove_dir_all(dir.join(partition_dir(2))).unwrap();
    let _third = start_brokers(dir, [2]);
    await_partition(&brokers[2], &json!({"leader": null, "awaited": [1, 2]}));
    assert!(run(&brokers[2], "elect").1.contains("broker 1 a damaged log"));

    // Kill them, and undo the damage. They have kept the record.
    drop(two);
    for index in [0, 1] {
        fs::write(id_file(index), &id).unwrap();
    }
    let _two = start_brokers(dir, [0, 1]);
    assert_eq!(consume(&brokers, 1), ["first"]);
}

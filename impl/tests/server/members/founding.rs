//! The only voter, broker 1, loses its disk. Observer 2 has the metadata and a replica.

use std::time::Duration;

use rustix::process::Signal;

use super::{await_log, launch, reboot, shell};
use crate::fleet::{CURRENT, Fleet};
use crate::support::{Client, EXIT_USAGE, eventually, signal, suspend};
use std::thread::sleep;

/// Writes a record to both brokers, kills the voter, and removes its data folder.
fn without_its_voter() -> Fleet {
    let mut fleet = Fleet::new(CURRENT);
    fleet.voters = vec![1];
    fleet.base = "";
    fleet.start(&[1, 2]);
    fleet.succeed("topic create orders --partitions 1 --replication-factor 2");
    Client::to(fleet.address(1)).pipe("produce orders", "precious");
    fleet.kill(1);
    shell(&fleet, "mv data-1 lost");
    fleet
}

/// Recovers the waiting voter from the observer, and expects the record.
fn recover(fleet: &mut Fleet) {
    await_log(fleet, 1, "run `klog quorum recover`");
    eventually("the recovery", || {
        let (_, said, _) = fleet.run("quorum recover --config 1.properties --accept-loss");
        said.contains("continues from the metadata of broker 2").then_some(())
    });
    fleet.running.get_mut(&1).unwrap().line("serves");
    eventually("the record", || (fleet.run("consume orders").1 == "precious\n").then_some(()));
}

#[test]
#[cfg(target_os = "linux")]
fn the_voter_waits_for_an_observer_that_is_paused() {
    let mut fleet = without_its_voter();
    let observer = fleet.running[&2].child.id();
    suspend(observer);
    launch(&mut fleet, 1);
    sleep(Duration::from_secs(4));
    signal(observer, Signal::CONT);
    recover(&mut fleet);
}

/// Nothing on a rebooted machine says that there has been an observer.
#[test]
fn a_new_cluster_gives_way_to_a_running_observer_unless_it_has_topics() {
    for has_topics in [false, true] {
        let mut fleet = without_its_voter();
        let observer = fleet.running[&2].child.id();
        suspend(observer);
        reboot(&fleet, 1);
        launch(&mut fleet, 1);
        let new_cluster = Client::to(&fleet.running.get_mut(&1).unwrap().address());
        if has_topics {
            new_cluster.run("topic create other");
        }

        signal(observer, Signal::CONT);
        await_log(&fleet, 1, "broker 2 runs in cluster");
        if has_topics {
            sleep(Duration::from_secs(1));
            new_cluster.run("topic create another");
            fleet.shut_down(1);
        } else {
            assert_eq!(fleet.running.remove(&1).unwrap().wait(), Some(EXIT_USAGE));
        }

        shell(&fleet, "mv data-1 new");
        launch(&mut fleet, 1);
        recover(&mut fleet);
    }
}

#[test]
fn an_observer_that_was_down_keeps_everything_and_says_how_to_go_back() {
    let mut fleet = without_its_voter();
    fleet.shut_down(2);
    shell(&fleet, "cp -a data-2 before");
    fleet.start(&[1]);
    fleet.succeed("topic create orders");

    launch(&mut fleet, 2);
    assert_eq!(fleet.running.remove(&2).unwrap().wait(), Some(EXIT_USAGE));
    await_log(&fleet, 2, "klog quorum recover");
    shell(
        &fleet,
        "for it in __klog_quorum/log orders-0/00000000000000000000.log; do
             cmp before/$it data-2/$it
         done",
    );

    // These are the steps of its message.
    fleet.shut_down(1);
    shell(&fleet, "mv data-1 new");
    launch(&mut fleet, 2);
    await_log(&fleet, 2, "waiting for a majority");
    launch(&mut fleet, 1);
    recover(&mut fleet);
}

/// A new cluster would get the id in the data folder, and the observer would take it for its own.
#[test]
fn a_voter_that_has_lost_only_its_metadata_founds_no_cluster() {
    let mut fleet = without_its_voter();
    fleet.shut_down(2);
    shell(&fleet, "mv lost data-1; rm -r data-1/__klog_quorum");
    reboot(&fleet, 1);
    launch(&mut fleet, 1);
    await_log(&fleet, 1, "are empty and a majority");
    launch(&mut fleet, 2);
    recover(&mut fleet);
}

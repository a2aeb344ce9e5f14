//! Stops and starts that happen while something else is away, or is still there.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use tempfile::tempdir;

use crate::cluster::{consume, produce, start};
use crate::outage::started;
use crate::strays::{await_line, member, partition, serve};
use crate::support::{alone, reserved_address};

fn is_marked_clean(dir: &Path, index: usize) -> bool {
    dir.join(partition(index)).with_file_name(".kafka_cleanshutdown").exists()
}

#[test]
fn a_clean_stop_needs_no_quorum_and_lasts_until_the_next_registration() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (cluster, brokers) = start(dir, &[]);
    produce(&brokers, "precious");
    assert_eq!(cluster.interrupt(), Some(0));

    let waiting = serve(dir, &member(0));
    await_line(dir, &member(0), "waiting for a majority");
    assert_eq!(waiting.interrupt(), Some(0));
    assert!(is_marked_clean(dir, 0));

    let [first, second] = started(dir, [0, 1]);
    assert!(!is_marked_clean(dir, 0));
    assert_eq!(consume(&brokers[..2], 1), ["precious"]);

    drop(second);
    assert_eq!(first.interrupt(), Some(0));
    assert!(is_marked_clean(dir, 0));
    let said = fs::read_to_string(dir.join(member(0) + ".log")).unwrap();
    assert!(said.contains("no partition is handed over") && !said.contains("may lack"), "{said}");
}

#[test]
fn a_broker_waits_for_a_port_that_is_about_to_be_free() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let predecessor = TcpListener::bind(reserved_address()).unwrap();
    let metrics = format!("klog.metrics.listener={}", predecessor.local_addr().unwrap());
    fs::write(dir.join("one"), alone(Path::new("data"), &metrics)).unwrap();

    let mut broker = serve(dir, "one");
    await_line(dir, "one", "if that lasts, change klog.metrics.listener");
    drop(predecessor);
    broker.line("serves");
}

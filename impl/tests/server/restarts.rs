//! Stops and starts that happen while something else is away, or is still there.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::{fs, io, thread};

use klog::server::settings::Settings;
use klog::server::{Broker, sync_file};
use tempfile::tempdir;

use crate::cluster::{consume, produce, start};
use crate::outage::start_brokers;
use crate::strays::{await_line, partition_dir, serve, settings_file};
use crate::support::{broker, eventually, reserved_address, single_broker_settings};

fn is_marked_clean(dir: &Path, index: usize) -> bool {
    dir.join(partition_dir(index)).with_file_name(".kafka_cleanshutdown").exists()
}

#[test]
fn a_clean_stop_needs_no_quorum_and_lasts_until_the_next_registration() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (cluster, brokers) = start(dir, &[]);
    produce(&brokers, "precious");
    assert_eq!(cluster.interrupt(), Some(0));

    // A broker that starts alone cannot register, so it keeps the marker of its clean shutdown.
    let waiting = serve(dir, &settings_file(0));
    await_line(dir, &settings_file(0), "waiting for a majority");
    assert_eq!(waiting.interrupt(), Some(0));
    assert!(is_marked_clean(dir, 0));

    // With a majority it registers, and removes the marker.
    let [first, second] = start_brokers(dir, [0, 1]);
    assert!(!is_marked_clean(dir, 0));
    assert_eq!(consume(&brokers[..2], 1), ["precious"]);

    // Without a majority again, it cannot hand its partitions over, and still stops cleanly.
    second.kill();
    assert_eq!(first.interrupt(), Some(0));
    assert!(is_marked_clean(dir, 0));
    let said = fs::read_to_string(dir.join(settings_file(0) + ".log")).unwrap();
    assert!(said.contains("no partition is handed over") && !said.contains("may lack"), "{said}");
}

#[test]
fn a_broker_waits_for_a_port_that_is_about_to_be_free() {
    let folder = tempdir().unwrap();
    let dir = folder.path();
    let predecessor = TcpListener::bind(reserved_address()).unwrap();
    let metrics = format!("klog.metrics.listener={}", predecessor.local_addr().unwrap());
    fs::write(dir.join("one"), single_broker_settings(Path::new("data"), &metrics)).unwrap();

    let mut broker = serve(dir, "one");
    await_line(dir, "one", "if that lasts, change klog.metrics.listener");
    drop(predecessor);
    broker.line("serves");
}

#[test]
fn the_first_records_are_flushed_before_the_controller_hears_of_them() {
    static IS_FLUSHED: AtomicBool = AtomicBool::new(false);
    fn flush(path: &Path) -> io::Result<()> {
        IS_FLUSHED.fetch_or(path.ends_with("orders-0/00000000000000000000.log"), SeqCst);
        sync_file(path)
    }

    let folder = tempdir().unwrap();
    let (broker, mut client) = broker(folder.path(), "", flush);
    client.produce(0, "first").unwrap();
    let had_records =
        || broker.metadata().topic_named("orders").unwrap().partitions[0].had_records();
    eventually("the controller hears of it", || had_records().then_some(()));
    assert!(IS_FLUSHED.load(SeqCst));
    broker.shut_down().unwrap();
}

#[test]
fn a_voter_does_not_wait_for_the_recovery_of_its_logs() {
    static DISK: Mutex<()> = Mutex::new(());
    fn flush(path: &Path) -> io::Result<()> {
        // A flush waits for as long as the test holds this lock.
        drop(DISK.lock());
        sync_file(path)
    }

    let folder = tempdir().unwrap();
    let dir = folder.path();
    let (first, mut client) = broker(dir, "", flush);
    client.produce(0, "first").unwrap();
    first.shut_down().unwrap();
    // The recovery flushes a segment with a torn tail.
    let segment = dir.join("orders-0/00000000000000000000.log");
    fs::write(&segment, [fs::read(&segment).unwrap(), vec![1; 9]].concat()).unwrap();

    let settings = Settings::parse("test", &single_broker_settings(dir, "")).unwrap();
    let port = settings.controller_listener.bound.to_string();

    // The quorum's port opens while the start is still stuck in that flush.
    let stalled_disk = DISK.lock().unwrap();
    let second = thread::spawn(|| Broker::start(settings, flush));
    eventually("the voter listens", || TcpStream::connect(&port).ok());
    assert!(!second.is_finished());

    drop(stalled_disk);
    second.join().unwrap().unwrap().shut_down().unwrap();
}

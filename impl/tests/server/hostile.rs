//! Idle clients and malformed requests use bounded memory, and other clients are still served.

use std::io::Write as _;
use std::time::Duration;

use klog::wire::{ProduceRequest, ProduceTopic};
use tempfile::tempdir;

use crate::support::{
    Client, PRODUCE_VERSION, Process, TOPIC, eventually, klog, single_broker_settings,
};

const MIB: usize = 1 << 20;

// API keys.
const PRODUCE: u8 = 0;
const METADATA: u8 = 3;

/// Starts a broker process, and returns it with its address.
fn serve(dir: &std::path::Path, more: &str) -> (Process, String) {
    std::fs::write(dir.join("server.properties"), single_broker_settings(&dir.join("data"), more))
        .unwrap();
    let mut broker = Process::start(dir, &["serve", "--config", "server.properties"]);
    let address = broker.address();
    (broker, address)
}

/// Returns the broker's peak resident memory, in MiB.
fn peak_mib(broker: &Process) -> usize {
    let status = std::fs::read_to_string(format!("/proc/{}/status", broker.child.id())).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmHWM")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse::<usize>().unwrap() / 1024
}

/// Returns the beginning of a frame of this length and API key, with API version 9.
fn head(length: usize, key: u8) -> Vec<u8> {
    [&(length as u32).to_be_bytes()[..], &[0, key, 0, 9]].concat()
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "only Linux tells the peak memory of a process")]
fn a_thousand_idle_connections_garbage_half_frames_and_huge_lengths() {
    klog::storage::disk::raise_file_limit();
    let dir = tempdir().unwrap();
    let (broker, address) = serve(dir.path(), "");
    assert_eq!(klog(dir.path(), &["topic", "create", TOPIC, "--bootstrap-server", &address]).0, 0);
    let mut client = Client::to(&address);
    let at_start = peak_mib(&broker);

    // Open a thousand connections, each of which fetches once and then stays idle.
    let mut idle: Vec<_> = (0..1000).map(|_| Client::to(&address)).collect();
    assert!(idle.iter_mut().all(|client| client.consume().is_ok()));
    let with_idle = peak_mib(&broker);

    // Each of these closes its connection: impossible lengths, HTTP, and requests with random
    // bodies. A linear congruential generator makes the same noise in every run.
    let mut seed = 1u32;
    let mut noise = |_| {
        seed = seed.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (seed >> 24) as u8
    };
    let mut refused = vec![
        head(i32::MAX as usize, PRODUCE),
        head(u32::MAX as usize, PRODUCE),
        head(50 * MIB, METADATA),
    ];
    refused.extend([vec![0; 4], b"GET / HTTP/1.1\r\n\r\n".to_vec()]);

    // These have the API keys 0 to 3. Their length counts the key, the version and the noise.
    refused.extend(
        (0..200)
            .map(|key| head(304, key % 4).into_iter().chain((0..300).map(&mut noise)).collect()),
    );
    for bytes in refused {
        let mut sender = Client::to(&address);
        sender.stream.write_all(&bytes).unwrap();
        assert!(sender.is_closed(), "{bytes:?}");
    }

    // Start 212 frames that each declare a length of 100 MiB. The first 200 stall after the header,
    // and the rest stall after at most 60 MiB.
    let mut halves = Vec::new();
    let filler = vec![7; MIB];
    for nth in 0..212 {
        let mut half = Client::to(&address).stream;
        half.set_write_timeout(Some(Duration::from_millis(50))).unwrap();
        half.write_all(&head(100 * MIB, PRODUCE)).unwrap();
        let body_mib = if nth < 200 { 0 } else { 60 };
        (0..body_mib).try_for_each(|_| half.write_all(&filler)).ok();
        halves.push(half);
    }

    // Other clients are still served. The idle connections have cost less than 200 MiB, and all the
    // bad frames less than 256 MiB.
    assert_eq!(client.produce(0, "small"), Ok(0));
    assert_eq!(client.produce(0, &"x".repeat(1_000_000)), Ok(1));
    assert_eq!(idle[999].consume().unwrap().len(), 2);
    let at_last = peak_mib(&broker);
    println!(
        "peak MiB: {at_start} at the start, {with_idle} with idle connections, {at_last} at last"
    );
    assert!(with_idle < at_start + 200 && at_last < with_idle + 256, "{with_idle}, {at_last}");
}

/// The response would have to repeat the topic names, and would not fit in a frame.
#[test]
fn megabytes_of_topic_names_close_only_that_connection() {
    let dir = tempdir().unwrap();
    let (_broker, address) = serve(dir.path(), "");
    assert_eq!(klog(dir.path(), &["topic", "create", TOPIC, "--bootstrap-server", &address]).0, 0);
    let name = "x".repeat(30_000);
    let topics = vec![ProduceTopic { name: &name, partitions: Vec::new() }; 200];
    let mut sender = Client::to(&address);
    sender.send(
        PRODUCE_VERSION,
        &ProduceRequest { transactional_id: None, acks: 1, timeout_ms: 0, topics },
    );
    assert!(sender.is_closed());
    assert_eq!(Client::to(&address).produce(0, "small"), Ok(0));
}

#[test]
fn connections_are_limited_in_number_and_idle_time() {
    let dir = tempdir().unwrap();
    let (_broker, address) = serve(dir.path(), "max.connections=3\nconnections.max.idle.ms=3000");
    let mut clients: Vec<_> = (0..4).map(|_| Client::to(&address)).collect();

    // The fourth connection must be closed before the idle time could explain it.
    clients[3].stream.set_read_timeout(Some(Duration::from_millis(2500))).unwrap();
    assert!(clients[3].is_closed(), "one too many");
    assert!(clients[0].is_closed(), "idle");
    let is_open = |client: &mut Client| {
        client.stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        !client.is_closed()
    };
    eventually("there is room again", || is_open(&mut Client::to(&address)).then_some(()));
}

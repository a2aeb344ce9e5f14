//! A broker keeps serving when it runs out of files, connections or memory for requests.

use std::io::Write as _;
use std::process::Stdio;
use std::sync::Barrier;
use std::{fs, thread};

use klog::server::sync_file;
use klog::storage::log::batch::{self, NewRecord};
use klog::types::ErrorCode;
use klog::wire;
use tempfile::tempdir;

use crate::fleet::{CURRENT, Fleet};
use crate::intake::in_zstd;
use crate::support::{
    ACKS_ALL, ACKS_NONE, Client, Process, TIMEOUT_MS, TOPIC, broker, eventually,
    single_broker_settings,
};

#[test]
fn it_has_more_partitions_and_clients_than_files() {
    let dir = tempdir().unwrap();
    fs::write(
        dir.path().join("one"),
        single_broker_settings("data".as_ref(), "num.partitions=300\nklog.log.partitions=false"),
    )
    .unwrap();
    let lines = (0..3000).map(|n| format!("{n}:v")).collect::<Vec<_>>().join("\n");

    // The broker has 300 partitions, and may open 100 files. In the second round it starts on the
    // logs of the first.
    for round in 1..=2 {
        let arguments = ["-c", "ulimit -n 100; exec \"$0\" serve --config one", CURRENT];
        let mut broker = Process::of("sh".as_ref(), dir.path(), &arguments, Stdio::inherit());
        let mut client = Client::to(&broker.address());
        client.pipe("produce orders --key-separator :", &lines);
        assert_eq!(client.run("consume orders").matches('v').count(), round * 3000);

        // Surplus connections are closed, and the first client is still served.
        let mut idle: Vec<_> = (0..110).map(|_| client.another()).collect();
        assert!(idle[109].is_closed() && client.produce(0, "x").is_ok());
        assert_eq!(broker.interrupt(), Some(0));
    }
}

#[test]
fn a_follower_gets_in_while_clients_have_every_connection() {
    let mut fleet = Fleet::new(CURRENT);
    fleet.more = "max.connections=12";
    fleet.start(&[1, 2, 3]);
    fleet.succeed("topic create orders --partitions 3");
    fleet.stop(1);

    // Take all 12 connections of the other brokers. Two more are closed: the one that fetches as a
    // consumer, and the one that stays silent.
    let mut kept_open = Vec::new();
    for id in [2, 3] {
        let mut idle: Vec<_> = (0..14).map(|_| Client::to(fleet.address(id))).collect();
        idle[12].send_fetch(&[0], 0, 1, 0);
        assert!(idle[12].is_closed() && idle[13].is_closed());
        kept_open.push(idle);
    }

    // Broker 1 can still fetch from them, so each ISR gets its third member back.
    fleet.start(&[1]);
    eventually("it is in sync", || {
        let described = fleet.json("topic describe orders");
        let partitions = &described["topics"][0]["partitions"];
        (0..3).all(|index| partitions[index]["isr"][2].is_number()).then_some(())
    });
}

/// A request may have 6.25 MiB, and all requests together 16 MiB.
#[test]
fn large_requests_take_turns_and_unpacking_counts() {
    let dir = tempdir().unwrap();
    let settings = "socket.request.max.bytes=6553600\nqueued.max.request.bytes=16777216\n\
                    message.max.bytes=2147483647";
    let (broker, mut client) = broker(dir.path(), settings, sync_file);

    // Build a produce of 5 MiB, which gets no response.
    let value = vec![0; 5 << 20];
    let record = NewRecord { value: Some(&value), ..NewRecord::default() };
    let batch = batch::build(&[record]).unwrap();
    let partitions = vec![wire::ProducePartition { partition: 0, records: Some(&batch) }];
    let topics = vec![wire::ProduceTopic { name: TOPIC, partitions }];
    let request =
        wire::ProduceRequest { transactional_id: None, acks: ACKS_NONE, timeout_ms: 0, topics };
    let mut frame = Vec::new();
    wire::encode_request(&mut frame, wire::CorrelationId(0), None, &request);

    // Two clients each send 3 MiB of it before either sends the rest. Neither may block the other
    // for good, so a small produce of each is acknowledged afterwards. The log then has four
    // records.
    let halfway = Barrier::new(2);
    let send = || {
        let mut sender = client.another();
        sender.stream.write_all(&frame[..3 << 20]).unwrap();
        halfway.wait();
        sender.stream.write_all(&frame[3 << 20..]).unwrap();
        sender.produce(0, "after").unwrap();
    };
    thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(send);
        }
    });

    // A compressed batch may unpack to half of the 16 MiB. One such record fits, and two do not.
    for (count, outcome) in [(1, Ok(4)), (2, Err(ErrorCode::MessageTooLarge))] {
        client.send_batch(ACKS_ALL, TIMEOUT_MS, &[0], &in_zstd(&vec![record; count], 1));
        assert_eq!(client.produced(), [outcome]);
    }
    broker.shut_down().unwrap();
}

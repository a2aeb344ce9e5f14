//! Tests what a topic gets from brokers that have only the required settings.

use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, thread};

use klog::client::Connection;
use klog::server::metadata::{Command, Placement};
use klog::server::settings::TopicConfig;
use klog::server::sync_file;
use klog::types::ErrorCode;
use klog::wire;
use klog_host::os::block_on;

use crate::fleet::{CURRENT, Fleet, Load, try_produce};
use crate::groups::connect;
use crate::support::{EXIT_NO, PATIENCE, TOPIC, broker, eventually};
use crate::versions::later_release;

/// Returns a fleet with these voters, none of which runs yet.
fn bare(voters: &[u64]) -> Fleet {
    let mut fleet = Fleet::new(CURRENT);
    fleet.base = "";
    fleet.voters = voters.into();
    fleet
}

/// Starts three voters, and creates [`TOPIC`].
fn three() -> Fleet {
    let mut fleet = bare(&[1, 2, 3]);
    fleet.start(&[1, 2, 3]);
    fleet.succeed(&format!("topic create {TOPIC}"));
    fleet
}

/// Returns a topic's number of replicas and its min ISR, as broker 1 describes them.
fn safety(fleet: &Fleet, topic: &str) -> (usize, String) {
    let replicas = eventually("the topic is known", || {
        let (_, out, _) = fleet.run(&format!("describe partitions {topic} --format json"));
        let described: serde_json::Value = serde_json::from_str(&out).ok()?;
        Some(described["partitions"][0]["replicas"].as_array()?.len())
    });
    (replicas, setting(fleet, wire::TOPIC_RESOURCE, topic, "min.insync.replicas"))
}

fn setting(fleet: &Fleet, resource_type: i8, name: &str, key: &str) -> String {
    let resources = vec![wire::DescribeResource { resource_type, name, keys: Some(vec![key]) }];
    let request = wire::DescribeConfigsRequest {
        resources,
        include_synonyms: false,
        include_documentation: false,
    };
    let mut connection = Connection::open(fleet.address(1), PATIENCE).unwrap();
    let response: wire::DescribeConfigsResponse<'_> = connection.call(4, &request).unwrap();
    response.resources[0].configs[0].value.unwrap().to_owned()
}

/// Asks broker 1 for a topic's metadata, which creates the topic. Returns the error code.
fn first_use(fleet: &Fleet, topic: &str) -> ErrorCode {
    let topic = wire::MetadataTopic { name: Some(topic), topic_id: wire::TopicId::default() };
    let request = wire::MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        include_cluster_authorized_operations: false,
        include_topic_authorized_operations: false,
    };
    let mut connection = Connection::open(fleet.address(1), PATIENCE).unwrap();
    let response: wire::MetadataResponse<'_> = connection.call(12, &request).unwrap();
    response.topics[0].error
}

#[test]
fn a_topic_has_up_to_three_replicas_and_needs_two_of_them() {
    let mut fleet = bare(&[1]);
    for (id, replicas, min_isr) in [(1, 1, "1"), (2, 2, "2"), (3, 3, "2"), (4, 3, "2")] {
        fleet.start(&[id]);
        let expected = (replicas, min_isr.to_owned());
        fleet.succeed(&format!("topic create created-{id}"));
        assert_eq!(safety(&fleet, &format!("created-{id}")), expected);
        first_use(&fleet, &format!("used-{id}"));
        assert_eq!(safety(&fleet, &format!("used-{id}")), expected);

        let default = |key| setting(&fleet, wire::BROKER_RESOURCE, "1", key);
        assert_eq!(default("default.replication.factor"), replicas.to_string());
        assert_eq!(default("min.insync.replicas"), min_isr);
    }

    eventually("a coordinator", || connect(fleet.address(1), "group"));
    assert_eq!(safety(&fleet, "__consumer_offsets"), (3, "2".to_owned()));
    assert!(fleet.succeed("topic describe created-3").contains("min.insync.replicas=2"));

    // A topic that gets more replicas needs two of them from then on.
    fleet.succeed("topic reassign created-1 --partition 0 --replicas 1,2,3");
    eventually("min ISR rises", || (safety(&fleet, "created-1").1 == "2").then_some(()));
}

#[test]
fn explicit_settings_win() {
    let mut fleet = bare(&[1, 2, 3]);
    fleet.more = "default.replication.factor=2\nmin.insync.replicas=1";
    fleet.start(&[1, 2, 3]);
    fleet.succeed("topic create plain");
    assert_eq!(safety(&fleet, "plain"), (2, "1".to_owned()));
    fleet.succeed("topic create own --replication-factor 3 --config min.insync.replicas=3");
    assert_eq!(safety(&fleet, "own"), (3, "3".to_owned()));

    // A factor that the operator has written is not lowered.
    let mut single = bare(&[1]);
    single.more = "default.replication.factor=3";
    single.start(&[1]);
    single.refuse("topic create plain", "replication factor 3 with 1 brokers");
}

#[test]
fn a_topic_waits_for_a_voter_that_has_yet_to_register() {
    let mut fleet = bare(&[1, 2, 3]);
    let voter = later_release(&fleet, 3);
    // That voter may win the first election, but has none of a leader's duties.
    thread::scope(|scope| {
        scope.spawn(|| {
            eventually("a broker leads", || {
                block_on(voter.hand_over([1, 2].into()));
                voter.leader().filter(|leader| *leader != 3)
            });
        });
        fleet.start(&[1, 2]);
    });

    assert_eq!(first_use(&fleet, "used"), ErrorCode::LeaderNotAvailable);
    assert!(connect(fleet.address(1), "group").is_none());
    fleet.refuse("topic create created", "has never registered");
    assert_eq!(fleet.json("topic list").to_string().matches("offsets").count(), 0);
    fleet.succeed("topic create narrow --replication-factor 2");
    drop(voter);
}

#[test]
fn acknowledged_records_survive_the_leaders_disk() {
    let mut fleet = three();
    let load = Load::on(&fleet);
    let described = fleet.json(&format!("describe partitions {TOPIC}"));
    let leader = described["partitions"][0]["leader"].as_u64().unwrap();

    fleet.kill(leader);
    fs::remove_dir_all(fleet.dir.path().join(format!("data-{leader}"))).unwrap();
    fleet.start(&[leader]);
    load.verify(&fleet);
}

#[test]
fn one_copy_is_not_acknowledged() {
    let mut fleet = bare(&[1]);
    fleet.start(&[1, 2, 3]);
    fleet.succeed(&format!("topic create {TOPIC}"));
    fleet.stop(3);
    let address = fleet.address(1).to_owned();
    eventually("broker 1 or 2 acknowledges", || {
        [1, 2].into_iter().find_map(|id| try_produce(fleet.address(id), "two")?.ok())
    });

    let (code, out, _) = fleet.run("may-stop 2");
    assert!(code == EXIT_NO && out.contains("the ISR {1}, and min ISR 2"), "{out}");
    fleet.shut_down(2);
    eventually("broker 1 refuses", || {
        let response = try_produce(&address, "one")?;
        assert!(response.is_err());
        (response == Err(ErrorCode::NotEnoughReplicas)).then_some(())
    });
}

#[test]
fn a_rolling_restart_never_blocks_acks_all() {
    let mut fleet = three();
    let load = Load::on(&fleet);
    fleet.succeed("may-stop 1 --wait 60");
    let addresses = [1, 2, 3].map(|id| fleet.address(id).to_owned());
    let has_ended = AtomicBool::new(false);

    // Offers each broker one record after another. Only a broker that does not lead may refuse.
    let watch = || {
        let mut acknowledged = 0;
        while !has_ended.load(Ordering::SeqCst) {
            for address in &addresses {
                match try_produce(address, "watched") {
                    Some(Ok(_)) => acknowledged += 1,
                    Some(Err(error)) => assert_eq!(error, ErrorCode::NotLeaderOrFollower),
                    None => {}
                }
            }
        }
        acknowledged
    };
    let restart = || {
        for id in [1, 2, 3] {
            fleet.stop(id);
            load.goes_on();
            fleet.succeed(&format!("topic create without-{id}"));
            fleet.start(&[id]);
            load.goes_on();
        }
    };
    thread::scope(|scope| {
        let watcher = scope.spawn(watch);
        let restarted = std::panic::catch_unwind(std::panic::AssertUnwindSafe(restart));
        has_ended.store(true, Ordering::SeqCst);
        assert!(watcher.join().unwrap() > 0 && restarted.is_ok());
    });

    for id in [1, 2, 3] {
        assert_eq!(safety(&fleet, &format!("without-{id}")), (3, "2".to_owned()));
    }
    load.verify(&fleet);
}

#[test]
fn a_name_that_differs_only_in_case_is_refused() {
    let mut fleet = bare(&[1]);
    fleet.start(&[1]);
    fleet.succeed("topic create orders");
    fleet.refuse("topic create Orders", "differs from orders only in case");
    fleet.refuse("topic create orders", "exists already");
    fleet.refuse("topic create __Consumer_Offsets", "only in case");
    assert_eq!(first_use(&fleet, "ORDERS"), ErrorCode::InvalidTopicException);

    fleet.succeed("topic create Orders2");
    fleet.succeed("topic delete orders");
    fleet.succeed("topic create Orders");
}

#[test]
fn a_replica_whose_directory_is_taken_waits_until_it_is_free() {
    let dir = tempfile::tempdir().unwrap();
    let (broker, client) = broker(dir.path(), "", sync_file);
    client.pipe("produce orders --partition 0", "first\n");

    // A link stands in for a file system that ignores case. The metadata takes the name, as it does
    // from an earlier release.
    let link = dir.path().join("Orders-0");
    if !link.exists() {
        std::os::unix::fs::symlink("orders-0", &link).unwrap();
    }
    let placement = Placement::Spread { partitions: 1, replication_factor: 1 };
    let config = TopicConfig::default();
    broker.propose(Command::CreateTopic { name: "Orders".into(), placement, config }).unwrap();
    client.pipe("produce orders --partition 0", "second\n");
    assert!(broker.failure().is_none());

    if link.is_symlink() {
        fs::remove_file(&link).unwrap();
    }
    client.pipe("topic delete orders", "");
    client.pipe("produce Orders --partition 0", "third\n");
    broker.shut_down().unwrap();
}

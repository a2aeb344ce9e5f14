//! Scripts that meet the broker's former faults whatever its timing.
//!
//! A script either builds the state that a race leaves and drives one component, or simulates a
//! condition that lasts until the run is judged. `simulator.rs` runs the scripts on the real code,
//! and `tests/mutants` also runs each without its fix.

use std::fs;
use std::time::Duration;

use klog::controller::{Controller, Elr};
use klog::replica::io::{
    BatchShape, FetchRequest, FetchResponse, LogShape, Notice, ReplicaEffect, ReplicaInput,
    RequestId,
};
use klog::replica::{Config, Replica};
use klog::storage::data::{LogDirs, Options};
use klog::storage::log::batch::{self, NewRecord};
use klog::types::{BrokerId, Epoch, Offset};
use klog::wire::TopicId;
use klog_sim::simulator::{self, Plan};
use serde_json::{Value, json};

/// The number of cases of each script. A simulation takes its case as the seed.
pub const CASES: usize = 4;

#[allow(dead_code, reason = "only `tests/mutants` reads all fields")]
pub struct Regression {
    /// The mutant that removes the fix.
    pub fault: &'static str,
    /// Runs one case. An error says what went wrong.
    pub script: fn(usize) -> Result<(), String>,
    /// A part of that error if the fix is removed.
    pub symptom: &'static str,
}

pub const REGRESSIONS: &[Regression] = &[
    Regression {
        fault: "log-start-within-a-diverged-batch",
        script: follow_a_leader_that_deleted_the_divergence,
        symptom: "keeps its diverged batch",
    },
    Regression {
        fault: "hole-in-unflushed-records",
        script: open_a_log_with_an_unwritten_sector,
        symptom: "a valid batch after it",
    },
    Regression {
        fault: "fetch-over-its-limit",
        script: fetch_little_from_several_shards,
        symptom: "fetch-too-large",
    },
    Regression {
        fault: "leader-behind-a-one-way-cut",
        script: elect_a_broker_that_gets_no_metadata,
        symptom: "not-served",
    },
    Regression {
        fault: "controller-that-nobody-reaches",
        script: cut_the_way_to_the_controller,
        symptom: "not-served",
    },
    Regression {
        fault: "no-election-on-slow-disks",
        script: start_on_slow_disks,
        symptom: "not-started",
    },
    Regression {
        fault: "acknowledged-on-own-disk",
        script: roll_back_the_last_replica_in_sync,
        symptom: "without the committed offset",
    },
    Regression {
        fault: "voter-trusts-its-disk",
        script: roll_back_a_voter_of_a_bare_majority,
        symptom: "without the committed offset",
    },
    Regression {
        fault: "quorum-in-the-first-folder",
        script: put_a_new_folder_first,
        symptom: "__klog_quorum, which nothing owns",
    },
    Regression {
        fault: "overtaken-first-batch",
        script: write_to_a_new_topic_after_a_deletion,
        symptom: "write-failed",
    },
    Regression {
        fault: "late-heartbeat-dropped",
        script: run_across_regions,
        symptom: "needless-election",
    },
    Regression { fault: "full-brokers-take-turns", script: fill_every_disk, symptom: "restless" },
    Regression {
        fault: "epoch-without-its-last-batch",
        script: stand_in_for_a_replica_of_a_compacted_log,
        symptom: "false-objection",
    },
    Regression {
        fault: "leader-copies-without-room",
        script: elect_a_diverged_replica_on_a_full_disk,
        symptom: "the disk is full",
    },
    // Seeds find this one together with the fault that forgets a start: see `mutants.rs`.
    Regression {
        fault: "log-ends-in-a-gap",
        script: end_a_log_within_a_batch,
        symptom: "a follower stops at offset",
    },
    Regression {
        fault: "heartbeat-despite-a-hang",
        script: hang_the_data_disk_of_a_leader,
        symptom: "not-served",
    },
    Regression {
        fault: "evicted-batch-compacted",
        script: retry_after_too_many_producers,
        symptom: "duplicate",
    },
    Regression {
        fault: "overtaken-after-compaction",
        script: send_batches_behind_a_refused_one,
        symptom: "sequence-gap",
    },
];

impl Regression {
    pub fn assert_passes(&self) {
        for case in 0..CASES {
            if let Err(seen) = (self.script)(case) {
                panic!("{}, case {case}: {seen}", self.fault);
            }
        }
    }
}

// ---- One component ----

const LEADER: BrokerId = BrokerId(1);
const FOLLOWER: BrokerId = BrokerId(2);

/// The follower has one batch that was never committed. The leader has other records there, and has
/// deleted those below offset 2. That is within or at the end of the follower's batch, and within
/// or at the base of the leader's (rules T9, T12).
fn follow_a_leader_that_deleted_the_divergence(case: usize) -> Result<(), String> {
    // The follower's batch is `0..diverged_end`, and the leader's is `committed_base..4`.
    let (diverged_end, committed_base) = [(3, 0), (3, 2), (2, 0), (2, 2)][case];
    let diverged = BatchShape { base: Offset(0), next: Offset(diverged_end), epoch: Epoch(0) };
    let committed = BatchShape { base: Offset(committed_base), next: Offset(4), epoch: Epoch(1) };
    let leader_log_start = Offset(2);
    let mut effects = Vec::new();
    let mut leader = replica(LEADER, leader_log_start, committed, &mut Vec::new());
    let mut follower = replica(FOLLOWER, Offset(0), diverged, &mut effects);

    // Let the follower fetch a few times. Its latest effect is always the next fetch, and the
    // others pile up in `effects`.
    for _ in 0..3 {
        let Some(ReplicaEffect::SendFetch { fetch, .. }) = effects.pop() else {
            return Err("the follower does not fetch".to_owned());
        };
        let response = respond(&mut leader, fetch, committed);
        follower.handle(ReplicaInput::fetch_answer(0, LEADER, fetch, response), &mut effects);
    }

    // Only a full truncation also drops what the batch says about its producer.
    if !effects.iter().any(|effect| matches!(effect, ReplicaEffect::TruncateFully { .. })) {
        return Err(format!("the follower keeps its diverged batch: {effects:?}"));
    }
    if effects.iter().any(|effect| matches!(effect, ReplicaEffect::Truncate { .. })) {
        return Err(format!("the follower truncates within its batch: {effects:?}"));
    }
    if follower.leo() != leader.leo() {
        return Err(format!("the follower stalls at offset {}", follower.leo()));
    }
    Ok(())
}

/// Starts a replica whose log is this batch from `start` on, and tells it who leads epoch 2.
fn replica(
    id: BrokerId,
    start: Offset,
    batch: BatchShape,
    effects: &mut Vec<ReplicaEffect>,
) -> Replica {
    let mut image = Controller::new(vec![LEADER, FOLLOWER], 1, Elr::On).image();
    image.partition.leader_epoch = Epoch(2);
    image.partition.isr.remove(&FOLLOWER);
    let log = LogShape { start, leo: batch.next, epochs: vec![(batch.epoch, start)] };
    let mut replica = Replica::restore(id, Config::new(image.brokers[&id].epoch), log, None);
    replica.handle(ReplicaInput::metadata(0, image, Notice::NONE), effects);
    replica
}

/// Returns the response of a leader that has only this batch.
fn respond(leader: &mut Replica, fetch: FetchRequest, batch: BatchShape) -> FetchResponse {
    let mut effects = Vec::new();
    leader.handle(ReplicaInput::fetch(0, RequestId(0), fetch), &mut effects);
    for effect in effects {
        if let ReplicaEffect::AnswerFetch { error, hw, log_start, diverging, read, .. } = effect {
            let has_records = read.is_some_and(|range| range.from < range.upto);
            let batches = if has_records { vec![batch] } else { Vec::new() };
            return FetchResponse { error, hw, log_start, diverging, batches };
        }
    }
    panic!("the leader does not respond to {fetch:?}");
}

/// A power loss has kept every sector of an unflushed segment but one. That is no damage, and the
/// log must end before it.
fn open_a_log_with_an_unwritten_sector(sector: usize) -> Result<(), String> {
    const SECTOR_BYTES: usize = 512;
    let folder = tempfile::tempdir().expect("a folder");
    let options = Options { accept_power_loss: true, ..Options::default() };
    let open = || LogDirs::open(&[folder.path().into()], &options);
    let partition = ("orders".to_owned(), 0);

    // Write a segment of equal batches with one record each, and close it without a flush.
    let (mut dirs, _) = open().expect("an empty folder");
    let mut log = dirs.create(&partition, TopicId([7; 16])).expect("a log");
    let record = NewRecord { value: Some(&[1; 100]), ..NewRecord::default() };
    let mut batch = batch::build(&[record]).expect("a batch");
    for offset in 0..30 {
        batch::stamp(&mut batch, Offset(offset), Epoch(0));
        log.append_follower(&batch).expect("room");
    }
    drop((dirs, log));

    // Zero one sector, as if it had never reached the disk.
    let segment = folder.path().join("orders-0/00000000000000000000.log");
    let mut bytes = fs::read(&segment).expect("a segment");
    let hole = sector * SECTOR_BYTES;
    bytes[hole..hole + SECTOR_BYTES].fill(0);
    fs::write(&segment, bytes).expect("a segment");

    // Recovery must keep exactly the batches that end before that sector.
    let (_dirs, started) = open().map_err(|error| error.to_string())?;
    let end = started.logs[&partition].log.leo();
    let intact = Offset((hole / batch.len()) as u64);
    if end != intact {
        return Err(format!("the log ends at offset {end}, not at {intact}"));
    }
    Ok(())
}

/// An epoch starts within a batch of its leader. A follower that copies the leader's batches must
/// still reach that start, or else it never joins the ISR (rules E1, T12).
fn end_a_log_within_a_batch(case: usize) -> Result<(), String> {
    // The log has batches of ten records at offsets 0, 10 and 20. Each case lies just inside one.
    let epoch_start = Offset([11, 19, 21, 29][case]);
    let folder = tempfile::tempdir().expect("a folder");
    let (mut dirs, _) = LogDirs::open(&[folder.path().into()], &Options::default()).expect("logs");
    let mut log = dirs.create(&("orders".to_owned(), 0), TopicId([7; 16])).expect("a log");

    let records = [(); 10].map(|()| NewRecord { value: Some(b"x"), ..NewRecord::default() });
    let mut batch = batch::build(&records).expect("a batch");
    for base in [0, 10, 20] {
        batch::stamp(&mut batch, Offset(base), Epoch(0));
        log.append_follower(&batch).expect("room");
    }
    log.end_at(epoch_start).expect("room");

    let batches = log.batches(log.start(), log.leo()).expect("a readable log");
    let copied = batches.last().expect("the first batch remains").next;
    if copied != epoch_start {
        return Err(format!("a follower stops at offset {copied}, not at {epoch_start}"));
    }
    Ok(())
}

// ---- Whole brokers ----

/// A broker divides its partitions among *shards*, one for each I/O thread. Every broker leads
/// partitions on both of its shards, and many fetches have less room than one batch of each needs.
fn fetch_little_from_several_shards(seed: usize) -> Result<(), String> {
    let mut header = quiet_cluster(seed);
    header["ms"] = json!(4000);
    header["settings"]["num.io.threads"] = json!(2);
    let work = &mut header["work"];
    work["topics"][0]["partitions"] = json!(9);
    work["producers"][0]["habits"] = habits(50);
    // Values have up to 4 KiB, and a *tight* consumer often asks for only about one batch.
    work["producers"][0]["value_bits"] = json!(12);
    let consumer = json!({"habits": habits(100), "is_tight": true, "seeks": true});
    work["consumers"] = json!(vec![consumer; 6]);
    simulate(&plan(&[header]))
}

/// Broker 3 sends heartbeats, but gets no metadata. It must be fenced, or else it is given a
/// partition in an epoch of which it never hears.
fn elect_a_broker_that_gets_no_metadata(seed: usize) -> Result<(), String> {
    let who = json!({"broker": 3});
    // After ten election timeouts without it, broker 3 leads neither the quorum nor the partition.
    let absence =
        json!({"at_ms": 0, "what": "shut-down", "who": who, "partition": 0, "for_ms": 3000});
    let mut header = quiet_cluster(seed);
    header["ms"] = json!(3000);
    // The second move delays the verdict until the first has taken effect.
    header["lasting_cut"] = cut_quorum_port(&who, &[lead(3, 3000), lead(3, 5000)]);
    simulate(&plan(&[header, absence]))
}

/// The controller reaches its followers, but gets none of their heartbeats. It must resign, or else
/// they stay fenced. The move only delays the verdict by five session timeouts.
fn cut_the_way_to_the_controller(seed: usize) -> Result<(), String> {
    let mut header = quiet_cluster(seed);
    header["lasting_cut"] = cut_quorum_port(&json!("controller"), &[lead(1, 5000)]);
    simulate(&plan(&[header]))
}

/// Every vote takes at least half of the election timeout to flush. The candidate must wait for it.
fn start_on_slow_disks(seed: usize) -> Result<(), String> {
    let mut header = quiet_cluster(seed);
    header["settings"]["broker.session.timeout.ms"] = json!(9000);
    header["slow_disks"] = json!({"flush_ms": 200, "from_the_start": true});
    simulate(&plan(&[header]))
}

/// The broker's voter has a healthy disk and keeps up, so only its heartbeats can show the hang.
fn hang_the_data_disk_of_a_leader(seed: usize) -> Result<(), String> {
    simulate(&lasting_hang(seed, "leader", "data"))
}

/// Returns a plan with the default timeouts, in which these folders of these brokers hang.
fn lasting_hang(seed: usize, who: &str, folders: &str) -> Plan {
    let mut header = quiet_cluster(seed);
    header["settings"] = json!({"num.io.threads": 1});
    let disks = json!({"folders": folders, "is_of_flushes": false});
    header["lasting_hang"] = json!({"who": who, "disks": disks});
    plan(&[header])
}

#[test]
#[ignore = "slow"]
fn an_active_controller_whose_disks_hang_hands_over_and_is_fenced() {
    for seed in 0..CASES {
        let plan = lasting_hang(seed, "controller", "all");
        let outcome = simulator::run(&plan, Duration::from_secs(60)).expect("a run");
        let story = outcome.story();
        assert!(outcome.report.findings.is_empty(), "{story}");

        let (_, during_hang) = story.split_once("from now on").expect("a hang");
        let (during_hang, _) = during_hang.split_once("respond again").expect("its end");
        for words in ["has not responded", "is the active controller", "has fenced broker"] {
            assert!(during_hang.contains(words), "{words}: {story}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_hang_of_every_broker_changes_no_leader_and_no_isr() {
    for (seed, folders) in ["all", "data", "metadata"].into_iter().enumerate() {
        let plan = lasting_hang(seed, "all", folders);
        let outcome = simulator::run(&plan, Duration::from_secs(60)).expect("a run");
        let story = outcome.story();
        assert!(outcome.report.findings.is_empty(), "{story}");

        let (_, since_hang) = story.split_once("from now on").expect("a hang");
        assert!(since_hang.contains("has not responded"), "{story}");
        let mut changes = since_hang.lines().filter(|line| line.contains("ISR ["));
        assert!(changes.all(|line| line.contains("ISR [1, 2, 3]")), "{story}");
        assert!(!since_hang.contains("has fenced"), "{story}");
    }
}

/// The group has no members, so nothing is written that would show that the follower lags.
#[test]
#[ignore = "slow"]
fn an_idle_coordinator_serves_although_a_follower_is_cut_off() {
    for broker in 1..=3 {
        let mut header = quiet_cluster(0);
        header["work"]["groups"] = json!([{"habits": habits(300), "members": 0, "churns": false}]);
        let links = json!({"peers": "all", "lanes": ["brokers"], "way": "both", "harm": "drop"});
        header["lasting_cut"] = json!({"who": {"broker": broker}, "links": links, "meanwhile": []});
        assert_eq!(simulate(&plan(&[header])), Ok(()));
    }
}

/// Two replicas leave the ISR, while the other brokers keep the quorum. The last is killed, and is
/// the first to return, on a disk that has silently gone back. It must wait for the others.
fn roll_back_the_last_replica_in_sync(seed: usize) -> Result<(), String> {
    let mut header = quiet_cluster(seed);
    header["brokers"] = json!(5);
    header["ms"] = json!(12_000);

    // The leader's disk is noted at 2 s. At 6 s the leader is killed, and its disk goes back.
    let rollback = json!({"tamper": {"how": {"roll-back": {"age_ms": 4000}}, "stop": "kill"}});
    let rollback =
        json!({"at_ms": 2000, "what": rollback, "who": "leader", "partition": 1, "for_ms": 100});
    let absence = json!({
        "at_ms": 4000, "what": "shut-down", "who": "followers", "partition": 1, "for_ms": 7000,
    });
    simulate(&plan(&[header, rollback, absence]))
}

/// Brokers 1 and 2 go on without broker 3. Then both die, and broker 1 rejoins broker 3 on a disk
/// that has silently gone back, with its metadata. They must wait for broker 2.
fn roll_back_a_voter_of_a_bare_majority(case: usize) -> Result<(), String> {
    let mut header = quiet_cluster(case);
    header["has_quorum_disk"] = json!(false);
    header["ms"] = json!(18_000);

    let stop = ["kill", "power-loss"][case % 2];
    let tamper = json!({"tamper": {"how": {"roll-back": {"age_ms": 5000}}, "stop": stop}});
    let links =
        json!({"peers": "all", "lanes": ["quorum", "brokers"], "way": "both", "harm": "drop"});
    let cut = json!({"cut": links});
    let kill = json!({"die": {"how": "kill"}});

    // Broker 3 is cut off from 1.9 s to 7.9 s. Brokers 1 and 2 die at 7 s, and broker 1 returns at
    // 8 s with its disk as it was at 2 s.
    simulate(&plan(&[
        header,
        lead(1, 1000),
        planned(3, &cut, 1900, 6000),
        planned(1, &tamper, 2000, 1000),
        planned(2, &kill, 7000, 11_000),
    ]))
}

/// Broker 1 leads again with records that the leader in between lacked, so it must copy and
/// truncate them. In the first case the copy fits into the reserve. In the last two, one or
/// both of the others leave the ISR just after the election.
fn elect_a_diverged_replica_on_a_full_disk(case: usize) -> Result<(), String> {
    simulate(&election_on_a_full_disk(case))
}

fn election_on_a_full_disk(case: usize) -> Plan {
    // Values are smaller than `2^value_bits` bytes, and `room` is what the full disk has left.
    // `leavers` counts the brokers that leave the ISR.
    let (value_bits, room, leavers) =
        [(9, 20_000, 0), (16, 0, 0), (16, 100_000, 1), (16, 0, 2)][case];
    let mut header = quiet_cluster(case);
    header["ms"] = json!(8000);

    // A fast and impatient producer leaves many unreplicated records with the isolated leader.
    let producer = &mut header["work"]["producers"][0];
    producer["habits"] = habits(50);
    producer["habits"]["timeout_ms"] = json!(50);
    producer["pipeline"] = json!(5);
    producer["records"] = json!(30);
    producer["value_bits"] = json!(value_bits);

    // Broker 1 is cut off while it leads, and broker 2 takes over. Then broker 1's disk fills, and
    // it is made leader again. Just after that, the leavers are fenced, starting with broker 2.
    let cut = json!({"cut": {"peers": "all", "lanes": ["brokers"], "way": "both", "harm": "drop"}});
    let mut lines = vec![
        header,
        lead(1, 0),
        planned(1, &cut, 500, 4000),
        lead(2, 3000),
        planned(1, &json!({"fill-disk": {"room": room}}), 3500, 4000),
        lead(1, 4000),
    ];
    lines.extend((2..).take(leavers).map(|broker| planned(broker, &json!("end-session"), 4020, 0)));
    plan(&lines)
}

#[test]
#[ignore = "slow"]
fn a_broker_without_room_to_lead_steps_back_although_its_disk_is_not_full() {
    let outcome = simulator::run(&election_on_a_full_disk(2), Duration::from_secs(60));
    let folder = tempfile::tempdir().expect("a folder");
    outcome.expect("a run").keep(folder.path()).expect("room");
    let story = fs::read_to_string(folder.path().join("story.txt")).expect("a story");
    let (_, later) = story.split_once("has no room for a copy").expect("a warning");
    assert!(later.contains("ISR [2, 3]") && !story.contains("is full"), "{story}");
}

/// A partition remembers two of its three producers. The fast one overwrites the records of the one
/// that is forgotten, whose late retries come after a power loss.
fn retry_after_too_many_producers(seed: usize) -> Result<(), String> {
    let fast = overwriter("idempotent", 50, 1, 3);
    let slow = overwriter("idempotent", 300, 1, 3);
    let mut header = compacting_cluster(seed, 24, &json!([fast, slow, slow]));
    header["limits"] = json!({"producers": 2});
    simulate_with_power_losses(header)
}

/// Each idempotent producer soon has a batch that is too large, and keeps sending it with later
/// ones behind it. Meanwhile compaction leaves gaps after its last batch in the log.
fn send_batches_behind_a_refused_one(seed: usize) -> Result<(), String> {
    let plain = overwriter("acks-all", 50, 1, 3);
    let idempotent = overwriter("idempotent", 150, 5, 9);
    let mut header = compacting_cluster(seed, 9, &json!([plain, idempotent, idempotent]));
    header["settings"]["message.max.bytes"] = json!(300);
    simulate_with_power_losses(header)
}

/// Returns the header of a plan whose only topic has one key, and is compacted all the time. Every
/// batch is flushed, so a power loss takes no record.
fn compacting_cluster(seed: usize, partitions: u8, producers: &Value) -> Value {
    let mut header = quiet_cluster(seed);
    header["ms"] = json!(8000);
    let work = &mut header["work"];
    work["topics"] = json!([{
        "partitions": partitions, "replicas": 2, "min_isr": 2, "flush_messages": 1,
        "segment_bytes": 1024, "segment_ms": 100, "retention": "forever", "keys": 1,
    }]);
    work["producers"] = producers.clone();
    work["upkeep_ms"] = json!(200);
    header
}

/// Returns a producer that writes only the topic's fixed keys.
fn overwriter(mode: &str, pause_ms: u32, pipeline: u8, value_bits: u8) -> Value {
    json!({
        "habits": habits(pause_ms), "mode": mode, "pipeline": pipeline, "records": 3,
        "value_bits": value_bits, "compresses": false, "has_fixed_keys": true,
    })
}

/// Runs a plan in which all brokers lose power three times. A log's summary is never flushed, so
/// many replicas then rebuild their producer state from the batches.
fn simulate_with_power_losses(header: Value) -> Result<(), String> {
    let what = json!({"die": {"how": "power-loss", "at_call": null}});
    let power_loss =
        |at_ms| json!({"at_ms": at_ms, "what": what, "who": "all", "partition": 0, "for_ms": 100});
    simulate(&plan(&[header, power_loss(2000), power_loss(4000), power_loss(6000)]))
}

// ---- Ordinary days ----

/// A rolling restart puts a new folder at the front of each broker's `log.dirs`, while the quorum
/// has no disk of its own.
fn put_a_new_folder_first(case: usize) -> Result<(), String> {
    let mut header = day(case, &json!([{"rolling-restart": {"edit": "prepend"}}]));
    header["has_quorum_disk"] = json!(false);
    simulate(&plan(&[header]))
}

/// A distant leader may learn of a topic between two batches.
fn write_to_a_new_topic_after_a_deletion(case: usize) -> Result<(), String> {
    // Topic 0 stays all day, and each of the others is created and then removed.
    const TOPICS: u8 = 18;
    let visit = |topic: u8| {
        [json!({"create": {"topic": topic}}), json!({"remove": {"topic": topic, "by": "deletion"}})]
    };
    let mut header = day(case, &(1..TOPICS).flat_map(visit).collect());
    header["day"]["round_trip_ms"] = json!(120);
    let topics = header["work"]["topics"].as_array_mut().expect("a list");
    topics[1]["partitions"] = json!(6);
    topics.resize(TOPICS.into(), topics[1].clone());
    simulate_often(case, header)
}

fn run_across_regions(case: usize) -> Result<(), String> {
    let mut header = day(case, &json!([{"create": {"topic": 1}}]));
    header["day"]["round_trip_ms"] = json!(200);
    simulate(&plan(&[header]))
}

fn fill_every_disk(case: usize) -> Result<(), String> {
    simulate(&plan(&[day(case, &json!([{"fill": {"topic": 1, "by": "retention"}}]))]))
}

/// One key is overwritten, and the log start creeps through the epoch that broker 1 has led.
fn stand_in_for_a_replica_of_a_compacted_log(case: usize) -> Result<(), String> {
    let mut header = day(case, &json!([{"maintenance": {"broker": 1, "ms": 8000}}]));
    header["brokers"] = json!(4);
    let work = &mut header["work"];
    work["topics"] = json!([{
        "partitions": 24, "replicas": 3, "min_isr": 2, "segment_bytes": 1 << 20,
        "segment_ms": 1000, "retention": {"ms": 600_000}, "keys": 1,
    }]);
    work["chores"] = json!([["trim", 150]]);
    work["upkeep_ms"] = json!(700);
    let producer = &mut work["producers"][0];
    producer["habits"] = habits(30);
    producer["records"] = json!(30);
    producer["has_fixed_keys"] = json!(true);
    simulate_often(case, header)
}

/// Runs a day with several seeds, because each may miss its race.
fn simulate_often(case: usize, mut header: Value) -> Result<(), String> {
    (0..5).try_for_each(|round| {
        header["seed"] = json!(case + round * CASES);
        simulate(&plan(std::slice::from_ref(&header)))
    })
}

#[test]
#[ignore = "slow"]
fn a_write_that_stalls_on_an_ordinary_day_is_noticed() {
    let jobs = json!([{"create": {"topic": 1}}, {"remove": {"topic": 1, "by": "deletion"}}]);
    let with_flushes_of = |ms: u32| {
        let mut header = day(0, &jobs);
        header["work"]["topics"][0]["flush_messages"] = json!(1);
        header["slow_disks"] = json!({"flush_ms": ms, "from_the_start": true});
        simulate(&plan(&[header]))
    };
    assert_eq!(with_flushes_of(20), Ok(()));
    let finding = with_flushes_of(600).unwrap_err();
    assert!(finding.starts_with("write-stalled"), "{finding}");
}

/// Returns the header of a quiet day with default timeouts. Topic 1 is *passing*: it exists only
/// once a job creates it.
fn day(seed: usize, jobs: &Value) -> Value {
    let mut header = quiet_cluster(seed);
    header["settings"] = json!({"num.io.threads": 1});
    header["day"] = json!({"round_trip_ms": 0, "flush_ms": 5, "jobs": jobs});
    let topics = &mut header["work"]["topics"];
    let mut passing = topics[0].clone();
    passing["is_passing"] = json!(true);
    *topics = json!([topics[0], passing]);
    header
}

/// Returns the header of a plan with three brokers, one partition, one producer and no failure.
fn quiet_cluster(seed: usize) -> Value {
    let settings = json!({
        "num.io.threads": 1, "controller.quorum.election.timeout.ms": 300,
        "broker.session.timeout.ms": 1000, "broker.heartbeat.interval.ms": 250,
        "replica.lag.time.max.ms": 10_000, "replica.socket.timeout.ms": 2000,
    });
    let topic = json!({
        "partitions": 1, "replicas": 3, "min_isr": 2, "segment_bytes": 1 << 20,
        "retention": "forever",
    });
    let producer = json!({
        "habits": habits(300), "mode": "acks-all", "pipeline": 1, "records": 3, "value_bits": 3,
        "compresses": false,
    });
    let work = json!({
        "topics": [topic], "producers": [producer], "consumers": [], "groups": [], "chores": [],
        "offsets_partitions": 1, "upkeep_ms": 2000,
    });
    json!({
        "format": "klog-simulation", "version": 1, "seed": seed, "brokers": 3, "ms": 1000,
        "settings": settings, "has_quorum_disk": true, "work": work,
    })
}

/// Returns the timing of a client: it pauses for `pause_ms` on average between rounds of requests,
/// and refreshes its metadata after a failed one.
fn habits(pause_ms: u32) -> Value {
    json!({"pause_ms": pause_ms, "timeout_ms": 1000, "stubbornness": 1, "is_bursty": false})
}

/// Returns a cut of the connections to a broker's quorum port. It begins once every broker is in
/// sync. After the last step of `meanwhile`, the other brokers must serve despite it.
fn cut_quorum_port(who: &Value, meanwhile: &[Value]) -> Value {
    let links = json!({"peers": "all", "lanes": ["quorum"], "way": "incoming", "harm": "drop"});
    json!({"who": who, "links": links, "meanwhile": meanwhile})
}

/// Returns the line of a plan at which the operator makes `broker` the leader.
fn lead(broker: u8, at_ms: u32) -> Value {
    planned(broker, &json!("lead"), at_ms, 0)
}

/// Returns the line of a plan at which `what` happens to `broker`.
fn planned(broker: u8, what: &Value, at_ms: u32, for_ms: u32) -> Value {
    let who = json!({"broker": broker});
    json!({"at_ms": at_ms, "what": what, "who": who, "partition": 0, "for_ms": for_ms})
}

pub fn plan(lines: &[Value]) -> Plan {
    let lines: Vec<_> = lines.iter().map(Value::to_string).collect();
    let file = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&file, lines.join("\n")).expect("a file");
    Plan::read(file.path()).expect("a plan")
}

/// Runs a plan as `conform simulate` does. An error has the first finding, and what led to it.
pub fn simulate(plan: &Plan) -> Result<(), String> {
    let outcome = simulator::run(plan, Duration::from_secs(60)).expect("a run");
    let Some(finding) = outcome.report.findings.first() else { return Ok(()) };
    Err(format!("{}\n{}", finding.text, outcome.story()))
}

//! The follower's rules, one by one, and truncation over all small pairs of logs.

use super::{ACKS_LEADER, World};
use crate::controller::ControllerInput;
use crate::replica::Role;
use crate::replica::follower::truncation_offset;
use crate::replica::io::{
    BatchShape, BrokerState, FetchRequest, FetchResponse, MetadataImage, Notice, ReplicaEffect,
    ReplicaInput, StoreWhen,
};
use crate::replica::log_state::EpochCache;
use crate::types::{BrokerEpoch, BrokerId, Epoch, ErrorCode, Offset, PartitionEpoch};

fn batch(base: u64, next: u64, epoch: i32) -> BatchShape {
    BatchShape { base: Offset(base), next: Offset(next), epoch: Epoch(epoch) }
}

/// A successful fetch response with this high watermark and these batches.
fn success(hw: u64, batches: &[BatchShape]) -> FetchResponse {
    let hw = Some(Offset(hw));
    let log_start = Some(Offset(0));
    let batches = batches.to_vec();
    FetchResponse { error: ErrorCode::None, hw, log_start, diverging: None, batches }
}

/// Clones broker 2, and gives the clone `answer` as broker 1's response to its latest fetch.
/// Returns the effects other than the next fetch, and the clone's LEO and high watermark.
fn respond(world: &World, answer: FetchResponse) -> (Vec<ReplicaEffect>, (u64, u64)) {
    let mut replica = world.node(2).replica.clone();
    let (_, request) = world.node(2).fetch.unwrap();
    let now_ms = world.now;
    let from = BrokerId(1);
    let mut effects = vec![];
    replica.handle(ReplicaInput::FetchAnswer { now_ms, from, request, answer }, &mut effects);
    match effects.pop() {
        Some(ReplicaEffect::SendFetch { fetch, .. }) => assert_eq!(fetch.offset, replica.leo()),
        other => panic!("each response is followed by a fetch, not by {other:?}"),
    }
    (effects, (replica.leo().0, replica.hw().0))
}

/// Broker 2 follows broker 1 in epoch 0 with two records, the first one known to be committed.
fn following() -> World {
    let mut world = World::new(2, 1);
    for _ in 0..2 {
        world.produce(1, ACKS_LEADER);
        world.fetch_round(2);
    }
    assert_eq!(world.leo_and_hw(2), (2, 1));
    world
}

fn image_with(world: &World, change: impl Fn(&mut MetadataImage)) -> ReplicaInput {
    let mut image = world.controller.image();
    change(&mut image);
    ReplicaInput::Metadata { now_ms: world.now, image, notice: Notice::NONE }
}

#[test]
fn a_follower_fetches_from_a_new_leader_at_once_without_truncating() {
    let mut world = following();
    world.move_leader(2);
    world.move_leader(1);
    let effects = world.apply_metadata(2);
    let [ReplicaEffect::SendFetch { to, fetch }] = effects[..] else { panic!("{effects:?}") };
    assert_eq!((to, fetch.current_epoch), (BrokerId(1), Some(Epoch(2))), "M2: the epoch grew");
    assert_eq!((fetch.offset, fetch.last_fetched_epoch), (Offset(2), Some(Epoch(0))));
    assert_eq!(fetch.broker_epoch, Some(BrokerEpoch(2)));
    assert_eq!(world.leo_and_hw(2), (2, 1), "M4");
    world.control(ControllerInput::ChangeMinIsr { min_isr: 2 });
    assert_eq!(world.apply_metadata(2), [], "the same epoch: the fetch stays in flight");
    let known = world.node(2).replica.registration().unwrap();
    assert_eq!((known.min_isr, known.partition_epoch), (2, PartitionEpoch(3)));
}

#[test]
fn no_fetch_is_sent_without_a_leader() {
    let mut world = following();
    let leaderless = image_with(&world, |image| {
        image.partition.leader = None;
        image.partition.leader_epoch = Epoch(1);
        image.partition.partition_epoch = PartitionEpoch(1);
    });
    assert_eq!(world.step(2, leaderless), []);
    assert_eq!(world.node(2).replica.role(), &Role::Follower);
    let (_, request) = world.node(2).fetch.unwrap();
    let now_ms = world.now;
    let from = BrokerId(1);
    let late = ReplicaInput::FetchAnswer { now_ms, from, request, answer: success(2, &[]) };
    assert_eq!(world.step(2, late), []);
}

/// Delivers a response to `request` from broker `from` to broker `id`.
fn deliver(world: &mut World, id: i32, from: i32, request: FetchRequest) -> Vec<ReplicaEffect> {
    let now_ms = world.now;
    let answer = success(2, &[batch(2, 3, 0)]);
    world.step(id, ReplicaInput::FetchAnswer { now_ms, from: BrokerId(from), request, answer })
}

#[test]
fn a_response_counts_only_for_the_current_epoch_leader_and_leo() {
    let mut world = following();
    let (_, request) = world.node(2).fetch.unwrap();
    let before = world.node(2).replica.clone();

    // Broker 2 follows broker 1 in epoch 0, at offset 2. It ignores the outcome of any other fetch.
    for current_epoch in [None, Some(Epoch(1)), Some(Epoch(-1))] {
        let request = FetchRequest { current_epoch, ..request };
        assert_eq!(deliver(&mut world, 2, 1, request), []);
        let from = BrokerId(1);
        assert_eq!(world.step(2, ReplicaInput::FetchLost { from, request }), []);
    }
    for offset in [0, 1, 3].map(Offset) {
        assert_eq!(deliver(&mut world, 2, 1, FetchRequest { offset, ..request }), []);
    }
    for from in [0, 2, 3] {
        assert_eq!(deliver(&mut world, 2, from, request), []);
    }
    assert_eq!(world.node(2).replica, before);

    assert_eq!(deliver(&mut world, 1, 1, request), [], "a leader does not fetch");
    let from = BrokerId(1);
    let effects = world.step(2, ReplicaInput::FetchLost { from, request });
    assert_eq!(effects, [ReplicaEffect::SendFetch { to: from, fetch: request }]);
}

#[test]
fn a_failed_fetch_is_retried() {
    let world = following();
    for error in [
        ErrorCode::UnknownLeaderEpoch,
        ErrorCode::FencedLeaderEpoch,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::OffsetOutOfRange,
        ErrorCode::KafkaStorageError,
    ] {
        let mut rejected = success(2, &[batch(2, 3, 0)]);
        rejected.error = error;
        rejected.diverging = Some((Epoch(0), Offset(0)));
        assert_eq!(respond(&world, rejected), (vec![], (2, 1)), "{error:?}");
    }
}

#[test]
fn the_hw_follows_the_leaders_up_to_the_leo_and_never_falls() {
    let world = following();
    for (hw, batches, expected) in [
        (0, vec![], (2, 1)),
        (1, vec![], (2, 1)),
        (2, vec![], (2, 2)),
        (9, vec![], (2, 2)),
        (2, vec![batch(2, 3, 0)], (3, 2)),
        (9, vec![batch(2, 3, 0)], (3, 3)),
    ] {
        assert_eq!(respond(&world, success(hw, &batches)).1, expected);
    }
    let mut silent = success(0, &[]);
    silent.hw = None;
    assert_eq!(respond(&world, silent).1, (2, 1));
}

#[test]
fn the_hw_of_a_diverging_response_is_ignored() {
    let world = following();
    let mut divergent = success(2, &[]);
    divergent.diverging = Some((Epoch(0), Offset(1)));
    let (effects, leo_and_hw) = respond(&world, divergent);
    assert_eq!(effects, [ReplicaEffect::Truncate { to: Offset(1) }]);
    assert_eq!(leo_and_hw, (1, 1));
    let mut deeper = success(2, &[]);
    deeper.diverging = Some((Epoch(0), Offset(0)));
    let (effects, leo_and_hw) = respond(&world, deeper);
    assert_eq!(leo_and_hw, (0, 0), "only a truncation lowers it");
    let entries = vec![];
    let when = StoreWhen::Lazily;
    assert_eq!(effects[1], ReplicaEffect::StoreEpochs { entries, when });
}

#[test]
fn batches_from_a_future_epoch_are_dropped() {
    let world = following();
    let sent = [batch(2, 3, 0), batch(3, 4, 1), batch(4, 5, 1)];
    let (effects, leo_and_hw) = respond(&world, success(9, &sent));
    assert_eq!(effects, [ReplicaEffect::AppendReplicated { batches: sent[..1].to_vec() }]);
    assert_eq!(leo_and_hw, (3, 3));
    assert_eq!(respond(&world, success(2, &sent[1..])).0, [], "even the first");
}

#[test]
fn new_epochs_are_stored_before_their_records() {
    let mut world = following();
    world.move_leader(2);
    world.move_leader(1);
    world.apply_metadata(2);
    let sent = [batch(2, 3, 0), batch(3, 4, 1), batch(4, 6, 2)];
    let (effects, leo_and_hw) = respond(&world, success(0, &sent));
    let entries = vec![(Epoch(0), Offset(0)), (Epoch(1), Offset(3)), (Epoch(2), Offset(4))];
    let stored = ReplicaEffect::StoreEpochs { entries, when: StoreWhen::BeforeNext };
    assert_eq!(effects, [stored, ReplicaEffect::AppendReplicated { batches: sent.to_vec() }]);
    assert_eq!(leo_and_hw, (6, 1));
}

#[test]
fn the_gaps_of_a_compacted_leader_are_kept() {
    let sent = [batch(3, 4, 0), batch(6, 8, 0)];
    let (effects, leo_and_hw) = respond(&following(), success(9, &sent));
    assert_eq!(
        (effects, leo_and_hw),
        (vec![ReplicaEffect::AppendReplicated { batches: sent.to_vec() }], (8, 8))
    );
}

#[test]
fn invalid_batches_are_not_appended() {
    let world = following();
    for (why, batches) in [
        ("an overlap", vec![batch(1, 3, 0)]),
        ("an overlap of two", vec![batch(2, 4, 0), batch(3, 5, 0)]),
        ("an empty batch", vec![batch(2, 2, 0)]),
        ("a batch that ends before it begins", vec![batch(2, 1, 0)]),
        ("an offset beyond the wire", vec![batch(2, u64::MAX, 0)]),
        ("no epoch", vec![batch(2, 3, -1)]),
    ] {
        assert_eq!(respond(&world, success(9, &batches)), (vec![], (2, 1)), "{why}");
    }
    let mut world = following();
    world.move_leader(2);
    world.move_leader(1);
    world.apply_metadata(2);
    let falling = [batch(2, 3, 1), batch(3, 4, 0)];
    assert_eq!(respond(&world, success(9, &falling)), (vec![], (2, 1)), "falling epochs");
}

#[test]
fn a_log_that_ends_before_the_leaders_begins_starts_over_there() {
    let world = following();
    for (start, expected) in [(3, (3, 3)), (2, (2, 1)), (u64::MAX, (2, 1))] {
        let mut rejected = success(9, &[]);
        rejected.error = ErrorCode::OffsetOutOfRange;
        rejected.log_start = Some(Offset(start));
        let (effects, leo_and_hw) = respond(&world, rejected);
        assert_eq!(leo_and_hw, expected, "log start {start}");
        assert_eq!(effects.is_empty(), expected == (2, 1));
    }
}

#[test]
fn the_log_start_follows_the_leaders() {
    let mut world = following();
    world.fetch_round(2);
    world.step(1, ReplicaInput::AdvanceLogStart { to: Offset(1) });
    world.fetch_round(2);
    let log = world.node(2).replica.log();
    assert_eq!((log.start, log.epochs.entries()), (Offset(1), &[(Epoch(0), Offset(1))][..]));
    // The log start never passes the high watermark, and never moves back.
    for to in [0, 1, 3] {
        assert_eq!(world.step(1, ReplicaInput::AdvanceLogStart { to: Offset(to) }), []);
    }
}

#[test]
fn truncating_below_the_log_start_empties_the_log() {
    let mut world = following();
    world.fetch_round(2);
    let mut divergent = success(2, &[]);
    divergent.diverging = Some((Epoch(0), Offset(0)));

    // The leader says that the logs diverge at 0. With log start 1 the follower still has a record,
    // and starts over at 0. With log start 2 it has none, and stays there.
    for (start, start_at) in [(1, 0), (2, 2)] {
        world.step(2, ReplicaInput::AdvanceLogStart { to: Offset(start) });
        let (effects, leo_and_hw) = respond(&world, divergent.clone());
        assert_eq!(effects[0], ReplicaEffect::TruncateFully { start_at: Offset(start_at) });
        assert_eq!(
            leo_and_hw,
            (start_at, start_at),
            "T10: one that is empty already keeps its end"
        );
    }
}

#[test]
fn a_log_that_the_leader_cannot_compare_is_discarded_unless_it_is_committed() {
    // Broker 2 has two records of epoch 0 and a high watermark of 1. It follows in epoch 2.
    let mut world = following();
    world.move_leader(2);
    world.move_leader(1);
    world.apply_metadata(2);

    // Responds to a clone of broker 2, from a leader whose log starts at `start`. If `diverges`,
    // the leader says that epoch 0 ends there. Returns the offset at which the follower starts over
    // with an empty log, if it does.
    let starts_over_at = |world: &World, start, diverges: bool, batches: &[BatchShape]| {
        let diverging = diverges.then_some((Epoch(0), Offset(start)));
        let answer =
            FetchResponse { log_start: Some(Offset(start)), diverging, ..success(2, batches) };
        match respond(world, answer).0.first() {
            Some(ReplicaEffect::TruncateFully { start_at }) => Some(start_at.0),
            _ => None,
        }
    };

    // A leader whose log starts at 2 has deleted the follower's uncommitted record, so it cannot
    // compare it.
    assert_eq!(starts_over_at(&world, 2, false, &[]), Some(2));
    assert_eq!(starts_over_at(&world, 2, false, &[batch(2, 3, 1)]), Some(2));
    assert_eq!(starts_over_at(&world, 2, false, &[batch(1, 3, 1)]), Some(1), "T12");

    // In these cases, the follower keeps its log.
    assert_eq!(
        starts_over_at(&world, 2, false, &[batch(2, 3, 0)]),
        None,
        "the leader has its epoch"
    );
    assert_eq!(starts_over_at(&world, 1, false, &[]), None, "the leader has its last record");
    assert_eq!(starts_over_at(&world, 1, true, &[]), None, "all that stays is committed");

    // The follower learns that both records are committed.
    let now_ms = world.now;
    let from = BrokerId(1);
    let (_, request) = world.node(2).fetch.unwrap();
    world.step(2, ReplicaInput::FetchAnswer { now_ms, from, request, answer: success(2, &[]) });
    assert_eq!(starts_over_at(&world, 2, false, &[]), None, "all is committed");
    assert_eq!(starts_over_at(&world, 1, true, &[]), Some(1), "committed records have diverged");
}

#[test]
fn an_empty_log_accepts_a_batch_that_straddles_its_start() {
    // The leader's log starts at 5, so the empty follower moves there.
    let mut world = World::new(2, 1);
    let (_, request) = world.node(2).fetch.unwrap();
    let mut rejected = success(9, &[]);
    rejected.error = ErrorCode::OffsetOutOfRange;
    rejected.log_start = Some(Offset(5));
    let now_ms = world.now;
    let from = BrokerId(1);
    world.step(2, ReplicaInput::FetchAnswer { now_ms, from, request, answer: rejected });
    assert_eq!(world.leo_and_hw(2), (5, 5));

    // The leader's first batch has the offsets 3 to 7. The follower starts over at 3, appends the
    // whole batch, and returns to log start 5. Effects 1 and 2 store the epoch cache.
    let mut whole = success(8, &[batch(3, 8, 0)]);
    whole.log_start = Some(Offset(5));
    let (effects, leo_and_hw) = respond(&world, whole);
    assert_eq!(effects[0], ReplicaEffect::TruncateFully { start_at: Offset(3) });
    assert!(matches!(effects[3], ReplicaEffect::AppendReplicated { .. }), "{effects:?}");
    assert_eq!(effects[4], ReplicaEffect::AdvanceLogStart { to: Offset(5) });
    assert_eq!(leo_and_hw, (8, 8));
}

#[test]
fn a_restarted_broker_resumes_no_epoch() {
    let mut world = World::new(1, 1);
    world.produce(1, ACKS_LEADER);
    let old = world.images.len() - 1;
    world.crash(1);
    world.unfence(1);
    assert_eq!(world.apply_image(1, old), [], "older than its registration");
    assert_eq!(world.node(1).replica.role(), &Role::Idle);
    world.apply_metadata(1);
    assert_eq!(world.node(1).replica.registration().unwrap().leader_epoch, Epoch(2));
    assert!(world.node(1).replica.leader().is_some());

    // After a restart, the broker does not lead again in the same leader epoch, even if the
    // metadata names it as the leader. Its log already has records of that epoch.
    world.produce(1, ACKS_LEADER);
    world.restart(1);
    assert_eq!(world.apply_metadata(1), []);
    assert_eq!(world.node(1).replica.role(), &Role::Idle);
}

/// Makes an image invalid in one way.
type Corruption = fn(&mut MetadataImage);

#[test]
fn an_invalid_image_is_ignored() {
    let world = following();
    let corruptions: [(&str, Corruption); 9] = [
        ("a replica twice", |image| {
            image.partition.replicas.push(BrokerId(1));
        }),
        ("no minimum", |image| image.partition.min_isr = 0),
        ("a member outside", |image| {
            image.partition.isr.extend([BrokerId(9)]);
        }),
        ("the leader not a member", |image| {
            image.partition.isr.retain(|&id| id == BrokerId(2));
        }),
        ("a negative leader epoch", |image| {
            image.partition.leader_epoch = Epoch(-1);
        }),
        ("another leader in the same epoch", |image| {
            image.partition.leader = Some(BrokerId(2));
        }),
        ("the partition epoch gone back", |image| {
            image.partition.partition_epoch = PartitionEpoch(0);
        }),
        ("another broker epoch", |image| {
            let epoch = BrokerEpoch(7);
            image.brokers.get_mut(&BrokerId(2)).unwrap().epoch = epoch;
        }),
        ("this broker is not registered", |image| {
            image.brokers.retain(|&id, _| id == BrokerId(1));
        }),
    ];
    for (why, change) in corruptions {
        let mut replica = world.node(2).replica.clone();
        let input = image_with(&world, |image| {
            image.partition.partition_epoch = PartitionEpoch(1);
            image.brokers.get_mut(&BrokerId(1)).unwrap().state = BrokerState::ShuttingDown;
            change(image);
        });
        let before = replica.registration().cloned();
        let mut effects = vec![];
        replica.handle(input, &mut effects);
        assert_eq!((effects, replica.registration().cloned()), (vec![], before), "{why}");
    }
}

#[test]
fn joining_and_leaving_the_assignment_in_one_epoch() {
    let mut world = World::new(3, 1);
    let (_, request) = world.node(3).fetch.unwrap();

    // Broker 3 is removed. It stops fetching, and the leader rejects its last fetch.
    let without = image_with(&world, |image| {
        image.partition.replicas.pop();
        image.partition.isr.remove(&BrokerId(3));
        image.partition.partition_epoch = PartitionEpoch(1);
    });
    assert_eq!(world.step(3, without.clone()), []);
    assert_eq!(world.node(3).replica.role(), &Role::Idle);
    world.step(1, without);
    assert_eq!(world.fetch(1, request).error, ErrorCode::UnknownLeaderEpoch, "F3");

    // Broker 3 is put back, still in the same leader epoch.
    let again = image_with(&world, |image| {
        image.partition.partition_epoch = PartitionEpoch(2);
    });
    assert!(matches!(world.step(3, again.clone())[..], [ReplicaEffect::SendFetch { .. }]));
    world.step(1, again);
    assert_eq!(world.fetch(1, request).error, ErrorCode::None);
}

/// Returns every log that has at most `max_records` records and only epochs in `0..epochs`. A log
/// is written as the leader epoch of each record.
fn logs(max_records: usize, epochs: i32) -> Vec<Vec<i32>> {
    let mut all = vec![vec![]];
    let mut last = all.clone();
    for _ in 0..max_records {
        let longer = |log: &Vec<i32>| {
            let from = log.last().copied().unwrap_or(0);
            (from..epochs).map(|e| [&log[..], &[e]].concat()).collect::<Vec<_>>()
        };
        last = last.iter().flat_map(longer).collect();
        all.extend(last.clone());
    }
    all
}

fn start_of(epoch: i32, log: &[i32]) -> Option<usize> {
    log.iter().position(|&e| e == epoch)
}

/// Whether both logs can come from one history. Each epoch has a single leader, so an epoch that is
/// in both logs must start at the same offset, after the same records.
fn of_one_history(a: &[i32], b: &[i32]) -> bool {
    a.iter().all(|&epoch| match (start_of(epoch, a), start_of(epoch, b)) {
        (Some(at), Some(there)) => at == there && a[..at] == b[..at],
        _ => true,
    })
}

fn common_prefix(a: &[i32], b: &[i32]) -> usize {
    a.iter().zip(b).take_while(|(x, y)| x == y).count()
}

fn cache_of(log: &[i32]) -> EpochCache {
    let mut cache = EpochCache::default();
    for (&epoch, at) in log.iter().zip(0..) {
        cache.assign(Epoch(epoch), Offset(at));
    }
    cache
}

/// Runs fetch rounds until the leader no longer reports divergence (rules F5, T3 to T6). Returns
/// the follower's LEO and the number of rounds.
fn reconcile(leader: &[i32], mut follower: EpochCache, leo: usize) -> (usize, usize) {
    let leaders = cache_of(leader);
    let leaders_leo = Offset(leader.len() as u64);
    let mut leo = Offset(leo as u64);
    for round in 0..10 {
        let Some(last) = follower.latest() else {
            return (leo.0 as usize, round);
        };
        let (epoch, end) =
            leaders.end_offset_for_peer(last, leaders_leo).expect("F5: a known epoch");
        if epoch == last && end >= leo {
            return (leo.0 as usize, round);
        }
        leo = truncation_offset((epoch, end), &follower, leo);
        follower.truncate_from_end(leo);
    }
    panic!("no end of {follower:?} at {leo} under {leader:?}");
}

#[test]
fn a_follower_truncates_exactly_where_the_logs_diverge() {
    let mut pairs = 0;
    let mut most_rounds = 0;
    // The leader's own epoch is above all others (rule L3).
    let leaders = logs(4, 4).into_iter().map(|log| [log, vec![4]].concat());
    for leader in leaders {
        for follower in logs(5, 4) {
            if !of_one_history(&leader, &follower) {
                continue;
            }
            let (end, rounds) = reconcile(&leader, cache_of(&follower), follower.len());
            assert_eq!(end, common_prefix(&leader, &follower), "{follower:?} under {leader:?}");
            let mut epochs = follower.clone();
            epochs.dedup();
            assert!(rounds <= epochs.len(), "{rounds} rounds of {follower:?} under {leader:?}");
            pairs += 1;
            most_rounds = most_rounds.max(rounds);
        }
    }
    assert!(pairs > 1_000, "only {pairs} pairs");
    assert_eq!(most_rounds, 2, "a truncation in two rounds (T5)");
}

#[test]
fn an_empty_epochs_entry_is_removed_in_at_most_one_round() {
    for log in logs(4, 3) {
        // The follower led epoch 3 and wrote nothing; the leader leads epoch 4.
        let mut follower = cache_of(&log);
        follower.assign(Epoch(3), Offset(log.len() as u64));
        let leader = [&log[..], &[4]].concat();
        // The leader reports no divergence for an epoch below its first. In that case, the first
        // record that the follower appends replaces the entry of epoch 3.
        let rounds = usize::from(!log.is_empty());
        assert_eq!(reconcile(&leader, follower, log.len()), (log.len(), rounds), "{log:?}");
    }
}

#[test]
fn the_seven_textbook_cases() {
    // A row has the epochs of the leader's records, those of the follower's, and the follower's LEO
    // after the truncation.
    let rows: [(&str, &[i32], &[i32], usize); 7] = [
        ("A: same epoch, shorter", &[1, 1, 1, 4], &[1, 1], 2),
        ("B: leader has a later epoch", &[1, 1, 2, 4], &[1, 1], 2),
        ("C: same latest epoch, longer", &[1, 1, 4], &[1, 1, 1], 2),
        ("D: records of an epoch the leader lacks", &[1, 1, 3, 4], &[1, 1, 2], 2),
        ("E: a fork after a common prefix", &[1, 1, 3, 3, 4], &[1, 1, 2, 2, 2], 2),
        ("F: a fork, the leader's common epoch is longer", &[1, 1, 1, 3, 4], &[1, 1, 2], 2),
        ("G: no epoch in common", &[2, 2, 4], &[1, 1, 1], 0),
    ];
    for (name, leader, follower, end) in rows {
        assert_eq!(reconcile(leader, cache_of(follower), follower.len()).0, end, "{name}");
    }
}

#[test]
fn the_leaders_end_offset_is_ignored_for_an_epoch_the_follower_lacks() {
    // The leader's log starts with epochs 1, 2, and the follower's log has epochs 1, 1, 1, 3. Asked
    // about epoch 3, the leader responds with the end offset of epoch 2.
    let own = cache_of(&[1, 1, 1, 3]);
    for end in [1, 2, 3, 9] {
        let truncated = truncation_offset((Epoch(2), Offset(end)), &own, Offset(4));
        assert_eq!(truncated, Offset(3), "T5: the end of the follower's epoch 1");
    }
}

//! The demo's scenarios, in the order of the report. Each drives a cluster and checks the results.
//!
//! The cluster has one partition. Broker `ONE` leads at first, and `TWO` follows. Nothing happens
//! unless the scenario says so.

use std::path::Path;

use super::cluster::{Cluster, Completion, Delivery, ONE, ProduceResult, TOPIC, TWO};
use super::report::{
    AcksAll, AcksOne, EpochLookup, EpochTruncation, Epochs, FetchStep, HwTruncation, Kip101,
    Position, Round, Settings, Shrink, ShrinkCheck, pair, raw_ids,
};
use super::{Claims, DemoError};
use crate::controller::ControllerInput;
use crate::node::NodeError;
use crate::replica::follower::truncation_offset;
use crate::replica::leader::{IsrGate, Verdict};
use crate::replica::log_state::EpochCache;
use crate::storage::disk::Disk;
use crate::types::{BrokerId, Epoch, ErrorCode, Offset};

/// `replica.lag.time.max.ms`.
const LAG_MAX_MS: i64 = 30_000;

// The values of a produce request's `acks`.
const ACKS_ONE: i16 = 1;
const ACKS_ALL: i16 = -1;

fn position(cluster: &Cluster, id: BrokerId) -> Position {
    let (leo, hw) = cluster.position(id);
    Position::new(leo, hw)
}

/// Runs several rounds, each with one produce and one fetch.
pub(super) fn rounds(
    cluster: &mut Cluster,
    settings: Settings,
    claims: &mut Claims,
) -> Result<Vec<Round>, DemoError> {
    let mut rounds = Vec::new();
    for round in 1..=settings.rounds {
        // Each round adds one record. The follower's fetch confirms only the records that it had
        // before, so the high watermark stays one behind the LEO.
        let leo = u64::from(round);
        let hw = leo - 1;
        let produced = cluster.produce(ONE, &format!("order {round}"), ACKS_ONE)?;
        let accepted = ProduceResult { error: ErrorCode::None, base_offset: Some(Offset(hw)) };
        claims.check("an acks=1 produce completes at once", &produced, &Some(accepted))?;

        let shipped = cluster.fetch(TWO, ONE, Delivery::Arrives)?;
        let actual = Round {
            round,
            leader: position(cluster, ONE),
            follower: position(cluster, TWO),
            records_shipped: shipped.records,
            response_hw: shipped.hw.map_or(0, |hw| hw.0),
        };

        let both = Position { leo, hw };
        let expected =
            Round { round, leader: both, follower: both, records_shipped: 1, response_hw: hw };
        claims.check("a round ships one record and commits the one before", &actual, &expected)?;
        rounds.push(actual);
    }

    let leader_values = cluster.values(ONE)?;
    let follower_values = cluster.values(TWO)?;
    claims.check("the follower's records are the leader's", &follower_values, &leader_values)?;
    Ok(rounds)
}

/// Shows that a follower's high watermark is one fetch behind its log.
pub(super) fn lag(
    root: &Path,
    settings: Settings,
    claims: &mut Claims,
) -> Result<Vec<FetchStep>, DemoError> {
    let mut cluster = Cluster::open(root, &[1, 2], settings.min_isr, settings.now_ms)?;
    let response = cluster.produce(ONE, "order 1", ACKS_ALL)?;
    claims.check("an acks=all produce waits for the follower", &response, &None)?;

    let mut fetches = Vec::new();
    // The first fetch ships the record. The second tells the leader that the follower has it.
    for (hw, records_shipped) in [(0, 1), (1, 0)] {
        let responses = cluster.responses.len();
        claims.check("an acks=all produce waits for the HW", &responses, &0)?;
        let shipped = cluster.fetch(TWO, ONE, Delivery::Arrives)?;
        let actual = FetchStep {
            follower: position(&cluster, TWO),
            leader_hw: position(&cluster, ONE).hw,
            records_shipped: shipped.records,
        };

        let follower = Position { leo: 1, hw };
        let expected = FetchStep { follower, leader_hw: hw, records_shipped };
        claims.check("the second fetch commits what the first one shipped", &actual, &expected)?;
        fetches.push(actual);
    }

    let committed = ProduceResult { error: ErrorCode::None, base_offset: Some(Offset(0)) };
    claims.check("then the produce completes", &cluster.responses, &vec![committed])?;
    Ok(fetches)
}

/// The leader removes a follower that has lagged for longer than `replica.lag.time.max.ms`.
pub(super) fn shrink(
    cluster: &mut Cluster,
    settings: Settings,
    claims: &mut Claims,
) -> Result<Shrink, DemoError> {
    let check_isr_at = |cluster: &mut Cluster, time_ms: i64| {
        let isr = cluster.isr();
        cluster.set_now(time_ms);
        cluster.tick(ONE)?;
        let result = cluster.isr() != isr;
        Ok::<_, DemoError>(ShrinkCheck { at: time_ms, result, isr: cluster.isr() })
    };

    let limit = settings.now_ms + LAG_MAX_MS;
    let before = check_isr_at(cluster, limit)?;
    let after = check_isr_at(cluster, limit + 1)?;

    let expected = ShrinkCheck { at: limit, result: false, isr: vec![1, 2] };
    claims.check("at the limit the ISR is unchanged", &before, &expected)?;
    let expected = ShrinkCheck { at: limit + 1, result: true, isr: vec![1] };
    claims.check("one millisecond later the ISR shrinks", &after, &expected)?;

    let leader = cluster.node(ONE).replica().leader();
    let under_min_isr = leader.is_some_and(|leader| leader.isr.under_min_isr(settings.min_isr));
    claims.check(
        "the ISR of one is under a minimum of 2",
        &under_min_isr,
        &(settings.min_isr == 2),
    )?;
    let ShrinkCheck { at, result, isr: isr_after } = after;
    Ok(Shrink { before, at, result, isr_after, under_min_isr })
}

/// Shows two ways to leave the ISR. The leader removes broker 3, which sends heartbeats but does
/// not fetch. The controller removes broker 2, which fetches but sends no heartbeats.
pub(super) fn leader_and_controller_shrink(
    root: &Path,
    settings: Settings,
    claims: &mut Claims,
) -> Result<Vec<Vec<i32>>, DemoError> {
    let three = BrokerId(3);
    let Settings { min_isr, now_ms, .. } = settings;
    let mut cluster = Cluster::open(root, &[1, 2, 3], min_isr, now_ms)?;
    for id in [ONE, TWO, three] {
        cluster.heartbeat(id)?;
    }
    let mut isrs = vec![cluster.isr()];

    // The record makes broker 3 lag. When the time is up, only broker 2 has fetched, and only it
    // has sent no heartbeat.
    cluster.produce(ONE, "order 1", ACKS_ONE)?;
    cluster.fetch(TWO, ONE, Delivery::Arrives)?;
    cluster.set_now(now_ms + LAG_MAX_MS + 1);
    cluster.fetch(TWO, ONE, Delivery::Arrives)?;
    cluster.heartbeat(ONE)?;
    cluster.heartbeat(three)?;
    cluster.tick(ONE)?;
    isrs.push(cluster.isr());

    cluster.control(ControllerInput::Tick { now_ms: now_ms + LAG_MAX_MS + 1 })?;
    isrs.push(cluster.isr());

    let expected = vec![vec![1, 2, 3], vec![1, 2], vec![1]];
    claims.check("the leader removes broker 3, the controller broker 2", &isrs, &expected)?;

    let committed = cluster
        .node(ONE)
        .replica()
        .leader()
        .map(|leader| raw_ids(leader.isr.membership.committed().iter().copied()));
    claims.check("the leader learns what the controller did", &committed, &Some(vec![1]))?;
    Ok(isrs)
}

/// Produces with acks=all and acks=1 while the leader is alone in the ISR.
pub(super) fn after_the_shrink(
    cluster: &mut Cluster,
    settings: Settings,
    claims: &mut Claims,
) -> Result<(AcksAll, AcksOne), DemoError> {
    let under_min_isr = settings.min_isr == 2;
    Ok((acks_all(cluster, under_min_isr, claims)?, acks_one(cluster, under_min_isr, claims)?))
}

fn acks_all(
    cluster: &mut Cluster,
    under_min_isr: bool,
    claims: &mut Claims,
) -> Result<AcksAll, DemoError> {
    let before = position(cluster, ONE);
    let bytes_before = segment_bytes(cluster)?;
    let response = cluster.produce(ONE, "order with acks=all", ACKS_ALL)?;
    let after = position(cluster, ONE);
    let bytes_after = segment_bytes(cluster)?;

    let error = response.map(|response| response.error);
    let expected = if under_min_isr { ErrorCode::NotEnoughReplicas } else { ErrorCode::None };
    claims.check(
        "acks=all is rejected under the minimum, and only there",
        &error,
        &Some(expected),
    )?;
    claims.check(
        "a rejected produce writes nothing",
        &(bytes_after == bytes_before),
        &under_min_isr,
    )?;
    claims.check("a rejected produce moves no offset", &(after == before), &under_min_isr)?;
    Ok(AcksAll { error: expected.code(), hw_before: before.hw, hw_after: after.hw })
}

fn acks_one(
    cluster: &mut Cluster,
    under_min_isr: bool,
    claims: &mut Claims,
) -> Result<AcksOne, DemoError> {
    let before = position(cluster, ONE);
    let response = cluster.produce(ONE, "order with acks=1", ACKS_ONE)?;
    let accepted = ProduceResult { error: ErrorCode::None, base_offset: Some(Offset(before.leo)) };
    claims.check("acks=1 is accepted at the log end", &response, &Some(accepted))?;

    let leo = before.leo + 1;
    let expected = Position { leo, hw: if under_min_isr { before.hw } else { leo } };
    let after = position(cluster, ONE);
    claims.check("the HW stalls under the minimum, and only there", &after, &expected)?;

    let values = cluster.values(ONE)?;
    let stored = values.last().is_some_and(|value| value == "order with acks=1");
    claims.check("the acks=1 record is on disk", &stored, &true)?;
    Ok(AcksOne { base_offset: before.leo, error: ErrorCode::None.code() })
}

/// The total size of the leader's segment files.
fn segment_bytes(cluster: &Cluster) -> Result<u64, DemoError> {
    let disk = cluster.node(ONE).log().disk();
    let mut bytes = 0;
    for name in disk.list()? {
        if Path::new(&name).extension().is_some_and(|extension| extension == "log") {
            bytes += disk.len(&name)?.unwrap_or(0);
        }
    }
    Ok(bytes)
}

/// Checks the three outcomes of a delayed produce with `IsrGate::verdict`, and then reproduces
/// NOT_ENOUGH_REPLICAS_AFTER_APPEND on a cluster. To get that error, the scenario advances the HW,
/// shrinks the ISR, and only then lets the produce complete.
pub(super) fn verdicts(
    root: &Path,
    settings: Settings,
    claims: &mut Claims,
) -> Result<Vec<String>, DemoError> {
    // A produce waits for the HW to reach 1. The gate is the leader's state: its HW, and the size
    // of its ISR. In the three cases the HW is too low, is high enough, and is high enough with an
    // ISR below the minimum of 2.
    let gate = |hw, maximal_isr| IsrGate { hw: Offset(hw), maximal_isr, min_isr: 2 };
    let verdicts = [gate(0, 2), gate(1, 2), gate(1, 1)].map(|gate| gate.verdict(Offset(1)));
    let expected = [Verdict::NotYet, Verdict::Committed, Verdict::NotEnoughReplicasAfterAppend];
    claims.check("a delayed produce has three outcomes", &verdicts, &expected)?;

    // A broker normally responds in the step that advances the HW. `Deferred` holds that back, so
    // that the ISR can shrink in between.
    let mut cluster = Cluster::open(root, &[1, 2], 2, settings.now_ms)?;
    cluster.completion = Completion::Deferred;
    cluster.produce(ONE, "order 1", ACKS_ALL)?;
    cluster.fetch(TWO, ONE, Delivery::Arrives)?;
    cluster.fetch(TWO, ONE, Delivery::Arrives)?;

    let expected = Position { leo: 1, hw: 1 };
    claims.check("the HW covers the record", &position(&cluster, ONE), &expected)?;
    cluster.control(ControllerInput::SessionExpired { broker: TWO })?;
    claims.check("the ISR shrinks before completion", &cluster.isr(), &vec![1])?;
    claims.check("no response before completion", &cluster.responses, &vec![])?;

    cluster.completion = Completion::AfterEachStep;
    cluster.tick(ONE)?;
    let error = ErrorCode::NotEnoughReplicasAfterAppend;
    let responses = vec![ProduceResult { error, base_offset: None }];
    claims.check("the produce fails with error 20", &cluster.responses, &responses)?;
    Ok(verdicts.iter().map(|verdict| format!("{verdict:?}")).collect())
}

/// Scenario 1 of KIP-101: a follower that truncates to its own high watermark loses a record.
///
/// klog never truncates that way, so the demo truncates the files while the follower is down. The
/// follower restarts before its session expires. The leader restarts after its session has expired,
/// and therefore registers again.
pub(super) fn kip101(
    root: &Path,
    settings: Settings,
    claims: &mut Claims,
) -> Result<Kip101, DemoError> {
    let mut run_in = |name: &str, variant, restart| {
        let cluster = Cluster::open(&root.join(name), &[1, 2], settings.min_isr, settings.now_ms)?;
        let mut scenario = Kip101Run { cluster, claims: &mut *claims };
        scenario.run(variant, restart)
    };

    let hw_uncommitted = run_in("1-by-hw", Variant::NotCommitted, Restart::ByHighWatermark)?;
    let hw_committed = run_in("2-by-hw", Variant::Committed, Restart::ByHighWatermark)?;
    let epoch_uncommitted = run_in("1-by-epoch", Variant::NotCommitted, Restart::ByEpoch)?;
    let epoch_committed = run_in("2-by-epoch", Variant::Committed, Restart::ByEpoch)?;

    claims.check("by the HW, a record not committed is lost", &hw_uncommitted.lost, &1)?;
    claims.check("by the HW, a committed record is lost", &hw_committed.lost, &1)?;
    let lost_by_epoch = (epoch_uncommitted.lost, epoch_committed.lost);
    claims.check("by the epoch, nothing is lost", &lost_by_epoch, &(0, 0))?;

    Ok(Kip101 {
        hw_truncation: HwTruncation {
            lost: hw_uncommitted.lost,
            committed_lost: hw_committed.lost,
        },
        epoch_truncation: EpochTruncation {
            end_offset: epoch_uncommitted.end_offset.unwrap_or_default(),
            lost: epoch_uncommitted.lost + epoch_committed.lost,
        },
    })
}

/// Whether the second record is committed before the follower restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Variant {
    /// Three fetches: both brokers have the record, but it is not committed.
    NotCommitted,
    /// As in the KIP: a fourth fetch reaches the leader, but its response is lost. The leader has
    /// committed and acknowledged the record; the follower does not know.
    Committed,
}

/// How a restarting follower truncates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Restart {
    /// Truncate to its own high watermark (the bug).
    ByHighWatermark,
    /// Truncate to the leader's end offset for the follower's latest epoch (the fix).
    ByEpoch,
}

struct Kip101Run<'a> {
    cluster: Cluster,
    claims: &'a mut Claims,
}

struct Kip101Outcome {
    /// The number of records lost on both brokers.
    lost: u64,
    /// The epoch and end offset that the leader gave for epoch 0, if the follower asked.
    end_offset: Option<(i32, u64)>,
}

impl Kip101Run<'_> {
    /// Produces two records, restarts the follower, and then makes it the leader. Counts how many
    /// of the two are lost.
    fn run(&mut self, variant: Variant, restart: Restart) -> Result<Kip101Outcome, DemoError> {
        self.produce_two(variant)?;
        self.cluster.checkpoint(TWO)?;
        self.cluster.kill(TWO)?;
        if restart == Restart::ByHighWatermark {
            let leo = truncate_to_hw(&self.cluster)?;
            self.claims.check("the wrong truncation drops the second record", &leo, &Offset(1))?;
        }

        self.cluster.resume(TWO)?;
        let end_offset = match restart {
            Restart::ByHighWatermark => None,
            Restart::ByEpoch => Some(self.reconcile()?),
        };

        self.change_leader()?;
        let mut survivors = self.cluster.values(ONE)?;
        let leader_values = self.cluster.values(TWO)?;
        self.claims.check("both brokers end with the same records", &survivors, &leader_values)?;
        survivors.retain(|value| value == "m1" || value == "m2");
        Ok(Kip101Outcome { lost: 2 - survivors.len() as u64, end_offset })
    }

    /// Produces m1 and m2. Afterwards both brokers know that m1 is committed, and both have m2.
    fn produce_two(&mut self, variant: Variant) -> Result<(), DemoError> {
        let cluster = &mut self.cluster;
        cluster.produce(ONE, "m1", ACKS_ALL)?;
        cluster.fetch(TWO, ONE, Delivery::Arrives)?;
        cluster.fetch(TWO, ONE, Delivery::Arrives)?;
        cluster.produce(ONE, "m2", ACKS_ALL)?;
        cluster.fetch(TWO, ONE, Delivery::Arrives)?;
        if variant == Variant::Committed {
            cluster.fetch(TWO, ONE, Delivery::Lost)?;
        }

        let leader = position(cluster, ONE);
        let follower = position(cluster, TWO);
        let committed =
            |base| ProduceResult { error: ErrorCode::None, base_offset: Some(Offset(base)) };
        let (hw, responses) = match variant {
            Variant::NotCommitted => (1, vec![committed(0)]),
            Variant::Committed => (2, vec![committed(0), committed(1)]),
        };
        self.claims.check("the leader has both records", &leader, &Position { leo: 2, hw })?;
        self.claims.check("so has the follower", &follower, &Position { leo: 2, hw: 1 })?;
        self.claims.check("m2 is acknowledged if it is committed", &cluster.responses, &responses)
    }

    /// The follower learns from the leader where epoch 0 ends.
    fn reconcile(&mut self) -> Result<(i32, u64), DemoError> {
        let end = self.cluster.end_offset(ONE, 0)?.map(|end| (end.epoch, end.end_offset));
        let log = self.cluster.node(TWO).replica().log();
        let to = end.map(|end| truncation_offset(end, &log.epochs, log.leo));
        self.claims.check("epoch 0 ends at 2, so nothing is lost", &to, &Some(Offset(2)))?;

        self.cluster.fetch(TWO, ONE, Delivery::Arrives)?;
        let (leo, _) = self.cluster.position(TWO);
        self.claims.check("the restarted follower keeps both records", &leo, &Offset(2))?;
        Ok(end.map_or_default(pair))
    }

    /// The leader dies, the follower leads, and the old leader comes back and follows.
    fn change_leader(&mut self) -> Result<(), DemoError> {
        self.cluster.kill(ONE)?;
        self.cluster.control(ControllerInput::SessionExpired { broker: ONE })?;
        let epoch =
            self.cluster.node(TWO).replica().registration().map(|known| known.leader_epoch.0);
        let leads = self.cluster.node(TWO).replica().leader().is_some();
        self.claims.check("the follower leads epoch 1", &(leads, epoch), &(true, Some(1)))?;

        self.cluster.register(ONE)?;
        self.cluster.unfence(ONE)?;
        self.cluster.fetch(ONE, TWO, Delivery::Arrives)?;
        self.cluster.fetch(ONE, TWO, Delivery::Arrives)?;
        Ok(())
    }
}

/// Truncates the follower's log to its high watermark, as a starting broker did before KIP-101.
/// Returns the new LEO.
fn truncate_to_hw(cluster: &Cluster) -> Result<Offset, DemoError> {
    let (_folder, mut started) = cluster.start(TWO)?;
    let opened = started.logs.get_mut(&(TOPIC.to_owned(), 0)).expect("the broker has run");
    Ok(opened.log.truncate_to(opened.high_watermark).map_err(NodeError::from)?)
}

/// Looks up the end offsets of several epochs in an example epoch cache.
pub(super) fn epochs(claims: &mut Claims) -> Result<Epochs, DemoError> {
    let entries = vec![(0, 0), (1, 5), (3, 6)];
    let leo = 6;
    let typed = entries.iter().map(|&(epoch, start)| (Epoch(epoch), Offset(start)));
    let cache = EpochCache::new(typed.collect());
    let answers: Vec<_> = [0, 1, 2, 3, 4, -1]
        .into_iter()
        .map(|epoch| {
            let answer = cache.end_offset_for_epoch(Epoch(epoch), Offset(leo)).map(pair);
            EpochLookup { epoch, answer }
        })
        .collect();

    let expected = [Some((0, 5)), Some((1, 6)), Some((1, 6)), Some((3, 6)), Some((3, 6)), None];
    let got: Vec<_> = answers.iter().map(|answer| answer.answer).collect();
    claims.check("an epoch ends where the next one begins", &got, &expected.to_vec())?;
    Ok(Epochs { entries, leo, answers })
}

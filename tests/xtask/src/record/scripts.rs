//! Paths that are written out, because they are too long for a search to find.
//!
//! Broker 1 leads at first.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::property::Property;
use klog_trace::witness::Witness;
use klog_trace::{Acks, Action, Connection, Elections};
use klog_verify::scripts::{Script, apply, fetch, produce, response};

/// Scripts in which `klog` loses records in a way that no recovery rule can prevent, and violations
/// of its former rules. The last two take too many failures for a quick search.
pub fn corners() -> Vec<Script> {
    let one_loss = Bounds { records: 2, acks: vec![Acks::All], power_losses: 1, ..Bounds::NOTHING };
    let three = || Bounds { brokers: 3, fences: 2, ..one_loss.clone() };
    let moving = Bounds { min_isr: 2, reassignments: 1, ..one_loss.clone() };
    let twice = Bounds { min_isr: 2, power_losses: 2, ..one_loss.clone() };
    let former = Protocol::plain().with_former_rules();
    let records_lost = Witness::RecordsLost.id();
    let loss = Property::DataLoss.id();
    vec![
        // Each entry has a name, a protocol, the id of the goal that it reaches, bounds and steps.
        ("undecidable-older-committed", Protocol::plain(), records_lost, three(), undecidable(1)),
        ("undecidable-newer-committed", Protocol::plain(), records_lost, three(), undecidable(2)),
        ("reassigned-to-lost-copy", former, loss, moving, reassigned_to_lost_copy()),
        (
            "stale-checkpoint",
            Protocol::klog_with(&[Fault::StaleCheckpoint]),
            Property::OneCopySuffices.id(),
            Bounds { checkpoints: 1, crashes: 1, ..twice },
            stale_checkpoint(),
        ),
        (
            "elect-past-emptied-log",
            Protocol::klog_with(&[Fault::ElectPastEmptiedLog]),
            Property::CandidatesComplete.id(),
            Bounds { deletions: 1, ..three() },
            elect_past_emptied_log(),
        ),
    ]
}

/// The scenario that [`min_isr_lowered_without_leader`] is recorded under.
pub const OUTAGE: &str = "script-outage";

/// Rule Z7: both brokers are fenced, and the min ISR is lowered. The first to return is elected.
pub fn min_isr_lowered_without_leader() -> Script {
    let bounds = Bounds { min_isr: 2, fences: 2, min_isr_changes: 1, ..Bounds::NOTHING };
    let steps = vec![
        Action::FenceRunning { broker: 2 },
        Action::FenceRunning { broker: 1 },
        Action::ChangeMinIsr { to: 1 },
        Action::Unfence { broker: 2 },
    ];
    ("min-isr-lowered-without-leader", Protocol::plain(), Witness::ElrElection.id(), bounds, steps)
}

/// Scripts in which a disk goes wrong. All but the last run under the correct rules, so their goal
/// is only a witness: that a consumer can read to the end of the log.
pub fn wrong_disks() -> Vec<Script> {
    let bounds = Bounds {
        records: 2,
        acks: vec![Acks::All],
        crashes: 1,
        moves: 1,
        interleaving: Interleaving::Full,
        ..Bounds::NOTHING
    };
    let script = |name, bounds: &Bounds, steps| {
        (name, Protocol::plain(), Witness::ReadToTheEnd.id(), bounds.clone(), steps)
    };
    let deleting = Bounds { deletions: 1, ..bounds.clone() };
    let merged = Bounds { fences: 1, interleaving: Interleaving::Merged, ..bounds.clone() };
    let alone = Bounds { brokers: 1, ..bounds.clone() };
    let acks = vec![Acks::Leader, Acks::All];
    let fencing = Bounds { acks, fences: 1, ..bounds.clone() };
    vec![
        script("wrong-disk-lost-suffix", &Bounds { min_isr: 2, ..fencing.clone() }, lost_suffix()),
        script("wrong-disk-two-histories", &fencing, two_histories()),
        script("wrong-disk-raised-start", &bounds, raised_start()),
        script("wrong-disk-only-copy", &alone, empty_only_copy()),
        script("wrong-disk-allowed-deletion", &deleting, allowed_deletion()),
        script("wrong-disk-old-tail", &merged, old_tail(&[begin(2), apply(2, 1)])),
        (
            "unrecorded-epoch-start",
            Protocol::klog_with(&[Fault::UnrecordedEpochStart]),
            Property::OneCopySuffices.id(),
            merged,
            old_tail(&[]),
        ),
    ]
}

/// The two losses of metadata version 4, each with the bounds on elections that it needs.
pub fn old_clusters() -> Vec<(Elections, Script)> {
    let script = |name, bounds, steps| {
        let protocol = Protocol::klog_with(&[Fault::ForgottenEpochStart]);
        (name, protocol, Property::OneCopySuffices.id(), bounds, steps)
    };
    let outage = Bounds { acks: vec![Acks::Leader, Acks::All], power_losses: 1, ..Bounds::NOTHING };
    let moving = Bounds { brokers: 3, records: 2, moves: 4, lag_checks: 1, ..outage.clone() };
    let fencing = Bounds { records: 3, fences: 3, deletions: 1, ..outage };
    vec![
        (Elections::USUAL.keeping(1), script("forgotten-epoch-start", moving, forgotten_start())),
        (Elections::USUAL.forcing(2), script("forced-election-undone", fencing, forced_twice())),
    ]
}

/// Rule EP4: broker 3 leads without a record, and tells broker 2 to truncate it. After two more
/// elections that start is forgotten, so broker 1 brings the record back and commits it.
fn forgotten_start() -> Vec<Action> {
    // Brokers 1 and 2 have the record, and the leadership moves to broker 3, which lacks it.
    let mut steps =
        vec![produce(1, Acks::All), fetch(2, 1), response(1, 2), Action::Move { to: 3 }];
    steps.extend(begins_to_lead(3));

    // Broker 3 writes another record. Its response tells broker 2 to truncate, but is delayed.
    steps.extend([produce(3, Acks::All), catch_up(2), fetch(2, 3)]);

    // After two more elections, the controller records a newer start. Then broker 1 leads again.
    steps.extend([Action::Move { to: 2 }, Action::Move { to: 3 }, catch_up(3), begin(3)]);
    steps.push(Action::Move { to: 1 });
    steps.extend(begins_to_lead(1));

    // Broker 1 shrinks the ISR, commits the record, and loses power. The delayed response then
    // makes broker 2 truncate the last copy.
    steps.extend([
        Action::LagCheck { broker: 1 },
        Action::DeliverAlterPartition { from: 1, connection: Connection::Open },
        Action::DeliverAlterPartitionAnswer { to: 1 },
        Action::PowerLoss { broker: 1, keep: 0 },
        response(3, 2),
    ]);
    steps
}

/// Rule EP6: an operator forces the empty broker 2, which writes and deletes, and later broker 1,
/// which serves its record again. Broker 1 then reboots, and loses nothing.
fn forced_twice() -> Vec<Action> {
    let replace_leader = |from, to| {
        let fence = Action::FenceRunning { broker: from };
        let unfence = Action::Unfence { broker: to };
        let election = [fence, catch_up(to), unfence, Action::ForceElection { to }];
        [election.as_slice(), &begins_to_lead(to)].concat()
    };
    // Broker 1 writes a record while broker 2 is fenced.
    let mut steps = vec![Action::FenceRunning { broker: 2 }, catch_up(1), produce(1, Acks::Leader)];

    // The empty broker 2 is forced to lead. It writes two records, and deletes the first.
    steps.extend(replace_leader(1, 2));
    steps.extend([produce(2, Acks::Leader); 2]);
    steps.push(Action::DeleteRecords { broker: 2, to: 1 });

    // Broker 1 is forced to lead, and then loses power, but keeps its record.
    steps.extend(replace_leader(2, 1));
    steps.extend([
        Action::PowerLoss { broker: 1, keep: 1 },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        catch_up(1),
        Action::Unfence { broker: 1 },
        // Broker 2 returns too, and wins the election although the operator chose broker 1's log.
        catch_up(2),
        Action::Unfence { broker: 2 },
        Action::ElectByLogs,
    ]);
    steps.extend(begins_to_lead(2));
    steps
}

fn begins_to_lead(broker: u8) -> [Action; 3] {
    [catch_up(broker), begin(broker), catch_up(broker)]
}

/// Stands for all metadata records that a broker has yet to apply.
pub const ALL_RECORDS: u8 = u8::MAX;

fn catch_up(broker: u8) -> Action {
    apply(broker, ALL_RECORDS)
}

/// Rule EP3: broker 1 truncates a record, and another is committed in its place. Its disk then goes
/// back to the first, which must not win the election.
fn old_tail(broker_2_begins: &[Action]) -> Vec<Action> {
    // Broker 1 appends a record, and broker 2 becomes the leader without it.
    let mut steps = vec![produce(1, Acks::All), Action::Move { to: 2 }, apply(1, 1), apply(2, 1)];
    steps.extend(broker_2_begins);

    // The disk's state is saved. In three rounds of fetches, broker 1 then truncates its record,
    // copies broker 2's, and acknowledges it.
    steps.extend([Action::Snapshot { broker: 1 }, produce(2, Acks::All)]);
    steps.extend([fetch(1, 2), response(2, 1)].repeat(3));
    steps.extend([
        // Broker 2 loses the leadership, and broker 1 crashes.
        Action::FenceRunning { broker: 2 },
        Action::Unfence { broker: 2 },
        Action::Crash { broker: 1 },
        Action::Fence { broker: 1 },
        // Broker 1 returns with the saved disk, and the controller compares the logs.
        Action::RollBack { broker: 1, end: 1 },
        Action::Restart { broker: 1 },
        apply(1, 1),
        apply(2, 2),
        Action::Unfence { broker: 1 },
        Action::ElectByLogs,
        apply(1, 1),
    ]);
    steps
}

/// Broker 1 commits a record, and broker 2 learns of that.
fn committed_everywhere() -> Vec<Action> {
    vec![produce(1, Acks::All), fetch(2, 1), response(1, 2), fetch(2, 1), response(1, 2)]
}

/// Broker 1 commits a record and crashes. It returns with a log from `start` to `end`.
fn returns_with(start: u8, end: u8) -> Vec<Action> {
    let mut steps = committed_everywhere();
    steps.extend([
        Action::Crash { broker: 1 },
        Action::AlterDisk { broker: 1, start, end },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        apply(1, 1),
        Action::Unfence { broker: 1 },
    ]);
    steps
}

/// Broker 2 objects to its leader's response, and the controller compares the logs.
fn broker_2_objects() -> [Action; 6] {
    let object = Action::Object { broker: 2 };
    [fetch(2, 1), response(1, 2), object, apply(1, 1), apply(2, 1), Action::ElectByLogs]
}

fn broker_1_follows() -> [Action; 6] {
    [apply(1, 1), apply(2, 1), begin(2), apply(2, 1), fetch(1, 2), response(2, 1)]
}

fn begin(broker: u8) -> Action {
    Action::BeginEpoch { broker }
}

/// Rule W6: with min ISR 2, the wrong leader of [`two_histories`] has not committed its record. So
/// broker 2 is elected without an operator.
fn lost_suffix() -> Vec<Action> {
    [&two_histories()[..], &broker_1_follows()].concat()
}

/// Rules W1 and W7: broker 1 stays eligible, is elected without the committed record, and appends
/// another. With min ISR 1 that is committed too, so the partition waits for an operator.
fn two_histories() -> Vec<Action> {
    let mut steps = committed_everywhere();
    steps.extend([
        // Broker 2 leaves the ISR. Broker 1 crashes, and returns with an empty log.
        Action::FenceRunning { broker: 2 },
        Action::Crash { broker: 1 },
        Action::AlterDisk { broker: 1, start: 0, end: 0 },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        apply(1, 1),
        Action::Unfence { broker: 1 },
        Action::Unfence { broker: 2 },
        // Broker 1 leads again, and broker 2 follows it.
        apply(1, 2),
        begin(1),
        apply(1, 1),
        apply(2, 6),
        produce(1, Acks::Leader),
    ]);
    steps.extend(broker_2_objects());
    steps
}

/// Rules W2 and W7: broker 1 rejoins the ISR with a log start that is too high, and then leads.
fn raised_start() -> Vec<Action> {
    let mut steps = returns_with(1, 1);
    steps.extend([
        // Broker 2 leads, and lets broker 1 rejoin the ISR.
        apply(2, 3),
        begin(2),
        apply(2, 1),
        fetch(1, 2),
        Action::DeliverAlterPartition { from: 2, connection: Connection::Open },
        // The leadership moves back to broker 1.
        Action::Move { to: 1 },
        apply(1, 4),
        begin(1),
        apply(1, 1),
        apply(2, 3),
    ]);
    steps.extend(broker_2_objects());
    steps.extend(broker_1_follows());
    steps
}

/// Rule W3: the only replica has lost its log, so the partition waits for an operator.
fn empty_only_copy() -> Vec<Action> {
    vec![
        produce(1, Acks::All),
        Action::ReportRecords { broker: 1 },
        Action::Crash { broker: 1 },
        Action::AlterDisk { broker: 1, start: 0, end: 0 },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        apply(1, 1),
        Action::Unfence { broker: 1 },
        apply(1, 1),
        Action::Object { broker: 1 },
        apply(1, 1),
        Action::ElectByLogs,
    ]
}

/// Rule W2: broker 2 waits until it has learned that the deletion is allowed.
fn allowed_deletion() -> Vec<Action> {
    let mut steps = committed_everywhere();
    steps.extend([Action::Verdict { broker: 1 }, Action::DeleteRecords { broker: 1, to: 1 }]);
    steps.extend([fetch(2, 1), response(1, 2), apply(2, 1), fetch(2, 1), response(1, 2)]);
    steps
}

/// Rule Y7: brokers 1 and 2 each write a record and leave the ISR. Broker 3 fetches the record of
/// broker `copied`, commits it alone, and loses it. The controller cannot tell which record that
/// was.
fn undecidable(copied: u8) -> Vec<Action> {
    let mut steps = Vec::new();
    for broker in [1, 2] {
        steps.push(produce(broker, Acks::All));
        if broker == copied {
            steps.extend([fetch(3, broker), response(broker, 3)]);
        }
        steps.extend([Action::FenceRunning { broker }, apply(1, 1), apply(2, 1), apply(3, 1)]);
    }
    steps.extend(last_leader_loses_its_log());
    steps
}

/// Broker 3 leads alone and loses power. The controller then compares all three logs.
fn last_leader_loses_its_log() -> Vec<Action> {
    let mut steps = vec![
        Action::PowerLoss { broker: 3, keep: 0 },
        Action::Fence { broker: 3 },
        Action::Restart { broker: 3 },
    ];
    steps.extend((1..=3).flat_map(|broker| [apply(broker, 1), Action::Unfence { broker }]));
    steps.push(Action::ElectByLogs);
    steps
}

/// Rule Y9: broker 1 has a record that was never committed. Broker 2 commits another at that offset
/// and deletes it. Broker 1 is elected and commits its own, and broker 2 joins the ISR without it.
fn elect_past_emptied_log() -> Vec<Action> {
    let leaves = |broker| [Action::FenceRunning { broker }, apply(1, 1), apply(2, 1), apply(3, 1)];
    let mut steps = vec![produce(1, Acks::All)];
    steps.extend(leaves(1));
    steps.extend([produce(2, Acks::All), fetch(3, 2), response(2, 3), fetch(3, 2)]);
    steps.extend([Action::Verdict { broker: 2 }, Action::DeleteRecords { broker: 2, to: 1 }]);
    steps.extend(leaves(2));
    steps.extend(last_leader_loses_its_log());
    steps.extend([apply(1, 1), apply(2, 1), fetch(2, 1), response(1, 2), fetch(2, 1)]);
    steps.push(Action::DeliverAlterPartition { from: 1, connection: Connection::Open });
    steps
}

/// Rule D8: both brokers lose a record that broker 1's checkpoint covers. Broker 1 appends another
/// at that offset, and crashes. After its restart the checkpoint makes that record look committed.
fn stale_checkpoint() -> Vec<Action> {
    // Broker 1 commits a record and writes its checkpoint. Then both brokers lose the record.
    let mut steps = vec![produce(1, Acks::All), fetch(2, 1), response(1, 2), fetch(2, 1)];
    steps.push(Action::Checkpoint { broker: 1 });
    steps.extend([1, 2].map(|broker| Action::PowerLoss { broker, keep: 0 }));

    // Both restart, and register again.
    for broker in [2, 1] {
        steps.extend([Action::Fence { broker }, Action::Restart { broker }]);
    }
    steps.extend([apply(1, 1), apply(2, 2)]);
    steps.extend([1, 2].map(|broker| Action::Unfence { broker }));
    steps.extend([
        // Broker 1 is elected, and broker 2 rejoins the ISR.
        Action::ElectByLogs,
        apply(1, 1),
        apply(2, 1),
        fetch(2, 1),
        Action::DeliverAlterPartition { from: 1, connection: Connection::Open },
        Action::DeliverAlterPartitionAnswer { to: 1 },
        // Broker 1 appends a record that is never committed, and restarts with its old checkpoint.
        produce(1, Acks::All),
        Action::Crash { broker: 1 },
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        apply(2, 1),
    ]);
    steps
}

/// Every replica in a reassignment's target has lost power, and the controller does not know yet.
fn reassigned_to_lost_copy() -> Vec<Action> {
    vec![
        produce(1, Acks::All),
        fetch(2, 1),
        response(1, 2),
        fetch(2, 1),
        Action::PowerLoss { broker: 1, keep: 0 },
        Action::Reassign { to: [1].into_iter().collect() },
        apply(2, 1),
        Action::Fence { broker: 1 },
        Action::Restart { broker: 1 },
        apply(1, 1),
        Action::Unfence { broker: 1 },
        Action::ElectByLogs,
        apply(1, 1),
    ]
}

//! A breadth-first search over an operator's steps. After each step the brokers run in one order,
//! so a loss is only a candidate until a forecast has tried every order.
//!
//! A path has two stages. It first *prepares*, within the bounds, until a record is in *danger*: a
//! replica that could be elected lacks it. It may then take a few more steps to *finish* the loss
//! by electing that replica. A position is *hurried* if a pause or kill can still come before the
//! brokers write their checkpoints.

use std::collections::{BTreeSet, VecDeque};
use std::ops::ControlFlow;

use crate::cluster::{Cluster, Moment, Restless};
use crate::drill::Promise;
use crate::kit::{Kit, STEPS_FOR_WAITS};
use crate::operation::Operation;

/// The default for the steps within which a drill must endanger a record: a replica that could be
/// elected lacks it. Reads do not count as steps.
pub const STEPS: u8 = 8;
/// The further steps within which the drill must then lose the record.
pub const FINISHING_STEPS: u8 = 3;
/// The most kills, stops and moves before a record is in danger.
pub const MOST_DISRUPTIONS: usize = 3;
/// A drill writes in this step at the latest.
pub const FIRST_WRITE: u8 = 3;
/// The most writes of a drill, apart from record 1.
pub const MOST_WRITES: u8 = 2;

/// What a drill may still do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Allowance {
    writes: u8,
    /// With min ISR 2, the guarantee covers the loss of one disk.
    disks: u8,
}

impl Allowance {
    /// What is left after this operation, or `None` if it is not allowed.
    fn after(mut self, operation: Operation) -> Option<Self> {
        match operation {
            Operation::Write => self.writes = self.writes.checked_sub(1)?,
            _ if operation.damages_disk() => self.disks = self.disks.checked_sub(1)?,
            _ => {}
        }
        Some(self)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
struct Position {
    moment: Moment,
    left: Allowance,
    /// Whether a pause or kill can still come before the next checkpoint.
    is_hurried: bool,
    /// In a drill of kills, a wait fixes the order of expiries, although it may lead to a known
    /// state.
    waits: usize,
}

/// A position whose next steps are still to be tried.
struct Pending {
    position: Position,
    /// The operations that lead to the position.
    path: Vec<Operation>,
    /// How many of them were taken beyond the bounds, to finish a loss.
    beyond: u8,
}

/// The extent of a search.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Figures {
    pub states: usize,
    /// The steps that were not followed, because the brokers did not come to rest.
    pub restless: usize,
    /// The kinds of failure that were tried while a record was acknowledged.
    pub tried: BTreeSet<&'static str>,
}

/// Takes one operation and lets the brokers run. Returns whether a pause or kill would follow at
/// once.
fn advance(
    cluster: &mut Cluster<'_>,
    operation: Operation,
    is_hurried: bool,
) -> Result<bool, Restless> {
    if is_hurried && !operation.silences() {
        cluster.checkpoint();
    }

    let acknowledged = cluster.acknowledged_records().count();
    cluster.operate(operation);
    cluster.settle(operation == Operation::Wait)?;

    // The haste begins with an acknowledgement, and lasts through pauses and kills.
    let is_news = cluster.acknowledged_records().count() > acknowledged;
    let is_quick = matches!(operation, Operation::Write | Operation::Resume(_));
    let is_hurried = (is_quick && is_news) || (operation.silences() && is_hurried);
    if !is_hurried {
        cluster.checkpoint();
    }
    Ok(is_hurried)
}

/// Writes record 1.
fn begin(cluster: &mut Cluster<'_>) -> Result<(), Restless> {
    let is_hurried = false;
    advance(cluster, Operation::Write, is_hurried)?;
    cluster.checkpoint();
    Ok(())
}

/// Takes these operations in a new cluster, as the search does.
pub fn replay<'a>(mut cluster: Cluster<'a>, operations: &[Operation]) -> Option<Cluster<'a>> {
    begin(&mut cluster).ok()?;
    let mut is_hurried = false;
    for operation in operations {
        is_hurried = advance(&mut cluster, *operation, is_hurried).ok()?;
    }
    Some(cluster)
}

/// Returns for each operation whether it is a pause or kill that follows at once.
pub fn hurried(mut cluster: Cluster<'_>, operations: &[Operation]) -> Option<Vec<bool>> {
    begin(&mut cluster).ok()?;
    let mut is_hurried = false;
    let is_at_once = |operation: &Operation| {
        let is_at_once = is_hurried && operation.silences();
        is_hurried = advance(&mut cluster, *operation, is_hurried).ok()?;
        Some(is_at_once)
    };
    operations.iter().map(is_at_once).collect()
}

/// Whether this operation can follow these within the bounds, while no record is in danger.
fn may_prepare(done: &[Operation], next: Operation, steps: u8) -> bool {
    use Operation::{Cut, Kill, Move, Pause, Read, Stop, Write};
    let number = 1 + done.iter().filter(|operation| **operation != Read).count() as u8;
    if number == FIRST_WRITE && !done.contains(&Write) {
        return next == Write;
    }

    let disrupts = |operation: &&Operation| matches!(operation, Kill(_) | Stop(_) | Move(_));
    if done.iter().chain([&next]).filter(disrupts).count() > MOST_DISRUPTIONS {
        return false;
    }

    // These take no record from a candidate, so they are of no use as the last step.
    let is_idle = matches!(next, Pause(_) | Kill(_) | Cut(_)) || next.damages_disk();
    let steps_needed = if is_idle { number + 1 } else { number };
    steps_needed <= steps
}

/// Whether this operation can help to elect a broker that lacks a record.
fn may_finish(next: Operation) -> bool {
    !matches!(next, Operation::Write | Operation::Pause(_) | Operation::Cut(_))
        && !next.damages_disk()
}

/// What a search reports to.
pub trait Examiner {
    /// Examines operations after which the leader lacks a record.
    fn on_loss(&mut self, operations: &[Operation], promise: Promise) -> ControlFlow<()>;

    /// Whether nothing new can be learned from the danger after these operations.
    fn is_known(&mut self, operations: &[Operation], promise: Promise) -> bool;
}

/// Reports each list of operations after which the leader lacks a record, the shortest first.
///
/// A path may prepare for up to `steps` steps. The examiner receives each loss, and says which
/// dangers it has seen enough of.
pub fn search(
    mut cluster: Cluster<'_>,
    steps: u8,
    kit: Kit,
    examiner: &mut impl Examiner,
) -> Figures {
    if begin(&mut cluster).is_err() {
        return Figures { restless: 1, ..Figures::default() };
    }

    // A kit of kills gets more steps, because each kill must be followed by a wait.
    let steps = steps + if kit.is_of_kills() { STEPS_FOR_WAITS } else { 0 };
    let left = Allowance { writes: MOST_WRITES, disks: 1 };
    let start = Position { moment: cluster.moment(), left, is_hurried: false, waits: 0 };
    #[expect(clippy::disallowed_types, reason = "the set is never iterated")]
    let mut reached = std::collections::HashSet::from([start.clone()]);
    let mut queue = VecDeque::from([Pending { position: start, path: Vec::new(), beyond: 0 }]);
    let operations = kit.operations();
    let mut restless = 0;
    let mut tried = BTreeSet::new();

    'search: while let Some(Pending { position, path, beyond }) = queue.pop_front() {
        cluster.go_to(&position.moment);
        let danger = cluster.endangered_promise();
        let is_new_danger = danger.is_some_and(|promise| !examiner.is_known(&path, promise));
        // Drop a path whose danger is known already. If the endangered record was only read, go on,
        // because that may hide a danger to an acknowledged record.
        if danger == Some(Promise::Acknowledged) && !is_new_danger {
            continue;
        }

        // Keep the operations that would have an effect here. The kit leaves out some more, such as
        // those that would race with the end of a killed broker's session.
        let mut choices = operations.clone();
        choices.retain(|next| cluster.allows(*next) && kit.tries(&cluster, &path, *next));
        let former_leader = cluster.leader();
        for operation in choices {
            // An operation must belong to one of the two stages, and stay within the limits on
            // writes and damaged disks.
            let prepares = beyond == 0 && may_prepare(&path, operation, steps);
            let finishes = is_new_danger && beyond < FINISHING_STEPS && may_finish(operation);
            if !prepares && !finishes {
                continue;
            }
            let Some(left) = position.left.after(operation) else { continue };

            cluster.go_to(&position.moment);
            let Ok(is_hurried) = advance(&mut cluster, operation, position.is_hurried) else {
                restless += 1;
                continue;
            };
            // Not every system elects a broker that is paused or cut off, so some kits rule it out.
            let elected = cluster.leader().filter(|leader| Some(*leader) != former_leader);
            if !kit.may_elect_silent_broker()
                && elected.is_some_and(|leader| !cluster.is_heard(leader))
            {
                continue;
            }

            // For the report: `failure` gives the operation's name, unless it is harmless.
            if cluster.acknowledged_records().next().is_some() {
                tried.extend(operation.failure());
            }
            let mut path = [&path[..], &[operation]].concat();
            // Read whenever that shows a new record, because a read makes a promise.
            if cluster.allows(Operation::Read) {
                cluster.operate(Operation::Read);
                path.push(Operation::Read);
            }

            // Give the path up if it has neither a step left nor a record in danger. A wait stands
            // for any further step. A very short path is kept in any case, because its next step
            // may have to be the first write, which rules a wait out.
            let may_go_on = (prepares && may_prepare(&path, Operation::Wait, steps))
                || path.len() < FIRST_WRITE.into()
                || cluster.endangered_promise().is_some();
            if !may_go_on {
                continue;
            }

            let mut waits = position.waits;
            if kit.is_of_kills() && operation == Operation::Wait {
                waits += 1;
            }
            let next = Position { moment: cluster.moment(), left, is_hurried, waits };
            if !reached.insert(next.clone()) {
                continue;
            }

            // The position is new. Report it if the leader lacks a record, and queue it.
            let promise = cluster.broken_promise();
            if promise.is_some_and(|promise| examiner.on_loss(&path, promise).is_break()) {
                break 'search;
            }
            // Nothing worse can follow the loss of an acknowledged record.
            if promise != Some(Promise::Acknowledged) {
                let beyond = if prepares { beyond } else { beyond + 1 };
                queue.push_back(Pending { position: next, path, beyond });
            }
        }
    }
    Figures { states: reached.len(), restless, tried }
}

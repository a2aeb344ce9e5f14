//! The drills of every fault and protocol together.
//!
//! An *outage* is a drill in which every broker goes down.

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_trace::action::Node;

use crate::cluster::{Backlog, Cluster, system};
use crate::drill::{BROKERS, Drill, parse};
use crate::find::isolated;
use crate::forecast::{Prediction, predict};
use crate::kit::Kit;
use crate::operation::{Operation, remedies};
use crate::search::replay;

/// The file that `check drill --all --write` has generated, relative to the checkout.
pub const PATH: &str = "model/drill/drills.jsonl";
pub const TEXT: &str = include_str!("../drills.jsonl");

/// What each drill did on real systems, as CSV with a header. docs/results.md has the method.
pub const OBSERVED: &str = include_str!("../observed.csv");

/// Every order in which three brokers can return.
const ORDERS: [[Node; 3]; 6] = [[1, 2, 3], [1, 3, 2], [2, 1, 3], [2, 3, 1], [3, 1, 2], [3, 2, 1]];

pub fn stored() -> Vec<Drill> {
    parse(TEXT).expect("a test reads the stored drills")
}

/// Adds a drill that was found under `protocol`, unless an earlier one of its kit shows the same
/// loss. Returns the names of the drills that do.
///
/// `drill` has one cause. If an earlier drill shows the same loss, that one gets the cause, and no
/// drill is added. `predict` says whether a drill loses a record under a protocol.
pub fn add(
    drills: &mut Vec<Drill>,
    mut drill: Drill,
    protocol: &Protocol,
    kit: Kit,
) -> Vec<String> {
    // If a drill of kills takes all brokers down and ends with their return, it is stored as an
    // outage: once for each order of return. An outage waits for the sessions to expire before it
    // starts the brokers. That spoils a loss that needs a quick restart, so check that the record
    // is still lost.
    if let Some(outage) = outage(&drill)
        && kit.is_of_kills()
        && predict(&outage, protocol) == Prediction::Lost
    {
        return add_outage(drills, &outage, protocol);
    }

    // The search with cuts has found a drill that only kills and starts. The search with kills
    // alone covers that one.
    if kit == Kit::Cuts && Kit::Kills.has(&drill) {
        return Vec::new();
    }

    // Look for an earlier drill that loses a record under this protocol too, because each further
    // drill takes time on a real cluster. One with the same operations will do. So will one that
    // uses only this kit, whose cause is a part of this one, and that breaks as strong a promise
    // with no more demands on the system.
    let cause = drill.causes[0].clone();
    let shows_same_loss = |earlier: &&mut Drill| {
        let is_as_good = earlier.operations() == drill.operations()
            || (kit.has(earlier) && is_explained(earlier, &cause) && can_replace(earlier, &drill));
        is_as_good && predict(earlier, protocol) == Prediction::Lost
    };
    if let Some(earlier) = drills.iter_mut().find(shows_same_loss) {
        return vec![add_cause(earlier, &cause)];
    }

    // The drill is new. It is named after its cause, and some kits add a suffix such as `.cut`.
    if let Some(suffix) = kit.suffix(&drill) {
        drill.name = format!("{}.{suffix}", drill.name);
    }
    vec![push(drills, drill, protocol)]
}

/// Whether `earlier` is no outage, breaks at least as strong a promise as `drill`, and asks nothing
/// more of a system.
fn can_replace(earlier: &Drill, drill: &Drill) -> bool {
    earlier.returns.is_empty()
        && earlier.loses <= drill.loses
        && (!earlier.moves_leadership() || drill.moves_leadership())
        && (!earlier.elects_silent_broker() || drill.elects_silent_broker())
        && (!earlier.has_optional_step() || drill.has_optional_step())
}

/// Adds an outage in each order of return, unless an earlier one of its kind shows its cause. An
/// order in which the model keeps the record stays, because a real system may elect otherwise.
fn add_outage(drills: &mut Vec<Drill>, outage: &Drill, protocol: &Protocol) -> Vec<String> {
    let cause = &outage.causes[0];
    let alone = isolated(protocol, cause);
    let is_of_kind = |drill: &Drill| {
        !drill.returns.is_empty() && kind_of_outage(drill) == kind_of_outage(outage)
    };
    let shows_cause =
        |drill: &Drill| is_of_kind(drill) && predict(drill, &alone) == Prediction::Lost;

    if !drills.iter().any(shows_cause) {
        for order @ [first, second, third] in ORDERS {
            let name = format!("{}-{first}{second}{third}", kind_of_outage(outage));
            let drill = Drill { name, returns: order.into(), causes: Vec::new(), ..outage.clone() };
            push(drills, drill, protocol);
        }
    }

    let showing = drills.iter_mut().filter(|drill| shows_cause(drill));
    showing.map(|drill| add_cause(drill, cause)).collect()
}

/// Whether the drill has this cause, or a part of it.
fn is_explained(drill: &Drill, cause: &[String]) -> bool {
    drill.causes.iter().any(|known| known.iter().all(|name| cause.contains(name)))
}

/// Lists a cause among the drill's, unless a known one explains it. Returns the drill's name.
fn add_cause(drill: &mut Drill, cause: &[String]) -> String {
    if !is_explained(drill, cause) {
        drill.causes.push(cause.to_vec());
    }
    drill.name.clone()
}

/// Appends a drill, with the protocol's name added to its own if that is taken. Returns the name.
fn push(drills: &mut Vec<Drill>, mut drill: Drill, protocol: &Protocol) -> String {
    while drills.iter().any(|earlier| earlier.name == drill.name) {
        drill.name = format!("{}+{}", drill.name, protocol.name);
    }
    drills.push(drill.clone());
    drill.name
}

/// If a drill ends with the return from a total outage, returns it without that.
fn outage(drill: &Drill) -> Option<Drill> {
    let operations = drill.operations();
    let last = operations.iter().rposition(|operation| !operation.is_return())?;
    let is_total = remedies(&operations[..=last]).len() == usize::from(BROKERS);
    if !is_total {
        return None;
    }

    let returns = operations[last + 1..].iter().filter_map(|start| start.broker()).collect();
    Some(Drill { returns, steps: drill.steps[..=last].to_vec(), ..drill.clone() })
}

/// Names an outage after what happens to a disk, or else after whether a broker misses a write.
fn kind_of_outage(drill: &Drill) -> String {
    let operations = drill.operations();
    let mut after_kill = operations.iter().skip_while(|operation| !operation.silences());
    let lags = after_kill.any(|operation| *operation == Operation::Write);
    match operations.iter().find(|operation| operation.damages_disk()) {
        Some(disk_fault) => format!("outage-{}", disk_fault.name()),
        None if lags => "outage-lagging".into(),
        None => "outage".into(),
    }
}

/// Lists every single fault with which the drill loses a record among its causes.
pub fn complete_causes(drill: &mut Drill) {
    let operations = [drill.operations(), drill.recovery()].concat();
    for fault in Fault::ALL {
        let cause = vec![fault.info().name.to_owned()];
        let protocol = Protocol::klog_with(&[*fault]);
        let system = system(&protocol);
        let ending = replay(Cluster::new(&system, Backlog::AtOnce), &operations);
        if !drill.causes.contains(&cause)
            && ending.is_some_and(|ending| ending.broken_promise().is_some())
            && predict(drill, &protocol) == Prediction::Lost
        {
            drill.causes.push(cause);
        }
    }
}

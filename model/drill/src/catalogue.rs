//! The drills of every fault and protocol together.

use klog_protocol::Protocol;
use klog_protocol::fault::Fault;

use crate::cluster::{Backlog, Cluster, system};
use crate::drill::{Drill, parse};
use crate::forecast::{Prediction, predict};
use crate::search::replay;

/// The file that `check drill --all --write` has generated, relative to the checkout.
pub const PATH: &str = "model/drill/drills.jsonl";
pub const TEXT: &str = include_str!("../drills.jsonl");

/// What each drill did on real systems, as CSV with a header. docs/results.md has the method.
pub const OBSERVED: &str = include_str!("../observed.csv");

pub fn stored() -> Vec<Drill> {
    parse(TEXT).expect("a test reads the stored drills")
}

/// Adds a drill that was found under `protocol`, unless an earlier one shows the same loss there.
/// Returns the name of the drill that does.
pub fn add(drills: &mut Vec<Drill>, mut drill: Drill, protocol: &Protocol) -> String {
    let cause = drill.causes[0].clone();
    let is_part = |known: &Vec<String>| known.iter().all(|name| cause.contains(name));
    let serves = |earlier: &&mut Drill| {
        let is_as_good = earlier.operations() == drill.operations()
            || earlier.causes.iter().any(is_part)
                && earlier.loses <= drill.loses
                && earlier.moves_leadership() <= drill.moves_leadership();
        is_as_good && predict(earlier, protocol) == Prediction::Lost
    };
    if let Some(earlier) = drills.iter_mut().find(serves) {
        if !earlier.causes.iter().any(is_part) {
            earlier.causes.push(cause);
        }
        return earlier.name.clone();
    }
    if drills.iter().any(|earlier| earlier.name == drill.name) {
        drill.name = format!("{}+{}", drill.name, protocol.name);
    }
    drills.push(drill.clone());
    drill.name
}

/// Lists every single fault with which the drill loses a record among its causes.
pub fn complete_causes(drill: &mut Drill) {
    let operations = drill.operations();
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

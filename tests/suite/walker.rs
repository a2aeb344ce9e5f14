//! Checks the model, the proof and the real code against each other, on the same long walks.

use std::collections::BTreeMap;

use klog::storage::disk::MemDisk;
use klog_conform::replay::{StaleCheck, replay_on};
use klog_model::Protocol;
use klog_proof::spec::Spec;
use klog_proof::tie::{Tie, tie_paths};
use klog_search::record::{Purpose, record};
use klog_search::system::System;
use klog_search::walks::{Sizes, wander};
use klog_trace::{Action, Elections};

/// The most steps of a walk.
const LENGTH: usize = 250;

/// What has been checked.
#[derive(Debug, Default)]
pub struct Tally {
    pub tie: Tie,
    /// The replayed steps of each kind.
    pub replayed: BTreeMap<&'static str, u64>,
}

/// Takes `walks` walks in the cluster with this seed, which has five brokers and ten failures or
/// more. Each step must be one of the proof, keep its invariant, and be the same on the code.
pub fn check(
    protocol: &Protocol,
    spec: &Spec,
    seed: u64,
    walks: u64,
    tally: &mut Tally,
) -> Result<(), String> {
    let scope = Sizes::LONG.draw(seed, &|bounds| bounds, &[None]).remove(0);
    let scope = scope.with_elections(elections(seed));
    let system = System::new(protocol.clone(), scope.clone());
    // Each walk gets its own seed, made of the cluster's seed and the walk's number.
    let walk = |number| wander(&system, seed << 20 | number, LENGTH);
    let paths: Vec<Vec<Action>> = (0..walks).map(walk).collect();

    let tie = tie_paths(spec, &system, &paths).map_err(|mismatch| {
        format!("proof: {}\nseed {seed}, {scope:?}\n{:?}", mismatch.why, mismatch.path)
    })?;
    tally.tie = std::mem::take(&mut tally.tie).and(tie);

    for path in paths {
        let purpose = Purpose { scenario: "walk", property: "none", verdict: "holds" };
        replay_on::<MemDisk>(&record(&system, &path, &purpose), StaleCheck::Once).map_err(
            |failure| {
                format!(
                    "code: {}\nseed {seed}, {scope:?}\n{path:?}",
                    failure.report("walk", "memory")
                )
            },
        )?;
        for action in path {
            *tally.replayed.entry(action.kind()).or_default() += 1;
        }
    }
    Ok(())
}

/// Most clusters keep few epoch starts, and half of them have an operator who forces elections.
fn elections(seed: u64) -> Elections {
    match seed % 4 {
        0 => Elections::USUAL.keeping(1),
        1 => Elections::USUAL.keeping(1).forcing(2),
        2 => Elections::USUAL.keeping(2).forcing(2),
        _ => Elections::USUAL,
    }
}

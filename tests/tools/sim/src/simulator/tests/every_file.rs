//! Flips one bit in each file of each broker, with a run for each.
//!
//! Each run is a seed's simulated plan whose failures are replaced. It must have no finding, and
//! lose no committed record.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::simulator::plan::{Failure, Pick, Plan, Stop, Tamper, What, Who};
use crate::simulator::run;

/// All brokers stop, so that the damaged one reads its files and may be elected.
const STOPS: [Stop; 2] = [Stop::ShutDown, Stop::Kill];

/// The first seeds with three brokers, on which every topic has three replicas.
fn plans() -> impl Iterator<Item = Plan> {
    let every_plan = (1..).map(|seed| Plan::of_seed(seed, &["pause".to_owned()]).unwrap());
    every_plan.filter(|plan| plan.brokers() == 3 && plan.stage.work.keeps_replicas(3))
}

/// Runs the plan with two failures at once: all brokers stop, and a bit flips in the `nth` file of
/// `broker`. Returns that file's name without its digits, or `None` if there is no such file.
fn flip(mut plan: Plan, broker: u8, nth: u32, stop: Stop) -> Option<String> {
    let failure = |what, who| Failure {
        at_ms: 2000,
        cue: None,
        what,
        who,
        partition: 0,
        for_ms: 500,
        last_cue: None,
    };

    // Scatter the bit's position. It counts modulo the size of the file.
    let bit = (nth + 1).wrapping_mul(0x9E37_79B9) >> broker;
    let how = Tamper::FlipBit { file: Pick { kind: None, nth }, bit };
    let flips = failure(What::Tamper { how, stop: Some(stop) }, Who::Broker(broker));
    plan.stage.ms = 4000;
    plan.failures = vec![failure(stop.into(), Who::All), flips];

    let outcome = run(&plan, Duration::from_secs(60)).unwrap();
    assert_eq!(outcome.report.findings, [], "{}{}", outcome.story(), plan.to_text());
    let lost = outcome.survival.records_with_no_copy + outcome.survival.records_given_up;
    assert_eq!(lost, 0, "{}", plan.to_text());

    let note = outcome.story.notes.iter().find(|note| note.text.contains("a bit flips"))?;
    Some(note.text.rsplit('/').next()?.replace(char::is_numeric, ""))
}

#[test]
#[ignore = "slow"]
fn one_flipped_bit_in_any_file_loses_no_record() {
    let mut runs = BTreeMap::<String, u32>::new();
    for (plan, stop) in plans().zip(STOPS) {
        for broker in 1..=3 {
            for name in (0..).map_while(|nth| flip(plan.clone(), broker, nth, stop)) {
                *runs.entry(name).or_default() += 1;
            }
        }
    }
    println!("{} runs, one for each file: {runs:?}", runs.values().sum::<u32>());
    for name in [".log", "leader-epoch-checkpoint", "partition.metadata", "log", "meta.properties"]
    {
        assert!(runs.contains_key(name), "no {name} was hit");
    }
}

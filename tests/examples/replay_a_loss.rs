//! Finds the loss without leader epochs in stateright, and replays it on the real replica.

use klog_model::{Acks, Bounds, Fault, Protocol, actor_model};
use stateright::{Checker, Model};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let protocol = Protocol::klog_with(&[Fault::TruncateToHw]);
    let acks = vec![Acks::All];
    let bounds = Bounds { min_isr: 2, records: 1, acks, crashes: 1, fences: 1, ..Bounds::NOTHING };

    let checker = actor_model::model(&protocol, &bounds).checker().spawn_bfs().join();
    let loss = checker.discovery("committed-survives").ok_or("no record is lost")?;

    let trace = klog_conform::record(&protocol, &bounds, loss)?;
    match klog_conform::replay(&trace)?.diverged_at {
        Some(step) => println!("replica.rs refuses step {step}"),
        None => println!("replica.rs follows the whole trace"),
    }
    Ok(())
}

//! Runs `src/actor_model.rs`, the protocol in plain stateright, with and without epochs.
//!
//! ```text
//! cargo run --example actor_model                      # the answer
//! cargo run --example actor_model -- 127.0.0.1:3000    # the loss in stateright's Explorer
//! ```

use std::net::{SocketAddr, TcpListener};
use std::process::ExitCode;

use klog_model::actor_model::{Answer, bounds, check, model};
use klog_model::{Fault, Protocol};
use stateright::Model;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let without_epochs = Protocol::klog_with(&[Fault::TruncateToHw]);
    if let Some(argument) = std::env::args().nth(1) {
        let is_free = |address: &SocketAddr| TcpListener::bind(address).is_ok();
        let Some(address) = argument.parse().ok().filter(is_free) else {
            eprintln!("actor_model: give no argument, or a free address such as 127.0.0.1:3000");
            return ExitCode::from(2);
        };
        println!("stateright's Explorer is at http://{address}/");
        model(&without_epochs, &bounds()).checker().serve(address);
        return ExitCode::SUCCESS;
    }
    let protocols = [without_epochs, Protocol::plain()];
    let answers = protocols.map(|protocol| check(&protocol, &bounds(), usize::MAX));
    let [Answer::Lost(steps), Answer::Survives(states)] = answers else {
        eprintln!("actor_model: unexpected answers without and with epochs: {answers:?}");
        return ExitCode::FAILURE;
    };
    println!("Without leader epochs, a committed record is lost in {steps} steps.");
    println!("With leader epochs, it survives in all {states} states.");
    ExitCode::SUCCESS
}

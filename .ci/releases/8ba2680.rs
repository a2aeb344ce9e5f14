//! A client of the libraries of release 0.4.0, which relies on whatever that release let it.
//!
//! `8ba2680.txt` is what it prints with the release itself. Never edit either to fit today's code.

use std::sync::Arc;

use klog::storage::disk::MemDisk;
use klog_conform::open::replay::{StaleCheck, replay};
use klog_model::open::protocol::fault::Fault;
use klog_model::open::protocol::rules::Rules;
use klog_model::open::protocol::{LADDER, Protocol};
use klog_model::open::search::record::{Purpose, record};
use klog_model::open::search::{Limits, scenario, search};
use klog_model::open::system::System;
use klog_model::open::system::scope::Scope;
use klog_trace::open::bounds::{Bounds, Budget, Elr};
use klog_trace::open::property::Property;
use klog_trace::open::witness::WITNESSES;
use klog_trace::open::{Acks, Action, Trace};

// Arrays that have the length of a list.
const _: [(); Action::KINDS.len()] = [(); 41];
const _: [(); Budget::ALL.len()] = [(); 17];
const _: [(); Fault::ALL.len()] = [(); 105];
const _: [(); LADDER.len()] = [(); 8];
const _: [(); Property::ALL.len()] = [(); 26];
const _: [(); Rules::TABLE.len()] = [(); 98];
const _: [(); WITNESSES.len()] = [(); 30];

/// Takes up to 40 steps, and looks up each enabled action in `KINDS`.
fn walk(system: &System, seed: usize) -> Vec<Action> {
    let mut state = system.initial();
    let mut path = Vec::new();
    for step in 0..40 {
        let mut enabled = Vec::new();
        system.enabled(&state, &mut enabled);
        for action in &enabled {
            assert_eq!(Action::KINDS[action.kind_index()], action.kind());
        }
        if enabled.is_empty() {
            break;
        }

        let action = enabled[(seed + step * (seed + 7)) % enabled.len()];
        state = system.step(&state, action).row;
        path.push(action);
    }
    path
}

fn meets_only_released_actions() {
    for scenario in [scenario::scenarios(), scenario::with_wrong_disks()].concat() {
        for protocol in [Protocol::klog(), Protocol::plain(), Protocol::kafka()] {
            let system = Arc::new(System::new(protocol, scenario.scope()));
            for seed in 0..5 {
                walk(&system, seed);
            }

            let limits = Limits { states: Some(100), ..Limits::default() };
            assert_eq!(search(&system, None, &limits).figures.actions.len(), Action::KINDS.len());
        }
    }
}

/// Prints which rules a protocol runs, and how its trace spells them.
fn describe(what: &str, protocol: Protocol, scope: Scope) {
    let system = System::new(protocol, scope);
    let purpose = Purpose { scenario: "elr", property: "committed-survives", verdict: "holds" };
    let path = [Action::Produce { broker: 1, acks: Acks::All }];
    let trace = Trace::parse(&record(&system, &path, &purpose).to_text()).expect("it parses");
    // The code has no safeguards without the ELR, whatever the model was asked for.
    if system.bounds.elr == Elr::On {
        replay::<MemDisk>(&trace, StaleCheck::Once).expect("the code follows it");
    }

    println!("{what}");
    println!("  runs as {} with {:?}", system.protocol.name, system.scope().wrong_disks);
    println!("  has safeguards: {}", trace.start.controller.image.history.is_some());
    println!("  is recorded as {} with {:?}", trace.header.protocol, trace.header.wrong_disks);
    println!("  is read as {:?}", Protocol::of_trace(&trace).map(|protocol| protocol.name));
}

fn main() {
    meets_only_released_actions();

    let bounds = scenario::by_name("elr").expect("a scenario").bounds;
    let without_elr = Bounds { elr: Elr::Off, ..bounds.clone() };
    let protocols = [
        ("klog", Protocol::klog()),
        ("plain-isr", Protocol::plain()),
        ("a fault", Protocol::klog_with(&[Fault::TruncateToHw])),
        ("a rule", Protocol::klog().with_own("same", |_| ())),
    ];
    for (name, protocol) in protocols {
        for bounds in [&bounds, &without_elr] {
            for wrong_disks in [None, Some(0), Some(1)] {
                let what = format!("{name}, ELR {:?}, wrong disks {wrong_disks:?}", bounds.elr);
                let scope = Scope::from(bounds.clone()).with_wrong_disks(wrong_disks);
                describe(&what, protocol.clone(), scope);
            }
        }
    }
}

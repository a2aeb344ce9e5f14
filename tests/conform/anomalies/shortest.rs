//! The shortest behaviour of the model in which clients see an anomaly.

use std::collections::BTreeSet;

use klog_model::system::System;
use klog_trace::Action;

use super::consumers::Clients;
use super::judge::{Class, judge};
use super::model::look;
use crate::adapter::fingerprint;
use crate::lockstep::{Way, path};

/// A state on the way, with what clients have seen so far.
struct Place {
    row: Vec<u32>,
    clients: Clients,
    /// The place before in the list of all ways, and the step from there.
    way: usize,
}

/// For each class that is seen within so many places (a state, and what clients have seen by then),
/// the first shortest way to it, in the order in which they are found. Ends with the last of those
/// that are `wanted`.
pub fn shortest(system: &System, wanted: &[Class], places: usize) -> Vec<(Class, Vec<Action>)> {
    let start = Place { row: system.initial().row(), clients: Clients::default(), way: 0 };
    let mut ways: Vec<Option<Way>> = vec![None];
    let (mut known, mut found) = (BTreeSet::new(), Vec::<(Class, Vec<Action>)>::new());
    let (mut level, mut actions) = (vec![start], Vec::new());
    while !level.is_empty() && ways.len() < places {
        let mut next = Vec::new();
        for place in level {
            let row = system.state(&place.row);
            actions.clear();
            system.enabled(&row, &mut actions);
            for &action in &actions {
                let outcome = system.step(&row, action);
                let mut clients = place.clients.clone();
                look(&mut clients, system, action, &outcome);
                let row = outcome.row.row();
                if !known.insert(fingerprint(&(system.space().fingerprint(&row), &clients))) {
                    continue;
                }
                let last = Way { from: place.way, action };
                let way = ways.len();
                ways.push(Some(last));
                if clients.history != place.clients.history {
                    for anomaly in judge(&clients.history) {
                        if found.iter().all(|(class, _)| *class != anomaly.class) {
                            found.push((anomaly.class, path(&ways, last)));
                        }
                    }
                    if wanted.iter().all(|class| found.iter().any(|(known, _)| known == class)) {
                        return found;
                    }
                }
                next.push(Place { row, clients, way });
            }
        }
        level = next;
    }
    found
}

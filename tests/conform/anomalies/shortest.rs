//! The shortest behaviour of the model in which clients see an anomaly.

use std::ops::ControlFlow::{Break, Continue};

use klog_model::bfs::Bfs;
use klog_model::system::System;
use klog_trace::Action;

use super::consumers::Clients;
use super::judge::{Class, judge};
use super::model::look;
use crate::adapter::fingerprint;

/// The first shortest path to each class, in the order in which they are found. A state here is one
/// of the model with what clients have seen by then. The search ends when all that are `wanted` are
/// found, or with the level in which it knows `max_states`.
pub fn shortest(system: &System, wanted: &[Class], max_states: usize) -> Vec<(Class, Vec<Action>)> {
    let (mut found, mut actions, mut level) = (Vec::<(Class, Vec<Action>)>::new(), Vec::new(), 0);
    let key =
        |row: &[u32], clients: &Clients| fingerprint(&(system.space().fingerprint(row), clients));
    let (row, clients) = (system.initial().row(), Clients::default());
    Bfs::default().explore((key(&row, &clients), (1, row, clients)), |(depth, row, before), at| {
        if depth > level && at.found().states() >= max_states {
            return Break(());
        }
        level = depth;
        let row = system.state(&row);
        actions.clear();
        system.enabled(&row, &mut actions);
        for &action in &actions {
            let outcome = system.step(&row, action);
            let mut clients = before.clone();
            look(&mut clients, system, action, &outcome);
            let row = outcome.row.row();
            let Some(number) = at.discover(action, key(&row, &clients)) else { continue };
            if clients.history != before.history {
                for anomaly in judge(&clients.history) {
                    if found.iter().all(|(class, _)| *class != anomaly.class) {
                        found.push((anomaly.class, at.path_with(action)));
                    }
                }
                if wanted.iter().all(|class| found.iter().any(|(known, _)| known == class)) {
                    return Break(());
                }
            }
            at.enqueue(number, (depth + 1, row, clients));
        }
        Continue(())
    });
    found
}

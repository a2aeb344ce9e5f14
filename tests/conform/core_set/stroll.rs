//! Goes on from one step that shows something new to the next, as long as there is one near.

use std::collections::{BTreeMap, BTreeSet};

use klog_model::row::Whole;
use klog_model::system::System;
use klog_trace::Action;

use crate::class::Class;

/// Steps that are looked at for the next one.
const LOOKED_AT: usize = 60_000;

/// Steps of a way, after which it ends though something new is near: a person may have to read it.
const LONGEST: usize = 100;

/// A step that was taken, and its class.
pub type Taken = (Action, Class);

/// Whether a step is better not taken in a state.
pub type Avoids = fn(&Whole<'_>, Action) -> bool;

/// Takes these steps, and goes on from there. What is shown is open no more.
pub fn stroll<T>(
    system: &System,
    begin: &[Action],
    avoids: Avoids,
    open: &mut BTreeMap<Class, T>,
) -> Vec<Taken> {
    let (mut way, mut row) = (Vec::new(), system.initial().row());
    let (mut next, mut is_last) = (begin.to_vec(), false);
    loop {
        for action in next {
            let before = system.state(&row);
            let outcome = system.step(&before, action);
            let class = Class::of(&before, action, &outcome);
            let is_new = open.remove(&class).is_some();
            way.push((action, class));
            row = outcome.row.row();
            // Behind such a step nothing is shown in passing: that gets a way of its own.
            is_last |= avoids(&before, action);
            if is_new && is_last {
                return way;
            }
        }
        if way.len() >= LONGEST {
            return way;
        }
        next = look(system, &row, avoids, open);
        if next.is_empty() {
            return way;
        }
    }
}

/// The shortest way to a step that shows something new, that step included; nothing if it is not
/// near.
fn look<T>(
    system: &System,
    from: &[u32],
    avoids: Avoids,
    open: &BTreeMap<Class, T>,
) -> Vec<Action> {
    let mut known = BTreeSet::from([system.space().fingerprint(from)]);
    // Each state with the place of the one before, and the step between them.
    let mut found = vec![(from.to_vec(), None)];
    let (mut at, mut looked_at, mut actions) = (0, 0, Vec::new());
    while at < found.len() && looked_at < LOOKED_AT {
        let before = system.state(&found[at].0);
        actions.clear();
        system.enabled(&before, &mut actions);
        actions.retain(|action| !avoids(&before, *action));
        for &action in &actions {
            looked_at += 1;
            let outcome = system.step(&before, action);
            if open.contains_key(&Class::of(&before, action, &outcome)) {
                let by = |by: &(usize, Action)| found[by.0].1;
                let way = std::iter::successors(Some((at, action)), by);
                let mut way: Vec<Action> = way.map(|(_, action)| action).collect();
                way.reverse();
                return way;
            }
            let row = outcome.row.row();
            if known.insert(system.space().fingerprint(&row)) {
                found.push((row, Some((at, action))));
            }
        }
        at += 1;
    }
    Vec::new()
}

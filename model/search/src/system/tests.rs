//! Tests that leaving out late or idle reports hides no outcome.
//!
//! A report is *late* if it arrives after its sender has died. A report that the partition has had
//! records is *idle* once no power loss is left.

use std::collections::BTreeSet;
use std::ops::ControlFlow::Continue;

use klog_model::Protocol;
use klog_trace::bounds::{Bounds, Interleaving};
use klog_trace::{Acks, Action};
use levelwise::fingerprint::of_value;

use super::System;
use super::state::{State, StateExt as _};
use crate::bfs::Bfs;

/// Says whether a search may take this action in this state.
type Filter = fn(&State<'_>, Action) -> bool;

struct Explored {
    /// For each state, a hash of who leads and of what each log holds.
    outcomes: BTreeSet<u64>,
    /// The number of transitions that were taken.
    steps: usize,
}

/// Explores every state that the allowed steps reach.
fn explore(system: &System, is_allowed: Filter) -> Explored {
    let mut outcomes = BTreeSet::new();
    let mut steps = 0;
    let keyed = |row: Vec<u32>| (system.space().fingerprint(&row), row);
    Bfs::default().explore::<_, ()>(keyed(system.initial().row()), |row, visit| {
        let state = system.state(&row);
        let image = &state.controller().image;
        let roles = (image.leader, image.leader_epoch, &image.isr, &image.elr, &image.epoch_starts);
        let logs = [1, 2].map(|n| (&state.broker(n).log, state.broker(n).objection));
        outcomes.insert(of_value(&(roles, logs), 0));

        // Queue each successor that has not been seen before.
        let mut actions = Vec::new();
        system.enabled(&state, &mut actions);
        for action in actions.into_iter().filter(|action| is_allowed(&state, *action)) {
            steps += 1;
            let (key, row) = keyed(system.successor(&state, action).row());
            if let Some(number) = visit.discover(action, key) {
                visit.enqueue(number, row);
            }
        }
        Continue(())
    });
    Explored { outcomes, steps }
}

/// Returns klog with one record and these failures.
fn klog(failures: &Bounds) -> System {
    let bounds = Bounds { records: 1, acks: vec![Acks::All], ..*failures };
    System::up_to_symmetry(Protocol::klog(), bounds, 0)
}

#[test]
#[ignore = "slow"]
fn a_report_of_records_changes_nothing_once_no_power_loss_is_left() {
    let power_loss = Bounds { power_losses: 1, ..Bounds::NOTHING };
    for failures in [
        Bounds { power_losses: 2, ..Bounds::NOTHING },
        Bounds { fences: 1, deletions: 1, ..power_loss.clone() },
        Bounds { reassignments: 1, ..power_loss },
    ] {
        let all = explore(&klog(&failures), |_, _| true);
        let fewer = explore(&klog(&failures).skipping_idle_reports(), |_, _| true);
        // Skipping the idle reports saves steps, and loses no outcome.
        assert!(all.outcomes == fewer.outcomes && fewer.steps < all.steps, "{failures:?}");
    }
}

#[test]
#[ignore = "slow"]
fn a_report_after_its_senders_death_is_like_one_before_it() {
    // A report is timely if its sender is still running. Only full interleaving allows late ones.
    let is_timely: Filter = |state, action| match action {
        Action::BeginEpoch { broker }
        | Action::Object { broker }
        | Action::ReportRecords { broker } => state.is_reachable(broker),
        Action::ElectByLogs => state.is_reachable(1) && state.is_reachable(2),
        _ => true,
    };
    let system =
        klog(&Bounds { power_losses: 2, interleaving: Interleaving::Full, ..Bounds::NOTHING });
    let all = explore(&system, |_, _| true);

    // Leaving out the late reports saves steps, and loses no outcome.
    let timely = explore(&system, is_timely);
    assert!(all.outcomes == timely.outcomes && timely.steps < all.steps);

    // The comparison can fail: leaving out timely reports too does change the outcomes.
    let silent = explore(&system, |_, action| !matches!(action, Action::BeginEpoch { .. }));
    assert_ne!(silent.outcomes, all.outcomes);
}

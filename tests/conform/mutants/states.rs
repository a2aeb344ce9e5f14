//! Every state of a graph on the real code, each by one way alone.

use std::ops::ControlFlow::{Break, Continue};

use klog::disk::MemDisk;
use klog_model::bfs::Bfs;
use klog_model::row::{Row as _, Whole};
use klog_model::system::System;
use klog_trace::Action;

use crate::adapter::{Cluster, Fault};
use crate::lockstep::agrees;

/// Which steps are taken in a state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Steps {
    /// Those that come to a state first.
    New,
    /// Those too that the model refuses, so that they are no edges. They must change nothing.
    Refused,
}

/// How many steps lead to the first that differs, breadth first; `None` if none does.
pub fn differs(system: &System, steps: Steps) -> Result<Option<usize>, Fault> {
    let row = system.initial().row();
    let start = (system.space().fingerprint(&row), (row, Cluster::<MemDisk>::new(&system.bounds)?));
    let mut actions = Vec::new();
    Ok(Bfs::default().explore(start, |(row, cluster), at| {
        let before = system.state(&row);
        actions.clear();
        system.enabled(&before, &mut actions);
        if steps == Steps::Refused && !refuses(&before, &actions, &cluster) {
            return Break(at.path().len() + 1);
        }
        for &action in &actions {
            let outcome = system.step(&before, action);
            let row = outcome.row.row();
            if system.admits(&row)
                && let Some(number) = at.discover((), system.space().fingerprint(&row))
            {
                let mut cluster = cluster.clone();
                if !agrees(system, &before, action, &outcome, &mut cluster) {
                    return Break(at.path().len() + 1);
                }
                at.enqueue(number, (row, cluster));
            }
        }
        Continue(())
    }))
}

/// Whether the code refuses what the model does: to register a broker that still has a session, and
/// to delete records that are not committed.
fn refuses(before: &Whole<'_>, enabled: &[Action], cluster: &Cluster<MemDisk>) -> bool {
    (1..=cluster.brokers()).all(|broker| {
        let (hw, leo) = (before.broker(broker).hw, before.broker(broker).log.len() as u8);
        let deletions = (hw + 1..=leo).map(|to| Action::DeleteRecords { broker, to });
        let mut steps = deletions.chain([Action::Restart { broker }]);
        steps.all(|action| enabled.contains(&action) || changes_nothing(before, action, cluster))
    })
}

fn changes_nothing(before: &Whole<'_>, action: Action, cluster: &Cluster<MemDisk>) -> bool {
    let mut cluster = cluster.clone();
    let seen = match cluster.take(action, Some(false)) {
        Ok(seen) => seen,
        Err(fault) => return matches!(fault, Fault::NotEnabled(_)),
    };
    let is_same = |id| cluster.observe(id).is_ok_and(|view| view == *before.broker(id));
    let controller = cluster.observe_controller();
    seen.sent.is_empty()
        && seen.published_to.is_empty()
        && (1..=cluster.brokers()).all(is_same)
        && controller.is_ok_and(|view| view == *before.controller())
}

//! A trial combines a set of failures, a protocol and a topic's settings with the starting states.
//!
//! A follower is kept out of sync by *holding* back its fetches. Replica 1 leads at first.

use klog_model::Protocol;
use klog_search::system::System;
use klog_trace::Action;
use klog_trace::property::Property;

use super::allowance::Allowance;
use super::failures::Failures;
use super::run::Run;
use super::settings::{Settings, members};

pub(super) struct Trial {
    pub system: System,
    pub settings: Settings,
    pub failures: Failures,
    /// Alternative setup sequences, each of which removes the out-of-sync replicas from the ISR. If
    /// all replicas are in sync, there is only the empty sequence.
    pub starts: Vec<Vec<Action>>,
}

impl Trial {
    pub fn new(protocol: &Protocol, settings: Settings, failures: &Failures) -> Self {
        let system = System::new(protocol.clone(), failures.bounds(settings));
        // In the first start, every out-of-sync replica leaves before the record is produced.
        let none_late = 0;
        let mut starts = vec![degrading_steps(&system, settings, none_late, false)];

        // An ISR below the min ISR rejects acks=all produces. So also start from states in which
        // the record was produced before the ISR became that small. The ISR is short of `missing`
        // replicas, so that many leave *late*, after the produce, with the record or without it.
        let missing = u32::from(settings.min_isr.saturating_sub(settings.in_sync()));
        for late in subsets(settings.out_of_sync).filter(|late| late.count_ones() == missing) {
            for late_ones_fetch in [true, false] {
                starts.push(degrading_steps(&system, settings, late, late_ones_fetch));
            }
        }

        Self { starts, system, settings, failures: failures.as_modelled(settings) }
    }

    /// Runs `start` and then `script`, and returns the steps taken if they lose the record. Skips a
    /// step of `script` if it is disabled, or if `self.failures` does not allow it.
    pub fn losing(&self, start: &[Action], script: &[Action]) -> Option<Vec<Action>> {
        let none_held = 0;
        let mut run = Run::new(&self.system, none_held, start);
        // A step can count as several kinds of failure, so several allowances may be left after it.
        let mut allowances = vec![Allowance::of(&self.failures)];
        let mut is_lost = false;

        for &action in script {
            let process = |replica| run.process(replica);
            let mut left = Vec::new();
            for allowance in &allowances {
                allowance.after(action, self.settings, &process, |rest| left.push(rest));
            }
            if left.is_empty() || !run.enabled().contains(&action) {
                continue;
            }

            run.take(action);
            allowances = left;
            if run.hits(Property::DataLoss) {
                is_lost = true;
            }
        }
        is_lost.then_some(run.path)
    }
}

/// Returns the non-empty subsets of a bit mask.
pub(super) fn subsets(set: u8) -> impl Iterator<Item = u8> {
    (1..=set).filter(move |subset| subset & !set == 0)
}

/// Returns steps that remove the out-of-sync replicas from the ISR. Replicas in the bit mask `late`
/// leave after the record is produced, and fetch it first if `late_ones_fetch` is set.
fn degrading_steps(
    system: &System,
    settings: Settings,
    late: u8,
    late_ones_fetch: bool,
) -> Vec<Action> {
    let out_of_sync = settings.out_of_sync;
    // `late` is a subset of `out_of_sync`, so these are the others.
    let early = out_of_sync ^ late;

    let mut run = Run::new(system, early, &[]);
    // Takes a step, and lets the cluster settle while the fetches of `held` are held back.
    let mut take = |action, held| {
        run.held = held;
        run.take(action);
        run.settle();
    };

    let held_at_first = if late_ones_fetch { early } else { out_of_sync };
    for broker in members(early) {
        take(Action::FenceRunning { broker }, held_at_first);
    }
    if late != 0 {
        take(Action::Produce { broker: 1, acks: settings.acks }, held_at_first);
    }

    for broker in members(late) {
        take(Action::FenceRunning { broker }, out_of_sync);
    }
    // The brokers return, but stay out of the ISR because their fetches are held back.
    for broker in members(out_of_sync) {
        take(Action::Unfence { broker }, out_of_sync);
    }
    run.path
}

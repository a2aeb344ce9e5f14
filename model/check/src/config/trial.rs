//! A trial combines a set of failures, a protocol and a topic's settings with the starting states.

use klog_protocol::Protocol;
use klog_search::system::System;
use klog_terms::Action;
use klog_terms::property::Property;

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
        // An ISR below the min ISR rejects acks=all produces. So also start from states in which
        // the record was produced before the ISR became that small.
        let missing = u32::from(settings.min_isr.saturating_sub(settings.in_sync()));
        let lasts = subsets(settings.out_of_sync).filter(|it| it.count_ones() == missing);
        let earlier = lasts.flat_map(|last| [(last, true), (last, false)]);
        let starts = [(0, false)].into_iter().chain(earlier);
        let starts = starts.map(|(last, copy)| degraded(&system, settings, last, copy));
        Self {
            starts: starts.collect(),
            system,
            settings,
            failures: failures.as_modelled(settings),
        }
    }

    /// Runs `start` and then `script`, and returns the steps taken if they lose the record. Skips a
    /// step of `script` if it is disabled, or if `self.failures` does not allow it.
    pub fn losing(&self, start: &[Action], script: &[Action]) -> Option<Vec<Action>> {
        let mut run = Run::new(&self.system, 0, start);
        let (mut readings, mut is_lost) = (vec![Allowance::of(&self.failures)], false);
        for &action in script {
            let mut after = Vec::new();
            for it in &readings {
                it.after(action, self.settings, &|n| run.process(n), |it| after.push(it));
            }
            if !after.is_empty() && run.enabled().contains(&action) {
                run.take(action);
                readings = after;
                is_lost |= run.hits(Property::DataLoss);
            }
        }
        is_lost.then_some(run.path)
    }
}

/// Returns the non-empty subsets of a bit mask.
pub(super) fn subsets(set: u8) -> impl Iterator<Item = u8> {
    (1..=set).filter(move |it| it & !set == 0)
}

/// Returns steps that remove the out-of-sync replicas from the ISR. Replicas in the bit mask `last`
/// leave after the record is produced, and fetch it first if `copy` is set.
fn degraded(system: &System, settings: Settings, last: u8, copy: bool) -> Vec<Action> {
    let fences = |set| members(set).map(|broker| Action::FenceRunning { broker });
    let (all, first) = (settings.out_of_sync, settings.out_of_sync ^ last);
    let produce = (last != 0).then_some(Action::Produce { broker: 1, acks: settings.acks });
    let returns = members(all).map(|broker| Action::Unfence { broker });
    let before = fences(first).chain(produce).map(|it| (it, if copy { first } else { all }));
    let mut run = Run::new(system, first, &[]);
    for (action, held) in before.chain(fences(last).chain(returns).map(|it| (it, all))) {
        run.held = held;
        run.take(action);
        run.settle();
    }
    run.path
}

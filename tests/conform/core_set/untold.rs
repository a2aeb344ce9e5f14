//! Broken rules that the ways do not tell from the right ones.

use klog_model::catalogue::{Recorded, Wanted, catalogue};
use klog_model::protocol::Protocol;
use klog_model::row::Row as _;
use klog_model::system::{Outcome, System};
use klog_trace::action::Node;
use klog_trace::{Expect, Trace};

use super::Way;

/// For each broken protocol of the catalogue that does on all of the ways what the correct one
/// does: its shortest counterexample, from which the correct protocol parts. On so many threads.
pub fn untold(ways: &[Way], threads: usize) -> Vec<(String, Trace)> {
    let broken: Vec<Wanted> =
        catalogue().into_iter().filter(|w| !w.protocol.is_correct()).collect();
    let untold = |wanted: &Wanted| {
        if ways.iter().any(|way| tells(way, wanted)) {
            return None;
        }
        let diverges = |it: &Recorded| it.trace.header.expect != Expect::Conform;
        let trace = wanted.record()?.into_iter().find(diverges)?.trace;
        Some((wanted.name.clone(), trace))
    };
    std::thread::scope(|scope| {
        let part = |part: &'_ [Wanted]| part.iter().filter_map(untold).collect::<Vec<_>>();
        let parts = broken.chunks(broken.len().div_ceil(threads.max(1)));
        let parts: Vec<_> = parts.map(|wanted| scope.spawn(move || part(wanted))).collect();
        parts.into_iter().flat_map(|part| part.join().expect("a panic ends it all")).collect()
    })
}

/// Whether the broken protocol does something else on this way.
fn tells(way: &Way, wanted: &Wanted) -> bool {
    let system = |protocol| System::new(protocol, way.bounds.clone());
    let (right, broken) = (system(Protocol::klog()), system(wanted.protocol.clone()));
    let (mut one, mut other) = (right.initial(), broken.initial());
    way.steps.iter().any(|(action, _)| {
        let mut enabled = Vec::new();
        broken.enabled(&other, &mut enabled);
        if !enabled.contains(action) {
            return true;
        }
        let (right, broken) = (right.step(&one, *action), broken.step(&other, *action));
        let differs = !looks_alike(&right, &broken, way.bounds.brokers);
        (one, other) = (right.row, broken.row);
        differs
    })
}

/// Whether nobody sees a difference: in the brokers, the controller, and what is sent and answered.
fn looks_alike(one: &Outcome<'_>, other: &Outcome<'_>, brokers: Node) -> bool {
    (1..=brokers).all(|n| one.row.broker(n) == other.row.broker(n))
        && one.row.controller() == other.row.controller()
        && (&one.sent, &one.answers) == (&other.sent, &other.answers)
}

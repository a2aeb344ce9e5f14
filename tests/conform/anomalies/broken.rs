//! Which anomalies a broken rule shows to clients, and how soon.

use klog_model::fault::{Caught, Fault};
use klog_model::protocol::Protocol;
use klog_model::record::{Purpose, record};
use klog_model::scenario;
use klog_model::system::System;
use klog_trace::Trace;

use super::judge::Class;
use super::shortest::shortest;

/// Why no broken rule shows this class here; `None` if one does.
pub fn why_never(class: Class) -> Option<&'static str> {
    match class {
        Class::Duplicate => Some("no producer sends a value again that may have been written"),
        Class::PollSkip | Class::IntPollSkip => Some(
            "a log has a record at each offset, and begins later only where a client had records \
             deleted",
        ),
        Class::IntNonmonotonicPoll => Some("a poll is read from one log, front to back"),
        _ => None,
    }
}

/// A rule that is broken, alone or with the one that it shows together with.
#[derive(Clone, Debug)]
pub struct Broken {
    /// The rules.
    pub faults: Vec<Fault>,
    /// Where its fault shows.
    pub scenario: &'static str,
}

impl Broken {
    /// The scenario in which the suite notices this fault, or the first in which it looks for it.
    pub fn of(fault: Fault) -> Self {
        let (other, scenario) = match fault.info().caught {
            Caught::By(scenario, ..) => (None, scenario),
            Caught::With(other, scenario, ..) => (Some(other), scenario),
            Caught::Never(tried, _) => (None, tried.first().copied().unwrap_or("one-crash")),
        };
        Self { faults: [fault].into_iter().chain(other).collect(), scenario }
    }

    /// The model with these rules broken, in the bounds of the scenario but for one more record:
    /// what was lost shows when something else stands in its place.
    pub fn system(&self) -> System {
        let scenario = scenario::by_name(self.scenario).expect("a scenario of the suite");
        let mut bounds = scenario.bounds;
        bounds.records += 1;
        System::new(Protocol::klog_with(&self.faults), bounds)
    }

    /// The shortest way to each class that is seen within so many places, the shortest first, until
    /// all are there that are `wanted` ([`shortest`]).
    pub fn ways(&self, wanted: &[Class], places: usize) -> Vec<(Class, Trace)> {
        let system = self.system();
        let trace = |(class, path): (Class, Vec<_>)| {
            let (scenario, property) = (self.scenario, class.name());
            (class, record(&system, &path, &Purpose { scenario, property, verdict: "violated" }))
        };
        shortest(&system, wanted, places).into_iter().map(trace).collect()
    }
}

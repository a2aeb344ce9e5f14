//! The standard suite: what `check` runs without arguments, and what each run must show.

use klog_trace::property::Property;
use klog_trace::trace::Bounds;

use crate::fault::{Caught, Fault};
use crate::protocol::Protocol;
use crate::report::{Expectation, Job};
use crate::scenario::{self, Scenario, Suite, by_name};
use crate::search::{Asked, Goal};

/// What a run must show: which properties are violated, each with the length of the shortest
/// counterexample. Every other property must hold with the space exhausted.
#[derive(Clone, Debug)]
pub struct Expected {
    /// The scenario's name.
    pub scenario: &'static str,
    /// The protocol.
    pub protocol: Protocol,
    /// Violations with their shortest lengths (steps are transitions).
    pub violated: Vec<(Goal, usize)>,
    /// Search for this alone and end where it is violated.
    pub only: Option<Goal>,
    /// How much is asked of it.
    pub asked: Asked,
    /// Whether states that behave alike are one.
    pub symmetry: bool,
    /// Look no further than this level, the initial state's being the first.
    pub levels: Option<u32>,
}

impl Expected {
    /// The run that must show it.
    pub fn job(&self) -> Job {
        let scenario = by_name(self.scenario).expect("the suite names scenarios that exist");
        let klog = self.protocol.is_correct();
        Job {
            scenario: self.scenario.into(),
            protocol: self.protocol.clone(),
            bounds: scenario.bounds,
            only: self.only.map(|goal| goal.row().0),
            asked: self.asked,
            symmetry: self.symmetry,
            expected: Some(Expectation {
                violated: self.violated.clone(),
                only: self.only,
                witnesses: if klog { scenario.witnesses } else { Vec::new() },
            }),
        }
    }
}

/// What a run with these rules within these bounds must show, if the suite has such a row, or if
/// they are a scenario's own under the correct rules. Of somebody's own rules nothing is expected.
pub fn expectation(name: &str, protocol: &Protocol, bounds: &Bounds) -> Option<Expectation> {
    if !protocol.own.is_empty() {
        return None;
    }
    let scenario = by_name(name).filter(|scenario| scenario.bounds == *bounds)?;
    let same = |e: &Expected| e.scenario == name && e.protocol.faults == protocol.faults;
    let row = suite().iter().find(|row| same(row)).and_then(|row| row.job().expected);
    let klog = protocol.is_correct();
    let witnesses = scenario.witnesses.clone();
    let holds = || Expectation { violated: Vec::new(), only: None, witnesses };
    row.or_else(|| klog.then(holds))
}

/// Every row: the ladder, `klog` in every scenario that is small enough, then each fault. The
/// lengths are golden: each is proven shortest by the breadth-first search that found it.
pub fn suite() -> Vec<Expected> {
    let mut rows = ladder();
    let klog = scenario::standard().into_iter();
    rows.extend(klog.map(|scenario| of_klog(&scenario, Asked::Progress)));
    rows.extend(Fault::ALL.iter().flat_map(|fault| of_fault(*fault)));
    rows
}

/// The large scenarios under the correct rules, one after another. The graph that progress is
/// judged on does not fit, so they ask for safety alone.
pub fn deep() -> Vec<Expected> {
    let row = |scenario: Scenario| match scenario.suite {
        Suite::Deep => Some(of_klog(&scenario, Asked::Safety)),
        Suite::DeepTo(level) => {
            let levels = Some(level);
            Some(Expected { symmetry: true, levels, ..of_klog(&scenario, Asked::Safety) })
        }
        Suite::Ci | Suite::None => None,
    };
    scenario::scenarios().into_iter().filter_map(row).collect()
}

fn of_klog(scenario: &Scenario, asked: Asked) -> Expected {
    Expected {
        scenario: scenario.name,
        protocol: Protocol::klog(),
        violated: Vec::new(),
        only: None,
        asked,
        symmetry: false,
        levels: None,
    }
}

/// Each rung below `klog`, in a scenario in which it breaks.
fn ladder() -> Vec<Expected> {
    use Property::{CandidatesComplete, CommittedSurvives, IsrSound, LogsMatch};
    let rung = |name, scenario, property, steps| Expected {
        scenario,
        protocol: Protocol::by_name(name).expect("a rung of the ladder"),
        violated: vec![(Goal::Violate(property), steps)],
        only: Some(Goal::Violate(property)),
        asked: Asked::Safety,
        symmetry: false,
        levels: None,
    };
    vec![
        rung("kafka-0.10", "one-crash", CommittedSurvives, 9),
        rung("kafka-0.10", "both-lose-power", LogsMatch, 9),
        rung("kafka-0.11", "fast-failover", LogsMatch, 13),
        rung("kafka-2.0", "zombie", CandidatesComplete, 14),
        rung("kafka-2.1", "isr-race", CandidatesComplete, 6),
        rung("kafka-2.7", "fenced", IsrSound, 4),
        rung("kafka-3.7", "last-replica", CommittedSurvives, 10),
        rung("kafka-4.x", "min-isr", CandidatesComplete, 4),
    ]
}

/// The runs by which a fault is judged.
pub fn of_fault(fault: Fault) -> Vec<Expected> {
    let row = |scenario, faults: &[Fault], violated: Option<(Goal, usize)>| Expected {
        scenario,
        protocol: Protocol::klog_with(faults),
        violated: violated.into_iter().collect(),
        only: violated.map(|v| v.0),
        asked: Asked::Safety,
        symmetry: false,
        levels: None,
    };
    match fault.info().caught {
        Caught::By(scenario, goal, steps) => vec![row(scenario, &[fault], Some((goal, steps)))],
        Caught::With(other, scenario, goal, steps) => {
            vec![row(scenario, &[fault, other], Some((goal, steps)))]
        }
        Caught::Never(scenarios, _) => {
            let row = |scenario: &&'static str| Expected {
                asked: Asked::Progress,
                ..row(scenario, &[fault], None)
            };
            scenarios.iter().map(row).collect()
        }
    }
}

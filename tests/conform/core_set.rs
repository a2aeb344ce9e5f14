//! A small set of ways that shows every class of step.
//!
//! Which classes there are is known from every step of every scenario. They are shown on ways with
//! more room than a scenario has: as long as something new is near, a way goes on to it.

mod finder;
mod stroll;
mod untold;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use klog_model::protocol::Protocol;
use klog_model::row::Row as _;
use klog_model::scenario::Scenario;
use klog_model::system::System;
use klog_trace::trace::{Bounds, Budget};
use klog_trace::{Acks, Action, Trace};

use crate::class::Class;
use crate::files;
use crate::graph::Graph;
use crate::script::{Scribe, sign};
use finder::Finder;
use stroll::{Avoids, Taken, stroll};
use untold::untold;

/// The name in place of a scenario's: their bounds are wider than any.
pub const NAME: &str = "core";

/// How many records there are on one way.
const RECORDS: u8 = 5;

/// How often anything may go wrong on one way.
const MANY: u8 = 20;

/// What ways must be worth, in hundredths of what they cost: the best are taken first, in whatever
/// scenario they are.
const PASSES: [u64; 7] = [600, 400, 300, 200, 150, 120, 100];

/// A way and what it is possible within.
#[derive(Clone, Debug)]
pub struct Way {
    /// The bounds.
    pub bounds: Bounds,
    /// Its steps, each with its class.
    pub steps: Vec<Taken>,
}

impl Way {
    /// The way as a trace, within bounds that it uses up.
    pub fn trace(&self) -> Trace {
        let actions = || self.steps.iter().map(|(action, _)| *action);
        let system = System::new(Protocol::klog(), self.bounds.clone());
        // A value that is refused is free again, and still has a number.
        let mut records = 0;
        Scribe::new(&system, NAME).write(actions(), |before, action, _| {
            if let Action::Produce { .. } = action {
                records = records.max(before.client().produced + 1);
            }
        });
        let asked = |acks: &Acks| {
            actions().any(|a| matches!(a, Action::Produce { acks: asked, .. } if asked == *acks))
        };
        let acks = self.bounds.acks.iter().copied().filter(asked).collect();
        let used = |budget| actions().filter(|a| Budget::of(*a) == Some(budget)).count() as u8;
        let system = System::new(Protocol::klog(), within(&self.bounds, records, acks, used));
        sign(Scribe::new(&system, NAME).write(actions(), |_, _, _| {}))
    }
}

/// The class of each step of a trace of the correct protocol.
pub fn classes_of(trace: &Trace) -> Vec<Class> {
    let system = System::new(Protocol::klog(), trace.header.bounds.clone());
    classes_along(&system, trace.steps.iter().map(|step| step.action))
}

/// The class of each of these steps.
pub(crate) fn classes_along(
    system: &System,
    actions: impl IntoIterator<Item = Action>,
) -> Vec<Class> {
    let mut classes = Vec::new();
    Scribe::new(system, NAME).write(actions, |before, action, after| {
        classes.push(Class::of(before, action, after));
    });
    classes
}

/// The classes that the committed core set shows, found from this folder or one above it. An error
/// is one line.
pub fn committed(here: &Path) -> Result<BTreeSet<Class>, String> {
    let traces = files::committed(here)?.into_iter().map(|path| files::read(&path));
    let traces = traces.collect::<Result<Vec<Trace>, String>>()?;
    Ok(traces.iter().filter(|it| it.header.scenario == NAME).flat_map(classes_of).collect())
}

/// The classes of all steps, and ways that show them.
#[derive(Debug, Default)]
pub struct CoreSet {
    /// Every class that is reached, and in how many steps.
    pub classes: BTreeMap<Class, u64>,
    /// The ways.
    pub ways: Vec<Way>,
    /// By the name of a broken rule that no way tells from the right one: a trace that does.
    pub untold: Vec<(String, Trace)>,
}

/// Looks at every step of these scenarios, and finds ways that show every class.
pub fn core_set(scenarios: &[Scenario], threads: usize) -> CoreSet {
    let set = core_set_of(&Protocol::klog(), scenarios, threads, |_, _| false);
    CoreSet { untold: untold(&set.ways, threads), ..set }
}

/// The same under any protocol. A way takes a step that it `avoids` only where a scenario's graph
/// leads there.
pub(crate) fn core_set_of(
    protocol: &Protocol,
    scenarios: &[Scenario],
    threads: usize,
    avoids: Avoids,
) -> CoreSet {
    let (mut open, mut times, mut finders) = (BTreeMap::new(), Vec::new(), Vec::new());
    for scenario in scenarios {
        let system = System::new(protocol.clone(), scenario.bounds.clone());
        let graph = Graph::explore(&system, threads, Class::of, |class| {
            let number = *open.entry(class).or_insert(times.len());
            times.resize(times.len().max(number + 1), 0);
            times[number] += 1;
            number as u32
        });
        finders.push(Finder::new(graph, scenario.bounds.brokers.into()));
    }
    let classes = open.iter().map(|(class, number)| (*class, times[*number])).collect();
    let mut ways = near(protocol, avoids, scenarios, &mut open);
    ways.extend(far(protocol, avoids, scenarios, &mut finders, times.len(), &mut open));
    prune(&mut ways);
    CoreSet { classes, ways, untold: Vec::new() }
}

/// Ways from the start to whatever is near, then on to what is near from there.
fn near(
    protocol: &Protocol,
    avoids: Avoids,
    scenarios: &[Scenario],
    open: &mut BTreeMap<Class, usize>,
) -> Vec<Way> {
    let mut ways = Vec::new();
    for bounds in all_wide(scenarios) {
        let system = System::new(protocol.clone(), bounds);
        loop {
            let steps = stroll(&system, &[], avoids, open);
            if steps.is_empty() {
                break;
            }
            ways.push(Way { bounds: system.bounds.clone(), steps });
        }
    }
    ways
}

/// Ways to what is far, as a scenario's graph shows them, and on from there; of so many classes.
fn far(
    protocol: &Protocol,
    avoids: Avoids,
    scenarios: &[Scenario],
    finders: &mut [Finder],
    classes: usize,
    open: &mut BTreeMap<Class, usize>,
) -> Vec<Way> {
    let mut costs = vec![u64::MAX; classes];
    for finder in &*finders {
        finder.lower(&mut costs);
    }
    let mut ways = Vec::new();
    for least in PASSES {
        for (scenario, finder) in scenarios.iter().zip(&mut *finders) {
            let system = System::new(protocol.clone(), wide(&scenario.bounds));
            loop {
                let mut worth = vec![0; costs.len()];
                for class in open.values() {
                    worth[*class] = costs[*class];
                }
                let Some(way) = finder.way(&mut worth, least) else { break };
                let begin: Vec<Action> = way.iter().map(|edge| edge.action).collect();
                let steps = stroll(&system, &begin, avoids, open);
                ways.push(Way { bounds: system.bounds.clone(), steps });
            }
        }
    }
    ways
}

/// The bounds of each sort of cluster that the scenarios have, the smaller ones first.
fn all_wide(scenarios: &[Scenario]) -> Vec<Bounds> {
    let mut all: Vec<Bounds> = Vec::new();
    for scenario in scenarios {
        let bounds = wide(&scenario.bounds);
        if !all.contains(&bounds) {
            all.push(bounds);
        }
    }
    all.sort_by_key(|bounds| bounds.brokers);
    all
}

/// The same cluster, in which more can happen than a search could look at.
pub(crate) fn wide(bounds: &Bounds) -> Bounds {
    let many = within(bounds, RECORDS, vec![Acks::Leader, Acks::All], |_| MANY);
    let never: Vec<Budget> = many.never_spent().collect();
    let budget = |budget| if never.contains(&budget) { 0 } else { MANY };
    within(bounds, RECORDS, many.acks, budget)
}

/// The same cluster with other budgets.
pub(crate) fn within(
    bounds: &Bounds,
    records: u8,
    acks: Vec<Acks>,
    of: impl Fn(Budget) -> u8,
) -> Bounds {
    Bounds {
        records,
        acks,
        moves: of(Budget::Moves),
        crashes: of(Budget::Crashes),
        power_losses: of(Budget::PowerLosses),
        lag_checks: of(Budget::LagChecks),
        checkpoints: of(Budget::Checkpoints),
        fences: of(Budget::Fences),
        shutdowns: of(Budget::Shutdowns),
        resets: of(Budget::Resets),
        min_isr_changes: of(Budget::MinIsrChanges),
        timeouts: of(Budget::Timeouts),
        clock_jumps: of(Budget::ClockJumps),
        clock_setbacks: of(Budget::ClockSetbacks),
        deletions: of(Budget::Deletions),
        controller_failovers: of(Budget::ControllerFailovers),
        flushes: of(Budget::Flushes),
        leader_epochs: 0,
        ..bounds.clone()
    }
}

/// Takes away what others show too: whole ways, and the ends of ways.
fn prune(ways: &mut Vec<Way>) {
    let mut times: BTreeMap<Class, usize> = BTreeMap::new();
    let all = ways.iter().flat_map(|way| &way.steps);
    all.for_each(|(_, class)| *times.entry(*class).or_default() += 1);
    ways.retain_mut(|way| {
        let mut own: BTreeMap<Class, usize> = BTreeMap::new();
        way.steps.iter().for_each(|(_, class)| *own.entry(*class).or_default() += 1);
        let is_needless = own.iter().all(|(class, own)| times[class] > *own);
        while let Some((_, class)) = way.steps.last()
            && let Some(times) = times.get_mut(class)
            && (is_needless || *times > 1)
        {
            *times -= 1;
            way.steps.pop();
        }
        !is_needless
    });
}

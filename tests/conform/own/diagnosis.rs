//! Explains a difference: finds the known bug that the brokers have, and a property that they
//! violate because of it.
//!
//! The brokers are a user's own, and have differed from the correct model. A *fault* is a known
//! bug, as a broken rule of the model. Each is tried in turn, until the faulty model behaves as the
//! brokers do. `fresh` brokers have taken no input yet.

use std::fmt;
use std::sync::Arc;

use klog_protocol::fault::Fault;
use klog_protocol::{LADDER, Protocol};
use klog_search::system::state::StateExt as _;
use klog_search::system::{Outcome, System};
use klog_search::{Goal, Limits, search};
use klog_studies::text::path;
use klog_terms::action::Node;
use klog_terms::property::{Property, Reason};
use klog_terms::view::Policy;
use klog_terms::{Action, BrokerView, ClusterView, ControllerView, Ghost, World};

use super::brokers::Brokers;
use super::{Broker, ConsumerOffsets};
use crate::lockstep::walk_with;
use crate::nearest::NearestStep;

/// Likely explanations of a difference.
#[derive(Debug)]
#[non_exhaustive]
pub struct Diagnosis {
    /// The step of the model that best matches what the brokers did.
    pub nearest: Option<NearestStep>,
    /// The known bug that causes the same behaviour.
    pub mistake: Option<KnownBug>,
}

/// A known bug that the brokers under test also have.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownBug {
    /// The name of the fault, or of an older Kafka version with several faults.
    pub name: &'static str,
    /// A one-sentence description of the bug, with its source, such as a Kafka issue.
    pub what: String,
    /// Whether the brokers match the faulty protocol on every edge, not just on the path to the
    /// difference.
    pub everywhere: bool,
    /// A property that the brokers violate because of this bug, within the bounds of the check.
    pub loss: Option<Violation>,
}

/// A property violation reproduced on the brokers under test.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// The most serious of the violated properties.
    pub property: Property,
    /// Why the brokers' observed state violates the property.
    pub reason: Reason,
    /// A shortest path to the violation.
    pub way: Vec<Action>,
}

/// Injects each known bug into the model, and returns one with which the model matches the brokers
/// on every edge. If there is none, returns the first bug that gives a match along `path`.
pub fn find_known_bug<B: Broker>(
    fresh: &Brokers<B>,
    correct: &System,
    path: &[Action],
    threads: usize,
) -> Option<KnownBug> {
    let mut best = None;
    for (name, what, protocol) in known_bugs(&correct.protocol) {
        let system = Arc::new(System::new(protocol, correct.bounds.clone()));
        // The one path is a cheap test that rules out most bugs. The others get a walk over every
        // edge.
        let agreement = agreement_along(fresh, &system, path);
        if agreement == Agreement::Differs {
            continue;
        }

        let Ok(brokers) = fresh.started(&system) else { continue };
        let (summary, differs) = walk_with(&system, brokers, threads, |_, _| ());
        let everywhere = differs.is_none() && summary.not_supported.is_empty();
        let is_first_on_path = best.is_none() && agreement == Agreement::WholePath;
        if everywhere || is_first_on_path {
            best = Some((KnownBug { name, what, everywhere, loss: None }, system));
        }
        if everywhere {
            break;
        }
    }

    let (bug, system) = best?;
    Some(KnownBug { loss: find_violation(fresh, &system, threads), ..bug })
}

/// The candidates, each with name and description: single faults, then older Kafka versions.
pub fn known_bugs(klog: &Protocol) -> impl Iterator<Item = (&'static str, String, Protocol)> {
    // A fault that lets epochs grow without bound is left out, because its walk would not end.
    // `LADDER` lists the versions, and ends with klog itself, which has no faults.
    let faults = Fault::all().iter().filter(|fault| !fault.info().is_unbounded).map(|fault| {
        let info = fault.info();
        let what = format!("{} ({})", info.sentence, info.report);
        (info.name, what, klog.clone().with_faults(&[*fault]))
    });
    let versions = LADDER.iter().filter_map(|&(name, what, _)| {
        let protocol = Protocol::by_name(name).filter(|protocol| !protocol.faults.is_empty());
        Some((name, what.to_owned(), protocol?))
    });
    faults.chain(versions)
}

/// How far the brokers agree with a faulty protocol along a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Agreement {
    WholePath,
    /// The brokers agree up to a step that the faulty protocol does not enable. That can happen
    /// because protocols differ in which deliveries they merge into one step.
    EnabledPrefix,
    Differs,
}

fn agreement_along<B: Broker>(fresh: &Brokers<B>, system: &System, path: &[Action]) -> Agreement {
    let mut row = system.initial();
    let mut enabled = Vec::new();
    let mut steps = 0;
    for action in path {
        enabled.clear();
        system.enabled(&row, &mut enabled);
        if !enabled.contains(action) {
            break;
        }
        row = system.step(&row, *action).row;
        steps += 1;
    }

    match fresh.replay_path(system, &path[..steps], |_, _, _| ()).disagreement {
        Some(_) => Agreement::Differs,
        None if steps == path.len() => Agreement::WholePath,
        None => Agreement::EnabledPrefix,
    }
}

/// Finds a counterexample of the faulty protocol that the brokers under test reproduce. Prefers one
/// that loses a committed record, then one in which logs diverge, and otherwise takes the shortest.
fn find_violation<B: Broker>(
    fresh: &Brokers<B>,
    system: &Arc<System>,
    threads: usize,
) -> Option<Violation> {
    let found = search(system, None, &Limits { threads, ..Limits::default() });
    let mut paths: Vec<(Property, &Vec<Action>)> = Property::invariants()
        .filter_map(|property| Some((property, found.path(Goal::Violate(property))?)))
        .collect();
    paths.sort_by_key(|(property, path)| match property {
        Property::CommittedSurvives => (0, 0),
        Property::LogsMatch => (1, 0),
        _ => (2, path.len()),
    });

    // Take each path on the brokers, and evaluate the property on their own states, not the
    // model's. A path counts only if they follow it to its end.
    paths.into_iter().find_map(|(property, path)| {
        let mut world = ObservedWorld::initial(system, &fresh.started(system).ok()?);
        let last = fresh.replay_path(system, path, |brokers, action, outcome| {
            world = world.after_step(brokers, action, outcome);
        });
        let reason = property.check(&world)?;
        if last.disagreement.is_some() {
            return None;
        }
        Some(Violation { property, reason, way: path.clone() })
    })
}

/// The observed brokers and the model's controller, for evaluating properties.
#[derive(Clone)]
struct ObservedWorld {
    view: ClusterView,
    /// The offsets that each broker exposes to consumers. For `None`, they are derived from the
    /// broker's state.
    consumers: Vec<Option<ConsumerOffsets>>,
}

impl ObservedWorld {
    fn initial<B: Broker>(system: &System, brokers: &Brokers<B>) -> Self {
        let controller = system.initial().controller().clone();
        let view = ClusterView::new(brokers.views(), controller, system.bounds.policy());
        Self { view, consumers: brokers.consumers() }
    }

    #[must_use]
    fn after_step<B: Broker>(
        &self,
        brokers: &Brokers<B>,
        action: Action,
        outcome: &Outcome<'_>,
    ) -> Self {
        let mut view = self.view.clone();
        view.brokers = brokers.views();
        view.controller = outcome.row.controller().clone();
        let mut after = Self { view, consumers: brokers.consumers() };
        if let Some(ghost) = self.ghost().after(self, &after, action, &outcome.answers) {
            after.view.ghost = ghost;
        }
        after
    }

    fn consumers(&self, broker: Node) -> Option<ConsumerOffsets> {
        self.consumers[usize::from(broker) - 1]
    }
}

impl World for ObservedWorld {
    fn brokers(&self) -> Node {
        self.view.brokers()
    }

    fn broker(&self, broker: Node) -> &BrokerView {
        self.view.broker(broker)
    }

    fn controller(&self) -> &ControllerView {
        self.view.controller()
    }

    fn policy(&self) -> Policy {
        self.view.policy()
    }

    fn ghost(&self) -> &Ghost {
        self.view.ghost()
    }

    fn readable(&self, broker: Node) -> u8 {
        self.consumers(broker).map_or(self.view.readable(broker), |offsets| offsets.readable)
    }

    fn told_end(&self, broker: Node) -> Option<u8> {
        self.consumers(broker).map_or(self.view.told_end(broker), |offsets| offsets.end)
    }
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nearest, mistake } = self;
        if let Some(nearest) = nearest {
            writeln!(f, "  {nearest}")?;
        }
        match mistake {
            Some(mistake) => mistake.fmt(f),
            None => writeln!(f, "no known bug behaves the same"),
        }
    }
}

impl fmt::Display for KnownBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, what, everywhere, loss } = self;
        let upto = if *everywhere { "on every edge" } else { "up to this step" };
        writeln!(f, "known bug, the same {upto}: {name}: {what}")?;
        match loss {
            Some(loss) => loss.fmt(f),
            None => writeln!(f, "no property violation was found within these bounds"),
        }
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { property, reason, way: actions } = self;
        let steps: Vec<String> = actions.iter().map(ToString::to_string).collect();
        writeln!(f, "so these brokers violate {} in {} steps:", property.id(), actions.len())?;
        writeln!(f, "{}  {reason}", path(&steps))
    }
}

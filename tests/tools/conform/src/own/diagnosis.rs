//! Explains a difference: finds the known bug that the brokers have, and a property that they
//! violate.
//!
//! Each fault is tried in turn, until the faulty model behaves as the brokers do on every edge. If
//! none does, the brokers are judged in free runs.

use std::fmt;
use std::sync::Arc;

use klog_model::fault::Fault;
use klog_model::{LADDER, Protocol};
use klog_search::system::{Outcome, System};
use klog_search::text::path;
use klog_search::{Goal, Limits, search};
use klog_trace::Action;
use klog_trace::property::{Kind, Property, Reason};
use levelwise::walks::Random;

use super::brokers::Brokers;
use super::observed::ObservedWorld;
use super::{Broker, free_run};
use crate::lockstep::walk_with;
use crate::nearest::NearestStep;

/// The number of free runs, and of random steps in each.
const FREE_RUNS: usize = 1000;
const FREE_STEPS: usize = 40;

/// Likely explanations of a difference.
#[derive(Debug)]
pub struct Diagnosis {
    /// The step of the model that best matches what the brokers did.
    pub nearest: Option<NearestStep>,
    /// The known bug that causes the same behaviour.
    pub mistake: Option<KnownBug>,
    /// Without a known bug, a property that the brokers violate in a random run of their own.
    pub violation: Option<Violation>,
    /// The number of those runs. It is 0 with a known bug, or if `log` or `hw` is not kept.
    pub free_runs: usize,
}

/// A known bug that the brokers under test also have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownBug {
    /// The name of the fault, or of an older Kafka version with several faults.
    pub name: &'static str,
    /// A one-sentence description of the bug, with its source, such as a Kafka issue.
    pub what: String,
    /// Whether the brokers match the faulty protocol on every edge. Otherwise they match it on
    /// every edge that they support.
    pub everywhere: bool,
    /// A property that the brokers violate because of this bug, within the bounds of the check.
    pub loss: Option<Violation>,
}

/// A property violation reproduced on the brokers under test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The most serious of the violated properties.
    pub property: Property,
    /// Why the brokers' observed state violates the property.
    pub reason: Reason,
    /// A path to the violation. With a known bug, it is a shortest one.
    pub way: Vec<Action>,
}

impl Violation {
    /// Sorts the most serious violation of a free run first, and then the shortest.
    pub(super) fn rank(&self) -> (Option<usize>, usize) {
        (free_run::JUDGED.iter().position(|judged| *judged == self.property), self.way.len())
    }
}

/// Explains the difference at the end of `path`.
pub fn diagnose<B: Broker>(
    fresh: &Brokers<B>,
    correct: &System,
    path: &[Action],
    nearest: Option<NearestStep>,
    threads: usize,
) -> Diagnosis {
    let mistake = find_known_bug(fresh, correct, path, threads);
    let mut diagnosis = Diagnosis { nearest, mistake, violation: None, free_runs: 0 };
    if diagnosis.mistake.is_some() || !free_run::can_judge(fresh) {
        return diagnosis;
    }

    // Half of the runs begin with the difference. The others may meet it in another situation.
    let mut random = Random::new(0, 0);
    let mut violations = Vec::new();
    for start in [path, &[]].into_iter().cycle().take(FREE_RUNS) {
        let path = extended(correct, start, &mut random);
        let usual = violated(correct, &path);
        let run = free_run::run(fresh, correct, &path);
        violations.extend(run.violations.into_iter().filter(|one| !usual.contains(&one.property)));
    }

    diagnosis.free_runs = FREE_RUNS;
    diagnosis.violation = violations.into_iter().min_by_key(Violation::rank);
    diagnosis
}

/// Continues a path with random steps.
fn extended(system: &System, start: &[Action], random: &mut Random) -> Vec<Action> {
    let mut path = start.to_vec();
    let mut state = system.initial();
    for &action in start {
        state = system.step(&state, action).row;
    }

    for _ in 0..FREE_STEPS {
        let mut enabled = Vec::new();
        system.enabled(&state, &mut enabled);
        if enabled.is_empty() {
            break;
        }
        let action = enabled[random.below(enabled.len())];
        state = system.step(&state, action).row;
        path.push(action);
    }
    path
}

/// The invariants that the model violates along a path.
pub fn violated(system: &System, path: &[Action]) -> Vec<Property> {
    let mut invariants = Property::ALL.to_vec();
    invariants.retain(|property| property.kind() == Kind::Always && system.checks(*property));

    let mut state = system.initial();
    let mut violated = Vec::new();
    for &action in path {
        state = system.step(&state, action).row;
        let view = system.view(&state);
        violated.extend(invariants.extract_if(.., |property| property.check(&view).is_some()));
    }
    violated
}

/// Injects each known bug into the model, and returns one with which the model matches the brokers
/// on every edge that they support.
fn find_known_bug<B: Broker>(
    fresh: &Brokers<B>,
    correct: &System,
    path: &[Action],
    threads: usize,
) -> Option<KnownBug> {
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
        let everywhere = summary.not_supported.is_empty();
        // The edges that were left out must not hide the difference.
        if differs.is_none() && (everywhere || agreement == Agreement::WholePath) {
            let loss = find_violation(fresh, &system, threads);
            return Some(KnownBug { name, what, everywhere, loss });
        }
    }
    None
}

/// The candidates, each with name and description: single faults, then older Kafka versions.
pub fn known_bugs(klog: &Protocol) -> impl Iterator<Item = (&'static str, String, Protocol)> {
    // A fault that lets epochs grow without bound is left out, because its walk would not end.
    // `LADDER` lists the versions, and ends with klog itself, which has no faults.
    let bug = |fault: Fault, protocol| {
        let info = fault.info();
        (info.name, format!("{} ({})", info.sentence, info.report), protocol)
    };
    let bounded = Fault::ALL.iter().filter(|fault| !fault.info().is_unbounded);
    let faults = bounded.map(move |&fault| bug(fault, klog.clone().with_faults(&[fault])));

    // This fault also takes away the leader's check for divergence. A follower can have the bug
    // although its leader has that check.
    let truncating = klog.clone().with_own("truncate-to-hw", |rules| {
        rules.truncation_on_following = Arc::new(|leo, hw, _| leo.min(hw));
    });
    let only_in_follower = bug(Fault::TruncateToHw, truncating);

    let versions = LADDER.iter().filter_map(|&(name, what, _)| {
        let protocol = Protocol::by_name(name).filter(|protocol| !protocol.faults.is_empty());
        Some((name, what.to_owned(), protocol?))
    });
    faults.chain([only_in_follower]).chain(versions)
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
        let started = fresh.started(system).ok()?;
        let mut world = ObservedWorld::new(system, started.views(), started.consumers());
        let last = fresh.replay_path(system, path, |brokers, action, outcome| {
            let Outcome { row, answers, .. } = outcome;
            world = world.after(action, row, brokers.views(), brokers.consumers(), answers);
        });
        let reason = property.check(&world)?;
        if last.disagreement.is_some() {
            return None;
        }
        Some(Violation { property, reason, way: path.clone() })
    })
}

impl fmt::Display for Diagnosis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { nearest, mistake, violation, free_runs } = self;
        if let Some(nearest) = nearest {
            writeln!(f, "  {nearest}")?;
        }
        if let Some(mistake) = mistake {
            return mistake.fmt(f);
        }

        writeln!(f, "no known bug behaves the same")?;
        match violation {
            Some(violation) => violation.fmt(f),
            None if *free_runs == 0 => writeln!(f, "no property was checked without log and hw"),
            None => writeln!(f, "no property violation was found in {free_runs} random runs"),
        }
    }
}

impl fmt::Display for KnownBug {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, what, everywhere, loss } = self;
        let upto = if *everywhere { "on every edge" } else { "on every supported edge" };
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

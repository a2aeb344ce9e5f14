//! The known mistake that somebody's brokers make too, and what they lose by it.

use std::sync::Arc;

use klog_model::fault::Fault;
use klog_model::protocol::{LADDER, Protocol};
use klog_model::search::{Goal, Limits, search};
use klog_model::system::System;
use klog_trace::Action;
use klog_trace::property::{PROPERTIES, Property, Reason};
use klog_trace::trace::Bounds;

use super::Broker;
use super::beside::Brokers;
use super::shown::Shown;
use crate::lockstep::walk_beside;

/// A known mistake that the brokers make too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mistake {
    /// The name of the broken rule, or of the older Kafka that had several.
    pub name: &'static str,
    /// One sentence, with the public report.
    pub what: String,
    /// Whether they do on every edge what the broken rules say, and not only on the way to the
    /// difference.
    pub everywhere: bool,
    /// What the brokers lose by it within the same bounds.
    pub loss: Option<Loss>,
}

/// A property that the brokers themselves break.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Which.
    pub property: Property,
    /// Why it does not hold of what they show.
    pub reason: Reason,
    /// The shortest way there.
    pub way: Vec<Action>,
}

/// The known mistake with which the model does on every edge what the brokers do; if there is none,
/// the first with which it does so up to the end of this way.
pub fn find<B: Broker>(
    new: &Brokers<B>,
    bounds: &Bounds,
    way: &[Action],
    threads: usize,
) -> Option<Mistake> {
    let mut first = None;
    for (name, what, protocol) in known() {
        let system = Arc::new(System::new(protocol, bounds.clone()));
        let followed = follows(new, &system, way);
        if followed == Followed::Parted {
            continue;
        }
        let Ok(brokers) = new.started(&system) else { continue };
        let (walked, differs) = walk_beside(&system, brokers, threads, |_| ());
        let everywhere = differs.is_none() && walked.not_supported.is_empty();
        if everywhere || first.is_none() && followed == Followed::ToTheEnd {
            first = Some((Mistake { name, what, everywhere, loss: None }, system));
        }
        if everywhere {
            break;
        }
    }
    let (mistake, system) = first?;
    Some(Mistake { loss: loss(new, &system, threads), ..mistake })
}

/// These are the controller's, and with them epochs grow for ever: there is no end to the states.
const ENDLESS: [Fault; 2] = [Fault::ElectInactiveLastLeader, Fault::UncheckedPartitionEpoch];

/// Every known mistake that brokers may make, with its name and a sentence: one broken rule, then
/// the older Kafkas, which have several.
fn known() -> impl Iterator<Item = (&'static str, String, Protocol)> {
    let faults = Fault::ALL.iter().filter(|fault| !ENDLESS.contains(fault)).map(|fault| {
        let info = fault.info();
        let what = format!("{} ({})", info.sentence, info.report);
        (info.name, what, Protocol::klog_with(&[*fault]))
    });
    let rungs = LADDER.iter().filter_map(|&(name, what, _)| {
        let protocol = Protocol::by_name(name).filter(|protocol| !protocol.faults.is_empty());
        Some((name, what.to_owned(), protocol?))
    });
    faults.chain(rungs)
}

/// How far brokers come along a way under other rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Followed {
    /// They agree with these rules to its end.
    ToTheEnd,
    /// They agree up to a step that is not possible there: steps are merged by the rules in force.
    AsFarAsItGoes,
    /// They do not agree.
    Parted,
}

fn follows<B: Broker>(new: &Brokers<B>, system: &System, way: &[Action]) -> Followed {
    let (mut row, mut possible) = (system.initial(), Vec::new());
    let steps = way.iter().take_while(|action| {
        possible.clear();
        system.enabled(&row, &mut possible);
        let is_possible = possible.contains(action);
        if is_possible {
            row = system.step(&row, **action).row;
        }
        is_possible
    });
    let steps = steps.count();
    match new.along(system, &way[..steps], |_, _, _| ()).parted {
        Some(_) => Followed::Parted,
        None if steps == way.len() => Followed::ToTheEnd,
        None => Followed::AsFarAsItGoes,
    }
}

/// What the broken rules lose, and the brokers with them: a committed record, or that logs match;
/// else what is lost in the fewest steps. It is judged by what the brokers show.
fn loss<B: Broker>(new: &Brokers<B>, system: &Arc<System>, threads: usize) -> Option<Loss> {
    let found = search(system, None, &Limits { threads, ..Limits::default() });
    let mut ways: Vec<(Property, &Vec<Action>)> = PROPERTIES
        .iter()
        .filter_map(|&(property, ..)| Some((property, found.path(Goal::Violate(property))?)))
        .collect();
    ways.sort_by_key(|(property, way)| match property {
        Property::CommittedSurvives => (0, 0),
        Property::LogsMatch => (1, 0),
        _ => (2, way.len()),
    });
    ways.into_iter().find_map(|(property, way)| {
        let mut shown = Shown::first(system, &new.started(system).ok()?);
        let came = new.along(system, way, |brokers, action, outcome| {
            shown = shown.then(brokers, action, outcome);
        });
        let reason = property.judge(&shown).filter(|_| came.parted.is_none())?;
        Some(Loss { property, reason, way: way.clone() })
    })
}

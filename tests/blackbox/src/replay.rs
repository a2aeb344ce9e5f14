//! Takes a recorded trace again, as a regression test.

use std::sync::Arc;

use klog_show::predicate::Invariant;
use klog_trace::searched::{Action, Finding, Header, Step, Trace};
use levelwise::walks::Random;
use serde::Serialize;

use crate::judge::{built_in_finding, require_shown};
use crate::oracle::{Halted, Oracle, shape_of};
use crate::program::Subject;
use crate::recovery::recovery;
use crate::script::{Followed, Setting, Way, try_step};
use crate::walks::Walker;
use crate::world::BREAK;

/// How many walks go near a trace that the replica does not follow exactly.
const WALKS: u64 = 3_000;

/// The result of [`replay`].
#[derive(Clone, Debug, Serialize)]
pub struct Replayed {
    /// How many steps the trace has.
    pub steps: usize,
    /// How many of them the replica has taken. It did not enable the others.
    pub taken: usize,
    /// How many walks were taken near them, because the replica's steps or messages differ.
    pub walks: u64,
    /// What is wrong in those steps, near them, or when they are followed by a calm run.
    pub finding: Option<Trace>,
}

/// Takes the steps of a trace on a replica, as far as it allows them. It must then still be able to
/// acknowledge a record. An error is one line for the user.
pub fn replay(subject: &Subject, trace: &Trace) -> Result<Replayed, String> {
    let Header { size, kind_world, .. } = trace.header;
    let oracle = Arc::new(Oracle::start(subject, size.brokers)?);
    if oracle.wants != trace.header.wants {
        let problem = "the replica's greeting asks for another world than the trace has";
        return Err(format!("{problem}; search it again with --record"));
    }

    let mut invariants = Vec::new();
    if let Finding::Invariant { name, expression } = &trace.header.finding {
        let invariant = Invariant::parse(&format!("{name}: {expression}"), size.brokers);
        let invariant = invariant.map_err(|error| format!("its invariant: {}", error.message))?;
        require_shown(&invariant, &oracle.wants)?;
        invariants.push(invariant);
    }

    let steps = match trace.header.finding {
        Finding::Stall { after } => &trace.steps[..after],
        _ => &trace.steps,
    };
    let setting = Setting { oracle, size, is_kind: kind_world, invariants };
    let replayed = take_again(&setting, steps);
    setting.oracle.is_sound()?;
    replayed.map_err(|Halted| "its steps overfill a link; record it again".to_owned())
}

fn take_again(setting: &Setting, recorded: &[Step]) -> Result<Replayed, Halted> {
    let script: Vec<Action> = recorded.iter().map(|step| step.action).collect();
    let setting = setting.needed_by(&script);
    let (aligned, taken) = align(&setting, recorded)?;
    let Followed { path, state, finding } = setting.follow(&aligned)?;
    let mut walks = 0;

    let mut way = if finding.is_some() {
        Some(Way::Violation(path.clone()))
    } else {
        recovery(&mut setting.world(), &state)?.has_failed.then(|| Way::Stall(path.clone()))
    };

    // Other messages can disarm a script, although the bug is still there.
    if way.is_none() && shapes(&setting.steps(&path)?) != shapes(recorded) {
        let mut walker = Walker::new(&setting, setting.start()?, Random::new(0, 0));
        walker.learn(&path);
        while way.is_none() && walker.walks < WALKS {
            way = walker.walk()?;
        }
        walks = walker.walks;
        way = way.or(walker.stall).map(|way| setting.shorten(&way));
    }

    let finding = way.map(|way| setting.record(&way, false)).transpose()?;
    Ok(Replayed { steps: script.len(), taken, walks, finding })
}

/// Takes the recorded steps that are enabled. Where other messages have come before the recorded
/// one on its link, they are delivered first. Returns the path, and how many recorded steps it has.
fn align(setting: &Setting, recorded: &[Step]) -> Result<(Vec<Action>, usize), Halted> {
    let mut world = setting.world();
    let mut state = setting.start()?;
    let mut path = Vec::new();
    let mut taken = 0;

    for step in recorded {
        let mut actions = vec![step.action];
        if let (Action::Deliver { from, to, place: 0 }, Some(body)) = (step.action, &step.message) {
            let open =
                world.queue(state.link(from, to)).iter().take_while(|input| **input != BREAK);
            let mut shapes = open.map(|input| setting.oracle.inputs.get(*input).value.shape);
            let before = shapes.position(|shape| shape == shape_of(body)).unwrap_or(0);
            actions = actions.repeat(before + 1);
        }

        let steps = path.len();
        for action in actions {
            let Some(after) = try_step(&mut world, &state, action)? else { break };
            state = after;
            path.push(action);
            if built_in_finding(&world, &state).is_some() {
                return Ok((path, taken + 1));
            }
        }
        if path.len() > steps {
            taken += 1;
        }
    }
    Ok((path, taken))
}

/// The shape of the message that each step delivers.
fn shapes(steps: &[Step]) -> Vec<Option<u64>> {
    steps.iter().map(|step| step.message.as_ref().map(shape_of)).collect()
}

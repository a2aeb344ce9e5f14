//! Takes a recorded trace again, as a regression test.

use std::sync::Arc;

use klog_lang::Invariant;
use klog_trace::searched::{Action, Finding, Goal, Header, Size, Step, Trace};
use levelwise::walks::Random;
use serde::Serialize;
use serde_json::{Value, json};

use crate::judge::{built_in_finding, require_shown};
use crate::oracle::{Halted, Oracle};
use crate::program::{Halt, Subject};
use crate::recovery::{Patience, Sought};
use crate::script::{Followed, Setting, Way, try_step};
use crate::walks::Walker;
use crate::world::{BREAK, State, World};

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
/// acknowledge a record, and reach any goal that the trace has missed.
/// An error is one line for the user.
pub fn replay(subject: &Subject, trace: &Trace) -> Result<Replayed, String> {
    subject.examine(|subject| {
        let setting = setting_of(subject, trace)?;
        // The fair run that follows is made from scratch.
        let stall = trace.header.finding.stall();
        let mut recorded = &trace.steps[..stall.map_or(trace.steps.len(), |(after, _)| after)];
        while let [earlier @ .., Step { action: Action::Isolate { .. }, .. }] = recorded {
            recorded = earlier;
        }

        let script: Vec<Action> = recorded.iter().map(|step| step.action).collect();
        let setting = setting.needed_by(&script);
        let (way, replayed) = setting.oracle.explain(take_again(&setting, recorded))?;
        let finding = way.map(|way| setting.record(&way, false)).transpose()?;
        Ok(Replayed { finding, ..replayed })
    })
}

fn setting_of(subject: &Subject, trace: &Trace) -> Result<Setting, Halt> {
    let Header { size, kind_world, .. } = trace.header;
    let oracle = Arc::new(Oracle::start(subject, size.brokers, Arc::new(|_| false))?);
    let [now, then] = [&oracle.wants, &trace.header.wants].map(|wants| json!(wants));
    let mut fields =
        [&now, &then].into_iter().filter_map(Value::as_object).flat_map(|it| it.keys());
    if let Some(field) = fields.find(|field| *field != "accept" && now[field] != then[field]) {
        let problem = format!("the replica greets with another `{field}` than the trace has");
        return Err(Halt::Broken(format!("{problem}; search it again with --record")));
    }

    let mut invariants = Vec::new();
    if let Finding::Invariant { name, expression } = &trace.header.finding {
        let invariant = Invariant::parse_with_facts(&format!("{name}: {expression}"), size.brokers)
            .map_err(|error| Halt::Broken(format!("its invariant: {}", error.message)))?;
        require_shown(&invariant, &oracle.wants).map_err(Halt::Broken)?;
        invariants.push(invariant);
    }
    let properties = [Goal::Acknowledgement.property(), trace.header.finding.property()];
    let sought = Sought::those(|name| properties.contains(&name));
    let mut setting = Setting { oracle, size, is_kind: kind_world, invariants, sought, ticks: 1 };

    let calm = setting.calibrate(Patience::Attempts);
    setting.oracle.explain(calm)?;
    Ok(setting)
}

fn take_again(setting: &Setting, recorded: &[Step]) -> Result<(Option<Way>, Replayed), Halted> {
    let (aligned, taken) = align(setting, recorded)?;
    let Followed { path, state, finding } = setting.follow(&aligned)?;
    let calm = before_open_failures(&path, &state);
    let mut walks = 0;

    let mut way = if finding.is_some() {
        Some(Way::Violation(path.clone()))
    } else {
        setting.miss(&setting.follow(calm)?.state, None)?.map(|miss| miss.after(calm.to_vec()))
    };

    // Other messages can disarm a script, although the bug is still there.
    if way.is_none() && shapes(&setting.steps(&path)?) != shapes(recorded) {
        let Size { brokers, records, failures, timers, reads, actions } = setting.size;
        let [records, failures, reads] = [records, failures, reads].map(|it| it.saturating_add(1));
        let timers = timers.saturating_mul(2);
        let setting = &setting.sized(Size { brokers, records, failures, timers, reads, actions });

        let mut walker = Walker::new(setting, Random::new(0, 0))?;
        walker.learn(calm);
        while way.is_none() && walker.walks < WALKS {
            way = walker.walk()?;
        }
        walks = walker.walks;
        way = way.or(walker.stall).map(|way| setting.shorten(&way)).transpose()?;
    }

    setting.oracle.check()?;
    Ok((way, Replayed { steps: recorded.len(), taken, walks, finding: None }))
}

/// The steps before a broker goes down for good, or awaits a crash that has not come. A fair run
/// can begin only there.
fn before_open_failures<'a>(path: &'a [Action], end: &State) -> &'a [Action] {
    let isolation = path.iter().position(|action| matches!(action, Action::Isolate { .. }));
    let doom = path.iter().rposition(|action| matches!(action, Action::Doom { .. }));
    &path[..isolation.or(doom.filter(|_| end.doom.is_some())).unwrap_or(path.len())]
}

/// Takes the recorded steps that are enabled. Returns the path, and how many of them it has.
fn align(setting: &Setting, recorded: &[Step]) -> Result<(Vec<Action>, usize), Halted> {
    let mut world = setting.roomy_world();
    let mut state = setting.start()?;
    let mut path = Vec::new();
    let mut taken = 0;

    for step in recorded {
        let steps = path.len();
        for action in actions_for(&world, &state, step) {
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

/// Finds a step's message on its link. If that keeps its order, those before it arrive first.
fn actions_for(world: &World<'_>, state: &State, step: &Step) -> Vec<Action> {
    // A timeout that has ended may have grown since.
    if let Action::Ticks { broker, timer, most } = step.action
        && step.ticks.unwrap_or(1) < most
    {
        return vec![Action::Ticks { broker, timer, most: most.max(world.ticks) }];
    }
    let (Action::Deliver { from, to, .. } | Action::Duplicate { from, to, .. }) = step.action
    else {
        return vec![step.action];
    };
    let open = world.queue(state.link(from, to)).iter().take_while(|input| **input != BREAK);
    let bodies: Vec<Option<Value>> = open.map(|input| world.oracle.body(*input)).collect();

    let reorders = world.oracle.wants.reordering;
    let equal = bodies.iter().position(|body| reorders && *body == step.message);
    let similar = || bodies.iter().position(|body| shape(body) == shape(&step.message));
    let Some(found) = equal.or_else(similar) else { return vec![step.action] };

    let (before, place) = if reorders { (0, found as u8) } else { (found, 0) };
    let mut actions = vec![Action::Deliver { from, to, place: 0 }; before];
    actions.push(match step.action {
        Action::Duplicate { .. } => Action::Duplicate { from, to, place },
        _ => Action::Deliver { from, to, place },
    });
    actions
}

/// The shape of the message that each step delivers.
fn shapes(steps: &[Step]) -> Vec<String> {
    steps.iter().map(|step| shape(&step.message)).collect()
}

/// A message without its numbers, except for that of its type.
#[expect(clippy::ref_option, reason = "steps and links hold their messages so")]
fn shape(message: &Option<Value>) -> String {
    let Some(body) = message else { return String::new() };
    let mut text = body.to_string();
    text.retain(|c| !c.is_ascii_digit());
    format!("{text}{}{}", body["type"], body["kind"])
}

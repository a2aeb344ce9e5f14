//! Follows and records a path. A *script* is a list of actions, of which those that are
//! not enabled are skipped.

mod shorten;

use std::sync::Arc;

use klog_show::predicate::Invariant;
use klog_trace::action::CONTROLLER;
use klog_trace::searched::{Action, FORMAT, Finding, Header, Sent, Size, Step, Trace};

use crate::judge::Judge;
use crate::oracle::{Effect, Halted, Oracle};
use crate::program::{Halt, Input, UNREPEATABLE};
use crate::recovery::{Outcome, recovery};
use crate::world::{FLOOD, Refusal, State, World};

/// A stall's trace shows at most this many steps of a failed attempt.
const STEPS_OF_AN_ATTEMPT: usize = 16;

/// All that decides which states there are, and which of them are wrong.
#[derive(Clone)]
pub struct Setting {
    pub oracle: Arc<Oracle>,
    pub size: Size,
    pub is_kind: bool,
    pub invariants: Vec<Invariant>,
}

/// A path to a wrong state, or to one from which the replica does not recover.
#[derive(Clone)]
pub enum Way {
    Violation(Vec<Action>),
    Stall(Vec<Action>),
}

impl Way {
    pub fn path(&self) -> &[Action] {
        let (Self::Violation(path) | Self::Stall(path)) = self;
        path
    }
}

/// The steps of a script that were taken, up to the first finding.
pub struct Followed {
    pub path: Vec<Action>,
    pub state: State,
    pub finding: Option<Finding>,
}

impl Setting {
    pub fn world(&self) -> World<'_> {
        World::new(&self.oracle, self.size, self.is_kind)
    }

    /// A world for paths that may end in a fair run, and so may fill a link further.
    pub fn roomy_world(&self) -> World<'_> {
        let mut world = self.world();
        world.capacity = FLOOD;
        world
    }

    pub fn judge(&self) -> Judge<'_> {
        Judge::new(&self.invariants)
    }

    pub fn start(&self) -> Result<State, Halted> {
        // A start is left out only if the oracle halts, because one step cannot overfill a link.
        self.roomy_world().start().map_err(|_| Halted)
    }

    /// The same setting, with other budgets.
    pub fn sized(&self, size: Size) -> Self {
        let timers = if self.oracle.wants.timers.is_empty() { 0 } else { size.timers };
        Self { size: Size { timers, ..size }, ..self.clone() }
    }

    /// The same setting, with just the budgets that a path needs.
    pub fn needed_by(&self, path: &[Action]) -> Self {
        let count = |is_counted: fn(&&Action) -> bool| path.iter().filter(is_counted).count();
        let size = Size {
            brokers: self.size.brokers,
            records: count(|action| matches!(action, Action::Produce { .. })) as u8,
            failures: count(|action| action.is_failure()) as u8,
            timers: count(|action| matches!(action, Action::Timer { .. })) as u16,
        };
        Self { size, ..self.clone() }
    }

    pub fn follow(&self, script: &[Action]) -> Result<Followed, Halted> {
        self.follow_in(&mut self.roomy_world(), script)
    }

    fn follow_in(&self, world: &mut World<'_>, script: &[Action]) -> Result<Followed, Halted> {
        let mut judge = self.judge();
        let mut state = world.start().map_err(|_| Halted)?;
        let mut finding = judge.finding(world, None, &state);
        let mut path = Vec::new();

        for &action in script {
            if finding.is_some() {
                break;
            }
            if let Some(after) = try_step(world, &state, action)? {
                finding = judge.finding(world, Some(&state), &after);
                state = after;
                path.push(action);
            }
        }
        Ok(Followed { path, state, finding })
    }

    /// Takes the way again on new brokers, asks each of its questions twice, and writes down the
    /// answers. So no finding rests on a digest that has left something out.
    pub fn record(&self, way: &Way, shortest: bool) -> Result<Trace, Halt> {
        let setting = Self { oracle: self.oracle.afresh()?.into(), ..self.needed_by(way.path()) };
        setting.oracle.explain(setting.trace(way, shortest))
    }

    fn trace(&self, way: &Way, shortest: bool) -> Result<Trace, Halted> {
        let (path, finding) = match way {
            Way::Violation(path) => self.follow(path).map(|end| (end.path, end.finding))?,
            Way::Stall(path) => self.with_attempt(path)?,
        };

        let header = Header {
            search: FORMAT,
            size: self.needed_by(&path).size,
            wants: self.oracle.wants.clone(),
            kind_world: self.is_kind,
            finding: finding.ok_or_else(|| self.oracle.fail(UNREPEATABLE))?,
            shortest,
            steps: path.len(),
            start: self.world().cluster(&self.start()?),
        };
        Ok(Trace { header, steps: self.steps(&path)? })
    }

    /// What is said and shown along a path.
    pub fn steps(&self, path: &[Action]) -> Result<Vec<Step>, Halted> {
        let mut world = self.roomy_world();
        let mut state = self.start()?;
        let mut steps = Vec::new();
        for &action in path {
            world.transcript = Some(Vec::new());
            world.take(&mut state, action).map_err(|_| Halted)?;
            let transcript = world.transcript.take().unwrap_or_default();
            steps.push(step(&world, action, &transcript, &state)?);
        }
        Ok(steps)
    }

    /// Extends the path to a stall by a failed attempt. That may show something worse.
    fn with_attempt(&self, path: &[Action]) -> Result<(Vec<Action>, Option<Finding>), Halted> {
        let Followed { path, state, .. } = self.follow(path)?;
        let attempt = recovery(&mut self.world(), &state)?;
        let after = path.len();
        let mut whole = [path, attempt.path].concat();

        let finding = match attempt.outcome {
            Outcome::Recovered => None,
            Outcome::Wrong => {
                let end = self.needed_by(&whole).follow(&whole)?;
                return Ok((end.path, end.finding));
            }
            Outcome::Stalled => Some(Finding::Stall { after }),
            Outcome::Undecided => Some(Finding::Undecided { after }),
        };
        whole.truncate(after + STEPS_OF_AN_ATTEMPT);
        Ok((whole, finding))
    }
}

/// Returns the state after an action, if that is enabled and changes something.
pub fn try_step(
    world: &mut World<'_>,
    state: &State,
    action: Action,
) -> Result<Option<State>, Halted> {
    let mut is_enabled = false;
    let each = &mut |enabled| is_enabled |= enabled == action;
    match action {
        Action::Metadata { broker, .. } => world.arrivals(state, CONTROLLER, broker, each),
        Action::Deliver { from, to, .. } | Action::Notice { broker: to, peer: from } => {
            world.arrivals(state, from, to, each);
        }
        Action::Produce { broker } | Action::Timer { broker, .. } => {
            world.initiatives(state, broker, each);
        }
        Action::ChangeIsr { .. } => world.acceptances(state, each),
        _ => world.failures(state, each),
    }
    if is_enabled { take(world, state, action) } else { Ok(None) }
}

/// Returns the state after an enabled action, unless that changes nothing or overfills a link.
pub fn take(world: &mut World<'_>, state: &State, action: Action) -> Result<Option<State>, Halted> {
    let mut after = *state;
    match world.take(&mut after, action) {
        Ok(()) => Ok((after != *state).then_some(after)),
        Err(Refusal::Overflow) => Ok(None),
        Err(Refusal::Halted) => Err(Halted),
    }
}

fn step(
    world: &World<'_>,
    action: Action,
    transcript: &[(u32, u32, Effect)],
    after: &State,
) -> Result<Step, Halted> {
    let oracle = world.oracle;
    let input = |number: u32| &oracle.inputs.get(number).value;
    let mut step = Step {
        action,
        message: None,
        metadata: None,
        sent: Vec::new(),
        ack: Vec::new(),
        proposes: None,
        after: world.cluster(after),
    };

    for &(broker, given, effect) in transcript {
        oracle.confirm(broker, given)?;
        match input(given) {
            Input::Message { .. } => step.message = oracle.body(given),
            Input::Metadata(metadata) => step.metadata = Some(metadata.clone()),
            _ => {}
        }

        let from = oracle.brokers.get(broker).value.id;
        let deeds = &oracle.deeds.get(effect.deeds).value;
        for &(to, message) in &deeds.send {
            step.sent.extend(oracle.body(message).map(|body| Sent { from, to, body }));
        }
        step.ack.extend(&deeds.ack);
        if let Some(proposal) = &deeds.propose {
            step.proposes = Some(proposal.isr.clone());
        }
    }
    Ok(step)
}

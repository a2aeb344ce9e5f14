//! Follows and records a path. A *script* is a list of actions, of which those that are
//! not enabled are skipped.

mod shorten;

use std::sync::Arc;

use klog_lang::Invariant;
use klog_trace::searched::{Action, FORMAT, Finding, Goal, Header, Sent, Size, Step, Trace};

use crate::judge::Judge;
use crate::oracle::{Effect, Halted, Oracle};
use crate::program::{Call, Halt, Input, UNREPEATABLE};
use crate::recovery::{Outcome, Patience, Recovery, Sought, pursue};
use crate::world::{FLOOD, Refusal, State, World};

/// A stall's trace mostly shows this many steps of a failed attempt.
const STEPS_OF_AN_ATTEMPT: usize = 16;

/// All that decides which states there are, and which of them are wrong.
#[derive(Clone)]
pub struct Setting {
    pub oracle: Arc<Oracle>,
    pub size: Size,
    pub is_kind: bool,
    pub invariants: Vec<Invariant>,
    pub sought: Sought,
    /// See [`World::ticks`].
    pub ticks: u16,
}

/// A path to a wrong state, or to one from which the replica does not recover.
#[derive(Clone)]
pub enum Way {
    Violation(Vec<Action>),
    /// With the goal that is missed there and the outcome, if those are known yet.
    Stall(Vec<Action>, Option<(Goal, Outcome)>),
}

impl Way {
    pub fn path(&self) -> &[Action] {
        let (Self::Violation(path) | Self::Stall(path, _)) = self;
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
        let mut world = World::new(&self.oracle, self.size, self.is_kind);
        world.ticks = self.ticks;
        world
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

    /// Makes a run without failures, and sets [`World::ticks`] by it. Returns its outcome.
    pub fn calibrate(&mut self, patience: Patience) -> Result<Outcome, Halted> {
        let calm = pursue(&mut self.world(), &self.start()?, Goal::Acknowledgement, patience)?;
        self.ticks = self.ticks_along(&calm.path)?;
        Ok(calm.outcome)
    }

    /// Guesses [`World::ticks`] at the start, and at the end of a path that has committed a write.
    fn ticks_along(&self, calm: &[Action]) -> Result<u16, Halted> {
        let timers = calm.iter().filter(|action| action.is_timer()).count() as u16;
        if self.oracle.wants.clock {
            return Ok(timers.max(1));
        }
        let mut world = self.roomy_world();
        let mut longest = 0;
        for state in [self.start()?, self.needed_by(calm).follow(calm)?.state] {
            for broker in world.ids() {
                for timer in 0..self.oracle.wants.timers.len() as u8 {
                    let (silent, then_shows) = world.silence(&state, broker, timer, 32 + timers)?;
                    longest = longest.max(if then_shows { silent } else { 0 });
                }
            }
        }
        Ok(3 * longest + 1)
    }

    /// The same setting, with other budgets.
    pub fn sized(&self, size: Size) -> Self {
        let wants = &self.oracle.wants;
        let timers = if wants.timers.is_empty() { 0 } else { size.timers };
        let reads = if wants.reads { size.reads } else { 0 };
        let actions = size.actions.min(wants.actions.values().map(|action| action.max).sum());
        Self { size: Size { timers, reads, actions, ..size }, ..self.clone() }
    }

    /// The same setting, with just the budgets that a path needs.
    pub fn needed_by(&self, path: &[Action]) -> Self {
        let count = |is_counted: fn(&&Action) -> bool| path.iter().filter(is_counted).count();
        let size = Size {
            brokers: self.size.brokers,
            records: count(|action| matches!(action, Action::Produce { .. })) as u8,
            failures: count(|action| action.is_failure()) as u8,
            timers: count(|action| action.is_timer()) as u16,
            reads: count(|action| matches!(action, Action::Read { .. })) as u8,
            actions: count(|action| matches!(action, Action::Operate { .. })) as u8,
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
            Way::Stall(path, known) => self.with_attempt(path, *known)?,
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

    /// What the cluster fails to do in a state: this goal, or else any.
    pub fn miss(&self, state: &State, goal: Option<Goal>) -> Result<Option<Recovery>, Halted> {
        self.sought.miss(&mut self.world(), state, goal)
    }

    /// Extends the path to a stall by a failed attempt. That may show something worse.
    fn with_attempt(
        &self,
        path: &[Action],
        known: Option<(Goal, Outcome)>,
    ) -> Result<(Vec<Action>, Option<Finding>), Halted> {
        let Followed { path, state, .. } = self.follow(path)?;
        let miss = match known {
            Some((goal, outcome)) => {
                let patience =
                    if outcome == Outcome::Stalled { Patience::Full } else { Patience::Attempts };
                Some(pursue(&mut self.world(), &state, goal, patience)?)
            }
            None => self.miss(&state, None)?,
        };
        let Some(Recovery { goal, outcome, path: attempt }) = miss else {
            return Ok((path, None));
        };
        let after = path.len() + attempt.iter().filter(|action| action.is_failure()).count();
        let mut whole = [path, attempt].concat();

        let finding = match outcome {
            Outcome::Recovered => None,
            Outcome::Wrong => {
                let end = self.needed_by(&whole).follow(&whole)?;
                return Ok((end.path, end.finding));
            }
            Outcome::Stalled => Some(Finding::Stall { after, goal }),
            Outcome::Undecided => Some(Finding::Undecided { after, goal }),
        };
        whole.truncate(self.telling(&whole, after)?);
        Ok((whole, finding))
    }

    /// How many steps show why an attempt fails: up to its first write if it ends with a leader,
    /// and otherwise until it has lost its last one.
    fn telling(&self, whole: &[Action], after: usize) -> Result<usize, Halted> {
        let (mut world, mut state) = (self.roomy_world(), self.start()?);
        let mut last_led = 0;
        for (steps, &action) in (1..).zip(whole) {
            world.take(&mut state, action).map_err(|_| Halted)?;
            last_led = world.leader(&state).map_or(last_led, |_| steps);
        }
        let write = whole[after..].iter().position(|it| matches!(it, Action::Produce { .. }));
        let needed = match write {
            Some(write) if last_led == whole.len() => after + write,
            _ if last_led == whole.len() => after,
            _ => last_led.min(after + 4 * STEPS_OF_AN_ATTEMPT),
        };
        Ok((needed + 1).max(after + STEPS_OF_AN_ATTEMPT))
    }
}

/// Returns the state after an action, if that is enabled and changes something.
pub fn try_step(
    world: &mut World<'_>,
    state: &State,
    action: Action,
) -> Result<Option<State>, Halted> {
    if world.is_enabled(state, action) { take(world, state, action) } else { Ok(None) }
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
        read: None,
        ticks: None,
        sent: Vec::new(),
        ack: Vec::new(),
        served: Vec::new(),
        crash: None,
        proposes: None,
        after: world.cluster(after),
    };

    for &(broker, given, effect) in transcript {
        oracle.confirm(broker, given)?;
        step.crash = step.crash.or(input(given).crash);
        match &input(given).call {
            Call::Input(Input::Message { .. }) => step.message = oracle.body(given),
            Call::Input(Input::Metadata(metadata)) => step.metadata = Some(metadata.clone()),
            Call::Input(Input::Timer { .. }) => *step.ticks.get_or_insert(0) += 1,
            Call::Read { read } => step.read = Some(*read),
            _ => {}
        }

        let from = oracle.brokers.get(broker).value.id;
        let deeds = &oracle.deeds.get(effect.deeds).value;
        for &(to, message) in &deeds.send {
            step.sent.extend(oracle.body(message).map(|body| Sent { from, to, body }));
        }
        step.ack.extend(&deeds.ack);
        step.served.extend(&deeds.served);
        if let Some(proposal) = &deeds.propose {
            step.proposes = Some(proposal.isr.clone());
        }
    }
    step.ticks.take_if(|ticks| *ticks == 1);
    Ok(step)
}

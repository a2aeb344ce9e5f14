//! One drill on one new cluster: takes the steps, brings every broker back, and reads the log.

use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use klog_drill::drill::{BROKERS, Drill, MIN_ISR};
use klog_drill::operation::{Operation, recovery, remedies};
use klog_terms::action::Node;

use super::driver::{Driver, Obstacle};
use super::line::{Act, Line};
use super::operator::Operator;
use super::protocol::{Greeting, Request};
use super::record::{Outcome, Record};
use super::roles::{Role, Roles};
use super::{audit, course};

/// The steps of a drill.
#[derive(Clone, Debug)]
pub enum Script {
    Found(Drill),
    Typed(Line),
}

/// How an attempt is made.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub pace: Duration,
    /// Whether the model's b2 and b3 swap their parts.
    pub is_swapped: bool,
}

impl Script {
    pub fn name(&self) -> &str {
        self.drill().map_or("typed", |drill| &drill.name)
    }

    pub fn drill(&self) -> Option<&Drill> {
        match self {
            Self::Found(drill) => Some(drill),
            Self::Typed(_) => None,
        }
    }

    pub fn needs(&self) -> Vec<Operation> {
        match self {
            Self::Found(drill) => drill.operations(),
            Self::Typed(line) => line.needs(),
        }
    }

    /// A timeout that outlasts each silence in which a broker must keep its session.
    fn session(&self, pace: Duration, greeting: &Greeting) -> Duration {
        let (typed, silence) = match self {
            Self::Found(drill) => (None, longest_silence(drill)),
            Self::Typed(line) => (line.session, line.longest_silence()),
        };
        // Most steps take a third of the time in a system that pushes.
        let silence = if greeting.pushes { silence.min(3).max(silence / 2) } else { silence };
        let shortest = Duration::from_millis(greeting.min_session_ms.into());
        let enough = match silence {
            0 if !shortest.is_zero() => pace,
            _ => pace * (3 + 2 * silence as u32).max(4) * 4 / 5,
        };
        Duration::from_millis(typed.unwrap_or(enough).max(shortest).as_millis() as u64)
    }

    fn may_cut(&self, greeting: &Greeting) -> bool {
        let withholds = greeting.pushes && greeting.offers.iter().any(|offer| offer == "cut");
        self.needs().iter().any(|operation| match operation {
            Operation::Pause(_) => withholds && self.drill().is_some(),
            _ => matches!(operation, Operation::Cut(_)),
        })
    }
}

/// The most steps for which a silent broker must keep its session.
fn longest_silence(drill: &Drill) -> usize {
    let all = [drill.operations(), drill.recovery()].concat();
    let silence = |at: usize| {
        let remedy = remedies(&all[at..=at]).pop()?;
        let steps = all[at..].iter().position(|later| [remedy, Operation::Wait].contains(later))?;
        match all[at] {
            Operation::Stop(_) => None,
            Operation::Kill(_) => (all[at + steps] == remedy).then_some(steps),
            _ => Some(steps),
        }
    };
    (0..all.len()).filter_map(silence).max().unwrap_or(0)
}

/// Returns an error only if the driver breaks its protocol.
pub fn attempt(
    script: &Script,
    driver: &mut Driver,
    folder: &Path,
    setup: Setup,
    progress: &dyn Fn(&str),
) -> Result<Record, String> {
    let session = script.session(setup.pace, &driver.greeting);
    let mut operator = Operator::new(driver, progress, setup.pace, session);
    progress("starting the cluster");
    let begun = begin(&mut operator, script, folder);
    let has_begun = begun.is_ok();
    let ended = begun.and_then(|()| {
        let order = match script {
            Script::Found(drill) => course::follow(&mut operator, drill, setup.is_swapped)?,
            Script::Typed(line) => follow_line(&mut operator, line)?,
        };
        recover(&mut operator, &order)?;
        audit::audit(&mut operator)
    });
    let mut record = operator.record;
    let implied = Script::Typed(record.steps.clone()).session(setup.pace, &driver.greeting);
    record.steps.session = (session != implied).then_some(session);
    record.is_declined = matches!(ended, Err(Obstacle::Declined(_)));
    record.outcome = match ended {
        Ok(()) if !record.lost.is_empty() => Outcome::Lost,
        Ok(()) if record.missed.is_some() => Outcome::KeptOffCourse,
        Ok(()) => Outcome::Kept,
        Err(Obstacle::Broken(error)) => return Err(error),
        Err(Obstacle::Declined(why) | Obstacle::Missed(why)) => {
            record.missed = Some(why);
            if has_begun && !record.is_declined {
                Outcome::DidNotRecover
            } else {
                Outcome::NotSetUp
            }
        }
    };
    Ok(record)
}

/// Starts the cluster, writes record 1, and gives out the roles.
fn begin(operator: &mut Operator<'_>, script: &Script, folder: &Path) -> Result<(), Obstacle> {
    let create = Request::Create {
        brokers: BROKERS,
        min_isr: MIN_ISR,
        session_ms: operator.record.session_ms,
        folder: folder.to_owned(),
        links: script.may_cut(&operator.driver.greeting),
    };
    operator.driver.ask(&create)?;
    audit::write(operator)?;
    operator.rest(Operation::Write)?;
    operator.add_news(&operator.seen.to_string());
    if script.drill().is_some() && !operator.is_whole() {
        operator.leave_course(format!("in the new cluster, {}", operator.seen));
    }
    let mut initial = vec![operator.roles.leader];
    for follower in operator.isr.iter().flatten().copied().chain(1..=BROKERS) {
        initial.extend((!initial.contains(&follower)).then_some(follower));
    }
    operator.roles = Roles::new(initial);
    if script.needs().iter().any(|operation| matches!(operation, Operation::DropTail(_))) {
        operator.driver.ask(&Request::Flush)?;
    }
    Ok(())
}

/// Returns the order in which the brokers are to return. Those that left first know least, so they
/// get the first chance to lead.
fn follow_line(operator: &mut Operator<'_>, line: &Line) -> Result<Vec<Node>, Obstacle> {
    for step in &line.steps {
        let lacks_leader = match step.act {
            Act::Sleep(time) => {
                operator.tell(&step.to_string());
                operator.record.steps.steps.push(*step);
                sleep(time);
                operator.look()?;
                continue;
            }
            Act::Write | Act::Read => operator.running_leader().is_none(),
            Act::On { role: Role::Leader, .. } => operator.roles.operations(step.act).is_empty(),
            Act::On { .. } | Act::Wait => false,
        };
        if lacks_leader {
            operator.await_leader()?;
        }
        let operations = operator.roles.operations(step.act);
        let Some((last, earlier)) = operations.split_last() else {
            operator.leave_course(format!("the step `{step}` fits no broker"));
            continue;
        };
        earlier.iter().try_for_each(|operation| operator.take(*operation, true))?;
        operator.take(*last, step.is_hurried)?;
        let is_unheld = |broker| operator.roles.remedies(broker) == [Operation::Resume(broker)];
        if step.act == Act::Write && operator.driver.greeting.pushes && (1..=BROKERS).any(is_unheld)
        {
            operator.add_news("only a cut withholds it from a paused broker");
        }
        if !step.is_hurried {
            operator.rest(*last)?;
        }
    }
    Ok(remedies(&operator.roles.done).into_iter().filter_map(Operation::broker).collect())
}

/// Brings the brokers back, with the time for an election after each.
fn recover(operator: &mut Operator<'_>, order: &[Node]) -> Result<(), Obstacle> {
    for operation in recovery(&operator.roles.done, order) {
        operator.take(operation, false)?;
        operator.rest(operation)?;
    }
    if operator.isr.is_some() && operator.is_whole() {
        return Ok(());
    }
    for broker in operator.unstarted.clone() {
        operator.tell(&format!("kill b{broker}, and try its start again"));
        for request in [Request::Kill { broker }, Request::Start { broker }] {
            let response = operator.driver.ask(&request);
            audit::tolerated(operator, response)?;
        }
    }
    Ok(())
}

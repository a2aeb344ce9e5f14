//! One drill on one new cluster: takes the steps, brings every broker back, and reads the log.

use std::path::Path;
use std::time::Duration;

use klog_drill::drill::{BROKERS, Drill, MIN_ISR};
use klog_drill::line::{self, Line};
use klog_drill::operation::{Operation, recovery};
use klog_drill::roles::Roles;
use klog_drill::timing;
use klog_trace::action::Node;

use super::driver::{Driver, Obstacle};
use super::operator::Operator;
use super::protocol::{Greeting, Request};
use super::record::{Outcome, Record};
use super::{audit, course, typed};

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
        // `typed` is a timeout that the line sets itself. `silence` is the most steps for which a
        // paused, cut or killed broker must keep its session.
        let (typed, silence) = match self {
            Self::Found(drill) => (None, drill.longest_silence()),
            Self::Typed(line) => (line.session, line.longest_silence()),
        };
        let shortest = Duration::from_millis(greeting.min_session_ms.into());
        let enough = match silence {
            // No broker needs to keep its session, and the driver has said how short one may be.
            0 if !shortest.is_zero() => pace,
            _ => timing::session(silence, pace),
        };
        let session = typed.unwrap_or(enough).max(shortest);
        // The driver gets whole milliseconds.
        Duration::from_millis(session.as_millis() as u64)
    }

    /// Whether the cluster needs links that can be cut. If the leader pushes records, a paused
    /// follower is also cut off during a write, so that it does not get the record.
    fn may_cut(&self, greeting: &Greeting) -> bool {
        let withholds = greeting.pushes && greeting.offers.iter().any(|offer| offer == "cut");
        let writes = match self {
            Self::Found(_) => true,
            Self::Typed(line) => line.steps.iter().any(|step| step.act == line::Act::Write),
        };
        self.needs().iter().any(|operation| match operation {
            Operation::Pause(_) => withholds && writes,
            _ => matches!(operation, Operation::Cut(_)),
        })
    }

    /// Whether the brokers return at once, within their sessions.
    fn ends_hurried(&self) -> bool {
        matches!(self, Self::Typed(line) if line.ends_hurried())
    }
}

/// Runs a script on a new cluster, and returns what happened. Returns an error only if the driver
/// breaks its protocol.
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
    // `follow` takes the steps, and returns the order in which the brokers are to come back.
    // `audit` then writes and reads, and puts what is gone into the record's `lost`.
    let ended = begun.and_then(|()| {
        let order = match script {
            Script::Found(drill) => course::follow(&mut operator, drill, setup.is_swapped)?,
            Script::Typed(line) => typed::follow(&mut operator, line)?,
        };
        recover(&mut operator, script, &order)?;
        audit::audit(&mut operator)
    });

    let mut record = operator.record;
    // With a step for each broker, a long line may have become too long to be typed back.
    if let Script::Typed(typed) = script
        && record.steps.steps.len() > line::MOST_STEPS
    {
        record.steps = typed.clone();
    }
    // The recorded steps name their session timeout only if they do not imply it.
    let implied = Script::Typed(record.steps.clone()).session(setup.pace, &driver.greeting);
    record.steps.session = (session != implied).then_some(session);

    record.is_declined = matches!(ended, Err(Obstacle::Declined(_)));
    // A loss counts even off course, but a kept record is evidence only on course, when `missed` is
    // `None`. `Broken` is a driver that breaks its protocol, `Declined` a step that the system can
    // never take, and `Missed` one that did not work this time.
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
    let created = operator.driver.ask(&create);
    operator.record.lacks_cluster = matches!(created, Err(Obstacle::Missed(_)));
    created?;

    audit::write(operator)?;
    operator.rest(Operation::Write)?;
    operator.add_news(&operator.seen.to_string());
    // The model starts with a leader and a full ISR, so its drills need that too.
    if script.drill().is_some() && !operator.is_whole() {
        operator.leave_course(format!("in the new cluster, {}", operator.seen));
    }

    // b1 is the leader. The followers come in the order of the ISR, and then by id.
    let mut initial = vec![operator.roles.leader];
    for follower in operator.isr.iter().flatten().copied().chain(1..=BROKERS) {
        if !initial.contains(&follower) {
            initial.push(follower);
        }
    }
    if let [first, second, third] = initial[..]
        && !initial.is_sorted()
    {
        operator.add_news(&format!("b1, b2, b3 in --steps are b{first}, b{second}, b{third} here"));
    }
    operator.roles = Roles::new(initial);

    // Dropping a tail takes what was not flushed, and must leave record 1.
    if script.needs().iter().any(|operation| matches!(operation, Operation::DropTail(_))) {
        operator.driver.ask(&Request::Flush)?;
    }
    Ok(())
}

/// Brings the brokers back, with the time for an election after each.
fn recover(operator: &mut Operator<'_>, script: &Script, order: &[Node]) -> Result<(), Obstacle> {
    // These undo the failures that still last: heals, resumes, a wait for the sessions of killed
    // brokers to expire, and then starts.
    let mut operations = recovery(&operator.roles.done, order);
    operations.retain(|operation| !(script.ends_hurried() && *operation == Operation::Wait));

    let is_hurried = false;
    for operation in operations {
        operator.take(operation, is_hurried)?;
        operator.rest(operation)?;
        if script.drill().is_none() {
            typed::check_effect(operator, operation)?;
        }
    }

    if operator.isr.is_some() && operator.is_whole() {
        return Ok(());
    }

    // A broker whose start has failed may have been unable to join alone, so it gets another try.
    for broker in operator.unstarted.clone() {
        operator.tell(&format!("kill b{broker}, and try its start again"));
        for request in [Request::Kill { broker }, Request::Start { broker }] {
            let response = operator.driver.ask(&request);
            audit::tolerated(operator, response)?;
        }
    }
    Ok(())
}

//! One drill on one new cluster: takes the steps, brings every broker back, and reads the log.
//!
//! A drill names brokers by their *roles*: b1 is whichever broker leads at first. The report uses
//! the driver's own numbers.

#![expect(clippy::disallowed_methods, reason = "real processes take real time")]

use std::collections::BTreeSet;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, Instant};

use klog_drill::drill::{self, BROKERS, Drill, MIN_ISR, Operation, Situation, Step};
use klog_terms::action::Node;
use serde::Serialize;

use super::driver::{Driver, Obstacle, Status};
use super::protocol::Request;

/// The waits of an attempt, as multiples of its pace: the time for which the brokers run
/// undisturbed after a step.
const STEP_PATIENCE: u32 = 10;
const START_PATIENCE: u32 = 60;
const WRITE_TRIES: u32 = 8;

/// How an attempt is made.
#[derive(Clone, Copy, Debug)]
pub struct Setup {
    pub pace: Duration,
    /// Whether b2 and b3 swap their roles, for a system that prefers the other one in elections.
    pub is_swapped: bool,
}

/// Something that was done or seen.
#[derive(Clone, Debug, Serialize)]
pub struct Event {
    /// The time since the cluster was up.
    pub seconds: f64,
    pub step: String,
    pub then: String,
}

/// What happened in an attempt.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Record {
    pub session_ms: u64,
    pub events: Vec<Event>,
    pub acknowledged: BTreeSet<String>,
    /// The values that a consumer read during the drill.
    pub read: BTreeSet<String>,
    /// The values that a consumer read at the end, if the cluster recovered.
    pub log: Option<Vec<String>>,
    /// The kinds of failure that the driver has caused.
    pub failures_tried: BTreeSet<&'static str>,
    /// Why the drill did not reach its situation, or its end.
    pub missed: Option<String>,
    #[serde(skip)]
    pub is_declined: bool,
    /// Whether the system elected another broker than the drill needs.
    #[serde(skip)]
    pub elected_another: bool,
}

impl Record {
    /// The values that a client was told of, and that the log lacks at the end.
    pub fn lost(&self) -> Vec<&str> {
        let Some(log) = &self.log else { return Vec::new() };
        let told = self.acknowledged.union(&self.read);
        told.filter(|value| !log.contains(value)).map(String::as_str).collect()
    }
}

struct Attempt<'a> {
    driver: &'a mut Driver,
    progress: &'a dyn Fn(&str),
    pace: Duration,
    session: Duration,
    /// The driver's broker for each role.
    cast: Vec<Node>,
    /// The operations so far, with the driver's numbers.
    done: Vec<Operation>,
    /// When a broker was last paused or killed.
    silenced: Instant,
    started: Instant,
    /// The last situation that was reported, with the driver's numbers.
    told: Situation,
    has_isr: bool,
    /// The number of the latest record.
    writes: u8,
    record: Record,
}

/// Returns an error only if the driver breaks its protocol.
pub fn attempt(
    drill: &Drill,
    driver: &mut Driver,
    folder: &Path,
    setup: Setup,
    progress: &dyn Fn(&str),
) -> Result<Record, String> {
    let session = setup.pace * (3 + 2 * longest_silence(&drill.operations())).max(4) * 4 / 5;
    let mut attempt = Attempt {
        driver,
        progress,
        pace: setup.pace,
        session,
        cast: (1..=BROKERS).collect(),
        done: Vec::new(),
        silenced: Instant::now(),
        started: Instant::now(),
        told: Situation::default(),
        has_isr: true,
        writes: 1,
        record: Record { session_ms: session.as_millis() as u64, ..Record::default() },
    };
    if let Err(obstacle) = attempt.begin(folder, setup.is_swapped) {
        return attempt.note(obstacle).map(|()| attempt.record);
    }
    // A drill that goes off course can still lose a record, so the log is read in any case.
    attempt.take_steps(drill).or_else(|obstacle| attempt.note(obstacle))?;
    if !attempt.record.is_declined {
        attempt.recover().or_else(|obstacle| attempt.note(obstacle))?;
    }
    Ok(attempt.record)
}

/// The most steps for which a paused or killed broker must keep its session.
fn longest_silence(operations: &[Operation]) -> u32 {
    let all = [operations, &drill::recovery(operations)].concat();
    let silence = |at: usize| {
        let (Operation::Pause(broker) | Operation::Kill(broker)) = all[at] else { return 0 };
        let ends = [Operation::Resume(broker), Operation::Wait];
        all[at..].iter().take_while(|later| !ends.contains(later)).count() as u32
    };
    (0..all.len()).map(silence).max().unwrap_or(0)
}

fn value(record: u8) -> String {
    format!("r{record}")
}

impl Attempt<'_> {
    fn note(&mut self, obstacle: Obstacle) -> Result<(), String> {
        self.record.is_declined |= matches!(obstacle, Obstacle::Declined(_));
        match obstacle {
            Obstacle::Broken(error) => return Err(error),
            Obstacle::Declined(why) | Obstacle::Missed(why) => {
                self.record.missed.get_or_insert(why)
            }
        };
        Ok(())
    }

    // ---- The phases ----

    /// Starts the cluster, gives out the roles, and writes record 1.
    fn begin(&mut self, folder: &Path, is_swapped: bool) -> Result<(), Obstacle> {
        (self.progress)("starting the cluster");
        let (session_ms, folder) = (self.record.session_ms, folder.to_owned());
        self.driver.ask(&Request::Create {
            brokers: BROKERS,
            min_isr: MIN_ISR,
            session_ms,
            folder,
        })?;
        self.started = Instant::now();
        let leader = self.write_until_acknowledged()?;
        let status = self.status()?;
        let Some(leader) = status.leader.filter(|now| *now == leader && is_whole(&status)) else {
            return Err(Obstacle::Missed("the new cluster did not get in sync".into()));
        };
        let followers = status.isr.into_iter().flatten().chain(1..=BROKERS);
        self.cast = vec![leader];
        for follower in followers {
            self.cast.extend((!self.cast.contains(&follower)).then_some(follower));
        }
        if is_swapped {
            self.cast.swap(1, 2);
        }
        sleep(self.pace);
        Ok(())
    }

    fn take_steps(&mut self, drill: &Drill) -> Result<(), Obstacle> {
        let operations = drill.operations();
        for (at, step) in drill.steps.iter().enumerate() {
            let cast: Vec<_> = operations.iter().map(|next| self.with_cast(*next)).collect();
            let what = step.describe(&cast, at);
            (self.progress)(&format!("step {} of {}, {what}", at + 1, operations.len()));
            self.tell(&what);
            self.operate(cast[at])?;
            let is_hurried = drill.steps.get(at + 1).is_some_and(|next| next.at_once);
            self.await_step(step, is_hurried).map_err(|obstacle| match obstacle {
                Obstacle::Missed(why) => {
                    Obstacle::Missed(format!("after step {} ({what}), {why}", at + 1))
                }
                other => other,
            })?;
        }
        Ok(())
    }

    /// Brings every broker back, and reads the log up to a last record. That record shows that the
    /// high watermark has caught up.
    fn recover(&mut self) -> Result<(), Obstacle> {
        for operation in drill::recovery(&self.done) {
            let what = drill::describe(&[operation], 0);
            (self.progress)(&format!("afterwards, {what}"));
            self.tell(&format!("afterwards, {what}"));
            self.operate(operation)?;
            sleep(self.pace);
            self.status()?;
        }
        (self.progress)("reading the log");
        self.writes += 1;
        if let Err(obstacle) = self.write_until_acknowledged() {
            // This proves no loss, because the high watermark may be behind. It is worth showing.
            self.tell("read");
            return self.read().and(Err(obstacle));
        }
        let read = self.until(START_PATIENCE, |attempt| {
            let Some(leader) = attempt.status()?.leader else { return Ok(None) };
            let values = attempt.driver.read(leader)?;
            Ok(values.iter().any(|read| attempt.is_last_write(read)).then_some(values))
        })?;
        let Some(values) = read else {
            return Err(Obstacle::Missed("no consumer could read the last record".into()));
        };
        self.tell("read the log");
        self.add_news(&format!("it has {}", values.join(", ")));
        self.record.log = Some(values);
        Ok(())
    }

    // ---- Operations ----

    fn with_cast(&self, operation: Operation) -> Operation {
        operation.renamed(|role| self.cast[usize::from(role) - 1])
    }

    fn operate(&mut self, operation: Operation) -> Result<(), Obstacle> {
        let request = match operation {
            Operation::Write => {
                self.writes += 1;
                let value = value(self.writes);
                self.running_leader().map(|broker| Request::Write { broker, value })
            }
            Operation::Read => return self.read(),
            Operation::Wait => {
                sleep((self.session * 5 / 4).saturating_sub(self.silenced.elapsed()));
                None
            }
            Operation::Pause(broker) => Some(Request::Pause { broker }),
            Operation::Resume(broker) => Some(Request::Resume { broker }),
            Operation::Kill(broker) => Some(Request::Kill { broker }),
            Operation::Stop(broker) => Some(Request::Stop { broker }),
            Operation::Start(broker) => Some(Request::Start { broker }),
            Operation::ReplaceDisk(broker) => Some(Request::ReplaceDisk { broker }),
            // A correct system may not have this broker in its ISR, where a faulty one does.
            Operation::Move(broker) => {
                let is_member = !self.has_isr || self.told.isr.contains(&broker);
                let may_move = is_member && self.told.leader != Some(broker);
                may_move.then_some(Request::Move { broker })
            }
            _ => return Err(Obstacle::Declined(format!("conform cannot do {operation:?}"))),
        };
        if let Some(request) = request {
            self.driver.ask(&request)?;
            self.record.failures_tried.extend(operation.failure());
        }
        if operation.silences() {
            self.silenced = Instant::now();
        }
        self.done.push(operation);
        Ok(())
    }

    fn running_leader(&self) -> Option<Node> {
        let to_recover = drill::recovery(&self.done);
        let is_away = |leader| to_recover.iter().any(|later| later.broker() == Some(leader));
        self.told.leader.filter(|leader| !is_away(*leader))
    }

    fn read(&mut self) -> Result<(), Obstacle> {
        let Some(leader) = self.running_leader() else { return Ok(()) };
        let values = self.driver.read(leader)?;
        self.add_news(&format!("a consumer gets {}", values.join(", ")));
        self.record.read.extend(values);
        Ok(())
    }

    /// Writes the current record to a cluster in which every broker runs, and returns the leader.
    /// Each try has its own value, so that no acknowledgement is taken for that of another.
    fn write_until_acknowledged(&mut self) -> Result<Node, Obstacle> {
        // A faulty replica may never rejoin the ISR, and that must not hide a loss.
        self.until(START_PATIENCE / 5, |attempt| Ok(is_whole(&attempt.status()?).then_some(())))?;
        for again in 0..WRITE_TRIES {
            let Some(broker) = self.until(1, |attempt| Ok(attempt.status()?.leader))? else {
                continue;
            };
            let suffix = if again == 0 { String::new() } else { format!("-{}", again + 1) };
            let value = value(self.writes) + &suffix;
            self.tell(&format!("write {value}"));
            let acknowledged = self.until(3, {
                let mut unsent = Some(Request::Write { broker, value: value.clone() });
                move |attempt| {
                    unsent.take().map(|write| attempt.driver.ask(&write)).transpose()?;
                    Ok(attempt.status()?.acknowledged.contains(&value).then_some(()))
                }
            })?;
            if acknowledged.is_some() {
                return Ok(broker);
            }
        }
        let why = format!("with every broker up, no write was acknowledged, and {}", self.told);
        Err(Obstacle::Missed(why))
    }

    fn is_last_write(&self, written: &str) -> bool {
        number(written) == Some(self.writes)
    }

    // ---- Waiting ----

    /// Waits for the situation on the way to the loss. One that a correct system would reach is
    /// accepted only once the other is overdue.
    fn await_step(&mut self, step: &Step, is_hurried: bool) -> Result<(), Obstacle> {
        let is_slow = matches!(step.operation, Operation::Start(_) | Operation::Wait);
        let (overdue, patience) = if is_slow { (6, START_PATIENCE) } else { (1, STEP_PATIENCE) };
        let (any, former_leader) = ([&step.then[..], &step.or].concat(), self.told.leader);
        if self.until(overdue, |attempt| attempt.reaches(&step.then))?.is_none() {
            self.until(patience, |attempt| attempt.reaches(&any))?;
        }
        if !is_hurried {
            sleep(self.pace);
        }
        if self.until(1, |attempt| attempt.reaches(&any))?.is_some() {
            return Ok(());
        }
        let expected = self.situation_with_cast(&step.then[0]);
        let elected = expected.leader.filter(|leader| Some(*leader) != former_leader);
        self.record.elected_another =
            elected.zip(self.told.leader).is_some_and(|(one, other)| one != other);
        let late = expected.acknowledged.iter().find(|sent| !self.told.acknowledged.contains(sent));
        let is_in_place = (expected.leader, &expected.isr) == (self.told.leader, &self.told.isr);
        Err(Obstacle::Missed(match late.filter(|_| is_in_place) {
            Some(late) => format!("r{late} is not acknowledged"),
            None => format!("{}, but the drill needs that {expected}", self.told),
        }))
    }

    /// Whether the cluster is in one of these situations. Two followers that nothing has told apart
    /// yet swap their roles if that helps.
    fn reaches(&mut self, situations: &[Situation]) -> Result<Option<()>, Obstacle> {
        self.status()?;
        let is_reached = |attempt: &Self| {
            let allows = |situation| attempt.situation_with_cast(situation).allows(&attempt.told);
            situations.iter().any(allows)
        };
        let is_untouched = |role: usize| {
            self.done.iter().all(|operation| operation.broker() != Some(self.cast[role]))
        };
        if !is_reached(self) && is_untouched(1) && is_untouched(2) {
            self.cast.swap(1, 2);
            if !is_reached(self) {
                self.cast.swap(1, 2);
            }
        }
        Ok(is_reached(self).then_some(()))
    }

    fn situation_with_cast(&self, situation: &Situation) -> Situation {
        let broker = |role: &Node| self.cast[usize::from(*role) - 1];
        let isr = situation.isr.iter().filter(|_| self.has_isr).map(broker).collect();
        Situation::new(situation.leader.as_ref().map(broker), isr, situation.acknowledged.clone())
    }

    /// Tries until something is found, for at most `paces`. A request that fails is tried again.
    fn until<T>(
        &mut self,
        paces: u32,
        mut find: impl FnMut(&mut Self) -> Result<Option<T>, Obstacle>,
    ) -> Result<Option<T>, Obstacle> {
        let deadline = Instant::now() + self.pace * paces;
        let mut rest = self.pace / 300;
        loop {
            let found = find(self);
            let is_open = matches!(found, Ok(None) | Err(Obstacle::Missed(_)));
            if !is_open || Instant::now() >= deadline {
                return found;
            }
            sleep(rest);
            rest = (rest * 2).min(self.pace / 10);
        }
    }

    // ---- The record ----

    /// Asks for the status, and notes what is new in it.
    fn status(&mut self) -> Result<Status, Obstacle> {
        let status = self.driver.status()?;
        self.record.acknowledged.extend(status.acknowledged.iter().cloned());
        let records = self.record.acknowledged.iter().filter_map(|written| number(written));
        let records: BTreeSet<u8> = records.collect();
        let isr = status.isr.clone().unwrap_or_default();
        self.has_isr = status.isr.is_some();
        let now = Situation::new(status.leader, isr, records.into_iter().collect());
        self.add_news(&drill::change(&self.told, &now));
        self.told = now;
        Ok(status)
    }

    fn tell(&mut self, step: &str) {
        let seconds = self.started.elapsed().as_secs_f64();
        self.record.events.push(Event { seconds, step: step.into(), then: String::new() });
    }

    fn add_news(&mut self, news: &str) {
        let Some(event) = self.record.events.last_mut().filter(|_| !news.is_empty()) else {
            return;
        };
        event.then += if event.then.is_empty() { "" } else { "; " };
        event.then += news;
    }
}

fn is_whole(status: &Status) -> bool {
    status.leader.is_some()
        && status.isr.as_ref().is_none_or(|isr| isr.len() == usize::from(BROKERS))
}

/// The record that a value belongs to: 3 for `r3`, and for its second try `r3-2`.
fn number(value: &str) -> Option<u8> {
    value.strip_prefix('r')?.split('-').next()?.parse().ok()
}

//! Takes one step on a real cluster, lets the cluster react, and keeps the record.
//!
//! Waits depend on the steps and not on the model, so `--steps` repeats a drill's timing.
//!
//! A broker is *heard* if it runs and can reach the controller. The *incumbent* is a leader that
//! was paused or cut off, and whose successor has not been awaited yet.

use std::collections::BTreeSet;
use std::thread::sleep;
use std::time::{Duration, Instant};

use klog_drill::drill::{BROKERS, Situation};
use klog_drill::line::Step;
use klog_drill::operation::{Link, Operation, describe};
use klog_drill::roles::Roles;
use klog_trace::action::Node;

use super::driver::{Driver, Obstacle, Status};
use super::protocol::Request;
use super::record::{Event, Record, number, value};

pub struct Operator<'a> {
    pub driver: &'a mut Driver,
    progress: &'a dyn Fn(&str),
    /// The time for which the brokers run undisturbed after a step.
    pub pace: Duration,
    pub session: Duration,
    pub roles: Roles,
    /// The last status, with the driver's numbers.
    pub seen: Situation,
    /// The last ISR in the driver's order, if the system has one.
    pub isr: Option<Vec<Node>>,
    /// The number of the latest record.
    pub writes: u8,
    /// The brokers whose last start has failed.
    pub unstarted: BTreeSet<Node>,
    pub record: Record,
    /// The driver's last error since the last step.
    pub error: Option<String>,
    /// The paused followers that are also cut off, to withhold a record from them.
    withheld: BTreeSet<Node>,
    started: Instant,
    /// When a broker was last paused, killed or cut off.
    silenced: Instant,
    /// When a broker last left or returned.
    changed: Instant,
    /// When the status last showed another leader or ISR.
    moved: Instant,
}

impl<'a> Operator<'a> {
    pub fn new(
        driver: &'a mut Driver,
        progress: &'a dyn Fn(&str),
        pace: Duration,
        session: Duration,
    ) -> Self {
        let now = Instant::now();
        Self {
            driver,
            progress,
            pace,
            session,
            roles: Roles::new((1..=BROKERS).collect()),
            seen: Situation::default(),
            isr: None,
            writes: 1,
            error: None,
            unstarted: BTreeSet::new(),
            record: Record {
                pace_ms: pace.as_millis() as u64,
                session_ms: session.as_millis() as u64,
                ..Record::default()
            },
            withheld: BTreeSet::new(),
            started: now,
            silenced: now,
            changed: now,
            moved: now,
        }
    }

    // ---- Steps ----

    /// Takes a step, and waits for the election or acknowledgement that it may bring. A step that
    /// fails or has no effect leaves the drill off course.
    pub fn take(&mut self, operation: Operation, is_hurried: bool) -> Result<(), Obstacle> {
        if self.driver.greeting.pushes {
            self.withhold(operation)?;
        }
        self.take_alone(operation, is_hurried)
    }

    /// A leader that pushes would put a record into a paused follower's socket. So that follower is
    /// also cut off, from the write until its return.
    fn withhold(&mut self, next: Operation) -> Result<(), Obstacle> {
        // These cuts and heals are no steps of the drill, so nothing waits for a reaction to them.
        let is_hurried = true;
        for broker in self.roles.initial.clone() {
            let cut = Operation::Cut(Link::new(broker, None));
            let heal = Operation::Heal(Link::new(broker, None));

            // When a withheld follower returns, heal its cut first, unless `next` does so itself.
            let returns = [heal, Operation::Resume(broker), Operation::Start(broker)];
            if returns.contains(&next) && self.withheld.remove(&broker) && next != heal {
                self.take_alone(heal, is_hurried)?;
            }

            // Before a write, cut off each paused follower.
            let follows = self.roles.is_paused(broker) && !self.roles.left_as_leader(broker);
            if next != Operation::Write || !follows || !self.can_take(cut) {
                continue;
            }
            if let Some(why) = self.driver.greeting.refusal(cut) {
                self.note_idle(&format!("a pause withholds no record from b{broker}, and {why}"));
                continue;
            }
            self.take_alone(cut, is_hurried)?;
            self.withheld.insert(broker);
        }
        Ok(())
    }

    /// Takes exactly this operation, records it, and waits for the cluster's reaction.
    fn take_alone(&mut self, operation: Operation, is_hurried: bool) -> Result<(), Obstacle> {
        let what = match operation {
            Operation::Write => format!("write {}", value(self.writes + 1, 1)),
            Operation::Pause(broker) => format!("pause b{broker}"),
            _ => describe(&[operation], 0),
        };
        if !self.can_take(operation) {
            self.leave_course(format!("the step `{what}` fits no broker"));
            self.skip(operation);
            return Ok(());
        }

        self.tell(&what);
        self.error = None;
        // Record the step as one would type it, by role, so that `--steps` can repeat the attempt.
        self.record.steps.steps.push(Step { act: self.roles.act(operation), is_hurried });
        // `Ok(None)` is a step that had its effect, and `Ok(Some(..))` says why it had none.
        match self.operate(operation) {
            Ok(None) => self.record.failures_tried.extend(operation.failure()),
            Ok(Some(why)) => {
                // The driver can tell only at the heal that its cut had no effect.
                let ineffective = match operation {
                    Operation::Heal(link) => Operation::Cut(link),
                    other => other,
                };
                // A write or a read names no broker. It went to the `meant_leader`, which is the
                // incumbent if there is one, and otherwise the leader.
                let broker = ineffective.broker().unwrap_or(self.roles.meant_leader());
                self.note_idle(&format!(
                    "the {} had no effect on b{broker}: {why}",
                    ineffective.name()
                ));
            }
            // A leader that is replaced, cut off or without a majority may rightly refuse to be
            // read, so that does not take the drill off course.
            Err(Obstacle::Missed(why))
                if operation == Operation::Read && !self.is_meant_leader_sound() =>
            {
                self.note_error(&why);
            }
            Err(Obstacle::Missed(why)) => {
                self.note_error(&why);
                self.leave_course(why);
                // Any failed step but a start counts as not taken. A broker may run although it
                // could not join, for example while its peers are down. So it counts as started,
                // and is noted for another try at the end of the drill.
                let Operation::Start(broker) = operation else {
                    self.record.has_error = true;
                    return Ok(());
                };
                self.unstarted.insert(broker);
            }
            Err(obstacle) => return Err(obstacle),
        }

        // Update who is paused, cut off or down, and who is the incumbent.
        self.roles.note(operation);
        self.await_reaction(operation, is_hurried)
    }

    pub fn can_take(&self, operation: Operation) -> bool {
        match operation {
            Operation::Write | Operation::Read => self.addressee().is_some(),
            Operation::Move(to) => {
                self.seen.leader != Some(to)
                    && self.isr.as_ref().is_none_or(|isr| isr.contains(&to))
            }
            _ => self.roles.allows(operation),
        }
    }

    /// Leaves a step out. Later records keep their numbers.
    pub fn skip(&mut self, operation: Operation) {
        if operation == Operation::Write {
            self.writes += 1;
        }
    }

    /// Returns why the operation had no effect, if the driver says so.
    fn operate(&mut self, operation: Operation) -> Result<Option<String>, Obstacle> {
        let leader = self.roles.meant_leader();
        let request = match operation {
            Operation::Write => {
                self.writes += 1;
                Request::Write { broker: leader, value: value(self.writes, 1) }
            }
            Operation::Read => {
                let values = self.driver.read(leader)?;
                self.add_news(&format!("a consumer gets {}", listed(&values)));
                self.record.read.extend(values);
                return Ok(None);
            }
            Operation::Wait => return self.await_expiry().map(|()| None),
            Operation::Pause(broker) => Request::Pause { broker },
            Operation::Resume(broker) => Request::Resume { broker },
            Operation::Kill(broker) => Request::Kill { broker },
            Operation::Stop(broker) => Request::Stop { broker },
            Operation::Start(broker) => {
                self.unstarted.remove(&broker);
                Request::Start { broker }
            }
            Operation::ReplaceDisk(broker) => Request::ReplaceDisk { broker },
            Operation::DropTail(broker) => Request::DropTail { broker },
            Operation::Move(broker) => Request::Move { broker },
            Operation::Cut(link) => Request::Cut { broker: link.broker, peer: link.peer },
            Operation::Heal(link) => Request::Heal { broker: link.broker, peer: link.peer },
        };
        self.driver.ask(&request).map(|response| response.no_effect)
    }

    // ---- Waiting ----

    fn await_reaction(&mut self, operation: Operation, is_hurried: bool) -> Result<(), Obstacle> {
        if operation.broker().is_some() {
            self.changed = Instant::now();
        }
        if operation.silences() || matches!(operation, Operation::Cut(_)) {
            self.silenced = Instant::now();
        }
        match operation {
            // A move and a wait are not over before their election, even in haste.
            Operation::Move(to) => {
                let has_moved =
                    self.until(self.election_patience(), |now| now.seen.leader == Some(to))?;
                if !has_moved {
                    self.note_idle(&format!("the leadership did not move to b{to}"));
                }
            }
            Operation::Wait => self.await_leader()?,
            Operation::Write if is_hurried => self.await_acknowledgement()?,
            _ if is_hurried => {}
            Operation::Stop(broker) if self.is_anyone_heard() => {
                // Any successor will do, since a controller may elect a paused broker.
                let is_replaced = |now: &Self| now.seen.leader.is_some_and(|new| new != broker);
                self.until(self.election_patience(), is_replaced)?;
            }
            // A resume, start or heal may allow an election. Do not wait for one while another
            // broker is silent but must keep its session, because that session could expire
            // meanwhile.
            _ if operation.is_return() && !self.holds_a_session() => self.await_leader()?,
            _ => {}
        }
        Ok(())
    }

    /// Waits for the latest record, so that a failure can strike right after its acknowledgement.
    pub fn await_acknowledgement(&mut self) -> Result<(), Obstacle> {
        let latest = self.writes;
        self.until(self.pace * 3, |now| now.seen.acknowledged.contains(&latest)).map(drop)
    }

    /// Carries out the step `wait`: lets the sessions of the silent brokers expire. In a system
    /// without an ISR, an expiry changes only who leads, so the wait may end once that is settled.
    fn await_expiry(&mut self) -> Result<(), Obstacle> {
        let had_incumbent = self.roles.incumbent.take().is_some();

        // Followers name a successor before it takes writes, and until then it may still copy from
        // the old leader. So the length of this wait must not depend on whom the driver asks.
        if had_incumbent && self.isr.is_none() && self.has_majority() {
            let election = self.session * 2 + self.pace;
            self.until(election.saturating_sub(self.silenced.elapsed()), |_| false)?;
        }

        let is_over = |now: &Self| {
            now.isr.is_none()
                && (now.is_led() || (now.seen.leader.is_none() && !now.is_anyone_heard()))
        };
        let until_expiry = (self.session * 5 / 4).saturating_sub(self.silenced.elapsed());
        self.until(until_expiry, is_over).map(drop)
    }

    /// Gives the brokers the time for an election, once after each change.
    pub fn await_leader(&mut self) -> Result<(), Obstacle> {
        self.until(self.election_patience(), |now| now.is_led() || !now.is_anyone_heard())?;
        self.accept_successor();
        Ok(())
    }

    /// Gives the role `leader` to the broker that has replaced a silent one, if any has.
    pub fn accept_successor(&mut self) {
        if self.is_led() && self.seen.leader != self.roles.incumbent {
            self.roles.incumbent = None;
        }
    }

    fn election_patience(&self) -> Duration {
        // This is the number of session timeouts that an election may take. A system that needs a
        // majority elects nobody without one, so there is nothing to wait for.
        let timeouts = match (self.has_majority(), &self.isr) {
            // Raft waits for up to twice its election timeout.
            (true, None) => 2,
            (false, _) if self.driver.greeting.needs_majority => return Duration::ZERO,
            _ => 1,
        };
        (self.session * timeouts + self.pace * 3).saturating_sub(self.changed.elapsed())
    }

    /// Lets the brokers run after a step, unless they have nothing to react to.
    pub fn rest(&mut self, after: Operation) -> Result<(), Obstacle> {
        let is_anyone_busy = matches!(after, Operation::Stop(_))
            || (1..=BROKERS).any(|broker| self.roles.runs(broker));
        // The brokers should get one pace. `rested` is how much of it can be left out.
        let rested = match after {
            Operation::Read => self.pace,
            _ if !is_anyone_busy => self.pace,
            // The others can notice only the kill before it.
            _ if after.damages_disk() => self.silenced.elapsed(),
            Operation::Write => Duration::ZERO,
            // The wait for an election that never came counts as rest.
            _ if self.isr.is_none() => self.changed.max(self.moved).elapsed(),
            _ => Duration::ZERO,
        };
        sleep(self.pace.saturating_sub(rested));

        self.look().map(drop)
    }

    /// Asks for the status until this holds, and returns whether it did in time.
    pub fn until(
        &mut self,
        patience: Duration,
        mut holds: impl FnMut(&Self) -> bool,
    ) -> Result<bool, Obstacle> {
        let deadline = Instant::now() + patience;
        let mut poll_interval = self.pace / 300;
        loop {
            let is_last = Instant::now() >= deadline;
            if self.look()? && holds(self) {
                return Ok(true);
            }
            if is_last {
                return Ok(false);
            }
            sleep(poll_interval);
            poll_interval = (poll_interval * 2).min(self.pace / 10);
        }
    }

    // ---- What the operator sees ----

    /// Asks for the status, and notes what is new in it. Returns whether the driver had one.
    pub fn look(&mut self) -> Result<bool, Obstacle> {
        let status = match self.driver.status() {
            Ok(status) => self.unified(status),
            Err(Obstacle::Missed(why)) => {
                self.note_error(&why);
                return Ok(false);
            }
            Err(obstacle) => return Err(obstacle),
        };

        let mut now =
            Situation::new(status.leader, status.isr.clone().unwrap_or_default(), Vec::new());
        if now.leader != self.seen.leader || now.isr != self.seen.isr {
            self.add_news(&now.to_string());
            self.moved = Instant::now();
        }

        for value in status.acknowledged {
            if self.record.acknowledged.insert(value.clone()) {
                self.add_news(&format!("{value} is acknowledged"));
            }
        }
        now.acknowledged.extend(self.record.acknowledged.iter().filter_map(|value| number(value)));

        if let Some(leader) = now.leader {
            self.roles.leader = leader;
        }
        // A driver may leave the ISR out while there is no leader.
        self.isr = status.isr.or_else(|| self.isr.as_ref().map(|_| Vec::new()));
        self.seen = now;
        Ok(true)
    }

    /// Removes the differences between drivers that ask the brokers who leads. One asks a silent
    /// leader and another does not, and that leader may never learn of its successor.
    fn unified(&self, status: Status) -> Status {
        let is_deposed = |broker: Node| {
            broker != self.roles.leader
                && self.roles.left_as_leader(broker)
                && self.roles.is_cut_off(broker)
        };

        match status.leader {
            // A status with an ISR is the controller's view, and needs no correction.
            _ if status.isr.is_some() => status,
            // Nobody names a leader, and the silent one has not been replaced, so it still leads.
            None if self.roles.incumbent == Some(self.roles.leader) => {
                Status { leader: self.roles.incumbent, isr: self.isr.clone(), ..status }
            }
            // A former leader that is cut off still names itself, although it has a successor.
            Some(broker) if is_deposed(broker) => Status { leader: None, ..status },
            _ => status,
        }
    }

    /// The broker that gets a write or a read. Clients reach a leader that is cut off, whether or
    /// not the driver names it.
    pub fn addressee(&self) -> Option<Node> {
        let leader = self.roles.meant_leader();
        let is_taken_to_lead = self.seen.leader == Some(leader) || self.roles.is_away(leader);
        (is_taken_to_lead && self.roles.runs(leader)).then_some(leader)
    }

    pub fn running_leader(&self) -> Option<Node> {
        self.seen.leader.filter(|leader| self.roles.runs(*leader))
    }

    /// Whether there is a leader that the others can hear.
    pub fn is_led(&self) -> bool {
        self.seen.leader.is_some_and(|leader| self.roles.is_heard(leader))
    }

    /// Whether there is such a leader, and every broker is in the ISR if the system has one.
    pub fn is_whole(&self) -> bool {
        self.is_led() && self.isr.as_ref().is_none_or(|isr| isr.len() == usize::from(BROKERS))
    }

    pub fn has_majority(&self) -> bool {
        let heard = (1..=BROKERS).filter(|broker| self.roles.is_heard(*broker)).count();
        heard * 2 > BROKERS.into()
    }

    fn is_meant_leader_sound(&self) -> bool {
        self.is_led() && self.has_majority() && self.seen.leader == Some(self.roles.meant_leader())
    }

    fn is_anyone_heard(&self) -> bool {
        (1..=BROKERS).any(|broker| self.roles.is_heard(broker))
    }

    /// Whether a broker is paused or cut off, and no wait has ended its session.
    fn holds_a_session(&self) -> bool {
        let since_wait = self.roles.done.iter().rev().take_while(|done| **done != Operation::Wait);
        let mut touched = since_wait.filter_map(|done| done.broker());
        touched.any(|broker| !self.roles.is_heard(broker) && !self.roles.is_down(broker))
    }

    // ---- The record ----

    pub fn is_on_course(&self) -> bool {
        self.record.missed.is_none()
    }

    pub fn leave_course(&mut self, why: String) {
        self.record.missed.get_or_insert(why);
    }

    /// Notes that a step has not done what it is for, so that a kept record is no evidence.
    pub fn note_idle(&mut self, why: &str) {
        self.add_news("no effect");
        if self.is_on_course() {
            self.record.has_idle_step = true;
        }
        self.leave_course(why.to_owned());
    }

    /// Begins a new event in the record, and shows its step as progress.
    pub fn tell(&mut self, step: &str) {
        (self.progress)(step);
        if self.record.events.is_empty() {
            self.started = Instant::now();
        }
        let seconds = self.started.elapsed().as_secs_f64();
        self.record.events.push(Event { seconds, step: step.into(), then: String::new() });
    }

    pub fn note_error(&mut self, why: &str) {
        self.add_news(why);
        self.error = Some(why.to_owned());
    }

    /// Adds an observation to the latest event, unless that already ends with it.
    pub fn add_news(&mut self, news: &str) {
        let Some(event) = self.record.events.last_mut() else { return };
        if event.then.ends_with(news) {
            return;
        }
        if !event.then.is_empty() {
            event.then += "; ";
        }
        event.then += news;
    }
}

pub fn listed(values: &[String]) -> String {
    if values.is_empty() { "nothing".into() } else { values.join(", ") }
}

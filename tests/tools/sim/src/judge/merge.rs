//! Merges the logs in a causal order, without a common clock.
//!
//! An event waits until the message that it consumes has been sent. One broker's event never
//! disables another's, so no backtracking is needed: if all brokers wait, no order exists.
//!
//! Each log has the events of one broker process, and a broker's logs are read one after the other.

use std::borrow::Cow;
use std::collections::BTreeMap;

use klog::controller::{ControllerEffect, ControllerInput};
use klog::process_log::line::{Ending, Line};
use klog::process_log::{Event, PartitionId};
use klog::replica::io::{MetadataImage, ReplicaEffect, ReplicaInput};

use super::partition::{EARLIER_INDEX, Life, Lives, Partition};
use super::survey::{Events, Process, Survey};
use super::{Allowed, Finding, JudgeError, Location, Obstacle};

/// The maximum number of one broker's events to process in a row. The limit keeps the number of
/// messages in flight low.
const TURN: usize = 1024;

/// A position in the logs of one broker.
struct Cursor<'a> {
    /// The index of the open log. `end` is the index after this broker's last log.
    log: usize,
    end: usize,
    events: Events<'a>,
    /// The broker's next event, or `None` after its last.
    next: Option<Cow<'a, Event>>,
    /// The line number of `next`.
    line: u64,
    /// Why `next` could not be processed at the last attempt.
    waits_for: &'static str,
    /// The highest metadata log index seen in the open log.
    highest_index: u64,
}

/// An event that waits for an event of another broker.
struct Blocked {
    location: Location,
    waits_for: &'static str,
    event: Event,
}

impl Blocked {
    fn describe(&self) -> String {
        let what = self.waits_for;
        match &self.event {
            Event::Line(Line::Step(step)) => format!("{what}: {}", super::json(&step.took)),
            Event::Line(Line::Decided(decision)) => {
                format!("{what}: {}", super::json(&decision.took))
            }
            _ => what.to_owned(),
        }
    }
}

struct Merge<'a> {
    logs: &'a [Process<'a>],
    partitions: BTreeMap<PartitionId, Partition>,
    lives: Lives,
    allowed: Allowed,
}

/// Judges all events of a run. The brokers take turns, until all have finished or all must wait.
pub fn judge(survey: Survey<'_>) -> Result<Allowed, JudgeError> {
    // A first pass has sorted the logs by broker and incarnation. For each partition it has found
    // the metadata log indexes of the controller's steps, and of the upgrades of the metadata
    // version.
    let Survey { logs, indexes, upgrades, .. } = survey;
    let mut partitions = BTreeMap::new();
    for (id, indexes) in indexes {
        let upgrades = upgrades.get(&id).copied().unwrap_or_default();
        partitions.insert(id, Partition::new(indexes, upgrades));
    }

    // A process counts as running until its end marker is judged. The broker's next registration
    // waits for that. Only a process that has hosted a replica has a known broker epoch.
    let mut lives = Lives::new();
    for log in &logs {
        if let Some(epoch) = log.broker_epoch {
            lives.insert((log.broker, epoch), Life::Running);
        }
    }
    let mut merge = Merge { logs: &logs, partitions, lives, allowed: Allowed::default() };

    let mut cursors = Vec::new();
    let mut first = 0;
    for logs_of_broker in logs.chunk_by(|one, other| one.broker == other.broker) {
        let end = first + logs_of_broker.len();
        cursors.push(Cursor::open(&logs, first, end)?);
        first = end;
    }

    loop {
        cursors.retain(|cursor| cursor.next.is_some());
        if cursors.is_empty() {
            return merge.conclude();
        }

        let mut has_moved = false;
        for cursor in &mut cursors {
            if merge.take_turn(cursor)? {
                has_moved = true;
            }
        }
        if !has_moved {
            return Err(merge.blame(cursors)?);
        }
    }
}

impl<'a> Cursor<'a> {
    fn open(logs: &[Process<'a>], log: usize, end: usize) -> Result<Self, JudgeError> {
        let mut events = logs[log].events().map_err(JudgeError::Unreadable)?;
        let next = Some(events.next().map_err(JudgeError::Unreadable)?);
        // Line 1 is the header.
        Ok(Self { log, end, events, next, line: 2, waits_for: "", highest_index: 0 })
    }

    /// Moves to the broker's next event. After an end marker, that is in its next log.
    fn advance(&mut self, logs: &[Process<'a>]) -> Result<(), JudgeError> {
        let is_at_end = matches!(self.next.as_deref(), Some(Event::Line(Line::End { .. })));
        if !is_at_end {
            self.next = Some(self.events.next().map_err(JudgeError::Unreadable)?);
            self.line += 1;
        } else if self.log + 1 < self.end {
            *self = Self::open(logs, self.log + 1, self.end)?;
        } else {
            self.next = None;
        }
        Ok(())
    }

    fn location(&self) -> Location {
        Location { log: self.log, line: self.line }
    }
}

impl<'a> Merge<'a> {
    /// Processes up to `TURN` events of one broker, and stops early at an event that must wait.
    /// Returns false if the very first event must wait.
    fn take_turn(&mut self, cursor: &mut Cursor<'a>) -> Result<bool, JudgeError> {
        for taken in 0..TURN {
            let Some(event) = &cursor.next else { return Ok(true) };
            match self.judge_event(event, cursor.location(), &mut cursor.highest_index) {
                Ok(()) => cursor.advance(self.logs)?,
                Err(Obstacle::Never(what)) => return Err(self.refusal(cursor.location(), &what)),
                Err(Obstacle::NotYet(what)) => {
                    cursor.waits_for = what;
                    return Ok(taken > 0);
                }
            }
        }
        Ok(true)
    }

    /// Judges one event. `highest_index` is the highest metadata log index so far in its log.
    fn judge_event(
        &mut self,
        event: &Event,
        location: Location,
        highest_index: &mut u64,
    ) -> Result<(), Obstacle> {
        let Process { broker, broker_epoch, .. } = self.logs[location.log];
        // `Restored` says that the process has opened a replica from its disk.
        if let Event::Line(Line::Restored(restored)) = event
            && Some(restored.broker_epoch) != broker_epoch
        {
            return Err("the process has two broker epochs".to_owned().into());
        }
        if let Some(index) = event.index() {
            if index < *highest_index {
                return Err("it applies the metadata log out of order".to_owned().into());
            }
            *highest_index = index;
        }

        if let Some(id) = event.partition() {
            let unknown = || "no log has the creation of this partition".to_owned();
            let partition = self.partitions.get_mut(&id).ok_or_else(unknown)?;
            partition.judge(broker, event, location, &self.lives)?;
        } else if matches!(event, Event::DiskReplaced) {
            self.partitions.values_mut().for_each(|partition| partition.replace_disk(broker));
        } else if matches!(event, Event::DiskAltered) {
            self.partitions.values_mut().for_each(|partition| partition.alter_disk(broker));
        } else {
            self.end_process(location.log)?;
        }
        self.allowed.events += 1;
        Ok(())
    }

    /// Handles the end marker of the log with this index.
    fn end_process(&mut self, log: usize) -> Result<(), Obstacle> {
        let Process { broker, broker_epoch, ending, .. } = self.logs[log];
        // Check all partitions before changing any, because the event may have to wait.
        for partition in self.partitions.values() {
            partition.may_end(broker, ending)?;
        }
        for partition in self.partitions.values_mut() {
            partition.end(broker, ending);
        }

        if let Some(epoch) = broker_epoch {
            self.lives.insert((broker, epoch), Life::Ended);
        }
        self.allowed.processes += 1;
        if ending != Ending::Stop {
            self.allowed.killed += 1;
        }
        Ok(())
    }

    /// Runs the checks that need the whole run, and returns its statistics.
    fn conclude(self) -> Result<Allowed, JudgeError> {
        let mut allowed = Allowed { partitions: self.partitions.len() as u64, ..self.allowed };
        for partition in self.partitions.values() {
            partition
                .conclude(&mut allowed)
                .map_err(|(location, what)| self.refusal(location, &what))?;
        }
        Ok(allowed)
    }

    fn refusal(&self, Location { log, line }: Location, what: &str) -> JudgeError {
        let Process { path, broker, .. } = &self.logs[log];
        let what = format!("broker {broker}: {what}");
        JudgeError::Refused(Finding { file: path.clone(), line, what })
    }

    /// Picks the event to report when every broker is blocked. Prefers an event whose input no
    /// remaining log line provides, because the other events only wait for another blocked broker.
    fn blame(&self, mut cursors: Vec<Cursor<'a>>) -> Result<JudgeError, JudgeError> {
        let blocked_at = |cursor: &Cursor<'_>| {
            let event = cursor.next.as_deref()?.clone();
            Some(Blocked { location: cursor.location(), waits_for: cursor.waits_for, event })
        };
        let mut all_blocked: Vec<_> = cursors.iter().filter_map(blocked_at).collect();
        // A wait for an earlier step of the controller is never the cause, so it sorts last.
        all_blocked.sort_by_key(|blocked| blocked.waits_for == EARLIER_INDEX);

        // Read on in every log, and rule out each event whose input another log provides later.
        let mut starved: Vec<_> = all_blocked.iter().collect();
        for cursor in &mut cursors {
            while !starved.is_empty()
                && let Some(later) = &cursor.next
            {
                starved.retain(|blocked| {
                    let is_supplied =
                        blocked.location.log != cursor.log && supplies(later, &blocked.event);
                    blocked.waits_for != EARLIER_INDEX && !is_supplied
                });
                cursor.advance(self.logs)?;
            }
        }
        if let Some(first) = starved.first() {
            return Ok(self.refusal(first.location, &first.describe()));
        }

        // Every input exists, so the events wait for each other in a cycle.
        let name =
            |Location { log, line }| format!("{} line {line}", self.logs[log].path.display());
        let others: Vec<_> =
            all_blocked[1..].iter().map(|blocked| name(blocked.location)).collect();
        let what =
            format!("no causal order with {}: {}", others.join(", "), all_blocked[0].describe());
        Ok(self.refusal(all_blocked[0].location, &what))
    }
}

/// Whether the `later` event may provide the input that `waiting` needs.
fn supplies(later: &Event, waiting: &Event) -> bool {
    if later.partition().is_some() && later.partition() != waiting.partition() {
        return false;
    }
    match (waiting, later) {
        (Event::Line(Line::Step(step)), _) => supplies_replica(later, &step.took),
        (Event::Line(Line::Decided(decision)), Event::Line(later)) => {
            supplies_controller(later, &decision.took)
        }
        (Event::Recovering(_), Event::Line(Line::Step(step))) => {
            matches!(step.took, ReplicaInput::Metadata { .. })
        }
        (Event::Compacted(_), Event::Compactable(_)) => true,
        _ => false,
    }
}

/// Whether the `later` event may send or publish this input of a replica.
fn supplies_replica(later: &Event, input: &ReplicaInput) -> bool {
    match (input, later) {
        (ReplicaInput::Metadata { image, .. }, _) => publishes(later, image),
        (ReplicaInput::Fetch { fetch: wanted, .. }, Event::Line(Line::Step(step))) => {
            step.did.iter().any(|effect| match effect {
                ReplicaEffect::SendFetch { fetch, .. } => fetch == wanted,
                _ => false,
            })
        }
        (ReplicaInput::FetchAnswer { request, .. }, Event::Line(Line::Step(step))) => {
            match &step.took {
                ReplicaInput::Fetch { fetch, .. } | ReplicaInput::Reread { fetch, .. } => {
                    fetch == request
                }
                _ => false,
            }
        }
        (
            ReplicaInput::AlterPartitionAnswer { answer: wanted, .. },
            Event::Line(Line::Decided(decision)),
        ) => decision.did.iter().any(|effect| match effect {
            ControllerEffect::AnswerAlterPartition { answer, .. } => answer == wanted,
            _ => false,
        }),
        _ => false,
    }
}

/// Whether this event is a step of the controller that may publish this image.
fn publishes(event: &Event, wanted: &MetadataImage) -> bool {
    match event {
        Event::Line(Line::Decided(decision)) => decision
            .did
            .iter()
            .any(|effect| matches!(effect, ControllerEffect::Metadata(image) if image == wanted)),
        Event::Reassigned(step) => step.shows.image == *wanted,
        Event::Recovering(step) => step.shows.image == *wanted,
        Event::FlushConfirmed(step) => step.shows.image == *wanted,
        Event::Checked(step) => step.shows.image == *wanted,
        _ => false,
    }
}

/// Whether the `later` line may be the cause of this input of the controller.
fn supplies_controller(later: &Line, input: &ControllerInput) -> bool {
    match (input, later) {
        (ControllerInput::AlterPartition { request, .. }, Line::Step(step)) => {
            step.did.iter().any(|effect| match effect {
                ReplicaEffect::SendAlterPartition { proposal } => proposal == request,
                _ => false,
            })
        }
        // A registration waits for the end of the broker's previous process.
        (ControllerInput::Register { .. }, Line::End { .. }) => true,
        _ => false,
    }
}

//! Merges the logs in a causal order, without a common clock.
//!
//! An event waits until the message that it consumes has been sent. One broker's event never
//! disables another's, so no backtracking is needed: if all brokers wait, no order exists.

use std::borrow::Cow;
use std::collections::BTreeMap;

use klog::controller::{ControllerEffect, ControllerInput};
use klog::replica::io::{Effect, Input};
use klog::witness::line::{Decision, Ending, Line, Step};
use klog::witness::{Event, PartitionId};

use super::partition::{EARLIER_INDEX, Lives, Partition};
use super::survey::{Events, Process, Survey};
use super::{Allowed, Finding, JudgeError, Objection, Place};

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
    line: u64,
    waits_for: &'static str,
    /// The highest metadata log index seen in the open log.
    index: u64,
}

struct Merge<'a> {
    logs: &'a [Process<'a>],
    partitions: BTreeMap<PartitionId, Partition>,
    lives: Lives,
    allowed: Allowed,
}

pub fn judge(survey: Survey<'_>) -> Result<Allowed, JudgeError> {
    let Survey { logs, indexes, by_logs, safeguarded, with_starts, with_horizon, .. } = survey;
    let partition = |(id, all)| {
        let upgrades = [&by_logs, &safeguarded, &with_starts].map(|from| from.get(&id).copied());
        (id, Partition::new(all, upgrades, with_horizon.get(&id).copied()))
    };
    let partitions = indexes.into_iter().map(partition).collect();
    let life = |log: &Process<'_>| Some(((log.broker, log.broker_epoch?), (log.ending, false)));
    let lives = logs.iter().filter_map(life).collect();
    let mut merge = Merge { logs: &logs, partitions, lives, allowed: Allowed::default() };
    let mut cursors = Vec::new();
    for own in logs.chunk_by(|one, other| one.broker == other.broker) {
        let first = cursors.last().map_or(0, |it: &Cursor<'_>| it.end);
        cursors.push(Cursor::open(&logs, first, first + own.len())?);
    }
    loop {
        cursors.retain(|cursor| cursor.next.is_some());
        let mut has_moved = false;
        for cursor in &mut cursors {
            has_moved |= merge.turn(cursor)?;
        }
        if cursors.is_empty() {
            return merge.conclude();
        } else if !has_moved {
            return Err(merge.blame(cursors)?);
        }
    }
}

impl<'a> Cursor<'a> {
    fn open(logs: &[Process<'a>], log: usize, end: usize) -> Result<Self, JudgeError> {
        let mut events = logs[log].events().map_err(JudgeError::Unreadable)?;
        let next = Some(events.next().map_err(JudgeError::Unreadable)?);
        Ok(Self { log, end, events, next, line: 2, waits_for: "", index: 0 })
    }

    fn advance(&mut self, logs: &[Process<'a>]) -> Result<(), JudgeError> {
        if !matches!(self.next.as_deref(), Some(Event::Line(Line::End { .. }))) {
            self.next = Some(self.events.next().map_err(JudgeError::Unreadable)?);
            self.line += 1;
        } else if self.log + 1 < self.end {
            *self = Self::open(logs, self.log + 1, self.end)?;
        } else {
            self.next = None;
        }
        Ok(())
    }

    fn place(&self) -> Place {
        Place { log: self.log, line: self.line }
    }
}

impl<'a> Merge<'a> {
    /// Processes up to `TURN` events of one broker, and stops early at an event that must wait.
    /// Returns false if the very first event must wait.
    fn turn(&mut self, cursor: &mut Cursor<'a>) -> Result<bool, JudgeError> {
        for taken in 0..TURN {
            let Some(event) = &cursor.next else { return Ok(true) };
            match self.take(event, cursor.place(), &mut cursor.index) {
                Ok(()) => cursor.advance(self.logs)?,
                Err(Objection::Never(what)) => return Err(self.refusal(cursor.place(), &what)),
                Err(Objection::NotYet(what)) => {
                    cursor.waits_for = what;
                    return Ok(taken > 0);
                }
            }
        }
        Ok(true)
    }

    fn take(&mut self, event: &Event, place: Place, highest: &mut u64) -> Result<(), Objection> {
        let Process { broker, broker_epoch, ending, .. } = self.logs[place.log];
        if matches!(event, Event::Line(Line::Restored(it)) if Some(it.broker_epoch) != broker_epoch)
        {
            return Err("the process has two broker epochs".to_owned().into());
        }
        if let Some(index) = event.index() {
            if index < *highest {
                return Err("it applies the metadata log out of order".to_owned().into());
            }
            *highest = index;
        }
        if let Some(id) = event.partition() {
            let unknown = || "no log has the creation of this partition".to_owned();
            let partition = self.partitions.get_mut(&id).ok_or_else(unknown)?;
            partition.judge(broker, event, place, &self.lives)?;
        } else if matches!(event, Event::DiskReplaced) {
            self.partitions.values_mut().for_each(|it| it.replace_disk(broker));
        } else if matches!(event, Event::DiskAltered) {
            self.partitions.values_mut().for_each(|partition| partition.alter_disk(broker));
        } else {
            self.partitions.values().try_for_each(|it| it.may_end(broker, ending))?;
            self.partitions.values_mut().for_each(|it| it.end(broker, ending));
            self.lives.extend(broker_epoch.map(|epoch| ((broker, epoch), (ending, true))));
            self.allowed.processes += 1;
            self.allowed.killed += u64::from(ending != Ending::Stop);
        }
        self.allowed.events += 1;
        Ok(())
    }

    fn conclude(self) -> Result<Allowed, JudgeError> {
        let mut allowed = Allowed { partitions: self.partitions.len() as u64, ..self.allowed };
        for partition in self.partitions.values() {
            partition.conclude(&mut allowed).map_err(|(place, what)| self.refusal(place, &what))?;
        }
        Ok(allowed)
    }

    fn refusal(&self, Place { log, line }: Place, what: &str) -> JudgeError {
        let Process { path, broker, .. } = &self.logs[log];
        let what = format!("broker {broker}: {what}");
        JudgeError::Refused(Finding { file: path.clone(), line, what })
    }

    /// Picks the event to report when every broker is blocked. Prefers an event whose input no
    /// remaining log line provides, because the other events only wait for another blocked broker.
    fn blame(&self, mut cursors: Vec<Cursor<'a>>) -> Result<JudgeError, JudgeError> {
        let waiting =
            |it: &Cursor<'_>| Some((it.place(), it.waits_for, it.next.as_deref()?.clone()));
        let mut all: Vec<_> = cursors.iter().filter_map(waiting).collect();
        all.sort_by_key(|it| it.1 == EARLIER_INDEX);
        let mut starved: Vec<_> = all.iter().collect();
        for cursor in &mut cursors {
            while let Some(later) = cursor.next.as_ref().filter(|_| !starved.is_empty()) {
                starved.retain(|(place, what, event)| {
                    *what != EARLIER_INDEX && (place.log == cursor.log || !supplies(later, event))
                });
                cursor.advance(self.logs)?;
            }
        }
        let describe = |(_, what, event): &(_, &str, Event)| match event {
            Event::Line(Line::Step(step)) => format!("{what}: {}", super::json(&step.took)),
            Event::Line(Line::Decided(decision)) => {
                format!("{what}: {}", super::json(&decision.took))
            }
            _ => (*what).to_owned(),
        };
        if let Some(first) = starved.first() {
            return Ok(self.refusal(first.0, &describe(first)));
        }
        let name = |Place { log, line }| format!("{} line {line}", self.logs[log].path.display());
        let others: Vec<_> = all[1..].iter().map(|it| name(it.0)).collect();
        let what = format!("no causal order with {}: {}", others.join(", "), describe(&all[0]));
        Ok(self.refusal(all[0].0, &what))
    }
}

/// Whether the `later` event may provide the input that `waiting` needs.
fn supplies(later: &Event, waiting: &Event) -> bool {
    if later.partition().is_some() && later.partition() != waiting.partition() {
        return false;
    }
    let (waiting, later) = match (waiting, later) {
        (Event::Line(waiting), Event::Line(later)) => (waiting, later),
        (Event::Line(Line::Step(Step { took, .. })), Event::Reassigned(later)) => {
            return matches!(took, Input::Metadata { image, .. } if *image == later.shows.image);
        }
        (Event::Line(Line::Step(Step { took, .. })), Event::Recovering(later)) => {
            return matches!(took, Input::Metadata { image, .. } if *image == later.shows.image);
        }
        (Event::Line(Line::Step(Step { took, .. })), Event::FlushConfirmed(later)) => {
            return matches!(took, Input::Metadata { image, .. } if *image == later.shows.image);
        }
        (Event::Line(Line::Step(Step { took, .. })), Event::Checked(later)) => {
            return matches!(took, Input::Metadata { image, .. } if *image == later.shows.image);
        }
        (Event::Recovering(_), Event::Line(Line::Step(Step { took, .. }))) => {
            return matches!(took, Input::Metadata { .. });
        }
        (Event::Compacted(_), later) => return matches!(later, Event::Compactable(_)),
        _ => return false,
    };
    match (waiting, later) {
        (Line::Step(Step { took, .. }), Line::Step(later)) => match (took, &later.took) {
            (Input::Fetch { fetch: wanted, .. }, _) => later
                .did
                .iter()
                .any(|it| matches!(it, Effect::SendFetch { fetch, .. } if fetch == wanted)),
            (
                Input::FetchAnswer { request, .. },
                Input::Fetch { fetch, .. } | Input::Reread { fetch, .. },
            ) => request == fetch,
            _ => false,
        },
        (Line::Step(Step { took, .. }), Line::Decided(later)) => {
            later.did.iter().any(|effect| match (took, effect) {
                (Input::Metadata { image, .. }, ControllerEffect::Metadata(it)) => image == it,
                (
                    Input::AlterPartitionAnswer { answer: wanted, .. },
                    ControllerEffect::AnswerAlterPartition { answer, .. },
                ) => answer == wanted,
                _ => false,
            })
        }
        (Line::Decided(Decision { took, .. }), _) => match (took, later) {
            (ControllerInput::AlterPartition { request, .. }, Line::Step(later)) => later
                .did
                .iter()
                .any(|it| matches!(it, Effect::SendAlterPartition(it) if it == request)),
            (ControllerInput::Register { .. }, Line::End { .. }) => true,
            _ => false,
        },
        _ => false,
    }
}

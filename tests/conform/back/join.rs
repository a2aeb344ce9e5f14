//! Reading the logs of one run, and finding for each event what must have happened before it.

use std::collections::BTreeMap;
use std::ops::Range;

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::trace::{Bounds, Budget, Clock};
use serde::Deserialize;

use super::event::{Did, End, FORMAT, Header, SHOWS, Sent, Took, VERSION};
use super::refusal::{Refusal, Why};

const SIMULATE: &str = "make logs with `conform simulate`";
const RESTORE: &str = "restore the log, or make the run again with `conform simulate`";

/// An event as it was read.
#[derive(Debug)]
pub struct Event {
    /// All but the state.
    pub did: Did,
    shows: Range<usize>,
}

/// The log of one process.
#[derive(Debug)]
pub struct Log {
    /// Where it was read.
    pub name: String,
    /// Its first line.
    pub header: Header,
    /// Its events. The first stands in line 2.
    pub events: Vec<Event>,
    text: String,
    /// By number, less 1: in which event each message was sent, and as the how manieth.
    sent: Vec<(u32, u32)>,
}

/// The line of an event.
pub fn line_of(event: usize) -> usize {
    event + 2
}

fn bad(name: &str, line: usize, what: &str, remedy: &str) -> String {
    format!("{name}: line {line}: {what}; {remedy}")
}

/// What is wrong with a line that is not what it should be.
pub fn misread(name: &str, line: usize, error: &serde_json::Error) -> String {
    // serde_json appends its own place, which is always line 1 here.
    let what = error.to_string();
    let what = what.rsplit_once(" at line ").map_or(what.as_str(), |(what, _)| what);
    format!("{name}: line {line}, column {}: {what}; {RESTORE}", error.column())
}

impl Log {
    /// Reads a log. An error is one line: name, line, what is wrong, what to do.
    pub fn read(name: &str, text: String) -> Result<Self, String> {
        let mut lines = text.lines();
        let Some(first) = lines.next() else {
            return Err(bad(name, 1, "the log is empty", RESTORE));
        };
        let header = read_header(name, first)?;
        let (mut events, mut sent) = (Vec::new(), Vec::new());
        let (mut scratch, mut end, mut at) = (String::new(), None, first.len() + 1);
        for line in lines {
            let number = line_of(events.len());
            if end.is_some() {
                return Err(bad(name, number + 1, "a line after the last one", RESTORE));
            }
            if let Some(state) = line.find(SHOWS) {
                scratch.clear();
                scratch.push_str(&line[..state]);
                scratch.push('}');
                let did: Did =
                    serde_json::from_str(&scratch).map_err(|e| misread(name, number, &e))?;
                for (place, Sent { number: of, .. }) in (0..).zip(&did.sent) {
                    if *of as usize != sent.len() + 1 {
                        let what = format!("message {of} stands where {} belongs", sent.len() + 1);
                        return Err(bad(name, number, &what, RESTORE));
                    }
                    sent.push((events.len() as u32, place));
                }
                let until = (line.len() - 1).max(state + SHOWS.len());
                events.push(Event { did, shows: at + state + SHOWS.len()..at + until });
            } else {
                end = Some(serde_json::from_str(line).map_err(|e| misread(name, number, &e))?);
            }
            at += line.len() + 1;
        }
        match end {
            Some(End { events: 0 }) if events.is_empty() => {
                Err(bad(name, 2, "the log has no events", RESTORE))
            }
            Some(End { events: told }) if told == events.len() && text.ends_with('\n') => {
                Ok(Self { name: name.to_owned(), header, events, text, sent })
            }
            Some(End { events: told }) if told != events.len() => {
                let what = format!("{} events, and the last line says {told}", events.len());
                Err(bad(name, line_of(events.len()), &what, RESTORE))
            }
            _ => Err(bad(name, line_of(events.len()), "the log was cut", RESTORE)),
        }
    }

    /// The state that the process showed after an event, as JSON text.
    pub fn shows(&self, event: usize) -> &str {
        self.text.get(self.events[event].shows.clone()).unwrap_or_default()
    }

    /// A message by the process's own number: in which event it was sent, and what it is.
    pub fn sent(&self, number: u32) -> Option<(usize, &Sent)> {
        let (event, at) = *self.sent.get(number.checked_sub(1)? as usize)?;
        Some((event as usize, &self.events[event as usize].did.sent[at as usize]))
    }
}

fn read_header(name: &str, line: &str) -> Result<Header, String> {
    // Version first: a newer header may well have fields that this program does not know.
    #[derive(Deserialize)]
    struct Kind {
        format: String,
        version: u32,
    }
    if let Ok(Kind { format, version }) = serde_json::from_str(line) {
        if format != FORMAT {
            return Err(bad(name, 1, &format!("format `{format}`, expected `{FORMAT}`"), SIMULATE));
        }
        if version != VERSION {
            let what = format!("version {version}, this program reads version {VERSION}");
            return Err(bad(name, 1, &what, SIMULATE));
        }
    }
    let header: Header = serde_json::from_str(line).map_err(|e| misread(name, 1, &e))?;
    let Bounds { brokers, min_isr, .. } = header.bounds;
    if brokers == 0 || min_isr == 0 || header.process > brokers || brokers > MOST {
        let what = format!("a log of process {} among {brokers} brokers", header.process);
        return Err(bad(name, 1, &what, SIMULATE));
    }
    Ok(header)
}

/// As many brokers as a model has.
const MOST: Node = 5;

/// The logs of one run.
#[derive(Debug)]
pub struct Run {
    /// By process, the controller first.
    pub logs: Vec<Log>,
    /// Who takes part in each meeting, and in which event.
    meetings: BTreeMap<Took, Vec<(Node, usize)>>,
}

impl Run {
    /// Puts the logs of one run together. An error is one line; a run that cannot have happened is
    /// found out by [`Run::check`].
    pub fn join(mut logs: Vec<Log>) -> Result<Self, String> {
        logs.sort_by_key(|log| log.header.process);
        let Some(first) = logs.first() else {
            return Err(format!("no log; {SIMULATE}"));
        };
        let Header { run, bounds, .. } = first.header.clone();
        for log in &logs {
            if (&log.header.run, &log.header.bounds) != (&run, &bounds) {
                let what = format!("a log of run `{}`, beside one of `{run}`", log.header.run);
                return Err(bad(&log.name, 1, &what, "name the logs of one run"));
            }
        }
        for process in 0..=bounds.brokers {
            let is_its = |log: &&Log| log.header.process == process;
            match logs.iter().filter(is_its).count() {
                1 => {}
                0 => {
                    let who = name_of(process);
                    return Err(format!("run `{run}`: the log of {who} is missing; name it too"));
                }
                _ => {
                    let again = logs.iter().filter(is_its).nth(1).map_or("", |log| &log.name);
                    return Err(bad(again, 1, "a second log of a process", "name each once"));
                }
            }
        }
        let mut meetings: BTreeMap<Took, Vec<_>> = BTreeMap::new();
        for (process, log) in (0..).zip(&logs) {
            for (at, event) in log.events.iter().enumerate() {
                if event.did.took.is_meeting() {
                    meetings.entry(event.did.took).or_default().push((process, at));
                }
            }
        }
        Ok(Self { logs, meetings })
    }

    /// What bounds it.
    pub fn bounds(&self) -> &Bounds {
        &self.logs[0].header.bounds
    }

    /// The log of a process.
    pub fn log(&self, process: Node) -> &Log {
        &self.logs[usize::from(process)]
    }

    /// The logs as they were read.
    pub fn texts(&self) -> Vec<String> {
        self.logs.iter().map(|log| log.text.clone()).collect()
    }

    /// How many events there are.
    pub fn events(&self) -> usize {
        self.logs.iter().map(|log| log.events.len()).sum()
    }

    /// Who takes part in a meeting, and in which event.
    pub fn met(&self, took: Took) -> &[(Node, usize)] {
        self.meetings.get(&took).map_or(&[], Vec::as_slice)
    }

    /// Whether what each log says of others stands in theirs: messages are read once, and by whom
    /// they were sent to; a meeting has all who take part in it; no more went wrong than the bounds
    /// allow.
    pub fn check(&self) -> Result<(), Refusal> {
        let mut read: Vec<Vec<bool>> =
            self.logs.iter().map(|log| vec![false; log.sent.len()]).collect();
        let mut wrong = [0; Budget::ALL.len()];
        // The session of a dead broker ends for nothing.
        let deaths = |log: &Log| log.events.iter().filter(|e| ends_a_life(e.did.took)).count();
        let deaths: usize = self.logs.iter().map(deaths).sum();
        for (process, log) in (0..).zip(&self.logs) {
            for (at, event) in log.events.iter().enumerate() {
                let refuse = |why| Refusal::new(process, at, why);
                let took = event.did.took;
                if (took == Took::Start) != (at == 0) {
                    return Err(refuse(Why::Impossible(
                        "a log begins with its start, once".into(),
                    )));
                }
                let mut named = took.names().into_iter().flatten();
                if let Some(other) = named.find(|other| usize::from(*other) >= self.logs.len()) {
                    return Err(refuse(Why::Impossible(format!("there is no broker {other}"))));
                }
                if let Took::Message { from, number } | Took::OldMessage { from, number } = took {
                    let log = self.logs.get(usize::from(from));
                    let sent = log.and_then(|log| log.sent(number));
                    if sent.is_none_or(|sent| sent.1.to != process) {
                        return Err(refuse(Why::NeverSent { from, number }));
                    }
                    let read = &mut read[usize::from(from)][number as usize - 1];
                    if std::mem::replace(read, true) {
                        return Err(refuse(Why::ReadTwice { from, number }));
                    }
                }
                if let Some(why) = self.misses(process, at, took) {
                    return Err(refuse(why));
                }
                let clock = self.bounds().clock;
                if let Some(budget) = budget_of(process, took, clock) {
                    wrong[budget as usize] += 1;
                    let free = if budget == Budget::Fences { deaths } else { 0 };
                    if wrong[budget as usize] > usize::from(self.bounds().budget(budget)) + free {
                        return Err(refuse(Why::Spent(budget)));
                    }
                }
            }
        }
        Ok(())
    }

    /// What is wrong with a meeting.
    fn misses(&self, process: Node, at: usize, took: Took) -> Option<Why> {
        if !took.is_meeting() {
            return None;
        }
        let (all, brokers) = (self.met(took), self.bounds().brokers);
        let again = all.iter().any(|one| one.0 == process && one.1 != at);
        let absent = (0..=brokers)
            .find(|other| took.needs(*other, brokers) && all.iter().all(|one| one.0 != *other));
        match absent {
            _ if again => Some(Why::Impossible("the same meeting a second time".into())),
            Some(absent) => Some(Why::Alone(absent)),
            None if took.needs(process, brokers) || joins(took) => None,
            None => Some(Why::Impossible("a meeting of others".into())),
        }
    }
}

/// Whether others may see a meeting too.
fn joins(took: Took) -> bool {
    matches!(took, Took::Registered { .. })
}

/// Whether a process ends with this.
pub fn ends_a_life(took: Took) -> bool {
    matches!(took, Took::Crash | Took::PowerLoss { .. })
        || matches!(took, Took::Heartbeat { says: super::event::Says::MayStop, .. })
}

/// What an event of a process takes something from. A meeting is counted where it is seen first.
fn budget_of(process: Node, took: Took, clock: Clock) -> Option<Budget> {
    use super::event::Says;
    Some(match took {
        Took::CheckLag if clock == Clock::Slow => Budget::LagChecks,
        Took::ExpireProduces => Budget::Timeouts,
        Took::Checkpoint => Budget::Checkpoints,
        Took::Flush => Budget::Flushes,
        Took::DeleteRecords { .. } => Budget::Deletions,
        Took::Crash => Budget::Crashes,
        Took::PowerLoss { .. } => Budget::PowerLosses,
        Took::Disconnected { one, .. } if one == process => Budget::Resets,
        Took::Heartbeat { says: Says::ShutsDown, .. } if process == CONTROLLER => Budget::Shutdowns,
        Took::ClockJump { .. } if process == 1 => Budget::ClockJumps,
        Took::ClockSetback { .. } if process == 1 => Budget::ClockSetbacks,
        Took::SessionExpired { .. } => Budget::Fences,
        Took::Move { .. } => Budget::Moves,
        Took::ChangeMinIsr { .. } => Budget::MinIsrChanges,
        Took::TakeOver => Budget::ControllerFailovers,
        _ => return None,
    })
}

/// A process in words.
pub fn name_of(process: Node) -> String {
    if process == CONTROLLER { "the controller".to_owned() } else { format!("broker {process}") }
}

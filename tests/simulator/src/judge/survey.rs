//! A first pass over a run's logs, which checks that they are complete and from one cluster.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use klog::controller::ControllerInput;
use klog::types::{BrokerEpoch, BrokerId};
use klog::witness::event::KeepsStarts;
use klog::witness::line::{Decision, Ending, Header, Line};
use klog::witness::{Event, PartitionId, file_name};

use super::Finding;
use super::controller::MAX_TARGET;
use super::files::Reader;
use super::memory::ProcessLog;
use super::window::MAX_BROKERS;

/// The log of one process.
pub struct Process<'a> {
    /// The log's path, or only a file name if the log is in memory.
    pub path: PathBuf,
    in_memory: Option<&'a ProcessLog>,
    pub broker: BrokerId,
    incarnation: u32,
    /// The broker epoch, which is known only if the process hosted a replica.
    pub broker_epoch: Option<BrokerEpoch>,
    pub ending: Ending,
}

/// The remaining events of a log.
pub enum Events<'a> {
    File(Reader),
    Memory(&'a ProcessLog, std::slice::Iter<'a, Event>),
}

impl<'a> Process<'a> {
    pub fn events(&self) -> Result<Events<'a>, Finding> {
        match self.in_memory {
            Some(log) => Ok(Events::Memory(log, log.events.iter())),
            None => Reader::open(&self.path).map(Events::File),
        }
    }
}

impl<'a> Events<'a> {
    /// Returns the next event. The last event of a log is its end marker.
    pub fn next(&mut self) -> Result<Cow<'a, Event>, Finding> {
        match self {
            Self::File(reader) => reader.next().map(Cow::Owned),
            Self::Memory(log, rest) => {
                Ok(rest.next().map_or_else(|| Cow::Owned(log.end()), Cow::Borrowed))
            }
        }
    }
}

/// The result of the first pass, which skips the replicas' steps.
#[derive(Default)]
pub struct Survey<'a> {
    /// The logs, sorted by broker and incarnation.
    pub logs: Vec<Process<'a>>,
    /// For each partition, the metadata log indexes at which any broker logged a controller event.
    pub indexes: BTreeMap<PartitionId, BTreeSet<u64>>,
    /// For each partition, the metadata log index from which the controller may elect a leader by
    /// comparing logs.
    pub by_logs: BTreeMap<PartitionId, u64>,
    /// The metadata log index from which each partition has the rules of metadata version 3.
    pub safeguarded: BTreeMap<PartitionId, u64>,
    /// The same for metadata version 4.
    pub with_starts: BTreeMap<PartitionId, u64>,
    /// The event that gives each partition the rules of metadata version 5.
    pub with_horizon: BTreeMap<PartitionId, KeepsStarts>,
    /// The brokers that have registered, with the first line that says so.
    registered: BTreeMap<BrokerId, Finding>,
    /// The prefix that all topic ids of the cluster share, and the first log that showed it.
    cluster: Option<([u8; 8], PathBuf)>,
    /// The broker epoch of the log that is being read.
    broker_epoch: Option<BrokerEpoch>,
}

impl<'a> Survey<'a> {
    pub fn of_files(paths: &[PathBuf]) -> Result<Self, Finding> {
        let mut survey = Self::default();
        for path in paths {
            let reader = Reader::open(path)?;
            let Header { broker, incarnation, .. } = reader.header()?;
            let ending = reader.skim(|event, line| survey.note(event, path, line))?;
            let (path, in_memory, broker_epoch) = (path.clone(), None, survey.broker_epoch.take());
            survey.logs.push(Process {
                path,
                in_memory,
                broker,
                incarnation,
                broker_epoch,
                ending,
            });
        }
        survey.complete()
    }

    pub fn of_memory(logs: &'a [ProcessLog]) -> Result<Self, Finding> {
        let name = |log: &ProcessLog| PathBuf::from(file_name(log.broker, log.incarnation));
        let (mut survey, mut logs) = (Self::default(), logs.iter().collect::<Vec<_>>());
        logs.sort_by_cached_key(|log| name(log));
        for log in logs {
            let (path, &ProcessLog { broker, incarnation, ending, .. }) = (name(log), log);
            (2..).zip(&log.events).try_for_each(|(line, event)| survey.note(event, &path, line))?;
            let (in_memory, broker_epoch) = (Some(log), survey.broker_epoch.take());
            survey.logs.push(Process {
                path,
                in_memory,
                broker,
                incarnation,
                broker_epoch,
                ending,
            });
        }
        survey.complete()
    }

    /// Fails if a log is missing.
    fn complete(mut self) -> Result<Self, Finding> {
        self.logs.sort_by_key(|log| (log.broker, log.incarnation));
        for logs in self.logs.chunk_by(|one, other| one.broker == other.broker) {
            self.registered.remove(&logs[0].broker);
            if let Some((expected, log)) = (1..).zip(logs).find(|(n, log)| log.incarnation != *n) {
                let Process { path, broker, incarnation, .. } = log;
                let what = format!(
                    "incarnation {incarnation} of broker {broker}, expected {expected}; name each \
                     log of one run once"
                );
                return Err(Finding { file: path.clone(), line: 1, what });
            }
        }
        self.registered.pop_first().map_or(Ok(self), |(_, missing)| Err(missing))
    }

    fn note(&mut self, event: &Event, path: &Path, line: u64) -> Result<(), Finding> {
        let finding = |what| Finding { file: path.to_owned(), line, what };
        let brokers = match event {
            Event::Line(Line::Restored(it)) => {
                self.broker_epoch.get_or_insert(it.broker_epoch);
                return Ok(());
            }
            &Event::RecoversByLogs((of, index)) => {
                self.by_logs.entry(of).or_insert(index);
                return Ok(());
            }
            &Event::RecordsStarts((of, index)) => {
                self.with_starts.entry(of).or_insert(index);
                return Ok(());
            }
            &Event::KeepsStarts(upgrade) => {
                self.with_horizon.entry(upgrade.of).or_insert(upgrade);
                return Ok(());
            }
            &Event::Safeguarded((of, index)) => {
                self.safeguarded.entry(of).or_insert(index);
                return Ok(());
            }
            Event::Line(Line::Created { shows, .. }) => {
                shows.image.brokers.keys().copied().collect()
            }
            Event::Line(Line::Decided(Decision {
                took: ControllerInput::Register { broker, .. },
                ..
            })) => vec![*broker],
            Event::Reassigned(it) if it.target.as_ref().is_some_and(|it| it.len() > MAX_TARGET) => {
                let what = format!("the judge cannot follow more than {MAX_TARGET} replicas here");
                return Err(finding(format!("{what}; reassign to fewer")));
            }
            Event::Line(Line::Decided(_) | Line::Deleted { .. })
            | Event::Reassigned(_)
            | Event::FlushConfirmed(_)
            | Event::Checked(_)
            | Event::Recovering(_) => Vec::new(),
            Event::Line(Line::Unmodelled { of: (topic, index), how }) => {
                let how = super::json(how).replace('"', "");
                return Err(finding(format!(
                    "partition {index} of topic {topic} was {how}, which the judge cannot follow; \
                     log a run without that"
                )));
            }
            Event::Line(Line::End { .. }) => {
                return Err(finding("an end marker among the events; remove it".to_owned()));
            }
            _ => return Ok(()),
        };
        let (of, index) = event.partition().zip(event.index()).expect("it is a controller's");
        let nonce = *of.0.0.first_chunk().expect("an id has 16 bytes");
        let (cluster, first) = self.cluster.get_or_insert_with(|| (nonce, path.to_owned()));
        if *cluster != nonce {
            let first = first.display();
            return Err(finding(format!("{first} is from another cluster; name one run")));
        }
        self.indexes.entry(of).or_default().insert(index);
        for broker in brokers {
            self.registered.entry(broker).or_insert_with(|| {
                finding(format!("broker {broker} has no log; put all logs in one folder"))
            });
        }
        if self.registered.len() > MAX_BROKERS {
            return Err(finding(format!("more than {MAX_BROKERS} brokers; run fewer")));
        }
        Ok(())
    }
}

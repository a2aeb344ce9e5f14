//! A first pass over a run's logs, which checks that they are complete and from one cluster.
//!
//! It also collects what the second pass must know in advance: the metadata log indexes of each
//! partition's controller steps, and of its upgrades.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use klog::controller::ControllerInput;
use klog::process_log::event::KeepsStarts;
use klog::process_log::line::{Decision, Ending, Header, Line};
use klog::process_log::{Event, PartitionId, file_name};
use klog::types::{BrokerEpoch, BrokerId};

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
            Self::Memory(log, remaining) => match remaining.next() {
                Some(event) => Ok(Cow::Borrowed(event)),
                None => Ok(Cow::Owned(log.end())),
            },
        }
    }
}

/// When a partition got the rules of each metadata version, if it did.
#[derive(Clone, Copy, Default)]
pub struct Upgrades {
    /// The metadata log index from which the controller may elect a leader by comparing logs.
    pub by_logs: Option<u64>,
    /// The metadata log index from which the rules of metadata version 3 apply.
    pub safeguarded: Option<u64>,
    /// The same for metadata version 4.
    pub with_starts: Option<u64>,
    /// The event that enables the rules of metadata version 5.
    pub with_horizon: Option<KeepsStarts>,
}

/// The result of the first pass, which skips the replicas' steps.
#[derive(Default)]
pub struct Survey<'a> {
    /// The logs, sorted by broker and incarnation.
    pub logs: Vec<Process<'a>>,
    /// For each partition, the metadata log indexes at which any broker logged a controller event.
    pub indexes: BTreeMap<PartitionId, BTreeSet<u64>>,
    pub upgrades: BTreeMap<PartitionId, Upgrades>,
    /// The brokers that have registered, each with the finding to report if it has no log.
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

            survey.logs.push(Process {
                path: path.clone(),
                in_memory: None,
                broker,
                incarnation,
                broker_epoch: survey.broker_epoch.take(),
                ending,
            });
        }
        survey.complete()
    }

    pub fn of_memory(logs: &'a [ProcessLog]) -> Result<Self, Finding> {
        let name = |log: &ProcessLog| PathBuf::from(file_name(log.broker, log.incarnation));
        let mut logs: Vec<_> = logs.iter().collect();
        // Use the order of the files, so that both kinds of log yield the same first finding.
        logs.sort_by_cached_key(|log| name(log));

        let mut survey = Self::default();
        for log in logs {
            let path = name(log);
            // Line 1 of the file would be its header.
            for (line, event) in (2..).zip(&log.events) {
                survey.note(event, &path, line)?;
            }

            survey.logs.push(Process {
                path,
                in_memory: Some(log),
                broker: log.broker,
                incarnation: log.incarnation,
                broker_epoch: survey.broker_epoch.take(),
                ending: log.ending,
            });
        }
        survey.complete()
    }

    /// Fails if a log is missing.
    fn complete(mut self) -> Result<Self, Finding> {
        self.logs.sort_by_key(|log| (log.broker, log.incarnation));
        for logs in self.logs.chunk_by(|one, other| one.broker == other.broker) {
            self.registered.remove(&logs[0].broker);
            let mut numbered = (1..).zip(logs);
            if let Some((expected, log)) = numbered.find(|(number, log)| log.incarnation != *number)
            {
                let Process { path, broker, incarnation, .. } = log;
                let what = format!(
                    "incarnation {incarnation} of broker {broker}, expected {expected}; name each \
                     log of one run once"
                );
                return Err(Finding { file: path.clone(), line: 1, what });
            }
        }

        match self.registered.pop_first() {
            Some((_, has_no_log)) => Err(has_no_log),
            None => Ok(self),
        }
    }

    /// Records what the later pass needs to know of an event in advance. Fails at an event that the
    /// judge cannot follow.
    fn note(&mut self, event: &Event, path: &Path, line: u64) -> Result<(), Finding> {
        let finding = |what| Finding { file: path.to_owned(), line, what };
        match event {
            // The process has opened a replica, which shows its broker epoch.
            Event::Line(Line::Restored(restored)) => {
                self.broker_epoch.get_or_insert(restored.broker_epoch);
            }
            // The next four events mark the upgrades to metadata versions 2 to 5. Each broker logs
            // them. The first is kept, and the later pass compares the others with it.
            &Event::RecoversByLogs((partition, index)) => {
                self.upgrades.entry(partition).or_default().by_logs.get_or_insert(index);
            }
            &Event::Safeguarded((partition, index)) => {
                self.upgrades.entry(partition).or_default().safeguarded.get_or_insert(index);
            }
            &Event::RecordsStarts((partition, index)) => {
                self.upgrades.entry(partition).or_default().with_starts.get_or_insert(index);
            }
            &Event::KeepsStarts(upgrade) => {
                self.upgrades.entry(upgrade.of).or_default().with_horizon.get_or_insert(upgrade);
            }

            Event::Reassigned(reassigned)
                if reassigned.target.as_ref().is_some_and(|target| target.len() > MAX_TARGET) =>
            {
                let what = format!("the judge cannot follow more than {MAX_TARGET} replicas here");
                return Err(finding(format!("{what}; reassign to fewer")));
            }
            Event::Line(Line::Created { .. } | Line::Decided(_) | Line::Deleted { .. })
            | Event::Reassigned(_)
            | Event::FlushConfirmed(_)
            | Event::Checked(_)
            | Event::Recovering(_) => self.note_controller_step(event, path, line)?,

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
            _ => {}
        }
        Ok(())
    }

    /// Records the metadata log index of a controller's step, and the brokers that it registers.
    fn note_controller_step(
        &mut self,
        event: &Event,
        path: &Path,
        line: u64,
    ) -> Result<(), Finding> {
        let finding = |what| Finding { file: path.to_owned(), line, what };
        let (partition, index) =
            event.partition().zip(event.index()).expect("it is a controller's");

        // All topic ids of one cluster begin with the same 8 bytes.
        let (topic_id, _) = partition;
        let prefix = *topic_id.0.first_chunk().expect("an id has 16 bytes");
        let (cluster, first) = self.cluster.get_or_insert_with(|| (prefix, path.to_owned()));
        if *cluster != prefix {
            let first = first.display();
            return Err(finding(format!("{first} is from another cluster; name one run")));
        }
        self.indexes.entry(partition).or_default().insert(index);

        let brokers = match event {
            Event::Line(Line::Created { shows, .. }) => {
                shows.image.brokers.keys().copied().collect()
            }
            Event::Line(Line::Decided(Decision {
                took: ControllerInput::Register { broker, .. },
                ..
            })) => vec![*broker],
            _ => Vec::new(),
        };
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

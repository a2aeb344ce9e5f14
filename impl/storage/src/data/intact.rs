//! Determines which logs are intact (rule D3).
//!
//! After a clean shutdown every log is intact. After a crash, each recovered log is compared with
//! the entry that the previous process noted for it (`acknowledged.rs`). The broker reports the
//! intact logs when it registers, and the controller treats those replicas as cleanly shut down
//! (rule Y1).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use klog_core::types::BrokerEpoch;

use super::acknowledged::{Acknowledged, Entry, Former};
use super::layout::TopicPartition;
use super::{LogDirs, Started, Surveyed};
use crate::disk::DiskError;

const SHORTER: &str = "records are gone";

/// Evidence gathered before recovery changes the files. For each log it holds the entry that the
/// last process left in memory, or the reason why no entry can be trusted.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The broker epoch of the process that wrote the entries, if they can be trusted.
    epoch: Option<BrokerEpoch>,
    logs: BTreeMap<TopicPartition, Result<Entry, &'static str>>,
}

/// The logs that a broker reports as intact when it registers, meaning that they have every record
/// that its previous incarnation acknowledged.
pub struct Intact {
    /// The broker epoch of the previous incarnation, or `None` if no log is intact.
    pub epoch: Option<BrokerEpoch>,
    /// The logs that may have lost records, grouped by reason.
    pub doubted: BTreeMap<&'static str, Vec<TopicPartition>>,
    /// The intact logs.
    logs: BTreeSet<TopicPartition>,
}

impl Evidence {
    /// Withdraws the evidence for every log.
    pub fn distrust(&mut self, why: &'static str) {
        self.logs.values_mut().for_each(|entry| *entry = Err(why));
    }

    /// Looks up each log's entry. A log whose scan found a loss has none that can be trusted.
    pub fn gather(
        former: Result<Former, &'static str>,
        surveyed: &BTreeMap<TopicPartition, Surveyed>,
    ) -> Self {
        let entry = |name, log: &Surveyed| {
            let former = former.as_ref().map_err(|doubt| *doubt)?;
            let entry = former.entry(name, &log.disk)?;
            if log.survey.losses.is_empty() { Ok(entry) } else { Err(SHORTER) }
        };
        let logs = surveyed.iter().map(|(name, log)| (name.clone(), entry(name, log))).collect();

        let epoch = former.ok().map(|former| former.epoch);
        Self { epoch, logs }
    }
}

impl Intact {
    /// Returns the same findings, but with every log doubted.
    #[must_use]
    pub fn withdrawn(&self, why: &'static str) -> Self {
        let mut doubted = self.doubted.clone();
        if !self.logs.is_empty() {
            doubted.insert(why, self.logs.iter().cloned().collect());
        }
        Self { epoch: None, doubted, logs: BTreeSet::new() }
    }

    pub fn has(&self, name: &TopicPartition) -> bool {
        self.logs.contains(name)
    }
}

impl LogDirs {
    /// Determines which recovered logs still have every acknowledged record, and notes that for the
    /// next startup, in case the broker stops before it has registered. Returns the findings, and
    /// the new file of entries, which this process goes on to update.
    pub fn vouch(&self, started: &Started) -> Result<(Intact, Arc<Acknowledged>), DiskError> {
        let Started { clean_shutdown, evidence, .. } = started;

        // Only an intact log gets an entry in the new file. After a clean shutdown that entry
        // describes the whole log. After a crash it is the old one, provided that `is_in` holds:
        // the recovered log is at least as long and as large, and has the same leader epoch at the
        // entry's end. Every other log is listed in `doubted`, under the reason.
        let mut entries = BTreeMap::new();
        let mut doubted = BTreeMap::<_, Vec<_>>::new();
        for (name, opened) in &started.logs {
            let entry = match evidence.logs[name] {
                _ if clean_shutdown.is_some() => Entry::whole(name, &opened.log),
                Ok(entry) if entry.is_in(&opened.log) => Some(entry),
                Ok(_) => {
                    doubted.entry(SHORTER).or_default().push(name.clone());
                    None
                }
                Err(reason) => {
                    doubted.entry(reason).or_default().push(name.clone());
                    None
                }
            };
            if let Some(entry) = entry {
                entries.insert(name.clone(), entry);
            }
        }

        // After a crash, the previous broker epoch is reported only along with an intact log.
        let epoch = match *clean_shutdown {
            Some(epoch) => Some(epoch),
            None if entries.is_empty() => None,
            None => evidence.epoch,
        };
        let logs = match clean_shutdown {
            Some(_) => started.logs.keys().cloned().collect(),
            None => entries.keys().cloned().collect(),
        };
        let intact = Intact { epoch, doubted, logs };

        let acknowledged = Acknowledged::create(&self.folders[0].root, entries)?;
        // The entries count only once `begin` has written the broker epoch that they belong to.
        // Until this process has registered, that is still the previous one. After a clean shutdown
        // no header is needed yet, because the marker is still there and covers every log. If the
        // write fails, `revoke` voids the file, and the next start doubts every log.
        if clean_shutdown.is_none()
            && let Some(epoch) = epoch
        {
            acknowledged.begin(epoch).inspect_err(|_| acknowledged.revoke())?;
        }
        Ok((intact, acknowledged))
    }
}

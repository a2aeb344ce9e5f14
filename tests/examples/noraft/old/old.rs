//! What the adapter uses, and older releases lack. A release's own public method takes precedence.
#![allow(dead_code, reason = "each release lacks something else")]

use noraft::*;

pub trait OldEntries {
    fn since(&self, position: LogPosition) -> Option<LogEntries>;
}

impl OldEntries for LogEntries {
    fn since(&self, position: LogPosition) -> Option<LogEntries> {
        let rest = self.iter_with_positions().filter(|(at, _)| at.index > position.index);
        self.contains(position).then(|| LogEntries::from_iter(position, rest.map(|it| it.1)))
    }
}

pub trait OldLog {
    fn append_suffix(&mut self, suffix: &LogEntries) -> bool;
    fn get_position_and_config(&self, index: LogIndex) -> Option<(LogPosition, ClusterConfig)>;
}

impl OldLog for Log {
    fn append_suffix(&mut self, suffix: &LogEntries) -> bool {
        if !self.entries().contains(suffix.prev_position()) {
            return false;
        }
        let mut entries = up_to(self, suffix.prev_position().index).entries().clone();
        entries.extend(suffix.iter());
        *self = Log::new(self.snapshot_config().clone(), entries);
        true
    }

    fn get_position_and_config(&self, index: LogIndex) -> Option<(LogPosition, ClusterConfig)> {
        let log = up_to(self, index);
        Some((log.last_position(), log.latest_config().clone()))
    }
}

fn up_to(log: &Log, index: LogIndex) -> Log {
    let mut entries = log.entries().clone();
    entries.truncate((index.get() - log.snapshot_position().index.get()) as usize);
    Log::new(log.snapshot_config().clone(), entries)
}

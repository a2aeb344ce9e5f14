//! When each partition next needs its timers, so that a shard never visits the idle ones.

use std::collections::{BTreeMap, BTreeSet};

use crate::process_log::PartitionId;

/// At most one alarm for each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Alarms {
    by_time: BTreeSet<(i64, PartitionId)>,
    by_partition: BTreeMap<PartitionId, i64>,
}

impl Alarms {
    /// Sets a partition's alarm, unless it has an earlier one.
    pub fn set(&mut self, id: PartitionId, at_ms: i64) {
        if self.by_partition.get(&id).is_some_and(|earlier_ms| *earlier_ms <= at_ms) {
            return;
        }
        self.cancel(id);
        self.by_partition.insert(id, at_ms);
        self.by_time.insert((at_ms, id));
    }

    pub fn cancel(&mut self, id: PartitionId) {
        if let Some(at_ms) = self.by_partition.remove(&id) {
            self.by_time.remove(&(at_ms, id));
        }
    }

    /// Returns the time of the first alarm.
    pub fn due_ms(&self) -> Option<i64> {
        self.by_time.first().map(|(at_ms, _)| *at_ms)
    }

    /// Removes the alarms that are due, and returns their partitions.
    pub fn take_due(&mut self, now_ms: i64) -> Vec<PartitionId> {
        let due = self.by_time.iter().take_while(|(at_ms, _)| *at_ms <= now_ms);
        let ids: Vec<_> = due.map(|(_, id)| *id).collect();
        for id in &ids {
            self.cancel(*id);
        }
        ids
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::TopicId;

    #[test]
    fn a_partition_keeps_only_its_earliest_alarm() {
        let [one, other] = [0, 1].map(|index| (TopicId([1; 16]), index));
        let mut alarms = Alarms::default();
        for (id, at_ms) in [(one, 30), (other, 20), (one, 10), (other, 40)] {
            alarms.set(id, at_ms);
        }

        assert_eq!(alarms.due_ms(), Some(10));
        assert_eq!(alarms.take_due(19), [one]);
        assert_eq!(alarms.take_due(99), [other]);
        assert_eq!(alarms, Alarms::default());
    }
}

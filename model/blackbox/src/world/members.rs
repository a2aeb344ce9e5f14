//! Who belongs to a cluster that runs its own elections. A set has one [`bit`] for each broker.

use klog_trace::action::Node;

use super::{State, World, bit};

pub(super) fn set_of(brokers: &[Node]) -> u8 {
    brokers.iter().fold(0, |set, broker| set | bit(*broker))
}

impl World<'_> {
    /// The voters, as a broker sees them.
    pub fn voters(&self, state: &State, broker: Node) -> u8 {
        let all = (1 << self.size.brokers) - 1;
        self.view(state, broker).status.voters.as_deref().map_or(all, set_of)
    }

    /// Those who should have the log: as the leader sees them, or else as any broker does.
    pub fn members(&self, state: &State) -> u8 {
        let seen_by = |broker| {
            let status = &self.view(state, broker).status;
            let others = set_of(&status.outgoing) | set_of(&status.learners);
            (self.voters(state, broker) | others) & !set_of(&status.witnesses)
        };
        let by_any = || self.ids().fold(0, |set, broker| set | seen_by(broker));
        self.leader(state).map_or_else(by_any, seen_by)
    }

    /// Whether the cluster must do without these brokers: they are a minority in every broker's
    /// eyes, and no more than the replica tolerates.
    pub fn tolerates(&self, state: &State, down: u8) -> bool {
        let is_minority =
            |voters: u8| 2 * (voters & down).count_ones() < voters.count_ones().max(1);
        self.oracle.wants.tolerates.is_none_or(|most| down.count_ones() <= most.into())
            && self.ids().all(|broker| {
                is_minority(self.voters(state, broker))
                    && is_minority(set_of(&self.view(state, broker).status.outgoing))
            })
    }
}

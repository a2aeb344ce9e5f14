//! The broker registry that the controllers of all partitions have in common.

use super::{Controller, Elr, UncleanElection};
use crate::replica::io::PartitionImage;
use crate::types::{BrokerEpoch, BrokerId, Epoch};
use std::collections::BTreeSet;

impl Controller {
    /// Creates a controller without replicas, which only keeps the broker registry. Each
    /// partition's controller has its own copy of the registry. The copies agree because every
    /// input about a broker goes to all controllers.
    ///
    /// It is at metadata version 1, where every metadata log begins, and so are its partitions.
    pub fn registry() -> Self {
        let mut registry = Self::at_version_1(vec![BrokerId(0)], 1, Elr::On);
        registry.brokers.clear();
        registry.last_epoch = BrokerEpoch(0);
        let partition = &mut registry.partition;
        partition.leader = None;
        partition.replicas = Vec::new();
        partition.isr = BTreeSet::new();
        registry
    }

    /// Removes a fenced broker from the registry.
    pub fn forget(&mut self, broker: BrokerId) {
        self.brokers.remove(&broker);
    }

    /// Creates a partition on this registry's brokers. Its active replicas form the ISR, and the
    /// first of them leads epoch 0. Returns `None` if no replica is active.
    pub fn new_partition(&self, replicas: Vec<BrokerId>, min_isr: u32) -> Option<Self> {
        let active = || replicas.iter().copied().filter(|id| self.is_active(*id));
        let leader = Some(active().next()?);
        let isr = active().collect();
        let partition =
            PartitionImage { leader, isr, ..Self::new(replicas, min_isr, self.elr).partition };
        Some(Self { partition, ..self.clone() })
    }

    /// Creates a partition whose only replica has a log from another cluster. `broker` becomes the
    /// leader when it is next unfenced, in a leader epoch above `epoch`.
    #[must_use]
    pub fn adopted_partition(&self, broker: BrokerId, min_isr: u32, epoch: Epoch) -> Self {
        let partition = PartitionImage {
            leader: None,
            leader_epoch: epoch,
            isr: BTreeSet::new(),
            elr: BTreeSet::from([broker]),
            last_leader: Some(broker),
            ..Self::new(vec![broker], min_isr, self.elr).partition
        };
        Self { partition, ..self.clone() }
    }

    /// Whether eligible leader replicas are kept, and whether an election may be unclean.
    pub fn policy(&self) -> (Elr, UncleanElection) {
        (self.elr, self.unclean)
    }
}

//! Metadata version 5, in which the controller forgets no epoch start that a replica needs, and a
//! broker can be fenced in single partitions.
//!
//! Each partition's controller has its own copy of the brokers' states, so a broker with a full
//! disk can be fenced there alone.

use std::collections::BTreeSet;
use std::num::NonZero;

use serde::{Deserialize, Serialize};

use super::Metadata;
use crate::controller::{Controller, ControllerInput};
use crate::process_log::{PartitionId, Recorder};
use crate::replica::io::BrokerState;
use crate::types::{BrokerEpoch, BrokerId};

/// A command of metadata version 5. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum CommandV5 {
    /// Upgrades the cluster to metadata version 5. The command carries the number of starts that
    /// each partition keeps, because every broker must compute the same metadata.
    Begin {
        kept_starts: NonZero<u8>,
    },
    /// Fences an active broker in these partitions only. Each of their controllers takes the same
    /// step as if the broker's session had expired.
    FenceReplicas(Replicas),
    UnfenceReplicas(Replicas),
}

/// Some replicas of one incarnation of a broker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replicas {
    pub broker: BrokerId,
    pub epoch: BrokerEpoch,
    pub partitions: BTreeSet<PartitionId>,
}

/// Whether an input about a broker changes nothing in this partition, because the broker was fenced
/// or unfenced there alone. The model has no such step.
pub(super) fn is_moot(controller: &Controller, input: &ControllerInput) -> bool {
    let is_fenced = |broker| {
        controller.brokers().get(broker).is_some_and(|image| image.state == BrokerState::Fenced)
    };
    match input {
        ControllerInput::SessionExpired { broker } | ControllerInput::ShutDown { broker, .. } => {
            is_fenced(broker)
        }
        ControllerInput::Unfence { broker, .. } => !is_fenced(broker),
        _ => false,
    }
}

impl Metadata {
    pub(super) fn apply_v5(&mut self, command: CommandV5, recorder: Option<&Recorder>) {
        match command {
            CommandV5::Begin { kept_starts } if self.version < 5 => {
                self.version = 5;
                self.kept_starts = Some(kept_starts);
                self.keep_starts(self.partition_ids(), recorder);
            }
            CommandV5::Begin { .. } => {}
            CommandV5::FenceReplicas(replicas) => {
                let input = ControllerInput::SessionExpired { broker: replicas.broker };
                self.step_replicas(&replicas, &input, recorder);
            }
            CommandV5::UnfenceReplicas(replicas @ Replicas { broker, epoch, .. }) => {
                self.step_replicas(
                    &replicas,
                    &ControllerInput::Unfence { broker, epoch },
                    recorder,
                );
            }
        }
    }

    /// Passes an input to the controllers of these replicas, if their broker is still active.
    fn step_replicas(
        &mut self,
        replicas: &Replicas,
        input: &ControllerInput,
        recorder: Option<&Recorder>,
    ) {
        // `is` also fails for an earlier broker epoch. So a late command can neither affect a
        // restarted broker, nor unfence a replica of a broker whose session has ended.
        if self.is(replicas.broker, replicas.epoch, |state| state == BrokerState::Active) {
            for id in &replicas.partitions {
                self.step(*id, input, recorder);
            }
        }
    }

    /// Enables rules EP4 to EP6 for these partitions, if the cluster is at metadata version 5.
    pub(super) fn keep_starts(&mut self, ids: Vec<PartitionId>, recorder: Option<&Recorder>) {
        // This is `None` below version 5.
        let Some(kept) = self.kept_starts else { return };
        let index = self.index;
        for id in ids {
            let controller = self.controller_mut(id).expect("it exists");
            *controller = controller.clone().with_kept_starts(kept);
            if let Some(recorder) = recorder
                && controller.epoch_starts().is_some()
            {
                recorder.of(id).keeps_starts(index, kept);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::metadata::{Command, Placement, Reply};
    use crate::server::settings::TopicConfig;

    #[test]
    fn a_broker_that_is_fenced_in_one_partition_keeps_the_others() {
        let [one, two] = [1, 2].map(BrokerId);
        let mut metadata = Metadata::default();
        let mut apply = |command| metadata.apply(metadata.index + 1, command, None).unwrap();
        let [epoch, _] = [one, two].map(|broker| {
            let register = Command::Register {
                broker,
                incarnation: 0,
                listeners: [].into(),
                clean_shutdown: None,
            };
            let Reply::Registered(epoch) = apply(register) else { panic!("it is refused") };
            apply(Command::Unfence { broker, epoch });
            epoch
        });

        // Both brokers are active. Broker 1 leads both partitions of a topic.
        let placement = Placement::Assigned(vec![vec![one, two]; 2]);
        let config = TopicConfig::default();
        let create = Command::CreateTopic { name: "t".to_owned(), placement, config };
        let Reply::Created(topic) = apply(create) else { panic!("it is refused") };

        // Broker 1 is fenced in partition 1 only, and then unfenced. Each result has a partition's
        // leader, and the state of broker 1 in that partition.
        let replicas = Replicas { broker: one, epoch, partitions: [(topic, 1)].into() };
        let mut leaders_after = |command| {
            metadata.apply_v5(command, None);
            let partitions = &metadata.topic(topic).unwrap().partitions;
            let leader_and_state = |index: usize| {
                let controller: &Controller = &partitions[index];
                (controller.partition().leader, controller.brokers()[&one].state)
            };
            [0, 1].map(leader_and_state)
        };
        let active = BrokerState::Active;
        let fenced = BrokerState::Fenced;
        assert_eq!(
            leaders_after(CommandV5::FenceReplicas(replicas.clone())),
            [(Some(one), active), (Some(two), fenced)]
        );
        assert_eq!(
            leaders_after(CommandV5::UnfenceReplicas(replicas)),
            [(Some(one), active), (Some(two), active)]
        );
    }
}

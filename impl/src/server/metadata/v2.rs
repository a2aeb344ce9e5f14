//! The commands that exist from metadata version 2 on.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Edits, FENCED, Metadata, Placement, Profile, Refusal, Reply, refuse};
use crate::controller::{ControllerInput, RecoveryInput};
use crate::process_log::{PartitionId, Recorder};
use crate::server::settings::Endpoint;
use crate::types::{BrokerEpoch, BrokerId, ErrorCode};
use crate::wire::TopicId;

/// A command of metadata version 2. A proposer may retry one whose outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum CommandV2 {
    /// Upgrades the cluster to metadata version 2.
    Begin,
    /// Like [`Command::Register`](super::Command::Register), but adds `not_intact` and `replaces`.
    Register {
        broker: BrokerId,
        incarnation: u64,
        listeners: BTreeMap<String, Endpoint>,
        clean_shutdown: Option<BrokerEpoch>,
        /// The partitions that may have lost records, even if `clean_shutdown` is set.
        not_intact: BTreeSet<PartitionId>,
        /// The latest broker epoch that the sender knows. It is used to reject a delayed command
        /// from a dead process.
        replaces: Option<BrokerEpoch>,
    },
    /// Removes a fenced broker that has no replicas, so that no new partition is assigned to it.
    Unregister {
        broker: BrokerId,
    },
    /// Reports the state of replicas' logs for leaderless partitions (rule Y4), or forces elections
    /// (rule Y8). Each partition appears once, and stale inputs are skipped.
    Recover(Vec<(PartitionId, RecoveryInput)>),
    Announce {
        broker: BrokerId,
        profile: Profile,
    },
    /// Creates a topic that inherits every setting not in `edits`.
    CreateTopic {
        name: String,
        placement: Placement,
        edits: Edits,
    },
    /// Applies all edits or none. Without a topic, it edits the cluster defaults.
    Configure {
        topic: Option<TopicId>,
        edits: Edits,
    },
    /// Moves several leaders, skipping the moves that are not possible.
    MoveLeaders(Vec<(PartitionId, BrokerId)>),
}

impl Metadata {
    pub(super) fn apply_v2(
        &mut self,
        command: CommandV2,
        recorder: Option<&Recorder>,
    ) -> Result<Reply, Refusal> {
        match command {
            CommandV2::Begin if self.version < 2 => {
                self.version = 2;
                let ids: Vec<_> = self.topics().flat_map(|topic| topic.partition_ids()).collect();
                self.recover_by_logs(ids, recorder);
            }
            CommandV2::Begin => {}
            CommandV2::Recover(inputs) => {
                for (id, input) in inputs {
                    self.recover(id, &input, recorder);
                }
            }
            CommandV2::Register {
                broker,
                incarnation,
                listeners,
                clean_shutdown,
                not_intact,
                replaces,
            } => {
                let advertised = (incarnation, listeners);

                // If the sender does not know the current registration, a later process has
                // overtaken it. For example, a process proposes this command and dies, its
                // successor registers, and only then is the command committed. A retry of a
                // successful registration does not know the current one either, but must get its
                // epoch again.
                let is_late = self.brokers().get(&broker).map(|image| image.epoch) != replaces;
                let is_retry = self.advertised.get(&broker) == Some(&advertised);
                if is_late && !is_retry {
                    let message = "another incarnation has registered meanwhile";
                    return refuse(ErrorCode::DuplicateBrokerRegistration, message);
                }
                return self.register(broker, advertised, clean_shutdown, &not_intact, recorder);
            }
            CommandV2::Unregister { broker } => {
                self.unregister(broker)?;
                // Drop its profile too, so that its topic defaults no longer count.
                self.announce(broker, None, recorder);
            }
            CommandV2::Announce { broker, profile } => {
                self.announce(broker, Some(profile), recorder);
            }
            CommandV2::CreateTopic { name, placement, edits } => {
                return self.create_inheriting(&name, placement, &edits, recorder);
            }
            CommandV2::Configure { topic: Some(id), edits } => {
                self.edit_topic(id, &edits, recorder)?;
            }
            CommandV2::Configure { topic: None, edits } => self.edit_defaults(&edits, recorder)?,
            CommandV2::MoveLeaders(moves) => {
                for (id, to) in moves {
                    self.step(id, &ControllerInput::MoveLeader { to }, recorder);
                }
            }
        }
        Ok(Reply::Done)
    }

    /// Lets these partitions elect a leader by comparing the replicas' logs (rule Y3), if the
    /// cluster is at metadata version 2.
    pub(super) fn recover_by_logs(
        &mut self,
        ids: impl IntoIterator<Item = PartitionId>,
        recorder: Option<&Recorder>,
    ) {
        if self.version < 2 {
            return;
        }

        let index = self.index;
        for id in ids {
            let controller = self.controller_mut(id).expect("it exists");
            *controller = controller.clone().with_recovery_by_logs();
            if let Some(recorder) = recorder {
                recorder.of(id).recovers_by_logs(index);
            }
        }
    }

    fn recover(&mut self, id: PartitionId, input: &RecoveryInput, recorder: Option<&Recorder>) {
        let index = self.index;
        let Some(controller) = self.controller_mut(id) else { return };
        let mut effects = Vec::new();
        // The controller returns false for a stale input, which changes nothing.
        if !controller.recover(input.clone(), &mut effects) {
            return;
        }

        if let Some(recorder) = recorder {
            recorder.of(id).recovering(index, input, &effects, controller);
        }
        // `note_election` records an election as unclean if the leader is not in `eligible`. That
        // list is empty here, so any leader that this elects counts as unclean. But only a forced
        // election may lose records.
        let is_forced = matches!(input, RecoveryInput::ElectAnyway);
        let eligible = [];
        self.note_election(id, &eligible, is_forced);
    }

    fn unregister(&mut self, broker: BrokerId) -> Result<(), Refusal> {
        let mut hosted = Vec::new();
        for topic in self.topics() {
            for (index, controller) in topic.partitions.iter().enumerate() {
                if controller.partition().replicas.contains(&broker) {
                    hosted.push(format!("{}-{index}", topic.name));
                }
            }
        }
        if let Some((first, others)) = hosted.split_first() {
            let more = others.len();
            let message = format!(
                "broker {broker} is a replica of {first} and {more} more partitions; reassign them \
                 first"
            );
            return refuse(ErrorCode::InvalidRequest, message);
        }
        if self.brokers().get(&broker).is_some_and(|image| image.state != FENCED) {
            let message = format!("broker {broker} still has a session; stop it first");
            return refuse(ErrorCode::InvalidRequest, message);
        }

        self.registry.forget(broker);
        self.advertised.remove(&broker);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dead_process_cannot_register_after_its_successor() {
        let mut metadata = Metadata::default();
        let mut register = |incarnation, replaces: Option<_>| {
            let command = CommandV2::Register {
                broker: BrokerId(1),
                incarnation,
                listeners: BTreeMap::new(),
                clean_shutdown: None,
                not_intact: BTreeSet::new(),
                replaces: replaces.map(BrokerEpoch),
            };
            metadata.apply_v2(command, None).ok()
        };

        // The arguments are a process's random incarnation id, and the broker epoch that it
        // replaces. Process 7 ran before process 8, and process 9 runs after it.
        let registered = |epoch| Some(Reply::Registered(BrokerEpoch(epoch)));
        assert_eq!(register(8, None), registered(1));
        assert_eq!(register(7, None), None, "its predecessor's, which was delayed");
        assert_eq!(register(8, None), registered(1), "its own retry");
        assert_eq!(register(9, Some(1)), registered(2));
    }
}

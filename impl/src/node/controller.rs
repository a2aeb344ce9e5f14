//! The wire protocol layer around the controller, which receives AlterPartition frames and outputs
//! responses and metadata updates.
//!
//! It stands in for the metadata quorum when a trace is replayed on `Node`s.

use super::shell::{self, alter_partition_error, read_request};
use super::{NodeError, Outgoing, Peer};
use crate::controller::{
    CheckInput, Controller, ControllerEffect, ControllerInput, FlushReport, MoveOutcome,
    ReassignmentError, RecoveryInput,
};
use crate::replica::io::{AlterPartitionRequest, AlterPartitionResponse, MetadataImage};
use crate::types::{BrokerEpoch, BrokerId, ErrorCode, PartitionEpoch};
use crate::wire::{self, LeaderRecoveryState, TopicId};

/// An output of a controller step. The caller carries them out in order.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub enum ControllerOutput {
    /// Send this frame to a broker.
    Send(Outgoing),
    /// Give this image to every broker ([`Node::metadata`](super::Node::metadata)). A broker may
    /// miss any image but the last (rule M6).
    Metadata(MetadataImage),
    /// A new incarnation of a broker registered, and got this broker epoch.
    Registered { broker: BrokerId, epoch: BrokerEpoch },
    /// A broker's registration was rejected (rule BR1).
    RegistrationRefused { broker: BrokerId, error: ErrorCode },
    /// The result of an operator's request to move the partition's leadership.
    LeaderMove { to: BrokerId, outcome: MoveOutcome },
}

/// Whether a controller is still the leader of the metadata quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Leadership {
    /// The controller leads the quorum, and its records are committed.
    Active,
    /// The quorum has elected another controller, and this one does not know yet.
    Replaced,
    /// The controller knows that it was replaced, and rejects every request with NOT_CONTROLLER.
    Resigned,
}

/// The controller of one partition, driven by request frames.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ControllerNode {
    controller: Controller,
    leadership: Leadership,
    topic_id: TopicId,
    partition: i32,
}

/// A proposed ISR change, and the recovery state sent with it.
type Proposal = (AlterPartitionRequest, LeaderRecoveryState);

impl ControllerNode {
    /// Wraps the controller of the given partition.
    pub fn new(controller: Controller, topic_id: TopicId, partition: i32) -> Self {
        Self { controller, leadership: Leadership::Active, topic_id, partition }
    }

    /// Simulates the quorum electing another controller without this one's knowledge. None of this
    /// controller's later records is committed.
    pub fn replace(&mut self) {
        self.leadership = Leadership::Replaced;
    }

    /// Whether this controller still leads the quorum.
    pub fn leadership(&self) -> Leadership {
        self.leadership
    }

    /// The protocol core, for inspection.
    pub fn controller(&self) -> &Controller {
        &self.controller
    }

    /// Handles an input that is not a frame: a registration, a session event, time, or an
    /// operator's request.
    pub fn step(&mut self, input: ControllerInput, out: &mut Vec<ControllerOutput>) {
        let result = self.run(input, out);
        assert!(result.is_none(), "a proposal comes as a frame: {result:?}");
    }

    /// Starts, replaces or cancels a reassignment; see [`Controller::reassign`].
    pub fn reassign(
        &mut self,
        target: Option<&[BrokerId]>,
        out: &mut Vec<ControllerOutput>,
    ) -> Result<(), ReassignmentError> {
        let mut result = Ok(());
        self.commit(|controller, effects| result = controller.reassign(target, effects), out);
        if self.leadership == Leadership::Resigned {
            return Err(ReassignmentError::NotController);
        }
        result
    }

    /// See [`Controller::recover`].
    pub fn recover(&mut self, input: RecoveryInput, out: &mut Vec<ControllerOutput>) {
        self.commit(|controller, effects| _ = controller.recover(input, effects), out);
    }

    /// See [`Controller::confirm_flush`].
    pub fn confirm_flush(&mut self, report: FlushReport, out: &mut Vec<ControllerOutput>) {
        self.commit(|controller, effects| _ = controller.confirm_flush(report, effects), out);
    }

    /// See [`Controller::check`].
    pub fn check(&mut self, input: CheckInput, out: &mut Vec<ControllerOutput>) {
        self.commit(|controller, effects| _ = controller.check(input, effects), out);
    }

    /// Handles a broker's request frame. Appends the resulting metadata updates to `out`, then the
    /// response. An error changes nothing.
    pub fn receive(
        &mut self,
        from: BrokerId,
        frame: &[u8],
        out: &mut Vec<ControllerOutput>,
    ) -> Result<(), NodeError> {
        let peer = Peer::Broker(from);
        let (asked, request) = read_request(peer, frame)?;
        let wire::RequestBody::AlterPartition(request) = request else {
            return Err(NodeError::Misplaced { peer, api: request.api() });
        };

        let response =
            self.handle_alter_partition(from, request, out).unwrap_or_else(alter_partition_error);
        out.push(ControllerOutput::Send(shell::response(peer, asked.response(&response))));
        Ok(())
    }

    /// Handles an AlterPartition request. `Err` rejects the whole request.
    fn handle_alter_partition(
        &mut self,
        from: BrokerId,
        request: wire::AlterPartitionRequest,
        out: &mut Vec<ControllerOutput>,
    ) -> Result<wire::AlterPartitionResponse, ErrorCode> {
        if self.leadership == Leadership::Resigned {
            return Err(ErrorCode::NotController);
        }

        let (own_proposal, mut topics) = self.split(request);
        if let Some((proposal, recovery)) = own_proposal {
            // An uncleanly elected leader counts as recovered at once (rule O5), so `Recovering` is
            // invalid.
            let result = match recovery {
                LeaderRecoveryState::Recovered => {
                    let input = ControllerInput::AlterPartition { from, request: proposal };
                    // There is no response if this step has made the controller resign.
                    self.run(input, out).ok_or(ErrorCode::NotController)?
                }
                LeaderRecoveryState::Recovering => {
                    AlterPartitionResponse::Refused(ErrorCode::InvalidRequest)
                }
            };
            // A stale broker epoch fails the whole request, and any other error only its partition.
            if result == AlterPartitionResponse::Refused(ErrorCode::StaleBrokerEpoch) {
                return Err(ErrorCode::StaleBrokerEpoch);
            }
            add_to_topic(&mut topics, self.topic_id, partition_result(self.partition, result));
        }
        Ok(wire::AlterPartitionResponse { throttle_time_ms: 0, error: ErrorCode::None, topics })
    }

    /// Runs one step. The response to a proposal is returned instead of being appended to `out`.
    fn run(
        &mut self,
        input: ControllerInput,
        out: &mut Vec<ControllerOutput>,
    ) -> Option<AlterPartitionResponse> {
        self.commit(|controller, effects| controller.step(input, effects), out)
    }

    /// Runs a step. If the step writes a record, it takes effect only when that record is committed
    /// (rule K2). A replaced controller cannot commit, so it rolls the step back, outputs nothing
    /// and resigns.
    fn commit(
        &mut self,
        step: impl FnOnce(&mut Controller, &mut Vec<ControllerEffect>),
        out: &mut Vec<ControllerOutput>,
    ) -> Option<AlterPartitionResponse> {
        // Only a replaced controller may have to roll back, so only it keeps its earlier state.
        let before = match self.leadership {
            Leadership::Active => None,
            Leadership::Replaced => Some(self.controller.clone()),
            Leadership::Resigned => return None,
        };

        let mut effects = Vec::new();
        step(&mut self.controller, &mut effects);
        // A step that changes the metadata stands for a record in the quorum's log. Any other step,
        // such as a refusal, needs no commit, so a replaced controller still responds to it.
        let writes_record =
            effects.iter().any(|effect| matches!(effect, ControllerEffect::Metadata(_)));
        if writes_record && let Some(before) = before {
            self.controller = before;
            self.leadership = Leadership::Resigned;
            return None;
        }

        let mut response = None;
        for effect in effects {
            out.push(match effect {
                ControllerEffect::Metadata(image) => ControllerOutput::Metadata(image),
                ControllerEffect::AnswerAlterPartition { answer: result, .. } => {
                    response = Some(result);
                    continue;
                }
                ControllerEffect::Registered { broker, epoch } => {
                    ControllerOutput::Registered { broker, epoch }
                }
                ControllerEffect::RegistrationRefused { broker, error } => {
                    ControllerOutput::RegistrationRefused { broker, error }
                }
                ControllerEffect::AnswerMoveLeader { to, outcome } => {
                    ControllerOutput::LeaderMove { to, outcome }
                }
            });
        }
        response
    }

    /// Finds the proposed ISR change for this controller's partition, and builds an error for every
    /// other entry of the request: an unknown topic or partition, or a duplicate.
    fn split(
        &self,
        request: wire::AlterPartitionRequest,
    ) -> (Option<Proposal>, Vec<wire::AlteredTopic>) {
        let mut own_proposal = None;
        let mut rejected = Vec::new();
        for topic in request.topics {
            for partition in topic.partitions {
                let error = if topic.topic_id != self.topic_id {
                    ErrorCode::UnknownTopicId
                } else if partition.partition != self.partition {
                    ErrorCode::UnknownTopicOrPartition
                } else if own_proposal.is_some() {
                    ErrorCode::InvalidRequest
                } else {
                    let members = partition.new_isr.iter();
                    let proposal = AlterPartitionRequest {
                        broker: request.broker_id,
                        broker_epoch: request.broker_epoch,
                        leader_epoch: partition.leader_epoch,
                        partition_epoch: partition.partition_epoch,
                        isr: members
                            .map(|member| (member.broker_id, member.broker_epoch))
                            .collect(),
                    };
                    own_proposal = Some((proposal, partition.leader_recovery_state));
                    continue;
                };

                let rejection = AlterPartitionResponse::Refused(error);
                let result = partition_result(partition.partition, rejection);
                add_to_topic(&mut rejected, topic.topic_id, result);
            }
        }
        (own_proposal, rejected)
    }
}

fn partition_result(partition: i32, result: AlterPartitionResponse) -> wire::AlteredPartition {
    let empty = |error| wire::AlteredPartition {
        partition,
        error,
        leader_id: None,
        leader_epoch: None,
        isr: Vec::new(),
        leader_recovery_state: LeaderRecoveryState::Recovered,
        partition_epoch: PartitionEpoch(0),
    };
    match result {
        AlterPartitionResponse::Accepted { leader, leader_epoch, partition_epoch, isr } => {
            wire::AlteredPartition {
                leader_id: leader,
                leader_epoch: Some(leader_epoch),
                isr: isr.into_iter().collect(),
                partition_epoch,
                ..empty(ErrorCode::None)
            }
        }
        AlterPartitionResponse::Refused(error) => empty(error),
        AlterPartitionResponse::Lost => unreachable!("the controller always responds"),
    }
}

fn add_to_topic(
    topics: &mut Vec<wire::AlteredTopic>,
    topic_id: TopicId,
    partition: wire::AlteredPartition,
) {
    match topics.iter_mut().find(|topic| topic.topic_id == topic_id) {
        Some(topic) => topic.partitions.push(partition),
        None => topics.push(wire::AlteredTopic { topic_id, partitions: vec![partition] }),
    }
}

#[cfg(test)]
mod tests;

//! A partition's messages in flight. Each is matched by content, and delivered at most once.
//!
//! The judge uses this to check that every message which a replica or the controller receives was
//! sent before.

use std::collections::BTreeMap;

use klog::controller::ControllerEffect;
use klog::process_log::line::{Batch, Step};
use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, FetchRequest, FetchResponse,
    ReplicaEffect, ReplicaInput, RequestId,
};
use klog::types::{BrokerId, ErrorCode};

use super::steps::follower_in;

/// The fetch errors that a broker returns by itself, when it has no replica or cannot read it.
const UNSERVED: [ErrorCode; 5] = [
    ErrorCode::CorruptMessage,
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::UnknownTopicId,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::KafkaStorageError,
];

#[derive(Default)]
pub struct Network {
    /// The fetches that were sent and have not arrived, each with its destination.
    fetches: Bag<(BrokerId, FetchRequest)>,
    /// The received fetches by leader and follower, oldest first.
    served: BTreeMap<(BrokerId, BrokerId), Vec<Served>>,
    proposals: Bag<AlterPartitionRequest>,
    responses: Bag<(AlterPartitionRequest, AlterPartitionResponse)>,
}

/// A fetch that the leader has received. The leader may compute a response several times while the
/// fetch waits, but sends only one of these `responses`.
struct Served {
    request: RequestId,
    fetch: FetchRequest,
    responses: Vec<Candidate>,
}

/// A response that the leader may have sent.
struct Candidate {
    response: FetchResponse,
    /// The checksum of each batch.
    crcs: Vec<u32>,
}

/// A multiset of messages.
struct Bag<T>(BTreeMap<T, u32>);

impl<T> Default for Bag<T> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<T: Ord> Bag<T> {
    fn put(&mut self, message: T) {
        *self.0.entry(message).or_default() += 1;
    }

    /// Removes one copy of a message. Returns false if there is none.
    fn take(&mut self, message: &T) -> bool {
        match self.0.get_mut(message) {
            None => return false,
            Some(1) => drop(self.0.remove(message)),
            Some(count) => *count -= 1,
        }
        true
    }
}

impl Network {
    /// Consumes the step's input message, if it has one. Returns false if that is not in flight.
    pub fn deliver(&mut self, to: BrokerId, step: &Step) -> bool {
        match &step.took {
            &ReplicaInput::Fetch { request, fetch, .. } => {
                // A consumer writes no process log, so its fetch is trusted.
                let Some(follower) = follower_in(&fetch) else { return true };
                let is_sent = self.fetches.take(&(to, fetch));
                if is_sent {
                    let served = Served { request, fetch, responses: Vec::new() };
                    self.served.entry((to, follower)).or_default().push(served);
                }
                is_sent
            }
            ReplicaInput::FetchAnswer { from, request, answer, .. } => {
                let received = self.served.entry((*from, to)).or_default();
                let explains_input = |candidate: &Candidate| {
                    is_prefix_of(answer, &candidate.response)
                        && candidate.crcs.starts_with(&step.crcs)
                };
                let position = received.iter().position(|served| {
                    served.fetch == *request && served.responses.iter().any(explains_input)
                });
                // Without a match, the response can only be an error that the broker has sent
                // without a step of its replica.
                let Some(position) = position else { return is_unserved(answer, &step.crcs) };

                // Remove the matching fetch and all earlier ones, whose responses count as lost.
                received.drain(..=position);
                true
            }
            // `Lost` is no message. It says that the sender has given up waiting.
            ReplicaInput::AlterPartitionAnswer { answer: AlterPartitionResponse::Lost, .. } => true,
            ReplicaInput::AlterPartitionAnswer { proposal, answer, .. } => {
                self.responses.take(&(proposal.clone(), answer.clone()))
            }
            _ => true,
        }
    }

    /// Puts a step's messages in flight, except for a fetch response with records.
    /// [`Self::respond`] adds that response once its records have been read.
    pub fn send(&mut self, from: BrokerId, step: &Step) {
        for effect in &step.did {
            match (effect, &step.took) {
                (&ReplicaEffect::SendFetch { to, fetch }, _) => self.fetches.put((to, fetch)),
                (ReplicaEffect::SendAlterPartition { proposal }, _) => {
                    self.proposals.put(proposal.clone());
                }
                (
                    ReplicaEffect::AnswerFetch { read: None, .. },
                    ReplicaInput::Fetch { fetch, .. } | ReplicaInput::Reread { fetch, .. },
                ) => self.respond(from, fetch, effect, &[]),
                _ => {}
            }
        }
    }

    /// Adds a candidate response, if the fetch has arrived and the follower has no response yet.
    pub fn respond(
        &mut self,
        from: BrokerId,
        fetch: &FetchRequest,
        effect: &ReplicaEffect,
        read: &[Batch],
    ) {
        let &ReplicaEffect::AnswerFetch { request, error, hw, log_start, diverging, .. } = effect
        else {
            return;
        };
        let Some(follower) = follower_in(fetch) else { return };
        let Some(received) = self.served.get_mut(&(from, follower)) else { return };

        let is_answered =
            |served: &&mut Served| served.request == request && served.fetch == *fetch;
        if let Some(served) = received.iter_mut().rfind(is_answered) {
            let shape = |&Batch { base, next, epoch, .. }| BatchShape { base, next, epoch };
            let batches = read.iter().map(shape).collect();
            served.responses.push(Candidate {
                response: FetchResponse { error, hw, log_start, diverging, batches },
                crcs: read.iter().map(|batch| batch.crc).collect(),
            });
        }
    }

    /// Consumes an AlterPartition request. Returns false if it is not in flight.
    pub fn deliver_proposal(&mut self, proposal: &AlterPartitionRequest) -> bool {
        self.proposals.take(proposal)
    }

    /// Puts an effect of the controller in flight, if it is an AlterPartition response.
    pub fn send_response(&mut self, effect: &ControllerEffect) {
        if let ControllerEffect::AnswerAlterPartition { proposal, answer, .. } = effect {
            self.responses.put((proposal.clone(), answer.clone()));
        }
    }
}

/// Whether `sent` equals `read`, except that `sent` may have only a prefix of the batches. A
/// response that has reached its size limit may omit some or all batches.
fn is_prefix_of(sent: &FetchResponse, read: &FetchResponse) -> bool {
    let FetchResponse { error, hw, log_start, diverging, ref batches } = *sent;
    (error, hw, log_start, diverging) == (read.error, read.hw, read.log_start, read.diverging)
        && read.batches.starts_with(batches)
}

/// Whether the broker rejected the fetch because it has no replica or cannot read it. The model
/// treats such a fetch as lost: the follower fetches again and changes nothing.
fn is_unserved(response: &FetchResponse, crcs: &[u32]) -> bool {
    let FetchResponse { error, hw, log_start, diverging, batches } = response;
    UNSERVED.contains(error)
        && hw.is_none()
        && log_start.is_none()
        && diverging.is_none()
        && batches.is_empty()
        && crcs.is_empty()
}

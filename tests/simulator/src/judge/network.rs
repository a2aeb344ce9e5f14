//! A partition's messages in flight. Each is matched by content, and delivered at most once.

use std::collections::BTreeMap;

use klog::controller::ControllerEffect;
use klog::replica::io::{
    AlterPartitionRequest, AlterPartitionResponse, BatchShape, Effect, FetchRequest, FetchResponse,
    Input, RequestId,
};
use klog::types::{BrokerId, ErrorCode};
use klog::witness::line::{Batch, Step};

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
    responses: Vec<(FetchResponse, Vec<u32>)>,
}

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
            &Input::Fetch { request, fetch, .. } => {
                let Some(follower) = follower_in(&fetch) else { return true };
                let is_sent = self.fetches.take(&(to, fetch));
                if is_sent {
                    let served = Served { request, fetch, responses: Vec::new() };
                    self.served.entry((to, follower)).or_default().push(served);
                }
                is_sent
            }
            Input::FetchAnswer { from, request, answer, .. } => {
                let all = self.served.entry((*from, to)).or_default();
                let is_it = |it: &(FetchResponse, Vec<u32>)| {
                    is_front_of(answer, &it.0) && it.1.starts_with(&step.crcs)
                };
                let at = all
                    .iter()
                    .position(|it| it.fetch == *request && it.responses.iter().any(is_it));
                // Remove the matching fetch and all earlier ones, whose responses count as lost.
                at.map(|at| drop(all.drain(..=at))).is_some() || is_unserved(answer, &step.crcs)
            }
            Input::AlterPartitionAnswer { answer: AlterPartitionResponse::Lost, .. } => true,
            Input::AlterPartitionAnswer { proposal, answer, .. } => {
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
                (&Effect::SendFetch { to, fetch }, _) => self.fetches.put((to, fetch)),
                (Effect::SendAlterPartition(proposal), _) => self.proposals.put(proposal.clone()),
                (
                    Effect::AnswerFetch { read: None, .. },
                    Input::Fetch { fetch, .. } | Input::Reread { fetch, .. },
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
        effect: &Effect,
        read: &[Batch],
    ) {
        let &Effect::AnswerFetch { request, error, hw, log_start, diverging, .. } = effect else {
            return;
        };
        let all = follower_in(fetch).and_then(|follower| self.served.get_mut(&(from, follower)));
        let is_it = |it: &&mut Served| it.request == request && it.fetch == *fetch;
        if let Some(served) = all.and_then(|all| all.iter_mut().rfind(is_it)) {
            let shape = |&Batch { base, next, epoch, .. }| BatchShape { base, next, epoch };
            let batches = read.iter().map(shape).collect();
            let response = FetchResponse { error, hw, log_start, diverging, batches };
            served.responses.push((response, read.iter().map(|it| it.crc).collect()));
        }
    }

    pub fn deliver_proposal(&mut self, proposal: &AlterPartitionRequest) -> bool {
        self.proposals.take(proposal)
    }

    pub fn send_response(&mut self, effect: &ControllerEffect) {
        if let ControllerEffect::AnswerAlterPartition { proposal, answer, .. } = effect {
            self.responses.put((proposal.clone(), answer.clone()));
        }
    }
}

/// Whether `sent` equals `read`, except that `sent` may have only a prefix of the batches. A
/// response that has reached its size limit may omit some or all batches.
fn is_front_of(sent: &FetchResponse, read: &FetchResponse) -> bool {
    let FetchResponse { error, hw, log_start, diverging, ref batches } = *sent;
    (error, hw, log_start, diverging) == (read.error, read.hw, read.log_start, read.diverging)
        && read.batches.starts_with(batches)
}

/// Whether the broker rejected the fetch because it has no replica or cannot read it. The model
/// treats such a fetch as lost: the follower fetches again and changes nothing.
fn is_unserved(response: &FetchResponse, crcs: &[u32]) -> bool {
    let FetchResponse { error, hw, log_start, diverging, batches } = response;
    UNSERVED.contains(error)
        && (hw, log_start, diverging) == (&None, &None, &None)
        && batches.is_empty()
        && crcs.is_empty()
}

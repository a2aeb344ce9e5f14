//! A follower's side of a fetch session (KIP-227).
//!
//! A partition's fetch is sent once, and is *open* until a response has that partition. The next
//! request then either brings the replica's next fetch, or takes the partition out of the session.
//! So each fetch gets at most one response, and to the replica a session is only a longer wait.
//!
//! A leader that has no sessions responds to every fetch, which leaves none open.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, PartitionFetch, answers, encode, message, parts_of};
use crate::process_log::PartitionId;
use crate::replica::io::FetchRequest;
use crate::server::steps::sessions::{NO_SESSION, successor};
use crate::types::ErrorCode;
use crate::wire::{self, CorrelationId, ReplicaState};

/// The default has no session yet, and asks for one.
#[derive(Default)]
pub struct Session {
    id: i32,
    /// The epoch of the next request.
    epoch: i32,
    replica: ReplicaState,
    open: BTreeMap<PartitionId, FetchRequest>,
    /// The partitions of the last response, which the leader would go on fetching.
    answered: BTreeSet<PartitionId>,
}

impl Session {
    /// Whether a request is needed even without new fetches.
    pub fn has_open_fetches(&self) -> bool {
        !self.open.is_empty()
    }

    /// Encodes the next request. A new fetch replaces the open one of its partition.
    pub fn request(
        &mut self,
        fetches: &[PartitionFetch],
        id: CorrelationId,
        client: Option<&str>,
        max_wait_ms: i32,
    ) -> Vec<u8> {
        for (id, fetch) in fetches {
            self.answered.remove(id);
            self.open.insert(*id, *fetch);
        }
        let leaving = Vec::from_iter(std::mem::take(&mut self.answered));
        let forgotten = leaving.chunk_by(|(one, _), (other, _)| one == other).map(|of_topic| {
            let (topic_id, _) = of_topic[0];
            let partitions = of_topic.iter().map(|(_, index)| *index).collect();
            wire::ForgottenTopic { topic_id, partitions }
        });

        let full = message(fetches, max_wait_ms);
        if !fetches.is_empty() {
            self.replica = full.replica_state;
        }
        let request = wire::FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            forgotten_topics: forgotten.collect(),
            replica_state: self.replica,
            ..full
        };
        encode(&request, id, client)
    }

    /// Notes fetches that could not be sent, so that [`Self::end`] reports them.
    pub fn add_unsent(&mut self, fetches: &[PartitionFetch]) {
        self.open.extend(fetches.iter().copied());
    }

    /// Splits the response to the request with `fetches`. Returns `None` if it does not fit that
    /// request, and the session must then end.
    pub fn answers(
        &mut self,
        fetches: &[PartitionFetch],
        response: &wire::FetchResponse<'_>,
        frame: &[u8],
    ) -> Option<Vec<Answer>> {
        if self.id == NO_SESSION {
            let answers = answers(fetches, response, frame)?;
            self.open.clear();
            if response.error == ErrorCode::None && response.session_id != NO_SESSION {
                self.id = response.session_id;
                self.epoch = successor(self.epoch);
                self.answered.extend(fetches.iter().map(|(id, _)| *id));
            }
            return Some(answers);
        }
        if response.error != ErrorCode::None {
            return Some(self.end());
        }

        let mut answered = BTreeSet::new();
        let fits =
            parts_of(response).all(|(id, _)| self.open.contains_key(&id) && answered.insert(id));
        if !fits || response.session_id != self.id {
            return None;
        }
        self.epoch = successor(self.epoch);
        self.answered = answered;

        let answer =
            |(id, part)| Some(Answer::from_wire((id, self.open.remove(&id)?), part, frame));
        parts_of(response).map(answer).collect()
    }

    /// Gives the session up. Each open fetch is lost, and its replica sends it again.
    pub fn end(&mut self) -> Vec<Answer> {
        std::mem::take(self).open.into_iter().map(Answer::lost).collect()
    }
}

//! The follower's side of a fetch: combines the fetches of many partitions into one request, and
//! splits the response into an input for each partition.
//!
//! An `Answer` does not copy its records, but points into the response's frame.

mod session;

pub use session::Session;

use std::ops::Range;

use super::sessions::{FINAL_EPOCH, NO_SESSION};
use crate::partition::records::{BatchSpan, Corruption, validate_fetched};
use crate::process_log::PartitionId;
use crate::replica::io::{FetchRequest, FetchResponse};
use crate::types::{ErrorCode, Offset};
use crate::wire::{self, CorrelationId};

/// Kafka's `replica.fetch.response.max.bytes`.
pub const MAX_RESPONSE_BYTES: i32 = 10 << 20;

/// A partition, and the fetch that its follower wants to send.
pub type PartitionFetch = (PartitionId, FetchRequest);

/// The result of one partition's fetch.
pub struct Answer {
    pub id: PartitionId,
    pub request: FetchRequest,
    /// `None` if the request or the response was lost.
    pub response: Option<FetchResponse>,
    /// The position of the batches in the frame. Their checksums have been verified.
    pub records: Range<usize>,
    pub spans: Vec<BatchSpan>,
    /// Set if the batches are corrupt. They are then fetched again, which avoids bug B111.
    pub corruption: Option<Corruption>,
}

/// Encodes one Fetch request for all of `fetches`, without a session.
pub fn request(
    fetches: &[PartitionFetch],
    id: CorrelationId,
    client: Option<&str>,
    max_wait_ms: i32,
) -> Vec<u8> {
    encode(&message(fetches, max_wait_ms), id, client)
}

fn encode(request: &wire::FetchRequest<'_>, id: CorrelationId, client: Option<&str>) -> Vec<u8> {
    let partitions: usize = request.topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut bytes = Vec::with_capacity(128 + 40 * partitions);
    wire::encode_request(&mut bytes, id, client, request);
    bytes
}

/// Returns a full fetch without a session. Consecutive partitions of a topic are grouped.
pub fn message(fetches: &[PartitionFetch], max_wait_ms: i32) -> wire::FetchRequest<'static> {
    let to_wire = |&((_, partition), fetch): &PartitionFetch| wire::FetchPartition {
        partition,
        current_leader_epoch: fetch.current_epoch,
        fetch_offset: fetch.offset,
        last_fetched_epoch: fetch.last_fetched_epoch,
        log_start_offset: Some(fetch.log_start),
        partition_max_bytes: i32::try_from(fetch.max_bytes).unwrap_or(i32::MAX),
    };
    let topic_of = |&((topic_id, _), _): &PartitionFetch| topic_id;
    let by_topic = fetches.chunk_by(|one, other| topic_of(one) == topic_of(other));
    let topics = by_topic.map(|of_topic| wire::FetchTopic {
        topic_id: topic_of(&of_topic[0]),
        partitions: of_topic.iter().map(to_wire).collect(),
    });

    // All fetches come from the same broker, so any of them has its id and epoch.
    let replica_state = match fetches.first() {
        Some((_, fetch)) => {
            wire::ReplicaState { replica_id: fetch.replica_id, replica_epoch: fetch.broker_epoch }
        }
        None => wire::ReplicaState::default(),
    };
    wire::FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        max_bytes: MAX_RESPONSE_BYTES,
        isolation_level: wire::IsolationLevel::ReadUncommitted,
        session_id: NO_SESSION,
        session_epoch: FINAL_EPOCH,
        topics: topics.collect(),
        forgotten_topics: Vec::new(),
        rack_id: "",
        replica_state,
    }
}

/// Splits `response`, which was decoded from `frame`, by partition. Returns `None` unless it has
/// exactly the partitions of `fetches`, in the same order.
pub fn answers(
    fetches: &[PartitionFetch],
    response: &wire::FetchResponse<'_>,
    frame: &[u8],
) -> Option<Vec<Answer>> {
    // An error of the whole response counts for every partition.
    if response.error != ErrorCode::None {
        let refusals = fetches.iter().map(|wanted| Answer::refused(*wanted, response.error, None));
        return Some(refusals.collect());
    }

    let parts = parts_of(response);
    let requested_ids = fetches.iter().map(|(id, _)| *id);
    let answered_ids = parts.clone().map(|(id, _)| id);
    if !answered_ids.eq(requested_ids) {
        return None;
    }

    let pairs = fetches.iter().zip(parts);
    Some(pairs.map(|(wanted, (_, part))| Answer::from_wire(*wanted, part, frame)).collect())
}

fn parts_of<'a, 'b>(
    response: &'a wire::FetchResponse<'b>,
) -> impl Iterator<Item = (PartitionId, &'a wire::FetchedPartition<'b>)> + Clone {
    response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|part| ((topic.topic_id, part.partition), part))
    })
}

impl Answer {
    pub fn lost((id, request): PartitionFetch) -> Self {
        Self { id, request, response: None, records: 0..0, spans: Vec::new(), corruption: None }
    }

    pub fn refused(wanted: PartitionFetch, error: ErrorCode, log_start: Option<Offset>) -> Self {
        let response =
            FetchResponse { error, hw: None, log_start, diverging: None, batches: Vec::new() };
        Self { response: Some(response), ..Self::lost(wanted) }
    }

    /// Converts one partition of a response, and verifies its batches.
    fn from_wire(
        (id, request): PartitionFetch,
        part: &wire::FetchedPartition<'_>,
        frame: &[u8],
    ) -> Self {
        // The records are a slice of the frame, so their address gives their position in it.
        let bytes = part.records.unwrap_or(&frame[..0]);
        let start_in_frame = bytes.as_ptr().addr() - frame.as_ptr().addr();

        // Start from an answer without records. If a batch is corrupt, it stays that way, and the
        // follower sees CORRUPT_MESSAGE. The epoch is needed only for old batches that have none of
        // their own.
        let mut answer = Self::lost((id, request));
        let mut error = part.error;
        match validate_fetched(bytes, request.last_fetched_epoch.unwrap_or_default()) {
            Ok(spans) => {
                answer.spans = spans;
                answer.records = start_in_frame..start_in_frame + bytes.len();
            }
            Err(corruption) => {
                error = ErrorCode::CorruptMessage;
                answer.corruption = Some(corruption);
            }
        }

        let response = FetchResponse {
            error,
            hw: part.high_watermark,
            log_start: part.log_start_offset,
            diverging: part.diverging_epoch.map(|end| (end.epoch, end.end_offset)),
            batches: answer.spans.iter().map(|batch| batch.shape).collect(),
        };
        Self { response: Some(response), ..answer }
    }
}

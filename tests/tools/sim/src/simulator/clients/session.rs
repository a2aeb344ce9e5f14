//! A consumer's fetch session (KIP-227), as Kafka's Java client keeps it.
//!
//! By leaving a partition out of a response, the broker claims that it has no records to send, and
//! that the offsets which it reported last still hold. The judge sees that claim as a response.

use std::collections::BTreeMap;

use klog::types::{ErrorCode, Offset};
use klog::wire::{self, TopicId};

use super::Place;
use super::reads::{Fetch, Wanted};

/// The default has no session yet.
#[derive(Default)]
pub struct Session {
    pub id: i32,
    /// The epoch of the next fetch.
    pub epoch: i32,
    version: i16,
    members: BTreeMap<Place, Member>,
    /// The latest offsets that ListOffsets has returned on this connection. No later response may
    /// claim a lower high watermark for the same topic id and leader epoch.
    latest: BTreeMap<(Place, TopicId, i32), u64>,
}

struct Member {
    asked: Asked,
    /// The high watermark and the log start in the last response that had this partition. `None`
    /// if the next response must have it.
    told: Option<[Option<Offset>; 2]>,
}

/// What the broker must remember of a partition.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Asked {
    topic_id: TopicId,
    epoch: i32,
    offset: u64,
    max_bytes: usize,
}

impl Asked {
    fn of(Wanted { layout, offset, max_bytes, .. }: &Wanted) -> Self {
        Self {
            topic_id: layout.topic_id,
            epoch: layout.epoch,
            offset: *offset,
            max_bytes: *max_bytes,
        }
    }
}

/// What a fetch must tell the broker.
pub struct Difference<'a> {
    pub changed: Vec<&'a Wanted>,
    pub forgotten: Vec<(Place, TopicId)>,
}

impl Session {
    /// Returns the version in which the session's fetches are sent, if there is a session.
    pub fn version(&self) -> Option<i16> {
        (self.id != 0).then_some(self.version)
    }

    pub fn note_latest(&mut self, place: Place, topic_id: TopicId, epoch: i32, offset: u64) {
        self.latest.insert((place, topic_id, epoch), offset);
    }

    /// Makes the next fetch a full one.
    pub fn end(&mut self) {
        (self.id, self.epoch) = (0, 0);
        self.members.clear();
    }

    /// Makes the session's partitions those of `fetch`.
    pub fn update<'a>(&mut self, fetch: &'a Fetch) -> Difference<'a> {
        let is_recreated = |wanted: &Wanted| {
            let member = self.members.get(&wanted.place);
            member.is_some_and(|member| member.asked.topic_id != wanted.layout.topic_id)
        };
        if fetch.version != self.version || fetch.parts.iter().any(is_recreated) {
            self.end();
        }
        self.version = fetch.version;

        let mut former = std::mem::take(&mut self.members);
        let mut changed = Vec::new();
        for wanted in &fetch.parts {
            let asked = Asked::of(wanted);
            let earlier = former.remove(&wanted.place);
            if earlier.as_ref().is_none_or(|member| member.asked != asked) {
                changed.push(wanted);
            }
            let told = earlier.and_then(|member| member.told);
            self.members.insert(wanted.place, Member { asked, told });
        }

        let forgotten = former.iter().map(|(place, member)| (*place, member.asked.topic_id));
        Difference { changed, forgotten: forgotten.collect() }
    }

    /// Notes the session id in a response without an error.
    pub fn continue_as(&mut self, id: i32) {
        if id == 0 {
            return self.end();
        }
        self.id = id;
        self.epoch += 1;
    }

    pub fn note_result(&mut self, place: Place, part: &wire::FetchedPartition<'_>) {
        if let Some(member) = self.members.get_mut(&place) {
            let offsets = [part.high_watermark, part.log_start_offset];
            member.told = (part.error == ErrorCode::None).then_some(offsets);
        }
    }

    /// Returns the result that a response claims by leaving this partition out. The error says why
    /// it must not be left out.
    pub fn implied_result(&self, place: Place) -> Result<wire::FetchedPartition<'static>, String> {
        let Member { asked, told } = &self.members[&place];
        let [high_watermark, log_start_offset] =
            told.ok_or_else(|| format!("it leaves out {place}, which is new or had an error"))?;

        // Before version 9, a fetch names no leader epoch.
        let latest = self.latest.get(&(place, asked.topic_id, asked.epoch)).copied();
        if self.version >= 9 && high_watermark < latest.map(Offset) {
            return Err(format!("it leaves out {place}, although its high watermark has moved"));
        }

        Ok(wire::FetchedPartition {
            partition: place.partition,
            error: ErrorCode::None,
            high_watermark,
            last_stable_offset: high_watermark,
            log_start_offset,
            aborted_transactions: None,
            preferred_read_replica: None,
            records: None,
            diverging_epoch: None,
            current_leader: wire::CurrentLeader::default(),
        })
    }
}

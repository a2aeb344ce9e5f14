//! The variables of the TLA+ modules, as small `Copy` values without heap allocation.

use std::fmt;

use super::Constants;

/// The values of all variables.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct State {
    /// Unused slots keep their initial value.
    replicas: [Replica; Self::MAX_REPLICAS as usize],
    count: Id,
    /// The id of the next record.
    pub next_record: u8,
    /// The controller's requests, by leader epoch.
    pub requests: Requests,
    /// The quorum state: the latest request, with any ISR changes that the leader has made since.
    pub quorum: LeaderAndIsr,
}

impl State {
    /// The largest supported number of replicas.
    pub const MAX_REPLICAS: Id = 5;

    /// `Init`, which has a single state.
    pub fn initial(constants: &Constants) -> Self {
        Self {
            replicas: [Replica::NEW; Self::MAX_REPLICAS as usize],
            count: constants.replicas,
            next_record: 0,
            requests: Requests::NONE,
            quorum: LeaderAndIsr { leader: None, isr: Set::first(constants.replicas) },
        }
    }

    /// Every replica.
    #[inline]
    pub fn replicas(&self) -> &[Replica] {
        &self.replicas[..self.count.into()]
    }

    #[inline]
    pub(super) fn replicas_mut(&mut self) -> &mut [Replica] {
        &mut self.replicas[..self.count.into()]
    }

    /// The replica with this id.
    #[inline]
    pub fn replica(&self, id: Id) -> &Replica {
        &self.replicas[usize::from(id)]
    }

    #[inline]
    pub(super) fn ids(&self) -> std::ops::Range<Id> {
        0..self.count
    }

    /// The latest leader epoch that the controller has assigned, if any.
    #[inline]
    pub fn epoch(&self) -> Option<u8> {
        self.requests.count.checked_sub(1)
    }

    /// Whether the replica believes that it leads.
    #[inline]
    pub fn presumes(&self, id: Id) -> bool {
        self.replica(id).leader == Some(id)
    }

    /// Whether the replica believes that it leads, and the quorum has the same leader and epoch.
    #[inline]
    pub fn truly_leads(&self, id: Id) -> bool {
        self.presumes(id)
            && self.quorum.leader == Some(id)
            && self.replica(id).epoch == self.epoch()
    }

    /// The same state with one replica changed.
    #[inline]
    pub(super) fn with(&self, id: Id, change: impl FnOnce(&mut Replica)) -> Self {
        let mut next = *self;
        change(&mut next.replicas[usize::from(id)]);
        next
    }

    /// The state with its replica ids permuted.
    #[must_use]
    pub fn permute(&self, permutation: &Permutation) -> Self {
        let mut next = *self;
        for (id, replica) in (0..).zip(self.replicas()) {
            next.replicas[usize::from(permutation.of(id))] = replica.permute(permutation);
        }
        for request in &mut next.requests.by_epoch[..self.requests.count.into()] {
            *request = request.permute(permutation);
        }
        next.quorum = self.quorum.permute(permutation);
        next
    }
}

/// A replica's log and its view of the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Replica {
    pub log: Log,
    /// High watermark, exclusive.
    pub hw: u8,
    /// The latest leader epoch that the replica has applied.
    pub epoch: Option<u8>,
    /// The leader named in the LeaderAndIsr request of `epoch`.
    pub leader: Option<Id>,
    /// The ISR from the LeaderAndIsr request of `epoch`. A leader also applies its own changes.
    pub isr: Set,
}

impl Replica {
    const NEW: Self = Self { log: Log::EMPTY, hw: 0, epoch: None, leader: None, isr: Set::EMPTY };

    /// End offset of the log.
    #[inline]
    pub fn end(&self) -> u8 {
        self.log.end()
    }

    /// Whether the replica's epoch is older than `epoch`.
    #[inline]
    pub(super) fn is_older_than(&self, epoch: u8) -> bool {
        self.epoch.is_none_or(|newest| newest < epoch)
    }

    /// Applies a LeaderAndIsr request.
    #[inline]
    pub(super) fn apply(&mut self, epoch: u8, request: LeaderAndIsr) {
        self.epoch = Some(epoch);
        self.leader = request.leader;
        self.isr = request.isr;
    }

    /// Truncates the log and clamps the high watermark.
    #[inline]
    pub(super) fn truncate(&mut self, to: u8) {
        self.log = self.log.below(to);
        self.hw = self.hw.min(to);
    }

    /// The record at this offset.
    #[inline]
    pub fn at(&self, offset: u8) -> Option<Record> {
        self.log.at(offset)
    }

    fn permute(&self, permutation: &Permutation) -> Self {
        let leader = self.leader.map(|id| permutation.of(id));
        Self { leader, isr: permutation.of_set(self.isr), ..*self }
    }
}

/// A LeaderAndIsr request. Its leader epoch is its index in [`Requests`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct LeaderAndIsr {
    pub leader: Option<Id>,
    pub isr: Set,
}

impl LeaderAndIsr {
    const NOTHING: Self = Self { leader: None, isr: Set::EMPTY };

    fn permute(self, permutation: &Permutation) -> Self {
        let leader = self.leader.map(|id| permutation.of(id));
        Self { leader, isr: permutation.of_set(self.isr) }
    }
}

/// Every request that the controller has sent, one per leader epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Requests {
    by_epoch: [LeaderAndIsr; Self::CAPACITY as usize],
    count: u8,
}

impl Requests {
    /// The maximum number of requests.
    pub const CAPACITY: u8 = 8;

    /// No request.
    pub const NONE: Self =
        Self { by_epoch: [LeaderAndIsr::NOTHING; Self::CAPACITY as usize], count: 0 };

    /// The number of requests, which is also the next leader epoch.
    #[inline]
    pub fn count(&self) -> u8 {
        self.count
    }

    /// The request of the latest epoch.
    #[inline]
    pub fn newest(&self) -> Option<LeaderAndIsr> {
        self.of(self.count.checked_sub(1)?)
    }

    /// The request of this epoch.
    #[inline]
    pub fn of(&self, epoch: u8) -> Option<LeaderAndIsr> {
        self.by_epoch[..self.count.into()].get(usize::from(epoch)).copied()
    }

    /// Each request with its epoch.
    #[inline]
    pub fn iter(&self) -> impl Iterator<Item = (u8, LeaderAndIsr)> {
        (0..).zip(self.by_epoch[..self.count.into()].iter().copied())
    }

    /// Adds the request of the next epoch. There must be room for it.
    #[inline]
    pub fn push(&mut self, request: LeaderAndIsr) {
        self.by_epoch[usize::from(self.count)] = request;
        self.count += 1;
    }
}

/// A log packed into a `u64`, so that it is cheap to copy and compare. Each record takes one byte,
/// starting at the lowest. Unused bytes are zero.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Log(u64);

impl Log {
    /// The log without a record.
    pub const EMPTY: Self = Self(0);

    /// The maximum length of a log.
    pub const CAPACITY: u8 = 8;

    /// The most records that can ever be written; an id has four bits.
    pub const MAX_RECORDS: u8 = 15;

    /// The log end offset.
    #[inline]
    pub fn end(self) -> u8 {
        let unused_bytes = (self.0.leading_zeros() / 8) as u8;
        Self::CAPACITY - unused_bytes
    }

    /// Whether the log has no record.
    #[inline]
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The record at this offset.
    #[inline]
    pub fn at(self, offset: u8) -> Option<Record> {
        if offset < Self::CAPACITY {
            Record::from_byte((self.0 >> (8 * offset)) as u8)
        } else {
            None
        }
    }

    /// The last record.
    #[inline]
    pub fn last(self) -> Option<Record> {
        // In an empty log the offset wraps around, and no record is there.
        self.at(self.end().wrapping_sub(1))
    }

    /// The records in order.
    #[inline]
    pub fn records(self) -> impl Iterator<Item = Record> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            let record = Record::from_byte(rest as u8);
            rest >>= 8;
            record
        })
    }

    /// Appends a record. The log must not be full.
    #[inline]
    pub fn push(&mut self, record: Record) {
        self.0 |= u64::from(record.byte()) << (8 * self.end());
    }

    /// The prefix below this offset.
    #[inline]
    #[must_use]
    pub fn below(self, end: u8) -> Self {
        if end < Self::CAPACITY { Self(self.0 & ((1 << (8 * end)) - 1)) } else { self }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.records()).finish()
    }
}

/// A record: its id, unique over all logs, and the leader epoch it was written in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[expect(missing_docs, reason = "the names say it")]
pub struct Record {
    pub id: u8,
    pub epoch: u8,
}

impl Record {
    /// The record as a byte: a set bit, so that the byte is not 0, then three bits for the epoch
    /// and four for the id.
    #[inline]
    fn byte(self) -> u8 {
        0x80 | self.epoch << 4 | self.id
    }

    #[inline]
    fn from_byte(byte: u8) -> Option<Self> {
        (byte != 0).then_some(Self { id: byte & 0xf, epoch: (byte >> 4) & 0b111 })
    }
}

/// A replica's zero-based index. Replica 0 is displayed as `r1`.
pub type Id = u8;

/// A set of replicas, one bit each.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Set(u8);

impl Set {
    /// Replicas 0 to `count` − 1.
    #[inline]
    pub fn first(count: Id) -> Self {
        Self(((1_u16 << count) - 1) as u8)
    }

    /// The empty set.
    pub const EMPTY: Self = Self(0);

    /// Whether `id` is a member.
    #[inline]
    pub fn has(self, id: Id) -> bool {
        self.0 >> id & 1 != 0
    }

    /// Returns the set with `id` added.
    #[inline]
    #[must_use]
    pub fn with(self, id: Id) -> Self {
        Self(self.0 | 1 << id)
    }

    /// Returns the set with `id` removed.
    #[inline]
    #[must_use]
    pub fn without(self, id: Id) -> Self {
        Self(self.0 & !(1 << id))
    }

    /// Returns the union of the two sets.
    #[inline]
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// The members in order.
    #[inline]
    pub fn members(self) -> impl Iterator<Item = Id> {
        let mut rest = self.0;
        std::iter::from_fn(move || {
            // Take the lowest set bit, and clear it. An empty set has 8 trailing zeros.
            let id = rest.trailing_zeros() as Id;
            rest &= rest.wrapping_sub(1);
            (id < 8).then_some(id)
        })
    }

    /// The set as a number, a bit for each replica.
    #[inline]
    pub(super) fn bits(self) -> u8 {
        self.0
    }

    /// The inverse of [`Set::bits`].
    #[inline]
    pub(super) fn from_bits(bits: u8) -> Self {
        Self(bits)
    }
}

impl fmt::Display for Set {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("{")?;
        for (index, id) in self.members().enumerate() {
            let separator = if index == 0 { "" } else { ", " };
            write!(f, "{separator}r{}", id + 1)?;
        }
        f.write_str("}")
    }
}

const MAX_REPLICAS: usize = State::MAX_REPLICAS as usize;

/// A permutation of the replica ids, for symmetry reduction. Its result for every set of replicas
/// is precomputed, since it is needed many times per state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permutation {
    ids: [Id; MAX_REPLICAS],
    sets: [Set; 1 << MAX_REPLICAS],
}

impl Permutation {
    /// Maps replica `i` to `ids[i]`, which must be distinct. Further replicas map to themselves.
    pub fn new(ids: &[Id]) -> Self {
        let identity = std::array::from_fn(|id| id as Id);
        let mut permutation = Self { ids: identity, sets: [Set::EMPTY; 1 << MAX_REPLICAS] };
        permutation.ids[..ids.len()].copy_from_slice(ids);
        for bits in 0..1 << MAX_REPLICAS {
            let members = Set::from_bits(bits).members().map(|id| permutation.ids[usize::from(id)]);
            permutation.sets[usize::from(bits)] = members.fold(Set::EMPTY, Set::with);
        }
        permutation
    }

    /// Returns the new ids of the first `count` replicas.
    pub fn ids(&self, count: Id) -> Vec<Id> {
        self.ids[..count.into()].to_vec()
    }

    /// Returns a replica's new id.
    #[inline]
    pub fn of(&self, id: Id) -> Id {
        self.ids[usize::from(id)]
    }

    /// Returns the set with each member replaced by its new id.
    #[inline]
    pub fn of_set(&self, set: Set) -> Set {
        // The remainder changes no valid index, but saves the bounds check.
        self.sets[usize::from(set.bits()) % self.sets.len()]
    }

    /// Returns every permutation of `count` replicas that leaves the first `fixed` in place,
    /// starting with the identity.
    pub fn all(fixed: Id, count: Id) -> Vec<Self> {
        let mut all = vec![(0..fixed).collect::<Vec<_>>()];
        for _ in fixed..count {
            all = all.iter().flat_map(|ids| extensions(ids, count)).collect();
        }
        all.iter().map(|ids| Self::new(ids)).collect()
    }
}

/// Returns each way to extend `ids` by one id below `count` that it does not have yet.
fn extensions(ids: &[Id], count: Id) -> impl Iterator<Item = Vec<Id>> {
    let free = (0..count).filter(move |id| !ids.contains(id));
    free.map(move |id| ids.iter().copied().chain([id]).collect())
}

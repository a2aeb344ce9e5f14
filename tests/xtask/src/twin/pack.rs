//! Bit-packs states into `u32` words, each field as wide as the constants require.
//!
//! Fields that can be derived are omitted. A replica's leader comes from the LeaderAndIsr request
//! of its epoch, and the quorum's leader from the latest request. A record's epoch is stored once,
//! so logs hold only ids.
//!
//! A packed state has three groups of fields, starting at the lowest bit. Each replica has its log,
//! high watermark, epoch and ISR. Each request has its leader and ISR. The *trailer* has the epochs
//! of all records, the next record's id, the number of requests, and the controller's ISR.

use super::{Constants, LeaderAndIsr, Record, Set, State, Twin};

/// A sequence of bit fields, at most 64 bits in all.
#[derive(Clone, Copy, Default)]
pub(super) struct Bits {
    bits: u64,
    count: u32,
}

impl Bits {
    /// Appends a field. Fewer than 64 bits must be in use.
    #[inline]
    pub fn put(&mut self, number: u64, width: u32) {
        self.bits |= number << self.count;
        self.count += width;
    }

    /// Removes the first field, whose width must be less than 64.
    #[inline]
    pub fn take(&mut self, width: u32) -> u64 {
        let number = low(self.bits, width);
        self.bits >>= width;
        number
    }
}

/// Appends bit fields to a vector of words.
pub(super) struct Writer<'a> {
    words: &'a mut Vec<u32>,
    /// The bits that are not yet written, fewer than 64.
    buffer: Bits,
}

impl<'a> Writer<'a> {
    pub fn new(words: &'a mut Vec<u32>) -> Self {
        Self { words, buffer: Bits::default() }
    }

    /// Appends `bits`, whose unused high bits must be zero.
    #[inline]
    pub fn put(&mut self, bits: Bits) {
        self.buffer.put(bits.bits, bits.count);
        // If that fills 64 bits, write them, and keep the high bits that did not fit.
        if let Some(count) = self.buffer.count.checked_sub(u64::BITS) {
            self.words.push(self.buffer.bits as u32);
            self.words.push((self.buffer.bits >> u32::BITS) as u32);
            self.buffer = Bits { bits: bits.bits.unbounded_shr(bits.count - count), count };
        }
    }

    /// Writes the remaining bits, padded to a word.
    #[inline]
    pub fn finish(self) {
        let Bits { bits, count } = self.buffer;
        if count > 0 {
            self.words.push(bits as u32);
        }
        if count > u32::BITS {
            self.words.push((bits >> u32::BITS) as u32);
        }
    }
}

/// Reads what a [`Writer`] wrote.
pub(super) struct Reader<'a> {
    words: &'a [u32],
    /// The bits that are read but not yet returned, fewer than 64.
    buffer: Bits,
}

impl<'a> Reader<'a> {
    pub fn new(words: &'a [u32]) -> Self {
        Self { words, buffer: Bits::default() }
    }

    /// The next `count` bits; higher bits of the result are unspecified. Missing words read as 0.
    #[inline]
    pub fn take(&mut self, count: u32) -> Bits {
        let Bits { bits, count: buffered } = self.buffer;
        if count <= buffered {
            self.buffer = Bits { bits: bits >> count, count: buffered - count };
            return Bits { bits, count };
        }

        // Read 64 more bits, and keep those that are not needed yet.
        let (next, words) = match self.words {
            [low, high, words @ ..] => (u64::from(*low) | u64::from(*high) << u32::BITS, words),
            [low] => (u64::from(*low), &[][..]),
            [] => (0, &[][..]),
        };
        self.words = words;
        let missing = count - buffered;
        self.buffer = Bits { bits: next.unbounded_shr(missing), count: u64::BITS - missing };
        Bits { bits: bits | next << buffered, count }
    }
}

/// Returns the lowest `width` bits of `number`. `width` must be less than 64.
fn low(number: u64, width: u32) -> u64 {
    number & ((1 << width) - 1)
}

/// The bit width of the numbers from 0 to `max`.
pub(super) fn width(max: u8) -> u32 {
    max.bit_width()
}

/// How many words these bits need.
pub(super) fn words(bits: u32) -> usize {
    bits.div_ceil(u32::BITS) as usize
}

/// The bit widths of fields and groups of fields.
struct Widths {
    /// An offset up to the log end, or the length of a log.
    offset: u32,
    /// An optional record id.
    record: u32,
    epoch: u32,
    /// An optional leader epoch, or a count of requests.
    optional_epoch: u32,
    /// An optional leader.
    leader: u32,
    set: u32,
    log: u32,
    replica: u32,
    /// The epochs of all records.
    epochs: u32,
    requests: u32,
}

impl Widths {
    #[inline]
    fn of(constants: Constants) -> Self {
        let Constants { replicas, log_size, max_records, max_leader_epoch } = constants;
        let offset = width(log_size);
        let record = width(max_records);
        let epoch = width(max_leader_epoch);
        let optional_epoch = width(max_leader_epoch + 1);
        let leader = width(replicas);
        let set = replicas.into();
        let log = record * u32::from(log_size);
        let replica = log + offset + optional_epoch + set;
        let epochs = epoch * u32::from(max_records);
        let requests = (leader + set) * (u32::from(max_leader_epoch) + 1);
        Self { offset, record, epoch, optional_epoch, leader, set, log, replica, epochs, requests }
    }

    /// The total width of the fields that follow the requests.
    #[inline]
    fn trailer(&self) -> u32 {
        self.epochs + self.record + self.optional_epoch + self.set
    }
}

/// Encodes `None` as 0, and `Some(n)` as n + 1.
fn optional(number: Option<u8>) -> u64 {
    number.map_or(0, |number| u64::from(number) + 1)
}

fn from_optional(number: u64) -> Option<u8> {
    number.checked_sub(1).map(|number| number as u8)
}

impl Twin {
    /// How many words a state is packed into.
    pub fn words(&self) -> usize {
        let widths = Widths::of(self.constants);
        let replicas = u32::from(self.constants.replicas) * widths.replica;
        words(replicas + widths.requests + widths.trailer())
    }

    /// Appends [`Twin::words`] words for a reachable state.
    pub fn pack(&self, state: &State, out: &mut Vec<u32>) {
        let widths = Widths::of(self.constants);
        let mut words = Writer::new(out);

        // A record is stored as its id plus 1, so that 0 ends a log. Its epoch goes into `epochs`.
        let mut epochs = 0;
        for replica in state.replicas() {
            let mut bits = Bits::default();
            for record in replica.log.records() {
                bits.put(u64::from(record.id) + 1, widths.record);
                epochs |= u64::from(record.epoch) << (u32::from(record.id) * widths.epoch);
            }
            // Pad the log to its full width.
            bits.count = widths.log;
            bits.put(replica.hw.into(), widths.offset);
            bits.put(optional(replica.epoch), widths.optional_epoch);
            bits.put(replica.isr.bits().into(), widths.set);
            words.put(bits);
        }

        let mut bits = Bits::default();
        for (_, request) in state.requests.iter() {
            bits.put(optional(request.leader), widths.leader);
            bits.put(request.isr.bits().into(), widths.set);
        }
        bits.count = widths.requests;
        words.put(bits);

        let mut bits = Bits::default();
        bits.put(epochs, widths.epochs);
        bits.put(state.next_record.into(), widths.record);
        bits.put(state.requests.count().into(), widths.optional_epoch);
        bits.put(state.quorum.isr.bits().into(), widths.set);
        words.put(bits);
        words.finish();
    }

    /// The inverse of [`Twin::pack`].
    pub fn unpack(&self, words: &[u32]) -> State {
        let widths = Widths::of(self.constants);
        let mut words = Reader::new(words);

        // The replicas come first, but can only be decoded with the requests and the epochs.
        let mut replicas = [Bits::default(); State::MAX_REPLICAS as usize];
        for bits in &mut replicas[..self.constants.replicas.into()] {
            *bits = words.take(widths.replica);
        }
        let mut requests = words.take(widths.requests);
        let mut trailer = words.take(widths.trailer());

        let mut state = self.initial();
        let epochs = trailer.take(widths.epochs);
        state.next_record = trailer.take(widths.record) as u8;
        for _ in 0..trailer.take(widths.optional_epoch) {
            let leader = from_optional(requests.take(widths.leader));
            let isr = Set::from_bits(requests.take(widths.set) as u8);
            state.requests.push(LeaderAndIsr { leader, isr });
        }
        state.quorum.isr = Set::from_bits(trailer.take(widths.set) as u8);
        state.quorum.leader = state.requests.newest().and_then(|request| request.leader);

        let State { requests, .. } = state;
        for (replica, mut bits) in state.replicas_mut().iter_mut().zip(replicas) {
            let mut ids = Bits { bits: bits.take(widths.log), count: widths.log };
            while let Some(id) = from_optional(ids.take(widths.record)) {
                let epoch = low(epochs >> (u32::from(id) * widths.epoch), widths.epoch) as u8;
                replica.log.push(Record { id, epoch });
            }
            replica.hw = bits.take(widths.offset) as u8;
            replica.epoch = from_optional(bits.take(widths.optional_epoch));
            replica.leader = replica.epoch.and_then(|epoch| requests.of(epoch)?.leader);
            replica.isr = Set::from_bits(bits.take(widths.set) as u8);
        }
        state
    }
}

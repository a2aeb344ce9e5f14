//! How the states of a space are serialized for another process.
//!
//! The row of a packed model means the same in every process, and is sent as it is. The row of an
//! actor system has ids that refer to values which one process has interned, so they must be
//! translated.

use levelwise::fingerprint::{mix, of_words};
use levelwise::system::{Actors, State, System};
use levelwise::{Codec, PackedSpace, ReducedSpace, Space, Symmetric};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::shard::Map;

/// The received bytes are not a state of this space.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("another process sent data that is not a state of this space")]
pub struct UnpackError;

/// A space whose states can be sent to another process.
///
/// A state's row may include ids that are local to one process. The receiver therefore builds its
/// own row from the packed bytes. Both rows must have the same fingerprint, and visiting them must
/// emit the same events in the same order.
pub trait Portable: Space + Send + 'static {
    /// The sender's serialization state for one receiver, such as the ids already sent.
    type Told: Default;

    /// The receiver's serialization state for one sender, such as a map from the sender's ids to
    /// local ones.
    type Learnt: Default;

    /// Serializes a row into `out`. `sent` tracks what the receiver already has.
    fn pack(&self, row: &[u32], sent: &mut Self::Told, out: &mut Vec<u8>);

    /// Rebuilds a row. The rows of one sender are unpacked in the order in which they were packed.
    fn unpack(
        &self,
        bytes: &[u8],
        ids: &mut Self::Learnt,
        row: &mut Vec<u32>,
    ) -> Result<(), UnpackError>;

    /// The fingerprint of a row's state.
    fn fingerprint(&self, row: &[u32]) -> u64;
}

fn pack_words(row: &[u32], out: &mut Vec<u8>) {
    for word in row {
        out.extend_from_slice(&word.to_le_bytes());
    }
}

fn unpack_words(bytes: &[u8], row: &mut Vec<u32>) -> Result<(), UnpackError> {
    let (words, rest) = bytes.as_chunks::<4>();
    row.clear();
    row.extend(words.iter().map(|word| u32::from_le_bytes(*word)));
    if rest.is_empty() { Ok(()) } else { Err(UnpackError) }
}

/// A packed state has the same representation in every process, so it is sent unchanged.
impl<M> Portable for PackedSpace<M>
where
    M: Codec + Send + Sync + 'static,
    M::Action: Clone,
{
    type Told = ();
    type Learnt = ();

    fn pack(&self, row: &[u32], (): &mut (), out: &mut Vec<u8>) {
        pack_words(row, out);
    }

    fn unpack(&self, bytes: &[u8], (): &mut (), row: &mut Vec<u32>) -> Result<(), UnpackError> {
        unpack_words(bytes, row)
    }

    fn fingerprint(&self, row: &[u32]) -> u64 {
        of_words(row, self.seed())
    }
}

/// The canonical representative of a symmetry class is the same in every process.
impl<M> Portable for ReducedSpace<M>
where
    M: Symmetric + Send + Sync + 'static,
    M::Action: Clone,
{
    type Told = ();
    type Learnt = ();

    fn pack(&self, row: &[u32], (): &mut (), out: &mut Vec<u8>) {
        pack_words(row, out);
    }

    fn unpack(&self, bytes: &[u8], (): &mut (), row: &mut Vec<u32>) -> Result<(), UnpackError> {
        unpack_words(bytes, row)
    }

    fn fingerprint(&self, row: &[u32]) -> u64 {
        of_words(row, self.seed())
    }
}

// The row of an actor system holds ids of interned values. The first time an id is sent to a
// worker, its value follows as JSON; the receiver interns it and maps the sender's id to its own.

/// The ids already sent, as one bit set per *slot*. There is a slot for each actor's states, one
/// for the shared state (the world), and one for the messages.
#[derive(Debug, Default)]
pub struct SentIds(Vec<Vec<u64>>);

impl SentIds {
    /// Marks an id as sent, and returns whether this is the first time.
    fn is_first(&mut self, slot: usize, id: u32) -> bool {
        if self.0.len() <= slot {
            self.0.resize_with(slot + 1, Vec::new);
        }
        let word = id as usize / 64;
        let bit = 1 << (id % 64);
        let bits = &mut self.0[slot];
        if bits.len() <= word {
            bits.resize(word + 1, 0);
        }

        let first = bits[word] & bit == 0;
        bits[word] |= bit;
        first
    }
}

/// Maps the sender's ids to local ones.
#[derive(Debug, Default)]
pub struct IdMap(Map<u32>);

/// Combines a slot and an id into a hashed map key. Different pairs never get the same key.
fn key(slot: usize, id: u32) -> u64 {
    mix((slot as u64) << 32 | u64::from(id))
}

/// Writes an id. The first time that an id is sent, the value that it stands for follows it.
fn write_id(
    slot: usize,
    id: u32,
    sent: &mut SentIds,
    out: &mut Vec<u8>,
    value: impl FnOnce() -> Vec<u8>,
) {
    let is_first = sent.is_first(slot, id);
    // The lowest bit says whether the value follows.
    out.extend_from_slice(&(id << 1 | u32::from(is_first)).to_le_bytes());
    if is_first {
        let value = value();
        out.extend_from_slice(&(value.len() as u32).to_le_bytes());
        out.extend_from_slice(&value);
    }
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("a part of a state is plain data")
}

fn read_word(bytes: &mut &[u8]) -> Result<u32, UnpackError> {
    let (word, rest) = bytes.split_first_chunk::<4>().ok_or(UnpackError)?;
    *bytes = rest;
    Ok(u32::from_le_bytes(*word))
}

/// Reads one of the sender's ids, and returns the matching local id. The first occurrence of an id
/// is followed by its value, which is passed to `intern`.
fn read_id<T: DeserializeOwned>(
    slot: usize,
    bytes: &mut &[u8],
    ids: &mut IdMap,
    intern: impl FnOnce(T) -> u32,
) -> Result<u32, UnpackError> {
    let code = read_word(bytes)?;
    let remote = code >> 1;
    let value_follows = code & 1 == 1;
    if !value_follows {
        return ids.0.get(&key(slot, remote)).copied().ok_or(UnpackError);
    }

    let len = read_word(bytes)? as usize;
    let (value, rest) = bytes.split_at_checked(len).ok_or(UnpackError)?;
    *bytes = rest;
    let local = intern(serde_json::from_slice(value).map_err(|_| UnpackError)?);
    ids.0.insert(key(slot, remote), local);
    Ok(local)
}

impl<S> Portable for Actors<S>
where
    S: System + Send + 'static,
    S::Local: Serialize + DeserializeOwned,
    S::World: Serialize + DeserializeOwned,
    S::Message: Serialize + DeserializeOwned,
{
    type Told = SentIds;
    type Learnt = IdMap;

    fn pack(&self, row: &[u32], sent: &mut SentIds, out: &mut Vec<u8>) {
        let actors = self.system().actors();
        let words = self.system().words();
        // The state is decoded only if one of its values has to be sent.
        let state = std::cell::OnceCell::new();
        let state = || -> &State<'_, S> { state.get_or_init(|| self.state(row)) };

        // Each actor's slot is its index. The slots of the world and of the messages follow.
        let world_slot = actors;
        let message_slot = actors + 1;
        for (actor, &id) in row[..actors].iter().enumerate() {
            write_id(actor, id, sent, out, || json(state().local(actor)));
        }
        write_id(world_slot, row[actors], sent, out, || json(state().world()));
        let (plain, messages) = row[actors + 1..].split_at(words);
        for word in plain {
            out.extend_from_slice(&word.to_le_bytes());
        }
        for &id in messages {
            write_id(message_slot, id, sent, out, || json(state().message_of(id)));
        }
    }

    fn unpack(
        &self,
        mut bytes: &[u8],
        ids: &mut IdMap,
        row: &mut Vec<u32>,
    ) -> Result<(), UnpackError> {
        let actors = self.system().actors();
        let words = self.system().words();
        let bytes = &mut bytes;

        let world_slot = actors;
        let message_slot = actors + 1;
        row.clear();
        for actor in 0..actors {
            row.push(read_id(actor, bytes, ids, |local| self.intern_local(actor, local))?);
        }
        row.push(read_id(world_slot, bytes, ids, |world| self.intern_world(world))?);
        for _ in 0..words {
            row.push(read_word(bytes)?);
        }
        while !bytes.is_empty() {
            row.push(read_id(message_slot, bytes, ids, |message| self.intern_message(message))?);
        }
        Ok(())
    }

    fn fingerprint(&self, row: &[u32]) -> u64 {
        Actors::fingerprint(self, row)
    }
}

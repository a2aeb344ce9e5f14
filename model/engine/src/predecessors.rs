//! The predecessor links of all states, in memory or spilled, from which paths are reconstructed.
//!
//! The links of a complete level are packed into about one byte each. When memory runs short they
//! are appended to a file, at 6 bytes each.

use std::sync::Arc;

use crate::disk::{AppendFile, DiskError, SpillDir};

/// How a state was first reached. Links ascend in the order in which their states are discovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Link {
    /// The predecessor's index within the previous level.
    pub parent: u32,
    /// Which of the predecessor's actions leads to the state, in emission order.
    pub ordinal: u16,
}

impl Link {
    /// Encodes the predecessor's index followed by the action's index, little-endian.
    pub fn encode(self) -> [u8; Links::BYTES] {
        let mut bytes = [0; Links::BYTES];
        let (parent, ordinal) = bytes.split_at_mut(size_of::<u32>());
        parent.copy_from_slice(&self.parent.to_le_bytes());
        ordinal.copy_from_slice(&self.ordinal.to_le_bytes());
        bytes
    }

    pub fn decode(bytes: [u8; Links::BYTES]) -> Self {
        let [parent @ .., low, high] = bytes;
        Self { parent: u32::from_le_bytes(parent), ordinal: u16::from_le_bytes([low, high]) }
    }
}

/// The predecessor link of each state of a level: 6 bytes per state. The two parts are kept in
/// separate vectors, because a [`Link`] is padded to 8 bytes.
#[derive(Clone, Debug, Default)]
pub struct Links {
    parents: Vec<u32>,
    ordinals: Vec<u16>,
}

impl Links {
    /// Bytes that a link takes, in memory and in files.
    pub const BYTES: usize = size_of::<u32>() + size_of::<u16>();

    pub fn len(&self) -> usize {
        self.parents.len()
    }

    pub fn reserve(&mut self, more: usize) {
        self.parents.reserve_exact(more);
        self.ordinals.reserve_exact(more);
    }

    #[inline]
    pub fn push(&mut self, parent: u32, ordinal: u16) {
        self.parents.push(parent);
        self.ordinals.push(ordinal);
    }

    pub fn append(&mut self, other: &Self) {
        self.parents.extend_from_slice(&other.parents);
        self.ordinals.extend_from_slice(&other.ordinals);
    }

    pub fn iter(&self) -> impl Iterator<Item = Link> {
        let pairs = self.parents.iter().zip(&self.ordinals);
        pairs.map(|(&parent, &ordinal)| Link { parent, ordinal })
    }

    /// Memory in use after adding `more` links.
    pub fn bytes_with(&self, more: usize) -> u64 {
        let capacity = grown_capacity(self.parents.capacity(), self.len() + more);
        (capacity * Self::BYTES) as u64
    }
}

/// The links of a complete level. Each takes about one byte, because parent indices ascend in small
/// steps.
#[derive(Clone, Debug)]
struct PackedLinks {
    /// One byte per link: three bits for the increase in the predecessor's index, and five for the
    /// action's index. A link that does not fit is written in full after [`ESCAPE`].
    bytes: Vec<u8>,
    /// For every [`PIECE`]-th link, its offset in `bytes` and the parent of the preceding link.
    index: Vec<(usize, u32)>,
    len: usize,
}

/// The byte that precedes a link which is written in full.
const ESCAPE: u8 = u8::MAX;

impl PackedLinks {
    fn of(links: &Links) -> Self {
        let mut bytes = Vec::with_capacity(links.len());
        let mut index = Vec::new();
        let mut last_parent = 0;
        for (n, link) in links.iter().enumerate() {
            if n % PIECE == 0 {
                index.push((bytes.len(), last_parent));
            }

            let increase = link.parent.wrapping_sub(last_parent);
            // The ordinal 31 is left out, so that no link is packed into the byte `ESCAPE`.
            if increase < 8 && link.ordinal < 31 {
                bytes.push((increase as u8) << 5 | link.ordinal as u8);
            } else {
                bytes.push(ESCAPE);
                bytes.extend(link.encode());
            }
            last_parent = link.parent;
        }
        bytes.shrink_to_fit();
        Self { bytes, index, len: links.len() }
    }

    /// Returns the link of each state from index `n` on.
    fn from(&self, n: usize) -> impl Iterator<Item = Link> {
        // Each link is encoded relative to the one before. So decode from the nearest indexed link,
        // and skip those before `n`.
        let (offset, mut last_parent) =
            self.index.get(n / PIECE).copied().unwrap_or((self.bytes.len(), 0));
        let mut unread = &self.bytes[offset..];
        let links = std::iter::from_fn(move || {
            let link = match *unread.split_off_first()? {
                ESCAPE => Link::decode(unread.split_off(..Links::BYTES)?.try_into().ok()?),
                byte => Link {
                    parent: last_parent.wrapping_add((byte >> 5).into()),
                    ordinal: (byte & 31).into(),
                },
            };
            last_parent = link.parent;
            Some(link)
        });
        links.skip(n % PIECE)
    }

    fn bytes(&self) -> u64 {
        (self.bytes.capacity() + size_of_val(&self.index[..])) as u64
    }
}

/// Predicts a vector's capacity after it grows to this length.
pub fn grown_capacity(capacity: usize, len: usize) -> usize {
    if len <= capacity { capacity } else { len.max(2 * capacity) }
}

/// The number of links between two entries of [`PackedLinks::index`], and also the number that are
/// written to the file at a time.
const PIECE: usize = 4096;

/// The links of all levels. The *open* level is the one being discovered.
#[derive(Clone, Debug, Default)]
pub struct Predecessors {
    complete: Vec<Level>,
    /// The links of the level being discovered, except those that were spilled.
    open: Links,
    /// The number of spilled links of the level being discovered. They are at the end of the file.
    open_on_disk: usize,
    /// The size in bytes of the complete levels that are in memory. These levels are deeper than
    /// all levels on disk.
    complete_bytes: u64,
    complete_links: usize,
    file: Option<Arc<AppendFile>>,
}

#[derive(Clone, Debug)]
enum Level {
    InMemory(PackedLinks),
    OnDisk { offset: u64, len: usize },
}

impl Predecessors {
    /// Appends links to the level that is being discovered.
    pub fn append(&mut self, links: &Links) {
        self.open.append(links);
    }

    pub fn reserve(&mut self, more: usize) {
        self.open.reserve(more);
    }

    pub fn push(&mut self, parent: u32, ordinal: u16) {
        self.open.push(parent, ordinal);
    }

    /// Completes the level that is being discovered, and starts a new one.
    pub fn close(&mut self, dir: Option<&SpillDir>) -> Result<(), DiskError> {
        // A level is wholly in memory or wholly on disk, so if a part was spilled, the rest
        // follows. Its links are then the last ones in the file.
        if self.open_on_disk > 0 {
            self.spill_open(dir.expect("a spilled level has a folder"))?;
            let len = std::mem::take(&mut self.open_on_disk);
            let end = self.file.as_ref().map_or(0, |file| file.len());
            let offset = end - (len * Links::BYTES) as u64;
            self.complete.push(Level::OnDisk { offset, len });
            return Ok(());
        }

        let links = PackedLinks::of(&std::mem::take(&mut self.open));
        self.complete_bytes += links.bytes();
        self.complete_links += links.len;
        self.complete.push(Level::InMemory(links));
        Ok(())
    }

    /// Forgets the last complete level, which is empty.
    pub fn drop_last(&mut self) {
        let last = self.complete.pop();
        assert!(last.is_some_and(|last| last.len() == 0));
    }

    /// How many levels are complete.
    pub fn len(&self) -> usize {
        self.complete.len()
    }

    /// How many states each complete level has.
    pub fn sizes(&self) -> impl Iterator<Item = usize> {
        self.complete.iter().map(Level::len)
    }

    pub fn open_len(&self) -> usize {
        self.open_on_disk + self.open.len()
    }

    /// How many links could be spilled.
    pub fn links_in_memory(&self) -> usize {
        self.complete_links + self.open.len()
    }

    /// Returns the link of the state that has this index within its level.
    pub fn get(&self, level: usize, index: u32) -> Result<Link, DiskError> {
        match &self.complete[level] {
            Level::InMemory(links) => Ok(links.from(index as usize).next().expect("a state")),
            Level::OnDisk { offset, .. } => {
                let file = self.file.as_ref().expect("a level on disk has a file");
                let mut bytes = [0; Links::BYTES];
                file.read(offset + u64::from(index) * Links::BYTES as u64, &mut bytes)?;
                Ok(Link::decode(bytes))
            }
        }
    }

    /// Writes everything to the file.
    pub fn spill(&mut self, dir: &SpillDir) -> Result<(), DiskError> {
        // The complete levels go first, so that the open level stays in one piece at the file's
        // end.
        if self.complete_bytes > 0 {
            for level in &mut self.complete {
                if let Level::InMemory(links) = level {
                    let len = links.len;
                    let offset = append(&mut self.file, dir, links.from(0))?;
                    *level = Level::OnDisk { offset, len };
                }
            }
            self.complete_bytes = 0;
            self.complete_links = 0;
        }
        self.spill_open(dir)
    }

    fn spill_open(&mut self, dir: &SpillDir) -> Result<(), DiskError> {
        if self.open.len() > 0 {
            append(&mut self.file, dir, self.open.iter())?;
            self.open_on_disk += self.open.len();
            self.open = Links::default();
        }
        Ok(())
    }

    /// Flushes the file at the end of the search.
    pub fn finish(&mut self) -> Result<(), DiskError> {
        match &mut self.file {
            Some(file) => unshared(file).close(),
            None => Ok(()),
        }
    }

    /// Memory in use after adding `more` links.
    pub fn bytes_with(&self, more: usize) -> u64 {
        let levels = (self.complete.capacity() * size_of::<Level>()) as u64;
        let buffer = self.file.as_ref().map_or(0, |file| file.bytes());
        self.complete_bytes + levels + buffer + self.open.bytes_with(more)
    }
}

impl Level {
    fn len(&self) -> usize {
        match self {
            Self::InMemory(links) => links.len,
            Self::OnDisk { len, .. } => *len,
        }
    }
}

fn unshared(file: &mut Arc<AppendFile>) -> &mut AppendFile {
    Arc::get_mut(file).expect("the file is not shared during the search")
}

/// Appends links to the file, creating it if necessary. Returns their offset.
fn append(
    file: &mut Option<Arc<AppendFile>>,
    dir: &SpillDir,
    links: impl Iterator<Item = Link>,
) -> Result<u64, DiskError> {
    if file.is_none() {
        *file = Some(Arc::new(dir.create_file("the links of states")?));
    }
    let file = unshared(file.as_mut().expect("it was just made"));
    let offset = file.len();
    encode(links, |bytes| file.append(bytes))?;
    Ok(offset)
}

/// Passes the encoded links to `to`, piece by piece.
fn encode(
    links: impl Iterator<Item = Link>,
    mut to: impl FnMut(&[u8]) -> Result<(), DiskError>,
) -> Result<(), DiskError> {
    let mut bytes = Vec::new();
    let mut links = links.peekable();
    while links.peek().is_some() {
        bytes.clear();
        for link in links.by_ref().take(PIECE) {
            bytes.extend_from_slice(&link.encode());
        }
        to(&bytes)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fingerprint::mix;

    #[test]
    fn packed_links_read_back_from_any_state() {
        let (mut links, mut parent) = (Links::default(), 0_u32);
        for random in (0..10_000).map(mix) {
            parent = parent.wrapping_add_signed((random % 11) as i32 - 1);
            links.push(parent, (random >> 32) as u16 % 34);
        }
        let packed = PackedLinks::of(&links);
        for n in [0, 1, PIECE - 1, PIECE, PIECE + 1, 9_999, 10_000] {
            assert!(packed.from(n).eq(links.iter().skip(n)), "from {n}");
        }
    }
}

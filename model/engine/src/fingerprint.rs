//! Fingerprints: 64-bit hashes of states and of their components.
//!
//! All functions have a fixed, published output for a given seed (XXH3, SipHash-1-3, splitmix64),
//! so fingerprints can be stored and compared across runs.

use std::hash::{Hash, Hasher};

use siphasher::sip::SipHasher13;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The fingerprint of a packed state.
#[inline]
pub fn of_words(words: &[u32], seed: u64) -> u64 {
    xxh3_64_with_seed(bytemuck::cast_slice(words), seed)
}

/// Spreads every bit of `x` over all bits of the result (splitmix64's finalizer, a bijection).
#[inline]
pub const fn mix(x: u64) -> u64 {
    let x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}

/// The fingerprint of a value, from its `Hash`. Unequal values collide if their `Hash` writes the
/// same bytes; [`crate::intern`] distinguishes them.
pub fn of_value<T: Hash + ?Sized>(value: &T, seed: u64) -> u64 {
    let mut hasher = PortableHasher {
        sip: SipHasher13::new_with_keys(seed, mix(!seed)),
        buffer: [0; 128],
        len: 0,
    };
    value.hash(&mut hasher);
    hasher.finish()
}

/// Hashes integers with the same byte order and width on every platform.
/// Buffers them, since a derived `Hash` writes a few bytes at a time.
struct PortableHasher {
    sip: SipHasher13,
    buffer: [u8; 128],
    len: usize,
}

impl PortableHasher {
    #[cold]
    fn flush_and_write(&mut self, bytes: &[u8]) {
        self.sip.write(&self.buffer[..std::mem::take(&mut self.len)]);
        self.sip.write(bytes);
    }
}

impl Hasher for PortableHasher {
    fn finish(&self) -> u64 {
        let mut sip = self.sip;
        sip.write(&self.buffer[..self.len]);
        sip.finish()
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        match self.buffer.get_mut(self.len..self.len + bytes.len()) {
            Some(room) => {
                room.copy_from_slice(bytes);
                self.len += bytes.len();
            }
            None => self.flush_and_write(bytes),
        }
    }

    #[inline]
    fn write_u16(&mut self, n: u16) {
        self.write(&n.to_le_bytes());
    }

    #[inline]
    fn write_u32(&mut self, n: u32) {
        self.write(&n.to_le_bytes());
    }

    #[inline]
    fn write_u64(&mut self, n: u64) {
        self.write(&n.to_le_bytes());
    }

    #[inline]
    fn write_u128(&mut self, n: u128) {
        self.write(&n.to_le_bytes());
    }

    #[inline]
    fn write_usize(&mut self, n: usize) {
        self.write_u64(n as u64);
    }
}

/// An upper bound on the probability that any two of `states` distinct states have the same 64-bit
/// fingerprint: n² / 2⁶⁵. That is 3 in 10,000 for 10⁸ states. Another seed gives other
/// fingerprints.
#[expect(clippy::cast_precision_loss, reason = "a bound on a probability")]
pub fn collision_bound(states: u64) -> f64 {
    let n = states as f64;
    n * n / 2f64.powi(65)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn outputs_are_fixed() {
        assert_eq!(of_words(&[1, 2, 3], 7), of_words(&[1, 2, 3], 7));
        assert_ne!(of_words(&[1, 2, 3], 7), of_words(&[1, 2, 3], 8));
        assert_eq!(mix(1), 0x5692_161d_100b_05e5);
        let stored = (of_words(&[1, 2, 3], 7), of_value(&("a", 5_usize), 7));
        assert_eq!(stored, (0xc009_064f_93b7_b194, 0x5f07_22a8_c46a_d052));
    }

    #[test]
    fn buffering_changes_no_output() {
        for len in 0..300_u16 {
            let value: Vec<(u8, u16)> = (0..len).map(|n| (n as u8, n)).collect();
            let mut sip = SipHasher13::new_with_keys(7, mix(!7));
            sip.write(&u64::from(len).to_le_bytes());
            (0..len).for_each(|n| sip.write(&[n as u8, n as u8, (n >> 8) as u8]));
            assert_eq!(of_value(&value, 7), sip.finish());
        }
    }

    #[test]
    fn the_bound_grows_with_the_square() {
        assert!(collision_bound(100_000_000) < 0.000_3);
        assert!((collision_bound(2_000) / collision_bound(1_000) - 4.0).abs() < 1e-9);
    }
}

//! The checksummed records that a voter's files consist of.
//!
//! A record has the length of its body (8 bytes), the body's CRC-32C, a checksum over those two
//! fields and the record's position, and the body.

use std::iter::successors;

use crc_fast::crc32_iscsi as crc32c;
use klog_host::Limit;

pub const HEADER: usize = 16;
/// The polynomial of CRC-32C, with its bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// Why a record is invalid.
pub enum Flaw {
    /// Its write was interrupted, so nobody relies on it.
    Torn,
    /// It is the last record, and is valid once the byte at `position` is `byte` again.
    Flipped {
        position: usize,
        byte: u8,
    },
    Damaged,
}

/// Computes the checksum of a record's header and file position. The position is included because a
/// command may contain bytes that would otherwise look like a valid record.
fn header_crc(position: usize, fields: &[u8]) -> [u8; 4] {
    (crc32c(fields) ^ position as u32).to_be_bytes()
}

pub fn header(position: usize, body: &[u8]) -> Vec<u8> {
    let mut header = (body.len() as u64).to_be_bytes().to_vec();
    header.extend(crc32c(body).to_be_bytes());
    header.extend(header_crc(position, &header));
    header
}

/// Returns the end of the record at `position` and its body's checksum, if `header` is valid.
fn parse(header: &[u8], position: usize) -> Option<(usize, u32)> {
    let (fields, crc) = header.get(..HEADER)?.split_at(HEADER - 4);
    if crc != header_crc(position, fields) {
        return None;
    }

    let length = u64::from_be_bytes(*fields.first_chunk()?) as usize;
    let end = length.saturating_add(position + HEADER);
    let body_crc = u32::from_be_bytes(*fields.last_chunk()?);
    Some((end, body_crc))
}

/// Returns the body of the record at `position`, if it would be valid with this header.
fn body_after<'a>(header: &[u8], file: &'a [u8], position: usize) -> Option<&'a [u8]> {
    let (end, crc) = parse(header, position)?;
    file.get(position + HEADER..end).filter(|body| crc32c(body) == crc)
}

/// Returns the body of the record at `position`, if that record is valid.
pub fn body_at(file: &[u8], position: usize) -> Option<&[u8]> {
    body_after(file.get(position..)?, file, position)
}

/// Whether the record at `position` is known to reach the end of a file of `length` bytes.
pub fn is_last(file: &[u8], position: usize, length: usize) -> bool {
    parse(&file[position..], position).is_some_and(|(end, _)| end >= length)
}

/// Explains the invalid record at `position`.
///
/// Each record is flushed before the next is written, so only the last one can be torn. But a last
/// record that is one bit away from a valid one may have been acknowledged, and must not be cut.
pub fn flaw(file: &[u8], position: usize) -> Flaw {
    // If the header is invalid, the record's length is unknown. A valid record anywhere after it
    // shows that this one was not the last, and so cannot be torn.
    let Some((end, crc)) = parse(&file[position..], position) else {
        if (position + 1..file.len()).any(|later| body_at(file, later).is_some()) {
            return Flaw::Damaged;
        }
        return flip_in_header(file, position).unwrap_or(Flaw::Torn);
    };

    // The header is valid. If more bytes follow the record, it is not the last. If the file ends
    // within it, its write was interrupted.
    if end != file.len() {
        return if end < file.len() { Flaw::Damaged } else { Flaw::Torn };
    }

    // The record is the last and has its full length, but its body has the wrong checksum. The
    // difference between the checksums shows whether one flipped bit explains that, and which. In a
    // long body, other damage would too often look like one bit, so no repair is risked.
    let body = &file[position + HEADER..];
    match bits_after_flip(crc32c(body) ^ crc, body.len()) {
        None => Flaw::Torn,
        Some(_) if Limit::RepairedBytes.is_exceeded_by(body.len()) => Flaw::Damaged,
        Some(bits) => {
            let position = end - 1 - bits / 8;
            Flaw::Flipped { position, byte: file[position] ^ (0x80 >> (bits % 8)) }
        }
    }
}

/// Finds the one bit of the header whose flip would make the record at `position` valid.
fn flip_in_header(file: &[u8], position: usize) -> Option<Flaw> {
    let found: [u8; HEADER] = *file[position..].first_chunk()?;
    (0..HEADER * 8).find_map(|bit| {
        let mut header = found;
        header[bit / 8] ^= 1 << (bit % 8);
        body_after(&header, file, position)?;
        Some(Flaw::Flipped { position: position + bit / 8, byte: header[bit / 8] })
    })
}

/// Finds the bit whose flip changes the CRC of `length` bytes by `change`, and counts the bits
/// after it. A CRC is linear, so the change depends on that count alone.
fn bits_after_flip(change: u32, length: usize) -> Option<usize> {
    // This is one step of the bitwise CRC: the change that results if one more bit follows.
    let shifted = |crc: &u32| Some((crc >> 1) ^ ((crc & 1) * POLYNOMIAL));
    successors(Some(POLYNOMIAL), shifted).take(length * 8).position(|crc| crc == change)
}

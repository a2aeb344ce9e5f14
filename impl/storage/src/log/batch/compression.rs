//! The compressed records of a batch, in the framings that Kafka's clients write.

use std::io::{Read, Write as _};

/// The codecs by their number in a batch's attributes.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The maximum decompressed size of a batch.
pub const MAX_UNPACKED_BYTES: usize = 256 << 20;

/// The magic bytes of the Java library's stream of snappy blocks. Other clients send one bare
/// block.
const SNAPPY_STREAM: &[u8] = b"\x82SNAPPY\0";

const NONE: u8 = 0;
const GZIP: u8 = 1;
const SNAPPY: u8 = 2;
pub(super) const LZ4: u8 = 3;
const ZSTD: u8 = 4;

/// Why decompression failed.
pub(super) enum Failure {
    /// The codec is unknown, or the bytes are invalid for it.
    Invalid,
    TooLarge,
}

/// Decompresses the bytes. Fails if the result exceeds `limit` bytes.
pub(super) fn decompress(codec: u8, mut bytes: &[u8], limit: usize) -> Result<Vec<u8>, Failure> {
    let mut out = Vec::new();
    match codec {
        GZIP => read_all(flate2::read::MultiGzDecoder::new(bytes), limit),
        SNAPPY if bytes.starts_with(SNAPPY_STREAM) => {
            // Skip the stream's magic bytes and the two 4-byte version numbers that follow them.
            bytes = bytes.get(SNAPPY_STREAM.len() + 8..).ok_or(Failure::Invalid)?;
            while let Some((length, rest)) = bytes.split_first_chunk() {
                let parts = rest.split_at_checked(u32::from_be_bytes(*length) as usize);
                let (block, rest) = parts.ok_or(Failure::Invalid)?;
                snappy_block(block, &mut out, limit)?;
                bytes = rest;
            }
            if bytes.is_empty() { Ok(out) } else { Err(Failure::Invalid) }
        }
        SNAPPY => snappy_block(bytes, &mut out, limit).map(|()| out),
        LZ4 => read_all(lz4_flex::frame::FrameDecoder::new(bytes), limit),
        ZSTD => read_all(zstd::Decoder::with_buffer(bytes).or(Err(Failure::Invalid))?, limit),
        _ => Err(Failure::Invalid),
    }
}

/// The inverse of [`decompress`]. Only gzip and zstd have levels.
pub(super) fn compress(codec: u8, level: Option<i32>, bytes: &[u8]) -> Option<Vec<u8>> {
    match codec {
        NONE => Some(bytes.to_vec()),
        GZIP => {
            let level = level.and_then(|level| level.try_into().ok()).map(flate2::Compression::new);
            let mut out = flate2::write::GzEncoder::new(Vec::new(), level.unwrap_or_default());
            out.write_all(bytes).and_then(|()| out.finish()).ok()
        }
        SNAPPY => snap::raw::Encoder::new().compress_vec(bytes).ok(),
        LZ4 => {
            let mut out = lz4_flex::frame::FrameEncoder::new(Vec::new());
            out.write_all(bytes).ok().and_then(|()| out.finish().ok())
        }
        ZSTD => zstd::bulk::compress(bytes, level.unwrap_or(zstd::DEFAULT_COMPRESSION_LEVEL)).ok(),
        _ => None,
    }
}

/// Recompresses the records that remain in a batch after compaction, and returns the codec used and
/// the bytes. `before` is the compressed size of the original records. The result can be larger
/// than that if the producer used a high compression level. In that case gzip and zstd are retried
/// at a higher level, and gzip is tried in place of snappy and lz4.
pub(super) fn compress_again(codec: u8, bytes: &[u8], before: usize) -> Option<(u8, Vec<u8>)> {
    let usual = compress(codec, None, bytes)?;
    let (stronger, level) = match codec {
        GZIP if usual.len() > before => (GZIP, 9),
        ZSTD if usual.len() > before => (ZSTD, 19),
        // These have no levels, and the codec is changed only if the batch has grown markedly.
        SNAPPY | LZ4 if usual.len() > before + before / 8 + 64 => (GZIP, 9),
        _ => return Some((codec, usual)),
    };

    let other = compress(stronger, Some(level), bytes)?;
    Some(if other.len() < usual.len() { (stronger, other) } else { (codec, usual) })
}

/// Fixes the header checksum of an lz4 frame. With magic 0, Kafka computed it over the wrong bytes
/// (KIP-57).
pub(super) fn with_lz4_checksum(frame: &[u8]) -> Option<Vec<u8>> {
    // A frame begins with 4 magic bytes, 2 bytes of flags, and an optional size of 8 bytes. Then
    // follows the checksum: the second byte of the hash of the flags and the size.
    let has_content_size = frame.get(4)? & 0x08 != 0;
    let checksum_at = if has_content_size { 14 } else { 6 };
    let hash = twox_hash::XxHash32::oneshot(0, frame.get(4..checksum_at)?);

    let mut repaired = frame.to_vec();
    *repaired.get_mut(checksum_at)? = (hash >> 8) as u8;
    Some(repaired)
}

fn read_all(reader: impl Read, limit: usize) -> Result<Vec<u8>, Failure> {
    let mut out = Vec::new();
    reader.take(limit as u64 + 1).read_to_end(&mut out).or(Err(Failure::Invalid))?;
    if out.len() <= limit { Ok(out) } else { Err(Failure::TooLarge) }
}

fn snappy_block(block: &[u8], out: &mut Vec<u8>, limit: usize) -> Result<(), Failure> {
    // The declared length is untrusted. Valid snappy data expands by less than a factor of 32.
    let length = snap::raw::decompress_len(block).ok().filter(|length| length / 32 <= block.len());
    let start = out.len();
    let end = start + length.ok_or(Failure::Invalid)?;
    if end > limit {
        return Err(Failure::TooLarge);
    }

    out.resize(end, 0);
    let decoded = snap::raw::Decoder::new().decompress(block, &mut out[start..]);
    decoded.map(drop).or(Err(Failure::Invalid))
}

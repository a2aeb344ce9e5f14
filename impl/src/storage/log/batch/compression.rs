//! The compressed records of a batch, in the framings that Kafka's clients write.

use std::io::{Read, Write as _};

/// The codecs by their number in a batch's attributes.
pub const CODECS: [&str; 5] = ["none", "gzip", "snappy", "lz4", "zstd"];

/// The most that a batch may hold once it is decompressed.
pub const MAX_UNPACKED_BYTES: usize = 256 << 20;

/// How the Java library begins its stream of snappy blocks. Other clients send one bare block.
const SNAPPY_STREAM: &[u8] = b"\x82SNAPPY\0";

/// Appends the decompressed bytes. `None` if the codec is unknown, the bytes are not of that codec,
/// or they hold too much.
pub(super) fn decompress(codec: u8, mut bytes: &[u8], out: &mut Vec<u8>) -> Option<()> {
    match codec {
        1 => read_all(flate2::read::MultiGzDecoder::new(bytes), out),
        2 if bytes.starts_with(SNAPPY_STREAM) => {
            // Two version numbers follow.
            bytes = bytes.get(SNAPPY_STREAM.len() + 8..)?;
            while let Some((length, rest)) = bytes.split_first_chunk() {
                let (block, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
                snappy_block(block, out)?;
                bytes = rest;
            }
            bytes.is_empty().then_some(())
        }
        2 => snappy_block(bytes, out),
        3 => read_all(lz4_flex::frame::FrameDecoder::new(bytes), out),
        4 => {
            while !bytes.is_empty() {
                read_all(ruzstd::decoding::StreamingDecoder::new(&mut bytes).ok()?, out)?;
            }
            Some(())
        }
        _ => None,
    }
}

/// The inverse of [`decompress`].
pub(super) fn compress(codec: u8, bytes: Vec<u8>) -> Option<Vec<u8>> {
    match codec {
        0 => Some(bytes),
        1 => {
            let mut out = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
            out.write_all(&bytes).and_then(|()| out.finish()).ok()
        }
        2 => snap::raw::Encoder::new().compress_vec(&bytes).ok(),
        3 => {
            let mut out = lz4_flex::frame::FrameEncoder::new(Vec::new());
            out.write_all(&bytes).ok().and_then(|()| out.finish().ok())
        }
        4 => {
            let level = ruzstd::encoding::CompressionLevel::Fastest;
            Some(ruzstd::encoding::compress_to_vec(&bytes[..], level))
        }
        _ => None,
    }
}

/// With magic 0, Kafka computed the checksum of an lz4 frame's header over the wrong bytes
/// (KIP-57).
pub(super) fn with_lz4_checksum(frame: &[u8]) -> Option<Vec<u8>> {
    let has_content_size = frame.get(4)? & 0x08 != 0;
    let end = if has_content_size { 14 } else { 6 };
    let mut repaired = frame.to_vec();
    *repaired.get_mut(end)? = (twox_hash::XxHash32::oneshot(0, frame.get(4..end)?) >> 8) as u8;
    Some(repaired)
}

fn read_all(reader: impl Read, out: &mut Vec<u8>) -> Option<()> {
    let room = MAX_UNPACKED_BYTES.checked_sub(out.len())?;
    (reader.take(room as u64 + 1).read_to_end(out).ok()? <= room).then_some(())
}

fn snappy_block(block: &[u8], out: &mut Vec<u8>) -> Option<()> {
    // The length is the sender's word. No element of the format expands more than this.
    let length =
        snap::raw::decompress_len(block).ok().filter(|length| length / 32 <= block.len())?;
    let start = out.len();
    out.resize(Some(start + length).filter(|end| *end <= MAX_UNPACKED_BYTES)?, 0);
    snap::raw::Decoder::new().decompress(block, &mut out[start..]).ok().map(drop)
}

//! Builds the batches that producers write, and parses the batches that consumers read.
//!
//! Every record carries its batch number and index. They are in a header, because a tombstone has
//! no value.

use std::io::Write as _;

use klog::storage::log::batch::{self, BatchError, HEADER_BYTES, NewHeader, NewRecord};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Place;

/// A record to write.
#[derive(Clone, Copy, Debug)]
pub struct Draft {
    pub key: Option<u8>,
    /// The size of the value, or `None` for a tombstone.
    pub bytes: Option<usize>,
    pub timestamp: i64,
}

/// The judge's summary of a written record.
#[derive(Clone, Copy, Debug)]
pub struct Written {
    pub key: Option<u8>,
    pub is_tombstone: bool,
    pub timestamp: i64,
    pub digest: u64,
}

/// A record that was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seen {
    pub offset: u64,
    /// The number of the record's batch, counted per partition.
    pub batch: usize,
    pub index: usize,
    pub digest: u64,
}

/// The records of one partition in a fetch response.
#[derive(Clone, Debug, Default)]
pub struct Polled {
    pub records: Vec<Seen>,
    /// The number of complete batches.
    pub batches: usize,
    /// The total size, including any partial batch at the end.
    pub bytes: usize,
    /// The offset after the last batch.
    pub next: Option<u64>,
}

/// Builds a batch that has no producer id. `number` identifies the batch within its partition.
pub fn build(place: Place, number: usize, drafts: &[Draft], codec: u8) -> (Vec<u8>, Vec<Written>) {
    let labels: Vec<_> = (0..drafts.len()).map(|index| label(place, number, index)).collect();
    let headers: Vec<_> =
        labels.iter().map(|label| [NewHeader { key: b"", value: Some(label) }]).collect();

    // Each value is a prefix of the same filler.
    let longest = drafts.iter().filter_map(|draft| draft.bytes).max().unwrap_or(0);
    let filler: Vec<u8> = (0..longest).map(|position| (position / 3 + number) as u8).collect();
    let records = drafts.iter().zip(&headers).map(|(draft, headers)| NewRecord {
        key: draft.key.as_ref().map(std::slice::from_ref),
        value: draft.bytes.map(|bytes| &filler[..bytes]),
        timestamp: draft.timestamp,
        headers,
    });
    let records: Vec<_> = records.collect();

    let written = drafts.iter().zip(&records).map(|(draft, record)| Written {
        key: draft.key,
        is_tombstone: record.value.is_none(),
        timestamp: record.timestamp,
        digest: digest(record.timestamp, [record.headers[0].value, record.key, record.value]),
    });
    let plain = batch::build(&records).expect("it is small, and not empty");
    (compressed(plain, codec), written.collect())
}

/// Returns the header value that identifies a record: its topic, its partition, four bytes of its
/// batch's number, and its index in that batch.
fn label(place: Place, number: usize, index: usize) -> [u8; 7] {
    let [.., a, b, c, d] = number.to_be_bytes();
    [place.topic as u8, place.partition as u8, a, b, c, d, index as u8]
}

/// Hashes a record's content. A missing field and an empty one give different digests.
fn digest(timestamp: i64, fields: [Option<&[u8]>; 3]) -> u64 {
    fields.into_iter().fold(timestamp as u64, |digest, field| match field {
        Some(bytes) => xxh3_64_with_seed(bytes, digest),
        None => !digest,
    })
}

/// Compresses a batch's records with the codec that has this number in Kafka's format.
fn compressed(mut batch: Vec<u8>, codec: u8) -> Vec<u8> {
    const IN_MEMORY: &str = "memory takes all bytes";
    let records = &batch[HEADER_BYTES..];
    let packed = match codec {
        0 => return batch,
        1 => {
            let mut out = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            out.write_all(records).and_then(|()| out.finish()).expect(IN_MEMORY)
        }
        2 => snap::raw::Encoder::new().compress_vec(records).expect(IN_MEMORY),
        3 => {
            let mut out = lz4_flex::frame::FrameEncoder::new(Vec::new());
            out.write_all(records).expect(IN_MEMORY);
            out.finish().expect(IN_MEMORY)
        }
        _ => zstd::bulk::compress(records, 1).expect("it writes to memory"),
    };
    batch.splice(HEADER_BYTES.., packed);

    // Patch the batch length, and the codec in the low byte of the attributes.
    let length = batch.len() as i32 - 12;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    batch[22] = codec;

    // `sign` sets no producer id here. It is called to recompute the checksum.
    batch::sign(&mut batch, (-1, -1), -1);
    batch
}

/// Parses fetched batches, and fails on a corrupt one. A partial batch is allowed at the end,
/// unless it is the only batch.
pub fn read(mut bytes: &[u8]) -> Result<Polled, BatchError> {
    let mut polled = Polled { bytes: bytes.len(), ..Polled::default() };
    while !bytes.is_empty() {
        let header = match batch::verify(bytes) {
            Err(BatchError::Short { .. }) if polled.batches > 0 => break,
            header => header?,
        };

        let (whole, later_batches) = bytes.split_at(header.bytes as usize);
        for (index, record) in (0..).zip(batch::unpack(whole, header)?.records()) {
            let mut record = record?;
            let label = record.headers.next().and_then(|header| header.value);
            // See `label` for the layout. `a` to `d` are the bytes of the batch's number.
            let Some(&[_, _, a, b, c, d, index]) = label else {
                return Err(BatchError::Record { index, field: "header" });
            };
            polled.records.push(Seen {
                offset: record.offset.0,
                batch: u32::from_be_bytes([a, b, c, d]) as usize,
                index: index.into(),
                digest: digest(record.timestamp, [label, record.key, record.value]),
            });
        }

        polled.batches += 1;
        polled.next = Some(header.next_offset().0);
        bytes = later_batches;
    }
    Ok(polled)
}

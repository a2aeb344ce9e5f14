//! The entries of the files that Kafka keeps beside a segment: its three indexes, and the snapshot
//! of its producers.
//!
//! Each file is a sequence of entries of a fixed size, which consist of big-endian numbers.

use crate::storage::log::{aborted, snapshot, split_name};

/// The names of a file's fields, and their values in each entry.
pub struct Table {
    fields: &'static [&'static str],
    rows: Vec<Vec<i64>>,
}

impl Table {
    /// Each entry's values with their field names. `transaction_first_offset` is `None` for a
    /// producer without an open transaction.
    pub fn entries(&self) -> impl Iterator<Item = impl Iterator<Item = (&str, Option<i64>)>> {
        self.rows.iter().map(|row| {
            self.fields.iter().zip(row).map(|(&name, &value)| {
                let is_absent = name == OPEN_TRANSACTION && value == -1;
                (name, if is_absent { None } else { Some(value) })
            })
        })
    }
}

/// Whether [`read`] can parse a file with this name.
pub fn is_table(name: &str) -> bool {
    matches!(kind(name), Some((_, ".index" | ".timeindex" | ".txnindex" | ".snapshot")))
}

/// Splits a file's name into its base offset and its first suffix.
fn kind(name: &str) -> Option<(i64, &str)> {
    let (base, suffix) = split_name(name)?;
    // Ignore the second suffix that the log cleaner adds while it swaps files.
    let end = suffix.get(1..)?.find('.').map_or(suffix.len(), |dot| dot + 1);
    Some((base.0 as i64, &suffix[..end]))
}

/// Parses an index or a producer snapshot. The error describes what was expected.
pub fn read(name: &str, bytes: &[u8]) -> Result<Table, &'static str> {
    let (base, suffix) = kind(name).ok_or("a name that begins with an offset")?;
    // An index stores each offset relative to the base offset in its name.
    let read_index = |widths, offset_column: usize| -> Result<_, &str> {
        let mut rows = split(bytes, widths)?;
        for row in &mut rows {
            row[offset_column] = row[offset_column].wrapping_add(base);
        }
        Ok(rows)
    };

    // An index is given by the widths of its fields in bytes, and by which of them is the offset.
    let (fields, rows): (&[&str], _) = match suffix {
        ".index" => (&["offset", "position"], read_index(&[4, 4], 0)?),
        ".timeindex" => (&["timestamp", "offset"], read_index(&[8, 4], 1)?),
        ".txnindex" => {
            // An entry is a version and four numbers. `split` only checks that all are whole, and
            // `aborted` decodes them without the version.
            split(bytes, &[2, 8, 8, 8, 8])?;
            let fields = &["producer_id", "first_offset", "last_offset", "last_stable_offset"];
            (fields, aborted(bytes).map(Vec::from).collect())
        }
        // The only other kind is `.snapshot`.
        _ => (PRODUCER_FIELDS, snapshot::decode(bytes)?.into_iter().map(Vec::from).collect()),
    };
    Ok(Table { fields, rows })
}

const OPEN_TRANSACTION: &str = "transaction_first_offset";
const PRODUCER_FIELDS: &[&str] = &[
    "producer_id",
    "producer_epoch",
    "last_sequence",
    "last_offset",
    "offset_delta",
    "timestamp",
    "coordinator_epoch",
    OPEN_TRANSACTION,
];

/// Splits the bytes into entries of big-endian numbers with these widths. Trailing zeros from
/// preallocation are dropped.
fn split(bytes: &[u8], widths: &[usize]) -> Result<Vec<Vec<i64>>, &'static str> {
    let entries = bytes.chunks_exact(widths.iter().sum());
    if entries.remainder().iter().any(|byte| *byte != 0) {
        return Err("whole entries");
    }

    let row = |mut entry: &[u8]| {
        widths.iter().map(|width| snapshot::take_number(&mut entry, *width)).collect()
    };
    let last_used = entries.clone().rposition(|entry| entry.iter().any(|byte| *byte != 0));
    Ok(entries.take(last_used.map_or(0, |index| index + 1)).map(row).collect())
}

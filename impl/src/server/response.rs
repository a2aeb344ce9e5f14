//! A response on its way to the socket. Records are not copied into its frame, and a consumer's go
//! from the page cache to the socket without passing through this process.

use std::io::{self, ErrorKind, IoSlice, Write as _};
use std::ops::Range;
use std::sync::Arc;

use klog_host::File;

use crate::security::Stream;
use crate::wire;

#[derive(Clone, Debug)]
pub enum Piece {
    Bytes(Vec<u8>),
    /// It is read when it is sent, so it must be committed: a truncation would change it (Q4b).
    File(Arc<dyn File>, Range<u64>),
}

impl Piece {
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File(_, range) => (range.end - range.start) as usize,
        }
    }
}

pub struct Response(Vec<Piece>);

impl From<Vec<u8>> for Response {
    fn from(frame: Vec<u8>) -> Self {
        Self(vec![Piece::Bytes(frame)])
    }
}

impl Response {
    /// `frame` is a fetch response without records, and `records` has those of each partition.
    pub fn around(frame: &[u8], version: i16, records: Vec<Piece>) -> Self {
        let lengths: Vec<_> = records.iter().map(Piece::len).collect();
        let records = records.into_iter().filter(|it| it.len() > 0).map(Some).chain([None]);
        let between = wire::frame_around_records(frame, version, &lengths).into_iter();
        Self(
            between
                .zip(records)
                .flat_map(|it| [Some(Piece::Bytes(it.0)), it.1])
                .flatten()
                .collect(),
        )
    }

    pub fn send(&self, stream: &Stream) -> io::Result<()> {
        let mut slices = Vec::new();
        for piece in &self.0 {
            match piece {
                Piece::Bytes(bytes) => slices.push(IoSlice::new(bytes)),
                Piece::File(file, range) => {
                    write_all(stream, &mut std::mem::take(&mut slices))?;
                    let mut at = range.start;
                    while at < range.end {
                        progress(send_file(stream, &**file, &mut at, range.end))?;
                    }
                }
            }
        }
        write_all(stream, &mut slices)
    }
}

fn write_all(mut stream: &Stream, mut slices: &mut [IoSlice<'_>]) -> io::Result<()> {
    IoSlice::advance_slices(&mut slices, 0);
    while !slices.is_empty() {
        let count = progress(stream.write_vectored(slices))?;
        IoSlice::advance_slices(&mut slices, count);
    }
    Ok(())
}

fn progress(written: io::Result<usize>) -> io::Result<usize> {
    match written {
        Ok(0) => Err(ErrorKind::WriteZero.into()),
        Err(error) if error.kind() == ErrorKind::Interrupted => Ok(0),
        other => other,
    }
}

/// TLS, and any system but Linux, need a copy.
fn send_file(mut stream: &Stream, file: &dyn File, at: &mut u64, end: u64) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if let Some((socket, file)) = stream.bare().zip(file.of_os()) {
        let count = (end - *at) as usize;
        return Ok(rustix::fs::sendfile(socket, file, Some(at), count)?);
    }
    let mut bytes = vec![0; (end - *at).min(1 << 18) as usize];
    file.read_at(&mut bytes, *at)?;
    stream.write_all(&bytes)?;
    *at += bytes.len() as u64;
    Ok(bytes.len())
}

//! A voter's files. All except `lock` consist of checksummed records.
//!
//! A file is the line [`FORMAT`] followed by records. A record has the length of its body (8
//! bytes), the body's CRC-32C, a checksum over those two fields and the record's position, and the
//! body. A file is created atomically with its first record, and each further record is flushed
//! before the next is written. So only the last record can be torn, and never the first.

use std::fmt::Display;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crc_fast::crc32_iscsi as crc32c;
use klog_host::{Files, Held, Open};

use crate::encoding::invalid;

pub const LOG: &str = "log";
pub const SNAPSHOT: &str = "snapshot";
/// The file that holds the cluster id, once the voter knows it.
pub const CLUSTER: &str = "cluster";
/// A marker file that exists until the voter has caught up. It is written before a new log is
/// created, or when the folder turns out to be a copy.
pub const CATCHING_UP: &str = "catching-up";
/// The file that holds this folder's id and the terms and entry counts that other members reported.
pub const IDS: &str = "folder-ids";
/// A file that is never rewritten, so its ctime is the time when the folder was created.
const ORIGIN: &str = "origin";
/// The content of the file `catching-up` in a folder that was restored from a copy.
pub const RESTORED: &[u8] = b"restored";
const MAGIC: &str = "klog-quorum ";
const FORMAT: &str = "klog-quorum 1\n";
const HEADER: usize = 16;

/// A voter's folder, locked until this value is dropped.
pub struct Folder {
    files: Arc<dyn Files>,
    path: PathBuf,
    _lock: Held,
}

impl Folder {
    pub fn open(files: Arc<dyn Files>, path: &Path) -> io::Result<Self> {
        files.create_directory_durably(path).map_err(at(path))?;
        let path = if path.is_absolute() {
            path.into()
        } else {
            files.canonical(path).map_err(at(path))?
        };
        match files.lock(&path.join("lock")) {
            Ok(lock) => Ok(Self { files, path, _lock: lock }),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                let why =
                    "another process uses this folder; stop it, or give each voter its own folder";
                Err(at(&path)(io::Error::new(io::ErrorKind::ResourceBusy, why)))
            }
            Err(error) => Err(at(&path)(error)),
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Passes each record's body to `take` and truncates a torn tail. Returns whether the file
    /// exists.
    pub fn recover(
        &self,
        name: &str,
        mut take: impl FnMut(&[u8]) -> io::Result<()>,
    ) -> io::Result<bool> {
        let path = self.path.join(name);
        let file = match self.files.open(&path, Open::Append) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            opened => opened.map_err(at(&path))?,
        };
        let mut bytes = vec![0; file.len().map_err(at(&path))? as usize];
        file.read_at(&mut bytes, 0).map_err(at(&path))?;
        let damaged = |position, why: &dyn Display| {
            self.unusable(name, &format!("damaged at byte {position} ({why})"))
        };
        if !bytes.starts_with(MAGIC.as_bytes()) {
            return Err(damaged(0, &"not a quorum file"));
        } else if !bytes.starts_with(FORMAT.as_bytes()) {
            let why = "its format is not version 1; start the release that wrote it";
            return Err(at(&path)(invalid(why)));
        }
        let mut position = FORMAT.len();
        while let Some(body) = record_at(&bytes, position) {
            take(body).map_err(|why| damaged(position, &why))?;
            position += HEADER + body.len();
        }
        if position == FORMAT.len() || !is_tail(&bytes, position) {
            return Err(damaged(position, &"wrong checksum"));
        }
        // A killed process may have left unflushed writes. Flush them before relying on them.
        let cut = file.truncate(position as u64).and_then(|()| {
            file.sync()?;
            self.files.sync_directory(&self.path)
        });
        cut.map(|()| true).map_err(at(&path))
    }

    /// Returns the error for a file that cannot be recovered.
    pub fn unusable(&self, name: &str, why: &str) -> io::Error {
        at(&self.path.join(name))(invalid(format!(
            "{why}; move this file's folder away and start the voter while all other voters run, \
             to copy their state"
        )))
    }

    /// Replaces a file's contents with a single record, atomically and durably.
    pub fn replace(&self, name: &str, body: &[u8]) -> io::Result<()> {
        let (path, new) = (self.path.join(name), self.path.join(format!("{name}.new")));
        if self.files.exists(&new) {
            self.files.remove(&new).map_err(at(&new))?;
        }
        let replaced = self.files.open(&new, Open::Create).and_then(|file| {
            file.append(&[FORMAT.as_bytes(), &header(FORMAT.len(), body)].concat())?;
            file.append(body)?;
            file.sync()?;
            self.files.rename(&new, &path)?;
            self.files.sync_directory(&self.path)
        });
        replaced.map_err(at(&path))
    }

    /// Returns the folder's creation time, which is the ctime of the file `origin`. Restoring the
    /// folder from a copy changes that time. So does `chown`, which is mistaken for a restore.
    pub fn origin(&self) -> io::Result<u128> {
        if !self.has(ORIGIN)? {
            self.replace(ORIGIN, &[])?;
        }
        let stamp = self.files.stamp(&self.path.join(ORIGIN)).map_err(at(&self.path))?;
        Ok(stamp.changed.as_nanos())
    }

    pub fn has(&self, name: &str) -> io::Result<bool> {
        let path = self.path.join(name);
        Ok(self.files.entry(&path).map_err(at(&path))?.is_some())
    }

    /// Durably removes a file, if it exists.
    pub fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.path.join(name);
        if self.has(name)? {
            self.files.remove(&path).map_err(at(&path))?;
        }
        self.files.sync_directory(&self.path).map_err(at(&path))
    }

    /// Appends a record to the log, durably.
    pub fn append(&self, body: &[u8]) -> io::Result<()> {
        let path = self.path.join(LOG);
        let appended = self.files.open(&path, Open::Append).and_then(|file| {
            file.append(&[&header(file.len()? as usize, body), body].concat())?;
            self.files.flush(&path)
        });
        appended.map_err(at(&path))
    }
}

fn at(path: &Path) -> impl Fn(io::Error) -> io::Error {
    move |error| io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Computes the checksum of a record's header and file position. The position is included because a
/// command may contain bytes that would otherwise look like a valid record.
fn header_crc(position: usize, fields: &[u8]) -> [u8; 4] {
    (crc32c(fields) ^ position as u32).to_be_bytes()
}

fn header(position: usize, body: &[u8]) -> Vec<u8> {
    let mut header = (body.len() as u64).to_be_bytes().to_vec();
    header.extend(crc32c(body).to_be_bytes());
    header.extend(header_crc(position, &header));
    header
}

/// Returns the end of the record at `position`, if its header is valid.
fn record_end(bytes: &[u8], position: usize) -> Option<usize> {
    let (fields, crc) = bytes.get(position..position + HEADER)?.split_at(HEADER - 4);
    let length = u64::from_be_bytes(*fields.first_chunk()?) as usize;
    (crc == header_crc(position, fields)).then(|| length.saturating_add(position + HEADER))
}

fn record_at(bytes: &[u8], position: usize) -> Option<&[u8]> {
    let body = bytes.get(position + HEADER..record_end(bytes, position)?)?;
    (bytes[position..position + HEADER] == header(position, body)).then_some(body)
}

/// Whether nothing was written after the invalid record at `position`.
fn is_tail(bytes: &[u8], position: usize) -> bool {
    match record_end(bytes, position) {
        Some(end) => end >= bytes.len(),
        None => (position + 1..bytes.len()).all(|later| record_at(bytes, later).is_none()),
    }
}

//! The binary encoding of numbers and log entries, on disk and on the wire.
//!
//! A number is 8 big-endian bytes. Bytes, JSON and lists of ids are preceded by their length. An
//! entry is its term and index, a tag for its kind, and its content. Entry 0 holds the initial
//! membership, which has only the voters' ids. Later memberships have addresses too.

use std::collections::BTreeSet;
use std::io;

use openraft::EntryPayload;
use serde::Serialize;

use crate::messages::Roster;
use crate::types::{Command, Entry, LogId, log_id, membership};

// The tags for the kinds of entries.
const BLANK: u64 = 0;
const COMMAND: u64 = 1;
const FIRST_VOTERS: u64 = 2;
const MEMBERSHIP: u64 = 3;

pub fn put(out: &mut Vec<u8>, numbers: &[u64]) {
    for number in numbers {
        out.extend_from_slice(&number.to_be_bytes());
    }
}

pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put(out, &[bytes.len() as u64]);
    out.extend_from_slice(bytes);
}

pub fn put_json(out: &mut Vec<u8>, value: &impl Serialize) {
    put_bytes(out, &serde_json::to_vec(value).expect("plain data"));
}

pub fn put_ids(out: &mut Vec<u8>, ids: &[u64]) {
    put(out, &[ids.len() as u64]);
    put(out, ids);
}

pub fn put_log_id(out: &mut Vec<u8>, id: LogId) {
    put(out, &[id.leader_id.term, id.index]);
}

pub fn put_entry(out: &mut Vec<u8>, entry: &Entry) {
    put_log_id(out, entry.log_id);
    match &entry.payload {
        EntryPayload::Blank => put(out, &[BLANK]),
        EntryPayload::Normal(command) => {
            put(out, &[COMMAND]);
            put_bytes(out, &command.0);
        }
        EntryPayload::Membership(membership) if entry.log_id.index > 0 => {
            put(out, &[MEMBERSHIP]);
            put_json(out, &Roster::from(membership));
        }
        EntryPayload::Membership(membership) => {
            put(out, &[FIRST_VOTERS]);
            put_ids(out, &membership.voter_ids().collect::<Vec<_>>());
        }
    }
}

pub fn invalid(why: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.into())
}

/// Decodes the output of the `put` functions. It holds the unread bytes.
pub struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn number(&mut self) -> io::Result<u64> {
        let (number, rest) = self.0.split_first_chunk().ok_or_else(ends_early)?;
        self.0 = rest;
        Ok(u64::from_be_bytes(*number))
    }

    pub fn bytes(&mut self) -> io::Result<&'a [u8]> {
        let length = self.number()? as usize;
        self.0.split_off(..length).ok_or_else(ends_early)
    }

    pub fn ids(&mut self) -> io::Result<BTreeSet<u64>> {
        (0..self.number()?).map(|_| self.number()).collect()
    }

    pub fn log_id(&mut self) -> io::Result<LogId> {
        Ok(log_id(self.number()?, self.number()?))
    }

    pub fn entry(&mut self) -> io::Result<Entry> {
        let log_id = self.log_id()?;
        let payload = match self.number()? {
            BLANK => EntryPayload::Blank,
            COMMAND => EntryPayload::Normal(Command(self.bytes()?.into())),
            MEMBERSHIP => {
                let roster: Roster = serde_json::from_slice(self.bytes()?)?;
                EntryPayload::Membership(roster.try_into()?)
            }
            FIRST_VOTERS => EntryPayload::Membership(membership(self.ids()?)),
            kind => return Err(invalid(format!("an entry of the unknown kind {kind}"))),
        };
        Ok(Entry { log_id, payload })
    }
}

fn ends_early() -> io::Error {
    invalid("it ends within a field")
}

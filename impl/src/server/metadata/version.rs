//! Entries and snapshots as bytes, with the metadata version that it takes to apply them.
//!
//! Version 1 is plain JSON. From version 2 on that is wrapped, as `{"metadata-version-2":...}`.
//! A broker that only knows version 1 skips unknown fields, but cannot mistake this for its own.

use std::io;

use serde::Serialize;

use super::{Command, CommandV2, Metadata, Refusal, Reply, refuse};
use crate::types::ErrorCode;
use crate::witness::Witness;

/// The highest metadata version that this release applies.
pub const LATEST_VERSION: u32 = 2;

const WRAPPER: &str = "{\"metadata-version-";

/// A command of any version.
pub trait Versioned: Serialize + Sync + Sized {
    /// The version that has introduced it.
    const VERSION: u32;

    /// The version at which the cluster must be.
    fn needs(&self) -> u32 {
        Self::VERSION
    }

    fn to_entry(&self) -> Vec<u8> {
        wrap(Self::VERSION, self)
    }
}

impl Versioned for Command {
    const VERSION: u32 = 1;
}

impl Versioned for CommandV2 {
    const VERSION: u32 = 2;

    fn needs(&self) -> u32 {
        if *self == Self::Begin { 1 } else { 2 }
    }
}

fn wrap(version: u32, body: &impl Serialize) -> Vec<u8> {
    let body = serde_json::to_string(body).expect("plain data");
    if version == 1 { body } else { format!("{WRAPPER}{version}\":{body}}}") }.into_bytes()
}

/// The version and the body.
fn unwrap(bytes: &[u8]) -> io::Result<(u32, &[u8])> {
    let wrapped = || {
        let inner = str::from_utf8(bytes).ok()?.strip_prefix(WRAPPER)?.strip_suffix('}')?;
        let (version, body) = inner.split_once("\":")?;
        Some((version.parse().ok()?, body.as_bytes()))
    };
    match wrapped().unwrap_or((1, bytes)) {
        (version, _) if version > LATEST_VERSION => Err(io::Error::other(format!(
            "it needs metadata version {version}, and this release applies up to {LATEST_VERSION}; \
             upgrade this broker, and start it on the same folders"
        ))),
        known => Ok(known),
    }
}

fn unknown(error: impl std::fmt::Display) -> io::Error {
    io::Error::other(format!("{error}; run the release that wrote it, on the same folders"))
}

impl Metadata {
    /// Which commands and rules are in force. It is 1 until every broker can apply version 2.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Refuses what needs a later version.
    pub(crate) fn require(&self, version: u32) -> Result<(), Refusal> {
        if self.version >= version {
            return Ok(());
        }
        let message = format!(
            "this needs metadata version {version}, and the cluster is at {}; upgrade all brokers, \
             and have them run at the same time",
            self.version
        );
        refuse(ErrorCode::UnsupportedVersion, message)
    }

    /// Fails, and changes nothing, if this release does not know the command.
    pub(crate) fn apply_entry(
        &mut self,
        index: u64,
        entry: &[u8],
        witness: Option<&Witness>,
    ) -> io::Result<Result<Reply, Refusal>> {
        let (version, body) = unwrap(entry)?;
        if version == 1 {
            return Ok(self.apply(index, serde_json::from_slice(body).map_err(unknown)?, witness));
        }
        let command: CommandV2 = serde_json::from_slice(body).map_err(unknown)?;
        self.index = index;
        Ok(self.require(command.needs()).and_then(|()| self.apply_v2(command, witness)))
    }

    pub(crate) fn to_snapshot(&self) -> Vec<u8> {
        wrap(self.version, self)
    }

    pub(crate) fn from_snapshot(snapshot: &[u8]) -> io::Result<Self> {
        serde_json::from_slice(unwrap(snapshot)?.1).map_err(unknown)
    }
}

//! Encodes entries and snapshots, tagged with the metadata version that they require.
//!
//! Version 1 is plain JSON. Later versions wrap the JSON, as in `{"metadata-version-2":...}`. The
//! wrapper makes a version 1 broker fail, where it would otherwise silently ignore the new fields.

use std::io;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{
    Command, CommandV2, CommandV3, CommandV4, CommandV5, CommandV6, CommandV7, Metadata, Refusal,
    Reply, refuse,
};
use crate::process_log::Recorder;
use crate::types::ErrorCode;

/// The highest metadata version that this release supports.
pub const LATEST_VERSION: u32 = 7;

const WRAPPER: &str = "{\"metadata-version-";

/// A command of any version.
pub trait Versioned: Serialize + Sync + Sized {
    /// The metadata version that introduced the command.
    const VERSION: u32;

    /// Returns the minimum metadata version at which the command may be applied. The command that
    /// begins a version needs only the version before it.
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

impl Versioned for CommandV3 {
    const VERSION: u32 = 3;

    fn needs(&self) -> u32 {
        if *self == Self::Begin { 2 } else { 3 }
    }
}

impl Versioned for CommandV4 {
    const VERSION: u32 = 4;

    fn needs(&self) -> u32 {
        3
    }
}

impl Versioned for CommandV5 {
    const VERSION: u32 = 5;

    fn needs(&self) -> u32 {
        if matches!(self, Self::Begin { .. }) { 4 } else { 5 }
    }
}

impl Versioned for CommandV6 {
    const VERSION: u32 = 6;

    fn needs(&self) -> u32 {
        if *self == Self::Begin { 5 } else { 6 }
    }
}

impl Versioned for CommandV7 {
    const VERSION: u32 = 7;

    fn needs(&self) -> u32 {
        6
    }
}

fn wrap(version: u32, body: &impl Serialize) -> Vec<u8> {
    let body = serde_json::to_string(body).expect("plain data");
    if version == 1 {
        return body.into_bytes();
    }
    format!("{WRAPPER}{version}\":{body}}}").into_bytes()
}

/// Returns the metadata version and the JSON body. Fails if the version is too new.
fn unwrap(bytes: &[u8]) -> io::Result<(u32, &[u8])> {
    let (version, body) = strip_wrapper(bytes).unwrap_or((1, bytes));
    if version > LATEST_VERSION {
        return Err(io::Error::other(format!(
            "it needs metadata version {version}, and this release applies up to {LATEST_VERSION}; \
             upgrade this broker, and start it on the same folders"
        )));
    }
    Ok((version, body))
}

fn strip_wrapper(bytes: &[u8]) -> Option<(u32, &[u8])> {
    let inner = str::from_utf8(bytes).ok()?.strip_prefix(WRAPPER)?.strip_suffix('}')?;
    let (version, body) = inner.split_once("\":")?;
    Some((version.parse().ok()?, body.as_bytes()))
}

fn decode<T: DeserializeOwned>(body: &[u8]) -> io::Result<T> {
    serde_json::from_slice(body).map_err(|error| {
        io::Error::other(format!(
            "it has a form that this release does not know, at byte {}; run the release that \
             wrote it, on the same folders",
            error.column()
        ))
    })
}

impl Metadata {
    /// Returns the metadata version, which selects the commands and rules in effect. It rises once
    /// every broker supports the next version.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// Fails if the cluster's metadata version is below `version`.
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

    /// Decodes and applies an entry. The outer error means that this release cannot decode it, and
    /// then nothing changes. The inner error is the refusal of a valid command.
    pub(crate) fn apply_entry(
        &mut self,
        index: u64,
        entry: &[u8],
        recorder: Option<&Recorder>,
    ) -> io::Result<Result<Reply, Refusal>> {
        let (version, body) = unwrap(entry)?;
        // `version` says which enum the command belongs to. It need not be the cluster's version,
        // because older commands stay valid. `unwrap` has rejected anything above 7, so the last
        // arm is version 7.
        Ok(match version {
            1 => self.apply(index, decode(body)?, recorder),
            2 => self
                .admit(index, decode(body)?)
                .and_then(|command| self.apply_v2(command, recorder)),
            3 => self.admit(index, decode(body)?).map(|command| {
                self.apply_v3(command, recorder);
                Reply::Done
            }),
            4 => self.admit(index, decode(body)?).map(|command| {
                self.apply_v4(command, recorder);
                Reply::Done
            }),
            5 => self.admit(index, decode(body)?).map(|command| {
                self.apply_v5(command, recorder);
                Reply::Done
            }),
            6 => self.admit(index, decode(body)?).map(|command| {
                self.apply_v6(command, recorder);
                Reply::Done
            }),
            _ => self.admit(index, decode(body)?).map(|command| {
                self.apply_v7(command, recorder);
                Reply::Done
            }),
        })
    }

    /// Moves on to the entry at `index`, and returns its command unless that is too new.
    fn admit<C: Versioned>(&mut self, index: u64, command: C) -> Result<C, Refusal> {
        self.index = index;
        self.require(command.needs())?;
        Ok(command)
    }

    pub(crate) fn to_snapshot(&self) -> Vec<u8> {
        wrap(self.version, self)
    }

    pub(crate) fn from_snapshot(snapshot: &[u8]) -> io::Result<Self> {
        let (_, body) = unwrap(snapshot)?;
        decode(body)
    }
}

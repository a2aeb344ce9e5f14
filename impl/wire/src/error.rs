//! Decode errors.

use std::fmt;

/// A malformed frame: which message, which field, where and why (bug B109).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecodeError {
    /// The message being read, for example `FetchRequest`.
    pub message: &'static str,
    /// The field at which reading stopped.
    pub field: &'static str,
    /// Position of the offending byte, counted from the first byte of the frame's length prefix.
    pub position: usize,
    /// What is wrong there.
    pub reason: Reason,
}

/// What is wrong with the bytes of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Reason {
    /// The field needs `needed` bytes, but only `left` remain in the frame or in the enclosing
    /// tagged field. For an array, `needed` assumes that every element has its minimum size.
    Truncated { needed: u64, left: u64 },
    /// `count` unread bytes follow the message, or the value of a tagged field.
    TrailingBytes { count: u64 },
    /// A varint with more than 32 bits.
    VarintOverflow,
    /// A number outside the range of its field.
    OutOfRange { value: i64 },
    /// Null where the field may not be null.
    UnexpectedNull,
    /// A string that is not UTF-8.
    NotUtf8,
    /// A tag that is not greater than the one before it.
    TagOrder { tag: u32 },
    /// An error code that this crate does not know.
    UnknownErrorCode { code: i16 },
    /// An API, or a version of it, that this crate does not support.
    UnsupportedApi { key: i16, version: i16 },
    /// A length prefix above the receiver's limit; both are in bytes.
    FrameTooLarge { length: u64, limit: u64 },
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { message, field, position, reason } = self;
        write!(f, "{message}: field {field} at byte {position}: {reason}")
    }
}

impl std::error::Error for DecodeError {}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Truncated { needed, left } => write!(f, "needs {needed} bytes, {left} are left"),
            Self::TrailingBytes { count } => write!(f, "{count} bytes follow the end"),
            Self::VarintOverflow => f.write_str("variable-length number exceeds 32 bits"),
            Self::OutOfRange { value } => write!(f, "{value} is out of range"),
            Self::UnexpectedNull => f.write_str("null is not allowed"),
            Self::NotUtf8 => f.write_str("not UTF-8"),
            Self::TagOrder { tag } => write!(f, "tag {tag} is repeated or out of order"),
            Self::UnknownErrorCode { code } => write!(f, "unknown error code {code}"),
            Self::UnsupportedApi { key, version } => {
                write!(f, "API key {key} version {version} is not supported")
            }
            Self::FrameTooLarge { length, limit } => {
                write!(f, "frame of {length} bytes exceeds the limit of {limit}")
            }
        }
    }
}

//! A broker's fatal errors.

use crate::storage::data::DataError;
use crate::storage::disk::DiskOp;
use crate::storage::log::LogError;

/// The reason why a broker cannot start or continue, in one line.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServerError {
    /// The settings conflict with the machine, the data folders or the cluster.
    #[error("{0}")]
    Refused(String),
    /// A disk failed (rule D6).
    #[error("{0}")]
    Disk(String),
    /// A thread has panicked.
    #[error("{0}")]
    Bug(String),
    /// The system has no thread or no memory to spare, which may pass.
    #[error("{0}")]
    Exhausted(String),
}

impl From<DataError> for ServerError {
    fn from(error: DataError) -> Self {
        match error {
            DataError::Log(error) => error.into(),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl From<LogError> for ServerError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Disk(error) if error.op == DiskOp::OpenDirectory => {
                Self::Refused(format!("{error}; check log.dirs"))
            }
            LogError::Disk(error) => Self::disk(&error),
            other => Self::Refused(other.to_string()),
        }
    }
}

impl ServerError {
    pub(super) fn disk(error: &dyn std::fmt::Display) -> Self {
        Self::Disk(format!("{error}; repair the disk, and start the broker again"))
    }
}

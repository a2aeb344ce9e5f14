//! A broker's fatal errors.

use crate::storage::data::DataError;
use crate::storage::disk::{DiskOp, is_failure_of_disk};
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
            LogError::Disk(error)
                if error.op == DiskOp::OpenDirectory && !is_failure_of_disk(&error.source) =>
            {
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

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;
    use crate::storage::disk::DiskError;

    #[test]
    fn a_folder_that_cannot_be_opened_is_blamed_on_the_settings_unless_its_disk_fails() {
        let is_blamed_on_disk = |number: Errno| {
            let error = DiskError::new(DiskOp::OpenDirectory, "data".into(), number.into());
            matches!(LogError::Disk(error).into(), ServerError::Disk(_))
        };

        let failures = [Errno::IO, Errno::ROFS, Errno::NOSPC, Errno::STALE, Errno::TIMEDOUT];
        assert!(failures.into_iter().all(is_blamed_on_disk));
        let mistakes = [Errno::ACCESS, Errno::NOENT, Errno::NOTDIR, Errno::EXIST];
        assert!(!mistakes.into_iter().any(is_blamed_on_disk));
    }
}

//! Building blocks for a real [`Host`](crate::Host): the file system, and one thread per task.

mod boot;
mod descriptors;
mod files;
mod lock;
mod port;
mod thread;

pub use descriptors::{Kept, file_limit, may_lend};
pub use files::{OsFiles, PRIVATE_DIRECTORY, PRIVATE_FILE, sync_file};
pub use port::ReservedPort;
pub use thread::{block_on, sleep_until};

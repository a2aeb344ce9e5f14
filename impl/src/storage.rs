//! A broker's storage: a [`data`] folder holds one [`log`] per partition, on a [`disk`].

pub mod data;
pub mod disk;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
pub mod log;
pub(crate) mod reserve;

//! A broker's storage: a [`data`] folder holds one [`log`] per partition, on a [`disk`].

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![expect(missing_docs, reason = "an inner crate")]

pub mod data;
pub mod disk;
#[cfg_attr(not(test), forbid(clippy::disallowed_methods))]
pub mod log;
pub mod reserve;

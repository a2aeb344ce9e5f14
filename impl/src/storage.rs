//! A broker's storage: a [`data`] folder holds one [`log`] per partition, on a [`disk`].

pub mod data;
pub mod disk;
pub mod log;
pub(crate) mod reserve;

//! What a broker keeps: a [`data`] folder has a [`log`] for each partition, on a [`disk`].

pub mod data;
pub mod disk;
pub mod log;

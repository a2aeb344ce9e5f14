//! The protocols under which earlier releases recorded their traces. They are frozen, so that those
//! traces keep their meaning.

pub mod former;
pub mod ladder;

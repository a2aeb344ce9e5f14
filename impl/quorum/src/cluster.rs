//! The id of the cluster that a member belongs to.

use std::sync::{Arc, OnceLock};

/// The id of this voter's cluster, once it is known.
#[derive(Clone, Default)]
pub struct ClusterId(pub Arc<OnceLock<String>>);

impl ClusterId {
    /// Returns the id as sent on the wire, which is empty while it is unknown.
    pub fn bytes(&self) -> &[u8] {
        self.0.get().map_or(&[], String::as_bytes)
    }

    /// Whether both ids are known and differ.
    pub fn excludes(&self, other: &[u8]) -> bool {
        !other.is_empty() && !self.bytes().is_empty() && self.bytes() != other
    }
}

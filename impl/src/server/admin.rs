//! Requests about topics and the cluster.

use super::Shared;
use crate::wire::{CorrelationId, Request};

pub(super) fn respond(_: &Shared, _: &Request<'_>, _: i16, _: CorrelationId) -> Option<Vec<u8>> {
    None
}

pub(super) fn unsupported(_: &[u8]) -> Option<Vec<u8>> {
    None
}

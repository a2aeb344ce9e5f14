//! The request context for the handlers of groups, topics and logins.

use crate::server::shared::Shared;
use crate::server::steps::exchange::Asked;
use crate::wire::{self, CorrelationId};

/// What a handler must know about a request, besides its body.
#[derive(Clone, Copy)]
pub struct Requester<'a> {
    /// The broker's settings, metadata and quorum.
    pub shared: &'a Shared,
    /// The request's API version, which the response must use too.
    pub version: i16,
    /// The id that the response repeats.
    pub id: CorrelationId,
    /// The name of the listener that received the request.
    pub listener: &'a str,
}

impl Requester<'_> {
    /// Encodes the response to this request, with its length prefix and its header.
    pub fn response<'m>(self, message: &impl wire::ResponseCodec<'m>) -> Vec<u8> {
        Asked { version: self.version, id: self.id }.response(message)
    }
}

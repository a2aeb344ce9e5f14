//! The request context for the handlers of groups, topics and logins.

use super::shared::Shared;
use super::steps::exchange::Asked;
use crate::wire::{self, CorrelationId};

#[derive(Clone, Copy)]
pub struct Requester<'a> {
    pub shared: &'a Shared,
    pub version: i16,
    pub id: CorrelationId,
    /// The name of the listener that received the request.
    pub listener: &'a str,
}

impl Requester<'_> {
    pub fn response<'m>(self, message: &impl wire::ResponseCodec<'m>) -> Vec<u8> {
        Asked { version: self.version, id: self.id }.response(message)
    }
}

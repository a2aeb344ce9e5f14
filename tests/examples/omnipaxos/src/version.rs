//! The interface of the newest release.

use crate::{Ballot, Disk, Message, OmniPaxos, Record};

pub type Index = usize;
pub type End = ();
pub const TICKS_TO_ELECT: u64 = u64::MAX;

pub fn elect(paxos: &mut OmniPaxos<Record, Disk>, _: Ballot) {
    paxos.try_become_leader();
}

pub fn outgoing(paxos: &mut OmniPaxos<Record, Disk>) -> Vec<Message<Record>> {
    let mut messages = Vec::new();
    paxos.take_outgoing_messages(&mut messages);
    messages
}

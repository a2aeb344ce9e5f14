//! The interface of 0.2.0 and 0.2.1.

use omnipaxos::messages::ballot_leader_election::{BLEMessage, HeartbeatMsg, HeartbeatReply};

use crate::{Ballot, Disk, Message, OmniPaxos, Record};

pub type Index = u64;
pub type End = u64;
pub const TICKS_TO_ELECT: u64 = 1;

/// There is no `try_become_leader` yet, so this answers one round of heartbeats with the ballot.
pub fn elect(paxos: &mut OmniPaxos<Record, Disk>, ballot: Ballot) {
    paxos.tick();
    for request in paxos.outgoing_messages() {
        if let Message::BLE(BLEMessage { from, to, msg: HeartbeatMsg::Request(it) }) = request {
            let reply = HeartbeatReply { round: it.round, ballot, connectivity: u8::MAX };
            let msg = HeartbeatMsg::Reply(reply);
            paxos.handle_incoming(Message::BLE(BLEMessage { from: to, to: from, msg }));
        }
    }
    paxos.tick();
}

pub fn outgoing(paxos: &mut OmniPaxos<Record, Disk>) -> Vec<Message<Record>> {
    paxos.outgoing_messages()
}

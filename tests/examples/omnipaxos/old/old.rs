//! What the adapter lacks in 0.2.2. A script beside this file adapts it to earlier versions.

use omnipaxos::messages::ballot_leader_election::{BLEMessage, HeartbeatMsg, HeartbeatReply};

use crate::{Ballot, Disk, Instance, Message, OmniPaxos, Record};

/// Makes a broker begin the next ballot, with a round of heartbeats in which nobody has a leader.
pub fn elect(it: &mut Instance) {
    it.paxos.tick();
    let promise = Ballot { config_id: it.cluster.configuration_id, ..it.promise() };
    for request in it.paxos.outgoing_messages() {
        if let Message::BLE(BLEMessage { from, to, msg: HeartbeatMsg::Request(asked) }) = request {
            let highest = Ballot { n: u32::MAX, ..promise };
            let round = asked.round;
            let reply = HeartbeatReply { round, ballot: promise, leader: highest, happy: false };
            let msg = HeartbeatMsg::Reply(reply);
            it.paxos.handle_incoming(Message::BLE(BLEMessage { from: to, to: from, msg }));
        }
    }
    it.paxos.tick();
}

/// The tick that elects also resends each `Prepare` at once, so this leaves out such copies.
pub fn take(paxos: &mut OmniPaxos<Record, Disk>, messages: &mut Vec<Message<Record>>) {
    let mut seen = std::collections::BTreeSet::new();
    *messages = paxos.outgoing_messages();
    messages.retain(|message| seen.insert(format!("{message:?}")));
}

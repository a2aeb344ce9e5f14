//! What a cluster that runs by itself has at hand: what can be read, and by which frame.

use klog::node::{Node, Outgoing, Way};
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::{Connection, Envelope, Message};

use super::bag::{Channel, InFlight};
use super::doomed::peer;
use super::fault::Fault;
use super::{Cluster, Process, Storage, decode};
use klog_trace::message::Kind;

/// Tells a frame in flight from every other one: the life that asked, the number of its request,
/// and whether this is the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Frame {
    /// Who asked.
    pub asker: Id,
    /// In which life.
    pub life: u8,
    /// What the request is numbered with.
    pub request: i32,
    /// Whether it is the answer.
    pub is_answer: bool,
}

/// A message in flight as its connection has it.
#[derive(Clone, Copy, Debug)]
pub struct Flying<'a> {
    /// The connection.
    pub connection: Connection,
    /// Whether it is the oldest there.
    pub is_next: bool,
    /// The frame.
    pub frame: Frame,
    /// What it says, and its ends.
    pub envelope: &'a Envelope,
}

impl<D: Storage> Cluster<D> {
    /// Every message in flight, of each connection the oldest first.
    pub fn flying(&self) -> impl Iterator<Item = Flying<'_>> {
        self.bag.lines().flat_map(|line| {
            line.iter().enumerate().map(|(at, (channel, message))| Flying {
                connection: channel.connection,
                is_next: at == 0,
                frame: frame(message),
                envelope: &message.envelope,
            })
        })
    }

    /// How many metadata records this broker has not read.
    pub fn unread(&self, id: Id) -> usize {
        self.brokers[usize::from(id) - 1].unread.len()
    }

    /// Whether it has read metadata in this life.
    pub fn has_metadata(&self, id: Id) -> bool {
        self.brokers[usize::from(id) - 1].applied.is_some()
    }

    /// Takes away what was to reach this dead broker and would not be tried again: a follower that
    /// has heard of another leader since asks for nothing there. The real code says what it tries.
    pub fn give_up(&mut self, id: Id) -> Result<(), Fault> {
        for other in (1..=self.brokers()).filter(|other| *other != id) {
            let line =
                Channel { from: other, to: id, connection: Connection::Open, kind: Kind::Fetch };
            let Some(Process::Up(node)) = &self.brokers[usize::from(other) - 1].process else {
                continue;
            };
            if self.bag.is_empty(line) {
                continue;
            }
            let mut tried = self.tries(other, node, id)?;
            for message in self.bag.take_all(line) {
                let still = tried.iter().position(|says| *says == message.envelope);
                if let Some(at) = still {
                    tried.remove(at);
                    self.bag.push(Connection::Open, message);
                }
            }
        }
        Ok(())
    }

    /// What a broker would ask there again if it heard that the connection broke.
    fn tries(&self, me: Id, node: &Node<D>, there: Id) -> Result<Vec<Envelope>, Fault> {
        let mut twin = node.over(node.log().disk().in_memory()?);
        let mut out = Vec::new();
        twin.disconnected(peer(there), self.time.now_ms(), &mut out);
        let mut tried = Vec::new();
        for outgoing in out {
            if let Outgoing::Frame { to, way: Way::Request, bytes } = outgoing
                && to == peer(there)
            {
                let message = decode::request(me, &bytes)?.1.into();
                tried.push(Envelope { from: me, to: there, message });
            }
        }
        Ok(tried)
    }

    /// Whether a node's process runs.
    pub fn runs(&self, id: Id) -> bool {
        id == CONTROLLER || self.is_up(id)
    }
}

fn frame(message: &InFlight) -> Frame {
    let Envelope { from, to, message: says } = &message.envelope;
    let request = message.id.0;
    match **says {
        Message::Fetch { broker_epoch: life, .. }
        | Message::AlterPartition { broker_epoch: life, .. } => {
            Frame { asker: *from, life, request, is_answer: false }
        }
        // Nothing that a former life asked is answered to this one.
        _ => Frame { asker: *to, life: 0, request, is_answer: true },
    }
}

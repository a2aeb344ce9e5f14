//! The complete state of the real code, also of what no view shows.

use std::hash::{Hash, Hasher};

use klog::disk::MemDisk;
use klog::node::{ControllerNode, Node};
use klog::replica::isr::IsrState;
use klog::replica::log_state::LogState;
use klog::replica::pending::Waiting;
use klog::replica::progress::Progress;
use klog::replica::{Leader, Parts, Role};
use xxhash_rust::xxh3::xxh3_64;

use super::bag::InFlight;
use super::shared::Shared;
use super::{Broker, Cluster, Process, controllers};
use klog_trace::message::Kind;

/// How much of a state two fingerprints tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Look {
    /// Nodes, disks and frames in flight to the byte, but for the numbers of requests: these only
    /// count up, and are looked up by the very number.
    Whole,
    /// The same without five facts that no rule goes by: what of a log is flushed (D2); points in
    /// time, but for whether a follower was heard recently; what a follower knows of the other
    /// brokers; what an open request asked, but for where a proposal was made (S3); and what
    /// stands beside the error in an answer that refuses.
    Core,
}

/// Where its number stands in the frame of a request, and of a response.
const REQUEST_ID: usize = 8;
const RESPONSE_ID: usize = 4;

/// All that is hashed, one behind the other: the values are many and small.
#[derive(Default)]
struct Bytes(Vec<u8>);

impl Hasher for Bytes {
    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }

    fn finish(&self) -> u64 {
        xxh3_64(&self.0)
    }
}

/// The fingerprint of what `hash` puts in.
fn of(hash: impl FnOnce(&mut Bytes)) -> u64 {
    let mut bytes = Bytes(Vec::with_capacity(1 << 10));
    hash(&mut bytes);
    bytes.finish()
}

/// The fingerprint of all that a value hashes.
pub fn fingerprint<T: Hash>(value: &T) -> u64 {
    of(|bytes| value.hash(bytes))
}

impl Cluster<MemDisk> {
    /// Equal for two clusters that are equal as far as this looks.
    pub fn fingerprint(&self, look: Look) -> u64 {
        of(|bytes| {
            for broker in &self.brokers {
                let all = |broker: &_| of(|bytes| self.hash_broker(broker, look, bytes));
                match look {
                    Look::Whole => *broker.notes().whole.get_or_init(|| all(broker)),
                    Look::Core => {
                        let now_ms = self.time.exact_ms();
                        let noted = broker.notes().core.get_or_init(|| (now_ms, all(broker)));
                        if noted.0 == now_ms { noted.1 } else { all(broker) }
                    }
                }
                .hash(bytes);
            }
            let controllers = [Some(&self.controller), self.old_controller.as_ref()];
            let whole = |node: &Shared<ControllerNode, controllers::Notes>| {
                *node.notes().whole.get_or_init(|| fingerprint::<ControllerNode>(node))
            };
            controllers.map(|node| node.map(whole)).hash(bytes);
            for message in self.bag.messages() {
                match look {
                    Look::Whole => {
                        let whole = || fingerprint(&Numberless(message));
                        message.notes().get_or_init(whole).hash(bytes);
                        self.waits_for(message).hash(bytes);
                    }
                    Look::Core if message.envelope.message.refuses() => {
                        message.envelope.hash(bytes);
                    }
                    Look::Core => Numberless(message).hash(bytes),
                }
            }
        })
    }

    fn hash_broker(&self, broker: &Broker<MemDisk>, look: Look, hasher: &mut impl Hasher) {
        // What it applied last it knows, as far as it goes by it.
        let Broker { process, unread, applied: _, flush } = broker;
        match process {
            Some(Process::Up(node)) => self.hash_node(node, look, hasher),
            Some(Process::Down(disk, view)) => {
                view.hash(hasher);
                (look == Look::Whole).then_some(disk).hash(hasher);
            }
            None => {}
        }
        (unread, flush).hash(hasher);
    }

    fn hash_node(&self, node: &Node<MemDisk>, look: Look, hasher: &mut impl Hasher) {
        let parts = node.replica().parts();
        let Parts { id, config, log, registration, brokers, role, in_flight } = parts;
        let proposed_at = in_flight.map(|asked| (asked.leader_epoch, asked.partition_epoch));
        (id, config, registration, proposed_at, node.failure()).hash(hasher);
        let LogState { start, leo, hw, epochs, flushed } = log;
        (start, leo, hw, epochs).hash(hasher);
        if look == Look::Whole {
            (flushed, node.log(), brokers, in_flight).hash(hasher);
            node.sent().for_each(|(_, sent)| sent.hash(hasher));
        }
        std::mem::discriminant(role).hash(hasher);
        let Role::Leader(Leader { epoch_start, isr, waiting }) = role else { return };
        let IsrState { leader, membership, followers } = isr;
        (epoch_start, leader, membership, brokers).hash(hasher);
        let recent = |at: &Option<i64>| {
            let since = self.time.exact_ms().map(|now_ms| now_ms - config.lag_max_ms..=now_ms);
            since.is_some_and(|since| at.is_some_and(|at| since.contains(&at)))
        };
        for (id, progress) in followers {
            let Progress {
                leo,
                leader_leo_at_fetch,
                last_fetch_ms,
                last_caught_up_ms,
                broker_epoch,
            } = progress;
            (id, leo, broker_epoch).hash(hasher);
            match look {
                Look::Whole => {
                    (leader_leo_at_fetch, last_fetch_ms, last_caught_up_ms).hash(hasher);
                }
                Look::Core => {
                    let then = leader_leo_at_fetch.filter(|_| recent(last_fetch_ms));
                    (then, recent(last_caught_up_ms)).hash(hasher);
                }
            }
        }
        for (request, produce) in waiting {
            let Waiting { base, required, epoch, deadline_ms } = produce;
            let asker = node.asker(*request).map(|(peer, _)| peer);
            (base, required, epoch, asker).hash(hasher);
            (look == Look::Whole).then_some(deadline_ms).hash(hasher);
        }
    }

    /// Which of the open requests of who asked this is, or answers, the oldest first.
    fn waits_for(&self, message: &InFlight) -> Option<usize> {
        match &self.brokers[usize::from(message.asker()) - 1].process {
            Some(Process::Up(node)) => node.sent().position(|(sent, _)| sent == message.id),
            _ => None,
        }
    }
}

/// A message without the number of its request, which only counts up.
struct Numberless<'a>(&'a InFlight);

impl Hash for Numberless<'_> {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let InFlight { envelope, id: _, frame } = self.0;
        let numbered_at =
            if Kind::of(&envelope.message).is_request() { REQUEST_ID } else { RESPONSE_ID };
        let (head, tail) = frame.split_at(numbered_at);
        (envelope, head, &tail[size_of::<i32>()..]).hash(hasher);
    }
}

//! One broker: what it can be given, and what it shows.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use klog::disk::MemDisk;
use klog::node::{Node, Outgoing, Peer, Way};
use klog::replica::io::MetadataImage;
use klog::types::Offset;
use klog_trace::action::Node as Id;
use klog_trace::{BrokerView, Connection};

use super::bag::InFlight;
use super::consumers::Told;
use super::route::{self, Answering, Sent, Taken};
use super::shared::Shared;
use super::{CLIENT, Cluster, Fault, Seen, Storage, observe};

/// A broker: a running node, or what a dead one left.
#[derive(Clone, Hash)]
pub(super) enum Process<D> {
    Up(Box<Node<D>>),
    /// Its disk, and what a recovery over a copy of it finds.
    Down(D, Box<BrokerView>),
}

#[derive(Clone, Hash)]
pub(super) struct Broker<D> {
    /// `None` only while it changes from one to the other.
    pub process: Option<Process<D>>,
    /// Metadata it has not read, oldest first.
    pub unread: VecDeque<Arc<MetadataImage>>,
    /// The image it applied last in this life.
    pub applied: Option<Arc<MetadataImage>>,
    /// The LEO at which its last flush of this life began. It is done, and the broker is not told
    /// before it stops.
    pub flush: Option<u8>,
}

/// What was found out about a broker as it is.
#[derive(Default)]
pub(super) struct Notes {
    /// The fingerprint of its whole state, but for the numbers of requests.
    pub whole: OnceLock<u64>,
    /// The same with them.
    pub state: OnceLock<u64>,
    /// The fingerprint of what it goes by at this time.
    pub core: OnceLock<(Option<i64>, u64)>,
    /// What it shows at this time; noted only beside a memo, where many ask.
    view: OnceLock<(Option<i64>, BrokerView)>,
    /// What its consumers are told.
    consumers: OnceLock<Told>,
}

/// What a broker can be given. What it makes of it depends on its state and the time, and on
/// nothing else.
#[derive(Clone, Copy, Hash)]
pub(super) enum Given<'a> {
    /// A client's frame.
    Produce(&'a [u8]),
    /// A message of another node, on this kind of connection.
    Message(&'a InFlight, Connection),
    /// The connection to this node broke.
    Disconnected(Peer),
    /// The next so many records of metadata, applied as one.
    Metadata(u8),
    /// Time to decide on the produces that wait.
    CompleteProduces,
    /// Time to look for followers that lag.
    CheckLag,
    /// Time to send its open proposal again.
    ResendProposal,
    /// Every produce that waits has waited long enough.
    ExpireProduces,
    /// An order to forget the begin of its log, up to this offset.
    DeleteRecords(u8),
}

/// Whether a view is noted, for all others who ask.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Noting {
    On,
    Off,
}

/// What became of a broker that was given something.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It shows the same as before.
    Same,
    /// It does not.
    Changed,
}

impl<D: Storage> Shared<Broker<D>, Notes> {
    /// The complete state. What is recent is said by an exact clock only, so by its time, or none
    /// where it is slow.
    fn view(&self, now_ms: Option<i64>, noting: Noting) -> Result<Cow<'_, BrokerView>, Fault> {
        let node = match &self.process {
            Some(Process::Up(node)) => node,
            Some(Process::Down(_, view)) => return Ok(Cow::Borrowed(view)),
            None => return Err(Fault::Internal("a broker was lost in a failed step".to_owned())),
        };
        let noted = &self.notes().view;
        if let Some((_, view)) = noted.get().filter(|(then, _)| *then == now_ms) {
            return Ok(Cow::Borrowed(view));
        }
        let view = observe::broker_view(node, self.applied.as_deref(), now_ms)?;
        let view = BrokerView { flushing: observe::flushing(node, self.flush)?, ..view };
        if noting == Noting::Off || noted.get().is_some() {
            return Ok(Cow::Owned(view));
        }
        Ok(Cow::Borrowed(&noted.get_or_init(|| (now_ms, view)).1))
    }

    /// What its consumers are told, if it leads.
    pub fn consumers(&self) -> Result<Option<Told>, Fault> {
        let Some(Process::Up(node)) = &self.process else { return Ok(None) };
        let noted = &self.notes().consumers;
        if noted.get().is_none() && node.replica().leader().is_some() {
            let told = Told::by(node.replica())?;
            noted.get_or_init(|| told);
        }
        Ok(noted.get().copied())
    }
}

impl<D: Storage> Broker<D> {
    /// Gives it to the node, which is up, and returns what that sends.
    fn take(
        &mut self,
        id: Id,
        given: Given<'_>,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<Vec<Sent>, Fault> {
        let Some(Process::Up(node)) = &mut self.process else { return Err(is_down(id)) };
        let mut answering = None;
        match given {
            Given::Produce(frame) => node.receive(CLIENT, Way::Request, frame, now_ms, out)?,
            Given::Message(request, connection) => {
                answering = Some(Answering { request, connection });
                node.take(request, now_ms, out)?;
            }
            Given::Disconnected(peer) => node.disconnected(peer, now_ms, out),
            Given::Metadata(records) => {
                let image = self.unread.drain(..usize::from(records)).next_back();
                let image = image.ok_or_else(|| Fault::not_enabled("no record was named"))?;
                self.applied = Some(Arc::clone(&image));
                node.metadata(MetadataImage::clone(&image), now_ms, out);
            }
            Given::CompleteProduces => node.complete_produces(now_ms, out),
            Given::CheckLag => node.check_lag(now_ms, out),
            Given::ResendProposal => node.resend_proposal(now_ms, out),
            // However the clock was set, they have waited long enough.
            Given::ExpireProduces => node.expire_produces(i64::MAX, out),
            Given::DeleteRecords(to) => node.delete_records(Offset(to.into()), out),
        }
        route::read(id, out, answering)
    }

    /// The same broker over a copy of its disk in memory.
    fn twin(&self) -> Result<Broker<MemDisk>, Fault> {
        let Self { process, unread, applied, flush } = self;
        let process = match process {
            Some(Process::Up(node)) => {
                Some(Process::Up(Box::new(node.over(node.log().disk().in_memory()?))))
            }
            Some(Process::Down(disk, view)) => Some(Process::Down(disk.in_memory()?, view.clone())),
            None => None,
        };
        Ok(Broker { process, unread: unread.clone(), applied: applied.clone(), flush: *flush })
    }
}

impl<D: Storage> Cluster<D> {
    /// Gives something to a broker that is up, and carries what it sends.
    pub(super) fn give(&mut self, id: Id, given: Given<'_>, seen: &mut Seen) -> Result<(), Fault> {
        let sent = self.run(id, given)?;
        self.carry(id, sent, seen)
    }

    /// Gives something to a broker that is up, and says what it sends.
    pub(super) fn run(&mut self, id: Id, given: Given<'_>) -> Result<Vec<Sent>, Fault> {
        self.running(id)?;
        self.touched |= 1 << id;
        let (now_ms, mut out) = (self.time.now_ms(), std::mem::take(&mut self.out));
        let broker = &mut self.brokers[usize::from(id) - 1];
        let sent = match &self.memo {
            Some(memo) => {
                memo.run(broker, &(given, now_ms), |it| it.take(id, given, now_ms, &mut out))
            }
            None => broker.take(id, given, now_ms, &mut out),
        };
        self.out = out;
        sent
    }

    /// Gives something to a twin of a broker that is up. Says what that sends, and what became of
    /// it.
    pub(super) fn give_to_twin(
        &self,
        id: Id,
        given: Given<'_>,
    ) -> Result<(Vec<Sent>, Fate), Fault> {
        let (now_ms, exact_ms) = (self.time.now_ms(), self.time.exact_ms());
        let broker = &self.brokers[usize::from(id) - 1];
        let (sent, is_same) = if let Some(memo) = &self.memo {
            let mut twin = broker.clone();
            let take = |it: &mut Broker<D>| it.take(id, given, now_ms, &mut Vec::new());
            let sent = memo.run(&mut twin, &(given, now_ms), take)?;
            (sent, twin.view(exact_ms, Noting::On)? == broker.view(exact_ms, Noting::On)?)
        } else {
            let mut twin = Shared::new(broker.twin()?);
            let before = twin.view(exact_ms, Noting::Off)?.into_owned();
            let sent = twin.take(id, given, now_ms, &mut Vec::new())?;
            (sent, *twin.view(exact_ms, Noting::Off)? == before)
        };
        Ok((sent, if is_same { Fate::Same } else { Fate::Changed }))
    }

    /// A broker that something else than [`Given`] happens to.
    pub(super) fn broker(&mut self, id: Id) -> &mut Broker<D> {
        self.touched |= 1 << id;
        &mut self.brokers[usize::from(id) - 1]
    }

    /// The same, of a broker that is up.
    pub(super) fn node(&mut self, id: Id) -> Result<&mut Node<D>, Fault> {
        match &mut self.broker(id).process {
            Some(Process::Up(node)) => Ok(node),
            _ => Err(is_down(id)),
        }
    }

    /// The node of a broker that is up, to look at.
    pub(super) fn running(&self, id: Id) -> Result<&Node<D>, Fault> {
        match &self.brokers[usize::from(id) - 1].process {
            Some(Process::Up(node)) => Ok(node),
            _ => Err(is_down(id)),
        }
    }

    pub(super) fn is_up(&self, id: Id) -> bool {
        self.running(id).is_ok()
    }

    /// The complete state of a broker.
    pub fn observe(&self, id: Id) -> Result<BrokerView, Fault> {
        self.view(id).map(Cow::into_owned)
    }

    /// The same, to look at.
    pub(crate) fn view(&self, id: Id) -> Result<Cow<'_, BrokerView>, Fault> {
        let noting = if self.memo.is_some() { Noting::On } else { Noting::Off };
        let view = self.brokers[usize::from(id) - 1].view(self.time.exact_ms(), noting);
        view.map_err(|fault| match fault {
            Fault::Hidden(what) => Fault::Hidden(format!("b{id}: {what}")),
            other => other,
        })
    }
}

fn is_down(id: Id) -> Fault {
    Fault::not_enabled(format!("b{id} is down"))
}

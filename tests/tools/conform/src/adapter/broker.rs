//! One broker of the cluster: passes inputs to the real node, and caches the node's view.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use klog::node::{Direction, Node, Outgoing, Peer};
use klog::replica::io::{MetadataImage, Notice};
use klog::storage::disk::MemDisk;
use klog::types::Offset;
use klog_trace::action::{CONTROLLER, Node as Id};
use klog_trace::checks::Snapshot;
use klog_trace::message::Kind;
use klog_trace::{BrokerView, Connection, Envelope};

use super::clients::ConsumerView;
use super::network::{Outbound, RequestContext, WireMessage, decode_output, peer};
use super::reports::SentReport;
use super::running::Running;
use super::sharing::Shared;
use super::{AdapterError, CLIENT, Cluster, StepOutput, Storage, observe};

#[derive(Clone, Hash)]
pub(super) struct Broker<D: Storage> {
    /// `None` only during a transition between up and down.
    pub process: Option<Process<D>>,
    /// Metadata images not applied yet, oldest first.
    pub unread: VecDeque<(Arc<MetadataImage>, Notice)>,
    /// The last image that this incarnation applied.
    pub applied: Option<Arc<MetadataImage>>,
    /// The LEO at which this incarnation's last flush began. The flush completes at once, but the
    /// node learns of the completion only during its shutdown.
    pub flush: Option<u8>,
    /// How much of the log the real code has made durable for a reassignment. A trace ignores the
    /// other flushes, so that a power loss can destroy more.
    pub flushed: u8,
    /// The high watermark of the last checkpoint, as far as the disk still has it. A deletion may
    /// raise the one on the disk to the log start, which no restart can tell (rules D1, D5).
    pub checkpoint: u8,
    /// Whether rule D8 is in force. The code always has it, so a replay of older rules undoes it.
    pub lowers_checkpoint: bool,
    /// Whether the flushes of rolls and deletions are left for later steps.
    pub closes_late: bool,
    /// The files that the disk may go back to, and how a trace shows them.
    pub snapshot: Option<Arc<(MemDisk, Snapshot)>>,
    /// What the broker reported before it died.
    pub late_report: Option<SentReport>,
}

/// A broker's process: the running node, or the durable state if the broker is down.
#[derive(Clone, Hash)]
pub(super) enum Process<D: Storage> {
    Up(Box<Running<D>>),
    /// The disk, and the state that the broker would recover from it.
    Down(D, Box<BrokerView>),
}

/// An input to a broker. The result depends only on the input, the broker's state and the time.
#[derive(Clone, Copy, Hash)]
pub(super) enum BrokerInput<'a> {
    /// An encoded Produce request.
    Produce(&'a [u8]),
    Message(&'a WireMessage, Connection),
    Disconnected(Peer),
    /// Apply this many metadata records as one update.
    Metadata(u8),
    CompleteProduces,
    CheckLag,
    ResendProposal,
    /// Every delayed produce times out.
    ExpireProduces,
    /// Advance the log start to this offset.
    DeleteRecords(u8),
}

/// Whether an input changed a broker's view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ViewChange {
    Same,
    Changed,
}

impl<D: Storage> Cluster<D> {
    /// Executes an input on a running broker and routes its output.
    pub(super) fn dispatch(
        &mut self,
        id: Id,
        input: BrokerInput<'_>,
        output: &mut StepOutput,
    ) -> Result<(), AdapterError> {
        let sent = self.execute(id, input)?;
        self.route(id, sent, output)
    }

    /// Executes an input on a running broker, using the transition cache if there is one.
    pub(super) fn execute(
        &mut self,
        id: Id,
        input: BrokerInput<'_>,
    ) -> Result<Vec<Outbound>, AdapterError> {
        self.running(id)?;
        self.touched |= 1 << id;

        let now_ms = self.time.now_ms();
        let mut out = std::mem::take(&mut self.out);
        let broker = &mut self.brokers[usize::from(id) - 1];
        let sent = match &self.memo {
            Some(memo) => {
                let handle = |broker: &mut Broker<D>| broker.handle(id, input, now_ms, &mut out);
                memo.run(broker, &(input, now_ms), handle)
            }
            None => broker.handle(id, input, now_ms, &mut out),
        };
        self.out = out;
        sent
    }

    /// Executes an input on a copy of a running broker.
    pub(super) fn dry_run(
        &self,
        id: Id,
        input: BrokerInput<'_>,
    ) -> Result<(Vec<Outbound>, ViewChange), AdapterError> {
        let now_ms = self.time.now_ms();
        let exact_ms = self.time.exact_ms();
        let broker = &self.brokers[usize::from(id) - 1];

        let (sent, is_same) = if let Some(memo) = &self.memo {
            let mut copy = broker.clone();
            let handle = |copy: &mut Broker<D>| copy.handle(id, input, now_ms, &mut Vec::new());
            let sent = memo.run(&mut copy, &(input, now_ms), handle)?;
            (sent, copy.view(exact_ms, Caching::On)? == broker.view(exact_ms, Caching::On)?)
        } else {
            let mut copy = Shared::new(broker.in_memory()?);
            let before = copy.view(exact_ms, Caching::Off)?.into_owned();
            let sent = copy.handle(id, input, now_ms, &mut Vec::new())?;
            (sent, *copy.view(exact_ms, Caching::Off)? == before)
        };
        Ok((sent, if is_same { ViewChange::Same } else { ViewChange::Changed }))
    }

    /// Returns a mutable broker and marks it as changed. This bypasses the transition cache.
    pub(super) fn broker(&mut self, id: Id) -> &mut Broker<D> {
        self.touched |= 1 << id;
        &mut self.brokers[usize::from(id) - 1]
    }

    /// Like [`Self::broker`], for the node of a running broker.
    pub(super) fn node(&mut self, id: Id) -> Result<&mut Node, AdapterError> {
        Ok(&mut self.running_mut(id)?.node)
    }

    pub(super) fn running_mut(&mut self, id: Id) -> Result<&mut Running<D>, AdapterError> {
        match &mut self.broker(id).process {
            Some(Process::Up(running)) => Ok(running),
            _ => Err(down_error(id)),
        }
    }

    /// The node of a running broker.
    pub(super) fn running(&self, id: Id) -> Result<&Running<D>, AdapterError> {
        match &self.brokers[usize::from(id) - 1].process {
            Some(Process::Up(node)) => Ok(node),
            _ => Err(down_error(id)),
        }
    }

    pub(super) fn is_up(&self, id: Id) -> bool {
        self.running(id).is_ok()
    }

    /// Whether the node's process is up. The controller always is.
    pub fn is_running(&self, id: Id) -> bool {
        id == CONTROLLER || self.is_up(id)
    }

    /// How many metadata records this broker has not applied yet.
    pub fn unread(&self, id: Id) -> usize {
        self.brokers[usize::from(id) - 1].unread.len()
    }

    /// Whether the broker has applied metadata since it started.
    pub fn has_metadata(&self, id: Id) -> bool {
        self.brokers[usize::from(id) - 1].applied.is_some()
    }
}

fn down_error(id: Id) -> AdapterError {
    AdapterError::not_enabled(format!("b{id} is down"))
}

impl<D: Storage> Broker<D> {
    /// Calls the real node, which must be up, and decodes its output.
    fn handle(
        &mut self,
        id: Id,
        input: BrokerInput<'_>,
        now_ms: i64,
        out: &mut Vec<Outgoing>,
    ) -> Result<Vec<Outbound>, AdapterError> {
        let Some(Process::Up(running)) = &mut self.process else { return Err(down_error(id)) };
        let node = &mut running.node;

        // The message being handled, to which a response in the output belongs.
        let mut context = None;
        match input {
            BrokerInput::Produce(frame) => {
                node.receive(CLIENT, Direction::Request, frame, now_ms, out)?;
            }
            BrokerInput::Message(request, connection) => {
                context = Some(RequestContext { request, connection });
                let Envelope { from, message, .. } = &request.envelope;
                let is_request = Kind::of(message).is_request();
                let direction = if is_request { Direction::Request } else { Direction::Response };
                node.receive(peer(*from), direction, &request.frame, now_ms, out)?;
            }
            BrokerInput::Disconnected(peer) => node.disconnected(peer, now_ms, out),
            BrokerInput::Metadata(records) => {
                // Each image is complete, so the last one stands for the whole batch.
                let image = self.unread.drain(..usize::from(records)).next_back();
                let (image, notice) = image
                    .ok_or_else(|| AdapterError::not_enabled("no metadata record to apply"))?;
                self.applied = Some(Arc::clone(&image));
                node.metadata_with(MetadataImage::clone(&image), notice, now_ms, out);
            }
            BrokerInput::CompleteProduces => node.complete_produces(now_ms, out),
            BrokerInput::CheckLag => node.check_lag(now_ms, out),
            BrokerInput::ResendProposal => node.resend_proposal(now_ms, out),
            // This time is past every deadline, even after the clock was set back.
            BrokerInput::ExpireProduces => node.expire_produces(i64::MAX, out),
            BrokerInput::DeleteRecords(to) => node.delete_records(Offset(to.into()), out),
        }

        // Update how much of the log a power loss must spare. Only a flush for a reassignment
        // counts, which the replica makes while it is *relied on* (rule J11). At other times the
        // offset can only fall, with a truncation.
        let log = node.log();
        self.flushed = if node.replica().is_relied_on() {
            observe::offset(log.flushed().max(log.start()))?
        } else {
            self.flushed.min(observe::offset(log.leo())?)
        };

        // In the model, a replica that has discarded its log knows nothing of the deleted batches.
        node.give_up_missing_batches();
        if !self.closes_late {
            running.finish_closings()?;
        }
        self.reread()?;
        decode_output(id, out, context)
    }

    /// Reads what a running node has written to its disk.
    pub fn reread(&mut self) -> Result<(), AdapterError> {
        let Some(Process::Up(running)) = &mut self.process else { return Ok(()) };
        if !running.reread()? {
            return Ok(());
        }
        let (stored, start) = (running.stored.checkpoint, running.log().start());
        self.note_checkpoint(stored, observe::offset(start)?)
    }

    /// Follows the high watermark that is `stored` on the disk, beside a log with this start.
    pub fn note_checkpoint(&mut self, stored: u8, log_start: u8) -> Result<(), AdapterError> {
        if self.lowers_checkpoint {
            self.checkpoint = self.checkpoint.min(stored);
        }
        if stored > self.checkpoint.max(log_start) {
            let what = format!("the high watermark {stored} is on the disk without a checkpoint");
            return Err(AdapterError::hidden(what));
        }
        Ok(())
    }

    pub fn snapshot_view(&self) -> Option<Box<Snapshot>> {
        self.snapshot.as_deref().map(|(_, shown)| Box::new(shown.clone()))
    }

    fn in_memory(&self) -> Result<Broker<MemDisk>, AdapterError> {
        let process = match &self.process {
            Some(Process::Up(running)) => Some(Process::Up(Box::new(running.in_memory()?))),
            Some(Process::Down(disk, view)) => Some(Process::Down(disk.in_memory()?, view.clone())),
            None => None,
        };

        Ok(Broker {
            process,
            unread: self.unread.clone(),
            applied: self.applied.clone(),
            flush: self.flush,
            flushed: self.flushed,
            checkpoint: self.checkpoint,
            lowers_checkpoint: self.lowers_checkpoint,
            closes_late: self.closes_late,
            snapshot: self.snapshot.clone(),
            late_report: self.late_report.clone(),
        })
    }
}

/// Values derived from a broker's current state.
#[derive(Default)]
pub(super) struct BrokerCache {
    /// The fingerprint of the broker's complete state without correlation ids.
    pub whole: OnceLock<u64>,
    /// The fingerprint including correlation ids. It is the key in `Memo` and in `Pool`.
    pub state: OnceLock<u64>,
    /// The fingerprint for `FingerprintScope::Core`, and the time for which it is valid.
    pub core: OnceLock<(Option<i64>, u64)>,
    /// The view, and the time for which it is valid. It is cached only if the cluster has a `Memo`,
    /// which reuses it.
    view: OnceLock<(Option<i64>, BrokerView)>,
    consumers: OnceLock<ConsumerView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Caching {
    On,
    Off,
}

impl<D: Storage> Shared<Broker<D>, BrokerCache> {
    /// Returns the broker's complete state. `now_ms` decides which timestamps are within
    /// `replica.lag.time.max.ms`. It is `None` with `Clock::Slow`, which ignores timestamps.
    pub fn view(
        &self,
        now_ms: Option<i64>,
        caching: Caching,
    ) -> Result<Cow<'_, BrokerView>, AdapterError> {
        let node = match &self.process {
            Some(Process::Up(node)) => node,
            Some(Process::Down(_, view)) => return Ok(Cow::Borrowed(view)),
            None => {
                return Err(AdapterError::Internal(
                    "a broker was lost in a failed step".to_owned(),
                ));
            }
        };

        let cached = &self.cache().view;
        if let Some((_, view)) = cached.get().filter(|(cached_at, _)| *cached_at == now_ms) {
            return Ok(Cow::Borrowed(view));
        }

        let mut view = observe::broker_view(node, self.applied.as_deref(), now_ms)?;
        view.flushing = observe::flushing(node, self.flush)?;
        view.flushed = self.flushed;
        view.hw_checkpoint = self.checkpoint;
        view.snapshot = self.snapshot_view();

        // The cache can be set only once, so a view for another time is not stored.
        if caching == Caching::Off || cached.get().is_some() {
            return Ok(Cow::Owned(view));
        }
        let (_, view) = cached.get_or_init(|| (now_ms, view));
        Ok(Cow::Borrowed(view))
    }

    /// The offsets that the broker exposes to consumers, if it is a running leader.
    pub fn consumers(&self) -> Result<Option<ConsumerView>, AdapterError> {
        let Some(Process::Up(node)) = &self.process else { return Ok(None) };
        let cached = &self.cache().consumers;
        if cached.get().is_none() && node.replica().leader().is_some() {
            let view = ConsumerView::of(node.replica())?;
            cached.get_or_init(|| view);
        }
        Ok(cached.get().copied())
    }
}

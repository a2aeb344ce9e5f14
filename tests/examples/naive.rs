//! A naive broker, checked against the model: `cargo run --example naive`.
//!
//! On a leader change it truncates to its high watermark, as Kafka did before KIP-101. It supports
//! one other broker, no crashes and no ISR changes. See docs/replicas.md.

use klog_conform::own::{Broker, Input, NotSupported, Output, check, new_view};
use klog_trace::bounds::Bounds;
use klog_trace::view::{DelayedProduce, Role};
use klog_trace::{Acks, BrokerView, ClientResponse, EpochStart, Image, Message, Record};

// Kafka's error codes.
const NONE: i16 = 0;
const OFFSET_OUT_OF_RANGE: i16 = 1;
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const FENCED_LEADER_EPOCH: i16 = 74;
const UNKNOWN_LEADER_EPOCH: i16 = 75;

/// A broker that stores its state as a [`BrokerView`], which saves a conversion.
#[derive(Clone, Hash)]
struct Naive {
    me: u8,
    /// Whether the broker truncates by leader epoch instead of to its high watermark.
    repaired: bool,
    state: BrokerView,
}

impl Broker for Naive {
    const NOT_KEPT: &'static [&'static str] = &["role.known", "role.followers"];

    fn take(&mut self, input: Input<'_>, output: &mut Output) -> Result<(), NotSupported> {
        match input {
            Input::Metadata(image) => self.on_metadata(image, output),
            Input::Produce { value, acks: Acks::All } => {
                let epoch = self.state.role.epoch().unwrap_or(0);
                let offset = self.leo();
                self.state.log.push(Record { epoch, value });
                self.state.waiting.push(DelayedProduce { offset, value, epoch });
            }
            Input::AnswerProduces => self.complete(NONE, self.state.hw, output),
            Input::Message(from, fetch @ Message::Fetch { .. }) => {
                output.send(from, self.on_fetch(fetch));
            }
            Input::Message(_, response @ Message::FetchAnswer { .. }) => {
                self.on_response(response, output);
            }
            _ => return Err(NotSupported),
        }
        Ok(())
    }

    fn view(&self) -> BrokerView {
        self.state.clone()
    }
}

impl Naive {
    fn leo(&self) -> u8 {
        self.state.log.len() as u8
    }

    /// The latest epoch in this log that is not above `epoch`, and its end offset.
    fn epoch_end(&self, epoch: u8) -> EpochStart {
        let known = self.state.epochs.iter().rfind(|start| start.epoch <= epoch);
        let next = self.state.epochs.iter().find(|start| start.epoch > epoch);
        let offset = next.map_or(self.leo(), |next| next.offset);
        EpochStart { epoch: known.map_or(epoch, |known| known.epoch), offset }
    }

    fn on_metadata(&mut self, image: &Image, output: &mut Output) {
        self.complete(NOT_LEADER_OR_FOLLOWER, u8::MAX, output);
        self.state.partition_epoch = image.partition_epoch;

        let epoch = image.leader_epoch;
        if image.leader == Some(self.me) {
            self.state.role = Role::Leader {
                epoch,
                epoch_start: self.leo(),
                isr: image.isr.clone(),
                pending: None,
                followers: Vec::new(),
                min_isr: image.min_isr,
                known: Vec::new(),
            };
            self.start_epoch(epoch);
        } else {
            self.state.role = Role::Follower { epoch, leader: image.leader, truncating: false };
            if !self.repaired && self.state.hw < self.leo() {
                self.truncate(self.state.hw);
            }
            self.fetch(output);
        }
    }

    /// Adds the epoch to the epoch cache at the LEO, unless it is the latest entry.
    fn start_epoch(&mut self, epoch: u8) {
        let offset = self.leo();
        if self.state.epochs.last().is_none_or(|last| last.epoch != epoch) {
            self.state.epochs.retain(|known| known.epoch < epoch && known.offset < offset);
            self.state.epochs.push(EpochStart { epoch, offset });
        }
    }

    fn truncate(&mut self, end: u8) {
        self.state.log.truncate(end.into());
        self.state.epochs.retain(|known| known.offset < end);
        self.state.hw = self.state.hw.min(end);
    }

    /// Completes the delayed produces below this offset.
    fn complete(&mut self, error: i16, below: u8, output: &mut Output) {
        let completed = self.state.waiting.extract_if(.., |produce| produce.offset < below);
        for DelayedProduce { offset, value, .. } in completed {
            output.answer(ClientResponse { value, error, offset: Some(offset) });
        }
    }

    fn fetch(&self, output: &mut Output) {
        let Role::Follower { epoch, leader: Some(leader), .. } = self.state.role else { return };
        let last_epoch = self.state.epochs.last().map(|last| last.epoch);
        let offset = self.leo();
        let broker_epoch = self.state.broker_epoch;
        let fetch = Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start: 0 };
        output.send(leader, fetch);
    }

    /// Responds to a fetch. With two brokers, whatever the follower has is committed.
    fn on_fetch(&mut self, fetch: &Message) -> Message {
        let &Message::Fetch { epoch, offset, last_epoch, .. } = fetch else { unreachable!() };
        let own_epoch = self.state.role.epoch();
        let (error, diverging) = if own_epoch > Some(epoch) {
            (FENCED_LEADER_EPOCH, None)
        } else if own_epoch < Some(epoch) {
            (UNKNOWN_LEADER_EPOCH, None)
        } else if let Some(end) = self.divergence(offset, last_epoch) {
            (NONE, Some(end))
        } else if offset > self.leo() {
            (OFFSET_OUT_OF_RANGE, None)
        } else {
            (NONE, None)
        };

        let mut records = Vec::new();
        if error == NONE && diverging.is_none() {
            self.state.hw = self.state.hw.max(offset);
            records.extend(&self.state.log[offset.into()..]);
        }

        let hw = if error == NONE { self.state.hw } else { 0 };
        Message::FetchAnswer {
            of_epoch: epoch,
            of_offset: offset,
            error,
            hw,
            log_start: 0,
            records,
            diverging,
        }
    }

    /// Where the follower's last epoch ends in this log, if the follower's log diverges from it.
    /// Only the repaired broker checks that.
    fn divergence(&self, fetch_offset: u8, last_epoch: Option<u8>) -> Option<EpochStart> {
        if !self.repaired {
            return None;
        }
        let last_epoch = last_epoch?;
        let end = self.epoch_end(last_epoch);
        (end.offset < fetch_offset || end.epoch < last_epoch).then_some(end)
    }

    /// Truncates or appends, and fetches again. A response to an outdated fetch is ignored.
    fn on_response(&mut self, response: &Message, output: &mut Output) {
        if let Message::FetchAnswer { of_epoch, of_offset, hw, records, diverging, .. } = response
            && (self.state.role.epoch(), self.leo()) == (Some(*of_epoch), *of_offset)
        {
            if let Some(end) = diverging {
                self.truncate(end.offset.min(self.epoch_end(end.epoch).offset));
            } else {
                for record in records {
                    self.start_epoch(record.epoch);
                    self.state.log.push(*record);
                }
                self.state.hw = self.state.hw.max(*hw.min(&self.leo()));
            }
            self.fetch(output);
        }
    }
}

fn main() {
    for (repaired, crashes) in [(false, 0), (true, 0), (true, 1)] {
        let acks = vec![Acks::All];
        let bounds = Bounds { records: 2, acks, moves: 3, crashes, ..Bounds::NOTHING };
        let report = check(&bounds, 1, |me| Naive { me, repaired, state: new_view(me) });
        println!("repaired: {repaired}, crashes: {crashes}\n{report}");
    }
}

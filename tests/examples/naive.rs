//! A naive broker, checked against the model: `cargo run --example naive`.
//!
//! On a leader change it truncates to its high watermark, as Kafka did before KIP-101. It supports
//! one other broker, no crashes and no ISR changes. See docs/replicas.md.

use klog_conform::open::own::{Broker, Input, NotSupported, Output, check, new_view};
use klog_trace::open::bounds::Bounds;
use klog_trace::open::view::{DelayedProduce, Role};
use klog_trace::open::{Acks, BrokerView, ClientResponse, EpochStart, Image, Message, Record};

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
                let (epoch, offset) = (self.state.role.epoch().unwrap_or(0), self.leo());
                self.state.log.push(Record { epoch, value });
                self.state.waiting.push(DelayedProduce { offset, value, epoch });
            }
            Input::AnswerProduces => self.complete(0, self.state.hw, output),
            Input::Message(from, m @ Message::Fetch { .. }) => output.send(from, self.on_fetch(m)),
            Input::Message(_, m @ Message::FetchAnswer { .. }) => self.on_response(m, output),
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
        let known = self.state.epochs.iter().rfind(|e| e.epoch <= epoch);
        let next = self.state.epochs.iter().find(|e| e.epoch > epoch);
        let offset = next.map_or(self.leo(), |next| next.offset);
        EpochStart { epoch: known.map_or(epoch, |known| known.epoch), offset }
    }

    fn on_metadata(&mut self, image: &Image, output: &mut Output) {
        self.complete(6, u8::MAX, output);
        self.state.partition_epoch = image.partition_epoch;
        let (epoch, epoch_start, isr) = (image.leader_epoch, self.leo(), image.isr.clone());
        if image.leader == Some(self.me) {
            let (min_isr, pending, followers, known) = (image.min_isr, None, vec![], vec![]);
            self.state.role =
                Role::Leader { epoch, epoch_start, isr, pending, followers, min_isr, known };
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
        for DelayedProduce { offset, value, .. } in
            self.state.waiting.extract_if(.., |w| w.offset < below)
        {
            output.answer(ClientResponse { value, error, offset: Some(offset) });
        }
    }

    fn fetch(&self, output: &mut Output) {
        let Role::Follower { epoch, leader: Some(leader), .. } = self.state.role else { return };
        let last_epoch = self.state.epochs.last().map(|last| last.epoch);
        let (offset, broker_epoch, log_start) = (self.leo(), self.state.broker_epoch, 0);
        output.send(leader, Message::Fetch { epoch, offset, last_epoch, broker_epoch, log_start });
    }

    /// Responds to a fetch. With two brokers, whatever the follower has is committed.
    fn on_fetch(&mut self, fetch: &Message) -> Message {
        let &Message::Fetch { epoch, offset, last_epoch, .. } = fetch else { unreachable!() };
        let end = last_epoch.filter(|_| self.repaired).map(|last| self.epoch_end(last));
        let diverges = end.filter(|end| end.offset < offset || Some(end.epoch) < last_epoch);
        let (error, diverging) = match self.state.role.epoch() {
            mine if mine > Some(epoch) => (74, None),
            mine if mine < Some(epoch) => (75, None),
            _ => (i16::from(diverges.is_none() && offset > self.leo()), diverges),
        };
        let is_ok = error == 0 && diverging.is_none();
        self.state.hw = self.state.hw.max(if is_ok { offset } else { 0 });
        let records =
            self.state.log.iter().skip(offset.into()).filter(|_| is_ok).copied().collect();
        let (of_epoch, of_offset, log_start) = (epoch, offset, 0);
        let hw = if error == 0 { self.state.hw } else { 0 };
        Message::FetchAnswer { of_epoch, of_offset, error, hw, log_start, records, diverging }
    }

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

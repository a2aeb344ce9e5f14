//! The pieces of a step, each of which is worked out once.

use klog_trace::action::{CONTROLLER, Node};
use levelwise::prefetch;
use smallvec::SmallVec;

use super::{BREAK, EMPTY, Image, Refusal, State, Stepped, World};
use crate::oracle::{Effect, Halted, Oracle};
use crate::program::{Call, Given, Input};

/// An input that does not come from a broker.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Event {
    Start,
    Metadata(Image),
    Produce(u8),
    CheckLag(Node),
    Disconnected(Node),
    Restart,
    PowerLoss,
    Timer(u8),
    Read(u8),
    Action(u8, Option<Node>),
    Work(u8),
    /// Another input, with the writes that the broker completes before it dies.
    Crash(u32, u8),
}

impl World<'_> {
    pub(super) fn effect(&mut self, broker: u32, input: u32) -> Result<Effect, Halted> {
        let known = self.effects.get(broker as usize).map_or(&[][..], |known| known);
        let effect = match known.binary_search_by_key(&input, |(given, _)| *given) {
            Ok(place) => known[place].1,
            Err(_) if self.is_brief => self.oracle.effect(broker, input)?,
            Err(place) => self.learn(broker, input, place)?,
        };
        if let Some(transcript) = &mut self.transcript {
            transcript.push((broker, input, effect));
        }
        Ok(effect)
    }

    #[cold]
    fn learn(&mut self, broker: u32, input: u32, place: usize) -> Result<Effect, Halted> {
        let effect = self.oracle.effect(broker, input)?;
        let index = broker as usize;
        self.effects.resize_with(self.effects.len().max(index + 1), SmallVec::new);
        self.effects[index].insert(place, (input, effect));
        Ok(effect)
    }

    /// Begins to load what is known of a broker's state into the processor's cache.
    pub fn expect(&self, broker: u32) {
        prefetch(self.oracle.brokers.get(broker));
        if let Some(known) = self.effects.get(broker as usize) {
            prefetch(known);
        }
    }

    pub(super) fn input(&mut self, event: Event) -> u32 {
        if let Some(number) = self.inputs.get(&event) {
            return *number;
        }
        let number = self.oracle.inputs.intern(self.given(event));
        *self.inputs.entry(event).or_insert(number)
    }

    fn given(&self, event: Event) -> Given {
        let wants = &self.oracle.wants;
        let optional = |call| Given { call, crash: None };
        match event {
            Event::Start => Input::Start { brokers: self.ids().collect() }.into(),
            Event::Metadata(image) => Input::Metadata(image.metadata()).into(),
            Event::Produce(record) => Input::Produce { record }.into(),
            Event::CheckLag(follower) => Input::CheckLag { follower }.into(),
            Event::Disconnected(peer) => Input::Disconnected { peer }.into(),
            Event::Restart => Input::Restart.into(),
            Event::PowerLoss => Input::PowerLoss.into(),
            Event::Timer(timer) => {
                Input::Timer { name: wants.timers[usize::from(timer)].clone() }.into()
            }
            Event::Read(read) => optional(Call::Read { read }),
            Event::Action(action, peer) => {
                let name = wants.action(action).expect("the greeting has it").to_owned();
                optional(Call::Action { name, peer })
            }
            Event::Work(work) => {
                optional(Call::Work { name: wants.work[usize::from(work)].clone() })
            }
            Event::Crash(input, kept) => {
                Given { crash: Some(kept), ..self.oracle.inputs.get(input).value.clone() }
            }
        }
    }

    pub(super) fn add(&mut self, state: &mut State, from: Node, to: Node, input: u32) -> Stepped {
        let link = state.link_mut(from, to);
        if self.queue(*link).len() >= self.capacity {
            return Err(Refusal::Overflow);
        }
        *link = match self.added.get(&(*link, input)) {
            Some(longer) => *longer,
            None => self.lengthen(*link, input, from),
        };
        Ok(())
    }

    #[cold]
    fn lengthen(&mut self, number: u32, input: u32, from: Node) -> u32 {
        let Oracle { queues, inputs, wants, .. } = self.oracle;
        let mut queue = queues.get(number).value.clone();

        // Messages that can overtake each other are kept in one order, so that states merge.
        let mut place = queue.len();
        if wants.reordering && from != CONTROLLER && input != BREAK {
            let goes_after = |other: &&u32| {
                **other != BREAK && inputs.get(**other).mark > inputs.get(input).mark
            };
            place -= queue.iter().rev().take_while(goes_after).count();
        }
        queue.insert(place, input);
        *self.added.entry((number, input)).or_insert(queues.intern(queue))
    }

    /// Removes the inputs from `first` to `last` from a link, and returns the last.
    pub(super) fn remove(&mut self, link: &mut u32, first: u8, last: u8) -> u32 {
        let queue = self.queue(*link);
        let (start, end) = (usize::from(first), usize::from(last));

        *link = match queue.len() {
            1 => EMPTY,
            _ => *self.removed.entry((*link, first, last)).or_insert_with(|| {
                let rest = queue[..start].iter().chain(&queue[end + 1..]);
                self.oracle.queues.intern(rest.copied().collect())
            }),
        };
        queue[end]
    }
}

//! The brokers, the network, the controller, the producer and the failures.
//!
//! A *link* is the queue of inputs from one node to a broker. The controller is node 0, and its
//! links hold metadata. When a connection breaks, each of its two links gets a [`BREAK`]. What lies
//! before that may still arrive, until the receiver notices the break. What a broker sends before
//! it has noticed is lost.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::{Action, Cluster, MOST_BROKERS, Metadata, Size, View};
use levelwise::prefetch;
use rustc_hash::FxHashMap;
use smallvec::SmallVec;

use crate::history::History;
use crate::oracle::{Broker, Deeds, Effect, Halted, Oracle};
use crate::program::{Input, Print};
use crate::reach::Reach;

/// The place in a link at which its connection has broken.
pub const BREAK: u32 = u32::MAX;

const EMPTY: u32 = 0;

/// The most messages that a link holds while the search chooses what to delay.
pub const LINK_CAPACITY: usize = 32;

/// The most that it holds in a fair run. Any more are a flood.
pub const FLOOD: usize = 250;

/// A world tells the oracle of its work after this many steps.
const STEPS_AT_ONCE: u64 = 256;

/// The controller's state. Bit 0 of `isr` stands for broker 1. Without a controller it is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Image {
    pub leader: Node,
    pub epoch: u8,
    pub isr: u8,
    pub version: u8,
}

/// A state of the cluster, in the numbers of its [`Oracle`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub brokers: [u32; MOST_BROKERS],
    /// By the receiver's index, and then by the sender.
    pub links: [[u32; MOST_BROKERS + 1]; MOST_BROKERS],
    pub image: Image,
    /// One bit for each ISR that is on its way to the controller. A proposal on an older version
    /// would be refused, so it is dropped at once.
    pub proposals: u32,
    pub history: u32,
    /// How much of each budget is spent.
    pub records: u8,
    pub failures: u8,
    pub timers: u16,
}

impl State {
    pub fn link(&self, from: Node, to: Node) -> u32 {
        self.links[usize::from(to) - 1][usize::from(from)]
    }

    fn link_mut(&mut self, from: Node, to: Node) -> &mut u32 {
        &mut self.links[usize::from(to) - 1][usize::from(from)]
    }
}

/// Why a step cannot be taken.
pub enum Refusal {
    Halted,
    /// A link would hold too much, or the versions of the metadata are used up.
    Overflow,
}

impl From<Halted> for Refusal {
    fn from(_: Halted) -> Self {
        Self::Halted
    }
}

pub type Stepped = Result<(), Refusal>;

/// Takes steps for one thread, and remembers the pieces that they are made of.
pub struct World<'a> {
    pub oracle: &'a Oracle,
    pub size: Size,
    /// In the *kind world*, a broker gets only the newest metadata, and both ends of a link notice
    /// a break at once.
    pub is_kind: bool,
    /// A world that takes only a few steps builds no table of effects.
    pub is_brief: bool,
    /// If this is set, it collects each question that a step asks, with its answer.
    pub transcript: Option<Vec<(u32, u32, Effect)>>,
    /// The most messages that a link holds.
    pub capacity: usize,
    /// What has happened in the steps so far.
    pub reach: Reach,
    pub steps: u64,
    /// Each known input with its effect, ascending, by the number of the broker's state.
    effects: Vec<SmallVec<(u32, Effect), 4>>,
    /// A queue with an input added.
    added: FxHashMap<(u32, u32), u32>,
    /// A queue without the inputs from one place to another.
    removed: FxHashMap<(u32, u8, u8), u32>,
    inputs: FxHashMap<Event, u32>,
    /// A history after an effect.
    continued: FxHashMap<(u32, Effect), u32>,
}

/// An input that does not come from a broker.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Event {
    Start,
    Metadata(Image),
    Produce(u8),
    CheckLag(Node),
    Disconnected(Node),
    Restart,
    PowerLoss,
    Timer(u8),
}

pub fn bit(broker: Node) -> u8 {
    1 << (broker - 1)
}

impl Image {
    pub fn has(self, broker: Node) -> bool {
        self.isr & bit(broker) != 0
    }

    fn metadata(self) -> Metadata {
        let Self { leader, epoch, version, .. } = self;
        let isr = (1..=MOST_BROKERS as Node).filter(|broker| self.has(*broker)).collect();
        Metadata { leader, epoch, isr, version }
    }

    fn electing(self, leader: Option<Node>) -> Self {
        leader.map_or(self, |leader| Self { leader, epoch: self.epoch + 1, ..self })
    }

    /// The ISR never becomes empty.
    fn without(self, broker: Node) -> Self {
        if self.isr == bit(broker) { self } else { Self { isr: self.isr & !bit(broker), ..self } }
    }
}

impl<'a> World<'a> {
    pub fn new(oracle: &'a Oracle, size: Size, is_kind: bool) -> Self {
        Self {
            oracle,
            size,
            is_kind,
            is_brief: false,
            transcript: None,
            capacity: LINK_CAPACITY,
            reach: Reach::default(),
            steps: 0,
            effects: Vec::new(),
            added: FxHashMap::default(),
            removed: FxHashMap::default(),
            inputs: FxHashMap::default(),
            continued: FxHashMap::default(),
        }
    }

    pub fn ids(&self) -> std::ops::Range<Node> {
        1..self.size.brokers + 1
    }

    pub fn broker(&self, state: &State, id: Node) -> &'a Broker {
        &self.oracle.brokers.get(state.brokers[usize::from(id) - 1]).value
    }

    pub fn view(&self, state: &State, id: Node) -> &'a View {
        &self.broker(state, id).view
    }

    pub fn queue(&self, number: u32) -> &'a [u32] {
        if number == EMPTY { &[] } else { &self.oracle.queues.get(number).value }
    }

    pub fn history(&self, state: &State) -> &'a History {
        &self.oracle.histories.get(state.history).value
    }

    /// Whether the broker leads the newest epoch.
    pub fn is_leader(&self, state: &State, id: Node) -> bool {
        let Some(epoch) = self.view(state, id).leads else { return false };
        if self.oracle.wants.controller {
            (id, epoch) == (state.image.leader, state.image.epoch.into())
        } else {
            epoch == self.history(state).newest_epoch()
        }
    }

    pub fn leader(&self, state: &State) -> Option<Node> {
        self.ids().find(|id| self.is_leader(state, *id))
    }

    /// Takes steps that do not count as reached.
    pub fn aside<T>(&mut self, steps: impl FnOnce(&mut Self) -> T) -> T {
        let reach = self.reach;
        let result = steps(self);
        self.reach = reach;
        result
    }

    pub fn cluster(&self, state: &State) -> Cluster {
        Cluster {
            brokers: self.ids().map(|id| self.view(state, id).clone()).collect(),
            controller: self.oracle.wants.controller.then(|| state.image.metadata()),
        }
    }

    /// Broker 1 leads, and all are in the ISR, but none has the metadata yet.
    pub fn start(&mut self) -> Result<State, Refusal> {
        let mut state = State::default();
        for id in self.ids() {
            state.brokers[usize::from(id) - 1] = self.oracle.unborn(id);
        }
        for id in self.ids() {
            self.raise(&mut state, id, Event::Start)?;
        }

        if self.oracle.wants.controller {
            let isr = self.ids().map(bit).sum();
            self.publish(&mut state, Image { leader: 1, isr, ..Image::default() })?;
        }
        Ok(state)
    }
}

/// What is enabled.
impl World<'_> {
    /// Lists every action. Each broker's steps come together, and the failures come last.
    pub fn actions(&self, state: &State, each: &mut impl FnMut(Action)) {
        for broker in self.ids() {
            for from in 0..=self.size.brokers {
                self.arrivals(state, from, broker, each);
            }
            self.initiatives(state, broker, each);
        }
        self.acceptances(state, each);
        self.failures(state, each);
    }

    /// Lists what a broker can take from one link. The most usual comes last.
    pub fn arrivals(&self, state: &State, from: Node, to: Node, each: &mut impl FnMut(Action)) {
        let queue = self.queue(state.link(from, to));
        if from == CONTROLLER {
            for behind in (0..queue.len() as u8).rev() {
                each(Action::Metadata { broker: to, behind });
            }
            return;
        }

        if queue.contains(&BREAK) {
            each(Action::Notice { broker: to, peer: from });
        }
        for place in self.deliverable(queue) {
            each(Action::Deliver { from, to, place });
        }
    }

    /// The places of the distinct messages that can arrive next.
    fn deliverable(&self, queue: &[u32]) -> impl Iterator<Item = u8> {
        let window = if self.oracle.wants.reordering { queue.len() } else { queue.len().min(1) };
        let open = (0..window).take_while(|place| queue[*place] != BREAK);
        open.filter(|&place| place == 0 || queue[place - 1] != queue[place])
            .map(|place| place as u8)
    }

    pub fn initiatives(&self, state: &State, broker: Node, each: &mut impl FnMut(Action)) {
        if state.records < self.size.records && self.view(state, broker).leads.is_some() {
            each(Action::Produce { broker });
        }
        if state.timers < self.size.timers {
            for timer in 0..self.oracle.wants.timers.len() as u8 {
                each(Action::Timer { broker, timer });
            }
        }
    }

    #[expect(clippy::unused_self, reason = "it is one of the lists of a world")]
    pub fn acceptances(&self, state: &State, each: &mut impl FnMut(Action)) {
        let mut proposals = state.proposals;
        while proposals != 0 {
            each(Action::ChangeIsr { isr: proposals.trailing_zeros() as u8 });
            proposals &= proposals - 1;
        }
    }

    pub fn failures(&self, state: &State, each: &mut impl FnMut(Action)) {
        if state.failures >= self.size.failures {
            return;
        }
        let wants = &self.oracle.wants;
        let image = state.image;

        for broker in self.ids() {
            self.successors(image, broker, |elects| each(Action::Restart { broker, elects }));
            if wants.power_losses {
                let image = image.without(broker);
                self.successors(image, broker, |elects| each(Action::PowerLoss { broker, elects }));
            }
            if image.has(broker) && broker != image.leader {
                each(Action::Elect { leader: broker, drops_old: false });
                each(Action::Elect { leader: broker, drops_old: true });
            }

            let checks_lag = wants.controller && self.view(state, broker).leads.is_some();
            for peer in self.ids().filter(|peer| *peer != broker) {
                if checks_lag {
                    each(Action::CheckLag { leader: broker, follower: peer });
                }
                if broker < peer {
                    each(Action::Cut { one: broker, other: peer });
                }
                if wants.duplicates {
                    for place in self.deliverable(self.queue(state.link(peer, broker))) {
                        each(Action::Duplicate { from: peer, to: broker, place });
                    }
                }
            }
        }
    }

    /// Lists whom the controller can elect when a broker dies. Only the leader needs a successor.
    fn successors(&self, image: Image, dead: Node, mut each: impl FnMut(Option<Node>)) {
        if dead != image.leader {
            return each(None);
        }
        for member in self.ids().filter(|member| image.has(*member)) {
            each(Some(member));
        }
    }
}

/// What a step does.
impl<'a> World<'a> {
    /// Takes an action, which may go beyond the budgets.
    pub fn take(&mut self, state: &mut State, action: Action) -> Stepped {
        if action.is_failure() {
            state.failures = state.failures.saturating_add(1);
        }
        self.steps += 1;
        if self.steps.is_multiple_of(STEPS_AT_ONCE) {
            self.oracle.spend(STEPS_AT_ONCE);
        }
        let image = state.image;

        match action {
            Action::Metadata { broker, behind } => {
                let place = self.queue(state.link(CONTROLLER, broker)).len() as u8 - 1 - behind;
                let metadata = self.remove(state.link_mut(CONTROLLER, broker), 0, place);
                self.tell(state, broker, metadata).map(drop)
            }
            Action::Deliver { from, to, place } => {
                let message = self.remove(state.link_mut(from, to), place, place);
                self.reach.overtakings += u64::from(place > 0);
                self.tell(state, to, message).map(drop)
            }
            Action::Notice { broker, peer } => self.notice(state, broker, peer),
            Action::Produce { broker } => {
                state.records += 1;
                self.raise(state, broker, Event::Produce(state.records))
            }
            Action::Timer { broker, timer } => {
                let before = *state;
                self.raise(state, broker, Event::Timer(timer))?;
                if *state != before {
                    state.timers = state.timers.saturating_add(1);
                }
                Ok(())
            }
            Action::ChangeIsr { isr } => self.change(state, Image { isr, ..image }),

            Action::CheckLag { leader, follower } => {
                self.raise(state, leader, Event::CheckLag(follower))
            }
            Action::Duplicate { from, to, place } => {
                let message = self.queue(state.link(from, to))[usize::from(place)];
                self.reach.duplicates += u64::from(self.tell(state, to, message)?.is_change);
                Ok(())
            }
            Action::Cut { one, other } => self.cut(state, one, other),
            Action::Elect { leader, drops_old } => {
                let image = if drops_old { image.without(image.leader) } else { image };
                self.change(state, image.electing(Some(leader)))
            }
            Action::Restart { broker, elects } => {
                self.restart(state, broker, Event::Restart)?;
                if elects.is_some() { self.change(state, image.electing(elects)) } else { Ok(()) }
            }
            Action::PowerLoss { broker, elects } => {
                self.restart(state, broker, Event::PowerLoss)?;
                if !self.oracle.wants.controller {
                    return Ok(());
                }
                // The new version also voids any proposal that would add the broker again. The
                // broker registers before it runs, so it gets no older metadata.
                *state.link_mut(CONTROLLER, broker) = EMPTY;
                self.change(state, image.without(broker).electing(elects))
            }
        }
    }

    fn cut(&mut self, state: &mut State, one: Node, other: Node) -> Stepped {
        self.break_link(state, one, other)?;
        self.break_link(state, other, one)?;
        if self.is_kind {
            self.notice(state, one, other)?;
            self.notice(state, other, one)?;
        }
        Ok(())
    }

    fn break_link(&mut self, state: &mut State, from: Node, to: Node) -> Stepped {
        if self.queue(state.link(from, to)).last() == Some(&BREAK) {
            return Ok(());
        }
        self.add(state, from, to, BREAK)
    }

    fn notice(&mut self, state: &mut State, broker: Node, peer: Node) -> Stepped {
        let link = state.link_mut(peer, broker);
        let place = self.queue(*link).iter().position(|input| *input == BREAK);
        self.remove(link, 0, place.expect("the link has broken") as u8);
        self.raise(state, broker, Event::Disconnected(peer))
    }

    /// The new process has no connections, and gets the newest metadata later.
    fn restart(&mut self, state: &mut State, broker: Node, event: Event) -> Stepped {
        state.links[usize::from(broker) - 1].fill(EMPTY);
        for peer in self.ids().filter(|peer| *peer != broker) {
            self.break_link(state, broker, peer)?;
            if self.is_kind {
                self.notice(state, peer, broker)?;
            }
        }

        if self.oracle.wants.controller && state.image.leader != broker {
            let metadata = self.input(Event::Metadata(state.image));
            self.add(state, CONTROLLER, broker, metadata)?;
        }
        self.raise(state, broker, event)
    }

    fn change(&mut self, state: &mut State, image: Image) -> Stepped {
        let version = image.version.checked_add(1).ok_or(Refusal::Overflow)?;
        self.publish(state, Image { version, ..image })
    }

    fn publish(&mut self, state: &mut State, image: Image) -> Stepped {
        state.image = image;
        state.proposals = 0;

        let metadata = self.input(Event::Metadata(image));
        for broker in self.ids() {
            if self.is_kind {
                *state.link_mut(CONTROLLER, broker) = EMPTY;
            }
            self.add(state, CONTROLLER, broker, metadata)?;
        }
        Ok(())
    }

    fn raise(&mut self, state: &mut State, broker: Node, event: Event) -> Stepped {
        let input = self.input(event);
        let deeds = self.tell(state, broker, input)?;

        let count = match event {
            Event::CheckLag(_) => &mut self.reach.lag_checks,
            Event::Disconnected(_) => &mut self.reach.broken_links,
            Event::Restart => &mut self.reach.restarts,
            Event::PowerLoss => &mut self.reach.power_losses,
            Event::Timer(timer) => &mut self.reach.timers[usize::from(timer)],
            Event::Start | Event::Metadata(_) | Event::Produce(_) => return Ok(()),
        };
        *count += u64::from(deeds.is_change);
        Ok(())
    }

    /// Gives a broker an input, and carries out what it does.
    fn tell(&mut self, state: &mut State, broker: Node, input: u32) -> Result<&'a Deeds, Refusal> {
        let slot = &mut state.brokers[usize::from(broker) - 1];
        let effect = self.effect(*slot, input)?;
        *slot = effect.broker;
        let deeds = &self.oracle.deeds.get(effect.deeds).value;

        for &(to, message) in &deeds.send {
            let is_connected = !self.queue(state.link(to, broker)).contains(&BREAK);
            if is_connected {
                self.add(state, broker, to, message)?;
            }
        }
        if let Some(proposal) = &deeds.propose
            && proposal.version == state.image.version
            && broker == state.image.leader
        {
            state.proposals |= 1 << proposal.isr.iter().fold(0, |isr, member| isr | bit(*member));
        }

        self.reach.truncations += u64::from(deeds.truncates);
        if deeds.takes_the_lead || deeds.commits {
            self.witness(state, broker, effect);
        }
        Ok(deeds)
    }

    /// Notes a new reign or a commit.
    fn witness(&mut self, state: &mut State, broker: Node, effect: Effect) {
        let oracle = self.oracle;
        let deeds = &oracle.deeds.get(effect.deeds).value;
        let (before, view) = (self.history(state), self.view(state, broker));
        state.history = *self.continued.entry((state.history, effect)).or_insert_with(|| {
            oracle.histories.intern(before.after(broker, view, &deeds.ack, &oracle.wants))
        });

        self.reach.elections += u64::from(deeds.takes_the_lead);
        self.reach.acknowledgements += deeds.ack.len() as u64;
        if deeds.commits {
            let is_successor = self.is_leader(state, broker) && before.had_another_leader(broker);
            let has_commits = |id| self.view(state, id).committed() > 0;
            let is_compared =
                has_commits(broker) && self.ids().any(|id| id != broker && has_commits(id));
            self.reach.commits_after_a_failover += u64::from(is_successor);
            self.reach.comparisons += u64::from(is_compared);
        }
    }
}

/// The pieces of a step, each of which is worked out once.
impl World<'_> {
    fn effect(&mut self, broker: u32, input: u32) -> Result<Effect, Halted> {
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

    fn input(&mut self, event: Event) -> u32 {
        if let Some(number) = self.inputs.get(&event) {
            return *number;
        }
        let input: Input<Print> = match event {
            Event::Start => Input::Start { brokers: self.ids().collect() },
            Event::Metadata(image) => Input::Metadata(image.metadata()),
            Event::Produce(record) => Input::Produce { record },
            Event::CheckLag(follower) => Input::CheckLag { follower },
            Event::Disconnected(peer) => Input::Disconnected { peer },
            Event::Restart => Input::Restart,
            Event::PowerLoss => Input::PowerLoss,
            Event::Timer(timer) => {
                Input::Timer { name: self.oracle.wants.timers[usize::from(timer)].clone() }
            }
        };
        *self.inputs.entry(event).or_insert(self.oracle.inputs.intern(input))
    }

    fn add(&mut self, state: &mut State, from: Node, to: Node, input: u32) -> Stepped {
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
    fn remove(&mut self, link: &mut u32, first: u8, last: u8) -> u32 {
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

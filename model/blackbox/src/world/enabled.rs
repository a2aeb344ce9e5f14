//! Lists the actions that are enabled in a state.

use klog_trace::action::{CONTROLLER, Node};
use klog_trace::searched::Action;

use super::{BREAK, Image, State, World};

impl World<'_> {
    /// Lists every action. Each broker's steps come together, and the failures come last.
    pub fn actions(&self, state: &State, each: &mut impl FnMut(Action)) {
        for broker in self.ids() {
            for from in 0..=self.size.brokers {
                self.arrivals(state, from, broker, each);
            }
            self.chores(state, broker, each);
            self.initiatives(state, broker, each);
        }
        self.pauses(state, each);
        self.acceptances(state, each);
        self.failures(state, each);
    }

    /// Whether an action can be taken. A fair run's [`Action::Isolate`] is in no list.
    pub fn is_enabled(&self, state: &State, action: Action) -> bool {
        let wanted = match action {
            Action::Ticks { broker, timer, .. } => Action::Timer { broker, timer },
            _ => action,
        };
        let mut is_enabled = false;
        let each = &mut |enabled| is_enabled |= enabled == wanted;
        match action {
            Action::Metadata { broker, .. } => self.arrivals(state, CONTROLLER, broker, each),
            Action::Deliver { from, to, .. } | Action::Notice { broker: to, peer: from } => {
                self.arrivals(state, from, to, each);
            }
            Action::Work { broker, .. } => self.chores(state, broker, each),
            Action::Produce { broker }
            | Action::Timer { broker, .. }
            | Action::Ticks { broker, .. }
            | Action::Read { broker, .. }
            | Action::Operate { broker, .. } => self.initiatives(state, broker, each),
            Action::Wait => self.pauses(state, each),
            Action::ChangeIsr { .. } => self.acceptances(state, each),
            Action::Isolate { broker } => return state.is_up(broker),
            _ => self.failures(state, each),
        }
        is_enabled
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

    /// Lists the work that a broker has pending.
    pub fn chores(&self, state: &State, broker: Node, each: &mut impl FnMut(Action)) {
        let kinds = 0..self.oracle.wants.work.len() as u8;
        for work in kinds.filter(|work| self.broker(state, broker).pending >> work & 1 == 1) {
            each(Action::Work { broker, work });
        }
    }

    /// Lists what a producer, a timer, a reader or an operator can do to a broker.
    pub fn initiatives(&self, state: &State, broker: Node, each: &mut impl FnMut(Action)) {
        if state.records < self.size.records && self.view(state, broker).leads.is_some() {
            each(Action::Produce { broker });
        }
        if state.timers < self.size.timers {
            for timer in self.timers(state, broker) {
                each(Action::Timer { broker, timer });
                if let ticks @ Action::Ticks { .. } = self.timeout(broker, timer) {
                    each(ticks);
                }
            }
        }
        if state.reads < self.size.reads {
            for again in 0..=self.history(state).floors.len() as u8 {
                each(Action::Read { broker, again });
            }
        }
        if self.size.actions > 0 && state.all_actions() < self.size.actions {
            self.operations(state, broker, each);
        }
    }

    fn operations(&self, state: &State, broker: Node, each: &mut impl FnMut(Action)) {
        for (action, operation) in (0..).zip(self.oracle.wants.actions.values()) {
            if state.times(action) >= operation.max {
                continue;
            }
            if operation.peer {
                self.ids().for_each(|id| each(Action::Operate { broker, action, peer: Some(id) }));
            } else {
                each(Action::Operate { broker, action, peer: None });
            }
        }
    }

    pub fn pauses(&self, state: &State, each: &mut impl FnMut(Action)) {
        if state.clock != 0 && state.timers < self.size.timers && self.clock(state).slack() > 0 {
            each(Action::Wait);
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
            if state.doom.is_none() {
                (0..wants.writes).for_each(|kept| each(Action::Doom { broker, kept }));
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
    pub(super) fn successors(&self, image: Image, dead: Node, mut each: impl FnMut(Option<Node>)) {
        if dead != image.leader {
            return each(None);
        }
        for member in self.ids().filter(|member| image.has(*member)) {
            each(Some(member));
        }
    }
}

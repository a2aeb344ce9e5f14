//! A real cluster that runs by itself, by the word of a seeded generator.
//!
//! What can happen is read off the real processes and the messages in flight; no model is asked.

mod at_hand;

use klog::disk::MemDisk;
use klog_trace::action::{CONTROLLER, Node};
use klog_trace::trace::{Bounds, Budget, Interleaving};
use klog_trace::{Action, BrokerView, ControllerView, Life};

use super::event::{Says, Took};
use super::recorder::{Logs, Part, Recorder};
use crate::adapter::{Cluster, Fault, Seen};
use crate::anomalies::code::Watch;
use crate::chance::Dice;

/// A run ends before a number of it outgrows a trace.
const LARGEST: u8 = 250;

/// A run under way.
#[derive(Clone)]
pub struct Simulation {
    cluster: Cluster<MemDisk>,
    recorder: Recorder,
    bounds: Bounds,
    brokers: Vec<BrokerView>,
    controller: ControllerView,
    /// What the bounds leave to go wrong.
    left: [u8; Budget::ALL.len()],
    /// Produces asked for, and values appended.
    asked: u32,
    produced: u8,
    /// How often each pair has met: breaks of connections, heartbeats, clocks.
    met: Vec<u32>,
    /// Consumers, if there are any.
    watch: Option<Watch>,
}

impl Simulation {
    /// A new cluster within these bounds.
    pub fn new(run: &str, bounds: &Bounds) -> Result<Self, Fault> {
        Self::with(bounds, Some(run))
    }

    /// The same, and nobody writes anything down.
    pub fn quiet(bounds: &Bounds) -> Result<Self, Fault> {
        Self::with(bounds, None)
    }

    fn with(bounds: &Bounds, run: Option<&str>) -> Result<Self, Fault> {
        let bounds = Bounds { interleaving: Interleaving::Full, ..bounds.clone() };
        let cluster = Cluster::new(&bounds)?;
        let recorder = Recorder::new(&cluster, run, &bounds)?;
        let brokers = (1..=bounds.brokers).map(|id| cluster.observe(id));
        let size = usize::from(bounds.brokers) + 1;
        Ok(Self {
            brokers: brokers.collect::<Result<_, _>>()?,
            controller: cluster.observe_controller()?,
            left: bounds.budgets(),
            asked: 0,
            produced: 0,
            met: vec![0; size * size],
            watch: None,
            cluster,
            recorder,
            bounds,
        })
    }

    /// The same with consumers, who poll after every step.
    pub fn watched(mut self) -> Result<Self, Fault> {
        self.watch = Some(Watch::new(&self.cluster, &self.bounds)?);
        Ok(self)
    }

    /// What clients saw, if there were any who looked.
    pub fn watch(&self) -> Option<&Watch> {
        self.watch.as_ref()
    }

    /// Takes so many steps, or as many as there are before a number is too large.
    pub fn run(&mut self, dice: &mut Dice, steps: usize) -> Result<usize, Fault> {
        for taken in 0..steps {
            let actions = self.at_hand();
            let Some(action) = self.choose(&actions, dice, steps - taken) else {
                return Ok(taken);
            };
            self.take(action)?;
            if self.is_at_its_end() {
                return Ok(taken + 1);
            }
        }
        Ok(steps)
    }

    /// Whether the bounds leave room for this.
    pub fn can_afford(&self, action: Action) -> bool {
        Budget::of(action).is_none_or(|budget| self.left[budget as usize] > 0)
    }

    /// The logs of all processes.
    pub fn finish(self) -> Logs {
        self.recorder.finish()
    }

    /// How many events the processes wrote.
    pub fn events(&self) -> usize {
        self.recorder.events()
    }

    /// Whether a number of it is about to grow too large.
    pub fn is_at_its_end(&self) -> bool {
        let image = &self.controller.image;
        let largest = image.leader_epoch.max(image.partition_epoch);
        largest.max(self.controller.last_broker_epoch) >= LARGEST
    }

    /// Something that goes wrong, if its time has come, or else something that goes on.
    pub fn choose(&self, actions: &[Action], dice: &mut Dice, steps: usize) -> Option<Action> {
        let is_spent = |action: &Action| self.cost(*action) > 0;
        let (costly, free): (Vec<_>, Vec<_>) = actions.iter().copied().partition(is_spent);
        let left: usize = self.left.iter().map(|left| usize::from(*left)).sum();
        let left = left + usize::from(self.bounds.records - self.produced);
        if free.is_empty() || !costly.is_empty() && dice.happens(left, steps) {
            // What there is most of comes first; among those of a kind all are alike.
            let mut kinds: Vec<usize> = costly.iter().map(Action::kind_index).collect();
            kinds.dedup();
            kinds.sort_unstable();
            kinds.dedup();
            let of_kind = |kind: usize| costly.iter().filter(move |a| a.kind_index() == kind);
            let weight = |kind: &usize| of_kind(*kind).next().map_or(0, |a| self.cost(*a));
            let mut at = dice.below(kinds.iter().map(weight).sum::<usize>().max(1));
            let kind = kinds.iter().find(|kind| {
                let weight = weight(kind);
                let found = at < weight;
                at = at.saturating_sub(weight);
                found
            });
            let alike: Vec<&Action> = of_kind(*kind?).collect();
            return Some(*alike[dice.below(alike.len())]);
        }
        free.get(dice.below(free.len())).copied()
    }

    /// How much there is of a thing that is not there for ever; 0 for all that is.
    fn cost(&self, action: Action) -> usize {
        match (action, Budget::of(action)) {
            (Action::Produce { .. }, _) => (self.bounds.records - self.produced).into(),
            (_, Some(budget)) => self.left[budget as usize].into(),
            _ => 0,
        }
    }

    /// Lets this happen, and every process that takes part writes it down. Whether it was an event:
    /// a task that finds nothing to do is none.
    pub fn take(&mut self, action: Action) -> Result<bool, Fault> {
        let read = self.read_by(action);
        if let Action::Restart { broker } = action {
            self.cluster.give_up(broker)?;
        }
        if let Some(budget) = Budget::of(action) {
            self.left[budget as usize] -= 1;
        }
        let seen = match self.cluster.take(action, Some(false)) {
            Err(Fault::NotEnabled(_)) => return Ok(false),
            seen => seen?,
        };
        if let Some(watch) = &mut self.watch {
            watch.look(&mut self.cluster, action, &seen.answers)?;
        }
        self.write(action, read, &self.present(action), seen)
    }

    /// The processes that see a step.
    fn present(&self, action: Action) -> Vec<Node> {
        match action {
            Action::Restart { broker } => {
                // A process that starts is seen by all that run.
                let others = (1..).zip(&self.brokers).filter(|one| one.0 != broker && is_up(one.1));
                [CONTROLLER, broker].into_iter().chain(others.map(|one| one.0)).collect()
            }
            Action::Unfence { broker } | Action::ShutDown { broker } | Action::Stop { broker } => {
                vec![CONTROLLER, broker]
            }
            Action::Reset { one, other } => vec![one, other],
            Action::ClockJump | Action::ClockSetback => (1..=self.bounds.brokers).collect(),
            Action::DeliverAlterPartition { .. }
            | Action::AskOldController { .. }
            | Action::ChangeMinIsr { .. }
            | Action::Move { .. }
            | Action::Fence { .. }
            | Action::FenceRunning { .. }
            | Action::ControllerFailover
            | Action::StepDown => vec![CONTROLLER],
            _ => action.nodes().map(|[_, at]| at).into_iter().collect(),
        }
    }

    /// What is read in a step: its sender, and the sender's number for it.
    fn read_by(&self, action: Action) -> Option<(Node, u32)> {
        let message = self.cluster.flying().find(|message| {
            let at_hand = at_hand::delivery(message);
            message.is_next && (at_hand == action || at_hand::to_old(message) == Some(action))
        })?;
        Some((message.envelope.from, self.recorder.number_of(message.frame)?))
    }

    fn write(
        &mut self,
        action: Action,
        read: Option<(Node, u32)>,
        present: &[Node],
        seen: Seen,
    ) -> Result<bool, Fault> {
        let nothing_said = seen.sent.is_empty() && seen.answers.is_empty();
        let mut parts = self.recorder.number(&seen.sent, self.cluster.flying());
        let mut changed = false;
        for &process in present {
            changed |= self.look_at(process)?;
        }
        if !changed && nothing_said && is_a_task(action) {
            return Ok(false);
        }
        let took = self.took(action, read)?;
        if matches!(action, Action::Produce { .. }) {
            let refused = seen.answers.iter().any(|answer| answer.offset.is_none());
            self.produced += u8::from(!refused);
        }
        if let [process] = present {
            parts[usize::from(*process)].answers = seen.answers;
        }
        for &process in present {
            let part: Part = std::mem::take(&mut parts[usize::from(process)]);
            if process == CONTROLLER {
                self.recorder.write(process, took, part, &self.controller);
            } else {
                let shows = &self.brokers[usize::from(process) - 1];
                self.recorder.write(process, took, part, shows);
            }
        }
        Ok(true)
    }

    /// Looks at a process anew; whether it shows something else.
    fn look_at(&mut self, process: Node) -> Result<bool, Fault> {
        if process == CONTROLLER {
            let view = self.cluster.observe_controller()?;
            let changed = view != self.controller;
            self.controller = view;
            return Ok(changed);
        }
        let view = self.cluster.observe(process)?;
        let known = &mut self.brokers[usize::from(process) - 1];
        let changed = view != *known;
        *known = view;
        Ok(changed)
    }

    /// One more meeting of these two.
    fn meet(&mut self, one: Node, other: Node) -> u32 {
        let size = usize::from(self.bounds.brokers) + 1;
        let met = &mut self.met[usize::from(one) * size + usize::from(other)];
        *met += 1;
        *met
    }

    /// A step as those see it who take part.
    fn took(&mut self, action: Action, read: Option<(Node, u32)>) -> Result<Took, Fault> {
        let unread = || Fault::Internal(format!("{action}, and nothing was on its way"));
        let mut heartbeat =
            |broker, says| Took::Heartbeat { broker, time: self.meet(broker, broker), says };
        Ok(match action {
            Action::DeliverFetch { .. }
            | Action::DeliverFetchAnswer { .. }
            | Action::DeliverAlterPartition { .. }
            | Action::DeliverAlterPartitionAnswer { .. } => {
                let (from, number) = read.ok_or_else(unread)?;
                Took::Message { from, number }
            }
            Action::AskOldController { .. } => {
                let (from, number) = read.ok_or_else(unread)?;
                Took::OldMessage { from, number }
            }
            Action::Produce { acks, .. } => {
                self.asked += 1;
                Took::Produce { number: self.asked, acks }
            }
            Action::Unfence { broker } => heartbeat(broker, Says::CaughtUp),
            Action::ShutDown { broker } => heartbeat(broker, Says::ShutsDown),
            Action::Stop { broker } => heartbeat(broker, Says::MayStop),
            Action::Restart { broker } => {
                let life = self.brokers[usize::from(broker) - 1].broker_epoch;
                Took::Registered { broker, life }
            }
            Action::Reset { one, other } => {
                Took::Disconnected { one, other, time: self.meet(one, other) }
            }
            Action::ClockJump => Took::ClockJump { time: self.meet(0, 0) },
            Action::ClockSetback => Took::ClockSetback { time: self.meet(0, 0) },
            Action::ApplyMetadata { records, .. } => Took::Metadata { records },
            Action::Verdict { .. } => Took::CompleteProduces,
            Action::LagCheck { .. } | Action::Tick { .. } => Took::CheckLag,
            Action::Resend { .. } => Took::ResendProposal,
            Action::TimeOut { .. } => Took::ExpireProduces,
            Action::Checkpoint { .. } => Took::Checkpoint,
            Action::Flush { .. } => Took::Flush,
            Action::DeleteRecords { to, .. } => Took::DeleteRecords { to },
            Action::Crash { .. } => Took::Crash,
            Action::PowerLoss { keep, .. } => Took::PowerLoss { keep },
            Action::Fence { broker } | Action::FenceRunning { broker } => {
                Took::SessionExpired { broker }
            }
            Action::Move { to } => Took::Move { to },
            Action::ChangeMinIsr { to } => Took::ChangeMinIsr { to },
            Action::ControllerFailover => Took::TakeOver,
            Action::StepDown => Took::StepDown,
            Action::Truncate { .. } => return Err(Fault::Internal(format!("{action}: no step"))),
        })
    }
}

/// Whether it is something that a process does from time to time, and that is no event if it finds
/// nothing to do. So is the registration of a broker whose session goes on.
fn is_a_task(action: Action) -> bool {
    matches!(
        action,
        Action::Verdict { .. }
            | Action::LagCheck { .. }
            | Action::Tick { .. }
            | Action::Resend { .. }
            | Action::TimeOut { .. }
            | Action::Checkpoint { .. }
            | Action::DeleteRecords { .. }
            | Action::Restart { .. }
            | Action::Flush { .. }
    )
}

/// Whether a broker's process runs.
fn is_up(broker: &BrokerView) -> bool {
    broker.life == Life::Up
}

//! The stages of an orderly run (see [`super::orderly`]), and the events between them.

use std::collections::BTreeSet;

use klog_search::system::state::StateExt as _;
use klog_trace::action::Node;
use klog_trace::property::Property;
use klog_trace::view::Session;
use klog_trace::{Acks, Action, ProcessState};
use serde::Serialize;

use super::allowance::Allowance;
use super::failures::{Failure, Failures};
use super::run::{Run, is_recovery};
use super::settings::{Settings, bit_mask};
use super::trial::{Trial, subsets};

/// The worst outcome for producers in a run in which the cluster becomes idle after each failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Producers {
    GoOn,
    /// While the failures last, there is no leader or the leader acknowledges no writes.
    StandStill,
    /// There is no leader although every broker is back.
    Stuck,
}

/// A produce, a failure or the return of a broker. It leads from one stage to the next.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    Produce,
    Fail(Failure),
    /// A broker restarts or is unfenced.
    Return,
}

/// A state of an orderly run in which the cluster is idle, with the run that led there.
#[derive(Clone)]
pub(super) struct Stage<'a> {
    pub run: Run<'a>,
    settings: Settings,
}

/// A key for recognizing equivalent states of an idle cluster. It omits broker ids and epochs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outline {
    replicas: Vec<ReplicaOutline>,
    record: RecordOutline,
    min_isr: u8,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct RecordOutline {
    is_appended: bool,
    is_committed: bool,
    is_acknowledged: bool,
    is_refused: bool,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
struct ReplicaOutline {
    /// Identifies the replica's zone. It is `None` if the zone has no other replica.
    zone: Option<u8>,
    is_leader: bool,
    is_last_leader: bool,
    is_in_isr: bool,
    is_in_elr: bool,
    /// Whether the replica's fetches are held back.
    is_held: bool,
    process: ProcessState,
    session: Session,
    has_record: bool,
}

impl<'a> Stage<'a> {
    /// Returns the idle state after each setup sequence in [`Trial::starts`]. The returned paths
    /// omit those setup steps.
    pub fn starts(trial: &'a Trial) -> Vec<Self> {
        let stage = |start: &Vec<Action>| {
            let mut run = Run::new(&trial.system, trial.settings.out_of_sync, start);
            run.path.clear();
            run.settle();
            Self { run, settings: trial.settings }
        };
        trial.starts.iter().map(stage).collect()
    }

    pub fn has_leader(&self) -> bool {
        self.run.state.controller().image.leader.is_some()
    }

    pub fn has_appended(&self) -> bool {
        self.run.state.client().produced > 0
    }

    /// Whether a record that is produced here is acknowledged or, with acks=0, appended.
    pub fn accepts_record(&self) -> bool {
        let is_written = |next: &Self| match self.settings.acks {
            Acks::None => next.has_appended(),
            _ => next.run.acknowledged,
        };
        self.after(Event::Produce).iter().any(is_written)
    }

    pub fn has_lost(&self) -> bool {
        self.run.hits(Property::ReadDataLoss)
    }

    /// Returns how many followers lag, besides those that were out of sync from the start.
    pub fn lagging(&self) -> u8 {
        (self.run.held ^ self.settings.out_of_sync).count_ones() as u8
    }

    pub fn producers(&self) -> Producers {
        if !self.has_leader() {
            let can_recover = self.run.enabled().into_iter().any(is_recovery);
            return if can_recover { Producers::StandStill } else { Producers::Stuck };
        }

        let is_waiting = self.has_appended() && !self.run.acknowledged;
        let is_blocked = is_waiting || self.run.is_refused;
        if is_blocked && self.settings.acks != Acks::None {
            Producers::StandStill
        } else {
            Producers::GoOn
        }
    }

    pub fn outline(&self) -> Outline {
        let mut replicas: Vec<_> =
            (1..=self.settings.replicas).map(|replica| self.replica_outline(replica)).collect();
        replicas.sort();

        let state = &self.run.state;
        let record = RecordOutline {
            is_appended: self.has_appended(),
            is_committed: !state.ghost().committed.is_empty(),
            is_acknowledged: self.run.acknowledged,
            is_refused: self.run.is_refused,
        };
        Outline { replicas, record, min_isr: state.controller().image.min_isr }
    }

    fn replica_outline(&self, replica: Node) -> ReplicaOutline {
        let broker = self.run.state.broker(replica);
        let image = &self.run.state.controller().image;
        let is_in_isr = image.isr.contains(&replica);
        let is_in_elr = image.elr.contains(&replica);
        let has_record = !broker.log.is_empty();

        // How a broker exited does not matter if its log is empty and it is in neither the ISR nor
        // the ELR.
        let exit_matters = has_record || is_in_isr || is_in_elr;
        let is_up = broker.life == ProcessState::Up;
        let process = if is_up || exit_matters { broker.life } else { ProcessState::Stopped };

        ReplicaOutline {
            // All replicas of a zone agree on its second member, and a lone replica has none.
            zone: self.settings.zone_of(replica).nth(1),
            is_leader: image.leader == Some(replica),
            is_last_leader: image.last_leader == Some(replica),
            is_in_isr,
            is_in_elr,
            is_held: self.run.held & (1 << replica) != 0,
            process,
            session: image.registered(replica).state,
            has_record,
        }
    }

    /// Returns the replicas that are equivalent to this one, and have a lower id.
    fn earlier_equivalents(&self, replica: Node) -> impl Iterator<Item = Node> {
        let outline = self.replica_outline(replica);
        (1..replica).filter(move |other| self.replica_outline(*other) == outline)
    }

    /// Returns the idle states that `event` can lead to. Among equivalent brokers, the event is
    /// applied only to the one with the lowest id. A broker that loses unflushed records in a power
    /// loss always loses all of them.
    pub fn after(&self, event: Event) -> Vec<Self> {
        let failures = match event {
            Event::Fail(Failure::Lag) => return self.after_lag(),
            Event::Fail(kind) => Failures::from(kind),
            Event::Produce | Event::Return => Failures::default(),
        };

        // Whether an action is the first step of the event. `keep: 0` keeps no record in the log.
        let begins_event = |action: &Action| match (event, *action) {
            (Event::Produce, Action::Produce { .. })
            | (Event::Fail(Failure::MinIsrChange), Action::ChangeMinIsr { .. }) => true,
            (Event::Return, Action::Restart { broker } | Action::Unfence { broker })
            | (Event::Fail(Failure::LeaderChange), Action::Move { to: broker })
            | (Event::Fail(Failure::Shutdown), Action::ShutDown { broker })
            | (
                Event::Fail(_),
                Action::FenceRunning { broker }
                | Action::Crash { broker }
                | Action::PowerLoss { broker, keep: 0 },
            ) => self.earlier_equivalents(broker).next().is_none(),
            _ => false,
        };

        // `after_step` drops the failures of another kind, because the allowance forbids them.
        let actions = self.run.enabled().into_iter().filter(begins_event);
        actions.filter_map(|action| self.after_step(action, Allowance::of(&failures))).collect()
    }

    /// Returns the idle state after an action, or `None` if the allowance forbids the action.
    fn after_step(&self, action: Action, allowance: Allowance) -> Option<Self> {
        // The callback gets what remains of the allowance, and is not called for a forbidden
        // action.
        let mut left = None;
        let process = |replica| self.run.process(replica);
        allowance.after(action, self.settings, &process, |rest| left = Some(rest));
        let left = left?;

        let mut next = self.clone();
        next.run.take(action);
        if left.is_zone_failing() {
            // The other brokers of the zone fail before the cluster can react.
            return next.run.enabled().into_iter().find_map(|step| next.after_step(step, left));
        }

        next.run.settle();
        match action {
            // Unfence a restarted broker at once. The state in which it is registered but still
            // fenced matters only if a leader must be elected after the record was appended.
            Action::Restart { broker } if self.has_leader() || !self.has_appended() => {
                next.after_step(Action::Unfence { broker }, left)
            }
            _ => Some(next),
        }
    }

    /// Returns states in which several replicas are about to rejoin the ISR after a failure of this
    /// kind. Each of those replicas is running and has its first fetch in flight.
    pub fn before_rejoining(&self, kind: Failure) -> Vec<Self> {
        // Keep one stage for each set of several replicas outside the ISR, the smallest first.
        let mut stages = self.after(Event::Fail(kind));
        let mut seen = BTreeSet::new();
        stages.retain(|stage| {
            let outside = stage.outside_isr();
            outside.count_ones() > 1 && seen.insert(outside)
        });
        stages.sort_by_key(|stage| stage.outside_isr().count_ones());

        for stage in &mut stages {
            if kind == Failure::Lag {
                // Start over without the produce. A follower that has never fetched can lag even if
                // the leader's log is empty.
                stage.run = stage.run.restarted();
            }
            // Bring every broker back, but hold their fetches so that none rejoins the ISR yet.
            stage.run.held = stage.outside_isr();
            while let Some(next) = stage.after(Event::Return).pop() {
                *stage = next;
            }
        }
        stages
    }

    /// Returns a bit mask of the replicas that are not in the ISR.
    fn outside_isr(&self) -> u8 {
        let isr = &self.run.state.controller().image.isr;
        bit_mask((1..=self.settings.replicas).filter(|replica| !isr.contains(replica)))
    }

    /// Returns the state in which the leader is alone in the ISR with a committed record. Its
    /// followers fetch the record while the proposal to drop them is on its way.
    pub fn after_late_lag(&self) -> Option<Self> {
        let broker = self.run.state.controller().image.leader?;
        let mut next = self.clone();
        let produce = Action::Produce { broker, acks: self.settings.acks };
        for action in [produce, Action::LagCheck { broker }] {
            if !next.run.enabled().contains(&action) {
                return None;
            }
            next.run.take(action);
        }

        // Only fetches and produce responses get through. The proposal stays in flight.
        next.run.settle_by(|action| {
            matches!(
                action,
                Action::DeliverFetch { .. }
                    | Action::DeliverFetchAnswer { .. }
                    | Action::Verdict { .. }
            )
        });

        let followers = (1..=self.settings.replicas).filter(|replica| *replica != broker);
        next.run.held = bit_mask(followers);
        next.run.settle();
        Some(next)
    }

    /// Returns one state for each set of followers that can lag. The record is produced while their
    /// fetches are held back, because there is no later record for them to miss.
    fn after_lag(&self) -> Vec<Self> {
        let image = &self.run.state.controller().image;
        let followers = || image.isr.iter().copied().filter(|n| Some(*n) != image.leader);

        let mut stages = Vec::new();
        for lagging in subsets(bit_mask(followers())) {
            // Among equivalent followers, it is enough to let those with the lowest ids lag.
            let lags = |follower: Node| lagging & (1 << follower) != 0;
            let is_canonical = followers()
                .filter(|follower| lags(*follower))
                .all(|follower| self.earlier_equivalents(follower).all(lags));
            if !is_canonical {
                continue;
            }

            let mut next = self.clone();
            next.run.held |= lagging;
            next.run.checks_lag = true;
            stages.extend(next.after(Event::Produce));
        }
        stages
    }
}

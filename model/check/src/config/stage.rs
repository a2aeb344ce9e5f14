//! The stages of an orderly run (see [`super::orderly`]). A *stage* is a state in which the cluster
//! is idle. An event, such as a failure or a restart, leads to the next stage.

use std::collections::BTreeSet;

use klog_search::system::state::StateExt as _;
use klog_terms::action::Node;
use klog_terms::property::Property;
use klog_terms::view::Session;
use klog_terms::{Acks, Action, ProcessState};
use serde::Serialize;

use super::allowance::Allowance;
use super::failures::{Failure, Failures};
use super::run::{Run, is_recovery};
use super::settings::Settings;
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

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Event {
    Produce,
    Fail(Failure),
    /// A broker restarts or is unfenced.
    Return,
}

#[derive(Clone)]
pub(super) struct Stage<'a> {
    pub run: Run<'a>,
    settings: Settings,
}

/// A key for recognizing equivalent states of an idle cluster. It omits broker ids and epochs.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Outline {
    replicas: Vec<Standing>,
    /// Four flags for the record: appended, committed, acknowledged, rejected.
    record: [bool; 4],
    min_isr: u8,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Standing {
    /// Identifies the replica's zone. It is `None` if the zone has no other replica.
    zone: Option<u8>,
    /// Whether the replica is the leader, is the last known leader, is in the ISR, is in the ELR,
    /// and has its fetches held back, in that order.
    roles: [bool; 5],
    process: (ProcessState, Session),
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

    pub fn lagging(&self) -> u8 {
        (self.run.held ^ self.settings.out_of_sync).count_ones() as u8
    }

    pub fn producers(&self) -> Producers {
        let waits = self.has_appended() && !self.run.acknowledged || self.run.is_refused;
        match self.has_leader() {
            true if !waits || self.settings.acks == Acks::None => Producers::GoOn,
            false if !self.run.enabled().into_iter().any(is_recovery) => Producers::Stuck,
            _ => Producers::StandStill,
        }
    }

    pub fn outline(&self) -> Outline {
        let mut replicas: Vec<_> = (1..=self.settings.replicas).map(|n| self.standing(n)).collect();
        replicas.sort();
        let Run { state, acknowledged, is_refused, .. } = &self.run;
        let is_committed = !state.ghost().committed.is_empty();
        let record = [self.has_appended(), is_committed, *acknowledged, *is_refused];
        Outline { replicas, record, min_isr: state.controller().image.min_isr }
    }

    fn standing(&self, n: Node) -> Standing {
        let (broker, image) = (self.run.state.broker(n), &self.run.state.controller().image);
        let [leads, has_led] = [image.leader, image.last_leader].map(|it| it == Some(n));
        let is_held = self.run.held & 1 << n != 0;
        let is_irrelevant =
            broker.log.is_empty() && !image.elr.contains(&n) && !image.isr.contains(&n);
        // How a broker exited does not matter if its log is empty and it is in neither the ISR nor
        // the ELR.
        let is_up = broker.life == ProcessState::Up;
        let life = if is_irrelevant && !is_up { ProcessState::Stopped } else { broker.life };
        Standing {
            zone: self.settings.zone_of(n).nth(1),
            roles: [leads, has_led, image.isr.contains(&n), image.elr.contains(&n), is_held],
            process: (life, image.registered(n).state),
            has_record: !broker.log.is_empty(),
        }
    }

    /// Returns the replicas with a lower id that are equivalent to replica `n`.
    fn twins(&self, n: Node) -> impl Iterator<Item = Node> {
        let own = self.standing(n);
        (1..n).filter(move |other| self.standing(*other) == own)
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
        let is_it = |action: &Action| match (event, *action) {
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
            ) => self.twins(broker).next().is_none(),
            _ => false,
        };
        let actions = self.run.enabled().into_iter().filter(is_it);
        actions.filter_map(|it| self.after_step(it, Allowance::of(&failures))).collect()
    }

    fn after_step(&self, action: Action, allowance: Allowance) -> Option<Self> {
        let mut left = None;
        allowance.after(action, self.settings, &|n| self.run.process(n), |it| left = Some(it));
        let (left, mut next) = (left?, self.clone());
        next.run.take(action);
        if left.is_zone_failing() {
            return next.run.enabled().into_iter().find_map(|it| next.after_step(it, left));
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
        let missing = |it: &Self| -> u8 {
            let isr = &it.run.state.controller().image.isr;
            (1..=it.settings.replicas).filter(|n| !isr.contains(n)).map(|n| 1 << n).sum()
        };
        let (mut stages, mut seen) = (self.after(Event::Fail(kind)), BTreeSet::new());
        stages.retain(|it| missing(it).count_ones() > 1 && seen.insert(missing(it)));
        stages.sort_by_key(|it| missing(it).count_ones());
        for stage in &mut stages {
            if kind == Failure::Lag {
                // Start over without the produce. A follower that has never fetched can lag even if
                // the leader's log is empty.
                stage.run = stage.run.restarted();
            }
            stage.run.held = missing(stage);
            while let Some(next) = stage.after(Event::Return).pop() {
                *stage = next;
            }
        }
        stages
    }

    /// Returns the state in which the leader is alone in the ISR with a committed record. Its
    /// followers fetch the record while the proposal to drop them is on its way.
    pub fn after_late_lag(&self) -> Option<Self> {
        let (broker, mut next) = (self.run.state.controller().image.leader?, self.clone());
        let produce = Action::Produce { broker, acks: self.settings.acks };
        for action in [produce, Action::LagCheck { broker }] {
            if !next.run.enabled().contains(&action) {
                return None;
            }
            next.run.take(action);
        }
        next.run.settle_by(|action| {
            matches!(
                action,
                Action::DeliverFetch { .. }
                    | Action::DeliverFetchAnswer { .. }
                    | Action::Verdict { .. }
            )
        });
        let followers = (1..=self.settings.replicas).filter(|replica| *replica != broker);
        next.run.held = followers.map(|follower| 1 << follower).sum();
        next.run.settle();
        Some(next)
    }

    /// Returns one state for each set of followers that can lag. The record is produced while their
    /// fetches are held back, because there is no later record for them to miss.
    fn after_lag(&self) -> Vec<Self> {
        let image = &self.run.state.controller().image;
        let followers = || image.isr.iter().copied().filter(|n| Some(*n) != image.leader);
        let has_first_twins = |set: &u8| {
            let has = |n: &Node| set & 1 << n != 0;
            followers().filter(has).flat_map(|n| self.twins(n)).all(|it| has(&it))
        };
        let produce = |set: u8| {
            let mut next = self.clone();
            (next.run.held, next.run.checks_lag) = (self.run.held | set, true);
            next.after(Event::Produce)
        };
        let sets = subsets(followers().map(|n| 1 << n).sum());
        sets.filter(has_first_twins).flat_map(produce).collect()
    }
}

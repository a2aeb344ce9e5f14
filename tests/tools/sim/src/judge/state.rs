//! The model's broker state with real offsets and epochs, and its conversion to and from the
//! model's small numbers (`window.rs`).
//!
//! The judge computes this state itself. Logged state is compared with it, never copied into it.
//!
//! One step of the model has three parts. `State::prepare` builds the model's broker, which is
//! called a *view*. `Reaction::run` runs the model on it, and `State::adopt` copies the result
//! back.

use std::collections::VecDeque;
use std::rc::Rc;

use klog::process_log::line::{EpochsDigest, Follower, Leader, Offsets, Role, Standing};
use klog::replica::Grounds;
use klog::replica::io::{Checks, RequestId};
use klog::types::{BrokerEpoch, BrokerId, Epoch, Offset};
use klog_model::node::{Event, NodeActor, Outbox};
use klog_trace::action::Node;
use klog_trace::view::{self, DelayedProduce, FetchRecency, FollowerState};
use klog_trace::{BrokerView, Record, checks};

use super::window::{Window, sent};

/// A log without its records. [`Records`](super::records::Records) stores those by epoch.
#[derive(Clone, Default)]
pub struct Log {
    pub offsets: Offsets,
    /// The epoch cache: each leader epoch and its start offset, in ascending order.
    pub epochs: Rc<[(Epoch, Offset)]>,
    /// Batches below this offset may be missing or rewritten, because this replica or the one that
    /// it copied was compacted.
    pub cleaned: Offset,
}

/// A delayed produce.
#[derive(Clone, Copy)]
pub struct Waiting {
    pub request: RequestId,
    /// The batch is at the offsets `base..next`.
    pub base: Offset,
    pub next: Offset,
    pub deadline_ms: i64,
}

/// One replica's state according to the model, with real numbers.
#[derive(Default)]
pub struct State {
    pub id: BrokerId,
    pub broker_epoch: BrokerEpoch,
    /// `replica.lag.time.max.ms`.
    pub lag_max_ms: i64,
    /// The replica's clock, as its last input showed it.
    pub now_ms: i64,
    pub log: Log,
    pub standing: Standing,
    pub followers: Vec<Follower>,
    /// The delayed produces, in offset order.
    pub waiting: VecDeque<Waiting>,
    /// Whether the replica flushes each append, because a reassignment relies on its copy (rule
    /// J11).
    pub flushes_appends: bool,
    /// Whether no fetch has yet confirmed the log start after an unclean election (rule T11).
    pub doubts_log_start: bool,
    /// The checks of the last metadata image. The model sees them only in the steps that read them.
    pub checks: Option<Checks>,
    /// Why the replica refuses to follow its leader, or to lead, if it does.
    pub objection: Option<Grounds>,
}

/// The model's broker and the event that it is about to handle. `window` maps their small offsets
/// and epochs to the real ones.
pub struct Reaction {
    pub window: Window,
    /// The model's rules and bounds.
    pub actor: NodeActor,
    pub view: BrokerView,
    /// The model's id of this broker. `from` is that of the event's sender.
    pub me: Node,
    pub from: Node,
    pub event: Event,
    /// The indices of the epoch cache entries that the model sees in `view`.
    shown: Vec<usize>,
}

impl Reaction {
    /// Runs the model, and returns what it sends.
    pub fn run(&mut self) -> impl Iterator<Item = (Node, Event)> + use<> {
        let mut outbox = Outbox::new();
        let Self { actor, me, view, from, event, .. } = self;
        klog_model::broker::on_event(actor, *me, view, *from, event.clone(), &mut outbox);
        sent(outbox)
    }
}

impl Log {
    /// The epoch of the record at this offset.
    pub fn epoch_at(&self, offset: Offset) -> Option<Epoch> {
        let begun = self.epochs.partition_point(|(_, start)| *start <= offset);
        let (epoch, _) = self.epochs[begun.checked_sub(1)?];
        Some(epoch)
    }

    /// Selects the epoch cache entries to pass to the model, because the cache grows with the run.
    /// The model needs only the entries at both ends, and those near an epoch or offset it uses.
    fn entries_near(&self, epochs: &[Epoch], offsets: &[Offset]) -> Vec<usize> {
        let cache = &self.epochs;
        let by_epoch =
            epochs.iter().map(|wanted| cache.partition_point(|(epoch, _)| epoch <= wanted));
        let by_offset = offsets
            .iter()
            .chain([&self.offsets.hw])
            .map(|wanted| cache.partition_point(|(_, start)| start < wanted));
        let ends = [0, cache.len().saturating_sub(1)];

        // Each position lies between two entries, and both of them are selected.
        let positions = by_epoch.chain(by_offset).chain(ends);
        let near = positions.flat_map(|index| [index.saturating_sub(1), index]);
        let mut near: Vec<usize> = near.filter(|index| *index < cache.len()).collect();
        near.sort_unstable();
        near.dedup();
        near
    }
}

impl State {
    /// Whether this leader waits for the controller to record the start of its epoch (rule EP1).
    pub fn awaits_start(&self) -> bool {
        self.checks.is_some_and(|checks| checks.awaits_start)
    }

    /// Converts this state to the model's numbers for one event. `event_of` returns the sender and
    /// the event.
    pub fn prepare(&self, event_of: impl Fn(&mut Window) -> (Node, Event)) -> Reaction {
        // Convert the event once, only to learn which epochs and offsets it uses.
        let mut window = Window::new();
        event_of(&mut window);
        let shown = self.log.entries_near(window.epochs.all(), window.offsets.all());
        self.add_usual_numbers(&mut window, &shown);

        let (me, (from, event), view) = window
            .settle(|window| (window.node(self.id), event_of(window), self.view(window, &shown)));
        Reaction { actor: window.actor(), window, view, me, from, event, shown }
    }

    /// Adds to the window the numbers that the model's state usually needs. This is only an
    /// optimization, which avoids converting the state twice.
    fn add_usual_numbers(&self, window: &mut Window, shown: &[usize]) {
        let standing = &self.standing;
        window.node(self.id);
        window.broker_epochs.small(self.broker_epoch);
        window.partition_epochs.small(standing.partition_epoch);
        if let Some(epoch) = standing.role.epoch() {
            window.epochs.small(epoch);
        }
        for index in shown {
            window.entry(self.log.epochs[*index]);
        }

        let Offsets { start, leo, hw, .. } = self.log.offsets;
        let of_followers =
            self.followers.iter().flat_map(|follower| [follower.leo, follower.leader_leo_at_fetch]);
        for offset in of_followers.flatten().chain([start, leo, hw]) {
            window.offsets.small(offset);
        }

        match &standing.role {
            Role::Follower { leader: Some(leader), .. } => _ = window.node(*leader),
            Role::Leader(leader) => {
                window.offsets.small(leader.epoch_start);
                for (id, image) in &leader.brokers {
                    window.node(*id);
                    window.broker_epochs.small(image.epoch);
                }
            }
            _ => {}
        }
    }

    /// Returns the model's broker for this state. Its epoch cache has the entries in `shown`.
    fn view(&self, window: &mut Window, shown: &[usize]) -> BrokerView {
        let Offsets { start, leo, hw, .. } = self.log.offsets;
        let standing = &self.standing;
        let role = self.role(window);
        let leo = window.offsets.small(leo);
        let proposed_at = standing.proposed_at.map(|(epoch, partition_epoch)| {
            (window.epochs.small(epoch), window.partition_epochs.small(partition_epoch))
        });

        // One record of the model stands for a range of real offsets. All real delayed produces
        // that end in that range become one delayed produce in the model.
        let mut waiting = Vec::new();
        if !self.waiting.is_empty() {
            let epoch = role.epoch().unwrap_or(0);
            let awaited = (0..leo).filter(|offset| !self.waiting_in(window, *offset).is_empty());
            waiting.extend(awaited.map(|offset| DelayedProduce { offset, value: 1, epoch }));
        }

        let mut view = BrokerView::new(window.broker_epochs.small(self.broker_epoch));
        view.waiting = waiting;
        view.role = role;
        view.partition_epoch = window.partition_epochs.small(standing.partition_epoch);
        // Placeholders suffice, because no rule reads a record that is already in the log.
        view.log = vec![Record { epoch: 0, value: 1 }; leo.into()];
        view.log_start = window.offsets.small(start);
        view.epochs = shown.iter().map(|index| window.entry(self.log.epochs[*index])).collect();
        view.hw = window.offsets.small(hw);
        view.proposed_at = proposed_at;
        view.flushes_appends = self.flushes_appends;
        view.doubts_log_start = self.doubts_log_start;

        // No step of the model reads the other objections.
        let refuses_to_lead = self.objection == Some(Grounds::EmptyLog);
        view.objection = refuses_to_lead.then_some(checks::Grounds::EmptyLog);
        view
    }

    /// Returns the indices of the delayed produces that end within the model's record at `offset`.
    /// One record of the model stands for a range of real offsets.
    pub fn waiting_in(&self, window: &Window, offset: u8) -> std::ops::Range<usize> {
        let ended_by = |offset| {
            let offset = window.offsets.real(offset);
            self.waiting.partition_point(|produce| produce.next <= offset)
        };
        ended_by(offset)..ended_by(offset + 1)
    }

    fn role(&self, window: &mut Window) -> view::Role {
        match &self.standing.role {
            Role::None | Role::Failed => view::Role::None,
            Role::Follower { epoch, leader } => view::Role::Follower {
                epoch: window.epochs.small(*epoch),
                leader: leader.map(|id| window.node(id)),
                truncating: false,
            },
            Role::Leader(leader) => view::Role::Leader {
                epoch: window.epochs.small(leader.epoch),
                epoch_start: window.offsets.small(leader.epoch_start),
                isr: window.nodes(&leader.isr),
                pending: leader.pending.as_ref().map(|isr| view::Proposal {
                    isr: window.members(isr),
                    outcome: if leader.outcome_unknown {
                        view::Outcome::Unknown
                    } else {
                        view::Outcome::Open
                    },
                }),
                followers: self
                    .followers
                    .iter()
                    .map(|known| self.follower(known, window))
                    .collect(),
                min_isr: window.min_isr(leader.min_isr),
                known: window.registry(&leader.brokers),
            },
        }
    }

    /// Converts a follower's state. The model has no timestamps, and only records whether the
    /// follower fetched or was caught up within the lag time.
    fn follower(&self, follower: &Follower, window: &mut Window) -> FollowerState {
        let since = self.now_ms.saturating_sub(self.lag_max_ms);
        let is_recent = |stamp: Option<i64>| stamp.is_some_and(|stamp| stamp >= since);
        // A follower that reaches this offset was caught up as of its previous fetch. That helps
        // only if the fetch was within the lag time.
        let previous = follower.leader_leo_at_fetch.filter(|_| is_recent(follower.last_fetch_ms));
        FollowerState {
            broker: window.node(follower.id),
            leo: follower.leo.map(|leo| window.offsets.small(leo)),
            broker_epoch: follower.broker_epoch.map(|epoch| window.broker_epochs.small(epoch)),
            heard: Some(FetchRecency {
                caught_up: is_recent(follower.last_caught_up_ms),
                previous: previous.map(|leo| window.offsets.small(leo)),
            }),
        }
    }

    /// Copies the model's state back after its step, except for the delayed produces.
    pub fn adopt(&mut self, reaction: &Reaction) {
        let Reaction { window, view, .. } = reaction;
        self.flushes_appends = view.flushes_appends;
        self.doubts_log_start = view.doubts_log_start;
        self.objection = view.objection.map(|grounds| window.real_grounds(grounds));
        self.adopt_log(reaction);

        self.standing.partition_epoch = window.partition_epochs.real(view.partition_epoch);
        self.standing.proposed_at = view.proposed_at.map(|(epoch, partition_epoch)| {
            (window.epochs.real(epoch), window.partition_epochs.real(partition_epoch))
        });
        self.adopt_role(&view.role, window);
    }

    fn adopt_role(&mut self, role: &view::Role, window: &Window) {
        let new_epoch = role.epoch().map(|epoch| window.epochs.real(epoch));
        if new_epoch != self.standing.role.epoch() {
            self.followers.clear();
        }

        // Reuse the ISR and the broker registrations, which seldom change and are costly to build.
        let (mut members, mut brokers) = match std::mem::take(&mut self.standing.role) {
            Role::Leader(Leader { isr, brokers, .. }) => (isr, brokers),
            _ => Default::default(),
        };
        self.standing.role = match role {
            view::Role::None => Role::None,
            view::Role::Follower { epoch, leader, .. } => Role::Follower {
                epoch: window.epochs.real(*epoch),
                leader: leader.map(|node| window.broker(node)),
            },
            view::Role::Leader { epoch, epoch_start, isr, pending, followers, min_isr, known } => {
                self.followers = followers
                    .iter()
                    .map(|follower| self.real_follower(*follower, window))
                    .collect();

                if !members.iter().copied().eq(isr.iter().map(|node| window.broker(*node))) {
                    members = window.real_brokers(isr);
                }
                let known = window.real_registry(known);
                if !known.clone().eq(brokers.iter().map(|(id, image)| (*id, *image))) {
                    brokers = known.collect();
                }

                let is_unknown =
                    |proposal: &view::Proposal| proposal.outcome == view::Outcome::Unknown;
                Role::Leader(Leader {
                    epoch: window.epochs.real(*epoch),
                    epoch_start: window.offsets.real(*epoch_start),
                    isr: members,
                    pending: pending.as_ref().map(|proposal| window.real_members(&proposal.isr)),
                    outcome_unknown: pending.as_ref().is_some_and(is_unknown),
                    min_isr: window.real_min_isr(*min_isr),
                    brokers,
                })
            }
        };
    }

    /// Converts a follower's state from the model's numbers to real ones. A known follower keeps
    /// its timestamps. If a new follower is caught up, its last caught-up time is set to now.
    fn real_follower(&self, follower: FollowerState, window: &Window) -> Follower {
        let id = window.broker(follower.broker);
        let is_caught_up = follower.heard.is_some_and(|heard| heard.caught_up);
        let last_caught_up_ms = is_caught_up.then_some(self.now_ms);
        let known = self.followers.iter().find(|known| known.id == id).copied();
        Follower {
            leo: follower.leo.map(|leo| window.offsets.real(leo)),
            broker_epoch: follower.broker_epoch.map(|epoch| window.broker_epochs.real(epoch)),
            ..known.unwrap_or(Follower { id, last_caught_up_ms, ..Follower::default() })
        }
    }

    fn adopt_log(&mut self, reaction: &Reaction) {
        let Reaction { window, view, shown, .. } = reaction;
        let start = window.offsets.real(view.log_start);
        let leo = window.offsets.real(view.log.len() as u8);
        let hw = window.offsets.real(view.hw);
        let flushed = if view.flushes_appends { leo } else { self.log.offsets.flushed.min(leo) };
        self.log.offsets = Offsets { start, leo, hw, flushed };
        self.log.cleaned = self.log.cleaned.min(leo);

        let cache = &self.log.epochs;
        let shown_before = shown.iter().map(|index| cache[*index]);
        let shown_after = view.epochs.iter().map(|entry| window.real_entry(*entry));
        if shown_after.clone().eq(shown_before) {
            return;
        }

        // The model saw only some of the epoch cache entries. Keep each of the others as long as
        // its first record is in the log.
        let hidden =
            (0..cache.len()).filter(|index| !shown.contains(index)).map(|index| cache[index]);
        let kept = hidden.filter(|(_, epoch_start)| (start..leo).contains(epoch_start));
        let mut entries: Vec<_> = kept.chain(shown_after).collect();
        entries.sort_unstable();
        self.standing.epochs = EpochsDigest::of(&entries);
        self.log.epochs = entries.into();
    }
}

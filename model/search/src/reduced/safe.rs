//! Recognizes *safe* states: those from which a scenario's single record cannot be lost.
//!
//! The argument does not assume that an ISR is correct. It relies on these facts:
//!
//! - A broker loses the record only in a power loss, or by truncating to match a leader without it.
//! - A leader commits the record only after each member of its ISR has fetched beyond it. It counts
//!   only the fetches of its own epoch, and progress carried over from its previous epoch.
//! - The controller accepts no proposal from a leader whose epoch has ended.
//! - Where rule H1 applies, a leader commits nothing while its ISR is below the min ISR.
//!
//! The *last leader* is the one that remains when the budgets allow no further leader change. A
//! *keeper* is a broker that has the record, and is not about to truncate it.

pub mod full_isr;

use std::cmp::Reverse;

use klog_model::order::NODES;
use klog_trace::action::Node;
use klog_trace::bounds::Budget;
use klog_trace::view::{FollowerState, Role};
use klog_trace::{Action, Image, Message};
use smallvec::SmallVec;

use crate::system::budgets::Budgets;
use crate::system::network::{self, QueueItem};
use crate::system::state::{State, StateExt as _};

/// The event after which every leader must have the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Promise {
    Append,
    /// The record is committed, which needs an ISR of at least `min_isr` members (rule H1).
    /// `min_isr` is 0 if the protocol lacks that rule, or if the search can change the min ISR.
    Commit {
        min_isr: u8,
    },
}

impl Promise {
    fn can_be_made_with(self, isr: &[Node]) -> bool {
        match self {
            Self::Append => true,
            Self::Commit { min_isr } => isr.len() >= min_isr.into(),
        }
    }

    fn is_made(self, state: &State<'_>) -> bool {
        match self {
            Self::Append => state.client().produced > 0,
            Self::Commit { .. } => !state.ghost().committed.is_empty(),
        }
    }
}

/// A bit mask of brokers.
type Set = u8;

/// The value that stands for no ISR at all. It has every bit set, so it does not affect an
/// intersection. No real ISR equals it, because bit 0 stands for the controller.
const NO_ISR: Set = Set::MAX;

fn set(brokers: impl IntoIterator<Item = Node>) -> Set {
    brokers.into_iter().fold(0, |set, broker| set | 1 << broker)
}

fn contains(set: Set, broker: Node) -> bool {
    set & (1 << broker) != 0
}

fn is_subset(subset: Set, superset: Set) -> bool {
    subset & !superset == 0
}

/// The budgets of the actions that can replace a running leader.
pub const DEPOSING: [Budget; 5] =
    [Budget::Moves, Budget::Crashes, Budget::PowerLosses, Budget::Fences, Budget::Shutdowns];

/// Whether the remaining budgets allow an action that replaces a running leader.
pub fn may_depose(budgets: Budgets) -> bool {
    DEPOSING.iter().any(|budget| budgets.has(*budget))
}

/// How many more actions the budgets allow that can replace a running leader.
pub fn depositions_left(budgets: Budgets) -> u32 {
    DEPOSING.iter().map(|budget| u32::from(budgets.left(*budget))).sum()
}

/// Whether the record can no longer be lost, in this state or any later one. The record is lost if
/// a leader lacks it after the event that `promise` names. A result of false proves nothing.
pub fn is_safe(state: &State<'_>, promise: Promise) -> bool {
    let budgets = state.budgets();
    // A record that has vanished before its promise can never be promised.
    if !promise.is_made(state) && is_gone(state) {
        return true;
    }
    // A power loss may destroy any copy.
    if budgets.has(Budget::PowerLosses) {
        return false;
    }

    let keepers = keepers(state);
    // Without a power loss, a broker only truncates to match a leader that lacks the record.
    if keepers == set(brokers(state)) {
        return true;
    }
    // Otherwise the state can be judged only once the last leader is all but certain.
    if may_depose(budgets) {
        return false;
    }
    Ending::of(state, keepers, promise).is_safe(state, promise)
}

/// Removes the failures after which the record cannot be lost, so that they need not be executed.
///
/// This applies when the budgets allow only one more action that could depose the leader. If
/// another broker's failure spends that budget, the leader stays forever. The record is then safe
/// under two conditions. No deposed leader may remain. And if the event that `promise` names has
/// happened, the leader must have the record.
pub fn drop_harmless_failures(actions: &mut Vec<Action>, state: &State<'_>, promise: Promise) {
    let leader = state.controller().image.leader.filter(|n| state.is_reachable(*n));
    let Some(leader) = leader else { return };
    let is_last_deposition = depositions_left(state.budgets()) == 1;
    let spares_leader = |action: &Action| match *action {
        Action::Crash { broker }
        | Action::PowerLoss { broker, .. }
        | Action::FenceRunning { broker }
        | Action::ShutDown { broker } => broker != leader,
        _ => false,
    };
    if !is_last_deposition || !actions.iter().any(spares_leader) {
        return;
    }

    let ending = Ending::of(state, keepers(state), promise);
    if ending.deposed.is_empty() && (!promise.is_made(state) || ending.keeps_the_record()) {
        actions.retain(|action| !spares_leader(action));
    }
}

/// Returns the broker ids. The first actor is the controller, and the last is the client.
fn brokers(state: &State<'_>) -> impl Iterator<Item = Node> + use<> {
    1..state.actors() as Node - 1
}

/// Whether the record was appended, and no copy is left in a log or in flight.
fn is_gone(state: &State<'_>) -> bool {
    state.client().produced > 0
        && brokers(state).all(|n| state.broker(n).log.is_empty())
        && network::messages(state).all(|flight| match &*flight.envelope.message {
            Message::FetchAnswer { records, .. } => records.is_empty(),
            _ => true,
        })
}

/// Returns the brokers that have the record. A broker is left out if a response, in flight or
/// already read, will make it truncate the record.
fn keepers(state: &State<'_>) -> Set {
    let truncations = network::messages(state).filter(|flight| match *flight.envelope.message {
        // The only record is at offset 0. So a divergence that is reported to a follower with that
        // record removes it, and so does an epoch that ends at 0 or is unknown.
        Message::FetchAnswer { of_offset, diverging, .. } => of_offset > 0 && diverging.is_some(),
        Message::EpochEndAnswer { error: 0, end, .. } => end.is_none_or(|end| end.offset == 0),
        _ => false,
    });
    let holders = brokers(state).filter(|n| {
        let broker = state.broker(*n);
        !broker.log.is_empty() && broker.diverged.is_none()
    });
    set(holders) & !set(truncations.map(|flight| flight.envelope.to))
}

/// A leader epoch that the controller has ended, but in which a broker leads or may yet lead.
struct EndedEpoch {
    leader: Node,
    epoch: u8,
    /// The leader's ISR may still change. These brokers are in every ISR that would let it commit
    /// the record. [`NO_ISR`] means that there is no such ISR.
    members: Set,
}

/// The brokers that can still act as leader, once no running leader can be deposed.
struct Ending {
    /// The epochs of the deposed leaders, newest first.
    deposed: SmallVec<EndedEpoch, 4>,
    /// The brokers that may win the final election. Only one of them will ever be the current
    /// leader.
    last_leaders: Set,
    /// The brokers that have the record, and are not about to truncate it.
    keepers: Set,
    /// For each broker, the oldest epoch in which it can still send a fetch.
    oldest_epochs: [u8; NODES],
}

impl Ending {
    /// Collects each ended epoch in which a broker leads or may yet lead, with the members that its
    /// ISRs have in common.
    fn of(state: &State<'_>, keepers: Set, promise: Promise) -> Self {
        let image = &state.controller().image;
        let mut deposed = SmallVec::<EndedEpoch, 4>::new();
        let mut oldest_epochs = [image.leader_epoch; NODES];
        // Notes an ISR that a leader has or may get. The current epoch is left out.
        let mut note_isr = |leader: Node, epoch: u8, isr: &[Node]| {
            let may_commit = promise.can_be_made_with(isr);
            let members = if may_commit { set(isr.iter().copied()) } else { NO_ISR };
            if let Some(ended) = deposed.iter_mut().find(|ended| ended.epoch == epoch) {
                ended.members &= members;
            } else if epoch < image.leader_epoch {
                deposed.push(EndedEpoch { leader, epoch, members });
            }
        };

        for broker in brokers(state) {
            let role = &state.broker(broker).role;
            oldest_epochs[usize::from(broker)] = role.epoch().unwrap_or(image.leader_epoch);
            if let Role::Leader { epoch, isr, .. } = role {
                note_isr(broker, *epoch, isr);
            }
        }

        // Unread metadata and accepted proposals can still give a broker another epoch or ISR.
        for queued in state.in_flight() {
            match queued.message() {
                QueueItem::Record(broker, record) => {
                    let oldest = &mut oldest_epochs[usize::from(*broker)];
                    *oldest = record.leader_epoch.min(*oldest);
                    if record.leader == Some(*broker) {
                        note_isr(*broker, record.leader_epoch, &record.isr);
                    }
                }
                QueueItem::Message(flight) => {
                    let receiver = flight.envelope.to;
                    if let Message::AlterPartitionAnswer { error: 0, leader_epoch, isr, .. } =
                        &*flight.envelope.message
                        && state.broker(receiver).leads() == Some(*leader_epoch)
                    {
                        note_isr(receiver, *leader_epoch, isr);
                    }
                }
                QueueItem::Applied(..) => {}
            }
        }

        deposed.sort_unstable_by_key(|ended| Reverse(ended.epoch));
        Self { deposed, last_leaders: last_leaders(state, image), keepers, oldest_epochs }
    }

    fn is_safe(&self, state: &State<'_>, promise: Promise) -> bool {
        if promise.is_made(state) {
            return self.keeps_the_record();
        }
        match promise {
            Promise::Append => self.deposed.is_empty(),
            Promise::Commit { .. } => {
                self.deposed.iter().all(|ended| self.cannot_cause_loss(state, ended))
            }
        }
    }

    /// Returns the brokers that can send no more fetches in this epoch.
    fn having_left(&self, epoch: u8) -> Set {
        set((1..NODES as Node).filter(|broker| self.oldest_epochs[usize::from(*broker)] > epoch))
    }

    /// Returns the brokers that have the record, and have left all epochs before this one.
    fn keepers_in(&self, epoch: u8) -> Set {
        match epoch.checked_sub(1) {
            Some(previous) => self.keepers & self.having_left(previous),
            None => self.keepers,
        }
    }

    /// Whether the winner of the final election has the record and can never truncate it. Before it
    /// learns of its election, it may still follow a deposed leader, which may in turn follow an
    /// older one. All of those leaders must have the record too.
    fn keeps_the_record(&self) -> bool {
        let mut need_record = self.last_leaders;
        for ended in &self.deposed {
            let may_be_followed = !is_subset(need_record, self.having_left(ended.epoch));
            if may_be_followed {
                need_record |= 1 << ended.leader;
            }
        }
        is_subset(need_record, self.keepers)
    }

    /// Whether this deposed leader is unable to cause a loss. Either it cannot commit the record,
    /// or a commit implies that every later leader keeps the record.
    fn cannot_cause_loss(&self, state: &State<'_>, ended: &EndedEpoch) -> bool {
        // Every ISR that it can have is below the min ISR, so it commits nothing.
        if ended.members == NO_ISR {
            return true;
        }

        // A broker that can also lead in an earlier epoch may carry its followers' LEOs from that
        // epoch into this one. Assume that those LEOs let the broker commit.
        let mut earlier = self.deposed.iter().filter(|other| other.epoch < ended.epoch);
        if earlier.any(|other| other.leader == ended.leader) {
            return false;
        }

        // The only record has offset 0, so a fetch from offset 1 acknowledges it.
        let leader = state.broker(ended.leader);
        let mut acknowledged = 0;
        if let Role::Leader { followers, .. } = &leader.role {
            // The record was produced elsewhere, and a leader does not fetch.
            if leader.log.is_empty() && state.client().produced > 0 {
                return true;
            }
            acknowledged = counted_as_having_record(followers);
        }
        for flight in network::messages(state) {
            if let Message::Fetch { epoch, offset: 1, .. } = *flight.envelope.message
                && epoch == ended.epoch
            {
                acknowledged |= 1 << flight.envelope.from;
            }
        }

        // A member that has left the epoch without acknowledging the record prevents the commit.
        let departed_members = ended.members & self.having_left(ended.epoch);
        let cannot_commit = !is_subset(departed_members, acknowledged);

        // A commit needs an acknowledgement from each of `members`. It is harmless if every later
        // leader is among those, because each then has the record. That fails for a member that has
        // acknowledged the record, and has lost it since or may still truncate it.
        let later_epochs = self.deposed.iter().filter(|other| other.epoch > ended.epoch);
        let later_leaders = set(later_epochs.map(|other| other.leader)) | self.last_leaders;
        let unreliable = acknowledged & !self.keepers_in(ended.epoch);
        cannot_commit || is_subset(later_leaders, ended.members & !unreliable)
    }
}

/// Returns the followers whose LEO, as their leader knows it, is beyond the record.
fn counted_as_having_record(followers: &[FollowerState]) -> Set {
    let beyond_record = followers.iter().filter(|follower| follower.leo > Some(0));
    set(beyond_record.map(|follower| follower.broker))
}

/// Returns the brokers that may end up as leader, given that no running leader can be deposed any
/// more. A running leader stays the leader. A dead leader's successor comes from the current ISR or
/// a proposed one, provided that some member is certain to be eligible. Otherwise any broker may
/// lead.
fn last_leaders(state: &State<'_>, image: &Image) -> Set {
    if let Some(leader) = image.leader.filter(|n| state.is_reachable(*n)) {
        return 1 << leader;
    }

    let isr = set(image.isr.iter().copied());
    let running = set(brokers(state).filter(|n| state.is_reachable(*n)));
    let active = set(brokers(state).filter(|n| image.is_active(*n)));
    let mut certainly_eligible = isr & running & active;
    let mut possibly_eligible = isr & running;

    for flight in network::messages(state) {
        if let Message::AlterPartition { isr, .. } = &*flight.envelope.message {
            let proposed = set(isr.iter().map(|(broker, _)| *broker)) & !set(image.leader);
            certainly_eligible &= proposed;
            possibly_eligible |= proposed;
        }
    }
    if certainly_eligible == 0 { set(brokers(state)) } else { possibly_eligible }
}

//! Partial-order reduction in a search for a loss: followers postpone steps until they are needed.
//!
//! Reading a response or metadata changes only the follower and the fetch that it sends. In a path
//! to a loss, such a step can therefore be postponed until the next step that concerns the same
//! follower, or omitted if there is none. Neither change makes the path longer.
//!
//! A follower that takes such a step has the *turn*: the next step must concern it too. The *final
//! leader* is a running leader that the remaining budgets of failures cannot depose.

use klog_trace::action::{Connection, Node};
use klog_trace::view::Role;
use klog_trace::{Action, Message};

use super::safe::may_depose;
use crate::system::network;
use crate::system::state::{State, StateExt as _, newer_than};

/// If `action` makes a follower read a response or metadata, returns that follower, which must take
/// part in the next step. Followers without a leader are exempt, because an election that compares
/// logs waits for several of them.
pub fn turn_after(action: Action, after: &State<'_>) -> Option<Node> {
    let (Action::DeliverFetchAnswer { to: n, .. } | Action::ApplyMetadata { broker: n, .. }) =
        action
    else {
        return None;
    };
    matches!(after.broker(n).role, Role::Follower { leader: Some(_), .. }).then_some(n)
}

/// Removes the actions that a shortest path to a lost record can postpone or omit. `turn` is the
/// follower that must take part in this step, if [`turn_after`] returned one for the previous step.
pub fn retain_needed(actions: &mut Vec<Action>, state: &State<'_>, turn: Option<Node>) {
    let image = &state.controller().image;
    let final_leader =
        image.leader.filter(|leader| state.is_reachable(*leader) && !may_depose(state.budgets()));
    // For example, b2 could read its fetch response now or many steps later, and no other node
    // could tell before b2's next fetch arrives. Only the path in which b2 reads it just before its
    // own next step is kept.
    actions.retain(|&action| {
        turn.is_none_or(|follower| concerns(action, follower))
            && !is_outdated(state, turn, action)
            && !final_leader.is_some_and(|leader| is_aftermath(state, leader, action))
    });
}

/// Whether the follower takes part in the action.
fn concerns(action: Action, follower: Node) -> bool {
    match action {
        Action::DeliverFetch { from: n, connection: Connection::Open, .. }
        | Action::DeliverFetch { to: n, connection: Connection::Broken, .. }
        | Action::DeliverFetchAnswer { to: n, .. }
        | Action::ApplyMetadata { broker: n, .. }
        | Action::DeliverAlterPartitionAnswer { to: n }
        | Action::Crash { broker: n }
        | Action::PowerLoss { broker: n, .. }
        | Action::Stop { broker: n }
        | Action::Unfence { broker: n } => n == follower,
        _ => false,
    }
}

fn epoch_of_fetch(state: &State<'_>, action: Action) -> Option<u8> {
    match *network::delivered(state, action)?.envelope.message {
        Message::Fetch { epoch, .. } => Some(epoch),
        _ => None,
    }
}

/// Whether the action delivers a fetch from an old epoch that the search can skip.
///
/// There are two cases:
///
/// - The receiver has left that epoch, so it will always reject the fetch. Leaving the fetch in its
///   queue blocks no later fetch, because it is discarded once the sender leaves the epoch too.
/// - The sender is `turn` and has left that epoch. The fetch could then have been delivered before
///   the sender's last step.
fn is_outdated(state: &State<'_>, turn: Option<Node>, action: Action) -> bool {
    let Action::DeliverFetch { from, to, .. } = action else { return false };
    let Some(epoch) = epoch_of_fetch(state, action) else { return false };
    let has_left_epoch = |broker| newer_than(state.broker(broker), epoch).is_some();
    has_left_epoch(to) || (turn == Some(from) && has_left_epoch(from))
}

/// Whether the search can skip this action once the final leader is elected. A loss then needs only
/// two events: a deposed leader appends or commits the record, and the final leader starts to lead.
/// Other steps in the final leader's epoch contribute to neither event.
fn is_aftermath(state: &State<'_>, leader: Node, action: Action) -> bool {
    let final_epoch = Some(state.controller().image.leader_epoch);
    match action {
        Action::DeliverFetch { .. } => epoch_of_fetch(state, action) == final_epoch,
        Action::ApplyMetadata { broker, .. } if broker == leader => {
            state.broker(broker).leads() == final_epoch
        }
        Action::ApplyMetadata { broker, records } => {
            let newest = network::unread(state, broker).nth(usize::from(records) - 1);
            newest.map(|record| network::image_of(record).leader_epoch) == final_epoch
        }
        Action::DeliverFetchAnswer { to: n, .. } | Action::LagCheck { broker: n } => {
            state.broker(n).role.epoch() == final_epoch
        }
        Action::Restart { .. }
        | Action::Fence { .. }
        | Action::Unfence { .. }
        | Action::Stop { .. }
        | Action::ChangeMinIsr { .. } => true,
        _ => false,
    }
}

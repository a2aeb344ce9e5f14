//! The next-state relations of the TLA+ modules. Where the modules differ in an action, its
//! variants follow each other, oldest first.
//!
//! In the published modules, replicas read each other's state, and the controller's LeaderAndIsr
//! requests form a list that is indexed by leader epoch. `state.quorum` is the controller's leader
//! and ISR, and `twin` holds the module and its constants. Each function calls `each` with the
//! arguments and the successor of every enabled step. It calls `blocked` with each removable
//! *guard* that has prevented a step.

use super::{
    Action, ActionName, Arguments, Constants, Guard, Id, LeaderAndIsr, Record, Replica, Set, State,
    Twin,
};

impl Twin {
    /// `Next`: calls `each` with every successor and its action. A successor is repeated as often
    /// as TLC generates it. An action always determines its successor.
    pub fn successors(&self, state: &State, each: &mut impl FnMut(Action, State)) {
        self.explore(state, each, &mut |_| ());
    }

    /// Like [`Twin::successors`], but also calls `blocked` with the first failing guard of each
    /// step that would otherwise be enabled.
    pub fn explore(
        &self,
        state: &State,
        each: &mut impl FnMut(Action, State),
        blocked: &mut impl FnMut(Guard),
    ) {
        self.each_step(state, each, blocked);
    }

    /// Generates every step from `state`. The callbacks are trait objects, so that this code is
    /// compiled only once.
    fn each_step(
        &self,
        state: &State,
        each: &mut dyn FnMut(Action, State),
        mut blocked: &mut dyn FnMut(Guard),
    ) {
        let blocked = &mut blocked;
        for &by in self.module.actions {
            let each = &mut |who, next| each(Action { by, who }, next);
            match by {
                ActionName::ControllerElectLeader => controller_elect(self, state, each),
                ActionName::ControllerShrinkIsr => controller_shrink(self, state, each),
                ActionName::BecomeLeader => become_leader(state, each),
                ActionName::LeaderWrite => write(self, state, each),
                ActionName::LeaderExpandIsr => expand_isr(self, state, each, blocked),
                ActionName::LeaderShrinkIsr => shrink_isr(self, state, each, blocked),
                ActionName::LeaderIncHighWatermark => advance_hw(self, state, each),
                ActionName::BecomeFollowerTruncateToHighWatermark => truncate_to_hw(state, each),
                ActionName::BecomeFollowerTruncateKip101 => truncate_by_epoch(state, each),
                ActionName::BecomeFollowerTruncateKip279 => truncate_at_divergence(state, each),
                ActionName::FollowerReplicate => fetch_unfenced(state, each),
                ActionName::LeaderExpandIsrBetterFencing => {
                    expand_isr_in_epoch(self, state, each, blocked);
                }
                ActionName::LeaderShrinkIsrBetterFencing => {
                    shrink_isr_in_epoch(self, state, each, blocked);
                }
                ActionName::ImprovedLeaderIncHighWatermark => advance_hw_in_epoch(state, each),
                ActionName::BecomeFollower => become_follower(state, each),
                ActionName::FollowerFetch => fetch_after_same_epoch(state, each),
                ActionName::FollowerTruncate => truncate_on_fetch(state, each),
                ActionName::FencedLeaderExpandIsr => {
                    expand_isr_fenced(self, state, each, blocked);
                }
                ActionName::FencedLeaderShrinkIsr => {
                    shrink_isr_fenced(self, state, each, blocked);
                }
                ActionName::FencedLeaderIncHighWatermark => {
                    advance_hw_fenced(self, state, each, blocked);
                }
                ActionName::FencedBecomeFollowerAndTruncate => {
                    truncate_fenced(self, state, each, blocked);
                }
                ActionName::FencedFollowerFetch => fetch_fenced(self, state, each, blocked),
            }
        }
    }

    /// Evaluates a guard on a step that is otherwise enabled, and reports it to `blocked` if it
    /// fails. A removed guard always passes.
    #[inline]
    fn passes(&self, guard: Guard, holds: bool, blocked: &mut impl FnMut(Guard)) -> bool {
        let passes = holds || self.without == Some(guard);
        if !passes {
            blocked(guard);
        }
        passes
    }
}

// The controller's actions, which are the same in all modules.

/// Elects any member of the ISR other than the current leader.
fn controller_elect(twin: &Twin, state: &State, each: &mut impl FnMut(Arguments, State)) {
    if !has_epoch_left(twin, state) {
        return;
    }
    let LeaderAndIsr { leader, isr } = state.quorum;
    for id in isr.members().filter(|id| leader != Some(*id)) {
        each(Arguments::One(id), send_request(state, LeaderAndIsr { leader: Some(id), isr }));
    }
}

/// A broker fails: it loses leadership, and leaves the ISR unless it is the last member.
fn controller_shrink(twin: &Twin, state: &State, each: &mut impl FnMut(Arguments, State)) {
    if !has_epoch_left(twin, state) {
        return;
    }
    let LeaderAndIsr { leader, isr } = state.quorum;
    for id in state.ids() {
        let others = isr.without(id);
        if leader == Some(id) {
            let isr = if others == Set::EMPTY && isr.has(id) { isr } else { others };
            each(Arguments::One(id), send_request(state, LeaderAndIsr { leader: None, isr }));
        } else if isr.has(id) {
            each(Arguments::One(id), send_request(state, LeaderAndIsr { leader, isr: others }));
        }
    }
}

#[inline]
fn has_epoch_left(twin: &Twin, state: &State) -> bool {
    state.requests.count() <= twin.constants.max_leader_epoch
}

/// The controller sends a LeaderAndIsr request in the next leader epoch.
fn send_request(state: &State, request: LeaderAndIsr) -> State {
    let mut next = *state;
    next.requests.push(request);
    next.quorum = request;
    next
}

// Role changes and truncation.

/// A replica applies any request that makes it the leader and is newer than its own epoch.
fn become_leader(state: &State, each: &mut impl FnMut(Arguments, State)) {
    for (epoch, request) in state.requests.iter() {
        if let Some(id) = request.leader
            && state.replica(id).is_older_than(epoch)
        {
            let next = state.with(id, |replica| replica.apply(epoch, request));
            each(Arguments::InEpoch(id, epoch), next);
        }
    }
}

/// A LeaderAndIsr request that makes replica `id` a follower in a newer epoch.
struct RoleChange {
    epoch: u8,
    request: LeaderAndIsr,
    leader: Id,
    id: Id,
}

fn for_each_role_change(state: &State, mut visit: impl FnMut(&RoleChange)) {
    for (epoch, request) in state.requests.iter() {
        let Some(leader) = request.leader else { continue };
        for id in state.ids().filter(|id| *id != leader) {
            if state.replica(id).is_older_than(epoch) {
                visit(&RoleChange { epoch, request, leader, id });
            }
        }
    }
}

/// The replica becomes a follower and truncates to `to`. Disabled if its log is shorter.
fn follow_and_truncate(
    state: &State,
    change: &RoleChange,
    to: u8,
    each: &mut impl FnMut(Arguments, State),
) {
    if to <= state.replica(change.id).end() {
        let next = state.with(change.id, |replica| {
            replica.truncate(to);
            replica.apply(change.epoch, change.request);
        });
        each(Arguments::FollowerInEpoch(change.id, change.leader, change.epoch), next);
    }
}

/// KafkaTruncateToHighWatermark: truncates to the replica's own high watermark.
fn truncate_to_hw(state: &State, each: &mut impl FnMut(Arguments, State)) {
    for_each_role_change(state, |change| {
        follow_and_truncate(state, change, state.replica(change.id).hw, each);
    });
}

/// Kip101: a new follower looks up the epoch of its last record in the leader's log, and truncates
/// to where that epoch ends. If the lookup fails, the follower truncates to its high watermark. As
/// in the published module, the step is disabled if the offset is beyond the follower's log end.
fn truncate_by_epoch(state: &State, each: &mut impl FnMut(Arguments, State)) {
    for_each_role_change(state, |change| {
        let replica = state.replica(change.id);
        let leader = state.replica(change.leader);
        // The arms are: the follower's log is empty, the leader's is, both end in the same epoch,
        // and otherwise the epoch ends at the leader's first record of a later one.
        let to = match (replica.log.last(), leader.log.last()) {
            (None, _) => 0,
            (Some(_), None) => replica.hw,
            (Some(own), Some(last)) if last.epoch == own.epoch => leader.end(),
            (Some(own), Some(_)) => {
                let larger = leader.log.records().position(|record| record.epoch > own.epoch);
                larger.map_or(replica.hw, |offset| offset as u8)
            }
        };
        follow_and_truncate(state, change, to, each);
    });
}

/// One past the last offset at which both logs hold the same record.
#[inline]
fn common_end(state: &State, one: Id, other: Id) -> u8 {
    let one = state.replica(one).log;
    let other = state.replica(other).log;
    let same = |end: &u8| one.at(end - 1) == other.at(end - 1);
    (1..=one.end().min(other.end())).rev().find(same).unwrap_or(0)
}

/// Kip279: a new follower truncates to where the logs diverge, even if the leader does not yet know
/// that it leads. If the follower's log is empty, the successor is generated twice, as TLC does.
fn truncate_at_divergence(state: &State, each: &mut impl FnMut(Arguments, State)) {
    for_each_role_change(state, |change| {
        if state.replica(change.id).log.is_empty() {
            follow_and_truncate(state, change, 0, each);
        }
        follow_and_truncate(state, change, common_end(state, change.leader, change.id), each);
    });
}

/// Kip320FirstTry: a replica becomes a follower without truncating.
fn become_follower(state: &State, each: &mut impl FnMut(Arguments, State)) {
    for_each_role_change(state, |change| {
        follow_and_truncate(state, change, state.replica(change.id).end(), each);
    });
}

/// Kip320: as Kip279, but only if the leader is in exactly the epoch of the request.
fn truncate_fenced(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    let leads = |id: Id, epoch| state.presumes(id) && state.replica(id).epoch == Some(epoch);
    for_each_role_change(state, |change| {
        if twin.passes(Guard::FenceTruncate, leads(change.leader, change.epoch), blocked) {
            follow_and_truncate(state, change, common_end(state, change.leader, change.id), each);
        }
    });
}

// Writes and fetches.

/// A presumed leader appends a new record, within `max_records` and `log_size`.
fn write(twin: &Twin, state: &State, each: &mut impl FnMut(Arguments, State)) {
    let Constants { log_size, max_records, .. } = twin.constants;
    if state.next_record >= max_records {
        return;
    }
    for id in state.ids().filter(|id| state.presumes(*id)) {
        let replica = state.replica(id);
        if let Some(epoch) = replica.epoch
            && replica.end() < log_size
        {
            let record = Record { id: state.next_record, epoch };
            let mut next = state.with(id, |replica| replica.log.push(record));
            next.next_record += 1;
            each(Arguments::One(id), next);
        }
    }
}

/// Each enabled follower copies the next record of its leader's log, if there is one. `enabled`
/// gets the leader and the follower.
fn fetch(
    state: &State,
    mut enabled: impl FnMut(Id, Id) -> bool,
    each: &mut impl FnMut(Arguments, State),
) {
    for (follower, leader) in followers(state) {
        let end = state.replica(follower).end();
        let Some(record) = state.replica(leader).at(end) else { continue };
        if enabled(leader, follower) {
            let leader_hw = state.replica(leader).hw;
            let next = state.with(follower, |replica| {
                replica.log.push(record);
                replica.hw = leader_hw.min(end + 1);
            });
            each(Arguments::Follower(follower, leader), next);
        }
    }
}

/// In the modules up to Kip279, a follower fetches from its leader without any epoch check.
fn fetch_unfenced(state: &State, each: &mut impl FnMut(Arguments, State)) {
    fetch(state, |leader, follower| agree(state, leader, follower), each);
}

/// Kip320FirstTry: a follower fetches only if the record before its fetch offset has the same epoch
/// in both logs.
fn fetch_after_same_epoch(state: &State, each: &mut impl FnMut(Arguments, State)) {
    let end = |id| state.replica(id).end();
    fetch(
        state,
        |leader, follower| caught_up_in_epoch(state, leader, follower, end(follower)),
        each,
    );
}

/// Kip320: fetches only in the leader's epoch.
fn fetch_fenced(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    let enabled = |leader, follower| {
        agree(state, leader, follower)
            && twin.passes(Guard::FenceFetch, same_epoch(state, leader, follower), blocked)
    };
    fetch(state, enabled, each);
}

/// Kip320FirstTry: a follower finds that its log has diverged, and truncates it.
fn truncate_on_fetch(state: &State, each: &mut impl FnMut(Arguments, State)) {
    for (follower, leader) in followers(state) {
        let follower_state = state.replica(follower);
        let leader_state = state.replica(leader);
        let diverged = || {
            let end = follower_state.end();
            end > leader_state.end()
                || (end > 0 && epoch_at(follower_state, end - 1) != epoch_at(leader_state, end - 1))
        };
        if agree(state, leader, follower) && diverged() {
            let to = common_end(state, leader, follower);
            let next = state.with(follower, |replica| replica.truncate(to));
            each(Arguments::Follower(follower, leader), next);
        }
    }
}

// The high watermark.

/// Generates one step for each leader that satisfies `enabled`. The step advances that leader's
/// high watermark by one.
fn advance_hw_if(
    state: &State,
    mut enabled: impl FnMut(Id, u8) -> bool,
    each: &mut impl FnMut(Arguments, State),
) {
    for leader in state.ids() {
        if enabled(leader, state.replica(leader).hw) {
            each(Arguments::One(leader), state.with(leader, |replica| replica.hw += 1));
        }
    }
}

/// Up to KIP-279: advances the high watermark past a record if every ISR member has that record and
/// follows the leader.
fn advance_hw(twin: &Twin, state: &State, each: &mut impl FnMut(Arguments, State)) {
    let has_record =
        |leader: Id, id: Id, hw| follows(state, leader, id) && state.replica(id).end() > hw;
    let enabled = |leader: Id, hw| {
        let isr = state.replica(leader).isr;
        hw < twin.constants.log_size
            && state.presumes(leader)
            && isr.members().all(|id| has_record(leader, id, hw))
    };
    advance_hw_if(state, enabled, each);
}

/// Kip320FirstTry: advances the high watermark past an offset if every ISR member has a record
/// there with the same epoch as the leader's record.
fn advance_hw_in_epoch(state: &State, each: &mut impl FnMut(Arguments, State)) {
    let enabled = |leader: Id, hw| {
        let replica = state.replica(leader);
        state.presumes(leader)
            && replica.end() > hw
            && replica.isr.members().all(|id| caught_up_in_epoch(state, leader, id, hw + 1))
    };
    advance_hw_if(state, enabled, each);
}

/// Kip320: advances the high watermark past a record if every ISR member has that record and is in
/// the leader's epoch.
fn advance_hw_fenced(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    let enabled = |leader: Id, hw| {
        let isr = state.replica(leader).isr;
        let has_record = |id: Id| agree(state, leader, id) && state.replica(id).end() > hw;
        let in_epoch = || isr.members().all(|id| same_epoch(state, leader, id));
        state.replica(leader).end() > hw
            && isr.members().all(has_record)
            && twin.passes(Guard::FenceHw, in_epoch(), blocked)
    };
    advance_hw_if(state, enabled, each);
}

// ISR changes by the leader.

/// The leader writes a new ISR to its own state and the controller's.
#[inline]
fn write_isr(state: &State, leader: Id, isr: Set) -> State {
    let mut next = state.with(leader, |replica| replica.isr = isr);
    next.quorum.isr = isr;
    next
}

/// Generates the steps that remove an ISR member. Like TLC, it generates a step once for each true
/// disjunct of its condition, which `reasons` counts. It gets the leader, the member and the
/// leader's end offset.
fn shrink(
    twin: &Twin,
    state: &State,
    reasons: impl Fn(Id, Id, u8) -> usize,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    for leader in state.ids().filter(|id| state.presumes(*id)) {
        let isr = state.replica(leader).isr;
        let end = state.replica(leader).end();
        let leads = state.truly_leads(leader);
        for id in isr.without(leader).members() {
            for _ in 0..reasons(leader, id, end) {
                if twin.passes(Guard::FenceIsrWrite, leads, blocked) {
                    each(Arguments::Member(leader, id), write_isr(state, leader, isr.without(id)));
                }
            }
        }
    }
}

/// Adds each replica that may join. `may_join` gets the leader, the replica and the leader's high
/// watermark.
fn expand<R: FnMut(Guard)>(
    twin: &Twin,
    state: &State,
    may_join: impl Fn(Id, Id, u8, &mut R) -> bool,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut R,
) {
    for leader in state.ids().filter(|id| state.presumes(*id)) {
        let isr = state.replica(leader).isr;
        let hw = state.replica(leader).hw;
        let leads = state.truly_leads(leader);
        for id in state.ids().filter(|id| !isr.has(*id)) {
            if may_join(leader, id, hw, blocked)
                && twin.passes(Guard::FenceIsrWrite, leads, blocked)
            {
                each(Arguments::Member(leader, id), write_isr(state, leader, isr.with(id)));
            }
        }
    }
}

/// Whether the record at the leader's high watermark is from the leader's own epoch, or the log
/// ends there. If so, no record of an earlier epoch can be committed above the high watermark.
#[inline]
fn hw_in_own_epoch(state: &State, leader: Id) -> bool {
    let replica = state.replica(leader);
    let at_hw = epoch_at(replica, replica.hw);
    replica.hw == replica.end() || (at_hw.is_some() && at_hw == replica.epoch)
}

/// Up to KIP-279: removes a member that is not caught up to the log end.
fn shrink_isr(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    let lags = |leader, id, end| (!caught_up(state, leader, id, end)).into();
    shrink(twin, state, lags, each, blocked);
}

/// Up to KIP-279: adds a follower that has reached the high watermark.
fn expand_isr<R: FnMut(Guard)>(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut R,
) {
    let enabled = |leader, id, hw, _: &mut R| caught_up(state, leader, id, hw);
    expand(twin, state, enabled, each, blocked);
}

/// Kip320FirstTry: like [`shrink_isr`], but also compares the epochs of records.
fn shrink_isr_in_epoch(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    let lags = |leader, id, end| (!caught_up_in_epoch(state, leader, id, end)).into();
    shrink(twin, state, lags, each, blocked);
}

/// Kip320FirstTry: like [`expand_isr`], but also compares the epochs of records.
fn expand_isr_in_epoch<R: FnMut(Guard)>(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut R,
) {
    let enabled = |leader, id, hw, blocked: &mut R| {
        caught_up_in_epoch(state, leader, id, hw)
            && twin.passes(Guard::EpochHw, hw_in_own_epoch(state, leader), blocked)
    };
    expand(twin, state, enabled, each, blocked);
}

/// Kip320: removes an ISR member that is in another epoch or has a shorter log. If both conditions
/// hold, the successor is generated twice, as TLC does.
fn shrink_isr_fenced(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut impl FnMut(Guard),
) {
    let reasons = |leader, id, end| {
        let together = agree(state, leader, id) && same_epoch(state, leader, id);
        usize::from(!together) + usize::from(state.replica(id).end() < end)
    };
    shrink(twin, state, reasons, each, blocked);
}

/// Kip320: adds a follower that is in the leader's epoch and has reached the high watermark.
fn expand_isr_fenced<R: FnMut(Guard)>(
    twin: &Twin,
    state: &State,
    each: &mut impl FnMut(Arguments, State),
    blocked: &mut R,
) {
    let enabled = |leader: Id, id: Id, hw: u8, blocked: &mut R| {
        agree(state, leader, id)
            && twin.passes(Guard::FenceExpand, same_epoch(state, leader, id), blocked)
            && twin.passes(Guard::ExpandHw, state.replica(id).end() >= hw, blocked)
            && twin.passes(Guard::EpochHw, hw_in_own_epoch(state, leader), blocked)
    };
    expand(twin, state, enabled, each, blocked);
}

// Conditions that several actions share.

/// Pairs every replica that has a leader with that leader. A leader is paired with itself.
#[inline]
fn followers(state: &State) -> impl Iterator<Item = (Id, Id)> {
    (0..).zip(state.replicas()).filter_map(|(id, replica)| Some((id, replica.leader?)))
}

#[inline]
fn follows(state: &State, leader: Id, follower: Id) -> bool {
    state.replica(follower).leader == Some(leader)
}

/// Both replicas believe that `leader` is the leader.
#[inline]
fn agree(state: &State, leader: Id, follower: Id) -> bool {
    state.presumes(leader) && follows(state, leader, follower)
}

/// Kip320: whether leader and follower are in the same epoch.
#[inline]
fn same_epoch(state: &State, leader: Id, follower: Id) -> bool {
    state.replica(leader).epoch == state.replica(follower).epoch
}

/// Up to KIP-279: whether the follower follows this leader, and both logs reach `end`.
#[inline]
fn caught_up(state: &State, leader: Id, follower: Id, end: u8) -> bool {
    let reaches = |id| state.replica(id).end() >= end;
    follows(state, leader, follower) && reaches(leader) && reaches(follower)
}

/// Kip320FirstTry: both logs reach `end`, and their records just below it have the same epoch.
#[inline]
fn caught_up_in_epoch(state: &State, leader: Id, follower: Id, end: u8) -> bool {
    if !agree(state, leader, follower) {
        return false;
    }
    let Some(last) = end.checked_sub(1) else { return true };
    let leaders_epoch = epoch_at(state.replica(leader), last);
    leaders_epoch.is_some() && leaders_epoch == epoch_at(state.replica(follower), last)
}

/// The epoch of the record at this offset, if the replica has one there.
#[inline]
fn epoch_at(replica: &Replica, offset: u8) -> Option<u8> {
    replica.at(offset).map(|record| record.epoch)
}

//! Joining and leaving the ISR over all combinations of inputs, and follower progress.
//!
//! Broker 1 leads the replicas 1 to 3.

use super::{T0, ids};
use crate::replica::io::{AlterPartitionRequest, BrokerImage, BrokerState};
use crate::replica::isr::*;
use crate::types::{BrokerEpoch, BrokerId, Epoch, Offset, PartitionEpoch};
use std::collections::BTreeMap;

/// `replica.lag.time.max.ms`.
const LAG: i64 = 30_000;

/// A fetch with broker epoch 2.
fn observation(offset: u64, leader_leo: u64, now_ms: i64) -> Observation {
    let broker_epoch = Some(BrokerEpoch(2));
    Observation { offset: Offset(offset), broker_epoch, leader_leo: Offset(leader_leo), now_ms }
}

/// The leader's state at the start of its epoch, at time `T0`, with this ISR.
fn state(isr: &[i32]) -> IsrState {
    IsrState::new(BrokerId(1), [1, 2, 3].map(BrokerId), ids(isr), T0)
}

fn proposal(isr: &[i32]) -> AlterPartitionRequest {
    AlterPartitionRequest {
        broker: BrokerId(1),
        broker_epoch: BrokerEpoch(1),
        leader_epoch: Epoch(0),
        partition_epoch: PartitionEpoch(0),
        isr: isr.iter().map(|&id| (BrokerId(id), None)).collect(),
    }
}

fn pending(isr: &[i32], proposed: &[i32]) -> Membership {
    Membership::Pending { isr: ids(isr), proposal: proposal(proposed), outcome: Outcome::Open }
}

#[test]
fn a_follower_leaves_one_millisecond_after_its_time_is_up() {
    let mut isr = state(&[1, 2]);
    isr.observe(BrokerId(2), observation(1, 1, T0));
    let shrink = |now| isr.shrink_isr(Offset(2), now, LAG);
    assert_eq!(shrink(T0 + LAG), None);
    assert_eq!(shrink(T0 + LAG + 1), Some(ids(&[1])));
    assert_eq!(isr.shrink_isr(Offset(1), T0 + LAG + 1, LAG), None, "idle and at the LEO");
    assert!(!isr.under_min_isr(2));
    isr.membership = Membership::Committed { isr: ids(&[1]) };
    assert!(isr.under_min_isr(2) && !isr.under_min_isr(1));
}

#[test]
fn a_member_that_never_fetched_gets_the_lag_time() {
    let isr = state(&[1, 2]);
    assert_eq!(isr.shrink_isr(Offset(0), T0 + LAG, LAG), None);
    assert_eq!(isr.followers[&BrokerId(3)], Progress::default(), "no member, no grace");
    assert_eq!(isr.shrink_isr(Offset(0), T0 + LAG + 1, LAG), Some(ids(&[1])));
}

#[test]
fn all_lagging_followers_leave_at_once_and_the_leader_stays() {
    for members in [&[1][..], &[1, 2], &[1, 3], &[1, 2, 3]] {
        for fresh in [&[][..], &[2], &[3], &[2, 3]] {
            let mut isr = state(members);
            for &id in fresh {
                isr.observe(BrokerId(id), observation(5, 5, T0 + LAG));
            }
            let stay = |id: &&i32| **id == 1 || fresh.contains(id);
            let kept: Vec<i32> = members.iter().filter(stay).copied().collect();
            let expected = (kept != members).then(|| ids(&kept));
            assert_eq!(isr.shrink_isr(Offset(6), T0 + LAG + 1, LAG), expected);
            isr.membership = pending(members, &[1]);
            assert_eq!(isr.shrink_isr(Offset(6), T0 + LAG + 1, LAG), None, "S3: one at a time");
        }
    }
}

#[test]
fn a_follower_joins_exactly_under_the_conditions_of_e1() {
    let states = [BrokerState::Active, BrokerState::Fenced, BrokerState::ShuttingDown];
    let mut joined = 0;

    // Broker 2 is registered with broker epoch 2 in one of these states, or not at all.
    for fetched_epoch in [None, Some(1), Some(2), Some(3)] {
        for broker in states.map(Some).into_iter().chain([None]) {
            // Its LEO, the high watermark and the epoch's start each range over 0 to 2.
            for (leo, hw, start) in (0..27).map(|n| (n % 3, n / 3 % 3, n / 9)) {
                for (member, is_change_pending) in [(false, false), (true, false), (false, true)] {
                    let members: &[i32] = if member { &[1, 2] } else { &[1] };
                    let mut isr = state(members);
                    let epoch = fetched_epoch.map(BrokerEpoch);
                    let observed = Observation { broker_epoch: epoch, ..observation(leo, 2, T0) };
                    isr.observe(BrokerId(2), observed);
                    if is_change_pending {
                        isr.membership = pending(members, &[1, 3]);
                    }

                    let image = |state| BrokerImage { epoch: BrokerEpoch(2), state };
                    let brokers = broker.map(|state| (BrokerId(2), image(state)));
                    let brokers = brokers.into_iter().collect();
                    let floor = JoinFloor { hw: Offset(hw), epoch_start: Offset(start) };

                    let may_join = matches!(fetched_epoch, None | Some(2))
                        && broker == Some(BrokerState::Active)
                        && leo >= hw
                        && leo >= start
                        && !member
                        && !is_change_pending;
                    let proposed = isr.expand_isr(BrokerId(2), &brokers, floor);
                    assert_eq!(proposed, may_join.then(|| ids(&[1, 2])));
                    joined += usize::from(may_join);
                }
            }
        }
    }
    assert!(joined > 0);

    let floor = JoinFloor { hw: Offset(0), epoch_start: Offset(0) };
    let never_fetched = state(&[1]).expand_isr(BrokerId(2), &BTreeMap::new(), floor);
    assert_eq!(never_fetched, None, "its LEO is not known");
}

#[test]
fn the_maximal_isr_holds_both_the_committed_and_the_proposed() {
    for committed in [&[1][..], &[1, 2], &[1, 3], &[1, 2, 3]] {
        for proposed in [&[1][..], &[1, 2], &[1, 3], &[1, 2, 3]] {
            let membership = pending(committed, proposed);
            let both = ids(&[committed, proposed].concat());
            assert_eq!((membership.maximal(), membership.committed()), (both, &ids(committed)));
        }
    }
}

#[test]
fn a_proposal_carries_the_broker_epoch_of_each_members_last_fetch() {
    let mut isr = state(&[1, 2]);
    isr.observe(BrokerId(3), observation(0, 0, T0));
    let named = isr.with_epochs(&ids(&[1, 2, 3]), BrokerEpoch(9));
    let incarnations = [(1, Some(9)), (2, None), (3, Some(2))];
    assert_eq!(
        named,
        incarnations.map(|(id, incarnation)| (BrokerId(id), incarnation.map(BrokerEpoch)))
    );
}

#[test]
fn the_minimum_is_no_larger_than_the_assignment() {
    let rows = [(1, 3, 1), (2, 3, 2), (3, 3, 3), (4, 3, 3), (u32::MAX, 1, 1)];
    for (min_isr, replicas, effective) in rows {
        assert_eq!(effective_min_isr(min_isr, replicas), effective);
    }
}

#[test]
fn a_newer_registration_keeps_progress_and_follows_the_assignment() {
    let mut isr = state(&[1, 2]);
    isr.observe(BrokerId(2), observation(1, 1, T0));
    isr.membership = pending(&[1, 2], &[1]);
    isr.adopt(&[1, 2, 4].map(BrokerId), ids(&[1, 2]));
    assert_eq!(isr.membership, Membership::Committed { isr: ids(&[1, 2]) });
    assert_eq!(isr.followers[&BrokerId(2)].leo, Some(Offset(1)));
    assert_eq!(isr.followers[&BrokerId(4)], Progress::default());
    assert_eq!(isr.followers.len(), 2);
}

/// Computes rule U2 from the whole history: the latest time at which the follower had all of the
/// leader's records.
fn caught_up_oracle(fetches: &[Observation]) -> Option<i64> {
    let known_at = |nth: usize| {
        let fetch = fetches[nth];
        let leader_before = fetches[..nth].iter().map(|fetch| fetch.leader_leo).max();
        if fetch.offset >= fetch.leader_leo {
            Some(fetch.now_ms)
        } else if leader_before.is_some_and(|leo| fetch.offset >= leo) {
            Some(fetches[nth - 1].now_ms)
        } else {
            None
        }
    };
    (0..fetches.len()).filter_map(known_at).max()
}

#[test]
fn the_caught_up_time_matches_the_fetch_history() {
    // Build every sequence of five fetches in which the leader's LEO and the time never fall.
    let mut histories: Vec<Vec<Observation>> = vec![vec![]];
    for _ in 0..5 {
        let longer = |history: &Vec<Observation>| {
            let (leo, now) =
                history.last().map_or((0, 0), |fetch| (fetch.leader_leo.0, fetch.now_ms));
            let mut all = Vec::new();
            for leader_leo in leo..=2 {
                for offset in 0..=leader_leo {
                    for now_ms in [now, now + 10] {
                        let next = observation(offset, leader_leo, now_ms);
                        all.push([&history[..], &[next]].concat());
                    }
                }
            }
            all
        };
        histories = histories.iter().flat_map(longer).collect();
    }
    assert!(histories.len() > 5_000);

    for history in histories {
        let mut progress = Progress::default();
        for (nth, &fetch) in history.iter().enumerate() {
            let before = progress.leo;
            let change = progress.observe(fetch);
            assert_eq!(change == LeoChange::Changed, before != Some(fetch.offset));
            assert_eq!(progress.leo, Some(fetch.offset), "also down (U3)");
            assert_eq!(progress.last_caught_up_ms, caught_up_oracle(&history[..=nth]));
            let highest_leo = history[..=nth].iter().map(|fetch| fetch.leader_leo).max();
            assert_eq!(progress.leader_leo_at_fetch, highest_leo);
        }
    }
}

#[test]
fn a_follower_always_one_round_behind_stays_caught_up() {
    let mut progress = Progress::default();
    for round in 0..100 {
        progress.observe(observation(round, round + 1, 20_000 * round as i64));
    }

    // The fetch of round 99 shows that the follower was caught up at round 98, which is 40 s ago.
    let now = 20_000 * 100;
    assert!(!progress.is_caught_up(Offset(100), now, LAG), "last known at round 98");
    assert!(progress.is_caught_up(Offset(100), now - 10_000, LAG));
}

#[test]
fn a_follower_is_caught_up_by_offset_or_by_time() {
    let mut progress = Progress::default();
    progress.observe(observation(3, 3, 1_000));
    for (leader_leo, now_ms, expected) in [
        (3, 1_000, true),
        (3, 900_000, true),
        (4, 31_000, true),
        (4, 31_001, false),
        (4, i64::MAX, false),
    ] {
        let is = progress.is_caught_up(Offset(leader_leo), now_ms, LAG);
        assert_eq!(is, expected, "leader at {leader_leo}, now {now_ms}");
    }
    assert!(!Progress::default().is_caught_up(Offset(0), 0, LAG), "never fetched");
}

#[test]
fn future_timestamps_do_not_count_as_caught_up() {
    let mut progress = Progress::default();
    progress.observe(observation(3, 3, 1_000_000));
    assert!(!progress.is_caught_up(Offset(4), 999_999, LAG), "a future timestamp");
    assert!(!progress.is_caught_up(Offset(4), i64::MIN, LAG));
    // Once dropped, a future timestamp does not count even after the clock catches up with it.
    progress.drop_future_timestamps(999_999);
    assert!(!progress.is_caught_up(Offset(4), 1_000_000, LAG));
    // After the clock goes back, the next fetch must reach the leader's LEO to count as caught up.
    let mut late = progress;
    late.observe(observation(3, 4, 5_000));
    assert_eq!(late.last_caught_up_ms, None, "the previous fetch time was dropped");
    progress.observe(observation(4, 4, 5_000));
    assert!(progress.is_caught_up(Offset(5), 35_000, LAG));
}

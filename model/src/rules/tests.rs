//! Compares the rules with naive reference versions, on every small input.

use klog_trace::view::{BrokerState, Outcome};

use super::controller::*;
use super::follower::*;
use super::isr::*;
use super::leader::*;
use super::*;

/// A log as a list of epoch ranges, including epochs without records.
struct NaiveLog {
    /// (epoch, first offset, one past its last record) of every epoch that ever began here.
    ranges: Vec<(u8, u8, u8)>,
}

impl NaiveLog {
    /// Finds the end of an epoch by a linear scan of the ranges.
    fn end_of(&self, requested: u8) -> Option<EpochStart> {
        let newest = self.ranges.last()?.0;
        if requested > newest {
            return None;
        }
        let mut best = None;
        for (i, &(epoch, start, end)) in self.ranges.iter().enumerate() {
            if i == 0 && requested < epoch {
                best = Some(EpochStart { epoch: requested, offset: start });
            }
            if epoch <= requested {
                best = Some(EpochStart { epoch, offset: end });
            }
        }
        best
    }
}

/// Returns every small pair of an epoch cache and an LEO. A cache has up to three entries, with
/// epochs below 5 and start offsets below 4. The LEO ranges from the last start offset to 4.
fn caches() -> Vec<(Vec<EpochStart>, u8)> {
    let entries: Vec<EpochStart> =
        (0..5).flat_map(|epoch| (0..4).map(move |offset| EpochStart { epoch, offset })).collect();
    let mut caches_so_far: Vec<Vec<EpochStart>> = vec![vec![]];
    for length in 0..3 {
        let longer: Vec<Vec<EpochStart>> = caches_so_far
            .iter()
            .filter(|cache| cache.len() == length)
            .flat_map(|cache| {
                let after = |entry: &&EpochStart| {
                    cache
                        .last()
                        .is_none_or(|last| last.epoch < entry.epoch && last.offset < entry.offset)
                };
                entries.iter().filter(after).map(|entry| [cache.clone(), vec![*entry]].concat())
            })
            .collect();
        caches_so_far.extend(longer);
    }
    caches_so_far
        .into_iter()
        .flat_map(|cache| {
            let from = cache.last().map_or(0, |entry| entry.offset);
            (from..=4).map(move |leo| (cache.clone(), leo))
        })
        .collect()
}

fn naive(cache: &[EpochStart], leo: u8) -> NaiveLog {
    let ends = cache.iter().skip(1).map(|entry| entry.offset).chain([leo]);
    NaiveLog {
        ranges: cache
            .iter()
            .zip(ends)
            .map(|(entry, end)| (entry.epoch, entry.offset, end))
            .collect(),
    }
}

#[test]
fn epoch_lookup_matches_a_linear_scan() {
    let all = caches();
    assert!(all.len() > 300, "only {} caches", all.len());
    for (cache, leo) in all {
        for requested in 0..6 {
            let expected = naive(&cache, leo).end_of(requested);
            assert_eq!(
                epoch_end(&cache, leo, requested),
                expected,
                "{cache:?} leo {leo} e{requested}"
            );
        }
    }
}

#[test]
fn the_published_example_of_the_epoch_table() {
    let cache: Vec<EpochStart> = vec![(2, 0).into(), (4, 6).into(), (7, 10).into()];
    let look_up =
        |requested| epoch_end(&cache, 12, requested).map(|entry| (entry.epoch, entry.offset));
    let results: Vec<_> = (1..=8).map(look_up).collect();
    let expected = [(1, 0), (2, 6), (2, 6), (4, 10), (4, 10), (4, 10), (7, 12)];
    let expected: Vec<_> = expected.into_iter().map(Some).chain([None]).collect();
    assert_eq!(results, expected);
}

#[test]
fn truncation_removes_exactly_the_divergent_suffix() {
    let logs = logs_of_two();
    assert!(logs.len() > 300, "only {} pairs", logs.len());
    for (leader, follower) in logs {
        let mut follower_log = follower.clone();
        let common = leader.iter().zip(&follower_log).take_while(|(a, b)| a == b).count();
        for round in 0.. {
            assert!(round <= follower.len(), "{leader:?} {follower:?}: no end of rounds");
            // A leader has an entry for its own epoch, with or without a record (rule L3).
            let current = EpochStart { epoch: 9, offset: leader.len() as u8 };
            let leader_cache = [cache_of(&leader), vec![current]].concat();

            let follower_cache = cache_of(&follower_log);
            let Some(last) = last_epoch(&follower_cache, LastResponse::None) else { break };
            let log =
                LeaderLog { cache: &leader_cache, leo: leader.len() as u8, epoch_end: &epoch_end };
            let Ok(Some(end)) = diverging(log, follower_log.len() as u8, last) else { break };

            let truncated = truncation_on_diverging(&follower_cache, follower_log.len() as u8, end);
            assert!(
                usize::from(truncated) >= common,
                "{leader:?} {follower:?}: truncated to {truncated}"
            );
            follower_log.truncate(usize::from(truncated));
        }
        assert!(
            leader.starts_with(&follower_log),
            "{leader:?} {follower:?}: left {follower_log:?}"
        );
    }
}

fn cache_of(log: &[u8]) -> Vec<EpochStart> {
    let mut cache: Vec<EpochStart> = Vec::new();
    for (offset, &epoch) in log.iter().enumerate() {
        if cache.last().is_none_or(|entry| entry.epoch != epoch) {
            cache.push(EpochStart { epoch, offset: offset as u8 });
        }
    }
    cache
}

/// Pairs of logs (as lists of epochs) that two brokers can hold: epochs increase, and a shared
/// epoch starts at the same offset in both, since one leader wrote it.
fn logs_of_two() -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut logs: Vec<Vec<u8>> = vec![vec![]];
    for length in 0..4 {
        let longer = logs.iter().filter(|log| log.len() == length).flat_map(|log| {
            let from = log.last().copied().unwrap_or(0);
            (from..4).map(|epoch| [log.clone(), vec![epoch]].concat())
        });
        let longer: Vec<Vec<u8>> = longer.collect();
        logs.extend(longer);
    }
    let start = |log: &[u8], epoch: u8| log.iter().position(|found| *found == epoch);
    let one_writer = |a: &[u8], b: &[u8]| {
        (0..4).all(|epoch| match (start(a, epoch), start(b, epoch)) {
            // Two logs that contain the same epoch are equal up to its start, because both match
            // the log of that epoch's leader.
            (Some(i), Some(j)) => i == j && a[..i] == b[..j],
            _ => true,
        })
    };
    logs.iter()
        .flat_map(|a| logs.iter().map(move |b| (a.clone(), b.clone())))
        .filter(|(a, b)| one_writer(a, b))
        .collect()
}

#[test]
fn the_elr_holds_replicas_that_left_cleanly_below_the_min_isr() {
    let sets: Vec<Vec<Node>> = (0..8_u8)
        .map(|mask| (1..=3).filter(|broker| mask & 1 << (broker - 1) != 0).collect())
        .collect();
    for isr in &sets {
        for elr in sets.iter().filter(|elr| elr.iter().all(|broker| !isr.contains(broker))) {
            for target in &sets {
                for unclean in &sets {
                    for min_isr in 1..=3 {
                        let change = IsrChange { isr, elr, target, unclean, min_isr };
                        let new = eligible_after(change).expect("this protocol has an ELR");
                        for broker in 1..=3 {
                            let was = isr.contains(&broker) || elr.contains(&broker);
                            let under = target.len() < usize::from(min_isr);
                            let stays = was && under && !target.contains(&broker);
                            assert_eq!(new.contains(&broker), stays && !unclean.contains(&broker));
                        }
                    }
                }
            }
        }
    }
}

#[test]
fn a_follower_joins_only_if_complete_active_and_in_its_current_broker_epoch() {
    let states = [Session::Active, Session::Fenced];
    let optional = || [None, Some(0), Some(1), Some(2)];
    for (leo, broker_epoch) in optional().into_iter().flat_map(|a| optional().map(|b| (a, b))) {
        for state in states {
            for (hw, epoch_start) in (0..3).flat_map(|a| (0..3).map(move |b| (a, b))) {
                let follower = FollowerState { broker: 2, leo, broker_epoch, heard: None };
                let known = BrokerState { epoch: 1, state };
                let joined = joins(Join { follower, known, hw, epoch_start });
                let complete = leo.is_some_and(|l| l >= hw && l >= epoch_start);
                let right = complete && state == Session::Active && broker_epoch == Some(1);
                assert_eq!(joined, right, "{follower:?} {state:?} hw {hw} start {epoch_start}");
            }
        }
    }
}

/// The pairs of numbers below 4.
fn small_pairs() -> impl Iterator<Item = (u8, u8)> {
    (0..4).flat_map(|one| (0..4).map(move |other| (one, other)))
}

#[test]
fn the_small_rules_at_every_small_value() {
    assert_epoch_rules();
    assert_produce_rules();
    assert_watermark_rules();
    assert_lag_rules();
    assert_registration_rules();
    assert_proposal_rules();
}

fn assert_epoch_rules() {
    for (theirs, mine) in small_pairs() {
        let error = if theirs < mine {
            Some(FENCED_LEADER_EPOCH)
        } else {
            (theirs > mine).then_some(UNKNOWN_LEADER_EPOCH)
        };
        assert_eq!(fence(theirs, Some(mine)), error);
        assert_eq!(fence(theirs, None), Some(UNKNOWN_LEADER_EPOCH));
        assert_eq!(overwrites_isr(theirs, mine), theirs > mine);
        assert_eq!(is_stale_broker_epoch(theirs, mine), theirs < mine);
        assert_eq!(is_clean(Some(theirs), mine), theirs == mine);
    }
    assert!(!is_clean(None, 1));

    // A follower appends up to the first record of a newer epoch than its own.
    let records: Vec<Record> = vec![(1, 1).into(), (3, 2).into(), (2, 3).into()];
    assert_eq!([0, 1, 2, 3].map(|epoch| records_to_append(&records, epoch)), [0, 1, 1, 3]);

    // A response counts only for the follower's own epoch and LEO.
    let of = |epoch, offset| EpochStart { epoch, offset };
    assert!(response_is_current(of(1, 2), of(1, 2)));
    assert!(!response_is_current(of(0, 2), of(1, 2)) && !response_is_current(of(1, 1), of(1, 2)));
}

fn assert_produce_rules() {
    for (members, min_isr) in small_pairs() {
        let (admission, error) = if members < min_isr {
            (Admission::Refuse(NOT_ENOUGH_REPLICAS), NOT_ENOUGH_REPLICAS_AFTER_APPEND)
        } else {
            (Admission::Append, 0)
        };
        assert_eq!(admits(members.into(), min_isr), admission);
        assert_eq!(completion_error(members.into(), min_isr), error);
    }

    // A delayed produce completes only in the leader epoch of its append.
    for (offset, hw) in small_pairs() {
        let waiting = DelayedProduce { offset, value: 1, epoch: 2 };
        assert_eq!(can_complete(waiting, Some(2), hw), offset < hw);
        assert!(!can_complete(waiting, Some(1), hw) && !can_complete(waiting, None, hw));
    }
}

fn assert_watermark_rules() {
    // Only the committed ISR counts towards min ISR, and not the maximal one.
    for (members, min_isr) in small_pairs() {
        for maximal in 0..4 {
            assert_eq!(hw_may_move(members.into(), maximal, min_isr), members >= min_isr);
        }
    }

    for (hw, leo) in small_pairs() {
        assert_eq!(hw_at_start(hw, leo), hw);
        assert_eq!(readable(hw, leo), hw);
        assert_eq!(truncation_on_following(leo, hw), leo);
        assert_eq!(hw_at_restart(hw, leo), hw.min(leo));
    }

    // No high watermark falls, and a follower's rises only as far as its LEO and the leader's.
    for (own, offered) in small_pairs() {
        assert_eq!(advanced_hw(own, offered), own.max(offered));
        for leo in 0..4 {
            let hw = follower_hw(own, offered, leo);
            assert!(hw >= own && (hw == own || hw <= leo && hw <= offered));
        }
    }
}

fn assert_lag_rules() {
    let heard = |caught_up| Some(FetchRecency { caught_up, previous: None });

    for (offset, leader_leo) in small_pairs() {
        // `then` is the leader's LEO at the follower's previous fetch.
        assert_eq!(shows_caught_up(offset, leader_leo, None), offset >= leader_leo);
        for then in 0..4 {
            let expected = offset >= leader_leo || offset >= then;
            assert_eq!(shows_caught_up(offset, leader_leo, Some(then)), expected);
        }

        // A follower is caught up if it is at the leader's LEO, or was recently.
        assert_eq!(caught_up(Some(offset), leader_leo, None), offset == leader_leo);
        assert_eq!(caught_up(Some(offset), leader_leo, heard(false)), offset == leader_leo);
        assert!(caught_up(Some(offset), leader_leo, heard(true)));
        assert!(caught_up(None, leader_leo, heard(true)));
        assert!(!caught_up(None, leader_leo, None));
    }
    assert!(!recent_after_setback(true));
}

fn assert_registration_rules() {
    let states = [Session::Active, Session::ShuttingDown, Session::Fenced];
    assert_eq!(states.map(may_register), [false, false, true]);
    assert_eq!(states.map(may_elect_last_leader), [true, false, false]);
    assert_eq!(states.map(member_is_active), [true, false, false]);
}

fn assert_proposal_rules() {
    // Kafka's error codes that the model's controller never sends.
    const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
    const OPERATION_NOT_ATTEMPTED: i16 = 55;
    const UNKNOWN_TOPIC_ID: i16 = 100;

    // The controller is at partition epoch 1, and the member is registered with broker epoch 1.
    assert!(version_is_current(1, 1) && version_is_current(2, 1) && !version_is_current(0, 1));
    assert!(member_epoch_is_current(None, 1) && member_epoch_is_current(Some(1), 1));
    assert!(!member_epoch_is_current(Some(0), 1));

    for (error, status) in [
        (OPERATION_NOT_ATTEMPTED, ProposalStatus::Void),
        (INELIGIBLE_REPLICA, ProposalStatus::Void),
        (UNKNOWN_TOPIC_OR_PARTITION, ProposalStatus::Unknown),
        (INVALID_REQUEST, ProposalStatus::Unknown),
        (FENCED_LEADER_EPOCH, ProposalStatus::Unknown),
        (INVALID_UPDATE_VERSION, ProposalStatus::Unknown),
        (UNKNOWN_TOPIC_ID, ProposalStatus::Unknown),
        (NEW_LEADER_ELECTED, ProposalStatus::Unknown),
        (STALE_BROKER_EPOCH, ProposalStatus::Again),
        (NOT_CONTROLLER, ProposalStatus::Again),
    ] {
        assert_eq!(status_after_error(error), status, "error {error}");
    }

    let proposal = |isr: &[Node]| Proposal {
        isr: isr.iter().map(|n| (*n, None)).collect(),
        outcome: Outcome::Open,
    };
    assert_eq!(maximal_isr(&[1, 3], Some(&proposal(&[1, 2, 3]))), [1, 2, 3]);
    assert_eq!(maximal_isr(&[1, 3], Some(&proposal(&[1]))), [1, 3]);
    assert_eq!(maximal_isr(&[1, 3], None), [1, 3]);
}

#[test]
fn the_error_codes_have_kafkas_numbers() {
    for (code, number) in [
        (NOT_ENOUGH_REPLICAS, 19),
        (NOT_ENOUGH_REPLICAS_AFTER_APPEND, 20),
        (NOT_CONTROLLER, 41),
        (INVALID_REQUEST, 42),
        (FENCED_LEADER_EPOCH, 74),
        (UNKNOWN_LEADER_EPOCH, 75),
        (STALE_BROKER_EPOCH, 77),
        (INVALID_UPDATE_VERSION, 95),
        (INELIGIBLE_REPLICA, 107),
        (NEW_LEADER_ELECTED, 108),
    ] {
        assert_eq!(code, number);
    }
}

#[test]
fn the_first_failing_check_of_a_proposal_gives_the_error() {
    for bits in 0..=u8::MAX {
        let fact = |n: u8| bits & 1 << n != 0;
        let facts = ProposalFacts {
            sender_lives: fact(0),
            epochs_are_known: fact(1),
            epoch_is_current: fact(2),
            sender_leads: fact(3),
            version_is_current: fact(4),
            sender_is_member: fact(5),
            members_are_active: fact(6),
            members_live: fact(7),
        };

        // The error for each fact above, in the same order.
        let errors = [
            STALE_BROKER_EPOCH,
            NOT_CONTROLLER,
            FENCED_LEADER_EPOCH,
            INVALID_REQUEST,
            INVALID_UPDATE_VERSION,
            INVALID_REQUEST,
            INELIGIBLE_REPLICA,
            INELIGIBLE_REPLICA,
        ];
        let first = (0..8).find(|n| !fact(*n)).map_or(0, |n| errors[usize::from(n)]);
        assert_eq!(validate_proposal(facts), first, "{facts:?}");
    }
}

#[test]
fn an_active_member_leads_and_the_elr_only_where_the_isr_is_empty() {
    for bits in 0..16_u8 {
        let fact = |n: u8| bits & 1 << n != 0;
        let [in_isr, in_elr, isr_is_empty, is_active] = [0, 1, 2, 3].map(fact);
        let candidate = Candidate { in_isr, in_elr, isr_is_empty, is_active };
        let member = in_isr || in_elr && isr_is_empty;
        assert_eq!(may_lead(candidate), member && is_active, "{candidate:?}");
    }
}

#[test]
fn truncation_drops_every_cache_entry_at_or_past_its_offset() {
    for (cache, leo) in caches() {
        for to in 0..=leo {
            let truncated = truncate_cache(cache.clone(), to, leo);
            let kept: Vec<_> = cache.iter().copied().filter(|entry| entry.offset < to).collect();
            assert_eq!(truncated, kept);
        }
    }
}

#[test]
fn a_method_calls_the_function_in_its_field() {
    let mut rules = Rules::correct();
    assert!(!rules.reached_log_start(0, 1, BrokerFacts::default()));
    rules.reached_log_start = Arc::new(|_, _, _| true);
    assert!(rules.reached_log_start(0, 1, BrokerFacts::default()));
    assert_eq!(rules.replaced(), ["reached_log_start"]);
}

#[test]
fn no_name_or_alias_stands_for_two_rules() {
    for rule in Rules::TABLE {
        for name in [rule.name, rule.alias] {
            assert_eq!(Rules::info(name).map(|found| found.name), Some(rule.name));
        }
    }
}

#[test]
fn every_rule_has_a_one_line_doc_that_starts_with_its_code() {
    for RuleInfo { name, doc, .. } in Rules::TABLE {
        let (code, text) = doc.split_once(": ").unwrap_or_else(|| panic!("{name}: no code"));
        assert!(code.len() < 30 && !code.starts_with(' '), "{name}: {doc}");
        assert!(text.ends_with('.') && !text.contains(['\n', '[']), "{name}: {doc}");
    }
}

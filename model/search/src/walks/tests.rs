//! Tests the random walks.

use std::sync::Arc;

use klog_model::fault::Fault;
use klog_trace::Acks;
use klog_trace::bounds::{Bounds, Clock, Elr, Interleaving, Unclean};
use klog_trace::progress::Progress;

use super::*;
use crate::record::split_enabled;
use crate::scenario::by_name;

/// Faults that violate a progress property, and no invariant.
const STALLING: [(Fault, Progress); 2] =
    [(Fault::KeepTrailingEntry, Progress::CanSettle), (Fault::HwOverAllReplicas, Progress::Served)];

/// Returns this many walks through clusters of any size, with seed 0 and no wrong disks.
pub(super) fn walks(protocol: Protocol, count: u64) -> Walks {
    Walks {
        protocol,
        scopes: Sizes::ANY.draw(0, &|bounds| bounds, &[None]),
        only: None,
        checks: Checks::Safety,
        seeks_any_loss: false,
        unchanged: None,
        aim: Aim::default(),
        seed: 0,
        count,
    }
}

fn on_threads(walks: &Walks, threads: usize) -> Walked {
    walks.take(&Limits { threads, ..Limits::default() })
}

#[test]
fn threads_do_not_affect_the_result_and_the_seed_does() {
    for faults in [&[][..], &[Fault::UnfencedFetch]] {
        let walks = walks(Protocol::klog_with(faults), 3_000);
        let [one, five] = [1, 5].map(|threads| on_threads(&walks, threads));
        assert_eq!((&one.reach, &one.finding), (&five.reach, &five.finding));

        // Only the fault has a finding, which ends the walks before all are taken.
        assert_eq!(one.finding.is_none(), faults.is_empty());
        assert_eq!(one.reach.walks == 3_000, faults.is_empty());

        assert_ne!(on_threads(&Walks { seed: 1, ..walks }, 2).reach, one.reach);
    }
}

#[test]
fn a_violation_goes_on_to_the_loss_and_both_paths_need_no_other_failure() {
    let protocol = Protocol::klog_with(&[Fault::TruncateToHw]);
    let cluster = Bounds { brokers: 5, min_isr: 3, records: 2, crashes: 4, ..Bounds::NOTHING };
    let scopes = vec![Bounds { acks: vec![Acks::All], ..cluster }.into()];
    let found = on_threads(&Walks { scopes, ..walks(protocol.clone(), 3_000) }, 1);

    // The finding has two paths: one to the loss, and one to the lesser violation that the walks
    // met first.
    let Finding { scope, paths, .. } = found.finding.unwrap();
    assert!(paths.len() == 2 && paths[0].0 == LOSS, "{paths:?}");

    // Each path must work with no failures but its own, which `needed_by` allows: every step is
    // enabled, the goal is hit in the last one, and the path has been shortened.
    for (goal, path) in paths {
        let system = System::new(protocol.clone(), needed_by(&scope, &path));
        let (_, skipped) = split_enabled(&system, &path);
        assert_eq!(skipped, []);
        assert_eq!(replayed(&system, goal, &path).as_ref(), Some(&path));
        assert!(path.len() <= 22, "{path:?}");
    }
}

#[test]
fn what_the_unchanged_rules_violate_too_is_no_finding() {
    let broken = Protocol::klog_with(&[Fault::TruncateToHw]);
    let of_change = Walks { only: Some(LOSS), ..walks(broken.clone(), 1_000) };
    let under = |unchanged| on_threads(&Walks { unchanged, ..of_change.clone() }, 1);

    // If the unchanged rules have the same fault, the loss is only listed as shared.
    let old = under(Some(broken));
    assert_eq!((old.finding, old.shared), (None, vec![LOSS]));

    // If they are correct, the change is to blame.
    let new = under(Some(Protocol::plain()));
    assert!(new.finding.is_some() && new.shared.is_empty());
}

/// `one-copy-suffices` forbids the protocol to destroy the last copy of a committed record. Even
/// the unchanged `plain()` rules can do that, when a late fetch response makes a follower truncate.
/// So walks blame such a truncation on the change only if that has truncated more.
#[test]
fn only_the_truncation_that_the_unchanged_rules_have_is_excused_and_that_is_counted() {
    const ONE_COPY: Goal = Goal::Violate(Property::OneCopySuffices);
    let beside_plain = |protocol| {
        let unchanged = Some(Protocol::plain());
        Walks { only: Some(ONE_COPY), unchanged, ..walks(protocol, 6_000) }
    };
    let of_change = |protocol| on_threads(&beside_plain(protocol), 2);

    // Walks seldom meet the stale truncation, so this one follows the path of a search.
    let scope = by_name(crate::scenario::STALE_TRUNCATION).unwrap().scope();
    let plain = Arc::new(System::new(Protocol::plain(), scope.clone()));
    let found = crate::search(&plain, Some(ONE_COPY), &Limits::default());

    let harmless = beside_plain(Protocol::klog_with(&[Fault::FollowerHwFalls]));
    let system = harmless.system(&harmless.protocol, &scope);
    let mut batch = Batch::new(&system, 1 << number(&system, ONE_COPY), LONGEST, Random::new(0, 0));
    assert!(batch.run(found.path(ONE_COPY).unwrap(), 1, &|| true).is_none());
    assert_eq!(batch.reach.excused, 1);

    let walked = on_threads(&harmless, 2);
    assert!(walked.reach.acted > 0, "{:?}", walked.reach);
    assert_eq!((walked.finding, walked.shared), (None, Vec::new()));

    // This rule truncates the whole log whenever a response reports a divergence.
    let deep = Protocol::plain().with_own("deep", |rules| {
        rules.truncation_on_diverging = Arc::new(|_, _, _, _| 0);
    });
    let by_a_response = of_change(deep);
    assert!(by_a_response.finding.is_some() && by_a_response.shared.is_empty());

    // This rule truncates to the high watermark whenever the metadata names no leader.
    let by_metadata = of_change(Protocol::plain().with_own("eager", |rules| {
        rules.truncation_without_leader = Arc::new(|_, hw, _| hw);
    }));
    assert!(by_metadata.finding.is_some() && by_metadata.shared.is_empty());
}

#[test]
fn a_stall_is_found_only_on_request_and_a_search_confirms_it() {
    for (fault, progress) in STALLING {
        let stall = Goal::Lose(progress);
        let protocol = Protocol::klog_with(&[fault]);
        let scopes = Scope::usual(2, 1, 2);
        let for_safety = Walks { scopes, ..walks(protocol.clone(), 600) };
        assert_eq!(on_threads(&for_safety, 1).finding, None);

        let found = on_threads(&Walks { only: Some(stall), ..for_safety }, 1);
        let Finding { scope, paths, .. } = found.finding.unwrap();
        let system = System::new(protocol, needed_by(&scope, &paths[0].1));

        // The initial state of this search is the one in which the walk has ended.
        let from_there = Arc::new(system.starting_after(&paths[0].1, 0));
        let searched = crate::search(&from_there, Some(stall), &Limits::default());
        assert_eq!(searched.path(stall), Some(&Vec::new()), "{fault:?}");
    }
}

#[test]
fn the_correct_rules_never_stall_and_a_fault_does() {
    let with_progress = |protocol| Walks { checks: Checks::Progress, ..walks(protocol, 1_500) };
    for protocol in [Protocol::klog(), Protocol::plain()] {
        assert_eq!(on_threads(&with_progress(protocol), 2).finding, None);
    }

    let walked = on_threads(&with_progress(Protocol::klog_with(&[Fault::KeepTrailingEntry])), 2);
    assert!(walked.finding.unwrap().is_stall());
    // The walks go on, since a lost record would say more.
    assert_eq!(walked.reach.walks, 1_500);
}

#[test]
fn a_rule_that_panics_ends_the_walks_with_its_path() {
    let protocol = Protocol::plain().with_own("broken", |rules| {
        rules.truncation_on_following = Arc::new(|_, _, _| panic!("on purpose"));
    });
    let panic = on_threads(&walks(protocol, 1_000), 2).panic.unwrap();
    assert!(panic.message == "on purpose" && !panic.path.is_empty(), "{panic:?}");
}

/// The scenario `one-crash` deletes no records, so a fault in deleting makes no difference there.
#[test]
fn a_change_is_met_only_where_it_can_make_a_difference() {
    let meets = |fault, scenario| {
        meets_the_change(&Protocol::klog_with(&[fault]), &by_name(scenario).unwrap().scope())
    };
    assert!(meets(Fault::TruncateToHw, "one-crash"));
    assert!(meets(Fault::DeletePastHw, "deletion"));
    assert!(!meets(Fault::DeletePastHw, "one-crash"));
}

#[test]
fn the_first_clusters_have_every_setting_with_any_seed() {
    for seed in 0..20 {
        let scopes = Sizes::ANY.draw(seed, &|bounds| bounds, SOME_WRONG_DISKS);
        // Each setting must occur among the first 60 clusters, so that even a short run tries it.
        let has = |setting: fn(&Scope) -> bool| scopes[..60].iter().any(setting);

        assert!(has(|scope| scope.bounds.brokers == 5 && scope.bounds.min_isr == 3));
        assert!(has(|scope| scope.bounds.elr == Elr::Off));
        assert!(has(|scope| scope.bounds.unclean == Unclean::Allowed));
        assert!(has(|scope| scope.bounds.clock == Clock::Exact));
        assert!(has(|scope| scope.bounds.interleaving == Interleaving::Full));
        assert!(has(|scope| scope.bounds.sends > 0));
        assert!(has(|scope| scope.wrong_disks == Some(1)));
    }
}

#[test]
fn some_clusters_have_few_kinds_of_failure_and_several_of_each() {
    let scopes = Sizes::BESIDE_SEARCHES.draw(0, &|bounds| bounds, &[None]);
    let is_focused = |scope: &&Scope| {
        crate::failure::Failure::allowed_in(scope).len() <= 8 && scope.bounds.moves >= 2
    };
    assert!(scopes.iter().filter(is_focused).count() > scopes.len() / 20);
}

#[test]
fn no_cluster_has_wrong_disks_without_the_elr() {
    // The first list gives a wrong disk to some clusters, and the second to all.
    for choices in [SOME_WRONG_DISKS, &[Some(1)]] {
        let scopes = Sizes::ANY.draw(0, &|bounds| bounds, choices);
        assert!(
            scopes.iter().all(|scope| scope.bounds.elr == Elr::On || scope.wrong_disks.is_none())
        );
    }
}

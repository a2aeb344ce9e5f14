//! The walks of a sweep aim at the facts for which a changed rule acts, and a pass requires them.

use std::sync::Arc;

use klog_check::formats::Format;
use klog_explorer::verdict::{Verdict, judge};
use klog_search::report::{self, Report, WalkFigures};
use klog_search::{Checks, Files, Limits};
use klog_support::{exit, run, sized, unwrapped};
use klog_verify::rule::forms::Form;
use klog_verify::sweep::{DEFAULT_SCENARIO, Stage, Sweep, hits};
use klog_verify::{Question, names, vacuity, verify};

const BEYOND_REACH: &str = "truncation_on_following: if leo > 4000 then hw else leo";

/// Returns the walks of a sweep that has only one other stage.
fn walked(rule: &str, threads: usize) -> Report {
    let protocol = names::protocol(&format!("klog+({rule})")).expect(rule);
    let sweep = Sweep { protocol, only: None, checks: Checks::Progress, symmetry: true };
    let mut stages: Vec<Stage> = sweep.stages(&|bounds| bounds, None);
    let default = klog_search::scenario::by_name(DEFAULT_SCENARIO).unwrap();
    stages.retain(|stage| stage.walks.is_some());
    stages.insert(0, default.into());

    let limits = Limits { threads, ..Limits::default() };
    let runs = sweep
        .run_in(stages, &limits, &mut |job, limits| report::run(job, limits, &Files::default()));
    runs.unwrap().into_iter().find(|run| run.walks.is_some()).expect(rule)
}

fn figures(run: &Report) -> &WalkFigures {
    run.walks.as_ref().unwrap()
}

#[test]
#[ignore = "slow"]
fn a_rule_that_is_unsafe_only_above_a_threshold_loses_a_record() {
    for rule in [
        "truncation_on_following: min(leo, hw + 3)",
        "truncation_on_following: min(leo, hw + 12)",
        "reached_log_start: follower_start + 1 >= leader_start and \
         (follower_start > 0 or leader_start = 0)",
        "flushed: if upto > 4 then upto else uncut",
        "is_clean: marker = registered or registered > 3",
        // This one acts harmlessly in short logs.
        "joins: eligible and (leo >= log_end or log_end > 7)",
    ] {
        assert!(hits(&walked(rule, 2), "committed-survives"), "{rule}");
    }
}

#[test]
#[ignore = "slow"]
fn a_rule_that_is_unsafe_only_in_late_epochs_violates_an_invariant() {
    let run = walked("version_is_current: made >= mine or mine > 8", 2);
    assert!(run.violated().next().is_some(), "{run:?}");
}

#[test]
#[ignore = "slow"]
fn a_rule_that_stalls_only_above_a_threshold_fails() {
    for rule in [
        "joins: leo >= hw and leo >= epoch_start and eligible and log_end < 5",
        "fails_with_leader_epoch: isr <= 3",
        // This one acts only in a step that changes nothing.
        "truncate_cache: epoch_start < to or (leo > 6 and to >= leo)",
    ] {
        let run = walked(rule, 2);
        assert!(hits(&run, "can-settle") || hits(&run, "served"), "{rule}");
    }
}

/// Walks mostly miss these faults even without the threshold, and their scenarios have no deletion.
#[test]
#[ignore = "slow"]
fn a_rare_order_of_steps_above_a_threshold_is_found_by_a_search_from_there() {
    let mut searched = 0;
    for rule in [
        "checks_broker_epoch: log_start = 0 or state != fenced",
        "checks_broker_epoch: log_start <= 2 or state != fenced",
        "flushed: if log_start > 2 then upto else uncut",
    ] {
        let [one, five] = [1, 5].map(|threads| walked(rule, threads));
        assert!(hits(&one, "candidates-complete") || hits(&one, "committed-survives"), "{rule}");
        assert_eq!(figures(&one).searches.states, figures(&five).searches.states, "{rule}");
        searched += figures(&one).searches.states;
    }
    assert!(searched > 0);
}

#[test]
#[ignore = "slow"]
fn a_rule_that_is_unsafe_only_with_a_high_min_isr_violates_an_invariant() {
    let run = walked("rejection_bumps_epoch: min_isr <= 2 and error = ineligible_replica", 2);
    assert!(run.violated().next().is_some(), "{run:?}");
}

/// The first rule is harmless with three brokers, where it first acts. The last one needs five
/// brokers and a min ISR of 5.
#[test]
#[ignore = "slow"]
fn a_rare_order_of_steps_is_found_among_bystanders_if_the_rule_counts_brokers() {
    for (rule, brokers) in [
        ("retried_members: if isr > 2 then now else made", 4),
        ("retried_members: if replicas > 2 then now else made", 3),
        ("retried_members: if isr >= 3 and hw >= 2 and id = 3 then now else made", 4),
        ("retried_members: if isr >= 4 and hw >= 2 then now else made", 5),
        ("checks_broker_epoch: isr <= 3 or state != fenced", 5),
    ] {
        let run = walked(rule, 2);
        assert!(hits(&run, "candidates-complete"), "{rule}");
        assert_eq!(run.bounds.brokers, brokers, "{rule}");
    }
}

/// No known fault has this rule alone, and walks miss its violation even within the right bounds.
#[test]
#[ignore = "slow"]
fn a_rule_without_a_fault_of_its_own_is_searched_in_the_scenario_of_its_example() {
    for condition in [
        // A cluster can outgrow these.
        "hw != 1",
        "hw != 4",
        "not (id = 1 and hw = 2)",
        // This broker must be the first leader.
        "not (id = 3 and hw = 2)",
        // This acts in the scenario itself, but harmlessly.
        "log_start = 0",
        // The producer has more batches than a broker remembers.
        "log_start <= 5",
    ] {
        let run = walked(&format!("drops_uncomparable_log: {condition}"), 2);
        assert!(run.violated().next().is_some(), "{condition}: {:?}", figures(&run));
    }
}

#[test]
#[ignore = "slow"]
fn a_pass_shows_the_progress_of_its_walks_and_counts_the_searches_that_were_cut_off() {
    let rule = "--rule=retried_members: if isr > 2 then now else made";
    let flags = ["run", rule, "--max-states=1000", "--format=json", "--show-progress=json"];
    let ran = run("check", &flags);
    assert!(ran.err.lines().any(|line| line.starts_with("{\"walks\":")), "{}", ran.err);
    let answer: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    let searches = &answer["walked"]["walks"]["searches"];
    assert!(searches["exhausted"] == 0 && searches["cut_off"].as_u64() > Some(1), "{searches}");
}

/// The fault acts only after two failures, and needs a third. Walks miss it with this seed.
#[test]
#[ignore = "slow"]
fn the_failures_that_a_change_needs_are_searched_with_each_further_one() {
    let ran = run(
        "check",
        &["run", "--engine=walks", "--fault=refused-before-committed", "--format=json"],
    );
    let answer: serde_json::Value = serde_json::from_str(&ran.out).unwrap();
    let searches = &answer["runs"][0]["walks"]["searches"];
    assert_eq!(ran.code, Some(exit::VIOLATION), "{}", ran.out);
    assert!(searches["states"].as_u64() > Some(0), "{searches}");
}

/// The search from beyond this threshold has too many brokers to get far.
#[test]
#[ignore = "slow"]
fn walks_go_on_in_the_scenario_of_a_search_that_reaches_its_limit() {
    let correct = Form::of("validate_proposal").unwrap().correct;
    let wrong = correct.replace("if not epochs_are_known then 41 else ", "");
    let run = walked(&format!("validate_proposal: if elr > 2 then ({wrong}) else ({correct})"), 2);
    assert!(run.violated().next().is_some() && figures(&run).searches.states > 0, "{run:?}");
}

#[test]
#[ignore = "slow"]
fn threads_do_not_affect_where_the_leads_go() {
    let [one, five] = [1, 5].map(|threads| {
        let run = walked("truncation_on_following: min(leo, hw + 8)", threads);
        let paths: Vec<_> = run.properties.iter().map(|row| row.path.clone()).collect();
        (run.generated, run.bounds, paths)
    });
    assert_eq!(one, five);
}

#[test]
#[ignore = "slow"]
fn a_case_that_no_walk_reaches_is_vacuous_even_if_another_acts() {
    for (rule, facts) in [
        ("follower_hw: if leo > 99 then 0 else min(answered, leo)", "leo = 100"),
        ("follower_hw: if is_leader then 0 else min(answered, leo)", "is_leader = true"),
    ]
    .into_iter()
    .take(sized(1, 2))
    {
        let run = walked(rule, 2);
        assert!(figures(&run).acted > Some(0));
        let reason = vacuity::vacuity(&run).unwrap();
        assert!(reason.contains(facts) && reason.contains("no walk reached"), "{reason}");
    }
}

#[test]
#[ignore = "slow"]
fn a_correct_rule_is_neither_violated_nor_vacuous() {
    for (rule, acts) in [
        ("joins: leo >= log_end and eligible", true),
        ("is_retry: sequence < next", true),
        ("counts_for_hw: in_maximal", true),
        ("readable: min(hw, leo)", false),
    ]
    .into_iter()
    .step_by(sized(3, 1))
    {
        let run = walked(rule, 2);
        assert!(report::walks::is_fruitless(&run), "{rule}: {run:?}");
        let WalkFigures { acted, unmet, shared, .. } = figures(&run);
        assert!(unmet.is_empty() && shared.is_empty(), "{rule}: {unmet:?} {shared:?}");
        assert_eq!(acted.map(|steps| steps > 0), acts.then_some(true), "{rule}");
    }
}

#[test]
#[ignore = "slow"]
fn a_change_that_never_acts_passes_neither_in_check_run_nor_in_the_explorer() {
    let rules = vec![BEYOND_REACH.into()];
    let question = Question { rules, property: Some("hw-in-log".into()), ..Question::default() };
    let answer = verify(&question).unwrap();
    assert_eq!(i32::from(answer.verdict().exit()), exit::VACUOUS);

    let printed = unwrapped(&Format::by_name("human").unwrap().write(&answer, false));
    let Verdict::Undecided(shown) = Verdict::of(&answer) else { panic!("the page decides") };
    assert!(printed.contains("VACUOUS: `truncation_on_following` gives another"), "{printed}");
    for text in [printed, shown] {
        assert!(text.contains("for leo = 4001, hw = 0"), "{text}");
    }
}

#[test]
#[ignore = "slow"]
fn the_explorer_finds_a_loss_above_a_threshold() {
    let rules = "klog+(truncation_on_following: min(leo, hw + 3))";
    assert!(matches!(judge(rules, None, &Arc::default()), Verdict::Fails(_)));
}

//! Rules that read log ends or a broker's id: their verdicts, and the reductions that they break.

use klog_model::actor_model;
use klog_model::controller::{initial, may_lead};
use klog_model::node::{NodeActor, Outbox};
use klog_model::rules::LogEnd;
use klog_support::{CommandResult, exit, read, run, unwrapped};
use klog_trace::bounds::Bounds;
use klog_trace::view::Role;
use klog_trace::{BrokerView, Record};
use klog_verify::{names, prove};
use serde_json::{Value, json};

/// A record is committed when a quorum has it.
const QUORUM: &str = "advanced_hw: max(hw, quorum_leo)";
/// Only a broker with the longest log may lead.
const LONGEST: &str = "may_lead: is_active and in_isr and leo >= max_leo";
const THREE_BROKERS: &str = "--brokers 3 --min-isr 2 --records 1";

/// Runs `check run` with these rules replaced.
fn check(rules: &[&str], flags: &str) -> CommandResult {
    let mut arguments = vec!["run"];
    arguments.extend(rules.iter().flat_map(|rule| ["--rule", rule]));
    arguments.extend(flags.split_whitespace());
    run("check", &arguments)
}

fn report(rules: &[&str], flags: &str) -> Value {
    let ran = check(rules, &format!("{flags} --format json"));
    serde_json::from_str::<Value>(&ran.out).expect(&ran.err)["runs"][0].take()
}

/// Returns each violated property with the length of its counterexample.
fn violations(report: &Value) -> Vec<Value> {
    let rows = report["properties"].as_array().expect("rows").iter();
    let violated = rows.filter(|row| row["result"] == "violated");
    violated.map(|row| json!([row["id"], row["steps"]])).collect()
}

/// Requires that these engines find what a search without reductions or memoized steps finds.
#[track_caller]
fn assert_like_unreduced(rules: &[&str], bounds: &str, engines: &[&str]) {
    let unreduced = report(rules, &format!("{bounds} --no-symmetry --audit"));
    assert_eq!(unreduced["audit"], "same", "{rules:?}");
    assert!(!violations(&unreduced).is_empty(), "{rules:?}");
    for engine in engines {
        let reduced = report(rules, &format!("{bounds} --engine {engine}"));
        assert_eq!(violations(&reduced), violations(&unreduced), "{rules:?} by {engine}");
    }
}

#[test]
#[ignore = "slow"]
fn the_designs_have_the_verdicts_of_the_manual() {
    let page = read("docs/checking.md");
    let section = page.split("\n## ").find(|part| part.starts_with("Designs")).expect("a section");
    let mut rows = 0;
    for row in section.lines().filter(|line| line.contains("| `--")) {
        // The row quotes its rules, then the flags for its failures, then its verdict.
        let quoted: Vec<&str> = row.split('`').skip(1).step_by(2).collect();
        let [ref rules @ .., failures, verdict] = quoted[..] else { panic!("{row}") };
        let flags = format!("{THREE_BROKERS} {failures} --property committed-survives");
        let out = unwrapped(&check(rules, &flags).out);
        assert!(out.contains(verdict), "{row}\n{out}");
        assert_eq!(out.contains("Simplified: an election"), row.contains("may_lead"), "{out}");
        rows += 1;
    }
    assert_eq!(rows, 6);
}

/// Only the progress of a follower outside the maximal ISR makes these rules violate a property.
const OUTSIDER: [&str; 2] =
    ["joins: false", "reported_end_offset: if quorum_leo > isr_quorum_leo then 9 else none"];
const ONE_LAG: &str = "--brokers 2 --min-isr 2 --records 1 --lag-checks 1";

#[test]
fn progress_that_a_rule_reads_is_not_erased() {
    assert_like_unreduced(&OUTSIDER, ONE_LAG, &["levelwise"]);
    assert_eq!(check(&OUTSIDER, &format!("{ONE_LAG} --symmetry")).code, Some(exit::BAD_INPUT));
}

#[test]
fn a_symbolic_view_keeps_the_progress_that_a_rule_reads() {
    let found = |engine| report(&OUTSIDER, &format!("{ONE_LAG} --no-symmetry --engine {engine}"));
    assert_eq!(violations(&found("symbolic")), violations(&found("levelwise")));
}

#[test]
fn guards_and_properties_know_the_id() {
    for rule in [
        "can_complete: id = 2 and log_end = 2",
        "may_delete: id = 2",
        "reported_end_offset: if id = 2 then 9 else none",
    ] {
        let bounds = "--brokers 2 --records 2 --moves 1 --deletions 1";
        assert_like_unreduced(&[rule], bounds, &["levelwise", "symbolic"]);
    }
}

#[test]
#[ignore = "slow"]
fn followers_are_not_renamed_if_a_rule_tells_them_apart() {
    for id in [2, 3] {
        let rule = format!("advanced_hw: if id = {id} then log_end else max(hw, candidate)");
        let steps = |flag| {
            let bounds = "--brokers 3 --records 1 --fences 2 --property data-loss";
            report(&[&rule], &format!("{bounds} {flag}"))["properties"][0]["steps"].take()
        };
        let unreduced = steps("--no-symmetry");
        assert!(id == 3 || unreduced.is_number());
        assert_eq!(steps(""), unreduced, "{rule}");
    }
}

#[test]
#[ignore = "slow"]
fn an_election_by_log_end_is_not_memoized() {
    for failure in ["--crashes 1", "--moves 1"] {
        assert_like_unreduced(&[QUORUM, LONGEST], &format!("{THREE_BROKERS} {failure}"), &["auto"]);
    }
}

#[test]
fn rules_know_the_replica_that_they_are_about() {
    for rule in ["joins: replica = 3", "counts_for_hw: in_maximal and replica != 3"] {
        let bounds = "--brokers 3 --records 1 --lag-checks 1";
        assert_like_unreduced(&[rule], bounds, &["levelwise", "symbolic"]);
    }

    let rule = "may_lead: is_active and in_isr and replica != b3";
    let bounds = "--brokers 3 --records 1 --moves 1";
    assert!(holds(&[rule], bounds, "not b3.leads"));
    assert!(!holds(&[rule], bounds, "not b2.leads"));
    assert_eq!(states(rule, bounds, "symbolic"), states(rule, bounds, "levelwise"));

    let ran = check(&["joins: leo >= hw and eligible and id != 3"], ONE_LAG);
    assert!(ran.err.contains("`id` is the leader's; `replica` is the follower's"), "{}", ran.err);
}

fn states(rule: &str, bounds: &str, engine: &str) -> Value {
    report(&[rule], &format!("{bounds} --no-symmetry --engine {engine}"))["unique"].take()
}

/// Whether an invariant holds under these rules.
#[track_caller]
fn holds(rules: &[&str], bounds: &str, invariant: &str) -> bool {
    let mut arguments = vec!["run", "--property", invariant];
    arguments.extend(rules.iter().flat_map(|rule| ["--rule", rule]));
    arguments.extend(bounds.split_whitespace());

    let ran = run("check", &arguments);
    assert!(matches!(ran.code, Some(exit::OK | exit::VIOLATION)), "{}{}", ran.out, ran.err);
    ran.code == Some(exit::OK)
}

#[test]
#[ignore = "slow"]
fn the_observer_of_the_manual_joins_only_if_needed_and_never_leads() {
    let page = read("docs/extending.md");
    let section =
        page.split("\n### ").find(|part| part.starts_with("Observers")).expect("a section");
    let quoted = section.split('\'').skip(1).step_by(2);
    let rules: Vec<&str> = quoted.take(3).collect();

    let bounds = format!("{THREE_BROKERS} --lag-checks 2 --moves 1");
    assert!(holds(&rules, &bounds, "not b3.leads"));
    assert!(!holds(&rules, &bounds, "b3 in controller.isr implies old(b3 in controller.isr)"));

    // Once b3 is out of an ISR of two, only the unchanged rules let it back in.
    let bounds = format!("{THREE_BROKERS} --lag-checks 1");
    let stays_out = "old(controller.isr) = {b1, b2} implies not (b3 in controller.isr)";
    assert!(holds(&rules, &bounds, stays_out));
    assert!(!holds(&[], &bounds, stays_out));
}

#[test]
fn a_follower_sees_the_membership_of_any_image_of_its_epoch() {
    // b1 hands over, and can be out of the ISR by the time that it learns of its new leader.
    let rule = "truncation_on_following: if in_isr or in_elr then leo else 0";
    let bounds = "--records 1 --moves 1 --lag-checks 1";
    let keeps_its_log = "old(b1.leads) implies b1.leo >= old(b1.leo)";
    assert!(!holds(&[rule], bounds, keeps_its_log));
    assert!(holds(&[rule], "--records 1 --moves 1", keeps_its_log));

    assert_eq!(states(rule, bounds, "symbolic"), states(rule, bounds, "levelwise"));
}

#[test]
#[should_panic(expected = "cannot read another's log")]
fn the_actor_model_refuses_an_election_by_log_end() {
    let protocol = names::protocol(&format!("klog+({LONGEST})")).expect("a rule");
    actor_model::model(&protocol, &actor_model::bounds());
}

#[test]
fn the_proof_covers_no_rule_with_these_facts() {
    let is_covered =
        |rule| prove::changes(&names::protocol(&format!("klog+({rule})")).expect(rule))[0].is_read;
    let rules = [QUORUM, LONGEST, "advanced_hw: id", "advanced_hw: hw"];
    assert_eq!(rules.map(is_covered), [false, false, false, true]);
}

fn actor(rule: &str, brokers: u8) -> NodeActor {
    let rules = names::protocol(&format!("klog+({rule})")).expect(rule).rules();
    NodeActor::new(rules, &Bounds { brokers, min_isr: 2, ..Bounds::NOTHING })
}

#[test]
fn the_three_quorums_count_different_replicas() {
    // The LEOs of brokers 1 to 5 are 4, 3, 2, 1 and unknown. The ISR is {1, 4, 5}, and min ISR is
    // 2.
    let actor = actor(QUORUM, 5);
    let mut leader = klog_model::broker::initial(&actor, 1, &mut Outbox::new());
    leader.log = vec![Record { epoch: 0, value: 1 }; 4];
    let Role::Leader { isr, followers, .. } = &mut leader.role else { panic!("b1 leads") };
    *isr = vec![1, 4, 5];
    for (follower, leo) in followers.iter_mut().zip([Some(3), Some(2), Some(1), None]) {
        follower.leo = leo;
    }

    // These are the LEOs that two replicas, three replicas, and two members of the ISR have
    // reached.
    let facts = actor.facts(&leader);
    assert_eq!([facts.quorum_leo, facts.majority_leo, facts.isr_quorum_leo], [3, 2, 1].map(Some));
}

#[test]
fn votes_go_by_the_last_epoch_before_the_log_end() {
    let log = |(id, epoch, length)| {
        let mut broker = BrokerView::new(id);
        broker.log = vec![Record { epoch, value: 1 }; length];
        LogEnd::of(id, &broker).expect("it runs")
    };
    // Broker 1 has the longest log, broker 2 the newest epoch, and broker 3 the longest in the ISR.
    let logs = [(1, 0, 3), (2, 1, 1), (3, 0, 2)].map(log);
    for (rule, winner) in [
        ("leo = max_leo", 1),
        ("votes = voters", 2),
        ("last_epoch = max_epoch", 2),
        ("leo = max_isr_leo", 3),
        ("replica = b3", 3),
    ] {
        let actor = actor(&format!("may_lead: {rule}"), 3);
        let mut image = initial(&actor).image;
        image.leader = None;
        image.isr = vec![2, 3];
        let eligible: Vec<u8> = (1..=3).filter(|id| may_lead(&actor, &image, &logs, *id)).collect();
        assert_eq!(eligible, [winner], "{rule}");
    }
}

#[test]
fn logs_decide_on_a_move_but_depose_no_leader() {
    // If no broker may lead, the requested move never happens.
    let nobody = "may_lead: leo > max_leo";
    let codes = [nobody, LONGEST].map(|rule| check(&[rule], "--records 1 --moves 1").code);
    assert_eq!(codes, [Some(exit::VACUOUS), Some(exit::OK)]);

    // The present leader stays eligible all the same.
    let actor = actor(nobody, 2);
    assert!(may_lead(&actor, &initial(&actor).image, &[], 1));
}

#[test]
fn a_question_that_needs_new_state_gets_one_line_that_points_to_rust() {
    assert!(read("docs/extending.md").contains("# New state\n"));
    for ran in [
        check(&["caught_up: leo = leader_leo or recent or fetch_pending"], ""),
        check(&["follower_hw: quorum_leo"], ""),
        run("check", &["find", "consumer.position > b2.leo"]),
        run("check", &["find", "b1.fetch_queue = 1"]),
    ] {
        assert_eq!((ran.code, ran.err.lines().count()), (Some(exit::BAD_INPUT), 1), "{}", ran.err);
        assert!(ran.err.contains("docs/extending.md#new-state"), "{}", ran.err);
    }
}

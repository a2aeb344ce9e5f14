//! The list of mutants is complete, and the search kills them.
//!
//! A mutant that nothing kills must be listed in `SURVIVORS` with a reason.

use std::collections::BTreeSet;

use klog_model::Protocol;
use klog_model::rules::Rules;
use klog_search::scenario::by_name;
use klog_search::system::System;
use klog_search::{Goal, Limits, search};
use xtask::rule_mutants::evaluate::{Kill, Outcome, SCENARIOS, STATES, Verdict, evaluate};
use xtask::rule_mutants::survivors::SURVIVORS;
use xtask::rule_mutants::{Mutant, page};

/// The two smallest scenarios. `cargo xtask rule-mutants` runs the larger ones too.
const QUICK: &[&str] = SCENARIOS.split_at(2).0;

fn limits() -> Limits {
    Limits { states: Some(STATES), ..Limits::default() }
}

#[test]
fn every_rule_has_mutants_and_every_mutant_a_name_of_its_own() {
    let mutants = Mutant::all();
    let names: BTreeSet<&str> = mutants.iter().map(|mutant| &mutant.name[..]).collect();
    assert_eq!(names.len(), mutants.len());
    for rule in Rules::TABLE {
        let others =
            mutants.iter().filter(|mutant| mutant.rule == rule.alias && !mutant.is_equivalent());
        assert!(others.count() >= 1, "{}", rule.name);
    }
    for name in ["joins/join.follower.leo/none", "readable/result/leo", "refused/result/void"] {
        assert!(names.contains(name), "{name}");
    }
}

#[test]
fn equivalent_mutants_are_recognized() {
    let is_equivalent = |name: &str| {
        let mutant = Mutant::all().into_iter().find(|mutant| mutant.name == name);
        mutant.expect("a mutant").is_equivalent()
    };
    assert!(is_equivalent("readable/leo/zero") && is_equivalent("restarts_fetcher/result/true"));
    assert!(!is_equivalent("readable/hw/zero") && !is_equivalent("restarts_fetcher/result/not"));
}

#[test]
fn every_listed_survivor_exists_and_is_listed_once() {
    let mutants = Mutant::all();
    let mut names = BTreeSet::new();
    for name in SURVIVORS.iter().flat_map(|&(names, ..)| names) {
        assert!(mutants.iter().any(|mutant| mutant.name == *name), "{name}");
        assert!(names.insert(name), "{name} is listed twice");
    }
}

#[test]
fn a_survivor_without_a_reason_and_a_reason_without_a_survivor_are_unexpected() {
    // Only the kind of an outcome matters here, so its scenario and number of steps are arbitrary.
    // The mutant `listed` is in `SURVIVORS`, and `rule/result/not` is not.
    let verdict = |name: &str, outcome| Verdict::new("rule", name, outcome);
    let survives = || Outcome::Survives { differs: ("lag", 3), cut: Vec::new() };
    let killed = || Outcome::Noticed("lag", Kill::Panicked("no".into(), 1));
    let (listed_names, ..) = SURVIVORS[0];
    let listed = listed_names[0];

    assert!(verdict("rule/result/not", survives()).is_unexpected());
    assert!(verdict(listed, killed()).is_unexpected());
    let good = [verdict(listed, survives()), verdict("rule/result/not", killed())];
    assert!(!good.iter().any(Verdict::is_unexpected));

    // A mutant that no scenario exercises is acceptable, whether it is listed or not.
    let never = [verdict(listed, Outcome::NeverAsked), verdict("rule", Outcome::NeverAsked)];
    assert!(!never.iter().any(Verdict::is_unexpected));
    assert!(!page::human(&good).contains("UNEXPECTED"));
}

/// The asserted kill counts leave a margin. A new property may kill some mutants first, which
/// lowers the counts for the other kinds of kill.
#[test]
#[ignore = "slow"]
fn the_quick_scenarios_kill_hundreds_of_mutants_and_no_listed_survivor() {
    // Every mutant is on the page of results, and none that is listed as a survivor is killed.
    let verdicts: Vec<_> =
        Mutant::all().iter().map(|mutant| evaluate(mutant, QUICK, &limits())).collect();
    let page = page::markdown(&verdicts);
    let mut kills = Vec::new();
    for verdict in &verdicts {
        let name = verdict.name.as_str();
        assert!(page.contains(&format!("\n| `{name}` |")), "{name} is not on the page");
        match &verdict.fate {
            // A larger scenario may still kill this mutant.
            Outcome::Survives { .. } => continue,
            Outcome::Noticed(_, kill) => kills.push((name, kill)),
            _ => {}
        }
        assert!(!verdict.is_unexpected(), "listed as a survivor: {verdict:?}");
    }

    // Each way to kill a mutant contributes: safety, progress, and a state that is not reached.
    assert!(kills.len() >= 335, "only {} kills", kills.len());
    let count = |by: fn(&Kill) -> bool| kills.iter().filter(|(_, kill)| by(kill)).count();
    assert!(count(|kill| matches!(kill, Kill::Broken(Goal::Violate(_), _))) >= 120);
    assert!(count(|kill| matches!(kill, Kill::Broken(Goal::Lose(_), _))) >= 10);
    assert!(count(|kill| matches!(kill, Kill::Unseen(_))) >= 40);
    for name in ["admits/isr/one-more", "fence/result/none", "takes/result/one-more"] {
        assert!(kills.iter().any(|(killed, _)| *killed == name), "{name} survives");
    }
}

#[test]
fn known_mutants_violate_the_property_that_guards_their_rule() {
    let mutants = Mutant::all();
    // Each row has a mutant, a scenario, and a property that the mutant violates in that scenario.
    for (name, scenario, property) in [
        ("waits/acks/none", "timeout", "candidates-complete"),
        ("decides/waiting.offset/one-more", "timeout", "can-settle"),
        ("verdict/result/other", "timeout", "refused-writes-nothing"),
        ("readable/hw/one-less", "timeout", "end-offset-kept"),
        ("settles/image/one-more", "timeout", "isr-sound"),
        ("readable/result/leo", "fast-failover", "consistent-read"),
        ("begin_epoch/cache/empty", "fast-failover", "epochs-ordered"),
        ("hw_at_start/hw/one-more", "fast-failover", "hw-in-log"),
        ("begins_epoch/was/one-more", "fast-failover", "one-leader-per-epoch"),
    ] {
        let rules = mutants.iter().find(|mutant| mutant.name == name).expect("a mutant").rules();
        let protocol = Protocol::klog().with_own("mutant", move |own| *own = rules.clone());
        let system = System::new(protocol, by_name(scenario).expect("a scenario").bounds);
        let goal = Goal::of(property).expect("a property");
        let found = search(&system.into(), Some(goal), &limits());
        assert!(found.path(goal).is_some(), "{name} does not violate {property}");
    }
}

//! Compares the answers of `check find` with the states of full interleaving.

use std::cell::RefCell;
use std::collections::BTreeSet;

use clap::Parser;
use klog_trace::ClusterView;
use klog_verify::rule::reductions::HIDDEN_FIELDS;
use levelwise::fingerprint::of_value;
use serde_json::{Value, json};

use super::*;
use crate::model_args::ModelArgs;

/// A limit that no search in these tests reaches.
const ALL_STATES: usize = 1 << 22;

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    model: ModelArgs,
}

struct Cluster {
    protocol: Protocol,
    merged: Scope,
}

impl Cluster {
    fn of(flags: &str) -> Self {
        let flags = Flags::parse_from(format!("find {flags}").split(' '));
        let (_, protocol, bounds) = flags.model.question().resolve().unwrap();
        Self { protocol, merged: bounds.into() }
    }

    fn states(&self, interleaving: Interleaving) -> Vec<ClusterView> {
        let mut scope = self.merged.clone();
        scope.bounds.interleaving = interleaving;
        let side = ModelSide::new(&protocol_spec(&self.protocol), "custom", scope).unwrap();

        let states = RefCell::new(Vec::new());
        let result = CachingNavigator::new(side).find(&[], ALL_STATES, &|view| {
            states.borrow_mut().push(view.clone());
            false
        });
        assert!(matches!(result, SearchResult::Exhausted(_)));
        states.into_inner()
    }

    fn question<'a>(&'a self, predicate: &'a Predicate) -> Question<'a> {
        Question {
            predicate,
            protocol: &self.protocol,
            scenario: "custom",
            max_states: ALL_STATES,
            searched: Cell::new(0),
        }
    }

    fn finds(&self, predicate: &Predicate) -> bool {
        is_true(&self.question(predicate).answer(std::slice::from_ref(&self.merged)).unwrap())
    }

    fn finds_with_merged_steps(&self, predicate: &Predicate) -> bool {
        is_true(&self.question(predicate).search(std::slice::from_ref(&self.merged)).unwrap())
    }
}

fn is_true(answer: &Answer) -> bool {
    assert!(!matches!(answer, Answer::Bounded(_)));
    matches!(answer, Answer::True(..))
}

/// Lists the comparisons that are true in a state, such as `b2.role.epoch = 0`.
fn facts(view: &ClusterView) -> Vec<String> {
    let mut facts = Vec::new();
    for (id, broker) in (1..).zip(&view.brokers) {
        add_facts(&format!("b{id}"), &json!(broker), &mut facts);
    }
    add_facts("controller", &json!(view.controller), &mut facts);
    facts.retain(|fact| Predicate::parse(fact).is_ok());
    facts
}

fn add_facts(path: &str, value: &Value, facts: &mut Vec<String>) {
    match value {
        Value::Object(fields) => {
            for (name, field) in fields {
                add_facts(&format!("{path}.{name}"), field, facts);
            }
        }
        Value::Array(items) => {
            facts.push(format!("{path}.len = {}", items.len()));
            for (index, item) in items.iter().enumerate() {
                add_facts(&format!("{path}[{index}]"), item, facts);
            }
        }
        Value::Null => facts.push(format!("{path} = none")),
        Value::String(word) => facts.push(format!("{path} = {word}")),
        _ => facts.push(format!("{path} = {value}")),
    }
}

/// Draws a question that is true in few states or in none: most of its facts are those of one
/// state, and the others those of a second.
fn random_question(states: &[ClusterView], seed: u64) -> Predicate {
    let draw = |choice: u64, count: usize| of_value(&choice, seed) as usize % count;
    let of_states = [0, 1].map(|choice| facts(&states[draw(choice, states.len())]));

    let mut chosen = Vec::new();
    for choice in 2..14 {
        let facts = &of_states[usize::from(choice > 10)];
        chosen.push(facts[draw(choice, facts.len())].as_str());
    }
    Predicate::parse(&chosen.join(" and ")).unwrap()
}

/// Returns how many questions are true, how many are false, and how many merged steps get wrong.
fn compare_random_questions(flags: &str, count: u64) -> [usize; 3] {
    let cluster = Cluster::of(flags);
    let states = cluster.states(Interleaving::Full);

    let mut counts = [0; 3];
    for seed in 0..count {
        let predicate = random_question(&states, seed);
        let is_true = states.iter().any(|view| predicate.holds(view));
        assert_eq!(cluster.finds(&predicate), is_true, "{flags}: {predicate}");

        counts[usize::from(!is_true)] += 1;
        if is_true && !cluster.finds_with_merged_steps(&predicate) {
            counts[2] += 1;
        }
    }
    counts
}

/// Requires both interleavings to reach the same states, apart from the hidden fields. No predicate
/// on the other fields can then tell them apart.
fn compare_states(flags: &str) {
    let cluster = Cluster::of(flags);
    assert!(!may_hide_states(&cluster.protocol, &cluster.merged), "{flags}");

    let [merged, full] = [Interleaving::Merged, Interleaving::Full].map(|interleaving| {
        cluster.states(interleaving).iter().map(visible).collect::<BTreeSet<_>>()
    });
    assert!(merged == full, "{flags}: {} and {} states", merged.len(), full.len());
}

fn visible(view: &ClusterView) -> u64 {
    assert_eq!(HIDDEN_FIELDS, ["partition_epoch", "checks", "late_report"]);
    let mut brokers = view.brokers.clone();
    for broker in &mut brokers {
        broker.partition_epoch = 0;
        broker.checks = None;
        broker.late_report = None;
    }
    of_value(&(brokers, &view.controller, &view.ghost), 0)
}

#[test]
fn a_follower_is_found_with_a_partition_epoch_that_only_its_leader_needs() {
    let cluster = Cluster::of("--records 1 --lag-checks 1");
    let text = "some broker: is = follower and epoch = 0 and partition_epoch > 0";
    let predicate = Predicate::parse(text).unwrap();
    assert!(!cluster.finds_with_merged_steps(&predicate));

    let answer = cluster.question(&predicate).answer(std::slice::from_ref(&cluster.merged));
    assert!(matches!(answer, Ok(Answer::True(_, path)) if path.len() == 3));
}

#[test]
fn random_questions_get_the_answers_of_full_interleaving() {
    let [true_ones, false_ones, hidden] =
        compare_random_questions("--records 1 --lag-checks 1 --protocol plain-isr", 24);
    assert!(true_ones > 0 && false_ones > 0 && hidden > 0, "{true_ones} {false_ones} {hidden}");
}

#[test]
#[ignore = "slow"]
fn many_random_questions_get_the_answers_of_full_interleaving() {
    for flags in [
        "--records 1 --lag-checks 1",
        "--records 1 --moves 1",
        "--records 1 --crashes 1",
        "--records 1 --fences 1 --min-isr 2",
        "--records 1 --shutdowns 1 --protocol kafka-4.x",
        "--records 1 --crashes 1 --protocol kafka-0.10",
        "--records 1 --moves 1 --rule=bumps_leader_epoch:false",
    ] {
        let [true_ones, false_ones, hidden] = compare_random_questions(flags, 100);
        println!("{flags}: {true_ones} true, {false_ones} false, {hidden} hidden by merged steps");
        assert!(true_ones > 0 && false_ones > 0, "{flags}");
    }
}

#[test]
fn merged_steps_hide_no_other_field() {
    compare_states("--records 1 --lag-checks 1");
    compare_states("--records 1 --crashes 1");
}

#[test]
#[ignore = "slow"]
fn merged_steps_hide_no_other_field_after_any_failure() {
    for protocol in ["klog", "plain-isr", "kafka-4.x"] {
        for min_isr in [1, 2] {
            let cluster = format!("--protocol {protocol} --min-isr {min_isr} --records 1");
            for failure in ["moves", "crashes", "power-losses", "shutdowns", "fences", "lag-checks"]
            {
                compare_states(&format!("{cluster} --{failure} 1"));
            }
        }
    }
}

#[test]
fn the_limit_is_for_all_searches_together() {
    let cluster = Cluster::of("--brokers 2 --records 1 --crashes 1");
    let never = Predicate::parse_among("b1.hw = 9", 2).unwrap();
    let question = Question { max_states: 90, ..cluster.question(&never) };

    let scopes = vec![cluster.merged.clone(); 3];
    assert!(matches!(question.answer(&scopes), Ok(Answer::Bounded(90))));
    assert_eq!(question.searched.get(), 90);
}

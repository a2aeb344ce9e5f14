//! Tests the comparison of lines, and the laws that it assumes.

use std::collections::BTreeSet;
use std::sync::Mutex;

use klog_model::rules::Knowledge;
use klog_search::Limits;
use klog_search::walks::{SOME_WRONG_DISKS, Sizes, Walks};
use klog_support::sized;
use levelwise::walks::Random;

use super::*;
use crate::rule::facts::knowledge;
use crate::rule::forms::Form;

fn comparison(line: &str) -> Comparison {
    Comparison::of(line, &Protocol::plain()).expect(line)
}

/// The example of each case, with a star if the case is large.
fn examples(line: &str) -> Vec<String> {
    let star = |case: Case| format!("{}{}", case.example, if case.is_large() { " *" } else { "" });
    comparison(line).cases(true).into_iter().map(star).collect()
}

#[test]
fn a_line_that_equals_its_rule_has_no_case() {
    for form in Form::all() {
        let line = format!("{}: {}", form.name, form.correct);
        assert_eq!(examples(&line), [""; 0], "{line}");
    }
    for line in [
        "joins: eligible and leo >= max(hw, epoch_start)",
        "joins: leo >= hw and leo >= epoch_start and state = active and broker_epoch = registered",
        "hw_may_move: 2 * isr + 1 > min_isr + min_isr",
        "completion_error: if maximal < min_isr then 20 else 0",
        "readable: min(hw, leo)",
        "truncation_on_following: max(log_end, hw)",
        "caught_up: recent or leo >= leader_leo",
    ] {
        assert_eq!(examples(line), [""; 0], "{line}");
    }
    // Without the laws, a high watermark could be past the log end.
    assert_eq!(comparison("readable: min(hw, leo)").cases(false)[0].example, "hw = 1, leo = 0");
}

#[test]
fn each_branch_that_differs_is_a_case_with_its_smallest_facts() {
    for (line, expected) in [
        ("truncation_on_following: min(leo, hw + 3)", &["leo = 4, hw = 0 *"][..]),
        ("truncation_on_following: max(leo - 1, hw)", &["leo = 1, hw = 0"]),
        ("hw_at_start: if leo = 4000 then leo else hw", &["hw = 0, leo = 4000 *"]),
        ("is_retry: sequence < next", &["sequence = 0, next = 6 *"]),
        ("responds_before_commit: error = 95", &["error = 95"]),
        ("may_register: state != active", &["state = shutting-down"]),
        ("last_epoch: if latest = none then 0 else latest", &["latest = none"]),
        ("may_delete: to < hw or to > 30", &["to = 0, hw = 0", "to = 31, hw = 0 *"]),
    ] {
        assert_eq!(examples(line), expected, "{line}");
    }
}

#[test]
fn a_line_that_is_not_linear_is_never_taken_for_its_rule() {
    let line = "hw_at_start: if hw * leo = 35 then leo else hw";
    assert_eq!(examples(line).last().map(String::as_str), Some(UNKNOWN_FACTS));
}

/// The evaluation of branches must agree with that of the search.
#[test]
fn the_cases_of_each_example_have_exactly_the_facts_for_which_it_differs() {
    let mut random = Random::new(0, 0);
    for form in Form::all() {
        let comparison = comparison(&format!("{}: {}", form.name, form.example));
        let cases = comparison.cases(false);
        assert!(!cases.is_empty(), "{}", form.name);

        for _ in 0..100 {
            let draw = |variable: &Variable| {
                let (least, greatest) = variable.range();
                let usual = if variable.name == "error" { 110 } else { 4 };
                least + random.below((greatest.unwrap_or(usual) - least + 1) as usize) as i64
            };
            let values: Vec<i64> = comparison.variables.iter().map(draw).collect();
            let fact = |index| {
                let mut facts = comparison.variables.iter().zip(&values);
                let (variable, value) = facts.find(|(fact, _)| fact.index == index).unwrap();
                assert_eq!(variable.encode(&variable.decode(*value)), *value);
                variable.decode(*value)
            };

            let answer = comparison.changed.formula.value(&fact);
            let differs = !comparison.are_same(&answer, &comparison.unchanged.value(&fact));
            let mut regions = cases.iter().flat_map(|case| &case.regions);
            let is_in_a_case = regions.any(|region| region.iter().all(|sum| sum.at(&values) <= 0));
            assert_eq!(is_in_a_case, differs, "{} at {values:?}", form.name);
        }
    }
}

/// Returns the correct line of a rule, which notes each law that its facts break.
fn checking_laws(form: &'static Form, broken: &Arc<Mutex<BTreeSet<String>>>) -> Line {
    let facts = form.facts().chain(form.further_facts()).enumerate();
    let variables: Vec<_> = facts.map(|(index, fact)| Variable::of(form, index, fact)).collect();
    let names: Vec<&str> = variables.iter().map(|variable| variable.name).collect();
    let parse = |law: String| (form.parse(&law, Type::Bool).expect(&law), law);
    let laws: Vec<_> = laws::about(form, &names).into_iter().map(parse).collect();

    let seen = Mutex::new(BTreeSet::new());
    let broken = Arc::clone(broken);
    let watcher = move |decision: &Decision<'_>, facts: &[&dyn Fact], _: &Value| {
        let fact = |index| decision.fact(facts, index);
        let encode = |variable: &Variable| variable.encode(&fact(variable.index));
        let values: Vec<i64> = variables.iter().map(encode).collect();
        if !seen.lock().unwrap().insert(values.clone()) {
            return;
        }

        let mut broken = broken.lock().unwrap();
        for (_, law) in laws.iter().filter(|(law, _)| law.value(&fact) != Value::Bool(true)) {
            broken.insert(format!("{}: {law}", form.name));
        }
        for (variable, value) in variables.iter().zip(values) {
            let (least, greatest) = variable.range();
            if !(least..=greatest.unwrap_or(i64::MAX)).contains(&value) {
                broken.insert(format!("{}: {} = {value}", form.name, variable.name));
            }
        }
    };
    let line = Line::parse(&format!("{}: {}", form.name, form.correct)).unwrap();
    Line { watcher: Some(Arc::new(watcher)), ..line }
}

/// Walks under these rules, and returns the laws that were broken.
fn broken_laws(protocol: Protocol, count: u64) -> BTreeSet<String> {
    let broken = Arc::default();
    let forms = Form::all().filter(|form| form.further_facts().chain(form.facts()).count() > 0);
    let lines: Vec<_> = forms.map(|form| Arc::new(checking_laws(form, &broken))).collect();
    let replaced = protocol.replaced_rules();
    let is_unchanged = replaced.is_empty();

    let protocol = protocol.with_own("checked", move |rules| {
        for line in lines.iter().filter(|line| !replaced.contains(&line.rule())) {
            (line.form.install)(rules, line);
            let declared: Vec<Knowledge> =
                line.form.further_facts().filter_map(|(fact, ..)| knowledge(fact)).collect();
            for knowledge in declared {
                if !rules.reads(knowledge) {
                    rules.declare(line.rule(), knowledge);
                }
            }
        }
    });
    let walks = Walks {
        protocol,
        scopes: Sizes::BESIDE_SEARCHES.draw(0, &|bounds| bounds, SOME_WRONG_DISKS),
        only: None,
        checks: klog_search::Checks::Safety,
        seeks_any_loss: false,
        unchanged: Some(Protocol::plain()),
        aim: Aim::default(),
        seed: 0,
        count,
    };
    let walked = walks.take(&Limits::default());
    assert!(walked.reach.walks == count || !is_unchanged, "{walked:?}");
    broken.lock().unwrap().clone()
}

#[test]
#[ignore = "slow"]
fn the_unchanged_rules_obey_every_law_and_a_fault_does_not() {
    assert_eq!(broken_laws(Protocol::plain(), sized(2_000, 20_000)), BTreeSet::new());

    let past_the_end = names::protocol("klog+(follower_hw: answered + 1)").unwrap();
    let broken = broken_laws(past_the_end, 500);
    assert!(broken.contains("readable: not (hw > leo)"), "{broken:?}");
}

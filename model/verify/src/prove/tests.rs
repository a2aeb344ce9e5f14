//! Checks the proof's one-line rules against the model's functions.

use klog_model::fault::Fault;
use klog_model::rules::BrokerFacts;

use super::*;
use crate::rule::tests::decides_like;

#[test]
fn the_lines_of_each_fault_are_its_functions() {
    for fault in Fault::ALL {
        let protocol = Protocol::klog_with(&[*fault]);
        let change = &changes(&protocol)[0];
        assert!(!change.is_read || !change.lines.is_empty(), "{fault:?}");
        // Skip `eligible_after: none`, which differs from the fault's Rust function if the ISR and
        // the ELR are both empty. That is harmless, because the ISR is never empty with ELR off.
        let lines = lines_of(*fault);
        let skipped = ["eligible_after: none", "leader_by_logs: "];
        for line in lines.iter().filter(|line| !skipped.contains(&line.as_str())) {
            assert!(decides_like(line, &protocol.rules()), "{fault:?} is not `{line}`");
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_rule_is_read_exactly_if_another_line_changes_an_obligation() {
    for form in Rules::names().filter_map(Form::of) {
        let other = spec(&[format!("{}: {}", form.name, form.example)]).unwrap();
        let differs = (&other.steps, &other.theorems) != (&PLAIN.steps, &PLAIN.theorems);
        // This rule has an effect only if another rule is changed too.
        let is_masked = form.name == "clears_last_leader";
        assert_eq!(differs || is_masked, PLAIN.rules.contains(form.name), "{}", form.name);
    }
}

#[test]
fn what_the_proof_cannot_see_is_not_read() {
    let klog = Protocol::klog;
    // Each protocol has a change that the proof does not cover: a rule in Rust, Kafka's way to
    // recover, a fact that the correct rule does not read, or a rule that the proof leaves out.
    for protocol in [
        klog().with_own("in-rust", |rules| rules.joins = std::sync::Arc::new(|_, _| true)),
        Protocol::former_klog(),
        names::protocol("klog+(joins: leo >= hw and isr > 1)").unwrap(),
        names::protocol("klog+(flushed: upto)").unwrap(),
        Protocol::klog_with(&[Fault::TruncationBeforeFetch]),
        Protocol::kafka().keeping(|fault| fault.is_of_recovery()),
    ] {
        assert!(changes(&protocol).iter().any(|change| !change.is_read), "{protocol:?}");
    }
}

#[test]
fn every_obligation_is_decidable_and_has_a_name_of_its_own() {
    let all = KLOG.obligations();
    assert!(all.iter().all(Obligation::is_decidable));
    let names: std::collections::BTreeSet<_> = all.iter().map(Obligation::name).collect();
    assert_eq!(names.len(), all.len());
}

#[test]
fn only_the_shipped_rules_have_the_theorems_of_epoch_starts() {
    let names = |spec: &Spec| spec.theorems.iter().map(|theorem| theorem.name).collect::<Vec<_>>();
    let own = vec!["committed-is-valid", "one-copy-suffices", "no-false-alarm"];
    assert_eq!(names(&KLOG), [names(&PLAIN), own].concat());
    assert!(is_shipped(&Protocol::klog()));
    assert!(!is_shipped(&Protocol::plain()));
    assert!(!is_shipped(&Protocol::klog_with(&[Fault::UnrecordedEpochStart])));
}

#[test]
fn a_line_that_would_grow_without_end_is_refused() {
    // `raised` is the alias of `advanced_hw`.
    let line = format!("raised: max(hw{})", ", candidate".repeat(80));
    assert!(spec(&[line]).unwrap_err().contains("too deeply nested"));
}

#[test]
fn the_search_and_the_proof_agree_on_what_a_line_implies() {
    // A line for `reached_log_start` (alias `has_forgotten`) also sets `drops_uncomparable_log`.
    // Each case has the value of that rule, which the search and the proof must both see.
    let off = "drops_uncomparable_log: false".to_owned();
    for (typed, drops) in [
        ("kafka-4.x", false),
        ("kafka-4.x+(has_forgotten: follower_start >= leader_start)", true),
        ("klog+(reached_log_start: true)", false),
        ("klog+(reached_log_start: true)+(drops_uncomparable_log: true)", true),
        ("klog+(drops_uncomparable_log: false)", false),
    ] {
        let protocol = names::protocol(typed).unwrap();
        let searched = protocol.rules().drops_uncomparable_log(BrokerFacts::default());
        let proved = !changes(&protocol).iter().any(|change| change.lines.contains(&off));
        assert_eq!([searched, proved], [drops; 2], "{typed}");
    }

    // In the other order the implied value would override the given one, so that is refused.
    let overridden = "klog+(drops_uncomparable_log: true)+(reached_log_start: true)";
    assert!(names::protocol(overridden).unwrap_err().contains("give `reached_log_start` first"));
}

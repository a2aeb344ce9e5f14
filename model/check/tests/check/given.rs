//! A pass is about the faults, the rules and the properties that the user has asked for.

use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

use klog_model::Protocol;
use klog_model::fault::Fault;
use klog_search::report::{self, Job};
use klog_search::{Checks, Files, Limits};
use klog_support::{exit, run, run_in, unwrapped};
use klog_trace::property::{Kind, Property};
use klog_verify::names;
use klog_verify::rule::facts::Gives;
use klog_verify::rule::forms::Form;
use klog_verify::rule::reading::expression;
use klog_verify::sweep::Sweep;
use serde_json::Value;
use tempfile::tempdir;

/// Runs `check run` with these flags and rules. Returns the exit code and all output.
fn check(flags: &str, rules: &[&str]) -> (i32, String) {
    let mut arguments: Vec<&str> = ["run"].into_iter().chain(flags.split_whitespace()).collect();
    arguments.extend(rules.iter().flat_map(|rule| ["--rule", rule]));
    let ran = run("check", &arguments);
    (ran.code.expect("it exits"), unwrapped(&(ran.out + &ran.err)))
}

/// Requires this exit code, and these words in the output.
#[track_caller]
fn expect(flags: &str, rules: &[&str], code: i32, words: &str) {
    let (its_code, said) = check(flags, rules);
    assert!(its_code == code && said.contains(words), "{flags} {rules:?}: {its_code}, {said}");
}

// ---- The rule that was given is the one that was searched ----

/// Returns the rule's example or, if the seed says so, the opposite of the correct rule.
fn changed_expression(form: &Form, seed: u64) -> String {
    // The search refuses the opposite of a rule that fences by epoch.
    let can_negate = matches!(form.gives, Gives::Truth) && !form.name.ends_with("is_current");
    let drawn = BuildHasherDefault::<DefaultHasher>::default().hash_one((form.name, seed));
    if can_negate && drawn.is_multiple_of(2) {
        return format!("not ({})", form.correct);
    }
    form.example.to_owned()
}

/// Whether one of the searches that `check run` makes for this protocol asks the rule.
fn is_asked(protocol: &Protocol, rule: &str) -> bool {
    let sweep =
        Sweep { protocol: protocol.clone(), only: None, checks: Checks::Safety, symmetry: true };
    let stages = sweep.stages(&|bounds| bounds, None);
    let searches = stages.iter().filter(|stage| stage.walks.is_none());
    let jobs: Vec<Job> = searches.map(|stage| sweep.job(stage, &[])).collect();

    [300, 10_000, 1_000_000].into_iter().any(|states| {
        let limits = Limits { states: Some(states), ..Limits::default() };
        jobs.iter().any(|job| {
            let run = report::run(job, &limits, &Files::default()).expect("it needs no files");
            run.asked.contains(&rule)
        })
    })
}

fn require_asked(forms: impl Iterator<Item = &'static Form>, seed: u64) {
    let mut unasked = Vec::new();
    for form in forms {
        let changed = changed_expression(form, seed);
        // klog elects by logs instead, so a change to this rule is vacuous there.
        let base = if form.name == "may_elect_last_leader" { "kafka-4.x" } else { "klog" };
        let protocol = names::protocol(&format!("{base}+({}: {changed})", form.name)).unwrap();
        assert_eq!(expression(&protocol, form), Some(changed));
        assert!(protocol.changed_rules().contains(&form.name), "{}", form.name);

        if !is_asked(&protocol, form.name) {
            unasked.push(form.name);
        }
    }
    assert!(unasked.is_empty(), "no search asks {unasked:?}");
}

#[test]
fn the_search_asks_a_changed_safeguard() {
    let names = ["replicas_object", "records_epoch_starts", "knows_horizon", "notices_rollback"];
    require_asked(names.into_iter().map(|name| Form::of(name).unwrap()), 0);
}

#[test]
#[ignore = "slow"]
fn the_search_asks_every_rule_that_a_line_can_change() {
    require_asked(Form::all(), 0);
}

#[test]
fn a_change_to_a_safeguard_keeps_the_safeguards_in_any_order() {
    let rule = "(records_epoch_starts: false)";
    for (spelling, keeps_them) in [
        (format!("klog+{rule}"), true),
        (format!("klog+{rule}+truncate-to-hw"), true),
        (format!("klog+truncate-to-hw+{rule}"), true),
        ("klog+obey-any-leader".into(), true),
        ("klog+truncate-to-hw".into(), false),
        (format!("plain-isr+{rule}"), false),
        (format!("kafka-4.x+{rule}"), false),
    ] {
        let protocol = names::protocol(&spelling).unwrap();
        assert_eq!(protocol.rule_set().has_safeguards(), keeps_them, "{spelling}");
    }
}

#[test]
fn a_resumed_search_knows_what_was_asked_before_it() {
    let folder = tempdir().unwrap();
    let search = |rule, more: [&str; 2]| {
        let flags = ["run", "--records=1", "--crashes=1", "--rule", rule, more[0], more[1]];
        run_in(folder.path(), "check", &flags).code
    };
    for (rule, kept, code) in
        [("hw_at_restart: 0", "one", exit::OK), ("may_delete: true", "other", exit::VACUOUS)]
    {
        assert_eq!(search(rule, ["--checkpoint", kept]), Some(code), "{rule}");
        assert_eq!(search(rule, ["--resume", kept]), Some(code), "{rule}");
    }
}

// ---- No fault is dropped ----

#[test]
fn two_faults_are_accepted_only_if_both_are_in_force() {
    let mut refused = 0;
    let pairs = Fault::ALL.iter().flat_map(|one| Fault::ALL.iter().map(|other| (*one, *other)));
    for (one, other) in pairs {
        let protocol = Protocol::plain().with_faults(&[one, other]);
        let is_in_force = |(rule, line): &(&str, &str)| match Form::of(rule) {
            Some(form) => expression(&protocol, form).as_deref() == Some(line),
            None => one == other || other.info().lines.iter().all(|(its, _)| its != rule),
        };
        let is_accepted = klog_verify::in_force::require_every_fault(&protocol).is_ok();
        let has_both = one.info().lines.iter().all(is_in_force) || other.combines().contains(&one);
        assert_eq!(is_accepted, has_both, "{one:?}, {other:?}");
        refused += usize::from(!is_accepted);
    }
    assert!(refused > 0);
}

// ---- No property is silently left out ----

#[test]
fn a_pass_checks_or_names_each_invariant_that_can_be_asked_for() {
    let bounds = "--records 1 --checkpoints 1 --acks 0 --acks 1 --acks all";
    for protocol in ["klog", "kafka-4.x", "klog --elr off", "full-klog --rule=readable:hw"] {
        let flags = format!("{bounds} --protocol {protocol}");
        let (code, said) = check(&format!("{flags} --format json"), &[]);
        assert_eq!(code, exit::OK, "{said}");
        let document: Value = serde_json::from_str(&said).expect(&said);
        let rows = document["runs"][0]["properties"].as_array().unwrap();
        let answer = document["answers"][0].as_str().unwrap();

        for property in Property::ALL.iter().filter(|property| property.kind() == Kind::Always) {
            let id = property.id();
            // `one-copy-suffices` includes this one.
            let by =
                if *property == Property::NoStaleTruncation { "one-copy-suffices" } else { id };
            if rows.iter().all(|row| row["id"] != id && row["id"] != by) && !answer.contains(id) {
                let alone = format!("{flags} --property {id}");
                expect(&alone, &[], exit::VACUOUS, "has nothing to check");
            }
        }
        assert!(answer.contains("Progress was not checked"), "{answer}");
    }
}

#[test]
#[ignore = "slow"]
fn without_the_elr_a_harmless_rule_passes_and_a_harmful_one_does_not() {
    expect("--elr off", &["truncation_on_following: hw"], exit::VIOLATION, "Cause: Your rule");
    let flags = "--elr off --brokers 2 --records 1";
    expect(flags, &["hw_at_restart: 0"], exit::OK, "power losses were NOT tried");
}

// ---- No merged step hides what a rule can see ----

#[test]
fn full_interleaving_delivers_a_stale_message_to_a_changed_rule() {
    let states = |flags: &str, rule| {
        let (_, said) = check(&format!("{flags} --interleaving full --format json"), &[rule]);
        let document: Value = serde_json::from_str(&said).expect(&said);
        document["runs"][0]["unique"].as_u64().unwrap()
    };
    // Each rule is the correct one, so only the messages that are kept add states.
    for (flags, rule) in [
        ("--records 1 --moves 2", "after_failed_fetch: before"),
        ("--records 1 --lag-checks 1 --resets 1", "version_is_current: made >= mine"),
    ] {
        let flags = format!("{flags} --no-symmetry");
        assert!(states(&flags, rule) > states(&flags, "hw_at_start: hw"), "{rule}");
    }
}

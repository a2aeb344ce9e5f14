//! The output of `cargo xtask rule-mutants`: what kills each mutant, or why nothing does.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use super::evaluate::{ALSO_LEFT_OUT, Kill, LARGE, LEFT_OUT, Outcome, STATES, Verdict};
use super::survivors::{Assessment, reason};
use klog_search::Goal;
use klog_search::text::thousands;

const HEAD: &str = "\
# Mutants of the specification

Each rule of `model/src/rules.rs::Rules` with one argument, or its result, mutated, and
what kills the mutant. Printed by `cargo xtask rule-mutants --format markdown`.

A name is rule, site and operator: `readable/result/leo` returns the argument `leo`, and
`joins/join.hw/zero` passes the rule a high watermark of 0. Scenarios run smallest first, each
checking safety, then witnesses, then progress; the table shows the first kill. A mutant is *not
covered* if no scenario calls the rule with an input on which it differs.

A survivor is assessed as *no difference* (another rule compensates, or the case cannot occur),
*safe* (it breaks no guarantee of the protocol) or *WEAK* (the suite should kill it). The
reasons are in `tests/xtask/src/rule_mutants/survivors.rs::SURVIVORS`.
";

/// Returns the result in words, and the scenario that shows it.
fn describe(verdict: &Verdict) -> (String, &'static str) {
    match &verdict.fate {
        Outcome::Noticed(scenario, kill) => (kill.to_string(), scenario),
        Outcome::Same => ("equivalent".into(), "-"),
        Outcome::NeverAsked => ("not covered".into(), "-"),
        Outcome::Survives { differs: (scenario, steps), cut: bounded } => {
            let what = if bounded.is_empty() {
                format!("survives; differs after step {steps}")
            } else {
                let bounded = bounded.join(", ");
                format!("survives; differs after step {steps}; bounded in {bounded}")
            };
            (what, scenario)
        }
    }
}

fn survives(verdict: &Verdict) -> bool {
    matches!(verdict.fate, Outcome::Survives { .. })
}

/// The totals, in one sentence.
pub fn summary(verdicts: &[Verdict]) -> String {
    let count = |selected: fn(&Outcome) -> bool| {
        verdicts.iter().filter(|verdict| selected(&verdict.fate)).count()
    };
    let rules: BTreeSet<&str> = verdicts.iter().map(|verdict| verdict.rule).collect();
    let same = count(|outcome| *outcome == Outcome::Same);
    let killed = count(|outcome| matches!(outcome, Outcome::Noticed(..)));
    let killed_by = |selected: fn(&Kill) -> bool| {
        let is_selected = |verdict: &&Verdict| match &verdict.fate {
            Outcome::Noticed(_, kill) => selected(kill),
            _ => false,
        };
        verdicts.iter().filter(is_selected).count()
    };
    format!(
        "{} mutants of {} rules: {killed} killed (by safety {}, by a witness {}, by progress {}, \
         by a panic {}), {} not covered, {} survive; {same} more are equivalent to their rule",
        verdicts.len() - same,
        rules.len(),
        killed_by(|kill| matches!(kill, Kill::Broken(Goal::Violate(_), _))),
        killed_by(|kill| matches!(kill, Kill::Unseen(_))),
        killed_by(|kill| matches!(kill, Kill::Broken(Goal::Lose(_), _))),
        killed_by(|kill| matches!(kill, Kill::Panicked(..))),
        count(|outcome| *outcome == Outcome::NeverAsked),
        count(|outcome| matches!(outcome, Outcome::Survives { .. })),
    ) + &weak(verdicts)
}

/// Formats the part of the summary that counts the surviving mutants that the suite ought to kill.
fn weak(verdicts: &[Verdict]) -> String {
    let is_weak =
        |verdict: &Verdict| matches!(reason(&verdict.name), Some((_, Assessment::Weak, _)));
    match verdicts.iter().filter(|verdict| survives(verdict) && is_weak(verdict)).count() {
        0 => String::new(),
        weak => format!("; {weak} survivors show a weakness of the suite"),
    }
}

fn scope() -> String {
    format!(
        "Explored: each scenario of the standard suite except {} and {ALSO_LEFT_OUT}, up to {} \
         states each, which none reaches under the correct rules. Mutants not covered there also \
         run in {LARGE}, which is larger.",
        LEFT_OUT.join(", "),
        thousands(STATES),
    )
}

/// Describes each unexpected verdict in one line.
fn unexpected(verdicts: &[Verdict]) -> impl Iterator<Item = String> {
    verdicts.iter().filter(|verdict| verdict.is_unexpected()).map(|verdict| match verdict.fate {
        Outcome::Survives { .. } => format!("{} survives without a listed reason", verdict.name),
        _ => format!("{} is listed as a survivor, but does not survive", verdict.name),
    })
}

/// A plain-text table, with the survivors last.
pub fn human(verdicts: &[Verdict]) -> String {
    let mut text = String::new();
    let (survivors, others): (Vec<&Verdict>, Vec<&Verdict>) = verdicts
        .iter()
        .filter(|verdict| verdict.fate != Outcome::Same)
        .partition(|verdict| survives(verdict));
    for verdict in others.iter().chain(&survivors) {
        let (what, scenario) = describe(verdict);
        let _ = writeln!(text, "{:<46} {what:<50} {scenario}", verdict.name);
        if let Some((_, assessment, why)) = reason(&verdict.name) {
            let _ = writeln!(text, "{:<46} {}: {why}", "", assessment.word());
        }
    }

    let _ = writeln!(text, "\n{}\n{}", scope(), summary(verdicts));
    for line in unexpected(verdicts) {
        let _ = writeln!(text, "UNEXPECTED: {line}");
    }
    text
}

/// A Markdown page, with one table per outcome.
pub fn markdown(verdicts: &[Verdict]) -> String {
    let mut text = format!("{HEAD}\n{}\n\n**{}.**\n", scope(), summary(verdicts));
    let mut section = |title: &str, columns: &[&str], selected: fn(&Outcome) -> bool| {
        let _ = write!(text, "\n## {title}\n\n| {} |\n", columns.join(" | "));
        let _ = writeln!(text, "|{}", "---|".repeat(columns.len()));
        for verdict in verdicts.iter().filter(|verdict| selected(&verdict.fate)) {
            let _ = writeln!(text, "| {} |", cells(verdict, columns).join(" | "));
        }
    };

    let survived = |outcome: &Outcome| matches!(outcome, Outcome::Survives { .. });
    let killed = |outcome: &Outcome| matches!(outcome, Outcome::Noticed(..));
    section("Survived", &["mutant", "result", "scenario", "assessment", "why"], survived);
    section("Not covered", &["mutant", "assessment", "why"], |outcome| {
        *outcome == Outcome::NeverAsked
    });
    section("Killed", &["mutant", "result", "scenario"], killed);
    section("Equivalent", &["mutant"], |outcome| *outcome == Outcome::Same);
    text
}

fn cells(verdict: &Verdict, columns: &[&str]) -> Vec<String> {
    let (result, scenario) = describe(verdict);
    let (assessment, why) = match reason(&verdict.name) {
        Some((_, assessment, why)) => (assessment.word(), *why),
        None => ("-", "-"),
    };
    let cell = |column: &&str| match *column {
        "mutant" => format!("`{}`", verdict.name),
        "result" => result.clone(),
        "scenario" => scenario.to_owned(),
        "assessment" => assessment.to_owned(),
        _ => why.to_owned(),
    };
    columns.iter().map(cell).collect()
}

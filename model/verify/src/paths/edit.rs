//! Which rule a page shows, and what an edit of it does to the protocol.
//!
//! The *spelling* of a protocol joins its parts with `+`, as in
//! `plain-isr+truncate-to-hw+own:(diverging: false)`.

use klog_model::fault::Fault;
use klog_model::rules::{RuleInfo, Rules};
use klog_model::{KLOG, PLAIN, Protocol};

use super::link::StepCode;
use super::navigator::Navigator;
use crate::account::blame::Blame;
use crate::in_force::replaced_by;
use crate::names;
use crate::rule::forms::Form;
use crate::rule::reading::expression;
use crate::rule::{Line, Mistake, replaces};

/// The rule of the main question, which a page shows if nothing speaks for another.
const PRINCIPAL_RULE: &str = "truncation_on_following";

/// Returns the rule that matters most on a path: the cause of its loss, or else the last change.
pub fn focus(navigator: &dyn Navigator, path: &[StepCode]) -> &'static Form {
    let incidents = navigator.follow(path, 0).scene.history.incidents();
    let blamed =
        incidents.first().and_then(|(_, incident)| match navigator.blame(path, *incident) {
            Blame::Rules(culprits) => Form::of(culprits.rule()?),
            _ => None,
        });

    let changed = || changed_rules(navigator.protocol()).first().copied();
    blamed.or_else(changed).or(Form::of(PRINCIPAL_RULE)).expect("the principal rule has a line")
}

/// Returns the rules that the added faults and lines replace.
pub fn changed_rules(protocol: &Protocol) -> Vec<&'static Form> {
    protocol.added().iter().flat_map(|part| replaced_by(part)).filter_map(Form::of).collect()
}

/// Returns the spelling of a protocol in which the line `NAME: EXPRESSION` replaces that rule.
///
/// An added fault that breaks the rule gives way to its other lines. So once every rule is correct
/// again, the protocol has its plain name again.
pub fn with_line(spelling: &str, typed: &str) -> Result<String, Mistake> {
    let line = Line::parse_with_place(typed)?;
    let rule = line.rule();

    // Drop what replaces this rule so far. A fault that breaks several rules is written out as
    // lines for the others, so that only this one changes.
    let mut parts = Vec::new();
    for part in names::parts(spelling) {
        let of_fault = Fault::by_name(part).map_or(&[][..], |fault| fault.info().lines);
        // An empty expression stands for a rule that exists only in Rust, and has no line to keep.
        let gives_way = of_fault.iter().any(|(name, _)| *name == rule)
            && of_fault.iter().all(|(name, expression)| *name == rule || !expression.is_empty());

        if gives_way {
            let others = of_fault.iter().filter(|(name, _)| *name != rule);
            parts.extend(others.map(|(name, expression)| format!("own:({name}: {expression})")));
        } else if !names::line_of(part).is_some_and(|old| replaces(old, rule)) {
            parts.push(part.to_owned());
        }
    }

    // A change to a safeguard needs them in force, and so is one to klog, as in `check run`.
    if parts[0] == PLAIN && Rules::info(rule).is_some_and(RuleInfo::is_safeguard) {
        KLOG.clone_into(&mut parts[0]);
    }

    // Add the line only if it differs from what is now in force.
    let without_line = names::protocol(&parts.join("+")).map_err(Mistake::Other)?;
    let form = Form::of(rule).expect("the line has been parsed");
    if expression(&without_line, form).as_deref() != Some(line.expression()) {
        parts.push(format!("own:({rule}: {})", line.expression()));
    }
    Ok(parts.join("+"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn edited(spelling: &str, line: &str) -> String {
        with_line(spelling, line).unwrap_or_else(|mistake| mistake.to_string())
    }

    #[test]
    fn correcting_each_rule_of_a_fault_gives_the_plain_protocol() {
        let half = edited("plain-isr+truncate-to-hw", "truncation_on_following: LEO");
        assert_eq!(half, "plain-isr+own:(diverging: false)");

        let correct = Form::of("diverging").expect("a rule").correct;
        assert_eq!(edited(&half, &format!("diverging: {correct}")), "plain-isr");
    }

    #[test]
    fn an_edited_safeguard_is_in_force() {
        let rule =
            Rules::TABLE.iter().find(|rule| rule.is_safeguard() && Form::of(rule.name).is_some());
        let Form { name, example, .. } = Form::of(rule.unwrap().name).unwrap();
        let spelling = edited("plain-isr+truncate-to-hw", &format!("{name}: {example}"));
        assert!(names::protocol(&spelling).unwrap().rule_set().has_safeguards(), "{spelling}");
    }

    #[test]
    fn a_release_keeps_its_name_and_gains_the_line() {
        let fixed = edited("kafka-0.10", "truncation_on_following: leo");
        assert_eq!(fixed, "kafka-0.10+own:(truncation_on_following: leo)");
        assert_eq!(edited(&fixed, "truncation_on_following: min(leo, hw)"), "kafka-0.10");
    }
}

//! Makes sure that a verdict is about the faults and rules that the user has given.
//!
//! Before a search, each of them must be in force. After a search without a violation, it must have
//! asked each of them, and must have left out no step that they can see.

use klog_model::fault::{Detection, Fault};
use klog_model::{KLOG, Protocol};
use klog_search::report::{Cutoff, Report};
use klog_trace::bounds::Interleaving;

use crate::names;
use crate::rule::forms::Form;
use crate::rule::reading::expression;
use crate::rule::reductions::hidden_from;
use crate::rule::{Line, replaces};
use crate::vacuity::may_pass;

/// The rules that one fault, line or protocol file replaces. A search must ask one of them.
pub type Replaced = Vec<&'static str>;

/// Returns the rules that a fault or a line replaces, given its name among a protocol's parts.
pub fn replaced_by(part: &str) -> Replaced {
    match (names::line_of(part), Fault::by_name(part)) {
        (Some(line), _) => line.split(':').take(1).flat_map(names::rule).collect(),
        (_, Some(fault)) => fault.info().lines.iter().map(|(rule, _)| *rule).collect(),
        _ => Vec::new(),
    }
}

/// Refuses a protocol in which one fault takes the place of another.
pub fn require_every_fault(protocol: &Protocol) -> Result<(), String> {
    for (index, &later) in protocol.faults.iter().enumerate() {
        if protocol.inherits(later) {
            continue;
        }
        // A harmless fault of a release only shapes a response, and may give way to a real one.
        let is_harmless = |fault: &Fault| {
            protocol.inherits(*fault) && matches!(fault.info().caught, Detection::Never(..))
        };
        let may_give_way = |fault: &Fault| is_harmless(fault) || later.combines().contains(fault);
        for &earlier in protocol.faults[..index].iter().filter(|fault| !may_give_way(fault)) {
            // A line for the rule says how the two combine.
            let rule = contested_rule(earlier, later).filter(|rule| !has_line(protocol, rule));
            if let Some(rule) = rule {
                let [earlier, later] = [earlier, later].map(|fault| fault.info().name);
                return Err(format!(
                    "the faults {earlier} and {later} both replace the rule `{rule}`; keep one, or \
                     write their combination as a rule (see `check list rules {rule}`)"
                ));
            }
        }
    }
    Ok(())
}

/// Returns a rule that two faults replace in different ways.
fn contested_rule(one: Fault, other: Fault) -> Option<&'static str> {
    let is_contested = |(rule, line): &&(&str, &str)| {
        let mut lines = other.info().lines.iter();
        // An empty line stands for a function in Rust, which cannot be compared.
        lines.any(|(its_rule, its_line)| its_rule == rule && (its_line != line || line.is_empty()))
    };
    one.info().lines.iter().find(is_contested).map(|(rule, _)| *rule)
}

fn has_line(protocol: &Protocol, rule: &str) -> bool {
    protocol.added().iter().filter_map(|part| names::line_of(part)).any(|line| replaces(line, rule))
}

/// Refuses a protocol in which something has taken the place of this fault or line.
pub fn require_in_force(protocol: &Protocol, part: &str) -> Result<(), String> {
    let Some(line) = names::line_of(part) else {
        return require_whole(protocol, names::fault(part)?);
    };
    let rule = Line::parse(line)?.rule();
    if has_line(protocol, rule) {
        return Ok(());
    }
    Err(format!("your rule `{rule}` would be dropped, because a fault replaces it; remove one"))
}

fn require_whole(protocol: &Protocol, fault: Fault) -> Result<(), String> {
    for (rule, line) in fault.info().lines {
        let Some(form) = Form::of(rule) else { continue };
        let is_combined = protocol.faults.iter().any(|other| other.combines().contains(&fault))
            && !has_line(protocol, rule);
        if expression(protocol, form).as_deref() != Some(*line) && !is_combined {
            let name = fault.info().name;
            return Err(format!(
                "the fault {name} would be dropped, because `{rule}` is replaced again; remove \
                 it, and give what you need of it as --rule (see `check list {name}`)"
            ));
        }
    }
    Ok(())
}

/// Refuses a change to a safeguard of a protocol that has none.
pub fn require_safeguards(protocol: &Protocol) -> Result<(), String> {
    match protocol.changed_safeguard() {
        Some(rule) if !protocol.rule_set().has_safeguards() => Err(format!(
            "{} never asks the rule `{rule}`, which is one of klog's safeguards; use --protocol \
             {KLOG}",
            protocol.name
        )),
        _ => Ok(()),
    }
}

/// Returns a rule of each change that none of the searches has asked.
pub fn unasked(changes: &[Replaced], runs: &[Report]) -> Vec<&'static str> {
    let is_asked = |rule: &&str| runs.iter().any(|run| run.asked.contains(rule));
    let mut rules = Vec::new();
    for change in changes.iter().filter(|change| !change.iter().any(is_asked)) {
        rules.extend(change.first().filter(|rule| !rules.contains(*rule)));
    }
    rules
}

/// Takes the pass from the searches of one question, if it says too little about the changes.
pub fn require_searched(protocol: &Protocol, changes: &[Replaced], runs: &mut [Report]) {
    if !runs.iter().all(may_pass) {
        return;
    }

    let unasked = unasked(changes, runs);
    let is_hidden = unasked.is_empty() && hidden_from(protocol).is_some();
    for run in runs {
        run.unreached.extend(&unasked);

        if is_hidden && run.bounds.interleaving == Interleaving::Merged {
            run.bound_by(Cutoff::MergedSteps);
        }
    }
}

/// Says what merged steps hide from the protocol's changes, and how to search that too.
pub fn needs_full_interleaving(protocol: &Protocol) -> Option<String> {
    hidden_from(protocol).map(|message| {
        format!(
            "The search drops {message}, on which the changed rule may act. `check run \
             --interleaving full` keeps it."
        )
    })
}

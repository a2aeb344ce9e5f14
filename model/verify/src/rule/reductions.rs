//! Finds the rules and the predicates that can see a step which merged interleaving leaves out.
//!
//! `model/search/src/system/reduce.rs` drops three kinds of message, because no correct rule acts
//! on them. Under a rule that does, a counterexample is still real, but only a search with full
//! interleaving can pass.

use klog_lang::Predicate;
use klog_model::Protocol;
use klog_model::rules::{
    BrokerFacts, ControllerFacts, FENCED_LEADER_EPOCH, FetchCheck, ProposalFacts, Rules,
};
use klog_search::system::scope::Scope;
use klog_trace::bounds::Unclean;

use super::Line;
use crate::names;

/// The most records, or epochs, that the command line accepts.
const MAX: u8 = 20;

/// The most brokers that the command line accepts.
const MAX_BROKERS: u8 = 5;

/// The fields of a broker that only full interleaving keeps current. With merged steps a follower
/// skips the metadata that it does not act on, and a report dies with its sender.
pub const HIDDEN_FIELDS: [&str; 3] = ["partition_epoch", "checks", "late_report"];

/// A kind of message that merged interleaving drops.
struct Dropped {
    /// The message, as the object of a sentence.
    message: &'static str,
    /// The rules that decide whether it has an effect.
    rules: &'static [&'static str],
    has_no_effect: fn(&Rules) -> bool,
}

const DROPPED: [Dropped; 3] = [
    Dropped {
        message: "a fenced fetch whose response nobody reads",
        rules: &["counts_as_progress", "after_failed_fetch"],
        has_no_effect: ignores_fenced_fetches,
    },
    Dropped {
        message: "a proposal with a stale partition epoch on a broken connection",
        rules: &["version_is_current", "validate_proposal", "rejection_bumps_epoch"],
        has_no_effect: ignores_outdated_proposals,
    },
    Dropped {
        message: "a follower's metadata without a new leader epoch",
        rules: &["bumps_leader_epoch"],
        has_no_effect: gives_each_leader_an_epoch,
    },
];

/// Says what merged interleaving drops although the protocol's changes may act on it.
pub fn hidden_from(protocol: &Protocol) -> Option<&'static str> {
    let rules = protocol.rules();
    let changed = protocol.changed_rules();
    // The tests below try no further facts, so a line that reads one may act on anything.
    let added = protocol.added();
    let lines = added.iter().filter_map(|part| Line::parse(names::line_of(part)?).ok());
    let untested: Vec<&str> = lines
        .filter(|line| line.further_facts().next().is_some())
        .map(|line| line.rule())
        .collect();

    let matters = |dropped: &&Dropped| {
        let has_any = |names: &[&str]| dropped.rules.iter().any(|rule| names.contains(rule));
        has_any(&untested) || has_any(&changed) && !(dropped.has_no_effect)(&rules)
    };
    DROPPED.iter().find(matters).map(|dropped| dropped.message)
}

pub fn reads_hidden_field(predicate: &Predicate) -> bool {
    let read = predicate.fields();
    HIDDEN_FIELDS.iter().any(|field| read.contains(&format!("broker.{field}")))
}

/// Whether merged steps may hide states that differ in more than the [`HIDDEN_FIELDS`].
pub fn may_hide_states(protocol: &Protocol, scope: &Scope) -> bool {
    // A follower may yet obey the response of a leader with a wrong disk, which it first refuses.
    scope.wrong_disks > Some(0)
        || may_doubt_log_start(scope)
        || hidden_from(protocol).is_some()
        || !gives_each_leader_an_epoch(&protocol.rules())
}

/// After a deletion and an unclean election, a follower acts on its membership (rule T11).
fn may_doubt_log_start(scope: &Scope) -> bool {
    let bounds = &scope.bounds;
    let may_elect_uncleanly = bounds.unclean == Unclean::Allowed
        || bounds.crashes + bounds.power_losses > 0
        || scope.elections.forced > 0;
    bounds.deletions > 0 && may_elect_uncleanly && scope.failures != Some(1)
}

fn ignores_fenced_fetches(rules: &Rules) -> bool {
    let facts = BrokerFacts::default();
    let mut log_ends = (0..=MAX).map(Some).chain([None]);
    !rules.counts_as_progress(FetchCheck::Refused(FENCED_LEADER_EPOCH), facts)
        && log_ends.all(|leo| rules.after_failed_fetch(leo, facts) == leo)
}

fn ignores_outdated_proposals(rules: &Rules) -> bool {
    let facts = ControllerFacts::default();
    let is_outdated = |mine| (0..mine).all(|made| !rules.version_is_current(made, mine, facts));
    let is_only_rejected = |proposal| {
        let error = rules.validate_proposal(proposal, 1, facts);
        error != 0 && !rules.rejection_bumps_epoch(error, facts)
    };
    (0..=MAX).all(is_outdated) && outdated_proposals().all(is_only_rejected)
}

/// Every combination of the other facts of a proposal whose partition epoch is stale.
fn outdated_proposals() -> impl Iterator<Item = ProposalFacts> {
    (0..1 << 7).map(|bits: u8| ProposalFacts {
        version_is_current: false,
        sender_lives: bits & 1 != 0,
        epochs_are_known: bits & 2 != 0,
        epoch_is_current: bits & 4 != 0,
        sender_leads: bits & 8 != 0,
        sender_is_member: bits & 16 != 0,
        members_are_active: bits & 32 != 0,
        members_live: bits & 64 != 0,
    })
}

fn gives_each_leader_an_epoch(rules: &Rules) -> bool {
    let leaders = || (1..=MAX_BROKERS).map(Some).chain([None]);
    let bumps = |was, now| {
        leaders().all(|last| rules.bumps_leader_epoch(was, last, now, ControllerFacts::default()))
    };
    leaders().all(|was| leaders().all(|now| was == now || bumps(was, now)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rule::forms::Form;

    fn is_hidden(change: &str) -> bool {
        hidden_from(&names::protocol(&format!("klog+{change}")).expect(change)).is_some()
    }

    #[test]
    fn no_correct_rule_acts_on_what_is_dropped() {
        for rule in DROPPED.iter().flat_map(|dropped| dropped.rules) {
            let correct = Form::of(rule).expect("it has a line").correct;
            assert!(!is_hidden(&format!("({rule}: {correct})")), "{rule}");
        }
        for change in ["refusal-without-epoch", "diverging-fetch-counts-as-ack", "(joins: true)"] {
            assert!(!is_hidden(change), "{change}");
        }
    }

    #[test]
    fn a_change_that_may_act_on_it_is_found() {
        for change in [
            "(counts_as_progress: checked in {good, refused})",
            "(counts_as_progress: checked = good or isr = 5)",
            "(after_failed_fetch: none)",
            "(version_is_current: made + 1 >= mine)",
            "(validate_proposal: if sender_leads then none else 42)",
            "(rejection_bumps_epoch: error = 95)",
            "no-epoch-bump-on-unclean-restart",
        ] {
            assert!(is_hidden(change), "{change}");
        }
    }
}

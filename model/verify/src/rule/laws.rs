//! Which facts can occur together under the unchanged rules.
//!
//! `readable: min(hw, leo)` differs from `readable: hw` only if the high watermark is past the log
//! end, which a *law* rules out. Until a change acts, the protocol behaves like the unchanged one,
//! so the laws need to hold only for that. A test checks each of them on random walks.
//!
//! A missing law makes a check vacuous that could pass. A wrong one could let it pass untried.

use super::facts::{FACTS, Gives};
use super::forms::Form;
use Of::{AllBut, Only};

/// The rules to which a law applies, among those that have its facts.
enum Of {
    AllBut(&'static [&'static str]),
    Only(&'static [&'static str]),
}

const ALL: Of = AllBut(&[]);

/// The rules that only a leader asks.
const OF_A_LEADER: &[&str] = &[
    "admits",
    "waits",
    "completion_error",
    "reported_end_offset",
    "loaded_offset",
    "is_retry",
    "in_sequence",
    "diverging",
    "is_stale_broker_epoch",
    "checks_broker_epoch",
    "after_failed_fetch",
    "shows_caught_up",
    "may_delete",
    "caught_up",
    "recent_after_setback",
    "leo_for_expansion",
    "joins",
    "reached_log_start",
    "may_propose",
    "retried_members",
    "response_matches_proposal",
    "status_after_error",
    "maximal_isr",
    "hw_may_move",
    "counts_for_hw",
    "advanced_hw",
];

/// The further facts that a broker has only while it leads.
const KNOWN_TO_A_LEADER: &[&str] =
    &["isr", "min_isr", "replicas", "epoch_start", "quorum_leo", "isr_quorum_leo", "majority_leo"];

/// The rules in which `leo` is the log end of the broker that decides.
const ON_ITS_OWN_LOG: &[&str] = &[
    "readable",
    "loaded_offset",
    "epoch_end",
    "begin_epoch",
    "hw_at_start",
    "truncation_on_following",
    "truncation_without_leader",
    "on_diverging",
    "truncation_on_diverging",
    "follower_hw",
    "full_truncation_offset",
];

/// The rules in which `leo` is a follower's log end, as far as its leader knows one.
const ON_A_FOLLOWER: &[&str] = &["joins", "caught_up", "counts_for_hw"];

/// The facts that some rules get as none, although their type does not say so.
const SOMETIMES_NONE: &[(&str, &[&str])] = &[
    ("leo", ON_A_FOLLOWER),
    ("leo", &["may_lead"]),
    ("last_epoch", &["may_lead"]),
    ("state", &["counts_for_hw"]),
    ("offset", &["leo_for_expansion"]),
    ("error", &["releases_request"]),
];

/// In each of these lists, no value is above a later one. A fact that is none is in no order.
const ORDERS: &[(&[&str], Of)] = &[
    (&["log_start", "hw", "log_end"], AllBut(&["hw_at_restart", "truncate_cache"])),
    (&["log_start", "hw", "leo", "log_end"], Only(ON_ITS_OWN_LOG)),
    (&["log_end", "leo"], Only(ON_ITS_OWN_LOG)),
    (&["log_start", "hw", "leader_leo", "log_end"], Only(OF_A_LEADER)),
    (&["log_end", "leader_leo"], ALL),
    (&["epoch_start", "leader_leo", "log_end"], Only(OF_A_LEADER)),
    (&["leo", "leader_leo", "log_end"], Only(ON_A_FOLLOWER)),
    (&["offset", "leader_leo", "log_end"], Only(&["shows_caught_up", "leo_for_expansion"])),
    (&["previous", "leader_leo"], ALL),
    (&["candidate", "log_end"], ALL),
    (&["isr_quorum_leo", "quorum_leo", "log_end"], ALL),
    (&["majority_leo", "log_end"], ALL),
    (&["log_start", "leader_start", "hw", "log_end"], Only(&["reached_log_start"])),
    (&["leader_start", "log_start"], Only(&["reached_log_start"])),
    (&["uncut", "upto"], ALL),
    (&["floor", "asked"], ALL),
    (&["floor", "latest"], ALL),
    (&["next_start", "leo"], ALL),
    (&["own_end", "leo"], ALL),
    (&["own_epoch", "end_epoch"], ALL),
    (&["end_offset", "leader_leo"], ALL),
    (&["end_epoch", "last_epoch"], ALL),
    (&["marker", "registered"], ALL),
    (&["1", "isr", "maximal", "replicas"], Only(OF_A_LEADER)),
    (&["isr", "replicas"], ALL),
    (&["elr", "replicas"], ALL),
    (&["1", "min_isr", "replicas"], AllBut(&["eligible_after"])),
    (&["1", "min_isr"], ALL),
    (&["1", "id"], ALL),
    (&["1", "replica"], ALL),
    (&["votes", "voters"], ALL),
    (&["leo", "max_leo"], ALL),
    (&["max_isr_leo", "max_leo"], ALL),
    (&["last_epoch", "max_epoch"], ALL),
];

/// The other laws.
const STATEMENTS: &[(&str, Of)] = &[
    ("is_leader", Only(OF_A_LEADER)),
    ("has_leader", Only(OF_A_LEADER)),
    ("is_leader implies has_leader", ALL),
    ("eligible implies state = active", ALL),
    ("eligible implies broker_epoch = registered", ALL),
    ("state = active and broker_epoch = registered implies eligible", ALL),
    ("in_isr or proposed", ALL),
    ("proposed implies is_open", ALL),
    ("shrinks implies is_open", ALL),
    ("in_isr or in_elr", Only(&["eligible_after"])),
    ("not (in_isr and in_elr)", ALL),
    ("not (in_isr and isr_is_empty)", ALL),
    ("has_target implies has_added", ALL),
    ("asked < latest implies next_start != none", ALL),
    ("if end_epoch = none then end_offset = none else end_offset != none", ALL),
    ("if own_epoch = none then own_end = none else own_end != none", ALL),
    ("end_epoch != none", Only(&["truncation_on_diverging"])),
    ("end_offset != none", Only(&["truncation_on_diverging"])),
    ("epoch != none", AllBut(&["fence"])),
    ("broker_epoch != none", Only(&["is_stale_broker_epoch"])),
];

impl Of {
    fn includes(&self, form: &Form) -> bool {
        match self {
            AllBut(rules) => !rules.contains(&form.name),
            Only(rules) => rules.contains(&form.name),
        }
    }
}

/// Returns the laws of a rule that read only these facts, as expressions.
pub(super) fn about(form: &Form, facts: &[&str]) -> Vec<String> {
    let mut laws = Vec::new();
    for (order, _) in ORDERS.iter().filter(|(_, rules)| rules.includes(form)) {
        for (index, lower) in order.iter().enumerate() {
            laws.extend(order[index + 1..].iter().map(|upper| format!("not ({lower} > {upper})")));
        }
    }
    let statements = STATEMENTS.iter().filter(|(_, rules)| rules.includes(form));
    laws.extend(statements.map(|(law, _)| (*law).to_owned()));

    let is_other_fact =
        |word: &str| !facts.contains(&word) && FACTS.iter().any(|(name, ..)| *name == word);
    laws.retain(|law| !law.split([' ', '(', ')']).any(is_other_fact));
    laws
}

/// Whether a rule can get this fact as none.
pub(super) fn may_be_none(form: &Form, fact: &str, gives: Gives) -> bool {
    let is_of_any_broker = !OF_A_LEADER.contains(&form.name)
        && form.further_facts().any(|(name, ..)| *name == "is_leader");
    let is_further = !form.fact_names.contains(&fact);

    matches!(gives, Gives::Optional)
        || (is_of_any_broker && is_further && KNOWN_TO_A_LEADER.contains(&fact))
        || SOMETIMES_NONE.iter().any(|(name, rules)| *name == fact && rules.contains(&form.name))
}

/// The lowest number that a fact can be. Kafka writes -1 for acks=all and an empty log's epoch.
pub(super) fn lowest(form: &Form, fact: &str) -> i64 {
    match (form.name, fact) {
        (_, "acks") | ("may_lead", "last_epoch" | "max_epoch") => -1,
        _ => 0,
    }
}

//! Turns the advice into a list of changes, each with its reason, and says what they cost.

use std::collections::BTreeSet;
use std::fmt;

use klog_show::text::capitalized;
use klog_trace::Acks;
use serde::Serialize;

use super::advice::Advice;
use super::outage::{self, Kind, Outage};
use super::settings::{Key, Settings};
use super::versions::Pin;
use crate::screen::listed;

/// Returns the settings that the user must edit in order to change a key.
type Names<'a> = &'a dyn Fn(Key) -> BTreeSet<&'static str>;

/// What the advice must know of the user's files.
pub struct Context<'a> {
    pub names: Names<'a>,
    /// The versions that withhold a fix.
    pub pins: &'a [Pin],
    /// Whether all partitions in the files have these settings.
    pub is_alone: bool,
    /// The topics that take their min ISR from the same default as this one.
    pub inheriting: &'a [(String, Settings)],
    pub outages: &'a [Outage],
    /// The brokers that are out of sync, if their ids are known.
    pub lagging: &'a BTreeSet<u32>,
}

/// One thing to do. Both parts begin in lower case, and have no full stop.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Change {
    pub action: String,
    pub reason: String,
    /// Whether the change helps only one topic, which the action does not name.
    #[serde(skip)]
    is_of_topic: bool,
}

impl Change {
    pub fn new(action: impl Into<String>, reason: impl Into<String>) -> Self {
        Self { action: action.into(), reason: reason.into(), is_of_topic: false }
    }

    fn of_topic(action: String, reason: &str) -> Self {
        Self { is_of_topic: true, ..Self::new(action, reason) }
    }

    /// Names the topic in the action, unless the change is to the whole cluster.
    #[must_use]
    pub fn for_topic(self, topic: &str) -> Self {
        if !self.is_of_topic {
            return self;
        }
        Self::new(format!("{} for {topic}", self.action), self.reason)
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}.", capitalized(&self.action), self.reason)
    }
}

/// Lists the changes that lead from `now` to the advised settings, except those that end an outage.
pub fn advised(advice: &Advice, now: Settings, context: &Context<'_>) -> Vec<Change> {
    let new = advice.settings;
    let mut changes = Vec::new();

    for Pin { name, .. } in context.pins {
        changes.push(Change::new(format!("raise {name}"), "its old value withholds later fixes"));
    }

    for key in Key::all().into_iter().filter(|key| new.value(*key) != now.value(*key)) {
        let reason = reason(key, now);
        if key == Key::Elr && advice.upgrades {
            changes.push(Change::new("upgrade to Kafka 4.1 with the ELR on", reason));
            continue;
        }
        for name in (context.names)(key) {
            // Any other name is a broker's setting, and the ELR is a feature of the whole cluster.
            let is_of_topic = name == key.name() && key != Key::Elr;
            let change = Change::new(format!("set {name}={}", new.value(key)), &reason);
            changes.push(Change { is_of_topic, ..change });
        }
    }

    if new.racks != now.racks {
        let action = format!("put the replicas in the zones {}", new.racks_value());
        changes.push(Change::of_topic(action, "a zone that fails should take few copies with it"));
    }

    // An ISR below the min ISR is an outage, whose remedy already says to catch up.
    let is_urgent = |outage: &Outage| matches!(outage.kind, Kind::BelowMinIsr { .. });
    if new.out_of_sync != now.out_of_sync && !context.outages.iter().any(is_urgent) {
        let reason = "a replica that is out of sync lacks the newest records";
        changes.push(Change::of_topic(outage::catch_up(context.lagging), reason));
    }

    if new.ephemeral != now.ephemeral {
        let reason = "without that, a replaced pod comes back with an empty disk";
        changes.push(Change::new("use persistent storage", reason));
    }
    changes
}

/// Says what is wrong with the present value of a setting.
fn reason(key: Key, now: Settings) -> String {
    let copies = |count| if count == 1 { "1 copy".to_owned() } else { format!("{count} copies") };
    match key {
        Key::Replicas => format!("without that, a record has only {}", copies(now.replicas)),
        Key::MinIsr => {
            format!("without that, a write can succeed with only {}", copies(now.min_isr))
        }
        Key::Acks if now.acks == Acks::None => {
            "without that, a producer waits for no broker".to_owned()
        }
        Key::Acks => "without that, a write succeeds before any follower has it".to_owned(),
        Key::Unclean => "without that, a replica that lacks records can lead".to_owned(),
        Key::Elr => "without it, a broker that lost records can lead".to_owned(),
        Key::Flush => "without that, a power loss destroys what is not yet on disk".to_owned(),
    }
}

/// Joins the actions into one clause, in which all settings share one verb.
pub fn in_one_clause(changes: &[Change]) -> String {
    // Neighbouring actions with the same verb share a clause, which is that verb and its objects.
    let mut clauses = Vec::<(&str, Vec<&str>)>::new();
    for Change { action, .. } in changes {
        let (verb, object) = action.split_once(' ').unwrap_or((action, ""));
        match clauses.last_mut() {
            Some((last, objects)) if *last == verb => objects.push(object),
            _ => clauses.push((verb, vec![object])),
        }
    }

    let clauses = clauses.iter().map(|(verb, objects)| format!("{verb} {}", listed(objects)));
    clauses.collect::<Vec<_>>().join(", and ")
}

/// Says what a change costs this topic, and the other topic that a higher default costs most.
pub fn cost(old: Settings, new: Settings, context: &Context<'_>) -> String {
    let cost_to_topic = own_cost(old, new, context.is_alone);
    if new.min_isr <= old.min_isr {
        return cost_to_topic;
    }

    // Collect the other topics in which fewer outages than before would block writes.
    let mut affected = Vec::new();
    for (topic, other) in context.inheriting.iter().filter(|(_, other)| *other != old) {
        let changed = Settings { min_isr: new.min_isr.min(other.replicas), ..*other };
        if changed.outages_to_block() < other.outages_to_block() {
            affected.push((changed.outages_to_block(), topic));
        }
    }

    let Some((outages, topic)) = affected.into_iter().min() else { return cost_to_topic };
    format!("{cost_to_topic}. With that min ISR as the default, {} to {topic}", blocking(outages))
}

/// Says how many outages of brokers block writes.
fn blocking(outages: u8) -> String {
    match outages {
        0 => "the small ISR blocks writes".to_owned(),
        1 => "1 failure blocks writes".to_owned(),
        _ => format!("{outages} failures block writes"),
    }
}

/// Says what a change costs, in availability if it costs any.
fn own_cost(old: Settings, new: Settings, is_alone: bool) -> String {
    // These count the brokers that must be down before writes are blocked.
    let before = old.outages_to_block();
    let after = new.outages_to_block();
    // A zone of one broker is left to the sentence about single failures.
    let blocks_zone =
        |settings: Settings| settings.largest_zone() >= settings.outages_to_block().max(2);

    if blocks_zone(new) && !blocks_zone(old) {
        "then the failure of a zone blocks writes".to_owned()
    } else if after < before {
        format!("then {}", blocking(after))
    } else if old.unclean {
        "then a partition may wait longer for a leader".to_owned()
    } else if new.flushes != old.flushes {
        "then each write waits for the disk".to_owned()
    } else if old.acks != Acks::All {
        "then each write waits for the followers".to_owned()
    } else if is_alone {
        "that costs no availability".to_owned()
    } else {
        "that costs these partitions no availability".to_owned()
    }
}

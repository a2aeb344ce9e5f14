//! Bounds as a word for links, so that a link opens on an Explorer that was started differently.
//!
//! The word lists what differs from [`Bounds::NOTHING`], as in `acks-all.brokers-3.crashes-2`.

use klog_search::system::scope::Scope;
use klog_trace::Elections;
use klog_trace::bounds::Bounds;
use klog_verify::names;
use serde_json::{Map, Value};

/// With this in front, the word is the name of a scenario.
pub const PREFIX: &str = "own.";

const FAILURES: &str = "failures";
const WRONG_DISKS: &str = "wrong_disks";
const KEPT_STARTS: &str = "kept_starts";
const FORCED: &str = "forced_elections";
const ACKS: &str = "acks";

/// The most that the command line accepts.
const MAX_BROKERS: u8 = 5;

/// Drops a budget of no wrong disks if it only turns on safeguards that these rules have anyway.
/// It would turn them on for every other protocol that the page opens too.
pub fn portable(scope: Scope, rules: &str) -> Scope {
    let has_safeguards = names::protocol(rules)
        .is_ok_and(|protocol| protocol.rule_set().within(&scope.bounds).has_safeguards());
    let wrong_disks = scope.wrong_disks.filter(|most| *most > 0 || !has_safeguards);
    scope.with_wrong_disks(wrong_disks)
}

pub fn encode(scope: &Scope) -> String {
    let usual = fields(&Bounds::NOTHING);
    let mut differing = fields(&scope.bounds);
    differing.retain(|name, value| usual.get(name) != Some(value));
    differing.extend(scope.failures.map(|most| (FAILURES.to_owned(), most.into())));
    differing.extend(scope.wrong_disks.map(|most| (WRONG_DISKS.to_owned(), most.into())));

    let Elections { kept_starts, forced } = scope.elections;
    if kept_starts != Elections::USUAL.kept_starts {
        differing.insert(KEPT_STARTS.to_owned(), kept_starts.get().into());
    }
    if forced > 0 {
        differing.insert(FORCED.to_owned(), forced.into());
    }

    let mut parts: Vec<String> =
        differing.iter().map(|(name, value)| format!("{name}-{}", word(value))).collect();
    parts.sort();
    parts.join(".")
}

pub fn decode(text: &str) -> Result<Scope, String> {
    parse(text).ok_or_else(|| "the bounds in the link are damaged; ask for the link again".into())
}

fn parse(text: &str) -> Option<Scope> {
    let mut values = fields(&Bounds::NOTHING);
    let mut failures = None;
    let mut wrong_disks = None;
    let mut elections = Elections::USUAL;

    for part in text.split('.').filter(|part| !part.is_empty()) {
        let (name, word) = part.split_once('-')?;
        match name {
            FAILURES => failures = Some(word.parse().ok()?),
            WRONG_DISKS => wrong_disks = Some(word.parse().ok()?),
            KEPT_STARTS => elections.kept_starts = word.parse().ok()?,
            FORCED => elections.forced = word.parse().ok()?,
            ACKS => {
                values.insert(name.to_owned(), word.split_terminator('_').collect());
            }
            _ => {
                let value = match word.parse::<u8>() {
                    Ok(number) => Value::from(number),
                    Err(_) => Value::from(word),
                };
                values.insert(name.to_owned(), value);
            }
        }
    }

    let bounds: Bounds = serde_json::from_value(Value::Object(values)).ok()?;
    let is_cluster =
        bounds.spares < bounds.brokers && bounds.brokers <= MAX_BROKERS && bounds.min_isr > 0;
    is_cluster.then_some(Scope { bounds, failures, wrong_disks, elections })
}

fn fields(bounds: &Bounds) -> Map<String, Value> {
    match serde_json::to_value(bounds) {
        Ok(Value::Object(fields)) => fields,
        _ => unreachable!("bounds are a struct"),
    }
}

fn word(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(word).collect::<Vec<_>>().join("_"),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use klog_search::scenario::{Scenario, scenarios, with_wrong_disks};

    use super::*;

    #[test]
    fn the_bounds_of_every_scenario_survive_a_link() {
        let named = [scenarios(), with_wrong_disks()].concat();
        for scope in named.iter().map(Scenario::scope).chain(Scope::usual(3, 1, 2)) {
            let word = encode(&scope);
            assert_eq!(decode(&word), Ok(scope), "{word}");
        }
    }

    #[test]
    fn damaged_bounds_are_refused() {
        for word in ["brokers", "brokers-0", "brokers-200", "brokers-x", "colour-3", "acks-some"] {
            assert!(decode(word).is_err(), "{word}");
        }
    }
}

//! Says which assumed values and conditions decide the answer, so that they can stand beside the
//! verdict. A value is *assumed* if no file or flag gives it.

use klog_model::KAFKA;
use klog_terminal::screen::listed;

use super::advice::Need;
use super::answer::Verdict;
use super::evidence::Evidence;
use super::overview::{Judged, least_safe};
use super::settings::{Key, Settings};

/// Returns the sentence that names what the verdict depends on, or `None` if there is nothing.
pub fn deciding(
    groups: &[Judged],
    evidence: &Evidence,
    verdict: Verdict,
    gate_passes: bool,
) -> Option<String> {
    let worst = least_safe(groups);
    if evidence.is_from_files && (gate_passes || verdict == Verdict::Safe) {
        return Some(format!(
            "This holds on the condition that {}.",
            listed(&conditions(groups, evidence))
        ));
    }

    // Good news depends on the values that were assumed to be safe. Advice depends on the values
    // that it would change. `need()` is `None` if the group was not searched.
    let mut parts = match gate_passes || worst.need()? != Need::Change {
        true if evidence.is_from_files => return None,
        true => behind_good_news(groups),
        false => behind_advice(worst),
    };
    if groups.iter().any(|judged| judged.group.assumes_zookeeper) {
        parts.push("ZooKeeper, as KRaft ignores unclean elections before 3.9".to_owned());
    }
    (!parts.is_empty())
        .then(|| format!("The answer depends on what is ASSUMED: {}.", listed(&parts)))
}

/// Returns what good news about files depends on, and no such file can show.
fn conditions(groups: &[Judged], evidence: &Evidence) -> Vec<String> {
    let first = &groups[0];
    let assumes_elr =
        |judged: &Judged| judged.group.settings.elr && judged.group.assumed.contains(&Key::Elr);
    let of_release = if first.protocol.name == KAFKA {
        "the release is 4.1 or later"
    } else {
        "the release is 3.9"
    };

    let usual = [
        (true, "every producer uses acks=all"),
        (first.assumes_release(), of_release),
        (evidence.together.is_empty(), "no two brokers share a host or a disk"),
        (
            groups.iter().any(assumes_elr) && !first.protocol.is_correct(),
            "the ELR is on (it is off after an upgrade from before 4.1)",
        ),
    ];
    let usual = usual.into_iter().filter(|(applies, _)| *applies).map(|(_, clause)| clause);
    let particular = evidence.conditions.iter().map(String::as_str);
    let last = "no other topic, node or dynamic setting is weaker";
    usual.chain(particular).chain([last]).map(str::to_owned).collect()
}

/// Returns the values that were assumed to be safe. With another value, each needs a change.
fn behind_good_news(groups: &[Judged]) -> Vec<String> {
    let mut values = Vec::from_iter(assumed_release(&groups[0]));
    for key in Key::all() {
        let Some(judged) = groups.iter().find(|judged| judged.group.assumed.contains(&key)) else {
            continue;
        };

        let now = judged.group.settings;
        let is_safe = match key {
            Key::Replicas | Key::Acks => true,
            Key::Unclean => !now.unclean,
            Key::Elr => now.elr,
            // The assumed values of these are already the least safe ones.
            Key::MinIsr | Key::Flush => false,
        };
        if is_safe {
            values.push(value(now, key));
        }
    }
    values
}

/// Returns the values that the advice would change, if all of them are only assumed.
fn behind_advice(judged @ Judged { group, analysis, .. }: &Judged) -> Vec<String> {
    let Some(advice) = analysis.as_ref().and_then(|analysis| analysis.advice.as_ref()) else {
        return Vec::new();
    };
    if advice.upgrades {
        // The advice is to upgrade. If the release was only inferred from an old version setting,
        // that setting may be a leftover which Kafka 4 ignores. The upgrade may then be needless,
        // unless the advice has more than the ELR, or a file shows that the ELR is off, as
        // ZooKeeper does.
        let may_be_4 = group.assumed.contains(&Key::Elr) && advice.changes.len() == 1;
        return if may_be_4 { Vec::from_iter(assumed_release(judged)) } else { Vec::new() };
    }

    let is_changed = |key: &&Key| advice.settings.value(**key) != group.settings.value(**key);
    let keys: Vec<&Key> = group.assumed.iter().filter(is_changed).collect();
    // If the advice also changes a value that the user has given, it stands whatever was assumed.
    if keys.len() < advice.changes.len() {
        return Vec::new();
    }
    keys.into_iter().map(|key| value(group.settings, *key)).collect()
}

fn assumed_release(judged: &Judged) -> Option<String> {
    let number = if judged.protocol.name == KAFKA { "4.4" } else { "3.9" };
    judged.assumes_release().then(|| format!("the release {number} (--protocol)"))
}

fn value(settings: Settings, key: Key) -> String {
    match key {
        Key::Elr => format!("the ELR {} (--elr)", if settings.elr { "on" } else { "off" }),
        _ => settings.show(key),
    }
}

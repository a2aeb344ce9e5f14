//! Says which assumed values decide the answer, so that they can stand beside the verdict.

use klog_model::open::protocol::KAFKA;

use super::advice::Need;
use super::overview::Judged;
use super::settings::Key;
use crate::screen::listed;

/// Returns `None` if no assumption decides. `passes` says whether a gate has passed.
///
/// Good news depends on every value that was assumed to be safe, because its other value needs a
/// change. Bad news depends on the assumed values that the advice would change.
pub fn deciding(all: &[Judged], passes: bool) -> Option<String> {
    let worst = &all[0];
    let analysis = worst.analysis.as_ref()?;
    let is_good = passes || analysis.need() != Need::Change;
    let advice = analysis.advice.as_ref();
    let assumed = |key| {
        let groups = if is_good { all } else { &all[..1] };
        let now = groups.iter().find(|judged| judged.group.assumed.contains(&key))?.group.settings;
        let decides = match key {
            Key::Replicas | Key::Acks if is_good => true,
            Key::Unclean if is_good => !now.unclean,
            Key::Elr if is_good => now.elr,
            _ if is_good => false,
            Key::Elr if advice?.upgrades => false,
            _ => advice?.settings.value(key) != now.value(key),
        };
        decides.then(|| match key {
            Key::Elr => format!("the ELR {} (--elr)", if now.elr { "on" } else { "off" }),
            _ => now.show(key),
        })
    };
    let mut parts = Vec::new();
    if worst.assumes_release() && (is_good || advice.is_some_and(|advice| advice.upgrades)) {
        let release = if worst.protocol.name == KAFKA { "4.4" } else { "3.9" };
        parts.push(format!("the release {release} (--protocol)"));
    }
    parts.extend(Key::all().into_iter().filter_map(assumed));
    if all.iter().any(|judged| judged.group.assumes_zookeeper) {
        parts.push("ZooKeeper, as KRaft ignores unclean elections before 3.9".to_owned());
    }
    if parts.is_empty() {
        return None;
    }
    let sign = all.iter().find_map(|judged| judged.group.without_elr_column.as_ref());
    let sign = sign.filter(|_| is_good && worst.assumes_release()).map(|place| {
        format!(" The release may be older: Kafka prints `Elr:` since 3.8, and {place} has none.")
    });
    Some(format!(
        "The answer depends on what is ASSUMED: {}.{}",
        listed(&parts),
        sign.unwrap_or_default()
    ))
}

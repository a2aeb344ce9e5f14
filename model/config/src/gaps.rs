//! Names the gaps that a release has (docs/findings.md), whether or not a search has met them.

use std::collections::{BTreeMap, BTreeSet};

use klog_terminal::screen::{counted, listed};
use klog_verify::account::cause::{gap, gap_title};

use super::Analysis;
use super::finding::is_race;

/// The gaps that need a broker which applies KRaft's metadata log. The model of a release that can
/// also run with ZooKeeper has them in either mode.
const OF_KRAFT: [&str; 2] = ["X1", "X2"];

/// Says what each gap of the release can do, unless it has none.
pub fn of_release(analysis: &Analysis, has_zookeeper: bool) -> Option<String> {
    let mut ids: BTreeSet<_> = analysis.rules.faults.iter().filter_map(|one| gap(*one)).collect();
    ids.retain(|id| !(has_zookeeper && OF_KRAFT.contains(id)));

    let title = |id: &&str| match *id {
        "X3" if !analysis.settings.elr => gap_title(id).replace(')', ", once the ELR is on)"),
        _ => gap_title(id),
    };
    let among =
        |kind: &[&'static str]| kind.iter().copied().filter(|id| ids.contains(id)).collect();
    let [losses, wrong, stalls]: [Vec<&str>; 3] =
        [&["X1", "X2", "X3", "X6"][..], &["X7"], &["X4", "X5", "X8"]].map(among);
    let titles = |ids: Vec<&str>| listed(&ids.iter().map(title).collect::<Vec<_>>());

    let effects = [
        (titles(losses), "can lose a record"),
        (titles(wrong), "can replace one"),
        (listed(&stalls), "can stall a write"),
    ];
    let effects = effects.iter().filter(|(gaps, _)| !gaps.is_empty());
    let effects: Vec<_> = effects.map(|(gaps, effect)| format!("{gaps} {effect}")).collect();
    let start = "This release has known races, which need exact timing (docs/findings.md)";
    (!effects.is_empty()).then(|| format!("{start}: {}.", effects.join("; ")))
}

/// Says with how few failures the search has lost a record through a gap, if it has.
pub fn found(analysis: &Analysis, has_zookeeper: bool) -> Option<String> {
    // The rows are sorted by size, so a cause's first row has the fewest failures.
    let mut fewest = BTreeMap::new();
    for row in &analysis.rows {
        for cause in row.causes.iter().filter(|cause| is_race(cause)) {
            fewest.entry(*cause).or_insert(row.failures.size());
        }
    }
    fewest.retain(|id, _| !(has_zookeeper && OF_KRAFT.contains(id)));

    let mut fewest = Vec::from_iter(fewest);
    fewest.sort_by_key(|(_, size)| *size);
    let each = fewest.iter().map(|(id, size)| format!("{id} with {}", counted(*size, "failure")));
    (!fewest.is_empty()).then(|| format!("The search met {}.", listed(&each.collect::<Vec<_>>())))
}

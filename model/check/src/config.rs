//! Finds what a configuration can lose, by searching each small set of failures, smallest first.
//!
//! A *set* is a set of failures, and a *losing set* is one that can lose a record. A *trial*
//! combines a set with a protocol and a topic's settings. An *orderly run* is a cheap test of a
//! trial in which the cluster becomes idle after each failure, so that races hardly occur.
//!
//! [`analyse`] does no I/O, and gives the same result for any number of threads.

mod allowance;
#[cfg(test)]
mod counting;
pub mod failures;
pub mod finding;
pub mod groups;
pub mod input;
mod link;
pub mod orderly;
pub mod overview;
mod proof;
mod rejoining;
mod run;
mod search;
pub mod settings;
pub mod sources;
mod stage;
#[cfg(test)]
mod tests;
pub mod text;
mod trial;

use std::cell::LazyCell;

use klog_model::open::protocol::Protocol;
use klog_model::open::protocol::fault::Fault;
use klog_model::open::search::{Limits, Observer};
use klog_trace::open::Acks;
use klog_trace::open::property::Property;
use serde::Serialize;

use crate::parallel::parallel_map;
use failures::Failures;
use finding::{Finding, Path};
pub use link::{PREFIX, scenario, scenario_name};
use orderly::{Orderly, Producers, Seen};
use search::{search, skips_last_failure};
use settings::{Key, Settings};
use trial::Trial;

/// The default of `--max-states`, from which the state limit of each search is derived.
pub const MAX_STATES: u64 = 2_000_000;

/// The default for the maximum number of failures in a set.
pub const DEFAULT_FAILURES: u8 = 3;

/// Returns the progress callback for the search of a set of failures.
pub type Watch<'a> = dyn Fn(&Failures) -> Observer + Sync + 'a;

/// The configuration to analyse, and the limits of the analysis.
#[derive(Clone, Debug)]
pub struct Question {
    pub settings: Settings,
    pub protocol: Protocol,
    /// The maximum number of failures in a set. A set may be larger if its failures only destroy
    /// copies of the record, as lost disks do.
    pub failures: usize,
    /// The state limit of each search is derived from `limits.states`. `limits.threads` is the
    /// number of searches that run in parallel.
    pub limits: Limits,
}

/// The result of [`analyse`].
#[derive(Debug, Serialize)]
pub struct Analysis {
    pub settings: Settings,
    pub protocol: String,
    /// Every set of up to this many failures was tried, or has a subset that loses a record.
    pub failures: usize,
    /// The results, fewest failures first. If a set of failures loses a record, a superset has a
    /// row only if its loss is worse, or does not depend on a gap in Kafka (docs/findings.md).
    pub rows: Vec<Row>,
    pub alternatives: Vec<Alternative>,
}

/// The result for one set of failures.
#[derive(Debug, Serialize)]
pub struct Row {
    pub failures: Failures,
    /// The loss of a record that was acknowledged or, with acks=0, appended.
    pub lost: Finding,
    /// The result of searching for the loss of a record that consumers could read.
    pub vanishes: Finding,
    pub producers: Producers,
    /// The result of the same failures under `klog`. `None` if the analysed protocol has no loss.
    pub klog: Option<Finding>,
    /// The gaps or faults that are needed to replay the loss.
    pub causes: Vec<&'static str>,
}

/// The results of stricter settings for each set of failures that loses a record.
#[derive(Debug, Serialize)]
pub struct Alternative {
    pub change: String,
    /// The sets that are proved safe, or whose search was exhausted without a loss.
    pub survives: Vec<Failures>,
    /// The sets for which no loss was found, but whose search was bounded or skipped.
    pub bounded: Vec<Failures>,
    pub loses: Vec<Failures>,
    /// Whether a single failure can block producers.
    pub stands_still: bool,
}

impl Row {
    /// Returns a path that loses a record. Prefers `lost` to `vanishes`.
    pub fn loss(&self) -> Option<&Path> {
        self.lost.path.as_ref().or(self.vanishes.path.as_ref())
    }

    /// Replaces the shortest path to a loss, which may need a race or lose an unacknowledged
    /// record. Tries the path found under `klog` and then `orderly`, and takes the first in which
    /// the producer considers the record written. If neither qualifies, the shortest path is kept
    /// if it meets that condition itself, and is removed otherwise.
    fn prefer_plain_loss(&mut self, trial: &Trial, orderly: Option<Path>) {
        let of_klog = self.klog.iter().filter_map(|it| Path::of(trial, it.path.as_ref()?.script()));
        let plain = of_klog.chain(orderly).find(Path::is_relied_on);
        if plain.is_some() || !self.lost.path.as_ref().is_some_and(Path::is_relied_on) {
            (self.lost.path, self.lost.complete) = (plain, false);
        }
    }

    fn needs_race(&self) -> bool {
        self.causes.iter().any(|it| is_race(it))
    }

    /// Whether `lost`, `vanishes` and `klog` each have a path to a loss. If so, adding failures
    /// cannot make the result worse.
    fn is_worst(&self) -> bool {
        let all = [Some(&self.lost), Some(&self.vanishes), self.klog.as_ref()];
        all.iter().all(|finding| finding.is_some_and(|it| it.path.is_some()))
    }
}

/// Whether a cause is one of the race conditions that docs/findings.md describes.
fn is_race(cause: &str) -> bool {
    cause.starts_with('X')
}

/// Whether a protocol has eligible leader replicas (KIP-966).
pub fn has_elr(protocol: &Protocol) -> bool {
    !protocol.faults.contains(&Fault::LastReplicaStanding)
}

/// Analyses a configuration. `watch` returns the progress callback for each set of failures.
pub fn analyse(question: &Question, watch: &Watch<'_>) -> Analysis {
    let &Question { settings, failures, .. } = question;
    let (mut rows, threads) = (Vec::<Row>::new(), question.limits.threads.max(1));
    let any = Trial::new(&question.protocol, settings, &Failures::plenty());
    let mut orderly = Orderly::new(&any);
    for size in 1..=failures.max(settings.replicas.into()) {
        let mut sets = Failures::all(size, settings);
        sets.retain(|set| size <= failures || set.only_destroys(settings));
        sets.retain(|set| {
            !rows.iter().any(|it| it.is_worst() && it.failures.is_proper_subset(set))
        });
        let waves: (Vec<_>, Vec<_>) =
            sets.into_iter().partition(|set| *set == set.harsher(settings));
        for sets in [waves.0, waves.1] {
            let seen: Vec<Seen> = sets.iter().map(|set| orderly.explore(set)).collect();
            // Start with the last sets, which have the most states.
            let order: Vec<usize> = (0..sets.len()).rev().collect();
            let more = parallel_map(threads, "config", &order, |at| {
                question.row(&sets[at], &seen[at], &rows, watch)
            });
            rows.extend(more);
        }
    }
    rows.sort_by_key(|row| (row.failures.size(), row.failures.clone()));
    let others = question.stricter_settings();
    let order: Vec<usize> = (0..others.len()).collect();
    let alternatives =
        parallel_map(threads, "config", &order, |at| Some(question.alternative(others[at], &rows)));
    Analysis { settings, protocol: question.protocol.name.clone(), failures, rows, alternatives }
}

fn orderly_loss(trial: &Trial) -> Option<Path> {
    if proof::covers(trial) {
        return None;
    }
    let any = Trial::new(&trial.system.protocol, trial.settings, &Failures::plenty());
    Path::shortened(trial, &Orderly::new(&any).explore(&trial.failures).loss?)
}

impl Question {
    fn max_states(&self) -> u64 {
        self.limits.states.unwrap_or(MAX_STATES)
    }

    /// Returns the state limit for a set of failures, given the results of its subsets. Each extra
    /// failure multiplies the states by tens or hundreds, so a search that is unlikely to finish
    /// gets a low limit, or 0.
    fn states_for(&self, set: &Failures, seen: &Seen, subsets: &[&Row]) -> u64 {
        let (max, replicas) = (self.max_states(), self.settings.replicas);
        let most = subsets.iter().map(|row| row.lost.states).max().unwrap_or(0);
        let scale = if replicas > 3 { 5 } else { 1 };
        match set.size() {
            _ if subsets.iter().any(|row| !row.lost.is_safe()) => 0,
            // A loss is already known, so the search could only find a shorter path.
            ..=2 if seen.loss.is_some() => max / 100,
            2 if most > max / 400 || set.has_zone() && replicas > 3 => max / 20,
            ..=2 => max / 4,
            // The subsets had few states only because a reduction skipped their last failure.
            // Expect this search to be much larger.
            _ if skips_last_failure(self.settings, set) => max / 400,
            _ if most <= max / 2000 * scale && seen.loss.is_none() => max / 50 * scale,
            _ => 0,
        }
    }

    /// Looks for a loss with two failures that a search from the initial state would be slow to
    /// find.
    fn deep_loss(&self, trial: &Trial) -> Option<Path> {
        let Trial { settings, failures, .. } = trial;
        let is_deep = (settings.replicas > 4 || failures.has_zone()) && failures.size() == 2;
        let can_race = settings.out_of_sync == 0 && settings.min_isr < settings.replicas;
        let states = Some(self.max_states().div_ceil(if settings.replicas == 4 { 4 } else { 20 }));
        let limits = Limits { states, threads: 1, ..self.limits.clone() };
        let is_tried = is_deep && can_race && !trial.system.protocol.is_correct();
        is_tried.then(|| rejoining::loss(trial, &limits))?
    }

    fn row(&self, set: &Failures, seen: &Seen, earlier: &[Row], watch: &Watch<'_>) -> Option<Row> {
        let subsets: Vec<&Row> =
            earlier.iter().filter(|row| row.failures.is_proper_subset(set)).collect();
        let losing = || subsets.iter().filter(|row| row.lost.path.is_some()).copied();
        if seen.loss.is_none() && losing().count() > 0 {
            return None;
        }
        let trial = Trial::new(&self.protocol, self.settings, set);
        let correct = Trial::new(&Protocol::klog(), self.settings, set);
        let klog_orderly = LazyCell::new(|| orderly_loss(&correct));
        if losing().any(|it| !it.needs_race() && it.vanishes.path.is_some())
            && klog_orderly.is_none()
        {
            return None;
        }
        let orderly =
            seen.loss.as_ref().map(|it| Path::shortened(&trial, it).expect("it is a run"));
        let states = self.states_for(set, seen, &subsets);
        let limits = Limits { watch: watch(set), ..self.limits.clone() };
        let search = |trial: &Trial, goal| search(trial, goal, states, &limits);
        let harsher = set.harsher(self.settings);
        let harsher = earlier.iter().find(|row| row.failures == harsher && row.lost.is_safe());
        let harsher = harsher.filter(|_| !self.protocol.rules().crash_is_clean());
        let lost = if let Some(row) = harsher {
            row.lost.clone()
        } else if orderly.is_none()
            && let Some(path) = self.deep_loss(&trial)
        {
            Finding::default().or(Some(path))
        } else {
            search(&trial, Property::DataLoss)
        };
        // If the loss found needs one of Kafka's race conditions, prefer the loss in `orderly`,
        // where the cluster becomes idle after each failure.
        let needs_race = |it: &Path| it.causes(&trial.system).iter().any(|it| is_race(it));
        let is_hiding = orderly.is_some() && lost.path.as_ref().is_some_and(needs_race);
        let lost = if is_hiding { Finding { path: None, complete: false, ..lost } } else { lost };
        let lost = lost.or(orderly.clone());
        let (failures, producers, vanishes) = (set.clone(), seen.producers, lost.clone());
        let mut row = Row { failures, lost, vanishes, producers, klog: None, causes: Vec::new() };
        let Some(path) = row.lost.path.clone() else { return Some(row) };
        if !path.loss.readable {
            row.vanishes = search(&trial, Property::ReadDataLoss).or(orderly.clone());
        }
        let same = Path::of(&correct, path.script());
        let needs_fault = same.is_none();
        row.klog = Some(if needs_fault {
            let again = orderly.as_ref().and_then(|it| Path::of(&correct, it.script()));
            search(&correct, Property::DataLoss).or(again.or_else(|| klog_orderly.clone()))
        } else {
            Finding::default().or(same)
        });
        if !path.is_relied_on() || needs_fault && needs_race(&path) {
            row.prefer_plain_loss(&trial, orderly);
        }
        if needs_fault {
            row.causes = row.lost.path.as_ref().unwrap_or(&path).causes(&trial.system);
        }
        Some(row)
    }

    /// Returns the alternatives to try: each setting tightened alone, then several together.
    fn stricter_settings(&self) -> Vec<Settings> {
        let now = self.settings;
        let (acks, elr) = (Acks::All, has_elr(&self.protocol));
        let replicas = now.replicas + u8::from(now.replicas < 3 && now.racks[0] == 0);
        let spread = std::array::from_fn(|at| now.racks[at].min(1) * (at as u8 % 3 + 1));
        let racks = if now.racks.contains(&3) { now.racks } else { spread };
        let min_isr = |replicas| now.min_isr + u8::from(now.min_isr < replicas);
        let mut all = vec![
            Settings { out_of_sync: 0, ..now },
            Settings { racks, ..now },
            Settings { acks, ..now },
            Settings { unclean: false, ..now },
            Settings { elr, ..now },
            Settings { min_isr: min_isr(now.replicas), ..now },
            Settings { min_isr: now.replicas, ..now },
            Settings { replicas, ..now },
            Settings { flushes: true, ..now },
            Settings {
                replicas,
                min_isr: min_isr(replicas),
                acks,
                unclean: false,
                elr,
                flushes: true,
                ..now
            },
        ];
        // A min ISR above the current ISR size would block producers immediately.
        all.retain(|other| *other != now && other.min_isr <= other.in_sync().max(now.min_isr));
        all.dedup();
        all
    }

    /// Retries each set of failures that loses a record, with the `other` settings. First replays
    /// the known loss, then tries runs in which the cluster becomes idle after each failure, and
    /// only then searches all interleavings. All searches share one state limit.
    fn alternative(&self, other: Settings, rows: &[Row]) -> Alternative {
        let any = Trial::new(&self.protocol, other, &Failures::plenty());
        let mut orderly = Orderly::new(&any);
        let (mut survives, mut bounded, mut loses) = (Vec::new(), Vec::new(), Vec::new());
        let mut losing: Vec<_> = rows.iter().filter_map(|row| Some((row, row.loss()?))).collect();
        losing.sort_by_key(|(row, _)| (row.failures.size(), row.lost.states));
        let mut left = self.max_states() / if other.replicas > 3 { 10 } else { 20 };
        for (row, path) in losing {
            let trial = Trial::new(&self.protocol, other, &row.failures);
            let list = if Path::of(&trial, path.script()).is_some()
                || !proof::covers(&trial) && orderly.explore(&row.failures).loss.is_some()
            {
                &mut loses
            } else {
                let states = if row.failures.size() < 3 { left } else { 0 };
                let found = search(&trial, Property::DataLoss, states, &self.limits);
                left = left.saturating_sub(found.states);
                match found.path {
                    Some(_) => &mut loses,
                    None if found.complete => &mut survives,
                    None => &mut bounded,
                }
            };
            list.push(row.failures.clone());
        }
        for list in [&mut survives, &mut bounded, &mut loses] {
            list.sort_by_key(|set| (set.size(), set.clone()));
        }
        let mut singles = rows.iter().filter(|row| row.failures.size() == 1);
        let stands_still =
            singles.any(|row| orderly.explore(&row.failures).producers != Producers::GoOn);
        let keys =
            Key::all().into_iter().filter(|key| other.show(*key) != self.settings.show(*key));
        let mut changes: Vec<_> = keys.map(|key| other.show(key)).collect();
        if other.racks != self.settings.racks {
            changes.push(format!("racks={}", other.racks_value()));
        }
        if other.out_of_sync != self.settings.out_of_sync {
            changes.push("out-of-sync=none".to_owned());
        }
        let change = changes.join(" ");
        Alternative { change, survives, bounded, loses, stands_still }
    }
}

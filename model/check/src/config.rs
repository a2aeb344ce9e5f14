//! Finds what a configuration can lose, by searching each small set of failures, smallest first.
//!
//! A *set* is a set of failures, and a *losing set* is one that can lose a record. A *trial*
//! combines a set with a protocol and a topic's settings. An *orderly run* is a cheap test of a
//! trial in which the cluster becomes idle after each failure, so that races hardly occur.
//!
//! [`analyse`] does no I/O, and gives the same result for any number of threads.

pub mod advice;
mod allowance;
pub mod assumed;
#[cfg(test)]
mod counting;
pub mod failures;
pub mod finding;
pub mod gate;
pub mod groups;
pub mod input;
mod internal;
mod link;
pub mod orderly;
pub mod overview;
mod proof;
mod rejoining;
mod release;
mod row;
mod run;
mod search;
pub mod settings;
pub mod sources;
mod stage;
pub mod summary;
#[cfg(test)]
mod tests;
pub mod text;
mod trial;
mod versions;

use std::cell::LazyCell;

use klog_protocol::Protocol;
use klog_search::system::System;
use klog_search::{Limits, Observer};
use klog_terms::Acks;
use klog_terms::property::Property;
use serde::Serialize;

use crate::account::blame::Blame;
use crate::parallel::parallel_map;
use advice::{Advice, Adviser, ENOUGH};
use failures::Failures;
use finding::{Finding, Path, is_race};
use gate::FailOn;
pub use link::{PREFIX, scenario, scenario_name};
use orderly::{Orderly, Producers, Seen};
pub use row::Row;
use search::{search, skips_last_failure};
use settings::{Settings, has_elr};
use stage::Stage;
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
    /// The gate to decide. A search on which its verdict depends gets the whole state limit.
    pub fail_on: Option<FailOn>,
}

/// How much of the state limit the searches of a row get.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Effort {
    /// A share, which is small if the search is unlikely to finish.
    Share,
    Whole,
}

/// The result of [`analyse`].
#[derive(Debug, Serialize)]
pub struct Analysis {
    pub settings: Settings,
    pub protocol: String,
    #[serde(skip)]
    pub rules: Protocol,
    /// Every set of up to this many failures was tried, or has a subset that loses a record.
    pub failures: usize,
    /// Whether a record that is produced before any failure is acknowledged or, with acks=0,
    /// appended.
    pub accepts_records: bool,
    /// The results, fewest failures first. If a set of failures loses a record, a superset has a
    /// row only if its loss is worse, or does not depend on a gap in Kafka (docs/findings.md).
    pub rows: Vec<Row>,
    pub alternatives: Vec<Alternative>,
    pub advice: Option<Advice>,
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

impl Analysis {
    /// Returns the rows that lose a record without a gap in Kafka: the smallest sets first, and
    /// among them the most common.
    pub fn ordinary_losses(&self) -> Vec<&Row> {
        let mut rows: Vec<&Row> = self.rows.iter().filter(|row| row.is_ordinary_loss()).collect();
        rows.sort_by_key(|row| {
            (row.failures.size(), row.failures.is_blackout(self.settings), row.failures.rarity())
        });
        rows
    }

    /// Returns the sets of up to `most` failures that no `finding` shows to keep the record, the
    /// smallest first, and among them the harshest.
    fn unproven(
        &self,
        most: usize,
        finding: fn(&Row) -> &Finding,
    ) -> impl Iterator<Item = Failures> {
        let sets = (1..=most).flat_map(|size| Failures::all(size, self.settings).into_iter().rev());
        sets.filter(move |set| {
            !self.rows.iter().any(|row| row.failures == *set && finding(row).is_safe())
        })
    }

    /// Returns the model in which this row's paths run.
    pub fn system(&self, row: &Row) -> System {
        System::new(self.rules.clone(), row.failures.bounds(self.settings))
    }

    pub fn blame(&self, row: &Row) -> Option<Blame> {
        row.loss().map(|path| path.blame(&self.system(row)))
    }
}

/// Analyses a configuration. `watch` returns the progress callback for each set of failures.
pub fn analyse(question: &Question, watch: &Watch<'_>) -> Analysis {
    let &Question { settings, failures, .. } = question;
    let (mut rows, threads) = (Vec::<Row>::new(), question.limits.threads.max(1));
    let any = Trial::new(&question.protocol, settings, &Failures::plenty());
    let mut orderly = Orderly::new(&any);
    for size in 1..=failures.max(settings.replicas.into()).max(ENOUGH) {
        let mut sets = Failures::all(size, settings);
        // The advice needs every ordinary loss of a small set, whatever the limit is.
        let mut is_small_loss =
            |set: &Failures| size <= ENOUGH && orderly.explore(set).loss.is_some();
        sets.retain(|set| size <= failures || set.only_destroys(settings) || is_small_loss(set));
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
                question.row(&sets[at], &seen[at], &rows, Effort::Share, watch)
            });
            rows.extend(more);
        }
    }
    let mut analysis = Analysis {
        settings,
        protocol: release::spelling(&question.protocol),
        rules: question.protocol.clone(),
        failures,
        accepts_records: Stage::starts(&any)[0].accepts_record(),
        rows,
        alternatives: Vec::new(),
        advice: None,
    };
    question.search_for_gate(&mut analysis, &mut orderly, watch);
    analysis.rows.sort_by_key(|row| (row.failures.size(), row.failures.clone()));
    let others = question.stricter_settings();
    let order: Vec<usize> = (0..others.len()).collect();
    analysis.alternatives = parallel_map(threads, "config", &order, |at| {
        Some(question.alternative(others[at], &analysis.rows))
    });
    let limits =
        Limits { states: Some(question.max_states().div_ceil(20)), ..question.limits.clone() };
    let losses = analysis.ordinary_losses();
    let adviser = Adviser { now: settings, protocol: &question.protocol, limits, losses };
    Analysis { advice: adviser.advise(analysis.need(), failures), ..analysis }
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

    /// Searches the sets that keep the gate from passing again, with the whole state limit. Stops
    /// when the gate is decided, or when that limit is too low as well.
    fn search_for_gate(
        &self,
        analysis: &mut Analysis,
        orderly: &mut Orderly<'_>,
        watch: &Watch<'_>,
    ) {
        let Some(fail_on) = self.fail_on else { return };
        let mut last = None;
        while !fail_on.is_found(analysis)
            && let Some(set) = fail_on.open_set(analysis)
            && last.as_ref() != Some(&set)
        {
            let row = self.row(&set, &orderly.explore(&set), &analysis.rows, Effort::Whole, watch);
            analysis.rows.retain(|earlier| earlier.failures != set);
            analysis.rows.extend(row);
            last = Some(set);
        }
    }

    fn row(
        &self,
        set: &Failures,
        seen: &Seen,
        earlier: &[Row],
        effort: Effort,
        watch: &Watch<'_>,
    ) -> Option<Row> {
        let subsets: Vec<&Row> =
            earlier.iter().filter(|row| row.failures.is_proper_subset(set)).collect();
        let losing = || subsets.iter().filter(|row| row.lost.path.is_some()).copied();
        if effort == Effort::Share && seen.loss.is_none() && losing().count() > 0 {
            return None;
        }
        let trial = Trial::new(&self.protocol, self.settings, set);
        let correct = Trial::new(&Protocol::plain(), self.settings, set);
        let klog_orderly = LazyCell::new(|| orderly_loss(&correct));
        if losing().any(|it| !it.needs_race() && it.vanishes.path.is_some())
            && klog_orderly.is_none()
        {
            return None;
        }
        let orderly =
            seen.loss.as_ref().map(|it| Path::shortened(&trial, it).expect("it is a run"));
        let states = match effort {
            Effort::Share => self.states_for(set, seen, &subsets),
            Effort::Whole => self.max_states(),
        };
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
        let needs_race = |path: &Path| path.causes(&trial.system).into_iter().any(is_race);
        let is_hiding = orderly.is_some() && lost.path.as_ref().is_some_and(needs_race);
        let lost = if is_hiding { Finding { path: None, complete: false, ..lost } } else { lost };
        let lost = lost.or(orderly.clone());
        let (failures, producers, vanishes) = (set.clone(), seen.producers, lost.clone());
        let (klog, causes, without_gaps) = (None, Vec::new(), None);
        let mut row = Row { failures, lost, vanishes, producers, klog, causes, without_gaps };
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
        if row.needs_race() {
            // With a zone among many replicas, this search needs more than a share of the limit.
            let is_large = effort == Effort::Share && set.has_zone() && self.settings.replicas > 3;
            let closed = Trial::new(&advice::without_gaps(&self.protocol), self.settings, set);
            let found =
                if is_large { Finding::default() } else { search(&closed, Property::DataLoss) };
            row.add_search_without_gaps(&trial, found);
        }
        Some(row)
    }

    /// Returns the alternatives to try: each setting tightened alone, then several together.
    fn stricter_settings(&self) -> Vec<Settings> {
        let now = self.settings;
        let (acks, elr) = (Acks::All, has_elr(&self.protocol));
        let replicas = now.replicas + u8::from(now.replicas < 3 && now.racks[0] == 0);
        let min_isr = |replicas| now.min_isr + u8::from(now.min_isr < replicas);
        let mut all = vec![
            Settings { out_of_sync: 0, ..now },
            Settings { ephemeral: false, ..now },
            now.spread(),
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
        let change = other.changes_from(self.settings).join(" ");
        Alternative { change, survives, bounded, loses, stands_still }
    }
}

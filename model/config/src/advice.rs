//! Finds the smallest change of settings that helps against ordinary losses.
//!
//! A change is tried in orderly runs, and in a bounded search of each set that loses a record now.
//! `check config` with the new settings searches every interleaving.

use klog_model::{KAFKA, Protocol};
use klog_search::Limits;
use klog_trace::Acks;
use klog_trace::property::Property;
use klog_verify::account::cause::gap;
use serde::Serialize;

use super::failures::{Failure, Failures};
use super::finding::Path;
use super::orderly::Orderly;
use super::row::Row;
use super::search::search;
use super::settings::{MAX_REPLICAS, Settings, has_elr};
use super::trial::Trial;
use super::{Analysis, needs_race};

/// A topic should survive this many ordinary failures, as one with three replicas and min ISR 2
/// does.
pub const ENOUGH: usize = 2;

/// Whether a topic needs a change, worst first. The verdict of the answer and `--fail-on advice`
/// both follow from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Need {
    Change,
    /// No need was found, but a search was cut short.
    Unknown,
    Nothing,
}

impl Analysis {
    pub fn need(&self) -> Need {
        let now = self.settings;
        if falls_short(now, &self.ordinary_losses()) || !is_prudent(now) {
            return Need::Change;
        }
        if self.open_to_advice().is_some() { Need::Unknown } else { Need::Nothing }
    }

    /// Returns a set that the topic should survive, and whose search did not show that it does.
    pub(super) fn open_to_advice(&self) -> Option<Failures> {
        // The advice ignores losses that need a gap, so a row counts with its result if the gaps
        // were closed.
        self.unproven(self.failures.min(ENOUGH), Row::without_gaps)
            .find(|set| !set.is_blackout(self.settings))
    }
}

#[derive(Debug, Serialize)]
pub struct Advice {
    /// The new values, as in `min.insync.replicas=2`.
    pub changes: Vec<String>,
    /// Whether the change needs a release of Kafka with the ELR.
    pub upgrades: bool,
    pub settings: Settings,
    /// Whether the topic falls short without the change. If not, the change is for those who must
    /// survive more than [`ENOUGH`] failures, or the loss of every zone.
    pub is_needed: bool,
    /// The number of ordinary failures that the changed topic survives.
    pub survives: usize,
    /// A set of that size that still loses a record, because it destroys every copy.
    pub except: Option<Failures>,
}

/// What a changed topic must survive.
#[derive(Clone, Copy)]
struct Goal {
    failures: usize,
    /// Whether to excuse two failures that take the power of every zone. No min ISR helps there.
    excuses_blackout: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Candidate {
    settings: Settings,
    upgrades: bool,
}

pub(super) struct Adviser<'a> {
    pub now: Settings,
    pub protocol: &'a Protocol,
    /// The limits of each search.
    pub limits: Limits,
    /// The ordinary losses, smallest first.
    pub losses: Vec<&'a Row>,
}

impl Adviser<'_> {
    /// Returns `None` if nothing that was tried helps, or if every loss takes more than `failures`
    /// failures and the topic needs no change.
    pub fn advise(&self, need: Need, failures: usize) -> Option<Advice> {
        let fewest = self.losses.first().map_or(usize::MAX, |row| row.failures.size());
        let is_needed = need == Need::Change;
        // A topic that needs a change must reach the usual standard. For any other, the advice is
        // optional, and says how to survive its smallest loss too.
        let goal = if is_needed {
            Goal { failures: ENOUGH, excuses_blackout: true }
        } else if fewest <= failures.max(ENOUGH) {
            Goal { failures: fewest, excuses_blackout: false }
        } else {
            return None;
        };

        let mut candidates = self.candidates();
        candidates.retain(|candidate| candidate.settings != self.now || candidate.upgrades);
        candidates.sort_by_key(|candidate| self.effort(*candidate));
        let Candidate { settings, upgrades } =
            candidates.into_iter().find(|candidate| self.meets(*candidate, goal))?;

        // The sets are listed mildest first, so the last blackout is the harshest one to name.
        let mut sets = Failures::all(goal.failures, settings).into_iter();
        let except = sets.rfind(|set| goal.excuses_blackout && set.is_blackout(settings));
        let changes = settings.changes_from(self.now);
        Some(Advice { changes, upgrades, settings, is_needed, survives: goal.failures, except })
    }

    /// Returns the settings to try: more replicas, a higher min ISR, more zones, flushes and the
    /// ELR, in every combination.
    fn candidates(&self) -> Vec<Candidate> {
        let start = prudent(self.now);
        let mut variants = Vec::new();
        for replicas in start.replicas..=MAX_REPLICAS {
            let grown = Settings { replicas, racks: start.racks_for(replicas), ..start };
            // A min ISR of all replicas blocks producers in every restart, so it is not advised.
            for min_isr in start.min_isr..replicas.max(start.min_isr + 1) {
                variants
                    .extend([grown, grown.spread()].map(|placed| Settings { min_isr, ..placed }));
            }
        }
        variants.dedup();
        if !start.flushes {
            variants.extend(
                variants.clone().into_iter().map(|other| Settings { flushes: true, ..other }),
            );
        }

        let mut candidates: Vec<_> =
            variants.iter().map(|&settings| Candidate { settings, upgrades: false }).collect();

        let upgrades = !has_elr(self.protocol);
        // A protocol without the ELR gets it only by an upgrade, which only Kafka's releases have.
        let can_get_elr = !start.elr && (!upgrades || self.protocol.name.starts_with("kafka"));
        if can_get_elr {
            for other in variants {
                candidates.push(Candidate { settings: Settings { elr: true, ..other }, upgrades });
            }
        }
        candidates
    }

    /// Ranks a change. A setting is cheaper than a broker, a zone or an upgrade, and a flush of
    /// every record costs most.
    fn effort(&self, Candidate { settings, upgrades }: Candidate) -> u8 {
        let now = self.now;
        let is_moved = settings.racks != now.racks_for(settings.replicas);
        // Each kind of change has a weight, and a count of how often the candidate makes it.
        let parts = [
            (1, u8::from(settings.elr != now.elr)),
            (2, settings.min_isr - now.min_isr),
            (3, u8::from(is_moved)),
            (3, u8::from(upgrades)),
            (4, settings.replicas - now.replicas),
            (9, u8::from(settings.flushes != now.flushes)),
        ];
        parts.iter().map(|(weight, count)| weight * count).sum()
    }

    /// Whether a changed topic loses no record with the goal's failures. Cheap tests come first.
    fn meets(&self, Candidate { settings, upgrades }: Candidate, goal: Goal) -> bool {
        // An old version setting adds faults to a release. The ELR cannot be on with such a
        // setting, so a candidate that turns it on is tried under the release without those faults.
        let turns_elr_on = settings.elr && !self.now.elr;
        let name = if upgrades { KAFKA } else { &self.protocol.name };
        let current = if turns_elr_on { Protocol::by_name(name) } else { None };
        let protocol = current.as_ref().unwrap_or(self.protocol);

        // No setting helps against an operator who lowers the min ISR.
        let is_in_goal = |set: &Failures| {
            let is_excused = goal.excuses_blackout && set.is_blackout(settings);
            set.size() <= goal.failures && !is_excused && set.count(Failure::MinIsrChange) == 0
        };
        // `Path::of` replays the steps with the new settings, and returns a path if they still lose
        // the record.
        let loses_ordinarily = |set: &Failures, script: &[_]| {
            let trial = Trial::new(protocol, settings, set);
            Path::of(&trial, script).is_some_and(|path| !needs_race(&path, &trial))
        };

        // Replay the known losses.
        let known_losses = || self.losses.iter().filter(|row| is_in_goal(&row.failures));
        for row in known_losses() {
            if row.loss().is_some_and(|path| loses_ordinarily(&row.failures, path.script())) {
                return false;
            }
        }

        // Try the orderly runs of every set. One model with budgets to spare serves them all.
        let unlimited = Trial::new(protocol, settings, &Failures::plenty());
        let mut orderly = Orderly::new(&unlimited);
        let sets =
            (1..=goal.failures).flat_map(|size| Failures::all(size, settings).into_iter().rev());
        for set in sets.filter(is_in_goal) {
            if orderly.explore(&set).loss.is_some_and(|script| loses_ordinarily(&set, &script)) {
                return false;
            }
        }

        // Search the small sets that lose a record with the present settings.
        let gapless = without_gaps(protocol);
        let states = self.limits.states.unwrap_or(0);
        known_losses().filter(|row| row.failures.size() <= ENOUGH).all(|row| {
            let trial = Trial::new(&gapless, settings, &row.failures);
            search(&trial, Property::DataLoss, states, &self.limits).path.is_none()
        })
    }
}

/// Returns the protocol with Kafka's gaps closed, and its other faults kept.
pub(super) fn without_gaps(protocol: &Protocol) -> Protocol {
    protocol.keeping(|fault| gap(*fault).is_none())
}

/// Whether too few ordinary failures lose a record.
pub fn falls_short(settings: Settings, losses: &[&Row]) -> bool {
    losses.iter().any(|row| row.failures.size() <= ENOUGH && !row.failures.is_blackout(settings))
}

/// Whether no setting lets a record be lost although no disk has failed.
pub(super) fn is_prudent(settings: Settings) -> bool {
    prudent(settings) == settings
}

/// Changes the settings that let a record be lost although no disk has failed.
fn prudent(settings: Settings) -> Settings {
    Settings { acks: Acks::All, unclean: false, ephemeral: false, out_of_sync: 0, ..settings }
}

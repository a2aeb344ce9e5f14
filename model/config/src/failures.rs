//! Sets of failures, and their translation into the model's bounds.
//!
//! These are failures as an operator names them, such as a lost disk or the power loss of a zone.
//! The model has only *budgets*, which limit how often each of its own actions may happen in a run.

use std::collections::BTreeSet;
use std::fmt;

use klog_terminal::screen::listed;
use klog_trace::Acks;
use klog_trace::action::Node;
use klog_trace::bounds::{Bounds, Elr, Unclean};
use serde::Serialize;

use super::settings::Settings;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Failure {
    Lag,
    CutOff,
    LeaderChange,
    MinIsrChange,
    Shutdown,
    Crash,
    PowerLoss,
    LostDisk,
    ZoneCutOff,
    ZonePowerLoss,
}

/// The singular name, plural name and definition of each failure.
pub const FAILURES: [(Failure, &str, &str, &str); 10] = [
    (Failure::Lag, "lag", "lags", "any number of followers lag, and leave the ISR"),
    (Failure::CutOff, "cut-off", "cut-offs", "a running broker loses its session"),
    (Failure::LeaderChange, "leader change", "leader changes", "a planned move within the ISR"),
    (Failure::MinIsrChange, "min ISR change", "min ISR changes", "an operator sets a new value"),
    (Failure::Shutdown, "shutdown", "shutdowns", "a clean shutdown, as in a rolling restart"),
    (Failure::Crash, "crash", "crashes", "a process dies, and keeps what it wrote"),
    (Failure::PowerLoss, "power loss", "power losses", "a crash that loses what is not flushed"),
    (Failure::LostDisk, "lost disk", "lost disks", "a broker comes back with an empty log"),
    (Failure::ZoneCutOff, "zone cut-off", "zone cut-offs", "a whole zone is cut off at once"),
    (Failure::ZonePowerLoss, "zone power loss", "zone power losses", "a whole zone loses power"),
];

impl Failure {
    pub(super) fn is_of_zone(self) -> bool {
        matches!(self, Self::ZoneCutOff | Self::ZonePowerLoss)
    }
}

/// Lists the kinds of failure that occur in these sets.
pub(super) fn kinds_in<'a>(sets: impl IntoIterator<Item = &'a Failures>) -> String {
    let kinds: BTreeSet<_> = sets.into_iter().flat_map(|set| &set.0).collect();
    let rows = FAILURES.iter().filter(|(kind, ..)| kinds.contains(kind));
    listed(&rows.map(|(_, name, ..)| *name).collect::<Vec<_>>())
}

impl Settings {
    /// Returns the replicas in the same zone as this one, itself included.
    pub(super) fn zone_of(self, replica: Node) -> impl Iterator<Item = Node> {
        let zone = move |node: Node| self.racks[usize::from(node) - 1];
        // If no zones are known, all are 0. Then no replica is in zone 1, so each is alone.
        (1..=self.replicas)
            .filter(move |&other| other == replica || zone(other) == zone(replica).max(1))
    }

    pub(super) fn largest_zone(self) -> u8 {
        (1..=self.replicas).map(|n| self.zone_of(n).count() as u8).max().unwrap_or(1)
    }

    /// Returns how many brokers must be down before producers are blocked.
    pub(super) fn outages_to_block(self) -> u8 {
        let needed = if self.acks == Acks::All { self.min_isr } else { 1 };
        (self.in_sync() + 1).saturating_sub(needed)
    }

    pub(super) fn in_sync(self) -> u8 {
        self.replicas - self.out_of_sync.count_ones() as u8
    }
}

/// A sorted multiset of failures. They can hit any brokers, in any order, with any recovery in
/// between.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Failures(Vec<Failure>);

impl Failures {
    /// Returns every set of `size` failures that is worth searching with these settings.
    pub(super) fn all(size: usize, settings: Settings) -> Vec<Self> {
        let is_possible = |failure: &Failure| match failure {
            Failure::Lag | Failure::LeaderChange | Failure::MinIsrChange => settings.replicas > 1,
            // If every record is flushed, a crash is equivalent to a power loss, so only the power
            // loss is tried.
            Failure::Crash => !settings.flushes,
            // Without flushes, a power loss can already destroy everything that a lost disk can. A
            // lost disk is then not combined with other failures.
            Failure::LostDisk => settings.flushes || size == 1,
            Failure::ZoneCutOff | Failure::ZonePowerLoss => settings.largest_zone() > 1,
            Failure::CutOff | Failure::Shutdown | Failure::PowerLoss => true,
        };

        // Extend each set only by kinds that keep it sorted, so that no set comes up twice.
        let mut sets = vec![Self::default()];
        for _ in 0..size {
            for Self(set) in std::mem::take(&mut sets) {
                for (kind, ..) in FAILURES {
                    if is_possible(&kind) && set.last().is_none_or(|last| *last <= kind) {
                        sets.push(Self([&set[..], &[kind]].concat()));
                    }
                }
            }
        }
        sets
    }

    /// Returns a set with more failures of each kind than any run uses.
    pub(super) fn plenty() -> Self {
        Self(FAILURES.iter().flat_map(|&(kind, ..)| [kind; 20]).collect())
    }

    /// Returns the set with one failure of this kind removed.
    pub(super) fn without(&self, kind: Failure) -> Self {
        let index = self.0.partition_point(|other| *other < kind);
        Self([&self.0[..index], &self.0[index + 1..]].concat())
    }

    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// Returns the set's name in a form that suits file names and links.
    pub fn slug(&self) -> String {
        self.to_string().to_lowercase().replace(" +", "").replace(' ', "-")
    }

    /// Describes the set for a sentence, as in `lagging followers and 2 crashes`.
    pub fn in_words(&self) -> String {
        let parts =
            FAILURES.iter().filter_map(|&(kind, one, many, _)| match (kind, self.count(kind)) {
                (_, 0) => None,
                (Failure::Lag, 1) => Some("lagging followers".to_owned()),
                (Failure::CutOff, 1) => Some("a broker that is cut off".to_owned()),
                (Failure::ZonePowerLoss, 1) => Some("a zone's power loss".to_owned()),
                (_, 1) => Some(format!("a {one}")),
                (_, count) => Some(format!("{count} {many}")),
            });
        listed(&parts.collect::<Vec<_>>())
    }

    /// Ranks sets of one size, the most common first.
    pub(super) fn rarity(&self) -> u8 {
        let rarity_of = |kind: &Failure| match kind {
            Failure::Shutdown => 0,
            Failure::Lag | Failure::LeaderChange | Failure::Crash => 1,
            Failure::CutOff => 2,
            Failure::PowerLoss | Failure::LostDisk | Failure::ZoneCutOff => 4,
            Failure::ZonePowerLoss | Failure::MinIsrChange => 8,
        };
        self.0.iter().map(rarity_of).sum()
    }

    /// Whether the set has several failures, one of them in a zone, that can take the power or the
    /// disk of every one of three or more replicas.
    pub(super) fn is_blackout(&self, settings: Settings) -> bool {
        // Count each zone once, at its first replica.
        let mut zone_sizes: Vec<usize> = (1..=settings.replicas)
            .filter(|replica| settings.zone_of(*replica).next() == Some(*replica))
            .map(|replica| settings.zone_of(replica).count())
            .collect();
        zone_sizes.sort_unstable();

        // The worst case is that the largest zones fail.
        let failing_zones = self.count(Failure::ZonePowerLoss).into();
        let hit_in_zones: usize = zone_sizes.iter().rev().take(failing_zones).sum();
        let hit_singly = self.count(Failure::PowerLoss) + self.count(Failure::LostDisk);
        let hits_all = hit_in_zones + usize::from(hit_singly) >= settings.replicas.max(3).into();

        hit_in_zones > 0 && self.size() > 1 && hits_all && !settings.flushes
    }

    /// Replaces each shutdown with a lost disk if the storage is ephemeral.
    pub(super) fn as_modelled(&self, settings: Settings) -> Self {
        let modelled = |kind: &Failure| match kind {
            Failure::Shutdown if settings.ephemeral => Failure::LostDisk,
            _ => *kind,
        };
        let mut kinds: Vec<Failure> = self.0.iter().map(modelled).collect();
        kinds.sort_unstable();
        Self(kinds)
    }

    pub(super) fn count(&self, kind: Failure) -> u8 {
        self.0.iter().filter(|failure| **failure == kind).count() as u8
    }

    pub fn is_power_alone(&self) -> bool {
        self.0.iter().all(|failure| *failure == Failure::PowerLoss)
    }

    pub(super) fn has_zone(&self) -> bool {
        self.0.iter().any(|failure| failure.is_of_zone())
    }

    /// Whether the set consists of power losses and at most one lag failure. If every record is
    /// flushed, lost disks take the place of power losses, because only they destroy a copy. Such
    /// sets are tried even if they are larger than `--failures`.
    pub(super) fn only_destroys(&self, settings: Settings) -> bool {
        let destructive = if settings.flushes { Failure::LostDisk } else { Failure::PowerLoss };
        // The set is sorted, so a lag failure comes first.
        let rest = self.0.strip_prefix(&[Failure::Lag]).unwrap_or(&self.0);
        rest.iter().all(|failure| *failure == destructive)
    }

    /// Replaces each crash and lost disk with a power loss, unless every record is flushed. A power
    /// loss can destroy all unflushed records, like a lost disk, or none, like a crash. So the
    /// returned set allows every run that this set does, unless a broker can distinguish these
    /// failures.
    pub(super) fn harsher(&self, settings: Settings) -> Self {
        let harsher = |failure: &Failure| match failure {
            Failure::Crash | Failure::LostDisk if !settings.flushes => Failure::PowerLoss,
            _ => *failure,
        };
        Self(self.0.iter().map(harsher).collect())
    }

    pub fn is_proper_subset(&self, other: &Self) -> bool {
        self != other && self.0.iter().all(|kind| self.count(*kind) <= other.count(*kind))
    }

    /// Returns bounds with one record, and with budgets for these failures and for removing the
    /// out-of-sync replicas from the ISR.
    pub fn bounds(&self, settings: Settings) -> Bounds {
        // A shutdown then replaces the pod, so it is a lost disk.
        if settings.ephemeral && self.count(Failure::Shutdown) > 0 {
            return self.as_modelled(settings).bounds(settings);
        }

        let brokers_hit =
            |singly, by_zone| self.count(singly) + self.count(by_zone) * settings.largest_zone();
        let without_power = brokers_hit(Failure::PowerLoss, Failure::ZonePowerLoss);
        let cut_off = brokers_hit(Failure::CutOff, Failure::ZoneCutOff);
        // If every record is flushed, a power loss is modelled as a crash.
        let as_crashes = if settings.flushes { without_power } else { 0 };

        Bounds {
            brokers: settings.replicas,
            min_isr: settings.min_isr,
            records: 1,
            acks: vec![settings.acks],
            elr: if settings.elr { Elr::On } else { Elr::Off },
            unclean: if settings.unclean { Unclean::Allowed } else { Unclean::Forbidden },
            lag_checks: self.count(Failure::Lag),
            // A run begins by fencing each out-of-sync replica, which takes it out of the ISR.
            fences: cut_off + settings.replicas - settings.in_sync(),
            moves: self.count(Failure::LeaderChange),
            min_isr_changes: self.count(Failure::MinIsrChange),
            shutdowns: self.count(Failure::Shutdown),
            crashes: self.count(Failure::Crash) + as_crashes,
            power_losses: without_power - as_crashes + self.count(Failure::LostDisk),
            ..Bounds::NOTHING
        }
    }
}

impl From<Failure> for Failures {
    fn from(kind: Failure) -> Self {
        Self(vec![kind])
    }
}

impl fmt::Display for Failures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts = FAILURES.iter().filter_map(|&(kind, one, many, _)| match self.count(kind) {
            0 => None,
            1 => Some(one.to_owned()),
            count => Some(format!("{count} {many}")),
        });
        f.write_str(&parts.collect::<Vec<_>>().join(" + "))
    }
}

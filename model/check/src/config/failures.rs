//! Sets of failures, and the bounds that they mean for a setting.

use std::fmt;

use klog_trace::trace::{Bounds, Elr, Unclean};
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
}

/// Each failure in singular and plural, and what it is.
pub const FAILURES: [(Failure, &str, &str, &str); 7] = [
    (Failure::Lag, "lag", "lags", "the leader drops those that lag, one or all, from the ISR"),
    (Failure::CutOff, "cut-off", "cut-offs", "a running broker loses its session"),
    (Failure::LeaderChange, "leader change", "leader changes", "a planned one, within the ISR"),
    (Failure::MinIsrChange, "min ISR change", "min ISR changes", "an operator sets any other"),
    (Failure::Shutdown, "shutdown", "shutdowns", "a controlled one, as in a rolling restart"),
    (Failure::Crash, "crash", "crashes", "a process dies, and keeps what it wrote"),
    (Failure::PowerLoss, "power loss", "power losses", "a crash that loses what is not flushed"),
];

/// A sorted multiset. Its failures hit any brokers, in any order, with any recovery in between.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Failures(Vec<Failure>);

impl Failures {
    /// Every set of this size that is possible with these settings.
    pub(super) fn all(size: usize, settings: Settings) -> Vec<Self> {
        let is_possible = |failure: &Failure| match failure {
            Failure::Lag | Failure::LeaderChange | Failure::MinIsrChange => settings.replicas > 1,
            // The power loss stands for both.
            Failure::Crash => !settings.flushes,
            _ => true,
        };
        let mut sets = vec![Self::default()];
        for _ in 0..size {
            for Self(set) in std::mem::take(&mut sets) {
                let kinds = FAILURES.iter().map(|row| row.0).filter(is_possible);
                let later = kinds.filter(|kind| set.last() <= Some(kind));
                sets.extend(later.map(|kind| Self([&set[..], &[kind]].concat())));
            }
        }
        sets
    }

    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// For file names and links.
    pub fn slug(&self) -> String {
        self.to_string().to_lowercase().replace(" +", "").replace(' ', "-")
    }

    pub(super) fn count(&self, kind: Failure) -> u8 {
        self.0.iter().filter(|it| **it == kind).count() as u8
    }

    pub fn is_power_alone(&self) -> bool {
        self.0.iter().all(|it| *it == Failure::PowerLoss)
    }

    /// With a power loss for each crash. That may lose nothing, so it has all runs of this set
    /// unless a broker can tell the two apart.
    pub(super) fn harsher(&self) -> Self {
        let harsher = |it: &Failure| if *it == Failure::Crash { Failure::PowerLoss } else { *it };
        Self(self.0.iter().map(harsher).collect())
    }

    pub fn is_proper_subset(&self, of: &Self) -> bool {
        self != of && self.0.iter().all(|kind| self.count(*kind) <= of.count(*kind))
    }

    /// One record, and these failures as budgets.
    pub fn bounds(&self, settings: Settings) -> Bounds {
        let power = self.count(Failure::PowerLoss);
        let harmless = if settings.flushes { power } else { 0 };
        Bounds {
            brokers: settings.replicas,
            min_isr: settings.min_isr,
            records: 1,
            acks: vec![settings.acks],
            elr: if settings.elr { Elr::On } else { Elr::Off },
            unclean: if settings.unclean { Unclean::Allowed } else { Unclean::Forbidden },
            lag_checks: self.count(Failure::Lag),
            fences: self.count(Failure::CutOff),
            moves: self.count(Failure::LeaderChange),
            min_isr_changes: self.count(Failure::MinIsrChange),
            shutdowns: self.count(Failure::Shutdown),
            crashes: self.count(Failure::Crash) + harmless,
            power_losses: power - harmless,
            ..Bounds::NOTHING
        }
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

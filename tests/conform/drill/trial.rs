//! Attempts a drill until it has a result.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use klog_drill::drill::Drill;
use serde::Serialize;

use super::attempt::{Record, Setup, attempt};
use super::driver::Driver;

/// What has become of a drill's records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    Kept,
    Lost,
    NotSetUp,
}

impl Fate {
    pub fn of(record: &Record) -> Self {
        match &record.missed {
            _ if !record.lost().is_empty() => Self::Lost,
            Some(_) => Self::NotSetUp,
            None => Self::Kept,
        }
    }
}

/// What the trials of one command share.
pub struct Plan<'a> {
    /// Returns the command that starts a driver.
    pub driver: &'a dyn Fn() -> Command,
    pub patience: Duration,
    pub pace: Duration,
    /// The most attempts that may miss their situation.
    pub attempts: u8,
    /// How often a drill that has lost a record is run in all.
    pub repeats: u8,
    /// Where the clusters' files stay, if they do.
    pub keep: Option<&'a Path>,
}

#[derive(Debug, Default)]
pub struct Trial {
    pub records: Vec<Record>,
    pub seconds: f64,
}

impl Trial {
    pub fn count(&self, fate: Fate) -> usize {
        self.records.iter().filter(|record| Fate::of(record) == fate).count()
    }

    /// The first loss, or else the first attempt that kept every record, or else the last one.
    pub fn decisive(&self) -> &Record {
        let first = |fate| self.records.iter().find(|record| Fate::of(record) == fate);
        first(Fate::Lost)
            .or(first(Fate::Kept))
            .or(self.records.last())
            .expect("a trial has an attempt")
    }

    pub fn fate(&self) -> Fate {
        Fate::of(self.decisive())
    }

    fn is_over(&self, plan: &Plan<'_>, is_loss_predicted: bool) -> bool {
        let (lost, kept) = (self.count(Fate::Lost), self.count(Fate::Kept));
        let runs = match lost {
            0 if is_loss_predicted => plan.attempts,
            0 => 1,
            _ => plan.repeats,
        };
        lost + kept >= runs.into()
            || self.count(Fate::NotSetUp) >= plan.attempts.into()
            || self.records.last().is_some_and(|record| record.is_declined)
    }
}

impl Plan<'_> {
    /// `declines` are the operations that the driver's greeting has ruled out.
    ///
    /// No client can see whether a follower has had the time to fetch or to truncate. So a record
    /// that is kept against the prediction is a reason to try again more slowly.
    pub fn run(
        &self,
        drill: &Drill,
        declines: &[String],
        is_loss_predicted: bool,
        progress: &dyn Fn(&str),
    ) -> Result<Trial, String> {
        let mut operations = drill.steps.iter().map(|step| step.operation.name());
        if let Some(op) = operations.find(|op| declines.iter().any(|declined| declined == op)) {
            let missed = Some(format!("the driver declines {op}"));
            let record = Record { missed, is_declined: true, ..Record::default() };
            return Ok(Trial { records: vec![record], seconds: 0.0 });
        }
        let started = Instant::now();
        let mut trial = Trial::default();
        let mut setup = Setup { pace: self.pace, is_swapped: false };
        while !trial.is_over(self, is_loss_predicted) {
            let number = trial.records.len() + 1;
            let progress = |what: &str| progress(&format!("attempt {number}, {what}"));
            let record = self.attempt(drill, number, setup, &progress)?;
            if record.elected_another {
                setup.is_swapped = !setup.is_swapped;
            } else if Fate::of(&record) != Fate::Lost {
                setup.pace += self.pace / 2;
            }
            trial.records.push(record);
        }
        trial.seconds = started.elapsed().as_secs_f64();
        Ok(trial)
    }

    fn attempt(
        &self,
        drill: &Drill,
        number: usize,
        setup: Setup,
        progress: &dyn Fn(&str),
    ) -> Result<Record, String> {
        let parent = self.keep.map_or_else(std::env::temp_dir, PathBuf::from);
        let refusal = |error| format!("{}: {error}; name a writable --keep", parent.display());
        fs::create_dir_all(&parent).map_err(refusal)?;
        let folder = tempfile::Builder::new()
            .prefix(&format!("{}-{number}-", drill.name))
            .disable_cleanup(self.keep.is_some())
            .tempdir_in(&parent)
            .map_err(refusal)?;
        let path = folder.path().canonicalize().map_err(refusal)?;
        let scratch = self.keep.is_none().then_some(path.as_path());
        let mut driver = Driver::start((self.driver)(), self.patience, scratch)?;
        attempt(drill, &mut driver, &path, setup, progress)
    }
}

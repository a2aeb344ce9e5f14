//! Attempts a drill until it has a result.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use klog_drill::forecast::Prediction;

use super::attempt::{Script, Setup, attempt};
use super::driver::Driver;
use super::protocol::Greeting;
use super::record::{Outcome, Record};

const ATTEMPTS: u8 = 3;

/// What the trials of one command share.
pub struct Plan<'a> {
    /// Returns the command that starts a driver.
    pub driver: &'a (dyn Fn() -> Command + Sync),
    pub greeting: &'a Greeting,
    pub patience: Duration,
    pub pace: Duration,
    /// The most attempts that may miss their situation, if the user has said so.
    pub attempts: Option<u8>,
    /// How often a drill that has lost a record is run in all.
    pub repeats: u8,
    /// Where the clusters' files stay, if they do.
    pub keep: Option<&'a Path>,
}

/// All attempts of one drill, each on a new cluster.
#[derive(Debug, Default)]
pub struct Trial {
    pub records: Vec<Record>,
    pub seconds: f64,
}

impl Trial {
    pub fn count(&self, outcome: Outcome) -> usize {
        self.records.iter().filter(|record| record.outcome == outcome).count()
    }

    /// The attempt that gives the trial its result: the one whose outcome comes first in `Outcome`.
    /// Among equals, one that has missed nothing is preferred.
    pub fn decisive(&self) -> &Record {
        self.records
            .iter()
            .min_by_key(|record| (record.outcome, record.missed.is_some()))
            .expect("a trial has an attempt")
    }

    pub fn outcome(&self) -> Outcome {
        self.decisive().outcome
    }

    /// Whether the driver has failed to create a cluster in every attempt.
    pub fn lacks_cluster(&self) -> bool {
        self.records.iter().all(|record| record.lacks_cluster)
    }

    /// Whether a cluster has taken a write, so that the driver works.
    pub fn has_begun(&self) -> bool {
        self.records.iter().any(|record| !record.acknowledged.is_empty())
    }

    /// Whether no further attempt is needed. An attempt that was off course is an answer too, so it
    /// is repeated only if there is reason to hope for another.
    ///
    /// No client can see whether a follower has had the time to fetch or to truncate. So a record
    /// that is kept against the prediction is such a reason.
    fn is_over(&self, plan: &Plan<'_>, prediction: Option<Prediction>) -> bool {
        let Some(last) = self.records.last() else { return false };
        let attempts = usize::from(plan.attempts.unwrap_or(ATTEMPTS));
        let not_set_up = self.count(Outcome::NotSetUp);
        // A step that the driver declines would be declined again.
        if last.is_declined || not_set_up >= attempts {
            return true;
        }

        // The model of this system can follow the drill to its end.
        let is_reachable = matches!(prediction, Some(Prediction::Kept | Prediction::Lost));
        // The first arm that matches decides. A loss is repeated as often as the user asked, not
        // counting the attempts that could not be set up. A drill that went off course is tried
        // again if the model can follow it, if the driver failed at a step, or if the user gave
        // `--attempts`.
        let wanted_attempts = match self.outcome() {
            Outcome::Lost => not_set_up + usize::from(plan.repeats),
            Outcome::NotSetUp => attempts,
            _ if prediction == Some(Prediction::Lost) => attempts,
            Outcome::KeptOffCourse if is_reachable || last.has_error || plan.attempts.is_some() => {
                attempts
            }
            // The second attempt swaps the two followers.
            Outcome::KeptOffCourse if last.elected_another => 2,
            _ => 1,
        };
        self.records.len() >= wanted_attempts
    }
}

impl Plan<'_> {
    pub fn run(
        &self,
        script: &Script,
        prediction: Option<Prediction>,
        progress: &dyn Fn(&str),
    ) -> Result<Trial, String> {
        // Start no cluster if the driver's greeting rules out one of the steps.
        let missed =
            script.needs().into_iter().find_map(|operation| self.greeting.refusal(operation));
        if missed.is_some() {
            let record = Record { missed, is_declined: true, ..Record::default() };
            return Ok(Trial { records: vec![record], seconds: 0.0 });
        }

        let started = Instant::now();
        let mut trial = Trial::default();
        let mut setup = Setup { pace: self.pace, is_swapped: false };
        while !trial.is_over(self, prediction) {
            let number = trial.records.len() + 1;
            let progress = |what: &str| progress(&format!("attempt {number}, {what}"));
            let record = self.attempt(script, number, setup, &progress)?;
            let elected_another = record.elected_another;
            trial.records.push(record);

            // Repeat a loss as it was. Otherwise, swap the followers or give the brokers more time.
            match trial.outcome() {
                Outcome::Lost => {}
                _ if elected_another => setup.is_swapped = !setup.is_swapped,
                _ => setup.pace += self.pace / 2,
            }
        }
        trial.seconds = started.elapsed().as_secs_f64();
        Ok(trial)
    }

    fn attempt(
        &self,
        script: &Script,
        number: usize,
        setup: Setup,
        progress: &dyn Fn(&str),
    ) -> Result<Record, String> {
        let parent = self.keep.map_or_else(std::env::temp_dir, PathBuf::from);
        let refusal = |error| format!("{}: {error}; name a writable --keep", parent.display());
        fs::create_dir_all(&parent).map_err(refusal)?;
        let folder = tempfile::Builder::new()
            .prefix(&format!("{}-{number}-", script.name()))
            .disable_cleanup(self.keep.is_some())
            .tempdir_in(&parent)
            .map_err(refusal)?;
        let path = folder.path().canonicalize().map_err(refusal)?;

        let scratch = self.keep.is_none().then_some(path.as_path());
        let mut driver = Driver::start((self.driver)(), self.patience, scratch)?;
        attempt(script, &mut driver, &path, setup, progress)
    }
}

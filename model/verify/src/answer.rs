//! The answer to a question: what was searched, what was found, and what was left out.

use std::fmt;

use klog_search::Identity;
use klog_search::report::{Cutoff, Report};
use levelwise::ResumeError;

use crate::abort;
use crate::change::Change;
use crate::counterexample::{Counterexample, has_unknown_violation, shown_row};
use crate::sweep::{answering, decisive};
use crate::verdict::{Criterion, RowStatus, Verdict};

#[derive(Debug)]
pub struct Answer {
    /// Which results count as failures.
    pub criterion: Criterion,
    /// One report for each search. There is at least one, and each names the protocol searched.
    pub runs: Vec<Report>,
    /// The random walks of a sweep, if they have found nothing.
    pub walked: Option<Report>,
    /// The scenarios of a sweep that do not fit the question's sizes and settings.
    pub left_out: Vec<String>,
    /// For a change to today's Kafka, how it affects the violations that Kafka has anyway.
    pub change: Option<Change>,
    /// What has gone wrong beside the searches, such as a checkpoint that could not be written.
    pub notes: Vec<String>,
    /// Whether the caller has failed to finish its own part, such as saving the traces.
    pub has_failed: bool,
}

impl Answer {
    pub fn of(criterion: Criterion, runs: Vec<Report>) -> Self {
        let notes = runs.iter().flat_map(|run| run.disk.iter().chain(&run.trouble));
        Self {
            criterion,
            notes: notes.cloned().collect(),
            runs,
            walked: None,
            left_out: Vec::new(),
            change: None,
            has_failed: false,
        }
    }

    /// A rule of the user's can abort a search, for example by returning an invalid value. That is
    /// an error, unless the search had found a violation.
    pub(crate) fn of_bounds(runs: Vec<Report>) -> Result<Self, Error> {
        let mut answer = Self::of(Criterion::Properties, runs);
        for (index, reason) in abort::take_all(&mut answer.runs) {
            if answer.runs[index].violated().next().is_none() {
                return Err(Error::Aborted { reason, runs: answer.runs });
            }
            answer.notes.push(reason);
        }
        Ok(answer)
    }

    /// In a sweep, an aborted search is an error only if the others have decided nothing.
    pub(crate) fn of_sweep(mut runs: Vec<Report>, is_decided: bool) -> Result<Self, Error> {
        match abort::take_all(&mut runs).pop() {
            Some((index, reason)) if !is_decided => {
                let reason = format!("in the scenario {}, {reason}", runs[index].scenario);
                Err(Error::Aborted { reason, runs })
            }
            _ => Ok(Self::of(Criterion::Sweep, runs)),
        }
    }

    pub fn verdict(&self) -> Verdict {
        if self.has_failed { Verdict::Error } else { self.criterion.verdict(&self.runs) }
    }

    /// Returns the path that fails the question, if there is one. For a change to today's Kafka,
    /// only a violation that the change adds counts.
    pub fn counterexample(&self) -> Option<Counterexample<'_>> {
        let run = self.deciding_run()?;
        let row = match self.change.as_ref().and_then(Change::worst) {
            Some(added) => run.properties.iter().find(|row| row.id == added.property),
            None => {
                shown_row(run).filter(|row| self.criterion.status(run, row) == RowStatus::Failed)
            }
        };
        row.map(|row| Counterexample { run, row })
    }

    /// Returns the search that the verdict is about. A sweep has none if it has found nothing.
    pub fn deciding_run(&self) -> Option<&Report> {
        let runs = &self.runs;
        if let Some(change) = &self.change {
            return change.worst().map(|added| &runs[added.run]);
        }

        // The first search of any N failures is the largest.
        if self.is_of_any_failures() {
            let failed = runs.iter().find(|run| has_unknown_violation(run));
            let unfinished = runs.iter().find(|run| !run.exhausted());
            return failed.or(answering(runs)).or(unfinished).or(runs.first());
        }

        let broken = runs.iter().find(|run| Verdict::of_search(run) == Verdict::Error);
        let has_goal = |run: &Report| run.bounded_by == Some(Cutoff::Goal) && run.loss().is_none();
        let last = runs.last().filter(|run| runs.len() == 1 || has_goal(run));
        decisive(runs).or(broken).or(last)
    }

    /// Whether the runs are the searches of any N failures, and not only walks.
    pub fn is_of_any_failures(&self) -> bool {
        self.criterion == Criterion::Properties
            && self.runs[0].failures.is_some()
            && self.runs.iter().any(|run| run.walks.is_none())
    }

    /// Whether this search fails the question by how far it came, rather than by what it found.
    pub fn falls_short(&self, run: &Report) -> bool {
        let of_search = self.criterion.verdict_of_search(run);
        of_search != Verdict::Passed && of_search == self.verdict()
    }
}

/// Why a question has no answer. It is displayed as one line with the remedy.
#[derive(Debug)]
pub enum Error {
    /// The question cannot be searched as it is.
    Refused(String),
    /// A rule of the user's has ended the searches before they found anything.
    Aborted { reason: String, runs: Vec<Report> },
    /// The user has ended the reading of a checkpoint.
    Interrupted(String),
}

impl From<String> for Error {
    fn from(reason: String) -> Self {
        Self::Refused(reason)
    }
}

impl From<ResumeError> for Error {
    fn from(error: ResumeError) -> Self {
        match error {
            ResumeError::Interrupted { .. } => Self::Interrupted(error.to_string()),
            ResumeError::Foreign { file, what, .. } if what == Identity::MODEL => {
                let remedy = "use the version that wrote it, or start over";
                let file = file.display();
                format!("{file}: the model has changed since this checkpoint; {remedy}").into()
            }
            _ => error.to_string().into(),
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Refused(reason) | Self::Aborted { reason, .. } | Self::Interrupted(reason)) =
            self;
        f.write_str(reason)
    }
}

impl std::error::Error for Error {}

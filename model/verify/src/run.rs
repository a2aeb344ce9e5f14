//! Runs a plan: random walks, a sweep, or the searches within the question's own bounds.

mod any_failures;
mod search;
mod sweeps;
mod walks;

use klog_search::job::Method;
use klog_search::report::walks::is_fruitless;
use klog_search::report::{Job, Report};
use klog_search::{CheckpointConfig, Files, Limits};

use crate::sweep::expect_no_new_loss;
use crate::verdict::{Criterion, is_named_scenario};
use crate::{Answer, Engine, Error, Listener, Plan, in_force, vacuity};
use search::Searcher;
pub(crate) use sweeps::sweep_through;

impl Plan<'_> {
    /// Answers the question. The limits apply to each search, except for the deadline.
    pub fn run(&self, limits: &Limits, listener: &dyn Listener) -> Result<Answer, Error> {
        let Self { question, options, protocol, .. } = self;
        let engine = if options.is_distributed { Engine::Timely } else { options.engine };
        let limits = &Limits { engine: engine.explicit(), ..limits.clone() };
        let files = self.files();

        // An obstacle is what only a search of single states can do, such as a checkpoint.
        let job = &self.jobs[0];
        if job.method == Method::Symbolic
            && let Some(obstacle) = job.obstacle_to_sets(limits, &files)
        {
            return Err(format!("the symbolic engine cannot {obstacle}; remove --engine").into());
        }

        let searcher = Searcher::new(self, files, listener);
        let mut answer = match &self.sweep {
            Some(sweep) => searcher.sweep(sweep, limits)?,
            None if engine == Engine::Walks => {
                Answer::of_bounds(vec![self.walk(limits, listener)?])?
            }
            None => searcher.within_bounds(limits)?,
        };

        // The walks of a sweep can refute a change, but are no part of its pass.
        if answer.criterion == Criterion::Sweep {
            let fruitless = answer.runs.iter().position(is_fruitless);
            answer.walked = fruitless.map(|index| answer.runs.remove(index));
        }

        in_force::require_searched(protocol, &question.changes(protocol), &mut answer.runs);
        self.selection.invariants.require_premises(&mut answer.runs);
        Ok(answer)
    }

    fn files(&self) -> Files {
        let kept = self.options.checkpoint.as_ref().map(|checkpoint| CheckpointConfig {
            folder: checkpoint.folder.clone(),
            identity: self.identity(),
            resume: checkpoint.resumes,
        });
        Files { spill: self.options.spill.clone(), kept }
    }
}

impl Searcher<'_> {
    fn within_bounds(&self, limits: &Limits) -> Result<Answer, Error> {
        let Plan { question, jobs, .. } = self.plan;
        self.listener.planned(&vec![1; jobs.len()]);

        let runs = match &jobs[..] {
            [job] => {
                let watch = self.listener.begins(&job.scenario, 1);
                vec![self.reviewed(job, &Limits { watch, ..limits.clone() })?]
            }
            _ => self.search_each(jobs, limits)?,
        };

        let mut answer = Answer::of_bounds(runs)?;
        vacuity::require(&question.requested(&jobs[0].scope()), &mut answer.runs);
        Ok(answer)
    }

    /// Searches, and notes whether that was vacuous, as it is if no write succeeded.
    fn reviewed(&self, job: &Job, limits: &Limits) -> Result<Report, Error> {
        let mut report = vacuity::review(job, self.search(job, limits)?, limits);

        // A scenario may lose a record on purpose. Search it without the user's change too, and
        // mark a loss as unexpected if only the change has it.
        if is_named_scenario(&report) && !report.added.is_empty() && report.walks.is_none() {
            expect_no_new_loss(job, &mut report, limits);
        }
        Ok(report)
    }
}

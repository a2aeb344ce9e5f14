//! Runs a sweep, or the comparison that takes its place for a change to Kafka.

use klog_search::report::{self, Job, Report};
use klog_search::system::scope::Scope;
use klog_search::{Files, Limits};
use klog_trace::property::Property::CommittedSurvives;

use super::search::Searcher;
use crate::change::{self, Change};
use crate::large_bounds::Search;
use crate::sweep::{Resize, Stage, Sweep, decisive, hits, size};
use crate::verdict::Criterion;
use crate::{Answer, Error, Listener, Plan, in_force, names, vacuity};

/// The limit of a [first look](crate::Question::first_look).
const FIRST_LOOK_STATES: u64 = 150_000;

impl Searcher<'_> {
    pub(super) fn sweep(&self, sweep: &Sweep, limits: &Limits) -> Result<Answer, Error> {
        let question = self.plan.question;
        // Each stage gets the user's sizes and settings, such as `--brokers 3`.
        let resize = |bounds| question.bounds.apply(bounds);
        let stages = self.stages(sweep, &resize)?;
        let look = |scope| loss_within(scope, sweep, limits);

        // Today's Kafka has violations of its own. So each stage is searched with and without a
        // change to it, to find the difference.
        let answer = if Change::is_subject_of(sweep, &stages) {
            self.compare(sweep, &stages, limits)?
        } else if let Some(loss) = question.first_look.as_ref().and_then(look) {
            Answer::of(Criterion::Sweep, vec![loss])
        } else {
            let search = |job: &Job, limits: &Limits| self.search(job, limits);
            sweep_through(sweep, stages, limits, self.listener, &search)?
        };
        Ok(Answer { left_out: sweep.left_out(&resize), ..answer })
    }

    /// Returns the stages that have something to check, with the question's elections.
    fn stages(&self, sweep: &Sweep, resize: &Resize<'_>) -> Result<Vec<Stage>, String> {
        let Plan { question, selection, jobs, .. } = self.plan;
        let job = &jobs[0];
        let invariants = &selection.invariants;

        let mut stages = sweep.stages(resize, question.disks());
        for stage in &mut stages {
            let walked = stage.walks.iter_mut().flat_map(|walks| {
                let exposing = walks.aim.exposing.iter_mut().map(|known| &mut known.scope);
                walks.scopes.iter_mut().chain(exposing)
            });
            for scope in walked.chain([&mut stage.scope]) {
                scope.elections = job.elections;
            }
            invariants.unmerge(&job.protocol, &mut stage.scope);
        }

        // Walks check only the built-in properties.
        let has_built_in = invariants.is_empty() || job.only.is_none();
        stages.retain(|stage| match stage.walks {
            Some(_) => has_built_in,
            None => invariants.fit(&stage.scope),
        });

        if stages.is_empty() {
            let flag = vacuity::missing_flag(job.only, &job.protocol, &job.scope());
            let flag = flag.unwrap_or("a failure");
            return Err(format!(
                "these flags leave no scenario with anything to check; add {flag}"
            ));
        }
        Ok(stages)
    }

    /// Searches the stages with and without the change.
    fn compare(&self, sweep: &Sweep, stages: &[Stage], limits: &Limits) -> Result<Answer, Error> {
        if !self.plan.selection.invariants.is_empty() {
            let remedy = "name a scenario or failures, as in --failures 1";
            let refusal = format!("a comparison with Kafka checks no invariant of yours; {remedy}");
            return Err(refusal.into());
        }

        let searches = stages.iter().filter(|stage| stage.walks.is_none()).count();
        self.listener.planned(&vec![1; searches]);

        // Consecutive searches of the same scope count as one.
        let mut current = None;
        let (change, runs) = change::compare(sweep, stages, limits, &mut |job, limits| {
            current.take_if(|(scope, _)| *scope != job.scope());
            let begin = || (job.scope(), self.listener.begins(&job.scenario, 1));
            let (_, watch) = current.get_or_insert_with(begin);
            self.to_the_end(job, &Limits { watch: watch.clone(), ..limits.clone() })
        })?;
        let answer = Answer::of_sweep(runs, !change.adds.is_empty())?;

        let changes = self.plan.question.changes(&sweep.protocol);
        let unasked = in_force::unasked(&changes, &answer.runs);
        if let Some(rule) = unasked.first().filter(|_| change.untried.is_empty()) {
            let name = &sweep.protocol.name;
            let refusal =
                format!("no search of {name} asks the rule `{rule}`; use --protocol klog");
            return Err(refusal.into());
        }
        Ok(Answer { change: Some(change), ..answer })
    }
}

/// Searches a cluster briefly, and returns the report if a committed record is lost there.
fn loss_within(scope: &Scope, sweep: &Sweep, limits: &Limits) -> Option<Report> {
    let loss = CommittedSurvives.id();
    let job = sweep.job(&Stage::named(names::CUSTOM, scope.clone()), &[]).only(Some(loss));
    let limits = Limits { states: Some(FIRST_LOOK_STATES), ..limits.clone() };
    report::run(&job, &limits, &Files::default()).ok().filter(|run| hits(run, loss))
}

/// Searches these stages in turn.
pub(crate) fn sweep_through(
    sweep: &Sweep,
    stages: Vec<Stage>,
    limits: &Limits,
    listener: &dyn Listener,
    search: &Search<'_>,
) -> Result<Answer, Error> {
    let searches = stages.iter().filter(|stage| stage.walks.is_none());
    listener.planned(&searches.map(|stage| stage.size).collect::<Vec<_>>());
    let of_walks = Limits { watch: listener.walks(), ..limits.clone() };

    let runs = sweep.run_in(stages, &of_walks, &mut |job, limits| {
        let expected_states = match job.failures {
            Some(_) => Stage::from(job.scope()).size,
            None => size(&job.scenario, "klog"),
        };
        let watch = listener.begins(&job.scenario, expected_states);
        let report = search(job, &Limits { watch, ..limits.clone() })?;
        listener.ended(&report);
        Ok(report)
    })?;

    let is_decided = decisive(&runs).is_some();
    Answer::of_sweep(runs, is_decided)
}

//! Resolves a question, refuses what cannot be searched, and chooses the searches.

use klog_model::Protocol;
use klog_search::job::Method;
use klog_search::report::Job;
use klog_search::scenario::Scenario;
use klog_search::walks::can_reach;
use klog_search::{Checks, Goal, Identity};
use klog_trace::bounds::Bounds;
use klog_trace::property::Kind;

use crate::selection::Selection;
use crate::sweep::Sweep;
use crate::{Engine, Options, Question, suite, vacuity};

/// A question that is ready to be [run](Self::run).
pub struct Plan<'a> {
    pub(crate) question: &'a Question,
    pub(crate) options: &'a Options,
    pub(crate) selection: Selection,
    /// The protocol with its changes, as it is searched.
    pub protocol: Protocol,
    /// The searches within the question's bounds, of which any N failures take several. They share
    /// their protocol and their goal.
    pub jobs: Vec<Job>,
    /// The sweep that takes their place, if the question leaves open what may fail.
    pub(crate) sweep: Option<Sweep>,
}

impl<'a> Plan<'a> {
    /// Fails with one line that says what is wrong, and what to do.
    pub fn new(question: &'a Question, options: &'a Options) -> Result<Self, String> {
        let method = method(options)?;
        let (scenario, protocol, bounds) = question.resolve()?;
        if question.bounds_elections() {
            question.require_epoch_starts()?;
        }
        question.allow_wrong_disks(question.disks())?;

        // Any budget of wrong disks turns klog's safeguards on. Forced elections and kept epoch
        // starts need them too, and so imply a budget of 0.
        let protocol = protocol.facing(question.disks());
        let selection = Selection::of(question, bounds.brokers)?;
        let mut plan =
            Self { question, options, selection, protocol, jobs: Vec::new(), sweep: None };
        plan.require_fit_engine()?;

        plan.jobs = plan.jobs_within(&scenario, bounds, method)?;
        if plan.jobs.len() > 1 && options.needs_single_search() {
            let remedy = "select one, for example with --clock slow --sends 0 --deletions 0";
            let count = plan.jobs.len();
            return Err(format!("checkpoints and hosts serve one search, not {count}; {remedy}"));
        }

        plan.sweep = plan.sweep_if_open();
        Ok(plan)
    }

    /// Describes the search. A checkpoint and the other hosts must agree with this.
    pub fn identity(&self) -> Identity {
        self.jobs[0].identity()
    }

    pub fn is_sweep(&self) -> bool {
        self.sweep.is_some()
    }

    /// The id and the kind of the only property, witness or invariant that is checked.
    pub fn only(&self) -> Option<(&'static str, Kind)> {
        self.selection.only
    }

    fn goal(&self) -> Option<Goal> {
        self.selection.id().and_then(Goal::of)
    }

    fn checks(&self) -> Checks {
        if self.question.progress { Checks::Progress } else { Checks::Safety }
    }

    /// Refuses options with which the engine cannot check what is asked.
    fn require_fit_engine(&self) -> Result<(), String> {
        let engine = self.options.engine;
        if engine == Engine::Walks {
            if let Some(goal) = self.goal().filter(|goal| !can_reach(*goal)) {
                let (id, _) = goal.row();
                return Err(format!(
                    "walks cannot check {id}, which needs every state; remove --engine"
                ));
            }
        } else if Goal::needs_graph(self.goal(), self.checks()) && !self.can_keep_graph() {
            let reason = "progress properties need the state graph in the memory of one process";
            return Err(format!(
                "{reason}; remove --engine, --spill, --checkpoint, --resume and --hosts"
            ));
        }

        let Some(name) = self.selection.invariants.ids().next() else { return Ok(()) };
        if !engine.allows_levelwise() {
            return Err(format!("only the levelwise engine can check `{name}`; remove --engine"));
        }
        if self.options.needs_single_search() {
            let remedy = "remove --checkpoint, --resume and --hosts";
            return Err(format!("`{name}` needs a search of its own; {remedy}"));
        }
        Ok(())
    }

    /// Whether the whole state graph is in memory, as the progress properties need it.
    fn can_keep_graph(&self) -> bool {
        let options = self.options;
        options.engine.allows_levelwise()
            && options.spill.is_none()
            && !options.needs_single_search()
    }

    /// Builds one job for each scope. What the standard suite expects of the scenario applies only
    /// if the question has not changed the search.
    fn jobs_within(
        &self,
        scenario: &Scenario,
        bounds: Bounds,
        method: Method,
    ) -> Result<Vec<Job>, String> {
        let Self { question, protocol, selection, .. } = self;
        let expected = suite::expectation(scenario.name, protocol, &bounds);
        let interleaving = bounds.interleaving;

        let mut jobs = Vec::new();
        for scope in question.scopes(bounds) {
            let scope = scope.with_wrong_disks(question.disks().or(scenario.scope().wrong_disks));
            let mut scope = scope.with_elections(question.elections());
            vacuity::validate(&scope)?;
            selection.invariants.unmerge(protocol, &mut scope);

            let is_as_in_suite = scope.failures.is_none()
                && question.disks().is_none()
                && scope.bounds.interleaving == interleaving;
            let job = Job::new(scenario.name, protocol.clone(), scope)
                .only(selection.id())
                .asked(self.checks())
                .expected(expected.clone().filter(|_| is_as_in_suite))
                .method(method);
            let symmetry = self.uses_symmetry(&job)?;
            jobs.push(job.symmetry(symmetry));
        }
        Ok(jobs)
    }

    /// Symmetry reduction is the default where it is sound. With a checkpoint it is off unless it
    /// is asked for, so that the same flags select the same reduction when a search is resumed.
    fn uses_symmetry(&self, job: &Job) -> Result<bool, String> {
        let options = self.options;
        let can_rename = options.engine.allows_levelwise()
            && !options.needs_single_search()
            && job.can_rename_brokers();

        // Where the followers can be renamed, that reduction is sound under any rules. Otherwise
        // `asymmetric_rule` names a replaced rule under which equivalent states might behave
        // differently.
        let obstacle = if self.question.progress || Goal::needs_graph(self.goal(), Checks::Safety) {
            Some("progress properties need every state".to_owned())
        } else if can_rename {
            None
        } else {
            let unsound =
                |rule| format!("symmetry reduction may be unsound with another rule `{rule}`");
            job.protocol.asymmetric_rule().map(unsound)
        };

        match (obstacle, options.symmetry) {
            (Some(obstacle), Some(true)) => Err(format!("{obstacle}; remove --symmetry")),
            (Some(_), _) => Ok(false),
            (None, wish) => Ok(wish.unwrap_or(options.checkpoint.is_none())),
        }
    }

    /// Returns a sweep, unless a scenario, a failure, a checkpoint or hosts ask for one search.
    fn sweep_if_open(&self) -> Option<Sweep> {
        let Self { question, options, .. } = self;
        let job = &self.jobs[0];
        let has_own_budget = job.wrong_disks > Some(0) || job.elections.forced > 0;
        let is_open = question.leaves_failures_open(&job.protocol) && !has_own_budget;
        let is_swept = is_open && !options.needs_single_search() && options.engine != Engine::Walks;

        let has_graph = options.symmetry != Some(true) && self.can_keep_graph();
        is_swept.then(|| Sweep {
            protocol: job.protocol.clone(),
            only: job.only,
            checks: if has_graph { Checks::Progress } else { Checks::Safety },
            symmetry: options.symmetry != Some(false),
        })
    }
}

/// Chooses between single states and sets. An audit is about fingerprints, which sets do not have.
fn method(options: &Options) -> Result<Method, String> {
    match (options.engine, options.audits) {
        (Engine::Symbolic, true) => {
            Err("the symbolic engine has no fingerprints to audit; remove --audit".into())
        }
        (Engine::Symbolic, false) => Ok(Method::Symbolic),
        (Engine::Auto, false) | (Engine::Walks, _) => Ok(Method::Automatic),
        _ => Ok(Method::Explicit),
    }
}

//! Runs the real code as one of the two sides that the Explorer compares.
//!
//! The model decides which actions are enabled. The real code executes them, and everything shown
//! is observed on the real code.

use std::sync::Arc;

use klog::storage::disk::MemDisk;
use klog_conform::adapter::{AdapterError, Cluster};
use klog_conform::lockstep::discarded;
use klog_explorer::library::{Item, Library, NavigatorCache, Story};
use klog_explorer::models::Models;
use klog_search::system::System;
use klog_search::system::scope::Scope;
use klog_trace::trace::Start;
use klog_trace::{Action, ClusterView, Connection, Envelope, Step, Trace};
use klog_verify::paths::model::ModelSide;
use klog_verify::paths::navigator::{Navigator, Side};

/// The name of the real code in the protocol menu and in links.
pub const CODE: &str = klog_explorer::CODE;

/// Runs the implementation in the explorer, within the bounds of a scenario.
struct CodeSide(ModelSide);

/// The real cluster, and the model state that decides which actions are enabled.
#[derive(Clone)]
struct LockstepState {
    /// The model's state, in packed form.
    row: Vec<u32>,
    cluster: Cluster<MemDisk>,
    /// What has been observed of the cluster, to find what the next step changes.
    view: ClusterView,
}

impl Side for CodeSide {
    type State = LockstepState;

    fn name(&self) -> &str {
        CODE
    }

    fn system(&self) -> &System {
        self.0.system()
    }

    fn start(&self) -> (LockstepState, Start) {
        let bounds = self.0.bounds();
        let begin = || -> Result<_, AdapterError> {
            let cluster = klog_conform::lockstep::cluster_for(self.system())?;
            let ids = 1..=cluster.brokers();
            let brokers = ids
                .map(|id| Ok((id, cluster.observe(id)?)))
                .collect::<Result<_, AdapterError>>()?;
            let controller = cluster.observe_controller()?;
            let in_flight = cluster.in_flight().cloned().collect();
            Ok((cluster, Start::new(brokers, controller, in_flight)))
        };
        let (cluster, start) = begin().expect("a new cluster can be observed");
        let (row, _) = self.0.start();
        let view = ClusterView::at(&start, bounds.policy());
        (LockstepState { row, cluster, view }, start)
    }

    fn enabled(&self, state: &LockstepState) -> Vec<Action> {
        self.0.enabled(&state.row)
    }

    /// Takes an action on a copy of the cluster, and describes what was observed as step `number`
    /// of a trace.
    fn take(
        &self,
        state: &LockstepState,
        action: Action,
        number: usize,
    ) -> Result<(LockstepState, Step), String> {
        let system = self.0.system();
        let outcome = system.step(&system.state(&state.row), action);
        // The model says which stale messages are dropped, and whether a fetch response is `idle`:
        // it only makes the follower fetch again, and is delivered within this step.
        let discarded = discarded(&outcome);
        let mut cluster = state.cluster.clone();

        let run = |cluster: &mut Cluster<MemDisk>| -> Result<Step, AdapterError> {
            let observed = cluster.step(action, Some(outcome.idle.is_some()))?;
            cluster.discard(&discarded)?;

            let mut step = Step::new(number, action);
            for (id, old) in (1..).zip(&state.view.brokers) {
                let now = cluster.observe(id)?;
                if now != *old {
                    step.brokers.insert(id, now);
                }
            }
            let controller = cluster.observe_controller()?;
            step.controller = Some(controller).filter(|now| *now != state.view.controller);
            // `published_to` lists the brokers for which the controller has queued new metadata.
            step.sent = observed.sent;
            step.discarded.clone_from(&discarded);
            step.idle = observed.idle;
            step.published_to = observed.published_to;
            step.answers = observed.answers;
            Ok(step)
        };

        let mut step = run(&mut cluster).map_err(|fault| fault.to_string())?;
        // The view's `ghost` has the history variables, among them the records ever committed.
        let view = state.view.after(&step);
        step.committed = view.ghost.committed_since(&state.view.ghost);
        Ok((LockstepState { row: outcome.row.row(), cluster, view }, step))
    }

    fn fingerprint(&self, state: &LockstepState) -> u64 {
        self.0.fingerprint(&state.row)
    }

    fn in_flight(&self, state: &LockstepState) -> Vec<(Connection, Envelope)> {
        state.cluster.in_flight_messages().map(|m| (m.connection, m.envelope.clone())).collect()
    }

    fn record(&self, path: &[Action], property: &str, verdict: &str) -> Trace {
        self.0.record(path, property, verdict)
    }
}

/// The Explorer's library of models, with the real code as an additional protocol.
pub struct WithCode {
    models: Models,
    rules: Vec<Item>,
    stories: Vec<Arc<Story>>,
    navigators: NavigatorCache,
}

impl WithCode {
    /// Lists the real code first, which makes it the default for comparisons.
    pub fn new(models: Models) -> Self {
        let sentence = "the real replica implementation".to_owned();
        let code = Item { name: CODE.to_owned(), sentence };
        let rules = std::iter::once(code).chain(models.rules().iter().cloned()).collect();
        let stories = models.stories().iter().map(|story| compared_with_code(story)).collect();
        Self { models, rules, stories, navigators: NavigatorCache::default() }
    }
}

fn compared_with_code(story: &Story) -> Arc<Story> {
    Arc::new(Story { compare_with: CODE.to_owned(), ..story.clone() })
}

impl Library for WithCode {
    fn scenarios(&self) -> &[Item] {
        self.models.scenarios()
    }

    fn rules(&self) -> &[Item] {
        &self.rules
    }

    fn stories(&self) -> &[Arc<Story>] {
        &self.stories
    }

    fn story(&self, name: &str) -> Option<Arc<Story>> {
        self.models.story(name).map(|story| compared_with_code(&story))
    }

    fn import(&self, trace: &Trace) -> Result<String, String> {
        self.models.import(trace)
    }

    fn scope(&self, scenario: &str) -> Result<Scope, String> {
        self.models.scope(scenario)
    }

    fn open(&self, scenario: &str, rules: &str) -> Result<Arc<dyn Navigator>, String> {
        // Two names stand for the real code: with all of klog's rules, and with only those of
        // `plain-isr`. Each is paired with that model. Any other name is a model alone.
        let protocol = match rules {
            CODE => klog_model::KLOG,
            klog_explorer::PLAIN_CODE => klog_model::PLAIN,
            _ => return self.models.open(scenario, rules),
        };
        let bounds = self.models.scope(scenario)?;
        self.navigators.get_or_open(scenario, rules, || {
            ModelSide::new(protocol, scenario, bounds).map(CodeSide)
        })
    }
}

//! The real code as one side of the Explorer's page.
//!
//! The model says what can happen in a state; the real code takes the step, and what is shown is
//! seen on it alone.

use std::collections::BTreeMap;
use std::sync::Arc;

use klog::disk::MemDisk;
use klog_check::library::{Item, Library, Opened, Story};
use klog_check::models::{ModelSide, Models};
use klog_check::side::Side;
use klog_check::way::Guide;
use klog_trace::trace::{Bounds, Start};
use klog_trace::{Action, Connection, Envelope, Step, Told, Trace};

use crate::adapter::{Cluster, Fault};
use crate::lockstep::discarded;

/// The name of the real code, where protocols are named.
pub const CODE: &str = "replica.rs";

/// The real code within the bounds of a scenario.
struct Code(ModelSide);

/// The real cluster, and the state of the model that says what can happen.
#[derive(Clone)]
struct Stand {
    row: Vec<u32>,
    cluster: Cluster<MemDisk>,
    told: Told,
}

impl Side for Code {
    type State = Stand;

    fn name(&self) -> &str {
        CODE
    }

    fn bounds(&self) -> &Bounds {
        self.0.bounds()
    }

    fn start(&self) -> (Stand, Start) {
        let bounds = self.0.bounds();
        let begin = || -> Result<_, Fault> {
            let cluster = Cluster::<MemDisk>::new(bounds)?;
            let ids = 1..=cluster.brokers();
            let brokers =
                ids.map(|id| Ok((id, cluster.observe(id)?))).collect::<Result<_, Fault>>()?;
            let controller = cluster.observe_controller()?;
            let in_flight = cluster.in_flight().cloned().collect();
            Ok((cluster, Start { brokers, controller, in_flight }))
        };
        let (cluster, start) = begin().expect("a new cluster shows how it begins");
        let (row, told) = (self.0.start().0, Told::at(&start, bounds.policy()));
        (Stand { row, cluster, told }, start)
    }

    fn enabled(&self, at: &Stand) -> Vec<Action> {
        self.0.enabled(&at.row)
    }

    fn take(&self, at: &Stand, action: Action, step: usize) -> Result<(Stand, Step), String> {
        let system = self.0.system();
        let outcome = system.step(&system.state(&at.row), action);
        let discarded = discarded(&outcome);
        let mut cluster = at.cluster.clone();
        let run = |cluster: &mut Cluster<MemDisk>| -> Result<Step, Fault> {
            let seen = cluster.take(action, Some(outcome.idle.is_some()))?;
            cluster.discard(&discarded)?;
            let mut brokers = BTreeMap::new();
            for (id, old) in (1..).zip(&at.told.brokers) {
                let now = cluster.observe(id)?;
                if now != *old {
                    brokers.insert(id, now);
                }
            }
            let controller = cluster.observe_controller()?;
            let controller = Some(controller).filter(|now| *now != at.told.controller);
            Ok(Step {
                step,
                action,
                brokers,
                controller,
                sent: seen.sent,
                discarded: discarded.clone(),
                idle: seen.idle,
                published_to: seen.published_to,
                answers: seen.answers,
                committed: Vec::new(),
            })
        };
        let mut step = run(&mut cluster).map_err(|fault| fault.to_string())?;
        let told = at.told.after(&step);
        step.committed = told.ghost.committed_since(&at.told.ghost);
        Ok((Stand { row: outcome.row.row(), cluster, told }, step))
    }

    fn fingerprint(&self, at: &Stand) -> u64 {
        self.0.fingerprint(&at.row)
    }

    fn in_flight(&self, at: &Stand) -> Vec<(Connection, Envelope)> {
        at.cluster.flying().map(|m| (m.connection, m.envelope.clone())).collect()
    }

    fn record(&self, way: &[Action], property: &str, verdict: &str) -> Trace {
        self.0.record(way, property, verdict)
    }
}

/// All that the model can open, and the real code on each of its scenarios.
pub struct WithCode {
    models: Models,
    rules: Vec<Item>,
    stories: Vec<Arc<Story>>,
    opened: Opened,
}

impl WithCode {
    /// The real code is named first, so it is what others are compared with.
    pub fn new(models: Models) -> Self {
        let sentence = "the real code, as it is in this repository".to_owned();
        let code = Item { name: CODE.to_owned(), sentence };
        let rules = std::iter::once(code).chain(models.rules().iter().cloned()).collect();
        let stories = models.stories().iter().map(|story| beside_code(story)).collect();
        Self { models, rules, stories, opened: Opened::default() }
    }
}

fn beside_code(story: &Story) -> Arc<Story> {
    Arc::new(Story { beside: CODE.to_owned(), ..story.clone() })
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
        self.models.story(name).map(|story| beside_code(&story))
    }

    fn import(&self, trace: &Trace) -> Result<String, String> {
        self.models.import(trace)
    }

    fn open(&self, scenario: &str, rules: &str) -> Result<Arc<dyn Guide>, String> {
        if rules != CODE {
            return self.models.open(scenario, rules);
        }
        let bounds = self.models.bounds(scenario)?;
        self.opened.or_open(scenario, rules, || ModelSide::new("klog", scenario, bounds).map(Code))
    }
}

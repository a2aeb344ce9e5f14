//! The model in the Explorer: as a [`Side`] to step through, and as the [`Library`] of scenarios.
//!
//! The *spec* of a protocol is its name with what was added, as in `klog+truncate-to-hw`.
//! `klog+FAULT` means `plain-isr` with that fault, and only `full-klog+FAULT` keeps the safeguards.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use klog_model::fault::Fault;
use klog_model::{ABOUT_PLAIN, FORMER_RULES, FULL_KLOG, KLOG, LADDER, PLAIN, Protocol};
use klog_search::record::{Purpose, record, start_of, step_of};
use klog_search::scenario::{scenarios, with_wrong_disks};
use klog_search::system::System;
use klog_search::system::network;
use klog_search::system::scope::Scope;
use klog_search::text;
use klog_trace::bounds::Bounds;
use klog_trace::property::{Reason, violations};
use klog_trace::trace::Start;
use klog_trace::{Action, Connection, Envelope, MetadataVersion, Step, Trace};

use super::library::{Item, Library, NavigatorCache, Story};
use super::link::StepCode;
use super::navigator::{CachingNavigator, Navigator, Side, departure};
use super::{free, within};
use crate::account::conclusion::Violated;
use crate::config::{self, finding};
use crate::names;
use crate::report::{Finding, notice};
use crate::stories::{StoryBounds, StoryFile, stories};

/// A protocol within the bounds of a scenario.
pub struct ModelSide {
    name: String,
    scenario: String,
    system: System,
}

impl ModelSide {
    /// Creates the model. `rules` is a protocol with optional faults, such as
    /// `klog+truncate-to-hw`.
    pub fn new(rules: &str, scenario: &str, scope: impl Into<Scope>) -> Result<Self, String> {
        Ok(Self::of(names::protocol(rules)?, scenario, scope.into()))
    }

    pub fn of(protocol: Protocol, scenario: &str, scope: Scope) -> Self {
        let system = System::new(protocol, scope);
        Self { name: protocol_spec(&system.protocol), scenario: scenario.into(), system }
    }
}

impl Side for ModelSide {
    type State = Vec<u32>;

    fn name(&self) -> &str {
        &self.name
    }

    fn system(&self) -> &System {
        &self.system
    }

    fn start(&self) -> (Vec<u32>, Start) {
        let start = self.system.initial();
        (start.row(), start_of(&self.system, &start))
    }

    fn enabled(&self, row: &Vec<u32>) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.system.admits(row) {
            self.system.enabled(&self.system.state(row), &mut actions);
        }
        actions
    }

    fn take(
        &self,
        row: &Vec<u32>,
        action: Action,
        step: usize,
    ) -> Result<(Vec<u32>, Step), String> {
        let before = self.system.state(row);
        let outcome = self.system.step(&before, action);
        // The field `row` is the next state, and its method `row` encodes that as ids.
        Ok((outcome.row.row(), step_of(&self.system, step, &before, action, &outcome)))
    }

    fn fingerprint(&self, row: &Vec<u32>) -> u64 {
        self.system.space().fingerprint(row)
    }

    fn in_flight(&self, row: &Vec<u32>) -> Vec<(Connection, Envelope)> {
        let state = self.system.state(row);
        network::messages(&state)
            .map(|message| (message.connection, message.envelope.clone()))
            .collect()
    }

    fn violation(&self, row: &Vec<u32>) -> Option<(&'static str, Reason)> {
        violations(&self.system.view(&self.system.state(row))).next()
    }

    fn record(&self, path: &[Action], property: &str, verdict: &str) -> Trace {
        record(&self.system, path, &Purpose { scenario: &self.scenario, property, verdict })
    }
}

/// The model's [`Library`]: every scenario and story, under every protocol and fault.
pub struct Models {
    scenarios: Vec<Item>,
    scopes: BTreeMap<String, Scope>,
    rules: Vec<Item>,
    stories: Vec<Arc<Story>>,
    imports: Mutex<Vec<Import>>,
    opened: NavigatorCache,
}

/// An imported trace.
struct Import {
    story: Arc<Story>,
    scenario: String,
    scope: Scope,
}

pub(super) const IMPORT_PREFIX: &str = "trace-";

/// When more traces than this are imported, the oldest is dropped.
pub(super) const MAX_IMPORTS: usize = 100;

impl Models {
    /// Creates the library with `scenario` as its default scenario. `first` replaces that
    /// scenario's bounds.
    pub fn new(scenario: &str, first: impl Into<Scope>) -> Self {
        let first: Scope = first.into();
        let mut menu = scenarios();
        let is_listed = menu.iter().any(|listed| listed.name == scenario);
        menu.extend(names::scenario(scenario).ok().filter(|_| !is_listed));
        // The default scenario comes first.
        menu.sort_by_key(|other| other.name != scenario);

        let unlisted = with_wrong_disks();
        let named = menu.iter().chain(&unlisted);
        let mut scopes: BTreeMap<String, Scope> =
            named.map(|known| (known.name.to_owned(), known.scope())).collect();
        let mut guided = Vec::new();
        for file in stories() {
            let scope = match &file.bounds {
                StoryBounds::Bounds(own) => Bounds::clone(own).into(),
                StoryBounds::Scenario(name) => scopes[name].clone(),
            };
            scopes.insert(file.name.to_owned(), scope);
            guided.push(Arc::new(guided_story(file)));
        }

        let mut scenarios: Vec<_> =
            menu.iter().map(|known| item(known.name, known.sentence)).collect();
        scenarios.push(item(free::SCENARIO, free::SENTENCE));
        if scenario == names::CUSTOM || scopes.get(scenario) != Some(&first) {
            scenarios[0].sentence = text::scope(&first);
        }
        // Override the scenario's bounds only now, so that the stories above copy its original
        // bounds.
        scopes.insert(scenario.to_owned(), first);
        scopes.insert(free::SCENARIO.to_owned(), free::bounds().into());

        Self {
            scenarios,
            scopes,
            rules: protocol_menu(),
            stories: guided,
            imports: Mutex::default(),
            opened: NavigatorCache::default(),
        }
    }

    /// Reads something from the imported trace with this name, if there is one.
    fn imported<T>(&self, name: &str, read: impl Fn(&Import) -> T) -> Option<T> {
        let imports = self.imports.lock().unwrap_or_else(PoisonError::into_inner);
        imports.iter().find(|import| import.story.name == name).map(read)
    }
}

fn item(name: &str, sentence: &str) -> Item {
    Item { name: name.into(), sentence: sentence.into() }
}

/// Lists `klog`, the plain protocol, the other versions, and then the plain one with each fault.
fn protocol_menu() -> Vec<Item> {
    let mut menu: Vec<Item> =
        LADDER.iter().map(|(name, sentence, _)| item(name, sentence)).collect();
    menu.sort_by_key(|version| version.name != KLOG);
    menu.insert(1, item(PLAIN, ABOUT_PLAIN));
    for fault in Fault::ALL {
        let info = fault.info();
        menu.push(item(&format!("{PLAIN}+{}", info.name), info.sentence));
    }
    menu
}

fn guided_story(file: StoryFile) -> Story {
    let focus = file.focus().map(|form| form.name);
    let StoryFile { name, title, rules, compare_with, gap, intro, moral, steps, .. } = file;
    let (path, captions) =
        steps.into_iter().map(|step| (StepCode::of(step.action), step.say)).unzip();
    Story {
        name: name.to_owned(),
        title,
        rules,
        compare_with,
        path,
        captions,
        gap,
        focus,
        intro,
        moral,
        violated: None,
        notice: None,
    }
}

impl Library for Models {
    fn scenarios(&self) -> &[Item] {
        &self.scenarios
    }

    fn rules(&self) -> &[Item] {
        &self.rules
    }

    fn stories(&self) -> &[Arc<Story>] {
        &self.stories
    }

    fn story(&self, name: &str) -> Option<Arc<Story>> {
        let guided = self.stories.iter().find(|story| story.name == name).cloned();
        guided.or_else(|| self.imported(name, |import| Arc::clone(&import.story)))
    }

    fn import(&self, trace: &Trace) -> Result<String, String> {
        let navigator = navigator_for(trace)?;
        let notice = notice(trace);
        if let Some(why) = departure(&navigator, trace) {
            let refusal = format!("{why}; `check explain` shows the steps as they are recorded");
            return Err(notice.into_iter().chain([refusal]).collect::<Vec<_>>().join("\n"));
        }

        let rules = navigator.name().to_owned();
        let scope = within::portable(trace.into(), &rules);
        let name = format!("{IMPORT_PREFIX}{}", trace.fingerprint());
        let compare_with = match rules.as_str() {
            KLOG | PLAIN => "kafka-0.10",
            _ if trace.header.has_safeguards() => KLOG,
            _ => PLAIN,
        };
        let story = Story {
            name: name.clone(),
            title: Finding::of(trace)?.title,
            compare_with: compare_with.to_owned(),
            violated: Violated::in_header(trace, &rules),
            notice,
            rules,
            path: StepCode::path(&trace.steps),
            captions: Vec::new(),
            gap: None,
            focus: None,
            intro: None,
            moral: None,
        };

        let mut imports = self.imports.lock().unwrap_or_else(PoisonError::into_inner);
        imports.retain(|import| import.story.name != name);
        if imports.len() == MAX_IMPORTS {
            imports.remove(0);
        }
        let scenario = trace.header.scenario.clone();
        imports.push(Import { story: Arc::new(story), scenario, scope });
        Ok(name)
    }

    fn scope(&self, scenario: &str) -> Result<Scope, String> {
        if let Some(bounds) = scenario.strip_prefix(within::PREFIX) {
            return within::decode(bounds);
        }
        if let Some(scope) = self.scopes.get(scenario) {
            return Ok(scope.clone());
        }
        if let Some((settings, failures)) = config::scenario(scenario) {
            return Ok(failures.bounds(settings).into());
        }
        if let Some(scope) = self.imported(scenario, |import| import.scope.clone()) {
            return Ok(scope);
        }

        if scenario.starts_with(IMPORT_PREFIX) {
            Err(format!("`{scenario}` is no longer loaded; open its file again"))
        } else {
            Err(format!("unknown scenario `{scenario}`; see `check list scenarios`"))
        }
    }

    fn open(&self, scenario: &str, rules: &str) -> Result<Arc<dyn Navigator>, String> {
        let scope = self.scope(scenario)?;
        // Choose the scenario's name for a recorded trace. A name that only encodes settings or
        // bounds means nothing outside the Explorer.
        let name = match self.imported(scenario, |import| import.scenario.clone()) {
            Some(name) => name,
            None if scenario.starts_with(config::PREFIX) => finding::SCENARIO.to_owned(),
            None if scenario.starts_with(within::PREFIX) => names::CUSTOM.to_owned(),
            None => scenario.to_owned(),
        };
        self.opened.get_or_open(scenario, rules, || ModelSide::new(rules, &name, scope))
    }
}

/// Formats a protocol as links and commands spell it: `NAME+FAULT+own:(RULE)`; see
/// [`names::protocol`].
pub fn protocol_spec(protocol: &Protocol) -> String {
    let added = protocol.added();
    // `klog+FAULT` would be read back without the safeguards.
    let is_full = protocol.name == KLOG && !added.is_empty();
    let base = if is_full { FULL_KLOG } else { &protocol.name };
    [vec![base.to_owned()], added].concat().join("+")
}

/// Formats the protocol that a trace was recorded under, as `protocol_spec` does.
pub fn trace_protocol_spec(trace: &Trace) -> Result<String, String> {
    let header = &trace.header;
    let version = names::recorded_version(trace)?;
    // The rules of a trace imply some faults, which its header does not list. Among them
    // are the `FORMER_RULES`, which Kafka has, and klog below metadata version 3.
    let is_former =
        version.rule_set().metadata.min(header.rule_set().metadata) < MetadataVersion::V3;
    let former_rules = FORMER_RULES.iter().filter(|_| is_former);
    // Versions 3 and 4 each lack a rule about epoch starts.
    let of_version = if is_former { Vec::new() } else { Protocol::klog_for(trace).faults };
    let implied = Protocol::implied_by(trace).iter().chain(former_rules).chain(&of_version);
    let mut listed: Vec<String> = header.faults.clone();
    listed.extend(implied.map(|fault| fault.info().name.to_owned()));

    // The named protocol may have gained faults since the trace was recorded. If it has one that
    // the trace does not list, start from `plain-isr` instead, and add the listed faults.
    let lists_all_inherited = version.inherited.iter().all(|name| listed.contains(name));
    let base = if lists_all_inherited { version } else { Protocol::plain() };
    let added = listed.iter().filter(|name| !base.inherited.contains(name));

    let parts: Vec<&str> = [&base.name].into_iter().chain(added).map(String::as_str).collect();
    let protocol = names::protocol(&parts.join("+"))?;
    Ok(protocol_spec(&protocol.with_safeguards(trace.header.rule_set().safeguards)))
}

/// Returns a navigator with the trace's protocol and bounds. Fails if the protocol is unknown.
pub fn navigator_for(trace: &Trace) -> Result<CachingNavigator<ModelSide>, String> {
    let side = ModelSide::new(&trace_protocol_spec(trace)?, &trace.header.scenario, trace)?;
    Ok(CachingNavigator::new(side))
}

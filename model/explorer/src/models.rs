//! The model as the [`Library`] of the Explorer: its scenarios, protocols and stories.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use klog_config::finding;
use klog_model::fault::Fault;
use klog_model::{ABOUT_PLAIN, KLOG, LADDER, PLAIN};
use klog_search::scenario::{scenarios, with_wrong_disks};
use klog_search::system::scope::Scope;
use klog_search::text;
use klog_trace::Trace;
use klog_trace::bounds::Bounds;
use klog_verify::account::conclusion::Violated;
use klog_verify::annotation::{Finding, notice};
use klog_verify::names;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::model::{ModelSide, navigator_for};
use klog_verify::paths::navigator::{Navigator, departure};
use klog_verify::stories::{StoryBounds, StoryFile, stories};

use super::free;
use super::library::{Item, Library, NavigatorCache, Story};
use crate::link_bounds;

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
        let scope = link_bounds::portable(trace.into(), &rules);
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
        if let Some(bounds) = scenario.strip_prefix(link_bounds::PREFIX) {
            return link_bounds::decode(bounds);
        }
        if let Some(scope) = self.scopes.get(scenario) {
            return Ok(scope.clone());
        }
        if let Some((settings, failures)) = klog_config::scenario(scenario) {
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
            None if scenario.starts_with(klog_config::PREFIX) => finding::SCENARIO.to_owned(),
            None if scenario.starts_with(link_bounds::PREFIX) => names::CUSTOM.to_owned(),
            None => scenario.to_owned(),
        };
        self.opened.get_or_open(scenario, rules, || ModelSide::new(rules, &name, scope))
    }
}

#[cfg(test)]
mod tests;

//! What the Explorer can open: scenarios, protocols, stories and imported traces.

use std::sync::{Arc, Mutex, PoisonError};

use klog_search::system::scope::Scope;
use klog_trace::Trace;
use klog_verify::account::conclusion::Violated;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{CachingNavigator, Navigator, Side};
use klog_verify::stories::Gap;

/// The content that the Explorer serves. Errors are messages for the user.
pub trait Library: Send + Sync {
    /// The scenarios, the default first.
    fn scenarios(&self) -> &[Item];

    /// The protocols, the default first.
    fn rules(&self) -> &[Item];

    /// The guided stories. A story's name can be opened like a scenario.
    fn stories(&self) -> &[Arc<Story>];

    /// The story or imported trace with this name.
    fn story(&self, name: &str) -> Option<Arc<Story>>;

    /// Imports a trace and returns the name to open it by. Fails unless the model repeats it.
    fn import(&self, trace: &Trace) -> Result<String, String>;

    /// Returns what a scenario, story or imported trace allows, under any protocol.
    fn scope(&self, scenario: &str) -> Result<Scope, String>;

    /// Opens a scenario, story or imported trace under the protocol `rules`.
    fn open(&self, scenario: &str, rules: &str) -> Result<Arc<dyn Navigator>, String>;
}

/// A menu entry.
#[derive(Clone, Debug)]
pub struct Item {
    pub name: String,
    /// The entry's tooltip.
    pub sentence: String,
}

/// A predefined path: a guided story, or an imported trace.
#[derive(Clone, Debug)]
pub struct Story {
    /// The story's identifier in links.
    pub name: String,
    pub title: String,
    /// The protocol under which the story runs.
    pub rules: String,
    /// The protocol that the page offers for a side-by-side comparison.
    pub compare_with: String,
    pub path: Vec<StepCode>,
    /// One caption per step. An imported trace has none.
    pub captions: Vec<String>,
    pub gap: Option<Gap>,
    /// The rule that the story is about.
    pub focus: Option<&'static str>,
    pub intro: Option<String>,
    pub moral: Option<String>,
    /// What the header of an imported trace says that it violates.
    pub violated: Option<Violated>,
    /// Why an imported trace is not to be trusted, if there is a reason.
    pub notice: Option<String>,
}

impl Story {
    /// What the story adds to the narrator's sentence after this many steps.
    pub fn note(&self, steps_taken: usize) -> Option<&str> {
        let note = match steps_taken {
            0 => self.intro.as_ref(),
            step => self.captions.get(step - 1),
        };
        note.map(String::as_str)
    }
}

/// One navigator per scenario and protocol, so that cached states outlive a request.
#[derive(Default)]
pub struct NavigatorCache {
    /// The most recently used comes first.
    opened: Mutex<Vec<Opened>>,
}

struct Opened {
    scenario: String,
    rules: String,
    navigator: Arc<dyn Navigator>,
}

const MAX_NAVIGATORS: usize = 64;

impl NavigatorCache {
    pub fn get_or_open<S: Side + 'static>(
        &self,
        scenario: &str,
        rules: &str,
        open: impl FnOnce() -> Result<S, String>,
    ) -> Result<Arc<dyn Navigator>, String> {
        let mut cache = self.opened.lock().unwrap_or_else(PoisonError::into_inner);
        let known =
            cache.iter().position(|opened| opened.scenario == scenario && opened.rules == rules);
        let navigator: Arc<dyn Navigator> = match known {
            Some(index) => cache.remove(index).navigator,
            None => Arc::new(CachingNavigator::new(open()?)),
        };

        let opened = Opened {
            scenario: scenario.to_owned(),
            rules: rules.to_owned(),
            navigator: Arc::clone(&navigator),
        };
        cache.insert(0, opened);
        cache.truncate(MAX_NAVIGATORS);
        Ok(navigator)
    }
}

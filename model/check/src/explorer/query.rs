//! The query string of a page, and the page state that it resolves to.

use std::fmt::Write as _;
use std::sync::Arc;

use klog_protocol::{KLOG, PLAIN};
use klog_show::harm::Harm;
use klog_show::predicate::{Predicate, Watch};
use klog_show::scene::Scene;
use klog_studies::text::thousands;
use klog_terms::World as _;
use klog_terms::action::Node;
use klog_terms::property::violations;
use klog_terms::usage::spelled;
use maud::{Markup, html};
use serde::Deserialize;

use super::CODE;
use super::free::{self, Paused};
use super::library::{Library, Story};
use super::link::StepCode;
use super::loss::{Swept, in_each_scenario};
use super::models::IMPORT_PREFIX;
use super::navigator::Navigator;
use super::search::SearchResult;
use crate::rule::{Line, caveat, replaces};
use crate::stories::Gap;
use crate::sweep::DEFAULT_SCENARIO;
use crate::{config, names};

/// The state limit of a search that the page starts. It keeps the search to a second or two.
pub const MAX_STATES: usize = 50_000;

/// The maximum number of a story's steps that a link lists. If a path follows its story for longer,
/// the link stores only the number of those steps, in [`Query::own`].
const MAX_STEPS_IN_URL: usize = 400;

/// The placeholders of the text fields. A field that is left empty defaults to its placeholder.
pub const FIND_EXAMPLE: &str = "not committed-survives";
pub const WATCH_EXAMPLE: &str = "b1.hw, b1.leo, controller.isr";
pub const RULE_EXAMPLE: &str = "joins: leo + 1 >= hw and eligible";

/// The query parameters. Saved links depend on their names and values.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Query {
    /// The scenario, story or imported trace to open. It can be omitted if `rules` or `rule` is
    /// set. A search for a loss then tries one scenario after another.
    pub of: Option<String>,
    /// The protocol.
    pub rules: Option<String>,
    /// The value of `of` before the user changed it in the menu. A newly chosen story overrides
    /// `rules` with its own protocol.
    pub from: Option<String>,
    /// A one-line rule to add to the protocol.
    pub rule: Option<String>,
    /// If set, an empty `rule` defaults to `RULE_EXAMPLE`.
    #[serde(rename = "try")]
    pub try_rule: Option<String>,
    /// A second protocol, for comparison.
    pub with: Option<String>,
    /// The path begins with this many steps of the story.
    pub own: Option<usize>,
    /// The rest of the path, as step codes.
    #[serde(rename = "way")]
    pub path: Option<String>,
    /// The current position on the path, in steps.
    pub at: Option<usize>,
    /// The slider's position; overrides `at`.
    pub to: Option<usize>,
    /// Steps to take from the current position.
    pub take: Option<String>,
    /// In free play, the brokers that are paused, one digit each.
    pub paused: Option<String>,
    /// A broker to pause, or to resume if it is paused.
    pub pause: Option<Node>,
    /// If set, take the path's next step or, at its end, the step that the cluster takes by itself.
    pub run: Option<String>,
    /// Where to jump: to a step number, to the first violation (`failing`), to the last state from
    /// which the partition can recover (`mendable`), or to the end of the shortest counterexample
    /// (`shortest`). `loss` jumps to this path's loss if it has one, and otherwise acts like
    /// `shortest`.
    pub go: Option<String>,
    /// If set, play the path from its start.
    pub play: Option<String>,
    /// The protocol to compare with, which overrides `with`. `off` ends the comparison.
    pub compare: Option<String>,
    /// A predicate: advance to the nearest state that satisfies it.
    pub find: Option<String>,
    /// With `any`, `find` searches the states that are reachable from the current state. Any other
    /// value restricts it to the rest of the current path. If this parameter is set, an empty
    /// `find` defaults to `FIND_EXAMPLE`.
    pub along: Option<String>,
    /// Comma-separated expressions whose values are shown after each step.
    pub watch: Option<String>,
    /// With `on`, an empty `watch` defaults to the field's placeholder. `off` clears `watch`.
    pub watching: Option<String>,
    /// If set, show the map of reachable states.
    pub map: Option<String>,
    /// A hash of the state that the link led to when it was created. Used to detect a stale link.
    pub end: Option<String>,
}

/// What a page shows: a [`Query`] with its names resolved and its commands applied.
#[expect(clippy::struct_excessive_bools, reason = "independent flags")]
pub struct PageState {
    /// The scenario, story or imported trace.
    pub of: String,
    pub story: Option<Arc<Story>>,
    pub rules: String,
    pub navigator: Arc<dyn Navigator>,
    /// Replays the path under the second protocol, if the page compares two.
    pub with: Option<Arc<dyn Navigator>>,
    /// The protocol that the compare button offers.
    pub compare_with: String,
    pub path: Vec<StepCode>,
    /// The current position on the path, in steps.
    pub at: usize,
    pub paused: Paused,
    /// The text to leave in the search field.
    pub search_text: String,
    /// A rejected custom rule, which stays in the input field for correction.
    pub rule_text: String,
    /// A search result or parse error to show.
    pub note: Option<String>,
    /// Whether this request exhausted the scenario without finding a counterexample.
    pub is_exhausted: bool,
    pub show_map: bool,
    /// Whether the page begins to play by itself.
    pub plays: bool,
    pub watched: Vec<Watch>,
    /// The query parameters that have no visible form field.
    fields: Vec<(&'static str, String)>,
    /// A hash of the current state.
    end: String,
    /// Whether the link now leads to a different state than it did when it was created.
    pub is_stale_link: bool,
}

fn made_plain(rules: &str) -> &str {
    match rules {
        KLOG => PLAIN,
        CODE => super::PLAIN_CODE,
        other => other,
    }
}

impl PageState {
    /// Builds the page state. Fails with a message for the user if the query names something
    /// unknown.
    pub fn resolve(library: &dyn Library, query: &Query) -> Result<Self, String> {
        let has_rules = query.rules.is_some() || query.rule.is_some() || query.try_rule.is_some();
        let searches = matches!(query.go.as_deref(), Some("loss" | "shortest"));
        if non_empty(query.of.as_ref()).is_none() && has_rules && searches {
            return Self::swept(library, query);
        }
        let page = Self::open(library, query)?;
        if !page.is_stale_link {
            return Ok(page);
        }
        // In a link of version 0.3, `klog` stands for `plain-isr`.
        let rules = Some(made_plain(&page.rules).to_owned());
        let former = Self::open(library, &Query { rules, ..query.clone() })?;
        Ok(if former.is_stale_link { page } else { former })
    }

    /// Opens the first scenario in which the query's protocol loses a record, and jumps to the step
    /// that loses it.
    fn swept(library: &dyn Library, query: &Query) -> Result<Self, String> {
        let of = Some(DEFAULT_SCENARIO.to_owned());
        let query = Query { of, go: None, own: None, path: None, end: None, ..query.clone() };
        let start = Self::open(library, &query)?;
        if !start.rule_text.is_empty() {
            return Ok(start);
        }
        let rules = if start.rules == CODE { KLOG } else { &start.rules };
        let Swept { scenario, path, note } = in_each_scenario(names::protocol(rules)?);
        let (of, at, path) = (Some(scenario), Some(path.len()), Some(StepCode::encode(&path)));
        let play = query.play.clone().filter(|_| note.is_none());
        let mut page = Self::open(library, &Query { of, path, at, play, ..query })?;
        page.note = note.map(|note| note + &page.caveats());
        Ok(page)
    }

    fn open(library: &dyn Library, query: &Query) -> Result<Self, String> {
        let first = library.stories().first().map(|story| story.name.as_str());
        let of = non_empty(query.of.as_ref()).or(first).ok_or("there is nothing to show")?;
        let of = respelled(library, of)?;
        let story = library.story(of);
        let default = story.as_ref().map_or(&library.rules()[0].name, |story| &story.rules);
        let is_new_story = story.is_some() && query.from.as_ref().is_some_and(|from| from != of);
        let rules = non_empty(query.rules.as_ref()).filter(|_| !is_new_story).unwrap_or(default);
        let with = match non_empty(query.compare.as_ref()) {
            Some("off") => None,
            Some(rules) => Some(rules),
            None => non_empty(query.with.as_ref()),
        };
        // Only a path of klog has the steps by which its leaders begin.
        let sources = [Some(rules), with, story.as_ref().map(|story| story.rules.as_str())];
        let is_klog = sources.into_iter().flatten().all(|rules| [KLOG, CODE].contains(&rules));
        let rules = if is_klog { rules } else { made_plain(rules) };
        let line = non_empty(query.rule.as_ref()).or(query.try_rule.as_ref().map(|_| RULE_EXAMPLE));
        let own = line.map(|line| library.open(of, &with_line(rules, line)?));
        let (navigator, note) = match own {
            Some(Ok(navigator)) => (navigator, None),
            refused => (library.open(of, rules)?, refused.and_then(Result::err)),
        };
        let rules = navigator.name().to_owned();
        let with = if navigator.rule_set().has_safeguards() { with } else { with.map(made_plain) };
        let with = with.map(|rules| library.open(of, rules)).transpose()?;
        let own = story.as_ref().map(|story| &story.compare_with);
        let mut others = own.into_iter().chain(library.rules().iter().map(|item| &item.name));
        let compare_with =
            others.find(|name| made_plain(name) != made_plain(&rules)).unwrap_or(&rules).clone();
        let path = path(query, story.as_deref())?;
        let at = query.to.or(query.at).unwrap_or(0).min(path.len());
        let mut page = Self {
            of: of.to_owned(),
            story,
            rules,
            navigator,
            with,
            compare_with,
            path,
            at,
            paused: Paused::new(),
            search_text: String::new(),
            rule_text: line.filter(|_| note.is_some()).unwrap_or_default().to_owned(),
            note,
            show_map: non_empty(query.map.as_ref()).is_some(),
            is_exhausted: false,
            plays: false,
            watched: Vec::new(),
            fields: Vec::new(),
            end: String::new(),
            is_stale_link: false,
        };
        page.apply(query)?;
        Ok(page)
    }

    fn apply(&mut self, query: &Query) -> Result<(), String> {
        self.take(query)?;
        self.run(query);
        // If the custom rule was rejected, a search without it would be misleading.
        if self.rule_text.is_empty() {
            self.go(query)?;
        }
        self.find(query);
        self.watch(query);
        self.plays = query.play.is_some() && self.note.is_none() && !self.path.is_empty();
        if self.plays {
            self.at = 0;
        }
        self.fields = self.fields();
        let view = self.navigator.follow(self.here(), 0).scene.view;
        self.end = StepCode::of_state(&view).to_string();
        self.is_stale_link = non_empty(query.end.as_ref()).is_some_and(|saved| saved != self.end);
        Ok(())
    }

    fn take(&mut self, query: &Query) -> Result<(), String> {
        let Some(take) = non_empty(query.take.as_ref()) else { return Ok(()) };
        self.advance(&StepCode::parse(take)?);
        Ok(())
    }

    pub fn is_free_play(&self) -> bool {
        self.of == free::SCENARIO
    }

    fn run(&mut self, query: &Query) {
        if !self.is_free_play() {
            return;
        }
        let scene = self.navigator.follow(self.here(), 0).scene;
        let view = &scene.view;
        let was_paused =
            |node: Node| query.paused.iter().any(|all| all.contains(&node.to_string()));
        let is_paused =
            |node: &Node| view.is_up(*node) && was_paused(*node) != (query.pause == Some(*node));
        self.paused = view.nodes().filter(is_paused).collect();
        if query.pause.is_some() {
            self.path.truncate(self.at);
        }
        if query.run.is_some() {
            let automatic =
                || free::automatic(&scene, &self.navigator.next(self.here()), &self.paused);
            let step = self.path.get(self.at).copied().or_else(|| automatic().map(StepCode::of));
            self.advance(step.as_slice());
        }
    }

    /// Takes these steps. Discards the rest of the path if they deviate from it.
    fn advance(&mut self, steps: &[StepCode]) {
        if !self.path[self.at..].starts_with(steps) {
            self.path.truncate(self.at);
            self.path.extend(steps);
        }
        self.at += steps.len();
    }

    fn go(&mut self, query: &Query) -> Result<(), String> {
        match non_empty(query.go.as_ref()) {
            None => {}
            Some("failing") => {
                let states = self.navigator.states(&self.path);
                match states.iter().position(|view| violations(view).next().is_some()) {
                    Some(failing) => self.at = failing,
                    None => self.note = Some("no property is violated on this path".to_owned()),
                }
            }
            Some("mendable") => {
                let recoverability = self.navigator.recoverability(&self.path, MAX_STATES);
                self.note = Some(recoverability.to_string());
                let point = recoverability.at().filter(|at| *at < self.path.len());
                self.at = point.unwrap_or(self.at);
            }
            Some("loss") => {
                let end = self.navigator.follow(&self.path, 0).scene;
                match end.history.harms().first() {
                    Some((step, _)) => self.at = *step,
                    None => self.go_to_shortest(),
                }
            }
            Some("shortest") => self.go_to_shortest(),
            Some(number) => {
                let wrong =
                    |_| "`go` must be a number, `loss`, `shortest`, `failing` or `mendable`";
                self.at = number.parse::<usize>().map_err(wrong)?.min(self.path.len());
            }
        }
        Ok(())
    }

    fn go_to_shortest(&mut self) {
        let states = |count: usize| thousands(count as u64);
        let found = self.navigator.counterexample();
        self.is_exhausted = matches!(found, Ok(SearchResult::Exhausted(_)));
        let note = match found {
            Ok(SearchResult::Path(path)) => return (self.at, self.path) = (path.len(), path),
            Ok(SearchResult::Exhausted(all)) => format!(
                "Nothing is lost, and no invariant is violated, in all {} states of this scenario \
                 (exhausted).",
                states(all)
            ),
            Ok(SearchResult::Bounded(explored)) => format!(
                "No loss was found in the nearest {} states (bounded); `check run` searches \
                 further.",
                states(explored)
            ),
            Err(sentence) => return self.note = Some(sentence),
        };
        self.note = Some(note + &self.caveats());
    }

    /// Describes what was left unchecked by a search that found no counterexample.
    fn caveats(&self) -> String {
        let mut note = String::new();
        for line in names::parts(&self.rules).into_iter().filter_map(names::line_of) {
            let rule = line.split(':').next().unwrap_or_default();
            note.extend(caveat(rule).map(|caveat| format!(" Whatever `{rule}` says, {caveat}.")));
        }
        if self.rules == CODE {
            note += " This searched klog's model; `conform edges` compares the code with it.";
        }
        note
    }

    /// Advances to a state that satisfies the predicate, or notes that there is none.
    fn find(&mut self, query: &Query) {
        let along = non_empty(query.along.as_ref());
        let example = along.map(|_| FIND_EXAMPLE);
        let Some(text) = non_empty(query.find.as_ref()).or(example) else { return };
        text.clone_into(&mut self.search_text);
        // Every button submits the search field, but these buttons do not start a search.
        let others = [&query.take, &query.go, &query.compare, &query.map, &query.watching];
        if others.into_iter().any(|other| non_empty(other.as_ref()).is_some()) {
            return;
        }
        let predicate = match Predicate::parse_among(text, self.navigator.bounds().brokers) {
            Ok(predicate) => predicate,
            Err(error) => return self.note = Some(error.to_string()),
        };
        let later = |page: &Self| {
            let states = page.navigator.states(&page.path);
            (page.at + 1..states.len()).find(|at| predicate.holds(&states[*at]))
        };
        if along.is_some_and(|along| along != "any") {
            match later(self) {
                Some(next) => self.at = next,
                None => self.note = Some(format!("{text}: in no later state of this path")),
            }
            return;
        }
        let found = self.navigator.find(self.here(), MAX_STATES, &|view| predicate.holds(view));
        self.note = Some(match found {
            SearchResult::Path(steps) if steps.is_empty() => {
                format!("{text}: already true in this state")
            }
            SearchResult::Path(steps) => {
                self.search_text.clear();
                return self.advance(&steps);
            }
            SearchResult::Exhausted(all) => {
                format!("{text}: false in all {all} reachable states")
            }
            SearchResult::Bounded(explored) => {
                let next = later(self);
                self.at = next.unwrap_or(self.at);
                let rest =
                    next.map_or("`check find` searches further", |_| "true here, on this path");
                format!("{text}: false in the nearest {explored} states; {rest}")
            }
        });
    }

    fn watch(&mut self, query: &Query) {
        let text = match (query.watching.as_deref(), non_empty(query.watch.as_ref())) {
            (Some("off"), _) | (None, None) => "",
            (_, text) => text.unwrap_or(WATCH_EXAMPLE),
        };
        let expressions = text.split(',').map(str::trim);
        for expression in expressions.filter(|expression| !expression.is_empty()) {
            match Watch::parse_among(expression, self.navigator.bounds().brokers) {
                Ok(watch) => self.watched.push(watch),
                Err(error) => self.note = Some(error.to_string()),
            }
        }
    }

    /// Returns the path up to the current state.
    pub fn here(&self) -> &[StepCode] {
        &self.path[..self.at]
    }

    /// Returns the story if its captions apply, that is, if the page still follows the story's
    /// protocol and steps.
    pub fn told(&self) -> Option<&Story> {
        let story = self.story.as_deref().filter(|story| !story.captions.is_empty())?;
        (story.rules == self.rules && story.path.starts_with(self.here())).then_some(story)
    }

    /// Returns the losses and divergences of the current state, most severe first. At the end of a
    /// story about a stalled commit, the list includes that stall.
    pub fn harms(&self, scene: &Scene) -> Vec<(usize, Harm)> {
        let ended = self.told().filter(|story| story.path.len() == self.at);
        let stalls = ended.and_then(|story| story.gap.as_ref()).is_some_and(Gap::is_stall);
        let waiting = scene.history.fates().iter().filter(|it| stalls && it.committed.is_none());
        let stalled = waiting.map(|fate| (self.at, Harm::Stalled { value: fate.value }));
        scene.history.harms().into_iter().chain(stalled).collect()
    }

    /// Whether the page has the same path and protocol as the open story or trace.
    pub fn is_story(&self) -> bool {
        self.story.as_ref().is_some_and(|it| it.rules == self.rules && it.path == self.path)
    }

    /// Describes the open story, scenario or configuration.
    pub fn heading(&self, library: &dyn Library) -> String {
        let scenario = library.scenarios().iter().find(|item| item.name == self.of);
        match (&self.story, scenario, config::scenario(&self.of)) {
            (Some(story), ..) => story.title.clone(),
            (_, Some(item), _) => format!("{}: {}", item.name, item.sentence),
            (_, _, Some((settings, set))) => format!("{set}, with {settings}"),
            _ => self.of.clone(),
        }
    }

    pub fn title(&self) -> String {
        format!("{} under {}, step {} of {}", self.of, self.rules, self.at, self.path.len())
    }

    /// The text of the watch field.
    pub fn watched_text(&self) -> String {
        let expressions: Vec<String> = self.watched.iter().map(ToString::to_string).collect();
        expressions.join(", ")
    }

    fn fields(&self) -> Vec<(&'static str, String)> {
        let with = self.with.as_ref().map(|navigator| ("with", navigator.name().to_owned()));
        // A link can replace the steps that it shares with the story by their count. Do that only
        // for long paths, because such a link breaks once the server drops an imported trace.
        let story = self.story.as_ref().map_or(&[][..], |story| &story.path);
        let same = story.iter().zip(&self.path).take_while(|(one, other)| one == other).count();
        let own = if same > MAX_STEPS_IN_URL { same } else { 0 };
        let fixed = [
            ("of", self.of.clone()),
            ("rules", self.rules.clone()),
            ("way", StepCode::encode(&self.path[own..])),
            ("at", self.at.to_string()),
        ];
        let own = (own > 0).then(|| ("own", own.to_string()));
        let paused: String = self.paused.iter().map(Node::to_string).collect();
        let paused = (!paused.is_empty()).then_some(("paused", paused));
        fixed.into_iter().chain(own).chain(with).chain(paused).collect()
    }

    /// Returns the permalink of the current state.
    pub fn address(&self) -> String {
        let watched = Some(("watch", self.watched_text())).filter(|(_, text)| !text.is_empty());
        let end = Some(("end", self.end.clone()));
        let fields = self.fields.iter().cloned().chain(watched).chain(end);
        let fields: Vec<String> =
            fields.map(|(name, value)| format!("{name}={}", percent_encode(&value))).collect();
        format!("/?{}", fields.join("&"))
    }

    /// Renders the hidden form fields that carry this state to the next request.
    pub fn hidden(&self) -> Markup {
        html! {
            @for (name, value) in &self.fields {
                input type="hidden" name=(name) value=(value);
            }
        }
    }
}

/// Returns the story or scenario that `typed` names. The name of an imported trace stays as it is.
fn respelled<'a>(library: &'a dyn Library, typed: &'a str) -> Result<&'a str, String> {
    let stories = library.stories().iter().map(|story| story.name.as_str());
    let known = stories.chain(library.scenarios().iter().map(|item| item.name.as_str()));
    if known.clone().any(|name| name == typed)
        || typed.starts_with(IMPORT_PREFIX)
        || typed.starts_with(config::PREFIX)
        || library.story(typed).is_some()
    {
        return Ok(typed);
    }
    spelled(typed, known).map_or_else(|| Ok(names::scenario(typed)?.name), Ok)
}

/// Adds a one-line rule to the protocol, replacing any earlier line for the same rule.
fn with_line(protocol: &str, line: &str) -> Result<String, String> {
    let rule = Line::parse(line)?.rule();
    let mut parts = names::parts(protocol);
    parts.retain(|part| !names::line_of(part).is_some_and(|old| replaces(old, rule)));
    Ok(format!("{}+own:({line})", parts.join("+")))
}

fn non_empty(text: Option<&String>) -> Option<&str> {
    text.map(|text| text.trim()).filter(|text| !text.is_empty())
}

/// The whole path that a query describes.
fn path(query: &Query, story: Option<&Story>) -> Result<Vec<StepCode>, String> {
    let story = story.map_or(&[][..], |story| &story.path);
    let Some(path) = &query.path else { return Ok(story.to_vec()) };
    let own = query.own.unwrap_or(0);
    let own = story.get(..own).ok_or("the link is for a longer trace; open its file")?;
    Ok([own, &StepCode::parse(path)?].concat())
}

pub fn percent_encode(text: &str) -> String {
    let mut encoded = String::with_capacity(text.len());
    for byte in text.bytes() {
        match byte {
            b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'_' | b'.' => {
                encoded.push(char::from(byte));
            }
            _ => {
                let _ = write!(encoded, "%{byte:02X}");
            }
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use klog_terms::bounds::Bounds;

    use super::*;
    use crate::explorer::models::Models;

    #[test]
    fn saved_links_lead_to_the_same_state() {
        let models = Models::new("one-crash", Bounds::NOTHING);
        for (of, path, end) in [
            ("isr-shrink", "lSEqY8FyUOBnY8FyWUIQ", "axLX"),
            ("isr-shrink", "lSEqY8FyUOBnY8FyWUIQd6p6zkS9TI6M9zOnvhd3IoHZ", "--CK"),
            ("exact-clock", "lSEqY87_", "0Tij"),
            ("deep-flush", "lSEqd5Gj", "oQ9-"),
        ] {
            let query =
                serde_json::json!({"of": of, "way": path, "at": path.len() / 4, "end": end});
            let query = serde_json::from_value(query).expect("a query");
            let page = PageState::resolve(&models, &query).expect("a page");
            let skipped = page.navigator.follow(page.here(), 0).first_skipped;
            assert_eq!((skipped, page.end.as_str()), (None, end), "{of}: {path}");
        }
    }
}

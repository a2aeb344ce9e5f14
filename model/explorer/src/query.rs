//! The query string of a page, and the page state that it resolves to.
//!
//! A [`Query`] holds both a state, such as the path and the position on it, and commands, such as
//! `take` or `find`. [`PageState::resolve`] opens the protocols and applies the commands.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::{Arc, OnceLock};

use klog_lang::{Predicate, Watch};
use klog_model::{KLOG, PLAIN};
use klog_search::system::scope::Scope;
use klog_search::text::{self, thousands};
use klog_show::scene::Scene;
use klog_show::text::capitalized;
use klog_trace::World as _;
use klog_trace::action::Node;
use klog_trace::bounds::Interleaving;
use klog_trace::property::Property::CommittedSurvives;
use klog_trace::usage::spelled;
use klog_verify::account::conclusion::{Conclusion, Violated};
use klog_verify::paths::edit;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Navigator, ReplayedStep};
use klog_verify::paths::search::{SearchResult, cancellation};
use klog_verify::rule::Mistake;
use klog_verify::rule::forms::Form;
use klog_verify::rule::reading::expression;
use klog_verify::rule::reductions::{may_hide_states, reads_hidden_field};
use klog_verify::sweep::DEFAULT_SCENARIO;
use klog_verify::{abort, epochs, in_force, names};
use levelwise::panic_message;
use maud::{Markup, html};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::free::{self, Link, Obstacles};
use super::library::{Library, Story};
use super::models::IMPORT_PREFIX;
use super::verdict::{Progress, Verdict, judge};
use super::{CODE, PLAIN_CODE};
use crate::link_bounds;

/// What a link without `of` opens.
const DEFAULT_STORY: &str = "lag-of-one-round";

/// The state limit of a search that the page starts. It keeps the search to a second or two.
pub const MAX_STATES: usize = 50_000;

/// The maximum number of a story's steps that a link lists. If a path follows its story for longer,
/// the link stores only the number of those steps, in [`Query::own`].
const MAX_STEPS_IN_URL: usize = 1_000;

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
    /// The bounds of `of` where the link was made; see [`within`]. They win over this server's.
    pub within: Option<String>,
    /// The protocol.
    pub rules: Option<String>,
    /// The protocol before the last edit of a rule.
    pub was: Option<String>,
    /// The rule to show, and a newly chosen one from the menu or from a button.
    pub focus: Option<String>,
    pub pick: Option<String>,
    pub show: Option<String>,
    /// The rule in the editor, and the text there.
    pub editing: Option<String>,
    pub line: Option<String>,
    /// If set, `line` replaces that rule. With `correct`, the correct line does.
    pub apply: Option<String>,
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
    /// What a search has found this path to violate, and under which protocol if not `rules`.
    pub violates: Option<String>,
    pub under: Option<String>,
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
    /// In free play, the links that are cut, as in `0-1.2-3`.
    pub cut: Option<String>,
    /// A link to cut, or to restore if it is cut.
    pub link: Option<String>,
    /// In free play, if set, drop the next response.
    pub drop: Option<String>,
    /// The user's own steps that a search has replaced. With `go=own`, they are the path again.
    pub replaced: Option<String>,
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
    /// What `of` allows.
    pub scope: Scope,
    /// Describes the story, the trace, the scenario or the configuration.
    pub heading: String,
    pub story: Option<Arc<Story>>,
    pub next_story: Option<Arc<Story>>,
    pub rules: String,
    pub navigator: Arc<dyn Navigator>,
    /// Replays the path under the second protocol, if the page compares two.
    pub with: Option<Arc<dyn Navigator>>,
    /// Replays the path under the protocol before the last edit.
    pub was: Option<Arc<dyn Navigator>>,
    /// The rule beside the picture.
    pub focus: &'static Form,
    /// Whether the user has chosen that rule.
    is_focus_chosen: bool,
    /// The protocol that the compare button offers.
    pub compare_with: String,
    pub path: Vec<StepCode>,
    pub violated: Option<Violated>,
    conclusion: OnceLock<Conclusion>,
    /// The current position on the path, in steps.
    pub at: usize,
    pub obstacles: Obstacles,
    /// The text to leave in the search field.
    pub search_text: String,
    pub refused: Option<Refused>,
    /// What the user has typed into the editor, and not applied.
    pub draft: Option<String>,
    /// The user's own steps that a search has replaced.
    pub replaced: Vec<StepCode>,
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

/// A line that cannot be used. It stays in the editor for correction.
pub struct Refused {
    pub text: String,
    pub mistake: Mistake,
}

/// A rule that a query replaces.
struct Edit {
    /// `None` if there is no rule of the given name.
    form: Option<&'static Form>,
    /// As `NAME: EXPRESSION`.
    line: String,
}

impl Edit {
    fn of(query: &Query) -> Option<Self> {
        let edited = query.editing.as_deref().and_then(Form::of);
        let line = match (edited, query.apply.as_deref()) {
            (Some(form), Some("correct")) => format!("{}: {}", form.name, form.correct),
            (Some(form), Some(_)) => match query.line.as_deref().unwrap_or_default() {
                // The user has pasted a whole line.
                typed if typed.contains(':') => typed.to_owned(),
                typed => format!("{}: {typed}", form.name),
            },
            _ => {
                let example = query.try_rule.as_ref().map(|_| RULE_EXAMPLE);
                non_empty(query.rule.as_ref()).or(example)?.to_owned()
            }
        };

        let name = line.split(':').next().and_then(|name| names::rule(name.trim()).ok());
        Some(Self { form: name.and_then(Form::of), line })
    }

    /// Opens the edited protocol, unless the line is wrong or gives an impossible value.
    fn open(
        &self,
        library: &dyn Library,
        of: &str,
        rules: &str,
        path: &[StepCode],
    ) -> Result<Arc<dyn Navigator>, Refused> {
        let open = || {
            let model = if [CODE, PLAIN_CODE].contains(&rules) { PLAIN } else { made_plain(rules) };
            let navigator = library.open(of, &edit::with_line(model, &self.line)?)?;

            // Try the path and the steps that are enabled in its last two states. A rule that gives
            // an impossible value panics.
            let replay = || {
                for length in (0..=path.len()).rev().take(2) {
                    drop(navigator.next(&path[..length]));
                }
            };
            if let Err(panic) = catch_unwind(AssertUnwindSafe(replay)) {
                let sentence = abort::sentence(&panic_message(panic.as_ref()));
                return Err(Mistake::Other(sentence.unwrap_or_else(|| resume_unwind(panic))));
            }
            Ok(navigator)
        };

        let typed = self.form.and(self.line.split_once(':')).map(|(_, rest)| rest.trim_start());
        open().map_err(|mistake| Refused { text: typed.unwrap_or(&self.line).to_owned(), mistake })
    }
}

/// Returns the variant of klog or of the real code that can follow a path of `plain-isr`.
fn made_plain(rules: &str) -> &str {
    match rules {
        KLOG => PLAIN,
        CODE => PLAIN_CODE,
        other => other,
    }
}

/// Returns the protocol that the compare button offers: the story's choice, or else the first in
/// the menu, as long as it differs from the navigator's.
fn offered_comparison(
    library: &dyn Library,
    story: Option<&Story>,
    navigator: &dyn Navigator,
) -> String {
    let rules = navigator.name();
    let of_story = story.map(|story| story.compare_with.as_str());
    let of_menu = library.rules().iter().map(|item| item.name.as_str());
    let mut candidates = of_story.into_iter().chain(of_menu);
    let other = candidates.find(|name| made_plain(name) != made_plain(rules)).unwrap_or(rules);

    let needs_plain = other == KLOG && !navigator.rule_set().has_safeguards();
    if needs_plain { PLAIN } else { other }.to_owned()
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
        // The link does not lead to the state that it was made for. It may be from version 0.3, in
        // which `klog` stands for `plain-isr`, so try that reading.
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
        if start.refused.is_some() {
            return Ok(start);
        }

        let progress = Arc::new(Progress { is_cancelled: cancellation(), ..Progress::default() });
        let of_main_story = names::scenario(epochs::SCENARIO)?.scope();
        let found = match judge(start.navigator.name(), Some(of_main_story), &progress) {
            Verdict::Fails(found) => found,
            Verdict::Cancelled => return Ok(start),
            Verdict::Passes(note) | Verdict::KeepsGaps(note) | Verdict::Undecided(note) => {
                return Ok(Self { note: Some(note + &start.caveats()), plays: false, ..start });
            }
        };

        let is_loss = found.property == CommittedSurvives.id();
        let mut page = Self::open(
            library,
            &Query {
                of: Some(found.scenario),
                within: Some(link_bounds::encode(&link_bounds::portable(
                    found.scope,
                    &found.rules,
                ))),
                rules: Some(found.rules),
                path: Some(StepCode::encode(&found.path)),
                violates: found.violated,
                at: Some(found.path.len()),
                play: query.play.filter(|_| is_loss),
                ..Query::default()
            },
        )?;
        if !is_loss {
            page.note = Some(format!(
                "These steps show a violation of {}. No loss of a record that the guarantee covers \
                 was found.{}",
                found.property,
                page.caveats()
            ));
        }
        Ok(page)
    }

    /// Opens the scenario under the page's protocols, chooses the rule to show, and then applies
    /// the query's commands.
    fn open(library: &dyn Library, query: &Query) -> Result<Self, String> {
        let of = &scenario(library, query)?;
        let story = library.story(of);
        let path = path(query, story.as_deref())?;

        let (rules, with) = protocols(library, query, of, &path);
        let (rules, with) = (rules.as_str(), with.as_deref());

        let unedited = library.open(of, rules)?;
        // The protocol before an earlier edit, which the link carries along.
        let earlier = non_empty(query.was.as_ref()).map(|was| library.open(of, was)).transpose()?;
        // The rule that this request replaces, if it replaces one.
        let edit = Edit::of(query);
        let edited = edit.as_ref().map(|edit| edit.open(library, of, rules, &path));
        let violated = violated(query, story.as_deref(), &path, unedited.name());
        // An edit that changes the protocol makes the unedited one the page's `was`.
        let (navigator, was, refused) = match edited {
            Some(Ok(edited)) if edited.name() != unedited.name() => (edited, Some(unedited), None),
            Some(Err(refused)) => (unedited, earlier, Some(refused)),
            Some(Ok(_)) | None => (unedited, earlier, None),
        };
        let rules = navigator.name().to_owned();

        // The second protocol must fit the path too. Only `klog` has the safeguards, and their
        // steps.
        let with = if navigator.rule_set().has_safeguards() { with } else { with.map(made_plain) };
        let with = with.map(|rules| library.open(of, rules)).transpose()?;
        let compare_with = offered_comparison(library, story.as_deref(), navigator.as_ref());

        // Show the rule that the user has edited or chosen, or else the story's, or else the one
        // that matters most on the path.
        let draft = draft(query, navigator.as_ref()).filter(|_| edit.is_none());
        let typed_in = draft.as_ref().map(|(form, _)| *form);
        let form_named = |name: &Option<String>| Form::of(non_empty(name.as_ref())?);
        let picked = [&query.show, &query.pick, &query.focus].into_iter().find_map(form_named);
        let chosen = edit.and_then(|edit| edit.form).or(typed_in).or(picked);
        let of_story = story.as_ref().and_then(|story| Form::of(story.focus?));
        // Free play has no fixed path to judge.
        let judged_path = if of == free::SCENARIO { &[][..] } else { &path };
        let focus = chosen.or(of_story);
        let focus = focus.unwrap_or_else(|| edit::focus(navigator.as_ref(), judged_path));

        let mut later_stories = library.stories().iter().skip_while(|story| story.name != *of);
        let mut page = Self {
            of: of.clone(),
            scope: library.scope(of)?,
            heading: String::new(),
            story,
            next_story: later_stories.nth(1).cloned(),
            rules,
            navigator,
            with,
            was,
            focus,
            is_focus_chosen: chosen.is_some(),
            compare_with,
            at: query.to.or(query.at).unwrap_or(0).min(path.len()),
            path,
            violated,
            conclusion: OnceLock::new(),
            obstacles: Obstacles::default(),
            search_text: String::new(),
            refused,
            draft: draft.map(|(_, text)| text),
            replaced: StepCode::parse(query.replaced.as_deref().unwrap_or_default())?,
            note: None,
            show_map: non_empty(query.map.as_ref()).is_some(),
            is_exhausted: false,
            plays: false,
            watched: Vec::new(),
            fields: Vec::new(),
            end: String::new(),
            is_stale_link: false,
        };
        page.apply(query)?;
        page.heading = page.describe(library);
        Ok(page)
    }

    fn apply(&mut self, query: &Query) -> Result<(), String> {
        let given = self.violated.is_some().then(|| self.path.clone());
        self.take(query)?;
        self.run(query);
        // If the custom rule was rejected, a search without it would be misleading.
        if self.refused.is_none() {
            self.go(query)?;
        }
        self.find(query);
        self.watch(query);
        if given.is_some_and(|given| given != self.path) {
            self.violated = None;
        }

        self.plays = query.play.is_some() && self.note.is_none() && !self.path.is_empty();
        if self.plays {
            self.at = 0;
        }

        self.fields = self.fields();
        let view = self.navigator.follow(self.here(), 0).scene.view;
        self.end = StepCode::of_state(&view).to_string();
        self.is_stale_link = match non_empty(query.end.as_ref()) {
            Some(saved) => saved != self.end,
            None => self.is_cut_off(query),
        };
        Ok(())
    }

    /// Whether a link ends in the middle of a story's steps, before its position.
    fn is_cut_off(&self, query: &Query) -> bool {
        let Some(story) = &self.story else { return false };
        let has_position = query.at.is_some() || query.go.is_some() || query.take.is_some();
        !has_position && self.path.len() < story.path.len() && story.path.starts_with(&self.path)
    }

    fn take(&mut self, query: &Query) -> Result<(), String> {
        let Some(take) = non_empty(query.take.as_ref()) else { return Ok(()) };
        let steps = StepCode::parse(take)?;
        match self.obstacle_to(&steps, query) {
            Some(why) => self.note = Some(format!("That cannot happen while {why}.")),
            None => self.advance(&steps),
        }
        Ok(())
    }

    /// In free play, says which pause or cut prevents one of these steps.
    fn obstacle_to(&self, steps: &[StepCode], query: &Query) -> Option<String> {
        if !self.is_free_play() {
            return None;
        }
        let obstacles = obstacles(query, &self.navigator.follow(self.here(), 0).scene);
        let position = self.navigator.follow(&[self.here(), steps].concat(), steps.len());
        position.recent.iter().find_map(|replayed| match replayed {
            ReplayedStep::Taken(step) => obstacles.against(step.action),
            ReplayedStep::Skipped(_) => None,
        })
    }

    pub fn is_free_play(&self) -> bool {
        self.of == free::SCENARIO
    }

    /// In free play, applies the pauses and cuts, and takes one step if the query says `run`.
    fn run(&mut self, query: &Query) {
        if !self.is_free_play() {
            return;
        }
        let here = self.navigator.follow(self.here(), 0);
        self.obstacles = obstacles(query, &here.scene);
        // The later steps were chosen under the old pauses and cuts, so they are dropped.
        if query.pause.is_some() || query.link.is_some() {
            self.path.truncate(self.at);
        }
        if query.drop.is_some() {
            match free::steps_to_drop(self.navigator.as_ref(), self.here(), &self.obstacles) {
                Some(steps) => self.advance(&steps),
                None => self.note = Some("No response is left to drop.".to_owned()),
            }
        }
        if query.run.is_none() {
            return;
        }

        // The model counts in single bytes, so the game starts over before a count overflows.
        if self.at == self.path.len() && free::is_spent(&here) {
            self.path = Vec::new();
            self.at = 0;
            self.obstacles = Obstacles::default();
            self.note = Some("A new round begins, with empty logs.".to_owned());
            return;
        }
        let next = || self.navigator.next(self.here());
        let automatic = || free::automatic(&here.scene, &next(), &self.obstacles);
        let step = self.path.get(self.at).copied().or_else(|| automatic().map(StepCode::of));
        self.advance(step.as_slice());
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
                let has_failed =
                    |at: &usize| self.navigator.follow(&self.path[..*at], 0).violation.is_some();
                let positions: Vec<usize> = (0..=self.path.len()).collect();
                let first = positions.get(positions.partition_point(|at| !has_failed(at)));
                let at_the_end = || self.conclusion_of(self.navigator.as_ref()).confirmed;
                match first.copied().or_else(|| at_the_end().map(|_| self.path.len())) {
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
                match end.history.incidents().first() {
                    Some((step, _)) => self.at = *step,
                    None => self.go_to_shortest(),
                }
            }
            Some("shortest") => self.go_to_shortest(),
            Some("own") => {
                self.path = std::mem::take(&mut self.replaced);
                self.at = self.path.len();
            }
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
            Ok(SearchResult::Path(path)) => {
                let is_of_story =
                    self.story.as_ref().is_some_and(|it| it.path.starts_with(&self.path));
                if !is_of_story && !path.starts_with(&self.path) {
                    self.replaced = self.path.clone();
                }
                self.at = path.len();
                self.path = path;
                return;
            }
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
            Err(sentence) => {
                self.note = Some(sentence);
                return;
            }
        };
        self.note = Some(note + &self.caveats());
    }

    /// Describes what was left unchecked by a search that found no counterexample.
    fn caveats(&self) -> String {
        let mut note = String::new();
        if self.navigator.bounds().interleaving == Interleaving::Merged {
            let hidden = in_force::needs_full_interleaving(self.navigator.protocol());
            note.extend(hidden.map(|sentences| format!(" {sentences}")));
        }
        if self.rules == CODE {
            note += " This searched klog's model; `conform edges` compares the code with it.";
        }
        note
    }

    fn may_hide_a_match(&self, predicate: &Predicate) -> bool {
        let scope = self.navigator.scope();
        let may_hide =
            reads_hidden_field(predicate) || may_hide_states(self.navigator.protocol(), &scope);
        may_hide && scope.bounds.interleaving == Interleaving::Merged
    }

    /// Advances to a state that satisfies the predicate, or notes that there is none.
    fn find(&mut self, query: &Query) {
        let along = non_empty(query.along.as_ref());
        let example = along.map(|_| FIND_EXAMPLE);
        let Some(text) = non_empty(query.find.as_ref()).or(example) else { return };
        text.clone_into(&mut self.search_text);

        // Every button submits the search field, but these buttons do not start a search.
        let others = [
            &query.take,
            &query.go,
            &query.compare,
            &query.map,
            &query.watching,
            &query.apply,
            &query.pick,
            &query.show,
            &query.run,
            &query.drop,
            &query.link,
        ];
        if others.into_iter().any(|other| non_empty(other.as_ref()).is_some())
            || query.pause.is_some()
        {
            return;
        }

        let predicate = match Predicate::parse_among(text, self.navigator.bounds().brokers) {
            Ok(predicate) => predicate,
            Err(error) => {
                self.note = Some(error.to_string());
                return;
            }
        };

        let next_match_on_path = |page: &Self| {
            let states = page.navigator.states(&page.path);
            (page.at + 1..states.len()).find(|at| predicate.holds(&states[*at]))
        };
        if along.is_some_and(|along| along != "any") {
            match next_match_on_path(self) {
                Some(next) => {
                    self.at = next;
                    self.note = Some(format!("{text}: true after step {next}"));
                }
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
                self.advance(&steps);
                format!("{text}: true after step {}", self.at)
            }
            SearchResult::Exhausted(all) if self.may_hide_a_match(&predicate) => format!(
                "{text}: false in the {all} states that merged steps reach, but those can hide a \
                 match; `check find` searches every interleaving"
            ),
            SearchResult::Exhausted(all) => {
                format!("{text}: false in all {all} reachable states")
            }
            SearchResult::Bounded(explored) => {
                let next = next_match_on_path(self);
                self.at = next.unwrap_or(self.at);
                let remark = match next {
                    Some(_) => "true here, on this path",
                    None => "`check find` searches further",
                };
                format!("{text}: false in the nearest {explored} states; {remark}")
            }
        });
    }

    fn watch(&mut self, query: &Query) {
        let text = match (query.watching.as_deref(), non_empty(query.watch.as_ref())) {
            (Some("off"), _) | (None, None) => "",
            (_, text) => text.unwrap_or(WATCH_EXAMPLE),
        };
        // A comma within brackets belongs to its expression.
        let mut depth = 0;
        let is_separator = |c| {
            depth += i32::from(matches!(c, '(' | '{')) - i32::from(matches!(c, ')' | '}'));
            c == ',' && depth == 0
        };
        let expressions = text.split(is_separator).map(str::trim);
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
    pub fn followed_story(&self) -> Option<&Story> {
        let story = self.story.as_deref().filter(|story| !story.captions.is_empty())?;
        (story.rules == self.rules && story.path.starts_with(self.here())).then_some(story)
    }

    /// Says how the whole path ends.
    pub fn conclusion(&self) -> &Conclusion {
        self.conclusion.get_or_init(|| self.conclusion_of(self.navigator.as_ref()))
    }

    /// Says how the whole path ends under some protocol.
    pub fn conclusion_of(&self, navigator: &dyn Navigator) -> Conclusion {
        Conclusion::of(navigator, &self.path, self.violated.as_ref())
    }

    /// Whether the page is at the end of a story or of some steps. Free play has no end.
    pub fn has_ended(&self) -> bool {
        let has_steps = self.at > 0 || self.follows_whole_story();
        has_steps && self.at == self.path.len() && !self.is_free_play()
    }

    /// Whether the path is exactly that of the story or the imported trace.
    pub fn follows_whole_story(&self) -> bool {
        self.story.as_ref().is_some_and(|story| story.path == self.path)
    }

    /// Says why the imported trace is not to be trusted, if there is a reason.
    pub fn notice(&self) -> Option<String> {
        Some(capitalized(self.story.as_ref()?.notice.as_ref()?) + ".")
    }

    fn describe(&self, library: &dyn Library) -> String {
        // The title of a trace says how it ends, which other steps or rules need not bear out.
        let story = self.story.as_ref().filter(|story| {
            !story.captions.is_empty() || story.rules == self.rules && story.path == self.path
        });
        // Flags can give a scenario other bounds than its name stands for.
        let scenario = library.scenarios().iter().find(|item| item.name == self.of);
        let bounds = text::scope(&self.scope);
        match (
            story,
            scenario.filter(|item| item.sentence != bounds),
            klog_config::scenario(&self.of),
        ) {
            (Some(story), ..) => story.title.clone(),
            (_, Some(item), _) => format!("{}: {}", item.name, item.sentence),
            (_, _, Some((settings, set))) => format!("{set}, with {settings}"),
            _ => bounds,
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
        // A link can replace the steps that it shares with the story by their count. Do that only
        // for long paths, because such a link breaks once the server drops an imported trace.
        let story = self.story.as_ref().map_or(&[][..], |story| &story.path);
        let shared = story.iter().zip(&self.path).take_while(|(one, other)| one == other).count();
        let from_story = if shared > MAX_STEPS_IN_URL { shared } else { 0 };
        let fixed = [
            ("of", self.of.clone()),
            ("rules", self.rules.clone()),
            ("way", StepCode::encode(&self.path[from_story..])),
            ("at", self.at.to_string()),
        ];

        // The name of a story, of free play or of a configuration fixes the bounds on every server.
        let is_guided = self.story.as_ref().is_some_and(|story| !story.captions.is_empty());
        let has_own_bounds = is_guided
            || self.is_free_play()
            || [klog_config::PREFIX, link_bounds::PREFIX]
                .iter()
                .any(|prefix| self.of.starts_with(prefix));

        let Obstacles { paused, cut } = &self.obstacles;
        let violated = self.violated.clone();
        let optional = [
            ("within", (!has_own_bounds).then(|| link_bounds::encode(&self.scope))),
            ("violates", violated.as_ref().map(|violated| violated.property.clone())),
            ("under", violated.map(|violated| violated.rules).filter(|rules| *rules != self.rules)),
            ("own", (from_story > 0).then(|| from_story.to_string())),
            ("with", self.with.as_ref().map(|with| with.name().to_owned())),
            ("was", self.was.as_ref().map(|was| was.name().to_owned())),
            ("focus", self.is_focus_chosen.then(|| self.focus.name.to_owned())),
            ("paused", Some(paused.iter().map(Node::to_string).collect())),
            ("cut", Some(cut.iter().map(Link::to_string).collect::<Vec<_>>().join("."))),
        ];
        let given = optional.into_iter().filter_map(|(name, value)| Some((name, value?)));
        fixed.into_iter().chain(given.filter(|(_, value)| !value.is_empty())).collect()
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

/// Returns the story or scenario to open. If this server does not have it with the bounds of the
/// link, that is a scenario of those bounds.
fn scenario(library: &dyn Library, query: &Query) -> Result<String, String> {
    let named = respelled(library, non_empty(query.of.as_ref()).unwrap_or(DEFAULT_STORY));
    let Some(bounds) = non_empty(query.within.as_ref()) else { return named.map(str::to_owned) };

    let has_those_bounds =
        |of: &&str| library.scope(of).is_ok_and(|scope| link_bounds::encode(&scope) == bounds);
    match named.ok().filter(has_those_bounds) {
        Some(name) => Ok(name.to_owned()),
        None => Ok(format!("{}{bounds}", link_bounds::PREFIX)),
    }
}

/// Returns the protocol under which to open `of`, and the one to compare it with.
fn protocols(
    library: &dyn Library,
    query: &Query,
    of: &str,
    path: &[StepCode],
) -> (String, Option<String>) {
    // The query's protocol applies, unless the user has just chosen a story, which brings its own.
    let story = library.story(of);
    let of_story = story.as_ref().map(|story| story.rules.as_str());
    let default = of_story.unwrap_or(&library.rules()[0].name);
    let is_new_story = story.is_some() && query.from.as_ref().is_some_and(|from| from != of);
    let rules = non_empty(query.rules.as_ref()).filter(|_| !is_new_story).unwrap_or(default);
    let with = match non_empty(query.compare.as_ref()) {
        Some("off") => None,
        Some(rules) => Some(rules),
        None => non_empty(query.with.as_ref()),
    };

    // A leader of klog begins with a step of its own, which only a path of klog has. So if the
    // story or the other side has another protocol, replay under `plain-isr` instead, unless that
    // would change what the path shows.
    let sources = [Some(rules), with, of_story];
    let is_klog = sources.into_iter().flatten().all(|rules| [KLOG, CODE].contains(&rules));
    let follows = |rules| {
        library.open(of, rules).is_ok_and(|side| side.follow(path, 0).first_skipped.is_none())
    };
    let stays = is_klog || of_story == Some(rules) || follows(rules) && !follows(PLAIN);
    let rules = if stays { rules } else { made_plain(rules) };
    (rules.to_owned(), with.map(str::to_owned))
}

/// Returns the rule in the editor with its text, if that is not the line in force and the user has
/// not turned to another rule.
fn draft(query: &Query, navigator: &dyn Navigator) -> Option<(&'static Form, String)> {
    let form = Form::of(query.editing.as_deref()?)?;
    let typed = query.line.as_deref()?;
    let in_force = expression(navigator.protocol(), form).unwrap_or_default();

    let turns_away = [&query.show, &query.pick].iter().any(|it| non_empty(it.as_ref()).is_some());
    (typed.trim() != in_force && !turns_away).then(|| (form, typed.to_owned()))
}

/// Returns what the query's path is known to violate. `rules` is the protocol before any edit.
fn violated(
    query: &Query,
    story: Option<&Story>,
    path: &[StepCode],
    rules: &str,
) -> Option<Violated> {
    let in_link = non_empty(query.violates.as_ref()).map(|property| Violated {
        property: property.to_owned(),
        rules: non_empty(query.under.as_ref()).unwrap_or(rules).to_owned(),
    });
    in_link.or_else(|| story.filter(|story| story.path == path)?.violated.clone())
}

/// Returns the pauses and cuts of free play, after the one that the query toggles.
fn obstacles(query: &Query, Scene { view, .. }: &Scene) -> Obstacles {
    let lists = |list: &Option<String>, item: String| list.iter().any(|all| all.contains(&item));

    let is_paused = |broker: &Node| {
        let was_paused = lists(&query.paused, broker.to_string());
        let is_toggled = query.pause == Some(*broker);
        view.is_up(*broker) && was_paused != is_toggled
    };
    let is_cut = |link: &Link| {
        let was_cut = lists(&query.cut, link.to_string());
        let is_toggled = lists(&query.link, link.to_string());
        was_cut != is_toggled
    };
    Obstacles {
        paused: view.nodes().filter(is_paused).collect(),
        cut: Link::all(view.brokers()).filter(is_cut).collect(),
    }
}

/// Returns the story or scenario that `typed` names. The name of an imported trace stays as it is.
fn respelled<'a>(library: &'a dyn Library, typed: &'a str) -> Result<&'a str, String> {
    let stories = library.stories().iter().map(|story| story.name.as_str());
    let known = stories.chain(library.scenarios().iter().map(|item| item.name.as_str()));
    if known.clone().any(|name| name == typed)
        || typed.starts_with(IMPORT_PREFIX)
        || typed.starts_with(klog_config::PREFIX)
        || typed.starts_with(link_bounds::PREFIX)
        || library.story(typed).is_some()
    {
        return Ok(typed);
    }
    if let Some(name) = spelled(typed, known) {
        return Ok(name);
    }

    let begins_story = library.stories().iter().find(|story| story.name.starts_with(typed));
    match (names::scenario(typed), begins_story) {
        (Ok(scenario), _) => Ok(scenario.name),
        (Err(_), Some(story)) => Err(format!("it ends within the name `{}`", story.name)),
        (Err(why), None) => Err(why),
    }
}

fn non_empty(text: Option<&String>) -> Option<&str> {
    text.map(|text| text.trim()).filter(|text| !text.is_empty())
}

/// The whole path that a query describes.
fn path(query: &Query, story: Option<&Story>) -> Result<Vec<StepCode>, String> {
    let story = story.map_or(&[][..], |story| &story.path);
    let Some(path) = &query.path else { return Ok(story.to_vec()) };
    let from_story = query.own.unwrap_or(0);
    let from_story =
        story.get(..from_story).ok_or("the link is for a longer trace; open its file")?;
    Ok([from_story, &StepCode::parse(path)?].concat())
}

/// Returns the address, for any Explorer, of a path that a search has found.
pub fn address_of_path(
    scenario: &str,
    rules: &str,
    scope: Scope,
    path: &[StepCode],
    violated: Option<&str>,
) -> String {
    let parameter = violated.map(|property| format!("&violates={}", percent_encode(property)));
    format!(
        "/?of={}&rules={}&within={}&way={}{}",
        percent_encode(scenario),
        percent_encode(rules),
        link_bounds::encode(&link_bounds::portable(scope, rules)),
        StepCode::encode(path),
        parameter.unwrap_or_default()
    )
}

/// Encodes a value for a link.
pub fn percent_encode(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');
    utf8_percent_encode(text, RESERVED).to_string()
}

#[cfg(test)]
mod tests {
    use klog_trace::bounds::Bounds;

    use super::*;
    use crate::models::Models;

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

//! Renders the Explorer's HTML: the caption, the cluster, the panel beside it, the steps with their
//! sequence diagram, and the player. [`klog_show::workbench`] has what a saved page shares with it.
//!
//! A page is a function of its URL. Every button submits a form, so the page works without
//! JavaScript.

mod brokers;
pub mod config;
mod free;
pub mod home;
mod menus;
mod next;
mod outcome;
pub mod question;
mod rule;
pub mod saved;
pub mod searched;
mod sides;
mod tools;
pub mod verdict;

use klog_model::{KLOG, PLAIN};
use klog_show::account::with_code;
use klog_show::history::History;
use klog_show::incident::Incident;
use klog_show::lanes;
use klog_show::lanes::svg::{Drawing, Options};
use klog_show::narrator::Narration;
use klog_show::scene::Scene;
use klog_show::workbench::{self, Beyond, Player};
use klog_terminal::screen::counted;
use klog_verify::paths::comparison::Comparison;
use klog_verify::paths::link::StepCode;
use klog_verify::paths::navigator::{Position, Successor};
use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::CODE;
use super::free::is_spent;
use super::library::Library;
use super::query::{PageState, Query, percent_encode};

/// How many of the last steps the watched values are shown for.
const WATCHED_STEPS: usize = 8;

/// The most steps that the list shows, and how many of them come after the current one if the path
/// is longer.
const LISTED_STEPS: usize = 32;
const STEPS_AHEAD: usize = 8;

/// Renders the whole HTML document.
pub fn document(library: &dyn Library, query: &Query) -> Result<Markup, String> {
    let page = PageState::resolve(library, query)?;
    let body = html! { (menus::header(library, Some(&page))) (fragment(&page)) };
    Ok(shell(&page.title(), &body))
}

/// Says what is wrong with a link, and leads home.
pub fn damaged_link(library: &dyn Library, why: &str) -> Markup {
    let title = "This link does not open";
    let body = html! {
        (menus::header(library, None))
        main.home {
            section { h1 { (title) } }
            p { "It is incomplete or damaged, or it is from another version of the Explorer." }
            p.warning { "The first problem: " (with_code(why)) "." }
            p { a.primary href="/" { "Go to the home page" } }
        }
    };
    shell(title, &body)
}

fn shell(title: &str, body: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="/page.css";
                script type="module" src="/page.js" {}
            }
            body { (body) p #status role="status" popover="manual" {} }
        }
    }
}

/// Renders the `<main>` element, which the script updates on each step.
pub fn fragment(page: &PageState) -> Markup {
    let here = page.navigator.follow(page.here(), WATCHED_STEPS);
    let next = page.navigator.next(page.here());
    let end = page.navigator.follow(&page.path, 0).scene.history;

    // The list of steps is a window on the path, which ends here.
    let listed = (page.at + STEPS_AHEAD).max(LISTED_STEPS).min(page.path.len());
    let narration = page.navigator.narration(&page.path[..listed], LISTED_STEPS);
    let beyond = Beyond {
        earlier: (listed > LISTED_STEPS).then(|| 1..=listed - LISTED_STEPS),
        later: (listed < page.path.len()).then(|| listed + 1..=page.path.len()),
    };

    let picture = brokers::picture(page, &here, &next);
    let sides = page.with.as_deref().map(|other| {
        let comparison = Comparison::of([page.navigator.as_ref(), other], page.here());
        sides::sides(page, other, &comparison, page.at, &picture)
    });
    let player = Player {
        at: page.at,
        steps: page.path.len(),
        milestones: &end.milestones(),
        is_endless: page.is_free_play(),
    };

    html! {
        main data-address=(page.address()) data-title=(page.title()) data-heading=(page.heading)
            data-play[page.plays] {
            form.bench.compared[page.with.is_some()] action="/" {
                // Pressing Enter in a text field triggers the form's first button.
                button hidden {}
                div hidden { (page.hidden()) }

                div.frame {
                    (caption_area(page, &here, &next, &narration))
                    section.cluster aria-label="cluster" {
                        (sides.as_ref().map_or(&picture, |sides| &sides.pictures))
                        (legend(&here.scene))
                        (logs_beside_account(page, &here.scene))
                    }
                    // Each part keeps its place, so that the script keeps what the user has typed.
                    div.panel {
                        (notices(page, &here))
                        div { @if page.is_free_play() { (free::controls(page, &here, &next)) } }
                        div {
                            @if let Some(sides) = &sides {
                                p.divergence {
                                    (sides.explanation)
                                    button.link name="compare" value="off" { "Stop comparing" }
                                }
                            }
                        }
                        div { (outcome::outcome(page, &here.scene)) }
                        (rule::editor(page))
                        div { (rule::other_changes(page)) }
                        div { (verdict::placeholder(page)) }
                        @if !page.is_free_play() { (next::enabled_steps(page, &here, &next)) }
                    }
                }
                (workbench::steps(&narration, page.at, &beyond))
                (player.html(&main_button(page, &here, &end)))
                (tools::tools(page, &here, &next))
            }
        }
    }
}

/// Renders the narrator's sentence for the current step, and what a story adds to it.
fn caption_area(
    page: &PageState,
    here: &Position,
    next: &[Successor],
    narration: &Narration,
) -> Markup {
    let note = page.followed_story().and_then(|story| story.note(page.at));
    let offers_comparison = !page.path.is_empty() && page.with.is_none() && !page.is_free_play();

    html! {
        div.told aria-live="polite" {
            p.under {
                @if page.at == 0 { "Start" } @else { "Step " (page.at) " of " (page.path.len()) }
                " · under " b { (page.rules) }
                @if offers_comparison { " " (compare_button(&page.compare_with)) }
            }
            (workbench::caption_of(narration, page.at, note))
            (rule::replayed(page))
            (replaced_steps(page))
            @if page.is_free_play() { (free::hint(page, here, next)) }
        }
    }
}

/// Says that a search has replaced the user's own steps, and leads back to them.
fn replaced_steps(page: &PageState) -> Markup {
    html! {
        @if !page.replaced.is_empty() {
            p.note.replaced {
                "These steps replace the " (counted(page.replaced.len(), "step")) " that you took. "
                input type="hidden" name="replaced" value=(StepCode::encode(&page.replaced));
                button.link name="go" value="own" { "Back to your steps" }
            }
        }
    }
}

/// Renders the compare button. Its label explains `klog` and `replica.rs` to newcomers.
fn compare_button(other: &str) -> Markup {
    html! {
        button.link name="compare" value=(other) {
            "Compare with "
            @match other {
                KLOG | PLAIN => { "the correct rules (" (other) ")" },
                CODE => { "the real code (" (CODE) ")" },
                _ => (other),
            }
        }
    }
}

/// A phone has room for the account of a loss only if it shows nothing but the logs above it.
fn logs_beside_account(page: &PageState, scene: &Scene) -> Markup {
    let is_finished = page.follows_whole_story() || page.violated.is_some();
    let has_account = !scene.history.incidents().is_empty() || page.has_ended() && is_finished;
    if page.with.is_some() || page.is_free_play() || !has_account {
        return html! {};
    }
    let options =
        Options { has_only_logs: true, ..Options::of_step(None, page.navigator.bounds()) };
    html! { div.logs { (PreEscaped(Drawing::of(scene, options).svg)) } }
}

fn legend_button() -> Markup {
    html! { button.link type="button" popovertarget="legend" { "What do the labels mean?" } }
}

fn legend(scene: &Scene) -> Markup {
    html! {
        (legend_button())
        div #legend popover tabindex="0" {
            (lanes::legend::legend(std::slice::from_ref(scene)))
            p { b { "Click a broker" } " to see what can happen to it." }
        }
    }
}

/// Renders what most people want next. `end` is the history of the whole path.
fn main_button(page: &PageState, here: &Position, end: &History) -> Markup {
    let steps = page.path.len();
    let has_ended = page.followed_story().is_some_and(|story| story.path.len() == page.at);
    let incident = end.incidents().first().map(|(_, incident)| *incident);
    let follows_story = page.follows_whole_story() || page.violated.is_some();

    html! {
        @if page.is_free_play() {
            button.primary name="run" value="on" data-key="run" {
                @if page.at == steps && is_spent(here) { "Begin the next round" }
                @else { "Next step" }
            }
        } @else if has_ended {
            @match &page.next_story {
                Some(story) => {
                    a.primary href={ "/?of=" (story.name) } title=(story.title) { "Next story ›" }
                },
                None => a.primary href="/" { "All stories" },
            }
        } @else if follows_story && incident.is_none() {
            button.primary name="go" value=(steps) data-key="loss" { "▶ Play it through" }
        } @else {
            button.primary name="go" value="loss" data-key="loss" {
                @if let Some(Incident::Diverged { .. }) = incident { "▶ Watch it diverge" }
                @else { "▶ Show me the loss" }
            }
        }
    }
}

/// Renders search results and warnings.
fn notices(page: &PageState, here: &Position) -> Markup {
    let is_correct = [KLOG, PLAIN, CODE].contains(&page.rules.as_str());
    // After an edit, the user means to replay the story under other rules, and has not left it.
    let has_left = (page.followed_story().is_none() && page.was.is_none()) || page.is_stale_link;
    let left_story = page.story.as_ref().filter(|story| has_left && !story.captions.is_empty());

    html! {
        div.notices {
            @if let Some(notice) = page.notice() { p.warning { (with_code(&notice)) } }
            @if let Some(note) = &page.note { pre.warning { (note) } }
            @if page.is_exhausted && !is_correct {
                p {
                    "One scenario does not show that a changed rule is safe. "
                    a href={ "/?rules=" (percent_encode(&page.rules)) "&go=loss&play=on" } {
                        "Try the standard scenarios"
                    }
                }
            }
            @if page.is_stale_link {
                p.warning {
                    "This link was made with other bounds or by another version, or it is damaged. \
                     It now leads to a different state."
                }
            }
            @if let Some(at) = here.first_skipped.filter(|_| page.was.is_none()) {
                p.warning {
                    "Step " (at) " of this path is not enabled under " (page.rules)
                    " and was skipped."
                }
            }
            @if let Some(story) = left_story {
                p.quiet {
                    "You have left the story's steps or rules. "
                    a href={ "/?of=" (story.name) } { "Back to the story" }
                }
            }
        }
    }
}

//! The top of the home page, which shows the same steps with and without epoch-based truncation.
//!
//! Side 0 is the protocol without epochs, and side 1 the one with them.

use klog_model::PLAIN;
use klog_search::text::thousands;
use klog_show::history::History;
use klog_show::lanes::svg::{Drawing, Options};
use klog_verify::epochs::{SETTING, SIDES, STORIES};
use klog_verify::paths::loss::without_and_with_epochs;
use klog_verify::paths::navigator::Navigator;
use klog_verify::paths::search::SearchResult;
use maud::{Markup, PreEscaped, html};

use crate::library::Library;

/// Shows the verdict on each protocol, and the logs at the end of its story.
pub fn question(library: &dyn Library) -> Result<Markup, String> {
    let sides =
        [side(library, 0, "▶ Show me the loss")?, side(library, 1, "▶ Play the same steps")?];
    Ok(html! {
        section.hero {
            h1 { "Do acknowledged records survive with epoch-based truncation, and without it?" }
            p {
                (SETTING) " The checker tries every order of events, under two protocols that "
                "differ only in how a follower truncates. A broker's high watermark (HW) is how "
                "much of its log it knows to be committed. "
                a href={ "/?of=" (STORIES[0]) "&with=" (PLAIN) "&play=on" } {
                    "Play both side by side"
                }
            }
            @for side in sides { (side) }
        }
    })
}

fn side(library: &dyn Library, index: usize, button: &str) -> Result<Markup, String> {
    let story = library.story(STORIES[index]).ok_or("the main story is missing")?;
    let navigator = library.open(&story.name, &story.rules)?;
    let end = navigator.follow(&story.path, 0).scene;
    let logs = Drawing::of(&end, Options { has_only_logs: true, ..Options::default() });

    let (title, rule) = SIDES[index];
    Ok(html! {
        div {
            div { h2 { (title) } p { (rule) } }
            (verdict(&without_and_with_epochs()?[index], navigator.as_ref()))
            (PreEscaped(logs.svg))
            a.primary href={ "/?of=" (story.name) "&play=on" } { (button) }
        }
    })
}

/// Renders the result of the search under one of the two protocols.
pub fn verdict(result: &SearchResult, side: &dyn Navigator) -> Markup {
    html! {
        p.verdict {
            @match result {
                SearchResult::Path(path) => {
                    span.harm { "✗ " (headline(&side.follow(path, 0).scene.history)) }
                    " after " (path.len()) " steps."
                },
                SearchResult::Exhausted(states) => {
                    span.good { "✓ The record survives" }
                    " in all " (thousands(*states as u64)) " states."
                },
                SearchResult::Bounded(states) => {
                    "Not known: the search stopped after " (thousands(*states as u64)) " states."
                },
            }
        }
    }
}

fn headline(history: &History) -> &'static str {
    match history.losses().next() {
        Some((_, record)) if record.acknowledged.is_some() => "An acknowledged record is lost",
        Some(_) => "A record is lost",
        None => "An invariant is violated",
    }
}
